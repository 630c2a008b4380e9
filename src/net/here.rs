//! Chooses the addresses at which this machine listens for other hosts.
//!
//! The layout contains the address that other hosts use, which may not be a local one: Debian's `/etc/hosts` maps the
//! machine's own name to 127.0.1.1, and behind a NAT no interface has the public address. With keys, the socket then
//! listens on every address. Without keys, that would admit more machines than the layout allows.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketType, socket};

use super::{Address, Remote, Unresolved};

/// An arbitrary port for route lookups. Nothing is sent to it.
const ANY_PORT: u16 = 9;

/// Where to listen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenAddresses {
    /// The addresses. An unspecified address means all of them.
    pub addresses: Vec<SocketAddr>,
    /// Why other machines cannot connect to these addresses, and how to fix that.
    pub trouble: Option<String>,
}

/// Whether this machine has that address.
///
/// Binding a socket proves nothing, because `ip_nonlocal_bind` allows any address, so this asks the kernel for a route
/// instead. IPv4 has no route from another machine's address, and IPv6 picks the address itself as the source if it
/// can.
///
/// # Errors
/// If no file descriptor is free for the check.
pub fn is_own(address: IpAddr) -> io::Result<bool> {
    let source = if address.is_ipv4() {
        address
    } else {
        Ipv6Addr::UNSPECIFIED.into()
    };
    let route = UdpSocket::bind((source, 0)).and_then(|socket| {
        socket.connect((address, ANY_PORT))?;
        socket.local_addr()
    });
    match route {
        Ok(source) => Ok(source.ip() == address),
        Err(error) if error.raw_os_error().is_some_and(is_exhausted) => Err(error),
        // There is no such address, or no route to it.
        Err(_) => Ok(false),
    }
}

/// The address to listen on. `[::]` means all addresses, even if the kernel lacks IPv6.
pub fn usable(address: SocketAddr) -> SocketAddr {
    let lacks_ipv6 =
        || socket(AddressFamily::INET6, SocketType::DGRAM, None).is_err_and(|errno| errno == Errno::AFNOSUPPORT);
    if address.ip() == Ipv6Addr::UNSPECIFIED && lacks_ipv6() {
        (Ipv4Addr::UNSPECIFIED, address.port()).into()
    } else {
        address
    }
}

/// Whether the error was caused by a lack of resources, in which case it says nothing about the address.
fn is_exhausted(errno: i32) -> bool {
    [Errno::MFILE, Errno::NFILE, Errno::NOBUFS, Errno::NOMEM].contains(&Errno::from_raw_os_error(errno))
}

impl Remote {
    /// The addresses on which this machine must listen in order to act as this host.
    ///
    /// # Errors
    /// Why the addresses cannot be determined, and what to do.
    pub fn places(&self) -> Result<ListenAddresses, String> {
        // If the check fails, assume that the address is local; trying to listen on it will settle the question.
        self.places_among(self.address.addresses(), |ip| is_own(ip).unwrap_or(true))
    }

    fn places_among(
        &self,
        found: Result<Vec<SocketAddr>, Unresolved>,
        is_own: impl Fn(IpAddr) -> bool,
    ) -> Result<ListenAddresses, String> {
        let address = &self.address;
        let at = |addresses| ListenAddresses {
            addresses,
            trouble: None,
        };
        let own = found.as_ref().map_or_else(
            |_| Vec::new(),
            |found| found.iter().copied().filter(|address| is_own(address.ip())).collect(),
        );
        let is_reachable = |own: &SocketAddr| !own.ip().is_loopback() || address.is_loopback();
        if own.iter().any(is_reachable) {
            return Ok(at(own));
        }
        if !self.keys.is_empty() && found != Err(Unresolved::Pending) {
            return Ok(at(vec![(Ipv6Addr::UNSPECIFIED, address.port()).into()]));
        }
        let found = found.map_err(|why| {
            format!(
                "cannot find the address of {address}: {why}; correct the name in the layout, or check the name server"
            )
        })?;
        let texts: Vec<String> = found.iter().map(|found| found.ip().to_string()).collect();
        let texts = texts.join(" and ");
        match address {
            // The address may be assigned later. Until then, trying to listen on it reports the error.
            Address::Ip(address) => Ok(at(vec![*address])),
            Address::Name { host, .. } if own.is_empty() => Err(format!(
                "cannot listen for {host}: its address {texts} does not belong to this machine; put this machine's \
                 IP address in the layout, or give each host a key (zhit keygen)"
            )),
            Address::Name { host, .. } => Ok(ListenAddresses {
                trouble: Some(format!(
                    "other machines cannot connect: on this machine, {host} resolves to {texts} (see /etc/hosts); put this \
                     host's IP address in the layout, or give each host a key (zhit keygen)"
                )),
                ..at(own)
            }),
        }
    }
}

