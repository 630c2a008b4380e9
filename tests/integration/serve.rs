//! `zhit serve`, which runs a server and its socket with a single command.

mod programs;

use std::assert_matches;
use std::fs;
use std::os::unix::net::UnixDatagram;
use std::path::Path;

use rustix::process::Signal;
use support::cluster::Cluster;
use support::host::{AMPLE, Host, NEVER, Process, Start, eventually};
use support::site::{Client, Reply, server, text};

/// Builds a `zhit serve` command that listens on `NAME/app.sock` and runs the shell script `NAME/server`.
fn command(host: &Host, name: &str, flags: &[&str]) -> Start {
    let [socket, script] = ["app.sock", "server"].map(|file| format!("{}/{name}/{file}", host.room().display()));
    let words = [
        &["serve", "--listen", &socket, "--wait", NEVER],
        flags,
        &["--", "sh", &script],
    ]
    .concat();
    host.zhit(&words).env("ZHIT_LOG", "")
}

/// Replaces the script `NAME/server` atomically, as an editor would. The script runs `commands` and then execs the test
/// server.
fn save(host: &Host, name: &str, commands: &str) {
    let dir = host.room().join(name);
    fs::create_dir_all(&dir).unwrap();
    fs::write(dir.join("new"), format!("{commands}\nexec {}\n", server())).unwrap();
    fs::rename(dir.join("new"), dir.join("server")).unwrap();
}

/// Saves a working server that reports `version` as its version.
fn save_version(host: &Host, name: &str, version: u32) {
    save(host, name, &format!("export ZHIT_PROCESS={version}"));
}

fn serve(host: &Host, name: &str, flags: &[&str]) -> Process {
    let mut serve = command(host, name, flags).start();
    serve.wait_for_stderr("ready on");
    serve
}

fn connect(host: &Host, name: &str) -> Client {
    Client::connect(&host.room().join(name).join("app.sock"))
}

fn version(caller: &mut Client) -> u32 {
    text(caller.ask(b"N")).split(' ').nth(1).unwrap().parse().unwrap()
}

#[test]
fn early_callers_wait_and_ready_is_sent_once_all_processes_work() {
    let host = Host::new();
    save(
        &host,
        "a",
        "[ $ZHIT_PROCESS = 1 ] || until [ -e $ROOM/go ]; do sleep 0.01; done",
    );
    let notify = host.room().join("notify");
    let manager = UnixDatagram::bind(&notify).unwrap();
    manager.set_nonblocking(true).unwrap();
    let message = || {
        let mut bytes = [0; 64];
        let length = manager.recv(&mut bytes).ok()?;
        Some(String::from_utf8_lossy(&bytes[..length]).into_owned())
    };
    let serve = command(&host, "a", &["--processes", "2"])
        .env("NOTIFY_SOCKET", &notify)
        .start();
    let socket = host.room().join("a/app.sock");
    eventually("the socket", || socket.exists().then_some(()));
    assert_eq!(version(&mut connect(&host, "a")), 1);
    assert_eq!(message(), None);
    host.make_file("go");
    assert_eq!(eventually("a message", message), "READY=1\n");
    let log = serve
        .end_by(Signal::TERM)
        .code(0)
        .says("app.sock with 2 processes")
        .stderr;
    assert_eq!(
        log.lines().filter(|line| !line.ends_with("server up")).count(),
        1,
        "{log}"
    );
    assert_eq!(message().as_deref(), Some("STOPPING=1\n"));
    host.stop();
}

#[test]
fn on_shutdown_the_socket_is_removed_first_and_open_hits_finish() {
    let host = Host::new();
    save_version(&host, "a", 7);
    let mut serve = serve(&host, "a", &["--grace", NEVER]);
    let mut caller = connect(&host, "a");
    assert_eq!(version(&mut caller), 7);
    serve.signal(Signal::TERM);
    eventually("the removal of the socket", || {
        (!host.room().join("a/app.sock").exists()).then_some(())
    });
    assert_eq!(version(&mut caller), 7);
    drop(caller);
    serve.wait().code(0);
    host.stop();
}

#[test]
fn a_server_that_cannot_start_at_first_ends_the_command_with_its_output() {
    let host = Host::new();
    save(&host, "a", "echo no licence; exit 3");
    for flags in [&["--processes", "3"][..], &["--reload"]] {
        let log = command(&host, "a", flags)
            .run()
            .code(2)
            .says("exited during startup (exit 3)")
            .stderr;
        assert_eq!(log.matches("no licence").count(), 1, "{log}");
        assert!(!host.room().join("a/app.sock").exists());
    }
    host.stop();
}

