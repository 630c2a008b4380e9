//! Watches the host's broker on behalf of one worker. In each turn of the worker's control thread, it asks [`starter`]
//! and [`detector`] what to do, and does it.
//!
//! It reaches the host through the trait [`Host`]. `this_host` implements this for the real host, and
//! tests/simulation/leadership for a simulated one.

use std::time::Duration;

use tracing::warn;
use zhit_core::leadership::detector::{Detector, Evidence, LastTurn, Tally, Voter};
use zhit_core::leadership::starter::{BrokerPhase, Starter};
use zhit_core::leadership::{detector, starter};
use zhit_core::protocol::{Moment, Term, Timing, WorkerId};

use crate::runtime::RuntimeError;
use crate::runtime::state::BrokerFile;

/// A worker's grounds for considering the broker hung.
#[derive(Debug)]
pub struct BrokerHang {
    /// The broker's process, and when its loop last ran.
    pub last_turn: LastTurn,
    /// How the host's workers voted.
    pub tally: Tally,
    /// What this worker observed.
    pub evidence: Evidence,
}

/// The host of a worker.
pub trait Host {
    /// A locked byte of the lock file. Dropping it releases the lock.
    type Byte;

    /// The current time.
    fn now(&self) -> Moment;
    /// The process that holds the broker's byte, if any.
    fn broker(&self) -> Result<Option<u32>, RuntimeError>;
    /// Opens the broker's process, so that a later process with the same pid is not mistaken for it (rule L14).
    fn open_broker(&mut self, pid: Option<u32>);
    /// The broker's state file, if it can be read.
    fn broker_file(&self) -> Option<BrokerFile>;
    /// Locks a starter's byte (rules L3 and L4). Returns `None` if other workers hold them all, or if the lock file was
    /// removed. In the latter case, other processes would not see a broker started by this worker, and the worker will
    /// soon register again (rule L22).
    fn try_starter_byte(&mut self, seconds_without: u64) -> Result<Option<Self::Byte>, RuntimeError>;
    /// Logs that recent brokers exited soon after starting, so this worker waits for `pause` before starting the next
    /// one.
    fn log_pause(&self, _pause: Duration) {}
    /// Starts a broker. Returns whether its process exists.
    fn start_broker(&mut self) -> bool;
    /// Kills the brokers that this worker has started.
    fn kill_started(&mut self);
    /// The votes of all living workers (rule L13).
    fn voters(&self) -> Result<Vec<Voter>, RuntimeError>;
    /// Records a vote, its withdrawal or the lack of a majority in this worker's state file. `served` is the term of
    /// the last broker that served.
    fn record_action(&mut self, action: detector::Action, served: Term);
    /// Records the kill (rule L15), and then kills the broker if `hangs` confirms that it is still hung (rule L14).
    fn kill_broker(&mut self, hang: BrokerHang, served: Term, hangs: impl FnOnce(&Self) -> bool);
}

/// What this worker knows about the current broker.
#[derive(Debug)]
struct Broker {
    pid: u32,
    /// The broker's state file; `None` until the broker serves.
    file: Option<BrokerFile>,
    /// The previous broker's term.
    previous_term: Term,
}

impl Broker {
    /// The term in which this broker is serving; `None` if it is not serving yet. The state file may still describe the
    /// previous broker. We detect that by the term rather than the pid, because a process can have a different pid
    /// inside its own container.
    fn serving_term(&self, file: &BrokerFile) -> Option<Term> {
        let state = file.state();
        (state.serves && state.term != self.previous_term).then_some(state.term)
    }

    /// The broker's process, and when its loop last turned (0 until it serves).
    fn last_turn(&self) -> LastTurn {
        LastTurn {
            pid: self.pid,
            turned_at: self.file.as_ref().map_or_default(BrokerFile::turned_at),
        }
    }
}

/// Tasks for the control thread after a turn.
#[derive(Clone, Copy, Debug, Default)]
pub struct Due {
    /// Set to the term of a new broker. That broker does not know any workers yet, so this worker must register with
    /// it.
    pub new_broker: Option<Term>,
    /// Send a PING to the broker.
    pub ping: bool,
}

/// Watches the broker of a host.
#[derive(Debug)]
pub struct Watcher<H: Host> {
    /// The real or simulated host.
    pub host: H,
    starter: Starter,
    detector: Detector,
    broker: Option<Broker>,
    /// The term of the last broker that served.
    served: Term,
    /// The starter's byte that this worker holds while it starts a broker.
    starter_byte: Option<H::Byte>,
    due: Due,
}

impl<H: Host> Watcher<H> {
    /// Starts watching, for a worker that has just joined this host.
    pub fn on_host(host: H, me: WorkerId, timing: Timing) -> Self {
        let now = host.now();
        Self {
            host,
            starter: Starter::new(now, timing.interval),
            detector: Detector::new(now, me, timing),
            broker: None,
            served: Term(0),
            starter_byte: None,
            due: Due::default(),
        }
    }

    /// Whether this worker holds a starter's byte: it has started a broker that is not serving yet, or is pausing
    /// before the next start.
    pub const fn is_starting(&self) -> bool {
        self.starter_byte.is_some()
    }

    /// The deadline for the next call to [`turn`](Self::turn).
    pub fn next_deadline(&self) -> Moment {
        self.starter.next_deadline().min(self.detector.next_deadline())
    }

