//! The coordinator's list of workers: fixes it once (rule B1), asks the workers, and retries silent ones.

use std::collections::BTreeMap;
use std::time::Duration;

use super::outages::Contact;
use super::{Action, CHECK_EVERY, Coordinator, Phase};
use crate::broadcast::member::{BroadcastVerdict, Recipient, VerdictCounts};
use crate::broadcast::{Mode, order};
use crate::protocol::ids;
use crate::protocol::limits::{CHECKED_AT_ONCE_MAX, MEMBERS_LISTED_MAX, STREAM_READER_ABSENCE_MAX};
use crate::protocol::message::{Ask, Check, ListedWorker, Reentry, Roll, Roster};
use crate::protocol::mutation::{Bug, is_planted};
use crate::protocol::time::milliseconds;
use crate::protocol::{Message, Moment};

/// What the coordinator knows about a host.
#[derive(Clone, Debug)]
pub(super) struct Host {
    /// The host's workers, or why it is unreachable (rule B3). `None` until it answers.
    list: Option<Result<Vec<ListedWorker>, String>>,
    /// Whether it has ever listed its workers. It may have become unreachable since.
    has_listed: bool,
    pub(super) contact: Contact,
    /// Indexes of its workers in the coordinator's list. Empty once the coordinator has given up on the host.
    indices: Vec<usize>,
    /// Set if it reported having no workers in the pool.
    is_empty: bool,
}

impl Host {
    pub(super) const fn new(now: Moment) -> Self {
        Self {
            list: None,
            has_listed: false,
            contact: Contact::new(now),
            indices: Vec::new(),
            is_empty: false,
        }
    }

    pub(super) const fn is_pending(&self) -> bool {
        self.list.is_none()
    }
}

impl Coordinator {
    /// The hosts whose brokers reported having no workers in the pool.
    pub fn empty_hosts(&self) -> impl Iterator<Item = &String> {
        let hosts = self.config.hosts.iter().zip(&self.hosts);
        hosts.filter_map(|(name, host)| host.is_empty.then_some(name))
    }

    /// The hosts whose workers are unknown, because their brokers have not answered.
    pub fn silent_hosts(&self) -> impl Iterator<Item = &String> {
        let hosts = self.config.hosts.iter().zip(&self.hosts);
        hosts.filter_map(|(name, host)| (!matches!(host.list, Some(Ok(_)))).then_some(name))
    }

    /// Whether some host has neither listed its workers nor proved unreachable.
    pub fn has_pending_host(&self) -> bool {
        self.hosts.iter().any(Host::is_pending)
    }

    /// The names of the listed workers that a pattern of `--except` matches.
    pub fn excepted(&self) -> impl Iterator<Item = &String> {
        self.excepted.iter()
    }

    /// Whether the pool exists only on the issuer's host.
    pub const fn is_pool_private(&self) -> bool {
        self.is_pool_private
    }

    pub(super) fn on_roster(&mut self, now: Moment, host: usize, roster: Roster, out: &mut Vec<Action>) {
        let targets = &self.config.targets;
        let name = &self.config.hosts[host];
        let listed = roster.members.len();
        let mut members = roster.members;
        if self.phase == Phase::Listing && !targets.except.is_empty() {
            let workers = members.iter().map(|listed| format!("{name}/{}", listed.member.worker));
            let is_excepted = |worker: &String| targets.except.iter().any(|glob| glob.matches(worker));
            self.excepted.extend(workers.filter(is_excepted));
        }
        members.retain(|listed| targets.matches(name, listed.member.worker, &listed.pool));
        // An earlier entry starts no broadcast, but may still be running the one to cancel.
        if self.config.mode != Mode::Cancel {
            keep_newest_entries(&mut members);
        }
        if self.phase != Phase::Listing && !is_planted(Bug::RosterReplacesList) {
            let all = members.iter().map(|listed| (host, listed.member));
            let room = MEMBERS_LISTED_MAX.saturating_sub(self.late.len());
            self.late
                .extend(all.filter(|member| !self.indices.contains_key(member)).take(room));
            return;
        }
        if self.hosts[host].is_pending() || is_planted(Bug::RosterReplacesList) {
            self.unlisted += (roster.total as usize).saturating_sub(listed);
        }
        if self.config.targets.pool.is_some() && members.iter().any(|listed| listed.is_private) {
            // No other host has this pool, so a silent host must not delay or fail the broadcast.
            for other in &mut self.hosts {
                other.list = Some(Ok(Vec::new()));
                other.is_empty = false;
            }
            self.is_pool_private = true;
        }
        if self.is_cancelling {
            // When cancelling, an unresponsive host must not delay stopping the command on the other hosts.
            out.push(self.cancellation(host, members.iter().map(|listed| listed.member).collect()));
        }
        self.hosts[host].is_empty = roster.total == 0;
        self.hosts[host].list = Some(Ok(members));
        self.hosts[host].has_listed = true;
        self.pin_if_complete(now, out);
    }

