//! Senders whose layout names another cluster.

use std::assert_matches;

use super::*;

/// Three hosts, whose layouts name these clusters. A host with an empty name sends none.
fn bench_of(clusters: [&str; 3]) -> Bench {
    let mut bench = Bench::new();
    for (at, cluster) in clusters.into_iter().enumerate() {
        bench.machines[at].set_cluster(cluster);
        bench.join(at, [7; 16]);
    }
    bench
}

#[test]
fn brokers_of_different_clusters_log_both_names_once_and_still_connect() {
    let mut bench = bench_of(["live", "test", ""]);
    bench.advance(INTERVAL * 30);
    let (joined, warnings): (Vec<String>, Vec<String>) =
        bench.logged().into_iter().partition(|line| line.contains("Joined"));
    assert_eq!(joined.len(), 6);
    let expected = [
        r#"alpha: host beta OtherCluster { own: "live", other: "test" }"#,
        r#"beta: host alpha OtherCluster { own: "test", other: "live" }"#,
    ];
    assert_eq!(warnings, expected);
}

#[test]
fn a_client_of_another_cluster_is_told_the_name_first_and_then_served() {
    for (cluster, is_told) in [("test", true), ("live", false), ("", false)] {
        let mut bench = bench_of(["live"; 3]);
        add_worker(&mut bench.machines[0], bench.now, 1);
        let open = Message::Open(clients::open().with(|open| open.search.cluster = cluster.to_owned()));
        let actions = receive(&mut bench.machines[0], bench.now, peer("client").public(), open);
        let is_name = |action: &Action| matches!(action, Action::Send(_, Message::Greet(own)) if own.cluster == "live");
        assert_eq!(actions.iter().any(is_name), is_told, "{actions:?}");
        assert_matches!(&actions[..], [.., Action::Send(_, Message::Open(_))]);
    }
}

#[test]
fn a_forwarded_question_learns_the_cluster_of_the_host_that_answers() {
    let mut bench = bench_of(["test", "live", "live"]);
    bench.advance(INTERVAL);
    let question = Message::Relay(Relay {
        cluster: "test".to_owned(),
        ..Relay::to("beta", &PING)
    });
    let answers = bench.ask(0, question).into_iter().map(|answer| match answer {
        Message::Relay(relay) => relay.message().unwrap().unwrap(),
        other => panic!("{other:?}"),
    });
    let answers: Vec<Message> = answers.collect();
    assert_matches!(&answers[..], [Message::Greet(own), Message::Pong(_)] if own.cluster == "live");
}
