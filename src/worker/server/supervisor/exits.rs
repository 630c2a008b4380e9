//! Ends the processes of servers, and reports how each one has ended.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rustix::process::Signal;
use tracing::{info, warn};
use zhit_core::diagnosis::Symptom;
use zhit_core::dialogue::with_report;
use zhit_core::fleet::{Event, ServerId};
use zhit_core::protocol::Moment;

use super::{Supervisor, Watched};
use crate::os::{Debugged, clock, is_dumping_core};
use crate::sandbox::explain;
use crate::worker::crashes::{Ending, cause_of_kill, signal_name};
use crate::worker::handler;
use crate::worker::server::supervisor::process::Process;

/// Shortest time between two looks at the program and the directory of a working process, for its crash report.
const PATHS_EVERY: Duration = Duration::from_millis(10);

impl Supervisor {
    pub(super) fn stop(&mut self, id: ServerId) {
        match self.process_mut(id) {
            Some(process) if process.info.owes_stacks() => {
                process.ending = Ending::Aborted;
                process.leader.abort();
            }
            Some(process) => {
                process.ending = process.ending.then(Ending::Asked);
                process.leader.terminate();
            }
            // An address has no process to wait for.
            None => {
                self.watched.remove(&id);
                self.servers.on(id, Event::Failed);
            }
        }
    }

    pub(super) fn abort(&mut self, id: ServerId) {
        let reports = Arc::clone(&self.servers.reports);
        let Some(process) = self.process_mut(id) else { return };
        process.ending = Ending::Aborted;
        let slot = reports.slot_of(&process.info);
        if !process.info.debugger.abort_below_tool(slot, clock::now()) {
            process.leader.abort();
        }
    }

    pub(super) fn kill(&mut self, id: ServerId) {
        let Some(Process { leader, ending, .. }) = self.process_mut(id) else {
            return;
        };
        if *ending != Ending::Aborted {
            warn!("the server (pid {}) did not end within the grace: killed", leader.pid());
        }
        *ending = ending.then(Ending::Killed);
        leader.signal(Signal::KILL);
    }

    /// Whether a debugger is attached. A tool that has itself started the server must end with it, unless it holds the server
    /// now, or reports its abort. An exiting worker waits for no debugger, except for its own one, which reads the stacks of a
    /// hung server.
    pub(super) fn must_not_end(&self, id: ServerId) -> bool {
        let Some(Process { info, .. }) = self.process(id) else {
            return false;
        };
        let is_debugged = || match info.debugger.look(clock::now()) {
            _ if info.debugger.is_reporting(clock::now()) => true,
            Debugged::No => false,
            Debugged::Attached => !info.debugger.is_tool(),
            Debugged::Held => true,
        };
        info.is_being_read() || is_dumping_core(info.pid) || (!self.servers.is_exiting() && is_debugged())
    }

    /// Logs the output of the processes, and removes ended ones.
    pub(super) fn remove_ended(&mut self, now: Moment) {
        let mut ended = Vec::new();
        let servers = &self.servers;
        let is_due = now >= self.paths_at;
        if is_due {
            self.paths_at = now + PATHS_EVERY;
        }
        for (&id, Watched { process, probe, .. }) in &mut self.watched {
            let Some(process) = process else { continue };
            let exit = process.exit();
            process.pass_on_output(exit.is_some(), servers);
            let Process {
                leader,
                output,
                program,
                start_lines,
                info,
                ..
            } = process;
            let pid = info.pid;
            if is_due || probe.is_some() {
                program.update(pid);
            }
            if let Some(exit) = exit {
                let is_for_client = info.is_killed_for_client.load(Ordering::Acquire);
                if is_for_client {
                    process.ending = process.ending.then(Ending::Killed);
                }
                let is_killed = signal_name(exit.status) == Some("SIGKILL") && process.ending == Ending::No;
                let cause = is_killed.then(|| cause_of_kill(process.memory_bytes));
                let report = servers
                    .reports
                    .on_end(info, exit, program, process.ending, cause.as_deref());
                let cause = cause.or_else(|| handler::cause_of_sigsys(exit.status, info.is_sandboxed));
                let cause = cause.map(|cause| format!(": {cause}")).unwrap_or_default();
                (servers.lock().history).on_end(clock::now(), info, exit.status, process.ending, report.as_deref());
                let how = match process.ending {
                    Ending::Aborted => {
                        format!("the server (pid {pid}) was killed, because it did not end its Hit in time")
                    }
                    Ending::TooLarge(excess) => format!("the server (pid {pid}) {excess}"),
                    _ if is_for_client => {
                        format!("the server (pid {pid}) was killed, because a client has stopped its request")
                    }
                    _ => format!("the server (pid {pid}) has ended ({}){cause}", exit.status),
                };
                let has_failed = process.ending == Ending::No && start_lines.is_none() && cause.is_empty();
                let how = explain(servers.context.sandbox.as_ref().filter(|_| has_failed), how);
                let how = with_report(how, report.as_deref());
                let is_unasked = matches!(process.ending, Ending::No | Ending::TooLarge(_));
                if report.is_some() || (is_unasked && start_lines.is_none()) {
                    warn!("{how}");
                } else {
                    info!("{how}");
                }
                info.end.get_or_init(|| (exit.status, how));
                let pipe = output.outlet.fd();
                leader.kill_group_and_reap(pipe.as_slice());
                let symptom = match process.ending {
                    Ending::TooLarge(excess) => Symptom::TooLarge { limit: excess.limit() },
                    _ => Symptom::Exited(exit.status),
                };
                ended.push((id, symptom));
            }
        }
        for (id, symptom) in ended {
            self.watched.remove(&id);
            self.servers.treat(id, None, symptom);
        }
    }
}
