//! Formats a series of pings to one host. Pure.
//!
//! As text, the first answer of each broker is shown in full, and the next ones in one line each. The statistics follow
//! at the end, as in ping(8). In JSON, each ping is an object (`"kind":"probe"`), and another one follows at the end
//! (`"kind":"summary"`). Times are in milliseconds.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::json;
use zhit_core::protocol::message::{Pong, PongWorker, ProcessState, ServerProcess, ServerState};
use zhit_core::protocol::{Moment, Term};
use zhit_core::text::human::{count, millis, size, span};
use zhit_core::text::one_line;

use super::broadcasts::Broadcast;
use crate::inspect::query::hosts::{OFF, SlotCounts, build_of, drain_of, idle_slots, object, peak_memory, problem};
use crate::inspect::query::inquiry::Answer;
use crate::inspect::query::pools::pools_of;
use crate::inspect::query::troubles::{self, SERVERS, dead_pools, trouble};
use crate::leadership::incident::Incident;
use crate::term::{Cell, Format, Paint, Screen, Statistics, Table, json, paragraph};

/// The maximum number of rows in the table of server processes, so that the whole answer fits on a screen.
const PROCESSES_SHOWN_MAX: usize = 8;

/// Formats the answers as they arrive, and counts them.
#[derive(Clone, Debug)]
pub(super) struct Report {
    format: Format,
    screen: Screen,
    /// The host to ping, for reporting a missing answer.
    host: String,
    /// What to suggest if the host has no workers.
    advice: Option<String>,
    /// The pid and term of the broker that answered last.
    last_broker: Option<(u32, Term)>,
    statistics: Statistics,
    /// Whether the last answer reported a problem.
    has_problem: bool,
}

impl Report {
    /// Creates a report about `host`. `screen` says how stdout shows colours.
    pub(super) fn new(format: Format, screen: Screen, host: &str, advice: Option<&str>) -> Self {
        Self {
            format,
            screen,
            host: host.to_owned(),
            advice: advice.map(str::to_owned),
            last_broker: None,
            statistics: Statistics::default(),
            has_problem: false,
        }
    }

    /// Whether a ping was lost or the last answer reported a problem.
    pub(super) const fn is_incomplete(&self) -> bool {
        self.statistics.lost > 0 || self.has_problem
    }

    /// Records the answer to ping number `seq` (starting at 1), and returns the text to print.
    pub(super) fn answer(&mut self, seq: u32, answer: &Answer) -> String {
        let host = self.strong(&self.host);
        let earlier_broker = self.last_broker;
        if let Answer::Pong(pong, rtt) = answer {
            self.statistics.add(Some(*rtt));
            self.has_problem = problem(pong).is_some();
            self.last_broker = Some((pong.pid, pong.term));
        } else if !matches!(answer, Answer::Off) {
            self.statistics.add(None);
        }
        match answer {
            _ if self.format == Format::Json => json::line(&object(seq, &self.host, answer)),
            Answer::Pong(pong, rtt) if earlier_broker == self.last_broker => {
                let host = self.strong(&pong.host);
                format!("{host}  seq {seq}  rtt {} ms  {}\n", millis(*rtt), self.counts(pong))
            }
            Answer::Pong(pong, rtt) => self.full_answer(pong, *rtt),
            Answer::Off => format!("{host}  seq {seq}  {}\n", self.screen.paint(Paint::Warn, OFF)),
            Answer::Unreachable(reason) => {
                let state = self.screen.paint(Paint::Bad, "not reached");
                format!("{host}  seq {seq}  {state}: {}\n", one_line(reason))
            }
            _ => {
                let reason = answer.silence_reason().unwrap_or_default();
                format!("{host}  seq {seq}  {}\n", self.screen.paint(Paint::Bad, &reason))
            }
        }
    }

