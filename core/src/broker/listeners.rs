//! This host's listeners, as their heartbeats describe them.
//!
//! A listener that has exited is as silent as one that hangs. Only a failure to send it a message tells them apart, so
//! the broker sends PING to each listener whose heartbeat is overdue.

use std::collections::BTreeMap;

use super::{Action, Notice, Shared};
use crate::protocol::ids::Side;
use crate::protocol::limits::{LISTENERS_MAX, PONG_LISTENERS_MAX};
use crate::protocol::message::{Listens, Message, Ping, PongListener, SocketState};
use crate::protocol::{Moment, Peer};

/// Whether a listener's loop is running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LoopState {
    Regular,
    /// Its heartbeat is overdue, and it has been sent a PING.
    Doubted,
    /// It is still connected, but has been silent for the silence limit.
    Stopped,
}

#[derive(Clone, Debug)]
pub(super) struct Listener {
    pub(super) heartbeat: Listens,
    heard_at: Moment,
    loop_state: LoopState,
}

impl Listener {
    pub(super) fn is_silent(&self, shared: &Shared) -> bool {
        shared.now.since(self.heard_at) >= shared.config.silence_max()
    }

    /// The state of its socket, if it is meant to accept callers.
    fn socket(&self) -> Option<SocketState> {
        let mut socket = self.heartbeat.socket.clone()?;
        if self.loop_state == LoopState::Stopped {
            let pid = self.heartbeat.pid;
            socket.trouble = format!("it has stopped responding; continue it (kill -CONT {pid}), or restart it");
            socket.is_unreachable = true;
        }
        Some(socket)
    }
}

