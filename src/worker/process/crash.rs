//! The crash of a server that is held before it dies.

use serde::{Deserialize, Serialize};

/// A fatal signal, as `zhit.h` announces it, or as the worker finds it in a Python server.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Crash {
    pub(crate) signal: i32,
    /// The `pthread_t` of the thread that got it, or 0 if unknown, and the kernel's id for that thread.
    pub(crate) thread: u64,
    pub(crate) thread_id: u32,
    /// The address at which the thread was interrupted; 0 if unknown.
    pub(crate) instruction: u64,
    pub(crate) is_overflow: bool,
    /// Whether the process has forbidden core files with `PR_SET_DUMPABLE`.
    pub(crate) is_secret: bool,
}
