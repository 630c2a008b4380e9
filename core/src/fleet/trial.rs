//! The trial of a new version. It lasts until one of its Hits has [succeeded](super::Proof). Pure.
//!
//! | on a server of the new version | then |
//! |---|---|
//! | its [interface](super::interfaces) is being compared, or breaks callers | it gets no Hit |
//! | a Hit begins | the next one follows after the grace period, even if the server crashes meanwhile |
//! | a Hit succeeds | the trial is over, and the new version replaces the old one |
//! | a Hit ends without passing, exceeds `--kill-memory`, or is killed after a cancel | the trial continues, because the visitor may be at fault |
//! | the server crashes or hangs in a Hit | the same, until this has happened [`LOST_MAX`] times; then the version is refused |
//! | a Hit succeeds, but a method that [crashed or hung](super::suspects) has not returned | the trial continues, and the next Hit follows as soon as none is open |
//! | such a method returns | its losses no longer count |
//! | a Hit calls no method, or ends while the server is waiting for its caller | the Hit does not count, and the next one follows at once unless an earlier one failed |
//! | no older server is left | it receives all Hits. Failed and lost ones are still reported as trouble |
//!
//! After a refusal or a failed start, `--max-hits` retires no old server until a version has passed its trial, unless
//! the old template can replace that server. A kept program is not enough, because its libraries may have changed.

use super::{Event, Policy, ServerId};
use crate::protocol::Moment;
use crate::protocol::mutation::{Bug, is_planted};
use crate::text::human::count;

/// A version is refused once it has lost this many Hits in its trial.
pub(super) const LOST_MAX: u32 = 3;

/// Once a version receives all Hits, the counts in its trouble message are capped at this value, because every change
/// to the text is logged and sent to the broker.
const COUNTED_MAX: u32 = 10;

/// What is left of the old version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum OldVersion {
    /// Its template, which can make more servers.
    Template,
    /// Its [program](super::programs), which can start more servers unless its libraries have changed.
    Program,
    /// Only the servers that are already running.
    #[default]
    Servers,
    Gone,
}

impl OldVersion {
    /// Whether the running servers may be the last ones of their version.
    pub(super) const fn may_be_irreplaceable(self) -> bool {
        matches!(self, Self::Program | Self::Servers)
    }

    /// Whether the version is the fallback, so that all positions keep running it.
    pub(super) const fn is_fallback(self) -> bool {
        matches!(self, Self::Template | Self::Program)
    }
}

/// Whether the new version's interface lets it have Hits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Gate {
    #[default]
    Open,
    Comparing,
    /// It would break callers.
    Closed,
}

/// What the Hits of a new version have shown, and what is left of the old one.
///
/// `failed` and `lost` only grow, and `old` only goes from a fallback to servers to nothing, so a refusal lasts until
/// the next version, unless a Hit that is still open clears the losses. The positions rely on that: while anything is
/// left of the old version, they neither restart a refused one nor give it Hits, and the `follows_` flags outlive a
/// reload. Otherwise a second broken reload would let `--max-hits` retire the old servers that the first refusal had
/// saved, and nothing could start them again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Trial {
    next_hit_at: Moment,
    /// Number of open Hits.
    open: u32,
    /// The number of Hits that received a reply and do not count as failed or lost yet.
    replied: u32,
    failed: u32,
    lost: u32,
    /// The losses in methods that have returned since.
    forgiven: u32,
    /// What the inconclusive Hits have earned.
    credit: Credit,
    gate: Gate,
    /// The server that has ignored a cancel since the last Hit began. That Hit has failed, so a hang isn't a loss.
    excused: Option<ServerId>,
    /// Whether an earlier version was refused, and none has passed its trial since.
    follows_refusal: bool,
    /// Whether this version or an earlier one could not start, and none has passed its trial since.
    follows_failed_start: bool,
    /// Whether the previous version received all Hits, and failed or lost every one.
    follows_failure: bool,
    old: OldVersion,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Credit {
    #[default]
    None,
    /// A Hit has succeeded, although the trial could not pass.
    HasServed,
    /// That has happened since the last Hit began, so the next one need not wait.
    MayHurry,
}

impl Trial {
    /// Creates the next version's trial. `last` is the trial that it interrupts.
    pub(super) fn after(last: Option<Self>, old: OldVersion) -> Self {
        Self {
            old,
            follows_refusal: last.is_some_and(Self::has_refusal),
            follows_failed_start: last.is_some_and(|last| last.follows_failed_start && last.old != OldVersion::Gone),
            follows_failure: last
                .is_some_and(|last| last.follows_failure || (last.old == OldVersion::Gone && !last.is_spotless())),
            ..Self::default()
        }
    }

    pub(super) const fn old(self) -> OldVersion {
        self.old
    }

    pub(super) const fn follows_failure(self) -> bool {
        self.follows_failure
    }

    /// When the new version receives its next Hit, or `None` if it was refused or is being compared.
    pub(super) fn next_hit_at(self) -> Option<Moment> {
        (!self.is_refused() && self.gate == Gate::Open).then_some(self.next_hit_at)
    }

    /// Whether the new version has yet to receive its first Hit.
    pub(super) fn is_untried(self) -> bool {
        self.next_hit_at == Moment::ZERO
    }

    pub(super) fn is_refused(self) -> bool {
        let is_replaceable = self.old != OldVersion::Gone || is_planted(Bug::RefusesOnlyVersion);
        self.losses() >= LOST_MAX || (self.gate == Gate::Closed && is_replaceable)
    }

