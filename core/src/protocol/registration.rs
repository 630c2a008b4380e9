//! Messages by which slots and workers register with the broker of their host.

use minicbor::{Decode, Encode};

use super::fields::{self, wire_enum};
use super::hit::ClosedReason;
use super::ids::{Attach, DirId, HitKey, Incarnation, SlotId, Term, WorkerInstance};
use super::limits::{LISTED_PROCESSES_MAX, NAME_BYTES_MAX, WAITING_LISTED_MAX};
use super::operations::LayoutState;
use super::ping::{Waiting, Work};

/// REGISTER: registers a slot or a worker's control thread. Both repeat it when the broker changes, and the control
/// thread also sends it every interval.
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
#[expect(clippy::struct_excessive_bools, reason = "flags of the wire, each by itself")]
pub struct Register {
    /// The slot. Number 0 is the worker's control thread.
    #[n(0)]
    pub slot: SlotId,
    /// Random number that distinguishes the worker from earlier ones with the same id.
    #[n(1)]
    pub incarnation: Incarnation,
    /// The worker's process id as the broker sees it, or 0 if unknown.
    #[n(2)]
    pub pid: u32,
    /// That process's start time, in clock ticks since boot.
    #[n(3)]
    pub start_ticks: u64,
    /// The pool that the worker serves.
    #[cbor(n(4), decode_with = "fields::name")]
    pub pool: String,
    /// How many slots the worker has.
    #[n(5)]
    pub slots: u32,
    /// Whether the worker votes about its broker (rule L13).
    #[n(6)]
    pub votes: bool,
    /// Whether the sender is about to leave. It then accepts no new Hits.
    #[n(7)]
    pub draining: bool,
    /// From a slot: the highest term that it knows. The slot declines leases of lower terms (rule L17). From a control
    /// thread: the term of the broker that has registered it.
    #[n(8)]
    pub term: Term,
    /// The slot's newest Hit.
    #[n(9)]
    pub last: Option<LastHit>,
    /// Whether this slot, or the worker with all its slots, is leaving permanently. The broker confirms this with
    /// DISCONNECT.
    #[n(10)]
    pub leaves: bool,
    /// Whether the worker's server works. A value reported by a slot is used only until the control thread registers.
    #[cbor(n(11), skip_if = "fields::is_default")]
    pub server: ServerState,
    /// From a control thread: a human-readable description of a problem with the server, or empty if there is none.
    #[cbor(n(12), with = "fields::note", skip_if = "fields::is_default")]
    pub trouble: String,
    /// From a control thread: what the slots have done since the worker started.
    #[n(13)]
    pub work: Option<Box<Work>>,
    /// From a control thread: whether the worker logs clients that did not get a slot.
    #[cbor(n(14), skip_if = "fields::is_default")]
    pub has_access_log: bool,
    /// From a control thread: the processes of its server.
    #[cbor(n(15), skip_if = "fields::is_default")]
    pub processes: Processes,
    /// Whether the pool is hidden from other hosts, so that only local processes may use it.
    #[cbor(n(16), skip_if = "fields::is_default")]
    pub is_private: bool,
    /// From a control thread: the state of the worker's layout.
    #[n(17)]
    pub layout: Option<Box<LayoutState>>,
    /// From a control thread: whether all slots know that the host is drained, and none has a Hit or has made an offer.
    #[cbor(n(18), skip_if = "fields::is_default")]
    pub is_quiet: bool,
    /// From a slot: what its next Hit would find.
    #[cbor(n(20), skip_if = "fields::is_default")]
    pub readiness: Readiness,
    /// `None` for the first entry of a process.
    #[n(21)]
    pub reentry: Option<Reentry>,
}

/// Links the entries of a worker process that has registered anew (rule L22). An earlier entry stays registered until
/// its Hits have ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Reentry {
    /// The incarnation of the process's first entry.
    #[n(0)]
    pub first: Incarnation,
    /// How many entries the process had before this one.
    #[n(1)]
    pub count: u32,
}

impl Reentry {
    /// The value that a process's first entry implies.
    pub const fn of_first_entry(member: WorkerInstance) -> Self {
        Self {
            first: member.incarnation,
            count: 0,
        }
    }
}

wire_enum! {
    /// Whether a slot's reused program could begin a Hit at once.
    #[derive(Default)]
    pub enum Readiness {
        /// The pool does not reuse programs, or the slot has no program.
        #[default]
        Usual = 0,
        /// The program is waiting for a Hit.
        Ready = 1,
        /// The program is running `--reset`.
        Resetting = 2,
        /// The program has outlived its first request, and is still starting.
        Starting = 3,
    } or Usual
}

