//! Tests the state machines without processes, sockets or a real clock. Includes seeded simulators, an exhaustive
//! search of event orderings, and tests of the wire format.
#![allow(
    clippy::unwrap_used,
    clippy::wildcard_imports,
    reason = "clippy allows both only in programs with the standard harness"
)]

#[macro_use]
extern crate harness;

mod all_orders;
mod broadcasts;
mod codec;
mod deadlines;
mod departures;
mod hits;
mod leadership;
mod queues;
mod scale;
mod search;
mod seeds;
mod slot_thread;
mod streams;

fn main() -> std::process::ExitCode {
    harness::main()
}
