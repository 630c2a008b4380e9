//! Makes this process the broker of its host. A broker that is started by hand ends the current one first (rules L2,
//! L6). `zhit broker --stop` only ends it.

use std::io;
use std::time::Duration;

use rustix::process::Signal;
use tracing::{info, warn};
use zhit_core::Exit;
use zhit_core::protocol::Term;
use zhit_core::protocol::limits::GRACE;

use crate::net::{Interest, Poll};
use crate::os::signals::Stop;
use crate::os::{Waker, WatchedProcess, clock};
use crate::runtime::state::BrokerState;
use crate::runtime::{HostLock, Role, RoleLock, RuntimeDir, RuntimeError};
use crate::term::exit::{Ended, Failure};

/// How long the current broker may take to exit after a signal. It does not wait for Hits, so milliseconds suffice.
const EXIT_TIMEOUT: Duration = Duration::from_secs(3);

/// Most brokers that one takeover ends. There is more than one only if a worker has started another one meanwhile (rule L4).
const ENDED_MAX: usize = 3;

/// Pause between two attempts to lock a byte of the lock file.
const RETRY_PAUSE: Duration = Duration::from_millis(2);

/// Pause between two checks for a signal, while this process waits for the exit of a broker.
const SIGNAL_CHECK_PAUSE: Duration = Duration::from_millis(50);

/// How a broker was started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// By hand: it runs until it gets a signal.
    Dedicated(Takeover),
    /// By a worker: it makes way for a broker that is started by hand, and exits when no worker or client is left.
    Elected,
}

/// How a new broker treats a running broker that was also started by hand.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Takeover {
    /// Fails, and names the other broker.
    #[default]
    Refuse,
    /// Asks the other broker to exit (SIGTERM).
    Ask,
    /// Kills the other broker (SIGKILL).
    Force,
}

/// Locks the broker's byte. `None`: this broker was started by a worker, and the host already has one.
pub fn become_broker(
    origin: Origin,
    (dir, lock): (&RuntimeDir, HostLock),
    (stop, waker): (&Stop, &Waker),
) -> Result<Option<RoleLock>, Failure> {
    if let Some(role) = lock.try_take(Role::BROKER)? {
        return Ok(Some(role));
    }
    let Origin::Dedicated(takeover) = origin else {
        info!("this host already has a broker: {}", describe(dir)?.0);
        return Ok(None);
    };
    let began_at = clock::now();
    // The kernel does not report when another process releases a lock, so this polls.
    let wait = |waited: Duration, reason: String| -> Result<(), Failure> {
        if stop.stage() > 0 {
            return Err("cannot become the broker: stopped by a signal before the current broker has exited".into());
        }
        if waited >= EXIT_TIMEOUT {
            let advice = "to kill the current broker, repeat the command with --takeover --force";
            return Err(format!("cannot become the broker: {reason}; {advice}").into());
        }
        let mut poll = Poll::new();
        poll.fd(waker, Interest::READ);
        poll.wait(Some(RETRY_PAUSE))?;
        Ok(())
    };
    // While this process has a starter's byte, workers do not start a broker at once.
    let _starter_byte = loop {
        let waited = clock::now().since(began_at);
        match lock.try_starter_byte(waited.as_secs())? {
            Some(byte) => break byte,
            None => wait(waited, "another process is starting a broker".to_owned())?,
        }
    };
    let mut ended: Vec<(u32, Option<Term>)> = Vec::new();
    let mut signalled_at = began_at;
    loop {
        let now = clock::now();
        if let Some(role) = lock.try_take(Role::BROKER)? {
            return Ok(Some(role));
        }
        let term = BrokerState::read(dir)?.map(|state| state.term);
        // Until a new broker has recorded its term, the state file describes the previous broker.
        let is_starting = ended.iter().any(|&(_, old_term)| old_term == term);
        if let Some(pid) = lock.process_with(Role::BROKER)?
            && ended.len() < ENDED_MAX
            && ended.iter().all(|&(old_pid, _)| old_pid != pid)
            && end_broker((pid, is_starting), takeover, dir, lock)?
        {
            ended.push((pid, term));
            signalled_at = clock::now();
        }
        let reason = format!("the current broker has not exited ({})", describe(dir)?.0);
        wait(now.since(signalled_at), reason)?;
    }
}

/// Sends a signal to the broker with this process number. Returns `false` if that process is no longer the broker, or if
/// it is not yet known whether it may be ended.
fn end_broker(
    (pid, is_starting): (u32, bool),
    takeover: Takeover,
    dir: &RuntimeDir,
    lock: HostLock,
) -> Result<bool, Failure> {
    let process = open_broker(pid);
    // The process number may have passed to another process between the two calls. Check that the open one is the
    // broker.
    if lock.process_with(Role::BROKER)? != Some(pid) {
        return Ok(false);
    }
    let (who, elected) = if is_starting {
        (format!("pid {pid}, just starting"), false)
    } else {
        describe(dir)?
    };
    let signal = match takeover {
        Takeover::Refuse if is_starting => return Ok(false),
        Takeover::Refuse if !elected => {
            let advice = "a host needs only one; to replace it, add --takeover";
            return Err(format!("cannot start a broker: this host already has one ({who}); {advice}").into());
        }
        Takeover::Force => Signal::KILL,
        Takeover::Refuse | Takeover::Ask => Signal::TERM,
    };
    warn!("ending the current broker: {who}");
    let sent = process.and_then(|process| process.signal(signal));
    sent.map_err(|error| cannot_end(&who, &error))?;
    Ok(true)
}

/// Asks the broker of this host to exit, and waits until it has. Without a broker, this does nothing.
pub fn stop_broker(dir: &RuntimeDir, stop: &Stop) -> Result<(), Failure> {
    let Some(lock) = HostLock::find(dir)? else {
        return Ok(());
    };
    let Some(pid) = lock.process_with(Role::BROKER)? else {
        return Ok(());
    };
    let process = open_broker(pid);
    if lock.process_with(Role::BROKER)? != Some(pid) {
        return Ok(());
    }
    let who = describe(dir)?.0;
    let process = process.and_then(|process| process.signal(Signal::TERM).map(|()| process));
    let process = process.map_err(|error| cannot_end(&who, &error))?;
    // Without a worker that starts the next broker, running Hits may finish first.
    let ends_at = clock::now() + GRACE + EXIT_TIMEOUT;
    while !process.ends_within(SIGNAL_CHECK_PAUSE) && stop.stage() == 0 {
        if clock::now() >= ends_at {
            let why = format!(
                "the broker has not exited yet ({who}): it hangs, or waits for Hits; to kill it, run kill -KILL {pid}"
            );
            return Err(Ended::with(Exit::Incomplete, why));
        }
    }
    Ok(())
}

/// Opens the process that has the broker's role.
fn open_broker(pid: u32) -> io::Result<WatchedProcess> {
    match pid {
        0 => Err(io::Error::other("it runs in another container")),
        pid => WatchedProcess::open(pid),
    }
}

fn cannot_end(who: &str, error: &io::Error) -> String {
    format!("cannot end the broker ({who}): {error}; end it as its user, or in its container")
}

/// Describes the current broker for people. The flag says whether a worker has started it.
fn describe(dir: &RuntimeDir) -> Result<(String, bool), RuntimeError> {
    let Some(state) = BrokerState::read(dir)? else {
        return Ok(("it is just starting".to_owned(), false));
    };
    let how = if state.elected { "elected" } else { "started by hand" };
    let who = format!("pid {}, term {}, {how}", state.pid, state.term);
    Ok((who, state.elected))
}
