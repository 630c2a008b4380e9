//! The process that has opened the Hit, and the process of its client.

use std::os::fd::AsFd;

use zhit_core::protocol::message::Process;
use zhit_core::slot::Hit;

use super::SlotThread;
use crate::net::NetError;
use crate::os::{HeldProcess, has_ended};
use crate::sockets::handover::Inbox;
use crate::worker::slot::passed;

impl SlotThread {
    /// Watches the process that opened the Hit, to notice its end at once. This is impossible for processes on other
    /// hosts or in other containers; then only the client's silence ends the Hit.
    pub(super) fn watch(&mut self, process: Process) -> Result<(), NetError> {
        let Process { pid, start_ticks, .. } = process;
        let known = self.last_opener.take().filter(|known| known.is(pid, start_ticks));
        self.opener = known.or_else(|| HeldProcess::of(&process).ok());
        if self.opener.is_some() {
            self.slot.hit().map(Hit::on_process_watched);
        } else if has_ended(&process) {
            // The process has ended while its Hit waited for this slot.
            self.opener_ended()?;
        }
        Ok(())
    }

    /// The process that opened the Hit has ended, and the Hit with it. But a listener may have passed the client's
    /// connection to this slot before it exited.
    pub(super) fn opener_ended(&mut self) -> Result<(), NetError> {
        self.take_connections()?;
        let inbox = self.direct.as_ref().and_then(|listener| listener.inbox.as_ref());
        let has_connection = self.client.is_some() || self.lent.is_some();
        if !has_connection
            && !inbox.is_some_and(Inbox::is_stuck)
            && let Some(hit) = self.slot.hit()
        {
            hit.on_process_ended(&mut self.actions);
        }
        Ok(())
    }

    /// The process of the Hit's client, or 0, as for clients on other hosts. Its user, too, if the connection tells it.
    pub(super) fn client_process(&self) -> (u32, Option<u32>) {
        let lent = self.runner.lent_client().map(AsFd::as_fd);
        let passed = || self.client.as_ref().map(|client| client.caller.as_fd());
        if let Some(connection) = lent.or_else(passed) {
            return passed::process_of(connection);
        }
        (self.opener.as_ref().map_or(0, HeldProcess::pid), None)
    }

    /// Records the Hit's client, for reports about the server and for the access log.
    pub(super) fn record_client(&mut self) {
        let (pid, uid) = self.client_process();
        if let Some(hit) = self.slot.hit() {
            self.runner.file.set_client(pid, &hit.lease().label);
            self.runner.requests.on_client(hit, pid, uid);
        }
    }

    /// Another client has taken over the Hit, and its process is unknown. A holder stays responsible for its clients.
    pub(super) fn forget_client(&mut self) {
        if let Some(hit) = self.slot.hit().filter(|hit| !hit.has_holder()) {
            self.runner.file.set_client(0, &hit.lease().label);
            self.runner.requests.forget_client();
            self.opener = None;
        }
    }
}