    /// Handles a process exit. `broker` is its pid if it was the broker. `none_left` is set if all brokers started by
    /// this worker have exited.
    pub fn on_end(&mut self, broker: Option<u32>, none_left: bool) {
        let now = self.host.now();
        self.starter.check_at(now);
        if self.is_starting() && none_left {
            self.starter.on_start_failed(now);
        }
        if self.broker.take_if(|known| broker == Some(known.pid)).is_some() {
            self.starter.on_broker_end(now);
        }
    }

    /// Handles any message from the broker.
    pub fn on_answer(&mut self) {
        if self.broker.is_none() {
            // A broker has started since the last check. Check again now, so that this worker notices promptly if that
            // broker exits.
            self.starter.check_at(self.host.now());
        }
        self.ask_detector(Detector::on_answer);
    }

    /// Checks the broker, and acts.
    pub fn turn(&mut self) -> Due {
        if self.starter.next_deadline() <= self.host.now() {
            let broker = self.check_broker();
            match self.starter.on_check(self.host.now(), broker) {
                Some(starter::Action::Start(seconds)) => self.start(seconds),
                Some(starter::Action::Kill) => self.host.kill_started(),
                Some(starter::Action::Release) => self.starter_byte = None,
                None => {}
            }
        }
        let last_turn = self.broker.as_ref().map(Broker::last_turn);
        self.ask_detector(|detector, now, out| detector.on_tick(now, last_turn, out));
        // The count includes this worker's own vote.
        if self.detector.has_voted() {
            match self.host.voters() {
                Ok(voters) => self.ask_detector(|detector, now, out| detector.on_voters(now, &voters, out)),
                Err(error) => warn!(%error, "cannot read the votes of the other workers"),
            }
        }
        std::mem::take(&mut self.due)
    }

    /// Looks up the broker in the lock file, and then in its state file.
    fn check_broker(&mut self) -> BrokerPhase {
        let known = self.broker.as_ref().map(|broker| broker.pid);
        let pid = self.host.broker().unwrap_or_else(|error| {
            warn!(%error, "cannot find out whether this host has a broker");
            known
        });
        // The process may have exited already. The next check notices that.
        if pid != known {
            if known.is_some() {
                self.starter.on_broker_end(self.host.now());
            }
            self.host.open_broker(pid);
            let previous_term = self.served;
            self.broker = pid.map(|pid| Broker {
                pid,
                file: None,
                previous_term,
            });
        }
        let Some(broker) = &mut self.broker else {
            return BrokerPhase::Absent;
        };
        if broker.file.is_none() {
            broker.file = self.host.broker_file();
        }
        let Some(term) = broker.file.as_ref().and_then(|file| broker.serving_term(file)) else {
            // The new broker may replace the file, so open it again next time.
            broker.file = None;
            return BrokerPhase::Starting;
        };
        if self.served != term {
            self.served = term;
            self.due.new_broker = Some(term);
        }
        BrokerPhase::Serving
    }

    /// Starts a broker, unless another worker is doing so or already has (rules L3 and L4).
    fn start(&mut self, seconds_without: u64) {
        match self.host.try_starter_byte(seconds_without) {
            Ok(Some(byte)) => self.starter_byte = Some(byte),
            Ok(None) => return,
            Err(error) => return warn!(%error, "cannot start a broker"),
        }
        if matches!(self.host.broker(), Ok(None)) {
            if let Some(pause) = self.starter.pause(self.host.now()) {
                return self.host.log_pause(pause);
            }
            let exists = self.host.start_broker();
            self.starter.on_started(self.host.now(), exists);
        } else {
            // Another worker's broker has taken the role meanwhile.
            self.starter_byte = None;
            self.starter.check_at(self.host.now());
        }
    }

    fn ask_detector(&mut self, ask: impl FnOnce(&mut Detector, Moment, &mut Vec<detector::Action>)) {
        let mut out = Vec::new();
        ask(&mut self.detector, self.host.now(), &mut out);
        for action in out {
            match action {
                detector::Action::Ping => self.due.ping = true,
                detector::Action::Kill(last_turn, tally, evidence) => {
                    self.kill(BrokerHang {
                        last_turn,
                        tally,
                        evidence,
                    });
                }
                other => self.host.record_action(other, self.served),
            }
        }
    }

    /// Kills the broker once a majority agrees. The other workers reach this point too, but only the one holding a
    /// starter's byte acts.
    fn kill(&mut self, hang: BrokerHang) {
        // The worker holding the first byte may be stopped, so one more byte becomes available every second.
        let late = hang
            .evidence
            .loop_stopped()
            .saturating_sub(self.detector.silence_limit());
        let (Some(broker), Ok(Some(_byte))) = (&self.broker, self.host.try_starter_byte(late.as_secs())) else {
            return;
        };
        let last_turn = hang.last_turn;
        self.host.kill_broker(hang, self.served, |host| {
            // A broker that was slow to start may be serving by now, even though this worker has not seen its loop run
            // yet.
            let serves = || {
                host.broker_file()
                    .is_some_and(|file| broker.serving_term(&file).is_some())
            };
            let has_begun = broker.file.is_none() && serves();
            let pid = host.broker().unwrap_or_default();
            !has_begun && last_turn.is_current(pid, broker.last_turn().turned_at)
        });
    }
}
