//! Decides what a worker does about a server that fails, hangs or is held by a debugger.
//!
//! [`diagnose`] has a row for each symptom. The caller observes the server, and looks for debuggers. The [`Fleet`] starts and ends servers.

use std::time::Duration;

use humantime::format_duration;

use crate::fleet::{Event, Fleet, ServerId};
use crate::protocol::message::ServerState;
use crate::protocol::{Status, Timing};
use crate::text::human::size;

/// A new server may need a minute until it takes connections: this many times the patience. Then clients without a
/// `--wait` no longer wait for it.
pub const START_PATIENCES: u32 = 12;

/// If a debugger holds a server for this many intervals, waiting Hits get another one. Tools that only read the stacks, such
/// as `pstack`, need less.
const HELD_INTERVALS: u32 = 2;

/// The server that shows a symptom, and how long its worker waits for it.
#[derive(Clone, Debug)]
pub struct Facts {
    /// Its number in the fleet.
    pub id: ServerId,
    /// Its address; `None`: it is a process of the worker.
    pub address: Option<String>,
    /// Its process id; 0: it has none.
    pub pid: u32,
    /// Whether it is known to use `zhit.h` or `zhit.serve`, so that only its `setup` can keep it from taking connections.
    pub has_library: bool,
    /// The worker's interval and patience.
    pub timing: Timing,
    /// Whether the worker waits without a limit (`--no-deadlines`).
    pub has_no_deadlines: bool,
}

/// What the worker has observed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Symptom {
    /// The process cannot start, as this text says.
    NotStarted(String),
    /// The process has exited.
    Exited(Status),
    /// The process has ended, because zhit has killed it for its memory.
    TooLarge {
        /// The name and the value of the limit.
        limit: String,
    },
    /// A connection has failed with this error.
    Unreachable(String),
    /// The server has not yet accepted the test connection, or not yet closed it.
    ProbeWaits {
        /// For how long.
        waited: Duration,
        /// Whether the server has accepted the connection, and must close it.
        must_close: bool,
        /// Whether a debugger holds the server.
        is_held: bool,
    },
    /// The server has closed the test connection at once.
    Closes,
    /// The process accepts no connection, and no debugger holds it.
    HitsWait {
        /// How long connections have waited.
        waited: Duration,
        /// How long ago a debugger last held it; `None`: never.
        held_ago: Option<Duration>,
    },
    /// A debugger holds the process while connections wait.
    Held {
        /// For how long.
        held_for: Duration,
        /// Whether the worker has started the server through this debugger.
        is_tool: bool,
    },
    /// The server has not ended a Hit within the grace.
    HitNotEnded {
        /// The grace of that Hit.
        grace: Duration,
        /// Whether other Hits have also waited for it in vain, for the grace.
        is_silent: bool,
    },
    /// The process has not closed the connection of a Hit that is over.
    HitNotClosed,
    /// A request has passed its deadline.
    Late {
        /// The grace of its Hit.
        grace: Duration,
        /// Whether other Hits have also waited for it in vain, for the grace.
        is_silent: bool,
    },
    /// The process has more memory than `--max-memory` allows.
    Grown {
        /// Its resident memory.
        bytes: u64,
    },
    /// The process asks to be replaced.
    Retires,
}

/// Where a text goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// To the log, and with this state to the broker, for clients and `zhit ping`.
    Trouble(ServerState),
    /// To the log, as an event that is in order.
    Info,
    /// To the log.
    Warning,
    /// To the log, within its limit of lines per second, because each Hit can cause it.
    Repeated,
}

/// What the worker must do, in the order of the fields. The default is nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Remedy {
    /// End the Hits whose connections the process has not accepted, so that they get another server.
    pub moves_waiting: bool,
    /// Begin a report with the stacks of the process, and add its path to the text.
    pub reads_stacks: bool,
    /// The event for the fleet.
    pub event: Option<Event>,
    /// The text if the event is [news](Fleet::on).
    pub if_news: Option<(Level, String)>,
    /// The text if it is not, or if there is no event.
    pub otherwise: Option<(Level, String)>,
}

impl Remedy {
    fn if_news(event: Event, level: Level, text: String) -> Self {
        Self {
            event: Some(event),
            if_news: Some((level, text)),
            ..Self::default()
        }
    }

