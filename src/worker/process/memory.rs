//! The memory that a server process shares with its worker: a page for the server, one for each slot, and then its
//! [`Calls`]. `zhit.h` has the same layout. Only the worker's user and root can open it.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::fs::{MemfdFlags, SealFlags};
use zhit_core::lender::{Activity, LoanStateWord, Phase, RequestTimes};
use zhit_core::protocol::Moment;
use zhit_core::protocol::limits::REQUEST_TIMES;
use zhit_core::protocol::message::Progress;

use super::calls::Calls;
use super::crash::Crash;
use crate::os::MappedWords;

const PAGE_WORDS: usize = FAILURE + 64;
const _: () = assert!(PAGE_WORDS == 600, "`_PAGE_WORDS` in server.py");

/// The first page: a magic number by which the server recognizes the memory, and the version of loans that
/// `zhit.h` supports. Python servers write all ones there.
const MARK: u64 = 0x3464_6e65_6c74_697a;
const VERSION: usize = 1;
/// Nonzero if the server asks to be replaced. Python servers write this word, too.
const RETIRES: usize = 2;
/// This word holds the byte offset of the calls section.
const CALLS: usize = 3;
/// The process that may stop itself at a fatal signal. The words of a [`Crash`] follow (`zhit_crash_` in `zhit.h`).
const MAY_STOP: usize = 4;
/// The worker's descriptor of the pipe for a Python server's last traceback, or 0.
const TRACEBACK_PIPE: usize = 11;
/// The byte offset of the tables for the request `all`.
const BLOCKS: usize = 12;
/// A Python server's checksum of its module in the low half. The word is 0 if it has none.
const BUILD: usize = 13;
/// The version of loans that a Python server supports, or 0.
const PYTHON_VERSION: usize = 14;

/// `ZHIT_LOANS_` in `zhit.h`.
const LOANS: u64 = 2;
/// `_LOANS` in server.py.
const PYTHON_LOANS: u64 = 1;

/// The layout of a slot's page.
const WORD: usize = 0;
const BEGAN: usize = 1;
const ENDED: usize = 2;
const BYTES_IN: usize = 3;
const BYTES_OUT: usize = 4;
const DONE: usize = 5;
const TOTAL: usize = 6;
/// Totals of the slot's requests: bytes in and out, and failures.
const TOTALS: usize = 8;
/// The last requests.
const REQUESTS: usize = 11;
pub(crate) const LINES: usize = 64;
const LINE_WORDS: usize = 6;
const TEXT: usize = 395;
/// How often the thread has reported progress.
const REPORTS: usize = 510;
const THREAD: usize = 511;
/// The times of all the slot's requests: the count in each histogram bucket, followed by their sum in microseconds.
const TIMES: usize = 512;
pub(crate) const TIME_WORDS: usize = REQUEST_TIMES + 1;
/// The last failure: the state word at the time of the failed request, followed by the start of the failure message.
const FAILURE: usize = TIMES + TIME_WORDS;

/// The lowest descriptor for the server: 3 is its socket.
const FD_MIN: i32 = 4;

/// The whole memory.
#[derive(Debug)]
pub struct LoanMemory {
    words: MappedWords,
    pub(in crate::worker) calls: Calls,
    /// Number of loans so far.
    loans: AtomicU64,
}

impl LoanMemory {
    /// Memory for this many slots, and the descriptor that the server inherits.
    ///
    /// # Errors
    /// If a system call fails.
    pub fn new(slots: u32) -> io::Result<(Self, OwnedFd)> {
        let file = rustix::fs::memfd_create("zhit-lend", MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING)?;
        let file = rustix::io::fcntl_dupfd_cloexec(&file, FD_MIN)?;
        let (pages, calls) = ((slots as usize + 1) * PAGE_WORDS, Calls::words_for(slots));
        let blocks = Calls::block_words_for(slots);
        let bytes = (pages + calls + blocks) * size_of::<u64>();
        rustix::fs::ftruncate(&file, bytes as u64)?;
        rustix::fs::fcntl_add_seals(&file, SealFlags::SHRINK | SealFlags::GROW | SealFlags::SEAL)?;
        let file = File::from(file);
        let words = MappedWords::map(&file)?;
        words.store(0, MARK);
        words.store(CALLS, (pages * size_of::<u64>()) as u64);
        words.store(BLOCKS, ((pages + calls) * size_of::<u64>()) as u64);
        let calls = Calls {
            words: words.part(pages, calls),
            blocks: words.part(pages + calls, blocks),
        };
        let loans = AtomicU64::new(0);
        Ok((Self { words, calls, loans }, file.into()))
    }

    /// Whether the server takes loans. Its version must match exactly, because a server that follows other rules for
    /// them could run an incomplete request.
    pub fn is_used(&self) -> bool {
        self.words.load(VERSION) == LOANS || self.words.load(PYTHON_VERSION) == PYTHON_LOANS
    }

