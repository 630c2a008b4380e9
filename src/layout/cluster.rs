//! Answers questions about a layout: where its hosts listen, which keys are allowed, and which host this machine is.

use std::collections::BTreeMap;

use zhit_core::permissions::{Access, AccessRole, Principal};

use super::{Host, Layout};
use crate::net::{Address, Remote, is_own};

impl Layout {
    /// Where the brokers of its hosts listen. Hosts without an address are left out.
    pub fn remotes(&self) -> BTreeMap<String, Remote> {
        let hosts = self.hosts.iter();
        hosts
            .filter_map(|(name, host)| Some((name.clone(), host.remote()?)))
            .collect()
    }

    /// Whether its hosts need keys.
    pub fn is_closed(&self) -> bool {
        let mut hosts = self.hosts.values().chain(self.listings.values());
        hosts.any(|host| !host.keys.is_empty())
    }

    /// The keys that may connect from other hosts, with their permissions.
    pub fn principals(&self) -> Access {
        let entries = self.entries();
        let hosts = entries.iter().map(|(name, host)| {
            let principal = Principal {
                name: name.clone(),
                role: AccessRole::Host,
                is_shared: host.srv.is_some(),
                pools: Vec::new(),
                hits_max: None,
            };
            (&host.keys, principal)
        });
        let keys = self.access.values().map(|guest| &guest.keys);
        let all = hosts.chain(keys.zip(self.guests()));
        all.flat_map(|(keys, principal)| keys.iter().map(move |key| (*key, principal.clone())))
            .filter(|(key, _)| !key.is_sample())
            .collect()
    }

    /// The guests, with their permissions.
    pub fn guests(&self) -> impl Iterator<Item = Principal> {
        self.access.iter().map(|(name, guest)| Principal {
            name: name.clone(),
            role: if guest.operator {
                AccessRole::Operator
            } else {
                AccessRole::Client
            },
            is_shared: false,
            pools: guest.pools.clone(),
            hits_max: guest.hits,
        })
    }

    /// The host whose IP address belongs to this machine. If several do, the first by name.
    pub fn host_here(&self) -> Option<&str> {
        // Hosts whose address is a DNS name are handled by `identify`.
        let is_local = |address: &Address| match address {
            Address::Ip(address) => is_own(address.ip()).unwrap_or(false),
            Address::Name { .. } => false,
        };
        let mut hosts = self.hosts.iter();
        let found = hosts.find(|(_, host)| host.address.as_ref().is_some_and(is_local));
        found.map(|(name, _)| name.as_str())
    }
}

impl Host {
    /// Whether its address in the layout is known to belong to another machine.
    pub fn is_elsewhere(&self) -> bool {
        matches!(&self.address, Some(Address::Ip(address)) if matches!(is_own(address.ip()), Ok(false)))
    }

    /// How other hosts connect to its broker, or `None` if it has no address.
    pub fn remote(&self) -> Option<Remote> {
        Some(Remote {
            address: self.address.clone()?,
            keys: self.keys.clone(),
        })
    }

    /// Where this host listens, assuming that it is the local host and is called `name`. This works even if the name
    /// server does not list it yet.
    pub fn remote_here(&self, name: &str) -> Option<Remote> {
        let by_hostname = || {
            self.srv.as_ref()?;
            let port = *self.direct_ports.as_ref()?.start();
            let host = name.to_owned();
            let keys = self.keys.clone();
            let address = Address::Name { host, port };
            Some(Remote { address, keys })
        };
        self.remote().or_else(by_hostname)
    }
}
