//! Decides when one Hit has shown that its server works. Pure.
//!
//! If a server has methods, only a method that returns is a success. A Hit that merely lists, opens, closes or releases
//! [is skipped](Proof::is_skipped). The first method often runs little of the new code, so on trial, a success alone
//! proves nothing:
//!
//! | in a Hit that has had a success | then |
//! |---|---|
//! | the Hit ends | it passes, whatever the server does while it frees the Hit's state |
//! | the fifth request succeeds | it passes |
//! | some seconds have passed since the first success | it passes, so that a long Hit cannot hold up a rollout |
//! | one second has passed, and no old server can take another Hit | it passes, because callers may be waiting beside free slots |
//! | a method that [crashed in the trial](super::suspects) has not returned in it | only its end counts, because it may yet call that method |
//! | a request raises an error | the earlier successes no longer count, and that timer stops |
//! | a deadline passes | that timer stops until the next success, because the server may be hung |
//! | the server loses a request, hangs or dies | it can no longer pass |

use std::time::Duration;

use crate::protocol::Moment;
use crate::protocol::mutation::{Bug, is_planted};

/// A Hit passes with this many successes. A batch is a single Hit, and one bad file late in it must not count against
/// the release.
const SUCCESSES_NEEDED: u64 = 5;

/// An open Hit passes this long after its first success. Most web requests have ended by then.
pub(super) const PASS_AFTER: Duration = Duration::from_secs(5);

/// The same for a pool that cannot grow during the trial, so that callers may be queuing.
pub(super) const PASS_SOON_AFTER: Duration = Duration::from_secs(1);

/// How often a Hit that is older than that checks whether the old servers still have room.
const ROOM_CHECK_PAUSE: Duration = Duration::from_millis(100);

/// What happens in a Hit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HitEvent {
    /// This many requests have succeeded.
    Successes(u64),
    /// Each method that had crashed or hung before this Hit began has returned in it.
    Retested,
    /// A server with methods has answered a request that lists, opens, closes or releases.
    Auxiliary,
    /// A server with methods has replied with an error: an exception, an unknown method or an unreadable call.
    Raised,
    /// A server with `raw` framing has sent output. Such bytes reveal neither errors nor crashes, so any output passes.
    RawOutput,
    /// A request has missed its deadline.
    MissedDeadline,
    /// The server has lost a request, has hung or has died.
    Fault,
    /// The Hit is over, and no request is running.
    End,
    /// Time has passed.
    Tick,
    /// Time has passed, and the trial [keeps free slots from serving](super::Fleet::is_blocked_by_trial).
    BlockingTick,
}

/// The evidence that one Hit has gathered. The default is for a server that is not on trial, and passes with the first
/// success.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Proof {
    pass_after: Duration,
    successes: u64,
    timer: Option<Timer>,
    seen: Seen,
    awaits_retest: bool,
    is_decided: bool,
}

/// The most telling event of a Hit so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Seen {
    #[default]
    Nothing,
    Auxiliary,
    /// A success or an error.
    Evidence,
    Fault,
}

/// Runs from a Hit's first success.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Timer {
    pass_at: Moment,
    /// When the Hit next has a chance to pass early.
    check_at: Moment,
}

impl Proof {
    /// The proof of a Hit that passes this long after its first success.
    pub(super) fn passing_after(pass_after: Duration, awaits_retest: bool) -> Self {
        Self {
            pass_after,
            awaits_retest,
            ..Self::default()
        }
    }

    /// Handles an event. Returns true if the Hit passes now, which happens at most once. The fleet must then get
    /// [`Succeeded`](super::Event::Succeeded).
    pub fn on(&mut self, now: Moment, event: HitEvent) -> bool {
        if self.is_decided {
            return false;
        }
        self.seen = self.seen.max(match event {
            HitEvent::Successes(0) | HitEvent::End | HitEvent::Tick | HitEvent::BlockingTick => Seen::Nothing,
            HitEvent::Auxiliary => Seen::Auxiliary,
            HitEvent::Fault => Seen::Fault,
            _ => Seen::Evidence,
        });
        let passes = match event {
            HitEvent::Auxiliary if is_planted(Bug::AuxiliaryRequestPasses) => {
                return self.on(now, HitEvent::Successes(1));
            }
            HitEvent::Raised if is_planted(Bug::ErrorKeepsSuccesses) => false,
            HitEvent::Raised => {
                self.successes = 0;
                self.timer = None;
                false
            }
            HitEvent::Successes(0) | HitEvent::Auxiliary | HitEvent::Fault => false,
            HitEvent::Successes(count) => {
                self.successes = self.successes.saturating_add(count);
                let timer = self.timer.get_or_insert(Timer {
                    pass_at: now + self.pass_after,
                    check_at: now + PASS_SOON_AFTER,
                });
                self.successes >= SUCCESSES_NEEDED || timer.pass_at <= now
            }
            HitEvent::Retested => {
                self.awaits_retest = false;
                false
            }
            HitEvent::RawOutput => true,
            HitEvent::MissedDeadline => {
                self.timer = None;
                false
            }
            HitEvent::End => self.successes > 0,
            HitEvent::Tick => self.on_tick(now),
            HitEvent::BlockingTick => self.next_deadline().is_some_and(|at| at <= now),
        };
        let passes = passes && (!self.awaits_retest || event == HitEvent::End);
        self.is_decided = passes || event == HitEvent::Fault;
        passes
    }

    /// Whether the Hit is on trial and may still pass. Otherwise its requests need not be told apart, and each complete
    /// reply can be reported as a success.
    pub const fn is_on_trial(&self) -> bool {
        !self.pass_after.is_zero() && !self.is_decided
    }

    /// Whether the Hit has had only auxiliary requests. If it ends like this, the fleet must get
    /// [`Skipped`](super::Event::Skipped).
    pub fn is_skipped(&self) -> bool {
        self.seen == Seen::Auxiliary
    }

    /// Whether the server has lost a request, hung or died before the Hit passed.
    pub fn is_lost(&self) -> bool {
        self.seen == Seen::Fault && !is_planted(Bug::LostHitClearsMethod)
    }

    fn on_tick(&mut self, now: Moment) -> bool {
        let Some(timer) = &mut self.timer else { return false };
        if timer.check_at <= now {
            timer.check_at = now + ROOM_CHECK_PAUSE;
        }
        timer.pass_at <= now
    }

    /// When the next [`Tick`](HitEvent::Tick) is due.
    pub fn next_deadline(&self) -> Option<Moment> {
        match self.timer {
            Some(timer) if !self.is_decided && !self.awaits_retest => Some(timer.pass_at.min(timer.check_at)),
            _ => None,
        }
    }
}
