//! The command line of `zhit ping`.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::time::Duration;

use clap::Args;
use zhit_core::protocol::{Timing, limits};

use super::find::DEFAULT;
use super::flags::JsonArgs;
use super::hosts::{is_outside, known_target, local_socket, other_hosts};
use super::settings::default_pool;
use super::values::{self, choice};
use super::{Command, texts};
use crate::inspect::{HopsOptions, PingFormat, PingOptions, Target, Task};
use crate::layout::{AtLeastOne, Kind as _, Layout, PlaceInCluster, Span};
use crate::term::Format;
use crate::term::shell::zhit;

/// The default `--count` for `ping --hops`. This is enough for a 99th percentile, and takes about 50 ms.
const HOPS_ROUNDS: u32 = 100;

#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
#[command(after_help = texts::after_help("ping"), after_long_help = texts::after_long_help("ping"))]
pub(super) struct PingArgs {
    /// HOST, HOST/wN for the slots of a worker, or HOST/wN/SLOT [default: this host, and a table of the others]
    #[arg(value_name = "TARGET", value_parser = values::parse::<Target>)]
    target: Option<Target>,
    /// Number of pings [default: 1, or 100 with --hops]
    #[arg(long, value_name = "N", value_parser = AtLeastOne::read)]
    count: Option<u32>,
    /// Time between pings [default: 1s, or none with --hops]
    #[arg(long, value_name = "TIME", value_parser = Span::read)]
    interval: Option<Duration>,
    /// How long to wait for each answer, and with --hops for a slot [default: 5s]
    #[arg(long, value_name = "TIME", default_value = "5s", hide_default_value = true, value_parser = Span::read)]
    wait: Duration,
    /// Before the first ping, wait up to this long until a worker is ready
    ///
    /// The worker must be on TARGET's host (by default, this one). On a machine outside the cluster, add --workers 1.
    #[arg(long, value_name = "TIME", value_parser = Span::read)]
    pub(super) wait_ready: Option<Duration>,
    /// With --wait-ready: wait for N workers, across all hosts or on TARGET
    #[arg(long, value_name = "N", value_parser = AtLeastOne::read, requires = "wait_ready", conflicts_with_all = ["hits", "vote", "hops"])]
    workers: Option<u32>,
    /// List the Hits of all hosts or of TARGET: what each is doing, for how long, and for whom
    ///
    /// Hung Hits come first. The rest are sorted by how long they have been running or idle.
    #[arg(long, conflicts_with_all = ["count", "interval", "wait_ready", "vote", "hops"])]
    hits: bool,
    /// Show which workers of this host consider the broker hung
    #[arg(long, conflicts_with_all = ["count", "interval", "wait", "wait_ready", "pool"])]
    vote: bool,
    /// Reserve a slot, and measure round trips to the broker and the slot, in microseconds
    #[arg(long, conflicts_with_all = ["target", "vote", "wait_ready"])]
    hops: bool,
    /// With --hops: also send this request to the slot's program in each round
    #[arg(long, value_name = "TEXT", requires = "hops", conflicts_with_all = ["target", "hits", "vote", "wait_ready", "workers", "remote_pools", "no_remote_pools"])]
    request: Option<OsString>,
    /// Show only this pool, on any host [default: all]
    ///
    /// The exit code is 3 if the pool has no worker. Unreachable hosts and problems that a broker reports still count,
    /// even if they concern another pool.
    ///
    /// With --wait-ready, zhit waits for this pool. With --hops, it measures a slot of this pool instead of the
    /// default one.
    ///
    /// A NAME with a slash, such as ./app.sock, means the private pool of the zhit serve at that socket.
    #[arg(long, value_name = "NAME", value_parser = values::pool_or_socket)]
    pool: Option<String>,
    /// List the pools of other hosts, in lines that begin with @; this is the default
    #[arg(hide_short_help = true, long, conflicts_with_all = ["target", "hits", "vote", "hops"])]
    remote_pools: bool,
    /// Don't list the pools of other hosts
    #[arg(long, overrides_with = "remote_pools", conflicts_with_all = ["target", "hits", "vote", "hops"])]
    no_remote_pools: bool,
    /// How to print the answers [default: text]
    #[arg(long, value_name = "FORMAT", default_value = "text", hide_default_value = true, value_parser = choice::<PingFormat>())]
    format: PingFormat,
    #[command(flatten)]
    json: JsonArgs,
}

