//! What is wrong with workers, listeners and pools. `zhit ping` and `zhit top` show it before their tables. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use zhit_core::health::IN_A_ROW;
use zhit_core::protocol::limits::{INTERVAL, LIVENESS};
use zhit_core::protocol::message::{Pong, PongListener, PongWorker, ProcessState, ServerState, Setback};
use zhit_core::text::human::{count, size, span};
use zhit_core::text::one_line;

use super::hosts::idle_slots;
use super::streak::FailureStreak;
use crate::term::{Cell, Paint};

/// A line names at most this many workers or processes, and only counts the rest.
const NAMED_MAX: usize = 3;

/// The column with the running servers of a pool. It exists only if a pool has `--min-processes`.
pub(crate) const SERVERS: &str = ">SERVERS";

/// A worker's problem, if it has one: a word for tables, and the reason.
pub(crate) fn trouble(worker: &PongWorker) -> Option<(&'static str, String)> {
    let stopped = Duration::from_millis(worker.loop_stopped_ms.into());
    let resume = || match worker.pid {
        0 => String::new(),
        pid => format!("; if a signal has stopped it: kill -CONT {pid}"),
    };
    Some(if worker.hung > 0 && stopped >= INTERVAL * LIVENESS {
        let span = span(stopped);
        ("hung", format!("hung: its loop has stopped for {span}{}", resume()))
    } else if worker.processes.stuck > 0 {
        ("hung", worker.trouble.clone())
    } else if worker.hung > 0 {
        let slots = count(worker.hung.into(), "slot");
        (
            "hung",
            format!("{slots} hung: the thread or handler is stopped or making no progress"),
        )
    } else if worker.silent {
        let silence = span(Duration::from_millis(worker.silent_ms.into()));
        (
            "silent",
            format!("silent: no heartbeat for {silence}, so it gets no new Hits{}", resume()),
        )
    } else if !worker.trouble.is_empty() && !worker.draining {
        let has_server = worker.server == ServerState::Working;
        (if has_server { "trouble" } else { "broken" }, worker.trouble.clone())
    } else {
        return None;
    })
}

/// A worker's servers that no longer receive Hits but have not exited. Only those from an earlier release are called
/// old, as in the worker's own messages.
fn ending_servers(worker: &PongWorker) -> [Option<String>; 2] {
    let list = &worker.processes.list;
    let newest = list.iter().map(|process| process.release).max().unwrap_or_default();
    let mut old = Vec::new();
    let mut replaced = Vec::new();
    for process in list {
        if process.pid == 0 || !matches!(process.state, ProcessState::Finishing | ProcessState::Stopping) {
            continue;
        }
        let name = format!("pid {} with {}", process.pid, count(process.busy.into(), "Hit"));
        if process.release < newest {
            old.push(name);
        } else {
            replaced.push(name);
        }
    }
    let line = |names: &[String], one: &str, several: &str| match names.len() {
        0 => None,
        1 => Some(format!("{one} still runs: {}", some_of(names))),
        _ => Some(format!("{several} still run: {}", some_of(names))),
    };
    [
        line(&old, "an old server", "old servers"),
        line(&replaced, "a replaced server", "replaced servers"),
    ]
}

/// Describes which servers run which release, if a worker sends new Hits to more than one release. A server on trial
/// gets [its own line](trials).
fn mixed_releases(worker: &PongWorker) -> Option<String> {
    let mut releases: BTreeMap<u32, Vec<String>> = BTreeMap::new();
    for process in &worker.processes.list {
        if process.state == ProcessState::Serving {
            let names = releases.entry(process.release).or_default();
            names.push(format!("pid {}", process.pid));
        }
    }
    let number = releases.len();
    if number < 2 {
        return None;
    }
    let (_, newest) = releases.pop_last()?;
    let older: Vec<String> = releases.into_values().flatten().collect();
    Some(format!(
        "{number} releases are serving: the newest in {}; older code in {}",
        some_of(&newest),
        some_of(&older)
    ))
}

fn refused_template(worker: &PongWorker) -> Option<String> {
    let template = worker.processes.refused_template.as_ref()?;
    Some(format!(
        "the template of the refused release stays until the next reload: pid {} with {}",
        template.pid,
        size(template.memory_bytes)
    ))
}

