//! The broadcasts that a worker has received. Each runs once, and its answer is stored until the issuer has confirmed
//! it (rule B2). Pure.

mod entry;

use std::collections::VecDeque;
use std::time::Duration;

use entry::{Entry, State};

use super::stream::Limits;
use crate::protocol::ids::{BroadcastId, Peer, ReturnPath, Side, WorkerInstance};
use crate::protocol::limits::{ANSWER_KEPT_FOR, BROADCASTS_PENDING_MAX, BROADCASTS_REMEMBERED_MAX};
use crate::protocol::message::{Answer, Ask, Cancel, Channel, Message, Standing, WorkState};
use crate::protocol::mutation::{Bug, is_planted};
use crate::protocol::time::milliseconds;
use crate::protocol::{Moment, Status};

/// The answer to broadcasts that the worker will not start because it is exiting.
const NOT_RUN: &str = "the worker is exiting, and did not run this broadcast";

/// How a private pool answers other hosts. Its broker forwards none of their broadcasts, but the worker does not rely
/// on that.
const PRIVATE: &str = "this pool serves only its own host";

/// The note for a broadcast that timed out before it could start. Issuers compare the note with this sentence to choose
/// their exit code, so never reword it.
pub(super) const EXPIRED: &str = "the timeout passed before the command could start";

/// How much a worker remembers about finished broadcasts. The simulator uses smaller values.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// How long output is kept after the issuer last asked for it.
    pub output_kept_for: Duration,
    /// The limit on confirmed broadcasts, and the separate limit on unconfirmed ones.
    pub remembered_max: usize,
}

impl Retention {
    /// The limits that real workers use.
    pub const DEFAULT: Self = Self {
        output_kept_for: ANSWER_KEPT_FOR,
        remembered_max: BROADCASTS_REMEMBERED_MAX,
    };
}

/// The broadcast that a worker is running.
#[derive(Clone, Copy, Debug)]
pub struct RunningBroadcast {
    /// The id that its issuer chose.
    pub id: BroadcastId,
    /// The state of its handler.
    pub state: WorkState,
}

/// An action for the control thread.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send this to the broker.
    Send(Answer),
    /// Run this broadcast. No other broadcast is running.
    Run(Ask),
    /// Stop this broadcast's command, as if its deadline had passed.
    Stop(BroadcastId),
}

/// A worker's broadcasts, each from its arrival until its answer is confirmed or dropped.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Broadcasts {
    me: WorkerInstance,
    interval: Duration,
    /// Set if this worker answers in the same turn in which a request arrives, so that it never needs to report
    /// progress first.
    is_prompt: bool,
    /// The broadcasts in order of arrival, which is also the order in which they run.
    entries: VecDeque<Entry>,
    is_leaving: bool,
    is_private: bool,
    asks_servers: bool,
    stream_limits: Limits,
    retention: Retention,
}

impl Broadcasts {
    /// Creates the state machine for this worker. Unless `is_prompt` is set, it reports unfinished broadcasts every
    /// interval.
    pub const fn new(me: WorkerInstance, interval: Duration, is_prompt: bool) -> Self {
        Self {
            me,
            interval,
            is_prompt,
            entries: VecDeque::new(),
            is_leaving: false,
            is_private: false,
            asks_servers: false,
            stream_limits: Limits::DEFAULT,
            retention: Retention::DEFAULT,
        }
    }

    /// Sets whether to refuse the broadcasts of other hosts.
    #[must_use]
    pub const fn private(mut self, is_private: bool) -> Self {
        self.is_private = is_private;
        self
    }

    /// Sets whether broadcasts are answered by the worker's servers. Because servers also handle Hits, zhit does not
    /// stop one to cancel a broadcast.
    #[must_use]
    pub const fn asking_servers(mut self, asks_servers: bool) -> Self {
        self.asks_servers = asks_servers;
        self
    }

    /// Sets when a streamed command blocks, and for how long.
    #[must_use]
    pub const fn with_stream_limits(mut self, limits: Limits) -> Self {
        self.stream_limits = limits;
        self
    }

    /// Sets how much to remember about finished broadcasts.
    #[must_use]
    pub const fn with_retention(mut self, retention: Retention) -> Self {
        self.retention = retention;
        self
    }

    /// How many bytes to read from the running command now (rule B9), or `None` if its output is limited like a reply.
    pub fn output_room(&self, now: Moment) -> Option<usize> {
        let mut entries = self.entries.iter().rev();
        let running = entries.find(|entry| matches!(entry.state, State::Running))?;
        running.stream.as_ref()?.room(now)
    }

    /// When the request of this broadcast first arrived.
    pub fn received_at(&self, id: BroadcastId) -> Option<Moment> {
        let mut entries = self.entries.iter().rev();
        entries.find(|entry| entry.answer.id == id)?.received_at
    }

