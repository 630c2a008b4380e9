//! The dialogue of a slot with its server during one Hit: when a request ends, and when the server counts as hung. Pure.
//!
//! This machine decides, and a [`Line`] moves the bytes. The slot calls [`begin`](Dialogue::begin) for each request, then
//! [`feed`](Dialogue::feed) for each of its pieces, and [`turn`](Dialogue::turn) after each call, event or deadline.
//!
//! | phase | the server must | if it does not |
//! |---|---|---|
//! | `Idle` | keep the line open, and send no reply | the Hit ends |
//! | `Resumed` | nothing yet: the slot begins this request next | |
//! | `Replying` | reply before the deadline | the request fails, and the server owes a [late](Late) reply |
//! | `ReadingRest` | read the rest of the request within the grace | it counts as hung |
//! | `Retiring` | close the line within the grace | it counts as hung |
//! | `Finished` | nothing | |
//!
//! A request cannot be killed alone. So the server also counts as hung if it owes a late reply, or the end of a cancelled request, for
//! longer than the grace. A process that belongs to its Hit has until shortly after the deadline instead. If the client has
//! [stopped](Dialogue::kill_unless_ended) its request, the process is killed, and does not count as hung.

pub mod first_request;
mod request;

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use humantime::format_duration;

use self::request::{Cancel, Request};
use crate::frame::{self, Frame};
use crate::lender::LoanEnd;
use crate::protocol::ids::BroadcastId;
use crate::protocol::limits::CALLER_BYTES_MAX;
use crate::protocol::message::Progress;
use crate::protocol::time::earliest;
use crate::protocol::{Moment, SlotId, SocketFraming};
use crate::slot::{End, Next, Reply, Resume};

/// The shortest pause between two checks whether a debugger still holds the server.
const HELD_PAUSE: Duration = Duration::from_millis(500);

/// If a server crashes during an upload, the page has this long to send the rest for the recording.
pub const REST_WITHIN: Duration = Duration::from_secs(10);

/// What a [`Dialogue`] can do with the socket to its server, and ask about that server. Some answers take milliseconds, so it asks only
/// when it needs them.
pub trait Line {
    /// Writes a part of a request. Until a server has got something, the line keeps it for another server.
    fn write(&mut self, bytes: Bytes);
    /// Writes a frame at once, and does not keep it.
    fn write_now(&mut self, frame: Bytes);
    /// Shuts down the writing side after the last byte.
    fn close_output(&mut self);
    /// Passes waiting bytes to the socket.
    fn flush(&mut self);
    /// How many bytes the socket has not taken yet.
    fn unwritten(&self) -> usize;
    /// The next frame, or a piece of one with at most `room` bytes. `None` if nothing has arrived, there is no room, or this turn has read
    /// enough.
    fn next(&mut self, room: usize) -> Result<Option<Frame>, String>;

    /// Whether the server has closed the line.
    fn is_closed(&self) -> bool;
    /// Whether the server has closed the line, and all its bytes were read.
    fn has_ended(&self) -> bool;
    /// Whether the socket has failed.
    fn is_broken(&self) -> bool;
    /// The error of the socket, for people.
    fn error(&self) -> Option<String>;
    /// Whether the server has sent anything, or has taken a loan.
    fn has_replied(&self) -> bool;

    /// Whether it is certain that the server, which has closed the line, has run nothing (rule O3).
    fn has_run_nothing(&self) -> bool;
    /// Gives the Hit to another server, because this one has run nothing. `is_complete`: the first request is. Returns whether to go on,
    /// with that server or without one yet.
    fn find_other_server(&mut self, now: Moment, is_complete: bool) -> bool;
    /// No other server may get the Hit from now on.
    fn stay_with_server(&mut self);

    /// Whether the server is a process of this worker.
    fn is_own_process(&self) -> bool;
    /// Whether the server's process has ended or is ending.
    fn has_process_ended(&self) -> bool;
    /// If the process belongs to this Hit alone: how long after a deadline it is killed.
    fn kill_after(&self) -> Option<Duration>;
    /// When a debugger last held the server.
    fn held_at(&self, now: Moment) -> Option<Moment>;
    /// Whether zhit's own debugger reads the stacks of the server, which counts as hung already.
    fn is_being_read(&self) -> bool;

    /// Tells the worker what its server has done.
    fn notify(&mut self, news: News);
    /// Tells the worker that its server hangs. Returns the path of the report about it.
    fn notify_hung(&mut self, now: Moment, grace: Duration) -> Option<PathBuf>;

