//! The part of the shared memory where a server names its methods. `zhit.h` and `python/zhit/_serve/naming.py` use the
//! same layout.
//!
//! Each slot stores its most recent calls. A call's *stamp* is its request number plus a base that the worker chooses
//! for each Hit, so a Hit never sees the names of an earlier one. Rule C4: the server can write anything here.
//!
//! A request that lists, opens, closes or releases is *auxiliary*, and has an empty name. So has a call of an unknown
//! method, which also has an error.
//!
//! The request `all` overwrites its names for each of its calls, and counts the methods that have returned. In the end,
//! it has the names of its first error, or else of its last call. It also times them in a [`Block`].

mod block;
pub(crate) mod framed;
mod names;

use std::time::Duration;

use zhit_core::protocol::Moment;
use zhit_core::protocol::message::MethodWork;

use self::block::{Block, TABLE_WORDS};
use self::names::METHOD_WORDS;
pub(crate) use self::names::name;
use crate::os::MappedWords;

const RAISED_WORDS: usize = 8;

/// The totals for calls over lent connections. The number of rows comes first, then each row's calls, microseconds and
/// errors, and finally the rows' names.
const USED: usize = 0;
const ROWS_MAX: usize = 1024;
const ROW_WORDS: usize = 3;
const NAMES: usize = 1 + ROWS_MAX * ROW_WORDS;
const TOTALS_WORDS: usize = NAMES + ROWS_MAX * METHOD_WORDS;

/// A slot's section: the stamp before its Hit's first request, the stamp of the running call, and the most recent
/// calls.
const FIRST: usize = 0;
const RUNNING: usize = 1;
const LAST: usize = 2;
pub(crate) const CALLS_KEPT: usize = 64;
const CALL_WORDS: usize = 1 + METHOD_WORDS + RAISED_WORDS;
const SLOT_WORDS: usize = LAST + CALLS_KEPT * CALL_WORDS;

/// The start of the error's name in an auxiliary request that has a name for the logs, such as Python's `__exit__`. As
/// a text, it is empty.
const AUXILIARY: [u8; 2] = [0, 1];

/// In the request `all`, the last word of the method's name has these bits, which no text has. The bits between them
/// count the methods that have returned.
const ALL_MARK: u64 = 0xff00_0000_0000_00ff;

/// The name of the request `all` in metrics. Needed by: 0.18.0, which has servers that do not time its calls.
const ALL: &str = "(all)";

/// The difference between the stamps of two Hits. The first stamp stays below 2^63, so Python can add to it.
const HIT_STAMPS: u64 = 1 << 37;

/// What a server reported about a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Call {
    /// The method, such as `Doc.render`; empty if unknown.
    pub method: String,
    /// The error that the method raised; empty if none.
    pub raised: String,
    /// The request's purpose.
    pub kind: CallKind,
    /// If the request is `all`, how many of its methods have returned.
    pub returned: Option<u64>,
    /// If the request is `all`, its calls.
    pub block: Option<Block>,
}

/// The purpose of a request, according to its server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CallKind {
    /// The server has no methods, or a later call has overwritten its report.
    #[default]
    Unreported,
    /// It lists, opens, closes or releases, or it names no method that exists.
    Auxiliary,
    /// It runs a method.
    Method,
}

impl Call {
    /// The request's share of each method's totals, if it `took` this long until `now`.
    pub(crate) fn work(&self, now: Moment, took: Duration, is_late: bool, has_crashed: bool) -> Vec<MethodWork> {
        let mut whole = MethodWork {
            name: self.method.clone(),
            calls: 1,
            micros: took.as_micros() as u64,
            raised: (!self.raised.is_empty()).into(),
            deadlines: is_late.into(),
            crashes: has_crashed.into(),
        };
        match &self.block {
            Some(block) => return block.clone().split(now, &whole),
            None if self.returned.is_some() => ALL.clone_into(&mut whole.name),
            None if self.method.is_empty() => return Vec::new(),
            None => {}
        }
        vec![whole]
    }

    /// If the request is `all`, the method of its [work](Self::work) in which it has spent the most time.
    pub(crate) fn slowest(&self, work: &[MethodWork]) -> String {
        let slowest = self
            .block
            .as_ref()
            .and_then(|_| work.iter().max_by_key(|method| method.micros));
        slowest.map_or_default(|method| method.name.clone())
    }

