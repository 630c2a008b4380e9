//! The output and the result of a start that gets one attempt (`restart.rs`).

use tracing::error;

/// How many lines of a start to remember.
const LINES_MAX: usize = 1000;

/// How much of each line to remember. A longer line is always shown.
const LINE_BYTES_MAX: usize = 1024;

/// What is known about the latest start.
#[derive(Default)]
pub(crate) struct Attempt {
    /// Whether the log has named the change, and the servers for it have not started yet.
    pub(crate) is_announced: bool,
    /// Whether the log must still say that the servers work.
    pub(crate) is_awaited: bool,
    /// The output so far. All processes usually write the same, and the user needs it once.
    lines: Vec<String>,
    /// Why it has failed.
    pub(crate) failure: Option<String>,
}

impl Attempt {
    /// A process has started.
    pub(crate) const fn on_start(&mut self) {
        self.is_announced = false;
    }

    /// A starting process has written this line, after `index` others. Returns whether no other process has written the same.
    pub(crate) fn is_new_line(&mut self, index: usize, line: &str) -> bool {
        if index == self.lines.len() && index < LINES_MAX {
            self.lines
                .push(line[..line.floor_char_boundary(LINE_BYTES_MAX)].to_owned());
            return true;
        }
        self.lines.get(index).is_none_or(|known| known != line)
    }

    /// Another start begins.
    pub(crate) fn begin(&mut self) {
        self.lines.clear();
        self.failure = None;
    }

    /// The fleet has given up. Returns the text for pages and `zhit ping`. Unless the worker `was_ready`, it exits with this text.
    pub(crate) fn fail(&mut self, why: &str, was_ready: bool) -> String {
        let last = self.lines.iter().rfind(|line| !line.trim().is_empty());
        let failure = self.failure.get_or_insert_with(|| {
            if was_ready {
                error!("{why}; waiting for the next change");
            }
            match last {
                // A page does not see the screen.
                Some(line) if was_ready => format!("{why}: {}", line.trim()),
                Some(_) => format!("{why}; its output is above"),
                None => why.to_owned(),
            }
        });
        failure.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lines_that_differ_between_processes_are_shown_again() {
        let mut attempt = Attempt::default();
        let written = [(0, "a"), (0, "a"), (1, "a"), (1, "a"), (2, "pid 7"), (2, "pid 8")];
        let shown = written.map(|(index, line)| attempt.is_new_line(index, line));
        assert_eq!(shown, [true, false, true, false, true, true]);
    }
}