    /// Describes the last incident in which this host's broker hung.
    pub(super) fn incident(&self, now: Moment, incident: &Incident) -> String {
        let age = incident.age(now);
        match self.format {
            Format::Json => {
                let ago_ms = age.map(|age| age.as_millis() as u64);
                json::line(&json!({ "kind": "verdict", "verdict": incident, "ago_ms": ago_ms }))
            }
            Format::Text => {
                let when = age.map_or_else(|| "before a reboot".to_owned(), |age| format!("{} ago", span(age)));
                format!("last incident: {} ({when})\n", one_line(&incident.to_string()))
            }
        }
    }

    /// The statistics to print at the end, `elapsed` after the first ping. Text output omits them for a single ping.
    /// Only JSON includes the `rollout` notes and the `broadcasts`.
    pub(super) fn summary(&self, elapsed: Duration, rollout: &[String], broadcasts: &[Broadcast]) -> String {
        let all = &self.statistics;
        let at = |percent| all.percentile(percent);
        let figures = || Some([at(0)?, all.average()?, at(100)?, at(99)?]);
        match self.format {
            Format::Json => json::line(&json!({
                "kind": "summary",
                "sent": all.sent(),
                "answered": all.answered,
                "lost": all.lost,
                "elapsed_ms": json::millis(elapsed),
                "rollout": rollout,
                "broadcasts": broadcasts,
                "rtt_ms": figures().map(|figures| {
                    let [min, avg, max, p99] = figures.map(json::millis);
                    json!({ "min": min, "avg": avg, "max": max, "p99": p99 })
                }),
            })),
            Format::Text if all.sent() < 2 => String::new(),
            Format::Text => {
                let paint = if all.lost > 0 { Paint::Bad } else { Paint::Plain };
                let lost = self.screen.paint(paint, &format!("{}% lost", all.lost_percent()));
                let rtt = figures().map_or_else(String::new, |figures| {
                    let [min, avg, max, p99] = figures.map(millis);
                    format!("; rtt min {min} avg {avg} max {max} p99 {p99} ms")
                });
                let took = if elapsed < Duration::from_secs(1) {
                    format!("{} ms", millis(elapsed))
                } else {
                    span(elapsed)
                };
                let (sent, answered) = (all.sent(), all.answered);
                format!("{sent} sent, {answered} answered, {lost} in {took}{rtt}\n")
            }
        }
    }

    fn full_answer(&self, pong: &Pong, rtt: Duration) -> String {
        let host = self.strong(&pong.host);
        let version = one_line(&pong.version);
        let up = span(Duration::from_millis(pong.uptime_ms));
        let rtt = millis(rtt);
        let mut text = format!(
            "{host}  broker pid {}  term {}  up {up}  zhit {version}  rtt {rtt} ms\n",
            pong.pid, pong.term
        );
        let mut troubles = troubles::lines([pong]);
        if !pong.trouble.is_empty() {
            troubles.insert(0, Cell::painted(&pong.trouble, Paint::Warn));
        }
        troubles.extend(drain_of(pong));
        text.extend(troubles.iter().map(|line| paragraph(line, self.screen)));
        if !pong.workers.is_empty() || dead_pools(pong).next().is_some() {
            text += &pools(pong, self.screen);
        }
        if !pong.workers.is_empty() {
            text += "\n";
            text += &table(pong, self.screen);
        }
        if pong
            .workers
            .iter()
            .any(|worker| worker.processes.list.iter().any(|process| process.number > 1))
        {
            text += "\n";
            text += &process_table(pong).render(self.screen);
        }
        // The broker of a very large host lists only some of its workers.
        let unlisted = u64::from(pong.workers_total).saturating_sub(pong.workers.len() as u64);
        if unlisted > 0 {
            text.extend(["and ", &count(unlisted, "more worker"), "\n"]);
        }
        text += &self.counts(pong);
        if let (0, Some(advice)) = (pong.workers_total, &self.advice) {
            text.extend(["; ", advice]);
        }
        text + "\n"
    }

