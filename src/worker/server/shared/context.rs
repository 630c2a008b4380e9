//! What the servers need to know about their worker. It never changes.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use zhit_core::fleet::Preload;
use zhit_core::protocol::{Timing, WorkerId};

use crate::layout::{ServerSettings, Spelling};
use crate::os::spawn::BARE_TEMPLATE_VARIABLE;
use crate::sandbox::Sandbox;
use crate::worker::Foreground;

pub(crate) struct Context {
    /// The directory for the servers' sockets.
    pub(crate) dir: PathBuf,
    pub(crate) worker: WorkerId,
    pub(crate) pool: String,
    pub(crate) host: String,
    /// The value of [`OWN_POOL_VARIABLE`](crate::layout::OWN_POOL_VARIABLE).
    pub(crate) own_pool: String,
    pub(crate) slots: u32,
    /// The number of positions in the fleet.
    pub(crate) processes: u32,
    pub(crate) timing: Timing,
    /// How long clients wait for a sleeping server; `None` if that is long enough for any start.
    pub(crate) client_wait: Option<Duration>,
    /// With `--no-deadlines`, the worker waits for its servers indefinitely, as if a debugger held them.
    pub(crate) has_no_deadlines: bool,
    pub(crate) spelling: Spelling,
    pub(crate) foreground: Option<Arc<Foreground>>,
    pub(crate) sandbox: Option<Arc<Sandbox>>,
}

impl Context {
    /// Whether `zhit serve` is exiting.
    pub(super) fn is_ending(&self) -> bool {
        self.foreground.as_ref().is_some_and(|one| one.shutdown_at().is_some())
    }

    /// Whether `zhit serve` has announced that it is ready.
    pub(super) fn was_ready(&self) -> bool {
        self.foreground.as_ref().is_some_and(|one| one.is_ready())
    }

    /// Whether the keeper of a Python pool has started this worker.
    pub(crate) fn has_keeper(&self) -> bool {
        self.foreground.as_ref().is_some_and(|one| one.is_python_pool())
    }

    /// How servers with these settings are forked; `None` if each one starts directly.
    ///
    /// Sandboxed servers get no bare template, because its copies share their addresses and hash seed. Nor does a pool
    /// that may fall asleep, which should then use no memory.
    pub(crate) fn preload(&self, settings: &ServerSettings) -> Option<Preload> {
        let is_bare = !settings.preloads
            && self.has_keeper()
            && self.sandbox.is_none()
            && settings.min_processes != Some(0)
            && std::env::var_os(BARE_TEMPLATE_VARIABLE).is_some();
        (settings.preloads || is_bare).then_some(Preload {
            patience: self.timing.patience,
            is_bare,
        })
    }

    /// Whether the first server with these settings may choose to become a bare template.
    pub(crate) fn offers_bare_template(&self, settings: &ServerSettings) -> bool {
        self.preload(settings).is_some_and(|preload| preload.is_bare)
    }

    /// Whether advice may name the flags of `zhit serve`.
    pub(super) fn has_flags_of_serve(&self) -> bool {
        self.foreground
            .as_ref()
            .is_some_and(|one| one.typed_address().is_some())
    }

    /// Whether a new version gets a single attempt to start instead of a trial. This applies to the first start of
    /// `zhit serve`, and to every start if it watches files.
    pub(super) fn has_one_attempt(&self) -> bool {
        let foreground = self.foreground.as_ref();
        foreground.is_some_and(|one| one.files.is_some() || !one.is_ready())
    }

    /// How long one attempt to connect may delay a loop. A turn may take a quarter of an interval (rule A1), and has
    /// other work to do.
    pub(crate) fn wait_max(&self) -> Duration {
        self.timing.interval / 5
    }
}
