//! Python's environment for all tests, and the tests under pytest (tests/python).
//!
//! The cases of `test_NAME.py` are the test `python::NAME`. Its wide cases are `wide::python::NAME`, except that each of
//! the [`MODES`] is one wide test for all files.

use std::env;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

use harness::Test;

use crate::libraries::entries;
use crate::needs;

const TOP: &str = env!("CARGO_MANIFEST_DIR");

/// The folder of the environment, with which the PATH begins. It is empty if tests/environment has failed.
const ENTERED: &str = "PYTHON_OF_TESTS";

/// The modes of tests/python/conftest.py that have wide cases, and what they add to the wide run.
const MODES: [(&str, &str); 5] = [
    ("children", "child servers"),
    ("gevent", "gevent and eventlet"),
    ("eventlet", "gevent and eventlet"),
    ("python39", "other Pythons"),
    ("python314", "other Pythons"),
];

/// How a file marks its other wide cases.
const WIDE: &str = "mark.wide";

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
    let folder = Path::new(TOP).join("tests/python");
    let of_modes = MODES.map(|(mode, what)| trial(mode, &folder, format!("wide and {mode}")).wide(what));
    let files = entries(&folder);
    let of_files = files.iter().filter_map(|file| trials_of(file)).flatten();
    of_files.chain(of_modes).collect()
}

fn trials_of(file: &Path) -> Option<Vec<Test>> {
    let name = file.file_name()?.to_str()?.strip_prefix("test_")?.strip_suffix(".py")?;
    let source = fs::read_to_string(file).expect("cannot read a test");
    assert!(source.contains("def test_"), "{} has no case", file.display());
    let has_line = |start: &str, part: &str| {
        source
            .lines()
            .any(|line| line.starts_with(start) && line.contains(part))
    };
    let mut trials = Vec::new();
    if !has_line("pytestmark", WIDE) {
        trials.push(trial(name, file, "not wide".to_owned()));
    }
    if let Some((_, rest)) = source.split_once(WIDE) {
        let named = rest.strip_prefix("(\"").and_then(|rest| rest.split('"').next());
        let marks = format!("wide and not ({})", MODES.map(|(mode, _)| mode).join(" or "));
        trials.push(trial(name, file, marks).wide(named.unwrap_or("further cases of Python")));
    }
    if has_line("# alone", "") {
        trials = trials.into_iter().map(Test::alone).collect();
    }
    Some(trials)
}

fn trial(name: &str, path: &Path, marks: String) -> Test {
    let path = path.to_owned();
    Test::new(format!("python::{name}"), move || run(&path, &marks))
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
    // All wide cases of a file may belong to modes. But each mode has cases in the folder.
    let is_empty = status.code() == Some(NO_CASES) && path.is_file();
    assert!(status.success() || is_empty, "pytest has failed");
    result
}
