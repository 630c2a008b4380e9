//! Measures the time and memory that the issuer's state machine needs, without a network.

use std::time::Duration;

use bytes::Bytes;
use zhit::os::clock;
use zhit_core::broadcast::Targets;
use zhit_core::broadcast::coordinator::{Action, Config, Coordinator, Phase};
use zhit_core::protocol::ids::{BroadcastId, ReturnPath};
use zhit_core::protocol::limits::MESSAGES_PER_TURN_MAX;
use zhit_core::protocol::message::{Answer, ListedWorker, Roster};
use zhit_core::protocol::{Message, Moment, Status};

use super::cost::{INTERVAL, PATIENCE};
use super::members::{host_name, member};

/// The time and memory that the issuer's state machine uses.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct IssuerCost {
    /// Time from the first ROSTER until the list of workers is fixed and all ASKs are ready.
    pub(crate) pin: Duration,
    /// Time for one ANSWER, including its share of the ticks.
    pub(crate) message: Duration,
    /// The duration of a tick that sends CHECK for as many workers as one tick allows.
    pub(crate) check: Duration,
    /// The duration of a tick with nothing to do.
    pub(crate) tick: Duration,
    /// The duration of a tick after one host in a hundred has become unreachable and its workers have been counted.
    pub(crate) tick_with_lost: Duration,
    /// The time to create the confirmations for all workers.
    pub(crate) thank: Duration,
    /// How many bytes the roster and the workers' answers add to the process's memory.
    pub(crate) roster_bytes: u64,
    pub(crate) answers_bytes: u64,
}

fn timed<T>(work: impl FnOnce() -> T) -> (Duration, T) {
    let before = clock::now();
    let value = work();
    (clock::now().since(before), value)
}

/// Returns the resident memory of this process, in bytes.
fn resident() -> u64 {
    let text = std::fs::read_to_string("/proc/self/status").expect("cannot read /proc/self/status");
    let line = text.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = line.and_then(|line| line.trim().strip_suffix(" kB")?.parse::<u64>().ok());
    kib.expect("cannot read VmRSS") * 1024
}

fn new_coordinator(now: Moment, hosts: usize) -> Coordinator {
    let config = Config {
        id: BroadcastId([9; 16]),
        hosts: (0..hosts).map(host_name).collect(),
        targets: Targets::default(),
        body: Bytes::from_static(b"uptime"),
        patience: PATIENCE,
        interval: INTERVAL,
        ..Config::default()
    };
    Coordinator::new(now, config)
}

fn roster(workers: u32) -> Message {
    let members = (1..=workers).map(|worker| ListedWorker {
        member: member(worker),
        pool: "default".to_owned(),
        draining: false,
        is_private: false,
        reentry: None,
    });
    Message::Roster(Roster {
        id: BroadcastId([9; 16]),
        total: workers,
        members: members.collect(),
        unfinished: Vec::new(),
    })
}

/// Delivers one message from each worker to the issuer. Returns the average time per message.
fn deliver_from_all(
    coordinator: &mut Coordinator,
    now: Moment,
    hosts: usize,
    workers: u32,
    message_of: impl Fn(u32) -> Message,
) -> Duration {
    let (mut actions, mut count) = (Vec::new(), 0);
    let (took, ()) = timed(|| {
        for host in 0..hosts {
            for worker in 1..=workers {
                coordinator.on_message(now, host, message_of(worker), &mut actions);
                actions.clear();
                count += 1;
                if count % MESSAGES_PER_TURN_MAX == 0 {
                    coordinator.on_tick(now, &mut actions);
                    actions.clear();
                }
            }
        }
    });
    took / count as u32
}

pub(crate) fn measure(hosts: usize, workers: u32) -> IssuerCost {
    let mut now = Moment::from_micros(1_000_000_000);
    let (mut actions, mut cost) = (Vec::<Action>::new(), IssuerCost::default());
    let before = resident();
    let mut coordinator = new_coordinator(now, hosts);
    cost.pin = timed(|| {
        for host in 0..hosts {
            coordinator.on_message(now, host, roster(workers), &mut actions);
        }
    })
    .0;
    assert_eq!(coordinator.phase(), Phase::Asking);
    actions = Vec::new();
    cost.roster_bytes = resident().saturating_sub(before);
    let (id, path) = (BroadcastId([9; 16]), ReturnPath::default());
    let first_answer = |worker| {
        let (path, member) = (path.clone(), member(worker));
        Message::Answer(Answer {
            id,
            member,
            path,
            ..Answer::default()
        })
    };
    let first_answers = deliver_from_all(&mut coordinator, now, hosts, workers, first_answer);
    cost.tick = timed(|| coordinator.on_tick(now, &mut actions)).0;
    now += INTERVAL / 4;
    cost.check = timed(|| coordinator.on_tick(now, &mut actions)).0;
    drop(std::mem::take(&mut actions));
    let answer = |worker| {
        Message::Answer(Answer {
            id,
            member: member(worker),
            path: path.clone(),
            status: Some(Status::Ok),
            body: Bytes::from_static(b"uptime"),
            ..Answer::default()
        })
    };
    let before = resident();
    let answers = deliver_from_all(&mut coordinator, now, hosts, workers, answer);
    cost.answers_bytes = resident().saturating_sub(before);
    cost.message = (first_answers + answers) / 2;
    assert_eq!(coordinator.counts().ok, hosts * workers as usize);
    cost.thank = timed(|| coordinator.confirm_answers(&mut actions)).0;
    assert_eq!(actions.len(), hosts);
    cost.tick_with_lost = tick_with_lost_hosts(hosts, workers);
    cost
}

/// Times a tick after one host in a hundred has been silent since its ROSTER. The other hosts keep sending messages,
/// but no worker has answered.
fn tick_with_lost_hosts(hosts: usize, workers: u32) -> Duration {
    let mut now = Moment::from_micros(1_000_000_000);
    let mut coordinator = new_coordinator(now, hosts);
    let mut actions = Vec::new();
    for host in 0..hosts {
        coordinator.on_message(now, host, roster(workers), &mut actions);
    }
    actions.clear();
    for _ in 0..=PATIENCE.as_secs() {
        now += INTERVAL;
        for host in (0..hosts).filter(|host| host % 100 != 99) {
            coordinator.on_message(now, host, roster(0), &mut actions);
        }
        actions.clear();
    }
    coordinator.on_tick(now, &mut actions);
    let lost = coordinator.counts().unreachable;
    assert_eq!(lost, hosts / 100 * workers as usize, "{:?}", coordinator.counts());
    // The tick above already counted the lost workers, so this one has nothing to do.
    timed(|| coordinator.on_tick(now, &mut actions)).0
}
