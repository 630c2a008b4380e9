//! Integration tests. They start real processes as a user would, and check their output and exit codes.
#![allow(
    clippy::unwrap_used,
    clippy::wildcard_imports,
    reason = "clippy allows both only in programs with the standard harness"
)]

#[macro_use]
extern crate harness;

mod access_log;
mod binary;
mod broadcast;
mod broadcast_warnings;
mod bytes;
mod calls;
mod child_processes;
mod choosing_workers;
mod clients;
mod codes;
mod coprocess_lifecycle;
mod coprocesses;
mod dead_hosts;
mod direct;
mod directory;
mod distance;
mod environment;
mod exits;
mod explanations;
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
mod local;
mod log;
mod mesh;
mod metrics;
mod operators;
mod other_hosts;
mod ping;
mod queues;
mod reused_programs;
mod script_options;
mod scripted;
mod serve;
mod shared_hits;
mod shell;
mod skipped_hosts;
mod slots;
mod sockets;
mod stale_state;
mod stored;
mod systemd;
mod top;
mod tour;
mod verbose;
mod waiting;

fn main() -> std::process::ExitCode {
    harness::main()
}
