use super::*;
use crate::fleet::Policy;
use crate::protocol::Moment;

const GRACE: Duration = Duration::from_secs(10);
const PATIENCE: Duration = Duration::from_secs(5);
const MOMENT: Duration = Duration::from_millis(1);
const STARTING: Level = Level::Trouble(ServerState::Starting);

/// A fleet, and the facts about its first server.
struct Bench {
    fleet: Fleet,
    facts: Facts,
    now: Moment,
    has_keeper: bool,
}

impl Bench {
    fn starting() -> Self {
        let facts = Facts {
            id: 1,
            address: None,
            pid: 7,
            has_library: false,
            timing: Timing::default(),
            has_no_deadlines: false,
        };
        let (fleet, now) = (Fleet::new(1), Moment::ZERO);
        let mut bench = Self {
            fleet,
            facts,
            now,
            has_keeper: false,
        };
        bench.renew(false);
        bench
    }

    fn serving() -> Self {
        let mut bench = Self::starting();
        bench.works(1);
        bench.now += GRACE;
        bench
    }

    fn at_address(mut self) -> Self {
        (self.facts.address, self.facts.pid) = (Some("db:1".to_owned()), 0);
        self
    }

    fn without_deadlines(mut self) -> Self {
        self.facts.has_no_deadlines = true;
        self
    }

    fn renew(&mut self, stops_first: bool) {
        let policy = Policy {
            slots: 2,
            surplus: 0,
            max_hits: None,
            stops_first,
            wants_full_trial: false,
            belongs_to_hit: false,
            grace: GRACE,
            has_keeper: self.has_keeper,
            shrinking: None,
            preload: None,
        };
        self.fleet.renew(self.now, policy, &mut Vec::new());
        self.fleet.on_tick(self.now, &mut Vec::new());
    }

    /// Starts this server if it is waiting to start, and lets it accept connections.
    fn works(&mut self, id: ServerId) {
        self.now += GRACE;
        self.fleet.on_tick(self.now, &mut Vec::new());
        assert!(self.fleet.on(self.now, id, Event::Works, &mut Vec::new()));
    }

    fn verdict(&self, symptom: Symptom) -> Remedy {
        diagnose(&self.fleet, &self.facts, symptom)
    }

    /// Reports the event to the fleet, as a worker does, and returns it with the text.
    fn show(&mut self, symptom: Symptom) -> (Option<Event>, Option<(Level, String)>) {
        let Remedy {
            event,
            if_news,
            otherwise,
            ..
        } = self.verdict(symptom);
        let is_news = event.is_some_and(|event| self.fleet.on(self.now, self.facts.id, event, &mut Vec::new()));
        self.fleet.check_invariants();
        (event, if is_news { if_news } else { otherwise })
    }

    #[track_caller]
    fn says(&mut self, symptom: Symptom, event: Option<Event>, level: Level, part: &str) {
        let (found, text) = self.show(symptom);
        let (found_level, text) = text.expect("no text");
        assert_eq!((found, found_level), (event, level), "{text}");
        assert!(text.contains(part), "{text}");
    }

    #[track_caller]
    fn ignores(&self, symptom: Symptom) {
        assert_eq!(self.verdict(symptom), Remedy::default());
    }
}

fn accept_test(waited: Duration, must_close: bool, is_held: bool) -> Symptom {
    Symptom::AcceptTestWaits {
        waited,
        must_close,
        is_held,
    }
}

fn hits_wait(waited: Duration, held_ago: Option<Duration>) -> Symptom {
    Symptom::HitsWait { waited, held_ago }
}

fn held(held_for: Duration, is_tool: bool) -> Symptom {
    Symptom::Held { held_for, is_tool }
}

fn not_ended(is_silent: bool) -> Symptom {
    Symptom::HitNotEnded {
        grace: GRACE,
        is_silent,
    }
}

fn late(is_silent: bool) -> Symptom {
    Symptom::Late {
        grace: GRACE,
        is_silent,
    }
}

