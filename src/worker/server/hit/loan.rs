//! Lends a caller's connection to its server's thread, so that requests and replies bypass the worker. See "Lending" in
//! src/worker/README.md.

mod answered;

use std::cmp::Ordering;
use std::io::IoSlice;
use std::mem::MaybeUninit;
use std::ops::ControlFlow;
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use rustix::event::{PollFd, PollFlags, Timespec};
use rustix::io::Errno;
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, Shutdown};
use zhit_core::dialogue::{Line as _, during};
use zhit_core::frame::{self, Frame};
use zhit_core::lender::{Activity, BegunRequest, Cause, Lender, LoanEnd, LoanStateWord, Phase, Requests, View};
use zhit_core::protocol::limits::CALLER_BYTES_MAX;
use zhit_core::protocol::message::{Progress, State, WorkState};
use zhit_core::protocol::time::earliest;
use zhit_core::protocol::{Moment, SlotId};
use zhit_core::slot::{Resume, Running};

use self::answered::Reader;
pub use self::answered::{Answered, AnsweredRequest};
use super::claim::Claim;
use super::connection::ServerConnection;
use crate::net::{Interest, Poll};
use crate::sockets::{copy_first_bytes, stops};
use crate::worker::handler::RunningHandler as _;
use crate::worker::process::memory::{LoanMemory, SlotMemory};

/// A loan. It owns the slot's connection to the server, so no request can pass through the worker meanwhile.
pub struct Loan {
    /// The caller's side.
    pub lent: LentConnection,
    server: Box<ServerConnection>,
}

impl Loan {
    /// Lends a caller's connection to the server. Returns both connections if the server takes no loans.
    pub fn begin(
        now: Moment,
        mut server: Box<ServerConnection>,
        connection: OwnedFd,
        terms: Terms<'_>,
    ) -> Result<Self, (Box<ServerConnection>, OwnedFd)> {
        let line = &server.line;
        let begun = match line.claim.memory() {
            Some(memory) if server.takes_loan() => LentConnection::begin(now, &line.stream, memory, connection, terms),
            _ => Err(connection),
        };
        match begun {
            Ok(lent) => {
                server.dialogue.on_loan(terms.label);
                Ok(Self { lent, server })
            }
            Err(connection) => Err((server, connection)),
        }
    }

    /// Checks the loan, and ends it if necessary. If it continues, also returns the requests that the server answered
    /// since the last check.
    pub fn turn(self, now: Moment) -> ControlFlow<(Returned, Box<ServerConnection>), (Self, Answered)> {
        let Self { lent, mut server } = self;
        let line = &mut server.line;
        line.begin_turn();
        let given_back = std::iter::from_fn(|| line.next(CALLER_BYTES_MAX).ok()?).find_map(|frame| match frame {
            Frame::GivenBack(unread) => Some(unread),
            _ => None,
        });
        let turned = match given_back {
            Some(unread) => ControlFlow::Break(lent.on_given_back(now, unread)),
            None => lent.turn(now, line.stream.has_ended(), &line.claim),
        };
        let mut lent = match turned {
            ControlFlow::Continue(lent) => lent,
            ControlFlow::Break(returned) => return ControlFlow::Break(after_loan(returned, server)),
        };
        if let Some(at) = lent.take_output() {
            line.on_output(at);
        }
        line.claim.set_awaits_caller(lent.awaits_caller());
        if lent.is_running() && !lent.awaits_caller() {
            line.claim.report_request(now, server.dialogue.grace());
        }
        let mut answered = lent.read_answered(now);
        line.on_answered(&answered);
        line.end_turn();
        add_methods(&mut answered, &server);
        ControlFlow::Continue((Self { lent, server }, answered))
    }

    /// Ends the loan immediately, because the worker needs the Hit.
    pub fn take_back(self, now: Moment) -> (Returned, Box<ServerConnection>) {
        after_loan(self.lent.take_back(now), self.server)
    }

    /// The connection to the server.
    pub fn server(&self) -> &ServerConnection {
        &self.server
    }

