//! What a caller on a socket learns about its program's exit (rule H6), and what only the worker's log can show.

use std::fs;

use rustix::process::Signal;
use support::cluster::{Cluster, addresses};
use support::host::{Host, eventually};
use support::site::{Client, Reply, SocketHost, listen, text};
use zhit_core::frame;

use super::offers::leases;

const LINES: [&str; 2] = ["--framing", "lines"];
const MARKED: [&str; 4] = ["--request-end", "echo {mark} $?", "--reply-end", "{mark} {status}"];

/// Answers each line. Its last request is the command that it runs at the end of its input.
pub(super) const SAVES: &str = "while read -r line; do last=$line; echo ok; done; eval \"$last\"";

const FAILED_SAVE: &str = "sh ended (exit 7) at the end of its input; its stderr: \"disk full\"; its requests ran, but \
                           their work may not be saved";

/// Checks each kind of exit. `connect` returns a caller that ends its Hit, on a host that runs [`SAVES`].
fn check_verdicts(worker: &Host, connect: impl Fn() -> Client) {
    let verdict_after = |last: &str| {
        let mut caller = connect();
        assert_eq!(text(caller.ask(last.as_bytes())).trim(), "ok");
        caller.verdict().expect("a verdict")
    };
    assert_eq!(verdict_after("sleep 0.05; echo >$ROOM/saved"), (0, String::new()));
    fs::remove_file(worker.room().join("saved")).expect("the verdict came before the exit");
    assert_eq!(verdict_after("echo disk full >&2; exit 7"), (1, FAILED_SAVE.to_owned()));
    let (code, why) = verdict_after("echo bye");
    assert!(code == 1 && why.contains("wrote \"bye\" after its last reply"), "{why}");
}

/// Opens a session with one request, and connects as its last Hit.
fn last_hit_of_session(site: &SocketHost, request: &[u8]) -> Client {
    let mut first = site.connect();
    first.choose("ttl=10m");
    let key = first.key();
    text(first.ask(request));
    drop(first);
    let mut last = site.connect();
    last.choose(&format!("hit={key}"));
    last
}

#[test]
fn a_caller_gets_the_verdict_on_each_route_of_one_host() {
    type Connect = fn(&SocketHost, &str) -> Client;
    let passed: Connect = |site, _| site.connect();
    let offered: Connect = |site, _| {
        eventually("a Hit without a lease", || {
            let before = leases(site);
            let mut caller = site.connect();
            text(caller.ask(b":"));
            (leases(site) == before).then_some(caller)
        })
    };
    let routes: [(&str, &[&str], Connect); 5] = [
        ("passed", &[], passed),
        ("offered", &[], offered),
        ("warm", &["--warm", "1"], passed),
        ("session", &[], |site, _| last_hit_of_session(site, b":")),
        ("tcp", &[], |_, address| Client::connect_to(address)),
    ];
    for (route, flags, connect) in routes {
        eprintln!("route: {route}");
        let site = SocketHost::of(Host::with_script(1, &[&LINES, flags].concat(), SAVES), &[]);
        let address = addresses(&["listener"]).remove(0);
        let tcp = (route == "tcp").then(|| site.host.zhit(&["listen", &address, "--insecure"]).start());
        check_verdicts(&site.host, || connect(&site, &address));
        assert!(!site.listener.has_said("Hit was lost") && !site.listener.has_said("may not be saved"));
        if let Some(tcp) = tcp {
            tcp.end_by(Signal::TERM).code(0);
        }
        site.stop();
    }
}

#[test(wide("CPU time"))]
fn a_caller_gets_the_verdict_from_another_host() {
    let mut cluster = Cluster::new(&["alpha", "beta"]);
    cluster.hosts[0].start_worker(&["--pool", "other", "--builtin", "hello"]);
    cluster.hosts[1].start_worker(&["--slots", "1", "--framing", "lines", "--", "sh", "-c", SAVES]);
    cluster.hosts[1].wait_for_slots(1);
    cluster.wait_until_connected();
    let listener = listen(&cluster.hosts[0], "socket", &[]);
    let path = cluster.hosts[0].room().join("socket");
    check_verdicts(&cluster.hosts[1], || Client::connect(&path));
    listener.end_by(Signal::TERM).code(0);
    cluster.stop();
}

