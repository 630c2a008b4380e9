//! The connection to a Hit's client. Passes its requests to the session and returns the replies.
//!
//! With `--framing raw`, a connection is one request and one reply. Each ends when its side closes the connection.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use rustix::io::Errno;
use zhit_core::frame::{Decoder, Frame, Over};
use zhit_core::protocol::limits::{CALLER_BYTES_MAX, GRACE, NOTE_BYTES_MAX, SOCKET_FRAME_BYTES_MAX, WINDOW_BYTES};
use zhit_core::protocol::message::{Channel, Progress, WorkState};
use zhit_core::protocol::stream::Piece;
use zhit_core::protocol::time::earliest;
use zhit_core::protocol::{Moment, SocketFraming, Status};
use zhit_core::session::{Leave, Outbox, Outcome, Session, describe};
use zhit_core::text::SANDBOX_HINT;
use zhit_core::{Exit, frame};

use super::leaving::LeavingConnection;
use super::stream::{Stream, copy_first_bytes};
use crate::net::Interest;
use crate::runtime::START_WORKER;

/// How many bytes of its handler's standard error a failed request reports to the client.
const STDERR_TAIL_BYTES: usize = 2048;

const LATE_UPLOAD: &str = "the Hit is over: the deadline passed while the client still sent a request that has failed; \
                           raise the timeout, or store the upload in a file first";

const CANCELLED_EARLY: &str = "cancelled while it waited for a slot; it did not run";

/// The prefix of a call's reply when the method raised an error (docs/calls.md).
const RAISED: &[u8] = b"{\"error\":";

/// The connection to a Hit's client.
#[derive(Debug)]
pub struct Caller {
    stream: Stream,
    framing: SocketFraming,
    decoder: Decoder,
    /// Received bytes that the decoder has not read yet.
    input: Bytes,
    /// Bytes of a request that the session has not taken yet, and whether the request ends with them.
    piece: Option<(Bytes, bool)>,
    /// The last bytes of the current handler's standard error.
    stderr_tail: BytesMut,
    /// The worker's note about the current request.
    note: BytesMut,
    /// Why a received frame is invalid.
    wrong: Option<String>,
    /// The last progress report sent to the client, and the number of the request that it belongs to.
    told: Option<(u64, Progress)>,
    stops: Stops,
    /// When request or reply data was last transferred.
    active_at: Moment,
    /// End the Hit after this long without a request.
    idle_max: Option<Duration>,
    /// Replaces `idle_max` until the first request is answered.
    first_idle_max: Option<Duration>,
    /// With `raw`: when the client closed the connection. Its last bytes still go to the handler.
    left_at: Option<Moment>,
    hit_state: HitState,
    /// The maximum number of request bytes in flight to the handler.
    under_way_max: usize,
    /// The time limit for each request.
    timeout: Option<Duration>,
    upload: Option<Upload>,
    /// Whether the current reply is an error raised by a method. `None` until its body begins.
    has_raised: Option<bool>,
    verdict: Verdict,
}

/// How far the client has come towards the verdict on the Hit's program (rule H6).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    /// The announcement waits for the first reply, because until then the Hit can move to another slot.
    Unannounced,
    Announced,
    /// The client has ended the Hit, and waits for the program's exit.
    Awaited,
    /// `--idle` has ended the Hit. The client learns that together with the verdict, which it needs when it closes.
    AfterIdle,
}

/// Whether the Hit is over for the client.
#[derive(Debug)]
enum HitState {
    Active,
    /// The Hit ended normally or the client disconnected, so no reason was needed.
    Ended,
    /// The Hit ended, and the client was given this reason.
    EndedWithReason(String),
}

/// The requests that the client has stopped.
#[derive(Debug, Default)]
struct Stops {
    watch: super::stops::Watch,
    /// The numbers of the last stopped request, and of the last request whose stop the slot has confirmed.
    asked: u64,
    confirmed: u64,
    /// Whether a stopped request was aborted before it finished. Its server may have been killed, so the Hit ends.
    has_ended_hit: bool,
}

