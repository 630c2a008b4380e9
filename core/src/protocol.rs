//! The protocol: all messages, the streams of a Hit, and all limits. Every other module uses it.
//!
//! This module is pure: it reads no clock, file or socket. Time comes in as a [`Moment`], and bytes as
//! [`bytes::Bytes`]. Invalid input from a peer returns an error, and never causes a panic.
//!
//! Start with the table in [`message`], then read [`stream`]. `docs/how-it-works.md` links to the rules that comments
//! cite by number, such as O4. Tests use [`mutation`] to switch off one rule at a time.

#![cfg_attr(not(test), deny(clippy::indexing_slicing))]

mod broadcast;
pub mod calls;
mod codec;
mod fields;
pub mod head;
mod hit;
pub mod ids;
mod leasing;
pub mod limits;
pub mod mesh;
pub mod message;
mod methods;
pub mod mutation;
mod open;
mod operations;
mod overloads;
mod pace;
mod ping;
mod registration;
pub mod route;
pub mod status;
pub mod stream;
pub mod summary;
#[cfg(test)]
pub(crate) mod tables;
pub mod time;

pub use ids::{
    Attach, Attempt, DirId, HitId, HitKey, Incarnation, Peer, SlotId, Term, TraceId, WorkerId, WorkerInstance,
};
pub use message::Message;
pub use route::SocketFraming;
pub use status::Status;
pub use time::{Moment, Timing};
