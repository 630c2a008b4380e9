//! Plain sockets: programs in any language use them to be the client or the server of a Hit, without `ZeroMQ`.
//!
//! docs/sockets.md has the frames and their rules. [`frame`](zhit_core::frame) reads and writes frames, and is pure. [`Stream`] reads and
//! writes a socket without waiting. [`Listening`] is the socket to which clients connect, and [`Acceptor`] accepts them. [`Caller`] connects a client to its
//! Hit, and [`handover`] passes the client's connection to the slot. [`pump`] forwards the bytes of busy connections. [`recording`] reads and
//! writes files with the frames of a Hit. [`stops`] lets a Python pool stop a job.

mod accepting;
mod caller;
pub mod handover;
mod leaving;
mod listen;
pub mod pump;
pub mod recording;
pub mod stops;
mod stream;

pub use accepting::Acceptor;
pub use caller::{Caller, ending, failure, keep_tail};
pub use leaving::Leaving;
pub use listen::{ListenError, Listening, own_address};
pub use stream::{ReadBuffer, Source, Stream, copy_first_bytes, discard_input, take_first_bytes};
