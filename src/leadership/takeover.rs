//! Makes this process the broker of its host. A broker started by hand first stops the current one (rules L2, L6).
//! `zhit broker --stop` only stops it.

use std::time::Duration;
use std::{fmt, io};

use rustix::process::Signal;
use tracing::{debug, info, warn};
use zhit_core::Exit;
use zhit_core::protocol::limits::GRACE;

use crate::net::{Interest, Poll};
use crate::os::signals::Stop;
use crate::os::{KnownProcess, Waker, clock};
use crate::runtime::state::BrokerState;
use crate::runtime::{HostLock, Role, RoleLock, RuntimeDir, RuntimeError};
use crate::term::exit::{ExitError, Failure};

/// How long the current broker may take to exit after a signal. It does not wait for Hits, so milliseconds suffice.
const EXIT_TIMEOUT: Duration = Duration::from_secs(3);

/// The maximum number of brokers that one takeover stops. There is more than one only if a worker starts another
/// meanwhile (rule L4).
const ENDED_MAX: usize = 3;

/// Pause between two attempts to lock a byte of the lock file.
const RETRY_PAUSE: Duration = Duration::from_millis(2);

/// Pause between two checks for a signal while waiting for a broker to exit.
const SIGNAL_CHECK_PAUSE: Duration = Duration::from_millis(50);

/// How a broker was started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// Started by hand. Such a broker runs until it receives a signal.
    Dedicated(Takeover),
    /// Started by a worker. Such a broker yields to one that is started by hand, and exits when no workers or clients
    /// are left.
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

/// Locks the broker's byte. Returns `None` if a worker started this broker and the host already has one.
pub fn become_broker(
    origin: Origin,
    dir: &RuntimeDir,
    lock: HostLock,
    stop: &Stop,
    waker: &Waker,
) -> Result<Option<RoleLock>, Failure> {
    if let Some(role) = lock.try_take(Role::BROKER)? {
        return Ok(Some(role));
    }
    let Origin::Dedicated(takeover) = origin else {
        info!("this host already has a broker: {}", describe(dir, lock)?);
        return Ok(None);
    };
    let began_at = clock::now();
    // The kernel does not report when another process releases a lock, so this polls.
    let wait = |waited: Duration, reason: String| -> Result<(), Failure> {
        if stop.stage() > 0 {
            return Err("cannot become the broker: stopped by a signal before the current broker exited".into());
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
    // While this process holds a starter's byte, workers do not immediately start a broker.
    let _starter_byte = loop {
        let waited = clock::now().since(began_at);
        match lock.try_starter_byte(waited.as_secs())? {
            Some(byte) => break byte,
            None => wait(waited, "another process is starting a broker".to_owned())?,
        }
    };
    let mut ended: Vec<u32> = Vec::new();
    let mut signalled_at = began_at;
    loop {
        let now = clock::now();
        if let Some(role) = lock.try_take(Role::BROKER)? {
            return Ok(Some(role));
        }
        if let Some(pid) = lock.process_with(Role::BROKER)?
            && ended.len() < ENDED_MAX
            && !ended.contains(&pid)
            && end_broker(pid, takeover, dir, lock)?
        {
            ended.push(pid);
            signalled_at = clock::now();
        }
        let what = if ended.is_empty() {
            "has not finished starting"
        } else {
            "has not exited"
        };
        let reason = format!("the current broker {what} ({})", describe(dir, lock)?);
        wait(now.since(signalled_at), reason)?;
    }
}

/// Signals the broker with this pid. Returns `false` without signalling if that process is no longer the broker, or if
/// there is not yet enough information to decide whether stopping it is allowed.
fn end_broker(pid: u32, takeover: Takeover, dir: &RuntimeDir, lock: HostLock) -> Result<bool, Failure> {
    let process = KnownProcess::find(pid);
    let who = Broker::of(pid, dir)?;
    // The pid may have been reused between the two calls, so check that the opened process is the broker.
    if lock.process_with(Role::BROKER)? != Some(pid) {
        return Ok(false);
    }
    let signal = match (takeover, &who) {
        (Takeover::Refuse, Broker::Starting(_)) => {
            debug!("waiting for another broker: {who}");
            return Ok(false);
        }
        (Takeover::Refuse, Broker::Recorded(state)) if !state.elected => {
            let advice = "a host needs only one; to replace it, add --takeover";
            return Err(format!("cannot start a broker: this host already has one ({who}); {advice}").into());
        }
        (Takeover::Force, _) => Signal::KILL,
        (Takeover::Refuse | Takeover::Ask, _) => Signal::TERM,
    };
    warn!("ending the current broker: {who}");
    let sent = process.and_then(|process| process.signal(signal));
    sent.map_err(|error| cannot_end(&who, &error))?;
    Ok(true)
}

/// Asks this host's broker to exit, and waits until it does. Does nothing if there is no broker.
pub fn stop_broker(dir: &RuntimeDir, stop: &Stop) -> Result<(), Failure> {
    let Some(lock) = HostLock::find(dir)? else {
        return Ok(());
    };
    let Some(pid) = lock.process_with(Role::BROKER)? else {
        return Ok(());
    };
    let process = KnownProcess::find(pid);
    if lock.process_with(Role::BROKER)? != Some(pid) {
        return Ok(());
    }
    let who = Broker::of(pid, dir)?;
    let process = process.and_then(|process| process.signal(Signal::TERM).map(|()| process));
    let process = process.map_err(|error| cannot_end(&who, &error))?;
    // If there is no worker to start a replacement, the broker lets running Hits finish before it exits.
    let ends_at = clock::now() + GRACE + EXIT_TIMEOUT;
    while !process.ends_within(SIGNAL_CHECK_PAUSE) && stop.stage() == 0 {
        if clock::now() >= ends_at {
            let why = format!(
                "the broker has not exited yet ({who}): it is hung or waiting for Hits to finish; to kill it, run kill -KILL {pid}"
            );
            return Err(ExitError::with(Exit::Incomplete, why));
        }
    }
    Ok(())
}

fn cannot_end(who: &Broker, error: &io::Error) -> String {
    format!("cannot stop the broker ({who}): {error}; stop it as the user who runs it, or from inside its container")
}

/// Describes the current broker for use in messages.
fn describe(dir: &RuntimeDir, lock: HostLock) -> Result<String, RuntimeError> {
    match lock.process_with(Role::BROKER)? {
        Some(pid) => Ok(Broker::of(pid, dir)?.to_string()),
        None => Ok("it is already exiting".to_owned()),
    }
}

/// The process that holds the broker's role.
enum Broker {
    /// The process has not written the state file yet, so the file is missing or describes an earlier broker.
    Starting(u32),
    Recorded(BrokerState),
}

impl Broker {
    fn of(pid: u32, dir: &RuntimeDir) -> Result<Self, RuntimeError> {
        Ok(match BrokerState::read(dir)? {
            // A new file names its process before it says how that process was started. The term is written after that.
            Some(state) if state.term.0 > 0 => Self::Recorded(state),
            _ => Self::Starting(pid),
        })
    }
}

impl fmt::Display for Broker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Starting(pid) => write!(f, "pid {pid}, just starting"),
            Self::Recorded(state) => {
                let how = if state.elected {
                    "started by a worker"
                } else {
                    "started by hand"
                };
                write!(f, "pid {}, term {}, {how}", state.pid, state.term)
            }
        }
    }
}
