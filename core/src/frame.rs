//! Reads and writes the frames of plain sockets. Pure. docs/sockets.md describes them.

use std::cmp::Ordering;
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};

use crate::Exit;
use crate::protocol::SlotId;
use crate::protocol::limits::{SOCKET_FRAME_BYTES_MAX, SOCKET_TEXT_BYTES_MAX};
use crate::protocol::message::Progress;

/// Bytes before the payload: the type and the length.
pub const HEAD_BYTES: usize = 5;

/// `D`: part of a body.
pub const BODY: u8 = b'D';
/// `E`: the last part of a body.
pub const LAST: u8 = b'E';
const CANCEL: u8 = b'C';
const STOP: u8 = b'S';
/// `F`: the request failed.
pub const FAILED: u8 = b'F';
const PROGRESS: u8 = b'P';
/// The type of a connection's optional first frame, which contains one `key=value` option per line. The listener reads
/// this frame (`src/listener/greeting.rs`).
pub const OPTIONS: u8 = b'H';
/// The type of the frame that tells a server the label of the caller whose requests follow.
pub const LABEL: u8 = b'N';
const METHOD: u8 = b'M';
const RAISED: u8 = b'R';
const KEY: u8 = b'K';
const WAITED: u8 = b'W';
const BUSY: u8 = b'B';
const GRANTED: u8 = b'G';
const VERDICT: u8 = b'V';
/// `X`: the Hit is over.
pub const OVER: u8 = b'X';
/// The type of a frame that appears only in files (`recording.rs`). It marks where part of the body is missing.
pub const CUT: u8 = b'T';
/// The type of another frame that appears only in files. It contains the last bytes of the missing part.
pub const TAIL: u8 = b'Z';
/// The type of two frames between a worker and `zhit.h`: an offer to lend a connection, and its return.
const LENT: u8 = b'L';

/// A frame, or a piece of a body frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Frame {
    /// `D`, `E`: bytes of the body.
    Body {
        /// The bytes.
        bytes: Bytes,
        /// Whether these are the last bytes of the body.
        last: bool,
    },
    /// `C`: cancel the request with this number.
    Cancel(u64),
    /// `S`: cancel the request with this number, and kill its server unless the request ends soon.
    Stop(u64),
    /// `F`: the request has failed.
    Failed {
        /// The handler's code.
        code: u32,
        /// A human-readable reason.
        text: String,
    },
    /// `P`: the progress of the request.
    Progress(Progress),
    /// `M`: the name of the method that the request calls.
    Method(Bytes),
    /// `R`: the name of the error that the method raised.
    Raised(Bytes),
    /// `K`: the Hit's name, which a later connection can use to continue the Hit.
    Key(String),
    /// An empty `V`. From zhit, it announces a verdict on the Hit's program. From a client, it asks for that verdict.
    VerdictDue,
    /// `V`: how the Hit's program ended.
    Verdict {
        /// 0 if the program finished its work.
        code: u32,
        /// A human-readable reason.
        text: String,
    },
    /// `X`: the Hit is over.
    Over(Over),
    /// `L`: the server returns a lent connection. The payload is one byte for the phase, followed by the bytes that the
    /// server did not use.
    GivenBack(Bytes),
}

/// Tells a client how its Hit ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Over {
    /// The exit code of `zhit client` in the same case.
    pub code: u32,
    /// The last request that was answered, or 0 if none was.
    pub answered: u64,
    /// The last request that may have run, or 0 if none did.
    pub maybe: u64,
    /// A human-readable reason.
    pub text: String,
    /// A machine-readable reason, if the code is [`Exit::NoSlot`]. The [`Decoder`] skips its frame.
    pub busy: Option<Busy>,
}

/// `B`: why a client did not get a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Busy {
    /// Other Hits occupy all slots, or a broker limit or `--limit` was reached.
    Full,
    /// The pool has slots and none is leased, but they cannot serve yet.
    Starting,
    /// Any other cause.
    Other,
}

impl Busy {
    const fn word(self) -> &'static str {
        match self {
            Self::Full => "full",
            Self::Starting => "starting",
            Self::Other => "other",
        }
    }
}

