//! `zhit reload` in a listener. The process keeps running, so it adopts only the hosts, guests and grace period of the new layout.

use std::time::Duration;

use tracing::{error, info, warn};
use zhit_core::protocol::limits::UNUSED_BROKER_LIFETIME;
use zhit_core::protocol::message::{LayoutState, ListHosts, Listens};
use zhit_core::protocol::{Message, Moment};

use super::ListenOptions;
use crate::layout::{Listen, Tracker};

/// Returns the options from the current layout.
pub type ReadOptions = Box<dyn Fn() -> Result<ListenOptions, String> + Send>;

/// How often to probe a broker from an older release, in case a newer broker has replaced it unnoticed. Each probe counts as activity, so
/// the pause must be long enough for an unused broker to exit.
const ASK_OLD_BROKER_AFTER: Duration = UNUSED_BROKER_LIFETIME.saturating_mul(2);

/// The reloads of a listener.
pub(super) struct Reloads {
    read: ReadOptions,
    layout: Tracker,
    broker: Broker,
    /// When the next message to the broker is due.
    send_at: Moment,
}

/// What the listener knows about the broker of its host.
enum Broker {
    /// The broker may not understand LISTENS. Brokers up to 0.7.0 would log each one as an unknown message, so the listener sends PING
    /// first.
    /// Needed by: listeners beside a broker of 0.7.0 or older.
    Unknown,
    /// The broker understands LISTENS, and was last sent this state.
    Informed(Option<LayoutState>),
}

impl Reloads {
    pub(super) fn new(options: &ListenOptions, read: ReadOptions) -> Self {
        Self {
            read,
            layout: Tracker::new(&options.place, options.timing.interval),
            broker: Broker::Unknown,
            send_at: Moment::ZERO,
        }
    }

    /// Called when a new local broker has connected.
    pub(super) fn on_connected(&mut self) {
        self.broker = Broker::Unknown;
        self.send_at = Moment::ZERO;
    }

    /// Handles a message of this host's broker. Returns whether the listener must reload.
    pub(super) fn on_message(&mut self, now: Moment, message: &Message) -> bool {
        match message {
            Message::Pong(pong) if pong.state.is_some() => self.broker = Broker::Informed(None),
            Message::Pong(_) => self.send_at = now + ASK_OLD_BROKER_AFTER,
            Message::Manage(order) => return self.layout.accept(order),
            _ => {}
        }
        false
    }

    /// The next message for the broker, if one is due.
    pub(super) fn next_message(&mut self, now: Moment, options: &ListenOptions) -> Option<Message> {
        let message = match &mut self.broker {
            Broker::Unknown if now < self.send_at => return None,
            Broker::Unknown => Message::ListHosts(ListHosts),
            Broker::Informed(sent) => {
                let layout = self.layout.state();
                if now < self.send_at && sent.as_ref() == Some(&layout) {
                    return None;
                }
                *sent = Some(layout.clone());
                Message::Listens(Listens {
                    pid: std::process::id(),
                    pool: options.hit.pool.clone(),
                    layout,
                })
            }
        };
        self.send_at = now + options.timing.interval;
        Some(message)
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

/// Returns `wanted` if the listener may adopt its hosts and guests. A missing layout is rejected, because the listener would then admit
/// every certificate signed by the CA.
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
    }
}
