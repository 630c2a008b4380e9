//! Decides when templates load, fork and end. Pure.
//!
//! While a template *loads*, it is the process of the first server that needs it, so it fails and hangs like any other
//! start. Afterwards:
//!
//! | state | it makes a copy | no server needs it | it breaks or hangs | it exits |
//! |---|---|---|---|---|
//! | `Loaded` | `Proven` | *end* → `Ending` | *kill* → `Killed`; its orders fail | removed; its orders fail |
//! | `Proven` | | *end* → `Ending` | *kill* → `Killed`; its orders wait again | removed; its orders wait again |
//! | `Ending` | | | after [`EXIT_MAX`]: *kill* → `Killed` | removed |
//! | `Killed` | | | | removed |
//!
//! Only the latest version loads a template, because the files of older versions are gone. With `--stop-first`, all
//! other templates end before that.
//!
//! A [bare](Preload::is_bare) template only saves time, so it never fails a start. If its process declines, is unfit or
//! is lost before its first copy, the servers of its version start directly.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Action, Fleet, Policy, ServerId};
use crate::protocol::Moment;

/// The maximum number of outstanding orders across all templates. Each must be completed within the patience.
const ORDERS_MAX: usize = 4;

/// How long the exit handlers of a template may take.
const EXIT_MAX: Duration = Duration::from_secs(2);

/// The timeout for a copy is counted in this many steps, so that suspending the worker itself uses up only one step,
/// however long it lasts.
const PATIENCE_STEPS: u32 = 8;

/// Identifies a template that has loaded its code.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TemplateId(u64);

/// How servers are forked from a template.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Preload {
    /// How long a template may take to fork a copy.
    pub patience: Duration,
    /// Whether the template holds only the language's runtime, and each copy loads the release itself.
    pub is_bare: bool,
}

/// An action for the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TemplateAction {
    /// Start a template as the process of this server, and report when it has [loaded](Fleet::on_loaded).
    Load(ServerId),
    /// Ask the template to fork a copy for this server, and report when the copy [exists](Fleet::on_copied).
    Copy(TemplateId, ServerId),
    /// Start the process of this server directly, because its version has no bare template.
    Bypass(ServerId),
    /// A copy is overdue. Report the template as [broken](Fleet::on_template_broken), unless a debugger holds it.
    Inspect(TemplateId),
    /// Let the template exit and run its exit handlers. It has no copies left.
    End(TemplateId),
    /// Kill the template. Its copies keep running.
    Kill(TemplateId),
}

/// The consequences of losing a template.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Loss {
    /// Whether the next server will load a new template. If not, this version cannot start any more servers.
    pub is_replaceable: bool,
    /// Whether the template was bare, so that its servers can start without it.
    pub was_bare: bool,
    /// The servers whose start must be reported as failed, so that a program whose templates never fork does not
    /// restart without a pause.
    pub failed: Vec<ServerId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Loaded,
    Proven,
    Ending { kill_at: Moment },
    Killed,
}

#[derive(Clone, Copy, Debug)]
struct Template {
    version: u64,
    state: State,
    is_bare: bool,
}

impl Template {
    const fn is_usable(self) -> bool {
        matches!(self.state, State::Loaded | State::Proven)
    }

    fn kill(&mut self, id: TemplateId, out: &mut Vec<Action>) {
        self.state = State::Killed;
        out.push(Action::Template(TemplateAction::Kill(id)));
    }
}

/// A copy that a template has been asked for but has not forked yet.
#[derive(Clone, Copy, Debug)]
struct PendingFork {
    template: TemplateId,
    /// The length of one step of the patience, the number of elapsed steps, and the end of the current one.
    step: Duration,
    steps: u32,
    step_ends_at: Moment,
}

