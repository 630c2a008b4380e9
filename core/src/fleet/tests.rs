mod demand;
mod jumble;
mod matrix;
mod positions;
mod programs;
mod proofs;
mod releases;
mod restarts;
mod simulator;
mod templates;
mod trace;
mod trials;
mod world;

use super::position::STEADY_REPLIES;
use super::*;
use crate::protocol::message::Outcome;
use crate::protocol::mutation::plant;

const GRACE: Duration = Duration::from_secs(10);

const PRELOAD: Preload = Preload {
    patience: Duration::from_secs(8),
    is_bare: false,
};

const BARE: Preload = Preload {
    is_bare: true,
    ..PRELOAD
};

const POLICY: Policy = Policy {
    slots: 4,
    surplus: 0,
    max_hits: None,
    stops_first: false,
    wants_full_trial: false,
    belongs_to_hit: false,
    grace: GRACE,
    has_keeper: false,
    shrinking: None,
    preload: None,
};

pub(super) fn at(milliseconds: u64) -> Moment {
    Moment::from_micros(1_000_000 + milliseconds * 1000)
}

/// Asserts that `check` passes, and that it fails once this bug is planted.
fn assert_notices(bug: Bug, check: impl Fn() + std::panic::RefUnwindSafe) {
    check();
    if cfg!(debug_assertions) {
        plant(Some(bug));
        let is_noticed = std::panic::catch_unwind(&check).is_err();
        plant(None);
        assert!(is_noticed, "{bug:?} goes unnoticed");
    }
}

/// A fleet, and the actions that it returns.
struct Bench {
    fleet: Fleet,
    out: Vec<Action>,
}

impl Bench {
    /// The first server has been working since 0 ms.
    fn working(policy: Policy) -> Self {
        let mut bench = Self {
            fleet: Fleet::new(1),
            out: Vec::new(),
        };
        assert_eq!(bench.does(|fleet, out| fleet.renew(at(0), policy, out)), []);
        assert_eq!(bench.tick(0), [Action::Start(1)]);
        assert_eq!(bench.claim(0), None, "the server has not proven that it works");
        assert_eq!(bench.works(0, 1), []);
        bench
    }

    fn does<T>(&mut self, act: impl FnOnce(&mut Fleet, &mut Vec<Action>) -> T) -> Vec<Action> {
        act(&mut self.fleet, &mut self.out);
        self.fleet.check_invariants();
        std::mem::take(&mut self.out)
    }

    /// Returns whether the event is news. Its actions are returned with the next ones.
    fn on(&mut self, now: u64, id: ServerId, event: Event) -> bool {
        let is_news = self.fleet.on(at(now), id, event, &mut self.out);
        self.fleet.check_invariants();
        is_news
    }

    /// Like [`on`](Self::on), but drops the event's actions.
    fn is_news(&mut self, now: u64, id: ServerId, event: Event) -> bool {
        let earlier = self.out.len();
        let is_news = self.on(now, id, event);
        self.out.truncate(earlier);
        is_news
    }

    fn tick(&mut self, now: u64) -> Vec<Action> {
        self.does(|fleet, out| fleet.on_tick(at(now), out))
    }

    fn works(&mut self, now: u64, id: ServerId) -> Vec<Action> {
        self.does(|fleet, out| fleet.on(at(now), id, Event::Works, out))
    }

    fn fails(&mut self, now: u64, id: ServerId) -> Vec<Action> {
        self.does(|fleet, out| fleet.on(at(now), id, Event::Failed, out))
    }

    /// The server sends the first reply of a Hit, which succeeds.
    fn replies(&mut self, now: u64, id: ServerId) -> Vec<Action> {
        self.does(|fleet, out| {
            fleet.on(at(now), id, Event::Replied, out);
            fleet.on(at(now), id, Event::Succeeded, out);
        })
    }

    fn hangs(&mut self, now: u64, id: ServerId) -> Vec<Action> {
        self.does(|fleet, out| assert!(fleet.on(at(now), id, Event::Hung, out)))
    }

    fn releases(&mut self, now: u64, id: ServerId) -> Vec<Action> {
        self.does(|fleet, out| fleet.on(at(now), id, Event::Released, out))
    }

    /// A Hit begins. No test expects an action.
    fn claim(&mut self, now: u64) -> Option<ServerId> {
        let id = self.fleet.claim(at(now), None, &mut self.out);
        self.fleet.check_invariants();
        assert_eq!(self.out, []);
        id
    }

