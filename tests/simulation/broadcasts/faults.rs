//! Faults of brokers, workers, the issuer and the network.

use std::time::Duration;

use zhit_core::protocol::Moment;
use zhit_core::protocol::ids::WorkerId;

use super::world::{NAMES, PATIENCE, World};

/// How often faults happen, and until when.
#[derive(Clone, Copy)]
pub(crate) struct Faults {
    /// The probability of a fault in each step, in percent.
    pub(crate) percent: f64,
    /// When the faults end.
    pub(crate) end: Moment,
    /// Whether a broker may still die without being replaced. That happens at most once.
    pub(crate) may_lose_broker: bool,
    /// When a host drops off the network for longer than the brokers' patience, in the middle of a rolling broadcast.
    pub(crate) outage_at: Option<Moment>,
}

impl World {
    /// Picks a random period that starts now, and returns its end and its length. It ends no later than the faults do.
    fn random_span(&mut self, longest_ms: u64) -> (Moment, Duration) {
        let span = self.rng.millis(10..longest_ms);
        let until = (self.clock.now + span).min(self.faults.end);
        (until, until.since(self.clock.now))
    }

    fn random_worker(&mut self, host: usize) -> Option<WorkerId> {
        let ids: Vec<WorkerId> = self.hosts[host].workers.keys().copied().collect();
        let at = self.rng.next() as usize;
        ids.get(at % ids.len().max(1)).copied()
    }

    /// Causes a random fault with this seed's probability.
    pub(crate) fn maybe_cause_fault(&mut self) {
        if self.faults.outage_at.take_if(|at| *at <= self.clock.now).is_some() {
            self.isolate_host();
        }
        if self.clock.now >= self.faults.end || !self.rng.chance(self.faults.percent) {
            return;
        }
        let host = self.rng.within(0..self.hosts.len() as u64) as usize;
        let worker_id = self.random_worker(host);
        match self.rng.within(0..14) {
            0 | 1 => self.kill_broker(host),
            2 | 3 => self.pause_broker(host),
            4 => self.pause_issuer(),
            5 | 6 => self.pause_worker(host, worker_id),
            7 => self.stop_handler(host, worker_id),
            8 => {
                if let Some(id) = worker_id {
                    self.hosts[host].end_worker(self.clock, id);
                }
            }
            9 => {
                if let Some(worker) = worker_id.and_then(|id| self.hosts[host].workers.get_mut(&id)) {
                    worker.draining = true;
                }
            }
            10 => {
                // Start a new worker, which may reuse an earlier worker's number.
                let workers = &self.hosts[host].workers;
                if let Some(id) = (1..20).map(WorkerId).find(|id| !workers.contains_key(id)) {
                    self.add_worker(host, id);
                }
            }
            _ => self.cut(host),
        }
    }

    fn kill_broker(&mut self, host: usize) {
        let longest_ms = self.rng.pick(&[(3, 300), (1, 4000)]);
        let (until, _) = self.random_span(longest_ms);
        let may_lose_broker = self.faults.may_lose_broker && self.hosts.len() > 1;
        let is_lost = may_lose_broker && self.rng.chance(20.0);
        if self.hosts[host].machine.is_none() {
            return;
        }
        self.faults.may_lose_broker &= !is_lost;
        self.hosts[host].kill(self.clock, (!is_lost).then_some(until));
    }

    fn pause_broker(&mut self, host: usize) {
        let longest_ms = self.rng.pick(&[(1, 1500), (1, 4000)]);
        let (until, span) = self.random_span(longest_ms);
        let is_process_stopped = self.rng.chance(50.0);
        let host = &mut self.hosts[host];
        if host.serves() {
            let how = if is_process_stopped { "is stopped" } else { "hangs" };
            self.clock
                .trace(|| format!("{}: the broker {how} for {span:?}", host.name()));
            (host.paused_until, host.is_process_stopped) = (until, is_process_stopped);
        }
    }

    fn pause_issuer(&mut self) {
        let (until, span) = self.random_span(6000);
        // An issuer that is stopped before its first answer reports that no broker is reachable, which ends the run
        // early. Keep that rare.
        if !self.issuer.is_paused() && (self.issuer.coordinator.has_reached_broker() || self.rng.chance(10.0)) {
            self.clock.trace(|| format!("the issuer is stopped for {span:?}"));
            self.issuer.paused_until = until;
        }
    }

    fn pause_worker(&mut self, host: usize, worker_id: Option<WorkerId>) {
        let (until, span) = self.random_span(5000);
        let clock = self.clock;
        if let Some(worker) = worker_id.and_then(|id| self.hosts[host].workers.get_mut(&id))
            && worker.paused.extend(clock.now, until)
        {
            clock.trace(|| format!("{} is stopped for {span:?}", worker.name()));
        }
    }

    fn stop_handler(&mut self, host: usize, worker_id: Option<WorkerId>) {
        let (until, span) = self.random_span(5000);
        let clock = self.clock;
        if let Some(worker) = worker_id.and_then(|id| self.hosts[host].workers.get_mut(&id))
            && worker.stopped.extend(clock.now, until)
        {
            clock.trace(|| format!("the handler of {} is stopped for {span:?}", worker.name()));
        }
    }

    fn cut(&mut self, a: usize) {
        let b = self.rng.within(0..self.hosts.len() as u64) as usize;
        if a == b {
            return;
        }
        let longest_ms = self.rng.pick(&[(1, 600), (1, 5000)]);
        let (until, span) = self.random_span(longest_ms);
        let both = self.rng.chance(50.0);
        let way = if both { "between" } else { "one way between" };
        self.clock
            .trace(|| format!("cut {way} {} and {} for {span:?}", NAMES[a], NAMES[b]));
        self.net.cut(a, b, until);
        if both {
            self.net.cut(b, a, until);
        }
    }

    /// Cuts off any host but the issuer's.
    fn isolate_host(&mut self) {
        let host = self.rng.within(1..self.hosts.len() as u64) as usize;
        let until = (self.clock.now + PATIENCE + self.rng.millis(0..3000)).min(self.faults.end);
        let span = until.since(self.clock.now);
        self.clock.trace(|| format!("{} is cut off for {span:?}", NAMES[host]));
        for other in (0..self.hosts.len()).filter(|other| *other != host) {
            self.net.cut(host, other, until);
            self.net.cut(other, host, until);
        }
    }

    /// Ends all faults.
    pub(crate) fn end_faults(&mut self) {
        let now = self.clock.now;
        self.clock.trace(|| "the faults end".to_owned());
        self.faults.end = self.faults.end.min(now);
        self.faults.outage_at = None;
        self.net.heal();
        self.issuer.paused_until = self.issuer.paused_until.min(now);
        for host in &mut self.hosts {
            host.paused_until = host.paused_until.min(now);
            host.back_at = host.back_at.map(|at| at.min(now));
            for worker in host.workers.values_mut() {
                worker.paused.end(now);
                worker.stopped.end(now);
            }
        }
    }
}
