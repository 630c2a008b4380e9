//! Starts processes for tests, captures their output, and waits for them with a time limit.

use std::fs;
use std::io::{self, PipeReader};
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Child, ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use zhit::os::clock;
use zhit_core::protocol::Moment;

use super::capture::{Captured, Moved, closed_pipe, feed, full_pipe};
use super::ended::Ended;

/// How long a test waits without progress before it assumes that a process hangs.
pub(super) const LIMIT: Duration = Duration::from_secs(40);

/// Extra time that timing assertions allow, because the machine may be busy.
pub(super) const SLACK: Duration = Duration::from_secs(4);

/// A value for timeout flags that outlasts any test, so that a timeout cannot be the reason why a process exits.
pub const NEVER: &str = "1h";

/// A value for timeout flags that is short enough for a test to wait out, but that a healthy process meets even on a
/// busy machine.
pub const AMPLE: &str = "2s";

/// The pause between two checks is the time waited so far divided by this number, within the limits below. A long wait
/// therefore leaves the CPU to other tests.
const CHECK_PAUSE_DIVISOR: u32 = 16;
const CHECK_PAUSE_MIN: Duration = Duration::from_millis(4);
const CHECK_PAUSE_MAX: Duration = Duration::from_millis(40);

/// Sends a signal to a process that must exist.
#[track_caller]
pub fn signal(pid: u32, signal: Signal) {
    assert!(try_signal(pid, signal), "process {pid} has ended");
}

/// Sends a signal. Returns false if the process has ended.
#[track_caller]
pub fn try_signal(pid: u32, signal: Signal) -> bool {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw).expect("a pid");
    kill_process(pid, signal).is_ok()
}

/// Suspends a process and waits until all its threads have stopped. Until then, it could still accept and answer
/// requests.
#[track_caller]
pub fn stop_process(process: Pid) {
    kill_process(process, Signal::STOP).expect("cannot stop a process");
    let is_stopped = |task: io::Result<fs::DirEntry>| {
        let stat = task.and_then(|task| fs::read_to_string(task.path().join("stat")));
        stat.is_ok_and(|stat| stat.contains(") T "))
    };
    eventually("stopped threads", || {
        let mut tasks = fs::read_dir(format!("/proc/{process}/task")).ok()?;
        tasks.all(is_stopped).then_some(())
    });
}

/// Calls `check` until it returns a value, and returns this value.
///
/// # Panics
///
/// After [`LIMIT`].
#[track_caller]
pub fn eventually<T>(what: &str, check: impl FnMut() -> Option<T>) -> T {
    while_changing(what, || (), check)
}

/// Like [`eventually`], but the [`LIMIT`] restarts whenever `progress` returns a different value.
#[track_caller]
pub fn while_changing<T, P: PartialEq>(what: &str, progress: impl FnMut() -> P, check: impl FnMut() -> Option<T>) -> T {
    poll(what, CHECK_PAUSE_MAX, progress, check)
}

#[track_caller]
#[expect(
    clippy::disallowed_methods,
    reason = "the only place where tests sleep: between two checks of a condition"
)]
fn poll<T, P: PartialEq>(
    what: &str,
    pause_max: Duration,
    mut progress: impl FnMut() -> P,
    mut check: impl FnMut() -> Option<T>,
) -> T {
    let began = clock::now();
    let (mut state, mut changed_at) = (None, began);
    loop {
        // Read the clock before checking, so that a test that is starved of CPU time never times out on a stale result.
        let now = clock::now();
        if let Some(value) = check() {
            harness::note_progress();
            return value;
        }
        let new_state = Some(progress());
        if new_state != state {
            harness::note_progress();
            (state, changed_at) = (new_state, now);
        }
        assert!(
            now.since(changed_at) < LIMIT,
            "timeout after {LIMIT:?}: no sign of {what}"
        );
        std::thread::sleep((now.since(began) / CHECK_PAUSE_DIVISOR).clamp(CHECK_PAUSE_MIN, pause_max));
    }
}

/// The standard input of a process.
enum Input {
    Nothing,
    Bytes(Vec<u8>),
    /// A pipe that the test writes to and closes itself.
    Held,
}

