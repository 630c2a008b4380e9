//! State that all parts of the broker's machine use, and the actions that they return.

use std::collections::BTreeSet;
use std::time::Duration;

use super::backlogs::Backlogs;
use super::mesh::Notice;
use super::other_hosts::OtherHosts;
use super::registry::{Among, RegisteredWorker, Registry, Reserve, SlotKey, SlotOccupancy};
use super::totals::Totals;
use crate::protocol::ids::{ReturnPath, Side};
use crate::protocol::message::{
    AckPoint, Ask, Cancel, Close, CloseReason, Confirm, Drain, Manage, Message, Open, Placement, Probe, PullOutput,
    Records, RefusalReason, Registered, ServerState, Withdraw,
};
use crate::protocol::mutation::{Bug, is_planted};
use crate::protocol::time::milliseconds;
use crate::protocol::{Attach, Attempt, DirId, HitKey, Moment, Peer, SlotId, Term, WorkerInstance};
use crate::state::LeaseRecord;

/// Keeps the broker's random choice independent of the choices that a client derives from the same key.
const SPREAD_TURN: usize = 1000;

/// A broker's settings. Only the host name can change.
#[derive(Clone, Debug)]
pub struct Config {
    /// Name of the host.
    pub host: String,
    /// The broker's process id.
    pub pid: u32,
    /// The broker's term.
    pub term: Term,
    /// Id of the runtime directory.
    pub dir: DirId,
    /// The heartbeat interval.
    pub interval: Duration,
    /// How many heartbeats a process may miss.
    pub liveness: u32,
    /// How long an answer may be overdue before a process counts as hung.
    pub patience: Duration,
    /// Set if a worker started this broker, which then exits when it is unused.
    pub started_by_worker: bool,
}

impl Config {
    /// The silence limit: how long a process may go without a heartbeat.
    pub(super) fn silence_max(&self) -> Duration {
        self.interval * self.liveness
    }
}

/// An action for the broker's loop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send this message.
    Send(Peer, Message),
    /// Send this message to another host's broker, on the connection that this broker made.
    SendToHost(String, Message),
    /// Stop trying to connect to this host, until the next GREET for it.
    HangUp(String),
    /// Log this event concerning another host or a listener.
    Log(String, Notice),
    /// Watch the process with this pid and start time. When it exits, the worker has died.
    Watch(WorkerInstance, (u32, u64)),
    /// Stop watching the worker's process.
    Unwatch(WorkerInstance),
    /// Write this lease into the state file, before the next actions (rule L16).
    Record(LeaseRecord),
    /// Store or clear the drain for the next broker, then call
    /// [`Machine::on_drain_stored`](super::Machine::on_drain_stored).
    StoreDrain(Peer, Manage),
    /// Reread the layout, then call [`Machine::set_layout_state`](super::Machine::set_layout_state). The order may be a
    /// repeat.
    Reload(Manage),
}

/// State that several parts read, and the actions for the current event.
#[derive(Clone, Debug)]
pub(super) struct Shared {
    /// When the current event happened.
    pub(super) now: Moment,
    pub(super) started_at: Moment,
    pub(super) config: Config,
    pub(super) registry: Registry,
    pub(super) other_hosts: OtherHosts,
    pub(super) totals: Totals,
    pub(super) backlogs: Backlogs,
    /// Set while the host is drained.
    pub(super) drain: Option<Drain>,
    pub(super) actions: Vec<Action>,
}

impl Shared {
    pub(super) fn send(&mut self, to: Peer, message: Message) {
        self.actions.push(Action::Send(to, message));
    }

    pub(super) fn log(&mut self, host: &str, notice: Option<Notice>) {
        let log = notice.map(|notice| Action::Log(host.to_owned(), notice));
        self.actions.extend(log);
    }

    /// Refuses an OPEN, and names other hosts that serve the pool.
    pub(super) fn refuse(&mut self, client: Peer, open: &Open, reason: RefusalReason) {
        self.refuse_with(client, open, reason, None);
    }

    /// Like [`refuse`](Self::refuse), but also says what the broker knows about the Hit's earlier OPENs (rule E2).
    pub(super) fn refuse_with(&mut self, client: Peer, open: &Open, reason: RefusalReason, records: Option<Records>) {
        let placement = Placement {
            hit: open.hit,
            attempt: open.attempt,
            refusal: Some(reason),
            records,
            hints: self.other_hosts.hints(&open.terms.pool),
            trouble: match reason {
                RefusalReason::NoWorker => self.trouble_for(open),
                RefusalReason::Forbidden if open.terms.needs_public_pool && client.side() == Side::Local => {
                    open.private_pool_refusal()
                }
                _ => String::new(),
            },
            ..Placement::default()
        };
        self.send(client, Message::Placement(placement));
    }

