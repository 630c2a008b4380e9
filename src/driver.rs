//! Connects a session to the network: sends its messages to the broker and the slot, and feeds it their answers and the
//! current time.

mod referrals;
mod steps;

use std::os::fd::BorrowedFd;
use std::time::Duration;

use tracing::Level;
use zhit_core::protocol::Message;
use zhit_core::protocol::limits::MESSAGES_PER_TURN_MAX;
use zhit_core::protocol::route::Route;
use zhit_core::protocol::stream::Piece;
use zhit_core::session::{Outbox, Session};
use zhit_core::unreachable::UnreachableCause;

use self::referrals::{Referrals, UnreachableHost};
use self::steps::HitSteps;
use crate::net::broker_client::BrokerClient;
use crate::net::link::Link;
use crate::net::{Interest, NetError, Poll, Ready, Sent};
use crate::os::clock;

/// A client waits at least this long for an answer, even with `--wait 0s`. A running broker usually answers sooner.
pub(crate) const WAIT_MIN: Duration = Duration::from_millis(250);

/// The connections to brokers that a session can use.
pub(crate) trait Brokers {
    /// The connection to the broker of `host`, or of the client's own host if `None`.
    fn of(&mut self, host: Option<&str>) -> Result<&mut BrokerClient, NetError>;

    /// The other hosts, after checking for hosts that have joined or left. Never blocks.
    fn listed(&mut self) -> impl Iterator<Item = &String>;

    /// Called when the session has left an unreachable host for another one, which may be down too.
    fn on_failover(&mut self) {}
}

/// A connection used by a single session. It reconnects when the session moves to another host.
impl Brokers for BrokerClient {
    fn of(&mut self, host: Option<&str>) -> Result<&mut BrokerClient, NetError> {
        self.connect_to_host(host)?;
        Ok(self)
    }

    fn listed(&mut self) -> impl Iterator<Item = &String> {
        self.current_others().keys()
    }

    fn on_failover(&mut self) {
        self.search_any_host();
    }
}

/// The host of a slot (`None` for the client's own host) and the slot's endpoint on that host. The endpoint alone is
/// not unique, because slots on different hosts can share it.
type SlotAddress = (Option<String>, String);

/// A session with its own connection to its slot. The connections to brokers can be shared, so each call gets them as
/// an argument.
///
/// The loop around a driver calls `receive`, works with the session, and then calls [`turn`](Self::turn) and
/// [`wait`](Self::wait).
pub(crate) struct Driver {
    pub(crate) session: Session,
    /// Messages for the next turn to send.
    pub(crate) outbox: Outbox,
    /// The direct connection to the slot, with its address.
    slot: Option<(SlotAddress, Link)>,
    /// Set once the broker has been told, if necessary, that the client ended without a slot.
    has_reported: bool,
    referrals: Referrals,
    /// `None` unless the steps are logged.
    steps: Option<Box<HitSteps>>,
}

impl Driver {
    pub(crate) fn new(session: Session) -> Self {
        let steps = tracing::enabled!(Level::DEBUG).then(|| Box::new(HitSteps::new(session.key().id())));
        Self {
            session,
            outbox: Outbox::new(),
            slot: None,
            has_reported: false,
            referrals: Referrals::default(),
            steps,
        }
    }

    /// Receives all pending messages and sends the responses. Each message from the broker is first passed to
    /// `on_broker_message`.
    pub(crate) fn receive(
        &mut self,
        broker: &mut BrokerClient,
        mut on_broker_message: impl FnMut(&Message),
    ) -> Result<(), NetError> {
        // Read the slot's messages first, because the slot may have answered just before the death that the broker
        // reports.
        self.receive_from_slot()?;
        for _ in 0..MESSAGES_PER_TURN_MAX {
            let message = match broker.recv_from_broker() {
                Ok(Some(message)) => message,
                Ok(None) => break,
                Err(error) => return self.abandon(broker).and(Err(error)),
            };
            on_broker_message(&message);
            self.on_broker_message(message);
            // Send now, because the answer may move the session to another host, after which messages from the previous
            // host are ignored.
            self.send(broker)?;
        }
        Ok(())
    }

    /// Handles a message from the broker of the session's current host.
    pub(crate) fn on_broker_message(&mut self, message: Message) {
        self.referrals.on_message(self.session.host(), &message);
        if let Some(steps) = &mut self.steps {
            steps.on_broker_message(&self.session, &message);
        }
        self.deliver(Route::Broker, message);
    }