    /// The methods that have returned in this request. `has_failed` means that its reply ended with `F`.
    pub(crate) fn returned_methods(&self, has_failed: bool) -> Vec<&str> {
        let has_returned = !has_failed && self.raised.is_empty();
        let own = (has_returned && self.kind == CallKind::Method).then_some(self.method.as_str());
        let calls = self.block.iter().flat_map(Block::finished);
        // The request `all` is named after its first error or its last call, so all others have returned.
        let others = calls.filter(|(method, calls)| *method != self.method || *calls > 1);
        own.into_iter().chain(others.map(|(method, _)| method)).collect()
    }

    /// The method to blame if the server crashed or hung while this call was [running](SlotCalls::running_call).
    pub(crate) fn into_culprit(self) -> Option<String> {
        // In `all`, zhit.h keeps the last method's name during the close. Without a row of its own in the block, a
        // method's later returns would go unnoticed too.
        let is_in_method =
            self.returned.is_none() || self.block.as_ref().and_then(Block::running) == Some(&self.method);
        (self.kind == CallKind::Method && is_in_method).then_some(self.method)
    }

    /// Names the error and the method, such as `KeyError in price`.
    pub(crate) fn describe_error(&self) -> String {
        let error = if self.raised.is_empty() {
            "a failure"
        } else {
            &self.raised
        };
        if self.method.is_empty() {
            format!("{error} in a request that reached no method")
        } else {
            format!("{error} in {}", self.method)
        }
    }
}

/// The calls of one process.
#[derive(Debug)]
pub(crate) struct Calls {
    pub(crate) words: MappedWords,
    /// Each slot's table for the request `all`.
    pub(crate) blocks: MappedWords,
}

impl Calls {
    /// The size in words for this many slots, which are numbered from 1.
    pub(crate) const fn words_for(slots: u32) -> usize {
        TOTALS_WORDS + (slots as usize + 1) * SLOT_WORDS
    }

    /// Like [`words_for`](Self::words_for), for `blocks`.
    pub(crate) const fn block_words_for(slots: u32) -> usize {
        (slots as usize + 1) * TABLE_WORDS
    }

    pub(crate) fn of_slot(&self, slot: u32) -> SlotCalls {
        SlotCalls {
            words: self.words.part(TOTALS_WORDS + slot as usize * SLOT_WORDS, SLOT_WORDS),
            block: self.blocks.part(slot as usize * TABLE_WORDS, TABLE_WORDS),
        }
    }

    /// Takes the totals for the calls that any thread has answered over a lent connection since any slot last took
    /// them.
    pub(crate) fn take_totals(&self) -> Vec<MethodWork> {
        let rows = 0..self.words.load(USED).min(ROWS_MAX as u64) as usize;
        let take = |row| {
            let [calls, micros, raised] = [1, 2, 3].map(|index| self.words.take(row * ROW_WORDS + index));
            MethodWork {
                name: name(&self.words.until_zero(NAMES + row * METHOD_WORDS, METHOD_WORDS)),
                calls,
                micros,
                raised,
                ..MethodWork::default()
            }
        };
        rows.filter(|row| self.words.load(row * ROW_WORDS + 1) > 0)
            .map(take)
            .collect()
    }
}

/// The calls of one slot.
#[derive(Debug)]
pub(crate) struct SlotCalls {
    words: MappedWords,
    block: MappedWords,
}

impl SlotCalls {
    /// Call this before the server learns of the Hit.
    pub(crate) fn begin_hit(&self) {
        self.words.store(RUNNING, 0);
        self.words
            .store(FIRST, self.words.load(FIRST).wrapping_add(HIT_STAMPS) % (1 << 63));
    }

    /// Marks the end of the reply to this request. Only a server that takes loans must do so itself.
    pub(crate) fn on_reply(&self, request: u64) {
        self.words
            .replace(RUNNING, self.words.load(FIRST).wrapping_add(request), 0);
    }

    /// The call made by `request`, which must be one of the Hit's most recent requests.
    pub(crate) fn of_request(&self, request: u64) -> Call {
        self.read(self.words.load(FIRST).wrapping_add(request))
            .unwrap_or_default()
    }

    /// Whether the server has reported any request of this Hit.
    pub(crate) fn has_reports(&self) -> bool {
        let first = self.words.load(FIRST);
        let mut stamps = (0..CALLS_KEPT).map(|place| self.words.load(LAST + place * CALL_WORDS));
        stamps.any(|stamp| (1..HIT_STAMPS).contains(&stamp.wrapping_sub(first)))
    }

