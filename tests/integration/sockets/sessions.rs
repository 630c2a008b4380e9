//! A caller that continues a session numbers its own requests from 1.

use support::site::{Client, Reply, SocketHost, text};

/// Opens a session, sends three requests as its first caller, and returns a second caller that continues it.
fn second_caller(site: &SocketHost) -> Client {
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
fn the_end_of_a_hit_is_reported_in_the_callers_own_request_numbers() {
    let site = SocketHost::new(1, &[], &[]);
    let mut caller = second_caller(&site);
    assert!(text(caller.ask(b"t")).ends_with("request 4"));
    caller.send(b"x");
    let over = caller.over();
    assert_eq!((over.answered, over.maybe), (1, 2));
    assert!(
        over.text.contains("request 1 was answered; request 2 may have run"),
        "{over:?}"
    );
    drop(caller);
    site.stop();
}

#[test]
fn a_caller_cancels_by_its_own_request_numbers() {
    let site = SocketHost::new(1, &[], &[]);
    let mut caller = second_caller(&site);
    caller.send(b"p");
    caller.progress();
    caller.cancel(1);
    assert_eq!(caller.reply(), Reply::Failed(1, "cancelled".to_owned()));
    drop(caller);
    site.stop();
}
