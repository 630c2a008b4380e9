//! Decides whether a client whose Hit has ended asks for another slot (rule O3).

use crate::protocol::message::{Closed, ClosedReason};

/// How many times a client asks for another slot if each one is lost before the Hit begins. Without a limit, a client
/// without `--wait` could retry forever. The limit also applies if a new broker knows that the Hit has ended, but not
/// under which attach number, and so answers every OPEN with CLOSED.
pub(super) const SLOTS_ENDED_MAX: u32 = 20;

/// What a client does about CLOSED. Every decision but the first one loses the Hit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// Ask for another slot.
    StartOver,
    /// The Hit itself was ended, so another slot would not help.
    HitEnded,
    /// A request may have run, and must not run twice.
    MayHaveRun,
    /// Another client opened the Hit, or the server has already greeted the caller.
    CannotStartOver,
    /// Too many slots were lost in a row.
    TooManySlots,
}

/// What a client knows when CLOSED arrives.
#[derive(Clone, Copy, Debug)]
pub(super) struct Situation {
    /// Whether a slot has answered with OPENED.
    pub(super) has_slot: bool,
    /// Whether the client has sent a request, or needs none because the server speaks first.
    pub(super) has_sent_request: bool,
    /// The last request that may have run, or 0.
    pub(super) may_have_run: u64,
    pub(super) can_start_over: bool,
    /// How many slots this Hit has already lost.
    pub(super) slots_ended: u32,
}

pub(super) fn decide(closed: &Closed, client: Situation) -> Decision {
    if !is_slot_gone(closed, client) {
        Decision::HitEnded
    } else if client.may_have_run > 0 {
        Decision::MayHaveRun
    } else if !client.can_start_over {
        Decision::CannotStartOver
    } else if client.slots_ended >= SLOTS_ENDED_MAX {
        Decision::TooManySlots
    } else {
        Decision::StartOver
    }
}

/// Whether the Hit ended only because it lost its slot.
fn is_slot_gone(closed: &Closed, client: Situation) -> bool {
    match closed.reason {
        // `ClientSilent` means that this process was suspended while it was waiting for the slot.
        ClosedReason::WorkerLeft | ClosedReason::WorkerDied | ClosedReason::Unknown | ClosedReason::ClientSilent => {
            true
        }
        // The server exited before it received the request. A handler that ends the Hit without a request would do the
        // same in every slot.
        ClosedReason::HandlerEnded => closed.started == 0 && client.has_sent_request,
        // A client without a slot cannot have closed the Hit itself. Unless a note says who ended the Hit, the broker
        // either could not reach this client or no longer knows what happened.
        ClosedReason::Done => !client.has_slot && closed.note.is_empty(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::ClosedReason::{
        ClientSilent, Done, HandlerEnded, HolderGone, Superseded, Unknown, Violation, WorkerDied, WorkerLeft,
    };
    use super::Decision::{CannotStartOver, HitEnded, MayHaveRun, StartOver, TooManySlots};
    use super::*;
    use crate::protocol::limits::SEQ_UNKNOWN;
    use crate::protocol::{Attach, HitKey};

    /// A client whose first slot has not run its request.
    const OPEN: Situation = Situation {
        has_slot: true,
        has_sent_request: true,
        may_have_run: 0,
        can_start_over: true,
        slots_ended: 0,
    };
    const WAITING: Situation = Situation {
        has_slot: false,
        ..OPEN
    };
    const WAITING_AGAIN: Situation = Situation {
        slots_ended: 1,
        ..WAITING
    };

    /// The reason in CLOSED, the last request that started, the note, the client, and the decision.
    #[rustfmt::skip]
    const TABLE: [(ClosedReason, u64, &str, Situation, Decision); 24] = [
        (WorkerDied,   0,           "",         OPEN,                                                   StartOver),
        (WorkerLeft,   0,           "",         OPEN,                                                   StartOver),
        (Unknown,      SEQ_UNKNOWN, "",         OPEN,                                                   StartOver),
        (ClientSilent, 0,           "",         WAITING,                                                StartOver),
        (Violation,    0,           "",         OPEN,                                                   HitEnded),
        (Superseded,   0,           "",         OPEN,                                                   HitEnded),
        (HolderGone,   0,           "",         OPEN,                                                   HitEnded),
        (HandlerEnded, 0,           "",         OPEN,                                                   StartOver),
        (HandlerEnded, SEQ_UNKNOWN, "",         OPEN,                                                   HitEnded),
        (HandlerEnded, 0,           "",         Situation { has_sent_request: false, ..OPEN },          HitEnded),
        (Done,         0,           "",         OPEN,                                                   HitEnded),
        (Done,         0,           "",         WAITING,                                                StartOver),
        (Done,         0,           "by root",  WAITING,                                                HitEnded),
        (WorkerDied,   1,           "",         Situation { may_have_run: 1, ..OPEN },                  MayHaveRun),
        (WorkerDied,   0,           "",         Situation { can_start_over: false, ..OPEN },            CannotStartOver),
        (WorkerDied,   0,           "",         Situation { slots_ended: SLOTS_ENDED_MAX - 1, ..OPEN }, StartOver),
        (WorkerDied,   0,           "",         Situation { slots_ended: SLOTS_ENDED_MAX, ..OPEN },     TooManySlots),
        (WorkerDied,   0,           "",         WAITING,                                                StartOver),
        (WorkerDied,   0,           "",         WAITING_AGAIN,                                          StartOver),
        (HandlerEnded, 0,           "",         WAITING_AGAIN,                                          StartOver),
        (WorkerDied,   SEQ_UNKNOWN, "",         WAITING_AGAIN,                                          StartOver),
        (Unknown,      SEQ_UNKNOWN, "",         WAITING_AGAIN,                                          StartOver),
        (Done,         0,           "",         WAITING_AGAIN,                                          StartOver),
        (Done,         SEQ_UNKNOWN, "",         WAITING_AGAIN,                                          StartOver),
    ];

    #[test]
    fn a_hit_starts_over_only_if_it_lost_an_unused_slot() {
        for (reason, started, note, client, decision) in TABLE {
            let closed = Closed {
                hit: HitKey::default(),
                attach: Attach(1),
                reason,
                started,
                answered: 0,
                note: note.to_owned(),
                exit: None,
            };
            assert_eq!(decide(&closed, client), decision, "{closed:?}, {client:?}");
        }
    }
}
