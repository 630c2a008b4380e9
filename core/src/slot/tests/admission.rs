//! Tables of the decisions of [`Admission`].

use super::*;
use crate::protocol::limits::OFFER_MAX;
use crate::slot::admission::{Admission, LeaseDecision, Resources, WorkerCondition};
use crate::slot::connection::Reserved;

/// Gives fixed answers, and records the calls that have an effect.
struct FakeResources {
    reserved: Reserved,
    has_room: bool,
    failure: Option<String>,
    calls: Vec<String>,
}

impl Resources for FakeResources {
    fn has_room(&self) -> bool {
        self.has_room
    }

    fn can_serve(&self) -> bool {
        self.reserved != Reserved::No
    }

    fn reserve(&mut self, needs_program: bool) -> Reserved {
        self.calls.push("*reserve*".to_owned());
        match self.reserved {
            Reserved::NoProgram if !needs_program => Reserved::NotNeeded,
            reserved => reserved,
        }
    }

    fn cancel_reservation(&mut self) {
        self.calls.push("*cancel*".to_owned());
    }

    fn failure(&self) -> Option<String> {
        self.failure.clone()
    }
}

/// An idle slot, and the lease that it is about to receive.
struct Case {
    bench: Bench,
    admission: Admission,
    has_caller: bool,
    resources: FakeResources,
    open: Open,
}

type Setup = fn(&mut Case);

impl Case {
    fn new(reserved: Reserved) -> Self {
        Self {
            bench: Bench::registered(),
            admission: Admission::default(),
            has_caller: false,
            resources: FakeResources {
                reserved,
                has_room: true,
                failure: None,
                calls: Vec::new(),
            },
            open: lease(1).with(|open| open.grant.needs_program = true),
        }
    }

    fn after_caller() -> Self {
        let mut case = Self::new(Reserved::Server);
        case.admission.on_caller_connected();
        case
    }

    fn lease(&mut self) -> LeaseDecision {
        let Bench { slot, now, out } = &mut self.bench;
        self.admission
            .on_open(*now, self.open.clone(), self.has_caller, slot, &mut self.resources, out)
    }

    fn offers(&mut self) -> bool {
        let Bench { slot, now, .. } = &mut self.bench;
        assert!(
            self.admission
                .offer(*now, slot, self.resources.has_room, || Some(key(9)), |_| true)
        );
        slot.has_offered()
    }

    fn drain(&mut self) {
        self.bench.slot.drain(self.bench.now, &mut self.bench.out);
    }

    fn fail_server(&mut self) {
        self.resources.failure = Some("it crashed".to_owned());
    }

    fn serve_other_client(&mut self) {
        self.bench.receive(Message::Open(lease(2)));
    }

    fn serve_other_caller(&mut self) {
        self.serve_other_client();
        self.has_caller = true;
    }

    /// The calls and actions since the last call.
    fn done(&mut self) -> String {
        self.bench.flush();
        let mut done = std::mem::take(&mut self.resources.calls);
        done.extend(self.bench.done());
        done.join(", ")
    }
}

#[test]
fn each_lease_gets_its_answer() {
    use LeaseDecision::{Accepted, AcceptedWithServer, Declined, LeftToSlot, Postponed, Refused};
    use Reserved::{Later, No, NoProgram, NotNeeded, Server};

    const OPENS: &str = "*reserve*, *record lease*, OPENED";
    #[rustfmt::skip]
    let table: &[(Reserved, Setup, LeaseDecision, &str)] = &[
        (NotNeeded, |_| {},                                 Accepted,           OPENS),
        (Server,    |_| {},                                 AcceptedWithServer, OPENS),
        (Server,    Case::fail_server,                      AcceptedWithServer, OPENS),
        (Later,     |_| {},                                 Postponed,          "*reserve*"),
        (No,        |_| {},                                 Declined,           "*reserve*, DECLINED (Draining)"),
        (No,        Case::fail_server,                      Refused,            "*reserve*, CLOSED (Done)"),
        (NoProgram, |_| {},                                 Declined,           "*reserve*, DECLINED (NoProgram)"),
        (NoProgram, |case| case.open.grant.needs_program = false, Accepted,           OPENS),
        (Server,    |case| case.resources.has_room = false, Declined,           "DECLINED (Draining)"),
        (Server,    |case| _ = case.lease(),                LeftToSlot,         "*cancel*, OPENED"),
        (Server,    Case::serve_other_client,               LeftToSlot,         "*cancel*, DECLINED (Busy)"),
        (Server,    Case::serve_other_caller,               LeftToSlot,         "DECLINED (Busy)"),
        (Server,    Case::drain,                            LeftToSlot,         "*cancel*, DECLINED (Draining)"),
        (Server,    |case| case.open.grant.term = Term(1),        LeftToSlot,         "*cancel*, DECLINED (StaleTerm)"),
        (Server,    |case| case.open.resume = true,         LeftToSlot,         "*cancel*, DECLINED (Unknown)"),
        (Server,    |case| case.bench = Bench::new(),       LeftToSlot,         "*cancel*"),
    ];
    for (row, &(reserved, setup, decision, done)) in table.iter().enumerate() {
        let mut case = Case::new(reserved);
        setup(&mut case);
        case.done();
        case.admission.on_caller_connected();
        case.open.attempt = Attempt(2);
        assert_eq!(case.lease(), decision, "row {row}");
        assert_eq!(case.done(), done, "row {row}");
        assert_eq!(case.admission.is_offer_due(), decision == LeftToSlot, "row {row}");
        assert_eq!(
            case.admission.take_postponed().is_some(),
            decision == Postponed,
            "row {row}"
        );
    }
}

