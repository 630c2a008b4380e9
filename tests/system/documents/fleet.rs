//! Follows `examples/fleet/README.md`, with the faults that make people need it. The shell function comes from that
//! page, and each worker really exits and is replaced.

use std::fs;

use harness::Test;
use rustix::process::{Pid, Signal};
use serde_json::Value;
use support::cluster::Cluster;
use support::host::{AMPLE, Ended, Host, NEVER, Process, eventually, signal, stop_process, try_signal};

use super::{Block, blocks, output};
use crate::{needs, prepared, release};

const GUIDE: &str = include_str!("../../../examples/fleet/README.md");

const THIS_RELEASE: &str = env!("CARGO_BIN_EXE_zhit");

/// The operator's host, and the others in the order of the restart.
const HOSTS: [&str; 4] = ["admin", "replica1", "replica2", "primary"];
const REPLICA1: usize = 1;
const REPLICA2: usize = 2;
const PRIMARY: usize = 3;

/// Stands in for systemd. The file `release` has further arguments for the next worker.
const SUPERVISOR: &str = r#"cd "$ROOM"; trap 'kill $!; wait; exit 0' TERM
    while :; do
        "$@" $(cat release 2>/dev/null) & echo $! >worker
        wait $!
        rm -f worker restarting
    done"#;

/// The workers' command. It fails if its room has the file `full`, and waits while there is a file `slow`.
const RESTART: &str = r#"trap '' TERM; echo "$ZHIT_HOST" >>"$STARTED"; echo $$ >command
    if [ -e full ]; then echo disk full >&2; exit 1; fi
    touch restarting
    while [ -e slow ]; do sleep 0.02; done
    kill "$(cat worker)" && echo ok"#;

type Story = fn(&mut Fleet);

const STORIES: [(&str, Story); 10] = [
    ("the_loop_stops_at_a_bad_release", the_loop_stops_at_a_bad_release),
    ("the_guide_shows_the_real_output", the_guide_shows_the_real_output),
    ("the_first_command_fails", the_first_command_fails),
    ("a_host_is_down_from_the_start", a_host_is_down_from_the_start),
    ("a_host_is_away_between_turns", a_host_is_away_between_turns),
    ("a_host_dies_before_its_turn", a_host_dies_before_its_turn),
    ("a_host_dies_during_its_turn", a_host_dies_during_its_turn),
    ("a_worker_is_replaced_early", a_worker_is_replaced_early),
    ("the_deadline_passes", the_deadline_passes),
    ("the_operator_presses_ctrl_c", the_operator_presses_ctrl_c),
];

pub(super) fn trials() -> Vec<Test> {
    let mut trials = Vec::new();
    for (name, story) in STORIES {
        let run = move |program: &str| {
            let mut fleet = Fleet::new(program);
            story(&mut fleet);
            fleet.cluster.stop();
        };
        let this_release = || needs::check("jq").map(|()| THIS_RELEASE);
        let previous_release = || needs::check("jq").and(release::previous_program().map_err(str::to_owned));
        trials.push(prepared(format!("manual::fleet::{name}"), this_release, run));
        trials.push(prepared(format!("upgrade::fleet::{name}"), previous_release, run));
    }
    trials
}

fn blocks_of_guide(kind: &str) -> impl Iterator<Item = Block> {
    blocks(GUIDE).into_iter().filter(move |block| block.kind == kind)
}

struct Fleet {
    cluster: Cluster,
    /// The program of the brokers and workers. The operator always runs this release.
    program: String,
}

impl Fleet {
    fn new(program: &str) -> Self {
        let mut fleet = Self {
            cluster: Cluster::new(&HOSTS),
            program: program.to_owned(),
        };
        fleet.cluster.hosts.iter_mut().for_each(|host| host.install(program));
        fleet.cluster.hosts[0].start_broker(&[]);
        (1..HOSTS.len()).for_each(|host| fleet.boot(host));
        fleet.wait_until_up();
        fleet
    }

    fn host(&self, host: usize) -> &Host {
        &self.cluster.hosts[host]
    }

    fn boot(&mut self, host: usize) {
        let started = self.host(0).room().join("started");
        let host = &mut self.cluster.hosts[host];
        host.start_broker(&[]);
        let worker = [&self.program, "worker", "--grace", NEVER, "--on-broadcast", RESTART];
        let supervisor = host.run_program("sh", &[&["-c", SUPERVISOR, "supervisor"], &worker[..]].concat());
        host.add_worker(supervisor.env("STARTED", started).start());
    }

