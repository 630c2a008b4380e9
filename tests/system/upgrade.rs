//! Rolling upgrades: processes of this release and of the previous one (`tests/commit-of-previous-release`) work
//! together.

use std::assert_matches;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::thread;

use harness::Test;
use rustix::process::Signal;
use support::cluster::{Cluster, addresses};
use support::host::{Host, NEVER, Process, eventually};
use support::reports::{id_of_hit, wait_for_text};
use support::site::{Client, Reply, SocketHost, compile, listen, server, text};

use crate::tls::{self, Encrypted};
use crate::{needs, path_of, prepared, python, release};

/// The binary of this release.
const NEW: &str = env!("CARGO_BIN_EXE_zhit");

/// A handler that logs which request it is running, then echoes the request.
const NOTES: &str = "echo $ZHIT_HIT_ID $ZHIT_SEQ >> $ROOM/notes; exec cat";

/// Like `NOTES`, but slow enough that the broker can be killed while requests are running.
const NOTES_SLOWLY: &str = "echo $ZHIT_HIT_ID $ZHIT_SEQ >> $ROOM/notes; sleep 0.03; exec cat";

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

const CLIENTS: usize = 4;

/// How many slots each worker has.
const SLOTS: u32 = 2;

pub(crate) fn trials() -> Vec<Test> {
    vec![
        upgrade(an_old_broker_serves_new_workers_and_clients),
        upgrade(a_new_broker_serves_old_workers_and_clients),
        upgrade(a_new_broker_replaces_an_old_one_that_is_killed),
        upgrade(an_old_broker_replaces_a_new_one_that_is_killed),
        upgrade(hosts_of_both_releases_are_one_cluster),
        upgrade(a_full_pool_serves_the_callers_of_both_releases),
        upgrade(a_stream_between_releases_has_no_limit),
        upgrade(nothing_runs_after_a_failure_with_any_mix_of_releases),
        prepared(
            "upgrade::a_holder_commits_with_any_mix_of_releases",
            || {
                needs::check("python3")?;
                release::previous_program().map_err(str::to_owned)
            },
            a_holder_commits_with_any_mix_of_releases,
        ),
        upgrade(only_a_new_worker_applies_a_new_ttl),
        upgrade(a_silent_success_adds_no_note_for_an_old_client),
        upgrade(a_programs_exit_reaches_its_client_with_any_mix_of_releases),
        upgrade(a_callers_verdict_comes_from_the_release_that_serves_its_connection),
        upgrade(both_releases_agree_that_a_layout_is_the_same),
        upgrade(an_old_host_reloads_its_layout_and_its_clients_avoid_a_drained_host),
        upgrade(an_old_operator_reloads_and_drains_a_new_host),
        upgrade(orders_to_an_old_host_have_their_effect_or_fail),
        upgrade(an_old_host_of_another_cluster_runs_nothing),
        upgrade(either_release_cancels_a_broadcast_on_the_other),
        upgrade(hits_on_an_old_host_can_be_listed_and_closed_by_id),
        prepared(
            "upgrade::servers_of_the_previous_release_serve",
            || release::previous_sources().map_err(str::to_owned),
            servers_of_the_previous_release_serve,
        ),
        upgrade(an_old_worker_serves_with_the_new_header),
        upgrade(a_stuck_call_is_killed_with_any_mix_of_releases),
        prepared(
            "upgrade::a_new_worker_holds_the_crash_of_an_old_header",
            || {
                needs::check("gdb")?;
                release::previous_sources().map_err(str::to_owned)
            },
            a_new_worker_holds_the_crash_of_an_old_header,
        ),
        prepared(
            "upgrade::an_old_worker_holds_the_crash_of_the_new_header",
            || {
                needs::check("gdb")?;
                release::previous_program().map_err(str::to_owned)
            },
            an_old_worker_holds_the_crash_of_the_new_header,
        ),
        prepared(
            "upgrade::servers_of_old_workers_ask_each_other",
            || {
                ["python3", "c++", "dotnet"].into_iter().try_for_each(needs::check)?;
                release::previous_program().map_err(str::to_owned)
            },
            servers_of_old_workers_ask_each_other,
        ),
        prepared(
            "upgrade::a_revocation_ends_open_hits_and_reaches_private_pools_on_either_release",
            || {
                needs::check("openssl")?;
                release::previous_program().map_err(str::to_owned)
            },
            a_revocation_ends_open_hits_and_reaches_private_pools_on_either_release,
        ),
        upgrade(listeners_pass_tcp_clients_to_workers_of_the_other_release),
        prepared(
            "upgrade::clients_commit_by_one_rule_with_old_workers",
            || {
                let tools = ["python3", "dotnet", "javac", "node", "php"];
                tools.into_iter().try_for_each(needs::check)?;
                release::previous_program().map_err(str::to_owned)
            },
            clients_commit_by_one_rule_with_old_workers,
        ),
    ]
}

