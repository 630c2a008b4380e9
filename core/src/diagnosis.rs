//! Decides what a worker does about a server that fails, hangs or is held by a debugger.
//!
//! [`diagnose`] has a row for each symptom. The caller observes the server, and looks for debuggers. The [`Fleet`]
//! starts and ends servers.

use std::time::Duration;

use humantime::format_duration;

use crate::fleet::{Event, Fleet, ServerId};
use crate::protocol::message::ServerState;
use crate::protocol::{Status, Timing};
use crate::text::human::size;

/// How long a new server may take to accept connections, as a multiple of the patience. Some servers need a minute.
/// After this time, clients without `--wait` stop waiting for the server.
pub const START_PATIENCES: u32 = 12;

/// Once a debugger has held a server for this many intervals, waiting Hits move to another server. Tools that only read
/// the stacks, such as `pstack`, finish sooner.
const HELD_INTERVALS: u32 = 2;

/// Facts about the server that shows a symptom, including how long its worker waits for it.
#[derive(Clone, Debug)]
pub struct Facts {
    /// Its number in the fleet.
    pub id: ServerId,
    /// The server's address, or `None` if it is one of the worker's own processes.
    pub address: Option<String>,
    /// The process id, or 0 if there is no process.
    pub pid: u32,
    /// Whether the server is known to use `zhit.h` or `zhit.serve`. If so, only its `setup` can keep it from accepting
    /// connections.
    pub has_library: bool,
    /// The worker's interval and patience.
    pub timing: Timing,
    /// Whether the worker waits without a limit (`--no-deadlines`).
    pub has_no_deadlines: bool,
}

/// What the worker has observed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Symptom {
    /// The process could not be started, for the given reason.
    NotStarted(String),
    /// The process has exited.
    Exited(Status),
    /// The process was killed by zhit for using too much memory.
    TooLarge {
        /// The name and the value of the limit.
        limit: String,
    },
    /// Connecting failed with this error.
    Unreachable(String),
    /// The server has not yet accepted the test connection, or not yet closed it.
    AcceptTestWaits {
        /// How long the test connection has been waiting.
        waited: Duration,
        /// Whether the server has accepted the connection, and must close it.
        must_close: bool,
        /// Whether a debugger has paused the server.
        is_held: bool,
    },
    /// The server closed the test connection immediately.
    Closes,
    /// The process is not accepting connections, although no debugger has paused it.
    HitsWait {
        /// How long connections have waited.
        waited: Duration,
        /// How long ago a debugger last held the process, if ever.
        held_ago: Option<Duration>,
    },
    /// A debugger has paused the process while connections are waiting.
    Held {
        /// How long the process has been held.
        held_for: Duration,
        /// Whether the worker started the server under this debugger.
        is_tool: bool,
    },
    /// The server did not finish a Hit within the grace period.
    HitNotEnded {
        /// The Hit's grace period.
        grace: Duration,
        /// Whether other Hits also went unanswered for the whole grace period.
        is_silent: bool,
    },
    /// The process has not closed the connection of a Hit that is over.
    HitNotClosed,
    /// A request has passed its deadline.
    Late {
        /// The grace period of the request's Hit.
        grace: Duration,
        /// Whether other Hits also went unanswered for the whole grace period.
        is_silent: bool,
    },
    /// The process uses more memory than `--max-memory` allows.
    Grown {
        /// Its resident memory.
        bytes: u64,
    },
    /// The process asks to be replaced.
    Retires,
    /// The process's sandbox denies it this file, which has been replaced.
    LostFile(String),
}

/// How a message is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// Logged, and sent to the broker with this state so that clients and `zhit ping` can show it.
    Trouble(ServerState),
    /// Logged as a routine event.
    Info,
    /// Logged as a warning.
    Warning,
    /// Logged with rate limiting, because every Hit can trigger it.
    Repeated,
}

/// What the worker must do, in field order. The default does nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Remedy {
    /// End the Hits whose connections the process has not accepted, so that they get another server.
    pub moves_waiting: bool,
    /// Begin a report with the stacks of the process, and add its path to the text.
    pub reads_stacks: bool,
    /// The event for the fleet.
    pub event: Option<Event>,
    /// The message to report if the fleet considers the event [news](Fleet::on).
    pub if_news: Option<(Level, String)>,
    /// The message to report if the event is not news, or if there is no event.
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

