//! The record of a slot in its worker's state file: the slot's newest Hit and its requests.
//!
//! The worker can die between any two stores, so each step is stored before it is taken (rule L9): a request before its
//! handler starts, the end of a reply before the slot sends it, a process group between fork and exec.

use std::time::Duration;

use zhit_core::broker::ThreadActivity;
use zhit_core::protocol::limits::{LABEL_BYTES_MAX, SEQ_UNKNOWN, WARM_MAX};
use zhit_core::protocol::message::{ClosedReason, LastHit};
use zhit_core::protocol::{Attach, HitId, HitKey, Moment, TraceId};
use zhit_core::state::{SlotState, Step};

use crate::os::{MappedWords, clock, moment_of};

/// When the slot's loop last ran, in microseconds since boot.
const TURNED: usize = 0;
/// 1: the handler hangs.
const HUNG: usize = 1;
/// State of the newest Hit: 0 (there is none), `SERVES`, or `OVER` plus the reason why it ended.
const STATE: usize = 2;
/// Key of the Hit, two words.
const KEY: usize = 3;
const ATTACH: usize = 5;
const TTL_MS: usize = 6;
/// Number of the last request whose handler was started.
const STARTED: usize = 7;
/// Number of the last request whose reply was complete.
const ANSWERED: usize = 8;
/// Process group of the handler, and the start time of its leader.
const GROUP: usize = 9;
/// How many Hits have ended on this slot.
const ENDED: usize = 11;
/// The process groups of spare processes (`--warm`), in the same format as `GROUP`. An entry of 0 is free.
const AHEAD: usize = 12;
/// One more entry than there are spare processes, because a process keeps its entry while it serves a Hit.
const AHEAD_PLACES: usize = WARM_MAX as usize + 1;
/// Process id of the client; 0: unknown.
const CLIENT: usize = AHEAD + AHEAD_PLACES * 2;
/// The label that the client gave its Hit, as a string.
const LABEL: usize = CLIENT + 1;
const LABEL_WORDS: usize = 1 + LABEL_BYTES_MAX.div_ceil(8);
/// The number of requests that are over from the client's point of view, but that the server is still running or has
/// not read yet.
const LATE: usize = LABEL + LABEL_WORDS;
/// The process group of the most recent handler to shut down, and the time when its shutdown began, in microseconds
/// since boot. The time is 0 while the newest Hit is still active.
const ENDED_GROUP: usize = LATE + 1;
const ENDED_AT: usize = ENDED_GROUP + 1;
/// The trace id of the client's web request, two words.
const TRACE: usize = ENDED_AT + 1;
pub(super) const WORDS: usize = TRACE + 2;

const SERVES: u64 = 1;
const OVER: u64 = 0x100;

/// The record of a slot, for its worker.
#[derive(Clone, Debug)]
pub struct SlotFile(pub(super) MappedWords);

impl SlotFile {
    /// Records a step. Other processes see it when this returns.
    pub fn write(&self, step: Step) {
        let slot = &self.0;
        match step {
            Step::Leased { key, ttl, attach } => {
                // Until the final store below, the file shows no Hit for this slot. That is safe, because the new Hit
                // has not begun and the broker already knows how the previous one ended.
                slot.store(STATE, 0);
                slot.store_bytes(KEY, *key.as_bytes());
                slot.store(TTL_MS, u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX));
                slot.store(ATTACH, attach.0.into());
                // Do not clear the process group, because the slot connects to a server before it accepts the Hit.
                for word in [STARTED, ANSWERED, CLIENT, LABEL, LATE, ENDED_AT, TRACE, TRACE + 1] {
                    slot.store(word, 0);
                }
                slot.store(STATE, SERVES);
            }
            Step::Attached(attach) => slot.store(ATTACH, attach.0.into()),
            Step::Started(seq) => slot.store(STARTED, seq),
            Step::Lent => slot.store(STARTED, SEQ_UNKNOWN),
            Step::NotLent => slot.store(STARTED, 0),
            Step::Answered(seq) => slot.store(ANSWERED, seq),
            Step::Ended(reason) => {
                slot.store(STATE, OVER + reason as u64);
                slot.store(GROUP, 0);
                slot.store(ENDED, slot.load(ENDED) + 1);
            }
        }
    }

    /// Records that the Hit is ending now, and which process group served it. The server may still be freeing the Hit's
    /// state. Call this before recording the end itself.
    pub fn record_end(&self, now: Moment) {
        self.0.store(ENDED_GROUP, self.0.load(GROUP));
        self.0.store(ENDED_AT, now.as_micros());
    }

    /// Records an iteration of the slot's loop.
    pub fn record_turn(&self, now: Moment) {
        self.0.store(TURNED, now.as_micros());
    }

    /// Records whether the handler hangs (rule A2 b, c).
    pub fn set_hung(&self, hung: bool) {
        self.0.store(HUNG, hung.into());
    }

    /// Records how many requests the server has yet to finish although their deadline has passed.
    pub fn set_late(&self, count: u32) {
        self.0.store(LATE, count.into());
    }

    /// Records the client of the Hit: its process id, or 0.
    pub fn set_client(&self, pid: u32) {
        self.0.store(CLIENT, pid.into());
    }

    /// Records the label and the trace that the client has given the Hit.
    pub fn set_names(&self, label: &str, trace: TraceId) {
        self.0.store_text(LABEL, LABEL_WORDS, label);
        self.0.store_bytes(TRACE, trace.0);
    }

    /// The Hit that the slot is serving, if any.
    pub fn served(&self) -> Option<ServedHit> {
        let hit = self.newest()?;
        let is_serving = self.0.load(STATE) == SERVES;
        is_serving.then_some(hit)
    }

    /// The slot's newest Hit, if this process group served it and it ended at most `span` ago.
    pub(super) fn just_ended(&self, group: u32, span: Duration) -> Option<ServedHit> {
        let ended_at = Moment::from_micros(self.0.load(ENDED_AT));
        let is_new = self.0.load(ENDED_GROUP) == u64::from(group) && clock::now().since(ended_at) <= span;
        let stage = HitStage::Ended;
        let hit = self.newest()?;
        let has_just_ended = is_new && self.0.load(STATE) >= OVER;
        has_just_ended.then_some(ServedHit { stage, ..hit })
    }

    /// The slot's newest Hit, with the stage that it has reached in the handler. The Hit is returned even if the slot
    /// already regards it as ended.
    pub fn newest(&self) -> Option<ServedHit> {
        let state = read_slot(&self.0);
        let last = state.last?;
        // If several requests are unfinished, the server's thread is still working on the oldest one.
        let unfinished = self.0.load(LATE) + u64::from(last.started > last.answered);
        Some(ServedHit {
            hit: last.key.id(),
            group: state.group.map_or(0, |(group, _)| group),
            request: last.started.saturating_sub(unfinished.saturating_sub(1)),
            stage: match unfinished {
                1.. => HitStage::Runs,
                0 if self.0.load(ENDED_AT) > 0 => HitStage::Ends,
                0 => HitStage::Waits,
            },
            client: u32::try_from(self.0.load(CLIENT)).unwrap_or(0),
            label: self.0.text(LABEL, LABEL_WORDS),
            trace: TraceId(self.0.bytes(TRACE)),
            thread: 0,
            method: String::new(),
        })
    }

    /// Records that a spare process serves the Hit: its process group, and the start time of its leader.
    pub fn set_group(&self, group: u32, leader_started: u64) {
        self.0.store(GROUP + 1, leader_started);
        self.0.store(GROUP, group.into());
    }

    /// When the process that serves the Hit started; `None` if that is unknown or it has not started yet.
    pub fn process_started_at(&self) -> Option<Moment> {
        self.0.group(GROUP).map(|(_, ticks)| moment_of(ticks))
    }

    /// The words into which the handler's process writes its group and start time, between fork and exec.
    pub fn group(&self) -> MappedWords {
        self.0.part(GROUP, 2)
    }

    /// Like [`group`](Self::group), for a spare process; `None` if all entries are taken.
    pub fn group_ahead(&self) -> Option<MappedWords> {
        let mut places = (0..AHEAD_PLACES).map(|place| self.0.part(AHEAD + place * 2, 2));
        places.find(|place| place.load(0) == 0)
    }
}

