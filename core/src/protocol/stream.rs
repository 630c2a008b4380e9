//! One direction of a Hit: a stream of bytes that is divided into requests or replies.
//!
//! [`Sender`] keeps all bytes until they are acknowledged, and sends them again after a loss. [`Receiver`] delivers
//! each byte once and in order. It gives credit as its reader takes the bytes.
//!
//! There is no retransmission timer. The sender only learns of a loss from the receiver's messages, so it sends nothing
//! to a silent receiver. `core/src/slot/README.md` explains this and rules S1 to S5 under "The stream".
//!
//! A *position* is a number of bytes from the start of the stream, plus [`MESSAGE_COST_BYTES`] for each request or
//! reply (rule S2). In this file, a *message* is one request or reply.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};

use super::ids::{Attach, HitKey};
use super::limits::{
    ACK_DELAY, ACK_EVERY_BYTES, ACK_SOON_BYTES, CHUNK_BYTES_MAX, INLINE_BYTES_MAX, MESSAGE_COST_BYTES,
    REPEATABLE_BYTES_MAX, RESEND_AFTER, SEGMENTS_MAX, WINDOW_BYTES,
};
use super::message::{AckPoint, Channel, Data, Direction, Packet, Segment};
use super::mutation::{Bug, is_planted};
use super::pace::Pace;
use super::status::Status;
use super::time::Moment;

/// How the other side broke the protocol. The Hit then ends (rule S3).
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    /// It sent this many bytes beyond its credit.
    #[error("sent {0} bytes beyond its credit")]
    Credit(u64),
    /// It acknowledged this byte of this request, which was not sent yet.
    #[error("acknowledged request {0}, byte {1}, which was not sent")]
    AckAhead(u64, u64),
    /// A request contained bytes other than its body, or ended with an error.
    #[error("sent bytes that are not the body of a request")]
    Channel,
}

/// Small pieces of a message are merged up to this length, because each separate piece uses more memory than its credit
/// accounts for.
const SMALL_PIECE_BYTES: usize = 1024;

/// Credit that a message costs beyond its bytes.
fn message_cost() -> u64 {
    if is_planted(Bug::FreeEmptyRequests) {
        0
    } else {
        MESSAGE_COST_BYTES
    }
}

/// A place in a stream: the number of a message, and an offset in it.
pub type StreamPosition = (u64, u64);

/// Consecutive bytes of one message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    /// Number of the message.
    pub seq: u64,
    /// Offset of the first byte.
    pub offset: u64,
    /// The kind of the bytes.
    pub channel: Channel,
    /// The bytes.
    pub bytes: Bytes,
    /// How the message ends, if it ends with these bytes.
    pub end: Option<Status>,
}

impl Piece {
    const fn after(&self) -> StreamPosition {
        after((self.seq, self.offset), self.bytes.len(), self.end.is_some())
    }

    /// Whether `next` should be joined to this piece. The end of a message often arrives without bytes.
    fn may_grow_by(&self, next: &Self) -> bool {
        let is_same = (self.seq, self.channel, self.end) == (next.seq, next.channel, None);
        is_same && (next.bytes.is_empty() || self.bytes.len() + next.bytes.len() <= SMALL_PIECE_BYTES)
    }

    /// The credit that this piece costs.
    fn cost(&self) -> u64 {
        self.cost_of(self.bytes.len())
    }

    /// The credit for the first `bytes` bytes of this piece.
    fn cost_of(&self, bytes: usize) -> u64 {
        bytes as u64 + if self.offset == 0 { message_cost() } else { 0 }
    }
}

/// The data that has arrived, but that the reader has not taken yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnreadData {
    /// The number of pieces. A piece may be empty.
    pub pieces: usize,
    /// Their total size.
    pub bytes: u64,
}

/// The data that a client or slot holds in memory for its two streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BufferedData {
    /// The data that it has received but not yet read.
    pub unread: UnreadData,
    /// The outgoing bytes that it keeps until the other side acknowledges them.
    pub unacknowledged_bytes: usize,
}

