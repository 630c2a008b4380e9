//! What a server has printed during a Hit, for that Hit's error if the server exits (`--output-in-errors`).
//!
//! The output of a process does not say which Hit caused it, and one caller must not read another's data. So it counts
//! only if the Hit has had the process to itself, and only from the point in the pipe at which the Hit began. A slot
//! marks that point while the control thread may be reading, so both hold the lock around their system call.

use std::os::fd::OwnedFd;
use std::sync::{Arc, Mutex};

use bytes::{Bytes, BytesMut};
use zhit_core::text::one_line;

use crate::sockets::keep_tail;
use crate::sync;

/// How much of the output an error quotes. The SPICE library's message needs 2 KB, and the whole error must fit into a
/// note of 4 KiB.
const SHOWN_BYTES_MAX: usize = 2500;

/// How much of an unfinished line is kept. A Python stack dump ends with one line that lists all extension modules.
const LINE_BYTES_MAX: usize = 64 * 1024;

/// Separates the lines, because an error is a single line.
const SEPARATOR: &str = " | ";

/// Python's `faulthandler` writes this before the stacks of all threads. They would displace the library's message, and
/// the crash report has them.
const DUMP_START: &str = "Fatal Python error: ";

/// The unindented lines of such a dump begin with one of these.
const DUMP_LINES: [&str; 5] = [
    "Current thread",
    "Thread 0x",
    "Stack (most recent",
    "Extension modules:",
    "Python runtime state:",
];

/// A process's [`LastOutput`], which the control thread and the slots share.
pub(crate) type SharedLastOutput = Arc<Mutex<LastOutput>>;

/// Counts a Hit or a broadcast as a user of its process, until this value is dropped.
pub(crate) struct OutputUser(SharedLastOutput);

impl OutputUser {
    /// `has_unended_hits` is set if the process is still running Hits whose slots have moved on.
    pub(super) fn begin(output: &SharedLastOutput, has_unended_hits: bool) -> Self {
        sync::lock(output).on_user_began(has_unended_hits);
        Self(Arc::clone(output))
    }

    /// The output that this user may see, on one line.
    pub(crate) fn text(&self) -> Option<String> {
        sync::lock(&self.0).text()
    }
}

impl Drop for OutputUser {
    fn drop(&mut self) {
        sync::lock(&self.0).on_user_ended();
    }
}

/// Follows the output of one process, and the Hits and broadcasts that use it.
pub(crate) struct LastOutput {
    /// A copy of the pipe's reading end; `None` once the process has exited.
    pipe: Option<OwnedFd>,
    users: usize,
    /// `None` unless the only user has been alone since it began.
    transcript: Option<Transcript>,
}

impl LastOutput {
    pub(crate) const fn new(pipe: OwnedFd) -> Self {
        Self {
            pipe: Some(pipe),
            users: 0,
            transcript: None,
        }
    }

    fn on_user_began(&mut self, has_unended_hits: bool) {
        self.users += 1;
        let is_alone = self.users == 1 && !has_unended_hits;
        let pipe = if is_alone { self.pipe.as_ref() } else { None };
        let unread = pipe.and_then(|pipe| rustix::io::ioctl_fionread(pipe).ok());
        self.transcript = unread.map(Transcript::after);
    }

    fn on_user_ended(&mut self) {
        self.users = self.users.saturating_sub(1);
        self.transcript = None;
    }

    /// Calls `read` to take the next bytes from the pipe, and returns them.
    pub(crate) fn read(&mut self, read: impl FnOnce() -> Option<Bytes>) -> Option<Bytes> {
        let bytes = read()?;
        if let Some(transcript) = &mut self.transcript {
            transcript.on_output(&bytes);
        }
        Some(bytes)
    }

    /// The process has exited, and all its output has been read.
    pub(crate) fn on_exit(&mut self) {
        self.pipe = None;
        self.transcript.iter_mut().for_each(Transcript::end_line);
    }

    fn text(&self) -> Option<String> {
        let transcript = self.transcript.as_ref()?;
        (!transcript.text.is_empty()).then(|| transcript.text.clone())
    }
}

/// The end of the output since a Hit began. Pure.
#[derive(Default)]
struct Transcript {
    /// How many of the next bytes were written before the Hit began.
    stale_bytes: u64,
    /// The start of an unfinished line.
    line: BytesMut,
    is_in_dump: bool,
    /// The escaped lines, with their separators.
    text: String,
}

impl Transcript {
    fn after(stale_bytes: u64) -> Self {
        Self {
            stale_bytes,
            ..Self::default()
        }
    }

