//! The Hits of a listener that have not ended, and the log lines about failed Hits.

use std::collections::HashMap;
use std::os::fd::OwnedFd;
use std::time::Duration;

use tracing::warn;
use zhit_core::protocol::message::{Closed, ClosedReason, Opened};
use zhit_core::protocol::{HitKey, Member, Moment, SlotId, SocketFraming, WorkerId};
use zhit_core::session::{Config, describe};
use zhit_core::text::one_line;

use super::greeting::has_left;
use super::guest::{Counted, Guest};
use crate::os::flood;
use crate::sockets::handover;

/// Number of a connection, its events and its Hit: [`HitKey::number`].
pub(super) type Token = u64;

#[derive(Debug)]
struct OpenHit {
    key: HitKey,
    /// The client's name for the Hit; may be empty.
    label: String,
    /// The client, if it has connected over TCP.
    guest: Counted,
    began_at: Moment,
    /// The options of the Hit, if its slot has the connection. The slot may return it.
    passed: Option<Config>,
    /// A copy of that connection, in case that the worker dies or stops.
    connection: Option<OwnedFd>,
    /// The worker, if this process notices its death.
    passed_to: Option<Member>,
    /// The worker that has the connection.
    worker: Option<WorkerId>,
    /// The slot that has offered the Hit.
    offered_by: Option<SlotId>,
    /// Whether the broker knows that this process waits for the end of the Hit.
    is_announced: bool,
    /// The broker has reported the worker's death at this time, but the client may get another slot.
    lost: Option<(Moment, Closed)>,
}

impl OpenHit {
    /// Whether the client would get another slot if the worker died: its first request has not begun.
    fn is_movable(&self, framing: SocketFraming) -> bool {
        let connection = self.connection.as_ref().filter(|_| self.passed_to.is_some());
        connection.is_some_and(|client| !handover::has_begun(client) && !has_left(client, framing))
    }
}

/// The Hits that have not ended, also those whose connections were passed to their slots.
#[derive(Debug, Default)]
pub(super) struct Hits {
    open: HashMap<Token, OpenHit>,
    /// How many of their connections each worker has.
    loads: HashMap<WorkerId, usize>,
    /// Whether one has ended since the last [`take_ended`](Self::take_ended).
    has_ended: bool,
}

impl Hits {
    pub(super) fn len(&self) -> usize {
        self.open.len()
    }

    /// The Hits that the broker knows. To a question about another one, it would answer that the Hit has ended.
    pub(super) fn announced(&self) -> impl Iterator<Item = HitKey> {
        self.open.values().filter(|hit| hit.is_announced).map(|hit| hit.key)
    }

    /// How many connections of this listener a worker serves.
    pub(super) fn load_of(&self, worker: WorkerId) -> usize {
        self.loads.get(&worker).copied().unwrap_or(0)
    }

    fn remove(&mut self, token: Token) -> Option<OpenHit> {
        let hit = self.open.remove(&token)?;
        if let Some(load) = hit.worker.and_then(|worker| self.loads.get_mut(&worker)) {
            *load -= 1;
        }
        Some(hit)
    }

    pub(super) fn has(&self, key: HitKey) -> bool {
        self.open.contains_key(&key.number())
    }

    pub(super) fn begin(&mut self, began_at: Moment, key: HitKey, label: String, guest: Guest) {
        let hit = OpenHit {
            key,
            label,
            guest: guest.count(),
            began_at,
            passed: None,
            connection: None,
            passed_to: None,
            worker: None,
            offered_by: None,
            is_announced: true,
            lost: None,
        };
        self.open.insert(key.number(), hit);
    }

