//! Commands report the hosts that they skipped and the flags that they ignored, and the fixes that they suggest work.

use std::fs;

use rustix::process::Signal;
use support::cluster::Cluster;
use support::host::{Ended, Host};

/// Runs a shell command on this host.
fn sh(host: &Host, script: &str) -> Ended {
    host.run_program("sh", &["-c", script]).run()
}

/// Starts a cluster in which alpha and beta have one worker each, and gamma has only a broker.
fn cluster() -> Cluster {
    let mut cluster = Cluster::new(&["alpha", "beta", "gamma"]);
    for host in &mut cluster.hosts {
        host.start_broker(&[]);
    }
    for host in &mut cluster.hosts[..2] {
        host.start_worker(&["--on-broadcast", "echo done", "--", "cat"]);
    }
    let wait = ["ping", "--wait-ready", "2m", "--workers", "2"];
    cluster.hosts[0].zhit(&wait).run().code(0).quiet();
    cluster
}

/// Returns the part of `text` between `start` and `end`.
#[track_caller]
fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    let found = text.split_once(start).and_then(|(_, rest)| rest.split_once(end));
    found.unwrap_or_else(|| panic!("no {start:?} in {text}")).0
}

#[test(wide("CPU time"))]
fn a_broadcast_names_what_it_has_not_asked_before_its_last_line() {
    let cluster = cluster();
    let notes = |flags: &str, count: &str| {
        let ended = sh(&cluster.hosts[0], &format!("zhit broadcast x {flags}")).code(0);
        let (notes, last) = ended.stderr.split_once("expected ").unwrap();
        assert!(last.starts_with(count) && last.lines().count() == 1, "{}", ended.stderr);
        notes.replace("zhit: broadcast: ", "")
    };
    let gamma = "not asked: gamma, where no worker of pool default runs\n";
    assert_eq!(notes("", "2 = 2 ok"), gamma);
    assert_eq!(
        notes("--format json --to alpha,gamma --expect 1", "1 = 1 ok"),
        gamma.replace('\n', "; start one there\n")
    );
    assert_eq!(notes("--to alpha --to 'b*/w1'", "2 = 2 ok"), "");
    assert_eq!(
        notes("--to 'alpha/w[1-3],beta/w7,z*' --no-strict", "1 = 1 ok"),
        "not asked: alpha/w[2-3],beta/w7,z*, which --to names, because there is no such worker of pool default; start it, or correct --to\n"
    );
    assert_eq!(notes("--to 'alpha/w[1-99999999999]'", "1 = 1 ok"), "");
    assert!(notes("--host laptop", "2 = 2 ok").contains("to ask only laptop, use --to laptop\n"));
    assert_eq!(notes("--host alpha", "2 = 2 ok"), gamma);
    cluster.stop();
}

#[test(wide("CPU time"))]
fn hosts_that_only_the_broker_knows_are_named_and_the_advice_reaches_them() {
    let cluster = cluster();
    let alpha = &cluster.hosts[0];
    let without_layout = |command: &str| sh(alpha, &format!("ZHIT_LAYOUT= zhit {command}"));
    // A strict broadcast waits for gamma to say that it has no worker.
    for (command, code, hosts) in [
        ("broadcast x", 3, "beta"),
        ("broadcast x --no-strict", 0, "beta,gamma"),
        ("ping", 0, "beta,gamma"),
        ("ping --hits", 0, "beta,gamma"),
    ] {
        let note = format!("not asked: {hosts}, which only the layout of the broker on alpha lists");
        let ended = without_layout(command).code(code).says(&note);
        let flags = between(&ended.stderr, "; use ", "\n");
        without_layout(&format!("{flags} broadcast x"))
            .code(0)
            .says("expected 2 = 2 ok");
    }
    without_layout("ping alpha").code(0).quiet();

    // A machine outside the cluster has an outdated copy of the layout.
    let text = fs::read_to_string(&cluster.layout).unwrap();
    let old: Vec<&str> = text.lines().filter(|line| !line.contains("beta")).collect();
    let file = alpha.room().join("old.yaml");
    fs::write(&file, old.join("\n")).unwrap();
    let lap = Host::of_cluster("lap", &file, None);
    sh(&lap, "zhit broadcast --to '*a' x")
        .code(3)
        .says("not asked: beta, which only the layout of the broker on");
    cluster.stop();
}

