//! The broker: forwards messages on one host, and leases its slots.
//!
//! | file | task |
//! |---|---|
//! | `serve` | `zhit broker` from start to end |
//! | `run` | the loop, which does the I/O for the [state machine](zhit_core::broker::Machine) |
//! | `sockets` | sockets for this host and for other hosts |
//! | `connections` | the connections that this broker makes to other hosts |
//! | `discovery` | the hosts that name servers list |
//! | `notices` | log lines about other hosts |
//! | `steps` | log lines about leases and queues, for `-v` |
//! | `drain_store` | keeps a drain across restarts |
//! | `worker_monitor` | detects hung and dead workers |
//! | `worker_exits`, `final_messages`, `cleanup`, `groups` | the steps after a worker dies, in this order |

mod cleanup;
mod connections;
mod discovery;
mod drain_store;
mod final_messages;
mod notices;
mod options;
mod run;
mod serve;
mod sockets;
mod steps;
mod worker_exits;
mod worker_monitor;

pub use crate::leadership::{Origin, Takeover};
pub use options::BrokerOptions;
pub use serve::serve;
