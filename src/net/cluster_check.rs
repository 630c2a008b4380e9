//! Finds out whether the brokers that a command reaches belong to the cluster in its layout.
//!
//! Messages for other hosts carry the cluster's name. A broker of another cluster sends GREET with its own cluster's
//! name before it answers, and then serves the command all the same. The command must therefore stop by itself. It can
//! always do so in time: its first message to another host carries no request and no order.

use std::collections::{BTreeSet, VecDeque};

use zhit_core::protocol::Message;
use zhit_core::protocol::head::Command;
use zhit_core::text::one_line;

/// The maximum number of other clusters that a process warns about.
const WARNINGS_MAX: usize = 16;

pub(super) struct ClusterCheck {
    own: String,
    /// The other clusters that were reached.
    reached: BTreeSet<String>,
    warnings: VecDeque<String>,
    /// Explains the latest greeting.
    latest: Option<String>,
}

impl ClusterCheck {
    pub(super) fn new(own: &str) -> Self {
        Self {
            own: own.to_owned(),
            reached: BTreeSet::new(),
            warnings: VecDeque::new(),
            latest: None,
        }
    }

    /// Returns a copy of the message that carries the cluster's name, or `None` if it needs none. `is_remote` says
    /// whether the message goes to another host's broker.
    pub(super) fn with_name(&self, message: &Message, is_remote: bool) -> Option<Message> {
        let needs_name = match message {
            Message::Relay(_) => true,
            Message::Open(_) | Message::Manage(_) => is_remote,
            _ => false,
        };
        if !needs_name {
            return None;
        }
        let mut named = message.clone();
        match &mut named {
            Message::Relay(relay) => relay.cluster.clone_from(&self.own),
            Message::Open(open) => open.search.cluster.clone_from(&self.own),
            Message::Manage(manage) => manage.cluster.clone_from(&self.own),
            _ => {}
        }
        Some(named)
    }

    /// Returns whether this message is a broker's GREET, which needs no further handling.
    pub(super) fn take_greeting(&mut self, message: &Message) -> bool {
        match message {
            Message::Greet(greeting) => self.on_reached(&greeting.host, &greeting.cluster),
            Message::Relay(relay) if relay.command() == Some(Ok(Command::Greet)) => {
                if let Some(Ok(Message::Greet(greeting))) = relay.message() {
                    self.on_reached(&greeting.host, &greeting.cluster);
                }
            }
            _ => return false,
        }
        true
    }

    fn on_reached(&mut self, host: &str, cluster: &str) {
        let own = &self.own;
        let other = one_line(cluster);
        let why = format!(
            "reached host {host} of cluster {other}, but your layout is for cluster {own}; if these are different clusters, give \
             each its own ports, otherwise set cluster: {other} in your layout"
        );
        if self.reached.len() < WARNINGS_MAX && self.reached.insert(cluster.to_owned()) {
            self.warnings.push_back(why.clone());
        }
        self.latest = Some(why);
    }

    pub(super) fn latest(&self) -> Option<&str> {
        self.latest.as_deref()
    }

    pub(super) fn take_warning(&mut self) -> Option<String> {
        self.warnings.pop_front()
    }
}
