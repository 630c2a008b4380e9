//! Counts the messages that broadcasts need in large clusters, by running zhit's real state machines on a network with
//! a simple cost model. README.md explains the model and shows the results.
//!
//! `ZHIT_SCALE=full ZHIT_TEST_SECONDS=86400 cargo test --release --test simulation scale -- --nocapture` simulates up
//! to a million workers, prints the table and writes scale.json. `benches/scale_chart.py` draws the charts from this
//! file.

mod cost;
mod host;
mod idle;
mod issuer_cost;
mod members;
mod table;
mod waiting;
mod world;

use std::time::Duration;

use table::Point;
use world::{Outcome, World};

/// The cluster sizes of the full run, in hosts. The last one is larger than a layout allows.
const HOSTS: [usize; 5] = [100, 300, 1000, 3000, 10_000];

/// Workers on each host in the full run.
const WORKERS: u32 = 100;

/// Counts the messages when no worker is late. Each worker is asked once, answers, and receives one confirmation, which
/// this simulation calls *thanks*.
#[test]
fn every_message_of_a_broadcast_is_accounted_for() {
    let (hosts, workers) = (100, 10);
    let Outcome {
        counts,
        closed_after,
        hops,
        sum,
        issuer,
        broker,
        other_broker,
        worker,
        unthanked,
        ..
    } = World::new(hosts, workers).run();
    let (all, others) = (hosts as u64 * u64::from(workers), hosts as u64 - 1);
    let per_host = u64::from(workers);
    assert!(counts.is_balanced(), "{counts:?}");
    assert_eq!((counts.expected as u64, counts.ok as u64, unthanked), (all, all, 0));
    // The issuer sends ROLL, ASK and thanks to each host. It receives one ROSTER per host and two ANSWERs per worker.
    assert_eq!((issuer.sent, issuer.received), (3 * 100, 100 + 2 * all));
    // The issuer's broker forwards all these messages, and sends a separate copy to each of its own workers.
    assert_eq!(
        broker.received,
        issuer.sent + others * (1 + 2 * per_host) + 2 * per_host
    );
    assert_eq!(broker.sent, issuer.received + others * 3 + 2 * per_host);
    // Every other broker receives ROLL, ASK, thanks, and two ANSWERs per worker. It forwards ASK and thanks to its
    // workers, and sends back a ROSTER and the ANSWERs.
    assert_eq!(other_broker.received, 3 + 2 * per_host);
    assert_eq!(other_broker.sent, 1 + 2 * per_host + 2 * per_host);
    // A worker gets ASK and thanks, and sends two ANSWERs.
    assert_eq!((worker.received, worker.sent), (2, 2));
    // On each hop, a message is sent once and received once.
    let sent = issuer.sent + broker.sent + others * other_broker.sent + all * worker.sent;
    let received = issuer.received + broker.received + others * other_broker.received + all * worker.received;
    assert_eq!((sum.messages, sum.messages), (sent, received), "{:?}", sum.kinds);
    // The longest chain of messages: ROLL has 2 hops, ROSTER 2, ASK 3, ANSWER 3.
    assert_eq!(hops, 10);
    assert!(closed_after < Duration::from_millis(250), "{closed_after:?}");
}

/// In each news interval, a broker exchanges one NEWS with every other broker, plus a greeting in every tenth interval.
/// The interval grows with the number of hosts, so the message rate stays constant.
#[test]
fn an_idle_broker_exchanges_the_same_number_of_messages_in_clusters_of_all_sizes() {
    for hosts in [2, 101, 301] {
        let others = (hosts - 1) as f64;
        let expected = others * (2.0 + 0.4) / members::news_interval(hosts).as_secs_f64();
        let idle = idle::idle(hosts, 10).messages();
        assert!(
            (idle - expected).abs() < 0.001,
            "{hosts} hosts: {idle} messages per second instead of {expected}"
        );
        assert!(idle < 3.0 * 2.4 + 0.001, "{hosts} hosts: {idle}");
    }
}

/// The full run measures all sizes and writes scale.json. A normal run measures two small clusters, and checks that the
/// file has the same rows as their results.
#[test]
fn every_worker_answers_and_scale_json_has_the_current_rows() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/scale/scale.json");
    let is_full = std::env::var("ZHIT_SCALE").is_ok_and(|what| what == "full");
    let (sizes, workers) = if is_full {
        (&HOSTS[..], WORKERS)
    } else {
        (&[2, 10][..], 3)
    };
    // Measure the issuer's memory first, before freed memory that it could reuse hides its growth.
    let issuer_costs: Vec<_> = sizes
        .iter()
        .map(|hosts| (*hosts, issuer_cost::measure(*hosts, workers)))
        .collect();
    let mut points = Vec::new();
    for (hosts, cost) in issuer_costs {
        let point = Point::measure(hosts, workers, cost);
        let (all, settled) = (hosts * workers as usize, &point.outcome.counts);
        assert!(
            point.outcome.is_cut_off || settled.ok == all,
            "{hosts} hosts: {settled:?}"
        );
        points.push(point);
        println!("{}", table::table(&points));
        if is_full {
            std::fs::write(path, table::json(&points)).expect("cannot write scale.json");
        }
    }
    let published = std::fs::read_to_string(path).expect("cannot read scale.json");
    let rows = [published, table::json(&points)].map(|json| table::rows(&json));
    assert_eq!(
        rows[0], rows[1],
        "scale.json has other rows: measure again with ZHIT_SCALE=full"
    );
}
