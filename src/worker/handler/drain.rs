//! Decides how long to read a handler's pipes after its process has exited, while other processes still hold them.
//! Pure.
//!
//! The drain is brief, because a daemon may hold the pipes forever. But a *writer*, a process that holds them and that
//! zhit would kill, may be a filter that is still finishing the reply. After a successful exit, the drain is therefore
//! extended for as long as there are writers.

use std::time::Duration;

use zhit_core::protocol::Moment;

/// The drain ends after this time without output.
const QUIET: Duration = Duration::from_millis(50);

/// The drain ends after this time, even if other processes are still writing.
const LONGEST: Duration = Duration::from_secs(1);

/// The drain of a process that has exited.
pub(super) struct Drain {
    quiet_at: Moment,
    over_at: Moment,
    /// When the process exited, plus the time spent blocked.
    began_at: Moment,
    /// Whether a search has shown that no writer is left.
    are_writers_gone: bool,
    /// When the output ran out of room. Time spent blocked does not count.
    blocked_at: Option<Moment>,
    /// Whether output of the process itself is still unread. The drain cannot end before it is read.
    has_unread: bool,
}

impl Drain {
    pub(super) fn new(now: Moment) -> Self {
        Self {
            quiet_at: now + QUIET,
            over_at: now + LONGEST,
            began_at: now,
            are_writers_gone: false,
            blocked_at: None,
            has_unread: true,
        }
    }

    /// Call this after each turn, saying whether there is room for output (`has_room`), whether the turn read any
    /// (`has_output`), and whether output from the process itself is still unread (`has_unread`).
    pub(super) fn on_turn(&mut self, now: Moment, has_room: bool, has_output: bool, has_unread: bool) {
        if let Some(blocked_at) = self.blocked_at.take() {
            self.over_at += now.since(blocked_at);
            self.began_at += now.since(blocked_at);
        }
        if !has_room {
            self.blocked_at = Some(now);
        }
        if has_output || !has_room {
            self.quiet_at = now + QUIET;
        }
        if has_unread {
            self.over_at = now + LONGEST;
        }
        self.has_unread = has_unread;
    }

    /// Whether the caller must search for writers before the drain ends.
    pub(super) const fn may_have_writers(&self) -> bool {
        !self.are_writers_gone
    }

    /// Extends the drain until the next search, unless the writers have already had this long. Returns whether it did.
    pub(super) fn on_writers_found(&mut self, now: Moment, limit: Duration) -> bool {
        let give_up_at = self.began_at + limit;
        self.quiet_at = give_up_at.min(now + QUIET);
        self.over_at = self.quiet_at;
        now < give_up_at
    }

    /// Records that no writer is left. The last one may have left unread output.
    pub(super) const fn on_writers_gone(&mut self, has_unread: bool) {
        self.are_writers_gone = true;
        self.has_unread = has_unread;
    }

    /// When the drain ends if no more output arrives; `None` while unread output is waiting.
    pub(super) fn over_at(&self) -> Option<Moment> {
        let may_end = self.blocked_at.is_none() && !self.has_unread;
        may_end.then(|| self.quiet_at.min(self.over_at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Moment = Moment::from_micros(1_000_000);

    fn ms(count: u64) -> Moment {
        START + Duration::from_millis(count)
    }

    #[test]
    fn silence_ends_the_drain() {
        let mut drain = Drain::new(START);
        drain.on_turn(ms(0), true, false, false);
        assert_eq!(drain.over_at(), Some(ms(50)));
        drain.on_turn(ms(40), true, true, false);
        assert_eq!(drain.over_at(), Some(ms(90)));
    }

    #[test]
    fn the_drain_ends_although_others_still_write() {
        let mut drain = Drain::new(START);
        for at in (0..=990).step_by(10) {
            drain.on_turn(ms(at), true, true, false);
        }
        assert_eq!(drain.over_at(), Some(ms(1000)));
    }

    #[test]
    fn writers_extend_the_drain_up_to_their_limit_which_excludes_a_slow_reader() {
        let limit = Duration::from_secs(2);
        let mut drain = Drain::new(START);
        drain.on_turn(ms(0), false, true, false);
        drain.on_turn(ms(5000), true, false, false);
        assert!(drain.on_writers_found(ms(5000), limit));
        assert_eq!(drain.over_at(), Some(ms(5050)));
        assert!(drain.on_writers_found(ms(6990), limit));
        assert_eq!(drain.over_at(), Some(ms(7000)));
        assert!(!drain.on_writers_found(ms(7000), limit));
    }

    #[test]
    fn unread_output_and_missing_room_stop_the_clock() {
        let mut drain = Drain::new(START);
        drain.on_turn(ms(500), true, true, true);
        assert_eq!(drain.over_at(), None);
        drain.on_turn(ms(600), true, true, false);
        for at in (610..5600).step_by(10) {
            drain.on_turn(ms(at), false, false, false);
            assert_eq!(drain.over_at(), None);
        }
        for at in (5610..7000).step_by(10) {
            drain.on_turn(ms(at), true, true, false);
        }
        // One second after the last unread output, and the five seconds without room.
        assert_eq!(drain.over_at(), Some(ms(6500)));
    }
}