    /// The method that is running, or that was running when the process exited; empty if none.
    pub(crate) fn running(&self) -> String {
        self.running_call().method
    }

    /// The whole report about that method.
    pub(crate) fn running_call(&self) -> Call {
        let stamp = Some(self.words.load(RUNNING)).filter(|stamp| *stamp > self.words.load(FIRST));
        stamp.and_then(|stamp| self.read(stamp)).unwrap_or_default()
    }

    fn read(&self, stamp: u64) -> Option<Call> {
        let at = LAST + (stamp % CALLS_KEPT as u64) as usize * CALL_WORDS;
        let call = (self.words.load(at) == stamp).then(|| {
            let method = name(&self.words.until_zero(at + 1, METHOD_WORDS));
            let raised_at = at + 1 + METHOD_WORDS;
            let is_auxiliary = method.is_empty() || self.words.load(raised_at).to_ne_bytes().starts_with(&AUXILIARY);
            let last_word = self.words.load(raised_at - 1);
            let returned = (last_word & ALL_MARK == ALL_MARK).then_some((last_word & !ALL_MARK) >> 8);
            Call {
                method,
                returned,
                block: returned.and_then(|_| Block::read(&self.block, stamp)),
                raised: name(&self.words.until_zero(raised_at, RAISED_WORDS)),
                kind: if is_auxiliary {
                    CallKind::Auxiliary
                } else {
                    CallKind::Method
                },
            }
        });
        // A later call may have overwritten it meanwhile.
        if call.is_some() && self.words.load(at) == stamp {
            call
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use zhit_core::protocol::limits::METHOD_BYTES_MAX;

    use super::*;

    fn filled(word: u64) -> Calls {
        let [words, blocks] =
            [Calls::words_for(1), Calls::block_words_for(1)].map(|count| (0..count).map(|_| word).collect());
        Calls { words, blocks }
    }

    #[test]
    fn a_hit_never_gets_the_names_of_an_earlier_one() {
        let slot = filled(0).of_slot(1);
        slot.begin_hit();
        let stamp = slot.words.load(FIRST) + 1;
        slot.words.store(LAST + CALL_WORDS, stamp);
        slot.words
            .store(LAST + CALL_WORDS + 1, u64::from_ne_bytes(*b"render\0\0"));
        slot.words.store(RUNNING, stamp);
        assert_eq!([slot.running(), slot.of_request(1).method], ["render"; 2]);
        assert_eq!(slot.of_request(65), Call::default());
        slot.begin_hit();
        // The earlier Hit's thread keeps running.
        slot.words.store(RUNNING, stamp);
        assert_eq!([slot.running(), slot.of_request(1).method], [""; 2]);
    }

    /// The call after these `M` frames, where `-` is an empty one and `!` an error.
    fn after(frames: &str, is_answered: bool) -> Call {
        let mut calls = framed::FramedCalls::default();
        for word in frames.split(' ') {
            match word {
                "!" => calls.on_raised("KeyError".to_owned()),
                name => calls.on_named(Moment::ZERO, name.replace('-', "")),
            }
        }
        calls.call(is_answered)
    }

    #[test]
    fn only_a_method_is_blamed_for_a_crash() {
        for (frames, culprit) in [
            ("words", Some("words")),
            ("load words", Some("words")),
            ("- __init__", None),
            ("words - close", None),
        ] {
            assert_eq!(after(frames, false).into_culprit().as_deref(), culprit, "{frames}");
        }
    }

    #[test]
    fn each_call_of_a_block_can_clear_its_method_unless_it_failed() {
        for (frames, has_failed, has_returned) in [
            ("words", false, true),
            ("words", true, false),
            ("words !", false, false),
            ("words size - close", false, true),
            ("words size ! - close", false, true),
            ("size words ! - close", false, false),
            ("size words - close", true, false),
        ] {
            let call = after(frames, true);
            assert_eq!(
                call.returned_methods(has_failed).contains(&"words"),
                has_returned,
                "{frames}"
            );
        }
    }

    #[test]
    fn damaged_memory_gives_short_and_harmless_names() {
        let calls = filled(u64::from_ne_bytes(*b"\x1b[2J\n\xff\xff\xff"));
        let totals = calls.take_totals();
        assert_eq!(totals.len(), ROWS_MAX);
        let name = &totals[0].name;
        assert!(
            name.len() <= METHOD_BYTES_MAX && !name.contains(char::is_control),
            "{name}"
        );
        assert_eq!(calls.take_totals(), [], "each call counts once");
    }
}
