//! Questions to brokers and slots, each with its answer. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use zhit_core::protocol::Message;
use zhit_core::protocol::ids::{HitId, ReturnPath, SlotId};
use zhit_core::protocol::message::{
    EndHit, EndResult, ListUsage, Manage, Managed, Ping, Pong, Probe, State, Usage, WorkState,
};
use zhit_core::text::human::span;
use zhit_core::unreachable::UnreachableCause;

use super::hosts::problem;

/// A question for a host's broker or for one of its slots. A host receives its questions in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Question {
    /// Asks the broker to end the Hit with this id. The number is the [id of the command](EndHit::id).
    End(HitId, u64),
    /// Asks the broker to carry out this inquiry's order.
    Order,
    /// Asks which slots are serving a Hit, and which clients are waiting.
    Usage,
    /// Asks for the state of the broker and its workers.
    Broker,
    /// Asks what this slot is doing.
    Slot(SlotId),
}

/// A host, and the question addressed to it.
pub(crate) type HostQuestion = (String, Question);

/// The result of a question.
#[derive(Clone, Debug)]
pub(crate) enum Answer {
    /// The broker's answer and the round-trip time.
    Pong(Box<Pong>, Duration),
    /// The slot's answer and the round-trip time.
    State(Box<State>, Duration),
    /// The busy slots and waiting clients.
    Usage(Usage),
    /// The broker's answer to a request to end a Hit.
    End(EndResult),
    /// The broker's answer to an order.
    Managed(Managed),
    /// The host is unreachable, but a broker remembers that it was drained, so it was probably switched off on purpose.
    Off,
    /// The broker answered only later questions, as it does if the sender may not ask this one.
    Skipped,
    /// The connected broker reports that it cannot reach the recipient's host, for this reason.
    Unreachable(String),
    /// No answer within this time.
    Silent(Duration),
    /// No broker answered within this time, and the command's own connection to the host showed why.
    Unconnected(Duration, UnreachableCause),
}

impl Answer {
    /// Why the recipient did not answer; `None` if it did.
    pub(crate) fn silence_reason(&self) -> Option<String> {
        match self {
            Self::End(EndResult::Unregistered) => Some(
                "a slot there has not registered with the new broker yet; if its worker is stopped, continue it (kill -CONT)"
                    .to_owned(),
            ),
            Self::Pong(..) | Self::State(..) | Self::Usage(_) | Self::End(_) | Self::Managed(_) => None,
            Self::Off => Some("it was drained, and does not answer now".to_owned()),
            Self::Skipped => Some("its broker skipped the question, perhaps because you may not ask it".to_owned()),
            Self::Unreachable(reason) => Some(reason.clone()),
            Self::Silent(waited) => Some(format!("no answer within {}", span(*waited))),
            Self::Unconnected(waited, cause) => Some(cause.after(&Self::Silent(*waited).silence_reason()?)),
        }
    }

    /// Whether this answer is provisional, because the recipient will soon know more.
    const fn is_early(&self) -> bool {
        matches!(self, Self::End(EndResult::Unregistered))
    }

    /// Whether the recipient has not answered, or reports a problem.
    fn has_problem(&self) -> bool {
        match self {
            Self::Pong(pong, _) => problem(pong).is_some(),
            Self::State(state, _) => matches!(state.state, WorkState::Stopped | WorkState::Stalled),
            Self::Usage(_) | Self::End(_) | Self::Managed(_) | Self::Off | Self::Skipped => false,
            Self::Unreachable(_) | Self::Silent(_) | Self::Unconnected(..) => true,
        }
    }
}

/// A set of questions, one per recipient, and the answers received so far.
#[derive(Clone, Debug)]
pub(crate) struct Inquiry {
    all: BTreeMap<HostQuestion, Option<Answer>>,
    /// Who is ending a Hit. This is reported to the Hit's client.
    by: String,
    /// The message for [`Question::Order`].
    order: Option<Manage>,
    /// The addresses of the hosts that did not answer, where known.
    addresses: BTreeMap<String, String>,
}

impl Inquiry {
    pub(crate) fn new(all: impl IntoIterator<Item = HostQuestion>) -> Self {
        Self {
            all: all.into_iter().map(|recipient| (recipient, None)).collect(),
            by: String::new(),
            order: None,
            addresses: BTreeMap::new(),
        }
    }