/// The server processes of a worker.
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct Processes {
    /// The processes, in the order of their numbers.
    #[cbor(n(0), decode_with = "fields::list::<LISTED_PROCESSES_MAX, _, _>")]
    pub list: Vec<ServerProcess>,
    /// How many of `--processes` have not worked since the worker started.
    #[n(1)]
    pub unstarted: u32,
    /// What has happened to the processes since the worker started.
    #[n(2)]
    pub history: Option<Box<ServerHistory>>,
    /// How many slots receive no Hits because the server at an address is still running an abandoned one. They count as
    /// hung.
    #[cbor(n(3), skip_if = "fields::is_default")]
    pub stuck: u32,
    /// Whether `zhit serve` is exiting. Its worker still serves waiting callers, but is not ready for new ones.
    #[cbor(n(4), skip_if = "fields::is_default")]
    pub is_exiting: bool,
    /// Whether these processes, or the worker's handlers, run in a sandbox.
    #[cbor(n(5), skip_if = "fields::is_default")]
    pub is_sandboxed: bool,
    /// `None` if the servers never sleep.
    #[n(6)]
    pub demand: Option<Box<Demand>>,
    /// Set while the worker steps back (rule Q6): it gets one Hit per this many milliseconds, as long as a healthy
    /// worker can take the other Hits.
    #[n(7)]
    pub test_hit_pause_ms: Option<u32>,
    /// Set while the template of a refused version still runs.
    #[n(8)]
    pub refused_template: Option<Box<TemplateProcess>>,
    /// Why the worker steps back; `None` if it does not, or if the only reason is a refused version.
    #[n(9)]
    pub setback: Option<Setback>,
    /// Whether every slot is [stuck](Self::stuck), and each of these Hits has outlasted its grace period.
    #[cbor(n(10), skip_if = "fields::is_default")]
    pub is_frozen: bool,
    /// The exit code, 126 or 127, if that is why the worker steps back.
    #[n(11)]
    pub cannot_run_code: Option<u8>,
}

wire_enum! {
    /// Why a worker steps back.
    pub enum Setback {
        /// Its program keeps crashing, or exiting with 126 or 127.
        CannotRun = 0,
        /// zhit's own directories have no free space.
        NoSpace = 1,
    } or CannotRun
}

/// A template of `--preload`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct TemplateProcess {
    /// Process id.
    #[n(0)]
    pub pid: u32,
    /// Its resident memory.
    #[n(1)]
    pub memory_bytes: u64,
}

/// The servers of a worker that starts them on demand (`--min-processes`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct Demand {
    /// `--processes`.
    #[n(0)]
    pub processes: u32,
    /// How many of them take Hits, or are being replaced.
    #[n(1)]
    pub running: u32,
    /// How many are starting after a sleep and have not failed.
    #[n(2)]
    pub waking: u32,
    /// How many sleep.
    #[n(3)]
    pub asleep: u32,
    /// How many of these could wake now.
    #[n(4)]
    pub wakeable: u32,
    /// `--min-processes`.
    #[n(5)]
    pub minimum: u32,
    /// The number of slots per server.
    #[n(6)]
    pub share: u32,
    /// How many concurrent Hits the worker can handle without waking a server.
    #[n(7)]
    pub places: u32,
    /// The highest [`Registered::wakes`] that the worker has received.
    #[n(8)]
    pub wakes: u32,
}

/// Totals of a worker's servers, and their last crash or hang.
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct ServerHistory {
    /// Number of processes that have started.
    #[n(0)]
    pub starts: u64,
    /// The number of processes that crashed or exited without zhit asking them to.
    #[n(1)]
    pub crashes: u64,
    /// Number of servers that have hung.
    #[n(2)]
    pub hangs: u64,
    /// The last crash or hang.
    #[n(3)]
    pub last: Option<Crash>,
}

/// A crash or a hang of a server.
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct Crash {
    /// Milliseconds between the crash or hang and the worker's last heartbeat.
    #[n(0)]
    pub ago_ms: u64,
    /// How the server ended, such as `SIGSEGV`, `exit 1`, `hang` or `memory`.
    #[cbor(n(1), decode_with = "fields::text::<NAME_BYTES_MAX, _>")]
    pub how: String,
    /// The path of the report on the worker's host, or empty if there is none.
    #[cbor(n(2), with = "fields::note")]
    pub report: String,
}

/// One of a worker's server processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct ServerProcess {
    /// Its `$ZHIT_PROCESS`. While a process is replaced, two have the same number.
    #[n(0)]
    pub number: u32,
    /// The process id, or 0 if it is not running.
    #[n(1)]
    pub pid: u32,
    /// Whether it gets Hits.
    #[n(2)]
    pub state: ProcessState,
    /// The number of Hits in progress.
    #[n(3)]
    pub busy: u32,
    /// Number of Hits since its start.
    #[n(4)]
    pub hits: u32,
    /// Its resident memory, together with the processes that it has started.
    #[n(5)]
    pub memory_bytes: u64,
    /// Which release it runs. The worker's first is 1, and each reload or edit adds one.
    #[cbor(n(6), skip_if = "fields::is_default")]
    pub release: u32,
    /// A hash of its executable or Python module, if the worker knows it.
    #[n(7)]
    pub build: Option<u32>,
}

