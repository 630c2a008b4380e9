//! The worker's ends of a handler's pipes. They never block.
//!
//! Linux limits each user's pipe memory (`pipe-user-pages-soft`), so a pipe is enlarged only while a lot of data flows
//! through it.

use std::io;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};

use bytes::{Buf, Bytes};
use rustix::buffer::Buffer;
use rustix::io::Errno;
use zhit_core::protocol::limits::CONTROL_LINE_BYTES_MAX;
use zhit_core::protocol::message::Channel;

use crate::net::{Interest, Key, Poll};
use crate::sockets::{ReadBuffer, Source};

/// The size of a busy pipe: several chunks, so that both sides can work at the same time.
const WIDE_PIPE_BYTES: usize = 1024 * 1024;

/// The initial size of a pipe on Linux. Larger transfers need a wide pipe.
const NARROW_PIPE_BYTES: usize = 64 * 1024;

/// The maximum size of one read of control lines.
const LINES_READ_BYTES: usize = 4096;

/// The maximum number of control line reads per turn, so that a chatty handler does not delay the slot's loop (rule
/// A1).
const LINES_READS_MAX: usize = 16;

/// Makes reads and writes return `WouldBlock` instead of blocking. This does not change the handler's end of the pipe.
fn nonblocking(fd: impl Into<OwnedFd>) -> io::Result<OwnedFd> {
    let fd = fd.into();
    rustix::io::ioctl_fionbio(&fd, true)?;
    Ok(fd)
}

/// Widens a pipe, once. If the user's limit is reached, the pipe stays as it is. Returns whether it has more room now.
fn widen(fd: &OwnedFd, is_wide: &mut bool) -> bool {
    if std::mem::replace(is_wide, true) {
        return false;
    }
    rustix::pipe::fcntl_setpipe_size(fd, WIDE_PIPE_BYTES).is_ok()
}

/// Restores the usual size of a wide pipe, unless the pipe holds more than would fit.
fn narrow(fd: Option<&OwnedFd>, is_wide: &mut bool) {
    if *is_wide {
        *is_wide = fd.is_some_and(|fd| rustix::pipe::fcntl_setpipe_size(fd, NARROW_PIPE_BYTES) == Err(Errno::BUSY));
    }
}

/// The standard input of a handler.
#[derive(Default)]
pub(super) struct InputPipe {
    fd: Option<OwnedFd>,
    /// The piece that is waiting for room in the pipe.
    piece: Bytes,
    /// Whether the request ends after this piece.
    is_last: bool,
    is_wide: bool,
}

impl InputPipe {
    /// Creates the pipe, and returns the worker's end and the handler's end.
    pub(super) fn new() -> io::Result<(Self, OwnedFd)> {
        let (theirs, ours) = io::pipe()?;
        let input_pipe = Self {
            fd: Some(nonblocking(ours)?),
            ..Self::default()
        };
        Ok((input_pipe, theirs.into()))
    }

    pub(super) const fn wants_more(&self) -> bool {
        self.piece.is_empty() && !self.is_last
    }

    pub(super) fn feed(&mut self, bytes: Bytes, end: bool) {
        debug_assert!(self.wants_more(), "fed while a piece waits");
        self.piece = bytes;
        self.is_last |= end;
    }

    /// Takes a piece that is not the last, and writes as much of it as fits.
    pub(super) fn send(&mut self, bytes: Bytes) {
        self.feed(bytes, false);
        self.write(true);
    }

    /// Whether this process is blocked in a read from the pipe.
    pub(super) fn blocks(&self, pid: u32) -> bool {
        let fact = |name: &str| std::fs::read_to_string(format!("/proc/{pid}/{name}")).unwrap_or_default();
        let Some(ours) = &self.fd else { return false };
        // A process that is blocked on a pipe sleeps in the kernel function pipe_read or anon_pipe_read.
        if !fact("wchan").contains("pipe_read") {
            return false;
        }
        // The call's first argument is the descriptor. If the kernel hides it, assume stdin.
        let number = fact("syscall")
            .split(" 0x")
            .nth(1)
            .and_then(|hex| u32::from_str_radix(hex, 16).ok());
        let theirs = rustix::fs::stat(format!("/proc/{pid}/fd/{}", number.unwrap_or(0)));
        matches!((theirs, rustix::fs::fstat(ours)), (Ok(theirs), Ok(ours)) if theirs.st_ino == ours.st_ino)
    }

