//! Runs a broker, a worker or a listener as a thread of another command.

use std::panic::{self, AssertUnwindSafe};
use std::sync::{Arc, mpsc};

use signal_hook::consts::SIGTERM;

use super::Waker;
use super::signals::{self, Stop};
use crate::term::exit::Failure;

/// A role that has its own [`Stop`], so that its command decides when it ends.
pub struct RoleThread {
    stop: Arc<Stop>,
    command: Arc<Stop>,
    /// Wakes at the end of the role, and at each signal to the command.
    waker: Waker,
    result: mpsc::Receiver<Result<(), Failure>>,
}

impl RoleThread {
    /// Starts the thread. If `serve` fails, `command` is asked to finish.
    ///
    /// # Errors
    /// If the system has no thread or no file descriptor left.
    pub fn start<F>(name: &'static str, command: &Arc<Stop>, serve: F) -> Result<Self, Failure>
    where
        F: FnOnce(&Stop) -> Result<(), Failure> + Send + 'static,
    {
        let (stop, waker, (sender, result)) = (Arc::new(Stop::default()), Waker::new()?, mpsc::channel());
        command.register(&waker);
        let (own_stop, own_command, own_waker) = (Arc::clone(&stop), Arc::clone(command), waker.clone());
        let thread = signals::spawn(name, move || {
            let result = panic::catch_unwind(AssertUnwindSafe(|| serve(&own_stop)));
            let result = result.unwrap_or_else(|_| Err(format!("the {name} has panicked; please report this").into()));
            let has_failed = result.is_err();
            // This fails if the command has given up.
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

    /// Ends the current wait of the role.
    pub fn wake(&self) {
        self.stop.wake();
    }

    /// The result of the role, if it has ended by itself. Then do not call [`end`](Self::end).
    pub fn take_result(&self) -> Option<Result<(), Failure>> {
        self.result.try_recv().ok()
    }

    /// Asks the role to finish, and waits for its end. After the command's second signal, the role stops at once.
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

    /// Stops the role at once, and waits for its end.
    ///
    /// # Errors
    /// The error of the role.
    pub fn cut(self) -> Result<(), Failure> {
        self.stop.raise(SIGTERM);
        self.end()
    }
}
