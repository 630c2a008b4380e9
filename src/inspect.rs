//! The commands that ask brokers about their cluster, or give them orders: `zhit ping`, `top`, `metrics`, `reload`, `drain`, `resume` and
//! `client --close ID`.
//!
//! | module | task |
//! |---|---|
//! | `ping` | runs the pings of one command, and chooses the exit code |
//! | `ready` | waits until workers can serve (`--wait-ready`) |
//! | `prober`, `cluster` | send questions to brokers and slots, and wait for the answers |
//! | `inquiry` | records which question has which answer |
//! | `failure` | explains why no broker has answered |
//! | `report`, `hosts`, `slots` | print this host, the other hosts, and the slots of a worker |
//! | `troubles` | describes what is wrong with workers and pools |
//! | `failed_starts` | finds the Python pools that cannot start |
//! | `health` | asks this host's broker on behalf of monitoring tools |
//! | `prometheus` | describes its answer for Prometheus (`--format prometheus`) |
//! | `metrics` | serves both over HTTP (`zhit metrics`) |
//! | `hits`, `close` | list the Hits of all hosts (`--hits`), and end one (`zhit client --close ID`) |
//! | `orders`, `reload`, `drain` | give orders to the broker of a host, and wait for their effect |
//! | `rollout` | finds the processes and hosts that do not use the current layout |
//! | `names` | prints the cluster's names for shell completion |
//! | `top` | shows the whole cluster, refreshed every second (`zhit top`) |
//! | `votes` | prints the workers' votes on the broker (`--vote`) |
//!
//! Exit codes: 0 if all is well; 3 if a ping was lost, a host, worker or slot is missing, hangs or is silent, or a server
//! does not work; 4 without a broker; 5 if `--wait-ready` found no slot; 7 if other hosts refuse access; 128+n after signal n.

use zhit_core::Exit;

use crate::net::Context;
use crate::os::signals::Stop;
use crate::runtime::RuntimePath;
use crate::term::exit::Failure;

mod broadcasts;
mod close;
mod cluster;
mod drain;
mod failed_starts;
mod failure;
mod health;
mod hits;
mod hops;
mod hosts;
mod inquiry;
mod metrics;
mod names;
mod options;
mod orders;
mod ping;
mod prober;
mod prometheus;
mod ready;
mod reload;
mod report;
mod rollout;
mod slots;
mod top;
mod troubles;
mod votes;

pub use hops::hops;
pub use names::{NameKind, Names};
pub use options::{DrainOptions, HopsOptions, PingFormat, PingOptions, ReloadOptions, Target, Task};
use prober::Prober;

/// Runs the command, prints its results, and returns the exit code.
pub fn run(options: &PingOptions, context: &Context, home: &RuntimePath, stop: &Stop) -> Result<Exit, Failure> {
    let prober = || Prober::new(options, context, home, stop);
    match &options.task {
        Task::Ping => ping::run(options, prober()?),
        Task::Hits => hits::run(options, &mut prober()?),
        Task::Top => top::run(options, prober()?, stop),
        Task::Votes => votes::run(options, home),
        Task::Close(id) => close::run(options, *id, &mut prober()?),
        Task::Reload(reload) => reload::run(options, reload, &mut prober()?),
        Task::Drain(drain) => drain::drain(options, drain, &mut prober()?),
        Task::Resume => drain::resume(options, &mut prober()?),
        Task::Metrics => health::print_metrics(options, &mut prober()?),
        Task::Names(names) => names::run(names, options, &mut prober()?),
        Task::Serve(address) => metrics::run(address, options, context, home, stop),
    }
}