/// Creates a test that receives the path of the previous release's binary. The test is ignored if git lacks that
/// release, as in a shallow clone.
fn upgrade<F: FnOnce(&str) + Send + 'static>(run: F) -> Test {
    prepared(
        path_of::<F>(),
        || release::previous_program().map_err(str::to_owned),
        run,
    )
}

fn servers_of_old_workers_ask_each_other(old: &str) {
    let cases = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/features/asking/test_whole_job.py");
    let mut pytest = python::command();
    pytest.args(["-m", "pytest", "-v", cases]).env("ZHIT_OF_WORKERS", old);
    assert!(pytest.status().expect("python3 starts").success());
}

fn clients_commit_by_one_rule_with_old_workers(old: &str) {
    let cases = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/features/commits/test_endings.py");
    let mut pytest = python::command();
    pytest.args(["-m", "pytest", "-v", cases, "-k", "with_the_previous_servers"]);
    pytest.env("ZHIT_OF_WORKERS", old);
    assert!(pytest.status().expect("python3 starts").success());
}

/// Four requests, one per line: two small ones and two of a few MB.
fn large() -> Vec<u8> {
    let line = |(letter, length)| [vec![letter; length], vec![b'\n']].concat();
    let lines = [(b'a', 1), (b'b', 3_000_000), (b'c', 10), (b'd', 2_000_001)].map(line);
    lines.concat()
}

/// Many small requests.
fn many() -> Vec<u8> {
    (1..=30).flat_map(|number| format!("{number}\n").into_bytes()).collect()
}

/// Starts several clients, each of which opens a Hit and sends these requests.
fn clients(host: &Host, requests: &[u8]) -> Vec<Process> {
    let client = |_| host.client(&["--wait", "1m", "--lines"]).stdin(requests).start();
    (0..CLIENTS).map(client).collect()
}

/// Fails unless each client gets all replies.
#[track_caller]
fn assert_all_replies(clients: Vec<Process>, requests: &[u8]) {
    for client in clients {
        let ended = client.wait().code(0).quiet();
        assert!(ended.stdout == requests, "{} bytes came back", ended.stdout.len());
    }
}

/// The requests that have run.
fn notes(host: &Host) -> Vec<String> {
    let text = fs::read_to_string(host.room().join("notes")).unwrap_or_default();
    text.lines().map(str::to_owned).collect()
}

/// Asserts that every request from every client ran exactly once.
#[track_caller]
fn assert_each_ran_once(notes: &[String], clients: usize, requests: &[u8]) {
    let lines = requests.split_inclusive(|byte| *byte == b'\n').count();
    let different = notes.iter().collect::<BTreeSet<_>>().len();
    assert_eq!((notes.len(), different), (clients * lines, clients * lines));
}

/// Fails unless every worker answers a broadcast.
#[track_caller]
fn assert_broadcast_reaches_all(host: &Host, workers: usize) {
    let ended = host.zhit(&["broadcast", "hello"]).run().code(0);
    ended.says(&format!("expected {workers} = {workers} ok"));
}

/// Starts workers of whichever release is currently installed on the host.
fn start_workers(host: &mut Host, count: u32, script: &str) {
    let slots = SLOTS.to_string();
    for _ in 0..count {
        host.start_worker(&["--slots", &slots, "--on-broadcast", "cat", "--", "sh", "-c", script]);
    }
}

/// Checks that a broker of one release serves workers and clients of the other.
fn serves(broker: &str, others: &str) {
    let mut host = Host::new();
    host.install(broker);
    host.start_broker(&[]);
    host.install(others);
    start_workers(&mut host, 2, NOTES);
    host.wait_for_slots(2 * SLOTS);
    assert_all_replies(clients(&host, &large()), &large());
    assert_each_ran_once(&notes(&host), CLIENTS, &large());
    assert_broadcast_reaches_all(&host, 2);
    host.stop();
}

fn an_old_broker_serves_new_workers_and_clients(old: &str) {
    serves(old, NEW);
}

fn a_new_broker_serves_old_workers_and_clients(old: &str) {
    serves(NEW, old);
}

