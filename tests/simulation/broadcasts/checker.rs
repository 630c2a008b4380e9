//! Checks a broadcast's guarantees: its counts, its roster and each worker's result. `views.rs` checks what brokers
//! know about other hosts.

use std::collections::BTreeMap;
use std::time::Duration;

use zhit_core::broadcast::coordinator::{Coordinator, Phase};
use zhit_core::broadcast::member::{BroadcastVerdict, Recipient};
use zhit_core::protocol::{Moment, Status, ids};

use super::host::Host;
use super::issuer::Issuer;
use super::network::{HostPair, ISSUER, Network};
use super::outage::{Outage, OutageSpans};
use super::views::View;
use super::worker::Worker;
use super::world::{Clock, INTERVAL, LIVENESS, PATIENCE, index_of};

/// Two thresholds for outages: how long a connection must work to count as repaired, and how long it must fail before
/// the issuer may call it unreachable. The second is shorter than the patience, because the issuer counts from its last
/// question, which can predate the outage.
const SPANS: OutageSpans = OutageSpans {
    repaired_after: Duration::from_millis(700),
    long_after: Duration::from_millis(1400),
};

/// The same thresholds for seeds that lose messages.
const SPANS_LOSSY: OutageSpans = OutageSpans {
    repaired_after: Duration::from_millis(1500),
    long_after: Duration::from_millis(1000),
};

/// A process that was stopped for longer than this restarts its clocks, as in `src/broadcast/coordinator.rs`.
const PAUSE_MAX: Duration = Duration::from_millis(INTERVAL.as_millis() as u64 + 250);

/// The maximum age of a fault that a result may still report.
const RESULT_DELAY_MAX: Duration = Duration::from_millis(1500);

pub(crate) struct Checker {
    clock: Clock,
    pub(crate) lossy: bool,
    /// The issuer's patience, which may be longer than that of the brokers.
    patience: Duration,
    settled: BTreeMap<(usize, ids::WorkerInstance), u32>,
    /// The workers whose result the issuer has reported in this step.
    verdicts: Vec<Recipient>,
    roster: Option<Vec<(usize, ids::WorkerInstance)>>,
    /// Outages between the issuer and the broker of each host.
    paths: Vec<Outage>,
    /// Outages between each pair of brokers.
    links: BTreeMap<HostPair, Outage>,
    pub(crate) views: BTreeMap<HostPair, View>,
    issuer_pause: (Moment, Duration),
    /// When the issuer was last unable to reach its relay.
    relay_faulty_at: Moment,
}

fn host_index(recipient: &Recipient) -> usize {
    index_of(&recipient.host).expect("there is no host of this name")
}

fn roster_of(coordinator: &Coordinator) -> Vec<(usize, ids::WorkerInstance)> {
    let recipients = coordinator.recipients().iter();
    recipients
        .map(|recipient| (host_index(recipient), recipient.id))
        .collect()
}

impl Checker {
    pub(crate) fn new(clock: Clock, hosts: usize, lossy: bool, patience: Duration) -> Self {
        let pairs = (0..hosts).flat_map(|caller| (0..hosts).map(move |server| HostPair { caller, server }));
        let pairs: Vec<_> = pairs.filter(|pair| pair.caller != pair.server).collect();
        Self {
            clock,
            lossy,
            patience,
            settled: BTreeMap::new(),
            verdicts: Vec::new(),
            roster: None,
            paths: vec![Outage::default(); hosts],
            links: pairs.iter().map(|pair| (*pair, Outage::default())).collect(),
            views: pairs.iter().map(|pair| (*pair, View::default())).collect(),
            issuer_pause: (clock.now, Duration::ZERO),
            relay_faulty_at: Moment::ZERO,
        }
    }

    /// Returns the outage thresholds for this seed.
    const fn spans(&self) -> OutageSpans {
        if self.lossy { SPANS_LOSSY } else { SPANS }
    }

