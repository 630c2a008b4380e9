//! `zhit broadcast` and `zhit ping` across several hosts, each with its own runtime directory and loopback address.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::Path;

use rustix::process::Signal;
use support::cluster::{Cluster, addresses, broker_log, layout};
use support::host::{Host, NEVER, Process, Start, assert_sleeping, eventually, signal};

/// Starts the named hosts with `workers` workers each, which run `script` for every broadcast. Waits until the brokers
/// are connected.
fn serving(names: &[&str], workers: u32, script: &str) -> Cluster {
    let mut cluster = Cluster::new(names);
    for host in &mut cluster.hosts {
        serve(host, workers, script);
    }
    cluster.wait_until_connected();
    cluster
}

fn serve(host: &mut Host, workers: u32, script: &str) {
    for number in 1..=workers {
        host.start_worker(&["--grace", "0s", "--on-broadcast", script]);
        host.wait_for_slots(number);
    }
}

fn broadcast(host: &Host, arguments: &[&str]) -> Start {
    host.zhit(&[&["broadcast"], arguments].concat())
}

/// Builds a broadcast that never gives up on a worker: it ends only when every result is certain.
fn patient_broadcast(host: &Host, arguments: &[&str]) -> Start {
    broadcast(host, &[&["--patience", NEVER], arguments].concat())
}

#[test(wide("CPU time"))]
fn a_broadcast_from_any_host_reaches_all_workers() {
    let cluster = serving(&["alpha", "beta", "gamma"], 3, "echo $ZHIT_HOST");
    for host in &cluster.hosts {
        let ended = patient_broadcast(host, &["--fold", "x"]).run().code(0);
        ended
            .says("expected 9 = 9 ok in ")
            .wrote("alpha/w[1-3] (3)\n  alpha\nbeta/w[1-3] (3)\n  beta\ngamma/w[1-3] (3)\n  gamma\n");
    }
    let far = broadcast(&cluster.hosts[0], &["--to", "gamma/w[2-3],beta/w1", "x"])
        .run()
        .code(0);
    let far = far.says("expected 3 = 3 ok");
    let mut lines: Vec<String> = far.text().lines().map(str::to_owned).collect();
    lines.sort();
    assert_eq!(lines, ["beta/w1: beta", "gamma/w2: gamma", "gamma/w3: gamma"]);
    cluster.stop();
}

/// Checks `Host::describe`, which supplies the state of each host for the output of a failed test.
#[test]
fn a_failed_test_shows_log_and_ping_of_its_host() {
    let cluster = serving(&["alpha", "beta"], 1, "cat");
    let shown = cluster.hosts[1].describe();
    let (log, ping) = shown.split_once("--- zhit ping on beta:\n").expect("log and ping");
    assert!(log.contains("broker of beta serves"), "{shown}");
    assert!(
        ping.starts_with("beta  broker pid ") && ping.contains("\nalpha "),
        "{shown}"
    );
    cluster.stop();
}

/// Rule B3: a broadcast reports a host that does not answer, and says why. Only the first broadcast waits for that
/// host; after that, the broker already knows that it is unreachable.
#[test(wide("real time"))]
fn a_host_without_a_broker_is_unreachable() {
    let mut cluster = Cluster::new(&["alpha", "beta"]).with_default_timing();
    serve(&mut cluster.hosts[0], 2, "cat");
    let first = broadcast(&cluster.hosts[0], &["x"]).run().code(3);
    first.says("expected 3 = 2 ok + 1 unreachable in ");
    for _ in 0..2 {
        patient_broadcast(&cluster.hosts[0], &["x"])
            .run()
            .code(3)
            .says("beta unreachable: its broker has never answered alpha, which has tried for ")
            .says("expected 3 = 2 ok + 1 unreachable in ");
    }
    cluster.stop();
}

