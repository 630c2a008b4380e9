//! The broker: forwards messages on one host, and leases its slots.
//!
//! | file | task |
//! |---|---|
//! | `serve` | `zhit broker` from start to end |
//! | `run` | the loop, which does the I/O |
//! | `machine` | the decisions |
//! | `sockets` | sockets for this host and for other hosts |
//! | `connections` | the connections that this broker makes to other hosts |
//! | `worker_exits`, `final_messages`, `cleanup`, `groups` | the steps after a worker dies, in this order |

mod cleanup;
mod connections;
mod final_messages;
mod groups;
mod options;
mod run;
mod serve;
mod sockets;
mod worker_exits;

pub use crate::leadership::{Origin, Takeover};
pub use options::BrokerOptions;
pub use serve::serve;
