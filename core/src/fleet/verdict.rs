//! Decides whether the latest version is refused. `zhit reload`, `zhit ping` and the log all repeat this verdict. Pure.

use humantime::format_duration;

use super::position::Obstacle;
use super::trial::{Gate, OldVersion, Trial};
use super::{Fleet, Position, ServerId, TemplateId};
use crate::protocol::message::{Outcome, ProcessState};

const STAYS: &str = "the old server stays in use";
const NONE_LEFT: &str = "no old server is left";
const NONE_SERVES: &str = "no old server takes new Hits";

/// The status of the latest version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VersionStatus {
    /// Its servers are starting, or its interface is being compared.
    Starting,
    /// It fails to start. The fleet retries, unless it [has given up](Fleet::has_given_up).
    CannotStart,
    /// It has started, and none of its Hits has succeeded yet.
    OnTrial,
    /// It has lost requests and served none, and no old server is left. The next requests decide whether it is refused.
    Losing,
    /// It has lost too many requests, or would break callers.
    Refused,
    /// It is serving in all positions.
    Accepted,
}

impl Fleet {
    /// The verdict on the latest version.
    pub fn version_status(&self) -> VersionStatus {
        let any = |fits: fn(&Position) -> bool| self.renewed_positions().any(fits);
        match self.rollout.trial() {
            _ if self.has_given_up() => VersionStatus::CannotStart,
            Some(trial) if trial.is_refused() => VersionStatus::Refused,
            _ if self.rollout.interfaces().gate() == Gate::Comparing => VersionStatus::Starting,
            Some(trial) if trial.old() == OldVersion::Gone && trial.losses() > 0 => VersionStatus::Losing,
            Some(_) if self.is_renewed() || any(Position::is_on_trial) => VersionStatus::OnTrial,
            None if self.is_renewed() => VersionStatus::Accepted,
            _ if any(|position| position.record.obstacle().is_some()) => VersionStatus::CannotStart,
            // The new version's server is asleep, or is restarting after a Hit.
            Some(trial) if trial.old() != OldVersion::Gone && self.rollout.latest().has_worked => {
                VersionStatus::OnTrial
            }
            _ => VersionStatus::Starting,
        }
    }

    /// The verdict as `zhit reload` sees it. That command waits while the outcome is pending, and fails if it remains
    /// pending.
    pub fn renewal(&self) -> Outcome {
        match self.version_status() {
            VersionStatus::Starting | VersionStatus::Losing => Outcome::Pending,
            VersionStatus::CannotStart | VersionStatus::Refused => Outcome::Refused,
            VersionStatus::OnTrial => Outcome::OnTrial,
            VersionStatus::Accepted => Outcome::Done,
        }
    }

    /// Whether the latest version has yet to pass its trial.
    pub const fn has_trial(&self) -> bool {
        self.rollout.trial().is_some()
    }

    /// Whether the latest version has worked and needs no trial, or no further one.
    pub const fn is_proven(&self) -> bool {
        !self.has_trial() && self.rollout.latest().has_worked
    }

    /// Whether the version on trial has started, but must keep running a little longer before it accepts its first Hit.
    pub fn is_settling(&self) -> bool {
        self.rollout.trial().is_some_and(Trial::is_untried)
            && self.renewed_positions().any(Position::is_on_trial)
            && self.renewed_positions().all(|position| position.untried().is_none())
    }

    /// Whether a refused version was the only one left, and no Hit has succeeded since. Other workers should then get
    /// the Hits.
    pub const fn is_failing(&self) -> bool {
        self.rollout.is_failing()
    }

    /// Tells the trial what the servers look like now.
    pub(super) fn judge(&mut self) {
        if self.rollout.trial().is_some() {
            let has_old_servers = self.old_positions().next().is_some();
            let cannot_start = self.version_status() == VersionStatus::CannotStart;
            self.rollout.on_judged(has_old_servers, cannot_start);
        }
    }

    /// Describes what is wrong with the latest version, or returns `None` if nothing has gone wrong so far. The text
    /// leaves out the [changes](Self::breaking_changes) that break callers.
    pub fn trouble(&self) -> Option<String> {
        if self.is_refused_for_interface() {
            let old = self.fate_of_old_version().map_or_default(|fate| format!("; {fate}"));
            return Some(format!("the new release would break callers, so it is refused{old}"));
        }
        let of_hits = self.trouble_of_hits();
        if self.breaking_changes().is_empty() {
            return of_hits;
        }
        let of_hits = of_hits.map_or_default(|text| format!("; {text}"));
        Some(format!(
            "the new release breaks callers, but serves because {}{of_hits}",
            self.end_of_old_version()
        ))
    }

    /// A method that has crashed or hung, if a call that returns can still help the trial to pass.
    pub fn awaited_method(&self) -> Option<&str> {
        let trial = self.rollout.trial()?;
        let gets_hits = trial.old() == OldVersion::Gone || !trial.is_refused();
        self.suspects().next().filter(|_| gets_hits)
    }

