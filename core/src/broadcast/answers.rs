//! The broadcasts that a worker has received. Each runs once, and its answer is stored until the issuer has confirmed
//! it (rule B2). Pure.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

use crate::protocol::ids::{BroadcastId, Member, Peer, Side};
use crate::protocol::limits::{ANSWER_KEPT_FOR, BROADCASTS_PENDING_MAX, BROADCASTS_REMEMBERED_MAX};
use crate::protocol::message::{Answer, Ask, WorkState};
use crate::protocol::mutation::{Rule, is_off};
use crate::protocol::{Moment, Status};

/// The answer to broadcasts that an exiting worker has not started.
const NOT_RUN: &str = "the worker is exiting, and did not run this broadcast";

/// The answer of a private pool to other hosts. Only brokers of release 0.2.0 forward their broadcasts to it.
/// Needed by: workers below a broker of 0.2.0.
const PRIVATE: &str = "this pool serves only its own host";

/// An action for the control thread.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send this to the broker.
    Send(Answer),
    /// Run this broadcast. No other runs.
    Run(Ask),
}

#[derive(Debug)]
enum State {
    /// Waits for earlier broadcasts.
    Waiting(Ask),
    Running,
    /// Has run. The answer is stored until the issuer confirms it, or [`ANSWER_KEPT_FOR`] is over.
    Answered,
    /// Has run, and the answer is dropped. The entry stays, because an issuer that was stopped may ask again at any
    /// time.
    AnswerDropped,
}

#[derive(Debug)]
struct Entry {
    state: State,
    /// The answer, or the part of it that is known before the broadcast has run.
    answer: Answer,
    /// When to report that the broadcast is still at work; after the answer, when to drop that.
    due_at: Moment,
}

impl Entry {
    const fn has_run(&self) -> bool {
        matches!(self.state, State::Answered | State::AnswerDropped)
    }

    /// Stores and sends the answer.
    fn end(&mut self, now: Moment, answer: Answer, out: &mut Vec<Action>) {
        let Answer { id, member, path, .. } = std::mem::take(&mut self.answer);
        self.answer = Answer {
            id,
            member,
            path,
            ..answer
        };
        (self.state, self.due_at) = (State::Answered, now + ANSWER_KEPT_FOR);
        out.push(Action::Send(self.answer.clone()));
    }

    /// Drops the answer, because the issuer has confirmed it or has not asked for it in time.
    fn drop_answer(&mut self) {
        if let State::Answered = self.state {
            self.state = State::AnswerDropped;
            self.answer.body = Bytes::new();
        }
    }
}

/// The state machine.
#[derive(Debug)]
pub struct Broadcasts {
    me: Member,
    interval: Duration,
    /// Answers are ready in the same turn, so no earlier message is needed.
    is_prompt: bool,
    /// In the order of their arrival, in which they also run.
    entries: VecDeque<Entry>,
    is_leaving: bool,
    is_private: bool,
}

impl Broadcasts {
    /// The broadcasts of this worker. Unless it `is_prompt`, it reports each interval that it is still at work.
    pub const fn new(me: Member, interval: Duration, is_prompt: bool) -> Self {
        Self {
            me,
            interval,
            is_prompt,
            entries: VecDeque::new(),
            is_leaving: false,
            is_private: false,
        }
    }

    /// Sets whether to refuse the broadcasts of other hosts.
    #[must_use]
    pub const fn private(mut self, is_private: bool) -> Self {
        self.is_private = is_private;
        self
    }

    /// Whether no broadcast runs or waits.
    pub fn is_idle(&self) -> bool {
        self.entries.iter().all(Entry::has_run)
    }

