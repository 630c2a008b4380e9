//! Inspects processes, and tells them apart from later ones that reuse their pid.
//!
//! Some processes cannot be seen: they run in another container, or `/proc` hides them (`hidepid`, `ProtectProc=`).
//! That does not mean that they have ended.

use std::ffi::{CStr, CString};
use std::io::Write as _;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::MetadataExt as _;
use std::process::Child;
use std::sync::OnceLock;
use std::time::Duration;
use std::{fs, io};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::fs::{CWD, Mode, OFlags, open, openat};
use rustix::io::{Errno, retry_on_intr};
use rustix::process::{
    Pid, PidfdFlags, Signal, WaitId, WaitIdOptions, kill_process, pidfd_open, pidfd_send_signal, test_kill_process,
    waitid,
};
use serde::{Deserialize, Serialize};
use zhit_core::protocol::Moment;
use zhit_core::protocol::message::ProcessIdentity;

use super::clock::pause;
use super::{clock, signals};

/// Length of a clock tick in `/proc`. `USER_HZ` is 100 on all architectures with Linux and Rust.
const TICK_MS: u64 = 10;

/// An upper bound on the size of `/proc/PID/stat`, which contains a command name and 52 numbers.
const STAT_BYTES_MAX: usize = 2048;

/// The state of a process, from `/proc/PID/stat` (proc(5)).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stat {
    /// As in ps(1): `R` running, `S` sleeping, `D` waiting in the kernel, `T` stopped, `Z` exited but not yet reaped.
    pub state: char,
    /// The parent's pid; 0 if the parent runs outside this container.
    #[serde(skip)]
    pub parent: u32,
    /// Process group.
    #[serde(skip)]
    pub group: u32,
    /// Session; 0 if it began outside this container.
    #[serde(skip)]
    pub session: u32,
    /// CPU time in user mode.
    pub user_ms: u64,
    /// CPU time in the kernel.
    pub system_ms: u64,
    /// Number of threads.
    pub threads: u32,
    /// Number of page faults.
    #[serde(skip)]
    pub faults: u64,
    /// Start time, in clock ticks since the boot.
    #[serde(skip)]
    pub start_ticks: u64,
    /// Whether the process is exiting and will run no more code.
    #[serde(skip)]
    pub is_exiting: bool,
    /// Whether the program really started with an empty environment. During an exec, the environment only appears to be
    /// empty.
    #[serde(skip)]
    pub has_no_variables: bool,
}

/// `PF_EXITING` of the kernel.
const EXITING: u64 = 4;

impl Stat {
    /// The state of this process; `None`: it does not exist.
    pub fn of(pid: u32) -> Option<Self> {
        if pid == std::process::id() {
            return Self::own();
        }
        Self::read(CWD, &CString::new(format!("/proc/{pid}/stat")).ok()?)
    }

    /// The state of the calling process. This allocates no memory, so a child may call it between fork and exec.
    pub fn own() -> Option<Self> {
        // Given the full path, QEMU's emulation fakes this file, with a start time that differs from what other
        // processes read.
        let directory = open(c"/proc/self", OFlags::PATH | OFlags::CLOEXEC, Mode::empty()).ok()?;
        Self::read(directory.as_fd(), c"stat")
    }

    fn read(directory: BorrowedFd<'_>, path: &CStr) -> Option<Self> {
        let mut text = [0; STAT_BYTES_MAX];
        let file = openat(directory, path, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty()).ok()?;
        let length = rustix::io::read(&file, &mut text).ok()?;
        Self::parse(text.get(..length)?)
    }

    fn parse(text: &[u8]) -> Option<Self> {
        // Field 2 is the command in parentheses, which may contain any character. Field 3 is the state.
        let fields = text.rsplit(|byte| *byte == b')').next()?;
        let fields = str::from_utf8(fields).ok()?.split_ascii_whitespace();
        let field = |number: usize| fields.clone().nth(number - 3);
        let number = |at| field(at)?.parse::<u64>().ok();
        Some(Self {
            state: field(3)?.chars().next()?,
            parent: number(4)? as u32,
            group: number(5)? as u32,
            session: number(6)? as u32,
            user_ms: number(14)?.saturating_mul(TICK_MS),
            system_ms: number(15)?.saturating_mul(TICK_MS),
            threads: number(20)? as u32,
            faults: number(10)?.saturating_add(number(12)?),
            start_ticks: number(22)?,
            is_exiting: number(9)? & EXITING != 0,
            // The kernel sets `endcode` only after `env_start` and `env_end`.
            has_no_variables: number(27) != Some(0) && number(50) == number(51),
        })
    }

