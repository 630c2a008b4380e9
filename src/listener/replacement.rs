//! Replaces a listener's process without downtime, for example to upgrade zhit.
//!
//! The successor inherits the listening socket. Once it is ready, the predecessor stops accepting clients, and exits
//! after its last Hit. Until then, the two talk over the successor's stdin. The successor sends its pid, followed by
//! one byte when it is ready. The predecessor sends its number of remaining Hits, so that together they respect
//! `--limit`. All numbers are four bytes in native byte order.
//!
//! The predecessor owns the socket until it has sent its first message. A successor that exits before then must not
//! touch the socket.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::process;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use rustix::stdio::{dup2_stdin, stdin};
use zhit_core::protocol::Moment;

use crate::os::notify::watchdog;
use crate::os::{signals, spawn};
use crate::sockets::Listening;

/// How long the successor may take to become ready.
const READY_WITHIN: Duration = Duration::from_secs(30);

const NUMBER_BYTES: usize = size_of::<u32>();

/// The reason reported when the successor exits early.
const EXITED: &str = "it exited before it was ready; see the lines above for the reason";

/// The predecessor's handle to the process that is replacing it.
pub(super) struct Successor {
    channel: UnixStream,
    received: Vec<u8>,
    give_up_at: Moment,
    /// The last number of Hits that was sent to it.
    sent_hits: Option<u32>,
}

impl Successor {
    /// Starts this program again with the same path and arguments, which runs a new version if one was installed there.
    pub(super) fn start(now: Moment, socket: &Listening) -> io::Result<Self> {
        if process::id() == 1 {
            let why =
                "this is process 1 of a container, which would stop if this process exited; restart the container";
            return Err(io::Error::other(why));
        }
        let mut words = std::env::args_os();
        let program = words
            .next()
            .ok_or_else(|| io::Error::other("the name of the program is missing"))?;
        let (channel, theirs) = UnixStream::pair()?;
        channel.set_nonblocking(true)?;
        let mut command = process::Command::new(program);
        command
            .args(words)
            .env("LISTEN_FDS", "1")
            .env("LISTEN_FDNAMES", socket.inherited_name())
            .stdin(OwnedFd::from(theirs));
        watchdog::pass_on(&mut command);
        spawn::succeed_this_process(&mut command, socket.as_fd().try_clone_to_owned()?)?;
        let mut launcher = signals::unblocked(|| command.spawn())?;
        // The launcher has already exited. If SIGCHLD is ignored, there is no exit status.
        let _ = launcher.wait();
        Ok(Self {
            channel,
            received: Vec::new(),
            give_up_at: now + READY_WITHIN,
            sent_hits: None,
        })
    }

    /// Once the successor is ready, leaves the socket to it and returns its pid. Returns `None` until then. `hits` is
    /// the number of Hits remaining in the earlier processes.
    ///
    /// # Errors
    /// The reason why the successor will never be ready.
    pub(super) fn ready(&mut self, now: Moment, hits: usize) -> Result<Option<Pid>, String> {
        let mut bytes = [0; NUMBER_BYTES + 1];
        match self.channel.read(&mut bytes) {
            Ok(count @ 1..) => self.received.extend_from_slice(&bytes[..count]),
            Err(error) if is_empty(&error) => {}
            Ok(_) | Err(_) => return Err(EXITED.to_owned()),
        }
        if self.received.len() > NUMBER_BYTES {
            self.report_hits(hits);
            return if self.sent_hits.is_some() {
                Ok(self.pid())
            } else {
                Err(EXITED.to_owned())
            };
        }
        if now >= self.give_up_at {
            self.stop();
            let limit = humantime::format_duration(READY_WITHIN);
            return Err(format!("it was not ready within {limit}"));
        }
        Ok(None)
    }

    fn pid(&self) -> Option<Pid> {
        Pid::from_raw(i32::from_ne_bytes(*self.received.first_chunk()?))
    }

    /// Asks the process to exit.
    pub(super) fn stop(&self) {
        // This fails if it has exited.
        let _ = self.pid().map(|pid| kill_process(pid, Signal::TERM));
    }

    /// When to call [`ready`](Self::ready) again if no event arrives first.
    pub(super) const fn next_deadline(&self) -> Moment {
        self.give_up_at
    }

    /// Tells the successor how many Hits the earlier processes still have.
    pub(super) fn report_hits(&mut self, count: usize) {
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        if self.sent_hits != Some(count) && self.channel.write_all(&count.to_ne_bytes()).is_ok() {
            self.sent_hits = Some(count);
        }
    }
}

/// Whether this error means that there is nothing to read now.
fn is_empty(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted)
}

impl AsFd for Successor {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.channel.as_fd()
    }
}

/// The successor's handle to the process that it is replacing.
pub(super) struct Predecessor {
    channel: UnixStream,
    /// Its number of remaining Hits, or `None` until it has reported one.
    hits: Option<usize>,
    has_exited: bool,
}

impl Predecessor {
    /// The process that passed on the socket, or `None` if there is none or it has exited.
    pub(super) fn of(socket: &Listening) -> Option<Self> {
        if !socket.is_passed_on() {
            return None;
        }
        let channel = UnixStream::from(stdin().try_clone_to_owned().ok()?);
        // Keep only this copy open, so that the predecessor sees EOF when this process exits.
        dup2_stdin(File::open("/dev/null").ok()?).ok()?;
        channel.set_nonblocking(true).ok()?;
        Some(Self {
            channel,
            hits: None,
            has_exited: false,
        })
    }

    /// Reports that this process accepts clients.
    pub(super) fn report_ready(&mut self) {
        // This fails if the previous process has exited.
        let _ = self.channel.write_all(&[1]);
    }

    /// Reads how many Hits the predecessor still has.
    pub(super) fn turn(&mut self) {
        let mut bytes = [0; NUMBER_BYTES * 64];
        match self.channel.read(&mut bytes) {
            Ok(count @ 1..) => {
                let last = bytes[..count].last_chunk().map(|last| u32::from_ne_bytes(*last));
                self.hits = last.map(|last| last as usize).or(self.hits);
            }
            Err(error) if is_empty(&error) => {}
            Ok(_) | Err(_) => self.has_exited = true,
        }
    }

    /// Its number of remaining Hits, or `None` until it has reported one.
    pub(super) const fn hits(&self) -> Option<usize> {
        self.hits
    }

    pub(super) const fn has_exited(&self) -> bool {
        self.has_exited
    }
}

impl AsFd for Predecessor {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.channel.as_fd()
    }
}
