//! Carries out the fleet's actions for [templates](crate::worker::server::supervisor::template), and reports what the templates do.

use std::sync::Arc;

use tracing::{info, warn};
use zhit_core::dialogue::with_report;
use zhit_core::fleet::{ServerId, TemplateAction, TemplateId};
use zhit_core::protocol::{Moment, SocketFraming};

use super::{Supervisor, Watched};
use crate::layout::{Server, ServerSource};
use crate::net::{Interest, Poll};
use crate::os::{Debugged, clock};
use crate::worker::crashes::Ending;
use crate::worker::kept;
use crate::worker::server::supervisor::process::{Process, StartError};
use crate::worker::server::supervisor::template::{Awaited, Order, Template};

/// Ends the message about the loss of an old template.
const IRREPLACEABLE: &str = "no more servers of its version can start, because a new template would load the new files";

impl Watched {
    fn order(&self) -> Option<&Order> {
        match &self.awaited {
            Some(Awaited::Copy(_, order)) => Some(order),
            _ => None,
        }
    }
}

impl Supervisor {
    pub(super) fn wait_for_templates<'a>(&'a self, poll: &mut Poll<'a>) {
        for Template { process, .. } in self.templates.values() {
            poll.fd(&process.leader, Interest::READ);
            process.output.outlet.add_to(poll, true);
        }
        let loading = self
            .processes()
            .filter_map(|one| one.loading.as_ref()?.channel.as_ref());
        for channel in loading.chain(self.orders().map(|order| &order.link)) {
            poll.fd(channel, Interest::READ);
        }
    }

    fn orders(&self) -> impl Iterator<Item = &Order> {
        self.watched.values().filter_map(Watched::order)
    }

    fn ids(&self, is_wanted: impl Fn(&Watched) -> bool) -> Vec<ServerId> {
        let all = self.watched.iter().filter(|(_, one)| is_wanted(one));
        all.map(|(id, _)| *id).collect()
    }

    fn server_of(&self, id: ServerId) -> Option<Arc<Server>> {
        Some(Arc::clone(&self.servers.lock().entries.get(&id)?.server))
    }

    /// Reports the templates that have loaded, exited or made a copy.
    pub(super) fn watch_templates(&mut self, now: Moment) {
        for id in self.ids(|one| one.process.as_ref().is_some_and(|process| process.loading.is_some())) {
            self.take_template(id);
        }
        for id in self.templates.keys().copied().collect::<Vec<_>>() {
            self.remove_if_ended(id);
        }
        for id in self.ids(|one| one.order().is_some()) {
            self.continue_order(now, id);
        }
    }

    pub(super) fn perform_for_template(&mut self, action: TemplateAction) {
        match action {
            TemplateAction::Load(id) => self.load(id).unwrap_or_else(|error| self.on_start_error(id, error)),
            TemplateAction::Copy(template, id) => {
                self.order_copy(template, id)
                    .unwrap_or_else(|error| self.on_start_error(id, error));
            }
            TemplateAction::Inspect(id) => {
                let is_free = |one: &Template| one.process.info.debugger.look(clock::now()) != Debugged::Held;
                if !self.servers.context.has_no_deadlines && self.templates.get(&id).is_some_and(is_free) {
                    self.on_broken(id, "hangs");
                }
            }
            TemplateAction::End(id) => _ = self.templates.entry(id).and_modify(Template::end),
            TemplateAction::Kill(id) => {
                self.drop_orders(id);
                self.templates.entry(id).and_modify(Template::kill);
            }
        }
    }

    /// The process of this server has accepted a connection, although it should be a template.
    pub(super) fn refuse_program(&mut self, id: ServerId) {
        let fix = kept::wording("or remove --preload", "or remove preload");
        let why = format!(
            "the program serves without becoming a template; use zhit.h, zhit.hpp or zhit.serve of this release, {fix}"
        );
        self.fail(id, &why);
    }

    fn fail(&mut self, id: ServerId, why: &str) {
        self.on_start_error(id, format!("cannot preload the server: {why}").into());
    }

    fn warn_once(&mut self, text: &str) {
        if self.warnings.insert(text.to_owned()) {
            warn!("{text}");
        }
    }

    /// If the process of this server has loaded its code, it becomes a template, and the server waits for a copy.
    fn take_template(&mut self, id: ServerId) {
        let is_loaded = |process: &mut Process| {
            let loaded = process.loading.as_mut()?.loaded()?;
            // If it has been killed, the next turn reports its end.
            let is_within = process.info.guard.as_ref().is_none_or(|guard| guard.look().is_some());
            (is_within && process.ending == Ending::No).then_some(loaded)
        };
        let (Some((pid, closed)), Some(server)) = (self.process_mut(id).and_then(is_loaded), self.server_of(id)) else {
            return;
        };
        let watched = self.watched.entry(id).or_default();
        let Some(mut process) = watched.process.take() else {
            return;
        };
        watched.awaited = Some(Awaited::Template);
        process.pass_on_output(false, &self.servers);
        let mut template = Template::new(process, server, pid);
        let policy = self.servers.lock().fleet.policy();
        let (checked, servers) = (template.check(&closed), &self.servers);
        let loaded = servers.tell(servers.lock(), |fleet, now, out| {
            fleet.on_loaded(now, id, checked.is_ok(), out)
        });
        if let Err(why) = checked {
            self.fail(id, &why);
        } else if template.process.info.is_sandboxed && policy.max_hits == Some(1) && !policy.belongs_to_hit {
            self.warn_once(kept::wording(
                "a process can get several Hits despite --max-hits 1, so the sandbox does not separate them; give --processes, and no --slots",
                "a process can get several pages despite max_hits=1, so the sandbox does not separate them; remove the argument slots",
            ));
        }
        self.templates.insert(loaded, template);
    }

    /// Passes on the output of a template, and reports its exit.
    fn remove_if_ended(&mut self, id: TemplateId) {
        let Some(Template { process, .. }) = self.templates.get_mut(&id) else {
            return;
        };
        let (exit, servers) = (process.leader.exit(), &self.servers);
        process.output.pass_on(exit.is_some(), |_| true);
        let Some(exit) = exit else { return };
        let Process { info, program, .. } = &*process;
        let report = servers.reports.on_end(info, exit, program, process.ending, None);
        let how = match exit.excess(info.guard.as_deref()) {
            Some(excess) => format!("the template (pid {}) {excess}", info.pid),
            None => format!("the template (pid {}) has ended ({})", info.pid, exit.status),
        };
        process
            .leader
            .kill_group_and_reap(process.output.outlet.fd().as_slice());
        self.templates.remove(&id);
        // An exiting worker waits for this.
        servers.waker.wake();
        let Some(loss) = servers.tell(servers.lock(), |fleet, now, out| fleet.on_template_exited(now, id, out)) else {
            info!("{how}");
            return;
        };
        let next = if loss.is_replaceable {
            "the next server starts another one"
        } else {
            IRREPLACEABLE
        };
        warn!("{}", with_report(format!("{how}; {next}"), report.as_deref()));
        self.drop_orders(id);
        for server in loss.failed {
            self.fail(
                server,
                "the template has ended before its first copy; its output is in the log",
            );
        }
    }

    /// The settings of a server that waits for a template. `None`: since the fleet's action, the server has failed or was replaced.
    fn still_waiting(&self, id: ServerId) -> Option<Arc<Server>> {
        let is_starting = self.servers.lock().fleet.position(id).is_starting(id);
        self.server_of(id).filter(|_| is_starting)
    }

    /// Starts a template as the process of this server.
    fn load(&mut self, id: ServerId) -> Result<(), StartError> {
        if let Some(server) = self.still_waiting(id)
            && let ServerSource::Started { program, upkeep } = &server.source
        {
            let mut equipment = self.equipment(id, server.framing == SocketFraming::Zhit, upkeep)?;
            (equipment.memory, equipment.group_record, equipment.is_template) =
                (None, self.file.server_group(id), true);
            let process = Process::start(&self.servers.context, program, equipment)?;
            self.on_started(clock::now(), id, program, process);
        }
        Ok(())
    }

    fn order_copy(&mut self, from: TemplateId, id: ServerId) -> Result<(), StartError> {
        let is_usable = self.servers.lock().fleet.template_of(id) == Some(from);
        if let Some(template) = self.templates.get(&from).filter(|_| is_usable)
            && let Some(server) = self.still_waiting(id)
            && let ServerSource::Started { program, upkeep } = &server.source
        {
            let equipment = self.equipment(id, server.framing == SocketFraming::Zhit, upkeep)?;
            match Order::send(&self.servers.context, template, program, equipment) {
                Ok(order) => self.watched.entry(id).or_default().awaited = Some(Awaited::Copy(from, Box::new(order))),
                Err(why) => self.on_broken(from, &why),
            }
        }
        Ok(())
    }

    /// Takes the copy for this server if it is there.
    fn continue_order(&mut self, now: Moment, id: ServerId) {
        let awaited = self
            .watched
            .get_mut(&id)
            .and_then(|one| one.awaited.replace(Awaited::Template));
        let Some(Awaited::Copy(from, mut order)) = awaited else {
            return;
        };
        let copy = match order.copy() {
            Ok(Some(copy)) => copy,
            Ok(None) => {
                self.watched.entry(id).or_default().awaited = Some(Awaited::Copy(from, order));
                return;
            }
            Err(why) => return self.on_broken(from, &why),
        };
        let group_record = self.group_record(id);
        let Some(template) = self.templates.get_mut(&from) else {
            return;
        };
        let mut process = match order.finish(&self.servers.context, template, copy, group_record) {
            Ok(process) => process,
            Err(why) => return self.on_broken(from, &why),
        };
        self.servers.lock().fleet.on_copied(id);
        // The output of the only attempt begins with the lines of the template.
        process.start_lines = template.process.start_lines;
        let server = Arc::clone(&template.server);
        if let Some(warning) = template.on_copy() {
            self.warn_once(&warning);
            process.info.hang_hint.get_or_init(|| warning);
        }
        if let ServerSource::Started { program, .. } = &server.source {
            self.on_started(now, id, program, process);
        }
    }

    /// Reports a template that has made no copy.
    fn on_broken(&mut self, id: TemplateId, why: &str) {
        let servers = &self.servers;
        let loss = servers.tell(servers.lock(), |fleet, now, out| fleet.on_template_broken(now, id, out));
        let (Some(loss), Some(template)) = (loss, self.templates.get(&id)) else {
            return;
        };
        if loss.failed.is_empty() {
            let next = if loss.is_replaceable {
                "starting another one"
            } else {
                IRREPLACEABLE
            };
            warn!("the template (pid {}) {why}; {next}", template.pid);
        }
        self.drop_orders(id);
        for server in loss.failed {
            self.fail(server, &format!("the template {why}"));
        }
    }

    fn drop_orders(&mut self, id: TemplateId) {
        for watched in self.watched.values_mut() {
            if matches!(watched.awaited, Some(Awaited::Copy(from, _)) if from == id) {
                watched.awaited = Some(Awaited::Template);
            }
        }
    }
}
