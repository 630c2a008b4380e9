use std::assert_matches;

use super::*;
use crate::broadcast::target::Glob;
use crate::broadcast::testing;
use crate::broadcast::testing::{at, condition, member, receipt, running};
use crate::protocol::limits::CHECKED_AT_ONCE_MAX;
use crate::protocol::message::{Answer, Reentry, WorkState};

fn config() -> Config {
    testing::config(&["alpha"])
}

/// A coordinator, and its actions so far.
struct Bench {
    coordinator: Coordinator,
    out: Vec<Action>,
}

impl Bench {
    /// A coordinator that has not received any messages yet.
    fn new(config: Config) -> Self {
        Self {
            coordinator: Coordinator::new(at(0), config),
            out: Vec::new(),
        }
    }

    /// A coordinator with a list of w1 to wN.
    fn asking(config: Config, members: u32) -> Self {
        let mut bench = Self::new(config);
        bench.tick(0);
        bench.receive(1, testing::roster(members));
        bench
    }

    fn tick(&mut self, millis: u64) {
        self.coordinator.on_tick(at(millis), &mut self.out);
        self.coordinator.check_invariants();
    }

    fn receive(&mut self, millis: u64, message: Message) {
        self.receive_from(0, millis, message);
    }

    fn receive_from(&mut self, host: usize, millis: u64, message: Message) {
        self.coordinator.on_message(at(millis), host, message, &mut self.out);
        self.coordinator.check_invariants();
    }

    /// Advances the clock in steps of 100 ms. In each step, the broker sends this message.
    fn pass(&mut self, from: u64, to: u64, message: &Message) {
        for millis in (from..to).step_by(100) {
            self.receive(millis, message.clone());
            self.tick(millis);
        }
    }

    /// The numbers of the workers that were asked since the last call.
    fn asked(&mut self) -> Vec<u32> {
        let out = std::mem::take(&mut self.out);
        let asks = out.into_iter().filter_map(|action| match action {
            Action::Send(_, Message::Ask(ask)) => Some(ask.members),
            _ => None,
        });
        asks.flatten().map(|member| member.worker.0).collect()
    }

    /// The numbers of the workers that were told to cancel since the last call.
    fn cancelled(&mut self) -> BTreeSet<u32> {
        let mut numbers = BTreeSet::new();
        for action in std::mem::take(&mut self.out) {
            if let Action::Send(_, Message::Cancel(cancel)) = action {
                numbers.extend(cancel.members.iter().map(|member| member.worker.0));
            }
        }
        numbers
    }

    /// A broker reports that it cannot reach this host.
    fn lose_host(&mut self, host: usize, millis: u64) {
        self.coordinator
            .on_host_unreachable(at(millis), host, "silent".to_owned(), &mut self.out);
    }

    fn phase(&self) -> Phase {
        self.coordinator.phase()
    }

    fn counts(&self) -> VerdictCounts {
        self.coordinator.counts()
    }

    fn verdict(&self, number: u32) -> Option<BroadcastVerdict> {
        let one = self
            .coordinator
            .recipients()
            .iter()
            .find(|one| one.id == member(number));
        one.and_then(|one| one.verdict.clone())
    }
}

fn answer(number: u32, status: Status) -> Message {
    testing::answer(number, status, "why", "reply")
}

fn gone(number: u32, fate: Fate) -> Message {
    testing::gone(number, fate, 2100, Ran::Unknown)
}

