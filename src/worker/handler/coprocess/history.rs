//! Remembers what has happened to a co-process, and decides whether it may serve another Hit (`--reuse`). Pure.

use std::fmt;
use std::mem::discriminant;

use zhit_core::protocol::{Moment, Status};
use zhit_core::text::human::size;

use crate::layout::Reuse;
use crate::worker::handler::notes::excerpt;

/// Why a program cannot serve another Hit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The pool does not reuse its programs.
    NotReused,
    /// A request exceeded its deadline. This counts even if the program survived the interrupt.
    Deadline,
    /// A request was cancelled. This too counts even if the program survived.
    Cancelled,
    /// A client left during its request.
    ClientLeft,
    /// The program received a line with a carriage return in it, which it may have answered twice.
    CarriageReturn,
    /// The program wrote this output between two requests.
    StrayOutput(String),
    /// `--reset` failed for this reason.
    ResetFailed(String),
    /// The program exited or was killed; the text says how.
    Ended(String),
    /// The program has served `--max-hits` Hits.
    MaxHits,
    /// Its resident memory, given here in bytes, exceeds `--max-memory`.
    MaxMemory(u64),
    /// The program has been idle for `--shrink-after`.
    Idle,
    /// The worker has reloaded since it started the program.
    Reloaded,
    /// Its sandbox denies it a file that was replaced.
    LostFile,
    /// The worker is shutting down.
    WorkerExits,
    /// The slot is already watching the maximum number of programs that have no Hit.
    Crowded,
}

impl Reason {
    /// Whether the operator should be told, because this may defeat `--reuse` for every Hit.
    pub const fn is_surprising(&self) -> bool {
        matches!(
            self,
            Self::CarriageReturn | Self::StrayOutput(_) | Self::ResetFailed(_) | Self::Ended(_) | Self::MaxMemory(_)
        )
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotReused => f.write_str("the pool has no --reuse"),
            Self::Deadline => f.write_str("a request passed its deadline"),
            Self::Cancelled => f.write_str("a request was cancelled"),
            Self::ClientLeft => f.write_str("a client disconnected during its request"),
            Self::CarriageReturn => f.write_str(
                "a request contained a carriage return, so it may answer twice; use a {mark} or a length prefix instead of --framing lines",
            ),
            Self::StrayOutput(what) => write!(f, "it wrote {what} without a request"),
            Self::ResetFailed(cause) => write!(f, "--reset failed: {cause}"),
            Self::Ended(cause) => f.write_str(cause),
            Self::MaxHits => f.write_str("it has reached --max-hits"),
            Self::MaxMemory(bytes) => write!(f, "it uses {}, more than --max-memory", size(*bytes)),
            Self::Idle => f.write_str("no Hit arrived within --shrink-after"),
            Self::Reloaded => f.write_str("the worker has reloaded"),
            Self::LostFile => f.write_str("a file that its sandbox allows was replaced"),
            Self::WorkerExits => f.write_str("the worker is shutting down"),
            Self::Crowded => f.write_str("too many of its predecessors are still exiting"),
        }
    }
}

/// Facts that the slot knows but the program does not.
#[derive(Clone, Copy, Debug, Default)]
pub struct SlotFacts {
    /// The worker is shutting down.
    pub is_exiting: bool,
    /// The worker has newer options than the program.
    pub is_outdated: bool,
    /// The slot has no room for a reused program.
    pub is_crowded: bool,
}

impl SlotFacts {
    const fn reason_to_end(self) -> Option<Reason> {
        if self.is_exiting {
            Some(Reason::WorkerExits)
        } else if self.is_outdated {
            Some(Reason::Reloaded)
        } else if self.is_crowded {
            Some(Reason::Crowded)
        } else {
            None
        }
    }
}

/// The history of one process.
#[derive(Debug, Default)]
pub(super) struct History {
    /// The number of finished Hits.
    hits: u32,
    /// Whether the program has received a client's request.
    is_used: bool,
    has_replied: bool,
    /// The events that rule out another Hit, in order, and at most one of each kind.
    flaws: Vec<Reason>,
    /// When to stop waiting for the next Hit.
    idle_until: Option<Moment>,
}

impl History {
    /// Records a reason why the program cannot serve another Hit.
    pub(super) fn note(&mut self, reason: Reason) {
        if !self.is_used && matches!(reason, Reason::Deadline | Reason::Cancelled | Reason::ClientLeft) {
            // The program has not seen that request.
            return;
        }
        let is_new = self
            .flaws
            .iter()
            .all(|known| discriminant(known) != discriminant(&reason));
        if is_new {
            self.flaws.push(reason);
        }
    }

    /// Records that a client's request was written to the program.
    pub(super) const fn on_request(&mut self) {
        self.is_used = true;
    }

    pub(super) const fn is_used(&self) -> bool {
        self.is_used
    }

    /// Whether the program's output may belong to another Hit than the current one.
    pub(super) const fn has_earlier_hits(&self) -> bool {
        self.hits > 0
    }

    /// Records a request's final status. A request that merely failed leaves the program in a known state.
    pub(super) fn on_reply(&mut self, status: Status) {
        self.has_replied = true;
        match status {
            Status::Deadline => self.note(Reason::Deadline),
            Status::Cancelled => self.note(Reason::Cancelled),
            _ => {}
        }
    }

    /// Records that the program wrote to `stream` while no request was running. `bytes` is empty if the output is
    /// unknown.
    pub(super) fn on_stray_output(&mut self, stream: &str, bytes: &[u8]) {
        let what = match bytes {
            [] => format!("to {stream}"),
            _ => format!("{} to {stream}", excerpt(bytes)),
        };
        self.note(Reason::StrayOutput(what));
    }

