//! The builtin `stats`, which answers broadcasts if the worker has no `--on-broadcast` program.

use std::fs;
use std::time::Duration;

use serde_json::json;

use super::shared::WorkerShared;
use crate::runtime::state::WorkerTotals;

/// One line of JSON. New versions may add keys, but never change one.
pub(super) fn stats(worker: &WorkerShared, uptime: Duration) -> String {
    let WorkerTotals { slots, busy, .. } = worker.presence.file().tally();
    let work = worker.total_work();
    let stats = json!({
        // `hits` counts this worker's finished Hits; `busy` counts the slots that are serving one now.
        "hits": work.hits,
        "busy": busy,
        "slots": slots,
        // Finished requests, and how many of them failed.
        "requests": work.requests,
        "failed": work.failed,
        // Resident memory of this process.
        "rss_kib": rss_kib().unwrap_or(0),
        "uptime_s": uptime.as_secs(),
        "pid": std::process::id(),
        "version": env!("CARGO_PKG_VERSION"),
    });
    format!("{stats}\n")
}

/// Resident memory: the second number of `/proc/self/statm`, in pages (proc(5)).
fn rss_kib() -> Option<u64> {
    let statm = fs::read_to_string("/proc/self/statm").ok()?;
    let pages: u64 = statm.split_whitespace().nth(1)?.parse().ok()?;
    Some(pages * rustix::param::page_size() as u64 / 1024)
}
