//! The search for a living host: runs the connection attempts that a [`RelayChoice`] asks for.

use std::collections::BTreeMap;

use zhit_core::protocol::Moment;
use zhit_core::relay::RelayChoice;
use zhit_core::unreachable::UnreachableCause;

use super::OtherBrokers;
use super::connection_attempts::ConnectionAttempts;
use crate::os::clock;

pub(super) struct Search {
    pub(super) choice: RelayChoice,
    /// The last known cause for each host that was tried, and has not answered since.
    pub(super) causes: BTreeMap<String, UnreachableCause>,
    attempts: ConnectionAttempts,
    /// Set while the command would accept any host. Otherwise it needs the one that it dialled, and trying others is
    /// pointless.
    is_active: bool,
    dialled_at: Moment,
    first_to_accept: Option<String>,
}

impl Search {
    pub(super) fn new(own_host: &str) -> Self {
        Self {
            choice: RelayChoice::new(own_host),
            causes: BTreeMap::new(),
            attempts: ConnectionAttempts::default(),
            is_active: false,
            dialled_at: Moment::ZERO,
            first_to_accept: None,
        }
    }

    pub(super) const fn begin(&mut self) {
        self.is_active = true;
    }

    pub(super) fn on_dial(&mut self) {
        self.dialled_at = clock::now();
    }

    /// Ends the search, because a broker has answered.
    pub(super) fn end(&mut self) {
        if std::mem::take(&mut self.is_active) {
            self.attempts = ConnectionAttempts::default();
            self.first_to_accept = None;
            self.choice.cancel_attempts();
        }
    }

    /// Whether the connection attempts have already shown that this host should be skipped.
    pub(super) fn is_known_down(&self, host: &str) -> bool {
        self.is_active && self.choice.should_skip(clock::now(), host)
    }

    /// Advances the connection attempts, and returns whether to skip the dialled host. Call this while that host has
    /// not answered.
    pub(super) fn should_skip(&mut self, host: &str, is_accepted: bool, others: &OtherBrokers) -> bool {
        if !self.is_active {
            return false;
        }
        // The first host to accept a connection is usually alive, however far away it is. If it was not, later ones may
        // be frozen too.
        if is_accepted && self.first_to_accept.get_or_insert_with(|| host.to_owned()) == host {
            return false;
        }
        let now = clock::now();
        for host in self
            .choice
            .begin_attempts(now, self.dialled_at, others, self.attempts.room())
        {
            let address = others[&host].address.clone();
            self.attempts.begin(now, host, address);
        }
        for (host, result) in self.attempts.turn(now) {
            self.choice.on_attempt(now, host.clone(), result.is_ok());
            if let Err(cause) = result {
                self.causes.insert(host, cause);
            }
        }
        self.choice.should_skip(now, host)
    }
}
