//! The decisions of a broker. PURE: events go in, actions come out, and `broker/run.rs` performs them.
//!
//! A new broker learns everything from state files, from workers that register, and from clients that repeat OPEN.
//! [`Machine`] passes each event to one of its parts:
//!
//! | part | task |
//! |---|---|
//! | `registry` | lists registered workers, their slots, and which slots are idle |
//! | `members` | lists workers that have not registered yet, and workers that have died or left |
//! | `leasing` | leases slots to Hits, and keeps the queue |
//! | `permits` | knows which listeners may keep a backlog |
//! | `other_hosts`, `wants` | know the idle slots of other hosts, and which hosts need the idle slots of this one |
//! | `stepping_back` | keeps Hits away from failing workers |
//! | `listeners` | remembers this host's listeners, and notices one that stops responding |
//! | `totals` | counts clients without a slot, and waits |
//! | `mesh` | knows the brokers of other hosts |
//! | `clusters` | notices senders of another cluster |
//! | `operations` | reloads, drains and resumes the host |
//! | `guests` | authorises the messages of guests, other hosts and other local users |
//! | `vetting` | corrects the fields of OPEN that its sender may not choose |
//! | `report` | describes the host for `zhit ping` |

mod backlogs;
mod broadcasts;
mod clusters;
mod end_orders;
mod ended_hits;
mod guests;
mod invariants;
mod lease;
mod leasing;
mod listeners;
mod members;
mod mesh;
mod operations;
mod other_hosts;
mod owners;
mod permits;
mod queue;
mod recovery;
mod registry;
mod report;
mod shared;
mod stepping_back;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod totals;
mod vetting;
mod wants;

use std::collections::BTreeSet;

use backlogs::Backlogs;
use guests::Guests;
use leasing::Leasing;
use members::Members;
use mesh::Mesh;
use operations::Operations;
use other_hosts::OtherHosts;
use registry::Registry;
use report::Report;
use shared::Shared;
use totals::Totals;
use vetting::{Sender, Vetted};

use crate::key::PublicKey;
use crate::permissions::Access;
use crate::protocol::head::Head;
use crate::protocol::ids::Side;
use crate::protocol::limits::UNUSED_BROKER_LIFETIME;
use crate::protocol::mesh::{LayoutDigest, Relay};
use crate::protocol::message::{
    Admitted, BacklogReport, Direction, Disconnect, Drain, LayoutState, Manage, Message, OperatorOrder, Recall,
    Records, RefusalReason, TurnedAway, Watch,
};
use crate::protocol::mutation::{Bug, is_planted};
use crate::protocol::{Attach, HitKey, Moment, Peer, Term, WorkerInstance};
use crate::state::WorkerState;
use crate::unreachable::UnreachableCause;

pub use mesh::Notice;
pub use mesh::period_factor;
pub use recovery::EarlierState;
pub use registry::ThreadActivity;
pub use shared::{Action, Config};

/// The sizes of a broker's tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BrokerCounts {
    /// The connections of slots and control threads.
    pub registered: usize,
    /// The Hits that have a slot.
    pub leased: usize,
    /// The Hits in the queue.
    pub queued: usize,
    /// The ended Hits that the broker remembers.
    pub ended: usize,
}

/// The state machine of a broker.
#[derive(Clone, Debug)]
pub struct Machine {
    shared: Shared,
    members: Members,
    leasing: Leasing,
    mesh: Mesh,
    operations: Operations,
    guests: Guests,
    /// Why other hosts cannot reach this broker, if they cannot.
    trouble: Option<String>,
    tick_at: Moment,
    /// The last time that a worker was registered, a client was waiting, or a query arrived.
    last_used_at: Moment,
}

