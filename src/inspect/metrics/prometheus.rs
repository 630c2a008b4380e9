//! Describes a host in the text format of Prometheus. Pure.
//!
//! Workers count their own requests, so the counters survive a change of broker. Only the broker's per-pool totals are
//! reset. The labels are pool, worker and method. More labels, such as the client, would create too many time series.

use std::collections::BTreeMap;
use std::fmt::{Display, Write as _};
use std::slice;

use zhit_core::protocol::limits::REQUEST_MICROS;
use zhit_core::protocol::message::{Demand, MethodWork, Pong, PongWorker, PoolTotals, ServerHistory, Work};

use super::oldest::OldestRequests;
use crate::inspect::query::hosts::{SlotCounts, drained_by};
use crate::inspect::query::troubles::listeners;

const MICROS_PER_SECOND: f64 = 1e6;

/// A per-worker counter: its name, its help text, and a function that reads its value.
type Counter<T> = (&'static str, &'static str, fn(&T) -> u64);

const COUNTERS: [Counter<Work>; 7] = [
    ("zhit_hits_total", "Hits that have ended.", |work| work.hits),
    ("zhit_requests_total", "Requests that have ended.", |work| work.requests),
    (
        "zhit_requests_failed_total",
        "Requests without a complete reply, or with an exit code other than 0.",
        |work| work.failed,
    ),
    ("zhit_request_bytes_total", "Size of all requests.", |work| {
        work.bytes_in
    }),
    ("zhit_reply_bytes_total", "Size of all replies.", |work| work.bytes_out),
    (
        "zhit_deadlines_total",
        "Requests that have passed their deadline.",
        |work| work.deadlines,
    ),
    (
        "zhit_memory_kills_total",
        "Servers and handlers that were killed, because they exceeded --kill-memory.",
        |work| work.memory_kills,
    ),
];

const SERVER_COUNTERS: [Counter<ServerHistory>; 3] = [
    (
        "zhit_server_starts_total",
        "Server processes that were started.",
        |all| all.starts,
    ),
    (
        "zhit_server_crashes_total",
        "Server processes that crashed or failed on their own.",
        |all| all.crashes,
    ),
    ("zhit_server_hangs_total", "Servers that have hung.", |all| all.hangs),
];

const METHOD_COUNTERS: [Counter<MethodWork>; 4] = [
    ("zhit_method_calls_total", "Calls that have ended.", |method| {
        method.calls
    }),
    (
        "zhit_method_raised_total",
        "Calls that have raised an error.",
        |method| method.raised,
    ),
    (
        "zhit_method_deadlines_total",
        "Calls that have passed their deadline.",
        |method| method.deadlines,
    ),
    (
        "zhit_method_crashes_total",
        "Calls during which the server exited.",
        |method| method.crashes,
    ),
];

/// The label for pools that the broker does not count separately. No pool can have this name.
const OTHER_POOLS: &str = "(other)";

/// The name of the histogram of request durations.
const DURATION: &str = "zhit_request_duration_seconds";

/// The metrics of a host. `pong` is the answer of its broker, if there was one.
pub(super) fn describe(pong: Option<&Pong>, is_healthy: bool, oldest: &OldestRequests) -> String {
    let mut text = MetricsText::default();
    let mut state = |name, help, value| {
        text.family(name, "gauge", help);
        text.sample(name, &[], value);
    };
    state(
        "zhit_up",
        "Whether the broker of this host answers.",
        u64::from(pong.is_some()),
    );
    state(
        "zhit_healthy",
        "Whether zhit ping finds no problem on this host.",
        u64::from(is_healthy),
    );
    if let Some(pong) = pong {
        state(
            "zhit_broker_term",
            "Number of the broker. Each new broker has a higher one.",
            pong.term.0,
        );
        state(
            "zhit_clients_waiting",
            "Clients that wait for a slot.",
            pong.queued.into(),
        );
        state(
            "zhit_drained",
            "Whether zhit drain has taken this host out of use.",
            u64::from(drained_by(pong).is_some()),
        );
        if let Some(count) = pong.state.as_ref().and_then(|host| host.unreachable_hosts) {
            state(
                "zhit_hosts_unreachable",
                "Other hosts that this broker cannot reach, not counting drained ones.",
                count.into(),
            );
        }
        text.family("zhit_broker_info", "gauge", "The version of the broker.");
        text.sample("zhit_broker_info", &[("version", &pong.version)], 1);
        workers(&mut text, &pong.workers);
        failures(&mut text, &pong.workers);
        ages(&mut text, &pong.workers, oldest);
        methods(&mut text, &pong.workers);
        servers(&mut text, &pong.workers);
        sleepers(&mut text, &pong.workers);
        pools(&mut text, pong);
        load(&mut text, pong);
        certificates(&mut text, pong);
    }
    text.0
}

