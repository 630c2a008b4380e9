//! Questions about the servers, for the slots, the broker, `zhit ping` and `zhit reload`.

use std::collections::BTreeMap;

use zhit_core::fleet::{ServerId, TemplateId, VersionStatus};
use zhit_core::health::ServerCondition;
use zhit_core::protocol::limits::LISTED_PROCESSES_MAX;
use zhit_core::protocol::message::{Outcome, Processes, ServerProcess, ServerState, TemplateProcess};
use zhit_core::protocol::{Moment, SocketFraming};
use zhit_core::text::human::count;

use super::diagnosis::Trouble;
use super::history;
use super::readiness::Readiness;
use super::servers::Servers;
use super::state::State;
use crate::sync;
use crate::worker::handler;

impl Servers {
    /// How many servers are asleep; `None` if they never sleep.
    pub fn asleep(&self) -> Option<u32> {
        self.read(|state| state.demand().map(|demand| demand.asleep))
    }

    /// Why no server will start until its files change; `None` if one is running or will start.
    pub fn failure(&self) -> Option<String> {
        self.read(|state| Some(state.attempt.failure.as_ref()?.text.clone()))
    }

    /// Whether that [failure](Self::failure) came with its own fix.
    pub fn failure_has_remedy(&self) -> bool {
        self.read(|state| state.attempt.failure.as_ref().is_some_and(|one| one.has_remedy))
    }

    /// The process id of the server that gets new Hits, if the worker started it.
    pub fn pid(&self) -> Option<u32> {
        self.read(|state| {
            let id = state.fleet().vacant(None).or_else(|| state.fleet().current())?;
            Some(state.entries.get(&id)?.process.as_ref()?.pid)
        })
    }

    /// Whether every process of the latest version has worked, or the worker starts none.
    pub fn have_started(&self) -> bool {
        self.read(|state| !state.starts_processes() || state.fleet().is_renewed())
    }

    /// Whether the servers [have started](Self::have_started), or one of them has failed. One that is
    /// merely slow has not.
    pub fn has_start_ended(&self) -> bool {
        self.have_started() || self.read(|state| state.history.has_failure())
    }

    /// The servers' part in the worker's health.
    pub fn condition(&self) -> ServerCondition {
        self.read(|state| {
            let (readiness, fleet) = (state.readiness(), state.fleet());
            ServerCondition {
                state: readiness.state,
                trouble: readiness.trouble,
                test_hit_pause: fleet.is_failing().then_some(fleet.policy().grace),
                renewal: state.renewal(),
            }
        })
    }

    /// Whether a server on trial does not accept its first Hit yet.
    pub fn is_settling(&self) -> bool {
        self.read(|state| state.fleet().is_settling())
    }

    /// Whether only a failing version is left, so that other workers should get the Hits.
    pub fn is_failing(&self) -> bool {
        self.read(|state| state.fleet().is_failing())
    }

    /// Whether no server and no template is left.
    pub fn have_ended(&self) -> bool {
        self.read(|state| state.fleet().is_empty())
    }

    /// Whether a new Hit can be served, or told about the [failure](Self::failure).
    pub fn can_serve(&self) -> bool {
        self.read(|state| state.needs_no_server() || state.fleet().vacant(None).is_some())
    }

    /// Whether the servers can serve new Hits and, if not, why.
    pub fn readiness(&self) -> Readiness {
        self.read(State::readiness)
    }

    /// Lists the processes for `zhit ping`. `process_of` returns the pid and the resident bytes of a server's process.
    pub(crate) fn describe(
        &self,
        process_of: impl Fn(ServerId) -> Option<(u32, u64)>,
        template_of: impl Fn(TemplateId) -> Option<TemplateProcess>,
    ) -> Processes {
        let now = (self.clock)();
        let (_, last_memory_kill) = handler::memory_kills();
        let processes: Vec<_> =
            self.read(|state| state.entries.values().filter_map(|one| one.process.clone()).collect());
        let builds = sync::lock(&self.builds).of(&processes);
        self.read(|state| {
            let mut history = state.history.describe(now);
            if state.wanted.is_none()
                && let Some(killed_at) = last_memory_kill
            {
                history.last = Some(history::memory_kill(now.since(killed_at)));
            }
            Processes {
                list: state.list_processes(process_of, &builds),
                unstarted: state.unstarted(),
                stuck: state.stuck.len() as u32,
                is_exiting: self.context.is_ending(),
                is_sandboxed: self.context.sandbox.is_some(),
                history: Some(Box::new(history)),
                demand: state.demand().map(Box::new),
                test_hit_pause_ms: None,
                setback: None,
                cannot_run_code: None,
                is_frozen: state.is_frozen(now),
                refused_template: state.fleet().refused_template().and_then(template_of).map(Box::new),
            }
        })
    }
}

