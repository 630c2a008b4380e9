//! Servers that accept connections but never answer.

use std::fs;
use std::os::unix::fs::symlink;

use rustix::process::Signal;
use support::cluster::short_patience;
use support::host::{AMPLE, Host, NEVER, eventually};
use support::site::{Reply, SocketHost, compile, server, text};
use zhit_core::protocol::message::ServerState;

/// Connecting to a stopped server still succeeds, because the kernel queues the connection.
#[test(wide("real time"))]
fn callers_avoid_a_stopped_server_until_it_answers_again() {
    let mut host = Host::serving(2, &["--server", "--", server()]);
    let path = host.room().join("other");
    let path = path.to_str().expect("a path");
    let mut other = host.run_program(server(), &[path]).start();
    other.wait_for_stderr("server up");
    // Make `--patience` unlimited, or the worker would report a different reason once it expired.
    let timing = ["--grace", "200ms", "--patience", NEVER];
    host.start_worker(&[&timing, &["--pool", "default", "--slots", "2", "--connect", path][..]].concat());
    host.wait_for("both servers", |pong| {
        pong.workers.iter().all(|worker| worker.server == ServerState::Working) && pong.workers.len() == 2
    });
    other.signal(Signal::STOP);
    let mut site = SocketHost::of(host, &["--timeout", AMPLE]);
    // Miss two deadlines, because a single one could just be a slow call.
    for _ in 0..2 {
        // Keep the callers connected. Otherwise every new caller could take the same working slot and never reach the
        // stopped server.
        let mut open = Vec::new();
        eventually("a page at the stopped server", || {
            let mut caller = site.connect();
            let is_late = matches!(caller.ask(b"t"), Reply::Failed(124, _));
            open.push(caller);
            is_late.then_some(())
        });
    }
    site.host.worker().wait_for_stderr("counts as hung");
    site.host.wait_for("no Hit for the stopped server", |pong| {
        pong.workers.iter().any(|worker| {
            worker.server == ServerState::Failed && worker.busy == 0 && worker.trouble.contains("2 slots")
        })
    });
    for _ in 0..20 {
        assert!(text(site.connect().ask(b"t")).ends_with("request 1"));
    }
    let ping = site.host.zhit(&["ping"]).run().code(3).text();
    assert!(
        ping.contains("still runs calls that were given up, so 2 slots cannot serve"),
        "{ping}"
    );
    other.signal(Signal::CONT);
    eventually("a page at the server that goes on", || {
        text(site.connect().ask(b"t"));
        site.host
            .pong_now()?
            .workers
            .iter()
            .all(|worker| worker.trouble.is_empty())
            .then_some(())
    });
    site.host.zhit(&["ping"]).run().code(0);
    other.end_by(Signal::KILL);
    site.stop();
}

#[test(wide("real time"))]
fn a_new_version_that_never_reads_does_not_replace_the_old_one() {
    let mut host = Host::new();
    let command = host.room().join("server");
    let install = |program: &str| {
        let _ = fs::remove_file(&command);
        symlink(program, &command).expect("a link");
    };
    install(server());
    let timing = short_patience("300ms");
    host.start_worker(&[&timing, &["--server", "--", command.to_str().expect("a path")][..]].concat());
    let mut site = SocketHost::of(host, &[]);
    let before = text(site.connect().ask(b"i"));
    install(&compile("cc", "tests/support/site/closes.c", &["-DKEEPS"]));
    site.host.worker().signal(Signal::HUP);
    site.host
        .worker()
        .wait_for_stderr("has not closed an unused connection for 300ms");
    assert_eq!(text(site.connect().ask(b"i")), before);
    site.host.wait_for("a heartbeat with the problem", |pong| {
        pong.workers.iter().any(|worker| !worker.trouble.is_empty())
    });
    let ping = site.host.zhit(&["ping"]).run().code(3).text();
    assert!(ping.contains("the old server stays in use"), "{ping}");
    site.stop();
}
