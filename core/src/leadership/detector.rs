//! Decides whether this host's broker hangs, and whether enough workers agree to kill it (rules L11 to L13). Pure.
//!
//! A worker votes against the broker if the broker's loop has stopped for the silence limit (`liveness × interval`)
//! *and* a PING is unanswered. So an overloaded broker, whose loop still turns, gets no vote.
//!
//! In each turn, the worker's loop calls `on_answer` if the broker has sent something, then `on_tick` with the time
//! from the broker's state file, then `on_voters` if this worker has voted. After each call it performs the actions.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::protocol::mutation::{Bug, is_planted};
use crate::protocol::{Moment, Timing, WorkerId};

/// The number of bits in a vote that store when the broker's loop last turned, in microseconds. The value wraps after
/// 50 days.
const TURNED_BITS: u32 = 42;

/// The maximum number of names in each list of a [`Tally`].
pub const NAMES_MAX: usize = 16;

/// The broker's process, and when its loop last turned. A vote names both, so it becomes void if the loop turns again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LastTurn {
    /// The process id.
    pub pid: u32,
    /// When its loop last turned.
    pub turned_at: Moment,
}

impl LastTurn {
    /// The vote as a number for the state file. It is never 0.
    pub const fn to_word(self) -> u64 {
        let turned_at = self.turned_at.as_micros() & ((1 << TURNED_BITS) - 1);
        (self.pid as u64) << TURNED_BITS | turned_at
    }

    /// Whether a vote refers to the same loop iteration. Seen from another container, the same process has a different
    /// pid or none, so the time alone decides, provided that the loop has run at all.
    const fn is_named_by(self, vote: u64) -> bool {
        const TURNED: u64 = (1 << TURNED_BITS) - 1;
        let word = self.to_word();
        vote == word || (word & TURNED != 0 && vote & TURNED == word & TURNED)
    }

    /// Whether `broker` is still the same process, and its loop has not turned since (rule L14).
    pub fn is_current(self, broker: Option<u32>, turned_at: Moment) -> bool {
        broker == Some(self.pid) && turned_at == self.turned_at || is_planted(Bug::KillsWithoutRecheck)
    }
}

/// A live worker that may vote, possibly this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Voter {
    /// The worker.
    pub id: WorkerId,
    /// The vote from its state file, or 0 for none.
    pub vote: u64,
    /// When the worker's own loop last ran. `None` if its file cannot be read, which counts as a vote to keep the
    /// broker.
    pub turned_at: Option<Moment>,
}

/// The result of counting the votes. The fields are keys in the incident's JSON object, so their names must not change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    /// Votes against the broker.
    pub votes: u32,
    /// The number of eligible voters.
    pub of: u32,
    /// Votes that are needed to kill the broker: more than half of `of`.
    pub needed: u32,
    /// Eligible voters that have not voted and do not appear to be running.
    pub silent: Vec<String>,
    /// Workers that are not counted because their own loop has been stalled for too long (rule L13).
    pub excused: Vec<String>,
}

/// How long the broker has shown no sign of life. These fields are also keys in the incident's JSON object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evidence {
    /// How long its loop has been stalled.
    #[serde(rename = "beat_still_ms")]
    pub loop_stopped_ms: u64,
    /// How long a PING has been unanswered.
    pub unanswered_ms: u64,
}

impl Evidence {
    /// How long the broker's loop has been stalled.
    pub const fn loop_stopped(&self) -> Duration {
        Duration::from_millis(self.loop_stopped_ms)
    }
}

/// An action for the worker's loop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send a PING to the broker.
    Ping,
    /// Write this vote against the broker into the worker's state file.
    Vote(LastTurn, Evidence),
    /// Withdraw the vote against this process. The text gives the reason, and completes the sentence "the broker (pid
    /// N) …".
    Withdraw(u32, &'static str),
    /// A majority agrees: kill the broker, unless it has since been replaced or its loop has turned.
    Kill(LastTurn, Tally, Evidence),
    /// Too few workers agree. This is repeated only if the count changes.
    NoMajority(LastTurn, Tally, Evidence),
}

