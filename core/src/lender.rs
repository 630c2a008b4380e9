//! Decides when a slot takes a lent connection back. Pure.
//!
//! The server's thread and the slot share a [`LoanStateWord`]. Each changes it only if the other one has not done so
//! meanwhile. The thread moves from `Lent` to `Idle`, and for each request to `Read`, `Run`, `Write` and `Idle`. If
//! something unusual happens, one side ends the loan:
//!
//! | phase | the slot takes the connection | then the Hit |
//! |---|---|---|
//! | `Lent`, `Run` | `Back` | continues through the worker |
//! | `Idle`, `Read`, `Write` | `Over`, because the thread may have read bytes, or written some | ends |
//!
//! The thread can give the connection back in any phase (`Given`), along with the bytes that it has not used. When the
//! client has no more requests, the thread sets `Over` itself.
//!
//! [`Lender`] watches a loan, and [`LoanEnd`] determines the consequences of its end.

use std::time::Duration;

use crate::protocol::Moment;

/// The slot checks the loan at least this often.
pub const LOOK_EVERY: Duration = Duration::from_millis(250);

/// After a deadline, a thread has this long to write a frame or return its unused bytes. The slot checks frequently in
/// the meantime, because a busy thread is rarely in any other phase.
const WRITE_MAX: Duration = Duration::from_millis(100);
const LOOK_AGAIN: Duration = Duration::from_millis(1);

/// When the slot [first checks](Lender::look_early) a loan. By then a Python pool's Hit has begun its last job.
const FIRST_LOOK: Duration = Duration::from_millis(30);
/// Once a request has run this long, waking the slot for the client's next bytes costs little in comparison.
const LONG_REQUEST: Duration = Duration::from_millis(5);

const PHASE_BITS: u32 = 3;
const REQUEST_BITS: u32 = 37;
const REQUEST_MAX: u64 = (1 << REQUEST_BITS) - 1;
const HIT_MAX: u64 = u64::MAX >> (PHASE_BITS + REQUEST_BITS);

/// Who may use the connection, and for what. `zhit.h` and server.py use the same numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Phase {
    /// Nobody is serving the connection any more.
    Over,
    /// The server's thread may take the connection.
    Lent,
    /// The thread is waiting to read a request. The request number in the word is the last one answered, or 0 if there
    /// was none.
    Idle,
    /// The thread is reading the rest of the request.
    Read,
    /// The request is complete, and the thread is not using the connection.
    Run,
    /// The thread is writing a frame of the reply.
    Write,
    /// The slot has taken the connection back.
    Back,
    /// The thread has given the connection back.
    Given,
}

/// The state of a loan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LoanStateWord {
    /// The loan's number, which keeps the thread of an earlier loan from changing this one.
    pub loan: u64,
    /// The request.
    pub request: u64,
    /// The phase.
    pub phase: Phase,
}

impl LoanStateWord {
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
            Phase::Read | Phase::Given => Some(BegunRequest::Part),
            Phase::Run | Phase::Write | Phase::Back => Some(BegunRequest::Whole),
        };
        Requests {
            answered: self.request.saturating_sub(begun.is_some().into()),
            begun,
        }
    }
}

impl From<u64> for LoanStateWord {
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

impl From<LoanStateWord> for u64 {
    fn from(word: LoanStateWord) -> Self {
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
    /// The Hit can only continue through the worker, or the worker needs the connection. Also used if the deadline is
    /// near and the thread has not taken the connection.
    Needed,
    /// The server corrupted the shared memory, so any request may have run.
    Damage,
    /// The thread has given the connection back.
    GivenBack,
    /// The thread has answered all of the client's requests and has ended the Hit.
    Finished,
}

/// The progress of a loan's requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Requests {
    /// The last request that was answered. The client may have received one more reply.
    pub answered: u64,
    /// The next request, if it has begun.
    pub begun: Option<BegunRequest>,
}

/// How much of a started request the thread has received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BegunRequest {
    /// The client must still send the rest.
    Part,
    /// All of it.
    Whole,
}

/// The end of a loan. The Hit either [continues](Self::goes_on), is [ended by its caller](Self::has_caller_left), or is
/// lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoanEnd {
    /// Why the loan ended.
    pub cause: Cause,
    /// Its last phase.
    pub phase: Phase,
}

