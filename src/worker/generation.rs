//! Everything that a reload replaces. A Hit or a program keeps the generation with which it started.

use std::ops::Deref;
use std::sync::Arc;

use super::start_test::SharedStartTest;
use super::{ProgramDir, ReloadableOptions};

/// The reloadable options, together with the resources that were created for them.
pub(super) struct Generation {
    pub(super) options: ReloadableOptions,
    pub(super) dir: ProgramDir,
    /// `None` before the first reload, and for handlers that cannot be tested.
    pub(super) start_test: Option<Arc<SharedStartTest>>,
}

impl Generation {
    pub(super) fn first(options: &ReloadableOptions, dir: &ProgramDir) -> Self {
        Self {
            options: options.clone(),
            dir: dir.clone(),
            start_test: None,
        }
    }

    /// The start test, if no slot has taken it on yet.
    pub(super) fn unclaimed_test(&self) -> Option<&Arc<SharedStartTest>> {
        self.start_test.as_ref().filter(|test| test.lock().needs_slot())
    }
}

impl Deref for Generation {
    type Target = ReloadableOptions;

    fn deref(&self) -> &ReloadableOptions {
        &self.options
    }
}
