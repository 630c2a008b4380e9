//! Orders that overlap, or that get no answer.

use rustix::process::Signal;
use serde_json::Value;
use support::host::{Host, Process, eventually};
use zhit_core::protocol::limits::RELOADS_KEPT;

use super::LONG;

#[test]
fn overlapping_reloads_are_applied_once_each() {
    const COUNT: usize = RELOADS_KEPT + 4;
    let mut host = Host::serving(1, &["--", "cat"]);
    let mut stopped = host.take_worker();
    host.start_worker(&["--", "cat"]);
    host.wait_for_slots(2);
    // The commands repeat their orders for as long as one worker has not answered.
    stopped.signal(Signal::STOP);
    let reloads: Vec<Process> = (0..COUNT)
        .map(|_| host.zhit(&["reload", "--wait", LONG]).start())
        .collect();
    eventually("all orders", || {
        (host.worker().times_said("requested a reload") >= COUNT).then_some(())
    });
    stopped.signal(Signal::CONT);
    for reload in reloads {
        reload.wait().code(0);
    }
    for worker in [stopped, host.take_worker()] {
        let log = worker.end_by(Signal::TERM).code(0).stderr;
        assert_eq!(log.matches("requested a reload").count(), COUNT);
    }
    host.stop();
}

#[test(wide("real time"))]
fn a_drain_that_was_not_confirmed_is_reported_as_unknown() {
    let mut host = Host::new();
    let broker = host.zhit(&["broker"]).env("ZHIT_FAULT", "Managed=kill").start();
    host.wait_for("the broker", |_| true);
    let ended = host
        .zhit(&["drain", "--json"])
        .run()
        .says("the order was sent, and may still take effect");
    let report: Value = serde_json::from_str(&ended.text()).unwrap();
    assert_eq!(report.get("drained"), Some(&Value::Null));
    broker.wait().died_by(Signal::KILL);
    host.start_broker(&[]);
    host.zhit(&["resume"])
        .run()
        .code(0)
        .wrote("alpha gets new Hits again once it has a worker\n");
    host.stop();
}
