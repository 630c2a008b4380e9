//! Kills a server or handler that exceeds `--kill-memory`, along with the processes that it started.
//!
//! A single thread measures all of them, so requests pay nothing and the worker's other work cannot delay a kill.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, Weak};
use std::time::Duration;
use std::{fmt, io};

use rustix::process::Signal;
use tracing::warn;
use zhit_core::protocol::Moment;
use zhit_core::text::human::size;

use crate::layout::Spelling;
use crate::os::family::Family;
use crate::os::memory::{Meter, Usage, can_add_up, keep_peak};
use crate::os::{clock, resident_bytes, signal_process, signals, start_ticks};
use crate::sync;

/// The assumed worst-case allocation rate, which requires several threads and huge pages. The guard measures again
/// before a process could use up its headroom at this rate.
const FILLED_BYTES_PER_SECOND: f64 = 24e9;

/// How far a process may exceed its limit at that rate. Without this allowance, a process just below its limit would be
/// measured continuously.
const SLACK_BYTES: u64 = 96 << 20;

/// The maximum time between two measurements.
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// The size at which zhit killed a process, and its limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryExcess {
    bytes: u64,
    limit: u64,
    spelling: Spelling,
}

impl MemoryExcess {
    /// The limit, together with the name of the option that set it.
    pub fn limit(self) -> String {
        format!("{} ({})", self.spelling.name("kill_memory"), size(self.limit))
    }
}

impl fmt::Display for MemoryExcess {
    /// The rest of a sentence that begins with the name of the process.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let size = size(self.bytes);
        let limit = self.limit();
        write!(f, "was killed, because its memory ({size}) exceeded {limit}")
    }
}

/// Enforces the limit of one process, until it is dropped.
#[derive(Debug)]
pub struct MemoryGuard {
    pid: u32,
    start_ticks: Option<u64>,
    family: Family,
    limit: u64,
    spelling: Spelling,
    meter: Mutex<Meter>,
    excess: OnceLock<MemoryExcess>,
}

/// The state that the measuring thread shares with the other threads.
struct Schedule {
    looks: Vec<(Moment, Weak<MemoryGuard>)>,
    has_thread: bool,
    /// The number of kills, and the time of the last one.
    kills: (u64, Option<Moment>),
}

static CHANGED: Condvar = Condvar::new();

fn schedule() -> MutexGuard<'static, Schedule> {
    static SCHEDULE: Mutex<Schedule> = Mutex::new(Schedule {
        looks: Vec::new(),
        has_thread: false,
        kills: (0, None),
    });
    sync::lock(&SCHEDULE)
}

/// How many kills the limit has caused in this process, and when the last one happened.
pub fn memory_kills() -> (u64, Option<Moment>) {
    schedule().kills
}

impl MemoryGuard {
    /// Guards a child that has just started. Fails if the measuring thread cannot be created.
    pub(super) fn start(pid: u32, family: Family, limit: u64, spelling: Spelling) -> io::Result<Arc<Self>> {
        let guard = Arc::new(Self {
            pid,
            start_ticks: start_ticks(pid),
            family,
            limit,
            spelling,
            meter: Mutex::default(),
            excess: OnceLock::new(),
        });
        let mut schedule = schedule();
        if !schedule.has_thread {
            signals::spawn("memory", watch)?;
            schedule.has_thread = true;
            keep_peak();
            warn_of_old_kernel(spelling);
        }
        let due = clock::now() + pause(limit);
        if schedule.looks.iter().all(|(at, _)| *at > due) {
            CHANGED.notify_one();
        }
        schedule.looks.push((due, Arc::downgrade(&guard)));
        Ok(guard)
    }

    /// Why the guard killed the process, if it did.
    pub fn excess(&self) -> Option<MemoryExcess> {
        self.excess.get().copied()
    }

    /// The memory of the processes, as `--max-memory` counts it.
    pub fn resident_bytes(&self) -> u64 {
        resident_bytes(self.roots())
    }

    /// Records that the process became a template, so its children no longer add to its peak.
    pub fn on_template(&self) {
        sync::lock(&self.meter).is_template = true;
    }

    fn roots(&self) -> Vec<u32> {
        self.family.orphans(self.pid).chain([self.pid]).collect()
    }

    /// Measures the processes, and kills them if they exceed the limit. Otherwise returns how many more bytes they may
    /// use.
    pub fn look(&self) -> Option<u64> {
        let mut meter = sync::lock(&self.meter);
        let (bytes, processes) = match meter.measure(&self.roots(), self.limit) {
            Usage::Within(bytes) => return self.excess().is_none().then_some(self.limit - bytes),
            Usage::Exceeded(bytes, processes) => (bytes, processes),
        };
        // The pid may belong to another process by now.
        if start_ticks(self.pid) != self.start_ticks {
            return None;
        }
        let (limit, spelling) = (self.limit, self.spelling);
        if self.excess.set(MemoryExcess { bytes, limit, spelling }).is_ok() {
            let kills = &mut schedule().kills;
            *kills = (kills.0 + 1, Some(clock::now()));
        }
        // Kill parents first, so that no shell proceeds to its next command. The leader's owner kills anything that
        // started in the meantime.
        for (pid, started) in processes {
            signal_process(pid, started, Signal::KILL);
        }
        None
    }
}

fn warn_of_old_kernel(spelling: Spelling) {
    if can_add_up() {
        return;
    }
    let text = format!(
        "{} misses children and shared memory: this kernel does not report their usage, so only the largest process counts; use \
         Linux 5.3 or later, or also limit the service or container",
        spelling.name("kill_memory")
    );
    // `zhit client --local` has no log.
    if tracing::dispatcher::has_been_set() {
        warn!("{text}");
    } else {
        crate::term::note(&format_args!("client: {text}"));
    }
}

/// The delay until the next measurement of processes that may use `room` more bytes.
fn pause(room: u64) -> Duration {
    Duration::from_secs_f64(room.saturating_add(SLACK_BYTES) as f64 / FILLED_BYTES_PER_SECOND).min(PAUSE_MAX)
}

/// The measuring thread's loop.
fn watch() {
    loop {
        let mut waiting = schedule();
        let now = clock::now();
        let due: Vec<_> = waiting.looks.extract_if(.., |(at, _)| *at <= now).collect();
        if due.is_empty() {
            let next = waiting.looks.iter().map(|(at, _)| at.since(now)).min();
            drop(CHANGED.wait_timeout(waiting, next.unwrap_or(Duration::MAX)));
            continue;
        }
        drop(waiting);
        for (_, guard) in due {
            let began_at = clock::now();
            if let Some(room) = guard.upgrade().and_then(|guard| guard.look()) {
                schedule().looks.push((began_at + pause(room), guard));
            }
        }
    }
}