impl LoanEnd {
    /// Whether the Hit continues, with requests and replies passing through the worker.
    pub fn goes_on(self) -> bool {
        match self.cause {
            Cause::GivenBack => true,
            Cause::Late | Cause::Idle | Cause::Needed => matches!(self.phase, Phase::Lent | Phase::Run),
            Cause::LineEnded => self.phase == Phase::Lent,
            Cause::ClientLeft | Cause::Finished | Cause::Damage => false,
        }
    }

    /// Whether the caller ended the Hit.
    pub fn has_caller_left(self) -> bool {
        self.cause == Cause::ClientLeft || (self.phase == Phase::Over && self.cause != Cause::Damage)
    }

    /// Whether both the caller and the server ended the Hit cleanly, leaving nothing to do.
    pub fn is_finished(self) -> bool {
        self.cause == Cause::Finished
    }

    /// Whether the server had taken the connection.
    pub fn was_taken(self) -> bool {
        self.phase != Phase::Lent
    }

    /// Whether the server died or closed its line without reading anything, so that the caller can try another slot.
    pub fn is_unbegun(self) -> bool {
        self.cause == Cause::LineEnded && !self.was_taken()
    }

    /// Whether the slot must wake the thread, which may be waiting for a caller that it no longer serves.
    pub fn must_wake_thread(self) -> bool {
        let has_thread_ended = self.phase == Phase::Over && self.has_caller_left();
        !self.goes_on() && !has_thread_ended
    }

    /// The phase that the slot writes to end the loan.
    pub fn next_phase(self) -> Phase {
        if self.goes_on() { Phase::Back } else { Phase::Over }
    }

    /// If the slot must end the Hit immediately, even though the server may still be using the connection, describes
    /// what the server did.
    pub fn why_lost(self) -> Option<&'static str> {
        match self.cause {
            _ if self.goes_on() || self.has_caller_left() => None,
            Cause::Damage => Some("corrupted the memory that it shares with the worker"),
            // An incomplete request first fails at its deadline, and that ends the Hit.
            Cause::Late if self.phase != Phase::Read => Some("did not continue the Hit before its deadline"),
            Cause::Needed => Some("was still using the connection when the worker ended the Hit"),
            _ => None,
        }
    }
}

/// When requests began and ended, according to the server.
#[derive(Clone, Copy, Debug)]
pub struct RequestTimes {
    /// When the current request began.
    pub began: Moment,
    /// When the previous request ended.
    pub ended: Moment,
}

/// Counters that show whether the server's thread is making progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Activity {
    /// Grows as the thread reads the request. In `Lent`, it counts the bytes that are waiting for the thread.
    pub input: u64,
    /// Grows as the thread writes the reply or reports progress.
    pub output: u64,
}

/// What the slot observes when it checks the loan.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct View {
    /// The word.
    pub word: LoanStateWord,
    /// The times of the requests.
    pub times: RequestTimes,
    /// The thread's counters.
    pub moved: Activity,
    /// Whether the line has ended.
    pub has_line_ended: bool,
    /// Whether the client has closed its connection.
    pub has_client_left: bool,
    /// Whether the client has sent bytes that are still unread. Between requests, this is also set if the server's
    /// process is suspended, because the server may have read some bytes just before.
    pub has_unread: bool,
    /// Whether only the worker can continue, because the client sent something after its request or a debugger holds
    /// the server during a call.
    pub needs_worker: bool,
    /// In `Lent`, whether the client has yet to send some or all of its first request.
    pub is_incomplete: bool,
}

/// The slot's side of a loan.
#[derive(Clone, Debug)]
pub struct Lender {
    word: LoanStateWord,
    /// When the request recorded in the shared word began or ended.
    since: Moment,
    moved: Activity,
    /// When bytes of a request or reply last moved, or were waiting for the thread.
    active_at: Moment,
    /// When the server last sent something, or `None` if that has already been reported.
    output_at: Option<Moment>,
    /// When the thread became overdue with a read, or with a write after a deadline. In `Lent`, when the client's first
    /// request began to wait.
    stuck_since: Option<Moment>,
    /// When the client closed its connection.
    left_at: Option<Moment>,
    /// When the slot learned that the client has stopped its job.
    stopped_at: Option<Moment>,
    first_look_at: Option<Moment>,
    looked_at: Moment,
    /// Set if the last check followed a pause and therefore enforced no timeouts.
    has_paused: bool,
    /// The limits for a request, and for the time between two requests.
    timeout: Option<Duration>,
    idle_max: Option<Duration>,
    /// The limit for silence until the first request is complete.
    first_idle_max: Option<Duration>,
}

