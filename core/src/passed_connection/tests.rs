use super::*;
use crate::protocol::message::Offer;

const KEY: HitKey = HitKey::from_bytes([7; 16]);
const TICK: Event<'_> = Event::Tick { has_turned: true };
const DEATH: Event<'_> = Event::WorkerEnded { with_servers: true };

fn at(second: u64) -> Moment {
    Moment::ZERO + Duration::from_secs(second)
}

/// A connection that was passed at second 0. The interval is 1 s, and the patience 5 s.
fn passed(is_offered: bool, is_watched: bool, timeout_seconds: Option<u64>) -> PassedConnection {
    let opened = Opened {
        hit: KEY,
        slot: SlotId::new(WorkerInstance::default().worker, 1),
        offer: is_offered.then(Offer::default),
        ..Opened::default()
    };
    let timing = Timing {
        interval: Duration::from_secs(1),
        patience: Duration::from_secs(5),
        ..Timing::default()
    };
    let (watched, timeout) = (
        is_watched.then(WorkerInstance::default),
        timeout_seconds.map(Duration::from_secs),
    );
    PassedConnection::new(at(0), &opened, watched, SocketFraming::Zhit, timeout, &timing)
}

fn waits() -> ConnectionView {
    ConnectionView::default()
}

fn begun() -> ConnectionView {
    ConnectionView {
        has_begun: true,
        ..waits()
    }
}

fn left() -> ConnectionView {
    ConnectionView {
        has_left: true,
        ..waits()
    }
}

fn no_view() -> ConnectionView {
    panic!("this event needs no system call")
}

fn closed(reason: ClosedReason) -> Closed {
    Closed {
        hit: KEY,
        attach: Attach(1),
        reason,
        started: 1,
        answered: 0,
        note: String::new(),
        exit: None,
    }
}

fn record(serves: Option<(HitKey, u64)>) -> SlotRecord {
    SlotRecord {
        worker: WorkerInstance::default(),
        number: 1,
        has_ended: false,
        turned_at: at(0),
        serves,
    }
}

#[test]
fn an_end_in_order_needs_no_look_at_the_connection() {
    let done = closed(ClosedReason::Done);
    assert!(!may_overtake(&done));
    for event in [Event::SlotEnded, Event::BrokerClosed(&done)] {
        let action = passed(true, true, None).on_event(at(0), event, no_view);
        assert_eq!(action, Some(Action::End(None)));
    }
}

#[test]
fn the_broker_is_asked_at_each_tick_as_soon_as_it_knows_the_hit() {
    let mut passed = passed(true, true, None);
    let unseen = passed.event_of_tick(at(1), &[record(None)], false);
    let actions = [(0, TICK), (1, unseen), (2, TICK), (3, unseen)];
    let actions = actions.map(|(second, event)| passed.on_event(at(second), event, waits));
    assert_eq!(actions, [None, None, Some(Action::Ask), Some(Action::Ask)]);
}

#[test]
fn the_broker_is_asked_about_the_hit_of_a_worker_that_has_died_before_its_next_turn() {
    let mut passed = passed(true, true, None);
    assert_eq!(
        (passed.on_event(at(0), DEATH, begun), passed.keeps_copy()),
        (None, false)
    );
    let action = passed.on_event(at(1), Event::Tick { has_turned: false }, no_view);
    assert_eq!(action, Some(Action::Ask));
}

#[test]
fn an_offered_caller_that_the_broker_does_not_know_yet_stays_while_its_slot_records_it() {
    let mut passed = passed(true, true, None);
    passed.on_event(at(0), DEATH, begun);
    assert_eq!(passed.on_event(at(1), TICK, no_view), Some(Action::Ask));
    let unknown = closed(ClosedReason::Unknown);
    assert_eq!(passed.on_event(at(1), Event::BrokerClosed(&unknown), no_view), None);
    assert!(passed.needs_records(at(2)));
    assert_eq!(passed.event_of_tick(at(2), &[record(None)], false), Event::SlotEnded);
    let tick = passed.event_of_tick(at(2), &[record(Some((KEY, 1)))], false);
    assert_eq!(passed.on_event(at(2), tick, no_view), Some(Action::Ask));
    let died = closed(ClosedReason::WorkerDied);
    let lost = Action::End(Some(describe::loss(&died)));
    assert_eq!(passed.on_event(at(2), Event::BrokerClosed(&died), no_view), Some(lost));
}