    /// Begins a Hit that this slot has offered. The slot has got the connection.
    pub(super) fn begin_at(
        &mut self,
        began_at: Moment,
        opened: &Opened,
        (connection, guest): (OwnedFd, Guest),
        config: Config,
        worker: Option<Member>,
    ) {
        let token = opened.hit.number();
        self.begin(began_at, opened.hit, config.label.clone(), guest);
        if let Some(hit) = self.open.get_mut(&token) {
            (hit.offered_by, hit.is_announced) = (Some(opened.slot), false);
        }
        self.pass(began_at, token, config, connection, (opened.slot.worker, worker));
    }

    /// The Hits that began before this time, and whose end the broker would not report. Returns each one once, as soon as its slot
    /// `has_turned` since the Hit began. Before that, the broker does not know the Hit.
    pub(super) fn announce(
        &mut self,
        began_before: Moment,
        has_turned: impl Fn(SlotId, Moment) -> bool,
    ) -> Vec<HitKey> {
        let unannounced = self.open.values_mut().filter(|hit| !hit.is_announced);
        let old = unannounced.filter(|hit| hit.began_at <= began_before);
        let announce = |hit: &mut OpenHit| {
            hit.is_announced = hit.offered_by.is_none_or(|slot| has_turned(slot, hit.began_at));
            hit.is_announced.then_some(hit.key)
        };
        old.filter_map(announce).collect()
    }

    /// A slot of this worker has got the connection. `to`: the same worker, if this process notices its death.
    pub(super) fn pass(
        &mut self,
        now: Moment,
        token: Token,
        mut config: Config,
        connection: OwnedFd,
        (worker, to): (WorkerId, Option<Member>),
    ) {
        if let Some(hit) = self.open.get_mut(&token) {
            hit.worker = Some(worker);
            *self.loads.entry(worker).or_default() += 1;
            // If the client needs another slot, the time at this one does not count.
            config.wait = config.wait.map(|wait| wait.saturating_sub(now.since(hit.began_at)));
            hit.connection = Some(connection).filter(|_| to.is_some() || config.timeout.is_some());
            (hit.passed, hit.passed_to) = (Some(config), to);
        }
    }

    /// This worker has ended. Returns the Hits whose connections it has got. Their slots turn no more, so the broker can be asked now.
    pub(super) fn on_worker_ended(&mut self, worker: Member) -> Vec<Token> {
        let hits = self.open.values_mut().filter(|hit| hit.passed_to == Some(worker));
        let forget_slot = |hit: &mut OpenHit| {
            hit.offered_by = None;
            hit.key.number()
        };
        hits.map(forget_slot).collect()
    }

    /// Closes the copies of connections whose first request has begun. Only Hits with a `--timeout` still need them.
    pub(super) fn close_copies(&mut self) {
        for hit in self.open.values_mut() {
            if hit.passed.as_ref().is_some_and(|config| config.timeout.is_none()) {
                hit.connection.take_if(|connection| handover::has_begun(connection));
            }
        }
    }

    /// How many clients need this process if their workers die.
    pub(super) fn movable(&self, framing: SocketFraming) -> usize {
        self.open.values().filter(|hit| hit.is_movable(framing)).count()
    }

    /// The Hits whose slots have the connection, if they are older than their limit, which follows from their `--timeout`.
    /// With the slot, if that has offered the Hit.
    pub(super) fn late(
        &self,
        now: Moment,
        limit: impl Fn(Duration) -> Duration,
    ) -> impl Iterator<Item = (HitKey, (Option<SlotId>, Duration))> {
        let limits = self
            .open
            .values()
            .filter_map(move |hit| Some((hit, limit(hit.passed.as_ref()?.timeout?))));
        let late = limits.filter(move |(hit, limit)| now.since(hit.began_at) >= *limit);
        late.map(|(hit, limit)| (hit.key, (hit.offered_by, limit)))
    }

    /// Whether there are copies of connections whose workers this process cannot watch.
    pub(super) fn has_unwatched(&self) -> bool {
        let mut copied = self.open.values().filter(|hit| hit.connection.is_some());
        copied.any(|hit| hit.passed_to.is_none())
    }

