//! Messages of `zhit ping`: questions about brokers and slots, and the answers.

use std::time::Duration;

use minicbor::{Decode, Encode};

use super::fields::{self, wire_enum};
use super::hit::{Progress, WorkState};
use super::ids::{HitId, ReturnPath, SlotId, Term, TraceId, WorkerId};
use super::limits::{
    BUSY_LISTED_MAX, LABEL_BYTES_MAX, METHOD_BYTES_MAX, METHODS_COUNTED_MAX, NAME_BYTES_MAX, PONG_HOSTS_MAX,
    PONG_WORKERS_MAX, POOLS_COUNTED_MAX, POOLS_LISTED_MAX, REQUEST_MICROS, REQUEST_TIMES, WAITING_LISTED_MAX,
};
use super::methods::MethodWork;
use super::operations::HostState;
use super::registration::{Processes, ServerState};

/// PING: checks that a broker is responsive.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Ping {
    /// Any number; the answer repeats it.
    #[n(0)]
    pub nonce: u64,
}

/// Asks for NEWS with the pools that take new Hits, now and whenever one begins or ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watch;

/// Asks for a PONG with only the [hosts](Pong::hosts) of the broker's layout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListHosts;

/// PONG: describes a broker and its workers.
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct Pong {
    /// The number from PING.
    #[n(0)]
    pub nonce: u64,
    /// The broker's host.
    #[cbor(n(1), decode_with = "fields::name")]
    pub host: String,
    /// The broker's process id.
    #[n(2)]
    pub pid: u32,
    /// The broker's term.
    #[n(3)]
    pub term: Term,
    /// Milliseconds since the broker started to serve.
    #[n(4)]
    pub uptime_ms: u64,
    /// The broker's release of zhit.
    #[cbor(n(5), decode_with = "fields::text::<NAME_BYTES_MAX, _>")]
    pub version: String,
    /// A human-readable description of a problem that limits the broker, or empty if there is none.
    #[cbor(n(6), with = "fields::note")]
    pub trouble: String,
    /// Number of clients in the queue.
    #[n(7)]
    pub queued: u32,
    /// Number of workers. `workers` may list fewer.
    #[n(8)]
    pub workers_total: u32,
    /// The workers, sorted by id.
    #[cbor(n(9), decode_with = "fields::list::<PONG_WORKERS_MAX, _, _>")]
    pub workers: Vec<PongWorker>,
    /// Totals for the clients that asked this broker for a slot, sorted by pool.
    #[cbor(
        n(10),
        skip_if = "fields::is_default",
        decode_with = "fields::list::<POOLS_COUNTED_MAX, _, _>"
    )]
    pub pools: Vec<PoolTotals>,
    /// The number of clients in `queued` for each pool.
    #[cbor(
        n(11),
        skip_if = "fields::is_default",
        decode_with = "fields::list::<POOLS_COUNTED_MAX, _, _>"
    )]
    pub queues: Vec<PoolQueue>,
    /// Only in the answer to [`ListHosts`]: the other hosts whose address the broker knows.
    #[cbor(
        n(12),
        skip_if = "fields::is_default",
        decode_with = "fields::names::<PONG_HOSTS_MAX, _>"
    )]
    pub hosts: Vec<String>,
    /// Drains, layouts and listeners. Every broker sends them.
    #[n(13)]
    pub state: Option<Box<HostState>>,
    /// Whether it is worth asking for the unfinished broadcasts. They are not listed here, because every guest may
    /// ping.
    #[cbor(n(14), skip_if = "fields::is_default")]
    pub has_broadcasts: bool,
}

/// Totals of a pool since the broker's start.
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct PoolTotals {
    /// The pool's name, or empty for the combined totals of all pools beyond [`POOLS_COUNTED_MAX`].
    #[cbor(n(0), decode_with = "fields::text::<NAME_BYTES_MAX, _>")]
    pub pool: String,
    /// The number of clients that did not get a slot.
    #[n(1)]
    pub turned_away: u64,
    /// The total waiting time of the clients in `waits`, in microseconds.
    #[n(2)]
    pub micros: u64,
    /// The number of clients that got a slot after waiting, in the same buckets as [`Work::times`].
    #[cbor(n(3), decode_with = "fields::list::<REQUEST_TIMES, _, _>")]
    pub waits: Vec<u64>,
    /// The number of Hits that ended because their worker did.
    #[n(4)]
    pub lost: u64,
    /// Whether the pool's last worker on this host died and has not been replaced.
    #[cbor(n(5), skip_if = "fields::is_default")]
    pub is_dead: bool,
}

