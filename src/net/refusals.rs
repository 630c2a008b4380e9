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
}

impl Group {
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
}