/// Kills a broker while Hits are running. The workers, which belong to the other release, must start the next broker
/// from their own binary.
fn is_followed(broker: &str, next: &str) {
    let mut host = Host::new();
    host.install(broker);
    host.start_broker(&[]);
    host.install(next);
    start_workers(&mut host, 2, NOTES_SLOWLY);
    host.wait_for_slots(2 * SLOTS);
    let mut all = clients(&host, &many());
    host.install(broker);
    // There are more clients than slots, so these have to wait.
    all.extend(clients(&host, &many()));
    eventually("requests that run", || (notes(&host).len() >= 40).then_some(()));
    host.take_broker().end_by(Signal::KILL);
    let elected = eventually("the next broker", || host.elected_broker());
    let program = fs::read_link(format!("/proc/{elected}/exe")).expect("the broker runs");
    assert_eq!(program, fs::canonicalize(next).expect("a program"));
    assert_all_replies(all, &many());
    assert_each_ran_once(&notes(&host), 2 * CLIENTS, &many());
    assert_broadcast_reaches_all(&host, 2);
    assert_all_replies(clients(&host, &large()), &large());
    host.stop();
}

fn a_new_broker_replaces_an_old_one_that_is_killed(old: &str) {
    is_followed(old, NEW);
}

fn an_old_broker_replaces_a_new_one_that_is_killed(old: &str) {
    is_followed(NEW, old);
}

fn an_old_host_reloads_its_layout_and_its_clients_avoid_a_drained_host(old: &str) {
    beta_reloads_and_drains([old, NEW]);
}

fn an_old_operator_reloads_and_drains_a_new_host(old: &str) {
    beta_reloads_and_drains([NEW, old]);
}

fn beta_reloads_and_drains(programs: [&str; 2]) {
    let mut cluster = Cluster::new(&["alpha", "beta"]).with_default_timing();
    for (host, program) in cluster.hosts.iter_mut().zip(programs) {
        host.install(program);
        start_workers(host, 1, NOTES);
        host.wait_for_slots(SLOTS);
    }
    cluster.wait_until_connected();
    let (alpha, beta) = (&cluster.hosts[0], &cluster.hosts[1]);
    let text = beta.zhit(&["reload", "--all", "--layout-only"]).run().code(0).text();
    assert!(
        text.contains("alpha/w1 (default): done\n") && text.ends_with("beta/w1 (default): done\n"),
        "{text}"
    );
    beta.zhit(&["drain", "alpha"]).run().code(0);
    beta.zhit(&["resume", "alpha"]).run().code(0);
    beta.zhit(&["drain"]).run().code(0);
    for host in [alpha, beta] {
        assert_all_replies(clients(host, &large()), &large());
    }
    assert_each_ran_once(&notes(alpha), 2 * CLIENTS, &large());
    cluster.stop();
}

fn orders_to_an_old_host_have_their_effect_or_fail(old: &str) {
    let mut cluster = Cluster::new(&["alpha", "beta"]).with_default_timing();
    let hosts = fs::read_to_string(&cluster.layout).expect("cannot read the layout");
    let layout = cluster.layout.clone();
    let set_slots = |slots: u32| {
        let pools = format!(
            "pools: {{default: {{handler: {{server: ['{}']}}, slots: {slots}}}}}\n",
            server()
        );
        fs::write(&layout, format!("{hosts}{pools}")).expect("cannot write the layout");
    };
    set_slots(SLOTS);
    cluster.hosts[0].start_broker(&[]);
    cluster.hosts[1].install(old);
    cluster.hosts[1].start_worker(&[]);
    cluster.hosts[1].wait_for_slots(SLOTS);
    let (alpha, beta) = (&cluster.hosts[0], &cluster.hosts[1]);
    let run = |line: &str| alpha.zhit(&line.split(' ').collect::<Vec<_>>()).run();
    let fails_by_default = |line: &str, code: i32, why: &str| {
        run(line).code(code).says(why);
        run(&format!("{line} --no-strict")).code(0);
    };

    run("ping --wait-ready 2m --workers 1").code(0);
    run("broadcast stats").code(0);
    fails_by_default("broadcast flush", 1, "1 worker had no command");
    fails_by_default("broadcast --to beta/w[1-2] stats", 3, "cannot ask beta/w2");
    run("broadcast --except beta/1 stats").code(2);
    run("broadcast --host beta stats").code(2);

    let text = run("reload alpha beta").code(0).text();
    assert!(text.contains("beta/w1 (default): on trial"), "{text}");
    set_slots(SLOTS + 1);
    fails_by_default("reload beta", 3, "without restarting beta/w1");

    let socket = beta.room().join("app.sock");
    let serve = beta.zhit(&["serve", "--listen"]).arg(&socket).arg("--").arg(server());
    let mut serve = serve.start();
    serve.wait_for_stderr("ready on");
    fails_by_default("drain beta --force", 3, "the private pool");
    serve.end_by(Signal::TERM).code(0);
    cluster.stop();
}

