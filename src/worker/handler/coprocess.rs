//! A co-process: one process that serves all requests of a Hit, one at a time (`--framing`, `--request-end`).
//!
//! It gets only complete requests, so no part of one stays in the pipe (rule S4). Replies are passed on as they arrive.
//! A request ends with the reply's frame, with `fail` on file descriptor 3, or with the process. If the co-process
//! writes anything between two requests, it is killed: the next output could be mistaken for a reply.
//!
//! An interactive program first gets the end command alone, and whatever it prints before that mark is its banner. Its requests end only
//! with their mark, even after `fail`.

use std::time::Duration;

use bytes::Bytes;
use humantime::format_duration;
use zhit_core::protocol::message::Channel;
use zhit_core::protocol::time::earliest;
use zhit_core::protocol::{Moment, Status};
use zhit_core::slot::{End, Next, Reply};

use super::framing::Decoded;
use super::leader::Exit;
use super::notes::excerpt;
use super::process::Process;
use super::running::{RequestContext, RunningHandler, TurnResult};
use super::scanner::Scanner;
use super::sent::{SentRequest, reply_for};
use crate::layout::{Ends, Framing, Handler};
use crate::net::Poll;
use crate::os::{random_key, start_ticks};

/// How long a co-process may run after its Hit and after the end of its input.
const END_OF_INPUT_PATIENCE: Duration = Duration::from_secs(1);

/// When to end the input of a warm co-process after its Hit. An interpreter that exits needs the processor for tens of
/// milliseconds, in which the client that got the last reply needs it, too.
const CLOSE_AFTER: Duration = Duration::from_millis(3);

/// The exit code of a request whose co-process broke its framing (`EX_PROTOCOL` in sysexits.h).
const BROKEN_FRAMING: u8 = 76;

/// A co-process.
pub struct Coprocess {
    process: Process,
    /// Start time in clock ticks since boot; 0 if unknown.
    pub started_at: u64,
    framing: Ends,
    /// Finds the end of the banner; `None`: it has ended, or cannot be told from a reply.
    banner: Option<Scanner>,
    /// Whether the process has written to stderr since it got its last request.
    has_stderr: bool,
    frame_max: usize,
    close_after: Duration,
    phase: Phase,
    /// Bytes of the request that were taken since the last turn.
    taken: u64,
}

/// The phases of a co-process.
enum Phase {
    /// Waits for a request.
    Idle,
    /// A request is arriving. The co-process gets it when it is complete.
    Receiving(PendingRequest),
    /// The co-process has the request, and replies.
    Replying(SentRequest),
    /// The request has this result, and the co-process reads the rest of it. If it reads nothing until this time, it is
    /// killed.
    ReadingRest(Reply, Moment),
    /// The Hit is over.
    Retiring {
        /// When to close its stdin.
        close_at: Option<Moment>,
        /// When to send SIGTERM if it still runs.
        stop_at: Moment,
    },
    /// It is being killed for this reason. Then its request, if it had one, gets this reply.
    Dying(String, Option<Reply>),
}

/// A request that the co-process has not got yet.
struct PendingRequest {
    seq: u64,
    /// The part that has arrived; `None` if it is too long.
    body: Option<Vec<u8>>,
    is_complete: bool,
    timeout_at: Option<Moment>,
}

impl Coprocess {
    /// Starts a co-process, or returns the reason why that fails. Call this on the slot's thread, because the kernel
    /// kills the process when that thread ends.
    pub fn start(handler: &Handler, context: &RequestContext<'_>, now: Moment) -> Result<Self, String> {
        let Handler::Coprocess {
            ref framing,
            warm,
            frame_max,
            ..
        } = *handler
        else {
            return Err("this handler is not a co-process".to_owned());
        };
        // The number and the deadline belong to single requests.
        let context = RequestContext {
            seq: 0,
            timeout: None,
            ..context.clone()
        };
        let mut process = Process::start(handler, &context, now)?;
        let mut banner = None;
        if let Ends::Marked(marks) = framing
            && marks.has_mark()
        {
            let mut command = Vec::new();
            banner = Some(Scanner::ask(marks, random_key()?.number(), &mut command));
            process.stdin.send(command.into());
        }
        // Only a warm co-process needs this: other ones write their start time themselves. Read it now, because a
        // client waits later.
        let is_ahead = context.hit.is_none();
        let started_at = process.pid().filter(|_| is_ahead).and_then(start_ticks);
        Ok(Self {
            process,
            started_at: started_at.unwrap_or(0),
            framing: framing.clone(),
            banner,
            has_stderr: false,
            frame_max,
            close_after: if warm > 0 { CLOSE_AFTER } else { Duration::ZERO },
            phase: Phase::Idle,
            taken: 0,
        })
    }