/// A request that is still being uploaded. The slot enforces its deadline until the reply; after a failure, [`Caller`]
/// does.
/// After a successful reply there is no deadline, because the clients for Java and .NET still send the rest, however
/// long that takes.
#[derive(Clone, Copy, Debug)]
struct Upload {
    seq: u64,
    began_at: Moment,
    has_failed: bool,
}

/// Explains to the client why its session ended, or returns `None` if it finished normally. `broker` is the local
/// broker's path.
pub fn ending(session: &Session, broker: &Path) -> Option<Over> {
    let (exit, text) = describe::ending(session, broker, START_WORKER, "zhit")?;
    Some(Over {
        busy: describe::busy(session),
        ..over(session, exit, text)
    })
}

fn over(session: &Session, exit: Exit, text: String) -> Over {
    let ledger = session.ledger_for_user();
    Over {
        answered: ledger.answered,
        maybe: ledger.maybe,
        ..Over::new(exit, text)
    }
}

impl Caller {
    /// Wraps a connection whose options, if any, have already been read, but whose first request has not.
    pub fn new(now: Moment, connection: OwnedFd, framing: SocketFraming, idle_max: Option<Duration>) -> Self {
        Self {
            stream: Stream::new(connection),
            framing,
            decoder: Decoder::default(),
            input: Bytes::new(),
            piece: None,
            stderr_tail: BytesMut::new(),
            note: BytesMut::new(),
            wrong: None,
            told: None,
            stops: Stops::default(),
            active_at: now,
            idle_max,
            first_idle_max: idle_max,
            left_at: None,
            hit_state: HitState::Active,
            under_way_max: CALLER_BYTES_MAX,
            timeout: None,
            upload: None,
            has_raised: None,
            verdict: Verdict::Unannounced,
        }
    }

    /// Limits how long the client may take to send each request, even one that fails early.
    pub fn limit_uploads(&mut self, timeout: Option<Duration>) {
        self.timeout = if self.framing == SocketFraming::Zhit {
            timeout
        } else {
            None
        };
    }

    /// Records when the current request began.
    pub const fn begin_upload(&mut self, session: &Session, began_at: Moment) {
        self.upload = Some(Upload {
            seq: session.seq(),
            began_at,
            has_failed: false,
        });
    }

    /// Tracks when the current upload began, excluding the wait for a slot and any time in a debugger.
    fn follow_upload(&mut self, now: Moment, session: &Session) {
        let restarts = |upload: Upload| upload.seq != session.seq() || session.are_timers_paused();
        if !session.is_mid_request() || !session.is_open() {
            self.upload = None;
        } else if self.upload.is_none_or(restarts) {
            self.begin_upload(session, now);
        }
    }

    /// Detects a request that fails before it has been sent completely.
    fn follow_reply(&mut self, piece: &Piece, session: &Session) {
        if piece.channel == Channel::Body && !piece.bytes.is_empty() {
            self.has_raised.get_or_insert_with(|| piece.bytes.starts_with(RAISED));
        }
        let Some(status) = piece.end else { return };
        self.stops.has_ended_hit |= status == Status::Cancelled && self.stops.asked > 0;
        let has_raised = self.has_raised.take() == Some(true);
        if let Some(upload) = &mut self.upload
            && session.is_answered_early()
        {
            // If the slot's own deadline expired, leave it to the slot, which ends the Hit with a message that names
            // the method.
            upload.has_failed = status != Status::Deadline && (has_raised || status != Status::Ok);
        }
    }

    /// When to end the Hit if the client is still sending a request that has failed.
    fn late_at(&self) -> Option<Moment> {
        Some(self.upload.filter(|upload| upload.has_failed)?.began_at + self.timeout?)
    }

