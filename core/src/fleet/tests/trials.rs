//! New versions that fail or crash while an older one serves.

use super::positions::{OWN, two};
use super::*;

/// Server 4 has started beside the old servers 2 and 3.
fn reloaded() -> Bench {
    reloaded_with(OWN)
}

fn reloaded_with(policy: Policy) -> Bench {
    let mut bench = two(policy);
    bench.renews(10, policy);
    bench.tick(10);
    bench.works(20, 4);
    bench
}

const fn with_max_hits(hits: u32) -> Policy {
    Policy {
        max_hits: Some(hits),
        ..OWN
    }
}

const FAILS: &[Event] = &[Event::Replied, Event::Released];
const SUCCEEDS: &[Event] = &[Event::Replied, Event::Succeeded, Event::Released];
const CRASHES: &[Event] = &[Event::Failed, Event::LostRequest, Event::Released];

impl Bench {
    /// A Hit begins, and these events of its server follow. Returns the server.
    fn run_hit(&mut self, now: u64, events: &[Event]) -> ServerId {
        let id = self.claim(now).expect("a vacant server");
        for event in events {
            self.does(|fleet, out| fleet.on(at(now), id, *event, out));
        }
        id
    }

    /// All servers that are due start, and work.
    fn starts(&mut self, now: u64) {
        for action in self.tick(now) {
            if let Action::Start(id) = action {
                self.works(now, id);
            }
        }
    }

    /// The new version loses three Hits.
    fn refuses(&mut self) {
        for now in [1020, 11_020, 21_020] {
            self.tick(now);
            assert!(self.run_hit(now, CRASHES) > 3);
            self.starts(now + 1000);
        }
        assert!(self.trouble().contains("it is refused"), "{}", self.trouble());
    }

    /// Server 4 gets a Hit at this time, and not earlier. Then these events follow.
    fn tries(&mut self, now: u64, events: &[Event]) {
        self.tick(now - 1);
        assert_eq!(self.fleet.vacant(None), Some(2));
        self.tick(now);
        assert_eq!(self.run_hit(now, events), 4);
    }

    fn trouble(&self) -> String {
        self.fleet.trouble().unwrap_or_default()
    }
}

#[test]
fn kills_after_a_cancel_never_get_a_version_refused() {
    assert_notices(Bug::CancelsRefuse, || {
        let mut bench = reloaded();
        for round in 0..5 {
            let now = 1020 + round * 10_000;
            bench.tick(now);
            let events = [Event::IgnoredCancel, Event::Overdue, Event::Released, Event::Failed];
            assert_eq!(bench.run_hit(now, &events), 4 + 2 * round);
            bench.starts(now + 2000);
        }
        assert!(bench.trouble().contains("has failed 5 Hits"), "{}", bench.trouble());
        bench.tick(51_020);
        bench.run_hit(51_020, &[Event::Overdue, Event::Released]);
        assert!(
            bench.trouble().contains("has lost 1 Hit, failed 5"),
            "{}",
            bench.trouble()
        );
    });
}

#[test]
fn the_trouble_names_the_last_error_of_the_latest_version() {
    let mut bench = reloaded();
    bench.fleet.on_hit_error(4, "KeyError in price".to_owned());
    bench.fleet.on_hit_error(2, "OSError in load".to_owned());
    bench.tries(1020, FAILS);
    assert!(
        bench
            .trouble()
            .ends_with("stays in use; the last error was KeyError in price")
    );
}

#[test]
fn kills_for_memory_never_get_a_version_refused() {
    let mut bench = reloaded();
    for round in 0..5 {
        let now = 1020 + round * 10_000;
        bench.tries(now, &[Event::Failed, Event::KilledRequest, Event::Released]);
        bench.starts(now + 2000);
    }
    let trouble = bench.trouble();
    assert!(
        trouble.contains("failed 5 Hits and served none, so it gets one Hit every"),
        "{trouble}"
    );
    bench.tries(51_020, SUCCEEDS);
    assert_eq!(bench.trouble(), "");
}

#[test]
fn a_version_that_crashes_gets_one_hit_in_each_grace_and_is_refused_after_three() {
    let mut bench = reloaded();
    for (now, starts) in [(1020, true), (11_020, true), (21_020, false)] {
        bench.tries(now, &[Event::Failed, Event::LostRequest, Event::Released]);
        assert_eq!(bench.tick(now + 1000) == [Action::Start(4)], starts);
        bench.works(now + 1000, 4);
    }
    assert!(
        bench
            .trouble()
            .contains("lost 3 Hits and served none, so it is refused")
    );
    assert_eq!(bench.fleet.next_deadline(), None);
    bench.renews(50_000, OWN);
    assert_eq!(
        (bench.tick(50_000), bench.trouble()),
        (vec![Action::Start(6), Action::Start(5)], String::new())
    );
}

