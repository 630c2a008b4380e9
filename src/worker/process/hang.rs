//! The slots and threads of a process that hang, for its report.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// Where a process hangs.
#[derive(Debug, Default)]
pub(crate) struct Hang {
    /// The slots whose current Hits have missed a deadline. Each Hit's claim adds and removes its own.
    pub(crate) overdue_slots: BTreeSet<u32>,
    /// Looked up while the process was still running, because a core file has no thread names.
    pub(crate) threads: Vec<HungThread>,
}

/// The thread that serves a hung Hit. The two debuggers identify it differently.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct HungThread {
    /// The name of its slot.
    pub(crate) slot: String,
    /// Its `pthread_t`, which gdb shows; 0 if unknown.
    pub(crate) address: u64,
    /// The kernel's id for it, which both show.
    pub(crate) id: Option<u32>,
}
