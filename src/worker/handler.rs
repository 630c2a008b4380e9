//! Handlers: the processes, servers and builtins that serve requests. They never block for longer than one turn of a
//! slot's loop may take (rule A1).
//!
//! `running` defines the trait that all of them implement.

mod builtin;
mod control;
mod coprocess;
mod drain;
mod failed_start;
mod framing;
mod guard;
mod leader;
mod notes;
mod pipes;
mod process;
mod remark;
mod running;
mod scanner;
mod sent;
mod single;
mod start;
#[cfg(test)]
mod tests;

pub use self::coprocess::{Coprocess, Reason, SlotFacts};
pub use self::guard::{MemoryExcess, MemoryGuard, memory_kills};
pub use self::leader::{Exit, GroupLeader};
pub use self::notes::{cannot_start, cause_of_sigsys, name_of, start_error};
pub use self::pipes::OutputPipe;
pub use self::process::{HandlerProcess, cannot_start_handler, cannot_start_server, command_of};
pub use self::remark::Remark;
pub(super) use self::running::TURN_BYTES_MAX;
pub use self::running::{RequestContext, RunningHandler, TurnResult};
pub use self::start::{not_started, start};