    /// Records which connections work now.
    pub(crate) fn update(&mut self, clock: Clock, hosts: &[Host], issuer: &Issuer, net: &Network) {
        self.clock = clock;
        let spans = self.spans();
        let through = issuer.through.unwrap_or(0);
        let is_near = issuer.through.is_none_or(|host| net.is_sound(ISSUER, host));
        let is_near = is_near && hosts[through].serves() && !issuer.is_paused();
        if !is_near {
            self.relay_faulty_at = clock.now;
        }
        for host in hosts {
            let there = host.place;
            let is_far = there == through || (net.is_sound(through, there) && host.serves());
            self.paths[there].update(clock.now, is_near && is_far, spans);
        }
        for (pair, link) in &mut self.links {
            let is_working = net.is_sound(pair.caller, pair.server) && hosts[pair.server].serves();
            link.update(clock.now, is_working, spans);
        }
    }

    /// Records that a broker has started, and knows nothing about other hosts yet.
    pub(crate) fn broker_started(&mut self, now: Moment, host: usize) {
        for (pair, link) in &mut self.links {
            if pair.caller == host {
                link.restart();
            }
        }
        self.reset_views(now, host);
    }

    /// Records that a broker has resumed after being stopped.
    pub(crate) fn broker_resumed(&mut self, now: Moment, host: usize, stopped_for: Duration) {
        if stopped_for > INTERVAL * 2 {
            let mine = self.links.iter_mut().filter(|(pair, _)| pair.caller == host);
            mine.for_each(|(_, link)| link.restart());
        }
        self.resume_views(now, host, stopped_for);
    }

    pub(crate) fn issuer_resumed(&mut self, now: Moment, stopped_for: Duration) {
        if stopped_for > PAUSE_MAX {
            self.paths.iter_mut().for_each(Outage::restart);
        }
        self.issuer_pause = (now, stopped_for);
    }

    /// Checks that the issuer had a reason to report that no broker answers.
    pub(crate) fn check_reason_to_give_up(&self, now: Moment) {
        let was_stopped = now.since(self.issuer_pause.0) < PATIENCE && self.issuer_pause.1 > Duration::ZERO;
        let had_outage = self.paths[0].was_long(now, Duration::from_secs(1));
        assert!(
            was_stopped || had_outage,
            "the issuer has given up although it could reach a broker"
        );
    }

    /// Checks that the issuer does not abandon a relay that was reachable the whole time (rule B10).
    pub(crate) fn check_reason_to_leave(&self, now: Moment, relay: usize) {
        assert!(
            self.lossy || now.since(self.relay_faulty_at) <= INTERVAL * LIVENESS,
            "the issuer has left the healthy broker of host {relay}"
        );
    }

    /// Checks the counts (rule B4) and the list of workers (rule B1) after each step of the issuer.
    pub(crate) fn check_counts(&mut self, coordinator: &Coordinator) {
        let counts = coordinator.counts();
        assert!(counts.is_balanced(), "{counts:?}");
        let waiting = coordinator
            .recipients()
            .iter()
            .filter(|recipient| recipient.verdict.is_none())
            .count();
        assert_eq!(counts.outstanding, waiting, "{counts:?}");
        assert_eq!(counts.expected, coordinator.recipients().len(), "{counts:?}");
        if coordinator.phase() != Phase::Listing {
            let roster = roster_of(coordinator);
            let pinned = self.roster.get_or_insert_with(|| roster.clone());
            assert_eq!(roster, *pinned, "B1: the list of workers has changed");
        }
    }

    pub(crate) fn settled(&mut self, recipient: &Recipient) {
        let times = self.settled.entry((host_index(recipient), recipient.id)).or_default();
        *times += 1;
        assert_eq!(
            *times,
            1,
            "{} was counted twice: {:?}",
            recipient.name(),
            recipient.verdict
        );
        self.verdicts.push(recipient.clone());
    }

    /// Checks the results of this step against the state of the workers.
    pub(crate) fn check_verdicts(&mut self, hosts: &[Host]) {
        for recipient in std::mem::take(&mut self.verdicts) {
            self.check_verdict(hosts, &recipient);
        }
        for worker in hosts.iter().flat_map(Host::all_workers) {
            assert!(
                worker.runs <= 1,
                "B2: {} has run the request {} times",
                worker.name(),
                worker.runs
            );
        }
    }

