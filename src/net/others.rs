//! The other hosts of a cluster. The layout names some of them; name servers list the others, which come and go.
//!
//! A host's broker queries the name servers and writes the results to the runtime directory, where the host's other
//! processes read them. That way they start quickly, and still find the same hosts while a name server is down.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::ops::Deref;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;

use tracing::warn;
use zhit_core::key::PublicKey;
use zhit_core::protocol::Moment;

use super::names::HOSTS;
use super::srv::Listed;
use super::{Remote, Unresolved};
use crate::os::clock;
use crate::runtime::{RuntimeDir, RuntimePath, broker_of, expects_broker};

/// The file in which the broker stores the hosts from each name's SRV records. Members of the services' group cannot
/// open the runtime directory, so a copy is kept next to their socket.
const FILE: &str = "hosts";

/// Minimum interval between checks of that file or of the name server's results.
const LOOK_PAUSE: Duration = Duration::from_secs(1);

/// The shorter check interval that applies while some hosts are still unknown, because a caller may be waiting for
/// them.
const UNKNOWN_LOOK_PAUSE: Duration = Duration::from_millis(100);

/// A layout entry that represents all hosts in a set of SRV records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listing {
    /// The name of the records.
    pub records: String,
    /// The keys that each of the hosts may have, as in [`Remote`].
    pub keys: Vec<PublicKey>,
}

/// The hosts that a name server lists. Waits up to `timeout` for its first answer.
///
/// # Errors
/// Why the hosts are unknown. Once a lookup has succeeded, this returns the latest non-empty answer instead.
pub fn listed(records: &str, timeout: Duration) -> Result<Listed, Unresolved> {
    HOSTS.get_within(records, timeout)
}

/// Why the latest lookup of these records failed, or `None` if it succeeded or none has finished.
pub fn listing_error(records: &str) -> Option<String> {
    HOSTS.last_error(records)
}

impl Listing {
    /// The hosts known to this host's broker. Without a broker, queries the name server and waits up to `timeout`.
    pub fn hosts(&self, home: &RuntimePath, timeout: Duration) -> Result<Listed, Unresolved> {
        let known = known_by_broker(home).and_then(|mut all| all.remove(&self.records));
        known.map_or_else(|| HOSTS.get_within(&self.records, timeout), Ok)
    }
}

fn known_by_broker(home: &RuntimePath) -> Option<BTreeMap<String, Listed>> {
    // Without a broker, nobody updates the file.
    let (path, is_current) = if let Some(socket) = home.socket_for_group_user() {
        (socket.with_extension(FILE), broker_of(home).ok()?.is_some())
    } else {
        let dir = RuntimeDir::open_existing(home).ok()??;
        (dir.path().join(FILE), expects_broker(home).unwrap_or(true))
    };
    let bytes = fs::read(path).ok()?;
    if !is_current {
        return None;
    }
    serde_json::from_slice(&bytes).ok()
}

/// The file through which the broker shares the list of hosts with the other local processes. Only the broker may write
/// it.
#[derive(Debug, Default)]
pub struct HostsFile {
    written: BTreeMap<String, Listed>,
    has_failed: bool,
}

impl HostsFile {
    /// Writes the file if the hosts have changed, the file was removed, or the last attempt failed.
    pub fn update(&mut self, dir: &RuntimeDir, all: BTreeMap<String, Listed>) {
        if all == self.written && !self.has_failed && (all.is_empty() || dir.path().join(FILE).exists()) {
            return;
        }
        let result = publish(dir, &all);
        if let (Err(error), false) = (&result, self.has_failed) {
            warn!(
                "cannot write the list of hosts: {error}; commands on this host may miss new hosts until the broker can write it"
            );
        }
        self.written = all;
        self.has_failed = result.is_err();
    }
}

