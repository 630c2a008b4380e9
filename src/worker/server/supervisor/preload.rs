//! Starts the servers of `--preload` as copies of a [template](crate::worker::server::template), and watches the templates.

use std::sync::Arc;

use tracing::{info, warn};
use zhit_core::dialogue::with_report;
use zhit_core::fleet::ServerId;
use zhit_core::protocol::{Moment, SocketFraming};

use super::{Supervisor, Watched};
use crate::layout::{Server, ServerSource};
use crate::net::{Interest, Poll};
use crate::os::Debugged;
use crate::worker::kept;
use crate::worker::server::crashes::Ending;
use crate::worker::server::process::{Process, StartError};
use crate::worker::server::template::{Awaited, Order, Template};

/// Most orders that wait for templates. Each must be done within the patience.
const ORDERS_MAX: usize = 4;

impl Watched {
    fn order(&self) -> Option<&Order> {
        match &self.awaited {
            Some(Awaited::Copy(order)) => Some(order),
            _ => None,
        }
    }
}

impl Supervisor {
    /// Whether a template still runs.
    pub(in crate::worker) const fn has_templates(&self) -> bool {
        !self.templates.is_empty()
    }

    pub(super) fn wait_for_templates<'a>(&'a self, poll: &mut Poll<'a>) {
        for Template { process, .. } in &self.templates {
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

    /// A late order needs no deadline here, because the worker's loop turns in each interval.
    pub(super) fn templates_deadline(&self) -> Option<Moment> {
        self.templates.iter().filter_map(|template| template.kill_at).min()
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

    /// Does what is due for templates, and for the servers that wait for them.
    pub(super) fn turn_templates(&mut self, now: Moment) {
        for id in self.ids(|one| one.process.as_ref().is_some_and(|process| process.loading.is_some())) {
            self.take_template(now, id);
        }
        self.watch_templates(now);
        for id in self.ids(|one| one.order().is_some()) {
            self.continue_order(now, id);
        }
        for id in self.ids(|one| matches!(one.awaited, Some(Awaited::Template))) {
            if let Err(error) = self.order_copy(now, id) {
                self.on_start_error(id, error);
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
    fn take_template(&mut self, now: Moment, id: ServerId) {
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
        if let Err(why) = template.check(&closed) {
            template.end(now);
            self.fail(id, &why);
        } else if template.process.info.is_sandboxed && policy.max_hits == Some(1) && !policy.belongs_to_hit {
            self.warn_once(kept::wording(
                "a process can get several Hits despite --max-hits 1, so the sandbox does not separate them; give --processes, and no --slots",
                "a process can get several pages despite max_hits=1, so the sandbox does not separate them; remove the argument slots",
            ));
        }
        self.templates.push(template);
    }

    /// Passes on the output of the templates, ends each template that no server needs, and removes ended ones.
    fn watch_templates(&mut self, now: Moment) {
        let servers = &self.servers;
        self.templates.retain_mut(|template| {
            let state = servers.lock();
            let wanted = state.wanted.iter().filter(|_| !state.is_draining);
            let mut needed = wanted.chain(state.entries.values().map(|entry| &entry.server));
            let is_needed = needed.any(|server| Arc::ptr_eq(server, &template.server));
            drop(state);
            if template.kill_at.is_some_and(|at| at <= now) {
                template.kill();
            } else if !is_needed {
                template.end(now);
            }
            let process = &mut template.process;
            let exit = process.leader.exit();
            process.output.pass_on(exit.is_some(), |_| true);
            let Some(exit) = exit else { return true };
            let Process { info, program, .. } = &*process;
            let report = servers.reports.on_end(info, exit, program, process.ending, None);
            let how = match exit.excess(info.guard.as_deref()) {
                Some(excess) => format!("the template (pid {}) {excess}", info.pid),
                None => format!("the template (pid {}) has ended ({})", info.pid, exit.status),
            };
            if process.ending == Ending::No {
                warn!(
                    "{}",
                    with_report(how + "; the next server starts another one", report.as_deref())
                );
            } else {
                info!("{how}");
            }
            process
                .leader
                .kill_group_and_reap(process.output.outlet.fd().as_slice());
            // An exiting worker waits for this.
            servers.waker.wake();
            false
        });
    }

    /// Sends the order for a server that waits for a template, or starts this template.
    fn order_copy(&mut self, now: Moment, id: ServerId) -> Result<(), StartError> {
        let is_starting = self.servers.lock().fleet.position(id).is_starting(id);
        let Some(server) = self.server_of(id).filter(|_| is_starting) else {
            return Ok(());
        };
        let ServerSource::Started { program, upkeep } = &server.source else {
            return Ok(());
        };
        let has_frames = server.framing == SocketFraming::Zhit;
        let is_usable = |one: &Template| Arc::ptr_eq(&one.server, &server) && !one.is_ending();
        if let Some(index) = self.templates.iter().position(is_usable) {
            if self.orders().count() >= ORDERS_MAX {
                return Ok(());
            }
            let (equipment, template) = (self.equipment(id, has_frames, upkeep)?, &self.templates[index]);
            match Order::send(now, &self.servers.context, template, program, equipment) {
                Ok(order) => self.watched.entry(id).or_default().awaited = Some(Awaited::Copy(Box::new(order))),
                Err(why) => self.give_up(id, index, &why),
            }
            return Ok(());
        }
        let loading = self.ids(|one| one.process.as_ref().is_some_and(|process| process.loading.is_some()));
        let is_same = |other| self.server_of(other).is_some_and(|other| Arc::ptr_eq(&other, &server));
        if loading.into_iter().any(|other| upkeep.stops_first || is_same(other)) {
            return Ok(());
        }
        if upkeep.stops_first && self.has_templates() {
            // The servers of other positions wait for this one, so their template cannot wait for them.
            let needed = self.templates.iter_mut().filter(|template| !template.is_ending());
            needed.for_each(Template::kill);
            return Ok(());
        }
        let mut equipment = self.equipment(id, has_frames, upkeep)?;
        (equipment.memory, equipment.group_record, equipment.is_template) = (None, self.file.server_group(id), true);
        let process = Process::start(&self.servers.context, program, equipment)?;
        self.on_started(now, id, program, process);
        Ok(())
    }

    /// Takes the copy for this server if it is there.
    fn continue_order(&mut self, now: Moment, id: ServerId) {
        let watched = self.watched.entry(id).or_default();
        let Some(Awaited::Copy(mut order)) = watched.awaited.replace(Awaited::Template) else {
            return;
        };
        let is_its = |template: &Template| template.pid == order.template && !template.is_ending();
        let Some(index) = self.templates.iter().position(is_its) else {
            // A program whose templates all end before their first copy must not start again and again.
            if !order.has_proven_template {
                self.fail(
                    id,
                    "the template has ended before its first copy; its output is in the log",
                );
            }
            return;
        };
        let servers = Arc::clone(&self.servers);
        let (context, template) = (&servers.context, &self.templates[index]);
        let is_late = || {
            now.since(order.sent_at) >= context.timing.patience
                && !context.has_no_deadlines
                && template.process.info.debugger.look(now) != Debugged::Held
        };
        let is_late = is_late();
        let process = match order.copy() {
            Ok(Some(copy)) => order.finish(context, template, copy, self.group_record(id)),
            Ok(None) if is_late => Err("hangs".to_owned()),
            Ok(None) => {
                self.watched.entry(id).or_default().awaited = Some(Awaited::Copy(order));
                return;
            }
            Err(why) => Err(why),
        };
        let mut process = match process {
            Ok(process) => process,
            Err(why) => return self.give_up(id, index, &why),
        };
        let template = &mut self.templates[index];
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

    /// Kills the template that has made no copy for this server. The server gets another template, unless this one has never worked.
    fn give_up(&mut self, id: ServerId, index: usize, why: &str) {
        let template = &mut self.templates[index];
        template.kill();
        if template.threads.is_some() {
            warn!("the template (pid {}) {why}; starting another one", template.pid);
        } else {
            self.fail(id, &format!("the template {why}"));
        }
    }
}