/// The place that follows `length` bytes from the given place. `ends` means that the message ends with those bytes.
const fn after((seq, offset): StreamPosition, length: usize, ends: bool) -> StreamPosition {
    if ends {
        (seq + 1, 0)
    } else {
        (seq, offset + length as u64)
    }
}

/// The next DATA for a client or slot, each of which sends one stream and receives the other. It carries bytes or a due
/// acknowledgement.
pub fn next_data(
    now: Moment,
    hit: HitKey,
    attach: Attach,
    direction: Direction,
    sender: &mut Sender,
    receiver: &mut Receiver,
) -> Option<Data> {
    // Calling `ack` marks the acknowledgement as sent, so call it only for a packet that really is sent.
    let (packet, gap) = match sender.next_packet(now, AckPoint::default()) {
        Some(packet) => (packet, false),
        None => (Packet::of_ack(AckPoint::default()), receiver.ack_due(now)?),
    };
    let ack = receiver.ack();
    Some(Data {
        hit,
        attach,
        direction,
        packet: Packet { ack, ..packet },
        gap,
    })
}

/// The sending side of a stream.
#[derive(Clone, Debug, Default)]
pub struct Sender {
    /// Unacknowledged pieces, oldest first.
    kept: VecDeque<Piece>,
    /// The part of `kept` that was sent since the last rewind: the number of whole pieces, and the bytes of the next
    /// one.
    sent: (usize, usize),
    /// The position after the sent bytes.
    sent_position: u64,
    /// Place of the next byte that the program writes.
    next: StreamPosition,
    /// Position of that byte.
    position: u64,
    /// The place after the last byte that was ever sent.
    furthest: StreamPosition,
    acked: StreamPosition,
    /// The position of the first unacknowledged byte.
    acked_position: u64,
    limit: u64,
    /// The most credit that the receiver has given beyond the bytes that it had. This is at most its window.
    credit_max: u64,
    pace: Pace,
    /// When the receiver last made progress. Only meaningful while data is in flight.
    stalled_since: Moment,
    /// The place and time of the last gap that caused a rewind, so that one loss causes only one rewind.
    gap_at: Option<(StreamPosition, Moment)>,
    /// Set during a route change, when the data in flight must arrive before more is sent.
    drains: bool,
    /// After a rewind, the place that the sender had reached before the rewind. If the receiver acknowledges more than
    /// has been sent since the rewind, nothing was lost, and the sender continues from this place.
    sent_before_rewind: Option<StreamPosition>,
    /// The acknowledged pieces, kept for a [restart](Self::restart). `None` if they are not wanted or grew too long.
    beginning: Option<Vec<Piece>>,
}

impl Sender {
    /// A stream that begins with message `first_seq`. The sender may send up to position `limit`.
    pub fn new(first_seq: u64, limit: u64) -> Self {
        let start = (first_seq, 0);
        Self {
            next: start,
            furthest: start,
            acked: start,
            limit: limit.min(WINDOW_BYTES),
            credit_max: limit.min(WINDOW_BYTES),
            ..Self::default()
        }
    }

    /// How many bytes [`write`](Self::write) accepts now, or `None` if not even an empty message fits.
    pub fn room(&self) -> Option<usize> {
        if is_planted(Bug::IgnoresCredit) {
            return Some(usize::MAX);
        }
        let cost = if self.next.1 == 0 { message_cost() } else { 0 };
        let left = self.limit.checked_sub(self.position + cost)?;
        Some(usize::try_from(left).unwrap_or(usize::MAX))
    }

    /// Number of the current message, or of the next one.
    pub const fn seq(&self) -> u64 {
        self.next.0
    }

    /// Whether the current message has bytes already.
    pub const fn is_mid_message(&self) -> bool {
        self.next.1 > 0
    }