    fn deliver(&mut self, route: Route, message: Message) {
        self.session.on_message(clock::now(), route, message, &mut self.outbox);
        if let Some(steps) = &mut self.steps {
            steps.log_progress(&self.session);
        }
    }

    /// Takes the next piece of a reply from the session.
    pub(crate) fn next_reply(&mut self) -> Option<Piece> {
        let piece = self.session.next_reply()?;
        if let Some(steps) = &mut self.steps {
            steps.on_reply(&self.session, &piece);
        }
        Some(piece)
    }

    /// The hosts that might have served the Hit if this process could reach them.
    pub(crate) fn unreachable_hosts(&self) -> impl Iterator<Item = &UnreachableHost> {
        self.referrals.unreachable()
    }

    /// Records why the session gives up on this broker. `symptom` is all that the session itself has seen.
    fn note_unreachable(&mut self, broker: &mut BrokerClient, symptom: UnreachableCause) {
        let Some(name) = broker.other_host().map(str::to_owned) else {
            return;
        };
        let cause = broker.unreachable_cause(&name).unwrap_or(symptom);
        let Some(remote) = broker.others().get(&name) else {
            return;
        };
        let address = remote.address.clone();
        let host = UnreachableHost { name, address, cause };
        if let Some(steps) = &mut self.steps {
            steps.on_unreachable(&host);
        }
        self.referrals.on_unreachable(host);
    }

    /// Advances the session's clock, which may make it give up on another host.
    fn tick(&mut self, brokers: &mut impl Brokers) -> Result<(), NetError> {
        let waits_at = if self.session.wait_reason().is_some() {
            self.session.host().map(str::to_owned)
        } else {
            None
        };
        let was_asked = waits_at.is_some() && self.session.asked_host().is_some();
        self.session.on_tick(clock::now(), &mut self.outbox);
        let Some(host) = waits_at else { return Ok(()) };
        if was_asked && self.session.host() != Some(&host) {
            self.note_unreachable(brokers.of(Some(&host))?, UnreachableCause::Silent);
        } else if self.session.outcome().is_some() {
            // A short --wait can end before the connection attempt does.
            let broker = brokers.of(Some(&host))?;
            if let Some(cause) = broker.unreachable_cause(&host) {
                self.note_unreachable(broker, cause);
            }
        }
        Ok(())
    }

    /// Receives the messages on the direct connection.
    pub(crate) fn receive_from_slot(&mut self) -> Result<(), NetError> {
        for _ in 0..MESSAGES_PER_TURN_MAX {
            let received = self.slot.as_mut().map(|(_, slot)| slot.recv()).transpose()?;
            let Some(message) = received.flatten() else { break };
            self.deliver(Route::Direct, message);
        }
        Ok(())
    }

    /// Advances the session's clock, connects to the slot if the session wants a direct connection, and sends the
    /// session's messages.
    pub(crate) fn turn(&mut self, brokers: &mut impl Brokers) -> Result<(), NetError> {
        if self.session.wants_hosts() {
            self.session.on_hosts(brokers.listed());
        }
        self.tick(brokers)?;
        if let Some(endpoint) = self.session.direct_endpoint() {
            // If the Hit has moved to another slot, this closes the connection to the old one.
            let host = self.session.host();
            let is_other = |((known, at), _): &(SlotAddress, Link)| (known.as_deref(), at.as_str()) != (host, endpoint);
            if self.slot.as_ref().is_none_or(is_other) {
                let link = brokers.of(host)?.dial_slot(endpoint)?;
                self.slot = link.map(|link| ((host.map(str::to_owned), endpoint.to_owned()), link));
            }
            match self.slot.as_mut().map(|(_, slot)| slot.check_connected()) {
                Some(true) => self.session.on_direct_route(clock::now()),
                Some(false) => {}
                None => self.session.on_direct_impossible(&mut self.outbox),
            }
        }
        if self.session.outcome().is_some() {
            self.report_turned_away();
        }
        self.send(brokers)
    }

    /// Closes the direct connection to a slot on another host, because this process has a new key. The Hit continues
    /// through the broker.
    pub(crate) fn on_new_key(&mut self) {
        if self.slot.take_if(|((host, _), _)| host.is_some()).is_some() {
            self.session.on_direct_lost(clock::now());
        }
    }

