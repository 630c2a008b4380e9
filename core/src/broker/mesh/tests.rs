mod backoff;
mod clients;
mod clusters;

use std::assert_matches;
use std::collections::BTreeSet;

use super::*;
use crate::broker::Machine;
use crate::broker::testing::{INTERVAL, PATIENCE, config, peer, receive, register};
use crate::protocol::HitKey;
use crate::protocol::limits::INBOUND_PEERS_MAX;
use crate::protocol::message::{Ping, Released};

/// A message that brokers do not accept from other hosts.
const RELEASED: Message = Message::Released(Released {
    hit: HitKey::from_bytes([1; 16]),
});
const NAMES: [&str; 3] = ["alpha", "beta", "gamma"];

/// Three brokers whose messages arrive instantly, unless the connection is cut.
pub(super) struct Bench {
    pub(super) now: Moment,
    pub(super) machines: Vec<Machine>,
    cut: BTreeSet<(usize, usize)>,
    log: Vec<String>,
    /// Messages to processes of the brokers' hosts: the index of the broker, the receiver, and the message.
    pub(super) sent: Vec<(usize, Peer, Message)>,
    /// Number of GREET messages.
    greetings: usize,
}

/// The connection of a broker, as the other brokers see it.
fn connection(of: usize) -> Peer {
    peer(NAMES[of]).public()
}

/// Registers worker 1, with this number of idle slots.
pub(super) fn add_worker(machine: &mut Machine, now: Moment, slots: u32) {
    for number in 0..=slots {
        let register = Message::Register(register(1, number));
        receive(machine, now, peer(&format!("slot{number}")), register);
    }
}

impl Bench {
    pub(super) fn new() -> Self {
        let now = Moment::from_micros(1_000_000_000);
        let mut bench = Self {
            now,
            machines: Vec::new(),
            cut: BTreeSet::new(),
            log: Vec::new(),
            sent: Vec::new(),
            greetings: 0,
        };
        bench.machines = NAMES.map(|host| Machine::new(now, config(host, 10))).into();
        for at in 0..NAMES.len() {
            bench.join(at, [7; 16]);
        }
        bench
    }

    /// Tells the broker of a host the names of the others.
    fn join(&mut self, at: usize, layout: [u8; 16]) {
        let others = NAMES.iter().filter(|name| **name != NAMES[at]);
        self.machines[at].set_other_hosts(self.now, layout, others.map(|name| (*name).to_owned()));
    }

    /// Replaces the broker of a host.
    fn replace(&mut self, at: usize, term: u64) {
        self.machines[at] = Machine::new(self.now, config(NAMES[at], term));
        self.join(at, [7; 16]);
    }

    fn perform(&mut self, at: usize, actions: Vec<Action>) {
        for action in actions {
            match action {
                Action::Log(host, notice) => self.log.push(format!("{}: {host} {notice:?}", NAMES[at])),
                Action::SendToHost(host, message) => {
                    self.greetings += usize::from(matches!(message, Message::Greet(_)));
                    let to = NAMES.iter().position(|name| *name == host).expect("a host");
                    if !self.cut.contains(&(at, to)) {
                        let out = receive(&mut self.machines[to], self.now, connection(at), message);
                        self.perform(to, out);
                    }
                }
                Action::Send(to, message) => {
                    let Some((to, message)) = self.machines[at].wrap_for_relay(to, message) else {
                        continue;
                    };
                    let inbound = NAMES.iter().position(|name| peer(name).public() == to);
                    match inbound {
                        Some(inbound) if !self.cut.contains(&(inbound, at)) => {
                            let mut out = Vec::new();
                            self.machines[inbound].on_host_message(self.now, NAMES[at], message, &mut out);
                            self.perform(inbound, out);
                        }
                        Some(_) => {}
                        None => self.sent.push((at, to, message)),
                    }
                }
                _ => {}
            }
        }
    }

    pub(super) fn advance(&mut self, span: Duration) {
        let until = self.now + span;
        while self.now < until {
            self.now += INTERVAL / 4;
            for at in 0..NAMES.len() {
                let mut out = Vec::new();
                self.machines[at].on_tick(self.now, &mut out);
                self.perform(at, out);
            }
        }
    }

    /// Sends a message to the broker of a host, from a process there. Returns the answers.
    fn ask(&mut self, at: usize, message: Message) -> Vec<Message> {
        self.sent.clear();
        let out = receive(&mut self.machines[at], self.now, peer("asker"), message);
        self.perform(at, out);
        let sent = std::mem::take(&mut self.sent).into_iter();
        sent.filter(|(by, to, _)| *by == at && *to == peer("asker"))
            .map(|(.., message)| message)
            .collect()
    }

