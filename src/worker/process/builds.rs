//! Identifies the code that each server runs, so that `zhit ping` can show where two hosts differ.
//!
//! A Python server reports a checksum of its module. For a native server, a thread hashes the executable that the
//! process has open, which stays the same if its path is replaced.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::MetadataExt as _;
use std::sync::{Arc, OnceLock};

use memchr::memmem;
use xxhash_rust::xxh3::Xxh3;

use super::info::ProcessInfo;
use crate::os::signals;
use crate::os::spawn::LENDING_VARIABLE;

const CHUNK_BYTES: u64 = 1 << 16;

/// How many executables are remembered before those that no process runs are forgotten.
const FILES_MAX: usize = 16;

/// Empty while the file is being read, and if it identifies no build.
type Hash = Arc<OnceLock<u32>>;

/// A file's device, inode and change time. Unlike the modification time, the last cannot be preserved by a copy.
type Version = (u64, u64, i64, i64);

#[derive(Default)]
pub(crate) struct Builds {
    files: BTreeMap<Version, Hash>,
    /// By pid and start time.
    processes: BTreeMap<(u32, u64), Hash>,
}

impl Builds {
    /// The known builds of these processes, by pid. This never waits for a file to be read.
    pub(crate) fn of(&mut self, processes: &[Arc<ProcessInfo>]) -> BTreeMap<u32, u32> {
        let mut earlier = std::mem::take(&mut self.processes);
        let builds = processes.iter().filter_map(|process| {
            let memory = process.memory.as_ref()?;
            if !memory.is_native() {
                return Some((process.pid, memory.build()?));
            }
            let key = (process.pid, process.start_ticks);
            let hash = earlier.remove(&key).or_else(|| self.hash_of(process.pid))?;
            let build = hash.get().copied();
            self.processes.insert(key, hash);
            Some((process.pid, build?))
        });
        let builds = builds.collect();
        if self.files.len() > FILES_MAX {
            self.files.retain(|_, hash| Arc::strong_count(hash) > 1);
        }
        builds
    }

    fn hash_of(&mut self, pid: u32) -> Option<Hash> {
        let file = File::open(format!("/proc/{pid}/exe")).ok()?;
        let found = file.metadata().ok()?;
        let version = (found.dev(), found.ino(), found.ctime(), found.ctime_nsec());
        if let Some(hash) = self.files.get(&version) {
            return Some(Arc::clone(hash));
        }
        let hash = Hash::default();
        let result = Arc::clone(&hash);
        let read = move || {
            // Once its process has exited, the file can be overwritten.
            let is_intact = || {
                file.metadata()
                    .is_ok_and(|now| now.modified().ok() == found.modified().ok())
            };
            if let Some(build) = hash_server(&file).filter(|_| is_intact()) {
                result.get_or_init(|| build);
            }
        };
        signals::spawn("hasher", read).ok()?;
        self.files.insert(version, Arc::clone(&hash));
        Some(hash)
    }
}

/// Returns `None` unless `zhit.h` was compiled into this executable, which then contains the name of its variable. A
/// wrapper or an interpreter that has merely loaded the server says nothing about the release.
fn hash_server(mut file: impl Read) -> Option<u32> {
    let (mut hasher, mut is_server, mut window) = (Xxh3::new(), false, Vec::new());
    loop {
        // The name may straddle two chunks.
        window.drain(..window.len().saturating_sub(LENDING_VARIABLE.len()));
        let overlap = window.len();
        if file.by_ref().take(CHUNK_BYTES).read_to_end(&mut window).ok()? == 0 {
            return is_server.then(|| hasher.digest() as u32);
        }
        hasher.update(&window[overlap..]);
        is_server = is_server || memmem::find(&window, LENDING_VARIABLE.as_bytes()).is_some();
    }
}

#[cfg(test)]
mod tests {
    use xxhash_rust::xxh3::xxh3_64;

    use super::*;

    #[test]
    fn only_an_executable_that_contains_the_library_has_a_build() {
        let chunk = CHUNK_BYTES as usize;
        assert_eq!(hash_server(&vec![1; 2 * chunk][..]), None);
        for offset in [0, chunk - 4, chunk, 2 * chunk + 1] {
            let content = [&vec![1; offset], LENDING_VARIABLE.as_bytes()].concat();
            assert_eq!(hash_server(&content[..]), Some(xxh3_64(&content) as u32), "{offset}");
        }
    }
}
