//! Finds and kills the processes that a handler has started. Some of them leave its process group: `timeout(1)`,
//! `setsid(1)`, daemons, and programs that run as another user.
//!
//! While the handler runs, its descendants are found through their parents. When a process exits, its children are
//! reparented to the worker, which [adopts](adopt_orphans) them, and an environment variable shows which handler they
//! belong to. If `sudo` or the process itself removed that variable, the process is attributed to the handler whose
//! pipes it holds, or to the only handler that could have started it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read as _;
use std::os::fd::BorrowedFd;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{LazyLock, Mutex, MutexGuard};
use std::time::Duration;
use std::{fmt, fs, iter};

use nix::unistd::getpgid;
use rustix::fs::fstat;
use rustix::io::Errno;
use rustix::process::{Signal, WaitId, WaitIdOptions, getpid, set_child_subreaper, test_kill_process, waitid};

use super::about::program_name;
use super::cgroup::{self, KilledGroup};
use super::clock;
use super::clock::pause;
use super::confinement::is_confined;
use super::process::{Signalled, Stat, is_running, number, signal_process, start_ticks};
use crate::sync;

/// The variable that marks all processes of a handler.
const OWNER: &str = "ZHIT_OWNER";

/// How long to wait for killed processes. Slots do this in their loop (rule A1).
const END_WAIT: Duration = Duration::from_millis(50);

/// How long to wait for a starting program's environment to become readable. This normally takes a millisecond, but
/// longer on a busy machine.
const START_WAIT: Duration = Duration::from_millis(200);

/// A process with this variable set is allowed to outlive its handler, and so is everything that it starts.
pub const KEEP: &str = "ZHIT_KEEP";

/// The name of the process that a cancelled shell timer, such as `(sleep 60; kill $$) &`, leaves behind. It writes
/// nothing, so nobody needs to wait for it.
pub const TIMER: &str = "sleep";

/// The maximum number of attempts to read something that may change during the read.
const TRIES: u32 = 8;

/// The maximum number of processes in one search for descendants, which could fork faster than they are found.
const WALKED_MAX: usize = 1 << 16;

/// Whether every process that this one adopts was started by a handler. PID 1 of a container adopts others too.
static ADOPTS_ONLY_OURS: AtomicBool = AtomicBool::new(false);

/// Set if this process could not become a subreaper. QEMU's user-mode emulation does not allow it.
static CANNOT_ADOPT: AtomicBool = AtomicBool::new(false);

/// Makes this process the subreaper for its descendants, so that orphans become its children instead of those of PID 1.
/// Call this before the first handler starts.
pub fn adopt_orphans() {
    // A shell may have started other processes before it exec'd this program.
    let is_alone = std::process::id() != 1 && adopted().is_some_and(|children| children.is_empty());
    let adopts = set_child_subreaper(Some(getpid())).is_ok();
    ADOPTS_ONLY_OURS.store(adopts && is_alone, Ordering::Relaxed);
    CANNOT_ADOPT.store(!adopts, Ordering::Relaxed);
}

/// Reaps adopted processes that have exited.
pub fn reap_orphans() {
    for pid in adopted().into_iter().flatten() {
        reap(pid, start_ticks(pid).unwrap_or(0));
    }
}

/// Reaps the process with this pid and start time. Does nothing if it is still running or another thread has reaped it.
fn reap(pid: u32, started: u64) {
    // The pid may belong to another handler by now, and that handler's slot needs the exit status.
    if start_ticks(pid).is_none_or(|now| now == started) {
        super::memory::note_end(pid);
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG;
        let _ = number(pid).map(|pid| waitid(WaitId::Pid(pid), options));
    }
}

/// The leaders that this process has adopted from a template. They do not count as orphans.
pub fn copies() -> MutexGuard<'static, BTreeSet<u32>> {
    static COPIES: Mutex<BTreeSet<u32>> = Mutex::new(BTreeSet::new());
    sync::lock(&COPIES)
}

/// The leaders that are bare templates. They start nothing but copies, which carry their mark.
pub fn bare_templates() -> MutexGuard<'static, BTreeSet<u32>> {
    static TEMPLATES: Mutex<BTreeSet<u32>> = Mutex::new(BTreeSet::new());
    sync::lock(&TEMPLATES)
}

