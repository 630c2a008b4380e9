//! Whether a worker without a server can start its program (rule Q4).
//!
//! The file shows most causes, so slots look at it before they accept a Hit, and the control thread looks each interval. Other causes,
//! such as a missing dynamic loader, show only in a failed start.

use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tracing::{info, warn};
use zhit_core::protocol::Moment;

use crate::os::Waker;

/// After a failed start whose cause the file does not show, the worker takes a request again after this time.
const TRY_AGAIN_AFTER: Duration = Duration::from_secs(10);

/// The state of the program. All threads of the worker share it.
#[derive(Debug)]
pub struct Program {
    /// Wakes the control thread, which tells the broker.
    waker: Waker,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Why the file cannot be started, at the last look.
    missing: Option<String>,
    /// Why the last start has failed although the file looked right, and when to try again.
    failed: Option<(String, Moment)>,
}

impl State {
    fn cause(&self, now: Moment) -> Option<String> {
        let failed = self.failed.as_ref().filter(|(_, until)| now < *until);
        self.missing.as_ref().or(failed.map(|(cause, _)| cause)).cloned()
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

    /// Records why the file cannot be started; `None`: it looks right. Returns whether the program can start.
    pub(super) fn on_look(&self, now: Moment, missing: Option<String>) -> bool {
        let mut state = self.lock();
        if missing != state.missing {
            if let Some(cause) = &missing {
                warn!("{cause}; until then, requests fail, unless another worker can serve them");
            } else {
                info!("the program can be started again");
            }
            *state = State { missing, failed: None };
            self.waker.wake();
        }
        state.cause(now).is_none()
    }

    /// A start has succeeded, or the worker has another program.
    pub(super) fn forget_failure(&self) {
        if self.lock().failed.take().is_some() {
            self.waker.wake();
        }
    }

    /// A start has failed with this error and this explanation. A lack of memory or processes is not the fault of the program.
    pub(super) fn on_failure(&self, now: Moment, error: &io::Error, cause: &str) {
        let is_other_format = error.raw_os_error() == Some(nix::libc::ENOEXEC);
        if is_other_format || matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied) {
            self.on_own_failure(now, cause);
        }
    }

    /// A start has failed through the program's own fault.
    pub(super) fn on_own_failure(&self, now: Moment, cause: &str) {
        self.lock().failed = Some((cause.to_owned(), now + TRY_AGAIN_AFTER));
        self.waker.wake();
    }

    /// Whether new Hits should go to other workers.
    pub(super) fn is_missing(&self, now: Moment) -> bool {
        self.lock().cause(now).is_some()
    }

    /// The problem, for people. It stays until a start has succeeded.
    pub(super) fn trouble(&self) -> Option<String> {
        self.lock().cause(Moment::ZERO)
    }
}
