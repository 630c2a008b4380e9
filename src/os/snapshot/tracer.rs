//! Stops the threads of a process with ptrace(2), and reads their registers.
//!
//! A child does the tracing. A filter of system calls may kill whoever calls ptrace, and a tracer's `waitid` would take
//! the server's stops for its exit. When the child exits, the kernel releases the threads.

#![allow(unsafe_code, reason = "no safe function starts a child that shares this memory")]

use std::ffi::{c_int, c_void};
use std::io::{self, Read as _};
use std::os::unix::net::UnixStream;
use std::time::Duration;
use std::{ptr, thread};

use nix::libc;
use nix::sys::signal::SigSet;
use object::elf::{NT_PRSTATUS, NoteType};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::Shutdown;
use rustix::process::{self, DumpableBehavior, Pid, Signal, WaitId, WaitIdOptions, waitid};
use rustix::thread::{CapabilitySet, capabilities, nanosleep, set_capabilities};

use super::{arch, words};
use crate::os::clock;

/// How long to wait for the threads to stop. Each needs a moment on a CPU, unless it is stuck in the kernel.
const STOP_MAX: Duration = Duration::from_secs(2);
const LOOK_EVERY: Timespec = Timespec {
    tv_sec: 0,
    tv_nsec: 20_000,
};

/// How long the threads stay stopped at most, if reading their memory blocks.
const HOLD_MAX: Timespec = Timespec { tv_sec: 10, tv_nsec: 0 };

/// The child reports each set of registers in a record of this size. It begins with three words: the thread's id, the
/// set's type, and its length.
const RECORD_BYTES: usize = 1024;
const RECORD_HEAD_BYTES: usize = 24;

/// The size of the child's stack. The child needs a few KiB.
const STACK_BYTES: usize = 64 * 1024;

/// Also waits for threads, and for children that send no SIGCHLD.
const ALL: WaitIdOptions = WaitIdOptions::from_bits_retain(libc::__WALL.cast_unsigned());

/// A stopped thread.
pub(super) struct Thread {
    pub(super) id: u32,
    /// Its sets of registers, as the kernel lays them out in a core file. The general ones come first.
    pub(super) sets: Vec<(NoteType, Vec<u8>)>,
}

impl Thread {
    /// The register at this offset in a set; 0 if the kernel has not provided it.
    pub(super) fn register(&self, (kind, offset): (NoteType, usize)) -> u64 {
        let set = self.sets.iter().find(|set| set.0 == kind);
        let word = set.and_then(|set| set.1.get(offset..)?.first_chunk());
        word.map_or(0, |word| u64::from_ne_bytes(*word))
    }
}

struct Child {
    /// The threads that it has yet to report.
    ids: Vec<u32>,
    socket: UnixStream,
    shares_memory: bool,
}

/// Calls `read` while these threads are stopped, with those that did stop (at least one) in the given order, and with
/// whether their process is dumpable (`PR_SET_DUMPABLE`).
pub(super) fn hold<T>(ids: Vec<u32>, read: impl FnOnce(&[Thread], bool) -> io::Result<T>) -> io::Result<T> {
    let (mut ours, socket) = UnixStream::pair()?;
    let mut threads: Vec<_> = ids.iter().map(|&id| Thread { id, sets: Vec::new() }).collect();
    thread::scope(|scope| {
        let tracer = thread::Builder::new().spawn_scoped(scope, || run_child(ids, socket))?;
        let mut records = Vec::new();
        let received = ours.read_to_end(&mut records);
        let mut is_dumpable = false;
        for record in records.as_chunks::<RECORD_BYTES>().0 {
            let (head, set) = record.split_at(RECORD_HEAD_BYTES);
            let head = words(head);
            match threads.iter_mut().find(|thread| u64::from(thread.id) == head[0]) {
                Some(thread) => (thread.sets).push((NoteType(head[1] as u32), set[..head[2] as usize].to_vec())),
                None => is_dumpable = true,
            }
        }
        // The registers of a 32-bit program have another size.
        threads
            .retain(|thread| matches!(&thread.sets[..], [(NT_PRSTATUS, set), ..] if set.len() == arch::GENERAL_BYTES));
        let result = match received {
            Ok(_) if threads.is_empty() => Err(io::Error::other(
                "ptrace is forbidden, the process is stuck in the kernel, or its processor is not supported",
            )),
            received => received.and_then(|_| read(&threads, is_dumpable)),
        };
        // A process that another thread is starting may have a copy of the socket, so closing it is not enough.
        let _ = ours.shutdown(std::net::Shutdown::Both);
        tracer.join().unwrap_or(Ok(())).and(result)
    })
}

