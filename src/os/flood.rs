//! Rate-limits log lines that other processes can trigger. Otherwise any process that can connect could fill the disk.

use std::fmt::Display;
use std::sync::Mutex;

use tracing::warn;
use zhit_core::protocol::Moment;

use crate::sync;

/// The maximum number of such lines per second.
const LINES_MAX: u64 = 5;
/// The separate limit for log lines about clients that were refused a slot or lost one. It is higher because every slot
/// of a dying worker can lose a client.
const CLIENT_LINES_MAX: u64 = 1024;
const SECOND_MICROS: u64 = 1_000_000;

/// One limit for the whole process, because one peer may connect to many of its slots.
static LIMIT: Mutex<Limit> = Mutex::new(Limit::of(LINES_MAX));
/// Routine lines about programs have their own limit, so that a talkative program cannot crowd out failures.
static PROGRAM_LIMIT: Mutex<Limit> = Mutex::new(Limit::of(LINES_MAX));
static CLIENT_LIMIT: Mutex<Limit> = Mutex::new(Limit::of(CLIENT_LINES_MAX));

#[derive(Debug)]
struct Limit {
    lines_max: u64,
    second: u64,
    /// Lines in the current second, including omitted ones.
    lines: u64,
}

impl Limit {
    const fn of(lines_max: u64) -> Self {
        Self {
            lines_max,
            second: 0,
            lines: 0,
        }
    }

    /// Counts a line. Returns whether it may be written.
    fn admit(&mut self) -> bool {
        self.lines += 1;
        self.lines <= self.lines_max
    }

    /// Starts a new one-second window if the current one is over. Returns the number of lines omitted in the window
    /// that ended.
    fn pass(&mut self, now: Moment) -> u64 {
        let second = now.as_micros() / SECOND_MICROS;
        if second == self.second {
            return 0;
        }
        self.second = second;
        std::mem::take(&mut self.lines).saturating_sub(self.lines_max)
    }
}

/// Warns about received data that is not a valid message. `at` names its receiver or sender.
pub fn warn_dropped(now: Moment, at: impl Display, why: impl Display) {
    if may_log_line(now) {
        warn!(%at, %why, "dropped invalid data");
    }
}

/// Whether a log line triggered by another process may be written. Call this once per line.
pub fn may_log_line(now: Moment) -> bool {
    log_omitted(now);
    sync::lock(&LIMIT).admit()
}

/// Like [`may_log_line`], for a line about a client that got no slot or lost it.
pub fn may_log_client(now: Moment) -> bool {
    log_omitted(now);
    sync::lock(&CLIENT_LIMIT).admit()
}

/// Like [`may_log_line`], for a line about something that a program may do in every successful request.
pub fn may_log_program(now: Moment) -> bool {
    log_omitted(now);
    sync::lock(&PROGRAM_LIMIT).admit()
}

/// Logs how many lines were omitted. Loops call this on every iteration, so that the count appears even if no further
/// line follows.
pub fn log_omitted(now: Moment) {
    let pass = |limit: &Mutex<Limit>| sync::lock(limit).pass(now);
    let omitted = pass(&LIMIT) + pass(&PROGRAM_LIMIT) + pass(&CLIENT_LIMIT);
    if omitted > 0 {
        warn!("omitted {omitted} similar log lines");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_writes_a_few_lines_a_second_and_a_count() {
        let mut limit = Limit {
            second: 7,
            ..Limit::of(LINES_MAX)
        };
        let written = (0..1000).filter(|_| limit.admit()).count();
        assert_eq!(written as u64, LINES_MAX);
        let begin = Moment::from_micros(7 * SECOND_MICROS);
        assert_eq!(limit.pass(begin), 0, "the second is not over");
        let later = Moment::from_micros(8 * SECOND_MICROS);
        assert_eq!(limit.pass(later), 1000 - LINES_MAX);
        assert_eq!(limit.pass(later), 0, "reported once");
        assert!(limit.admit());
    }
}