    /// Makes `poll` wait for room in the pipe, if a piece is waiting.
    pub(super) fn add_to<'a>(&'a self, poll: &mut Poll<'a>) -> Option<Key> {
        let fd = self.fd.as_ref()?;
        Some(poll.fd(fd, Interest::WRITE.when(!self.piece.is_empty())))
    }

    /// The number of bytes that the handler has not read yet, whether buffered here or in the pipe. `None` if that is
    /// unknown or the pipe is closed.
    pub(super) fn unread(&self) -> Option<u64> {
        let in_pipe = rustix::io::ioctl_fionread(self.fd.as_ref()?).ok()?;
        Some(in_pipe + self.piece.len() as u64)
    }

    /// Writes as much as the pipe takes, or nothing if it is not `ready`. Returns how many bytes were written, or
    /// dropped because the handler has closed its end.
    pub(super) fn write(&mut self, ready: bool) -> u64 {
        let before = self.piece.len();
        while ready
            && !self.piece.is_empty()
            && let Some(fd) = &self.fd
        {
            match rustix::io::write(fd, &self.piece) {
                Ok(count) => self.piece.advance(count),
                Err(Errno::INTR) => {}
                Err(Errno::AGAIN) if self.piece.len() >= NARROW_PIPE_BYTES && widen(fd, &mut self.is_wide) => {}
                Err(Errno::AGAIN) => break,
                // The handler has closed its end, so it does not want the rest.
                Err(_) => self.fd = None,
            }
        }
        if self.fd.is_none() {
            self.piece = Bytes::new();
        }
        if self.piece.is_empty() && self.is_last {
            self.fd = None;
        }
        (before - self.piece.len()) as u64
    }

    pub(super) const fn is_wide(&self) -> bool {
        self.is_wide
    }

    pub(super) fn narrow(&mut self) {
        narrow(self.fd.as_ref(), &mut self.is_wide);
    }

    /// Closes the pipe. The next [`write`](Self::write) drops the waiting piece.
    pub(super) fn close(&mut self) {
        self.fd = None;
    }
}

/// The standard output or standard error of a handler.
pub struct OutputPipe {
    fd: Option<OwnedFd>,
    pub(super) channel: Channel,
    /// Bytes that were in the pipe when the handler exited or finished a reply, and have not been read yet.
    unread: u64,
    is_wide: bool,
    buffer: ReadBuffer,
}

impl OutputPipe {
    /// Creates the pipe, and returns the worker's end and the handler's end.
    pub fn new(channel: Channel) -> io::Result<(Self, OwnedFd)> {
        let (ours, theirs) = io::pipe()?;
        let output_pipe = Self {
            fd: Some(nonblocking(ours)?),
            channel,
            unread: 0,
            is_wide: false,
            buffer: ReadBuffer::default(),
        };
        Ok((output_pipe, theirs.into()))
    }

    pub(super) const fn is_open(&self) -> bool {
        self.fd.is_some()
    }

    pub(super) const fn is_wide(&self) -> bool {
        self.is_wide
    }

    pub(super) fn narrow(&mut self) {
        narrow(self.fd.as_ref(), &mut self.is_wide);
    }

    /// The worker's end, as long as another process holds the other end.
    pub fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.fd.as_ref().map(|fd| fd.as_fd())
    }

    /// Whether output that was [counted](Self::count_unread) is still unread.
    pub const fn has_unread(&self) -> bool {
        self.unread > 0
    }

    /// If `is_wanted`, makes `poll` wait until the pipe has output or is closed.
    pub fn add_to<'a>(&'a self, poll: &mut Poll<'a>, is_wanted: bool) -> Option<Key> {
        let fd = self.fd.as_ref()?;
        Some(poll.fd(fd, Interest::READ.when(is_wanted)))
    }

    /// Call this when the handler has exited or finished a reply, at which point all its unread output is in the pipe.
    pub fn count_unread(&mut self) {
        let unread = self.fd.as_ref().map(rustix::io::ioctl_fionread);
        self.unread = unread.and_then(Result::ok).unwrap_or(0);
    }

    /// Reads at most `room` bytes of output into `out`. If `all`, it reads until the pipe is empty, otherwise until a
    /// read does not fill the buffer. Returns the number of bytes.
    pub(super) fn pass_on(&mut self, room: usize, all: bool, out: &mut Vec<(Channel, Bytes)>) -> usize {
        let mut left = room;
        while left > 0
            && let Some((chunk, is_full)) = self.read(left)
        {
            left -= chunk.len();
            out.push((self.channel, chunk));
            if !is_full && !all {
                break;
            }
        }
        room - left
    }

    /// Reads a chunk of at most `room` bytes; `room` must not be 0. The flag indicates that more may be available.
    /// Returns `None` if the pipe is empty or closed.
    pub fn read(&mut self, room: usize) -> Option<(Bytes, bool)> {
        let fd = self.fd.as_ref()?;
        match rustix::io::retry_on_intr(|| self.buffer.read(&Pipe(fd), room)) {
            Ok((chunk, full)) if !chunk.is_empty() => {
                self.unread = self.unread.saturating_sub(chunk.len() as u64);
                // After earlier transfers, the buffer may be too large for a narrow pipe to fill it.
                let is_busy = (full && chunk.len() >= NARROW_PIPE_BYTES / 4) || chunk.len() > NARROW_PIPE_BYTES / 2;
                if is_busy {
                    widen(fd, &mut self.is_wide);
                }
                Some((chunk, full))
            }
            Err(Errno::AGAIN) => {
                // The pipe is empty, so any counted bytes that are missing were read by another process.
                self.unread = 0;
                None
            }
            Ok(_) | Err(_) => {
                self.fd = None;
                self.unread = 0;
                None
            }
        }
    }
}

