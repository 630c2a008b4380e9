//! The options of `zhit ping`, without clap.

use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use zhit_core::protocol::ids::is_name;
use zhit_core::protocol::{Timing, WorkerId};
use zhit_core::text::Choice;

use super::Names;
use crate::layout::PlaceInCluster;
use crate::net::{Address, OtherBrokers};
use crate::term::Format;

/// The host, worker or slot to ping: `HOST`, `HOST/wN` or `HOST/wN/SLOT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// The host.
    pub host: String,
    /// The worker, or `None` for the whole host.
    pub worker: Option<WorkerId>,
    /// The slot, or `None` for all of the worker's slots.
    pub slot: Option<u32>,
}

impl Target {
    /// A whole host.
    pub const fn host(host: String) -> Self {
        Self {
            host,
            worker: None,
            slot: None,
        }
    }
}

impl FromStr for Target {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match parse_target(text) {
            Some(target) => Ok(target),
            None => Err(format!(
                "invalid target {text:?}: write HOST, HOST/wN or HOST/wN/SLOT, such as alpha/w3/2"
            )),
        }
    }
}

fn parse_target(text: &str) -> Option<Target> {
    let mut parts = text.split('/');
    let host = parts.next()?;
    let worker = match parts.next() {
        Some(worker) => Some(WorkerId(parse_positive(worker.strip_prefix('w')?)?)),
        None => None,
    };
    let slot = match parts.next() {
        Some(slot) => Some(parse_positive(slot)?),
        None => None,
    };
    if !is_name(host) || parts.next().is_some() {
        return None;
    }
    Some(Target {
        host: host.to_owned(),
        worker,
        slot,
    })
}

fn parse_positive(digits: &str) -> Option<u32> {
    digits.parse().ok().filter(|number| *number > 0)
}

/// The values of `--format`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum PingFormat {
    /// Human-readable text.
    #[default]
    Text,
    /// JSON objects, one per line.
    Json,
    /// Metrics of this host.
    Prometheus,
}

impl Choice for PingFormat {
    const ALL: &'static [(Self, &'static str, &'static str)] = &[
        (Self::Text, "text", ""),
        (Self::Json, "json", ""),
        (Self::Prometheus, "prometheus", "metrics of this host"),
    ];
}

/// What the command does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Task {
    /// Pings hosts, and shows their workers and slots.
    Ping,
    /// Lists the Hits of all hosts (`--hits`).
    Hits,
    /// Shows the whole cluster until the user quits (`zhit top`).
    Top,
    /// Shows the workers' votes on the broker (`--vote`).
    Votes,
    /// Describes this host for Prometheus.
    Metrics,
    /// Serves this host's metrics and health at this address.
    Serve(Address),
    /// Prints names for shell completion.
    Names(Names),
}

impl Task {
    /// The name of its command.
    pub const fn command(&self) -> &'static str {
        match self {
            Self::Ping | Self::Hits | Self::Votes | Self::Metrics | Self::Names(_) => "ping",
            Self::Top => "top",
            Self::Serve(_) => "metrics",
        }
    }
}

/// The options of `zhit ping`, which the other commands that query brokers share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PingOptions {
    /// Host, cluster and layout of this command.
    pub place: PlaceInCluster,
    /// The cluster's heartbeat timing.
    pub timing: Timing,
    /// The host, worker or slot to ping. `None` shows this host in detail and the others in a table.
    pub target: Option<Target>,
    /// The brokers of the cluster's other hosts.
    pub others: OtherBrokers,
    /// Number of pings; at least 1.
    pub count: u32,
    /// Time from the start of a ping to the start of the next one.
    pub interval: Duration,
    /// How long each ping waits for its answer.
    pub wait: Duration,
    /// How long to wait for a worker to become ready before the first ping.
    pub wait_ready: Option<Duration>,
    /// The hint about `--host`, held back because the broker that `--wait-ready` waits for may still be starting.
    pub host_hint: Option<String>,
    /// If set, wait for this many workers instead of one, counted across all hosts or on the target's host.
    pub workers: Option<u32>,
    /// The pool to wait for, to list or watch the Hits of, or to reload. `None` means any pool.
    pub pool: Option<String>,
    /// The socket that `--pool` names. Its private pool replaces `pool` before the command runs.
    pub socket: Option<PathBuf>,
    /// Whether to list the pools of other hosts.
    pub lists_remote_pools: bool,
    /// Whether this machine is outside the cluster, with or without keys.
    pub is_outside: bool,
    /// The command that starts a worker here.
    pub worker_command: String,
    /// The pools in the layout.
    pub layout_pools: Vec<String>,
    /// Format of the output.
    pub format: Format,
}

/// The options of `zhit ping --hops`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HopsOptions {
    /// Host, cluster and layout.
    pub place: PlaceInCluster,
    /// The cluster's heartbeat timing.
    pub timing: Timing,
    /// Whether this machine is outside the cluster.
    pub is_outside: bool,
    /// Name of the pool whose slot is measured.
    pub pool: String,
    /// The socket that `--pool` names. Its private pool replaces `pool` before the command runs.
    pub socket: Option<PathBuf>,
    /// The request to send to the handler once per round on each route. Without one, the handler is not measured.
    pub request: Option<Vec<u8>>,
    /// Number of rounds; at least 1.
    pub count: u32,
    /// Time from the start of a round to the start of the next one.
    pub interval: Duration,
    /// How long to wait for a slot, and for each answer.
    pub wait: Duration,
    /// Format of the output.
    pub format: Format,
}
