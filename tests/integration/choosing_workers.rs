//! Selecting the workers of a broadcast: ranges, lists, `--except`, `--in-order` and `--dry-run`.

use std::fs;

use rustix::process::Signal;
use support::cluster::{Cluster, short_silence};
use support::host::{Ended, Host, stop_process};

/// A cluster with one worker on each host. The workers run each broadcast as a script.
fn cluster(names: &[&str]) -> Cluster {
    let mut cluster = Cluster::new(names);
    // Each host has its name as a tag.
    let mut layout = fs::read_to_string(&cluster.layout).unwrap();
    for name in names {
        layout = layout.replace(&format!(" {name}: {{"), &format!(" {name}: {{tags: [{name}], "));
    }
    fs::write(&cluster.layout, layout).unwrap();
    for host in &mut cluster.hosts {
        host.start_worker(&["--on-broadcast", "sh", "--", "cat"]);
    }
    let count = names.len().to_string();
    let wait = ["ping", "--wait-ready", "30s", "--workers", &count];
    cluster.hosts[0].zhit(&wait).run().code(0);
    cluster
}

fn broadcast(host: &Host, arguments: &[&str]) -> Ended {
    host.zhit(&[&["broadcast"], arguments].concat()).run()
}

#[test(wide("CPU time"))]
fn padded_ranges_select_and_fold_hosts() {
    let cluster = cluster(&["node01", "node02", "node03", "node3"]);
    let run = |arguments: &[&str]| broadcast(&cluster.hosts[0], arguments);
    for range in ["node[01-02]", "node[1-2]"] {
        let ended = run(&["--to", range, "--fold", "echo hi"]).code(0);
        assert!(ended.stderr.starts_with("expected 2 = 2 ok"), "{}", ended.stderr);
        ended.wrote("node[01-02]/w1 (2)\n  hi\n");
    }
    let ran = cluster.hosts[0].room().join("ran");
    let touch = format!("touch {}", ran.display());
    run(&["--to", "node[03-05]", &touch])
        .code(2)
        .says("cannot use --to node[03-05]: it also matches node3/w1");
    run(&["--except", "node[03]", &touch])
        .code(2)
        .says("cannot use --except node[03]: it also matches node3,");
    assert!(!ran.exists());
    run(&["--to", "node[03-05],node3", "true"])
        .code(3)
        .says("not asked: node[04-05], which --to names")
        .says("expected 2 = 2 ok");
    run(&["--to", "node[02-03]", "--except", "node3", "true"])
        .code(0)
        .says("expected 2 = 2 ok");
    run(&["--except", "node3", "--fold", "echo full >&2; exit 4"])
        .code(1)
        .says("node03/w1,node[01-02]/w1 failed: exit 4: full\nexpected 3 = 0 ok + 3 failed");
    cluster.stop();
}

#[test]
fn lists_of_names_or_tags_split_at_commas_and_white_space() {
    let cluster = cluster(&["a1", "a2", "b"]);
    let dry_run = |flag, list| broadcast(&cluster.hosts[0], &["--dry-run", flag, list]);
    for list in ["a1/w1\na2/w1\n", "a1 a2", "a1, a2", "a[1,2]", "@a1,@a2", "@a1\n@a2"] {
        dry_run("--to", list).code(0).wrote("a1/w1\na2/w1\n");
        dry_run("--except", list).code(0).wrote("b/w1\n");
    }
    dry_run("--except", "a1 @a2").code(0).wrote("b/w1\n");
    for list in ["a1 @a2", "@a2,a1"] {
        dry_run("--to", list).code(2).says("write --to a1 --to @a2");
    }
    dry_run("--to", "a1 @a2 b @b")
        .code(2)
        .says("write --to a1,b --to @a2,@b");
    for flag in ["--to", "--except"] {
        for blank in ["", " \n", "a1,", "a1, ,a2", "@a1,"] {
            dry_run(flag, blank).code(2).says("invalid pattern \"\"");
        }
        dry_run(flag, "a1\nc").code(2).says("there is no host c;");
    }
    dry_run("--to", "a*\n!a2").code(2).says("use --except a2");
    cluster.stop();
}

