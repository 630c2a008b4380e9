//! What a worker records about its Hits: counters for `zhit ping`, the access log, and recordings.

mod access_log;
mod background;
pub(super) mod gaps;
mod hit;
mod journals;
mod pickle_key;
pub(super) mod recorder;
mod results;
mod tape;

pub(super) use hit::{HandlerAccount, HitClient, Journal};
pub(super) use journals::Journals;
