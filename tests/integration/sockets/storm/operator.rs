//! Simulates an operator who drains, reloads and resumes one host after another while the callers keep running.

use std::assert_matches;
use std::time::Duration;

use support::host::{Ended, Host, Process, eventually, while_changing};
use zhit::os::clock;

/// The commands to run on each host, in order. A drained host gets no Hits, so the reload does not wait for its
/// servers' trial.
const COMMANDS: [&str; 3] = ["drain", "reload", "resume"];

/// The longest `--wait` of any command. Commands print nothing while they wait.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// What `zhit ping` prints if a server on trial has failed its Hit and must wait a grace period for the next one.
const TRIAL_WAITS: &str = "and served none, so it gets one Hit every";

pub(super) struct Operator {
    names: &'static [&'static str],
    /// Whether every command must succeed. Commands may fail while processes are being killed.
    is_strict: bool,
    running: Option<Process>,
    /// The number of commands that have finished.
    ended: usize,
    /// How often each of [`COMMANDS`] has succeeded.
    succeeded: [usize; 3],
}

impl Operator {
    pub(super) const fn new(names: &'static [&'static str], is_strict: bool) -> Self {
        Self {
            names,
            is_strict,
            running: None,
            ended: 0,
            succeeded: [0; 3],
        }
    }

    /// Whether each command has succeeded at least as many times as there are hosts.
    pub(super) fn has_done_all(&self) -> bool {
        self.succeeded.iter().all(|count| *count >= self.names.len())
    }

    /// Starts the next command on `desk`, the operator's machine, if the previous one has finished.
    pub(super) fn go_on(&mut self, desk: &Host) {
        if self.running.as_mut().is_some_and(Process::is_running) {
            return;
        }
        self.wait_for_command();
        let host = self.names[self.ended / COMMANDS.len() % self.names.len()];
        let wait = if self.is_strict { "60s" } else { "3s" };
        let command = match COMMANDS[self.ended % COMMANDS.len()] {
            "resume" => desk.zhit(&["resume", host]),
            command => desk.zhit(&[command, host, "--wait", wait]),
        };
        self.running = Some(command.start());
    }

    /// Waits for the last command, resumes every host, and waits until all are healthy. Call this after the last fault,
    /// while the callers are still running.
    pub(super) fn finish(mut self, desk: &Host) {
        self.wait_for_command();
        eprintln!(
            "of {} commands, these have succeeded: {COMMANDS:?} {:?}",
            self.ended, self.succeeded
        );
        for host in self.names {
            // The exit code is 3 if a server on trial failed its first Hit, or if a server was killed soon after
            // starting.
            let ready = desk.zhit(&["ping", host, "--wait-ready", "60s"]).run();
            assert_matches!(ready.code, 0 | 3, "{}", ready.stderr);
            desk.zhit(&["resume", host]).run().code(0);
        }
        // Kills can make a worker refuse a version, and its old servers then stay awake until another version passes
        // its trial. So reload once more.
        if !self.is_strict {
            wait_for_end(desk.zhit(&["reload", "--all", "--wait", "60s"]).start()).code(0);
        }
        eventually("hosts without trouble", || {
            if self.is_strict {
                self.repeat_failed_trials(desk);
            }
            (desk.zhit(&["ping"]).run().code == 0).then_some(())
        });
    }

    /// Reloads hosts on which a new server's trial is stuck. Some callers fail on purpose. A server that fails its
    /// trial Hit waits one grace period for the next, and in the calm storm the grace period never expires.
    fn repeat_failed_trials(&self, desk: &Host) {
        for host in self.names {
            if desk.zhit(&["ping", host]).run().text().contains(TRIAL_WAITS) {
                eprintln!("reloading {host} again, because its trial has failed");
                wait_for_end(desk.zhit(&["reload", host, "--wait", "60s"]).start()).code(0);
            }
        }
    }

    fn wait_for_command(&mut self) {
        let Some(command) = self.running.take() else { return };
        let mut ended = wait_for_end(command);
        if self.is_strict {
            ended = ended.code(0);
        }
        let at = self.ended % COMMANDS.len();
        let has_succeeded = ended.code == 0;
        self.succeeded[at] += usize::from(has_succeeded);
        // Repeat a failed `resume`, because no host may stay drained.
        self.ended += usize::from(has_succeeded || COMMANDS[at] != "resume");
    }
}

/// Waits for a command to exit, for up to `WAIT_MAX`. A drain can take that long, because it waits for a session's
/// callers and then possibly for the session's ttl.
fn wait_for_end(mut command: Process) -> Ended {
    let until = clock::now() + WAIT_MAX;
    let has_ended = || (!command.is_running()).then_some(());
    while_changing("the end of a command", || clock::now().min(until), has_ended);
    command.wait()
}