    fn always(event: Option<Event>, level: Level, text: String) -> Self {
        Self {
            event,
            if_news: Some((level, text.clone())),
            otherwise: Some((level, text)),
            ..Self::default()
        }
    }

    const fn with_stacks(mut self, facts: &Facts) -> Self {
        self.reads_stacks = facts.pid > 0;
        self
    }
}

const FAILED: Level = Level::Trouble(ServerState::Failed);

/// Name of a server, for people. `pid` 0 is left out.
pub fn name(address: Option<impl std::fmt::Display>, pid: u32) -> String {
    match (address, pid) {
        (Some(address), _) => format!("the server at {address}"),
        (None, 0) => "the server".to_owned(),
        (None, pid) => format!("the server (pid {pid})"),
    }
}

/// Decides what to do about a symptom.
pub fn diagnose(fleet: &Fleet, facts: &Facts, symptom: Symptom) -> Remedy {
    let Timing { interval, patience, .. } = facts.timing;
    let (is_process, position) = (facts.address.is_none(), fleet.position(facts.id));
    let has_keeper = fleet.policy().has_keeper;
    // Without its pid, so that the log has a repeated problem only once.
    let any_process = name(facts.address.as_ref(), 0);
    let name = name(facts.address.as_ref(), facts.pid);
    // A process that runs must end before another one replaces it. An address is only tried again.
    let unusable = Some(if is_process { Event::Hung } else { Event::Failed });
    match symptom {
        Symptom::NotStarted(why) => Remedy::always(Some(Event::Failed), FAILED, why),
        Symptom::Exited(status) if fleet.is_only_attempt(facts.id) => Remedy::if_news(
            Event::Failed,
            FAILED,
            format!("the server exited at its start ({status})"),
        ),
        Symptom::Exited(status) => {
            let mut text =
                format!("the server exited soon after its start ({status}); its output is in the worker's log");
            let is_second = position.serves_without(facts.id) || fleet.has_fallback(facts.id);
            if is_second && !position.has_had_hit(facts.id) {
                text += if has_keeper {
                    "; if it cannot run twice at the same time (a lock, a port, a licence), use a Pool with stop_first=True"
                } else {
                    "; if it cannot run twice at the same time (a lock, a port, a licence), use --stop-first"
                };
            }
            Remedy::if_news(Event::Failed, FAILED, text)
        }
        Symptom::TooLarge { limit } if position.is_starting(facts.id) => {
            let text = format!("cannot start the server: its setup needs more memory than {limit}; raise the limit");
            Remedy::always(Some(Event::Failed), FAILED, text)
        }
        Symptom::TooLarge { limit } => {
            let text = format!("the server exceeded {limit} soon after its start; the next one starts after a pause");
            Remedy::if_news(Event::Failed, FAILED, text)
        }
        Symptom::Unreachable(error) => {
            let text = format!("cannot connect to {name}: {error}; start it, or correct its address");
            Remedy::always(unusable, FAILED, text)
        }
        Symptom::ProbeWaits {
            waited,
            must_close,
            is_held,
        } if waited >= patience && position.is_starting(facts.id) => {
            let may_need_longer = waited < patience * START_PATIENCES && !position.has_hung();
            let is_patient = may_need_longer || is_held || facts.has_no_deadlines;
            let (event, level) = if is_patient {
                (None, Level::Trouble(ServerState::Starting))
            } else {
                (Some(Event::Stalled), FAILED)
            };
            Remedy::always(event, level, slow_start(facts, must_close, is_held, has_keeper))
        }
        Symptom::Closes => {
            let text = format!("{any_process} closes each connection at once; look into its output or log");
            Remedy::always(unusable, FAILED, text)
        }
        // The patience begins anew after a debugger.
        Symptom::HitsWait { waited, held_ago } if held_ago.map_or(waited, |ago| ago.min(waited)) < patience => {
            Remedy::default()
        }
        Symptom::HitsWait { .. } | Symptom::Held { .. } if !position.is_in_use(facts.id) => Remedy {
            moves_waiting: fleet.current().is_some(),
            ..Remedy::default()
        },
        Symptom::HitsWait { .. } if !facts.has_no_deadlines => {
            let span = format_duration(patience);
            let text = format!("{name} counts as hung: it has taken no connection for {span}");
            Remedy::always(Some(Event::Hung), FAILED, text).with_stacks(facts)
        }
        // A second server would need the port or the terminal of the same tool.
        Symptom::Held {
            held_for,
            is_tool: false,
        } if !facts.has_no_deadlines && held_for >= interval * HELD_INTERVALS => {
            let text = format!("a debugger holds {name}; new Hits get another one as soon as that works");
            Remedy::if_news(Event::Held, Level::Warning, text)
        }
        symptom @ (Symptom::HitNotEnded { .. } | Symptom::HitNotClosed | Symptom::Late { .. }) => {
            of_unended_hit(fleet, facts, &symptom)
        }
        Symptom::Grown { bytes } => {
            let text = format!("{name} has grown to {}; starting another one", size(bytes));
            Remedy::if_news(Event::WornOut, Level::Info, text)
        }
        Symptom::Retires => {
            let text = format!("{name} asks to be replaced; starting another one");
            Remedy::if_news(Event::Retired, Level::Info, text)
        }
        Symptom::ProbeWaits { .. } | Symptom::HitsWait { .. } | Symptom::Held { .. } => Remedy::default(),
    }
}