    /// Resumes a connection that this process or a server has already read from. `unread` holds bytes that were read
    /// but not used, and `reads` says whether this caller may read more.
    #[must_use]
    pub fn after_loan(self, unread: Bytes, reads: bool) -> Self {
        Self {
            input: unread,
            under_way_max: if reads { CALLER_BYTES_MAX } else { 0 },
            ..self
        }
    }

    /// Limits how long the client may stay silent before its first request is complete. This has no effect with `raw`,
    /// where the first request lasts for the whole Hit.
    pub fn expect_request_within(&mut self, limit: Duration) {
        if self.framing == SocketFraming::Zhit {
            self.first_idle_max = Some(self.idle_max.map_or(limit, |idle_max| idle_max.min(limit)));
        }
    }

    /// Answers a first request that was [cancelled early](super::early_cancel), and that the session never sees.
    pub fn answer_skipped_request(&mut self, session: &mut Session) {
        let (code, text) = Status::Cancelled.to_failure(CANCELLED_EARLY);
        self.stream.write(frame::failed(code, text));
        session.on_request_skipped();
    }

    /// Sets the time of the last activity, from before this process received the connection.
    pub const fn set_active_at(&mut self, at: Moment) {
        self.active_at = at;
    }

    /// Consumes bytes that were only [peeked at](super::copy_first_bytes) and are therefore still in the socket, then
    /// resumes reading. Returns false if another process has read them.
    pub fn remove_copied(&mut self, count: usize) -> bool {
        self.under_way_max = CALLER_BYTES_MAX;
        self.stream.remove(count)
    }

    /// Allows more bytes in flight, for a Hit that is served by another process, perhaps on another host.
    #[must_use]
    pub fn with_far_handler(self) -> Self {
        let under_way_max = WINDOW_BYTES as usize;
        Self { under_way_max, ..self }
    }

    /// Moves bytes between the connection and the session, checks the deadlines of both, and tells the client when the
    /// Hit is over.
    pub fn turn(&mut self, now: Moment, session: &mut Session, out: &mut Outbox) {
        if self.stops.watch.is_stopped(&self.stream) {
            self.stop(session, out);
        }
        let asked = self.take_requests(now, session, out);
        session.flush(now, out);
        self.follow_upload(now, session);
        if self.give_replies(session) || asked || session.are_timers_paused() {
            self.active_at = now;
        }
        if self.stream.is_broken() {
            self.on_hangup(now, session, out);
        }
        let is_late = self.late_at().is_some_and(|at| at <= now);
        if self.idle_at(session).is_some_and(|at| at <= now) && self.can_await_verdict(session) {
            self.verdict = Verdict::AfterIdle;
            session.complete_with_verdict();
            session.flush(now, out);
        }
        if session.outcome().is_none() && (is_late || self.idle_at(session).is_some_and(|at| at <= now)) {
            let text = if is_late {
                LATE_UPLOAD.to_owned()
            } else {
                self.describe_idle(session)
            };
            session.abandon(out);
            self.end(&over(session, Exit::Deadline, text));
        }
        let is_complete = self.has_whole_reply(session) || self.stops.has_ended_hit;
        if !self.is_over() && (is_complete || self.last_bytes_until().is_some_and(|at| at <= now)) {
            session.abandon(out);
            self.close();
        }
        session.on_tick(now, out);
        if session.outcome().is_some() && !self.is_over() {
            // The tick may have ended the session. No further turn is due then, unless the client reads.
            self.give_replies(session);
        }
        // Deliver all replies to the client before telling it why the Hit ended.
        let unread = session.buffered().unread.pieces;
        if session.outcome().is_some() && !self.is_over() && (unread == 0 || self.stream.is_broken()) {
            self.tell_outcome(session);
        }
    }

    /// Whether the client is between two requests of a Hit that ends with its connection, and expects a verdict.
    fn can_await_verdict(&self, session: &Session) -> bool {
        let is_busy = session.is_outstanding() || session.is_mid_request() || self.has_unsent();
        let ends_hit = session.outcome().is_none() && session.config.leave == Leave::Close;
        self.verdict == Verdict::Announced && ends_hit && !is_busy && self.stream.unwritten() == 0
    }