    pub(super) fn confirm_withdrawal(&mut self, client: Peer, withdraw: &Withdraw, records: Records) {
        let placement = Placement {
            hit: withdraw.hit,
            attempt: withdraw.attempt,
            refusal: Some(RefusalReason::Withdrawn),
            records: withdraw.needs_proof.then_some(records),
            ..Placement::default()
        };
        self.send(client, Message::Placement(placement));
    }

    /// Whether a client [wants](crate::protocol::message::Search::wanted_host) a host that no longer has this address.
    pub(super) fn is_other_host(&self, wanted_host: &str) -> bool {
        !wanted_host.is_empty() && wanted_host != self.config.host
    }

    /// Tells a client that this slot answers its attempt, and whether the slot's worker is silent (rule N6).
    pub(super) fn leased_placement(&self, (member, number): SlotKey, hit: HitKey, attempt: Attempt) -> Placement {
        let worker = self.registry.worker(member);
        let is_silent = !is_planted(Bug::UntoldSilence)
            && worker.is_some_and(|worker| worker.is_silent(self.now, self.config.silence_max()));
        Placement {
            hit,
            attempt,
            silent_slot: is_silent.then(|| SlotId::new(member.worker, number)),
            ..Placement::default()
        }
    }

    /// Tells a slot to end a Hit. `why` is passed on to the client, and is empty if the client is gone.
    pub(super) fn abandon(&mut self, slot: SlotKey, hit: HitKey, attach: Attach, why: String) {
        self.send_close(slot, hit, attach, why, false);
    }

    /// Like [`abandon`](Self::abandon), for a user's order. A request that is still running gets no more time.
    pub(super) fn end_by_order(&mut self, slot: SlotKey, hit: HitKey, why: String) {
        self.send_close(slot, hit, Attach::ANY, why, true);
    }

    fn send_close(&mut self, slot: SlotKey, hit: HitKey, attach: Attach, why: String, expires_request: bool) {
        if let Some(peer) = self.registry.peer_of(slot) {
            let close = Close {
                hit,
                attach,
                reason: CloseReason::Abandoned,
                ack: AckPoint::default(),
                note: why,
                calls: None,
                expires_request,
                is_revocation: false,
            };
            self.send(peer, Message::Close(close));
        }
    }

    /// Whether a client that may use any host should be sent to another one. The choice is random, weighted by idle
    /// slots.
    pub(super) fn prefers_other_host(&self, open: &Open) -> bool {
        let SlotOccupancy { slots, busy } = self.count_for(open);
        let here = u64::from(slots - busy);
        let others = self.other_hosts.idle(&open.terms.pool);
        others > 0 && open.hit.choose(SPREAD_TURN, here + others) >= here
    }

    /// Whether this host leaves a pool to other hosts because no worker will remain here (rule Q3), none can start its
    /// program (rule Q4), or the host is drained (rule Q5).
    pub(super) fn leaves_to_others(&self, pool: &str) -> bool {
        if !self.registry.stays(pool) || self.is_drained(pool) {
            return self.other_hosts.serve(pool);
        }
        let has_program = |state| state == ServerState::Working;
        self.registry.lacks_program(pool) && self.other_hosts.serve_with(pool, has_program)
    }

    /// Whether only [pinned](crate::protocol::message::Search::is_pinned) clients get the slots of this pool.
    pub(super) fn is_drained(&self, pool: &str) -> bool {
        self.drain.is_some() && !self.registry.is_private(pool) && !is_planted(Bug::IgnoresDrain)
    }

    /// Whether this broker started so recently that NEWS from other hosts and heartbeats from listeners may not have
    /// arrived yet.
    pub(super) fn is_new(&self) -> bool {
        self.now.since(self.started_at) < self.config.interval
    }

    /// Whether this client must not get a slot here, even if one is idle.
    pub(super) fn excludes(&self, open: &Open) -> bool {
        if self.is_drained(&open.terms.pool) {
            return !open.search.is_pinned;
        }
        open.search.moves
            && self.registry.lacks_program(&open.terms.pool)
            && (self.is_new() || self.leaves_to_others(&open.terms.pool))
    }

    /// The slots for which this client can wait here, and how many of them serve a Hit.
    pub(super) fn count_for(&self, open: &Open) -> SlotOccupancy {
        if self.excludes(open) {
            SlotOccupancy::default()
        } else {
            self.registry.count(&open.terms.pool)
        }
    }

    /// A human-readable reason why there are no slots for this client. Empty if the pool has no workers.
    pub(super) fn trouble_for(&self, open: &Open) -> String {
        match &self.drain {
            Some(Drain { by, .. }) if self.is_drained(&open.terms.pool) && !open.search.is_pinned => {
                let host = &self.config.host;
                format!("{by} has drained {host}; to end this, run zhit resume {host}")
            }
            _ => self.registry.trouble_of(&open.terms.pool),
        }
    }

