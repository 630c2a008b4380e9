//! Measures the servers for `zhit ping` and `--max-memory`. `handler/guard.rs` enforces `--kill-memory`.

use std::time::Duration;

use tracing::warn;
use zhit_core::diagnosis::Symptom;
use zhit_core::protocol::Moment;
use zhit_core::text::human::size;

use super::{Supervisor, processes};
use crate::worker::kept;

/// How often to measure the memory of the processes with `--max-memory`, and without it.
const LIMITED_MEMORY_EVERY: Duration = Duration::from_millis(100);
const MEMORY_EVERY: Duration = Duration::from_secs(1);

impl Supervisor {
    /// Measures the memory of the processes, and notices those that have grown too large.
    pub(super) fn check_memory(&mut self, now: Moment) {
        if now < self.measure_at {
            return;
        }
        let limit = (self.servers.lock().wanted.as_ref()).and_then(|server| server.upkeep().max_memory);
        self.measure_at = now + limit.map_or(MEMORY_EVERY, |_| LIMITED_MEMORY_EVERY);
        for (id, process) in processes(&mut self.watched) {
            let bytes = process.leader.resident_bytes();
            // A process that has just ended keeps its last size, for its report.
            if bytes > 0 {
                process.memory_bytes = bytes;
            }
            if limit.is_some_and(|limit| bytes > limit) {
                self.servers.treat(id, None, Symptom::Grown { bytes });
            }
        }
    }
}

/// A server has started with so many `bytes`. Stores in `oversize` why its `limit` cannot be kept, and logs that once.
pub(super) fn note_oversize(oversize: &mut Option<String>, bytes: u64, limit: Option<u64>) {
    let text = limit.filter(|limit| bytes > *limit).map(size).map(|limit| {
        let excess = kept::wording("already has more than --max-memory", "already has more than max_memory");
        format!("a new server {excess} ({limit}), so each one is replaced after its first Hit; raise the limit")
    });
    if let Some(new) = text.as_ref().filter(|_| *oversize != text) {
        warn!("{new} above {}", size(bytes));
    }
    *oversize = text;
}
