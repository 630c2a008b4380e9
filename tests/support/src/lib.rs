//! Fixtures shared by the test targets and the fuzzers: hosts with real processes, sample messages and seeded random
//! numbers.
#![allow(
    missing_docs,
    clippy::missing_panics_doc,
    clippy::new_without_default,
    clippy::return_self_not_must_use,
    clippy::should_implement_trait,
    reason = "these lints are for published APIs; test helpers fail by panicking and chain their assertions"
)]
#![allow(
    clippy::unwrap_used,
    clippy::wildcard_imports,
    reason = "clippy cannot tell that this is test code"
)]

pub mod cluster;
pub mod host;
pub mod manual;
mod paths;
pub mod relay;
pub mod reports;
pub mod rng;
pub mod samples;
pub mod site;
pub mod state_files;
