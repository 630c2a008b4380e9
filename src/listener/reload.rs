//! `zhit reload` in a listener. The process keeps running, so it adopts only the hosts, guests, grace period and
//! `max_waiting` of the new layout.

use tracing::{error, info, warn};
use zhit_core::protocol::Message;
use zhit_core::protocol::message::LayoutState;

use super::ListenOptions;
use crate::layout::{Listen, Tracker};

/// Returns the options from the current layout.
pub type ReadOptions = Box<dyn Fn() -> Result<ListenOptions, String> + Send>;

/// The reloads of a listener.
pub(super) struct Reloads {
    read: ReadOptions,
    layout: Tracker,
}

impl Reloads {
    pub(super) fn new(options: &ListenOptions, read: ReadOptions) -> Self {
        Self {
            read,
            layout: Tracker::new(&options.place, options.timing.interval),
        }
    }

    /// Handles a message of this host's broker. Returns whether the listener must reload.
    pub(super) fn on_message(&mut self, message: &Message) -> bool {
        matches!(message, Message::Manage(order) if self.layout.accept(order))
    }

    /// The state, for the broker.
    pub(super) fn state(&self) -> LayoutState {
        self.layout.state()
    }

    /// Rereads the layout, and returns the new options if it is valid. `now` holds the options currently in use.
    pub(super) fn read(&mut self, now: &ListenOptions) -> Option<ListenOptions> {
        let wanted = self.layout.read(|| check_same_cluster(now, (self.read)()?));
        let wanted = wanted
            .inspect_err(|cause| error!("cannot reload the layout: {cause}; the listener keeps its options"))
            .ok()?;
        info!("the listener reloaded the layout's hosts and guests");
        let changes = changes_after_restart(now, &wanted);
        if !changes.is_empty() {
            warn!("restart the listener to apply: {changes}");
        }
        self.layout.need_restart(changes);
        Some(wanted)
    }
}

/// Returns `wanted` if the listener may adopt its hosts and guests. A missing layout is rejected, because the listener
/// would then admit every certificate signed by the CA.
fn check_same_cluster(now: &ListenOptions, wanted: ListenOptions) -> Result<ListenOptions, String> {
    let here = &now.place.cluster;
    let there = &wanted.place.cluster;
    if now.guests.is_some() && wanted.guests.is_none() {
        Err("its file is missing; put it back, or restart the listener".to_owned())
    } else if here != there {
        Err(format!(
            "it is for cluster {there}, and this listener serves cluster {here}; restart the listener to change this"
        ))
    } else {
        Ok(wanted)
    }
}

/// The keys that differ and cannot change in a running listener.
fn changes_after_restart(now: &ListenOptions, wanted: &ListenOptions) -> String {
    let differences = keys_of(now).differences(&keys_of(wanted));
    let mut changed: Vec<&str> = differences.iter().map(|difference| difference.name).collect();
    let others = [
        ("pool", now.hit.pool != wanted.hit.pool),
        ("timing", now.timing != wanted.timing),
        ("the host's name", now.place.host != wanted.place.host),
        ("the host's key", now.place.key != wanted.place.key),
    ];
    changed.extend(others.into_iter().filter_map(|(name, differs)| differs.then_some(name)));
    changed.join(", ")
}

/// The options as layout keys, which is the form in which `zhit check` compares them.
fn keys_of(options: &ListenOptions) -> Listen {
    Listen {
        address: Some(options.address.clone()),
        mode: Some(options.mode),
        group: options.group.clone(),
        tls: options
            .tls
            .clone()
            .map(|files| [files.certificate, files.key, files.clients]),
        insecure: options.insecure,
        framing: Some(options.framing),
        server_speaks_first: options.hit.server_speaks_first,
        wait: options.hit.wait,
        timeout: options.hit.timeout,
        ttl: Some(options.hit.ttl),
        idle: options.idle,
        limit: options.limit,
        max_waiting: options.max_waiting,
    }
}