    /// Asks the kernel whether the server is running, or is held by a debugger during a request.
    pub fn state(&self) -> WorkState {
        if self.lent.is_running() {
            self.server.line.claim.work_state(false)
        } else {
            WorkState::Running
        }
    }

    /// When the next turn is due if no event arrives.
    pub fn next_deadline(&self) -> Option<Moment> {
        earliest(Some(self.lent.next_look()), self.server.line.next_deadline())
    }

    /// Adds the events that need a turn to `poll`.
    pub fn wait_for<'a>(&'a self, poll: &mut Poll<'a>) {
        self.server.wait_for(0, poll);
        if let Some(interest) = self.lent.interest() {
            poll.connection(self.lent.connection(), interest);
        }
    }
}

fn add_methods(answered: &mut Answered, server: &ServerConnection) {
    for request in &mut answered.lines {
        request.call = server.line.call(request.seq);
    }
    if let Some(memory) = server.line.claim.memory() {
        answered.methods = memory.calls.take_totals();
    }
}

/// Prepares the connection to the server for the rest of the Hit.
fn after_loan(mut returned: Returned, mut server: Box<ServerConnection>) -> (Returned, Box<ServerConnection>) {
    server.dialogue.after_loan(returned.end, &returned.resume);
    let line = &mut server.line;
    line.claim.set_awaits_caller(returned.awaits_caller);
    if returned.end.was_taken() {
        line.on_taken();
    }
    if returned.end.is_unbegun() {
        // Report the loss, because the server may be closing every connection that it accepts.
        line.claim.report_lost();
    }
    if let Some(at) = returned.output_at {
        line.on_output(at);
    }
    line.on_answered(&returned.answered);
    line.on_loan_ended(returned.resume.answered);
    if returned.end.phase == Phase::Over && returned.end.has_caller_left() {
        // The thread has answered all requests, so a crash can only have happened while it freed the Hit's state.
        line.claim.report_finished();
    }
    if returned.end.was_taken() && returned.end.cause == Cause::LineEnded {
        line.claim.report_lost_request(line.running_call());
    }
    returned.why_lost = returned
        .end
        .why_lost()
        .map(|why| during(&line.method(), line.describe(why)));
    add_methods(&mut returned.answered, &server);
    (returned, server)
}

/// How many times one check tries to end a loan. An attempt fails only if the thread advances at the same moment.
const TRIES_MAX: usize = 8;

/// The caller and the limits of a loan.
#[derive(Clone, Copy, Debug)]
pub struct Terms<'a> {
    /// The slot.
    pub slot: SlotId,
    /// The caller's label.
    pub label: &'a str,
    /// The time limit for a request.
    pub timeout: Option<Duration>,
    /// The maximum idle time between requests.
    pub idle_max: Option<Duration>,
    /// The maximum idle time while the first request is still incomplete.
    pub first_request_within: Option<Duration>,
}

/// The caller's side of a loan: its connection, and the memory that the slot shares with the server.
#[derive(Debug)]
pub struct LentConnection {
    connection: OwnedFd,
    memory: SlotMemory,
    lender: Lender,
    reader: Reader,
    /// The progress of the current request at the last check.
    progress: Option<Progress>,
    /// What the client has closed. With any of these, the connection is always readable.
    hangups: PollFlags,
    stop: stops::Watch,
    /// Set if the slot must check immediately, because it does not know what the client has sent.
    must_look: bool,
    /// Whether the thread was waiting for the client at the last check.
    awaits_caller: bool,
}

/// What comes back to the slot at the end of a loan.
#[derive(Debug)]
pub struct Returned {
    /// The connection.
    pub connection: OwnedFd,
    /// How the loan ended.
    pub end: LoanEnd,
    /// Where the Hit resumes.
    pub resume: Resume,
    /// The requests that the server answered since the last check.
    pub answered: Answered,
    /// When bytes were last transferred.
    pub active_at: Moment,
    /// Bytes that the server received but did not consume.
    pub unread: Bytes,
    /// When the server last sent output, if that has not been reported yet.
    pub output_at: Option<Moment>,
    /// Why the worker must end the Hit, although the server may still use it.
    pub why_lost: Option<String>,
    /// Whether the server was waiting for the client to send or read.
    pub awaits_caller: bool,
}

