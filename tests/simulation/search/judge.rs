//! Checks the promises against what the handlers really ran. A Hit may fail only with an [`Excuse`].

use std::time::Duration;

use zhit_core::protocol::limits::{INTERVAL, TTL, WAIT};
use zhit_core::protocol::message::{ClosedReason, RefusalReason};
use zhit_core::protocol::{Attach, Attempt, HitKey, Message, Moment};
use zhit_core::session::{Lost, Outcome};
use zhit_core::slot::CurrentHit;

use super::client::{HIT, SUBJECT};
use super::excuses::{Covers, Excuse, Excuses, Harm, SILENCE_MAX};
use super::network::START;
use super::plan::Fault;
use super::scenario::Cluster;
use super::world::World;
use crate::seeds::{BrokenPromise, Verdict, require};

pub(super) const ONCE: &str = "no request runs twice";
pub(super) const NEVER_RAN: &str = "a request that is reported as never run has not run";
pub(super) const ONE_SLOT: &str = "a Hit has one slot";
pub(super) const KEY_HOLDS: &str = "a session runs on the host that its key names";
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
    /// It was sent after OPENED, or needs no sending because the server speaks first.
    InData,
}

/// What the client knows about its chance of a slot, as far as it can tell from its messages.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum News {
    /// No broker has its OPEN.
    #[default]
    NotAccepted,
    /// A broker may have its OPEN.
    Asked,
    /// The last broker that answered had no worker for the pool.
    NoWorker,
}

#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Judge {
    pub(super) faults: Vec<Fault>,
    request: Request,
    /// Whether a worker or server ended after the slot had recorded a start.
    has_lost_handler: bool,
    /// When the Hit's first request started.
    first_run_at: Option<Moment>,
    /// Whether a broker has taken back a lease of the Hit.
    was_revoked: bool,
    /// Whether another Hit has replaced a record of this one, in its slot or in the lease log.
    has_lost_record: bool,
    /// When the client last read a message of its slot, or a report that the slot's worker is silent.
    accounted_at: Moment,
    news: News,
    /// Whether the client has read anything but refusals. Until then, its 5 s run from its start.
    was_accepted: bool,
    /// Set once the client has stopped waiting. Later news did not influence that decision.
    has_withdrawn: bool,
    /// When the client last read a message.
    heard_at: Moment,
    /// The longest time for which the client read nothing, before `heard_at`.
    longest_silence: Duration,
    /// When the client, or a listener's caller, learned the outcome.
    pub(super) ended_at: Moment,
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

    pub(super) fn on_client_sent(&mut self, message: &Message, is_sent: bool) {
        match message {
            Message::Withdraw(_) => self.has_withdrawn = true,
            Message::Open(_) => self.has_withdrawn = false,
            _ => {}
        }
        if is_sent && matches!(message, Message::Open(_)) && self.news == News::NotAccepted {
            self.news = News::Asked;
        }
        match message {
            Message::Open(open) if !open.packet.segments.is_empty() => self.request = Request::InOpen(open.attempt),
            Message::Data(data) if !data.packet.segments.is_empty() => self.request = Request::InData,
            _ => {}
        }
    }

    /// Whether there was one silence of about a ttl. Short faults count only if the client read nothing between them.
    /// Its clock may start a little earlier, because not every message restarts it.
    fn has_seen_long_silence(&self, harm: &Harm) -> bool {
        let last = self.ended_at.since(self.heard_at.max(START));
        harm.has_long_fault || self.longest_silence.max(last) + SILENCE_MAX >= TTL
    }

    fn on_news(&mut self, now: Moment, message: &Message) {
        self.longest_silence = self.longest_silence.max(now.since(self.heard_at.max(START)));
        self.heard_at = now;
        self.news = match message {
            Message::Placement(placement) => match placement.refusal {
                // Neither answer says that the pool has a worker, so neither restarts the client's 5 s.
                Some(RefusalReason::Withdrawn | RefusalReason::Leaving) if self.news == News::NoWorker => {
                    News::NoWorker
                }
                Some(RefusalReason::NoWorker) => News::NoWorker,
                Some(_) => News::NotAccepted,
                None if placement.ahead.is_some() && placement.slots == 0 => News::NoWorker,
                None => News::Asked,
            },
            Message::Closed(_) => News::NotAccepted,
            _ => News::Asked,
        };
        self.was_accepted |= !matches!(message, Message::Placement(placement) if placement.refusal.is_some());
    }

    pub(super) fn on_client_read(&mut self, now: Moment, message: &Message, server_speaks_first: bool) {
        if !self.has_withdrawn {
            self.on_news(now, message);
        }
        let is_of_slot = matches!(message, Message::Opened(_) | Message::Data(_) | Message::Working(_));
        if is_of_slot || matches!(message, Message::Placement(placement) if placement.silent_slot.is_some()) {
            self.accounted_at = now;
        }
        if server_speaks_first && matches!(message, Message::Opened(_)) {
            self.request = Request::InData;
        }
        let Message::Placement(placement) = message else { return };
        let is_refused = !matches!(placement.refusal, None | Some(RefusalReason::Withdrawn));
        if self.request == Request::InOpen(placement.attempt) && (is_refused || placement.ahead.is_some()) {
            self.request = Request::WithClient;
        }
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

pub(super) fn on_record_overwritten(world: &mut World) {
    world.judge.has_lost_record |= world.subject().is_under_way(world.net.now);
}

pub(super) fn on_run(world: &mut World, client: usize, request: u8, worker: usize) {
    world.note(format_args!("slot {worker} RUNS request {request} of client {client}"));
    if client == SUBJECT {
        world.judge.first_run_at.get_or_insert(world.net.now);
    }
    let runs = &mut world.clients[client].runs;
    runs.push(worker);
    let detail = || format!("slot {worker} runs request {request} of client {client}; its runs were in slots {runs:?}");
    world
        .judge
        .record(require(runs.len() == usize::from(request), ONCE, detail));
    world.judge.record(require(runs[0] == worker, ONE_SLOT, detail));
    if let Some(key) = world.clients[client].key {
        let host = world.workers[worker].host;
        let detail = || format!("it ran on host {host}, but its key names host {}", key.host);
        world.judge.record(require(host == key.host, KEY_HOLDS, detail));
    }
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
    world.judge.ended_at = world.net.now;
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
            + SILENCE_MAX * 2
            + (timeout + INTERVAL) * u32::from(scenario.requests)
            + Harm::of(&world.judge.faults).client_pauses;
        let taken = world.net.now.since(client.starts_at);
        world
            .judge
            .record(require(taken <= allowed, IN_TIME, || format!("it took {taken:?}")));
    }
}

