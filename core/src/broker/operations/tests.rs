use super::super::testing::{INTERVAL, config, peer, receive, register};
use super::*;
use crate::broker::Machine;
use crate::protocol::limits::RELOADS_REMEMBERED_MAX;
use crate::protocol::mesh::{News, PoolNews, Want};
use crate::protocol::message::{
    Demand, Disconnect, Listens, Open, Ping, RefusalReason, Register, Search, ServerState, Terms,
};
use crate::protocol::{Attach, Attempt, HitKey, Moment};

const START: Moment = Moment::from_micros(100_000_000);

/// A broker that is no longer new.
struct Broker {
    machine: Machine,
    now: Moment,
}

impl Broker {
    fn new() -> Self {
        Self {
            machine: Machine::new(START, config("alpha", 10)),
            now: START + INTERVAL,
        }
    }

    fn receive(&mut self, from: &str, message: Message) -> Vec<Action> {
        receive(&mut self.machine, self.now, peer(from), message)
    }

    /// Registers a worker with one slot, or sends its heartbeat.
    fn add_worker(&mut self, worker: u32, change: impl Fn(&mut Register)) {
        for number in [0, 1] {
            let mut register = register(worker, number);
            register.layout = Some(Box::default());
            change(&mut register);
            self.receive(&format!("w{worker}.{number}"), Message::Register(register));
        }
    }

    /// Issues an order and stores the drain, if any. Returns the answer and the other actions.
    fn order(&mut self, order: OperatorOrder) -> (Managed, Vec<Action>) {
        self.manage(manage(order))
    }

    fn manage(&mut self, manage: Manage) -> (Managed, Vec<Action>) {
        let mut actions = self.receive("ann", Message::Manage(manage));
        if let Some(Action::StoreDrain(operator, manage)) = actions.first().cloned() {
            actions.clear();
            self.machine
                .on_drain_stored(self.now, operator, &manage, Ok(()), &mut actions);
        }
        match actions.pop() {
            Some(Action::Send(_, Message::Managed(managed))) => (managed, actions),
            other => panic!("no answer: {other:?}"),
        }
    }

    fn is_quiet(&mut self) -> bool {
        match self.receive("ann", Message::Ping(Ping { nonce: 1 })).pop() {
            Some(Action::Send(_, Message::Pong(pong))) => pong.state.unwrap().is_quiet,
            other => panic!("no answer: {other:?}"),
        }
    }
}

fn manage(order: OperatorOrder) -> Manage {
    Manage {
        nonce: 1,
        order,
        id: 7,
        host: "alpha".to_owned(),
        by: "ann".to_owned(),
        pool: None,
        is_layout_only: false,
        cluster: String::new(),
    }
}

fn open(number: u8, pool: &str, is_pinned: bool) -> Message {
    Message::Open(Open {
        hit: HitKey::from_bytes([number; 16]),
        attach: Attach(1),
        attempt: Attempt(1),
        terms: Terms {
            pool: pool.to_owned(),
            ..Terms::default()
        },
        search: Search {
            is_pinned,
            ..Search::default()
        },
        ..Open::default()
    })
}

/// The slot that gets a lease, and whether it must have its program; or else the refusal.
fn result(mut actions: Vec<Action>) -> Result<(Peer, bool), Option<RefusalReason>> {
    match actions.pop() {
        Some(Action::Send(slot, Message::Open(open))) => Ok((slot, open.grant.needs_program)),
        Some(Action::Send(_, Message::Placement(placement))) => Err(placement.refusal),
        other => panic!("no answer: {other:?}"),
    }
}

#[test]
fn a_drained_host_serves_only_pinned_clients_and_private_pools() {
    let mut broker = Broker::new();
    broker.add_worker(1, |_| {});
    broker.add_worker(2, |own| (own.pool, own.is_private) = ("own".to_owned(), true));
    assert_eq!(broker.order(OperatorOrder::Drain).0.refusal, "");
    let no_worker = Err(Some(RefusalReason::NoWorker));
    assert_eq!(result(broker.receive("a", open(1, "default", false))), no_worker);
    assert_eq!(
        result(broker.receive("a", open(2, "own", false))),
        Ok((peer("w2.1"), true))
    );
    assert!(!broker.is_quiet(), "a slot may still have an offer");
    broker.add_worker(1, |worker| worker.is_quiet = true);
    assert!(broker.is_quiet());
    assert_eq!(
        result(broker.receive("a", open(3, "default", true))),
        Ok((peer("w1.1"), true))
    );
    assert!(!broker.is_quiet());
}

