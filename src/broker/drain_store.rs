//! Stores the host's drained state in a file, so that it survives a broker restart.

use std::time::Duration;

use tracing::{info, warn};
use zhit_core::protocol::Moment;
use zhit_core::protocol::message::{Drain, Manage, OperatorOrder};
use zhit_core::text::one_line;

use crate::os::clock;
use crate::runtime::{RuntimeDir, read_drain, store_drain};

pub(super) struct DrainStore {
    dir: RuntimeDir,
    /// The pause between two retries.
    interval: Duration,
    retry_at: Moment,
}

impl DrainStore {
    pub(super) const fn new(dir: RuntimeDir, interval: Duration) -> Self {
        Self {
            dir,
            interval,
            retry_at: Moment::ZERO,
        }
    }

    /// Reads the drain that an earlier broker stored.
    pub(super) fn load(&self) -> Option<Drain> {
        let drain = read_drain(&self.dir).unwrap_or_else(|error| {
            warn!("{error}; assuming that this host is not drained");
            None
        })?;
        let by = one_line(&drain.by);
        warn!("this host gets no new Hits, because {by} has drained it; to end this, run zhit resume");
        Some(drain)
    }

    /// Stores an order to drain or resume.
    pub(super) fn store(&self, order: &Manage) -> Result<(), String> {
        let is_drain = order.order != OperatorOrder::Resume;
        let stored = store_drain(&self.dir, is_drain.then_some(&order.by)).map_err(|error| error.to_string());
        let by = one_line(&order.by);
        match &stored {
            Ok(()) if is_drain => info!("{by} has drained this host"),
            Ok(()) => info!("{by} has resumed this host"),
            Err(why) if is_drain => {
                warn!("{by} has drained this host, but a broker restart would undo the drain: {why}");
            }
            Err(_) => {}
        }
        stored
    }

    /// If `drain` could not be stored, retries once per interval. Returns its new state after a successful retry.
    pub(super) fn retry(&mut self, drain: &Drain) -> Option<Drain> {
        let now = clock::now();
        if drain.store_error.is_empty() || now < self.retry_at {
            return None;
        }
        self.retry_at = now + self.interval;
        store_drain(&self.dir, Some(&drain.by)).ok()?;
        info!("the drain is stored now, so it will survive a broker restart");
        Some(Drain {
            by: drain.by.clone(),
            store_error: String::new(),
        })
    }
}
