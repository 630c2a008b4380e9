//! A template that has loaded its code.

use std::os::fd::RawFd;

use rustix::process::Signal;

use super::checks::{self, Substitute};
use crate::os::family::bare_templates;
use crate::os::heritage::{Descriptor, other_threads};
use crate::worker::crashes::Ending;
use crate::worker::server::supervisor::channel::{Channel, Loading};
use crate::worker::server::supervisor::process::SupervisedProcess;

pub(in crate::worker::server::supervisor) struct Template {
    pub(in crate::worker::server::supervisor) process: SupervisedProcess,
    /// The process that forks. The leader may be its wrapper.
    pub(in crate::worker::server::supervisor) pid: u32,
    /// `None` once it has been told to end.
    pub(super) channel: Option<Channel>,
    /// The descriptors that the worker replaces in each copy.
    pub(super) replaced: Vec<(Descriptor, Substitute)>,
    /// The names of the threads that it still had after its first fork; `None` until it has made a copy.
    threads: Option<Vec<String>>,
}

impl Template {
    /// `process` has loaded its code.
    pub(in crate::worker::server::supervisor) fn new(process: SupervisedProcess, loading: Loading, pid: u32) -> Self {
        if let Some(guard) = &process.info.guard {
            guard.on_template();
        }
        if loading.is_bare {
            bare_templates().insert(process.leader.pid());
        }
        Self {
            channel: loading.channel,
            process,
            pid,
            replaced: Vec::new(),
            threads: None,
        }
    }

    /// Fails with the reason if its copies would interfere with each other. The template closes the `closed`
    /// descriptors itself.
    pub(in crate::worker::server::supervisor) fn check(&mut self, closed: &[RawFd]) -> Result<(), String> {
        checks::others(&self.process, self.pid)?;
        self.replaced = checks::descriptors(&self.process, self.pid, closed)?;
        Ok(())
    }

    /// After a fork, returns a warning if the template has threads that the copy lacks. Fork-aware libraries have
    /// stopped theirs by then.
    pub(in crate::worker::server::supervisor) fn on_copy(&mut self) -> Option<String> {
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

    /// False once it has been told to end.
    pub(in crate::worker::server::supervisor) const fn takes_orders(&self) -> bool {
        self.channel.is_some()
    }

    /// Lets the template exit normally. Call this only when no copies are left, because its exit handlers may remove
    /// files that they use.
    pub(in crate::worker::server::supervisor) fn end(&mut self) {
        self.process.ending = Ending::Asked;
        self.channel = None;
    }

    /// Kills it immediately. Its copies keep running.
    pub(in crate::worker::server::supervisor) fn kill(&mut self) {
        self.process.leader.signal(Signal::KILL);
        self.process.ending = Ending::Killed;
        self.channel = None;
    }
}
