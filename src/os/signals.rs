//! Handles signals: the main thread receives them, and a [`Stop`] passes them to the threads of a role.
//!
//! All other threads block signals, so their system calls are never interrupted. The first SIGINT, SIGTERM or SIGHUP
//! asks the role to finish, and the second stops it immediately. For servers without a terminal, SIGHUP means "reload
//! the layout". SIGPIPE only makes the write fail. All other signals keep their default action.
//!
//! The main thread starts no processes. If this process is PID 1 of a container, all of the main thread's children are
//! therefore orphans, and it reaps them.

use std::fs::File;
use std::io;
use std::panic::{self, AssertUnwindSafe};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, mpsc};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use nix::sys::signal::{SigSet, SigmaskHow, Signal};
use rustix::process::{DumpableBehavior, WaitOptions, set_dumpable_behavior};
use signal_hook::consts::{SIGCHLD, SIGHUP, SIGINT, SIGPIPE, SIGTERM};
use signal_hook::iterator::exfiltrator::WithOrigin;
use signal_hook::iterator::{Handle, SignalsInfo};
use signal_hook::low_level::siginfo::{Cause, Origin};
use zhit_core::protocol::Moment;

use super::status::Status;
use crate::os::{Waker, clock};
use crate::sync;

/// Signal handlers are installed only after this delay. Most clients have exited by then, and avoid the cost.
const HANDLE_AFTER: Duration = Duration::from_millis(3);

/// How long a role may take after the second signal to kill its processes and remove its files.
const STOP_TIMEOUT: Duration = Duration::from_millis(200);

/// The same signal within this time counts once: timeout(1), for example, signals first the process and then its group.
const REPEAT_WITHIN: Duration = Duration::from_millis(50);

/// PID 1, which inherits all orphans and can be terminated only by signals that it handles.
const INIT: u32 = 1;

/// `__WNOTHREAD` of wait(2): only children of the calling thread.
const OWN_CHILDREN: WaitOptions = WaitOptions::from_bits_retain(0x2000_0000);

/// The signals with handlers. A thread that does not block them can be interrupted.
const HANDLED: [Signal; 4] = [Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP, Signal::SIGCHLD];

/// Held from the start of a role until the signal handlers are installed. Until then, a signal would kill the process
/// if any thread unblocked it.
static WITHOUT_HANDLERS: Mutex<()> = Mutex::new(());

/// Set if this process handles SIGHUP although it was started with that signal ignored.
static OVERRIDES_NOHUP: AtomicBool = AtomicBool::new(false);

/// Whether a new process must be made to ignore SIGHUP, which it would have inherited if zhit did not handle the
/// signal. This only reads an atomic, so a child may call it before its exec.
pub(super) fn overrides_nohup() -> bool {
    OVERRIDES_NOHUP.load(Ordering::Acquire)
}

/// Blocks these signals in this thread, and returns the previous signal mask.
fn block_handled() -> io::Result<SigSet> {
    let handled: SigSet = HANDLED.into_iter().collect();
    Ok(handled.thread_swap_mask(SigmaskHow::SIG_BLOCK)?)
}

/// The effect of SIGHUP on a role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hangup {
    /// The terminal was closed: finish.
    End,
    /// Reload the layout, even under `nohup`.
    Reload,
    /// Request a reload, which the role passes on to its command.
    Forward,
}

impl Hangup {
    /// For a broker or worker: finish if the process has a controlling terminal, and otherwise reload the layout.
    pub fn of_server() -> Self {
        // /dev/tty can only be opened by processes with a controlling terminal (tty(4)).
        if File::open("/dev/tty").is_ok() {
            Self::End
        } else {
            Self::Reload
        }
    }
}

/// Why a role has no result.
#[derive(Debug, thiserror::Error)]
pub enum Unfinished {
    /// The role could not be started.
    #[error("cannot start: {0}")]
    Start(#[from] io::Error),
    /// The role did not exit in time after the second signal. Contains the number of the first signal. The role's
    /// thread is still running, so exit with 128 + n.
    #[error("stopped by signal {0}")]
    Signalled(i32),
}

/// The stop and reload requests that a role has received through signals. They are shared by all of the role's threads.
#[derive(Debug, Default)]
pub struct Stop(Mutex<Requests>);

/// The state behind [`Stop`].
#[derive(Debug, Default)]
struct Requests {
    stage: u8,
    signal: i32,
    /// Set if shutdown began without a signal, so that the first real SIGTERM does not count as a second request.
    expects_sigterm: bool,
    shares_terminal: bool,
    has_reload_request: bool,
    wakers: Vec<Waker>,
}

impl Requests {
    fn wake(&self) {
        self.wakers.iter().for_each(Waker::wake);
    }
}

impl Stop {
    fn requests(&self) -> MutexGuard<'_, Requests> {
        sync::lock(&self.0)
    }

