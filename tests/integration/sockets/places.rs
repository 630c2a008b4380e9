//! A Hit that is over keeps its place in the server's process for as long as it may run there.

use support::host::{AMPLE, Host, NEVER};
use support::site::{SocketHost, server, text};

#[test(wide("real time"))]
fn no_hit_enters_a_process_in_which_the_only_slot_is_stuck() {
    let mut host = Host::new();
    // Later servers do not start before the file exists.
    let script = format!(
        "cd $ROOM; mkdir first || until [ -e go ]; do sleep 0.01; done; exec {}",
        server()
    );
    // Without a loan, the worker sees that the server goes on with its reply.
    let room = host.room();
    let options = ["--grace", AMPLE, "--record", room.to_str().expect("a path")];
    host.start_worker(&[&options[..], &["--server", "--", "sh", "-c", &script]].concat());
    let mut site = SocketHost::of(host, &[]);
    let mut stuck = site.connect();
    let before = text(stuck.ask(b"i"));
    stuck.send(b"s");
    stuck.next();
    drop(stuck);
    site.host.worker().wait_for_stderr("but may answer others");
    let mut next = site.connect();
    next.send(b"i");
    site.host.wait_for("a client in the queue", |pong| pong.queued == 1);
    site.host.make_file("go");
    assert_ne!(text(next.reply()), before);
    drop(next);
    site.stop();
}

/// The client learns at once that its Hit is over, because the request is incomplete.
#[test(wide("real time"))]
fn no_hit_enters_a_process_that_still_reads_a_request_after_its_deadline() {
    let site = SocketHost::of(Host::serving(1, &["--grace", NEVER, "--server", "--", server()]), &[]);
    let mut late = site.connect();
    late.choose(&format!("timeout={AMPLE}"));
    late.write_raw(b"D\0\0\0\x01gZ\0\0\0\0");
    assert!(late.over().text.contains("passed before the request was complete"));
    let mut next = site.connect();
    next.send(b"m");
    site.host.wait_for("a client in the queue", |pong| pong.queued == 1);
    site.host.make_file("go");
    assert_eq!(text(next.reply()), "1", "Hits in the server at the same time");
    drop((late, next));
    site.stop();
}
