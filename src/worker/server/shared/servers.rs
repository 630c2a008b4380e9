//! The handle to the shared state, and its lock. The operations are in the neighbouring files.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use zhit_core::protocol::{Moment, WorkerId};

use super::context::Context;
use super::socket::RefusalToken;
use super::state::State;
use crate::layout::OwnPool;
use crate::os::{Waker, clock};
use crate::sandbox::Sandbox;
use crate::sync;
use crate::worker::crashes::CrashReports;
use crate::worker::process::builds::Builds;
use crate::worker::{FixedOptions, Foreground};

/// The servers of a worker.
pub struct Servers {
    pub(super) context: Arc<Context>,
    /// Wakes the control thread.
    waker: Waker,
    refusal: RefusalToken,
    reports: Arc<CrashReports>,
    /// Set once the worker stops accepting Hits.
    pub(super) is_draining: AtomicBool,
    /// Set during shutdown, when the worker no longer waits for a debugger.
    is_exiting: AtomicBool,
    /// Tests pass their own clock.
    pub(super) clock: fn() -> Moment,
    state: Mutex<State>,
    pub(super) builds: Mutex<Builds>,
}

impl Servers {
    /// Starts without servers. `dir` is for their sockets, and `waker` wakes the control thread.
    ///
    /// # Errors
    /// If the kernel has no random bytes.
    pub fn new(
        dir: PathBuf,
        worker: WorkerId,
        waker: Waker,
        options: &FixedOptions,
        foreground: Option<Arc<Foreground>>,
        sandbox: Option<Arc<Sandbox>>,
        reports: Arc<CrashReports>,
    ) -> Result<Arc<Self>, String> {
        let context = Context {
            dir,
            worker,
            pool: options.pool.clone(),
            host: options.place.host.clone(),
            own_pool: OwnPool::describe(&options.pool, &options.place),
            slots: options.slots,
            processes: options.processes(),
            timing: options.timing,
            client_wait: options.client_wait,
            has_no_deadlines: options.settings.has_no_deadlines(),
            spelling: options.spelling,
            foreground,
            sandbox,
        };
        Self::with_clock(context, waker, reports, clock::now)
    }

    pub(super) fn with_clock(
        context: Context,
        waker: Waker,
        reports: Arc<CrashReports>,
        clock: fn() -> Moment,
    ) -> Result<Arc<Self>, String> {
        let mut refusal = RefusalToken::default();
        getrandom::fill(&mut refusal).map_err(|error| format!("cannot get random bytes: {error}"))?;
        let context = Arc::new(context);
        Ok(Arc::new(Self {
            state: Mutex::new(State::new(Arc::clone(&context))),
            builds: Mutex::default(),
            context,
            waker,
            refusal,
            reports,
            is_draining: AtomicBool::new(false),
            is_exiting: AtomicBool::new(false),
            clock,
        }))
    }

    /// The reports about the servers' crashes.
    pub const fn reports(&self) -> &Arc<CrashReports> {
        &self.reports
    }

    pub(crate) fn context(&self) -> &Context {
        &self.context
    }

    pub(crate) const fn refusal(&self) -> &RefusalToken {
        &self.refusal
    }

    /// The worker is exiting, so a debugger no longer delays anything.
    pub fn exit(&self) {
        self.is_exiting.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_exiting(&self) -> bool {
        self.is_exiting.load(Ordering::Relaxed)
    }

    pub(super) fn read<T>(&self, question: impl FnOnce(&State) -> T) -> T {
        question(&self.lock())
    }

    /// Changes the state. Afterwards, writes the log lines of the change, and wakes the control thread if it has
    /// something to do or to tell the broker.
    pub(super) fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.lock();
        let (result, effects) = state.apply((self.clock)(), change);
        drop(state);
        for line in effects.log {
            line.write();
        }
        if effects.must_wake {
            self.waker.wake();
        }
        result
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        sync::lock(&self.state)
    }
}
