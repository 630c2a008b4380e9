//! The state that all clients share, and that each one needs during its turn.

use std::os::fd::BorrowedFd;
use std::time::Duration;

use zhit_core::protocol::message::{Opened, ProcessIdentity};
use zhit_core::protocol::{Moment, WorkerInstance};
use zhit_core::session::Config;

use super::backlogs::Backlogs;
use super::brokers::SharedBrokers;
use super::counts::{Hits, Readers};
use super::lasting_hits::LastingHits;
use super::offers::Offers;
use super::options::ListenOptions;
use super::passed;
use super::refusals::Refusals;
use super::workers::WatchedWorkers;
use crate::net::Context;
use crate::os::this_process;
use crate::runtime::RuntimeDir;
use crate::term::exit::Failure;

pub(super) struct Shared<'a> {
    pub(super) options: &'a ListenOptions,
    /// The identity of this process. A Hit ends when this process exits, unless its connection was passed to the slot.
    pub(super) process: Option<ProcessIdentity>,
    pub(super) brokers: SharedBrokers<'a>,
    /// Whether slots of this host can answer this process directly.
    pub(super) hears_slots: bool,
    pub(super) hits: Hits,
    pub(super) offers: Offers,
    pub(super) backlogs: Backlogs,
    pub(super) readers: Readers,
    pub(super) refusals: Refusals,
    pub(super) lasting_hits: LastingHits,
    pub(super) workers: WatchedWorkers<'a>,
    /// Set during shutdown: when to disconnect clients that have sent nothing.
    pub(super) first_byte_until: Option<Moment>,
}

impl<'a> Shared<'a> {
    pub(super) fn new(
        options: &'a ListenOptions,
        dir: &'a RuntimeDir,
        context: &'a Context,
        hears_slots: bool,
    ) -> Result<Self, Failure> {
        Ok(Self {
            options,
            process: this_process(),
            brokers: SharedBrokers::new(options, dir, context)?,
            hears_slots,
            hits: Hits::default(),
            offers: Offers::default(),
            backlogs: Backlogs::default(),
            readers: Readers::default(),
            refusals: Refusals::default(),
            lasting_hits: LastingHits::default(),
            workers: WatchedWorkers::new(dir)?,
            first_byte_until: None,
        })
    }

    /// Passes a connection to a slot that has offered itself. Returns the offer, and the worker if this process can
    /// detect its death.
    pub(super) fn pass_by_offer(
        &mut self,
        now: Moment,
        connection: BorrowedFd<'_>,
        config: &Config,
        waited: Duration,
    ) -> Option<(Opened, Option<WorkerInstance>)> {
        loop {
            let opened = self.offers.take(now, config, |worker| self.hits.load_of(worker))?;
            let handover = passed::handover(&opened, config, waited, self.options);
            if let Ok(worker) = self.offers.pass(now, &opened, connection, &handover, &mut self.workers) {
                return Some((opened, worker));
            }
        }
    }

    /// Whether another Hit would exceed `--limit`.
    pub(super) fn is_full(&self) -> bool {
        let limit = self.options.settings.limit;
        limit.is_some_and(|most| self.hits.total() >= most as usize)
    }
}