    /// The line with the numbers of workers, slots and waiting clients: `1 worker, 4 slots: 3 idle, 1 busy; 0 waiting`.
    fn counts(&self, pong: &Pong) -> String {
        let paint = if pong.queued > 0 { Paint::Warn } else { Paint::Plain };
        let waiting = self.screen.paint(paint, &format!("{} waiting", pong.queued));
        if pong.workers_total == 0 {
            return format!("no workers; {waiting}");
        }
        let all = SlotCounts::of(pong);
        let (workers, slots) = (count(pong.workers_total.into(), "worker"), count(all.slots, "slot"));
        let mut text = format!("{workers}, {slots}: {} idle, {} busy", all.idle, all.busy);
        let others = [
            (all.draining, "draining"),
            (all.drained, "drained"),
            (all.silent, "silent"),
            (all.without_server, "without a server"),
        ];
        for (count, state) in others {
            if count > 0 {
                text.extend([", ", &count.to_string(), " ", state]);
            }
        }
        format!("{text}; {waiting}")
    }

    fn strong(&self, name: &str) -> String {
        self.screen.paint(Paint::Strong, &one_line(name))
    }
}

/// Formats one row per pool, followed by the paths of their latest crash reports. Pools with a problem come first.
fn pools(pong: &Pong, screen: Screen) -> String {
    let pools = pools_of(pong).into_iter().filter(|(_, pool)| !pool.has_only_callers());
    let mut pools: Vec<_> = pools.map(|(name, pool)| (name, pool.state)).collect();
    pools.sort_by_key(|(_, pool)| (pool.trouble.is_none(), pool.idle > 0));
    let has_sandbox = pong.workers.iter().any(|worker| worker.processes.is_sandboxed);
    let has_demand = pools.iter().any(|(_, pool)| pool.servers.is_some());
    let has_peak = pong.workers.iter().any(|worker| peak_memory(worker).is_some());
    let mut headings = vec!["POOL", ">SLOTS", ">IDLE", ">BUSY"];
    if has_demand {
        headings.push(SERVERS);
    }
    if has_sandbox {
        headings.push("SANDBOX");
    }
    headings.push("STATE");
    if has_peak {
        headings.push(">PEAK MEMORY");
    }
    headings.push("LAST CRASH");
    let mut table = Table::new(&headings);
    let mut reports = String::new();
    for (name, pool) in pools {
        let [state, last_crash] = pool.cells();
        let mut row: Vec<Cell> = vec![name.into()];
        for number in [pool.slots, pool.idle, pool.busy] {
            row.push(number.to_string().into());
        }
        if has_demand {
            row.push(pool.servers_cell());
        }
        if has_sandbox {
            row.push(sandbox_of(name, pong));
        }
        row.push(state);
        if has_peak {
            row.push(peak_of(name, pong));
        }
        row.push(last_crash);
        table.row(row);
        if let Some(crash) = pool.crash
            && !crash.report.is_empty()
        {
            // Leave the wrapping of this line to the terminal, so that users can copy the path.
            reports.extend([
                "crash report of ",
                &one_line(name),
                ": ",
                &one_line(&crash.report),
                "\n",
            ]);
        }
    }
    table.render_with_reasons(screen) + &reports
}

/// The highest peak memory in this pool.
fn peak_of(pool: &str, pong: &Pong) -> Cell {
    let workers = pong.workers.iter().filter(|worker| worker.pool == pool);
    workers
        .filter_map(peak_memory)
        .max()
        .map_or_else(|| "-".into(), |bytes| size(bytes).into())
}

/// Whether the workers of this pool have a sandbox.
fn sandbox_of(pool: &str, pong: &Pong) -> Cell {
    let workers = || pong.workers.iter().filter(|worker| worker.pool == pool);
    match workers().filter(|worker| worker.processes.is_sandboxed).count() {
        0 if workers().next().is_none() => "-".into(),
        0 => "no".into(),
        some if some < workers().count() => Cell::painted("partly", Paint::Warn),
        _ => "yes".into(),
    }
}

