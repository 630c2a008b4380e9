//! The workers' threads. Handlers do nothing except take time. A caller whose connection was passed to a slot is
//! modelled as a loan to the server, so it sends no messages.

use zhit_core::broker::ThreadActivity;
use zhit_core::protocol::limits::{INTERVAL, LIVENESS};
use zhit_core::protocol::message::{Demand, Open, Register, ServerState};
use zhit_core::protocol::{HitKey, Incarnation, Message, Moment, SlotId, Status, WorkerId, WorkerInstance};
use zhit_core::slot::admission::{Admission, LeaseDecision};
use zhit_core::slot::{Action, CurrentHit, End, PassedClient, Slot};

use super::plan::{KNOWN_WITHIN, Outage, POOL, Plan};
use super::world::{Event, Node, World};
use crate::resources::HandlerCondition;

pub(super) struct SlotNode {
    machine: Slot,
    pub(super) worker: usize,
    admission: Admission,
    /// The listener of the last caller.
    listener: usize,
    /// The Hit for which the slot's socket accepts a connection without a lease.
    offered: Option<HitKey>,
    /// A connection that a listener has passed: its Hit, its client, and how many milliseconds it waited in the backlog
    /// for an offer.
    inbox: Option<(HitKey, usize, u32)>,
    /// When the handler ends, and the caller that it serves.
    work: Option<(Moment, Option<usize>)>,
}

impl SlotNode {
    fn withdraw_offer(&mut self) {
        self.machine.withdraw_offer();
        self.offered = None;
    }
}

fn member(worker: usize) -> WorkerInstance {
    WorkerInstance::new(WorkerId(worker as u32 + 1), Incarnation(worker as u64 + 1))
}

fn registration(plan: &Plan, worker: usize, number: u32) -> Register {
    Register {
        slot: SlotId::new(WorkerId(worker as u32 + 1), number),
        incarnation: member(worker).incarnation,
        pid: worker as u32 + 1,
        pool: POOL.to_owned(),
        slots: plan.workers[worker].slots,
        ..Register::default()
    }
}

/// The heartbeat of a worker's control thread.
fn heartbeat(plan: &Plan, worker: usize, now: Moment) -> Register {
    let mut heartbeat = registration(plan, worker, 0);
    let demand = |running, waking| Demand {
        processes: 1,
        running,
        waking,
        share: heartbeat.slots,
        places: running,
        ..Demand::default()
    };
    match plan.workers[worker].outage_at(now) {
        None => {}
        Some(Outage::Crash) => heartbeat.server = ServerState::Starting,
        Some(Outage::Broken) => heartbeat.server = ServerState::Failed,
        Some(Outage::Trial) => heartbeat.processes.demand = Some(Box::new(demand(1, 0))),
        Some(Outage::Wake) => heartbeat.processes.demand = Some(Box::new(demand(0, 1))),
    }
    heartbeat
}

pub(super) fn slots(plan: &Plan) -> Vec<SlotNode> {
    let slots_of = |worker: usize| {
        (1..=plan.workers[worker].slots).map(move |number| SlotNode {
            machine: Slot::new(registration(plan, worker, number), INTERVAL, LIVENESS),
            worker,
            admission: Admission::default(),
            listener: 0,
            offered: None,
            inbox: None,
            work: None,
        })
    };
    (0..plan.workers.len()).flat_map(slots_of).collect()
}

impl World {
    pub(super) fn start_workers(&mut self) {
        for worker in 0..self.plan.workers.len() {
            self.wake(Node::Worker(worker), self.plan.workers[worker].starts_at);
        }
        for slot in 0..self.slots.len() {
            self.wake(Node::Slot(slot), self.plan.workers[self.slots[slot].worker].starts_at);
        }
    }

    pub(super) fn frozen_until(&self, node: Node) -> Option<Moment> {
        let worker = match node {
            Node::Worker(worker) => worker,
            Node::Slot(slot) => self.slots[slot].worker,
            _ => return None,
        };
        let frozen = self.plan.workers[worker].frozen.as_ref()?;
        frozen.contains(&self.now).then_some(frozen.end)
    }

