//! zhit's own hints and warnings about a co-process, which wait until the reply has room for them.

use crate::worker::handler::{Remark, TurnResult};

/// The waiting lines for [`TurnResult::remarks`] and [`TurnResult::advice`].
#[derive(Debug, Default)]
pub(super) struct Remarks {
    remarks: Vec<Remark>,
    advice: Vec<Remark>,
}

impl Remarks {
    pub(super) fn push(&mut self, remark: Remark) {
        self.remarks.push(remark);
    }

    pub(super) fn push_advice(&mut self, remark: Remark) {
        self.advice.push(remark);
    }

    /// Moves all lines to `done`, if they fit into `room` together with what it already holds.
    pub(super) fn pass_on(&mut self, room: usize, done: &mut TurnResult) {
        let waiting: usize = self.remarks.iter().chain(&self.advice).map(Remark::line_bytes).sum();
        if waiting > 0 && done.output_bytes() + waiting <= room {
            done.remarks.append(&mut self.remarks);
            done.advice.append(&mut self.advice);
        }
    }
}
