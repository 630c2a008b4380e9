//! `zhit broadcast`: sends a request to every worker of a pool, and ends when all living workers have answered.
//!
//! `run` has the loop and the I/O. The pure modules are [`coordinator`](zhit_core::broadcast::coordinator), which decides whom to ask and when the
//! broadcast is over, [`member`](zhit_core::broadcast::member) with the result of one worker, `report` with the output, and `omitted` with the
//! notes about what was not asked. `doubts` has the warnings about patterns.
//! `unfinished` has the notes about commands that wait or still run, and `backlog` the streamed
//! lines that wait for their reader.

mod backlog;
mod doubts;
mod omitted;
mod options;
mod report;
mod run;
mod unfinished;

pub use options::{BroadcastOptions, ReportFormat};
pub use run::run;
