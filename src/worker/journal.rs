//! What a worker notes about its Hits: counts, the access log, and records.

pub(super) mod access_log;
mod background;
pub(super) mod records;
pub(super) mod requests;
