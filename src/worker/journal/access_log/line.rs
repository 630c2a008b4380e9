//! A line of the access log. `man/source/json/worker.txt` documents its keys.

use std::fmt::{self, Display, Formatter};
use std::time::{Duration, SystemTime};

use humantime::format_rfc3339_millis;
use serde::{Serialize, Serializer};
use zhit_core::protocol::{HitId, SlotId, Status, TraceId};

use super::event::{Client, Event};
use crate::term::json::millis;

/// The keys, in the order of the line. Missing values leave out their key.
#[derive(Serialize)]
pub(super) struct Line<'a> {
    time: Shown<Time>,
    host: &'a str,
    pool: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    slot: Option<Shown<On<'a, SlotId>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    hit: Option<Shown<On<'a, HitId>>>,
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
        let has_slot = client.slot.number > 0;
        Self {
            slot: has_slot.then_some(Shown(On(self.host, client.slot))),
            hit: has_slot.then_some(Shown(On(self.host, client.hit))),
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

    /// Adds what has happened.
    pub(super) fn of_event(self, event: &'a Event) -> Self {
        let waited = Some(millis(self.waited));
        match event {
            Event::Request(request) => {
                let [bytes_in, bytes_out] = request.bytes;
                Self {
                    seq: Some(request.seq),
                    bytes_in: Some(bytes_in),
                    bytes_out: Some(bytes_out),
                    // Only the first request has waited for the slot.
                    wait_ms: if request.seq == 1 { waited } else { Some(0.0) },
                    work_ms: Some(millis(request.took)),
                    status: Some(Shown(request.status.map_or(Ending::Lost, Ending::Status))),
                    method: &request.method,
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

    /// Appends the line to a text.
    pub(super) fn write(&self, text: &mut Vec<u8>) {
        // Writing to memory cannot fail, and all keys are text.
        let _ = serde_json::to_writer(&mut *text, self);
        text.push(b'\n');
    }
}

/// A value that is written as text, without a copy.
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
struct On<'a, T>(&'a str, T);

impl<T: Display> Display for On<'_, T> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.0, self.1)
    }
}

/// How a request or Hit has ended.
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
