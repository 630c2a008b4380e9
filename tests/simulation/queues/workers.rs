//! The workers' threads. Handlers do nothing except take time. A caller whose connection was passed to a slot is
//! modelled as a loan to the server, so it sends no messages.

use zhit_core::broker::ThreadActivity;
use zhit_core::protocol::limits::{INTERVAL, LIVENESS};
use zhit_core::protocol::message::{CallerInfo, Demand, Register, ServerState};
use zhit_core::protocol::{HitKey, Incarnation, Message, Moment, SlotId, Status, WorkerId, WorkerInstance};
use zhit_core::slot::turn::{Task, Work};
use zhit_core::slot::{Action, CurrentHit, End, Slot};
use zhit_core::state::Step;

use super::plan::{KNOWN_WITHIN, Outage, POOL, Plan};
use super::world::{Event, Node, World};
use crate::slot_thread::{Passed, SlotThread};

pub(super) struct SlotNode {
    machine: Slot,
    pub(super) worker: usize,
    thread: SlotThread,
    /// The listener of the last caller.
    listener: usize,
    /// When the handler ends, and the caller that it serves.
    work: Option<(Moment, Option<usize>)>,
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
            thread: SlotThread::default(),
            listener: 0,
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
        let is_offered = node.thread.io.offered.take_if(|offered| *offered == key).is_some();
        if !is_offered && node.machine.serving() != Some(CurrentHit { key, is_over: false }) {
            return false;
        }
        let waited_ms = self.clients[client].held_ms.filter(|_| is_offered).unwrap_or(0);
        node.thread.io.inbox.push_back(Passed {
            client,
            hit: key,
            caller: CallerInfo {
                waited_ms,
                ..CallerInfo::default()
            },
        });
        node.listener = listener;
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
        let now = self.now;
        let slot_loop = &mut self.slots[slot].thread.slot_loop;
        if let Event::Message(_, message) = event {
            slot_loop.on_message(None, *message);
        }
        slot_loop.on_inbox_ready();
        slot_loop.queue_turn();
        while let SlotNode { thread, machine, .. } = &mut self.slots[slot]
            && let Some(work) = thread.next_work(now, machine)
        {
            match work {
                Work::Action(action) => self.perform(slot, action),
                Work::Task(Task::AdoptCaller) => self.start_work(slot),
                Work::Task(Task::TurnHandler) => self.end_work(slot),
                Work::Task(Task::TellListener) => self.offer(slot),
                Work::Task(_) => {}
            }
        }
        assert!(
            self.slots[slot].thread.io.turned_away.is_empty(),
            "the slot awaits its caller"
        );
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

    fn start_work(&mut self, slot: usize) {
        let node = &mut self.slots[slot];
        let caller = node.thread.slot_loop.connection.served().map(|passed| passed.client);
        node.work = Some((self.now + self.rng.micros(self.plan.work_us.clone()), caller));
    }

    fn end_work(&mut self, slot: usize) {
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
            let end = End::replied((Status::Ok, String::new()));
            hit.on_end(now, end, &mut node.thread.slot_loop.actions);
        }
    }

    fn perform(&mut self, slot: usize, action: Action) {
        let node = &self.slots[slot];
        match action {
            Action::Send(message) => {
                let broker = Node::Broker(self.plan.workers[node.worker].host);
                if let Message::Declined(declined) = &message
                    && let Some(&client) = self.hits.get(&declined.hit)
                {
                    self.judge.on_declined(self.now, self.ticket(client));
                    self.note(client, "leases declined");
                }
                self.send(Node::Slot(slot), broker, message);
            }
            // An offered Hit is recorded when its connection is already there.
            Action::Record(Step::Leased { key, .. }) if node.thread.slot_loop.connection.is_none() => {
                self.on_served(self.hits[&key], "leases");
                self.judge.on_slot_taken(self.now, slot);
            }
            Action::Start { .. } => self.start_work(slot),
            _ => {}
        }
    }

    fn offer(&mut self, slot: usize) {
        let node = &mut self.slots[slot];
        let works = self.plan.workers[node.worker].outage_at(self.now).is_none();
        let key = || super::clients::new_key(&mut self.rng);
        if let Some(offer) = node.thread.offer(&mut node.machine, works, key) {
            let listener = Node::Listener(node.listener);
            self.send(Node::Slot(slot), listener, offer);
        }
    }
}