    /// Whether the process has exited. It may keep its pid until its parent reaps it.
    pub const fn has_ended(&self) -> bool {
        matches!(self.state, 'Z' | 'X')
    }
}

/// Converts a start time in clock ticks since boot to a [`Moment`].
pub fn moment_of(ticks: u64) -> Moment {
    let per_second = rustix::param::clock_ticks_per_second().max(1);
    Moment::from_micros(ticks.saturating_mul(1_000_000) / per_second)
}

/// The start time of a process in clock ticks since boot; `None` if it does not exist. A pid can be reused, but the new
/// process never has the same start time.
pub fn start_ticks(pid: u32) -> Option<u64> {
    Some(Stat::of(pid)?.start_ticks)
}

/// Whether another process is running, as far as this process can tell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Life {
    /// It is running.
    Runs,
    /// It has ended.
    Ended,
    /// This process cannot tell, for this reason.
    Unknown(String),
}

/// Whether the process with this pid (in this container) and start time is running.
pub(crate) fn life_of(pid: u32, start_ticks: u64) -> Life {
    match Stat::of(pid) {
        Some(stat) if stat.start_ticks == start_ticks && !stat.has_ended() => Life::Runs,
        Some(_) => Life::Ended,
        // The kernel answers this question even if /proc hides the process.
        None if number(pid).is_none_or(|pid| test_kill_process(pid) == Err(Errno::SRCH)) => Life::Ended,
        None => Life::Unknown(HIDDEN.to_owned()),
    }
}

/// Whether the process with this pid and start time may still be running.
pub fn is_running(pid: u32, start_ticks: u64) -> bool {
    life_of(pid, start_ticks) != Life::Ended
}

pub(crate) fn number(pid: u32) -> Option<Pid> {
    i32::try_from(pid).ok().and_then(Pid::from_raw)
}

/// Identifies the calling process for other processes of this host; `None`: /proc is not readable.
pub fn this_process() -> Option<ProcessIdentity> {
    let pid = std::process::id();
    Some(ProcessIdentity {
        pid,
        namespace: pid_namespace()?,
        start_ticks: start_ticks(pid)?,
    })
}

/// Whether this process has ended. A process in another container cannot be checked, and counts as running.
pub fn has_ended(process: &ProcessIdentity) -> bool {
    is_here(process) && !is_running(process.pid, process.start_ticks)
}

/// Whether the process runs in this container, so that its pid is valid here.
pub fn is_here(process: &ProcessIdentity) -> bool {
    pid_namespace() == Some(process.namespace)
}

fn pid_namespace() -> Option<u32> {
    static THIS: OnceLock<Option<u32>> = OnceLock::new();
    *THIS.get_or_init(|| {
        let inode = fs::metadata("/proc/self/ns/pid").ok()?.ino();
        u32::try_from(inode).ok()
    })
}

/// Identifies a container by its pid namespace (`pid_namespaces(7)`). The upper half is the namespace's number. The
/// kernel may reuse that for a later container, so the lower half is the start time of the container's first process,
/// or 0 if `/proc` hides it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Container(pub u64);

impl Container {
    /// The container of this process; `None`: `/proc` is not readable.
    pub fn of_this_process() -> Option<Self> {
        static THIS: OnceLock<Option<Container>> = OnceLock::new();
        *THIS.get_or_init(|| {
            let first = start_ticks(1).unwrap_or(0);
            Some(Self(u64::from(pid_namespace()?) << 32 | first & u64::from(u32::MAX)))
        })
    }

    /// Whether the calling process is in this container, so that the container's pids are valid here.
    pub fn is_this(self) -> bool {
        Self::of_this_process().is_some_and(|this| {
            let [(namespace, first), (other, other_first)] = [this, self].map(|it| (it.0 >> 32, it.0 as u32));
            namespace == other && (first == other_first || first == 0 || other_first == 0)
        })
    }
}

/// A handle to a process. Signals reach this process, never a later one with the same pid.
#[derive(Debug)]
pub struct WatchedProcess {
    pid: u32,
    start_ticks: u64,
    /// A pidfd, or for some children a pipe: it becomes readable when the process ends.
    end: OwnedFd,
}

impl WatchedProcess {
    /// Opens the process that currently has this pid.
    ///
    /// # Errors
    /// `ESRCH` if it does not exist. Any other error means that it cannot be opened and may be running.
    pub fn open(pid: u32) -> io::Result<Self> {
        let pidfd = pidfd_open(number(pid).ok_or(Errno::SRCH)?, PidfdFlags::empty())?;
        // Read the start time after opening the pidfd, so that it either belongs to the opened process or is missing.
        let Some(start_ticks) = start_ticks(pid) else {
            let has_ended = ends_within(&pidfd, Duration::ZERO);
            let hidden = || io::Error::other(HIDDEN);
            return Err(if has_ended { Errno::SRCH.into() } else { hidden() });
        };
        let end = pidfd;
        Ok(Self { pid, start_ticks, end })
    }