/// One row per worker. The columns BUILD and STATE appear only if a worker has something to show there.
fn table(pong: &Pong, screen: Screen) -> String {
    let mut headings = vec!["WORKER", "POOL", ">PID", ">SLOTS", ">IDLE", ">BUSY", ">HEARTBEAT"];
    let has_builds = has_builds(pong);
    if has_builds {
        headings.push("BUILD");
    }
    let has_state = pong.workers.iter().any(|worker| state(worker).is_some());
    if has_state {
        headings.push("STATE");
    }
    let mut table = Table::new(&headings);
    for worker in &pong.workers {
        let mut cells: Vec<Cell> = vec![
            worker.worker.to_string().into(),
            worker.pool.as_str().into(),
            if worker.pid == 0 {
                "-".into()
            } else {
                worker.pid.to_string().into()
            },
            worker.slots.to_string().into(),
            idle_slots(worker).to_string().into(),
            worker.busy.to_string().into(),
            format!("{} ago", silence(worker)).into(),
        ];
        cells.extend(has_builds.then(|| builds(&worker.processes.list)));
        let ok = has_state.then(|| "ok".into());
        cells.extend(state(worker).or(ok));
        table.row(cells);
    }
    let spare: &[&str] = if has_state {
        &["HEARTBEAT", "SLOTS", "IDLE", "BUSY", "BUILD"]
    } else {
        &[]
    };
    table.without_spare(spare, screen).render(screen)
}

fn has_builds(pong: &Pong) -> bool {
    let mut all = pong.workers.iter().flat_map(|worker| &worker.processes.list);
    all.any(|process| process.build.is_some())
}

/// The builds that these processes run. There are several during a reload.
fn builds(processes: &[ServerProcess]) -> Cell {
    let all: BTreeSet<_> = processes.iter().filter_map(build_of).collect();
    if all.is_empty() {
        "-".into()
    } else {
        Vec::from_iter(all).join(",").into()
    }
}

/// Formats one row per server process, across all workers. Processes that are not serving come first.
fn process_table(pong: &Pong) -> Table {
    let has_builds = has_builds(pong);
    let mut headings = vec!["SERVER", ">PID", ">BUSY", ">HITS", ">MEMORY"];
    headings.extend(has_builds.then_some("BUILD"));
    headings.push("STATE");
    let mut table = Table::new(&headings);
    let workers = pong.workers.iter();
    let all = workers.flat_map(|worker| worker.processes.list.iter().map(|process| (worker.worker, process)));
    let mut all: Vec<_> = all.collect();
    all.sort_by_key(|(_, process)| process.state == ProcessState::Serving);
    for (worker, process) in all.iter().take(PROCESSES_SHOWN_MAX) {
        let if_running = |text: String| Cell::from(if process.pid == 0 { "-".to_owned() } else { text });
        let paint = if process.state == ProcessState::Serving {
            Paint::Plain
        } else {
            Paint::Warn
        };
        let mut cells = vec![
            format!("{worker} #{}", process.number).into(),
            if_running(process.pid.to_string()),
            process.busy.to_string().into(),
            if_running(process.hits.to_string()),
            if_running(size(process.memory_bytes)),
        ];
        cells.extend(has_builds.then(|| builds(&[**process])));
        cells.push(Cell::painted(process.state.name(), paint));
        table.row(cells);
    }
    if let hidden @ 1.. = all.len().saturating_sub(PROCESSES_SHOWN_MAX) {
        table.row(vec![format!("and {hidden} more; --format json lists all").into()]);
    }
    table
}

/// A word for the worker's state, or `None` if it is working normally.
fn state(worker: &PongWorker) -> Option<Cell> {
    match trouble(worker) {
        Some((word, _)) => Some(Cell::painted(word, Paint::Bad)),
        None if worker.draining => Some(Cell::painted("draining", Paint::Warn)),
        None if worker.is_drained => Some(Cell::painted("drained", Paint::Warn)),
        None => (worker.server != ServerState::Working).then(|| Cell::painted("starting", Paint::Warn)),
    }
}

/// The time since the worker's last heartbeat.
fn silence(worker: &PongWorker) -> String {
    span(Duration::from_millis(worker.silent_ms.into()))
}

#[cfg(test)]
mod tests;
