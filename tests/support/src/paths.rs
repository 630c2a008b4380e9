//! Locates the repository and the build. Cargo gives `CARGO_BIN_EXE_zhit` and `CARGO_TARGET_TMPDIR` only to test
//! targets, not to libraries.

use std::env;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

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

/// The running test is `TARGET/PROFILE/deps/NAME-HASH`.
fn profile_directory() -> PathBuf {
    let test = env::current_exe().expect("cannot find the running test");
    let directory = test.ancestors().nth(2);
    directory
        .expect("the test is not in Cargo's target directory")
        .to_owned()
}