impl Address {
    /// Whether this is a loopback address or name, which only processes on the same machine can use.
    pub fn is_loopback(&self) -> bool {
        match self {
            Self::Ip(address) => address.ip().is_loopback(),
            Self::Name { host, .. } => host == "localhost" || host.ends_with(".localhost"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::KeyPair;

    /// Where a machine with the address 10.0.0.2 listens, as text.
    fn places(address: &str, resolved: &[&str], has_key: bool) -> Result<(String, bool), String> {
        let (host, port) = address.rsplit_once(':').unwrap();
        let named = || Address::Name {
            host: host.to_owned(),
            port: port.parse().unwrap(),
        };
        let key = has_key.then(|| KeyPair::generate().unwrap().public());
        let remote = Remote {
            address: address.parse().map_or_else(|_| named(), Address::Ip),
            keys: key.into_iter().collect(),
        };
        let found = resolved.iter().map(|ip| SocketAddr::new(ip.parse().unwrap(), 7420));
        let unknown = Unresolved::Failed("unknown name".to_owned());
        let found = if resolved.is_empty() {
            Err(unknown)
        } else {
            Ok(found.collect())
        };
        let is_own = |ip: IpAddr| ip.is_loopback() || ["10.0.0.2", "fd00::2"].contains(&&*ip.to_string());
        let places = remote.places_among(found, is_own)?;
        let texts: Vec<String> = places.addresses.iter().map(SocketAddr::to_string).collect();
        Ok((texts.join(" "), places.trouble.is_none()))
    }

    #[test]
    fn a_host_listens_where_others_connect() {
        let (own, all) = ("10.0.0.2:7420", "[::]:7420");
        for (address, resolved, has_key, expected) in [
            (own, &["10.0.0.2"][..], false, own),
            ("beta:7420", &["10.0.0.2"], false, own),
            (
                "beta:7420",
                &["fd00::2", "10.0.0.2"],
                false,
                "[fd00::2]:7420 10.0.0.2:7420",
            ),
            ("beta:7420", &["10.0.0.2", "10.0.0.3"], true, own),
            // Debian's /etc/hosts, a name server that does not answer, and a public address behind a NAT.
            ("beta:7420", &["127.0.1.1"], true, all),
            ("beta:7420", &[], true, all),
            ("203.0.113.5:7420", &["203.0.113.5"], true, all),
            // Several hosts on one machine.
            ("127.0.0.7:7420", &["127.0.0.7"], true, "127.0.0.7:7420"),
            ("localhost:7420", &["127.0.0.1"], false, "127.0.0.1:7420"),
            // The address may be assigned later.
            ("10.0.0.9:7420", &["10.0.0.9"], false, "10.0.0.9:7420"),
        ] {
            assert_eq!(
                places(address, resolved, has_key),
                Ok((expected.to_owned(), true)),
                "{address}"
            );
        }
    }

    #[test]
    fn without_keys_a_host_never_listens_at_more_addresses_than_the_layout_says() {
        assert_eq!(
            places("beta:7420", &["127.0.1.1"], false),
            Ok(("127.0.1.1:7420".to_owned(), false))
        );
        let why = places("beta:7420", &["203.0.113.5"], false).unwrap_err();
        assert!(
            why.contains(
                "its address 203.0.113.5 does not belong to this machine; put this machine's IP address in the layout"
            ),
            "{why}"
        );
        let why = places("beta:7420", &[], false).unwrap_err();
        assert!(why.contains("unknown name"), "{why}");
    }
}