fn workers(text: &mut MetricsText, workers: &[PongWorker]) {
    text.family("zhit_slots", "gauge", "Slots by state. Only idle slots get new Hits.");
    for worker in workers {
        let counts = SlotCounts::of_workers(slice::from_ref(worker));
        for (state, slots) in [
            ("idle", counts.idle),
            ("busy", counts.busy),
            ("draining", counts.draining),
            ("drained", counts.drained),
            ("silent", counts.silent),
            ("without_server", counts.without_server),
        ] {
            let [pool, id] = &labels(worker);
            text.sample("zhit_slots", &[as_str(pool), as_str(id), ("state", state)], slots);
        }
    }
    text.family("zhit_slots_hung", "gauge", "Slots that hang.");
    for worker in workers {
        text.sample("zhit_slots_hung", &labels(worker).each_ref().map(as_str), worker.hung);
    }
    // A worker has no totals until its control thread has registered.
    let counting = || {
        workers
            .iter()
            .filter_map(|worker| Some((labels(worker), worker.work.as_ref()?)))
    };
    for (name, help, value) in COUNTERS {
        text.family(name, "counter", help);
        for (labels, work) in counting() {
            text.sample(name, &labels.each_ref().map(as_str), value(work));
        }
    }
    text.family(
        DURATION,
        "histogram",
        "Time from the start of a request to the end of its reply.",
    );
    for (labels, work) in counting() {
        text.histogram(DURATION, &labels.each_ref().map(as_str), &work.times, work.micros);
    }
}

fn failures(text: &mut MetricsText, workers: &[PongWorker]) {
    let name = "zhit_failures_in_a_row";
    text.family(name, "gauge", "Requests that have failed since the last success.");
    for worker in workers {
        if let Some(work) = &worker.work {
            let count = work.failures.map_or(0, |failures| failures.count);
            text.sample(name, &labels(worker).each_ref().map(as_str), count);
        }
    }
}

fn ages(text: &mut MetricsText, workers: &[PongWorker], oldest: &OldestRequests) {
    let name = "zhit_oldest_request_age_seconds";
    text.family(name, "gauge", "How long the oldest running request has been running.");
    for worker in workers {
        if let Some(age) = oldest.get(&worker.worker) {
            text.sample(name, &labels(worker).each_ref().map(as_str), age.as_secs_f64());
        }
    }
}

/// Writes the expiry of each pool's certificate. If a pool has several listeners with TLS, the earliest one counts.
fn certificates(text: &mut MetricsText, pong: &Pong) {
    let mut earliest = BTreeMap::<&str, u64>::new();
    for listener in listeners(pong) {
        if let Some(at) = listener.socket.certificate_expires_at {
            let known = earliest.entry(&listener.pool).or_insert(at);
            *known = at.min(*known);
        }
    }
    if earliest.is_empty() {
        return;
    }
    let name = "zhit_certificate_expiry_timestamp_seconds";
    text.family(name, "gauge", "When the certificate of a listener expires.");
    for (pool, at) in earliest {
        text.sample(name, &[("pool", pool)], at);
    }
}

fn methods(text: &mut MetricsText, workers: &[PongWorker]) {
    let mut counter = |name, help, value: &dyn Fn(&MethodWork) -> String| {
        text.family(name, "counter", help);
        for worker in workers {
            let [pool, id] = &labels(worker);
            for method in worker.work.iter().flat_map(|work| &work.methods) {
                text.sample(
                    name,
                    &[as_str(pool), as_str(id), ("method", &method.name)],
                    value(method),
                );
            }
        }
    };
    for (name, help, value) in METHOD_COUNTERS {
        counter(name, help, &|method| value(method).to_string());
    }
    let seconds = |method: &MethodWork| (method.micros as f64 / MICROS_PER_SECOND).to_string();
    counter("zhit_method_seconds_total", "Time of all calls.", &seconds);
}

fn servers(text: &mut MetricsText, workers: &[PongWorker]) {
    for (name, help, value) in SERVER_COUNTERS {
        text.family(name, "counter", help);
        for worker in workers {
            if let Some(history) = &worker.processes.history {
                text.sample(name, &labels(worker).each_ref().map(as_str), value(history));
            }
        }
    }
    let name = "zhit_server_memory_bytes";
    text.family(
        name,
        "gauge",
        "Resident memory of the servers, with the processes that they have started.",
    );
    for worker in workers
        .iter()
        .filter(|worker| !worker.processes.list.is_empty() || worker.processes.demand.is_some())
    {
        let sizes = worker.processes.list.iter().map(|process| process.memory_bytes);
        text.sample(
            name,
            &labels(worker).each_ref().map(as_str),
            sizes.fold(0, u64::saturating_add),
        );
    }
}

