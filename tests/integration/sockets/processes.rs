//! A worker runs several server processes (`--processes`), and replaces those that grow too large (`--max-memory`).

use std::assert_matches;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use rustix::process::Signal;
use serde_json::Value;
use support::host::{AMPLE, Host, NEVER, eventually};
use support::site::{Client, Reply, SocketHost, server, text};
use zhit_core::protocol::message::{Pong, ProcessState};

/// Starts a site with an unlimited grace period, and waits until all its server processes are ready.
fn site_with(slots: u32, flags: &[&str]) -> SocketHost {
    site_running(slots, flags, &[server()])
}

fn site_running(slots: u32, flags: &[&str], command: &[&str]) -> SocketHost {
    let flags = [&["--grace", NEVER, "--server"], flags, &["--"], command].concat();
    let host = Host::serving(slots, &flags);
    host.zhit(&["ping", "--wait-ready", "30s"]).run().code(0);
    SocketHost::of(host, &[])
}

/// Connects a caller, and returns it with the pid of the process that serves it.
fn caller(site: &SocketHost) -> (Client, String) {
    let mut caller = site.connect();
    let pid = text(caller.ask(b"i"));
    (caller, pid)
}

fn wait_for_end(pid: &str) {
    eventually("the end of a server", || {
        (!Path::new("/proc").join(pid).exists()).then_some(())
    });
}

fn serving(pong: &Pong) -> BTreeSet<String> {
    let all = pong.workers[0].processes.list.iter();
    let all = all.filter(|process| process.state == ProcessState::Serving);
    all.map(|process| process.pid.to_string()).collect()
}

#[test]
fn hits_go_to_the_least_busy_process_which_knows_its_number_and_slots() {
    let site = site_with(4, &["--processes", "2"]);
    let mut callers = [(); 4].map(|()| caller(&site).0);
    let told = callers.each_mut().map(|caller| text(caller.ask(b"N")));
    assert_eq!(told, [1, 2, 1, 2].map(|number| format!("process {number} with 2")));
    drop(callers);
    site.stop();
}

#[test(wide("CPU time"))]
fn ping_shows_each_process_and_a_broadcast_asks_each() {
    let site = site_with(3, &["--processes", "3", "--broadcast-to-server"]);
    let (open, pid) = caller(&site);
    site.host
        .wait_for("a busy process", |pong| pong.workers[0].processes.list[0].busy == 1);
    let json = site.host.zhit(&["ping", "--format", "json"]).run().code(0).text();
    let probe: Value = serde_json::from_str(json.lines().next().unwrap()).unwrap();
    let first = &probe["workers"][0]["processes"][0];
    assert_eq!((first["pid"].to_string(), &first["state"]), (pid, &"serving".into()));
    assert!(first["memory_bytes"].as_u64() > Some(100_000), "{first}");
    let table = site.host.zhit(&["ping"]).run().code(0).text();
    let answers = site.host.zhit(&["broadcast", "N"]).run().code(0).text();
    for number in 1..=3 {
        assert!(table.contains(&format!("\nw1 #{number} ")), "{table}");
        assert!(answers.contains(&format!("process {number} with 1")), "{answers}");
    }
    drop(open);
    site.stop();
}

#[test(wide("CPU time"))]
fn a_process_that_retires_finishes_its_hit_and_gets_no_other() {
    let mut site = site_with(2, &["--processes", "1"]);
    let (mut open, pid) = caller(&site);
    assert_eq!(text(open.ask(b"R")), "0");
    assert_ne!(caller(&site).1, pid);
    assert_eq!(text(open.ask(b"i")), pid);
    drop(open);
    wait_for_end(&pid);
    let log = site.host.take_worker().end_by(Signal::TERM).stderr;
    assert!(!log.contains("WARN"), "{log}");
    site.stop();
}

#[test]
fn a_crash_loses_only_one_hit() {
    crash_beside_a_caller(1);
}

/// If the worker paused before each restart, this many crashes would exceed the test's time limit.
#[test(wide("slow repetitions"))]
fn repeated_crashes_lose_one_hit_each_and_cause_no_pause() {
    crash_beside_a_caller(50);
}

fn crash_beside_a_caller(crashes: u32) {
    let mut site = site_with(2, &["--processes", "2"]);
    let (mut other, pid) = caller(&site);
    for _ in 0..crashes {
        assert_matches!(site.connect().ask(b"x"), Reply::Over(_));
    }
    assert_eq!(text(other.ask(b"i")), pid);
    drop(other);
    let log = site.host.take_worker().end_by(Signal::TERM).stderr;
    assert!(!log.contains("soon after its start"), "{log}");
    site.stop();
}

