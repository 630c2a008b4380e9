//! Broadcasts to several hosts.

use super::*;

fn two_hosts() -> Config {
    testing::config(&["alpha", "beta"])
}

/// Rule B1.
#[test]
fn no_worker_is_asked_before_all_hosts_have_listed_theirs() {
    let mut bench = Bench::new(two_hosts());
    bench.tick(0);
    let rolled: Vec<usize> = bench
        .out
        .drain(..)
        .filter_map(|action| match action {
            Action::Send(host, Message::Roll(_)) => Some(host),
            _ => None,
        })
        .collect();
    assert_eq!(rolled, [0, 1]);
    bench.receive_from(0, 1, testing::roster(2));
    assert_eq!((bench.phase(), bench.asked()), (Phase::Listing, vec![]));
    bench.receive_from(1, 2, testing::roster(2));
    assert_eq!(bench.phase(), Phase::Asking);
    let asks = bench
        .out
        .iter()
        .filter(|action| matches!(action, Action::Send(_, Message::Ask(_))));
    assert_eq!(asks.count(), 2, "one ASK for each host");
    // Workers with the same number and incarnation on two hosts are two workers.
    for host in [0, 1] {
        for number in [1, 2] {
            assert_eq!(bench.phase(), Phase::Asking);
            bench.receive_from(host, 3, answer(number, Status::Ok));
        }
    }
    let counts = bench.counts();
    assert_eq!((bench.phase(), counts.expected, counts.ok), (Phase::Closed, 4, 4));
    let names: Vec<String> = bench.coordinator.recipients().iter().map(Recipient::name).collect();
    assert_eq!(names, ["alpha/w1", "alpha/w2", "beta/w1", "beta/w2"]);
}

/// Rule B3: a host whose workers are unknown has one entry in the list.
#[test]
fn a_host_that_cannot_list_its_workers_is_unreachable() {
    let mut bench = Bench::new(two_hosts());
    bench.receive_from(0, 1, testing::roster(1));
    bench.lose_host(1, 2);
    assert_eq!(bench.asked(), [1]);
    let counts = bench.counts();
    assert_eq!((counts.expected, counts.unreachable, counts.outstanding), (2, 1, 1));
    bench.receive_from(0, 3, answer(1, Status::Ok));
    assert_eq!(bench.phase(), Phase::Closed);
    let beta = &bench.coordinator.recipients()[1];
    assert_eq!(
        (beta.name().as_str(), beta.verdict.clone()),
        ("beta", Some(BroadcastVerdict::Unreachable("silent".into())))
    );
}

fn skipping(hosts: &[&str]) -> Config {
    Config {
        skips_unreachable: true,
        batch: Some(Batch::Percent(50)),
        stop_after: Some(1),
        ..testing::config(hosts)
    }
}

/// Rule B11.
#[test]
fn an_excused_host_neither_stops_nor_widens_the_batches() {
    let mut bench = Bench::new(skipping(&["alpha", "beta"]));
    bench.lose_host(1, 1);
    bench.receive(2, testing::roster(2));
    for number in [1, 2] {
        assert_eq!(bench.asked(), [number]);
        bench.receive(3, answer(number, Status::Ok));
    }
    let (all, counted) = (bench.counts(), bench.coordinator.counts_without_excused());
    assert_eq!((all.expected, all.unreachable), (3, 1));
    assert_eq!((counted.expected, counted.ok, counted.unsuccessful()), (2, 2, 0));
}

/// Rule B11.
#[test]
fn a_host_that_has_listed_its_workers_is_never_excused() {
    for is_list_fixed in [false, true] {
        let mut bench = Bench::new(skipping(&["alpha", "beta"]));
        bench.receive_from(1, 1, testing::roster(1));
        if !is_list_fixed {
            bench.lose_host(1, 2);
        }
        bench.receive(3, testing::roster(1));
        // The failure counts at the next turn.
        bench.lose_host(1, 4);
        bench.receive(5, answer(1, Status::Ok));
        assert_eq!(bench.coordinator.counts_without_excused().unreachable, 1);
    }
}

