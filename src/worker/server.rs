//! The servers of a worker (`--server`, `--connect`). Each Hit has its own connection to one of them.
//!
//! | module | thread | task |
//! |---|---|---|
//! | `supervisor` | control | starts servers and templates, tests them, forwards their output and reports their exits |
//! | `broadcast` | control | sends a broadcast to every server process |
//! | `hit` | the slots' | claims a server, connects to it, and serves a Hit over that connection or lends it the caller's |
//! | `shared` | both | owns the state that these threads share, and the only lock around it |
//!
//! [`zhit_core::diagnosis`] decides what to do about a server that fails, and [`zhit_core::fleet`] when servers start
//! and end.
//!
//! When a server crashes, the supervisor notices the exit and has `worker::crashes` write the report. It stores a
//! description in the process's `ProcessInfo`, where the claim of each affected Hit finds it.

mod broadcast;
mod hit;
mod shared;
mod supervisor;

pub(super) use self::broadcast::ServerBroadcast;
pub use self::hit::claim::{Claim, Connecting};
pub use self::hit::connection::ServerConnection;
pub use self::hit::loan::{self, Loan};
pub use self::shared::Servers;
pub use self::shared::socket::REFUSAL_BYTES;
pub(super) use self::supervisor::Supervisor;
