//! Carries out the actions of the state machines and the faults of the plan, as the loops of the real processes do.

use std::time::Duration;

use support::rng::Rng;
use zhit_core::broker;
use zhit_core::broker::EarlierState;
use zhit_core::protocol::limits::{INTERVAL, MESSAGE_COST_BYTES, WINDOW_BYTES};
use zhit_core::protocol::message::DeclineReason;
use zhit_core::protocol::route::Route;
use zhit_core::protocol::stream::BufferedData;
use zhit_core::protocol::{Message, Moment, Peer, Status};
use zhit_core::session::{Outbox, Outcome, Session};
use zhit_core::slot::turn::{Task, Work};
use zhit_core::slot::{Action, End};

use super::handler::{Handler, Scale, Step};
use super::nodes::{SlotNode, WorkerNode};
use super::plan::{Freeze, Node, Process};
use super::trace::hit_index;
use super::world::{Event, World};
use crate::seeds::{Verdict, require};
use crate::slot_thread::HandlerCondition;

impl World {
    /// Calls the broker's state machine, and carries out its actions.
    pub(crate) fn with_broker(
        &mut self,
        act: impl FnOnce(&mut broker::Machine, Moment, &mut Vec<broker::Action>),
    ) -> Verdict {
        let Some(mut machine) = self.broker.machine.take() else {
            return Ok(());
        };
        let mut out = Vec::new();
        act(&mut machine, self.now, &mut out);
        if self.is_sample() {
            machine.check_invariants();
        }
        let (deadline, held) = (machine.next_deadline(), machine.counts());
        self.broker.machine = Some(machine);
        for action in out {
            match action {
                broker::Action::Send(peer, message) => {
                    self.send_to_peer(peer, &message.encode());
                    if matches!(message, Message::Open(_)) {
                        self.kill_broker_after_lease(peer);
                    }
                }
                broker::Action::Watch(member, (pid, _)) => {
                    self.broker.watched.push(member);
                    let process = pid as usize - 1;
                    if !self.workers[process].is_alive {
                        self.push(self.now, Event::DeathSeen(process));
                    }
                }
                broker::Action::Record(lease) => self.broker.leases.push(lease),
                // These concern other hosts, and this simulation has only one.
                broker::Action::SendToHost(..) | broker::Action::HangUp(_) | broker::Action::Log(..) => {}
                broker::Action::StoreDrain(..) | broker::Action::Reload(_) => {
                    unreachable!("this simulation has no operator")
                }
                broker::Action::Unwatch(member) => {
                    self.broker.watched.retain(|watched| *watched != member);
                }
            }
        }
        self.arm(Node::Broker, Some(deadline));
        let connections = self.slots.len() + self.workers.len();
        let is_small =
            held.registered <= connections && held.leased <= self.clients.len() && held.queued <= self.clients.len();
        require(is_small, "the broker's lists stay small", || {
            format!("{held:?} with {connections} slots and workers")
        })
    }

