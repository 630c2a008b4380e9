//! Writes a client's request to a co-process, and reads its reply.

use bytes::Bytes;
use humantime::format_duration;
use zhit_core::protocol::message::Channel;
use zhit_core::protocol::{Moment, Status};
use zhit_core::slot::Reply;

use super::hidden::Purpose;
use super::{BROKEN_FRAMING, Coprocess, Phase, Reason};
use crate::layout::{Ends, Framing, has_several_lines};
use crate::worker::handler::Remark;
use crate::worker::handler::framing::Decoded;
use crate::worker::handler::notes::excerpt;
use crate::worker::handler::running::TurnResult;
use crate::worker::handler::sent::{HINT_AFTER, SentRequest, reply_for};

/// Whether Node, Java and .NET would read this line as several.
fn has_inner_carriage_return(request: &[u8]) -> bool {
    let line = request.trim_suffix(b"\n");
    line.trim_suffix(b"\r").contains(&b'\r')
}

impl Coprocess {
    /// Frames the arriving request once it is complete, or fails it at its deadline.
    pub(super) fn frame_request(&mut self, now: Moment) {
        let Phase::Receiving(request) = &mut self.phase else {
            return;
        };
        if request.timeout_at.is_some_and(|at| at <= now) {
            let limit = format_duration(self.process.timeout.unwrap_or_default());
            let note = format!("the deadline of {limit} passed before the whole request arrived");
            return self.reply(now, (Status::Deadline, note));
        }
        // Even a request that is already too long is read to its end, because an early refusal would kill the commands
        // that feed it, as in `tee copy | zhit client`.
        if !request.is_complete {
            return;
        }
        let seq = request.seq;
        let timeout_at = request.timeout_at;
        let Some(body) = request.body.take() else {
            let note = format!(
                "the request is longer than {} bytes, the limit for an interactive program; raise frame_max in the layout",
                self.frame_max
            );
            return self.reply(now, (Status::Refused, note));
        };
        // Without an end command, the program may answer each line, and only the first answer would count as the reply.
        if matches!(&self.framing, Ends::Marked(marks) if marks.request_end.is_none()) && has_several_lines(&body) {
            let note = format!(
                "cannot send several lines to {}: its reply would stop at the first --reply-end; send each line separately with zhit \
                 client --lines, or give the worker --request-end '' if the program answers only once",
                self.process.name
            );
            return self.reply(now, (Status::Refused, note));
        }
        if self.framing == Ends::Framed(Framing::Lines) && has_inner_carriage_return(&body) {
            self.history.note(Reason::CarriageReturn);
        }
        match SentRequest::new(now, &self.framing, seq, body) {
            Ok(sent) => {
                self.process.timeout_at = timeout_at;
                self.phase = Phase::Replying(sent, None);
            }
            Err(why) => self.reply(now, (Status::Refused, why)),
        }
    }

    /// Writes the request once all hidden requests have been answered on both stdout and stderr. Returns whether it
    /// did.
    pub(super) fn write_request(&mut self) -> bool {
        let Phase::Replying(sent, _) = &mut self.phase else {
            return false;
        };
        let is_written = self.hidden.is_empty() && sent.write(&mut self.process);
        if is_written {
            self.has_stderr = false;
            self.evidence.on_request();
            self.history.on_request();
        }
        is_written
    }

    /// Handles the process's stdout.
    pub(super) fn on_stdout(&mut self, now: Moment, mut bytes: Bytes, done: &mut TurnResult) {
        while let Phase::Replying(sent, interruption) = &mut self.phase
            && sent.was_read_by(&self.process)
        {
            let interruption = *interruption;
            match sent.decode(&mut bytes) {
                Ok(None) => return,
                Ok(Some(Decoded::Body(body))) => done.output.push((Channel::Body, body)),
                // The request was stopped, so its result is the reason for the stop.
                _ if self.process.is_stopping() => return,
                Ok(Some(Decoded::End(status))) => {
                    self.process.count_unread();
                    match interruption {
                        Some(interruption) => self.on_interrupted_reply(now, interruption),
                        None => self.on_reply(now, status),
                    }
                }
                Err(what) => {
                    let name = &self.process.name;
                    let summary = format!("{name} sent an invalid reply, which the worker's log quotes");
                    let why = self.without_foreign_output(now, format!("{name} replied with {what}"), summary);
                    self.kill(now, why);
                }
            }
        }
        self.hidden.on_stdout(&mut bytes, &mut self.process);
        if let Phase::Retiring { .. } = self.phase {
            self.evidence.on_farewell(&bytes);
        }
        if !bytes.is_empty() {
            self.on_stray_output(now, &bytes);
        }
    }

    fn on_reply(&mut self, now: Moment, status: i64) {
        let reported = self.process.reported.failure.take();
        let reply = match (reported, &self.framing) {
            (Some((code, message)), Ends::Marked(_)) => (Status::Exit(code), message),
            _ => reply_for(&self.process.name, status),
        };
        self.reply(now, reply);
    }

    /// Turns a successful reply into a failure if the program wrote to stderr, and that counts.
    pub(super) fn judge_stderr(&self, reply: Reply) -> Reply {
        let on_stderr = self.lifecycle.on_stderr;
        if !(on_stderr.fails() && self.has_stderr && reply.0.is_ok()) {
            return reply;
        }
        let note = format!("{} wrote to stderr{}", self.process.name, on_stderr.advice());
        (Status::Exit(1), note)
    }

