//! Connects to hosts that have several addresses, as browsers do (RFC 8305): the next address is tried after a short
//! delay, or immediately if the previous one failed. The first connection wins.

use std::collections::VecDeque;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::time::Duration;

use rustix::io::Errno;
use rustix::net::sockopt::{set_tcp_nodelay, socket_error};
use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};
use zhit_core::protocol::Moment;
use zhit_core::protocol::limits::CONNECT_TIMEOUT;
use zhit_core::unreachable::UnreachableCause;

use super::{Address, Interest, Poll, Unresolved};
use crate::os::clock;

/// How long to wait for earlier addresses to answer before trying the next one. This is longer than most round trips,
/// but short enough to try two addresses within [`CONNECT_TIMEOUT`].
const NEXT_AFTER: Duration = Duration::from_millis(200);

/// The maximum number of addresses to try for one name.
const ADDRESSES_MAX: usize = 8;

/// Why no address of a host could be reached: the result of each attempt.
#[derive(Debug, thiserror::Error)]
pub enum Unreachable {
    /// The addresses are unknown.
    #[error(transparent)]
    NoAddress(#[from] Unresolved),
    /// Each address, and its error.
    #[error("{}", Attempts(.0))]
    Tried(Vec<(SocketAddr, io::Error)>),
}

/// Shows attempts as `10.0.0.1:80: Connection refused; [fd00::1]:80: no answer within 500ms`.
struct Attempts<'a>(&'a [(SocketAddr, io::Error)]);

impl fmt::Display for Attempts<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, (address, error)) in self.0.iter().enumerate() {
            let separator = if number == 0 { "" } else { "; " };
            write!(f, "{separator}{address}: {}", without_number(error))?;
        }
        Ok(())
    }
}

/// The text of an error without its error number, which means nothing to users.
pub(super) fn without_number(error: &io::Error) -> String {
    let text = error.to_string();
    text.split(" (os error ").next().unwrap_or_default().to_owned()
}

/// Connects to a server by name or address. This is for servers other than zhit; a [`Dealer`](super::Dealer) makes its
/// own connections.
///
/// With a single address, this returns immediately, and the first read or write reports any error. With several, it
/// waits up to `wait_max` for one to accept the connection. On timeout it returns the oldest attempt, which may still
/// succeed.
///
/// The socket is non-blocking.
///
/// # Errors
/// [`Unreachable`] if the name is not resolved yet, or all addresses refuse the connection.
pub fn connect(address: &Address, wait_max: Duration) -> Result<OwnedFd, Unreachable> {
    let addresses = address.addresses()?;
    let is_single = addresses.len() == 1;
    // Shorten the delay so that three addresses are tried even if `wait_max` is short.
    let mut race = Race::new(&addresses, NEXT_AFTER.min(wait_max * 2 / 5));
    let until = clock::now() + if is_single { Duration::ZERO } else { wait_max };
    let connected = race.next_connected(until);
    let oldest = |race: &mut Race| (!race.running.is_empty()).then(|| race.running.swap_remove(0));
    match connected.or_else(|| oldest(&mut race)) {
        Some((_, socket)) => Ok(socket),
        None => Err(Unreachable::Tried(race.failed)),
    }
}

/// The first address to accept a connection, if any does.
pub(super) fn first_to_answer(addresses: &[SocketAddr]) -> Option<SocketAddr> {
    let mut race = Race::new(addresses, NEXT_AFTER);
    let connected = race.next_connected(clock::now() + CONNECT_TIMEOUT);
    connected.map(|(address, _)| address)
}

/// Tries all addresses of a host at the same time. Returns those that accept a connection.
///
/// # Errors
/// [`Unreachable`] if none does within [`CONNECT_TIMEOUT`].
pub fn check(address: &Address) -> Result<Vec<SocketAddr>, Unreachable> {
    let mut race = Race::new(&address.addresses_within(CONNECT_TIMEOUT)?, Duration::ZERO);
    let until = clock::now() + CONNECT_TIMEOUT;
    let mut connected = Vec::new();
    while let Some((address, _)) = race.next_connected(until) {
        connected.push(address);
    }
    if !connected.is_empty() {
        return Ok(connected);
    }
    let timeout = humantime::format_duration(CONNECT_TIMEOUT);
    let silent = race.running.into_iter().map(|(address, _)| address);
    let silent = silent.map(|address| (address, io::Error::other(format!("no answer within {timeout}"))));
    Err(Unreachable::Tried(race.failed.into_iter().chain(silent).collect()))
}

/// Explains why no broker of `host` answers at its address, and what to do. This blocks while it connects again, to
/// learn the system's error.
pub fn explain(host: &str, address: &Address) -> String {
    let cause = match (check(address), address) {
        (Ok(_), _) => UnreachableCause::Silent,
        (Err(Unreachable::NoAddress(unresolved)), _) => unresolved.into(),
        // The message already names the only address, so do not repeat it.
        (Err(Unreachable::Tried(tried)), Address::Ip(_)) => {
            UnreachableCause::NoConnection(tried.first().map(|(_, error)| without_number(error)))
        }
        (Err(error), Address::Name { .. }) => UnreachableCause::NoConnection(Some(error.to_string())),
    };
    cause.explain(host, address)
}

