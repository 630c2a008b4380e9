//! The hosts that are discovered through DNS. They can join and leave without any change to the layout.

use std::collections::BTreeMap;

use zhit_core::key::PublicKey;

use super::{Host, Layout};
use crate::net::{Listed, Listing, OtherBrokers};

impl Layout {
    /// The entries under `hosts` in the file.
    pub fn entries(&self) -> BTreeMap<String, Host> {
        let named = self.hosts.iter().filter(|(_, host)| host.srv.is_none());
        let entries = named.chain(&self.listings);
        entries.map(|(name, host)| (name.clone(), host.clone())).collect()
    }

    /// Updates the hosts of an entry in `listings`. A host that is no longer listed is kept if `stays` returns true,
    /// because the name server may have dropped it only briefly, and a host that really exits is detected by other
    /// means.
    pub fn set_listed(&mut self, entry: &str, listed: &Listed, stays: impl Fn(&str) -> bool) {
        let Some(listing) = self.listings.get(entry) else {
            return;
        };
        self.hosts
            .retain(|name, host| host.srv != listing.srv || listed.contains_key(name) || stays(name));
        for (name, address) in listed {
            let host = self.hosts.entry(name.clone()).or_insert_with(|| listing.clone());
            // Hosts that the layout names take precedence.
            if host.srv == listing.srv {
                host.address = Some(address.clone());
            }
        }
    }

    /// The hosts in these SRV records, including those that were kept after they disappeared from the records.
    pub fn listed_in(&self, records: &str) -> Listed {
        let hosts = self
            .hosts
            .iter()
            .filter(|(_, host)| host.srv.as_deref() == Some(records));
        hosts
            .filter_map(|(name, host)| Some((name.clone(), host.address.clone()?)))
            .collect()
    }

    /// Adds this host if its key shows that it belongs to an entry in `listings`. The name server may list it later.
    pub fn add_own_host(&mut self, name: &str, key: PublicKey) {
        let listing = self.listings.values().find(|host| host.keys.contains(&key));
        if let Some(listing) = listing
            && !self.hosts.contains_key(name)
        {
            self.hosts.insert(name.to_owned(), listing.clone());
        }
    }

    /// The other hosts whose brokers have an address.
    pub fn others(&self, own_host: &str) -> OtherBrokers {
        let mut listed = self.remotes();
        listed.remove(own_host);
        let is_named = |name: &String| self.hosts.get(name).is_some_and(|host| host.srv.is_none());
        let named = listed.extract_if(.., |name, _| is_named(name)).collect();
        let listings = self.listings.values().filter_map(|host| {
            let records = host.srv.clone()?;
            let keys = host.keys.clone();
            Some(Listing { records, keys })
        });
        OtherBrokers::new(own_host, named, listed, listings.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::super::parse;
    use super::*;
    use crate::net::{Address, KeyPair};

    fn listed(names: &[&str]) -> Listed {
        let address = |name: &str| Address::Name {
            host: format!("{name}.shop"),
            port: 7420,
        };
        names.iter().map(|name| ((*name).to_owned(), address(name))).collect()
    }

    fn hosts(layout: &Layout) -> Vec<&str> {
        layout.hosts.keys().map(String::as_str).collect()
    }

    #[test]
    fn listed_hosts_join_and_leave_while_the_layout_stays_the_same() {
        let [key, fixed] = [(); 2].map(|()| KeyPair::generate().unwrap().public());
        let text = format!(
            "cluster: c\nhosts: {{web: {{srv: _zhit._tcp.web, key: {key}}}, db: {{address: 10.0.0.1:7420, key: {fixed}}}}}"
        );
        let mut layout = parse("layout", &text, None).unwrap();
        let (digest, principals) = (layout.digest(), layout.principals());
        assert_eq!(hosts(&layout), ["db"]);
        assert_eq!(principals[&key].name, "web");

        layout.set_listed("web", &listed(&["db", "web-0", "web-1", "web-2"]), |_| false);
        assert_eq!(hosts(&layout), ["db", "web-0", "web-1", "web-2"]);
        assert_eq!(
            layout.hosts["db"].address.as_ref().unwrap().to_string(),
            "10.0.0.1:7420"
        );
        // The name server no longer lists web-0 and web-1, but web-0 still answers.
        layout.set_listed("web", &listed(&["web-2", "web-3"]), |host| host == "web-0");
        assert_eq!(hosts(&layout), ["db", "web-0", "web-2", "web-3"]);
        assert_eq!(
            layout.others("web-2").keys().collect::<Vec<_>>(),
            ["db", "web-0", "web-3"]
        );

        assert_eq!((layout.digest(), layout.principals()), (digest, principals));
        let changes = super::super::changes(&layout, &parse("layout", &text, None).unwrap());
        assert_eq!(changes, [""; 0]);
    }

    #[test]
    fn a_host_belongs_to_an_entry_by_its_key_before_it_is_listed() {
        let [key, other] = [(); 2].map(|()| KeyPair::generate().unwrap().public());
        let text = format!("cluster: c\nhosts: {{web: {{srv: _zhit._tcp.web, key: {key}}}}}");
        let mut layout = parse("layout", &text, None).unwrap();
        layout.add_own_host("laptop", other);
        assert_eq!(hosts(&layout), [""; 0]);
        layout.add_own_host("web-7", key);
        assert_eq!(layout.hosts["web-7"].address, None);
        layout.set_listed("web", &listed(&["web-7"]), |_| false);
        assert!(layout.remotes().contains_key("web-7"));
    }
}
