//! Gives [`Admission`](zhit_core::slot::admission::Admission) access to the worker's servers and programs.

use zhit_core::slot::admission::Resources;
use zhit_core::slot::connection::{CallerConnection, Reserved};

use super::caller_io::CallerIo;
use crate::worker::shared::WorkerShared;

pub(super) struct SlotResources<'a> {
    worker: &'a WorkerShared,
    connection: &'a CallerConnection<CallerIo>,
    io: &'a mut CallerIo,
}

impl<'a> SlotResources<'a> {
    pub(super) const fn new(
        worker: &'a WorkerShared,
        connection: &'a CallerConnection<CallerIo>,
        io: &'a mut CallerIo,
    ) -> Self {
        Self { worker, connection, io }
    }
}

impl Resources for SlotResources<'_> {
    fn has_room(&self) -> bool {
        !self.io.leaving.is_full()
    }

    fn has_caller(&self) -> bool {
        !self.connection.is_none()
    }

    fn can_serve(&self) -> bool {
        self.worker.servers.can_serve()
    }

    fn reserve(&mut self, needs_program: bool) -> Reserved {
        self.io.runner.reserve(needs_program)
    }

    fn reports_exit(&self) -> bool {
        self.io.runner.reports_exit()
    }

    fn serves_methods(&self) -> bool {
        self.io.runner.serves_methods()
    }

    fn cancel_reservation(&mut self) {
        self.io.runner.cancel_reservation();
    }

    fn failure(&self) -> Option<String> {
        self.worker.servers.failure()
    }
}