#[test]
fn a_broadcast_ends_with_the_last_answer() {
    let mut bench = Bench::asking(config(), 3);
    assert_eq!(bench.asked(), [1, 2, 3]);
    bench.receive(2, answer(1, Status::Ok));
    bench.receive(3, answer(2, Status::Exit(3)));
    assert_eq!(bench.phase(), Phase::Asking);
    bench.receive(4, answer(3, Status::Ok));
    assert_eq!(bench.phase(), Phase::Closed);
    let counts = bench.counts();
    assert_eq!((counts.expected, counts.ok, counts.failed), (3, 2, 1));
    assert_eq!(
        bench.verdict(2),
        Some(BroadcastVerdict::Failed(Status::Exit(3), "why".to_owned()))
    );
    // One message confirms all answers, and only once.
    bench.out.clear();
    bench.coordinator.confirm_answers(&mut bench.out);
    bench.coordinator.confirm_answers(&mut bench.out);
    let [Action::Send(0, Message::Confirm(confirmation))] = &bench.out[..] else {
        panic!("{:?}", bench.out);
    };
    assert_eq!(confirmation.members, [member(1), member(2), member(3)]);
}

#[test]
fn repeated_and_foreign_answers_are_not_counted() {
    let mut bench = Bench::asking(config(), 2);
    bench.receive(2, answer(1, Status::Ok));
    bench.receive(3, answer(1, Status::Exit(1)));
    bench.receive(4, gone(1, Fate::Died));
    bench.receive(5, answer(9, Status::Ok));
    assert_eq!((bench.counts().ok, bench.counts().outstanding), (1, 1));
    let others = Message::Answer(Answer {
        id: BroadcastId([8; 16]),
        ..match answer(2, Status::Ok) {
            Message::Answer(answer) => answer,
            other => unreachable!("{other:?}"),
        }
    });
    bench.receive(6, others);
    assert_eq!(bench.verdict(2), None);
}

/// Without rule B4, a worker that answers twice counts twice, and the broadcast ends although another one is
/// outstanding.
#[test]
fn without_b4_a_broadcast_ends_too_early() {
    let mut bench = Bench::asking(config(), 2);
    crate::protocol::mutation::plant(Some(Bug::CountsEveryAnswer));
    for millis in [2, 3] {
        bench
            .coordinator
            .on_message(at(millis), 0, answer(1, Status::Ok), &mut bench.out);
    }
    crate::protocol::mutation::plant(None);
    assert_eq!((bench.phase(), bench.verdict(2)), (Phase::Closed, None));
}

#[test]
fn a_worker_that_joins_late_is_reported_and_not_asked() {
    let mut bench = Bench::asking(config(), 1);
    bench.asked();
    bench.receive(500, testing::roster(2));
    assert_eq!(bench.counts().expected, 1);
    assert_eq!(bench.asked(), [0; 0]);
    assert_eq!(bench.coordinator.late().collect::<Vec<_>>(), [("alpha", member(2))]);
}

#[test]
fn a_restarted_worker_is_late_only_if_its_predecessor_never_answered() {
    let mut bench = Bench::asking(config(), 4);
    bench.receive(2, answer(1, Status::Ok));
    bench.receive(2, answer(2, Status::Exit(1)));
    bench.receive(2, gone(3, Fate::Left));
    let Message::Roster(mut successors) = testing::roster(4) else {
        unreachable!()
    };
    for listed in &mut successors.members {
        listed.member.incarnation.0 += 100;
    }
    bench.receive(3, Message::Roster(successors));
    let late: Vec<u32> = bench.coordinator.late().map(|(_, member)| member.worker.0).collect();
    assert_eq!(late, [3, 4]);
}

#[test]
fn a_worker_that_was_gone_before_its_turn_never_got_the_request() {
    for (ago_ms, ran, may_have_request) in [
        (900, Ran::Unknown, false),
        (100, Ran::Unknown, true),
        (100, Ran::NotBegun, false),
        (900, Ran::Begun, true),
    ] {
        let mut bench = Bench::asking(config(), 1);
        bench.receive(500, testing::gone(1, Fate::Left, ago_ms, ran));
        let worker = &bench.coordinator.recipients()[0];
        assert_eq!(worker.may_have_request(), may_have_request, "{ago_ms} {ran:?}");
    }
}

