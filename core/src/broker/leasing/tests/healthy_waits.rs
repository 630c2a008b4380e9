//! How long a client waits for a healthy worker (rule Q6). The client is a real session, so its OPEN and its repeats
//! are, too.

use super::*;
use crate::protocol::mesh::{News, PoolNews};
use crate::protocol::message::{Demand, Setback};
use crate::protocol::mutation::{Bug, plant};
use crate::protocol::route::Route;
use crate::session::{self, Hosts, Session};

/// A fifth of the pause between two checks of these waits. The times below are rounded up to the next check, and each
/// message from the client takes a step.
const STEP: Duration = Duration::from_micros(12_500);

/// The workers of the broker's host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Local {
    /// Healthy, and its slot serves another Hit.
    Busy,
    /// Healthy, with a server that never finishes waking.
    Asleep,
    /// Has stepped back after crashes, and is idle.
    Crashing,
    /// Has stepped back after exit code 127, and is idle.
    NotFound,
    /// Has stepped back because its disk is full, and is idle.
    Full,
    /// Has only a refused release, and is idle.
    Refused,
}

/// What NEWS says about beta, which refuses every client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Beta {
    Absent,
    Healthy,
    Failing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Caller {
    Local,
    Guest,
    /// Asks the broker as if another host had sent it here.
    SentGuest,
}

struct Scene {
    bench: Bench,
    workers: &'static [Local],
    caller: Caller,
    guest_key: PublicKey,
}

impl Scene {
    fn new(workers: &'static [Local], beta: Beta, caller: Caller) -> Self {
        let mut bench = Bench::new();
        let guest_key = bench.admit("web", AccessRole::Client, None);
        let pool = PoolNews {
            pool: "default".to_owned(),
            slots: u32::from(beta != Beta::Absent),
            is_failing: beta == Beta::Failing,
            ..PoolNews::default()
        };
        let news = News {
            pools: vec![pool],
            ..News::default()
        };
        bench.machine.shared.other_hosts.set_news("beta", news);
        let mut scene = Self {
            bench,
            workers,
            caller,
            guest_key,
        };
        scene.register(&[0, 1]);
        scene.bench.out.clear();
        scene
    }

    /// Registers these threads of each worker. Number 0 is its heartbeat.
    fn register(&mut self, numbers: &[u32]) {
        for (id, &worker) in (1..).zip(self.workers) {
            for &number in numbers {
                let mut register = testing::register(id, number);
                let processes = &mut register.processes;
                match worker {
                    Local::Busy => register.last = (number == 1).then(|| last_hit(key(9), None)),
                    Local::Asleep => {
                        let (waking, share) = (1, 1);
                        processes.demand = Some(Box::new(Demand {
                            waking,
                            share,
                            ..Demand::default()
                        }));
                    }
                    Local::NotFound => {
                        processes.test_hit_pause_ms = Some(u32::MAX);
                        processes.setback = Some(Setback::CannotRun);
                        processes.cannot_run_code = Some(127);
                    }
                    Local::Full => {
                        processes.test_hit_pause_ms = Some(u32::MAX);
                        processes.setback = Some(Setback::NoSpace);
                    }
                    Local::Crashing | Local::Refused => {
                        processes.test_hit_pause_ms = Some(u32::MAX);
                        processes.setback = (worker == Local::Crashing).then_some(Setback::CannotRun);
                    }
                }
                self.bench
                    .receive(&format!("w{id}.{number}"), Message::Register(register));
            }
        }
    }

    fn deliver(&mut self, mut open: Open) {
        match self.caller {
            Caller::Local => self.bench.open("client", open),
            Caller::Guest | Caller::SentGuest => {
                open.search.was_queued |= self.caller == Caller::SentGuest;
                self.bench.receive_open("client", self.guest_key, open);
            }
        }
    }
}

