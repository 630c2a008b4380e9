//! The final messages and exit code of `zhit client`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::os::unix::fs::FileTypeExt as _;
use std::{fs, thread};

use zhit_core::Exit;
use zhit_core::frame::Busy;
use zhit_core::protocol::Message;
use zhit_core::protocol::message::{Left, Ping, RefusalReason};
use zhit_core::session::{Lost, NoSlot, Outcome, Session, describe};
use zhit_core::text::choice::nearest;
use zhit_core::text::one_line;

use crate::driver::{Driver, WAIT_MIN};
use crate::net::broker_client::{BrokerClient, HOSTS_EXPLAINED_MAX};
use crate::net::{NetError, Remote, Sent, dial};
use crate::os::clock;
use crate::runtime::{START_WORKER, expects_broker, other_brokers};
use crate::term::{shell, style};

/// The maximum number of pools that an error lists.
const POOLS_NAMED_MAX: usize = 20;

/// If the Hit ended before the client finished, explains why and returns the exit code.
pub(super) fn explain_end(driver: &Driver, broker: &mut BrokerClient) -> Option<Exit> {
    let session = &driver.session;
    let (mut exit, mut text) = describe::ending(session, &broker.home().broker_socket(), START_WORKER, shell::zhit())?;
    let mut refusals: Vec<String> = broker.refusals().iter().cloned().collect();
    let mut causes = Vec::new();
    if exit == Exit::NoBroker && !refusals.is_empty() {
        // There are brokers, but they refuse this client.
        exit = Exit::Refused;
        text.clear();
    } else if exit == Exit::NoBroker {
        causes.extend(other_brokers(broker.home()));
        let mut asked = broker.others().clone();
        asked.retain(|host, _| session.config.hosts.only.as_ref().is_none_or(|only| only == host));
        causes.extend(unreachable_hosts(&asked));
    }
    if matches!(exit, Exit::NoBroker | Exit::NoSlot | Exit::Lost) {
        causes.extend(broker.losses());
    }
    // If the pool's servers have failed, the text already gives the reason.
    let is_without_worker = matches!(session.outcome(), Some(Outcome::NoSlot(why)) if why.is_without_worker());
    if is_without_worker && !session.has_trouble() {
        if !refusals.is_empty() {
            // The brokers that refuse this client may have a worker for the pool.
            exit = Exit::Refused;
        }
        // This is only a hint, so omit it if the brokers cannot be asked.
        let hosts = &session.config.hosts;
        // A machine without a broker has no pools, and need not be a host of the cluster.
        let has_broker = expects_broker(broker.home()).unwrap_or(true);
        let here = has_broker.then_some(&hosts.here);
        let hosts: Vec<&String> = here.into_iter().chain(&hosts.others).collect();
        let pools = pools(broker, hosts.into_iter(), &mut refusals).unwrap_or_default();
        if pools.contains(&session.config.pool) && !causes.is_empty() {
            // Another host serves the pool, but the request did not arrive there.
            text = format!("no slot of pool {} could be reached", session.config.pool);
        } else {
            let pools: Vec<&str> = pools.iter().map(String::as_str).collect();
            text += &other_pools(&session.config.pool, &pools);
            text.extend(socket_hint(&session.config.pool));
        }
    }
    if matches!(
        session.outcome(),
        Some(Outcome::NoSlot(_) | Outcome::Lost(Lost::Unconfirmed))
    ) {
        for host in driver.unreachable_hosts() {
            let cause = host.explain();
            if !refusals.contains(&cause) {
                text.extend(["; ", &cause]);
            }
        }
    }
    // The causes come first, then the consequence.
    for line in refusals
        .iter()
        .chain(&causes)
        .chain([&text])
        .filter(|line| !line.is_empty())
    {
        print_error(line);
    }
    if describe::busy(session) == Some(Busy::Full) {
        style::note(&format_args!(
            "client: to see who holds the slots, run {} ping --hits",
            shell::zhit()
        ));
    }
    Some(exit)
}

/// Like [`explain_end`], for a client whose requests or command ended with `exit`. If they failed, that code takes
/// precedence over a later failure of the program.
pub(super) fn explain_end_after(exit: Exit, driver: &Driver, broker: &mut BrokerClient) -> Exit {
    let is_about_exit = matches!(
        driver.session.outcome(),
        Some(Outcome::ProgramFailed(_) | Outcome::Lost(Lost::ExitUnknown(_)))
    );
    match explain_end(driver, broker) {
        Some(end) if exit == Exit::Success || !is_about_exit => end,
        _ => exit,
    }
}