    /// Handles unsolicited output on stdout.
    fn on_stray_output(&mut self, now: Moment, bytes: &[u8]) {
        self.history.on_stray_output("stdout", bytes);
        if matches!(
            self.phase,
            Phase::Reusable | Phase::Sparing(_) | Phase::Retiring { .. } | Phase::Dying(..) | Phase::NotStarted { .. }
        ) {
            return;
        }
        // A program that is stopped while it starts may still print its banner or a farewell, and keeps its grace
        // period.
        let is_starting = matches!(&self.phase, Phase::Replying(sent, _) if !sent.is_written());
        if is_starting && self.process.is_stopping() {
            return;
        }
        let name = &self.process.name;
        let quoting = format!("{name} wrote {}", excerpt(bytes));
        let wrote = self.without_foreign_output(now, quoting, format!("{name} wrote output (see the worker's log)"));
        let advice = self.advice_on_stray_output();
        match &mut self.phase {
            // Only a mark proves that the earlier output was the reply, and all of it.
            Phase::ReadingRest(reply, _) if reply.0.is_ok() && !self.framing.has_mark() => {
                let note = format!("{wrote} after its reply, so the reply cannot be trusted{advice}");
                *reply = (Status::Exit(BROKEN_FRAMING), note);
            }
            // The request keeps its result. Warn the client now, because if this is the Hit's last request, it would
            // never learn why the process was killed.
            Phase::ReadingRest(..) => self.remarks.push(Remark::warning(format!(
                "{wrote} after its reply, and zhit dropped it{advice}"
            ))),
            _ => {}
        }
        self.kill(
            now,
            format!("{wrote} without a request, so its replies cannot be trusted{advice}"),
        );
    }

    fn advice_on_stray_output(&self) -> &'static str {
        let is_early = !self.history.has_replied();
        match &self.framing {
            Ends::Marked(marks) if is_early && !marks.has_mark() && self.lifecycle.init.is_none() => {
                "; if this is a banner, discard it with --init and any request; if it is a prompt, turn it off"
            }
            Ends::Marked(_) => "; if this is a prompt, turn it off",
            Ends::Framed(_) if is_early => {
                "; if this is a banner, turn it off, or replace --framing with --reply-end and discard it with --init"
            }
            Ends::Framed(Framing::Lines) => {
                "; for replies of several lines, use --request-end instead of --framing lines"
            }
            Ends::Framed(_) => "; send other output to stderr",
        }
    }

    /// Ends the request with this reply as soon as the process has read all of it.
    pub(super) fn reply(&mut self, now: Moment, reply: Reply) {
        self.process.timeout_at = None;
        self.history.on_reply(reply.0);
        self.phase = Phase::ReadingRest(reply, now + self.process.grace);
    }

    /// With a pipe framing, `fail` on file descriptor 3 replaces the reply.
    pub(super) fn end_request_on_failure(&mut self, now: Moment) {
        let has_request = matches!(self.phase, Phase::Receiving(_) | Phase::Replying(..));
        if !has_request || self.process.is_stopping() || !matches!(self.framing, Ends::Framed(_)) {
            return;
        }
        if let Some((code, message)) = self.process.reported.failure.take() {
            self.process.drop_reply();
            self.process.count_unread();
            self.reply(now, (Status::Exit(code), message));
        }
    }

    /// Kills a process that replied early and then stopped reading its request.
    pub(super) fn await_rest_of_request(&mut self, now: Moment, has_taken_input: bool) {
        let Phase::ReadingRest(_, until) = &mut self.phase else {
            return;
        };
        if has_taken_input {
            *until = now + self.process.grace;
        } else if *until <= now && !self.has_read_rest() {
            let name = &self.process.name;
            let grace = format_duration(self.process.grace);
            self.kill(
                now,
                format!("{name} replied before reading the whole request, then stopped reading for {grace}"),
            );
        }
    }

    /// Explains, at most once per request, why the reply may be missing.
    pub(super) fn hint_if_overdue(&mut self, now: Moment) {
        let Phase::Replying(sent, None) = &mut self.phase else {
            return;
        };
        if sent.hint_at.take_if(|at| *at <= now).is_none() {
            return;
        }
        let hint = if sent.is_written() {
            sent.hint(&self.process)
        } else {
            self.hidden.hint(&self.process)
        };
        // If the program has answered the end command at start-up, the marks are not the cause.
        if hint.is_some()
            && let Ends::Marked(marks) = &self.framing
            && (self.hidden.has(Purpose::Greeting) || !marks.has_mark())
            && let Some(advice) = marks.escape_hint()
        {
            self.remarks.push_advice(Remark::hint(advice));
        }
        match hint {
            // The program may only be slow to start, for example behind ssh.
            Some(hint) if !sent.is_written() && !self.process.waits_for_input() => {
                self.remarks.push_advice(Remark::hint(hint));
            }
            Some(hint) => self.remarks.push(Remark::hint(hint)),
            None => sent.hint_at = Some(now + HINT_AFTER),
        }
    }

    /// Output that was read but not forwarded yet. Room must stay reserved for it.
    pub(super) fn held(&self) -> &[u8] {
        match &self.phase {
            Phase::Replying(sent, _) => sent.held(),
            _ => &[],
        }
    }

    /// Whether the request has a result and the process has since read all of it.
    pub(super) fn has_read_rest(&self) -> bool {
        matches!(self.phase, Phase::ReadingRest(..)) && self.process.is_running() && self.process.stdin.wants_more()
    }
}
