//! Chooses the *relay*: the broker through which a command reaches the cluster. Pure.
//!
//! A command prefers its own host's broker. Without one, it dials the hosts that the user named, and then the others.
//! If the host that it dials does not accept the connection promptly, it makes a plain TCP *connection attempt* to all
//! hosts at once, so that it need not wait for dead hosts one after another.

mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub use self::watch::{Presence, RelayStep, RelayWatch};
use crate::protocol::Moment;

/// How long a host has to accept the connection before the others are tried. Within a continent, a round trip is
/// shorter.
pub const HEAD_START: Duration = Duration::from_millis(150);

/// How long the result of a connection attempt is trusted. A command that keeps waiting then tries again, because the
/// host may have started.
const RESULT_LIFETIME: Duration = Duration::from_secs(2);

/// The other hosts in name order, starting after this one, so that hosts do not all fall back to the same one.
pub fn hosts_in_turn<'a, T>(own_host: &str, others: &'a BTreeMap<String, T>) -> impl Iterator<Item = &'a String> {
    let later = others.keys().filter(move |host| host.as_str() > own_host);
    let earlier = others.keys().filter(move |host| host.as_str() < own_host);
    later.chain(earlier)
}

#[derive(Clone, Copy, Debug)]
enum ConnectionAttempt {
    Running,
    Finished { at: Moment, accepts: bool },
}

/// The order in which a command tries the other hosts, and what its connection attempts have found.
#[derive(Clone, Debug)]
pub struct RelayChoice {
    own_host: String,
    named: BTreeSet<String>,
    /// The hosts that the command has left in this round.
    tried: BTreeSet<String>,
    attempts: BTreeMap<String, ConnectionAttempt>,
}

impl RelayChoice {
    /// The choice of a command that runs on this host.
    pub fn new(own_host: &str) -> Self {
        Self {
            own_host: own_host.to_owned(),
            named: BTreeSet::new(),
            tried: BTreeSet::new(),
            attempts: BTreeMap::new(),
        }
    }

    /// Sets the hosts that the user named, which are tried first.
    pub fn prefer(&mut self, named: impl IntoIterator<Item = String>) {
        self.named = named.into_iter().collect();
    }

    /// Returns to the usual order. Call this when a host refuses the command's key, because the other named hosts may
    /// not know it either.
    pub fn stop_preferring(&mut self) {
        self.named.clear();
    }

    /// Makes [`next`](Self::next) offer every host again.
    pub fn begin_round(&mut self) {
        self.tried.clear();
    }

