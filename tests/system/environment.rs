//! The Python environments that `tests/environment` installs. The default tier does not use them.

use std::env;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/environment");

/// Set in the restarted test, whose PATH begins with the environment.
const ENTERED: &str = "PYTHON_OF_TESTS";

/// Enters the environment for the machine's Python, which contains every package that the tests need.
pub(crate) fn enter() -> Result<(), String> {
    restart_in(Command::new("python3").arg(SCRIPT), "Python")
}

/// Enters the small environment of the oldest supported Python.
pub(crate) fn enter_oldest() -> Result<(), String> {
    enter_installed("3.9", &["--small"])
}

/// Enters an environment of a Python that `.ci/install` installs. `options` are those of `tests/environment`.
pub(crate) fn enter_installed(version: &str, options: &[&str]) -> Result<(), String> {
    let cache = env::var_os("XDG_CACHE_HOME").filter(|path| !path.is_empty());
    let cache = cache.map_or_else(|| env::home_dir().unwrap_or_default().join(".cache"), PathBuf::from);
    let mut python = Command::new(cache.join(format!("zhit/python-{version}/bin/python3")));
    restart_in(
        python.arg(SCRIPT).args(options),
        &format!("Python {version}, which .ci/install installs"),
    )
}

/// Runs `install`, which prints the path of an environment, and restarts this test in that environment. Returns only if
/// the test has already been restarted or must be ignored.
fn restart_in(install: &mut Command, python: &str) -> Result<(), String> {
    if env::var_os(ENTERED).is_some() {
        return Ok(());
    }
    // The harness redirects this variable, but pip must find the user's settings.
    install.env_remove("XDG_CONFIG_HOME");
    let made = harness::without_time_limit(|| install.output()).map_err(|error| format!("needs {python} ({error})"))?;
    if !made.status.success() {
        eprint!("{}", String::from_utf8_lossy(&made.stderr));
        return Err(
            "needs the Python packages of the tests; run tests/environment to see why they are missing".to_owned(),
        );
    }
    let folder = String::from_utf8_lossy(made.stdout.trim_ascii_end());
    let error = Command::new(env::current_exe().expect("the path of this program"))
        .args(env::args_os().skip(1))
        .env(ENTERED, &*folder)
        .env("PATH", format!("{folder}/bin:{}", env::var("PATH").unwrap_or_default()))
        .env_remove("PYTHONPATH")
        .env_remove("PYTHONOPTIMIZE")
        .env_remove("PYTEST_ADDOPTS")
        .exec();
    panic!("cannot restart the test: {error}");
}
