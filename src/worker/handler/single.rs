//! A program that serves a single request. This applies `--add-newline` and `--fail-on-stderr`, and notices when a
//! script may have needed a newline.

use std::time::Duration;

use bytes::Bytes;
use zhit_core::protocol::message::Channel;
use zhit_core::protocol::{Moment, Status};

use super::process::HandlerProcess;
use super::running::{RequestContext, RunningHandler, TurnResult};

/// What `--fail-on-stderr` knows about a request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stderr {
    Allowed,
    Unused,
    Written,
}

/// The process of one request.
pub(super) struct SingleRequest {
    process: HandlerProcess,
    adds_newline: bool,
    /// The last byte of the request so far.
    last_byte: Option<u8>,
    /// Bytes of the request that the process has not taken yet. An added newline does not count, because the client
    /// never sent it.
    untaken_bytes: u64,
    has_output: bool,
    stderr: Stderr,
    may_have_missed_request: bool,
}

impl SingleRequest {
    pub(super) const fn new(process: HandlerProcess, context: &RequestContext<'_>) -> Self {
        Self {
            process,
            adds_newline: context.adds_newline,
            last_byte: None,
            untaken_bytes: 0,
            has_output: false,
            stderr: if context.fails_on_stderr {
                Stderr::Unused
            } else {
                Stderr::Allowed
            },
            may_have_missed_request: false,
        }
    }

    /// Whether the program exited without any output after a request that lacked a final newline.
    fn was_silent_without_newline(&mut self, status: Status) -> bool {
        let lacks_newline = !self.adds_newline && self.last_byte.is_some_and(|byte| byte != b'\n');
        let has_exited = matches!(status, Status::Ok | Status::Exit(_));
        lacks_newline && has_exited && !self.has_output && !self.process.take_control_activity()
    }
}

impl RunningHandler for SingleRequest {
    fn wants_input(&self) -> bool {
        self.process.wants_input()
    }

    fn feed(&mut self, mut bytes: Bytes, end: bool) {
        self.untaken_bytes += bytes.len() as u64;
        self.last_byte = bytes.last().copied().or(self.last_byte);
        if end && self.adds_newline && self.last_byte != Some(b'\n') {
            bytes = [&bytes[..], b"\n"].concat().into();
        }
        self.process.feed(bytes, end);
    }

    fn turn(&mut self, now: Moment, room: usize, done: &mut TurnResult) {
        let taken_before = done.taken;
        let pieces_before = done.output.len();
        self.process.turn(now, room, done);
        let taken = (done.taken - taken_before).min(self.untaken_bytes);
        self.untaken_bytes -= taken;
        done.taken = taken_before + taken;
        self.has_output |= done.output.len() > pieces_before;
        let mut channels = done.output[pieces_before..].iter().map(|(channel, _)| *channel);
        if self.stderr == Stderr::Unused && channels.any(|channel| channel == Channel::Stderr) {
            self.stderr = Stderr::Written;
        }
        if let Some(end) = &mut done.end
            && let Some((status, note)) = &mut end.reply
        {
            if self.stderr == Stderr::Written && status.is_ok() {
                (*status, *note) = (Status::Exit(1), format!("{} wrote to stderr", self.process.name));
            }
            self.may_have_missed_request = self.was_silent_without_newline(*status);
        }
    }

    fn stop(&mut self, now: Moment, why: Status, grace: Duration) {
        self.process.stop(now, why, grace);
    }

    fn remains(&mut self) -> Option<String> {
        self.process.remains()
    }

    fn may_have_missed_request(&self) -> bool {
        self.may_have_missed_request
    }

    fn next_deadline(&self) -> Option<Moment> {
        self.process.next_deadline()
    }

    fn process(&self) -> Option<&dyn RunningHandler> {
        Some(&self.process)
    }
}
