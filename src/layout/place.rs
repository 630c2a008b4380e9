//! The host and cluster of a process, and its heartbeats.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use zhit_core::protocol::ids::is_name;

use super::{Layout, files};
use crate::net::{self, Address, KeyPair, is_own};
use crate::os::clock;
use crate::runtime;
use crate::runtime::Identity;
use crate::term::shell;

/// The shortest non-zero duration that a flag accepts. With anything shorter, a busy machine cannot distinguish a late
/// message from a lost one.
pub const DURATION_MIN: Duration = Duration::from_millis(1);

/// The shortest heartbeat interval. Loops run four times per interval (rule A1).
pub const INTERVAL_MIN: Duration = Duration::from_millis(20);

/// The longest duration that a flag accepts: 365 days, far too short to overflow any clock.
pub const DURATION_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

/// How long a broker or worker waits for name servers to find out which host of the layout this machine is.
const LOOKUP_MAX: Duration = Duration::from_secs(1);

/// The maximum number of host names to resolve for that. Each lookup needs a thread.
const LOOKUPS_MAX: usize = 64;

/// Which host of which cluster this process belongs to. Both are names (`protocol::ids::is_name`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlaceInCluster {
    /// The host; see [`identify`].
    pub host: String,
    /// The name of the host's runtime directory. It differs from `host` if the machine's identity changed while
    /// processes were running.
    pub dir: String,
    /// Whether the user chose the host. If not, this machine may later be identified as a different host.
    pub is_given: bool,
    /// The hosts of the layout that this machine may turn out to be once it receives its address. Only brokers and
    /// workers watch for that.
    pub possible_hosts: BTreeMap<String, Address>,
    /// The SRV records that may list this machine's hostname later. If one does, the machine takes on the identity of
    /// that host.
    pub possible_records: Vec<String>,
    /// The cluster.
    pub cluster: String,
    /// The absolute path of the layout, `-` for stdin, or `None` if there is no layout.
    pub layout: Option<PathBuf>,
    /// The key for connections to other hosts, with its file.
    pub key: Option<(PathBuf, KeyPair)>,
    /// Set if the other hosts require a key and there is none here.
    pub lacks_key: bool,
}

impl PlaceInCluster {
    /// The base for the relative paths of the layout's sockets, logs and certificates. An empty path means the working
    /// directory.
    pub fn layout_directory(&self) -> &Path {
        self.layout
            .as_deref()
            .and_then(files::directory_of)
            .unwrap_or(Path::new(""))
    }

    /// The layout file, or `None` if there is no layout or it came from a pipe or from stdin.
    pub fn layout_file(&self) -> Option<&Path> {
        self.layout
            .as_deref()
            .filter(|path| files::directory_of(path).is_some())
    }

    /// Names the layout and the cluster that this process uses.
    pub fn describe_layout(&self) -> String {
        match &self.layout {
            Some(file) => format!("layout {}, cluster {}", files::name_of(file), self.cluster),
            None if self.cluster == "default" => "no layout file; using this host only".to_owned(),
            None => format!("no layout file for cluster {}; using this host only", self.cluster),
        }
    }

    /// Explains that a command did not ask these `hosts`, which the broker on the host `broker` knows. `home` is this
    /// host's runtime directory.
    pub fn explain_unknown_hosts(&self, hosts: &str, broker: &str, home: &runtime::RuntimePath) -> String {
        let theirs =
            runtime::layout_of_broker(home).filter(|file| broker == self.host && self.layout.as_ref() != Some(file));
        let advice = match (theirs, &self.layout) {
            (Some(file), _) => format!("use --layout {}", shell::quote(file)),
            (None, None) => "pass that layout with --layout".to_owned(),
            (None, Some(ours)) => format!(
                "add the hosts to {}, or reload this broker (zhit reload or SIGHUP) if its layout is outdated",
                files::name_of(ours)
            ),
        };
        format!("not asked: {hosts}, which only the layout of the broker on {broker} lists; {advice}")
    }

