//! Decides whether a new version's interface lets it begin its trial. Pure.
//!
//! A starting server hands over the list of its methods. The worker [compares](Comparison::run) it with the list of
//! the version that serves, and the new version gets no Hit meanwhile.
//!
//! | the new list | then |
//! |---|---|
//! | breaks no caller | the trial begins |
//! | is the interface that served before the present one | the same: a rollback is never refused |
//! | breaks callers, and is the first list after `--allow-breaking` | the same |
//! | breaks callers otherwise | the version is refused and its servers stop. Once no old server is left, it serves, and the changes remain a trouble |
//! | is missing or unreadable, or the old one is | the trial begins, and `zhit reload` says that it did not compare |

use std::sync::Arc;

use super::trial::{Gate, OldVersion};
use super::{Action, Fleet, ServerId};
use crate::protocol::Moment;
use crate::protocol::message::InterfaceCheck;
use crate::protocol::mutation::{Bug, is_planted};

/// The list that a server has handed over, unchecked. Only the worker can read it.
pub type Interface = Arc<[u8]>;

/// The lists that the worker must compare.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Comparison {
    version: u64,
    previous: Option<Interface>,
    present: Interface,
    new: Interface,
}

/// The result of a [`Comparison`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Difference {
    /// No caller breaks, or the release is a rollback.
    Harmless,
    /// These changes can break callers.
    Breaking(Vec<String>),
    /// A list cannot be read, for this reason.
    Unknown(String),
}

impl Comparison {
    /// `breaks` returns the changes from its first list to its second that can break a caller. It may be slow.
    pub fn run(&self, breaks: impl Fn(&[u8], &[u8]) -> Result<Vec<String>, String>) -> Difference {
        let is_harmless = |old: &[u8], new: &[u8]| old == new || breaks(old, new).is_ok_and(|all| all.is_empty());
        // Both directions count, because a release that only adds to the previous interface is not a rollback.
        let is_rollback = |previous: &Interface| {
            is_harmless(previous, &self.new) && is_harmless(&self.new, previous) && !is_planted(Bug::RefusesRollback)
        };
        match breaks(&self.present, &self.new) {
            Ok(changes) if changes.is_empty() || self.previous.as_ref().is_some_and(is_rollback) => {
                Difference::Harmless
            }
            Ok(changes) => Difference::Breaking(changes),
            Err(why) => Difference::Unknown(why),
        }
    }
}

/// What is known about the latest version's list.
#[derive(Debug, Default)]
enum Stage {
    /// None of its servers has been ready yet.
    #[default]
    Unlisted,
    Comparing,
    /// It may serve.
    Open(InterfaceCheck),
    Breaks(Vec<String>),
}

/// The lists of the latest version, of the version that was serving when it began, and of the interface before that.
#[derive(Debug, Default)]
pub(super) struct Interfaces {
    previous: Option<Interface>,
    present: Option<Interface>,
    latest: Option<Interface>,
    stage: Stage,
    allows_breaking: bool,
}

impl Interfaces {
    /// Call this before a version begins. `has_served` says whether the last one got all Hits.
    pub(super) fn on_next_version(&mut self, has_served: bool) {
        let was_listed = !matches!(std::mem::take(&mut self.stage), Stage::Unlisted);
        let last = self.latest.take();
        if (has_served || is_planted(Bug::ComparesWithRefusedVersion)) && was_listed && last != self.present {
            self.previous = std::mem::replace(&mut self.present, last);
        }
        self.allows_breaking &= is_planted(Bug::PermissionOutlivesRelease);
    }

    /// `is_tried` says whether the version has a predecessor to be compared with.
    pub(super) fn on_listed(&mut self, version: u64, list: Option<Interface>, is_tried: bool) -> Option<Comparison> {
        if !matches!(self.stage, Stage::Unlisted) {
            if list == self.latest {
                return None;
            }
            // A server on trial starts whatever is installed, and that is no longer the release that was admitted.
            self.allows_breaking &= is_planted(Bug::PermissionOutlivesRelease);
        }
        self.latest = list;
        let check = match (&self.present, &self.latest) {
            _ if !is_tried => InterfaceCheck::Passed,
            (_, None) => InterfaceCheck::NoNewList,
            (None, _) => InterfaceCheck::NoOldList,
            (Some(present), Some(new)) if present == new => InterfaceCheck::Passed,
            (Some(present), Some(new)) => {
                self.stage = Stage::Comparing;
                return Some(Comparison {
                    version,
                    previous: self.previous.clone(),
                    present: Arc::clone(present),
                    new: Arc::clone(new),
                });
            }
        };
        self.stage = Stage::Open(check);
        None
    }