    /// An order to the broker of its host.
    pub(crate) fn of_order(order: Manage) -> Self {
        let all = Self::new([(order.host.clone(), Question::Order)]);
        Self {
            order: Some(order),
            ..all
        }
    }

    /// Creates an inquiry that sends these questions, followed by a PING, to each host's broker.
    pub(crate) fn of_hosts(hosts: &[String], questions: &[Question]) -> Self {
        let questions = || questions.iter().chain([&Question::Broker]);
        Self::new(
            hosts
                .iter()
                .flat_map(|host| questions().map(|question| (host.clone(), *question))),
        )
    }

    /// A finished PING to one host.
    pub(crate) fn of_ping(host: String, answer: Option<Answer>) -> Self {
        let mut inquiry = Self::new([]);
        inquiry.all.insert((host, Question::Broker), answer);
        inquiry
    }

    /// Sets who is ending a Hit, which is reported to the Hit's client.
    pub(crate) fn by(self, by: String) -> Self {
        Self { by, ..self }
    }

    /// Looks up the address of each host that did not answer.
    pub(crate) fn add_addresses(&mut self, address_of: impl Fn(&str) -> Option<String>) {
        let silent = self.answers().filter(|(_, answer)| answer.silence_reason().is_some());
        let known = silent.filter_map(|((host, _), _)| Some((host.clone(), address_of(host)?)));
        self.addresses = known.collect();
    }

    /// Looks up why each silent host could not be reached.
    pub(crate) fn add_causes(&mut self, mut cause_of: impl FnMut(&str) -> Option<UnreachableCause>) {
        for ((host, _), answer) in &mut self.all {
            if let Some(Answer::Silent(waited)) = answer
                && let Some(cause) = cause_of(host)
            {
                *answer = Some(Answer::Unconnected(*waited, cause));
            }
        }
    }

    /// The state of a host that gave this answer instead of PONG.
    pub(crate) fn not_reached(&self, host: &str, answer: &Answer) -> String {
        let reason = answer.silence_reason().unwrap_or_default();
        match self.addresses.get(host) {
            Some(address) => format!("not reached: {reason} (address {address})"),
            None => format!("not reached: {reason}"),
        }
    }

    /// The unanswered questions, each with the host whose broker must receive it. All carry `nonce`.
    pub(crate) fn questions(&self, nonce: u64) -> Vec<(&str, Message)> {
        if self.ending().is_some() {
            // One host has already found the Hit, so there is no need to ask the others.
            return Vec::new();
        }
        let is_open = |answer: &Option<Answer>| answer.as_ref().is_none_or(Answer::is_early);
        let unanswered = self.all.iter().filter(|(_, answer)| is_open(answer));
        let message = |question: Question| {
            Some(match question {
                Question::End(hit, id) => Message::EndHit(EndHit {
                    nonce,
                    hit,
                    by: self.by.clone(),
                    owner: String::new(),
                    id,
                }),
                Question::Order => Message::Manage(Manage {
                    nonce,
                    ..self.order.clone()?
                }),
                Question::Usage => Message::ListUsage(ListUsage { nonce }),
                Question::Broker => Message::Ping(Ping { nonce }),
                Question::Slot(slot) => Message::Probe(Probe {
                    nonce,
                    slot,
                    path: ReturnPath::default(),
                }),
            })
        };
        unanswered
            .filter_map(|((host, question), _)| Some((host.as_str(), message(*question)?)))
            .collect()
    }