/// The templates, and the servers that are waiting for one.
///
/// A version has at most one template that is loading or usable, and each order is for a waiting server and names the
/// usable template of that server's version. The worker relies on this to fork each server once, from the right code.
/// If an order outlived its template, its server would never be ordered from the next one, and would keep starting
/// forever.
#[derive(Debug, Default)]
pub(super) struct Templates {
    /// The version whose template is kept even if it has no servers.
    wanted: Option<u64>,
    /// The newest version that cannot have a bare template.
    bypassed: Option<u64>,
    loaded: BTreeMap<TemplateId, Template>,
    last_id: TemplateId,
    /// The servers whose process is a template that is still loading, with its version.
    loading: BTreeMap<ServerId, u64>,
    /// The starting servers that have no copy yet, with their version.
    waiting: BTreeMap<ServerId, u64>,
    /// The orders placed for some of the waiting servers.
    orders: BTreeMap<ServerId, PendingFork>,
}

impl Templates {
    /// The template that makes the copies of this version.
    pub(super) fn usable(&self, version: u64) -> Option<TemplateId> {
        let mut all = self.loaded.iter();
        all.find_map(|(id, template)| (template.version == version && template.is_usable()).then_some(*id))
    }

    /// The usable template that holds the release of this version, which a bare one does not.
    pub(super) fn with_release(&self, version: u64) -> Option<TemplateId> {
        self.usable(version).filter(|id| !self.loaded[id].is_bare)
    }

    fn give_up_bare(&mut self, version: u64) {
        self.bypassed = self.bypassed.max(Some(version));
    }

    /// A reload or an edit has begun this version.
    pub(super) const fn on_version_begun(&mut self, version: u64) {
        self.wanted = Some(version);
    }

    /// The fleet drains or leaves, so each template ends after its last copy.
    pub(super) const fn on_dismissed(&mut self) {
        self.wanted = None;
    }

    /// Forgets a server that failed or exited.
    pub(super) fn forget(&mut self, id: ServerId) {
        self.loading.remove(&id);
        self.waiting.remove(&id);
        self.orders.remove(&id);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.loaded.is_empty()
    }

    pub(super) fn next_deadline(&self) -> Option<Moment> {
        let kills = self.loaded.values().filter_map(|template| match template.state {
            State::Ending { kill_at } => Some(kill_at),
            _ => None,
        });
        kills.chain(self.orders.values().map(|order| order.step_ends_at)).min()
    }

    fn end(&mut self, now: Moment, id: TemplateId, out: &mut Vec<Action>) {
        let kill_at = now + EXIT_MAX;
        self.loaded
            .entry(id)
            .and_modify(|template| template.state = State::Ending { kill_at });
        out.push(Action::Template(TemplateAction::End(id)));
    }

    /// Detects templates that are taking too long to exit or to fork a copy.
    fn on_tick(&mut self, now: Moment, out: &mut Vec<Action>) {
        for (id, template) in &mut self.loaded {
            if matches!(template.state, State::Ending { kill_at } if kill_at <= now) {
                template.kill(*id, out);
            }
        }
        for order in self.orders.values_mut().filter(|order| order.step_ends_at <= now) {
            order.steps = (order.steps + 1) % PATIENCE_STEPS;
            order.step_ends_at = now + order.step;
            if order.steps == 0 {
                out.push(Action::Template(TemplateAction::Inspect(order.template)));
            }
        }
    }

    fn order(&mut self, now: Moment, template: TemplateId, id: ServerId, preload: Preload, out: &mut Vec<Action>) {
        if self.orders.len() < ORDERS_MAX && !self.orders.contains_key(&id) {
            let step = preload.patience / PATIENCE_STEPS;
            let order = PendingFork {
                template,
                step,
                steps: 0,
                step_ends_at: now + step,
            };
            self.orders.insert(id, order);
            out.push(Action::Template(TemplateAction::Copy(template, id)));
        }
    }

