//! A server that is waiting for a slow caller does not count as hung. It does if its call still has not returned after
//! zhit has disconnected that caller.

use std::assert_matches;
use std::fs;

use rustix::process::Signal;
use support::host::{AMPLE, Host, eventually};
use support::reports::{stop, wait_for_text};
use support::site::{Client, Reply, SocketHost, server, text};

/// The beginnings of three requests: one that the server reads to the end, one that it echoes, and one that it stops
/// reading.
const UPLOAD: &[u8] = b"D\0\0\0\x01_";
const ECHOED_UPLOAD: &[u8] = b"D\0\0\0\x01eD\0\x01\x80\0";
const UNREAD_UPLOAD: &[u8] = b"D\0\0\0\x01g";

/// A request whose reply is larger than any buffer.
const DOWNLOAD: &[u8] = b"E\0\0\0\x09b20000000";

#[derive(Clone, Copy)]
enum Route {
    Lent,
    Relayed,
    Raw,
}

/// Starts a site whose deadline is longer than its grace period.
fn site(route: Route, options: &[&str]) -> SocketHost {
    let mut host = Host::new();
    let records = host.room().join("records");
    let (worker, listener): (&[&str], &[&str]) = match route {
        Route::Lent => (&[], &[]),
        Route::Relayed => (&["--record", records.to_str().expect("a path")], &[]),
        Route::Raw => (&["--framing", "raw"], &["--framing", "raw"]),
    };
    host.start_worker(&[worker, options, &["--grace", "1s", "--server", "--", server()]].concat())
        .wait_for_stderr(" works");
    SocketHost::of(host, &[listener, &["--timeout", AMPLE]].concat())
}

fn stall(site: &SocketHost, bytes: &[u8]) -> Client {
    let mut caller = site.connect();
    assert!(caller.write_raw(bytes));
    caller
}

fn wait_for_deadlines(site: &SocketHost, count: u64) {
    eventually("the missed deadlines", || {
        (site.host.pong_now()?.workers.pop()?.work?.deadlines == count).then_some(())
    });
}

fn stop_unblamed(mut site: SocketHost) {
    let log = site.host.take_worker().end_by(Signal::TERM).stderr;
    for blame in ["hung", "has not", "report", "served none"] {
        assert!(!log.contains(blame), "{log}");
    }
    let reports = fs::read_dir(site.host.runtime_dir().join("crashes"));
    assert_eq!(reports.map_or(0, Iterator::count), 0);
    site.stop();
}

fn slow_uploads_fail_alone(route: Route) {
    let site = site(route, &["--slots", "4"]);
    let pid = text(site.connect().ask(b"i"));
    for mut caller in [UPLOAD; 3].map(|bytes| stall(&site, bytes)) {
        assert_matches!(caller.reply(), Reply::Over(_) | Reply::End);
    }
    assert_eq!(text(site.connect().ask(b"i")), pid);
    stop_unblamed(site);
}

#[test(wide("real time"))]
fn slow_lent_uploads_fail_without_blaming_the_server() {
    slow_uploads_fail_alone(Route::Lent);
}

#[test(wide("real time"))]
fn slow_relayed_uploads_fail_without_blaming_the_server() {
    slow_uploads_fail_alone(Route::Relayed);
}

#[test(wide("real time"))]
fn slow_raw_uploads_fail_without_blaming_the_server() {
    slow_uploads_fail_alone(Route::Raw);
}

#[test(wide("real time"))]
fn slow_uploads_do_not_turn_one_slow_call_into_a_hang() {
    let site = site(Route::Lent, &["--slots", "4"]);
    let mut call = site.connect();
    call.send(b"c");
    let uploads = [UPLOAD; 2].map(|bytes| stall(&site, bytes));
    assert_matches!(call.reply(), Reply::Failed(124, _));
    drop((call, uploads));
    stop_unblamed(site);
}

/// The server must be able to discard the rest of its reply before `--kill-after` expires.
#[test(wide("real time"))]
fn a_slow_raw_reader_does_not_get_its_server_killed() {
    let site = site(Route::Raw, &["--processes", "1", "--kill-after", "1s"]);
    let pid = text(site.connect().ask(b"i"));
    let caller = stall(&site, DOWNLOAD);
    wait_for_deadlines(&site, 1);
    drop(caller);
    assert_eq!(text(site.connect().ask(b"i")), pid);
    stop_unblamed(site);
}

fn trial_ignores(route: Route, request: &[u8]) {
    let mut site = site(route, &["--slots", "1"]);
    let old = text(site.connect().ask(b"i"));
    site.host.worker().signal(Signal::HUP);
    // Stall two callers. A new server only gets its first Hit after a second, so the first caller may still go to the
    // old server.
    for count in 1..=2 {
        let caller = stall(&site, request);
        wait_for_deadlines(&site, count);
        drop(caller);
    }
    site.host.wait_for_slots(1);
    eventually("the new server", || {
        (text(site.connect().ask(b"i")) != old).then_some(())
    });
    stop_unblamed(site);
}

#[test(wide("real time"))]
fn a_trial_ignores_a_slow_reader() {
    trial_ignores(Route::Lent, DOWNLOAD);
}

#[test(wide("real time"))]
fn a_trial_ignores_a_slow_lent_upload() {
    trial_ignores(Route::Lent, &[ECHOED_UPLOAD, &vec![0; 70_000]].concat());
}

#[test(wide("real time"))]
fn a_trial_ignores_a_slow_relayed_upload() {
    trial_ignores(Route::Relayed, &[ECHOED_UPLOAD, &vec![0; 70_000]].concat());
}

#[test(wide("real time"))]
fn a_server_that_stops_reading_is_hung() {
    for route in [Route::Lent, Route::Relayed] {
        let mut site = site(route, &["--slots", "2"]);
        std::thread::scope(|scope| {
            for mut caller in [site.connect(), site.connect()] {
                scope.spawn(move || caller.ask(&vec![b'g'; 2_000_000]));
            }
        });
        site.host.worker().wait_for_stderr("counts as hung");
        site.host.make_file("go");
        stop(site);
    }
}

#[test(wide("real time"))]
fn a_server_that_does_not_return_after_its_caller_is_cut_off_is_reported_and_replaced() {
    for options in [["--slots", "1"], ["--processes", "1"]] {
        let site = site(Route::Lent, &options);
        let pid = text(site.connect().ask(b"i"));
        stall(&site, UNREAD_UPLOAD).over();
        let report = site.host.runtime_dir().join(format!("crashes/w1-{pid}.zhit.txt"));
        wait_for_text(&report, "request 1 of Hit");
        assert_ne!(text(site.connect().ask(b"i")), pid);
        stop(site);
    }
}
