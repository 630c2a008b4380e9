//! Lends the connection of a client to the thread of its server, so that requests and replies do not pass the worker. See
//! "Lending" in docs/how-it-works.md.

mod answered;
mod memory;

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

use self::answered::Reader;
pub use self::answered::{Answered, AnsweredRequest};
pub use self::memory::Memory;
use zhit_core::frame;
use zhit_core::lender::{AfterLoan, Cause, Lender, LoanEnd, Phase, View, Word, end, given};
use zhit_core::protocol::message::{Progress, State, WorkState};
use zhit_core::protocol::{Moment, SlotId};
use zhit_core::slot::{Resume, Running};

use self::memory::SlotMemory;
use super::claim::Claim;
use crate::sockets::copy_first_bytes;

/// How often one look tries to end a loan. The thread can be faster only if it goes on at the same moment.
const TRIES_MAX: usize = 8;

/// The page and the limits of a loan.
#[derive(Clone, Copy, Debug)]
pub struct Terms<'a> {
    /// The slot.
    pub slot: SlotId,
    /// The label of the page.
    pub label: &'a str,
    /// The longest time for a request.
    pub timeout: Option<Duration>,
    /// The longest time without a request.
    pub idle_max: Option<Duration>,
    /// The longest silence until the first request is complete.
    pub first_request_within: Option<Duration>,
}

/// A lent connection.
#[derive(Debug)]
pub struct Loan {
    client: OwnedFd,
    memory: SlotMemory,
    lender: Lender,
    reader: Reader,
    /// The progress of the current request at the last look.
    progress: Option<Progress>,
    /// Whether the client has closed its connection.
    has_left: bool,
    /// Whether the slot must look at once, because it does not know what the client has sent.
    must_look: bool,
}

/// A connection after its loan.
#[derive(Debug)]
pub struct EndedLoan {
    /// The connection.
    pub client: OwnedFd,
    /// Why the loan has ended; `None`: the server has given the connection back.
    pub cause: Option<Cause>,
    /// What happens to the Hit.
    pub next: AfterLoan,
    /// Where it goes on.
    pub resume: Resume,
    /// The requests that the server has answered since the last look.
    pub answered: Answered,
    /// When bytes have last moved.
    pub active_at: Moment,
    /// Bytes that the server has received and not used.
    pub unread: Bytes,
    /// When the server has last sent something, if the worker does not know it yet.
    pub output_at: Option<Moment>,
    /// Whether the server had taken the connection.
    pub is_taken: bool,
    /// Whether client and server have both ended the Hit in order. Then nothing is left to do.
    pub is_finished: bool,
    /// Why the worker must end the Hit, although the server may still use it.
    pub why_lost: Option<String>,
}

impl Loan {
    /// Offers a client's connection to the thread at the other end of `line`. Returns the connection if this fails.
    pub fn offer(
        now: Moment,
        line: impl AsFd,
        memory: &Memory,
        client: OwnedFd,
        terms: Terms<'_>,
    ) -> Result<Self, OwnedFd> {
        let (memory, word) = memory.offer(terms.slot.number);
        // The thread may answer the first request as soon as it is sent.
        let reader = Reader::new(now, &memory, word);
        let options = frame::options_of_hit(terms.slot, terms.label);
        let offer = frame::lent(terms.slot.number, word.into());
        // If the first request is a single short frame, the thread gets a copy. It removes the request from the connection when it begins.
        // Until then, another server can still get it.
        let mut first = copy_first_bytes(&client);
        let must_look = !frame::is_one_request(&first);
        if must_look {
            first.clear();
        }
        let fds = [client.as_fd()];
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut rights = SendAncillaryBuffer::new(&mut space);
        rights.push(SendAncillaryMessage::ScmRights(&fds));
        let pieces = [&options[..], &offer, &first].map(IoSlice::new);
        let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
        match rustix::net::sendmsg(line, &pieces, &mut rights, flags) {
            // If the server has died, the loan ends with the line. So the request stays in the connection, and can move to another server.
            Ok(_) | Err(Errno::PIPE | Errno::CONNRESET) => {}
            // For example, too many connections wait for the server.
            Err(_) => return Err(client),
        }
        let mut lender = Lender::new(now, word, terms.timeout, terms.idle_max);
        if let Some(limit) = terms.first_request_within {
            lender.expect_request_within(limit);
        }
        if !must_look {
            lender.on_first_request(first.len());
        }
        Ok(Self {
            client,
            reader,
            memory,
            lender,
            progress: None,
            has_left: false,
            must_look,
        })
    }

