//! After serving a listener's caller, a slot offers itself to that listener, so that the next caller needs no lease
//! from the broker.

use std::fs;

use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, prlimit};
use support::cluster::{short_patience, short_silence};
use support::host::{AMPLE, Host, Process, eventually, try_signal, wait_until_asleep};
use support::site::{Client, Reply, SocketHost, server, text};
use zhit::os::Stat;
use zhit::runtime::state::BrokerFile;
use zhit::runtime::{Workers, remove_state_file};

/// An interval short enough that several pass while a test keeps a worker stopped. The silence limit and `--wait`
/// remain long.
const SHORT_INTERVAL: [&str; 6] = ["--interval", "50ms", "--liveness", "80", "--wait", "30s"];

/// Returns the number of leases that the broker has recorded.
pub(super) fn leases(site: &SocketHost) -> usize {
    let file = BrokerFile::find(&site.host.open_dir()).expect("a runtime directory");
    file.expect("a broker").leases().0.len()
}

/// Connects callers until one gets its slot without a lease, and returns that caller with its Hit still open.
fn caller_without_lease(site: &SocketHost) -> Client {
    eventually("a page without a lease", || {
        let before = leases(site);
        let mut client = site.connect();
        assert!(text(client.ask(b"t")).ends_with("request 1"));
        (leases(site) == before).then_some(client)
    })
}

#[test(wide("CPU time"))]
fn a_slot_that_waits_for_a_caller_counts_as_idle_and_serves_others() {
    let site = SocketHost::new(1, &[], &[]);
    for _ in 0..3 {
        let mut client = caller_without_lease(&site);
        site.host.wait_for("a busy slot", |pong| pong.workers[0].busy == 1);
        assert!(text(client.ask(b"t")).ends_with("request 2"));
        drop(client);
        site.host.wait_for_slots(1);
        drop(caller_without_lease(&site));
        site.host.client(&["t"]).run().code(0);
    }
    site.stop();
}

/// The worker notices that the server is stopped because it no longer accepts connections.
#[test(wide("real time"))]
fn a_caller_at_an_offered_slot_outlives_a_stopped_server() {
    let site = SocketHost::new(1, &short_patience(AMPLE), &[]);
    let server: u32 = text(site.connect().ask(b"i")).parse().expect("a number");
    site.host.wait_for_slots(1);
    try_signal(server, Signal::STOP);
    eventually("a stopped server", || Stat::of(server).filter(|stat| stat.state == 'T'));
    assert_ne!(text(site.connect().ask(b"i")), server.to_string());
    try_signal(server, Signal::CONT);
    site.stop();
}

/// The most recent offers come from the slots of the busy worker.
#[test(wide("real time"))]
fn a_caller_gets_an_idle_worker_although_a_busy_one_has_offered_a_slot() {
    let mut site = SocketHost::new(4, &[], &[]);
    let first = site.host.worker().pid();
    let flags = ["--slots", "4", "--server", "--", server()];
    // The broker can show a slot as idle before the slot has told the listener, so the test also waits for these
    // processes to sleep.
    let all = [first, site.host.start_worker(&flags).pid(), site.listener.pid()];
    for _ in 0..5 {
        site.host.wait_for_slots(8);
        let mut burst: Vec<_> = (0..8).map(|_| site.connect()).collect();
        let servers: Vec<_> = burst.iter_mut().map(|caller| text(caller.ask(b"i"))).collect();
        let mut burst: Vec<_> = servers.into_iter().zip(burst).collect();
        site.host.wait_for("eight busy slots", |pong| {
            pong.workers.iter().all(|worker| worker.busy == 4)
        });
        burst.sort_by(|(one, _), (other, _)| one.cmp(other));
        drop(burst.split_off(4));
        site.host.wait_for("an idle worker", |pong| {
            pong.workers.iter().any(|worker| worker.busy == 0)
        });
        wait_until_asleep(&all);
        drop(burst);
        site.host.wait_for_slots(8);
        wait_until_asleep(&all);
        let mut long = site.connect();
        let busy = text(long.ask(b"i"));
        site.host
            .wait_for("a busy slot", |pong| pong.workers.iter().any(|worker| worker.busy == 1));
        assert_ne!(text(site.connect().ask(b"i")), busy);
    }
    site.stop();
}

