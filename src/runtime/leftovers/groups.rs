//! Kills processes started by the handlers of dead workers (rule O9). Most are in process groups listed in the workers'
//! state files. Those that left their groups are identified by their environment.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use rustix::process::Signal;
use tracing::{info, warn};
use zhit_core::state::WorkerState;
use zhit_core::text::human::count;

use super::life_of_worker;
use crate::os::family::{all_processes, belongs_to_worker, outlives_handler};
use crate::os::{Life, Signalled, Stat, clock, is_running, signal_process};
use crate::runtime::state::WorkerFile;
use crate::runtime::{HostLock, Role, RuntimeDir, Workers};

/// The maximum number of scans for a group's processes. Each scan catches processes forked during the previous one.
const SCANS_MAX: u32 = 8;

/// How long to wait for the processes killed by one scan to exit.
const END_WAIT: Duration = Duration::from_millis(500);

/// Kills what the handlers of this container's dead workers have left running. A worker calls this before it registers,
/// because a broker in another container cannot see those processes.
pub fn kill_handlers_of_ended_workers(dir: &RuntimeDir) {
    // A second round would hit what the kept daemons have started since the broker's, which may include this worker.
    if has_broker_in_this_container(dir) {
        return;
    }
    // If the directory cannot be read, registering reports that.
    let members = Workers::with_file(dir).unwrap_or_default().into_iter();
    let ended = members.filter(|member| life_of_worker(dir, *member) == Life::Ended);
    let ended: Vec<_> = ended.filter_map(|member| WorkerFile::read(dir, member)).collect();
    kill_handlers_of(&ended);
}

fn has_broker_in_this_container(dir: &RuntimeDir) -> bool {
    let namespace_of = |pid: u32| fs::read_link(format!("/proc/{pid}/ns/pid")).ok();
    let lock = HostLock::find(dir).ok().flatten();
    let broker = lock.and_then(|lock| lock.process_with(Role::BROKER).ok().flatten());
    let theirs = broker.and_then(namespace_of);
    theirs.is_some() && theirs == namespace_of(std::process::id())
}

/// Kills the remaining processes of these dead workers' handlers, and waits until they are gone.
pub fn kill_handlers_of<'a>(dead: impl IntoIterator<Item = &'a WorkerState>) {
    let killed = kill_groups(dead);
    if killed > 0 {
        let killed = count(killed as u64, "process");
        info!("killed {killed} that dead workers had started");
    }
}

/// Kills the process groups listed in the state files of dead workers, and returns the number of killed processes.
/// There may be hundreds of groups, so they share each scan of `/proc`.
///
/// The kernel does not reuse a group id while any process in the group is alive. So if the process with that id has a
/// different start time from the group's leader, the id belongs to another group, which must not be killed. If there is
/// no such process, the session distinguishes the group from a later one with the same id.
fn kill_groups<'a>(dead: impl IntoIterator<Item = &'a WorkerState>) -> usize {
    let dead: Vec<_> = dead.into_iter().filter(|worker| has_groups(worker)).collect();
    if dead.is_empty() {
        return 0;
    }
    // A worker that gave up its entry may still be running under a new one (rule L22). Its current handlers carry the
    // same environment variables as the old ones, so only workers that really exited are matched by environment.
    let mut exited = dead.clone();
    exited.retain(|worker| !(worker.left && is_running(worker.pid, worker.start_ticks)));
    let mut groups: BTreeSet<Group> = dead.into_iter().flat_map(groups_of).collect();
    groups.retain(|group| Stat::of(group.number).is_none_or(|leader| leader.start_ticks == group.leader_started));
    let mut killed = BTreeSet::new();
    let mut running = Vec::new();
    // A process that is forked while its parent is killed is found by the next scan.
    for _ in 0..SCANS_MAX {
        let ending = scan_and_kill(&groups, &exited);
        // Rule O9: a client's retry must not overlap with the old handler. The wait is limited, because a process stuck
        // in the kernel must not block the cleanup.
        let until = clock::now() + END_WAIT;
        running.clear();
        for process in &ending {
            killed.insert(process.pid());
            if !process.ends_within(until.since(clock::now())) {
                running.push(process.pid());
            }
        }
        if ending.is_empty() {
            break;
        }
    }
    if !running.is_empty() {
        warn!("processes {running:?}, started by handlers of dead workers, are still running after SIGKILL");
    }
    killed.len()
}

/// Scans `/proc` once, and kills the processes that belong to these groups or to the handlers of the `exited` workers.
fn scan_and_kill(groups: &BTreeSet<Group>, exited: &[&WorkerState]) -> Vec<Signalled> {
    let mut signalled = Vec::new();
    for (pid, stat) in all_processes() {
        if stat.has_ended() || pid == std::process::id() {
            continue;
        }
        let must_end = if is_in(groups, pid) {
            !outlives_handler(pid)
        } else {
            exited
                .iter()
                .any(|worker| belongs_to_worker(pid, worker.pid, worker.start_ticks))
        };
        if must_end && let Some(process) = kill(pid, stat.start_ticks) {
            signalled.push(process);
        }
    }
    signalled
}

fn groups_of(worker: &WorkerState) -> impl Iterator<Item = Group> {
    let groups = worker.slots.iter().filter_map(|slot| slot.group);
    let groups = groups.chain(worker.groups.iter().copied());
    groups.map(|(number, leader_started)| Group {
        number,
        session: worker.session,
        leader_started,
    })
}

