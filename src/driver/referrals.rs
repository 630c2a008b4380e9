//! Remembers the hosts that a Hit could not reach, so that its messages do not just blame a full or missing pool. Pure.

use std::collections::{BTreeMap, BTreeSet};

use zhit_core::protocol::Message;
use zhit_core::unreachable::UnreachableCause;

use crate::net::Address;
use crate::net::broker_client::HOSTS_EXPLAINED_MAX;

/// A host that a Hit has tried in vain.
pub(crate) struct UnreachableHost {
    pub(crate) name: String,
    pub(crate) address: Address,
    pub(crate) cause: UnreachableCause,
}

impl UnreachableHost {
    pub(crate) fn summary(&self) -> String {
        format!("cannot reach {}: {}", self.name, self.cause)
    }

    /// Like [`summary`](Self::summary), with the address and the fix.
    pub(crate) fn explain(&self) -> String {
        self.cause.explain(&self.name, &self.address)
    }
}

#[derive(Default)]
pub(super) struct Referrals {
    /// The hosts that serve the pool, according to the latest referral, and earlier ones that could not be reached.
    referred: BTreeSet<String>,
    unreachable: BTreeMap<String, UnreachableHost>,
    has_answer: bool,
}

impl Referrals {
    /// Records a message from the broker of `host`, or of this host for `None`.
    pub(super) fn on_message(&mut self, host: Option<&str>, message: &Message) {
        self.has_answer = true;
        if let Some(host) = host {
            self.unreachable.remove(host);
        }
        if let Message::Placement(placement) = message
            && !placement.hints.is_empty()
        {
            self.referred.retain(|host| self.unreachable.contains_key(host));
            self.referred
                .extend(placement.hints.iter().map(|hint| hint.host.clone()));
        }
    }

    pub(super) fn on_unreachable(&mut self, host: UnreachableHost) {
        self.unreachable.insert(host.name.clone(), host);
    }

    /// The hosts worth mentioning. Once a broker has answered, a host only matters if it serves the pool.
    pub(super) fn unreachable(&self) -> impl Iterator<Item = &UnreachableHost> {
        self.unreachable
            .values()
            .filter(|host| !self.has_answer || self.referred.contains(&host.name))
            .take(HOSTS_EXPLAINED_MAX)
    }
}

#[cfg(test)]
mod tests {
    use zhit_core::protocol::message::{Hint, Placement};

    use super::*;

    fn names(referrals: &Referrals) -> Vec<&str> {
        referrals.unreachable().map(|host| host.name.as_str()).collect()
    }

    fn referral(host: &str) -> Message {
        Message::Placement(Placement {
            hints: vec![Hint {
                host: host.to_owned(),
                idle: 1,
            }],
            ..Placement::default()
        })
    }

    #[test]
    fn a_host_is_blamed_only_while_it_may_be_the_reason() {
        let mut referrals = Referrals::default();
        for name in ["beta", "gamma"] {
            referrals.on_unreachable(UnreachableHost {
                name: name.to_owned(),
                address: Address::Ip(([127, 0, 0, 1], 7420).into()),
                cause: UnreachableCause::Silent,
            });
        }
        assert_eq!(names(&referrals), ["beta", "gamma"]);
        referrals.on_message(None, &referral("beta"));
        referrals.on_message(None, &referral("delta"));
        assert_eq!(names(&referrals), ["beta"]);
        referrals.on_message(Some("beta"), &referral("delta"));
        assert_eq!(names(&referrals), [""; 0]);
    }
}
