//! Cancelling a call that is waiting for a slot, and ending one that is stuck.

use support::host::{Host, NEVER};
use support::reports::{id_of_hit, wait_for_text};
use support::site::{Client, Reply, SocketHost, server, text};

/// The second caller arrives while the first is in the broker's queue, so it waits in the listener's backlog.
#[test]
fn a_request_that_is_cancelled_while_it_waits_never_starts_and_its_hit_continues() {
    let site = SocketHost::new(1, &[], &["--wait", NEVER]);
    let mut occupier = site.connect();
    occupier.ask(b"t");
    let callers = [1, 50_000].map(|size| {
        let mut caller = site.connect();
        caller.send(&vec![b'k'; size]);
        caller.cancel(1);
        caller
    });
    site.host.wait_for("both callers in the queue", |pong| pong.queued == 2);
    drop(occupier);
    callers.into_iter().for_each(continues_after_its_cancel);
    site.stop();
}

fn continues_after_its_cancel(mut caller: Client) {
    let why = "cancelled while it waited for a slot; it did not run".to_owned();
    assert_eq!(caller.reply(), Reply::Failed(125, why));
    assert!(text(caller.ask(b"t")).ends_with("request 1"));
    // The caller's numbers include the request that the server never saw.
    caller.send(b"c");
    caller.cancel(3);
    assert_eq!(caller.reply(), Reply::Failed(1, "cancelled".to_owned()));
    caller.send(b"x");
    let over = caller.over();
    assert_eq!((over.answered, over.maybe), (3, 4), "{over:?}");
}

#[test(wide("real time"))]
fn closing_a_hit_by_its_id_kills_its_stuck_call_even_after_the_caller_has_left() {
    for has_caller_left in [false, true] {
        let host = Host::serving(1, &["--processes", "1", "--grace", NEVER, "--server", "--", server()]);
        let mut site = SocketHost::of(host, &["--timeout", NEVER]);
        let mut caller = site.connect();
        let pid = text(caller.ask(b"i"));
        caller.send(b"h");
        site.host.worker().wait_for_stderr(": hangs");
        let id = id_of_hit(&site.host);
        let caller = (!has_caller_left).then_some(caller);
        site.host.client(&["--close", &id, "--wait", NEVER]).run().code(0);
        if let Some(mut caller) = caller {
            assert!(caller.over().text.contains("closed it"));
        }
        assert_ne!(text(site.connect().ask(b"i")), pid);
        let report = site.host.runtime_dir().join(format!("crashes/w1-{pid}.zhit.txt"));
        wait_for_text(&report, &format!("runs request 2 of Hit {id}"));
        let location = format!("see the report {} on alpha", report.display());
        site.host.worker().wait_for_stderr(&location);
        support::reports::stop(site);
    }
}
