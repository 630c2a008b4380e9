//! Wakes a thread that waits in a `Poll`.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::Arc;
use std::time::Duration;

use rustix::event::{EventfdFlags, PollFd, PollFlags, Timespec, eventfd, poll};

/// An eventfd, which is readable from [`wake`](Self::wake) until [`drain`](Self::drain). All clones share it.
///
/// One thread waits for it and drains it; any thread may wake that one. Write shared data before you call `wake`, and
/// read it after `drain`.
#[derive(Clone, Debug)]
pub struct Waker(Arc<OwnedFd>);

/// The process has no free file descriptor for a [`Waker`].
#[derive(Debug, thiserror::Error)]
#[error("cannot create an eventfd: {0}; raise the limit of open files (ulimit -n)")]
pub struct NoEventfd(std::io::Error);

impl Waker {
    /// Creates a waker that has not been woken yet.
    ///
    /// # Errors
    /// If no file descriptor is free.
    pub fn new() -> Result<Self, NoEventfd> {
        let fd = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK);
        fd.map(|fd| Self(Arc::new(fd))).map_err(|errno| NoEventfd(errno.into()))
    }

    /// Interrupts the other thread's current or next wait. Never blocks.
    pub fn wake(&self) {
        // This fails only if the counter is full, in which case the waker has already been woken.
        let _ = rustix::io::write(&self.0, &1u64.to_ne_bytes());
    }

    /// Blocks until the waker is woken, then resets it. This is for threads that wait for nothing else.
    pub fn wait(&self) {
        // After an interruption, the caller checks its condition and waits again.
        let _ = poll(&mut [PollFd::new(&self.0, PollFlags::IN)], None);
        self.drain();
    }

    /// Like [`wait`](Self::wait), but returns after `longest` at the latest.
    pub fn wait_at_most(&self, longest: Duration) {
        let longest = Timespec::try_from(longest).ok();
        let _ = poll(&mut [PollFd::new(&self.0, PollFlags::IN)], longest.as_ref());
        self.drain();
    }

    /// Resets the waker. Never blocks.
    pub fn drain(&self) {
        // This fails if `wake` was not called, which is fine.
        let _ = rustix::io::read(&self.0, &mut [0u8; 8]);
    }
}

impl AsFd for Waker {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}
