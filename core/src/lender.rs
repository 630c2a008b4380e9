//! Decides when a slot takes a lent connection back. Pure.
//!
//! The server's thread and the slot share a [`Word`]. Each changes it only if the other one has not done so meanwhile. The
//! thread moves from `Lent` to `Idle`, and for each request to `Read`, `Run`, `Write` and `Idle`. If something unusual
//! happens, one side ends the loan:
//!
//! | phase | the slot takes the connection | then the Hit |
//! |---|---|---|
//! | `Lent`, `Run` | `Back` | goes on through the worker |
//! | `Idle`, `Read`, `Write` | `Over`, because the thread may have read bytes, or written some | ends |
//!
//! The thread can give the connection back in each phase (`Given`): then it returns the bytes that it has not used. At the
//! end of the client's requests, it sets `Over` itself.
//!
//! [`Lender`] watches a loan, and [`LoanEnd`] says all that follows from its end.

use std::time::Duration;

use crate::protocol::Moment;

/// The slot looks at least this often.
pub const LOOK_EVERY: Duration = Duration::from_millis(250);

/// After a deadline, a thread has this long to write a frame, or to return the bytes that it has not used. Meanwhile, the slot
/// looks often, because a busy thread is seldom in another phase.
const WRITE_MAX: Duration = Duration::from_millis(100);
const LOOK_AGAIN: Duration = Duration::from_millis(1);

const PHASE_BITS: u32 = 3;
const REQUEST_BITS: u32 = 37;
const REQUEST_MAX: u64 = (1 << REQUEST_BITS) - 1;
const HIT_MAX: u64 = u64::MAX >> (PHASE_BITS + REQUEST_BITS);

/// Who may use the connection, and for what. `zhit.h` has the same numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Phase {
    /// Nobody serves it any more.
    Over,
    /// The thread may take it.
    Lent,
    /// The thread reads. The request is answered; 0: there was none.
    Idle,
    /// The thread reads the rest of the request.
    Read,
    /// The request is complete, and the thread does not use the connection.
    Run,
    /// The thread writes a frame of the reply.
    Write,
    /// The slot has taken it back.
    Back,
    /// The thread has given it back.
    Given,
}

/// The state of a loan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Word {
    /// Number of the loan, so that the thread of an earlier one cannot change this one.
    pub loan: u64,
    /// The request.
    pub request: u64,
    /// The phase.
    pub phase: Phase,
}

impl Word {
    /// The first word of the loan with this number.
    pub const fn first(loan: u64) -> Self {
        Self {
            loan: loan & HIT_MAX,
            request: 0,
            phase: Phase::Lent,
        }
    }

    /// The word in another phase.
    #[must_use]
    pub const fn with(self, phase: Phase) -> Self {
        Self { phase, ..self }
    }

    /// The requests so far.
    fn requests(self) -> Requests {
        let begun = match self.phase {
            Phase::Over | Phase::Lent | Phase::Idle => None,
            Phase::Read | Phase::Given => Some(Begun::Part),
            Phase::Run | Phase::Write | Phase::Back => Some(Begun::Whole),
        };
        Requests {
            answered: self.request.saturating_sub(begun.is_some().into()),
            begun,
        }
    }
}

impl From<u64> for Word {
    fn from(word: u64) -> Self {
        use Phase::{Back, Given, Idle, Lent, Over, Read, Run, Write};
        let phases = [Over, Lent, Idle, Read, Run, Write, Back, Given];
        Self {
            loan: word >> (PHASE_BITS + REQUEST_BITS),
            request: (word >> PHASE_BITS) & REQUEST_MAX,
            phase: phases[(word % phases.len() as u64) as usize],
        }
    }
}

impl From<Word> for u64 {
    fn from(word: Word) -> Self {
        (word.loan << REQUEST_BITS | word.request) << PHASE_BITS | word.phase as Self
    }
}

/// Why a loan ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The thread has closed its connection to the worker, or has died.
    LineEnded,
    /// The client has closed its connection.
    ClientLeft,
    /// A deadline has passed.
    Late,
    /// The client has sent no request for too long.
    Idle,
    /// Only the worker can go on with the Hit, or the worker needs it. Or the thread has not taken the connection, and the deadline is near.
    Needed,
    /// The server has written nonsense into the shared memory. Then any request may have run.
    Damage,
    /// The thread has given the connection back.
    GivenBack,
    /// The thread has answered all requests of the client, and has ended the Hit.
    Finished,
}

