//! The command line of `zhit top`.

use std::time::Duration;

use clap::Args;
use zhit_core::protocol::Timing;

use super::hosts::{known_target, local_socket};
use super::{Command, ping, texts, values};
use crate::inspect::{PingOptions, Target, Task};
use crate::layout::{AtLeastOne, Kind as _, Layout, PlaceInCluster, Span};

#[derive(Debug, Args)]
#[command(after_help = texts::after_help("top"), after_long_help = texts::after_long_help("top"))]
pub(super) struct TopArgs {
    /// Show only this HOST [default: all hosts]
    #[arg(value_name = "TARGET", value_parser = values::parse::<Target>)]
    target: Option<Target>,
    /// Show only this pool [default: all pools]
    ///
    /// A NAME with a slash, such as ./app.sock, means the private pool of the zhit serve at that socket.
    #[arg(long, value_name = "NAME", value_parser = values::pool_or_socket)]
    pool: Option<String>,
    /// Time between updates [default: 1s]
    #[arg(long, value_name = "TIME", value_parser = Span::read)]
    interval: Option<Duration>,
    /// Without a terminal: number of updates [default: no limit]
    #[arg(long, value_name = "N", value_parser = AtLeastOne::read)]
    count: Option<u32>,
    /// How long to wait for each answer [default: 5s]
    #[arg(long, value_name = "TIME", default_value = "5s", hide_default_value = true, value_parser = Span::read)]
    wait: Duration,
}

pub(super) fn options(
    place: PlaceInCluster,
    args: TopArgs,
    timing: Timing,
    layout: &Layout,
) -> Result<Command, String> {
    let target = args.target.map(|target| known_target(target, &place, layout));
    let target = target.transpose()?;
    let socket = local_socket(args.pool.as_deref(), target.iter().map(|target| &target.host), &place)?;
    let defaults = ping::defaults(place, timing, layout);
    let options = PingOptions {
        target,
        count: args.count.unwrap_or(u32::MAX),
        interval: args.interval.unwrap_or(defaults.interval),
        wait: args.wait,
        pool: args.pool,
        socket,
        ..defaults
    };
    Ok(Command::Inspect(Task::Top, options))
}
