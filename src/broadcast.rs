//! `zhit broadcast`: sends a request to every worker of a pool, and finishes once all live workers have answered.
//!
//! `run` contains the loop and the I/O. The [`coordinator`](zhit_core::broadcast::coordinator) decides whom to ask and
//! when the broadcast is over, and [`member`](zhit_core::broadcast::member) holds one worker's result. `report` formats
//! the output, `omitted` notes what was not asked, and `doubts` warns about patterns. All of these except `run` are
//! pure. `unfinished` reports commands that are waiting or still running, and `backlog` buffers streamed lines for a
//! slow reader.

mod backlog;
mod doubts;
mod omitted;
mod options;
mod report;
mod run;
mod steps;
mod unfinished;

pub use options::{BroadcastOptions, ReportFormat};
pub use run::run;