/// What this worker knows about the current broker.
#[derive(Debug)]
struct WatchedBroker {
    last_turn: LastTurn,
    /// When the broker last showed a sign of life, as far as this worker can tell.
    silent_since: Moment,
    /// When the first unanswered PING was sent.
    ping_sent_at: Option<Moment>,
    /// When to send the next PING.
    ping_at: Moment,
    vote: Option<Vote>,
}

/// This worker's vote against the broker.
#[derive(Debug)]
struct Vote {
    cast_at: Moment,
    /// When to attempt the next kill. A failed kill is retried after an interval.
    kill_at: Moment,
    /// The last count that was reported as [`Action::NoMajority`].
    reported: Option<Tally>,
}

/// Watches the broker for one worker.
#[derive(Debug)]
pub struct Detector {
    me: WorkerId,
    timing: Timing,
    broker: Option<WatchedBroker>,
    /// The start of the current period in which this worker's own loop has run without a long pause.
    awake_since: Moment,
    tick_at: Moment,
}

impl Detector {
    /// Creates the detector for a worker that starts now.
    pub fn new(now: Moment, me: WorkerId, timing: Timing) -> Self {
        Self {
            me,
            timing,
            broker: None,
            awake_since: now,
            tick_at: now + timing.interval / 4,
        }
    }

    /// Handles the timers that are due. `last_turn` identifies the current broker and when its loop last turned (0
    /// until it serves).
    pub fn on_tick(&mut self, now: Moment, last_turn: Option<LastTurn>, out: &mut Vec<Action>) {
        if now.since(self.tick_at) > self.timing.interval && !is_planted(Bug::BlamesOthersForPause) {
            // Rule A3: this worker was itself stopped, so it knows nothing about the broker's silence.
            self.awake_since = now;
            self.withdraw("is no longer suspected, because this worker was itself stopped", out);
            self.broker = None;
        }
        self.tick_at = now + self.timing.interval / 4;
        if self.broker.as_ref().map(|broker| broker.last_turn.pid) != last_turn.map(|last_turn| last_turn.pid) {
            self.withdraw("that appeared to be hung has exited", out);
            self.broker = None;
        }
        let Some(last_turn) = last_turn else { return };
        let silence_limit = self.silence_limit();
        let ping_after = self.ping_after();
        let broker = self.broker.get_or_insert(WatchedBroker {
            last_turn,
            silent_since: now,
            ping_sent_at: None,
            ping_at: now + ping_after,
            vote: None,
        });
        if broker.last_turn != last_turn {
            broker.last_turn = last_turn;
            broker.silent_since = broker.silent_since.max(last_turn.turned_at);
            if broker.ping_sent_at.is_none() {
                broker.ping_at = broker.silent_since + ping_after;
            }
            return self.on_sign_of_life("is not hung: its event loop is running", out);
        }
        if broker.ping_at <= now {
            broker.ping_sent_at.get_or_insert(now);
            broker.ping_at = now + self.timing.interval;
            out.push(Action::Ping);
        }
        if broker.vote.is_none() && broker.vote_at(silence_limit, ping_after).is_some_and(|at| at <= now) {
            broker.vote = Some(Vote {
                cast_at: now,
                kill_at: now,
                reported: None,
            });
            out.push(Action::Vote(last_turn, broker.evidence(now)));
        }
    }

    /// Handles any message from the broker, such as the answer to a PING.
    pub fn on_answer(&mut self, now: Moment, out: &mut Vec<Action>) {
        let ping_at = now + self.ping_after();
        if let Some(broker) = &mut self.broker {
            broker.ping_sent_at = None;
            broker.ping_at = ping_at;
            self.on_sign_of_life("is not hung: it answered", out);
        }
    }

    /// Whether this worker has voted against the broker. If so, call [`on_voters`](Self::on_voters) in each turn.
    pub fn has_voted(&self) -> bool {
        self.broker.as_ref().is_some_and(|broker| broker.vote.is_some())
    }