    /// 0: keep running. 1: accept no new work, finish the current work, and deregister. 2: stop immediately.
    pub fn stage(&self) -> u8 {
        self.requests().stage
    }

    /// Number of the first signal; 0: there was none.
    pub fn signal(&self) -> i32 {
        self.requests().signal
    }

    /// Sets whether a command shares this process's terminal. The command also receives Ctrl-C and may survive it, so
    /// this process ignores it.
    pub fn share_terminal(&self, shares: bool) {
        self.requests().shares_terminal = shares;
    }

    /// Returns whether SIGHUP requested a reload of the layout, and clears the request.
    pub fn take_reload(&self) -> bool {
        std::mem::take(&mut self.requests().has_reload_request)
    }

    /// Wakes `waker` at each new stage, and immediately if a signal has already arrived.
    pub fn register(&self, waker: &Waker) {
        let mut requests = self.requests();
        requests.wakers.push(waker.clone());
        if requests.stage > 0 {
            waker.wake();
        }
    }

    /// Advances to the next stage, as if this signal had arrived.
    pub fn raise(&self, signal: i32) {
        let mut requests = self.requests();
        if std::mem::take(&mut requests.expects_sigterm) && signal == SIGTERM {
            return;
        }
        if requests.stage == 0 {
            requests.signal = signal;
        }
        requests.stage = (requests.stage + 1).min(2);
        requests.wake();
    }

    /// Asks the role to finish, as the first SIGTERM does. A real SIGTERM that arrives before or after this call does
    /// not count as a second request.
    pub fn finish(&self) {
        let mut requests = self.requests();
        if requests.stage == 0 {
            requests.stage = 1;
            requests.signal = SIGTERM;
            requests.expects_sigterm = true;
            requests.wake();
        }
    }

    /// Asks the role to reload its layout.
    pub fn reload(&self) {
        let mut requests = self.requests();
        requests.has_reload_request = true;
        requests.wake();
    }

    /// Wakes the role without asking it to stop or reload.
    pub fn wake(&self) {
        self.requests().wake();
    }
}

/// Terminates this process with a signal, from any thread, so that the parent sees the real reason: after Ctrl-C, a
/// shell leaves its loop only if the child was killed by the signal.
///
/// Returns if the signal cannot end the process. This happens to PID 1 of a container.
pub fn end_by_signal(signal: u8) {
    if std::process::id() != INIT {
        // Some of these signals dump core, but there is no crash to examine.
        let _ = set_dumpable_behavior(DumpableBehavior::NotDumpable);
        // This fails for invalid signal numbers.
        let _ = signal_hook::low_level::emulate_default_handler(signal.into());
    }
}

/// Runs a role on its own thread, and handles signals meanwhile. Call it on the main thread, before there is any other
/// thread.
///
/// If the role ends within 200 ms after the second signal, its result still counts.
///
/// # Panics
/// If the role panics.
pub fn run_role<T, F>(name: &str, hangup: Hangup, role: F) -> Result<T, Unfinished>
where
    T: Send + 'static,
    F: FnOnce(Arc<Stop>) -> T + Send + 'static,
{
    // A worker starts a broker as /proc/self/exe, and the kernel would name that process "exe".
    let _ = rustix::thread::set_name(c"zhit");
    // Install a handler for SIGPIPE instead of ignoring it. Programs that we start would inherit an ignored signal,
    // whereas a handler is reset to the default action. Nothing reads the flag.
    signal_hook::flag::register(SIGPIPE, Arc::new(AtomicBool::new(false)))?;
    // Signals that arrive now wait until they are unblocked below.
    let before = block_handled()?;
    let without_handlers = WITHOUT_HANDLERS.lock();
    let stop = Arc::new(Stop::default());
    let (done, result) = mpsc::channel();
    let (lend, waiting) = mpsc::channel::<Handle>();
    let of_role = Arc::clone(&stop);
    spawn(name, move || {
        // Closing the signals ends the main thread's wait, so it reads the result at once.
        let _ = done.send(panic::catch_unwind(AssertUnwindSafe(|| role(of_role))));
        if let Ok(signals) = waiting.recv() {
            signals.close();
        }
    })?;
    if let Ok(result) = result.recv_timeout(HANDLE_AFTER) {
        // A pending Ctrl-C kills this process now, so that a shell leaves its loop too.
        before.thread_set_mask().map_err(io::Error::from)?;
        return result.or_else(|panicked| panic::resume_unwind(panicked));
    }
    let mut signals = SignalsInfo::<WithOrigin>::new(handled_signals(hangup))?;
    drop(without_handlers);
    before.thread_set_mask().map_err(io::Error::from)?;
    let handle = signals.handle();
    let _ = lend.send(handle.clone());
    let mut last = LastSignal::NONE;
    while !handle.is_closed() && stop.stage() < 2 {
        for Origin { signal, cause, .. } in signals.wait() {
            match signal {
                SIGCHLD => while let Ok(Some(_)) = rustix::process::wait(WaitOptions::NOHANG | OWN_CHILDREN) {},
                SIGHUP if hangup != Hangup::End => stop.reload(),
                // Signals from the keyboard are reported as coming from the kernel.
                SIGINT if cause == Cause::Kernel && stop.requests().shares_terminal => {}
                _ if is_another(&mut last, clock::now(), signal) => stop.raise(signal),
                _ => {}
            }
        }
    }
    match result.recv_timeout(STOP_TIMEOUT) {
        Ok(result) => result.or_else(|panicked| panic::resume_unwind(panicked)),
        Err(_) => Err(Unfinished::Signalled(stop.signal())),
    }
}

