use super::*;
use crate::protocol::limits::{PROMISES_PER_INTERVAL, RECALLS_PER_INTERVAL};
use crate::protocol::mesh::{News, PoolNews, Room, Want};
use crate::protocol::message::Recall;

const LISTENER: u64 = 7;

fn caller(hit: u8, waited_ms: u32) -> Open {
    open(hit, 1).with(|open| {
        open.source.listener = LISTENER;
        open.caller.waited_ms = waited_ms;
    })
}

fn pool() -> String {
    "default".to_owned()
}

impl Bench {
    /// The messages about waiting clients since the last call.
    fn turns(&mut self) -> Vec<String> {
        let name = |peer: Peer| String::from_utf8_lossy(peer.routing_id()).into_owned();
        let describe = |action| match action {
            Action::Send(_, Message::Open(open)) if !open.resume => Some(format!("lease {}", open.hit.as_bytes()[0])),
            Action::Send(_, Message::Placement(placement)) => Some(match placement.hints.first() {
                Some(hint) => format!("{} to {} ({} idle)", placement.hit.as_bytes()[0], hint.host, hint.idle),
                None if placement.has_permit => "permit".to_owned(),
                None => "queued".to_owned(),
            }),
            Action::Send(_, Message::Recall(_)) => Some("recall".to_owned()),
            Action::Send(to, Message::Room(room)) => Some(format!("room {} for {}", room.slots, name(to))),
            Action::SendToHost(host, Message::Want(want)) => Some(format!("want {} of {host}", want.waits)),
            _ => None,
        };
        std::mem::take(&mut self.out).into_iter().filter_map(describe).collect()
    }

    /// The only slot serves caller 1, and the listener has a permit because caller 2 is waiting.
    fn permitted() -> Self {
        let mut bench = Self::new();
        bench.register("slot", 1, None);
        bench.open("listener", caller(1, 0));
        bench.open("listener", caller(2, 0));
        assert_eq!(bench.turns(), ["lease 1", "permit"]);
        bench
    }

    fn answer_of_slot(&mut self, command: Command, hit: u8) {
        let head = Head {
            command,
            direction: Direction::ToClient,
            hit: key(hit),
            attach: Attach(1),
            attempt: Attempt(1),
        };
        self.machine.route(self.now, peer("slot"), head, &mut self.out);
    }

    fn want(&mut self, host: &str, waits: bool) {
        let (from, want) = (
            peer(host).public(),
            Message::Want(Want {
                pool: pool(),
                waits,
                waited_ms: 2000,
                wakes_enough: false,
            }),
        );
        self.machine
            .on_public_message(self.now, from, None, want, &mut self.out);
    }

    fn hear_news(&mut self, idle: u32) {
        let pools = vec![PoolNews {
            pool: pool(),
            slots: 9,
            idle,
            ..PoolNews::default()
        }];
        let news = News {
            term: Term(1),
            workers: 1,
            pools: pools.clone(),
            is_drained: false,
        };
        self.machine.handle(self.now, &mut self.out, |machine| {
            machine.shared.other_hosts.set_news("beta", news);
            machine.leasing.on_news(&mut machine.shared, "beta", &pools[0]);
        });
    }
}

#[test]
fn a_permit_lasts_while_each_idle_slot_offers_itself_to_the_listener() {
    let mut bench = Bench::permitted();
    bench.answer_of_slot(Command::Closed, 1);
    bench.answer_of_slot(Command::Closed, 2);
    assert_eq!(bench.turns(), ["lease 2"]);
    bench.register("idle", 2, None);
    assert_eq!(bench.turns(), ["recall"]);
}

#[test]
fn held_callers_get_their_slots_before_a_client_that_has_come_later() {
    let mut bench = Bench::permitted();
    bench.answer_of_slot(Command::Closed, 1);
    bench.answer_of_slot(Command::Closed, 2);
    bench.out.clear();
    bench.open("shell", open(3, 1));
    bench.open("listener", caller(4, 30));
    assert_eq!(bench.turns(), ["recall", "queued", "queued"]);
    bench.receive("listener", Message::Recall(Recall { pool: pool() }));
    bench.open("listener", caller(5, 0));
    assert_eq!(bench.turns(), ["lease 4", "queued"]);
}

#[test]
fn a_stopped_listener_delays_other_clients_only_briefly() {
    let mut bench = Bench::permitted();
    bench.open("shell", open(3, 1));
    bench.answer_of_slot(Command::Closed, 1);
    assert_eq!(bench.turns(), ["recall", "queued"]);
    assert_eq!(
        bench.machine.next_deadline(),
        bench.now + INTERVAL / RECALLS_PER_INTERVAL
    );
    bench.advance(INTERVAL / RECALLS_PER_INTERVAL);
    assert_eq!(bench.turns(), ["lease 2"]);
}