/// Rule B1.
#[test]
fn a_broadcast_that_ends_before_its_list_is_complete_accounts_for_all_it_knows() {
    let lost = Some(BroadcastVerdict::Unreachable("silent".into()));
    for unasked in [None, Some(BroadcastVerdict::Skipped)] {
        let mut bench = Bench::new(testing::config(&["alpha", "beta", "gamma"]));
        bench.receive(1, testing::roster(1));
        bench.lose_host(2, 2);
        match unasked {
            None => bench.coordinator.end(at(3), &mut bench.out),
            Some(_) => bench.coordinator.cancel(at(3), &mut bench.out),
        }
        bench.tick(4);
        let all = bench.coordinator.recipients().iter();
        let all: Vec<_> = all.map(|one| (one.name(), &one.verdict)).collect();
        let expected = [("alpha/w1", &unasked), ("beta", &unasked), ("gamma", &lost)];
        assert_eq!(all, expected.map(|(name, verdict)| (name.to_owned(), verdict)));
        assert_eq!((bench.phase(), bench.asked()), (Phase::Closed, vec![]));
    }
}

/// Rule B3: a host that could not be reached counts as unreachable, even if the broadcast ends early. Found by a seed
/// of tests/simulation/broadcasts.
#[test]
fn an_unreachable_host_is_not_skipped() {
    let mut bench = Bench::new(Config {
        hosts: ["alpha", "beta", "gamma"].map(str::to_owned).into(),
        stop_after: Some(1),
        ..config()
    });
    bench.lose_host(0, 1);
    bench.lose_host(2, 1);
    bench.receive_from(1, 1, testing::roster(2));
    let counts = bench.counts();
    assert_eq!((counts.unreachable, counts.skipped, counts.outstanding), (2, 2, 0));
    assert_eq!(bench.asked(), [0; 0]);
}

/// Rule B3.
#[test]
fn a_silent_host_is_unreachable_after_the_patience() {
    let mut bench = Bench::new(two_hosts());
    bench.receive_from(0, 0, testing::roster(1));
    for millis in (0..5000).step_by(100) {
        bench.tick(millis);
        assert_eq!(bench.phase(), Phase::Listing, "{millis}");
    }
    bench.tick(5000);
    bench.tick(5100);
    // The host that has answered was not asked again meanwhile, so its silence does not count.
    let counts = bench.counts();
    assert_eq!((bench.phase(), counts.unreachable), (Phase::Asking, 1));
}

/// Rule B3: the workers of other hosts are not affected.
#[test]
fn outstanding_workers_of_a_lost_host_are_unreachable() {
    let mut bench = Bench::new(two_hosts());
    bench.receive_from(0, 1, testing::roster(1));
    bench.receive_from(1, 1, testing::roster(2));
    bench.receive_from(1, 2, answer(1, Status::Ok));
    for millis in (0..5000).step_by(100) {
        bench.receive_from(0, millis, running(1, WorkState::Running));
        bench.tick(millis);
    }
    assert_eq!(bench.counts().unreachable, 0);
    bench.receive_from(0, 5002, running(1, WorkState::Running));
    bench.tick(5002);
    let counts = bench.counts();
    assert_eq!((counts.ok, counts.unreachable, counts.outstanding), (1, 1, 1));
    // An answer after that changes nothing.
    bench.receive_from(1, 6000, answer(2, Status::Ok));
    assert_eq!(bench.counts(), counts);
}