    /// Like `ask`, but the broker relays the message to another host. Returns the answers, or why there are none.
    fn ask_other_host(&mut self, at: usize, host: &str, message: &Message) -> Vec<Result<Message, String>> {
        let relay = Message::Relay(Relay::to(host, message));
        let answers = self.ask(at, relay).into_iter().map(|message| {
            let Message::Relay(relayed) = message else {
                panic!("{message:?}")
            };
            assert_eq!(relayed.host, host);
            assert_eq!(relayed.path, ReturnPath::default());
            match relayed.within {
                Some(frames) => Ok(Message::decode(&frames.header, frames.body).expect("a message")),
                None => Err(relayed.note),
            }
        });
        answers.collect()
    }

    fn logged(&mut self) -> Vec<String> {
        let mut log = std::mem::take(&mut self.log);
        log.sort();
        log
    }
}

const PING: Message = Message::Ping(Ping { nonce: 9 });

#[test]
fn all_hosts_connect_in_the_first_tick_and_answer_questions() {
    let mut bench = Bench::new();
    bench.advance(INTERVAL / 4);
    let mut all = Vec::new();
    for here in NAMES {
        let others = NAMES.iter().filter(|there| **there != here);
        all.extend(others.map(|there| format!("{here}: {there} Joined(Term(10))")));
    }
    assert_eq!(bench.logged(), all);
    let answers = bench.ask_other_host(0, "gamma", &PING);
    assert_matches!(&answers[..], [Ok(Message::Pong(pong))] if pong.host == "gamma" && pong.nonce == 9);
    let greetings = bench.greetings;
    bench.advance(INTERVAL * 9);
    assert_eq!(bench.greetings, greetings, "NEWS replaces further greetings");
    assert_eq!(bench.logged(), [""; 0]);
}

#[test]
fn a_silent_host_is_greeted_and_then_counts_as_unreachable_until_it_answers() {
    let mut bench = Bench::new();
    bench.advance(INTERVAL);
    bench.logged();
    bench.cut.extend([(0, 1), (1, 0)]);
    let greetings = bench.greetings;
    bench.advance(INTERVAL * 2);
    assert!(bench.greetings > greetings, "the broker must greet a silent host");
    assert_eq!(bench.logged(), [""; 0]);
    bench.advance(INTERVAL * 2);
    let log = bench.logged();
    assert_eq!(log.len(), 2, "{log:?}");
    assert!(log[0].starts_with("alpha: beta Expired(") && log[1].starts_with("beta: alpha Expired("));
    assert_eq!(
        bench.ask_other_host(0, "beta", &PING),
        [],
        "rule B3: the broker tries until the patience is over"
    );
    bench.advance(PATIENCE);
    let answers = bench.ask_other_host(0, "beta", &PING);
    assert_matches!(&answers[..], [Err(note)] if note.contains("has not answered alpha for "));
    assert_eq!(bench.ask_other_host(0, "gamma", &PING).len(), 1);
    bench.cut.clear();
    bench.advance(INTERVAL * 2);
    assert_eq!(
        bench.logged(),
        ["alpha: beta Joined(Term(10))", "beta: alpha Joined(Term(10))"]
    );
    assert_eq!(bench.ask_other_host(0, "beta", &PING).len(), 1);
}

/// Rule A3: a broker that was stopped for a while still forwards messages. Found by a seed of
/// tests/simulation/broadcasts.
#[test]
fn a_broker_that_was_stopped_does_not_report_other_hosts_as_unreachable() {
    let mut bench = Bench::new();
    bench.advance(INTERVAL);
    bench.cut.extend([(0, 1), (1, 0)]);
    bench.advance(INTERVAL * 4);
    bench.cut.clear();
    // The broker reads its sockets before it checks the time.
    bench.now += PATIENCE;
    let answers = bench.ask_other_host(0, "beta", &PING);
    assert_matches!(&answers[..], [Ok(Message::Pong(_))]);
}

#[test]
fn a_new_broker_is_noticed_and_late_messages_of_the_old_one_are_ignored() {
    let mut bench = Bench::new();
    bench.advance(INTERVAL);
    bench.logged();
    bench.replace(1, 11);
    bench.advance(INTERVAL * 3);
    let log = bench.logged();
    assert!(log.contains(&"alpha: beta Replaced(Term(11))".to_owned()), "{log:?}");
    // The old broker was stopped, and now resumes.
    for message in [
        Message::News(News {
            is_drained: false,
            term: Term(10),
            workers: 1,
            pools: Vec::new(),
        }),
        Message::Relay(Relay {
            host: "beta".to_owned(),
            path: peer("asker").to_path(),
            term: Term(10),
            note: String::new(),
            cluster: String::new(),
            within: Some(PING.encode()),
        }),
    ] {
        let (now, mut out) = (bench.now, Vec::new());
        bench.machines[0].on_host_message(now, "beta", message, &mut out);
        assert_eq!(out, []);
    }
}

