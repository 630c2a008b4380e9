//! Turns the fleet's actions into tasks for the supervisor, and keeps the entries in step with the fleet.

use std::collections::BTreeSet;
use std::sync::Arc;

use zhit_core::fleet::{Action, ServerId, TemplateAction};

use super::endpoint::Endpoint;
use super::entry::Entry;
use super::state::State;
use super::task::{Kept, Launch, Task};

impl State {
    /// Queues the task for an action of the fleet, unless the same change has already made it obsolete.
    pub(super) fn queue_action(&mut self, action: Action) {
        let task = match action {
            Action::Start(id) => self.begin_start(id),
            Action::Stop(id) => Some(Task::Stop(id)),
            Action::Abort(id) => Some(Task::Abort(id)),
            Action::Kill(id) => Some(Task::Kill(id)),
            Action::Refuse(id) => {
                let endpoint = self.entries.get(&id).and_then(|entry| entry.endpoint.clone());
                Some(Task::Refuse(id, endpoint))
            }
            Action::Remove(id) => {
                let endpoint = self.entries.remove(&id).and_then(|entry| entry.endpoint);
                Some(Task::Remove(id, endpoint))
            }
            Action::Template(action) => self.task_for_template(action),
        };
        self.tasks().extend(task);
    }

    fn task_for_template(&self, action: TemplateAction) -> Option<Task> {
        match action {
            TemplateAction::Load(id) => self.launch(id).map(Task::Load),
            TemplateAction::Copy(template, id) if self.fleet().template_of(id) == Some(template) => {
                Some(Task::Copy(template, self.launch(id)?))
            }
            TemplateAction::Copy(..) => None,
            TemplateAction::Bypass(id) => self.launch(id).map(Task::Bypass),
            TemplateAction::Inspect(template) => Some(Task::InspectTemplate(template)),
            TemplateAction::End(template) => Some(Task::EndTemplate(template)),
            TemplateAction::Kill(template) => Some(Task::KillTemplate(template)),
        }
    }

    fn begin_start(&mut self, id: ServerId) -> Option<Task> {
        let position = self.fleet().position(id);
        if !position.is_starting(id) {
            return None;
        }
        let has_hung = position.has_hung();
        let wanted = self.wanted.as_ref()?;
        // A failed server restarts with the same program, even if the layout now names a different one.
        if !self.entries.contains_key(&id) {
            // A template or a kept program may belong to the old version, whose settings then apply.
            let template = self.fleet().template_of(id);
            let kept = self.kept_program(id);
            let server = template.and_then(|one| self.templates.get(&one));
            let server = server
                .or(kept.as_ref().map(|kept| kept.program.server()))
                .unwrap_or(wanted);
            let entry = Entry::new(Arc::clone(server), self.free_name());
            self.entries.insert(id, entry);
        }
        let entry = self.entries.get_mut(&id)?;
        if entry.server.address().is_some() {
            let server = Arc::clone(&entry.server);
            return Some(Task::Connect { id, server, has_hung });
        }
        let file_name = format!("{}.s{}", self.context.worker, entry.name);
        entry.begin_start(Arc::new(Endpoint::new(self.context.dir.join(file_name))));
        self.launch(id).map(Task::Start)
    }

    /// A start with a single attempt takes the installed file, because it has no trial.
    fn kept_program(&self, id: ServerId) -> Option<Kept> {
        let version = self.fleet().kept_version_of(id)?;
        let kept = Kept {
            program: Arc::clone(self.programs.get(&version.number)?),
            is_fallback: version.is_fallback,
        };
        (kept.is_fallback || !self.context.has_one_attempt()).then_some(kept)
    }

    /// The lowest number that is not used in any socket's name.
    fn free_name(&self) -> usize {
        let taken: BTreeSet<usize> = self.entries.values().map(|entry| entry.name).collect();
        let gap = (1..=taken.len()).find(|name| !taken.contains(name));
        gap.unwrap_or(taken.len() + 1)
    }

    /// `None` if the server is no longer starting.
    fn launch(&self, id: ServerId) -> Option<Launch> {
        let fleet = self.fleet();
        let position = fleet.position(id);
        if !position.is_starting(id) {
            return None;
        }
        let entry = self.entries.get(&id)?;
        Some(Launch {
            id,
            server: Arc::clone(&entry.server),
            endpoint: entry.endpoint.clone()?,
            number: fleet.number_of(id),
            slots: fleet.policy().slots,
            is_trusted: position.is_trusted(),
            needs_interface: self.needs_interface(id),
            is_only_attempt: fleet.is_only_attempt(id),
            latest: (
                fleet.latest_version(),
                Arc::clone(self.wanted.as_ref().unwrap_or(&entry.server)),
            ),
            kept: self.kept_program(id),
        })
    }
}