#[test]
fn a_caller_moves_only_if_no_process_can_have_read_its_request() {
    let after = |event, view: fn() -> ConnectionView| passed(false, true, None).on_event(at(0), event, view);
    assert_eq!(after(Event::HandedBack, no_view), Some(Action::Move));
    assert_eq!(after(DEATH, waits), Some(Action::Move));
    assert_eq!(after(DEATH, begun), None);
    assert_eq!(after(DEATH, left), Some(Action::End(None)));
    assert_eq!(after(Event::WorkerEnded { with_servers: false }, waits), None);
}

#[test]
fn a_caller_of_a_dead_worker_waits_an_interval_for_the_end_of_its_servers() {
    let (mut passed, died) = (passed(false, true, None), closed(ClosedReason::WorkerDied));
    // The broker also answers the listener's question.
    for event in [Event::BrokerClosed(&died), Event::BrokerClosed(&died), TICK] {
        assert_eq!(passed.on_event(at(4), event, waits), None);
    }
    assert_eq!(passed.clone().on_event(at(4), DEATH, waits), Some(Action::Move));
    let lost = Action::End(Some(describe::loss(&died)));
    assert_eq!(passed.on_event(at(5), TICK, waits), Some(lost));
}

#[test]
fn a_death_is_no_loss_for_a_client_that_has_left() {
    let died = closed(ClosedReason::WorkerDied);
    let after =
        |view: fn() -> ConnectionView| passed(false, true, None).on_event(at(0), Event::BrokerClosed(&died), view);
    assert_eq!(after(left), Some(Action::End(None)));
    assert_eq!(after(begun), Some(Action::End(Some(describe::loss(&died)))));
}

#[test]
fn only_a_caller_with_a_timeout_keeps_its_copy_after_its_first_request_has_begun() {
    assert!(!passed(false, false, None).keeps_copy());
    for timeout in [None, Some(9)] {
        let mut passed = passed(false, true, timeout);
        passed.on_event(at(1), TICK, waits);
        assert!(passed.keeps_copy());
        passed.on_event(at(2), TICK, begun);
        assert_eq!(passed.keeps_copy(), timeout.is_some());
    }
}

#[test]
fn a_worker_counts_as_stopped_an_interval_after_the_timeout() {
    let stopped = |is_offered, second, serves, was_stopped| match passed(is_offered, true, Some(9)).event_of_tick(
        at(second),
        &[record(serves)],
        was_stopped,
    ) {
        Event::WorkerStopped { has_started } => Some(has_started),
        _ => None,
    };
    assert_eq!(stopped(false, 9, Some((KEY, 1)), false), None);
    assert_eq!(stopped(false, 10, Some((KEY, 1)), false), Some(true));
    assert_eq!(stopped(true, 10, None, false), Some(false));
    assert_eq!(stopped(false, 10, None, false), None, "the Hit has ended");
    assert_eq!(stopped(false, 10, Some((KEY, SEQ_UNKNOWN)), false), None);
    assert_eq!(stopped(false, 10, Some((KEY, 1)), true), None, "rule A3");
}

/// The broker does not know the Hit, and would answer that it has ended.
#[test]
fn an_offered_caller_moves_although_a_tick_comes_between_the_ends_of_its_worker_and_its_servers() {
    let mut passed = passed(true, true, None);
    let dead = SlotRecord {
        has_ended: true,
        ..record(None)
    };
    let tick = passed.event_of_tick(at(5), &[dead], false);
    assert_eq!(passed.on_event(at(5), tick, ConnectionView::default), None);
    let ended = Event::WorkerEnded { with_servers: true };
    assert_eq!(
        passed.on_event(at(6), ended, ConnectionView::default),
        Some(Action::Move)
    );
}

/// The listener reads no records for a caller that is younger than an interval, and may handle the event a moment
/// later.
#[test]
fn an_offered_caller_is_not_asked_about_without_a_look_at_its_slot() {
    let mut passed = passed(true, true, None);
    assert!(!passed.needs_records(at(0)));
    let tick = passed.event_of_tick(at(0), &[], false);
    assert_eq!(passed.on_event(at(1), tick, waits), None);
    let without_file = passed.event_of_tick(at(1), &[], false);
    assert_eq!(passed.on_event(at(1), without_file, waits), Some(Action::Ask));
}

#[test]
fn the_state_file_shows_the_death_of_an_unwatched_worker() {
    let passed = passed(true, false, Some(9));
    let dead = SlotRecord {
        has_ended: true,
        ..record(None)
    };
    assert!(passed.needs_records(at(0)));
    let event = passed.event_of_tick(at(1), &[dead], false);
    assert_eq!(event, Event::WorkerEnded { with_servers: false });
    let event = passed.event_of_tick(at(1), &[record(None), dead], false);
    assert_eq!(
        event,
        Event::Tick { has_turned: false },
        "the dead one is an earlier worker"
    );
}