/// How far the requests of a loan have come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Requests {
    /// The last request that was answered. The client may have one reply more.
    pub answered: u64,
    /// The request after it, if it has begun.
    pub begun: Option<Begun>,
}

/// How much the thread has of a request that it has begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Begun {
    /// The client must still send the rest.
    Part,
    /// All of it.
    Whole,
}

/// The end of a loan. The Hit [goes on](Self::goes_on), its [page has left](Self::has_page_left), or else it is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoanEnd {
    /// Why it has ended.
    pub cause: Cause,
    /// Its last phase.
    pub phase: Phase,
}

impl LoanEnd {
    /// Whether the Hit goes on, with requests and replies that pass the worker.
    pub fn goes_on(self) -> bool {
        match self.cause {
            Cause::GivenBack => true,
            Cause::Late | Cause::Idle | Cause::Needed => matches!(self.phase, Phase::Lent | Phase::Run),
            Cause::LineEnded => self.phase == Phase::Lent,
            Cause::ClientLeft | Cause::Finished | Cause::Damage => false,
        }
    }

    /// Whether the page has ended the Hit.
    pub fn has_caller_left(self) -> bool {
        self.cause == Cause::ClientLeft || (self.phase == Phase::Over && self.cause != Cause::Damage)
    }

    /// Whether page and server have both ended the Hit in order. Then nothing is left to do.
    pub fn is_finished(self) -> bool {
        self.cause == Cause::Finished
    }

    /// Whether the server had taken the connection.
    pub fn was_taken(self) -> bool {
        self.phase != Phase::Lent
    }

    /// Whether the server has died or closed its line, and has read nothing. Then the page can get another slot.
    pub fn is_unbegun(self) -> bool {
        self.cause == Cause::LineEnded && !self.was_taken()
    }

    /// Whether the slot must wake the thread, because it may wait for a page that it no longer serves.
    pub fn must_wake_thread(self) -> bool {
        let has_thread_ended = self.phase == Phase::Over && self.has_caller_left();
        !self.goes_on() && !has_thread_ended
    }

    /// The phase that the slot writes to end the loan.
    pub fn next_phase(self) -> Phase {
        if self.goes_on() { Phase::Back } else { Phase::Over }
    }

    /// What the server has done, if the slot must end the Hit at once, although the server may still use it.
    pub fn why_lost(self) -> Option<&'static str> {
        match self.cause {
            _ if self.goes_on() || self.has_caller_left() => None,
            Cause::Damage => Some("has damaged the memory that it shares with the worker"),
            // An incomplete request first fails at its deadline, and that ends the Hit.
            Cause::Late if self.phase != Phase::Read => Some("did not go on with the Hit before its deadline"),
            Cause::Needed => Some("has used the connection until the worker ended the Hit"),
            _ => None,
        }
    }
}

/// What the slot sees at a look.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct View {
    /// The word.
    pub word: Word,
    /// When the current request began, and the last one ended, as the server says.
    pub times: (Moment, Moment),
    /// Numbers that grow while the thread reads this request, and while it writes the reply or reports progress. `Lent`: the first one
    /// counts the bytes that wait for the thread.
    pub moved: (u64, u64),
    /// Whether the line has ended.
    pub has_line_ended: bool,
    /// Whether the client has closed its connection.
    pub has_client_left: bool,
    /// Whether bytes of the client are unread. Between two requests also if the server's process is stopped, because it may
    /// have read some.
    pub has_unread: bool,
    /// Whether only the worker can go on: the client has sent something after its request, or a debugger holds the server during a
    /// call.
    pub needs_worker: bool,
    /// `Lent`: whether the client must send the rest of its first request, or all of it.
    pub is_incomplete: bool,
}