/// What happens to a client with this `--wait` within five intervals, and after how many milliseconds.
fn fate(workers: &'static [Local], beta: Beta, caller: Caller, wait_ms: Option<u64>) -> String {
    let mut scene = Scene::new(workers, beta, caller);
    let hosts = Hosts {
        here: "alpha".to_owned(),
        others: (beta != Beta::Absent).then(|| "beta".to_owned()).into_iter().collect(),
        ..Hosts::default()
    };
    let config = session::Config {
        pool: "default".to_owned(),
        wait: wait_ms.map(Duration::from_millis),
        // Makes the client repeat OPEN several times while it waits.
        interval: INTERVAL / 4,
        hosts,
        ..session::Config::default()
    };
    let began_at = scene.bench.now;
    let mut session = Session::open(began_at, key(1), config);
    let (mut events, mut out) = (Vec::new(), Vec::new());
    while scene.bench.now < began_at + INTERVAL * 5 {
        let now = scene.bench.now;
        let at = now.since(began_at).as_millis();
        session.on_tick(now, &mut out);
        let mut answers = Vec::new();
        for (_, message) in std::mem::take(&mut out) {
            match message {
                Message::Open(open) if session.host().is_none() => scene.deliver(open),
                Message::Open(open) => {
                    events.push(format!("beta at {at}"));
                    answers.push(busy(&open));
                }
                Message::Withdraw(_) => return [events, vec![format!("refused at {at}")]].concat().join(", "),
                _ => {}
            }
        }
        scene.register(&[0]);
        scene.bench.machine.on_tick(now, &mut scene.bench.out);
        for action in std::mem::take(&mut scene.bench.out) {
            match action {
                Action::Send(_, Message::Open(open)) if open.hit == key(1) => {
                    return [events, vec![format!("slot at {at}")]].concat().join(", ");
                }
                Action::Send(_, answer @ Message::Placement(_)) => answers.push(answer),
                _ => {}
            }
        }
        for answer in answers {
            session.on_message(now, Route::Broker, answer, &mut out);
        }
        scene.bench.now += STEP;
    }
    [events, vec!["waits".to_owned()]].concat().join(", ")
}

fn busy(open: &Open) -> Message {
    Message::Placement(message::Placement {
        hit: open.hit,
        attempt: open.attempt,
        refusal: Some(RefusalReason::Busy),
        ..message::Placement::default()
    })
}

const MIXED: &[Local] = &[Local::Busy, Local::Crashing];

type Case = (&'static [Local], Beta, Caller, Option<u64>, &'static str);

fn check(cases: &[Case]) {
    let fates = cases
        .iter()
        .map(|&(workers, beta, caller, wait_ms, _)| fate(workers, beta, caller, wait_ms));
    let expected = cases.iter().map(|(.., expected)| *expected);
    assert_eq!(fates.collect::<Vec<_>>(), expected.collect::<Vec<_>>());
}

#[test]
fn a_client_waits_an_interval_for_a_healthy_worker_on_any_host() {
    check(&[
        (MIXED, Beta::Absent, Caller::Local, None, "slot at 1000"),
        (MIXED, Beta::Absent, Caller::Local, Some(10_000), "slot at 1000"),
        (MIXED, Beta::Failing, Caller::Local, Some(10_000), "slot at 1000"),
        (&[Local::Crashing], Beta::Healthy, Caller::Local, None, "slot at 1000"),
        (&[Local::Crashing], Beta::Failing, Caller::Local, None, "slot at 0"),
        (&[Local::Crashing], Beta::Absent, Caller::Local, None, "slot at 0"),
    ]);
}

#[test]
fn a_client_gets_the_failing_slot_before_its_wait_ends() {
    check(&[
        (MIXED, Beta::Absent, Caller::Local, Some(700), "slot at 450"),
        (MIXED, Beta::Absent, Caller::Local, Some(250), "slot at 125"),
        (MIXED, Beta::Failing, Caller::Local, Some(700), "slot at 462"),
        (
            &[Local::Crashing],
            Beta::Healthy,
            Caller::Local,
            Some(700),
            "slot at 462",
        ),
    ]);
}

