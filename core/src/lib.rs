//! The decision logic of zhit: its protocol and its state machines.
//!
//! A machine takes the time and an event, and returns actions. Nothing here reads a clock, a file or a socket, so tests
//! and simulators run the same code as the program. Each module uses only the modules below it in this list
//! (`tests/repository/modules.rs`).

pub mod health;
pub mod host_watch;
pub mod relay;

pub mod backlog;
pub mod broadcast;
pub mod broker;
pub mod diagnosis;
pub mod dialogue;
pub mod fleet;
pub mod leadership;
pub mod passed_connection;
pub mod slot;
pub mod stack_reading;
pub mod wait_limit;

pub mod lender;
pub mod session;

pub mod frame;
pub mod permissions;
pub mod state;
pub mod unreachable;

mod exit;
pub mod key;
pub mod protocol;

pub mod text;

#[cfg(test)]
mod corruption;

pub use exit::Exit;
