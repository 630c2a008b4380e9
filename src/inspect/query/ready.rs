//! `zhit ping --wait-ready`: waits until workers can serve.

use std::collections::BTreeSet;
use std::time::Duration;

use zhit_core::Exit;
use zhit_core::protocol::message::{Pong, PongWorker, ServerState};
use zhit_core::text::human::{count, span};

use super::inquirer::Inquirer;
use super::inquiry::{Answer, Inquiry};
use crate::inspect::PingOptions;
use crate::os::clock;
use crate::term::exit::{ExitError, Failure};
use crate::term::{note, shell};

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
    // Needed by: scripts that start a worker on a machine outside the cluster, and wait for it.
    let prefers_own = options.pool.is_none() && options.workers.is_none();
    let mut has_other = false;
    let mut noted = BTreeSet::new();
    while clock::now() < ends_at {
        let found = check(options, ends_at.since(clock::now()).min(READY_CHECK_TIMEOUT), inquirer)?;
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
        Some(found) => Err(ExitError::with(
            Exit::NoSlot,
            explain(options, found, &patience, inquirer),
        )),
        None if !problems.is_empty() => Err(ExitError::with(Exit::NoBroker, problems.join("; "))),
        None if inquirer.needs_no_broker(options)? => {
            let why = format!(
                "no broker of the cluster has answered within {patience}; to see why, run {} ping",
                shell::zhit()
            );
            Err(ExitError::with(Exit::NoBroker, why))
        }
        None => Err(inquirer.no_broker(&format!("no answer within {patience}"), false)),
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

/// Asks the brokers once. Returns `None` if none answered.
fn check(options: &PingOptions, wait: Duration, inquirer: &mut Inquirer<'_>) -> Result<Option<CheckResult>, Failure> {
    // A worker may start on this machine in the meantime.
    let is_outside = inquirer.needs_no_broker(options)?;
    let is_of_cluster = is_outside || (options.workers.is_some() && options.target.is_none());
    let pongs: Vec<Pong> = if is_of_cluster {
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
        hosts.pongs().cloned().collect()
    } else if let Some(Answer::Pong(pong, _)) = inquirer.ping(wait, false)? {
        vec![*pong]
    } else {
        Vec::new()
    };
    let workers = || pongs.iter().flat_map(|pong| workers_of(pong, options.pool.as_deref()));
    // A worker is ready when all its processes are.
    let ready = workers().filter(|worker| can_serve(worker) && worker.processes.unstarted == 0);
    Ok((!pongs.is_empty()).then(|| CheckResult {
        ready: ready.count() as u32,
        unstarted: workers().map(|worker| worker.processes.unstarted).sum(),
        lacks_program: workers().any(|worker| worker.server == ServerState::NoProgram),
        is_of_cluster,
    }))
}

/// The error to report if too few workers became ready within `patience`.
fn explain(options: &PingOptions, found: CheckResult, patience: &str, inquirer: &Inquirer<'_>) -> String {
    let pool = options.pool.as_deref();
    let of_pool = pool.map(|pool| format!(" of pool {pool}")).unwrap_or_default();
    let what = match options.workers {
        Some(wanted) => format!(
            "only {} of {}{of_pool} became ready",
            found.ready,
            count(wanted.into(), "worker")
        ),
        None => format!("no slot{of_pool} was ready"),
    };
    if found.is_of_cluster
        && let Some(why) = options.place.no_key()
    {
        return format!("{what} within {patience}, on this host alone, because {why}");
    }
    let place = match inquirer.remote_target() {
        Some(host) => format!("on {host}"),
        None if found.is_of_cluster => "on the hosts that answer".to_owned(),
        None => format!(
            "according to the broker at {}",
            inquirer.home().broker_socket().display()
        ),
    };
    let zhit = shell::zhit();
    // This command's flags, such as --host and --key, are only valid for a worker on this machine.
    let advice = match (found.unstarted, inquirer.remote_target(), pool) {
        _ if found.lacks_program => format!("a worker cannot start its program; see {zhit} ping"),
        (0, Some(host), _) => format!("start a worker{of_pool} on {host}"),
        (0, ..) if found.is_of_cluster && options.is_outside => {
            format!("start a worker{of_pool} on a host of the cluster")
        }
        (0, _, Some(pool)) => format!("start a worker on this host: {zhit} worker --pool {pool}"),
        (0, _, None) => format!("start a worker on this host: {}", options.worker_command),
        (unstarted, ..) => format!("{} did not start; see {zhit} ping", count(unstarted.into(), "server")),
    };
    format!("{what} within {patience}, {place}; {advice}")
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
