//! Explains to users how a Hit ended.

use std::fmt::Display;
use std::path::Path;

use super::{Leave, Ledger, Lost, NoSlot, Outcome, Session};
use crate::Exit;
use crate::frame::Busy;
use crate::protocol::limits::SEQ_UNKNOWN;
use crate::protocol::message::{Closed, ClosedReason, RefusalReason, Stall};
use crate::protocol::mutation::{Bug, is_planted};
use crate::text::human::count;
use crate::text::one_line;

const NONE_ANSWERED: &str = "no request was answered";

/// The exit code and the error message of an ended Hit; `None` if it succeeded or has not ended. `socket` is the path
/// of this host's broker, and `advice` says how to start it. Suggested commands begin with `zhit`.
pub fn ending(session: &Session, socket: &Path, advice: &dyn Display, zhit: &str) -> Option<(Exit, String)> {
    if let Some(silence) = silent_worker(session) {
        let text = |what: &str| format!("{what}: {silence}; {}", ledger(session));
        match session.outcome()? {
            Outcome::Deadline => return Some((Exit::Deadline, text("the deadline passed"))),
            Outcome::Lost(Lost::Unconfirmed) => return Some((Exit::Lost, text("the Hit was lost"))),
            Outcome::NoSlot(_) if session.config.wait.is_some() => {
                return Some((Exit::NoSlot, format!("no slot answered within --wait: {silence}")));
            }
            Outcome::NoSlot(_) => return Some((Exit::NoSlot, format!("no slot answered: {silence}"))),
            _ => {}
        }
    }
    Some(match session.outcome()? {
        Outcome::Done => return None,
        Outcome::ProgramFailed(note) => failed_program(note),
        Outcome::Lost(why @ Lost::ExitUnknown(_)) => (Exit::Lost, format!("{}; {}", lost(why, zhit), ledger(session))),
        Outcome::Abandoned => (Exit::Lost, "the client abandoned the Hit".to_owned()),
        Outcome::NoBroker => (Exit::NoBroker, no_broker(session, socket, advice, zhit)),
        Outcome::NoSlot(why @ NoSlot::Refused(RefusalReason::Forbidden)) => {
            (Exit::Refused, no_slot(why, session, advice, zhit))
        }
        Outcome::NoSlot(why) => (Exit::NoSlot, no_slot(why, session, advice, zhit)),
        Outcome::Deadline => (Exit::Deadline, format!("the deadline passed; {}", ledger(session))),
        Outcome::Lost(Lost::Closed(ClosedReason::Unknown | ClosedReason::Done, _))
            if !session.is_opener() && session.slot().is_none() =>
        {
            let text = "there is no such Hit here: it has ended, or never existed; open a new one";
            (Exit::Lost, text.to_owned())
        }
        Outcome::Lost(why @ Lost::CloseUnconfirmed) => (Exit::Lost, lost(why, zhit)),
        Outcome::Lost(Lost::TooSlow(stall)) => (Exit::Deadline, too_slow(*stall, session)),
        Outcome::Lost(why) => {
            let text = format!("the Hit was lost: {}; {}", lost(why, zhit), ledger(session));
            (Exit::Lost, text)
        }
    })
}

/// The exit code and the error message for a [verdict](Session::verdict) with this note.
pub fn failed_program(note: &str) -> (Exit, String) {
    let text = format!("{}; its requests ran, but their work may not be saved", one_line(note));
    (Exit::HandlerFailed, text)
}

/// Explains why a listener disconnects its caller (rule D1).
fn too_slow(stall: Stall, session: &Session) -> String {
    let why = stall.describe();
    match stall {
        Stall::Request => format!("the Hit is over: {why}; raise the timeout, or store the upload in a file first"),
        Stall::Reply if session.config.leave == Leave::Keep => {
            format!("this connection is over: {why}; its session is kept for the ttl")
        }
        Stall::Reply => format!("the Hit is over: {why}; raise the timeout, or store the reply in a file first"),
    }
}

