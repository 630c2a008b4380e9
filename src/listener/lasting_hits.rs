//! The lasting Hits ("sessions" in the manual) of guests. A lasting Hit occupies its slot even while no client is
//! connected, so it counts towards its guest's limit (`hits`), and must end if its last user is revoked.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use zhit_core::protocol::{Attach, HitKey, Moment};
use zhit_core::session::Session;

use super::brokers::SharedBrokers;
use super::guest::{Guest, HitCountGuard, Identity};

#[derive(Debug)]
struct LastingHit {
    /// The guest that opened it here, if that has a limit.
    counted: Option<HitCountGuard>,
    /// Its last user through this listener.
    user: Arc<Identity>,
    /// The number of the last client from this listener. Only the slot knows whether another one has followed.
    attach: Attach,
    /// Set if the user had lost its access at the last reload.
    is_revoked: bool,
    /// The host of its slot, or `None` for this host.
    host: Option<String>,
    ttl: Duration,
    /// When a query was last sent successfully to that host's broker.
    asked_at: Moment,
}

/// The sessions that guests have used through this listener. Each is tracked until its broker reports that it has
/// ended.
#[derive(Debug, Default)]
pub(super) struct LastingHits(HashMap<HitKey, LastingHit>);

impl LastingHits {
    /// Records that a guest has opened or resumed a session. An opener's count moves here.
    pub(super) fn on_used(&mut self, now: Moment, session: &Session, guest: &mut HitCountGuard) {
        let Some(user) = guest.guest().identity() else { return };
        let earlier = self.0.remove(&session.key()).and_then(|lasting| lasting.counted);
        let lasting = LastingHit {
            counted: earlier.or_else(|| session.is_opener().then(|| guest.take()).flatten()),
            user,
            attach: session.last_opened().map_or(Attach::FIRST, |opened| opened.attach),
            is_revoked: false,
            host: session.host().map(str::to_owned),
            ttl: session.config.ttl,
            asked_at: now,
        };
        self.0.insert(session.key(), lasting);
    }

    /// Records that a client has attached with this number, but may not use the session.
    pub(super) fn on_refused(&mut self, hit: HitKey, attach: Attach) {
        if let Some(lasting) = self.0.get_mut(&hit)
            && lasting.attach.0.checked_add(1) == Some(attach.0)
        {
            lasting.attach = attach;
        }
    }

    /// Ends the sessions whose last users the layout no longer admits. This is final, so a layout that was merely
    /// saved doesn't do it.
    pub(super) fn on_reload(&mut self, now: Moment, brokers: &mut SharedBrokers<'_>) -> bool {
        for lasting in self.0.values_mut() {
            lasting.is_revoked = lasting.user.is_revoked();
        }
        self.ask_about_all(now, brokers)
    }

    /// Whether this session already counts against this guest.
    pub(super) fn is_of(&self, hit: HitKey, guest: &Guest) -> bool {
        let counted = self.0.get(&hit).and_then(|lasting| lasting.counted.as_ref());
        counted.is_some_and(|counted| counted.is_of(guest))
    }

    /// Handles a broker's report that a Hit has ended, and returns whether the Hit was tracked. Only reports from the
    /// session's own host are trusted, because a client could present the key to another host, which does not know the
    /// session.
    pub(super) fn end(&mut self, hit: HitKey, host: Option<&str>) -> bool {
        let is_its_host = self.0.get(&hit).is_some_and(|lasting| lasting.host.as_deref() == host);
        is_its_host && self.0.remove(&hit).is_some()
    }

    /// Asks the brokers which sessions have ended, and ends the sessions of revoked users. Forgets the sessions of a
    /// host that has been unreachable for their ttl, and returns whether there were any.
    pub(super) fn ask_about_all(&mut self, now: Moment, brokers: &mut SharedBrokers<'_>) -> bool {
        let before = self.0.len();
        self.0.retain(|hit, lasting| {
            if lasting.is_revoked || lasting.user.has_lost_certificate() {
                brokers.end_session(*hit, lasting.attach, lasting.host.as_deref());
            }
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
    use crate::listener::guest::GuestList;

    #[test]
    fn only_the_host_of_a_session_can_report_its_end() {
        let (key, mut lasting_hits) = (HitKey::from_bytes([7; 16]), LastingHits::default());
        let session = Session::open(Moment::ZERO, key, Config::default());
        let identity = GuestList::default().identify(Vec::new()).unwrap();
        let guest = Guest::new([10, 0, 0, 5].into(), Some(Arc::new(identity)));
        lasting_hits.on_used(Moment::ZERO, &session, &mut guest.count());
        assert_eq!(
            [Some("beta"), None, None].map(|host| lasting_hits.end(key, host)),
            [false, true, false]
        );
    }
}