/// The slot's side of a loan.
#[derive(Clone, Debug)]
pub struct Lender {
    word: Word,
    /// When the request of this word began or ended.
    since: Moment,
    moved: (u64, u64),
    /// When bytes of a request or reply have last moved, or waited for the thread.
    active_at: Moment,
    /// When the server has last sent something, if that was not reported yet.
    output_at: Option<Moment>,
    /// Since when the thread should have read something, or have written it after a deadline. `Lent`: since when the client has
    /// waited with its first request.
    stuck_since: Option<Moment>,
    /// When the client has closed its connection.
    left_at: Option<Moment>,
    looked_at: Moment,
    /// Whether the last look judged nobody.
    has_paused: bool,
    /// The limits for a request, and for the time between two requests.
    timeout: Option<Duration>,
    idle_max: Option<Duration>,
    /// The limit for silence until the first request is complete.
    first_idle_max: Option<Duration>,
}

impl Lender {
    /// The loan that begins with this word.
    pub const fn new(now: Moment, word: Word, timeout: Option<Duration>, idle_max: Option<Duration>) -> Self {
        Self {
            word,
            since: now,
            moved: (0, 0),
            active_at: now,
            output_at: None,
            stuck_since: None,
            left_at: None,
            looked_at: now,
            has_paused: false,
            timeout,
            idle_max,
            first_idle_max: idle_max,
        }
    }

    /// The client may be silent for at most this long until its first request is complete.
    pub fn expect_request_within(&mut self, limit: Duration) {
        self.first_idle_max = Some(self.idle_max.map_or(limit, |idle_max| idle_max.min(limit)));
    }

    /// How long the client may be silent now.
    fn idle_max(&self) -> Option<Duration> {
        if self.word.requests().answered == 0 {
            self.first_idle_max
        } else {
            self.idle_max
        }
    }

    /// The client's first request, of so many bytes, has arrived before the loan.
    pub const fn on_first_request(&mut self, bytes: usize) {
        (self.moved, self.stuck_since) = ((bytes as u64, 0), Some(self.looked_at));
    }

    /// When the server has last sent something, if it has done so since the last call.
    pub const fn take_output(&mut self) -> Option<Moment> {
        self.output_at.take()
    }

    /// Whether requests have a deadline.
    pub const fn has_timeout(&self) -> bool {
        self.timeout.is_some()
    }

    /// Whether a deadline that began at this time has passed.
    pub fn is_late(&self, now: Moment, began_at: Moment) -> bool {
        self.timeout.is_some_and(|timeout| now.since(began_at) >= timeout)
    }

    /// When the client has sent a request that the thread does not read, according to at least two looks.
    pub fn stuck_since(&self) -> Option<Moment> {
        self.stuck_since
            .filter(|at| self.word.phase <= Phase::Idle && *at < self.looked_at)
    }

    /// When the client has sent its first request, if the thread has not taken the connection.
    pub fn asked_at(&self) -> Option<Moment> {
        self.stuck_since.filter(|_| self.word.phase == Phase::Lent)
    }

    /// When bytes have last moved.
    pub const fn active_at(&self) -> Moment {
        self.active_at
    }

    /// The requests at the last look.
    pub fn requests(&self) -> Requests {
        self.word.requests()
    }

    /// When the current request began, or the last one ended.
    pub const fn since(&self) -> Moment {
        self.since
    }

    /// Whether this word can follow the last one. A faulty server can write anything into the memory.
    pub fn is_possible(&self, word: Word) -> bool {
        let is_old = word.phase == Phase::Back
            || (word.phase == Phase::Lent && (self.word.phase != Phase::Lent || word.request > 0));
        word.loan == self.word.loan && word.request >= self.word.request && !is_old
    }

    /// Notes the current word. Returns whether a request has begun or ended since the last one.
    pub fn follow(&mut self, now: Moment, word: Word, times: (Moment, Moment)) -> bool {
        let state = |word: Word| {
            let Requests { answered, begun } = word.requests();
            (answered, begun.is_some())
        };
        let (before, after) = (state(std::mem::replace(&mut self.word, word)), state(word));
        if before != after {
            let (began, ended) = times;
            let time = if after.1 { began } else { ended };
            (self.since, self.stuck_since) = (time.clamp(self.looked_at, now), None);
            self.active_at = self.since;
        }
        before != after
    }