    /// Tells the client how its program and its Hit ended.
    fn tell_outcome(&mut self, session: &Session) {
        let idle =
            (self.verdict == Verdict::AfterIdle).then(|| over(session, Exit::Deadline, self.describe_idle(session)));
        if self.verdict != Verdict::Unannounced
            && let Some(verdict) = session.verdict()
        {
            self.stream.write(match verdict.map_err(describe::failed_program) {
                Ok(()) => frame::verdict(0, ""),
                Err((exit, text)) => frame::verdict(exit.code().into(), &text),
            });
            if self.verdict == Verdict::Awaited {
                // Leave the closing to the client, because a TCP connection can be kept only if its `Q` comes first.
                self.mark_ended();
                return self.stream.flush();
            }
        }
        let wrong = self.wrong.take().map(|error| over(session, Exit::Usage, error));
        match wrong.or(idle).or_else(|| ending(session, Path::new(""))) {
            Some(over) => self.end(&over),
            None => self.close(),
        }
    }

    /// Ends the Hit because a poll showed that the client closed the connection. With `raw`, the handler first receives
    /// the client's last bytes and the end of the request, and has [`GRACE`] to close its side.
    pub fn on_hangup(&mut self, now: Moment, session: &mut Session, out: &mut Outbox) {
        if self.framing == SocketFraming::Raw {
            self.left_at.get_or_insert(now);
        } else {
            self.take_last_cancel(now, session, out);
            session.abandon(out);
            self.mark_ended();
        }
    }

    /// Passes on a `C` frame that the client sent just before it closed the connection.
    fn take_last_cancel(&self, now: Moment, session: &mut Session, out: &mut Outbox) {
        if !session.is_outstanding() || !self.decoder.is_between_frames() {
            return;
        }
        let mut unread = Bytes::from([&self.input[..], &copy_first_bytes(&self.stream)].concat());
        if let Ok(Some(Frame::Cancel(request))) = Decoder::default().next(&mut unread) {
            session.cancel(session.number_in_hit(request));
            session.flush(now, out);
        }
    }

    /// See [`Stream::on_polled`].
    pub fn on_polled(&mut self, has_input: Option<bool>) {
        self.stream.on_polled(has_input);
    }

    /// Whether the client has closed the connection, in which case a poll has nothing more to report.
    pub const fn has_left(&self) -> bool {
        self.left_at.is_some()
    }

    /// When to end the Hit even if the handler has not closed its side.
    fn last_bytes_until(&self) -> Option<Moment> {
        self.left_at.map(|at| at + GRACE)
    }

    /// The connection, if it is in the middle of a `raw` request and no bytes are buffered here.
    pub fn quiet_stream(&self, session: &Session) -> Option<&Stream> {
        let buffered = session.buffered();
        let is_drained = buffered.unread.pieces == 0 && buffered.unacknowledged_bytes == 0;
        let is_raw = self.framing == SocketFraming::Raw && session.is_mid_request();
        let is_quiet = is_drained && !self.has_unsent() && self.stream.is_quiet();
        let has_end = self.is_over() || self.has_left() || session.outcome().is_some();
        (is_raw && is_quiet && !has_end).then_some(&self.stream)
    }

    /// Resumes after the pump, which last forwarded bytes at `at` and could not deliver `unsent` to the client.
    pub fn on_pumped(&mut self, at: Moment, unsent: Bytes) {
        self.active_at = at;
        self.stream.write(unsent);
    }

    /// Whether bytes have been read that the session has not taken yet.
    pub fn has_unsent(&self) -> bool {
        !self.input.is_empty() || self.piece.is_some() || !self.decoder.is_between_frames()
    }

    /// With `raw`, the Hit is over when its reply is complete, even if the client could still send something.
    fn has_whole_reply(&self, session: &Session) -> bool {
        self.framing == SocketFraming::Raw && session.answered() > 0
    }

