//! The choices that a seed makes.

use std::time::Duration;

use support::rng::Rng;
use zhit_core::protocol::Status;
use zhit_core::protocol::limits::{CALLER_BYTES_MAX, INTERVAL, LIVENESS, WINDOW_BYTES};

/// The step of the simulated clock.
pub(super) const STEP: Duration = Duration::from_millis(25);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Client {
    Caller,
    /// A caller that starts a session.
    Session,
    /// A caller that continues a session which `zhit client --open` started.
    NextOfSession,
    /// Like `NextOfSession`, but without a ttl, so the session ends with this caller.
    LastOfSession,
    /// `zhit client`.
    Command,
    /// `zhit client --hit`, in a session that a caller started.
    NextCommand,
}

impl Client {
    pub(super) const fn is_listener(self) -> bool {
        !matches!(self, Self::Command | Self::NextCommand)
    }

    pub(super) const fn attaches(self) -> bool {
        matches!(self, Self::NextOfSession | Self::LastOfSession | Self::NextCommand)
    }

    pub(super) const fn keeps_hit(self) -> bool {
        matches!(self, Self::Session | Self::NextOfSession)
    }
}

/// How the caller sends its request until it resumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Upload {
    Whole,
    Pauses,
    Trickles,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Plan {
    pub(super) client: Client,
    pub(super) upload: Upload,
    /// Whether the caller keeps reading its reply while it stalls.
    pub(super) reads: bool,
    /// How long after the handler has stopped the caller resumes, if it ever does.
    pub(super) resumes_after: Option<Duration>,
    /// The credit that the client gives for replies.
    pub(super) window: u64,
    /// How much the handler writes if it has room.
    pub(super) reply_bytes: usize,
    /// How and when the request ends.
    pub(super) status: Status,
    pub(super) ends_after: Duration,
    /// How long the handler keeps working after that, as a server may.
    pub(super) stops_after: Duration,
    pub(super) grace: Duration,
    pub(super) delay: Duration,
    /// How long after the end of the request an outage of the link begins, and how long it lasts.
    pub(super) outage: Option<(Duration, Duration)>,
}

impl Plan {
    pub(super) fn new(seed: u64) -> Self {
        let mut rng = Rng::of([seed, 1, 24]);
        let mut plan = Self {
            client: rng.pick(&[
                (4, Client::Caller),
                (2, Client::Session),
                (2, Client::NextOfSession),
                (1, Client::LastOfSession),
                (1, Client::Command),
                (1, Client::NextCommand),
            ]),
            upload: rng.pick(&[(2, Upload::Whole), (1, Upload::Pauses), (1, Upload::Trickles)]),
            reads: rng.chance(35.0),
            resumes_after: None,
            window: rng.pick(&[(3, CALLER_BYTES_MAX as u64), (1, WINDOW_BYTES)]),
            reply_bytes: rng.pick(&[(1, 0), (1, 100), (1, 50_000), (1, 300_000)]),
            status: rng.pick(&[(6, Status::Deadline), (1, Status::Ok), (1, Status::Exit(124))]),
            ends_after: rng.millis(500..3000),
            stops_after: Duration::from_secs(rng.pick(&[(3, 0), (1, 5)])),
            grace: Duration::from_millis(rng.pick(&[(1, 0), (1, 1000), (1, 3500), (1, 10_000)])),
            delay: rng.millis(0..60),
            outage: rng.chance(30.0).then(|| (rng.millis(0..1000), rng.millis(2000..8000))),
        };
        if rng.chance(50.0) {
            // After an outage, the slot first hears a report that is out of date.
            let margin = plan.slack() + plan.outage.map_or(Duration::ZERO, |_| INTERVAL);
            let latest = plan.allowance().saturating_sub(margin);
            let any = rng.millis(0..10_000).min(latest);
            plan.resumes_after = Some(rng.pick(&[(1, latest), (1, any)]));
        }
        plan
    }

    /// How long the manual promises that a caller may stall.
    pub(super) fn allowance(&self) -> Duration {
        self.grace.max(INTERVAL * 2)
    }

    /// The extra time that message delays and the clock's steps may add.
    pub(super) fn slack(&self) -> Duration {
        (self.delay + STEP) * 6
    }

    /// The time that an outage may add, including the search for a new route.
    pub(super) fn outage_cost(&self) -> Duration {
        self.outage.map_or(Duration::ZERO, |(_, span)| span + INTERVAL)
    }

    /// How long the seed runs, which leaves enough time to observe even a late dismissal.
    pub(super) fn length(&self) -> Duration {
        self.ends_after + self.stops_after + self.allowance() + self.outage_cost() + INTERVAL * LIVENESS * 2
    }

    pub(super) fn is_too_slow(&self) -> bool {
        let stalls = self.upload != Upload::Whole || !self.reads;
        self.client.is_listener() && self.status == Status::Deadline && stalls && self.resumes_after.is_none()
    }
}