#[test(wide("CPU time"))]
fn each_socket_has_its_own_server() {
    let host = Host::new();
    let start = |name, version| {
        save_version(&host, name, version);
        serve(&host, name, &[])
    };
    let (a, b) = (start("a", 1), start("b", 2));
    command(&host, "a", &[])
        .run()
        .code(2)
        .says("another process listens on");
    fs::remove_file(host.room().join("b/app.sock")).unwrap();
    let second_b = start("b", 3);
    for _ in 0..10 {
        assert_eq!(["a", "b"].map(|name| version(&mut connect(&host, name))), [1, 3]);
    }
    for serve in [a, b, second_b] {
        serve.end_by(Signal::TERM).code(0);
    }
    host.stop();
}

#[test]
fn after_a_kill_no_server_is_left_and_the_next_start_takes_the_socket() {
    let host = Host::new();
    save_version(&host, "a", 1);
    let first = serve(&host, "a", &[]);
    let pid = text(connect(&host, "a").ask(b"i"));
    first.end_by(Signal::KILL);
    let runs = || fs::read(Path::new("/proc").join(&pid).join("cmdline")).is_ok_and(|words| !words.is_empty());
    eventually("the end of the server", || (!runs()).then_some(()));
    let second = serve(&host, "a", &[]);
    assert_eq!(version(&mut connect(&host, "a")), 1);
    second.end_by(Signal::TERM).code(0);
    host.stop();
}

#[test]
fn sighup_reloads_the_server() {
    let host = Host::new();
    save_version(&host, "a", 1);
    let mut serve = serve(&host, "a", &[]);
    save_version(&host, "a", 2);
    assert_eq!(version(&mut connect(&host, "a")), 1);
    serve.signal(Signal::HUP);
    eventually("the new version", || {
        (version(&mut connect(&host, "a")) == 2).then_some(())
    });
    serve.end_by(Signal::TERM).code(0);
    host.stop();
}

#[test(wide("CPU time"))]
fn the_first_caller_after_a_change_gets_the_new_code_and_open_hits_keep_the_old_one() {
    let host = Host::new();
    save_version(&host, "a", 1);
    let serve = serve(&host, "a", &["--reload", "--processes", "2"]);
    let mut open = connect(&host, "a");
    assert_eq!(version(&mut open), 1);
    for next in 2..8 {
        save_version(&host, "a", next);
        assert_eq!(version(&mut connect(&host, "a")), next);
    }
    assert_eq!(version(&mut open), 1);
    drop(open);
    serve.end_by(Signal::TERM).code(0);
    host.stop();
}

#[test]
fn broken_code_starts_once_and_callers_get_its_error_until_the_next_change() {
    let host = Host::new();
    save_version(&host, "a", 1);
    let serve = serve(&host, "a", &["--reload"]);
    save(&host, "a", "echo started >> $ROOM/starts; echo bad syntax; exit 1");
    for _ in 0..5 {
        let reply = connect(&host, "a").ask(b"N");
        assert!(
            matches!(reply, Reply::Over(_)) && format!("{reply:?}").contains("bad syntax"),
            "{reply:?}"
        );
    }
    save_version(&host, "a", 2);
    assert_eq!(version(&mut connect(&host, "a")), 2);
    assert_eq!(host.wait_for_file("starts"), "started");
    let log = serve.end_by(Signal::TERM).code(0).stderr;
    assert_eq!(log.matches("waiting for the next change").count(), 1, "{log}");
    host.stop();
}

#[test]
fn a_server_can_broadcast_to_its_private_pool() {
    let host = Host::new();
    save(&host, "a", "");
    let serve = serve(&host, "a", &["--processes", "2", "--broadcast-to-server"]);
    let answers = text(connect(&host, "a").ask(b"AN"));
    assert!(
        answers.contains("process 1") && answers.contains("process 2"),
        "{answers}"
    );
    assert!(host.zhit(&["ping"]).run().code(0).text().contains("app.sock-"));
    serve.end_by(Signal::TERM).code(0);
    host.stop();
}

#[test(wide("CPU time"))]
fn a_reload_names_the_private_pools_that_it_skips() {
    let mut host = Host::new();
    host.start_worker(&[]);
    host.zhit(&["ping", "--wait-ready", NEVER]).run().code(0);
    save_version(&host, "a", 1);
    let serve = serve(&host, "a", &[]);
    let private = eventually("the private pool", || {
        host.pong_now()?.workers.into_iter().find(|worker| worker.is_private)
    });
    let note = format!("skipped the private pool {} on ", private.pool);
    let advice = format!("run zhit reload --pool {}\n", private.pool);
    host.zhit(&["reload"]).run().code(0).says(&note).says(&advice);
    let named = host.zhit(&["reload", "--pool", &private.pool]).run().code(0);
    assert_eq!(
        named.stderr,
        "zhit: reload: alpha/w2 did not compare the interfaces: the new server has not listed its methods\n"
    );
    assert!(
        named.text().ends_with(&format!("({}): on trial\n", private.pool)),
        "{named:?}"
    );
    host.zhit(&["reload", "--pool", "default"]).run().code(0).quiet();
    serve.end_by(Signal::TERM).code(0);
    host.stop();
}