    /// Handles ASK: a new broadcast, a repeated one, or the confirmation of its answer. If the answer is not ready, the
    /// next tick reports that the broadcast is at work.
    pub fn on_ask(&mut self, now: Moment, ask: Ask, out: &mut Vec<Action>) {
        if !ask.members.contains(&self.me) {
            // The message is for an earlier or later worker of the same number.
            return;
        }
        let is_local = Peer::from_path(&ask.path).is_some_and(|issuer| issuer.side() == Side::Local);
        if self.is_private && !is_local {
            let answer = Answer {
                id: ask.id,
                member: self.me,
                path: ask.path,
                ..refusal(PRIVATE)
            };
            return out.extend((!ask.is_confirmation).then_some(Action::Send(answer)));
        }
        let entry = self.find(ask.id);
        if ask.is_confirmation {
            return entry.into_iter().for_each(Entry::drop_answer);
        }
        if let Some(entry) = entry.filter(|_| !is_off(Rule::B2)) {
            entry.answer.path = ask.path;
            match entry.state {
                State::Waiting(_) | State::Running => entry.due_at = now,
                State::Answered => out.push(Action::Send(entry.answer.clone())),
                State::AnswerDropped => {
                    entry.end(now, refusal("it has run, but its answer is not stored any more"), out);
                }
            }
            return;
        }
        let mut new = Entry {
            answer: Answer {
                id: ask.id,
                member: self.me,
                path: ask.path.clone(),
                ..Answer::default()
            },
            state: State::Waiting(ask),
            due_at: if self.is_prompt { now + self.interval } else { now },
        };
        if self.is_leaving && !self.is_prompt {
            return new.end(now, refusal(NOT_RUN), out);
        }
        if self.entries.iter().filter(|entry| !entry.has_run()).count() >= BROADCASTS_PENDING_MAX {
            let note = format!("{BROADCASTS_PENDING_MAX} broadcasts are waiting on this worker; try again later");
            return new.end(now, refusal(note), out);
        }
        self.make_room();
        self.entries.push_back(new);
        self.run_next(out);
    }

    fn find(&mut self, id: BroadcastId) -> Option<&mut Entry> {
        // Most questions are about the newest ones.
        self.entries.iter_mut().rev().find(|entry| entry.answer.id == id)
    }

    fn run_next(&mut self, out: &mut Vec<Action>) {
        if let Some(next) = self.entries.iter_mut().find(|entry| !entry.has_run())
            && let State::Waiting(ask) = std::mem::replace(&mut next.state, State::Running)
        {
            out.push(Action::Run(ask));
        }
    }

    /// The worker exits: the running broadcast may finish, and the waiting ones are refused.
    pub fn leave(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.is_leaving = true;
        for entry in &mut self.entries {
            if let State::Waiting(_) = entry.state {
                entry.end(now, refusal(NOT_RUN), out);
            }
        }
    }

    /// The running broadcast has ended with this answer. The way back to the issuer is added here.
    pub fn on_done(&mut self, now: Moment, answer: Answer, out: &mut Vec<Action>) {
        if let Some(entry) = self.find(answer.id) {
            entry.end(now, answer, out);
        }
        self.run_next(out);
    }

    /// Does what is due at this time. `state`: the running broadcast, and what its handler does.
    pub fn on_tick(&mut self, now: Moment, state: Option<(BroadcastId, WorkState)>, out: &mut Vec<Action>) {
        for entry in self.entries.iter_mut().filter(|entry| entry.due_at <= now) {
            if entry.has_run() {
                entry.drop_answer();
                continue;
            }
            entry.due_at = now + self.interval;
            out.push(Action::Send(Answer {
                state: state.map_or(WorkState::Idle, |(running, state)| match state {
                    _ if running == entry.answer.id => state,
                    // Rule A2: if the running broadcast hangs, the waiting ones hang, too.
                    WorkState::Stopped | WorkState::Stalled => state,
                    _ => WorkState::Idle,
                }),
                ..entry.answer.clone()
            }));
        }
    }

    /// When to call [`on_tick`](Self::on_tick) at the latest.
    pub fn next_deadline(&self) -> Option<Moment> {
        let is_due = |entry: &&Entry| !matches!(entry.state, State::AnswerDropped);
        self.entries.iter().filter(is_due).map(|entry| entry.due_at).min()
    }

    /// Forgets the oldest answered broadcasts if there are too many.
    fn make_room(&mut self) {
        while self.entries.len() >= BROADCASTS_REMEMBERED_MAX
            && let Some(at) = self.entries.iter().position(Entry::has_run)
        {
            self.entries.remove(at);
        }
    }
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
