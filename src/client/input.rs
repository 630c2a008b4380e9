//! Reads the requests of `zhit client`: arguments, lines of stdin, or all of stdin as one request. It reads no more
//! than the credit allows.

use std::collections::VecDeque;
use std::io;

use bytes::{Buf as _, Bytes};
use rustix::buffer::spare_capacity;
use rustix::io::retry_on_intr;
use zhit_core::protocol::Moment;
use zhit_core::protocol::limits::CHUNK_BYTES_MAX;
use zhit_core::session::{Session, describe};

use super::byte_order_mark::{IsUtf16, MarkFilter};
use super::meter::Meter;
use crate::client::Input;
use crate::os::PipeWidener;

/// Stdin is read only if there is at least this much room. More room often follows soon, and small reads would make
/// small packets.
const READ_ROOM_MIN: usize = 16 * 1024;

/// How the rest of stdin is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stdin {
    /// Each line is a request.
    Lines,
    /// The whole input is one request.
    Whole,
    /// The whole input is the rest of a request, and further requests may follow.
    Stream,
    /// Stdin is not used, and [`Source::push`] adds further requests.
    Replaced,
    /// Stdin has ended, or is not used.
    Done,
    /// A request has failed, and the rest were dropped.
    Dropped,
}

/// The requests of a client.
#[derive(Debug)]
pub(super) struct Source {
    /// Parts of requests that were read but not yet written to the session. The flag marks the last part of a request.
    parts: VecDeque<(Bytes, bool)>,
    stdin: Stdin,
    /// Whether the last request in `parts` is incomplete.
    is_mid_request: bool,
    has_used_stdin: bool,
    mark_filter: MarkFilter,
    widener: PipeWidener,
    pub(super) meter: Meter,
}

impl Source {
    /// Takes the requests from the input that was chosen on the command line.
    pub(super) fn new(input: &mut Input, widens_pipe: bool) -> Self {
        let meter = Meter::new(input);
        let has_used_stdin = input.has_used_stdin();
        let (arguments, stdin) = match input {
            Input::Arguments(requests) => (std::mem::take(requests), Stdin::Done),
            Input::Lines => (Vec::new(), Stdin::Lines),
            Input::Stdin => (Vec::new(), Stdin::Whole),
            Input::Replay(_) | Input::Call(_) => (Vec::new(), Stdin::Replaced),
        };
        Self {
            parts: arguments.into_iter().map(|request| (request.into(), true)).collect(),
            stdin,
            is_mid_request: stdin == Stdin::Whole,
            has_used_stdin,
            mark_filter: MarkFilter::new(),
            widener: PipeWidener::new(widens_pipe),
            meter,
        }
    }

    /// Queues a request that is being replayed.
    pub(super) fn push(&mut self, request: Vec<u8>, is_last: bool) {
        self.parts.push_back((request.into(), true));
        if is_last {
            self.stdin = Stdin::Done;
        }
    }

    /// Queues a request of a call, once the previous one is answered. With `has_stream`, stdin follows the parts.
    pub(super) fn push_parts(&mut self, parts: Vec<Bytes>, has_stream: bool) {
        self.end_stream();
        let count = parts.len();
        let parts = parts.into_iter().zip(1..);
        self.parts
            .extend(parts.map(|(part, number)| (part, number == count && !has_stream)));
        if has_stream {
            self.stdin = Stdin::Stream;
        }
    }

    /// Declares that no further request will be queued.
    pub(super) fn finish(&mut self) {
        self.end_stream();
        self.stdin = Stdin::Done;
    }

    /// Ends the request with a stream, because stdin has ended or the method has returned without reading it all.
    fn end_stream(&mut self) {
        if self.stdin == Stdin::Stream {
            self.stdin = Stdin::Replaced;
            self.parts.push_back((Bytes::new(), true));
        }
    }