/// Describes why the client is waiting for a slot, if it is.
pub(super) fn wait_reason(session: &Session) -> Option<String> {
    let pool = &session.config.pool;
    let why = session.wait_reason()?;
    if let Some(worker) = session.silent_worker() {
        return Some(format!("waiting for worker {worker}"));
    }
    Some(match why {
        NoSlot::Unknown if session.is_leased() => format!("waiting for its slot of pool {pool} to answer"),
        NoSlot::Unknown | NoSlot::Refused(RefusalReason::Leaving) => "waiting for a broker".to_owned(),
        why if why.is_without_worker() => format!("waiting for a worker of pool {pool}"),
        NoSlot::Queued { ahead, .. } => format!("waiting for a slot of pool {pool} ({ahead} ahead in the queue)"),
        NoSlot::Occupied => "waiting for the Hit: another client is using it".to_owned(),
        NoSlot::Refused(_) => format!("waiting for a slot of pool {pool}"),
    })
}

/// Names a host that the waiting client cannot reach, if there is one.
pub(super) fn wait_obstacle(driver: &Driver) -> Option<String> {
    driver.session.wait_reason()?;
    Some(driver.unreachable_hosts().next()?.summary())
}

/// Lists the pools that exist, to be added to an error about the pool `asked`.
fn other_pools(asked: &str, known: &[&str]) -> String {
    let named = known[..known.len().min(POOLS_NAMED_MAX)].join(", ");
    let more = if known.len() > POOLS_NAMED_MAX { ", …" } else { "" };
    match nearest(asked, known) {
        _ if known.is_empty() => String::new(),
        _ if known.contains(&asked) => format!("; another host serves it; to see which, run {} ping", shell::zhit()),
        Some(nearest) => format!("; there are: {named}{more}; did you mean {nearest}?"),
        None => format!("; there are: {named}{more}"),
    }
}

/// Points out the missing slash if the pool `asked` is a socket in the current directory.
fn socket_hint(asked: &str) -> Option<String> {
    let is_socket = fs::metadata(asked).ok()?.file_type().is_socket();
    is_socket.then(|| format!("; if you meant the socket, write --pool ./{asked}"))
}

/// Why the brokers of other hosts cannot be reached. Asks the first few hosts at the same time.
fn unreachable_hosts(others: &BTreeMap<String, Remote>) -> Vec<String> {
    let checks: Vec<_> = others.iter().take(HOSTS_EXPLAINED_MAX).collect();
    let check = |(host, remote): &(&String, &Remote)| dial::explain(host, &remote.address);
    thread::scope(|scope| {
        let checks: Vec<_> = checks.iter().map(|one| scope.spawn(|| check(one))).collect();
        // Skip any check that panicked.
        checks.into_iter().filter_map(|check| check.join().ok()).collect()
    })
}

/// Asks the brokers of these hosts for their pools. Adds a line to `notes` for each host that cannot be reached. Hosts
/// that do not answer soon are left out.
fn pools<'a>(
    broker: &mut BrokerClient,
    hosts: impl Iterator<Item = &'a String>,
    notes: &mut Vec<String>,
) -> Result<BTreeSet<String>, NetError> {
    let mut asked = BTreeSet::new();
    let mut pools = BTreeSet::new();
    for host in hosts {
        if broker.send_to_host(host, &Message::Ping(Ping { nonce: 0 }))? == Sent::Done {
            asked.insert(host.clone());
        }
    }
    let until = clock::now() + WAIT_MIN;
    while !asked.is_empty()
        && let Some((host, message)) = broker.wait_for_any_host(until)?
    {
        match message {
            Ok(Message::Pong(pong)) => pools.extend(pong.workers.into_iter().map(|worker| worker.pool)),
            Err(why) => notes.push(format!("cannot reach {host}: {}", one_line(&why))),
            // Skip answers to earlier messages.
            Ok(_) => continue,
        }
        asked.remove(&host);
    }
    Ok(pools)
}

/// Explains what happened to any unanswered requests from the Hit's earlier clients (rule O8). `first` is the number of
/// this client's first request.
pub(super) fn describe_earlier_requests(left: Left, first: u64) -> Option<String> {
    let ran = left.started;
    let ran = (ran > left.answered).then(|| {
        if left.stopped {
            format!("request {ran} of the previous client was incomplete, so it was stopped and will not run again")
        } else {
            format!("the previous client has left while its request {ran} ran; the reply was discarded")
        }
    });
    let unread = describe::requests(
        left.started + 1,
        first.saturating_sub(1),
        "of the previous client never ran",
    );
    let parts: Vec<String> = ran.into_iter().chain(unread).collect();
    (!parts.is_empty()).then(|| parts.join("; "))
}

/// Explains which requests may have run, if a signal ends the client.
pub(super) fn explain_interruption(session: &Session) {
    if let Some(text) = describe::interruption(session) {
        print_error(&text);
    }
}

/// Ends a client that has read stdin but got no slot. The usual exit codes would invite a plain retry.
pub fn explain_used_stdin() -> Exit {
    print_error(&"nothing ran, but stdin is used up; to retry, supply the input again");
    Exit::Lost
}

pub(super) fn print_error(what: &dyn Display) {
    style::error(&format_args!("client: {what}"));
}
