//! The rules between the fields of a Hit's client, for tests.

use super::Client;

impl Client {
    pub(in crate::slot::hit) fn check_invariants(&self) {
        // Rule A3: a pause restarts the silence limit, but only extends the ttl.
        assert!(
            self.ttl_from <= self.last_message_at,
            "Client::ttl_from is after the last message: {self:?}"
        );
        if self.has_left {
            assert_eq!(self.route, None, "Client::route");
        }
        if self.has_left || !self.is_listener {
            // Rule D1 applies only to a socket caller that is still there.
            assert_eq!(self.overdue, None, "Client::overdue");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::corruption::{Corruption, assert_noticed};
    use crate::protocol::{Moment, Peer};
    use crate::slot::hit::Overdue;

    fn overdue_caller() -> Client {
        Client {
            route: Some(Peer::SAME_THREAD),
            overdue: Some(Overdue::HandlerRuns),
            ..Client::new(Moment::ZERO, true)
        }
    }

    #[test]
    fn corruption_is_noticed() {
        let corruptions: &[Corruption<Client>] = &[
            ("Client::ttl_from", |client| client.ttl_from += Duration::from_secs(1)),
            ("Client::route", |client| client.has_left = true),
            ("Client::overdue", |client| client.is_listener = false),
            ("Client::overdue", |client| {
                client.has_left = true;
                client.route = None;
            }),
        ];
        assert_noticed(overdue_caller, Client::check_invariants, corruptions);
    }
}