#[test]
fn no_listener_holds_callers_of_a_pool_that_another_host_serves() {
    let mut bench = Bench::permitted();
    bench.hear_news(0);
    bench.receive("listener", Message::Recall(Recall { pool: pool() }));
    bench.open("listener", caller(3, 0));
    assert_eq!(bench.turns(), ["recall", "queued"]);
}

#[test]
fn a_wait_counts_once_however_many_slots_decline() {
    let mut bench = Bench::new();
    bench.open("client", open(1, 1));
    bench.register("idle", 2, None);
    bench.receive("idle", declined(1, DeclineReason::Busy, Some(key(9))));
    bench.register("slot", 1, None);
    bench.answer_of_slot(Command::Opened, 1);
    bench.answer_of_slot(Command::Opened, 1);
    let waits = bench.machine.shared.totals.iter().flat_map(|totals| &totals.waits);
    assert_eq!(waits.sum::<u64>(), 1);
}

#[test]
fn the_first_clients_go_to_the_idle_slots_of_another_host() {
    let mut bench = Bench::new();
    bench.register("slot", 1, Some(key(9)));
    bench.hear_news(0);
    bench.out.clear();
    for hit in 1..=3 {
        bench.open("client", open(hit, 1).with(|open| open.search.moves = true));
    }
    assert_eq!(bench.turns(), ["queued", "want true of beta", "queued", "queued"]);
    bench.hear_news(5);
    bench.open("client", open(4, 1).with(|open| open.search.queue = false));
    assert_eq!(
        bench.turns(),
        ["4 to beta (0 idle)"],
        "a new client must not overtake the queue"
    );
    for _ in 0..2 {
        let room = Message::Room(Room { pool: pool(), slots: 2 });
        bench.machine.on_host_message(bench.now, "beta", room, &mut bench.out);
    }
    let moved = [
        "1 to beta (2 idle)",
        "2 to beta (2 idle)",
        "3 to beta (2 idle)",
        "want false of beta",
    ];
    assert_eq!(bench.turns(), moved);
    bench.advance_with_heartbeats(INTERVAL * 2);
    assert_eq!(bench.turns(), [""; 0]);
}

#[test]
fn each_idle_slot_is_promised_once_and_the_hosts_take_turns() {
    let mut bench = Bench::new();
    bench.register("slot", 1, Some(key(9)));
    bench.out.clear();
    bench.want("beta", true);
    bench.want("gamma", true);
    assert_eq!(bench.turns(), [""; 0]);
    bench.register("slot2", 2, None);
    bench.register("slot3", 3, None);
    bench.want("beta", true);
    assert_eq!(bench.turns(), ["room 1 for beta", "room 1 for gamma"]);
    bench.want("beta", false);
    assert_eq!(bench.turns(), ["room 1 for gamma"]);
    bench.advance(INTERVAL / PROMISES_PER_INTERVAL);
    assert_eq!(bench.turns(), ["room 2 for gamma"], "no client has come");
}

/// Rules N2 and Q1.
#[test]
fn a_slot_is_promised_again_if_its_client_must_wait_for_an_earlier_lease() {
    let mut bench = Bench::new();
    bench.register("slot", 1, None);
    bench.open("client", open(1, 1));
    bench.register("idle", 2, None);
    bench.want("beta", true);
    assert_eq!(bench.turns(), ["lease 1", "room 1 for beta"]);
    let attach = Attach(2);
    bench.open("client", Open { attach, ..open(1, 2) });
    assert_eq!(bench.turns(), ["queued", "room 1 for beta"]);
}

#[test]
fn a_host_whose_clients_lag_gets_turns_in_the_queue_of_a_full_one() {
    let mut bench = Bench::new();
    bench.open("client", open(1, 1));
    bench.open("client", open(2, 1));
    bench.register("slot", 1, Some(key(9)));
    bench.out.clear();
    bench.want("beta", true);
    assert_eq!(bench.turns(), ["room 1 for beta"]);
    for (hit, waited_ms) in [(3, 100), (4, 2000)] {
        let open = open(hit, 1).with(|open| {
            open.search.queue = false;
            open.search.was_queued = true;
            open.caller.waited_ms = waited_ms;
            open.source.host = "beta".to_owned();
        });
        let from = peer("guest").public();
        bench
            .machine
            .on_public_message(bench.now, from, None, Message::Open(open), &mut bench.out);
    }
    assert!(
        bench.machine.leasing.queue.get(key(3)).is_none(),
        "it has hardly waited"
    );
    bench.out.clear();
    bench.register("slot2", 2, None);
    assert_eq!(bench.turns(), ["lease 4", "room 1 for beta"]);
}
