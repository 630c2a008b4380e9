//! The access log's events, and the format of its lines. `man/source/json/worker.txt` documents the keys.

use std::fmt::{self, Display, Formatter};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use humantime::format_rfc3339_millis;
use serde::{Serialize, Serializer};
use zhit_core::protocol::{HitId, Moment, SlotId, Status, TraceId};

use crate::term::json::millis;

/// A Hit and its client.
#[derive(Clone, Debug, Default)]
pub(in crate::worker) struct Client {
    /// The slot number is 0 if the client did not get a slot.
    pub(in crate::worker) slot: SlotId,
    pub(in crate::worker) hit: HitId,
    /// How long the client waited for the slot.
    pub(in crate::worker) waited: Duration,
    /// When the server was started; `None` if another kind of process serves the Hit.
    pub(in crate::worker) server_since: Option<Moment>,
    pub(in crate::worker) label: String,
    pub(in crate::worker) trace: TraceId,
    /// The guest or host that the client came from; empty for this host.
    pub(in crate::worker) origin: String,
    /// 0 if unknown.
    pub(in crate::worker) pid: u32,
    pub(in crate::worker) process: ClientProcess,
}

impl Client {
    const fn has_slot(&self) -> bool {
        self.slot.number > 0
    }
}

/// A client's process.
#[derive(Clone, Debug, Default)]
pub(in crate::worker) struct ClientProcess {
    /// The name that ps(1) shows; empty if unknown.
    pub(in crate::worker) program: Arc<str>,
    pub(in crate::worker) uid: Option<u32>,
}

/// A request that has ended.
#[derive(Debug, Default)]
pub(in crate::worker) struct Request {
    pub(in crate::worker) seq: u64,
    /// Bytes of the request, and of its reply.
    pub(in crate::worker) bytes: [u64; 2],
    pub(in crate::worker) took: Duration,
    /// `None` if the reply was lost.
    pub(in crate::worker) status: Option<Status>,
    /// Why it failed, and the tail of its stderr.
    pub(in crate::worker) note: String,
    pub(in crate::worker) stderr: String,
    /// The method and the error that it raised, if the server named them.
    pub(in crate::worker) method: String,
    pub(in crate::worker) raised: String,
    /// If the request is `all`, how many of its methods have returned.
    pub(in crate::worker) returned: Option<u64>,
    /// If the request is `all`, the method in which it spent the most time.
    pub(in crate::worker) slowest: String,
}

#[derive(Debug)]
pub(in crate::worker) enum Event {
    Request(Request),
    /// The server answered this many requests without giving their details.
    Missing(u64),
    /// The Hit ended without a request.
    Unused,
    /// The Hit was ended by something other than its client. Holds the number of the running request (0 if none or
    /// unknown) and the reason.
    Lost(u64, String),
    /// The client gave up waiting for a slot.
    NoSlot,
}

impl Event {
    /// How many lines count as missing if this entry is dropped.
    pub(super) const fn lines(&self) -> u64 {
        match self {
            Self::Missing(count) => *count,
            Self::Request(_) | Self::Unused | Self::Lost(..) | Self::NoSlot => 1,
        }
    }
}

/// The keys in output order. A key without a value is omitted.
#[derive(Serialize)]
pub(super) struct Line<'a> {
    time: Shown<Time>,
    host: &'a str,
    pool: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    slot: Option<Shown<HostQualified<'a, SlotId>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    hit: Option<Shown<HostQualified<'a, HitId>>>,
    #[serde(skip_serializing_if = "str::is_empty")]
    label: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    trace: Option<Shown<TraceId>>,
    #[serde(skip_serializing_if = "str::is_empty")]
    user: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    program: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pid: Option<u32>,
    #[serde(skip_serializing_if = "str::is_empty")]
    server_since: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    seq: Option<u64>,
    #[serde(skip_serializing_if = "str::is_empty")]
    method: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    returned: Option<u64>,
    #[serde(skip_serializing_if = "str::is_empty")]
    slowest: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    bytes_in: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    bytes_out: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    wait_ms: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    work_ms: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<Shown<Ending>>,
    #[serde(skip_serializing_if = "str::is_empty")]
    raised: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    note: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    stderr: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    missing: Option<u64>,
    /// For `wait_ms`.
    #[serde(skip)]
    waited: Duration,
}