#[test]
fn only_the_end_of_a_postponed_hit_cancels_its_reservation() {
    for (reserved, reason, done) in [
        (Reserved::Later, CloseReason::Abandoned, "*cancel*, CLOSED (Done)"),
        (Reserved::Later, CloseReason::CancelRequest, ""),
        (Reserved::No, CloseReason::Abandoned, ""),
    ] {
        let mut case = Case::new(reserved);
        case.lease();
        case.done();
        let Message::Close(close) = close(1, reason) else {
            unreachable!()
        };
        let Bench { slot, now, out } = &mut case.bench;
        case.admission.on_close(*now, close, slot, &mut case.resources, out);
        assert_eq!(case.done(), done, "{reserved:?}, {reason:?}");
    }
}

#[test]
fn a_slot_that_declined_registers_once_when_it_can_serve_again() {
    let mut case = Case::new(Reserved::No);
    case.lease();
    case.done();
    for (reserved, has_room, done) in [
        (Reserved::No, true, ""),
        (Reserved::Server, false, ""),
        (Reserved::Server, true, "REGISTER"),
        (Reserved::Server, true, ""),
    ] {
        case.resources.reserved = reserved;
        case.resources.has_room = has_room;
        case.admission
            .register_if_recovered(case.bench.now, &mut case.bench.slot, &case.resources);
        assert_eq!(case.done(), done, "{reserved:?}, room: {has_room}");
    }
}

#[test]
fn a_slot_offers_itself_after_a_caller_unless_something_forbids_it() {
    assert!(!Case::new(Reserved::Server).offers());
    assert!(Case::after_caller().offers());
    let obstacles: [Setup; 5] = [
        |case| case.admission.follow_worker(WorkerCondition::Drained),
        |case| case.admission.follow_worker(WorkerCondition::Failing),
        |case| case.resources.has_room = false,
        Case::serve_other_caller,
        Case::drain,
    ];
    for (row, obstacle) in obstacles.into_iter().enumerate() {
        let mut case = Case::after_caller();
        obstacle(&mut case);
        assert!(!case.offers() && case.admission.is_offer_due(), "row {row}");
    }
}

#[test]
fn a_slot_with_siblings_offers_only_a_ready_program() {
    for (slots, reuses_programs, readiness, expected) in [
        (2, true, Readiness::Ready, "offers"),
        (2, true, Readiness::Resetting, "waits"),
        (2, true, Readiness::Starting, "registers"),
        (2, true, Readiness::Usual, "registers"),
        (2, false, Readiness::Usual, "offers"),
        (1, true, Readiness::Usual, "offers"),
    ] {
        let mut case = Case::after_caller();
        let now = case.bench.now;
        case.bench.slot.registration.me.slots = slots;
        case.bench.slot.set_readiness(now, readiness);
        case.done();
        case.admission
            .follow_program(now, &mut case.bench.slot, reuses_programs);
        assert_eq!(case.offers(), expected == "offers", "{readiness:?}");
        assert_eq!(case.done() == "REGISTER", expected == "registers", "{readiness:?}");

        case.bench.slot.set_readiness(now, Readiness::Ready);
        case.admission
            .follow_program(now, &mut case.bench.slot, reuses_programs);
        assert_eq!(case.offers(), expected != "registers", "ready after {readiness:?}");
    }
}

#[test]
fn an_offer_is_repeated_until_it_is_sent_and_then_expires() {
    let mut case = Case::after_caller();
    let now = case.bench.now;
    assert!(
        !case
            .admission
            .offer(now, &mut case.bench.slot, true, || Some(key(9)), |_| false)
    );
    assert!(!case.bench.slot.has_offered() && case.offers());
    assert!(!case.admission.has_offer_expired(now + OFFER_MAX / 2, &case.bench.slot));
    assert!(case.admission.has_offer_expired(now + OFFER_MAX, &case.bench.slot));
    case.bench.slot.withdraw_offer();
    assert!(!case.offers());
}

#[test]
fn an_offered_hit_needs_a_program_that_can_start() {
    let mut case = Case::after_caller();
    assert!(case.offers());
    let Bench { slot, now, out } = &mut case.bench;
    let hit = slot.on_client_came(*now, key(9), false, out).unwrap();
    assert!(hit.lease().grant.needs_program);
}

/// Rule E5.
#[test]
fn declining_a_repeat_also_declines_the_postponed_lease() {
    let obstacles: [Setup; 3] = [
        |case| case.resources.reserved = Reserved::No,
        |case| case.resources.reserved = Reserved::NoProgram,
        Case::serve_other_client,
    ];
    for obstruct in obstacles {
        let mut case = Case::new(Reserved::Later);
        assert_eq!(case.lease(), LeaseDecision::Postponed);
        obstruct(&mut case);
        case.lease();
        assert!(case.done().contains("DECLINED"));
        assert!(!case.admission.has_postponed());
    }
}

/// Rule E5.
#[test]
fn only_a_draining_slot_declines_all_reminders_at_once() {
    for (is_draining, wanted) in [(false, Some(3)), (true, None)] {
        let mut case = Case::new(Reserved::No);
        case.open.grant.reminders = 3;
        if is_draining {
            case.drain();
        }
        case.lease();
        let answered = case.bench.out.iter().find_map(|action| match action {
            Action::Send(Message::Declined(declined)) => Some(declined.reminders),
            _ => None,
        });
        assert_eq!(answered, Some(wanted));
    }
}