    /// Writes as much as fits into the session, and tells it when there are no more requests. Returns the number of
    /// bytes written.
    pub(super) fn pump(&mut self, now: Moment, session: &mut Session) -> u64 {
        if self.stdin == Stdin::Whole && session.answered() >= session.seq() {
            // The handler answered without reading the whole request, so the rest of stdin is not needed.
            session.complete();
        }
        let mut written = 0;
        while let Some((bytes, is_last)) = self.parts.front_mut() {
            let before = bytes.len();
            let is_written = session.write_part(now, bytes, *is_last);
            let count = (before - bytes.len()) as u64;
            written += count;
            self.meter.on_sent(count, is_written && *is_last);
            if !is_written {
                break;
            }
            self.parts.pop_front();
        }
        if self.stdin == Stdin::Done && self.parts.is_empty() {
            session.complete();
        }
        written
    }

    /// Drops the remaining requests once a failure has stopped the session, and its reply has been printed. Returns a
    /// message that names them.
    pub(super) fn stop_after_failure(&mut self, session: &Session) -> Option<String> {
        let failed = session.failed_request()?;
        if self.stdin == Stdin::Dropped || session.buffered().unread.pieces > 0 {
            return None;
        }
        let next = failed + 1;
        let unwritten = self.parts.drain(..).filter(|(_, is_last)| *is_last).count() as u64;
        let last_complete = session.seq() - 1 + unwritten;
        let last_begun = last_complete + u64::from(self.is_mid_request);
        let dropped = match std::mem::replace(&mut self.stdin, Stdin::Dropped) {
            Stdin::Done => describe::requests(next, last_complete, "never ran")?,
            // Only reading on would show whether stdin has more lines, and that could take forever.
            _ if last_begun < next => "stopped reading stdin".to_owned(),
            _ if last_begun == next => format!("stopped reading stdin, and request {next} never ran"),
            _ => format!("request {next} and later never ran"),
        };
        Some(format!(
            "{dropped}, because request {failed} failed; to continue after a failure, pass --no-fail-fast"
        ))
    }

    /// Whether to read stdin now. A client that gets no slot leaves it unread, so that a script can retry.
    pub(super) fn should_read_stdin(&self, session: &Session) -> bool {
        let is_wanted = matches!(self.stdin, Stdin::Lines | Stdin::Whole | Stdin::Stream) && self.parts.is_empty();
        is_wanted && session.is_open() && session.room().is_some_and(|room| room >= READ_ROOM_MIN)
    }

    /// Whether a retry would miss a part of stdin.
    pub(super) const fn has_used_stdin(&self) -> bool {
        self.has_used_stdin
    }

    /// Reads from stdin once. Returns an empty block at its end, and `None` if nothing was available after all.
    pub(super) fn read_stdin(&mut self, session: &Session) -> io::Result<Option<Bytes>> {
        let room = session.room().unwrap_or(0).min(CHUNK_BYTES_MAX);
        let mut buffer = Vec::with_capacity(room);
        match retry_on_intr(|| rustix::io::read(rustix::stdio::stdin(), spare_capacity(&mut buffer))) {
            Err(rustix::io::Errno::AGAIN) => return Ok(None),
            result => result?,
        };
        self.widener.on_transfer(rustix::stdio::stdin(), buffer.len());
        // Copy a small result, so that it does not keep the large buffer in memory.
        Ok(Some(if buffer.len() < room / 4 {
            Bytes::copy_from_slice(&buffer)
        } else {
            Bytes::from(buffer)
        }))
    }

    /// Queues the requests in a block that [`read_stdin`](Self::read_stdin) has returned.
    pub(super) fn on_read(&mut self, mut block: Bytes) -> Result<(), IsUtf16> {
        let has_ended = block.is_empty();
        self.has_used_stdin |= !has_ended;
        if self.stdin == Stdin::Lines {
            block = self.mark_filter.on_read(block)?;
            while let Some(length) = memchr::memchr(b'\n', &block) {
                self.parts.push_back((block.split_to(length), true));
                block.advance(1);
                self.is_mid_request = false;
            }
        }
        if !block.is_empty() {
            self.parts.push_back((block, false));
            self.is_mid_request = true;
        }
        if has_ended && self.stdin == Stdin::Stream {
            self.end_stream();
        } else if has_ended {
            self.stdin = Stdin::Done;
            self.parts.extend(self.is_mid_request.then(|| (Bytes::new(), true)));
        }
        Ok(())
    }
}