#[test]
fn a_refused_version_starts_if_no_old_server_is_left() {
    let mut bench = reloaded();
    for now in [1020, 11_020, 21_020] {
        bench.tries(now, &[Event::LostRequest, Event::Released]);
    }
    bench.fails(30_000, 4);
    bench.fails(30_000, 2);
    assert_eq!(bench.tick(30_500), [], "the old server could run the new program");
    bench.fails(30_500, 3);
    assert!(bench.tick(31_500).contains(&Action::Start(4)));
    assert!(
        bench
            .trouble()
            .contains("lost 3 Hits and served none, and no old server is left")
    );
    bench.works(31_500, 4);
    assert_eq!(bench.claim(31_500), Some(4));
    bench.does(|fleet, out| fleet.on(at(31_500), 4, Event::Replied, out));
    assert_ne!(bench.trouble(), "", "the request may fail");
    bench.does(|fleet, out| fleet.on(at(31_500), 4, Event::Succeeded, out));
    assert_eq!(bench.trouble(), "");
}

#[test]
fn a_hit_that_its_caller_held_up_does_not_count_or_use_up_a_turn() {
    let mut bench = reloaded();
    let before_reply = [Event::Skipped { has_replied: false }, Event::Released];
    let during_reply = [Event::Replied, Event::Skipped { has_replied: true }, Event::Released];
    bench.tries(1020, &during_reply);
    bench.tick(1021);
    assert_eq!(bench.run_hit(1021, &before_reply), 4);
    assert_eq!(bench.trouble(), "");
    bench.tick(1022);
    assert_eq!(bench.run_hit(1022, FAILS), 4);
    assert!(bench.trouble().contains("failed 1 Hit"));
    bench.tries(11_022, &before_reply);
    bench.tries(21_022, SUCCEEDS);
}

#[test]
fn failed_hits_keep_the_trial_and_are_a_trouble_until_one_succeeds() {
    let mut bench = reloaded();
    bench.tries(1020, &[Event::Released]);
    assert_eq!(bench.trouble(), "", "a Hit without a request says nothing");
    for round in 1..=5 {
        bench.tries(1020 + round * 10_000, &[Event::Replied, Event::Released]);
    }
    assert!(
        bench
            .trouble()
            .contains("failed 5 Hits and served none, so it gets one Hit every 10s")
    );
    bench.tries(61_020, &[Event::Replied, Event::Succeeded, Event::Released]);
    assert_eq!((bench.trouble(), bench.fleet.vacant(None)), (String::new(), Some(4)));
}

#[test]
fn a_failing_version_stays_a_trouble_whatever_ends_the_old_servers() {
    let ends = [
        Event::Failed,
        Event::Hung,
        Event::Overdue,
        Event::WornOut,
        Event::Retired,
    ];
    for (end, failed_before) in ends.into_iter().flat_map(|end| [(end, 0), (end, 1)]) {
        let mut bench = reloaded();
        if failed_before > 0 {
            bench.tries(1020, FAILS);
        }
        let old = [bench.claim(1500), bench.claim(1500)].map(Option::unwrap);
        for id in old {
            bench.does(|fleet, out| fleet.on(at(1500), id, end, out));
        }
        bench.starts(2000);
        for _ in failed_before..2 {
            assert!(bench.run_hit(2000, FAILS) > 3, "{end:?}");
        }
        if end != Event::Failed {
            let expected = "the new server has failed 2 Hits and served none, and no old server takes new Hits";
            assert_eq!(bench.trouble(), expected, "{end:?}");
            for id in old {
                bench.does(|fleet, out| fleet.on(at(2000), id, Event::Failed, out));
            }
        }
        let expected = "the new server has failed 2 Hits and served none, and no old server is left";
        assert_eq!(bench.trouble(), expected, "{end:?}");
        bench.run_hit(2001, SUCCEEDS);
        bench.run_hit(2002, FAILS);
        assert_eq!(bench.trouble(), "", "{end:?}");
    }
}

/// The old server has ended before the new one has started.
fn replaced_by_stop_first() -> Bench {
    let stops_first = true;
    let policy = Policy { stops_first, ..POLICY };
    let mut bench = Bench::working(policy);
    bench.run_hit(1, FAILS);
    assert_eq!(bench.trouble(), "", "the first version has no trial");
    bench.renews(10, policy);
    bench.fails(10, 1);
    bench.starts(10);
    bench
}

#[test]
fn the_trouble_of_a_version_that_gets_all_hits_stops_changing() {
    let mut bench = replaced_by_stop_first();
    let mut texts: Vec<_> = (20..120)
        .map(|now| (bench.run_hit(now, FAILS), bench.trouble()))
        .collect();
    texts.dedup();
    assert_eq!(texts.len(), 10);
    assert!(bench.trouble().contains("failed at least 10 Hits and served none"));
}