    /// The lost Hits that count towards a refusal.
    pub(super) const fn losses(self) -> u32 {
        self.lost - self.forgiven
    }

    /// Whether a Hit would have passed the trial, but for a method that has yet to return.
    pub(super) fn has_served(self) -> bool {
        self.credit != Credit::None
    }

    /// Whether this server's Hit is being ended because of its caller's cancel.
    pub(super) fn excuses(self, id: ServerId) -> bool {
        self.excused == Some(id)
    }

    /// Whether the new version has neither failed nor lost a Hit.
    pub(super) const fn is_spotless(self) -> bool {
        self.lost == 0 && self.failed == 0
    }

    /// Whether the old version is still serving because a newer one was refused.
    fn has_refusal(self) -> bool {
        self.old != OldVersion::Gone && (self.follows_refusal || self.is_refused())
    }

    /// Whether the old servers must be kept: they may be irreplaceable, and the new version has failed or an earlier
    /// one was refused.
    pub(super) fn needs_old_servers(self) -> bool {
        self.old.may_be_irreplaceable() && (self.has_refusal() || !self.is_spotless())
    }

    /// Whether the old servers may exceed `--max-hits`. A limit of 1 always applies, because it promises a fresh
    /// process for each Hit.
    pub(super) fn suspends_max_hits(self, policy: Policy) -> bool {
        self.old.may_be_irreplaceable()
            && (self.has_refusal() || self.follows_failed_start)
            && policy.max_hits > Some(1)
    }

    /// Whether the counts in the trouble message still change with each failed Hit.
    pub(super) fn is_counting(self) -> bool {
        self.old != OldVersion::Gone || self.failed < COUNTED_MAX
    }

    /// The old version has lost its template or its program.
    pub(super) const fn on_fallback_lost(&mut self) {
        self.old = OldVersion::Servers;
    }

    /// The old version is not the fallback, and none of its servers is serving any more.
    pub(super) const fn on_old_servers_gone(&mut self) {
        self.old = OldVersion::Gone;
    }

    /// The verdict on the new version is that it cannot start.
    pub(super) const fn on_failed_start(&mut self) {
        self.follows_failed_start = true;
    }

    /// A Hit has begun on a server of the new version.
    pub(super) const fn on_hit(&mut self, next_hit_at: Moment) {
        self.next_hit_at = next_hit_at;
        self.open += 1;
        self.excused = None;
        self.keep_pace();
    }

    const fn keep_pace(&mut self) {
        if matches!(self.credit, Credit::MayHurry) {
            self.credit = Credit::HasServed;
        }
    }

    pub(super) const fn set_gate(&mut self, gate: Gate) {
        self.gate = gate;
    }

    /// The method that caused this many losses has returned.
    pub(super) fn forgive(&mut self, losses: u32) {
        if !is_planted(Bug::LossOutlivesReturn) {
            self.forgiven += losses.min(self.losses());
        }
    }

    /// Handles an event for a server of the new version. A Hit's events count even if its server has already exited.
    pub(super) fn on(&mut self, now: Moment, id: ServerId, event: Event, is_news: bool) {
        match event {
            Event::Replied => self.replied += 1,
            Event::Skipped { has_replied } => {
                self.replied = self.replied.saturating_sub(has_replied.into());
                // A version that has done harm keeps its pace.
                if self.is_spotless() {
                    self.next_hit_at = self.next_hit_at.min(now);
                }
            }
            Event::Inconclusive => {
                self.replied = self.replied.saturating_sub(1);
                self.credit = Credit::MayHurry;
            }
            Event::Released => {
                self.open = self.open.saturating_sub(1);
                // A request is known to have failed only if there are more replies than open Hits, because an open Hit
                // can still succeed.
                if self.replied > self.open {
                    self.replied = self.open;
                    self.failed = self.failed.saturating_add(1);
                }
                // The next Hit may crash the process, and would take an open one with it.
                if self.credit == Credit::MayHurry && self.open == 0 && !is_planted(Bug::InconclusiveHitKeepsPace) {
                    self.next_hit_at = self.next_hit_at.min(now);
                }
            }
            Event::LostRequest => self.on_lost(),
            Event::KilledRequest => self.on_failed(),
            Event::IgnoredCancel if !is_planted(Bug::CancelsRefuse) => {
                self.excused = Some(id);
                self.on_failed();
            }
            Event::Overdue | Event::Hung | Event::StuckHit if is_news && !self.excuses(id) => self.on_lost(),
            _ => {}
        }
    }

    const fn on_failed(&mut self) {
        self.failed = self.failed.saturating_add(1);
        self.replied = self.replied.saturating_sub(1);
    }

    const fn on_lost(&mut self) {
        self.lost = self.lost.saturating_add(1);
        self.keep_pace();
        self.replied = self.replied.saturating_sub(1);
    }

    /// Describes how many Hits the new version has lost or failed, or returns `None` if there were none.
    pub(super) fn harm(self) -> Option<String> {
        let hits = |hits: u32| match hits {
            COUNTED_MAX.. if self.old == OldVersion::Gone => format!("at least {COUNTED_MAX} Hits"),
            _ => count(hits.into(), "Hit"),
        };
        match (self.lost, self.failed) {
            (0, 0) => None,
            (0, failed) => Some(format!("failed {}", hits(failed))),
            (lost, 0) => Some(format!("lost {}", hits(lost))),
            (lost, failed) => Some(format!("lost {}, failed {}", hits(lost), hits(failed))),
        }
    }
}
