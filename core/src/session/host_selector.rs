//! Chooses the host that a client asks for a slot (rule O6): first its own host, then hosts with idle slots. If all are
//! full, the client joins the queue of one of them.

use std::collections::{BTreeMap, BTreeSet};

use crate::protocol::HitKey;
use crate::protocol::message::{Hint, RefusalReason};

/// The hosts that a client may ask.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hosts {
    /// The client's own host.
    pub here: String,
    /// Other hosts whose brokers have an address.
    pub others: Vec<String>,
    /// Whether hosts can join later, in which case brokers may know of hosts that are missing from `others`.
    pub may_join: bool,
    /// The only host to ask, because it has the Hit, or because the user has chosen it (`--on`).
    pub only: Option<String>,
}

impl Hosts {
    /// The host that the client asks first.
    fn first(&self) -> &String {
        self.only.as_ref().unwrap_or(&self.here)
    }
}

/// The next step of the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// Ask the chosen host immediately.
    Ask,
    /// All hosts were asked, so start again after a pause.
    Pause,
}

#[derive(Clone, Debug, Default)]
pub(super) struct HostSelector {
    hosts: Hosts,
    chosen: String,
    /// Whether the client joins the queue if no slot is idle.
    pub(super) joins_queue: bool,
    /// Each host's refusal. `None` means that no broker was connected, so the client sent nothing.
    tried: BTreeMap<String, Option<RefusalReason>>,
    /// Hosts that serve the pool, according to the last refusal, and their idle slots.
    hints: BTreeMap<String, u32>,
    /// The hosts that answer the client's listener and serve the pool. The client asks others last (rule Q3). Empty if
    /// unknown.
    serving: BTreeSet<String>,
    /// The hosts whose queue the client has left, because they no longer serve the pool.
    sent_away_by: BTreeSet<String>,
    /// The last host where the client's key may not use the pool.
    pub(super) forbidden_by: Option<String>,
    /// Whether a broker has just taken the client out of its queue, because the chosen host has an idle slot.
    is_moved: bool,
    /// Set if a move turned out to be useless, for example because the client could not connect to the new host.
    pub(super) is_misled: bool,
}

impl HostSelector {
    /// Starts with the host that has the Hit, or else with the client's own.
    pub(super) fn new(mut hosts: Hosts) -> Self {
        if hosts.only.is_some() {
            hosts.others.clear();
            hosts.may_join = false;
        }
        Self {
            chosen: hosts.first().clone(),
            joins_queue: hosts.others.is_empty(),
            hosts,
            ..Self::default()
        }
    }

    /// The client has waited in its listener's backlog. It joins the broker's queue with its first OPEN, because the
    /// broker resumes leasing slots right after a recall.
    pub(super) const fn on_backlog(&mut self) {
        self.joins_queue = true;
    }

    /// Rules out all hosts but the chosen one.
    pub(super) fn stay(&mut self) {
        let mut hosts = std::mem::take(&mut self.hosts);
        hosts.only = Some(self.chosen.clone());
        *self = Self::new(hosts);
    }

    /// Whether the client must use the chosen host, even if others serve the pool.
    pub(super) const fn has_only_one(&self) -> bool {
        self.hosts.only.is_some()
    }

    /// Whether the chosen host has refused the client because it has no worker for the pool.
    pub(super) fn has_no_worker(&self) -> bool {
        self.tried.get(&self.chosen) == Some(&Some(RefusalReason::NoWorker))
    }

    /// The chosen host, or `None` for the client's own.
    pub(super) fn other_host(&self) -> Option<&str> {
        (self.chosen != self.hosts.here).then_some(self.chosen.as_str())
    }

    pub(super) fn has_others(&self) -> bool {
        !self.hosts.others.is_empty()
    }

    /// Whether hosts other than the chosen one serve the pool, according to the last refusal.
    pub(super) fn has_hints(&self) -> bool {
        self.has_others() && (self.is_moved || self.hints.keys().any(|host| *host != self.chosen))
    }

