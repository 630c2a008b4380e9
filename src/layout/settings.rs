//! The settings of a pool and its listener, which flags and layout keys share.
//!
//! Each setting is a field and a [`Setting`] in one of the files below. The flag, the key, merging, the advice of
//! `zhit check`, reloads and the digest all follow from that declaration.
//!
//! | module | contents |
//! |---|---|
//! | `program`, `worker`, `server`, `records`, `sandbox` | the settings, and the rules for combining them |
//! | `listener` | the settings of a listener |
//! | `declaration` | what a declaration can say |
//! | `field` | reads, copies and describes a value of any type |
//! | `fixed` | the settings that a worker keeps until it restarts |
//! | `keys` | reads settings from a layout; `cli/flags/settings.rs` reads them from flags |

mod declaration;
mod field;
mod fixed;
mod keys;
mod listener;
mod program;
mod records;
mod sandbox;
mod server;
mod worker;

use std::sync::LazyLock;

pub use declaration::{Change, Key, Listing, Role, Setting};
pub use field::{Shape, Syntax};
pub use fixed::{FixedSettings, OnBroadcast};
pub(super) use keys::{KeyReader, SettingKeys, key_names};
pub use listener::Listen;
pub use program::ProgramSettings;
pub use records::{RecordSettings, RecordedHits, Recording};
pub use sandbox::Allowed;
pub use server::ServerSettings;
pub use worker::WorkerSettings;

/// All declarations, in the order of `--help`.
static GROUPS: LazyLock<[Vec<Setting>; 6]> = LazyLock::new(|| {
    [
        listener::declarations(),
        program::declarations(),
        worker::declarations(),
        server::declarations(),
        records::declarations(),
        sandbox::declarations(),
    ]
});

/// The values of all settings. A setting is *set* unless it is `None`, false or empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// For a program that is not a server.
    pub program: ProgramSettings,
    /// For the worker itself.
    pub worker: WorkerSettings,
    /// The number and lifetime of processes.
    pub server: ServerSettings,
    /// The files that a worker writes.
    pub records: RecordSettings,
    /// Whether programs run in a sandbox.
    pub has_sandbox: bool,
    /// What that sandbox allows.
    pub allowed: Allowed,
    /// For a listener. This is empty in the settings of a pool or a worker; see [`Pool::listen`](super::Pool::listen).
    pub listen: Listen,
}

/// Where the user wrote a group of settings, which determines whether errors name flags or layout keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// On the command line.
    Flags,
    /// In a layout.
    Layout,
}

/// How the user of a worker writes its settings, which determines the advice in its messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Spelling {
    /// As flags, such as `--max-memory`, which also stand for the keys of a layout.
    #[default]
    Flags,
    /// As arguments of `zhit.Pool`, such as `max_memory`. Some flags have no such argument.
    Python,
}

impl Spelling {
    /// Spells the setting that has this key.
    pub fn name(self, key: &str) -> String {
        debug_assert!(Setting::all().any(|setting| setting.name == key), "{key}");
        match self {
            Self::Flags => format!("--{}", key.replace('_', "-")),
            Self::Python => key.to_owned(),
        }
    }
}

impl Setting {
    /// All settings, in the order of `--help`.
    pub fn all() -> impl Iterator<Item = &'static Self> {
        GROUPS.iter().flatten()
    }
}

impl Settings {
    /// The settings that are set.
    pub fn given(&self) -> impl Iterator<Item = &'static Setting> {
        Setting::all().filter(|setting| setting.field.is_set(self))
    }

    /// Applies the settings that are set in `other`. Lists are extended, and other values are replaced.
    pub fn apply(&mut self, other: &Self) {
        for setting in other.given() {
            setting.field.apply(other, self);
        }
    }

    /// Unsets the chosen settings.
    pub fn clear(&mut self, is_chosen: impl Fn(&Setting) -> bool) {
        for setting in Setting::all().filter(|setting| is_chosen(setting)) {
            setting.field.copy(&Self::default(), self);
        }
    }

    /// Unsets the settings that make no difference, so that layouts with the same meaning are equal.
    pub(super) fn normalize(&mut self) {
        self.program.normalize();
        self.records.normalize();
        if !self.has_sandbox {
            self.allowed = Allowed::default();
        }
    }
}
