//! Dispatches each event to the client that it concerns, and maintains the counts that depend on the clients' phases.

use std::collections::BTreeSet;
use std::os::fd::OwnedFd;
use std::time::Duration;

use bytes::Bytes;
use rustix::event::epoll::EventFlags;
use tracing::warn;
use zhit_core::backlog::SearchProgress;
use zhit_core::passed_connection::Event;
use zhit_core::protocol::message::ClosedReason;
use zhit_core::protocol::{HitKey, Message, Moment};
use zhit_core::wait_limit::{Decision, Standing, WaitLimit};

use super::backlogs;
use super::caller_phase::{CallerPhase, ReturnedConnection};
use super::counts::Hit;
use super::guest::Guest;
use super::newcomer::Newcomer;
use super::passed::PassedHit;
use super::shared::Shared;
use super::table::{Id, Readiness, Table};
use crate::net::KeyPair;
use crate::os::clock;
use crate::term::exit::Failure;

/// Whether the worker in the listener's own process has reported that it is ready.
pub type IsWorkerReady = Box<dyn Fn() -> bool + Send>;

pub(super) struct Clients<'a> {
    pub(super) table: Table<CallerPhase>,
    pub(super) shared: Shared<'a>,
    /// Clients that are held up by a limit, in order of arrival.
    postponed: BTreeSet<Id>,
    pub(super) wait_limit: WaitLimit<Id>,
    /// In `zhit serve`, this says when the pool's first start is over.
    pub(super) is_worker_ready: Option<IsWorkerReady>,
    /// The number of turns that clients have been given.
    #[cfg(test)]
    pub(super) turns: usize,
}

/// The pool that a client is waiting for, and since when.
struct PoolWait {
    pool: String,
    since: Moment,
}

impl<'a> Clients<'a> {
    pub(super) fn new(shared: Shared<'a>) -> Result<Self, Failure> {
        Ok(Self {
            table: Table::new()?,
            wait_limit: WaitLimit::new(shared.options.settings.max_waiting, shared.options.own_slots),
            is_worker_ready: None,
            shared,
            postponed: BTreeSet::new(),
            #[cfg(test)]
            turns: 0,
        })
    }

    /// How many clients the listener serves itself.
    pub(super) fn served(&self) -> usize {
        self.table.len() - self.shared.hits.passed()
    }

    /// The clients whose connections were passed to their slots.
    pub(super) fn passed(&self) -> impl Iterator<Item = (Id, &PassedHit)> {
        self.table.iter().filter_map(|(id, caller)| match caller {
            CallerPhase::Passed(passed) => Some((id, &**passed)),
            _ => None,
        })
    }

    /// Whether the connection of this Hit was passed to its slot.
    pub(super) fn is_passed(&self, key: HitKey) -> bool {
        let client = self.shared.hits.client_of(key).and_then(|id| self.table.get(id));
        matches!(client, Some(CallerPhase::Passed(_)))
    }

    /// Starts serving a client. Its first byte has often arrived already, in which case a slot can take the connection
    /// before it is added to epoll.
    pub(super) fn add(&mut self, now: Moment, connection: OwnedFd, guest: Guest) {
        let caller = CallerPhase::New(Newcomer::new(now, connection, guest, self.shared.options));
        let id = self.table.new_id();
        let next = caller.turn(now, &mut self.shared);
        self.store(id, None, None, next);
    }

