//! Simulates pages that use slots of other hosts, while one of these hosts is unplugged. A page whose request was not sent
//! yet must get a slot of another host (rules O3 and O6).

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

use bytes::Bytes;
use zhit_core::broker::{Action, Config as BrokerConfig, Machine};
use zhit_core::protocol::ids::Side;
use zhit_core::protocol::limits::{BROKER_ABSENCE_MAX, INTERVAL, LIVENESS};
use zhit_core::protocol::message::Register;
use zhit_core::protocol::route::{Route, Routing};
use zhit_core::protocol::{DirId, HitKey, Incarnation, Message, Moment, Peer, SlotId, Status, Term, WorkerId};
use zhit_core::session::{Config, Hosts, Outbox, Outcome, Session};
use zhit_core::slot;
use zhit_core::slot::{End, Hit, Slot};

use crate::support::rng::{Rng, mix};
use crate::support::seeds::{BrokenPromise, Simulator, Summary, Tally, Verdict, require};

/// The pages are on the first host, which has no worker.
const HOSTS: [&str; 4] = ["alpha", "beta", "gamma", "delta"];
const SLOTS: u32 = 4;
const PAGES: usize = 12;

/// How long a connection to an unplugged host looks alive: libzmq waits for the silence limit.
const NOTICED_AFTER: Duration = Duration::from_secs(3);

/// A page must be on another host this long after it has asked the unplugged one.
const MOVED_WITHIN: Duration = Duration::from_millis(1100);

/// Pause between two ticks of all state machines.
const TICK: Duration = Duration::from_millis(10);

const SIMULATOR: Simulator = Simulator { run };

#[derive(Clone, Copy, Debug)]
enum To {
    Broker {
        host: usize,
        from: Peer,
    },
    Slot {
        host: usize,
        slot: usize,
    },
    Page {
        page: usize,
        from: usize,
    },
    /// The answer of another broker, on the connection that this host's broker made.
    Caller {
        host: usize,
        from: usize,
    },
}

struct Entry(Moment, u64, To, Message);

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        (self.0, self.1) == (other.0, other.1)
    }
}
impl Eq for Entry {}
impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}
impl Ord for Entry {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.0, self.1).cmp(&(other.0, other.1))
    }
}

struct Host {
    machine: Machine,
    slots: Vec<Slot>,
}

struct Page {
    starts_at: Moment,
    session: Option<Session>,
    /// The host that got the request.
    asked: Option<usize>,
    ended_at: Moment,
}

struct World {
    now: Moment,
    rng: Rng,
    hosts: Vec<Host>,
    pages: Vec<Page>,
    messages: BinaryHeap<Reverse<Entry>>,
    sent: u64,
    unplugged: usize,
    unplugged_at: Moment,
    hash: u64,
    is_traced: bool,
}

fn peer(kind: u8, number: usize) -> Peer {
    Peer::from_routing_id(&[kind, number as u8]).expect("a short id")
}

/// The number in a routing id, if it is of this kind.
fn number(kind: u8, peer: Peer) -> Option<usize> {
    match peer.routing_id() {
        [first, number] if *first == kind => Some(usize::from(*number)),
        _ => None,
    }
}

fn host_number(name: &str) -> usize {
    HOSTS.iter().position(|host| *host == name).expect("a known host")
}

fn registration(number: u32) -> Register {
    Register {
        slot: SlotId {
            worker: WorkerId(1),
            number,
        },
        incarnation: Incarnation(1),
        pid: 1,
        pool: "default".to_owned(),
        slots: SLOTS,
        ..Register::default()
    }
}

impl Host {
    fn new(now: Moment, host: usize) -> Self {
        let config = BrokerConfig {
            host: HOSTS[host].to_owned(),
            pid: 1,
            term: Term(1),
            dir: DirId([7; 16]),
            interval: INTERVAL,
            liveness: LIVENESS,
            patience: INTERVAL * 5,
            started_by_worker: false,
        };
        let mut machine = Machine::new(now, config);
        let others = HOSTS.iter().filter(|other| **other != HOSTS[host]);
        machine.set_other_hosts(now, [1; 16], others.map(|other| (*other).to_owned()));
        let slots = if host == 0 { 0 } else { SLOTS };
        let slots = (1..=slots).map(|number| Slot::new(registration(number), INTERVAL, LIVENESS));
        Self {
            machine,
            slots: slots.collect(),
        }
    }
}

