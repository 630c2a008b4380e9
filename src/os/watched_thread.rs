//! A thread whose end wakes another thread.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::{Waker, signals};

/// A thread that records its end before it wakes its watcher. `JoinHandle::is_finished` cannot do this job: it is still
/// false while the thread calls `wake`, so the watcher may go back to sleep.
pub struct WatchedThread {
    has_ended: Arc<AtomicBool>,
}

/// Reports that the thread has finished when this value is dropped, even during a panic.
struct FinishGuard {
    has_ended: Arc<AtomicBool>,
    watcher: Waker,
}

impl Drop for FinishGuard {
    fn drop(&mut self) {
        self.has_ended.store(true, Ordering::Release);
        self.watcher.wake();
    }
}

impl WatchedThread {
    /// Runs `work` in a thread that blocks signals, and wakes `watcher` afterwards.
    ///
    /// # Errors
    /// If the system cannot start another thread.
    pub fn start(name: &str, watcher: Waker, work: impl FnOnce() + Send + 'static) -> io::Result<Self> {
        let has_ended = Arc::new(AtomicBool::new(false));
        let end = FinishGuard {
            has_ended: Arc::clone(&has_ended),
            watcher,
        };
        signals::spawn(name, move || {
            work();
            drop(end);
        })?;
        Ok(Self { has_ended })
    }

    /// Whether the work is over, and everything that it owned has been dropped.
    pub fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::Acquire)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A wake-up that comes too early is seen only if the watcher wins a race.
    const RACES: usize = 2000;

    #[test]
    fn a_watcher_that_wakes_sees_the_end() {
        let watcher = Waker::new().unwrap();
        for _ in 0..RACES {
            let thread = WatchedThread::start("watched", watcher.clone(), || {}).unwrap();
            watcher.wait();
            assert!(thread.has_ended());
        }
    }
}
