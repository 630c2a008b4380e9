//! A host has one broker at a time. These tests cover takeovers, replacing a dead broker, and the exit of an idle one.

use std::fs;
use std::os::unix::fs::FileExt as _;

use rustix::process::{Pid, Signal};
use support::host::{Host, eventually, signal, stop_process};
use zhit::runtime::HostLock;
use zhit_core::protocol::Term;

use super::WAITS_FOR_GO;

fn term(host: &Host) -> Term {
    host.broker_state().term
}

/// Starts a host whose broker is elected, that is, started by a worker.
fn host_with_elected_broker(script: &str) -> Host {
    let mut host = Host::new();
    host.start_worker(&["--slots", "2", "--", "sh", "-c", script]);
    host.wait_for_slots(2);
    host
}

#[test]
fn ps_shows_an_elected_broker_as_zhit() {
    let host = host_with_elected_broker("cat");
    let pid = host.elected_broker().expect("a broker");
    eventually("its name in ps and top", || {
        let name = fs::read_to_string(format!("/proc/{pid}/comm")).ok()?;
        (name == "zhit\n").then_some(())
    });
    host.stop();
}

#[test]
fn a_second_broker_exits_and_says_how_to_take_over() {
    let mut host = Host::new();
    let pid = host.start_broker(&[]).pid();
    let refused = host.zhit(&["broker"]).run().code(2).wrote("");
    refused
        .says(&format!("pid {pid}"))
        .says("started by hand")
        .says("add --takeover");
    host.stop();
}

#[test(wide("real time"))]
fn a_takeover_ends_the_first_broker_but_no_hit() {
    let mut host = Host::with_script(1, &[], WAITS_FOR_GO);
    let client = host.client(&["a", "b"]).start();
    host.wait_for_file("started");
    let first = host.take_broker();
    let before = term(&host);
    host.start_broker(&["--takeover"]);
    first.wait().code(0).says("exiting: another process becomes the broker");
    assert!(term(&host) > before);
    host.make_file("go");
    client.wait().code(0).quiet().wrote("a\nb\n");
    host.stop();
}

#[test(wide("CPU time"))]
fn only_force_replaces_a_stopped_broker() {
    let mut host = Host::with_script(1, &["--liveness", "100"], WAITS_FOR_GO);
    let client = host.client(&["a", "b"]).start();
    host.wait_for_file("started");
    let mut first = host.take_broker();
    first.signal(Signal::STOP);
    let refused = host.zhit(&["broker", "--takeover"]).run().code(2);
    refused.says("has not exited").says("--takeover --force");
    host.start_broker(&["--takeover", "--force"]);
    assert_eq!(first.wait().code, 137);
    host.make_file("go");
    client.wait().code(0).wrote("a\nb\n");
    host.stop();
}

/// Rule L6 keeps the workers from starting their own broker a few milliseconds after the kill. Each round uses a new
/// host, because workers back off after several brokers have died.
#[test(wide("real time"))]
fn a_forced_takeover_leaves_no_time_for_another_broker() {
    for _ in 0..5 {
        let mut host = host_with_elected_broker("cat");
        host.start_worker(&["--slots", "1", "--", "sh", "-c", "cat"]);
        host.start_worker(&["--slots", "1", "--", "sh", "-c", "cat"]);
        host.wait_for_slots(4);
        let forced = host.zhit(&["broker", "--takeover", "--force"]).start();
        let pid = forced.pid();
        host.wait_for("the broker that has taken over", |pong| pong.pid == pid);
        let log = forced.end_by(Signal::KILL).code(137).stderr;
        assert_eq!(log.matches("ending the current broker").count(), 1, "{log}");
        host.wait_for("an elected broker", |pong| pong.pid != pid);
        host.stop();
    }
}

/// If a takeover is slow, a worker starts another broker instead of waiting (rule L4).
#[test(wide("real time"))]
fn a_takeover_also_ends_a_broker_that_started_in_the_meantime() {
    let host = host_with_elected_broker("cat");
    let first = host.elected_broker().expect("a broker");
    stop_process(Pid::from_raw(first.cast_signed()).expect("a pid"));
    let mut takeover = host.zhit(&["broker", "--takeover"]).start();
    let pid = takeover.pid();
    takeover.wait_for_stderr("ending the current broker");
    stop_process(Pid::from_raw(pid.cast_signed()).expect("a pid"));
    let lock = HostLock::open(&host.open_dir()).expect("the lock file");
    assert!(lock.has_starter().expect("its locks"), "rule L6");
    signal(first, Signal::KILL);
    host.wait_for("the worker's next broker", |pong| pong.pid != first);
    takeover.signal(Signal::CONT);
    host.wait_for("the broker that has taken over", |pong| pong.pid == pid);
    takeover.end_by(Signal::TERM).code(0);
    host.stop();
}

/// Rule L10: if the broker's state file is missing, the slots still remember the last term.
#[test(wide("real time"))]
fn terms_grow_even_if_the_brokers_state_file_is_removed() {
    const FAR: u64 = 1 << 40;
    let host = host_with_elected_broker("cat");
    let path = host.runtime_dir().join("broker.state");
    let file = fs::OpenOptions::new()
        .write(true)
        .open(&path)
        .expect("the broker's file");
    file.write_all_at(&FAR.to_ne_bytes(), 9 * 8)
        .expect("the place of the term");
    signal(host.elected_broker().expect("a broker"), Signal::KILL);
    host.wait_for("a later term", |pong| pong.term.0 > FAR && pong.workers.len() == 1);
    host.client(&["x"]).run().code(0).wrote("x\n");
    let before = term(&host);
    fs::remove_file(&path).expect("the broker's file");
    host.wait_for("a still later term", |pong| pong.term > before);
    host.client(&["x"]).run().code(0).wrote("x\n");
    host.stop();
}

