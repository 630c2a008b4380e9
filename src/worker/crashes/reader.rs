//! Gives each report a detached process that reads its stacks, so that the worker may exit or be killed meanwhile.
//!
//! The readers of a worker take turns, because a debugger can need a CPU for seconds, and much memory. Each inherits
//! four plain files: the snapshot or core file, the report, a memory file, and the server's program. The memory file
//! brings the [`Order`], and takes back the reason why the stacks are missing.

use std::fs::File;
use std::io::{self, Seek as _, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::process::Command;
use std::sync::Mutex;
use std::time::Duration;

use rustix::fs::{MemfdFlags, memfd_create};
use rustix::io::retry_on_intr;
use rustix::process::{Rlimit, WaitId, WaitIdOptions, waitid};
use serde::{Deserialize, Serialize};

use super::reading::Reading;
use super::stacks::{Dumped, EXECUTABLE};
use crate::net::{Interest, Poll};
use crate::os::spawn::{self, SpawnOptions};
use crate::os::{WatchedProcess, family, start_ticks};
use crate::sync;

/// The only argument of a reader.
pub const READER_ARGUMENT: &str = "--read-stacks";

/// How long a reader waits for its turn. With the debugger's own limit, it exits within two minutes.
const TURN_WAIT_MAX: Duration = Duration::from_secs(60);

/// How long the first reader leaves the CPUs to the server's successor, which callers are waiting for.
const HEAD_START: Duration = Duration::from_millis(100);

/// How much a reader lowers its priority. At the lowest one, a busy machine would starve the debugger.
const NICENESS: i32 = 10;

pub(super) const TOO_MANY: &str = "zhit was still reading the stacks of earlier crashes, so see their reports";

#[derive(Serialize, Deserialize)]
struct Order {
    reading: Reading,
    /// The pid and start time of the previous reader.
    after: Option<(u32, u64)>,
}

/// Starts a worker's readers.
#[derive(Default)]
pub(super) struct Readers {
    last: Mutex<Option<(u32, u64)>>,
}

impl Readers {
    /// Has a new process finish a report, calls `on_started`, and waits for it. Returns why the stacks are missing.
    pub(super) fn run(
        &self,
        reading: Reading,
        files: Dumped,
        report: &File,
        on_started: impl FnOnce(),
    ) -> Result<(), String> {
        let mut last = sync::lock(&self.last);
        let order = Order { reading, after: *last };
        let (pid, mut memory) = match start(&order, files, report) {
            Ok(started) => started,
            Err(error) => return (order.reading).fill_in(report, Err(format!("cannot start their reader: {error}"))),
        };
        let number = pid.as_raw_pid().unsigned_abs();
        *last = start_ticks(number).map(|ticks| (number, ticks));
        drop(last);
        on_started();
        let status = retry_on_intr(|| waitid(WaitId::Pid(pid), WaitIdOptions::EXITED));
        match status.ok().flatten().and_then(|status| status.exit_status()) {
            Some(0) => Ok(()),
            Some(1) => Err(memory
                .rewind()
                .and_then(|()| io::read_to_string(memory))
                .unwrap_or_default()),
            _ => (order.reading).fill_in(report, Err("their reader has failed or was killed".to_owned())),
        }
    }
}

fn start(order: &Order, files: Dumped, report: &File) -> io::Result<(rustix::process::Pid, File)> {
    let mut memory = File::from(memfd_create("zhit-reading", MemfdFlags::CLOEXEC)?);
    memory.write_all(&serde_json::to_vec(order)?)?;
    memory.rewind()?;
    let files = [files.core, report.try_clone()?, memory.try_clone()?, files.executable];
    let mut options = SpawnOptions::of(files.map(Into::into));
    options.is_detached = true;
    // If the debugger crashed, its core file would hold the server's data.
    options.core_files = Some(Rlimit {
        current: Some(0),
        maximum: Some(0),
    });
    let mut command = Command::new(spawn::own_program());
    // This worker may itself run below a handler, whose processes are killed when it exits.
    command.arg(READER_ARGUMENT).env(family::KEEP, "1");
    Ok((spawn::start_leader(&command, &options, None)?, memory))
}

/// The whole life of a reader. Returns its exit code, which is 1 if it has found out why there are no stacks.
pub fn run_reader() -> i32 {
    let _ = rustix::thread::set_name(c"zhit");
    let _ = rustix::process::nice(NICENESS);
    let run = || -> io::Result<i32> {
        let mut memory = File::from(io::stderr().as_fd().try_clone_to_owned()?);
        let report = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        let files = Dumped {
            core: io::stdin().as_fd().try_clone_to_owned()?.into(),
            executable: File::open(EXECUTABLE)?,
        };
        let Order { reading, after } = serde_json::from_str(&io::read_to_string(&memory)?)?;
        let has_turn = await_turn(after);
        if report.metadata()?.nlink() == 0 {
            return Ok(0);
        }
        let stacks = if has_turn {
            reading.read(&files, None)
        } else {
            Err(TOO_MANY.to_owned())
        };
        let Err(why) = reading.fill_in(&report, stacks) else {
            return Ok(0);
        };
        memory.set_len(0)?;
        memory.rewind()?;
        memory.write_all(why.as_bytes()).map(|()| 1)
    };
    run().unwrap_or(2)
}

/// Returns false if the previous reader is still running at the limit.
fn await_turn(after: Option<(u32, u64)>) -> bool {
    let previous = after.and_then(|(pid, ticks)| WatchedProcess::open_started(pid, ticks).ok());
    let mut poll = Poll::new();
    if let Some(previous) = &previous {
        poll.fd(previous, Interest::READ);
    }
    let _ = poll.wait(Some(if previous.is_some() { TURN_WAIT_MAX } else { HEAD_START }));
    previous.as_ref().is_none_or(WatchedProcess::has_ended)
}
