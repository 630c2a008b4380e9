//! Every cause that makes a host unreachable, as `ping`, `broadcast`, `client` and a caller report it. Each test has a
//! network namespace of its own, with a name server on the loopback interface.

use std::fs::{self, File};
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::os::fd::AsFd as _;
use std::thread;
use std::time::Duration;

use harness::Test;
use rustix::process::Signal;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use simple_dns::rdata::{A, RData};
use simple_dns::{CLASS, Packet, PacketFlag, QTYPE, RCODE, ResourceRecord, TYPE};
use support::cluster::wait_until_connected;
use support::host::{Host, NEVER, Start, eventually};
use support::site::{Client, Reply};
use tempfile::TempDir;
use zhit::net::Poll;

use crate::namespaces::{inside, namespace, with_file};
use crate::{named, test};

const ALPHA: &str = "127.0.0.1:7411";
const BETA: &str = "127.0.0.1:7412";

/// Accepts connections and never answers, like a suspended broker.
const FROZEN: &str = "127.0.0.1:7413";

/// Longer than a command waits for a connection.
const SLOW_LOOKUP: Duration = Duration::from_millis(1500);

/// What is wrong with beta, from the workstation's point of view.
#[derive(Clone, Copy)]
enum Fault {
    Address(&'static str),
    UnknownKey,
    OtherKey,
    NoKeys,
}

/// The name of each test, its fault, and the words that every command must print.
const CAUSES: [(&str, Fault, &str); 8] = [
    (
        "an_unknown_name",
        Fault::Address("unknown.test:7412"),
        "its name does not resolve",
    ),
    (
        "a_failed_lookup",
        Fault::Address("failing.test:7412"),
        "the lookup of its name failed",
    ),
    (
        "a_pending_lookup",
        Fault::Address("mute.test:7412"),
        "the name server did not answer in time",
    ),
    ("a_closed_port", Fault::Address("127.0.0.1:7499"), ": no connection"),
    (
        "silence",
        Fault::Address(FROZEN),
        "it accepted the connection, but no broker answers",
    ),
    ("an_unknown_key", Fault::UnknownKey, "does not know your key"),
    (
        "another_key",
        Fault::OtherKey,
        "answers, but not with the key in your layout",
    ),
    ("a_missing_key", Fault::NoKeys, "wants a key, and your layout has none"),
];

pub(crate) fn trials() -> Vec<Test> {
    let needs = ["root", "nsenter", "bridges"];
    let mut tests = vec![
        test(&needs, ping_waits_for_a_slow_name_server),
        test(&needs, a_waiting_client_names_the_host_that_it_cannot_reach),
    ];
    for (name, fault, words) in CAUSES {
        tests.push(named(
            format!("unreachable::every_command_reports_{name}"),
            &needs,
            move || assert_reported(fault, words),
        ));
    }
    tests
}

/// Two healthy hosts, of which only beta serves the pool `reports`. Both know the guest ann, but only alpha knows bob.
struct Site {
    dir: TempDir,
    hosts: Vec<Host>,
    _frozen: TcpListener,
}

impl Site {
    fn start() -> Self {
        let holder = namespace();
        inside(holder.pid(), "ip link set lo up");
        let network = File::open(format!("/proc/{}/ns/net", holder.pid())).expect("a namespace");
        move_into_link_name_space(network.as_fd(), Some(LinkNameSpaceType::Network)).expect("root");
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 53)).expect("a free port");
        thread::spawn(move || serve_names(&socket));
        let mut site = Self {
            dir: tempfile::tempdir().expect("a directory"),
            hosts: Vec::new(),
            _frozen: TcpListener::bind(FROZEN).expect("a free port"),
        };
        let hosts = site.entry("alpha", ALPHA, "alpha") + &site.entry("beta", BETA, "beta");
        let ann = format!("  ann: {{key: {}, operator: true}}\n", site.key("ann"));
        let bob = format!("  bob: {{key: {}, operator: true}}\n", site.key("bob"));
        for (name, pool, guests) in [("alpha", "default", ann.clone() + &bob), ("beta", "reports", ann)] {
            let mut host = site.machine(name, &format!("{hosts}access:\n{guests}"));
            host.add_worker(
                site.zhit(&host, name, &["worker", "--pool", pool, "--builtin", "hello"])
                    .start(),
            );
            host.wait_for_slots(1);
            site.hosts.push(host);
        }
        wait_until_connected(&site.hosts);
        site.zhit(
            &site.hosts[0],
            "alpha",
            &["client", "--pool", "reports", "--wait", NEVER, "x"],
        )
        .run()
        .code(0);
        site
    }

    /// The public key of this owner, which is created on first use.
    fn key(&self, owner: &str) -> String {
        let file = self.dir.path().join(owner);
        let flags: &[&str] = if file.exists() {
            &["keygen", "-y", "--key"]
        } else {
            &["keygen", "--out"]
        };
        let made = Start::new(env!("CARGO_BIN_EXE_zhit"), flags).arg(file).run().code(0);
        made.text().trim_end().to_owned()
    }

    fn entry(&self, host: &str, address: &str, key_owner: &str) -> String {
        format!("  {host}: {{address: '{address}', key: {}}}\n", self.key(key_owner))
    }

    fn machine(&self, name: &str, hosts: &str) -> Host {
        let layout = self.dir.path().join(format!("{name}.yaml"));
        fs::write(&layout, format!("cluster: default\nhosts:\n{hosts}")).expect("a layout");
        Host::of_cluster(name, &layout, None)
    }

    /// Prepares a command. This rewrites the machine's `resolv.conf`, so prepare all its commands before starting one.
    fn zhit(&self, machine: &Host, key_owner: &str, words: &[&str]) -> Start {
        let resolver = "nameserver 127.0.0.1\nsearch .\noptions timeout:30\n";
        with_file(machine, "/etc/resolv.conf", resolver, words).env("ZHIT_KEY", self.dir.path().join(key_owner))
    }

    fn stop(self) {
        self.hosts.into_iter().for_each(Host::stop);
    }
}

