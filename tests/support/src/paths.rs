//! Locates the repository and the build.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use harness::profile_directory;

pub(crate) fn repository() -> &'static Path {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2);
    root.expect("this crate is not in tests/support")
}

/// Returns the path of the `zhit` that Cargo built for the running test.
pub(crate) fn zhit() -> &'static str {
    static PROGRAM: LazyLock<PathBuf> = LazyLock::new(|| profile_directory().join("zhit"));
    PROGRAM.to_str().expect("the path is not UTF-8")
}

/// Returns the directory for programs that the tests compile.
pub(crate) fn build_cache() -> PathBuf {
    profile_directory().with_file_name("tmp")
}
