//! `zhit worker`: a process that serves Hits with one thread per slot.
//!
//! `serve.rs` starts the threads. `control.rs` talks to the broker. `thread.rs` runs a slot's state machine (`slot.rs`)
//! and, through `runner.rs`, its handler (`handler/`).

mod access_log;
mod background;
mod broadcast_runner;
mod control;
mod crashes;
mod direct;
pub mod handler;
pub mod lend;
mod options;
mod passed;
mod recorder;
mod requests;
mod runner;
pub mod scratch;
mod serve;
pub mod server;
mod shared;
mod spares;
mod stall;
mod stats;
mod thread;

pub use options::{OnBroadcast, WorkerOptions, slots_max};
pub use serve::serve;
