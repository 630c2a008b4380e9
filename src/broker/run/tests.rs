use std::process::{Command, Stdio};

use bytes::Bytes;
use zhit_core::protocol::message::Register;
use zhit_core::protocol::{DirId, Incarnation, SlotId, Term, Timing, WorkerId};

use super::*;
use crate::net::{Dealer, Sent};
use crate::os::start_ticks;
use crate::runtime::tests::opened;
use crate::runtime::{HostLock, Role};

/// No test waits longer than this.
const LIMIT: Duration = Duration::from_secs(20);

/// A loop with its own runtime directory.
fn new_loop(dir: RuntimeDir, context: &Context) -> Loop {
    let timing = Timing::default();
    let config = Config {
        host: "h".to_owned(),
        pid: 1,
        term: Term(1),
        dir: DirId([1; 16]),
        interval: timing.interval,
        liveness: timing.liveness,
        patience: timing.patience,
        started_by_worker: false,
    };
    let role = HostLock::open(&dir).unwrap().try_take(Role::BROKER).unwrap().unwrap();
    let file = BrokerFile::take(&dir, &role).unwrap();
    Loop::new(config, context, dir, file).unwrap()
}

/// Connects to the loop, and waits for the connection.
fn connected(context: &Context, broker: &Loop) -> Dealer {
    let mut dealer = Dealer::new(context).unwrap();
    dealer.connect(&broker.dir.broker_socket()).unwrap();
    let mut poll = Poll::new();
    poll.socket(&dealer, Interest::WRITE);
    assert!(!poll.wait(Some(LIMIT)).unwrap().is_empty());
    dealer
}

#[test]
fn a_death_is_noticed_while_every_turn_reads_the_most_messages() {
    let (_base, dir) = opened();
    let (context, waker) = (Context::new().unwrap(), Waker::new().unwrap());
    let mut broker = new_loop(dir, &context);
    let mut process = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
    let register = Register {
        slot: SlotId::new(WorkerId(1), 1),
        incarnation: Incarnation(1),
        pid: process.id(),
        start_ticks: start_ticks(process.id()).unwrap(),
        pool: "default".to_owned(),
        slots: 1,
        term: Term(1),
        ..Register::default()
    };
    let mut worker = connected(&context, &broker);
    assert_eq!(worker.send(Message::Register(register).encode()).unwrap(), Sent::Done);
    let until = clock::now() + LIMIT;
    while broker.machine.workers().next().is_none() {
        assert!(clock::now() < until, "the worker does not register");
        broker.turn(&waker).unwrap();
    }

    let mut others: Vec<_> = (0..8).map(|_| connected(&context, &broker)).collect();
    let mut send_each = |count: usize| {
        for dealer in &mut others {
            for _ in 0..count {
                let invalid = Encoded {
                    header: Bytes::from_static(b"x"),
                    body: None,
                };
                assert_eq!(dealer.send(invalid).unwrap(), Sent::Done);
            }
        }
    };
    send_each(20 * MESSAGES_PER_TURN_MAX);
    process.kill().unwrap();
    process.wait().unwrap();
    let until = clock::now() + LIMIT;
    while broker.machine.workers().next().is_some() {
        assert!(clock::now() < until, "the broker does not notice the death");
        send_each(MESSAGES_PER_TURN_MAX / 4);
        broker.turn(&waker).unwrap();
    }
}

/// The broker gets such messages from the socket of the services' group.
#[test]
fn members_of_the_group_may_not_register_workers() {
    let may = |message: Message| may_send(&message.encode());
    assert!(may(Message::Ping(zhit_core::protocol::message::Ping { nonce: 1 })));
    let register = Register {
        slot: SlotId::new(WorkerId(1), 1),
        pool: "default".to_owned(),
        ..Register::default()
    };
    assert!(!may(Message::Register(register)));
}
