//! Measures the total memory that a set of processes has allocated. Mapped files do not count, and shared pages count
//! once.
//!
//! The kernel's counters are cheap to read, but count a shared page once per fork. Reading the exact size takes about
//! 10 ms per GiB, so a [`Meter`] does that only when the counters show that the limit may be exceeded.
//!
//! This module also tracks the [`peak`] of all these processes. It uses the kernel's high-water marks, because sampling
//! misses short peaks.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use nix::libc;

use super::about::{is_dumping_core, with_descendants};
use super::family::outlives_handler;
use super::process::Stat;

/// A measurement covers at most this many processes. A similar limit applies to the number of threads per process whose
/// children are followed.
const PROCESSES_MAX: usize = 4096;
const THREADS_MAX: usize = 1024;

/// How many measurements may reuse one process list. The list can miss a process whose fork had not finished.
const TREE_USES_MAX: u32 = 16;

static KEEPS_PEAK: AtomicBool = AtomicBool::new(false);
static PEAK_BYTES: AtomicU64 = AtomicU64::new(0);

/// Enables [`note_end`].
pub fn keep_peak() {
    KEEPS_PEAK.store(true, Ordering::Relaxed);
}

/// The peak resident bytes of any measured family or exited child; 0 if unknown.
pub fn peak() -> u64 {
    PEAK_BYTES.load(Ordering::Relaxed)
}

/// Records that a process or family reached this many bytes.
pub fn note_peak(bytes: u64) {
    PEAK_BYTES.fetch_max(bytes, Ordering::Relaxed);
}

/// Records the peak of an exited child and of the largest descendant that it waited for. Call this before reaping the
/// child.
#[expect(unsafe_code, reason = "no crate passes the fifth argument of waitid(2)")]
pub fn note_end(pid: u32) {
    if !KEEPS_PEAK.load(Ordering::Relaxed) {
        return;
    }
    let options = libc::WEXITED | libc::WNOHANG | libc::WNOWAIT;
    // SAFETY: zeros are a valid `rusage`, and the call writes only into it. Linux allows a null pointer instead of a
    // `siginfo_t`.
    let usage = unsafe {
        let mut usage: libc::rusage = std::mem::zeroed();
        libc::syscall(libc::SYS_waitid, libc::P_PID, pid, 0_usize, options, &raw mut usage);
        usage
    };
    note_peak(u64::try_from(usage.ru_maxrss).unwrap_or(0) * 1024);
}

/// The counters of a process.
#[derive(Clone, Copy, Debug, Default)]
struct Counters {
    /// The total of anonymous, shared and swapped bytes. This is an upper bound on what the process has allocated.
    bytes: u64,
    /// Like `bytes`, but without shared memory, which may be a mapped file.
    anonymous_bytes: u64,
    file_bytes: u64,
    /// Peak resident bytes since the last `exec`, plus swapped bytes.
    peak_bytes: u64,
}

impl Counters {
    fn of(pid: u32) -> Option<Self> {
        let status = read(pid, "status");
        let swapped_bytes = bytes_of(&status, "VmSwap").unwrap_or(0);
        let anonymous_bytes = bytes_of(&status, "RssAnon")? + swapped_bytes;
        Some(Self {
            bytes: anonymous_bytes + bytes_of(&status, "RssShmem")?,
            anonymous_bytes,
            file_bytes: bytes_of(&status, "RssFile")?,
            peak_bytes: bytes_of(&status, "VmHWM").unwrap_or(0) + swapped_bytes,
        })
    }

    /// Whether these counters and the parent's appear to describe one address space, as they do between `vfork` and
    /// `exec`. In that state even the exact sizes count each page twice. A real fork differs from its parent because it
    /// starts without file-backed pages.
    const fn is_same_memory(self, parent: Self) -> bool {
        self.file_bytes == parent.file_bytes && self.bytes.abs_diff(parent.bytes) <= parent.bytes / 16
    }
}

/// Whether two processes share an address space; `None` if the kernel does not say, as in many containers.
#[expect(unsafe_code, reason = "no crate has kcmp(2)")]
fn has_memory_of(pid: u32, parent: u32) -> Option<bool> {
    const KCMP_VM: libc::c_int = 1;
    // SAFETY: the call takes only numbers.
    let order = unsafe { libc::syscall(libc::SYS_kcmp, pid, parent, KCMP_VM, 0_usize, 0_usize) };
    (order >= 0).then_some(order == 0)
}

