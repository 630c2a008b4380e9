//! The *failing* workers, which step back behind the healthy ones (rule Q6).

use std::time::Duration;

use super::{Pool, RegisteredWorker, Registry};
use crate::protocol::message::{ServerState, Setback};
use crate::protocol::mutation::{Bug, is_planted};
use crate::protocol::{Moment, WorkerId};

/// Which workers' slots a client may be given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::broker) enum Among {
    All,
    Healthy,
    /// Failing workers that have gone their whole pause without a Hit.
    Due,
}

/// A worker that is [broken](RegisteredWorker::is_broken).
pub(in crate::broker) struct BrokenWorker {
    pub(in crate::broker) id: WorkerId,
    /// 126 or 127, or `None` if its disk is full.
    pub(in crate::broker) exit_code: Option<u8>,
}

impl RegisteredWorker {
    /// Whether the worker steps back.
    pub(super) fn is_failing(&self) -> bool {
        self.processes.test_hit_pause_ms.is_some() && !is_planted(Bug::NeverStepsBack)
    }

    /// Whether it steps back for a cause that bad input does not explain: exit code 126 or 127, or a full disk.
    fn is_broken(&self) -> bool {
        let has_cause = self.processes.cannot_run_code.is_some() || self.processes.setback == Some(Setback::NoSpace);
        self.is_failing() && has_cause && !is_planted(Bug::SettlesForBroken)
    }

    pub(super) fn is_among(&self, now: Moment, among: Among) -> bool {
        let pause = Duration::from_millis(self.processes.test_hit_pause_ms.unwrap_or(0).into());
        match among {
            Among::All => true,
            Among::Healthy => !self.is_failing(),
            Among::Due => self.is_failing() && now.since(self.leased_at) >= pause,
        }
    }

    /// The maximum number of idle slots that NEWS may report.
    pub(super) fn advertised_max(&self, now: Moment) -> usize {
        if self.is_failing() {
            self.room().min(self.is_among(now, Among::Due).into())
        } else {
            self.room()
        }
    }
}

impl Pool {
    pub(super) const fn is_failing(&self) -> bool {
        self.failing > 0 && self.failing == self.able
    }
}

impl Registry {
    /// Whether this pool has a failing worker that can serve.
    pub(in crate::broker) fn has_failing(&self, pool: &str) -> bool {
        self.pools.get(pool).is_some_and(|pool| pool.failing > 0)
    }

    /// Whether only failing workers can serve this pool.
    pub(in crate::broker) fn is_failing(&self, pool: &str) -> bool {
        self.pools.get(pool).is_some_and(Pool::is_failing)
    }

    /// Whether a worker of this pool steps back only because its release was refused.
    pub(in crate::broker) fn has_refused(&self, pool: &str) -> bool {
        let mut failing = self.workers.values().filter(|worker| worker.is_failing());
        failing.any(|worker| worker.pool == pool && worker.is_able() && worker.processes.setback.is_none())
    }

    /// A worker of this pool that could get Hits, but is [broken](RegisteredWorker::is_broken).
    pub(in crate::broker) fn broken_worker(&self, pool: &str) -> Option<BrokenWorker> {
        let mut broken = self.workers.iter().filter(|(_, worker)| worker.is_broken());
        let (id, worker) = broken.find(|(_, worker)| worker.pool == pool && worker.is_able())?;
        Some(BrokenWorker {
            id: id.worker,
            exit_code: worker.processes.cannot_run_code,
        })
    }

    /// Whether a healthy worker of this pool is waiting for its next server to start.
    pub(in crate::broker) fn has_healthy_starter(&self, pool: &str) -> bool {
        let mut starting = self
            .workers
            .values()
            .filter(|worker| worker.server.0 == ServerState::Starting);
        !self.is_failing(pool) && starting.any(|worker| worker.pool == pool && worker.stays() && !worker.is_failing())
    }
}