    /// Whether a warm co-process can serve a Hit: it runs, and has written nothing but its banner.
    pub fn is_usable(&mut self, now: Moment) -> bool {
        self.turn(now, usize::MAX, &mut TurnResult::default());
        self.process.is_running() && matches!(self.phase, Phase::Idle)
    }

    /// Says that `--kill-memory` has ended the process; `None`: it has not.
    pub fn memory_note(&self) -> Option<String> {
        self.process.memory_note(Exit::KILLED)
    }

    /// Kills the process, because its output can no longer be trusted.
    fn kill(&mut self, now: Moment, why: String) {
        let reply = match std::mem::replace(&mut self.phase, Phase::Idle) {
            Phase::Receiving(_) | Phase::Replying(_) => Some((Status::Exit(BROKEN_FRAMING), why.clone())),
            Phase::ReadingRest(reply, _) => Some(reply),
            Phase::Idle | Phase::Retiring { .. } | Phase::Dying(..) => None,
        };
        self.phase = Phase::Dying(why, reply);
        self.process.stop(now, Status::Cancelled, Duration::ZERO);
    }

    /// Ends the request with this reply as soon as the process has read all of it.
    fn reply(&mut self, now: Moment, reply: Reply) {
        self.process.timeout_at = None;
        self.phase = Phase::ReadingRest(reply, now + self.process.grace);
    }

    /// Frames a complete request, and does what is due at this time.
    fn turn_phase(&mut self, now: Moment) {
        match &mut self.phase {
            Phase::Receiving(request) if request.timeout_at.is_some_and(|at| at <= now) => {
                let limit = format_duration(self.process.timeout.unwrap_or_default());
                let note = format!("the deadline of {limit} passed before the request had arrived completely");
                self.reply(now, (Status::Deadline, note));
            }
            Phase::Receiving(request) if request.is_complete => {
                let framed = match request.body.take() {
                    Some(body) => SentRequest::new(now, &self.framing, request.seq, body),
                    None => Err(format!(
                        "the request is longer than {} bytes, the co-process limit; raise frame_max in the layout",
                        self.frame_max
                    )),
                };
                match framed {
                    Ok(sent) => {
                        self.process.timeout_at = request.timeout_at;
                        self.phase = Phase::Replying(sent);
                    }
                    Err(why) => self.reply(now, (Status::Refused, why)),
                }
            }
            Phase::Retiring { close_at, stop_at } => {
                if close_at.take_if(|at| *at <= now).is_some() {
                    self.process.stdin.close();
                }
                if *stop_at <= now {
                    self.process.stop(now, Status::Cancelled, self.process.grace);
                }
            }
            _ => {}
        }
    }

    /// Writes the request once the banner has ended on both stdout and stderr. Returns whether it did.
    fn write_request(&mut self) -> bool {
        let is_ready = self.banner.is_none() && !self.process.has_unread() && self.process.stdin.wants_more();
        if let Phase::Replying(sent) = &mut self.phase
            && let Some(frame) = sent.unwritten.take_if(|_| is_ready && !self.process.is_stopping())
        {
            self.process.stdin.send(frame);
            self.has_stderr = false;
            return true;
        }
        false
    }

