//! Interrupts, stops and kills a co-process, and reports the end of its request.

use std::time::Duration;

use humantime::format_duration;
use tracing::warn;
use zhit_core::protocol::{Moment, Status};
use zhit_core::slot::{End, NextHandler, Reply};

use super::hidden::{Failure, Purpose};
use super::{BROKEN_FRAMING, Coprocess, Interruption, Phase, Reason};
use crate::layout::Ends;
use crate::os::flood::may_log_line;
use crate::worker::handler::leader::Exit;
use crate::worker::handler::running::RunningHandler as _;
use crate::worker::handler::sent::SentRequest;

impl Coprocess {
    /// Interrupts the running request without stopping the process, if `--interrupt` allows it. Returns whether it did.
    pub(super) fn interrupt(&mut self, now: Moment, why: Status) -> bool {
        let Phase::Replying(sent, interruption) = &mut self.phase else {
            return false;
        };
        if !self.lifecycle.interrupts || self.process.is_stopping() {
            return false;
        }
        if !sent.is_written() {
            // The program has not seen this request yet. Spare it only if it is recovering from an interrupt, because a
            // program that is stuck at start-up has no state worth keeping.
            let is_recovering = self.hidden.has(Purpose::Recovery);
            if is_recovering {
                self.reply(
                    now,
                    self.interrupted_reply(why, "it was still recovering from an interrupt"),
                );
            }
            return is_recovering;
        }
        if interruption.is_none() {
            let stop_at = now + self.process.grace;
            *interruption = Some(Interruption {
                why,
                stop_at,
                is_final: false,
            });
            self.process.timeout_at = None;
            self.process.interrupt();
        }
        true
    }

    /// Interrupts a request whose caller has left, because some programs clean up only at SIGINT. SIGTERM follows after
    /// the reply or the grace period. Returns whether `--interrupt` allows this.
    pub(super) fn interrupt_finally(&mut self, now: Moment) -> bool {
        let has_request = matches!(&self.phase, Phase::Replying(sent, _) if sent.is_written());
        if has_request
            && self.interrupt(now, Status::Cancelled)
            && let Phase::Replying(_, Some(interruption)) = &mut self.phase
        {
            interruption.is_final = true;
            return true;
        }
        false
    }

    /// Interrupts the request at its deadline, and stops a process that has not recovered in time.
    pub(super) fn enforce_interrupts(&mut self, now: Moment) {
        if self.process.timeout_at.is_some_and(|at| at <= now) && !self.spare(Status::Deadline) {
            // If the request cannot be interrupted, `HandlerProcess` enforces the deadline by stopping the process.
            self.interrupt(now, Status::Deadline);
        }
        if let Phase::Replying(_, Some(Interruption { why, stop_at, .. })) = self.phase
            && stop_at <= now
        {
            self.process.stop(now, why, self.process.grace);
        }
    }

    /// Handles the end of the reply to an interrupted request.
    pub(super) fn on_interrupted_reply(&mut self, now: Moment, interruption: Interruption) {
        let reply = self.interrupted_reply(interruption.why, "interrupted");
        if interruption.is_final {
            let why = format!(
                "zhit stopped {}, because its caller left during a request",
                self.process.name
            );
            self.phase = Phase::Dying(why, Some(reply));
            return self.process.stop(now, interruption.why, self.process.grace);
        }
        self.reply(now, reply);
        let Ends::Marked(marks) = &self.framing else { return };
        match SentRequest::mark_alone(marks) {
            Ok(sent) => self
                .hidden
                .push(Purpose::Recovery, sent, Some(now + self.process.grace)),
            Err(why) => self.kill(now, why),
        }
    }

    pub(super) fn interrupted_reply(&self, why: Status, outcome: &str) -> Reply {
        let cause = match (why, self.process.timeout) {
            (Status::Deadline, Some(limit)) => format!("deadline of {} passed", format_duration(limit)),
            _ => why.to_string(),
        };
        (why, format!("{}: {cause}; {outcome}", self.process.name))
    }

    pub(super) fn on_hidden_failure(&mut self, now: Moment, failure: Failure) {
        let Failure {
            purpose,
            is_overdue,
            summary,
            cause,
            last_words,
        } = failure;
        match purpose {
            Purpose::Greeting if is_overdue => self.kill(now, cause),
            // The process has exited, which ends the request in the usual way.
            Purpose::Greeting => {
                self.last_words = last_words;
                self.has_exited_at_start = self.process.exit().is_some() && self.memory_note().is_none();
            }
            Purpose::Init => {
                let cause = format!("cannot start the program, because --init failed: {cause}");
                if may_log_line(now) {
                    warn!("{cause}");
                }
                let has_request = !matches!(self.phase, Phase::Idle | Phase::Reusable);
                self.phase = Phase::NotStarted {
                    summary: format!(
                        "cannot start the program, because --init failed: {summary}; see the worker's log; the next request tries again"
                    ),
                    cause,
                    has_request,
                };
                self.process.stop(now, Status::Cancelled, Duration::ZERO);
            }
            Purpose::Reset => {
                self.history.note(Reason::ResetFailed(cause));
                if is_overdue {
                    // A program that is stuck in `--reset` would not notice its stdin closing, so stop it with a
                    // signal.
                    self.process.stop(now, Status::Cancelled, self.process.grace);
                }
            }
            Purpose::Recovery => {
                let cause = self.without_foreign_output(now, cause, summary);
                self.kill(now, format!("after an interrupt, {cause}"));
            }
        }
    }

