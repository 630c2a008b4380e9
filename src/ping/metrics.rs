//! Describes a host in the text format of Prometheus. Pure.
//!
//! Workers count their requests, so the numbers go on when the host gets a new broker. The labels are pool and worker. More
//! labels, such as the client, would need too many time series.

use std::fmt::{Display, Write as _};
use std::slice;

use zhit_core::protocol::limits::REQUEST_MICROS;
use zhit_core::protocol::message::{Pong, PongWorker, Work};

use super::hosts::SlotCounts;

const MICROS_PER_SECOND: f64 = 1e6;

/// A total of a worker: its name, its help, and its value.
type Counter = (&'static str, &'static str, fn(&Work) -> u64);

const COUNTERS: [Counter; 5] = [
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
];

/// Name of the histogram with the times of requests.
const DURATION: &str = "zhit_request_duration_seconds";

/// The metrics of a host. `pong` is the answer of its broker, if there was one.
pub(super) fn describe(pong: Option<&Pong>, is_healthy: bool) -> String {
    let mut page = Page::default();
    let mut state = |name, help, value| {
        page.family(name, "gauge", help);
        page.sample(name, &[], value);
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
        page.family("zhit_broker_info", "gauge", "The version of the broker.");
        page.sample("zhit_broker_info", &[("version", &pong.version)], 1);
        workers(&mut page, &pong.workers);
    }
    page.0
}

fn workers(page: &mut Page, workers: &[PongWorker]) {
    page.family("zhit_slots", "gauge", "Slots by state. Only idle slots get new Hits.");
    for worker in workers {
        let counts = SlotCounts::of_workers(slice::from_ref(worker));
        for (state, slots) in [
            ("idle", counts.idle),
            ("busy", counts.busy),
            ("draining", counts.draining),
            ("silent", counts.silent),
            ("without_server", counts.without_server),
        ] {
            let [pool, id] = &labels(worker);
            page.sample("zhit_slots", &[as_str(pool), as_str(id), ("state", state)], slots);
        }
    }
    page.family("zhit_slots_hung", "gauge", "Slots that hang.");
    for worker in workers {
        page.sample("zhit_slots_hung", &labels(worker).each_ref().map(as_str), worker.hung);
    }
    // Older workers do not count.
    let counting = || {
        workers
            .iter()
            .filter_map(|worker| Some((labels(worker), worker.work.as_ref()?)))
    };
    for (name, help, value) in COUNTERS {
        page.family(name, "counter", help);
        for (labels, work) in counting() {
            page.sample(name, &labels.each_ref().map(as_str), value(work));
        }
    }
    page.family(
        DURATION,
        "histogram",
        "Time from the start of a request to the end of its reply.",
    );
    for (labels, work) in counting() {
        page.histogram(DURATION, labels.each_ref().map(as_str), work);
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
struct Page(String);

impl Page {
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

    /// The times of a worker's requests. Each bucket also counts the requests of the buckets before it.
    fn histogram(&mut self, name: &str, [pool, worker]: [Label<&str>; 2], work: &Work) {
        let limits = REQUEST_MICROS
            .iter()
            .map(|micros| (*micros as f64 / MICROS_PER_SECOND).to_string());
        let mut count = 0;
        for (index, limit) in limits.chain(["+Inf".to_owned()]).enumerate() {
            count += work.times.get(index).copied().unwrap_or_default();
            self.sample(&format!("{name}_bucket"), &[pool, worker, ("le", &limit)], count);
        }
        let seconds = work.micros as f64 / MICROS_PER_SECOND;
        self.sample(&format!("{name}_sum"), &[pool, worker], seconds);
        self.sample(&format!("{name}_count"), &[pool, worker], count);
    }
}

#[cfg(test)]
mod tests {
    use zhit_core::protocol::limits::REQUEST_TIMES;
    use zhit_core::protocol::{Term, WorkerId};

    use super::*;

    #[test]
    fn each_metric_has_its_help_before_all_its_samples() {
        let mut times = vec![0; REQUEST_TIMES];
        (times[0], times[4], times[REQUEST_TIMES - 1]) = (2, 3, 1);
        let counting = PongWorker {
            worker: WorkerId(1),
            pool: "pages".to_owned(),
            slots: 4,
            busy: 1,
            work: Some(Work {
                hits: 5,
                requests: 6,
                failed: 1,
                bytes_in: 70,
                bytes_out: 80,
                micros: 2_500_000,
                times,
                lost: 3,
                deadlines: 4,
            }),
            ..PongWorker::default()
        };
        let older = PongWorker {
            worker: WorkerId(2),
            slots: 2,
            hung: 1,
            silent: true,
            work: None,
            ..counting.clone()
        };
        let pong = Pong {
            term: Term(3),
            version: "1\"\\\n".to_owned(),
            queued: 7,
            workers: vec![counting, older],
            ..Pong::default()
        };
        let text = describe(Some(&pong), false);
        for line in [
            "zhit_up 1",
            "zhit_healthy 0",
            "zhit_broker_term 3",
            "zhit_clients_waiting 7",
            r#"zhit_broker_info{version="1\"\\\n"} 1"#,
            r#"zhit_slots{pool="pages",worker="w1",state="idle"} 3"#,
            r#"zhit_slots{pool="pages",worker="w2",state="silent"} 1"#,
            r#"zhit_slots_hung{pool="pages",worker="w2"} 1"#,
            r#"zhit_requests_failed_total{pool="pages",worker="w1"} 1"#,
            r#"zhit_request_duration_seconds_bucket{pool="pages",worker="w1",le="0.0001"} 2"#,
            r#"zhit_request_duration_seconds_bucket{pool="pages",worker="w1",le="0.002"} 5"#,
            r#"zhit_request_duration_seconds_bucket{pool="pages",worker="w1",le="1000"} 5"#,
            r#"zhit_request_duration_seconds_bucket{pool="pages",worker="w1",le="+Inf"} 6"#,
            r#"zhit_request_duration_seconds_sum{pool="pages",worker="w1"} 2.5"#,
            r#"zhit_request_duration_seconds_count{pool="pages",worker="w1"} 6"#,
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is missing in:\n{text}");
        }
        assert!(
            !text.contains("zhit_hits_total{pool=\"pages\",worker=\"w2\"}"),
            "{text}"
        );
        let mut family = "";
        for line in text.lines() {
            match line.strip_prefix("# HELP ") {
                Some(help) => family = help.split(' ').next().unwrap_or_default(),
                None => assert!(line.trim_start_matches("# TYPE ").starts_with(family), "{line}"),
            }
        }
    }

    #[test]
    fn the_examples_use_only_metrics_that_exist() {
        let text = describe(Some(&Pong::default()), true);
        let known: Vec<&str> = text
            .lines()
            .filter_map(|line| line.strip_prefix("# HELP ")?.split(' ').next())
            .collect();
        for example in [
            include_str!("../../examples/prometheus/alerts.yml"),
            include_str!("../../examples/prometheus/dashboard.json"),
        ] {
            let words = example.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
            for name in words.filter(|word| word.starts_with("zhit_")) {
                assert!(
                    known.contains(&name.trim_end_matches("_bucket")),
                    "there is no metric {name}"
                );
            }
        }
    }

    #[test]
    fn without_an_answer_no_metric_claims_to_know_the_workers() {
        let text = describe(None, false);
        let samples: Vec<&str> = text.lines().filter(|line| !line.starts_with('#')).collect();
        assert_eq!(samples, ["zhit_up 0", "zhit_healthy 0"]);
    }
}
