//! The functions of zip that the build script of `libsodium-sys-stable` names. It calls them only for Windows.

/// The module of `ZipArchive`.
pub mod read {
    use std::io;
    use std::path::Path;

    /// An archive that cannot be read.
    pub struct ZipArchive;

    impl ZipArchive {
        /// Fails.
        pub fn new<R>(_archive: R) -> io::Result<Self> {
            Err(io::Error::other("zhit does not run on Windows"))
        }

        /// Does nothing.
        pub fn extract(&mut self, _directory: &Path) -> io::Result<()> {
            Ok(())
        }
    }
}