    /// Tells the broker, at most once, that the client gave up without a slot, so that the broker can count it.
    fn report_turned_away(&mut self) {
        if !std::mem::replace(&mut self.has_reported, true) {
            self.outbox
                .extend(self.session.turned_away().map(|message| (Route::Broker, message)));
        }
    }

    /// Gives up the Hit, and informs the broker and the slot.
    pub(crate) fn abandon(&mut self, brokers: &mut impl Brokers) -> Result<(), NetError> {
        self.report_turned_away();
        self.session.abandon(&mut self.outbox);
        self.send(brokers)
    }

    /// Ends the Hit of a holder; see [`Session::release`].
    pub(crate) fn release(&mut self, brokers: &mut impl Brokers) -> Result<(), NetError> {
        self.session.release(clock::now(), &mut self.outbox);
        self.send(brokers)
    }

    /// Sends the session's messages to the broker of its current host, or to its slot. If a host cannot be reached, the
    /// session may choose another one, which gets the next messages.
    fn send(&mut self, brokers: &mut impl Brokers) -> Result<(), NetError> {
        loop {
            if let Some((host, messages)) = self.session.take_farewell() {
                let before = brokers.of(host.as_deref())?;
                for message in messages {
                    let (Sent::Done | Sent::NoRoute) = before.send_to_broker(&message)?;
                }
            }
            let broker = brokers.of(self.session.host())?;
            if self.outbox.is_empty() {
                if let Some(steps) = &mut self.steps {
                    steps.on_turn(&self.session);
                }
                return Ok(());
            }
            let mut lacks_broker = false;
            for (route, message) in std::mem::take(&mut self.outbox) {
                let sent = match (route, &mut self.slot) {
                    (Route::Broker, _) => broker.send_to_broker(&message)?,
                    (Route::Direct, Some((_, slot))) => slot.send(&message)?,
                    (Route::Direct, None) => Sent::NoRoute,
                };
                if sent == Sent::Done {
                    if let Some(steps) = &mut self.steps {
                        steps.on_sent(&self.session, route, &message);
                    }
                    continue;
                }
                let now = clock::now();
                self.session.on_no_route(now, route, &message, &mut self.outbox);
                lacks_broker |= route == Route::Broker;
            }
            if lacks_broker && let Some(steps) = &mut self.steps {
                steps.on_no_broker(&self.session);
            }
            // Report this once for all these messages. A second call would blame the next host, and the session would
            // switch hosts forever.
            if lacks_broker && (broker.is_down() || broker.is_unreachable()) {
                self.note_unreachable(broker, UnreachableCause::NoConnection(None));
                self.session.on_unreachable(clock::now(), &mut self.outbox);
                if self.session.host() != broker.other_host() {
                    brokers.on_failover();
                }
            }
        }
    }

    /// Waits for a message, for an event in `poll`, or for the session's next deadline, but no longer than `longest`.
    pub(crate) fn wait(
        &mut self,
        broker: &mut BrokerClient,
        poll: Poll<'_>,
        longest: Duration,
    ) -> Result<Ready, NetError> {
        // A broker is usually replaced between two heartbeats, which only the socket's signal reveals.
        let signal = if self.steps.is_some() {
            Some(broker.signal()?)
        } else {
            None
        };
        let mut poll = poll;
        if let Some(signal) = &signal {
            poll.fd(signal, Interest::READ);
        }
        let due = self.session.next_deadline();
        let timeout = due.map_or(longest, |due| due.since(clock::now()).min(longest));
        let key = broker.watch(&mut poll);
        if let Some((_, slot)) = &self.slot {
            slot.watch(&mut poll, self.session.direct_endpoint().is_some());
        }
        let ready = poll.wait(Some(timeout))?;
        if broker.has_connected(&ready, key) {
            self.session.on_route(clock::now());
        }
        match &mut self.steps {
            Some(steps) if broker.dealer().has_route() => steps.on_broker(&self.session),
            Some(steps) => steps.on_no_broker(&self.session),
            None => {}
        }
        self.check_slot_connection(&ready);
        Ok(ready)
    }

