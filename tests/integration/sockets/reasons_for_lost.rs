//! Reports and errors name the real reason why a Hit was lost.

use support::cluster::Cluster;
use support::host::Host;
use support::reports::wait_for_text;
use support::site::{Client, listen, server, text};
use zhit_core::frame::head_of_body;

#[test]
fn a_report_does_not_rule_out_a_crash_behind_a_wrapper() {
    for (exit, expected) in [
        ("$?", "A wrapper ends with exit 134 if SIGABRT has ended its server"),
        ("1", "If this process is a wrapper, its server may have crashed"),
    ] {
        let script = format!("ulimit -c 0; echo $$ > \"$ROOM/wrapper\"; \"$0\"; exit {exit}");
        let host = Host::serving(1, &["--server", "--", "sh", "-c", &script, server()]);
        let wrapper = host.wait_for_file("wrapper");
        host.client(&["k"]).run().code(6);
        let report = host
            .runtime_dir()
            .join(format!("crashes/w1-{}.zhit.txt", wrapper.trim()));
        let report = wait_for_text(&report, "There are no stacks");
        assert!(report.contains(expected), "{report}");
        host.stop();
    }
}

/// The second caller learns the cause from the broker rather than from the slot. So would a caller whose message from
/// the slot was lost.
#[test(wide("real time"))]
fn the_next_caller_of_a_session_on_another_host_learns_the_cause() {
    let mut cluster = Cluster::new(&["alpha", "beta"]).with_default_timing();
    cluster.hosts[0].start_broker(&[]);
    cluster.hosts[1].start_worker(&["--server", "--", server()]);
    cluster.hosts[1].wait_for_slots(1);
    let listener = listen(&cluster.hosts[0], "socket", &[]);
    let connect = |options: &str| {
        let mut caller = Client::connect(&cluster.hosts[0].room().join("socket"));
        caller.choose(options);
        caller
    };
    let mut slow = connect("wait=1m\nttl=1m\ntimeout=100ms");
    let key = slow.key();
    slow.write_raw(&[&head_of_body(1, false)[..], b"_"].concat());
    while slow.next().is_some() {}
    // Getting the only slot proves that the broker knows the first Hit has ended.
    assert!(text(connect("wait=1m").ask(b"t")).ends_with("request 1"));
    let mut next = connect(&format!("hit={key}"));
    next.send(b"t");
    let over = next.over();
    let cause = "the deadline of 100ms passed before the request was complete";
    assert!(over.text.contains(cause), "{over:?}");
    assert_eq!((over.code, over.maybe), (6, 0));
    listener.end_by(rustix::process::Signal::TERM).code(0);
    cluster.stop();
}
