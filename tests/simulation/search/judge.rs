//! Checks the promises against what the handlers really ran.

use std::time::Duration;

use zhit_core::protocol::limits::{INTERVAL, LIVENESS, TTL, WAIT};
use zhit_core::protocol::message::{ClosedReason, RefusalReason};
use zhit_core::protocol::{Attach, Attempt, HitKey, Message};
use zhit_core::session::{Lost, Outcome};
use zhit_core::slot::CurrentHit;

use super::client::{HIT, SUBJECT};
use super::plan::Fault;
use super::scenario::{Cluster, Scenario};
use super::world::World;
use crate::seeds::{BrokenPromise, Verdict, require};

pub(super) const ONCE: &str = "no request runs twice";
pub(super) const NEVER_RAN: &str = "a request that is reported as never run has not run";
pub(super) const ONE_SLOT: &str = "a Hit has one slot";
pub(super) const NOT_REVOKED: &str = "the lease of a request that ran stays in the log";
pub(super) const ENDS: &str = "every client, Hit and lease ends";
pub(super) const IN_TIME: &str = "a client with deadlines ends in time";
pub(super) const NOT_EARLY: &str = "a Hit is not reported as over while its request is running";
pub(super) const NO_NEEDLESS_LOSS: &str = "a Hit fails only if a fault explains that";

/// Where the first request may be, as far as the client can tell from its messages.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Request {
    /// It was never sent, or a broker has said that it dropped it.
    #[default]
    WithClient,
    InOpen(Attempt),
    InData,
}

#[derive(Default)]
pub(super) struct Judge {
    pub(super) faults: Vec<Fault>,
    request: Request,
    /// Whether a worker or server ended after the slot had recorded a start.
    has_lost_handler: bool,
    /// Whether a broker has taken back a lease of the Hit.
    was_revoked: bool,
    broken: Option<BrokenPromise>,
}

impl Judge {
    pub(super) fn take_verdict(&mut self) -> Verdict {
        self.broken.take().map_or(Ok(()), Err)
    }

    fn record(&mut self, verdict: Verdict) {
        if self.broken.is_none() {
            self.broken = verdict.err();
        }
    }

    pub(super) fn on_client_sent(&mut self, message: &Message) {
        match message {
            Message::Open(open) if !open.packet.segments.is_empty() => self.request = Request::InOpen(open.attempt),
            Message::Data(data) if !data.packet.segments.is_empty() => self.request = Request::InData,
            _ => {}
        }
    }

    pub(super) fn on_client_read(&mut self, message: &Message) {
        let Message::Placement(placement) = message else { return };
        let is_refused = !matches!(placement.refusal, None | Some(RefusalReason::Withdrawn));
        if self.request == Request::InOpen(placement.attempt) && (is_refused || placement.ahead.is_some()) {
            self.request = Request::WithClient;
        }
    }

    /// For how long the faults may have kept the client and its broker apart.
    fn separation(&self) -> Duration {
        self.client_pauses() + self.broker_silence()
    }

    fn client_pauses(&self) -> Duration {
        let spans = self.faults.iter().map(|fault| match fault {
            Fault::PauseClient(span) | Fault::PauseClientBeforeTick(span) => span.duration() + INTERVAL,
            _ => Duration::ZERO,
        });
        spans.sum()
    }

    /// For how long a client that is awake may have heard nothing from its broker.
    fn broker_silence(&self) -> Duration {
        let spans = self.faults.iter().map(|fault| match fault {
            Fault::PauseBroker(span) | Fault::Outage(span) | Fault::Stall(span) => span.duration() + INTERVAL,
            _ => Duration::ZERO,
        });
        spans.sum()
    }

    fn worker_pauses(&self) -> Duration {
        let spans = self.faults.iter().map(|fault| match fault {
            Fault::PauseWorker(span) => span.duration() + INTERVAL,
            _ => Duration::ZERO,
        });
        spans.sum()
    }

    /// Rule N6: for how long a paused worker may have kept a new broker from answering the client.
    fn unregistered_for(&self) -> Duration {
        let mut pauses = Duration::ZERO;
        let mut has_new_broker = false;
        for fault in &self.faults {
            match fault {
                Fault::PauseWorker(span) => pauses += span.duration() + INTERVAL,
                Fault::KillBroker | Fault::KillBrokerAndDelayWorker => has_new_broker = true,
                Fault::KillWorker | Fault::KillWorkerAndItsMessages if !has_new_broker => pauses = Duration::ZERO,
                _ => {}
            }
        }
        if has_new_broker { pauses } else { Duration::ZERO }
    }

