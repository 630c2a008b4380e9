//! Reads the stdout and stderr of a server process, and passes them on to the worker's stderr.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use tracing::info;
use zhit_core::protocol::message::Channel;

use crate::sync;
use crate::term::log::{self, SERVER_OUTPUT};
use crate::worker::handler::OutputPipe;
use crate::worker::process::last_output::{LastOutput, SharedLastOutput};

/// The maximum line length, enough for a JSON record with a long traceback. The log truncates longer lines, and plain
/// output forwards them in pieces.
const LINE_BYTES_MAX: usize = 256 * 1024;

/// The limits on bytes per read and reads per turn, so that a chatty server does not delay the loop (rule A1).
const READ_BYTES: usize = 4096;
const READS_MAX: usize = 16;

pub(super) struct ServerOutput {
    pub(super) output_pipe: OutputPipe,
    /// Set once the process has started.
    pub(super) pid: u32,
    /// Set with `--output-in-errors`.
    pub(super) last_output: Option<SharedLastOutput>,
    /// Output that has arrived by another route, and follows that of the pipe.
    added: Vec<u8>,
    splitter: Splitter,
}

impl ServerOutput {
    /// Returns the worker's end and the process's end. With `is_plain`, the output is forwarded unchanged
    /// (`--plain-output`). If it `is_in_errors`, its end is also kept for the caller.
    pub(super) fn new(is_plain: bool, is_in_errors: bool) -> io::Result<(Self, OwnedFd)> {
        let (output_pipe, theirs) = OutputPipe::new(Channel::Stderr)?;
        let splitter = Splitter {
            is_plain,
            ..Splitter::default()
        };
        let last_output = match output_pipe.fd() {
            Some(pipe) if is_in_errors => Some(Arc::new(Mutex::new(LastOutput::new(pipe.try_clone_to_owned()?)))),
            _ => None,
        };
        let pid = 0;
        Ok((
            Self {
                output_pipe,
                pid,
                last_output,
                added: Vec::new(),
                splitter,
            },
            theirs,
        ))
    }

    /// Adds bytes that the next call of [`pass_on`](Self::pass_on) forwards, as if the process had printed them.
    pub(super) fn add(&mut self, bytes: &[u8]) {
        self.added.extend_from_slice(bytes);
    }

    /// Forwards new output, or all that remains if the process `has_ended`. `is_new` sees each line, and returns
    /// whether to log it.
    pub(super) fn pass_on(&mut self, has_ended: bool, mut is_new: impl FnMut(&str) -> bool) {
        let (pid, is_plain) = (self.pid, self.splitter.is_plain);
        let mut take = |piece: &[u8]| {
            let line = String::from_utf8_lossy(piece.trim_suffix(b"\n"));
            let is_new = is_new(&line);
            if is_plain {
                log::pass_on(piece);
            } else if is_new {
                info!(target: SERVER_OUTPUT, "server {pid}: {line}");
            }
        };
        if has_ended || !self.added.is_empty() {
            self.output_pipe.count_unread();
        }
        let mut reads = 0;
        while (reads < READS_MAX || self.output_pipe.has_unread())
            && let Some(bytes) = self.read()
        {
            self.splitter.split(&bytes, &mut take);
            reads += 1;
        }
        self.splitter.split(&std::mem::take(&mut self.added), &mut take);
        if has_ended || self.output_pipe.fd().is_none() {
            self.splitter.finish(&mut take);
        }
        if has_ended && let Some(last_output) = &self.last_output {
            sync::lock(last_output).on_exit();
        }
    }

    fn read(&mut self) -> Option<Bytes> {
        let mut read = || Some(self.output_pipe.read(READ_BYTES)?.0);
        match &self.last_output {
            Some(last_output) => sync::lock(last_output).read(read),
            None => read(),
        }
    }
}

impl Drop for ServerOutput {
    /// A worker that exits immediately does not wait for its servers to exit.
    fn drop(&mut self) {
        self.pass_on(true, |_| true);
    }
}

/// Splits output into lines, so that the lines of several servers do not mix.
#[derive(Default)]
struct Splitter {
    is_plain: bool,
    /// The start of an incomplete line.
    line: Vec<u8>,
    /// How many bytes of this line were beyond the limit.
    cut_bytes: usize,
    /// Set if this line contains a carriage return. That indicates a progress bar, so plain output does not wait for
    /// the newline.
    is_redrawn: bool,
}

impl Splitter {
    fn split(&mut self, bytes: &[u8], take: &mut impl FnMut(&[u8])) {
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            let is_end = piece.ends_with(b"\n");
            if self.is_plain {
                self.line.extend_from_slice(piece);
                self.is_redrawn = !is_end && (self.is_redrawn || piece.contains(&b'\r'));
            } else {
                let text = piece.trim_suffix(b"\n");
                let (kept, cut) = text.split_at(text.len().min(LINE_BYTES_MAX - self.line.len()));
                self.line.extend_from_slice(kept);
                self.cut_bytes += cut.len();
            }
            if is_end || self.is_redrawn || self.line.len() > LINE_BYTES_MAX {
                self.give(take);
            }
        }
    }

    /// Passes on an incomplete last line.
    fn finish(&mut self, take: &mut impl FnMut(&[u8])) {
        if !self.line.is_empty() {
            self.give(take);
        }
    }

    fn give(&mut self, take: &mut impl FnMut(&[u8])) {
        let cut_bytes = std::mem::take(&mut self.cut_bytes);
        if cut_bytes > 0 {
            let mark = format!(" [zhit has cut {cut_bytes} bytes; --plain-output cuts nothing]");
            self.line.extend_from_slice(mark.as_bytes());
        }
        take(&self.line);
        self.line.clear();
        self.line.shrink_to(READ_BYTES);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The pieces that are forwarded before the process exits.
    fn pieces(is_plain: bool, writes: &[&str]) -> Vec<String> {
        let mut splitter = Splitter {
            is_plain,
            ..Splitter::default()
        };
        let mut pieces = Vec::new();
        for bytes in writes {
            splitter.split(bytes.as_bytes(), &mut |piece| {
                pieces.push(String::from_utf8_lossy(piece).into_owned());
            });
        }
        pieces
    }

    #[test]
    fn plain_output_waits_for_the_end_of_a_line_but_not_of_a_progress_bar() {
        let writes = ["a", "b\r\n\n", "\r1%", "\r2", "%", "\nc"];
        assert_eq!(pieces(true, &writes), ["ab\r\n", "\n", "\r1%", "\r2", "%", "\n"]);
    }

    #[test]
    fn only_the_log_cuts_a_line() {
        let longest = "x".repeat(LINE_BYTES_MAX);
        let writes = [&longest, "\n", &longest, "ab", "c\n", "next\n"];
        let cut = format!("{longest} [zhit has cut 3 bytes; --plain-output cuts nothing]");
        assert!(pieces(false, &writes) == [&longest, &cut, "next"]);
        assert!(pieces(true, &writes).concat() == writes.concat());
    }
}
