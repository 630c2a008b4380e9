//! Finishing a rollout: `--layout-only`, `--except`, JSON output, and failing workers that leave new Hits to other
//! hosts.

use std::fs;

use rustix::process::Signal;
use serde_json::{Value, json};
use support::cluster::Cluster;
use support::host::{Host, eventually};
use support::site::server;

use super::{Deployment, LONG};

/// Starts both hosts with `handler` in the layout, and writes the script `server` for it to run.
fn start_servers(site: &mut Deployment, handler: &str) {
    site.change("[./program]", handler);
    for host in site.hosts() {
        fs::write(host.room().join("server"), format!("exec '{}'", server())).unwrap();
    }
    site.start();
    let ready = ["ping", "--wait-ready", LONG, "--workers", "2"];
    site.hosts()[0].zhit(&ready).run().code(0);
}

/// Runs a command with `--format json`, checks its exit code, and returns the objects that it printed.
fn objects(host: &Host, command: &str, code: i32) -> Vec<Value> {
    let words: Vec<&str> = command.split(' ').chain(["--format", "json"]).collect();
    let text = host.zhit(&words).run().code(code).text();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test(wide("slow repetitions"))]
fn an_unfinished_reload_mentions_no_keys_in_a_cluster_without_them() {
    let mut site = Deployment(Cluster::new(&["alpha", "beta"]).with_default_timing());
    site.change("hosts:", "pools: {default: {handler: [cat], slots: 2}}\nhosts:");
    site.start();
    site.change("[cat]", "[./missing]");
    let ended = site.hosts()[0].zhit(&["reload", "--all", "--wait", LONG]).run().code(3);
    assert!(ended.text().contains("not reloaded: beta"), "{}", ended.text());
    assert!(!ended.stderr.contains("key"), "{}", ended.stderr);
    site.0.stop();
}

#[test(wide("real time"))]
fn a_reload_of_the_layout_revokes_a_guest_and_replaces_only_changed_servers() {
    let mut site = Deployment::new();
    let web = site.guest("web", "pools: [default]");
    start_servers(&mut site, "{server: [sh, server]}");
    let [alpha, beta] = site.hosts();
    let reload = || alpha.zhit(&["reload", "--all", "--layout-only", "--wait", LONG]).run();
    web.client(&["--on", "beta", "--wait", LONG, "1"]).run().code(0);
    // Set up two obstacles for a full reload: a trial on alpha that never ends, and a server on beta that would fail to
    // start.
    alpha.zhit(&["reload", "--wait", LONG]).run().code(0);
    fs::write(beta.room().join("server"), "exit 9").unwrap();
    site.change("access:\n  web:", "# web:");
    let done = "alpha/broker: done\nalpha/w1 (default): done\nbeta/broker: done\nbeta/w1 (default): done\n";
    reload().code(0).quiet().wrote(done);
    web.zhit(&["ping", "beta"]).run().code(7).says("does not know your key");
    beta.zhit(&["ping", "beta"]).run().code(0);

    site.change("[sh, server]", "[sh, -c, 'exit 9']");
    for _ in 0..2 {
        reload()
            .code(3)
            .says("on alpha has refused")
            .says("if you have changed a key, the old keys stay in use on beta,");
    }
    let notes = objects(alpha, "ping", 3).pop().unwrap()["rollout"].to_string();
    assert!(
        notes.contains("alpha refused the last reload") && !notes.contains("run "),
        "{notes}"
    );
    site.0.stop();
}

#[test(wide("real time"))]
fn the_first_request_after_a_reload_reaches_the_new_server() {
    let mut site = Deployment::new();
    start_servers(&mut site, "{server: [sh, server], processes: 2}, grace: 10m");
    let [alpha, beta] = site.hosts();
    alpha.zhit(&["reload", "beta", "--wait", LONG]).run().code(0);
    // The request `f` fails, so the trial continues and both releases stay listed.
    alpha.client(&["--on", "beta", "--wait", LONG, "f"]).run().code(1);
    let used = eventually("the server that got the Hit", || {
        let servers = beta.pong_now()?.workers.pop()?.processes.list;
        servers.into_iter().find(|server| server.hits > 0)
    });
    assert_eq!(used.release, 2);
    site.0.stop();
}

