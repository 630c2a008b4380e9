//! A worker's record of one broadcast, and the messages that it sends to the issuer.

use std::time::Duration;

use super::{Action, Retention};
use crate::broadcast::stream::{Limits, OutgoingPart, Sender};
use crate::protocol::ids::WorkerInstance;
use crate::protocol::message::{Answer, Ask, Cancel, Standing};
use crate::protocol::mutation::{Bug, is_planted};
use crate::protocol::{Moment, Status};

#[derive(Debug)]
pub(super) enum State {
    /// Queued behind earlier broadcasts.
    Waiting(Ask),
    Running,
    /// Finished. The output is stored until the issuer confirms the answer, or has not asked for too long.
    Answered,
    /// Finished, and only the result is left. The entry is kept because an issuer that was stopped may ask again at any
    /// time.
    OutputDropped {
        /// Where stdout and stderr ended, counted as in a pull. `None` if no output was waiting for the issuer.
        unread_until: Option<[u32; 2]>,
    },
}

#[derive(Debug)]
pub(super) struct Entry {
    pub(super) state: State,
    /// The answer, or the part of it that is known before the broadcast has run.
    pub(super) answer: Answer,
    /// When to send the next progress report or, once there is an answer, when to drop its output.
    pub(super) due_at: Moment,
    /// `None` if the broadcast was cancelled before its request arrived.
    pub(super) received_at: Option<Moment>,
    pub(super) has_started: bool,
    /// Set once the issuer has received the answer.
    pub(super) is_confirmed: bool,
    pub(super) stream: Option<Box<Sender>>,
    output_kept_for: Duration,
}

impl Entry {
    pub(super) fn new(now: Moment, member: WorkerInstance, ask: Ask, limits: Limits, retention: Retention) -> Self {
        let limits = ask.reply_max.is_none().then_some(limits);
        Self {
            answer: Answer {
                id: ask.id,
                member,
                path: ask.path.clone(),
                ..Answer::default()
            },
            due_at: now,
            received_at: Some(now),
            has_started: false,
            is_confirmed: false,
            output_kept_for: retention.output_kept_for,
            stream: ask.pull.map(|pull| Box::new(Sender::new(now, pull, limits))),
            state: State::Waiting(ask),
        }
    }

    /// The record of a broadcast that was cancelled before its request arrived. A late request receives `answer`.
    pub(super) fn cancelled(
        now: Moment,
        member: WorkerInstance,
        cancel: &Cancel,
        answer: Answer,
        retention: Retention,
    ) -> Self {
        Self {
            state: State::Answered,
            answer: Answer {
                id: cancel.id,
                member,
                path: cancel.path.clone(),
                ..answer
            },
            due_at: now + retention.output_kept_for,
            received_at: None,
            has_started: false,
            is_confirmed: false,
            output_kept_for: retention.output_kept_for,
            stream: None,
        }
    }

    pub(super) const fn has_run(&self) -> bool {
        matches!(self.state, State::Answered | State::OutputDropped { .. })
    }

    pub(super) fn is_delivered(&self) -> bool {
        self.stream.as_deref().is_none_or(Sender::is_delivered)
    }

    /// Adds the return path to the issuer.
    fn address(&self, answer: Answer) -> Answer {
        Answer {
            id: self.answer.id,
            member: self.answer.member,
            path: self.answer.path.clone(),
            ..answer
        }
    }

    /// Handles a repeated ASK.
    pub(super) fn on_ask(&mut self, now: Moment, ask: Ask, out: &mut Vec<Action>) {
        self.answer.path = ask.path;
        if let (Some(stream), Some(pull)) = (&mut self.stream, ask.pull) {
            if ask.reply_max.is_some() {
                stream.limit_like_a_reply();
            }
            let part = stream.on_pull(now, pull);
            self.send_part(part, out);
        }
        match self.state {
            State::Waiting(_) | State::Running if self.stream.is_some() => {}
            State::Waiting(_) | State::Running => self.due_at = now,
            State::Answered => self.send_answer(now, out),
            State::OutputDropped { unread_until } => {
                // The last part of a stream may have reached the issuer while it slept.
                let received = ask.pull.map(|pull| pull.received);
                let is_complete = unread_until.is_none() || unread_until == received;
                if (is_complete && !is_planted(Bug::ForgottenStatus)) || is_planted(Bug::UntoldDrop) {
                    self.send_answer(now, out);
                } else {
                    out.push(Action::Send(self.answer_without_output()));
                }
            }
        }
    }

    /// The answer for an issuer that has come back too late for the output.
    fn answer_without_output(&self) -> Answer {
        let mut answer = self.answer.clone();
        let seconds = self.output_kept_for.as_secs();
        let loss = format!("its unread output was dropped, because the reader was gone for {seconds} seconds");
        add_loss(&mut answer, loss);
        // The replies of all servers are gone, so the worker fails as a whole.
        if let Some(servers) = &mut answer.failed_servers {
            servers.clear();
        }
        answer
    }

    pub(super) fn send_part(&self, part: Option<OutgoingPart>, out: &mut Vec<Action>) {
        let Some(OutgoingPart { header, body }) = part else {
            return;
        };
        out.push(Action::Send(self.address(Answer {
            part: Some(header),
            body,
            ..Answer::default()
        })));
    }

    /// Stores the answer, and sends it unless streamed output must be delivered first.
    pub(super) fn end(&mut self, now: Moment, answer: Answer, out: &mut Vec<Action>) {
        self.answer = self.address(answer);
        self.state = State::Answered;
        if let Some(stream) = &mut self.stream {
            stream.finish(&self.answer.body);
            if let Some(loss) = stream.loss() {
                add_loss(&mut self.answer, loss);
            }
            let part = stream.next_part();
            self.send_part(part, out);
        }
        if !self.is_delivered() {
            // The broker must stop listing the broadcast, even if the issuer is gone.
            let standing = Some(Standing {
                has_ended: true,
                ..Standing::default()
            });
            out.push(Action::Send(self.address(Answer {
                standing,
                ..Answer::default()
            })));
        }
        self.send_answer(now, out);
    }

    fn send_answer(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.due_at = now + self.output_kept_for;
        if self.is_delivered() {
            let mut answer = self.answer.clone();
            if self.stream.is_some() {
                answer.body.clear();
            }
            out.push(Action::Send(answer));
        }
    }

    pub(super) fn on_confirmed(&mut self) {
        self.is_confirmed = self.has_run();
        self.drop_output();
    }

    /// Drops the output, because the issuer has confirmed the answer or has not asked for it in time.
    pub(super) fn drop_output(&mut self) {
        let State::Answered = self.state else { return };
        let reply = std::mem::take(&mut self.answer.body);
        let unread_until = match self.stream.take() {
            Some(stream) if stream.is_delivered() => None,
            Some(stream) => Some(stream.end_offsets()),
            None if reply.is_empty() => None,
            None => Some([reply.len() as u32, 0]),
        };
        self.state = State::OutputDropped { unread_until };
    }
}

/// Adds a note about dropped output, and turns the answer into a failure even if the command succeeded (rule B9).
fn add_loss(answer: &mut Answer, loss: String) {
    let is_ok = answer.status == Some(Status::Ok);
    if is_ok {
        answer.status = Some(Status::Refused);
    }
    if is_ok && !answer.is_without_command {
        answer.note = format!("the command succeeded, but {loss}");
    } else if answer.note.is_empty() {
        answer.note = loss;
    } else {
        answer.note = format!("{loss}; {}", answer.note);
    }
}
