//! The commands that ask brokers about their cluster without changing it.
//!
//! | module | task |
//! |---|---|
//! | `ping` | `zhit ping` |
//! | `top` | `zhit top` |
//! | `metrics` | `zhit metrics` and `zhit ping --format prometheus` |
//! | `names` | prints the cluster's names for shell completion |
//! | `query` | the queries that these commands share |
//!
//! Exit codes: 0 if all is well; 3 if a ping was lost, a host, worker or slot is missing, hangs or is silent, or a
//! server does not work; 4 without a broker; 5 if `--wait-ready` found no slot; 7 if other hosts refuse access; 128+n
//! after signal n.

use zhit_core::Exit;

use crate::net::Context;
use crate::os::signals::Stop;
use crate::runtime::RuntimePath;
use crate::term::exit::Failure;

mod metrics;
mod names;
mod options;
mod ping;
pub(crate) mod query;
mod top;

pub use names::{NameKind, Names};
pub use options::{HopsOptions, PingFormat, PingOptions, Target, Task};
pub use ping::hops::hops;
use query::inquirer::Inquirer;

/// Runs the command, prints its results, and returns the exit code.
pub fn run(
    task: &Task,
    options: &PingOptions,
    context: &Context,
    home: &RuntimePath,
    stop: &Stop,
) -> Result<Exit, Failure> {
    let inquirer = || -> Result<Inquirer<'_>, Failure> {
        let mut inquirer = Inquirer::new(options, context, home, stop)?;
        inquirer.shows_all_hosts = options.target.is_none() && matches!(task, Task::Ping | Task::Hits | Task::Top);
        inquirer.warns_of_cluster = !matches!(task, Task::Names(_));
        Ok(inquirer)
    };
    match task {
        Task::Ping => ping::run(options, inquirer()?),
        Task::Hits => ping::hits::run(options, &mut inquirer()?),
        Task::Top => top::run(options, inquirer()?, stop),
        Task::Votes => ping::votes::run(options, home),
        Task::Metrics => metrics::health::print_metrics(options, &mut inquirer()?),
        Task::Names(names) => names::run(names, options, &mut inquirer()?),
        Task::Serve(address) => metrics::run(address, options, context, home, stop),
    }
}
