//! Encodes and decodes messages. The macro `messages!` generates this from the table in `message.rs`.
//!
//! A message has a [`Head`], its fields as one CBOR value, and perhaps a body. A short body follows
//! the fields in the same frame; a longer one is a second frame. Only short bodies are copied.
//!
//! The hosts of a cluster are upgraded one by one, so readers ignore unknown fields. Add a new field at the end of its
//! struct, with the next number. Make it an `Option` or use `skip_if = "fields::is_default"`, because the previous
//! release does not send it. A message that omits the field then keeps its old length.
//!
//! Removing a field takes two releases. The first stops reading it and makes it an `Option`, but still sends a value.
//! The second deletes it, so that senders put null in its place. Its number is never used again, so leave a comment
//! if it was the last.

use std::convert::Infallible;

use bytes::Bytes;
use minicbor::encode::Write;
use minicbor::{Decode, Decoder, Encode};

use super::head::{Command, Encoded, HEAD_BYTES, Head, MessageError};
use super::limits::{FRAME_BYTES_MAX, INLINE_BYTES_MAX};

/// Enough for the fields of most messages.
const USUAL_BYTES: usize = 160;

/// The body is copied if the fields are longer than it by more than this many bytes. Otherwise a small body would keep
/// the whole frame in memory.
const LONG_FIELDS_BYTES: usize = 512;

/// The body of a message: bytes outside its CBOR fields.
pub(crate) trait Payload {
    /// Returns the part for the header frame, and the second frame.
    fn split(&self) -> (&[u8], Option<&Bytes>);

    /// Sets the body from both parts.
    fn join(&mut self, inline: Bytes, second: Option<Bytes>) -> Result<(), &'static str>;
}

impl Payload for Bytes {
    fn split(&self) -> (&[u8], Option<&Bytes>) {
        if self.len() <= INLINE_BYTES_MAX {
            (self, None)
        } else {
            (&[], Some(self))
        }
    }

    fn join(&mut self, inline: Bytes, second: Option<Bytes>) -> Result<(), &'static str> {
        *self = match second {
            Some(second) if inline.is_empty() => second,
            Some(second) if !second.is_empty() => return Err("both frames have a body"),
            _ => inline,
        };
        Ok(())
    }
}

/// The bytes of a header frame. Most fields take one byte; adding them one by one is faster than copying slices.
struct Header(Vec<u8>);

impl Write for Header {
    type Error = Infallible;

    fn write_all(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        match bytes {
            [byte] => self.0.push(*byte),
            _ => self.0.extend_from_slice(bytes),
        }
        Ok(())
    }
}

/// Encodes a message.
pub(super) fn write(head: &Head, fields: &impl Encode<()>, payload: Option<&dyn Payload>) -> Encoded {
    let (inline, second) = payload.map_or((&[][..], None), Payload::split);
    let mut header = Header(Vec::with_capacity(HEAD_BYTES + USUAL_BYTES + inline.len()));
    header.0.extend_from_slice(&head.to_bytes());
    minicbor::encode(fields, &mut header).expect("writing to a Vec cannot fail");
    let mut out = header.0;
    out.extend_from_slice(inline);
    assert!(out.len() <= FRAME_BYTES_MAX, "the header frame has {} bytes", out.len());
    Encoded {
        header: out.into(),
        body: second.cloned(),
    }
}

/// The body in the header frame: a slice of it, or a copy if long fields precede it.
pub(super) fn inline_body(header: &Bytes, at: usize) -> Bytes {
    let inline = header.slice(at..);
    if at > inline.len() + LONG_FIELDS_BYTES {
        return Bytes::copy_from_slice(&inline);
    }
    inline
}

/// Decodes the fields of a message. Returns them and the position after them.
pub(super) fn read<'a, T: Decode<'a, ()>>(command: Command, header: &'a [u8]) -> Result<(T, usize), MessageError> {
    let mut decoder = Decoder::new(header);
    decoder.set_position(HEAD_BYTES);
    let fields = decoder
        .decode()
        .map_err(|error| MessageError::Bad(command, error.to_string()))?;
    Ok((fields, decoder.position()))
}

