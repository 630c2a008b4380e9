//! A template (`--preload`): a process that has loaded the code, and forks a copy for each server. docs/sockets.md has the protocol.
//!
//! | module | task |
//! |---|---|
//! | `channel` | the sockets to a template and to a new copy |
//! | `checks` | refuses a template whose copies would disturb each other |
//! | `order` | asks for one copy, and adopts it |
//!
//! While a template loads, it is the process of the first server that needs it. So it fails and hangs like any other start.

mod channel;
mod checks;
mod order;

use std::os::fd::RawFd;
use std::sync::Arc;
use std::time::Duration;

use rustix::process::Signal;
use zhit_core::protocol::Moment;

pub(super) use self::channel::Channel;
use self::checks::Substitute;
pub(super) use self::order::Order;
use super::crashes::Ending;
use super::process::Process;
use crate::layout::Server;
use crate::os::heritage::{Descriptor, other_threads};

/// The first word of the message with which a template says that it has loaded its code.
const LOADED: &str = "template";

/// How long the exit handlers of a template may take.
const EXIT_MAX: Duration = Duration::from_secs(2);

/// A process that has been started as a template, and still loads its code.
pub(super) struct Loading {
    /// `None`: the process has closed its end.
    pub(super) channel: Option<Channel>,
    /// The number of that end.
    pub(super) number: RawFd,
}

pub(super) struct Template {
    pub(super) process: Process,
    /// The version that it has loaded. Each reload has another address.
    pub(super) server: Arc<Server>,
    /// The process that forks. The leader may be its wrapper.
    pub(super) pid: u32,
    /// `None`: it must end.
    channel: Option<Channel>,
    /// When to kill it, because it has not ended.
    pub(super) kill_at: Option<Moment>,
    /// The descriptors that the worker replaces in each copy.
    replaced: Vec<(Descriptor, Substitute)>,
    /// The names of the threads that it has kept after its first fork; `None`: it has made no copy yet.
    pub(super) threads: Option<Vec<String>>,
}

impl Loading {
    /// Whether the template has loaded its code. Then returns its pid, and the descriptors that it closes in each copy.
    pub(super) fn loaded(&mut self) -> Option<(u32, Vec<RawFd>)> {
        let Ok(received) = self.channel.as_ref()?.receive() else {
            self.channel = None;
            return None;
        };
        let (message, sender) = received?;
        let numbers = message.strip_prefix(LOADED)?.split_ascii_whitespace();
        let closed = numbers.flat_map(str::parse).chain([self.number]).collect();
        Some((sender.as_raw_pid().unsigned_abs(), closed))
    }
}

impl Template {
    /// `process` has [loaded](Loading::loaded) its code.
    pub(super) fn new(mut process: Process, server: Arc<Server>, pid: u32) -> Self {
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
    pub(super) fn check(&mut self, closed: &[RawFd]) -> Result<(), String> {
        checks::others(&self.process, self.pid)?;
        self.replaced = checks::descriptors(&self.process, self.pid, closed)?;
        Ok(())
    }

    /// It has made a copy. Returns a warning if it has threads that the copy lacks. Libraries that expect a fork have ended theirs.
    pub(super) fn on_copy(&mut self) -> Option<String> {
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

    pub(super) const fn is_ending(&self) -> bool {
        self.channel.is_none()
    }

    /// Lets it exit with its exit handlers. These may remove files that its copies use, so it must have none.
    pub(super) fn end(&mut self, now: Moment) {
        if self.channel.take().is_some() {
            (self.process.ending, self.kill_at) = (Ending::Asked, Some(now + EXIT_MAX));
        }
    }

    /// Ends it at once. Its copies go on.
    pub(super) fn kill(&mut self) {
        self.process.leader.signal(Signal::KILL);
        (self.process.ending, self.channel, self.kill_at) = (Ending::Killed, None, None);
    }
}
