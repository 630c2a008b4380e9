//! Concurrent clients, each of which runs one Hit after another.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use support::rng::Rng;

use super::caller::{End, Player, Record};
use super::kinds::Kinds;
use super::plan::{self, CallerPlan, Language, Transport};
use super::wire::Addresses;

/// The maximum number of random plans that a client considers for one Hit.
const PLANS_MAX: usize = 500;

pub(super) struct Crowd<'a> {
    pub(super) addresses: &'a Addresses,
    pub(super) room: &'a Path,
    pub(super) languages: &'a [Language],
    /// The deadline of most callers.
    pub(super) deadline: Option<Duration>,
    pub(super) ttl: &'a str,
}

/// What the clients share with the test.
pub(super) struct Progress {
    kinds: Mutex<Kinds>,
    is_over: AtomicBool,
}

impl Progress {
    pub(super) fn kinds(&self) -> MutexGuard<'_, Kinds> {
        self.kinds.lock().expect("a client has panicked")
    }

    /// Whether a client has failed or the test has ended the run.
    pub(super) fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }
}

/// Stops all clients when dropped, even during a panic.
struct Ending<'a>(&'a Progress);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Ordering::Relaxed);
    }
}

impl Crowd<'_> {
    /// Runs the clients until `meanwhile` returns. In the result, the callers of a session are adjacent and in order.
    pub(super) fn run(&self, clients: u64, meanwhile: impl FnOnce(&Progress)) -> Result<Vec<Record>, String> {
        let progress = &Progress {
            kinds: Mutex::new(Kinds::new(self.languages)),
            is_over: AtomicBool::new(false),
        };
        let results: Vec<_> = std::thread::scope(|scope| {
            let ending = Ending(progress);
            let clients: Vec<_> = (0..clients)
                .map(|client| scope.spawn(move || self.play_hits(client, progress)))
                .collect();
            meanwhile(progress);
            drop(ending);
            clients
                .into_iter()
                .map(|client| client.join().expect("a client has panicked"))
                .collect()
        });
        let records: Vec<_> = results
            .into_iter()
            .collect::<Result<Vec<_>, _>>()?
            .into_iter()
            .flatten()
            .collect();
        let kinds = progress.kinds();
        eprintln!("{} pages: {:?}", records.len(), kinds.totals());
        match &kinds.missing()[..] {
            [] => Ok(records),
            missing => Err(format!("these kinds of pages never happened: {missing:?}")),
        }
    }

    fn play_hits(&self, client: u64, progress: &Progress) -> Result<Vec<Record>, String> {
        let _ending = Ending(progress);
        let mut records = Vec::new();
        for hit in (0..).take_while(|_| !progress.is_over()) {
            let (mut rng, mut key) = (Rng::of([1 ^ super::SEED.rotate_left(2), client, hit]), None);
            for (at, caller) in self.plan(progress, &mut rng).into_iter().enumerate() {
                let record = self.play(Record::new(format!("{client}.{hit}.{at}"), caller, key), &mut rng)?;
                progress.kinds().count(&record);
                // After a session is lost, some clients try its key once more.
                let is_lost = matches!(record.requests.last(), Some((_, End::Over(_))));
                key = record.key.clone().filter(|_| !is_lost || rng.chance(30.0));
                records.push(record);
                if key.is_none() {
                    break;
                }
            }
        }
        Ok(records)
    }

    /// Plans a Hit. Prefers plans with a kind of caller that has not occurred yet, so that rare kinds do not prolong
    /// the run.
    fn plan(&self, progress: &Progress, rng: &mut Rng) -> Vec<CallerPlan> {
        let tries = if progress.kinds().missing().is_empty() {
            0
        } else {
            PLANS_MAX
        };
        let mut plan = || plan::hit(self.languages, self.deadline, rng);
        let needed = (0..tries)
            .map(|_| plan())
            .find(|callers| progress.kinds().needs(callers));
        needed.unwrap_or_else(plan)
    }

    fn play(&self, record: Record, rng: &mut Rng) -> Result<Record, String> {
        let transport = record.caller.transport;
        if transport == Transport::Tls && record.caller.steps.is_empty() {
            self.addresses.cut_handshake(rng);
        }
        let wire = &mut self.addresses.connect(transport, rng);
        let room = self.room;
        Player {
            wire,
            room,
            rng,
            record,
        }
        .play(self.ttl)
    }
}