#[test(wide("CPU time"))]
fn the_advice_for_another_cluster_has_its_layout() {
    let mut host = Host::new();
    let file = host.room().join("two clusters.yaml");
    // A unique name, so that the advice lists this cluster first even though other tests have brokers on this machine.
    let name = format!("farm{}", std::process::id());
    fs::write(&file, format!("cluster: {name}\n---\ncluster: other\n")).unwrap();
    host.start_worker(&["--layout", file.to_str().unwrap(), "--cluster", &name]);
    sh(&host, &format!("zhit --cluster {name} ping --wait-ready 2m")).code(0);
    let lost = sh(&host, &format!("zhit --cluster {name} --host lost ping")).code(4);
    let advice = between(&lost.stderr, "to use them: ", " …");
    let shown = sh(&host, &format!("{advice} ping")).code(0).text();
    assert!(
        shown.ends_with(&format!("two clusters.yaml, cluster {name}\n")),
        "{shown}"
    );

    let complete = sh(&host, "zhit ping --complete --layout \"$ROOM\"/two* --cluster ''");
    complete.wrote(&format!("{name}\tin the layout\nother\tin the layout\n"));
    sh(&host, "zhit ping --complete client --cluster f").wrote(&format!("{name}\truns here\n"));

    sh(&host, &format!("zhit --cluster {name} broker --stop"))
        .code(0)
        .says("this host still has workers");
    sh(&host, &format!("zhit --cluster {name} ping --wait-ready 2m")).code(0);
    host.take_worker().end_by(Signal::TERM).code(0);
    for _ in 0..2 {
        sh(&host, &format!("zhit --cluster {name} broker --stop"))
            .code(0)
            .quiet();
        assert_eq!(host.commands(), [""; 0]);
    }
}

#[test(wide("CPU time"))]
fn a_machine_outside_is_asked_only_while_it_runs_workers() {
    let cluster = cluster();
    let mut lap = Host::of_cluster("lap", &cluster.layout, None);
    let rollout = "zhit broadcast --batch 1 --stop-after 1 x";
    sh(&lap, rollout).code(0).says("expected 2 = 2 ok");
    sh(&lap, "zhit ping && zhit ping --hits").code(0).quiet();
    lap.start_worker(&["--on-broadcast", "echo done", "--", "cat"]);
    lap.wait_for_slots(1);
    let answers = sh(&lap, "zhit broadcast --to lap x").code(0);
    answers.wrote("lap/w1: done\n");
    lap.stop();
    cluster.stop();
}

#[test(wide("long waits"))]
fn a_machine_outside_the_cluster_waits_for_any_host_and_is_not_told_to_become_one() {
    let cluster = cluster();
    let lap = Host::of_cluster("lap", &cluster.layout, None);
    sh(
        &lap,
        "zhit ping --wait-ready 2m --pool default && zhit ping --wait-ready 2m --workers 2",
    )
    .code(0)
    .quiet();
    sh(&lap, "zhit ping --wait-ready 3s")
        .code(0)
        .says("waiting for a worker on this machine first");
    let too_few = sh(&cluster.hosts[0], "zhit ping beta --wait-ready 2s --workers 2");
    too_few
        .code(5)
        .says("only 1 of 2 workers became ready within 2.0s, on beta; start a worker on beta\n");
    let empty = sh(&cluster.hosts[0], "zhit --host alpha ping gamma").code(0).text();
    assert!(empty.contains("; start a worker there\n"), "{empty}");
    sh(&lap, "zhit --host lap ping --wait-ready 2s --workers 3")
        .code(5)
        .says("; start a worker on a host of the cluster\n");
    sh(&lap, "zhit ping --hops --wait 1s")
        .code(4)
        .says("cannot measure the hops from this machine");
    let misspelt = sh(&lap, "zhit client --pool defualt --wait 2s x").code(5);
    assert!(!misspelt.stderr.contains("lap"), "{}", misspelt.stderr);
    cluster.stop();
}

#[test(wide("CPU time"))]
fn using_a_held_hit_with_another_pool_is_an_error_and_the_hit_continues() {
    let cluster = cluster();
    // From alpha the Hit is local, and from gamma it is on another host.
    for host in [&cluster.hosts[0], &cluster.hosts[2]] {
        let script = "echo one | zhit client --pool mail --lines; echo $?; zhit client --pool default --ttl 1h two";
        let held = host.zhit(&["client", "--wait", "2m", "--hold", "--", "sh", "-c", script]);
        let ended = held.run().code(0).wrote("2\ntwo\n");
        ended
            .says("cannot send requests to pool mail: --hit or $ZHIT_HIT names a Hit of pool default")
            .says("--ttl has no effect");
    }
    let same = "set -- --pool default --ttl 1m; hit=$(zhit client $@ --open); zhit client $@ --hit $hit x; zhit client $@ --close $hit";
    sh(&cluster.hosts[0], same).code(0).wrote("x\n").quiet();
    let close = sh(
        &cluster.hosts[0],
        "zhit client --pool mail --close $(zhit client --open)",
    );
    close.code(0).says("--pool has no effect with --close");
    cluster.stop();
}

#[test]
fn the_log_level_error_silences_a_flag_without_an_effect() {
    let host = Host::new();
    let client = |level| {
        host.zhit(&["client", "--local", "--label", "night", "x"])
            .env("ZHIT_LOG", level)
            .run()
    };
    client("warn").code(0).says("--label has no effect");
    client("error").code(0).quiet();
}
