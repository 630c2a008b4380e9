//! Whether a worker without a server can start its program (rule Q4).
//!
//! Most problems are visible in the program file, so slots check it before accepting a Hit, and the control thread checks it every
//! interval. Others, such as a missing dynamic loader, show up only when a start fails. If that start lacked a resource, such as disk
//! space, the control thread probes for it every interval. Exit statuses count only for the module `health`.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tracing::{info, warn};
use zhit_core::protocol::Moment;

use crate::os::Waker;

/// How long the worker waits before accepting another request after a start failed for a reason that is not visible in the file.
const TRY_AGAIN_AFTER: Duration = Duration::from_secs(10);

/// The state of the program, shared by all of the worker's threads.
#[derive(Debug)]
pub struct Program {
    /// Wakes the control thread, which tells the broker.
    waker: Waker,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Why the file could not be started when it was last checked.
    missing: Option<String>,
    /// Why the last start failed although the file looked fine, and when to retry.
    failed: Option<(String, Moment)>,
    /// The resource shortage that made a start fail. Only a probe clears it, which limits the state to two changes per interval when starts
    /// fail intermittently.
    shortage: Option<String>,
}

impl State {
    fn cause(&self, now: Moment) -> Option<String> {
        let failed = self.failed.as_ref().filter(|(_, until)| now < *until);
        let lasting = self.missing.as_ref().or(self.shortage.as_ref());
        lasting.or(failed.map(|(cause, _)| cause)).cloned()
    }
}

impl Program {
    pub(super) fn new(waker: Waker) -> Self {
        Self {
            waker,
            state: Mutex::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records why the file cannot be started, or `None` if it looks fine. Returns whether the program can start.
    pub(super) fn on_look(&self, now: Moment, missing: Option<String>) -> bool {
        let mut state = self.lock();
        if missing != state.missing {
            if let Some(cause) = &missing {
                warn!("{cause}; until then, requests fail, unless another worker can serve them");
            } else {
                info!("the program can be started again");
            }
            state.missing = missing;
            state.failed = None;
            self.waker.wake();
        }
        state.cause(now).is_none()
    }

    /// Call this when a start succeeded or the worker switched to another program.
    pub(super) fn forget_failure(&self) {
        if self.lock().failed.take().is_some() {
            self.waker.wake();
        }
    }

    /// Records that a start failed because the host lacks a resource.
    pub(super) fn on_shortage(&self, cause: &str) {
        let mut state = self.lock();
        if state.shortage.is_none() {
            warn!("{cause}; other workers take the Hits until this one recovers");
            state.shortage = Some(cause.to_owned());
            self.waker.wake();
        }
    }

    pub(super) fn needs_probe(&self) -> bool {
        self.lock().shortage.is_some()
    }

    /// Records the result of a probe: the resource that is still lacking, if any.
    pub(super) fn on_probe(&self, shortage: Option<String>) {
        let mut state = self.lock();
        if shortage.is_none() {
            info!("this worker can start requests again");
        }
        if shortage != state.shortage {
            state.shortage = shortage;
            self.waker.wake();
        }
    }

    /// Records that a start failed because of the program itself.
    pub(super) fn on_own_failure(&self, now: Moment, cause: &str) {
        self.lock().failed = Some((cause.to_owned(), now + TRY_AGAIN_AFTER));
        self.waker.wake();
    }

    /// Whether new Hits should go to other workers.
    pub(super) fn is_missing(&self, now: Moment) -> bool {
        self.lock().cause(now).is_some()
    }

    /// The resource that the host lacks, if any.
    pub(super) fn shortage(&self) -> Option<String> {
        self.lock().shortage.clone()
    }

    /// Like [`trouble`](Self::trouble), but only if the program itself is at fault.
    pub(super) fn fault(&self) -> Option<String> {
        let state = self.lock();
        let failed = state.failed.as_ref().map(|(cause, _)| cause);
        state.missing.as_ref().or(failed).cloned()
    }

    /// Describes the problem for the user. The problem is reported until a start or a probe succeeds.
    pub(super) fn trouble(&self) -> Option<String> {
        self.lock().cause(Moment::ZERO)
    }
}
