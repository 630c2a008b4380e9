use super::*;
use crate::broker::leasing::waking::WAKE_AFTER;
use crate::protocol::mesh::Want;
use crate::protocol::message::{Demand, Processes};

/// Two servers with one slot each.
fn demand(running: u32, waking: u32, wakes: u32) -> Demand {
    let asleep = 2 - running - waking;
    Demand {
        processes: 2,
        running,
        waking,
        asleep,
        wakeable: asleep,
        minimum: 0,
        share: 1,
        places: running,
        wakes,
    }
}

impl Bench {
    fn sleeping(workers: u32) -> Self {
        let mut bench = Self::new();
        for worker in 1..=workers {
            bench.report(worker, demand(0, 0, 0));
            for number in 1..=2 {
                let register = testing::register(worker, number);
                bench.receive(&format!("w{worker}.{number}"), Message::Register(register));
            }
        }
        bench.out.clear();
        bench
    }

    fn report(&mut self, worker: u32, demand: Demand) {
        let register = Register {
            processes: Processes {
                demand: Some(Box::new(demand)),
                ..Processes::default()
            },
            ..testing::register(worker, 0)
        };
        self.receive(&format!("w{worker}"), Message::Register(register));
    }

    /// The orders, leases, promises and permits since the last call.
    fn orders(&mut self) -> Vec<String> {
        let name = |peer: Peer| String::from_utf8_lossy(peer.routing_id()).into_owned();
        let describe = |action| match action {
            Action::Send(to, Message::Registered(registered)) => Some(format!(
                "{} wakes {}",
                name(to),
                registered.wakes.filter(|wakes| *wakes > 0)?
            )),
            Action::Send(to, Message::Open(_)) => Some(format!("lease {}", name(to))),
            Action::Send(to, Message::Room(room)) => Some(format!("room {} for {}", room.slots, name(to))),
            Action::Send(_, Message::Placement(placement)) if placement.has_permit => Some("permit".to_owned()),
            _ => None,
        };
        std::mem::take(&mut self.out).into_iter().filter_map(describe).collect()
    }
}

#[test]
fn one_caller_wakes_one_server_of_three_workers() {
    let mut bench = Bench::sleeping(3);
    let caller = |attempt| open(1, attempt).with(|open| open.source.listener = 7);
    bench.open("client", caller(1));
    bench.open("client", caller(2));
    bench.advance(INTERVAL);
    assert_eq!(bench.orders(), ["w1 wakes 1"]);
    bench.report(1, demand(0, 1, 1));
    bench.report(1, demand(1, 0, 1));
    assert_eq!(bench.orders(), ["w1 wakes 1", "w1 wakes 1", "lease w1.1"]);
    bench.open("client", open(2, 1));
    assert_eq!(bench.orders(), [""; 0], "the first page may just have ended");
    bench.advance(WAKE_AFTER);
    assert_eq!(bench.orders(), ["w1 wakes 2"]);
}

/// Rule Q7: a listener refuses nobody while servers wake, so the answer must neither hide a wake nor invent one.
#[test]
fn a_queued_caller_learns_whether_servers_can_wake() {
    let broken = Demand {
        wakeable: 0,
        ..demand(0, 0, 0)
    };
    for (demand, wakes_servers) in [
        (demand(0, 0, 0), true),
        (demand(0, 2, 2), true),
        (demand(2, 0, 0), false),
        (broken, false),
    ] {
        let mut bench = Bench::sleeping(1);
        bench.report(1, demand);
        for key in 1..=3 {
            bench.open("client", open(key, 1));
        }
        let last = bench.out.iter().rev().find_map(|action| match action {
            Action::Send(_, Message::Placement(placement)) => placement.wakes_servers,
            _ => None,
        });
        assert_eq!(last, Some(wakes_servers), "{demand:?}");
    }
}

#[test]
fn another_worker_wakes_if_the_first_one_cannot() {
    let mut bench = Bench::sleeping(2);
    bench.open("client", open(1, 1));
    bench.out.clear();
    let failing = Demand {
        asleep: 1,
        wakeable: 0,
        ..demand(0, 0, 1)
    };
    bench.report(1, failing);
    assert_eq!(bench.orders(), ["w1 wakes 1", "w2 wakes 1"]);
}

#[test]
fn sleeping_servers_are_room_only_for_a_host_that_cannot_wake_enough() {
    let mut bench = Bench::sleeping(1);
    for (wakes_enough, orders) in [(true, &[][..]), (false, &["room 2 for beta"])] {
        let want = Message::Want(Want {
            pool: "default".to_owned(),
            waits: true,
            waited_ms: 0,
            wakes_enough,
        });
        (bench.machine).on_public_message(bench.now, peer("beta").public(), None, want, &mut bench.out);
        assert_eq!(bench.orders(), orders);
    }
    let sent = |hit, was_queued| {
        open(hit, 1).with(|open| {
            open.search.queue = false;
            open.search.was_queued = was_queued;
        })
    };
    bench.open("client", sent(1, false));
    assert_eq!(
        bench.orders(),
        [""; 0],
        "this client may find a running server elsewhere"
    );
    bench.open("client", sent(2, true));
    assert_eq!(bench.orders(), ["w1 wakes 1"]);
}
