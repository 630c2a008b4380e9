//! When a pool is full, callers wait in their listener and take slots as the slots offer themselves (rule O7).

use std::time::Duration;

use rustix::process::Signal;
use support::host::{AMPLE, eventually, wait_until_asleep};
use support::site::{Client, SocketHost, listen, server, text};
use zhit::os::clock;
use zhit_core::protocol::message::Pong;

use super::offers::leases;

const PATIENT: [&str; 2] = ["--wait", "1h"];

fn caller(site: &SocketHost) -> Client {
    let mut caller = site.connect();
    caller.send(b"t");
    caller
}

fn wait_for_waiting(site: &SocketHost, count: usize) {
    site.host
        .wait_for("the waiting pages", |pong| pong.queued as usize == count);
}

/// Connects one caller that takes the only slot, and `count` more that wait. Only the first waiting caller asks the
/// broker.
fn fill(site: &SocketHost, count: usize) -> Vec<Client> {
    let mut first = site.connect();
    text(first.ask(b"t"));
    first.send(b"t");
    let mut callers = vec![first, caller(site)];
    wait_for_waiting(site, 1);
    // Wait for the listener to read the broker's permit, which lets it queue further callers itself.
    wait_until_asleep(&[site.listener.pid()]);
    callers.extend((1..count).map(|_| caller(site)));
    wait_for_waiting(site, count);
    callers
}

/// Reads the callers' replies in order. With a single slot, this blocks if any caller overtakes an earlier one.
fn finish_in_order(callers: impl IntoIterator<Item = Client>) {
    callers.into_iter().for_each(|mut caller| _ = text(caller.reply()));
}

/// The caller's wait ends while it is still in the listener, so it has never asked the broker.
#[test(wide("real time"))]
fn a_caller_hears_that_the_pool_is_full_even_if_its_listener_is_late() {
    const WAIT: Duration = Duration::from_secs(2);
    let mut site = SocketHost::new(1, &[], &PATIENT);
    let callers = fill(&site, 2);
    let mut late = site.connect();
    late.choose("wait=2s");
    late.send(b"t");
    wait_for_waiting(&site, 3);
    site.listener.signal(Signal::STOP);
    let stopped_at = clock::now();
    eventually("the end of the wait", || {
        (clock::now().since(stopped_at) > WAIT).then_some(())
    });
    site.listener.signal(Signal::CONT);
    let over = late.over();
    assert!(over.code == 5 && over.text.contains("1 of 1 are leased"), "{over:?}");
    finish_in_order(callers);
    site.stop();
}

fn place_with_slot(callers: &[Client]) -> usize {
    eventually("a page with the slot", || callers.iter().position(Client::has_input))
}

/// Finishes whichever of `callers` gets the slot next, and returns its index.
///
/// The index is not always 0. The broker learns waiting times slightly late and in whole milliseconds, so two callers
/// that arrived almost together can swap places when they ask it (rule Q2).
fn finish_next(callers: &mut Vec<Client>) -> usize {
    let place = place_with_slot(callers);
    text(callers.remove(place).reply());
    place
}

/// Finishes `callers` in the order in which they get the slot. Returns each one's index among the callers that were
/// still waiting.
fn finish_all(mut callers: Vec<Client>) -> Vec<usize> {
    (0..callers.len()).map(|_| finish_next(&mut callers)).collect()
}

/// The first waiting caller is in the broker's queue, and the others are in the listener's backlog.
#[test]
fn no_waiting_caller_has_the_pid_of_its_listener() {
    let logs = tempfile::tempdir().unwrap();
    let log = logs.path().join("access.log");
    let site = SocketHost::new(1, &["--access-log", log.to_str().unwrap()], &PATIENT);
    let callers = fill(&site, 3);
    let top = ["top", "--count", "1", "--interval", "10ms"];
    let shown = eventually("the waiting callers", || {
        let shown = site.host.zhit(&top).run().text();
        Some(shown.split_once("WAITS FOR")?.1.to_owned())
    });
    assert!(shown.lines().skip(1).take(3).all(|row| row.ends_with("  -")), "{shown}");
    finish_all(callers);
    let holder = fill(&site, 1);
    let mut impatient = site.connect();
    impatient.choose("wait=0s");
    impatient.send(b"t");
    impatient.over();
    let line = eventually("the caller's line", || {
        let lines = std::fs::read_to_string(&log).ok()?;
        lines.lines().find(|line| line.contains("no slot")).map(str::to_owned)
    });
    assert!(!line.contains("\"pid\""), "{line}");
    finish_all(holder);
    site.stop();
}

