//! The coordinator of a broadcast: asks the workers, tracks their answers, and decides when the broadcast is over.
//! Pure.
//!
//! It fixes the list of workers on all hosts before it asks the first one (rule B1). If a broker dies, it asks the same
//! workers through the next broker, and none of them runs the request twice (rule B2). If a host cannot list its
//! workers, the host itself goes on the list. The counts always add up (rule B4).

mod batches;
mod invariants;
mod outages;
mod roster;
mod streams;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use roster::Host;

use super::answers::EXPIRED;
use super::member::{BroadcastVerdict, Recipient, VerdictCounts};
use super::{Batch, Mode, Targets};
use crate::protocol::ids::{self, BroadcastId};
use crate::protocol::limits::MEMBERS_LISTED_MAX;
use crate::protocol::message::{Answer, Cancel, Channel, Condition, Confirm, Fate, Ran, WorkState};
use crate::protocol::mutation::{Bug, is_planted};
use crate::protocol::{Message, Moment, Status};
use crate::text::human::span;

/// How often to ask the brokers about workers that have not answered.
pub const CHECK_EVERY: Duration = Duration::from_millis(250);

/// Settings of a broadcast.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub struct Config {
    /// Id of the broadcast.
    pub id: BroadcastId,
    /// Names of the hosts to ask. Elsewhere, a host is its index in this list.
    pub hosts: Vec<String>,
    /// Selects the workers.
    pub targets: Targets,
    /// The request.
    pub body: Bytes,
    /// How long a worker or host may be silent.
    pub patience: Duration,
    /// The heartbeat interval.
    pub interval: Duration,
    /// Time limit for the whole broadcast.
    pub timeout: Option<Duration>,
    /// How many workers to ask at a time. `None` asks them all together.
    pub batch: Option<Batch>,
    /// How long a worker's place in the batch stays empty after its result.
    pub batch_wait: Duration,
    /// Whether to ask the workers in the order of the patterns in `targets`, instead of host by host.
    pub is_in_order: bool,
    /// Skip the remaining workers once this many have been unsuccessful.
    pub stop_after: Option<u32>,
    /// The minimum number of matching workers. If fewer match, none is asked.
    pub expect: Option<u32>,
    /// Whether to excuse the hosts that never list their workers (rule B11).
    pub skips_unreachable: bool,
    /// Whether a worker without a command for broadcasts counts as failed.
    pub is_strict: bool,
    /// Whether the request calls a method, and so must not reach a worker's command.
    pub is_call: bool,
    /// What to ask of the workers.
    pub mode: Mode,
}

/// Phase of a broadcast.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Phase {
    /// Not all hosts have listed their workers yet.
    #[default]
    Listing,
    /// The list of workers is fixed, and they are being asked.
    Asking,
    /// All results are known, or the broadcast was ended early.
    Closed,
}

/// An action for the loop.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "nearly all of them send, and none is kept")]
pub enum Action {
    /// Send this to the broker of this host.
    Send(usize, Message),
    /// The worker at this index in [`Coordinator::recipients`] now has a result.
    Settled(usize),
    /// Output from this worker. Only its very last line can lack a newline.
    Lines(usize, Channel, Vec<u8>),
}

/// Coordinates one broadcast.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Coordinator {
    config: Config,
    phase: Phase,
    began_at: Moment,
    /// When to ask the hosts for their workers next.
    roll_at: Moment,
    /// When to ask about outstanding workers next.
    check_at: Moment,
    tick_at: Moment,
    /// When this process last resumed after being stopped.
    woke_at: Moment,
    hosts: Vec<Host>,
    /// Whether any broker has answered.
    has_answer: bool,
    /// The list of workers.
    recipients: Vec<Recipient>,
    /// Index of each worker in `recipients`, by host and worker.
    indices: BTreeMap<(usize, ids::WorkerInstance), usize>,
    /// Workers whose answers still need to be confirmed, by host.
    unconfirmed: BTreeMap<usize, Vec<ids::WorkerInstance>>,
    /// Workers that joined too late to be asked.
    late: BTreeSet<(usize, ids::WorkerInstance)>,
    /// Names of the listed workers that a pattern of `--except` matches.
    excepted: BTreeSet<String>,
    counts: VerdictCounts,
    /// How many of the unreachable recipients are excused hosts.
    excused: usize,
    /// Index of the next worker to ask.
    next: usize,
    /// How many workers have been asked but have no result yet.
    under_way: usize,
    /// When each empty place in the batch may be filled again, earliest first.
    places_free_at: VecDeque<Moment>,
    /// The index of the worker at which the next check starts.
    check_from: usize,
    timed_out: bool,
    /// How many workers did not fit in their hosts' lists.
    unlisted: usize,
    is_pool_private: bool,
    /// The number of matching workers, if it is lower than expected.
    too_few: Option<usize>,
    is_cancelling: bool,
    /// Set while the reader of the output is falling behind. Lists the workers whose next pull has been postponed.
    paused: Option<BTreeSet<usize>>,
    /// Set once the reader of the output has closed its pipe.
    is_output_closed: bool,
}

