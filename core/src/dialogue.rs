//! A slot's dialogue with its server during one Hit. Decides when a request ends and when the server counts as hung.
//! Pure.
//!
//! This machine decides, and a [`Line`] moves the bytes. The slot calls [`begin`](Dialogue::begin) for each request,
//! then [`feed`](Dialogue::feed) for each of its pieces, and [`turn`](Dialogue::turn) after each call, event or
//! deadline.
//!
//! | phase | the server must | if it does not |
//! |---|---|---|
//! | `Idle` | keep the line open, and send no reply | the Hit ends |
//! | `Resumed` | nothing yet: the slot begins this request next | |
//! | `Replying` | reply before the deadline | the request fails, and the server owes a [late](LateReplies) reply |
//! | `ReadingRest` | read the rest of the request within the grace | it counts as hung |
//! | `Retiring` | close the line within the grace | it counts as hung |
//! | `Finished` | nothing | |
//!
//! A single request cannot be killed, so the server also counts as hung if a late reply or the end of a cancelled
//! request is overdue by more than the grace period. A process that belongs to its Hit only has until shortly after the
//! deadline. If the client [stopped](Dialogue::kill_unless_ended) the request, the process is killed but does not count
//! as hung.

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
use crate::slot::{End, NextHandler, Reply, Resume};

/// The minimum time between two checks of whether the server is still paused by a debugger.
const HELD_PAUSE: Duration = Duration::from_millis(500);

/// If a server crashes during an upload, the caller has this long to send the rest for the recording.
pub const REST_WITHIN: Duration = Duration::from_secs(10);

/// A [`Dialogue`]'s access to the server and its socket. Some queries take milliseconds, so the dialogue makes them
/// only when needed.
pub trait Line {
    /// Writes part of a request. The line keeps a copy until the server has received something, in case the Hit must
    /// move to another server.
    fn write(&mut self, bytes: Bytes);
    /// Writes a frame immediately, without keeping a copy.
    fn write_now(&mut self, frame: Bytes);
    /// Shuts down the writing side after the last byte.
    fn close_output(&mut self);
    /// Writes pending bytes to the socket.
    fn flush(&mut self);
    /// The number of bytes that have not been written to the socket yet.
    fn unwritten(&self) -> usize;
    /// Reads the next frame, or at most `room` bytes of one. Returns `None` if nothing has arrived, there is no room,
    /// or this turn has read enough.
    fn next(&mut self, room: usize) -> Result<Option<Frame>, String>;

    /// Whether the server has closed the line.
    fn is_closed(&self) -> bool;
    /// Whether the server has closed the line, and all its bytes were read.
    fn has_ended(&self) -> bool;
    /// Whether the socket has failed.
    fn is_broken(&self) -> bool;
    /// The socket's error message, if any.
    fn error(&self) -> Option<String>;
    /// Whether the server has sent anything, or has taken a loan.
    fn has_replied(&self) -> bool;

    /// Whether the server is certain to have run nothing (rule O3). Call this after the server has closed the line.
    fn has_run_nothing(&self) -> bool;
    /// Moves the Hit to another server, because this one ran nothing. `is_complete` says whether the first request is
    /// complete. Returns true if the Hit continues, even if it is still waiting for a server.
    fn find_other_server(&mut self, now: Moment, is_complete: bool) -> bool;
    /// Prevents the Hit from moving to another server.
    fn stay_with_server(&mut self);

    /// Whether the server is a process of this worker.
    fn is_own_process(&self) -> bool;
    /// Whether the server's process has ended or is ending.
    fn has_process_ended(&self) -> bool;
    /// For a process that belongs to this Hit alone, how long after a deadline it is killed.
    fn kill_after(&self) -> Option<Duration>;
    /// When a debugger last held the server.
    fn held_at(&self, now: Moment) -> Option<Moment>;
    /// Whether zhit is taking a snapshot of the server, in which case the server already counts as hung.
    fn is_being_read(&self) -> bool;

