//! Feeds systemd's watchdog (`WatchdogSec=`) for as long as this process's main loops make progress.
//!
//! A separate thread sends the messages, because a loop may rightly wait for longer than the watchdog does. Each loop
//! publishes when its next turn is due, and the thread stays silent while any loop is overdue.

use std::cell::RefCell;
use std::marker::PhantomData;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::thread;
use std::time::Duration;

use tracing::warn;
use zhit_core::protocol::Moment;

use crate::os::{clock, signals};
use crate::sync;

/// The watchdog's timeout in microseconds, and the process that it is meant for (`sd_watchdog_enabled(3)`).
const TIMEOUT_VARIABLE: &str = "WATCHDOG_USEC";
const PID_VARIABLE: &str = "WATCHDOG_PID";

/// Set to 0 by a wrapper that feeds the watchdog from its own health check and then runs `exec zhit`. zhit's messages
/// would hide a failed check.
const SWITCH_VARIABLE: &str = "ZHIT_WATCHDOG";

/// Twice what systemd recommends, so that a listener's successor has time to send its first message.
const MESSAGES_PER_TIMEOUT: u32 = 4;

/// A loop may be late by this many pauses between messages before they stop. Busy loops are often a little late.
const LATE_PAUSES_MAX: u32 = 2;

/// When the next turn of each watched loop is due, in microseconds on the [`clock`].
static LOOPS: Mutex<Vec<Weak<AtomicU64>>> = Mutex::new(Vec::new());

/// Set once another process has taken over the service.
static IS_HANDED_OVER: AtomicBool = AtomicBool::new(false);

thread_local! {
    /// This thread's entry in [`LOOPS`].
    static DUE_AT: RefCell<Option<Arc<AtomicU64>>> = const { RefCell::new(None) };
}

/// Starts the thread that sends the messages, if the service manager expects them from this process.
///
/// # Errors
/// If the system cannot start another thread.
pub fn start() -> Result<(), String> {
    let (Some(timeout), Some(socket)) = (timeout(), super::socket()) else {
        return Ok(());
    };
    let pause = timeout / MESSAGES_PER_TIMEOUT;
    let feed = move || {
        let mut has_failed = false;
        loop {
            thread::park_timeout(pause);
            if IS_HANDED_OVER.load(Ordering::Acquire) {
                return;
            }
            if !makes_progress(clock::now(), pause * LATE_PAUSES_MAX) {
                continue;
            }
            let sent = super::send(&socket, b"WATCHDOG=1\n");
            if let (Err(error), false) = (&sent, has_failed) {
                warn!(%error, "cannot notify the service manager's watchdog");
            }
            has_failed = sent.is_err();
        }
    };
    let started = signals::spawn("watchdog", feed).map(drop);
    started.map_err(|error| format!("cannot start a thread: {error}; raise the limit of processes (ulimit -u)"))
}

/// The watchdog's timeout, if it is meant for this process and the user wants zhit to feed it.
fn timeout() -> Option<Duration> {
    if std::env::var_os(SWITCH_VARIABLE).is_some_and(|switch| switch == "0") {
        return None;
    }
    let micros: u64 = std::env::var(TIMEOUT_VARIABLE).ok()?.parse().ok()?;
    let is_ours = std::env::var_os(PID_VARIABLE).is_none_or(|pid| pid == std::process::id().to_string().as_str());
    (is_ours && micros > 0).then(|| Duration::from_micros(micros))
}

/// Whether there is a watched loop, and none is more than `slack` behind.
fn makes_progress(now: Moment, slack: Duration) -> bool {
    let loops = sync::lock(&LOOPS);
    let running = loops.iter().filter_map(Weak::upgrade);
    let earliest = running.map(|due_at| due_at.load(Ordering::Relaxed)).min();
    earliest.is_some_and(|due_at| now.since(Moment::from_micros(due_at)) <= slack)
}

/// Lets the process of `command` feed this process's watchdog. Its pid is not known yet, and systemd accepts its
/// messages only once it is the service's main process.
pub fn pass_on(command: &mut Command) {
    if timeout().is_some() {
        command.env_remove(PID_VARIABLE);
    }
}

/// Stops the messages, which would otherwise hide a hang of the successor.
pub(super) fn hand_over() {
    IS_HANDED_OVER.store(true, Ordering::Release);
}

/// Until this is dropped, the messages depend on the thread that created it. The thread must wait only in a `Poll`.
pub struct WatchedLoop(PhantomData<*const ()>);

impl WatchedLoop {
    /// Watches the calling thread.
    pub fn of_this_thread() -> Self {
        let due_at = Arc::new(AtomicU64::new(clock::now().as_micros()));
        let mut loops = sync::lock(&LOOPS);
        loops.push(Arc::downgrade(&due_at));
        DUE_AT.set(Some(due_at));
        Self(PhantomData)
    }
}

impl Drop for WatchedLoop {
    fn drop(&mut self) {
        DUE_AT.set(None);
    }
}

/// Runs `wait`, which blocks until `until` at the latest. For a watched thread, that counts as progress.
pub fn while_waiting<T>(until: Option<Moment>, wait: impl FnOnce() -> T) -> T {
    let Some(due_at) = DUE_AT.with_borrow(Clone::clone) else {
        return wait();
    };
    due_at.store(until.map_or(u64::MAX, Moment::as_micros), Ordering::Relaxed);
    let result = wait();
    due_at.store(clock::now().as_micros(), Ordering::Relaxed);
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    const SLACK: Duration = Duration::from_secs(600);
    const HOUR: Duration = Duration::from_secs(3600);

    #[test]
    fn every_watched_loop_must_be_waiting_or_have_turned_recently() {
        let start = clock::now();
        let makes_progress_after = |hours: u32| makes_progress(start + HOUR * hours, SLACK);
        assert!(!makes_progress_after(0), "nothing is watched");
        let _watched = WatchedLoop::of_this_thread();
        assert_eq!([0, 1].map(makes_progress_after), [true, false]);
        while_waiting(Some(start + HOUR), || {
            assert_eq!([1, 2].map(makes_progress_after), [true, false]);
            let other = thread::spawn(move || {
                let _watched = WatchedLoop::of_this_thread();
                makes_progress(start + HOUR, SLACK)
            });
            assert!(!other.join().unwrap(), "one stuck loop stops the messages");
            assert!(makes_progress_after(1), "a loop that has ended does not");
        });
        assert!(!makes_progress_after(1), "the wait is over");
    }
}