#[test]
fn only_a_program_that_ends_with_its_hit_announces_a_verdict() {
    let cases: [(&[&str], bool); 4] = [
        (&MARKED, true),
        (&[&MARKED[..], &["--exit-wait", "0"]].concat(), false),
        (&[&MARKED[..], &["--reuse"]].concat(), false),
        (&[], false),
    ];
    let programs = cases.into_iter().map(|(flags, is_announced)| {
        let site = SocketHost::of(Host::with_script(1, flags, "exec sh"), &[]);
        (site, is_announced)
    });
    let server = std::iter::once_with(|| (SocketHost::new(1, &[], &[]), false));
    for (site, is_announced) in programs.chain(server) {
        // The second Hit usually begins as an offer.
        for _ in 0..2 {
            let mut caller = site.connect();
            text(caller.ask(b"true"));
            assert_eq!(caller.expects_verdict, is_announced);
            if !is_announced {
                caller.write_raw(&frame::verdict_due());
                text(caller.ask(b"true"));
            }
        }
        site.stop();
    }
}

#[test]
fn a_program_that_ends_by_itself_gives_its_verdict_unasked() {
    let program = "while read -r line; do echo ok; eval \"$line\"; done";
    let site = SocketHost::of(Host::with_script(1, &LINES, program), &[]);
    for is_session in [false, true] {
        for code in [0, 7] {
            let mut caller = if is_session {
                last_hit_of_session(&site, b":")
            } else {
                site.connect()
            };
            text(caller.ask(format!("exit {code}").as_bytes()));
            // The broker may not know a Hit that began as an offer, so an idle slot would prove nothing.
            eventually("the verdict", || caller.has_input().then_some(()));
            let (verdict, why) = caller.verdict().expect("a verdict");
            assert_eq!((verdict, why.contains("exit 7")), (u32::from(code != 0), code != 0));
            assert_eq!(caller.over().code, 6);
        }
    }
    site.stop();
}

#[test]
fn a_failure_in_a_request_is_repeated_only_if_earlier_connections_lose_their_work() {
    let site = SocketHost::of(Host::with_script(1, &MARKED, "exec sh"), &[]);
    let verdict = |mut caller: Client| {
        assert!(matches!(caller.ask(b"exit 3"), Reply::Failed(3, _)));
        caller.verdict().expect("a verdict").0
    };
    assert_eq!(verdict(site.connect()), 0);
    assert_eq!(verdict(last_hit_of_session(&site, b":")), 1);
    site.stop();
}

#[test]
fn a_verdict_cannot_be_asked_for_in_the_middle_of_a_request() {
    let site = SocketHost::of(Host::with_script(1, &LINES, SAVES), &[]);
    let mut caller = site.connect();
    text(caller.ask(b":"));
    caller.write_raw(&[&frame::head_of_body(1, false)[..], b"x", &frame::verdict_due()].concat());
    assert_eq!(caller.over().code, 2);
    drop(caller);
    site.stop();
}

/// A command that creates the file `exiting`, then runs until the test creates the file `go`.
const UNTIL_GO: &[u8] = b"echo >$ROOM/exiting; until [ -e $ROOM/go ]; do sleep 0.02; done";

#[test]
fn a_worker_that_dies_before_the_verdict_loses_the_hit() {
    for is_session in [false, true] {
        let flags = ["--framing", "lines", "--grace", "10m"];
        let mut site = SocketHost::of(Host::with_script(1, &flags, SAVES), &[]);
        let mut caller = if is_session {
            last_hit_of_session(&site, b":")
        } else {
            site.connect()
        };
        text(caller.ask(UNTIL_GO));
        caller.write_raw(&frame::verdict_due());
        site.host.wait_for_file("exiting");
        site.host.take_worker().end_by(Signal::KILL);
        let end = caller.verdict().expect_err("no verdict");
        assert_eq!(end.map(|over| over.code), is_session.then_some(6));
        site.listener.end_by(Signal::TERM).code(0);
        site.host.wait_for_handlers_to_end();
    }
}