    /// Tells the judge that a frozen slot is not idle, and that a client whose lease went to that slot has left the
    /// queue.
    pub(super) fn on_frozen(&mut self, node: Node, event: &Event) {
        let Node::Slot(slot) = node else { return };
        self.judge.set_idle(slot, None);
        if let Event::Message(_, message) = event
            && let Message::Open(open) = &**message
            && let Some(&client) = self.hits.get(&open.hit)
        {
            self.on_served(client, "leases of frozen slots");
            self.judge.excuse(self.ticket(client));
        }
    }

    /// Tells a broker what the state files of its workers show.
    pub(super) fn report_loop_turns(&mut self, host: usize) {
        for (worker, plan) in self.plan.workers.iter().enumerate() {
            let frozen = plan.frozen.as_ref().filter(|frozen| frozen.contains(&self.now));
            let turned_at = frozen.map_or(self.now, |frozen| frozen.start);
            if plan.host == host {
                self.brokers[host].on_loop_turns(
                    member(worker),
                    vec![ThreadActivity::at(turned_at); 1 + plan.slots as usize],
                );
            }
        }
    }

    pub(super) fn turn_worker(&mut self, worker: usize, event: &Event) {
        if matches!(event, Event::Alarm) {
            let (me, broker) = (Node::Worker(worker), Node::Broker(self.plan.workers[worker].host));
            self.send(me, broker, Message::Register(heartbeat(&self.plan, worker, self.now)));
            let outage = self.plan.workers[worker].outage.iter();
            let changes = outage.flat_map(|(_, during)| [during.start, during.end]);
            let next = changes
                .filter(|at| *at > self.now)
                .fold(self.now + INTERVAL, Moment::min);
            self.wake(me, next);
        }
    }

    /// Passes the connection of a caller to a slot. Returns false if the slot neither offers nor serves this Hit.
    pub(super) fn pass(&mut self, listener: usize, client: usize, id: SlotId, key: HitKey) -> bool {
        let slot = self.slots.iter().position(|slot| slot.machine.id() == id);
        let slot = slot.expect("a slot of the plan");
        let node = &mut self.slots[slot];
        let is_offered = node.offered.take_if(|offered| *offered == key).is_some();
        if !is_offered && node.machine.serving() != Some(CurrentHit { key, is_over: false }) {
            return false;
        }
        let held_ms = self.clients[client].held_ms.filter(|_| is_offered).unwrap_or(0);
        (node.inbox, node.listener) = (Some((key, client, held_ms)), listener);
        self.on_served(client, "offers taken");
        if self.frozen_until(Node::Slot(slot)).is_some() {
            self.judge.excuse(self.ticket(client));
        }
        self.clients[client].session = None;
        self.judge.set_idle(slot, None);
        let at = self.arrival(Node::Listener(listener), Node::Slot(slot));
        self.wake(Node::Slot(slot), at);
        true
    }

    pub(super) fn turn_slot(&mut self, slot: usize, event: Event) {
        let (now, mut out) = (self.now, Vec::new());
        self.take_caller(slot, &mut out);
        if let Event::Message(_, message) = event {
            match *message {
                Message::Open(open) => self.on_open(slot, open, &mut out),
                message => self.slots[slot].machine.on_message(now, message, &mut out),
            }
        }
        self.slots[slot].machine.check_invariants();
        self.end_work(slot, &mut out);
        self.slots[slot].machine.on_tick(now, &mut out);
        self.perform(slot, out);
        self.offer(slot);
        self.slots[slot].machine.check_invariants();
        let (node, plan) = (&self.slots[slot], &self.plan.workers[self.slots[slot].worker]);
        let is_last = node.worker + 1 == self.plan.workers.len();
        let surprise_at = self.plan.surprise_at().filter(|at| is_last && *at <= now);
        let known_at = surprise_at.map(|at| at + KNOWN_WITHIN);
        let is_idle = node.machine.serving().is_none() && plan.outage_at(now).is_none();
        let idle_since = is_idle.then(|| now.max(known_at.unwrap_or(now)));
        self.judge.set_idle(slot, idle_since);
        let fault = plan.frozen.as_ref().or(plan.outage.as_ref().map(|(_, during)| during));
        let fails_at = fault.map(|during| during.start).filter(|at| *at > now);
        let times = [node.machine.next_deadline(), node.work.map(|(at, _)| at), fails_at];
        self.wake(
            Node::Slot(slot),
            times.into_iter().flatten().fold(now + INTERVAL / 4, Moment::min),
        );
    }