impl LentConnection {
    /// Lends a client's connection to the thread at the other end of `line`. Returns the connection if this fails.
    pub fn begin(
        now: Moment,
        line: impl AsFd,
        memory: &LoanMemory,
        connection: OwnedFd,
        terms: Terms<'_>,
    ) -> Result<Self, OwnedFd> {
        let mut stop = stops::Watch::default();
        if stop.is_stopped(&connection) {
            // A job that was stopped while it waited must not begin.
            return Err(connection);
        }
        let (memory, word) = memory.begin_loan(terms.slot.number);
        // The thread may answer the first request as soon as it is sent.
        let reader = Reader::new(now, &memory, word);
        let options = frame::options_of_hit(terms.slot, terms.timeout, terms.label);
        let lent = frame::lent(terms.slot.number, word.into());
        // If the first request is a single short frame, send the thread a copy. The thread removes the original from
        // the connection only when it begins the request, so until then another server can still take over.
        let mut first = copy_first_bytes(&connection);
        let must_look = !frame::is_one_request(&first);
        if must_look {
            first.clear();
        }
        let fds = [connection.as_fd()];
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut rights = SendAncillaryBuffer::new(&mut space);
        rights.push(SendAncillaryMessage::ScmRights(&fds));
        let pieces = [&options[..], &lent, &first].map(IoSlice::new);
        let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
        match rustix::net::sendmsg(line, &pieces, &mut rights, flags) {
            // If the server has died, the loan ends when the line closes. The request is still in the connection, so it
            // can move to another server.
            Ok(_) | Err(Errno::PIPE | Errno::CONNRESET) => {}
            // This happens, for example, if too many connections are already waiting for the server.
            Err(_) => return Err(connection),
        }
        let mut lender = Lender::new(now, word, terms.timeout, terms.idle_max);
        lender.look_early();
        if let Some(limit) = terms.first_request_within {
            lender.expect_request_within(limit);
        }
        if !must_look {
            lender.on_first_request(first.len());
        }
        Ok(Self {
            connection,
            reader,
            memory,
            lender,
            progress: None,
            hangups: PollFlags::empty(),
            stop,
            must_look,
            awaits_caller: false,
        })
    }

    /// Checks the loan, and ends it if necessary. `has_line_ended` means that the thread closed its connection to the
    /// worker or died.
    pub fn turn(mut self, now: Moment, has_line_ended: bool, server: &Claim) -> ControlFlow<Returned, Self> {
        self.must_look = false;
        self.hangups |= hangups(&self.connection);
        if self.stop.is_stopped(&self.connection) {
            self.lender.on_stop(now);
        }
        for _ in 0..TRIES_MAX {
            let word = self.memory.word();
            if !self.lender.is_possible(word) {
                return ControlFlow::Break(self.end_unknown(now));
            }
            self.progress = self.memory.progress(word);
            let may_be_stuck = word.phase == Phase::Idle && self.lender.has_timeout();
            let is_just_lent = word.phase == Phase::Lent;
            let unread = count_unread(&self.connection);
            let compare = || frame::compare_with_request(&copy_first_bytes(&self.connection), unread);
            let has_unread = unread > 0;
            let first_request = is_just_lent.then(compare);
            let view = View {
                word,
                times: self.memory.times(),
                moved: if is_just_lent {
                    Activity {
                        input: unread as u64,
                        output: 0,
                    }
                } else {
                    self.memory.moved()
                },
                has_line_ended,
                has_client_left: self.has_left(),
                has_unread: has_unread || (may_be_stuck && server.is_stopped()),
                needs_worker: match word.phase {
                    Phase::Lent => first_request == Some(Ordering::Greater),
                    Phase::Run => has_unread || server.work_state(false).pauses_timers(),
                    _ => false,
                },
                is_incomplete: first_request == Some(Ordering::Less),
            };
            let Some(cause) = self.lender.look(now, &view) else {
                break;
            };
            let end = LoanEnd {
                cause,
                phase: word.phase,
            };
            let is_lost = cause == Cause::Late && !end.goes_on();
            if is_lost && server.held_at(now).is_some_and(|at| !self.lender.is_late(now, at)) {
                // A debugger held the server, so its time limit starts over.
                break;
            }
            if self.memory.replace(word, word.with(end.next_phase())) {
                return ControlFlow::Break(self.end(now, end, Bytes::new()));
            }
        }
        self.awaits_caller = self.is_caller_behind();
        ControlFlow::Continue(self)
    }

