//! The four tables of the screen: pools, hosts, the longest requests, and clients that wait. Pure.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use zhit_core::protocol::message::Waiting;
use zhit_core::text::human::span;

use super::facts::{Facts, Host, Load};
use super::filter::Filter;
use super::rates::limit;
use super::requests::Request;
use crate::inspect::query::slots::{activity, client, progress};
use crate::inspect::query::troubles::SERVERS;
use crate::term::{Cell, Paint, Table};

/// A narrow screen drops these columns of pools and hosts, in this order, before it truncates a state. SLOTS is roughly
/// the sum of the next two columns.
const SPARE_COLUMNS: [&str; 3] = [">SLOTS", ">MEDIAN", ">P99"];

/// The column of failed requests per second. It appears only while requests are failing, so it comes last to avoid
/// shifting other columns.
const FAILED: &str = ">FAIL/S";

/// The column of clients that got no slot, per second. It also appears only while there are any.
const REFUSED: &str = ">REFUSED/S";

/// The index of the pool column in the tables of requests and waiting clients.
const POOL_COLUMN: usize = 1;

/// The order of the rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum SortOrder {
    /// Problems, full pools and long-running entries first.
    #[default]
    Load,
    /// Slow pools and hosts first.
    Time,
    /// By name.
    Name,
}

/// A row of a table.
#[derive(Default)]
struct Row {
    name: String,
    /// The histogram buckets of the median and the 99th percentile.
    times: [Option<usize>; 2],
    cells: Vec<Cell>,
}

/// A table.
pub(super) struct Section {
    headings: Vec<&'static str>,
    rows: Vec<Row>,
    /// The line to show if there are no rows.
    empty: String,
}

/// All tables, with the rows that contain `text`, ignoring case. If `text` is the name of a pool or host, the numbers
/// cover only that pool or host.
pub(super) fn sections(facts: &Facts, order: SortOrder, text: &str) -> [Section; 4] {
    let filter = Filter::new(text, facts);
    let unknown = |empty: &str| facts.refusal.clone().unwrap_or_else(|| empty.to_owned());
    let mut all = [
        Section {
            headings: vec![
                "POOL",
                ">SLOTS",
                ">IDLE",
                ">BUSY",
                ">WAITING",
                ">REQ/S",
                ">MEDIAN",
                ">P99",
                SERVERS,
                "STATE",
                "LAST CRASH",
                FAILED,
                REFUSED,
            ],
            rows: pools(facts, &filter),
            empty: "no pools".to_owned(),
        },
        Section {
            headings: vec![
                "HOST", ">SLOTS", ">IDLE", ">BUSY", ">WAITING", ">REQ/S", ">MEDIAN", ">P99", "STATE", FAILED, REFUSED,
            ],
            rows: hosts(facts, &filter),
            empty: "no hosts".to_owned(),
        },
        Section {
            headings: vec![">RUNS FOR", "POOL", "SLOT", "CLIENT", "PROGRESS", "HIT"],
            rows: matching(requests(facts), &filter),
            empty: unknown("no slow requests"),
        },
        Section {
            headings: vec![">WAITS FOR", "POOL", "HOST", "CLIENT"],
            rows: matching(waiting(facts), &filter),
            empty: unknown("no clients waiting"),
        },
    ];
    let loads = || facts.hosts.values().flat_map(|host| host.pools.values());
    let has_failures = loads().any(|load| failure_rate(load) > 0.0);
    let has_refusals = loads().any(|load| load.refused > 0.0);
    if loads().all(|load| load.state.servers.is_none()) {
        all[0].remove(SERVERS);
    }
    for section in &mut all {
        if !has_failures {
            section.remove(FAILED);
        }
        if !has_refusals {
            section.remove(REFUSED);
        }
        match order {
            SortOrder::Load => {}
            SortOrder::Time => section.rows.sort_by_key(|row| Reverse(row.times)),
            SortOrder::Name => section.rows.sort_by(|one, other| one.name.cmp(&other.name)),
        }
        if !text.is_empty() {
            section.empty = format!("nothing here matches {text}");
        }
    }
    all
}

