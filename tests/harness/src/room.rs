//! A test's private directory, called its *room*. It holds the test's temporary files and the files through which the
//! test talks to the harness.

use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

/// Every process of a test inherits this variable, which holds the path of the room.
pub(crate) const VARIABLE: &str = "ROOM_OF_TEST";

/// Files in the room. `IGNORED` holds the reason for ignoring the test, `UNTIMED` pauses its time limit, and `SCRIPT`
/// runs after a timeout.
const IGNORED: &str = "ignored";
const UNTIMED: &str = "untimed";
const SCRIPT: &str = "describe.sh";

/// A test creates this file when it begins a new case or step, which restarts its time limit.
const NEXT_CASE: &str = "next-case";

/// How many lines to show from the end of each log after a timeout.
const LOG_LINES_MAX: u32 = 40;

/// The room, as the harness sees it. Dropping it removes the directory.
pub(crate) struct Room(TempDir);

impl Room {
    /// Ignores `$TMPDIR` to keep the path short, because socket paths are limited to 107 bytes.
    pub(crate) fn new() -> io::Result<Self> {
        let dir = tempfile::Builder::new().prefix("z").tempdir_in("/tmp")?;
        // Some tests start processes as other users.
        fs::set_permissions(dir.path(), Permissions::from_mode(0o755))?;
        Ok(Self(dir))
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }

    pub(crate) fn why_ignored(&self) -> Option<String> {
        fs::read_to_string(self.path().join(IGNORED)).ok()
    }

    pub(crate) fn is_timed(&self) -> bool {
        !self.path().join(UNTIMED).exists()
    }

    pub(crate) fn has_made_progress(&self) -> bool {
        fs::remove_file(self.path().join(NEXT_CASE)).is_ok()
    }

    /// Returns a command that prints the test's logs and runs the commands registered with [`run_after_timeout`].
    pub(crate) fn describe(&self) -> Command {
        let mut shell = Command::new("sh");
        let script = format!(
            "find . -name '*.log' -size +0 -exec tail -v -n {LOG_LINES_MAX} {{}} +; ! [ -e {SCRIPT} ] || . ./{SCRIPT}"
        );
        shell.args(["-c", &script]).current_dir(self.path());
        shell
    }
}

/// Returns the path of a file in this test's room, or `None` if the test was started without the harness.
fn own(name: &str) -> Option<PathBuf> {
    Some(Path::new(&std::env::var_os(VARIABLE)?).join(name))
}

pub(crate) fn ignore(why: &str) {
    match own(IGNORED) {
        Some(path) => fs::write(path, why).expect("cannot write into the room of the test"),
        None => eprintln!("ignored: {why}"),
    }
}

/// Pauses the test's time limit while `run` does something slow, such as a build that many tests share.
///
/// # Panics
/// If the room of the test is not writable.
pub fn without_time_limit<T>(run: impl FnOnce() -> T) -> T {
    let mark = own(UNTIMED).filter(|path| File::create_new(path).is_ok());
    let result = run();
    if let Some(path) = mark {
        fs::remove_file(path).expect("cannot remove a file in the room of the test");
    }
    result
}

/// Tells the harness that the test has made progress, which restarts its time limit.
pub fn note_progress() {
    // If this fails, the time limit simply keeps running.
    let _ = own(NEXT_CASE).map(File::create);
}

/// Creates a log file whose last lines the harness prints if the test times out.
pub fn log_for_timeout(name: &str) -> Option<File> {
    File::create(own(&format!("{name}.log"))?).ok()
}

/// Registers a command for the harness to run if the test times out. The harness prints the command's output and then
/// kills the test's processes.
pub fn run_after_timeout(command: &Command) {
    let quote = |word: &std::ffi::OsStr| format!("'{}'", word.to_string_lossy().replace('\'', r"'\''"));
    let variables = command
        .get_envs()
        .filter_map(|(name, value)| Some(format!("{}={}", name.display(), quote(value?))));
    let words = [command.get_program()].into_iter().chain(command.get_args()).map(quote);
    let line: Vec<String> = variables.chain(["timeout 10".to_owned()]).chain(words).collect();
    let script = own(SCRIPT).and_then(|path| File::options().append(true).create(true).open(path).ok());
    if let Some(mut script) = script {
        // A failure only makes the timeout report less detailed.
        let _ = writeln!(script, "{}", line.join(" "));
    }
}