    /// Asks the kernel whether the current request is waiting for the client, either for more input or for room for the
    /// reply.
    fn is_caller_behind(&self) -> bool {
        match self.lender.requests().begun {
            None => false,
            Some(BegunRequest::Part) => count_unread(&self.connection) == 0 || is_full(&self.connection),
            Some(BegunRequest::Whole) => is_full(&self.connection),
        }
    }

    /// Whether, at the last check, the thread was waiting for the client to send or read.
    pub const fn awaits_caller(&self) -> bool {
        self.awaits_caller
    }

    /// Ends the loan, because the worker needs the Hit.
    pub fn take_back(mut self, now: Moment) -> Returned {
        for tries in 0.. {
            let word = self.memory.word();
            if !self.lender.is_possible(word) {
                break;
            }
            // Writing a frame takes the thread only microseconds, so try again.
            if word.phase == Phase::Write && tries < TRIES_MAX {
                std::thread::yield_now();
                continue;
            }
            let end = LoanEnd {
                cause: Cause::Needed,
                phase: word.phase,
            };
            if self.memory.replace(word, word.with(end.next_phase())) {
                self.lender.follow(now, word, self.memory.times());
                return self.end(now, end, Bytes::new());
            }
        }
        self.end_unknown(now)
    }

    /// The thread returned the connection or finished. `bytes` holds its phase in one byte, followed by the input that
    /// it did not consume.
    pub fn on_given_back(mut self, now: Moment, mut bytes: Bytes) -> Returned {
        let word = self.memory.word();
        let phase = LoanStateWord::from(u64::from(bytes.try_get_u8().unwrap_or(0))).phase;
        let is_finished = (word.phase, phase) == (Phase::Over, Phase::Over);
        if !self.lender.is_possible(word) || !(is_finished || word.phase == Phase::Given) {
            return self.end_unknown(now);
        }
        self.lender.follow(now, word.with(phase), self.memory.times());
        let (cause, unread) = if is_finished {
            (Cause::Finished, Bytes::new())
        } else {
            (Cause::GivenBack, bytes)
        };
        self.end(
            now,
            LoanEnd {
                cause,
                phase: word.phase,
            },
            unread,
        )
    }

    /// Ends a loan whose shared state the server has corrupted.
    fn end_unknown(self, now: Moment) -> Returned {
        let word = self.memory.clear();
        let end = LoanEnd {
            cause: Cause::Damage,
            phase: word.phase,
        };
        self.end(now, end, Bytes::new())
    }

    fn end(mut self, now: Moment, end: LoanEnd, unread: Bytes) -> Returned {
        let Requests { answered, begun } = self.lender.requests();
        let (bytes_in, bytes_out) = self.memory.bytes();
        let bytes = [bytes_in.saturating_sub(unread.len() as u64), bytes_out];
        // The last check counts too, because a slow client may have moved a few bytes just now.
        let awaits_caller = begun.is_some() && (self.awaits_caller || self.is_caller_behind());
        if end.must_wake_thread() {
            // This fails if the client has disconnected.
            let _ = rustix::net::shutdown(&self.connection, Shutdown::Read);
        }
        Returned {
            answered: self.reader.read(now, &self.memory, answered, true),
            output_at: self.take_output(),
            connection: self.connection,
            end,
            resume: Resume {
                answered,
                running: begun.map(|begun| Running {
                    is_complete: begun == BegunRequest::Whole,
                    bytes,
                }),
                since: self.lender.since(),
                asked_at: self.lender.asked_at(),
            },
            active_at: self.lender.active_at(),
            unread,
            why_lost: None,
            awaits_caller,
        }
    }