    /// Adds bytes to the current message. With `end`, the message ends.
    ///
    /// # Panics
    /// If there are more bytes than [`room`](Self::room), or no room for a new message.
    pub fn write(&mut self, channel: Channel, bytes: Bytes, end: Option<Status>) {
        let room = self.room();
        assert!(
            room.is_some_and(|room| bytes.len() <= room),
            "cannot write {} bytes: the credit is {room:?}",
            bytes.len()
        );
        let mut rest = bytes;
        while rest.len() > CHUNK_BYTES_MAX {
            let first = rest.split_to(CHUNK_BYTES_MAX);
            self.keep(channel, first, None);
        }
        if !rest.is_empty() || end.is_some() {
            self.keep(channel, rest, end);
        }
    }

    fn keep(&mut self, channel: Channel, bytes: Bytes, end: Option<Status>) {
        let (seq, offset) = self.next;
        let piece = Piece {
            seq,
            offset,
            channel,
            bytes,
            end,
        };
        self.position += piece.cost();
        self.next = piece.after();
        self.kept.push_back(piece);
    }

    /// Sets whether to keep acknowledged bytes as long as they total at most [`REPEATABLE_BYTES_MAX`]. Enable this
    /// before the first packet.
    pub fn keep_beginning(&mut self, is_wanted: bool) {
        self.beginning = is_wanted.then(Vec::new);
    }

    /// Whether acknowledged bytes are kept, too.
    pub const fn has_beginning(&self) -> bool {
        self.beginning.is_some()
    }

    /// Returns the next packet to send, with `ack` for the other direction. Returns `None` if everything was sent or
    /// enough is in flight.
    pub fn next_packet(&mut self, now: Moment, ack: AckPoint) -> Option<Packet> {
        let (first_index, first_part) = self.sent;
        let first = self.kept.get(first_index)?;
        let (seq, offset) = (first.seq, first.offset + first_part as u64);
        let under_way = self.sent_position - self.acked_position;
        let mut bytes_max = self.pace.packet_bytes_max();
        let is_paced = !is_planted(Bug::UnpacedSender);
        self.drains &= self.is_under_way();
        if self.drains || is_paced && under_way + bytes_max as u64 / 2 > self.pace.bytes_max() {
            return None;
        }
        if !is_paced {
            bytes_max = CHUNK_BYTES_MAX;
        }
        // Most packets have one segment.
        let mut segments = Vec::with_capacity(1);
        let mut bytes = 0;
        let mut behind = self.acked;
        while let Some(piece) = self.kept.get(self.sent.0) {
            let part = self.sent.1;
            let left = piece.bytes.len() - part;
            let length = left.min(bytes_max);
            if !segments.is_empty()
                && (bytes + length > bytes_max.min(INLINE_BYTES_MAX) || segments.len() == SEGMENTS_MAX)
            {
                break;
            }
            bytes += length;
            let ends = piece.end.is_some() && length == left;
            behind = after((piece.seq, piece.offset + part as u64), length, ends);
            let loses_end = is_planted(Bug::LostEnd) && piece.after() <= self.furthest;
            segments.push(Segment {
                channel: piece.channel,
                length: length as u32,
                end: if ends && !loses_end { piece.end } else { None },
            });
            self.sent_position += if part == 0 {
                piece.cost_of(length)
            } else {
                length as u64
            };
            if length < left {
                self.sent.1 += length;
                break;
            }
            self.sent = (self.sent.0 + 1, 0);
        }
        let body = self.gather(first_index, first_part, bytes);
        self.furthest = self.furthest.max(behind);
        if (first_index == 0 && first_part == 0) || is_planted(Bug::UnpacedSender) {
            self.stalled_since = now;
        }
        self.pace.on_sent(now, self.acked_position, self.sent_position);
        Some(Packet {
            ack,
            seq,
            offset,
            segments,
            body,
        })
    }

    /// The place after the bytes sent since the last rewind.
    fn place_sent(&self) -> StreamPosition {
        let (index, part) = self.sent;
        match (
            self.kept.get(index),
            index.checked_sub(1).and_then(|last| self.kept.get(last)),
        ) {
            (Some(piece), _) if part > 0 => (piece.seq, piece.offset + part as u64),
            (_, Some(last)) => last.after(),
            (_, None) => self.acked,
        }
    }