    /// Why the client lost its Hit, or `None` if the Hit finished normally or the client ended it.
    pub fn loss(&self, session: &Session) -> Option<String> {
        match session.outcome()? {
            Outcome::Done | Outcome::ProgramFailed(_) | Outcome::Abandoned => None,
            _ if self.has_whole_reply(session) => None,
            _ => describe::ending(session, Path::new(""), START_WORKER, "zhit").map(|(_, text)| text),
        }
    }

    /// Handles a client that [stopped](super::stops) its job. A job that is still waiting never starts.
    fn stop(&mut self, session: &mut Session, out: &mut Outbox) {
        if session.seq() > 1 || session.is_mid_request() {
            self.stops.asked = session.answered() + 1;
            session.stop_request(self.stops.asked);
        } else if !self.is_over() {
            session.abandon(out);
            self.end(&Over::new(Exit::Lost, "the client stopped its job; nothing ran"));
        }
    }

    /// Reads requests and gives them to the session. Returns whether there were any.
    fn take_requests(&mut self, now: Moment, session: &mut Session, out: &mut Outbox) -> bool {
        let mut moved = false;
        loop {
            if let Some((bytes, last)) = &mut self.piece {
                if !session.write_part(now, bytes, *last) {
                    return moved;
                }
                self.piece = None;
            }
            if self.input.is_empty() {
                let room = self.room(session);
                let read = if room > 0 { self.stream.read(room) } else { None };
                let Some(bytes) = read else {
                    self.notice_end(now, session, out);
                    return moved;
                };
                self.input = bytes;
                moved = true;
            }
            if self.framing == SocketFraming::Raw {
                self.piece = Some((std::mem::take(&mut self.input), false));
                continue;
            }
            match self.decoder.next(&mut self.input) {
                Ok(Some(Frame::Body { bytes, last })) => self.piece = Some((bytes, last)),
                Ok(Some(Frame::Cancel(request))) => {
                    session.cancel(session.number_in_hit(request));
                    session.flush(now, out);
                }
                Ok(Some(Frame::Stop(request))) => {
                    self.stops.asked = session.number_in_hit(request);
                    session.stop_request(self.stops.asked);
                    session.flush(now, out);
                }
                Ok(Some(Frame::VerdictDue)) if session.is_mid_request() && self.verdict == Verdict::Announced => {
                    self.wrong = Some("a frame 'V' came in the middle of a request; end the request first".to_owned());
                    session.abandon(out);
                    return true;
                }
                Ok(Some(Frame::VerdictDue)) if self.verdict == Verdict::Announced => {
                    self.verdict = Verdict::Awaited;
                    self.input.clear();
                    session.complete_with_verdict();
                    return true;
                }
                // The listener has already read the options, and the other frame types are only ever sent to clients.
                Ok(_) => {}
                Err(error) => {
                    self.wrong = Some(error);
                    session.abandon(out);
                    return true;
                }
            }
        }
    }

    /// How many bytes may be read now. This limits the bytes on their way to the handler.
    fn room(&self, session: &Session) -> usize {
        let under_way = session.buffered().unacknowledged_bytes;
        let free = self.under_way_max.saturating_sub(under_way);
        session.room().map_or(0, |room| room.min(free))
    }

    /// Handles a client that has shut down its write side. If that happens between two requests, no more requests will
    /// follow.
    fn notice_end(&mut self, now: Moment, session: &mut Session, out: &mut Outbox) {
        if !self.stream.has_ended() || session.is_complete() || session.outcome().is_some() {
            return;
        }
        // A reset means that the client closed the connection without reading everything, which poll no longer reports.
        // Before its first request we send it only the key, so it must have missed the key.
        if self.stream.error() == Some(Errno::CONNRESET) && session.ledger().maybe == 0 {
            session.on_key_missed();
        }
        match self.framing {
            SocketFraming::Raw if session.room().is_some() => {
                session.write(now, Bytes::new(), true);
                session.complete();
            }
            SocketFraming::Raw => {}
            SocketFraming::Zhit if session.is_mid_request() || !self.decoder.is_between_frames() => {
                session.abandon(out);
            }
            SocketFraming::Zhit => session.complete(),
        }
    }

