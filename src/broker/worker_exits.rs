//! Watches the processes of this host's workers and reports when they exit.
//!
//! A process cannot be watched if it runs in another container or no descriptor is free. The broker then polls the
//! worker's locks to see whether it is alive.

use std::collections::{HashMap, HashSet};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::event::{Timespec, epoll};
use rustix::io::Errno;
use zhit_core::protocol::WorkerInstance;

use crate::os::{Life, WatchedProcess};
use crate::runtime::state::WorkerFile;
use crate::runtime::{RuntimeDir, life_of_worker};

/// The maximum number of exits that one call of [`WorkerExits::ended`] returns. The next poll reports the rest.
const ENDS_PER_CALL_MAX: usize = 256;

/// The watched processes. Each is held open from the moment it registers, so that a later process with the same pid is
/// not mistaken for it.
///
/// They share one epoll set, so the loop polls a single descriptor however many workers there are.
pub(super) struct WorkerExits {
    epoll: OwnedFd,
    watched: HashMap<WorkerInstance, Watched>,
    /// Maps event numbers to workers.
    members: HashMap<u64, WorkerInstance>,
    /// Living workers whose processes cannot be watched.
    unseen: HashSet<WorkerInstance>,
    last_number: u64,
}

struct Watched {
    process: WatchedProcess,
    number: u64,
}

impl WorkerExits {
    pub(super) fn new() -> rustix::io::Result<Self> {
        Ok(Self {
            epoll: epoll::create(epoll::CreateFlags::CLOEXEC)?,
            watched: HashMap::new(),
            members: HashMap::new(),
            unseen: HashSet::new(),
            last_number: 0,
        })
    }

    pub(super) fn has(&self, member: WorkerInstance) -> bool {
        self.watched.contains_key(&member) || self.unseen.contains(&member)
    }

    /// Watches the worker process with this pid and start time. Returns `Unknown` if only its locks can be watched.
    pub(super) fn add(&mut self, dir: &RuntimeDir, member: WorkerInstance, pid: u32, start_ticks: u64) -> Life {
        let is_elsewhere = || {
            let file = WorkerFile::open(dir, member).ok().flatten();
            file.is_some_and(|file| !file.is_in_this_container())
        };
        let watched = if is_elsewhere() {
            Err(io::Error::other("it runs in another container"))
        } else {
            WatchedProcess::open_started(pid, start_ticks).and_then(|process| self.add_process(member, process))
        };
        match watched {
            Ok(()) => Life::Runs,
            Err(error) if error.raw_os_error() == Some(Errno::SRCH.raw_os_error()) => Life::Ended,
            Err(_) if life_of_worker(dir, member) == Life::Ended => Life::Ended,
            Err(error) => {
                self.unseen.insert(member);
                Life::Unknown(error.to_string())
            }
        }
    }

    fn add_process(&mut self, member: WorkerInstance, process: WatchedProcess) -> io::Result<()> {
        self.last_number += 1;
        let number = self.last_number;
        let data = epoll::EventData::new_u64(number);
        epoll::add(&self.epoll, &process, data, epoll::EventFlags::IN)?;
        self.watched.insert(member, Watched { process, number });
        self.members.insert(number, member);
        Ok(())
    }

    /// Returns the workers that have exited, judging by their locks.
    pub(super) fn check_locks(&self, dir: &RuntimeDir) -> Vec<WorkerInstance> {
        let unseen = self.unseen.iter().copied();
        unseen
            .filter(|member| life_of_worker(dir, *member) == Life::Ended)
            .collect()
    }

    pub(super) fn remove(&mut self, member: WorkerInstance) {
        self.unseen.remove(&member);
        if let Some(Watched { process, number }) = self.watched.remove(&member) {
            self.members.remove(&number);
            // Closing the descriptor is not enough if a child process has inherited it.
            let _ = epoll::delete(&self.epoll, &process);
        }
    }