    /// Tells the worker what its server has done.
    fn notify(&mut self, event: DialogueEvent);
    /// Tells the worker that its server hangs. Returns the path of the report about it.
    fn notify_hung(&mut self, now: Moment, grace: Duration) -> Option<PathBuf>;

    /// The method that the server is running, or an empty string if there is none or it is unknown.
    fn method(&self) -> String;
    /// The host of the worker, which keeps the reports.
    fn host(&self) -> &str;
    /// Builds a message from the server's name and what it did.
    fn describe(&self, done: impl Display) -> String;
    /// Explains why the server closed the line. Returns `None` if the server is still exiting, because the worker will
    /// soon know its exit status.
    fn describe_loss(&mut self, now: Moment, when: &str) -> Option<String>;
}

/// Something that a server did, which the worker must be told about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DialogueEvent {
    /// A request has succeeded.
    Succeeded,
    /// The server failed a request that nobody had cancelled.
    Failed,
    /// A request missed its deadline at this time. The duration is the server's grace period.
    Late(Moment, Duration),
    /// The server closed the line after starting a request.
    LostRequest,
    /// The server closed the line without ever replying.
    LostLine,
    /// The server did not end a stopped request in time, so the worker must kill it.
    MustDie,
}

/// Tracks the requests that one Hit sends to its server.
#[derive(Debug)]
pub struct Dialogue {
    framing: SocketFraming,
    grace: Duration,
    /// The maximum number of bytes to record per request.
    recorded_bytes: u64,
    phase: Phase,
    requests_sent: u64,
    /// The last label sent to the server, or `None` before the first frame.
    label: Option<String>,
    late: Option<LateReplies>,
    /// The deadline by which the server must reply, resume reading, or close the line of a finished Hit. After that, it
    /// is considered hung.
    give_up_at: Option<Moment>,
    /// Whether a debugger has delayed the end of the current request.
    is_overdue: bool,
    /// Set if the caller disconnected during a loan, in which case the server closes the line without replying.
    has_caller_left: bool,
    /// Set if the worker is exiting immediately, which leaves the server no time to end the Hit.
    is_cut_off: bool,
}

#[derive(Debug)]
enum Phase {
    /// Waiting for a request.
    Idle,
    /// The server started the next request during a loan and has received all or part of it.
    Resumed { is_complete: bool },
    /// The server is handling a request.
    Replying(Request),
    /// The result is known, but the server is still reading the rest of the request.
    ReadingRest(Reply),
    /// The Hit is over.
    Retiring,
    /// The server ended a loan and its Hit cleanly, or was killed because of a stopped request.
    Finished,
}

/// The replies that the server still owes to requests that passed their deadline.
#[derive(Clone, Copy, Debug)]
pub struct LateReplies {
    /// The number of replies owed; at least 1.
    pub replies: u32,
    /// When the server began the first of these requests.
    pub since: Moment,
}

/// The source of a request.
#[derive(Clone, Copy, Debug)]
pub enum RequestSource<'a> {
    /// The Hit of this slot, with this label.
    Hit(SlotId, &'a str),
    /// The broadcast with this id.
    Broadcast(BroadcastId),
}

impl Dialogue {
    /// Creates the dialogue for an unused line. Up to `recorded_bytes` of each request are recorded.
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

    // Methods for sending requests and receiving replies.

    /// Begins the next request. The server may already have started on it during a loan.
    pub fn begin(
        &mut self,
        began_at: Moment,
        source: RequestSource<'_>,
        timeout: Option<Duration>,
        line: &mut impl Line,
    ) {
        self.phase = Phase::Replying(Request {
            options: self.introduce(source, timeout, line),
            timeout,
            timeout_at: timeout.map(|timeout| began_at + timeout),
            is_complete: matches!(self.phase, Phase::Resumed { is_complete: true }),
            recording_room: self.recorded_bytes,
            ..Request::default()
        });
        if let RequestSource::Broadcast(_) = source {
            line.stay_with_server();
        }
        self.requests_sent += 1;
        self.is_overdue = false;
    }

