//! The tests under pytest (tests/python).
//!
//! The cases of `test_NAME.py` are the test `python::NAME`, except for repetitions in the [`MODES`]: each of these is one test for all files.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use harness::Test;

use crate::libraries::entries;
use crate::{ignorable, needs, runs};

const TOP: &str = env!("CARGO_MANIFEST_DIR");

/// The slow modes of tests/python/conftest.py.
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
    let mut trials: Vec<Test> = entries(&folder).iter().filter_map(|file| trial_of(file)).collect();
    if runs::includes_slow() {
        trials.extend(MODES.map(|mode| trial(mode, &folder, format!("slow and {mode}"))));
    }
    trials
}

fn trial_of(file: &Path) -> Option<Test> {
    let name = file.file_name()?.to_str()?.strip_prefix("test_")?.strip_suffix(".py")?;
    let source = fs::read_to_string(file).expect("cannot read a test");
    assert!(source.contains("def test_"), "{} has no case", file.display());
    let is_all_slow = source
        .lines()
        .any(|line| line.starts_with("pytestmark") && line.contains("mark.slow"));
    let marks = if runs::includes_slow() {
        format!("not (slow and ({}))", MODES.join(" or "))
    } else if is_all_slow {
        return None;
    } else {
        "not slow".to_owned()
    };
    let test = trial(name, file, marks);
    let is_alone = source.lines().any(|line| line == "# alone");
    Some(if is_alone { test.alone() } else { test })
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