    /// The method that the server runs; empty: none, or unknown.
    fn method(&self) -> String;
    /// A sentence about the server, for people: its name, and what it has done.
    fn describe(&self, done: impl Display) -> String;
    /// Describes that the server has closed the line. `None`: it is just ending, and the worker will soon know how.
    fn describe_loss(&mut self, now: Moment, when: &str) -> Option<String>;
}

/// What a server has done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum News {
    /// A request has succeeded.
    Succeeded,
    /// A request has passed its deadline at this time. The server has this grace.
    Late(Moment, Duration),
    /// It has closed the line after it had begun a request.
    LostRequest,
    /// It has closed the line without any reply.
    LostLine,
    /// It has not ended a stopped request in time, so the worker must kill it.
    MustDie,
}

/// The requests of one Hit at its server.
#[derive(Debug)]
pub struct Dialogue {
    framing: SocketFraming,
    grace: Duration,
    /// So many bytes of each request are recorded.
    recorded_bytes: u64,
    phase: Phase,
    /// Number of requests that the server has got.
    requests_sent: u64,
    /// The last label that the server has got; `None`: it has got no frame yet.
    label: Option<String>,
    late: Option<Late>,
    /// When the server counts as hung, unless it replies, reads on, or closes the line of an ended Hit.
    give_up_at: Option<Moment>,
    /// Whether a debugger has delayed the end of the current request.
    is_overdue: bool,
    /// Whether the page has left during a loan. Then the server closes the line without a reply.
    has_caller_left: bool,
    /// Whether the worker exits at once. Then the server had no time to end the Hit.
    is_cut_off: bool,
}

#[derive(Debug)]
enum Phase {
    /// Waits for a request.
    Idle,
    /// The server has begun the next request during a loan, and has all of it, or a part.
    Resumed { is_complete: bool },
    /// The server has a request, and replies.
    Replying(Request),
    /// The request has this result, and the server reads the rest of it.
    ReadingRest(Reply),
    /// The Hit is over.
    Retiring,
    /// The server has ended a loan and its Hit in order, or was killed for a stopped request.
    Finished,
}

/// The replies that the server still owes to requests that passed their deadline.
#[derive(Clone, Copy, Debug)]
pub struct Late {
    /// How many; at least 1.
    pub replies: u32,
    /// When the server began the first of these requests.
    pub since: Moment,
}

/// Whose request begins.
#[derive(Clone, Copy, Debug)]
pub enum Asker<'a> {
    /// The Hit of this slot, with this label.
    Hit(SlotId, &'a str),
    /// The broadcast with this id.
    Broadcast(BroadcastId),
}

impl Dialogue {
    /// The dialogue over a line that has carried nothing yet. So many bytes of each request are recorded.
    pub const fn new(framing: SocketFraming, grace: Duration, recorded_bytes: u64) -> Self {
        Self {
            framing,
            grace,
            recorded_bytes,
            phase: Phase::Idle,
            requests_sent: 0,
            label: None,
            late: None,
            give_up_at: None,
            is_overdue: false,
            has_caller_left: false,
            is_cut_off: false,
        }
    }

    // Requests.

    /// Begins the next request, which may have begun earlier, during a loan.
    pub fn begin(&mut self, began_at: Moment, asker: Asker<'_>, timeout: Option<Duration>, line: &mut impl Line) {
        self.phase = Phase::Replying(Request {
            options: self.introduce(asker, line),
            timeout,
            timeout_at: timeout.map(|timeout| began_at + timeout),
            is_complete: matches!(self.phase, Phase::Resumed { is_complete: true }),
            recording_room: self.recorded_bytes,
            ..Request::default()
        });
        if let Asker::Broadcast(_) = asker {
            line.stay_with_server();
        }
        self.requests_sent += 1;
        self.is_overdue = false;
    }