    /// Builds the frames that precede a request. Before the first request, these tell the server what the line is for.
    /// In a lasting Hit, each caller sends its own label.
    fn introduce(&mut self, source: RequestSource<'_>, timeout: Option<Duration>, line: &impl Line) -> Option<Bytes> {
        if !matches!(self.phase, Phase::Idle) || self.framing != SocketFraming::Zhit {
            return None;
        }
        let is_first = self.requests_sent == 0;
        let (slot, label) = match source {
            RequestSource::Hit(slot, label) => (slot, label),
            RequestSource::Broadcast(id) => return is_first.then(|| frame::options(&format!("broadcast={id}"))),
        };
        // A server that runs elsewhere may be a listener, which refuses options that it does not know.
        let has_options = is_first && line.is_own_process();
        // After a loan, the server already has its options and ignores these. They are needed only if the Hit moves to
        // another server.
        let options = has_options.then(|| frame::options_of_hit(slot, timeout, label));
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

    /// Writes the next piece of the request; `end` marks the last one. Returns false if no request is running.
    pub fn feed(&mut self, bytes: Bytes, end: bool, line: &mut impl Line) -> bool {
        let Phase::Replying(request) = &mut self.phase else {
            return false;
        };
        request.is_complete = end;
        request.recording_room = request.recording_room.saturating_sub(bytes.len() as u64);
        if self.framing == SocketFraming::Zhit {
            // The options are sent along with the request, so that a server that has received nothing has not begun the
            // Hit.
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

    /// Makes as much progress as possible, passing at most `room` bytes of the reply to `output`. Returns `Some` when
    /// the request or the Hit ends.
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
        if let (None, NextHandler::Nothing(why)) = (&end.reply, &mut end.next) {
            *why = during(&line.method(), std::mem::take(why));
        }
        Some(end)
    }

    /// Runs a turn between two requests. If the line can no longer be used, returns how the Hit ends.
    fn turn_idle(&mut self, now: Moment, line: &mut impl Line) -> Option<NextHandler> {
        if !self.is_watched() {
            return None;
        }
        let is_retired = matches!(self.phase, Phase::Retiring);
        loop {
            match self.next_current(now, CALLER_BYTES_MAX, line) {
                Ok(Some(Frame::Body { .. } | Frame::Failed { .. })) if !is_retired => {
                    let why = line.describe("replied without a request, so its replies cannot be trusted");
                    return Some(NextHandler::Nothing(why));
                }
                // Output that arrives after the Hit has ended is ignored.
                Ok(Some(_)) => {}
                Ok(None) => break,
                Err(why) => return Some(NextHandler::Nothing(why)),
            }
        }
        let why = match (line.is_closed() || line.is_broken(), is_retired) {
            // The server crashed while freeing the Hit's state, which the recording must show.
            (true, true) if self.recorded_bytes > 0 && line.has_process_ended() => line.describe_loss(now, ""),
            (true, true) => return Some(NextHandler::Done),
            // Nothing is lost if the line closes before the first request, because that request will go to another
            // server.
            (true, false) if self.has_begun(line) => line.describe_loss(now, ""),
            _ => self.give_up_if_due(now, line),
        };
        why.map(NextHandler::Nothing)
    }

    /// The next frame, or a piece of one. Skips late replies to requests that passed their deadline.
    fn next_current(&mut self, now: Moment, room: usize, line: &mut impl Line) -> Result<Option<Frame>, String> {
        while let Some(late) = self.late {
            match line.next(CALLER_BYTES_MAX)? {
                None => return Ok(None),
                Some(Frame::Body { last: true, .. } | Frame::Failed { .. }) => {
                    let replies = late.replies - 1;
                    self.late = (replies > 0).then_some(LateReplies { replies, since: now });
                    if !matches!(self.phase, Phase::Retiring) {
                        // The server's next obligation starts with a full grace period.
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

    // Methods for connections that are lent to the server.

    /// Records that the server was given a loan with this label in its options.
    pub fn on_loan(&mut self, label: &str) {
        self.label = Some(label.to_owned());
    }

    /// Continues the Hit at `resume` after a loan has ended.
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

    // Methods for cancelling a request and ending the Hit.

    /// Cancels the request once the server has received all of it. A truncated request would force the server to end
    /// the Hit.
    pub fn cancel_after_end(&mut self, now: Moment, line: &mut impl Line) {
        match &mut self.phase {
            Phase::Replying(request) if !request.is_complete && request.cancel == Cancel::No => {
                request.cancel = Cancel::Due;
                self.give_up_at.get_or_insert(now + self.grace);
            }
            _ => self.cancel_now(now, line),
        }
    }

    /// Kills the server's process unless the request ends by this time. Used when the client stops a request that it
    /// has cancelled.
    pub fn kill_unless_ended(&mut self, by: Moment, line: &impl Line) {
        if let Phase::Replying(request) = &mut self.phase
            && line.is_own_process()
        {
            request.kill_at.get_or_insert(by);
        }
    }

    /// Cancels the request because its client disconnected or abandoned it.
    pub fn cancel_now(&mut self, now: Moment, line: &mut impl Line) {
        let allowed = match &self.phase {
            Phase::Replying(request) => self.time_to_end(now, request, line),
            _ => self.grace,
        };
        self.stop(now, allowed, line);
    }

    /// Cancels the request, and leaves the server only the time that it would have after the deadline.
    pub fn expire(&mut self, now: Moment, line: &mut impl Line) {
        if self.is_replying() {
            self.stop(now, line.kill_after().unwrap_or(self.grace), line);
        }
    }

    /// Abandons the line on the next turn, without blaming the server.
    pub fn cut_off(&mut self, now: Moment, line: &mut impl Line) {
        self.is_cut_off = true;
        self.stop(now, Duration::ZERO, line);
    }

    /// Cancels the request, or ends the Hit if none is running. The server has at most `grace` to comply.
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

    /// Asks the server to close the line, because the Hit is over and no request is running.
    pub fn retire(&mut self, now: Moment, line: &mut impl Line) {
        self.phase = Phase::Retiring;
        line.close_output();
        line.flush();
        self.give_up_at.get_or_insert(now + self.grace);
    }

    /// Abandons the line and returns the reason if the server has not met its obligations within the grace period.
    /// Further requests do not extend that period.
    fn give_up_if_due(&mut self, now: Moment, line: &mut impl Line) -> Option<String> {
        if self.late.is_some() {
            self.give_up_at.get_or_insert(now + self.grace);
        }
        if now < self.give_up_at? {
            return None;
        }
        if self.is_cut_off {
            return Some("the worker exited without waiting for the Hit".to_owned());
        }
        if !line.is_being_read()
            && let Some(later) = self.delay(now, self.grace, line)
        {
            self.give_up_at = Some(later);
            return None;
        }
        let report = line.notify_hung(now, self.grace);
        let text = if line.kill_after().is_some() {
            line.describe("has not ended this Hit in time, so zhit kills it")
        } else {
            let grace = format_duration(self.grace);
            line.describe(format_args!("has not ended this Hit for {grace}: it counts as hung"))
        };
        Some(with_report(text, report.as_deref(), line.host()))
    }

    /// If a debugger paused the server during an expired timeout of length `span`, returns the new deadline. The
    /// timeout is suspended while the server is paused, and starts over when the debugger releases it.
    fn delay(&mut self, now: Moment, span: Duration, line: &impl Line) -> Option<Moment> {
        let at = line.held_at(now)? + span.max(HELD_PAUSE);
        self.is_overdue |= at > now;
        (at > now).then_some(at)
    }

    /// Call this when the slot drops the line. If the server may still be running the Hit, returns the time by which it
    /// must have finished.
    pub fn busy_until(&self, now: Moment, line: &impl Line) -> Option<Moment> {
        let has_ended = line.is_closed() || matches!(self.phase, Phase::Finished);
        let is_busy = self.has_begun(line) && !has_ended && !self.is_cut_off;
        is_busy.then(|| self.give_up_at.unwrap_or(now + self.grace))
    }

    // Methods that only read the state.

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

    /// Whether the Hit is over and the server owes no reply, so that it only has to free the Hit's state.
    pub const fn is_closing(&self) -> bool {
        matches!(self.phase, Phase::Retiring) && self.late.is_none()
    }

    /// Whether the next turn would read from the server, given this much `room` for the reply.
    pub fn listens(&self, room: usize) -> bool {
        match self.phase {
            Phase::Replying(_) => room > 0 || self.late.is_some(),
            _ => self.is_watched(),
        }
    }

    /// When the next turn is due, even if no event occurs.
    pub fn next_deadline(&self) -> Option<Moment> {
        let kill_at = self.request().and_then(|request| self.kill_at(request));
        kill_at.or_else(|| earliest(self.wanted().and_then(|request| request.timeout_at), self.give_up_at))
    }

    /// Whether a request is running.
    pub const fn is_replying(&self) -> bool {
        self.request().is_some()
    }

    /// Whether a request is running and its last piece has not been fed yet.
    pub fn is_mid_request(&self) -> bool {
        self.request().is_some_and(|request| !request.is_complete)
    }

    /// Whether the server began the next request during a loan.
    pub const fn is_resumed(&self) -> bool {
        matches!(self.phase, Phase::Resumed { .. })
    }

    /// Whether the server is waiting for the caller, either for more of the request or for `room` for the reply.
    /// Returns `None` if no request is running, or if it was cancelled.
    ///
    /// A hung server may appear to be waiting. It is found out when it fails to end the request after the deadline.
    pub fn awaits_caller(&self, room: usize, line: &impl Line) -> Option<bool> {
        let request = self.wanted()?;
        // A raw request may be complete although its stream is still open, and a raw server at an address need not
        // close a line that was cut. Silence is then the only sign of a hang.
        let must_close = self.framing == SocketFraming::Zhit || line.is_own_process();
        let awaits_input = must_close && !request.is_complete && line.unwritten() == 0;
        Some(self.late.is_none() && (awaits_input || room == 0))
    }

    /// Whether the running request was cancelled.
    pub fn is_cancelled(&self) -> bool {
        self.is_replying() && self.wanted().is_none()
    }

    /// Whether [`cancel_after_end`](Self::cancel_after_end) is still waiting for the end of the request.
    pub fn is_cancel_due(&self) -> bool {
        self.request().is_some_and(|request| request.cancel == Cancel::Due)
    }

    /// Whether another slot could take the request. With frames, the client may still be sending the rest of one.
    pub fn can_move(&self) -> bool {
        self.wanted()
            .is_some_and(|request| request.is_complete || self.framing != SocketFraming::Zhit)
    }

    /// Whether a request is in progress with unframed bytes flowing in both directions.
    pub fn is_streaming(&self) -> bool {
        let is_open = |request: &Request| !request.is_complete && request.has_reply_begun;
        self.framing == SocketFraming::Raw && self.wanted().is_some_and(is_open)
    }

    /// Whether a debugger has delayed the end of the current request.
    pub const fn is_overdue(&self) -> bool {
        self.is_overdue
    }

    /// The latest progress report for the request.
    pub fn progress(&self) -> Option<&Progress> {
        self.request()?.progress.as_ref()
    }

    /// The late replies, if there are any.
    pub const fn late(&self) -> Option<LateReplies> {
        self.late
    }

    /// The number of requests sent to the server.
    pub const fn requests_sent(&self) -> u64 {
        self.requests_sent
    }

    /// The grace period that the server has for each of its obligations.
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

/// Adds the path of a report, if there is one, to a sentence about a server. The reader may be on another host.
pub fn with_report(text: String, report: Option<&Path>, host: &str) -> String {
    match report {
        Some(path) => format!("{text}; see the report {} on {host}", path.display()),
        None => text,
    }
}

#[cfg(test)]
mod tests;
