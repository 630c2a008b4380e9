//! Tests of handlers with real processes. A small loop stands in for the slot's thread.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on may panic")]

mod builtins;
mod connections;
mod coprocesses;
mod endings;
mod processes;
mod scanner;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions};
use zhit_core::protocol::limits::CHUNK_BYTES_MAX;
use zhit_core::protocol::message::{Channel, WorkState};
use zhit_core::protocol::{HitKey, Moment, SlotId, Status, WorkerId};
use zhit_core::slot::{End, NextHandler, Reply};

use super::{RequestContext, RunningHandler, TurnResult, start};
use crate::layout::{Builtin, Handler};
use crate::net::Poll;
use crate::worker::ProgramDir;
use crate::worker::scratch::Scratch;

/// No test may take longer.
const LIMIT: Duration = Duration::from_secs(30);
const ROOM: usize = 4 * 1024 * 1024;
const SLOT: SlotId = SlotId {
    worker: WorkerId(3),
    number: 2,
};
const HIT: HitKey = HitKey::from_bytes([0xcd; 16]);

fn now() -> Moment {
    let clock = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    Moment::from_micros(clock.tv_sec.unsigned_abs() * 1_000_000 + clock.tv_nsec.unsigned_abs() / 1000)
}

/// A temporary runtime directory for one test.
struct TestDir(PathBuf);

impl TestDir {
    fn new() -> Self {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let path = std::env::temp_dir().join(format!("zhit-handler-{}-{number}", std::process::id()));
        std::fs::create_dir_all(&path).unwrap();
        Self(path)
    }
}

impl Drop for TestDir {
    fn drop(&mut self) {
        std::fs::remove_dir_all(&self.0).unwrap();
    }
}

/// A request to a handler.
struct Bench {
    running: Box<dyn RunningHandler>,
    /// How many request bytes were fed to the handler, and how many it has read.
    fed: u64,
    taken: u64,
    body: Vec<Bytes>,
    stderr: Vec<u8>,
    reply: Vec<u8>,
    ended: Option<Reply>,
    /// The maximum output per turn.
    room: usize,
    /// Whether the last turn used all of it.
    is_full: bool,
    began: Moment,
    _scratch: Arc<Scratch>,
    dir: TestDir,
}

#[derive(Clone)]
struct Limits {
    grace: Duration,
    timeout: Option<Duration>,
}

const NO_LIMITS: Limits = Limits {
    grace: Duration::from_secs(10),
    timeout: None,
};

const fn context<'a>(scratch: &'a Arc<Scratch>, limits: &Limits) -> RequestContext<'a> {
    RequestContext {
        broadcast: None,
        hit: Some(HIT),
        seq: 7,
        pool: "default",
        host: "alpha",
        slot: SLOT,
        scratch,
        sandbox: None,
        grace: limits.grace,
        timeout: limits.timeout,
        kill_memory: None,
        adds_newline: false,
        fails_on_stderr: false,
        group_record: None,
        health: None,
        label: "",
    }
}

impl Bench {
    fn start(handler: &Handler, limits: &Limits) -> Self {
        let room = TestDir::new();
        let scratch = Arc::new(Scratch::in_dir(&room.0, SLOT, &HIT));
        let context = context(&scratch, limits);
        // Before the start, so that the measured time is never too short.
        let began = now();
        let running = start(handler, &ProgramDir::inherited(), &context, began);
        Self {
            running,
            fed: 0,
            taken: 0,
            body: Vec::new(),
            stderr: Vec::new(),
            reply: Vec::new(),
            ended: None,
            room: ROOM,
            is_full: false,
            began,
            _scratch: scratch,
            dir: room,
        }
    }

    fn shell(text: &str) -> Self {
        Self::start(&shell_handler(text), &NO_LIMITS)
    }

    fn words(words: &[&str]) -> Self {
        Self::start(&words_handler(words), &NO_LIMITS)
    }

    fn builtin(builtin: Builtin, request: &'static [u8]) -> Self {
        let mut bench = Self::start(&Handler::Builtin(builtin), &NO_LIMITS);
        bench.body = vec![Bytes::from_static(request)];
        bench
    }