/// Explains which requests may have run when a signal interrupts the client. Returns `None` if no request is in doubt.
pub fn interruption(session: &Session) -> Option<String> {
    let is_in_doubt = session.is_outstanding() && session.ledger().maybe > 0;
    is_in_doubt.then(|| format!("interrupted; {}", ledger(session)))
}

/// Names the worker of the Hit, if its broker reports that it is silent.
pub fn silent_worker(session: &Session) -> Option<String> {
    let worker = session.silent_worker()?;
    Some(format!(
        "worker {worker} has the Hit, but is suspended or hung (resume a suspended worker with kill -CONT)"
    ))
}

/// Describes the loss of a Hit, from the report that its slot or broker sent to a process that no longer serves it.
pub fn loss(end: &Closed) -> String {
    let why = lost(&Lost::Closed(end.reason, end.note.clone()), "zhit");
    if end.started == SEQ_UNKNOWN {
        return format!("the Hit was lost: {why}; its requests may have run");
    }
    let ledger = Ledger {
        first: 1,
        answered: end.answered,
        maybe: end.started,
        exact: has_read_requests(end.reason),
    };
    format!("the Hit was lost: {why}; {}", results(&ledger, NONE_ANSWERED))
}

/// Whether the handler is certain to have read the requests that its slot gave it. This is unknown if the handler has
/// ended.
pub(super) fn has_read_requests(reason: ClosedReason) -> bool {
    reason != ClosedReason::HandlerEnded
}

/// Lists which requests were answered, which may have run, and which never ran.
pub fn ledger(session: &Session) -> String {
    if session.config.leave == Leave::Hold {
        return "--hold cannot see which requests ran, so check the result of each zhit client in the command"
            .to_owned();
    }
    // Rule H5: earlier commands may have used the Hit.
    let is_shared = session.continues_numbering() && !is_planted(Bug::IgnoresEarlierRequests);
    if is_shared && session.only_closes() {
        return "--close cannot see which requests ran, so check the result of each command that used the Hit"
            .to_owned();
    }
    if is_shared && session.slot().is_none() {
        return "this command sent no request".to_owned();
    }
    let all = session.ledger_for_user();
    let none_answered = if is_shared && all.first > 1 {
        "no request of this command was answered"
    } else {
        NONE_ANSWERED
    };
    let next = all.maybe + 1;
    let has_sent_all = session.is_complete() && session.number_in_hit(next) >= session.seq();
    if has_sent_all || (session.config.has_one_request && all.maybe >= all.first) {
        return results(&all, none_answered);
    }
    format!("{}; request {next} and later never ran", results(&all, none_answered))
}

/// Lists which requests were answered, and which have run or may have run.
fn results(all: &Ledger, none_answered: &str) -> String {
    let was = if all.first == all.answered { "was" } else { "were" };
    let ran = if all.exact { "ran" } else { "may have run" };
    let answered = requests(all.first, all.answered, &format!("{was} answered"));
    let answered = answered.unwrap_or_else(|| none_answered.to_owned());
    match requests(all.answered + 1, all.maybe, &format!("{ran} without a complete answer")) {
        Some(others) => format!("{answered}; {others}"),
        None => answered,
    }
}

/// Formats a phrase such as `requests 3 to 5 never ran`. Returns `None` if `last` is less than `first`.
pub fn requests(first: u64, last: u64, what: &str) -> Option<String> {
    match last.checked_sub(first)? {
        0 => Some(format!("request {first} {what}")),
        _ => Some(format!("requests {first} to {last} {what}")),
    }
}

/// Describes how long the client waited, for error messages.
fn within(session: &Session) -> String {
    match session.config.wait {
        Some(_) => "within --wait".to_owned(),
        None => format!("within {}", humantime::format_duration(session.patience)),
    }
}

