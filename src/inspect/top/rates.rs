//! Request rates and durations, computed from the differences between the totals that workers and brokers report.
//! Pure.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use zhit_core::protocol::limits::REQUEST_MICROS;
use zhit_core::protocol::message::{Pong, PongWorker, Work};
use zhit_core::protocol::{Moment, WorkerId};

/// Rates and durations cover this sliding window. With a shorter one, rare requests would make the numbers jump.
const WINDOW: Duration = Duration::from_secs(10);

/// Host, number and process id of a worker.
type WorkerKey = (String, WorkerId, u32);

/// Host and process id of a broker.
type BrokerKey = (String, u32);

/// The totals of each process, and when they were reported.
type History<K, T> = BTreeMap<K, VecDeque<(Moment, T)>>;

/// The totals over the last few seconds.
#[derive(Debug, Default)]
pub(super) struct Rates {
    work: History<WorkerKey, Work>,
    /// The clients that got no slot, by pool.
    refused: History<BrokerKey, BTreeMap<String, u64>>,
}

/// Forgets the totals before the window, and the processes that have reported none within it.
fn expire<K: Ord, T>(history: &mut History<K, T>, now: Moment) {
    for totals in history.values_mut() {
        while totals.get(1).is_some_and(|(at, _)| now.since(*at) >= WINDOW) {
            totals.pop_front();
        }
    }
    history.retain(|_, totals| totals.back().is_some_and(|(at, _)| now.since(*at) < WINDOW));
}

fn process(host: &str, worker: &PongWorker) -> WorkerKey {
    (host.to_owned(), worker.worker, worker.pid)
}

impl Rates {
    /// Records the totals of all workers and brokers in these answers.
    pub(super) fn record<'a>(&mut self, now: Moment, pongs: impl Iterator<Item = &'a Pong>) {
        for pong in pongs {
            for worker in &pong.workers {
                if let Some(work) = &worker.work {
                    let totals = self.work.entry(process(&pong.host, worker)).or_default();
                    totals.push_back((now, work.clone()));
                }
            }
            let refused = pong.pools.iter().map(|pool| (pool.pool.clone(), pool.turned_away));
            let totals = self.refused.entry((pong.host.clone(), pong.pid)).or_default();
            totals.push_back((now, refused.collect()));
        }
        expire(&mut self.work, now);
        expire(&mut self.refused, now);
    }

    /// How many clients of this pool left this broker without a slot, per second. `None` if there were none.
    pub(super) fn refused(&self, pong: &Pong, pool: &str) -> Option<f64> {
        let totals = self.refused.get(&(pong.host.clone(), pong.pid))?;
        let (from, before) = totals.front()?;
        let (to, now) = totals.back()?;
        let refused = now.get(pool)?.saturating_sub(before.get(pool).copied().unwrap_or(0));
        let seconds = to.since(*from).as_secs_f64();
        (refused > 0 && seconds > 0.0).then(|| refused as f64 / seconds)
    }

    /// A worker's recent activity. `None` until it has reported its totals twice.
    pub(super) fn of(&self, host: &str, worker: &PongWorker) -> Option<Recent> {
        let totals = self.work.get(&process(host, worker))?;
        let (from, before) = totals.front()?;
        let (to, now) = totals.back()?;
        let seconds = to.since(*from).as_secs_f64();
        let before_times = before.times.iter().chain(std::iter::repeat(&0));
        let times = now.times.iter().zip(before_times);
        (seconds > 0.0).then(|| Recent {
            per_second: now.requests.saturating_sub(before.requests) as f64 / seconds,
            failed_per_second: now.failed.saturating_sub(before.failed) as f64 / seconds,
            times: times.map(|(now, before)| now.saturating_sub(*before)).collect(),
        })
    }
}

/// Recently finished requests.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Recent {
    pub(super) per_second: f64,
    pub(super) failed_per_second: f64,
    /// A histogram of their durations, as in [`Work::times`].
    times: Vec<u64>,
}

impl Recent {
    /// Adds the requests of another worker.
    pub(super) fn add(mut self, other: &Self) -> Self {
        self.per_second += other.per_second;
        self.failed_per_second += other.failed_per_second;
        self.times.resize(self.times.len().max(other.times.len()), 0);
        self.times
            .iter_mut()
            .zip(&other.times)
            .for_each(|(all, more)| *all += more);
        self
    }