fn run(seed: u64, is_traced: bool) -> Result<Summary, BrokenPromise> {
    let (mut rng, start) = (Rng::of([seed, 8, 8]), Moment::from_micros(1_000_000));
    let unplugged_at = start + rng.millis(3000..6000);
    let page = |_| Page {
        starts_at: unplugged_at.before(Duration::from_millis(500)) + rng.millis(0..5000),
        session: None,
        asked: None,
        ended_at: Moment::ZERO,
    };
    let pages = (0..PAGES).map(page).collect();
    let mut world = World {
        now: start,
        hosts: (0..HOSTS.len()).map(|host| Host::new(start, host)).collect(),
        pages,
        messages: BinaryHeap::new(),
        sent: 0,
        unplugged: 1 + rng.within(0..3) as usize,
        unplugged_at,
        rng,
        hash: seed,
        is_traced,
    };
    let until = unplugged_at + Duration::from_secs(12);
    while world.now < until {
        world.tick();
    }
    world.check()?;
    let moved = world.pages.iter().filter(|page| page.ended_at > unplugged_at).count();
    let tally = Tally::from([
        ("messages".to_owned(), world.sent),
        ("pages after the cut".to_owned(), moved as u64),
    ]);
    Ok(Summary {
        tally,
        hash: world.hash,
    })
}

impl World {
    fn is_unplugged(&self, host: usize) -> bool {
        host == self.unplugged && self.now >= self.unplugged_at
    }

    fn send(&mut self, from: usize, to: To, message: Message) {
        let there = match to {
            To::Broker { host, .. } | To::Slot { host, .. } | To::Caller { host, .. } => host,
            To::Page { .. } => 0,
        };
        if from != there && (self.is_unplugged(from) || self.is_unplugged(there)) {
            return;
        }
        self.sent += 1;
        let at = self.now + self.rng.micros(50..400);
        self.messages.push(Reverse(Entry(at, self.sent, to, message)));
    }

    /// Delivers the messages of the next moments. Then the time passes for all state machines.
    fn tick(&mut self) {
        let until = self.now + TICK;
        while let Some(Reverse(entry)) = self.messages.pop() {
            if entry.0 > until {
                self.messages.push(Reverse(entry));
                break;
            }
            let Entry(at, number, to, message) = entry;
            self.now = self.now.max(at);
            self.hash = mix(self.hash ^ at.as_micros() ^ number ^ u64::from(message.head().command.number()));
            if self.is_traced {
                println!("{at:?} {to:?}: {message:?}");
            }
            self.deliver(to, message);
        }
        self.now = until;
        for host in 0..self.hosts.len() {
            self.with_broker(host, |machine, now, out| {
                let workers: Vec<_> = machine.workers().collect();
                for worker in workers {
                    machine.on_loop_turns(worker, vec![(now, false); 1 + SLOTS as usize]);
                }
                machine.on_tick(now, out);
            });
            if !self.hosts[host].slots.is_empty() && self.now.as_micros().is_multiple_of(500_000) {
                let from = peer(b's', 0);
                self.send(host, To::Broker { host, from }, Message::Register(registration(0)));
            }
            for slot in 0..self.hosts[host].slots.len() {
                self.with_slot(host, slot, Slot::on_tick);
            }
        }
        for page in 0..PAGES {
            if self.pages[page].starts_at <= self.now && self.pages[page].session.is_none() {
                self.start_page(page);
            }
            self.with_page(page, Session::on_tick);
        }
    }

    fn deliver(&mut self, to: To, message: Message) {
        match to {
            To::Broker { host, from } => self.with_broker(host, |machine, now, out| {
                let head = message.head();
                match from.side() {
                    _ if head.command.is_routed() => {
                        let to = machine.route(now, from, head, out);
                        out.extend(to.map(|to| Action::Send(to, message)));
                    }
                    Side::Local => machine.on_message(now, from, message, out),
                    _ => machine.on_public_message(now, (from, None), message, out),
                }
            }),
            To::Slot { host, slot } => self.with_slot(host, slot, |slot, now, out| slot.on_message(now, message, out)),
            To::Caller { host, from } => self.with_broker(host, |machine, now, out| {
                machine.on_host_message(now, HOSTS[from], message, out);
            }),
            To::Page { page, from } => self.with_page(page, |session, now, out| {
                // A page ignores the hosts that it has asked before.
                if session.host().map_or(0, host_number) == from {
                    session.on_message(now, Route::Broker, message, out);
                }
            }),
        }
    }

    fn with_broker(&mut self, host: usize, act: impl FnOnce(&mut Machine, Moment, &mut Vec<Action>)) {
        let mut out = Vec::new();
        act(&mut self.hosts[host].machine, self.now, &mut out);
        for action in out {
            match action {
                Action::SendToHost(name, message) => {
                    let from = peer(b'h', host).public();
                    let there = host_number(&name);
                    self.send(host, To::Broker { host: there, from }, message);
                }
                Action::Send(to, message) => {
                    let to = if let Some(slot) = number(b's', to) {
                        let Some(slot) = slot.checked_sub(1) else { continue };
                        To::Slot { host, slot }
                    } else if let Some(page) = number(b'p', to) {
                        To::Page { page, from: host }
                    } else if let Some(caller) = number(b'h', to) {
                        To::Caller {
                            host: caller,
                            from: host,
                        }
                    } else {
                        continue;
                    };
                    self.send(host, to, message);
                }
                _ => {}
            }
        }
    }