#[test(wide("CPU time"))]
fn other_hosts_can_reach_the_server_only_if_it_has_a_named_pool() {
    let mut cluster = Cluster::with_keys(&["alpha", "beta"]);
    cluster.hosts[1].start_worker(&[]);
    let (alpha, beta) = (&cluster.hosts[0], &cluster.hosts[1]);
    save_version(alpha, "a", 1);
    save_version(alpha, "b", 2);
    let all = [serve(alpha, "a", &[]), serve(alpha, "b", &["--pool", "open"])];
    cluster.wait_until_connected();
    let workers = eventually("an answer of the broker", || alpha.pong_now()).workers;
    let private = &workers.iter().find(|worker| worker.pool != "open").unwrap().pool;
    assert_eq!(version(&mut connect(alpha, "a")), 1);
    let ask = |host: &Host, pool| {
        host.client(&["--pool", pool, "--wait", NEVER, "N"])
            .run()
            .code(0)
            .text()
    };
    assert!(ask(alpha, private).starts_with("process 1"));
    assert!(ask(beta, "open").starts_with("process 2"));
    beta.client(&["--pool", private, "--wait", AMPLE, "N"]).run().code(5);
    for command in [
        &["ping", "alpha"][..],
        &["broadcast", "--all", "--to", "alpha", "--no-strict", "x"],
    ] {
        let seen = beta.zhit(command).run().code(0).text();
        assert!(seen.contains("w2") && !seen.contains("w1"), "{seen}");
    }
    for serve in all {
        serve.end_by(Signal::TERM).code(0);
    }
    cluster.stop();
}

#[test]
fn the_grace_flag_applies_to_open_hits() {
    let host = Host::new();
    save_version(&host, "a", 1);
    let mut serve = command(&host, "a", &["--grace", NEVER]).env("ZHIT_LOG", "info").start();
    serve.wait_for_stderr("ready on");
    let mut caller = connect(&host, "a");
    caller.choose("ttl=1m");
    caller.key();
    serve.signal(Signal::TERM);
    serve.wait_for_stderr("may finish within 1h");
    assert_eq!(version(&mut caller), 1);
    serve.end_by(Signal::INT);
    host.stop();
}

#[test]
fn python_writes_no_cache_that_could_hide_an_edit() {
    let host = Host::new();
    save(&host, "a", "export ZHIT_PROCESS=4$PYTHONDONTWRITEBYTECODE");
    let serve = serve(&host, "a", &["--reload"]);
    assert_eq!(version(&mut connect(&host, "a")), 41);
    serve.end_by(Signal::TERM).code(0);
    host.stop();
}

#[test(wide("real time"))]
fn after_the_first_signal_the_worker_is_not_ready_but_still_serves_its_callers() {
    let host = Host::new();
    save_version(&host, "a", 1);
    let mut serve = serve(&host, "a", &["--grace", NEVER]);
    let (mut open, mut waiting) = (connect(&host, "a"), connect(&host, "a"));
    assert_eq!(version(&mut open), 1);
    waiting.send(b"N");
    host.wait_for("a waiting page", |pong| pong.queued == 1);
    serve.signal(Signal::TERM);
    host.wait_for("the exit", |pong| pong.workers[0].processes.is_exiting);
    host.zhit(&["ping", "--wait-ready", AMPLE]).run().code(5);
    drop(open);
    assert!(text(waiting.reply()).starts_with("process 1"));
    drop(waiting);
    serve.wait().code(0);
    host.stop();
}

#[test]
fn the_module_of_a_class_is_watched() {
    let host = Host::new();
    save_version(&host, "a", 1);
    let dir = host.room().join("a");
    fs::write(dir.join("shop.py"), "1").unwrap();
    let script = r#"cd "$ROOM/a" && exec "$0" serve --listen app.sock --reload -- sh server -m zhit.host "$1""#;
    let command = |class| host.run_program("sh", &["-c", script, env!("CARGO_BIN_EXE_zhit"), class]);
    command("shops:Basket")
        .run()
        .code(2)
        .says("cannot watch the module shops");
    for class in ["shop:Basket", "shop.py:Basket"] {
        let mut serve = command(class).env("ZHIT_LOG", "").start();
        serve.wait_for_stderr("ready on");
        let before = text(connect(&host, "a").ask(b"i"));
        fs::write(dir.join("shop.py"), class).unwrap();
        assert_ne!(text(connect(&host, "a").ask(b"i")), before);
        serve.end_by(Signal::TERM).code(0);
    }
    host.stop();
}