#[test]
fn a_short_wait_gets_a_broken_worker_only_if_none_is_healthy() {
    let hosts: [&[Local]; 2] = [&[Local::Busy, Local::NotFound], &[Local::Busy, Local::Full]];
    for mixed in hosts {
        let broken = &mixed[1..];
        check(&[
            (mixed, Beta::Absent, Caller::Local, Some(700), "refused at 700"),
            (mixed, Beta::Absent, Caller::Local, None, "slot at 1000"),
            (broken, Beta::Healthy, Caller::Local, Some(700), "refused at 700"),
            (broken, Beta::Healthy, Caller::Local, None, "slot at 1000"),
            (broken, Beta::Failing, Caller::Local, Some(700), "slot at 0"),
            (broken, Beta::Absent, Caller::Local, Some(700), "slot at 0"),
        ]);
    }
}

#[test]
fn a_new_broker_that_knows_no_healthy_worker_gives_a_short_wait_the_broken_one() {
    let mut scene = Scene::new(&[Local::NotFound], Beta::Absent, Caller::Local);
    scene.bench.machine.shared.started_at = scene.bench.now;
    scene.deliver(open(1, 1).with(|open| {
        open.search.moves = true;
        open.search.spare_ms = Some(50);
    }));
    scene.bench.advance(INTERVAL / 16);
    assert_eq!(scene.bench.sent(), ["PLACEMENT (queued) to client", "OPEN to w1.1"]);
}

#[test]
fn a_guest_is_held_as_long_as_others_although_it_repeats_open() {
    check(&[
        (MIXED, Beta::Absent, Caller::Guest, None, "slot at 1000"),
        (MIXED, Beta::Absent, Caller::Guest, Some(700), "slot at 450"),
    ]);
}

#[test]
fn a_short_wait_ends_with_one_visit_to_a_failing_host() {
    const BUSY: &[Local] = &[Local::Busy];
    check(&[
        (
            BUSY,
            Beta::Failing,
            Caller::Local,
            Some(700),
            "beta at 525, refused at 700",
        ),
        (
            BUSY,
            Beta::Failing,
            Caller::Guest,
            Some(700),
            "beta at 525, refused at 700",
        ),
        (
            BUSY,
            Beta::Failing,
            Caller::Local,
            Some(2000),
            "beta at 1775, refused at 2000",
        ),
        (BUSY, Beta::Failing, Caller::Local, Some(4000), "refused at 4000"),
        (
            BUSY,
            Beta::Failing,
            Caller::Guest,
            Some(4000),
            "beta at 3775, refused at 4000",
        ),
        (BUSY, Beta::Failing, Caller::Local, None, "waits"),
        (BUSY, Beta::Healthy, Caller::Local, Some(700), "refused at 700"),
    ]);
}

#[test]
fn refused_releases_and_sleeping_servers_ignore_the_wait() {
    use Local::{Asleep, Busy, Crashing, Refused};
    check(&[
        (&[Busy, Refused], Beta::Absent, Caller::Local, Some(700), "slot at 0"),
        (&[Refused], Beta::Healthy, Caller::Local, Some(700), "refused at 700"),
        (
            &[Asleep, Crashing],
            Beta::Absent,
            Caller::Local,
            Some(700),
            "refused at 700",
        ),
        (&[Asleep, Crashing], Beta::Absent, Caller::Local, None, "waits"),
        (&[Asleep], Beta::Failing, Caller::Local, Some(700), "refused at 700"),
    ]);
}

