//! Detects hosts that receive small packets but not large ones.
//!
//! This happens when a link on the path has a smaller MTU than this machine, and a firewall drops the ICMP messages
//! that report it. Hosts can then connect and greet each other, but a large request never arrives. The kernel keeps
//! retransmitting it, which shows up in its table of connections. The table looks the same just after an outage, so a
//! large packet on a new connection decides.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream};

use zhit_core::protocol::limits::CONNECT_TIMEOUT;

use super::Address;

/// A ZMTP greeting with an unknown security mechanism. A broker hangs up as soon as it has read this.
const PROBE_GREETING: &[u8] = b"\xff\0\0\0\0\0\0\0\0\x7f\x03\0MTU";

/// The greeting is padded to this size, so that it travels in a full packet, even with jumbo frames.
const PROBE_BYTES: usize = 10_000;

/// The lists of TCP connections, for IPv4 and IPv6.
const CONNECTIONS: [&str; 2] = ["/proc/net/tcp", "/proc/net/tcp6"];

/// Packets count as lost after this many consecutive retransmissions, which take more than a second.
const REPETITIONS_MIN: u32 = 3;

/// Any network link can carry a packet of this size, so a smaller amount of unacknowledged data does not indicate an
/// MTU problem.
const BYTES_MIN: u32 = 1220;

/// The value of the timer column while a retransmission is pending.
const SENDS_AGAIN: &str = "01";

/// The addresses of hosts that do not acknowledge large packets. Empty if the kernel's tables cannot be read.
pub(super) fn stuck_addresses() -> BTreeSet<IpAddr> {
    let lists = CONNECTIONS.iter().filter_map(|path| fs::read_to_string(path).ok());
    lists.flat_map(|list| stuck_peers(&list)).collect()
}

/// Whether large packets to this host are lost even though it accepts new connections.
pub(super) fn loses_large_packets(stuck: &BTreeSet<IpAddr>, address: &Address) -> bool {
    if stuck.is_empty() {
        return false;
    }
    let Ok(all) = address.addresses() else { return false };
    // If the new connection fails, too, the host or its network is down.
    let mut suspects = all.iter().filter(|found| stuck.contains(&found.ip()));
    suspects.any(|found| misses_probe(found).unwrap_or(false))
}

/// Whether the broker at this address sends its own greeting, but never reacts to a large one.
fn misses_probe(address: &SocketAddr) -> io::Result<bool> {
    let mut stream = TcpStream::connect_timeout(address, CONNECT_TIMEOUT)?;
    stream.set_read_timeout(Some(CONNECT_TIMEOUT))?;
    stream.set_write_timeout(Some(CONNECT_TIMEOUT))?;
    let mut probe = PROBE_GREETING.to_vec();
    probe.resize(PROBE_BYTES, 0);
    stream.write_all(&probe)?;
    let mut answer = Vec::new();
    match stream.take(PROBE_BYTES as u64).read_to_end(&mut answer) {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(!answer.is_empty()),
        result => result.map(|_| false),
    }
}

/// What to tell the user if large packets to `host` get lost.
pub(super) fn explain(host: &str) -> String {
    format!(
        "large packets to {host} get lost on the way, and small ones arrive: a link has a smaller MTU than this machine, and a \
         firewall drops the ICMP messages that report it; allow ICMP there, or run this on both hosts: sysctl -w \
         net.ipv4.tcp_mtu_probing=1"
    )
}

/// Finds the peers that are not acknowledging large packets in one of the kernel's connection tables.
fn stuck_peers(list: &str) -> BTreeSet<IpAddr> {
    list.lines().filter_map(stuck_peer).collect()
}

/// Parses a line: number, local and remote address, state, queues, timer, retransmissions.
fn stuck_peer(line: &str) -> Option<IpAddr> {
    let mut columns = line.split_ascii_whitespace().skip(2);
    let (ip, _port) = columns.next()?.split_once(':')?;
    let (unacknowledged, _unread) = columns.nth(1)?.split_once(':')?;
    let (timer, _when) = columns.next()?.split_once(':')?;
    let number = |digits| u32::from_str_radix(digits, 16).ok();
    let is_stuck =
        timer == SENDS_AGAIN && number(unacknowledged)? >= BYTES_MIN && number(columns.next()?)? >= REPETITIONS_MIN;
    if is_stuck { parse_ip(ip) } else { None }
}

/// Parses an address. The kernel prints each group of four bytes as a number in the byte order of the machine.
fn parse_ip(digits: &str) -> Option<IpAddr> {
    let (groups, _) = digits.as_bytes().as_chunks::<8>();
    let number = |group: &[u8; 8]| u32::from_str_radix(str::from_utf8(group).ok()?, 16).ok();
    let bytes: Vec<u8> = groups.iter().filter_map(number).flat_map(u32::to_ne_bytes).collect();
    if let Ok(bytes) = <[u8; 4]>::try_from(&bytes[..]) {
        return Some(Ipv4Addr::from(bytes).into());
    }
    let bytes = <[u8; 16]>::try_from(bytes).ok()?;
    Some(Ipv6Addr::from(bytes).to_canonical())
}

#[cfg(test)]
#[cfg(target_endian = "little")]
mod tests {
    use std::net::TcpListener;
    use std::thread;

    use super::*;

    #[test]
    fn a_broker_that_is_back_after_an_outage_loses_no_packets() {
        let context = zmq::Context::new();
        let broker = context.socket(zmq::ROUTER).unwrap();
        broker.bind("tcp://127.0.0.1:*").unwrap();
        let endpoint = broker.get_last_endpoint().unwrap().unwrap();
        let address: SocketAddr = endpoint.trim_start_matches("tcp://").parse().unwrap();
        assert!(!loses_large_packets(&BTreeSet::from([address.ip()]), &address.into()));
    }

    #[test]
    fn a_host_that_greets_but_never_gets_the_probe_loses_packets() {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = server.local_addr().unwrap();
        thread::spawn(move || {
            for mut stream in server.incoming().flatten() {
                let _ = stream.write_all(&PROBE_GREETING[..10]);
                let _ = io::copy(&mut stream, &mut io::sink());
            }
        });
        // On a busy machine, the greeting may come too late for an attempt.
        assert!((0..20).any(|_| loses_large_packets(&BTreeSet::from([address.ip()]), &address.into())));
    }

    #[test]
    fn a_connection_that_repeats_large_data_is_stuck() {
        let list = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0100090A:1CFC 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 137272 1
   1: 0100090A:DEC0 0300090A:1CFC 01 00000000:00000000 00:00000000 00000000     0        0 137284 1
   2: 0100090A:DECA 0400090A:1CFC 01 00000063:00000000 01:0000009B 00000005     0        0 137284 1
   3: 0100090A:DECB 0500090A:1CFC 01 000080D0:00000000 01:0000002A 00000002     0        0 137212 2
   4: 0100090A:DECC 0200090A:1CFC 04 000080D0:00000000 01:0000009B 00000003     0        0 137212 2
   5: 0000000000000000FFFF00000100090A:DECC 0000000000000000FFFF00000600090A:1CFC 01 000080D0:00000000 01:0000009B 00000003
   6: 000000FD000000000000000001000000:DECC 000000FD000000000000000002000000:1CFC 01 000080D0:00000000 01:0000009B 00000003
";
        let expected = ["10.9.0.2", "10.9.0.6", "fd00::2"].map(|ip| ip.parse().unwrap());
        assert_eq!(stuck_peers(list), BTreeSet::from(expected));
    }
}