#[test(wide("real time"))]
fn only_the_process_that_missed_its_deadline_is_killed() {
    let mut site = site_with(2, &["--processes", "2"]);
    let (mut other, other_pid) = caller(&site);
    let mut late = site.connect();
    late.choose(&format!("timeout={AMPLE}"));
    let pid = text(late.ask(b"i"));
    assert_matches!(late.ask(b"h"), Reply::Failed(124, _));
    assert!(late.over().text.contains("so zhit kills it"));
    wait_for_end(&pid);
    site.host
        .worker()
        .wait_for_stderr("was killed, because it did not end its Hit in time");
    assert_ne!(caller(&site).1, pid);
    assert_eq!(text(other.ask(b"i")), other_pid);
    drop((late, other));
    site.stop();
}

#[test(wide("real time"))]
fn a_call_that_ends_soon_after_its_deadline_keeps_its_process_and_hit() {
    let site = site_with(1, &["--processes", "1", "--kill-after", NEVER]);
    let mut late = site.connect();
    late.choose(&format!("timeout={AMPLE}"));
    let pid = text(late.ask(b"i"));
    assert_matches!(late.ask(b"c"), Reply::Failed(124, _));
    assert_eq!(text(late.ask(b"i")), pid);
    drop(late);
    site.stop();
}

/// The grace period expires long before the call ends.
#[test(wide("real time"))]
fn a_call_whose_caller_has_left_may_run_until_its_deadline() {
    let host = Host::serving(1, &["--grace", "10ms", "--processes", "1", "--server", "--", server()]);
    let site = SocketHost::of(host, &["--timeout", NEVER]);
    let (mut leaving, pid) = caller(&site);
    leaving.send(b"g");
    eventually("a running call", || {
        let hits = site.host.zhit(&["ping", "--hits"]).run().text();
        hits.contains("runs").then_some(())
    });
    drop(leaving);
    site.host.client(&["--wait", AMPLE, "i"]).run().code(5);
    site.host.make_file("go");
    assert_eq!(caller(&site).1, pid);
    site.stop();
}

#[test(wide("real time"))]
fn a_hanging_call_whose_caller_has_left_is_killed_at_its_deadline() {
    let mut site = site_with(1, &["--processes", "1"]);
    let mut leaving = site.connect();
    leaving.choose(&format!("timeout={AMPLE}"));
    let pid = text(leaving.ask(b"i"));
    leaving.send(b"h");
    site.host.worker().wait_for_stderr("hangs");
    drop(leaving);
    wait_for_end(&pid);
    site.stop();
}

#[test(wide("CPU time"))]
fn with_one_hit_per_process_no_two_callers_share_a_process() {
    let site = site_with(2, &["--processes", "2", "--max-hits", "1"]);
    let pids: BTreeSet<_> = (0..20).map(|_| caller(&site).1).collect();
    assert_eq!(pids.len(), 20);
    site.host.wait_for("two new processes", |pong| {
        serving(pong).len() == 2 && serving(pong).is_disjoint(&pids)
    });
    site.stop();
}

#[test]
fn one_hit_per_process_holds_without_the_flag_processes() {
    let site = site_with(1, &["--max-hits", "1"]);
    // The second caller is already waiting when the first one leaves.
    let (first, pid) = caller(&site);
    let mut second = site.connect();
    second.send(b"i");
    drop(first);
    let mut pids = BTreeSet::from([pid, text(second.reply())]);
    drop(second);
    pids.extend((0..6).map(|_| caller(&site).1));
    assert_eq!(pids.len(), 8);
    site.stop();
}

#[test]
fn check_and_reload_refuse_one_hit_per_process_beside_several_slots() {
    let host = Host::new();
    let file = host.room().join("layout.yaml");
    let write = |slots: &str, keys: &str| {
        let handler = format!("{{server: [{}], {keys}}}", server());
        let text = format!("cluster: default\npools: {{default: {{{slots} handler: {handler}}}}}");
        fs::write(&file, text).unwrap();
    };
    let layout = file.to_str().unwrap();
    write("slots: 2,", "max_hits: 1");
    host.zhit(&["check", layout]).run().code(3).says("write --processes 2");
    write("slots: 2,", "");
    let worker = host.zhit(&["worker", "--layout", layout]).start();
    host.zhit(&["ping", "--wait-ready", "30s"]).run().code(0);
    write("", "processes: 2, max_hits: 1, kill_after: 1h");
    let report = host.zhit(&["reload", "--no-strict"]).run().code(3).text();
    assert!(report.contains("needs one slot in each process"), "{report}");
    worker.end_by(Signal::TERM).code(0);
    host.stop();
}

