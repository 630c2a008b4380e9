//! Watches a co-process that has no Hit: one that is warm, kept or exiting. Its output reaches no client.

use std::sync::Arc;

use zhit_core::protocol::Moment;

use super::hidden::Purpose;
use super::{Coprocess, Phase, Reason, SlotFacts};
use crate::worker::handler::leader::Exit;
use crate::worker::handler::running::{RunningHandler as _, TurnResult};
use crate::worker::handler::sent::SentRequest;

impl Coprocess {
    /// Runs a turn and discards the output.
    pub fn turn_unused(&mut self, now: Moment) {
        self.turn(now, usize::MAX, &mut TurnResult::default());
    }

    /// Whether a warm co-process can serve a Hit: it is running, and has written nothing to stdout except its banner.
    pub fn is_usable(&mut self, now: Moment) -> bool {
        self.turn_unused(now);
        self.process.is_running() && matches!(self.phase, Phase::Idle)
    }

    /// Whether its sandbox denies it a data file that has been replaced since it started.
    pub fn has_lost_file(&self) -> bool {
        let granted = self.process.leader.home().and_then(|home| home.granted());
        granted.is_some_and(|granted| granted.lost_file().is_some())
    }

    /// Whether the program is still running `--init`.
    pub fn is_initializing(&self) -> bool {
        self.hidden.has(Purpose::Init)
    }

    /// Whether the program is still running `--reset`.
    pub fn is_resetting(&self) -> bool {
        self.hidden.has(Purpose::Reset)
    }

    /// Whether the program and all processes that it started have exited.
    pub const fn has_ended(&self) -> bool {
        self.process.exit().is_some()
    }

    /// Why `--init` failed, if it did. Guests can read the text, so it quotes no output.
    pub fn start_failure(&self) -> Option<&str> {
        match &self.phase {
            Phase::NotStarted { summary, .. } => Some(summary),
            _ => None,
        }
    }

    /// A note that `--kill-memory` killed the process, if it did.
    pub fn memory_note(&self) -> Option<String> {
        self.process.memory_note(Exit::KILLED)
    }

    /// Records that the client disconnected during a request, so it is unknown how much of the request was carried out.
    pub fn on_client_left(&mut self) {
        self.history.note(Reason::ClientLeft);
    }

    /// Whether the program is currently expected to be kept after this Hit.
    pub fn expects_another_hit(&self) -> bool {
        let reuse = self.lifecycle.reuse.as_ref();
        reuse.is_some_and(|reuse| self.history.has_hits_left(reuse))
    }

    /// Keeps the co-process for another Hit after the current one is over, and sends `--reset`.
    ///
    /// # Errors
    /// Returns the reason if it must exit instead.
    pub fn keep(&mut self, now: Moment, slot_facts: SlotFacts) -> Result<(), Reason> {
        let lifecycle = Arc::clone(&self.lifecycle);
        let Some(reuse) = &lifecycle.reuse else {
            return Err(Reason::NotReused);
        };
        if let Phase::Dying(why, _) | Phase::NotStarted { cause: why, .. } = &self.phase {
            self.history.note(Reason::Ended(why.clone()));
        }
        if !self.history.is_used() && self.history.flaw().is_none() {
            self.keep_unused(now);
            return Ok(());
        }
        let resident_bytes = || self.process.resident_bytes();
        self.history.on_hit_end(now, reuse, slot_facts, resident_bytes)?;
        self.phase = Phase::Reusable;
        let Some(reset) = &reuse.reset else { return Ok(()) };
        // Pending output must not be mistaken for the reply to the reset.
        self.turn_unused(now);
        if self.history.flaw().is_none() && self.process.is_running() {
            let sent = SentRequest::hidden(&self.framing, reset).map_err(Reason::ResetFailed)?;
            self.hidden.push(Purpose::Reset, sent, Some(now + self.process.grace));
            self.hidden.write(&mut self.process);
        }
        Ok(())
    }

    /// Runs a turn of a reused co-process. Returns why it must exit, or `None` if it may stay.
    pub fn check_reusable(&mut self, now: Moment, slot_facts: SlotFacts) -> Option<Reason> {
        self.turn_unused(now);
        if let Phase::Dying(cause, _) | Phase::NotStarted { cause, .. } = &self.phase {
            self.history.note(Reason::Ended(cause.clone()));
        }
        // A start-up fails only once the program's children are gone too, because their output may explain the failure.
        if let Some(exit) = self.process.leader_exit()
            && !self.is_starting()
        {
            self.history.note(Reason::Ended(self.describe_exit(exit)));
        }
        self.history.reason_to_end(now, slot_facts)
    }

    /// The program's name, for the log.
    pub fn name(&self) -> &str {
        &self.process.name
    }
}
