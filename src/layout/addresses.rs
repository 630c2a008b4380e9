//! Addresses and ports in layouts and options.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::ops::RangeInclusive;

use zhit_core::protocol::ids::is_name;
use zhit_core::protocol::limits::SOCKET_PATH_BYTES_MAX;
use zhit_core::text::quoted;

use super::commands::check_plain_path;
use super::handler::ServerAddress;
use super::kind::Kind;
use crate::net::Address;

/// Ports that the kernel assigns automatically (ip(7), `ip_local_port_range`), so another program may be using them.
const EPHEMERAL_PORTS: RangeInclusive<u16> = 32_768..=60_999;

/// The maximum length of a domain name, and of one label in it (RFC 1035).
const DNS_BYTES_MAX: usize = 253;
const DNS_PART_BYTES_MAX: usize = 63;

/// Scheme of a URL that names a host and a port, and nothing else.
const TCP: &str = "tcp";

/// Strips `tcp://` and trailing slashes from an address. Any other scheme is an error.
fn without_scheme(text: &str) -> Result<&str, String> {
    let is_scheme = |(scheme, _): &(&str, &str)| scheme.bytes().all(|byte| byte.is_ascii_alphanumeric());
    let Some((scheme, rest)) = text.split_once("://").filter(is_scheme) else {
        return Ok(text.trim_end_matches('/'));
    };
    if scheme.eq_ignore_ascii_case(TCP) {
        return Ok(rest.trim_end_matches('/'));
    }
    // The message does not repeat the URL, which may contain a password.
    let host = rest.split(['/', '?']).next().unwrap_or(rest);
    let host = host.rsplit('@').next().unwrap_or(host);
    let port = if host.contains(':') { "" } else { ":PORT" };
    let address = quoted(&format!("{host}{port}"));
    Err(format!("this is a URL: write only host and port, {address}"))
}

/// The address of a host, with its port.
impl Kind for Address {
    type Value = Self;
    const EXPECTED: &'static str = "an address with a port, such as 10.0.0.1:7420 or db.example.com:7420";

    fn parse(text: &str) -> Result<Self, String> {
        let text = without_scheme(text)?;
        if let Ok(address) = text.parse::<SocketAddr>() {
            if address.ip().is_unspecified() {
                return Err(format!(
                    "{} stands for all addresses of a machine: write the address that other hosts use",
                    address.ip()
                ));
            }
            return port(address.port()).map(|_| address.into());
        }
        let invalid = || match text.parse::<IpAddr>() {
            Ok(IpAddr::V6(_)) => match ipv6_and_port(text) {
                // The port may have been read as the last part of the address.
                Some((ip, port)) => format!("the port is ambiguous: write \"[{ip}]:{port}\", with the quotes"),
                None => format!("the port is missing: write \"[{text}]:7420\", with the quotes"),
            },
            Ok(_) => format!("the port is missing: write {text}:7420"),
            Err(_) => format!(
                "invalid address {}: write host and port, such as 10.0.0.1:7420, \"[fd00::1]:7420\" or db.example.com:7420",
                quoted(text)
            ),
        };
        let (host, number) = text.rsplit_once(':').ok_or_else(invalid)?;
        let is_host = is_name(host) && host.bytes().any(|byte| byte.is_ascii_alphabetic());
        if !is_host {
            return Err(invalid());
        }
        let number = number.parse().map_err(|_| invalid())?;
        port(number).map(|port| Self::Name {
            host: host.to_owned(),
            port,
        })
    }
}

fn port(port: u16) -> Result<u16, String> {
    let (first, last) = (EPHEMERAL_PORTS.start(), EPHEMERAL_PORTS.end());
    if port == 0 {
        return Err(format!("invalid port 0: choose one below {first}, such as 7420"));
    }
    if EPHEMERAL_PORTS.contains(&port) {
        return Err(format!(
            "the kernel assigns the ports {first} to {last} to other programs: choose one below {first} instead of {port}, such as 7420"
        ));
    }
    Ok(port)
}

/// The name of SRV records.
#[derive(Debug)]
pub(super) struct SrvName;