    fn on_output(&mut self, bytes: &[u8]) {
        let stale = self.stale_bytes.min(bytes.len() as u64);
        self.stale_bytes -= stale;
        for piece in bytes[stale as usize..].split_inclusive(|byte| *byte == b'\n') {
            keep_tail(&mut self.line, piece, LINE_BYTES_MAX);
            if piece.ends_with(b"\n") {
                self.end_line();
            }
        }
    }

    fn end_line(&mut self) {
        let line = self.line.split();
        let line = String::from_utf8_lossy(&line);
        if let Some((before, reason)) = line.split_once(DUMP_START) {
            self.is_in_dump = true;
            // After a signal, the reason is just its name. Otherwise it has the form "function: message".
            return self.add(if reason.contains(": ") { &line } else { before });
        }
        self.is_in_dump &= line.starts_with([' ', '\n', '<']) || DUMP_LINES.iter().any(|start| line.starts_with(start));
        if !self.is_in_dump {
            self.add(&line);
        }
    }

    /// Adds a line, unless it is blank or just a rule such as "=====".
    fn add(&mut self, line: &str) {
        if !line.contains(char::is_alphanumeric) {
            return;
        }
        if !self.text.is_empty() {
            self.text += SEPARATOR;
        }
        self.text += &one_line(line.trim());
        if self.text.len() > SHOWN_BYTES_MAX {
            let cut = self
                .text
                .ceil_char_boundary(self.text.len() - SHOWN_BYTES_MAX + '…'.len_utf8());
            self.text.replace_range(..cut, "…");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{PipeReader, PipeWriter, Read as _, Write as _};

    use super::*;

    fn shown(output: &str) -> String {
        let mut transcript = Transcript::default();
        output
            .as_bytes()
            .chunks(7)
            .for_each(|bytes| transcript.on_output(bytes));
        transcript.end_line();
        transcript.text
    }

    #[test]
    fn the_end_of_the_output_fits_into_one_line() {
        assert_eq!(
            shown("=====\n\n  no file\r\n\x1b[2J\nSTOP 3"),
            "no file | \\x1b[2J | STOP 3"
        );
        for filler in ["ä", "a line\n", "a\x01"] {
            let text = shown(&(filler.repeat(100_000) + "the end"));
            assert!(text.starts_with('…') && text.ends_with("the end"), "{text}");
            assert!(
                (SHOWN_BYTES_MAX - 1..=SHOWN_BYTES_MAX).contains(&text.len()),
                "{}",
                text.len()
            );
        }
    }

    #[test]
    fn the_stack_dump_of_python_is_cut() {
        let thread = "Thread 0x00007f (most recent call first):\n  File \"a.py\", line 1 in f\n\n".repeat(200);
        let dump = format!(
            "\n\n{thread}Current thread 0x01 (most recent call first):\n\nExtension modules: numpy (total: 1)\n"
        );
        assert_eq!(
            shown(&format!("bad input{DUMP_START}Aborted{dump}later\n")),
            "bad input | later"
        );
        assert_eq!(
            shown(&format!("{DUMP_START}f: no GIL{dump}")),
            format!("{DUMP_START}f: no GIL")
        );
    }

    struct Process(LastOutput, PipeReader, PipeWriter);

    impl Process {
        fn new() -> Self {
            let (reader, writer) = std::io::pipe().unwrap();
            Self(LastOutput::new(reader.try_clone().unwrap().into()), reader, writer)
        }

        /// Prints a line, and exits. The worker has read nothing so far.
        fn exit(self, line: &str) -> Option<String> {
            let Self(mut output, mut reader, mut writer) = self;
            writer.write_all(line.as_bytes()).unwrap();
            drop(writer);
            let mut bytes = Vec::new();
            output.read(|| reader.read_to_end(&mut bytes).ok().map(|_| bytes.into()));
            output.on_exit();
            output.text()
        }
    }

    #[test]
    fn output_that_is_still_in_the_pipe_belongs_to_the_earlier_hit() {
        let mut process = Process::new();
        process.0.on_user_began(false);
        process.2.write_all(b"secret\nunfinished ").unwrap();
        process.0.on_user_ended();
        process.0.on_user_began(false);
        assert_eq!(process.exit("mine").as_deref(), Some("mine"));
    }

    #[test]
    fn a_hit_that_has_shared_its_process_gets_no_output() {
        let mut shared = Process::new();
        shared.0.on_user_began(false);
        shared.0.on_user_began(false);
        shared.0.on_user_ended();
        assert_eq!(shared.exit("whose?"), None);
        let mut busy = Process::new();
        busy.0.on_user_began(true);
        assert_eq!(busy.exit("whose?"), None);
    }
}
