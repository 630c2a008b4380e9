//! What the shared state knows about one server, apart from its place in the fleet.

use std::os::fd::OwnedFd;
use std::sync::Arc;

use zhit_core::protocol::{HitId, Moment};

use super::endpoint::Endpoint;
use super::silence::Silence;
use crate::layout::Server;
use crate::worker::process::info::ProcessInfo;

/// A server that has been started, or an address.
pub(super) struct Entry {
    pub(super) server: Arc<Server>,
    /// The number in the name of its socket. Paths must stay short, so numbers are reused.
    pub(super) name: usize,
    /// The socket of its latest start; `None` for an address.
    pub(super) endpoint: Option<Arc<Endpoint>>,
    /// The process of its latest start, once that exists.
    pub(super) process: Option<Arc<ProcessInfo>>,
    /// How many Hits have claimed it.
    pub(super) claims: u64,
    pub(super) silence: Silence,
    /// An unused connection to the address, and the time at which it became available.
    pub(super) spare: Option<(OwnedFd, Moment)>,
    pub(super) unended: Vec<UnendedHit>,
}

/// A finished Hit whose connection the process has not closed yet.
pub(super) struct UnendedHit {
    pub(super) connection: Arc<OwnedFd>,
    /// If the connection is still open at this time, the process is replaced.
    pub(super) until: Moment,
    pub(super) hit: Option<HitId>,
}

impl Entry {
    pub(super) fn new(server: Arc<Server>, name: usize) -> Self {
        Self {
            server,
            name,
            endpoint: None,
            process: None,
            claims: 0,
            silence: Silence::default(),
            spare: None,
            unended: Vec::new(),
        }
    }

    /// Forgets the previous process. The next one will listen on `endpoint`.
    pub(super) fn begin_start(&mut self, endpoint: Arc<Endpoint>) {
        self.endpoint = Some(endpoint);
        self.process = None;
        self.silence = Silence::default();
        self.unended.clear();
    }

    /// The id of its process, or 0 if it has none.
    pub(super) fn pid(&self) -> u32 {
        self.process.as_ref().map_or(0, |process| process.pid)
    }

    /// Removes the finished Hit that is still holding this connection open.
    pub(super) fn take_unended(&mut self, connection: &Arc<OwnedFd>) -> Option<UnendedHit> {
        let mut hits = self.unended.iter();
        let index = hits.position(|hit| Arc::ptr_eq(&hit.connection, connection))?;
        Some(self.unended.remove(index))
    }
}
