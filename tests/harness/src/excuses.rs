//! Decides whether a test may be ignored. In CI, a missing tool must not turn a test off unnoticed.

use std::path::{Path, PathBuf};
use std::{env, fs};

use libtest_mimic::{Completion, Failed};

/// If this variable names a file, an ignored test fails unless a line of that file excuses it.
const LIST: &str = "ZHIT_TEST_MAY_IGNORE";

/// Returns the result of a test that could not run: ignored if each line of `reasons` is excused, and failed otherwise.
pub(crate) fn judge(test: &str, reasons: &str) -> Result<Completion, Failed> {
    let Some(list) = env::var_os(LIST).map(PathBuf::from) else {
        return Ok(Completion::ignored_with(reasons));
    };
    for reason in reasons.lines() {
        if !is_excused(&list, test, reason)? {
            let list = list.display();
            let advice = format!("install what is missing, or add a line to {list} if the machine cannot provide it");
            return Err(format!("cannot run {test}: {reason}; {advice}").into());
        }
    }
    Ok(Completion::ignored_with(reasons))
}

/// Each line of the list has a prefix of the test's name (or `*` for any test), followed by part of the reason.
fn is_excused(list: &Path, test: &str, reason: &str) -> Result<bool, String> {
    let content = fs::read_to_string(list).map_err(|error| format!("cannot read {}: {error}", list.display()))?;
    let mut entries = content
        .lines()
        .filter(|line| !line.starts_with('#'))
        .filter_map(|line| line.trim().split_once(' '));
    Ok(entries.any(|(tests, excuse)| (tests == "*" || test.starts_with(tests)) && reason.contains(excuse.trim())))
}