    fn check_verdict(&self, hosts: &[Host], recipient: &Recipient) {
        let host = host_index(recipient);
        let verdict = recipient.verdict.as_ref().expect("the worker has no result");
        let what = format!("{}: {verdict:?}", recipient.name());
        if let BroadcastVerdict::Unreachable(why) = verdict {
            return assert!(self.was_unreachable(host, why, recipient.is_whole_host()), "{what}");
        }
        let mut all = hosts[host].all_workers();
        if recipient.is_whole_host() && *verdict == BroadcastVerdict::Skipped {
            return assert!(all.all(|worker| worker.runs == 0), "{what}");
        }
        let worker = all
            .find(|worker| worker.member == recipient.id)
            .expect("there is no such worker");
        self.check_worker_verdict(worker, recipient, &what);
    }

    fn check_worker_verdict(&self, worker: &Worker, recipient: &Recipient, what: &str) {
        match recipient.verdict.as_ref().expect("the worker has no result") {
            BroadcastVerdict::Failed(Status::Cancelled, _) => {
                assert!(worker.is_cancelled && !worker.is_running(), "{what}");
            }
            BroadcastVerdict::Failed(Status::Deadline, _) | BroadcastVerdict::Skipped => {
                assert_eq!(worker.runs, 0, "{what}");
            }
            // `user.rs` checks the reply.
            BroadcastVerdict::Ok | BroadcastVerdict::Failed(..) => assert_eq!(worker.runs, 1, "{what}"),
            BroadcastVerdict::Dead(_) => assert!(!worker.alive && !worker.left, "{what}"),
            BroadcastVerdict::Left(_) => assert!(worker.left, "{what}"),
            BroadcastVerdict::Hung(_) => {
                let stops = [worker.paused, worker.stopped];
                let long = stops.iter().any(|stop| stop.was_long(self.clock.now));
                assert!(long, "{what}, but the worker was not stopped for long");
            }
            BroadcastVerdict::Held(_) => panic!("{what}, but there is no debugger"),
            BroadcastVerdict::Unreachable(_) => {}
        }
    }

    /// Whether the host's broker, or a connection to it, was down for roughly the patience, as rule B3 requires.
    fn was_unreachable(&self, host: usize, why: &str, is_whole: bool) -> bool {
        let now = self.clock.now;
        let mut within = RESULT_DELAY_MAX;
        if is_whole {
            // The issuer noticed this outage earlier. Since then it has asked other hosts, and may have been stopped.
            within += self.patience;
            let was_stopped = now.since(self.issuer_pause.0) < within;
            within += if was_stopped {
                self.issuer_pause.1
            } else {
                Duration::ZERO
            };
        }
        let reported_by = why.split_once("has not answered ");
        let reported_by = reported_by.or_else(|| why.split_once("has never answered "));
        let reported_by = reported_by.and_then(|(_, text)| text.split([' ', ',']).next());
        let reported_by = reported_by.and_then(index_of);
        match reported_by {
            Some(caller) => self.links[&HostPair { caller, server: host }].was_long(now, within),
            None => self.paths[host].was_long(now, within),
        }
    }

    /// Checks that every worker on the list has exactly one result.
    pub(crate) fn check_end(&mut self, issuer: &Issuer) {
        if issuer.gave_up || issuer.coordinator.timed_out() {
            return;
        }
        self.check_counts(&issuer.coordinator);
        let roster = self.roster.clone().unwrap_or_default();
        for who in &roster {
            assert_eq!(self.settled.get(who), Some(&1), "{who:?}");
        }
        assert_eq!(
            self.settled.len(),
            roster.len(),
            "a worker has a result but is not on the list"
        );
    }

    /// Returns the silence limit. Once a host has been silent this long, brokers stop offering its slots.
    pub(crate) const fn silence_limit() -> Duration {
        Duration::from_millis(INTERVAL.as_millis() as u64 * LIVENESS as u64)
    }
}