#[test(wide("real time"))]
fn a_broker_started_by_hand_replaces_an_elected_one() {
    let mut host = host_with_elected_broker(WAITS_FOR_GO);
    let client = host.client(&["a", "b"]).start();
    host.wait_for_file("started");
    assert!(host.broker_state().elected);
    let before = term(&host);
    host.start_broker(&[]);
    assert!(!host.broker_state().elected);
    assert!(term(&host) > before);
    host.wait_for_elected_broker_to_exit();
    host.make_file("go");
    client.wait().code(0).quiet().wrote("a\nb\n");
    host.stop();
}

#[test]
fn workers_replace_a_killed_broker_and_lose_no_hit() {
    let mut host = host_with_elected_broker(WAITS_FOR_GO);
    let client = host.client(&["a", "b"]).start();
    host.wait_for_file("started");
    let (pid, before) = (host.elected_broker().expect("a broker"), term(&host));
    signal(pid, Signal::KILL);
    host.worker().wait_for_stderr("the broker has exited");
    host.wait_for("the Hit at the next broker", |pong| {
        pong.pid != pid && pong.workers.iter().any(|worker| worker.busy == 1)
    });
    assert!(term(&host) > before);
    host.make_file("go");
    client.wait().code(0).wrote("a\nb\n");
    host.stop();
}

/// Without a backoff, the worker would spawn a broker every few milliseconds.
#[test(wide("real time"))]
fn a_worker_backs_off_and_logs_it_if_its_brokers_keep_dying() {
    let mut host = host_with_elected_broker("cat");
    let log = host.runtime_dir().join("broker.log");
    let note = format!("the reason may be in {}", log.display());
    // Kill each broker once the worker has registered with it, because only then does the worker count it as having
    // served. Keep trying, since on a busy machine some brokers live too long to trigger the backoff.
    let mut last = 0;
    eventually("the note on the pause", || {
        if host.worker().has_said(&note) {
            return Some(());
        }
        let pong = host.pong_now()?;
        if pong.pid != last && pong.workers.iter().any(|worker| worker.slots == 2) {
            last = pong.pid;
            signal(last, Signal::KILL);
        }
        None
    });
    host.client(&["x"]).run().code(0).wrote("x\n");
    host.stop();
}

#[test]
fn a_broker_survives_the_worker_that_started_it() {
    let mut host = host_with_elected_broker("cat");
    let pid = host.elected_broker().expect("a broker");
    host.start_worker(&["--pool", "other", "--builtin", "hello"]);
    host.wait_for_slots(3);
    // It was the first worker that started the broker.
    host.take_first_worker().end_by(Signal::KILL);
    host.wait_for_slots(1);
    assert_eq!(host.elected_broker(), Some(pid));
    host.client(&["--pool", "other", "x"]).run().code(0).wrote("World\n");
    host.stop();
}

#[test]
fn an_elected_broker_gets_no_signals_from_a_terminal() {
    let host = host_with_elected_broker("cat");
    let pid = host.elected_broker().expect("a broker");
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).expect("the broker runs");
    let (_, fields) = stat.rsplit_once(')').expect("a command's name");
    let fields: Vec<_> = fields.split_ascii_whitespace().collect();
    let (group, session, terminal) = (fields[2], fields[3], fields[4]);
    assert_eq!(
        (group, session),
        (&*pid.to_string(), &*pid.to_string()),
        "the broker leads its own session"
    );
    assert_eq!(terminal, "0", "no terminal");
    host.stop();
}

#[test(wide("real time"))]
fn an_elected_broker_without_workers_and_clients_exits() {
    let mut host = host_with_elected_broker("cat");
    host.client(&["x"]).run().code(0);
    host.take_worker().end_by(Signal::TERM).code(0);
    assert!(
        host.elected_broker().is_some(),
        "the broker waits a few seconds for another command"
    );
    host.wait_for_elected_broker_to_exit();
    host.assert_nothing_left();
    let log = fs::read_to_string(host.runtime_dir().join("broker.log")).expect("broker.log");
    assert!(log.contains("exiting: no worker and no client"), "{log}");
}

#[test]
fn workers_that_start_together_start_one_broker() {
    let mut host = Host::new();
    for _ in 0..6 {
        host.start_worker(&[]);
    }
    host.wait_for_slots(6);
    host.client(&["x"]).run().code(0).wrote("World\n");
    for _ in 0..5 {
        let (pid, before) = (host.elected_broker().expect("a broker"), term(&host));
        signal(pid, Signal::KILL);
        host.wait_for("all workers at the next broker", |pong| {
            pong.pid != pid && pong.term > before && pong.workers.len() == 6
        });
        eventually("exactly one broker", || {
            (host.elected_brokers().len() == 1).then_some(())
        });
    }
    host.stop();
}

#[test(wide("real time"))]
fn a_broker_exits_if_its_directory_is_removed() {
    let host = host_with_elected_broker("cat");
    let pid = host.elected_broker().expect("a broker");
    host.while_stopped(|| fs::remove_dir_all(host.runtime_base()).expect("the directory"));
    host.wait_for_slots(2);
    eventually("the end of the old broker", || {
        (!host.elected_brokers().contains(&pid)).then_some(())
    });
    host.client(&["x"]).run().code(0).wrote("x\n");
    host.stop();
}