#[test]
fn different_layouts_are_logged_once_on_each_host() {
    let mut bench = Bench::new();
    bench.join(2, [8; 16]);
    bench.advance(INTERVAL * 30);
    let log = bench.logged();
    let warnings: Vec<&String> = log.iter().filter(|note| note.ends_with("OtherLayout")).collect();
    assert_eq!(
        warnings,
        [
            "alpha: gamma OtherLayout",
            "beta: gamma OtherLayout",
            "gamma: alpha OtherLayout",
            "gamma: beta OtherLayout"
        ]
    );
    // Another host joins or leaves, and no layout changes.
    bench.advance(INTERVAL);
    bench.greetings = 0;
    for (at, layout) in [7, 7, 8].into_iter().enumerate() {
        bench.join(at, [layout; 16]);
    }
    bench.advance(INTERVAL);
    assert_eq!((bench.greetings, bench.logged()), (0, Vec::new()));
}

/// A broker that has just started must not remove hosts that the name server has lost for a while.
#[test]
fn a_host_is_not_unreachable_before_it_had_time_to_answer() {
    let mut bench = Bench::new();
    bench.cut.extend([(0, 1), (1, 0)]);
    let are_unreachable = |bench: &Bench| ["beta", "gamma"].map(|host| bench.machines[0].is_unreachable(host));
    assert_eq!(are_unreachable(&bench), [false, false]);
    bench.advance(PATIENCE);
    assert_eq!(are_unreachable(&bench), [true, false]);
}

#[test]
fn hosts_can_be_removed_and_added_without_a_restart() {
    let mut bench = Bench::new();
    bench.advance(INTERVAL);
    bench.logged();
    let now = bench.now;
    bench.machines[0].set_other_hosts(now, [7; 16], ["gamma".to_owned()]);
    let answers = bench.ask_other_host(0, "beta", &PING);
    assert_matches!(&answers[..], [Err(note)] if note.contains("has no address for beta"));
    bench.machines[0].set_other_hosts(now, [7; 16], ["beta".to_owned(), "gamma".to_owned()]);
    bench.advance(INTERVAL);
    assert_eq!(bench.logged(), ["alpha: beta Joined(Term(10))"]);
    assert_eq!(bench.ask_other_host(0, "beta", &PING).len(), 1);
}

#[test]
fn hints_name_the_host_with_the_most_idle_slots_first() {
    let mut bench = Bench::new();
    add_worker(&mut bench.machines[1], bench.now, 1);
    add_worker(&mut bench.machines[2], bench.now, 3);
    bench.advance(INTERVAL * 2);
    let hints = |bench: &Bench| {
        let hints = bench.machines[0].shared.other_hosts.hints("default").into_iter();
        hints.map(|hint| (hint.host, hint.idle)).collect::<Vec<_>>()
    };
    let both = |gamma, beta| [("gamma".to_owned(), gamma), ("beta".to_owned(), beta)];
    assert_eq!(hints(&bench), both(3, 1));
    assert_eq!(bench.machines[0].shared.other_hosts.hints("other"), []);
    // A host without idle slots is named, too, because clients can wait there.
    let (now, open) = (bench.now, Message::Open(clients::open()));
    let out = receive(&mut bench.machines[1], now, peer("client").public(), open);
    assert_matches!(&out[..], [.., Action::Send(to, Message::Open(_))] if *to == peer("slot1"));
    let heartbeat = Message::Register(register(1, 0));
    receive(&mut bench.machines[2], now, peer("slot0"), heartbeat);
    bench.advance(INTERVAL * 2);
    assert_eq!(hints(&bench), both(3, 0));
    // The slots of a silent worker do not count as idle.
    bench.advance(INTERVAL * 4);
    let hints = hints(&bench);
    assert!(
        hints.len() == 2 && hints.iter().all(|(_, idle)| *idle == 0),
        "{hints:?}"
    );
}