/// How messages refer to a server. A `pid` of 0 is omitted.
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
    let is_process = facts.address.is_none();
    let position = fleet.position(facts.id);
    let has_keeper = fleet.policy().has_keeper;
    // Omits the pid, so that a recurring problem is logged only once.
    let any_process = name(facts.address.as_ref(), 0);
    let name = name(facts.address.as_ref(), facts.pid);
    // A running process must exit before it can be replaced, whereas an address is simply retried.
    let unusable = Some(if is_process { Event::Hung } else { Event::Failed });
    match symptom {
        Symptom::NotStarted(why) => Remedy::always(Some(Event::Failed), FAILED, why),
        Symptom::Exited(status) if fleet.is_only_attempt(facts.id) => Remedy::if_news(
            Event::Failed,
            FAILED,
            format!("the server exited during startup ({})", status.as_exit()),
        ),
        Symptom::Exited(status) => {
            let status = status.as_exit();
            let mut text =
                format!("the server exited soon after its start ({status}); its output is in the worker's log");
            let is_second = position.serves_without(facts.id) || fleet.has_fallback(facts.id);
            if is_second && !position.has_had_hit(facts.id) {
                text += if has_keeper {
                    "; if two copies cannot run at the same time (because of a lock, a port or a licence), use a Pool with stop_first=True"
                } else {
                    "; if two copies cannot run at the same time (because of a lock, a port or a licence), use --stop-first"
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
        Symptom::AcceptTestWaits {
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
            let text = format!("{any_process} closes each connection at once; check its output or log");
            Remedy::always(unusable, FAILED, text)
        }
        // The timeout starts over when a debugger releases the server.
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
        // A second server would compete for the tool's port or terminal.
        Symptom::Held {
            held_for,
            is_tool: false,
        } if !facts.has_no_deadlines && held_for >= interval * HELD_INTERVALS => {
            let text =
                format!("a debugger has paused {name}; new Hits will go to another server as soon as one is ready");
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
            let text = format!("{name} asked to be replaced; starting another one");
            Remedy::if_news(Event::Retired, Level::Info, text)
        }
        Symptom::LostFile(path) => {
            let fix = "if that happens often, allow the file's directory instead";
            let text = format!("{path} was replaced, and {name} cannot read the new file; starting another one; {fix}");
            Remedy::if_news(Event::Outdated, Level::Info, text)
        }
        Symptom::AcceptTestWaits { .. } | Symptom::HitsWait { .. } | Symptom::Held { .. } => Remedy::default(),
    }
}

/// Decides what to do about a server that is late with a Hit.
fn of_unended_hit(fleet: &Fleet, facts: &Facts, symptom: &Symptom) -> Remedy {
    let name = name(facts.address.as_ref(), facts.pid);
    let is_process = facts.address.is_none();
    let belongs_to_hit = fleet.policy().belongs_to_hit && is_process;
    match *symptom {
        Symptom::HitNotEnded { .. } | Symptom::HitNotClosed if belongs_to_hit => {
            let text = format!("{name} has not ended its Hit in time; killing it");
            Remedy::if_news(Event::Overdue, Level::Warning, text)
        }
        Symptom::HitNotEnded { grace, is_silent } => {
            let what = format!("has not ended a Hit for {}", format_duration(grace));
            let verdict = if is_silent {
                let text = format!("{name} counts as hung: it {what}; check its log");
                Remedy {
                    otherwise: Some((Level::Repeated, format!("{name} {what}; check its log"))),
                    ..Remedy::if_news(Event::Hung, FAILED, text)
                }
            } else {
                let text = format!("{name} {what}, but may answer others; check its log");
                Remedy::always(is_process.then_some(Event::StuckHit), Level::Warning, text)
            };
            verdict.with_stacks(facts)
        }
        Symptom::HitNotClosed => {
            let text = format!("{name} has not closed the connection although its Hit has ended; starting another one");
            let remedy = Remedy::if_news(Event::StuckHit, Level::Warning, text);
            if fleet.position(facts.id).is_in_use(facts.id) {
                remedy.with_stacks(facts)
            } else {
                remedy
            }
        }
        // One slow request proves nothing while the server answers others.
        Symptom::Late { grace, is_silent: true } if !belongs_to_hit => {
            let span = format_duration(grace);
            let text = format!("{name} counts as hung: it has answered no request for {span}; check its log");
            Remedy::if_news(Event::Silent, FAILED, text).with_stacks(facts)
        }
        _ => Remedy::default(),
    }
}

/// Explains why a server that was started is not receiving Hits yet.
fn slow_start(facts: &Facts, must_close: bool, is_held: bool, has_keeper: bool) -> String {
    let what = if must_close {
        "not closed an unused connection"
    } else {
        "taken no connection"
    };
    let span = format_duration(facts.timing.patience);
    match facts.pid {
        pid if is_held => format!(
            "a debugger has paused the server (pid {pid}), so it receives no Hits yet; resume it in the debugger"
        ),
        0 => format!("the server has {what} for {span}; check its log, or restart it"),
        pid if facts.has_library && !must_close => {
            format!(
                "the server (pid {pid}) is still in its setup after {span}; it will receive Hits once the setup finishes"
            )
        }
        pid if has_keeper => format!("the server has {what} for {span} (pid {pid}); it may still be starting"),
        pid => format!(
            "the server has {what} for {span} (pid {pid}); unless it is still starting, it must accept connections on file \
             descriptor 3, and close each one at end of file; without zhit.h or zhit.serve, a script must start it with exec"
        ),
    }
}

#[cfg(test)]
mod tests;