    /// The [signal](Link::signal) of the direct connection to the slot, if there is one.
    pub(crate) fn slot_signal(&self) -> Option<BorrowedFd<'_>> {
        // This fails only if `has_input` also fails.
        self.slot.as_ref()?.1.signal().ok()
    }

    /// Whether the direct connection has messages for the next turn. If you wait for its [signal](Link::signal), call
    /// this after each turn.
    pub(crate) fn has_input(&mut self) -> Result<bool, NetError> {
        let Some((_, slot)) = &mut self.slot else {
            return Ok(false);
        };
        let mut poll = Poll::new();
        // Wake up for a new connection only if the session wants one.
        slot.watch(&mut poll, self.session.direct_endpoint().is_some());
        if poll.check_ready()? {
            return Ok(true);
        }
        drop(poll);
        let is_lost = self.session.is_direct() && slot.check_disconnected();
        if is_lost {
            self.session.on_direct_lost(clock::now());
        }
        Ok(is_lost)
    }

    /// Checks whether the slot has disconnected. This is needed after a wait that returned no event.
    fn check_slot_connection(&mut self, ready: &Ready) {
        // A closed connection causes no event.
        if self.session.is_direct()
            && ready.is_empty()
            && let Some((_, slot)) = &mut self.slot
            && slot.check_disconnected()
        {
            self.session.on_direct_lost(clock::now());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsRawFd as _;

    use zhit_core::protocol::HitKey;
    use zhit_core::protocol::message::Opened;
    use zhit_core::protocol::route::Routing;
    use zhit_core::session::Config;

    use super::*;
    use crate::net::{Context, Dealer, OtherBrokers};
    use crate::runtime::RuntimePath;

    /// An overloaded listener can repeat OPEN before it has sent the first one.
    #[test]
    fn two_messages_without_a_broker_change_the_host_once() {
        struct Counted(BrokerClient, u32);
        impl Brokers for Counted {
            fn of(&mut self, host: Option<&str>) -> Result<&mut BrokerClient, NetError> {
                self.1 += 1;
                assert!(self.1 < 20, "the session changes hosts for ever");
                self.0.of(host)
            }

            fn listed(&mut self) -> impl Iterator<Item = &String> {
                self.0.listed()
            }
        }
        let base = tempfile::tempdir().unwrap();
        let place = RuntimePath::new(Some(&base.path().join("rt")), "c", "web").unwrap();
        let dealer = Dealer::new(&Context::new().unwrap()).unwrap();
        let broker = BrokerClient::new(dealer, &place, "web", &OtherBrokers::default(), Duration::MAX).unwrap();
        let (now, mut config) = (clock::now(), Config::default());
        config.pool = "pages".to_owned();
        config.hosts.others = vec!["alpha".to_owned(), "beta".to_owned()];
        let mut driver = Driver::new(Session::open(now, HitKey::from_bytes([1; 16]), config));
        for _ in 0..3 {
            driver.session.on_route(now);
            driver.session.flush(now, &mut driver.outbox);
        }
        driver.outbox.remove(0);
        driver.send(&mut Counted(broker, 0)).unwrap();
        assert!(driver.session.host().is_some());
    }

    /// The Hit has moved, and its new slot has the same endpoint as the old one on another host.
    #[test]
    fn a_slot_of_another_host_gets_a_new_connection() {
        let base = tempfile::tempdir().unwrap();
        let place = RuntimePath::new(Some(&base.path().join("rt")), "c", "alpha").unwrap();
        let endpoint = format!("ipc://{}", place.path().join("members/slot").display());
        let context = Context::new().unwrap();
        let dealer = || Dealer::new(&context).unwrap();
        let mut broker = BrokerClient::new(dealer(), &place, "alpha", &OtherBrokers::default(), Duration::MAX).unwrap();
        for (host, is_new) in [(None, false), (Some("beta".to_owned()), true)] {
            let config = Config {
                routing: Routing::Direct,
                ..Config::default()
            };
            let key = HitKey::from_bytes([1; 16]);
            let mut driver = Driver::new(Session::open(clock::now(), key, config));
            driver.session.on_tick(clock::now(), &mut driver.outbox);
            let Some((_, Message::Open(open))) = driver.outbox.pop() else {
                panic!("no OPEN")
            };
            let opened = Opened {
                hit: key,
                attach: open.attach,
                attempt: open.attempt,
                endpoints: vec![endpoint.clone()],
                ..Opened::default()
            };
            let message = Message::Opened(opened);
            driver
                .session
                .on_message(clock::now(), Route::Broker, message, &mut driver.outbox);
            driver.slot = Some(((host, endpoint.clone()), Link::new(dealer())));
            let signal = |driver: &Driver| driver.slot_signal().unwrap().as_raw_fd();
            let before = signal(&driver);
            driver.turn(&mut broker).unwrap();
            assert_eq!(signal(&driver) != before, is_new);
        }
    }
}