/// Rule A3: messages that date from a pause are ignored. Found by a seed of tests/simulation/broadcasts.
#[test]
fn an_issuer_that_was_stopped_ignores_old_messages() {
    let mut bench = Bench::new(two_hosts());
    bench.receive_from(0, 1, testing::roster(1));
    bench.receive_from(1, 1, testing::roster(1));
    bench.tick(2);
    // The issuer is stopped for a minute. Meanwhile beta was cut off and the worker of alpha hung; these messages say
    // so.
    for _ in 0..2 {
        bench.lose_host(1, 60_000);
        bench.receive_from(0, 60_000, condition(1, 6000, 6000));
    }
    bench.tick(60_001);
    assert_eq!(bench.counts().outstanding, 2);
    // The issuer has asked again, and these answers are new.
    bench.receive_from(0, 60_300, condition(1, 6000, 6000));
    assert_eq!(bench.counts().hung, 1);
    // The patience with beta counts from the end of the pause.
    for millis in (60_300..=65_000).step_by(100) {
        assert_eq!(bench.counts().unreachable, 0);
        bench.lose_host(1, millis);
        bench.tick(millis);
    }
    let counts = bench.counts();
    assert_eq!((counts.hung, counts.unreachable, counts.outstanding), (1, 1, 0));
}

/// The `--batch` limit applies across all hosts. An unreachable host does not count towards it.
#[test]
fn a_batch_includes_the_workers_of_all_hosts() {
    let mut bench = Bench::new(Config {
        hosts: ["alpha", "beta", "gamma"].map(str::to_owned).into(),
        batch: Some(Batch::Members(1)),
        ..config()
    });
    bench.lose_host(0, 1);
    bench.receive_from(1, 1, testing::roster(3));
    bench.lose_host(2, 1);
    for number in [1, 2, 3] {
        assert_eq!(bench.asked(), [number]);
        bench.receive_from(1, 2, receipt(number));
        assert_eq!(bench.asked(), [0; 0], "one at a time");
        bench.receive_from(1, 2, answer(number, Status::Ok));
    }
    assert_eq!(bench.phase(), Phase::Closed);
}

/// If no broker has answered, the exit code is 4, even if the issuer itself was stopped.
#[test]
fn a_pause_of_the_issuer_is_no_contact_with_a_broker() {
    let mut bench = Bench::new(two_hosts());
    bench.tick(0);
    bench.tick(60_000);
    assert!(!bench.coordinator.has_reached_broker());
    bench.lose_host(1, 60_001);
    assert!(bench.coordinator.has_reached_broker());
    let nowhere = Config {
        hosts: Vec::new(),
        ..config()
    };
    let mut bench = Bench::new(nowhere);
    bench.tick(0);
    assert!(bench.coordinator.has_reached_broker() && bench.phase() == Phase::Closed);
}

/// This holds even if the patience is short.
#[test]
fn a_host_whose_workers_wait_for_their_turn_is_asked_for_signs_of_life() {
    let mut bench = Bench::new(Config {
        patience: Duration::from_secs(1),
        batch: Some(Batch::Members(1)),
        ..two_hosts()
    });
    bench.tick(0);
    bench.receive_from(0, 1, testing::roster(1));
    bench.receive_from(1, 2, testing::roster(1));
    for millis in (10..3000).step_by(10) {
        bench.out.clear();
        if at(millis) >= bench.coordinator.next_deadline() {
            bench.tick(millis);
        }
        let rolls = bench.out.iter();
        let is_asked = |action: &Action| matches!(action, Action::Send(1, Message::Roll(_)));
        if rolls.clone().any(is_asked) {
            bench.receive_from(1, millis, testing::roster(1));
        }
        bench.receive_from(0, millis, running(1, WorkState::Running));
    }
    assert_eq!(bench.counts().unreachable, 0);
}

#[test]
fn a_broadcast_to_a_private_pool_waits_for_no_other_host() {
    for (pool, phase) in [(Some("default".to_owned()), Phase::Asking), (None, Phase::Listing)] {
        let mut config = two_hosts();
        config.targets.pool = pool;
        let mut bench = Bench::new(config);
        bench.tick(0);
        let mut roster = testing::roster(1);
        if let Message::Roster(roster) = &mut roster {
            roster.members[0].is_private = true;
        }
        bench.receive_from(0, 1, roster);
        assert_eq!(bench.phase(), phase);
    }
}