    /// Returns the text that quotes the program's output, unless that output may belong to an earlier Hit. In that
    /// case, logs it and returns the summary.
    pub(super) fn without_foreign_output(&self, now: Moment, quoting: String, summary: String) -> String {
        if !self.history.has_earlier_hits() || quoting == summary {
            return quoting;
        }
        if may_log_line(now) {
            warn!("{quoting}");
        }
        summary
    }

    /// Kills the process, because its output can no longer be trusted.
    pub(super) fn kill(&mut self, now: Moment, why: String) {
        let reply = match std::mem::replace(&mut self.phase, Phase::Idle) {
            Phase::Receiving(_) | Phase::Replying(..) => Some((Status::Exit(BROKEN_FRAMING), why.clone())),
            Phase::ReadingRest(reply, _) | Phase::Sparing(reply) => Some(reply),
            Phase::Idle | Phase::Reusable | Phase::Retiring { .. } | Phase::Dying(..) | Phase::NotStarted { .. } => {
                None
            }
        };
        self.phase = Phase::Dying(why, reply);
        self.process.stop(now, Status::Cancelled, Duration::ZERO);
    }

    /// How long the process, and others that hold its output, may run after the end of its input.
    pub(super) fn exit_wait(&self) -> Duration {
        self.lifecycle.exit_wait.unwrap_or(self.process.grace)
    }

    /// Lets a process that is no longer needed exit by itself.
    pub(super) fn begin_exit_wait(&mut self, now: Moment) {
        if let Phase::Idle | Phase::Reusable = self.phase {
            self.hidden.clear();
            self.process.writers_wait = self.exit_wait();
            self.phase = Phase::Retiring {
                close_at: Some(now + self.close_after),
                stop_at: now + self.exit_wait(),
            };
        }
    }

    pub(super) fn enforce_exit_wait(&mut self, now: Moment) {
        let Phase::Retiring { close_at, stop_at } = &mut self.phase else {
            return;
        };
        if close_at.take_if(|at| *at <= now).is_some() {
            self.process.stdin.close();
            if self.process.is_running() {
                self.evidence.on_end_of_input();
            }
        }
        if *stop_at <= now {
            self.process.stop(now, Status::Cancelled, self.process.grace);
        }
    }

    /// Reports whether the request, the process or both have ended.
    pub(super) fn end(&mut self, now: Moment) -> Option<End> {
        if let Phase::Sparing(reply) = &self.phase {
            let end = End {
                reply: Some(reply.clone()),
                next: NextHandler::Nothing(format!("{} was still starting", self.process.name)),
            };
            self.phase = Phase::Reusable;
            return Some(end);
        }
        let exit = self.process.exit();
        if exit.is_none() && (!self.has_read_rest() || self.process.has_unread()) {
            return None;
        }
        if let Phase::NotStarted { cause, has_request, .. } = &self.phase {
            // No request has run, so the Hit's next request may try to start the program again.
            let reply = has_request.then(|| (Status::NotStarted, cause.clone()));
            return Some(End {
                reply,
                next: NextHandler::New,
            });
        }
        if let Some(exit) = exit {
            self.judge_exit(now, exit);
        }
        let phase = std::mem::replace(&mut self.phase, Phase::Idle);
        let why = exit.map(|exit| self.describe_exit(exit));
        let (reply, why) = match (phase, exit) {
            (Phase::Dying(why, reply), _) => (reply, Some(why)),
            (Phase::ReadingRest(reply, _), _) => (Some(reply), why),
            (Phase::Replying(_, Some(interruption)), Some(exit)) if !self.process.is_stopping() => {
                let outcome = format!("interrupted, and {}", self.describe_exit(exit));
                (Some(self.interrupted_reply(interruption.why, &outcome)), why)
            }
            (Phase::Receiving(_) | Phase::Replying(..), Some(exit)) => (Some(self.reply_after_exit(exit)), why),
            _ => (None, why),
        };
        let reply = reply.map(|reply| self.judge_stderr(reply));
        let next = why.map_or(NextHandler::Same, NextHandler::Nothing);
        Some(End { reply, next })
    }

    pub(super) fn describe_exit(&self, exit: Exit) -> String {
        let ended = || format!("{} ended ({})", self.process.name, exit.status.as_exit());
        self.process.memory_note(exit).unwrap_or_else(ended)
    }

    /// The result of a request whose process exited without replying.
    fn reply_after_exit(&self, exit: Exit) -> Reply {
        let (status, note) = match self.process.reply_for(exit) {
            (Status::Ok, _) => {
                let note = format!("{} ended (exit 0) before it had replied", self.process.name);
                (Status::Exit(BROKEN_FRAMING), note)
            }
            reply => reply,
        };
        match &self.last_words {
            Some(line) => (status, format!("{note}; its last output was {line}")),
            None => (status, note),
        }
    }
}