#[test]
fn a_server_that_does_not_start_or_exits_starts_again() {
    let (failed, exited) = (Some(Event::Failed), || Symptom::Exited(Status::Exit(3)));
    Bench::starting().says(Symptom::NotStarted("no file".to_owned()), failed, FAILED, "no file");
    let text = "the server exited soon after its start (exit 3); its output is in the worker's log";
    assert_eq!(
        Bench::starting().show(exited()),
        (failed, Some((FAILED, text.to_owned())))
    );
    assert_eq!(Bench::serving().show(exited()), (failed, None), "it had worked");
}

#[test]
fn a_new_version_that_exits_beside_the_old_one_may_need_stop_first() {
    let mut bench = Bench::serving();
    bench.renew(false);
    bench.works(2);
    bench.fleet.on_tick(bench.now + GRACE, &mut Vec::new());
    assert_eq!(bench.fleet.current(), Some(2), "it is being tried");
    bench.facts.id = 2;
    bench.says(
        Symptom::Exited(Status::Exit(1)),
        Some(Event::Failed),
        FAILED,
        "use --stop-first",
    );
}

#[test]
fn the_user_of_a_keeper_gets_advice_for_a_pool() {
    let mut bench = Bench::serving();
    bench.has_keeper = true;
    bench.renew(false);
    bench.facts.id = 2;
    bench.says(
        accept_test(PATIENCE, false, false),
        None,
        STARTING,
        "(pid 7); it may still be starting",
    );
    bench.works(2);
    bench.fleet.on_tick(bench.now + GRACE, &mut Vec::new());
    let advice = "a licence), use a Pool with stop_first=True";
    bench.says(Symptom::Exited(Status::Exit(1)), Some(Event::Failed), FAILED, advice);
}

#[test]
fn a_slow_start_is_a_warning_and_after_a_minute_an_error() {
    let (mut bench, minute) = (Bench::starting(), PATIENCE * START_PATIENCES);
    bench.ignores(accept_test(PATIENCE.saturating_sub(MOMENT), false, false));
    bench.says(
        accept_test(PATIENCE, false, false),
        None,
        STARTING,
        "taken no connection for 5s (pid 7)",
    );
    bench.says(
        accept_test(minute, true, false),
        Some(Event::Stalled),
        FAILED,
        "not closed an unused connection for 5s",
    );
    bench.says(
        accept_test(minute, false, true),
        None,
        STARTING,
        "a debugger has paused the server (pid 7)",
    );
    bench
        .without_deadlines()
        .says(accept_test(minute, false, false), None, STARTING, "taken no");
    Bench::starting().at_address().says(
        accept_test(minute, true, false),
        Some(Event::Stalled),
        FAILED,
        "or restart it",
    );
    Bench::serving().ignores(accept_test(minute, false, false));
}

#[test]
fn a_slow_start_after_a_hang_is_an_error_at_once() {
    let mut bench = Bench::serving();
    bench.show(not_ended(true));
    bench.fleet.on_tick(bench.now + GRACE, &mut Vec::new());
    bench.facts.id = 2;
    bench.says(
        accept_test(PATIENCE, false, false),
        Some(Event::Stalled),
        FAILED,
        "taken no connection",
    );
}

#[test]
fn a_server_that_accepts_no_connection_is_replaced_and_its_waiting_hits_move() {
    let (mut bench, waiting) = (Bench::serving(), || hits_wait(PATIENCE, None));
    bench.ignores(hits_wait(PATIENCE.saturating_sub(MOMENT), None));
    bench.ignores(hits_wait(GRACE, Some(PATIENCE.saturating_sub(MOMENT))));
    Bench::serving().without_deadlines().ignores(waiting());
    assert!(bench.verdict(hits_wait(GRACE, Some(PATIENCE))).reads_stacks);
    bench.fleet.claim(bench.now, None, &mut Vec::new());
    let text = "the server (pid 7) counts as hung: it has taken no connection for 5s";
    bench.says(waiting(), Some(Event::Hung), FAILED, text);
    bench.ignores(waiting());
    bench.works(2);
    let moves = Remedy {
        moves_waiting: true,
        ..Remedy::default()
    };
    assert_eq!(bench.verdict(waiting()), moves);
    assert_eq!(bench.verdict(held(Duration::ZERO, true)), moves);
}