/// The adopted processes, except the [`copies`]. The kernel makes them children of the main thread, which starts no
/// processes itself. Returns `None` if this kernel does not list children.
fn adopted() -> Option<BTreeSet<u32>> {
    complete(|| {
        let mut children = listed_in(format!("/proc/self/task/{}/children", std::process::id()))?;
        let copies = copies();
        children.retain(|pid| !copies.contains(pid));
        Some(children)
    })
}

/// The children of all threads of a process; none if it has ended.
fn children_of(pid: u32) -> BTreeSet<u32> {
    let read = || {
        let threads: Vec<_> = fs::read_dir(format!("/proc/{pid}/task")).ok()?.flatten().collect();
        // If a thread exits meanwhile, the oldest thread inherits its children, so read that one last.
        let lists = threads
            .iter()
            .rev()
            .filter_map(|thread| listed_in(thread.path().join("children")));
        Some(lists.flatten().collect())
    };
    complete(read).unwrap_or_default()
}

/// The processes listed in a `children` file.
fn listed_in(path: impl AsRef<Path>) -> Option<BTreeSet<u32>> {
    let mut text = String::new();
    // `take` saves two system calls for the size, which these files do not have.
    File::open(path).ok()?.take(u64::MAX).read_to_string(&mut text).ok()?;
    Some(text.split_ascii_whitespace().flat_map(str::parse).collect())
}

/// Reads a list of children until it is complete. If a child is reaped while the kernel writes the list, the kernel may
/// skip another one (proc(5)). The reaped child is then missing from the next read, so a list is complete if the next
/// one contains all its processes.
fn complete(read: impl Fn() -> Option<BTreeSet<u32>>) -> Option<BTreeSet<u32>> {
    let mut last = read()?;
    let mut all = last.clone();
    for _ in 0..TRIES {
        if last.is_empty() {
            break;
        }
        let next = read()?;
        all.extend(&next);
        if last.is_subset(&next) {
            break;
        }
        last = next;
    }
    Some(all)
}

/// If this process cannot adopt orphans, they go to one of its ancestors or to PID 1. Returns those processes' running
/// children that are not older than this process. Most of them have nothing to do with zhit.
fn adopted_by_others() -> BTreeMap<u32, Stat> {
    if !CANNOT_ADOPT.load(Ordering::Relaxed) {
        return BTreeMap::new();
    }
    let Some(own) = Stat::own() else {
        return BTreeMap::new();
    };
    let mut all: BTreeMap<u32, Stat> = all_processes().collect();
    let ancestors = iter::successors(Some(std::process::id()), |pid| Some(all.remove(pid)?.parent));
    let adopters: Vec<_> = ancestors.chain([1]).filter(|pid| *pid != std::process::id()).collect();
    all.retain(|_, stat| adopters.contains(&stat.parent) && stat.start_ticks >= own.start_ticks && !stat.has_ended());
    all
}

/// Processes that may be orphans of a handler.
fn orphans() -> BTreeSet<u32> {
    let mut orphans = adopted().unwrap_or_else(|| {
        let children = all_processes().filter(|(_, stat)| stat.parent == std::process::id());
        let children = children.map(|(pid, _)| pid);
        children.filter(|pid| !copies().contains(pid)).collect()
    });
    orphans.extend(adopted_by_others().into_keys());
    orphans
}

/// The process group of a process, even if `/proc` hides it; `None`: it has ended, or its group is outside this
/// container.
pub(super) fn group_of(pid: u32) -> Option<u32> {
    // The rustix equivalent panics in the second case.
    let group = getpgid(Some(nix::unistd::Pid::from_raw(i32::try_from(pid).ok()?))).ok()?;
    u32::try_from(group.as_raw()).ok().filter(|group| *group > 0)
}

/// All processes that `/proc` shows.
pub fn all_processes() -> impl Iterator<Item = (u32, Stat)> {
    let entries = fs::read_dir("/proc").into_iter().flatten().filter_map(Result::ok);
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.filter_map(|pid| Some((pid, Stat::of(pid)?)))
}

