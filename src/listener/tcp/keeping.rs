//! The frames with which a TCP client keeps its connection for further Hits (docs/sockets.md). Pure.
//!
//! These frames end at the bridge. Each Hit gets a new socket pair, so nothing behind the bridge can tell a kept
//! connection from a new one, and no byte of one Hit can reach the slot of the next.

use std::net::{IpAddr, SocketAddr};

use bytes::Bytes;
use zhit_core::frame::{FAILED, HEAD_BYTES, LAST, OPTIONS};

/// A client that wants to keep its connection begins its first `H` frame with this line. It has the form of a label,
/// which the client overrides on the next line.
const WISH: &[u8] = b"label=\tkeep\n";

/// The header of the answer to the wish: `A`, with an IPv6 address and a port.
const AGREEMENT: &[u8] = b"A\0\0\0\x12";

/// An empty `Q`, with which the client ends its Hit. After the agreement, it tells the client that its `Q` may precede
/// the last reply.
const QUIT: &[u8] = b"Q\0\0\0\0";

/// The header of `A` with eight bytes. The client asks for another Hit with this frame, and gets the same frame back.
const AGAIN: &[u8] = b"A\0\0\0\x08";
const AGAIN_BYTES: usize = HEAD_BYTES + 8;

/// What the client's bytes have said so far about keeping its connection after the current Hit.
#[derive(Debug)]
pub(super) enum Keeping {
    /// Holds the client's first bytes, which are too few to tell.
    Undecided(Vec<u8>),
    /// The connection closes with its Hit.
    Off,
    /// The client may end its Hit with `Q`.
    On(Exchange),
    /// The client has sent `Q`. The Hit ends once its requests are answered.
    Quit(Exchange, Interval),
}

/// The meaning of some bytes from the client.
#[derive(Debug)]
pub(super) struct Heard {
    /// The bytes that belong to the current Hit.
    pub(super) of_hit: Bytes,
    /// Whether the bytes completed the wish, so that the client now needs the [`agreement`].
    pub(super) has_wished: bool,
}

impl Keeping {
    pub(super) const fn of_new_connection() -> Self {
        Self::Undecided(Vec::new())
    }

    /// The wish of a connection's first Hit holds for all later ones.
    pub(super) fn of_kept_connection() -> Self {
        Self::On(Exchange::default())
    }

    pub(super) const fn has_quit(&self) -> bool {
        matches!(self, Self::Quit(..))
    }

    /// Whether the client has quit, and its Hit has nothing more to send.
    pub(super) fn is_over(&self) -> bool {
        matches!(self, Self::Quit(exchange, _) if exchange.is_answered())
    }

    /// Whether the client has sent anything but a request for another Hit after its `Q`.
    pub(super) fn must_close(&self) -> bool {
        matches!(self, Self::Quit(_, interval) if interval.next() == Next::Close)
    }

    /// Looks at the client's next bytes.
    pub(super) fn on_input(&mut self, mut bytes: Bytes) -> Heard {
        let wish_ends_at = self.look_for_wish(&bytes);
        let start = wish_ends_at.unwrap_or(0);
        match self {
            Self::Undecided(_) | Self::Off => {}
            Self::On(exchange) => {
                if let Some(at) = exchange.requests.advance(&bytes[start..], Sender::Client) {
                    let rest = bytes.split_off(start + at);
                    *self = Self::Quit(std::mem::take(exchange), Interval(rest.into()));
                }
            }
            Self::Quit(_, interval) => interval.on_input(&bytes.split_off(0)),
        }
        Heard {
            of_hit: bytes,
            has_wished: wish_ends_at.is_some(),
        }
    }

    /// Looks at the Hit's next bytes for the client.
    pub(super) fn on_output(&mut self, bytes: &[u8]) {
        match self {
            // A later agreement could land inside one of the Hit's frames.
            Self::Undecided(_) | Self::Off => *self = Self::Off,
            Self::On(exchange) | Self::Quit(exchange, _) => {
                exchange.replies.advance(bytes, Sender::Hit);
            }
        }
    }