    /// Fixes the list of workers once every host has either listed its workers or proved unreachable (rule B1).
    pub(super) fn pin_if_complete(&mut self, now: Moment, out: &mut Vec<Action>) {
        if self.has_pending_host() {
            return;
        }
        self.pin(now, out);
        self.check_at = now + CHECK_EVERY;
        self.roll_at = now + self.roll_every();
        let matching = self.recipients.iter().filter(|one| !one.is_whole_host()).count();
        self.too_few = (matching < self.config.expect.unwrap_or(0) as usize).then_some(matching);
        self.ask_next(now, out);
        self.close_if_settled();
    }

    /// Fixes the list of workers, and records the results of unreachable hosts, so that the coordinator neither asks
    /// them nor counts them as skipped.
    pub(super) fn pin(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.phase = Phase::Asking;
        self.recipients.clear();
        self.indices.clear();
        self.excused = 0;
        let mut unreachable = Vec::new();
        for (index, (host, name)) in self.hosts.iter_mut().zip(&self.config.hosts).enumerate() {
            // Hosts that answered were not polled while others were pending.
            host.contact.restart_clock(now);
            host.indices.clear();
            if let Some(Ok(members)) = &host.list {
                let workers = members.iter().map(|listed| Recipient::new(name, index, listed.clone()));
                self.recipients.extend(workers);
                continue;
            }
            let mut whole_host = Recipient::new(name, index, ListedWorker::default());
            if let Some(Err(evidence)) = &host.list {
                unreachable.push((index, evidence.clone()));
                whole_host.is_excused =
                    self.config.skips_unreachable && !host.has_listed && !is_planted(Bug::SkipsNoHost);
            }
            self.recipients.push(whole_host);
        }
        if self.config.is_in_order {
            order::sort(&mut self.recipients, &self.config.targets);
        }
        for (index, recipient) in self.recipients.iter().enumerate() {
            self.indices.insert((recipient.host_index, recipient.id), index);
            self.hosts[recipient.host_index].indices.push(index);
        }
        self.counts = VerdictCounts {
            expected: self.recipients.len(),
            outstanding: self.recipients.len(),
            ..VerdictCounts::default()
        };
        for (host, evidence) in unreachable {
            self.settle_host(now, host, &evidence, out);
        }
    }

    /// How often to poll hosts whose workers are waiting for their turn: several times within the patience, so that the
    /// hosts do not appear lost.
    pub(super) fn roll_every(&self) -> Duration {
        self.config.interval.min(self.config.patience / 3)
    }

    /// Asks the hosts for their workers. Once the list is fixed, the answers show that a host is alive and which
    /// workers joined too late.
    pub(super) fn roll(&self, out: &mut Vec<Action>) {
        for (index, host) in self.hosts.iter().enumerate() {
            if self.phase != Phase::Listing || host.is_pending() {
                let id = self.config.id;
                let pool = self.config.targets.pool.clone();
                out.push(Action::Send(index, Message::Roll(Roll { id, pool })));
            }
        }
    }

    /// Records that a host cannot list its workers (rule B3).
    pub(super) fn list_as_unreachable(&mut self, now: Moment, host: usize, evidence: String, out: &mut Vec<Action>) {
        self.note_wait(now, host);
        self.hosts[host].list = Some(Err(evidence));
        self.pin_if_complete(now, out);
    }

    /// The indexes of this host's workers that have no verdict, whether or not they have been asked.
    pub(super) fn unanswered(&self, host: usize) -> impl Iterator<Item = usize> {
        let indices = self.hosts[host].indices.iter().copied();
        indices.filter(|index| self.recipients[*index].verdict.is_none())
    }

    /// Marks all unanswered workers of this host as unreachable.
    pub(super) fn settle_host(&mut self, now: Moment, host: usize, evidence: &str, out: &mut Vec<Action>) {
        for index in std::mem::take(&mut self.hosts[host].indices) {
            if self.recipients[index].verdict.is_none() {
                self.settle(now, index, BroadcastVerdict::Unreachable(evidence.to_owned()), out);
            }
        }
    }

