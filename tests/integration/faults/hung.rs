//! When a broker hangs, the workers vote, kill it and start a new one. If they cannot, they report why.

use std::fs;

use rustix::process::Signal;
use support::host::{Host, Process, eventually, signal};
use support::state_files;
use zhit_core::protocol::{Attach, HitKey, Incarnation};
use zhit_core::state::Step;

use super::{SECOND, SHORT_SILENCE, WAITS_FOR_GO};

/// Starts `workers` workers, which start the broker themselves. The first worker runs `script` for each request.
fn host_with_workers(workers: usize, script: &str) -> Host {
    host_with_workers_and_times(&[], workers, script)
}

fn host_with_workers_and_times(timing: &[&str], workers: usize, script: &str) -> Host {
    let mut host = Host::new();
    host.start_worker(&[timing, &["--", "sh", "-c", script]].concat());
    host.wait_for_slots(1);
    for _ in 1..workers {
        host.start_worker(&[timing, &["--pool", "others", "--builtin", "hello"]].concat());
    }
    host.wait_for_slots(workers as u32);
    host
}

/// Waits until a broker other than pid `before` is serving and knows at least `workers` workers.
fn wait_for_next_broker(host: &Host, before: u32, workers: usize) {
    host.wait_for("the next broker", |pong| {
        pong.pid != before && pong.workers.len() >= workers
    });
}

/// Waits until the host's latest incident report contains `text`, and returns the report.
fn wait_for_incident(host: &Host, text: &str) -> String {
    eventually(text, || host.incident().filter(|incident| incident.contains(text)))
}

#[test]
fn eight_workers_replace_a_stopped_broker_and_lose_no_hit() {
    let host = host_with_workers(8, WAITS_FOR_GO);
    let client = host.client(&["a", "b"]).start();
    host.wait_for_file("started");
    let broker = host.elected_broker().expect("a broker");
    signal(broker, Signal::STOP);
    wait_for_next_broker(&host, broker, 8);
    host.make_file("go");
    client.wait().code(0).wrote("a\nb\n");
    let incident = wait_for_incident(&host, "serves after");
    for part in [
        &format!("broker alpha/{broker} (term "),
        " of 8 workers agree, its loop",
        " state T; killed; pid ",
    ] {
        assert!(incident.contains(part), "{part} in {incident}");
    }
    let shown = host.zhit(&["ping"]).run().code(0);
    assert!(
        shown.text().contains("last incident: broker alpha/"),
        "{}",
        shown.text()
    );
    host.stop();
}

/// The first command uses the Hit while the broker hangs, and the second after it has been replaced.
#[test(wide("real time"))]
fn a_held_hit_survives_a_hung_broker() {
    let script = "echo $$ > $ROOM/started; until [ -e $ROOM/go ]; do sleep 0.01; done; echo $ZHIT_SEQ";
    let host = host_with_workers_and_times(&SHORT_SILENCE, 2, script);
    let broker = host.elected_broker().expect("a broker");
    let ask = format!(
        "{} client --interval 100ms --route broker x",
        env!("CARGO_BIN_EXE_zhit")
    );
    let hold = [&SHORT_SILENCE[..], &["--hold", "--", "sh", "-c"]].concat();
    let holder = host.client(&hold).arg(format!("{ask} && {ask}")).start();
    host.wait_for_file("started");
    signal(broker, Signal::STOP);
    wait_for_next_broker(&host, broker, 2);
    host.make_file("go");
    holder.wait().code(0).strictly_quiet().wrote("1\n2\n");
    host.stop();
}

#[test(wide("real time"))]
fn stopped_workers_delay_the_kill_of_a_hung_broker() {
    let mut host = host_with_workers_and_times(&SHORT_SILENCE, 8, WAITS_FOR_GO);
    let broker = host.elected_broker().expect("a broker");
    let mut stopped: Vec<Process> = (0..5).map(|_| host.take_worker()).collect();
    for worker in &mut stopped {
        worker.signal(Signal::STOP);
    }
    signal(broker, Signal::STOP);
    // Three votes out of eight are not a majority. After twice the `--patience`, the stopped workers no longer count
    // (rule L13).
    let why = wait_for_incident(&host, "no majority");
    assert!(
        why.contains("of 8 workers") && why.contains("5 votes are needed"),
        "{why}"
    );
    wait_for_next_broker(&host, broker, 3);
    for worker in &mut stopped {
        worker.signal(Signal::CONT);
    }
    host.wait_for("all workers", |pong| pong.workers.len() == 8);
    for worker in stopped {
        worker.end_by(Signal::TERM).code(0);
    }
    host.stop();
}

#[test(wide("real time"))]
fn one_worker_replaces_a_hung_broker_if_the_other_worker_is_stopped() {
    let mut host = host_with_workers_and_times(&SHORT_SILENCE, 2, "cat");
    let broker = host.elected_broker().expect("a broker");
    let mut other = host.take_worker();
    other.signal(Signal::STOP);
    signal(broker, Signal::STOP);
    wait_for_next_broker(&host, broker, 1);
    host.client(&["x"]).run().code(0).wrote("x\n");
    other.signal(Signal::CONT);
    host.wait_for("both workers", |pong| pong.workers.len() == 2);
    other.end_by(Signal::TERM).code(0);
    host.stop();
}

/// Runs alone, because on a busy machine the client could take so long that the stop would no longer be brief.
#[test(alone, wide("real time"))]
fn a_broker_that_is_stopped_briefly_is_not_killed() {
    // Each stop lasts as long as the client waits, 250 ms. Only their sum exceeds the silence limit of 2.4 s.
    let host = host_with_workers_and_times(&["--interval", "800ms"], 3, "cat");
    let broker = host.elected_broker().expect("a broker");
    for _ in 0..10 {
        signal(broker, Signal::STOP);
        host.client(&["--wait", "250ms", "x"]).run();
        signal(broker, Signal::CONT);
        host.client(&["x"]).run().code(0).wrote("x\n");
    }
    assert_eq!(host.elected_broker(), Some(broker));
    host.stop();
}