/// The result of a measurement.
#[derive(Debug)]
pub enum Usage {
    /// The processes use at most this many bytes, which is within the limit.
    Within(u64),
    /// These processes use this many bytes, which exceeds the limit. They are listed by pid and start time, parents
    /// first.
    Exceeded(u64, Vec<(u32, u64)>),
}

/// The bytes and the page faults of each process.
type Marks = BTreeMap<u32, (u64, u64)>;

/// Measures one family of processes repeatedly.
#[derive(Debug, Default)]
pub struct Meter {
    /// The last exact measurement, and the counters that were read just before it.
    last: Option<(u64, Marks)>,
    tree: Tree,
    /// Whether the family belongs to a template. If so, its other processes are new copies, which share the template's
    /// memory and soon leave the family.
    pub is_template: bool,
}

/// The processes of a family, each with its parent. Finding them reads a file for each thread.
#[derive(Debug, Default)]
struct Tree {
    processes: Vec<(u32, u32)>,
    /// The roots and the system's newest pid just before the search.
    found_for: (Vec<u32>, Option<u32>),
    uses_left: u32,
}

impl Tree {
    /// Returns the processes. The cached list is reused only if no process has started since the last search.
    fn current(&mut self, roots: &[u32]) -> &[(u32, u32)] {
        let load = fs::read_to_string("/proc/loadavg").unwrap_or_default();
        let now = (
            roots.to_vec(),
            load.split_whitespace().nth(4).and_then(|pid| pid.parse().ok()),
        );
        if self.uses_left == 0 || now.1.is_none() || now != self.found_for {
            self.processes = with_descendants(roots.to_vec(), PROCESSES_MAX, THREADS_MAX);
            self.found_for = now;
            self.uses_left = TREE_USES_MAX;
        }
        self.uses_left -= 1;
        &self.processes
    }
}

impl Meter {
    /// Measures these processes and their descendants. Leaves out processes that outlive their handler.
    pub fn measure(&mut self, roots: &[u32], limit: u64) -> Usage {
        let mut usage = self.measure_once(roots, limit);
        // If a fork exits during a measurement, its share of the pages may be counted a second time for the remaining
        // processes.
        if matches!(&usage, Usage::Exceeded(_, processes) if processes.len() > 1) {
            self.tree.uses_left = 0;
            usage = self.measure_once(roots, limit);
        }
        usage
    }

    fn measure_once(&mut self, roots: &[u32], limit: u64) -> Usage {
        let tree = self.tree.current(roots).to_vec();
        let mut all: BTreeMap<u32, Counters> = BTreeMap::new();
        for (pid, parent) in &tree {
            // Check for a shared address space before reading the counters. Otherwise an exec between the two steps
            // would cause the parent's memory to be counted twice.
            let parent_counters = all.get(parent).copied();
            let kernel_says_shared = match parent_counters {
                Some(_) => has_memory_of(*pid, *parent),
                None => None,
            };
            let Some(counters) = Counters::of(*pid) else { continue };
            let is_shared = match (kernel_says_shared, parent_counters) {
                (Some(is_shared), _) => is_shared,
                (None, Some(parent_counters)) => counters.is_same_memory(parent_counters),
                (None, None) => false,
            };
            if !is_shared {
                all.insert(*pid, counters);
            }
        }
        let peaks = all.values().map(|counters| counters.peak_bytes);
        if self.is_template {
            peaks.for_each(note_peak);
        } else {
            // The limit applies to the whole family, and the processes may have peaked at the same time.
            note_peak(peaks.sum());
        }
        let sum = all.values().map(|counters| counters.bytes).sum();
        if sum <= limit {
            self.last = None;
            return Usage::Within(sum);
        }
        let mut start_ticks = BTreeMap::new();
        let mut current = BTreeMap::new();
        for (pid, counters) in &all {
            if let Some(stat) = Stat::of(*pid) {
                start_ticks.insert(*pid, stat.start_ticks);
                current.insert(*pid, (counters.bytes, stat.faults));
            }
        }
        if let Some(most) = self.most_since_last(&current)
            && most <= limit
        {
            return Usage::Within(most);
        }
        let mut kept = BTreeSet::new();
        let mut processes = Vec::new();
        for (pid, parent) in &tree {
            if kept.contains(parent) || outlives_handler(*pid) {
                kept.insert(*pid);
            } else if let Some(started) = start_ticks.get(pid) {
                processes.push((*pid, *started));
            }
        }
        let bytes = exact_sum(processes.iter().map(|(pid, _)| *pid));
        self.last = Some((bytes, current));
        // SIGKILL would truncate the core file, and a process that is dumping core no longer grows.
        if bytes <= limit || processes.iter().any(|(pid, _)| is_dumping_core(*pid)) {
            return Usage::Within(bytes.min(limit));
        }
        Usage::Exceeded(bytes, processes)
    }

