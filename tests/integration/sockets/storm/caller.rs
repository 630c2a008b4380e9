//! Simulates one caller. Checks every frame that it receives, and records what it can conclude about each request.

use std::fs;
use std::path::Path;
use std::time::Duration;

use support::host::eventually;
use support::rng::Rng;
use zhit::os::clock;
use zhit_core::frame;
use zhit_core::frame::{Frame, HEAD_BYTES, Over};

use super::plan::{Act, CallerPlan, Language, Step};
use super::request::{CANCELLED, FAILED, Request};
use super::wire::Wire;

pub(super) const DEADLINE_PASSED: u32 = 124;
pub(super) const CANCELLED_BY_ZHIT: u32 = 125;

/// Whether a request ran, as far as its caller can tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ran {
    Yes,
    Maybe,
    No,
}

/// How a request ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum End {
    Answered,
    Failed(u32),
    /// The caller disconnected.
    Cut,
    Over(Over),
    /// The connection closed without an `X` frame.
    Closed,
}

impl End {
    pub(super) const LATE: Self = Self::Failed(DEADLINE_PASSED);

    pub(super) const fn is_reply(&self) -> bool {
        matches!(self, Self::Answered | Self::Failed(_))
    }
}

/// Everything that happened to one caller.
#[derive(Debug)]
pub(super) struct Record {
    /// `CLIENT.HIT.CALLER`. A request's name is this followed by its number.
    pub(super) name: String,
    pub(super) caller: CallerPlan,
    /// Whether the caller continues a session.
    pub(super) continues: bool,
    /// The key of the session.
    pub(super) key: Option<String>,
    /// The outcome of each step that the caller started.
    pub(super) requests: Vec<(Ran, End)>,
}

pub(super) struct Player<'a> {
    pub(super) wire: &'a mut Wire,
    pub(super) room: &'a Path,
    pub(super) rng: &'a mut Rng,
    pub(super) record: Record,
}

impl Record {
    /// `key` identifies the session to continue, if any.
    pub(super) fn new(name: String, caller: CallerPlan, key: Option<String>) -> Self {
        Self {
            name,
            caller,
            continues: key.is_some(),
            key,
            requests: Vec::new(),
        }
    }

    fn options(&self, ttl: &str) -> String {
        let caller = &self.caller;
        let options = [
            Some(format!(
                "wait=30s\npool={}\nlabel={}",
                caller.language.pool(),
                self.name
            )),
            caller
                .deadline
                .map(|deadline| format!("timeout={}ms", deadline.as_millis())),
            caller.keeps_hit.then(|| format!("ttl={ttl}")),
            self.key.as_ref().map(|key| format!("hit={key}")),
        ];
        options.into_iter().flatten().collect::<Vec<_>>().join("\n")
    }
}