impl Machine {
    /// Creates the state machine for a broker that starts now.
    pub fn new(now: Moment, config: Config) -> Self {
        Self {
            members: Members::new(now),
            leasing: Leasing::new(now, config.silence_max()),
            mesh: Mesh::default(),
            operations: Operations::default(),
            guests: Guests::default(),
            trouble: None,
            tick_at: now + config.interval,
            last_used_at: now,
            shared: Shared {
                now,
                started_at: now,
                config,
                registry: Registry::default(),
                other_hosts: OtherHosts::default(),
                totals: Totals::default(),
                backlogs: Backlogs::default(),
                drain: None,
                actions: Vec::new(),
            },
        }
    }

    /// Handles an event that happens `now`, and appends its actions to `out`.
    fn handle<T>(&mut self, now: Moment, out: &mut Vec<Action>, event: impl FnOnce(&mut Self) -> T) -> T {
        self.shared.now = now;
        let interval = self.shared.config.interval;
        if now.since(self.tick_at) > interval && !is_planted(Bug::BlamesOthersForPause) {
            // The broker's own loop was stalled, so silence during that time proves nothing.
            let ticked_at = self.tick_at.before(interval);
            self.shared.registry.restart_clocks(now);
            self.members.restart_clock(now);
            self.leasing.restart_clocks(&self.shared, ticked_at);
            self.mesh.restart_clocks(now);
            self.operations.listeners.restart_clocks(now);
            self.tick_at = now;
        }
        std::mem::swap(&mut self.shared.actions, out);
        let result = event(self);
        while let Some(pool) = self.shared.registry.take_turned() {
            self.on_pool_turned(&pool);
        }
        std::mem::swap(&mut self.shared.actions, out);
        #[cfg(test)]
        self.check_invariants_if_small();
        result
    }

    /// Handles a change in a pool's availability on this host (rules Q3 to Q6).
    fn on_pool_turned(&mut self, pool: &str) {
        if is_planted(Bug::UntoldEnd) {
            return;
        }
        let shared = &mut self.shared;
        if shared.leaves_to_others(pool) {
            shared.other_hosts.cancel_wants(pool, &mut shared.actions);
            self.leasing.send_away(shared, pool);
        }
        self.mesh.announce(shared);
    }

    /// The drain of this host, if it is drained.
    pub const fn drain(&self) -> Option<&Drain> {
        self.shared.drain.as_ref()
    }

    /// Sets whether the host is drained. A new broker calls this before its first message.
    pub fn set_drain(&mut self, now: Moment, drain: Option<Drain>, out: &mut Vec<Action>) {
        self.handle(now, out, |machine| {
            machine.shared.drain = drain;
            for pool in machine.shared.registry.public_pools() {
                machine.on_pool_turned(&pool);
                machine.leasing.on_capacity(&mut machine.shared, &pool, 0);
            }
            machine.mesh.announce(&mut machine.shared);
        });
    }

    /// Completes [`Action::StoreDrain`]. A drain takes effect even if it could not be stored, because a host with a
    /// full disk is the one most in need of draining. A resume that could not be stored has no effect, since the next
    /// broker would silently drain the host again.
    pub fn on_drain_stored(
        &mut self,
        now: Moment,
        operator: Peer,
        manage: &Manage,
        stored: Result<(), String>,
        out: &mut Vec<Action>,
    ) {
        let mut refusal = String::new();
        match (manage.order, stored) {
            (OperatorOrder::Resume, Ok(())) => self.set_drain(now, None, out),
            (OperatorOrder::Resume, Err(why)) => refusal = why,
            (_, stored) => {
                let drain = Drain {
                    by: manage.by.clone(),
                    store_error: stored.err().unwrap_or_default(),
                };
                self.set_drain(now, Some(drain), out);
            }
        }
        self.handle(now, out, |machine| {
            operations::tell_workers(&mut machine.shared, manage);
            operations::answer(&mut machine.shared, operator, manage, refusal);
        });
    }

    /// Handles a failure to send MANAGE or PING because this peer has disconnected.
    pub fn on_undelivered(&mut self, peer: Peer) {
        self.operations.listeners.on_disconnected(peer);
    }

