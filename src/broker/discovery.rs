//! Tracks the hosts that name servers list in SRV records.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tracing::{info, warn};
use zhit_core::broker::Machine;
use zhit_core::protocol::Moment;
use zhit_core::text::human::count;

use crate::layout::Layout;
use crate::net;
use crate::os::clock;
use crate::runtime::RuntimeDir;

/// A new host should appear in the name server's answers within this time, even if other servers cache old answers.
const LISTED_WITHIN: Duration = Duration::from_secs(30);

pub(super) struct Discovery {
    /// The layout, with the hosts that name servers list.
    layout: Layout,
    /// When to warn that the name server does not list this host.
    warn_unlisted_at: Option<Moment>,
    /// Publishes the hosts from SRV records to the other processes on this host.
    published: net::HostsFile,
    /// The SRV names whose failure has been logged, and that have not resolved since.
    failing: BTreeSet<String>,
}

impl Discovery {
    pub(super) fn new() -> Self {
        Self {
            layout: Layout::default(),
            warn_unlisted_at: Some(clock::now() + LISTED_WITHIN),
            published: net::HostsFile::default(),
            failing: BTreeSet::new(),
        }
    }

    /// Records the layout that the broker now uses.
    pub(super) fn set_layout(&mut self, layout: Layout) {
        self.layout = layout;
    }

    /// Returns the layout to apply if hosts have joined or left. An unlisted host stays for as long as it answers.
    pub(super) fn update(&mut self, dir: &RuntimeDir, machine: &Machine) -> Option<Layout> {
        if self.layout.listings.is_empty() {
            return None;
        }
        let mut next = self.layout.clone();
        let mut known = BTreeMap::new();
        let me = &machine.config().host;
        for (entry, listing) in &self.layout.listings {
            let records = listing.srv.as_deref().unwrap_or_default();
            // If there is no list, keep the current hosts.
            if let Ok(listed) = net::listed(records, Duration::ZERO) {
                next.set_listed(entry, &listed, |host| host == me || !machine.is_unreachable(host));
                known.insert(records.to_owned(), next.listed_in(records));
            }
            if let Some(error) = net::listing_error(records) {
                if self.failing.insert(records.to_owned()) {
                    warn!(
                        "cannot find the hosts of {entry}: {error}; check srv in the layout, and the name server. Known hosts stay in \
                         use, and the broker keeps trying"
                    );
                }
            } else if self.failing.remove(records) {
                info!("found the hosts of {entry}: the SRV records of {records} resolve now");
            }
        }
        if !known.is_empty()
            && !next.remotes().contains_key(me)
            && self.warn_unlisted_at.take_if(|at| *at <= clock::now()).is_some()
        {
            let names: Vec<&str> = next
                .hosts
                .keys()
                .map(String::as_str)
                .filter(|host| host != me)
                .collect();
            warn!(
                "other hosts cannot find this one, because the name server does not list {me}: set ZHIT_HOST to this host's name in \
                the SRV records, or correct the records; it lists {}",
                names.join(", ")
            );
        }
        self.published.update(dir, known);
        if next.hosts == self.layout.hosts {
            return None;
        }
        log_missing("joined", &next, &self.layout);
        log_missing("left", &self.layout, &next);
        Some(next)
    }
}

/// Logs the hosts that are in `one` but not in `other`.
fn log_missing(change: &str, one: &Layout, other: &Layout) {
    let missing = one.hosts.keys().filter(|host| !other.hosts.contains_key(*host));
    let names: Vec<&str> = missing.map(String::as_str).collect();
    if !names.is_empty() {
        info!("{} {change}: {}", count(names.len() as u64, "host"), names.join(", "));
    }
}
