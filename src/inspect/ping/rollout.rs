//! Detects an incomplete rollout from the brokers' answers. Pure.

use std::collections::BTreeMap;

use zhit_core::protocol::mesh::LayoutDigest;
use zhit_core::protocol::message::{HostState, Pong};

use crate::term::fold;

/// The last answer of each host: its release, and the state of its layout.
#[derive(Debug, Default)]
pub(super) struct Rollout(BTreeMap<String, (String, Option<HostState>)>);

impl Rollout {
    pub(super) fn add(&mut self, pong: &Pong) {
        let state = pong.state.as_deref().cloned();
        self.0.insert(pong.host.clone(), (pong.version.clone(), state));
    }

    /// The hosts that report their layouts, each with its release.
    fn states(&self) -> impl Iterator<Item = (&String, &str, &HostState)> {
        let hosts = self.0.iter();
        hosts.filter_map(|(host, (version, state))| Some((host, version.as_str(), state.as_ref()?)))
    }

    /// One sentence for each remaining step. Suggested commands begin with `zhit`.
    pub(super) fn notes(&self, zhit: &str) -> Vec<String> {
        let mut notes = Vec::new();
        // If a host refused the layout, do not suggest copying it to the others.
        let warning = self.refusal_warning();
        for (host, _, state) in self.states() {
            let outdated = state.remarks.iter().filter(|remark| remark.is_outdated);
            let names: Vec<&str> = outdated.map(|remark| remark.process.as_str()).collect();
            if !names.is_empty() {
                let names = names.join(", ");
                let advice = match &warning {
                    Some(warning) => warning.clone(),
                    None => format!("run {zhit} reload {host}"),
                };
                notes.push(format!(
                    "the layout on {host} has changed, and was not read by: {names}; {advice}"
                ));
            }
            for remark in state.remarks.iter().filter(|remark| !remark.restart.is_empty()) {
                notes.push(format!(
                    "restart {} on {host} to apply: {}",
                    remark.process, remark.restart
                ));
            }
        }
        let advice =
            warning.unwrap_or_else(|| format!("copy one to all hosts, and run {zhit} reload --all --layout-only"));
        notes.extend(self.disagreements(&advice));
        notes
    }

    /// Names the hosts that refused the last reload, if any did.
    fn refusal_warning(&self) -> Option<String> {
        let mut refusing = Vec::new();
        for (host, _, state) in self.states() {
            if state.has_refused {
                refusing.push(host.clone());
            }
        }
        if refusing.is_empty() {
            return None;
        }
        Some(format!(
            "{} refused the last reload, so fix that first",
            fold(&refusing)
        ))
    }

    /// Describes the versions in use, if hosts differ. This is separate from the [notes](Self::notes), because scripts
    /// wait for those to disappear, and a mixed cluster does not need fixing.
    pub(super) fn mixed_versions(&self) -> Option<String> {
        let mut versions: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for (host, (version, _)) in &self.0 {
            versions.entry(version).or_default().push(host.clone());
        }
        let groups = versions
            .iter()
            .map(|(version, hosts)| format!("{version} on {}", fold(hosts)));
        let groups = groups.collect::<Vec<_>>().join("; ");
        (versions.len() > 1).then(|| format!("the hosts run different zhit versions ({groups})"))
    }

    /// Describes hosts whose layouts differ. Only brokers of the same release are compared, because each release has
    /// its own hashes.
    fn disagreements(&self, advice: &str) -> Vec<String> {
        let mut releases: BTreeMap<&str, BTreeMap<LayoutDigest, Vec<String>>> = BTreeMap::new();
        for (host, version, state) in self.states() {
            let layouts = releases.entry(version).or_default();
            layouts.entry(state.layout).or_default().push(host.clone());
        }
        let describe = |layouts: BTreeMap<LayoutDigest, Vec<String>>| {
            let mut groups: Vec<String> = layouts.values().map(|hosts| fold(hosts)).collect();
            groups.sort();
            let groups = groups.join("; another on ");
            format!("the hosts use different layouts (one on {groups}); {advice}")
        };
        let differing = releases.into_values().filter(|layouts| layouts.len() > 1);
        differing.map(describe).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_hosts_of_one_release_can_disagree() {
        let mut rollout = Rollout::default();
        let mut add = |host: &str, version: &str, layout| {
            let state = HostState {
                layout: [layout; 16],
                ..HostState::default()
            };
            rollout.add(&Pong {
                host: host.to_owned(),
                version: version.to_owned(),
                state: Some(Box::new(state)),
                ..Pong::default()
            });
            rollout.notes("zhit")
        };
        assert_eq!(add("alpha", "1.0.0", 1), [""; 0]);
        assert_eq!(add("beta", "1.1.0", 2), [""; 0]);
        let note = "the hosts use different layouts (one on alpha; another on gamma); copy one to all hosts, and run zhit reload --all --layout-only";
        assert_eq!(add("gamma", "1.0.0", 2), [note]);
        assert_eq!(add("gamma", "1.0.0", 1), [""; 0]);
        let versions = "the hosts run different zhit versions (1.0.0 on alpha,gamma; 1.1.0 on beta)";
        assert_eq!(rollout.mixed_versions().as_deref(), Some(versions));
    }
}
