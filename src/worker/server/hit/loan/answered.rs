//! Reads what a server's thread records about the requests that it answered directly. The worker counts all others, so
//! each request is counted once.
//!
//! The loan's word gives the number of requests. The memory holds the times, sizes and codes of the last [`LINES`]
//! requests, and totals of bytes, failures and times. Rule C4: the server can write anything there. A line therefore
//! counts only if it names this loan and a new request, and no total may grow faster than is physically possible.

use std::time::Duration;

use zhit_core::lender::{LoanStateWord, Phase};
use zhit_core::protocol::Moment;
use zhit_core::protocol::limits::REQUEST_TIMES;
use zhit_core::protocol::message::MethodWork;

use crate::worker::process::calls::Call;
use crate::worker::process::memory::{LINES, SlotMemory, TIME_WORDS};

/// The maximum number of bytes that a thread can move in a microsecond: 100 GB a second.
const BYTES_PER_MICRO_MAX: u64 = 100_000;

/// The longest delay that is expected between reading the clock and reading the memory.
const LOOK_MAX: Duration = Duration::from_secs(10);

/// A request that the server has answered itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AnsweredRequest {
    /// Number of the request in its Hit.
    pub seq: u64,
    /// When it ended.
    pub ended_at: Moment,
    /// How long it took.
    pub took: Duration,
    /// Bytes of the request, and of its reply.
    pub bytes: [u64; 2],
    /// The failure code, or 0 on success.
    pub code: u32,
    /// The start of the failure message; `None` on success, or if a later failure has overwritten it.
    pub reason: Option<String>,
    /// Its method and error.
    pub call: Call,
}

/// The requests that a server answered directly since the last check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answered {
    /// The number of requests.
    pub requests: u64,
    /// The number of the last one in its Hit.
    pub last: u64,
    /// How many of them failed.
    pub failed: u64,
    /// Bytes of the requests, and of their replies.
    pub bytes: [u64; 2],
    /// The number of requests in each histogram bucket, and their total time in microseconds.
    pub times: ([u64; REQUEST_TIMES], u64),
    /// The most recent requests, in order. No details are known about the others.
    pub lines: Vec<AnsweredRequest>,
    /// The totals by method. They can include calls from other slots, in which case those slots do not count them
    /// again.
    pub methods: Vec<MethodWork>,
}

/// Tracks how much of a loan has been read.
#[derive(Debug)]
pub(super) struct Reader {
    loan: u64,
    /// The last request that was counted.
    counted: u64,
    /// The totals in the memory, and when they were read.
    totals: [u64; 3],
    histogram: [u64; TIME_WORDS],
    read_at: Moment,
    lent_at: Moment,
}

impl Reader {
    /// Creates a reader for a loan whose initial shared state is `word`.
    pub(super) fn new(now: Moment, page: &SlotMemory, word: LoanStateWord) -> Self {
        Self {
            loan: word.loan,
            counted: 0,
            totals: page.totals(),
            histogram: page.histogram(),
            read_at: now,
            lent_at: now,
        }
    }

    /// The requests since the last call, up to request number `answered`. `is_over` means that the loan has ended.
    pub(super) fn read(&mut self, now: Moment, page: &SlotMemory, mut answered: u64, is_over: bool) -> Answered {
        if answered <= self.counted {
            return Answered::default();
        }
        let mut lines = self.lines(now, page, answered);
        if !is_over && lines.last().is_none_or(|last| last.seq < answered) {
            // The thread is still writing the last line.
            answered -= 1;
        }
        let micros = now.since(std::mem::replace(&mut self.read_at, now)).as_micros() as u64 + 1;
        let requests = (answered - std::mem::replace(&mut self.counted, answered)).min(micros);
        let before = std::mem::replace(&mut self.totals, page.totals());
        let [bytes_in, bytes_out, failed] = [0, 1, 2].map(|index| self.totals[index].wrapping_sub(before[index]));
        lines.truncate(usize::try_from(requests).unwrap_or(LINES));
        Answered {
            requests,
            last: answered,
            failed: failed.min(requests),
            bytes: [bytes_in, bytes_out].map(|bytes| possible(bytes, micros)),
            times: self.times(now, page),
            lines,
            methods: Vec::new(),
        }
    }

    /// The histogram's increase since the last call, or zeros if the loan has not lasted long enough for that increase
    /// to be real.
    fn times(&mut self, now: Moment, page: &SlotMemory) -> ([u64; REQUEST_TIMES], u64) {
        let before = std::mem::replace(&mut self.histogram, page.histogram());
        let gained = |index: usize| self.histogram[index].wrapping_sub(before[index]);
        // Allow some extra time, because the thread keeps running while the slot reads the memory.
        let micros_max = (now.since(self.lent_at) + LOOK_MAX).as_micros() as u64;
        if (0..TIME_WORDS).any(|index| gained(index) > micros_max) {
            return Default::default();
        }
        (std::array::from_fn(gained), gained(REQUEST_TIMES))
    }