    /// After a signal or for a new layout.
    fn renews(&mut self, now: u64, policy: Policy) -> Vec<Action> {
        self.does(|fleet, out| fleet.renew(at(now), policy, out))
    }
}

/// Servers 2 and 3 serve the first version in a fleet that may shrink. Server 4 is about to start the second.
pub(super) fn half_renewed() -> Fleet {
    let shrinking = Some(Shrinking {
        minimum: 2,
        after: GRACE,
    });
    let policy = Policy { shrinking, ..POLICY };
    let mut bench = Bench {
        fleet: Fleet::new(2),
        out: Vec::new(),
    };
    bench.renews(0, policy);
    bench.tick(0);
    bench.works(0, 2);
    bench.works(0, 3);
    bench.renews(10, policy);
    bench.fleet
}

/// Server 1 is a copy of the first version's template. The canary is about to start the second version.
pub(super) fn beside_fallback() -> Fleet {
    let policy = Policy {
        preload: Some(PRELOAD),
        ..POLICY
    };
    let mut bench = Bench {
        fleet: Fleet::new(1),
        out: Vec::new(),
    };
    bench.renews(0, policy);
    bench.tick(0);
    bench.does(|fleet, out| fleet.on_loaded(at(0), 1, true, out));
    bench.tick(0);
    bench.does(|fleet, _| fleet.on_copied(1));
    bench.works(0, 1);
    bench.renews(10, policy);
    bench.fleet
}

#[test]
fn the_old_server_gets_hits_until_the_new_one_works_and_then_finishes_them() {
    let mut bench = Bench::working(POLICY);
    assert_eq!(bench.renews(10, POLICY), []);
    assert_eq!(bench.tick(10), [Action::Start(2)]);
    assert_eq!(bench.claim(11), Some(1));
    assert_eq!(bench.works(20, 2), []);
    assert_eq!((bench.tick(1019), bench.claim(1019)), (vec![], Some(1)));
    assert_eq!(bench.tick(1020), []);
    let claims = [1021, 1022].map(|now| bench.claim(now));
    assert_eq!(claims, [Some(2), Some(1)], "one Hit shows whether the new server works");
    assert_eq!(bench.replies(1023, 2), [], "the old server still has Hits");
    assert_eq!([1024, 1025].map(|now| bench.claim(now)), [Some(2); 2]);
    assert_eq!([1026, 1027].map(|now| bench.releases(now, 1)), [[], []]);
    assert_eq!(bench.releases(1030, 1), [Action::Stop(1)]);
    assert_eq!(bench.tick(11_029), []);
    assert_eq!(bench.tick(11_030), [Action::Kill(1)]);
    assert_eq!(bench.tick(99_999), []);
    assert_eq!(bench.fails(99_999, 1), [Action::Remove(1)]);
}

/// For example, it does not find its database.
#[test]
fn the_old_server_stays_if_the_new_one_exits_soon_after_it_has_taken_a_connection() {
    let mut bench = Bench::working(POLICY);
    bench.renews(10, POLICY);
    let mut now = 10;
    for _ in 0..5 {
        assert_eq!(bench.tick(now), [Action::Start(2)]);
        bench.works(now + 20, 2);
        assert_eq!(bench.claim(now + 500), Some(1));
        bench.releases(now + 510, 1);
        assert_eq!(bench.fails(now + 900, 2), [Action::Refuse(2)]);
        now += 10_000;
    }
}

/// For example, it accepts connections and never reads.
#[test]
fn the_old_server_stays_if_the_new_one_does_not_reply() {
    let mut bench = Bench::working(POLICY);
    bench.renews(10, POLICY);
    bench.tick(10);
    bench.works(20, 2);
    bench.tick(1020);
    assert_eq!([1021, 1022].map(|now| bench.claim(now)), [Some(2), Some(1)]);
    bench.hangs(41_000, 2);
    assert_eq!(bench.claim(41_001), Some(1));
    assert_eq!(bench.tick(41_100), [Action::Start(3)]);
    bench.works(41_200, 3);
    bench.tick(42_200);
    bench.claim(42_201);
    assert_eq!(bench.fails(45_000, 3), [Action::Refuse(3)]);
    assert_eq!(bench.claim(45_001), Some(1));
}

#[test]
fn a_new_version_replaces_the_old_one_even_if_each_server_gets_one_hit() {
    let max_hits = Some(1);
    let mut bench = Bench::working(POLICY);
    let policy = Policy { max_hits, ..POLICY };
    bench.renews(10, policy);
    bench.tick(10);
    bench.works(20, 2);
    bench.tick(1020);
    assert_eq!(bench.claim(1021), Some(2));
    assert_eq!(bench.tick(1021), [Action::Start(3)]);
    assert_eq!(bench.replies(1022, 2), []);
    assert_eq!(bench.works(1030, 3), [Action::Stop(1)]);
    assert_eq!(bench.claim(1031), Some(3));
}