/// Answers each query as its name says, until the test's process exits.
fn serve_names(socket: &UdpSocket) {
    let mut query = [0; 1500];
    while let Ok((length, client)) = socket.recv_from(&mut query) {
        let mut packet = Packet::parse(&query[..length]).expect("a query").into_reply();
        packet.set_flags(PacketFlag::RECURSION_AVAILABLE);
        let question = packet.questions.first().expect("a question").clone();
        let mut delay = Duration::ZERO;
        match question.qname.to_string().as_str() {
            "mute.test" => continue,
            "failing.test" => *packet.rcode_mut() = RCODE::ServerFailure,
            "slow.test" => {
                delay = SLOW_LOOKUP;
                if question.qtype == QTYPE::TYPE(TYPE::A) {
                    let address = RData::A(A::from(Ipv4Addr::LOCALHOST));
                    packet
                        .answers
                        .push(ResourceRecord::new(question.qname, CLASS::IN, 0, address));
                }
            }
            _ => *packet.rcode_mut() = RCODE::NameError,
        }
        let answer = packet.build_bytes_vec().expect("an answer");
        let socket = socket.try_clone().expect("a descriptor");
        thread::spawn(move || {
            Poll::new().wait(Some(delay)).expect("a delay");
            socket.send_to(&answer, client).expect("a client");
        });
    }
}

