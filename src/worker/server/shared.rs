//! The state that the slots and the control thread share.

pub(super) mod attempt;
pub(super) mod debugger;
pub(super) mod dial;
pub(super) mod entry;
pub(super) mod history;
pub(super) mod info;
pub(super) mod registry;
pub(super) mod restart;
pub(super) mod servers;
pub(super) mod silence;
pub(super) mod socket;
