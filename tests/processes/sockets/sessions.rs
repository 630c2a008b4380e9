//! A page that continues a session counts its own requests.

use crate::support::site::{Client, Reply, Site, text};

/// Returns the second page of a session whose first page has sent three requests.
fn second_page(site: &Site) -> Client {
    let mut first = site.connect();
    first.choose("ttl=1h");
    let key = first.key();
    for _ in 0..3 {
        text(first.ask(b"t"));
    }
    drop(first);
    let mut second = site.connect();
    second.choose(&format!("hit={key}\nwait=1h"));
    second
}

#[test]
fn the_end_of_a_hit_has_the_numbers_of_the_page() {
    let site = Site::new(1, &[], &[]);
    let mut page = second_page(&site);
    assert!(text(page.ask(b"t")).ends_with("request 4"));
    page.send(b"x");
    let over = page.over();
    assert_eq!((over.answered, over.maybe), (1, 2));
    assert!(
        over.text.contains("request 1 was answered; request 2 may have run"),
        "{over:?}"
    );
    drop(page);
    site.stop();
}

#[test]
fn a_page_cancels_by_its_own_numbers() {
    let site = Site::new(1, &[], &[]);
    let mut page = second_page(&site);
    page.send(b"c");
    page.cancel(1);
    assert_eq!(page.reply(), Reply::Failed(1, "cancelled".to_owned()));
    drop(page);
    site.stop();
}
