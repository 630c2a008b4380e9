//! A configuration, connections and workers, for the tests of this folder.

use std::time::Duration;

use super::{Action, Config, Machine};
use crate::protocol::ids::Side;
use crate::protocol::message::Register;
use crate::protocol::{DirId, Incarnation, Message, Moment, Peer, SlotId, Term, WorkerId};

pub(super) const INTERVAL: Duration = Duration::from_secs(1);
pub(super) const PATIENCE: Duration = Duration::from_secs(5);

pub(super) fn peer(name: &str) -> Peer {
    Peer::from_routing_id(name.as_bytes()).expect("a short name")
}

pub(super) fn config(host: &str, term: u64) -> Config {
    Config {
        host: host.to_owned(),
        pid: 1,
        term: Term(term),
        dir: DirId([1; 16]),
        interval: INTERVAL,
        liveness: 3,
        patience: PATIENCE,
        started_by_worker: false,
    }
}

/// Delivers a message from a local process or, without a key, from a remote one, and returns the broker's actions.
pub(super) fn receive(machine: &mut Machine, now: Moment, from: Peer, message: Message) -> Vec<Action> {
    let mut out = Vec::new();
    if from.side() == Side::Local {
        machine.on_message(now, from, message, &mut out);
    } else {
        machine.on_public_message(now, from, None, message, &mut out);
    }
    out
}

/// REGISTER of a slot, or of the worker's control thread if the number is 0. It knows a broker of term 10.
pub(super) fn register(worker: u32, number: u32) -> Register {
    Register {
        slot: SlotId::new(WorkerId(worker), number),
        incarnation: Incarnation(1),
        pid: 10,
        start_ticks: 1,
        pool: "default".to_owned(),
        slots: 1,
        term: Term(10),
        ..Register::default()
    }
}
