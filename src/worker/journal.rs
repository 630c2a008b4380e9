//! What a worker notes about its Hits: counts for `zhit ping`, the access log, and records.

mod access_log;
mod background;
mod hit;
mod journals;
pub(super) mod records;

pub(super) use hit::{HitClient, Journal};
pub(super) use journals::Journals;
