//! The thread of a slot. All requests of a Hit run on it, and only it uses the slot's sockets.
//!
//! The decisions are made in `zhit_core::slot`: by `Slot` and `Hit` for the protocol, by `Admission` for leases and
//! offers, by `CallerConnection` for a caller's connection, and by `SlotLoop` for the order of the steps. The files
//! here carry them out.

mod broker_link;
mod caller_io;
mod direct;
mod factory;
mod hang_check;
mod hit_handler;
mod leaving;
mod listener_link;
mod remains;
mod resources;
mod reused_program;
mod runner;
mod served;
mod steps;
mod thread;
mod warm_programs;

pub(super) use thread::SlotThread;
