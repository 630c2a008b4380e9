//! Backs off from unreachable hosts, so that the rate of connection attempts does not grow with their number.
//!
//! A broker keeps trying up to [`DIALLED_HOSTS_MAX`] hosts that are down. If there are more, they take turns. Between
//! its turns a host is *parked*: it has no socket, and the broker's loop spends no time on it.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use super::{GREETINGS_PER_INTERVAL, Link};
use crate::broker::{Action, Shared};
use crate::protocol::Moment;
use crate::protocol::limits::DIALLED_HOSTS_MAX;

/// The minimum length of a host's turn. It allows for a name lookup and a handshake with a distant host.
const TURN_MIN: Duration = Duration::from_secs(3);

/// Jitter lengthens a turn by up to this percentage.
const JITTER_PERCENT_MAX: u32 = 33;

#[derive(Clone, Debug, Default)]
pub(super) struct Backoff {
    parked: BTreeMap<String, Link>,
    /// The parked hosts, in the order of their next turns.
    queue: VecDeque<String>,
    /// Turns begin and end in batches, so that the loop wakes up only a few times per interval.
    rotate_at: Moment,
}

/// A pseudo-random number that depends on the broker, the host and the time, so that brokers do not all try the same
/// host at once.
fn jitter(shared: &Shared, host: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    (&shared.config.host, host, shared.now).hash(&mut hasher);
    hasher.finish()
}

/// When a turn of this host ends if it begins now.
pub(super) fn end_of_turn(shared: &Shared, host: &str) -> Moment {
    let length = shared.config.silence_max().max(TURN_MIN);
    let percent = (jitter(shared, host) % u64::from(JITTER_PERCENT_MAX + 1)) as u32;
    shared.now + length + length * percent / 100
}

impl Backoff {
    pub(super) const fn parked(&self) -> &BTreeMap<String, Link> {
        &self.parked
    }

    /// Ends the back-off of a host, if it is parked.
    pub(super) fn unpark(&mut self, shared: &Shared, host: &str, links: &mut BTreeMap<String, Link>) {
        let Some((host, mut link)) = self.parked.remove_entry(host) else {
            return;
        };
        if let Some(place) = self.queue.iter().position(|queued| *queued == host) {
            self.queue.remove(place);
        }
        link.greet_at = shared.now;
        link.turn_ends_at = end_of_turn(shared, &host);
        links.insert(host, link);
    }

    /// Gives every host a new turn, because a new layout may have corrected its address.
    pub(super) fn restart_all(&mut self, shared: &Shared, links: &mut BTreeMap<String, Link>) {
        self.queue.clear();
        links.append(&mut self.parked);
        for (host, link) in links {
            link.turn_ends_at = end_of_turn(shared, host);
        }
    }

    /// Forgets the hosts that have left the layout.
    pub(super) fn retain(&mut self, is_listed: impl Fn(&str) -> bool) {
        self.parked.retain(|host, _| is_listed(host));
        self.queue.retain(|host| is_listed(host));
    }

    /// Parks the hosts whose turns are over, and gives each free place to the host that has waited longest.
    pub(super) fn rotate(&mut self, shared: &mut Shared, links: &mut BTreeMap<String, Link>) {
        if shared.now < self.rotate_at {
            return;
        }
        self.rotate_at = shared.now + shared.config.interval / GREETINGS_PER_INTERVAL;
        let mut dialled = links.values().filter(|link| !link.is_up).count();
        if dialled + self.parked.len() > DIALLED_HOSTS_MAX {
            dialled -= self.park_finished(shared, links);
        }
        for _ in dialled..DIALLED_HOSTS_MAX {
            let Some(host) = self.queue.front().cloned() else { break };
            self.unpark(shared, &host, links);
        }
    }

    /// Parks the unreachable hosts whose turns are over, and returns how many there were.
    fn park_finished(&mut self, shared: &mut Shared, links: &mut BTreeMap<String, Link>) -> usize {
        let is_finished =
            |link: &Link| link.is_unreachable(shared.now, &shared.config) && link.turn_ends_at <= shared.now;
        let mut finished: Vec<(String, Link)> = links.extract_if(.., |_, link| is_finished(link)).collect();
        finished.sort_by_cached_key(|(host, _)| jitter(shared, host));
        let count = finished.len();
        for (host, mut link) in finished {
            link.earlier_refusal.clone_from(&link.refusal);
            shared.actions.push(Action::HangUp(host.clone()));
            self.queue.push_back(host.clone());
            self.parked.insert(host, link);
        }
        count
    }
}