/// Rules B1, B2: the list of workers stays the same, and no worker runs the broadcast twice.
#[test(wide("slow repetitions"))]
fn a_broadcast_survives_the_brokers_of_all_hosts() {
    let script = "echo $ZHIT_HOST/$ZHIT_WORKER >>$ROOM/ran; until [ -e $ROOM/go ]; do sleep 0.01; done; echo done";
    let cluster = serving(&["alpha", "beta", "gamma"], 3, script);
    let command = broadcast(&cluster.hosts[0], &["--fold", "x"]).start();
    let ran = |host: &Host| fs::read_to_string(host.room().join("ran")).unwrap_or_default();
    for host in &cluster.hosts {
        eventually("the broadcast to run on all workers", || {
            (ran(host).lines().count() == 3).then_some(())
        });
    }
    for host in &cluster.hosts {
        let broker = host.elected_broker().expect("a broker");
        signal(broker, Signal::KILL);
        eventually("the next one", || host.elected_broker().filter(|next| *next != broker));
    }
    cluster.hosts.iter().for_each(|host| host.make_file("go"));
    command.wait().code(0).says("expected 9 = 9 ok");
    for host in &cluster.hosts {
        let mut lines: Vec<String> = ran(host).lines().map(str::to_owned).collect();
        lines.sort();
        lines.dedup();
        assert_eq!((lines.len(), ran(host).lines().count()), (3, 3));
    }
    cluster.stop();
}

/// The ping or its answer is lost when the broker dies, so `zhit ping` retries.
#[test(wide("CPU time"))]
fn ping_reaches_a_host_whose_broker_has_just_died() {
    let cluster = serving(&["alpha", "beta"], 1, "cat");
    let [alpha, beta] = &cluster.hosts[..] else {
        panic!("two hosts")
    };
    for _ in 0..3 {
        signal(beta.elected_broker().expect("a broker"), Signal::KILL);
        let seen = alpha.zhit(&["ping"]).run().code(0).text();
        let row = seen.lines().find(|line| line.starts_with("beta")).unwrap_or_default();
        assert!(row.ends_with("  ok"), "{seen}");
    }
    cluster.stop();
}

#[test(wide("CPU time"))]
fn hosts_join_and_leave_when_brokers_reload_the_layout() {
    let names = ["alpha", "beta"];
    let places = addresses(&names);
    let cluster = Cluster::new(&names);
    let write = |names: &[&str]| fs::write(&cluster.layout, layout(names, &places)).expect("a layout");
    write(&["alpha"]);
    let mut hosts = cluster.hosts.into_iter();
    let (mut alpha, mut beta) = (hosts.next().expect("alpha"), hosts.next().expect("beta"));
    serve(&mut alpha, 1, "cat");
    let wait_for_output = |expected: &str| {
        eventually(expected, || {
            let ended = broadcast(&alpha, &["--fold", "x"]).run();
            let text = ended.text();
            (text == expected).then_some(())
        });
    };
    wait_for_output("alpha/w1 (1)\n  x\n");
    write(&names);
    serve(&mut beta, 1, "cat");
    let broker = alpha.elected_broker().expect("a broker");
    signal(broker, Signal::HUP);
    wait_for_output("alpha/w1,beta/w1 (2)\n  x\n");
    assert!(broker_log(&alpha).contains("the layout was read again: 2 hosts have an address"));
    // An invalid layout changes nothing.
    fs::write(&cluster.layout, "hosts: 3\n").expect("a layout");
    signal(broker, Signal::HUP);
    eventually("a refusal", || {
        broker_log(&alpha).contains("cannot reload the layout: ").then_some(())
    });
    write(&["alpha"]);
    signal(broker, Signal::HUP);
    eventually("the layout without beta", || {
        broker_log(&alpha)
            .contains("the layout was read again: 1 hosts have an address")
            .then_some(())
    });
    broadcast(&alpha, &["x"]).run().code(0).says("expected 1 = 1 ok");
    assert_eq!(alpha.elected_broker(), Some(broker), "without a restart");
    write(&names);
    beta.stop();
    alpha.stop();
}

#[test(wide("CPU time"))]
fn both_brokers_log_that_their_layouts_differ() {
    let names = ["alpha", "beta"];
    let mut cluster = Cluster::new(&names);
    let other = cluster.layout.with_file_name("other.yaml");
    let text = fs::read_to_string(&cluster.layout).expect("a layout");
    fs::write(&other, format!("{text}client: {{wait: 3s}}\n")).expect("a layout");
    cluster.hosts[1] = Host::of_cluster("beta", &other, None);
    for host in &mut cluster.hosts {
        serve(host, 1, "cat");
    }
    for (host, other) in cluster.hosts.iter().zip(["beta", "alpha"]) {
        let warning = format!("host {other} has a different layout: ");
        eventually(&warning, || broker_log(host).contains(&warning).then_some(()));
    }
    broadcast(&cluster.hosts[0], &["x"])
        .run()
        .code(0)
        .says("expected 2 = 2 ok");
    cluster.stop();
}