    /// Returns where in `bytes` the wish ends, if they complete it.
    fn look_for_wish(&mut self, bytes: &[u8]) -> Option<usize> {
        let Self::Undecided(first) = self else { return None };
        let missing = HEAD_BYTES + WISH.len() - first.len();
        first.extend(bytes.iter().take(missing));
        if bytes.len() < missing {
            return None;
        }
        let (head, line) = first.split_first_chunk()?;
        let length = payload_length(*head);
        if head[0] != OPTIONS || line != WISH || length < WISH.len() {
            *self = Self::Off;
            return None;
        }
        let mut exchange = Exchange::default();
        exchange.requests.payload_left = length - WISH.len();
        *self = Self::On(exchange);
        Some(missing)
    }
}

/// Answers a wish with the address at which the connection arrived. If the client dialled another one, a load balancer
/// may be in between, whose health checks and limits must see every Hit.
pub(super) fn agreement(arrived_at: SocketAddr) -> Bytes {
    let ip = match arrived_at.ip() {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    };
    [AGREEMENT, &ip.octets(), &arrived_at.port().to_be_bytes(), QUIT]
        .concat()
        .into()
}

/// How far the frames of a Hit have come in each direction.
#[derive(Debug, Default)]
pub(super) struct Exchange {
    requests: FrameCursor,
    replies: FrameCursor,
}

impl Exchange {
    const fn is_answered(&self) -> bool {
        self.replies.ends >= self.requests.ends && self.replies.payload_left == 0
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Sender {
    Client,
    Hit,
}

/// A position in one side's frames, which tells a frame's type from the same byte in a payload.
#[derive(Debug, Default)]
struct FrameCursor {
    head: [u8; HEAD_BYTES],
    head_filled: usize,
    payload_left: usize,
    /// The number of headers that end a request or a reply.
    ends: u64,
}

impl FrameCursor {
    /// Moves past `bytes`, or returns where in them a client's `Q` frame begins.
    fn advance(&mut self, bytes: &[u8], sender: Sender) -> Option<usize> {
        let mut at = 0;
        loop {
            let skipped = self.payload_left.min(bytes.len() - at);
            self.payload_left -= skipped;
            at += skipped;
            let byte = *bytes.get(at)?;
            if self.head_filled == 0 && byte == QUIT[0] && sender == Sender::Client {
                return Some(at);
            }
            self.head[self.head_filled] = byte;
            self.head_filled = (self.head_filled + 1) % HEAD_BYTES;
            at += 1;
            if self.head_filled == 0 {
                self.payload_left = payload_length(self.head);
                self.ends += u64::from(matches!((self.head[0], sender), (LAST, _) | (FAILED, Sender::Hit)));
            }
        }
    }
}

/// What a client has sent between two Hits, starting with its `Q`. The owner must act on anything but
/// [`Next::Wait`], which bounds the size.
#[derive(Debug)]
pub(super) struct Interval(Vec<u8>);

/// What to do with a connection that is between two Hits.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Next {
    Wait,
    /// Begin another Hit, and return this frame to the client.
    Resume(Bytes),
    /// The client broke the protocol, for example by sending a request before it had its frame back.
    Close,
}

impl Interval {
    pub(super) fn on_input(&mut self, bytes: &[u8]) {
        self.0.extend(bytes);
    }