/// Only callers without a lease are checked. If the machine stalls, the listener's permit to queue callers expires, and
/// the broker then decides the order and gives each caller a lease.
#[test]
fn a_caller_without_a_lease_overtakes_no_other() {
    let site = SocketHost::new(1, &[], &PATIENT);
    let mut callers = fill(&site, 8);
    let mut before = leases(&site);
    while !callers.is_empty() {
        let place = place_with_slot(&callers);
        let now = leases(&site);
        assert!(
            place == 0 || now > before,
            "a page has overtaken {place} in the listener"
        );
        before = now;
        text(callers.remove(place).reply());
    }
    site.stop();
}

/// Runs alone, because all callers must be served before the listener's one-second permit to queue them expires.
#[test(alone, wide("real time"))]
fn callers_are_served_in_order_and_most_need_no_lease() {
    let site = SocketHost::new(1, &[], &PATIENT);
    let (callers, before) = (fill(&site, 20), leases(&site));
    assert_eq!(finish_all(callers), [0; 21], "how many pages each one has overtaken");
    wait_for_waiting(&site, 0);
    let leased = leases(&site) - before;
    assert!(leased <= 5, "{leased} leases");
    let waits = |pong: &Pong| pong.pools.iter().flat_map(|pool| &pool.waits).sum::<u64>();
    site.host.wait_for("the waits in the metrics", |pong| waits(pong) >= 15);
    site.stop();
}

#[test(wide("CPU time"))]
fn another_client_waits_for_at_most_two_later_callers() {
    let site = SocketHost::new(1, &[], &PATIENT);
    let other = listen(&site.host, "other.sock", &PATIENT);
    for is_shell in [true, false] {
        let earlier = fill(&site, 3);
        let shell = is_shell.then(|| site.host.patient_client(&["t"]).start());
        let mut foreign = (!is_shell).then(|| Client::connect(&site.host.room().join("other.sock")));
        if let Some(caller) = &mut foreign {
            caller.send(b"t");
            caller.shut_down_writing();
        }
        wait_for_waiting(&site, 4);
        let mut later: Vec<_> = (0..6).map(|_| caller(&site)).collect();
        wait_for_waiting(&site, 10);
        finish_all(earlier);
        finish_next(&mut later);
        finish_next(&mut later);
        shell.map(|shell| shell.wait().code(0));
        foreign.map(|mut caller| text(caller.reply()));
        finish_all(later);
        wait_for_waiting(&site, 0);
    }
    other.end_by(Signal::TERM).code(0);
    site.stop();
}

#[test(wide("CPU time"))]
fn waiting_callers_use_the_slots_of_a_new_worker() {
    let mut site = SocketHost::new(1, &[], &PATIENT);
    let mut callers = fill(&site, 12);
    site.host.start_worker(&["--slots", "12", "--server", "--", server()]);
    for caller in &mut callers {
        text(caller.reply());
    }
    drop(callers);
    site.stop();
}

#[test(wide("real time"))]
fn a_caller_in_the_listener_learns_why_it_gets_no_slot_and_counts_as_turned_away() {
    let site = SocketHost::new(1, &[], &PATIENT);
    let mut callers = fill(&site, 3);
    drop(callers.pop());
    let mut impatient = site.connect();
    impatient.choose(&format!("wait={AMPLE}"));
    impatient.send(b"t");
    let over = impatient.over();
    assert!(over.code == 5 && over.text.contains("1 of 1"), "{over:?}");
    site.host.wait_for("two pages without a slot", |pong| {
        pong.queued == 2 && pong.pools.iter().any(|pool| pool.turned_away == 2)
    });
    finish_in_order(callers);
    drop(impatient);
    site.stop();
}

#[test]
fn callers_behind_the_limit_count_as_waiting() {
    let site = SocketHost::new(4, &[], &["--wait", "1h", "--limit", "1"]);
    finish_in_order(fill(&site, 3));
    wait_for_waiting(&site, 0);
    site.stop();
}