#[test]
fn a_worker_that_confirmed_the_request_got_it_whatever_the_times_suggest() {
    let mut bench = Bench::asking(config(), 1);
    bench.receive(10, receipt(1));
    bench.receive(500, testing::gone(1, Fate::Left, 900, Ran::Unknown));
    let worker = &bench.coordinator.recipients()[0];
    assert!(worker.verdict.is_some() && worker.may_have_request());
}

#[test]
fn a_stopped_worker_or_handler_hangs_after_the_patience() {
    let mut bench = Bench::asking(config(), 3);
    bench.receive(10, receipt(1));
    bench.receive(10, receipt(2));
    bench.receive(10, receipt(3));
    // w2's handler was stopped, while w3's handler is busy computing.
    for millis in (100..5900).step_by(100) {
        bench.receive(millis, running(2, WorkState::Stopped));
        bench.receive(millis, running(3, WorkState::Running));
        bench.receive(millis, condition(1, millis as u32, millis as u32));
        bench.receive(millis, condition(2, 100, 0));
        bench.receive(millis, condition(3, 100, 0));
        bench.tick(millis);
        let hung = [1, 2].map(|number| bench.verdict(number).is_some());
        assert_eq!(hung, [millis >= 5001, millis >= 5100], "{millis}");
    }
    assert_matches!(bench.verdict(1), Some(BroadcastVerdict::Hung(why)) if why.contains("loop has stopped for 5."));
    assert_matches!(bench.verdict(2), Some(BroadcastVerdict::Hung(why)) if why.contains("stopped"));
    assert_eq!(bench.verdict(3), None, "a long computation does not count as a hang");
}

/// Rule A2: if the broker cannot see the worker's loop, missing heartbeats decide.
#[test]
fn a_worker_without_heartbeats_hangs_and_one_without_confirmation_has_failed() {
    let mut bench = Bench::asking(config(), 2);
    for millis in (100..6000_u32).step_by(250) {
        bench.receive(millis.into(), condition(1, millis, 0));
        bench.receive(millis.into(), condition(2, 100, 0));
        bench.tick(millis.into());
    }
    assert_matches!(bench.verdict(1), Some(BroadcastVerdict::Hung(why)) if why.contains("no heartbeat for 5."));
    assert_matches!(bench.verdict(2), Some(BroadcastVerdict::Failed(Status::Refused, why)) if why.contains("no answer for 5."));
}

#[test]
fn dead_workers_and_exited_workers_have_different_results() {
    let mut bench = Bench::asking(config(), 3);
    bench.receive(10, gone(1, Fate::Died));
    bench.receive(10, gone(2, Fate::Left));
    bench.receive(10, gone(3, Fate::Unknown));
    assert_matches!(bench.verdict(1), Some(BroadcastVerdict::Dead(why)) if why.contains("2.1s ago"));
    assert_matches!(bench.verdict(2), Some(BroadcastVerdict::Left(_)));
    assert_matches!(bench.verdict(3), Some(BroadcastVerdict::Dead(_)));
    assert_eq!(bench.phase(), Phase::Closed);
}

#[test]
fn only_silent_workers_are_asked_again() {
    let mut bench = Bench::asking(config(), 2);
    bench.asked();
    bench.receive(10, receipt(1));
    bench.pass(100, 1300, &running(1, WorkState::Running));
    assert_eq!(bench.asked(), [2]);
    // After a change of broker, all outstanding workers are asked again.
    bench.receive(1400, answer(1, Status::Ok));
    bench.coordinator.on_route(at(1500), &mut bench.out);
    assert_eq!(bench.asked(), [2]);
}

