//! The resources that the worker's host lacks. A shortage says nothing about the program, so it never fails a reload.
//!
//! A full disk can show in two ways. If a start fails, no request can run, and the worker counts as having no program
//! (rule Q4). If only a request fails, smaller ones may still succeed, and the worker merely steps back (rule Q6).

use super::Change;

#[derive(Clone, Debug, Default)]
pub(super) struct Shortages {
    /// Why a start failed. Only a resource check clears this, which limits the state to two changes per interval when
    /// starts fail intermittently.
    of_start: Option<String>,
    /// The directory that had no free space after a failed Hit. Free space or a successful request clears this.
    pub(super) full_directory: Option<String>,
}

impl Shortages {
    pub(super) fn on_start_lacked(&mut self, cause: String) -> Option<Change> {
        if self.of_start.is_some() {
            return None;
        }
        self.of_start = Some(cause.clone());
        Some(Change::ShortageBegan(cause))
    }

    pub(super) fn on_check(&mut self, lacking: Option<String>) -> Option<Change> {
        if lacking == self.of_start {
            return None;
        }
        self.of_start = lacking;
        Some(match self.of_start {
            Some(_) => Change::Detail,
            None => Change::ShortageEnded,
        })
    }

    pub(super) const fn of_start(&self) -> Option<&String> {
        self.of_start.as_ref()
    }

    /// Describes the shortages for `zhit reload`.
    pub(super) fn notes(&self) -> impl Iterator<Item = &str> {
        let space = self
            .full_directory
            .as_ref()
            .map(|_| "zhit's directories have no free space");
        self.of_start.as_deref().into_iter().chain(space)
    }
}