    /// Lets this server load the template of its version, unless it must wait for another template.
    fn load(&mut self, id: ServerId, version: u64, stops_first: bool, out: &mut Vec<Action>) {
        if self.loading.values().any(|other| stops_first || *other == version) {
            return;
        }
        if stops_first && !self.loaded.is_empty() {
            // Servers in other positions are waiting for this one, so end their template without waiting for them to
            // exit.
            for (id, template) in self.loaded.iter_mut().filter(|(_, template)| template.is_usable()) {
                template.kill(*id, out);
            }
            return self.orders.clear();
        }
        self.loading.insert(id, version);
        out.push(Action::Template(TemplateAction::Load(id)));
    }
}

impl Policy {
    fn has_bare_template(self) -> bool {
        self.preload.is_some_and(|preload| preload.is_bare)
    }
}

impl Fleet {
    /// The template from which this server is forked, if it has loaded.
    pub fn template_of(&self, id: ServerId) -> Option<TemplateId> {
        self.templates.usable(self.position(id).copy_of(id)?)
    }

    /// Turns this server's process into the returned template, now that it has loaded its code. If the process cannot
    /// be forked safely, it is stopped. The server's start must then be reported as failed, unless the template is
    /// bare.
    pub fn on_loaded(&mut self, now: Moment, id: ServerId, is_fit: bool, out: &mut Vec<Action>) -> TemplateId {
        let is_bare = self.position(id).policy().has_bare_template();
        let templates = &mut self.templates;
        templates.last_id.0 += 1;
        let version = templates.loading.remove(&id).unwrap_or(0);
        let template = Template {
            version,
            state: State::Loaded,
            is_bare,
        };
        templates.loaded.insert(templates.last_id, template);
        if !is_fit {
            templates.end(now, templates.last_id, out);
            if is_bare {
                templates.give_up_bare(version);
            }
        }
        templates.last_id
    }

    /// The process of this server will serve instead of becoming a bare template.
    pub fn on_declined(&mut self, id: ServerId) {
        if let Some(&version) = self.templates.loading.get(&id) {
            self.templates.give_up_bare(version);
        }
        self.templates.forget(id);
    }

    /// Records that the copy for this server exists.
    pub fn on_copied(&mut self, id: ServerId) {
        let templates = &mut self.templates;
        templates.waiting.remove(&id);
        let order = templates.orders.remove(&id);
        if let Some(template) = order.and_then(|order| templates.loaded.get_mut(&order.template)) {
            template.state = State::Proven;
        }
    }

    /// Kills a template that is running but not forking, and voids its orders. Returns `None` if it is already ending.
    pub fn on_template_broken(&mut self, now: Moment, id: TemplateId, out: &mut Vec<Action>) -> Option<Loss> {
        let template = self
            .templates
            .loaded
            .get_mut(&id)
            .filter(|template| template.is_usable())?;
        let before = *template;
        template.kill(id, out);
        Some(self.lose_template(now, id, before, out))
    }

    /// Handles a template's exit and voids its orders. Returns `None` if the fleet itself ended it.
    pub fn on_template_exited(&mut self, now: Moment, id: TemplateId, out: &mut Vec<Action>) -> Option<Loss> {
        let template = self
            .templates
            .loaded
            .remove(&id)
            .filter(|template| template.is_usable())?;
        Some(self.lose_template(now, id, template, out))
    }

    fn lose_template(&mut self, now: Moment, id: TemplateId, template: Template, out: &mut Vec<Action>) -> Loss {
        let void = self.templates.orders.extract_if(.., |_, order| order.template == id);
        let void: Vec<ServerId> = void.map(|(id, _)| id).collect();
        let failed = match template.state {
            State::Loaded if template.is_bare => {
                self.templates.give_up_bare(template.version);
                Vec::new()
            }
            State::Loaded => void,
            _ => Vec::new(),
        };
        let fallback = self.rollout.fallback();
        if fallback.is_some_and(|fallback| fallback.number == template.version) {
            self.end_fallback(now, out);
        }
        Loss {
            is_replaceable: template.version == self.rollout.latest().number,
            was_bare: template.is_bare,
            failed,
        }
    }

