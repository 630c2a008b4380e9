//! The codes in the `X` frame that tell a caller why it got no slot (see Codes in docs/sockets.md). Code 5 is tested in
//! listener.rs.

use std::fs;

use rustix::process::Signal;
use support::cluster::Cluster;
use support::host::Host;
use support::site::{Client, Reply, listen};

/// Sends a request through a listener with `flags`. Checks that the reply is an `X` frame with `code` and the text
/// `why`, and that nothing ran.
#[track_caller]
fn assert_refused(host: &Host, flags: &[&str], code: u32, why: &str) {
    let listener = listen(host, "socket", flags);
    let reply = Client::connect(&host.room().join("socket")).ask(b"x");
    let Reply::Over(over) = reply else {
        panic!("the reply must be X: {reply:?}");
    };
    assert_eq!((over.code, over.answered, over.maybe), (code, 0, 0), "{over:?}");
    assert!(over.text.contains(why), "{over:?}");
    listener.end_by(Signal::TERM).code(0);
}

#[test]
fn a_client_without_a_broker_gets_code_4() {
    let host = Host::new();
    assert_refused(&host, &["--wait", "300ms"], 4, "no broker reached");
    host.assert_nothing_left();
}

#[test]
fn a_pool_that_the_listeners_key_may_not_use_gives_code_7() {
    let mut cluster = Cluster::with_keys(&["alpha"]);
    let web = Host::of_cluster("web", &cluster.layout, None);
    let key = web.zhit(&["keygen"]).run().code(0).text();
    let layout = fs::read_to_string(&cluster.layout).expect("the layout");
    let guest = format!("  web: {{key: {}, pools: [own]}}\n", key.trim_end());
    fs::write(&cluster.layout, format!("{layout}access:\n{guest}")).expect("a layout");
    for pool in ["own", "cad"] {
        cluster.hosts[0].start_worker(&["--pool", pool, "--builtin", "hello"]);
    }
    cluster.hosts[0].wait_for_slots(2);
    assert_refused(&web, &["--pool", "cad"], 7, "your key may not use pool cad on alpha");
    cluster.stop();
}