#[test(wide("floods"))]
fn waiting_callers_leave_the_worker_enough_files_to_replace_its_server() {
    let host = Host::new();
    save(&host, "a", "echo \"$LISTEN_PIDFDID.\" >$ROOM/inherited");
    let script = r#"ulimit -n 200; exec "$0" serve --listen "$ROOM/a/app.sock" --wait 1h -- sh "$ROOM/a/server""#;
    let command = host.run_program("sh", &["-c", script, env!("CARGO_BIN_EXE_zhit")]);
    let mut serve = command.env("ZHIT_LOG", "").env("LISTEN_PIDFDID", "7").start();
    serve.wait_for_stderr("ready on");
    assert_eq!(host.wait_for_file("inherited"), ".");
    let mut first = connect(&host, "a");
    version(&mut first);
    let mut waiting: Vec<Client> = (0..250).map(|_| connect(&host, "a")).collect();
    for caller in &mut waiting {
        caller.send(b"N");
    }
    assert_matches!(first.ask(b"x"), Reply::Over(_));
    std::thread::scope(|scope| {
        for mut caller in waiting {
            scope.spawn(move || text(caller.reply()));
        }
    });
    serve.end_by(Signal::TERM).code(0);
    host.stop();
}

#[test]
fn a_server_that_runs_elsewhere_may_start_later() {
    let host = Host::new();
    let [layout, socket, other] = ["layout.yaml", "app.sock", "other.sock"].map(|name| host.room().join(name));
    let pool = format!("{{handler: {{connect: {}}}, slots: 2}}", other.display());
    fs::write(&layout, format!("cluster: default\npools:\n  dll: {pool}\n")).unwrap();
    let other = other.to_str().unwrap();
    for flags in [["--pool", "dll"], ["--connect", other]] {
        let words = [&["serve", "--wait", NEVER], &flags[..], &["--listen"]].concat();
        let command = host.zhit(&words).arg(&socket).env("ZHIT_LAYOUT", &layout);
        let mut serve = command.env("ZHIT_LOG", "").start();
        serve.wait_for_stderr("with the server at");
        let mut caller = Client::connect(&socket);
        caller.send(b"t");
        let server = host.run_program(server(), &[other]).start();
        assert!(text(caller.reply()).ends_with("request 1"));
        drop(caller);
        serve.end_by(Signal::TERM).code(0);
        server.end_by(Signal::KILL);
    }
    host.stop();
}

#[test]
fn a_service_keeps_crash_reports_in_its_state_directory() {
    let host = Host::new();
    save_version(&host, "a", 1);
    let mut serve = command(&host, "a", &[]).env("STATE_DIRECTORY", host.room()).start();
    assert_matches!(
        eventually("the socket", || host
            .room()
            .join("a/app.sock")
            .exists()
            .then(|| connect(&host, "a")))
        .ask(b"x"),
        Reply::Over(_)
    );
    serve.wait_for_stderr(&format!("see the report {}/crashes/", host.room().display()));
    serve.end_by(Signal::TERM).code(0);
    host.stop();
}

#[test]
fn a_bare_port_number_and_a_missing_layout_get_the_right_advice() {
    let host = Host::new();
    let script = r#"cd "$ROOM" && exec "$0" serve --listen 8000 -- false"#;
    let serve = host.run_program("sh", &["-c", script, env!("CARGO_BIN_EXE_zhit")]);
    serve.run().code(2).says("for TCP, write 127.0.0.1:8000");
    let check = host.zhit(&["check", "missing.yaml"]);
    check.run().code(2).says("(os error 2); correct the path");
    host.stop();
}

#[test]
fn another_listener_offers_a_private_pool_only_if_its_flag_names_it() {
    let host = Host::new();
    let own = host.room().join("own.sock");
    let words = ["serve", "--listen", own.to_str().unwrap(), "--per-request", "--", "cat"];
    let mut serve = host.zhit(&words).start();
    serve.wait_for_stderr("ready on");
    let pool = eventually("the pool", || Some(host.pong_now()?.workers.first()?.pool.clone()));
    let ask = |name: &str, flags: &[&str]| {
        let listener = support::site::listen(&host, name, flags);
        let mut client = Client::connect(&host.room().join(name));
        client.choose(&format!("pool={pool}"));
        let reply = client.ask(b"x");
        drop(client);
        listener.end_by(Signal::TERM).code(0);
        reply
    };
    let refusal = ask("shared.sock", &[]);
    assert_matches!(&refusal, Reply::Over(over) if over.code == 7 && over.text.contains("it is private"));
    assert_eq!(text(ask("named.sock", &["--pool", &pool])), "x");
    serve.end_by(Signal::TERM).code(0);
    host.stop();
}
