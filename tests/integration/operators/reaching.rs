//! An operator's commands find their target: through any host that knows the key, or by the path of a socket.

use super::*;

#[test(wide("CPU time"))]
fn commands_from_outside_find_the_only_host_that_knows_their_key() {
    let mut site = Deployment(Cluster::with_keys(&["alpha", "beta", "gamma"]).with_default_timing());
    for host in &mut site.0.hosts {
        host.start_worker(&["--", "cat"]);
        host.wait_for_slots(1);
    }
    site.0.wait_until_connected();
    // With this name, the search begins at alpha, and so meets beta again before it reaches gamma.
    let laptop = site.guest("laptop", "operator: true");
    site.0.hosts[2].zhit(&["reload"]).run().code(0);
    let shown = laptop.zhit(&["ping", "beta"]).run().code(0).text();
    assert!(shown.starts_with("beta  broker"), "{shown}");
    site.0.stop();
}

#[test]
fn a_worker_warns_if_its_pool_runs_another_program() {
    let mut host = Host::serving(1, &["--", "sort", "--key=1"]);
    let mut log_of = |arguments: &[&str]| {
        host.start_worker(arguments).wait_for_stderr("serves pool");
        host.take_worker().end_by(Signal::TERM).code(0).stderr
    };
    let log = log_of(&["--pool", "default", "--", "wc", "-l"]);
    let warning = "worker w1 of pool default runs sort, but this one runs wc, and";
    assert_eq!(log.matches(warning).count(), 1, "{log}");
    for arguments in [
        &["--pool", "default", "--", "/usr/bin/sort", "-r"][..],
        &["--pool", "other", "--", "wc"],
    ] {
        let log = log_of(arguments);
        assert!(!log.contains("but this one runs"), "{log}");
    }
    host.stop();
}

#[test(wide("CPU time"))]
fn commands_accept_the_socket_of_a_private_pool() {
    let host = Host::new();
    let zhit = |words: &str| start_in_room(&host, &format!("{words} --pool ./later/app.sock"));
    zhit("broadcast x")
        .wait()
        .code(3)
        .says("no private pool serves this socket");
    zhit("broadcast x --allow-none --to 'nobody*'").wait().code(0);
    let waiting = zhit(&format!("ping --wait-ready {LONG}"));
    fs::create_dir(host.room().join("later")).unwrap();
    let serve = "serve --listen later/app.sock --on-broadcast 'echo done' --per-request -- cat";
    let serve = start_in_room(&host, serve);
    waiting.wait().code(0);
    zhit("broadcast x").wait().code(0).wrote("alpha/w1: done\n");
    zhit("ping --hits").wait().code(0).quiet();
    zhit("ping --hops --count 1").wait().code(0);
    let shown = zhit("top --count 1 --interval 10ms").wait().code(0).text();
    assert!(shown.contains("app.sock-"), "{shown}");
    zhit("reload").wait().code(0).quiet();
    serve.end_by(Signal::TERM).code(0);
    host.stop();
}
