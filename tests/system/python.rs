//! The tests under pytest (tests/python).
//!
//! The cases of `test_NAME.py` form the test `wide::python::NAME`, and those with `pytest.mark.release` the test
//! `release::python::NAME`. Repetitions in one of the [`MODES`] form one release test for all files.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use harness::Test;

use crate::libraries::entries;
use crate::{ignorable, needs};

const TOP: &str = env!("CARGO_MANIFEST_DIR");

/// The modes of tests/python/conftest.py that repeat cases on another platform or Python.
const MODES: [&str; 5] = ["children", "gevent", "eventlet", "python39", "python314"];

/// pytest's exit code if no case has been selected.
const NO_CASES: i32 = 5;

/// Python with the variables that a test needs.
pub(crate) fn command() -> Command {
    let mut python = Command::new("python3");
    python
        .env("ZHIT", env!("CARGO_BIN_EXE_zhit"))
        .env("PYTHONPATH", format!("{TOP}/tests/libraries"))
        .env("PYTHONUNBUFFERED", "1");
    python
}

pub(crate) fn trials() -> Vec<Test> {
    let folder = Path::new(TOP).join("tests/python");
    let files = entries(&folder).into_iter().flat_map(|file| trials_of(&file));
    let modes = MODES.map(|mode| trial(mode, &folder, format!("release and {mode}")).release("other Python modes"));
    files.chain(modes).collect()
}

fn trials_of(file: &Path) -> Vec<Test> {
    let file_name = file.file_name().unwrap_or_default().to_string_lossy();
    let Some(name) = file_name
        .strip_prefix("test_")
        .and_then(|name| name.strip_suffix(".py"))
    else {
        return Vec::new();
    };
    let source = fs::read_to_string(file).expect("cannot read a test");
    assert!(source.contains("def test_"), "{} has no case", file.display());
    let marked: Vec<&str> = source.lines().filter(|line| line.contains("mark.release")).collect();
    let mut trials = Vec::new();
    if !marked.iter().any(|line| line.starts_with("pytestmark")) {
        trials.push(trial(name, file, "not release".to_owned()));
    }
    if !marked.is_empty() {
        let marks = format!("release and not ({})", MODES.join(" or "));
        trials.push(trial(name, file, marks).release("repetitions of Python tests"));
    }
    if source.lines().any(|line| line == "# alone") {
        return trials.into_iter().map(Test::alone).collect();
    }
    trials
}

fn trial(name: &str, path: &Path, marks: String) -> Test {
    let path = path.to_owned();
    ignorable(&format!("python::{name}"), move || run(&path, &marks))
}

/// Runs the cases with these marks. An error is the reason why pytest has skipped one.
fn run(path: &Path, marks: &str) -> Result<(), String> {
    needs::check("python3")?;
    let mut pytest = command();
    pytest.args(["-m", "pytest", "-v", "--color=no", "-m", marks]);
    let mut pytest = pytest.arg(path).stdout(Stdio::piped()).spawn().expect("python3 starts");
    let mut result = Ok(());
    for line in BufReader::new(pytest.stdout.take().expect("a pipe")).split(b'\n') {
        let line = String::from_utf8_lossy(&line.expect("cannot read the output")).into_owned();
        println!("{line}");
        if let Some(why) = line.strip_prefix("SKIPPED ") {
            result = Err(why.to_owned());
        }
    }
    let status = pytest.wait().expect("cannot wait for pytest");
    // All cases of a file may belong to modes. But each mode has cases in the folder.
    let is_empty = status.code() == Some(NO_CASES) && path.is_file();
    assert!(status.success() || is_empty, "pytest has failed");
    result
}
