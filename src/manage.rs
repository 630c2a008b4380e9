//! The commands that change a running cluster: `zhit reload`, `drain`, `resume` and `client --close ID`.
//!
//! `orders` delivers an operator's order to the broker of one host. Each command then waits for the order to take effect.

mod close;
mod drain;
mod options;
mod orders;
mod reload;

use zhit_core::Exit;

pub use self::options::{DrainOptions, Operation, ReloadOptions};
use crate::inspect::PingOptions;
use crate::inspect::query::prober::Prober;
use crate::net::Context;
use crate::os::signals::Stop;
use crate::runtime::RuntimePath;
use crate::term::exit::Failure;

/// Performs the operation, prints its results, and returns the exit code.
pub fn run(
    operation: &Operation,
    options: &PingOptions,
    context: &Context,
    home: &RuntimePath,
    stop: &Stop,
) -> Result<Exit, Failure> {
    let mut prober = Prober::new(options, context, home, stop)?;
    match operation {
        Operation::Close(id) => close::run(options, *id, &mut prober),
        Operation::Reload(reload) => reload::run(options, reload, &mut prober),
        Operation::Drain(drain) => drain::drain(options, drain, &mut prober),
        Operation::Resume => drain::resume(options, &mut prober),
    }
}
