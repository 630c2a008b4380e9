//! `zhit broadcast`: sends a request to every worker of a pool, and finishes once all live workers have answered.
//!
//! `run` contains the loop and the I/O. The [`coordinator`](zhit_core::broadcast::coordinator) decides whom to ask and
//! when the broadcast is over, and [`member`](zhit_core::broadcast::member) holds one worker's result. `report` formats
//! the output, `omitted` notes what was not asked, and `doubts` warns about patterns. `judge` fails a worker whose
//! servers raised an exception, and `calls` lists the result of each server. All of these except `run` are pure.
//! `unfinished` reports commands that are waiting or still running, `unknown_hosts` finds the hosts that the layout
//! lacks, and `backlog` buffers streamed lines for a slow reader.

mod backlog;
mod calls;
mod doubts;
mod judge;
mod omitted;
mod options;
mod report;
mod run;
mod steps;
mod unfinished;
mod unknown_hosts;

pub use options::{BroadcastOptions, Question, ReportFormat};
pub use run::run;