/// The last signal that counted, and when it arrived.
struct LastSignal {
    signal: i32,
    at: Moment,
}

impl LastSignal {
    /// No signal has the number 0.
    const NONE: Self = Self {
        signal: 0,
        at: Moment::ZERO,
    };
}

/// Whether this is a new signal, and not a repetition of the `last` one.
fn is_another(last: &mut LastSignal, now: Moment, signal: i32) -> bool {
    let is_another = signal != last.signal || now.since(last.at) >= REPEAT_WITHIN;
    if is_another {
        *last = LastSignal { signal, at: now };
    }
    is_another
}

/// Starts a thread with signals blocked. Any threads that it starts inherit the mask.
///
/// # Errors
/// If the system cannot start another thread.
pub fn spawn<T, F>(name: &str, work: F) -> io::Result<JoinHandle<T>>
where
    T: Send + 'static,
    F: FnOnce() -> T + Send + 'static,
{
    // Block the signals before starting the thread, so that it never runs without the mask.
    let before = block_handled()?;
    let thread = thread::Builder::new().name(name.to_owned()).spawn(work);
    before.thread_set_mask()?;
    thread
}

/// Runs `work` with all signals unblocked on this thread. Use it to start processes, which inherit the mask and would
/// otherwise not react to SIGTERM.
///
/// # Errors
/// The errors of `work`.
pub fn unblocked<T>(work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    drop(WITHOUT_HANDLERS.lock());
    let before = SigSet::empty().thread_swap_mask(SigmaskHow::SIG_SETMASK)?;
    let result = work();
    before.thread_set_mask()?;
    result
}

/// Makes the kernel keep the exit statuses of children. If a parent process has set SIGCHLD to "ignored", the kernel
/// discards them.
pub fn keep_exit_statuses() -> io::Result<()> {
    // Any handler has this effect. Nothing reads the flag.
    signal_hook::flag::register(SIGCHLD, Arc::new(AtomicBool::new(false))).map(drop)
}

/// The signals that this process handles. Signals that were ignored at startup stay ignored, because `nohup` and the
/// shell's `&` rely on that. SIGTERM is always handled, so `kill -9` is never necessary. So is a SIGHUP that reloads:
/// without a terminal, only an operator sends it.
fn handled_signals(hangup: Hangup) -> Vec<i32> {
    let ignored = ignored_at_start().unwrap_or(0);
    let is_ignored = |signal: i32| ignored >> (signal - 1) & 1 == 1;
    let mut caught = vec![SIGINT, SIGHUP];
    caught.retain(|signal| !is_ignored(*signal));
    caught.push(SIGTERM);
    if hangup == Hangup::Reload && is_ignored(SIGHUP) {
        OVERRIDES_NOHUP.store(true, Ordering::Release);
        caught.push(SIGHUP);
    }
    if std::process::id() == INIT {
        caught.push(SIGCHLD);
    }
    caught
}

/// The signals that were ignored at the start. Signal n is bit n - 1 (proc(5)).
fn ignored_at_start() -> Option<u64> {
    Status::in_dir("/proc/self")?.mask("SigIgn")?.try_into().ok()
}

#[cfg(test)]
mod tests;