#[test]
fn the_old_server_stays_if_the_new_one_never_works() {
    let mut bench = Bench::working(POLICY);
    bench.renews(10, POLICY);
    bench.tick(10);
    assert_eq!(bench.fails(11, 2), [Action::Refuse(2)]);
    assert_eq!(bench.claim(12), Some(1));
    assert_eq!(bench.tick(111), [Action::Start(2)]);
    // The next version replaces a server that has never worked.
    assert_eq!(bench.renews(120, POLICY), [Action::Stop(2)]);
    assert_eq!(bench.tick(120), [Action::Start(3)]);
    assert_eq!(bench.fails(121, 2), [Action::Remove(2)]);
    assert_eq!(
        bench.releases(130, 1),
        [],
        "the old server stays in use without a Hit, too"
    );
    assert_eq!(bench.works(140, 3), []);
    assert_eq!((bench.tick(1140), bench.claim(1141)), (vec![], Some(3)));
    assert_eq!(bench.replies(1142, 3), [Action::Stop(1)]);
}

#[test]
fn a_server_is_replaced_after_its_last_hit_has_begun() {
    let max_hits = Some(2);
    let mut bench = Bench::working(Policy { max_hits, ..POLICY });
    assert_eq!([bench.claim(1), bench.claim(1)], [Some(1); 2]);
    assert_eq!(bench.tick(2), [Action::Start(2)]);
    assert_eq!(bench.claim(3), Some(1), "the new server does not work yet");
    assert_eq!(bench.tick(4), [], "one new server is enough");
    bench.works(5, 2);
    assert_eq!(bench.claim(6), Some(2));
}

#[test]
fn the_old_server_ends_before_the_new_one_starts_if_both_cannot_run() {
    let stops_first = true;
    let policy = Policy { stops_first, ..POLICY };
    let mut bench = Bench::working(policy);
    bench.claim(1);
    assert_eq!(bench.renews(10, policy), []);
    assert_eq!((bench.claim(11), bench.tick(11)), (None, vec![]));
    assert_eq!(bench.releases(20, 1), [Action::Stop(1)]);
    assert_eq!(bench.tick(20), []);
    assert_eq!(bench.fails(30, 1), [Action::Remove(1)]);
    assert_eq!(bench.tick(30), [Action::Start(2)]);
    bench.works(40, 2);
    // A Hit that does not end in time delays the new server for the grace.
    bench.claim(50);
    bench.renews(100, policy);
    assert_eq!(bench.tick(10_099), []);
    assert_eq!(bench.tick(10_100), [Action::Stop(2)]);
    assert_eq!(bench.tick(20_100), [Action::Kill(2)]);
}

#[test]
fn a_hung_server_gets_no_new_hits_but_finishes_the_others() {
    let mut bench = Bench::working(POLICY);
    bench.claim(1);
    bench.replies(1, 1);
    assert_eq!(bench.hangs(2000, 1), []);
    assert_eq!(bench.claim(2000), None);
    assert_eq!(bench.tick(2000), [Action::Start(2)]);
    bench.works(2010, 2);
    assert_eq!(bench.claim(2011), Some(2));
    assert_eq!(bench.claim(2012), None, "one Hit shows whether the new server works");
    bench.replies(2013, 2);
    assert_eq!(bench.claim(2014), Some(2));
    assert_eq!(bench.releases(2020, 1), [Action::Stop(1)]);
}

/// Some computations take hours. So other Hits must not wait for the reply to the first one.
#[test]
fn a_silent_server_gets_one_hit_in_each_grace_until_it_replies() {
    let mut bench = Bench::working(Policy { slots: 6, ..POLICY });
    bench.claim(1);
    assert_eq!(
        bench.does(|fleet, out| assert!(fleet.on(at(30_000), 1, Event::Silent, out))),
        []
    );
    assert!(!bench.on(30_001, 1, Event::Silent), "it is known");
    for now in [40_000, 50_000, 60_000] {
        assert_eq!(bench.claim(now - 1), None);
        assert_eq!((bench.tick(now), bench.claim(now)), (vec![], Some(1)));
    }
    bench.replies(60_001, 1);
    assert_eq!([60_002, 60_003].map(|now| bench.claim(now)), [Some(1); 2]);
}