impl Kind for SrvName {
    type Value = String;
    const EXPECTED: &'static str = "the name of SRV records, such as _zhit._tcp.zhit";
    fn parse(text: &str) -> Result<String, String> {
        if let Some((name, port)) = text.rsplit_once(':')
            && port.parse::<u16>().is_ok()
        {
            return Err(format!(
                "SRV records supply the port of each host: write only {}",
                quoted(name)
            ));
        }
        let mut parts = text.trim_suffix('.').split('.');
        let is_part = |part: &str| part.len() <= DNS_PART_BYTES_MAX && is_name(part) && text.len() <= DNS_BYTES_MAX;
        if parts.all(is_part) {
            return Ok(text.to_owned());
        }
        Err(format!("invalid name {}: write {}", quoted(text), Self::EXPECTED))
    }
}

/// A range of ports.
impl Kind for RangeInclusive<u16> {
    type Value = Self;
    const EXPECTED: &'static str = "a range of ports, such as 7430-7499";
    fn parse(text: &str) -> Result<Self, String> {
        let invalid = || {
            format!(
                "invalid port range {}: write the first and the last, such as 7430-7499",
                quoted(text)
            )
        };
        // Word processors replace the hyphen with a dash.
        let (first, last) = text.split_once(['-', '\u{2013}']).ok_or_else(invalid)?;
        let number = |text: &str| text.trim().parse::<u16>().map_err(|_| invalid());
        let (first, last) = (number(first)?, number(last)?);
        if first > last {
            return Err(format!("write the lower port first: {last}-{first}"));
        }
        port(first)?;
        port(last)?;
        if first < *EPHEMERAL_PORTS.start() && last > *EPHEMERAL_PORTS.end() {
            port(*EPHEMERAL_PORTS.start())?;
        }
        Ok(first..=last)
    }
}

/// The address of a server that is already running. Text that contains a slash is a socket path.
impl Kind for ServerAddress {
    type Value = Self;
    const EXPECTED: &'static str = "the path of a socket, or HOST:PORT";

    fn parse(text: &str) -> Result<Self, String> {
        let invalid = || {
            format!(
                "invalid address {}: write the path of the server's socket, such as /run/app.sock, or HOST:PORT",
                quoted(text)
            )
        };
        if let Some(path) = text.strip_prefix("unix:") {
            let path = path.trim_prefix("//");
            return Err(format!("write only the path of the socket: {}", quoted(path)));
        }
        let plain = without_scheme(text)?;
        if plain.contains('/') {
            check_plain_path(plain)?;
            if plain.len() > SOCKET_PATH_BYTES_MAX {
                return Err(format!(
                    "the path {} is {} bytes long, but Linux allows {SOCKET_PATH_BYTES_MAX} for a socket: choose a shorter path",
                    quoted(plain),
                    plain.len()
                ));
            }
            return Ok(Self::Path(plain.into()));
        }
        let (host, port) = plain.rsplit_once(':').ok_or_else(invalid)?;
        let port = port.parse().ok().filter(|port| *port > 0).ok_or_else(invalid)?;
        if let Ok(address) = plain.parse() {
            return Ok(Self::Tcp(Address::Ip(address)));
        }
        if let Ok(address) = host.parse::<Ipv6Addr>() {
            return Ok(Self::Tcp(Address::Ip((address, port).into())));
        }
        let is_host = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
        if host.is_empty() || !host.bytes().all(is_host) {
            return Err(invalid());
        }
        let host = host.to_owned();
        Ok(Self::Tcp(Address::Name { host, port }))
    }

    /// In a stored layout, any text with a slash is a path, even `http://localhost:80`, and a host name may contain any
    /// character.
    fn stored(text: &str) -> Option<Self> {
        if text.contains('/') {
            return Some(Self::Path(text.into()));
        }
        let (host, port) = text.rsplit_once(':').filter(|(host, _)| !host.is_empty())?;
        let port = port.parse().ok().filter(|port| *port > 0)?;
        let host = host.to_owned();
        Some(Self::Tcp(Address::Name { host, port }))
    }
}

/// Splits an IPv6 address without brackets whose last part looks like a port: four digits.
fn ipv6_and_port(text: &str) -> Option<(&str, u16)> {
    let (ip, port) = text
        .rsplit_once(':')
        .filter(|(ip, port)| port.len() == 4 && ip.parse::<Ipv6Addr>().is_ok())?;
    Some((ip, port.parse().ok()?))
}
