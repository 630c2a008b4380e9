//! The state of one worker in a broadcast, and the counts over all workers. Pure.

use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;

use super::coordinator::{CHECK_EVERY, Config};
use super::stream::Receiver;
use crate::protocol::message::{FailedServer, ListedWorker, Ran, WorkState};
use crate::protocol::{Moment, Status, ids};
use crate::text::human::span;

/// The minimum number of checks, however short the patience is, before a worker that never confirms the request is
/// treated as refusing it.
const MISSED_CONFIRMATIONS_MIN: u32 = 4;

/// The result of a broadcast on one worker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BroadcastVerdict {
    /// It answered, and its handler succeeded.
    Ok,
    /// It answered that the request failed, with this reason.
    Failed(Status, String),
    /// The worker is hung (rule A2), for this reason.
    Hung(String),
    /// A debugger has paused the worker's server.
    Held(String),
    /// Its process died.
    Dead(String),
    /// It exited cleanly.
    Left(String),
    /// Its host cannot be reached, for this reason.
    Unreachable(String),
    /// It was not asked, because of `--stop-after`, `--expect`, `--dry-run`, or a cancellation.
    Skipped,
}

/// A worker on the list, or a whole host if its workers are unknown.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Recipient {
    /// The worker's host.
    pub host: String,
    /// Index of that host in [`Config::hosts`].
    pub host_index: usize,
    /// The worker process.
    pub id: ids::WorkerInstance,
    /// The worker's pool.
    pub pool: String,
    /// When it was first asked, if it has been.
    pub first_asked_at: Option<Moment>,
    /// When its result became known.
    pub settled_at: Option<Moment>,
    /// Its result, or `None` while it is outstanding.
    pub verdict: Option<BroadcastVerdict>,
    /// Set for a host that never listed its workers, if the user chose to go on without such hosts (rule B11).
    pub is_excused: bool,
    /// Its reply.
    pub reply: Bytes,
    /// Any warning that came with a successful answer, such as the command's stderr. May be empty.
    pub warning: String,
    /// Whether it sent statistics instead of running the request.
    pub lacks_command: bool,
    /// Whether its command printed nothing, perhaps because the request lacked a final newline.
    pub may_have_missed_request: bool,
    /// The worker's server processes that did not succeed, or `None` if the worker did not list them.
    pub failed_servers: Option<Vec<FailedServer>>,
    /// How many of its servers were asleep, or `None` if they never sleep.
    pub asleep: Option<u32>,
    /// The broadcast that this one was queued behind, according to the worker's last report.
    pub behind: Option<ids::BroadcastId>,
    /// Its output stream. Set once the worker has shown that it received the request and can stream.
    pub(super) stream: Option<Box<Receiver>>,
    /// Set if its command has finished, but the answer is queued behind streamed output.
    pub has_unread_output: bool,
    /// Set if it was gone before the request reached it.
    was_gone: bool,
    /// When it was last asked.
    pub last_asked_at: Moment,
    /// When its last message arrived. `None` until it confirms the request.
    last_message_at: Option<Moment>,
    /// When the worker first reported that its handler is making no progress.
    stopped_since: Option<Moment>,
    /// The number of consecutive checks in which the worker was alive but had not confirmed the request.
    missed_confirmations: u32,
}

impl Recipient {
    /// A worker that has not been asked.
    pub fn new(host: &str, host_index: usize, listed: ListedWorker) -> Self {
        Self {
            host: host.to_owned(),
            host_index,
            id: listed.member,
            pool: listed.pool,
            ..Self::default()
        }
    }

    /// Records that the worker confirmed the request or is still working on it.
    pub fn on_running(&mut self, now: Moment, state: WorkState) {
        self.last_message_at = Some(now);
        let stopped = matches!(state, WorkState::Stopped | WorkState::Stalled);
        self.stopped_since = stopped.then(|| self.stopped_since.unwrap_or(now));
    }

    /// Records that the worker is being asked again through another broker. It may have missed the first request, so
    /// this resets the count of missed confirmations. The handler's state is kept, because the worker reports that
    /// itself.
    pub const fn on_asked_again(&mut self, now: Moment) {
        self.last_asked_at = now;
        self.missed_confirmations = 0;
    }

    /// Records the broker's report that the worker ended `ago`. After a clean exit, the broker rarely knows what the
    /// worker `ran`, but the times may show that it had ended before its turn.
    pub(super) fn on_gone(&mut self, now: Moment, ago: Duration, ran: Ran) {
        let is_before_turn = self.first_asked_at.is_some_and(|at| now.since(at) < ago);
        let has_missed_it = ran == Ran::NotBegun || (ran == Ran::Unknown && is_before_turn);
        self.was_gone = has_missed_it && self.last_message_at.is_none();
    }

    /// Restarts the clocks after the issuer was stopped, because it knows nothing about that period (rule A3).
    pub const fn restart_clocks(&mut self) {
        self.stopped_since = None;
        self.missed_confirmations = 0;
    }

    /// Whether the worker's last message is recent enough to reflect its current state.
    pub fn is_fresh(&self, now: Moment, interval: Duration) -> bool {
        self.last_message_at.is_some_and(|at| now.since(at) < 2 * interval)
    }