#[test]
fn a_server_that_never_replies_gets_one_hit_after_growing_pauses() {
    let mut bench = Bench::working(POLICY);
    let mut now = 0;
    let pauses = [1, 2, 3, 4, 5, 6, 7].map(|id| {
        assert_eq!(bench.claim(now), Some(id));
        assert_eq!(bench.claim(now).is_some(), id == 1);
        now += 40_000;
        bench.hangs(now, id);
        assert!(!bench.on(now, id, Event::Hung), "it is known");
        let start_at = bench.fleet.next_deadline().expect("the start of the next server");
        let pause = start_at.since(at(now)).as_millis();
        now += pause as u64;
        assert!(bench.tick(now).contains(&Action::Start(id + 1)));
        assert!(bench.fleet.position(id).has_hung());
        bench.works(now, id + 1);
        pause
    });
    assert_eq!(pauses, [100, 200, 400, 800, 1600, 3200, 5000]);
}

/// Its other threads answer, so new Hits need not wait for the next server.
#[test]
fn a_server_that_leaves_one_hit_open_is_used_until_the_next_one_works() {
    let mut bench = Bench::working(POLICY);
    bench.claim(1);
    bench.replies(2, 1);
    assert_eq!(bench.does(|fleet, out| fleet.on(at(3), 1, Event::StuckHit, out)), []);
    assert_eq!((bench.tick(3), bench.claim(4)), (vec![Action::Start(2)], Some(1)));
    bench.works(5, 2);
    assert_eq!([6, 7].map(|now| bench.claim(now)), [Some(2); 2]);
}

#[test]
fn a_hit_keeps_its_place_until_the_process_has_ended_it() {
    let mut bench = Bench::working(Policy { slots: 2, ..POLICY });
    bench.claim(1);
    bench.is_news(1, 1, Event::PlaceKept);
    bench.does(|fleet, out| fleet.on(at(2), 1, Event::Released, out));
    assert_eq!([3, 4].map(|now| bench.claim(now)), [Some(1), None]);
    bench.is_news(4, 1, Event::PlaceFreed);
    assert_eq!(bench.claim(5), Some(1));
}

#[test]
fn the_next_process_of_a_server_has_all_places() {
    let mut bench = Bench::working(Policy { slots: 1, ..POLICY });
    bench.is_news(1, 1, Event::PlaceKept);
    assert_eq!(bench.claim(1), None);
    bench.fails(5000, 1);
    bench.tick(5000);
    bench.works(5001, 1);
    assert_eq!(bench.claim(5002), Some(1));
}

#[test]
fn a_failed_server_starts_again_with_growing_pauses() {
    let mut bench = Bench::working(POLICY);
    let mut now = 5000;
    assert_eq!(
        bench.fails(now, 1),
        [Action::Refuse(1)],
        "Hits that it has not taken use another server, because its next process may start slowly"
    );
    assert_eq!(bench.tick(now), [Action::Start(1)], "it had worked for some time");
    let mut pauses = Vec::new();
    for _ in 0..8 {
        assert_eq!(bench.fails(now, 1), [Action::Refuse(1)]);
        let start_at = bench.fleet.next_deadline().unwrap();
        pauses.push(start_at.since(at(now)).as_millis());
        assert_eq!(bench.tick(now), []);
        now = start_at.as_micros() / 1000 - 1000;
        assert_eq!(bench.tick(now), [Action::Start(1)]);
    }
    assert_eq!(pauses, [100, 200, 400, 800, 1600, 3200, 5000, 5000]);
    // If it fails soon after it started working, the pauses continue.
    bench.works(now, 1);
    assert!(bench.is_news(now + 500, 1, Event::Failed));
    assert_eq!(bench.tick(now + 5000), []);
    // A few replies do not change that. Otherwise a server that crashes on every other Hit would restart constantly.
    now += 5500;
    for (replies, must_wait) in [(2, true), (STEADY_REPLIES, false)] {
        assert_eq!(bench.tick(now), [Action::Start(1)]);
        bench.works(now, 1);
        (0..replies).for_each(|_| assert_eq!(bench.replies(now, 1), []));
        assert_eq!(bench.is_news(now, 1, Event::Failed), must_wait);
        now += if must_wait { 5000 } else { 0 };
    }
    assert_eq!(bench.tick(now), [Action::Start(1)]);
}