/// Writes the metrics that exist only for workers with `--min-processes`.
fn sleepers(text: &mut MetricsText, workers: &[PongWorker]) {
    let on_demand =
        || (workers.iter()).filter_map(|worker| Some((labels(worker), worker.processes.demand.as_deref()?)));
    if on_demand().next().is_none() {
        return;
    }
    let mut gauge = |name, help, value: fn(&Demand) -> u32| {
        text.family(name, "gauge", help);
        for (labels, demand) in on_demand() {
            text.sample(name, &labels.each_ref().map(as_str), value(demand));
        }
    };
    gauge("zhit_servers_running", "Servers that take Hits.", |demand| {
        demand.running
    });
    gauge("zhit_servers_asleep", "Servers that start only on demand.", |demand| {
        demand.asleep
    });
}

/// The number of slots that each pool needs right now. Each client is counted by one host, so the sum over all hosts is
/// the cluster's load.
fn load(text: &mut MetricsText, pong: &Pong) {
    let name = "zhit_load";
    text.family(name, "gauge", "Busy slots, and clients that wait for a slot.");
    let busy = pong.workers.iter().map(|worker| (&worker.pool, worker.busy));
    let waiting = pong.queues.iter().map(|queue| (&queue.pool, queue.waiting));
    let mut pools = BTreeMap::<&str, u64>::new();
    for (pool, count) in busy.chain(waiting) {
        *pools.entry(pool).or_default() += u64::from(count);
    }
    for (pool, load) in pools {
        text.sample(name, &[("pool", pool)], load);
    }
}

/// Writes the broker's per-pool totals. Every pool that has a worker is reported from 0, because Prometheus does not
/// count the first value of a series as an increase.
fn pools(text: &mut MetricsText, pong: &Pong) {
    let zero = PoolTotals::default();
    let served = pong.workers.iter().map(|worker| (&*worker.pool, &zero));
    let counted = pong.pools.iter().map(|totals| match &*totals.pool {
        "" => (OTHER_POOLS, totals),
        pool => (pool, totals),
    });
    let pools: BTreeMap<&str, &PoolTotals> = served.chain(counted).collect();
    let name = "zhit_turned_away_total";
    text.family(name, "counter", "Clients that got no slot.");
    for (pool, totals) in &pools {
        text.sample(name, &[("pool", pool)], totals.turned_away);
    }
    let name = "zhit_wait_duration_seconds";
    text.family(name, "histogram", "Time that queued clients waited for their slot.");
    for (pool, totals) in &pools {
        text.histogram(name, &[("pool", pool)], &totals.waits, totals.micros);
    }
    let name = "zhit_hits_lost_total";
    text.family(
        name,
        "counter",
        "Hits that have ended with their server, handler or worker.",
    );
    for worker in &pong.workers {
        if let Some(work) = &worker.work {
            text.sample(name, &labels(worker).each_ref().map(as_str), work.lost);
        }
    }
    for (pool, totals) in &pools {
        text.sample(name, &[("pool", pool), ("worker", "ended")], totals.lost);
    }
}

/// A label with its value.
type Label<T> = (&'static str, T);

fn labels(worker: &PongWorker) -> [Label<String>; 2] {
    [("pool", worker.pool.clone()), ("worker", worker.worker.to_string())]
}

fn as_str((name, value): &Label<String>) -> Label<&str> {
    (name, value)
}

/// The lines so far.
#[derive(Default)]
struct MetricsText(String);

impl MetricsText {
    /// Begins a metric. All its samples must follow.
    fn family(&mut self, name: &str, kind: &str, help: &str) {
        let _ = write!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}\n");
    }

    fn sample(&mut self, name: &str, labels: &[Label<&str>], value: impl Display) {
        self.0 += name;
        for (index, (label, text)) in labels.iter().enumerate() {
            let text = text.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
            let _ = write!(self.0, "{}{label}=\"{text}\"", if index == 0 { '{' } else { ',' });
        }
        let end = if labels.is_empty() { "" } else { "}" };
        let _ = writeln!(self.0, "{end} {value}");
    }

    /// Writes a histogram of durations in the buckets of [`REQUEST_MICROS`], and their sum. The buckets are cumulative.
    fn histogram(&mut self, name: &str, labels: &[Label<&str>], times: &[u64], micros: u64) {
        let limits = REQUEST_MICROS
            .iter()
            .map(|micros| (*micros as f64 / MICROS_PER_SECOND).to_string());
        let mut count = 0;
        for (index, limit) in limits.chain(["+Inf".to_owned()]).enumerate() {
            count += times.get(index).copied().unwrap_or_default();
            self.sample(&format!("{name}_bucket"), &[labels, &[("le", &limit)]].concat(), count);
        }
        let seconds = micros as f64 / MICROS_PER_SECOND;
        self.sample(&format!("{name}_sum"), labels, seconds);
        self.sample(&format!("{name}_count"), labels, count);
    }
}

#[cfg(test)]
mod tests;
