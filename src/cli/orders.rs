//! The command lines of `zhit reload`, `zhit drain` and `zhit resume`.

use std::time::Duration;

use clap::Args;
use zhit_core::protocol::Timing;

use super::hosts::known_target;
use super::{ping, texts};
use crate::inspect::{DrainOptions, PingOptions, ReloadOptions, Target, Task};
use crate::layout::{Kind as _, Layout, Name, Place, Span, SpanOrZero};

#[derive(Debug, Args)]
#[command(after_help = texts::after_help("reload"), after_long_help = texts::after_long_help("reload"))]
pub(super) struct ReloadArgs {
    /// The hosts to reload, in this order [default: this host]
    #[arg(value_name = "HOST", value_parser = Name::read)]
    hosts: Vec<String>,
    /// Reload all hosts, each after the trials of the one before have ended
    #[arg(long, conflicts_with = "hosts")]
    pub(super) all: bool,
    /// Reload only the workers and listeners of this pool [default: all, and the broker]
    #[arg(long, value_name = "NAME", value_parser = Name::read)]
    pool: Option<String>,
    /// How long to wait for each host [default: 1m]
    #[arg(long, value_name = "TIME", default_value = "1m", hide_default_value = true, value_parser = Span::read)]
    wait: Duration,
}

#[derive(Debug, Args)]
#[command(after_help = texts::after_help("drain"), after_long_help = texts::after_long_help("drain"))]
pub(super) struct DrainArgs {
    /// The host to drain [default: this host]
    #[arg(value_name = "HOST", value_parser = Name::read)]
    target: Option<String>,
    /// Drain the host even if a pool then has no slots left
    #[arg(long)]
    force: bool,
    /// How long to wait for the running Hits [default: no limit]
    ///
    /// If Hits still run after this time, the exit code is 3, and the host stays drained.
    #[arg(long, value_name = "TIME", value_parser = SpanOrZero::read)]
    wait: Option<Duration>,
}

#[derive(Debug, Args)]
#[command(after_help = texts::after_help("resume"), after_long_help = texts::after_long_help("resume"))]
pub(super) struct ResumeArgs {
    /// The drained host [default: this host]
    #[arg(value_name = "HOST", value_parser = Name::read)]
    target: Option<String>,
}

pub(super) fn reload(place: Place, args: ReloadArgs, timing: Timing, layout: &Layout) -> Result<PingOptions, String> {
    let mut hosts: Vec<String> = Vec::new();
    for host in args.hosts {
        let host = known_target(Target::host(host), &place, layout)?.host;
        if !hosts.contains(&host) {
            hosts.push(host);
        }
    }
    if hosts.is_empty() {
        hosts.push(place.host.clone());
    }
    let reload = ReloadOptions {
        hosts: (!args.all).then_some(hosts),
        wait: args.wait,
    };
    Ok(PingOptions {
        pool: args.pool,
        ..options(place, None, Task::Reload(reload), timing, layout)?
    })
}

pub(super) fn drain(place: Place, args: DrainArgs, timing: Timing, layout: &Layout) -> Result<PingOptions, String> {
    let drain = DrainOptions {
        is_forced: args.force,
        wait: args.wait,
    };
    options(place, args.target, Task::Drain(drain), timing, layout)
}

pub(super) fn resume(place: Place, args: ResumeArgs, timing: Timing, layout: &Layout) -> Result<PingOptions, String> {
    options(place, args.target, Task::Resume, timing, layout)
}

fn options(
    place: Place,
    host: Option<String>,
    task: Task,
    timing: Timing,
    layout: &Layout,
) -> Result<PingOptions, String> {
    let target = host.map(|host| known_target(Target::host(host), &place, layout));
    Ok(PingOptions {
        target: target.transpose()?,
        task,
        ..ping::defaults(place, timing, layout)
    })
}
