//! State files outlive their broker, so commands must not assume that they are current.

use std::fs;

use rustix::process::Signal;
use support::cluster::Cluster;

#[test]
fn check_reports_a_broker_as_outdated_only_while_it_runs() {
    let mut cluster = Cluster::new(&["alpha"]);
    let host = &mut cluster.hosts[0];
    host.start_broker(&[]);
    host.broker_state();
    let broker = host.take_broker();
    let layout = fs::read_to_string(&cluster.layout).unwrap();
    fs::write(&cluster.layout, layout.replace(":7420", ":7421")).unwrap();
    let is_outdated = || {
        let check = host.zhit(&["check", "--format", "json"]).arg(&cluster.layout);
        check.run().code(0).text().contains(r#""broker_outdated":true"#)
    };
    assert!(is_outdated());
    broker.end_by(Signal::KILL);
    assert!(!is_outdated());
}

#[cfg(debug_assertions)]
#[test]
fn ping_does_not_blame_the_predecessor_of_a_silent_broker() {
    use support::host::{Host, eventually};

    let mut host = Host::new();
    host.start_broker(&[]);
    host.broker_state();
    host.take_broker().end_by(Signal::KILL);
    let next = host.zhit(&["broker"]).env("ZHIT_FAULT", "Locked=stop").start();
    eventually("the next broker's lock", || {
        zhit::runtime::broker_of(host.open_dir().place()).unwrap()
    });
    host.zhit(&["ping", "--wait", "100ms"])
        .run()
        .code(3)
        .says("just started");
    next.end_by(Signal::KILL);
}
