//! The slots that wait for this listener's next clients, because they have served earlier ones (rule O7).

use std::collections::BTreeMap;
use std::os::fd::{AsFd as _, OwnedFd};

use rustix::event::epoll;

use super::guest::Guest;
use super::shared::Shared;
use crate::protocol::limits::OFFER_MAX;
use crate::protocol::message::Opened;
use crate::protocol::route::handover_path;
use crate::protocol::{Moment, WorkerId};
use crate::session::Config;
use crate::sockets::handover::{self, Handover};

/// More slots seldom wait at the same time. A slot that is forgotten here soon stops waiting.
const OFFERS_MAX: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Offers {
    /// The answers of these slots, the newest last, with the time when they arrived.
    waiting: Vec<(Moment, Opened)>,
    /// The workers that have offered slots, with their pools.
    workers: BTreeMap<WorkerId, String>,
}

impl Offers {
    pub(super) fn add(&mut self, now: Moment, opened: Opened) {
        let pool = opened
            .offer
            .as_ref()
            .map(|offer| (opened.slot.worker, offer.pool.clone()));
        self.workers.extend(pool);
        self.waiting.retain(|(_, other)| other.slot != opened.slot);
        if self.waiting.len() >= OFFERS_MAX {
            self.waiting.remove(0);
        }
        self.waiting.push((now, opened));
    }

    /// Takes an offer for a client with these options: the newest one of the worker with the lowest `load`. If that worker is busy and
    /// another one may be idle, the broker must choose, so this returns `None`.
    fn take(&mut self, now: Moment, config: &Config, load: impl Fn(WorkerId) -> usize) -> Option<Opened> {
        // Slots with older offers have stopped waiting, or do not run.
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
            // The idle worker may have ended, so forget it. If it gets the client, it offers a slot again.
            self.workers.remove(&idle);
            return None;
        }
        Some(self.waiting.remove(at).1)
    }
}

impl Shared<'_> {
    /// Passes a client to a slot that waits for it. Returns the connection if there is none.
    pub(super) fn pass_to_waiting_slot(
        &mut self,
        now: Moment,
        (fd, guest): (OwnedFd, Guest),
        config: &Config,
    ) -> Result<(), (OwnedFd, Guest)> {
        while let Some(opened) = self.offers.take(now, config, |worker| self.hits.load_of(worker)) {
            let handover = Handover {
                hit: opened.hit,
                framing: self.options.framing,
                idle_max: self.options.idle,
                label: config.label.clone(),
            };
            let worker = self.watch_worker(opened.slot.worker);
            let path = opened.endpoints.iter().find_map(|one| handover_path(one));
            // This fails if the slot has got another Hit, or has ended.
            if path.is_some_and(|path| handover::pass(path, fd.as_fd(), &handover).is_ok()) {
                // The slot has a copy of the descriptor, so closing it here would not end the events.
                let _ = epoll::delete(&self.epoll, &fd);
                self.hits.begin_at(now, &opened, (fd, guest), config.clone(), worker);
                return Ok(());
            }
        }
        Err((fd, guest))
    }
}