#[test]
fn the_next_worker_is_asked_when_one_of_the_batch_has_answered() {
    let mut bench = Bench::asking(
        Config {
            batch: Some(Batch::Members(2)),
            ..config()
        },
        4,
    );
    assert_eq!(bench.asked(), [1, 2]);
    bench.receive(10, answer(2, Status::Ok));
    assert_eq!(bench.asked(), [3]);
    bench.receive(11, answer(3, Status::Ok));
    bench.receive(12, answer(1, Status::Ok));
    assert_eq!(bench.asked(), [4]);
    bench.receive(13, answer(4, Status::Ok));
    assert_eq!(bench.phase(), Phase::Closed);
    assert_eq!(
        (
            Batch::Percent(25).count(10),
            Batch::Percent(1).count(10),
            Batch::Percent(100).count(7)
        ),
        (3, 1, 7)
    );
}

#[test]
fn after_too_many_failures_the_other_workers_are_skipped() {
    let mut bench = Bench::asking(
        Config {
            batch: Some(Batch::Members(2)),
            stop_after: Some(1),
            ..config()
        },
        4,
    );
    bench.asked();
    bench.receive(10, answer(1, Status::Exit(1)));
    assert_eq!(bench.asked(), [0; 0]);
    assert_eq!(
        (bench.verdict(3), bench.verdict(4)),
        (Some(BroadcastVerdict::Skipped), Some(BroadcastVerdict::Skipped))
    );
    assert_eq!(bench.verdict(2), None, "w2 was asked, so its answer counts");
    bench.receive(11, answer(2, Status::Ok));
    assert_eq!(bench.phase(), Phase::Closed);
}

#[test]
fn a_timeout_ends_the_broadcast() {
    let mut bench = Bench::asking(
        Config {
            timeout: Some(Duration::from_secs(1)),
            ..config()
        },
        2,
    );
    bench.receive(10, answer(1, Status::Ok));
    bench.tick(999);
    assert_eq!(bench.phase(), Phase::Asking);
    bench.tick(1000);
    assert!(bench.coordinator.timed_out());
    assert_eq!(bench.counts().outstanding, 1);
    bench.receive(1001, answer(2, Status::Ok));
    assert_eq!(bench.counts().outstanding, 1, "a late answer changes nothing");
}

#[test]
fn workers_that_do_not_fit_into_the_list_are_counted() {
    let mut coordinator = Coordinator::new(at(0), config());
    let Message::Roster(mut all) = testing::roster(2) else {
        unreachable!()
    };
    all.total = 9;
    coordinator.on_message(at(1), 0, Message::Roster(all), &mut Vec::new());
    assert_eq!((coordinator.unlisted(), coordinator.counts().expected), (7, 2));
}

#[test]
fn a_broadcast_to_no_worker_ends_at_once() {
    let bench = Bench::asking(config(), 0);
    assert_eq!((bench.phase(), bench.counts().expected), (Phase::Closed, 0));
}

mod batch_wait;
mod hosts;
mod outages;

/// The worker itself reports that its handler was stopped, so a new broker does not restart the patience.
#[test]
fn a_new_broker_does_not_delay_a_verdict() {
    let mut bench = Bench::asking(config(), 1);
    bench.receive(100, receipt(1));
    for millis in (200..5400).step_by(100) {
        bench.receive(millis, running(1, WorkState::Stopped));
        bench.receive(millis, condition(1, 10, 10));
        bench.tick(millis);
        if millis % 1000 == 0 {
            bench.coordinator.on_route(at(millis), &mut bench.out);
        }
        let is_due = millis >= 5200;
        assert_eq!(bench.verdict(1).is_some(), is_due, "{millis}");
    }
    assert_matches!(bench.verdict(1), Some(BroadcastVerdict::Hung(_)));
}

