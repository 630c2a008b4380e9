//! The output and exit code of a finished process, with assertions about them.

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
    /// The time from the start, or from the signal sent by [`end_by`](super::Process::end_by), until the process
    /// exited.
    pub took: Duration,
}

impl Ended {
    /// Returns stdout as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.stdout).into_owned()
    }

    /// Asserts that the process ended with this code. Death by signal n counts as 128 + n.
    #[track_caller]
    pub fn code(self, code: i32) -> Self {
        assert_eq!(
            self.code, code,
            "exit code of {}; its stderr:\n{}",
            self.what, self.stderr
        );
        self
    }

    /// Asserts that this signal killed the process. Exiting with code 128 + n is not enough, because a shell would then
    /// carry on with its loop.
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

    /// Asserts that the process exited with this code, and was not killed by a signal.
    #[track_caller]
    pub fn exited(self, code: i32) -> Self {
        assert_eq!(
            self.signal, None,
            "signal that killed {}; its stderr:\n{}",
            self.what, self.stderr
        );
        self.code(code)
    }

    /// Asserts that stderr contains this text.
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

    /// Returns stderr without the client's notices about a slow slot, which a busy machine can cause in any test.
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

    /// Asserts that stderr is empty, apart from notices about a slow slot.
    #[track_caller]
    pub fn quiet(self) -> Self {
        assert_eq!(self.stderr_without_slow_notes(), "", "stderr of {}", self.what);
        self
    }

    /// Asserts that stderr is completely empty, for tests in which even a notice about a slow slot would be a bug.
    #[track_caller]
    pub fn strictly_quiet(self) -> Self {
        assert_eq!(self.stderr, "", "stderr of {} is not empty", self.what);
        self
    }

    /// Asserts that stdout is exactly this text.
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

    /// Asserts that the process took less than `timeout`. A busy machine can exceed any limit, so use this only in the
    /// wide tier. In the default tier, set the timeout that must not expire to [`NEVER`](super::NEVER) instead.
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

    /// Asserts that the process took less than `span` plus [`SLACK`]. Use this only in the wide tier.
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
