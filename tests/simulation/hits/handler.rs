//! A simulated handler. It reads and writes at varying speeds, and may answer early, fail, or be slow to stop.

use std::time::Duration;

use support::rng::Rng;
use zhit_core::protocol::message::Channel;
use zhit_core::protocol::{Moment, Status};
use zhit_core::slot::Hit;

use super::invariants::{Body, Books};
use crate::seeds::BrokenPromise;

/// A running handler.
#[derive(Debug)]
pub(crate) struct Handler {
    pub(crate) hit: usize,
    pub(crate) seq: u64,
    /// The handler reads at most this many bytes of the request.
    reads_max: u64,
    /// The maximum size of one read or write, and the pause after it.
    chunk_max: u64,
    chunk_pause: Duration,
    /// Whether the handler writes its reply while it still reads.
    full_duplex: bool,
    /// The length of the reply in bytes, or `None` to reply with as many bytes as were read.
    reply: Option<u64>,
    /// How many bytes the handler writes to stderr.
    stderr_bytes: u64,
    /// The delay between finishing reading and replying.
    think_time: Duration,
    status: Status,
    note: String,
    /// How long the handler takes to exit after the stop signal.
    stop_time: Duration,
    // The remaining fields are the handler's running state.
    next_at: Moment,
    /// How many bytes are waiting in the pipe, how many have been read, and whether the end of the request has arrived.
    unread: u64,
    read: u64,
    has_eof: bool,
    is_ready_to_reply: bool,
    reply_written: u64,
    stderr_written: u64,
    deadline: Option<Moment>,
    ends_at: Option<Moment>,
}

/// The result of a step.
#[derive(Debug)]
pub(crate) enum Step {
    /// The handler waits for input, for room to write, or for this moment.
    Waits(Option<Moment>),
    Ended(Status, String),
}

/// The size of a client's requests, which bounds the handler's work so that every seed finishes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scale {
    /// How many requests the client has.
    pub(crate) requests: usize,
    /// The length of the largest request, in bytes.
    pub(crate) largest: u64,
}

impl Handler {
    pub(crate) fn new(
        now: Moment,
        hit: usize,
        seq: u64,
        timeout: Option<Duration>,
        scale: Scale,
        mut rng: Rng,
    ) -> Self {
        let rng = &mut rng;
        let many = scale.requests > 20;
        let reads_max = match rng.within(0..if many { 100 } else { 10 }) {
            0 => 0,
            1 => rng.within(0..scale.largest + 1),
            _ => u64::MAX,
        };
        let reply = match rng.within(0..10) {
            _ if many => Some(rng.pick(&[(3, 0), (1, 20)])),
            0 => Some(0),
            1..=3 => Some(rng.within(0..500)),
            4 => Some(rng.within(0..(scale.largest * 2).clamp(1000, 6_000_000))),
            _ => None,
        };
        let (chunk_max, chunk_pause) = if many || rng.chance(60.0) {
            (u64::MAX, Duration::ZERO)
        } else {
            let chunk = (scale.largest / rng.within(1..60)).max(50);
            (chunk, rng.micros(1..20_000))
        };
        let think_time = match rng.within(0..10) {
            _ if many => rng.micros(0..300),
            0 => rng.millis(1..2500) / (scale.requests as u32 + 2),
            1..=3 => rng.millis(1..200),
            _ => rng.micros(0..5000),
        };
        let failed = rng.chance(10.0);
        Self {
            hit,
            seq,
            reads_max,
            chunk_max,
            chunk_pause,
            full_duplex: rng.chance(30.0) && reply.is_some(),
            reply,
            stderr_bytes: if many || rng.chance(80.0) {
                0
            } else {
                rng.within(1..3000)
            },
            think_time,
            status: if failed { Status::Exit(3) } else { Status::Ok },
            note: if failed {
                "no such thing".to_owned()
            } else {
                String::new()
            },
            stop_time: rng.micros(1..500_000),
            next_at: now,
            unread: 0,
            read: 0,
            has_eof: false,
            is_ready_to_reply: false,
            reply_written: 0,
            stderr_written: 0,
            deadline: timeout.map(|timeout| now + timeout),
            ends_at: None,
        }
    }