    /// Returns `bytes` bytes, starting at byte `part` of the piece `index`. Copies them only if they are in several
    /// pieces.
    fn gather(&self, index: usize, part: usize, bytes: usize) -> Bytes {
        if let Some(first) = self.kept.get(index).filter(|first| part + bytes <= first.bytes.len()) {
            return first.bytes.slice(part..part + bytes);
        }
        let mut body = BytesMut::with_capacity(bytes);
        let mut skipped = part;
        for piece in self.kept.range(index..) {
            let end = piece.bytes.len().min(skipped + bytes - body.len());
            body.extend_from_slice(piece.bytes.get(std::mem::take(&mut skipped)..end).unwrap_or_default());
            if body.len() == bytes {
                break;
            }
        }
        body.freeze()
    }

    /// Processes an acknowledgement. `has_gap` means that the receiver reports missing bytes.
    ///
    /// # Errors
    /// [`Violation::AckAhead`] if it acknowledges bytes that were never sent.
    pub fn on_ack(&mut self, now: Moment, ack: AckPoint, has_gap: bool) -> Result<(), Violation> {
        let point = (ack.seq, ack.offset);
        if point > self.furthest {
            return Err(Violation::AckAhead(ack.seq, ack.offset));
        }
        let forward = point >= self.acked || is_planted(Bug::UnorderedStream);
        if point > self.acked {
            if self.beginning.is_some() {
                self.copy_received(point);
            }
            self.remove_received(point)?;
            self.stalled_since = now;
            self.pace.on_acked(now, self.acked_position, self.sent_position);
        }
        if forward {
            self.acked = point;
        }
        // A peer cannot make this side buffer more than a window.
        let kept_from = if self.beginning.is_some() {
            0
        } else {
            self.acked_position
        };
        let limit = ack.limit.min(kept_from + WINDOW_BYTES);
        self.limit = if is_planted(Bug::UnorderedStream) {
            limit
        } else {
            self.limit.max(limit)
        };
        self.credit_max = self.credit_max.max(self.limit.saturating_sub(self.acked_position));
        if !forward {
            return Ok(());
        }
        let known = |(at, when): (_, Moment)| at == point && now.since(when) < RESEND_AFTER;
        if has_gap && !self.gap_at.is_some_and(known) {
            self.gap_at = Some((point, now));
            self.rewind();
            // The receiver dropped everything after the gap, so it must be resent.
            self.sent_before_rewind = None;
        } else if self.is_under_way() && now.since(self.stalled_since) >= self.pace.resend_after() {
            self.rewind();
            self.pace.slow_down();
        }
        Ok(())
    }

    /// Saves the bytes before this place in `beginning`, or discards `beginning` if it grows too long.
    #[cold]
    fn copy_received(&mut self, point: StreamPosition) {
        let mut position = self.acked_position;
        for piece in self.kept.iter().take_while(|piece| (piece.seq, piece.offset) < point) {
            let mut piece = piece.clone();
            if piece.after() > point {
                piece.bytes.truncate((point.1 - piece.offset) as usize);
                piece.end = None;
            }
            position += piece.cost();
            self.beginning.get_or_insert_default().push(piece);
        }
        if position > REPEATABLE_BYTES_MAX {
            self.beginning = None;
        }
    }