    /// Returns the workers that have exited, and stops watching them because their descriptors would stay readable.
    /// Each is reported once.
    pub(super) fn ended(&mut self) -> Vec<WorkerInstance> {
        let mut events: Vec<epoll::Event> = Vec::with_capacity(ENDS_PER_CALL_MAX);
        let at_once = Timespec { tv_sec: 0, tv_nsec: 0 };
        // If a signal interrupts this call, the next poll reports the same exits.
        let _ = epoll::wait(&self.epoll, rustix::buffer::spare_capacity(&mut events), Some(&at_once));
        let numbers = events.iter().map(|event| event.data.u64());
        let ended: Vec<WorkerInstance> = numbers
            .filter_map(|number| self.members.get(&number).copied())
            .collect();
        for member in &ended {
            self.remove(*member);
        }
        ended
    }
}

impl AsFd for WorkerExits {
    /// Becomes readable when a watched process exits.
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.epoll.as_fd()
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::process::{Child, Command, Stdio};

    use rustix::event::{PollFd, PollFlags, Timespec, poll};
    use zhit_core::protocol::ids::{Incarnation, WorkerId};

    use super::*;
    use crate::os::start_ticks;
    use crate::runtime::Presence;
    use crate::runtime::tests::{opened, worker_info};

    const WORKER: WorkerInstance = WorkerInstance::new(WorkerId(1), Incarnation(7));

    /// A process that lives until its stdin is closed.
    fn process() -> (Child, u64) {
        let child = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
        let started = start_ticks(child.id()).unwrap();
        (child, started)
    }

    /// A worker whose process cannot be opened here. The test itself acts as the worker and holds its locks.
    #[test]
    fn a_worker_that_cannot_be_seen_lives_until_its_locks_are_free() {
        let (_base, dir) = opened();
        let worker = Presence::enter(&dir, &worker_info()).unwrap();
        let member = worker.member();
        let mut exits = WorkerExits::new().unwrap();
        worker.file().move_to_another_container();
        assert_matches!(exits.add(&dir, member, 1, 0), Life::Unknown(_));
        assert!(exits.has(member) && exits.check_locks(&dir).is_empty());
        // Another worker with the same number does not count.
        drop(worker);
        let next = Presence::enter(&dir, &worker_info()).unwrap();
        assert_eq!(next.member().worker, member.worker);
        assert_eq!(exits.check_locks(&dir), [member]);
        exits.remove(member);
        assert!(!exits.has(member));
    }

    fn is_readable(exits: &WorkerExits, seconds: i64) -> bool {
        let longest = Timespec {
            tv_sec: seconds,
            tv_nsec: 0,
        };
        poll(&mut [PollFd::new(exits, PollFlags::IN)], Some(&longest)).unwrap() > 0
    }

    #[test]
    fn the_end_of_a_process_is_reported_once() {
        let (_base, dir) = opened();
        let mut exits = WorkerExits::new().unwrap();
        let (mut child, started) = process();
        assert_eq!(exits.add(&dir, WORKER, child.id(), started), Life::Runs);
        assert!(exits.has(WORKER) && !is_readable(&exits, 0));
        child.kill().unwrap();
        assert!(is_readable(&exits, 20));
        assert_eq!(exits.ended(), [WORKER]);
        assert!(!is_readable(&exits, 0), "otherwise the loop never sleeps again");
        child.wait().unwrap();
    }

    #[test]
    fn a_later_process_of_the_same_number_is_not_watched() {
        let (_base, dir) = opened();
        let mut exits = WorkerExits::new().unwrap();
        let (mut child, started) = process();
        assert_eq!(exits.add(&dir, WORKER, child.id(), started - 1), Life::Ended);
        assert!(!exits.has(WORKER));
        child.kill().unwrap();
        child.wait().unwrap();
    }

    #[test]
    fn only_processes_that_have_ended_are_reported() {
        let (_base, dir) = opened();
        let mut exits = WorkerExits::new().unwrap();
        let mut all: Vec<_> = (1..=3)
            .map(|number| {
                let member = WorkerInstance::new(WorkerId(number), Incarnation(7));
                let (child, started) = process();
                assert_eq!(exits.add(&dir, member, child.id(), started), Life::Runs);
                (member, child)
            })
            .collect();
        for at in [1, 0, 0] {
            let (member, mut child) = all.remove(at);
            child.kill().unwrap();
            assert!(is_readable(&exits, 20));
            assert_eq!(exits.ended(), [member]);
            child.wait().unwrap();
        }
    }
}