    /// Rule A3: a broker needs the silence limit to report a paused worker, and starts over after each of its pauses.
    fn unreported_for(&self) -> Duration {
        if self.worker_pauses().is_zero() {
            return Duration::ZERO;
        }
        let broker_pauses = self
            .faults
            .iter()
            .filter(|fault| matches!(fault, Fault::PauseBroker(_)));
        INTERVAL * LIVENESS * (1 + broker_pauses.count() as u32)
    }

    fn has(&self, faults: &[Fault]) -> bool {
        faults.iter().any(|fault| self.faults.contains(fault))
    }

    /// Whether the faults explain a Hit that is lost or misses its deadline.
    fn excuses_loss(&self, scenario: &Scenario) -> bool {
        let has_new_broker = self.has(&[Fault::KillBroker, Fault::KillBrokerAndDelayWorker]);
        let has_lost_records = self.has(&[Fault::Reboot, Fault::ReuseAddress])
            || (has_new_broker && self.has(&[Fault::WrapLog, Fault::OtherHits]));
        let silence = if scenario.wait.is_some() || scenario.timeout.is_some() {
            self.separation() + self.worker_pauses()
        } else {
            self.separation() + self.unregistered_for() + self.unreported_for()
        };
        let patience = match scenario.wait {
            Some(wait) => wait + INTERVAL * LIVENESS * 2,
            None => TTL,
        };
        // Rule N6: after a ttl at a paused worker, the client depends on the one message that reports the move.
        let has_reconnected = self
            .faults
            .iter()
            .any(|fault| matches!(fault, Fault::Reconnect | Fault::Outage(_) | Fault::LateMessages(_)));
        let has_missed_move = self.was_revoked && self.worker_pauses() >= TTL && (has_new_broker || has_reconnected);
        self.has_lost_handler || has_lost_records || has_missed_move || silence >= patience
    }

    /// Whether the scenario or the faults explain a client that gets no slot.
    fn excuses_refusal(&self, scenario: &Scenario) -> bool {
        let lost_hosts = self
            .faults
            .iter()
            .filter(|fault| matches!(fault, Fault::Reboot | Fault::ReuseAddress));
        let has_lost_its_host = scenario.cluster == Cluster::Pinned && self.has(&[Fault::ReuseAddress]);
        // A client that has had no answer for `WAIT` gives up as soon as a second fault leaves it without a broker.
        let has_found_no_broker = self.broker_silence() >= WAIT && self.faults.len() > 1;
        let has_no_host = lost_hosts.count() > 1 || has_lost_its_host || has_found_no_broker;
        let has_waited = match scenario.wait {
            // Even the faults that delay a client by only a second or two add up.
            Some(wait) => {
                let delay = self.separation() + self.worker_pauses();
                scenario.busy_for > Some(wait)
                    || delay > wait
                    || self.faults.len() > 1
                    || self.has(&[Fault::ReuseAddress])
            }
            // A client's own pause never ends its wait (rule A3).
            None => self
                .faults
                .iter()
                .any(|fault| matches!(fault, Fault::Outage(span) if span.duration() >= WAIT)),
        };
        // Three faults can use up a client's patience in many ways. It is then enough that "nothing ran" is true.
        self.faults.len() > 2 || has_no_host || has_waited || self.broker_silence() + self.unregistered_for() >= TTL
    }
}

/// Call this when a worker or its server ends, or when its grace period does.
pub(super) fn on_handler_lost(world: &mut World, worker: usize) {
    if let Some(last) = world.workers[worker].record_of(HIT) {
        world.judge.has_lost_handler |= last.started > 0;
    }
}

/// A slot that a client has given up may linger under an earlier attach number (rule N1), but never under the same.
pub(super) fn on_leased(world: &mut World, worker: usize, hit: HitKey, attach: Attach) {
    for (index, other) in world.workers.iter().enumerate() {
        if index != worker
            && other.is_alive
            && let Some(last) = other.record_of(hit)
        {
            let is_over = last.over.is_some() || last.attach != attach;
            world.judge.record(require(is_over, ONE_SLOT, || {
                format!("slots {index} and {worker} serve it")
            }));
        }
    }
}