fn no_broker(session: &Session, socket: &Path, advice: &dyn Display, zhit: &str) -> String {
    let socket = socket.display();
    let within = within(session);
    match session.host() {
        _ if session.selector.has_others() => format!(
            "no broker reached {within}, neither on this host at {socket}, nor on another host of the layout; wait longer (--wait 1m), \
             or {advice}"
        ),
        Some(host) => format!("no broker reached on {host} {within}; to find out why, run {zhit} ping {host}"),
        None => format!("no broker reached at {socket} {within}; {advice}"),
    }
}

fn no_slot(why: &NoSlot, session: &Session, advice: &dyn Display, zhit: &str) -> String {
    let pool = &session.config.pool;
    let place = match session.host() {
        _ if session.selector.has_others() => "any reachable host",
        Some(host) => host,
        None => "this host",
    };
    match why {
        _ if session.config.wait.is_none() && !why.has_no_slots() => {
            "the broker stopped answering while this client waited for a slot; try again".to_owned()
        }
        _ if why.is_without_worker() && !session.trouble.is_empty() => {
            format!("no worker of pool {pool} can serve: {}", one_line(&session.trouble))
        }
        _ if why.is_without_worker() => {
            let others = if session.selector.has_others() {
                format!(" ({zhit} ping shows the others)")
            } else {
                String::new()
            };
            format!(
                "no worker serves pool {pool} on {place}{others}; start one ({zhit} worker --pool {pool} -- CMD), or choose another pool \
                 with --pool"
            )
        }
        NoSlot::Queued { .. } if session.is_waking && session.config.start_wait.is_some() => {
            format!(
                "no server of pool {pool} has woken within `start_wait`; raise it, or keep one running with min_processes=1"
            )
        }
        NoSlot::Queued { .. } if session.is_waking => format!(
            "no server of pool {pool} has woken within --wait; wait longer (--wait 1m), or keep one running with --min-processes 1"
        ),
        NoSlot::Queued { .. } if session.has_trouble() => format!(
            "no healthy slot of pool {pool} became free within --wait: {}",
            one_line(&session.trouble)
        ),
        NoSlot::Queued { slots, busy, .. } if busy < slots => {
            let free = slots - busy;
            format!(
                "no slot of pool {pool} could serve within --wait: {busy} of {slots} are leased, and {free} cannot serve yet, for \
                 example because their server is starting; see {zhit} ping or the worker's log for the reason"
            )
        }
        NoSlot::Queued { ahead, slots, busy } => {
            // The numbers are those of the host in whose queue the client waited.
            let at = match session.host() {
                Some(host) => format!(" on {host}"),
                None if session.selector.has_others() => " on this host".to_owned(),
                None => String::new(),
            };
            let ahead = count((*ahead).into(), "client");
            format!(
                "no slot of pool {pool} became free within --wait: {busy} of {slots}{at} are leased, with {ahead} ahead in \
                 the queue; wait longer (--wait 1m), or add slots"
            )
        }
        NoSlot::Refused(RefusalReason::Leaving) if session.host().is_some() => {
            format!(
                "no slot was found {}, and one host's broker is not answering; run {zhit} ping",
                within(session)
            )
        }
        NoSlot::Refused(RefusalReason::Leaving) => format!(
            "this host's broker has exited, and no other has replaced it {}; {advice}",
            within(session)
        ),
        NoSlot::Refused(RefusalReason::QueueFull) => "the broker's queue is full; try again later".to_owned(),
        NoSlot::Refused(RefusalReason::Forbidden) if session.has_trouble() => one_line(&session.trouble).into_owned(),
        NoSlot::Refused(RefusalReason::Forbidden) => {
            let host = session.selector.forbidden_by.as_deref().unwrap_or(place);
            format!(
                "your key may not use pool {pool} on {host}; add the pool to your entry under access, in the layout on {host}"
            )
        }
        NoSlot::Refused(RefusalReason::Limit) => format!(
            "your key has reached its limit of Hits on {place}, and none of them ended within --wait; wait longer, or raise hits \
             under access in that host's layout"
        ),
        NoSlot::Occupied => {
            "another client is using this Hit and did not release it within --wait; wait longer".to_owned()
        }
        NoSlot::Refused(_) => "no slot became free within --wait".to_owned(),
        NoSlot::Unknown => format!("no slot answered within --wait; {zhit} ping shows hung workers"),
    }
}

