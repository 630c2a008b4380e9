//! Code that runs in a new process between fork and exec. It ties a handler's lifetime to its slot's thread (rule O9),
//! and closes the worker's files in the child.

#![allow(unsafe_code, reason = "no safe function runs code between fork and exec")]

use std::ffi::CString;
use std::fs::{self, File};
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd as _, BorrowedFd, FromRawFd as _, IntoRawFd as _, OwnedFd, RawFd};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Mutex, Once};

use nix::libc;
use rustix::fs::{Mode, OFlags, RawDir};
use rustix::io::Errno;
use rustix::net::sockopt::socket_acceptconn;
use rustix::process::{
    PTracer, Pid, Resource, Rlimit, Signal, chdir, getpid, getppid, getrlimit, set_parent_process_death_signal,
    set_ptracer, setpgid, setrlimit, setsid,
};
use rustix::stdio::{dup2_stderr, dup2_stdin, dup2_stdout, stdin};

use super::confinement::Confinement;
use super::exec::{Image, add_listen_pid};
use super::{MappedWords, signals, vfork};
use crate::os::Stat;
use crate::os::descriptors::{limit_for_slots, original_limit};
use crate::sync;

/// The handler's file descriptor for control lines.
const CONTROL_FD: libc::c_int = 3;

/// The maximum number of sockets to accept from a service manager.
const INHERITED_MAX: u32 = 64;

/// The space for reading `/proc/self/fd`, enough for 170 entries at a time. It is on the child's small stack.
const LISTING_BYTES: usize = 4096;

/// How many descriptors to try one by one if they cannot be listed. The limit on open files can be a billion, which
/// would take minutes.
const UNLISTED_FILES_MAX: RawFd = 65_536;

/// The first file descriptor after the three standard ones and the one for control lines.
pub const FIRST_OTHER_FD: RawFd = 4;

/// The environment variable that names the descriptor through which a server borrows connections.
pub const LENDING_VARIABLE: &str = "ZHIT_LEND";

/// The environment variable that names the descriptor connecting a sandboxed server to its Python pool's keeper.
pub const KEEPER_VARIABLE: &str = "ZHIT_KEEPER_FD";

/// The environment variable that names the descriptor on which a template receives commands.
pub const TEMPLATE_VARIABLE: &str = "ZHIT_TEMPLATE";

/// Like [`TEMPLATE_VARIABLE`], for a server that may choose to become a bare template. A Python pool's keeper asks for
/// this by giving the variable any value in the worker's environment, which an older worker ignores.
pub const BARE_TEMPLATE_VARIABLE: &str = "ZHIT_BARE_TEMPLATE";

/// The variables that name descriptors which a new process inherits.
const INHERITED_VARIABLES: [&str; 4] = [
    LENDING_VARIABLE,
    KEEPER_VARIABLE,
    TEMPLATE_VARIABLE,
    BARE_TEMPLATE_VARIABLE,
];

/// A path that starts the program of this process, even if its file has been replaced since.
pub fn own_program() -> PathBuf {
    const LINK: &str = "/proc/self/exe";
    // Under QEMU the link points to the emulator, which hides that from open(2) and readlink(2) but not from stat(2).
    // If this program was started by a relative path, QEMU 7 cannot execute the link from another directory.
    let opened = File::open(LINK).and_then(|file| file.metadata());
    match (opened, fs::metadata(LINK), fs::read_link(LINK)) {
        (Ok(program), Ok(emulator), Ok(path)) if program.len() != emulator.len() => path,
        _ => LINK.into(),
    }
}

/// The descriptors and settings of a new handler or server.
#[derive(Debug)]
pub struct SpawnOptions {
    /// Its descriptors 0 to 3. It inherits no others, except those that the `INHERITED_VARIABLES` name.
    pub files: [OwnedFd; 4],
    /// The descriptor number at which the child opens its working directory. This process must reserve the number with
    /// a file that the child does not need.
    pub directory_fd: Option<RawFd>,
    /// An open binary to run instead of the command's program, which then only provides the first argument.
    pub executable: Option<RawFd>,
    /// Two words into which the child writes its group and start time before exec, so that its processes can be found
    /// even if this process dies immediately (rule L21).
    pub group_record: Option<MappedWords>,
    /// Whether a tracer that this process starts may inspect the child, which Ubuntu forbids by default
    /// (`ptrace_scope`). The permission extends to every other process that this one starts.
    pub allows_debuggers: bool,
    /// The child's size limit for core files.
    pub core_files: Option<Rlimit>,
    /// Whether to restore SIGINT's default action even if this process ignores it, as it does after `zhit worker &` in
    /// a script.
    pub resets_sigint: bool,
    /// Whether the child gets a session of its own, and outlives this process.
    pub is_detached: bool,
}