#[test(wide("CPU time"))]
fn a_reload_replaces_all_processes_after_one_trial() {
    let mut site = site_with(3, &["--processes", "3"]);
    let old = serving(&site.host.pong_now().unwrap());
    site.host.worker().signal(Signal::HUP);
    eventually("a page on the new version", || {
        (!old.contains(&caller(&site).1)).then_some(())
    });
    site.host.wait_for("three new processes", |pong| {
        serving(pong).len() == 3 && serving(pong).is_disjoint(&old)
    });
    site.stop();
}

#[test(wide("CPU time"))]
fn a_new_version_is_proven_only_by_a_request_that_succeeds() {
    let records = tempfile::tempdir().unwrap();
    // Test both routes: a lent connection, and through the worker.
    for route in [&[][..], &["--record", records.path().to_str().unwrap()]] {
        let mut site = site_with(2, route);
        let old = caller(&site).1;
        site.host.worker().signal(Signal::HUP);
        eventually("a trial that fails", || {
            assert_matches!(site.connect().ask(b"f"), Reply::Failed(..));
            let pong = site.host.pong_now()?;
            let is_tried = pong.workers[0].processes.list.get(1)?.hits > 0;
            is_tried.then_some(())
        });
        assert_eq!(caller(&site).1, old);
        let screen = eventually("the trouble", || {
            Some(site.host.zhit(&["ping"]).run().text()).filter(|screen| screen.contains("has failed 1 Hit"))
        });
        assert!(screen.contains("a new server is on trial"), "{screen}");
        site.host.zhit(&["ping"]).run().code(3);
        site.stop();
    }
}

#[test(wide("CPU time"))]
fn a_new_version_that_only_fails_is_reported_even_without_an_old_server() {
    // Below a wrapper, zhit cannot fall back to the old program.
    let mut site = site_running(1, &["--processes", "1", "--max-hits", "1"], &["env", server()]);
    site.host.worker().signal(Signal::HUP);
    eventually("the trouble", || {
        assert_matches!(site.connect().ask(b"f"), Reply::Failed(..));
        let trouble = site.host.pong_now()?.workers.pop()?.trouble;
        trouble.contains("served none, and no old server is left").then_some(())
    });
    site.host.zhit(&["ping"]).run().code(3);
    caller(&site);
    site.host
        .wait_for("no trouble", |pong| pong.workers[0].trouble.is_empty());
    site.stop();
}

#[test(wide("real time"))]
fn a_new_version_that_has_lost_three_hits_is_refused_until_the_next_reload() {
    let script = r#"[ ! -e "$ROOM/broken" ] || export BROKEN=1; exec "$0""#;
    let flags = ["--grace", "300ms", "--server", "--", "sh", "-c", script, server()];
    let mut site = SocketHost::of(Host::serving(2, &flags), &[]);
    let old = caller(&site).1;
    site.host.make_file("broken");
    site.host.worker().signal(Signal::HUP);
    let mut lost = 0;
    eventually("the refusal", || {
        lost += u32::from(matches!(site.connect().ask(b"i"), Reply::Over(_)));
        let trouble = site.host.pong_now()?.workers.pop()?.trouble;
        trouble.contains("refused until the next reload").then_some(())
    });
    assert_eq!(lost, 3);
    assert_eq!(caller(&site).1, old);
    site.host.zhit(&["ping"]).run().code(3);
    fs::remove_file(site.host.room().join("broken")).unwrap();
    site.host.worker().signal(Signal::HUP);
    eventually("the next version", || (caller(&site).1 != old).then_some(()));
    site.host
        .wait_for("no trouble", |pong| pong.workers[0].trouble.is_empty());
    site.stop();
}

#[test(wide("CPU time"))]
fn a_memory_limit_below_the_size_of_a_new_server_is_reported() {
    let script = r#"model=$(head -c 5M /dev/zero | tr '\0' x); "$0"; exit"#;
    let flags = ["--max-memory", "4MiB", "--server", "--", "sh", "-c", script, server()];
    let mut site = SocketHost::of(Host::serving(1, &flags), &[]);
    let why = "a new server already has more than --max-memory";
    site.host.worker().wait_for_stderr(why);
    site.host.wait_for(why, |pong| pong.workers[0].trouble.contains(why));
    caller(&site);
    site.stop();
}

#[test(wide("CPU time"))]
fn the_memory_of_a_helper_counts_even_after_it_is_orphaned() {
    // `tail` buffers everything that it reads until its input ends.
    let script =
        r#"((until [ -e "$ROOM/go" ]; do sleep 0.01; done; head -c 50M /dev/zero; sleep 1000) | tail &); exec "$0""#;
    let flags = ["--max-memory", "40MiB", "--server", "--", "sh", "-c", script, server()];
    let mut site = SocketHost::of(Host::serving(1, &flags), &[]);
    caller(&site);
    site.host.make_file("go");
    site.host.worker().wait_for_stderr("has grown to");
    site.stop();
}