#[test]
fn an_exiting_worker_starts_no_server_and_ends_all() {
    let mut bench = Bench::working(POLICY);
    bench.claim(1);
    bench.renews(2, POLICY);
    bench.tick(2);
    assert_eq!(bench.does(|fleet, out| fleet.drain(at(3), out)), [Action::Stop(2)]);
    assert_eq!(bench.does(|fleet, out| fleet.leave(at(4), out)), []);
    assert_eq!(bench.releases(5, 1), [Action::Stop(1)]);
    assert_eq!(bench.fails(6, 1), [Action::Remove(1)]);
    assert_eq!(bench.fails(6, 2), [Action::Remove(2)]);
    assert!(bench.fleet.is_empty() && bench.fleet.next_deadline().is_none());
}

#[test]
fn an_exiting_worker_keeps_a_starting_server_whose_hits_wait() {
    let mut bench = Bench::working(POLICY);
    bench.claim(1);
    assert_eq!(bench.fails(2, 1), [Action::Refuse(1)]);
    assert_eq!(bench.tick(102), [Action::Start(1)]);
    assert_eq!(bench.does(|fleet, out| fleet.drain(at(103), out)), []);
    assert!(bench.fleet.may_serve());
    bench.works(200, 1);
    assert_eq!(bench.claim(201), Some(1));
    assert_eq!(bench.releases(201, 1), []);
    assert_eq!(bench.does(|fleet, out| fleet.leave(at(300), out)), []);
    assert!(!bench.fleet.may_serve());
    assert_eq!(bench.releases(301, 1), [Action::Stop(1)]);
}

#[test]
fn a_server_that_fails_while_the_worker_exits_is_not_started_again() {
    let mut bench = Bench::working(POLICY);
    bench.claim(1);
    bench.does(|fleet, out| fleet.drain(at(2), out));
    assert_eq!(bench.fails(3, 1), [Action::Refuse(1), Action::Remove(1)]);
    assert_eq!(bench.releases(4, 1), []);
    assert!(bench.fleet.is_empty());
}

#[test]
fn a_broadcast_reaches_old_servers_and_does_not_count_as_a_hit() {
    let max_hits = Some(2);
    let mut bench = Bench::working(Policy { max_hits, ..POLICY });
    let ends = |bench: &mut Bench, now, id| bench.does(|fleet, out| fleet.on(at(now), id, Event::BroadcastEnded, out));
    assert_eq!(bench.claim(1), Some(1));
    assert_eq!(bench.fleet.begin_broadcast(), [1]);
    assert_eq!(ends(&mut bench, 2, 1), []);
    assert_eq!(
        bench.fleet.summaries().count(),
        1,
        "the first server has room for a second Hit"
    );
    bench.renews(10, POLICY);
    assert_eq!(bench.fleet.begin_broadcast(), [1], "the second server does not run yet");
    assert_eq!(bench.tick(10), [Action::Start(2)]);
    bench.works(20, 2);
    bench.tick(1020);
    assert_eq!(bench.fleet.begin_broadcast(), [1, 2]);
    assert_eq!(
        bench.claim(1021),
        Some(2),
        "the new server gets its first Hit in spite of the broadcast"
    );
    assert_eq!(bench.replies(1022, 2), []);
    assert_eq!(
        bench.releases(1030, 1),
        [],
        "the Hit has ended, and the broadcasts have not"
    );
    assert_eq!(ends(&mut bench, 1040, 1), []);
    assert_eq!(ends(&mut bench, 1040, 1), [Action::Stop(1)]);
    assert_eq!(bench.fleet.begin_broadcast(), [2]);
}

#[test]
fn a_server_that_a_debugger_holds_gets_no_successor_if_only_one_may_run() {
    for stops_first in [false, true] {
        let mut bench = Bench::working(Policy { stops_first, ..POLICY });
        assert_eq!(bench.claim(1), Some(1));
        let is_replaced = bench.on(2, 1, Event::Held);
        assert_eq!((is_replaced, bench.fleet.current()), (!stops_first, Some(1)));
    }
}

/// A debugger, or zhit itself, reads its stacks for longer than the grace.
#[test]
fn a_server_has_the_whole_grace_after_a_debugger() {
    let mut bench = Bench::working(POLICY);
    assert_eq!(bench.does(|fleet, out| fleet.leave(at(0), out)), [Action::Stop(1)]);
    bench.is_news(0, 1, Event::Debugged);
    assert_eq!(bench.tick(999), []);
    assert_eq!(bench.tick(20_000), [Action::Stop(1)]);
    assert_eq!(bench.tick(29_999), []);
    assert_eq!(bench.tick(30_000), [Action::Kill(1)]);
}
