//! Keeps the [templates](super::template) that have loaded their code, and orders copies from them.

use std::collections::{BTreeMap, BTreeSet};

use tracing::warn;
use zhit_core::fleet::{ServerId, TemplateId};
use zhit_core::protocol::message::TemplateProcess;

use super::accept_test::AcceptTest;
use super::channel::Answer;
use super::process::{StartError, SupervisedProcess};
use super::start_output::StartOutput;
use super::starting::{Launcher, begin_starting, program_of};
use super::template::{ForkRequest, Template};
use super::watched::{LoadingTemplate, OrderedCopy, WatchedServer};
use crate::net::{Interest, Poll};
use crate::os::{Debugged, clock};
use crate::worker::crashes::{Ending, describe_end};
use crate::worker::server::shared::{Context, Launch, Origin, ServerEvent, Servers};

#[derive(Default)]
pub(super) struct Templates {
    known: BTreeMap<TemplateId, Template>,
    /// Templates that have just loaded. They are keyed by the id of the server that loaded them until the fleet assigns
    /// them a template id.
    unnamed: BTreeMap<ServerId, Template>,
    /// Warnings that were already logged.
    warnings: BTreeSet<String>,
}

impl Templates {
    pub(super) fn wait_for<'a>(&'a self, poll: &mut Poll<'a>) {
        for Template { process, .. } in self.known.values() {
            poll.fd(&process.leader, Interest::READ);
            process.output.output_pipe.add_to(poll, true);
        }
    }

    /// Once the process of a server has loaded its code, it becomes a template, and the server waits for a copy.
    pub(super) fn take_if_loaded(
        &mut self,
        watched: WatchedServer,
        output: &mut StartOutput,
        events: &mut Vec<ServerEvent>,
    ) -> WatchedServer {
        let WatchedServer::Loading(mut pending) = watched else {
            return watched;
        };
        let (pid, closed) = match pending.loading.answer() {
            Some(Answer::Template(pid, closed)) => (pid, closed),
            Some(Answer::Server) => return pending.into_server(events),
            None => return WatchedServer::Loading(pending),
        };
        // If the process has been killed, the next turn reports its exit.
        if pending.process.is_over_memory_limit() || pending.process.ending != Ending::No {
            return WatchedServer::Loading(pending);
        }
        let LoadingTemplate {
            launch,
            mut process,
            loading,
            accept_test,
        } = *pending;
        process.pass_on_output(false, output);
        // A template does no work of its own, so one measurement is enough.
        process.memory_bytes = process.leader.resident_bytes();
        let mut template = Template::new(process, loading, pid);
        let fitness = template.check(&closed);
        self.unnamed.insert(launch.id, template);
        events.push(ServerEvent::TemplateLoaded { id: launch.id, fitness });
        WatchedServer::AwaitingTemplate(accept_test)
    }

    pub(super) fn keep(&mut self, loader: ServerId, id: TemplateId) {
        if let Some(template) = self.unnamed.remove(&loader) {
            self.known.insert(id, template);
        }
    }

    /// Forwards the output of the templates, and forgets those that have exited.
    pub(super) fn observe_exits(&mut self, servers: &Servers, events: &mut Vec<ServerEvent>) {
        self.known.retain(|&template, Template { process, .. }| {
            let exit = process.leader.exit();
            process.output.pass_on(exit.is_some(), |_| true);
            let Some(exit) = exit else { return true };
            let SupervisedProcess { info, program, .. } = &*process;
            let report = servers.reports().on_end(info, exit, program, process.ending, None);
            let how = match exit.excess(info.guard.as_deref()) {
                Some(excess) => format!("the template (pid {}) {excess}", info.pid),
                None => format!("the template (pid {}) {}", info.pid, describe_end(exit.status)),
            };
            let pipe = process.output.output_pipe.fd();
            process.leader.kill_group_and_reap(pipe.as_slice());
            events.push(ServerEvent::TemplateExited { template, how, report });
            false
        });
    }

    /// Asks a template to fork the process of a server. If the template cannot take the order, the server keeps
    /// waiting.
    pub(super) fn order_copy(
        &self,
        id: TemplateId,
        launch: Launch,
        accept_test: AcceptTest,
        launcher: &Launcher,
        events: &mut Vec<ServerEvent>,
    ) -> Result<WatchedServer, StartError> {
        let Some(template) = self.known.get(&id) else {
            return Ok(WatchedServer::AwaitingTemplate(accept_test));
        };
        let resources = launcher.resources(&launch)?;
        match ForkRequest::send(launcher.context(), template, program_of(&launch), resources) {
            Ok(order) => Ok(WatchedServer::AwaitingCopy(Box::new(OrderedCopy {
                launch,
                template: id,
                order,
                accept_test,
            }))),
            Err(why) => {
                events.push(broken(id, template, why));
                Ok(WatchedServer::AwaitingTemplate(accept_test))
            }
        }
    }

    /// Adopts the copy that a server is waiting for, if it has arrived. The order is void if its template has ended or
    /// is being killed.
    pub(super) fn take_copy(
        &mut self,
        watched: WatchedServer,
        launcher: &Launcher,
        events: &mut Vec<ServerEvent>,
    ) -> WatchedServer {
        let WatchedServer::AwaitingCopy(mut ordered) = watched else {
            return watched;
        };
        let id = ordered.template;
        let Some(template) = self.known.get_mut(&id).filter(|one| one.takes_orders()) else {
            return WatchedServer::AwaitingTemplate(ordered.accept_test);
        };
        let copy = match ordered.order.copy() {
            Ok(None) => return WatchedServer::AwaitingCopy(ordered),
            Ok(Some(copy)) => Ok(copy),
            Err(why) => Err(why),
        };
        let OrderedCopy {
            launch,
            order,
            accept_test,
            ..
        } = *ordered;
        let group_record = launcher.group_record(&launch);
        let mut process = match copy.and_then(|copy| order.finish(launcher.context(), template, copy, group_record)) {
            Ok(process) => process,
            Err(why) => {
                events.push(broken(id, template, why));
                return WatchedServer::AwaitingTemplate(accept_test);
            }
        };
        // If this start has only one attempt, the template's output counts as the first lines of the copy's.
        process.start_lines = template.process.start_lines;
        if let Some(warning) = template.on_copy() {
            if self.warnings.insert(warning.clone()) {
                warn!("{warning}");
            }
            process.info.hang_hint.get_or_init(|| warning);
        }
        begin_starting(&launch, process, accept_test, Origin::Copy, events)
    }

    /// Reports a template whose copy is overdue, unless a debugger holds it.
    pub(super) fn inspect(&self, id: TemplateId, context: &Context, events: &mut Vec<ServerEvent>) {
        if !context.has_no_deadlines
            && let Some(template) = self.known.get(&id)
            && template.process.info.debugger.look(clock::now()) != Debugged::Held
        {
            events.push(broken(id, template, "hangs".to_owned()));
        }
    }

    pub(super) fn describe(&self, id: TemplateId) -> Option<TemplateProcess> {
        let template = self.known.get(&id)?;
        Some(TemplateProcess {
            pid: template.pid,
            memory_bytes: template.process.memory_bytes,
        })
    }

    pub(super) fn end(&mut self, id: TemplateId) {
        self.known.entry(id).and_modify(Template::end);
    }

    pub(super) fn kill(&mut self, id: TemplateId) {
        self.known.entry(id).and_modify(Template::kill);
    }
}

const fn broken(id: TemplateId, template: &Template, why: String) -> ServerEvent {
    ServerEvent::TemplateBroken {
        template: id,
        pid: template.pid,
        why,
    }
}