/// Checks what the clients have reported, once no message can start a request any more.
pub(super) fn check_outcomes(world: &World) -> Result<Excuses, BrokenPromise> {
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
    let mut excuses = excuses_for_refusal(world);
    add_excuses_for_loss(world, &mut excuses);
    let is_explained = match outcome {
        Outcome::Done => client.runs.len() == usize::from(world.scenario.requests),
        Outcome::NoSlot(_) | Outcome::NoBroker => excuses.cover(Covers::Refusal),
        Outcome::Deadline => excuses.cover(Covers::MissedDeadline),
        Outcome::Lost(Lost::Unconfirmed) => excuses.cover(Covers::Unconfirmed),
        _ => excuses.cover(Covers::Loss),
    };
    require(is_explained, NO_NEEDLESS_LOSS, || format!("{outcome:?}"))?;
    Ok(excuses)
}

/// Whether the client has waited for as long as it wanted to, and the faults or other Hits can have taken that long.
fn has_wait_ended(world: &World, harm: &Harm) -> bool {
    let waited = world.judge.ended_at.since(world.subject().starts_at);
    let delay = world.scenario.busy_for.unwrap_or_default() + harm.delay();
    world.scenario.wait.is_some_and(|wait| waited.min(delay) >= wait)
}

pub(super) fn excuses_for_refusal(world: &World) -> Excuses {
    let World { judge, scenario, .. } = world;
    let harm = Harm::of(&judge.faults);
    let mut excuses = Excuses::default();
    if scenario.wait.is_some() {
        excuses.add(Covers::Refusal, [(Excuse::WaitEnded, has_wait_ended(world, &harm))]);
        return excuses;
    }
    // Whoever has taken over the address of the client's only host refuses it forever.
    let has_one_host = scenario.cluster == Cluster::Pinned || world.subject().key.is_some() || harm.lost_hosts > 1;
    let has_no_host = has_one_host && judge.faults.contains(&Fault::ReuseAddress);
    // The client's own pauses never end its wait (rule A3).
    let silence = harm.broker_silence + harm.unregistered_for + harm.recoveries;
    let waited = judge.ended_at.since(world.subject().starts_at);
    let has_found_nothing = match judge.news {
        _ if has_no_host => waited >= WAIT,
        News::NoWorker => harm.worker_absence >= WAIT,
        News::Asked => false,
        News::NotAccepted if !judge.was_accepted => waited.min(silence) >= WAIT,
        News::NotAccepted => judge.ended_at.since(judge.heard_at) >= WAIT && silence >= WAIT,
    };
    // A queued client whose OPENED was lost gets no answer, and so keeps its old news, until the silence limit.
    let stale_for = if harm.has_reconnected {
        SILENCE_MAX
    } else {
        Duration::ZERO
    };
    let hidden_for = harm.broker_silence + harm.worker_pauses + harm.recoveries + stale_for;
    let has_missed_worker = judge.news == News::NoWorker && !harm.worker_absence.is_zero() && hidden_for >= WAIT;
    let candidates = [
        (Excuse::NothingFound, has_found_nothing),
        (Excuse::WorkerUnnoticed, has_missed_worker),
        (
            Excuse::BrokerSilent,
            silence >= TTL && judge.has_seen_long_silence(&harm),
        ),
    ];
    excuses.add(Covers::Refusal, candidates);
    excuses
}