    /// Writes replies to the connection. Returns whether there were any, or whether the client read more.
    fn give_replies(&mut self, session: &mut Session) -> bool {
        let mut moved = false;
        let before = self.stream.unwritten();
        loop {
            if self.stream.unwritten() >= CALLER_BYTES_MAX {
                self.stream.flush();
            }
            // Leaving bytes in the session applies backpressure, because the handler gets no new credit for them. Once
            // the reply is complete, take all of it, so that the Hit can end before a slow client has read it.
            let is_last = session.outcome().is_some() || self.has_whole_reply(session);
            if self.stream.unwritten() >= CALLER_BYTES_MAX && !is_last {
                break;
            }
            let Some(piece) = session.next_reply() else { break };
            let length = piece.bytes.len() as u64;
            let ended = piece.end.is_some();
            self.announce_verdict(session);
            self.follow_reply(&piece, session);
            self.give(piece);
            session.consumed(length, ended);
            moved = true;
        }
        self.tell_progress(session);
        self.confirm_stop(session);
        self.stream.flush();
        moved || self.stream.unwritten() < before
    }

    fn announce_verdict(&mut self, session: &Session) {
        if self.verdict == Verdict::Unannounced && self.framing == SocketFraming::Zhit && session.gives_verdict() {
            self.verdict = Verdict::Announced;
            self.stream.write(frame::verdict_due());
        }
    }

    fn give(&mut self, piece: Piece) {
        let is_done_well = piece.end == Some(Status::Ok);
        match piece.channel {
            Channel::Body => self.give_body(piece.bytes, is_done_well),
            Channel::Stderr => keep_tail(&mut self.stderr_tail, &piece.bytes, STDERR_TAIL_BYTES),
            Channel::Note => keep_tail(&mut self.note, &piece.bytes, NOTE_BYTES_MAX),
        }
        let Some(status) = piece.end else { return };
        let stderr = std::mem::take(&mut self.stderr_tail);
        let note = std::mem::take(&mut self.note);
        if !is_done_well {
            // With `raw`, the reason appears only in the worker's log.
            if self.framing == SocketFraming::Zhit {
                let text = failure(status, &note, &stderr);
                let (code, text) = status.to_failure(&text);
                self.stream.write(frame::failed(code, text));
            }
        } else if piece.channel != Channel::Body {
            self.give_body(Bytes::new(), true);
        }
    }

    fn give_body(&mut self, bytes: Bytes, last: bool) {
        debug_assert!(bytes.len() <= SOCKET_FRAME_BYTES_MAX as usize, "a chunk");
        match self.framing {
            SocketFraming::Raw => self.stream.write(bytes),
            SocketFraming::Zhit if last || !bytes.is_empty() => {
                self.stream.write(frame::head_of_body(bytes.len(), last));
                self.stream.write(bytes);
            }
            SocketFraming::Zhit => {}
        }
    }

    /// Ends the Hit and tells the client why. Returns the text that was sent.
    pub fn cut(&mut self, session: &mut Session, out: &mut Outbox, why: &str) -> String {
        session.abandon(out);
        let text = format!("the Hit was lost: {why}; {}", describe::ledger(session));
        self.end(&over(session, Exit::Lost, text.clone()));
        text
    }

    /// Echoes an `S` frame to the client once the slot has accepted the stop.
    fn confirm_stop(&mut self, session: &Session) {
        if let Some(work) = session.work().filter(|work| work.state == WorkState::Killing)
            && self.framing == SocketFraming::Zhit
            && work.seq > session.answered()
            && std::mem::replace(&mut self.stops.confirmed, work.seq) != work.seq
        {
            self.stream.write(frame::stop(session.number_for_user(work.seq)));
        }
    }