#[test]
fn a_broker_answers_only_questions_from_other_hosts() {
    let mut bench = Bench::new();
    bench.advance(INTERVAL);
    let (now, stranger) = (bench.now, peer("stranger").public());
    for message in [PING, RELEASED] {
        let refused = Action::Send(stranger, Message::Disconnect(Disconnect::Unexpected));
        assert_eq!(receive(&mut bench.machines[0], now, stranger, message), [refused]);
    }
    let relay = |host: &str, path: ReturnPath, message: Message| {
        Message::Relay(Relay {
            path,
            ..Relay::to(host, &message)
        })
    };
    let answers = bench.ask_other_host(0, "beta", &RELEASED);
    assert_eq!(answers, [Ok(Message::Disconnect(Disconnect::Unexpected))]);
    // A process without a broker may use any broker. But brokers forward a message only once.
    let message = relay("beta", ReturnPath::default(), PING);
    let out = receive(&mut bench.machines[0], now, stranger, message);
    assert_matches!(&out[..], [Action::SendToHost(host, _)] if host == "beta");
    let message = relay("gamma", peer("asker").to_path(), PING);
    let out = receive(&mut bench.machines[0], now, connection(1), message);
    assert_matches!(&out[..], [Action::Send(_, Message::Relay(answer))] if answer.note.contains("belongs to alpha"));
}

#[test]
fn the_number_of_callers_is_limited_and_silent_callers_are_forgotten() {
    let mut bench = Bench::new();
    bench.advance(INTERVAL);
    let now = bench.now;
    let mesh = &mut bench.machines[0].mesh;
    for number in 0..INBOUND_PEERS_MAX as u32 + 10 {
        let one = Peer::from_routing_id(&number.to_be_bytes()).expect("four bytes");
        mesh.inbound_peers.record_message(now, one.public());
    }
    assert_eq!(mesh.inbound_peers.peer_count(), INBOUND_PEERS_MAX);
    assert_eq!(mesh.inbound_peers.number_count(), INBOUND_PEERS_MAX);
    bench.advance(INTERVAL * (NEWS_PER_GREETING * 2 + 1));
    let mesh = &bench.machines[0].mesh;
    assert_eq!(mesh.inbound_peers.peer_count(), 2);
    assert_eq!(mesh.inbound_peers.number_count(), 2);
}

/// Counts the NEWS of a broker in this time, with this number of other hosts.
fn news_of(others: u32, span: Duration, mut each: impl FnMut(&mut Machine, Moment)) -> usize {
    let mut now = Moment::from_micros(1_000_000_000);
    let mut machine = Machine::new(now, config("alpha", 10));
    let me = Greeting {
        host: "alpha".to_owned(),
        term: Term(10),
        incarnation: Incarnation(1),
        layout: [7; 16],
        interval_ms: 1000,
        liveness: 3,
        cannot_connect: false,
        cluster: String::new(),
    };
    let hosts = (0..others).map(|number| format!("h{number}"));
    machine.set_other_hosts(now, me.layout, hosts.clone());
    for (number, host) in (0u32..).zip(hosts) {
        let greeting = Greeting { host, ..me.clone() };
        let from = peer(&format!("p{number}")).public();
        let out = receive(&mut machine, now, from, Message::Greet(greeting));
        let [
            Action::Send(_, Message::Greet(greeting)),
            Action::Send(_, Message::News(_)),
        ] = &out[..]
        else {
            panic!("{out:?}");
        };
        assert_eq!(
            greeting.interval_ms,
            1000 * others.div_ceil(3).max(1),
            "GREET must name the period of NEWS"
        );
    }
    let mut count = 0;
    let until = now + span;
    while now < until {
        now += INTERVAL / 4;
        each(&mut machine, now);
        let mut out = Vec::new();
        machine.on_tick(now, &mut out);
        let is_news = |action: &&Action| matches!(action, Action::Send(_, Message::News(_)));
        count += out.iter().filter(is_news).count();
    }
    count
}

#[test]
fn an_idle_broker_sends_no_more_news_in_a_large_cluster_than_in_a_small_one() {
    for (others, intervals) in [(1, 1), (3, 1), (10, 4), (49, 17), (1000, 334)] {
        let sent = news_of(others, INTERVAL * intervals * 10, |_, _| {}) as u32;
        let wanted = 10 * others;
        assert!(
            (wanted..=wanted + others).contains(&sent),
            "{others}: {sent} NEWS instead of {wanted}"
        );
    }
    // The broker reports a change within an interval, and at most once an interval.
    let mut number = 0;
    let sent = news_of(49, INTERVAL * 20, |machine, now| {
        number += 1;
        let register = Message::Register(register(1, number));
        receive(machine, now, peer(&format!("slot{number}")), register);
    });
    assert!((49 * 19..=49 * 21).contains(&sent), "{sent}");
}