impl PoolTotals {
    /// Records how long a client waited in the queue.
    pub fn add_wait(&mut self, waited: Duration) {
        let micros = waited.as_micros() as u64;
        self.micros = self.micros.saturating_add(micros);
        self.waits.resize(REQUEST_TIMES, 0);
        if let Some(count) = self.waits.get_mut(step_of(micros)) {
            *count += 1;
        }
    }
}

/// The histogram bucket for this duration.
fn step_of(micros: u64) -> usize {
    REQUEST_MICROS.partition_point(|most| *most < micros)
}

/// One worker in a PONG.
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
#[expect(clippy::struct_excessive_bools, reason = "flags of the wire, each by itself")]
pub struct PongWorker {
    /// Id of the worker.
    #[n(0)]
    pub worker: WorkerId,
    /// Process id.
    #[n(1)]
    pub pid: u32,
    /// The pool.
    #[cbor(n(2), decode_with = "fields::name")]
    pub pool: String,
    /// Number of registered slots.
    #[n(3)]
    pub slots: u32,
    /// Number of leased slots.
    #[n(4)]
    pub busy: u32,
    /// Number of hung slots (rule A2).
    #[n(5)]
    pub hung: u32,
    /// Milliseconds since the last heartbeat.
    #[n(6)]
    pub silent_ms: u32,
    /// Milliseconds since the worker's control loop last ran, or 0 if unknown.
    #[n(7)]
    pub loop_stopped_ms: u32,
    /// Whether the worker is about to leave. It then gets no new Hits.
    #[n(8)]
    pub draining: bool,
    /// Whether heartbeats are missing. The worker gets no new Hits until the next one.
    #[n(9)]
    pub silent: bool,
    /// Whether the worker is known only from its state file, because its slots have not registered yet.
    #[cbor(n(10), skip_if = "fields::is_default")]
    pub expected: bool,
    /// Whether the worker's server works. Otherwise, the slots get no new Hits.
    #[cbor(n(11), skip_if = "fields::is_default")]
    pub server: ServerState,
    /// A human-readable description of a problem with the worker's server, or empty if there is none.
    #[cbor(n(12), with = "fields::note", skip_if = "fields::is_default")]
    pub trouble: String,
    /// What the worker's slots have done since it started, or `None` until its control thread has registered.
    #[n(13)]
    pub work: Option<Work>,
    /// The worker's server processes.
    #[cbor(n(14), skip_if = "fields::is_default")]
    pub processes: Processes,
    /// Whether its host is drained, and its pool is not private. It then gets new Hits only from `zhit client --on`.
    #[cbor(n(15), skip_if = "fields::is_default")]
    pub is_drained: bool,
    /// Whether only processes of its host may use its pool. Other hosts do not see such a worker.
    #[cbor(n(16), skip_if = "fields::is_default")]
    pub is_private: bool,
}

/// Totals of a worker since its start.
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct Work {
    /// Number of Hits that have ended.
    #[n(0)]
    pub hits: u64,
    /// Number of requests that have ended.
    #[n(1)]
    pub requests: u64,
    /// The number of those requests that had no complete reply or a nonzero exit code.
    #[n(2)]
    pub failed: u64,
    /// Bytes of the requests.
    #[n(3)]
    pub bytes_in: u64,
    /// Bytes of the replies.
    #[n(4)]
    pub bytes_out: u64,
    /// The total duration of the requests in `times`, in microseconds.
    #[n(5)]
    pub micros: u64,
    /// A histogram of request durations. Each bucket counts those above the previous bound in [`REQUEST_MICROS`] and up
    /// to its own; the last is for longer requests.
    #[cbor(n(6), decode_with = "fields::list::<REQUEST_TIMES, _, _>")]
    pub times: Vec<u64>,
    /// Number of Hits that were lost, because their server or handler ended or hung.
    #[cbor(n(7), skip_if = "fields::is_default")]
    pub lost: u64,
    /// Number of requests that have passed their deadline.
    #[cbor(n(8), skip_if = "fields::is_default")]
    pub deadlines: u64,
    /// Per-method totals for the requests whose method the server named.
    #[cbor(
        n(9),
        skip_if = "fields::is_default",
        decode_with = "fields::list::<METHODS_COUNTED_MAX, _, _>"
    )]
    pub methods: Vec<MethodWork>,
    /// Number of servers and handlers that were killed, because they exceeded `--kill-memory`.
    #[cbor(n(10), skip_if = "fields::is_default")]
    pub memory_kills: u64,
    /// The highest peak memory of its servers and handlers, in bytes. 0 if unknown, or without `--kill-memory`.
    #[cbor(n(11), skip_if = "fields::is_default")]
    pub peak_memory: u64,
    /// `None` if the latest request succeeded.
    #[n(12)]
    pub failures: Option<Failures>,
}