    /// Looks at the loan, and ends it if necessary. `has_line_ended`: the thread has closed its connection to the worker, or
    /// has died.
    pub fn turn(mut self, now: Moment, has_line_ended: bool, server: &Claim) -> ControlFlow<EndedLoan, Self> {
        self.must_look = false;
        self.has_left |= has_hung_up(&self.client);
        for _ in 0..TRIES_MAX {
            let word = self.memory.word();
            if !self.lender.is_possible(word) {
                return ControlFlow::Break(self.end_unknown(now));
            }
            self.progress = self.memory.progress(word);
            let may_be_stuck = word.phase == Phase::Idle && self.lender.has_timeout();
            let is_offered = word.phase == Phase::Offered;
            let unread = count_unread(&self.client);
            let compare = || frame::compare_with_request(&copy_first_bytes(&self.client), unread);
            let (has_unread, first_request) = (unread > 0, is_offered.then(compare));
            let view = View {
                word,
                times: self.memory.times(),
                moved: if is_offered {
                    (unread as u64, 0)
                } else {
                    self.memory.moved()
                },
                has_line_ended,
                has_client_left: self.has_left,
                has_unread: has_unread || (may_be_stuck && server.is_stopped()),
                needs_worker: match word.phase {
                    Phase::Offered => first_request == Some(Ordering::Greater),
                    Phase::Run => has_unread || server.is_held(false),
                    _ => false,
                },
                is_incomplete: first_request == Some(Ordering::Less),
            };
            let Some(cause) = self.lender.look(now, &view) else {
                break;
            };
            let (phase, end) = end(word, cause);
            let is_lost = cause == Cause::Late && end.next != AfterLoan::GoesOn;
            if is_lost && server.held_at(now).is_some_and(|at| !self.lender.is_late(now, at)) {
                // A debugger has held the server, so it gets the whole time again.
                break;
            }
            if self.memory.replace(word, word.with(phase)) {
                return ControlFlow::Break(self.ended(now, word, Some(cause), end, Bytes::new()));
            }
        }
        ControlFlow::Continue(self)
    }

    /// The thread has answered all requests of the client, and has ended the Hit.
    fn finish(mut self, now: Moment, word: Word) -> EndedLoan {
        let (_, end) = end(word, Cause::ClientLeft);
        self.lender.follow(now, word, self.memory.times());
        let ended = self.ended(now, word, Some(Cause::ClientLeft), end, Bytes::new());
        EndedLoan {
            is_finished: true,
            ..ended
        }
    }

    /// Ends the loan, because the worker needs the Hit.
    pub fn recall(mut self, now: Moment) -> EndedLoan {
        for tries in 0.. {
            let word = self.memory.word();
            if !self.lender.is_possible(word) {
                break;
            }
            // The thread needs microseconds to write a frame.
            if word.phase == Phase::Write && tries < TRIES_MAX {
                std::thread::yield_now();
                continue;
            }
            let (phase, end) = end(word, Cause::Recall);
            if self.memory.replace(word, word.with(phase)) {
                self.lender.follow(now, word, self.memory.times());
                return self.ended(now, word, Some(Cause::Recall), end, Bytes::new());
            }
        }
        self.end_unknown(now)
    }

    /// The thread has given the connection back, or has finished: its phase in one byte, and the bytes that it has not used.
    pub fn take(mut self, now: Moment, mut bytes: Bytes) -> EndedLoan {
        let word = self.memory.word();
        let phase = Word::from(u64::from(bytes.try_get_u8().unwrap_or(0))).phase;
        let is_finished = (word.phase, phase) == (Phase::Over, Phase::Over);
        if !self.lender.is_possible(word) || !(is_finished || word.phase == Phase::Given) {
            return self.end_unknown(now);
        }
        if is_finished {
            return self.finish(now, word);
        }
        self.lender.follow(now, word.with(phase), self.memory.times());
        self.ended(now, word, None, given(word, phase), bytes)
    }

