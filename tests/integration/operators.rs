//! Everyday operations: missing programs, `zhit reload`, `zhit drain`, `zhit resume` and `zhit client --on`.

mod copies;
mod failing_workers;
mod membership;
mod omissions;
mod orders;
mod reaching;
mod releases;
mod revocations;
mod rollouts;
mod shortages;

use std::fs;
use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;

use rustix::process::Signal;
use serde_json::{Value, json};
use support::cluster::{Cluster, broker_log};
use support::host::{Host, Process, eventually, signal};
use support::site::server;
use zhit_core::protocol::message::ServerState;

/// A generous timeout for waits that are expected to succeed.
const LONG: &str = "2m";

/// A handler that prints its host's name. The request `wait` blocks until the file `go` exists.
const PROGRAM: &str = r#"#!/bin/sh
read -r word
if [ "$word" = wait ]; then
    echo > "$ROOM/running"
    until [ -e "$ROOM/go" ]; do sleep 0.01; done
fi
printf %s "$ZHIT_HOST$1"
"#;

/// Two hosts with keys, alpha and beta. Each has a worker that runs its own copy of [`PROGRAM`].
struct Deployment(Cluster);

impl Deployment {
    fn new() -> Self {
        let site = Self(Cluster::with_keys(&["alpha", "beta"]).with_default_timing());
        site.change("hosts:", "pools: {default: {handler: [./program], slots: 2}}\nhosts:");
        for host in &site.0.hosts {
            host.write_program("program", "755", PROGRAM);
        }
        site
    }

    fn started() -> Self {
        let mut site = Self::new();
        site.start();
        site
    }

    fn start(&mut self) {
        for host in &mut self.0.hosts {
            start_worker(host);
            host.wait_for_slots(2);
        }
        self.0.wait_until_connected();
    }

    fn hosts(&self) -> [&Host; 2] {
        [&self.0.hosts[0], &self.0.hosts[1]]
    }

    fn change(&self, old: &str, new: &str) {
        let (text, next) = (
            fs::read_to_string(&self.0.layout).unwrap(),
            self.0.layout.with_extension("new"),
        );
        assert!(text.contains(old), "{text}");
        fs::write(&next, text.replacen(old, new, 1)).unwrap();
        fs::rename(next, &self.0.layout).unwrap();
    }

    /// Creates a machine outside the cluster, and grants it `rights` under `access` in the layout.
    fn guest(&self, name: &str, rights: &str) -> Host {
        let guest = Host::of_cluster(name, &self.0.layout, None);
        let key = guest.zhit(&["keygen"]).run().code(0).text();
        if !fs::read_to_string(&self.0.layout).unwrap().contains("access:") {
            self.change("hosts:", "access:\nhosts:");
        }
        self.change(
            "access:",
            &format!("access:\n  {name}: {{key: {}, {rights}}}", key.trim_end()),
        );
        guest
    }
}

fn start_worker(host: &mut Host) {
    let worker = start_in_room(host, "worker");
    host.add_worker(worker);
}

fn start_in_room(host: &Host, arguments: &str) -> Process {
    let script = format!("cd \"$ROOM\" && exec \"$0\" {arguments}");
    host.run_program("sh", &["-c", &script, env!("CARGO_BIN_EXE_zhit")])
        .start()
}

fn ask(host: &Host, flags: &[&str]) -> String {
    let words: Vec<&str> = flags.iter().copied().chain(["--wait", LONG, "x"]).collect();
    host.client(&words).run().code(0).text().trim_end().to_owned()
}

/// Sends a request to the `--framing raw` listener at `app.sock`, and returns the reply.
fn caller(host: &Host) -> String {
    let mut socket = eventually("the listener", || {
        UnixStream::connect(host.room().join("app.sock")).ok()
    });
    let mut reply = String::new();
    socket.write_all(b"x\n").unwrap();
    socket.shutdown(std::net::Shutdown::Write).unwrap();
    socket.read_to_string(&mut reply).unwrap();
    reply
}

