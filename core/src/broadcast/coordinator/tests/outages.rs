//! Rules B13 and B14: hosts that go down after the list is fixed.

use super::*;

const ALPHA: usize = 0;
const BETA: usize = 1;
const GAMMA: usize = 2;

/// A rolling broadcast in which alpha/w1 is under way, beta/w1 is next, and gamma/w1 and gamma/w2 come last.
fn rolling(patience_seconds: u64, stop_after: Option<u32>) -> Bench {
    let mut bench = Bench::new(Config {
        batch: Some(Batch::Members(1)),
        patience: Duration::from_secs(patience_seconds),
        stop_after,
        ..testing::config(&["alpha", "beta", "gamma"])
    });
    for (host, workers) in [(ALPHA, 1), (BETA, 1), (GAMMA, 2)] {
        bench.receive_from(host, 0, testing::roster(workers));
    }
    bench
}

impl Bench {
    /// Advances the clock in steps of 100 ms, in each of which only these hosts are heard from.
    fn hear_only(&mut self, hosts: &[usize], from: u64, to: u64) {
        for millis in (from..=to).step_by(100) {
            for host in hosts {
                self.receive_from(*host, millis, testing::roster(1));
            }
            self.tick(millis);
        }
    }

    /// A word for each worker, in the order of the list.
    fn states(&self) -> String {
        let word = |one: &Recipient| match (&one.verdict, one.was_asked()) {
            (None, false) => "waits",
            (None, true) => "runs",
            (Some(BroadcastVerdict::Unreachable(_)), false) => "dropped",
            (Some(BroadcastVerdict::Unreachable(_)), true) => "lost",
            (Some(BroadcastVerdict::Ok), _) => "ok",
            (Some(BroadcastVerdict::Skipped), _) => "skipped",
            (Some(_), _) => "failed",
        };
        let words: Vec<&str> = self.coordinator.recipients().iter().map(word).collect();
        words.join(" ")
    }
}

#[test]
fn a_host_that_is_back_before_its_turn_is_asked() {
    for stop_after in [None, Some(1)] {
        let mut bench = rolling(5, stop_after);
        bench.hear_only(&[ALPHA, GAMMA], 0, 20_000);
        bench.lose_host(BETA, 20_000);
        bench.hear_only(&[ALPHA, BETA, GAMMA], 20_100, 20_100);
        bench.receive_from(ALPHA, 20_100, answer(1, Status::Ok));
        assert_eq!(bench.states(), "ok runs waits waits");
    }
}

#[test]
fn a_host_that_is_still_down_at_its_turn_is_given_up_without_being_asked() {
    let mut bench = rolling(5, None);
    bench.hear_only(&[ALPHA, BETA], 0, 6000);
    bench.receive_from(ALPHA, 6000, answer(1, Status::Ok));
    assert_eq!(bench.states(), "ok runs waits waits");
    bench.receive_from(BETA, 6000, answer(1, Status::Ok));
    assert_eq!(bench.states(), "ok ok dropped dropped");
    assert_eq!(bench.phase(), Phase::Closed);
}

#[test]
fn only_the_issuers_patience_ends_the_wait_for_a_worker_under_way() {
    let mut bench = rolling(60, None);
    bench.receive_from(ALPHA, 0, answer(1, Status::Ok));
    bench.receive_from(BETA, 0, answer(1, Status::Ok));
    for millis in (100..60_000).step_by(100) {
        bench.lose_host(GAMMA, millis);
        bench.tick(millis);
    }
    assert_eq!(bench.states(), "ok ok runs waits");
    bench.tick(60_000);
    assert_eq!(bench.states(), "ok ok lost dropped");
    let quoted = Some(BroadcastVerdict::Unreachable("silent".to_owned()));
    assert_eq!(bench.coordinator.recipients()[2].verdict, quoted);
}

#[test]
fn a_report_that_the_relay_has_not_repeated_is_not_quoted() {
    let mut bench = rolling(60, None);
    bench.lose_host(ALPHA, 300);
    bench.hear_only(&[BETA, GAMMA], 300, 60_000);
    let silence = "the broker of its host has been silent for 1m 0s";
    let verdict = &bench.coordinator.recipients()[0].verdict;
    assert_eq!(*verdict, Some(BroadcastVerdict::Unreachable(silence.to_owned())));
}

#[test]
fn a_patience_that_would_outlast_the_deadline_ends_with_the_relays_report() {
    for (timeout, expected) in [(25, "ok lost runs waits"), (61, "ok runs waits waits")] {
        let mut bench = Bench::new(Config {
            timeout: Some(Duration::from_secs(timeout)),
            ..rolling(60, None).coordinator.config().clone()
        });
        for (host, workers) in [(ALPHA, 1), (BETA, 1), (GAMMA, 2)] {
            bench.receive_from(host, 0, testing::roster(workers));
        }
        bench.receive_from(ALPHA, 0, answer(1, Status::Ok));
        bench.hear_only(&[ALPHA, GAMMA], 0, 5000);
        assert_eq!(bench.states(), "ok runs waits waits");
        bench.lose_host(BETA, 5000);
        bench.tick(5100);
        assert_eq!(bench.states(), expected);
    }
}