    /// True if no broadcast is running, waiting or still streaming output.
    pub fn is_idle(&self) -> bool {
        self.entries.iter().all(|entry| entry.has_run() && entry.is_delivered())
    }

    /// Handles a message from an issuer, and ignores any other.
    pub fn on_message(&mut self, now: Moment, message: Message, out: &mut Vec<Action>) {
        match message {
            Message::Ask(ask) => self.on_ask(now, ask, out),
            // Like any repeat, a pull renews the return path, and fetches the answer once all output is delivered.
            Message::PullOutput(pull) => self.on_ask(now, pull.into_repeat(), out),
            Message::Confirm(confirm) if confirm.members.contains(&self.me) && self.serves(&confirm.path) => {
                if let Some(entry) = self.find(confirm.id) {
                    entry.on_confirmed();
                }
            }
            Message::Cancel(cancel) if cancel.members.contains(&self.me) && self.serves(&cancel.path) => {
                self.on_cancel(now, cancel, out);
            }
            _ => {}
        }
    }

    /// Whether the issuer with this return path may use the worker's pool.
    fn serves(&self, path: &ReturnPath) -> bool {
        !self.is_private || Peer::from_path(path).is_some_and(|issuer| issuer.side() == Side::Local)
    }

    /// Handles a new or repeated request. If the answer is not ready, the next tick reports that the broadcast is in
    /// progress.
    fn on_ask(&mut self, now: Moment, ask: Ask, out: &mut Vec<Action>) {
        if !ask.members.contains(&self.me) {
            // The message is for an earlier or later worker with the same number.
            return;
        }
        if !self.serves(&ask.path) {
            let answer = Answer {
                id: ask.id,
                member: self.me,
                path: ask.path,
                ..refusal(PRIVATE)
            };
            return out.push(Action::Send(answer));
        }
        if let Some(entry) = self.find(ask.id)
            && !is_planted(Bug::RunsRepeatedAsk)
        {
            return entry.on_ask(now, ask, out);
        }
        let mut new = Entry::new(now, self.me, ask, self.stream_limits, self.retention);
        if self.is_prompt {
            new.due_at += self.interval;
        }
        if self.is_leaving && !self.is_prompt {
            return new.end(now, refusal(NOT_RUN), out);
        }
        if self.entries.iter().filter(|entry| !entry.has_run()).count() >= BROADCASTS_PENDING_MAX {
            let note = format!("{BROADCASTS_PENDING_MAX} broadcasts are waiting on this worker; try again later");
            // The refusal is remembered too. Otherwise a repeat could run what the issuer reports as refused.
            new.end(now, refusal(note), out);
        }
        self.make_room();
        self.entries.push_back(new);
        self.run_next(now, out);
    }