    /// The lines of new requests up to `answered`, in order.
    fn lines(&self, now: Moment, page: &SlotMemory, answered: u64) -> Vec<AnsweredRequest> {
        let is_new = |LoanStateWord { loan, request, phase }| {
            loan == self.loan && phase == Phase::Idle && request > self.counted && request <= answered
        };
        let mut lines = Vec::new();
        for place in 0..LINES {
            let Some((word, [began, ended, bytes_in, bytes_out, code])) = page.line(place, is_new) else {
                continue;
            };
            let began_at = Moment::from_micros(began).max(self.lent_at).min(now);
            let ended_at = Moment::from_micros(ended).max(self.lent_at).min(now);
            let took = ended_at.since(began_at);
            let micros = took.as_micros() as u64 + 1;
            lines.push(AnsweredRequest {
                seq: word.request,
                ended_at,
                took,
                bytes: [possible(bytes_in, micros), possible(bytes_out, micros)],
                code: u32::try_from(code).unwrap_or(u32::MAX),
                reason: if code == 0 { None } else { page.failure(word) },
                call: Call::default(),
            });
        }
        lines.sort_unstable_by_key(|line| line.seq);
        lines.dedup_by_key(|line| line.seq);
        lines
    }
}

/// Returns `bytes`, or 0 if no thread could move that many in this time.
const fn possible(bytes: u64, micros: u64) -> u64 {
    if bytes / BYTES_PER_MICRO_MAX <= micros {
        bytes
    } else {
        0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::worker::process::memory::tests::{finish, page};

    const LENT_AT: Moment = Moment::from_micros(1_000_000);
    const NOW: Moment = Moment::from_micros(2_000_000);

    /// A loan after these requests. Each took 30 µs.
    fn served(requests: u64) -> (SlotMemory, LoanStateWord, Reader) {
        let (page, word) = (page(), LoanStateWord::first(7));
        // An earlier loan.
        finish(&page, LoanStateWord::first(6), 1, [900_000, 900_500, 4, 4, 0]);
        let reader = Reader::new(LENT_AT, &page, word);
        for request in 1..=requests {
            let began = 1_000_000 + request * 100;
            finish(&page, word, request, [began, began + 30, 5, 7, u64::from(request == 2)]);
        }
        (page, word, reader)
    }

    #[test]
    fn each_request_counts_once() {
        let (page, word, mut reader) = served(3);
        let first = reader.read(NOW, &page, 3, false);
        assert_eq!((first.requests, first.failed, first.bytes), (3, 1, [15, 21]));
        let times: Vec<_> = first
            .lines
            .iter()
            .map(|line| (line.seq, line.took.as_micros(), line.code))
            .collect();
        assert_eq!(times, [(1, 30, 0), (2, 30, 1), (3, 30, 0)]);
        assert_eq!(reader.read(NOW, &page, 3, true), Answered::default());
        // The word already has the fourth request, and its line follows.
        assert_eq!(reader.read(NOW, &page, 4, false).requests, 0);
        finish(&page, word, 4, [1_500_000, 1_500_001, 5, 7, 0]);
        assert_eq!(reader.read(NOW, &page, 4, false).lines.len(), 1);
        // The server dies before it writes the fifth line.
        let last = reader.read(NOW, &page, 5, true);
        assert_eq!((last.requests, last.lines.len()), (1, 0));
    }

    #[test]
    fn of_many_requests_only_the_last_ones_have_lines() {
        let (page, _, mut reader) = served(1000);
        let all = reader.read(NOW, &page, 1000, false);
        assert_eq!((all.requests, all.failed, all.bytes), (1000, 1, [5000, 7000]));
        assert_eq!((all.times.0[0], all.times.1), (1000, 30_000));
        assert!(all.lines.iter().map(|line| line.seq).eq(937..=1000));
    }

    #[test]
    fn nonsense_of_a_server_stays_possible() {
        let (page, word, mut reader) = served(0);
        // Times before the loan and after now, more bytes than fit through any memory, and requests of no loan.
        finish(&page, word, 1, [0, u64::MAX, u64::MAX, 5, u64::MAX]);
        finish(&page, word, 1, [u64::MAX, 0, 5, 5, 0]);
        finish(&page, word, u64::MAX >> 30, [0, 1 << 50, 5, 5, 0]);
        let answered = reader.read(NOW, &page, u64::MAX >> 30, true);
        assert_eq!(answered.requests, 1_000_001, "one in a microsecond");
        assert_eq!(answered.times, Default::default());
        assert!(answered.failed <= answered.requests && answered.bytes[0] < 1 << 40);
        assert!(answered.lines.iter().all(|line| line.took <= NOW.since(LENT_AT)));
        assert!(answered.lines.iter().all(|line| line.bytes[0] <= 5), "{answered:?}");
    }
}