impl State {
    fn starts_processes(&self) -> bool {
        self.wanted.as_ref().is_some_and(|server| server.address().is_none())
    }

    /// Whether Hits should reach the slots even though no server works. After a failed start, each Hit checks for
    /// changed files, and fails immediately with the reason if none have changed.
    const fn needs_no_server(&self) -> bool {
        self.wanted.is_none() || self.attempt.failure.is_some()
    }

    /// Whether no slot can serve, because the server has not ended any of their Hits even after the grace period. A
    /// server that is merely slow ends them by then.
    fn is_frozen(&self, now: Moment) -> bool {
        let overdue = self.stuck.iter().filter(|hit| hit.until <= now).count();
        overdue > 0 && overdue >= self.fleet().policy().slots as usize
    }

    fn list_processes(
        &self,
        process_of: impl Fn(ServerId) -> Option<(u32, u64)>,
        builds: &BTreeMap<u32, u32>,
    ) -> Vec<ServerProcess> {
        let listed = self.fleet().summaries().filter_map(|summary| {
            let process = process_of(summary.id);
            if process.is_none() && !self.starts_processes() {
                return None;
            }
            let (pid, memory_bytes) = process.unwrap_or_default();
            Some(ServerProcess {
                number: self.fleet().number_of(summary.id),
                pid,
                state: summary.state,
                busy: summary.open,
                hits: summary.begun,
                memory_bytes,
                build: builds.get(&pid).copied(),
                release: u32::try_from(summary.version).unwrap_or(u32::MAX),
            })
        });
        listed.take(LISTED_PROCESSES_MAX).collect()
    }

    fn renewal(&self) -> (Outcome, String) {
        if self.wanted.is_none() {
            return (Outcome::Done, String::new());
        }
        let fleet = self.fleet();
        let cause = match fleet.version_status() {
            VersionStatus::Starting => Some("its new servers are starting".to_owned()),
            VersionStatus::CannotStart => {
                let failed = self.troubles.iter().filter(|one| one.state == ServerState::Failed);
                // The old template's servers may have troubles of their own, so prefer the server on trial.
                let best = failed.min_by_key(|trouble| !fleet.has_fallback(trouble.id));
                let trouble = best.or(self.troubles.first());
                trouble.map(|trouble| self.describe_trouble(trouble))
            }
            _ => self.version_report(),
        };
        (fleet.renewal(), cause.unwrap_or_default())
    }

    /// Whether a successor is ready and only needs a Hit to prove that it works, in which case an idle pool should not
    /// report a problem. With `raw` framing, however, an address accepts connections even if its server hangs.
    fn awaits_proof(&self, trouble: &Trouble) -> bool {
        let untried = self.fleet().position(trouble.id).untried();
        let entry = untried.and_then(|id| self.entries.get(&id));
        entry.is_some_and(|entry| entry.server.address().is_none() || entry.server.framing == SocketFraming::Zhit)
    }

    pub(super) fn readiness(&self) -> Readiness {
        let fleet = self.fleet();
        let demand = self.demand();
        let troubles: Vec<&Trouble> = self.troubles.iter().filter(|one| !self.awaits_proof(one)).collect();
        let is_dormant = demand.is_some_and(|demand| demand.waking + demand.wakeable > 0) && fleet.has_worked();
        let state = if self.needs_no_server() || fleet.current().is_some() || is_dormant {
            ServerState::Working
        } else {
            // While the old template is forking its next copy, clients should wait, regardless of any problem with the
            // new version.
            let decisive = troubles.iter().find(|trouble| !fleet.has_fallback(trouble.id));
            decisive.map_or(ServerState::Starting, |trouble| trouble.state)
        };
        let problems = [
            self.version_trouble(),
            self.describe_stuck(),
            troubles.first().map(|trouble| self.describe_trouble(trouble)),
            self.oversize.clone(),
        ];
        let trouble = problems.into_iter().flatten().find(|text| !text.is_empty());
        Readiness {
            state,
            trouble: trouble.unwrap_or_default(),
            places: fleet.places(),
            unstarted: self.unstarted(),
            is_exiting: self.context.is_ending(),
            demand,
            existing: if demand.is_some() { self.entries.len() } else { 0 },
        }
    }

    fn describe_stuck(&self) -> Option<String> {
        if self.stuck.is_empty() {
            return None;
        }
        let slots = count(self.stuck.len() as u64, "slot");
        Some(format!(
            "the server still runs calls that were given up, so {slots} cannot serve; if these calls hang, restart it"
        ))
    }
}