/// Attempts to connect to the addresses of one host.
struct Race {
    waiting: VecDeque<SocketAddr>,
    /// The oldest attempt is first.
    running: Vec<(SocketAddr, OwnedFd)>,
    failed: Vec<(SocketAddr, io::Error)>,
    /// Pause between two attempts.
    pause: Duration,
    next_at: Moment,
}

impl Race {
    fn new(addresses: &[SocketAddr], pause: Duration) -> Self {
        Self {
            waiting: in_turn(addresses),
            running: Vec::new(),
            failed: Vec::new(),
            pause,
            next_at: Moment::ZERO,
        }
    }

    /// Starts the attempts that are due and waits for the next connection. Returns `None` if all have failed or time
    /// runs out.
    fn next_connected(&mut self, until: Moment) -> Option<(SocketAddr, OwnedFd)> {
        loop {
            let now = clock::now();
            while (now >= self.next_at || self.running.is_empty())
                && let Some(address) = self.waiting.pop_front()
            {
                self.next_at = now + self.pause;
                match begin(address) {
                    Ok(socket) => self.running.push((address, socket)),
                    Err(errno) => self.fail(address, errno),
                }
            }
            if self.running.is_empty() || now >= until {
                return None;
            }
            let wake_at = if self.waiting.is_empty() {
                until
            } else {
                until.min(self.next_at)
            };
            let mut poll = Poll::new();
            let sockets = self.running.iter();
            let keys: Vec<_> = sockets.map(|(_, socket)| poll.fd(socket, Interest::WRITE)).collect();
            // The poll fails only if its arguments are wrong.
            let ready = poll.wait(Some(wake_at.since(now))).ok()?;
            let ended = keys.iter().position(|key| ready.writable(*key) || ready.failed(*key));
            if let Some(at) = ended {
                let (address, socket) = self.running.remove(at);
                match socket_error(&socket).and_then(|error| error) {
                    Ok(()) => return Some((address, socket)),
                    Err(errno) => self.fail(address, errno),
                }
            }
        }
    }

    /// Records a failure and makes the next attempt due immediately.
    fn fail(&mut self, address: SocketAddr, errno: Errno) {
        self.failed.push((address, errno.into()));
        self.next_at = Moment::ZERO;
    }
}

/// Starts a non-blocking connect.
pub(super) fn begin(address: SocketAddr) -> Result<OwnedFd, Errno> {
    let family = if address.is_ipv4() {
        AddressFamily::INET
    } else {
        AddressFamily::INET6
    };
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = socket_with(family, SocketType::STREAM, flags, None)?;
    set_tcp_nodelay(&socket, true)?;
    match rustix::net::connect(&socket, &address) {
        Ok(()) | Err(Errno::INPROGRESS) => Ok(socket),
        Err(errno) => Err(errno),
    }
}

/// Orders the addresses for connecting: keeps the name server's order, but alternates between IPv6 and IPv4.
pub(super) fn in_turn(addresses: &[SocketAddr]) -> VecDeque<SocketAddr> {
    let Some(first) = addresses.first() else {
        return VecDeque::new();
    };
    let (mut one, mut other): (VecDeque<_>, VecDeque<_>) = addresses
        .iter()
        .copied()
        .partition(|address| address.is_ipv4() == first.is_ipv4());
    let mut all = VecDeque::new();
    while all.len() < ADDRESSES_MAX
        && let Some(address) = one.pop_front().or_else(|| other.pop_front())
    {
        all.push_back(address);
        std::mem::swap(&mut one, &mut other);
    }
    all
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;
    use crate::net::tests::{silent_host, unused_address};

    fn addresses(texts: &[&str]) -> Vec<SocketAddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn the_families_take_turns() {
        let all = addresses(&["[fd00::1]:7", "[fd00::2]:7", "[fd00::3]:7", "10.0.0.1:7"]);
        let expected = addresses(&["[fd00::1]:7", "10.0.0.1:7", "[fd00::2]:7", "[fd00::3]:7"]);
        assert_eq!(in_turn(&all), expected);
        assert_eq!(in_turn(&[]), VecDeque::new());
    }

    #[test]
    fn the_address_that_answers_is_found_behind_silent_and_refusing_ones() {
        let (silent, _waiting) = silent_host();
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let all = [
            silent.local_addr().unwrap(),
            unused_address(),
            server.local_addr().unwrap(),
        ];
        assert_eq!(first_to_answer(&all), Some(all[2]));
    }

    #[test]
    fn an_error_names_each_attempt() {
        let (silent, _waiting) = silent_host();
        let (silent, refusing) = (silent.local_addr().unwrap(), unused_address());
        assert_eq!(first_to_answer(&[silent, refusing]), None);
        for address in [silent, refusing] {
            let error = check(&address.into()).unwrap_err().to_string();
            let why = if address == silent {
                "no answer within 500ms"
            } else {
                "Connection refused"
            };
            assert!(error.starts_with(&format!("{address}: {why}")), "{error}");
        }
        let both = Unreachable::Tried(vec![
            (silent, Errno::HOSTUNREACH.into()),
            (refusing, Errno::ACCESS.into()),
        ]);
        assert_eq!(both.to_string().matches("; ").count(), 1, "{both}");
    }
}