    /// Handles the process's stdout. Returns a warning for the client if output follows a complete reply.
    fn on_output(&mut self, now: Moment, mut bytes: Bytes, done: &mut TurnResult) -> Option<String> {
        while let Some(banner) = &mut self.banner {
            if let Decoded::End(_) = banner.next(&mut bytes)? {
                self.banner = None;
                self.process.count_unread();
            }
        }
        while let Phase::Replying(sent) = &mut self.phase
            && sent.was_read_by(&self.process)
        {
            match sent.decode(&mut bytes).transpose()? {
                Ok(Decoded::Body(body)) => done.output.push((Channel::Body, body)),
                // The request was stopped, and ends with that reason.
                _ if self.process.is_stopping() => return None,
                Ok(Decoded::End(status)) => {
                    self.process.count_unread();
                    let failure = self.take_failure().filter(|_| matches!(self.framing, Ends::Marked(_)));
                    self.reply(now, failure.unwrap_or_else(|| reply_for(&self.process.name, status)));
                }
                Err(what) => self.kill(now, format!("{} replied with {what}", self.process.name)),
            }
        }
        if bytes.is_empty() || matches!(self.phase, Phase::Retiring { .. } | Phase::Dying(..)) {
            return None;
        }
        let advice = match self.framing {
            Ends::Framed(Framing::Lines) => {
                "; for replies of several lines, use --request-end instead of --framing lines"
            }
            Ends::Framed(_) => "",
            Ends::Marked(_) => "; if this is a prompt, turn it off",
        };
        let (name, output) = (&self.process.name, excerpt(&bytes));
        // The request keeps its result. If it is the Hit's last, the client would never learn why the process was killed.
        let warning = matches!(self.phase, Phase::ReadingRest(..))
            .then(|| format!("warning: {name} wrote {output} after its reply, and zhit dropped it{advice}"));
        self.kill(
            now,
            format!("{name} wrote {output} without a request, so its replies cannot be trusted{advice}"),
        );
        warning
    }

    /// The failure that the process has reported on file descriptor 3.
    fn take_failure(&mut self) -> Option<Reply> {
        let (code, message) = self.process.reported.failure.take()?;
        Some((Status::Exit(code), message))
    }

    /// Output that was read and not passed on yet. Room must stay reserved for it.
    fn held(&self) -> &[u8] {
        match &self.phase {
            Phase::Replying(sent) => sent.held(),
            _ => &[],
        }
    }

    /// Whether the process has read the whole request after its result.
    fn has_read_rest(&self) -> bool {
        matches!(self.phase, Phase::ReadingRest(..)) && self.process.is_running() && self.process.stdin.wants_more()
    }

    /// The end of the request, of the process, or of both.
    fn end(&mut self) -> Option<End> {
        let exit = self.process.exit();
        if exit.is_none() && (!self.has_read_rest() || self.process.has_unread()) {
            return None;
        }
        let phase = std::mem::replace(&mut self.phase, Phase::Idle);
        let ended = |exit: Exit| format!("{} ended ({})", self.process.name, exit.status);
        let why = exit.map(|exit| self.process.memory_note(exit).unwrap_or_else(|| ended(exit)));
        let (reply, why) = match (phase, exit) {
            (Phase::Dying(why, reply), _) => (reply, Some(why)),
            (Phase::ReadingRest(reply, _), _) => (Some(reply), why),
            (Phase::Receiving(_) | Phase::Replying(_), Some(exit)) => (Some(self.reply_after_exit(exit)), why),
            _ => (None, why),
        };
        let reply = reply.map(|reply| match &self.framing {
            Ends::Marked(marks) if marks.fails_on_stderr && self.has_stderr && reply.0.is_ok() => {
                (Status::Exit(1), format!("{} wrote to stderr", self.process.name))
            }
            _ => reply,
        });
        let next = why.map_or(Next::Same, Next::Nothing);
        Some(End { reply, next })
    }

    /// The result of a request whose process has exited without a reply.
    fn reply_after_exit(&self, exit: Exit) -> Reply {
        match self.process.reply_for(exit) {
            (Status::Ok, _) => {
                let note = format!("{} ended (exit 0) before it had replied", self.process.name);
                (Status::Exit(BROKEN_FRAMING), note)
            }
            reply => reply,
        }
    }
}

impl RunningHandler for Coprocess {
    fn begin(&mut self, context: &RequestContext<'_>, now: Moment) {
        (self.process.reported.progress, self.process.reported.failure) = (None, None);
        self.process.timeout = context.timeout;
        if let Phase::Dying(why, reply) = &mut self.phase {
            *reply = Some((Status::Exit(BROKEN_FRAMING), why.clone()));
            return;
        }
        self.phase = Phase::Receiving(PendingRequest {
            seq: context.seq,
            body: Some(Vec::new()),
            is_complete: false,
            timeout_at: context.timeout.map(|timeout| now + timeout),
        });
    }

    fn wants_input(&self) -> bool {
        matches!(&self.phase, Phase::Receiving(request) if !request.is_complete)
    }