    /// The frames before a request. Before the first one, they say what the line is for. Each page of a kept Hit has its own label.
    fn introduce(&mut self, asker: Asker<'_>, line: &impl Line) -> Option<Bytes> {
        if !matches!(self.phase, Phase::Idle) || self.framing != SocketFraming::Zhit {
            return None;
        }
        let is_first = self.requests_sent == 0;
        let (slot, label) = match asker {
            Asker::Hit(slot, label) => (slot, label),
            Asker::Broadcast(id) => return is_first.then(|| frame::options(&format!("broadcast={id}"))),
        };
        // A server that runs elsewhere may be a listener, which refuses options that it does not know.
        let has_options = is_first && line.is_own_process();
        // After a loan, the server has its options already. It ignores these, which are for the next server if the Hit moves.
        let options = has_options.then(|| frame::options_of_hit(slot, label));
        let is_new = match &self.label {
            Some(known) => known != label,
            None => !has_options && !label.is_empty(),
        };
        if is_new || self.label.is_none() {
            self.label = Some(label.to_owned());
        }
        match (options, is_new.then(|| frame::label(label))) {
            (Some(options), Some(label)) => Some([options, label].concat().into()),
            (options, label) => options.or(label),
        }
    }

    /// Writes the next piece of the request. `end`: it is the last one. Returns false if no request runs.
    pub fn feed(&mut self, bytes: Bytes, end: bool, line: &mut impl Line) -> bool {
        let Phase::Replying(request) = &mut self.phase else {
            return false;
        };
        request.is_complete = end;
        request.recording_room = request.recording_room.saturating_sub(bytes.len() as u64);
        if self.framing == SocketFraming::Zhit {
            // Together with the request, because a server that has got nothing has not begun the Hit.
            if let Some(options) = request.options.take() {
                line.write(options);
            }
            line.write(frame::head_of_body(bytes.len(), end));
        }
        line.write(bytes);
        if end && self.framing == SocketFraming::Raw {
            line.close_output();
        }
        true
    }

    /// Does what is possible now, and passes at most `room` bytes of the reply to `output`. Returns the end of the request or of the Hit.
    pub fn turn(
        &mut self,
        now: Moment,
        room: usize,
        line: &mut impl Line,
        mut output: impl FnMut(Bytes),
    ) -> Option<End> {
        let mut end = match std::mem::replace(&mut self.phase, Phase::Idle) {
            Phase::Replying(request) => self.turn_request(now, request, room, line, &mut output),
            Phase::ReadingRest(reply) => self.finish(now, reply, line),
            phase => {
                self.phase = phase;
                self.turn_idle(now, line).map(|next| End { reply: None, next })
            }
        }?;
        if let (None, Next::Nothing(why)) = (&end.reply, &mut end.next) {
            *why = during(&line.method(), std::mem::take(why));
        }
        Some(end)
    }

    /// A turn between two requests. Returns how the Hit ends, if the line can no longer be used.
    fn turn_idle(&mut self, now: Moment, line: &mut impl Line) -> Option<Next> {
        if !self.is_watched() {
            return None;
        }
        let is_retired = matches!(self.phase, Phase::Retiring);
        loop {
            match self.next_current(now, CALLER_BYTES_MAX, line) {
                Ok(Some(Frame::Body { .. } | Frame::Failed { .. })) if !is_retired => {
                    let why = line.describe("replied without a request, so its replies cannot be trusted");
                    return Some(Next::Nothing(why));
                }
                // After the Hit, output does not matter.
                Ok(Some(_)) => {}
                Ok(None) => break,
                Err(why) => return Some(Next::Nothing(why)),
            }
        }
        let why = match (line.is_closed() || line.is_broken(), is_retired) {
            // The server has crashed while it freed the Hit's state. The recording must say so.
            (true, true) if self.recorded_bytes > 0 && line.has_process_ended() => line.describe_loss(now, ""),
            (true, true) => return Some(Next::Done),
            // Before the first request, the Hit has lost nothing: the request goes to another server.
            (true, false) if self.has_begun(line) => line.describe_loss(now, ""),
            _ => self.give_up_if_due(now, line),
        };
        why.map(Next::Nothing)
    }

    /// The next frame, or a piece of one. Skips late replies to requests that passed their deadline.
    fn next_current(&mut self, now: Moment, room: usize, line: &mut impl Line) -> Result<Option<Frame>, String> {
        while let Some(late) = self.late {
            match line.next(CALLER_BYTES_MAX)? {
                None => return Ok(None),
                Some(Frame::Body { last: true, .. } | Frame::Failed { .. }) => {
                    let replies = late.replies - 1;
                    self.late = (replies > 0).then_some(Late { replies, since: now });
                    if !matches!(self.phase, Phase::Retiring) {
                        // The server gets the full grace for its next obligation.
                        self.give_up_at = None;
                    } else if line.kill_after().is_some() {
                        self.give_up_at = Some(now + self.grace);
                    }
                }
                Some(_) => {}
            }
        }
        line.next(room)
    }

