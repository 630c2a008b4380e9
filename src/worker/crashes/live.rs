//! Decides whether to read a dying server's stacks from its process rather than from a core file, and reads them.
//!
//! A usable core file is always preferred, because a debugger delays the next server about ten times as long. With
//! `--no-live-stacks`, the only process that is read is a hung one whose core file zhit's own limit would truncate.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use rustix::process::geteuid;
use zhit_core::protocol::Moment;

use super::core_file::{CoreFiles, Dying};
use super::stacks::{self, Subject};
use crate::os::{Waker, clock, signals};
use crate::sync;
use crate::worker::process::info::ProcessInfo;

/// A worker's debuggers may read dying processes for about this many seconds within [`BUDGET_PERIOD`]. They delay the
/// next server, and need memory.
const READING_SECONDS_MAX: usize = 10;
const BUDGET_PERIOD: Duration = Duration::from_secs(60);

const OVER_BUDGET: &str = "zhit has spent its time for reading stacks in the last minute, so see the earlier reports";

/// The recent readings, with one entry for each second that a reading has begun.
#[derive(Debug, Default)]
struct Budget(Vec<Moment>);

impl Budget {
    /// Charges the first second of a reading. Returns false if no time is left.
    fn begin_reading(&mut self, now: Moment) -> bool {
        self.0.retain(|at| now.since(*at) < BUDGET_PERIOD);
        let has_time = self.0.len() < READING_SECONDS_MAX;
        self.0.extend(has_time.then_some(now));
        has_time
    }

    fn on_reading_ended(&mut self, began: Moment, now: Moment) {
        self.0.extend((0..now.since(began).as_secs()).map(|_| now));
    }
}

/// Reads a worker's dying processes.
#[derive(Debug, Default)]
pub(super) struct LiveReader {
    budget: Arc<Mutex<Budget>>,
}

impl LiveReader {
    /// Decides whether to read the stacks of a crashed or hung process before it ends. Ask only once.
    pub(super) fn wants(&self, process: &ProcessInfo, dying: &mut Dying<'_>, core_files: &CoreFiles) -> bool {
        let is_needed = !process.is_sandboxed
            && !core_files.expect(dying)
            && (process.has_live_stacks || dying.exceeds_limit_of_zhit());
        if !is_needed {
            return false;
        }
        let obstacle = if !stacks::has_debugger() {
            stacks::NO_DEBUGGER
        } else if sync::lock(&self.budget).begin_reading(clock::now()) {
            return true;
        } else {
            OVER_BUDGET
        };
        let _ = process.live_stacks.set(Err(obstacle.to_owned()));
        false
    }

    /// Reads the stacks of a stopped process on a new thread, and stores the result in `process`.
    pub(super) fn read(&self, process: &Arc<ProcessInfo>, dying: &Dying<'_>, waker: &Waker) {
        // /proc does not show whether a process of root has used `PR_SET_DUMPABLE`. Assume so unless `zhit.h` has
        // checked.
        let crash = process.crash();
        let may_be_forbidden = crash.is_none_or(|crash| crash.is_in_python) && geteuid().is_root();
        let subject = Subject::Stopped {
            pid: process.pid,
            hides_values: dying.is_forbidden || may_be_forbidden,
            is_overflow: crash.is_some_and(|crash| crash.is_overflow),
        };
        let (budget, info, their_waker) = (Arc::clone(&self.budget), Arc::clone(process), waker.clone());
        let read = move || {
            let began = clock::now();
            let stacks = stacks::read(&subject, None);
            sync::lock(&budget).on_reading_ended(began, clock::now());
            let _ = info.live_stacks.set(stacks);
            their_waker.wake();
        };
        if let Err(error) = signals::spawn("live stacks", read) {
            let _ = process.live_stacks.set(Err(format!("cannot run a debugger: {error}")));
            waker.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readings_get_ten_seconds_in_a_minute() {
        let (mut budget, start) = (Budget::default(), Moment::ZERO);
        assert!(budget.begin_reading(start));
        let now = start + Duration::from_millis(7500);
        budget.on_reading_ended(start, now);
        assert_eq!([(); 3].map(|()| budget.begin_reading(now)), [true, true, false]);
        assert!(budget.begin_reading(now + BUDGET_PERIOD));
    }
}
