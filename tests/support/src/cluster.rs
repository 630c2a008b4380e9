//! Simulates a cluster on this machine. Each host has its own runtime directory, and its own address in 127.0.0.0/8.

use std::fs;
use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::PathBuf;
use std::sync::LazyLock;

use zhit::layout::parse_all;
use zhit::net::Address;

use crate::host::{Host, eventually};
use crate::paths;

/// All brokers use this port, each on its own address.
const PORT: u16 = 7420;

/// The number of 127.X.Y.0/24 networks available to tests, with X and Y from 1 to 250.
const NETWORKS: u32 = 250 * 250;

/// The layout's usual timing in tests. Frequent heartbeats keep the tests quick, and the 4 s silence limit tolerates a
/// busy machine.
const LONG_TIMING: &str = "timing: {interval: 100ms, liveness: 40}\n";

/// The layout's timing for tests that wait for a silent host or broker to be noticed.
const SHORT_TIMING: &str = "timing: {interval: 100ms, patience: 1s}\n";

/// Flags for frequent heartbeats with a silence limit of 4 s, which tolerates a busy machine.
pub const LONG_SILENCE: [&str; 4] = ["--interval", "100ms", "--liveness", "40"];

/// Flags for a silence limit of 300 ms. Use them only if the test waits until a silent process is noticed.
pub const fn short_silence(patience: &str) -> [&str; 4] {
    ["--interval", "100ms", "--patience", patience]
}

/// Flags for tests that wait until a hung handler is noticed. The silence limit stays long.
pub const fn short_patience(patience: &str) -> [&str; 6] {
    ["--interval", "100ms", "--liveness", "40", "--patience", patience]
}

pub struct Cluster {
    pub hosts: Vec<Host>,
    pub layout: PathBuf,
}

/// Returns an address for each host. No other test uses these addresses, not even in another process.
pub fn addresses(names: &[&str]) -> Vec<String> {
    let network = reserve_network();
    let own = |host| format!("{network}.{host}:{PORT}");
    (1..=names.len()).map(own).collect()
}

/// Returns the text of `examples.yaml` with its hosts moved to a loopback network that is reserved for this process.
#[track_caller]
pub fn example_layouts() -> String {
    static NETWORK: LazyLock<String> = LazyLock::new(|| format!(" {}.", reserve_network()));
    let text = fs::read_to_string(paths::repository().join("examples.yaml")).expect("cannot read examples.yaml");
    let text = text.replace(" 127.0.0.", &NETWORK).replace(" 192.0.2.", &NETWORK);
    let remote = remote_hosts(&text);
    assert!(remote.is_empty(), "examples.yaml would dial other machines: {remote:?}");
    text
}

/// Returns the hosts in these layouts that have a domain name or an address outside the loopback network.
pub fn remote_hosts(layouts: &str) -> Vec<String> {
    let is_loopback = |address: &Address| matches!(address, Address::Ip(address) if address.ip().is_loopback());
    let mut remote = Vec::new();
    for layout in parse_all("examples.yaml", layouts).expect("invalid layouts").values() {
        for (name, host) in layout.hosts.iter().chain(&layout.listings) {
            if host.srv.is_some() || !host.address.iter().all(is_loopback) {
                remote.push(name.clone());
            }
        }
    }
    remote
}

/// Returns the IPv4 addresses in a script that are outside the loopback network.
pub fn remote_addresses(script: &str) -> Vec<Ipv4Addr> {
    let words = script.split(|character: char| !character.is_ascii_digit() && character != '.');
    let all = words.filter_map(|word| word.trim_matches('.').parse::<Ipv4Addr>().ok());
    all.filter(|address| !address.is_loopback()).collect()
}

/// Reserves a /24 network, and returns its first three numbers.
fn reserve_network() -> String {
    // Start the search at the pid, so that a test rarely reuses the network of one that has just finished.
    let first = std::process::id() % NETWORKS;
    let numbers = (first..NETWORKS).chain(0..first);
    let mut networks = numbers.map(|number| format!("127.{}.{}", 1 + number / 250, 1 + number % 250));
    networks.find(|network| reserve(network)).expect("no free network")
}