/// The result of a search for a leader's descendants.
struct Descendants {
    /// The running descendants that must be killed with the leader, each with its pid.
    found: Vec<(u32, Stat)>,
    /// Whether some other process in the leader's group is allowed to outlive it.
    keeps_some: bool,
}

fn descendants(leader: u32) -> Descendants {
    static LISTS_CHILDREN: LazyLock<bool> = LazyLock::new(|| adopted().is_some());
    if *LISTS_CHILDREN {
        return walk(leader, children_of);
    }
    let mut children: BTreeMap<u32, BTreeSet<u32>> = BTreeMap::new();
    for (pid, stat) in all_processes() {
        children.entry(stat.parent).or_default().insert(pid);
    }
    walk(leader, |pid| children.remove(&pid).unwrap_or_default())
}

/// Finds the [`descendants`] with a function that lists the children of a process.
fn walk(leader: u32, mut children_of: impl FnMut(u32) -> BTreeSet<u32>) -> Descendants {
    let mut found = Vec::new();
    let mut keeps_some = false;
    let mut seen = BTreeSet::from([leader]);
    let mut next = Vec::from_iter(children_of(leader));
    // A process that exits during one round leaves orphans for the next.
    for _ in 0..TRIES {
        let is_new_member = |pid: &u32| !seen.contains(pid) && group_of(*pid) == Some(leader);
        next.extend(orphans().into_iter().filter(is_new_member));
        if next.is_empty() {
            break;
        }
        while let Some(pid) = next.pop()
            && seen.len() < WALKED_MAX
        {
            if !seen.insert(pid) {
                continue;
            }
            let Some(stat) = Stat::of(pid) else {
                continue;
            };
            if outlives_handler(pid) {
                keeps_some |= stat.group == leader;
                continue;
            }
            next.extend(children_of(pid));
            found.push((pid, stat));
        }
    }
    found.retain(|(_, stat)| !stat.has_ended());
    Descendants { found, keeps_some }
}

/// The running descendants of `leader`, except those that are allowed to outlive it.
pub fn started_by(leader: u32) -> Vec<u32> {
    descendants(leader).found.into_iter().map(|(pid, _)| pid).collect()
}

/// Whether a process exists, and has not ended.
pub fn is_alive(pid: u32) -> bool {
    Stat::of(pid).is_some_and(|stat| !stat.has_ended())
}

/// Whether a process is in the group of one of the [`copies`]. Such a process may carry the template's mark.
fn is_of_copy(pid: u32) -> bool {
    let copies = copies();
    !copies.is_empty() && group_of(pid).is_some_and(|group| copies.contains(&group))
}

/// The variables of a process that matter here.
struct FamilyVariables {
    owner: String,
    keep: bool,
}

impl FamilyVariables {
    /// Returns `None` if the process has exited, or if its environment is unreadable because it belongs to another user
    /// or protects its memory (`PR_SET_DUMPABLE`). Programs that overwrite their environment have no marks.
    fn of(pid: u32) -> Option<Self> {
        Some(Self::parse(pid, &read_variables(pid)?))
    }

    /// Like [`of`](Self::of), but if the process is in the middle of an exec, waits briefly for the new environment.
    fn of_started(pid: u32) -> Option<Self> {
        let until = clock::now() + START_WAIT;
        loop {
            let is_late = clock::now() >= until;
            let variables = read_variables(pid)?;
            let has_none = || Stat::of(pid).is_none_or(|stat| stat.is_exiting || stat.has_no_variables);
            if !variables.is_empty() || is_late || has_none() {
                return Some(Self::parse(pid, &variables));
            }
            pause();
        }
    }

    /// Ignores the marks of a sandboxed process, which could forge them. Such a process cannot leave its group anyway.
    fn parse(pid: u32, variables: &[u8]) -> Self {
        let variables = if is_confined(pid) { &[] } else { variables };
        let value = |name: &str| {
            let mut variables = variables.split(|byte| *byte == 0);
            variables.find_map(|variable| variable.strip_prefix(name.as_bytes())?.strip_prefix(b"="))
        };
        Self {
            owner: String::from_utf8_lossy(value(OWNER).unwrap_or_default()).into_owned(),
            keep: value(KEEP).is_some_and(|value| !value.is_empty()),
        }
    }
}