#[test]
fn a_reload_waits_for_a_silent_listener_until_it_disconnects() {
    let mut broker = Broker::new();
    broker.receive("listener", Message::Listens(Listens::default()));
    broker.now += INTERVAL * 10;
    assert_eq!(broker.order(OperatorOrder::Reload).0.processes.len(), 2);
    broker.machine.on_undelivered(peer("listener"));
    assert_eq!(broker.order(OperatorOrder::Reload).0.processes.len(), 1);
}

#[test]
fn a_member_of_the_group_can_neither_manage_the_host_nor_use_it_while_it_is_drained() {
    let mut broker = Broker::new();
    broker.add_worker(1, |_| {});
    broker.order(OperatorOrder::Drain);
    let mut send = |message| {
        let mut actions = Vec::new();
        broker
            .machine
            .on_group_message(broker.now, peer("bob"), message, &mut actions);
        actions
    };
    let forbidden = Action::Send(peer("bob"), Message::Disconnect(Disconnect::Forbidden));
    assert_eq!(send(Message::Manage(manage(OperatorOrder::Resume))), [forbidden]);
    assert_eq!(
        result(send(open(1, "default", true))),
        Err(Some(RefusalReason::Forbidden))
    );
}

#[test]
fn a_worker_without_its_program_gets_hits_only_if_no_other_can_serve() {
    let mut broker = Broker::new();
    broker.add_worker(1, |worker| worker.server = ServerState::NoProgram);
    broker.add_worker(2, |_| {});
    assert_eq!(
        result(broker.receive("a", open(1, "default", false))),
        Ok((peer("w2.1"), true))
    );
    assert_eq!(
        result(broker.receive("a", open(2, "default", false))),
        Err(Some(RefusalReason::Busy))
    );
    broker.add_worker(2, |worker| worker.server = ServerState::NoProgram);
    assert_eq!(
        result(broker.receive("a", open(3, "default", false))),
        Ok((peer("w1.1"), false))
    );
}

#[test]
fn a_reload_is_forwarded_until_a_process_reports_it() {
    let mut broker = Broker::new();
    broker.add_worker(1, |_| {});
    broker.add_worker(3, |own| (own.pool, own.is_private) = ("own".to_owned(), true));
    let outcomes = |managed: Managed| -> Vec<Outcome> { managed.processes.iter().map(|one| one.outcome).collect() };
    let (managed, actions) = broker.order(OperatorOrder::Reload);
    assert_eq!(outcomes(managed), [Outcome::Pending, Outcome::Pending]);
    let order = manage(OperatorOrder::Reload);
    assert_eq!(
        actions,
        [
            Action::Reload(order.clone()),
            Action::Send(peer("w1.0"), Message::Manage(order))
        ]
    );
    let mut state = LayoutState::default();
    assert!(state.accept(7) && !state.accept(7));
    broker.machine.set_layout_state(state.clone());
    state.outcome = Outcome::OnTrial;
    broker.add_worker(1, |worker| worker.layout = Some(Box::new(state.clone())));
    let (managed, actions) = broker.order(OperatorOrder::Reload);
    assert_eq!(
        (outcomes(managed), actions),
        (vec![Outcome::Done, Outcome::OnTrial], Vec::new())
    );
}

#[test]
fn a_reload_of_the_layout_skips_the_trials_of_unchanged_servers() {
    let mut broker = Broker::new();
    let on_trial = |is_applied| LayoutState {
        reloads: vec![7],
        outcome: Outcome::OnTrial,
        is_applied,
        ..LayoutState::default()
    };
    broker.add_worker(1, |unchanged| unchanged.layout = Some(Box::new(on_trial(true))));
    broker.add_worker(2, |changed| changed.layout = Some(Box::new(on_trial(false))));
    broker.add_worker(3, |_| {});
    broker.receive("listener", Message::Listens(Listens::default()));
    let order = Manage {
        is_layout_only: true,
        ..manage(OperatorOrder::Reload)
    };
    let (managed, actions) = broker.manage(order.clone());
    let outcomes: Vec<Outcome> = managed.processes[1..].iter().map(|one| one.outcome).collect();
    assert_eq!(
        outcomes,
        [Outcome::Done, Outcome::OnTrial, Outcome::Pending, Outcome::Pending]
    );
    let forwarded = |to| Action::Send(peer(to), Message::Manage(order.clone()));
    assert_eq!(
        actions,
        [Action::Reload(order.clone()), forwarded("w3.0"), forwarded("listener")]
    );
    assert_eq!(
        broker.order(OperatorOrder::Reload).0.processes[1].outcome,
        Outcome::OnTrial
    );
}