    /// Records a message from this host, or why the host is unreachable. `rtt` maps a nonce to its round-trip time, or
    /// to `None` if this inquiry did not send it.
    pub(crate) fn record(
        &mut self,
        host: String,
        message: Result<Message, String>,
        rtt: impl Fn(u64) -> Option<Duration>,
    ) {
        let (question, answer) = match message {
            Ok(Message::Pong(pong)) => {
                let Some(rtt) = rtt(pong.nonce) else { return };
                (Question::Broker, Answer::Pong(Box::new(pong), rtt))
            }
            Ok(Message::State(state)) => {
                let Some(rtt) = rtt(state.nonce) else { return };
                (Question::Slot(state.slot), Answer::State(Box::new(state), rtt))
            }
            Ok(Message::Usage(usage)) if rtt(usage.nonce).is_some() => (Question::Usage, Answer::Usage(usage)),
            Ok(Message::Ending(end)) if rtt(end.nonce).is_some() => {
                let mut asked = self.all.keys().map(|(_, question)| *question);
                let Some(question) = asked.find(|asked| matches!(asked, Question::End(hit, _) if *hit == end.hit))
                else {
                    return;
                };
                (question, Answer::End(end.result))
            }
            Ok(Message::Managed(managed)) if rtt(managed.nonce).is_some() => {
                (Question::Order, Answer::Managed(managed))
            }
            Ok(_) => return,
            Err(reason) => return self.record_others(&host, |_| true, &Answer::Unreachable(reason)),
        };
        if question == Question::Broker {
            // A broker answers its questions in order.
            self.record_others(&host, |other| other < Question::Broker, &Answer::Skipped);
        }
        if let Some(place) = self.all.get_mut(&(host, question))
            && place.as_ref().is_none_or(Answer::is_early)
        {
            *place = Some(answer);
        }
    }

    /// Records this answer for each of a host's unanswered questions that `are_meant` selects.
    fn record_others(&mut self, host: &str, are_meant: impl Fn(Question) -> bool, answer: &Answer) {
        for ((other, question), place) in &mut self.all {
            if other == host && are_meant(*question) {
                place.get_or_insert_with(|| answer.clone());
            }
        }
    }

    /// Ends the inquiry after `waited`: each recipient without an answer counts as silent.
    pub(crate) fn give_up(&mut self, waited: Duration) {
        for answer in self.all.values_mut() {
            answer.get_or_insert(Answer::Silent(waited));
        }
    }

    /// Marks each `drained` host that has not answered as switched off.
    pub(crate) fn excuse(&mut self, drained: &BTreeSet<&String>) {
        for ((host, question), answer) in &mut self.all {
            let is_missing = matches!(answer, Some(Answer::Unreachable(_) | Answer::Silent(_)));
            if is_missing && *question == Question::Broker && drained.contains(host) {
                *answer = Some(Answer::Off);
            }
        }
    }

    /// The answer to the only question.
    pub(crate) fn into_answer(self) -> Option<Answer> {
        self.all.into_values().next().flatten()
    }

    /// The answer of a host to this question.
    pub(crate) fn answer(&self, host: &str, question: Question) -> Option<&Answer> {
        self.all.get(&(host.to_owned(), question))?.as_ref()
    }

    /// The host that has the Hit being closed, together with its response.
    pub(crate) fn ending(&self) -> Option<(&str, EndResult)> {
        self.answers().find_map(|((host, _), answer)| match answer {
            Answer::End(result @ (EndResult::Ending | EndResult::Ambiguous)) => Some((host.as_str(), *result)),
            _ => None,
        })
    }

    /// The answers to PING.
    pub(crate) fn pongs(&self) -> impl Iterator<Item = &Pong> {
        self.answers().filter_map(|(_, answer)| match answer {
            Answer::Pong(pong, _) => Some(&**pong),
            _ => None,
        })
    }

    pub(crate) fn answers_mut(&mut self) -> impl Iterator<Item = &mut Answer> {
        self.all.values_mut().flatten()
    }

    pub(crate) fn recipients(&self) -> impl Iterator<Item = &HostQuestion> {
        self.all.keys()
    }

    /// All answers, sorted by recipient.
    pub(crate) fn answers(&self) -> impl Iterator<Item = (&HostQuestion, &Answer)> {
        self.all
            .iter()
            .filter_map(|(recipient, answer)| Some((recipient, answer.as_ref()?)))
    }

    /// Whether an answer is missing or reports a problem.
    pub(crate) fn is_incomplete(&self) -> bool {
        self.all
            .values()
            .any(|answer| answer.as_ref().is_none_or(Answer::has_problem))
    }

    /// Whether there is any answer, even if it only reports an unreachable host.
    pub(crate) fn has_answer(&self) -> bool {
        self.answers()
            .any(|(_, answer)| !matches!(answer, Answer::Silent(_) | Answer::Unconnected(..)))
    }
}