/// The rows of requests or waiting clients that match.
fn matching(mut rows: Vec<Row>, filter: &Filter) -> Vec<Row> {
    rows.retain(|row| {
        row.cells.iter().enumerate().any(|(column, cell)| match column {
            POOL_COLUMN => filter.has_name(cell.text()),
            _ => filter.has(cell.text()),
        })
    });
    rows
}

/// Full pools with a long queue come first.
fn by_load(load: &Load) -> (Reverse<u32>, u64) {
    let free = u64::from(load.state.idle) * 1000 / u64::from(load.state.slots.max(1));
    (Reverse(load.waiting), free)
}

fn pools(facts: &Facts, filter: &Filter) -> Vec<Row> {
    let mut pools: BTreeMap<&str, Load> = BTreeMap::new();
    for (name, host) in &facts.hosts {
        let wanted = host
            .pools
            .iter()
            .filter(|(pool, _)| filter.has_name(pool) || filter.has_name(name));
        wanted.for_each(|(pool, load)| pools.entry(pool).or_default().add(load));
    }
    let mut pools: Vec<_> = pools.into_iter().collect();
    pools.sort_by_key(|(_, load)| (load.state.trouble.is_none(), by_load(load)));
    let row = |(name, load): (&str, Load)| {
        let mut row = Row::new(name, &load);
        row.cells.push(load.state.servers_cell());
        row.cells.extend(load.state.cells());
        row.cells.extend(losses(&load));
        row
    };
    pools.into_iter().map(row).collect()
}

fn hosts(facts: &Facts, filter: &Filter) -> Vec<Row> {
    let mut hosts = Vec::new();
    for (name, host) in &facts.hosts {
        if let Some(load) = matching_load(name, host, filter) {
            hosts.push((name, host, load));
        }
    }
    hosts.sort_by_key(|(_, host, load)| (host.problem.is_none(), by_load(load)));
    let width = hosts.iter().map(|(name, ..)| name.len()).max().unwrap_or_default();
    let mut rows = Vec::new();
    for (name, host, load) in hosts {
        let mut row = Row::new(name, &load);
        let state = host.problem.clone().unwrap_or_else(|| "ok".into());
        if host.is_reached {
            row.cells.push(state);
            row.cells.extend(losses(&load));
        } else {
            row.cells = vec![Cell::painted(format!("{name:width$}  {}", state.text()), state.paint())];
        }
        rows.push(row);
    }
    rows
}

/// The load of the whole host if it matches the filter, or else of its matching pools. `None` if nothing matches.
fn matching_load(name: &str, host: &Host, filter: &Filter) -> Option<Load> {
    // If the filter matches a pool, ignore matches in the host's problem text, so that the numbers cover only that
    // pool.
    let has_pool = host.pools.keys().any(|pool| filter.has(pool));
    let problem_matches = host.problem.as_ref().is_some_and(|problem| filter.has(problem.text()));
    let host_matches = filter.has_name(name) || (!has_pool && problem_matches);
    let mut load = Load::default();
    let mut any_pool_matches = false;
    for (pool, pool_load) in &host.pools {
        if host_matches || filter.has_name(pool) {
            load.add(pool_load);
            any_pool_matches = true;
        }
    }
    if host_matches {
        load.waiting = host.queued;
    } else if !any_pool_matches {
        return None;
    }
    Some(load)
}

fn requests(facts: &Facts) -> Vec<Row> {
    let rows = facts.requests.iter().map(|request| {
        let slot = format!("{}/{}", request.host, request.slot);
        Row {
            cells: vec![
                running(request),
                request.pool.as_str().into(),
                slot.clone().into(),
                client(&request.state).into(),
                progress(&request.state).into(),
                request.state.hit.to_string().into(),
            ],
            name: slot,
            ..Row::default()
        }
    });
    rows.collect()
}

/// How long the request has run, such as `1m 3s` or `hung 1m 3s`, or how long the Hit has been `idle`.
fn running(request: &Request) -> Cell {
    let took = span(request.took);
    match activity(&request.state) {
        state if state.text() == "runs" => took.into(),
        state => Cell::painted(format!("{} {took}", state.text()), state.paint()),
    }
}

