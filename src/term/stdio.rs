//! Unbuffered standard streams. Node and some CI runners leave them non-blocking for their child processes, so a read
//! or write can fail merely because the other side is slow. The standard library returns that error; this module waits
//! and retries.

use std::io::{self, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::{Errno, retry_on_intr};

use super::steps;

/// Standard input.
#[derive(Clone, Copy, Debug)]
pub struct Stdin;

impl Read for Stdin {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let stream = rustix::stdio::stdin();
        patiently(stream, PollFlags::IN, || rustix::io::read(stream, &mut *buffer))
    }
}

/// A standard stream to which this process writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    /// Replies.
    Stdout,
    /// Messages, and the stderr of handlers.
    Stderr,
}

impl AsFd for Output {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match self {
            Self::Stdout => rustix::stdio::stdout(),
            Self::Stderr => rustix::stdio::stderr(),
        }
    }
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Stderr if steps::are_shown() => {
                steps::pass_on(bytes);
                return Ok(bytes.len());
            }
            Self::Stderr => {}
            Self::Stdout => steps::on_stdout(bytes),
        }
        let stream = self.as_fd();
        patiently(stream, PollFlags::OUT, || rustix::io::write(stream, bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Stderr for the writer of the log's queue. With `-v`, [`Output::Stderr`] would lead back into that queue.
pub(super) struct UnqueuedStderr;

impl Write for UnqueuedStderr {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let stream = rustix::stdio::stderr();
        patiently(stream, PollFlags::OUT, || rustix::io::write(stream, bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads or writes. If the stream is non-blocking and not `ready`, this waits until it is.
fn patiently(
    stream: BorrowedFd<'_>,
    ready: PollFlags,
    mut transfer: impl FnMut() -> rustix::io::Result<usize>,
) -> io::Result<usize> {
    loop {
        match retry_on_intr(&mut transfer) {
            Err(Errno::AGAIN) => {
                retry_on_intr(|| poll(&mut [PollFd::new(&stream, ready)], None))?;
            }
            result => return Ok(result?),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[test]
    fn a_slow_reader_of_a_non_blocking_pipe_gets_all_bytes() {
        let (mut reader, writer) = io::pipe().unwrap();
        rustix::io::ioctl_fionbio(&writer, true).unwrap();
        let sent: Vec<u8> = (0..300_000_u32).map(|number| number as u8).collect();
        let expected = sent.clone();
        let writing = thread::spawn(move || {
            let mut rest = &sent[..];
            while !rest.is_empty() {
                let write = || rustix::io::write(&writer, rest);
                let written = patiently(writer.as_fd(), PollFlags::OUT, write).unwrap();
                rest = &rest[written..];
            }
        });
        let mut received = Vec::new();
        reader.read_to_end(&mut received).unwrap();
        writing.join().unwrap();
        assert!(received == expected);
    }

    #[test]
    fn a_closed_reader_is_an_error() {
        let (reader, writer) = io::pipe().unwrap();
        drop(reader);
        let write = || rustix::io::write(&writer, b"x");
        let error = patiently(writer.as_fd(), PollFlags::OUT, write).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::BrokenPipe);
    }
}
