//! `zhit ping --wait-ready`: waits until workers can serve.

mod causes;

use std::collections::BTreeSet;
use std::time::Duration;

use zhit_core::Exit;
use zhit_core::protocol::message::{Pong, PongWorker, ServerState};
use zhit_core::text::human::span;

use self::causes::LatestAnswers;
use super::inquirer::Inquirer;
use super::inquiry::Inquiry;
use crate::inspect::PingOptions;
use crate::os::clock;
use crate::term::exit::{ExitError, Failure};
use crate::term::note;

/// Pause between two checks of `--wait-ready`. It is short enough to notice a new slot soon, and long enough not to
/// load the broker.
const READY_CHECK_PAUSE: Duration = Duration::from_millis(50);

/// How long each check of `--wait-ready` waits for its answer. If the broker dies in the meantime, the next check asks
/// the next broker.
const READY_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// The result of the last check that was answered.
#[derive(Clone, Copy, Debug, Default)]
struct CheckResult {
    /// Number of ready workers.
    ready: u32,
    /// Number of server processes that have not started.
    unstarted: u32,
    /// Whether a worker cannot start its program.
    lacks_program: bool,
    /// Whether workers of all hosts count.
    is_of_cluster: bool,
}

/// Waits until enough workers are ready, but no longer than `patience`.
pub(crate) fn wait(options: &PingOptions, patience: Duration, inquirer: &mut Inquirer<'_>) -> Result<(), Failure> {
    let ends_at = clock::now() + patience;
    let mut last = None;
    let mut latest = LatestAnswers::default();
    // A script may start a worker on a machine outside the cluster, and wait for that one.
    let prefers_own = options.pool.is_none() && options.workers.is_none();
    let mut has_other = false;
    let mut noted = BTreeSet::new();
    while clock::now() < ends_at {
        let wait = ends_at.since(clock::now()).min(READY_CHECK_TIMEOUT);
        let (answers, is_of_cluster) = ask(options, wait, inquirer)?;
        let found = CheckResult::of(&answers, options.pool.as_deref(), is_of_cluster);
        latest.record(&answers, wait == READY_CHECK_TIMEOUT);
        if let Some(found) = found.filter(|found| found.ready >= options.workers.unwrap_or(1)) {
            if !(prefers_own && found.is_of_cluster) {
                return Ok(());
            }
            if !std::mem::replace(&mut has_other, true) {
                note(
                    &"ping: waiting for a worker on this machine first; to accept a worker on any host, add --workers 1",
                );
            }
        }
        last = found.or(last);
        // Keep waiting, because workers may still start on this machine, and a host may yet be given the key.
        for problem in key_problems(options, last, inquirer) {
            if noted.insert(problem.clone()) {
                note(&format_args!("ping: {problem}; still waiting"));
            }
        }
        if let Some(number) = inquirer.pause_until(ends_at.min(clock::now() + READY_CHECK_PAUSE))? {
            return Err(ExitError::with(Exit::of_signal(number), ""));
        }
    }
    let patience = span(patience);
    let problems = key_problems(options, last, inquirer);
    match last {
        Some(found) if has_other && found.is_of_cluster => Ok(()),
        Some(found) => {
            let why = latest.explain_shortage(options, found, &patience, inquirer)?;
            Err(ExitError::with(Exit::NoSlot, why))
        }
        None => {
            let why = latest.explain_silence(options, &problems, &patience, inquirer)?;
            Err(ExitError::with(Exit::NoBroker, why))
        }
    }
}

/// Describes any key problems that prevent this command from seeing workers. `found` is the last answer, if there was
/// one.
fn key_problems(options: &PingOptions, found: Option<CheckResult>, inquirer: &mut Inquirer<'_>) -> Vec<String> {
    match found {
        // The broker that answered forwards the questions, so it does not matter whether other hosts know the key.
        Some(found) if found.is_of_cluster => Vec::from_iter(options.place.no_key()),
        None if options.is_outside || inquirer.remote_target().is_some() => {
            inquirer.brokers.refusals().iter().cloned().collect()
        }
        _ => Vec::new(),
    }
}

