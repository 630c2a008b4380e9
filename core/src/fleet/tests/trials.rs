//! New versions that fail or crash while an older one serves.

use super::positions::{OWN, two};
use super::*;

/// Server 4 has started beside the old servers 2 and 3.
fn reloaded() -> Bench {
    let mut bench = two(OWN);
    bench.renews(10, OWN);
    bench.tick(10);
    bench.works(20, 4);
    bench
}

impl Bench {
    /// Server 4 gets a Hit at this time, and not earlier. Then these events follow.
    fn tries(&mut self, now: u64, events: &[Event]) {
        self.tick(now - 1);
        assert_eq!(self.fleet.vacant(None), Some(2));
        self.tick(now);
        assert_eq!(self.claim(now), Some(4));
        for event in events {
            self.does(|fleet, out| fleet.on(at(now), 4, *event, out));
        }
    }

    fn trouble(&self) -> String {
        self.fleet.trouble().unwrap_or_default()
    }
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
            .contains("lost 3 pages and served none, so it is refused")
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
            .contains("lost 3 pages and served none, and no old server is left")
    );
    bench.works(31_500, 4);
    assert_eq!(bench.claim(31_500), Some(4));
    bench.does(|fleet, out| fleet.on(at(31_500), 4, Event::Replied, out));
    assert_eq!(bench.trouble(), "");
}

#[test]
fn failed_pages_keep_the_trial_and_are_a_trouble_until_one_succeeds() {
    let mut bench = reloaded();
    bench.tries(1020, &[Event::Released]);
    assert_eq!(bench.trouble(), "", "a Hit without a request says nothing");
    for round in 1..=5 {
        bench.tries(1020 + round * 10_000, &[Event::Replied, Event::Released]);
    }
    assert!(
        bench
            .trouble()
            .contains("failed 5 pages and served none, so it gets one page every 10s")
    );
    bench.tries(61_020, &[Event::Replied, Event::Succeeded, Event::Released]);
    assert_eq!((bench.trouble(), bench.fleet.vacant(None)), (String::new(), Some(4)));
}