    /// Applies `step` to a client and stores the resulting phase.
    fn change(&mut self, id: Id, step: impl FnOnce(CallerPhase, Moment, &mut Shared<'a>) -> CallerPhase) {
        if let Some(caller) = self.table.take(id) {
            let waited = caller.progress().map(|(config, since, _)| PoolWait {
                pool: config.pool.clone(),
                since,
            });
            let now = clock::now();
            let hit = caller.hit();
            let next = step(caller, now, &mut self.shared);
            self.store(id, hit, waited, next);
        }
    }

    /// Stores a client. Every change goes through here, so that no count can miss one. `before` is the client's
    /// previous Hit, and `waited` says which pool it was waiting for, and since when.
    fn store(&mut self, id: Id, before: Option<Hit>, waited: Option<PoolWait>, next: CallerPhase) {
        let backlogs = &mut self.shared.backlogs;
        if let Some((config, since, progress)) = next.progress() {
            backlogs.set(config.pool.clone(), (since, id), progress);
        } else if let Some(PoolWait { pool, since }) = waited {
            backlogs.set(pool, (since, id), SearchProgress::Gone);
        }
        self.report_standing(id, &next);
        if before != next.hit() {
            self.shared.hits.change(id, before, next.hit());
        }
        let unread = match &next {
            CallerPhase::Leaving(leaving) => leaving.unread_bytes(),
            _ => 0,
        };
        self.shared.readers.set(id, unread);
        self.shared.backlogs.is_changed |= match &next {
            CallerPhase::New(client) if client.is_postponed() => self.postponed.insert(id),
            _ => self.postponed.remove(&id),
        };
        self.table.put(id, next);
        // The connection can be closed only now that it has been removed from epoll.
        if let Some(CallerPhase::Passed(passed)) = self.table.get_mut(id)
            && !passed.machine.keeps_copy()
        {
            passed.connection = None;
        }
    }

    /// Tells the limit where a client waits, or that it has stopped waiting.
    fn report_standing(&mut self, id: Id, client: &CallerPhase) {
        let limit = &mut self.wait_limit;
        let Some((pool, standing)) = limit.max().and_then(|_| client.standing(self.shared.options)) else {
            return match client.served_by() {
                Some((pool, service)) => limit.on_served(id, pool, service),
                None => limit.remove(id),
            };
        };
        let is_ready = self.is_worker_ready.as_ref().map(|is_ready| is_ready());
        if is_ready == Some(true) {
            limit.on_started(pool);
        }
        let lacks_broker = standing == Standing::Postponed && !self.shared.brokers.has_any();
        limit.set(clock::now(), id, pool, standing);
        // A proxied caller that needs another slot may already have its Hit's key.
        if is_ready == Some(false) || lacks_broker || matches!(client, CallerPhase::Proxied(_)) {
            limit.admit(id);
        }
    }

    /// Gives clients their turns.
    pub(super) fn drive(&mut self, ids: impl IntoIterator<Item = Id>) {
        for id in ids {
            #[cfg(test)]
            {
                self.turns += 1;
            }
            self.change(id, CallerPhase::turn);
        }
    }

    pub(super) fn ids(&self) -> Vec<Id> {
        self.table.iter().map(|(id, _)| id).collect()
    }

    /// Retries the postponed clients if there may be room now. Some may have to keep waiting.
    pub(super) fn admit_postponed(&mut self) {
        if !(std::mem::take(&mut self.shared.hits.has_ended) | self.shared.readers.take_freed()) {
            return;
        }
        let mut next = self.postponed.first().copied();
        while let Some(id) = next
            && !self.shared.is_full()
        {
            next = self.postponed.range(id..).nth(1).copied();
            self.drive([id]);
        }
    }

    /// Serves the backlogged callers whose turn has come.
    pub(super) fn serve_backlogs(&mut self) {
        let now = clock::now();
        while let Some((id, turn)) = self.shared.backlogs.next(now, |pool| self.shared.offers.has(now, pool)) {
            self.change(id, |caller, now, shared| caller.leave_backlog(now, turn, shared));
        }
    }

    /// Adopts the limit of a new layout. It does not apply to the clients that are already waiting.
    pub(super) fn set_max_waiting(&mut self, max: Option<u32>) {
        if self.wait_limit.max() == max {
            return;
        }
        self.wait_limit.on_reloaded(max);
        for (id, client) in self.table.iter() {
            if let Some((pool, standing)) = client.standing(self.shared.options) {
                self.wait_limit.set(clock::now(), id, pool, standing);
                self.wait_limit.admit(id);
            }
        }
    }

    /// Turns away the callers that exceed the limit.
    pub(super) fn limit_waiting(&mut self, now: Moment) {
        while let Some(max) = self.wait_limit.max()
            && let Some(decision) = self.wait_limit.next(now)
        {
            match decision {
                Decision::Recall(pool) => {
                    self.shared.backlogs.on_recall(Some(&pool));
                    self.serve_backlogs();
                }
                Decision::Refuse(id) => self.change(id, |client, now, shared| client.turn_away(now, max, shared)),
            }
        }
    }

    /// Logs how many callers were turned away, if that is due.
    fn log_refusals(&mut self, now: Moment, is_exiting: bool) {
        for line in self.shared.refusals.take_lines(now, is_exiting) {
            warn!("{line}");
        }
    }

    /// Tells the sessions when a host starts or stops serving.
    pub(super) fn watch_hosts(&mut self, now: Moment) {
        self.shared.brokers.ask_watched(now);
        if !self.shared.brokers.watch.take_change() {
            return;
        }
        for id in self.ids() {
            if let Some(driver) = self.table.get_mut(id).and_then(CallerPhase::driver) {
                let pool = driver.session.config.pool.clone();
                driver
                    .session
                    .on_serving(clock::now(), self.shared.brokers.watch.serving(&pool));
                self.drive([id]);
            }
        }
    }

    /// Reports the waiting callers to the broker, if a report is due.
    pub(super) fn report_backlogs(&mut self, now: Moment) {
        if let Some(mut report) = self.shared.backlogs.take_report(now) {
            let ids = self.shared.backlogs.callers().chain(self.postponed.iter().copied());
            let callers = ids.filter_map(|id| self.table.get(id)?.waits_for(self.shared.options));
            report.usage = backlogs::usage(now, callers.collect(), self.passed().map(|(_, one)| one.machine.slot()));
            self.shared.brokers.report_backlog(report);
        }
    }

    /// Handles the events of connections.
    pub(super) fn on_events(&mut self) -> Result<(), Failure> {
        for Readiness { id, flags, .. } in self.table.wait(Some(Duration::ZERO))?.0 {
            if flags.intersects(EventFlags::HUP | EventFlags::ERR) {
                // The kernel reports an error if a client closes a connection with unread bytes.
                let has_unread = flags.contains(EventFlags::ERR);
                self.table.note_hangup(id);
                self.change(id, |client, now, shared| client.on_hangup(now, has_unread, shared));
            } else {
                self.drive([id]);
            }
        }
        Ok(())
    }

    /// Handles a message from the broker of `host` (`None` is this host). Returns the client that needs a turn.
    pub(super) fn on_message(&mut self, host: Option<&str>, message: Message) -> Option<Id> {
        self.shared.brokers.on_message(host, &message);
        if let Some(host) = host {
            self.shared.brokers.watch.on_message(host, &message);
        }
        let key = message.head().hit;
        if matches!(&message, Message::Closed(closed) if closed.reason != ClosedReason::Superseded) {
            self.shared.hits.has_ended |= self.shared.lasting_hits.end(key, host);
        }
        let id = self.shared.hits.client_of(key);
        if let Some(driver) = id.and_then(|id| self.table.get_mut(id)?.driver()) {
            // The session may have left this host in the meantime.
            if driver.session.host() == host {
                if host.is_none() && matches!(&message, Message::Placement(placement) if placement.has_permit) {
                    self.shared
                        .backlogs
                        .on_permit(clock::now(), &driver.session.config.pool);
                }
                if let (Some(id), Message::Placement(placement)) = (id, &message) {
                    self.wait_limit.on_placement(clock::now(), id, host, placement);
                }
                driver.on_broker_message(message);
            }
            return id;
        }
        match message {
            // Connections are only passed to local slots.
            _ if host.is_some() => {}
            Message::Opened(opened) => {
                if let Some(ended) = opened.offer.as_ref()?.ended {
                    self.on_passed_event(self.shared.hits.client_of(ended), Event::SlotEnded);
                }
                if let Some(pool) = self.shared.offers.add(clock::now(), opened) {
                    // An offer was dropped, so its slot can now be found only through the broker.
                    self.shared.backlogs.on_recall(Some(&pool));
                }
            }
            Message::Closed(closed) => self.on_passed_event(id, Event::BrokerClosed(&closed)),
            Message::Recall(recall) => {
                self.shared.backlogs.on_recall(Some(&recall.pool));
                self.serve_backlogs();
                self.shared.brokers.tell(&Message::Recall(recall));
            }
            Message::Released(_) => self.on_passed_event(id, Event::SlotEnded),
            _ => {}
        }
        None
    }

    fn on_passed_event(&mut self, id: Option<Id>, event: Event<'_>) {
        if let Some(id) = id {
            self.change(id, |client, now, shared| {
                client.on_passed_event(now, event, None, shared)
            });
        }
    }

    /// Handles a connection that a slot handed back, together with the bytes that the slot had read.
    pub(super) fn on_handed_back(&mut self, key: HitKey, connection: OwnedFd, read: Bytes) {
        if let Some(id) = self.shared.hits.client_of(key) {
            self.change(id, |client, now, shared| {
                let returned = ReturnedConnection { connection, read };
                client.on_passed_event(now, Event::HandedBack, Some(returned), shared)
            });
        }
    }

    /// Checks for workers that have exited. This process holds the only remaining copies of their clients' connections.
    pub(super) fn check_workers(&mut self) {
        for (worker, with_servers) in self.shared.workers.take_ended() {
            let its = self.passed().filter(|(_, one)| one.machine.watched() == Some(worker));
            for id in its.map(|(id, _)| id).collect::<Vec<_>>() {
                self.on_passed_event(Some(id), Event::WorkerEnded { with_servers });
            }
        }
    }

    /// Called when the broker of `host` has connected, so that the sessions waiting for it can send their messages.
    pub(super) fn on_broker_connected(&mut self, now: Moment, host: Option<&str>) {
        if self.shared.brokers.on_connected(host) {
            let interval = self.shared.options.timing.interval;
            self.wait_limit.on_broker_replaced(now, host, interval);
        }
        if let Some(host) = host {
            self.shared.brokers.watch.on_connected(now, host);
        } else {
            // A new broker does not know which backlogs its predecessor allowed.
            self.shared.backlogs.on_recall(None);
        }
        for id in self.ids() {
            if let Some(driver) = self.table.get_mut(id).and_then(CallerPhase::driver)
                && driver.session.host() == host
            {
                driver.session.on_route(now);
                self.table.set_deadline(id, Some(now));
            }
        }
    }

    /// Ends the Hits on a host that belongs to another cluster, before they send their requests.
    pub(super) fn on_other_cluster(&mut self, host: Option<&str>, why: &str) {
        for id in self.ids() {
            if let Some(driver) = self.table.get_mut(id).and_then(CallerPhase::driver)
                && driver.session.host() == host
            {
                self.shared
                    .brokers
                    .turn(driver, |session, outbox| session.on_other_cluster(why, outbox));
                self.table.set_deadline(id, Some(clock::now()));
            }
        }
    }

    /// Adopts this machine's key, and moves the running Hits to connections that use it.
    pub(super) fn set_key(&mut self, pair: KeyPair) {
        if !self.shared.brokers.set_key(pair) {
            return;
        }
        for id in self.ids() {
            if let Some(driver) = self.table.get_mut(id).and_then(CallerPhase::driver) {
                driver.on_new_key();
                self.table.set_deadline(id, Some(clock::now()));
            }
        }
    }

    /// Runs once per interval. `was_stopped` is set if this process was suspended for a while.
    pub(super) fn on_tick(&mut self, now: Moment, was_stopped: bool) {
        self.log_refusals(now, false);
        let ids = self.ids();
        let Shared {
            hits,
            lasting_hits,
            brokers,
            offers,
            ..
        } = &mut self.shared;
        hits.has_ended |= lasting_hits.ask_about_all(now, brokers);
        brokers.choose_watched();
        brokers.forget_gone(|host| {
            let is_there = |id: &Id| {
                let driver = self.table.get_mut(*id).and_then(CallerPhase::driver);
                driver.is_some_and(|driver| driver.session.host() == Some(host))
            };
            lasting_hits.has_any_on(host) || ids.iter().any(is_there)
        });
        offers.forget_routes();
        self.shared.backlogs.on_tick(now, !self.postponed.is_empty());
        let needs_records = self.passed().any(|(_, one)| one.machine.needs_records(now));
        let records = if needs_records {
            self.shared.workers.slot_records()
        } else {
            Vec::new()
        };
        let event = |(id, one): (Id, &PassedHit)| (id, one.machine.event_of_tick(now, &records, was_stopped));
        for (id, event) in self.passed().map(event).collect::<Vec<_>>() {
            self.on_passed_event(Some(id), event);
        }
    }

    /// Disconnects clients that do not read their last replies, if new Hits need the room.
    pub(super) fn disconnect_stalled(&mut self, now: Moment) {
        while self.shared.readers.is_full() {
            let is_stalled =
                |id: &Id| matches!(self.table.get(*id), Some(CallerPhase::Leaving(leaving)) if leaving.is_stalled(now));
            let Some(id) = self.shared.readers.ids().find(is_stalled) else {
                return;
            };
            self.change(id, |client, _, _| client.disconnect());
        }
    }

    /// Ends all Hits that this process proxies, and disconnects all clients.
    pub(super) fn cut(mut self) {
        for id in self.ids() {
            self.change(id, CallerPhase::cut);
        }
        self.log_refusals(clock::now(), true);
    }
}