/// Asks the brokers once. Returns their answers, and whether the workers of all hosts count.
fn ask(options: &PingOptions, wait: Duration, inquirer: &mut Inquirer<'_>) -> Result<(Inquiry, bool), Failure> {
    // A worker may start on this machine in the meantime.
    let is_outside = inquirer.needs_no_broker(options)?;
    if !(is_outside || (options.workers.is_some() && options.target.is_none())) {
        let host = inquirer.remote_target().unwrap_or(&options.place.host).to_owned();
        return Ok((Inquiry::of_ping(host, inquirer.ping(wait, false)?), false));
    }
    let mut hosts: Vec<String> = Vec::new();
    if !is_outside {
        hosts.push(options.place.host.clone());
    }
    hosts.extend(inquirer.brokers.current_others().keys().cloned());
    if !is_outside {
        inquirer.brokers.connect_to_host(None)?;
    } else if inquirer.brokers.other_host().is_none() {
        inquirer.brokers.connect_to_next_host()?;
    }
    let mut hosts = Inquiry::of_hosts(&hosts, &[]);
    inquirer.ask(&mut hosts, wait, false)?;
    if is_outside && !hosts.has_answer() {
        inquirer.brokers.connect_to_next_host()?;
    }
    hosts.excuse(&inquirer.brokers.drained_hosts());
    Ok((hosts, true))
}

impl CheckResult {
    /// Counts the workers of this pool, or of all pools. Returns `None` if no broker answered.
    fn of(answers: &Inquiry, pool: Option<&str>, is_of_cluster: bool) -> Option<Self> {
        answers.pongs().next()?;
        let workers = || answers.pongs().flat_map(|pong| workers_of(pong, pool));
        Some(Self {
            ready: workers().filter(|worker| is_ready(worker)).count() as u32,
            unstarted: workers().map(|worker| worker.processes.unstarted).sum(),
            lacks_program: workers().any(|worker| worker.server == ServerState::NoProgram),
            is_of_cluster,
        })
    }
}

/// A worker is ready when all its processes are.
fn is_ready(worker: &PongWorker) -> bool {
    can_serve(worker) && worker.processes.unstarted == 0
}

/// Whether a slot of this pool, or of any pool if `None`, can serve a Hit now or after its current one. Unlike with
/// `--wait-ready`, the slots of a drained host do not count.
pub(crate) fn has_slot(pong: &Pong, pool: Option<&str>) -> bool {
    workers_of(pong, pool).any(|worker| can_serve(worker) && !worker.is_drained)
}

/// Like [`has_slot`], but ignores workers that step back (rule Q6).
pub(crate) fn has_healthy_slot(pong: &Pong, pool: &str) -> bool {
    let mut healthy = workers_of(pong, Some(pool)).filter(|worker| worker.processes.test_hit_pause_ms.is_none());
    healthy.any(|worker| can_serve(worker) && !worker.is_drained)
}

pub(crate) fn workers_of<'a>(pong: &'a Pong, pool: Option<&str>) -> impl Iterator<Item = &'a PongWorker> {
    let all = pong.workers.iter();
    all.filter(move |worker| pool.is_none_or(|pool| worker.pool == pool))
}

fn can_serve(worker: &PongWorker) -> bool {
    let is_missing = worker.draining || worker.silent || worker.expected || worker.processes.is_exiting;
    worker.slots > 0 && !is_missing && worker.server == ServerState::Working && !worker.processes.is_frozen
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A new broker lists workers that it knows only from their state files.
    #[test]
    fn a_worker_is_not_ready_before_its_slots_have_registered() {
        let mut worker = PongWorker {
            slots: 1,
            ..PongWorker::default()
        };
        for expected in [false, true] {
            worker.expected = expected;
            let workers = vec![worker.clone()];
            let pong = Pong {
                workers,
                ..Pong::default()
            };
            assert_eq!(has_slot(&pong, None), !expected);
        }
    }
}