    /// If other hosts are skipped because there is no key, explains this and how to fix it.
    pub fn no_key(&self) -> Option<String> {
        self.lacks_key.then(|| {
            format!(
                "the other hosts of {} require a key, but there is none here: create one with zhit keygen, and have it added to their \
                 layout, under access",
                self.cluster
            )
        })
    }
}

/// Works out which host this machine is. `given` is the host that the user chose (`--host` or `$ZHIT_HOST`), and
/// `serves` is set for a broker or a worker.
///
/// If brokers or workers are already running here, they have [recorded](Identity::recorded) the answer, which holds
/// until the layout clearly contradicts it. The first process picks the host in the layout that has this machine's
/// address or hostname, and falls back to the hostname.
pub fn identify(cluster: &str, given: Option<String>, layout: &Layout, serves: bool) -> Identity {
    let hostname = hostname();
    let fallback = if is_name(&hostname) { &hostname } else { "localhost" };
    // Ignore a failure here, because opening the directory will report the same error.
    let name = given.as_deref().unwrap_or(fallback);
    let place = runtime::RuntimePath::from_env(cluster, name).ok();
    let mut recorded = place.as_ref().and_then(Identity::recorded);
    // A client may use the machine's system services if its user has no workers.
    if recorded.is_none()
        && !serves
        && let Ok(of_services) = runtime::RuntimePath::for_client(cluster, name)
    {
        recorded = Identity::recorded(&of_services);
    }
    if let Some(host) = given {
        // Handlers are given the host's name, while brokers started by workers are given the directory's name.
        return match recorded {
            Some(recorded) if recorded.host == host || recorded.dir == host => recorded,
            _ => Identity::new(host),
        };
    }
    // This checks the address of every host, which takes milliseconds in a large layout.
    let by_address = LazyCell::new(|| layout.host_here());
    if let Some(recorded) = &recorded
        && let Some(host) = layout.hosts.get(&recorded.host)
        && (!host.is_elsewhere() || by_address.is_none())
    {
        return recorded.clone();
    }
    let mut listed = match *by_address {
        Some(host) => Some(host.to_owned()),
        None => host_named(&hostname, layout),
    };
    if listed.is_none() && serves {
        listed = host_by_lookup(layout).or_else(|| host_in_records(&hostname, &records(layout), LOOKUP_MAX));
    }
    match (listed, recorded) {
        // Keep the running processes' directory, unless other processes already use the directory named after the host.
        (Some(host), Some(recorded)) if is_directory_unused(place.as_ref(), &host) => Identity {
            host,
            dir: recorded.dir,
        },
        (Some(host), _) => Identity::new(host),
        (None, Some(recorded)) => recorded,
        (None, None) => Identity::new(fallback.to_owned()),
    }
}

/// Whether the runtime directory named after `host`, next to `place`, is known to have no broker or worker.
fn is_directory_unused(place: Option<&runtime::RuntimePath>, host: &str) -> bool {
    let Some(place) = place else { return false };
    let Ok(directory) = place.with_host(host) else {
        return false;
    };
    matches!(runtime::expects_broker(&directory), Ok(false))
}

impl PlaceInCluster {
    /// Adds the hosts of the layout that this machine may turn out to be. There are none if the host is certain.
    pub fn expect_address(&mut self, layout: &Layout) {
        if self.is_given || layout.hosts.contains_key(&self.host) {
            return;
        }
        let hosts = layout.hosts.iter();
        let with_address = hosts.filter_map(|(name, host)| Some((name.clone(), host.address.clone()?)));
        self.possible_hosts = with_address.take(LOOKUPS_MAX).collect();
        let hostname = hostname();
        let first_part = hostname.split('.').next().unwrap_or_default();
        if !self.host.eq_ignore_ascii_case(first_part) {
            self.possible_records = records(layout);
        }
    }