impl Coordinator {
    /// Starts a broadcast.
    pub fn new(now: Moment, config: Config) -> Self {
        Self {
            hosts: vec![Host::new(now); config.hosts.len()],
            is_cancelling: config.mode == Mode::Cancel,
            config,
            began_at: now,
            roll_at: now,
            check_at: now,
            tick_at: now,
            ..Self::default()
        }
    }

    /// The settings.
    pub const fn config(&self) -> &Config {
        &self.config
    }

    /// The current phase.
    pub const fn phase(&self) -> Phase {
        self.phase
    }

    /// The list of workers.
    pub fn recipients(&self) -> &[Recipient] {
        &self.recipients
    }

    /// The number of workers by result.
    pub const fn counts(&self) -> VerdictCounts {
        self.counts
    }

    /// The counts that decide about success, which leave out excused hosts (rule B11).
    pub const fn counts_without_excused(&self) -> VerdictCounts {
        VerdictCounts {
            expected: self.counts.expected - self.excused,
            unreachable: self.counts.unreachable - self.excused,
            ..self.counts
        }
    }

    /// Whether the broadcast ended because it timed out.
    pub const fn timed_out(&self) -> bool {
        self.timed_out
    }

    /// The number of matching workers, if none was asked because there were too few.
    pub const fn too_few(&self) -> Option<usize> {
        self.too_few
    }

    /// The time left before the timeout, or `None` if there is no timeout.
    fn time_left(&self, now: Moment) -> Option<Duration> {
        Some(self.config.timeout?.saturating_sub(now.since(self.began_at)))
    }

    /// Workers that joined too late to be asked, with their hosts. A worker that took the name of one that answered is
    /// not among them, because that is how a successful restart looks.
    pub fn late(&self) -> impl Iterator<Item = (&str, ids::WorkerInstance)> {
        let answered = self.recipients.iter().filter(|one| one.has_answered());
        let names: BTreeSet<_> = answered.map(|one| (one.host_index, one.id.worker)).collect();
        let late = self.late.iter();
        late.filter(move |(host, member)| !names.contains(&(*host, member.worker)))
            .map(|(host, member)| (self.config.hosts[*host].as_str(), *member))
    }

    /// How many workers were not asked because they did not fit in their hosts' lists.
    pub const fn unlisted(&self) -> usize {
        self.unlisted
    }

    /// When the broadcast started.
    pub const fn began_at(&self) -> Moment {
        self.began_at
    }

    /// Whether any broker has answered. Also true if there is no host to ask.
    pub const fn has_reached_broker(&self) -> bool {
        self.has_answer || self.hosts.is_empty()
    }

    /// Handles a message from the broker of this host.
    pub fn on_message(&mut self, now: Moment, host: usize, message: Message, out: &mut Vec<Action>) {
        let about = match &message {
            Message::Roster(m) => m.id,
            Message::Answer(m) => m.id,
            Message::Condition(m) => m.id,
            _ => return,
        };
        if about != self.config.id || self.phase == Phase::Closed || host >= self.hosts.len() {
            return;
        }
        self.check_own_pause(now);
        self.hosts[host]
            .contact
            .on_message(now, self.config.interval + CHECK_EVERY);
        self.has_answer = true;
        match message {
            Message::Roster(roster) => self.on_roster(now, host, roster, out),
            Message::Answer(answer) => self.on_answer(now, host, answer, out),
            Message::Condition(m) => {
                if let Some(index) = self.outstanding(host, m.member)
                    && let Some(verdict) = self.judge(now, index, &m)
                {
                    self.settle(now, index, verdict, out);
                }
            }
            _ => {}
        }
        self.ask_next(now, out);
    }

    fn on_answer(&mut self, now: Moment, host: usize, answer: Answer, out: &mut Vec<Action>) {
        let index = self.outstanding(host, answer.member);
        // An issuer that cancels its own broadcast keeps waiting for the command's normal answer, unless the command
        // cannot be stopped.
        if answer.is_about_cancel && self.config.mode != Mode::Cancel && answer.status.is_none_or(Status::is_ok) {
            return;
        }
        if answer.status.is_some() && !answer.is_about_cancel {
            // Confirm repeated answers too, so that the worker stops resending them.
            self.unconfirmed.entry(host).or_default().push(answer.member);
        }
        let Some(index) = index else { return };
        match answer.status {
            Some(status) => self.on_final_answer(now, index, status, answer, out),
            None => self.on_interim_answer(now, index, &answer, out),
        }
    }