/// Whether a new broker can have lacked the proof that nothing ran. Once a request has started, its slot keeps the
/// record until the Hit ends. A paused worker may still start the request after the client has given up.
pub(super) fn lacks_record(world: &World, harm: &Harm) -> bool {
    let judge = &world.judge;
    harm.has_new_broker && judge.has_lost_record && judge.first_run_at.is_none_or(|at| at > judge.ended_at)
}

/// Whether the client has had no word of its slot for a ttl, and a paused worker's `unreported` time explains that.
pub(super) fn is_worker_unaccounted(world: &World, harm: &Harm, unreported: Duration) -> bool {
    let judge = &world.judge;
    let without_word = judge.ended_at.since(judge.accounted_at.max(world.subject().starts_at));
    // The last word may have been a repeated OPENED, which the client ignores.
    !harm.worker_pauses.is_zero() && (without_word + INTERVAL).min(unreported) >= TTL
}

fn add_excuses_for_loss(world: &World, excuses: &mut Excuses) {
    let World { judge, scenario, .. } = world;
    let harm = Harm::of(&judge.faults);
    let has_run_nothing = world.subject().session.ledger().maybe == 0;
    if judge.request == Request::WithClient && !has_run_nothing {
        // A client that has only waited, for however long, knows that nothing ran.
        return;
    }
    let separation = harm.client_pauses + harm.broker_silence;
    let stall = separation + harm.worker_pauses;
    // A client that withdraws its OPEN gives the broker two silence limits to answer.
    let has_given_up_withdrawal = scenario.wait.is_some_and(|wait| stall >= wait + SILENCE_MAX * 2);
    // Rule O5: this time runs from the first OPEN, whatever the broker says meanwhile.
    let is_open_unanswered = matches!(judge.request, Request::InOpen(_))
        && separation.min(judge.ended_at.since(world.subject().starts_at)) >= TTL;
    let unconfirmed = [
        (Excuse::OpenUnanswered, is_open_unanswered),
        (Excuse::WithdrawalUnconfirmed, has_given_up_withdrawal),
    ];
    excuses.add(Covers::Unconfirmed, unconfirmed);
    let is_late = scenario.timeout.is_some_and(|timeout| stall >= timeout);
    excuses.add(Covers::MissedDeadline, [(Excuse::Deadline, is_late)]);
    // The client's own pauses count only while its first OPEN may have run (rules A3 and O5).
    let unheard = match judge.request {
        Request::InOpen(_) => separation,
        Request::WithClient | Request::InData => harm.broker_silence,
    };
    let unreported = unheard + harm.unregistered_for + harm.unreported_for;
    // Rule N6: after a ttl at a paused worker, the client depends on the one message that reports the move.
    let has_missed_move =
        judge.was_revoked && harm.worker_pauses >= TTL && (harm.has_new_broker || harm.has_reconnected);
    let candidates = [
        (Excuse::HandlerDied, judge.has_lost_handler),
        (Excuse::HostLost, harm.lost_hosts > 0),
        (Excuse::RecordsOverwritten, lacks_record(world, &harm)),
        (
            Excuse::TtlPassed,
            separation >= TTL && judge.has_seen_long_silence(&harm),
        ),
        // Rule O3: a Hit whose slot ends gets another one only within the client's wait.
        (Excuse::WaitEnded, has_run_nothing && has_wait_ended(world, &harm)),
        (
            Excuse::WorkerUnaccounted,
            is_worker_unaccounted(world, &harm, unreported),
        ),
        (Excuse::MoveMissed, has_missed_move),
    ];
    excuses.add(Covers::Loss, candidates);
}