    // Loans.

    /// The server gets a loan, whose options have this label.
    pub fn on_loan(&mut self, label: &str) {
        self.label = Some(label.to_owned());
    }

    /// The loan has ended, and the Hit goes on at `resume`.
    pub fn after_loan(&mut self, end: LoanEnd, resume: &Resume) {
        self.has_caller_left = end.has_caller_left();
        self.requests_sent = if end.is_finished() { 0 } else { resume.answered };
        self.phase = match resume.running {
            _ if end.is_finished() => Phase::Finished,
            None => Phase::Idle,
            Some(running) => Phase::Resumed {
                is_complete: running.is_complete,
            },
        };
    }

    // Cancelling, and the end of the Hit.

    /// Cancels the request as soon as the server has all of it. Without its end, the server would have to end the Hit.
    pub fn cancel_after_end(&mut self, now: Moment, line: &mut impl Line) {
        match &mut self.phase {
            Phase::Replying(request) if !request.is_complete && request.cancel == Cancel::No => {
                request.cancel = Cancel::Due;
                self.give_up_at.get_or_insert(now + self.grace);
            }
            _ => self.cancel_now(now, line),
        }
    }

    /// The client has stopped the request that it has cancelled. Unless the request ends by this time, the server's process is killed.
    pub fn kill_unless_ended(&mut self, by: Moment, line: &impl Line) {
        if let Phase::Replying(request) = &mut self.phase
            && line.is_own_process()
        {
            request.kill_at.get_or_insert(by);
        }
    }

    /// Cancels the request, because its client has left or has given it up.
    pub fn cancel_now(&mut self, now: Moment, line: &mut impl Line) {
        let allowed = match &self.phase {
            Phase::Replying(request) => self.time_to_end(now, request, line),
            _ => self.grace,
        };
        self.stop(now, allowed, line);
    }

    /// Gives the line up at the next turn, and does not blame the server.
    pub fn cut_off(&mut self, now: Moment, line: &mut impl Line) {
        self.is_cut_off = true;
        self.stop(now, Duration::ZERO, line);
    }

    /// Cancels the request, or ends the Hit if none runs. The server has at most this grace.
    pub fn stop(&mut self, now: Moment, grace: Duration, line: &mut impl Line) {
        match std::mem::replace(&mut self.phase, Phase::Idle) {
            Phase::Replying(mut request) => {
                self.cancel(now, &mut request, line);
                self.phase = Phase::Replying(request);
            }
            Phase::ReadingRest(reply) => self.phase = Phase::ReadingRest(reply),
            Phase::Idle | Phase::Resumed { .. } | Phase::Retiring | Phase::Finished => self.retire(now, line),
        }
        self.give_up_at = earliest(self.give_up_at, Some(now + grace));
    }

    /// The Hit is over and no request runs, so the server must close the line.
    pub fn retire(&mut self, now: Moment, line: &mut impl Line) {
        self.phase = Phase::Retiring;
        line.close_output();
        line.flush();
        self.give_up_at.get_or_insert(now + self.grace);
    }

    /// Gives the line up if the server has not met its obligations within the grace. Further requests do not extend the grace. Returns the
    /// reason.
    fn give_up_if_due(&mut self, now: Moment, line: &mut impl Line) -> Option<String> {
        if self.late.is_some() {
            self.give_up_at.get_or_insert(now + self.grace);
        }
        if now < self.give_up_at? {
            return None;
        }
        if self.is_cut_off {
            return Some("the worker has exited at once".to_owned());
        }
        if !line.is_being_read()
            && let Some(later) = self.delay(now, self.grace, line)
        {
            self.give_up_at = Some(later);
            return None;
        }
        let report = line.notify_hung(now, self.grace);
        if line.kill_after().is_some() {
            return Some(line.describe("has not ended this Hit in time, so zhit kills it"));
        }
        let grace = format_duration(self.grace);
        let text = line.describe(format_args!("has not ended this Hit for {grace}: it counts as hung"));
        Some(with_report(text, report.as_deref()))
    }

    /// The new end of a time of this `span` which is over, if a debugger has held the server meanwhile. The time stands still
    /// until the debugger lets the server go on, and then begins anew.
    fn delay(&mut self, now: Moment, span: Duration, line: &impl Line) -> Option<Moment> {
        let at = line.held_at(now)? + span.max(HELD_PAUSE);
        self.is_overdue |= at > now;
        (at > now).then_some(at)
    }