    fn in_order<'a, T>(&self, others: &'a BTreeMap<String, T>) -> Vec<&'a String> {
        let mut hosts: Vec<&String> = hosts_in_turn(&self.own_host, others).collect();
        hosts.sort_by_key(|host| !self.named.contains(*host));
        hosts
    }

    /// Whether this host accepts connections; `None` without a recent result.
    fn accepts(&self, now: Moment, host: &str) -> Option<bool> {
        match self.attempts.get(host)? {
            ConnectionAttempt::Finished { at, accepts } if now.since(*at) < RESULT_LIFETIME => Some(*accepts),
            _ => None,
        }
    }

    /// Returns up to `room` hosts to try now. Call this while the dialled host has not accepted the connection, which
    /// was begun at `dialled_at`.
    pub fn begin_attempts<T>(
        &mut self,
        now: Moment,
        dialled_at: Moment,
        others: &BTreeMap<String, T>,
        room: usize,
    ) -> Vec<String> {
        if now.since(dialled_at) < HEAD_START || others.len() < 2 {
            return Vec::new();
        }
        let mut due = Vec::new();
        for host in self.in_order(others) {
            match self.attempts.get(host) {
                None => due.push((Moment::ZERO, host)),
                Some(ConnectionAttempt::Finished { at, .. }) if now.since(*at) >= RESULT_LIFETIME => {
                    due.push((*at, host));
                }
                Some(_) => {}
            }
        }
        // In a large cluster, the first results expire before the last hosts have had their turn.
        due.sort_by_key(|(tried_at, _)| *tried_at);
        let hosts: Vec<String> = due.into_iter().take(room).map(|(_, host)| host.clone()).collect();
        self.attempts
            .extend(hosts.iter().map(|host| (host.clone(), ConnectionAttempt::Running)));
        hosts
    }

    /// Records whether a host accepted the connection in time.
    pub fn on_attempt(&mut self, now: Moment, host: String, accepts: bool) {
        self.attempts
            .insert(host, ConnectionAttempt::Finished { at: now, accepts });
    }

    /// Forgets the running connection attempts, because the command has found a relay.
    pub fn cancel_attempts(&mut self) {
        self.attempts
            .retain(|_, attempt| !matches!(attempt, ConnectionAttempt::Running));
    }

    /// Whether this host is down although another one is up. If all are down, the dialled host is as good as any to
    /// wait for.
    pub fn should_skip(&self, now: Moment, host: &str) -> bool {
        self.accepts(now, host) == Some(false)
            && self.attempts.keys().any(|other| self.accepts(now, other) == Some(true))
    }

    /// The host to dial after `current`: the first one not yet tried in this round that is known to be up, or else the
    /// first that may be. `None` stands for the own host, which begins each round.
    pub fn next<'a, T>(
        &mut self,
        now: Moment,
        current: Option<&str>,
        others: &'a BTreeMap<String, T>,
    ) -> Option<&'a String> {
        match current {
            None => self.begin_round(),
            Some(current) => _ = self.tried.insert(current.to_owned()),
        }
        let mut rest = self.in_order(others);
        rest.retain(|host| !self.tried.contains(*host));
        let first_with = |result| rest.iter().find(|host| self.accepts(now, host) == result);
        first_with(Some(true)).or_else(|| first_with(None)).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIALLED_AT: Moment = Moment::from_micros(1_000_000);

    /// The other hosts, each with its port.
    fn others() -> BTreeMap<String, u16> {
        ["a", "b", "d", "e"].map(|host| (host.to_owned(), 7420)).into()
    }

    fn round(choice: &RelayChoice, now: Moment) -> String {
        let (others, mut choice) = (others(), choice.clone());
        let first = choice.next(now, None, &others);
        let hosts = std::iter::successors(first, |host| choice.next(now, Some(host), &others));
        hosts.map(String::as_str).collect()
    }

    #[test]
    fn named_hosts_come_first_and_a_prompt_host_causes_no_other_attempt() {
        let mut choice = RelayChoice::new("c");
        assert_eq!(round(&choice, DIALLED_AT), "deab");
        choice.prefer(["b".to_owned()]);
        assert_eq!(round(&choice, DIALLED_AT), "bdea");
        let soon = DIALLED_AT + HEAD_START / 2;
        assert_eq!(choice.begin_attempts(soon, DIALLED_AT, &others(), 9), [""; 0]);
    }

    #[test]
    fn a_round_offers_each_host_once_even_if_the_order_changes() {
        let (others, mut choice) = (others(), RelayChoice::new("c"));
        choice.prefer(["e".to_owned()]);
        let named = choice.next(DIALLED_AT, None, &others);
        choice.stop_preferring();
        choice.on_attempt(DIALLED_AT, "b".to_owned(), true);
        let hosts = std::iter::successors(named, |host| choice.next(DIALLED_AT, Some(host), &others));
        assert_eq!(hosts.map(String::as_str).collect::<String>(), "ebda");
    }

    #[test]
    fn dead_hosts_are_skipped_until_their_results_expire() {
        let mut choice = RelayChoice::new("c");
        let now = DIALLED_AT + HEAD_START;
        assert_eq!(choice.begin_attempts(now, DIALLED_AT, &others(), 3), ["d", "e", "a"]);
        choice.on_attempt(now, "d".to_owned(), false);
        assert!(!choice.should_skip(now, "d"), "no host is known to be better");
        choice.on_attempt(now, "a".to_owned(), true);
        assert!(choice.should_skip(now, "d") && !choice.should_skip(now, "e"));
        assert_eq!(round(&choice, now), "aeb");
        let later = now + RESULT_LIFETIME;
        assert_eq!(round(&choice, later), "deab");
        assert_eq!(choice.begin_attempts(later, DIALLED_AT, &others(), 9), ["b", "d", "a"]);
    }
}
