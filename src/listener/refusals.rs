//! Counts the callers that `--max-waiting` has refused, for the log and for `zhit ping`. An overloaded site refuses
//! hundreds every second, so the log gets the first one, and then only their number.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use zhit_core::protocol::Moment;
use zhit_core::protocol::limits::POOLS_COUNTED_MAX;
use zhit_core::text::human::count;

/// The shortest time between two log lines about a pool.
const LOG_PAUSE: Duration = Duration::from_secs(5);

/// How long `zhit ping` mentions a refusal. The text says "minute".
const RECENT: Duration = Duration::from_secs(60);

/// Refusals that are closer together than this share an entry, which bounds the entries of a pool.
const STEP: Duration = Duration::from_secs(1);

/// The refusals of a pool that has had one recently.
#[derive(Debug)]
struct Episode {
    /// When each step began, and its number of refusals.
    steps: VecDeque<(Moment, u64)>,
    logged_at: Moment,
    unlogged: u64,
}

#[derive(Debug, Default)]
pub(super) struct Refusals(BTreeMap<String, Episode>);

impl Refusals {
    /// Counts a refused caller. Returns whether it gets its own log line, because it is the first for a while.
    pub(super) fn on_refused(&mut self, now: Moment, pool: &str) -> bool {
        if self.0.len() >= POOLS_COUNTED_MAX && !self.0.contains_key(pool) {
            return true;
        }
        let episode = self.0.entry(pool.to_owned()).or_insert_with(|| Episode {
            steps: VecDeque::new(),
            logged_at: now,
            unlogged: 0,
        });
        let last_at = episode.steps.back().map(|(at, _)| *at);
        let is_first = episode.unlogged == 0 && last_at.is_none_or(|at| now.since(at) > LOG_PAUSE);
        match episode.steps.back_mut().filter(|(at, _)| now.since(*at) < STEP) {
            Some((_, refused)) => *refused += 1,
            None => episode.steps.push_back((now, 1)),
        }
        if is_first {
            episode.logged_at = now;
        } else {
            episode.unlogged += 1;
        }
        is_first
    }

    /// Forgets old refusals, and returns the log lines that are due. If `is_exiting`, all of them are.
    pub(super) fn take_lines(&mut self, now: Moment, is_exiting: bool) -> Vec<String> {
        let mut lines = Vec::new();
        for (pool, episode) in &mut self.0 {
            let passed = now.since(episode.logged_at);
            if episode.unlogged > 0 && (passed >= LOG_PAUSE || is_exiting) {
                let callers = count(std::mem::take(&mut episode.unlogged), "more caller");
                let seconds = passed.as_secs().max(1);
                lines.push(format!(
                    "refused {callers} of pool {pool} in {seconds} s (--max-waiting)"
                ));
                episode.logged_at = now;
            }
            episode.steps.retain(|(at, _)| now.since(*at) < RECENT);
        }
        self.0.retain(|_, episode| !episode.steps.is_empty());
        lines
    }

    /// The note for `zhit ping`, which already names the listener's `own_pool`. Empty if nobody was refused recently.
    pub(super) fn note(&self, own_pool: &str) -> String {
        let describe = |(pool, episode): (&String, &Episode)| {
            let callers = count(episode.steps.iter().map(|(_, refused)| refused).sum(), "caller");
            if pool == own_pool {
                callers
            } else {
                format!("{callers} of pool {pool}")
            }
        };
        if self.0.is_empty() {
            return String::new();
        }
        let all: Vec<String> = self.0.iter().map(describe).collect();
        format!("refused {} in the last minute (--max-waiting)", all.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(millis: u64) -> Moment {
        Moment::from_micros((100_000 + millis) * 1000)
    }

    #[test]
    fn the_log_gets_the_first_refusal_and_then_counts_that_add_up() {
        let mut refusals = Refusals::default();
        let mut log = Vec::new();
        for millis in (0..12_000).step_by(10) {
            log.extend(refusals.take_lines(at(millis), false));
            log.extend(refusals.on_refused(at(millis), "web").then(|| "first".to_owned()));
        }
        log.extend(refusals.take_lines(at(12_000), true));
        let line =
            |callers, seconds| format!("refused {callers} more callers of pool web in {seconds} s (--max-waiting)");
        assert_eq!(log, ["first".to_owned(), line(499, 5), line(500, 5), line(200, 2)]);
        assert!(refusals.on_refused(at(30_000), "web"), "the first after a pause");
    }

    #[test]
    fn the_note_covers_the_last_minute() {
        let mut refusals = Refusals::default();
        for (millis, pool) in [(0, "web"), (1, "pdf"), (30_000, "web")] {
            refusals.on_refused(at(millis), pool);
        }
        let notes = [30_000, 61_000, 91_000].map(|millis| {
            refusals.take_lines(at(millis), false);
            refusals.note("web")
        });
        let note = |callers| format!("refused {callers} in the last minute (--max-waiting)");
        assert_eq!(
            notes,
            [note("1 caller of pool pdf, 2 callers"), note("1 caller"), String::new()]
        );
    }
}