    /// Sends a progress report, or drops it if it cannot be sent immediately.
    fn tell_progress(&mut self, session: &Session) {
        if self.framing != SocketFraming::Zhit || self.stream.unwritten() > 0 {
            return;
        }
        let work = session.work();
        let progress = if session.is_held_by_debugger() {
            &Progress {
                done: 0,
                total: 0,
                note: "held by a debugger".to_owned(),
            }
        } else if let Some(work) = work
            && let Some(progress) = &work.progress
        {
            progress
        } else {
            return;
        };
        let seq = work.map_or(0, |work| work.seq);
        if let Some((told_seq, told_progress)) = &self.told
            && *told_seq == seq
            && told_progress == progress
        {
            return;
        }
        self.stream.write(frame::progress(progress));
        self.told = Some((seq, progress.clone()));
    }

    /// How long the client may be silent now.
    fn idle_max(&self, session: &Session) -> Option<Duration> {
        if session.answered() == session.number_offset() {
            self.first_idle_max
        } else {
            self.idle_max
        }
    }

    /// When the Hit expires if the client neither sends nor reads. `None` while the client is waiting for the handler.
    fn idle_at(&self, session: &Session) -> Option<Moment> {
        let awaits_verdict = matches!(self.verdict, Verdict::Awaited | Verdict::AfterIdle);
        let works = (session.is_outstanding() && !session.is_mid_request()) || awaits_verdict;
        let waits = works && self.stream.unwritten() == 0;
        if waits {
            return None;
        }
        self.idle_max(session).map(|most| self.active_at + most)
    }

    /// Why the client is disconnected at [`idle_at`](Self::idle_at).
    fn describe_idle(&self, session: &Session) -> String {
        let idle = humantime::format_duration(self.idle_max(session).unwrap_or_default());
        let why = match self.framing {
            _ if self.stream.unwritten() > 0 => "the client has not read its reply",
            SocketFraming::Zhit => "the client sent no request",
            SocketFraming::Raw => "neither client nor server sent anything",
        };
        match session.config.leave {
            Leave::Keep => format!("this connection is over: {why} for {idle}; its session is kept for the ttl"),
            _ => format!("the Hit is over: {why} for {idle}"),
        }
    }

    /// When to call `turn` next if no event occurs before then.
    pub fn next_deadline(&self, session: &Session) -> Option<Moment> {
        // Once the client has disconnected, a poll no longer reports the bytes that remain to be read.
        let has_last_bytes = self.has_left() && self.interest(session).contains(Interest::READ);
        let at_once = has_last_bytes.then_some(Moment::ZERO);
        let others = earliest(self.idle_at(session), self.last_bytes_until());
        let due = earliest(earliest(at_once, self.late_at()), others);
        if self.is_over() { None } else { due }
    }

    /// Tells the client that the Hit is over.
    pub fn end(&mut self, over: &Over) {
        self.hit_state = HitState::EndedWithReason(over.text.clone());
        // If this worker dies now, the listener must not move a caller that believes that nothing ran.
        super::handover::set_begun(&self.stream, true);
        tell(&mut self.stream, self.framing, over);
        self.close();
    }

    fn close(&mut self) {
        self.mark_ended();
        self.stream.close_output();
        self.stream.flush();
    }

    /// Records that the Hit is over, and keeps any reason that the client was already given.
    fn mark_ended(&mut self) {
        if !self.is_over() {
            self.hit_state = HitState::Ended;
        }
    }

    /// The reason that the client was given for the end of the Hit. Empty if the Hit ended normally.
    pub fn reason(&self) -> &str {
        match &self.hit_state {
            HitState::EndedWithReason(reason) => reason,
            HitState::Active | HitState::Ended => "",
        }
    }

    /// Whether the Hit is over for this client. If so, call [`leave`](Self::leave).
    pub const fn is_over(&self) -> bool {
        !matches!(self.hit_state, HitState::Active)
    }

