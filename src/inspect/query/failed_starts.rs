//! The Python pools of this host that cannot start. They have no worker, so no broker knows them.
//!
//! Each process that waits for such a pool locks a file with two lines: the pool and the reason
//! (`python/zhit/_keeper/failed_starts.py`).

use std::collections::BTreeMap;
use std::fs::{self, DirEntry, File, TryLockError};
use std::io::Read as _;
use std::time::UNIX_EPOCH;

use zhit_core::protocol::message::{Pong, PoolTotals};
use zhit_core::text::one_line;

use crate::os::clock;
use crate::runtime::{RuntimeDir, RuntimePath};

const FILES_MAX: usize = 1024;
const FILE_BYTES_MAX: u64 = 4096;
/// Each failed start writes a new file. Older files are ignored, because their applications may never try again.
const AGE_SECONDS_MAX: u64 = 300;

/// A description of each such pool, keyed by its name.
pub(crate) fn read(home: &RuntimePath) -> BTreeMap<String, String> {
    let dir = RuntimeDir::open_readable(home).ok().flatten();
    let entries = dir.and_then(|dir| fs::read_dir(dir.path().join("failed-starts")).ok());
    let entries = entries.into_iter().flatten().take(FILES_MAX);
    entries.filter_map(|entry| read_one(&entry.ok()?)).collect()
}

fn read_one(entry: &DirEntry) -> Option<(String, String)> {
    entry.file_type().ok().filter(fs::FileType::is_file)?;
    let file = File::open(entry.path()).ok()?;
    let Err(TryLockError::WouldBlock) = file.try_lock_shared() else {
        return None;
    };
    let written = file.metadata().ok()?.modified().ok()?.duration_since(UNIX_EPOCH).ok()?;
    if clock::unix_seconds().abs_diff(written.as_secs()) > AGE_SECONDS_MAX {
        return None;
    }
    let mut text = String::new();
    file.take(FILE_BYTES_MAX).read_to_string(&mut text).ok()?;
    let (pool, reason) = text.split_once('\n')?;
    let (pool, reason) = (one_line(pool), one_line(reason));
    let sentence = format!("pool {pool} cannot start: {reason}");
    Some((pool.into_owned(), sentence))
}

/// Adds these pools to the local broker's answer as dead pools.
pub(crate) fn add_to(pong: &mut Pong, home: &RuntimePath) {
    for (pool, sentence) in read(home) {
        let separator = if pong.trouble.is_empty() { "" } else { "; " };
        pong.trouble.extend([separator, &sentence]);
        if pong.pools.iter().all(|totals| totals.pool != pool) {
            pong.pools.push(PoolTotals {
                pool,
                is_dead: true,
                ..PoolTotals::default()
            });
        }
    }
}
