//! Applies the supervisor's events for templates. Nobody has asked for a bare one, so its troubles get no warning.

use std::path::Path;
use std::sync::Arc;

use zhit_core::diagnosis::Symptom;
use zhit_core::dialogue::with_report;
use zhit_core::fleet::{ServerId, TemplateId};

use super::state::{LogLine, State};
use super::task::Task;

/// The last part of the message that is logged when an old template is lost.
const IRREPLACEABLE: &str = "no more servers of its version can start, because a new template would load the new files";

impl State {
    pub(super) fn on_template_loaded(&mut self, id: ServerId, fitness: Result<(), String>) {
        let server = self.entries.get(&id).map(|entry| Arc::clone(&entry.server));
        let earlier_tasks = self.tasks().len();
        let template = self.change_fleet(|fleet, now, actions| fleet.on_loaded(now, id, fitness.is_ok(), actions));
        // The supervisor must learn the id before any task uses it.
        self.tasks().insert(earlier_tasks, Task::KeepTemplate(id, template));
        let Some(server) = server else { return };
        let is_bare = self.context.offers_bare_template(&server.server_settings());
        self.templates.insert(template, server);
        match fitness {
            Ok(()) => {}
            Err(why) if is_bare => self.log(LogLine::Info(format!("the servers start without a template: {why}"))),
            Err(why) => self.refuse_template(id, &why),
        }
    }

    pub(super) fn on_template_declined(&mut self, id: ServerId) {
        self.change_fleet(|fleet, _, _| fleet.on_declined(id));
        self.history.on_start();
    }

    pub(super) fn on_no_template(&mut self, id: ServerId) {
        let name = self.context.spelling.name("preload");
        let why = format!(
            "the program serves without becoming a template; use zhit.h, zhit.hpp or zhit.serve of this release, or remove {name}"
        );
        self.fail_preload(id, &why);
    }

    pub(super) fn on_template_broken(&mut self, template: TemplateId, pid: u32, why: &str) {
        let loss = self.change_fleet(|fleet, now, actions| fleet.on_template_broken(now, template, actions));
        let Some(loss) = loss else { return };
        if loss.was_bare {
            self.log(LogLine::Info(format!("the template (pid {pid}) {why}")));
        } else if loss.failed.is_empty() {
            let next = if loss.is_replaceable {
                "starting another one"
            } else {
                IRREPLACEABLE
            };
            self.log(LogLine::Warning(format!("the template (pid {pid}) {why}; {next}")));
        }
        for id in loss.failed {
            self.fail_preload(id, &format!("the template {why}"));
        }
    }

    pub(super) fn on_template_exited(&mut self, template: TemplateId, how: String, report: Option<&Path>) {
        self.templates.remove(&template);
        let loss = self.change_fleet(|fleet, now, actions| fleet.on_template_exited(now, template, actions));
        let Some(loss) = loss.filter(|loss| !loss.was_bare) else {
            self.log(LogLine::Info(how));
            return;
        };
        let next = if loss.is_replaceable {
            "the next server starts another one"
        } else {
            IRREPLACEABLE
        };
        let text = with_report(format!("{how}; {next}"), report, &self.context.host);
        self.log(LogLine::Warning(text));
        for id in loss.failed {
            self.fail_preload(
                id,
                "the template has ended without forking any server; its output is in the log",
            );
        }
    }

    fn fail_preload(&mut self, id: ServerId, why: &str) {
        self.on_symptom(id, not_preloaded(why));
    }

    /// Each reason for a refusal says what to change in the code, and a wider sandbox would not help.
    fn refuse_template(&mut self, id: ServerId, why: &str) {
        let mut diagnosis = self.diagnose(id, None, not_preloaded(why));
        diagnosis.has_remedy = true;
        self.conclude(diagnosis, None);
    }
}

fn not_preloaded(why: &str) -> Symptom {
    Symptom::NotStarted(format!("cannot preload the server: {why}"))
}
