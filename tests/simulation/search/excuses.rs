//! The only reasons for which the judges let a Hit fail, each with the sentence of the manual that allows it.
//!
//! A judge is a second manual. If a run fails without one of these excuses, either fix the product, or state the limit
//! in the manual and quote it here. `leniency.rs` counts how often each one applies.

use std::collections::BTreeSet;
use std::time::Duration;

use zhit_core::protocol::limits::{INTERVAL, LIVENESS};

use super::faults::{LATE_WORKER_RETURNS_AFTER, REBOOT_TAKES};
use super::plan::{Fault, Span};

pub(super) const SILENCE_MAX: Duration = INTERVAL.saturating_mul(LIVENESS);

macro_rules! excuses {
    ($($name:ident: $page:literal, $sentence:literal;)+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(super) enum Excuse { $($name),+ }

        /// Each excuse, a page in `docs/`, and the sentence on that page.
        const SENTENCES: &[(Excuse, &str, &str)] = &[$((Excuse::$name, $page, $sentence)),+];
    };
}

excuses! {
    WaitEnded: "failures.md", "`--wait` | a caller waits for a slot";
    NothingFound: "reference/zhit-client.md",
        "It gives up after 5 s if the pool has no worker, or if no broker has accepted it.";
    WorkerUnnoticed: "reference/zhit-client.md",
        "Without `--wait`, a client gives up on an empty pool after 5 s, and can miss a worker that starts during an \
         outage or a stall.";
    BrokerSilent: "reference/zhit-client.md", "until no broker has confirmed its place for 15 s";
    Deadline: "failures.md", "`--timeout` | a request may take, including its upload and download";
    SlowRequest: "failures.md", "TCP callers also have [fixed limits]";
    TtlPassed: "failures.md", "a Hit survives without heartbeats from its client or listener";
    HandlerDied: "guarantees.md", "a server crashes | Its running Hits are lost.";
    HostLost: "guarantees.md", "a host dies | Its Hits are lost";
    RecordsOverwritten: "reference/zhit-client.md",
        "The broker of a busy host is replaced before the Hit's first request has started.";
    OpenUnanswered: "reference/zhit-client.md",
        "The client's own broker has the request, but offers neither a slot nor a place in the queue for a TTL.";
    WithdrawalUnconfirmed: "reference/zhit-client.md",
        "`--wait` ends while the broker or worker is silent, and the silence lasts another 6 s.";
    WorkerUnaccounted: "reference/zhit-client.md",
        "The Hit's worker is suspended, and the client gets no news of it for a TTL";
    MoveMissed: "reference/zhit-client.md",
        "A worker dies just as it accepts the Hit, or after a TTL of suspension, and a second fault follows.";
    ListenerDied: "guarantees.md", "Connections already passed to a slot survive, but cannot move to another.";
}

/// The failures that an excuse accounts for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Covers {
    /// The client got no slot.
    Refusal,
    /// Every other failure, which includes those below.
    Loss,
    MissedDeadline,
    Unconfirmed,
    NothingRan,
}

/// The excuses whose conditions hold in a run, whether or not its Hit has failed.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Excuses(pub(super) BTreeSet<(Excuse, Covers)>);

impl Excuses {
    /// Adds the candidates whose condition holds.
    pub(super) fn add<const N: usize>(&mut self, covers: Covers, candidates: [(Excuse, bool); N]) {
        let holding = candidates.into_iter().filter(|(_, holds)| *holds);
        self.0.extend(holding.map(|(excuse, _)| (excuse, covers)));
    }

    pub(super) fn cover(&self, failure: Covers) -> bool {
        let fits = |covers| covers == failure || (covers == Covers::Loss && failure != Covers::Refusal);
        self.0.iter().any(|(_, covers)| fits(*covers))
    }
}

