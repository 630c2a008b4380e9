//! The steps for which stderr has no room yet, and the other text that must follow them. Pure.

use std::collections::VecDeque;
use std::time::Duration;

use zhit_core::protocol::Moment;

/// The most memory that held steps may take. This covers a burst of about 100,000 lines.
const STEP_BYTES_MAX: usize = 8 * 1024 * 1024;

/// How long steps may delay other text, or the exit, while stderr's reader takes nothing. A busy reader needs less.
const READER_PATIENCE: Duration = Duration::from_secs(1);

/// What to do next.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Next {
    Step(Vec<u8>),
    Message(Vec<u8>),
    /// Say that steps are missing here.
    Gap,
    /// Try again soon.
    Wait,
    Done,
}

pub(super) struct Held {
    /// Only steps, messages and gaps.
    entries: VecDeque<Next>,
    step_bytes: usize,
    messages: usize,
    /// Since when stderr has had no room for a step.
    full_since: Option<Moment>,
    /// Whether the last gap was reported, and no step has been written since.
    is_within_gap: bool,
    /// Set once the command only waits for its steps.
    pub(super) is_ending: bool,
}

impl Held {
    pub(super) const fn new() -> Self {
        Self {
            entries: VecDeque::new(),
            step_bytes: 0,
            messages: 0,
            full_since: None,
            is_within_gap: false,
            is_ending: false,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) const fn has_messages(&self) -> bool {
        self.messages > 0
    }

    pub(super) fn add_step(&mut self, line: &[u8]) {
        if self.step_bytes + line.len() <= STEP_BYTES_MAX {
            self.step_bytes += line.len();
            self.entries.push_back(Next::Step(line.to_vec()));
        } else if self.entries.back() != Some(&Next::Gap) {
            self.entries.push_back(Next::Gap);
        }
    }

    pub(super) fn add_message(&mut self, text: &[u8]) {
        self.messages += 1;
        self.entries.push_back(Next::Message(text.to_vec()));
    }

    /// Drops all steps.
    pub(super) fn drop_steps(&mut self) {
        if std::mem::take(&mut self.step_bytes) > 0 {
            self.entries.retain(|entry| matches!(entry, Next::Message(_)));
            self.entries.push_front(Next::Gap);
        }
    }

    /// Takes the next text to write. `has_room` says whether stderr can take a step.
    pub(super) fn next(&mut self, now: Moment, has_room: impl FnOnce() -> bool) -> Next {
        if matches!(self.entries.front(), Some(Next::Step(_))) && !has_room() {
            let is_stalled = now.since(*self.full_since.get_or_insert(now)) >= READER_PATIENCE;
            if !is_stalled || !(self.has_messages() || self.is_ending) {
                return Next::Wait;
            }
            self.drop_steps();
        }
        loop {
            let next = self.entries.pop_front().unwrap_or(Next::Done);
            match &next {
                Next::Step(line) => {
                    self.step_bytes -= line.len();
                    self.full_since = None;
                    self.is_within_gap = false;
                }
                Next::Message(_) => self.messages -= 1,
                // A note before each message would fill the pipe, too.
                Next::Gap if std::mem::replace(&mut self.is_within_gap, true) => continue,
                Next::Gap | Next::Wait | Next::Done => {}
            }
            return next;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_reader_gets_everything_in_order() {
        let mut held = Held::new();
        held.add_step(b"1");
        held.add_step(b"2");
        held.add_message(b"error");
        let mut now = Moment::ZERO;
        for step in [b"1", b"2"] {
            assert_eq!(held.next(now, || false), Next::Wait);
            now += READER_PATIENCE * 3 / 4;
            assert_eq!(held.next(now, || false), Next::Wait);
            assert_eq!(held.next(now, || true), Next::Step(step.to_vec()));
        }
        assert_eq!(held.next(now, || false), Next::Message(b"error".to_vec()));
        assert_eq!(held.next(now, || false), Next::Done);
    }

    #[test]
    fn steps_are_dropped_only_if_something_waits_for_them() {
        let mut held = Held::new();
        let late = Moment::ZERO + READER_PATIENCE;
        held.add_step(b"1");
        assert_eq!(held.next(Moment::ZERO, || false), Next::Wait);
        assert_eq!(held.next(late, || false), Next::Wait);
        held.add_message(b"a");
        assert_eq!(held.next(late, || false), Next::Gap);
        assert_eq!(held.next(late, || false), Next::Message(b"a".to_vec()));
        held.add_step(b"2");
        held.add_message(b"b");
        assert_eq!(held.next(late, || false), Next::Message(b"b".to_vec()));
        held.add_step(b"3");
        held.is_ending = true;
        assert_eq!(held.next(late, || false), Next::Done);
    }

    #[test]
    fn a_flood_of_steps_leaves_one_gap() {
        let mut held = Held::new();
        held.add_step(&vec![b'x'; STEP_BYTES_MAX]);
        held.add_step(b"1");
        held.add_step(b"2");
        assert!(matches!(held.next(Moment::ZERO, || true), Next::Step(_)));
        assert_eq!(held.next(Moment::ZERO, || true), Next::Gap);
        assert_eq!(held.next(Moment::ZERO, || true), Next::Done);
    }
}
