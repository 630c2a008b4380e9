//! Newtypes for ids and numbers, so that the compiler catches mix-ups such as passing a term for an attempt.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use minicbor::{Decode, Encode};

use super::fields;
use super::limits::{NAME_BYTES_MAX, ROUTING_ID_BYTES_MAX};

/// A Hit's key: 128 random bits, chosen by the client. Zero means none.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode)]
#[cbor(transparent)]
pub struct HitKey(#[cbor(n(0), encode_with = "minicbor::bytes::encode", decode_with = "fields::key")] [u8; 16]);

impl HitKey {
    /// A key from its bytes.
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    /// The bytes in their wire format.
    pub const fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }

    /// The public id of the Hit. It does not give access to the Hit.
    pub const fn id(self) -> HitId {
        HitId((u128::from_be_bytes(self.0) >> 64) as u64)
    }

    /// The lower 64 bits.
    pub const fn number(self) -> u64 {
        u128::from_be_bytes(self.0) as u64
    }

    /// Whether the key is zero.
    pub fn is_none(self) -> bool {
        self.0 == [0; 16]
    }

    /// Picks a number below `count`, or 0 if `count` is zero. Keys are random, so all numbers are equally likely. Each
    /// `turn` makes a different choice.
    pub fn choose(self, turn: usize, count: u64) -> u64 {
        // 2^64 divided by the golden ratio. Multiplying by it spreads all bits over the upper half of the product.
        let factor = 0x9E37_79B9_7F4A_7C15_u64.wrapping_mul(2 * turn as u64 + 1);
        (self.number().wrapping_mul(factor) >> 32) % count.max(1)
    }
}

impl fmt::Display for HitKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

impl fmt::Debug for HitKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_start(f, "hit", self.0)
    }
}

/// The ID of the trace that a web request belongs to, as in W3C Trace Context. Zero means none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Encode, Decode)]
#[cbor(transparent)]
pub struct TraceId(#[cbor(n(0), with = "minicbor::bytes")] pub [u8; 16]);

impl TraceId {
    /// No trace.
    pub const NONE: Self = Self([0; 16]);

    /// Parses 32 hexadecimal digits.
    pub fn parse(text: &str) -> Option<Self> {
        let is_id = text.len() == 32 && text.bytes().all(|b| b.is_ascii_hexdigit());
        if !is_id {
            return None;
        }
        let number = u128::from_str_radix(text, 16).ok()?;
        Some(Self(number.to_be_bytes()))
    }

    /// Whether the ID is zero.
    pub fn is_none(self) -> bool {
        self == Self::NONE
    }
}

impl fmt::Display for TraceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

/// The public id of a Hit: the first 64 bits of its key. People can match an id to its key, while the other 64 bits
/// stay secret. Zero means none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode)]
#[cbor(transparent)]
pub struct HitId(#[n(0)] pub u64);

impl HitId {
    /// Parses 16 hexadecimal digits, not all zero.
    pub fn parse(text: &str) -> Option<Self> {
        let is_id = text.len() == 16 && text.bytes().all(|b| b.is_ascii_hexdigit());
        if !is_id {
            return None;
        }
        let id = Self(u64::from_str_radix(text, 16).ok()?);
        (!id.is_none()).then_some(id)
    }

    /// All keys with this id.
    pub fn keys(self) -> RangeInclusive<HitKey> {
        let [first, last] = [0, u64::MAX].map(|rest| u128::from(self.0) << 64 | u128::from(rest));
        HitKey(first.to_be_bytes())..=HitKey(last.to_be_bytes())
    }

    /// Whether the id is zero.
    pub const fn is_none(self) -> bool {
        self.0 == 0
    }
}

impl fmt::Display for HitId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// Writes the first four bytes of an id, which suffice in a log.
fn write_start(f: &mut fmt::Formatter<'_>, kind: &str, id: [u8; 16]) -> fmt::Result {
    write!(f, "{kind}:")?;
    id.iter().take(4).try_for_each(|byte| write!(f, "{byte:02x}"))
}

impl FromStr for HitKey {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_key = text.len() == 32 && text.bytes().all(|b| b.is_ascii_hexdigit());
        let number = u128::from_str_radix(text, 16)
            .ok()
            .filter(|number| is_key && *number != 0);
        number.map(|number| Self(number.to_be_bytes())).ok_or_else(|| {
            let start: String = text.chars().take(NAME_BYTES_MAX).collect();
            format!(
                "invalid Hit key {start:?}: it must have 32 hexadecimal digits, not all zero; --close also accepts the 16 digits that zhit ping shows"
            )
        })
    }
}

/// Number of a worker on its host, shown as `w3`. A new worker gets the lowest free one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode)]
#[cbor(transparent)]
pub struct WorkerId(#[n(0)] pub u32);

impl fmt::Display for WorkerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "w{}", self.0)
    }
}