    /// Sets what the broker knows about its own layout.
    pub fn set_layout_state(&mut self, state: LayoutState) {
        self.operations.own = state;
    }

    /// Sets the hosts and guests of the layout with this hash, which operators can ask for.
    pub fn set_admitted(&mut self, layout: LayoutDigest, admitted: Vec<Admitted>) {
        self.operations.admitted = (layout, admitted);
    }

    /// Handles a message from another local user in the services' group. Such users may not manage the host.
    pub fn on_group_message(&mut self, now: Moment, from: Peer, message: Message, out: &mut Vec<Action>) {
        self.handle(now, out, |machine| {
            if !guests::authorise_group_user(&mut machine.shared, &machine.leasing, from, &message) {
                return;
            }
            match message {
                Message::Open(open) => machine.on_open(from, Vetted::new(open, Sender::GroupUser)),
                message => machine.dispatch(from, message),
            }
        });
    }

    /// Returns the recipient of a message for an open Hit, or `None` to drop the message.
    pub fn route(&mut self, now: Moment, from: Peer, head: Head, out: &mut Vec<Action>) -> Option<Peer> {
        self.handle(now, out, |machine| match head.direction {
            Direction::ToSlot => machine.leasing.route_to_slot(&mut machine.shared, from, head),
            Direction::ToClient => machine.leasing.route_to_client(&mut machine.shared, from, head),
        })
    }

    /// Records a slot's CLOSED. Call this before the message is [routed](Self::route), so that a client that misses it
    /// can still learn why the Hit ended and which requests ran.
    pub fn on_closed(&mut self, from: Peer, closed: crate::protocol::message::Closed) {
        self.leasing.on_closed(&self.shared, from, closed);
    }

    /// Handles a failure to send this Hit's OPENED because the client has disconnected.
    pub fn on_opened_undelivered(&mut self, now: Moment, client: Peer, hit: HitKey, out: &mut Vec<Action>) {
        self.handle(now, out, |machine| {
            machine.leasing.on_opened_undelivered(&mut machine.shared, client, hit);
        });
    }

    /// Handles a message for the broker itself, from a process of this host.
    pub fn on_message(&mut self, now: Moment, from: Peer, message: Message, out: &mut Vec<Action>) {
        self.handle(now, out, |machine| machine.dispatch(from, message));
    }

    fn dispatch(&mut self, from: Peer, message: Message) {
        let shared = &mut self.shared;
        // A listener's heartbeats are not enough to keep a broker running.
        if !matches!(message, Message::Listens(_)) {
            self.last_used_at = shared.now;
        }
        match message {
            Message::Listens(listens) => self.operations.listeners.on_heartbeat(shared, from, listens),
            Message::Manage(manage) => self.operations.on_manage(shared, &self.members, from, manage),
            Message::Register(register) => {
                self.members.on_register(shared, &mut self.leasing, from, &register);
                // The layout may have changed since an earlier broker leased this Hit.
                if let Some(last) = register.last.filter(|last| !last.owner.is_empty()) {
                    self.guests.end_if_forbidden(&mut self.leasing, shared, last.key);
                }
            }
            Message::Open(open) => self.on_open(from, Vetted::new(open, Sender::OwnUser)),
            Message::TurnedAway(TurnedAway { pool, .. }) => {
                if !shared.registry.hides(&pool, from) {
                    let slots = shared.registry.count(&pool).slots;
                    shared.totals.add_turned_away(&pool, slots > 0);
                }
            }
            Message::Backlog(report) => self.on_backlog(from, report),
            Message::Recall(Recall { pool }) => self.leasing.on_recalled(shared, from, &pool),
            Message::Withdraw(withdraw) => self.leasing.on_withdraw(shared, from, &withdraw),
            Message::Declined(declined) => self.leasing.on_declined(shared, from, &declined),
            Message::Ping(ping) => self.report(from, |report| Message::Pong(report.pong(ping.nonce))),
            // Only a listener that is connected to the socket for other hosts can subscribe.
            Message::Watch(_) => self.dispatch(from, Message::Ping(Watch::AS_PING)),
            Message::ListHosts(_) => self.report(from, |report| Message::Pong(report.hosts())),
            Message::ListUsage(list) => self.report(from, |report| Message::Usage(report.usage(list.nonce))),
            Message::ListBroadcasts(_) => self.report(from, |report| Message::Roster(report.broadcasts())),
            Message::Probe(probe) => shared.forward_probe(from, &probe),
            Message::EndHit(end) => self.leasing.on_end_hit(shared, from, &end),
            Message::Ask(ask) => shared.forward_ask(from, &ask),
            Message::PullOutput(pull) => shared.forward_pull(from, &pull),
            Message::Confirm(confirm) => shared.forward_confirm(from, &confirm),
            Message::Cancel(cancel) => shared.forward_cancel(from, &cancel),
            Message::Answer(ref answer) => {
                self.members.broadcasts.on_answer(shared, from, answer);
                shared.forward_reply(from, message);
            }
            Message::State(_) => shared.forward_reply(from, message),
            // Rule B1: do not answer while unknown workers may still register. The issuer repeats ROLL.
            Message::Roll(roll) if !self.leasing.may_miss_workers(shared.now) => {
                self.members.on_roll(shared, from, &roll);
            }
            Message::Roll(_) => {}
            Message::Check(check) => self.members.on_check(shared, from, &check),
            Message::Relay(relay) if relay.host == shared.config.host => self.dispatch_relayed(from, from, &relay),
            Message::Relay(relay) => self.mesh.forward(shared, from, relay),
            _ => shared.send(from, Message::Disconnect(Disconnect::Unexpected)),
        }
    }

