//! The builtin handlers, which need no program. Their names and help texts are in `layout/handler.rs`. Bodies pass
//! through without being copied, so they are fast enough for benchmarks.

use std::fmt;
use std::ops::Range;
use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use xxhash_rust::xxh3::Xxh3;
use zhit_core::protocol::limits::CHUNK_BYTES_MAX;
use zhit_core::protocol::message::Channel;
use zhit_core::protocol::time::earliest;
use zhit_core::protocol::{Moment, Status};
use zhit_core::slot::{End, Reply};
use zhit_core::text::Choice as _;

use super::notes;
use super::running::{RequestContext, RunningHandler, TURN_BYTES_MAX, TurnResult};
use crate::layout::{Builtin, parse_bytes, parse_duration};

/// The maximum length of an argument, such as a duration or a size.
const ARGUMENT_BYTES_MAX: usize = 64;

/// The length of the block that `source` repeats. It is the largest prime below the chunk size, so if a chunk of a
/// round size is lost or repeated, the bytes after it no longer match.
const SOURCE_BLOCK_BYTES: usize = 262_139;

/// A request to a builtin.
#[derive(Default)]
pub(super) struct BuiltinRun {
    name: &'static str,
    work: Work,
    /// Reply bytes that are waiting for room.
    pending: Bytes,
    /// How many request bytes were fed to the builtin, and how many it has read.
    fed: u64,
    taken: u64,
    /// Whether the whole request has arrived.
    is_complete: bool,
    timeout: Option<Duration>,
    timeout_at: Option<Moment>,
    /// The result of the request, which the next turn returns.
    result: Option<Reply>,
    /// Whether the last turn stopped at the per-turn limit although there was room for more output.
    is_cut_short: bool,
}

/// The work of a builtin: first it reads the request, then it replies.
#[derive(Default)]
enum Work {
    /// Ignores the request, and replies with these bytes.
    Answer(Bytes),
    Echo,
    /// Collects the argument of `sleep` or `source`.
    Argument(Builtin, Vec<u8>),
    /// Hashes the request.
    Sink(Box<Xxh3>),
    Sleep(Moment),
    /// Outputs this range of the source.
    Source(Range<u64>),
    /// Nothing is left to do except send the pending bytes.
    #[default]
    Done,
}

impl BuiltinRun {
    pub(super) fn start(builtin: Builtin, context: &RequestContext<'_>, now: Moment) -> Self {
        let work = match builtin {
            Builtin::Hello => Work::Answer(Bytes::from_static(b"World")),
            Builtin::Whoami => Work::Answer(whoami(context)),
            Builtin::Echo => Work::Echo,
            Builtin::Sleep | Builtin::Source => Work::Argument(builtin, Vec::new()),
            Builtin::Sink => Work::Sink(Box::default()),
        };
        Self {
            name: builtin.name(),
            work,
            timeout: context.timeout,
            timeout_at: context.timeout.map(|timeout| now + timeout),
            ..Self::default()
        }
    }

    pub(super) fn not_started(note: String) -> Self {
        Self {
            result: Some((Status::NotStarted, note)),
            ..Self::default()
        }
    }

    /// Prepares the reply to a complete request, or returns the reason why the request is invalid.
    fn answer(&mut self, now: Moment) -> Result<(), String> {
        match std::mem::take(&mut self.work) {
            Work::Answer(answer) => self.pending = answer,
            Work::Sink(hash) => self.pending = format!("{} {:016x}", self.fed, hash.digest()).into(),
            Work::Argument(builtin, text) => self.work = work_for(builtin, &text, now)?,
            work => self.work = work,
        }
        Ok(())
    }

    /// Outputs as much of the reply as fits. Returns the request's result if it has finished.
    fn reply(&mut self, now: Moment, room: usize, done: &mut TurnResult) -> Option<Reply> {
        if self.is_complete
            && let Err(wanted) = self.answer(now)
        {
            return Some((Status::Refused, wanted));
        }
        let mut left = room.min(TURN_BYTES_MAX);
        while left > 0 {
            let chunk = self.next_chunk(left);
            if chunk.is_empty() {
                break;
            }
            left -= chunk.len();
            done.output.push((Channel::Body, chunk));
        }
        self.is_cut_short = left == 0 && room > TURN_BYTES_MAX;
        self.is_done(now).then(|| (Status::Ok, String::new()))
    }

