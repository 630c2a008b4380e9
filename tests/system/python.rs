//! Runs the pytest suite in tests/python.
//!
//! The cases in `test_NAME.py` form the test `wide::python::NAME`, except for those marked `pytest.mark.release`, which
//! form `release::python::NAME`. Each of the [`MODES`] is one more release test, which covers all files.
//!
//! The [`PYTHONS`] run each file again, as in `release::python314t::NAME`. The newest one runs the [`MAIN_FILES`] in
//! the wide tier.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use harness::Test;

use crate::libraries::entries;
use crate::{environment, ignorable, needs};

const TOP: &str = env!("CARGO_MANIFEST_DIR");

/// The modes of tests/python/conftest.py that repeat cases on another platform or Python.
const MODES: [&str; 5] = ["children", "gevent", "eventlet", "python39", "python314"];

/// The Pythons that `.ci/install` installs. The `t` stands for the free-threaded build.
const PYTHONS: [&str; 4] = ["3.9", "3.14", "3.14t", NEWEST_PYTHON];
const NEWEST_PYTHON: &str = "3.15";

/// The main tests of scripts, pools, jobs and values. On the newest Python, they may take five minutes in all.
const MAIN_FILES: [&str; 12] = [
    "annotations",
    "arguments",
    "classes",
    "copies",
    "definitions",
    "executor",
    "executor_scripts",
    "jobs",
    "late_imports",
    "lazy_imports",
    "pool_life",
    "values",
];

/// pytest's exit code if no case has been selected.
const NO_CASES: i32 = 5;

/// Prepares a Python command with the environment variables that the tests need.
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
    // That file tests the interpreter of Windows, whichever Python runs pytest.
    if name != "windows" {
        trials.extend(PYTHONS.into_iter().flat_map(|version| trials_on(version, name, file)));
    }
    if source.lines().any(|line| line == "# alone") {
        return trials.into_iter().map(Test::alone).collect();
    }
    trials
}

fn trials_on(version: &'static str, name: &str, file: &Path) -> Vec<Test> {
    let trial = |marks: &str| {
        // These two modes choose their own interpreter.
        let (file, marks) = (file.to_owned(), format!("{marks}not (python39 or python314)"));
        ignorable(&format!("python{}::{name}", version.replace('.', "")), move || {
            environment::enter_installed(version, &[])?;
            run(&file, &marks)
        })
    };
    let group = "other Python versions";
    if version == NEWEST_PYTHON && MAIN_FILES.contains(&name) {
        vec![trial("not release and "), trial("release and ").release(group)]
    } else {
        vec![trial("").release(group)]
    }
}

fn trial(name: &str, path: &Path, marks: String) -> Test {
    let path = path.to_owned();
    ignorable(&format!("python::{name}"), move || run(&path, &marks))
}

/// Runs the cases that match `marks`. If pytest skipped a case, returns its reason as the error.
fn run(path: &Path, marks: &str) -> Result<(), String> {
    needs::check("python3")?;
    let mut pytest = command();
    pytest.args(["-m", "pytest", "-v", "--color=no", "-m", marks]);
    let mut pytest = pytest.arg(path).stdout(Stdio::piped()).spawn().expect("python3 starts");
    let mut reasons = Vec::new();
    for line in BufReader::new(pytest.stdout.take().expect("a pipe")).split(b'\n') {
        let line = String::from_utf8_lossy(&line.expect("cannot read the output")).into_owned();
        println!("{line}");
        if let Some(why) = line.strip_prefix("SKIPPED ") {
            reasons.push(why.to_owned());
        }
    }
    let status = pytest.wait().expect("cannot wait for pytest");
    // A single file may select nothing, because all its cases belong to modes. A mode must always select something.
    let is_empty = status.code() == Some(NO_CASES) && path.is_file();
    assert!(status.success() || is_empty, "pytest has failed");
    if reasons.is_empty() {
        Ok(())
    } else {
        Err(reasons.join("\n"))
    }
}