/// For the next broker, a Hit with a revoked lease counts as new (rule E4).
pub(super) fn on_revoked(world: &mut World, host: usize) {
    world.judge.was_revoked = true;
    if let Some(&worker) = world.subject().runs.first() {
        let is_its_lease = world.leased_worker == Some(worker) && world.workers[worker].host == host;
        world.judge.record(require(!is_its_lease, NOT_REVOKED, || {
            format!("it ran in slot {worker}")
        }));
    }
}

pub(super) fn on_run(world: &mut World, client: usize, request: u8, worker: usize) {
    world.note(format_args!("slot {worker} RUNS request {request} of client {client}"));
    let runs = &mut world.clients[client].runs;
    runs.push(worker);
    let detail = || format!("slot {worker} runs request {request} of client {client}; its runs were in slots {runs:?}");
    world
        .judge
        .record(require(runs.len() == usize::from(request), ONCE, detail));
    world.judge.record(require(runs[0] == worker, ONE_SLOT, detail));
}

pub(super) fn on_exit(world: &mut World, index: usize) {
    let client = &world.clients[index];
    let outcome = client.session.outcome().unwrap();
    world.note(format_args!(
        "client {index} ends: {outcome:?}, {:?}",
        client.session.ledger()
    ));
    if index != SUBJECT {
        return;
    }
    // `Unknown` claims nothing about the Hit.
    let is_reported_over =
        matches!(outcome, Outcome::Lost(Lost::Closed(reason, _)) if *reason != ClosedReason::Unknown);
    let mut busy = world
        .workers
        .iter()
        .filter(|worker| worker.is_alive && worker.busy_until.is_some());
    let still_open = CurrentHit {
        key: HIT,
        is_over: false,
    };
    let is_early = is_reported_over && busy.any(|worker| worker.slot.serving() == Some(still_open));
    world
        .judge
        .record(require(!is_early, NOT_EARLY, || format!("{outcome:?}")));

    let scenario = &world.scenario;
    if let (Some(wait), Some(timeout)) = (scenario.wait, scenario.timeout) {
        // The client waits, withdraws, and gives each request one interval more than its deadline.
        let allowed = wait
            + INTERVAL * LIVENESS * 2
            + (timeout + INTERVAL) * u32::from(scenario.requests)
            + world.judge.client_pauses();
        let taken = world.net.now.since(client.starts_at);
        world
            .judge
            .record(require(taken <= allowed, IN_TIME, || format!("it took {taken:?}")));
    }
}

/// Checks what the clients have reported, once no message can start a request any more.
pub(super) fn check_outcomes(world: &World) -> Verdict {
    for (index, client) in world.clients.iter().enumerate() {
        let outcome = client.session.outcome().unwrap();
        let admitted = match outcome {
            Outcome::NoSlot(_) | Outcome::NoBroker => 0,
            _ => client.session.ledger().maybe,
        };
        require(client.runs.len() as u64 <= admitted, NEVER_RAN, || {
            format!(
                "client {index} ended with {outcome:?} after {} run(s)",
                client.runs.len()
            )
        })?;
    }
    let client = world.subject();
    let outcome = client.session.outcome().unwrap();
    let is_explained = match outcome {
        Outcome::Done => client.runs.len() == usize::from(world.scenario.requests),
        // A client waits only a few seconds for a pool without a worker.
        Outcome::NoSlot(why)
            if why.is_without_worker() && world.judge.worker_pauses() + world.judge.broker_silence() >= WAIT =>
        {
            true
        }
        Outcome::NoSlot(_) | Outcome::NoBroker => world.judge.excuses_refusal(&world.scenario),
        // Rule O3: a Hit whose slot ends gets another one only within the client's wait.
        Outcome::Lost(_) if client.session.ledger().maybe == 0 && world.judge.excuses_refusal(&world.scenario) => true,
        // A client that has only waited, for however long, knows that nothing ran.
        _ if world.judge.request == Request::WithClient => false,
        _ => world.judge.excuses_loss(&world.scenario),
    };
    require(is_explained, NO_NEEDLESS_LOSS, || format!("{outcome:?}"))
}