/// Reserves a network until this process exits, or returns false if another test holds it. The lock is an abstract
/// socket, which is visible to all users and checkouts and leaves no file behind.
fn reserve(network: &str) -> bool {
    let name = SocketAddr::from_abstract_name(format!("zhit-test-{network}")).expect("a short name");
    match UnixDatagram::bind_addr(&name) {
        Ok(lock) => {
            std::mem::forget(lock);
            true
        }
        Err(error) if error.kind() == ErrorKind::AddrInUse => false,
        Err(error) => panic!("cannot reserve the network {network}.0/24: {error}"),
    }
}

/// Returns a layout for these hosts, without encryption keys but with ports for direct connections to slots.
pub fn layout(names: &[&str], addresses: &[String]) -> String {
    let hosts = names.iter().zip(addresses);
    let hosts: Vec<String> = hosts
        .map(|(name, address)| format!("  {name}: {{address: \"{address}\", direct_ports: 7430-7449}}\n"))
        .collect();
    let hosts = hosts.concat();
    format!("cluster: default\ninsecure: true\nhosts:\n{hosts}{LONG_TIMING}")
}

/// Returns the log of a host's broker. Only brokers started by a worker write this file.
pub fn broker_log(host: &Host) -> String {
    fs::read_to_string(host.runtime_dir().join("broker.log")).unwrap_or_default()
}

/// Waits until every host's broker has connected to all the others.
pub fn wait_until_connected(hosts: &[Host]) {
    for host in hosts {
        eventually("a connection between all hosts", || {
            (broker_log(host).matches(" is reachable (term ").count() >= hosts.len() - 1).then_some(())
        });
    }
}

impl Cluster {
    /// Creates hosts with these names, without starting any processes.
    pub fn new(names: &[&str]) -> Self {
        // The harness removes this directory along with the test's room.
        let dir = tempfile::tempdir().expect("cannot create a directory").keep();
        let path = dir.join("layout.yaml");
        fs::write(&path, layout(names, &addresses(names))).expect("cannot write the layout");
        let hosts = names.iter().map(|name| Host::of_cluster(name, &path, None));
        Self {
            hosts: hosts.collect(),
            layout: path,
        }
    }

    /// Like `new`, but gives each host a key, so that other programs cannot connect.
    pub fn with_keys(names: &[&str]) -> Self {
        let cluster = Self::new(names);
        let mut text = fs::read_to_string(&cluster.layout).expect("cannot read the layout");
        text = text.replace("insecure: true\n", "");
        for (name, host) in names.iter().zip(&cluster.hosts) {
            let key = host.zhit(&["keygen"]).run().code(0).text();
            text = text.replace(
                &format!("  {name}: {{"),
                &format!("  {name}: {{key: {}, ", key.trim_end()),
            );
        }
        fs::write(&cluster.layout, text).expect("cannot write the layout");
        cluster
    }

    /// Shortens the silence limit to 300 ms and the patience to 1 s. Call this before starting any process, and only if
    /// the test waits for one of them to expire.
    pub fn with_short_silence(self) -> Self {
        let text = fs::read_to_string(&self.layout).expect("cannot read the layout");
        fs::write(&self.layout, text.replace(LONG_TIMING, SHORT_TIMING)).expect("cannot write the layout");
        self
    }

    /// Switches to zhit's default timing. With the tests' short interval, a client gives up quickly on a slot that is
    /// slow to react to a deadline, and turns to another host if its own broker is starved of CPU time.
    pub fn with_default_timing(self) -> Self {
        let text = fs::read_to_string(&self.layout).expect("cannot read the layout");
        fs::write(&self.layout, text.replace(LONG_TIMING, "")).expect("cannot write the layout");
        self
    }

    pub fn wait_until_connected(&self) {
        wait_until_connected(&self.hosts);
    }

    pub fn stop(self) {
        self.hosts.into_iter().for_each(Host::stop);
    }
}
