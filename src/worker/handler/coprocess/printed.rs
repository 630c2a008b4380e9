//! Remembers the latest output that reaches no client, for errors and for the log.

use tracing::warn;

use crate::os::clock;
use crate::os::flood::may_log_line;
use crate::worker::handler::notes::excerpt;

/// How much output is kept and logged.
const BYTES_MAX: usize = 1024;

/// The end of some output.
#[derive(Clone, Debug, Default)]
pub(super) struct OutputTail(Vec<u8>);

impl OutputTail {
    pub(super) fn push(&mut self, bytes: &[u8]) {
        self.0
            .extend_from_slice(&bytes[bytes.len().saturating_sub(BYTES_MAX)..]);
        self.0.drain(..self.0.len().saturating_sub(BYTES_MAX));
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The last line that is not blank, in quotes.
    pub(super) fn last_line(&self) -> Option<String> {
        let mut lines = self.0.rsplit(|byte| *byte == b'\n');
        lines.find(|line| !line.trim_ascii().is_empty()).map(excerpt)
    }

    /// Whether the last line that is not blank is unfinished.
    pub(super) fn lacks_newline(&self) -> bool {
        !self.0[self.0.trim_ascii_end().len()..].contains(&b'\n')
    }

    /// The output on one line, in quotes; `None` if it is blank.
    pub(super) fn quoted(&self) -> Option<String> {
        let text = String::from_utf8_lossy(self.0.trim_ascii());
        (!text.is_empty()).then(|| format!("{text:?}"))
    }

    /// Logs the output after this introduction. Logs nothing if the output is blank.
    pub(super) fn log(&self, introduction: &str) {
        if let Some(text) = self.quoted()
            && may_log_line(clock::now())
        {
            warn!("{introduction}: {text}");
        }
    }
}
