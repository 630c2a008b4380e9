//! A run is a scenario and a short list of faults. Nothing is random.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use super::scenario::{self, Scenario};

/// How long a pause, an outage or a delay lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Span {
    /// Longer than the silence limit, but shorter than the ttl.
    Short,
    /// Longer than every memory, including a Hit that expires after a ttl and is then remembered for two more.
    Long,
}

impl Span {
    pub(super) const fn duration(self) -> Duration {
        match self {
            Self::Short => Duration::from_secs(5),
            Self::Long => Duration::from_secs(65),
        }
    }
}

/// A fault strikes the Hit's client, the host that it is asking, or the worker of its latest lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// The workers reach the next broker before the client does.
    KillBroker,
    /// The Hit's worker reaches the next broker after the client.
    KillBrokerAndDelayWorker,
    /// What the worker has just sent still arrives.
    KillWorker,
    /// What the worker has just sent is lost.
    KillWorkerAndItsMessages,
    KillServer,
    /// The pauses of the client also strike a listener.
    KillListener,
    /// SIGTERM.
    TerminateWorker,
    PauseWorker(Span),
    PauseServer(Span),
    PauseBroker(Span),
    /// The client reads its messages first when it wakes up.
    PauseClient(Span),
    /// The client looks at the clock first when it wakes up.
    PauseClientBeforeTick(Span),
    /// The client's virtual machine is paused for long, so its clock stands still and its connections break. What it
    /// has sent still arrives.
    PauseMachine,
    /// Other Hits use the idle slots, which overwrites their records.
    OtherHits,
    /// A busy broker overwrites all but the last seconds of its lease log.
    WrapLog,
    /// The client's connections break with all their messages, and it reconnects at once.
    Reconnect,
    /// Likewise, but the client cannot reconnect for a while.
    Outage(Span),
    /// The client reconnects at once, but what it sent on the old connection arrives later.
    LateMessages(Span),
    /// The connection to the broker stays open, but delivers nothing for a while.
    Stall(Span),
    /// The host restarts with an empty runtime directory.
    Reboot,
    /// The host vanishes, and its address goes to a host that has been running for long.
    ReuseAddress,
}

impl Fault {
    /// The faults that are possible in this scenario.
    pub(super) fn all_for(scenario: &Scenario) -> Vec<Self> {
        let mut all = vec![
            Self::KillBroker,
            Self::KillBrokerAndDelayWorker,
            Self::KillWorker,
            Self::KillWorkerAndItsMessages,
            Self::TerminateWorker,
            Self::OtherHits,
            Self::WrapLog,
        ];
        if scenario.has_servers {
            all.push(Self::KillServer);
        }
        if scenario.is_remote() {
            all.extend([Self::Reconnect, Self::Reboot, Self::ReuseAddress, Self::PauseMachine]);
        }
        for span in [Span::Short, Span::Long] {
            all.extend([
                Self::PauseWorker(span),
                Self::PauseBroker(span),
                Self::PauseClient(span),
                Self::PauseClientBeforeTick(span),
            ]);
            if scenario.is_remote() {
                all.extend([Self::Outage(span), Self::LateMessages(span), Self::Stall(span)]);
            }
        }
        if scenario.web.is_some() {
            // These two test a session's evidence, which the other scenarios cover.
            all.retain(|fault| !matches!(fault, Self::WrapLog | Self::PauseClientBeforeTick(Span::Short)));
            all.extend([Self::KillListener, Self::PauseServer(Span::Long)]);
        }
        all
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Strike {
    pub(super) fault: Fault,
    /// How many transitions pass between the previous fault and this one.
    pub(super) after: usize,
}

/// Written as `queued KillBroker@3 PauseClient(Long)@0`.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) scenario: Scenario,
    pub(super) strikes: Vec<Strike>,
}

impl Plan {
    pub(super) const fn without_faults(scenario: Scenario) -> Self {
        Self {
            scenario,
            strikes: Vec::new(),
        }
    }

    pub(super) fn with(&self, strike: Strike) -> Self {
        let mut longer = self.clone();
        longer.strikes.push(strike);
        longer
    }

    pub(super) fn faults(&self) -> Vec<Fault> {
        self.strikes.iter().map(|strike| strike.fault).collect()
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.scenario.name)?;
        for Strike { fault, after } in &self.strikes {
            write!(f, " {fault:?}@{after}")?;
        }
        Ok(())
    }
}

impl FromStr for Plan {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut words = text.split_whitespace();
        let name = words.next().unwrap_or_default();
        let Some(scenario) = scenario::ALL.into_iter().find(|scenario| scenario.name == name) else {
            let names = scenario::ALL.map(|scenario| scenario.name);
            return Err(format!("there is no scenario {name:?}; choose from {names:?}"));
        };
        let faults = Fault::all_for(&scenario);
        let mut plan = Self::without_faults(scenario);
        for word in words {
            let (name, number) = word.split_once('@').unwrap_or((word, ""));
            let fault = faults.iter().find(|fault| format!("{fault:?}") == name);
            let (Some(&fault), Ok(after)) = (fault, number.parse()) else {
                return Err(format!("{word:?} is not FAULT@NUMBER; the faults are {faults:?}"));
            };
            plan.strikes.push(Strike { fault, after });
        }
        Ok(plan)
    }
}