    /// Handles an answer from a worker that has no result to report yet.
    fn on_interim_answer(&mut self, now: Moment, index: usize, answer: &Answer, out: &mut Vec<Action>) {
        let recipient = &mut self.recipients[index];
        recipient.on_running(now, answer.state);
        if let Some(standing) = answer.standing {
            recipient.behind = standing.behind;
            recipient.has_unread_output |= standing.has_ended;
        } else {
            recipient.behind = None;
        }
        self.receive_output(now, index, answer, out);
    }

    fn on_final_answer(&mut self, now: Moment, index: usize, status: Status, answer: Answer, out: &mut Vec<Action>) {
        let has_expired = answer.note == EXPIRED;
        if has_expired && self.time_left(now) == Some(Duration::ZERO) {
            // The exit code must not depend on whether the worker or the issuer notices the timeout first.
            self.timed_out = true;
        }
        if status == Status::Cancelled && answer.failed_servers.as_ref().is_none_or(Vec::is_empty) {
            // The cancellation may not have reached the next batch yet.
            self.skip_unasked(now, out);
        }
        let recipient = &mut self.recipients[index];
        if !has_expired {
            recipient.behind = None;
        }
        recipient.has_unread_output = false;
        recipient.lacks_command = answer.is_without_command;
        recipient.reply = answer.body;
        recipient.failed_servers = answer.failed_servers;
        recipient.may_have_missed_request = answer.may_have_missed_request;
        recipient.asleep = answer.asleep;
        let verdict = match (status, answer.state) {
            (Status::Ok, _) if self.config.is_strict && recipient.lacks_command => {
                BroadcastVerdict::Failed(Status::Refused, answer.note)
            }
            (Status::Ok, _) => {
                recipient.warning = answer.note;
                BroadcastVerdict::Ok
            }
            (_, WorkState::Stalled) => BroadcastVerdict::Hung(answer.note),
            (_, WorkState::Held) => BroadcastVerdict::Held(answer.note),
            _ => BroadcastVerdict::Failed(status, answer.note),
        };
        self.settle(now, index, verdict, out);
    }

    /// Index of this worker, if it has no result yet.
    fn outstanding(&self, host: usize, worker: ids::WorkerInstance) -> Option<usize> {
        let index = *self.indices.get(&(host, worker))?;
        let verdict = &self.recipients[index].verdict;
        let was_lost = matches!(verdict, Some(BroadcastVerdict::Unreachable(_)));
        let again = is_planted(Bug::CountsEveryAnswer) || (was_lost && is_planted(Bug::CountedTwice));
        (verdict.is_none() || again).then_some(index)
    }

    /// Derives the result of a worker that has not answered from its broker's report. Returns `None` to keep waiting.
    fn judge(&mut self, now: Moment, index: usize, known: &Condition) -> Option<BroadcastVerdict> {
        let [silent, stopped] = [known.silent_ms, known.loop_stopped_ms].map(|ms| Duration::from_millis(ms.into()));
        let ran = match known.ran {
            Ran::Unknown => "",
            Ran::NotBegun => "; it had not started the request",
            Ran::Begun => "; it had started the request",
            Ran::Over => "; it had finished the request, but its answer is lost",
        };
        if matches!(known.fate, Some(Fate::Died | Fate::Left)) {
            self.recipients[index].on_gone(now, silent, known.ran);
        }
        let ago = span(silent);
        match known.fate {
            Some(Fate::Died) => Some(BroadcastVerdict::Dead(format!("its process died {ago} ago{ran}"))),
            Some(Fate::Left) => Some(BroadcastVerdict::Left(format!("it exited {ago} ago{ran}"))),
            Some(Fate::Unknown) => Some(BroadcastVerdict::Dead(
                "it is no longer registered with its host's broker".to_owned(),
            )),
            None => {
                let recipient = &mut self.recipients[index];
                // The message may be stale if the broker's connection or this process was interrupted.
                let is_old = self.hosts[recipient.host_index].contact.has_just_resumed(now);
                if is_old || now.since(self.woke_at) < CHECK_EVERY {
                    return None;
                }
                recipient.judge(now, silent, stopped, &self.config)
            }
        }
    }

    fn settle(&mut self, now: Moment, index: usize, verdict: BroadcastVerdict, out: &mut Vec<Action>) {
        self.finish_output(index, out);
        self.counts.settle(&verdict);
        let recipient = &mut self.recipients[index];
        self.excused += usize::from(recipient.is_excused);
        recipient.settled_at = Some(now);
        recipient.verdict = Some(verdict);
        if recipient.first_asked_at.is_some() {
            self.vacate_place(now);
        }
        out.push(Action::Settled(index));
        self.close_if_settled();
    }

