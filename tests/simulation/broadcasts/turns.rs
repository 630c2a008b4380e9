//! Checks when the issuer gives up on a host that has listed its workers, and that `--stop-after` lets no worker start
//! while too many others are down (rules B13 and B14). It judges by what the issuer was told, and when.

use std::collections::BTreeSet;

use zhit_core::broadcast::coordinator::{CHECK_EVERY, Config, Coordinator, Phase};
use zhit_core::broadcast::member::{BroadcastVerdict, Recipient};
use zhit_core::protocol::Moment;

use super::batches::holds_place;

pub(crate) struct Turns {
    /// When each host's silence began: at its last message, when the list was fixed, or when the issuer woke up.
    silent_since: Vec<Moment>,
    /// The hosts that the relay has reported since then.
    reported: BTreeSet<usize>,
    began_at: Moment,
    last_turn_at: Moment,
    woke_at: Moment,
    is_list_fixed: bool,
    /// The workers that were already seen asked, and unreachable.
    asked: BTreeSet<usize>,
    given_up: BTreeSet<usize>,
}

impl Turns {
    pub(crate) fn new(now: Moment, hosts: usize) -> Self {
        Self {
            silent_since: vec![now; hosts],
            reported: BTreeSet::new(),
            began_at: now,
            last_turn_at: now,
            woke_at: Moment::ZERO,
            is_list_fixed: false,
            asked: BTreeSet::new(),
            given_up: BTreeSet::new(),
        }
    }

    pub(crate) fn on_turn(&mut self, now: Moment, config: &Config) {
        if now.since(self.last_turn_at) > config.interval + CHECK_EVERY {
            self.woke_at = now;
            self.restart_clocks(now);
        }
        self.last_turn_at = now;
    }

    pub(crate) fn on_message(&mut self, now: Moment, host: usize) {
        self.silent_since[host] = now;
        self.reported.remove(&host);
    }

    pub(crate) fn on_report(&mut self, now: Moment, host: usize) {
        if now >= self.woke_at + CHECK_EVERY {
            self.reported.insert(host);
        }
    }

    fn restart_clocks(&mut self, now: Moment) {
        self.silent_since.fill(now);
        self.reported.clear();
    }

    fn is_overdue(&self, now: Moment, host: usize, config: &Config) -> bool {
        let due_at = self.silent_since[host] + config.patience;
        let outlasts_deadline = config.timeout.is_some_and(|timeout| self.began_at + timeout <= due_at);
        now >= due_at || (outlasts_deadline && self.reported.contains(&host))
    }

    fn is_down(&self, now: Moment, host: usize, config: &Config) -> bool {
        self.reported.contains(&host) || self.is_overdue(now, host, config)
    }

    /// Whether `--stop-after` has to wait for news of this worker's host, because the issuer was stopped.
    fn is_in_doubt(&self, now: Moment, one: &Recipient, config: &Config) -> bool {
        config.stop_after.is_some()
            && one.verdict.is_none()
            && self.silent_since[one.host_index] < self.woke_at + CHECK_EVERY
            && !self.is_down(now, one.host_index, config)
    }

    /// Whether the issuer must leave a free place empty.
    pub(crate) fn must_wait(&self, now: Moment, coordinator: &Coordinator) -> bool {
        let mut all = coordinator.recipients().iter();
        all.any(|one| self.is_in_doubt(now, one, coordinator.config()))
    }

    /// Checks what the coordinator did in its last step.
    pub(crate) fn check(&mut self, now: Moment, coordinator: &Coordinator) {
        if coordinator.phase() == Phase::Listing {
            return;
        }
        if !std::mem::replace(&mut self.is_list_fixed, true) {
            self.restart_clocks(now);
        }
        let mut hosts = BTreeSet::new();
        for (index, one) in coordinator.recipients().iter().enumerate() {
            if one.was_asked() && self.asked.insert(index) {
                self.check_asked(now, one, coordinator);
            }
            let is_lost = matches!(one.verdict, Some(BroadcastVerdict::Unreachable(_))) && !one.is_whole_host();
            // The first of a host's workers is the one that was under way or had its turn.
            if is_lost && self.given_up.insert(index) && hosts.insert(one.host_index) {
                self.check_given_up(now, index, coordinator);
            }
        }
    }

    fn check_asked(&self, now: Moment, asked: &Recipient, coordinator: &Coordinator) {
        let (config, name) = (coordinator.config(), asked.name());
        assert!(
            !self.is_overdue(now, asked.host_index, config),
            "B13: {name} is asked although its host is overdue"
        );
        assert!(
            !self.must_wait(now, coordinator),
            "B14: {name} is asked before the issuer knows which hosts are up"
        );
        let is_down = |one: &&Recipient| one.verdict.is_none() && self.is_down(now, one.host_index, config);
        let down = coordinator.recipients().iter().filter(is_down).count();
        let failures = coordinator.counts_without_excused().unsuccessful();
        assert!(
            config.stop_after.is_none_or(|most| failures + down < most as usize),
            "B14: {name} is asked after {failures} failures, while {down} workers are down"
        );
    }

    fn check_given_up(&self, now: Moment, index: usize, coordinator: &Coordinator) {
        let (config, all) = (coordinator.config(), coordinator.recipients());
        let (host, name) = (all[index].host_index, all[index].name());
        let counts = coordinator.counts_without_excused();
        let places = config.batch.map_or(usize::MAX, |batch| batch.count(counts.expected));
        let has_room = |ahead: &[Recipient]| ahead.iter().filter(|one| holds_place(now, one, config)).count() < places;
        let is_in_line = |one: &Recipient| !one.was_asked() && one.verdict.is_none();
        let ahead = &all[..index];
        let is_needed = all[index].was_asked() || (has_room(ahead) && !ahead.iter().any(is_in_line));
        let has_stopped = config
            .stop_after
            .is_some_and(|most| counts.unsuccessful() >= most as usize);
        let has_stopped = has_stopped && has_room(all) && !all.iter().any(is_in_line);
        assert!(
            (is_needed && self.is_overdue(now, host, config)) || (has_stopped && self.is_down(now, host, config)),
            "B13: {name} is given up too early"
        );
        assert!(
            all.iter().all(|one| one.host_index != host || one.verdict.is_some()),
            "B13: {name} is given up without the other workers of its host"
        );
    }
}
