//! Decides when a server starts from a *kept program* instead of the installed file. Pure.
//!
//! Once a native server works, the worker keeps its executable open. That version can then be the fallback of a trial,
//! like one with a template.
//!
//! | the server belongs to | the installed file | it starts |
//! |---|---|---|
//! | a version on trial, or one with `--stop-first` | | the installed file, so that a fix needs no reload |
//! | the latest version, otherwise | is its program | the installed file |
//! | the latest version, otherwise | is another one | the kept program, and the installed file begins a trial |
//! | the fallback | was tried last | the kept program |
//! | the fallback | is another one | the kept program, and the installed file begins a trial |
//!
//! The worker compares the files. A kept program that was overwritten, or that loads other libraries than before, ends
//! the fallback.

use super::{Action, Fleet, ServerId};
use crate::protocol::Moment;
use crate::protocol::mutation::{Bug, is_planted};

/// The version whose kept program a server may start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeptVersion {
    /// Its number.
    pub number: u64,
    /// Whether a newer version is on trial. If not, the program is needed only if another file has been installed.
    pub is_fallback: bool,
}

impl Fleet {
    /// The number of the latest version.
    pub const fn latest_version(&self) -> u64 {
        self.rollout.latest().number
    }

    /// Whether the worker must keep this version's program open.
    pub fn keeps_program(&self, number: u64) -> bool {
        let mut versions = self.rollout.fallback().into_iter().chain([self.rollout.latest()]);
        versions.any(|version| version.number == number && version.has_program)
    }

    /// The kept program for a server that is about to start; `None` if it starts whatever is installed.
    pub fn kept_version_of(&self, id: ServerId) -> Option<KeptVersion> {
        let number = self.position(id).version_of(id)?;
        let is_fallback = number != self.latest_version();
        let is_needed = if is_fallback {
            !is_planted(Bug::FallbackStartsNewFile)
        } else {
            !self.has_trial() && !self.policy().stops_first
        };
        (is_needed && self.keeps_program(number)).then_some(KeptVersion { number, is_fallback })
    }

    /// A server that started the installed file is about to be reported as working. `is_open` says whether the worker
    /// could open its program. Returns whether the worker must keep that program for the latest version.
    pub fn on_program_started(&mut self, id: ServerId, is_open: bool) -> bool {
        if self.renewed_as(id).is_none() || self.policy().preload.is_some() {
            return false;
        }
        if is_open {
            self.rollout.on_program_kept();
        } else if self.has_trial() {
            // An earlier attempt may have started another file, which must not be taken for the one that passes.
            self.rollout.on_program_released();
        }
        is_open
    }

    /// A replacement has found a file that has not been tried, while `latest` was the latest version. Returns whether
    /// the file begins a trial, which it does only once if several positions find it.
    pub fn on_file_changed(&mut self, now: Moment, latest: u64, out: &mut Vec<Action>) -> bool {
        let is_news = latest == self.latest_version() && self.rollout.wants_servers();
        if is_news {
            self.renew(now, self.policy(), out);
        }
        is_news
    }

    /// This starting server has shown that the kept program of its version must not serve. It is replaced. Returns
    /// whether that program was still kept.
    pub fn on_program_lost(&mut self, now: Moment, id: ServerId, out: &mut Vec<Action>) -> bool {
        let Some(number) = self.position(id).version_of(id) else {
            return false;
        };
        let was_kept = self.keeps_program(number);
        if number == self.latest_version() {
            self.rollout.on_program_released();
        } else if was_kept && !is_planted(Bug::FallbackOutlivesLibraries) {
            self.end_fallback(now, out);
        }
        if self.position(id).is_starting(id) {
            self.position_mut(id).abandon(now, id, out);
        }
        was_kept
    }

    /// A pool that is asleep wakes with whatever is installed, because its first caller would otherwise get a release
    /// that was replaced long ago.
    pub(super) fn release_sleeping_program(&mut self) {
        if self.positions.iter().all(super::Position::is_asleep) && self.rollout.fallback().is_none() {
            self.rollout.on_program_released();
        }
    }
}
