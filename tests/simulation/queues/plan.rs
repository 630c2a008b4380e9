//! What a seed chooses: hosts, workers, clients, and the fault.

use std::ops::Range;
use std::time::Duration;

use support::rng::Rng;
use zhit_core::protocol::Moment;
use zhit_core::protocol::limits::INTERVAL;

pub(super) const HOSTS: [&str; 2] = ["alpha", "beta"];
pub(super) const POOL: &str = "default";

/// How long a message takes to arrive, in microseconds.
pub(super) const DELAY_US: Range<u64> = 30..300;

/// A broker notices a thawed worker, or a new worker of another host, within about an interval.
pub(super) const KNOWN_WITHIN: Duration = INTERVAL.saturating_add(Duration::from_millis(300));

/// When the brokers start.
pub(super) const START: Moment = Moment::from_micros(100_000_000);

/// When the first clients arrive, which is after the brokers have heard of each other's workers.
pub(super) const LOAD_FROM: Moment = Moment::from_micros(102_000_000);
pub(super) const END: Moment = Moment::from_micros(107_000_000);

#[derive(Clone, Debug)]
pub(super) struct WorkerPlan {
    pub(super) host: usize,
    pub(super) slots: u32,
    pub(super) starts_at: Moment,
    pub(super) frozen: Option<Range<Moment>>,
    pub(super) outage: Option<(Outage, Range<Moment>)>,
}

/// Why a worker that keeps running takes fewer Hits than it has slots, or none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outage {
    /// Its server has crashed, and is restarting.
    Crash,
    /// Its server is on trial, and takes a single Hit.
    Trial,
    /// Its server fails to start.
    Broken,
    /// Its server is waking up.
    Wake,
}

impl WorkerPlan {
    /// A worker without faults.
    pub(super) const fn steady(host: usize, slots: u32) -> Self {
        Self {
            host,
            slots,
            starts_at: START,
            frozen: None,
            outage: None,
        }
    }

    pub(super) fn outage_at(&self, now: Moment) -> Option<Outage> {
        let (outage, during) = self.outage.as_ref()?;
        during.contains(&now).then_some(*outage)
    }
}

/// A user who returns after each reply.
#[derive(Clone, Copy, Debug)]
pub(super) struct User {
    pub(super) host: usize,
    /// The listener that the user calls, or `None` for a shell client.
    pub(super) listener: Option<usize>,
}

#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) seed: u64,
    pub(super) hosts: usize,
    pub(super) workers: Vec<WorkerPlan>,
    pub(super) users: Vec<User>,
    /// How long a client needs its slot, and how long its user then pauses, in microseconds.
    pub(super) work_us: Range<u64>,
    pub(super) pause_us: Range<u64>,
    /// The `--max-waiting` of all listeners.
    pub(super) max_waiting: Option<u32>,
    /// Users return only at multiples of this many microseconds, and so in bursts. The second host's are half a
    /// beat late.
    pub(super) beat_us: u64,
}

impl Plan {
    /// Listeners 0 and 1 are on the first host, and listener 2 is on the second one.
    pub(super) const LISTENERS: usize = 3;

    pub(super) fn new(seed: u64) -> Self {
        let mut rng = Rng::of([seed, 6, 8]);
        let hosts = 1 + (seed % 2) as usize;
        let workers = workers(&mut rng, hosts);
        let slots: u64 = workers.iter().map(|worker| u64::from(worker.slots)).sum();
        let user = |host, listener| User { host, listener };
        let has_visitors = hosts == 2 && rng.chance(40.0);
        let kinds = [
            (6, user(0, Some(0))),
            (3 * u64::from(rng.chance(40.0)), user(0, Some(1))),
            (2 * u64::from(rng.chance(40.0)), user(0, None)),
            (2 * u64::from(has_visitors), user(1, Some(2))),
            (u64::from(has_visitors), user(1, None)),
        ];
        let count = slots * rng.within(12..30) / 10 + 2;
        let work = rng.pick(&[(1, 25_000), (2, 60_000), (2, 150_000)]);
        // Longer pauses let the queue empty and fill up again.
        let pause = rng.pick(&[(2, 500), (1, work), (1, work * 3)]);
        Self {
            seed,
            hosts,
            workers,
            users: (0..count).map(|_| rng.pick(&kinds)).collect(),
            work_us: work / 2..work * 3 / 2,
            pause_us: 0..pause,
            max_waiting: None,
            beat_us: 1,
        }
    }

    /// When the last worker in the plan unexpectedly becomes available, by thawing, by recovering or by starting
    /// after the brokers' first NEWS.
    pub(super) fn surprise_at(&self) -> Option<Moment> {
        let last = self.workers.last()?;
        let start = Some(last.starts_at).filter(|at| self.hosts > 1 && *at > START);
        let outage = last.outage.as_ref().map(|(_, during)| during);
        last.frozen.as_ref().or(outage).map(|during| during.end).or(start)
    }

    /// Whether all clients wait at one broker.
    pub(super) fn has_one_queue(&self) -> bool {
        self.workers.iter().all(|worker| worker.host == self.workers[0].host)
    }
}

fn workers(rng: &mut Rng, hosts: usize) -> Vec<WorkerPlan> {
    let places: &[usize] = match hosts {
        1 => rng.pick(&[(1, &[0][..]), (2, &[0, 0])]),
        _ => rng.pick(&[
            (3, &[0, 1][..]),
            (2, &[0, 1, 0]),
            (2, &[0, 1, 1]),
            (1, &[0]),
            (1, &[1, 1]),
        ]),
    };
    let worker = |host: &usize| WorkerPlan::steady(*host, rng.pick(&[(2, 1), (3, 2), (3, 4), (1, 12)]));
    let mut workers: Vec<_> = places.iter().map(worker).collect();
    if let [_, .., last] = &mut workers[..] {
        let at = LOAD_FROM + rng.millis(200..1500);
        match rng.within(0..3) {
            0 => last.starts_at = at,
            1 => last.frozen = Some(at..at + rng.millis(300..5000)),
            _ => {}
        }
    }
    workers
}