    fn trouble_of_hits(&self) -> Option<String> {
        let trial = self.rollout.trial()?;
        let Some(harm) = trial.harm() else {
            let text = "neither the previous version nor the new one has served a Hit yet";
            return trial.follows_failure().then(|| text.to_owned());
        };
        let next = match self.version_status() {
            _ if trial.old() == OldVersion::Gone => format!("and {}", self.end_of_old_version()),
            VersionStatus::Refused => "so it is refused until the next reload".to_owned(),
            _ if trial.has_served() => "so it gets one Hit at a time".to_owned(),
            _ => format!("so it gets one Hit every {}", format_duration(self.policy().grace)),
        };
        let old = self.fate_of_old_version().map_or_default(|fate| format!("; {fate}"));
        let error = self.rollout.last_error();
        let error = error.map_or_else(String::new, |error| format!("; the last error was {error}"));
        let served = if trial.has_served() { "" } else { " and served none" };
        let suspects = self.suspects().collect::<Vec<_>>().join(", ");
        let suspects = match self.awaited_method() {
            _ if suspects.is_empty() => suspects,
            Some(_) => format!("; {suspects} crashed or hung, and must return before the trial passes"),
            None => format!("; it crashed or hung in {suspects}"),
        };
        Some(format!(
            "the new server has {harm}{served}, {next}{old}{error}{suspects}"
        ))
    }

    /// Appends the current consequences to a server's `problem`.
    pub fn with_consequences(&self, id: ServerId, problem: &str) -> String {
        let position = self.position(id);
        let is_new = self.renewed_as(id).is_some();
        let is_refusal =
            is_new && self.rollout.latest().number > 1 && self.version_status() == VersionStatus::CannotStart;
        let trial = if is_new { self.rollout.trial() } else { None };
        let old = match trial {
            Some(trial) if trial.old() == OldVersion::Gone => is_refusal.then(|| self.end_of_old_version().to_owned()),
            Some(_) => self.fate_of_old_version(),
            None => position.current().map(|_| self.fate_of_server(position)),
        };
        let obstacle = if is_refusal { position.record.obstacle() } else { None };
        let next = obstacle.map(|obstacle| match obstacle {
            Obstacle::Failure => "zhit will retry the new one",
            Obstacle::Stall => "zhit keeps waiting for the new one",
        });
        let parts: Vec<&str> = [Some(problem), old.as_deref(), next].into_iter().flatten().collect();
        parts.join("; ")
    }

    /// Whether an earlier problem with this server still matters.
    pub fn is_unresolved(&self, id: ServerId) -> bool {
        let position = self.position(id);
        let is_vacated = self.canary.owns(id) && self.rollout.fallback().is_none();
        if is_vacated {
            return self.renewed_as(id).is_some() && self.version_status() == VersionStatus::CannotStart;
        }
        !position.is_settled() && !position.is_asleep()
    }

    /// The template of a refused version. It keeps using memory until the next reload.
    pub fn refused_template(&self) -> Option<TemplateId> {
        if self.rollout.trial().is_none() || self.renewal() != Outcome::Refused {
            return None;
        }
        self.templates.with_release(self.rollout.latest().number)
    }

    /// Describes an old version that has stopped serving. Its servers may still be finishing their Hits, or exiting.
    fn end_of_old_version(&self) -> &'static str {
        let mut running = self.summaries().filter(|server| server.state != ProcessState::Waiting);
        if running.any(|server| server.version < self.rollout.latest().number) {
            NONE_SERVES
        } else {
            NONE_LEFT
        }
    }

    /// Describes how long the old version will keep serving, or returns `None` if it is not serving.
    fn fate_of_old_version(&self) -> Option<String> {
        if self.rollout.fallback().is_none() {
            return self
                .old_positions()
                .next()
                .map(|position| self.fate_of_server(position));
        }
        let serves = self.positions.iter().any(Position::runs) || !self.positions.iter().any(Position::is_failing);
        let keeps_servers = |trial: Trial| trial.suspends_max_hits(self.positions[0].policy());
        if self.rollout.trial().is_some_and(keeps_servers) {
            return serves.then(|| self.fate_of_server(&self.positions[0]));
        }
        serves.then(|| STAYS.to_owned())
    }

    /// Describes how long this position's server will keep serving, given that its successor does not work.
    fn fate_of_server(&self, position: &Position) -> String {
        let policy = position.policy();
        let is_suspended = self
            .rollout
            .trial()
            .is_some_and(|trial| trial.suspends_max_hits(policy));
        let limit = if policy.has_keeper { "max_hits" } else { "--max-hits" };
        // A process with several slots serves until its successor works.
        let max_hits = if policy.belongs_to_hit || policy.stops_first {
            policy.max_hits
        } else {
            None
        };
        match max_hits {
            _ if is_suspended && !policy.has_keeper => format!("{STAYS}, and {limit} does not retire it"),
            Some(_) if !is_suspended => format!("the old server serves only until {limit} retires it"),
            _ => STAYS.to_owned(),
        }
    }
}