impl Over {
    /// The end of a Hit in which no request ran.
    pub fn new(exit: Exit, text: impl Into<String>) -> Self {
        Self {
            code: exit.code().into(),
            answered: 0,
            maybe: 0,
            text: text.into(),
            busy: matches!(exit, Exit::NoSlot).then_some(Busy::Other),
        }
    }

    /// The end of a Hit that did not get a slot.
    pub fn busy(busy: Busy, text: impl Into<String>) -> Self {
        Self {
            busy: Some(busy),
            ..Self::new(Exit::NoSlot, text)
        }
    }
}

/// Reads frames from pieces of any size.
#[derive(Debug)]
pub struct Decoder(State);

#[derive(Debug)]
enum State {
    /// Reading the five bytes that precede a payload.
    Head([u8; HEAD_BYTES], usize),
    /// Reading a body or a frame of an unknown type, with `left` bytes still to come.
    Passing { kind: u8, left: usize },
    /// Reading a payload that must be buffered completely before it is parsed.
    Whole { kind: u8, length: usize, payload: BytesMut },
}

impl Default for Decoder {
    fn default() -> Self {
        Self(State::Head([0; HEAD_BYTES], 0))
    }
}

impl Decoder {
    /// Whether the last frame is complete, and no other has begun.
    pub const fn is_between_frames(&self) -> bool {
        matches!(self.0, State::Head(_, 0))
    }

    /// Takes the next frame or piece of a body from `input`, or returns `None` if more bytes are needed. Skips frames
    /// of unknown types.
    ///
    /// # Errors
    /// Explains why the bytes are not a valid frame. The rest of the input is then unreadable too.
    pub fn next(&mut self, input: &mut Bytes) -> Result<Option<Frame>, String> {
        loop {
            match &mut self.0 {
                State::Head(head, filled) => {
                    let count = input.len().min(HEAD_BYTES - *filled);
                    input.copy_to_slice(&mut head[*filled..*filled + count]);
                    *filled += count;
                    if *filled < HEAD_BYTES {
                        return Ok(None);
                    }
                    let [kind, length @ ..] = *head;
                    self.0 = begin(kind, u32::from_be_bytes(length))?;
                }
                State::Passing { kind, left } => {
                    let bytes = input.split_to(input.len().min(*left));
                    *left -= bytes.len();
                    let is_over = *left == 0;
                    let is_body = matches!(*kind, BODY | LAST);
                    let last = is_over && *kind == LAST;
                    if is_over {
                        *self = Self::default();
                    }
                    if last || (is_body && !bytes.is_empty()) {
                        return Ok(Some(Frame::Body { bytes, last }));
                    }
                    if !is_over {
                        return Ok(None);
                    }
                }
                State::Whole { kind, length, payload } => {
                    payload.put(input.split_to(input.len().min(*length - payload.len())));
                    if payload.len() < *length {
                        return Ok(None);
                    }
                    let frame = whole(*kind, payload)?;
                    *self = Self::default();
                    return Ok(Some(frame));
                }
            }
        }
    }
}

fn begin(kind: u8, length: u32) -> Result<State, String> {
    let max = match kind {
        BODY | LAST => SOCKET_FRAME_BYTES_MAX,
        _ => SOCKET_TEXT_BYTES_MAX,
    };
    if length > max {
        let kind = char::from(kind);
        return Err(format!(
            "a frame {kind:?} claims {length} bytes, at most {max} are allowed"
        ));
    }
    let length = length as usize;
    Ok(match kind {
        CANCEL | STOP | FAILED | PROGRESS | KEY | OVER | LENT | METHOD | RAISED | VERDICT => State::Whole {
            kind,
            length,
            payload: BytesMut::new(),
        },
        _ => State::Passing { kind, left: length },
    })
}

/// Whether these bytes are a complete request in a single frame, optionally preceded by options.
pub fn is_one_request(bytes: &[u8]) -> bool {
    let mut rest = Bytes::copy_from_slice(bytes);
    let first = Decoder::default().next(&mut rest);
    matches!(first, Ok(Some(Frame::Body { last: true, .. }))) && rest.is_empty()
}