/// The broker does not believe how long a guest has waited on another host.
#[test]
fn a_failing_host_serves_a_guest_that_arrives_without_time_to_spare() {
    for (caller, spare_ms, expected) in [
        (Caller::SentGuest, 0, "OPEN to w1.1"),
        (Caller::SentGuest, 1, "PLACEMENT (Busy) to client"),
        // It has not tried the healthy host yet.
        (Caller::Guest, 0, "PLACEMENT (Busy) to client"),
    ] {
        let mut scene = Scene::new(&[Local::Crashing], Beta::Healthy, caller);
        scene.deliver(open(1, 1).with(|open| {
            open.search.queue = false;
            open.search.moves = true;
            open.caller.waited_ms = 5000;
            open.search.spare_ms = Some(spare_ms);
        }));
        assert_eq!(scene.bench.sent(), [expected]);
    }
}

#[test]
fn a_repeat_that_overtakes_the_check_does_not_cost_the_client_its_visit() {
    let mut scene = Scene::new(&[Local::Busy], Beta::Failing, Caller::Local);
    for (attempt, spare_ms) in [(1, 10), (2, 0)] {
        let (moves, spare_ms) = (true, Some(spare_ms));
        scene.deliver(open(1, attempt).with(|open| {
            open.search.moves = moves;
            open.search.spare_ms = spare_ms;
        }));
        assert_eq!(scene.bench.sent(), ["PLACEMENT (queued) to client"]);
        scene.bench.now += STEP;
    }
    scene.bench.advance(INTERVAL / 16);
    assert_eq!(scene.bench.sent(), ["PLACEMENT (Busy) to client"]);
}

#[test]
fn a_long_interval_does_not_delay_the_end_of_a_hold() {
    let mut scene = Scene::new(MIXED, Beta::Absent, Caller::Local);
    scene.bench.machine.shared.config.interval = INTERVAL * 60;
    let spare_ms = Some(50);
    scene.deliver(open(1, 1).with(|open| open.search.spare_ms = spare_ms));
    scene.bench.advance(INTERVAL / 16);
    assert_eq!(scene.bench.sent(), ["PLACEMENT (queued) to client", "OPEN to w2.1"]);
}

#[cfg(debug_assertions)]
#[test]
fn each_missing_rule_is_noticed() {
    let tests: [(Bug, fn()); 6] = [
        (
            Bug::SettlesForBroken,
            a_short_wait_gets_a_broken_worker_only_if_none_is_healthy,
        ),
        (
            Bug::FeedsFailing,
            a_client_waits_an_interval_for_a_healthy_worker_on_any_host,
        ),
        (
            Bug::WaitForHealthyOutlastsClient,
            a_client_gets_the_failing_slot_before_its_wait_ends,
        ),
        (
            Bug::RestartedWaitForHealthy,
            a_guest_is_held_as_long_as_others_although_it_repeats_open,
        ),
        (Bug::UnsentUrgent, a_short_wait_ends_with_one_visit_to_a_failing_host),
        (Bug::SentAgain, a_short_wait_ends_with_one_visit_to_a_failing_host),
    ];
    for (bug, test) in tests {
        plant(Some(bug));
        let result = std::panic::catch_unwind(test);
        plant(None);
        assert!(result.is_err(), "no test notices {bug:?}");
    }
}

#[test]
fn a_client_that_is_held_beside_a_broken_worker_learns_its_name_and_the_remedy() {
    let cases: [(&[Local], &str); 3] = [
        (
            &[Local::Busy, Local::NotFound],
            "worker alpha/w2 is avoided because its program exits with code 127",
        ),
        (
            &[Local::Busy, Local::Full],
            "worker alpha/w2 is avoided because its disk is full",
        ),
        (MIXED, ""),
    ];
    for (workers, cause) in cases {
        let mut scene = Scene::new(workers, Beta::Absent, Caller::Local);
        scene.deliver(open(1, 1).with(|open| {
            open.search.queue = true;
            open.search.spare_ms = Some(100);
        }));
        let Some(Action::Send(_, Message::Placement(placement))) = scene.bench.out.pop() else {
            panic!("the client is not queued beside {workers:?}");
        };
        assert_eq!(placement.trouble.split(';').next(), Some(cause));
        assert_eq!(placement.trouble.contains("zhit reload"), !cause.is_empty());
    }
}