    /// Calls a client's state machine, then lets the client write, read and send its messages.
    pub(crate) fn with_client(&mut self, index: usize, act: impl FnOnce(&mut Session, Moment, &mut Outbox)) -> Verdict {
        let now = self.now;
        let client = &mut self.clients[index];
        if client.is_finished() {
            return Ok(());
        }
        let Some(machine) = &mut client.machine else {
            return Ok(());
        };
        let mut out = Vec::new();
        act(machine, now, &mut out);
        machine.check_invariants();
        client.write_and_read(now, &mut self.books)?;
        self.report_direct_route(index);
        let client = &mut self.clients[index];
        let Some(machine) = &mut client.machine else {
            return Ok(());
        };
        machine.flush(now, &mut out);
        let is_read = machine.buffered().unread.pieces == 0;
        client.outcome = machine
            .outcome()
            .filter(|end| is_read || **end != Outcome::Done)
            .cloned();
        client.ended_at = now;
        client.was_served = machine.slot().is_some();
        let (outcome, step_at) = (client.outcome.clone(), client.step_at);
        let held = machine.buffered();
        if self.is_sample() {
            check_window(held, || format!("client {index}"))?;
        }
        while !out.is_empty() {
            for (route, message) in std::mem::take(&mut out) {
                if self.clients[index].slot.is_some() && route == Route::Direct {
                    self.send_in_thread(index, true, &message)?;
                    continue;
                }
                let sent = match (route, self.clients[index].direct_connection) {
                    (Route::Broker, _) => self.send_to_broker(Node::Client(index), &message)?,
                    (Route::Direct, Some(connection)) => self.send_direct(connection, true, &message)?,
                    (Route::Direct, None) => false,
                };
                if !sent && let Some(machine) = &mut self.clients[index].machine {
                    machine.on_no_route(now, route, &message, &mut out);
                }
            }
        }
        self.pass_if_open(index);
        self.connect_if_wanted(index);
        if let Some(outcome) = outcome {
            self.note(|| format!("client {index} ends: {outcome:?}"));
            return self.clients[index].check(&self.books);
        }
        let deadline = self.clients[index].machine.as_ref().and_then(Session::next_deadline);
        self.arm(Node::Client(index), deadline);
        if let Some(at) = step_at {
            self.push(at, Event::Step(Node::Client(index)));
        }
        Ok(())
    }

    /// Gives a slot a message from a direct connection, or from the broker if there is no peer.
    pub(crate) fn slot_receives(&mut self, index: usize, from: Option<Peer>, message: Message) -> Verdict {
        self.slots[index].thread.slot_loop.on_message(from, message);
        self.turn_slot(index)
    }

    /// Runs a slot's loop until it waits.
    pub(crate) fn turn_slot(&mut self, index: usize) -> Verdict {
        let slot = &mut self.slots[index];
        if !slot.is_alive {
            return Ok(());
        }
        let worker = &self.workers[slot.worker];
        slot.thread.io.is_draining = worker.is_draining;
        slot.thread.io.handler = match worker.plan.server_fails {
            Some((from, until)) if (from..until).contains(&self.now) => HandlerCondition::ServerIsDown,
            _ => HandlerCondition::Works,
        };
        slot.thread.slot_loop.queue_turn();
        while let SlotNode { thread, machine, .. } = &mut self.slots[index]
            && let Some(work) = thread.next_work(self.now, machine)
        {
            match work {
                Work::Action(action) => self.do_slot_action(index, action)?,
                Work::Task(Task::AdoptCaller) => self.serve_caller(index)?,
                Work::Task(Task::TurnHandler) => self.run_handler(index)?,
                Work::Task(Task::TellListener) => self.offer_if_idle(index)?,
                Work::Task(_) => {}
            }
        }
        while let Some(passed) = self.slots[index].thread.io.turned_away.pop() {
            self.disconnect(passed.client);
        }
        if self.is_sample()
            && let Some(hit) = self.slots[index].machine.hit()
        {
            check_window(hit.buffered(), || format!("slot {index}"))?;
        }
        let slot = &self.slots[index];
        let (serving, deadline, has_left) = (
            slot.machine.serving(),
            slot.machine.next_deadline(),
            slot.machine.has_left(),
        );
        self.books.serves(index, serving.map(|hit| hit_index(hit.key)))?;
        self.arm(Node::Slot(index), deadline);
        if has_left && is_idle(&self.slots[index]) {
            self.end_slot(index);
        }
        Ok(())
    }

    /// Runs the handler until it waits or ends.
    fn run_handler(&mut self, index: usize) -> Verdict {
        let now = self.now;
        let slot = &mut self.slots[index];
        let Some(mut handler) = slot.handler.take() else {
            return Ok(());
        };
        let served = slot.machine.hit().expect("a handler runs without a Hit");
        match handler.step(now, served, &mut self.books)? {
            Step::Waits(at) => {
                slot.handler = Some(handler);
                self.wake_handler(index, at);
            }
            Step::Ended(status, note) => {
                self.books.ended(index, handler.hit, handler.seq, status, &note);
                served.on_end(now, End::replied((status, note)), &mut slot.thread.slot_loop.actions);
                slot.thread.slot_loop.on_handler_moved(0);
                self.note(|| format!("slot {index}: hit {} seq {} ended: {status}", handler.hit, handler.seq));
            }
        }
        Ok(())
    }