/// If these first bytes of a client hold a whole request and then its cancellation, returns where that `C` frame ends.
pub fn end_of_cancelled_request(bytes: &[u8]) -> Option<usize> {
    let mut rest = bytes;
    loop {
        let ([kind, length @ ..], payload) = rest.split_first_chunk::<HEAD_BYTES>()?;
        let length = u32::from_be_bytes(*length);
        begin(*kind, length).ok()?;
        rest = payload.get(length as usize..)?;
        if *kind == LAST {
            return Some(bytes.len() - rest.strip_prefix(&cancel(1)[..])?.len());
        }
    }
}

/// Whether these bytes are exactly one `M` frame, which an empty one may precede.
pub fn are_methods(bytes: &[u8]) -> bool {
    let is_one =
        |bytes: &[u8]| matches!(bytes, [METHOD, 0, 0, 0, length, name @ ..] if name.len() == usize::from(*length));
    is_one(bytes) || bytes.strip_prefix(&[METHOD, 0, 0, 0, 0]).is_some_and(is_one)
}

/// Checks whether `count` bytes form exactly one request. Returns `Less` if they are only the beginning of a request,
/// and `Greater` if more data follows the request or they are not a request at all. `first` is a prefix of those bytes;
/// if the prefix does not show where the request ends, the request may be complete.
pub fn compare_with_request(first: &[u8], count: usize) -> Ordering {
    let mut end = 0;
    while let Some(&kind) = first.get(end) {
        let Some(length) = first[end + 1..].first_chunk().map(|length| u32::from_be_bytes(*length)) else {
            break;
        };
        if !matches!(kind, BODY | LAST) || begin(kind, length).is_err() {
            return Ordering::Greater;
        }
        end += HEAD_BYTES + length as usize;
        if kind == LAST {
            return count.cmp(&end);
        }
    }
    if count < end + HEAD_BYTES {
        Ordering::Less
    } else {
        Ordering::Equal
    }
}

/// Reads the payload of a frame that is not part of a body.
pub fn whole(kind: u8, payload: &[u8]) -> Result<Frame, String> {
    let mut rest = payload;
    let short = |_| {
        let kind = char::from(kind);
        let length = payload.len();
        format!("a frame {kind:?} has {length} bytes, too few for its numeric fields")
    };
    let text = |rest: &[u8]| String::from_utf8_lossy(rest).into_owned();
    Ok(match kind {
        CANCEL => Frame::Cancel(rest.try_get_u64().map_err(short)?),
        STOP => Frame::Stop(rest.try_get_u64().map_err(short)?),
        FAILED => Frame::Failed {
            code: rest.try_get_u32().map_err(short)?,
            text: text(rest),
        },
        PROGRESS => Frame::Progress(Progress {
            done: rest.try_get_u64().map_err(short)?,
            total: rest.try_get_u64().map_err(short)?,
            note: text(rest),
        }),
        METHOD => Frame::Method(Bytes::copy_from_slice(payload)),
        RAISED => Frame::Raised(Bytes::copy_from_slice(payload)),
        KEY => Frame::Key(text(rest)),
        VERDICT if payload.is_empty() => Frame::VerdictDue,
        VERDICT => Frame::Verdict {
            code: rest.try_get_u32().map_err(short)?,
            text: text(rest),
        },
        LENT => Frame::GivenBack(Bytes::copy_from_slice(payload)),
        _ => Frame::Over(Over {
            code: rest.try_get_u32().map_err(short)?,
            answered: rest.try_get_u64().map_err(short)?,
            maybe: rest.try_get_u64().map_err(short)?,
            text: text(rest),
            busy: None,
        }),
    })
}

/// The frame header for `length` bytes of a body.
///
/// # Panics
/// If `length` is too large for a frame.
pub fn head_of_body(length: usize, last: bool) -> Bytes {
    assert!(length <= SOCKET_FRAME_BYTES_MAX as usize, "{length} bytes for a frame");
    let mut head = BytesMut::with_capacity(HEAD_BYTES);
    head.put_u8(if last { LAST } else { BODY });
    head.put_u32(length as u32);
    head.freeze()
}

/// Encodes a `C` frame, which cancels a request.
pub fn cancel(request: u64) -> Bytes {
    frame(CANCEL, &request.to_be_bytes(), "")
}

