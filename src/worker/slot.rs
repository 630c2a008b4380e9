//! The thread of a slot.

mod direct;
mod leaving;
mod listeners;
mod passed;
mod runner;
mod spares;
pub(super) mod thread;