#[test(wide("CPU time"))]
fn a_process_that_has_grown_is_replaced_after_its_hit() {
    let mut site = site_with(1, &["--max-memory", "40MiB"]);
    let (mut large, pid) = caller(&site);
    text(large.ask(b"M50"));
    site.host.worker().wait_for_stderr("has grown to");
    assert_eq!(text(large.ask(b"i")), pid);
    drop(large);
    wait_for_end(&pid);
    assert_ne!(caller(&site).1, pid);
    site.stop();
}

#[test]
fn a_stop_waits_for_the_group_of_a_wrapper() {
    let mut host = Host::new();
    // This child only exits after its wrapper has.
    let child = "trap 'while grep -qs \"State:.[^Z]\" /proc/$PPID/status; do sleep 0.01; done; sleep 0.3; echo > $ROOM/cleaned; exit' TERM
                 echo > $ROOM/started; while :; do sleep 0.01; done";
    let script = format!("sh -c \"$0\" & exec {}", server());
    host.start_worker(&["--grace", NEVER, "--server", "--", "sh", "-c", &script, child]);
    host.wait_for_file("started");
    host.take_worker().end_by(Signal::TERM).code(0);
    assert!(host.room().join("cleaned").exists());
    host.stop();
}

#[test(wide("real time"))]
fn one_slow_call_on_a_quiet_site_blocks_no_other_caller() {
    let site = SocketHost::with_short_grace(4, &[], &[]);
    let mut slow = site.connect();
    slow.choose(&format!("timeout={AMPLE}"));
    assert_matches!(slow.ask(b"h"), Reply::Failed(124, _));
    let mut callers = [(); 3].map(|()| site.connect());
    for caller in &mut callers {
        caller.choose("wait=0s");
        text(caller.ask(b"i"));
    }
    drop((slow, callers));
    let mut site = site;
    let log = site.host.take_worker().end_by(Signal::TERM).stderr;
    assert!(!log.contains("counts as hung: it has answered no request"), "{log}");
    site.stop();
}

#[test]
fn a_second_signal_reports_no_hang() {
    let mut site = site_with(1, &[]);
    let (open, _) = caller(&site);
    let mut worker = site.host.take_worker();
    worker.signal(Signal::INT);
    worker.wait_for_stderr("exiting");
    // Use a different signal, because a second SIGINT this soon would count as a repeat of the first.
    let log = worker.end_by(Signal::TERM).stderr;
    assert!(!log.contains("has not ended"), "{log}");
    assert!(fs::read_dir(site.host.runtime_dir().join("crashes")).is_err());
    drop(open);
    site.stop();
}

#[test]
fn invalid_process_flags_get_a_suggested_fix() {
    let host = Host::new();
    for (flags, advice) in [
        ("--processes 4 --slots 6 --server", "slots is the total; write 8"),
        ("--processes 2", "--processes works only with --server"),
        ("--slots 2 --kill-after 1s --server", "set processes to 2"),
        ("--slots 2 --max-hits 1 --server", "write --processes 2 instead"),
        ("--processes 2 --slots 4 --max-hits 1 --server", "write --processes 4"),
        ("--max-memory 500 --server", "write a unit"),
    ] {
        let words = format!("worker {flags} -- cat");
        host.zhit(&words.split(' ').collect::<Vec<_>>())
            .run()
            .code(2)
            .says(advice);
    }
}

#[test(wide("CPU time"))]
fn ping_says_when_a_release_has_reached_only_some_processes() {
    let script = r#"[ ! -e "$ROOM/broken$ZHIT_PROCESS" ] && exec "$0""#;
    let flags = ["--processes", "2", "--server", "--", "sh", "-c", script, server()];
    let mut site = SocketHost::of(Host::serving(2, &flags), &["--wait", NEVER]);
    site.host.zhit(&["ping", "--wait-ready", AMPLE]).run().code(0);
    let screen = |site: &SocketHost| site.host.zhit(&["ping"]).run().text();
    assert!(!screen(&site).contains("releases"));
    site.host.make_file("broken2");
    site.host.worker().signal(Signal::HUP);
    eventually("two releases", || {
        caller(&site);
        screen(&site).contains("2 releases are serving").then_some(())
    });
    let json = site.host.zhit(&["ping", "--format", "json"]).run().text();
    assert!(
        json.contains(r#""release":1"#) && json.contains(r#""release":2"#),
        "{json}"
    );
    fs::remove_file(site.host.room().join("broken2")).unwrap();
    eventually("one release", || {
        caller(&site);
        (!screen(&site).contains("releases")).then_some(())
    });
    site.stop();
}