/// The standard output of a process.
enum Output {
    Captured,
    /// A thread reads the output, and keeps only its length and hash.
    Digested,
    /// Like `Digested`, but writes to the pipe fail if it is full.
    NonBlocking,
    /// The pipe stays open without a reader, and fills up.
    Unread,
    /// The pipe's reading end is closed.
    Closed,
}

/// A command that can be started as a process.
pub struct Start {
    command: Command,
    what: String,
    input: Input,
    output: Output,
    stderr_full: bool,
}

impl Start {
    /// Prepares a program. Its signals have their default actions, as in a terminal.
    pub fn new(program: &str, arguments: &[&str]) -> Self {
        let mut command = Command::new("env");
        command
            .arg("--default-signal=INT,HUP,PIPE")
            .arg(program)
            .args(arguments);
        Self {
            command,
            what: format!(
                "{} {}",
                program.rsplit('/').next().unwrap_or(program),
                arguments.join(" ")
            ),
            input: Input::Nothing,
            output: Output::Captured,
            stderr_full: false,
        }
    }

    pub fn env(mut self, name: &str, value: impl AsRef<std::ffi::OsStr>) -> Self {
        self.command.env(name, value);
        self
    }

    /// Adds an argument, which need not be valid UTF-8.
    pub fn arg(mut self, argument: impl AsRef<std::ffi::OsStr>) -> Self {
        self.command.arg(argument);
        self
    }

    /// Sends these bytes to stdin, and then closes it.
    pub fn stdin(mut self, bytes: impl Into<Vec<u8>>) -> Self {
        self.input = Input::Bytes(bytes.into());
        self
    }

    /// Makes stdin a pipe that the test writes to through [`Process::stdin`].
    pub fn hold_stdin(mut self) -> Self {
        self.input = Input::Held;
        self
    }

    /// Makes stdout a pipe that is open but never read.
    pub fn leave_stdout_unread(mut self) -> Self {
        self.output = Output::Unread;
        self
    }

    /// Makes stdout a pipe whose reader is closed, as in `| head -c0`.
    pub fn close_stdout(mut self) -> Self {
        self.output = Output::Closed;
        self
    }

    /// Keeps only the length and hash of the output; see [`Process::digest`].
    pub fn digest_stdout(mut self) -> Self {
        self.output = Output::Digested;
        self
    }

    /// Makes stdout a non-blocking pipe, as Node does. Keeps only the length and hash of the output.
    pub fn nonblocking_stdout(mut self) -> Self {
        self.output = Output::NonBlocking;
        self
    }

    /// Makes stderr a pipe that is full and never read.
    pub fn fill_stderr(mut self) -> Self {
        self.stderr_full = true;
        self
    }

    pub fn start(mut self) -> Process {
        self.command.stdin(match self.input {
            Input::Nothing => Stdio::null(),
            Input::Bytes(_) | Input::Held => Stdio::piped(),
        });
        let mut nonblocking = None;
        self.command.stderr(Stdio::piped());
        let full = self.stderr_full.then(full_pipe).map(|(reader, writer)| {
            self.command.stderr(writer);
            reader
        });
        if let Output::Closed = self.output {
            self.command.stdout(closed_pipe());
        } else if let Output::NonBlocking = self.output {
            let (reader, writer) = io::pipe().expect("cannot create a pipe");
            rustix::io::ioctl_fionbio(&writer, true).expect("cannot change the flags of the pipe");
            self.command.stdout(writer);
            nonblocking = Some(reader);
        } else {
            self.command.stdout(Stdio::piped());
        }
        let began = clock::now();
        let mut child = self.command.spawn().expect("cannot start env");
        let stdin = child.stdin.take();
        let moved = Moved::default();
        let stdin = match self.input {
            Input::Bytes(bytes) => {
                feed(stdin.expect("a pipe"), bytes, moved.clone());
                None
            }
            _ => stdin,
        };
        let stderr = Captured::of(child.stderr.take(), true, Moved::default());
        stderr.show_after_timeout(&format!("stderr-of-{}", child.id()));
        let (stdout, unread) = match self.output {
            Output::Captured => (Captured::of(child.stdout.take(), true, moved.clone()), None),
            Output::Digested => (Captured::of(child.stdout.take(), false, moved.clone()), None),
            Output::NonBlocking => (Captured::of(nonblocking, false, moved.clone()), None),
            _ => (
                Captured::of(None::<io::Empty>, true, moved.clone()),
                child.stdout.take(),
            ),
        };
        Process {
            what: self.what,
            child,
            stdin,
            stdout,
            stderr,
            moved,
            _unread: (unread, full),
            began,
            ended: None,
        }
    }

