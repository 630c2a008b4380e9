//! Checks the rules that connect the servers of a position with its other state, for tests.

use super::{Position, State};
use crate::fleet::invariants::ensure;

impl Position {
    pub(in crate::fleet) fn check_invariants(&self) {
        let newest = self.newest;
        let has_future = |id| self.is_in_use(id) || self.is_waiting(id);
        for (id, server) in &self.servers {
            ensure(
                self.owns(*id) && *id <= newest,
                "a server has an id that was not issued",
                self,
            );
            ensure(
                !self.is_asleep() || !has_future(*id),
                "a sleeping position keeps a server",
                self,
            );
            let may_be_spare = matches!(
                server.state,
                State::Waiting { .. } | State::Starting | State::Resting { .. }
            );
            ensure(!server.is_spare || may_be_spare, "a spare has left its rest", self);
            let is_serving = matches!(server.state, State::Serving { .. });
            ensure(!is_serving || !self.serves_before(*id), "two servers are serving", self);
        }
        ensure(
            !self.wakefulness.is_wanted() || has_future(newest),
            "a wanted position has no server",
            self,
        );
        let is_waking = self.wakefulness.is_waking();
        ensure(!(is_waking && self.is_asleep()), "a sleeping position is waking", self);
        ensure(
            !is_waking || self.current().is_none(),
            "a waking position takes Hits",
            self,
        );
        ensure(!self.has_served_since(newest + 1), "a future server has served", self);
        ensure(
            !self.has_hung() || self.record.doubts(newest),
            "no server can end the doubt",
            self,
        );
    }

    fn is_waiting(&self, id: u64) -> bool {
        let server = self.servers.get(&id);
        server.is_some_and(|server| matches!(server.state, State::Waiting { .. }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::corruption::{Corruption, assert_noticed};
    use crate::fleet::position::Server;
    use crate::fleet::tests::{at, half_renewed};

    /// Server 2 is serving, and server 4 is its successor.
    fn renewed() -> Position {
        half_renewed().positions.remove(0)
    }

    fn server(position: &mut Position, id: u64) -> &mut Server {
        position.servers.entry(id).or_default()
    }

    #[test]
    fn corruption_is_noticed() {
        let corruptions: &[Corruption<Position>] = &[
            ("was not issued", |position| _ = server(position, 3)),
            ("was not issued", |position| _ = server(position, 6)),
            ("keeps a server", |position| position.wakefulness.on_fell_asleep()),
            ("has left its rest", |position| server(position, 2).is_spare = true),
            ("two servers", |position| {
                server(position, 4).state = State::Serving { since: at(0) };
            }),
            ("has no server", |position| _ = position.servers.remove(&4)),
            ("takes Hits", |position| position.wakefulness.on_woken(at(0))),
            ("is waking", |position| {
                position.servers.clear();
                position.wakefulness.on_fell_asleep();
                position.wakefulness.on_canary_ready_alone();
            }),
            ("a future server", |position| position.record.on_proof(6)),
            ("end the doubt", |position| position.record.on_silent(6)),
        ];
        assert_noticed(renewed, Position::check_invariants, corruptions);
    }
}