fn publish(dir: &RuntimeDir, all: &BTreeMap<String, Listed>) -> io::Result<()> {
    let bytes = serde_json::to_vec(all)?;
    replace(&dir.path().join(FILE), &bytes, None)?;
    match dir.place().group_socket() {
        Some((socket, group)) => replace(&socket.with_extension(FILE), &bytes, Some(group)),
        None => Ok(()),
    }
}

/// Replaces a file atomically. If `group` is given, its members can read the file.
fn replace(path: &Path, bytes: &[u8], group: Option<u32>) -> io::Result<()> {
    let next = path.with_extension("new");
    fs::write(&next, bytes)?;
    if let Some(group) = group {
        crate::os::give_to_group(&next, group)?;
        fs::set_permissions(&next, fs::Permissions::from_mode(0o640))?;
    }
    fs::rename(next, path)
}

/// The brokers of the other hosts, by host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OtherBrokers {
    all: BTreeMap<String, Remote>,
    own_host: String,
    /// The hosts that the layout names explicitly.
    fixed: BTreeMap<String, Remote>,
    listings: Vec<Listing>,
    look_at: Moment,
}

impl OtherBrokers {
    /// `fixed` contains the hosts that the layout names explicitly, and `listed` those already found through
    /// `listings`.
    pub fn new(
        own_host: &str,
        fixed: BTreeMap<String, Remote>,
        listed: BTreeMap<String, Remote>,
        listings: Vec<Listing>,
    ) -> Self {
        Self {
            all: listed.into_iter().chain(fixed.clone()).collect(),
            own_host: own_host.to_owned(),
            fixed,
            listings,
            look_at: Moment::ZERO,
        }
    }

    /// The layout's entries for SRV records.
    pub fn listings(&self) -> &[Listing] {
        &self.listings
    }

    /// Whether hosts can join and leave.
    pub const fn may_change(&self) -> bool {
        !self.listings.is_empty()
    }

    /// Looks for hosts that have joined or left. `home` is the runtime directory of this host. Never waits.
    pub fn update(&mut self, home: &RuntimePath) {
        let now = clock::now();
        if !self.may_change() || now < self.look_at {
            return;
        }
        self.look_at = now + LOOK_PAUSE;
        let mut all = BTreeMap::new();
        let mut is_complete = true;
        for listing in &self.listings {
            let Ok(listed) = listing.hosts(home, Duration::ZERO) else {
                is_complete = false;
                continue;
            };
            let keys = &listing.keys;
            all.extend(listed.into_iter().map(|(host, address)| {
                let keys = keys.clone();
                (host, Remote { address, keys })
            }));
        }
        all.remove(&self.own_host);
        all.extend(self.fixed.clone());
        if is_complete {
            self.all = all;
        } else {
            // The list is incomplete, so a host that is missing from it may still exist. Keep the hosts that we already
            // know.
            self.all.extend(all);
            self.look_at = now + UNKNOWN_LOOK_PAUSE;
        }
    }
}

impl Deref for OtherBrokers {
    type Target = BTreeMap<String, Remote>;
    fn deref(&self) -> &Self::Target {
        &self.all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_of_hosts_is_written_again_after_a_failure_or_a_removal() {
        let base = tempfile::tempdir().unwrap();
        let place = RuntimePath::new(Some(&base.path().join("rt")), "shop", "vm").unwrap();
        let dir = RuntimeDir::open(&place).unwrap();
        let (path, mut file) = (dir.path().join(FILE), HostsFile::default());
        let mut update = |records: &str| {
            file.update(&dir, [(records.to_owned(), Listed::new())].into());
            fs::read_to_string(&path).unwrap()
        };
        update("old");
        fs::create_dir(path.with_extension("new")).unwrap();
        assert!(update("next").contains("old"));
        fs::remove_dir(path.with_extension("new")).unwrap();
        assert!(update("next").contains("next"));
        fs::remove_file(&path).unwrap();
        assert!(update("next").contains("next"));
    }
}
