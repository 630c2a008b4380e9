//! Integration tests. They start real processes as a user would, and check their output and exit codes.
#![allow(
    clippy::unwrap_used,
    clippy::wildcard_imports,
    reason = "clippy allows both only in programs with the standard harness"
)]

#[macro_use]
extern crate harness;

mod binary;
mod broadcast;
mod broadcast_warnings;
mod bytes;
mod calls;
mod choosing_workers;
mod clients;
mod codes;
mod coprocesses;
mod dead_hosts;
mod direct;
mod directory;
mod distance;
mod environment;
mod families;
#[cfg(debug_assertions)]
mod fault_points;
mod faults;
mod first_steps;
mod handlers;
mod handovers;
mod hints;
mod hits;
mod hops;
mod interactive;
mod isolation;
mod json_keys;
mod keys;
mod layouts;
mod lifecycle;
mod local;
mod log;
mod mesh;
mod metrics;
mod operators;
mod other_hosts;
mod ping;
mod queues;
mod requests;
mod reused_programs;
mod script_options;
mod scripted;
mod serve;
mod service;
mod shared_hits;
mod shell;
mod slots;
mod sockets;
mod stale_state;
mod surprises;
mod tour;
mod unasked;
mod verbose;
mod waiting;
mod watch;

fn main() -> std::process::ExitCode {
    harness::main()
}
