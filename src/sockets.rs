//! Plain sockets, which let a program in any language act as the client or server of a Hit without `ZeroMQ`.
//!
//! docs/sockets.md specifies the frames. [`frame`](zhit_core::frame) encodes and decodes them without doing I/O.
//! [`Stream`] does non-blocking reads and writes. [`Listening`] is the socket that clients connect to, and [`Acceptor`]
//! accepts them. [`Caller`] connects a client to its Hit, and [`handover`] passes the client's connection to the slot.
//! [`pump`] forwards the bytes of busy connections. [`recording`] reads and writes files that contain a Hit's frames.
//! [`stops`] lets a Python pool stop a job. [`failed_start`] refuses the callers of a service that cannot start.

mod accepting;
mod caller;
pub mod early_cancel;
pub mod failed_start;
pub mod handover;
mod leaving;
mod listen;
pub mod pump;
pub mod recording;
pub mod stops;
mod stream;

pub use accepting::Acceptor;
pub use caller::{Caller, ending, failure, keep_tail};
pub use leaving::LeavingConnection;
pub use listen::{ListenError, Listening, is_group, own_address};
pub use stream::{ReadBuffer, Source, Stream, copy_first_bytes, discard_input, take_first_bytes};