    /// Sends the request to these workers through their hosts' brokers. Workers that are already streaming receive a
    /// pull instead.
    pub(super) fn ask(&mut self, now: Moment, indices: &[usize], out: &mut Vec<Action>) {
        if self.is_cancelling {
            self.cancel_on(indices, out);
        }
        let left = self.time_left(now);
        if indices.is_empty() || self.config.mode == Mode::Cancel || left == Some(Duration::ZERO) {
            return;
        }
        // Round up, so that no worker gives up before the issuer does.
        let left_ms = left.map(|left| milliseconds(left).saturating_add(1));
        let (streaming, others): (Vec<_>, Vec<_>) = indices
            .iter()
            .copied()
            .partition(|index| self.recipients[*index].stream.is_some());
        for index in streaming {
            self.pull(now, index, out);
        }
        let timeout = self.config.timeout.unwrap_or_default();
        for (host, members) in self.by_host(&others) {
            let ask = Ask {
                id: self.config.id,
                timeout_ms: milliseconds(timeout),
                reply_max: self.reply_max(),
                members,
                body: self.config.body.clone(),
                start_within_ms: if self.is_cancelling { Some(0) } else { left_ms },
                pull: self.first_pull(),
                is_call: self.config.is_call,
                ..Ask::default()
            };
            out.push(Action::Send(host, Message::Ask(ask)));
        }
    }

    pub(super) fn by_host(&self, indices: &[usize]) -> BTreeMap<usize, Vec<ids::WorkerInstance>> {
        let mut all: BTreeMap<usize, Vec<ids::WorkerInstance>> = BTreeMap::new();
        for recipient in indices.iter().map(|index| &self.recipients[*index]) {
            all.entry(recipient.host_index).or_default().push(recipient.id);
        }
        all
    }

    /// Handles a new connection to a broker by resending earlier messages, which may have been lost.
    pub fn on_route(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.roll_at = now;
        let mut indices = Vec::new();
        for (index, recipient) in self.recipients.iter_mut().enumerate() {
            if recipient.verdict.is_none() && recipient.first_asked_at.is_some() {
                recipient.on_asked_again(now);
                indices.push(index);
            }
        }
        self.ask(now, &indices, out);
        self.on_tick(now, out);
    }

    /// Asks the brokers about outstanding workers, and resends the request to silent ones. If there are very many, each
    /// call covers only some of them.
    pub(super) fn check(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.check_at = now + CHECK_EVERY;
        // Even with a long interval, a worker must receive several pulls before it assumes that the reader is gone.
        let interval = self.config.interval.min(STREAM_READER_ABSENCE_MAX / 3);
        let mut all = Vec::new();
        let mut again = Vec::new();
        let mut settled = Vec::new();
        let asked = self.next.min(self.recipients.len());
        let from = self.check_from.min(asked);
        for index in (from..asked).chain(0..from) {
            let recipient = &mut self.recipients[index];
            if self.is_cancelling && recipient.verdict.is_some() {
                settled.push(index);
            }
            // A stream can last a long time, so check a worker only once its pull has been outstanding for an interval.
            let is_flowing = recipient.stream.is_some() && now.since(recipient.last_asked_at) < interval;
            if recipient.verdict.is_some() || (is_flowing && !self.is_cancelling) {
                continue;
            }
            if all.len() == CHECKED_AT_ONCE_MAX {
                self.check_from = index;
                break;
            }
            all.push(index);
            // Either the request or the worker's answer was lost. The worker keeps its answer and resends it. Pulls are
            // always repeated, because losing one does not make the worker go silent.
            let may_be_lost = recipient.stream.is_some() || !recipient.is_fresh(now, interval);
            if self.is_cancelling || (may_be_lost && now.since(recipient.last_asked_at) >= interval) {
                recipient.last_asked_at = now;
                again.push(index);
            }
        }
        self.ask(now, &again, out);
        self.cancel_on(&settled, out);
        let id = self.config.id;
        let checks = self.by_host(&all).into_iter();
        out.extend(checks.map(|(host, members)| Action::Send(host, Message::Check(Check { id, members }))));
    }
}

/// Leaves each process that has registered anew with only the newest of these entries, so that it counts once.
fn keep_newest_entries(members: &mut Vec<ListedWorker>) {
    let mut newest = BTreeMap::new();
    for reentry in members.iter().filter_map(|listed| listed.reentry) {
        let count = newest.entry(reentry.first).or_insert(0);
        *count = reentry.count.max(*count);
    }
    members.retain(|listed| {
        let own = listed.reentry.unwrap_or(Reentry::of_first_entry(listed.member));
        newest.get(&own.first).is_none_or(|count| *count == own.count)
    });
}