    /// The next bytes of the reply; empty if there are none.
    fn next_chunk(&mut self, room: usize) -> Bytes {
        if let Work::Source(rest) = &mut self.work
            && self.pending.is_empty()
        {
            let start = (rest.start % SOURCE_BLOCK_BYTES as u64) as usize;
            let length = (rest.end - rest.start).min((SOURCE_BLOCK_BYTES - start) as u64);
            self.pending = source_block().slice(start..start + length as usize);
            rest.start += length;
        }
        self.pending.split_to(self.pending.len().min(room).min(CHUNK_BYTES_MAX))
    }

    /// Whether the reply is complete.
    fn is_done(&self, now: Moment) -> bool {
        let waits = match &self.work {
            Work::Sleep(until) => now < *until,
            Work::Source(rest) => !rest.is_empty(),
            _ => false,
        };
        self.is_complete && self.pending.is_empty() && !waits
    }
}

impl RunningHandler for BuiltinRun {
    fn wants_input(&self) -> bool {
        self.pending.is_empty() && !self.is_complete
    }

    fn feed(&mut self, bytes: Bytes, end: bool) {
        debug_assert!(self.wants_input(), "fed while a piece waits");
        self.fed += bytes.len() as u64;
        match &mut self.work {
            Work::Echo => self.pending = bytes,
            Work::Argument(_, text) => {
                let room = (ARGUMENT_BYTES_MAX + 1).saturating_sub(text.len());
                text.extend(bytes.iter().take(room));
            }
            Work::Sink(hash) => hash.update(&bytes),
            Work::Answer(_) | Work::Sleep(_) | Work::Source(_) | Work::Done => {}
        }
        self.is_complete = end;
    }

    fn turn(&mut self, now: Moment, room: usize, done: &mut TurnResult) {
        if self.timeout_at.is_some_and(|at| now >= at) {
            self.stop(now, Status::Deadline, Duration::ZERO);
        }
        let reply = self.result.take().or_else(|| self.reply(now, room, done));
        // `echo` stops reading input until there is room to output the bytes that it already holds.
        let is_pending = matches!(self.work, Work::Echo) && reply.is_none();
        let taken = self.fed - if is_pending { self.pending.len() as u64 } else { 0 };
        done.taken += taken - std::mem::replace(&mut self.taken, taken);
        done.end = reply.map(End::replied);
    }

    fn stop(&mut self, _now: Moment, why: Status, _grace: Duration) {
        if self.result.is_none() {
            self.result = Some((why, notes::end_note(self.name, why, false, self.timeout, None)));
        }
    }

    fn next_deadline(&self) -> Option<Moment> {
        let due = match self.work {
            _ if self.result.is_some() || self.is_cut_short => Some(Moment::ZERO),
            Work::Sleep(until) => Some(until),
            _ => None,
        };
        earliest(due, self.timeout_at)
    }
}

/// Returns a line that identifies the slot's thread, which stays the same throughout a Hit.
fn whoami(context: &RequestContext<'_>) -> Bytes {
    let thread = rustix::thread::gettid().as_raw_nonzero();
    Bytes::from(format!(
        "{}/{} thread {thread} request {}",
        context.host, context.slot, context.seq
    ))
}

/// The work of `sleep` or `source` for this argument, or the reason why the argument is invalid.
fn work_for(builtin: Builtin, argument: &[u8], now: Moment) -> Result<Work, String> {
    let text = String::from_utf8_lossy(argument);
    let text = if argument.len() > ARGUMENT_BYTES_MAX {
        ""
    } else {
        text.trim()
    };
    let refused = |wanted: &dyn fmt::Display| format!("{builtin}: invalid argument {text:?}: {wanted}");
    if builtin == Builtin::Source {
        let length = parse_bytes(text).map_err(|wanted| refused(&wanted))?;
        return Ok(Work::Source(0..length));
    }
    let text = if text == "0" { "0s" } else { text };
    let span = parse_duration(text).map_err(|cause| format!("{builtin}: {cause}"))?;
    Ok(Work::Sleep(now + span))
}

/// The block that `source` repeats: the numbers of splitmix64 from seed 0, each in little-endian order.
fn source_block() -> &'static Bytes {
    static BLOCK: OnceLock<Bytes> = OnceLock::new();
    BLOCK.get_or_init(|| {
        let mut state = 0_u64;
        let numbers = std::iter::repeat_with(|| {
            state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
            let mut z = state;
            z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
            z ^ (z >> 31)
        });
        numbers.flat_map(u64::to_le_bytes).take(SOURCE_BLOCK_BYTES).collect()
    })
}