    fn pid(&self, host: usize, file: &str) -> u32 {
        self.host(host).wait_for_file(file).parse().expect("a pid")
    }

    /// Stops the broker and the worker together, so that neither reacts to the other's silence.
    fn freeze(&mut self, host: usize) {
        stop_process(Pid::from_raw(self.pid(host, "worker").cast_signed()).expect("a pid"));
        self.cluster.hosts[host].broker().signal(Signal::STOP);
    }

    fn thaw(&mut self, host: usize) {
        self.cluster.hosts[host].broker().signal(Signal::CONT);
        signal(self.pid(host, "worker"), Signal::CONT);
    }

    fn cut_power(&mut self, index: usize) {
        self.freeze(index);
        let worker = self.pid(index, "worker");
        let host = &mut self.cluster.hosts[index];
        let mut supervisor = host.take_worker();
        supervisor.signal(Signal::KILL);
        host.take_broker().end_by(Signal::KILL);
        if let Ok(command) = fs::read_to_string(host.room().join("command")) {
            try_signal(command.trim().parse().expect("a pid"), Signal::KILL);
        }
        signal(worker, Signal::KILL);
        supervisor.wait();
        for file in ["worker", "restarting"] {
            _ = fs::remove_file(host.room().join(file));
        }
    }

    fn remove(&self, host: usize, file: &str) {
        fs::remove_file(self.host(host).room().join(file)).expect("the file exists");
    }

    /// Whether the operator's broker reaches this host. Only that broker's patience counts.
    fn reaches(&self, host: usize) -> bool {
        let arguments = ["broadcast", "--dry-run", "--patience", NEVER, "--to", HOSTS[host]];
        self.host(0).run_program(THIS_RELEASE, &arguments).run().code == 0
    }

    fn wait_until_missed(&self, host: usize) {
        eventually("the host to be unreachable", || (!self.reaches(host)).then_some(()));
    }

    /// Waits until all restarts are over, and the operator can reach every host.
    fn wait_until_up(&self) {
        for index in 1..HOSTS.len() {
            let host = self.host(index);
            eventually("the old worker to exit", || {
                (!host.room().join("restarting").exists()).then_some(())
            });
            let pid = self.pid(index, "worker");
            host.wait_for("the new worker", |pong| pong.workers.iter().any(|one| one.pid == pid));
            eventually("the host to be reachable", || self.reaches(index).then_some(()));
        }
    }

    /// Types a command into a shell that has the guide's function. zhit replaces that shell, so it receives signals.
    fn type_in(&self, command: &str) -> Process {
        let function = blocks_of_guide("sh").last().expect("the function").text;
        assert!(function.contains("--batch-wait 30s"), "{function}");
        // Long enough for a restarted worker to appear in its host's list.
        let function = function.replace("--batch-wait 30s", "--batch-wait 1500ms");
        let script = format!("cd \"$ROOM\"; zhit() {{ exec zhit \"$@\"; }}\n{function}{command}");
        self.host(0).run_program("bash", &["-c", &script]).start()
    }

    /// Starts the restart, and returns while this host's command is running. Remove `slow` to let that finish.
    fn restart_until(&self, host: usize, command: &str) -> Process {
        self.host(host).make_file("slow");
        let running = self.type_in(command);
        self.host(host).wait_for_file("command");
        running
    }

    /// Resumes the restart, which must succeed without any other remark.
    #[track_caller]
    fn resume(&self, workers: usize) {
        self.wait_until_up();
        let ended = self.type_in("restart").wait().code(0);
        assert_stderr(&ended, &[&format!("expected {workers} = {workers} ok in 0.0s")]);
        self.wait_until_up();
    }

    /// Checks which hosts have started the command so far, and in which order.
    #[track_caller]
    fn assert_started(&self, expected: &str) {
        let started = fs::read_to_string(self.host(0).room().join("started")).unwrap_or_default();
        assert_eq!(started.split_whitespace().collect::<Vec<_>>().join(" "), expected);
    }

    /// Checks each JSON object so far: the member, its verdict, and which of `asked` and `may_still_run` are true.
    #[track_caller]
    fn assert_logged(&self, expected: &[&str]) {
        let describe = |line: &str| {
            let object: Value = serde_json::from_str(line).expect("JSON");
            let words = ["member", "verdict"].map(|key| object[key].as_str().expect("a string"));
            let flags = ["asked", "may_still_run"].into_iter();
            let flags = flags.filter(|key| object[key].as_bool().expect("a boolean"));
            words.into_iter().chain(flags).collect::<Vec<_>>().join(" ")
        };
        let log = fs::read_to_string(self.host(0).room().join("restart.jsonl")).expect("the log");
        assert_eq!(log.lines().map(describe).collect::<Vec<_>>(), expected);
    }
}