    /// The unwatched worker of this Hit has died. Without the copy, the client notices the end of its connection.
    pub(super) fn close_unwatched(&mut self, token: Token) {
        if let Some(hit) = self.open.get_mut(&token).filter(|hit| hit.passed_to.is_none()) {
            hit.connection = None;
        }
    }

    pub(super) fn take_connection(&mut self, token: Token) -> Option<OwnedFd> {
        self.open.get_mut(&token)?.connection.take()
    }

    /// The slot has returned the connection, because no server has got anything of the Hit. Returns the options for the next
    /// Hit.
    pub(super) fn take_back(&mut self, token: Token) -> Option<(Config, Guest)> {
        let hit = self.remove(token)?;
        Some((hit.passed?, hit.guest.guest()))
    }

    /// Whether a Hit has ended since the last call, so that waiting clients may begin one.
    pub(super) const fn take_ended(&mut self) -> bool {
        std::mem::replace(&mut self.has_ended, false)
    }

    /// A Hit has ended that has no client here.
    pub(super) const fn note_end(&mut self) {
        self.has_ended = true;
    }

    /// Lets the caller count this Hit for its guest from now on; `None`: the guest has no limit.
    pub(super) fn take_count(&mut self, token: Token) -> Option<Counted> {
        self.open.get_mut(&token)?.guest.take()
    }

    pub(super) fn label(&self, token: Token) -> &str {
        self.open.get(&token).map_or("", |hit| &hit.label)
    }

    /// The Hit has ended. `why`: it has failed for this reason, which the log gets.
    pub(super) fn end(&mut self, now: Moment, token: Token, why: Option<&str>) {
        let Some(hit) = self.remove(token) else { return };
        self.has_ended = true;
        if let Some(why) = why {
            log_failure(now, Some(hit.key), &hit.label, why);
        }
    }

    /// The broker reports the end of a Hit whose connection was passed to its slot.
    pub(super) fn on_closed(&mut self, now: Moment, token: Token, closed: &Closed, framing: SocketFraming) {
        // The broker can notice a death before this process does, and before the worker's servers end.
        if let Some(hit) = self.open.get_mut(&token)
            && closed.reason == ClosedReason::WorkerDied
            && hit.lost.is_none()
            && hit.is_movable(framing)
        {
            hit.lost = Some((now, closed.clone()));
            return;
        }
        let is_loss = match closed.reason {
            ClosedReason::Done | ClosedReason::Unknown | ClosedReason::Superseded | ClosedReason::HolderGone => false,
            // With `raw`, a server ends its reply by closing the connection.
            _ => framing != SocketFraming::Raw || closed.answered == 0,
        };
        // A client that has left before its worker died misses nothing. In all other cases, the slot knows that, and the client may
        // have left because it has got the error.
        let connection = self.open.get(&token).and_then(|hit| hit.connection.as_ref());
        let has_left =
            closed.reason == ClosedReason::WorkerDied && connection.is_some_and(|client| has_left(client, framing));
        let is_loss = is_loss && !has_left;
        let why = is_loss.then(|| describe::loss(closed));
        self.end(now, token, why.as_deref());
    }

    /// Ends the Hits whose loss was reported before this time, and whose clients got no other slot.
    pub(super) fn end_lost(&mut self, now: Moment, before: Moment, framing: SocketFraming) {
        let reports = self.open.values().filter_map(|hit| hit.lost.clone());
        let old: Vec<_> = reports.filter(|(at, _)| *at <= before).collect();
        for (_, closed) in old {
            self.on_closed(now, closed.hit.number(), &closed, framing);
        }
    }
}