    /// Whether the server has found this memory, which shows that it uses one of zhit's libraries.
    pub fn is_known(&self) -> bool {
        self.words.load(VERSION) != 0
    }

    /// Whether the server uses `zhit.h`, whatever its version.
    pub fn is_native(&self) -> bool {
        !matches!(self.words.load(VERSION), 0 | u64::MAX)
    }

    /// The build that a Python server has announced.
    pub fn build(&self) -> Option<u32> {
        let word = self.words.load(BUILD);
        (word != 0).then_some(word as u32)
    }

    /// Whether the server asks to be replaced.
    pub fn retires(&self) -> bool {
        self.words.load(RETIRES) != 0
    }

    /// Lets this process stop itself at a fatal signal. With `None`, no process may.
    pub fn allow_stop(&self, pid: Option<u32>) {
        self.words.store(MAY_STOP, pid.unwrap_or(0).into());
    }

    /// Tells a Python server which of the worker's descriptors to open for its last traceback.
    pub fn offer_traceback_pipe(&self, number: u32) {
        self.words.store(TRACEBACK_PIPE, number.into());
    }

    /// The fatal signal that the server has announced.
    pub(crate) fn crash(&self) -> Option<Crash> {
        let word = |index| self.words.load(MAY_STOP + index);
        // The server writes the signal last.
        let signal = i32::try_from(word(1)).ok().filter(|signal| *signal != 0)?;
        Some(Crash {
            signal,
            thread: word(2),
            thread_id: word(3) as u32,
            instruction: word(4),
            is_overflow: word(5) != 0,
            is_secret: word(6) != 0,
        })
    }

    /// The latest request of a slot whose connection is lent, and whether it is running.
    pub fn request_of(&self, slot: u32) -> (u64, bool) {
        let load = |index| self.words.load(slot as usize * PAGE_WORDS + index);
        let word = LoanStateWord::from(load(WORD));
        // The slot may have ended the loan already, because the server has died.
        let was_running = word.phase == Phase::Over && load(BEGAN) > load(ENDED);
        (word.request, word.phase > Phase::Idle || was_running)
    }

    /// The thread that serves a slot, as gdb shows it; 0 if unknown.
    pub fn thread_of(&self, slot: u32) -> u64 {
        self.words.load(slot as usize * PAGE_WORDS + THREAD)
    }

    /// Call this before a Hit connects. A Python server records its thread, but saves the time to erase it.
    pub fn forget_thread(&self, slot: u32) {
        self.words.store(slot as usize * PAGE_WORDS + THREAD, 0);
    }

    /// Returns a slot's page, and the initial state word for a new loan.
    pub(crate) fn begin_loan(&self, slot: u32) -> (SlotMemory, LoanStateWord) {
        let page = SlotMemory(self.words.part(slot as usize * PAGE_WORDS, PAGE_WORDS));
        let word = LoanStateWord::first(self.loans.fetch_add(1, Ordering::Relaxed) + 1);
        for index in BEGAN..=TOTAL {
            page.0.store(index, 0);
        }
        page.0.store(REPORTS, 0);
        page.0.store(THREAD, 0);
        page.0.store(WORD, word.into());
        (page, word)
    }
}

/// The page of a slot. The server can write anything into it.
#[derive(Debug)]
pub(crate) struct SlotMemory(MappedWords);

impl SlotMemory {
    pub(crate) fn word(&self) -> LoanStateWord {
        self.0.load(WORD).into()
    }

    /// Replaces the word, unless the thread changed it first.
    pub(crate) fn replace(&self, from: LoanStateWord, to: LoanStateWord) -> bool {
        self.0.replace(WORD, from.into(), to.into())
    }

    /// Ends a loan whose state word is invalid, and returns that word.
    pub(crate) fn clear(&self) -> LoanStateWord {
        let word = self.word();
        self.0.store(WORD, word.with(Phase::Over).into());
        word
    }

    pub(crate) fn times(&self) -> RequestTimes {
        let time = |index| Moment::from_micros(self.0.load(index));
        RequestTimes {
            began: time(BEGAN),
            ended: time(ENDED),
        }
    }

    /// Bytes of the current request and its reply so far.
    pub(crate) fn bytes(&self) -> (u64, u64) {
        (self.0.load(BYTES_IN), self.0.load(BYTES_OUT))
    }

    pub(crate) fn moved(&self) -> Activity {
        let (bytes_in, bytes_out) = self.bytes();
        Activity {
            input: bytes_in,
            output: bytes_out.wrapping_add(self.0.load(REPORTS)),
        }
    }

    /// The bytes of all the slot's requests and replies, and the number of failed requests. Only requests that the
    /// thread answered directly are counted.
    pub(crate) fn totals(&self) -> [u64; 3] {
        [0, 1, 2].map(|index| self.0.load(TOTALS + index))
    }