fn waiting(facts: &Facts) -> Vec<Row> {
    let rows = facts.waiting.iter().map(|(host, client)| Row {
        name: client.pool.clone(),
        times: [None; 2],
        cells: vec![
            span(Duration::from_millis(client.waited_ms.into())).into(),
            client.pool.as_str().into(),
            host.as_str().into(),
            waiting_client(client).into(),
        ],
    });
    rows.collect()
}

/// The client, such as `/orders (pid 4711)` or `/orders (beta)`.
fn waiting_client(client: &Waiting) -> String {
    let origin = match client.pid {
        _ if !client.origin.is_empty() => client.origin.clone(),
        0 if client.label.is_empty() => return dash(),
        0 => return client.label.clone(),
        pid => format!("pid {pid}"),
    };
    if client.label.is_empty() {
        origin
    } else {
        format!("{} ({origin})", client.label)
    }
}

impl Row {
    /// The row of a pool or host.
    fn new(name: &str, load: &Load) -> Self {
        let paint = |is_bad| if is_bad { Paint::Warn } else { Paint::Plain };
        let times = [50.0, 99.0].map(|percent| load.recent.as_ref()?.percentile(percent));
        let [median, p99] = times.map(|step| step.map_or_else(dash, limit));
        let cells = vec![
            name.into(),
            load.state.slots.to_string().into(),
            Cell::painted(
                load.state.idle.to_string(),
                paint(load.state.idle == 0 && load.waiting > 0),
            ),
            load.state.busy.to_string().into(),
            Cell::painted(load.waiting.to_string(), paint(load.waiting > 0)),
            load.recent
                .as_ref()
                .map_or_else(dash, |recent| rate(recent.per_second))
                .into(),
            median.into(),
            p99.into(),
        ];
        Self {
            name: name.to_owned(),
            times,
            cells,
        }
    }
}

fn dash() -> String {
    "-".to_owned()
}

/// The cells of [`FAILED`] and [`REFUSED`].
fn losses(load: &Load) -> [Cell; 2] {
    [failure_rate(load), load.refused].map(|per_second| {
        let paint = if per_second > 0.0 { Paint::Bad } else { Paint::Plain };
        Cell::painted(rate(per_second), paint)
    })
}

fn failure_rate(load: &Load) -> f64 {
    load.recent.as_ref().map_or(0.0, |recent| recent.failed_per_second)
}

fn rate(per_second: f64) -> String {
    match per_second {
        rate if rate > 0.0 && rate < 9.95 => format!("{rate:.1}"),
        rate => format!("{rate:.0}"),
    }
}

impl Section {
    /// Removes the column with this heading, if there is one.
    pub(super) fn remove(&mut self, heading: &str) {
        if let Some(at) = self.headings.iter().position(|known| *known == heading) {
            self.headings.remove(at);
            for row in self.rows.iter_mut().filter(|row| at < row.cells.len()) {
                row.cells.remove(at);
            }
        }
    }

    /// Removes [`SPARE_COLUMNS`] until the table fits into this width.
    pub(super) fn narrow(&mut self, width: usize) {
        for heading in SPARE_COLUMNS {
            if self.table(usize::MAX).width() <= width {
                return;
            }
            self.remove(heading);
        }
    }

    /// The number of lines needed to show the whole table.
    pub(super) fn height(&self) -> usize {
        if self.rows.is_empty() { 1 } else { self.rows.len() + 1 }
    }

    /// The table in at most `height` lines.
    pub(super) fn table(&self, height: usize) -> Table {
        let hidden = self.height().saturating_sub(height);
        if self.rows.is_empty() {
            return Table::new(&[&self.empty]);
        }
        let mut table = Table::new(&self.headings);
        // If rows are missing, the last line says so.
        let shown = if hidden > 0 {
            height.saturating_sub(2)
        } else {
            self.rows.len()
        };
        let missing = self.rows.len() - shown;
        self.rows
            .iter()
            .take(shown)
            .for_each(|row| table.row(row.cells.clone()));
        if missing > 0 {
            table.row(vec![Cell::painted(format!("and {missing} more"), Paint::Faint)]);
        }
        table
    }
}