    /// The slot drops the line. If the server may still run the Hit, returns until when it may do so.
    pub fn busy_until(&self, now: Moment, line: &impl Line) -> Option<Moment> {
        let has_ended = line.is_closed() || matches!(self.phase, Phase::Finished);
        let is_busy = self.has_begun(line) && !has_ended && !self.is_cut_off;
        is_busy.then(|| self.give_up_at.unwrap_or(now + self.grace))
    }

    // Questions.

    const fn request(&self) -> Option<&Request> {
        match &self.phase {
            Phase::Replying(request) => Some(request),
            _ => None,
        }
    }

    /// The request, unless it is cancelled.
    fn wanted(&self) -> Option<&Request> {
        self.request().filter(|request| request.cancel == Cancel::No)
    }

    /// Whether the server may have begun the Hit.
    pub fn has_begun(&self, line: &impl Line) -> bool {
        self.requests_sent > 0 || line.has_replied()
    }

    /// Whether to read from the server between requests. With `raw`, output between requests belongs to the next reply.
    fn is_watched(&self) -> bool {
        match self.phase {
            Phase::Idle => self.framing == SocketFraming::Zhit,
            Phase::Retiring => true,
            Phase::Resumed { .. } | Phase::Replying(_) | Phase::ReadingRest(_) | Phase::Finished => false,
        }
    }

    /// Whether the next turn would read, with this `room` for the reply.
    pub fn listens(&self, room: usize) -> bool {
        match self.phase {
            Phase::Replying(_) => room > 0 || self.late.is_some(),
            _ => self.is_watched(),
        }
    }

    /// When the next turn is due without an event.
    pub fn next_deadline(&self) -> Option<Moment> {
        let kill_at = self.request().and_then(|request| self.kill_at(request));
        kill_at.or_else(|| earliest(self.wanted().and_then(|request| request.timeout_at), self.give_up_at))
    }

    /// Whether a request runs.
    pub const fn is_replying(&self) -> bool {
        self.request().is_some()
    }

    /// Whether a request runs, and its end has not been fed.
    pub fn is_mid_request(&self) -> bool {
        self.request().is_some_and(|request| !request.is_complete)
    }

    /// Whether the request that runs is cancelled.
    pub fn is_cancelled(&self) -> bool {
        self.is_replying() && self.wanted().is_none()
    }

    /// Whether [`cancel_after_end`](Self::cancel_after_end) still waits for the end of the request.
    pub fn is_cancel_due(&self) -> bool {
        self.request().is_some_and(|request| request.cancel == Cancel::Due)
    }

    /// Whether another slot could take the request. With frames, the client may still be sending the rest of one.
    pub fn can_move(&self) -> bool {
        self.wanted()
            .is_some_and(|request| request.is_complete || self.framing != SocketFraming::Zhit)
    }

    /// Whether plain bytes pass in both directions, in the middle of a request.
    pub fn is_streaming(&self) -> bool {
        let is_open = |request: &Request| !request.is_complete && request.has_reply_begun;
        self.framing == SocketFraming::Raw && self.wanted().is_some_and(is_open)
    }

    /// Whether a debugger has delayed the end of the current request.
    pub const fn is_overdue(&self) -> bool {
        self.is_overdue
    }

    /// The last progress of the request.
    pub fn progress(&self) -> Option<&Progress> {
        self.request()?.progress.as_ref()
    }

    /// The late replies, if there are any.
    pub const fn late(&self) -> Option<Late> {
        self.late
    }

    /// Number of requests that the server has got.
    pub const fn requests_sent(&self) -> u64 {
        self.requests_sent
    }

    /// How long the server has for each obligation.
    pub const fn grace(&self) -> Duration {
        self.grace
    }
}

/// Adds the method, if it is known, to a sentence about a server.
pub fn during(method: &str, text: String) -> String {
    if method.is_empty() {
        text
    } else {
        format!("during {method}, {text}")
    }
}

/// Adds the path of a report, if there is one, to a sentence about a server.
pub fn with_report(text: String, report: Option<&Path>) -> String {
    match report {
        Some(path) => format!("{text}; see the report {}", path.display()),
        None => text,
    }
}

#[cfg(test)]
mod tests;
