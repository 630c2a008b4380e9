//! Tracks what the busy slots are doing. Large clusters have too many slots to ask every second, so the slots take
//! turns. Pure.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use zhit_core::protocol::message::{State, WorkState};
use zhit_core::protocol::{Moment, SlotId};

use crate::inspect::query::inquiry::{Answer, HostQuestion, Inquiry, Question};
use crate::inspect::query::slots::does_since;

/// The maximum number of slots asked at a time. The connected broker has to forward each question and answer.
const ASKED_MAX: usize = 60;

/// How many of those queries go to the slots with the longest-running requests. These slots appear on screen, so they
/// are queried in every round.
const SHOWN: usize = 20;

/// A running request, or the pause since a Hit's last request.
#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) host: String,
    pub(super) slot: SlotId,
    /// The slot's pool; empty if unknown.
    pub(super) pool: String,
    pub(super) took: Duration,
    pub(super) state: State,
}

impl Request {
    /// Whether the Hit is between requests.
    pub(super) fn is_idle(&self) -> bool {
        self.state.state == WorkState::Idle
    }
}

/// The last answer of each busy slot, and when it was asked.
#[derive(Debug, Default)]
pub(super) struct Requests(BTreeMap<HostQuestion, (Moment, Option<State>)>);

impl Requests {
    /// Chooses which of these busy slots to ask now, and forgets all others.
    pub(super) fn choose(&mut self, now: Moment, busy: Vec<HostQuestion>) -> Vec<HostQuestion> {
        let listed: BTreeSet<&HostQuestion> = busy.iter().collect();
        self.0.retain(|slot, _| listed.contains(slot));
        let longest = self.longest(now).into_iter().filter(|request| !request.is_idle());
        let longest: BTreeSet<HostQuestion> = longest
            .take(SHOWN)
            .map(|request| (request.host, Question::Slot(request.slot)))
            .collect();
        let mut slots = busy;
        let asked_at = |slot: &HostQuestion| self.0.get(slot).map_or(Moment::ZERO, |(at, _)| *at);
        slots.sort_by_key(|slot| (!longest.contains(slot), asked_at(slot)));
        slots.truncate(ASKED_MAX);
        slots
    }

    /// Records the answers of slots that were asked at this time.
    pub(super) fn record(&mut self, now: Moment, slots: &Inquiry) {
        for (slot, answer) in slots.answers() {
            let state = match answer {
                Answer::State(state, _) => Some((**state).clone()),
                _ => None,
            };
            self.0.insert(slot.clone(), (now, state));
        }
    }

    /// Returns the running requests and idle periods of all Hits, longest first. Hung requests come before all others.
    pub(super) fn longest(&self, now: Moment) -> Vec<Request> {
        let all = self.0.iter().filter_map(|((host, question), (at, state))| {
            let (Question::Slot(slot), Some(state)) = (*question, state) else {
                return None;
            };
            if state.hit.is_none() {
                return None;
            }
            let took = does_since(state)?;
            Some(Request {
                host: host.clone(),
                slot,
                pool: String::new(),
                took: took + now.since(*at),
                state: state.clone(),
            })
        });
        let mut all: Vec<Request> = all.collect();
        let is_hung = |state: &State| matches!(state.state, WorkState::Stopped | WorkState::Stalled);
        all.sort_by_key(|request| (!is_hung(&request.state), Reverse(request.took)));
        all
    }
}

#[cfg(test)]
mod tests {
    use zhit_core::protocol::{HitId, Message, WorkerId};

    use super::*;

    fn slot(number: u32) -> HostQuestion {
        let slot = SlotId::new(WorkerId(1), number);
        ("alpha".to_owned(), Question::Slot(slot))
    }

    /// Slot 400 has the longest request, and slot 399 is idle.
    fn answers(slots: &[HostQuestion]) -> Inquiry {
        let mut inquiry = Inquiry::new(slots.iter().cloned());
        for (host, question) in slots {
            let Question::Slot(slot) = *question else {
                panic!("{question:?}")
            };
            let is_idle = slot.number == 399;
            let state = State {
                nonce: 1,
                slot,
                hit: HitId(slot.number.into()),
                state: if is_idle { WorkState::Idle } else { WorkState::Running },
                elapsed_ms: if is_idle { 0 } else { u64::from(slot.number) * 1000 },
                idle_ms: is_idle.then_some(5000),
                ..State::default()
            };
            inquiry.record(host.clone(), Ok(Message::State(state)), |_| Some(Duration::ZERO));
        }
        inquiry
    }

    #[test]
    fn all_busy_slots_are_asked_in_turns_and_the_longest_requests_each_time() {
        let mut requests = Requests::default();
        let busy: Vec<HostQuestion> = (1..=400).map(slot).collect();
        let mut rounds = 0;
        while requests.0.len() < 400 {
            rounds += 1;
            let now = Moment::from_micros(rounds * 1_000_000);
            let asked = requests.choose(now, busy.clone());
            assert_eq!(asked.len(), ASKED_MAX);
            requests.record(now, &answers(&asked));
        }
        assert_eq!(
            rounds,
            10,
            "one in the first round asks {ASKED_MAX} new slots, later ones {}",
            ASKED_MAX - SHOWN
        );
        let later = Moment::from_micros((rounds + 3) * 1_000_000);
        let longest = requests.longest(later);
        assert_eq!((longest.len(), longest[0].slot.number), (400, 400));
        assert_eq!(longest[0].took, Duration::from_secs(403), "three seconds have passed");
        assert!(requests.choose(later, busy).contains(&slot(400)));
        assert_eq!(requests.choose(later, vec![slot(7)]), [slot(7)]);
        assert_eq!(requests.longest(later).len(), 1);
    }
}