fn assert_reported(fault: Fault, words: &str) {
    let site = Site::start();
    let mut alpha = site.entry("alpha", ALPHA, "alpha");
    let (beta, user) = match fault {
        Fault::Address(address) => (site.entry("beta", address, "beta"), "ann"),
        Fault::UnknownKey => (site.entry("beta", BETA, "beta"), "bob"),
        Fault::OtherKey => (site.entry("beta", BETA, "other"), "ann"),
        Fault::NoKeys => {
            alpha.clear();
            (format!("  beta: {{address: '{BETA}'}}\ninsecure: true\n"), "ann")
        }
    };
    let is_refusal = !matches!(fault, Fault::Address(_));
    // Alpha refers the first machine to beta. The others know only beta, and the last asks through a broker of its own.
    let referred = site.machine("referred", &(alpha + &beta));
    let alone = site.machine("alone", &beta);
    let relayed = site.machine("relayed", &beta);
    let socket = referred.room().join("socket");
    let [client, mut listener, ping, broadcast, mut broker] = [
        site.zhit(&referred, user, &["client", "--pool", "reports", "--wait", "5s", "x"]),
        site.zhit(&referred, user, &["listen", "--pool", "reports", "--wait", "5s"])
            .arg(&socket),
        site.zhit(&alone, user, &["ping"]),
        site.zhit(&alone, user, &["broadcast", "--all", "x"]),
        site.zhit(&relayed, user, &["broker"]),
    ]
    .map(Start::start);

    listener.wait_for_stderr("is a Hit");
    let Reply::Over(over) = Client::connect(&socket).ask(b"x") else {
        panic!("the caller was served")
    };
    assert_blames_beta(&over.text, words);
    assert_eq!(
        over.code,
        if matches!(fault, Fault::NoKeys) { 4 } else { 5 },
        "{over:?}"
    );
    let client = client.wait();
    // A refusal gives code 7 only if the wait ends in alpha's queue, rather than during another attempt to reach beta.
    assert!(client.code == 5 || (is_refusal && client.code == 7), "{client:?}");
    assert_blames_beta(&client.stderr, words);
    let code = if is_refusal { 7 } else { 4 };
    assert_blames_beta(&broadcast.wait().code(code).stderr, words);
    let table = ping.wait().code(code).text();
    assert_blames_beta(&table, words);
    assert_eq!(table.contains("no answer"), !is_refusal, "{table}");

    broker.wait_for_stderr("serves (pid");
    for command in [
        &["ping", "--wait", NEVER, "beta"][..],
        &["broadcast", "--all", "--to", "beta", "x"],
    ] {
        // These commands look up no name, because their broker answers.
        let report = eventually("the broker's diagnosis", || {
            let ended = relayed
                .zhit(command)
                .env("ZHIT_KEY", site.dir.path().join(user))
                .run()
                .code(3);
            ended.stderr.contains(words).then_some(ended.stderr)
        });
        assert_blames_beta(&report, words);
    }
    listener.end_by(Signal::TERM).code(0);
    broker.end_by(Signal::TERM).code(0);
    site.stop();
}

/// Asserts that a line names beta and this cause, and that no other cause appears.
#[track_caller]
fn assert_blames_beta(text: &str, words: &str) {
    assert!(
        text.lines().any(|line| line.contains("beta") && line.contains(words)),
        "no {words:?} in: {text}"
    );
    for (_, _, other) in CAUSES {
        assert!(other == words || !text.contains(other), "{other:?} in: {text}");
    }
}

fn ping_waits_for_a_slow_name_server() {
    let site = Site::start();
    // The first host that ping tries turns out to be down.
    let hosts = site.entry("alpha", "slow.test:7499", "alpha") + &site.entry("beta", "slow.test:7412", "beta");
    let desk = site.machine("desk", &hosts);
    site.zhit(&desk, "ann", &["ping", "--wait", NEVER]).run().code(0);
    site.stop();
}

fn a_waiting_client_names_the_host_that_it_cannot_reach() {
    let site = Site::start();
    let hosts = site.entry("alpha", ALPHA, "alpha") + &site.entry("beta", "127.0.0.1:7499", "beta");
    let desk = site.machine("desk", &hosts);
    let mut client = site
        .zhit(&desk, "ann", &["client", "--pool", "reports", "--wait", NEVER, "x"])
        .start();
    client.wait_for_stderr(" after 10s; cannot reach beta: no connection\n");
    client.end_by(Signal::TERM).died_by(Signal::TERM);
    site.stop();
}
