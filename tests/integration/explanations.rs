//! The messages that explain a surprise: a mistaken `--host`, a long broadcast, a foreign deadline, a skipped reload.

use std::fs;

use rustix::process::Signal;
use support::cluster::Cluster;
use support::host::{Host, NEVER};

const HOST_HINT: &str = "--host names this machine";

#[test(wide("CPU time"))]
fn a_host_flag_that_names_another_machine_gets_a_hint() {
    let mut cluster = Cluster::new(&["alpha", "beta"]).with_default_timing();
    cluster.hosts[0].start_worker(&[]);
    let [alpha, beta] = &cluster.hosts[..] else {
        unreachable!()
    };
    alpha.wait_for_slots(1);
    let desk = Host::of_cluster("desk", &cluster.layout, None);
    desk.patient_client(&["--host", "beta", "x"])
        .run()
        .code(0)
        .says("use --on beta\n");
    desk.zhit(&["ping", "--host", "beta"])
        .run()
        .says("run zhit ping beta\n");
    desk.zhit(&["ping", "--host", "beta", "--wait-ready", "1ms"])
        .run()
        .code(4)
        .says(HOST_HINT);
    for intended in [
        desk.patient_client(&["--host", "beta", "x"]).env("ZHIT_LOG", "error"),
        desk.patient_client(&["--host", "beta", "--on", "alpha", "x"]),
        desk.patient_client(&["--host", "laptop", "x"]),
        alpha.patient_client(&["--host", "alpha", "x"]).env("ZHIT_HOST", "beta"),
        beta.patient_client(&["--host", "beta", "x"]),
    ] {
        intended.run().code(0).quiet();
    }
    desk.zhit(&["worker"]).start().wait_for_stderr("--host or ZHIT_HOST");
    cluster.stop();
}

#[test]
fn a_host_flag_that_names_a_machine_without_an_address_gets_no_hint() {
    let mut cluster = Cluster::new(&["alpha"]).with_default_timing();
    let layout = fs::read_to_string(&cluster.layout).unwrap();
    fs::write(&cluster.layout, layout.replace("hosts:\n", "hosts:\n  web: {}\n")).unwrap();
    cluster.hosts[0].start_worker(&[]);
    cluster.hosts[0].wait_for_slots(1);
    let web = Host::of_cluster("desk", &cluster.layout, None);
    web.patient_client(&["--host", "web", "x"]).run().code(0).quiet();
    cluster.stop();
}

#[test(wide("CPU time"))]
fn a_broadcast_with_a_host_flag_that_names_another_machine_is_refused() {
    let mut cluster = Cluster::new(&["alpha", "beta"]).with_default_timing();
    for host in &mut cluster.hosts {
        host.start_worker(&["--on-broadcast", "cat >>$ROOM/ran"]);
        host.wait_for_slots(1);
    }
    let [alpha, beta] = &cluster.hosts[..] else {
        unreachable!()
    };
    let desk = Host::of_cluster("desk", &cluster.layout, None);
    let broadcast = |from: &Host, words: &[&str]| from.zhit(&[&["broadcast", "--patience", NEVER], words].concat());
    for from in [alpha, &desk] {
        for word in ["a", "--dry-run"] {
            let mistake = broadcast(from, &["--host", "beta", word]).env("ZHIT_LOG", "error");
            mistake.run().code(2).says("use --to beta");
        }
    }
    broadcast(&desk, &["--host", "beta", "--to", "beta", "b"]).run().code(0);
    broadcast(&desk, &["--host", "laptop", "c"]).run().code(0);
    broadcast(&desk, &["d"]).env("ZHIT_HOST", "beta").run().code(0);
    // This machine runs beta's broker.
    let own = broadcast(beta, &["--host", "beta", "e"]).env("ZHIT_HOST", "alpha");
    own.run().code(0);
    let ran = [alpha, beta].map(|host| fs::read_to_string(host.room().join("ran")).unwrap());
    assert_eq!(ran, ["cde", "bcde"]);
    cluster.stop();
}

#[test(wide("real time"))]
fn a_long_broadcast_says_once_whom_it_is_waiting_for() {
    let mut host = Host::serving(1, &["--on-broadcast", "true"]);
    host.start_worker(&["--grace", "0s", "--on-broadcast", "exec sleep 1000"]);
    host.wait_for_slots(2);
    let flags = ["--format=text", "--json", "--stream", "--quiet", "--progress=never"];
    let broadcasts = flags.map(|flag| {
        host.zhit(&["broadcast", "--timeout", "12s", "--patience", NEVER, flag, "x"])
            .start()
    });
    for (flag, broadcast) in flags.into_iter().zip(broadcasts) {
        let stderr = broadcast.wait().stderr;
        let notes = stderr
            .matches("zhit: broadcast: still waiting for alpha/w2 after 10s\n")
            .count();
        assert_eq!(notes, usize::from(flag == "--format=text"), "{flag}: {stderr}");
    }
    host.stop();
}

#[test(wide("real time"))]
fn a_deadline_that_the_client_did_not_set_names_its_sources() {
    let dir = tempfile::tempdir().unwrap();
    let layout = dir.path().join("layout.yaml");
    fs::write(
        &layout,
        "cluster: default\npools: {default: {handler: [sleep, '1000'], limits: {timeout: 300ms}}}\n",
    )
    .unwrap();
    let mut host = Host::of_cluster("alpha", &layout, None);
    host.start_worker(&[]);
    host.wait_for_slots(1);
    host.client(&["x"])
        .run()
        .code(124)
        .says("this command set no --timeout")
        .says("limits.timeout");
    host.client(&["--timeout", NEVER, "x"])
        .run()
        .code(124)
        .says("--timeout cannot exceed");
    let own = host.client(&["--timeout", "100ms", "x"]).run().code(124);
    assert!(!own.stderr.contains("--timeout"), "{}", own.stderr);
    host.stop();
}

#[test(wide("real time"))]
fn a_reload_finds_a_private_pool_by_its_socket() {
    let host = Host::new();
    let socket = host.room().join("app.sock");
    let socket = socket.to_str().unwrap();
    let serve = host
        .zhit(&["serve", "--listen", socket, "--per-request", "--", "cat"])
        .start();
    host.patient_client(&["--pool", socket, "x"]).run().code(0);
    let reloaded = host.zhit(&["reload", "--pool", socket]).run().code(0).quiet().text();
    assert!(
        reloaded.starts_with("alpha/w1 (app.sock-") && reloaded.ends_with("): done\n"),
        "{reloaded}"
    );
    host.zhit(&["reload", "--pool", "other"])
        .run()
        .code(5)
        .says("no worker or listener");
    serve.end_by(Signal::TERM).code(0);
    host.stop();
}