/// Beta's layout has the wrong address for alpha. Alpha must report this too, because its operator may have no access
/// to beta.
#[test(wide("real time"))]
fn a_host_learns_from_the_others_that_they_cannot_connect() {
    let names = ["alpha", "beta"];
    let mut cluster = Cluster::new(&names).with_short_silence();
    let text = fs::read_to_string(&cluster.layout).expect("a layout");
    let alpha = text.lines().find(|line| line.trim().starts_with("alpha: "));
    let place = alpha.and_then(|line| line.split('"').nth(1)).expect("alpha");
    let other = cluster.layout.with_file_name("other.yaml");
    fs::write(&other, text.replace(place, &addresses(&names)[0])).expect("a layout");
    cluster.hosts[1] = Host::of_cluster("beta", &other, None);
    for host in &mut cluster.hosts {
        serve(host, 1, "cat");
    }
    let alpha = &cluster.hosts[0];
    eventually("a warning", || {
        broker_log(alpha)
            .contains("host beta cannot connect to this host")
            .then_some(())
    });
    let seen = alpha.zhit(&["ping", "alpha"]).run().code(3).text();
    assert!(seen.contains("\nnot reached from beta: "), "{seen}");
    cluster.stop();
}

/// While another process occupies its address, the broker still serves its own host. It starts listening as soon as the
/// address is free.
#[test(wide("real time"))]
fn a_host_whose_address_is_in_use_serves_its_own_clients() {
    let mut cluster = Cluster::new(&["alpha", "beta"]).with_short_silence();
    let text = fs::read_to_string(&cluster.layout).expect("a layout");
    let beta = text.lines().find(|line| line.trim().starts_with("beta: "));
    let place = beta.and_then(|line| line.split('"').nth(1)).expect("beta");
    let taken = TcpListener::bind(place).expect("the address");
    for host in &mut cluster.hosts {
        serve(host, 1, "cat");
    }
    let beta = &cluster.hosts[1];
    eventually("a warning", || {
        broker_log(beta)
            .contains("this broker serves only its own host, and tries again")
            .then_some(())
    });
    beta.client(&["Hello"]).run().code(0).wrote("World\n");
    let seen = beta.zhit(&["ping", "beta"]).run().code(3).text();
    let expected = format!("\nlocal only: cannot listen on {place}: ");
    assert!(seen.contains(&expected), "{seen}");
    // Beta can still connect to alpha.
    broadcast(beta, &["x"]).run().code(0).says("expected 2 = 2 ok");
    broadcast(&cluster.hosts[0], &["x"])
        .run()
        .code(3)
        .says("expected 2 = 1 ok + 1 unreachable");
    drop(taken);
    eventually("its address", || {
        let ended = broadcast(&cluster.hosts[0], &["x"]).run();
        ended.stderr.contains("expected 2 = 2 ok").then_some(())
    });
    // Beta's warning only clears once alpha reports that it can connect again, and that report uses a different
    // connection.
    beta.wait_for("the end of its trouble", |pong| pong.trouble.is_empty());
    let seen = beta.zhit(&["ping", "beta"]).run().code(0).text();
    assert!(!seen.contains("local only"), "{seen}");
    cluster.stop();
}

