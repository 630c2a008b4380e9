//! A shell script that shares a Hit. It starts its commands once `--open` or `--hold` has provided the Hit's key.

use std::collections::VecDeque;

use zhit_core::protocol::Moment;
use zhit_core::session::Outcome;

use super::client::Client;
use super::network::Network;
use super::plan::{ClientPlan, Command};

pub(super) struct Script {
    /// The index of the client that opens the Hit.
    opener: usize,
    /// The commands that have not started yet.
    commands: VecDeque<Command>,
    /// The indexes of the clients that it has started.
    started: Vec<usize>,
    sleeps_until: Option<Moment>,
}

impl Script {
    pub(super) fn new(opener: usize, commands: Vec<Command>) -> Self {
        Self {
            opener,
            commands: commands.into(),
            started: Vec::new(),
            sleeps_until: None,
        }
    }

    pub(super) fn is_over(&self) -> bool {
        self.commands.is_empty()
    }

    pub(super) fn tick(&mut self, network: &Network, clients: &mut Vec<Client>) {
        let have_exited = self.started.iter().all(|index| clients[*index].ended_at.is_some());
        let opener = &mut clients[self.opener];
        let Some(next) = self.commands.front() else {
            opener.is_released |= have_exited && opener.session.is_holder();
            return;
        };
        let is_named = opener.session.is_holder() || opener.session.outcome() == Some(&Outcome::Done);
        if !is_named && self.started.is_empty() {
            if opener.ended_at.is_some() {
                self.commands.clear();
            }
            return;
        }
        if !have_exited && !next.overlaps {
            return;
        }
        if *self.sleeps_until.get_or_insert(network.now + next.pause) > network.now {
            return;
        }
        let plan = ClientPlan {
            key: opener.plan.key,
            only: opener.host(),
            starts_at: network.now,
            ..next.client.clone()
        };
        self.commands.pop_front();
        self.sleeps_until = None;
        self.started.push(clients.len());
        clients.push(Client::new(&network.plan, clients.len(), plan));
    }
}
