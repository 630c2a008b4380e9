//! Checks when the workers start the next broker after a single fault. How long a process takes to start is not tested,
//! because the simulator chooses that.

use std::time::Duration;

use zhit::leadership::watcher::Watcher;
use zhit_core::protocol::{Moment, Timing, WorkerId};

use super::world::{DETECTION_TIME, Fault, INTERVAL, PATIENCE, World};

/// When the faults occur. By then a broker has been serving for a long time.
const FAULT_AT: Moment = Moment::from_micros(15_000_000);

/// Allows for polling: a worker checks the broker every quarter interval, and a little sooner before a vote.
const TOLERANCE: Duration = Duration::from_millis(100);

/// The time from the broker's last loop turn to the fault. The workers measure from that turn.
const LAST_TURN_BEFORE_FAULT: Duration = Duration::from_millis(250);

const LONG: Duration = Duration::from_secs(50);

/// Returns a host with this many workers, on which these faults have just happened.
fn host_with_faults(workers: usize, faults: &[Fault]) -> World {
    let mut world = World::new(1, workers, true);
    world.run_until(FAULT_AT);
    assert_eq!(
        world.processes.len(),
        1,
        "only one of {workers} workers may start a broker"
    );
    for fault in faults {
        world.apply_fault(*fault);
    }
    world
}

/// Returns how long after the fault each new broker starts, and checks that one is serving in the end.
fn start_times(workers: usize, faults: &[Fault]) -> Vec<Duration> {
    let mut world = host_with_faults(workers, faults);
    world.run_until(FAULT_AT + LONG);
    assert!(world.serves_since.is_some(), "no broker serves");
    let further = world.processes.iter().skip(1);
    further.map(|process| process.started_at.since(FAULT_AT)).collect()
}

/// Checks that the workers start exactly one new broker, this long after the fault.
fn assert_one_start_after(workers: usize, faults: &[Fault], after: Duration) {
    let start_times = start_times(workers, faults);
    let is_right = matches!(start_times[..], [at] if after <= at + LAST_TURN_BEFORE_FAULT && at <= after + TOLERANCE);
    assert!(
        is_right,
        "{workers} workers, {faults:?}: brokers started after {start_times:?} instead of {after:?}"
    );
}

#[test]
fn a_dead_broker_is_replaced_at_once_by_one_process() {
    for workers in 1..10 {
        let start_times = start_times(workers, &[Fault::BrokerDies]);
        let at_once = matches!(start_times[..], [at] if at < Duration::from_millis(1));
        assert!(at_once, "{workers} workers: brokers started after {start_times:?}");
    }
}

/// The worker does not watch a broker's process until it has found that broker in the lock file.
#[test]
fn a_worker_looks_for_a_broker_at_once_if_an_unknown_one_answers() {
    let mut watcher = Watcher::on_host(World::new(1, 1, false), WorkerId(1), Timing::default());
    watcher.turn();
    assert!(watcher.next_deadline() > watcher.host.now);
    watcher.on_answer();
    assert_eq!(watcher.next_deadline(), watcher.host.now);
}

#[test]
fn a_stopped_broker_is_replaced_after_the_detection_time() {
    for workers in 1..10 {
        assert_one_start_after(workers, &[Fault::BrokerStops(None)], DETECTION_TIME);
    }
}

#[test]
fn stopped_workers_do_not_count_after_twice_the_patience() {
    for (workers, stopped) in [(2, 1), (8, 5)] {
        let stopped = (0..stopped).map(|worker| Fault::WorkerStops(worker, LONG));
        let faults: Vec<_> = stopped.chain([Fault::BrokerStops(None)]).collect();
        assert_one_start_after(workers, &faults, PATIENCE * 2);
    }
}

#[test]
fn another_worker_starts_the_broker_after_a_second_if_the_first_one_is_stopped() {
    let stops = |before| [Fault::StarterStops(before, PATIENCE), Fault::BrokerDies];
    let start_times = start_times(3, &stops(true));
    let second = Duration::from_secs(1);
    assert!(
        start_times[0] >= second && start_times[0] < second + INTERVAL / 4 + TOLERANCE,
        "{start_times:?}"
    );
    // If the stopped worker has already started its broker, no other one is needed.
    assert_one_start_after(3, &stops(false), Duration::ZERO);
}

#[test]
fn a_broker_that_hangs_during_startup_is_replaced() {
    // If the broker hangs before taking the lock, another worker starts one a second later. If it hangs afterwards, the
    // workers have to vote.
    for (has_role, after) in [(false, Duration::from_secs(1)), (true, DETECTION_TIME)] {
        let start_times = start_times(3, &[Fault::NextHangs(has_role), Fault::BrokerDies]);
        let is_right = matches!(start_times[..], [_, at] if after <= at && at < after + TOLERANCE);
        assert!(is_right, "brokers started after {start_times:?} instead of {after:?}");
    }
}

#[test]
fn a_slow_or_resumed_broker_is_not_replaced() {
    let faults = [
        Fault::BrokerIsSlow(Duration::from_secs(50)),
        Fault::BrokerStops(Some(Duration::from_millis(2700))),
        Fault::HostSleeps(Duration::from_secs(20)),
    ];
    for fault in faults {
        let mut world = host_with_faults(5, &[fault]);
        world.run_until(FAULT_AT + LONG);
        assert_eq!((world.count_of("votes"), world.processes.len()), (0, 1), "{fault:?}");
    }
}
