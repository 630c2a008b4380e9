//! Runs workers and clients in containers, where they may have pid 1.

use harness::Test;
use rustix::process::Signal;
use support::host::{Ended, Host, Start};
use support::site::{Client, Reply, listen, text};

use crate::test;

pub(crate) fn trials() -> Vec<Test> {
    vec![
        test(&["containers"], worker_and_client_find_each_other_in_a_container),
        test(
            &["containers"],
            a_client_that_is_process_1_exits_with_the_code_of_the_signal,
        ),
        test(&["containers"], a_worker_that_is_process_1_reaps_orphans),
        test(
            &["containers"],
            workers_in_containers_serve_through_a_broker_that_cannot_see_their_pids,
        ),
        test(
            &["containers"],
            a_broker_replaces_an_elected_broker_that_runs_in_a_container,
        ),
        test(&["containers"], ping_names_the_user_of_a_client_outside_the_container),
        test(
            &["containers"],
            clients_notice_when_the_container_with_the_only_broker_dies,
        ),
    ]
}

/// Runs a script as process 1 of a container.
fn inside(host: &Host, script: &str) -> Ended {
    start_inside(host, script).run()
}

fn start_inside(host: &Host, script: &str) -> Start {
    let unshare = "--user --map-root-user --pid --fork --kill-child --mount-proc sh -c";
    let words: Vec<_> = unshare.split(' ').chain([script]).collect();
    host.run_program("unshare", &words)
        .env("ZHIT", env!("CARGO_BIN_EXE_zhit"))
}

/// The workers' pids mean nothing outside their containers, so the broker must rely on their locks to tell whether they
/// are alive.
fn workers_in_containers_serve_through_a_broker_that_cannot_see_their_pids() {
    let mut host = Host::new();
    host.start_broker(&[]);
    let start = |pool: &str| {
        let worker = "$ZHIT worker --pool POOL -- sh -c 'echo x > $ROOM/POOL; [ $(cat) = now ] || exec sleep 1000' &
            until [ -e $ROOM/stop ]; do sleep 0.05; done; kill $!; wait $!";
        start_inside(&host, &worker.replace("POOL", pool)).start()
    };
    let [first, second] = ["first", "second"].map(start);
    let ask = |pool: &str, text: &str| host.patient_client(&["--pool", pool, text]);
    for pool in ["first", "second", "first"] {
        ask(pool, "now").run().code(0);
        std::fs::remove_file(host.room().join(pool)).expect("the handler has run");
    }
    let [lost, lives] = ["first", "second"].map(|pool| ask(pool, "later").start());
    host.wait_for_file("first");
    host.wait_for_file("second");
    first.end_by(Signal::KILL).died_by(Signal::KILL);
    lost.wait().code(6).says("request 1 ran without a complete answer");
    host.wait_for("the other worker", |pong| {
        pong.workers.len() == 1 && pong.workers[0].busy == 1
    });
    lives.end_by(Signal::TERM);
    host.make_file("stop");
    second.wait().code(0);
    host.stop();
}

/// The elected broker's lock and its state file report different pids, because it runs in another PID namespace.
fn a_broker_replaces_an_elected_broker_that_runs_in_a_container() {
    let mut host = Host::new();
    let script = "$ZHIT worker & until [ -e $ROOM/stop ]; do sleep 0.05; done; kill $!; wait $!";
    let container = start_inside(&host, script).start();
    host.wait_for_slots(1);
    assert!(host.start_broker(&[]).has_said(", started by a worker"));
    host.client(&["x"]).run().code(0).wrote("World\n");
    host.make_file("stop");
    container.wait().code(0);
    host.stop();
}

/// The worker receives the client's connection, but the kernel hides the client's pid from it.
fn ping_names_the_user_of_a_client_outside_the_container() {
    let mut host = Host::new();
    host.start_broker(&[]);
    let worker = start_inside(
        &host,
        "$ZHIT worker --builtin whoami & until [ -e $ROOM/stop ]; do sleep 0.05; done; kill $!; wait $!",
    );
    let worker = worker.start();
    host.wait_for_slots(1);
    let listener = listen(&host, "socket", &[]);
    let mut client = Client::connect(&host.room().join("socket"));
    assert!(text(client.ask(b"x")).ends_with("request 1"));
    let slot = host
        .zhit(&["ping", "--format", "json", "alpha/w1"])
        .run()
        .code(0)
        .text();
    assert!(
        slot.contains(r#""client_pid":null,"client_program":null,"client_uid":0"#),
        "{slot}"
    );
    let slot = host.zhit(&["ping", "alpha/w1"]).run().code(0).text();
    assert!(!slot.contains("pid 0"), "{slot}");
    drop(client);
    listener.end_by(Signal::TERM).code(0);
    host.make_file("stop");
    worker.wait().code(0);
    host.stop();
}

/// The listener cannot watch the worker's process, and no broker is left to report that the worker died.
fn clients_notice_when_the_container_with_the_only_broker_dies() {
    let host = Host::new();
    let script = "exec $ZHIT worker -- sh -c 'echo >$ROOM/runs; exec sleep 1000'";
    let container = start_inside(&host, script).start();
    host.wait_for_slots(1);
    let listener = listen(&host, "socket", &["--timeout", "1h", "--interval", "200ms"]);
    let mut client = Client::connect(&host.room().join("socket"));
    client.send(b"x");
    host.wait_for_file("runs");
    container.end_by(Signal::KILL).died_by(Signal::KILL);
    assert_eq!(client.reply(), Reply::End);
    listener.end_by(Signal::TERM).code(0);
}

fn worker_and_client_find_each_other_in_a_container() {
    let host = Host::new();
    // A container's first processes belong to a session that began outside it, so their session id shows as 0.
    inside(&host, "cut -d' ' -f6 /proc/self/stat").code(0).wrote("0\n");
    let ran = inside(&host, "$ZHIT worker & $ZHIT client a; kill $!; wait $!");
    ran.code(0).wrote("World\n");
    // There is no need to stop the broker, because it dies with its container.
}

/// Process 1 receives only the signals that it handles, so it cannot terminate itself by re-raising one.
fn a_client_that_is_process_1_exits_with_the_code_of_the_signal() {
    let host = Host::new();
    let script = "(while kill -TERM 1; do sleep 0.01; done) & exec $ZHIT client --wait 1m x";
    inside(&host, script).exited(143);
}

fn a_worker_that_is_process_1_reaps_orphans() {
    let host = Host::new();
    let write = |name: &str, script: &str| std::fs::write(host.room().join(name), script).expect("a script");
    write("orphan.sh", "echo $$ > $ROOM/orphan");
    let handler = "(ZHIT_KEEP=1 setsid sh $ROOM/orphan.sh &); until [ -s $ROOM/orphan ]; do sleep 0.01; done; cat";
    write("handler.sh", handler);
    let script = "(
            $ZHIT client --wait 30s x
            until read pid < $ROOM/orphan; do sleep 0.01; done
            while [ -e /proc/$pid ]; do sleep 0.01; done
            kill -TERM 1
        ) 2>/dev/null &
        exec $ZHIT worker -- sh $ROOM/handler.sh";
    inside(&host, script).exited(0).wrote("x\n");
}