/// Covers both a local broker that is missing and one that hangs.
#[test(wide("real time"))]
fn commands_without_a_working_broker_ask_through_another_host() {
    let mut cluster = Cluster::new(&["alpha", "beta", "gamma"]).with_short_silence();
    for host in &mut cluster.hosts[1..] {
        serve(host, 2, "echo $ZHIT_HOST");
    }
    let unlisted = Host::of_cluster("zeta", &cluster.layout, None);
    let mut hosts = std::mem::take(&mut cluster.hosts).into_iter();
    let mut alpha = hosts.next().expect("alpha");
    let others: Vec<Host> = hosts.collect();
    for host in [&alpha, &unlisted] {
        patient_broadcast(host, &["--to", "beta,gamma", "--fold", "x"])
            .run()
            .code(0)
            .wrote("beta/w[1-2] (2)\n  beta\ngamma/w[1-2] (2)\n  gamma\n");
    }
    let note = "this host's broker does not answer; using the broker of gamma instead\n";
    alpha.zhit(&["ping", "gamma/w2/1"]).run().code(0).says(note);
    // A machine outside the cluster needs no broker.
    unlisted.zhit(&["ping", "gamma/w2/1"]).run().code(0).quiet();
    broadcast(&alpha, &["x"])
        .run()
        .code(3)
        .says("expected 5 = 4 ok + 1 unreachable")
        .says("alpha unreachable: ");
    let assert_others_answer = |seen: &str| {
        for host in ["beta", "gamma"] {
            let row = seen.lines().find(|line| line.starts_with(host)).unwrap_or_default();
            assert!(row.ends_with("ok"), "{seen}");
        }
    };
    let seen = alpha.zhit(&["ping"]).run().code(3);
    assert_others_answer(&seen.text());
    seen.says("no broker reached at ")
        .says("using the broker of beta instead\n");
    // Now the broker hangs, and its host has no workers to vote it out.
    alpha.start_broker(&[]).signal(Signal::STOP);
    patient_broadcast(&alpha, &["--to", "beta,gamma", "x"])
        .run()
        .code(0)
        .says("expected 4 = 4 ok");
    let seen = alpha.zhit(&["ping"]).run().code(3);
    assert_others_answer(&seen.text());
    seen.says("cannot get an answer from this host's broker (")
        .says("using the broker of beta instead\n");
    alpha.broker().signal(Signal::CONT);
    alpha.zhit(&["ping", "alpha"]).run().code(0);
    alpha.stop();
    others.into_iter().for_each(Host::stop);
}

/// A command gives up quickly on a host that has no broker, without waiting as it would for a silent broker, and tries
/// the next host. If no host has a broker, the command lists them all.
#[test(wide("real time"))]
fn commands_skip_hosts_without_a_broker() {
    let mut cluster = Cluster::new(&["alpha", "beta", "delta", "gamma"]);
    serve(&mut cluster.hosts[3], 1, "echo $ZHIT_HOST");
    let alpha = &cluster.hosts[0];
    // For a silent broker, the command would wait three times this `--interval`.
    patient_broadcast(alpha, &["--interval", "20s", "--to", "gamma", "x"])
        .run()
        .code(0)
        .wrote("gamma/w1: gamma\n");
    let seen = alpha.zhit(&["ping", "--wait", NEVER, "gamma"]).run().code(0);
    seen.says("using the broker of gamma instead\n");
    let gamma = cluster.hosts.pop().expect("gamma");
    gamma.stop();
    let seen = cluster.hosts[0].zhit(&["ping", "--wait", NEVER]).run().code(4).text();
    assert_eq!(seen.matches("not reached: no answer within ").count(), 3, "{seen}");
    cluster.stop();
}

#[test(alone, wide("long storms"))]
fn concurrent_broadcasts_do_not_mix() {
    assert_own_answers(40);
}

#[test(alone, release("larger storms"))]
fn two_hundred_concurrent_broadcasts_do_not_mix() {
    assert_own_answers(201);
}

#[test(wide("CPU time"))]
fn broadcasts_from_three_hosts_do_not_mix() {
    assert_own_answers(3);
}

/// Sends `count` broadcasts from three hosts, and checks that each gets only its own answers.
fn assert_own_answers(count: usize) {
    let cluster = serving(&["alpha", "beta", "gamma"], 2, "cat");
    let ask = |number: usize| -> (String, Process) {
        let text = format!("request {number}");
        let host = &cluster.hosts[number % 3];
        let asked = broadcast(host, &["--patience", "30s", "--fold", &text]).start();
        (text, asked)
    };
    // Run 20 at a time, which even a small machine can start within `--patience`.
    for batch in (0..count).collect::<Vec<_>>().chunks(20) {
        let asked: Vec<_> = batch.iter().map(|number| ask(*number)).collect();
        for (text, asked) in asked {
            let expected = format!("alpha/w[1-2],beta/w[1-2],gamma/w[1-2] (6)\n  {text}\n");
            asked.wait().code(0).wrote(&expected);
        }
    }
    cluster.stop();
}

