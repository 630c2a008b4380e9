//! Time that the issuer of a broadcast needs for the answers of 1,000 workers.

use std::time::Duration;

use bytes::Bytes;
use criterion::{BatchSize, Criterion, criterion_group, criterion_main};
use zhit_core::broadcast::Targets;
use zhit_core::broadcast::coordinator::{Config, Coordinator, Phase};
use zhit_core::protocol::ids::{BroadcastId, ReturnPath, WorkerInstance};
use zhit_core::protocol::message::{Answer, ListedWorker, Roster};
use zhit_core::protocol::{Incarnation, Message, Moment, Status, WorkerId};

const MEMBERS: u32 = 1000;
const ID: BroadcastId = BroadcastId([7; 16]);

fn member(number: u32) -> WorkerInstance {
    WorkerInstance::new(WorkerId(number), Incarnation(number.into()))
}

fn config() -> Config {
    Config {
        id: ID,
        hosts: vec!["alpha".to_owned()],
        targets: Targets::default(),
        body: Bytes::from_static(b"hello"),
        patience: Duration::from_secs(5),
        interval: Duration::from_secs(1),
        ..Config::default()
    }
}

/// The messages of one host, in order: the list of its workers, then a receipt and an answer from each worker.
fn messages() -> Vec<Message> {
    let enrolled = |number| ListedWorker {
        member: member(number),
        pool: "default".to_owned(),
        draining: false,
        is_private: false,
        reentry: None,
    };
    let roster = Message::Roster(Roster {
        id: ID,
        total: MEMBERS,
        members: (1..=MEMBERS).map(enrolled).collect(),
        unfinished: Vec::new(),
    });
    let receipts = (1..=MEMBERS).map(|number| {
        Message::Answer(Answer {
            id: ID,
            member: member(number),
            path: ReturnPath::default(),
            ..Answer::default()
        })
    });
    let answers = (1..=MEMBERS).map(|number| {
        Message::Answer(Answer {
            id: ID,
            member: member(number),
            path: ReturnPath::default(),
            status: Some(Status::Ok),
            body: Bytes::from_static(b"World!"),
            ..Answer::default()
        })
    });
    std::iter::once(roster).chain(receipts).chain(answers).collect()
}

fn rollcall(criterion: &mut Criterion) {
    let now = Moment::from_micros(1_000_000);
    criterion.bench_function("roster, receipts and answers of 1,000 members", |bench| {
        bench.iter_batched(
            || (Coordinator::new(now, config()), messages()),
            |(mut coordinator, messages)| {
                let mut out = Vec::new();
                coordinator.on_tick(now, &mut out);
                for message in messages {
                    coordinator.on_message(now, 0, message, &mut out);
                }
                coordinator.on_tick(now, &mut out);
                assert_eq!(coordinator.phase(), Phase::Closed, "all have answered");
                (coordinator, out)
            },
            BatchSize::LargeInput,
        );
    });
}

criterion_group!(benches, rollcall);
criterion_main!(benches);