    /// Counts the votes. `voters` must be a fresh list of all live workers that may vote, including this one.
    pub fn on_voters(&mut self, now: Moment, voters: &[Voter], out: &mut Vec<Action>) {
        let Some(last_turn) = self.broker.as_ref().map(|broker| broker.last_turn) else {
            return;
        };
        let tally = self.count(now, last_turn, voters);
        let Some(broker) = &mut self.broker else { return };
        let evidence = broker.evidence(now);
        let Some(vote) = &mut broker.vote else { return };
        if tally.votes >= tally.needed {
            if vote.kill_at <= now {
                vote.kill_at = now + self.timing.interval;
                out.push(Action::Kill(last_turn, tally, evidence));
            }
        } else if now.since(vote.cast_at) >= self.timing.interval && vote.reported.as_ref() != Some(&tally) {
            vote.reported = Some(tally.clone());
            out.push(Action::NoMajority(last_turn, tally, evidence));
        }
    }

    fn count(&self, now: Moment, last_turn: LastTurn, voters: &[Voter]) -> Tally {
        let mut tally = Tally::default();
        let add_name = |names: &mut Vec<String>, id: WorkerId| {
            if names.len() < NAMES_MAX {
                names.push(id.to_string());
            }
        };
        for voter in voters {
            let agrees = voter.id == self.me || last_turn.is_named_by(voter.vote);
            // If this worker was also suspended, count only the time since it resumed.
            let stopped_for = voter.turned_at.map(|at| now.since(at.max(self.awake_since)));
            let is_excused = stopped_for.is_some_and(|span| span >= self.timing.patience * 2);
            if !agrees && (is_excused || is_planted(Bug::IgnoresNonVoters)) {
                add_name(&mut tally.excused, voter.id);
                continue;
            }
            tally.of += 1;
            tally.votes += u32::from(agrees);
            if !agrees && stopped_for.is_none_or(|span| span >= self.timing.interval) {
                add_name(&mut tally.silent, voter.id);
            }
        }
        tally.needed = tally.of / 2 + 1;
        tally
    }

    /// When to call `on_tick` next, at the latest.
    pub fn next_deadline(&self) -> Moment {
        let Some(broker) = &self.broker else {
            return self.tick_at;
        };
        let next = match &broker.vote {
            // The other workers will vote very soon, so recount after a twentieth of an interval.
            Some(_) => Some(self.tick_at.before(self.timing.interval / 5)),
            None => broker.vote_at(self.silence_limit(), self.ping_after()),
        };
        let ping_at = self.tick_at.min(broker.ping_at);
        next.map_or(ping_at, |next| next.min(ping_at))
    }

    /// How long the broker must show no sign of life before this worker votes.
    pub fn silence_limit(&self) -> Duration {
        self.timing.interval * self.timing.liveness.max(1)
    }

    /// How long the broker's loop must be stalled before this worker sends a PING, and how long the answer may take.
    /// The two together fit within even a short silence limit, so the PING never delays a vote.
    fn ping_after(&self) -> Duration {
        self.timing.interval.min(self.silence_limit() / 2)
    }

    /// Withdraws the vote, because the broker works (rule L12).
    fn on_sign_of_life(&mut self, why: &'static str, out: &mut Vec<Action>) {
        if !is_planted(Bug::KeepsStaleVote) {
            self.withdraw(why, out);
        }
    }

    fn withdraw(&mut self, why: &'static str, out: &mut Vec<Action>) {
        if let Some(broker) = &mut self.broker
            && broker.vote.take().is_some()
        {
            out.push(Action::Withdraw(broker.last_turn.pid, why));
        }
    }
}

impl WatchedBroker {
    /// When to vote, or `None` if no PING is outstanding.
    fn vote_at(&self, silence_limit: Duration, ping_after: Duration) -> Option<Moment> {
        let unanswered = self.ping_sent_at? + ping_after;
        Some(unanswered.max(self.silent_since + silence_limit))
    }

    fn evidence(&self, now: Moment) -> Evidence {
        let millis = |since| now.since(since).as_millis() as u64;
        Evidence {
            loop_stopped_ms: millis(self.silent_since),
            unanswered_ms: self.ping_sent_at.map_or(0, millis),
        }
    }
}

#[cfg(test)]
mod tests;