#[test]
fn the_listener_learns_that_a_caller_without_a_lease_is_lost() {
    let mut site = SocketHost::new(1, &[], &["--limit", "1"]);
    let mut client = caller_without_lease(&site);
    site.host.take_worker().end_by(Signal::KILL);
    assert_eq!(client.reply(), Reply::End);
    site.listener.wait_for_stderr("the Hit was lost");
    site.host.start_worker(&["--server", "--", server()]);
    assert!(text(site.connect().ask(b"t")).ends_with("request 1"));
    site.stop();
}

/// The listener still has an offer from a slot that no longer exists, and the new worker has the same number as the old
/// one.
#[test]
fn a_caller_for_the_slot_of_a_replaced_worker_gets_another_one() {
    let mut site = SocketHost::new(1, &[], &[]);
    let client = caller_without_lease(&site);
    // Stop the listener, so that it only reads the slot's next offer after the worker has been replaced.
    site.listener.signal(Signal::STOP);
    drop(client);
    site.host.wait_for_slots(1);
    site.host.take_worker().end_by(Signal::TERM).code(0);
    site.host.start_worker(&["--server", "--", server()]);
    // Run one Hit first, because a slot does not accept connections from listeners until then.
    site.host.client(&["t"]).run().code(0);
    site.listener.signal(Signal::CONT);
    wait_until_asleep(&[site.listener.pid()]);
    assert!(text(site.connect().ask(b"t")).ends_with("request 1"));
    site.stop();
}

/// Kills a worker that has been passed a caller but has not begun its Hit, and checks that the next worker serves that
/// caller.
///
/// The worker is first stopped for several of the listener's intervals. `before` is called with the listener just
/// before the kill.
fn replace_worker_of_caller(site: &mut SocketHost, before: impl FnOnce(&mut Process)) {
    drop(caller_without_lease(site));
    site.host.wait_for_slots(1);
    let mut worker = site.host.take_worker();
    worker.signal(Signal::STOP);
    let mut client = site.connect();
    client.send(b"t");
    // Let several intervals pass, by waiting for a later caller to time out on a pool that does not exist.
    let mut second = site.connect();
    second.choose("pool=none\nwait=200ms");
    second.send(b"t");
    assert_eq!(second.over().maybe, 0);
    drop(second);
    before(&mut site.listener);
    worker.end_by(Signal::KILL);
    site.host.start_worker(&["--server", "--", server()]);
    assert!(text(client.reply()).ends_with("request 1"));
}

/// Runs several rounds, because each dead worker leaves a state file behind and the next worker reuses its number.
#[test(wide("slow repetitions"))]
fn a_caller_gets_another_slot_if_its_worker_dies_before_its_hit_begins() {
    let mut site = SocketHost::new(1, &[], &SHORT_INTERVAL);
    for _ in 0..5 {
        replace_worker_of_caller(&mut site, |_| {});
    }
    site.stop();
}

#[test(wide("CPU time"))]
fn a_listener_watches_a_worker_as_soon_as_a_descriptor_is_free() {
    let mut site = SocketHost::new(1, &[], &SHORT_INTERVAL);
    replace_worker_of_caller(&mut site, |_| {});
    site.host.wait_for_slots(1);
    site.host.take_worker().end_by(Signal::KILL);
    site.host.start_worker(&["--server", "--", server()]);
    site.host.wait_for_slots(1);
    wait_until_asleep(&[site.listener.pid()]);
    // Leave exactly one free descriptor, for one caller's connection.
    let is_free = |number: &u64| fs::read_link(format!("/proc/{}/fd/{number}", site.listener.pid())).is_err();
    let free = (0..10_000).find(is_free).expect("a number");
    let listener = Pid::from_raw(site.listener.pid().cast_signed());
    let limit = |current| {
        let limits = getrlimit(Resource::Nofile);
        prlimit(listener, Resource::Nofile, Rlimit { current, ..limits }).expect("a limit")
    };
    let before = limit(Some(free + 1));
    assert!(text(site.connect().ask(b"t")).ends_with("request 1"));
    limit(before.current);
    replace_worker_of_caller(&mut site, |_| {});
    site.stop();
}

