//! Acts on the symptoms of servers as [`diagnose`] decides, and remembers why a server cannot be used.

use std::path::Path;
use std::sync::Arc;

use zhit_core::diagnosis::{Facts, Level, Symptom, diagnose};
use zhit_core::dialogue::with_report;
use zhit_core::fleet::{Event, ServerId};
use zhit_core::protocol::message::ServerState;
use zhit_core::text::human::size;

use super::attempt::FailedAttempt;
use super::diagnosis::{Diagnosis, Trouble};
use super::entry::Entry;
use super::state::{Advice, LogLine, State};
use super::task::Task;
use crate::layout::ServerAddress;
use crate::sandbox::explain;
use crate::worker::process::info::ProcessInfo;
use crate::worker::process::memory::LoanMemory;

impl State {
    /// Acts on a symptom. `address` is set if the server is not a process of this worker.
    ///
    /// If the verdict asks for the stacks of the process, this changes nothing and returns the diagnosis instead. The
    /// caller must begin reading the stacks and then [`conclude`](Self::conclude) it, because the fleet could otherwise
    /// end the process first.
    #[must_use]
    pub(super) fn treat(
        &mut self,
        id: ServerId,
        address: Option<&ServerAddress>,
        symptom: Symptom,
    ) -> Option<Diagnosis> {
        let diagnosis = self.diagnose(id, address, symptom);
        if diagnosis.verdict.reads_stacks {
            return Some(diagnosis);
        }
        self.conclude(diagnosis, None);
        None
    }

    pub(super) fn diagnose(&self, id: ServerId, address: Option<&ServerAddress>, symptom: Symptom) -> Diagnosis {
        let entry = self.entries.get(&id);
        let process = entry.and_then(|entry| entry.process.clone());
        let memory = process.as_ref().and_then(|process| process.memory.as_ref());
        let facts = Facts {
            id,
            address: address.map(ToString::to_string),
            pid: entry.map_or(0, Entry::pid),
            has_library: memory.is_some_and(LoanMemory::is_known),
            timing: self.context.timing,
            has_no_deadlines: self.context.has_no_deadlines,
        };
        Diagnosis {
            id,
            is_rejection: matches!(symptom, Symptom::Unreachable(_) | Symptom::Closes),
            verdict: diagnose(self.fleet(), &facts, symptom),
            process,
            has_remedy: false,
        }
    }

    /// Acts on a symptom, and leaves it to the supervisor to read the stacks if they are needed.
    pub(super) fn on_symptom(&mut self, id: ServerId, symptom: Symptom) {
        let Some(entry) = self.entries.get(&id) else { return };
        let server = Arc::clone(&entry.server);
        if let Some(diagnosis) = self.treat(id, server.address(), symptom) {
            self.tasks().push(Task::ReadStacks(Box::new(diagnosis)));
        }
    }

    /// Carries out a verdict. `report` is the path of the report with the stacks.
    pub(super) fn conclude(&mut self, diagnosis: Diagnosis, report: Option<&Path>) {
        let Diagnosis { id, verdict, .. } = diagnosis;
        if verdict.moves_waiting
            && let Some(endpoint) = self.entries.get(&id).and_then(|entry| entry.endpoint.clone())
        {
            self.tasks().push(Task::MoveWaiting(endpoint));
        }
        let is_news = verdict.event.is_some_and(|event| self.on_event(id, event));
        let is_hang = matches!(
            verdict.event,
            Some(Event::Hung | Event::Silent | Event::StuckHit | Event::Overdue)
        );
        if is_news && is_hang && !diagnosis.is_rejection {
            self.history.on_hang(self.now, diagnosis.process.as_deref(), report);
        }
        if matches!(verdict.event, Some(Event::Failed | Event::Hung)) {
            self.history.on_failure();
        }
        if is_news && verdict.event == Some(Event::WornOut) {
            self.on_outgrown(id);
        }
        let message = if is_news { verdict.if_news } else { verdict.otherwise };
        let Some((level, text)) = message else { return };
        let text = with_report(text, report, &self.context.host);
        match level {
            Level::Trouble(state) => self.add_trouble(Trouble {
                id,
                state,
                text,
                has_remedy: diagnosis.has_remedy,
            }),
            Level::Info => self.log(LogLine::Info(text)),
            Level::Warning => self.log(LogLine::Warning(text)),
            Level::Repeated => self.log(LogLine::Repeated(text)),
        }
    }

