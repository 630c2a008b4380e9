//! Broker and worker messages for the tests in this folder.

use std::time::Duration;

use bytes::Bytes;

use super::coordinator::Config;
use crate::protocol::ids::{BroadcastId, WorkerInstance};
use crate::protocol::message::{Answer, Condition, Fate, ListedWorker, Ran, Roster, WorkState};
use crate::protocol::{Incarnation, Message, Moment, Status, WorkerId};

pub const ID: BroadcastId = BroadcastId([7; 16]);

pub fn at(millis: u64) -> Moment {
    Moment::from_micros(1_000_000_000 + millis * 1000)
}

pub fn member(number: u32) -> WorkerInstance {
    WorkerInstance::new(WorkerId(number), Incarnation(number.into()))
}

pub fn config(hosts: &[&str]) -> Config {
    Config {
        id: ID,
        hosts: hosts.iter().map(|host| (*host).to_owned()).collect(),
        body: Bytes::from_static(b"hello"),
        patience: Duration::from_secs(5),
        interval: Duration::from_secs(1),
        ..Config::default()
    }
}

/// A list of the workers w1 to wN.
pub fn roster(members: u32) -> Message {
    let enrolled = |number| ListedWorker {
        member: member(number),
        pool: "default".to_owned(),
        draining: false,
        is_private: false,
        reentry: None,
    };
    Message::Roster(Roster {
        id: ID,
        total: members,
        unfinished: Vec::new(),
        members: (1..=members).map(enrolled).collect(),
    })
}

pub fn answer(number: u32, status: Status, note: &str, body: &'static str) -> Message {
    Message::Answer(Answer {
        id: ID,
        member: member(number),
        status: Some(status),
        note: note.to_owned(),
        body: Bytes::from_static(body.as_bytes()),
        ..Answer::default()
    })
}

pub fn running(number: u32, state: WorkState) -> Message {
    Message::Answer(Answer {
        id: ID,
        member: member(number),
        state,
        ..Answer::default()
    })
}

/// A worker's first answer, which acknowledges the request.
pub fn receipt(number: u32) -> Message {
    running(number, WorkState::Idle)
}

pub fn condition(number: u32, silent_ms: u32, loop_stopped_ms: u32) -> Message {
    Message::Condition(Condition {
        id: ID,
        member: member(number),
        silent_ms,
        loop_stopped_ms,
        fate: None,
        ran: Ran::Unknown,
    })
}

pub fn gone(number: u32, fate: Fate, ago_ms: u32, ran: Ran) -> Message {
    Message::Condition(Condition {
        id: ID,
        member: member(number),
        silent_ms: ago_ms,
        loop_stopped_ms: 0,
        fate: Some(fate),
        ran,
    })
}
