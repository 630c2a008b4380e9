//! Counts the starts, crashes and hangs of a worker's servers, for metrics and `zhit ping`. Pure.

use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use zhit_core::protocol::message::{Crash, ServerHistory};
use zhit_core::protocol::{Moment, Status};

use crate::worker::crashes::{Ending, signal_name};
use crate::worker::process::info::ProcessInfo;

/// The cause recorded for a process that exceeded `--kill-memory`.
const MEMORY: &str = "memory";

/// This many servers in a row must last only one Hit before the log blames the limit, and not an unusual request.
const SHORT_LIVES_MIN: u32 = 3;

/// Describes the last time a handler was killed for exceeding `--kill-memory`. Such a kill produces no report.
pub(super) fn memory_kill(ago: Duration) -> Crash {
    Crash {
        ago_ms: ago.as_millis() as u64,
        how: MEMORY.to_owned(),
        report: String::new(),
    }
}

#[derive(Default)]
pub(super) struct History {
    totals: ServerHistory,
    /// The time of the last crash or hang.
    last_at: Moment,
    /// How many servers in a row have outgrown `--max-memory` in their first Hit.
    short_lives: u32,
    /// Whether any server has failed, even without having had a process.
    has_failure: bool,
}

impl History {
    pub(super) const fn on_start(&mut self) {
        self.totals.starts += 1;
    }

    pub(super) const fn on_failure(&mut self) {
        self.has_failure = true;
    }

    pub(super) const fn has_failure(&self) -> bool {
        self.has_failure
    }

    /// Records that a server has outgrown `--max-memory` after this many Hits. Returns whether every Hit seems to do
    /// that.
    pub(super) const fn on_outgrown(&mut self, hits: u64) -> bool {
        self.short_lives = if hits == 1 {
            self.short_lives.saturating_add(1)
        } else {
            0
        };
        self.short_lives >= SHORT_LIVES_MIN
    }

    /// Records a hang. Each process is counted once.
    pub(super) fn on_hang(&mut self, now: Moment, process: Option<&ProcessInfo>, report: Option<&Path>) {
        self.totals.hangs += u64::from(process.is_none_or(|process| !process.has_hung.swap(true, Ordering::Relaxed)));
        self.set_last(now, "hang".to_owned(), report);
    }

    /// Records an exit. It counts as a crash if there is a report, or if the process failed without zhit ending it.
    pub(super) fn on_end(
        &mut self,
        now: Moment,
        process: &ProcessInfo,
        status: Status,
        ending: Ending,
        report: Option<&Path>,
    ) {
        if ending == Ending::Aborted {
            // The report for this hang did not exist until now.
            self.on_hang(now, Some(process), report);
        } else if let Ending::TooLarge(_) = ending {
            self.set_last(now, MEMORY.to_owned(), report);
        } else if report.is_some() || (ending == Ending::No && !status.is_ok()) {
            self.totals.crashes += 1;
            let how = signal_name(status).map_or_else(|| status.as_exit().to_string(), str::to_owned);
            self.set_last(now, how, report);
        }
    }

    /// A server at an address closed a connection during a request, so it probably crashed.
    pub(super) fn on_lost_connection(&mut self, now: Moment) {
        self.totals.crashes += 1;
        self.set_last(now, "lost connection".to_owned(), None);
    }

    fn set_last(&mut self, now: Moment, how: String, report: Option<&Path>) {
        let report = report.map_or_default(|path| path.display().to_string());
        self.last_at = now;
        self.totals.last = Some(Crash { ago_ms: 0, how, report });
    }

    pub(super) fn describe(&self, now: Moment) -> ServerHistory {
        let mut totals = self.totals.clone();
        if let Some(last) = &mut totals.last {
            last.ago_ms = now.since(self.last_at).as_millis() as u64;
        }
        totals
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Moment = Moment::from_micros(1_000_000);

    #[test]
    fn only_an_end_that_nobody_wanted_is_a_crash() {
        let report = Some(Path::new("/report"));
        for (status, ending, report, how) in [
            (Status::Signal(11), Ending::No, report, Some("SIGSEGV")),
            (Status::Signal(6), Ending::Asked, report, Some("SIGABRT")),
            (Status::Signal(9), Ending::No, None, Some("SIGKILL")),
            (Status::Exit(3), Ending::No, None, Some("exit 3")),
            (Status::Ok, Ending::No, report, Some("exit 0")),
            (Status::Ok, Ending::No, None, None),
            (Status::Signal(15), Ending::Asked, None, None),
            (Status::Signal(9), Ending::Killed, None, None),
        ] {
            let mut history = History::default();
            history.on_end(NOW, &ProcessInfo::new(7, None), status, ending, report);
            let ServerHistory { crashes, last, .. } = history.describe(NOW);
            assert_eq!(crashes, u64::from(how.is_some()), "{status}");
            assert_eq!(last.map(|last| last.how).as_deref(), how);
        }
    }

    #[test]
    fn a_few_large_hits_do_not_show_that_the_memory_limit_is_too_low() {
        let mut history = History::default();
        let verdicts = [1, 1, 40, 1, 1, 1].map(|hits| history.on_outgrown(hits));
        assert_eq!(verdicts, [false, false, false, false, false, true]);
    }

    #[test]
    fn a_hung_process_counts_once_and_its_abort_is_no_crash() {
        let (mut history, process) = (History::default(), ProcessInfo::new(7, None));
        history.on_hang(NOW, Some(&process), None);
        history.on_hang(NOW, Some(&process), None);
        history.on_end(
            NOW,
            &process,
            Status::Signal(6),
            Ending::Aborted,
            Some(Path::new("/report")),
        );
        let totals = history.describe(Moment::from_micros(3_000_000));
        assert_eq!((totals.hangs, totals.crashes), (1, 0));
        let last = totals.last.unwrap();
        assert_eq!((last.ago_ms, &*last.how, &*last.report), (2000, "hang", "/report"));
    }
}
