//! The command line of `zhit metrics`.

use std::time::Duration;

use clap::Args;
use zhit_core::protocol::Timing;

use super::{Command, ping, texts, values};
use crate::inspect::{PingOptions, Task};
use crate::layout::{Kind as _, Layout, PlaceInCluster, Span};
use crate::net::Address;

#[derive(Debug, Args)]
#[command(after_help = texts::after_help("metrics"), after_long_help = texts::after_long_help("metrics"))]
pub(super) struct MetricsArgs {
    /// PORT for programs on this machine, or HOST:PORT, such as 0.0.0.0:9420 for all machines
    #[arg(value_name = "ADDRESS", value_parser = values::served_address)]
    address: Address,
    /// How long to wait for the broker [default: 5s]
    #[arg(long, value_name = "TIME", default_value = "5s", hide_default_value = true, value_parser = Span::read)]
    wait: Duration,
}

pub(super) fn options(place: PlaceInCluster, args: MetricsArgs, timing: Timing, layout: &Layout) -> Command {
    let options = PingOptions {
        wait: args.wait,
        ..ping::defaults(place, timing, layout)
    };
    Command::Inspect(Task::Serve(args.address), options)
}