    /// Records the host for other processes, unless the user chose it. Brokers and workers call this once they have
    /// locked their role in the runtime directory `dir`.
    pub fn record(&self, dir: &runtime::RuntimePath) {
        if !self.is_given {
            Identity::record(&self.host, dir);
        }
    }

    /// Whether this machine may now be a different host, in which case the options must be reread. Brokers and workers
    /// call this once per interval. It never waits for name servers.
    pub fn is_outdated(&self, dir: &runtime::RuntimePath) -> bool {
        let Some(recorded) = Identity::recorded(dir) else {
            // Another program may have removed the record.
            self.record(dir);
            return false;
        };
        if self.is_given {
            // Other processes may have since recorded a better host name for this directory.
            return recorded.dir == self.dir && recorded.host != self.host;
        }
        (&recorded.host, &recorded.dir) != (&self.host, &self.dir)
            || host_with_own_address(&self.possible_hosts).is_some()
            || host_in_records(&hostname(), &self.possible_records, Duration::ZERO).is_some()
    }
}

fn hostname() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// The names of the layout's SRV records.
fn records(layout: &Layout) -> Vec<String> {
    layout.listings.values().filter_map(|host| host.srv.clone()).collect()
}

/// The host whose fully qualified name in these SRV records equals the hostname. Waits up to `timeout` for the name
/// server.
fn host_in_records(hostname: &str, records: &[String], timeout: Duration) -> Option<String> {
    // A hostname without a domain is already the host's name, so no lookup is needed.
    if !hostname.contains('.') {
        return None;
    }
    let until = clock::now() + timeout;
    let ask = |name: &String| net::listed(name, until.since(clock::now())).unwrap_or_default();
    let mut listed = records.iter().flat_map(ask);
    listed.find_map(|(name, address)| has_name(&address, hostname).then_some(name))
}

fn has_name(address: &Address, hostname: &str) -> bool {
    matches!(address, Address::Name { host, .. } if host.eq_ignore_ascii_case(hostname))
}

/// Returns the first of these hosts whose address is currently assigned to this machine. Never blocks.
fn host_with_own_address(hosts: &BTreeMap<String, Address>) -> Option<&str> {
    let mut here = hosts.iter().filter(|(_, address)| {
        let found = address.addresses().unwrap_or_default();
        found.iter().any(|found| is_external(found.ip()))
    });
    here.next().map(|(name, _)| name.as_str())
}

/// Whether the address belongs to this machine and to no other.
fn is_external(ip: IpAddr) -> bool {
    !ip.is_loopback() && is_own(ip).unwrap_or(false)
}

/// Finds the host in the layout whose name or address matches this hostname.
fn host_named(hostname: &str, layout: &Layout) -> Option<String> {
    let mut hosts = layout.hosts.iter();
    let by_address = hosts.find(|(_, host)| host.address.as_ref().is_some_and(|address| has_name(address, hostname)));
    let by_address = by_address.map(|(name, _)| name.clone());
    if layout.hosts.contains_key(hostname) {
        Some(hostname.to_owned())
    } else {
        by_address
    }
}

/// The host in the layout whose name resolves to this machine. Only brokers and workers do this lookup, because it can
/// be slow.
fn host_by_lookup(layout: &Layout) -> Option<String> {
    let hosts = layout.hosts.iter();
    let named = hosts.filter_map(|(name, host)| Some((name, host.address.as_ref()?)));
    let named: Vec<_> = named
        .filter(|(_, address)| matches!(address, Address::Name { .. }))
        .take(LOOKUPS_MAX)
        .collect();
    // This starts all lookups.
    for (_, address) in &named {
        drop(address.addresses());
    }
    let until = clock::now() + LOOKUP_MAX;
    let mut here = named.into_iter().filter(|(_, address)| {
        let found = address.addresses_within(until.since(clock::now())).unwrap_or_default();
        found.iter().any(|found| is_external(found.ip()))
    });
    here.next().map(|(name, _)| name.clone())
}