impl SpawnOptions {
    /// Options with these descriptors and no other settings.
    pub const fn of(files: [OwnedFd; 4]) -> Self {
        Self {
            files,
            directory_fd: None,
            executable: None,
            group_record: None,
            allows_debuggers: false,
            core_files: None,
            resets_sigint: false,
            is_detached: false,
        }
    }
}

/// The value of a variable that `command` sets, if it is a number.
fn numeric_variable(command: &Command, wanted: &str) -> Option<i32> {
    let (_, value) = command.get_envs().find(|(name, _)| *name == wanted)?;
    value?.to_str()?.parse().ok()
}

/// Starts the leader of a new process group. Unless it is detached, the kernel kills this leader (SIGKILL) when the
/// calling *thread* ends.
///
/// Only the program, arguments, environment and directory of `command` are used. If it sets `LISTEN_FDS`, `LISTEN_PID`
/// is added. If it sets `ZHIT_SLOTS`, the limit on open files is raised to suit that many slots.
///
/// # Errors
/// Why the program did not start; `ESRCH` if the parent process exited in the meantime.
pub fn start_leader(
    command: &Command,
    spawn_options: &SpawnOptions,
    confinement: Option<&Confinement>,
) -> io::Result<Pid> {
    reserve_control_number();
    let parent = getpid();
    let file_limit = original_limit();
    let inherited = INHERITED_VARIABLES.map(|name| numeric_variable(command, name));
    let slots = numeric_variable(command, "ZHIT_SLOTS").unwrap_or(0).unsigned_abs();
    let file_limit = file_limit.map(|limit| limit_for_slots(limit, slots));
    let dir = match command.get_current_dir() {
        Some(dir) => Some(CString::new(dir.as_os_str().as_encoded_bytes())?),
        None => None,
    };
    let image = Image::new(command, command.get_envs().any(|(name, _)| name == "LISTEN_FDS"))?;
    let image = image.with_executable(spawn_options.executable);
    let prepare = || {
        let [input, output, errors, control] = &spawn_options.files;
        dup2_stdin(input)?;
        dup2_stdout(output)?;
        dup2_stderr(errors)?;
        if let Some(dir) = &dir {
            chdir(dir.as_c_str())?;
        }
        if let Some(number) = spawn_options.directory_fd {
            open_working_directory(number)?;
        }
        if spawn_options.is_detached {
            setsid()?;
        } else {
            setpgid(None, None)?;
            tie(parent, Signal::KILL)?;
        }
        if spawn_options.allows_debuggers {
            // The call fails on kernels that do not restrict ptrace in this way, which is harmless.
            let _ = set_ptracer(PTracer::ProcessID(parent));
        }
        if let Some(limit) = spawn_options.core_files {
            let _ = setrlimit(Resource::Core, limit);
        }
        if spawn_options.resets_sigint {
            // SAFETY: signal(2) takes numbers, and the child has its own table of handlers.
            unsafe { libc::signal(libc::SIGINT, libc::SIG_DFL) };
        }
        restore_nohup();
        keep_no_files_from(FIRST_OTHER_FD);
        restore_file_limit(file_limit);
        give_control(control.as_raw_fd())?;
        for fd in inherited.into_iter().flatten().chain(spawn_options.directory_fd) {
            // SAFETY: fcntl(2) takes numbers and touches no memory.
            unsafe { libc::fcntl(fd, libc::F_SETFD, 0) };
        }
        if let Some(group_record) = &spawn_options.group_record {
            write_group(group_record);
        }
        match confinement {
            Some(confinement) => confinement.enter(),
            None => Ok(()),
        }
    };
    // SAFETY: the closure makes bare system calls (rustix's linux_raw backend, `syscall`) and builds errors from
    // numbers. Nothing allocates, locks or panics.
    unsafe { vfork::start(image, &prepare) }
}

/// Makes the kernel send SIGTERM to the process of `command` when the calling *thread* ends for any reason. Call this
/// on the thread that starts the process.
pub fn end_with_this_thread(command: &mut Command) {
    let parent = getpid();
    let file_limit = original_limit();
    // SAFETY: the closure runs in the forked child, where only async-signal-safe calls are sound. It makes bare system
    // calls, and builds errors from numbers.
    unsafe {
        command.pre_exec(move || {
            restore_file_limit(file_limit);
            restore_nohup();
            tie(parent, Signal::TERM)
        });
    }
}

/// Starts the process of `command` in a new session, which Ctrl-C and Ctrl-Z of a terminal do not reach. It inherits
/// only its three standard files.
pub fn in_own_session(command: &mut Command) {
    // SAFETY: as in `end_with_this_thread`: only bare system calls, and errors from numbers.
    unsafe {
        command.pre_exec(|| {
            setsid()?;
            restore_nohup();
            keep_no_files_from(CONTROL_FD);
            Ok(())
        });
    }
}