pub(super) fn options(
    place: PlaceInCluster,
    args: PingArgs,
    timing: Timing,
    layout: &Layout,
) -> Result<Command, String> {
    let is_single = args.count.is_none() && args.interval.is_none() && args.wait_ready.is_none();
    let is_whole_host = args.target.is_none() && args.pool.is_none();
    let (format, task) = match args.json.choose(PingFormat::Json, args.format) {
        PingFormat::Prometheus if !is_whole_host || args.vote || args.hops || args.hits || !is_single => {
            let text = "--format prometheus prints one snapshot of this host and accepts no other option except --wait";
            return Err(text.to_owned());
        }
        PingFormat::Prometheus => (Format::Text, Task::Metrics),
        PingFormat::Text => (Format::Text, Task::Ping),
        PingFormat::Json => (Format::Json, Task::Ping),
    };
    let target = args.target.map(|target| known_target(target, &place, layout));
    let target = target.transpose()?;
    if let Some(there) = target.as_ref().filter(|target| args.vote && target.host != place.host) {
        return Err(format!(
            "cannot show the votes of {there} from {here}: run this on {there}",
            there = there.host,
            here = place.host
        ));
    }
    let socket = local_socket(args.pool.as_deref(), target.iter().map(|target| &target.host), &place)?;
    if args.hops {
        return Ok(Command::Hops(HopsOptions {
            is_outside: is_outside(&place, layout),
            place,
            timing,
            pool: args.pool.unwrap_or_else(|| default_pool(layout)),
            socket,
            request: args.request.map(OsString::into_vec),
            count: args.count.unwrap_or(HOPS_ROUNDS),
            interval: args.interval.unwrap_or_default(),
            wait: args.wait,
            format,
        }));
    }
    let defaults = defaults(place, timing, layout);
    if args.pool.is_some()
        && args.wait_ready.is_none()
        && !args.hits
        && target.as_ref().is_some_and(|target| target.worker.is_some())
    {
        return Err("cannot use --pool with a single worker: omit --pool, or name only the host".to_owned());
    }
    let task = match task {
        _ if args.vote => Task::Votes,
        _ if args.hits => Task::Hits,
        task => task,
    };
    Ok(Command::Inspect(
        task,
        PingOptions {
            target,
            count: args.count.unwrap_or(defaults.count),
            interval: args.interval.unwrap_or(defaults.interval),
            wait: args.wait,
            wait_ready: args.wait_ready,
            workers: args.workers,
            pool: args.pool,
            socket,
            lists_remote_pools: !args.no_remote_pools,
            format,
            ..defaults
        },
    ))
}

/// The defaults of `zhit ping`.
pub(super) fn defaults(place: PlaceInCluster, timing: Timing, layout: &Layout) -> PingOptions {
    PingOptions {
        is_outside: is_outside(&place, layout),
        others: other_hosts(&place, layout),
        place,
        timing,
        target: None,
        count: 1,
        interval: limits::INTERVAL,
        wait: limits::PATIENCE,
        worker_command: worker_command(layout),
        layout_pools: layout.pools.keys().cloned().collect(),
        wait_ready: None,
        host_hint: None,
        workers: None,
        pool: None,
        socket: None,
        lists_remote_pools: true,
        format: Format::Text,
    }
}

/// The command that starts a worker. It needs `--pool` if the layout has pools but none is called `default`.
fn worker_command(layout: &Layout) -> String {
    let pool = layout.client.pool.as_ref().or_else(|| layout.pools.keys().next());
    match pool {
        Some(pool) if !layout.pools.is_empty() && !layout.pools.contains_key(DEFAULT) => {
            format!("{} worker --pool {pool}", zhit())
        }
        _ => format!("{} worker", zhit()),
    }
}
