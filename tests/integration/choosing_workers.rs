//! Selecting the workers of a broadcast: ranges, `--except`, `--dry-run` and folded lists.

use rustix::process::Signal;
use support::cluster::{Cluster, short_silence};
use support::host::{Ended, Host, stop_process};

/// A cluster with one worker on each host. The workers run each broadcast as a script.
fn cluster(names: &[&str]) -> Cluster {
    let mut cluster = Cluster::new(names);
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

#[test]
fn padded_ranges_select_and_fold_hosts() {
    let cluster = cluster(&["node01", "node02", "node03", "node3"]);
    let run = |arguments: &[&str]| broadcast(&cluster.hosts[0], arguments);
    for range in ["node[01-02]", "node[1-2]"] {
        let ended = run(&["--to", range, "--fold", "echo hi"]).code(0);
        assert!(ended.stderr.starts_with("expected 2 = 2 ok"), "{}", ended.stderr);
        ended.wrote("node[01-02]/w1 (2)\n  hi\n");
    }
    run(&["--to", "node[03-05]", "true"])
        .code(0)
        .says("--to node[03-05] matches node3/w1, because ranges ignore leading zeros")
        .says("not asked: node[04-05], which --to names")
        .says("expected 2 = 2 ok");
    run(&["--except", "node[03]", "true"])
        .code(0)
        .says("--except node[03] matches node3, because");
    run(&["--except", "node3", "--fold", "echo full >&2; exit 4"])
        .code(1)
        .says("node03/w1,node[01-02]/w1 failed: exit 4: full\nexpected 3 = 0 ok + 3 failed");
    cluster.stop();
}

#[test]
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
fn an_except_that_matches_nothing_is_reported_before_the_command_finishes() {
    let host = Host::serving(1, &["--on-broadcast", "sh"]);
    let script = format!("until test -e {}/go; do sleep 0.05; done", host.room().display());
    let mut running = host.zhit(&["broadcast", "--except", "alfa*,alpha/w9", &script]).start();
    running.wait_for_stderr("--except alfa* matches no host");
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