/// Defines [`Command`] and [`Message`](super::Message). Each row gives the message's name, its struct and its number,
/// then the fields stored in the head (in braces) and the body (after `+`). After `@overloaded`, each block gives a
/// command, its number, the function that decodes it, and the messages that share it.
macro_rules! messages {
    ($(
        $(#[$doc:meta])*
        $name:ident($fields:ident) = $number:literal $({ $hit:ident $(, $head:ident)* })? $(+ $payload:ident)?;
    )+
    @overloaded $(
        $command:ident = $shared_number:literal, $read:path {
            $($(#[$meaning_doc:meta])* $meaning:ident $({ $($meaning_head:ident),+ })?;)+
        }
    )+) => {
        /// The kind of a message. Numbers `0x10` to `0x3f` belong to Hits, `0x60` to `0x6f` to broadcasts, and `0x70`
        /// to `0x7f` to the mesh of brokers.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Command {
            $($(#[$doc])* $name,)+
            $(#[doc = concat!("Shared by:" $(, " [`", stringify!($meaning), "`]")+)] $command,)+
            /// A command that this release does not know.
            Unknown(u8),
        }

        impl Command {
            /// All known commands.
            pub const ALL: &'static [Self] = &[$(Self::$name,)+ $(Self::$command,)+];

            /// The number in the head.
            pub const fn number(self) -> u8 {
                match self {
                    $(Self::$name => $number,)+
                    $(Self::$command => $shared_number,)+
                    Self::Unknown(number) => number,
                }
            }

            /// The command with this number.
            #[expect(clippy::indexing_slicing, reason = "the table has an entry for each byte")]
            pub const fn from_number(number: u8) -> Self {
                // A broker does this for each message, and a table is faster than a `match`.
                const BY_NUMBER: [Command; 256] = {
                    let (mut table, mut at) = ([Command::Unknown(0); 256], 0);
                    while at < table.len() {
                        table[at] = match at {
                            $($number => Command::$name,)+
                            $($shared_number => Command::$command,)+
                            _ => Command::Unknown(at as u8),
                        };
                        at += 1;
                    }
                    table
                };
                BY_NUMBER[number as usize]
            }
        }

        /// Any message.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Message {
            $($(#[$doc])* $name($fields),)+
            $($($(#[$meaning_doc])* $meaning($meaning),)+)+
        }

        impl Message {
            /// The kind of the message.
            pub const fn command(&self) -> Command {
                match self {
                    $(Self::$name(_) => Command::$name,)+
                    $($(Self::$meaning(_))|+ => Command::$command,)+
                }
            }

            /// The head of this message.
            pub fn head(&self) -> Head {
                let mut head = Head::new(self.command());
                match self {
                    $(Self::$name(_fields) => { $(head.$hit = _fields.$hit; $(head.$head = _fields.$head;)*)? })+
                    $($(Self::$meaning(_fields) => { $($(head.$meaning_head = _fields.$meaning_head;)+)? })+)+
                }
                head
            }

            /// Encodes the message. Up to [`INLINE_BYTES_MAX`](super::limits::INLINE_BYTES_MAX) bytes of a body are
            /// copied into the header frame. A longer body becomes the second frame, without a copy.
            ///
            /// # Panics
            /// In debug builds, if the message exceeds a protocol limit, which is a bug in zhit.
            pub fn encode(&self) -> Encoded {
                let head = self.head();
                let frames = match self {
                    $(Self::$name(fields) => codec::write(&head, fields, None$(.or(Some(&fields.$payload)))?),)+
                    $($(Self::$meaning(fields) => fields.write(&head),)+)+
                };
                let check = || Self::decode(&frames.header, frames.body.clone()).err();
                debug_assert_eq!(check(), None, "the encoded message does not decode");
                frames
            }

            /// Decodes a message. `second` is the second frame. The body is a slice of one of the frames.
            ///
            /// # Errors
            /// [`MessageError`] if the frames are invalid, or this release does not know the command.
            #[allow(unused_mut, reason = "only messages with a body or a Hit are changed")]
            pub fn decode(header: &Bytes, second: Option<Bytes>) -> Result<Self, MessageError> {
                let head = Head::peek(header)?;
                let bad = |what: &str| MessageError::Bad(head.command, what.to_owned());
                match head.command {
                    $(Command::$name => {
                        let (mut fields, _end) = codec::read::<$fields>(head.command, header)?;
                        $(fields.$hit = head.$hit; $(fields.$head = head.$head;)*)?
                        $(fields.$payload.join(codec::inline_body(header, _end), second).map_err(bad)?;)?
                        Ok(Self::$name(fields))
                    })+
                    $(Command::$command => $read(&head, header, second),)+
                    Command::Unknown(number) => Err(MessageError::UnknownCommand(number)),
                }
            }
        }
    };
}
pub(super) use messages;
