//! Threads that write files for the slots. A slot never waits for a disk: if a queue is full, the data is dropped and
//! the Hit continues.

use std::io;
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::Duration;

use zhit_core::protocol::limits::LINGER;

use crate::os::signals;
use crate::sync;

/// A thread with a queue of jobs.
pub(in crate::worker) struct Background<J> {
    queue: Arc<Queue<J>>,
    /// Disconnects when the thread has finished all jobs.
    ended: Mutex<Receiver<()>>,
}

impl<J: Send + 'static> Background<J> {
    /// Starts the thread. `run` takes jobs until there are no more.
    pub(in crate::worker) fn start(name: &str, run: impl FnOnce(&Queue<J>) + Send + 'static) -> io::Result<Self> {
        let (all_done, ended) = channel();
        let background = Self {
            queue: Arc::default(),
            ended: Mutex::new(ended),
        };
        let queue = Arc::clone(&background.queue);
        let run = move || {
            run(&queue);
            drop::<std::sync::mpsc::Sender<()>>(all_done);
        };
        signals::spawn(name, run)?;
        Ok(background)
    }

    /// Creates only the queue.
    #[cfg(test)]
    pub(in crate::worker) fn without_thread() -> Self {
        Self {
            queue: Arc::default(),
            ended: Mutex::new(channel().1),
        }
    }

    #[cfg(test)]
    pub(in crate::worker) fn queue(&self) -> &Queue<J> {
        &self.queue
    }

    /// The number of bytes queued for the disk.
    pub(in crate::worker) fn waiting_bytes(&self) -> usize {
        self.queue.lock().bytes
    }

    /// Queues a job that occupies `bytes` bytes.
    pub(in crate::worker) fn send(&self, bytes: usize, job: J) {
        let mut waiting = self.queue.lock();
        waiting.bytes += bytes;
        waiting.jobs.push(job);
        let is_first = waiting.jobs.len() == 1;
        drop(waiting);
        if is_first {
            self.queue.changed.notify_one();
        }
    }
}

impl<J> Drop for Background<J> {
    fn drop(&mut self) {
        self.queue.lock().is_closed = true;
        self.queue.changed.notify_one();
        // A disk that hangs must not keep the worker alive.
        let ended = sync::ignore_poison(self.ended.get_mut());
        let _ = ended.recv_timeout(LINGER);
    }
}

/// The jobs that are queued for a background thread.
pub(in crate::worker) struct Queue<J> {
    waiting: Mutex<JobQueue<J>>,
    changed: Condvar,
}

struct JobQueue<J> {
    jobs: Vec<J>,
    /// The size of these jobs plus the batch that the thread took last.
    bytes: usize,
    taken: usize,
    is_closed: bool,
}

impl<J> Default for Queue<J> {
    fn default() -> Self {
        let waiting = JobQueue {
            jobs: Vec::new(),
            bytes: 0,
            taken: 0,
            is_closed: false,
        };
        Self {
            waiting: Mutex::new(waiting),
            changed: Condvar::new(),
        }
    }
}

impl<J> Queue<J> {
    fn lock(&self) -> MutexGuard<'_, JobQueue<J>> {
        sync::lock(&self.waiting)
    }

    /// Marks the previous batch as done and returns the next, or `None` once there will be no more. Waits up to
    /// `longest` for the first job, then gathers more for `collect`, because waking the thread costs more than a small
    /// job.
    pub(in crate::worker) fn take(&self, longest: Duration, collect: Duration) -> Option<Vec<J>> {
        let mut waiting = self.lock();
        waiting.bytes -= std::mem::take(&mut waiting.taken);
        let is_empty = |waiting: &mut JobQueue<J>| waiting.jobs.is_empty() && !waiting.is_closed;
        let waited = self.changed.wait_timeout_while(waiting, longest, is_empty);
        let (mut waiting, _) = sync::ignore_poison(waited);
        if !waiting.jobs.is_empty() && !collect.is_zero() {
            let waited = self
                .changed
                .wait_timeout_while(waiting, collect, |waiting| !waiting.is_closed);
            (waiting, _) = sync::ignore_poison(waited);
        }
        waiting.taken = waiting.bytes;
        let jobs = std::mem::take(&mut waiting.jobs);
        (!jobs.is_empty() || !waiting.is_closed).then_some(jobs)
    }
}