wire_enum! {
    /// Whether a server process gets Hits.
    #[derive(Default)]
    pub enum ProcessState {
        /// It receives Hits.
        #[default]
        Serving = 0,
        /// It is waiting to start, either after a failure or until the old process exits.
        Waiting = 1,
        /// It has started but does not accept connections yet.
        Starting = 2,
        /// The process receives one Hit at a time until a reply proves that it works.
        OnTrial = 3,
        /// The process was replaced and is finishing its Hits.
        Finishing = 4,
        /// It must exit.
        Stopping = 5,
    } or Serving
}

impl ProcessState {
    /// The name used in messages and in JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Serving => "serving",
            Self::Waiting => "waiting",
            Self::Starting => "starting",
            Self::OnTrial => "on trial",
            Self::Finishing => "finishing",
            Self::Stopping => "stopping",
        }
    }
}

wire_enum! {
    /// Whether the server of a worker (`--server`, `--connect`) works, or whether its program can start.
    #[derive(Default)]
    pub enum ServerState {
        /// The server works, or the worker needs none.
        #[default]
        Working = 0,
        /// It is starting. The slots get no Hits yet.
        Starting = 1,
        /// It does not start, or does not answer. The slots get no Hits until it does.
        Failed = 2,
        /// The worker has no server, and cannot start its program. It gets Hits only if no other worker can serve them
        /// (rule Q4).
        NoProgram = 3,
    } or Working
}

impl Register {
    /// The worker process.
    pub const fn member(&self) -> WorkerInstance {
        WorkerInstance::new(self.slot.worker, self.incarnation)
    }
}

/// The newest Hit of a slot. If the worker has died, the broker reads this from the worker's state file.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct LastHit {
    /// Key of the Hit.
    #[n(0)]
    pub key: HitKey,
    /// The attach number of the last client. The request numbers below refer to that client's requests (rule O8).
    #[n(1)]
    pub attach: Attach,
    /// The ttl of the Hit. Brokers remember the key for twice as long (rule O4).
    #[n(2)]
    pub ttl_ms: u32,
    /// The last request that the slot started, or 0 if none.
    #[n(3)]
    pub started: u64,
    /// The last request with a complete reply, or 0 if none.
    #[n(4)]
    pub answered: u64,
    /// Why the Hit ended, or `None` if it is still open.
    #[n(5)]
    pub over: Option<ClosedReason>,
    /// Name of the guest that opened the Hit, as in OPEN.
    #[cbor(n(6), decode_with = "fields::text::<NAME_BYTES_MAX, _>")]
    pub owner: String,
    /// The listener to which the slot offers itself after this Hit, as in OPEN.
    #[cbor(n(7), skip_if = "fields::is_default")]
    pub listener: u64,
    /// The note for CLOSED, if the handler ended the Hit.
    #[cbor(n(8), skip_if = "fields::is_default", decode_with = "fields::note::decode")]
    pub cause: String,
}

/// REGISTERED: answers REGISTER. The broker also sends it to a control thread to wake a server.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Registered {
    /// The broker's term.
    #[n(0)]
    pub term: Term,
    /// The term that the broker received in REGISTER. If it differs from `term`, the slot must register again (rule
    /// L18). A control thread on a new connection receives 0, which makes all of the worker's slots register again.
    #[n(1)]
    pub heard: Term,
    /// Id of the runtime directory.
    #[n(2)]
    pub dir: DirId,
    /// Name of the host.
    #[cbor(n(3), decode_with = "fields::name")]
    pub host: String,
    /// Period of heartbeats in milliseconds.
    #[n(4)]
    pub interval_ms: u32,
    /// How many heartbeats may be missed.
    #[n(5)]
    pub liveness: u32,
    /// Clients that gave up waiting for a slot in the worker's pool. Sent only to a control thread that logs such
    /// clients.
    #[cbor(
        n(6),
        skip_if = "fields::is_default",
        decode_with = "fields::list::<WAITING_LISTED_MAX, _, _>"
    )]
    pub gave_up: Vec<Waiting>,
    /// Whether the host is drained. The slots then make no offers (rule Q5).
    #[cbor(n(7), skip_if = "fields::is_default")]
    pub is_drained: bool,
    /// To a control thread: how many wakes brokers have ordered since the worker started. A slot gets `None`.
    #[n(8)]
    pub wakes: Option<u32>,
}

wire_enum! {
    /// DISCONNECT: why the broker does not serve the sender.
    pub enum Disconnect {
        /// The sender is not registered. This also confirms that a slot or worker has left.
        NotRegistered = 1,
        /// The broker is about to exit. The sender should look for the next one.
        Leaving = 2,
        /// The broker has reached one of its limits.
        TooMany = 3,
        /// This sender may not send this message.
        Unexpected = 4,
        /// The sender's key does not allow this.
        Forbidden = 6,
    }
}