    /// Removes the bytes before this place, which have arrived.
    fn remove_received(&mut self, point: StreamPosition) -> Result<(), Violation> {
        let was_sent_before = self.sent_before_rewind.is_some() && point > self.place_sent();
        while let Some(piece) = self.kept.pop_front_if(|piece| piece.after() <= point) {
            self.acked_position += piece.cost();
            self.sent = self.sent.0.checked_sub(1).map_or((0, 0), |index| (index, self.sent.1));
        }
        if let Some(piece) = self
            .kept
            .front_mut()
            .filter(|piece| piece.seq == point.0 && piece.offset < point.1)
        {
            if point.1 - piece.offset > piece.bytes.len() as u64 {
                // The message ends before this place.
                self.sent_position = self.sent_position.max(self.acked_position);
                return Err(Violation::AckAhead(point.0, point.1));
            }
            let received = (point.1 - piece.offset) as usize;
            self.acked_position += piece.cost_of(received);
            let _ = piece.bytes.split_to(received);
            piece.offset = point.1;
            if self.sent.0 == 0 {
                self.sent.1 = self.sent.1.saturating_sub(received);
            }
        }
        self.sent_position = self.sent_position.max(self.acked_position);
        // These bytes arrived without being resent, so nothing was lost, and the rest is still in flight.
        if was_sent_before && let Some(position) = self.sent_before_rewind.take() {
            self.skip_to(position);
        }
        Ok(())
    }

    /// Marks all bytes before this place as sent.
    fn skip_to(&mut self, position: StreamPosition) {
        let whole = self.kept.iter().take_while(|piece| piece.after() <= position);
        let (count, cost) = whole.fold((0, 0), |(count, cost), piece| (count + 1, cost + piece.cost()));
        let next = self
            .kept
            .get(count)
            .filter(|piece| piece.seq == position.0 && piece.offset < position.1);
        let part = next.map_or(0, |piece| (position.1 - piece.offset) as usize);
        let part_cost = next.map_or(0, |piece| piece.cost_of(part));
        self.sent = (count, part);
        self.sent_position = self.acked_position + cost + part_cost;
    }

    /// Resends all unacknowledged bytes, because the route changed or may have lost some.
    pub fn rewind(&mut self) {
        self.drains = false;
        self.sent_before_rewind = Some(self.furthest);
        self.sent = (0, 0);
        self.sent_position = self.acked_position;
        self.pace.restart();
    }

    /// Starts over with a receiver that knows nothing of the stream. Returns `false` if the previous receiver
    /// acknowledged bytes that have since been discarded.
    pub fn restart(&mut self) -> bool {
        for piece in self.beginning.iter_mut().flat_map(|pieces| pieces.drain(..).rev()) {
            self.acked = (piece.seq, piece.offset);
            self.acked_position = 0;
            self.kept.push_front(piece);
        }
        let is_whole = self.acked_position == 0;
        if is_whole {
            self.rewind();
            self.furthest = self.acked;
            self.sent_before_rewind = None;
            self.gap_at = None;
        }
        is_whole
    }

    /// Continues on a new route. `ack` is the receiver's answer on that route, and only the bytes after it are needed.
    /// If the old route still works, the bytes in flight arrive there before more are sent on the new one.
    ///
    /// # Errors
    /// Like [`on_ack`](Self::on_ack).
    pub fn on_new_route(&mut self, now: Moment, ack: AckPoint, old_route_works: bool) -> Result<(), Violation> {
        if !old_route_works {
            // The time without an answer says nothing about the speed of the new route.
            self.stalled_since = now;
        }
        self.on_ack(now, ack, false)?;
        if old_route_works {
            self.drains = true;
        } else {
            self.rewind();
        }
        Ok(())
    }

    /// Whether any sent bytes are still unacknowledged.
    pub fn is_under_way(&self) -> bool {
        self.sent != (0, 0)
    }

    /// Whether there are bytes to send.
    pub fn has_unsent(&self) -> bool {
        self.sent.0 < self.kept.len()
    }

    /// Whether all written bytes are acknowledged.
    pub fn is_all_acked(&self) -> bool {
        self.kept.is_empty()
    }

    /// Whether the receiver has renewed all credit, which it does when its reader has taken everything.
    pub const fn is_all_read(&self) -> bool {
        self.limit >= self.position + self.credit_max
    }

    /// The last message that was sent, at least partly. If there is none, one less than the first number.
    pub fn last_sent(&self) -> u64 {
        let (seq, offset) = self.furthest;
        seq - u64::from(offset == 0)
    }