/// Worker 1 is failing, and has just had the Hit of this grace period. Three of its slots are idle.
fn with_failing_worker() -> Broker {
    let mut broker = Broker::new();
    broker.add_worker(1, |worker| worker.processes.test_hit_pause_ms = Some(500));
    for number in 2..=4 {
        broker.receive(&format!("w1.{number}"), Message::Register(register(1, number)));
    }
    assert!(result(broker.receive("a", open(9, "default", false))).is_ok());
    broker
}

#[test]
fn a_failing_worker_gets_a_hit_only_if_it_is_due_or_no_healthy_slot_is_free() {
    let mut broker = with_failing_worker();
    broker.add_worker(2, |_| {});
    for number in 2..=3 {
        broker.receive(&format!("w2.{number}"), Message::Register(register(2, number)));
    }
    for (number, (pause, slot)) in (1..).zip([(0, "w2.1"), (0, "w2.2"), (1, "w1.2"), (0, "w2.3"), (0, "w1.3")]) {
        broker.now += INTERVAL * pause / 2;
        assert_eq!(
            result(broker.receive("a", open(number, "default", false))),
            Ok((peer(slot), true))
        );
    }
}

#[test]
fn only_a_pinned_client_gets_a_failing_worker_while_a_healthy_server_sleeps() {
    let mut broker = with_failing_worker();
    let asleep = Demand {
        asleep: 1,
        wakeable: 1,
        share: 1,
        ..Demand::default()
    };
    broker.add_worker(2, |worker| worker.processes.demand = Some(Box::new(asleep)));
    let mut ask = |number, is_pinned| result(broker.receive("a", open(number, "default", is_pinned)));
    assert_eq!(ask(1, false), Err(Some(RefusalReason::Busy)));
    assert_eq!(ask(2, true), Ok((peer("w1.2"), true)));
}

/// Checks that a client gets the failing worker only after it has waited for an interval.
fn assert_is_held(broker: &mut Broker, moves: bool) {
    let (held, served) = (Err(Some(RefusalReason::Busy)), Ok((peer("w1.2"), true)));
    for (number, waited_ms, expected) in [(1, 999, held), (2, 1000, served)] {
        let mut message = open(number, "default", false);
        if let Message::Open(open) = &mut message {
            (open.search.moves, open.search.was_queued, open.caller.waited_ms) = (moves, true, waited_ms);
        }
        assert_eq!(result(broker.receive("a", message)), expected);
    }
}

#[test]
fn a_client_waits_for_a_healthy_worker_that_is_between_two_servers() {
    let mut broker = with_failing_worker();
    broker.add_worker(2, |worker| worker.server = ServerState::Starting);
    assert_is_held(&mut broker, false);
}

#[test]
fn a_client_waits_for_a_healthy_host_that_is_between_two_servers() {
    let mut broker = with_failing_worker();
    let pool = PoolNews {
        pool: "default".to_owned(),
        slots: 2,
        ..PoolNews::default()
    };
    let news = News {
        pools: vec![pool],
        ..News::default()
    };
    broker.machine.shared.other_hosts.set_news("beta", news);
    assert_is_held(&mut broker, true);
}

#[test]
fn failing_slots_are_not_promised_to_a_host_whose_servers_are_waking() {
    let mut broker = with_failing_worker();
    for wakes_enough in [true, false] {
        let want = Want {
            pool: "default".to_owned(),
            waits: true,
            waited_ms: 5000,
            wakes_enough,
        };
        let Machine { leasing, shared, .. } = &mut broker.machine;
        leasing.on_want(shared, peer("beta").public(), &want);
        let has_room = matches!(shared.actions.pop(), Some(Action::Send(_, Message::Room(_))));
        assert_eq!(has_room, !wakes_enough);
    }
}

#[test]
fn overlapping_reloads_are_accepted_once_and_each_learns_its_result() {
    let count = RELOADS_REMEMBERED_MAX as u64;
    let mut state = LayoutState::default();
    assert!((0..count).all(|id| state.accept(id)));
    assert!((0..count).all(|id| !state.accept(id)));
    assert_eq!(state.reloads.len(), 8, "a broker rejects a longer list");

    let mut broker = Broker::new();
    broker.machine.set_layout_state(state.clone());
    broker.add_worker(1, |worker| worker.layout = Some(Box::new(state.clone())));
    for id in [0, count / 2, count - 1] {
        let (managed, forwarded) = broker.manage(Manage {
            id,
            ..manage(OperatorOrder::Reload)
        });
        let outcomes: Vec<Outcome> = managed.processes.iter().map(|process| process.outcome).collect();
        assert_eq!(outcomes, [Outcome::Done; 2]);
        assert_eq!(forwarded, []);
    }

    assert!(state.accept(count));
    assert!(!state.has_accepted(0) && state.has_accepted(1));
}