/// Beta falls silent at the start, and its turn comes after `first_takes_ms`. Gamma answers, but never finishes.
#[test]
fn the_deadline_tells_how_long_a_silent_host_has_held_up_the_others() {
    for (has_listed, first_takes_ms, patience, expected) in [
        (true, 0, 20, Some(20)),
        (true, 8000, 20, Some(12)),
        (true, 22_000, 20, None),
        (true, 8000, 60, Some(17)),
        (false, 0, 20, Some(20)),
        (false, 0, 60, Some(25)),
    ] {
        let mut bench = Bench::new(Config {
            timeout: Some(Duration::from_secs(25)),
            ..rolling(patience, None).coordinator.config().clone()
        });
        if has_listed {
            bench.receive_from(BETA, 0, testing::roster(1));
        }
        bench.hear_only(&[ALPHA, GAMMA], 0, first_takes_ms);
        bench.receive_from(ALPHA, first_takes_ms, answer(1, Status::Ok));
        bench.hear_only(&[ALPHA, GAMMA], first_takes_ms, 24_900);
        assert_eq!(bench.coordinator.time_lost_to_hosts(), []);
        bench.tick(25_000);
        let expected = Vec::from_iter(expected.map(|seconds| ("beta", Duration::from_secs(seconds))));
        assert_eq!(
            bench.coordinator.time_lost_to_hosts(),
            expected,
            "{first_takes_ms} {patience}"
        );
    }
}

#[test]
fn stop_after_counts_a_host_that_is_down_before_it_asks_anyone_else() {
    for (patience, is_reported) in [(5, false), (60, true)] {
        let mut bench = rolling(patience, Some(2));
        bench.hear_only(&[ALPHA, BETA], 0, 6000);
        if is_reported {
            bench.lose_host(GAMMA, 6000);
        }
        assert_eq!(bench.states(), "runs waits waits waits");
        bench.receive_from(ALPHA, 6000, answer(1, Status::Ok));
        assert_eq!(bench.states(), "ok skipped dropped dropped");
    }
}

#[test]
fn a_host_that_is_down_keeps_its_turn_while_stop_after_is_not_reached() {
    for (status, expected) in [
        (Status::Ok, "ok runs waits waits"),
        (Status::Exit(1), "failed skipped dropped dropped"),
    ] {
        let mut bench = rolling(5, Some(3));
        bench.hear_only(&[ALPHA, BETA], 0, 6000);
        bench.receive_from(ALPHA, 6000, answer(1, status));
        assert_eq!(bench.states(), expected);
    }
}

#[test]
fn a_host_that_goes_down_after_its_last_answer_keeps_its_verdicts() {
    let mut bench = rolling(5, Some(1));
    bench.receive_from(ALPHA, 0, answer(1, Status::Ok));
    bench.hear_only(&[BETA, GAMMA], 0, 6000);
    bench.lose_host(ALPHA, 6000);
    bench.receive_from(BETA, 6000, answer(1, Status::Ok));
    assert_eq!(bench.states(), "ok ok runs waits");
}

/// The operator suspends the command to repair gamma, and may or may not succeed.
#[test]
fn an_issuer_that_was_stopped_finds_out_which_hosts_are_up_before_it_goes_on() {
    for (is_back, expected) in [(true, "ok runs waits waits"), (false, "ok skipped dropped dropped")] {
        let mut bench = rolling(5, Some(1));
        bench.hear_only(&[ALPHA, BETA], 0, 6000);
        bench.receive_from(ALPHA, 60_000, answer(1, Status::Ok));
        bench.hear_only(&[BETA], 60_000, 61_000);
        assert_eq!(bench.states(), "ok waits waits waits");
        if is_back {
            bench.hear_only(&[GAMMA], 61_000, 61_000);
        } else {
            bench.lose_host(GAMMA, 61_000);
        }
        assert_eq!(bench.states(), expected);
    }
}

#[test]
fn a_lost_host_takes_only_its_own_workers_out_of_an_interleaved_order() {
    let mut config = Config {
        batch: Some(Batch::Members(1)),
        is_in_order: true,
        ..testing::config(&["alpha", "beta"])
    };
    config.targets.globs = Glob::parse_list("beta/w1,alpha/w1,beta,alpha").unwrap();
    let mut bench = Bench::new(config);
    for host in [ALPHA, BETA] {
        bench.receive_from(host, 0, testing::roster(2));
    }
    bench.hear_only(&[ALPHA], 0, 5000);
    assert_eq!(bench.states(), "lost runs dropped waits");
}
