//! Gives [`Admission`](zhit_core::slot::admission::Admission) access to the worker's servers and programs.

use zhit_core::slot::admission::Resources;
use zhit_core::slot::connection::Reserved;

use super::caller_io::CallerIo;

impl Resources for CallerIo {
    fn has_room(&self) -> bool {
        !self.leaving.is_full()
    }

    fn can_serve(&self) -> bool {
        self.worker.servers.can_serve()
    }

    fn reserve(&mut self, needs_program: bool) -> Reserved {
        self.runner.reserve(needs_program)
    }

    fn reports_exit(&self) -> bool {
        self.runner.reports_exit()
    }

    fn serves_methods(&self) -> bool {
        self.runner.serves_methods()
    }

    fn cancel_reservation(&mut self) {
        self.runner.cancel_reservation();
    }

    fn failure(&self) -> Option<String> {
        self.worker.servers.failure()
    }
}
