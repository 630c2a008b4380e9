//! Resolves names, and finds out which of a name's addresses answer.
//!
//! Each lookup runs on its own thread, and is repeated every few seconds while the name is in use. libzmq would resolve
//! names on its I/O thread, where a slow name server would block all messages.

use std::collections::BTreeMap;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::sync::{Condvar, Mutex, MutexGuard};
use std::time::Duration;

use zhit_core::protocol::Moment;
use zhit_core::unreachable::UnreachableCause;

use super::dial;
use super::srv::{self, Listed};
use crate::os::{clock, signals};
use crate::sync;

/// How long a result is used before the name server is asked again.
const REFRESH_AFTER: Duration = Duration::from_secs(2);

/// Delay before retrying a name that has never resolved.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// The standard library begins its errors with this text.
const PREFIX: &str = "failed to lookup address information: ";

/// The texts of `EAI_NONAME` and `EAI_NODATA` in glibc and musl. The standard library does not expose the code.
const UNKNOWN_NAME: [&str; 4] = [
    "Name or service not known",
    "No address associated with hostname",
    "Name does not resolve",
    "Name has no usable address",
];

/// All addresses of each `HOST:PORT` that this process has used.
pub(super) static ADDRESSES: Lookups<Vec<SocketAddr>> = Lookups::new(resolve);

/// For each `HOST:PORT`, the address that answered first, or the preferred address if none answered.
pub(super) static NEAREST: Lookups<SocketAddr> = Lookups::new(find_nearest);

/// The hosts in the SRV records of each name.
pub(super) static HOSTS: Lookups<Listed> = Lookups::new(srv::hosts);

/// Why a name has not been resolved.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unresolved {
    /// The first lookup is still running.
    #[error("the name server has not answered yet")]
    Pending,
    /// The last lookup failed for this reason.
    #[error("{0}")]
    Failed(String),
}

impl From<Unresolved> for UnreachableCause {
    fn from(unresolved: Unresolved) -> Self {
        match unresolved {
            Unresolved::Pending => Self::LookupPending,
            Unresolved::Failed(error) if UNKNOWN_NAME.contains(&error.as_str()) => Self::UnknownName,
            Unresolved::Failed(error) => Self::LookupFailed(error),
        }
    }
}

/// What is known about a name.
struct LookupState<T> {
    /// The last successful result. It is kept when a later lookup fails, because the name server may be down
    /// temporarily.
    found: Option<T>,
    /// Why the last lookup failed.
    error: Option<String>,
    /// When the last lookup started.
    started_at: Moment,
    is_running: bool,
}

/// Lookups of one kind, each in its own thread.
pub(super) struct Lookups<T: 'static> {
    all: Mutex<BTreeMap<String, LookupState<T>>>,
    /// Notified after each lookup.
    ended: Condvar,
    /// Queries the name server, which can be slow.
    ask: fn(&str) -> Result<T, String>,
}

impl<T: Clone + Send> Lookups<T> {
    const fn new(ask: fn(&str) -> Result<T, String>) -> Self {
        Self {
            all: Mutex::new(BTreeMap::new()),
            ended: Condvar::new(),
            ask,
        }
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<String, LookupState<T>>> {
        sync::lock(&self.all)
    }

    /// Returns the cached result without waiting, and starts a lookup if it is stale.
    pub(super) fn get(&'static self, name: &str) -> Result<T, Unresolved> {
        let now = clock::now();
        let mut all = self.all();
        let known = all.entry(name.to_owned()).or_insert_with(LookupState::new);
        let pause = if known.found.is_some() {
            REFRESH_AFTER
        } else {
            RETRY_AFTER
        };
        if !known.is_running && now.since(known.started_at) >= pause {
            let text = name.to_owned();
            known.started_at = now;
            // If the thread cannot start, the next call tries again.
            known.is_running = signals::spawn("names", move || self.look_up(&text)).is_ok();
        }
        known.result()
    }

    /// Like [`get`](Self::get), but waits up to `timeout` for the first lookup.
    pub(super) fn get_within(&'static self, name: &str, timeout: Duration) -> Result<T, Unresolved> {
        let known = self.get(name);
        if known.is_ok() {
            return known;
        }
        let is_running =
            |all: &mut BTreeMap<String, LookupState<T>>| all.get(name).is_some_and(|known| known.is_running);
        let waited = self.ended.wait_timeout_while(self.all(), timeout, is_running);
        let (all, _) = sync::ignore_poison(waited);
        all.get(name).map_or(known, LookupState::result)
    }

    /// Whether any lookup of this name has succeeded. This starts no lookup.
    pub(super) fn has_found(&self, name: &str) -> bool {
        self.all().get(name).is_some_and(|known| known.found.is_some())
    }

    /// Why the latest lookup failed, even if an earlier result is still in use. This starts no lookup.
    pub(super) fn last_error(&self, name: &str) -> Option<String> {
        self.all().get(name)?.error.clone()
    }

    /// Stores a result that another kind of lookup has found along the way.
    fn add(&self, name: &str, found: T) {
        self.all().entry(name.to_owned()).or_insert_with(LookupState::new).found = Some(found);
    }

    fn look_up(&self, name: &str) {
        let found = (self.ask)(name);
        if let Some(known) = self.all().get_mut(name) {
            known.is_running = false;
            match found {
                Ok(found) => {
                    known.found = Some(found);
                    known.error = None;
                }
                Err(error) => known.error = Some(error),
            }
            self.ended.notify_all();
        }
    }
}

impl<T: Clone> LookupState<T> {
    const fn new() -> Self {
        Self {
            found: None,
            error: None,
            started_at: Moment::ZERO,
            is_running: false,
        }
    }

    fn result(&self) -> Result<T, Unresolved> {
        let error = || self.error.clone().map_or(Unresolved::Pending, Unresolved::Failed);
        self.found.clone().ok_or_else(error)
    }
}

fn resolve(name: &str) -> Result<Vec<SocketAddr>, String> {
    let found = name.to_socket_addrs().map_err(|error| {
        let text = error.to_string();
        text.trim_prefix(PREFIX).to_owned()
    })?;
    Ok(found.collect())
}

fn find_nearest(name: &str) -> Result<SocketAddr, String> {
    let addresses = resolve(name)?;
    // From here on, a delay is no longer the fault of the name server.
    ADDRESSES.add(name, addresses.clone());
    let answering = (addresses.len() > 1).then(|| dial::first_to_answer(&addresses));
    let nearest = answering.flatten().or(addresses.first().copied());
    nearest.ok_or_else(|| "the name has no address".to_owned())
}
