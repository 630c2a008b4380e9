//! Holds a Python server at its crash, without any native code in the server.
//!
//! The server gives `faulthandler` a pipe that has room for a single packet. The handler's first write wakes the
//! supervisor, and its second blocks until the supervisor reads. The other half is `_Crashes` in `server.py`.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::fd::AsRawFd as _;
use std::time::Duration;

use rustix::fs::{Mode, OFlags};
use rustix::pipe::{PipeFlags, fcntl_setpipe_size, pipe_with};
use rustix::process::Signal;
use zhit_core::protocol::Moment;

use crate::net::{Interest, Poll};
use crate::os::{first_uncaught, thread_writing_to};
use crate::worker::process::crash::Crash;

/// The signals that `faulthandler` catches. It gives up the one that has arrived before it writes anything.
const CAUGHT: [Signal; 5] = [Signal::SEGV, Signal::BUS, Signal::ILL, Signal::FPE, Signal::ABORT];

/// How long the crashed thread may take from its first write to its second. It needs only a moment on a CPU.
const SECOND_WRITE_MAX: Duration = Duration::from_secs(1);

/// How often to look for that thread meanwhile.
const LOOK_EVERY: Duration = Duration::from_millis(1);

/// The maximum size of a packet, and how many packets the pipe holds once the server may die. Linux allows 1 MiB.
const PACKET_BYTES: usize = 4096;
const PACKETS_MAX: usize = 256;

pub(super) struct TracebackPipe {
    /// This end can also write, so the pipe never reports that it is closed.
    file: File,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    /// The next packet may announce a crash.
    Armed,
    /// The first packet arrived at `since`, and its writer is not known yet.
    Searching { since: Moment, next_look: Moment },
    /// The crashed thread is blocked.
    Holding,
    /// The server may finish its traceback and die.
    Released,
}

impl TracebackPipe {
    pub(super) fn new() -> io::Result<Self> {
        let (reader, _writer) = pipe_with(PipeFlags::CLOEXEC)?;
        let flags = OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = rustix::fs::open(format!("/proc/self/fd/{}", reader.as_raw_fd()), flags, Mode::empty())?;
        fcntl_setpipe_size(&file, PACKET_BYTES)?;
        Ok(Self {
            file: file.into(),
            state: State::Armed,
        })
    }

    /// The descriptor, which the server opens through `/proc`.
    pub(super) fn number(&self) -> u32 {
        self.file.as_raw_fd().unsigned_abs()
    }

    /// Returns the crash, once, if this process has begun its traceback. Anything else is passed to `take`: a child
    /// that native code has forked shares the pipe, and its crash must not pass for the server's.
    pub(super) fn observe(&mut self, pid: u32, now: Moment, take: impl FnMut(&[u8])) -> Option<Crash> {
        let since = match self.state {
            State::Holding => return None,
            State::Released => {
                self.drain(take);
                return None;
            }
            State::Armed if rustix::io::ioctl_fionread(&self.file).unwrap_or(0) == 0 => return None,
            State::Armed => now,
            State::Searching { since, .. } => since,
        };
        let Some(signal) = first_uncaught(pid, &CAUGHT) else {
            self.state = State::Armed;
            self.drain(take);
            return None;
        };
        let Some(thread_id) = thread_writing_to(pid, &self.file) else {
            if now.since(since) < SECOND_WRITE_MAX {
                let next_look = now + LOOK_EVERY;
                self.state = State::Searching { since, next_look };
            } else {
                self.release();
            }
            return None;
        };
        self.state = State::Holding;
        Some(Crash {
            signal: signal.as_raw(),
            thread: 0,
            thread_id,
            instruction: 0,
            is_overflow: false,
            is_secret: false,
        })
    }

    /// Stops holding the server, for good.
    pub(super) fn release(&mut self) {
        self.state = State::Released;
        // If this fails, the traceback merely takes longer.
        let _ = fcntl_setpipe_size(&self.file, PACKETS_MAX * PACKET_BYTES);
    }

    fn drain(&self, mut take: impl FnMut(&[u8])) {
        let mut packet = [0; PACKET_BYTES];
        for _ in 0..PACKETS_MAX {
            match (&self.file).read(&mut packet) {
                Ok(count @ 1..) => take(&packet[..count]),
                _ => break,
            }
        }
    }

    pub(super) fn wait_for<'a>(&'a self, poll: &mut Poll<'a>) {
        if matches!(self.state, State::Armed | State::Released) {
            poll.fd(&self.file, Interest::READ);
        }
    }

    pub(super) const fn next_deadline(&self) -> Option<Moment> {
        match self.state {
            State::Searching { next_look, .. } => Some(next_look),
            State::Armed | State::Holding | State::Released => None,
        }
    }
}
