//! Remembers what servers print during a start that gets a single attempt. They usually all print the same lines, and
//! the user needs to see them only once.

use crate::worker::server::shared::ServerEvent;

/// How many lines of a start to remember.
const LINES_MAX: usize = 1000;

/// How much of each line to remember. A longer line is always shown.
const LINE_BYTES_MAX: usize = 1024;

#[derive(Default)]
pub(super) struct StartOutput {
    lines: Vec<String>,
    /// Set if the lines have changed since the last report.
    has_changed: bool,
}

impl StartOutput {
    /// Records line number `index`, counting from 0, of a starting process. Returns false if another process has
    /// already printed the same line.
    pub(super) fn is_new_line(&mut self, index: usize, line: &str) -> bool {
        if index == self.lines.len() && index < LINES_MAX {
            let kept = &line[..line.floor_char_boundary(LINE_BYTES_MAX)];
            self.lines.push(kept.to_owned());
            self.has_changed = true;
            return true;
        }
        self.lines.get(index).is_none_or(|known| known != line)
    }

    /// Another attempt begins.
    pub(super) fn clear(&mut self) {
        self.lines.clear();
        self.has_changed = true;
    }

    /// The last non-blank line, if it may have changed.
    pub(super) fn take_event(&mut self) -> Option<ServerEvent> {
        if !std::mem::take(&mut self.has_changed) {
            return None;
        }
        let last = self.lines.iter().rfind(|line| !line.trim().is_empty());
        Some(ServerEvent::LastLine(last.cloned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lines_that_differ_between_processes_are_shown_again() {
        let mut output = StartOutput::default();
        let written = [(0, "a"), (0, "a"), (1, "a"), (1, "a"), (2, "pid 7"), (2, "pid 8")];
        let shown = written.map(|(index, line)| output.is_new_line(index, line));
        assert_eq!(shown, [true, false, true, false, true, true]);
    }
}
