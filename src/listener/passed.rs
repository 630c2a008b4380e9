//! A client whose connection was passed to its slot. [`PassedConnection`] decides what happens to it.

use std::os::fd::OwnedFd;
use std::time::Duration;

use rustix::net::{Shutdown, shutdown};
use tracing::debug;
use zhit_core::Exit;
use zhit_core::frame::Over;
use zhit_core::passed_connection::{Action, ConnectionView, Event, PassedConnection};
use zhit_core::protocol::message::{CallerInfo, Opened};
use zhit_core::protocol::time::milliseconds;
use zhit_core::protocol::{Moment, SocketFraming, WorkerInstance};
use zhit_core::session::Config;

use super::counts::log_failure;
use super::greeting::has_left;
use super::guest::HitCountGuard;
use super::options::ListenOptions;
use crate::sockets::handover::{self, Handover};
use crate::sockets::{LeavingConnection, discard_input};

pub(super) struct PassedHit {
    pub(super) machine: PassedConnection,
    /// The listener's copy of the connection, for as long as it [must be kept](PassedConnection::keeps_copy).
    pub(super) connection: Option<OwnedFd>,
    /// The options for the next Hit, if the client needs another slot.
    pub(super) config: Config,
    /// How long the client waited for this slot.
    pub(super) waited: Duration,
    pub(super) guest: HitCountGuard,
    framing: SocketFraming,
}

/// Builds the handover that describes a client to the slot that sent `opened`.
pub(super) fn handover(opened: &Opened, config: &Config, waited: Duration, options: &ListenOptions) -> Handover {
    Handover {
        hit: opened.hit,
        framing: options.framing,
        idle_max: options.settings.idle,
        caller: CallerInfo {
            label: config.label.clone(),
            trace: config.trace,
            origin: config.origin.clone(),
            waited_ms: milliseconds(waited).max(u32::from(!waited.is_zero())),
        },
    }
}

impl PassedHit {
    /// Tracks a connection that was just passed to the slot that sent `opened`. `worker` is the slot's worker, if this
    /// process can detect its death.
    pub(super) fn new(
        now: Moment,
        waited: Duration,
        opened: &Opened,
        worker: Option<WorkerInstance>,
        connection: OwnedFd,
        config: Config,
        guest: HitCountGuard,
        options: &ListenOptions,
    ) -> Box<Self> {
        debug!(hit = %opened.hit.id(), "passed the caller's connection to slot {}/{}", opened.host, opened.slot);
        Box::new(Self {
            machine: PassedConnection::new(now, opened, worker, options.framing, config.timeout, &options.timing),
            connection: Some(connection),
            config,
            waited,
            guest,
            framing: options.framing,
        })
    }

    pub(super) fn on_event(&mut self, now: Moment, event: Event<'_>) -> Option<Action> {
        let view = || view(self.connection.as_ref(), self.framing);
        self.machine.on_event(now, event, view)
    }

    /// Whether the client would need this process to find it another slot if its worker died.
    pub(super) fn can_move(&self) -> bool {
        self.machine.can_move(|| view(self.connection.as_ref(), self.framing))
    }

    /// Ends a Hit whose worker is not running. Returns the connection if the client can still be told why.
    pub(super) fn time_out(self, now: Moment, has_started: bool, host: &str) -> Option<LeavingConnection> {
        let worker = self.machine.slot().worker;
        let why = format!(
            "worker {host}/{worker} does not run, so its requests cannot finish: resume it with kill -CONT, or restart it"
        );
        log_failure(now, Some(self.machine.key()), &self.config.label, &why);
        let connection = self.connection?;
        // The worker also holds the connection and may resume at any moment, so discard the input before checking the
        // mark.
        discard_input(&connection);
        if has_started || handover::has_begun(&connection) {
            // The worker may have written a part of a frame.
            let _ = shutdown(&connection, Shutdown::Both);
            return None;
        }
        let over = Over {
            maybe: 1,
            ..Over::new(Exit::Deadline, &why)
        };
        Some(LeavingConnection::refused(now, connection, self.framing, Some(&over)))
    }
}

fn view(connection: Option<&OwnedFd>, framing: SocketFraming) -> ConnectionView {
    ConnectionView {
        has_begun: connection.is_none_or(handover::has_begun),
        has_left: connection.is_some_and(|connection| has_left(connection, framing)),
    }
}