/// Random number of a worker process. It distinguishes the process from earlier workers with the same id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode)]
#[cbor(transparent)]
pub struct Incarnation(#[n(0)] pub u64);

/// A slot of a host, shown as `w3/2`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode)]
pub struct SlotId {
    /// The worker.
    #[n(0)]
    pub worker: WorkerId,
    /// Number of the slot in its worker, from 1.
    #[n(1)]
    pub number: u32,
}

impl SlotId {
    /// The slot with this number.
    pub const fn new(worker: WorkerId, number: u32) -> Self {
        Self { worker, number }
    }

    /// Whether this names the worker's control thread, which registers as slot 0 but serves no Hits.
    pub const fn is_control(self) -> bool {
        self.number == 0
    }
}

impl fmt::Display for SlotId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.worker, self.number)
    }
}

/// A broker's number. Each later broker on the host has a higher one (rule L10). Zero means none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode)]
#[cbor(transparent)]
pub struct Term(#[n(0)] pub u64);

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The random id of a runtime directory, which changes if the directory is deleted and recreated (rule O5). Zero means
/// none.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode)]
#[cbor(transparent)]
pub struct DirId(#[cbor(n(0), with = "minicbor::bytes")] pub [u8; 16]);

impl fmt::Debug for DirId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_start(f, "dir", self.0)
    }
}

/// Numbers the successive clients of a Hit, starting at 1 (rule O8). A client that starts over with another slot gets a
/// new number (rule O3).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode)]
#[cbor(transparent)]
pub struct Attach(#[n(0)] pub u32);

// No client has the number 0. What it stands for depends on where it appears, so it has several names.
impl Attach {
    /// The number with which a client opens a Hit.
    pub const FIRST: Self = Self(1);
    /// In messages from and to the holder (`--hold`).
    pub const HOLDER: Self = Self(0);
    /// In a CLOSE from the broker, which ends the Hit whichever client is attached.
    pub const ANY: Self = Self(0);
    /// In the broker's records, if it does not know which client used the Hit.
    pub const UNKNOWN: Self = Self(0);
    /// No client. Brokers and listeners ask about a Hit with this number, so that the question does not count as a
    /// client's sign of life.
    pub const NONE: Self = Self(0);
}

/// Counts how often a client has sent OPEN for a Hit, from 1 (rule O1).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode)]
#[cbor(transparent)]
pub struct Attempt(#[n(0)] pub u32);

/// Id of a broadcast: 128 random bits, chosen by the issuer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode)]
#[cbor(transparent)]
pub struct BroadcastId(#[cbor(n(0), with = "minicbor::bytes")] pub [u8; 16]);

impl BroadcastId {
    /// The first eight digits, which suffice in a log.
    pub fn short(self) -> String {
        format!("{:08x}", u128::from_be_bytes(self.0) >> 96)
    }
}

impl fmt::Display for BroadcastId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

impl fmt::Debug for BroadcastId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_start(f, "broadcast", self.0)
    }
}

/// Identifies a worker process. Messages and the runtime directory call it a *member* of its host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode)]
pub struct WorkerInstance {
    /// Number of the worker. A later worker can get the same one.
    #[n(0)]
    pub worker: WorkerId,
    /// Random number of the process.
    #[n(1)]
    pub incarnation: Incarnation,
}

impl WorkerInstance {
    /// The process with these numbers.
    pub const fn new(worker: WorkerId, incarnation: Incarnation) -> Self {
        Self { worker, incarnation }
    }
}

/// A return path, which lets a broker find the process that asked a question. Other processes only copy it into their
/// answer. An empty path means the connection on which the message arrived.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default, Encode, Decode)]
#[cbor(transparent)]
pub struct ReturnPath(
    #[cbor(n(0), encode_with = "minicbor::bytes::encode", decode_with = "fields::return_path")] pub Vec<u8>,
);

/// Where a broker's peer is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Side {
    /// On this host.
    Local,
    /// On another host, connected to this broker's public address.
    Public,
    /// On another host, connected through the relay with this number.
    Behind(RelayId),
}