/// Runs `zhit ping`, checks that it exits with 0, and returns its JSON objects.
fn ping(host: &Host) -> Vec<Value> {
    let text = host.zhit(&["ping", "--format", "json"]).run().code(0).text();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn rollout(host: &Host) -> String {
    ping(host).pop().unwrap()["rollout"].to_string()
}

#[test(wide("CPU time"))]
fn a_worker_without_its_program_gets_no_hits_until_the_program_is_back() {
    let site = Deployment::started();
    let [alpha, beta] = site.hosts();
    let listener = start_in_room(alpha, "listen app.sock --framing raw");
    assert_eq!(caller(alpha), "alpha");
    fs::remove_file(alpha.room().join("program")).unwrap();
    for _ in 0..5 {
        assert_eq!([caller(alpha), ask(alpha, &[]), ask(beta, &[])], ["beta"; 3]);
    }
    alpha.wait_for("the reason", |pong| !pong.workers[0].trouble.is_empty());
    assert!(
        alpha
            .zhit(&["ping"])
            .run()
            .code(3)
            .text()
            .contains("cannot start \"./program\" on alpha")
    );
    let metrics = alpha.zhit(&["ping", "--format", "prometheus"]).run().code(3).text();
    assert!(metrics.contains("state=\"without_server\"} 2"), "{metrics}");
    alpha.client(&["--on", "alpha", "x"]).run().code(1).says("cannot start");
    // Once no host can start the program, requests fail immediately. A missing interpreter counts as a missing program.
    beta.write_program("program", "755", "#!/no/such/shell\n");
    for host in [alpha, beta, alpha] {
        host.client(&["--wait", LONG, "x"]).run().code(1).says("cannot start");
    }
    alpha.write_program("program", "755", PROGRAM);
    alpha.wait_for("a recovery", |pong| pong.workers[0].server == ServerState::Working);
    assert_eq!(ask(alpha, &[]), "alpha");
    listener.end_by(Signal::TERM).code(0);
    site.0.stop();
}

#[test]
fn a_reload_to_a_missing_program_keeps_the_old_one_until_the_new_one_is_there() {
    let site = Deployment::started();
    let [alpha, beta] = site.hosts();
    site.change("[./program]", "[./next, ' 2']");
    let text = beta.zhit(&["reload", "--all"]).run().code(3).text();
    let refusal = "alpha/broker: done\nalpha/w1 (default): refused: cannot start \"./next\" on alpha";
    assert!(
        text.starts_with(refusal) && text.ends_with("not reloaded: beta\n"),
        "{text}"
    );
    assert_eq!(ask(alpha, &[]), "alpha");
    alpha.zhit(&["ping", "alpha"]).run().code(3);
    alpha.write_program("next", "755", PROGRAM);
    eventually("the new program", || (ask(alpha, &[]) == "alpha 2").then_some(()));
    site.0.stop();
}

#[test(wide("CPU time"))]
fn ping_shows_a_rollout_until_each_process_has_the_layout() {
    let site = Deployment::started();
    let [alpha, beta] = site.hosts();
    let mut listener = start_in_room(alpha, "listen app.sock --framing raw");
    assert_eq!((caller(alpha), rollout(alpha)), ("alpha".to_owned(), "[]".to_owned()));
    site.change("[./program], slots: 2", "[./program, ' 2'], slots: 3");
    let name = format!("listener {}", listener.pid());
    eventually("three outdated processes", || {
        (ping(alpha)[0]["layout"]["outdated"] == json!(["broker", "w1", name])).then_some(())
    });
    let lines = format!(
        "alpha/broker: done\nalpha/w1 (default): needs a restart: slots 3 (now 2); or start a second worker, which gets the new size\nalpha/{name} (default): done\n"
    );
    alpha.zhit(&["reload"]).run().code(3).wrote(&lines);
    assert_eq!([ask(alpha, &[]), ask(beta, &[])], ["alpha 2", "beta"]);
    assert!(listener.is_running());
    eventually("a note about beta", || {
        rollout(alpha).contains("the layout on beta has changed").then_some(())
    });
    let notes = alpha.zhit(&["ping"]).run().code(0);
    notes
        .says("restart w1 on alpha to apply: slots 3 (now 2)")
        .says("the hosts use different layouts (one on alpha; another on beta)");
    site.change("slots: 3", "slots: 2");
    alpha.zhit(&["reload", "--all"]).run().code(0);
    assert_eq!((ask(beta, &[]), rollout(beta)), ("beta 2".to_owned(), "[]".to_owned()));
    alpha
        .zhit(&["reload", "--pool", "typo"])
        .run()
        .code(5)
        .says("no worker or listener of pool typo");
    listener.end_by(Signal::TERM).code(0);
    site.0.stop();
}

#[test(wide("CPU time"))]
fn a_rollout_continues_only_after_the_trial_of_a_new_server() {
    let mut site = Deployment::new();
    site.change("[./program]", "{server: [sh, server]}");
    for host in &site.0.hosts {
        fs::write(host.room().join("server"), format!("exec '{}'", server())).unwrap();
    }
    site.start();
    let [alpha, beta] = site.hosts();
    alpha
        .zhit(&["ping", "--wait-ready", LONG, "--workers", "2"])
        .run()
        .code(0);
    let stopped = alpha.zhit(&["reload", "--all", "--wait", "1ms"]).run().code(3).text();
    assert!(stopped.ends_with("not reloaded: beta\n"), "{stopped}");
    let text = alpha.zhit(&["reload", "--wait", LONG]).run().code(0).text();
    assert_eq!(text, "alpha/broker: done\nalpha/w1 (default): on trial\n");
    let mut rollout = alpha.zhit(&["reload", "--all", "--wait", LONG]).start();
    eventually("the end of both trials", || {
        for host in ["alpha", "beta"] {
            alpha.client(&["--on", host, "--wait", LONG, "1"]).run().code(0);
        }
        (!rollout.is_running()).then_some(())
    });
    let done = "alpha/broker: done\nalpha/w1 (default): done\nbeta/broker: done\nbeta/w1 (default): done\n";
    rollout.wait().code(0).wrote(done);
    fs::write(beta.room().join("server"), "exit 9").unwrap();
    let text = alpha.zhit(&["reload", "beta", "--wait", LONG]).run().code(3).text();
    assert!(
        text.contains("(default): refused: ") && text.contains("the old server stays in use"),
        "{text}"
    );
    site.0.stop();
}

#[test(wide("CPU time"))]
fn a_drain_waits_for_hits_and_sessions_and_outlives_broker_and_workers() {
    let mut site = Deployment::started();
    let [alpha, beta] = site.hosts();
    let listener = start_in_room(alpha, "listen app.sock --framing raw");
    let session = alpha.client(&["--open", "--label", "basket"]).run().code(0).text();
    assert_eq!(caller(alpha), "alpha");
    let job = alpha.client(&["--on", "alpha", "--wait", LONG, "wait"]).start();
    alpha.wait_for_file("running");
    let late = beta.zhit(&["drain", "alpha", "--wait", "0s"]).run();
    late.code(3).says("alpha stays drained").says("2 Hits").says("basket");
    assert_eq!([caller(alpha), ask(alpha, &[]), ask(beta, &[])], ["beta"; 3]);
    beta.zhit(&["drain"])
        .run()
        .code(3)
        .says("no other host has slots of pool default");
    let mut drain = beta.zhit(&["drain", "alpha"]).start();
    signal(alpha.elected_broker().unwrap(), Signal::KILL);
    alpha.make_file("go");
    job.wait().code(0).wrote("alpha\n");
    assert_eq!(ask(alpha, &["--hit", session.trim_end()]), "alpha");
    assert!(drain.is_running());
    alpha.client(&["--close", session.trim_end()]).run().code(0);
    assert!(
        drain
            .wait()
            .code(0)
            .text()
            .ends_with("alpha is drained: its last Hit has ended\n")
    );
    assert!(
        beta.zhit(&["broadcast", "stats"])
            .run()
            .code(0)
            .text()
            .contains("alpha/w1")
    );
    listener.end_by(Signal::TERM).code(0);

    let alpha = &mut site.0.hosts[0];
    alpha.take_worker().end_by(Signal::TERM).code(0);
    alpha.zhit(&["broker", "--stop"]).run().code(0);
    start_worker(alpha);
    let [alpha, beta] = site.hosts();
    alpha.zhit(&["ping", "alpha", "--wait-ready", LONG]).run().code(0);
    // `--wait-ready` returns as soon as the first slot is ready, so wait for the second.
    alpha.wait_for_slots(2);
    assert_eq!(
        (&ping(alpha)[0]["drained"], &ping(alpha)[0]["slots"]["drained"]),
        (&json!(true), &json!(2))
    );
    assert_eq!([ask(alpha, &[]), ask(beta, &["--on", "alpha"])], ["beta", "alpha"]);
    beta.zhit(&["resume", "alpha"])
        .run()
        .code(0)
        .wrote("alpha gets new Hits again\n");
    assert_eq!(ask(alpha, &[]), "alpha");
    site.0.stop();
}

#[test(wide("CPU time"))]
fn two_simultaneous_drains_leave_one_host_serving() {
    let site = Deployment::started();
    for _ in 0..5 {
        let drains = site.hosts().map(|host| host.zhit(&["drain"]).start());
        let drained = drains.map(|drain| drain.wait().text().contains("is drained"));
        assert_ne!(drained, [true, true]);
        for host in site.hosts() {
            host.zhit(&["resume"]).run().code(0);
        }
    }
    site.0.stop();
}

#[test(wide("real time"))]
fn ping_does_not_fail_for_a_drained_host_that_is_switched_off() {
    let mut site = Deployment::new();
    let ann = site.guest("ann", "operator: true");
    site.start();
    ann.zhit(&["drain", "beta", "--force"]).run().code(0);
    site.0.hosts[0].wait_for("the news", |pong| {
        !pong.state.as_ref().unwrap().drained_hosts.is_empty()
    });
    let beta = &mut site.0.hosts[1];
    beta.take_worker().end_by(Signal::TERM).code(0);
    beta.zhit(&["broker", "--stop"]).run().code(0);
    let alpha = site.hosts()[0];
    for (host, target) in [(alpha, &[][..]), (alpha, &["beta"]), (&ann, &[]), (&ann, &["beta"])] {
        let text = host.zhit(&[&["ping"], target].concat()).run().code(0).quiet().text();
        assert!(text.contains("drained, and not reached"), "{text}");
    }
    let metrics = alpha.zhit(&["ping", "--format", "prometheus"]).run().code(0).text();
    assert!(metrics.contains("\nzhit_hosts_unreachable 0\n"), "{metrics}");
    alpha.zhit(&["broadcast", "stats"]).run().code(3);
    let strict = ann.zhit(&["reload", "--all", "--strict"]).run();
    strict.code(3).says("not reloaded: beta, drained and down");
    assert!(
        ann.zhit(&["reload", "--all"])
            .run()
            .code(0)
            .text()
            .starts_with("beta: skipped")
    );
    site.0.stop();
}

#[test(wide("real time"))]
fn only_hosts_and_operators_may_reload_drain_or_resume_and_the_log_names_them() {
    let mut site = Deployment::new();
    let (ann, web) = (
        site.guest("ann", "operator: true"),
        site.guest("web", "pools: [default]"),
    );
    site.start();
    let [alpha, beta] = site.hosts();
    for command in ["reload", "drain", "resume"] {
        web.zhit(&[command, "beta"]).run().code(7).says("operator: true");
        ann.zhit(&[command])
            .run()
            .code(2)
            .says("this machine is not a host of the cluster");
    }
    assert_eq!(ask(&web, &["--on", "beta"]), "beta");
    ann.zhit(&["drain", "beta"]).run().code(0);
    web.client(&["--on", "beta", "x"]).run().code(7).says("beta is drained");
    assert_eq!([ask(&ann, &["--on", "beta"]), ask(&web, &[])], ["beta", "alpha"]);
    ann.zhit(&["reload", "beta"]).run().code(0);
    alpha.zhit(&["resume", "beta"]).run().code(0);
    for line in [
        "ann has drained this host",
        "ann requested a reload",
        " on alpha) has resumed this host",
    ] {
        eventually(line, || broker_log(beta).contains(line).then_some(()));
    }
    ann.zhit(&["ping", "beta"]).run().code(0).quiet();
    ann.zhit(&["ping", "--hops"])
        .run()
        .code(4)
        .says("run this command on a host");
    site.0.stop();
}
