//! Creates a worker's state file in memory, for the simulators.

use zhit::runtime::state::{WorkerFile, WorkerInfo};
use zhit_core::protocol::Incarnation;

/// Returns the state file of a worker that has just started.
pub fn file(incarnation: Incarnation, slots: u32) -> WorkerFile {
    let info = WorkerInfo {
        slots,
        pool: "default".to_owned(),
        votes: false,
    };
    WorkerFile::in_memory(incarnation, &info)
}
