//! Ends the Hits of workers that do not run, for example because of SIGSTOP: such a worker ends no request at its deadline.

use std::collections::HashMap;
use std::time::Duration;

use rustix::net::{Shutdown, shutdown};
use zhit_core::Exit;
use zhit_core::frame::Over;
use zhit_core::protocol::{HitKey, Moment, SlotId};

use super::connection::Connection;
use super::listener::Listener;
use super::shared::Shared;
use crate::os::Life;
use crate::runtime::state::WorkerFile;
use crate::runtime::{Workers, life_of_worker};
use crate::sockets::{Leaving, discard_input, handover};
use crate::term::exit::Failure;

/// In the state file of a worker: the server itself serves the client's connection.
const LENT: u64 = u64::MAX;

impl Listener<'_> {
    /// Looks once an interval for Hits whose slot has done nothing for their `--timeout`, and at least for the patience.
    pub(super) fn end_stopped(&mut self, now: Moment) -> Result<(), Failure> {
        let timing = &self.shared.options.timing;
        if now < self.look_at {
            return Ok(());
        }
        // Rule A3: if this process was stopped, its workers may have been, too.
        let was_stopped = now.since(self.look_at) > timing.interval;
        self.look_at = now + timing.interval;
        let dir = self.shared.brokers.dir;
        let has_turned = |slot: SlotId, since: Moment| {
            let mut members = Workers::with_file(dir).unwrap_or_default();
            members.retain(|member| member.worker == slot.worker);
            let files = members
                .iter()
                .filter_map(|member| WorkerFile::open(dir, *member).ok().flatten());
            let mut turns = files.filter_map(|file| file.slots().nth(slot.number as usize - 1));
            members.is_empty() || turns.any(|(turned_at, _)| turned_at > since)
        };
        let unknown = self.shared.hits.announce(now.before(timing.interval), has_turned);
        self.ask_about(unknown);
        if self.shared.sessions.ask_about_all(now, &mut self.shared.brokers) {
            self.shared.hits.note_end();
        }
        self.shared.hits.close_copies();
        self.shared.offers.forget_routes();
        let Shared { hits, options, .. } = &mut self.shared;
        hits.end_lost(now, now.before(options.timing.interval), options.framing);
        let timing = &options.timing;
        let limit = |timeout: Duration| (timeout + timing.interval).max(timing.patience);
        let late: HashMap<HitKey, _> = hits.late(now, limit).collect();
        if was_stopped || (late.is_empty() && !hits.has_unwatched()) {
            return Ok(());
        }
        for member in Workers::with_file(dir).unwrap_or_default() {
            let Some(file) = WorkerFile::open(dir, member).ok().flatten() else {
                continue;
            };
            let has_ended = life_of_worker(dir, member) == Life::Ended;
            let slots = file.state(member).map(|state| state.slots).unwrap_or_default();
            for (number, ((turned_at, _), slot)) in (1..).zip(file.slots().zip(slots)) {
                let id = SlotId {
                    worker: member.worker,
                    number,
                };
                let served = slot.last.filter(|hit| hit.over.is_none());
                if let Some(hit) = served.as_ref().filter(|_| has_ended) {
                    self.shared.hits.close_unwatched(hit.key.number());
                    continue;
                }
                // A slot that has offered its Hit may not have seen the client.
                let unseen = || late.iter().find(|(_, (offered_by, _))| *offered_by == Some(id));
                let served = served.map(|hit| (hit.key, hit.started));
                let hit = served.or_else(|| Some((*unseen()?.0, 0)));
                if let Some((key, started)) = hit.filter(|(_, started)| *started != LENT)
                    && late.get(&key).is_some_and(|(_, limit)| now.since(turned_at) >= *limit)
                {
                    self.end_stopped_hit(
                        now,
                        (key, started),
                        &format!("{}/{}", self.shared.options.place.host, member.worker),
                    )?;
                }
            }
        }
        Ok(())
    }

    fn end_stopped_hit(&mut self, now: Moment, (key, started): (HitKey, u64), worker: &str) -> Result<(), Failure> {
        let token = key.number();
        let why = format!("worker {worker} does not run, so its requests cannot end: kill -CONT or restart it");
        let connection = self.shared.hits.take_connection(token);
        self.shared.hits.end(now, token, Some(&why));
        let Some(connection) = connection else { return Ok(()) };
        // The worker may go on at any moment, and has the connection, too.
        discard_input(&connection);
        if started > 0 || handover::has_begun(&connection) {
            // The worker may have written a part of a frame.
            let _ = shutdown(&connection, Shutdown::Both);
            return Ok(());
        }
        let over = Over {
            maybe: 1,
            ..Over::new(Exit::Deadline, &why)
        };
        self.shared.watch(&connection, token)?;
        let leaving = Leaving::refused(now, connection, self.shared.options.framing, Some(&over));
        self.keep(token, Connection::finish(now, leaving));
        Ok(())
    }
}
