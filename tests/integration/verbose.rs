//! `-v` and `-vv`: what the steps show, what they must never show, and that they disturb nothing.

use std::fs;
use std::io::Write as _;

use rustix::process::Signal;
use support::cluster::{Cluster, broker_log};
use support::host::{Host, NEVER, signal};
use support::samples::{HIT, samples};
use support::site::{Client, listen, text};
use zhit_core::protocol::HitId;
use zhit_core::protocol::summary::MessageSummary;

/// The steps that carry a Hit's id, without their time and that id.
fn steps_of_hit(stderr: &str) -> Vec<&str> {
    let mut steps = Vec::new();
    for line in stderr.lines() {
        if let ["*", _, id, step] = line.splitn(4, ' ').collect::<Vec<_>>()[..]
            && HitId::parse(id).is_some()
        {
            assert!(line.len() <= 80, "{line}");
            steps.push(step);
        }
    }
    steps
}

#[test(wide("CPU time"))]
fn a_call_shows_its_steps_only_with_the_flag() {
    let host = Host::serving(1, &["--", "cat"]);
    let ended = host
        .patient_client(&["-v", "--route", "broker", "--liveness", "100", "hello", ""])
        .env("ZHIT_LOG", "off")
        .run();
    let ended = ended
        .code(0)
        .wrote("hello\n\n")
        .says("s no layout")
        .says("/broker.sock\n");
    let mut steps = steps_of_hit(&ended.stderr);
    // The first reply may overtake the second request.
    steps[3..7].sort_unstable();
    let expected = [
        "asking alpha for a slot of pool default",
        "got slot alpha/w1/1",
        "route: through the broker",
        "received reply 1: 5 B, ok",
        "received reply 2: 0 B, ok",
        "sent request 1: 5 B",
        "sent request 2: 0 B",
        "done; closing the Hit",
    ];
    assert_eq!(steps, expected);
    host.client(&["x"]).env("ZHIT_LOG", "trace").run().code(0).quiet();
    let holder = host.client(&["-vv", "--hold", "--", "sh", "-c", "zhit client --patience 1h x 2>&1"]);
    holder.run().code(0).wrote("x\n");
    host.stop();
}

#[test(wide("CPU time"))]
fn an_error_stays_the_last_line() {
    let host = Host::with_script(1, &[], "[ $(cat) = good ]");
    for words in [
        &["client", "bad"][..],
        &["client", "bad", "good"],
        &["client", "--local", "--handler", "false", "x"],
        &["broadcast", "--pool", "none", "x"],
    ] {
        let plain = host.zhit(words).run();
        assert_ne!(plain.code, 0);
        for flag in ["-v", "-vv"] {
            let verbose = host
                .zhit(words)
                .arg(flag)
                .run()
                .code(plain.code)
                .says("s this machine is alpha");
            assert_eq!(
                verbose.stderr.lines().last(),
                plain.stderr.lines().last(),
                "{}",
                verbose.stderr
            );
        }
    }
    host.stop();
}

#[test]
fn a_stderr_that_nobody_reads_stops_no_command() {
    let host = Host::serving(1, &["--on-broadcast", "cat", "--", "cat"]);
    for command in ["client", "broadcast"] {
        let mut process = host.zhit(&[command, "-vv", "hello"]).fill_stderr().start();
        process.wait_for_line("hello");
    }
    host.stop();
}

#[test(wide("real time"))]
fn a_reader_that_starts_late_gets_every_step() {
    let host = Host::serving(1, &["--builtin", "echo"]);
    // The steps overflow the pipe. Like a pager, the reader then leaves it unread for a few seconds.
    let script = "seq 1000 | zhit client -v --lines --wait 1m 2>&1 >/dev/null | { sleep 3; grep -c 'received reply'; }";
    host.run_program("sh", &["-c", script]).run().code(0).wrote("1000\n");
    host.stop();
}

#[test]
fn the_first_line_about_a_hit_names_its_pool_and_label() {
    let mut host = Host::new();
    host.start_broker(&["-v"]);
    host.start_worker(&["-v", "--pool", "pdf", "--builtin", "hello"]);
    host.wait_for_slots(1);
    host.patient_client(&["--pool", "pdf", "--label", "/report", "x"])
        .run()
        .code(0);
    for process in [host.take_worker(), host.take_broker()] {
        let log = process.end_by(Signal::TERM).stderr;
        let first = log.lines().find(|line| line.contains("hit=")).unwrap();
        assert!(first.contains("pool=pdf label=\"/report\""), "{log}");
    }
}

#[test]
fn a_path_cannot_forge_a_step() {
    let host = Host::new();
    let layout = host.room().join("a\n* b\x1b[2J.yaml");
    fs::write(&layout, "cluster: default\n").unwrap();
    let ended = host
        .client(&["-v", "--local", "x", "--layout"])
        .arg(layout)
        .run()
        .code(0)
        .says("a\\n* b");
    assert!(!ended.stderr.contains('\x1b'), "{}", ended.stderr);
}

