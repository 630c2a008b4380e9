//! Runs pytest, with one test for each file and tier.
//!
//! The cases in `tests/FOLDER/test_NAME.py` form the test `wide::FOLDER::NAME`, except for those marked
//! `pytest.mark.release`, which form `release::FOLDER::NAME`. A line `# alone` keeps other tests from running beside
//! the file.
//!
//! Only the tests of the Python package, in tests/python, are repeated. Each of the [`MODES`] is one more release test,
//! which covers all those files. The [`PYTHONS`] run each file again, as in `release::python314t::NAME`, and the newest
//! one runs the [`MAIN_FILES`] in the wide tier.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use harness::Test;

use crate::{entries, environment, ignorable, needs, test};

const TOP: &str = env!("CARGO_MANIFEST_DIR");

/// The folders in tests/ that run on one Python only. pyproject.toml lists them under `testpaths`.
const OTHER_FOLDERS: [&str; 3] = ["examples", "features", "libraries"];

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

/// The files that the [`PYTHONS`] do not repeat. `windows` tests its own interpreter, whichever Python runs pytest.
const ON_ONE_PYTHON: [&str; 3] = ["native_batches", "third_party_values", "windows"];

/// pytest's exit code if no case has been selected.
const NO_CASES: i32 = 5;

/// Prepares a Python command with the environment variables that the tests need.
pub(crate) fn command() -> Command {
    let mut python = Command::new("python3");
    python
        .env("ZHIT", env!("CARGO_BIN_EXE_zhit"))
        .env("PYTHONPATH", format!("{TOP}/tests/support/python"))
        .env("PYTHONUNBUFFERED", "1");
    python
}

/// A file `test_NAME.py`.
struct File {
    path: PathBuf,
    /// The test's name without its tier, such as `libraries::php::calls`.
    name: String,
    has_wide_cases: bool,
    has_release_cases: bool,
    is_alone: bool,
}

impl File {
    /// Listing the tests must work without pytest, so this reads the tiers from the source.
    fn read(path: PathBuf, name: String) -> Self {
        let source = fs::read_to_string(&path).expect("cannot read a test");
        assert!(source.contains("def test_"), "{} has no case", path.display());
        let marked: Vec<&str> = source.lines().filter(|line| line.contains("mark.release")).collect();
        Self {
            path,
            name,
            has_wide_cases: !marked.iter().any(|line| line.starts_with("pytestmark")),
            has_release_cases: !marked.is_empty(),
            is_alone: source.lines().any(|line| line == "# alone"),
        }
    }

    fn trials(&self) -> Vec<Test> {
        let mut trials = Vec::new();
        if self.has_wide_cases {
            trials.push(trial(&self.name, &self.path, "not release".to_owned()));
        }
        let in_package = self.name.strip_prefix("python::");
        if self.has_release_cases {
            let group = match in_package {
                Some(_) => "repetitions of Python tests",
                None => "other platforms, compilers and packages",
            };
            let marks = format!("release and not ({})", MODES.join(" or "));
            trials.push(trial(&self.name, &self.path, marks).release(group));
        }
        if let Some(name) = in_package.filter(|name| !ON_ONE_PYTHON.contains(name)) {
            trials.extend(
                PYTHONS
                    .into_iter()
                    .flat_map(|version| trials_on(version, name, &self.path)),
            );
        }
        if self.is_alone {
            return trials.into_iter().map(Test::alone).collect();
        }
        trials
    }
}

/// The test files in a folder of tests/, and in its subfolders if they are Python packages.
fn files_in(folder: &str) -> Vec<File> {
    let mut files = Vec::new();
    for path in entries(&Path::new(TOP).join("tests").join(folder)) {
        let file_name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let name = file_name
            .strip_prefix("test_")
            .and_then(|name| name.strip_suffix(".py"));
        if let Some(name) = name {
            files.push(File::read(path, format!("{}::{name}", folder.replace('/', "::"))));
        } else if path.join("__init__.py").exists() {
            files.extend(files_in(&format!("{folder}/{file_name}")));
        }
    }
    files
}

pub(crate) fn trials() -> Vec<Test> {
    let files = ["python"].into_iter().chain(OTHER_FOLDERS).flat_map(files_in);
    let package = Path::new(TOP).join("tests/python");
    let modes = MODES.map(|mode| {
        trial(&format!("python::{mode}"), &package, format!("release and {mode}")).release("other Python modes")
    });
    let check = test(&["python3"], cargo_and_pytest_agree_on_the_tiers);
    files
        .flat_map(|file| file.trials())
        .chain(modes)
        .chain([check])
        .collect()
}

/// Cargo would never run a case whose mark it cannot see in the file's source, or whose folder lacks `__init__.py`.
fn cargo_and_pytest_agree_on_the_tiers() {
    let files: Vec<File> = OTHER_FOLDERS.into_iter().flat_map(files_in).collect();
    for (marks, is_release) in [("not release", false), ("release", true)] {
        let mut pytest = command();
        pytest.args(["-m", "pytest", "--collect-only", "-q", "-m", marks]);
        pytest.args(OTHER_FOLDERS.map(|folder| format!("tests/{folder}")));
        let listed = pytest.current_dir(TOP).output().expect("python3 starts");
        let text = String::from_utf8_lossy(&listed.stdout);
        assert!(listed.status.success(), "{text}");
        let cases = text.lines().filter_map(|line| line.split_once("::"));
        let by_pytest: BTreeSet<PathBuf> = cases.map(|(path, _)| Path::new(TOP).join(path)).collect();
        let is_in_tier = |file: &&File| {
            if is_release {
                file.has_release_cases
            } else {
                file.has_wide_cases
            }
        };
        let by_cargo: BTreeSet<PathBuf> = files.iter().filter(is_in_tier).map(|file| file.path.clone()).collect();
        let differing: Vec<&PathBuf> = by_pytest.symmetric_difference(&by_cargo).collect();
        assert!(
            differing.is_empty(),
            "Cargo and pytest disagree on whether these files have cases that are {marks:?}: {differing:?}"
        );
    }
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
    ignorable(name, move || run(&path, &marks))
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
