//! Private pools, which all parts of the machine must hide from other hosts.

mod recorded;

use super::testing::{config, peer, receive, register};
use super::*;
use crate::protocol::ids::{BroadcastId, ReturnPath};
use crate::protocol::mesh::Greeting;
use crate::protocol::message::{
    Ask, CallerInfo, Cancel, Confirm, Open, Ping, Probe, Pull, PullOutput, Register, Roll, Search, Terms,
};
use crate::protocol::{Incarnation, SlotId, WorkerId};

const NOW: Moment = Moment::from_micros(1_000_000_000);

/// A broker that has no earlier state, with one worker of one slot.
fn broker(is_private: bool) -> Machine {
    let mut machine = Machine::new(NOW, config("alpha", 10));
    let earlier = EarlierState {
        leases: &[],
        known_since: Moment::ZERO,
        workers: &[],
        complete: true,
    };
    machine.recover(NOW, &earlier, &mut Vec::new());
    machine.set_other_hosts(NOW, [0; 16], ["beta".to_owned()]);
    for (number, name) in [(0, "control"), (1, "slot")] {
        let register = Register {
            is_private,
            ..register(1, number)
        };
        receive(&mut machine, NOW, peer(name), Message::Register(register));
    }
    machine
}

/// Whether the broker passes this message to the worker, or tells the sender of the worker.
fn reveals(is_private: bool, from: Peer, message: Message) -> bool {
    let message = match message {
        Message::Open(_) | Message::Greet(_) => message,
        question => Message::Relay(Relay {
            host: "alpha".to_owned(),
            path: ReturnPath(vec![1]),
            term: Term(1),
            note: String::new(),
            cluster: String::new(),
            within: Some(question.encode()),
        }),
    };
    let out = receive(&mut broker(is_private), NOW, from, message);
    out.iter().any(|action| match action {
        Action::Send(_, Message::Pong(pong)) => pong.workers_total > 0 || !pong.workers.is_empty(),
        Action::Send(_, Message::Roster(roster)) => roster.total > 0,
        Action::Send(_, Message::News(news)) => !news.pools.is_empty(),
        Action::Send(to, _) => [peer("control"), peer("slot")].contains(to),
        _ => false,
    })
}

#[test]
fn only_its_own_host_reaches_a_private_pool() {
    let id = BroadcastId([1; 16]);
    let members = vec![WorkerInstance::new(WorkerId(1), Incarnation(1))];
    let messages = [
        Message::Open(Open {
            hit: HitKey::from_bytes([1; 16]),
            attach: Attach(1),
            terms: Terms {
                pool: "default".to_owned(),
                ..Terms::default()
            },
            ..Open::default()
        }),
        Message::Ping(Ping { nonce: 1 }),
        Message::Roll(Roll { id, pool: None }),
        Message::Ask(Ask {
            members: members.clone(),
            ..Ask::default()
        }),
        Message::PullOutput(PullOutput {
            id,
            path: ReturnPath::default(),
            members: members.clone(),
            reply_max: None,
            forwarded_at: None,
            pull: Pull::default(),
        }),
        Message::Confirm(Confirm {
            id,
            path: ReturnPath::default(),
            members: members.clone(),
        }),
        Message::Cancel(Cancel {
            id,
            path: ReturnPath::default(),
            members: members.clone(),
        }),
        Message::Probe(Probe {
            nonce: 1,
            slot: SlotId::new(WorkerId(1), 1),
            path: ReturnPath::default(),
        }),
    ];
    let (here, elsewhere) = (peer("client"), peer("client").public());
    for message in messages {
        let cases = [(true, here), (true, elsewhere), (false, elsewhere)];
        let revealed = cases.map(|(is_private, from)| reveals(is_private, from, message.clone()));
        assert_eq!(revealed, [true, false, true], "{message:?}");
    }
}

#[test]
fn a_private_pool_is_not_in_the_news() {
    let greeting = Message::Greet(Greeting {
        host: "beta".to_owned(),
        term: Term(1),
        incarnation: Incarnation(1),
        layout: [0; 16],
        interval_ms: 1000,
        liveness: 3,
        cannot_connect: false,
        cluster: String::new(),
    });
    let revealed = [true, false].map(|is_private| reveals(is_private, peer("beta").public(), greeting.clone()));
    assert_eq!(revealed, [false, true]);
}

/// The client repeats OPEN only once an interval.
#[test]
fn the_wait_of_a_client_lasts_until_it_gets_its_slot() {
    let mut machine = broker(false);
    let open = Open {
        hit: HitKey::from_bytes([1; 16]),
        attach: Attach(1),
        terms: Terms {
            pool: "late".to_owned(),
            ..Terms::default()
        },
        caller: CallerInfo {
            waited_ms: 50,
            ..CallerInfo::default()
        },
        search: Search {
            queue: true,
            ..Search::default()
        },
        ..Open::default()
    };
    receive(&mut machine, NOW, peer("client"), Message::Open(open));
    let later = NOW + std::time::Duration::from_millis(700);
    let out = [(0, "control 2"), (1, "slot 2")].map(|(number, name)| {
        let register = Register {
            pool: "late".to_owned(),
            ..register(2, number)
        };
        receive(&mut machine, later, peer(name), Message::Register(register))
    });
    let leases = out.iter().flatten().filter_map(|action| match action {
        Action::Send(_, Message::Open(open)) => Some(open.caller.waited_ms),
        _ => None,
    });
    assert_eq!(leases.collect::<Vec<_>>(), [750]);
    let opened = Message::Opened(crate::protocol::message::Opened {
        hit: HitKey::from_bytes([1; 16]),
        attach: Attach(1),
        ..Default::default()
    });
    machine.route(later, peer("slot 2"), opened.head(), &mut Vec::new());
    assert!(machine.shared.totals.iter().map(|pool| pool.micros).eq([750_000]));
}