#[test]
fn no_summary_of_a_message_contains_the_key() {
    let secret_half = format!("{:016x}", HIT.number());
    for sample in samples() {
        let line = MessageSummary(&sample.message).to_string();
        assert!(!line.contains(&secret_half) && !line.contains('\n'), "{line}");
    }
}

#[test(wide("CPU time"))]
fn one_id_follows_a_hit_through_all_roles_and_no_log_has_a_secret() {
    const BODY: &str = "confidential";
    let mut cluster = Cluster::with_keys(&["alpha", "beta"]).with_default_timing();
    let [alpha, beta] = &mut cluster.hosts[..] else {
        unreachable!()
    };
    beta.start_broker(&["-vv"]);
    beta.start_worker(&["-vv", "--slots", "3", "--on-broadcast", "cat", "--", "cat"]);
    beta.wait_for_slots(3);
    let mut relay = alpha.zhit(&["broker"]).env("ZHIT_LOG", "trace").start();
    relay.wait_for_stderr("host beta is reachable");

    let opened = alpha.patient_client(&["-vv", "--open"]).run().code(0);
    let key = opened.text().trim_end().to_owned();
    let (id, secret_half) = key.strip_prefix("beta/").unwrap().split_at(16);
    let used = alpha.client(&["-vv", "--hit", &key, BODY]).run().code(0).says(id);
    let listed = alpha
        .zhit(&["ping", "-vv", "--hits"])
        .run()
        .code(0)
        .says("beta answered about slot w1/");
    assert!(listed.text().contains(id));
    let closed = alpha.client(&["-vv", "--close", &key]).run().code(0).says(id);
    let broadcast = alpha
        .zhit(&["broadcast", "-vv", BODY])
        .run()
        .code(0)
        .says("sent the request to beta/w1: 12 B\n")
        .says("verdict of beta/w1: ok, 12 B received\n");
    let mut logs = vec![opened.says(id), used, listed, closed, broadcast];
    for (host, step) in [
        (&*alpha, "relaying the caller's requests hit="),
        (&*beta, "passed the caller's connection to slot beta/w1/"),
    ] {
        let listener = listen(host, "socket", &["-vv", "--wait", NEVER]);
        assert_eq!(
            text(Client::connect(&host.room().join("socket")).ask(BODY.as_bytes())),
            BODY
        );
        logs.push(listener.end_by(Signal::TERM).code(0).says(step));
    }
    logs.push(
        beta.take_worker()
            .end_by(Signal::TERM)
            .says("request 1 started")
            .says(id),
    );
    logs.push(
        beta.take_broker()
            .end_by(Signal::TERM)
            .says("leased slot w1/")
            .says(&format!("RELEASED hit={id}")),
    );
    logs.push(relay.end_by(Signal::TERM).says(id));

    let mut secrets = vec![BODY.to_owned(), secret_half.to_owned()];
    for host in &cluster.hosts {
        let file = fs::read_to_string(host.room().with_file_name("zhit").join("key")).unwrap();
        secrets.push(file.lines().last().unwrap().to_owned());
    }
    for log in logs {
        let log = log.says(" from ").stderr;
        for secret in &secrets {
            assert!(!log.contains(secret), "{secret} in:\n{log}");
        }
        // The keys of the callers' Hits are unknown here, but each has 32 digits.
        assert_eq!(
            log.split(|c: char| !c.is_ascii_hexdigit())
                .find(|digits| digits.len() >= 32),
            None
        );
    }
    cluster.stop();
}

#[test(wide("real time"))]
fn a_call_shows_its_wait_its_move_and_the_death_of_its_broker() {
    let mut cluster = Cluster::new(&["alpha", "beta"]).with_default_timing();
    let [alpha, beta] = &mut cluster.hosts[..] else {
        unreachable!()
    };
    alpha.start_worker(&["--grace", "0s"]);
    alpha.patient_client(&["--open"]).run().code(0);
    let mut client = alpha
        .patient_client(&["-v", "--lines", "--route", "broker"])
        .hold_stdin()
        .start();
    client.stdin.as_mut().unwrap().write_all(b"one\n").unwrap();
    client.wait_for_stderr("in the queue");
    beta.start_worker(&["-vv", "--", "cat"]);
    client.wait_for_line("one");
    beta.signal_workers(Signal::STOP);
    signal(beta.elected_broker().unwrap(), Signal::KILL);
    client.wait_for_stderr("lost the connection");
    beta.signal_workers(Signal::CONT);
    client.stdin.take().unwrap().write_all(b"two\n").unwrap();
    let ended = client.wait().code(0).wrote("one\ntwo\n");
    let mut steps = steps_of_hit(&ended.stderr).into_iter();
    for expected in [
        "number 1 in the queue of alpha; 1 of 1 slots busy",
        "alpha redirects the Hit to beta",
        "got slot beta/w1/1",
        "lost the connection to the broker of beta",
        "reconnected to the broker of beta",
        "received reply 2: 3 B, ok",
    ] {
        assert!(
            steps.any(|step| step == expected),
            "no {expected:?} in:\n{}",
            ended.stderr
        );
    }
    assert!(
        !broker_log(beta).contains("DEBUG"),
        "the broker inherited its worker's flag"
    );
    cluster.stop();
}