/// Brokers serve commands of any cluster, and only tell them the name.
fn an_old_host_of_another_cluster_runs_nothing(old: &str) {
    let mut cluster = Cluster::new(&["alpha"]).with_default_timing();
    let alpha = &mut cluster.hosts[0];
    alpha.install(old);
    alpha.start_worker(&["--on-broadcast", NOTES, "--", "sh", "-c", NOTES]);
    alpha.wait_for_slots(1);
    let copy = cluster.layout.with_file_name("copy.yaml");
    let original = fs::read_to_string(&cluster.layout).expect("cannot read the layout");
    fs::write(&copy, original.replace("cluster: default", "cluster: staging")).expect("cannot write the layout");
    let laptop = Host::of_cluster("laptop", &copy, None);
    let listen = format!("listen {}", laptop.room().join("app.sock").display());
    for line in [
        "client x",
        "broadcast x",
        "reload --all",
        "resume alpha",
        "drain alpha --force",
        &listen,
    ] {
        let ended = laptop.zhit(&line.split(' ').collect::<Vec<_>>()).run();
        ended.code(2).says("your layout is for cluster staging");
    }
    assert_eq!(notes(alpha), [""; 0]);
    alpha.wait_for("a free slot", |pong| pong.workers[0].busy == 0);
    let state = alpha.pong_now().and_then(|pong| pong.state).expect("a state");
    assert!(state.drain.is_none());
    cluster.stop();
}

