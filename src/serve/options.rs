//! The options of `zhit serve`. `cli/serve.rs` fills them from the flags and the layout.

use std::path::PathBuf;

use crate::listener::ListenOptions;
use crate::worker::WorkerOptions;

/// `zhit serve`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServeOptions {
    /// The worker, which starts the server.
    pub worker: WorkerOptions,
    /// The listener. It has no command, and serves only the worker's pool.
    pub listen: ListenOptions,
    /// Whether the pool belongs to this command alone, because it has no `--pool`.
    pub is_private: bool,
    /// Set if the keeper of a `zhit.Pool` started this command and decides when it exits (`python/zhit/keeper.py`).
    pub is_python_pool: bool,
    /// With `--reload`: the absolute paths of the files in the server's command and of those given to `--watch`.
    pub watched: Option<Vec<PathBuf>>,
}