    /// Lets the harness run the command if the test times out.
    pub(super) fn run_after_timeout(self) {
        harness::run_after_timeout(&self.command);
    }

    /// Runs the command and returns its output. It never panics, so a failing test may call it.
    pub(super) fn output(mut self) -> io::Result<std::process::Output> {
        self.command.output()
    }

    /// Starts the process and waits until it has ended.
    #[track_caller]
    pub fn run(self) -> Ended {
        self.start().wait()
    }
}

/// A running process. Dropping it kills the process.
pub struct Process {
    what: String,
    child: Child,
    /// The standard input, if the test writes it.
    pub stdin: Option<ChildStdin>,
    stdout: Captured,
    stderr: Captured,
    /// The bytes moved through stdin and stdout, as a measure of progress. Stderr does not count, because a hung
    /// process may keep logging.
    moved: Moved,
    _unread: (Option<ChildStdout>, Option<PipeReader>),
    began: Moment,
    ended: Option<ExitStatus>,
}

impl Process {
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn is_running(&mut self) -> bool {
        if self.ended.is_none() {
            self.ended = self.child.try_wait().expect("cannot wait for a child process");
        }
        self.ended.is_none()
    }

    /// Sends a signal, unless the process has exited and its pid might have been reused.
    pub fn signal(&mut self, signal: Signal) {
        if self.is_running() {
            let pid = Pid::from_child(&self.child);
            match signal {
                Signal::STOP => stop_process(pid),
                _ => kill_process(pid, signal).expect("cannot signal a child process"),
            }
        }
    }

    pub fn has_logged(&self) -> bool {
        self.stderr.output().count > 0
    }

    pub fn has_said(&self, text: &str) -> bool {
        self.stderr.text().contains(text)
    }

    pub fn times_said(&self, text: &str) -> usize {
        self.stderr.text().matches(text).count()
    }

    /// Waits until stderr contains this text.
    #[track_caller]
    pub fn wait_for_stderr(&mut self, text: &str) {
        self.wait_until(&format!("{text:?} on stderr"), Moved::default(), |process| {
            process.stderr.text().contains(text)
        });
    }

    /// Waits until stdout contains this text. Other output does not count as progress, because it may never end.
    #[track_caller]
    pub fn wait_for_line(&mut self, text: &str) {
        self.wait_until(&format!("{text:?} on stdout"), Moved::default(), |process| {
            process.stdout.text().contains(text)
        });
    }

    /// Waits until the process has written this many bytes to stdout.
    #[track_caller]
    pub fn wait_for_stdout(&mut self, bytes: usize) {
        self.wait_until(&format!("{bytes} bytes on stdout"), self.moved.clone(), |process| {
            process.stdout.output().count >= bytes
        });
    }

    #[track_caller]
    fn wait_until(&mut self, what: &str, progress: Moved, holds: impl Fn(&Self) -> bool) {
        let awaited = format!("{}: {what}", self.what);
        let check = || {
            // Check this first, so that `holds` sees all the output of a process that has exited.
            let is_over = !self.is_running() && self.stdout.is_complete() && self.stderr.is_complete();
            let is_reached = holds(self);
            assert!(
                is_reached || !is_over,
                "{} ended without {what}; its stderr:\n{}",
                self.what,
                self.stderr.text()
            );
            is_reached.then_some(())
        };
        while_changing(&awaited, move || progress.bytes(), check);
    }