    /// Queues the servers that these actions start, to wait for their copies.
    pub(super) fn queue_copies(&mut self, actions: &[Action]) {
        for action in actions {
            if let Action::Start(id) = *action
                && let Some(version) = self.position(id).copy_of(id)
            {
                self.templates.waiting.insert(id, version);
            }
        }
    }

    fn needs_template(&self, version: u64) -> bool {
        self.templates.wanted == Some(version)
            || self
                .rollout
                .fallback()
                .is_some_and(|fallback| fallback.number == version)
            || self.all().any(|position| position.has_copy_of(version))
    }

    /// Ends the templates that no server needs, and finds a template for each waiting server.
    pub(super) fn turn_templates(&mut self, now: Moment, out: &mut Vec<Action>) {
        self.templates.on_tick(now, out);
        let all = self.templates.loaded.iter();
        let unneeded = all.filter(|(_, template)| template.is_usable() && !self.needs_template(template.version));
        for id in unneeded.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.templates.end(now, id, out);
        }
        for (id, version) in self.templates.waiting.clone() {
            let position = self.position(id);
            let is_latest = version == self.rollout.latest().number;
            let policy = position.policy();
            let may_load = is_latest && self.templates.bypassed != Some(version);
            match self.templates.usable(version).zip(policy.preload) {
                _ if !position.is_starting(id) => {}
                Some((template, preload)) => self.templates.order(now, template, id, preload, out),
                None if may_load => self.templates.load(id, version, policy.stops_first, out),
                None if is_latest => {
                    self.templates.forget(id);
                    out.push(Action::Template(TemplateAction::Bypass(id)));
                }
                None => self.position_mut(id).abandon(now, id, out),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::corruption::{Corruption, assert_noticed};
    use crate::fleet::invariants::ensure;
    use crate::fleet::tests::beside_fallback;

    impl Templates {
        pub(in crate::fleet) fn check_invariants(&self, latest: u64) {
            ensure(
                self.wanted.is_none_or(|wanted| wanted == latest),
                "an old version is wanted",
                self,
            );
            ensure(self.orders.len() <= ORDERS_MAX, "too many orders", self);
            for (id, order) in &self.orders {
                let template = self.waiting.get(id).and_then(|version| self.usable(*version));
                ensure(template == Some(order.template), "an order cannot be filled", self);
            }
            for (id, version) in &self.loading {
                ensure(
                    self.waiting.get(id) == Some(version),
                    "a template loads for no server",
                    self,
                );
                ensure(
                    self.usable(*version).is_none(),
                    "a version gets a second template",
                    self,
                );
            }
        }
    }

    /// Version 1 has a template, and server 7 awaits a copy of it.
    fn with_order() -> Templates {
        let mut templates = beside_fallback().templates;
        templates.waiting.insert(7, 1);
        order(&mut templates, 7);
        templates
    }

    fn order(templates: &mut Templates, id: ServerId) {
        let order = PendingFork {
            template: TemplateId(1),
            step: Duration::ZERO,
            steps: 0,
            step_ends_at: Moment::ZERO,
        };
        templates.orders.insert(id, order);
    }

    #[test]
    fn corruption_is_noticed() {
        let corruptions: &[Corruption<Templates>] = &[
            ("an old version", |templates| templates.wanted = Some(1)),
            ("too many orders", |templates| {
                (10..14).for_each(|id| order(templates, id));
            }),
            ("cannot be filled", |templates| templates.waiting.clear()),
            ("cannot be filled", |templates| templates.loaded.clear()),
            ("for no server", |templates| _ = templates.loading.insert(8, 2)),
            ("a second template", |templates| _ = templates.loading.insert(7, 1)),
        ];
        assert_noticed(with_order, |templates| templates.check_invariants(2), corruptions);
    }
}
