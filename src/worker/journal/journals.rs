//! The destinations that all of a worker's journals share.

use std::sync::{Arc, Mutex, MutexGuard};

use zhit_core::protocol::message::Work;

use super::access_log::AccessLog;
use super::recorder::Recorder;
use crate::sync;
use crate::worker::health::SharedHealth;
use crate::worker::options::FixedOptions;

/// The counts, the health, the access log and the recorder of a worker.
pub(in crate::worker) struct Journals {
    /// `None` if Hits are not recorded.
    pub(in crate::worker) recorder: Option<Arc<Recorder>>,
    /// `None` if requests are not logged.
    pub(in crate::worker) access_log: Option<AccessLog>,
    pub(super) health: Arc<SharedHealth>,
    /// The totals of all slots, except the number of Hits, which the state file counts.
    work: Mutex<Work>,
}

impl Journals {
    /// Opens the files that the options name.
    pub(in crate::worker) fn start(options: &FixedOptions, health: Arc<SharedHealth>) -> Result<Arc<Self>, String> {
        Ok(Arc::new(Self {
            recorder: Recorder::start(options)?,
            access_log: AccessLog::start(options)?,
            health,
            work: Mutex::default(),
        }))
    }

    /// Locks the totals of all slots. All slots share this lock, so hold it only long enough to add a few numbers.
    pub(in crate::worker) fn work(&self) -> MutexGuard<'_, Work> {
        sync::lock(&self.work)
    }
}