/// Checks that stderr has these lines and no others, by the rules of [`output`].
#[track_caller]
fn assert_stderr(ended: &Ended, lines: &[&str]) {
    let expected = lines.join("\n");
    assert!(
        output::matches(&expected, &ended.stderr, ""),
        "expected:\n{expected}\nstderr:\n{}",
        ended.stderr
    );
}

fn the_guide_shows_the_real_output(fleet: &mut Fleet) {
    let text: String = blocks_of_guide("console").map(|block| block.text).collect();
    let steps: Vec<&str> = text.split("$ ").skip(1).collect();
    let [preview, first, second] = steps[..] else {
        panic!("the guide has other steps: {steps:?}");
    };
    let run = |step: &str, code| {
        let (command, shown) = step.split_once('\n').expect("a command");
        let ended = fleet.type_in(command).wait().code(code);
        let printed = ended.text() + &ended.stderr;
        assert!(output::matches(shown, &printed, ""), "{command}\n{printed}");
        fleet.wait_until_up();
    };
    run(preview, 0);
    fleet.assert_started("");
    fleet.host(REPLICA2).make_file("full");
    run(first, 1);
    fleet.assert_logged(&["replica1/w1 ok asked", "replica2/w1 failed asked", "primary/w1 skipped"]);
    fleet.remove(REPLICA2, "full");
    run(second, 0);
    fleet.assert_started("replica1 replica2 replica2 primary");
}

/// The second replica gets a release whose program cannot run, which its new worker notices only during a request.
fn the_loop_stops_at_a_bad_release(fleet: &mut Fleet) {
    let script = blocks_of_guide("sh").next().expect("the loop").text;
    let script = script
        .replace("--pool app", "--pool default")
        .replace("--call price item=pear", "x");
    let run = || fleet.host(0).run_program("bash", &["-c", &script]).run();
    let program = fleet
        .host(REPLICA2)
        .write_program("app", "755", "#!/bin/sh\nexec ./missing\n");
    fs::write(program.with_file_name("release"), "-- ./app").expect("a file");
    run().code(1).says("./missing");
    fleet.assert_started("replica1 replica2");
    fleet.host(0).client(&["--on", "primary", "x"]).run().code(0);
    fleet.remove(REPLICA2, "release");
    fleet.wait_until_up();
    run().code(0);
    fleet.assert_started("replica1 replica2 replica1 replica2 primary");
}

fn the_first_command_fails(fleet: &mut Fleet) {
    fleet.host(REPLICA1).make_file("full");
    let stderr = [
        "replica1/w1 failed: exit 1: disk full",
        "primary/w1,replica2/w1 skipped",
        "expected 3 = 0 ok + 1 failed + 2 skipped in 0.0s",
    ];
    assert_stderr(&fleet.type_in("restart").wait().code(1), &stderr);
    fleet.assert_logged(&["replica1/w1 failed asked", "replica2/w1 skipped", "primary/w1 skipped"]);
    fleet.remove(REPLICA1, "full");
    fleet.resume(3);
    fleet.assert_started("replica1 replica1 replica2 primary");
}

fn a_host_is_down_from_the_start(fleet: &mut Fleet) {
    fleet.cut_power(REPLICA2);
    let stderr = [
        "primary/w1,replica1/w1 skipped",
        "replica2 unreachable: …",
        "expected 3 = 0 ok + 2 skipped + 1 unreachable in 0.0s",
    ];
    assert_stderr(&fleet.type_in("restart").wait().code(3), &stderr);
    fleet.assert_logged(&["replica2 unreachable", "replica1/w1 skipped", "primary/w1 skipped"]);
    fleet.assert_started("");
    let without = fleet.type_in("restart --except replica2").wait().code(0);
    assert_stderr(&without, &["expected 2 = 2 ok in 0.0s"]);
    fleet.boot(REPLICA2);
    fleet.resume(1);
    fleet.assert_started("replica1 primary replica2");
}

