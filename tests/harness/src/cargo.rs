//! Finds Cargo's output, because only test targets get `CARGO_BIN_EXE_zhit` and `CARGO_TARGET_TMPDIR`, not libraries.

use std::env;
use std::path::PathBuf;

/// Returns the directory that holds the programs of the running test's profile, such as `target/debug`.
///
/// # Panics
///
/// If the test is not at `TARGET/PROFILE/build/PACKAGE/HASH/out/NAME-HASH`.
pub fn profile_directory() -> PathBuf {
    let test = env::current_exe().expect("cannot find the running test");
    let build = test.ancestors().nth(4).filter(|folder| folder.ends_with("build"));
    let profile = build.and_then(|build| build.parent());
    profile.expect("the test is not in Cargo's target directory").to_owned()
}
