//! The log of brokers and workers on stderr. Their loops must never wait for the reader of the log, so a line is
//! dropped if the pipe is full. The next line then says how many are missing.

use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::{Mutex, PoisonError};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

/// The target of lines that a server has written. They appear at each log level, because they can explain a crash.
pub const SERVER_OUTPUT: &str = "server";

/// The target of the few lines by which `zhit serve` reports what it does.
pub const FOREGROUND: &str = "serve";

/// If poll(2) reports a pipe as writable, a write of this size does not block (`PIPE_BUF`).
pub const AT_ONCE_BYTES_MAX: usize = 4096;

/// Longest line. The remaining bytes are for the line about missing lines.
const LINE_BYTES_MAX: usize = AT_ONCE_BYTES_MAX - 128;

/// Number of lines that were dropped since the last write.
static DROPPED: Mutex<u64> = Mutex::new(0);

/// Writes lines to stderr. It never blocks or fails.
#[derive(Clone, Copy, Debug, Default)]
pub struct Log;

impl Write for Log {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        // The lock is held during the write, so that no other thread can fill the pipe after the check.
        let mut dropped = DROPPED.lock().unwrap_or_else(PoisonError::into_inner);
        let stderr = io::stderr();
        if takes_at_once(&stderr) {
            // If stderr cannot be written, there is no other place for the error.
            let _ = stderr
                .lock()
                .write_all(&with_dropped(line, std::mem::take(&mut *dropped)));
        } else {
            *dropped += 1;
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Whether a write of [`AT_ONCE_BYTES_MAX`] would not block.
pub fn takes_at_once(stream: impl AsFd) -> bool {
    let mut fds = [PollFd::new(&stream, PollFlags::OUT)];
    let ready = poll(&mut fds, Some(&Timespec { tv_sec: 0, tv_nsec: 0 }));
    ready == Ok(1) && fds[0].revents().contains(PollFlags::OUT)
}

/// The line, cut to its limit, with a line before it if others were dropped.
fn with_dropped(line: &[u8], dropped: u64) -> Vec<u8> {
    let mut text = Vec::with_capacity(line.len());
    if dropped > 0 {
        text.extend_from_slice(
            format!("({dropped} lines are missing: the reader of this log was too slow)\n").as_bytes(),
        );
    }
    if line.len() > LINE_BYTES_MAX {
        text.extend_from_slice(&line[..LINE_BYTES_MAX - 1]);
        text.push(b'\n');
    } else {
        text.extend_from_slice(line);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_line_counts_dropped_lines() {
        assert_eq!(with_dropped(b"a line\n", 0), b"a line\n");
        let text = with_dropped(b"a line\n", 3);
        assert_eq!(
            text,
            b"(3 lines are missing: the reader of this log was too slow)\na line\n"
        );
    }

    #[test]
    fn a_long_line_is_cut_to_one_write() {
        let text = with_dropped(&[b'x'; 10_000], u64::MAX);
        assert!(text.len() <= AT_ONCE_BYTES_MAX);
        assert_eq!(text.last(), Some(&b'\n'));
    }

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