/// Logs why a client got no slot, or has lost it. The lines per second have a limit, and the log counts the others.
pub(super) fn log_failure(now: Moment, hit: Option<HitKey>, label: &str, why: &str) {
    if !flood::may_log_client(now) {
        return;
    }
    let client = if label.is_empty() {
        "a client".into()
    } else {
        one_line(label)
    };
    if let Some(key) = hit {
        warn!(hit = %key.id(), "{client}: {why}");
    } else {
        warn!("{client}: {why}");
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixStream;

    use zhit_core::protocol::Attach;

    use super::*;

    /// A Hit that a slot has offered, with a `--wait` of ten seconds.
    fn offered() -> (Hits, Opened) {
        let opened = Opened {
            hit: HitKey::from_bytes([7; 16]),
            ..Opened::default()
        };
        let config = Config {
            wait: Some(Duration::from_secs(10)),
            ..Config::default()
        };
        let (connection, _) = UnixStream::pair().expect("a pair");
        let mut hits = Hits::default();
        hits.begin_at(
            Moment::ZERO,
            &opened,
            (connection.into(), Guest::default()),
            config,
            None,
        );
        (hits, opened)
    }

    #[test]
    fn the_broker_is_asked_only_about_hits_that_it_knows() {
        let (mut hits, Opened { hit, .. }) = offered();
        assert!(hits.announce(Moment::ZERO, |_, _| false).is_empty());
        assert_eq!(hits.announced().next(), None);
        assert_eq!(hits.announce(Moment::ZERO, |_, _| true), [hit]);
        assert_eq!(hits.announced().next(), Some(hit));
    }

    #[test]
    fn the_broker_is_asked_about_the_hit_of_a_worker_that_has_died_before_its_next_turn() {
        let (_, opened) = offered();
        let (mut hits, worker) = (Hits::default(), Member::default());
        let (connection, _client) = UnixStream::pair().expect("a pair");
        let client = (connection.into(), Guest::default());
        hits.begin_at(Moment::ZERO, &opened, client, Config::default(), Some(worker));
        assert_eq!(hits.on_worker_ended(worker), [opened.hit.number()]);
        assert_eq!(hits.announce(Moment::ZERO, |_, _| false), [opened.hit]);
    }

    #[test]
    fn a_hit_of_a_dead_worker_goes_on_until_its_processes_have_ended() {
        let (mut hits, Opened { hit, .. }) = offered();
        let (config, _) = hits.take_back(hit.number()).expect("a Hit");
        let (connection, _client) = UnixStream::pair().expect("a pair");
        hits.begin(Moment::ZERO, hit, String::new(), Guest::default());
        hits.pass(
            Moment::ZERO,
            hit.number(),
            config,
            connection.into(),
            (WorkerId(1), Some(Member::default())),
        );
        let closed = Closed {
            hit,
            attach: Attach(0),
            reason: ClosedReason::WorkerDied,
            started: u64::MAX,
            answered: u64::MAX,
            note: String::new(),
        };
        let [reported_at, later] = [1, 2].map(|second| Moment::ZERO + Duration::from_secs(second));
        hits.on_closed(reported_at, hit.number(), &closed, SocketFraming::Zhit);
        hits.end_lost(reported_at, Moment::ZERO, SocketFraming::Zhit);
        assert_eq!(hits.len(), 1);
        hits.end_lost(later, reported_at, SocketFraming::Zhit);
        assert_eq!(hits.len(), 0);
    }

    #[test]
    fn the_time_at_a_slot_does_not_count_as_waiting() {
        let (mut hits, opened) = offered();
        let token = opened.hit.number();
        let (config, _) = hits.take_back(token).expect("a Hit");
        assert_eq!(config.wait, Some(Duration::from_secs(10)));
        hits.begin(Moment::ZERO, opened.hit, String::new(), Guest::default());
        let (connection, _) = UnixStream::pair().expect("a pair");
        let passed_at = Moment::ZERO + Duration::from_secs(4);
        hits.pass(passed_at, token, config, connection.into(), (WorkerId(1), None));
        let (config, _) = hits.take_back(token).expect("a Hit");
        assert_eq!(config.wait, Some(Duration::from_secs(6)));
    }
}
