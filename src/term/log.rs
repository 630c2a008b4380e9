//! Writes the log of brokers and workers, and their servers' output, to stderr. Their loops must never wait for its
//! reader, so a line that cannot be written immediately is queued, and a thread writes it.

mod queue;

use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::{Condvar, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use self::queue::{Author, Queue};
use super::stdio::{Output, UnqueuedStderr};
use crate::sync;

/// The log target for a server's output. These lines appear at every log level, because they can explain a crash.
pub const SERVER_OUTPUT: &str = "server";

/// The log target for the few lines in which `zhit serve` reports what it is doing.
pub const FOREGROUND: &str = "serve";

/// If poll(2) reports a pipe as writable, a write of this size does not block (`PIPE_BUF`).
pub const AT_ONCE_BYTES_MAX: usize = 4096;

/// How long to wait on exit for a slow reader to take the queued lines.
pub const FLUSH_MAX: Duration = Duration::from_secs(5);

/// The shorter wait if a signal asked for an immediate exit.
pub const HURRIED_FLUSH_MAX: Duration = Duration::from_millis(200);

struct State {
    queue: Queue,
    /// Whether the writer thread is running. It exits when the queue is empty.
    has_writer: bool,
}

static STATE: Mutex<State> = Mutex::new(State {
    queue: Queue::new(),
    has_writer: false,
});
static WRITER_EXITS: Condvar = Condvar::new();

/// Writes lines to stderr. It never blocks or fails.
#[derive(Clone, Copy, Debug, Default)]
pub struct Log;

impl Write for Log {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        add(Author::Zhit, line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes output of a server to stderr, unchanged. It never blocks or fails.
pub fn pass_on(output: &[u8]) {
    add(Author::Server, output);
}

/// Writes one of zhit's own lines. It never blocks or fails.
pub(super) fn add_line(line: &[u8]) {
    add(Author::Zhit, line);
}

/// Sets whether other output has left the cursor in the middle of a line.
pub(super) fn set_within_line(is_within_line: bool) {
    lock().queue.is_within_line = is_within_line;
}

/// Whether lines are waiting for the reader.
pub(super) fn is_behind() -> bool {
    lock().has_writer
}

/// Sets whether zhit's own lines begin with `zhit: `, to distinguish them from those of [`pass_on`].
pub fn mark_own_lines(marks: bool) {
    lock().queue.marks_own_lines = marks;
}

/// Waits until all lines are written, but not longer than `limit`.
pub fn flush(limit: Duration) {
    drop(WRITER_EXITS.wait_timeout_while(lock(), limit, |state| state.has_writer));
}

/// Whether [`AT_ONCE_BYTES_MAX`] bytes can be written without blocking.
pub fn takes_at_once(stream: impl AsFd) -> bool {
    let mut fds = [PollFd::new(&stream, PollFlags::OUT)];
    let ready = poll(&mut fds, Some(&Timespec { tv_sec: 0, tv_nsec: 0 }));
    ready == Ok(1) && fds[0].revents().contains(PollFlags::OUT)
}

fn lock() -> MutexGuard<'static, State> {
    sync::lock(&STATE)
}

fn add(author: Author, text: &[u8]) {
    // The lock is held during the write, so that no other thread can fill the pipe after the check.
    let mut state = lock();
    state.queue.push(author, text);
    if state.has_writer {
        return;
    }
    if state.queue.bytes() <= AT_ONCE_BYTES_MAX && takes_at_once(Output::Stderr) {
        write(&state.queue.take(AT_ONCE_BYTES_MAX));
    } else {
        // If the thread cannot start, the next line tries again.
        let writer = thread::Builder::new().name("log".to_owned()).spawn(write_queue);
        state.has_writer = writer.is_ok();
    }
}

fn write_queue() {
    loop {
        let mut state = lock();
        // Other processes may write to the same pipe, and only writes up to this size are atomic.
        let lines = state.queue.take(AT_ONCE_BYTES_MAX);
        if lines.is_empty() {
            state.has_writer = false;
            return WRITER_EXITS.notify_all();
        }
        drop(state);
        write(&lines);
    }
}

fn write(lines: &[u8]) {
    // If stderr cannot be written, there is no other place for the error.
    let _ = UnqueuedStderr.write_all(lines);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_pipe_would_block() {
        let (reader, mut writer) = io::pipe().expect("a pipe");
        assert!(takes_at_once(&writer));
        rustix::io::ioctl_fionbio(&writer, true).expect("cannot make the pipe non-blocking");
        while writer.write(&[0; 4096]).is_ok() {}
        assert!(!takes_at_once(&writer));
        drop(reader);
    }
}