    /// Calls a slot's state machine. Its handler answers each request at once.
    fn with_slot(&mut self, host: usize, index: usize, act: impl FnOnce(&mut Slot, Moment, &mut Vec<slot::Action>)) {
        let (now, from) = (self.now, peer(b's', index + 1));
        let slot = &mut self.hosts[host].slots[index];
        let (mut out, mut messages) = (Vec::new(), Vec::new());
        act(slot, now, &mut out);
        while !out.is_empty() {
            for action in std::mem::take(&mut out) {
                match action {
                    slot::Action::Send(message) => messages.push(message),
                    slot::Action::Start { .. } => {
                        slot.hit().and_then(Hit::next_input);
                        if let Some(hit) = slot.hit() {
                            hit.on_end(now, End::replied((Status::Ok, String::new())), &mut out);
                        }
                    }
                    _ => {}
                }
            }
            slot.flush(now, &mut out);
        }
        for message in messages {
            self.send(host, To::Broker { host, from }, message);
        }
    }

    fn start_page(&mut self, page: usize) {
        let config = Config {
            pool: "default".to_owned(),
            wait: Some(Duration::from_secs(30)),
            routing: Routing::Broker,
            hosts: Hosts {
                here: HOSTS[0].to_owned(),
                others: HOSTS[1..].iter().map(|host| (*host).to_owned()).collect(),
                may_join: false,
                only: None,
            },
            ..Config::default()
        };
        let key = HitKey::from_bytes(u128::from(mix(self.rng.next()) | 1).to_be_bytes());
        self.pages[page].session = Some(Session::open(self.now, key, config));
    }

    /// Calls a page's state machine. Like a listener, the page sends its request after it has got a slot.
    fn with_page(&mut self, index: usize, act: impl FnOnce(&mut Session, Moment, &mut Outbox)) {
        let (now, mut out) = (self.now, Outbox::new());
        let page = &mut self.pages[index];
        let Some(session) = &mut page.session else { return };
        if session.outcome().is_some() {
            return;
        }
        act(session, now, &mut out);
        if session.is_open() && !session.is_complete() {
            session.write(now, Bytes::from_static(b"x"), true);
            session.complete();
            page.asked = Some(session.host().map_or(0, host_number));
        }
        while let Some(piece) = session.next_reply() {
            session.consumed(piece.bytes.len() as u64, piece.end.is_some());
        }
        session.flush(now, &mut out);
        if session.outcome().is_some() {
            page.ended_at = now;
        }
        let farewell = session.take_farewell();
        if let Some((host, messages)) = farewell {
            let (host, from) = (host.as_deref().map_or(0, host_number), peer(b'p', index).public());
            for message in messages {
                self.send(0, To::Broker { host, from }, message);
            }
        }
        while !out.is_empty() {
            for (route, message) in std::mem::take(&mut out) {
                self.send_from_page(index, route, message, &mut out);
            }
        }
    }

    fn send_from_page(&mut self, index: usize, route: Route, message: Message, out: &mut Outbox) {
        let (now, noticed_at) = (self.now, self.unplugged_at + NOTICED_AFTER);
        let Some(session) = &mut self.pages[index].session else {
            return;
        };
        let host = session.host().map_or(0, host_number);
        if host == self.unplugged && now >= noticed_at {
            session.on_no_route(now, route, &message, out);
            if now >= noticed_at + BROKER_ABSENCE_MAX {
                session.on_unreachable(now, out);
            }
            return;
        }
        let from = peer(b'p', index);
        let from = if host == 0 { from } else { from.public() };
        self.send(0, To::Broker { host, from }, message);
    }

    fn check(&self) -> Verdict {
        for (index, page) in self.pages.iter().enumerate() {
            let outcome = page.session.as_ref().and_then(Session::outcome);
            let describe = || {
                format!(
                    "page {index}, from {:?}: {outcome:?} at {:?}",
                    page.starts_at, page.ended_at
                )
            };
            // The unplugged host may have run this request.
            if page.asked == Some(self.unplugged) && outcome != Some(&Outcome::Done) {
                continue;
            }
            let is_done = outcome == Some(&Outcome::Done);
            require(
                is_done,
                "O3: a page that has not begun gets a slot of another host",
                describe,
            )?;
            let late_at = page.starts_at + MOVED_WITHIN;
            require(page.ended_at <= late_at, "a page moves to another host soon", describe)?;
        }
        Ok(())
    }
}

#[test]
fn pages_leave_an_unplugged_host() {
    SIMULATOR.run_seeds(300);
}

#[test]
#[cfg(debug_assertions)]
fn a_page_that_stays_on_an_unplugged_host_is_noticed() {
    SIMULATOR.check_that_seeds_notice(zhit_core::protocol::mutation::Rule::O3);
}