impl Lender {
    /// The loan that begins with this word.
    pub const fn new(now: Moment, word: LoanStateWord, timeout: Option<Duration>, idle_max: Option<Duration>) -> Self {
        Self {
            word,
            since: now,
            moved: Activity { input: 0, output: 0 },
            active_at: now,
            output_at: None,
            stuck_since: None,
            left_at: None,
            stopped_at: None,
            first_look_at: None,
            looked_at: now,
            has_paused: false,
            timeout,
            idle_max,
            first_idle_max: idle_max,
        }
    }

    /// Limits how long the client may be silent before its first request is complete.
    pub fn expect_request_within(&mut self, limit: Duration) {
        self.first_idle_max = Some(self.idle_max.map_or(limit, |idle_max| idle_max.min(limit)));
    }

    /// Adds an early check, so that the slot soon [awaits input](Self::awaits_input) during a long first request.
    pub fn look_early(&mut self) {
        self.first_look_at = Some(self.looked_at + FIRST_LOOK);
    }

    /// Whether the client's next bytes must wake the slot, because they may cancel or stop a long request.
    pub fn awaits_input(&self) -> bool {
        self.word.phase == Phase::Run && self.looked_at.since(self.since) >= LONG_REQUEST
    }

    /// The client has stopped its job without using the connection. Only the worker can enforce that.
    pub fn on_stop(&mut self, now: Moment) {
        self.stopped_at.get_or_insert(now);
    }

    /// Whether a stop ends the loan now. A thread that is reading or writing gets a moment to reach `Run`, where the
    /// Hit can continue, or to finish its reply.
    fn must_stop(&self, now: Moment, view: &View) -> bool {
        self.stopped_at.is_some_and(|at| match view.word.phase {
            Phase::Lent | Phase::Run => true,
            Phase::Idle if !view.has_unread => false,
            Phase::Idle | Phase::Read | Phase::Write => now.since(at) >= WRITE_MAX,
            Phase::Over | Phase::Back | Phase::Given => false,
        })
    }

    /// How long the client may be silent now.
    fn idle_max(&self) -> Option<Duration> {
        if self.word.requests().answered == 0 {
            self.first_idle_max
        } else {
            self.idle_max
        }
    }

    /// Records that the client's first request, of this size, arrived before the loan.
    pub const fn on_first_request(&mut self, bytes: usize) {
        self.moved = Activity {
            input: bytes as u64,
            output: 0,
        };
        self.stuck_since = Some(self.looked_at);
    }

    /// When the server last sent something, if it has done so since the previous call.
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

    /// When the client sent a request that the thread is not reading, as confirmed by at least two checks.
    pub fn stuck_since(&self) -> Option<Moment> {
        self.stuck_since
            .filter(|at| self.word.phase <= Phase::Idle && *at < self.looked_at)
    }

    /// When the client sent its first request, if the thread has not taken the connection yet.
    pub fn asked_at(&self) -> Option<Moment> {
        if self.word.phase == Phase::Lent {
            self.stuck_since
        } else {
            None
        }
    }

    /// When bytes last moved.
    pub const fn active_at(&self) -> Moment {
        self.active_at
    }

    /// The state of the requests at the last check.
    pub fn requests(&self) -> Requests {
        self.word.requests()
    }

    /// When the current request began, or the last one ended.
    pub const fn since(&self) -> Moment {
        self.since
    }

    /// Whether this word is a valid successor to the last one. A faulty server can write anything into the shared
    /// memory.
    pub fn is_possible(&self, word: LoanStateWord) -> bool {
        let is_old = word.phase == Phase::Back
            || (word.phase == Phase::Lent && (self.word.phase != Phase::Lent || word.request > 0));
        word.loan == self.word.loan && word.request >= self.word.request && !is_old
    }

    /// Records the current word. Returns whether a request has begun or ended since the previous one.
    pub fn follow(&mut self, now: Moment, word: LoanStateWord, times: RequestTimes) -> bool {
        let before = std::mem::replace(&mut self.word, word).requests();
        let after = word.requests();
        let has_changed = before.answered != after.answered || before.begun.is_some() != after.begun.is_some();
        if has_changed {
            let time = if after.begun.is_some() {
                times.began
            } else {
                times.ended
            };
            self.since = time.clamp(self.looked_at, now);
            self.stuck_since = None;
            self.active_at = self.since;
        }
        has_changed
    }

