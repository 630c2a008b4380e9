//! Collects the reasons why hosts refuse this process. Pure.

use std::collections::BTreeSet;

use zhit_core::key::PublicKey;
use zhit_core::unreachable::Refusal;

use crate::term::fold;

#[derive(Debug, Default)]
pub(super) struct Refusals {
    /// Each says what is wrong, and what to do about it.
    pub(super) messages: BTreeSet<String>,
    groups: Vec<Group>,
}

/// Hosts whose handshakes failed in the same way, and which therefore share a message.
#[derive(Debug)]
struct Group {
    refusal: Refusal,
    first: String,
    others: Vec<String>,
}

impl Refusals {
    /// Records a failed handshake. `key` is the key of this process.
    pub(super) fn add_handshake(&mut self, host: &str, refusal: Refusal, key: Option<PublicKey>) {
        let host = host.to_owned();
        match self.groups.iter_mut().find(|group| group.refusal == refusal) {
            Some(group) if group.first == host || group.others.contains(&host) => {}
            Some(group) => {
                self.messages.remove(&group.message(key));
                group.others.push(host);
                self.messages.insert(group.message(key));
            }
            None => {
                let group = Group {
                    refusal,
                    first: host,
                    others: Vec::new(),
                };
                self.messages.insert(group.message(key));
                self.groups.push(group);
            }
        }
    }

    /// Whether a handshake with this host was aborted without a reason.
    pub(super) fn has_aborted(&self, host: &str) -> bool {
        let mut aborted = self.groups.iter().filter(|group| group.refusal != Refusal::UnknownKey);
        aborted.any(|group| group.hosts().any(|one| one == host))
    }

    /// Forgets the aborted handshakes of this host, once it is clear that its broker had merely died.
    pub(super) fn forget_aborted(&mut self, host: &str, key: Option<PublicKey>) {
        let groups = std::mem::take(&mut self.groups);
        for group in &groups {
            self.messages.remove(&group.message(key));
        }
        for group in &groups {
            for other in group.hosts() {
                if other != host || group.refusal == Refusal::UnknownKey {
                    self.add_handshake(other, group.refusal, key);
                }
            }
        }
    }
}

impl Group {
    fn hosts(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.first).chain(&self.others)
    }

    fn message(&self, key: Option<PublicKey>) -> String {
        let text = self.refusal.explain(&self.first, key);
        if self.others.is_empty() {
            return text;
        }
        format!("{text}; the same applies to {}", fold(&self.others))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_with_the_same_refusal_share_a_message() {
        let mut refusals = Refusals::default();
        for host in ["alpha", "gamma", "alpha", "beta", "gamma"] {
            refusals.add_handshake(host, Refusal::UnknownKey, None);
        }
        refusals.add_handshake("delta", Refusal::WantsKey, None);
        let expected = [
            Refusal::UnknownKey.explain("alpha", None) + "; the same applies to beta,gamma",
            Refusal::WantsKey.explain("delta", None),
        ];
        assert_eq!(refusals.messages, BTreeSet::from(expected));
    }

    #[test]
    fn forgetting_a_dead_broker_keeps_all_other_refusals() {
        let mut refusals = Refusals::default();
        refusals.add_handshake("alpha", Refusal::UnknownKey, None);
        for host in ["beta", "gamma"] {
            refusals.add_handshake(host, Refusal::OtherKey, None);
        }
        assert_eq!(["alpha", "beta"].map(|host| refusals.has_aborted(host)), [false, true]);
        for host in ["alpha", "beta"] {
            refusals.forget_aborted(host, None);
        }
        let expected = [
            Refusal::UnknownKey.explain("alpha", None),
            Refusal::OtherKey.explain("gamma", None),
        ];
        assert_eq!(refusals.messages, BTreeSet::from(expected));
    }
}
