//! Reads the memory of processes from `/proc`.

use std::fs;

/// Most processes that count for one total, and most threads of each one whose children count. A measurement must be quick.
const PROCESSES_MAX: usize = 256;
const THREADS_MAX: usize = 64;

/// The resident bytes of some processes and of their descendants. Pages that they share count for each one.
pub fn resident_bytes(mut pending: Vec<u32>) -> u64 {
    let mut pages = 0;
    for _ in 0..PROCESSES_MAX {
        let Some(pid) = pending.pop() else { break };
        let sizes = fs::read_to_string(format!("/proc/{pid}/statm")).unwrap_or_default();
        pages += sizes
            .split(' ')
            .nth(1)
            .and_then(|pages| pages.parse().ok())
            .unwrap_or(0);
        let threads = fs::read_dir(format!("/proc/{pid}/task"))
            .into_iter()
            .flatten()
            .flatten();
        for thread in threads.take(THREADS_MAX) {
            let children = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
            pending.extend(children.split(' ').filter_map(|child| child.parse::<u32>().ok()));
        }
    }
    pages * rustix::param::page_size() as u64
}

/// Whether the kernel is writing the core file of this process. SIGKILL would cut it off.
pub fn is_dumping_core(pid: u32) -> bool {
    let status = fs::read(format!("/proc/{pid}/status")).unwrap_or_default();
    String::from_utf8_lossy(&status).contains("\nCoreDumping:\t1")
}
