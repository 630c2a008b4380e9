//! The simulated program or server from which a slot's real `Admission` reserves its handler.

use zhit_core::slot::admission::Resources;
use zhit_core::slot::connection::Reserved;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HandlerCondition {
    Works,
    ServerIsDown,
    ProgramIsMissing,
}

impl Resources for HandlerCondition {
    fn has_room(&self) -> bool {
        true
    }

    /// The answer only protects a reservation, and there is none to cancel here.
    fn has_caller(&self) -> bool {
        false
    }

    fn can_serve(&self) -> bool {
        *self != Self::ServerIsDown
    }

    fn reserve(&mut self, needs_program: bool) -> Reserved {
        match self {
            Self::ServerIsDown => Reserved::No,
            Self::ProgramIsMissing if needs_program => Reserved::NoProgram,
            Self::Works | Self::ProgramIsMissing => Reserved::NotNeeded,
        }
    }

    fn cancel_reservation(&mut self) {}

    fn failure(&self) -> Option<String> {
        None
    }
}
