//! Tests of a worker's detector, with other workers and a broker that stop, answer or vote.

use super::*;

const INTERVAL: Duration = Duration::from_secs(1);
const PATIENCE: Duration = Duration::from_secs(5);
/// Interval × liveness.
const SPAN_MS: u64 = 3000;
const START_MS: u64 = 1_000_000;
const BROKER: u32 = 812;

fn at(millis: u64) -> Moment {
    Moment::from_micros((START_MS + millis) * 1000)
}

fn hung() -> LastTurn {
    LastTurn {
        pid: BROKER,
        turned_at: at(0),
    }
}

/// The broker, whose loop has turned at this time.
fn turned(millis: u64) -> LastTurn {
    LastTurn {
        turned_at: at(millis),
        ..hung()
    }
}

/// Worker 2, which has the detector.
struct TestWorker {
    detector: Detector,
    now_ms: u64,
    /// The broker, and when its loop last turned.
    broker: Option<LastTurn>,
    /// The other workers: number, vote, and when their loop stopped (`None`: it turns).
    others: Vec<(u32, u64, Option<u64>)>,
    actions: Vec<Action>,
}

impl TestWorker {
    fn new(workers: u32) -> Self {
        let timing = Timing {
            interval: INTERVAL,
            liveness: 3,
            patience: PATIENCE,
        };
        let others = (1..=workers + 1).filter(|id| *id != 2).take(workers as usize - 1);
        let mut worker = Self {
            detector: Detector::new(at(0), WorkerId(2), timing),
            now_ms: 0,
            broker: Some(hung()),
            others: others.map(|id| (id, 0, None)).collect(),
            actions: Vec::new(),
        };
        worker.turn();
        worker
    }

    fn turn(&mut self) {
        let now = at(self.now_ms);
        self.detector.on_tick(now, self.broker, &mut self.actions);
        if self.detector.has_voted() {
            let me = Voter {
                id: WorkerId(2),
                vote: 0,
                turned_at: Some(now),
            };
            let other = |(id, vote, stopped): &(u32, u64, Option<u64>)| Voter {
                id: WorkerId(*id),
                vote: *vote,
                turned_at: Some(stopped.map_or(now, at)),
            };
            let voters: Vec<_> = self.others.iter().map(other).chain([me]).collect();
            self.detector.on_voters(now, &voters, &mut self.actions);
        }
    }

    /// Runs every turn that is due until `until_ms`. Returns all actions.
    fn run(&mut self, until_ms: u64) -> Vec<Action> {
        loop {
            let due_ms = (self.detector.next_deadline().as_micros() / 1000).saturating_sub(START_MS);
            if due_ms > until_ms {
                self.now_ms = until_ms;
                return std::mem::take(&mut self.actions);
            }
            self.now_ms = due_ms.max(self.now_ms + 1);
            self.turn();
        }
    }
}

fn kills(actions: &[Action]) -> Vec<&Tally> {
    let mut all = Vec::new();
    for action in actions {
        if let Action::Kill(last_turn, tally, _) = action {
            assert_eq!(*last_turn, hung());
            all.push(tally);
        }
    }
    all
}

fn withdrawn(actions: &[Action], why: &str) -> bool {
    actions
        .iter()
        .any(|action| matches!(action, Action::Withdraw(BROKER, found) if found.contains(why)))
}

#[test]
fn a_vote_fits_into_a_number_and_is_never_zero() {
    let last_turn = |pid, micros| {
        LastTurn {
            pid,
            turned_at: Moment::from_micros(micros),
        }
        .to_word()
    };
    assert_ne!(last_turn(1, 0), 0);
    let highest = last_turn((1 << 22) - 1, u64::MAX);
    assert_eq!(highest, u64::MAX);
    assert_ne!(last_turn(1, 5), last_turn(1, 6));
    assert_ne!(last_turn(1, 5), last_turn(2, 5));
}

#[test]
fn a_worker_votes_if_the_loop_has_stopped_and_a_ping_is_unanswered() {
    let mut worker = TestWorker::new(3);
    let actions = worker.run(SPAN_MS - 1);
    assert_eq!(actions, [Action::Ping, Action::Ping], "after one interval, and again");
    let actions = worker.run(SPAN_MS);
    let evidence = Evidence {
        loop_stopped_ms: 3000,
        unanswered_ms: 2000,
    };
    assert!(actions.contains(&Action::Vote(hung(), evidence)), "{actions:?}");
}

#[test]
fn a_broker_that_turns_or_answers_gets_no_vote() {
    let mut turns = TestWorker::new(1);
    for second in 1..30 {
        // Its loop turns every 2 s, but it answers no PING.
        turns.broker = Some(turned(second / 2 * 2000));
        let actions = turns.run(second * 1000);
        assert!(actions.iter().all(|action| *action == Action::Ping), "{actions:?}");
    }
    let mut answers = TestWorker::new(1);
    for second in 1..30 {
        let mut actions = answers.run(second * 1000);
        answers.detector.on_answer(at(answers.now_ms), &mut actions);
        assert!(actions.iter().all(|action| *action == Action::Ping), "{actions:?}");
    }
}

/// In that container, the broker has a different pid.
#[test]
fn a_vote_from_another_container_counts() {
    let mut worker = TestWorker::new(3);
    worker.others[0].1 = LastTurn { pid: 0, ..hung() }.to_word();
    assert_eq!(kills(&worker.run(SPAN_MS + 500)).len(), 1);
}

