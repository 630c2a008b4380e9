//! The options of `zhit broadcast`, without clap.

use std::path::PathBuf;

use zhit_core::broadcast::coordinator::Config;
use zhit_core::protocol::Timing;
use zhit_core::text::Choice;

use crate::layout::PlaceInCluster;
use crate::net::OtherBrokers;
use crate::term::Progress;

/// Format of the output (`--format`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum ReportFormat {
    /// Human-readable text.
    #[default]
    Text,
    /// One JSON object at the end.
    Json,
    /// One JSON object for each worker, as soon as its result is known.
    Jsonl,
}

impl Choice for ReportFormat {
    const ALL: &'static [(Self, &'static str, &'static str)] = &[
        (Self::Text, "text", "replies line by line, with the worker's name"),
        (Self::Json, "json", "one object at the end"),
        (Self::Jsonl, "jsonl", "one object per worker, as soon as it answers"),
    ];
}

/// What the request is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Question {
    /// Text for the workers' commands or servers.
    Plain,
    /// A call of a method in every server (`--call`).
    Call {
        /// The spellings to suggest after a `TypeError`, such as `sides:=6`.
        as_json: Vec<String>,
    },
    /// Asks for the methods that a call can reach (`--methods`).
    Methods,
}

/// The options of `zhit broadcast`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub struct BroadcastOptions {
    /// Host, cluster and layout of this command.
    pub place: PlaceInCluster,
    /// Interval, liveness and patience.
    pub timing: Timing,
    /// Settings of the coordinator. The command fills in the id and the request.
    pub config: Config,
    /// The request, or `None` to read it from stdin.
    pub request: Option<Vec<u8>>,
    /// What the request is.
    pub question: Question,
    /// Whether it is a failure to miss a host that the layout lacks.
    pub needs_all_hosts: bool,
    /// Whether it is a failure if a name in `--to` matches no worker.
    pub needs_all_names: bool,
    /// Addresses of the brokers of other hosts, by host.
    pub others: OtherBrokers,
    /// This host and all hosts of the layout, whether or not the broadcast selects them.
    pub known_hosts: Vec<String>,
    /// Whether this machine is outside the cluster.
    pub is_outside: bool,
    /// The socket that `--pool` names. Its private pool becomes the target before the command runs.
    pub socket: Option<PathBuf>,
    /// Succeed even if no worker matches.
    pub allow_none: bool,
    /// The error to report if no worker serves the pool. Set only if the layout does not list the pool.
    pub unlisted_pool: Option<String>,
    /// Exit with the largest exit code of a handler.
    pub largest_code: bool,
    /// Print identical replies once.
    pub fold: bool,
    /// Begin each line of a reply with its worker's name.
    pub shows_names: bool,
    /// Omit routine notes from stderr.
    pub is_quiet: bool,
    /// Format of the output.
    pub format: ReportFormat,
    /// Whether to draw a progress bar.
    pub progress: Progress,
    /// File for a job log in the format of GNU parallel.
    pub joblog: Option<PathBuf>,
}