    fn wake_handler(&mut self, index: usize, at: Option<Moment>) {
        if at.is_some() && self.slots[index].step_at != at {
            self.slots[index].step_at = at;
            self.push(at.unwrap_or_default(), Event::Step(Node::Slot(index)));
        }
    }

    fn do_slot_action(&mut self, index: usize, action: Action) -> Verdict {
        match action {
            Action::Record(step) => {
                match step {
                    zhit_core::state::Step::Leased { .. } => self.slots[index].has_declined = false,
                    zhit_core::state::Step::Ended(_) => self.books.slot_ended_hit(index)?,
                    _ => {}
                }
                if let Some(file) = &self.slots[index].file {
                    file.write(step);
                }
            }
            Action::Send(message) => {
                self.record_attachment(&message);
                self.slots[index].has_declined |=
                    matches!(&message, Message::Declined(one) if one.reason == DeclineReason::Busy);
                if !self.send_to_broker(Node::Slot(index), &message)? {
                    self.slots[index].machine.on_no_route(self.now);
                }
            }
            Action::SendDirect(Peer::SAME_THREAD, message) => {
                if let Some(client) = self.client_in(index) {
                    self.send_in_thread(client, false, &message)?;
                }
            }
            Action::SendDirect(peer, message) => {
                if !self.send_direct_from_slot(peer, &message)?
                    && let Some(hit) = self.slots[index].machine.hit()
                {
                    hit.on_direct_disconnected(peer);
                }
            }
            Action::Start { seq, timeout } => self.start_handler(index, seq, timeout)?,
            Action::Stop => {
                let now = self.now;
                self.note(|| format!("slot {index}: stop"));
                if let Some(handler) = &mut self.slots[index].handler {
                    handler.stop(now);
                    self.wake_handler(index, Some(now));
                }
            }
            Action::Expire => {}
            Action::Retire | Action::Watch(_) | Action::SendToProcess(..) | Action::TurnAway => {
                unreachable!("the simulation has no co-processes, and clients name no process to watch")
            }
        }
        Ok(())
    }

    fn start_handler(&mut self, index: usize, seq: u64, timeout: Option<Duration>) -> Verdict {
        let key = self.slots[index]
            .machine
            .serving()
            .expect("a request belongs to a Hit")
            .key;
        let hit = hit_index(key);
        self.note(|| format!("slot {index}: hit {hit} seq {seq} starts"));
        self.books.started(index, hit, seq)?;
        let client = self.books.hits[hit].runs[&seq].client;
        let requests = &self.books.requests[client];
        let scale = Scale {
            requests: requests.len(),
            largest: requests.iter().copied().max().unwrap_or(0),
        };
        let rng = Rng::of([self.plan.seed, hit as u64, seq]);
        let handler = Handler::new(self.now, hit, seq, timeout, scale, rng);
        let is_slow = self.plan.network.wire.is_some();
        self.slots[index].handler = Some(if is_slow { handler.echo() } else { handler });
        // The handler's stage of this turn may be over.
        self.wake_handler(index, Some(self.now));
        Ok(())
    }

    /// Reads from OPENED which client now has the Hit and the number of its first request, and records both.
    fn record_attachment(&mut self, message: &Message) {
        if let Message::Opened(opened) = message {
            let hit = hit_index(opened.hit);
            let mut clients = self.clients.iter();
            let attached_client = clients.find(|client| {
                client.plan.hit == hit
                    && client.plan.attaches == (opened.client != 0)
                    && (opened.client == 0 || client.number() == opened.client)
            });
            if let Some(client) = attached_client.map(|client| client.index) {
                self.books.attached(hit, opened.attach, client, opened.first_seq);
            }
        }
    }