    /// Waits until the process has ended, and returns its output.
    #[track_caller]
    pub fn wait(mut self) -> Ended {
        let what = format!("the end of {}", self.what);
        let moved = self.moved.clone();
        let has_ended = || (!self.is_running()).then(|| clock::now().since(self.began));
        let took = while_changing(&what, || moved.bytes(), has_ended);
        eventually("the end of its output", || {
            (self.stdout.is_complete() && self.stderr.is_complete()).then_some(())
        });
        let status = self.ended.unwrap_or_default();
        Ended {
            what: self.what.clone(),
            signal: status.signal(),
            code: status
                .code()
                .unwrap_or_else(|| 128 + status.signal().unwrap_or_default()),
            stdout: std::mem::take(&mut self.stdout.output().bytes),
            stderr: self.stderr.text(),
            took,
        }
    }

    /// Sends a signal and waits until the process has ended. [`Ended::took`] counts from the signal.
    #[track_caller]
    pub fn end_by(mut self, signal: Signal) -> Ended {
        self.began = clock::now();
        self.signal(signal);
        self.wait()
    }

    /// Returns the hash (XXH3) of stdout so far. Needs [`Start::digest_stdout`].
    pub fn digest(&self) -> u64 {
        self.stdout.output().hash.digest()
    }

    /// Returns the peak memory so far in KiB, excluding the program's code. A debug build keeps about 20 MiB of code
    /// resident, regardless of how much data it holds.
    pub fn peak_kib(&self) -> u64 {
        peak_kib(self.pid()).saturating_sub(status_kib(self.pid(), "RssFile:"))
    }
}

/// Returns the highest memory use of a process so far (`VmHWM`), in KiB.
pub fn peak_kib(pid: u32) -> u64 {
    status_kib(pid, "VmHWM:")
}

fn status_kib(pid: u32, label: &str) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix(label));
    let digits = line.map(|line| line.trim().trim_end_matches(" kB"));
    digits
        .and_then(|digits| digits.parse().ok())
        .expect("cannot read the memory of a running process")
}

/// Returns the context-switch counts of all threads in these processes, or `None` if any thread is running or waiting
/// for the CPU or a disk.
fn switches_if_asleep(pids: &[u32]) -> Option<Vec<String>> {
    let mut switches = Vec::new();
    for pid in pids {
        for task in fs::read_dir(format!("/proc/{pid}/task")).expect("a running process") {
            let status = fs::read_to_string(task.ok()?.path().join("status")).ok()?;
            if !status.contains("\nState:\tS") {
                return None;
            }
            let counts = status.lines().filter(|line| line.contains("ctxt_switches:"));
            switches.extend(counts.map(str::to_owned));
        }
    }
    Some(switches)
}

/// Waits until every thread in these processes has slept from one check to the next, which proves that they have
/// handled all input sent before the call. A thread that is waiting for the CPU does not count as asleep, so a busy
/// machine only delays the result.
#[track_caller]
pub fn wait_until_asleep(pids: &[u32]) {
    wait_for_quiet_pauses(pids, 1);
}

/// Fails if any of these processes is busy-looping. Waking up for a timer is fine.
#[track_caller]
pub fn assert_sleeping(pids: &[u32]) {
    wait_for_quiet_pauses(pids, 20);
}

/// Waits until all threads have slept through `count` of the pauses between checks.
#[track_caller]
fn wait_for_quiet_pauses(pids: &[u32], count: u32) {
    let (mut before, mut quiet) = (None, 0);
    // Keep the pauses short, because longer ones would be interrupted more often by the processes' timers.
    poll(
        "sleeping processes",
        CHECK_PAUSE_MIN,
        || (),
        || {
            let switches = switches_if_asleep(pids);
            quiet += u32::from(switches.is_some() && switches == before);
            before = switches;
            (quiet == count).then_some(())
        },
    );
}

impl Drop for Process {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!(
                "--- stderr of {} (pid {}):\n{}",
                self.what,
                self.pid(),
                self.stderr.text()
            );
        }
        if self.is_running() {
            let _ = self.child.kill();
            let _ = self.child.wait();
        }
    }
}
