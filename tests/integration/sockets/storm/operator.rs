//! Maintains one host after another while the callers go on: drains it, reloads it, and resumes it.

use std::time::Duration;

use support::host::{Ended, Host, Process, eventually, while_changing};
use zhit::os::clock;

/// The commands for one host. A drained host gets no Hit, so the reload does not wait for the trial of its servers.
const COMMANDS: [&str; 3] = ["drain", "reload", "resume"];

/// The longest `--wait` of a command. It prints nothing meanwhile.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// `zhit ping` prints this if a trial has failed, and must wait a grace for its next Hit.
const TRIAL_WAITS: &str = "and served none, so it gets one Hit every";

pub(super) struct Operator {
    /// The names of the hosts.
    names: &'static [&'static str],
    /// Whether each command must succeed. While processes are killed, a command may fail.
    is_strict: bool,
    running: Option<Process>,
    /// How many commands have ended.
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

    /// Whether each command has succeeded as often as there are hosts.
    pub(super) fn has_done_all(&self) -> bool {
        self.succeeded.iter().all(|count| *count >= self.names.len())
    }

    /// Starts the next command on `desk` if the last one has ended.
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

    /// Lets the last command end, resumes each host, and waits until all are healthy. Call this when no process is killed any more, and
    /// while the callers go on.
    pub(super) fn finish(mut self, desk: &Host) {
        self.wait_for_command();
        eprintln!(
            "of {} commands, these have succeeded: {COMMANDS:?} {:?}",
            self.ended, self.succeeded
        );
        for host in self.names {
            // The code is 3 if a trial has failed its first caller, or a server was killed soon after its start.
            let ready = desk.zhit(&["ping", host, "--wait-ready", "60s"]).run();
            assert!(matches!(ready.code, 0 | 3), "{}", ready.stderr);
            desk.zhit(&["resume", host]).run().code(0);
        }
        // Kills can make a worker refuse a version. Its old servers then stay awake until another one has passed its trial.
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

    /// Some callers fail on purpose. If a trial gets one of them, it never gets another, because the calm storm's grace is endless.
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
        // A host must not stay drained, so a failed `resume` is repeated.
        self.ended += usize::from(has_succeeded || COMMANDS[at] != "resume");
    }
}

/// Lets a command use its whole `--wait`. A drain waits for the callers of a session, and then perhaps for its ttl.
fn wait_for_end(mut command: Process) -> Ended {
    let until = clock::now() + WAIT_MAX;
    let has_ended = || (!command.is_running()).then_some(());
    while_changing("the end of a command", || clock::now().min(until), has_ended);
    command.wait()
}