    /// Warns if `--max-memory` replaces a server after every Hit. Each replacement is routine, but together they make
    /// every caller wait for a start.
    fn on_outgrown(&mut self, id: ServerId) {
        let Some(entry) = self.entries.get(&id) else { return };
        let limit = entry.server.server_settings().max_memory.unwrap_or_default();
        // A server that is too large from the start has its own warning.
        if self.history.on_outgrown(entry.claims) && self.oversize.is_none() {
            let name = self.context.spelling.name("max_memory");
            let text = format!(
                "each server exceeds {name} ({}) in its first Hit, so zhit starts a new one after every Hit; raise the limit",
                size(limit)
            );
            self.advise_once(Advice::OneHitEach, text);
        }
    }

    /// Replaces the processes that have asked to be replaced.
    pub(super) fn replace_retiring(&mut self) {
        let mut retiring = Vec::new();
        for (&id, entry) in &self.entries {
            let memory = entry.process.as_ref().and_then(|process| process.memory.as_ref());
            if memory.is_some_and(LoanMemory::retires) && self.fleet().position(id).is_in_use(id) {
                retiring.push(id);
            }
        }
        for id in retiring {
            self.on_symptom(id, Symptom::Retires);
        }
    }

    /// Keeps Hits away from each process that has announced a crash, and sends away those that it has not accepted. It
    /// may take seconds to die, for example while the kernel writes its core file.
    pub(super) fn avoid_crashed(&mut self) {
        let has_crashed = |process: &Arc<ProcessInfo>| process.crash().is_some();
        let entries = self
            .entries
            .iter()
            .filter(|(_, entry)| entry.process.as_ref().is_some_and(has_crashed));
        let crashed: Vec<_> = entries.map(|(id, entry)| (*id, entry.endpoint.clone())).collect();
        for (id, endpoint) in crashed {
            if self.on_event(id, Event::Crashed) {
                self.tasks().extend(endpoint.map(Task::MoveWaiting));
            }
        }
    }

    /// Stores and logs why a server cannot be used. A recurring problem is logged once.
    fn add_trouble(&mut self, mut trouble: Trouble) {
        let id = trouble.id;
        let has_given_up = self.fleet().has_given_up();
        if has_given_up {
            trouble.text = self.fail_attempt(&trouble.text, trouble.has_remedy);
            trouble.has_remedy = true;
        }
        let is_known = self.troubles.iter().any(|known| known.text == trouble.text);
        if !is_known && !has_given_up {
            self.log(LogLine::Warning(self.describe_trouble(&trouble)));
        }
        let mut troubles = std::mem::take(&mut self.troubles);
        troubles.retain(|known| !self.fleet().position(id).owns(known.id));
        troubles.push(trouble);
        troubles.sort_by_key(|trouble| self.fleet().number_of(trouble.id));
        self.troubles = troubles;
    }

    /// The fleet has given up. Returns the reason to show to callers and `zhit ping`, with any hints. It is always the
    /// reason for the first failure.
    fn fail_attempt(&mut self, why: &str, has_remedy: bool) -> String {
        if let Some(failure) = &self.attempt.failure {
            return failure.text.clone();
        }
        let was_ready = self.context.was_ready();
        if was_ready {
            self.log(LogLine::Error(format!("{why}; waiting for the next change")));
        }
        let mut failure = self.attempt.describe_failure(why, was_ready);
        if !has_remedy {
            failure = explain(self.context.sandbox.as_ref(), failure);
        }
        if self.attempt.has_never_accepted && !was_ready && self.context.has_flags_of_serve() {
            failure.push_str("; if it is not a server, but reads stdin and writes stdout, use --per-request -- CMD");
        }
        self.attempt.failure = Some(FailedAttempt {
            text: failure.clone(),
            has_remedy,
        });
        failure
    }

    /// Describes a trouble together with its current consequences.
    pub(super) fn describe_trouble(&self, trouble: &Trouble) -> String {
        let text = self.fleet().with_consequences(trouble.id, &trouble.text);
        if trouble.state == ServerState::Failed && !trouble.has_remedy {
            explain(self.context.sandbox.as_ref(), text)
        } else {
            text
        }
    }
}