/// The number that a broker gives to a relay: another host's process that forwards messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RelayId(pub u16);

/// The maximum length of a peer's address, excluding its side. The address is a routing id, or the return path of a
/// peer with such an id.
const PEER_BYTES_MAX: usize = ROUTING_ID_BYTES_MAX + SIDE_BYTES;

/// Bytes of a return path that encode the side.
const SIDE_BYTES: usize = 3;

/// A process that a broker talks to: a connection of one of its ROUTERs, or a process behind such a connection.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Peer {
    side: Side,
    length: u8,
    bytes: [u8; PEER_BYTES_MAX],
}

impl Peer {
    fn new(side: Side, id: &[u8]) -> Option<Self> {
        let mut bytes = [0; PEER_BYTES_MAX];
        bytes.get_mut(..id.len())?.copy_from_slice(id);
        Some(Self {
            side,
            length: id.len() as u8,
            bytes,
        })
    }

    /// The peer of this host with this routing id; `None` if the id is empty or too long.
    pub fn from_routing_id(id: &[u8]) -> Option<Self> {
        let fits = (1..=ROUTING_ID_BYTES_MAX).contains(&id.len());
        if fits { Self::new(Side::Local, id) } else { None }
    }

    /// A client whose connection was passed to the slot. It runs in the slot's own thread, and has no routing id.
    pub const SAME_THREAD: Self = Self {
        side: Side::Local,
        length: 0,
        bytes: [0; PEER_BYTES_MAX],
    };

    /// The peer with this routing id at the public address.
    #[must_use]
    pub const fn public(self) -> Self {
        Self {
            side: Side::Public,
            ..self
        }
    }

    /// The peer at the end of a relay's return path; `None` if the path is too long.
    pub fn behind(relay: RelayId, path: &ReturnPath) -> Option<Self> {
        Self::new(Side::Behind(relay), &path.0)
    }

    /// Where the peer is.
    pub const fn side(&self) -> Side {
        self.side
    }

    /// The routing id. For a peer behind a relay, this is the relay's return path.
    pub fn routing_id(&self) -> &[u8] {
        self.bytes.get(..usize::from(self.length)).unwrap_or_default()
    }

    /// The return path to this peer.
    pub fn to_path(&self) -> ReturnPath {
        let (side, relay) = match self.side {
            Side::Local => (0, 0),
            Side::Public => (1, 0),
            Side::Behind(RelayId(number)) => (2, number),
        };
        let mut path = vec![side];
        path.extend_from_slice(&u16::to_be_bytes(relay));
        path.extend_from_slice(self.routing_id());
        ReturnPath(path)
    }

    /// The peer at the end of a return path; `None` if the path is invalid.
    pub fn from_path(path: &ReturnPath) -> Option<Self> {
        let (side, rest) = path.0.split_first()?;
        let (relay, id) = rest.split_first_chunk::<2>()?;
        match side {
            0 => Self::from_routing_id(id),
            1 => Self::from_routing_id(id).map(Self::public),
            2 => Self::new(Side::Behind(RelayId(u16::from_be_bytes(*relay))), id),
            _ => None,
        }
    }
}

impl fmt::Debug for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.side {
            Side::Local => f.write_str("peer:"),
            Side::Public => f.write_str("public:"),
            Side::Behind(RelayId(number)) => write!(f, "behind-{number}:"),
        }?;
        self.routing_id().iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// Whether `name` is valid for a host, pool or cluster: 1 to 64 letters, digits, `.`, `_` or `-`, and the first is not
/// `.` or `-`. Such a name is safe in a path, in a table and in `HOST/wN`.
pub fn is_name(name: &str) -> bool {
    let is_plain = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-');
    let fits = (1..=NAME_BYTES_MAX).contains(&name.len());
    fits && name.bytes().all(is_plain) && !matches!(name.as_bytes(), [b'.' | b'-', ..])
}

#[cfg(test)]
mod tests;