    /// Decides whether a live worker is hung (rule A2) or does not support broadcasts. `silent` is the time since its
    /// last heartbeat, and `stopped` is how long its loop has been stalled, or zero if unknown.
    pub fn judge(
        &mut self,
        now: Moment,
        silent: Duration,
        stopped: Duration,
        config: &Config,
    ) -> Option<BroadcastVerdict> {
        let patience = config.patience;
        let interval = config.interval;
        let waited = now.since(self.first_asked_at?);
        let is_patience_over = waited >= patience;
        let last_answer = self.last_message_at.map_or("no answer yet".to_owned(), |at| {
            format!("last answer {} ago", span(now.since(at)))
        });
        if is_patience_over && stopped >= patience {
            let (stopped, silent) = (span(stopped), span(silent));
            return Some(BroadcastVerdict::Hung(format!(
                "its loop has stopped for {stopped}, last heartbeat {silent} ago, {last_answer}"
            )));
        }
        if is_patience_over && stopped.is_zero() && silent >= patience {
            return Some(BroadcastVerdict::Hung(format!(
                "no heartbeat for {}, {last_answer}",
                span(silent)
            )));
        }
        let is_stopped = self.stopped_since.is_some_and(|since| now.since(since) >= patience);
        if is_stopped && self.is_fresh(now, interval) {
            let evidence = "its handler was stopped, or no longer reports progress";
            return Some(BroadcastVerdict::Hung(evidence.to_owned()));
        }
        // The worker is alive, but has not confirmed any of the requests. Its version may not support broadcasts.
        let is_alive = silent.max(stopped) < 2 * interval;
        self.missed_confirmations = if is_alive && self.last_message_at.is_none() {
            self.missed_confirmations + 1
        } else {
            0
        };
        let checks_max = (patience.as_millis() / CHECK_EVERY.as_millis()).max(MISSED_CONFIRMATIONS_MIN.into());
        (is_patience_over && u128::from(self.missed_confirmations) >= checks_max).then(|| {
            let why = format!("no answer for {}; perhaps it does not support broadcasts", span(waited));
            BroadcastVerdict::Failed(Status::Refused, why)
        })
    }

    /// Length of its reply, streamed or not.
    pub fn reply_bytes(&self) -> usize {
        self.stream
            .as_ref()
            .map_or(self.reply.len(), |stream| stream.stdout_bytes() as usize)
    }

    /// Whether the coordinator has sent the request, which may not have arrived.
    pub const fn was_asked(&self) -> bool {
        self.first_asked_at.is_some()
    }

    /// Whether the request may have reached the worker. Reports call this "asked", so that a resumed broadcast includes
    /// the successor of a worker that ended before its turn.
    pub const fn may_have_request(&self) -> bool {
        self.was_asked() && !self.was_gone
    }

    /// Whether its verdict is *ok* or *failed*.
    pub const fn has_answered(&self) -> bool {
        matches!(self.verdict, Some(BroadcastVerdict::Ok | BroadcastVerdict::Failed(..)))
    }

    /// Whether the worker was asked and there is no evidence that its command has ended.
    pub const fn may_still_run(&self) -> bool {
        self.was_asked()
            && !self.has_unread_output
            && matches!(
                self.verdict,
                None | Some(BroadcastVerdict::Hung(_) | BroadcastVerdict::Held(_) | BroadcastVerdict::Unreachable(_))
            )
    }

    /// Whether this entry stands for a host whose workers are unknown.
    pub fn is_whole_host(&self) -> bool {
        self.id == ids::WorkerInstance::default()
    }

    /// The name, such as `alpha/w3`, or only the host if its workers are unknown.
    pub fn name(&self) -> String {
        if self.is_whole_host() {
            return self.host.clone();
        }
        format!("{}/{}", self.host, self.id.worker)
    }

    /// The time from when the worker was first asked until its result, or until now if it has none.
    pub fn took(&self, now: Moment) -> Duration {
        let until = self.settled_at.unwrap_or(now);
        self.first_asked_at
            .map_or(Duration::ZERO, |asked_at| until.since(asked_at))
    }
}

/// Counts the workers by result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[allow(missing_docs, reason = "each field counts the verdict of its name")]
pub struct VerdictCounts {
    pub expected: usize,
    pub ok: usize,
    pub failed: usize,
    pub hung: usize,
    pub held: usize,
    pub dead: usize,
    pub left: usize,
    pub skipped: usize,
    pub unreachable: usize,
    pub outstanding: usize,
}

impl VerdictCounts {
    /// Counts the result of one more worker.
    pub const fn settle(&mut self, verdict: &BroadcastVerdict) {
        *match verdict {
            BroadcastVerdict::Ok => &mut self.ok,
            BroadcastVerdict::Failed(..) => &mut self.failed,
            BroadcastVerdict::Hung(_) => &mut self.hung,
            BroadcastVerdict::Held(_) => &mut self.held,
            BroadcastVerdict::Dead(_) => &mut self.dead,
            BroadcastVerdict::Left(_) => &mut self.left,
            BroadcastVerdict::Unreachable(_) => &mut self.unreachable,
            BroadcastVerdict::Skipped => &mut self.skipped,
        } += 1;
        self.outstanding = self.outstanding.saturating_sub(1);
    }

    /// The number of workers that did not succeed, excluding skipped ones.
    pub const fn unsuccessful(&self) -> usize {
        self.failed + self.hung + self.held + self.dead + self.left + self.unreachable
    }

    /// Whether the counts add up (rule B4).
    pub const fn is_balanced(&self) -> bool {
        self.expected == self.ok + self.unsuccessful() + self.skipped + self.outstanding
    }

    /// The number of workers that have a result.
    pub const fn settled(&self) -> usize {
        self.expected - self.outstanding
    }
}