    /// Returns false if the result is outdated.
    pub(super) fn on_compared(&mut self, version: u64, comparison: &Comparison, difference: &Difference) -> bool {
        if comparison.version != version || self.latest.as_ref() != Some(&comparison.new) {
            return false;
        }
        self.stage = match difference {
            Difference::Breaking(changes) if !self.allows_breaking && !is_planted(Bug::AdmitsBreakingChanges) => {
                Stage::Breaks(changes.clone())
            }
            Difference::Harmless | Difference::Breaking(_) => Stage::Open(InterfaceCheck::Passed),
            Difference::Unknown(_) => Stage::Open(InterfaceCheck::Unreadable),
        };
        true
    }

    pub(super) const fn allow_breaking(&mut self) {
        self.allows_breaking = true;
    }

    pub(super) fn gate(&self) -> Gate {
        match self.stage {
            Stage::Comparing if !is_planted(Bug::HitBeforeComparison) => Gate::Comparing,
            Stage::Breaks(_) => Gate::Closed,
            Stage::Unlisted | Stage::Comparing | Stage::Open(_) => Gate::Open,
        }
    }
}

impl Fleet {
    /// Whether this server must hand over its list when it starts. Other starts of a release are spared that work.
    pub fn needs_interface(&self, id: ServerId) -> bool {
        let is_unknown = self.has_trial() || matches!(self.rollout.interfaces().stage, Stage::Unlisted);
        is_unknown && self.renewed_as(id).is_some() && !self.policy().has_keeper
    }

    /// Lets the version that has just begun break callers.
    pub const fn allow_breaking(&mut self) {
        self.rollout.on_breaking_allowed();
    }

    /// A starting server is about to be reported as working, and has handed over this list. The caller must run the
    /// returned comparison, and pass its result to [`on_compared`](Self::on_compared).
    pub fn on_listed(
        &mut self,
        now: Moment,
        id: ServerId,
        list: Option<Interface>,
        out: &mut Vec<Action>,
    ) -> Option<Comparison> {
        if !self.needs_interface(id) || !self.position(id).is_starting(id) {
            return None;
        }
        let comparison = self.rollout.on_listed(list);
        self.go_on_renewing(now, out);
        comparison
    }

    /// Acts on the result of a comparison. Returns false if another version or list has arrived since it began.
    pub fn on_compared(
        &mut self,
        now: Moment,
        comparison: &Comparison,
        difference: &Difference,
        out: &mut Vec<Action>,
    ) -> bool {
        if !self.rollout.on_compared(comparison, difference) {
            return false;
        }
        self.go_on_renewing(now, out);
        if self.is_refused_for_interface() {
            // Otherwise they would hold memory and licences, and answer broadcasts.
            let ids: Vec<ServerId> = self.summaries().map(|server| server.id).collect();
            for id in ids {
                if self.renewed_as(id).is_some() && self.position(id).is_in_use(id) {
                    self.position_mut(id).abandon(now, id, out);
                }
            }
        }
        true
    }

    /// The latest version's changes that break callers, unless they were admitted.
    pub fn breaking_changes(&self) -> &[String] {
        match &self.rollout.interfaces().stage {
            Stage::Breaks(changes) => changes,
            _ => &[],
        }
    }

    /// What `zhit reload` must know about the comparison.
    pub const fn interface_check(&self) -> InterfaceCheck {
        match self.rollout.interfaces().stage {
            Stage::Open(check) => check,
            Stage::Breaks(_) => InterfaceCheck::Breaks,
            Stage::Unlisted | Stage::Comparing => InterfaceCheck::Passed,
        }
    }

    /// Whether the old version keeps serving because the latest one would break callers.
    pub fn is_refused_for_interface(&self) -> bool {
        let has_old_version = self
            .rollout
            .trial()
            .is_some_and(|trial| trial.old() != OldVersion::Gone);
        has_old_version && !self.breaking_changes().is_empty()
    }
}
