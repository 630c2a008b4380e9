//! Slots that served this listener's earlier clients and now wait for its next ones (rule O7).

use std::collections::BTreeMap;
use std::io;
use std::os::fd::BorrowedFd;
use std::path::PathBuf;

use zhit_core::protocol::limits::OFFER_MAX;
use zhit_core::protocol::message::Opened;
use zhit_core::protocol::route::handover_path;
use zhit_core::protocol::{Moment, SlotId, WorkerId, WorkerInstance};
use zhit_core::session::Config;

use super::workers::WatchedWorkers;
use crate::sockets::handover::{Handover, SlotSender};

/// The maximum number of stored offers. More slots than this rarely wait at the same time, and a slot whose offer is
/// dropped soon stops waiting.
const OFFERS_MAX: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Offers {
    /// The offers with their arrival times, newest last.
    waiting: Vec<(Moment, Opened)>,
    /// The workers that have offered slots, with their pools.
    workers: BTreeMap<WorkerId, String>,
    /// The slots that have received clients since the last [`forget_routes`](Self::forget_routes).
    routes: BTreeMap<SlotId, Route>,
    /// When a client last went to one of these slots.
    pub(super) passed_at: Moment,
}

/// How to reach a slot.
#[derive(Debug)]
struct Route {
    path: PathBuf,
    sender: SlotSender,
    /// The slot's worker, if this process can detect its death.
    worker: Option<WorkerInstance>,
}

impl Offers {
    /// Adds an offer. If there are too many, forgets the oldest one, and returns its pool.
    pub(super) fn add(&mut self, now: Moment, opened: Opened) -> Option<String> {
        if let Some(offer) = &opened.offer {
            self.workers
                .entry(opened.slot.worker)
                .or_default()
                .clone_from(&offer.pool);
        }
        self.forget(opened.slot);
        self.waiting.push((now, opened));
        let (_, oldest) = (self.waiting.len() > OFFERS_MAX).then(|| self.waiting.remove(0))?;
        Some(oldest.offer?.pool)
    }

    /// Forgets the offer of a slot.
    pub(super) fn forget(&mut self, slot: SlotId) {
        self.waiting.retain(|(_, opened)| opened.slot != slot);
    }

    /// Whether a slot of this pool has a current offer.
    pub(super) fn has(&self, now: Moment, pool: &str) -> bool {
        let fresh = self.waiting.iter().filter(|(at, _)| now.since(*at) < OFFER_MAX);
        fresh
            .flat_map(|(_, opened)| &opened.offer)
            .any(|offer| offer.pool == pool)
    }

    /// Closes the connections to slots, so that an idle listener has none.
    pub(super) fn forget_routes(&mut self) {
        self.routes.clear();
    }

    /// Takes an offer for a client with these options, choosing the newest offer from the worker with the lowest
    /// `load`. Returns `None` if that worker is busy and another may be idle, so that the broker chooses instead.
    pub(super) fn take(&mut self, now: Moment, config: &Config, load: impl Fn(WorkerId) -> usize) -> Option<Opened> {
        // Slots with older offers have stopped waiting or are not running.
        self.waiting.retain(|(at, _)| now.since(*at) < OFFER_MAX);
        let timeout_ms = config.timeout_ms();
        let fits = |(_, (_, opened)): &(usize, &(Moment, Opened))| {
            let offer = opened.offer.as_ref();
            offer.is_some_and(|offer| (&offer.pool, offer.timeout_ms) == (&config.pool, timeout_ms))
        };
        let fitting = self.waiting.iter().enumerate().rev().filter(fits);
        let loads = fitting.map(|(at, (_, opened))| (at, load(opened.slot.worker)));
        let (at, least) = loads.min_by_key(|(_, load)| *load)?;
        let is_idle = |(worker, pool): &(&WorkerId, &String)| **pool == config.pool && load(**worker) == 0;
        if least > 0
            && let Some((&idle, _)) = self.workers.iter().find(is_idle)
        {
            // Forget the idle worker, since it may have exited. If it does receive the client, it will offer a slot
            // again.
            self.workers.remove(&idle);
            return None;
        }
        Some(self.waiting.remove(at).1)
    }

    /// Passes a connection to the slot that made this offer. Returns the slot's worker, if this process can detect its
    /// death.
    ///
    /// # Errors
    /// Fails if the slot has taken another Hit or exited, or if no descriptor is free.
    pub(super) fn pass(
        &mut self,
        now: Moment,
        opened: &Opened,
        connection: BorrowedFd<'_>,
        handover: &Handover,
        workers: &mut WatchedWorkers<'_>,
    ) -> io::Result<Option<WorkerInstance>> {
        let path = opened.endpoints.iter().find_map(|one| handover_path(one));
        let path = path.ok_or(io::ErrorKind::NotFound)?;
        // A sender can only reach the process that it originally connected to.
        let is_right = |route: &Route| {
            route.path.as_os_str() == path.as_os_str() && route.worker.is_some_and(|worker| workers.has(worker))
        };
        let route = match self.routes.remove(&opened.slot).filter(is_right) {
            Some(route) => route,
            None => Route {
                worker: workers.watch(opened.slot.worker),
                sender: SlotSender::to(path)?,
                path: path.to_owned(),
            },
        };
        route.sender.pass(connection, handover)?;
        let worker = route.worker;
        if self.routes.len() < OFFERS_MAX {
            self.routes.insert(opened.slot, route);
        }
        self.passed_at = now;
        Ok(worker)
    }
}