    fn on_open(&mut self, from: Peer, open: Vetted) {
        let open = open.into_open();
        self.last_used_at = self.shared.now;
        if open.attach == Attach::NONE {
            // Attach number 0 would open a Hit without a client. The slot would have nobody to answer, and the Hit
            // would never time out.
            return self.shared.send(from, Message::Disconnect(Disconnect::Unexpected));
        }
        let registry = &self.shared.registry;
        if registry.hides(&open.terms.pool, from)
            || (open.terms.needs_public_pool && registry.is_private(&open.terms.pool))
        {
            return self.shared.refuse(from, &open, RefusalReason::Forbidden);
        }
        self.leasing.on_open(&mut self.shared, from, open);
    }

    fn on_backlog(&mut self, from: Peer, mut report: BacklogReport) {
        if from.side() == Side::Local {
            report
                .waits
                .iter()
                .for_each(|waits| self.shared.totals.add_waits(waits));
            self.shared.backlogs.set(self.shared.now, report);
        } else {
            report
                .usage
                .queues
                .retain(|queue| !self.shared.registry.is_private(&queue.pool));
            self.shared.backlogs.set_remote(self.shared.now, report);
        }
    }

    /// Answers a question about this host's status.
    fn report(&mut self, asker: Peer, write: impl FnOnce(&Report<'_>) -> Message) {
        let answer = write(&Report {
            asker,
            trouble: self.trouble.as_deref(),
            shared: &self.shared,
            members: &self.members,
            leasing: &self.leasing,
            mesh: &self.mesh,
            operations: &self.operations,
        });
        self.shared.send(asker, answer);
    }

    /// Handles the exit of a worker's process. Its slots receive no new Hits, but its handler processes may still be
    /// running. Returns the worker's connections.
    pub fn on_process_ended(&mut self, worker: WorkerInstance) -> BTreeSet<Peer> {
        self.members.on_process_ended(&mut self.shared, worker)
    }

    /// Handles a worker's death once its last handler process has exited (rule O9). `state` is its state file, if there
    /// is one, and shows which requests ran.
    pub fn on_worker_died(
        &mut self,
        now: Moment,
        id: WorkerInstance,
        state: Option<&WorkerState>,
        out: &mut Vec<Action>,
    ) {
        self.handle(now, out, |machine| {
            let members = &mut machine.members;
            let leasing = &mut machine.leasing;
            members.on_died(&mut machine.shared, leasing, id, state);
        });
    }

    /// Takes over the leases of earlier brokers. Call this before handling any event.
    pub fn recover(&mut self, now: Moment, earlier: &EarlierState<'_>, out: &mut Vec<Action>) {
        self.handle(now, out, |machine| {
            let members = &mut machine.members;
            let leasing = &mut machine.leasing;
            leasing.recover(now, earlier);
            for worker in earlier.workers {
                members.recover(&mut machine.shared, leasing, worker);
            }
        });
    }

    /// Sets each key's permissions, and ends the Hits whose owners may no longer use their pool.
    pub fn set_access(&mut self, access: Access, out: &mut Vec<Action>) {
        self.handle(self.shared.now, out, |machine| {
            machine
                .guests
                .set_access(access, &mut machine.leasing, &mut machine.shared);
        });
    }

    /// Whether the owner of `key` may send this message for an open Hit. `key` is `None` if the cluster uses no keys,
    /// in which case everything is allowed.
    pub fn admits(&self, key: Option<PublicKey>, head: Head) -> bool {
        self.guests.admits(&self.shared, &self.leasing, key, head)
    }

    /// The answer to a message that the broker does not [admit](Self::admits).
    pub fn refusal_of(&self, head: Head) -> Message {
        guests::refusal_of(&self.shared.config.host, head)
    }

    /// Handles a message from the socket for other hosts. `key` is the sender's key, if the cluster uses keys.
    pub fn on_public_message(
        &mut self,
        now: Moment,
        from: Peer,
        key: Option<PublicKey>,
        mut message: Message,
        out: &mut Vec<Action>,
    ) {
        self.handle(now, out, |machine| {
            let Self {
                shared,
                leasing,
                mesh,
                guests,
                ..
            } = machine;
            if guests.knows(key) {
                mesh.compare_cluster(shared, from, &message);
            }
            let Some(sender) = guests.authorise(shared, leasing, from, key, &mut message) else {
                return;
            };
            match message {
                Message::Open(open) => {
                    let open = Vetted::new(open, sender);
                    machine.on_public_open(from, open);
                }
                message => machine.dispatch_public(from, message),
            }
        });
    }

    fn on_public_open(&mut self, from: Peer, vetted: Vetted) {
        let open = vetted.open();
        if open.may_start_hit() && self.shared.is_other_host(&open.search.wanted_host) {
            // The client will resolve the address again, and try another host unless its request may have run (rule
            // E2). If it was trying to resume a Hit, that Hit is lost, because the Hit's host is gone.
            let records = (!is_planted(Bug::StrangerRefuses)).then_some(Records::OfOtherHost);
            return self.shared.refuse_with(from, open, RefusalReason::Leaving, records);
        }
        self.on_open(from, vetted);
    }

    fn dispatch_public(&mut self, from: Peer, message: Message) {
        let shared = &mut self.shared;
        match message {
            Message::Greet(greeting) => self.mesh.on_greet(shared, from, &greeting),
            Message::Want(want) => self.leasing.on_want(shared, from, &want),
            Message::Relay(relay) if relay.host == shared.config.host => {
                if relay.path.0.is_empty() && matches!(relay.message(), Some(Ok(Message::Watch(_)))) {
                    self.mesh.on_watch(shared, from);
                } else if let Some(sender) = self.mesh.sender_behind(shared.now, from, &relay.path) {
                    self.dispatch_relayed(from, sender, &relay);
                }
            }
            // A RELAY without a return path comes from a process that has no broker of its own. A message that another
            // broker has already forwarded is never forwarded again.
            Message::Relay(relay) if relay.path.0.is_empty() => self.mesh.forward(shared, from, relay),
            Message::Relay(relay) => {
                let note = format!(
                    "its address in the layout belongs to {}; correct the layout",
                    shared.config.host
                );
                shared.send(from, mesh::undeliverable(relay.host, relay.path, note));
            }
            Message::Withdraw(withdraw)
                if shared.is_other_host(&withdraw.wanted_host) && !is_planted(Bug::StrangerConfirms) =>
            {
                shared.confirm_withdrawal(from, &withdraw, Records::OfOtherHost);
            }
            // MANAGE is never relayed, so the connection's key identifies the sender.
            Message::Withdraw(_) | Message::TurnedAway(_) | Message::Backlog(_) | Message::Manage(_) => {
                self.dispatch(from, message);
            }
            // Workers must be on the broker's host.
            _ => shared.send(from, Message::Disconnect(Disconnect::Unexpected)),
        }
    }

    /// Handles a message that arrived inside RELAY, forwarded by `from` on behalf of `sender`.
    fn dispatch_relayed(&mut self, from: Peer, sender: Peer, relay: &Relay) {
        match relay.message() {
            Some(Ok(message)) if mesh::is_question(&message) => self.dispatch(sender, message),
            Some(Err(error)) => self.shared.actions.push(Notice::dropped(from, error)),
            _ => self.shared.send(sender, Message::Disconnect(Disconnect::Unexpected)),
        }
    }

    /// Handles a message from another host's broker, on the connection that this broker made.
    pub fn on_host_message(&mut self, now: Moment, host: &str, message: Message, out: &mut Vec<Action>) {
        self.handle(now, out, |machine| {
            let shared = &mut machine.shared;
            let leasing = &mut machine.leasing;
            if let Message::Room(room) = &message {
                return leasing.on_room_of(shared, host, room);
            }
            for pool in machine.mesh.on_host_message(shared, host, message) {
                leasing.on_news(shared, host, &pool);
            }
        });
    }

    /// Sets the other hosts in the layout. Hosts that were already listed keep their state.
    pub fn set_other_hosts(&mut self, now: Moment, layout: LayoutDigest, others: impl IntoIterator<Item = String>) {
        self.shared.now = now;
        self.mesh.set_hosts(&mut self.shared, layout, others);
    }

    /// Handles the loss of this broker's outgoing connection to another host.
    pub fn on_connection_broken(&mut self, now: Moment, host: &str) {
        self.mesh.on_connection_broken(now, host);
    }

    /// Whether this host has been silent long enough to count as unreachable.
    pub fn is_unreachable(&self, host: &str) -> bool {
        self.mesh.is_unreachable(&self.shared, host)
    }

    /// Records why other hosts cannot be reached, and logs their refusals. `cause_of` returns a host's cause, if known.
    pub fn check_causes(&mut self, cause_of: impl FnMut(&str) -> Option<UnreachableCause>, out: &mut Vec<Action>) {
        self.mesh.check_causes(cause_of, out);
    }

    /// Returns the connection to use and the message to send, wrapped in RELAY if the recipient is behind another
    /// broker. Returns `None` if that broker is no longer connected.
    pub fn wrap_for_relay(&self, to: Peer, message: Message) -> Option<(Peer, Message)> {
        self.mesh.wrap_for_relay(&self.shared.config, to, message)
    }

    /// Records when each of a worker's event loops last ran, and whether the corresponding handler is hung. The control
    /// thread comes first, followed by the slots.
    pub fn on_loop_turns(&mut self, id: WorkerInstance, loops: Vec<ThreadActivity>) {
        self.shared.registry.set_loops(id, loops);
    }

    /// Stops leasing slots, and refuses the clients in the queue.
    pub fn stop_leasing(&mut self, out: &mut Vec<Action>) {
        self.handle(self.shared.now, out, |machine| {
            machine.leasing.stop(&mut machine.shared);
        });
    }

    /// Tells all workers and slots that this broker is exiting.
    pub fn disconnect_workers(&self, out: &mut Vec<Action>) {
        let peers = self.shared.registry.peers();
        out.extend(peers.map(|peer| Action::Send(peer, Message::Disconnect(Disconnect::Leaving))));
    }

    /// Handles the timers that are due. An early tick has no effect.
    pub fn on_tick(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.handle(now, out, |machine| {
            machine.mesh.tick(&mut machine.shared);
            machine.leasing.end_waits(&mut machine.shared);
            if now < machine.tick_at {
                return;
            }
            machine.tick_at = now + machine.shared.config.interval;
            let BrokerCounts { registered, queued, .. } = machine.counts();
            if registered + queued > 0 {
                machine.last_used_at = now;
            }
            machine.shared.backlogs.expire(now, machine.shared.config.silence_max());
            machine.leasing.tick(&mut machine.shared, &machine.members);
            machine.operations.listeners.tick(&mut machine.shared);
        });
    }

    /// When the next tick is due.
    pub fn next_deadline(&self) -> Moment {
        let parts = [self.mesh.next_deadline(), self.leasing.next_deadline()];
        parts.into_iter().flatten().fold(self.tick_at, Moment::min)
    }

    /// The configuration.
    pub const fn config(&self) -> &Config {
        &self.shared.config
    }

    /// Limits the number of registered slots. Every worker may still register at least one.
    pub fn limit_slots(&mut self, slots_max: usize) {
        self.members.limit_slots(slots_max);
    }

    /// The number of slots that are unused because there was no room to register them.
    pub fn refused_slots(&self) -> usize {
        self.members.refused()
    }

    /// Sets the name of this broker's cluster. Call this before [`set_other_hosts`](Self::set_other_hosts).
    pub fn set_cluster(&mut self, cluster: &str) {
        self.mesh.set_cluster(cluster);
    }

    /// Sets the name of this host.
    pub fn set_own_host(&mut self, host: &str) {
        host.clone_into(&mut self.shared.config.host);
    }

    /// Sets or clears the reason why other hosts cannot reach this broker. PONG reports it.
    pub fn set_trouble(&mut self, trouble: Option<&str>) {
        self.trouble = trouble.map(str::to_owned);
    }

    /// The term of a newer broker, if a slot has reported one. Slots then decline all leases from this broker (rule
    /// L10).
    pub fn later_term(&self) -> Option<Term> {
        Some(self.members.highest_term()).filter(|highest| *highest > self.shared.config.term)
    }

    /// The registered workers.
    pub fn workers(&self) -> impl Iterator<Item = WorkerInstance> {
        self.shared.registry.workers().map(|(worker, _)| worker)
    }

    /// Whether this worker is registered.
    pub fn is_registered(&self, worker: WorkerInstance) -> bool {
        self.shared.registry.worker(worker).is_some()
    }

    /// Number of Hits that have a slot.
    pub fn hits(&self) -> usize {
        self.leasing.leased_count()
    }

    /// Whether a registered worker would start the next broker.
    pub fn is_replaceable(&self) -> bool {
        self.shared.registry.workers().any(|(_, worker)| worker.votes)
    }

    /// When a local message or an OPEN last arrived.
    pub const fn last_used_at(&self) -> Moment {
        self.last_used_at
    }

    /// Whether this broker should exit because it has been unused for too long. Applies only to brokers that a worker
    /// started.
    pub fn is_unused(&self, now: Moment) -> bool {
        let counts = self.counts();
        self.shared.config.started_by_worker
            && counts.registered + counts.leased + counts.queued == 0
            && now.since(self.last_used_at) >= UNUSED_BROKER_LIFETIME
    }

    /// The current sizes of the broker's tables.
    pub fn counts(&self) -> BrokerCounts {
        BrokerCounts {
            registered: self.shared.registry.len(),
            leased: self.leasing.leased_count(),
            queued: self.leasing.queued_count(),
            ended: self.leasing.ended_count(),
        }
    }

    /// The workers that have a Hit in a hung slot. Used by the simulator.
    pub fn hung_workers(&self, now: Moment) -> Vec<WorkerInstance> {
        self.shared.registry.hung_workers(now, self.shared.config.patience)
    }
}