/// The most that the faults of a run can have done. Each span includes the interval until the next heartbeat or repeat.
#[derive(Default)]
pub(super) struct Harm {
    /// Also those of a listener.
    pub(super) client_pauses: Duration,
    /// For how long a client that is awake has heard nothing from its broker.
    pub(super) broker_silence: Duration,
    pub(super) worker_pauses: Duration,
    pub(super) server_pauses: Duration,
    /// The time that it takes to replace the processes and connections that were lost.
    pub(super) recoveries: Duration,
    /// For how long a broker has lacked a worker, because that was being replaced or had not registered.
    pub(super) worker_absence: Duration,
    /// Rule N6: for how long a paused worker has kept a new broker from answering the client.
    pub(super) unregistered_for: Duration,
    /// Rule A3: a broker needs the silence limit to report a paused worker, and starts over after each of its pauses.
    pub(super) unreported_for: Duration,
    pub(super) lost_hosts: u32,
    pub(super) lost_workers: u32,
    pub(super) has_new_broker: bool,
    pub(super) has_reconnected: bool,
    /// Whether one pause or outage alone has outlasted the ttl.
    pub(super) has_long_fault: bool,
}

impl Harm {
    pub(super) fn of(faults: &[Fault]) -> Self {
        let mut harm = Self::default();
        for fault in faults {
            harm.add(*fault);
        }
        if !harm.has_new_broker {
            harm.unregistered_for = Duration::ZERO;
        }
        if !harm.worker_pauses.is_zero() {
            let broker_pauses = faults.iter().filter(|fault| matches!(fault, Fault::PauseBroker(_)));
            harm.unreported_for = SILENCE_MAX * (1 + broker_pauses.count() as u32);
        }
        let is_reconnection = |fault: &&Fault| matches!(fault, Fault::Reconnect | Fault::LateMessages(_));
        let reconnecting = INTERVAL * faults.iter().filter(is_reconnection).count() as u32;
        harm.worker_absence = harm.recoveries.saturating_sub(reconnecting) + harm.unregistered_for;
        harm
    }

    fn add(&mut self, fault: Fault) {
        let mut lasting = |span: Span| {
            self.has_long_fault |= span == Span::Long;
            span.duration() + INTERVAL
        };
        match fault {
            Fault::PauseClient(span) | Fault::PauseClientBeforeTick(span) => self.client_pauses += lasting(span),
            Fault::PauseMachine => self.client_pauses += lasting(Span::Long),
            Fault::PauseBroker(span) | Fault::Stall(span) => self.broker_silence += lasting(span),
            Fault::Outage(span) => {
                self.broker_silence += lasting(span);
                self.has_reconnected = true;
            }
            Fault::Reconnect | Fault::LateMessages(_) => {
                self.recoveries += INTERVAL;
                self.has_reconnected = true;
            }
            Fault::PauseWorker(span) => {
                self.worker_pauses += lasting(span);
                self.unregistered_for += lasting(span);
            }
            Fault::PauseServer(span) => self.server_pauses += lasting(span),
            Fault::KillBroker => {
                self.recoveries += INTERVAL;
                self.has_new_broker = true;
            }
            Fault::KillBrokerAndDelayWorker => {
                self.recoveries += LATE_WORKER_RETURNS_AFTER + INTERVAL;
                self.has_new_broker = true;
            }
            Fault::KillWorker | Fault::KillWorkerAndItsMessages => {
                self.recoveries += INTERVAL;
                self.lost_workers += 1;
                if !self.has_new_broker {
                    // A later broker does not wait for a dead worker.
                    self.unregistered_for = Duration::ZERO;
                }
            }
            Fault::TerminateWorker | Fault::KillServer => {
                self.recoveries += INTERVAL;
                self.lost_workers += 1;
            }
            Fault::Reboot | Fault::ReuseAddress => {
                self.recoveries += REBOOT_TAKES + INTERVAL;
                self.lost_hosts += 1;
            }
            Fault::KillListener | Fault::OtherHits | Fault::WrapLog => {}
        }
    }

    /// For how long the faults can have kept the client from getting a slot.
    pub(super) fn delay(&self) -> Duration {
        self.client_pauses + self.broker_silence + self.worker_pauses + self.recoveries
    }
}

#[test]
fn the_manual_allows_each_excuse() {
    for (excuse, page, sentence) in SENTENCES {
        let path = format!("{}/../../docs/{page}", env!("CARGO_MANIFEST_DIR"));
        let text = std::fs::read_to_string(path).unwrap().replace("**", "");
        let words: Vec<&str> = text.split_whitespace().collect();
        assert!(
            words.join(" ").contains(sentence),
            "docs/{page} no longer allows {excuse:?}, because it does not say: {sentence}"
        );
    }
}
