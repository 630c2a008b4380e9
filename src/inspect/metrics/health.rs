//! Asks this host's broker about the host's health, for monitoring tools.

use std::time::Duration;

use zhit_core::Exit;
use zhit_core::protocol::message::{Pong, ServerState};

use super::oldest::{self, OldestRequests};
use super::prometheus;
use crate::inspect::PingOptions;
use crate::inspect::query::failure::{no_broker, silent_broker};
use crate::inspect::query::hosts::{drained_by, problem};
use crate::inspect::query::inquirer::Inquirer;
use crate::inspect::query::inquiry::Answer;
use crate::inspect::query::ready::{has_slot, workers_of};
use crate::runtime::{RuntimePath, broker_of};
use crate::term::exit::{ExitError, Failure};
use crate::term::{Output, print};

/// The causes that `/healthz` may quote from a worker's error text. The rest of that text contains paths, which HTTP
/// clients must not see.
const PUBLIC_CAUSES: [&str; 7] = [
    "no space left on device",
    "read-only file system",
    "quota exceeded",
    "too many open files",
    "too many processes",
    "not enough memory",
    "cannot allocate memory",
];

/// The state of this host.
pub(super) struct Health {
    /// The answer of its broker, if there was one.
    pong: Option<Pong>,
    /// The most important problem, if any, and its exit code.
    problem: Option<(Exit, String)>,
    /// `None` until the metrics are needed, because a health check must not disturb the slots.
    oldest: Option<OldestRequests>,
}

impl Health {
    /// Asks the broker, and waits up to `wait` for its answer.
    pub(super) fn ask(inquirer: &mut Inquirer<'_>, wait: Duration) -> Self {
        let answer = inquirer.ping(wait, true);
        if let Ok(Some(Answer::Pong(pong, _))) = answer {
            let problem = problem(&pong).map(|problem| (Exit::Incomplete, problem.text().to_owned()));
            return Self {
                pong: Some(*pong),
                problem,
                oldest: None,
            };
        }
        let why = answer.map_err(Failure::from).and_then(|_| reason(inquirer.home()));
        Self {
            pong: None,
            problem: Some(why.unwrap_or_else(|error| (Exit::Usage, error.to_string()))),
            oldest: None,
        }
    }

    /// Why this host cannot serve a Hit for `pool`, or for any pool. `None` if a worker is ready, regardless of other
    /// problems.
    pub(super) fn obstacle(&self, pool: Option<&str>) -> Option<String> {
        match &self.pong {
            // A private pool keeps serving on a drained host, but only counts as healthy if the check asks for that
            // pool by name.
            Some(pong) if has_slot(pong, pool) && (pool.is_some() || drained_by(pong).is_none()) => None,
            Some(pong) if drained_by(pong).is_some() => Some(format!(
                "this host is drained; to end this, run zhit resume {}",
                pong.host
            )),
            Some(pong) => {
                let of_pool = pool.map_or_default(|pool| format!(" of pool {pool}"));
                let cause = public_cause(pong, pool).map(|cause| format!(": {cause}"));
                let cause = cause.unwrap_or_default();
                Some(format!(
                    "no worker{of_pool} is ready{cause}; see zhit ping {}",
                    pong.host
                ))
            }
            // The full reason contains paths, which HTTP clients must not see.
            None => self.problem.as_ref().map(|(exit, _)| {
                let what = match exit {
                    Exit::NoBroker => "no broker runs on this host",
                    _ => "the broker of this host does not answer",
                };
                format!("{what}; run zhit ping there")
            }),
        }
    }

    /// The metrics of this host.
    pub(super) fn metrics(&mut self, inquirer: &mut Inquirer<'_>, host: &str) -> String {
        let oldest = self.oldest.get_or_insert_with(|| match &self.pong {
            Some(pong) => oldest::ask(inquirer, host, pong).unwrap_or_default(),
            None => OldestRequests::new(),
        });
        prometheus::describe(self.pong.as_ref(), self.problem.is_none(), oldest)
    }
}

/// Why a worker of this pool, or of any pool, cannot start requests, in words that are safe to show to anyone.
fn public_cause(pong: &Pong, pool: Option<&str>) -> Option<&'static str> {
    let mut cause = None;
    for worker in workers_of(pong, pool) {
        let trouble = worker.trouble.to_lowercase();
        if let Some(shortage) = PUBLIC_CAUSES.into_iter().find(|words| trouble.contains(words)) {
            return Some(shortage);
        }
        if worker.server == ServerState::NoProgram {
            cause = Some("its program cannot start");
        } else if worker.processes.is_frozen {
            cause = Some("its server does not answer");
        }
    }
    cause
}

/// `--format prometheus`: prints the metrics once.
pub(in crate::inspect) fn print_metrics(options: &PingOptions, inquirer: &mut Inquirer<'_>) -> Result<Exit, Failure> {
    let mut health = Health::ask(inquirer, options.wait);
    let metrics = health.metrics(inquirer, &options.place.host);
    if let Some(signal) = inquirer.signal() {
        return Ok(Exit::of_signal(signal));
    }
    print(&mut Output::Stdout, metrics)?;
    match health.problem {
        Some((exit, why)) => Err(ExitError::with(exit, why)),
        None => Ok(Exit::Success),
    }
}

/// Why this host's broker has not answered.
fn reason(home: &RuntimePath) -> Result<(Exit, String), Failure> {
    Ok(if broker_of(home)?.is_none() {
        (Exit::NoBroker, no_broker(home, "no broker is running there"))
    } else {
        (Exit::Incomplete, silent_broker(home)?)
    })
}
