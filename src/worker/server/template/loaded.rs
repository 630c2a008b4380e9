//! A template that has loaded its code.

use std::os::fd::RawFd;
use std::sync::Arc;
use std::time::Duration;

use rustix::process::Signal;
use zhit_core::protocol::Moment;

use super::checks::{self, Substitute};
use crate::layout::Server;
use crate::os::heritage::{Descriptor, other_threads};
use crate::worker::server::channel::Channel;
use crate::worker::server::crashes::Ending;
use crate::worker::server::process::Process;

/// How long the exit handlers of a template may take.
const EXIT_MAX: Duration = Duration::from_secs(2);

pub(in crate::worker::server) struct Template {
    pub(in crate::worker::server) process: Process,
    /// The version that it has loaded. Each reload has another address.
    pub(in crate::worker::server) server: Arc<Server>,
    /// The process that forks. The leader may be its wrapper.
    pub(in crate::worker::server) pid: u32,
    /// `None`: it must end.
    pub(super) channel: Option<Channel>,
    /// When to kill it, because it has not ended.
    pub(in crate::worker::server) kill_at: Option<Moment>,
    /// The descriptors that the worker replaces in each copy.
    pub(super) replaced: Vec<(Descriptor, Substitute)>,
    /// The names of the threads that it has kept after its first fork; `None`: it has made no copy yet.
    pub(in crate::worker::server) threads: Option<Vec<String>>,
}

impl Template {
    /// `process` has loaded its code.
    pub(in crate::worker::server) fn new(mut process: Process, server: Arc<Server>, pid: u32) -> Self {
        Self {
            channel: process.loading.take().and_then(|loading| loading.channel),
            process,
            server,
            pid,
            kill_at: None,
            replaced: Vec::new(),
            threads: None,
        }
    }

    /// Fails with the reason if its copies would disturb each other. It closes some descriptors itself.
    pub(in crate::worker::server) fn check(&mut self, closed: &[RawFd]) -> Result<(), String> {
        checks::others(&self.process, self.pid)?;
        self.replaced = checks::descriptors(&self.process, self.pid, closed)?;
        Ok(())
    }

    /// It has made a copy. Returns a warning if it has threads that the copy lacks. Libraries that expect a fork have ended theirs.
    pub(in crate::worker::server) fn on_copy(&mut self) -> Option<String> {
        let mut names = self.threads.get_or_insert_with(|| other_threads(self.pid)).clone();
        names.sort();
        names.dedup();
        (!names.is_empty()).then(|| {
            format!(
                "the template has threads that its copies lack ({}), so a server may hang; start them in setup",
                names.join(", ")
            )
        })
    }

    pub(in crate::worker::server) const fn is_ending(&self) -> bool {
        self.channel.is_none()
    }

    /// Lets it exit with its exit handlers. These may remove files that its copies use, so it must have none.
    pub(in crate::worker::server) fn end(&mut self, now: Moment) {
        if self.channel.take().is_some() {
            (self.process.ending, self.kill_at) = (Ending::Asked, Some(now + EXIT_MAX));
        }
    }

    /// Ends it at once. Its copies go on.
    pub(in crate::worker::server) fn kill(&mut self) {
        self.process.leader.signal(Signal::KILL);
        (self.process.ending, self.channel, self.kill_at) = (Ending::Killed, None, None);
    }
}