    /// Adds a host that has joined the cluster.
    pub(super) fn add(&mut self, host: &String) {
        if self.hosts.only.is_none() && *host != self.hosts.here && !self.hosts.others.contains(host) {
            // Without other hosts, the client would have joined the queue immediately.
            self.joins_queue &= self.has_others();
            self.hosts.others.push(host.clone());
        }
    }

    /// Sets the hosts that are known to serve the pool. Returns whether the chosen one has dropped out, and another one
    /// is left.
    pub(super) fn set_serving(&mut self, serving: BTreeSet<String>) -> bool {
        let was_preferred = self.is_preferred(&self.chosen);
        self.serving = serving;
        was_preferred && !self.is_preferred(&self.chosen)
    }

    fn is_preferred(&self, host: &String) -> bool {
        self.serving.is_empty() || self.serving.contains(host) || *host == self.hosts.here
    }

    /// Whether the client has chosen another host, and there is a third one.
    pub(super) fn has_alternative(&self) -> bool {
        self.other_host().is_some() && self.hosts.others.len() > 1
    }

    /// Whether the client chose another host without knowing which hosts have idle slots. The chosen host's broker has
    /// that information.
    pub(super) fn spreads(&self) -> bool {
        self.other_host().is_some() && self.has_others() && self.hints.is_empty() && !self.joins_queue
    }

    /// Starts the search for another slot. The client asks its own host first, because that host knows where slots are
    /// currently idle.
    pub(super) fn restart(&mut self) {
        *self = Self {
            forbidden_by: self.forbidden_by.take(),
            serving: std::mem::take(&mut self.serving),
            is_misled: self.is_misled || self.is_moved,
            ..Self::new(std::mem::take(&mut self.hosts))
        };
    }

    /// Handles the loss of the chosen host, which answered earlier but is now unreachable.
    pub(super) fn on_lost(&mut self, key: HitKey) -> Next {
        if self.chosen == *self.hosts.first() {
            return self.choose_next(None, key);
        }
        let lost = self.chosen.clone();
        self.restart();
        self.tried.insert(lost, None);
        Next::Ask
    }

    /// Handles a chosen host that has no broker, which means that the client has sent it nothing.
    pub(super) fn on_unreachable(&mut self, key: HitKey) -> Next {
        self.choose_next(None, key)
    }

    /// Handles a refusal by the chosen host, which leased nothing. Returns `None` if the client's key may not use the
    /// pool there and no other host serves the pool.
    pub(super) fn on_refused(&mut self, reason: RefusalReason, hints: &[Hint], key: HitKey) -> Option<Next> {
        if reason == RefusalReason::Forbidden {
            let chosen = &self.chosen;
            self.hosts.others.retain(|host| host != chosen);
            self.forbidden_by = Some(chosen.clone());
            self.tried.insert(chosen.clone(), Some(reason));
            if !self.has_others() && !self.serves(self.hosts.first()) {
                return None;
            }
        }
        let is_known = |host: &String| *host == self.hosts.here || self.hosts.others.contains(host);
        let hints = hints.iter().map(|hint| (hint.host.clone(), hint.idle));
        if self.hosts.may_join {
            let new = hints.clone().map(|(host, _)| host).filter(|host| !is_known(host));
            self.hosts.others.extend(new.collect::<Vec<_>>());
        }
        self.hints = hints.collect();
        Some(self.choose_next(Some(reason), key))
    }

