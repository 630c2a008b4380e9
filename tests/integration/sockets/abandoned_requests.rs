//! A Hit that has ended still counts against the server process's capacity for as long as its request may be running
//! there.

use support::host::{AMPLE, Host, NEVER};
use support::site::{SocketHost, server, text};

#[test(wide("real time"))]
fn no_hit_enters_a_process_in_which_the_only_slot_is_stuck() {
    let mut host = Host::new();
    // Every server but the first blocks until the file `go` exists.
    let script = format!(
        "cd $ROOM; mkdir first || until [ -e go ]; do sleep 0.01; done; exec {}",
        server()
    );
    // `--record` disables lending, so the worker can see that the server is still replying.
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

/// Because the request is incomplete, the client is told immediately that its Hit is over.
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