    /// Cancels a broadcast, even an unknown one (rule B7), and reports the outcome. The sender asks again until the
    /// command has ended.
    fn on_cancel(&mut self, now: Moment, cancel: Cancel, out: &mut Vec<Action>) {
        let id = cancel.id;
        let member = self.me;
        let asks_servers = self.asks_servers;
        let dropped = || Answer {
            status: Some(Status::Cancelled),
            ..refusal("the command did not start")
        };
        if self.find(id).is_none() && !is_planted(Bug::IgnoresEarlyCancel) {
            let new = Entry::cancelled(now, member, &cancel, dropped(), self.retention);
            self.make_room();
            self.entries.push_back(new);
        }
        let Some(entry) = self.find(id) else { return };
        // A delayed worker may read the request and its cancellation in the same turn.
        let starts = out.extract_if(.., |action| matches!(action, Action::Run(ask) if ask.id == id));
        entry.has_started &= starts.count() == 0;
        if !entry.has_started && !entry.has_run() {
            entry.end(now, dropped(), out);
        }
        let done = |text: &'static str| Answer {
            status: Some(Status::Ok),
            body: text.into(),
            ..Answer::default()
        };
        let outcome = match entry.state {
            State::Running if asks_servers => {
                refusal("still running in the worker's server, which zhit does not kill to cancel a broadcast")
            }
            State::Running => {
                if let Some(stream) = &mut entry.stream {
                    stream.on_stop();
                }
                out.push(Action::Stop(id));
                Answer::default()
            }
            _ if entry.received_at.is_none() => done("not received, and will not start"),
            _ if !entry.has_started => done("dropped before it started"),
            _ if entry.answer.status == Some(Status::Cancelled) => done("stopped"),
            _ => done("already finished"),
        };
        out.push(Action::Send(Answer {
            id,
            member,
            path: cancel.path,
            is_about_cancel: true,
            ..outcome
        }));
        self.run_next(now, out);
    }

    /// Handles output from the command of a streamed broadcast.
    pub fn on_output(&mut self, id: BroadcastId, channel: Channel, bytes: &[u8], out: &mut Vec<Action>) {
        if let Some(entry) = self.find(id)
            && let Some(stream) = &mut entry.stream
        {
            stream.write(channel, bytes);
            let part = stream.next_part();
            entry.send_part(part, out);
        }
    }

    fn find(&mut self, id: BroadcastId) -> Option<&mut Entry> {
        // Most lookups are for the newest entries.
        self.entries.iter_mut().rev().find(|entry| entry.answer.id == id)
    }

    /// Ends the waiting broadcasts whose deadline for starting has passed.
    fn expire(&mut self, now: Moment, out: &mut Vec<Action>) {
        for entry in &mut self.entries {
            if let State::Waiting(ask) = &entry.state
                && let Some(answer) = expired(now, ask)
            {
                entry.end(now, answer, out);
            }
        }
    }

    fn run_next(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.expire(now, out);
        if let Some(next) = self.entries.iter_mut().find(|entry| !entry.has_run())
            && let State::Waiting(ask) = std::mem::replace(&mut next.state, State::Running)
        {
            next.has_started = true;
            if !self.is_prompt {
                next.due_at = now;
            }
            out.push(Action::Run(ask));
        }
    }

    /// Prepares for the worker's exit: the running broadcast may finish, but waiting ones are refused.
    pub fn leave(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.is_leaving = true;
        for entry in &mut self.entries {
            if let State::Waiting(_) = entry.state {
                entry.end(now, refusal(NOT_RUN), out);
            }
        }
    }

    /// Finishes the running broadcast with this answer, and adds the return path to the issuer.
    pub fn on_done(&mut self, now: Moment, answer: Answer, out: &mut Vec<Action>) {
        if let Some(entry) = self.find(answer.id) {
            entry.end(now, answer, out);
        }
        self.run_next(now, out);
    }

    /// Handles the timers that are due.
    pub fn on_tick(&mut self, now: Moment, running: Option<RunningBroadcast>, out: &mut Vec<Action>) {
        // The handler enforces the deadline itself, so only its state shows that the command was told to stop.
        if let Some(running) = running
            && running.state == WorkState::Ending
            && let Some(entry) = self.find(running.id)
            && let Some(stream) = &mut entry.stream
        {
            stream.on_stop();
        }
        // A broadcast can only be waiting while another one is running.
        if running.is_some() {
            self.expire(now, out);
        }
        for entry in self.entries.iter_mut().filter(|entry| entry.due_at <= now) {
            if entry.has_run() {
                entry.drop_output();
                continue;
            }
            entry.due_at = now + self.interval;
            out.push(Action::Send(Answer {
                state: running.map_or(WorkState::Idle, |RunningBroadcast { id, state }| match state {
                    _ if id == entry.answer.id => state,
                    // Rule A2: if the running broadcast hangs, the waiting ones hang, too.
                    WorkState::Stopped | WorkState::Stalled => state,
                    _ => WorkState::Idle,
                }),
                standing: Some(Standing {
                    age_ms: milliseconds(now.since(entry.received_at.unwrap_or(now))),
                    behind: if entry.has_started {
                        None
                    } else {
                        running.map(|running| running.id)
                    },
                    has_ended: false,
                }),
                ..entry.answer.clone()
            }));
        }
    }

    /// When to call [`on_tick`](Self::on_tick) at the latest.
    pub fn next_deadline(&self) -> Option<Moment> {
        let is_due = |entry: &&Entry| !matches!(entry.state, State::OutputDropped { .. });
        self.entries.iter().filter(is_due).map(|entry| entry.due_at).min()
    }

    /// Forgets the oldest finished broadcasts if there are too many. Confirmed ones never displace unconfirmed ones,
    /// whose issuers may still ask again.
    fn make_room(&mut self) {
        if is_planted(Bug::CrowdedOut) {
            return self.forget_oldest(Entry::has_run);
        }
        self.forget_oldest(|entry| entry.is_confirmed);
        self.forget_oldest(|entry| entry.has_run() && !entry.is_confirmed);
    }

    /// Leaves room for one more entry of this kind.
    fn forget_oldest(&mut self, is_of_kind: fn(&Entry) -> bool) {
        let mut count = self.entries.iter().filter(|entry| is_of_kind(entry)).count();
        while count >= self.retention.remembered_max
            && let Some(oldest) = self.entries.iter().position(is_of_kind)
        {
            self.entries.remove(oldest);
            count -= 1;
        }
    }
}

/// Returns the answer to send if it is too late to start the request (rule B6).
pub fn expired(now: Moment, ask: &Ask) -> Option<Answer> {
    let is_late = ask.start_before.is_some_and(|end| now.as_micros() >= end) && !is_planted(Bug::StartsAfterDeadline);
    is_late.then(|| Answer {
        id: ask.id,
        status: Some(Status::Deadline),
        ..refusal(EXPIRED)
    })
}

fn refusal(why: impl Into<String>) -> Answer {
    Answer {
        status: Some(Status::Refused),
        note: why.into(),
        ..Answer::default()
    }
}

#[cfg(test)]
mod tests;