    /// Ends a loan about which the server has written nonsense.
    fn end_unknown(self, now: Moment) -> EndedLoan {
        let word = self.memory.clear();
        let end = LoanEnd {
            next: AfterLoan::Lost,
            ..self.lender.progress()
        };
        self.ended(now, word, Some(Cause::Damage), end, Bytes::new())
    }

    fn ended(mut self, now: Moment, last: Word, cause: Option<Cause>, end: LoanEnd, unread: Bytes) -> EndedLoan {
        let (bytes_in, bytes_out) = self.memory.bytes();
        let bytes = [bytes_in.saturating_sub(unread.len() as u64), bytes_out];
        if end.next != AfterLoan::GoesOn && (last.phase, end.next) != (Phase::Over, AfterLoan::Done) {
            // Wakes the thread, if it waits for the client. This fails if the client has disconnected.
            let _ = rustix::net::shutdown(&self.client, Shutdown::Read);
        }
        EndedLoan {
            answered: self.reader.read(now, &self.memory, end.answered, true),
            output_at: self.take_output(),
            client: self.client,
            cause,
            next: end.next,
            resume: Resume {
                answered: end.answered,
                running: end.begun.map(|is_complete| Running { is_complete, bytes }),
                since: self.lender.since(),
                asked_at: self.lender.asked_at(),
            },
            active_at: self.lender.active_at(),
            unread,
            is_taken: last.phase != Phase::Offered,
            is_finished: false,
            why_lost: None,
        }
    }

    /// The requests that the server has answered since the last look.
    pub fn read_answered(&mut self, now: Moment) -> Answered {
        self.reader
            .read(now, &self.memory, self.lender.progress().answered, false)
    }

    /// When the server has last sent something, if it has done so since the last call.
    pub fn take_output(&mut self) -> Option<Moment> {
        self.lender.take_output()
    }

    /// Whether the thread had a request at the last look, or should have read one.
    pub fn is_running(&self) -> bool {
        self.lender.progress().begun.is_some() || self.lender.stuck_since().is_some()
    }

    /// The last request at the last look.
    pub fn request(&self) -> u64 {
        let LoanEnd { answered, begun, .. } = self.lender.progress();
        answered + u64::from(begun.is_some())
    }

    /// When to look again at the latest.
    pub fn next_look(&self) -> Moment {
        if self.must_look {
            Moment::ZERO
        } else {
            self.lender.next_look()
        }
    }

    /// The client's connection, if only the slot would notice its end at once. Between two requests, the thread does.
    pub fn watched(&self) -> Option<&OwnedFd> {
        Some(&self.client).filter(|_| self.is_running() && !self.has_left)
    }

    /// The client's connection.
    pub const fn client(&self) -> &OwnedFd {
        &self.client
    }

    /// The progress of the current request.
    pub const fn progress(&self) -> Option<&Progress> {
        self.progress.as_ref()
    }

    /// Describes the current request for `zhit ping`, if there is one. Then the server `does` this.
    pub fn describe(&self, now: Moment, does: WorkState, state: &mut State) {
        let word = self.memory.word();
        state.seq = word.request;
        if matches!(word.phase, Phase::Read | Phase::Run | Phase::Write) {
            let (began, _) = self.memory.times();
            (state.bytes_in, state.bytes_out) = self.memory.bytes();
            state.state = does;
            state.elapsed_ms = now.since(began).as_millis() as u64;
            state.idle_ms = None;
            state.progress = self.memory.progress(word);
        } else if let Some(since) = self.lender.stuck_since().filter(|_| count_unread(&self.client) > 0) {
            // The server does not read this request.
            state.seq += 1;
            state.state = does;
            state.elapsed_ms = now.since(since).as_millis() as u64;
            state.idle_ms = None;
        } else if word.request > 0 {
            let (_, ended) = self.memory.times();
            state.idle_ms = Some(now.since(ended).as_millis() as u64);
        }
    }
}

