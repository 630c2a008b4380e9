//! Checks whether the handler of a request hangs (rule A2). Its pipes do not show this, so the check asks the kernel.

use zhit_core::protocol::message::WorkState;
use zhit_core::protocol::{Moment, Timing};
use zhit_core::slot::{Action, Hit};

use crate::worker::handler::{Remark, RunningHandler};
use crate::worker::server::Loan;
use crate::worker::stall::Stall;

/// The results of the last check.
pub(super) struct HangCheck {
    timing: Timing,
    /// When the next check is due.
    due_at: Moment,
    stall: Stall,
    /// The last request over a lent connection.
    lent_request: Option<u64>,
    /// Whether the running request has already received [advice](Self::advice).
    has_advised: bool,
}

impl HangCheck {
    pub(super) const fn new(timing: Timing) -> Self {
        Self {
            stall: Stall::new(Moment::ZERO, timing.patience),
            timing,
            due_at: Moment::ZERO,
            lent_request: None,
            has_advised: false,
        }
    }

    /// Whether half an interval has passed since the last check.
    pub(super) fn is_due(&self, now: Moment) -> bool {
        self.due_at <= now
    }

    /// Resets the stall timer, so that the next request has the full patience period.
    pub(super) fn on_request_end(&mut self, now: Moment) {
        self.stall = Stall::new(now, self.timing.patience);
        self.has_advised = false;
    }

    /// Explains why the handler hangs, once per request, if the cause is known and the line fits into `room`.
    pub(super) fn advice(&mut self, handler: &dyn RunningHandler, room: usize) -> Option<Remark> {
        if self.has_advised {
            return None;
        }
        let remark = Remark::hint(handler.terminal_hint()?);
        self.has_advised = remark.line_bytes() <= room;
        self.has_advised.then_some(remark)
    }

    /// Checks the handler of a running request, and reports its state to the Hit. Returns whether it is hung.
    pub(super) fn check_handler(
        &mut self,
        now: Moment,
        handler: &dyn RunningHandler,
        hit: &mut Hit,
        out: &mut Vec<Action>,
    ) -> bool {
        // A handler that is waiting for the client, either for more input or for room for its output, is not hung.
        let is_waiting = hit.output_room() == 0 || (handler.wants_input() && !hit.has_input());
        let is_new = self.lent_request.take().is_some();
        let state = handler.state();
        let state = self.stall.update(
            now,
            state,
            handler.progress(),
            is_waiting || is_new || state.pauses_timers(),
        );
        hit.on_handler_state(state, handler.progress(), out);
        self.finish(now, state)
    }

    /// Checks a server that has borrowed a caller's connection. Returns whether it is hung.
    pub(super) fn check_loan(&mut self, now: Moment, loan: &Loan) -> bool {
        let request = loan.lent.request();
        let is_new = self.lent_request.replace(request) != Some(request);
        let state = loan.state();
        let is_excused = is_new || loan.lent.awaits_caller() || state.pauses_timers();
        let state = self.stall.update(now, state, loan.lent.progress(), is_excused);
        self.finish(now, state)
    }

    fn finish(&mut self, now: Moment, state: WorkState) -> bool {
        self.due_at = now + self.timing.interval / 2;
        matches!(state, WorkState::Stopped | WorkState::Stalled)
    }
}