/// Makes the process of `command` take over from this one. It inherits the standard streams, and receives `listener` as
/// if from a service manager. It first writes its pid to stdin, which must be a socket, as four bytes in native order.
///
/// The process becomes a child of the service manager or of PID 1, which is notified when it exits. The child that
/// `command` returns exits immediately. Call this after all other changes to `command`.
///
/// # Errors
/// If a word of the command contains a zero byte.
pub fn succeed_this_process(command: &mut Command, listener: OwnedFd) -> io::Result<()> {
    reserve_control_number();
    let file_limit = original_limit();
    // SAFETY: as in `end_with_this_thread`: only bare system calls, and errors from numbers. With these arguments,
    // clone(2) is fork(2): the new process continues here with a copy of the memory. `_exit` runs no handlers.
    unsafe {
        command.pre_exec(move || {
            match libc::syscall(
                libc::SYS_clone,
                libc::SIGCHLD as usize,
                0_usize,
                0_usize,
                0_usize,
                0_usize,
            ) {
                0 => {}
                -1 => return Err(io::Error::last_os_error()),
                _ => libc::_exit(0),
            }
            keep_no_files_from(FIRST_OTHER_FD);
            restore_file_limit(file_limit);
            restore_nohup();
            rustix::io::write(stdin(), &getpid().as_raw_pid().to_ne_bytes())?;
            give_control(listener.as_raw_fd())
        });
    }
    add_listen_pid(command)
}

/// Runs in the child: stores its process group and start time. This uses atomic stores and allocates nothing.
fn write_group(group_record: &MappedWords) {
    let Some(stat) = Stat::own() else { return };
    group_record.store(1, stat.start_ticks);
    // The process leads its group, so the group id is its pid. Do not read it from /proc, which may belong to another
    // container.
    group_record.store(0, getpid().as_raw_pid().unsigned_abs().into());
}

/// Runs in the child: asks the kernel to send it this signal when the thread that started it exits.
fn tie(parent: Pid, signal: Signal) -> io::Result<()> {
    set_parent_process_death_signal(Some(signal))?;
    // If the parent ended before the call above, the kernel sends no signal.
    let is_orphan = getppid() != Some(parent);
    if is_orphan { Err(Errno::SRCH.into()) } else { Ok(()) }
}

/// Runs in the child: restores the limit on open files that zhit started with.
fn restore_file_limit(original: Option<Rlimit>) {
    if let Some(original) = original {
        // Lowering a soft limit is always allowed.
        let _ = setrlimit(Resource::Nofile, original);
    }
}

/// Runs in the child: ignores SIGHUP if zhit was started that way.
fn restore_nohup() {
    if signals::overrides_nohup() {
        // SAFETY: signal(2) takes numbers, and the child has its own table of handlers.
        unsafe { libc::signal(libc::SIGHUP, libc::SIG_IGN) };
    }
}

/// Runs in the child: replaces the descriptor `number` with one for the working directory.
fn open_working_directory(number: RawFd) -> io::Result<()> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let directory = rustix::fs::open(c".", flags, Mode::empty())?;
    // SAFETY: dup2(2) takes numbers and touches no memory. Nothing else in the child uses `number`; see
    // `SpawnOptions::directory_fd`.
    if unsafe { libc::dup2(directory.as_raw_fd(), number) } < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

/// Runs in the child: moves its end of the control pipe to descriptor 3.
fn give_control(control: RawFd) -> io::Result<()> {
    // SAFETY: dup2(2) and fcntl(2) take numbers and touch no memory. Nothing else in the child uses descriptor 3; see
    // `reserve_control_number`.
    let given = unsafe {
        if control == CONTROL_FD {
            libc::fcntl(control, libc::F_SETFD, 0)
        } else {
            libc::dup2(control, CONTROL_FD)
        }
    };
    if given < 0 {
        Err(io::Error::last_os_error())
    } else {
        Ok(())
    }
}

/// A socket that another process has passed to this one, by the convention of `sd_listen_fds(3)`.
#[derive(Debug)]
pub struct InheritedSocket {
    /// Its name in `$LISTEN_FDNAMES`; empty if it has none.
    pub name: String,
    /// The socket.
    pub socket: OwnedFd,
}

/// Copies of the inherited sockets, which outlive a start that fails.
static COPIES: Mutex<Vec<InheritedSocket>> = Mutex::new(Vec::new());