/// Whether the client has closed its connection, and not only its writing side.
fn has_hung_up(client: &OwnedFd) -> bool {
    let mut fds = [PollFd::new(client, PollFlags::empty())];
    let at_once = Timespec { tv_sec: 0, tv_nsec: 0 };
    rustix::event::poll(&mut fds, Some(&at_once)).is_ok_and(|ready| ready > 0)
}

/// How many bytes of the client wait to be read.
fn count_unread(client: &OwnedFd) -> usize {
    // This cannot fail: the descriptor is a connected socket.
    rustix::io::ioctl_fionread(client).map_or(0, |count| count as usize)
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::os::unix::net::UnixStream;

    use zhit_core::protocol::WorkerId;

    use super::*;
    use crate::layout::ServerAddress;

    const TIMEOUT: Duration = Duration::from_secs(5);

    fn at(seconds: u64) -> Moment {
        Moment::ZERO + Duration::from_secs(seconds)
    }

    /// A loan that begins now. Its server does nothing.
    fn loan(now: Moment, memory: &Memory, client: UnixStream) -> Loan {
        let (line, _server) = UnixStream::pair().unwrap();
        loan_over(&line, now, memory, client)
    }

    fn loan_over(line: &UnixStream, now: Moment, memory: &Memory, client: UnixStream) -> Loan {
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
        Loan::offer(now, line, memory, client.into(), terms).unwrap()
    }

    /// Otherwise its deadline would count from the last request, and could be over already.
    #[test]
    fn a_request_that_is_returned_at_once_has_its_own_start() {
        let (memory, _descriptor) = Memory::new(1).unwrap();
        let (client, _peer) = UnixStream::pair().unwrap();
        let loan = loan(at(10), &memory, client);
        memory::tests::begin_and_give_back(&memory, 1, at(20));
        let ended = loan.take(at(21), Bytes::from_static(&[Phase::Run as u8]));
        assert_eq!(
            (ended.resume.running.unwrap().is_complete, ended.resume.since),
            (true, at(20))
        );
    }

    /// A slot can get the old line of a server before the worker has noticed that server's death.
    #[test]
    fn an_offer_to_a_dead_server_leaves_the_request_in_the_connection() {
        let (memory, _descriptor) = Memory::new(1).unwrap();
        let (client, mut peer) = UnixStream::pair().unwrap();
        peer.write_all(b"E\0\0\0\x01t").unwrap();
        let (line, thread) = UnixStream::pair().unwrap();
        thread.shutdown(std::net::Shutdown::Both).unwrap();
        let server = Claim::elsewhere(ServerAddress::Path("/run/server".into()));
        let loan = loan_over(&line, at(10), &memory, client);
        let ended = loan.turn(at(10), true, &server).break_value().unwrap();
        assert_eq!((ended.cause, ended.is_taken), (Some(Cause::LineEnded), false));
        assert_eq!(copy_first_bytes(&ended.client).len(), 6, "nothing was read");
    }

    #[test]
    fn the_worker_gets_a_waiting_request_before_its_deadline() {
        let (memory, _descriptor) = Memory::new(1).unwrap();
        let (client, mut peer) = UnixStream::pair().unwrap();
        peer.write_all(b"E\0\0\0\x01t").unwrap();
        let server = Claim::elsewhere(ServerAddress::Path("/run/server".into()));
        let (mut now, mut loan) = (at(10), loan(at(10), &memory, client));
        let ended = loop {
            match loan.turn(now, false, &server) {
                ControlFlow::Continue(next) => (now, loan) = (next.next_look(), next),
                ControlFlow::Break(ended) => break ended,
            }
        };
        assert!((at(14)..at(15)).contains(&now), "{now:?}");
        assert_eq!((ended.resume.running, ended.resume.asked_at), (None, Some(at(10))));
        assert_eq!(copy_first_bytes(&ended.client).len(), 6, "nothing was read");
    }
}
