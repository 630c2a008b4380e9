//! The head: 32 bytes at the start of every message. They are all that a broker needs to route it.
//!
//! ```text
//! offset size field
//!      0    2 magic      "ZH"
//!      2    1 version    2
//!      3    1 command    see Command
//!      4    1 direction  1: from client to slot, 0: any other
//!      5    3 reserved   zero; readers ignore them
//!      8   16 hit        key of the Hit, or zero
//!     24    4 attach     attach number (rule O8), or zero
//!     28    4 attempt    attempt of an OPEN and of its answers (rule O1), or zero
//! ```
//!
//! Numbers are in network byte order. After the head, the header frame contains the other fields (`codec.rs`) and a
//! short body. A longer body is sent as a second frame.

use bytes::Bytes;

use super::ids::{Attach, Attempt, HitKey};
use super::limits::{FRAME_BYTES_MAX, PROTOCOL_VERSION};
use super::message::Direction;

pub use super::message::Command;

/// Length of the head.
pub const HEAD_BYTES: usize = 32;

/// The first two bytes of every message.
pub const MAGIC: [u8; 2] = *b"ZH";

/// Why a frame cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the error messages describe the variants")]
pub enum MessageError {
    #[error("the message has only {0} bytes")]
    Short(usize),
    #[error("the frame of {0} bytes is too long")]
    TooLarge(usize),
    #[error("the message begins with {0:02x?}, not with ZH")]
    Magic([u8; 2]),
    #[error("protocol version {0}; this release uses version {PROTOCOL_VERSION}")]
    Version(u8),
    /// A newer release may know this command.
    #[error("unknown command {0:#04x}")]
    UnknownCommand(u8),
    /// The command, and what is wrong with the fields or the body.
    #[error("{0:?}: {1}")]
    Bad(Command, String),
}

impl Command {
    /// Whether the message belongs to an open Hit. A broker forwards it by its head alone, even if the command is
    /// unknown.
    pub const fn is_routed(self) -> bool {
        matches!(self.number(), 0x30..0x40)
    }

    /// Returns an error if this release does not know the command.
    pub const fn known(self) -> Result<Self, MessageError> {
        match self {
            Self::Unknown(number) => Err(MessageError::UnknownCommand(number)),
            _ => Ok(self),
        }
    }
}

/// The head of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    /// The kind of the message.
    pub command: Command,
    /// The direction, if the message belongs to an open Hit.
    pub direction: Direction,
    /// Key of the Hit, or zero.
    pub hit: HitKey,
    /// Attach number, or zero.
    pub attach: Attach,
    /// Attempt, or zero.
    pub attempt: Attempt,
}

impl Head {
    /// A head without a Hit.
    pub(super) fn new(command: Command) -> Self {
        let direction = match command {
            Command::Attach | Command::KeepAlive | Command::Close => Direction::ToSlot,
            _ => Direction::ToClient,
        };
        Self {
            command,
            direction,
            hit: HitKey::default(),
            attach: Attach::default(),
            attempt: Attempt::default(),
        }
    }

    /// Reads the head of a header frame. The command may be unknown.
    ///
    /// # Errors
    /// [`MessageError`] if the frame is too short or too long, or has the wrong magic or version.
    #[inline(never)] // Inlined, it needs a fifth more instructions.
    pub fn peek(frame: &[u8]) -> Result<Self, MessageError> {
        if frame.len() > FRAME_BYTES_MAX {
            return Err(MessageError::TooLarge(frame.len()));
        }
        let Some((head, _)) = frame.split_first_chunk::<HEAD_BYTES>() else {
            return Err(MessageError::Short(frame.len()));
        };
        let [m0, m1, version, number, direction, _, _, _, rest @ ..] = *head;
        if [m0, m1] != MAGIC {
            return Err(MessageError::Magic([m0, m1]));
        }
        if version != PROTOCOL_VERSION {
            return Err(MessageError::Version(version));
        }
        let command = Command::from_number(number);
        let [hit @ .., a0, a1, a2, a3, n0, n1, n2, n3] = rest;
        let head = Self {
            command,
            direction: match direction {
                1 => Direction::ToSlot,
                _ => Direction::ToClient,
            },
            hit: HitKey::from_bytes(hit),
            attach: Attach(u32::from_be_bytes([a0, a1, a2, a3])),
            attempt: Attempt(u32::from_be_bytes([n0, n1, n2, n3])),
        };
        if matches!(number, 0x10..0x40) && head.hit.is_none() {
            return Err(MessageError::Bad(command, "the Hit has no key".to_owned()));
        }
        Ok(head)
    }

    pub(super) fn to_bytes(self) -> [u8; HEAD_BYTES] {
        let mut bytes = [0; HEAD_BYTES];
        bytes[..2].copy_from_slice(&MAGIC);
        bytes[2..5].copy_from_slice(&[PROTOCOL_VERSION, self.command.number(), self.direction as u8]);
        bytes[8..24].copy_from_slice(self.hit.as_bytes());
        bytes[24..28].copy_from_slice(&self.attach.0.to_be_bytes());
        bytes[28..].copy_from_slice(&self.attempt.0.to_be_bytes());
        bytes
    }
}

/// A message in its wire format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Encoded {
    /// The head, the other fields, and a short body.
    pub header: Bytes,
    /// A longer body.
    pub body: Option<Bytes>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head() -> Head {
        Head {
            command: Command::Data,
            direction: Direction::ToSlot,
            hit: HitKey::from_bytes([7; 16]),
            attach: Attach(3),
            attempt: Attempt(9),
        }
    }

    fn bytes() -> Vec<u8> {
        head().to_bytes().to_vec()
    }

    fn with_byte(at: usize, value: u8) -> Result<Head, MessageError> {
        let mut bytes = bytes();
        bytes[at] = value;
        Head::peek(&bytes)
    }

    #[test]
    fn a_written_head_parses() {
        assert_eq!(bytes().len(), HEAD_BYTES);
        assert_eq!(Head::peek(&bytes()), Ok(head()));
    }

    #[test]
    fn a_part_of_a_head_is_too_short() {
        for length in 0..HEAD_BYTES {
            assert_eq!(Head::peek(&bytes()[..length]), Err(MessageError::Short(length)));
        }
    }

    #[test]
    fn foreign_and_oversized_frames_are_refused() {
        assert_eq!(with_byte(0, b'X'), Err(MessageError::Magic(*b"XH")));
        assert_eq!(with_byte(2, 1), Err(MessageError::Version(1)));
        let large = vec![0; FRAME_BYTES_MAX + 1];
        assert_eq!(Head::peek(&large), Err(MessageError::TooLarge(large.len())));
    }

    #[test]
    fn an_unknown_command_of_a_hit_can_be_routed() {
        let command = Command::Unknown(0x3f);
        assert_eq!(with_byte(3, 0x3f), Ok(Head { command, ..head() }));
        assert!(command.is_routed() && !Command::Unknown(0x40).is_routed());
        assert_eq!(with_byte(6, 1), Ok(head()), "reserved for later versions");
    }

    #[test]
    fn every_command_has_its_own_number() {
        for command in Command::ALL {
            assert_eq!(Command::from_number(command.number()), *command);
        }
    }
}