    fn feed(&mut self, bytes: Bytes, end: bool) {
        let Phase::Receiving(request) = &mut self.phase else {
            return;
        };
        self.taken += bytes.len() as u64;
        request.is_complete = end;
        match &mut request.body {
            Some(body) if body.len() + bytes.len() <= self.frame_max => body.extend_from_slice(&bytes),
            too_long => *too_long = None,
        }
    }

    fn turn(&mut self, now: Moment, room: usize, done: &mut TurnResult) {
        done.taken += std::mem::take(&mut self.taken);
        self.turn_phase(now);
        if self.write_request() && room == 0 {
            return;
        }
        let free = room.checked_sub(self.held().len());
        let (mut pumped, mut remark) = (TurnResult::default(), None);
        let read = self.process.pump(now, free.unwrap_or(0), &mut pumped);
        for (channel, bytes) in pumped.output {
            if channel == Channel::Body {
                remark = self.on_output(now, bytes, done).or(remark);
            } else {
                self.has_stderr = true;
                done.output.push((channel, bytes));
            }
        }
        self.write_request();
        let has_request = matches!(self.phase, Phase::Receiving(_) | Phase::Replying(_)) && !self.process.is_stopping();
        if has_request
            && matches!(self.framing, Ends::Framed(_))
            && let Some(failure) = self.take_failure()
        {
            self.process.drop_reply();
            self.process.count_unread();
            self.reply(now, failure);
        }
        if let Phase::ReadingRest(_, until) = &mut self.phase {
            if pumped.taken > 0 {
                *until = now + self.process.grace;
            } else if *until <= now && !self.has_read_rest() {
                let (name, grace) = (&self.process.name, format_duration(self.process.grace));
                self.kill(
                    now,
                    format!("{name} replied before it had read the whole request, and read no more of it for {grace}"),
                );
            }
        }
        if let Phase::Replying(sent) = &mut self.phase {
            remark = sent.hint(now, &self.process);
            if self.process.exit().is_some() && free.is_some() && !sent.held().is_empty() {
                done.output.push((Channel::Body, Bytes::copy_from_slice(sent.held())));
            }
        }
        let remark = remark.map(|text| format!("zhit: {text}\n"));
        if let Some(remark) = remark.filter(|text| Some(read + text.len()) <= free) {
            // After the reply, it would appear in the middle of a line.
            done.output.insert(0, (Channel::Stderr, remark.into()));
        }
        done.end = self.end();
    }

    fn linger(&mut self, longest: Duration) {
        if let Phase::Replying(_) = self.phase {
            self.process.linger = longest;
        }
    }

    fn wait_for<'a>(&'a self, room: usize, poll: &mut Poll<'a>) {
        self.process.wait_for(room.saturating_sub(self.held().len()), poll);
    }

    fn retire(&mut self, now: Moment) {
        if let Phase::Idle = self.phase {
            self.phase = Phase::Retiring {
                close_at: Some(now + self.close_after),
                stop_at: now + END_OF_INPUT_PATIENCE,
            };
        }
    }

    fn stop(&mut self, now: Moment, why: Status, grace: Duration) {
        match &mut self.phase {
            // The process has not got any of it.
            Phase::Receiving(_) => return self.reply(now, (why, String::new())),
            Phase::ReadingRest(_, until) => {
                *until = (now + grace).min(*until);
                return;
            }
            Phase::Idle => {
                self.phase = Phase::Retiring {
                    close_at: None,
                    stop_at: now,
                }
            }
            Phase::Replying(_) | Phase::Retiring { .. } | Phase::Dying(..) => {}
        }
        self.process.stop(now, why, grace);
    }

    fn next_deadline(&self) -> Option<Moment> {
        let due = match &self.phase {
            Phase::ReadingRest(..) if self.has_read_rest() => (!self.process.has_unread()).then_some(Moment::ZERO),
            Phase::ReadingRest(_, until) => Some(*until),
            Phase::Receiving(request) => request.timeout_at,
            Phase::Replying(sent) => sent.hint_at,
            Phase::Retiring { close_at, stop_at } => {
                earliest(*close_at, Some(*stop_at).filter(|_| !self.process.is_stopping()))
            }
            Phase::Idle | Phase::Dying(..) => None,
        };
        earliest(self.process.next_deadline(), due)
    }

    fn remains(&mut self) -> Option<String> {
        self.process.remains()
    }

    fn process(&self) -> Option<&dyn RunningHandler> {
        Some(&self.process)
    }
}