    fn with_body(mut self, body: Vec<Bytes>) -> Self {
        self.body = body;
        self
    }

    /// Runs one turn of the slot's loop. Returns whether the request is still running.
    fn round(&mut self, fed: &mut usize) -> bool {
        assert!(
            now().since(self.began) < LIMIT,
            "the handler hangs after {} bytes",
            self.reply.len() + self.stderr.len()
        );
        if self.running.wants_input() {
            let piece = self.body.get(*fed).cloned().unwrap_or_default();
            *fed += 1;
            self.fed += piece.len() as u64;
            self.running.feed(piece, *fed >= self.body.len());
        }
        let mut done = TurnResult::default();
        self.running.turn(now(), self.room, &mut done);
        self.taken += done.taken;
        let mut given = 0;
        for (channel, bytes) in done.output {
            assert!(!bytes.is_empty() && bytes.len() <= CHUNK_BYTES_MAX);
            given += bytes.len();
            if channel == Channel::Body {
                &mut self.reply
            } else {
                &mut self.stderr
            }
            .extend_from_slice(&bytes);
        }
        if let Some(End { reply, next }) = done.end {
            assert_eq!(next, NextHandler::New, "the handler serves only one request");
            assert_eq!(self.taken, self.fed, "input that it did not read counts as read");
            self.ended = reply;
        }
        assert!(given <= self.room, "{given} bytes for a room of {}", self.room);
        self.is_full = given == self.room;
        self.ended.is_none()
    }

    /// Waits for the next event, as a slot does.
    fn wait(&self) {
        let longest = Duration::from_millis(250);
        let due = self
            .running
            .next_deadline()
            .map_or(longest, |at| at.since(now()).min(longest));
        let mut poll = Poll::new();
        self.running.wait_for(self.room, &mut poll);
        // The next turn has new room, and perhaps input, so it need not wait.
        if !(self.running.wants_input() || self.is_full && self.room > 0) {
            poll.wait(Some(due)).unwrap();
        }
    }

    fn run(mut self) -> Self {
        let mut fed = 0;
        while self.round(&mut fed) {
            self.wait();
        }
        self
    }

    /// Runs until the reply so far is `expected`, so that the handler is known to be at this point.
    fn until_reply(&mut self, expected: &[u8]) {
        self.until(|bench| bench.reply == expected);
    }

    /// Runs until this is true, while the handler still runs.
    fn until(&mut self, holds: impl Fn(&Self) -> bool) {
        let mut fed = 0;
        while !holds(self) {
            assert!(self.round(&mut fed), "ended early: {:?}", self.ended);
            self.wait();
        }
    }

    fn elapsed(&self) -> Duration {
        now().since(self.began)
    }

    fn status(&self) -> Status {
        self.ended.as_ref().unwrap().0
    }

    fn note(&self) -> &str {
        &self.ended.as_ref().unwrap().1
    }

    fn text(&self) -> &str {
        std::str::from_utf8(&self.reply).unwrap()
    }
}

fn words_handler(words: &[&str]) -> Handler {
    Handler::Command(words.iter().map(Into::into).collect())
}

fn shell_handler(text: &str) -> Handler {
    Handler::Shell(text.into())
}

/// Bytes without repetition, in chunks.
fn bulk(bytes: usize) -> Vec<Bytes> {
    let whole: Bytes = (0_u64..)
        .flat_map(|n| (n.wrapping_mul(0x9e37_79b9_7f4a_7c15)).to_le_bytes())
        .take(bytes)
        .collect();
    (0..bytes)
        .step_by(CHUNK_BYTES_MAX)
        .map(|at| whole.slice(at..bytes.min(at + CHUNK_BYTES_MAX)))
        .collect()
}

/// Whether the process exists, perhaps as a zombie.
fn exists(pid: u32) -> bool {
    PathBuf::from(format!("/proc/{pid}")).exists()
}

/// Polls until the condition is true.
fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    let began = now();
    while !condition() {
        assert!(now().since(began) < LIMIT, "{what}");
        std::thread::yield_now();
    }
}
