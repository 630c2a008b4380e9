//! Measures the traffic between a broker and the rest of its cluster while no broadcast is running. All brokers are
//! identical, so simulating one is enough.

use std::time::Duration;

use zhit::os::clock;
use zhit_core::broker;
use zhit_core::broker::Machine;
use zhit_core::protocol::{Message, Moment};

use super::cost::{INTERVAL, RECEIVE, SEND, Tally, wire_bytes};
use super::members::{broker, greeting, host_name, news_interval, peer, register_all};

/// How often a broker's loop turns in an interval (rule A1).
const TURNS: u32 = 4;

/// A broker sends GREET every tenth news interval, so the test measures ten intervals.
const GREET_PERIOD: u32 = 10;
/// In larger clusters, news intervals are so long that the test measures only one.
const FULL_PERIOD_HOSTS_MAX: usize = 1000;

/// The messages that one broker exchanges with the others.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Idle {
    counted: Tally,
    seconds: f64,
    /// The longest tick of the state machine, measured on this computer.
    pub(crate) tick: Duration,
}

impl Idle {
    /// Returns the messages per second, in both directions.
    pub(crate) fn messages(&self) -> f64 {
        self.counted.messages() as f64 / self.seconds
    }

    pub(crate) fn bytes(&self) -> f64 {
        self.counted.bytes() as f64 / self.seconds
    }

    /// Returns the fraction of a CPU core that this traffic costs, according to the model.
    pub(crate) fn load(&self) -> f64 {
        let busy = RECEIVE.as_secs_f64() * self.counted.received as f64 + SEND.as_secs_f64() * self.counted.sent as f64;
        busy / self.seconds
    }

    /// Returns the messages per second across all brokers, counting each message once, at its sender.
    pub(crate) fn sent_by_all(&self, hosts: usize) -> f64 {
        self.counted.sent as f64 / self.seconds * hosts as f64
    }
}

/// Returns the turn in which another broker sends its NEWS. The brokers are spread evenly over the turns of a news
/// interval.
const fn turn_of(other: usize, turns: u32) -> u32 {
    other as u32 % turns
}

/// Connects the broker to all the others, as if the cluster had been running for a long time. Returns a NEWS message
/// that any of them could send.
pub(crate) fn connect_all(machine: &mut Machine, began: Moment, hosts: usize) -> Message {
    let turns = TURNS * (news_interval(hosts).as_secs() / INTERVAL.as_secs()) as u32;
    let mut news = None;
    machine.set_other_hosts(began, greeting(0, hosts).layout, (1..hosts).map(host_name));
    for other in 1..hosts {
        let mut out = Vec::new();
        let greet = Message::Greet(greeting(other, hosts));
        machine.on_public_message(began, peer(other as u64).public(), None, greet, &mut out);
        let news_message = out.into_iter().find_map(|action| match action {
            broker::Action::Send(_, message @ Message::News(_)) => Some(message),
            _ => None,
        });
        // The other brokers send the same NEWS as this one.
        let news_message = news_message.expect("the broker has not answered GREET with NEWS");
        let greeted_before = news_interval(hosts) * GREET_PERIOD * other as u32 / hosts as u32;
        let greeted = Message::Greet(greeting(other, hosts));
        machine.on_host_message(
            began.before(greeted_before),
            &host_name(other),
            greeted,
            &mut Vec::new(),
        );
        let news_sent_at = began.before(news_interval(hosts)) + INTERVAL / TURNS * turn_of(other, turns);
        machine.on_host_message(news_sent_at, &host_name(other), news_message.clone(), &mut Vec::new());
        news = Some(news_message);
    }
    news.expect("the cluster has only one host")
}

pub(crate) fn idle(hosts: usize, workers: u32) -> Idle {
    let began = Moment::from_micros(1_000_000_000_000);
    let mut machine = broker(began, 0, workers);
    let news = connect_all(&mut machine, began, hosts);
    let news_intervals = if hosts > FULL_PERIOD_HOSTS_MAX { 1 } else { GREET_PERIOD };
    let turns = TURNS * (news_interval(hosts).as_secs() / INTERVAL.as_secs()) as u32;
    let mut idle = Idle {
        seconds: news_interval(hosts).as_secs_f64() * f64::from(news_intervals),
        ..Idle::default()
    };
    // For each turn of a news interval, the brokers that send their NEWS.
    let mut senders = vec![Vec::new(); turns as usize];
    (1..hosts).for_each(|other| senders[turn_of(other, turns) as usize].push(other));
    for turn in 0..turns * news_intervals {
        let now = began + INTERVAL / TURNS * turn;
        let mut out = Vec::new();
        if turn % TURNS == 0 {
            register_all(&mut machine, now, workers);
        }
        for &other in &senders[(turn % turns) as usize] {
            idle.counted.take(wire_bytes(&news));
            machine.on_host_message(now, &host_name(other), news.clone(), &mut out);
            if other as u32 % GREET_PERIOD == turn / turns {
                let greet = Message::Greet(greeting(other, hosts));
                idle.counted.take(wire_bytes(&greet));
                machine.on_public_message(now, peer(other as u64).public(), None, greet, &mut out);
            }
        }
        let before = clock::now();
        machine.on_tick(now, &mut out);
        idle.tick = idle.tick.max(clock::now().since(before));
        idle.perform(&mut machine, now, hosts, out);
    }
    idle
}

impl Idle {
    /// Counts the broker's messages, and answers its greetings.
    fn perform(&mut self, machine: &mut Machine, now: Moment, hosts: usize, out: Vec<broker::Action>) {
        for action in out {
            match action {
                broker::Action::Send(_, message) => self.counted.send(wire_bytes(&message)),
                broker::Action::SendToHost(host, message) => {
                    self.counted.send(wire_bytes(&message));
                    let other: usize = host[1..].parse().expect("an invalid host name");
                    let answer = Message::Greet(greeting(other, hosts));
                    self.counted.take(wire_bytes(&answer));
                    machine.on_host_message(now, &host, answer, &mut Vec::new());
                }
                _ => {}
            }
        }
    }
}
