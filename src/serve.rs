//! `zhit serve`: a worker with a server, and its listener.

mod options;

use zhit_core::Exit;

pub use options::ServeOptions;

use crate::layout::ServerAddress;
use crate::os::signals::Stop;
use crate::term::exit::Failure;

/// The name of the pool of a `zhit serve` without `--pool`.
pub fn private_pool(_address: &ServerAddress) -> String {
    "private".to_owned()
}

/// Runs the worker and the listener until `stop` is raised.
///
/// # Errors
/// If one of them cannot start.
pub fn run(_options: &ServeOptions, _stop: &Stop) -> Result<Exit, Failure> {
    Err("cannot serve yet".into())
}