impl Player<'_> {
    /// Runs the caller's steps until they are done or the Hit ends. Drop the `Wire` afterwards to disconnect.
    pub(super) fn play(mut self, ttl: &str) -> Result<Record, String> {
        match self.play_steps(ttl) {
            Ok(()) => Ok(self.record),
            Err(error) => Err(format!("{error}; {:?}", self.record)),
        }
    }

    fn play_steps(&mut self, ttl: &str) -> Result<(), String> {
        let options = frame::options(&self.record.options(ttl));
        let steps = self.record.caller.steps.clone();
        let Some(first) = steps.first() else {
            self.wire
                .write(&options[..self.rng.within(0..options.len() as u64 + 1) as usize]);
            return Ok(());
        };
        self.wire.write(&options);
        // Read the key before disconnecting, or no later caller could end the session.
        if self.record.caller.keeps_hit && first.act.disconnects() {
            match self.wire.next()? {
                Some(Frame::Key(key)) => self.take_key(key)?,
                Some(Frame::Over(over)) => return self.finish(0, Ran::No, End::Over(over)),
                Some(other) => return Err(format!("unexpected frame before the key: {other:?}")),
                None => return self.finish(0, Ran::No, End::Closed),
            }
        }
        for (number, step) in (1..).zip(&steps) {
            let (ran, end) = self.ask(number, step)?;
            let goes_on = end.is_reply();
            self.finish(number, ran, end)?;
            if !goes_on {
                break;
            }
        }
        Ok(())
    }

    fn take_key(&mut self, key: String) -> Result<(), String> {
        if !self.record.caller.keeps_hit || self.record.key.as_ref().is_some_and(|known| *known != key) {
            return Err(format!("unexpected key {key}"));
        }
        self.record.key = Some(key);
        Ok(())
    }

    fn ask(&mut self, number: u64, step: &Step) -> Result<(Ran, End), String> {
        let name = format!("{}.{number}", self.record.name);
        let request = Request::new(&name, step, self.rng);
        let began = clock::now();
        self.wire.write(&match step.act {
            Act::CutRequest(spot) => request.up_to(spot, self.rng),
            Act::CancelAtOnce => [&request.whole()[..], &frame::cancel(number)].concat(),
            _ => request.whole(),
        });
        pause(step.pause);
        let cut_within = match step.act {
            Act::CutRequest(_) => return Ok((Ran::No, End::Cut)),
            Act::CutReplyHead => Some(0..HEAD_BYTES as u64),
            Act::CutReply => Some(HEAD_BYTES as u64..(HEAD_BYTES + request.reply.len()) as u64),
            _ => None,
        };
        if let Some(cut_within) = cut_within {
            self.wire.stop_after(self.rng.within(cut_within) as usize);
        }
        let (ran, end) = self.read_reply(number, step.act, &request.reply)?;
        if matches!(step.act, Act::MissDeadline | Act::CancelRunning) {
            self.release(number);
        }
        let is_due = |deadline| clock::now().since(began) >= deadline;
        let is_possible = match (step.act, &end) {
            (_, &End::LATE) => self.record.caller.deadline.is_some_and(is_due),
            (Act::Fail, End::Failed(code)) => *code == FAILED,
            (Act::CancelAtOnce, End::Failed(code)) => *code == CANCELLED_BY_ZHIT,
            // If the cancel arrives between two pieces of a streamed reply, Python's `zhit.serve` ends the reply
            // itself.
            (Act::CancelRunning, End::Failed(CANCELLED_BY_ZHIT)) => self.record.caller.language == Language::Python,
            (Act::CancelRunning, End::Failed(code)) => *code == CANCELLED,
            (Act::Fail | Act::MissDeadline | Act::LoseHit | Act::CancelRunning, End::Answered)
            | (_, End::Failed(_)) => false,
            _ => true,
        };
        if !is_possible {
            return Err(format!("request {name} cannot end with {end:?}"));
        }
        Ok((ran, end))
    }

    /// Reads a reply and compares every byte with the expected one, which also detects a frame that is interrupted by
    /// another.
    fn read_reply(&mut self, number: u64, act: Act, reply: &[u8]) -> Result<(Ran, End), String> {
        let mut read = 0;
        let end = loop {
            match self.wire.next()? {
                Some(Frame::Body { bytes, last }) => {
                    let until = read + bytes.len();
                    if !reply[read..].starts_with(&bytes) || (last && until < reply.len()) {
                        let length = reply.len();
                        return Err(format!(
                            "wrong reply to request {number}, in bytes {read}..{until} of {length}"
                        ));
                    }
                    if act == Act::CancelRunning && read == 0 && until > 0 {
                        self.wire.write(&frame::cancel(number));
                    }
                    read = until;
                    if last {
                        break End::Answered;
                    }
                }
                Some(Frame::Progress(_)) => {}
                Some(Frame::Key(key)) => self.take_key(key)?,
                Some(Frame::Failed { code, .. }) => break End::Failed(code),
                Some(Frame::Over(over)) => break End::Over(over),
                Some(other) => return Err(format!("unexpected frame: {other:?}")),
                None if self.wire.has_stopped() => break End::Cut,
                None => break End::Closed,
            }
        };
        let has_run = read > 0 || matches!(end, End::Failed(FAILED | CANCELLED));
        Ok((if has_run { Ran::Yes } else { Ran::Maybe }, end))
    }

    /// Lets the server finish a reply that it is holding back.
    fn release(&self, number: u64) {
        let path = self.room.join(format!("{}.{number}", self.record.name));
        fs::write(path, "").expect("cannot write a file");
    }

    /// Records how a request ended. For an `X` frame, checks that its request counts are plausible, and then updates
    /// the record to match them.
    fn finish(&mut self, sent: u64, ran: Ran, end: End) -> Result<(), String> {
        self.record.requests.push((ran, end.clone()));
        let End::Over(over) = end else { return Ok(()) };
        // The caller may have received one more reply than `X` reports.
        let replies = sent.saturating_sub(1);
        if !(replies.saturating_sub(1)..=replies).contains(&over.answered)
            || !(over.answered..=sent).contains(&over.maybe)
        {
            return Err(format!("wrong numbers in X after {sent} requests"));
        }
        for (ran, _) in self.record.requests.iter_mut().skip(over.maybe as usize) {
            if std::mem::replace(ran, Ran::No) == Ran::Yes {
                return Err("X denies a request whose reply has begun".to_owned());
            }
        }
        self.wire
            .next()?
            .map_or(Ok(()), |frame| Err(format!("a frame follows X: {frame:?}")))
    }
}

/// Waits without reading or writing, like a stopped client.
fn pause(length: Duration) {
    let until = clock::now() + length;
    eventually("the time", || (clock::now() >= until).then_some(()));
}