/// The worker is given a relative path to the layout, but starts the broker in a different directory.
#[test]
fn a_broker_finds_the_layout_of_the_worker_that_started_it() {
    let cluster = Cluster::new(&["alpha", "beta"]);
    let dir = cluster.layout.parent().map(Path::to_owned).expect("a directory");
    let script = format!(
        "cd {} && exec \"$0\" worker --on-broadcast cat --layout layout.yaml",
        dir.display()
    );
    let alpha = &cluster.hosts[0];
    let worker = alpha
        .run_program("sh", &["-c", &script, env!("CARGO_BIN_EXE_zhit")])
        .start();
    alpha.wait_for_slots(1);
    eventually("its address", || {
        broker_log(alpha)
            .contains("listening for other hosts at 127.")
            .then_some(())
    });
    worker.end_by(Signal::TERM).code(0);
    cluster.stop();
}

#[test(wide("real time"))]
fn ping_shows_every_host_and_any_worker_or_slot() {
    let mut cluster = Cluster::new(&["alpha", "beta", "gamma"]).with_default_timing();
    for host in &mut cluster.hosts[..2] {
        serve(host, 2, "cat");
    }
    let alpha = &cluster.hosts[0];
    let row = |text: &str, host: &str| {
        let row = text.lines().find(|line| line.starts_with(&format!("{host} ")));
        row.map(|row| row.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    };
    // Retry: alpha's broker waits for `--patience` before it reports gamma as unreachable, and on a busy machine beta
    // may need just as long to answer.
    let text = eventually("beta to answer, and gamma to be unreachable", || {
        let text = alpha.zhit(&["ping"]).run().code(3).text();
        let is_unreachable = row(&text, "gamma")?
            .join(" ")
            .contains("not reached: its broker has never answered alpha");
        (is_unreachable && row(&text, "beta")?.last()? == "ok").then_some(text)
    });
    let beta = row(&text, "beta").expect("a row");
    // The last columns are: workers, idle slots, busy slots, waiting clients, round trip time and state.
    assert_eq!(beta[beta.len() - 6..beta.len() - 2], ["2", "2", "0", "0"], "{text}");
    let there = alpha.zhit(&["ping", "beta"]).run().code(0).text();
    assert!(
        there.starts_with("beta  broker pid ") && there.contains("2 workers, 2 slots: 2 idle, 0 busy"),
        "{there}"
    );
    let slot = alpha.zhit(&["ping", "beta/w2/1"]).run().code(0).text();
    assert!(slot.contains("beta/w2"), "{slot}");
    alpha
        .zhit(&["ping", "gamma"])
        .run()
        .code(3)
        .says("ping: cannot reach gamma: its broker has never answered alpha, which has tried for ");
    alpha
        .zhit(&["ping", "delta"])
        .run()
        .code(2)
        .says("there is no host delta; known hosts: alpha, beta, gamma");
    let objects = alpha.zhit(&["ping", "--format", "json"]).run().code(3).text();
    let hosts = objects
        .lines()
        .map(|line| serde_json::from_str::<serde_json::Value>(line).expect("JSON"));
    let answered: Vec<(String, bool)> = hosts
        .filter(|object| object["kind"] == "probe")
        .map(|object| {
            (
                object["host"].as_str().unwrap_or("").to_owned(),
                object["answered"] == true,
            )
        })
        .collect();
    let expected = [("alpha", true), ("beta", true), ("gamma", false)].map(|(host, is)| (host.to_owned(), is));
    assert_eq!(answered, expected);
    cluster.stop();
}

/// If the layout has become invalid, the next broker still serves its own host.
#[test(wide("CPU time"))]
fn workers_start_a_broker_even_if_the_layout_is_invalid() {
    let cluster = serving(&["alpha", "beta"], 2, "cat");
    let alpha = &cluster.hosts[0];
    let good = fs::read_to_string(&cluster.layout).expect("a layout");
    let broker = alpha.elected_broker().expect("a broker");
    fs::write(&cluster.layout, "hosts: 3\n").expect("a layout");
    signal(broker, Signal::KILL);
    let next = eventually("the next broker", || {
        alpha.elected_broker().filter(|next| *next != broker)
    });
    alpha.wait_for_slots(2);
    assert!(
        broker_log(alpha).contains("so this broker serves only its own host: "),
        "{}",
        broker_log(alpha)
    );
    fs::write(&cluster.layout, good).expect("a layout");
    signal(next, Signal::HUP);
    eventually("its neighbour", || {
        let ended = broadcast(alpha, &["x"]).run();
        ended.stderr.contains("expected 4 = 4 ok").then_some(())
    });
    assert_eq!(alpha.elected_broker(), Some(next));
    cluster.stop();
}

/// More connections than the broker or the worker has file descriptors for.
const CONNECTIONS: usize = 200;

/// Calls `connect` to exhaust the file descriptors of the broker and worker. Checks that neither exits or spins on
/// `accept`.
#[track_caller]
fn survive_idle_connections<T>(connect: impl Fn(&Host) -> Vec<T>) {
    let mut cluster = Cluster::new(&["alpha"]);
    let host = &mut cluster.hosts[0];
    let zhit = env!("CARGO_BIN_EXE_zhit");
    let few = "ulimit -n 128; exec $0 worker --builtin echo";
    let worker = host.run_program("sh", &["-c", few, zhit]).start();
    let pids = [
        host.add_worker(worker).pid(),
        eventually("a broker", || host.elected_broker()),
    ];
    // Run one Hit, so that the slot creates its own socket.
    host.client(&["--wait", "30s", "x"]).run().code(0);
    let idle = connect(host);
    assert_sleeping(&pids);
    assert!(host.worker().is_running() && host.elected_broker() == Some(pids[1]));
    drop(idle);
    host.client(&["--wait", "30s", "y"]).run().code(0).wrote("y\n");
    assert_eq!(host.elected_broker(), Some(pids[1]), "no other broker was needed");
    cluster.stop();
}

/// Runs alone, because on a busy machine timers fire too often to catch the processes asleep.
#[test(alone, wide("real time"))]
fn broker_and_worker_survive_idle_connections_to_their_unix_sockets() {
    survive_idle_connections(|host| {
        let sockets = ["broker.sock", "members/w1.1"].map(|name| host.runtime_dir().join(name));
        let connect = |path| (0..CONNECTIONS).map(move |_| UnixStream::connect(path).expect("a connection"));
        sockets.iter().flat_map(connect).collect()
    });
}

#[test(alone, wide("real time"))]
fn a_broker_survives_idle_connections_to_its_port() {
    survive_idle_connections(|host| {
        let address = eventually("its address", || {
            let log = broker_log(host);
            let (_, rest) = log.split_once("listening for other hosts at ")?;
            Some(rest.lines().next()?.to_owned())
        });
        let connect = |_| TcpStream::connect(&address).expect("a connection");
        (0..CONNECTIONS).map(connect).collect()
    });
}

/// The layout is a copy with a new cluster name, but its addresses still point to the original cluster.
#[test(wide("CPU time"))]
fn commands_that_reach_another_cluster_are_refused_before_anything_runs() {
    let mut cluster = Cluster::new(&["alpha", "beta"]);
    for host in &mut cluster.hosts {
        host.start_worker(&["--on-broadcast", "touch $ROOM/ran", "--", "sh", "-c", "touch $ROOM/ran"]);
        host.wait_for_slots(1);
    }
    cluster.wait_until_connected();
    let copy = cluster.layout.with_file_name("copy.yaml");
    let original = fs::read_to_string(&cluster.layout).expect("a layout");
    fs::write(&copy, original.replace("cluster: default", "cluster: staging")).expect("a layout");
    let guest = Host::of_cluster("laptop", &copy, None);
    let socket = guest.room().join("app.sock");
    cluster.hosts[1].zhit(&["drain"]).run().code(0);
    let commands: [(&[&str], i32); 9] = [
        (&["client", "--on", "alpha", "hello"], 2),
        (&["client", "--wait", NEVER, "hello"], 2),
        (&["listen", socket.to_str().expect("a path")], 2),
        (&["broadcast", "--patience", NEVER, "--no-strict", "x"], 2),
        (&["reload", "alpha"], 2),
        (&["reload", "--all"], 2),
        (&["drain", "alpha", "--force"], 2),
        (&["resume", "beta"], 2),
        (&["ping", "alpha"], 0),
    ];
    for (command, code) in commands {
        let ended = guest.zhit(command).env("ZHIT_LOG", "error").run().code(code);
        let ended = ended.says(" of cluster default, but your layout is for cluster staging; ");
        assert_eq!(ended.stderr.matches("your layout is for").count(), 1, "{command:?}");
    }
    for (host, is_drained) in cluster.hosts.iter().zip([false, true]) {
        assert!(!host.room().join("ran").exists());
        let state = host.pong_now().and_then(|pong| pong.state).expect("a state");
        assert_eq!(state.drain.is_some(), is_drained);
    }
    let logged = "belongs to cluster staging, but is connected to this broker of cluster default";
    eventually("the broker's warning", || {
        broker_log(&cluster.hosts[0]).contains(logged).then_some(())
    });
    assert_eq!(broker_log(&cluster.hosts[0]).matches(logged).count(), 1);
    cluster.hosts[1]
        .client(&["--on", "alpha", "hello"])
        .run()
        .code(0)
        .quiet();
    cluster.stop();
}

#[test(wide("CPU time"))]
fn a_listener_whose_own_broker_runs_fails_only_the_hits_that_reach_another_cluster() {
    let mut cluster = Cluster::new(&["alpha", "beta"]);
    let beta = &mut cluster.hosts[1];
    beta.start_worker(&["--", "sh", "-c", "touch $ROOM/ran"]);
    beta.wait_for_slots(1);
    let copy = cluster.layout.with_file_name("copy.yaml");
    let original = fs::read_to_string(&cluster.layout).expect("a layout");
    fs::write(&copy, original.replace("cluster: default", "cluster: staging")).expect("a layout");
    let alpha = Host::of_cluster("alpha", &copy, None);
    let mut broker = alpha.zhit(&["broker"]).start();
    // A listener that finds no local broker asks beta, and is rightly refused.
    broker.wait_for_stderr("broker of alpha serves");
    let socket = alpha.room().join("app.sock");
    let path = socket.to_str().expect("a path");
    let mut listener = alpha.zhit(&["listen", path, "--wait", NEVER]).start();
    eventually("the listener's heartbeat", || {
        let reloaded = alpha.zhit(&["reload"]).run().text();
        reloaded.contains("alpha/listener").then_some(())
    });
    for _ in 0..2 {
        let mut caller = UnixStream::connect(&socket).expect("a connection");
        caller.write_all(b"E\0\0\0\x01x").expect("a request");
        let mut answer = Vec::new();
        // The listener may close the connection with the request unread.
        let _ = caller.read_to_end(&mut answer);
        let answer = String::from_utf8_lossy(&answer);
        assert!(answer.contains("your layout is for cluster staging"), "{answer}");
    }
    assert!(!cluster.hosts[1].room().join("ran").exists());
    assert!(listener.is_running() && broker.is_running());
    listener.end_by(Signal::TERM).code(0);
    broker.end_by(Signal::TERM).code(0);
    cluster.hosts.remove(1).stop();
}

/// The timing is tested in `core/src/broker/mesh/tests/backoff.rs`.
#[test(wide("real time"))]
fn a_broker_keeps_few_sockets_for_hosts_that_are_down_and_finds_one_that_returns() {
    const DOWN: usize = 300;
    let mut cluster = Cluster::new(&["alpha", "beta"]).with_default_timing();
    let mut text = fs::read_to_string(&cluster.layout).expect("a layout");
    let network = addresses(&["unused"]).remove(0);
    let (unused, _) = network.rsplit_once(':').expect("an address with a port");
    text.extend((0..DOWN).map(|number| format!("  down{number}: {unused}:{}\n", 20_000 + number)));
    fs::write(&cluster.layout, text).expect("a layout");
    serve(&mut cluster.hosts[0], 1, "cat");
    let alpha = &cluster.hosts[0];
    // Give the broker time to give up on beta. Otherwise ping would time out and then try each of the other hosts as a
    // relay.
    alpha.wait_for("the broker's first seconds to pass", |pong| pong.uptime_ms > 3000);
    eventually("beta to count as unreachable", || {
        let ended = alpha.zhit(&["ping", "beta"]).run();
        ended
            .stderr_without_slow_notes()
            .contains("has never answered")
            .then_some(())
    });
    let descriptors = format!("/proc/{}/fd", alpha.elected_broker().expect("a broker"));
    eventually("the broker to close most sockets", || {
        (fs::read_dir(&descriptors).expect("a running broker").count() < DOWN * 2 / 3).then_some(())
    });
    serve(&mut cluster.hosts[1], 1, "cat");
    eventually("alpha to reach beta", || {
        broker_log(&cluster.hosts[0])
            .contains("host beta is reachable")
            .then_some(())
    });
    cluster.stop();
}