#[test(wide("real time"))]
fn waiting_for_the_verdict_is_not_idling() {
    let flags = ["--framing", "lines", "--grace", "10m"];
    let site = SocketHost::of(Host::with_script(1, &flags, SAVES), &["--idle", "1s"]);
    let mut caller = site.connect();
    text(caller.ask(b"sleep 2"));
    assert_eq!(caller.verdict(), Ok((0, String::new())));
    drop(caller);
    site.stop();
}

#[test(wide("real time"))]
fn a_caller_that_has_idled_still_gets_its_verdict() {
    let site = SocketHost::of(Host::with_script(1, &LINES, SAVES), &["--idle", "200ms"]);
    let idle_after = |last: &[u8]| {
        let mut caller = site.connect();
        text(caller.ask(last));
        eventually("the end of the Hit", || caller.has_input().then_some(()));
        caller
    };
    assert_eq!(idle_after(b":").verdict(), Ok((0, String::new())));
    let failed = idle_after(b"echo disk full >&2; exit 7").verdict();
    assert_eq!(failed, Ok((1, FAILED_SAVE.to_owned())));
    let over = idle_after(b":").over();
    assert!(over.code == 124 && over.text.contains("sent no request"), "{over:?}");
    site.stop();
}

#[test]
fn stderr_that_no_caller_shows_is_logged_as_one_line_with_the_hit() {
    let mut site = SocketHost::of(Host::with_script(1, &MARKED, "exec sh"), &[]);
    site.host.client(&["echo shown >&2"]).run().code(0).says("shown");
    // `zhit client` opens this Hit, but a socket makes the request.
    let key = site.host.client(&["--open"]).run().code(0).text();
    let mut caller = site.connect();
    caller.choose(&format!("hit={}", key.trim()));
    let id = text(caller.ask(br"printf 'one\n\033[2Jtwo\n' >&2; echo $ZHIT_HIT_ID"));
    drop(caller);
    text(site.connect().ask(b"echo passed >&2"));
    let worker = site.host.worker();
    worker.wait_for_stderr(r"request 1 wrote to stderr: one\n\x1b[2Jtwo");
    worker.wait_for_stderr("request 1 wrote to stderr: passed");
    assert!(worker.has_said(id.trim()) && !worker.has_said("shown"));
    site.stop();
}

#[test(wide("real time"))]
fn a_talkative_program_cannot_flood_the_log_or_hide_a_failure() {
    let mut site = SocketHost::of(Host::with_script(1, &MARKED, "exec sh"), &[]);
    let mut caller = site.connect();
    let worker = site.host.worker();
    eventually("omitted lines", || {
        for _ in 0..20 {
            text(caller.ask(b"echo chatter >&2"));
        }
        worker.has_said("similar log lines").then_some(())
    });
    for _ in 0..20 {
        text(caller.ask(b"echo chatter >&2"));
    }
    assert!(matches!(caller.ask(b"false"), Reply::Failed(1, _)));
    worker.wait_for_stderr("has failed");
    drop(caller);
    site.stop();
}

#[test]
fn a_killed_background_job_is_logged_unless_it_is_a_timer() {
    let job = |name: &str, command: &str| {
        format!("{command} >/dev/null 2>&1 & until grep -q {name} /proc/$!/comm; do :; done; echo $ZHIT_HIT_ID")
    };
    for flags in [&[][..], &MARKED] {
        let mut host = Host::with_script(1, flags, "exec sh");
        host.client(&[&job("sleep", "sleep 1000")]).run().code(0).quiet();
        let ended = host.client(&[&job("tail", "tail -f /dev/null")]).run();
        let id = ended.code(0).quiet().text();
        let worker = host.worker();
        worker.wait_for_stderr("zhit killed tail (pid");
        assert!(worker.has_said(id.trim()) && !worker.has_said("zhit killed sleep"));
        host.stop();
    }
}