    const fn close_if_settled(&mut self) {
        if self.counts.outstanding == 0 {
            self.phase = Phase::Closed;
        }
    }

    /// Restarts all clocks if this process was stopped (rule A3). For the next [`CHECK_EVERY`], messages may still date
    /// from the pause, so no decision is based on them.
    fn check_own_pause(&mut self, now: Moment) {
        if now.since(self.tick_at) > self.config.interval + CHECK_EVERY && !is_planted(Bug::BlamesOthersForPause) {
            self.woke_at = now;
            self.hosts.iter_mut().for_each(|host| host.contact.restart_clock(now));
            self.recipients.iter_mut().for_each(Recipient::restart_clocks);
        }
        self.tick_at = now;
    }

    /// Confirms all new answers, so that the workers can discard them. One message covers many workers.
    pub fn confirm_answers(&mut self, out: &mut Vec<Action>) {
        let id = self.config.id;
        for (host, mut all) in std::mem::take(&mut self.unconfirmed) {
            while !all.is_empty() {
                let members = all.split_off(all.len().saturating_sub(MEMBERS_LISTED_MAX));
                let confirmation = Confirm {
                    id,
                    members,
                    path: ids::ReturnPath::default(),
                };
                out.push(Action::Send(host, Message::Confirm(confirmation)));
            }
        }
    }

    /// Handles the timers that are due.
    pub fn on_tick(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.check_own_pause(now);
        match self.phase {
            Phase::Closed => {}
            _ if self.time_left(now) == Some(Duration::ZERO) => {
                self.timed_out = true;
                self.end(now, out);
            }
            Phase::Listing => {
                if now >= self.roll_at {
                    self.roll_at = now + CHECK_EVERY;
                    self.roll(out);
                }
                // With no hosts, the list is complete immediately.
                self.pin_if_complete(now, out);
                self.give_up_silent_hosts(now, out);
            }
            Phase::Asking => {
                self.give_up_silent_hosts(now, out);
                self.ask_next(now, out);
                if now >= self.check_at {
                    self.check(now, out);
                    self.confirm_answers(out);
                }
                if now >= self.roll_at {
                    self.roll_at = now + self.roll_every();
                    self.roll(out);
                }
            }
        }
    }

    /// Ends the broadcast early, for example after Ctrl-C. If some hosts have not listed their workers yet, the list
    /// consists of those hosts and the workers of the others, so that the report omits nobody.
    pub fn end(&mut self, now: Moment, out: &mut Vec<Action>) {
        if self.phase == Phase::Listing {
            self.pin(now, out);
        }
        self.phase = Phase::Closed;
    }

    /// When to call [`on_tick`](Self::on_tick) next, at the latest.
    pub fn next_deadline(&self) -> Moment {
        let due = match self.phase {
            Phase::Listing => self.roll_at,
            Phase::Asking => self.check_at.min(self.roll_at),
            Phase::Closed => self.check_at,
        };
        let timeout = self.config.timeout.map(|timeout| self.began_at + timeout);
        timeout.into_iter().chain(self.next_place_at()).fold(due, Moment::min)
    }

    /// Whether the broadcast is being cancelled.
    pub const fn is_cancelling(&self) -> bool {
        self.is_cancelling
    }

    /// Cancels this broadcast. It closes when the commands have ended and their output has arrived.
    pub fn cancel(&mut self, now: Moment, out: &mut Vec<Action>) {
        if self.phase == Phase::Listing {
            self.end(now, out);
            self.skip_unasked(now, out);
        } else if self.phase == Phase::Asking && !std::mem::replace(&mut self.is_cancelling, true) {
            self.skip_unasked(now, out);
            let indices: Vec<usize> = (0..self.recipients.len()).collect();
            self.cancel_on(&indices, out);
        }
    }

    /// Tells these workers to cancel, unless their command is known to have ended. A worker that was reported as hung
    /// or unreachable may still start it (rule B7).
    fn cancel_on(&self, indices: &[usize], out: &mut Vec<Action>) {
        let may_run = |index: &usize| {
            let recipient = &self.recipients[*index];
            recipient.verdict.is_none() || (recipient.may_still_run() && !is_planted(Bug::UncancelledHung))
        };
        let indices: Vec<usize> = indices.iter().copied().filter(may_run).collect();
        for (host, members) in self.by_host(&indices) {
            out.push(self.cancellation(host, members));
        }
    }

    fn cancellation(&self, host: usize, members: Vec<ids::WorkerInstance>) -> Action {
        let cancel = Cancel {
            id: self.config.id,
            members,
            path: ids::ReturnPath::default(),
        };
        Action::Send(host, Message::Cancel(cancel))
    }
}

#[cfg(test)]
mod tests;
