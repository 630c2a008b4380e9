//! Python's environment for all tests, and the tests under pytest (tests/python).
//!
//! The cases of `test_NAME.py` are the test `python::NAME`. Those with a mark of [`GROUPS`] are `python::NAME::MARK` instead.

use std::env;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use harness::Test;

use crate::libraries::entries;
use crate::needs;

const TOP: &str = env!("CARGO_MANIFEST_DIR");

/// The folder of the environment, with which the PATH begins. It is empty if tests/environment has failed.
const ENTERED: &str = "PYTHON_OF_TESTS";

/// A case belongs to the first of these marks that it has.
const GROUPS: [&str; 6] = ["children", "python39", "python314", "gevent", "eventlet", "slow"];

/// pytest's exit code if no case has been selected.
const NO_CASES: i32 = 5;

/// Starts this program again, with the `python3` of tests/environment. Without one, its tests count as ignored.
pub(crate) fn enter_environment() {
    if env::var_os(ENTERED).is_some() || env::args().any(|word| word == "--list") {
        return;
    }
    let script = format!("{TOP}/tests/environment");
    let Ok(made) = Command::new("python3").arg(script).stderr(Stdio::inherit()).output() else {
        return;
    };
    let folder = String::from_utf8_lossy(made.stdout.trim_ascii_end());
    let path = env::var("PATH").unwrap_or_default();
    let error = Command::new(env::current_exe().expect("the path of this program"))
        .args(env::args_os().skip(1))
        .env(ENTERED, &*folder)
        .env(
            "PATH",
            if made.status.success() {
                format!("{folder}/bin:{path}")
            } else {
                path
            },
        )
        .env_remove("PYTHONPATH")
        .env_remove("PYTHONOPTIMIZE")
        .env_remove("PYTEST_ADDOPTS")
        .exec();
    panic!("cannot start the tests again: {error}");
}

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
    let files = entries(&Path::new(TOP).join("tests/python"));
    files.iter().filter_map(|file| trials_of(file)).flatten().collect()
}

fn trials_of(file: &Path) -> Option<Vec<Test>> {
    let name = file.file_name()?.to_str()?.strip_prefix("test_")?.strip_suffix(".py")?;
    let source = fs::read_to_string(file).expect("cannot read a test");
    assert!(source.contains("def test_"), "{} has no case", file.display());
    let is_alone = source.lines().any(|line| line == "# alone");
    let trial = |name: String, marks: &[String]| {
        let (file, marks) = (file.to_owned(), marks.join(" and "));
        let test = Test::new(name, move || run(file, &marks));
        if is_alone { test.alone() } else { test }
    };
    let marked: Vec<&str> = source.lines().filter(|line| line.contains("pytest.mark.")).collect();
    let (mut trials, mut others) = (Vec::new(), Vec::new());
    for group in GROUPS {
        let spellings = [format!("\"{group}\""), format!("mark.{group}")];
        if marked
            .iter()
            .any(|line| spellings.iter().any(|word| line.contains(word)))
        {
            let marks = [&others[..], &[group.to_owned()]].concat();
            trials.push(trial(format!("python::{name}::{group}"), &marks));
            others.push(format!("not {group}"));
        }
    }
    if !marked
        .iter()
        .any(|line| line.starts_with("pytestmark") && line.contains("mark.slow"))
    {
        trials.push(trial(format!("python::{name}"), &others));
    }
    Some(trials)
}

/// Runs the cases with these marks. An error is the reason why pytest has skipped one.
fn run(file: PathBuf, marks: &str) -> Result<(), String> {
    needs::check("python3")?;
    let mut pytest = command();
    pytest.args(["-m", "pytest", "-v", "--color=no", "-m", marks]);
    let mut pytest = pytest.arg(file).stdout(Stdio::piped()).spawn().expect("python3 starts");
    let mut result = Ok(());
    for line in BufReader::new(pytest.stdout.take().expect("a pipe")).split(b'\n') {
        let line = String::from_utf8_lossy(&line.expect("cannot read the output")).into_owned();
        println!("{line}");
        if let Some(why) = line.strip_prefix("SKIPPED ") {
            result = Err(why.to_owned());
        }
    }
    let status = pytest.wait().expect("cannot wait for pytest");
    assert!(matches!(status.code(), Some(0 | NO_CASES)), "pytest has failed");
    result
}