/// With many workers, each check covers only some of them.
#[test]
fn checks_include_all_workers_in_turns() {
    let many = CHECKED_AT_ONCE_MAX as u32 * 2 + 100;
    let mut bench = Bench::asking(config(), many);
    bench.receive(1, answer(1, Status::Ok));
    let mut seen: Vec<u32> = Vec::new();
    for millis in [300, 600, 900, 1200] {
        bench.out.clear();
        // The time between two checks is short enough that no worker is asked again.
        bench.tick(millis);
        let checked = bench.out.iter().find_map(|action| match action {
            Action::Send(0, Message::Check(check)) => Some(check.members.iter().map(|member| member.worker.0)),
            _ => None,
        });
        let checked: Vec<u32> = checked.expect("a check").collect();
        assert_eq!(checked.len(), CHECKED_AT_ONCE_MAX);
        seen.extend(checked);
    }
    let wanted: Vec<u32> = (2..=many).chain(2..=many).take(seen.len()).collect();
    assert_eq!(seen, wanted);
}

/// Rule A3: after a silence, a broker's first messages are stale, so the coordinator waits for new ones. Found by a
/// seed of tests/simulation/broadcasts.
#[test]
fn late_messages_do_not_change_a_verdict() {
    let mut bench = Bench::asking(config(), 1);
    bench.receive(100, receipt(1));
    for millis in (200..4000).step_by(100) {
        bench.receive(millis, running(1, WorkState::Stopped));
        bench.tick(millis);
    }
    // The broker is silent for a while. Meanwhile, the handler continues.
    for millis in (4000..5600).step_by(100) {
        bench.tick(millis);
    }
    bench.receive(5600, running(1, WorkState::Stopped));
    bench.receive(5600, condition(1, 10, 10));
    assert_eq!(bench.verdict(1), None);
    bench.receive(5601, running(1, WorkState::Running));
    for millis in (5700..12_000).step_by(100) {
        bench.receive(millis, condition(1, 10, 10));
        bench.receive(millis, running(1, WorkState::Running));
        bench.tick(millis);
    }
    assert_eq!(bench.verdict(1), None);
}

#[test]
fn a_cancellation_is_also_sent_and_repeated_to_a_hung_worker() {
    let mut bench = Bench::asking(
        Config {
            mode: Mode::Stream,
            ..config()
        },
        3,
    );
    bench.receive(10, answer(3, Status::Ok));
    bench.pass(100, 6000, &condition(1, 9000, 9000));
    assert_matches!(bench.verdict(1), Some(BroadcastVerdict::Hung(_)));
    bench.coordinator.cancel(at(6000), &mut bench.out);
    assert_eq!(bench.cancelled(), BTreeSet::from([1, 2]));
    bench.tick(6300);
    assert_eq!(bench.cancelled(), BTreeSet::from([1, 2]));
}

/// Lists one process as w1, w2 and w3, in the order of its entries, and another one as w4. The entries differ in their
/// pools, as they can after a reload.
fn roster_with_reentries() -> Message {
    let Message::Roster(mut roster) = testing::roster(4) else {
        unreachable!()
    };
    let first = member(1).incarnation;
    roster.members[1].reentry = Some(Reentry { first, count: 1 });
    roster.members[2].reentry = Some(Reentry { first, count: 2 });
    roster.members[2].pool = "other".to_owned();
    Message::Roster(roster)
}

#[test]
fn an_earlier_entry_is_left_out_only_if_a_newer_one_is_asked() {
    for (pool, expected) in [(None, [3, 4]), (Some("default"), [2, 4])] {
        let mut config = config();
        config.targets.pool = pool.map(str::to_owned);
        let mut bench = Bench::new(config);
        bench.receive(1, roster_with_reentries());
        assert_eq!(bench.asked(), expected);
        bench.receive(2, roster_with_reentries());
        assert_eq!(bench.coordinator.late().count(), 0);
    }
}

#[test]
fn a_cancellation_reaches_every_entry_of_a_process() {
    let mut bench = Bench::new(Config {
        mode: Mode::Cancel,
        ..config()
    });
    bench.receive(1, roster_with_reentries());
    assert_eq!(bench.cancelled(), BTreeSet::from([1, 2, 3, 4]));
}
