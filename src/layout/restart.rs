//! Decides which changes need a restart.
//!
//! `zhit check` compares two layouts here. A running process compares the values that it started with to those of the
//! new layout, and reports the result to `zhit reload` and `zhit ping`.

use std::fmt::Display;
use std::ops::RangeInclusive;

use humantime::format_duration;
use zhit_core::protocol::Timing;

use super::FixedSettings;
use crate::net::{Address, Remote};

/// A key that has changed, with both values formatted for display.
#[derive(Debug, PartialEq, Eq)]
pub struct Difference {
    /// The name of the key.
    pub name: &'static str,
    /// The current value.
    pub now: String,
    /// The new value.
    pub next: String,
}

/// Keys, each with its value formatted for display.
pub(super) type Facts = Vec<(&'static str, String)>;

/// The values that a worker keeps until it restarts.
#[derive(Debug)]
pub struct WorkerStart<'a> {
    /// The settings of its pool.
    pub settings: &'a FixedSettings,
    /// The name of its cluster.
    pub cluster: &'a str,
    /// Interval, liveness and patience.
    pub timing: Timing,
    /// The address and ports on which its slots listen.
    pub direct: Option<&'a (Remote, RangeInclusive<u16>)>,
}

impl WorkerStart<'_> {
    /// The changes in `next` that need a restart.
    pub fn differences(&self, next: &Self) -> Vec<Difference> {
        let mut all = self.settings.differences(next.settings);
        all.extend(differences(self.facts(), next.facts()));
        all
    }

    fn facts(&self) -> Facts {
        let ports = self.direct.map(|(remote, ports)| {
            let host = match &remote.address {
                Address::Ip(address) => address.ip().to_string(),
                Address::Name { host, .. } => host.clone(),
            };
            format!("{}-{} on {host}", ports.start(), ports.end())
        });
        vec![
            ("direct_ports", list(ports)),
            ("cluster", self.cluster.to_owned()),
            ("interval", format_duration(self.timing.interval).to_string()),
            ("liveness", self.timing.liveness.to_string()),
            ("patience", format_duration(self.timing.patience).to_string()),
        ]
    }
}

/// Compares two lists of the same keys.
pub(super) fn differences(now: Facts, next: Facts) -> Vec<Difference> {
    let changed = now.into_iter().zip(next).filter(|(now, next)| now != next);
    changed
        .map(|((name, now), (_, next))| Difference { name, now, next })
        .collect()
}

pub(super) fn list(all: impl IntoIterator<Item: Display>) -> String {
    let all: Vec<String> = all.into_iter().map(|one| one.to_string()).collect();
    if all.is_empty() {
        "none".to_owned()
    } else {
        all.join(", ")
    }
}