/// The parts of private pools that a reload reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PrivatePools<'a> {
    None,
    /// The worker and the listener of this pool.
    Named(&'a str),
    /// The listeners that follow their layout file. They would adopt its guests a second later anyway, but only by
    /// taking part can they confirm a revocation before the reload ends.
    FollowingListeners,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Listeners(BTreeMap<Peer, Listener>);

impl Listeners {
    pub(super) fn on_heartbeat(&mut self, shared: &Shared, from: Peer, heartbeat: Listens) {
        if self.0.len() >= LISTENERS_MAX {
            self.0.retain(|_, listener| !listener.is_silent(shared));
        }
        if heartbeat.is_private && heartbeat.socket.is_none() {
            // It is exiting, and no reload has to reach it.
            self.0.remove(&from);
        } else if self.0.len() < LISTENERS_MAX || self.0.contains_key(&from) {
            let listener = Listener {
                heartbeat,
                heard_at: shared.now,
                loop_state: LoopState::Regular,
            };
            self.0.insert(from, listener);
        }
    }

    pub(super) fn on_disconnected(&mut self, peer: Peer) {
        self.0.remove(&peer);
    }

    /// Measures the silence of listeners that accept callers from now (rule A3).
    pub(super) fn restart_clocks(&mut self, now: Moment) {
        let accepting = self.0.values_mut().filter(|one| one.heartbeat.socket.is_some());
        accepting.for_each(|listener| listener.heard_at = now);
    }

    /// Checks the listeners whose heartbeats are overdue. Call this every interval.
    pub(super) fn tick(&mut self, shared: &mut Shared) {
        for (peer, listener) in &mut self.0 {
            let is_overdue = shared.now.since(listener.heard_at) > shared.config.interval * 3 / 2;
            if !is_overdue {
                continue;
            }
            let Some(socket) = &listener.heartbeat.socket else {
                continue;
            };
            match listener.loop_state {
                LoopState::Regular => listener.loop_state = LoopState::Doubted,
                LoopState::Doubted if listener.is_silent(shared) => {
                    listener.loop_state = LoopState::Stopped;
                    let notice = Notice::ListenerStopped(listener.heartbeat.pid);
                    shared.actions.push(Action::Log(socket.address.clone(), notice));
                }
                LoopState::Doubted | LoopState::Stopped => {}
            }
            shared.send(*peer, Message::Ping(Ping { nonce: 0 }));
        }
    }

    /// The listeners that take part in a reload. The listener of a private pool reads the layout only if it has guests,
    /// and otherwise reports the default state.
    pub(super) fn reloading<'a>(&'a self, private: PrivatePools<'a>) -> impl Iterator<Item = (Peer, &'a Listener)> {
        let is_reached = move |one: &Listens| match private {
            PrivatePools::None => false,
            PrivatePools::Named(pool) => pool == one.pool,
            PrivatePools::FollowingListeners => one.follows_guests,
        };
        let takes_part = move |one: &Listens| !one.is_private || (one.layout.text.is_some() && is_reached(one));
        let all = self.0.iter().map(|(peer, listener)| (*peer, listener));
        all.filter(move |(_, listener)| takes_part(&listener.heartbeat))
    }

    /// Whether a listener of this pool has a certificate.
    pub(super) fn has_tls(&self, pool: &str) -> bool {
        let of_pool = self.0.values().filter(|listener| listener.heartbeat.pool == pool);
        let mut sockets = of_pool.filter_map(|listener| listener.heartbeat.socket.as_ref());
        sockets.any(|socket| socket.certificate_expires_at.is_some())
    }

    /// Describes one listener for each address that the asker may see. If a successor serves an address, its
    /// predecessor does not matter.
    pub(super) fn describe(&self, asker: Peer) -> Vec<PongListener> {
        let mut by_address: BTreeMap<String, PongListener> = BTreeMap::new();
        for listener in self.0.values() {
            let is_hidden = listener.heartbeat.is_private && asker.side() != Side::Local;
            if is_hidden {
                continue;
            }
            let Some(socket) = listener.socket() else {
                continue;
            };
            let is_served = |known: &PongListener| !known.socket.is_unreachable && socket.is_unreachable;
            if !by_address.get(&socket.address).is_some_and(is_served) {
                let Listens { pid, pool, .. } = listener.heartbeat.clone();
                by_address.insert(socket.address.clone(), PongListener { pid, pool, socket });
            }
        }
        let mut all: Vec<PongListener> = by_address.into_values().collect();
        all.sort_by_key(|PongListener { socket, .. }| {
            let lacks_certificate = socket.certificate_expires_at.is_none();
            (
                !socket.is_failing(),
                socket.trouble.is_empty(),
                lacks_certificate,
                socket.note.is_empty(),
            )
        });
        all.truncate(PONG_LISTENERS_MAX);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::super::Machine;
    use super::super::testing::{INTERVAL, config, peer, receive};
    use super::*;

    struct Bench(Machine, Moment);

    impl Bench {
        fn new() -> Self {
            let now = Moment::from_micros(100_000_000);
            Self(Machine::new(now, config("alpha", 10)), now)
        }

        fn hears(&mut self, pid: u32, address: &str, is_private: bool) {
            let socket = SocketState {
                address: address.to_owned(),
                ..SocketState::default()
            };
            let heartbeat = Listens {
                pid,
                socket: Some(socket),
                is_private,
                ..Listens::default()
            };
            receive(&mut self.0, self.1, peer(&pid.to_string()), Message::Listens(heartbeat));
        }

        fn waits(&mut self, intervals: u32) -> Vec<Action> {
            let mut out = Vec::new();
            for _ in 0..intervals {
                self.1 += INTERVAL;
                self.0.on_tick(self.1, &mut out);
            }
            out
        }

        /// The pid of each listed listener, and whether it is unreachable.
        fn listed(&self, asker: Peer) -> Vec<(u32, bool)> {
            let all = self.0.operations.listeners.describe(asker);
            all.iter().map(|one| (one.pid, one.socket.is_unreachable)).collect()
        }
    }

    #[test]
    fn a_silent_listener_is_trouble_only_while_it_is_connected_and_has_no_successor() {
        let mut bench = Bench::new();
        bench.hears(1, "/stopped", false);
        bench.hears(2, "/exited", false);
        let asked = Action::Send(peer("2"), Message::Ping(Ping { nonce: 0 }));
        assert!(bench.waits(2).contains(&asked));
        bench.0.on_undelivered(peer("2"));
        assert_eq!(bench.listed(peer("ping")), [(1, false)]);
        let logged = Action::Log("/stopped".to_owned(), Notice::ListenerStopped(1));
        assert_eq!(bench.waits(5).iter().filter(|action| **action == logged).count(), 1);
        assert_eq!(bench.listed(peer("ping")), [(1, true)]);
        for successor in [0, 3] {
            bench.hears(successor, "/stopped", false);
            assert_eq!(bench.listed(peer("ping")), [(successor, false)]);
            bench.0.on_undelivered(peer(&successor.to_string()));
        }
    }

    #[test]
    fn other_hosts_do_not_see_the_listener_of_a_private_pool() {
        let mut bench = Bench::new();
        bench.hears(1, "/private", true);
        assert_eq!(bench.listed(peer("ping")), [(1, false)]);
        assert_eq!(bench.listed(peer("ping").public()), []);
    }
}