    /// Whether this worker would start a Hit immediately, given an idle slot.
    pub(super) fn is_responsive(&self, worker: WorkerInstance) -> bool {
        let worker = self.registry.worker(worker);
        worker.is_some_and(|worker| worker.is_responsive(self.now, 0, self.config.silence_max()))
    }

    pub(super) fn take_idle(&mut self, pool: &str, among: Among) -> Option<SlotKey> {
        self.registry
            .take_idle(self.now, pool, among, self.config.silence_max())
    }

    /// Returns `None` if this pool's servers never sleep.
    pub(super) fn reserve(&self, pool: &str) -> Option<Reserve> {
        self.registry.reserve(self.now, pool, self.config.silence_max())
    }

    /// Builds REGISTERED for a worker or slot that knows this broker. Set `is_private` if its pool serves only this
    /// host.
    pub(super) fn registered(&self, is_private: bool) -> Registered {
        Registered {
            term: self.config.term,
            heard: self.config.term,
            dir: self.config.dir,
            host: self.config.host.clone(),
            interval_ms: milliseconds(self.config.interval),
            liveness: self.config.liveness,
            gave_up: Vec::new(),
            is_drained: self.drain.is_some() && !is_private,
            wakes: None,
        }
    }

    /// Forwards a question to a slot, with the return path to its sender. If there is no such slot, the question is
    /// dropped.
    pub(super) fn forward_probe(&mut self, from: Peer, probe: &Probe) {
        if self.registry.hides_slot(probe.slot, from) {
            return;
        }
        for slot in self.registry.peers_named(probe.slot) {
            let path = from.to_path();
            let probe = Message::Probe(Probe { path, ..*probe });
            self.actions.push(Action::Send(slot, probe));
        }
    }

    /// Forwards the request of a broadcast to its workers.
    pub(super) fn forward_ask(&mut self, from: Peer, ask: &Ask) {
        // Rule B6: the message may be delayed by a stopped worker, so the countdown must start here.
        let start_before = ask
            .start_within_ms
            .map(|ms| self.now.as_micros() + u64::from(ms) * 1000);
        self.forward_to_workers(from, &ask.members, |path, members| {
            Message::Ask(Ask {
                path,
                members,
                body: ask.body.clone(),
                start_before,
                ..*ask
            })
        });
    }

    pub(super) fn forward_pull(&mut self, from: Peer, pull: &PullOutput) {
        let forwarded_at = Some(self.now.as_micros());
        self.forward_to_workers(from, &pull.members, |path, members| {
            Message::PullOutput(PullOutput {
                path,
                members,
                forwarded_at,
                ..*pull
            })
        });
    }

    pub(super) fn forward_confirm(&mut self, from: Peer, confirm: &Confirm) {
        let id = confirm.id;
        self.forward_to_workers(from, &confirm.members, |path, members| {
            Message::Confirm(Confirm { id, path, members })
        });
    }

    pub(super) fn forward_cancel(&mut self, from: Peer, cancel: &Cancel) {
        let id = cancel.id;
        self.forward_to_workers(from, &cancel.members, |path, members| {
            Message::Cancel(Cancel { id, path, members })
        });
    }

    /// Sends each worker a `copy` of an issuer's message that lists only this worker. Missing workers are skipped:
    /// CHECK tells the issuer what happened to them.
    fn forward_to_workers(
        &mut self,
        from: Peer,
        members: &[WorkerInstance],
        copy: impl Fn(ReturnPath, Vec<WorkerInstance>) -> Message,
    ) {
        for member in members.iter().collect::<BTreeSet<_>>() {
            let worker = self.registry.worker(*member);
            let worker = worker.filter(|worker| !self.registry.hides(&worker.pool, from));
            if let Some(control) = worker.and_then(RegisteredWorker::control) {
                self.send(control, copy(from.to_path(), vec![*member]));
            }
        }
    }

    /// Forwards a worker's or slot's answer to the process that asked.
    pub(super) fn forward_reply(&mut self, from: Peer, mut message: Message) {
        let Some((worker, number)) = self.registry.key_of(from) else {
            return;
        };
        let path = match &mut message {
            // A slot may only report its own state.
            Message::State(state) if (state.slot.worker, state.slot.number) == (worker.worker, number) => {
                &mut state.path
            }
            Message::Answer(answer) => &mut answer.path,
            _ => return,
        };
        if let Some(to) = Peer::from_path(&std::mem::take(path)) {
            self.send(to, message);
        }
    }
}
