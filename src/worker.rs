//! `zhit worker`: a process that serves Hits with one thread per slot.
//!
//! `serve.rs` starts the threads, and `control.rs` talks to the broker. `slot/thread.rs` runs a slot's state machine
//! and, through `slot/runner.rs`, its handler (`handler/`).

mod broadcast_runner;
mod control;
mod crashes;
mod foreground;
mod generation;
pub mod handler;
pub mod health;
mod journal;
mod options;
mod pool_mates;
mod process;
mod program_dir;
mod reload;
mod scratch;
mod serve;
pub mod server;
mod shared;
mod slot;
mod stall;
mod start_test;
mod stats;

pub use crashes::{READER_ARGUMENT, run_reader};
pub use foreground::Foreground;
pub use options::{FixedOptions, ReloadableOptions, WorkerOptions, slots_max};
pub use program_dir::ProgramDir;
pub use serve::serve;