/// The machine-readable cause of [`Exit::NoSlot`], or `None` if the Hit did not end with that code.
pub fn busy(session: &Session) -> Option<Busy> {
    use RefusalReason::{Forbidden, Leaving, NoWorker};
    let Outcome::NoSlot(why) = session.outcome()? else {
        return None;
    };
    Some(match why {
        NoSlot::Refused(Forbidden) => return None,
        // Without a time limit, only a broker that stops answering ends the wait.
        _ if session.config.wait.is_none() => Busy::Other,
        NoSlot::Queued { slots: 0, .. } | NoSlot::Refused(NoWorker | Leaving) | NoSlot::Occupied | NoSlot::Unknown => {
            Busy::Other
        }
        NoSlot::Queued { busy: 0, .. } => Busy::Starting,
        NoSlot::Queued { .. } | NoSlot::Refused(_) => Busy::Full,
    })
}

fn lost(why: &Lost, zhit: &str) -> String {
    match why {
        Lost::Closed(reason, note) if note.is_empty() => closed(*reason).to_owned(),
        // The note says who ended the Hit.
        Lost::Closed(ClosedReason::Done | ClosedReason::HandlerEnded, note) => one_line(note).into_owned(),
        Lost::Closed(reason, note) => format!("{} ({})", closed(*reason), one_line(note)),
        Lost::TooSlow(stall) => stall.describe().to_owned(),
        Lost::Silence(ttl) => format!("no broker answered for {} s", ttl.as_secs_f32()),
        Lost::Refused(reason) => format!("its broker refused to resume it, because {}", reason.describe()),
        Lost::Unconfirmed => {
            format!("no broker has confirmed whether a slot serves it; run {zhit} ping to see the brokers")
        }
        Lost::CloseUnconfirmed => format!(
            "cannot confirm that the Hit has ended: its slot has not acknowledged --close; if {zhit} ping --hits still lists it, \
             close it again"
        ),
        Lost::ExitUnknown(reason) => {
            let cause = match reason {
                None => "its slot stopped answering",
                Some(ClosedReason::Done | ClosedReason::HandlerEnded) => "its slot's report was lost",
                Some(reason) => closed(*reason),
            };
            format!("cannot confirm that the program finished its work at the end of the Hit: {cause}")
        }
        Lost::Violation(what) => format!("the slot broke the protocol: {what}"),
        Lost::OtherCluster(why) => why.clone(),
        Lost::NoDirect(None) => {
            "this client cannot connect to its slot, and --route direct allows no other route".to_owned()
        }
        Lost::NoDirect(Some(wait)) => {
            let wait = humantime::format_duration(*wait);
            format!(
                "its slot's own socket did not answer within --wait ({wait}), and --route direct allows no other route"
            )
        }
    }
}

const fn closed(reason: ClosedReason) -> &'static str {
    match reason {
        ClosedReason::Done => "another command closed it (zhit client --close), or your key may no longer use its pool",
        ClosedReason::ClientSilent => "the slot received no message from this client within the ttl",
        ClosedReason::WorkerLeft => "its worker was asked to end",
        ClosedReason::WorkerDied => "its worker died",
        ClosedReason::HandlerEnded => "its slot's program or server ended it",
        ClosedReason::Violation => "this client sent invalid data to the slot",
        ClosedReason::Unknown => "its broker has no record of it, for example after a long pause or a restart",
        ClosedReason::Superseded => "another client took it over",
        ClosedReason::HolderGone => "its holder has exited",
    }
}
