//! Starts a program without copying this process's memory, like `posix_spawn(3)`, but with custom steps before the
//! exec.
//!
//! After fork(2), every thread of the worker would fault on each page that it writes, which costs more than a small
//! program's whole run.

#![allow(unsafe_code, reason = "no safe function runs code between vfork and exec")]

use std::ffi::{c_int, c_void};
use std::io::{self, PipeWriter, Read as _};
use std::{mem, ptr};

use nix::libc;
use nix::sys::signal::{SigSet, SigmaskHow};
use rustix::io::retry_on_intr;
use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};

use super::exec::Image;
use super::signals;

/// The size of the child's stack. The child needs a few KiB, plus twice the maximum path length.
const STACK_BYTES: usize = 96 * 1024;

/// The exit code of a child whose program failed to start.
const NOT_STARTED: c_int = 127;

struct Child<'a> {
    image: Image,
    prepare: &'a dyn Fn() -> io::Result<()>,
    /// Carries the error number to the parent. Shared memory would not work, because QEMU performs a real fork.
    failure: PipeWriter,
}

/// Starts a child, which calls `prepare` and then runs `image`. The program blocks no signal, and SIGPIPE has its
/// default effect.
///
/// # Safety
/// `prepare` shares this process's memory while the other threads keep running. It must not allocate, lock or panic.
pub(super) unsafe fn start(image: Image, prepare: &dyn Fn() -> io::Result<()>) -> io::Result<Pid> {
    let (mut failures, failure) = io::pipe()?;
    // `u128` is used because its size matches the alignment that a stack requires.
    let mut stack = Vec::<u128>::with_capacity((STACK_BYTES + image.argument_bytes()) / size_of::<u128>());
    let top = stack.spare_capacity_mut().as_mut_ptr_range().end.cast();
    let mut child = Child {
        image,
        prepare,
        failure,
    };
    let pid = signals::unblocked(|| {
        // Block all signals, because this process's signal handlers must not run in the child. `unblocked` restores the
        // mask.
        SigSet::all().thread_swap_mask(SigmaskHow::SIG_SETMASK)?;
        let flags = libc::CLONE_VM | libc::CLONE_VFORK | libc::SIGCHLD;
        // SAFETY: this thread waits until the child has run its program or has exited. So `stack` and `child` live long
        // enough, and only the child uses them.
        let pid = unsafe { libc::clone(run, top, flags, (&raw mut child).cast()) };
        Pid::from_raw(pid.max(0)).ok_or_else(io::Error::last_os_error)
    })?;
    drop(child);
    let mut number = [0; size_of::<i32>()];
    // The exec closes the pipe.
    if failures.read_exact(&mut number).is_err() {
        return Ok(pid);
    }
    let _ = retry_on_intr(|| waitid(WaitId::Pid(pid), WaitIdOptions::EXITED));
    Err(io::Error::from_raw_os_error(i32::from_ne_bytes(number)))
}

/// The child.
extern "C" fn run(child: *mut c_void) -> c_int {
    // SAFETY: `start` passes this type, and does not use it meanwhile.
    let child = unsafe { &mut *child.cast::<Child<'_>>() };
    remove_signal_handlers();
    let prepared = (child.prepare)().and_then(|()| Ok(SigSet::empty().thread_set_mask()?));
    let error = prepared.err().unwrap_or_else(|| child.image.run());
    let number = error.raw_os_error().unwrap_or(libc::EINVAL);
    let _ = rustix::io::write(&child.failure, &number.to_ne_bytes());
    // SAFETY: `_exit` runs no handlers.
    unsafe { libc::_exit(NOT_STARTED) }
}

/// Runs in the child, which has its own table of handlers. Ignored signals stay ignored, except SIGPIPE.
fn remove_signal_handlers() {
    for signal in 1..=libc::SIGRTMAX() {
        // SAFETY: zeros are a valid action, and mean the default. The calls write only into `action`.
        unsafe {
            let mut action: libc::sigaction = mem::zeroed();
            libc::sigaction(signal, ptr::null(), &raw mut action);
            if signal == libc::SIGPIPE || ![libc::SIG_DFL, libc::SIG_IGN].contains(&action.sa_sigaction) {
                action = mem::zeroed();
                libc::sigaction(signal, &raw const action, ptr::null_mut());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    fn start_shell(script: &str, prepare: &dyn Fn() -> io::Result<()>) -> io::Result<Pid> {
        let image = Image::new(Command::new("sh").args(["-c", script]), false)?;
        // SAFETY: the closures of these tests only store a flag, or return an error.
        unsafe { start(image, prepare) }
    }

    #[test]
    fn the_child_shares_the_memory_and_its_program_can_get_sigpipe() {
        let has_run = AtomicBool::new(false);
        let prepare = || {
            has_run.store(true, Ordering::Relaxed);
            Ok(())
        };
        let pid = start_shell("kill -PIPE $$", &prepare).unwrap();
        let status = waitid(WaitId::Pid(pid), WaitIdOptions::EXITED).unwrap().unwrap();
        assert_eq!(status.terminating_signal(), Some(libc::SIGPIPE));
        assert!(has_run.load(Ordering::Relaxed));
    }

    #[test]
    fn a_failed_step_is_the_error_of_the_start() {
        let error = start_shell(":", &|| Err(io::Error::from_raw_os_error(libc::EXDEV))).unwrap_err();
        assert_eq!(error.raw_os_error(), Some(libc::EXDEV));
    }
}
