//! Runs a broker, a worker or a listener as a thread of another command.

use std::cell::Cell;
use std::panic::{self, AssertUnwindSafe};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use signal_hook::consts::SIGTERM;

use super::signals::{self, Stop};
use super::{Waker, clock};
use crate::term::exit::Failure;

thread_local! {
    /// Unblocks the command that is waiting for this thread's role to become ready. The command is also unblocked when
    /// the thread exits and drops the sender.
    static READY: Cell<Option<mpsc::Sender<()>>> = const { Cell::new(None) };
}

/// Tells the command that the role of this thread is ready, if the command waits for that.
pub(super) fn report_ready() {
    drop(READY.take());
}

/// A role that has its own [`Stop`], so that its command decides when it ends.
pub struct RoleThread {
    stop: Arc<Stop>,
    command: Arc<Stop>,
    /// Woken when the role exits, and on every signal to the command.
    waker: Waker,
    result: mpsc::Receiver<Result<(), Failure>>,
}

impl RoleThread {
    /// Starts the thread. If `serve` fails, `command` is asked to finish.
    ///
    /// # Errors
    /// If no more threads or file descriptors are available.
    pub fn start<F>(name: &'static str, command: &Arc<Stop>, serve: F) -> Result<Self, Failure>
    where
        F: FnOnce(&Stop) -> Result<(), Failure> + Send + 'static,
    {
        let stop = Arc::new(Stop::default());
        let waker = Waker::new()?;
        let (sender, result) = mpsc::channel();
        command.register(&waker);
        let own_stop = Arc::clone(&stop);
        let own_command = Arc::clone(command);
        let own_waker = waker.clone();
        let thread = signals::spawn(name, move || {
            let result = panic::catch_unwind(AssertUnwindSafe(|| serve(&own_stop)));
            let result = result.unwrap_or_else(|_| Err(format!("the {name} panicked; please report this").into()));
            let has_failed = result.is_err();
            // This fails if the command is no longer waiting for the result.
            let _ = sender.send(result);
            if has_failed && own_command.stage() == 0 {
                own_command.raise(SIGTERM);
            }
            own_waker.wake();
        });
        thread.map_err(|error| format!("cannot start a thread: {error}; raise the limit of processes (ulimit -u)"))?;
        Ok(Self {
            stop,
            command: Arc::clone(command),
            waker,
            result,
        })
    }

    /// Like [`start`](Self::start), but returns only when the role has called [`ready`](super::notify::ready) or ended.
    ///
    /// # Errors
    /// If no more threads or file descriptors are available.
    pub fn start_and_wait<F>(name: &'static str, command: &Arc<Stop>, serve: F) -> Result<Self, Failure>
    where
        F: FnOnce(&Stop) -> Result<(), Failure> + Send + 'static,
    {
        let (sender, ready) = mpsc::channel();
        let role = Self::start(name, command, move |stop| {
            READY.set(Some(sender));
            serve(stop)
        })?;
        // Nothing is ever sent: this returns when the sender is dropped.
        let _ = ready.recv();
        Ok(role)
    }

    /// Passes SIGHUP to this role and the `other` one, until the command is asked to finish.
    pub fn pass_reloads(&self, other: &Self) {
        while self.command.stage() == 0 {
            if self.command.take_reload() {
                self.stop.reload();
                other.stop.reload();
            }
            self.waker.wait();
        }
    }

    /// Interrupts the role's current wait.
    pub fn wake(&self) {
        self.stop.wake();
    }

    /// The role's result, if it has exited by itself. In that case, do not call [`end`](Self::end).
    pub fn take_result(&self) -> Option<Result<(), Failure>> {
        self.result.try_recv().ok()
    }

    /// Asks the role to finish and waits for it. A second signal to the command stops the role immediately.
    ///
    /// # Errors
    /// The error of the role.
    pub fn end(self) -> Result<(), Failure> {
        self.stop.raise(SIGTERM);
        loop {
            if self.command.stage() > self.stop.stage() {
                self.stop.raise(SIGTERM);
            }
            match self.result.try_recv() {
                Err(mpsc::TryRecvError::Empty) => self.waker.wait(),
                result => return result.unwrap_or(Ok(())),
            }
        }
    }

    /// Like [`end`](Self::end), but stops the role immediately once `limit` has passed.
    ///
    /// # Errors
    /// The error of the role.
    pub fn end_within(self, limit: Duration) -> Result<(), Failure> {
        self.stop.raise(SIGTERM);
        let until = clock::now() + limit;
        while clock::now() < until && self.command.stage() <= self.stop.stage() {
            match self.result.try_recv() {
                Err(mpsc::TryRecvError::Empty) => self.waker.wait_at_most(until.since(clock::now())),
                result => return result.unwrap_or(Ok(())),
            }
        }
        self.end()
    }

    /// Stops the role immediately and waits for it to exit.
    ///
    /// # Errors
    /// The error of the role.
    pub fn cut(self) -> Result<(), Failure> {
        self.stop.raise(SIGTERM);
        self.end()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::os::notify;

    #[test]
    fn the_command_continues_once_the_role_is_ready() {
        let (steps, seen) = mpsc::channel();
        let (release, released) = mpsc::channel::<()>();
        let role = RoleThread::start_and_wait("role", &Arc::default(), move |_| {
            steps.send("listening").unwrap();
            notify::ready();
            released.recv().unwrap_err();
            Ok(())
        });
        assert_eq!(seen.try_recv(), Ok("listening"));
        drop(release);
        role.unwrap().end().unwrap();
    }

    #[test]
    fn the_command_continues_if_the_role_fails_first() {
        let role = RoleThread::start_and_wait("role", &Arc::default(), |_| Err("no socket".to_owned().into()));
        let error = role.unwrap().take_result().unwrap().unwrap_err();
        assert_eq!(error.to_string(), "no socket");
    }
}
