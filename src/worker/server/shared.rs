//! The state that the slots and the control thread share.
//!
//! Other modules see neither the lock nor the state. They call operations on [`Servers`], each of which takes the lock
//! through `read` or `update`. No system call that can wait runs under the lock: an operation queues its I/O as a
//! [`Task`] for the supervisor, and its log lines are written afterwards.
//!
//! | module | task |
//! |---|---|
//! | `servers` | the lock, and the two functions that take it |
//! | `claims` | operations for Hits and broadcasts |
//! | `news` | the supervisor's single operation, which exchanges its observations for tasks |
//! | `templates` | applies its events for the templates of `--preload` |
//! | `versions` | operations that replace or end all servers |
//! | `trials` | compares interfaces, and words the advice about a trial |
//! | `status`, `readiness` | questions about the servers |
//! | `state` | the state itself, and the only path that changes the fleet |
//! | `actions`, `task` | turn the fleet's actions into tasks |
//! | `troubles`, `diagnosis` | diagnose a symptom, and remember why a server cannot be used |
//! | `entry`, `attempt`, `history` | parts of the state |
//!
//! The remaining modules hold what both threads use without that lock:
//!
//! | module | task |
//! |---|---|
//! | `context` | the worker's fixed settings |
//! | `endpoint`, `socket`, `dial` | the socket of a server process, and connections to servers |
//! | `program` | the program of a native server, kept open as the fallback of a trial |
//! | `silence` | how long a server has left its requests unanswered |

mod actions;
mod attempt;
mod claims;
mod context;
mod diagnosis;
pub(super) mod dial;
pub(super) mod endpoint;
mod entry;
mod history;
mod news;
pub(super) mod program;
mod readiness;
mod servers;
pub(super) mod silence;
pub(super) mod socket;
mod state;
mod status;
mod task;
mod templates;
#[cfg(test)]
mod tests;
mod trials;
mod troubles;
mod versions;

pub(super) use self::claims::Grant;
pub(super) use self::context::Context;
pub(super) use self::news::{Exited, Origin, ServerEvent, SupervisorView};
pub use self::servers::Servers;
pub(super) use self::task::{Kept, Launch, Task};
