//! Messages of broadcasts.

use bytes::Bytes;
use minicbor::{Decode, Encode};

use super::fields::{self, wire_enum};
use super::hit::WorkState;
use super::ids::{BroadcastId, ReturnPath, WorkerId, WorkerInstance};
use super::limits::{BROADCASTS_LISTED_MAX, LISTED_PROCESSES_MAX, MEMBERS_LISTED_MAX};
use super::registration::Reentry;
use super::status::Status;

/// ROLL: asks a broker for the workers of a pool.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Roll {
    /// Id of the broadcast.
    #[n(0)]
    pub id: BroadcastId,
    /// The pool, or `None` for all pools.
    #[cbor(n(1), decode_with = "fields::optional_name")]
    pub pool: Option<String>,
}

/// Asks for a ROSTER with the [unfinished broadcasts](Roster::unfinished) instead of the workers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListBroadcasts;

/// ROSTER: lists the workers of a host.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Roster {
    /// Id of the broadcast.
    #[n(0)]
    pub id: BroadcastId,
    /// Number of workers that serve the pool. `members` may list fewer.
    #[n(1)]
    pub total: u32,
    /// The workers, sorted by number.
    #[cbor(n(2), decode_with = "fields::list::<MEMBERS_LISTED_MAX, _, _>")]
    pub members: Vec<ListedWorker>,
    /// Only in the answer to [`ListBroadcasts`].
    #[cbor(
        n(3),
        skip_if = "fields::is_default",
        decode_with = "fields::list::<BROADCASTS_LISTED_MAX, _, _>"
    )]
    pub unfinished: Vec<Unfinished>,
}

/// A broadcast that is running or waiting on one worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Unfinished {
    /// Id of the broadcast.
    #[n(0)]
    pub id: BroadcastId,
    /// The worker.
    #[n(1)]
    pub worker: WorkerId,
    /// Milliseconds since the worker received it.
    #[n(2)]
    pub age_ms: u32,
    /// Whether it is queued behind another broadcast.
    #[n(3)]
    pub waits: bool,
}

/// One worker in a ROSTER.
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct ListedWorker {
    /// The worker process.
    #[n(0)]
    pub member: WorkerInstance,
    /// The worker's pool.
    #[cbor(n(1), decode_with = "fields::name")]
    pub pool: String,
    /// Whether the worker is about to leave.
    #[n(2)]
    pub draining: bool,
    /// Whether the worker's pool exists only on this host. Such workers are hidden from issuers on other hosts.
    #[cbor(n(3), skip_if = "fields::is_default")]
    pub is_private: bool,
    /// Set if the process has registered anew.
    #[n(5)]
    pub reentry: Option<Reentry>,
}

/// ASK: tells each of these workers to run a request once and answer.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Ask {
    /// Id of the broadcast.
    pub id: BroadcastId,
    /// Deadline of the request in milliseconds, or 0 for none.
    pub timeout_ms: u32,
    /// The maximum size of a reply in bytes, or `None` for an unlimited stream (rule B9).
    pub reply_max: Option<u32>,
    /// The return path to the issuer.
    pub path: ReturnPath,
    /// The workers.
    pub members: Vec<WorkerInstance>,
    /// Set by the issuer: the milliseconds left for starting the request, or `None` if there is no limit.
    pub start_within_ms: Option<u32>,
    /// Set by the broker: the same limit as a deadline on its host's clock, in microseconds (rule B6).
    pub start_before: Option<u64>,
    /// Asks for the output while the request runs.
    pub pull: Option<Pull>,
    /// Whether the request calls a method, so that a worker must not give it to a command.
    pub is_call: bool,
    /// The request.
    pub body: Bytes,
}

/// Asks for the next part of a streamed broadcast's output. It never starts the command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PullOutput {
    /// Id of the broadcast.
    pub id: BroadcastId,
    /// The return path to the issuer.
    pub path: ReturnPath,
    /// The workers.
    pub members: Vec<WorkerInstance>,
    /// The current value of [`Ask::reply_max`].
    pub reply_max: Option<u32>,
    /// Set by the broker: the time on its host's clock, in microseconds.
    pub forwarded_at: Option<u64>,
    /// Which part to send.
    pub pull: Pull,
}

/// Confirms that the answers of these workers have arrived, so that the workers can forget them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Confirm {
    /// Id of the broadcast.
    pub id: BroadcastId,
    /// The return path to the issuer.
    pub path: ReturnPath,
    /// The workers.
    pub members: Vec<WorkerInstance>,
}

/// Cancels a broadcast on these workers, even if they have not received it yet (rule B7).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cancel {
    /// Id of the broadcast.
    pub id: BroadcastId,
    /// The return path to the issuer.
    pub path: ReturnPath,
    /// The workers.
    pub members: Vec<WorkerInstance>,
}

/// Allows a worker to send one [`Part`] as soon as it has any output (rule B8).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct Pull {
    /// How many parts the issuer has accepted.
    #[n(0)]
    pub number: u32,
    /// The total number of stdout bytes and stderr bytes in those parts, modulo 2³².
    #[n(1)]
    pub received: [u32; 2],
    /// The maximum number of bytes per channel in the next part. With 0, the worker only retains the output.
    #[n(2)]
    pub room: u32,
}

