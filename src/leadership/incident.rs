//! Describes a broker that hung and what the workers did about it, both as a log line and as a JSON object.
//!
//! A worker that kills the broker records the incident in its own state file first (rule L15). The next broker adds
//! itself, logs the incident, and keeps it in the broker's state file.

use std::collections::BTreeSet;
use std::time::Duration;
use std::{fmt, fs};

use serde::{Deserialize, Serialize};
use zhit_core::leadership::detector::{Evidence, Tally};
use zhit_core::protocol::{Moment, Term};
use zhit_core::text::human::span;

use crate::os::Stat;
use crate::runtime::state::BrokerFile;
use crate::runtime::{RuntimeDir, RuntimeError, Workers};

/// The JSON object. Programs read it: add fields, but never change one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "event", rename = "verdict")]
pub struct Incident {
    host: String,
    /// Process of the hung broker.
    pid: u32,
    start_ticks: u64,
    term: u64,
    #[serde(flatten)]
    tally: Tally,
    #[serde(flatten)]
    evidence: Evidence,
    #[serde(rename = "autopsy")]
    process: Option<Snapshot>,
    outcome: Outcome,
    reason: Option<String>,
    elected: Option<Successor>,
    /// When the decision was made, in microseconds since boot.
    at_us: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Outcome {
    /// Not killed, because too few workers agree.
    NoQuorum,
    /// Not killed, because the kernel refused to deliver the signal.
    Refused,
    Killed,
}

/// The hung process, as /proc shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Snapshot {
    #[serde(flatten)]
    stat: Stat,
    /// The kernel function that it is waiting in; empty if it is not waiting or the kernel does not say.
    wchan: String,
}

/// The broker that replaced the hung one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Successor {
    term: u64,
    pid: u32,
    within_ms: u64,
}

impl Incident {
    /// Creates an incident for a hung broker, with no action recorded yet.
    pub fn new(at: Moment, host: &str, pid: u32, term: Term, tally: Tally, evidence: Evidence) -> Self {
        Self {
            host: host.to_owned(),
            pid,
            start_ticks: Stat::of(pid).map_or(0, |stat| stat.start_ticks),
            term: term.0,
            tally,
            evidence,
            process: None,
            outcome: Outcome::NoQuorum,
            reason: None,
            elected: None,
            at_us: at.as_micros(),
        }
    }

    /// Marks the broker as about to be killed, and captures the state of its process.
    #[must_use]
    pub fn killing(self) -> Self {
        let wchan = fs::read_to_string(format!("/proc/{}/wchan", self.pid)).unwrap_or_default();
        // The kernel reports 0 if the process is not waiting.
        let wchan = wchan.trim().trim_start_matches('0').to_owned();
        Self {
            process: Stat::of(self.pid).map(|stat| Snapshot { stat, wchan }),
            outcome: Outcome::Killed,
            ..self
        }
    }

    /// Records why the kill failed.
    #[must_use]
    pub fn refused(self, reason: String) -> Self {
        Self {
            outcome: Outcome::Refused,
            reason: Some(reason),
            ..self
        }
    }

    /// Records the next broker, which began serving at `at`.
    #[must_use]
    pub fn replaced(self, pid: u32, term: Term, at: Moment) -> Self {
        let within = at.since(Moment::from_micros(self.at_us));
        Self {
            elected: Some(Successor {
                term: term.0,
                pid,
                within_ms: within.as_millis() as u64,
            }),
            ..self
        }
    }

    /// Whether the broker was killed, and the next one is not recorded yet.
    pub fn lacks_successor(&self) -> bool {
        self.outcome == Outcome::Killed && self.elected.is_none()
    }

    /// How long ago the workers decided; `None` if that was before the last reboot.
    pub fn age(&self, now: Moment) -> Option<Duration> {
        let at = Moment::from_micros(self.at_us);
        (at <= now).then(|| now.since(at))
    }

    /// The JSON object, for state files and other programs.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// The latest incident of this host, from the state files of its workers and its broker.
    pub fn last(dir: &RuntimeDir) -> Result<Option<Self>, RuntimeError> {
        // An incident stays valid after the broker that reported it has exited.
        let reported = BrokerFile::find(dir)?.map(|file| file.state().incident);
        let workers = Workers::read(dir, &BTreeSet::new())?.all.into_iter();
        let texts = workers.map(|worker| worker.incident).chain(reported);
        let all = texts.filter_map(|text| serde_json::from_str::<Self>(&text).ok());
        // `max_by_key` returns the last of equal elements. That is the broker's copy, which names the successor.
        Ok(all.max_by_key(|incident| incident.at_us))
    }
}

impl fmt::Display for Incident {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, pid, term, .. } = self;
        let Tally { votes, of, .. } = &self.tally;
        let stopped = span(self.evidence.loop_stopped());
        write!(
            f,
            "broker {host}/{pid} (term {term}) hangs: {votes} of {of} workers agree, its loop has stopped for \
             {stopped}, and a PING is unanswered"
        )?;
        if let Some(process) = &self.process {
            write!(f, "; its process is in state {}", process.stat.state)?;
        }
        match self.outcome {
            Outcome::NoQuorum => {
                write!(f, "; not killed: no majority, {} votes are needed", self.tally.needed)?;
                match &self.tally.silent[..] {
                    [] => Ok(()),
                    [one] => write!(f, "; {one} is silent"),
                    several => write!(f, "; {} are silent", several.join(", ")),
                }
            }
            Outcome::Refused => write!(f, "; {}", self.reason.as_deref().unwrap_or_default()),
            Outcome::Killed => {
                f.write_str("; killed")?;
                let Some(Successor { term, pid, within_ms }) = self.elected else {
                    return Ok(());
                };
                let within = humantime::format_duration(Duration::from_millis(within_ms));
                write!(f, "; pid {pid} (term {term}) serves after {within}")
            }
        }
    }
}

#[cfg(test)]
mod tests;