/// The sockets that a service manager, or an earlier process of this program, has passed to this process. Further calls
/// return none.
pub fn inherited_sockets() -> Vec<InheritedSocket> {
    static TAKEN: Once = Once::new();
    let number = |name| std::env::var(name).ok().and_then(|text| text.parse::<u32>().ok());
    let mut sockets = Vec::new();
    TAKEN.call_once(|| {
        if number("LISTEN_PID") != Some(std::process::id()) {
            return;
        }
        let names = std::env::var("LISTEN_FDNAMES").unwrap_or_default();
        let names = names
            .split(':')
            .map(str::to_owned)
            .chain(std::iter::repeat(String::new()));
        let count = number("LISTEN_FDS").unwrap_or(0).min(INHERITED_MAX) as usize;
        for (fd, name) in (CONTROL_FD..).zip(names).take(count) {
            // SAFETY: the descriptor is borrowed for this statement only. The kernel refuses a number that is not open.
            let listens = socket_acceptconn(unsafe { BorrowedFd::borrow_raw(fd) }) == Ok(true);
            // If the promised socket is missing, this process may have opened another file with its number, so check
            // the type.
            // SAFETY: fcntl(2) takes numbers and touches no memory.
            if listens && unsafe { libc::fcntl(fd, libc::F_SETFD, libc::FD_CLOEXEC) } == 0 {
                // SAFETY: the descriptor is open, and by convention only this function uses it. It runs once.
                let socket = unsafe { OwnedFd::from_raw_fd(fd) };
                sockets.push(InheritedSocket { name, socket });
            }
        }
        let copy = |InheritedSocket { name, socket }: &InheritedSocket| {
            let (name, socket) = (name.clone(), socket.try_clone().ok()?);
            Some(InheritedSocket { name, socket })
        };
        *sync::lock(&COPIES) = sockets.iter().filter_map(copy).collect();
    });
    sockets
}

/// The [inherited sockets](inherited_sockets), even if they were taken and closed since, or none if this process has
/// been ready.
pub fn sockets_unless_ready() -> Vec<InheritedSocket> {
    drop(inherited_sockets());
    std::mem::take(&mut sync::lock(&COPIES))
}

/// Calls `visit` for each of the [inherited sockets](inherited_sockets), unless this process has been ready.
pub fn visit_sockets_unless_ready(visit: impl FnMut(&InheritedSocket)) {
    sync::lock(&COPIES).iter().for_each(visit);
}

/// Closes the copies, which would otherwise keep a socket open after this process has stopped accepting on it.
pub(super) fn on_ready() {
    sync::lock(&COPIES).clear();
}

/// Keeps descriptor 3 permanently in use. Otherwise the pipe that reports a failed exec could be given this number, and
/// the child would overwrite it with the control pipe.
fn reserve_control_number() {
    static RESERVED: Once = Once::new();
    RESERVED.call_once(|| {
        // open(2) returns the lowest free number. Without /dev/null, no handler can start anyway.
        while let Ok(null) = rustix::fs::open("/dev/null", OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty()) {
            if null.as_raw_fd() > CONTROL_FD {
                return;
            }
            let _ = null.into_raw_fd();
        }
    });
}

/// Marks all descriptors from `first` upwards as close-on-exec. zhit already opens its own files that way, so this is
/// for those left open by a parent process or a library. Otherwise a daemon started by a handler could hold a lock
/// forever.
///
/// Call this before lowering the limit on open files, because it may need a descriptor itself.
fn keep_no_files_from(first: RawFd) {
    // SAFETY: close_range(2) takes three numbers and touches no memory. With CLOEXEC it does not close anything yet, so
    // the pipe for a failed exec stays open.
    let marked = unsafe {
        libc::syscall(
            libc::SYS_close_range,
            first,
            libc::c_uint::MAX,
            libc::CLOSE_RANGE_CLOEXEC,
        )
    };
    // Kernels before 5.11 lack the call or its flag, and old seccomp profiles forbid it.
    if marked != 0 && mark_listed_files(first).is_err() {
        let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let end = RawFd::try_from(limit).unwrap_or(RawFd::MAX).min(UNLISTED_FILES_MAX);
        (first..end).for_each(close_on_exec);
    }
}

/// Marks the descriptors from `first` upwards that `/proc` lists. This allocates nothing.
fn mark_listed_files(first: RawFd) -> Result<(), Errno> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let mut space = [MaybeUninit::uninit(); LISTING_BYTES];
    let mut listing = RawDir::new(rustix::fs::open(c"/proc/self/fd", flags, Mode::empty())?, &mut space);
    while let Some(entry) = listing.next() {
        let number = entry?.file_name().to_str().ok().and_then(|name| name.parse().ok());
        if let Some(fd) = number.filter(|fd| *fd >= first) {
            close_on_exec(fd);
        }
    }
    Ok(())
}

fn close_on_exec(fd: RawFd) {
    // SAFETY: fcntl(2) takes numbers and touches no memory. The kernel refuses a number that is not open.
    unsafe { libc::fcntl(fd, libc::F_SETFD, libc::FD_CLOEXEC) };
}