    /// Returns the connection, whose client may still read its last reply.
    pub fn leave(self, now: Moment) -> LeavingConnection {
        LeavingConnection::new(now, self.stream)
    }

    /// The events to poll the connection for.
    pub fn interest(&self, session: &Session) -> Interest {
        let reads = !self.is_over() && !self.stream.has_ended() && self.piece.is_none() && self.room(session) > 0;
        Interest::READ.when(reads) | Interest::WRITE.when(self.stream.unwritten() > 0)
    }
}

impl AsFd for Caller {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.stream.as_fd()
    }
}

/// Tells the client that the Hit is over. With `raw`, it only notices that the connection closes.
pub(super) fn tell(stream: &mut Stream, framing: SocketFraming, over: &Over) {
    if framing == SocketFraming::Zhit {
        stream.write(frame::over(over));
    }
}

/// Describes a failed request, using the worker's note and the tail of the handler's standard error.
pub fn failure(status: Status, note: &[u8], stderr: &[u8]) -> String {
    let [note, said] = [note, stderr].map(String::from_utf8_lossy);
    match (&*note, said.trim_end()) {
        ("", "") => status.to_string(),
        ("", said) => said.to_owned(),
        (note, "") => note.to_owned(),
        // The program's own message usually names the real cause, so it comes before the hint.
        (note, said) => match note.strip_suffix(SANDBOX_HINT).and_then(|note| note.strip_suffix("; ")) {
            Some(note) => format!("{note}: {said}; {SANDBOX_HINT}"),
            None => format!("{}: {said}", note.trim_end()),
        },
    }
}

/// Appends bytes to a text, and keeps only its last `most` bytes.
pub fn keep_tail(tail: &mut BytesMut, bytes: &[u8], most: usize) {
    tail.extend_from_slice(bytes);
    let excess = tail.len().saturating_sub(most);
    let _ = tail.split_to(excess);
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::os::unix::net::UnixStream;

    use zhit_core::protocol::message::{CloseReason, Message, Opened};
    use zhit_core::session::Config;

    use super::*;
    use crate::sockets::handover::has_begun;

    #[test]
    fn a_caller_whose_hit_is_over_can_no_longer_move() {
        let (connection, _client) = UnixStream::pair().unwrap();
        let mut caller = Caller::new(Moment::ZERO, connection.into(), SocketFraming::Zhit, None);
        assert!(!has_begun(&caller));
        caller.end(&Over::new(Exit::Lost, "nothing ran"));
        assert!(has_begun(&caller));
    }

    #[test]
    fn a_cancel_counts_even_if_the_connection_closes_right_behind_it() {
        let (connection, mut client) = UnixStream::pair().unwrap();
        let (now, mut out) = (Moment::ZERO, Outbox::new());
        let mut caller = Caller::new(now, connection.into(), SocketFraming::Zhit, None);
        let opened = Opened {
            first_seq: 1,
            ..Opened::default()
        };
        let mut session = Session::in_slot_thread(now, &opened, Config::default());
        // This is the state after a loan.
        session.resume_request(now, true);
        client.write_all(&frame::cancel(1)).unwrap();
        drop(client);
        caller.on_hangup(now, &mut session, &mut out);
        let first_reason = out.iter().find_map(|(_, message)| match message {
            Message::Close(close) => Some(close.reason),
            _ => None,
        });
        assert_eq!(first_reason, Some(CloseReason::CancelRequest));
    }

    #[test]
    fn the_hint_of_a_sandbox_follows_the_message_of_the_program() {
        let note = format!("convert: exit 1; {SANDBOX_HINT}");
        let text = |stderr: &str| failure(Status::Exit(1), note.as_bytes(), stderr.as_bytes());
        assert_eq!(
            text("not a JPEG\n"),
            format!("convert: exit 1: not a JPEG; {SANDBOX_HINT}")
        );
        assert_eq!(text(""), note);
    }
}
