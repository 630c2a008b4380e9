//! The workers whose servers sleep and wake (`--min-processes`).

use std::time::Duration;

use super::{Among, RegisteredWorker, Registry};
use crate::protocol::message::Demand;
use crate::protocol::{Moment, Peer, WorkerInstance};

/// The slots of a pool whose servers may sleep.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::broker) struct Reserve {
    /// The number of slots that will be able to take a Hit without waking another server.
    pub(in crate::broker) coming: u32,
    /// The number of slots whose server would have to be woken first.
    pub(in crate::broker) wakeable: u32,
    /// Whether any server is asleep, even if it cannot wake now.
    pub(in crate::broker) has_sleeper: bool,
    /// Whether a server of the pool runs on this host.
    pub(in crate::broker) has_server: bool,
    /// Whether a server is starting after a sleep, as opposed to after a crash.
    pub(in crate::broker) is_waking: bool,
}

/// How many of a worker's servers are waking, and how many more could be woken.
#[derive(Clone, Copy, Debug)]
struct WakeCounts {
    waking: u32,
    wakeable: u32,
}

/// An order for a worker to wake one server.
#[derive(Clone, Copy, Debug)]
pub(in crate::broker) struct WakeOrder {
    /// The connection of the worker's control thread.
    pub(in crate::broker) control: Peer,
    /// The number of wakes ordered from this worker, including this one.
    pub(in crate::broker) wakes: u32,
    /// The server's number of slots.
    pub(in crate::broker) slots: u32,
}

impl RegisteredWorker {
    pub(super) fn demand(&self) -> Option<&Demand> {
        self.processes.demand.as_deref()
    }

    /// How many more Hits the worker can take without waking a server.
    pub(super) fn room(&self) -> usize {
        let places = self.demand().map(|demand| demand.places.saturating_sub(self.busy));
        places.map_or(usize::MAX, |places| places as usize)
    }

    /// Whether the worker's next Hit would keep a server awake that could otherwise sleep.
    pub(super) fn is_above_minimum(&self) -> bool {
        (self.demand()).is_some_and(|demand| self.busy >= demand.minimum.saturating_mul(demand.share))
    }

    /// Corrects the counts in `demand` for orders that the worker has not confirmed yet.
    fn wakes_of(&self, demand: &Demand) -> WakeCounts {
        let ordered = self.wakes.saturating_sub(demand.wakes).min(demand.wakeable);
        WakeCounts {
            waking: demand.waking.saturating_add(ordered),
            wakeable: demand.wakeable - ordered,
        }
    }
}

impl Registry {
    /// The workers in this pool that may have sleeping servers and would respond to an order.
    fn all_on_demand(
        &self,
        now: Moment,
        pool: &str,
        silence_max: Duration,
    ) -> impl Iterator<Item = (WorkerInstance, &RegisteredWorker, &Demand)> {
        let ids = self.pools.get(pool).into_iter().flat_map(|pool| &pool.on_demand);
        ids.filter_map(move |id| {
            let worker = self.workers.get(id)?;
            let listens = worker.stays() && worker.is_responsive(now, 0, silence_max);
            listens.then_some((*id, worker, worker.demand()?))
        })
    }

    /// Like [`all_on_demand`](Self::all_on_demand), but omits failing workers while a healthy one can wake instead
    /// (rule Q6).
    fn on_demand(
        &self,
        now: Moment,
        pool: &str,
        silence_max: Duration,
    ) -> impl Iterator<Item = (WorkerInstance, &RegisteredWorker, &Demand)> {
        let has_choice = self.has_failing(pool) && self.has_healthy_sleeper(now, pool, silence_max);
        let all = self.all_on_demand(now, pool, silence_max);
        all.filter(move |(_, worker, _)| !has_choice || !worker.is_failing() || worker.is_among(now, Among::Due))
    }

    /// Whether a healthy worker has a server that is waking or can be woken.
    pub(in crate::broker) fn has_healthy_sleeper(&self, now: Moment, pool: &str, silence_max: Duration) -> bool {
        let mut all = self.all_on_demand(now, pool, silence_max);
        all.any(|(_, worker, demand)| !worker.is_failing() && (demand.waking > 0 || demand.wakeable > 0))
    }

    /// Returns `None` if this pool's servers never sleep.
    pub(in crate::broker) fn reserve(&self, now: Moment, name: &str, silence_max: Duration) -> Option<Reserve> {
        let pool = self.pools.get(name).filter(|pool| !pool.on_demand.is_empty())?;
        let mut reserve = Reserve {
            has_server: pool.busy > 0,
            ..Reserve::default()
        };
        for (_, worker, demand) in self.on_demand(now, name, silence_max) {
            let WakeCounts { waking, wakeable } = worker.wakes_of(demand);
            let places = waking.saturating_mul(demand.share).saturating_add(demand.places);
            let coming = places.min(worker.slots_count()).saturating_sub(worker.busy);
            reserve.coming = reserve.coming.saturating_add(coming);
            reserve.wakeable = reserve.wakeable.saturating_add(wakeable.saturating_mul(demand.share));
            reserve.has_sleeper |= demand.asleep > 0;
            reserve.has_server |= demand.running > 0;
            reserve.is_waking |= waking > 0;
        }
        Some(reserve)
    }

    /// Picks the first worker that can wake a server, and counts the order.
    pub(in crate::broker) fn order_wake(
        &mut self,
        now: Moment,
        pool: &str,
        silence_max: Duration,
    ) -> Option<WakeOrder> {
        let can_wake =
            |(_, worker, demand): &(WorkerInstance, &RegisteredWorker, &Demand)| worker.wakes_of(demand).wakeable > 0;
        let (id, worker, demand) = self.on_demand(now, pool, silence_max).find(can_wake)?;
        let order = WakeOrder {
            control: worker.control()?,
            wakes: worker.wakes.checked_add(1)?,
            slots: demand.share.max(1),
        };
        self.change(id, |worker| worker.wakes = order.wakes);
        Some(order)
    }

    /// The number of wakes that brokers have ordered from this worker.
    pub(in crate::broker) fn wakes(&self, id: WorkerInstance) -> u32 {
        self.workers.get(&id).map_or(0, |worker| worker.wakes)
    }
}