#[test]
fn the_reply_of_an_open_hit_is_no_failure() {
    let mut bench = replaced_by_stop_first();
    bench.run_hit(20, &[Event::Replied]);
    bench.run_hit(21, &[Event::Released]);
    assert_eq!(bench.trouble(), "");
    bench.run_hit(22, FAILS);
    bench.releases(23, 2);
    assert!(bench.trouble().contains("failed 2 Hits"));
}

#[test]
fn the_user_of_a_keeper_reads_nothing_of_the_flag_max_hits() {
    let mut bench = reloaded_with(Policy {
        has_keeper: true,
        ..with_max_hits(5)
    });
    bench.refuses();
    assert!(bench.trouble().ends_with("the old server stays in use"));
}

#[test]
fn max_hits_retires_no_old_server_from_a_refusal_until_a_version_passes() {
    let policy = with_max_hits(5);
    let mut bench = reloaded_with(policy);
    bench.refuses();
    assert!(bench.trouble().ends_with("--max-hits does not retire it"));
    for now in 30_000..30_020 {
        assert_eq!((bench.run_hit(now, SUCCEEDS), bench.tick(now)), (2, vec![]));
    }
    // The next version may be broken, too.
    bench.renews(40_000, policy);
    bench.starts(40_000);
    assert_eq!([40_001, 40_002].map(|now| bench.run_hit(now, SUCCEEDS)), [2, 2]);
    bench.tick(41_000);
    assert_eq!(bench.run_hit(41_000, SUCCEEDS), 6);
    bench.tick(41_000);
    assert_eq!([41_001; 5].map(|now| bench.run_hit(now, SUCCEEDS)), [6, 6, 6, 6, 5]);
}

/// Each process that crashes is retired already.
#[test]
fn one_hit_for_each_process_holds_also_while_a_version_is_refused() {
    let mut bench = reloaded_with(with_max_hits(1));
    bench.refuses();
    assert!(
        bench
            .trouble()
            .ends_with("the old server serves only until --max-hits retires it")
    );
    assert!(!bench.fleet.is_failing());
    assert_eq!([30_000, 30_001].map(|now| bench.run_hit(now, SUCCEEDS)), [2, 3]);
    bench.starts(30_002);
    assert!(bench.run_hit(30_002, CRASHES) > 3);
    assert!(bench.trouble().contains("lost 4 Hits and served none, and no old"));
    bench.renews(40_000, with_max_hits(1));
    assert!(bench.trouble().starts_with("neither the previous version nor"));
    assert!(bench.fleet.is_failing(), "a reload proves nothing");
    bench.starts(40_000);
    bench.run_hit(40_001, SUCCEEDS);
    assert!(!bench.fleet.is_failing());
}

#[test]
fn a_reload_does_not_succeed_while_the_only_version_has_only_lost_requests() {
    let mut bench = replaced_by_stop_first();
    let verdicts = [10_000, 20_000, 30_000].map(|now| {
        bench.starts(now);
        bench.run_hit(now, CRASHES);
        (bench.fleet.renewal(), bench.fleet.is_failing())
    });
    assert_eq!(
        verdicts,
        [
            (Outcome::Pending, false),
            (Outcome::Pending, false),
            (Outcome::Refused, true)
        ]
    );
}

#[test]
fn a_version_that_waits_for_its_database_suspends_max_hits_and_then_takes_over() {
    let policy = with_max_hits(2);
    for (event, next) in [(Event::Failed, "will retry"), (Event::Stalled, "keeps waiting for")] {
        let mut bench = Bench::working(policy);
        bench.renews(10, policy);
        bench.tick(10);
        bench.does(|fleet, out| fleet.on(at(20), 2, event, out));
        let text =
            format!("down; the old server stays in use, and --max-hits does not retire it; zhit {next} the new one");
        assert_eq!(
            (bench.fleet.renewal(), bench.fleet.with_consequences(2, "down")),
            (Outcome::Refused, text)
        );
        bench.tick(1000);
        bench.works(1000, 2);
        assert_eq!(bench.fleet.renewal(), Outcome::OnTrial);
        assert_eq!([1001; 5].map(|now| bench.run_hit(now, SUCCEEDS)), [1; 5]);
        bench.tick(2000);
        assert_eq!(
            (bench.run_hit(2000, SUCCEEDS), bench.fleet.renewal()),
            (2, Outcome::Done)
        );
    }
}

#[test]
fn a_version_settles_only_until_it_accepts_its_first_hit() {
    let mut bench = reloaded();
    bench.tick(1019);
    assert!(bench.fleet.is_settling());
    bench.tick(1020);
    assert!(!bench.fleet.is_settling());
    assert_eq!(bench.run_hit(1020, CRASHES), 4);
    bench.starts(2020);
    assert!(!bench.fleet.is_settling());
}