/// Describes any of a worker's servers that still have to prove that they work.
fn trials(worker: &PongWorker) -> Option<String> {
    let all = worker.processes.list.iter();
    let tried = all.filter(|process| process.state == ProcessState::OnTrial);
    let tried: Vec<String> = tried.map(|process| format!("pid {}", process.pid)).collect();
    let text = format!(
        "a new server is on trial until a Hit succeeds there: {}",
        some_of(&tried)
    );
    (!tried.is_empty()).then_some(text)
}

/// Notes a worker whose latest requests have all failed.
fn failures(worker: &PongWorker) -> Option<String> {
    let streak = FailureStreak::of(worker).filter(|streak| streak.count >= IN_A_ROW)?;
    Some(streak.to_string())
}

/// Explains why a worker steps back.
fn setback(worker: &PongWorker) -> Option<String> {
    let cause = match worker.processes.setback? {
        Setback::CannotRun => "its program keeps crashing or cannot run",
        Setback::NoSpace => "zhit's directories have no free space",
    };
    let pause = span(Duration::from_millis(worker.processes.test_hit_pause_ms?.into()));
    Some(format!(
        "{cause}, so it gets only one Hit every {pause} while another worker can serve; see its log"
    ))
}

/// A host's listeners.
pub(crate) fn listeners(pong: &Pong) -> impl Iterator<Item = &PongListener> {
    pong.state.iter().flat_map(|state| &state.listeners)
}

/// The notes of a host's listeners, or only of those for this pool.
pub(crate) fn listener_notes(pong: &Pong, wanted: Option<&str>) -> Vec<String> {
    let all = listeners(pong).filter(|listener| wanted.is_none_or(|wanted| wanted == listener.pool));
    all.filter_map(|one| remark(pong, one, &one.socket.note)).collect()
}

/// Says how many callers a host's listeners have refused recently.
pub(crate) fn refusal_notes(pong: &Pong) -> impl Iterator<Item = String> {
    listeners(pong).filter_map(|one| remark(pong, one, &one.socket.refusals))
}

fn remark(pong: &Pong, PongListener { pid, pool, .. }: &PongListener, text: &str) -> Option<String> {
    (!text.is_empty()).then(|| format!("pool {pool}, {}/listener {pid}: {}", pong.host, one_line(text)))
}

fn listener_lines(pong: &Pong) -> impl Iterator<Item = Cell> {
    let in_trouble = listeners(pong).filter(|listener| !listener.socket.trouble.is_empty());
    in_trouble.map(|PongListener { pid, pool, socket }| {
        let text = format!(
            "pool {pool}, {}/listener {pid} at {}: {}",
            pong.host, socket.address, socket.trouble
        );
        Cell::painted(text, if socket.is_failing() { Paint::Bad } else { Paint::Warn })
    })
}

fn some_of(names: &[String]) -> String {
    match names.split_at_checked(NAMED_MAX) {
        Some((first, others @ [_, ..])) => format!("{} and {} more", first.join(", "), others.len()),
        _ => names.join(", "),
    }
}

/// Returns one line for each problem of these hosts' workers and listeners, followed by the notes.
pub(crate) fn lines<'a>(hosts: impl IntoIterator<Item = &'a Pong>) -> Vec<Cell> {
    let hosts: Vec<&Pong> = hosts.into_iter().collect();
    let workers = hosts
        .iter()
        .flat_map(|pong| pong.workers.iter().map(|worker| (pong.host.as_str(), worker)));
    let mut lines = worker_lines(workers);
    lines.extend(hosts.iter().flat_map(|pong| listener_lines(pong)));
    lines.sort_by_key(|line| line.paint() != Paint::Bad);
    lines
}

/// Workers in the same pool share a line if their text is identical. Each worker is paired with its host's name.
pub(super) fn worker_lines<'a>(workers: impl Iterator<Item = (&'a str, &'a PongWorker)>) -> Vec<Cell> {
    let mut groups: BTreeMap<(bool, &str, String), Vec<String>> = BTreeMap::new();
    for (host, worker) in workers {
        let [old, replaced] = ending_servers(worker);
        let texts = [
            (false, trouble(worker).map(|(_, text)| text)),
            (true, failures(worker)),
            (true, setback(worker)),
            (true, old),
            (true, replaced),
            (true, mixed_releases(worker)),
            (true, refused_template(worker)),
            (true, trials(worker)),
        ];
        for (is_harmless, text) in texts {
            if let Some(text) = text {
                let names = groups.entry((is_harmless, &worker.pool, text)).or_default();
                names.push(format!("{host}/{}", worker.worker));
            }
        }
    }
    let lines = groups.into_iter().map(|((is_harmless, pool, text), names)| {
        let paint = if is_harmless { Paint::Warn } else { Paint::Bad };
        Cell::painted(format!("pool {pool}, {}: {text}", some_of(&names)), paint)
    });
    lines.collect()
}