#[test]
fn a_server_that_closes_or_refuses_connections_is_replaced() {
    let refuses = || Symptom::Unreachable("refused".to_owned());
    let (hung, failed) = (Some(Event::Hung), Some(Event::Failed));
    Bench::starting().says(
        Symptom::Closes,
        hung,
        FAILED,
        "the server closes each connection at once",
    );
    Bench::starting()
        .at_address()
        .says(Symptom::Closes, failed, FAILED, "the server at db:1 closes each");
    Bench::serving().says(refuses(), hung, FAILED, "cannot connect to the server (pid 7): refused");
    Bench::serving().at_address().says(
        refuses(),
        failed,
        FAILED,
        "cannot connect to the server at db:1: refused",
    );
}

#[test]
fn a_server_that_does_not_end_a_hit_but_serves_others_serves_until_its_successor_works() {
    let (mut bench, stuck) = (Bench::serving(), Some(Event::StuckHit));
    assert!(bench.verdict(not_ended(false)).reads_stacks);
    bench.says(
        not_ended(false),
        stuck,
        Level::Warning,
        "has not ended a Hit for 10s, but may answer others",
    );
    assert_eq!(bench.fleet.current(), Some(1));
    assert_eq!(
        bench.show(Symptom::HitNotClosed),
        (stuck, None),
        "its successor starts already"
    );
    bench.works(2);
    assert_eq!(bench.fleet.current(), Some(2));
    Bench::serving().says(
        Symptom::HitNotClosed,
        stuck,
        Level::Warning,
        "has not closed the connection",
    );
    let mut bench = Bench::serving().at_address();
    assert!(!bench.verdict(not_ended(false)).reads_stacks);
    bench.says(not_ended(false), None, Level::Warning, "but may answer others");
}

#[test]
fn a_silent_server_that_does_not_end_a_hit_gets_no_new_ones() {
    let (mut bench, hung) = (Bench::serving(), Some(Event::Hung));
    assert!(bench.verdict(not_ended(true)).reads_stacks);
    bench.says(
        not_ended(true),
        hung,
        FAILED,
        "counts as hung: it has not ended a Hit for 10s",
    );
    assert_eq!(bench.fleet.current(), None);
    bench.says(
        not_ended(true),
        hung,
        Level::Repeated,
        "(pid 7) has not ended a Hit for 10s; check",
    );
}

#[test]
fn a_silent_server_with_a_late_request_gets_a_hit_in_each_grace() {
    let (mut bench, silent) = (Bench::serving(), Some(Event::Silent));
    bench.ignores(late(false));
    assert!(bench.verdict(late(true)).reads_stacks);
    bench.says(
        late(true),
        silent,
        FAILED,
        "counts as hung: it has answered no request for 10s",
    );
    assert_eq!(bench.show(late(true)), (silent, None));
    assert_eq!(
        (bench.fleet.current(), bench.fleet.next_deadline()),
        (None, Some(bench.now + GRACE))
    );
}

#[test]
fn hits_that_wait_for_a_held_server_get_another_one() {
    let (mut bench, long) = (Bench::serving(), Duration::from_secs(2));
    bench.ignores(held(long.saturating_sub(MOMENT), false));
    bench.ignores(held(long, true));
    Bench::serving().without_deadlines().ignores(held(long, false));
    bench.says(
        held(long, false),
        Some(Event::Held),
        Level::Warning,
        "a debugger has paused the server (pid 7); new",
    );
    assert_eq!(bench.show(held(long, false)), (Some(Event::Held), None));
    let mut bench = Bench::serving();
    bench.renew(true);
    bench.fleet.on(bench.now, 1, Event::Failed, &mut Vec::new());
    bench.works(2);
    bench.facts.id = 2;
    assert_eq!(
        bench.show(held(long, false)),
        (Some(Event::Held), None),
        "with --stop-first"
    );
}
