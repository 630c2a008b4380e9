//! Waits for messages that may arrive within microseconds: polls for a moment, and then sleeps.
//!
//! Waking a thread takes about half of a round trip on an idle machine (`src/README.md`, "Speed"). If polling
//! was in vain, the next waits sleep at once, until a message arrives soon again. So a slow peer costs only one round
//! of polling.

use std::time::Duration;

use zhit_core::protocol::limits::SPIN_FOR;

use crate::net::{NetError, Poll, Ready};
use crate::os::clock;

/// Waits, and remembers whether polling is worthwhile.
#[derive(Debug, Default)]
pub struct Spin {
    /// Whether the last polling was in vain.
    sleeps_at_once: bool,
}

impl Spin {
    /// Like [`Poll::wait`]. `expects`: whether a message may arrive at once.
    pub fn wait(&mut self, mut poll: Poll<'_>, timeout: Duration, expects: bool) -> Result<Ready, NetError> {
        if !expects || timeout <= SPIN_FOR {
            return poll.wait(Some(timeout));
        }
        let began = clock::now();
        while !self.sleeps_at_once {
            if poll.check_ready()? {
                return Ok(poll.into_ready());
            }
            // Another thread may need this processor to send the message.
            std::thread::yield_now();
            self.sleeps_at_once = clock::now().since(began) >= SPIN_FOR;
        }
        let ready = poll.wait(Some(timeout))?;
        self.on_woken(clock::now().since(began), !ready.is_empty());
        Ok(ready)
    }

    /// The thread has slept for this long. If a message came soon, polling will probably find the next one.
    fn on_woken(&mut self, slept_for: Duration, has_message: bool) {
        self.sleeps_at_once &= !has_message || slept_for >= SPIN_FOR * 2;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::Interest;
    use crate::os::Waker;

    #[test]
    fn after_polling_in_vain_it_sleeps_until_a_message_comes_soon() {
        let waker = Waker::new().unwrap();
        let mut spin = Spin::default();
        let mut wait = |timeout| {
            let mut poll = Poll::new();
            let key = poll.fd(&waker, Interest::READ);
            let ready = spin.wait(poll, timeout, true).unwrap();
            (ready.readable(key), spin.sleeps_at_once)
        };
        let long = Duration::from_millis(20);
        waker.wake();
        assert_eq!(wait(long), (true, false), "the waker is already awake");
        waker.drain();
        assert_eq!(wait(long), (false, true), "the wait times out");
        assert_eq!(wait(long), (false, true));
        waker.wake();
        // If the kernel interrupts this thread during a wait, the message counts as late.
        assert!((0..1000).any(|_| wait(long) == (true, false)), "it is awake at once");
        waker.drain();
        assert_eq!(wait(SPIN_FOR), (false, false), "such a short wait does not poll");
    }

    #[test]
    fn late_messages_do_not_start_polling_again() {
        let mut spin = Spin { sleeps_at_once: true };
        spin.on_woken(SPIN_FOR * 2, true);
        assert!(spin.sleeps_at_once);
        spin.on_woken(SPIN_FOR, false);
        assert!(spin.sleeps_at_once);
        spin.on_woken(SPIN_FOR, true);
        assert!(!spin.sleeps_at_once);
    }
}