/// alpha runs the previous release, and has the only public worker. Both hosts read the same file.
fn a_revocation_ends_open_hits_and_reaches_private_pools_on_either_release(old: &str) {
    let mut cluster = Cluster::with_keys(&["alpha", "beta"]).with_default_timing();
    let without_guest = fs::read_to_string(&cluster.layout).expect("the layout");
    let path = cluster.layout.clone();
    let admit = |pools: &str| {
        let next = path.with_extension("new");
        fs::write(&next, format!("{without_guest}\naccess: {{{pools}}}\n")).expect("a layout");
        fs::rename(next, &path).expect("a layout");
    };
    let guest = "web: {pools: [default]}";
    admit(guest);
    for (host, program) in cluster.hosts.iter_mut().zip([old, NEW]) {
        host.install(program);
        host.start_broker(&[]);
        tls::make_certificates(host, &["lib", "web"]);
    }
    start_workers(&mut cluster.hosts[0], 1, NOTES);
    cluster.hosts[0].wait_for_slots(SLOTS);
    let reload = |from: &Host| {
        from.zhit(&["reload", "--all", "--layout-only", "--json", "--wait", "1m"])
            .run()
    };

    // A listener ends the Hit, whichever release has its slot or its broker, and with or without a reload.
    for (at, program, operator) in [
        (1, NEW, None),
        (1, NEW, Some(0)),
        (1, NEW, Some(1)),
        (1, old, Some(0)),
        (0, NEW, Some(1)),
    ] {
        admit(guest);
        reload(&cluster.hosts[1]).code(0);
        cluster.hosts[at].install(program);
        let host = &cluster.hosts[at];
        let flags = Vec::from_iter(operator.map(|_| "--no-follow-layout"));
        let (listener, address) = tls::listener(host, &flags);
        host.wait_for("the listener", |pong| {
            pong.state
                .iter()
                .any(|state| state.listeners.iter().any(|one| one.socket.address == address))
        });
        let mut open = Encrypted::connect(host, &address, "web");
        assert_eq!(text(open.client.ask(b"x")), "x");
        admit("");
        if let Some(operator) = operator {
            reload(&cluster.hosts[operator]).code(0);
        }
        assert_eq!(open.client.reply(), Reply::End);
        assert_matches!(tls::ask(host, &address, "web"), Reply::Over(over) if over.code == 7);
        cluster.hosts[0].wait_for_slots(SLOTS);
        listener.end_by(Signal::TERM).code(0);
    }

    // The private pools of both releases confirm a revocation.
    cluster.hosts[0].install(old);
    admit("web: {pools: [default], hits: 3}");
    reload(&cluster.hosts[1]).code(0);
    let private = cluster.hosts.iter().map(|host| {
        let address = addresses(&["private"]).remove(0);
        let [certificate, key, ca] = ["lib.pem", "lib.key", "ca.pem"].map(|name| tls::file(host, name));
        let files = ["--tls-cert", &certificate, "--tls-key", &key, "--tls-clients", &ca];
        let words = [
            &["serve", "--listen", &address],
            &files[..],
            &["--per-request", "--", "cat"],
        ]
        .concat();
        let mut serve = host.zhit(&words).start();
        serve.wait_for_stderr("ready on");
        host.wait_for("the listener", |pong| {
            pong.state
                .iter()
                .any(|state| state.listeners.iter().any(|one| one.socket.address == address))
        });
        serve
    });
    let private: Vec<Process> = private.collect();
    admit("");
    let report = reload(&cluster.hosts[1]).code(0).text();
    assert!(report.contains(r#""old_keys":[]"#), "{report}");
    for serve in private {
        serve.end_by(Signal::TERM).code(0);
    }
    cluster.stop();
}

fn hosts_of_both_releases_are_one_cluster(old: &str) {
    let mut cluster = Cluster::new(&["alpha", "beta"]).with_default_timing();
    for (host, program) in cluster.hosts.iter_mut().zip([old, NEW]) {
        host.install(program);
        host.start_broker(&[]);
    }
    // The clients' own host has no worker, so the other host serves them.
    for (serves, asks) in [(0, 1), (1, 0)] {
        start_workers(&mut cluster.hosts[serves], 1, NOTES);
        cluster.hosts[serves].wait_for_slots(SLOTS);
        assert_all_replies(clients(&cluster.hosts[asks], &large()), &large());
        assert_each_ran_once(&notes(&cluster.hosts[serves]), CLIENTS, &large());
        assert_broadcast_reaches_all(&cluster.hosts[asks], 1);
        cluster.hosts[serves].take_worker().end_by(Signal::TERM).code(0);
    }
    cluster.hosts.into_iter().for_each(Host::stop);
}

/// The listener beside the pool belongs to the other release, so permits and RECALL cross releases too.
fn a_full_pool_serves_the_callers_of_both_releases(old: &str) {
    const CALLERS: usize = 8;
    const HITS: usize = 10;
    for (pool, other) in [(old, NEW), (NEW, old)] {
        let mut cluster = Cluster::new(&["alpha", "beta"]).with_default_timing();
        for (host, program) in cluster.hosts.iter_mut().zip([pool, other]) {
            host.install(program);
            host.start_broker(&[]);
        }
        start_workers(&mut cluster.hosts[0], 1, NOTES);
        cluster.hosts[0].wait_for_slots(SLOTS);
        cluster.hosts[0].install(other);
        let (alpha, beta) = (&cluster.hosts[0], &cluster.hosts[1]);
        let listeners = [alpha, beta].map(|host| listen(host, "socket", &["--wait", NEVER]));
        let occupy = |_| {
            let mut caller = Client::connect(&alpha.room().join("socket"));
            assert_eq!(text(caller.ask(b"x")), "x");
            caller
        };
        let occupants: Vec<Client> = (0..SLOTS).map(occupy).collect();
        thread::scope(|scope| {
            // The first host's callers wait alone, which earns their listener a permit. The second host's revoke it.
            for (index, host) in [alpha, beta].into_iter().enumerate() {
                let socket = host.room().join("socket");
                for socket in std::iter::repeat_n(socket, CALLERS) {
                    scope.spawn(move || {
                        for _ in 0..HITS {
                            assert_eq!(text(Client::connect(&socket).ask(b"x")), "x");
                        }
                    });
                }
                alpha.wait_for("the waiting callers", |pong| {
                    pong.queued as usize == (index + 1) * CALLERS
                });
            }
            drop(occupants);
        });
        assert_each_ran_once(&notes(alpha), SLOTS as usize + 2 * CALLERS * HITS, b"x");
        for listener in listeners {
            listener.end_by(Signal::TERM).code(0);
        }
        cluster.stop();
    }
}

fn either_release_cancels_a_broadcast_on_the_other(old: &str) {
    let waits = "trap 'echo >$ROOM/stopped; exit 1' TERM; echo $ZHIT_BROADCAST >$ROOM/new; mv $ROOM/new $ROOM/id
        while :; do sleep 0.01; done";
    for (issuer, broker, worker) in [(old, NEW, NEW), (NEW, old, old), (NEW, old, NEW), (NEW, NEW, old)] {
        let mut host = Host::new();
        host.install(broker);
        host.start_broker(&[]);
        host.install(worker);
        host.start_worker(&["--on-broadcast", waits, "--", "cat"]);
        host.wait_for_slots(1);
        host.install(issuer);
        let running = host.zhit(&["broadcast", "x"]).start();
        let id = host.wait_for_file("id");
        host.zhit(&["broadcast", "--cancel", id.trim()]).run().code(0);
        host.wait_for_file("stopped");
        running.wait().code(1).says("0 ok + 1 failed");
        host.stop();
    }
}

fn a_stream_between_releases_has_no_limit(old: &str) {
    for (issuer, broker, worker) in [(old, NEW, NEW), (NEW, old, old), (NEW, old, NEW)] {
        let mut host = Host::new();
        host.install(broker);
        host.start_broker(&[]);
        host.install(worker);
        host.start_worker(&["--on-broadcast", "seq $(cat)", "--", "cat"]);
        host.wait_for_slots(1);
        host.install(issuer);
        let stream = |lines| host.zhit(&["broadcast", "--stream", lines]).run();
        assert_eq!(stream("500000").code(0).text().lines().count(), 500_000);
        stream("2").code(0).wrote("alpha/w1: 1\nalpha/w1: 2\n");
        host.stop();
    }
}

/// Starts a host whose broker and worker may belong to different releases. Its clients are new.
fn mixed_host(broker: &str, worker: &str, arguments: &[&str]) -> Host {
    let mut host = Host::new();
    host.install(broker);
    host.start_broker(&[]);
    host.install(worker);
    host.start_worker(arguments);
    host.wait_for_slots(1);
    host.install(NEW);
    host
}

fn nothing_runs_after_a_failure_with_any_mix_of_releases(old: &str) {
    let logs = r#"word=$(cat); echo "$word" >>$ROOM/notes; [ "$word" != bad ]"#;
    let requests = ["a", "b", "bad", "c"];
    for (broker, worker) in [(old, old), (old, NEW), (NEW, old), (NEW, NEW)] {
        let mut host = mixed_host(broker, worker, &["--", "sh", "-c", logs]);
        host.client(&requests).run().code(1).says("request 4 never ran");
        let held = [&["--hold", "--", NEW, "client"], &requests[..]].concat();
        host.client(&held).run().code(1).says("request 4 never ran");
        host.install(old);
        host.client(&requests).run().code(1).says("request 4 never ran");
        assert_eq!(notes(&host).join(" "), "a b bad a b bad a b bad");
        host.stop();
    }
}

fn a_holder_commits_with_any_mix_of_releases(old: &str) {
    let library = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/features/shell/rig/library.py:Transaction"
    );
    for (broker, worker, caller) in [(NEW, NEW, NEW), (NEW, NEW, old), (old, NEW, NEW), (NEW, old, NEW)] {
        let host = mixed_host(
            broker,
            worker,
            &["--server", "--", "python3", "-B", "-m", "zhit.host", library],
        );
        let script = format!("{NEW} client --new =$ROOM/seen --call read; {caller} client --call read");
        host.client(&["--hold", "--", "sh", "-ec", &script]).run().code(0);
        let seen = eventually("__exit__", || {
            let seen = fs::read_to_string(host.room().join("seen")).ok()?;
            (!seen.is_empty()).then_some(seen)
        });
        assert_eq!(seen, "no error");
        let script = format!("{NEW} client --new =$ROOM/last --call read; {caller} client --last --call read");
        host.client(&["--hold", "--", "sh", "-ec", &script]).run().code(0);
        assert_eq!(fs::read_to_string(host.room().join("last")).ok(), Some(seen));
        host.stop();
    }
}

fn only_a_new_worker_applies_a_new_ttl(old: &str) {
    for (broker, worker) in [(old, NEW), (NEW, old)] {
        let mut host = mixed_host(broker, worker, &["--builtin", "echo"]);
        let key = host.client(&["--open", "--ttl", "1h"]).run().code(0).text();
        let words = ["--hit", key.trim(), "--ttl", "2h", "x"];
        let ended = host.client(&words).run().code(0).wrote("x\n");
        if worker == old {
            ended.says("with a worker of an older release; the Hit keeps its ttl of 1h");
        } else {
            ended.quiet();
            // An old client names no ttl in ATTACH, and reports the one that it finds.
            host.install(old);
            let words = ["--hit", key.trim(), "--ttl", "3h", "x"];
            host.client(&words).run().code(0).says("keeps its ttl of 2h");
            host.install(NEW);
        }
        host.client(&["--close", key.trim()]).run().code(0);
        host.stop();
    }
}

fn a_silent_success_adds_no_note_for_an_old_client(old: &str) {
    let mut host = Host::serving(1, &["--", "sh", "-c", "cat >/dev/null"]);
    host.install(old);
    let json = host.client(&["--json", "no newline"]).run().code(0).quiet().text();
    assert!(json.contains(r#""status":"ok""#) && !json.contains("note"), "{json}");
    host.install(NEW);
    host.stop();
}

fn a_programs_exit_reaches_its_client_with_any_mix_of_releases(old: &str) {
    let program = "while read -r line; do code=$line; echo ok; done; sleep 0.05; exit $code";
    for (broker, worker) in [(old, NEW), (NEW, NEW), (old, old), (NEW, old)] {
        let mut host = Host::new();
        host.install(broker);
        host.start_broker(&[]);
        host.install(worker);
        host.start_worker(&["--framing", "lines", "--", "sh", "-c", program]);
        host.wait_for_slots(1);
        for (client, code) in [(NEW, "0"), (NEW, "7"), (old, "0"), (old, "7")] {
            host.install(client);
            let run = |words: &[&str]| host.patient_client(words).run();
            let fails = code == "7";
            let check = |words: &[&str]| {
                let ended = run(words).code(fails.into());
                if fails {
                    ended.says("exit 7")
                } else {
                    ended.quiet()
                };
            };
            check(&["--route", "broker", code]);
            check(&["--route", "direct", code]);
            check(&["--hold", "--", old, "client", code]);
            let key = run(&["--open"]).code(0).text();
            run(&["--hit", key.trim(), code]).code(0);
            check(&["--close", key.trim()]);
        }
        host.install(NEW);
        host.stop();
    }
}

/// The worker serves a passed connection, and the listener serves a session's.
fn a_callers_verdict_comes_from_the_release_that_serves_its_connection(old: &str) {
    let program = "while read -r line; do code=$line; echo ok; done; exit $code";
    for (worker, listener) in [(old, NEW), (NEW, old)] {
        let mut host = Host::new();
        host.install(old);
        host.start_broker(&[]);
        host.install(worker);
        host.start_worker(&["--slots", "1", "--framing", "lines", "--", "sh", "-c", program]);
        host.wait_for_slots(1);
        host.install(listener);
        let address = addresses(&["listener"]).remove(0);
        let mut tcp = host.zhit(&["listen", &address, "--insecure"]).start();
        tcp.wait_for_stderr("is a Hit");
        let site = SocketHost::of(host, &[]);
        let last_of_session = || {
            let mut first = site.connect();
            first.choose("ttl=10m");
            let key = first.key();
            text(first.ask(b"0"));
            drop(first);
            let mut last = site.connect();
            last.choose(&format!("hit={key}"));
            last
        };
        let routes: [(&dyn Fn() -> Client, &str); 3] = [
            (&|| site.connect(), worker),
            (&|| Client::connect_to(&address), worker),
            (&last_of_session, listener),
        ];
        for (connect, serving) in routes {
            for (exit, verdict) in [(b"0", 0), (b"7", 1), (b"0", 0)] {
                let mut caller = connect();
                text(caller.ask(exit));
                assert_eq!(caller.expects_verdict, serving == NEW);
                if caller.expects_verdict {
                    assert_eq!(caller.verdict().expect("a verdict").0, verdict);
                }
            }
        }
        tcp.end_by(Signal::TERM).code(0);
        site.stop();
    }
}

fn both_releases_agree_that_a_layout_is_the_same(old: &str) {
    let mut cluster = Cluster::new(&["alpha"]);
    let pools = "pools: {default: {handler: {server: [cat], processes: 4}}, closed: {handler: [cat], sandbox: true}}\n";
    let layout = fs::read_to_string(&cluster.layout).expect("cannot read the layout");
    fs::write(&cluster.layout, layout + pools).expect("cannot write the layout");
    let host = &mut cluster.hosts[0];
    host.install(old);
    host.start_broker(&[]);
    host.wait_for("the broker", |_| true);
    host.install(NEW);
    let checked = host.zhit(&["check", "--format", "json"]).arg(&cluster.layout);
    let checked = checked.run().code(0).text();
    assert!(checked.contains("\"broker_outdated\":false"), "{checked}");
    cluster.stop();
}

fn hits_on_an_old_host_can_be_listed_and_closed_by_id(old: &str) {
    let mut cluster = Cluster::new(&["alpha", "beta"]);
    for (host, program) in cluster.hosts.iter_mut().zip([NEW, old]) {
        host.install(program);
        host.start_broker(&[]);
    }
    start_workers(&mut cluster.hosts[1], 1, "cat");
    cluster.hosts[1].wait_for_slots(SLOTS);
    let opened = cluster.hosts[1].client(&["--open"]).run().code(0).text();
    let id = &opened["beta/".len()..][..16];
    let alpha = &cluster.hosts[0];
    eventually("the Hit in the list", || {
        let listed = alpha.zhit(&["ping", "--hits"]).run().text();
        listed.contains(id).then_some(())
    });
    alpha.client(&["--close", id]).run().code(0);
    cluster.hosts[1].wait_for_slots(SLOTS);
    cluster.hosts.into_iter().for_each(Host::stop);
}

/// The operator is on the other host.
fn a_stuck_call_is_killed_with_any_mix_of_releases(old: &str) {
    for (operator, broker, worker) in [(old, NEW, NEW), (NEW, old, NEW), (NEW, NEW, old)] {
        let mut cluster = Cluster::new(&["alpha", "beta"]);
        for (host, program) in cluster.hosts.iter_mut().zip([operator, broker]) {
            host.install(program);
            host.start_broker(&[]);
        }
        let beta = &mut cluster.hosts[1];
        beta.install(worker);
        beta.start_worker(&["--processes", "1", "--server", "--", server()]);
        beta.wait_for_slots(1);
        let pid = beta.client(&["i"]).run().code(0).text();
        let caller = beta.client(&["--timeout", NEVER, "h"]).start();
        beta.worker().wait_for_stderr(": hangs");
        let alpha = &cluster.hosts[0];
        let close = alpha.client(&["--close", &id_of_hit(alpha), "--wait", NEVER]).start();
        let beta = &cluster.hosts[1];
        close.wait().code(0);
        caller.wait().code(6);
        assert_ne!(beta.client(&["i"]).run().code(0).text(), pid);
        cluster.hosts.into_iter().for_each(Host::stop);
    }
}

/// Crashes this build of the test server without a core file, and waits for the stack of the held process.
fn holds_crash(worker: &str, server: &str) {
    let mut host = Host::new();
    host.install(worker);
    host.start_worker(&["--server", "--", "sh", "-c", "ulimit -c 0; exec \"$0\"", server]);
    host.wait_for_slots(1);
    let pid = host.client(&["i"]).run().code(0).text();
    host.client(&["k"]).run().code(6);
    let report = host.runtime_dir().join(format!("crashes/w1-{}.zhit.txt", pid.trim()));
    wait_for_text(&report, "The thread that crashed:");
    host.stop();
}

fn a_new_worker_holds_the_crash_of_an_old_header(sources: &Path) {
    let source = format!("{}/tests/support/site/server.c", sources.display());
    holds_crash(NEW, &compile("cc", &source, &[]));
}

fn an_old_worker_holds_the_crash_of_the_new_header(old: &str) {
    holds_crash(old, server());
}

/// These servers are built with their own release's header, so they speak that release's frames.
fn servers_of_the_previous_release_serve(sources: &Path) {
    let path = |name: &str| format!("{}/{name}", sources.display());
    let zones = compile("cc", &path("examples/c/zones.c"), &["-I", &path("libraries/c")]);
    let mut host = Host::new();
    host.start_worker(&["--pool", "c", "--server", "--", &zones]);
    host.start_worker(&[
        "--pool",
        "python",
        "--server",
        "--",
        "python3",
        &path("libraries/python/server.py"),
    ]);
    let ask = |pool, requests: [&str; 2]| {
        let words = ["--wait", "1m", "--pool", pool, requests[0], requests[1]];
        host.client(&words).run().code(0).text()
    };
    let times = ask("c", ["Europe/Berlin 1700000000", "Asia/Tokyo 1700000000"]);
    assert_eq!(times, "2023-11-14 23:13:20 CET\n2023-11-15 07:13:20 JST\n");
    let sums = ask("python", ["20", "1"]);
    assert!(sums.starts_with("20, says") && sums.contains("\n21, says"), "{sums}");
    host.stop();
}

fn an_old_worker_serves_with_the_new_header(old: &str) {
    let mut host = Host::new();
    host.install(old);
    host.start_worker(&["--server", "--", server()]);
    let site = SocketHost::of(host, &[]);
    let mut client = site.connect();
    assert_ne!(text(client.ask(b"L")), "", "both releases have the same loans");
    assert!(text(client.ask(b"t")).ends_with("request 2"));
    drop(client);
    site.stop();
}

/// Sends several callers, because the first one gets its slot through a lease and most later ones through an offer.
fn listeners_pass_tcp_clients_to_workers_of_the_other_release(old: &str) {
    for (worker, listener) in [(old, NEW), (NEW, old)] {
        let mut host = Host::new();
        host.install(worker);
        host.start_broker(&[]);
        let log = host.room().join("access.log");
        host.start_worker(&["--builtin", "whoami", "--access-log", &log.to_string_lossy()]);
        host.install(listener);
        let address = addresses(&["listener"]).remove(0);
        let mut listener = host.zhit(&["listen", &address, "--insecure"]).start();
        listener.wait_for_stderr("is a Hit");
        for _ in 0..5 {
            let mut caller = Client::connect_to(&address);
            caller.choose(&format!("label=/orders\ntrace={TRACE}"));
            assert!(text(caller.ask(b"x")).ends_with("request 1"));
            assert!(text(caller.ask(b"x")).ends_with("request 2"));
        }
        listener.end_by(Signal::TERM).code(0);
        let lines = eventually("a line for each request", || {
            let text = fs::read_to_string(&log).ok()?;
            (text.matches('\n').count() == 10).then_some(text)
        });
        for line in lines.lines() {
            let line: serde_json::Value = serde_json::from_str(line).expect("JSON");
            let has_origin = line["user"].as_str().is_some_and(|origin| origin.contains("127."));
            assert!(
                has_origin && line["trace"] == TRACE && line["label"] == "/orders",
                "{line}"
            );
        }
        host.stop();
    }
}
