//! The result of a start that gets a single attempt: the first start of `zhit serve`, or one after a watched file has
//! changed.

/// What is known about the latest start.
#[derive(Default)]
pub(super) struct Attempt {
    /// Set when a changed file is logged, and cleared when a server starts.
    pub(super) is_announced: bool,
    /// Set until the worker has logged that the new servers work.
    pub(super) is_awaited: bool,
    /// The last non-blank line that the starting servers have printed.
    pub(super) last_line: Option<String>,
    /// Set if a process exited before it accepted any connection, so it may not be a server at all.
    pub(super) has_never_accepted: bool,
    /// Why the start failed.
    pub(super) failure: Option<FailedAttempt>,
}

pub(super) struct FailedAttempt {
    pub(super) text: String,
    /// Set if the cause came with its own fix.
    pub(super) has_remedy: bool,
}

impl Attempt {
    /// Describes a failed start to callers and `zhit ping`. If the worker was never ready, it also exits with this
    /// message.
    pub(super) fn describe_failure(&self, why: &str, was_ready: bool) -> String {
        match &self.last_line {
            // Callers cannot see the server's output in the terminal, so quote the last line.
            Some(line) if was_ready => format!("{why}: {}", line.trim()),
            Some(_) => format!("{why}; its output is above"),
            None => why.to_owned(),
        }
    }
}