    /// Opens a child of this process. It must not be reaped yet.
    ///
    /// # Errors
    /// If no descriptor is free.
    pub fn of_child(child: &Child) -> io::Result<Self> {
        Ok(Self {
            pid: child.id(),
            start_ticks: start_ticks(child.id()).unwrap_or(0),
            end: watch_child(Pid::from_child(child))?,
        })
    }

    /// Opens the process with this pid and start time.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn open_started(pid: u32, start_ticks: u64) -> io::Result<Self> {
        // If a thread now has this id, the kernel reports a different error than for an unused pid.
        let process = Self::open(pid).map_err(|error| {
            if is_running(pid, start_ticks) {
                error
            } else {
                Errno::SRCH.into()
            }
        })?;
        let is_it = process.start_ticks == start_ticks;
        is_it.then_some(process).ok_or_else(|| Errno::SRCH.into())
    }

    /// Opens a process from the identity that it reported.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn of(process: &ProcessIdentity) -> io::Result<Self> {
        if is_here(process) {
            Self::open_started(process.pid, process.start_ticks)
        } else {
            Err(io::Error::other(ELSEWHERE))
        }
    }

    /// Whether this is the process with this pid and start time.
    pub const fn is(&self, pid: u32, start_ticks: u64) -> bool {
        self.pid == pid && self.start_ticks == start_ticks
    }

    /// The process id.
    pub const fn pid(&self) -> u32 {
        self.pid
    }

    /// Sends a signal. If the process has ended meanwhile, this still succeeds.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        let mut sent = pidfd_send_signal(&self.end, signal);
        // The descriptor is a pipe, or the kernel or a seccomp profile refuses the call. Until the process has ended,
        // the pid is still its own.
        if matches!(sent, Err(Errno::NOSYS | Errno::BADF | Errno::PERM)) {
            if self.has_ended() {
                return Ok(());
            }
            sent = number(self.pid).map_or(Err(Errno::SRCH), |pid| kill_process(pid, signal));
        }
        match sent {
            Ok(()) | Err(Errno::SRCH) => Ok(()),
            Err(errno) => Err(errno.into()),
        }
    }

    /// Waits up to `longest` for the process to exit, and returns whether it did.
    pub fn ends_within(&self, longest: Duration) -> bool {
        ends_within(&self.end, longest)
    }

    /// Whether the process has ended.
    pub fn has_ended(&self) -> bool {
        self.ends_within(Duration::ZERO)
    }

    /// Returns `None` while the child is running. Once it has exited, returns whether its exit code was 0. Do not call
    /// this again after it returns `Some`, because the pid has then been released.
    pub fn exited(&self) -> Option<bool> {
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG;
        let status = waitid(WaitId::Pid(number(self.pid)?), options).transpose()?;
        Some(status.is_ok_and(|status| status.exit_status() == Some(0)))
    }
}

/// A process that is identified by its pid and start time. Unlike a [`WatchedProcess`], it needs no pidfd.
#[derive(Debug)]
pub struct KnownProcess {
    pid: u32,
    start_ticks: u64,
    /// `None`: the kernel has no pidfds, no descriptor is free, or `/proc` hides the process.
    watched: Option<WatchedProcess>,
}

impl KnownProcess {
    /// Identifies the process that currently has this pid. The kernel reports a process in another container as pid 0.
    ///
    /// # Errors
    /// If the process does not exist or cannot be seen.
    pub fn find(pid: u32) -> io::Result<Self> {
        if pid == 0 {
            return Err(io::Error::other(ELSEWHERE));
        }
        let (start_ticks, watched) = match WatchedProcess::open(pid) {
            Ok(watched) => (watched.start_ticks, Some(watched)),
            Err(error) if Errno::from_io_error(&error).is_some_and(lacks_pidfds) => {
                (start_ticks(pid).ok_or_else(|| io::Error::other(HIDDEN))?, None)
            }
            Err(error) => return Err(error),
        };
        Ok(Self {
            pid,
            start_ticks,
            watched,
        })
    }

    /// The process id.
    pub const fn pid(&self) -> u32 {
        self.pid
    }