    pub(super) const fn has_replied(&self) -> bool {
        self.has_replied
    }

    /// The first event that ruled out another Hit.
    pub(super) fn flaw(&self) -> Option<&Reason> {
        self.flaws.first()
    }

    pub(super) const fn idle_until(&self) -> Option<Moment> {
        self.idle_until
    }

    /// Starts the wait for the next Hit.
    pub(super) fn begin_idle(&mut self, now: Moment, reuse: &Reuse) {
        self.idle_until = Some(now + reuse.shrink_after);
    }

    /// Whether another Hit may follow the current one, as far as is known now.
    pub(super) fn has_hits_left(&self, reuse: &Reuse) -> bool {
        self.flaws.is_empty() && reuse.max_hits.is_none_or(|max| self.hits + 1 < max)
    }

    /// Counts a Hit, and decides whether to keep the program. Measures its memory only if that matters.
    pub(super) fn on_hit_end(
        &mut self,
        now: Moment,
        reuse: &Reuse,
        slot_facts: SlotFacts,
        resident_bytes: impl FnOnce() -> u64,
    ) -> Result<(), Reason> {
        self.hits = self.hits.saturating_add(1);
        self.begin_idle(now, reuse);
        if let Some(reason) = self.reason_to_end(now, slot_facts) {
            return Err(reason);
        }
        if reuse.max_hits.is_some_and(|max| self.hits >= max) {
            return Err(Reason::MaxHits);
        }
        if let Some(max) = reuse.max_memory {
            let bytes = resident_bytes();
            if bytes > max {
                return Err(Reason::MaxMemory(bytes));
            }
        }
        Ok(())
    }

    /// Why a reused program must exit now; `None` if it may stay.
    pub(super) fn reason_to_end(&self, now: Moment, slot_facts: SlotFacts) -> Option<Reason> {
        if let Some(flaw) = self.flaw() {
            return Some(flaw.clone());
        }
        if self.idle_until.is_some_and(|at| at <= now) {
            return Some(Reason::Idle);
        }
        slot_facts.reason_to_end()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const START: Moment = Moment::from_micros(1_000_000);
    const MINUTE: Duration = Duration::from_secs(60);
    const REUSE: Reuse = Reuse {
        reset: None,
        max_hits: Some(3),
        max_memory: Some(1000),
        shrink_after: MINUTE,
    };

    fn end_hit(history: &mut History, resident_bytes: u64) -> Result<(), Reason> {
        history.on_hit_end(START, &REUSE, SlotFacts::default(), || resident_bytes)
    }

    #[test]
    fn only_a_deadline_or_a_cancel_makes_a_result_matter() {
        for (status, verdict) in [
            (Status::Ok, Ok(())),
            (Status::Exit(1), Ok(())),
            (Status::Refused, Ok(())),
            (Status::Deadline, Err(Reason::Deadline)),
            (Status::Cancelled, Err(Reason::Cancelled)),
        ] {
            let mut history = History::default();
            history.on_request();
            history.on_reply(status);
            history.on_reply(Status::Ok);
            assert_eq!(end_hit(&mut history, 0), verdict, "{status}");
        }
    }

    #[test]
    fn a_request_that_the_program_has_not_seen_is_no_flaw() {
        let mut history = History::default();
        history.on_reply(Status::Deadline);
        history.note(Reason::ClientLeft);
        assert_eq!(history.flaw(), None);
    }

    #[test]
    fn the_last_of_max_hits_ends_the_program() {
        let mut history = History::default();
        for verdict in [Ok(()), Ok(()), Err(Reason::MaxHits)] {
            assert_eq!(history.has_hits_left(&REUSE), verdict.is_ok());
            assert_eq!(end_hit(&mut history, 0), verdict);
        }
    }

    #[test]
    fn memory_may_reach_the_limit_but_not_exceed_it() {
        let mut history = History::default();
        assert_eq!(end_hit(&mut history, 1000), Ok(()));
        assert_eq!(end_hit(&mut history, 1001), Err(Reason::MaxMemory(1001)));
    }

    #[test]
    fn each_hit_restarts_the_idle_time() {
        let (mut history, calm) = (History::default(), SlotFacts::default());
        end_hit(&mut history, 0).unwrap();
        assert_eq!(history.reason_to_end(START + MINUTE, calm), Some(Reason::Idle));
        history.on_hit_end(START + MINUTE / 2, &REUSE, calm, || 0).unwrap();
        assert_eq!(history.reason_to_end(START + MINUTE, calm), None);
    }

    #[test]
    fn the_first_flaw_is_the_reason() {
        let mut history = History::default();
        history.on_request();
        end_hit(&mut history, 0).unwrap();
        history.on_stray_output("stderr", b"late\n");
        history.note(Reason::ClientLeft);
        history.note(Reason::StrayOutput("more".to_owned()));
        let reason = history.reason_to_end(START, SlotFacts::default()).unwrap();
        assert_eq!(reason.to_string(), "it wrote \"late\" to stderr without a request");
    }

    #[test]
    fn the_slot_can_rule_out_a_flawless_program() {
        let calm = SlotFacts::default();
        for (slot_facts, reason) in [
            (
                SlotFacts {
                    is_exiting: true,
                    ..calm
                },
                Reason::WorkerExits,
            ),
            (
                SlotFacts {
                    is_outdated: true,
                    ..calm
                },
                Reason::Reloaded,
            ),
            (
                SlotFacts {
                    is_crowded: true,
                    ..calm
                },
                Reason::Crowded,
            ),
        ] {
            assert_eq!(
                History::default().on_hit_end(START, &REUSE, slot_facts, || 0),
                Err(reason)
            );
        }
    }
}
