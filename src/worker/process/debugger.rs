//! Tracks debuggers attached to a server process. While one holds the process, all timers for its Hits are paused.
//!
//! Slots check here before they end anything, and share each result. A check takes milliseconds, so never ask while
//! holding the lock on the servers' state.

use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use zhit_core::protocol::{Moment, SlotId};

use crate::os::{Debugged, Stat, family, thread_named};
use crate::sync;

/// How long the result of a check is reused, so that the cost does not grow with the number of slots.
pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(250);

/// How long a result is reused once a deadline has passed. An older result could miss a breakpoint that was hit just
/// before the deadline.
const LAST_LOOK_AGE_MAX: Duration = Duration::from_millis(10);

/// How long a tool may take to report its server's abort and then exit. There is no limit while the tool is holding the
/// server.
const TOOL_REPORT_MAX: Duration = Duration::from_secs(10);

/// A server process, and its debuggers.
#[derive(Debug)]
pub(crate) struct Debugger {
    pid: u32,
    checks: Mutex<DebuggerChecks>,
}

#[derive(Debug, Default)]
struct DebuggerChecks {
    /// Set once the server works, by which time it has started its child processes.
    is_ready: bool,
    started: Vec<u32>,
    /// Whether the server's process is a tool, such as `gdbserver`, that debugs the processes that it has started.
    is_tool: bool,
    /// Set once zhit takes the snapshot of the dying process, which pauses no deadline.
    is_ignored: bool,
    looked_at: Option<Moment>,
    found: Debugged,
    held_at: Option<Moment>,
    /// When SIGABRT was sent to the server running under the tool.
    aborted_at: Option<Moment>,
}

impl Debugger {
    pub(crate) fn new(pid: u32) -> Self {
        let checks = Mutex::default();
        Self { pid, checks }
    }

    fn checks(&self) -> MutexGuard<'_, DebuggerChecks> {
        sync::lock(&self.checks)
    }

    /// The server works.
    pub(crate) fn on_accept_test_passed(&self) {
        let mut checks = self.checks();
        checks.is_ready = true;
        checks.find_started(self.pid);
    }

    /// Makes all later checks find no debugger.
    pub(crate) fn ignore(&self) {
        self.checks().is_ignored = true;
    }

    /// Checks whether the server is being debugged.
    pub(crate) fn look(&self, now: Moment) -> Debugged {
        self.look_unless_newer(now, LOOK_EVERY)
    }

    fn look_unless_newer(&self, now: Moment, age_max: Duration) -> Debugged {
        let checks = &mut *self.checks();
        if checks.is_ignored {
            return Debugged::No;
        }
        // Checking a held server is slow, and a stale "held" result is harmless because it never causes anything to be
        // ended.
        let age_max = if checks.found == Debugged::Held {
            LOOK_EVERY
        } else {
            age_max
        };
        if checks.looked_at.is_none_or(|at| now.since(at) >= age_max) {
            checks.looked_at = Some(now);
            if !checks.is_ready {
                checks.find_started(self.pid);
            }
            checks.found = Debugged::of(&[&[self.pid], &*checks.started].concat());
            if checks.found == Debugged::Held {
                checks.held_at = Some(now);
            }
        }
        checks.found
    }

    /// When a debugger last held the server, according to this check and all earlier ones.
    pub(crate) fn held_at(&self, now: Moment) -> Option<Moment> {
        self.look_unless_newer(now, LAST_LOOK_AGE_MAX);
        self.checks().held_at
    }

    /// Whether the process had children when the server became ready, as a wrapper does.
    pub(crate) fn has_children(&self) -> bool {
        !self.checks().started.is_empty()
    }

    /// Whether the worker started the server under a debugger. A second instance would need the same port or terminal.
    pub(crate) fn is_tool(&self) -> bool {
        self.checks().is_tool
    }

    /// Sends SIGABRT to the server that a tool has started, so that the tool can show where `slot` hangs. Returns false
    /// if there is no such server.
    pub(crate) fn abort_below_tool(&self, slot: Option<SlotId>, now: Moment) -> bool {
        let is_traced = |pid: u32| Debugged::of(&[pid]) != Debugged::No;
        if !self.is_tool() || is_traced(self.pid) {
            return false;
        }
        let mut traced = family::started_by(self.pid);
        traced.retain(|pid| is_traced(*pid));
        let is_sent = if let Some(target) = Self::abort_target(&traced, slot)
            && let Ok(target) = i32::try_from(target)
            && let Some(target) = Pid::from_raw(target)
        {
            kill_process(target, Signal::ABORT).is_ok()
        } else {
            false
        };
        self.checks().aborted_at = is_sent.then_some(now);
        is_sent
    }

    /// The id to send SIGABRT to: the slot's thread, or else the topmost of the `traced` processes.
    fn abort_target(traced: &[u32], slot: Option<SlotId>) -> Option<u32> {
        // Signal the slot's thread if possible: gdb shows the thread that receives the signal, and kill(2) prefers the
        // thread whose id it is given. If the Hit runs on the main thread, no thread is named after the slot.
        if let Some(slot) = slot
            && let Some(thread) = traced.iter().find_map(|pid| thread_named(*pid, &slot.to_string()))
        {
            return Some(thread);
        }
        for &pid in traced {
            if let Some(stat) = Stat::of(pid)
                && !traced.contains(&stat.parent)
            {
                return Some(pid);
            }
        }
        None
    }

    /// Whether SIGABRT was sent to the server running under a tool.
    pub(crate) fn has_aborted(&self) -> bool {
        self.checks().aborted_at.is_some()
    }

    /// Whether the tool still has time to report the abort.
    pub(crate) fn is_reporting(&self, now: Moment) -> bool {
        self.checks()
            .aborted_at
            .is_some_and(|at| now.since(at) < TOOL_REPORT_MAX)
    }

    /// The server's process and thread with this name.
    pub(crate) fn thread_named(&self, name: &str) -> Option<(u32, u32)> {
        let all = [&[self.pid], &*self.checks().started].concat();
        all.into_iter().find_map(|pid| Some((pid, thread_named(pid, name)?)))
    }
}

impl DebuggerChecks {
    /// Finds the processes that the server's process has started.
    fn find_started(&mut self, pid: u32) {
        self.started = family::started_by(pid);
        self.is_tool = Debugged::of(&self.started) != Debugged::No;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_share_a_look_but_a_deadline_gets_a_new_one() {
        let debugger = Debugger::new(std::process::id());
        let (first, deadline) = (Moment::ZERO, Moment::ZERO + LOOK_EVERY / 2);
        debugger.look(first);
        debugger.look(deadline);
        assert_eq!(debugger.checks().looked_at, Some(first));
        assert_eq!(debugger.held_at(deadline), None);
        assert_eq!(debugger.checks().looked_at, Some(deadline));
        debugger.held_at(deadline + LAST_LOOK_AGE_MAX / 2);
        assert_eq!(debugger.checks().looked_at, Some(deadline), "for the next slot");
    }
}