#[test(wide("real time"))]
fn a_stopped_broker_exits_when_it_continues_without_its_directory() {
    let mut host = Host::new();
    host.start_worker(&["--", "cat"]);
    host.wait_for_slots(1);
    let broker = host.elected_broker().expect("a broker");
    signal(broker, Signal::STOP);
    host.signal_workers(Signal::STOP);
    fs::remove_dir_all(host.runtime_base()).expect("the directory");
    host.signal_workers(Signal::CONT);
    wait_for_next_broker(&host, broker, 1);
    signal(broker, Signal::CONT);
    eventually("the end of the old broker", || {
        (!host.elected_brokers().contains(&broker)).then_some(())
    });
    host.client(&["x"]).run().code(0).quiet().wrote("x\n");
    host.stop();
}

#[test(wide("CPU time"))]
fn a_client_learns_of_a_killed_worker_after_all_handler_processes_have_ended() {
    for broker_dies in [false, true] {
        let mut host = host_with_workers(1, "echo $$ > $ROOM/started; sleep 1000 | cat");
        host.start_worker(&["--pool", "others", "--builtin", "hello"]);
        host.wait_for_slots(2);
        let client = host.patient_client(&["x"]).start();
        host.wait_for_file("started");
        let broker = host.elected_broker().filter(|_| broker_dies);
        if let Some(broker) = broker {
            signal(broker, Signal::STOP);
        }
        host.take_first_worker().end_by(Signal::KILL);
        if let Some(broker) = broker {
            signal(broker, Signal::KILL);
        }
        let lost = client.wait().code(6);
        lost.says("request 1 ran without a complete answer");
        // Rule O9: the client is only told once all of the handler's processes are dead.
        let left: Vec<_> = host
            .commands()
            .into_iter()
            .filter(|command| command.contains("sleep"))
            .collect();
        assert_eq!(left, Vec::<String>::new());
        host.stop();
    }
}

/// The broker scans the directory and the process list once for all dead workers, and its loop stays responsive
/// meanwhile.
#[test(wide("floods"))]
fn the_files_of_a_thousand_dead_workers_do_not_block_the_next_broker() {
    const BUSY_SLOTS: u32 = 500;
    /// Higher than any real pid (`PID_MAX_LIMIT`).
    const MISSING_PID: u32 = 1 << 22;
    let mut host = Host::new();
    let dir = host.open_dir();
    let file = state_files::file(Incarnation(1), BUSY_SLOTS);
    // Words 4 and 5 of the state file hold the boot id and the worker's pid.
    file.words().store(4, dir.boot().expect("the number of this boot"));
    file.words().store(5, MISSING_PID.into());
    for number in 1..=BUSY_SLOTS {
        let slot = file.slot(number);
        slot.write(Step::Leased {
            key: HitKey::from_bytes(u128::from(number).to_be_bytes()),
            ttl: SECOND,
            attach: Attach(1),
        });
        slot.set_group(MISSING_PID, number.into());
    }
    let members = dir.path().join("members");
    let words = (0..file.words().count()).flat_map(|word| file.words().load(word).to_ne_bytes());
    fs::write(members.join("w1.0000000000000001"), words.collect::<Vec<_>>()).expect("a file");
    for number in 1..=1000 {
        fs::write(members.join(format!("w{number}.0000000000000002")), "").expect("a file");
    }
    for _ in 0..3 {
        host.start_worker(&[]);
    }
    host.wait_for_slots(3);
    eventually("the files of dead workers are removed", || {
        let mut files = fs::read_dir(&members).expect("a directory").filter_map(Result::ok);
        let is_left = files.any(|file| file.file_name().to_string_lossy().starts_with("w99"));
        (!is_left).then_some(())
    });
    let log = fs::read_to_string(host.runtime_dir().join("broker.log")).expect("a log");
    assert_eq!(log.matches("serves (pid").count(), 1, "{log}");
    assert_eq!(host.incident(), None);
    host.stop();
}

#[test(wide("CPU time"))]
fn ping_shows_the_votes() {
    let host = host_with_workers(3, "cat");
    let shown = host.zhit(&["ping", "--vote"]).run().code(0);
    assert!(
        shown
            .text()
            .contains("0 of 3 workers say that the broker hangs; to kill it, 2 must agree"),
        "{}",
        shown.text()
    );
    let broker = host.elected_broker().expect("a broker");
    signal(broker, Signal::STOP);
    // The votes disappear once the workers have replaced the broker, so the test may miss them.
    eventually("a vote, or the next broker", || {
        let shown = host.zhit(&["ping", "--vote"]).run();
        (shown.text().contains("hangs\n") || host.elected_broker() != Some(broker)).then_some(())
    });
    wait_for_next_broker(&host, broker, 3);
    host.stop();
}

#[test(wide("CPU time"))]
fn the_vote_of_a_stopped_worker_stays_valid_for_the_layouts_silence_limit() {
    let mut host = host_with_workers(1, "cat");
    host.signal_workers(Signal::STOP);
    eventually("an unknown vote", || {
        let shown = host.zhit(&["ping", "--vote"]).run();
        shown.text().contains("votes unknown: w1").then_some(())
    });
    let vote = host.zhit(&["--layout", "-", "ping", "--vote"]);
    vote.stdin("cluster: default\ntiming: {interval: 1h}\n").run().code(0);
    host.signal_workers(Signal::CONT);
    host.stop();
}