/// Encodes an `S` frame, which stops a request.
pub fn stop(request: u64) -> Bytes {
    frame(STOP, &request.to_be_bytes(), "")
}

/// Encodes an `H` frame with options.
pub fn options(text: &str) -> Bytes {
    frame(OPTIONS, &[], text)
}

/// Encodes the `H` frame for a server, with the Hit's slot, the first request's time limit and the caller's label.
pub fn options_of_hit(slot: SlotId, timeout: Option<Duration>, label: &str) -> Bytes {
    let timeout = timeout.map_or_default(|timeout| format!("\ntimeout={}ms", timeout.as_millis()));
    match label {
        "" => options(&format!("slot={slot}{timeout}")),
        _ => options(&format!("slot={slot}{timeout}\nlabel={}", without_controls(label))),
    }
}

/// Encodes a `W` frame with a waiting time.
pub fn waited(milliseconds: u64) -> Bytes {
    frame(WAITED, &milliseconds.to_be_bytes(), "")
}

/// Encodes a `G` frame, which tells a client that its Hit has a slot.
pub fn granted() -> Bytes {
    frame(GRANTED, &[], "")
}

/// Encodes an `N` frame with a label.
pub fn label(label: &str) -> Bytes {
    frame(LABEL, &[], &without_controls(label))
}

/// A line break in a label would start another option, and a zero byte would terminate a C string.
fn without_controls(label: &str) -> String {
    label.replace(char::is_control, " ")
}

/// Encodes an `F` frame, which fails a request.
pub fn failed(code: u32, text: &str) -> Bytes {
    frame(FAILED, &code.to_be_bytes(), text)
}

/// Encodes an empty `V` frame, which announces a verdict or asks for it.
pub fn verdict_due() -> Bytes {
    frame(VERDICT, &[], "")
}

/// Encodes a `V` frame with the verdict on a program. Code 0 means that it finished its work.
pub fn verdict(code: u32, text: &str) -> Bytes {
    frame(VERDICT, &code.to_be_bytes(), text)
}

/// Encodes a `P` frame with a progress report.
pub fn progress(progress: &Progress) -> Bytes {
    let numbers = [progress.done.to_be_bytes(), progress.total.to_be_bytes()];
    frame(PROGRESS, numbers.as_flattened(), &progress.note)
}

/// Encodes a `T` frame, which marks a gap of `missing` bytes in the body. 0 means that the rest of the Hit is missing.
pub fn cut(missing: u64) -> Bytes {
    frame(CUT, &missing.to_be_bytes(), "")
}

/// Encodes a `Z` frame of at most [`SOCKET_TEXT_BYTES_MAX`] bytes.
pub fn tail(bytes: &[u8]) -> Bytes {
    frame(TAIL, bytes, "")
}

/// Encodes an `L` frame, which offers to lend a connection. `word` is the slot's state in shared memory.
pub fn lent(slot: u32, word: u64) -> Bytes {
    frame(LENT, &[&slot.to_be_bytes()[..], &word.to_be_bytes()].concat(), "")
}

/// Encodes a `K` frame with the name of a Hit.
pub fn key(name: &str) -> Bytes {
    frame(KEY, &[], name)
}

/// Encodes an `X` frame, preceded by `B` if the client did not get a slot.
pub fn over(over: &Over) -> Bytes {
    let mut numbers = over.code.to_be_bytes().to_vec();
    numbers.extend(over.answered.to_be_bytes());
    numbers.extend(over.maybe.to_be_bytes());
    let busy = over.busy.map_or_default(|busy| frame(BUSY, &[], busy.word()));
    [busy, frame(OVER, &numbers, &over.text)].concat().into()
}

/// Encodes a complete frame, truncating overlong text at a character boundary.
fn frame(kind: u8, numbers: &[u8], text: &str) -> Bytes {
    let room = SOCKET_TEXT_BYTES_MAX as usize - numbers.len();
    let text = &text[..text.floor_char_boundary(room)];
    let length = (numbers.len() + text.len()) as u32;
    let parts = [&[kind][..], &length.to_be_bytes(), numbers, text.as_bytes()];
    parts.concat().into()
}

#[cfg(test)]
mod tests;
