//! State files: a new broker starts with any numbers in the files of a worker and of its predecessor.
#![no_main]

use std::time::Duration;

use libfuzzer_sys::fuzz_target;
use support::state_files;
use zhit::os::MappedWords;
use zhit::runtime::state::{BrokerFile, WorkerFile};
use zhit_core::broker::{Config, EarlierState, Machine};
use zhit_core::protocol::ids::{BroadcastId, WorkerInstance};
use zhit_core::protocol::limits::{INTERVAL, LIVENESS};
use zhit_core::protocol::message::ClosedReason;
use zhit_core::protocol::{Attach, DirId, HitKey, Incarnation, Moment, Term, WorkerId};
use zhit_core::state::Step;
use zhit_fuzz::{join, seed, split};

const MEMBER: WorkerInstance = WorkerInstance::new(WorkerId(1), Incarnation(7));
const NOW: Moment = Moment::from_micros(1_000_000_000);
/// How many numbers of the broker's file the seed fills: the header, and some leases.
const BROKER_NUMBERS: usize = 100;

fn numbers(bytes: &[u8]) -> MappedWords {
    let all = bytes.as_chunks().0.iter();
    all.copied().map(u64::from_ne_bytes).collect()
}

/// A worker with a running Hit, an ended Hit and a broadcast, and a broker's file with small numbers.
fn seeds() -> Option<Vec<u8>> {
    let file = state_files::file(MEMBER.incarnation, 2);
    let leased = |number| Step::Leased {
        key: HitKey::from_bytes([number; 16]),
        ttl: Duration::from_secs(15),
        attach: Attach(1),
    };
    for (slot, steps) in [
        (1, &[leased(1), Step::Started(1)][..]),
        (2, &[leased(2), Step::Ended(ClosedReason::Done)]),
    ] {
        for step in steps {
            file.slot(slot).write(*step);
        }
    }
    file.begin_broadcast(BroadcastId([3; 16]));
    let worker = (0..file.words().count()).flat_map(|word| file.words().load(word).to_ne_bytes());
    let broker = (0..BROKER_NUMBERS as u64).flat_map(u64::to_ne_bytes);
    join(&worker.collect::<Vec<_>>(), &broker.collect::<Vec<_>>())
}

fuzz_target!(
    init: seed("state", seeds()),
    |input: &[u8]| {
        let Some((worker, broker)) = split(input) else { return };
        let broker = BrokerFile::of(numbers(broker));
        let state = broker.state();
        let (leases, known_since) = broker.leases();
        let worker = WorkerFile::parse(numbers(worker));
        let mut workers: Vec<_> = worker.and_then(|file| file.state(MEMBER)).into_iter().collect();
        for worker in &mut workers {
            worker.alive = state.serves;
        }
        let config = Config {
            host: "alpha".to_owned(),
            pid: 1,
            term: Term(state.term.0.saturating_add(1)),
            dir: DirId([7; 16]),
            interval: INTERVAL,
            liveness: LIVENESS,
            patience: INTERVAL * 5,
            started_by_worker: true,
        };
        let found = EarlierState {
            leases: &leases,
            known_since,
            workers: &workers,
            complete: state.elected,
        };
        let (mut machine, mut out) = (Machine::new(NOW, config), Vec::new());
        machine.recover(NOW, &found, &mut out);
        machine.on_tick(NOW + INTERVAL, &mut out);
        machine.check_invariants();
    }
);