    /// Looks at the loan. Returns why the slot must end it.
    pub fn look(&mut self, now: Moment, view: &View) -> Option<Cause> {
        let (word, last_look) = (view.word, self.looked_at);
        // After a pause, this process looks again before it judges others.
        self.has_paused = !self.has_paused && now.since(last_look) > self.look_every() * 2;
        let moved = std::mem::replace(&mut self.moved, view.moved);
        let before = self.word.requests();
        let waits = view.has_unread && !view.is_incomplete;
        if !self.follow(now, word, view.times) && (view.moved != moved || waits) {
            self.active_at = now;
        }
        self.looked_at = now;
        if word.requests().answered > before.answered {
            self.output_at = Some(self.since);
        } else if view.moved.1 > moved.1 {
            self.output_at = Some(now);
        }
        if view.has_line_ended {
            // A client that has left before the server ended has lost nothing.
            let cause = if view.has_client_left {
                Cause::ClientLeft
            } else {
                Cause::LineEnded
            };
            return Some(cause);
        }
        if view.has_client_left || word.phase == Phase::Over {
            // The thread notices this, too, and then ends the line.
            let left_at = *self.left_at.get_or_insert(now);
            return (now.since(left_at) >= LOOK_EVERY).then_some(Cause::ClientLeft);
        }
        if self.has_paused {
            return None;
        }
        let passed = |since: Moment, limit: Option<Duration>| limit.is_some_and(|limit| now.since(since) >= limit);
        if word.phase == Phase::Lent && view.has_unread {
            // While the server prepares itself, the request stays in the client's connection, and can still move to another server.
            self.stuck_since.get_or_insert(now);
        }
        // Only the worker can end the request at its deadline. It must read the whole request before, or the Hit would end, too.
        let is_late_soon = |at| self.is_late(now + self.look_every(), at);
        let needs_worker = view.needs_worker || self.asked_at().is_some_and(is_late_soon);
        match word.phase {
            Phase::Lent | Phase::Run if needs_worker => Some(Cause::Needed),
            Phase::Idle if view.has_unread && moved == view.moved => {
                let since = *self.stuck_since.get_or_insert(now);
                passed(since, self.timeout).then_some(Cause::Late)
            }
            Phase::Idle => {
                self.stuck_since = None;
                passed(self.active_at, self.idle_max()).then_some(Cause::Idle)
            }
            Phase::Read | Phase::Run if passed(self.since, self.timeout) => Some(Cause::Late),
            Phase::Lent | Phase::Read => passed(self.active_at, self.idle_max()).then_some(Cause::Idle),
            // The thread needs microseconds for a frame, unless its process is stopped.
            Phase::Write | Phase::Given if passed(self.since, self.timeout) && moved == view.moved => {
                let since = *self.stuck_since.get_or_insert(now);
                (now.since(since) >= WRITE_MAX).then_some(Cause::Late)
            }
            Phase::Write | Phase::Given => {
                self.stuck_since = None;
                None
            }
            Phase::Run | Phase::Over | Phase::Back => None,
        }
    }

    fn look_every(&self) -> Duration {
        self.timeout.map_or(LOOK_EVERY, |timeout| LOOK_EVERY.min(timeout / 2))
    }

    /// When to look again at the latest.
    pub fn next_look(&self) -> Moment {
        let is_asked = self.word.requests().begun.is_some();
        let is_writing = matches!(self.word.phase, Phase::Write | Phase::Given);
        let is_stuck = |since| self.looked_at.since(since) >= WRITE_MAX;
        if is_writing && self.is_late(self.looked_at, self.since) && !self.stuck_since.is_some_and(is_stuck) {
            return self.looked_at + LOOK_AGAIN;
        }
        let late_at = self.timeout.filter(|_| is_asked).map(|limit| self.since + limit);
        let idle_at = self.idle_max().map(|limit| self.active_at + limit);
        let due = [late_at, idle_at]
            .into_iter()
            .flatten()
            .filter(|due| *due > self.looked_at);
        due.chain([self.looked_at + self.look_every()])
            .min()
            .unwrap_or(self.looked_at)
    }
}

#[cfg(test)]
mod tests;