/// The worker keeps its process and its number, but has a new state file.
#[test(wide("CPU time"))]
fn a_caller_outlives_a_worker_that_has_registered_again() {
    let mut site = SocketHost::new(1, &[], &SHORT_INTERVAL);
    drop(caller_without_lease(&site));
    let dir = site.host.open_dir();
    let member = Workers::with_file(&dir).expect("the workers")[0];
    fs::remove_file(dir.path().join("host.lock")).expect("a lock file");
    remove_state_file(&dir, member).expect("a state file");
    site.host.take_broker().wait().code(2);
    site.host.worker().wait_for_stderr("registering anew");
    replace_worker_of_caller(&mut site, |_| {});
    site.stop();
}

#[test(wide("CPU time"))]
fn a_listener_that_exits_waits_for_callers_that_have_not_begun() {
    let mut site = SocketHost::new(1, &[], &SHORT_INTERVAL);
    replace_worker_of_caller(&mut site, |listener| {
        listener.signal(Signal::TERM);
        listener.wait_for_stderr("may finish within");
    });
    site.listener.wait().code(0);
    site.host.stop();
}

/// With `raw`, a client may send its data and disconnect without waiting for a reply.
#[test]
fn the_bytes_of_a_client_that_has_left_outlive_its_worker() {
    let worker = ["--", "sh", "-c", "cat >>$ROOM/got"];
    let mut site = SocketHost::of(Host::serving(1, &worker), &["--framing", "raw"]);
    eventually("a client without a lease", || {
        let before = leases(&site);
        let mut client = site.connect();
        client.write_raw(b"a");
        client.finish_raw();
        (leases(&site) == before).then_some(())
    });
    site.host.wait_for_slots(1);
    site.host.worker().signal(Signal::STOP);
    site.connect().write_raw(b"the last words\n");
    wait_until_asleep(&[site.listener.pid()]);
    site.host.take_worker().end_by(Signal::KILL);
    site.host.start_worker(&worker);
    assert!(site.host.wait_for_file("got").ends_with("the last words"));
    site.stop();
}

/// The connection is queued at the worker, which is stopped and cannot read it.
#[test(wide("real time"))]
fn a_caller_that_is_passed_to_a_stopped_worker_ends_at_its_deadline() {
    let quick = short_silence("300ms");
    let listener = [&quick[..], &["--timeout", AMPLE, "--wait", AMPLE]].concat();
    let mut site = SocketHost::new(1, &quick, &listener);
    // Wait, because a newly started broker does not report Hits as unknown.
    site.host.wait_for("an older broker", |pong| pong.uptime_ms > 4000);
    drop(caller_without_lease(&site));
    site.host.worker().signal(Signal::STOP);
    assert!(!matches!(site.connect().ask(b"t"), Reply::Answer(_)));
    site.host.worker().signal(Signal::CONT);
    site.host.wait_for_slots(1);
    assert!(text(site.connect().ask(b"t")).ends_with("request 1"));
    site.stop();
}

/// The listener has discarded the start of the request, but the stopped worker still holds a copy of the connection.
#[test(wide("real time"))]
fn a_resumed_worker_never_gets_the_rest_of_a_request() {
    let quick = short_silence("300ms");
    let listener = [&quick[..], &["--timeout", AMPLE, "--wait", AMPLE]].concat();
    let mut site = SocketHost::new(1, &quick, &listener);
    let mut caller = eventually("a page at the stopped worker", || {
        site.host.worker().signal(Signal::CONT);
        drop(caller_without_lease(&site));
        // A slot only offers itself once it has finished its Hit.
        site.host.wait_for_slots(1);
        site.host.worker().signal(Signal::STOP);
        let mut caller = site.connect();
        caller.write_raw(b"D\0\0\0\x06never ");
        // Retry if the slot's offer had already expired, in which case the caller never got a slot.
        (caller.over().code == 124).then_some(caller)
    });
    assert!(!caller.write_raw(b"E\0\0\0\x08r0 tail\n"), "the page can still write");
    site.host.worker().signal(Signal::CONT);
    assert!(text(site.connect().ask(b"t")).ends_with("request 1"));
    assert!(!site.host.room().join("notes").exists());
    drop(caller);
    site.stop();
}