/// This host's clock was fast and was set back at a reboot. The old term was lost with the runtime directory.
#[test]
fn a_host_that_returns_with_a_lower_term_is_reachable_again() {
    let mut bench = Bench::new();
    bench.advance(INTERVAL);
    bench.cut.extend([(0, 1), (1, 0)]);
    bench.advance(INTERVAL * 4);
    bench.logged();
    bench.replace(1, 9);
    bench.cut.clear();
    bench.advance(INTERVAL * 3);
    let log = bench.logged();
    assert!(log.contains(&"alpha: beta Replaced(Term(9))".to_owned()), "{log:?}");
    let answers = bench.ask_other_host(0, "beta", &PING);
    assert_matches!(&answers[..], [Ok(Message::Pong(_))]);
}

/// Whether the broker of a host says that gamma cannot connect to it.
fn reports_gamma(bench: &mut Bench, at: usize) -> bool {
    let answers = bench.ask(at, PING);
    let reports =
        |answer: &Message| matches!(answer, Message::Pong(pong) if pong.trouble.contains("not reached from gamma"));
    answers.iter().any(reports)
}

#[test]
fn a_broker_reports_hosts_that_cannot_connect_to_it() {
    let mut bench = Bench::new();
    bench.cut.insert((2, 0));
    bench.advance(PATIENCE / 2);
    assert!(!reports_gamma(&mut bench, 0), "gamma may still connect");
    bench.advance(PATIENCE * 2);
    assert!(reports_gamma(&mut bench, 0));
    assert!(!reports_gamma(&mut bench, 1), "gamma can connect to beta");
    bench.cut.clear();
    bench.advance(INTERVAL * 2);
    assert!(!reports_gamma(&mut bench, 0));
    // Something closes the port later, although both hosts have a different layout now.
    bench.join(2, [8; 16]);
    bench.advance(PATIENCE * 2);
    bench.cut.insert((2, 0));
    bench.advance(PATIENCE * 3);
    assert!(reports_gamma(&mut bench, 0));
    bench.advance(PATIENCE * 20);
    let mut logged = bench.logged();
    logged.retain(|line| line.contains("CannotConnect"));
    assert_eq!(logged, ["alpha: gamma CannotConnect"; 2]);
}

/// The others cannot tell whether a silent host was stopped, or its port was closed.
#[test]
fn a_broker_that_was_stopped_does_not_report_its_port() {
    let mut bench = Bench::new();
    bench.advance(PATIENCE);
    bench.cut.extend([(0, 1), (0, 2), (1, 0), (2, 0)]);
    bench.advance(PATIENCE * 3);
    bench.cut.clear();
    bench.advance(PATIENCE * 3);
    let logged = bench.logged();
    assert!(!logged.iter().any(|line| line.contains("CannotConnect")), "{logged:?}");
}

/// Closes alpha's port for gamma, until gamma has told alpha so for the first time.
fn after_first_report() -> Bench {
    let mut bench = Bench::new();
    // The report must follow soon after one of alpha's regular GREETs, or the next one would correct it in time.
    bench.advance((INTERVAL * (NEWS_PER_GREETING + 2)).saturating_sub(PATIENCE));
    bench.cut.insert((2, 0));
    bench.advance(PATIENCE + INTERVAL / 4);
    assert!(bench.machines[0].mesh.links["gamma"].cannot_connect_since.is_some());
    bench
}

#[test]
fn a_host_that_has_reconnected_is_not_reported_if_its_retraction_is_lost() {
    let mut bench = after_first_report();
    bench.cut = [(0, 2)].into();
    bench.machines[2].mesh.links.get_mut("alpha").unwrap().greet_at = bench.now;
    // Gamma reconnects in its first turn, and retracts the report in its second.
    for _ in 0..2 {
        let mut out = Vec::new();
        bench.machines[2].on_tick(bench.now, &mut out);
        bench.perform(2, out);
    }
    bench.cut.clear();
    bench.advance(PATIENCE * 3);
    let logged = bench.logged();
    assert!(!logged.iter().any(|line| line.contains("CannotConnect")), "{logged:?}");
}

#[test]
fn a_report_from_before_an_outage_does_not_count_after_it() {
    let mut bench = after_first_report();
    bench.cut.insert((0, 2));
    bench.advance(PATIENCE * 3);
    // The two connections recover one after the other.
    bench.cut.remove(&(0, 2));
    bench.advance(INTERVAL * 2);
    bench.cut.clear();
    bench.advance(PATIENCE * 3);
    let logged = bench.logged();
    assert!(!logged.iter().any(|line| line.contains("CannotConnect")), "{logged:?}");
}
