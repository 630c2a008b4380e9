//! Copies what a debugger needs for the stacks of a process into a small core file, which takes milliseconds however
//! large the heap is.
//!
//! | module | task |
//! |---|---|
//! | `tracer` | stops the threads, and reads their registers |
//! | `memory` | chooses and copies the memory |
//! | `elf` | writes both as a core file |
//! | `arch` | what differs between processors |

mod arch;
mod elf;
mod memory;
mod tracer;

use std::fs::{self, File};
use std::io;

use rustix::fs::{MemfdFlags, memfd_create};

use self::memory::Memory;
use super::debugger::thread_ids;
use super::program_name;

/// The maximum number of threads in a snapshot. A report has no room for more stacks.
const THREADS_MAX: usize = 4096;

/// The stacks of a process, which may have ended since.
#[derive(Debug)]
pub struct Snapshot {
    /// The core file. It has no name, so it cannot stay behind.
    pub file: File,
    /// The id and name of each thread, which a core file has no place for.
    pub names: Vec<(u32, String)>,
    /// Whether the process allows core files. Only then does the file hold what the arguments point to.
    pub has_values: bool,
}

impl Snapshot {
    /// Reads a process, which afterwards runs on or stays stopped, as before. The `important` threads come first, and
    /// so get their whole stacks even if others are cut short. This can block for as long as the process's disk does.
    ///
    /// # Errors
    /// If no thread can be read.
    pub fn take(pid: u32, important: &[u32], wants_values: bool) -> io::Result<Self> {
        let mut ids: Vec<u32> = thread_ids(pid).collect();
        ids.sort_by_key(|id| !important.contains(id));
        ids.truncate(THREADS_MAX);
        tracer::hold(ids, |threads, is_dumpable| {
            // The main thread may have exited, and then its directory shows no memory.
            let id = threads[0].id;
            let (mut memory, auxv) = (Memory::open(id)?, fs::read(format!("/proc/{id}/auxv"))?);
            let has_values = wants_values && is_dumpable;
            memory.add_libraries(&auxv);
            memory.add_threads(threads, has_values);
            let file = File::from(memfd_create("zhit-snapshot", MemfdFlags::CLOEXEC)?);
            elf::write(&file, pid, threads, &auxv, &memory)?;
            let names = threads.iter().map(|thread| (thread.id, program_name(thread.id)));
            Ok(Self {
                file,
                names: names.collect(),
                has_values,
            })
        })
    }
}

/// The 64-bit words in these bytes.
fn words(bytes: &[u8]) -> Vec<u64> {
    let words = bytes.as_chunks().0.iter();
    words.map(|word| u64::from_ne_bytes(*word)).collect()
}