/// The stages of a Hit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HitStage {
    /// A request is running.
    Runs,
    /// The Hit is waiting for a request.
    Waits,
    /// The client has gone, and the server is freeing the Hit's state.
    Ends,
    /// The Hit has ended.
    Ended,
}

/// The Hit that a slot is serving or served last, for use in reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServedHit {
    /// Id of the Hit.
    pub hit: HitId,
    /// Process group of its handler or server; 0: it has none yet.
    pub group: u32,
    /// The number of the request that the handler is running or ran last; 0 if there is none.
    pub request: u64,
    /// The stage of the Hit.
    pub stage: HitStage,
    /// Process id of the client; 0: it is unknown, or runs on another host.
    pub client: u32,
    /// The label that the client has chosen.
    pub label: String,
    /// The trace id of its web request.
    pub trace: TraceId,
    /// The thread that serves it, as gdb shows it; 0 if unknown. Not stored in the state file.
    pub thread: u64,
    /// The method that it is running; empty if unknown. Not stored in the state file.
    pub method: String,
}

/// The process groups of a slot's spare processes.
pub(super) fn groups_ahead(slot: MappedWords) -> impl Iterator<Item = (u32, u64)> {
    (0..AHEAD_PLACES).filter_map(move |place| slot.group(AHEAD + place * 2))
}

/// When the slot's loop last ran, and whether its handler hangs.
pub(super) fn activity(slot: &MappedWords) -> ThreadActivity {
    ThreadActivity {
        turned_at: Moment::from_micros(slot.load(TURNED)),
        has_hung_handler: slot.load(HUNG) != 0,
    }
}

pub(super) fn is_serving(slot: &MappedWords) -> bool {
    slot.load(STATE) == SERVES
}

pub(super) fn ended_hits(slot: &MappedWords) -> u64 {
    slot.load(ENDED)
}

/// Reads the state of a slot from its part of the file.
pub(super) fn read_slot(slot: &MappedWords) -> SlotState {
    let state = slot.load(STATE);
    let last = LastHit {
        key: HitKey::from_bytes(slot.bytes(KEY)),
        // No client uses a number that is too large for `u32`, so treat such a value as unknown.
        attach: Attach(u32::try_from(slot.load(ATTACH)).unwrap_or(0)),
        ttl_ms: u32::try_from(slot.load(TTL_MS)).unwrap_or(u32::MAX),
        started: slot.load(STARTED),
        answered: slot.load(ANSWERED),
        over: state
            .checked_sub(OVER)
            // A later release may record reasons that we do not know. The Hit has ended either way.
            .map(|reason| ClosedReason::from_number(reason).unwrap_or(ClosedReason::Done)),
        owner: String::new(),
        cause: String::new(),
        listener: 0,
    };
    SlotState {
        last: Some(last).filter(|last| state != 0 && !last.key.is_none()),
        group: slot.group(GROUP),
    }
}