/// The last crash or hang of a server.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LastCrash {
    pub(crate) ago: Duration,
    /// How the server failed, such as `SIGSEGV`.
    pub(crate) how: String,
    /// The path of the report; empty if there is none.
    pub(crate) report: String,
}

impl LastCrash {
    pub(crate) fn of(worker: &PongWorker) -> Option<Self> {
        let crash = worker.processes.history.as_ref()?.last.as_ref()?;
        Some(Self {
            ago: Duration::from_millis(crash.ago_ms.saturating_add(worker.silent_ms.into())),
            how: crash.how.clone(),
            report: crash.report.clone(),
        })
    }
}

/// The combined slots and condition of a group of workers.
#[derive(Clone, Debug, Default)]
pub(crate) struct PoolState {
    pub(crate) slots: u32,
    pub(crate) idle: u32,
    pub(crate) busy: u32,
    /// A one-word description of the problem, if any of the workers has one.
    pub(crate) trouble: Option<&'static str>,
    /// Whether any of the workers has a working server and accepts new Hits, now or after its current ones.
    serves: bool,
    /// Whether any of the workers is on a drained host.
    is_drained: bool,
    pub(crate) crash: Option<LastCrash>,
    /// For workers with `--min-processes`: how many servers are running, and the maximum.
    pub(crate) servers: Option<(u32, u32)>,
}

/// The pools whose last worker on this host has died.
pub(crate) fn dead_pools(pong: &Pong) -> impl Iterator<Item = (&str, PoolState)> {
    let state = PoolState {
        trouble: Some("dead"),
        ..PoolState::default()
    };
    let dead = pong.pools.iter().filter(|totals| totals.is_dead);
    dead.map(move |totals| (totals.pool.as_str(), state.clone()))
}

impl PoolState {
    pub(crate) fn of(worker: &PongWorker) -> Self {
        Self {
            slots: worker.slots,
            idle: idle_slots(worker),
            busy: worker.busy,
            trouble: trouble(worker).map(|(word, _)| word),
            serves: worker.server == ServerState::Working && !worker.draining && !worker.silent && !worker.is_drained,
            is_drained: worker.is_drained,
            crash: LastCrash::of(worker),
            servers: (worker.processes.demand.as_ref()).map(|demand| (demand.running, demand.processes)),
        }
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.slots = self.slots.saturating_add(other.slots);
        self.idle = self.idle.saturating_add(other.idle);
        self.busy = self.busy.saturating_add(other.busy);
        self.trouble = self.trouble.or(other.trouble);
        self.serves |= other.serves;
        self.is_drained |= other.is_drained;
        self.crash = self.crash.iter().chain(&other.crash).min().cloned();
        if let Some(more) = other.servers {
            let (running, all) = self.servers.unwrap_or_default();
            self.servers = Some((running.saturating_add(more.0), all.saturating_add(more.1)));
        }
    }

    /// The column [`SERVERS`] of a pool.
    pub(crate) fn servers_cell(&self) -> Cell {
        (self.servers).map_or_else(|| "-".into(), |(running, all)| format!("{running}/{all}").into())
    }

    /// The column STATE of a pool.
    pub(crate) fn cell(&self) -> Cell {
        match self.trouble {
            Some("broken" | "dead") if self.serves => Cell::painted("trouble", Paint::Bad),
            Some(word) => Cell::painted(word, Paint::Bad),
            None if self.slots == 0 => Cell::painted("no worker", Paint::Bad).or_word("unserved"),
            None if !self.serves && self.is_drained => Cell::painted("drained", Paint::Warn),
            None if !self.serves => Cell::painted("not ready", Paint::Warn).or_word("unready"),
            None if self.idle == 0 => Cell::painted("full", Paint::Warn),
            None => "ok".into(),
        }
    }

    /// The columns STATE and LAST CRASH of a pool.
    pub(crate) fn cells(&self) -> [Cell; 2] {
        let crash = self.crash.as_ref();
        let crash = crash.map(|crash| Cell::painted(format!("{} {} ago", crash.how, span(crash.ago)), Paint::Warn));
        [self.cell(), crash.unwrap_or_else(|| "-".into())]
    }
}