    fn choose_next(&mut self, answer: Option<RefusalReason>, key: HitKey) -> Next {
        let queued = std::mem::take(&mut self.joins_queue);
        if queued {
            // The client was in a queue, or the queue was full. The other hosts may have idle slots by now.
            self.tried.clear();
        }
        let is_busy = answer == Some(RefusalReason::Busy);
        self.is_misled |= self.is_moved && !is_busy;
        self.is_moved = queued && is_busy;
        self.tried.insert(self.chosen.clone(), answer);
        let has_ended =
            (answer == Some(RefusalReason::NoWorker) && !self.hints.is_empty()) || !self.is_preferred(&self.chosen);
        // Change queues only once per host, because two hosts with stale news could keep pointing to each other.
        let changes_queue = queued && has_ended && self.sent_away_by.insert(self.chosen.clone());
        let is_untried = |host: &String| !self.tried.contains_key(host);
        let has_answer = self.tried.values().any(Option::is_some);
        // When a broker moves the client to a host, that host has just reported an idle slot and so must be alive.
        let is_promising = |host: &String| is_untried(host) && (self.is_moved || self.is_preferred(host));
        let idle = |host: &String| match self.hints.get(host) {
            Some(&slots) if is_promising(host) => slots,
            _ => 0,
        };
        let mut next = self.choose(key, idle);
        if next.is_none() && self.is_moved {
            // The client does not know the host with the idle slot, so it returns to the queue.
            self.is_moved = false;
            self.is_misled = true;
            self.joins_queue = true;
            return Next::Ask;
        }
        if next.is_none() && (!queued || changes_queue) {
            // As long as no broker has answered, the client does not know where slots are idle.
            next = self.choose_among(key, |host| !has_answer && is_untried(host));
            if next.is_none() {
                // All hosts have refused the client, so it joins a queue.
                self.joins_queue = true;
                next = self.queue_host(key);
            }
        }
        if let Some(next) = next {
            self.chosen = next;
            return Next::Ask;
        }
        // No host is left, or the queue is full.
        self.joins_queue = !self.has_others();
        self.tried.clear();
        self.chosen.clone_from(self.hosts.first());
        Next::Pause
    }

    /// Picks a host at random, in proportion to the weights. Otherwise all clients with the same news would choose the
    /// same host, as would clients without a broker of their own.
    fn choose(&self, key: HitKey, weight: impl Fn(&String) -> u32) -> Option<String> {
        let hosts = || std::iter::once(self.hosts.first()).chain(&self.hosts.others);
        let weights = hosts().map(|host| u64::from(weight(host)));
        let mut at = key.choose(self.tried.len(), weights.clone().sum());
        for (host, weight) in hosts().zip(weights) {
            let Some(rest) = at.checked_sub(weight) else {
                return Some(host.clone());
            };
            at = rest;
        }
        None
    }

    /// Picks one of the hosts that fit, a preferred one if possible.
    fn choose_among(&self, key: HitKey, fits: impl Fn(&String) -> bool) -> Option<String> {
        self.choose(key, |host| u32::from(fits(host) && self.is_preferred(host)))
            .or_else(|| self.choose(key, |host| u32::from(fits(host))))
    }

    /// The host whose queue the client joins: its own host or another one that serves the pool; otherwise any host
    /// with a broker.
    fn queue_host(&self, key: HitKey) -> Option<String> {
        let own_or_any = |fits: &dyn Fn(&String) -> bool| {
            let own = Some(self.hosts.first()).filter(|first| fits(first)).cloned();
            own.or_else(|| self.choose_among(key, fits))
        };
        let answers = |host: &String| matches!(self.tried.get(host), Some(Some(_)));
        own_or_any(&|host| self.serves(host)).or_else(|| own_or_any(&answers))
    }

    /// Whether this host serves the pool, as far as is known.
    fn serves(&self, host: &String) -> bool {
        match self.tried.get(host) {
            Some(Some(reason)) => !matches!(
                reason,
                RefusalReason::NoWorker | RefusalReason::Leaving | RefusalReason::Forbidden
            ),
            Some(None) => false,
            None => self.hints.contains_key(host) || self.serving.contains(host),
        }
    }
}

#[cfg(test)]
mod tests;