    pub(super) fn next(&self) -> Next {
        let is_expected = self.0.iter().zip(QUIT.iter().chain(AGAIN)).all(|(got, due)| got == due);
        match self.0.len().saturating_sub(QUIT.len()) {
            ..AGAIN_BYTES if is_expected => Next::Wait,
            AGAIN_BYTES if is_expected => Next::Resume(Bytes::copy_from_slice(&self.0[QUIT.len()..])),
            _ => Next::Close,
        }
    }
}

const fn payload_length(head: [u8; HEAD_BYTES]) -> usize {
    let [_kind, length @ ..] = head;
    u32::from_be_bytes(length) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    const WISHING: &[u8] = b"H\0\0\0\x13label=\tkeep\nlabel=\n";
    const ASKING: &[u8] = b"A\0\0\0\x0812345678";

    /// Returns the bytes of the Hit, how often the client wished, and the next step if it quit.
    fn hear(mut keeping: Keeping, pieces: &[&[u8]]) -> (Vec<u8>, usize, Option<Next>) {
        let (mut of_hit, mut wishes) = (Vec::new(), 0);
        for piece in pieces {
            let heard = keeping.on_input(Bytes::copy_from_slice(piece));
            of_hit.extend(heard.of_hit);
            wishes += usize::from(heard.has_wished);
        }
        let next = match keeping {
            Keeping::Quit(_, interval) => Some(interval.next()),
            _ => None,
        };
        (of_hit, wishes, next)
    }

    #[test]
    fn a_hit_ends_at_its_quit_frame_however_the_bytes_are_split() {
        // The payloads and one length look like the start of `Q`.
        let hit = [WISHING, b"D\0\0\0\x05", QUIT, b"D\0\0\0Q", &[b'Q'; 81], b"E\0\0\0\0"].concat();
        let all = [&hit, QUIT, ASKING].concat();
        for first in 0..=all.len() {
            for second in first..=all.len() {
                let pieces = [&all[..first], &all[first..second], &all[second..]];
                let expected = (hit.clone(), 1, Some(Next::Resume(ASKING.into())));
                assert_eq!(hear(Keeping::of_new_connection(), &pieces), expected);
            }
        }
    }

    #[test]
    fn without_a_wish_every_byte_belongs_to_the_hit() {
        let starts: [&[u8]; 4] = [
            b"",
            b"H\0\0\0\x0clabel=\tkept\n",
            b"E\0\0\0\x0clabel=\tkeep\n",
            b"H\0\0\0\x06label=\tkeep\n",
        ];
        for start in starts {
            let all = [start, QUIT, ASKING].concat();
            assert_eq!(hear(Keeping::of_new_connection(), &[&all]), (all.clone(), 0, None));
        }
    }

    #[test]
    fn a_wish_that_ends_after_the_first_output_is_not_answered() {
        let mut keeping = Keeping::of_new_connection();
        keeping.on_input(WISHING[..9].into());
        keeping.on_output(b"X");
        assert_eq!(hear(keeping, &[&WISHING[9..], QUIT]).1, 0);
    }

    #[test]
    fn an_early_quit_ends_the_hit_with_the_last_byte_of_its_last_reply() {
        for end in [b"E\0\0\0\x04", b"F\0\0\0\x04"] {
            let mut keeping = Keeping::of_kept_connection();
            keeping.on_input(b"E\0\0\0\0"[..].into());
            keeping.on_output(b"E\0\0\0\0");
            keeping.on_input([b"E\0\0\0\0", QUIT].concat().into());
            for byte in [&b"D\0\0\0\x05E\0\0\0\0"[..], end, b"code"].concat() {
                assert!(!keeping.is_over());
                keeping.on_output(&[byte]);
            }
            assert!(keeping.is_over());
        }
    }

    #[test]
    fn a_request_after_an_early_quit_closes_the_connection() {
        let mut keeping = Keeping::of_kept_connection();
        let heard = keeping.on_input([b"E\0\0\0\0", QUIT, b"E"].concat().into());
        assert_eq!((heard.of_hit.len(), keeping.must_close()), (HEAD_BYTES, true));
    }

    #[test]
    fn only_one_whole_frame_resumes_a_connection() {
        let next = |rest: &[u8]| hear(Keeping::of_kept_connection(), &[QUIT, rest]).2;
        assert_eq!(next(b""), Some(Next::Wait));
        assert_eq!(next(&ASKING[..12]), Some(Next::Wait));
        assert_eq!(next(b"E"), Some(Next::Close));
        assert_eq!(next(b"A\0\0\0\x09"), Some(Next::Close));
        assert_eq!(next(&[ASKING, b"E"].concat()), Some(Next::Close));
    }

    #[test]
    fn an_ipv4_address_is_mapped_to_ipv6() {
        let frame = agreement(([127, 0, 0, 2], 0x1b58).into());
        assert_eq!(
            frame,
            &b"A\0\0\0\x12\0\0\0\0\0\0\0\0\0\0\xff\xff\x7f\0\0\x02\x1b\x58Q\0\0\0\0"[..]
        );
    }
}
