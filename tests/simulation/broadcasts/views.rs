//! Checks what brokers know about other hosts: which ones are up, their terms, and their idle slots.

use std::time::Duration;

use zhit_core::broker::{Action, Machine, Notice};
use zhit_core::protocol::ids::{Attach, Attempt, HitKey};
use zhit_core::protocol::mesh::Relay;
use zhit_core::protocol::message::{Hint, Open, Terms};
use zhit_core::protocol::{Message, Moment, Term};

use super::checker::Checker;
use super::host::Host;
use super::network::{HostPair, Network, peer};
use super::world::{INTERVAL, NAMES, STEP, index_of};

/// The connection number of the client with which the checker asks brokers for hints.
const CLIENT: u64 = 5000;

/// The longest time that a broker's message can take: it waits out a cut, arrives late from the broken connection, and
/// then finds its receiver briefly stopped.
const MESSAGE_AGE_MAX: Duration = Duration::from_millis(1600);

/// A broker's view of another host.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct View {
    /// The highest term that the broker has accepted from that host.
    term: u64,
    pub(crate) is_up: bool,
    /// When that host last came up.
    joined_at: Moment,
    /// When that host's last report arrived that it cannot connect to this one.
    complained_at: Option<Moment>,
    /// When the last valid message from that host arrived. This is also reset when the broker starts or resumes after a
    /// long stop (rule A3).
    last_message_at: Moment,
    /// When the broker last resumed after being stopped.
    resumed_at: Moment,
    /// The number of idle slots in that host's last valid NEWS.
    idle: u32,
}

impl Checker {
    fn views_of(&mut self, host: usize) -> impl Iterator<Item = &mut View> {
        let mine = self.views.iter_mut().filter(move |(pair, _)| pair.caller == host);
        mine.map(|(_, view)| view)
    }

    pub(crate) fn reset_views(&mut self, now: Moment, host: usize) {
        for view in self.views_of(host) {
            *view = View {
                last_message_at: now,
                ..View::default()
            };
        }
    }

    pub(crate) fn resume_views(&mut self, now: Moment, host: usize, stopped_for: Duration) {
        for view in self.views_of(host) {
            view.resumed_at = now;
            if stopped_for > INTERVAL * 2 {
                view.last_message_at = now;
            }
        }
    }

    /// Records that the calling broker received a message from the broker that it connected to.
    pub(crate) fn on_broker_message(&mut self, now: Moment, between: HostPair, message: &Message) {
        let Some(view) = self.views.get_mut(&between) else {
            return;
        };
        let is_valid = match message {
            Message::Greet(greeting) => greeting.term.0 >= view.term,
            Message::News(news) => view.term > 0 && news.term.0 == view.term,
            Message::Relay(relayed) => relayed.term.0 == 0 || relayed.term.0 >= view.term,
            _ => false,
        };
        if is_valid {
            view.last_message_at = now;
        }
        if matches!(message, Message::Greet(greeting) if greeting.cannot_connect) {
            view.complained_at = Some(now);
        }
        if let (true, Message::News(news)) = (is_valid, message) {
            let pool = news.pools.iter().find(|one| one.pool == NAMES[between.server]);
            view.idle = pool.map_or(0, |pool| pool.idle);
        }
    }

    /// Checks what a broker reports about another host. It must never accept an older term after a newer one.
    pub(crate) fn check_notice(&mut self, now: Moment, net: &Network, between: HostPair, notice: &Notice) {
        // A host may reconnect while its report is in flight.
        let reverse = self.views[&HostPair {
            caller: between.server,
            server: between.caller,
        }];
        let looks_up = reverse.is_up && now.since(reverse.joined_at) > MESSAGE_AGE_MAX;
        // A late message from a broken connection can make a host look up although the network is cut.
        let is_heard = looks_up && !net.is_cut(between.caller, between.server);
        let view = self.views.get_mut(&between).expect("there is no such host");
        let what = format!("{}: {} {notice:?}", NAMES[between.caller], NAMES[between.server]);
        match notice {
            Notice::Joined(Term(term)) | Notice::Replaced(Term(term)) => {
                assert!(*term >= view.term, "{what}, after term {}", view.term);
                if !view.is_up {
                    view.joined_at = now;
                }
                (view.term, view.is_up) = (*term, true);
            }
            Notice::Expired(_) => {
                assert!(view.is_up, "{what}, but that host was not up");
                let silent = now.since(view.last_message_at) + STEP;
                assert!(
                    silent >= Self::silence_limit(),
                    "{what}, but its last message came {silent:?} ago"
                );
                (view.is_up, view.idle) = (false, 0);
            }
            Notice::CannotConnect => {
                assert_eq!(view.complained_at, Some(now), "{what}, without a fresh report");
                assert!(!is_heard, "{what}, but that host hears this one");
            }
            Notice::OtherLayout
            | Notice::OtherCluster { .. }
            | Notice::Refuses(_)
            | Notice::Dropped(_)
            | Notice::ListenerStopped(_) => panic!("{what}"),
        }
    }

