//! The commands that change a running cluster: `zhit reload`, `drain`, `resume` and `client --close ID`.
//!
//! `orders` delivers an operator's order to the broker of one host. Each command then waits for the order to take
//! effect.

mod close;
mod drain;
mod options;
mod orders;
mod reload;

use zhit_core::Exit;

pub use self::options::{DrainOptions, Operation, ReloadOptions, Strictness};
use crate::inspect::PingOptions;
use crate::inspect::query::inquirer::Inquirer;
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
    let mut inquirer = Inquirer::new(options, context, home, stop)?;
    // The other commands fail instead.
    inquirer.warns_of_cluster = matches!(operation, Operation::Close(_));
    match operation {
        Operation::Close(id) => close::run(options, *id, &mut inquirer),
        Operation::Reload(reload) => reload::run(options, reload, &mut inquirer),
        Operation::Drain(drain) => drain::drain(options, drain, &mut inquirer),
        Operation::Resume => drain::resume(options, &mut inquirer),
    }
}
