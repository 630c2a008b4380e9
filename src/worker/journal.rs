//! What a worker records about its Hits: counters for `zhit ping`, the access log, and recordings.

mod access_log;
mod background;
pub(super) mod gaps;
mod hit;
mod journals;
pub(super) mod recorder;
mod tape;

pub(super) use hit::{HitClient, Journal};
pub(super) use journals::Journals;