    /// Bytes that are kept until their acknowledgement.
    pub fn kept_bytes(&self) -> usize {
        self.kept.iter().map(|piece| piece.bytes.len()).sum()
    }
}

/// The receiving side of a stream.
#[derive(Clone, Debug, Default)]
pub struct Receiver {
    /// Whether only bodies are allowed, as in requests.
    is_body_only: bool,
    /// Place of the next byte to receive.
    next: StreamPosition,
    /// Position of that byte.
    position: u64,
    /// The position after the last byte that the reader has taken.
    consumed: u64,
    window: u64,
    /// The last acknowledgement, and the position of the next byte at that time.
    last_ack: AckPoint,
    last_ack_position: u64,
    /// When the next acknowledgement is due.
    ack_at: Option<Moment>,
    has_gap: bool,
    inbox: VecDeque<Piece>,
}

impl Receiver {
    /// A stream that begins with message `first_seq`. The sender may be `window` bytes ahead of the reader.
    pub fn new(first_seq: u64, window: u64, is_body_only: bool) -> Self {
        let last_ack = AckPoint {
            seq: first_seq,
            offset: 0,
            limit: window,
        };
        Self {
            is_body_only,
            next: (first_seq, 0),
            window,
            last_ack,
            ..Self::default()
        }
    }

    /// Raises the credit.
    pub fn raise_window(&mut self, now: Moment, window: u64) {
        self.window = self.window.max(window);
        self.ack_within(now, Duration::ZERO);
    }

    /// Whether this packet contains the next expected bytes. If a late packet on an old route does not, the caller
    /// should drop it, because it is no evidence of a loss.
    pub fn continues_with(&self, packet: &Packet) -> bool {
        (packet.seq, packet.offset) <= self.next
    }

    /// Processes a packet, dropping any bytes that were already received.
    ///
    /// # Errors
    /// [`Violation`] if the packet exceeds the credit, or has bytes that are not allowed in a request. The segments
    /// before that one are accepted.
    pub fn on_packet(&mut self, now: Moment, packet: &Packet) -> Result<(), Violation> {
        if packet.segments.is_empty() {
            return Ok(());
        }
        let start = (packet.seq, packet.offset);
        self.ack_within(now, ACK_DELAY);
        if start > self.next && !is_planted(Bug::UnorderedStream) {
            self.has_gap = true;
            return Ok(());
        }
        if is_planted(Bug::UnorderedStream) {
            self.next = start;
        }
        let is_repeated = start < self.next;
        let mut at = start;
        let mut from = 0;
        for segment in &packet.segments {
            let until = packet.body.len().min(from + segment.length as usize);
            at = self.on_segment(at, *segment, packet.body.slice(from..until), is_repeated)?;
            from = until;
        }
        Ok(())
    }

    /// Processes a segment that starts at `at`, and returns the place after it. The new bytes of a repeated packet are
    /// copied, so that a few bytes do not keep the whole packet in memory.
    fn on_segment(
        &mut self,
        at: StreamPosition,
        segment: Segment,
        mut bytes: Bytes,
        is_repeated: bool,
    ) -> Result<StreamPosition, Violation> {
        let after = after(at, bytes.len(), segment.end.is_some());
        if after <= self.next {
            return Ok(after);
        }
        if self.is_body_only && (segment.channel != Channel::Body || segment.end.is_some_and(|status| !status.is_ok()))
        {
            return Err(Violation::Channel);
        }
        let (seq, offset) = self.next;
        if is_repeated {
            let known = offset.saturating_sub(at.1) as usize;
            bytes = Bytes::copy_from_slice(bytes.get(known..).unwrap_or_default());
        }
        let piece = Piece {
            seq,
            offset,
            channel: segment.channel,
            bytes,
            end: segment.end,
        };
        let position = self.position + piece.cost();
        if position > self.last_ack.limit && !is_planted(Bug::IgnoresCredit) {
            return Err(Violation::Credit(position - self.last_ack.limit));
        }
        self.position = position;
        self.next = after;
        match self.inbox.back_mut() {
            Some(last) if last.may_grow_by(&piece) => {
                if !piece.bytes.is_empty() {
                    last.bytes = [&last.bytes[..], &piece.bytes].concat().into();
                }
                last.end = piece.end;
            }
            _ => self.inbox.push_back(piece),
        }
        Ok(after)
    }

