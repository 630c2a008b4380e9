//! Tests of the Prometheus output.

use std::assert_matches;
use std::collections::BTreeSet;

use zhit_core::protocol::limits::REQUEST_TIMES;
use zhit_core::protocol::message::{PongListener, PoolQueue};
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
            failures: None,
            memory_kills: 0,
            peak_memory: 0,
            methods: Vec::new(),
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
        queues: [("pages", 4), ("unserved", 3)]
            .map(|(pool, waiting)| PoolQueue {
                pool: pool.to_owned(),
                waiting,
            })
            .into(),
        workers: vec![counting, older],
        pools: vec![PoolTotals {
            turned_away: 8,
            micros: 200,
            waits: vec![0, 1],
            ..PoolTotals::default()
        }],
        ..Pong::default()
    };
    let text = describe(
        Some(&pong),
        false,
        &[(WorkerId(1), std::time::Duration::from_millis(1500))].into(),
    );
    for line in [
        "zhit_up 1",
        r#"zhit_turned_away_total{pool="pages"} 0"#,
        r#"zhit_turned_away_total{pool="(other)"} 8"#,
        r#"zhit_wait_duration_seconds_bucket{pool="(other)",le="0.0002"} 1"#,
        r#"zhit_hits_lost_total{pool="pages",worker="w1"} 3"#,
        r#"zhit_deadlines_total{pool="pages",worker="w1"} 4"#,
        "zhit_healthy 0",
        r#"zhit_oldest_request_age_seconds{pool="pages",worker="w1"} 1.5"#,
        "zhit_broker_term 3",
        "zhit_clients_waiting 7",
        r#"zhit_load{pool="pages"} 6"#,
        r#"zhit_load{pool="unserved"} 3"#,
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
    assert!(
        !text.contains("zhit_hosts_unreachable"),
        "this broker did not count them"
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
fn the_manual_lists_each_metric_and_the_examples_use_no_others() {
    let mut pong = Pong::default();
    pong.workers.push(PongWorker::default());
    pong.workers[0].processes.demand = Some(Box::default());
    let mut listener = PongListener::default();
    listener.socket.certificate_expires_at = Some(1);
    pong.state.get_or_insert_default().listeners.push(listener);
    pong.state.get_or_insert_default().unreachable_hosts = Some(0);
    let text = describe(Some(&pong), true, &OldestRequests::new());
    let known: Vec<&str> = text
        .lines()
        .filter_map(|line| line.strip_prefix("# HELP ")?.split(' ').next())
        .collect();
    let manual = include_str!("../../../../man/source/notes/metrics.txt");
    let listed = manual
        .lines()
        .filter_map(|line| line.strip_prefix("zhit_")?.split(' ').next());
    let listed: BTreeSet<String> = listed.map(|name| format!("zhit_{name}")).collect();
    assert_eq!(listed, known.iter().map(ToString::to_string).collect());
    for example in [
        include_str!("../../../../examples/prometheus/alerts.yml"),
        include_str!("../../../../examples/prometheus/dashboard.json"),
        include_str!("../../../../docs/monitor.md")
            .split_once("## Collect metrics")
            .unwrap()
            .1,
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
    let text = describe(None, false, &OldestRequests::new());
    let samples: Vec<&str> = text.lines().filter(|line| !line.starts_with('#')).collect();
    assert_eq!(samples, ["zhit_up 0", "zhit_healthy 0"]);
}

/// Grafana joins the rows of a host only if the queries have no other label in common.
#[test]
fn the_table_of_hosts_has_one_row_for_each() {
    let dashboard: serde_json::Value =
        serde_json::from_str(include_str!("../../../../examples/prometheus/dashboard.json")).unwrap();
    let mut panels = dashboard["panels"].as_array().unwrap().iter();
    let queries = panels.find(|panel| panel["title"] == "Hosts").unwrap()["targets"]
        .as_array()
        .unwrap();
    let others = queries
        .iter()
        .map(|query| query["expr"].as_str().unwrap())
        .filter(|query| !query.contains(" by (instance) ("));
    let others: Vec<_> = others.collect();
    assert_matches!(others[..], [only] if only.starts_with("max by (instance, version) ("));
}