/// Marks the body of an ANSWER as the output that a [`Pull`] asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Part {
    /// The number of that pull.
    #[n(0)]
    pub number: u32,
    /// The body begins with this many bytes of stdout. The rest is stderr.
    #[n(1)]
    pub stdout_bytes: u32,
}

/// A broadcast's progress on one worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct Standing {
    /// Milliseconds since the worker received it.
    #[n(0)]
    pub age_ms: u32,
    /// The broadcast that this one is queued behind, if any.
    #[n(1)]
    pub behind: Option<BroadcastId>,
    /// Whether it has ended, and only its output remains to be pulled.
    #[cbor(n(2), skip_if = "fields::is_default")]
    pub has_ended: bool,
}

/// ANSWER: the result of a request, or a report that it is not finished.
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
#[expect(clippy::struct_excessive_bools, reason = "independent fields of a message")]
pub struct Answer {
    /// Id of the broadcast.
    #[n(0)]
    pub id: BroadcastId,
    /// The worker.
    #[n(1)]
    pub member: WorkerInstance,
    /// The return path from ASK.
    #[n(2)]
    pub path: ReturnPath,
    /// How the request ended, or `None` if it has not finished.
    #[n(3)]
    pub status: Option<Status>,
    /// The worker's activity. In the last answer, [`Stalled`](WorkState::Stalled) means that a server hangs, and
    /// [`Held`](WorkState::Held) that a debugger holds one.
    #[n(4)]
    pub state: WorkState,
    /// A human-readable reason for the failure, or a warning if the request succeeded.
    #[cbor(n(5), with = "fields::note")]
    pub note: String,
    /// The server processes that have not succeeded, or `None` if the answer does not come from a handler, as with a
    /// refusal or the statistics.
    #[cbor(n(6), decode_with = "fields::optional_list::<LISTED_PROCESSES_MAX, _, _>")]
    pub failed_servers: Option<Vec<FailedServer>>,
    /// How many servers were asleep and missed the broadcast, or `None` if the worker has no `--min-processes`.
    #[n(7)]
    pub asleep: Option<u32>,
    /// The broadcast's progress, included in reports that have no status.
    #[n(8)]
    pub standing: Option<Standing>,
    /// Set if the body is streamed output. Such messages carry no status.
    #[n(9)]
    pub part: Option<Part>,
    /// Whether this message reports the outcome of [`Cancel`] rather than the outcome of the request.
    #[cbor(n(10), skip_if = "fields::is_default")]
    pub is_about_cancel: bool,
    /// Whether the command exited without any output, and the request lacked the final newline that `read` needs.
    #[cbor(n(11), skip_if = "fields::is_default")]
    pub may_have_missed_request: bool,
    /// Whether the worker sent statistics instead of running the request.
    #[cbor(n(12), skip_if = "fields::is_default")]
    pub is_without_command: bool,
    /// Whether the reply is a command's output, which the issuer must not read as the answers of servers.
    #[cbor(n(13), skip_if = "fields::is_default")]
    pub is_from_command: bool,
    /// The reply.
    #[cbor(skip)]
    pub body: Bytes,
}

/// A server process that has failed a broadcast, or has not answered in time.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct FailedServer {
    /// Its process id.
    #[n(0)]
    pub pid: u32,
    /// [`Stalled`](WorkState::Stalled) if the server hangs, or [`Held`](WorkState::Held) if a debugger holds it. Any
    /// other state means that it failed.
    #[n(1)]
    pub state: WorkState,
    /// A human-readable description of what happened.
    #[cbor(n(2), with = "fields::note")]
    pub note: String,
}

/// CHECK: asks a broker about workers that have not answered.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Check {
    /// Id of the broadcast.
    #[n(0)]
    pub id: BroadcastId,
    /// The workers.
    #[cbor(n(1), decode_with = "fields::list::<MEMBERS_LISTED_MAX, _, _>")]
    pub members: Vec<WorkerInstance>,
}

/// CONDITION: describes one worker.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Condition {
    /// Id of the broadcast.
    #[n(0)]
    pub id: BroadcastId,
    /// The worker.
    #[n(1)]
    pub member: WorkerInstance,
    /// Milliseconds since the worker's last heartbeat, or since the broker noticed its end.
    #[n(2)]
    pub silent_ms: u32,
    /// Milliseconds since the worker's control loop last ran, or 0 if unknown.
    #[n(3)]
    pub loop_stopped_ms: u32,
    /// How the worker ended, or `None` if it is alive.
    #[n(4)]
    pub fate: Option<Fate>,
    /// Whether a worker that has ended ran the broadcast.
    #[n(5)]
    pub ran: Ran,
}

wire_enum! {
    /// How a worker ended.
    pub enum Fate {
        /// Its process died.
        Died = 1,
        /// It shut down cleanly.
        Left = 2,
        /// The broker does not know it.
        Unknown = 3,
    }
}

wire_enum! {
    /// Whether a worker ran a broadcast before it ended, according to its state file (rule B2).
    pub enum Ran {
        /// The state file does not say.
        Unknown = 0,
        /// The worker had not started it.
        NotBegun = 1,
        /// The worker had started it and not finished.
        Begun = 2,
        /// The worker had finished it.
        Over = 3,
    }
}
