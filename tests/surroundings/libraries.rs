//! The libraries in libraries/. Each script `tests/libraries/FOLDER/NAME.py` is the test `libraries::FOLDER::NAME`.
//!
//! A line `# needs: NEED...` in a script names what it needs besides Python: see [`crate::needs::check`]. With a line
//! `# alone`, no other test runs at the same time.

use std::fs;
use std::path::{Path, PathBuf};

use harness::Test;

use crate::{needs, prepared};

const SCRIPTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/libraries");

pub(crate) fn trials() -> Vec<Test> {
    entries(Path::new(SCRIPTS))
        .into_iter()
        .filter(|path| path.is_dir())
        .flat_map(|folder| entries(&folder))
        .filter(|path| path.extension().is_some_and(|extension| extension == "py"))
        .map(trial)
        .collect()
}

/// The paths in a directory, sorted.
pub(crate) fn entries(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).expect("cannot list the tests of the libraries");
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.expect("an entry").path()).collect();
    paths.sort();
    paths
}

fn trial(script: PathBuf) -> Test {
    let path = script.strip_prefix(SCRIPTS).expect("a script").with_extension("");
    let name = format!("libraries::{}", path.to_string_lossy().replace('/', "::"));
    let source = fs::read_to_string(&script).expect("cannot read the script");
    let is_alone = source.lines().any(|line| line == "# alone");
    let test = prepared(name, move || check_needs(&source), move |()| run(&script));
    if is_alone { test.alone() } else { test }
}

fn check_needs(text: &str) -> Result<(), String> {
    let line = text.lines().find_map(|line| line.strip_prefix("# needs:"));
    needs::check("python3")?;
    line.unwrap_or_default().split_whitespace().try_for_each(needs::check)
}

fn run(script: &Path) {
    let status = crate::python::command().arg(script).status().expect("python3 starts");
    assert!(status.success(), "{} has failed: {status}", script.display());
}