    /// An upper bound on the size, based on the last exact one. A write to a shared page changes no counter, but causes
    /// a page fault.
    fn most_since_last(&self, now: &Marks) -> Option<u64> {
        let (exact, before) = self.last.as_ref()?;
        let growth = now.iter().map(|(pid, (bytes, faults))| {
            let (bytes_before, faults_before) = before.get(pid).copied().unwrap_or_default();
            bytes.saturating_sub(bytes_before) + faults.abs_diff(faults_before) * rustix::param::page_size() as u64
        });
        Some(exact + growth.sum::<u64>())
    }
}

/// Some processes hide their exact size (`PR_SET_DUMPABLE`). They may share all their pages, so only the largest one
/// counts.
fn exact_sum(pids: impl Iterator<Item = u32>) -> u64 {
    let (mut sum, mut hidden) = (0, 0);
    for pid in pids {
        match exact_share(pid) {
            Some(bytes) => sum += bytes,
            None => hidden = hidden.max(Counters::of(pid).unwrap_or_default().anonymous_bytes),
        }
    }
    sum + hidden
}

/// A process's proportional share of the pages that it has allocated and not released with `MADV_FREE`.
fn exact_share(pid: u32) -> Option<u64> {
    let totals = read(pid, "smaps_rollup");
    let of = |name| bytes_of(&totals, name);
    let anonymous = of("Pss_Anon")?.saturating_sub(of("LazyFree")?) + of("SwapPss")?;
    Some(match of("Pss_Shmem")? {
        // So little shared memory does not justify a second walk through all pages.
        small @ ..0x10_0000 => anonymous + small,
        // Mapped files in a tmpfs are shared memory, too.
        shared => anonymous + shared.min(without_files(&read(pid, "smaps"))),
    })
}

/// A process's proportional share of its shared mappings that have no name in a file system.
fn without_files(smaps: &str) -> u64 {
    let mut counts = false;
    let mut sum = 0;
    for line in smaps.lines() {
        if line.starts_with(|first: char| first.is_ascii_uppercase()) {
            if counts {
                sum += bytes_of(line, "Pss").unwrap_or(0);
            }
        } else {
            counts = line.ends_with(" (deleted)") || line.contains(" [anon_shmem:");
        }
    }
    sum
}

/// Reads one of a process's `/proc` files; empty if the process has exited or hides the file. Names in it can contain
/// arbitrary bytes.
fn read(pid: u32, file: &str) -> String {
    if let Some(text) = read_of_thread(pid, pid, file) {
        return text;
    }
    // After the main thread has exited, only the other threads show sizes.
    let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else {
        return String::new();
    };
    let ids = threads
        .flatten()
        .filter_map(|thread| thread.file_name().to_str()?.parse().ok());
    for id in ids.take(THREADS_MAX) {
        if let Some(text) = read_of_thread(pid, id, file) {
            return text;
        }
    }
    String::new()
}

/// Reads one of a thread's `/proc` files. Returns `None` unless it shows sizes.
fn read_of_thread(pid: u32, thread: u32, file: &str) -> Option<String> {
    let bytes = fs::read(format!("/proc/{pid}/task/{thread}/{file}")).ok()?;
    let text = String::from_utf8_lossy(&bytes).into_owned();
    text.contains(" kB\n").then_some(text)
}

/// The value of a line such as `RssAnon: 12 kB`.
fn bytes_of(text: &str, name: &str) -> Option<u64> {
    let value = super::status::field(text, name)?;
    Some(value.strip_suffix("kB")?.trim().parse::<u64>().ok()? * 1024)
}

/// Whether this kernel reports everything that a [`Meter`] needs.
pub fn can_measure() -> bool {
    let pid = std::process::id();
    Counters::of(pid).is_some() && fs::metadata(format!("/proc/{pid}/task/{pid}/children")).is_ok()
}

/// Whether this kernel reports each process's share of its pages, as Linux does from 5.3 on. Otherwise only the largest
/// process counts.
pub fn can_add_up() -> bool {
    bytes_of(&read(std::process::id(), "smaps_rollup"), "Pss_Anon").is_some()
}

/// The memory of this machine, or the limit of this process's control group if that is lower.
pub fn available_bytes() -> Option<u64> {
    let total = bytes_of(&fs::read_to_string("/proc/meminfo").ok()?, "MemTotal")?;
    Some(total.min(super::cgroup::memory_max().unwrap_or(u64::MAX)))
}
