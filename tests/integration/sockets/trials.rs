//! A new server's trial, and a failing worker's decision to step back, depend on how whole Hits end. Even in a broken
//! release, the first request of a Hit often succeeds.

use std::assert_matches;
use std::path::Path;

use rustix::process::Signal;
use support::host::{Host, NEVER, eventually, signal};
use support::site::{Client, Reply, SocketHost, server, text};

/// Calls `check` with a site whose server is lent its callers' connections, and with one whose requests go through the
/// worker. The grace period never expires, so each reload gives the new server a single Hit.
fn on_each_route(check: impl Fn(&SocketHost)) {
    for is_recorded in [false, true] {
        eprintln!("recorded: {is_recorded}");
        let mut host = Host::new();
        let records = host.room().join("records");
        let record = ["--record", records.to_str().expect("a path")];
        let record = if is_recorded { &record[..] } else { &[] };
        host.start_worker(&[record, &["--slots", "2", "--grace", NEVER, "--server", "--", server()]].concat());
        host.wait_for_slots(2);
        let site = SocketHost::of(host, &[]);
        check(&site);
        site.stop();
    }
}

/// Returns the pid of the server that is serving `caller`.
fn pid_of(caller: &mut Client) -> u32 {
    text(caller.ask(b"i")).parse().expect("a pid")
}

/// Reloads the server. Returns the old server's pid and a caller that is connected to the new one.
fn begin_trial(site: &SocketHost) -> (u32, Client) {
    let old = pid_of(&mut site.connect());
    site.host.wait_for_slots(2);
    let text = site.host.zhit(&["reload", "--wait", "2m"]).run().code(0).text();
    assert!(text.contains("on trial"), "{text}");
    (old, site.connect())
}

fn wait_for_end(pid: u32) {
    let process = Path::new("/proc").join(pid.to_string());
    eventually("the end of the old server", || (!process.exists()).then_some(()));
}

fn crash(caller: &mut Client) {
    let reply = caller.ask(b"x");
    assert_matches!(reply, Reply::Over(..));
}

#[test(wide("real time"))]
fn a_hit_that_crashes_in_its_first_second_or_fifth_request_does_not_pass_a_trial() {
    on_each_route(|site| {
        for successes in [0, 1, 4] {
            let (old, mut caller) = begin_trial(site);
            for _ in 0..successes {
                assert_ne!(pid_of(&mut caller), old);
            }
            crash(&mut caller);
            assert_eq!(pid_of(&mut site.connect()), old, "after {successes} successes");
            site.host
                .wait_for("the loss", |pong| pong.workers[0].trouble.contains("has lost 1 Hit"));
        }
    });
}

#[test(wide("real time"))]
fn a_hit_passes_a_trial_even_if_the_server_crashes_or_hangs_at_its_end() {
    on_each_route(|site| {
        for request in [b"K", b"H"] {
            let (old, mut caller) = begin_trial(site);
            let new = pid_of(&mut caller);
            text(caller.ask(request));
            drop(caller);
            wait_for_end(old);
            if request == b"H" {
                signal(new, Signal::KILL);
            }
        }
    });
}

#[test(wide("real time"))]
fn a_hit_that_stays_open_passes_a_trial() {
    on_each_route(|site| {
        let (old, mut caller) = begin_trial(site);
        assert_ne!(pid_of(&mut caller), old);
        wait_for_end(old);
    });
}

#[test]
fn five_hits_that_crash_after_a_success_make_the_worker_step_back_until_a_hit_ends_well() {
    on_each_route(|site| {
        for _ in 0..5 {
            let (mut idle, mut caller) = (site.connect(), site.connect());
            assert_eq!(pid_of(&mut idle), pid_of(&mut caller));
            crash(&mut caller);
            assert_matches!(idle.reply(), Reply::Over(..));
        }
        site.host
            .wait_for("a setback", |pong| pong.workers[0].processes.setback.is_some());
        pid_of(&mut site.connect());
        site.host
            .wait_for("its end", |pong| pong.workers[0].processes.setback.is_none());
    });
}