    /// Checks the loan. If the slot must end it, returns the cause.
    pub fn look(&mut self, now: Moment, view: &View) -> Option<Cause> {
        // If this process was paused itself, it checks once more before blaming anyone else.
        self.has_paused = !self.has_paused && now.since(self.looked_at) > self.look_every() * 2;
        let has_moved = view.moved != self.moved;
        self.record_progress(now, view);
        if view.has_line_ended {
            // A client that left before the server exited has lost nothing.
            let cause = if view.has_client_left {
                Cause::ClientLeft
            } else {
                Cause::LineEnded
            };
            return Some(cause);
        }
        if view.has_client_left || view.word.phase == Phase::Over {
            // The thread also notices the disconnect, and then closes the line.
            let left_at = *self.left_at.get_or_insert(now);
            return (now.since(left_at) >= LOOK_EVERY).then_some(Cause::ClientLeft);
        }
        if self.must_stop(now, view) {
            return Some(Cause::Needed);
        }
        if self.has_paused {
            return None;
        }
        match view.word.phase {
            Phase::Lent => self.check_untaken(now, view),
            Phase::Idle if view.has_unread && !has_moved => {
                let since = *self.stuck_since.get_or_insert(now);
                self.is_late(now, since).then_some(Cause::Late)
            }
            Phase::Idle => {
                self.stuck_since = None;
                self.check_idle(now)
            }
            Phase::Run if view.needs_worker => Some(Cause::Needed),
            Phase::Read | Phase::Run if self.is_late(now, self.since) => Some(Cause::Late),
            Phase::Read => self.check_idle(now),
            // Writing a frame takes the thread only microseconds, unless its process is suspended.
            Phase::Write | Phase::Given if self.is_late(now, self.since) && !has_moved => {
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

    /// Records what the thread and the client have done since the last check.
    fn record_progress(&mut self, now: Moment, view: &View) {
        let moved_before = std::mem::replace(&mut self.moved, view.moved);
        let answered_before = self.word.requests().answered;
        let has_request_changed = self.follow(now, view.word, view.times);
        let is_client_waiting = view.has_unread && !view.is_incomplete;
        if !has_request_changed && (view.moved != moved_before || is_client_waiting) {
            self.active_at = now;
        }
        self.looked_at = now;
        if view.word.requests().answered > answered_before {
            self.output_at = Some(self.since);
        } else if view.moved.output > moved_before.output {
            self.output_at = Some(now);
        }
    }

    /// Checks a loan whose connection the thread has not taken yet.
    fn check_untaken(&mut self, now: Moment, view: &View) -> Option<Cause> {
        if view.has_unread {
            // While the server is still preparing, the request stays unread in the client's connection, so it can still
            // move to another server.
            self.stuck_since.get_or_insert(now);
        }
        if view.needs_worker {
            return Some(Cause::Needed);
        }
        // Only the worker can fail the request at its deadline. The worker must have read the whole request by then, or
        // the entire Hit would be lost.
        if let Some(asked_at) = self.asked_at()
            && self.is_late(now + self.look_every(), asked_at)
        {
            return Some(Cause::Needed);
        }
        self.check_idle(now)
    }

    /// Checks whether the client has been silent for too long.
    fn check_idle(&self, now: Moment) -> Option<Cause> {
        match self.idle_max() {
            Some(limit) if now.since(self.active_at) >= limit => Some(Cause::Idle),
            _ => None,
        }
    }

    fn look_every(&self) -> Duration {
        self.timeout.map_or(LOOK_EVERY, |timeout| LOOK_EVERY.min(timeout / 2))
    }

    /// The latest time for the next check.
    pub fn next_look(&self) -> Moment {
        let is_asked = self.word.requests().begun.is_some();
        let is_writing = matches!(self.word.phase, Phase::Write | Phase::Given);
        let is_stuck = |since| self.looked_at.since(since) >= WRITE_MAX;
        let is_overdue = is_writing && self.is_late(self.looked_at, self.since);
        if (is_overdue && !self.stuck_since.is_some_and(is_stuck)) || self.stopped_at.is_some_and(|at| !is_stuck(at)) {
            return self.looked_at + LOOK_AGAIN;
        }
        let late_at = if is_asked {
            self.timeout.map(|limit| self.since + limit)
        } else {
            None
        };
        let idle_at = self.idle_max().map(|limit| self.active_at + limit);
        let due = [late_at, idle_at, self.first_look_at]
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