fn a_host_is_away_between_turns(fleet: &mut Fleet) {
    let running = fleet.restart_until(REPLICA1, "restart");
    fleet.freeze(REPLICA2);
    fleet.wait_until_missed(REPLICA2);
    fleet.thaw(REPLICA2);
    eventually("the host to be back", || fleet.reaches(REPLICA2).then_some(()));
    fleet.remove(REPLICA1, "slow");
    assert_stderr(&running.wait().code(0), &["expected 3 = 3 ok in 0.0s"]);
    fleet.assert_logged(&["replica1/w1 ok asked", "replica2/w1 ok asked", "primary/w1 ok asked"]);
    fleet.assert_started("replica1 replica2 primary");
    fleet.wait_until_up();
}

/// The second replica must stay up, however patient the operator is.
fn a_host_dies_before_its_turn(fleet: &mut Fleet) {
    let running = fleet.restart_until(REPLICA1, "restart --patience 1h");
    fleet.cut_power(PRIMARY);
    fleet.wait_until_missed(PRIMARY);
    fleet.remove(REPLICA1, "slow");
    let stderr = [
        "replica2/w1 skipped",
        "primary/w1 unreachable: …",
        "never asked: primary/w1,replica2/w1",
        "expected 3 = 1 ok + 1 skipped + 1 unreachable in 0.0s",
    ];
    assert_stderr(&running.wait().code(3), &stderr);
    fleet.assert_logged(&["replica1/w1 ok asked", "primary/w1 unreachable", "replica2/w1 skipped"]);
    fleet.assert_started("replica1");
    fleet.boot(PRIMARY);
    fleet.resume(2);
    fleet.assert_started("replica1 replica2 primary");
}

fn a_host_dies_during_its_turn(fleet: &mut Fleet) {
    let running = fleet.restart_until(REPLICA2, "restart");
    fleet.cut_power(REPLICA2);
    let stderr = [
        "the command may still run on replica2/w1; to cancel it:",
        "zhit broadcast --cancel …",
        "replica2/w1 unreachable: …",
        "primary/w1 skipped",
        "expected 3 = 1 ok + 1 skipped + 1 unreachable in 0.0s",
    ];
    assert_stderr(&running.wait().code(3), &stderr);
    let lost = "replica2/w1 unreachable asked may_still_run";
    fleet.assert_logged(&["replica1/w1 ok asked", lost, "primary/w1 skipped"]);
    fleet.boot(REPLICA2);
    fleet.resume(1);
    fleet.assert_started("replica1 replica2 primary");
}

/// The successor has never run the command, so resuming must not leave it out.
fn a_worker_is_replaced_early(fleet: &mut Fleet) {
    let running = fleet.restart_until(REPLICA1, "restart");
    let old = fleet.pid(REPLICA2, "worker");
    signal(old, Signal::TERM);
    let host = fleet.host(REPLICA2);
    host.wait_for("the successor", |pong| pong.workers.iter().any(|one| one.pid != old));
    fleet.remove(REPLICA1, "slow");
    running.wait().code(3).says("replica2/w1 left: it exited ");
    fleet.assert_logged(&["replica1/w1 ok asked", "replica2/w1 left", "primary/w1 skipped"]);
    fleet.resume(2);
    let done = fleet.type_in("restart").wait().code(3);
    done.says("no worker matches outside --except; to see");
    fleet.assert_started("replica1 replica2 primary");
}

fn the_deadline_passes(fleet: &mut Fleet) {
    let running = fleet.restart_until(REPLICA1, &format!("restart --timeout {AMPLE}"));
    resume_after_interruption(fleet, &running.wait().code(124));
}

fn the_operator_presses_ctrl_c(fleet: &mut Fleet) {
    let running = fleet.restart_until(REPLICA1, "restart");
    resume_after_interruption(fleet, &running.end_by(Signal::INT).died_by(Signal::INT));
}

/// The first command outlives the broadcast, and then restarts its worker.
fn resume_after_interruption(fleet: &Fleet, ended: &Ended) {
    let stderr = [
        "the command may still run on replica1/w1; to cancel it:",
        "zhit broadcast --cancel …",
        "outstanding: primary/w1,replica[1-2]/w1",
        "never asked: primary/w1,replica2/w1",
        "expected 3 = 0 ok + 3 outstanding in 0.0s",
    ];
    assert_stderr(ended, &stderr);
    let running = "replica1/w1 outstanding asked may_still_run";
    fleet.assert_logged(&[running, "replica2/w1 outstanding", "primary/w1 outstanding"]);
    fleet.remove(REPLICA1, "slow");
    fleet.resume(2);
    fleet.assert_started("replica1 replica2 primary");
}
