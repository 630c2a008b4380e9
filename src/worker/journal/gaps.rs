//! Tracks which recordings cannot be replayed, so that reports do not offer them.

use std::collections::VecDeque;
use std::sync::{Condvar, Mutex};
use std::time::Duration;

use crate::layout::Spelling;
use crate::sync;

/// A report names only recent Hits, so older gaps are forgotten.
const GAPS_MAX: usize = 4096;

/// Why all or part of a request is missing from a recording.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::worker) enum Gap {
    /// The rest of a request may still arrive. Only this gap can close.
    Arriving,
    /// A request ended before all of it had arrived.
    Unsent,
    TooLarge,
    Disk,
}

impl Gap {
    /// The cause and the fix, as shown to the user.
    pub(in crate::worker) fn advice(self, spelling: Spelling) -> String {
        match self {
            Self::Arriving | Self::Unsent => "the caller had not sent all of its request".to_owned(),
            Self::TooLarge if spelling == Spelling::Python => {
                "the caller sent too much data; call the class yourself with the same data".to_owned()
            }
            Self::TooLarge => "the caller sent too much data; raise --record-max".to_owned(),
            Self::Disk => {
                let name = spelling.name("record_failed");
                format!("the disk was full or too slow; choose another directory for {name}")
            }
        }
    }
}

/// The gaps, keyed by the name of the recording.
#[derive(Default)]
pub(in crate::worker) struct Gaps {
    all: Mutex<VecDeque<(String, Gap)>>,
    changed: Condvar,
}

impl Gaps {
    /// Notes the first gap in a recording. `None` means that the request that was arriving is now complete.
    pub(super) fn set(&self, name: &str, gap: Option<Gap>) {
        let mut all = sync::lock(&self.all);
        all.retain(|(known, gap)| *gap != Gap::Arriving || known != name);
        if let Some(gap) = gap
            && find(&all, name).is_none()
        {
            all.truncate(GAPS_MAX - 1);
            all.push_front((name.to_owned(), gap));
        }
        self.changed.notify_all();
    }

    /// The gap in a recording, if any. Waits up to `longest` for a request that is still arriving.
    pub(in crate::worker) fn of(&self, name: &str, longest: Duration) -> Option<Gap> {
        let all = sync::lock(&self.all);
        let waited = self
            .changed
            .wait_timeout_while(all, longest, |all| find(all, name) == Some(Gap::Arriving));
        find(&sync::ignore_poison(waited).0, name)
    }
}

fn find(all: &VecDeque<(String, Gap)>, name: &str) -> Option<Gap> {
    all.iter().find(|(known, _)| known == name).map(|(_, gap)| *gap)
}