    /// A descriptor that becomes readable when the process ends, if there is one.
    pub fn end(&self) -> Option<BorrowedFd<'_>> {
        self.watched.as_ref().map(AsFd::as_fd)
    }

    /// Sends a signal. If the process has ended meanwhile, this still succeeds.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        if let Some(watched) = &self.watched {
            return watched.signal(signal);
        }
        let signalled = signal_process(self.pid, self.start_ticks, signal);
        signalled.and_then(|signalled| signalled.refusal).map_or(Ok(()), Err)
    }

    /// Waits up to `longest` for the process to exit, and returns whether it did.
    pub fn ends_within(&self, longest: Duration) -> bool {
        if let Some(watched) = &self.watched {
            return watched.ends_within(longest);
        }
        let until = clock::now() + longest;
        while is_running(self.pid, self.start_ticks) {
            if clock::now() >= until {
                return false;
            }
            pause();
        }
        true
    }

    /// Whether the process has ended.
    pub fn has_ended(&self) -> bool {
        self.ends_within(Duration::ZERO)
    }
}

/// A process that was sent a signal.
#[derive(Debug)]
pub struct Signalled {
    process: KnownProcess,
    /// Why the kernel refused the signal.
    pub refusal: Option<io::Error>,
}

impl Signalled {
    /// The process id.
    pub const fn pid(&self) -> u32 {
        self.process.pid
    }

    /// The pid and start time.
    pub(crate) const fn id(&self) -> (u32, u64) {
        (self.process.pid, self.process.start_ticks)
    }

    /// Waits up to `longest` for the process to exit, and returns whether it did.
    pub fn ends_within(&self, longest: Duration) -> bool {
        self.process.ends_within(longest)
    }
}

/// Signals the process with this pid and start time, even if it cannot be opened. Returns `None` if it has exited.
pub fn signal_process(pid: u32, start_ticks: u64, signal: Signal) -> Option<Signalled> {
    let (watched, sent) = match WatchedProcess::open_started(pid, start_ticks) {
        Ok(watched) => {
            let sent = watched.signal(signal);
            (Some(watched), sent)
        }
        Err(_) if !is_running(pid, start_ticks) => return None,
        Err(_) if has_number(pid, start_ticks) => match kill_process(number(pid)?, signal) {
            Err(Errno::SRCH) => return None,
            sent => (None, sent.map_err(io::Error::from)),
        },
        Err(error) => (None, Err(error)),
    };
    Some(Signalled {
        process: KnownProcess {
            pid,
            start_ticks,
            watched,
        },
        refusal: sent.err(),
    })
}

/// Whether the pid still belongs to the process with this start time. Only then is it safe to signal.
pub(crate) fn has_number(pid: u32, start_ticks: u64) -> bool {
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    match life_of(pid, start_ticks) {
        Life::Runs => true,
        Life::Ended => false,
        // `/proc` hides the process. A child keeps its pid until this process reaps it.
        Life::Unknown(_) => number(pid).is_some_and(|pid| waitid(WaitId::Pid(pid), options).is_ok()),
    }
}

/// Why a process with `hidepid` or `ProtectProc=` cannot be checked.
const HIDDEN: &str = "/proc does not show it";

/// Why a process in another container cannot be opened.
pub(crate) const ELSEWHERE: &str = "it runs in another container";

/// Returns a descriptor that becomes readable when this child of the calling process exits. The child must not be
/// reaped yet.
///
/// # Errors
/// If no descriptor is free.
pub fn watch_child(pid: Pid) -> io::Result<OwnedFd> {
    match pidfd_open(pid, PidfdFlags::empty()) {
        Err(errno) if lacks_pidfds(errno) => watch_by_thread(pid),
        opened => Ok(opened?),
    }
}

/// Whether this error of `pidfd_open(2)` means that the kernel or the container's seccomp profile is too old.
const fn lacks_pidfds(errno: Errno) -> bool {
    matches!(errno, Errno::NOSYS | Errno::PERM)
}

/// The fallback without `pidfd_open(2)`: a thread waits for the child.
fn watch_by_thread(pid: Pid) -> io::Result<OwnedFd> {
    let (ended, mut tell) = io::pipe()?;
    signals::spawn("child", move || {
        // This also returns if another thread reaps the child first.
        let _ = retry_on_intr(|| waitid(WaitId::Pid(pid), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT));
        // This fails if the reader was closed, in which case nobody needs the result.
        let _ = tell.write_all(&[0]);
    })?;
    Ok(ended.into())
}

/// Waits up to `longest` for the process to exit, and returns whether it did.
fn ends_within(pidfd: &OwnedFd, longest: Duration) -> bool {
    let mut fds = [PollFd::new(pidfd, PollFlags::IN)];
    retry_on_intr(|| poll(&mut fds, longest.try_into().ok().as_ref())).is_ok_and(|ready| ready > 0)
}