/// The requests that have failed since a worker's last success. Guests can see this, so it contains no text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct Failures {
    /// Their number.
    #[n(0)]
    pub count: u64,
    /// Milliseconds between the first of them and the worker's last heartbeat.
    #[n(1)]
    pub first_ago_ms: u64,
    /// Milliseconds between the latest of them and that heartbeat.
    #[n(2)]
    pub last_ago_ms: u64,
    /// The latest one's [status](super::Status::to_wire), or `None` if its reply was lost.
    #[n(3)]
    pub last_status: Option<u32>,
}

impl Work {
    /// Counts finished requests, but not their durations. `bytes` holds the size of the requests and the size of their
    /// replies.
    pub const fn add(&mut self, requests: u64, failed: u64, bytes: [u64; 2]) {
        self.requests += requests;
        self.failed += failed;
        self.bytes_in = self.bytes_in.saturating_add(bytes[0]);
        self.bytes_out = self.bytes_out.saturating_add(bytes[1]);
    }

    /// Counts the time of a request.
    pub fn add_time(&mut self, took: Duration) {
        let micros = took.as_micros() as u64;
        let step = step_of(micros);
        self.add_times(&std::array::from_fn(|index| u64::from(index == step)), micros);
    }

    /// Adds the durations of several requests, given as a count per bucket and a total in microseconds.
    pub fn add_times(&mut self, counts: &[u64; REQUEST_TIMES], micros: u64) {
        self.micros = self.micros.saturating_add(micros);
        self.times.resize(REQUEST_TIMES, 0);
        for (count, more) in self.times.iter_mut().zip(counts) {
            *count = count.saturating_add(*more);
        }
    }
}

/// PROBE: asks what a slot is doing. The broker adds the return path and forwards the message.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Probe {
    /// Any number; the answer repeats it.
    #[n(0)]
    pub nonce: u64,
    /// The slot.
    #[n(1)]
    pub slot: SlotId,
    /// The return path to the asking process.
    #[n(2)]
    pub path: ReturnPath,
}

/// Asks a broker for USAGE.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListUsage {
    /// Any number; the answer repeats it.
    pub nonce: u64,
}

/// STATE: reports what a slot is doing.
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct State {
    /// The number from PROBE.
    #[n(0)]
    pub nonce: u64,
    /// The slot.
    #[n(1)]
    pub slot: SlotId,
    /// The return path from PROBE.
    #[n(2)]
    pub path: ReturnPath,
    /// Id of the slot's Hit, or 0 if the slot is idle. This is not the key, because anyone may ask.
    #[n(3)]
    pub hit: HitId,
    /// Milliseconds since the slot was leased.
    #[n(4)]
    pub held_ms: u64,
    /// The client's process id, or 0 if it is not known on this host.
    #[n(5)]
    pub client_pid: u32,
    /// User id of the client, if it is known on this host.
    #[n(6)]
    pub client_uid: Option<u32>,
    /// The client's label for the Hit.
    #[cbor(n(7), with = "fields::note")]
    pub label: String,
    /// The slot's activity for the Hit.
    #[n(8)]
    pub state: WorkState,
    /// The newest request that has started, or 0 if none has.
    #[n(9)]
    pub seq: u64,
    /// Milliseconds since that request started.
    #[n(10)]
    pub elapsed_ms: u64,
    /// The handler's process id, or 0 if the handler is not a process.
    #[n(11)]
    pub pid: u32,
    /// Bytes that the handler has read.
    #[n(12)]
    pub bytes_in: u64,
    /// Bytes that the handler has written.
    #[n(13)]
    pub bytes_out: u64,
    /// The handler's report of its progress.
    #[n(14)]
    pub progress: Option<Progress>,
    /// The handler's thread that serves the slot, or 0 if unknown.
    #[cbor(n(15), skip_if = "fields::is_default")]
    pub thread: u32,
    /// The client's user on the slot's host or, for a remote client, the guest or host that opened the Hit. Empty if
    /// unknown.
    #[cbor(
        n(16),
        skip_if = "fields::is_default",
        decode_with = "fields::text::<NAME_BYTES_MAX, _>"
    )]
    pub user: String,
    /// The name of the client's program, or empty if unknown.
    #[cbor(
        n(17),
        skip_if = "fields::is_default",
        decode_with = "fields::text::<NAME_BYTES_MAX, _>"
    )]
    pub program: String,
    /// Milliseconds since the last request ended, or since the slot was leased. `None` while a request is running.
    #[n(18)]
    pub idle_ms: Option<u64>,
    /// The method that the server is running. Empty if there is none or it is unknown.
    #[cbor(
        n(19),
        skip_if = "fields::is_default",
        decode_with = "fields::text::<METHOD_BYTES_MAX, _>"
    )]
    pub method: String,
}

