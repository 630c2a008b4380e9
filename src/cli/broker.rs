//! The command line of `zhit broker`.

use std::time::Duration;

use clap::Args;
use zhit_core::protocol::Timing;

use super::flags::TimingArgs;
use super::texts;
use crate::broker::{BrokerOptions, Origin, Takeover};
use crate::layout::{Kind as _, Layout, PlaceInCluster, SpanOrZero};

#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
#[command(after_help = texts::after_help("broker"), after_long_help = texts::after_long_help("broker"))]
pub(super) struct BrokerArgs {
    /// Replace the running broker even if it was started by hand
    #[arg(long)]
    takeover: bool,
    /// With --takeover: kill the running broker instead of asking it to exit
    #[arg(long, requires = "takeover")]
    force: bool,
    /// Ask the running broker to exit, and wait for it
    ///
    /// Stop the workers first, or they will start another broker. The exit code is 0 even if no broker is running.
    #[arg(long, conflicts_with_all = ["takeover", "force", "elected", "grace", "interval", "liveness", "patience"])]
    pub(super) stop: bool,
    /// Workers start their broker with this flag
    #[arg(long, hide = true, conflicts_with = "takeover")]
    pub(super) elected: bool,
    /// Time for running Hits to finish after SIGTERM, if no worker can start a new broker [default: 10s]
    #[arg(long, value_name = "TIME", default_value = "10s", hide_default_value = true, value_parser = SpanOrZero::read)]
    grace: Duration,
    #[command(flatten)]
    pub(super) timing: TimingArgs,
}

pub(super) fn options(place: PlaceInCluster, args: &BrokerArgs, timing: Timing, layout: &Layout) -> BrokerOptions {
    let origin = match (args.elected, args.takeover, args.force) {
        (true, ..) => Origin::Elected,
        (_, false, _) => Origin::Dedicated(Takeover::Refuse),
        (_, true, false) => Origin::Dedicated(Takeover::Ask),
        (_, true, true) => Origin::Dedicated(Takeover::Force),
    };
    BrokerOptions {
        origin,
        place,
        timing,
        grace: args.grace,
        layout: layout.clone(),
    }
}