#[test]
fn in_order_follows_the_patterns_of_to() {
    let cluster = cluster(&["db", "web10", "web2"]);
    let run = |flags: &str| {
        let words: Vec<&str> = flags.split(' ').chain(["echo $ZHIT_HOST"]).collect();
        broadcast(&cluster.hosts[0], &words)
    };
    for (flags, order) in [
        ("--to web*,db", ["db", "web10", "web2"]),
        ("--to web*,db --in-order", ["web2", "web10", "db"]),
        ("--to @web10 --to @db,@web2 --in-order", ["web10", "db", "web2"]),
        ("--to @web10,@db,@web2 --to web2,* --in-order", ["web2", "db", "web10"]),
        ("--in-order", ["db", "web2", "web10"]),
    ] {
        let ran = run(&format!("--batch 1 --no-names {flags}")).code(0);
        ran.wrote(&(order.join("\n") + "\n"));
        let listed = run(&format!("--batch 1 --dry-run {flags}")).code(0);
        listed.wrote(&(order.join("/w1\n") + "/w1\n"));
    }
    let folded = run("--batch 1 --dry-run --fold --to web*,db --in-order").code(0);
    folded.wrote("web2/w1,web10/w1,db/w1\n");
    run("--in-order").code(2).says("--batch <BATCH>");
    cluster.stop();
}

#[test(wide("CPU time"))]
fn a_dry_run_lists_the_workers_and_runs_nothing() {
    let cluster = cluster(&["node1", "node2"]);
    let host = &cluster.hosts[0];
    let file = host.room().join("ran").display().to_string();
    let touch = format!("touch {file}");
    let dry_run = |flags: &[&str]| broadcast(host, &[&["--dry-run", &touch], flags].concat());
    dry_run(&["--joblog", &file, "--stream", "--batch", "1"])
        .code(0)
        .says("dry run: found 2 matching workers, and ran nothing")
        .wrote("node1/w1\nnode2/w1\n");
    dry_run(&["--fold"]).code(0).wrote("node[1-2]/w1\n");
    dry_run(&["--except", "node1"]).code(0).wrote("node2/w1\n");
    dry_run(&["--expect", "3"]).code(3).says("--expect is 3");
    dry_run(&["--to", "node1/w2"])
        .code(3)
        .says("no worker matches")
        .wrote("");
    let json = dry_run(&["--json"]).code(0).text();
    assert_eq!(json.matches(r#""verdict":"skipped""#).count(), 2, "{json}");
    host.zhit(&["broadcast", "--dry-run"]).hold_stdin().run().code(0);
    broadcast(host, &[&format!("test ! -e {file}")]).code(0);
    cluster.stop();
}

#[test]
fn an_except_that_can_never_match_is_refused() {
    let host = Host::serving(1, &["--on-broadcast", "touch $ROOM/ran"]);
    for (pattern, why) in [
        ("alfa*", "it matches no host; remove it, or name one of these: alpha"),
        ("alpha[1-3]/w1", "it matches no host"),
        ("alpha/1", "workers are called w1"),
        ("*/default", "workers are called w1"),
    ] {
        let start = host.zhit(&["broadcast", "--no-strict", "--except", pattern, "x"]);
        let ended = start.env("ZHIT_LOG", "error").run().code(2);
        ended.says(&format!("cannot use --except {pattern}: {why}"));
    }
    assert!(!host.room().join("ran").exists());
    host.stop();
}

#[test]
fn an_except_for_a_worker_that_is_gone_is_reported_before_the_command_finishes() {
    let host = Host::serving(1, &["--on-broadcast", "sh"]);
    let script = format!("until test -e {}/go; do sleep 0.05; done", host.room().display());
    let mut running = host.zhit(&["broadcast", "--except", "alpha/w9", &script]).start();
    running.wait_for_stderr("--except alpha/w9 matches no worker of pool default");
    host.make_file("go");
    running.wait().code(0);
    let ended = broadcast(&host, &["--except", "*/w1", "--allow-none", "true"]).code(0);
    assert!(ended.stderr.starts_with("expected 0"), "{}", ended.stderr);
    host.stop();
}

#[test]
fn a_hung_worker_may_still_run_the_command() {
    let mut host = Host::new();
    host.start_broker(&[]);
    host.start_worker(&["--on-broadcast", "sh"]);
    host.wait_for_slots(1);
    let pid = host.worker().pid().cast_signed();
    stop_process(rustix::process::Pid::from_raw(pid).unwrap());
    let ended = broadcast(&host, &[&short_silence("1s")[..], &["true"]].concat());
    host.worker().signal(Signal::CONT);
    ended
        .code(3)
        .says("alpha/w1 hung")
        .says("the command may still run on alpha/w1; to cancel it:\n  zhit broadcast --cancel ");
    host.stop();
}
