//! One broker among many hosts that are down.

use std::assert_matches;

use super::*;

/// The broker of alpha. The test plays the other hosts.
struct Cluster {
    now: Moment,
    machine: Machine,
    /// The hosts that answer GREET.
    up: BTreeSet<String>,
    /// The hosts for which the broker has a socket.
    dialled: BTreeSet<String>,
    /// The host of each socket that was opened.
    opened: Vec<String>,
    hang_ups: usize,
}

fn names(count: usize) -> impl Iterator<Item = String> {
    (0..count).map(|number| format!("h{number}"))
}

fn greeting_of(host: &str, term: u64, others: usize) -> Message {
    Message::Greet(Greeting {
        host: host.to_owned(),
        term: Term(term),
        incarnation: Incarnation(1),
        layout: [7; 16],
        interval_ms: milliseconds(INTERVAL * period_factor(others)),
        liveness: 3,
        cannot_connect: false,
        cluster: String::new(),
    })
}

impl Cluster {
    fn new(own_host: &str, others: usize) -> Self {
        let now = Moment::from_micros(1_000_000_000);
        let mut machine = Machine::new(now, config(own_host, 10));
        machine.set_other_hosts(now, [7; 16], names(others));
        Self {
            now,
            machine,
            up: BTreeSet::new(),
            dialled: BTreeSet::new(),
            opened: Vec::new(),
            hang_ups: 0,
        }
    }

    fn advance(&mut self, span: Duration) {
        let until = self.now + span;
        let others = self.machine.mesh.hosts().count();
        while self.now < until {
            self.now += INTERVAL / 4;
            let mut actions = Vec::new();
            self.machine.on_tick(self.now, &mut actions);
            for action in actions {
                match action {
                    Action::HangUp(host) => {
                        assert!(self.dialled.remove(&host));
                        self.hang_ups += 1;
                    }
                    // The first GREET only opens the socket.
                    Action::SendToHost(host, _) if self.dialled.insert(host.clone()) => self.opened.push(host),
                    Action::SendToHost(host, _) if self.up.contains(&host) => {
                        let answer = greeting_of(&host, 10, others);
                        self.machine.on_host_message(self.now, &host, answer, &mut Vec::new());
                    }
                    _ => {}
                }
            }
        }
    }

    fn unreachable(&self) -> usize {
        let hosts = self.machine.mesh.hosts();
        hosts.filter(|host| self.machine.is_unreachable(host)).count()
    }

    fn parked_host(&self) -> String {
        let mut hosts = self.machine.mesh.hosts();
        hosts.find(|host| !self.dialled.contains(*host)).unwrap().clone()
    }
}

#[test]
fn a_few_hosts_that_are_down_are_tried_all_the_time() {
    let mut cluster = Cluster::new("alpha", 1000);
    cluster.up = names(1000).skip(DIALLED_HOSTS_MAX).collect();
    cluster.advance(INTERVAL * 60);
    assert_eq!((cluster.hang_ups, cluster.unreachable()), (0, DIALLED_HOSTS_MAX));
}

#[test]
fn the_rate_of_attempts_is_bounded_and_every_host_gets_its_turn() {
    for others in [100, 1000, 4000] {
        let mut cluster = Cluster::new("alpha", others);
        cluster.advance(INTERVAL * 6);
        cluster.opened.clear();
        // The bound in man/source/notes/broker.txt.
        let seconds = 4 * others.div_ceil(DIALLED_HOSTS_MAX) + 4;
        for _ in 0..seconds {
            cluster.advance(INTERVAL);
            assert_eq!(cluster.dialled.len(), DIALLED_HOSTS_MAX);
        }
        assert!(cluster.opened.len() <= DIALLED_HOSTS_MAX * (seconds / 3 + 1));
        assert_eq!(cluster.opened.iter().collect::<BTreeSet<_>>().len(), others);
        assert_eq!(cluster.unreachable(), others);
    }
}

#[test]
fn brokers_try_the_hosts_in_different_orders() {
    let [alpha, beta] = ["alpha", "beta"].map(|own_host| {
        let mut cluster = Cluster::new(own_host, 4000);
        cluster.advance(INTERVAL * 6);
        cluster.dialled
    });
    assert!(alpha.intersection(&beta).count() < DIALLED_HOSTS_MAX / 4);
}

#[test]
fn the_greeting_of_a_returning_host_ends_its_back_off() {
    let mut cluster = Cluster::new("alpha", 4000);
    cluster.advance(INTERVAL * 20);
    let host = cluster.parked_host();
    cluster.up.insert(host.clone());
    let greeting = greeting_of(&host, 10, 4000);
    receive(&mut cluster.machine, cluster.now, peer("caller").public(), greeting);
    cluster.advance(INTERVAL / 2);
    assert!(!cluster.machine.is_unreachable(&host));
}

#[test]
fn hosts_that_answer_make_room_at_once_so_a_healed_partition_is_found_quickly() {
    let mut cluster = Cluster::new("alpha", 4000);
    cluster.advance(INTERVAL * 20);
    cluster.up = names(4000).collect();
    cluster.advance(INTERVAL * 35);
    assert_eq!(cluster.unreachable(), 0);
}

#[test]
fn broken_connections_lead_to_the_back_off_long_before_news_is_overdue() {
    let mut cluster = Cluster::new("alpha", 1000);
    cluster.up = names(1000).collect();
    cluster.advance(INTERVAL * 10);
    for host in std::mem::take(&mut cluster.up) {
        cluster.machine.on_connection_broken(cluster.now, &host);
    }
    cluster.advance(INTERVAL * 5);
    assert_eq!(
        (cluster.unreachable(), cluster.dialled.len()),
        (1000, DIALLED_HOSTS_MAX)
    );
}

#[test]
fn a_new_broker_is_greeted_even_if_the_end_of_the_old_one_went_unnoticed() {
    let mut cluster = Cluster::new("alpha", 1000);
    cluster.up = names(1000).collect();
    cluster.advance(INTERVAL * 10);
    let greeting = greeting_of("h5", 11, 1000);
    receive(&mut cluster.machine, cluster.now, peer("caller").public(), greeting);
    let mut actions = Vec::new();
    cluster.machine.on_tick(cluster.now, &mut actions);
    let is_greeting = |action: &Action| matches!(action, Action::SendToHost(host, Message::Greet(_)) if host == "h5");
    assert!(actions.iter().any(is_greeting), "{actions:?}");
}

#[test]
fn parked_hosts_are_still_listed_and_explained_and_follow_the_layout() {
    let mut cluster = Cluster::new("alpha", 200);
    cluster.advance(INTERVAL * 20);
    let question = Message::Relay(Relay::to(&cluster.parked_host(), &PING));
    let actions = receive(&mut cluster.machine, cluster.now, peer("asker"), question);
    assert_matches!(&actions[..], [Action::Send(_, Message::Relay(relay))] if relay.note.contains("has never answered"));
    cluster.machine.set_other_hosts(cluster.now, [7; 16], names(150));
    let expected: BTreeSet<String> = names(150).collect();
    assert!(cluster.machine.mesh.hosts().eq(&expected));
    assert_eq!(cluster.unreachable(), 150);
    // A new layout may correct the addresses.
    cluster.machine.set_other_hosts(cluster.now, [8; 16], names(150));
    cluster.advance(INTERVAL / 4);
    assert!(cluster.dialled.is_superset(&expected));
}
