//! Builds `program.c`, and observes its processes through the journal file that they write.

use std::fs;
use std::path::{Path, PathBuf};

use support::host::eventually;
use support::site::compile;

/// The process name of the compiled program.
const NAME: &str = "program";

/// Returns the path of the compiled program.
pub(super) fn build() -> String {
    compile("cc", "tests/integration/scripted/program.c", &[])
}

/// All instances of the program that share one test directory (`$ROOM`).
pub(super) struct Programs {
    room: PathBuf,
}

impl Programs {
    pub(super) fn new(room: &Path) -> Self {
        fs::write(room.join("journal"), "").unwrap();
        Self { room: room.to_owned() }
    }

    fn journal(&self) -> String {
        fs::read_to_string(self.room.join("journal")).unwrap()
    }

    /// While `holds` is true, new processes block during start-up.
    pub(super) fn hold_starts(&self, holds: bool) {
        let path = self.room.join("hold");
        if holds {
            fs::write(path, "")
        } else {
            fs::remove_file(path)
        }
        .unwrap();
    }

    /// Returns the pid of each journal entry with this event and number.
    pub(super) fn noted(&self, event: &str, number: u64) -> Vec<u32> {
        let journal = self.journal();
        let ending = format!(" {event} {number}\n");
        let pids = journal
            .split_inclusive('\n')
            .filter_map(|line| line.strip_suffix(&ending));
        pids.map(|pid| pid.parse().unwrap()).collect()
    }

    /// Counts how often `pid` has logged `event`. Only for events that are not tied to a request.
    pub(super) fn count(&self, pid: u32, event: &str) -> usize {
        self.noted(event, 0).into_iter().filter(|other| *other == pid).count()
    }

    /// Counts the resets that `pid` had finished before it received request `number`.
    pub(super) fn resets_before(&self, pid: u32, number: u64) -> usize {
        let journal = self.journal();
        let (before, _) = journal.split_once(&format!("{pid} got {number}\n")).unwrap();
        let reset = format!("{pid} reset 0");
        before.lines().filter(|line| *line == reset).count()
    }

    /// Returns the pid of the process that received request `number`, if any did.
    pub(super) fn receiver_of(&self, number: u64) -> Option<u32> {
        let pids = self.noted("got", number);
        assert!(pids.len() <= 1, "request {number} ran more than once, in {pids:?}");
        pids.first().copied()
    }

    /// Returns the running processes, including the children that they have forked.
    pub(super) fn running(&self) -> Vec<u32> {
        let is_program =
            |pid: &u32| fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|name| name.trim() == NAME);
        let pids = harness::processes_with("ROOM", &self.room).into_iter();
        pids.map(|pid| pid.as_raw_pid().cast_unsigned())
            .filter(is_program)
            .collect()
    }

    pub(super) fn is_running(&self, pid: u32) -> bool {
        self.running().contains(&pid)
    }

    /// Waits until `pid` has logged `event` at least `times` times, or has exited.
    #[track_caller]
    pub(super) fn wait_for(&self, pid: u32, event: &str, times: usize) {
        eventually(&format!("{event:?} in process {pid}"), || {
            (self.count(pid, event) >= times || !self.is_running(pid)).then_some(())
        });
    }
}