    /// Makes this handler echo its request immediately.
    pub(crate) fn echo(self) -> Self {
        Self {
            reads_max: u64::MAX,
            chunk_max: u64::MAX,
            chunk_pause: Duration::ZERO,
            full_duplex: false,
            reply: None,
            stderr_bytes: 0,
            think_time: Duration::ZERO,
            status: Status::Ok,
            note: String::new(),
            ..self
        }
    }

    /// Sends the stop signal. The handler ends a little later.
    pub(crate) fn stop(&mut self, now: Moment) {
        self.ends_at = Some(now + self.stop_time);
    }

    fn has_read_enough(&self) -> bool {
        self.read >= self.reads_max || (self.has_eof && self.unread == 0)
    }

    fn reply(&self) -> u64 {
        self.reply.unwrap_or(self.read)
    }

    /// Continues until the handler waits or ends.
    pub(crate) fn step(&mut self, now: Moment, served: &mut Hit, books: &mut Books) -> Result<Step, BrokenPromise> {
        loop {
            if self.ends_at.is_some_and(|at| at <= now) {
                return Ok(self.end(served, Status::Cancelled, String::new()));
            }
            if self.deadline.is_some_and(|at| at <= now) {
                return Ok(self.end(served, Status::Deadline, String::new()));
            }
            let limit = [self.ends_at, self.deadline].into_iter().flatten().min();
            if self.next_at > now {
                return Ok(Step::Waits(Some(limit.map_or(self.next_at, |at| at.min(self.next_at)))));
            }
            let moved = self.read_input(served, books)? | self.write_output(served, books);
            if moved {
                self.next_at = now + self.chunk_pause;
                continue;
            }
            if !self.has_read_enough() || (self.is_ready_to_reply && self.reply_written < self.reply()) {
                return Ok(Step::Waits(limit));
            }
            if !self.is_ready_to_reply {
                self.is_ready_to_reply = true;
                self.next_at = now + self.think_time;
                continue;
            }
            return Ok(self.end(served, self.status, self.note.clone()));
        }
    }

    /// Ends the handler, and discards the unread input.
    fn end(&self, served: &mut Hit, status: Status, note: String) -> Step {
        served.on_taken(self.unread);
        Step::Ended(status, note)
    }

    fn read_input(&mut self, served: &mut Hit, books: &mut Books) -> Result<bool, BrokenPromise> {
        if self.has_read_enough() {
            return Ok(false);
        }
        let mut moved = false;
        if self.unread == 0
            && let Some(piece) = served.next_input()
        {
            books.handler_read(self.hit, self.seq, &piece)?;
            (self.unread, self.has_eof, moved) = (piece.bytes.len() as u64, piece.end.is_some(), true);
        }
        let chunk = self.unread.min(self.chunk_max);
        if chunk > 0 {
            (self.unread, self.read, moved) = (self.unread - chunk, self.read + chunk, true);
            served.on_taken(chunk);
        }
        Ok(moved)
    }

    fn write_output(&mut self, served: &mut Hit, books: &mut Books) -> bool {
        if !self.full_duplex && !self.is_ready_to_reply {
            return false;
        }
        let room = served.output_room() as u64;
        let (channel, left, at, length) = if self.stderr_written < self.stderr_bytes {
            (
                Channel::Stderr,
                self.stderr_bytes - self.stderr_written,
                &mut self.stderr_written,
                0,
            )
        } else {
            let (reply, length) = (self.reply(), if self.full_duplex { 0 } else { self.read });
            (
                Channel::Body,
                reply - self.reply_written,
                &mut self.reply_written,
                length,
            )
        };
        let chunk = left.min(room).min(self.chunk_max).min(1 << 20);
        if chunk == 0 {
            return false;
        }
        let body = Body::reply(self.hit, self.seq, length, channel);
        books.handler_wrote(self.hit, self.seq, channel, body, chunk);
        served.on_output(channel, body.piece(*at, chunk));
        *at += chunk;
        true
    }
}
