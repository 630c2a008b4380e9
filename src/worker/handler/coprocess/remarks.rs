//! zhit's own hints and warnings about a co-process, which wait until the reply has room for them.

use crate::worker::handler::running::TurnResult;

/// The waiting lines for [`TurnResult::remarks`] and [`TurnResult::advice`].
#[derive(Debug, Default)]
pub(super) struct Remarks {
    remarks: String,
    advice: String,
}

impl Remarks {
    pub(super) fn push(&mut self, text: &str) {
        self.remarks.extend(["zhit: ", text, "\n"]);
    }

    pub(super) fn push_advice(&mut self, text: &str) {
        self.advice.extend(["zhit: ", text, "\n"]);
    }

    /// Moves all lines to `done`, if they fit into `room` together with what it already holds.
    pub(super) fn pass_on(&mut self, room: usize, done: &mut TurnResult) {
        let waiting = self.remarks.len() + self.advice.len();
        if waiting > 0 && done.output_bytes() + waiting <= room {
            done.remarks.push_str(&std::mem::take(&mut self.remarks));
            done.advice.push_str(&std::mem::take(&mut self.advice));
        }
    }
}
