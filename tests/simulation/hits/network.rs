//! The simulated network: it decides when a message arrives, and whether it is lost or repeated.

use std::collections::BTreeMap;

use bytes::Bytes;
use support::rng::Rng;
use zhit_core::protocol::Moment;
use zhit_core::protocol::head::Encoded;

use super::plan::{Cut, Network, Node, Plan, Stall};
use super::slow_links::Lane;

/// One direction of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Link {
    /// The connection's address at the broker, or the number of a direct connection.
    pub(crate) address: u32,
    /// Whether messages go to the broker or, on a direct connection, to the slot.
    pub(crate) is_inbound: bool,
}

#[derive(Debug)]
pub(crate) struct Links {
    plan: Network,
    cuts: Vec<Cut>,
    stalls: Vec<Stall>,
    rng: Rng,
    is_healed: bool,
    /// When the latest message on each link will arrive, so that later ones do not overtake it.
    last_arrivals: BTreeMap<Link, Moment>,
    /// The two directions of the slow link: to clients, and to slots.
    pub(crate) lanes: [Lane; 2],
}

impl Links {
    pub(crate) fn new(plan: &Plan) -> Self {
        Self {
            plan: plan.network.clone(),
            cuts: plan.cuts.clone(),
            stalls: plan.stalls.clone(),
            rng: Rng::of([plan.seed, 2, 2]),
            is_healed: false,
            last_arrivals: BTreeMap::new(),
            lanes: [Lane::default(); 2],
        }
    }

    /// Ends all faults.
    pub(crate) fn heal(&mut self) {
        self.is_healed = true;
    }

    /// Whether all messages to and from this process are currently being lost.
    pub(crate) fn is_cut(&self, now: Moment, node: Node) -> bool {
        let cut = |cut: &Cut| node == cut.node && cut.from <= now && now < cut.until;
        !self.is_healed && self.cuts.iter().any(cut)
    }

    /// Sends a client's message over the slow link, if there is one. Returns when it arrives.
    pub(crate) fn cross_wire(&mut self, now: Moment, to_slot: bool, frames: &Encoded) -> Option<Moment> {
        let bytes = frames.header.len() + frames.body.as_ref().map_or(0, Bytes::len);
        let lane = &mut self.lanes[usize::from(to_slot)];
        self.plan.wire.map(|wire| lane.pass(now, wire, bytes as u64))
    }

    /// Returns the arrival times of a message that is sent now. It may arrive once, twice or never.
    pub(crate) fn arrival_times(&mut self, now: Moment, link: Link, client: Option<usize>) -> [Option<Moment>; 2] {
        let stall =
            |stall: &&Stall| link.is_inbound && client == Some(stall.client) && stall.from <= now && now < stall.until;
        if let Some(stall) = self.stalls.iter().find(stall).filter(|_| !self.is_healed) {
            return [Some(now + stall.delay), None];
        }
        if !self.is_healed && self.rng.chance(self.plan.loss) {
            return [None; 2];
        }
        let is_repeated = !self.is_healed && self.rng.chance(self.plan.repeat);
        [true, is_repeated].map(|arrives| arrives.then(|| self.arrival_time(now, link)))
    }

    fn arrival_time(&mut self, now: Moment, link: Link) -> Moment {
        let mut at = now + self.rng.micros(20..800);
        if !self.is_healed && self.rng.chance(self.plan.late) {
            at += self.rng.micros(1..self.plan.late_max.as_micros() as u64 + 2);
        }
        if self.is_healed || self.plan.in_order {
            let previous = self.last_arrivals.entry(link).or_default();
            at = at.max(*previous);
            *previous = at;
        }
        at
    }
}
