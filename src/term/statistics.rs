//! Statistics of the round trips of `zhit ping`. Memory is bounded for any number of pings. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

/// Number of pings, and the distribution of their round-trip times.
#[derive(Clone, Debug, Default)]
pub struct Statistics {
    /// Number of pings with an answer.
    pub answered: u64,
    /// Number of pings without an answer.
    pub lost: u64,
    sum: Duration,
    min: Duration,
    max: Duration,
    /// A histogram of round-trip times. The keys are microseconds, rounded to three significant digits, so there are at
    /// most a few thousand entries.
    counts: BTreeMap<u64, u64>,
}

impl Statistics {
    /// Adds a ping with its round-trip time. `None`: there was no answer.
    pub fn add(&mut self, took: Option<Duration>) {
        let Some(took) = took else {
            self.lost += 1;
            return;
        };
        self.min = if self.answered == 0 { took } else { self.min.min(took) };
        self.max = self.max.max(took);
        self.sum = self.sum.saturating_add(took);
        self.answered += 1;
        *self.counts.entry(three_digits(took)).or_default() += 1;
    }

    /// Number of all pings.
    pub const fn sent(&self) -> u64 {
        self.answered + self.lost
    }

    /// Percentage of pings without an answer, rounded up: a single loss must not appear as 0%.
    pub fn lost_percent(&self) -> u64 {
        (self.lost * 100).div_ceil(self.sent().max(1))
    }

    /// The mean; `None` without an answer.
    pub fn average(&self) -> Option<Duration> {
        let nanos = self.sum.as_nanos().checked_div(self.answered.into())?;
        Some(Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX)))
    }

    /// The nearest-rank percentile: the smallest time that at least `percent` of the answers did not exceed. 0 and 100
    /// are exact, the others within one percent. `None` without an answer.
    pub fn percentile(&self, percent: u64) -> Option<Duration> {
        let rank = (self.answered * percent).div_ceil(100);
        let mut seen = 0;
        let (micros, _) = self.counts.iter().find(|(_, count)| {
            seen += **count;
            seen >= rank
        })?;
        Some(match percent {
            0 => self.min,
            100 => self.max,
            _ => Duration::from_micros(*micros).clamp(self.min, self.max),
        })
    }
}

fn three_digits(span: Duration) -> u64 {
    let micros = u64::try_from(span.as_micros()).unwrap_or(u64::MAX);
    let unit = 10u64.pow(micros.checked_ilog10().unwrap_or(0).saturating_sub(2));
    micros / unit * unit
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(micros: impl IntoIterator<Item = u64>) -> Statistics {
        let mut all = Statistics::default();
        micros.into_iter().for_each(|m| all.add(Some(Duration::from_micros(m))));
        all
    }

    fn at(all: &Statistics, percents: [u64; 4]) -> [u128; 4] {
        percents.map(|percent| all.percentile(percent).expect("answers").as_micros())
    }

    #[test]
    fn without_an_answer_there_are_no_times() {
        let mut all = Statistics::default();
        let figures = |all: &Statistics| (all.average(), all.percentile(0), all.percentile(50), all.lost_percent());
        assert_eq!(figures(&all), (None, None, None, 0));
        all.add(None);
        assert_eq!(figures(&all), (None, None, None, 100));
    }

    #[test]
    fn percentiles_are_nearest_rank() {
        let all = of(1..=200);
        assert_eq!(at(&all, [0, 50, 99, 100]), [1, 100, 198, 200]);
        assert_eq!(all.average(), Some(Duration::from_nanos(100_500)));
        assert_eq!(at(&of([183]), [0, 1, 99, 100]), [183; 4]);
        let five = of([50, 15, 40, 20, 35]);
        assert_eq!(at(&five, [5, 30, 40, 50]), [15, 20, 20, 35]);
        assert_eq!(
            at(&five, [80, 81, 0, 100]),
            [40, 50, 15, 50],
            "4.05 of five is the fifth"
        );
    }

    #[test]
    fn a_million_pings_need_little_memory() {
        let all = of((0..1_000_000).map(|n| n * 7919 % 60_000_000));
        assert!(all.counts.len() < 6000, "{}", all.counts.len());
        let p99 = all.percentile(99).expect("answers").as_micros() as f64;
        assert!((p99 / 59_400_000.0 - 1.0).abs() < 0.01, "{p99}");
    }

    #[test]
    fn a_single_loss_is_at_least_one_percent() {
        let mut all = of(1..=999);
        all.add(None);
        assert_eq!((all.lost, all.lost_percent()), (1, 1));
        assert_eq!(of(1..=9).lost_percent(), 0);
    }
}
