//! The settings that a worker keeps until it restarts.

use std::ffi::OsStr;
use std::time::Duration;

use super::{Allowed, Change, GROUPS, RecordSettings, Settings};
use crate::layout::{Difference, PoolSize};

/// The settings that are declared with [`Change::Restart`]. Settings that a reload applies cannot be read from this
/// type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FixedSettings(Settings);

impl FixedSettings {
    /// Takes the fixed settings and fills in their defaults, so that spelling out a default is not a change.
    pub fn of(settings: &Settings) -> Self {
        let mut settings = settings.clone();
        settings.normalize();
        settings.clear(|setting| setting.change == Change::Reload);
        let processes = *settings.server.processes.get_or_insert(PoolSize::ONE);
        settings.worker.slots.get_or_insert(processes);
        Self(settings)
    }

    /// The requested number of slots.
    pub fn slots(&self) -> PoolSize {
        self.0.worker.slots.unwrap_or(PoolSize::ONE)
    }

    /// The requested number of server processes.
    pub fn processes(&self) -> PoolSize {
        self.0.server.processes.unwrap_or(PoolSize::ONE)
    }

    /// Whether servers have unlimited time (`--no-deadlines`).
    pub fn has_no_deadlines(&self) -> bool {
        self.0.worker.has_no_deadlines
    }

    /// How long the worker waits for its server's first start before it is ready (`--wait-for-server`).
    pub fn server_wait(&self) -> Option<Duration> {
        self.0.worker.server_wait
    }

    /// What the sandbox allows; `None` if programs run without one.
    pub fn sandbox(&self) -> Option<&Allowed> {
        self.0.sandbox()
    }

    /// The files that the worker writes.
    pub fn records(&self) -> &RecordSettings {
        &self.0.records
    }

    /// What answers broadcasts.
    pub fn on_broadcast(&self) -> OnBroadcast<'_> {
        match &self.0.worker.on_broadcast {
            Some(command) => OnBroadcast::Command(command),
            None if self.0.worker.broadcast_to_server => OnBroadcast::Servers,
            None => OnBroadcast::Stats,
        }
    }

    /// The settings that differ in `next`. Sandbox changes come first, because they prevent all other changes from
    /// being applied.
    pub(in crate::layout) fn differences(&self, next: &Self) -> Vec<Difference> {
        let all = GROUPS.iter().rev().flatten();
        all.filter(|setting| !setting.field.is_equal(&self.0, &next.0))
            .map(|setting| setting.difference(&self.0, &next.0))
            .collect()
    }
}

/// What answers the broadcasts to a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnBroadcast<'a> {
    /// The builtin `stats`.
    Stats,
    /// A shell command (`/bin/sh -c`).
    Command(&'a OsStr),
    /// The server processes of the worker.
    Servers,
}
