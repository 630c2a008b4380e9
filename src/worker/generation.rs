//! Everything that a reload replaces. A Hit or a program keeps the generation with which it started.

use std::ops::Deref;

use super::{ProgramDir, ReloadableOptions};

/// The reloadable options, together with the resources that were created for them.
pub(super) struct Generation {
    pub(super) options: ReloadableOptions,
    pub(super) dir: ProgramDir,
}

impl Generation {
    pub(super) fn first(options: &ReloadableOptions, dir: &ProgramDir) -> Self {
        Self {
            options: options.clone(),
            dir: dir.clone(),
        }
    }
}

impl Deref for Generation {
    type Target = ReloadableOptions;

    fn deref(&self) -> &ReloadableOptions {
        &self.options
    }
}