/// The environment of a process; empty if the process execs during the read.
fn read_variables(pid: u32) -> Option<Vec<u8>> {
    let mut file = File::open(format!("/proc/{pid}/environ")).ok()?;
    let mut variables = Vec::new();
    file.read_to_end(&mut variables).ok()?;
    // The open file belongs to one program image. An exec makes it report end of file immediately, even in mid-read.
    let is_whole = file.read_at(&mut [0], 0).ok()? > 0;
    Some(if is_whole { variables } else { Vec::new() })
}

/// Whether any processes remain in the group of a handler that has exited.
pub fn has_orphans_in(group: u32) -> bool {
    orphans()
        .into_iter()
        .any(|pid| pid != group && group_of(pid) == Some(group))
}

/// Finds a running process in the group of a handler that has exited, ignoring processes that are allowed to outlive
/// the handler.
pub fn member_of(group: u32) -> Option<u32> {
    let is_member = |pid| Stat::of(pid).is_some_and(|stat| stat.group == group && !stat.has_ended());
    let mut all = orphans().into_iter();
    all.find(|pid| *pid != group && is_member(*pid) && !outlives_handler(*pid))
}

/// Whether this process is allowed to keep running after its handler exits.
pub fn outlives_handler(pid: u32) -> bool {
    FamilyVariables::of_started(pid).is_some_and(|variables| variables.keep)
}

/// Whether a process was started by one of a worker's handlers and does not outlive it. The worker is identified by its
/// pid and start time.
pub fn belongs_to_worker(pid: u32, worker_pid: u32, worker_started: u64) -> bool {
    let owner = format!("{worker_pid}-{worker_started}-");
    FamilyVariables::of(pid).is_some_and(|variables| variables.owner.starts_with(&owner) && !variables.keep)
}

/// The leaders of all handlers and servers of this process that have not been reaped.
pub fn leaders() -> MutexGuard<'static, BTreeSet<u32>> {
    static LEADERS: Mutex<BTreeSet<u32>> = Mutex::new(BTreeSet::new());
    sync::lock(&LEADERS)
}

/// Whether `leader` is the only possible ancestor of this orphan. That is the case if the orphan is older than all
/// other handlers, and older than all processes that outlive their handlers. The [`bare_templates`] count only if
/// the orphan `has_mark`.
fn is_only_of(leader: u32, orphan: u32, has_mark: bool, orphans: &BTreeSet<u32>) -> bool {
    let Some(started) = start_ticks(orphan) else {
        return false;
    };
    let is_older = |pid: &u32| start_ticks(*pid).is_some_and(|ticks| ticks <= started);
    let may_be_ancestor = |pid: &&u32| is_older(pid) && (has_mark || !bare_templates().contains(pid));
    ADOPTS_ONLY_OURS.load(Ordering::Relaxed)
        && leaders().iter().filter(may_be_ancestor).eq([&leader])
        && !orphans
            .iter()
            .any(|pid| *pid != orphan && is_older(pid) && outlives_handler(*pid))
}

/// Whether the process belongs to another user, so that this one may not signal it.
fn is_protected(pid: u32) -> bool {
    number(pid).is_some_and(|pid| test_kill_process(pid) == Err(Errno::PERM))
}