/// Whether a dead worker's state file lists any process groups. If so, their processes may still be running.
pub fn has_groups(dead: &WorkerState) -> bool {
    groups_of(dead).next().is_some()
}

/// The process group of a handler.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Group {
    number: u32,
    session: u32,
    leader_started: u64,
}

/// Whether the process belongs to one of these groups, and is not older than its leader.
fn is_in(groups: &BTreeSet<Group>, pid: u32) -> bool {
    Stat::of(pid).is_some_and(|stat| {
        let of = |leader_started| Group {
            number: stat.group,
            session: stat.session,
            leader_started,
        };
        !stat.has_ended() && groups.range(of(0)..=of(stat.start_ticks)).next().is_some()
    })
}

/// Kills the process with this pid and start time, and returns it so that the caller can wait for it to exit.
fn kill(pid: u32, started: u64) -> Option<Signalled> {
    let process = signal_process(pid, started, Signal::KILL)?;
    if let Some(error) = &process.refusal {
        warn!("cannot kill process {pid}, started by a dead worker's handler: {error}; kill it yourself");
        return None;
    }
    Some(process)
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::os::unix::process::CommandExt as _;
    use std::process::{Child, Command, Stdio};

    use rustix::process::Pid;
    use zhit_core::state::SlotState;

    use super::*;

    fn dead(group: u32, started: u64) -> WorkerState {
        let group = Some((group, started));
        WorkerState {
            session: session(),
            slots: vec![SlotState { last: None, group }],
            ..WorkerState::default()
        }
    }

    fn session() -> u32 {
        Stat::of(std::process::id()).unwrap().session
    }

    fn pipeline(script: &str) -> Child {
        let mut shell = Command::new("sh");
        shell.args(["-c", script]).stdout(Stdio::piped()).process_group(0);
        shell.spawn().unwrap()
    }

    /// Waits until the group has `count` living processes.
    fn wait_for(group: u32, started: u64, count: usize) {
        let until = clock::now() + Duration::from_secs(20);
        let groups = groups_of(&dead(group, started)).collect();
        while all_processes().filter(|(pid, _)| is_in(&groups, *pid)).count() != count {
            assert!(clock::now() < until, "not {count} processes in group {group}");
            std::thread::yield_now();
        }
    }

    #[test]
    fn an_entry_that_a_worker_has_left_does_not_own_its_later_handlers() {
        let (pid, start_ticks) = (std::process::id(), Stat::own().unwrap().start_ticks);
        let mut handler = pipeline(&format!(
            "ZHIT_OWNER={pid}-{start_ticks}-0 exec sh -c 'echo; sleep 1000; :'"
        ));
        handler.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
        assert!(belongs_to_worker(handler.id(), pid, start_ticks));
        let earlier = WorkerState {
            pid,
            start_ticks,
            left: true,
            ..dead(handler.id(), 0)
        };
        assert_eq!(kill_groups([&earlier]), 0);
        kill_groups([&dead(handler.id(), Stat::of(handler.id()).unwrap().start_ticks)]);
        handler.wait().unwrap();
    }

    #[test]
    fn all_processes_of_a_pipeline_are_killed_and_no_others() {
        let mut ours = pipeline("sleep 1000 | sleep 1000; :");
        let mut others = pipeline("exec sleep 1000");
        let (group, other) = (ours.id(), others.id());
        let started = Stat::of(group).unwrap().start_ticks;
        wait_for(group, started, 3);
        assert_eq!(
            kill_groups([&dead(group, started + 1)]),
            0,
            "another group has this number"
        );
        assert_eq!(kill_groups([&dead(group, started)]), 3);
        wait_for(group, started, 0);
        assert!(others.try_wait().unwrap().is_none());
        ours.wait().unwrap();
        assert_eq!(kill_groups([&dead(other, 0)]), 0);
        others.kill().unwrap();
        others.wait().unwrap();
    }

    #[test]
    fn a_group_without_its_leader_is_killed() {
        let mut leader = pipeline("sleep 1000 & exec sleep 1000");
        let group = leader.id();
        let started = Stat::of(group).unwrap().start_ticks;
        wait_for(group, started, 2);
        leader.kill().unwrap();
        leader.wait().unwrap();
        let another = WorkerState {
            session: session() + 1,
            ..dead(group, started)
        };
        assert_eq!(kill_groups([&another]), 0, "a later group with the same number");
        assert_eq!(kill_groups([&dead(group, started)]), 1);
        wait_for(group, started, 0);
    }

    #[test]
    fn a_process_that_outlives_its_handler_is_not_killed_with_the_group() {
        let mut leader = pipeline("ZHIT_KEEP=1 sh -c 'echo; exec sleep 1000' & exec sleep 1000");
        let group = leader.id();
        let started = Stat::of(group).unwrap().start_ticks;
        // The process writes a line when it has its own environment.
        leader.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
        assert_eq!(kill_groups([&dead(group, started)]), 1);
        wait_for(group, started, 1);
        leader.wait().unwrap();
        rustix::process::kill_process_group(Pid::from_raw(group.cast_signed()).unwrap(), Signal::KILL).unwrap();
    }
}
