//! Rare histories in which rule Q2 allows an approximate order. The judge must accept each, and must reject the same
//! order without its cause.

use std::time::Duration;

use zhit_core::protocol::Moment;

use super::judge::{IN_ORDER, Judge, TURNS, Ticket};
use super::plan::{END, Plan, START, WorkerPlan};

const ALPHA: usize = 0;
const BETA: usize = 1;

/// The usual time between two events, which is far longer than any message takes.
const STEP: Duration = Duration::from_millis(50);

struct History {
    judge: Judge,
    now: Moment,
    /// The host of each client.
    hosts: Vec<usize>,
}

impl History {
    fn with_workers_on(hosts: &[usize]) -> Self {
        let mut plan = Plan::new(1);
        plan.workers.clear();
        for &host in hosts {
            plan.workers.push(WorkerPlan::steady(host, 4));
        }
        Self {
            judge: Judge::new(&plan),
            now: START,
            hosts: Vec::new(),
        }
    }

    fn arrive(&mut self, host: usize) -> Ticket {
        self.now += STEP;
        let client = (self.now, self.hosts.len());
        self.hosts.push(host);
        self.judge.on_client_came(host, client);
        client
    }

    fn serve_after(&mut self, pause: Duration, client: Ticket) {
        self.now += pause;
        assert_eq!(self.judge.check(self.now), Ok(()));
        self.judge.on_served(self.now, self.hosts[client.1], client);
    }

    fn broken_promise(mut self) -> Option<&'static str> {
        self.judge.check(END).err().map(|broken| broken.invariant)
    }
}

#[test]
fn a_later_client_is_invited_while_an_earlier_one_returns_from_the_other_host() {
    for (was_away, broken) in [(true, None), (false, Some(IN_ORDER))] {
        let mut history = History::with_workers_on(&[ALPHA, BETA]);
        let earlier = history.arrive(ALPHA);
        let later = history.arrive(ALPHA);
        if was_away {
            history.judge.on_slot_missed(history.now, earlier);
        }
        history.judge.on_queued_elsewhere(history.now, later);
        history.serve_after(STEP, later);
        assert_eq!(history.broken_promise(), broken);
    }
}

#[test]
fn declined_clients_keep_their_turns_when_another_host_joins_the_queue() {
    for (declined, broken) in [(2, None), (1, Some(TURNS))] {
        let mut history = History::with_workers_on(&[ALPHA]);
        let clients = [ALPHA; 4].map(|host| history.arrive(host));
        history.arrive(BETA);
        for client in &clients[..declined] {
            history.judge.on_declined(history.now, *client);
        }
        for client in clients {
            history.serve_after(STEP, client);
        }
        assert_eq!(history.broken_promise(), broken);
    }
}

#[test]
fn the_leases_of_two_hosts_reach_their_slots_in_reverse_order() {
    for (gap, broken) in [
        (Duration::from_micros(14), None),
        (Duration::from_millis(1), Some(TURNS)),
    ] {
        let mut history = History::with_workers_on(&[ALPHA]);
        let clients = [ALPHA, BETA, ALPHA, ALPHA, BETA].map(|host| history.arrive(host));
        history.serve_after(STEP, clients[1]);
        history.serve_after(gap, clients[0]);
        history.serve_after(STEP, clients[2]);
        history.serve_after(STEP, clients[3]);
        assert_eq!(history.broken_promise(), broken);
    }
}
