//! Replays the messages that share a command number, and compares their effects with a record of the wire format.
//!
//! Each paragraph of `recorded.txt` has a name, the message's bytes, and what a broker must do with them for each kind
//! of sender. No release sends the messages named `odd`, but an untrusted peer could. The file is a record, so never
//! regenerate it.

use std::fmt::Write;

use bytes::Bytes;

use super::*;
use crate::broadcast::answers::{self, Broadcasts};
use crate::broker::testing::INTERVAL;
use crate::permissions::{AccessRole, Principal};
use crate::protocol::head::Encoded;

const RECORD: &str = include_str!("recorded.txt");
const WORKER: WorkerInstance = WorkerInstance::new(WorkerId(1), Incarnation(1));

struct Case {
    name: &'static str,
    frames: Encoded,
    effects: Vec<&'static str>,
}

fn cases() -> impl Iterator<Item = Case> {
    RECORD.split("\n\n").map(|paragraph| {
        let mut lines = paragraph.lines();
        let name = lines.next().unwrap();
        let digits = lines.next().unwrap();
        let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
        let header: Bytes = (0..digits.len()).step_by(2).map(byte).collect();
        Case {
            name,
            frames: Encoded { header, body: None },
            effects: lines.collect(),
        }
    })
}

fn decode(frames: &Encoded) -> Message {
    Message::decode(&frames.header, None).unwrap()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").unwrap();
        text
    })
}

/// What a worker does with a message about a broadcast that it does not know.
fn effect_on_worker(message: &Message) -> String {
    let mut worker = Broadcasts::new(WORKER, INTERVAL, false);
    let mut out = Vec::new();
    worker.on_message(NOW, decode(&message.encode()), &mut out);
    let actions = out.iter().map(|action| match action {
        answers::Action::Run(ask) => format!("runs {:?}", ask.body),
        answers::Action::Send(answer) => format!("answers {:?} {:?}", answer.status, answer.body),
        answers::Action::Stop(_) => "stops".to_owned(),
    });
    format!("worker [{}]", actions.collect::<Vec<_>>().join(", "))
}

fn describe(case: &Case, action: &Action) -> String {
    let Action::Send(to, message) = action else {
        return format!("{action:?}");
    };
    let bytes = hex(&message.encode().header[crate::protocol::head::HEAD_BYTES..]);
    match message {
        _ if *to == peer("control") && case.name.starts_with("odd") => effect_on_worker(message),
        _ if *to == peer("control") => format!("{} {bytes}", effect_on_worker(message)),
        Message::Disconnect(reason) => format!("{reason:?}"),
        // Its bytes include the version.
        Message::Pong(pong) => format!(
            "Pong {:x}, {} workers, hosts {:?}",
            pong.nonce, pong.workers_total, pong.hosts
        ),
        _ => format!("{:?} {bytes}", message.command()),
    }
}

/// What a new broker does with a message from a guest that may use the default pool or, without a role, from a local
/// process.
fn effect(case: &Case, role: Option<AccessRole>, message: Message) -> String {
    let mut machine = broker(false);
    let mut out = Vec::new();
    if let Some(role) = role {
        let key = PublicKey::from([1; 32]);
        let guest = Principal {
            name: "guest".to_owned(),
            role,
            is_shared: false,
            pools: vec!["default".to_owned()],
            hits_max: None,
        };
        machine.set_access(Access::from([(key, guest)]), &mut out);
        machine.on_public_message(NOW, peer("s").public(), Some(key), message, &mut out);
    } else {
        machine.on_message(NOW, peer("s"), message, &mut out);
    }
    let mut effects: Vec<String> = out.iter().map(|action| describe(case, action)).collect();
    let Shared { totals, backlogs, .. } = &machine.shared;
    effects.extend(
        totals
            .iter()
            .map(|pool| format!("{} turned away from {}", pool.turned_away, pool.pool)),
    );
    effects.extend(
        backlogs
            .lengths()
            .map(|queue| format!("{} waiting for {}", queue.waiting, queue.pool)),
    );
    if effects.is_empty() {
        "nothing".to_owned()
    } else {
        effects.join("; ")
    }
}

/// One line for each distinct effect, after the senders that cause it.
fn effects(case: &Case) -> Vec<String> {
    let relayed = Message::Relay(Relay {
        host: "alpha".to_owned(),
        within: Some(case.frames.clone()),
        ..Relay::default()
    });
    let mut groups: Vec<(Vec<String>, String)> = Vec::new();
    for (route, message) in [("", decode(&case.frames)), ("relayed ", relayed)] {
        for role in [
            None,
            Some(AccessRole::Client),
            Some(AccessRole::Operator),
            Some(AccessRole::Host),
        ] {
            let sender = role.map_or(format!("{route}local"), |role| format!("{route}{role}"));
            let effect = effect(case, role, message.clone());
            match groups.iter_mut().find(|(_, other)| *other == effect) {
                Some((senders, _)) => senders.push(sender),
                None => groups.push((vec![sender], effect)),
            }
        }
    }
    groups
        .iter()
        .map(|(senders, effect)| format!("{}: {effect}", senders.join(", ")))
        .collect()
}

#[test]
fn each_meaning_keeps_its_permissions_and_effects() {
    for case in cases() {
        assert_eq!(effects(&case), case.effects, "{}", case.name);
    }
}

#[test]
fn each_meaning_keeps_its_bytes() {
    for case in cases().filter(|case| !case.name.starts_with("odd")) {
        assert_eq!(decode(&case.frames).encode(), case.frames, "{}", case.name);
    }
}

#[test]
fn each_meaning_has_its_own_variant() {
    for case in cases().filter(|case| !case.name.starts_with("odd")) {
        let meaning = match decode(&case.frames) {
            Message::Ping(_) => "ping",
            Message::Watch(_) => "watch",
            Message::ListHosts(_) => "list hosts",
            Message::Probe(_) => "probe",
            Message::ListUsage(_) => "list usage",
            Message::Roll(_) => "roll",
            Message::ListBroadcasts(_) => "list broadcasts",
            Message::Withdraw(_) => "withdraw",
            Message::TurnedAway(_) => "turned away",
            Message::Ask(_) => "ask",
            Message::PullOutput(_) => "pull",
            Message::Confirm(_) => "confirm",
            Message::Cancel(_) => "cancel",
            other => panic!("{other:?}"),
        };
        assert!(case.name.starts_with(meaning), "{} decodes as {meaning}", case.name);
    }
}