    /// Checks a message from another host that a broker forwards to a client or an issuer.
    pub(crate) fn check_relayed(&self, by: usize, relayed: &Relay) {
        let of = index_of(&relayed.host);
        let view = of.and_then(|of| self.views.get(&HostPair { caller: by, server: of }));
        if let Some(view) = view.filter(|_| relayed.term != Term(0)) {
            let host = &relayed.host;
            assert!(
                relayed.term.0 >= view.term,
                "{} forwards a message of {host} with term {}, after term {}",
                NAMES[by],
                relayed.term,
                view.term
            );
        }
    }

    /// Checks the hosts that brokers suggest to clients. Each must be up, and be listed with the idle slots from its
    /// last NEWS.
    pub(crate) fn check_hints(&self, now: Moment, hosts: &mut [Host]) {
        for host in hosts.iter_mut().filter(|host| host.serves()) {
            let by = host.place;
            let Some(machine) = &mut host.machine else { continue };
            for (pair, view) in self.views.iter().filter(|(pair, _)| pair.caller == by) {
                let hints = hints(now, machine, NAMES[pair.server]);
                let silent = now.since(view.last_message_at.max(view.resumed_at));
                let is_fresh = view.is_up && silent <= Self::silence_limit() + STEP * 2;
                let what = format_args!("{} offers {hints:?}, silent for {silent:?}, {view:?}", NAMES[by]);
                assert!(hints.is_empty() || is_fresh, "{what}");
                let idle = hints.iter().map(|hint| hint.idle).sum::<u32>();
                assert!(hints.iter().all(|hint| hint.host == NAMES[pair.server]), "{what}");
                assert_eq!(idle, if view.is_up { view.idle } else { 0 }, "{what}");
            }
        }
    }

    /// Whether every broker knows which other hosts are up, which must be the case soon after the faults end.
    pub(crate) fn is_mesh_settled(&self, hosts: &[Host]) -> bool {
        let serves = |place: usize| hosts[place].machine.is_some();
        let mut views = self.views.iter();
        views.all(|(pair, view)| !serves(pair.caller) || view.is_up == serves(pair.server))
    }

    /// Describes all views, for the message of a failed check.
    pub(crate) fn describe_wrong_views(&self, hosts: &[Host]) -> String {
        let views = self
            .views
            .iter()
            .filter(|(pair, _)| hosts[pair.caller].machine.is_some());
        let views = views.map(|(pair, view)| format!("{}→{} {}", NAMES[pair.caller], NAMES[pair.server], view.is_up));
        views.collect::<Vec<_>>().join(", ")
    }

    /// Returns how soon after the faults end all views must be correct.
    pub(crate) fn mesh_time_max() -> Duration {
        Self::silence_limit() + Duration::from_millis(900)
    }
}

/// Asks a broker for a slot in a pool that it lacks, and returns the hosts that it suggests instead.
fn hints(now: Moment, machine: &mut Machine, pool: &str) -> Vec<Hint> {
    let open = Open {
        hit: HitKey::from_bytes([7; 16]),
        attach: Attach(1),
        attempt: Attempt(1),
        terms: Terms {
            ttl_ms: 1000,
            pool: pool.to_owned(),
            ..Terms::default()
        },
        ..Open::default()
    };
    let mut out = Vec::new();
    machine.on_message(now, peer(CLIENT), Message::Open(open), &mut out);
    let placement = out.into_iter().find_map(|action| match action {
        Action::Send(_, Message::Placement(placement)) => Some(placement),
        _ => None,
    });
    placement
        .expect("the broker has leased a slot that it should not have")
        .hints
}
