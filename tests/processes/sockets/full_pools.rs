//! Pages of a full pool wait in their listener, and take the offers of its slots (rule O7).

use rustix::process::Signal;
use zhit_core::protocol::message::Pong;

use super::offers::leases;
use crate::support::host::{AMPLE, eventually, wait_until_asleep};
use crate::support::site::{Client, Site, listen, server, text};

const PATIENT: [&str; 2] = ["--wait", "1h"];

fn page(site: &Site) -> Client {
    let mut page = site.connect();
    page.send(b"t");
    page
}

fn wait_for_waiting(site: &Site, count: usize) {
    site.host
        .wait_for("the waiting pages", |pong| pong.queued as usize == count);
}

/// A page that has the only slot, and so many that wait. Only the first of them asks the broker.
fn fill(site: &Site, count: usize) -> Vec<Client> {
    let mut first = site.connect();
    text(first.ask(b"t"));
    first.send(b"t");
    let mut pages = vec![first, page(site)];
    wait_for_waiting(site, 1);
    // The listener has read its permit.
    wait_until_asleep(&[site.listener.pid()]);
    pages.extend((1..count).map(|_| page(site)));
    wait_for_waiting(site, count);
    pages
}

/// With one slot, a page that overtakes another one would keep this waiting.
fn finish_in_order(pages: impl IntoIterator<Item = Client>) {
    pages.into_iter().for_each(|mut page| _ = text(page.reply()));
}

fn place_with_slot(pages: &[Client]) -> usize {
    eventually("a page with the slot", || pages.iter().position(Client::has_input))
}

/// Finishes the one of these pages that gets the slot, and returns its place among them. The broker learns how long a page has waited in
/// whole milliseconds, and a little late. So two pages that came at almost the same time can change places when they ask it (rule Q2).
fn finish_next(pages: &mut Vec<Client>) -> usize {
    let place = place_with_slot(pages);
    text(pages.remove(place).reply());
    place
}

/// Finishes these pages in the order in which they get the slot. Returns the place of each among those that were left.
fn finish_all(mut pages: Vec<Client>) -> Vec<usize> {
    (0..pages.len()).map(|_| finish_next(&mut pages)).collect()
}

/// If the machine stalls, the listener's permit runs out. Then the broker decides the order, and gives each page a lease.
#[test]
fn a_page_without_a_lease_overtakes_no_other() {
    let site = Site::new(1, &[], &PATIENT);
    let mut pages = fill(&site, 8);
    let mut before = leases(&site);
    while !pages.is_empty() {
        let place = place_with_slot(&pages);
        let now = leases(&site);
        assert!(
            place == 0 || now > before,
            "a page has overtaken {place} in the listener"
        );
        before = now;
        text(pages.remove(place).reply());
    }
    site.stop();
}

/// All pages must be served within the second for which the listener has its permit.
#[test(alone, wide("real time"))]
fn pages_are_served_in_their_order_and_most_need_no_lease() {
    let site = Site::new(1, &[], &PATIENT);
    let (pages, before) = (fill(&site, 20), leases(&site));
    assert_eq!(finish_all(pages), [0; 21], "how many pages each one has overtaken");
    wait_for_waiting(&site, 0);
    let leased = leases(&site) - before;
    assert!(leased <= 5, "{leased} leases");
    let waits = |pong: &Pong| pong.pools.iter().flat_map(|pool| &pool.waits).sum::<u64>();
    site.host.wait_for("the waits in the metrics", |pong| waits(pong) >= 15);
    site.stop();
}

#[test]
fn another_client_waits_for_at_most_two_later_pages() {
    let site = Site::new(1, &[], &PATIENT);
    let other = listen(&site.host, "other.sock", &PATIENT);
    for is_shell in [true, false] {
        let earlier = fill(&site, 3);
        let shell = is_shell.then(|| site.host.patient_client(&["t"]).start());
        let mut foreign = (!is_shell).then(|| Client::connect(&site.host.room().join("other.sock")));
        if let Some(page) = &mut foreign {
            page.send(b"t");
            page.shut_down_writing();
        }
        wait_for_waiting(&site, 4);
        let mut later: Vec<_> = (0..6).map(|_| page(&site)).collect();
        wait_for_waiting(&site, 10);
        finish_all(earlier);
        finish_next(&mut later);
        finish_next(&mut later);
        shell.map(|shell| shell.wait().code(0));
        foreign.map(|mut page| text(page.reply()));
        finish_all(later);
        wait_for_waiting(&site, 0);
    }
    other.end_by(Signal::TERM).code(0);
    site.stop();
}

#[test]
fn waiting_pages_use_the_slots_of_a_new_worker() {
    let mut site = Site::new(1, &[], &PATIENT);
    let mut pages = fill(&site, 12);
    site.host.start_worker(&["--slots", "12", "--server", "--", server()]);
    for page in &mut pages {
        text(page.reply());
    }
    drop(pages);
    site.stop();
}

#[test]
fn a_page_in_the_listener_learns_why_it_gets_no_slot_and_counts_as_turned_away() {
    let site = Site::new(1, &[], &PATIENT);
    let mut pages = fill(&site, 3);
    drop(pages.pop());
    let mut impatient = site.connect();
    impatient.choose(&format!("wait={AMPLE}"));
    impatient.send(b"t");
    let over = impatient.over();
    assert!(over.code == 5 && over.text.contains("1 of 1"), "{over:?}");
    site.host.wait_for("two pages without a slot", |pong| {
        pong.queued == 2 && pong.pools.iter().any(|pool| pool.turned_away == 2)
    });
    finish_in_order(pages);
    drop(impatient);
    site.stop();
}

#[test]
fn pages_behind_the_limit_count_as_waiting() {
    let site = Site::new(4, &[], &["--wait", "1h", "--limit", "1"]);
    finish_in_order(fill(&site, 3));
    wait_for_waiting(&site, 0);
    site.stop();
}
