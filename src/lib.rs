//! zhit reserves one thread of a worker for a whole unit of work, on this host or another one of its cluster.
//!
//! Each module uses only modules below it in this list (`tests/repository/modules.rs`). src/README.md describes
//! them.

#[cfg(test)]
#[macro_use]
extern crate harness;

pub mod cli;

pub mod manage;
pub mod serve;

pub mod broadcast;
pub mod client;
pub mod inspect;
pub mod listener;

mod driver;
mod omitted;

pub mod broker;
pub mod worker;

pub mod leadership;
pub mod sandbox;
pub mod sockets;

pub mod layout;
pub mod net;

pub mod runtime;

pub mod os;

pub mod term;

mod sync;

#[cfg(test)]
fn main() -> std::process::ExitCode {
    harness::main()
}