/// Whether the process has one of these pipes open.
fn holds_one_of(pid: u32, pipes: &[BorrowedFd<'_>]) -> bool {
    let names = pipes
        .iter()
        .filter_map(|pipe| Some(format!("pipe:[{}]", fstat(pipe).ok()?.st_ino)));
    let names: Vec<_> = names.collect();
    let mut files = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    files.any(|file| {
        fs::read_link(file.path()).is_ok_and(|target| names.iter().any(|name| target.as_os_str() == name.as_str()))
    })
}

/// Whether the kernel hides the process's open files, as it does after `sudo`.
fn hides_files(pid: u32) -> bool {
    fs::read_dir(format!("/proc/{pid}/fd")).is_err() && is_alive(pid)
}

/// The processes that one handler has started. This does not include the handler's own process, which leads the group.
#[derive(Clone, Debug)]
pub struct Family {
    /// The value of [`OWNER`].
    mark: String,
    /// The mark of the template, if the leader is a copy. `/proc` shows this mark until a process starts another
    /// program.
    inherited: Option<String>,
    /// Processes that may still be running, by pid and start time, each with the reason if the kernel refused to kill
    /// it.
    found: BTreeMap<(u32, u64), Option<String>>,
}

impl Family {
    /// Marks the process that `command` starts, and through it all of its descendants.
    pub fn mark(command: &mut Command) -> Self {
        static WORKER: LazyLock<(u32, u64)> = LazyLock::new(|| {
            let pid = std::process::id();
            (pid, start_ticks(pid).unwrap_or(0))
        });
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let (worker, started) = *WORKER;
        // All marks have the same length, so that the copy of a bare template can overwrite the one that /proc shows.
        let mark = format!("{worker}-{started}-{:012}", COUNT.fetch_add(1, Ordering::Relaxed));
        // This worker may itself be marked to outlive the handler that started it. Its own handlers must not inherit
        // that mark.
        command.env(OWNER, &mark).env_remove(KEEP);
        Self {
            mark,
            inherited: None,
            found: BTreeMap::new(),
        }
    }

    /// Like [`mark`](Self::mark), for a copy of this family's leader. The copy receives the variables of `command`.
    #[must_use]
    pub fn of_copy(&self, command: &mut Command) -> Self {
        let inherited = Some(self.mark.clone());
        Self {
            inherited,
            ..Self::mark(command)
        }
    }

    /// Signals the processes that `leader` has started, except those that outlive it. Returns `true` if the signal may
    /// be sent to the whole process group of `leader`. In that case the group's members are skipped here, because a
    /// group signal also reaches processes that are just being started.
    #[must_use]
    pub fn signal(&mut self, leader: u32, signal: Signal) -> bool {
        let Descendants { found, keeps_some } = descendants(leader);
        for (pid, stat) in found {
            if stat.group == leader && !keeps_some {
                // Remember the process, because the kernel may refuse to deliver the group signal to it.
                self.found.insert((pid, stat.start_ticks), None);
            } else {
                self.signal_one(pid, stat.start_ticks, signal);
            }
        }
        !keeps_some
    }

    /// The orphaned descendants of `leader`, except those that are allowed to outlive it.
    pub fn orphans(&self, leader: u32) -> impl Iterator<Item = u32> {
        let all = adopted().into_iter().flatten().chain(adopted_by_others().into_keys());
        all.filter(move |pid| {
            let variables = FamilyVariables::of(*pid);
            let is_marked = variables.as_ref().is_some_and(|variables| variables.owner == self.mark);
            let is_its = (is_marked && !is_of_copy(*pid)) || group_of(*pid) == Some(leader);
            is_its && variables.is_none_or(|variables| !variables.keep)
        })
    }

    /// Adds a process that could not be killed.
    pub fn add(&mut self, pid: u32) {
        self.found.insert((pid, start_ticks(pid).unwrap_or(0)), None);
    }

    /// The pids and names of the running processes that [`end`](Self::end) would kill now.
    pub fn leftovers(&mut self, leader: u32, pipes: &[BorrowedFd<'_>]) -> Vec<(u32, String)> {
        self.find_orphans(Some(leader), pipes);
        let runs = |(pid, started): &&(u32, u64)| {
            Stat::of(*pid).is_some_and(|stat| stat.start_ticks == *started && !stat.has_ended() && !stat.is_exiting)
        };
        let running = self.found.keys().filter(runs);
        running.map(|(pid, _)| (*pid, program_name(*pid))).collect()
    }

    /// The pids and names of the processes that [`end`](Self::end) would kill now, and that may still write to one of
    /// these open pipes.
    pub fn writers(&mut self, leader: u32, pipes: &[BorrowedFd<'_>]) -> Vec<(u32, String)> {
        let writers = self.find_writers(leader, pipes);
        // One search misses a child whose parent exits during it.
        if writers.is_empty() {
            self.find_writers(leader, pipes)
        } else {
            writers
        }
    }

    fn find_writers(&mut self, leader: u32, pipes: &[BorrowedFd<'_>]) -> Vec<(u32, String)> {
        let leftovers = self.leftovers(leader, pipes).into_iter().map(|(pid, _)| pid);
        let leftovers = leftovers.filter(|pid| !outlives_handler(*pid));
        let all: BTreeSet<u32> = leftovers
            .flat_map(|pid| iter::once(pid).chain(started_by(pid)))
            .collect();
        let mut holders: Vec<u32> = all.iter().copied().filter(|pid| holds_one_of(*pid, pipes)).collect();
        if holders.is_empty() && !orphans().into_iter().any(|pid| holds_one_of(pid, pipes)) {
            // No visible process explains why a pipe is still open.
            holders.extend(all.into_iter().filter(|pid| hides_files(*pid)));
        }
        let named = holders.into_iter().map(|pid| (pid, program_name(pid)));
        named.filter(|(_, name)| name != TIMER).collect()
    }

    /// Kills the processes that remain after the leader has exited, and waits briefly for them to exit. `pipes` are
    /// this process's ends of the handler's pipes.
    pub fn end(&mut self, leader: u32, pipes: &[BorrowedFd<'_>]) {
        self.end_all(Some(leader), pipes);
    }

    /// Tries again to kill the processes that are left. Returns whether all have ended.
    pub fn end_found(&mut self) -> bool {
        self.found.is_empty() || self.end_all(None, &[])
    }

    /// Whether a remaining process cannot be killed or is blocked in the kernel. Any others just need time to exit.
    pub fn is_stuck(&self) -> bool {
        let waits = |pid| Stat::of(pid).is_some_and(|stat| stat.state == 'D' && !stat.is_exiting);
        self.found
            .iter()
            .any(|((pid, _), refusal)| refusal.is_some() || waits(*pid))
    }

    fn end_all(&mut self, leader: Option<u32>, pipes: &[BorrowedFd<'_>]) -> bool {
        let until = clock::now() + END_WAIT;
        self.find_orphans(leader, pipes);
        while !self.found.is_empty() {
            let count = self.found.len();
            let (killed, group) = self.kill();
            for process in &killed {
                process.ends_within(until.since(clock::now()));
            }
            drop(group);
            self.found.retain(|(pid, started), _| {
                reap(*pid, *started);
                is_running(*pid, *started)
            });
            if killed.is_empty() && self.found.len() == count {
                break;
            }
            // The children of the killed processes are orphans now. If time has run out, the next attempt kills them.
            self.find_orphans(leader, pipes);
            if clock::now() >= until {
                break;
            }
        }
        self.found.is_empty()
    }

    /// Finds adopted processes of this handler.
    fn find_orphans(&mut self, leader: Option<u32>, pipes: &[BorrowedFd<'_>]) {
        let mut orphans = orphans();
        orphans.retain(|pid| Some(*pid) != leader);
        for pid in &orphans {
            let id = (*pid, start_ticks(*pid).unwrap_or(0));
            let is_in_group = || leader.is_some() && group_of(*pid) == leader;
            let is_ours = || match FamilyVariables::of_started(*pid) {
                Some(variables) if variables.keep => false,
                Some(variables) if !variables.owner.is_empty() && Some(&variables.owner) != self.inherited.as_ref() => {
                    (variables.owner == self.mark && !is_of_copy(*pid)) || is_in_group()
                }
                // A process with a hidden environment might be meant to outlive the handler. However, programs that
                // switch users, such as `sudo`, do not pass on the variable that requests this.
                variables => {
                    let is_known = || variables.is_some() || is_protected(*pid);
                    let has_mark = variables.as_ref().is_some_and(|variables| !variables.owner.is_empty());
                    let is_only_ours = |leader| is_known() && is_only_of(leader, *pid, has_mark, &orphans);
                    is_in_group() || holds_one_of(*pid, pipes) || leader.is_some_and(is_only_ours)
                }
            };
            if !self.found.contains_key(&id) && is_ours() {
                self.found.insert(id, None);
            }
        }
    }

    /// Kills all processes found so far, and returns those that will exit. If the kernel refuses a signal, this falls
    /// back to a control group and returns that too.
    fn kill(&mut self) -> (Vec<Signalled>, Option<KilledGroup>) {
        // Check the marks again: a shell forks first and sets the command's variables only afterwards, so a process may
        // have been marked since it was found.
        self.found
            .retain(|(pid, _), _| FamilyVariables::of_started(*pid).is_none_or(|variables| !variables.keep));
        let found: Vec<_> = self.found.keys().copied().collect();
        let signalled = found
            .into_iter()
            .filter_map(|(pid, started)| self.signal_one(pid, started, Signal::KILL));
        let (refused, mut ending): (Vec<_>, Vec<_>) = signalled.partition(|process| process.refusal.is_some());
        if refused.is_empty() {
            return (ending, None);
        }
        let ids: Vec<_> = refused.iter().map(Signalled::id).collect();
        // If we may not use a control group, the processes survive and the `Display` implementation lists them.
        let group = cgroup::kill(&ids).ok();
        if group.is_some() {
            ending.extend(refused);
        }
        (ending, group)
    }

    /// Sends a signal to a process, and remembers the process. `None`: it has ended.
    fn signal_one(&mut self, pid: u32, started: u64, signal: Signal) -> Option<Signalled> {
        let process = signal_process(pid, started, signal)?;
        let refusal = process.refusal.as_ref().map(ToString::to_string);
        self.found.insert((pid, started), refusal);
        Some(process)
    }
}

impl fmt::Display for Family {
    /// Lists the processes that are still running.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, ((pid, _), refusal)) in self.found.iter().enumerate() {
            let separator = if place > 0 { ", " } else { "" };
            write!(f, "{separator}{} (pid {pid}): ", program_name(*pid))?;
            match refusal {
                Some(refusal) => f.write_str(refusal)?,
                None => f.write_str("it has not exited")?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::io::{BufRead as _, BufReader};
    use std::process::Stdio;

    use super::*;

    #[test(wide("real time"))]
    fn a_process_keeps_its_mark_while_it_starts_other_programs() {
        let again = r#"exec /bin/sh -c "$0" "$0""#;
        let mut command = Command::new("/bin/sh");
        let mut process = command.args(["-c", again, again]).env(KEEP, "1").spawn().unwrap();
        let missed = (0..500).filter(|_| !outlives_handler(process.id())).count();
        process.kill().unwrap();
        process.wait().unwrap();
        assert_eq!(missed, 0);
    }

    #[test]
    fn a_search_finds_grandchildren_and_asks_about_no_other_process() {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", "exec 4<&0; (cat <&4 & echo $!; wait) & wait"]);
        let mut shell = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut line = String::new();
        BufReader::new(shell.stdout.take().unwrap())
            .read_line(&mut line)
            .unwrap();
        let cat: u32 = line.trim().parse().unwrap();
        let (parent, mut asked) = (Stat::of(cat).unwrap().parent, Vec::new());
        walk(shell.id(), |pid| {
            asked.push(pid);
            children_of(pid)
        });
        assert_eq!(asked, [shell.id(), parent, cat]);
        assert_eq!(started_by(shell.id()), [parent, cat]);
        // This test does not run on the main thread.
        assert!(children_of(std::process::id()).contains(&shell.id()));
        shell.wait().unwrap();
    }

    #[test]
    fn a_list_of_children_is_complete_if_the_next_one_has_them_all() {
        let read = |lists: &[&[u32]]| {
            let count = Cell::new(0);
            let all = complete(|| Some(lists[count.replace(count.get() + 1)].iter().copied().collect()));
            (all.unwrap().into_iter().collect::<Vec<_>>(), count.get())
        };
        assert_eq!(read(&[&[]]), (vec![], 1));
        assert_eq!(read(&[&[1, 2], &[1, 2, 3]]), (vec![1, 2, 3], 2));
        // Process 1 was reaped after the kernel listed it, so process 2 was skipped.
        assert_eq!(read(&[&[1, 3], &[2, 3], &[2, 3]]), (vec![1, 2, 3], 3));
        assert_eq!(complete(|| None), None);
    }
}
