//! Finds out what another process's socket is connected to.

use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::RawFd;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::UnixStream;
use std::path::Path;

use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};

/// A phrase such as "connected to 10.0.0.1:443". `target` is the descriptor's link in `/proc`. `None`: it is not a
/// socket, or has no address.
pub fn describe(pid: u32, number: RawFd, target: &Path) -> Option<String> {
    let inode = target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?;
    let in_table = |name| {
        let table = fs::read_to_string(format!("/proc/{pid}/net/{name}")).ok()?;
        table.lines().find_map(|row| describe_row(row, inode))
    };
    let found = ["tcp", "tcp6", "udp", "udp6"].into_iter().find_map(in_table);
    found.or_else(|| describe_unix(pid, number))
}

fn describe_row(row: &str, inode: &str) -> Option<String> {
    let columns: Vec<_> = row.split_whitespace().collect();
    if *columns.get(9)? != inode {
        return None;
    }
    let (own, peer) = (address(columns[1])?, address(columns[2])?);
    Some(if peer.port() == 0 {
        format!("bound to {own}")
    } else {
        format!("connected to {peer}")
    })
}

/// The kernel prints an address as 32-bit words in native byte order.
fn address(column: &str) -> Option<SocketAddr> {
    let (host, port) = column.split_once(':')?;
    let mut bytes = Vec::new();
    for start in (0..host.len()).step_by(8) {
        bytes.extend(u32::from_str_radix(host.get(start..start + 8)?, 16).ok()?.to_ne_bytes());
    }
    let host = match <[u8; 4]>::try_from(bytes) {
        Ok(short) => IpAddr::from(short),
        Err(long) => IpAddr::from(<[u8; 16]>::try_from(long).ok()?),
    };
    Some(SocketAddr::new(
        host.to_canonical(),
        u16::from_str_radix(port, 16).ok()?,
    ))
}

/// `/proc` does not list the peers of Unix sockets, so this borrows the descriptor. A container may forbid that.
fn describe_unix(pid: u32, number: RawFd) -> Option<String> {
    let process = pidfd_open(Pid::from_raw(pid.try_into().ok()?)?, PidfdFlags::empty()).ok()?;
    let socket = UnixStream::from(pidfd_getfd(process, number, PidfdGetfdFlags::empty()).ok()?);
    let (verb, address) = match socket.peer_addr() {
        Ok(peer) => ("connected", peer),
        Err(_) => ("bound", socket.local_addr().ok()?),
    };
    match (address.as_pathname(), address.as_abstract_name()) {
        (Some(path), _) => Some(format!("{verb} to {}", path.display())),
        (_, Some(name)) => Some(format!("{verb} to @{}", name.escape_ascii())),
        _ => socket.peer_addr().ok().map(|_| "one end of a socket pair".to_owned()),
    }
}
