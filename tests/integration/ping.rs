//! `zhit ping` while brokers and workers are missing, starting or exiting.

mod diagnosis;

use rustix::process::Signal;
use support::host::{AMPLE, Host, NEVER, wait_until_asleep};

/// A ping is lost if the broker dies before answering. The worker is stopped here, which delays the start of the next
/// broker.
#[test]
fn pings_wait_for_the_next_broker() {
    let mut host = Host::serving(1, &[]);
    let endless = ["ping", "--count", "1000000", "--interval", "1ms", "--wait", NEVER];
    let mut series = host.zhit(&endless).start();
    series.wait_for_stdout(1000);
    host.worker().signal(Signal::STOP);
    host.broker().signal(Signal::STOP);
    // The series pings every millisecond, so it only stays asleep while it is waiting for an answer.
    wait_until_asleep(&[series.pid()]);
    host.take_broker().end_by(Signal::KILL);
    let single = host.zhit(&["ping", "--wait", NEVER]).start();
    wait_until_asleep(&[single.pid()]);
    host.worker().signal(Signal::CONT);
    single.wait().code(0);
    let next = host.elected_broker().expect("a broker");
    series.wait_for_line(&format!("broker pid {next}"));
    let shown = series.end_by(Signal::INT).died_by(Signal::INT).text();
    assert!(shown.contains(" answered, 0% lost in "), "{shown}");
    host.stop();
}

#[test]
fn without_an_answer_ping_says_what_is_missing() {
    let mut host = Host::new();
    let missing = host.zhit(&["ping", "--count", "100", "--wait", NEVER]).run().code(4);
    missing.says("no broker is running there");
    host.start_broker(&[]).signal(Signal::STOP);
    let stopped = host.zhit(&["ping", "--wait", "100ms"]).run().code(3);
    stopped.says("it is stopped, hung or overloaded");
    host.broker().signal(Signal::CONT);
    host.stop();
}

#[test(wide("real time"))]
fn wait_ready_waits_for_a_broker_and_a_slot_of_the_pool() {
    let mut host = Host::new();
    let alone = host.zhit(&["ping", "--wait-ready", "300ms"]).run();
    alone.code(4).says("no answer within 0.3s");
    let soon = ["ping", "--wait-ready", AMPLE];
    let waiting = host.zhit(&["ping", "--wait-ready", NEVER, "--pool", "web"]).start();
    host.start_broker(&[]);
    host.zhit(&soon).run().code(5).says("no slot was ready");
    host.start_worker(&["--pool", "web", "--builtin", "hello"]);
    let shown = waiting.wait().code(0).text();
    assert!(shown.contains("1 worker, 1 slot: 1 idle"), "{shown}");
    let other = host.zhit(&[&soon[..], &["--pool", "other"]].concat()).run().code(5);
    other.says("no slot of pool other was ready");
    host.stop();
}
