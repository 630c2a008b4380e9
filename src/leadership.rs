//! Keeps one working broker per host: workers start it, replace it when it dies, and kill it when it hangs.
//!
//! | module | task |
//! |---|---|
//! | [`watcher`] | in each turn of a worker's control thread, checks the broker and acts |
//! | [`starter`](zhit_core::leadership::starter) | decides when to start a broker |
//! | [`detector`](zhit_core::leadership::detector) | decides whether the broker hangs, and counts the votes |
//! | [`this_host`] | connects these to the real host |
//! | `spawn` | starts the broker's process |
//! | [`takeover`] | runs in that process: takes the broker's role |
//! | [`incident`] | reports what the workers did about a hung broker |
//!
//! A broker started by a worker is called *elected* in flags and JSON, although no vote is involved. Rules L1 to L22
//! are in src/leadership/README.md.

pub mod incident;
mod spawn;
pub mod takeover;
pub mod this_host;
pub mod watcher;

pub use takeover::{Origin, Takeover};
