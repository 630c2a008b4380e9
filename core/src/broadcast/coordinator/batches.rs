//! Decides when the coordinator asks each worker: `--batch`, `--batch-wait` and `--stop-after`.

use std::time::Duration;

use super::{Action, Coordinator, Phase};
use crate::broadcast::Mode;
use crate::broadcast::member::{BroadcastVerdict, Recipient};
use crate::protocol::Moment;
use crate::protocol::mutation::{Rule, is_off};

impl Coordinator {
    /// The next worker in line and when it will be asked, if the broadcast is waiting for nothing but `--batch-wait`.
    pub fn batch_wait(&self) -> Option<(&Recipient, Moment)> {
        let at = self.next_place_at().filter(|_| self.under_way == 0)?;
        let next = self.recipients[self.next..].iter().find(|one| one.verdict.is_none())?;
        Some((next, at))
    }

    /// When the next empty place in the batch may be filled, if a worker is waiting for one.
    pub(super) fn next_place_at(&self) -> Option<Moment> {
        let has_unasked = self.phase == Phase::Asking && self.counts.outstanding > self.under_way;
        self.places_free_at.front().copied().filter(|_| has_unasked)
    }

    /// Frees the place of a worker that has a result (rule B12). Any result starts the wait, because a command that
    /// restarts its host never answers.
    pub(super) fn vacate_place(&mut self, now: Moment) {
        self.under_way = self.under_way.saturating_sub(1);
        if !self.config.batch_wait.is_zero() && !is_off(Rule::B12) {
            self.places_free_at.push_back(now + self.config.batch_wait);
        }
    }

    /// Asks the next workers in line or, after too many failures, skips all remaining ones.
    pub(super) fn ask_next(&mut self, now: Moment, out: &mut Vec<Action>) {
        if self.phase != Phase::Asking || self.time_left(now) == Some(Duration::ZERO) {
            return;
        }
        let counts = self.counts_without_excused();
        let most = self.config.stop_after.map_or(usize::MAX, |most| most as usize);
        if counts.unsuccessful() >= most || self.too_few.is_some() || self.config.mode == Mode::DryRun {
            self.skip_unasked(now, out);
        }
        while self.places_free_at.pop_front_if(|at| *at <= now).is_some() {}
        let window = self
            .config
            .batch
            .map_or(usize::MAX, |batch| batch.count(counts.expected));
        let mut indices = Vec::new();
        while self.under_way + self.places_free_at.len() < window
            && let Some(recipient) = self.recipients.get_mut(self.next)
        {
            // A worker may already have a result if its host was lost.
            if recipient.verdict.is_none() {
                recipient.first_asked_at = Some(now);
                recipient.last_asked_at = now;
                self.under_way += 1;
                indices.push(self.next);
            }
            self.next += 1;
        }
        self.ask(now, &indices, out);
    }

    pub(super) fn skip_unasked(&mut self, now: Moment, out: &mut Vec<Action>) {
        for index in std::mem::replace(&mut self.next, self.recipients.len())..self.recipients.len() {
            if self.recipients[index].verdict.is_none() {
                self.settle(now, index, BroadcastVerdict::Skipped, out);
            }
        }
    }
}