impl<'a> Line<'a> {
    /// A line without an event.
    pub(super) const fn new(time: SystemTime, host: &'a str, pool: &'a str) -> Self {
        Self {
            time: Shown(Time(time)),
            host,
            pool,
            slot: None,
            hit: None,
            label: "",
            trace: None,
            user: "",
            program: "",
            pid: None,
            server_since: "",
            seq: None,
            method: "",
            returned: None,
            slowest: "",
            bytes_in: None,
            bytes_out: None,
            wait_ms: None,
            work_ms: None,
            status: None,
            raised: "",
            note: "",
            stderr: "",
            missing: None,
            waited: Duration::ZERO,
        }
    }

    /// Adds the Hit and its client.
    pub(super) fn of_client(self, client: &'a Client, user: &'a str, server_since: &'a str) -> Self {
        let has_slot = client.has_slot();
        Self {
            slot: has_slot.then_some(Shown(HostQualified(self.host, client.slot))),
            hit: has_slot.then_some(Shown(HostQualified(self.host, client.hit))),
            label: &client.label,
            trace: (!client.trace.is_none()).then_some(Shown(client.trace)),
            user,
            program: &client.process.program,
            pid: Some(client.pid).filter(|pid| *pid > 0),
            server_since,
            waited: client.waited,
            ..self
        }
    }

    /// Adds the event.
    pub(super) fn of_event(self, event: &'a Event) -> Self {
        let waited = Some(millis(self.waited));
        match event {
            Event::Request(request) => {
                let [bytes_in, bytes_out] = request.bytes;
                Self {
                    seq: Some(request.seq),
                    bytes_in: Some(bytes_in),
                    bytes_out: Some(bytes_out),
                    // Only the first request waited for the slot.
                    wait_ms: if request.seq == 1 { waited } else { Some(0.0) },
                    work_ms: Some(millis(request.took)),
                    status: Some(Shown(request.status.map_or(Ending::Lost, Ending::Status))),
                    method: &request.method,
                    returned: request.returned,
                    slowest: &request.slowest,
                    raised: &request.raised,
                    note: &request.note,
                    stderr: &request.stderr,
                    ..self
                }
            }
            Event::Missing(count) => Self {
                missing: Some(*count),
                ..self
            },
            Event::Unused => Self {
                wait_ms: waited,
                ..self
            },
            Event::Lost(seq, why) => Self {
                seq: Some(*seq).filter(|seq| *seq > 0),
                status: Some(Shown(Ending::Lost)),
                note: why,
                ..self
            },
            Event::NoSlot => Self {
                wait_ms: waited,
                status: Some(Shown(Ending::NoSlot)),
                ..self
            },
        }
    }

    /// Appends the line to `text`.
    pub(super) fn write(&self, text: &mut Vec<u8>) {
        // Writing to memory cannot fail, and all keys are text.
        let _ = serde_json::to_writer(&mut *text, self);
        text.push(b'\n');
    }
}

/// Serializes a value as a string without copying it.
struct Shown<T>(T);

impl<T: Display> Serialize for Shown<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

struct Time(SystemTime);

impl Display for Time {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        format_rfc3339_millis(self.0).fmt(f)
    }
}

/// A slot or Hit, with its host.
struct HostQualified<'a, T>(&'a str, T);

impl<T: Display> Display for HostQualified<'_, T> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.0, self.1)
    }
}

/// How a request or Hit ended.
enum Ending {
    Status(Status),
    Lost,
    NoSlot,
}

impl Display for Ending {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Status(Status::Ok) => f.write_str("ok"),
            Self::Status(status) => status.fmt(f),
            Self::Lost => f.write_str("lost"),
            Self::NoSlot => f.write_str("no slot"),
        }
    }
}