    /// The histogram of these requests, and the sum of their times.
    pub(crate) fn histogram(&self) -> [u64; TIME_WORDS] {
        std::array::from_fn(|index| self.0.load(TIMES + index))
    }

    /// The entry for a recent request, if its state word `is_wanted`. It consists of that word, the start and end
    /// times, the bytes in and out, and the code. Returns `None` if the thread is still writing the entry.
    pub(crate) fn line(
        &self,
        place: usize,
        is_wanted: impl Fn(LoanStateWord) -> bool,
    ) -> Option<(LoanStateWord, [u64; LINE_WORDS - 1])> {
        let first = REQUESTS + place * LINE_WORDS;
        let word = Some(self.0.load(first)).filter(|word| is_wanted(LoanStateWord::from(*word)))?;
        let line = [1, 2, 3, 4, 5].map(|index| self.0.load(first + index));
        // The thread writes the word first.
        (self.0.load(first) == word).then(|| (word.into(), line))
    }

    /// The progress of the current request, if the server has reported any.
    pub(crate) fn progress(&self, word: LoanStateWord) -> Option<Progress> {
        let (done, total) = (self.0.load(DONE), self.0.load(TOTAL));
        if word.phase <= Phase::Idle || (done, total) == (0, 0) {
            return None;
        }
        let note = self.text(TEXT..REPORTS);
        Some(Progress { done, total, note })
    }

    /// The start of the failure message for this word's request; `None` if a later failure has overwritten it.
    pub(crate) fn failure(&self, word: LoanStateWord) -> Option<String> {
        let stored = self.0.load(FAILURE);
        let LoanStateWord { loan, request, .. } = stored.into();
        if loan != word.loan || request != word.request {
            return None;
        }
        let text = self.text(FAILURE + 1..PAGE_WORDS);
        (self.0.load(FAILURE) == stored).then_some(text)
    }

    fn text(&self, words: Range<usize>) -> String {
        String::from_utf8_lossy(&self.0.until_zero(words.start, words.len())).into_owned()
    }
}

impl Drop for SlotMemory {
    /// Ends a loan that is still open when the slot's thread exits.
    fn drop(&mut self) {
        let mut word = self.word();
        while !matches!(word.phase, Phase::Over | Phase::Back | Phase::Given)
            && !self.replace(word, word.with(Phase::Over))
        {
            word = self.word();
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    #[test]
    fn only_a_server_with_our_version_of_loans_gets_one() {
        let (memory, _descriptor) = LoanMemory::new(1).unwrap();
        for version in [0, LOANS - 1, LOANS, LOANS + 1, u64::MAX] {
            memory.words.store(VERSION, version);
            assert_eq!(memory.is_used(), version == LOANS, "version {version}");
        }
        for version in [0, PYTHON_LOANS, PYTHON_LOANS + 1] {
            memory.words.store(PYTHON_VERSION, version);
            assert_eq!(memory.is_used(), version == PYTHON_LOANS, "version {version}");
            assert!(!memory.is_native());
        }
    }

    /// The page of a slot that has served nothing.
    pub(crate) fn page() -> SlotMemory {
        SlotMemory((0..PAGE_WORDS).map(|_| 0).collect())
    }

    /// Lets the thread of this slot begin a request, and return the connection at once.
    pub(crate) fn begin_and_give_back(memory: &LoanMemory, request: u64, began: Moment) {
        let page = memory.words.part(PAGE_WORDS, PAGE_WORDS);
        page.store(BEGAN, began.as_micros());
        let word = LoanStateWord {
            request,
            phase: Phase::Given,
            ..page.load(WORD).into()
        };
        page.store(WORD, word.into());
    }

    /// Writes a finished request as `zhit.h` does: when it began and ended, its bytes in and out, and its code.
    pub(crate) fn finish(page: &SlotMemory, word: LoanStateWord, request: u64, line: [u64; 5]) {
        const FINISHED: usize = 7;
        let (words, [.., bytes_in, bytes_out, code]) = (&page.0, line);
        let word = LoanStateWord {
            request,
            phase: Phase::Idle,
            ..word
        };
        let first = REQUESTS + words.load(FINISHED) as usize % LINES * LINE_WORDS;
        for (index, value) in [word.into()].into_iter().chain(line).enumerate() {
            words.store(first + index, value);
        }
        for (index, more) in [bytes_in, bytes_out, u64::from(code != 0)].into_iter().enumerate() {
            words.store(TOTALS + index, words.load(TOTALS + index).wrapping_add(more));
        }
        let took = line[1].wrapping_sub(line[0]);
        let step = zhit_core::protocol::limits::REQUEST_MICROS.partition_point(|most| *most < took);
        for (index, more) in [(step, 1), (REQUEST_TIMES, took)] {
            words.store(TIMES + index, words.load(TIMES + index).wrapping_add(more));
        }
        words.store(FINISHED, words.load(FINISHED) + 1);
    }
}