    /// The bucket of [`REQUEST_MICROS`] that contains this percentile. `None` if no request has finished.
    pub(super) fn percentile(&self, percent: f64) -> Option<usize> {
        let all: u64 = self.times.iter().sum();
        let rank = all as f64 * percent / 100.0;
        let mut counted = 0;
        self.times.iter().position(|count| {
            counted += count;
            *count > 0 && counted as f64 >= rank
        })
    }
}

/// The label of a bucket, such as `≤5 s`. Workers count requests in buckets, so only the upper bound is known.
pub(super) fn limit(step: usize) -> String {
    let longest = REQUEST_MICROS[REQUEST_MICROS.len() - 1];
    let (sign, micros) = REQUEST_MICROS.get(step).map_or((">", longest), |limit| ("≤", *limit));
    match micros as f64 / 1e3 {
        millis if millis < 1e3 => format!("{sign}{millis} ms"),
        millis => format!("{sign}{} s", millis / 1e3),
    }
}

#[cfg(test)]
mod tests {
    use zhit_core::protocol::message::PoolTotals;

    use super::*;

    fn pong(pid: u32, requests: u64, times: &[u64]) -> Pong {
        let work = Work {
            requests,
            times: times.to_vec(),
            ..Work::default()
        };
        let worker = PongWorker {
            worker: WorkerId(1),
            pid,
            work: Some(work),
            ..PongWorker::default()
        };
        Pong {
            host: "alpha".to_owned(),
            workers: vec![worker],
            ..Pong::default()
        }
    }

    #[test]
    fn rates_are_differences_over_the_last_ten_seconds() {
        let mut rates = Rates::default();
        let recent = |rates: &Rates, pong: &Pong| rates.of("alpha", &pong.workers[0]);
        let mut last = pong(7, 1000, &[]);
        for second in 0..30 {
            // A hundred requests a second of 100 to 200 µs, and one of 200 to 500 µs.
            last = pong(7, 1000 + 101 * second, &[0, 100 * second, second]);
            rates.record(Moment::from_micros(second * 1_000_000), [&last].into_iter());
            assert_eq!(recent(&rates, &last).is_some(), second > 0);
        }
        let seen = recent(&rates, &last).unwrap();
        assert!((seen.per_second - 101.0).abs() < 0.01, "{seen:?}");
        let time = |percent| limit(seen.percentile(percent).unwrap());
        assert_eq!([50.0, 99.0, 99.9].map(time), ["≤0.2 ms", "≤0.2 ms", "≤0.5 ms"]);
        assert!(rates.work.values().all(|totals| totals.len() <= 12));
        // The next process of this worker counts from zero.
        let next = pong(8, 5, &[5]);
        rates.record(Moment::from_micros(30_000_000), [&next].into_iter());
        assert_eq!(recent(&rates, &next), None);
        let (older, none) = (PongWorker::default(), Recent::default());
        assert_eq!((rates.of("alpha", &older), none.percentile(50.0)), (None, None));
        assert_eq!(none.add(&seen), seen);
    }

    #[test]
    fn refusals_show_for_ten_seconds() {
        let mut rates = Rates::default();
        let mut pong = pong(7, 0, &[]);
        let seen = [(0, None), (2, Some(10)), (10, Some(10)), (12, Some(10))].map(|(second, turned_away)| {
            pong.pools = Vec::from_iter(turned_away.map(|turned_away| PoolTotals {
                pool: "web".to_owned(),
                turned_away,
                ..PoolTotals::default()
            }));
            rates.record(Moment::from_micros(second * 1_000_000), [&pong].into_iter());
            rates.refused(&pong, "web")
        });
        assert_eq!(seen, [None, Some(5.0), Some(1.0), None]);
    }

    #[test]
    fn times_are_limits_because_workers_count_requests_in_steps() {
        for (step, wanted) in [
            (0, "≤0.1 ms"),
            (11, "≤500 ms"),
            (14, "≤5 s"),
            (21, "≤1000 s"),
            (22, ">1000 s"),
        ] {
            let mut times = vec![0; REQUEST_MICROS.len() + 1];
            times[step] = 2;
            let recent = Recent {
                per_second: 0.2,
                times,
                ..Recent::default()
            };
            assert_eq!(
                [50.0, 99.0].map(|percent| limit(recent.percentile(percent).unwrap())),
                [wanted; 2]
            );
        }
    }
}
