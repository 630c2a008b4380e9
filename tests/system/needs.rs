//! Checks that a test's requirements (its *needs*) are met. `tests/support/has` lists them.

use std::process::Command;

use crate::environment;

/// The machine's own Python, without extra packages. By contrast, `python3` installs and enters the tests' environment.
pub(crate) const PLAIN_PYTHON: &str = "plain python3";
pub(crate) const OLDEST_PYTHON: &str = "oldest python3";

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/support/has");

/// Returns the reason if a need is not met.
///
/// Entering a Python environment restarts the test, so call this before the test does anything else.
pub(crate) fn check(need: &str) -> Result<(), String> {
    match need {
        "python3" => environment::enter()?,
        OLDEST_PYTHON => return environment::enter_oldest(),
        _ => {}
    }
    let dir = tempfile::tempdir().expect("a directory");
    let tried = Command::new("sh").args([SCRIPT, need]).current_dir(&dir).output();
    let tried = tried.expect("sh starts");
    if tried.status.success() {
        return Ok(());
    }
    let reason = String::from_utf8_lossy(tried.stdout.trim_ascii_end()).into_owned();
    assert!(!reason.is_empty(), "cannot check the need {need}: {tried:?}");
    Err(reason)
}
