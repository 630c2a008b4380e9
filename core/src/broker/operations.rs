//! Operators' orders: reload, drain and resume (rule Q5).
//!
//! The broker stores nothing about a reload. The command repeats MANAGE, and each time the broker forwards it to the
//! processes that have not reported its id. A reload therefore survives a change of broker.

use std::collections::BTreeMap;

use super::listeners::{Listeners, PrivatePools};
use super::members::Members;
use super::registry::RegisteredWorker;
use super::{Action, Shared};
use crate::protocol::Peer;
use crate::protocol::limits::{PONG_WORKERS_MAX, POOLS_COUNTED_MAX, RELOADED_LISTED_MAX, REMARKS_MAX};
use crate::protocol::mesh::LayoutDigest;
use crate::protocol::message::{
    Admitted, InterfaceCheck, Inventory, LayoutState, Manage, Managed, Message, OperatorOrder, Outcome, PrivatePool,
    Reloaded, Remark, Starter,
};

/// The layouts of the broker and of this host's listeners. The workers' layouts are in the registry.
#[derive(Clone, Debug, Default)]
pub(super) struct Operations {
    pub(super) own: LayoutState,
    /// The hash of the broker's layout, and its hosts and guests.
    pub(super) admitted: (LayoutDigest, Vec<Admitted>),
    pub(super) listeners: Listeners,
}

/// A process that reads the layout.
struct LayoutReader<'a> {
    name: String,
    /// Empty for the broker.
    pool: &'a str,
    /// `None` for the broker, and for a worker whose control thread has not registered.
    peer: Option<Peer>,
    /// `None` for a worker whose control thread has not registered.
    layout: Option<&'a LayoutState>,
    /// Set for a listener that has stopped sending heartbeats and has probably exited.
    is_silent: bool,
}

impl LayoutReader<'_> {
    /// This process's progress with the reload.
    fn progress(&self, manage: &Manage) -> Reloaded {
        let answered = self.layout.filter(|layout| layout.has_accepted(manage.id));
        let (outcome, detail) = match answered {
            None => (Outcome::Pending, "it has not answered".to_owned()),
            Some(layout) => {
                let (outcome, detail) = outcome_of(layout, manage);
                let parts = [detail.as_str(), layout.note.as_str()];
                let parts: Vec<&str> = parts.into_iter().filter(|part| !part.is_empty()).collect();
                (outcome, parts.join("; "))
            }
        };
        Reloaded {
            process: self.name.clone(),
            pool: self.pool.to_owned(),
            outcome,
            detail,
            is_settling: outcome == Outcome::OnTrial && self.layout.is_some_and(|layout| layout.is_settling),
            text: self.layout.and_then(|layout| layout.text),
            interface: match answered {
                Some(layout) if !(manage.is_layout_only && layout.is_applied) => layout.interface,
                _ => InterfaceCheck::Passed,
            },
        }
    }
}

/// The outcome of an order that a process has carried out, and its explanation.
fn outcome_of(layout: &LayoutState, manage: &Manage) -> (Outcome, String) {
    if manage.is_layout_only && layout.is_applied {
        match layout.restart.as_str() {
            "" => (Outcome::Done, String::new()),
            changes => (Outcome::NeedsRestart, changes.to_owned()),
        }
    } else if !layout.cause.is_empty() {
        (layout.outcome, layout.cause.clone())
    } else if layout.outcome == Outcome::OnTrial && !layout.restart.is_empty() {
        (layout.outcome, format!("it also needs a restart: {}", layout.restart))
    } else {
        (layout.outcome, layout.restart.clone())
    }
}