/// USAGE: reports who is using a host's slots.
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct Usage {
    /// The number from PROBE.
    #[n(0)]
    pub nonce: u64,
    /// The slots that serve a Hit.
    #[cbor(n(1), decode_with = "fields::list::<BUSY_LISTED_MAX, _, _>")]
    pub busy: Vec<SlotId>,
    /// The clients that have waited longest for a slot, longest first.
    #[cbor(n(2), decode_with = "fields::list::<WAITING_LISTED_MAX, _, _>")]
    pub waiting: Vec<Waiting>,
    /// The pools that have waiting clients.
    #[cbor(n(3), decode_with = "fields::list::<POOLS_LISTED_MAX, _, _>")]
    pub queues: Vec<PoolQueue>,
}

/// The clients that are waiting for a pool.
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct PoolQueue {
    /// The pool.
    #[cbor(n(0), decode_with = "fields::name")]
    pub pool: String,
    /// Their number.
    #[n(1)]
    pub waiting: u32,
}

/// A client that is waiting for a slot, or has given up waiting.
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct Waiting {
    /// The pool.
    #[cbor(n(0), decode_with = "fields::name")]
    pub pool: String,
    /// How long it has waited, in milliseconds.
    #[n(1)]
    pub waited_ms: u32,
    /// The client's label for the Hit. May be empty.
    #[cbor(n(2), decode_with = "fields::text::<LABEL_BYTES_MAX, _>")]
    pub label: String,
    /// The client's process id, or 0 if it is not known on this host, as for a listener's caller.
    #[n(3)]
    pub pid: u32,
    /// The guest or host that the client belongs to, or empty for this host.
    #[cbor(n(4), decode_with = "fields::text::<NAME_BYTES_MAX, _>")]
    pub origin: String,
    /// In REGISTERED: how long ago it stopped waiting, in milliseconds.
    #[cbor(n(5), skip_if = "fields::is_default")]
    pub ago_ms: u32,
    /// The client's trace.
    #[cbor(n(6), skip_if = "fields::is_default")]
    pub trace: TraceId,
}

/// ENDHIT: ends a Hit, even if a client is using it.
#[derive(Clone, Debug, PartialEq, Eq, Default, Encode, Decode)]
pub struct EndHit {
    /// Any number; the answer repeats it.
    #[n(0)]
    pub nonce: u64,
    /// Id of the Hit.
    #[n(1)]
    pub hit: HitId,
    /// Who is ending the Hit, for the message to its client.
    #[cbor(n(2), with = "fields::note")]
    pub by: String,
    /// Set by the broker: the Hit is ended only if this guest opened it. Empty if the sender may end any Hit.
    #[cbor(n(3), decode_with = "fields::text::<NAME_BYTES_MAX, _>")]
    pub owner: String,
    /// A random number that identifies the command. If the command repeats the message, it receives the same final
    /// answer as before (rule N5). With 0, it always receives the current state.
    #[cbor(n(4), skip_if = "fields::is_default")]
    pub id: u64,
}

/// ENDING: answers ENDHIT.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Ending {
    /// The number from ENDHIT.
    #[n(0)]
    pub nonce: u64,
    /// The id from ENDHIT.
    #[n(1)]
    pub hit: HitId,
    /// What happens.
    #[n(2)]
    pub result: EndResult,
}

wire_enum! {
    /// How the broker responds when asked to end a Hit.
    pub enum EndResult {
        /// The broker has told the slot to end the Hit.
        Ending = 1,
        /// The sender has no Hit with this id on this host.
        Unknown = 2,
        /// Several Hits have this id, so the broker ends none.
        Ambiguous = 3,
        /// The Hit may belong to a slot that has not registered with this broker yet. Ask again.
        Unregistered = 4,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_time_counts_in_the_first_step_that_is_long_enough() {
        let mut work = Work::default();
        for micros in [0, 100, 101, 200, 1_000_000_000, 1_000_000_001] {
            work.add_time(Duration::from_micros(micros));
        }
        let counted: Vec<_> = (0..).zip(&work.times).filter(|(_, count)| **count > 0).collect();
        assert_eq!(counted, [(0, &2), (1, &2), (21, &1), (22, &1)]);
        assert_eq!(work.micros, 2_000_000_402);
    }
}