    pub(crate) fn on_step(&mut self, node: Node) -> Verdict {
        let now = self.now;
        match node {
            Node::Slot(index) if self.slots[index].step_at == Some(now) => {
                self.slots[index].step_at = None;
                self.turn_slot(index)
            }
            Node::Client(index) if self.clients[index].step_at == Some(now) => self.with_client(index, |_, _, _| {}),
            Node::Control(index) if self.workers[index].heartbeat_at == Some(now) => self.send_heartbeat(index),
            _ => Ok(()),
        }
    }

    fn send_heartbeat(&mut self, index: usize) -> Verdict {
        let worker = &mut self.workers[index];
        if !worker.is_alive {
            return Ok(());
        }
        let message = Message::Register(worker.register());
        let at = self.now + INTERVAL;
        worker.heartbeat_at = Some(at);
        self.push(at, Event::Step(Node::Control(index)));
        self.send_to_broker(Node::Control(index), &message).map(|_| ())
    }

    pub(crate) fn control_receives(&mut self, index: usize, message: &Message) -> Verdict {
        let worker = &mut self.workers[index];
        if !worker.is_alive {
            return Ok(());
        }
        match message {
            Message::Registered(registered) if worker.term.is_none_or(|term| term <= registered.term) => {
                if worker.term.replace(registered.term) == Some(registered.term) {
                    return Ok(());
                }
                for slot in worker.slots.clone() {
                    self.slots[slot].machine.register_again(self.now);
                    self.turn_slot(slot)?;
                }
                Ok(())
            }
            Message::Disconnect(_) => {
                worker.term = None;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    #[expect(clippy::needless_pass_by_value, reason = "an event happens only once")]
    pub(crate) fn on_fault(&mut self, event: Event) -> Verdict {
        self.note(|| format!("{event:?}"));
        match event {
            Event::Heal => self.links.heal(),
            Event::BrokerDies => self.broker_dies()?,
            Event::BrokerStarts => self.broker_starts()?,
            Event::WorkerStarts(index) => self.worker_starts(index)?,
            Event::WorkerDies(index) => self.worker_dies(index),
            Event::DeathSeen(index) => self.notice_worker_death(index)?,
            Event::WorkerDrains(index) => self.worker_drains(index)?,
            Event::ServerWorks(index) => {
                for slot in self.workers[index].slots.clone() {
                    self.turn_slot(slot)?;
                }
            }
            Event::GraceOver(index) => {
                for slot in self.workers[index].slots.clone() {
                    self.slots[slot].thread.io.is_grace_over = true;
                    self.turn_slot(slot)?;
                }
            }
            Event::ClientStarts(index) if self.clients[index].plan.is_caller => self.caller_comes(index)?,
            Event::ClientStarts(index) if self.awaits_key(index) => {
                let at = self.now + INTERVAL / 4;
                self.clients[index].plan.starts_at = at;
                self.push(at, Event::ClientStarts(index));
            }
            Event::ClientStarts(index) => {
                self.clients[index].address = self.connect(Node::Client(index));
                self.clients[index].start(self.now);
                self.with_client(index, |_, _, _| {})?;
            }
            // The slot notices that the caller's connection has closed.
            Event::ClientCrashes(index) if self.clients[index].slot.is_some() => {
                self.with_client(index, |machine, _, out| machine.abandon(out))?;
            }
            Event::ClientCrashes(index) => {
                let client = &mut self.clients[index];
                client.has_crashed = !client.is_finished();
                self.close_direct_of_client(index);
            }
            Event::ClientAbandons(index) => self.with_client(index, |machine, _, out| machine.abandon(out))?,
            Event::Reconnects(node) => self.reconnect(node)?,
            Event::DirectBreaks(index) => self.close_direct_of_client(index),
            _ => {}
        }
        Ok(())
    }

    /// Whether this client is to take over a Hit that another one is still trying to open. It cannot know the key yet,
    /// because a client reveals its key only once the Hit is open.
    fn awaits_key(&self, index: usize) -> bool {
        let plan = &self.clients[index].plan;
        let opener = self
            .clients
            .iter()
            .find(|client| client.plan.hit == plan.hit && !client.plan.attaches);
        match opener {
            Some(opener) if plan.attaches => !opener.was_served && !opener.is_finished(),
            _ => false,
        }
    }

    fn reconnect(&mut self, node: Node) -> Verdict {
        match node {
            Node::Client(index) if self.clients[index].machine.is_some() => {
                self.clients[index].address = self.connect(node);
                Ok(())
            }
            Node::Slot(index) if index < self.slots.len() => {
                self.slots[index].address = self.connect(node);
                self.slots[index].machine.on_no_route(self.now);
                self.slots[index].machine.register_again(self.now);
                self.turn_slot(index)
            }
            Node::Control(index) => {
                self.workers[index].address = self.connect(node);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Sometimes kills the broker just after it has sent OPEN to a slot, and suspends the slot's process for a while.
    /// The next broker may then receive an OPEN for the same Hit before the slot has read the first one (rules L16 to
    /// L19).
    fn kill_broker_after_lease(&mut self, peer: Peer) {
        if self.lease_kills == 0 || self.now >= self.plan.heals_at || self.rng.chance(50.0) {
            return;
        }
        self.lease_kills -= 1;
        let dies_at = self.now + self.rng.micros(1..400);
        let starts_at = dies_at + self.rng.micros(50..20_000);
        self.push(dies_at, Event::BrokerDies);
        self.push(starts_at, Event::BrokerStarts);
        if let Node::Slot(index) = self.node_of(peer)
            && self.rng.chance(60.0)
        {
            self.freezes_after_lease.push(Freeze {
                process: Process::Worker(self.slots[index].worker),
                from: self.now,
                until: starts_at + self.rng.micros(0..1_500_000),
            });
        }
    }

    /// Connects a socket to the broker of this generation, if that broker is still running.
    pub(crate) fn connect_to_broker(&mut self, node: Node, generation: u32) -> Verdict {
        if self.broker.generation != generation || self.broker.machine.is_none() {
            return Ok(());
        }
        self.reconnect(node)?;
        match node {
            Node::Client(index) => self.with_client(index, |machine, now, _| machine.on_route(now)),
            _ => Ok(()),
        }
    }

    fn broker_dies(&mut self) -> Verdict {
        if self.broker.machine.is_none() {
            return Ok(());
        }
        self.broker.machine = None;
        self.broker.watched.clear();
        for index in 0..self.slots.len() {
            self.slots[index].machine.on_no_route(self.now);
            self.turn_slot(index)?;
        }
        Ok(())
    }

    fn broker_starts(&mut self) -> Verdict {
        if self.broker.machine.is_some() {
            return Ok(());
        }
        self.broker.generation += 1;
        self.broker.machine = Some(self.new_broker());
        let (leases, workers) = (self.broker.leases.clone(), self.workers.iter());
        let workers: Vec<_> = workers.filter_map(WorkerNode::state).collect();
        let found = EarlierState {
            leases: &leases,
            known_since: Moment::ZERO,
            workers: &workers,
            complete: true,
        };
        self.with_broker(|machine, now, out| machine.recover(now, &found, out))?;
        // Every socket connects to the new broker, with a new address.
        let clients = (0..self.clients.len()).map(Node::Client);
        let workers = (0..self.workers.len()).map(Node::Control);
        let slots = (0..self.slots.len()).map(Node::Slot);
        let delay_max = self.plan.reconnects_within.as_micros() as u64;
        for node in clients.chain(workers).chain(slots).collect::<Vec<_>>() {
            let delay = self.rng.micros(0..delay_max + 1);
            self.push(self.now + delay, Event::ConnectsToBroker(node, self.broker.generation));
        }
        Ok(())
    }

    fn worker_starts(&mut self, index: usize) -> Verdict {
        let id = self.workers[index].plan.id;
        if self.workers.iter().any(|other| other.is_alive && other.plan.id == id) {
            // Another process still holds the lock for this id.
            return Ok(());
        }
        self.workers[index].is_alive = true;
        self.workers[index].create_state_file();
        self.workers[index].address = self.connect(Node::Control(index));
        self.send_heartbeat(index)?;
        for number in 1..=self.workers[index].plan.slots {
            let slot = self.slots.len();
            self.slots.push(SlotNode::new(&self.workers[index], index, number));
            self.slots[slot].address = self.connect(Node::Slot(slot));
            self.slots[slot].machine.set_endpoints(vec![Self::endpoint_of(slot)]);
            self.workers[index].slots.push(slot);
            self.turn_slot(slot)?;
        }
        Ok(())
    }

    fn worker_dies(&mut self, index: usize) {
        let worker = &mut self.workers[index];
        if !std::mem::take(&mut worker.is_alive) {
            return;
        }
        for slot in worker.slots.clone() {
            self.slots[slot].is_alive = false;
            if let Some(handler) = self.slots[slot].handler.take() {
                let killed = Status::Signal(9);
                self.books.ended(slot, handler.hit, handler.seq, killed, "");
            }
            self.books.slot_died(slot);
            self.close_direct_of_slot(slot);
            self.disconnect_clients_of(slot);
        }
        let seen_at = self.now + self.rng.micros(100..50_000);
        self.push(seen_at, Event::DeathSeen(index));
    }

    fn notice_worker_death(&mut self, index: usize) -> Verdict {
        let member = self.workers[index].member();
        if !self.broker.watched.contains(&member) {
            return Ok(());
        }
        let state = self.workers[index].state();
        self.with_broker(|machine, now, out| machine.on_worker_died(now, member, state.as_ref(), out))
    }

    fn worker_drains(&mut self, index: usize) -> Verdict {
        if !self.workers[index].is_alive {
            return Ok(());
        }
        self.workers[index].is_draining = true;
        let grace = self.workers[index].plan.grace;
        self.push(self.now + grace, Event::GraceOver(index));
        for slot in self.workers[index].slots.clone() {
            self.turn_slot(slot)?;
        }
        Ok(())
    }

    /// Ends a slot's thread. The worker exits when its last slot ends.
    fn end_slot(&mut self, index: usize) {
        self.slots[index].is_alive = false;
        self.books.slot_died(index);
        self.close_direct_of_slot(index);
        let worker = self.slots[index].worker;
        let mut slots = self.workers[worker].slots.iter();
        if self.workers[worker].is_alive && slots.all(|slot| !self.slots[*slot].is_alive) {
            let goodbye = self.workers[worker].goodbye();
            let _ = self.send_to_broker(Node::Control(worker), &goodbye);
            self.push(self.now + Duration::from_millis(5), Event::WorkerDies(worker));
        }
    }
}

/// Checks that a state machine buffers no more than the window. That applies to the pieces and bytes waiting to be
/// read, and to the bytes kept for retransmission.
fn check_window(buffered: BufferedData, who: impl FnOnce() -> String) -> Verdict {
    let pieces = buffered.unread.pieces;
    let waiting = buffered.unread.bytes;
    let kept = buffered.unacknowledged_bytes;
    let messages = WINDOW_BYTES / MESSAGE_COST_BYTES;
    let is_within = pieces as u64 <= messages + waiting && waiting.max(kept as u64) <= WINDOW_BYTES;
    require(is_within, "S2: the data in memory fits the window", || {
        format!(
            "{}: {pieces} pieces, {waiting} bytes to read, {kept} bytes for repetition",
            who()
        )
    })
}

fn is_idle(slot: &SlotNode) -> bool {
    slot.handler.is_none() && slot.machine.serving().is_none()
}