    fn on_open(&mut self, slot: usize, open: Open, out: &mut Vec<Action>) {
        let node = &mut self.slots[slot];
        if Admission::displaces_offer(&open) {
            node.withdraw_offer();
        }
        let key = open.hit;
        let decision = node
            .admission
            .on_open(self.now, open, &mut node.machine, &mut HandlerCondition::Works, out);
        if decision == LeaseDecision::Accepted {
            self.on_served(self.hits[&key], "leases");
            self.judge.on_slot_taken(self.now, slot);
        }
    }

    fn take_caller(&mut self, slot: usize, out: &mut Vec<Action>) {
        let node = &mut self.slots[slot];
        let Some((key, client, waited_ms)) = node.inbox.take() else {
            return;
        };
        let hit = node.machine.on_client_came(self.now, key, waited_ms > 0, out);
        hit.expect("the slot awaits the page").on_client_passed(PassedClient {
            waited_ms,
            ..PassedClient::default()
        });
        node.work = Some((self.now + self.rng.micros(self.plan.work_us.clone()), Some(client)));
        node.admission.on_caller_connected();
    }

    fn end_work(&mut self, slot: usize, out: &mut Vec<Action>) {
        let (now, node) = (self.now, &mut self.slots[slot]);
        let Some((_, caller)) = node.work.take_if(|(at, _)| *at <= now) else {
            return;
        };
        let hit = node.machine.hit().expect("a handler has a Hit");
        if let Some(caller) = caller {
            hit.finish();
            let listener = node.listener;
            self.come_again(caller);
            self.after_session(listener, caller);
        } else {
            hit.next_input();
            hit.on_end(now, End::replied((Status::Ok, String::new())), out);
        }
        self.slots[slot].machine.flush(now, out);
    }

    fn perform(&mut self, slot: usize, out: Vec<Action>) {
        let broker = Node::Broker(self.plan.workers[self.slots[slot].worker].host);
        for action in out {
            match action {
                Action::Send(message) => {
                    if let Message::Declined(declined) = &message
                        && let Some(&client) = self.hits.get(&declined.hit)
                    {
                        self.judge.on_declined(self.now, self.ticket(client));
                        self.note(client, "leases declined");
                    }
                    self.send(Node::Slot(slot), broker, message);
                }
                Action::Start { .. } => {
                    self.slots[slot].work = Some((self.now + self.rng.micros(self.plan.work_us.clone()), None));
                }
                _ => {}
            }
        }
    }

    fn offer(&mut self, slot: usize) {
        let (node, mut offer) = (&mut self.slots[slot], None);
        let works = self.plan.workers[node.worker].outage_at(self.now).is_none();
        if node.admission.has_offer_expired(self.now, &node.machine) {
            node.withdraw_offer();
        }
        let key = || Some(super::clients::new_key(&mut self.rng));
        let send = |message| offer.replace(message).is_none();
        node.admission.offer(self.now, &mut node.machine, works, key, send);
        if let Some(offer) = offer {
            node.offered = Some(offer.head().hit);
            let listener = Node::Listener(node.listener);
            self.send(Node::Slot(slot), listener, offer);
        }
    }
}