/// A pipe as the source of a read buffer.
struct Pipe<'a>(&'a OwnedFd);

impl Source for Pipe<'_> {
    fn read<B: Buffer<u8>>(&self, buffer: B) -> rustix::io::Result<B::Output> {
        rustix::io::read(self.0, buffer)
    }
}

/// The control lines of a handler.
pub(super) struct Lines {
    output_pipe: OutputPipe,
    /// The start of an incomplete line.
    line: Vec<u8>,
    /// Whether any bytes have arrived since [`take_activity`](Self::take_activity).
    has_activity: bool,
}

impl Lines {
    /// Creates the pipe, and returns the worker's end and the handler's end.
    pub(super) fn new() -> io::Result<(Self, OwnedFd)> {
        let (output_pipe, theirs) = OutputPipe::new(Channel::Stderr)?;
        let lines = Self {
            output_pipe,
            line: Vec::new(),
            has_activity: false,
        };
        Ok((lines, theirs))
    }

    /// Whether any bytes have arrived since the last call, or a line is still incomplete.
    pub(super) fn take_activity(&mut self) -> bool {
        std::mem::take(&mut self.has_activity) || !self.line.is_empty()
    }

    /// The pipe.
    pub(super) const fn output_pipe(&self) -> &OutputPipe {
        &self.output_pipe
    }

    /// If `is_wanted`, makes `poll` wait until more text arrives or the pipe is closed.
    pub(super) fn add_to<'a>(&'a self, poll: &mut Poll<'a>, is_wanted: bool) -> Option<Key> {
        self.output_pipe.add_to(poll, is_wanted)
    }

    /// Passes each complete line to `take`. Lines are truncated to [`CONTROL_LINE_BYTES_MAX`] bytes.
    pub(super) fn read(&mut self, mut take: impl FnMut(&str)) {
        for _ in 0..LINES_READS_MAX {
            let Some((bytes, _)) = self.output_pipe.read(LINES_READ_BYTES) else {
                break;
            };
            self.has_activity = true;
            self.split(&bytes, &mut take);
        }
        if !self.output_pipe.is_open() && !self.line.is_empty() {
            self.split(b"\n", &mut take);
        }
    }

    fn split(&mut self, bytes: &[u8], take: &mut impl FnMut(&str)) {
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            let text = piece.trim_suffix(b"\n");
            let room = CONTROL_LINE_BYTES_MAX - self.line.len();
            self.line.extend_from_slice(&text[..text.len().min(room)]);
            if text.len() < piece.len() {
                take(&String::from_utf8_lossy(&self.line));
                self.line.clear();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_complete_and_limited() {
        let (mut lines, theirs) = Lines::new().unwrap();
        let mut received = Vec::new();
        lines.read(|line| received.push(line.to_owned()));
        assert!(received.is_empty(), "no line was written yet");
        rustix::io::write(&theirs, b"one\n\ntw").unwrap();
        lines.read(|line| received.push(line.to_owned()));
        rustix::io::write(&theirs, b"o\n").unwrap();
        for _ in 0..8 {
            rustix::io::write(&theirs, &[b'x'; 4096]).unwrap();
            lines.read(|line| received.push(line.to_owned()));
        }
        assert_eq!(
            lines.line.len(),
            CONTROL_LINE_BYTES_MAX,
            "a line without an end needs no more memory"
        );
        rustix::io::write(&theirs, b"\nthe last").unwrap();
        drop(theirs);
        lines.read(|line| received.push(line.to_owned()));
        let long = "x".repeat(CONTROL_LINE_BYTES_MAX);
        assert_eq!(received, ["one", "", "two", &long, "the last"]);
        assert!(!lines.output_pipe.is_open(), "the other end is closed");
    }
}