impl Operations {
    /// The broker, the workers that are not draining, and the listeners. Of the private pools, only those of
    /// `zhit serve` can be `reached`.
    fn readers<'a>(&'a self, shared: &'a Shared, reached: PrivatePools<'a>) -> impl Iterator<Item = LayoutReader<'a>> {
        let broker = LayoutReader {
            name: "broker".to_owned(),
            pool: "",
            peer: None,
            layout: Some(&self.own),
            is_silent: false,
        };
        let is_named = move |worker: &RegisteredWorker| {
            starter_of(worker) == Starter::Serve && reached == PrivatePools::Named(&worker.pool)
        };
        let private = shared.registry.workers().filter(move |(_, worker)| is_named(worker));
        let staying = shared
            .registry
            .public_workers()
            .chain(private)
            .filter(|(_, worker)| !worker.is_draining);
        let workers = staying.map(|(id, worker)| LayoutReader {
            name: id.worker.to_string(),
            pool: &worker.pool,
            peer: worker.control(),
            layout: worker.layout.as_deref(),
            is_silent: false,
        });
        let listeners = self.listeners.reloading(reached).map(|(peer, listener)| LayoutReader {
            name: format!("listener {}", listener.heartbeat.pid),
            pool: &listener.heartbeat.pool,
            peer: Some(peer),
            layout: Some(&listener.heartbeat.layout),
            is_silent: listener.is_silent(shared),
        });
        std::iter::once(broker).chain(workers).chain(listeners)
    }

    /// The processes that have not fully applied the current layout.
    pub(super) fn remarks(&self, shared: &Shared) -> Vec<Remark> {
        let remarks = self
            .readers(shared, PrivatePools::None)
            .filter(|reader| !reader.is_silent)
            .filter_map(|reader| {
                let layout = reader
                    .layout
                    .filter(|layout| layout.is_outdated || !layout.restart.is_empty())?;
                Some(Remark {
                    process: reader.name,
                    is_outdated: layout.is_outdated,
                    restart: layout.restart.clone(),
                })
            });
        remarks.take(REMARKS_MAX).collect()
    }

    /// Whether any process refused its last reload.
    pub(super) fn has_refused(&self, shared: &Shared) -> bool {
        let mut living = self
            .readers(shared, PrivatePools::None)
            .filter(|reader| !reader.is_silent);
        living.any(|reader| reader.layout.is_some_and(|layout| layout.outcome == Outcome::Refused))
    }

    /// Handles MANAGE from an authorised sender.
    pub(super) fn on_manage(&self, shared: &mut Shared, members: &Members, from: Peer, manage: Manage) {
        match manage.order {
            _ if manage.host != shared.config.host => {
                let refusal = format!("its address leads to {}; correct the layout", shared.config.host);
                answer(shared, from, &manage, refusal);
            }
            // The broker started too recently to answer. The sender will repeat its order.
            OperatorOrder::Reload if shared.is_new() => {}
            OperatorOrder::Reload => self.reload(shared, members, from, &manage),
            OperatorOrder::Resume if shared.drain.is_none() => answer(shared, from, &manage, String::new()),
            OperatorOrder::Drain if shared.drain.is_some() => answer(shared, from, &manage, String::new()),
            OperatorOrder::Drain | OperatorOrder::Describe
                if shared.is_new() && members.expected().next().is_some() => {}
            OperatorOrder::Describe => {
                let managed = Managed {
                    nonce: manage.nonce,
                    inventory: Some(Box::new(self.inventory(shared, members))),
                    ..Managed::default()
                };
                shared.send(from, Message::Managed(managed));
            }
            OperatorOrder::Drain | OperatorOrder::Resume => shared.actions.push(Action::StoreDrain(from, manage)),
        }
    }

    /// Lists the private pools even for an operator on another host, who must know that a drain leaves them running.
    fn inventory(&self, shared: &Shared, members: &Members) -> Inventory {
        let (_, described) = members.describe(shared, PONG_WORKERS_MAX);
        let busy: BTreeMap<_, _> = described.iter().map(|worker| (worker.worker, worker.busy)).collect();
        let registry = &shared.registry;
        let private = registry
            .workers()
            .filter(|(_, worker)| registry.is_private(&worker.pool));
        let pools = private.map(|(id, worker)| PrivatePool {
            pool: worker.pool.clone(),
            starter: starter_of(worker),
            busy: busy.get(&id.worker).copied().unwrap_or_default(),
            admits_guests: self.listeners.has_tls(&worker.pool),
        });
        let (layout, admitted) = self.admitted.clone();
        Inventory {
            layout,
            admitted,
            private_pools: pools.take(POOLS_COUNTED_MAX).collect(),
        }
    }

    /// Forwards the order to the processes that have not received it, and replies with every process's progress.
    fn reload(&self, shared: &mut Shared, members: &Members, from: Peer, manage: &Manage) {
        let is_wanted = |pool: &str| manage.pool.as_ref().is_none_or(|wanted| wanted == pool);
        let mut processes = Vec::new();
        let mut actions = Vec::new();
        let reached = match manage.pool.as_deref() {
            None => PrivatePools::FollowingListeners,
            Some(pool) if shared.registry.hides(pool, from) => PrivatePools::None,
            Some(pool) => PrivatePools::Named(pool),
        };
        for reader in self.readers(shared, reached).filter(|reader| is_wanted(reader.pool)) {
            processes.push(reader.progress(manage));
            if reader.layout.is_some_and(|layout| !layout.has_accepted(manage.id)) {
                actions.push(match reader.peer {
                    Some(peer) => Action::Send(peer, Message::Manage(manage.clone())),
                    None => Action::Reload(manage.clone()),
                });
            }
        }
        for worker in members.expected().filter(|worker| is_wanted(&worker.pool)) {
            processes.push(Reloaded {
                process: worker.worker.to_string(),
                pool: worker.pool.clone(),
                outcome: Outcome::Pending,
                detail: "it has not registered with the new broker".to_owned(),
                ..Reloaded::default()
            });
        }
        if processes.len() > RELOADED_LISTED_MAX {
            processes.sort_by_key(|process| process.outcome);
            processes.truncate(RELOADED_LISTED_MAX);
        }
        shared.actions.append(&mut actions);
        let managed = Managed {
            nonce: manage.nonce,
            processes,
            ..Managed::default()
        };
        shared.send(from, Message::Managed(managed));
    }
}

fn starter_of(worker: &RegisteredWorker) -> Starter {
    worker.layout.as_ref().map_or_default(|layout| layout.starter)
}

/// Answers an order. `refusal` is empty if the broker carried it out.
pub(super) fn answer(shared: &mut Shared, to: Peer, manage: &Manage, refusal: String) {
    let managed = Managed {
        nonce: manage.nonce,
        refusal,
        ..Managed::default()
    };
    shared.send(to, Message::Managed(managed));
}

/// Makes the workers send a heartbeat now, because the reply to a heartbeat tells them whether the host is drained.
pub(super) fn tell_workers(shared: &mut Shared, manage: &Manage) {
    let workers = shared.registry.public_workers().map(|(_, worker)| worker);
    let peers = workers.filter_map(RegisteredWorker::control);
    let actions = peers.map(|peer| Action::Send(peer, Message::Manage(manage.clone())));
    shared.actions.extend(actions);
}

/// Whether the host is drained, and its last Hit has ended.
pub(super) fn is_quiet(shared: &Shared, members: &Members) -> bool {
    let mut workers = shared.registry.public_workers();
    shared.drain.is_some() && members.expected().next().is_none() && workers.all(|(_, worker)| worker.is_quiet())
}

#[cfg(test)]
mod tests;