    /// The requests that the server answered since the last check.
    pub fn read_answered(&mut self, now: Moment) -> Answered {
        self.reader
            .read(now, &self.memory, self.lender.requests().answered, false)
    }

    /// When the server last sent output, if it has done so since the last call.
    pub fn take_output(&mut self) -> Option<Moment> {
        self.lender.take_output()
    }

    /// Whether, at the last check, the thread was running a request or had one waiting to be read.
    pub fn is_running(&self) -> bool {
        self.lender.requests().begun.is_some() || self.lender.stuck_since().is_some()
    }

    /// The number of the latest request at the last check.
    pub fn request(&self) -> u64 {
        let Requests { answered, begun } = self.lender.requests();
        answered + u64::from(begun.is_some())
    }

    /// The deadline for the next check.
    pub fn next_look(&self) -> Moment {
        if self.must_look {
            Moment::ZERO
        } else {
            self.lender.next_look()
        }
    }

    /// Whether the slot must watch the client's connection for a disconnect, and for what else. That is needed only
    /// during a request; between requests, the server's thread notices a disconnect itself.
    fn interest(&self) -> Option<Interest> {
        let input = Interest::READ.when(self.lender.awaits_input() && self.hangups.is_empty());
        (self.is_running() && !self.has_left()).then_some(input)
    }

    /// Whether the client has closed its connection, and not only its writing side.
    fn has_left(&self) -> bool {
        self.hangups.intersects(!PollFlags::RDHUP)
    }

    /// The client's connection.
    pub const fn connection(&self) -> &OwnedFd {
        &self.connection
    }

    /// The progress of the current request.
    pub const fn progress(&self) -> Option<&Progress> {
        self.progress.as_ref()
    }

    /// Describes the current request, if any, for `zhit ping`. `does` is the state to report during a request.
    pub fn describe(&self, now: Moment, does: WorkState, state: &mut State) {
        let word = self.memory.word();
        state.seq = word.request;
        if matches!(word.phase, Phase::Read | Phase::Run | Phase::Write) {
            let began = self.memory.times().began;
            (state.bytes_in, state.bytes_out) = self.memory.bytes();
            state.state = does;
            state.elapsed_ms = now.since(began).as_millis() as u64;
            state.idle_ms = None;
            state.progress = self.memory.progress(word);
        } else if let Some(since) = self.lender.stuck_since()
            && count_unread(&self.connection) > 0
        {
            // The server is not reading this request.
            state.seq += 1;
            state.state = does;
            state.elapsed_ms = now.since(since).as_millis() as u64;
            state.idle_ms = None;
        } else if word.request > 0 {
            let returned = self.memory.times().ended;
            state.idle_ms = Some(now.since(returned).as_millis() as u64);
        }
    }
}

/// What the client has closed by now.
fn hangups(connection: &OwnedFd) -> PollFlags {
    let mut fds = [PollFd::new(connection, PollFlags::RDHUP)];
    let at_once = Timespec { tv_sec: 0, tv_nsec: 0 };
    rustix::event::poll(&mut fds, Some(&at_once)).map_or(PollFlags::empty(), |_| fds[0].revents())
}

/// Whether the client has left so much unread that a writer has to wait.
fn is_full(connection: &OwnedFd) -> bool {
    let mut fds = [PollFd::new(connection, PollFlags::OUT)];
    let at_once = Timespec { tv_sec: 0, tv_nsec: 0 };
    rustix::event::poll(&mut fds, Some(&at_once)) == Ok(0)
}

