//! Counts the messages by which waiting clients find idle slots of other hosts: WANT and ROOM (rule Q1). All brokers are alike, so one is
//! enough, once with the clients and once with the slots.

use zhit_core::broker::{Action, Machine};
use zhit_core::protocol::limits::{PROMISES_PER_INTERVAL, WANTED_HOSTS_MAX};
use zhit_core::protocol::mesh::{News, PoolNews, Room, Want};
use zhit_core::protocol::message::{Open, RefusalReason, Withdraw};
use zhit_core::protocol::{Attach, Attempt, HitKey, Message, Moment};

use super::cost::INTERVAL;
use super::idle::connect_all;
use super::members::{broker, host_name, peer, register_all, register_slots};

/// The last one is the limit of a layout.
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
    /// Clients that it has sent to another host.
    moved: usize,
}

struct Bench {
    machine: Machine,
    now: Moment,
    hosts: usize,
    /// All other hosts serve the pool, and are full.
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

    /// Each client of this host sends a message.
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
                pool: POOL.to_owned(),
                queue: true,
                moves: true,
                ..Open::default()
            })
        });
    }

    fn all_hosts_want(&mut self) {
        for other in 1..self.hosts {
            let (pool, from) = (POOL.to_owned(), (peer(other as u64).public(), None));
            let want = Message::Want(Want {
                pool,
                waits: true,
                waited_ms: 0,
                wakes_enough: false,
            });
            self.machine.on_public_message(self.now, from, want, &mut self.out);
        }
    }

    /// Lets an interval pass, in which some hosts send NEWS. Counts the messages since the last call.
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
        // The first clients get the slots of this host. The queue begins just before the broker's tick, which repeats WANT.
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

/// In the worst case, all hosts ask this one, and their clients never come.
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
