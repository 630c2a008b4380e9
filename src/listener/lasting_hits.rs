//! Counts the lasting Hits ("sessions" in the manual) of guests that have a limit (`hits`).
//! A lasting Hit occupies its slot even while no client is connected.

use std::collections::HashMap;
use std::time::Duration;

use zhit_core::protocol::{HitKey, Moment};
use zhit_core::session::Session;

use super::brokers::SharedBrokers;
use super::guest::{Guest, HitCountGuard};

#[derive(Debug)]
struct LastingHit {
    guest: HitCountGuard,
    /// The host of its slot, or `None` for this host.
    host: Option<String>,
    ttl: Duration,
    /// When a query was last sent successfully to that host's broker.
    asked_at: Moment,
}

/// The sessions that guests have opened through this listener. Each is tracked until its broker reports that it has
/// ended.
#[derive(Debug, Default)]
pub(super) struct LastingHits(HashMap<HitKey, LastingHit>);

impl LastingHits {
    /// Counts a session that has received its slot.
    pub(super) fn add(&mut self, now: Moment, session: &Session, guest: HitCountGuard) {
        let lasting = LastingHit {
            guest,
            host: session.host().map(str::to_owned),
            ttl: session.config.ttl,
            asked_at: now,
        };
        self.0.insert(session.key(), lasting);
    }

    /// Notes the ttl of a resumed session, which may have changed.
    pub(super) fn on_resumed(&mut self, session: &Session) {
        if let Some(lasting) = self.0.get_mut(&session.key()) {
            lasting.ttl = session.config.ttl;
        }
    }

    /// Whether this session already counts against this guest.
    pub(super) fn is_of(&self, hit: HitKey, guest: &Guest) -> bool {
        self.0.get(&hit).is_some_and(|lasting| lasting.guest.is_of(guest))
    }

    /// Handles a broker's report that a Hit has ended, and returns whether the Hit was counted. Only reports from the
    /// session's own host are trusted, because a client could present the key to another host, which does not know the
    /// session.
    pub(super) fn end(&mut self, hit: HitKey, host: Option<&str>) -> bool {
        let is_its_host = self.0.get(&hit).is_some_and(|lasting| lasting.host.as_deref() == host);
        is_its_host && self.0.remove(&hit).is_some()
    }

    /// Asks the brokers which sessions have ended. Forgets the sessions of a host that has been unreachable for their
    /// ttl, and returns whether there were any.
    pub(super) fn ask_about_all(&mut self, now: Moment, brokers: &mut SharedBrokers<'_>) -> bool {
        let before = self.0.len();
        self.0.retain(|hit, lasting| {
            if brokers.ask_about(*hit, lasting.host.as_deref()) {
                lasting.asked_at = now;
            }
            now.since(lasting.asked_at) < lasting.ttl
        });
        self.0.len() < before
    }

    pub(super) fn has_any_on(&self, host: &str) -> bool {
        self.0.values().any(|lasting| lasting.host.as_deref() == Some(host))
    }
}

#[cfg(test)]
mod tests {
    use zhit_core::session::Config;

    use super::*;

    #[test]
    fn only_the_host_of_a_session_can_report_its_end() {
        let (key, mut lasting_hits) = (HitKey::from_bytes([7; 16]), LastingHits::default());
        let session = Session::open(Moment::ZERO, key, Config::default());
        lasting_hits.add(Moment::ZERO, &session, Guest::default().count());
        assert_eq!(
            [Some("beta"), None, None].map(|host| lasting_hits.end(key, host)),
            [false, true, false]
        );
    }
}
