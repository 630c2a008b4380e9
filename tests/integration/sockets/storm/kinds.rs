//! Counts the kinds of callers that have actually occurred. A run continues until it has seen every kind with every
//! transport and server language.

use std::collections::BTreeMap;

use super::caller::{End, Ran, Record};
use super::plan::{ACTS, Act, CallerPlan, Language, TRANSPORTS, Transport};
use super::request::FAILED;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// A request ended the way its `Act` intends.
    Act(Act),
    /// A request with several frames was answered.
    ManyFrames,
    /// A caller that continued a session got a reply.
    Session,
    /// A caller disconnected before its first request.
    CutGreeting,
}

type Case = (Kind, Transport, Language);

#[derive(Debug)]
pub(super) struct Kinds {
    counts: BTreeMap<Case, u64>,
    pub(super) callers: u64,
}

impl Kinds {
    pub(super) fn new(languages: &[Language]) -> Self {
        let acts = ACTS.map(|(_, act)| Kind::Act(act));
        let mut counts = BTreeMap::new();
        for kind in acts
            .into_iter()
            .chain([Kind::ManyFrames, Kind::Session, Kind::CutGreeting])
        {
            for transport in TRANSPORTS {
                counts.extend(languages.iter().map(|language| ((kind, transport, *language), 0)));
            }
        }
        Self { counts, callers: 0 }
    }

    pub(super) fn count(&mut self, record: &Record) {
        self.callers += 1;
        let caller = &record.caller;
        let mut count = |kind, has_happened: bool| {
            *self
                .counts
                .entry((kind, caller.transport, caller.language))
                .or_default() += u64::from(has_happened);
        };
        count(Kind::CutGreeting, caller.steps.is_empty());
        for (step, (ran, end)) in caller.steps.iter().zip(&record.requests) {
            count(Kind::Act(step.act), is_intended(step.act, *ran, end));
            count(Kind::ManyFrames, step.frames > 1 && *end == End::Answered);
            count(Kind::Session, record.continues && *end == End::Answered);
        }
    }

    pub(super) fn missing(&self) -> Vec<Case> {
        self.counts
            .iter()
            .filter(|(_, count)| **count == 0)
            .map(|(case, _)| *case)
            .collect()
    }

    /// Whether the first steps of this plan aim for a kind that has not occurred yet.
    pub(super) fn needs(&self, callers: &[CallerPlan]) -> bool {
        callers.iter().take(2).enumerate().any(|(at, caller)| {
            let is_missing = |kind| self.counts.get(&(kind, caller.transport, caller.language)) == Some(&0);
            (caller.steps.is_empty() && is_missing(Kind::CutGreeting))
                || (at > 0 && is_missing(Kind::Session))
                || caller.steps.iter().take(2).any(|step| is_missing(Kind::Act(step.act)))
        })
    }

    pub(super) fn totals(&self) -> BTreeMap<Kind, u64> {
        let mut totals = BTreeMap::new();
        for ((kind, ..), count) in &self.counts {
            *totals.entry(*kind).or_default() += count;
        }
        totals
    }
}

fn is_intended(act: Act, ran: Ran, end: &End) -> bool {
    match act {
        Act::Ask => *end == End::Answered,
        Act::Fail => *end == End::Failed(FAILED),
        Act::MissDeadline => *end == End::LATE,
        Act::CancelAtOnce | Act::CancelRunning => end.is_reply() && *end != End::LATE,
        Act::LoseHit => matches!(end, End::Over(over) if over.maybe > 0),
        Act::CutRequest(_) | Act::CutReplyHead => *end == End::Cut,
        Act::CutReply => *end == End::Cut && ran == Ran::Yes,
    }
}