/// Suspends the calling thread until the child has exited.
fn run_child(ids: Vec<u32>, socket: UnixStream) -> io::Result<()> {
    extern "C" fn run(child: *mut c_void) -> c_int {
        // SAFETY: the parent passes this type, and does not use it meanwhile.
        unsafe { &mut *child.cast::<Child>() }.trace();
        // SAFETY: `_exit` runs no handlers.
        unsafe { libc::_exit(0) }
    }
    // This process's signal handlers must not run in the child.
    SigSet::all().thread_block()?;
    // Sharing the memory is quicker. But before Linux 5.16, a filter's SIGSYS kills every process that shares it.
    // SAFETY: this prctl(2) takes numbers and touches no memory.
    let shares_memory = unsafe { libc::prctl(libc::PR_GET_SECCOMP) } == 0;
    // With copies of the descriptors, the child would keep sockets open that the worker closes meanwhile.
    let flags = libc::CLONE_VFORK | libc::CLONE_FILES | if shares_memory { libc::CLONE_VM } else { 0 };
    let mut child = Child {
        ids,
        socket,
        shares_memory,
    };
    let mut stack = Vec::<u128>::with_capacity(STACK_BYTES / size_of::<u128>());
    let top = stack.spare_capacity_mut().as_mut_ptr_range().end.cast();
    // SAFETY: this thread waits until the child has exited, so `stack` and `child` live long enough, and only the child
    // uses them. It makes bare system calls, and does not allocate, lock or panic.
    let pid = unsafe { libc::clone(run, top, flags, (&raw mut child).cast()) };
    let pid = Pid::from_raw(pid.max(0)).ok_or_else(io::Error::last_os_error)?;
    let _ = child.socket.shutdown(std::net::Shutdown::Both);
    Ok(waitid(WaitId::Pid(pid), WaitIdOptions::EXITED | ALL).map(drop)?)
}

impl Child {
    fn trace(&mut self) {
        let _ = process::set_parent_process_death_signal(Some(Signal::KILL));
        if !self.shares_memory {
            // Otherwise SIGSYS could leave a core file with the worker's keys.
            let _ = process::set_dumpable_behavior(DumpableBehavior::NotDumpable);
        }
        self.ids.retain(|id| {
            // SAFETY: these requests take numbers and touch no memory.
            let ask = |request| unsafe { libc::ptrace(request, *id, 0_usize, 0_usize) } == 0;
            ask(libc::PTRACE_SEIZE) && ask(libc::PTRACE_INTERRUPT)
        });
        let (until, first) = (clock::now() + STOP_MAX, self.ids.first().copied());
        loop {
            self.ids.retain(|id| !report_if_stopped(*id, &self.socket));
            if self.ids.is_empty() || clock::now() >= until {
                break;
            }
            let _ = nanosleep(&LOOK_EVERY);
        }
        if first.is_some_and(is_dumpable) {
            // A record of no thread says so.
            let _ = rustix::io::write(&self.socket, &[0; RECORD_BYTES]);
        }
        let _ = rustix::net::shutdown(&self.socket, Shutdown::Write);
        let _ = poll(&mut [PollFd::new(&self.socket, PollFlags::IN)], Some(&HOLD_MAX));
    }
}

/// Sends the registers of a traced thread. Returns false if it is still running.
fn report_if_stopped(id: u32, socket: &UnixStream) -> bool {
    // If a signal has stopped the thread, collecting that stop would swallow the signal.
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT | ALL;
    if Pid::from_raw(id.cast_signed()).is_some_and(|id| matches!(waitid(WaitId::Pid(id), options), Ok(None))) {
        return false;
    }
    for kind in arch::SETS {
        let mut record = [0; RECORD_BYTES];
        let (head, set) = record.split_at_mut(RECORD_HEAD_BYTES);
        let mut space = libc::iovec {
            iov_base: set.as_mut_ptr().cast(),
            iov_len: set.len(),
        };
        // SAFETY: the kernel writes only into `set`, and shortens `iov_len` to what it has written.
        if unsafe { libc::ptrace(libc::PTRACE_GETREGSET, id, kind.0 as usize, &raw mut space) } == 0 {
            head.copy_from_slice(
                [id.into(), kind.0.into(), space.iov_len as u64]
                    .map(u64::to_ne_bytes)
                    .as_flattened(),
            );
            let _ = rustix::io::write(socket, &record);
        }
    }
    true
}

/// Whether the process of this thread is dumpable. `/proc` does not show that for a process of root, but the kernel
/// refuses to inspect such a process for a caller without `CAP_SYS_PTRACE`, which this one therefore gives up.
fn is_dumpable(id: u32) -> bool {
    let give_up = |mut sets: rustix::thread::CapabilitySets| {
        let has_it = sets.effective.contains(CapabilitySet::SYS_PTRACE);
        sets.effective.remove(CapabilitySet::SYS_PTRACE);
        !has_it || set_capabilities(None, sets).is_ok()
    };
    let (mut head, mut length) = (ptr::null_mut::<c_void>(), 0_usize);
    // SAFETY: the call writes only into these two variables.
    capabilities(None).is_ok_and(give_up)
        && unsafe { libc::syscall(libc::SYS_get_robust_list, id as usize, &raw mut head, &raw mut length) } == 0
}