    /// The oldest piece that was not taken yet.
    pub fn peek(&self) -> Option<&Piece> {
        self.inbox.front()
    }

    /// Takes the oldest piece. Call [`consumed`](Self::consumed) later to renew its credit.
    pub fn take(&mut self) -> Option<Piece> {
        self.inbox.pop_front()
    }

    /// Takes the oldest piece if it `fits`.
    pub fn take_if(&mut self, fits: impl FnOnce(&Piece) -> bool) -> Option<Piece> {
        self.inbox.pop_front_if(|piece| fits(piece))
    }

    /// Whether the reader is at least half a window behind.
    pub const fn is_backed_up(&self) -> bool {
        self.position - self.consumed >= self.window / 2
    }

    /// Drops the pieces of this message and of later ones. Returns whether there were any.
    pub fn drop_from(&mut self, seq: u64) -> bool {
        let before = self.inbox.len();
        self.inbox.retain(|piece| piece.seq < seq);
        self.inbox.len() < before
    }

    /// Records that the reader has finished with these bytes and, if `ended` is set, with the end of a message.
    pub fn consumed(&mut self, bytes: u64, ended: bool) {
        let cost = bytes + if ended { message_cost() } else { 0 };
        self.consumed = (self.consumed + cost).min(self.position);
    }

    /// Returns the current acknowledgement, which the caller must send.
    pub fn ack(&mut self) -> AckPoint {
        self.last_ack = AckPoint {
            seq: self.next.0,
            offset: self.next.1,
            limit: self.consumed + self.window,
        };
        self.last_ack_position = self.position;
        self.ack_at = None;
        self.last_ack
    }

    /// Returns `Some` if an acknowledgement is due now, with `true` if it reports missing bytes.
    pub fn ack_due(&mut self, now: Moment) -> Option<bool> {
        if std::mem::take(&mut self.has_gap) {
            return Some(true);
        }
        let opened = self.consumed + self.window >= self.last_ack.limit + ACK_EVERY_BYTES.min(self.window / 4);
        let late = self.ack_at.is_some_and(|at| at <= now);
        // Frequent acknowledgements at the start show the sender the speed of the route.
        let soon = self.position - self.last_ack_position >= self.last_ack_position.max(ACK_SOON_BYTES);
        (opened || late || soon).then_some(false)
    }

    /// Whether there is credit that the sender has not been told about.
    pub const fn has_unsent_credit(&self) -> bool {
        self.consumed + self.window > self.last_ack.limit
    }

    /// Makes an acknowledgement due after at most `span`.
    pub fn ack_within(&mut self, now: Moment, span: Duration) {
        let at = now + span;
        self.ack_at = Some(self.ack_at.map_or(at, |earlier| earlier.min(at)));
    }

    /// When [`ack_due`](Self::ack_due) next returns something, if no more bytes arrive.
    pub const fn next_deadline(&self) -> Option<Moment> {
        self.ack_at
    }

    /// Position of the next byte to receive.
    pub const fn received(&self) -> u64 {
        self.position
    }

    /// Place of the next byte to receive.
    pub const fn next(&self) -> StreamPosition {
        self.next
    }

    /// Number of pieces, and of bytes, that the reader has not taken yet.
    pub fn unread(&self) -> UnreadData {
        UnreadData {
            pieces: self.inbox.len(),
            bytes: self.inbox.iter().map(|piece| piece.bytes.len() as u64).sum(),
        }
    }
}

#[cfg(test)]
mod tests;
