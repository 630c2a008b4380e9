//! The output and exit code of a process that has ended, and checks for tests.

use std::time::Duration;

use rustix::process::Signal;

use super::process::SLACK;

#[derive(Debug)]
pub struct Ended {
    pub(super) what: String,
    /// The exit code, or 128 + n if signal n killed the process.
    pub code: i32,
    /// The signal that killed the process.
    pub(super) signal: Option<i32>,
    pub stdout: Vec<u8>,
    pub stderr: String,
    /// Time since the start, or since the signal of [`end_by`](super::Process::end_by).
    pub took: Duration,
}

impl Ended {
    /// Returns stdout as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.stdout).into_owned()
    }

    /// Fails if the exit code is another one.
    #[track_caller]
    pub fn code(self, code: i32) -> Self {
        assert_eq!(
            self.code, code,
            "exit code of {}; its stderr:\n{}",
            self.what, self.stderr
        );
        self
    }

    /// Fails if the process was not killed by this signal. An exit with code 128 + n is not enough, because a shell
    /// continues its loop after that.
    #[track_caller]
    pub fn died_by(self, signal: Signal) -> Self {
        let (what, stderr) = (&self.what, &self.stderr);
        let (died_by, code) = (self.signal, self.code);
        assert_eq!(
            died_by,
            Some(signal.as_raw()),
            "signal that killed {what} (code {code}); its stderr:\n{stderr}"
        );
        self
    }

    /// Fails if a signal killed the process, or if its exit code is another one.
    #[track_caller]
    pub fn exited(self, code: i32) -> Self {
        assert_eq!(
            self.signal, None,
            "signal that killed {}; its stderr:\n{}",
            self.what, self.stderr
        );
        self.code(code)
    }

    /// Fails if stderr does not contain this text.
    #[track_caller]
    pub fn says(self, text: &str) -> Self {
        assert!(
            self.stderr.contains(text),
            "stderr of {} lacks {text:?}:\n{}",
            self.what,
            self.stderr
        );
        self
    }

    /// Returns stderr without the client's notes on a slot that answers slowly. A busy machine can cause them in any test.
    pub fn stderr_without_slow_notes(&self) -> String {
        let is_note = |line: &str| {
            line.starts_with("zhit: client: ")
                && line.contains(" has been silent for ")
                && line.ends_with("; still waiting (Ctrl-C gives up)\n")
        };
        self.stderr
            .split_inclusive('\n')
            .filter(|line| !is_note(line))
            .collect()
    }

    /// Fails if stderr has anything but notes on slow answers.
    #[track_caller]
    pub fn quiet(self) -> Self {
        assert_eq!(self.stderr_without_slow_notes(), "", "stderr of {}", self.what);
        self
    }

    /// Fails if stderr is not empty. This is for tests about silence.
    #[track_caller]
    pub fn strictly_quiet(self) -> Self {
        assert_eq!(self.stderr, "", "stderr of {} is not empty", self.what);
        self
    }

    /// Fails if stdout is another text.
    #[track_caller]
    pub fn wrote(self, text: &str) -> Self {
        assert_eq!(
            self.text(),
            text,
            "stdout of {}; its stderr:\n{}",
            self.what,
            self.stderr
        );
        self
    }

    /// Fails if the process took longer than this. A busy machine can exceed any limit, so only the wide run may set one.
    /// In the default run, set the timeout that must not expire to [`NEVER`](super::NEVER) instead.
    #[track_caller]
    pub fn sooner_than(self, timeout: Duration) -> Self {
        let (what, took) = (&self.what, self.took);
        assert!(
            took < timeout,
            "{what} took {took:?}, longer than {timeout:?}; its stderr:\n{}",
            self.stderr
        );
        self
    }

    /// Fails if the process took longer than this plus [`SLACK`]. Only for the wide run.
    #[track_caller]
    pub fn within(self, span: Duration) -> Self {
        let (what, took) = (&self.what, self.took);
        assert!(
            took < span + SLACK,
            "{what} took {took:?}, longer than {span:?}; its stderr:\n{}",
            self.stderr
        );
        self
    }
}
