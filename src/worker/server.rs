//! The servers of a worker (`--server`, `--connect`). Each Hit has its own connection to one of them.
//!
//! | module | task |
//! |---|---|
//! | `servers` | what the rest of the worker may ask and order |
//! | `registry`, `entry` | the state that the slots and the control thread share, and that of one server |
//! | `supervisor` | starts and watches the servers, on the worker's control thread |
//! | `restart`, `attempt` | start them again after a change of their files, and keep the result, for `zhit serve` |
//! | `probe` | finds out whether a server takes connections |
//! | `process`, `info`, `socket` | a server process, what all threads know about it, and its socket |
//! | `template`, `channel` | a process that has loaded the code and forks the servers (`--preload`), and the socket to it |
//! | `output` | passes on what a server process prints |
//! | `debugger`, `silence` | remember what debuggers do with a server, and how long it has not answered |
//! | `claim`, `dial` | the share of a Hit in a server, and how it connects |
//! | `connection`, `line` | serve a Hit over the socket to its server, as [`zhit_core::dialogue`] decides |
//! | `loan` | lends the connection of a page to its server, as [`zhit_core::lender`] decides |
//! | `calls` | reads the names that a server gives to its methods |
//! | `broadcast` | sends a broadcast to all server processes |
//! | `crashes` | writes reports about servers that crash or hang |
//!
//! [`zhit_core::diagnosis`] decides what to do about a server that fails, and [`zhit_core::fleet`] when servers start and end.
//!
//! A crash takes this way: `supervisor` notices the exit, `crashes` writes the report, the `info` keeps the sentence about it, and the
//! `claim` of each Hit passes this sentence to its page.

mod attempt;
mod broadcast;
mod calls;
mod channel;
mod claim;
mod connection;
pub(super) mod crashes;
mod debugger;
mod dial;
mod entry;
mod history;
mod info;
mod line;
pub mod loan;
mod output;
mod probe;
mod process;
mod registry;
mod restart;
mod servers;
mod silence;
mod socket;
mod supervisor;
mod template;

pub(super) use self::broadcast::ServerBroadcast;
pub use self::calls::Call;
pub use self::claim::{Claim, Connecting};
pub use self::connection::ServerConnection;
pub use self::loan::Loan;
pub use self::servers::Servers;
pub use self::socket::REFUSAL_BYTES;
pub(super) use self::supervisor::Supervisor;