/// Decides what to do about a server that is late with a Hit.
fn of_unended_hit(fleet: &Fleet, facts: &Facts, symptom: &Symptom) -> Remedy {
    let (name, is_process) = (name(facts.address.as_ref(), facts.pid), facts.address.is_none());
    let belongs_to_hit = fleet.policy().belongs_to_hit && is_process;
    match *symptom {
        Symptom::HitNotEnded { .. } | Symptom::HitNotClosed if belongs_to_hit => {
            let text = format!("{name} has not ended its Hit in time; killing it");
            Remedy::if_news(Event::Overdue, Level::Warning, text)
        }
        Symptom::HitNotEnded { grace, is_silent } => {
            let what = format!("has not ended a Hit for {}", format_duration(grace));
            let verdict = if is_silent {
                let text = format!("{name} counts as hung: it {what}; look into its log");
                Remedy {
                    otherwise: Some((Level::Repeated, format!("{name} {what}; look into its log"))),
                    ..Remedy::if_news(Event::Hung, FAILED, text)
                }
            } else {
                let text = format!("{name} {what}, but may answer others; look into its log");
                Remedy::always(is_process.then_some(Event::StuckHit), Level::Warning, text)
            };
            verdict.with_stacks(facts)
        }
        Symptom::HitNotClosed => {
            let text = format!("{name} has not closed the connection of a Hit that is over; starting another one");
            Remedy::if_news(Event::StuckHit, Level::Warning, text)
        }
        // One slow page proves nothing if the server serves others.
        Symptom::Late { grace, is_silent: true } if !belongs_to_hit => {
            let span = format_duration(grace);
            let text = format!("{name} counts as hung: it has answered no request for {span}; look into its log");
            Remedy::if_news(Event::Silent, FAILED, text).with_stacks(facts)
        }
        _ => Remedy::default(),
    }
}

/// Says why a server that has started gets no Hits yet.
fn slow_start(facts: &Facts, must_close: bool, is_held: bool, has_keeper: bool) -> String {
    let what = if must_close {
        "not closed an unused connection"
    } else {
        "taken no connection"
    };
    let span = format_duration(facts.timing.patience);
    match facts.pid {
        pid if is_held => format!("a debugger holds the server (pid {pid}), so it gets no Hits yet; let it continue"),
        0 => format!("the server has {what} for {span}; look into its log, or start it again"),
        pid if facts.has_library && !must_close => {
            format!("the server (pid {pid}) is still in its setup after {span}; it gets Hits when that has ended")
        }
        pid if has_keeper => format!("the server has {what} for {span} (pid {pid}); it may still be starting"),
        pid => format!(
            "the server has {what} for {span} (pid {pid}); unless it is still starting, it must accept connections on file \
             descriptor 3, and close each one that ends; without zhit.h or zhit.serve, a script must start it with exec"
        ),
    }
}

#[cfg(test)]
mod tests;