#[test(wide("real time"))]
fn a_rollout_can_skip_a_host_that_is_down() {
    let mut site = Deployment::started();
    let alpha = &mut site.0.hosts[0];
    alpha.take_worker().end_by(Signal::TERM).code(0);
    alpha.zhit(&["broker", "--stop"]).run().code(0);
    let beta = site.hosts()[1];
    let done = |process: &str, pool: Option<&str>| json!({"kind": "process", "host": "beta", "process": process, "pool": pool, "outcome": "done", "detail": null});
    let summary = json!({"kind": "reload", "skipped": ["alpha"], "not_reloaded": [], "old_keys": ["alpha"], "omitted": [], "error": null});
    assert_eq!(
        objects(beta, "reload --all --except alpha", 0),
        [done("broker", None), done("w1", Some("default")), summary]
    );
    for (hosts, error) in [("alhpa", "alhpa"), ("alpha,beta", "--except leaves none")] {
        beta.zhit(&["reload", "--all", "--except", hosts])
            .run()
            .code(2)
            .says(error);
    }
    site.0.stop();
}

#[test]
fn drain_and_resume_print_json_even_if_they_fail() {
    let site = Deployment::started();
    let alpha = site.hosts()[0];
    let drained = json!({"kind": "drain", "host": "beta", "drained": true, "stored": true, "finished": true, "omitted": [], "error": null});
    assert_eq!(objects(alpha, "drain beta", 0), [drained]);
    let refused = objects(alpha, "drain", 3).remove(0);
    assert_eq!([&refused["drained"], &refused["finished"]], [false; 2]);
    assert!(refused["error"].as_str().unwrap().contains("no other host"));
    for was_drained in [true, false] {
        let resumed =
            json!({"kind": "resume", "host": "beta", "was_drained": was_drained, "omitted": [], "error": null});
        assert_eq!(objects(alpha, "resume beta", 0), [resumed]);
    }
    site.0.stop();
}

#[test(wide("CPU time"))]
fn a_worker_with_only_a_failing_version_steps_back_until_a_request_succeeds() {
    let mut site = Deployment::new();
    start_servers(
        &mut site,
        "{server: [sh, server], processes: 2, stop_first: true}, grace: 10m",
    );
    let [alpha, beta] = site.hosts();
    let send = |flags: &[&str]| {
        alpha
            .client(&[flags, &["--wait", LONG, "--format", "json"]].concat())
            .run()
    };
    let is_failing = || {
        eventually("an answer", || alpha.pong_now()).workers[0]
            .processes
            .test_hit_pause_ms
            .is_some()
    };
    send(&["--on", "alpha", "1"]).code(0);
    alpha.zhit(&["reload", "--wait", LONG]).run().code(0);
    // The request `x` makes the server exit.
    eventually("the refusal", || {
        drop(send(&["--on", "alpha", "x"]));
        is_failing().then_some(())
    });
    alpha.zhit(&["ping", "alpha", "--wait-ready", LONG]).run().code(3);
    for _ in 0..3 {
        let reply = send(&["1"]).code(0).text();
        assert!(reply.contains("beta/w1"), "{reply}");
    }
    beta.zhit(&["drain"])
        .run()
        .code(3)
        .says("only a failing version of pool default")
        .says("zhit reload alpha, or add --force");
    send(&["--on", "alpha", "1"]).code(0);
    eventually("the recovery", || (!is_failing()).then_some(()));
    beta.zhit(&["drain"]).run().code(0);
    site.0.stop();
}