impl AsFd for WatchedProcess {
    /// This descriptor becomes readable when the process ends.
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.end.as_fd()
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt as _;

    use super::*;

    #[test]
    fn a_process_has_ended_if_a_thread_has_its_number() {
        let open = || {
            let thread = nix::unistd::gettid().as_raw().cast_unsigned();
            WatchedProcess::open_started(thread, start_ticks(thread).unwrap() - 1)
        };
        let error = std::thread::spawn(open).join().unwrap().unwrap_err();
        assert_eq!(error.raw_os_error(), Some(Errno::SRCH.raw_os_error()));
    }

    #[test]
    fn stat_is_parsed_if_the_command_has_parentheses() {
        let text = b"812 (a b) c) T 1 800 801 0 -1 1077936192 96 0 0 0 85 35 0 0 20 0 7 0 2312 8192 1 18446";
        let stat = Stat::parse(text).unwrap();
        assert_eq!((stat.state, stat.parent, stat.group, stat.session), ('T', 1, 800, 801));
        assert_eq!((stat.user_ms, stat.system_ms), (850, 350));
        assert_eq!((stat.threads, stat.start_ticks), (7, 2312));
        for bad in ["", "812", "812 (x", "812 (x) ", "812 (x) T 1 2 3"] {
            assert!(Stat::parse(bad.as_bytes()).is_none(), "{bad}");
        }
    }

    #[test]
    fn a_process_is_identified_by_its_number_and_start_time() {
        let pid = std::process::id();
        let start = start_ticks(pid).unwrap();
        assert!(WatchedProcess::open_started(pid, start).is_ok_and(|watched| !watched.has_ended()));
        for gone in [
            WatchedProcess::open_started(pid, start + 1),
            WatchedProcess::open(u32::MAX),
        ] {
            assert_eq!(gone.unwrap_err().raw_os_error(), Some(Errno::SRCH.raw_os_error()));
        }
        assert!(is_running(pid, start) && !is_running(pid, start + 1));
    }
    #[test]
    fn containers_are_compared_as_far_as_they_are_known() {
        let this = Container::of_this_process().unwrap();
        assert!(this.is_this() && Container(this.0 >> 32 << 32).is_this());
        assert!(!Container(this.0 ^ 1 << 32).is_this(), "another namespace");
        assert!(
            this.0 as u32 == 0 || !Container(this.0 + 1).is_this(),
            "an earlier container"
        );
        let elsewhere = ProcessIdentity {
            namespace: 1,
            ..this_process().unwrap()
        };
        assert!(WatchedProcess::of(&elsewhere).is_err() && !has_ended(&elsewhere));
    }
    /// As on a kernel without pidfds.
    #[test]
    fn a_process_that_cannot_be_opened_gets_signals_only_if_its_start_time_fits() {
        let mut child = std::process::Command::new("cat")
            .stdin(std::process::Stdio::piped())
            .spawn()
            .unwrap();
        let (pid, started) = (child.id(), start_ticks(child.id()).unwrap());
        assert!(signal_process(pid, started + 1, Signal::KILL).is_none());
        assert!(has_number(pid, started) && !has_number(pid, started + 1));
        let unopened = |start_ticks| KnownProcess {
            pid,
            start_ticks,
            watched: None,
        };
        let (earlier, unopened) = (unopened(started - 1), unopened(started));
        earlier.signal(Signal::KILL).unwrap();
        assert!(earlier.has_ended() && !unopened.has_ended());
        unopened.signal(Signal::TERM).unwrap();
        assert!(unopened.ends_within(Duration::from_secs(20)));
        assert_eq!(child.wait().unwrap().signal(), Some(Signal::TERM.as_raw()));
        assert!(!has_number(pid, started) && signal_process(pid, started, Signal::KILL).is_none());
    }
    #[test]
    fn the_end_of_a_child_is_noticed_without_a_pidfd() {
        let mut child = std::process::Command::new("cat")
            .stdin(std::process::Stdio::piped())
            .spawn()
            .unwrap();
        let end = watch_by_thread(Pid::from_child(&child)).unwrap();
        assert!(!ends_within(&end, Duration::ZERO));
        let watched = WatchedProcess {
            pid: child.id(),
            start_ticks: 0,
            end,
        };
        watched.signal(Signal::KILL).unwrap();
        assert!(watched.ends_within(Duration::from_secs(20)));
        assert_eq!(watched.exited(), Some(false));
        assert!(child.wait().is_err(), "it is reaped");
    }
}