/// The number of bytes from the client that are waiting to be read.
fn count_unread(connection: &OwnedFd) -> usize {
    // This cannot fail: the descriptor is a connected socket.
    rustix::io::ioctl_fionread(connection).map_or(0, |count| count as usize)
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::os::unix::net::UnixStream;

    use zhit_core::protocol::WorkerId;

    use super::*;
    use crate::layout::ServerAddress;
    use crate::worker::process::memory::tests::begin_and_give_back;

    const TIMEOUT: Duration = Duration::from_secs(5);

    fn at(seconds: u64) -> Moment {
        Moment::ZERO + Duration::from_secs(seconds)
    }

    /// A loan that begins now. Its server does nothing.
    fn loan(now: Moment, memory: &LoanMemory, connection: UnixStream) -> LentConnection {
        let (line, _server) = UnixStream::pair().unwrap();
        loan_over(&line, now, memory, connection)
    }

    fn loan_over(line: &UnixStream, now: Moment, memory: &LoanMemory, connection: UnixStream) -> LentConnection {
        let terms = Terms {
            slot: SlotId {
                worker: WorkerId(1),
                number: 1,
            },
            label: "",
            timeout: Some(TIMEOUT),
            idle_max: None,
            first_request_within: None,
        };
        LentConnection::begin(now, line, memory, connection.into(), terms).unwrap()
    }

    /// Otherwise its deadline would count from the previous request, and might already have passed.
    #[test]
    fn a_request_that_is_returned_at_once_has_its_own_start() {
        let (memory, _descriptor) = LoanMemory::new(1).unwrap();
        let (connection, _peer) = UnixStream::pair().unwrap();
        let loan = loan(at(10), &memory, connection);
        begin_and_give_back(&memory, 1, at(20));
        let returned = loan.on_given_back(at(21), Bytes::from_static(&[Phase::Run as u8]));
        assert_eq!(
            (returned.resume.running.unwrap().is_complete, returned.resume.since),
            (true, at(20))
        );
    }

    /// A slot can get the old line of a server before the worker has noticed that server's death.
    #[test]
    fn a_loan_to_a_dead_server_leaves_the_request_in_the_connection() {
        let (memory, _descriptor) = LoanMemory::new(1).unwrap();
        let (connection, mut peer) = UnixStream::pair().unwrap();
        peer.write_all(b"E\0\0\0\x01t").unwrap();
        let (line, thread) = UnixStream::pair().unwrap();
        thread.shutdown(std::net::Shutdown::Both).unwrap();
        let server = Claim::elsewhere(ServerAddress::Path("/run/server".into()));
        let loan = loan_over(&line, at(10), &memory, connection);
        let returned = loan.turn(at(10), true, &server).break_value().unwrap();
        assert_eq!(
            (returned.end.cause, returned.end.was_taken()),
            (Cause::LineEnded, false)
        );
        assert_eq!(copy_first_bytes(&returned.connection).len(), 6, "nothing was read");
    }

    #[test]
    fn the_worker_gets_a_waiting_request_before_its_deadline() {
        let (memory, _descriptor) = LoanMemory::new(1).unwrap();
        let (connection, mut peer) = UnixStream::pair().unwrap();
        peer.write_all(b"E\0\0\0\x01t").unwrap();
        let server = Claim::elsewhere(ServerAddress::Path("/run/server".into()));
        let (mut now, mut loan) = (at(10), loan(at(10), &memory, connection));
        let returned = loop {
            match loan.turn(now, false, &server) {
                ControlFlow::Continue(next) => (now, loan) = (next.next_look(), next),
                ControlFlow::Break(returned) => break returned,
            }
        };
        assert!((at(14)..at(15)).contains(&now), "{now:?}");
        assert_eq!(
            (returned.resume.running, returned.resume.asked_at),
            (None, Some(at(10)))
        );
        assert_eq!(copy_first_bytes(&returned.connection).len(), 6, "nothing was read");
    }
}
