//! The result of a start that gets a single attempt: the first start of `zhit serve`, or one after a watched file has changed.

/// What is known about the latest start.
#[derive(Default)]
pub(super) struct Attempt {
    /// Set from the log line that names the changed file until a server starts.
    pub(super) is_announced: bool,
    /// Set until the log has said that the new servers work.
    pub(super) is_awaited: bool,
    /// The last non-blank line that the starting servers have printed.
    pub(super) last_line: Option<String>,
    /// Why the start failed.
    pub(super) failure: Option<String>,
}

impl Attempt {
    /// Describes a failed start to callers and `zhit ping`. Unless the worker `was_ready`, it also exits with this text.
    pub(super) fn describe_failure(&self, why: &str, was_ready: bool) -> String {
        match &self.last_line {
            // A caller cannot see the terminal.
            Some(line) if was_ready => format!("{why}: {}", line.trim()),
            Some(_) => format!("{why}; its output is above"),
            None => why.to_owned(),
        }
    }
}
