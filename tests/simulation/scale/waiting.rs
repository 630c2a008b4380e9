//! Counts the WANT and ROOM messages through which waiting clients find idle slots on other hosts (rule Q1). All
//! brokers are identical, so the tests simulate just one: first with waiting clients, and then with idle slots.

use zhit_core::broker::{Action, Machine};
use zhit_core::protocol::limits::{PROMISES_PER_INTERVAL, WANTED_HOSTS_MAX};
use zhit_core::protocol::mesh::{News, PoolNews, Room, Want};
use zhit_core::protocol::message::{Open, RefusalReason, Search, Terms, Withdraw};
use zhit_core::protocol::{Attach, Attempt, HitKey, Message, Moment};

use super::cost::INTERVAL;
use super::idle::connect_all;
use super::members::{broker, host_name, peer, register_all, register_slots};

/// The cluster sizes to test. The last one is the most that a layout allows.
const HOSTS: [usize; 4] = [2, 100, 1000, 4000];
const POOL: &str = "default";
const SLOTS: u32 = 10;
const CLIENTS: u32 = 100;

/// How often the broker's loop turns in an interval.
const TURNS: u32 = 4;

/// The messages that a broker has sent in one interval.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Sent {
    wants: usize,
    rooms: usize,
    /// The number of clients that the broker redirected to another host.
    moved: usize,
}

struct Bench {
    machine: Machine,
    now: Moment,
    hosts: usize,
    /// The other hosts' NEWS, which says that they serve the pool but have no idle slot.
    news: Message,
    out: Vec<Action>,
}

fn key(client: u32) -> HitKey {
    HitKey::from_bytes(u128::from(client + 1).to_be_bytes())
}

impl Bench {
    fn new(hosts: usize) -> Self {
        let now = Moment::from_micros(1_000_000_000_000);
        let mut machine = broker(now, 0, SLOTS);
        let Message::News(news) = connect_all(&mut machine, now, hosts) else {
            unreachable!("a broker answers GREET with NEWS")
        };
        let pools = vec![PoolNews {
            pool: POOL.to_owned(),
            slots: SLOTS,
            idle: 0,
            ..PoolNews::default()
        }];
        let mut bench = Self {
            machine,
            now,
            hosts,
            news: Message::News(News { pools, ..news }),
            out: Vec::new(),
        };
        register_slots(&mut bench.machine, now, SLOTS);
        assert_eq!(bench.interval(), Sent::default(), "no client waits");
        bench
    }

    /// Sends a message from each of this host's clients.
    fn clients_send(&mut self, message: impl Fn(HitKey) -> Message) {
        for client in 0..CLIENTS {
            let from = peer(1 << 24 | u64::from(client));
            self.machine
                .on_message(self.now, from, message(key(client)), &mut self.out);
        }
    }

    fn clients_ask(&mut self) {
        self.clients_send(|hit| {
            Message::Open(Open {
                hit,
                attach: Attach(1),
                attempt: Attempt(1),
                terms: Terms {
                    pool: POOL.to_owned(),
                    ..Terms::default()
                },
                search: Search {
                    queue: true,
                    moves: true,
                    ..Search::default()
                },
                ..Open::default()
            })
        });
    }

    fn all_hosts_want(&mut self) {
        for other in 1..self.hosts {
            let (pool, from) = (POOL.to_owned(), peer(other as u64).public());
            let want = Message::Want(Want {
                pool,
                waits: true,
                waited_ms: 0,
                wakes_enough: false,
            });
            self.machine
                .on_public_message(self.now, from, None, want, &mut self.out);
        }
    }

    /// Simulates one interval, in which some hosts send NEWS. Returns the messages sent since the previous call.
    fn interval(&mut self) -> Sent {
        register_all(&mut self.machine, self.now, SLOTS);
        for other in 1..self.hosts.min(100) {
            let (host, news) = (host_name(other), self.news.clone());
            self.machine.on_host_message(self.now, &host, news, &mut self.out);
        }
        for _ in 0..TURNS {
            self.machine.on_tick(self.now, &mut self.out);
            self.now += INTERVAL / TURNS;
        }
        let mut sent = Sent::default();
        for action in self.out.drain(..) {
            match action {
                Action::SendToHost(_, Message::Want(_)) => sent.wants += 1,
                Action::Send(_, Message::Room(_)) => sent.rooms += 1,
                Action::Send(_, Message::Placement(one)) if one.refusal == Some(RefusalReason::Busy) => sent.moved += 1,
                _ => {}
            }
        }
        sent
    }
}

#[test]
fn a_broker_asks_a_few_hosts_for_slots_and_only_while_its_clients_wait() {
    for hosts in HOSTS {
        let (mut bench, asked) = (Bench::new(hosts), WANTED_HOSTS_MAX.min(hosts - 1));
        // The first clients take this host's slots, and the rest queue just before the broker's tick. The tick repeats
        // WANT, so the first interval has twice as many.
        for times in [2, 1, 1, 1] {
            bench.clients_ask();
            assert_eq!(bench.interval().wants, times * asked, "{hosts} hosts");
        }
        let room = Message::Room(Room {
            pool: POOL.to_owned(),
            slots: 3,
        });
        bench
            .machine
            .on_host_message(bench.now, &host_name(1), room, &mut bench.out);
        bench.clients_send(|hit| {
            Message::Withdraw(Withdraw {
                hit,
                attempt: Attempt(1),
                ..Withdraw::default()
            })
        });
        let moved = Sent {
            moved: 3,
            ..Sent::default()
        };
        assert_eq!(bench.interval(), moved, "{hosts} hosts");
        assert_eq!(bench.interval(), Sent::default(), "{hosts} hosts");
    }
}

/// In the worst case, every host asks this one for a slot, but their clients never arrive.
#[test]
fn a_broker_names_each_idle_slot_a_few_times_however_many_hosts_want_it() {
    for hosts in HOSTS {
        let mut bench = Bench::new(hosts);
        for _ in 0..3 {
            bench.all_hosts_want();
            let (rooms, most) = (bench.interval().rooms, (SLOTS * PROMISES_PER_INTERVAL) as usize);
            assert!((1..=most).contains(&rooms), "{hosts} hosts: {rooms} ROOM");
        }
        // The last WANT expires.
        bench.interval();
        assert_eq!(bench.interval(), Sent::default(), "{hosts} hosts");
        bench.clients_ask();
        bench.all_hosts_want();
        assert_eq!(bench.interval().rooms, 0, "{hosts} hosts: all slots are busy");
    }
}