#[test]
fn a_majority_kills_at_once_and_retries_after_an_interval() {
    let mut worker = TestWorker::new(3);
    worker.others[0].1 = LastTurn {
        turned_at: at(1),
        ..hung()
    }
    .to_word();
    assert_eq!(
        kills(&worker.run(SPAN_MS + 500)),
        [] as [&Tally; 0],
        "that vote is about an earlier stop"
    );
    worker.others[1].1 = hung().to_word();
    let actions = worker.run(SPAN_MS + 600);
    let tally = kills(&actions);
    assert_eq!(
        (tally.len(), tally[0].votes, tally[0].of, tally[0].needed),
        (1, 2, 3, 2)
    );
    assert_eq!(kills(&worker.run(SPAN_MS + 1400)), [] as [&Tally; 0]);
    assert_eq!(
        kills(&worker.run(SPAN_MS + 1700)).len(),
        1,
        "the first kill had no effect"
    );
}

#[test]
fn one_of_two_workers_kills_only_if_the_other_is_stopped() {
    let mut alone = TestWorker::new(2);
    let actions = alone.run(60_000);
    assert_eq!(kills(&actions), [] as [&Tally; 0]);
    let reports = actions
        .iter()
        .filter(|action| matches!(action, Action::NoMajority(..)))
        .count();
    assert_eq!(reports, 1, "reported once: {actions:?}");

    let mut stopped = TestWorker::new(2);
    stopped.others[0].2 = Some(0);
    let patiences = 2 * PATIENCE.as_millis() as u64;
    let actions = stopped.run(patiences - 1);
    assert_eq!(kills(&actions), [] as [&Tally; 0]);
    let silent = |action: &Action| matches!(action, Action::NoMajority(_, tally, _) if tally.silent == ["w1"]);
    assert!(actions.iter().any(silent), "{actions:?}");
    let actions = stopped.run(patiences + 100);
    let tally = kills(&actions)[0];
    assert_eq!((tally.votes, tally.of, &tally.excused), (1, 1, &vec!["w1".to_owned()]));
}

#[test]
fn a_worker_whose_file_cannot_be_read_counts() {
    let mut worker = TestWorker::new(1);
    worker.run(SPAN_MS - 1);
    let mut out = Vec::new();
    for seconds in 0..60 {
        let now = at(SPAN_MS + seconds * 1000);
        worker.detector.on_tick(now, worker.broker, &mut out);
        let voter = |id, turned_at| Voter {
            id: WorkerId(id),
            vote: 0,
            turned_at,
        };
        worker
            .detector
            .on_voters(now, &[voter(1, None), voter(2, Some(now))], &mut out);
    }
    assert!(kills(&out).is_empty(), "{out:?}");
}

#[test]
fn a_sign_of_life_withdraws_the_vote() {
    type Sees = fn(&mut TestWorker);
    let signs: [(&str, Sees); 3] = [
        ("its event loop is running", |worker| {
            worker.broker = Some(turned(SPAN_MS + 5));
        }),
        ("it answered", |worker| {
            worker.detector.on_answer(at(worker.now_ms), &mut worker.actions);
        }),
        ("has exited", |worker| worker.broker = None),
    ];
    for (why, see) in signs {
        let mut worker = TestWorker::new(3);
        worker.run(SPAN_MS + 5);
        see(&mut worker);
        worker.turn();
        worker.others.iter_mut().for_each(|other| other.1 = hung().to_word());
        let actions = worker.run(SPAN_MS + 900);
        assert!(kills(&actions).is_empty() && withdrawn(&actions, why), "{actions:?}");
    }
}

/// Rule A3.
#[test]
fn a_worker_that_was_stopped_restarts_its_clocks() {
    let mut worker = TestWorker::new(3);
    worker.run(SPAN_MS + 5);
    worker.now_ms += 20_000;
    worker.others.iter_mut().for_each(|other| other.1 = hung().to_word());
    worker.turn();
    assert!(withdrawn(&worker.actions, "this worker was itself stopped"));
    let again = worker.now_ms + SPAN_MS;
    assert_eq!(kills(&worker.run(again - 1)), [] as [&Tally; 0]);
    assert_eq!(kills(&worker.run(again)).len(), 1);
}

#[test]
fn a_new_broker_gets_no_vote_for_the_silence_of_the_previous_one() {
    let mut worker = TestWorker::new(1);
    worker.run(SPAN_MS - 1);
    worker.broker = Some(LastTurn {
        pid: BROKER + 1,
        ..hung()
    });
    worker.turn();
    assert_eq!(kills(&worker.run(2 * SPAN_MS - 2)), [] as [&Tally; 0]);
    worker.broker = None;
    worker.turn();
    assert_eq!(worker.run(60_000), []);
}

#[test]
fn a_ping_does_not_delay_a_vote_if_the_silence_limit_is_short() {
    let mut worker = TestWorker::new(1);
    worker.detector.timing.liveness = 1;
    worker.detector.broker = None;
    worker.turn();
    let votes = |actions: Vec<Action>| {
        actions
            .iter()
            .any(|action| matches!(action, Action::Vote(last_turn, _) if *last_turn == hung()))
    };
    assert!(!votes(worker.run(999)));
    assert!(votes(worker.run(1000)));
}
