//! Hosts join and leave the cluster as a name server's records change, without any change to the layout.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::{Ipv4Addr, UdpSocket};
use std::os::fd::AsFd as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use harness::Test;
use rustix::process::Signal;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use simple_dns::rdata::{A, RData, SRV};
use simple_dns::{CLASS, Name, Packet, QTYPE, RCODE, ResourceRecord, TYPE};
use support::cluster::broker_log;
use support::host::{Host, Process, Start, eventually};
use support::site::{Client, text};

use crate::namespaces::{Network, inside, with_file};
use crate::test;

const NAMES: [&str; 3] = ["shop-0", "shop-1", "shop-2"];

/// The address of the name server.
const SERVER: &str = "10.77.0.53";

pub(crate) fn trials() -> Vec<Test> {
    let needs = ["root", "nsenter", "bridges"];
    vec![
        test(&needs, hosts_join_and_leave_as_the_name_server_lists_them),
        test(
            &needs,
            waiting_clients_find_a_host_that_is_listed_later_under_its_full_hostname,
        ),
    ]
}

/// The hosts that the name server lists, by name.
type Zone = BTreeMap<&'static str, Ipv4Addr>;

struct NameServer {
    /// While this is `None`, the server answers every query with an error.
    zone: Arc<Mutex<Option<Zone>>>,
    is_over: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl NameServer {
    /// Starts the server in the network namespace of process `pid`.
    fn start(pid: u32) -> Self {
        let (zone, is_over) = (Arc::new(Mutex::new(None)), Arc::new(AtomicBool::new(false)));
        let (answers, stop) = (Arc::clone(&zone), Arc::clone(&is_over));
        let thread = thread::spawn(move || {
            let namespace = File::open(format!("/proc/{pid}/ns/net")).expect("a namespace");
            move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network)).expect("root");
            let socket = UdpSocket::bind((SERVER, 53)).expect("a free port");
            socket
                .set_read_timeout(Some(Duration::from_millis(200)))
                .expect("a socket");
            let mut question = [0; 1500];
            while !stop.load(Ordering::Acquire) {
                if let Ok((length, client)) = socket.recv_from(&mut question) {
                    let answer = answer(&question[..length], answers.lock().expect("a zone").as_ref());
                    socket.send_to(&answer, client).expect("a client");
                }
            }
        });
        Self {
            zone,
            is_over,
            thread: Some(thread),
        }
    }

    /// Lists only these hosts from now on.
    fn list(&self, numbers: &[u8]) {
        let host = |number: &u8| (NAMES[usize::from(*number)], Ipv4Addr::new(10, 77, 0, number + 1));
        *self.zone.lock().expect("a zone") = Some(numbers.iter().map(host).collect());
    }

    fn fail(&self) {
        *self.zone.lock().expect("a zone") = None;
    }
}

impl Drop for NameServer {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Release);
        let ended = self.thread.take().map(JoinHandle::join);
        assert!(thread::panicking() || matches!(ended, Some(Ok(()))));
    }
}

fn answer(question: &[u8], zone: Option<&Zone>) -> Vec<u8> {
    let mut packet = Packet::parse(question).expect("a question").into_reply();
    let (asked, kind) = {
        let question = packet.questions.first().expect("a question");
        (question.qname.to_string(), question.qtype)
    };
    let Some(hosts) = zone else {
        *packet.rcode_mut() = RCODE::ServerFailure;
        return packet.build_bytes_vec().expect("an answer");
    };
    let mut add = |data| {
        let name = Name::new(&asked).expect("a name").into_owned();
        packet.answers.push(ResourceRecord::new(name, CLASS::IN, 0, data));
    };
    for (host, address) in hosts {
        let target = format!("{host}.shop.test");
        if asked == "_zhit._tcp.shop.test" && kind == QTYPE::TYPE(TYPE::SRV) {
            let target = Name::new(&target).expect("a name").into_owned();
            let (priority, weight, port) = (0, 0, 7420);
            add(RData::SRV(SRV {
                priority,
                weight,
                port,
                target,
            }));
        } else if asked == target && kind == QTYPE::TYPE(TYPE::A) {
            add(RData::A(A::from(*address)));
        }
    }
    packet.build_bytes_vec().expect("an answer")
}

/// Prepares a `zhit` command that resolves names through the test's name server.
fn zhit(host: &Host, arguments: &[&str]) -> Start {
    let text = format!("nameserver {SERVER}\nsearch test\n");
    with_file(host, "/etc/resolv.conf", &text, arguments)
}

/// Starts a name server, and writes a layout that looks up its hosts there. Also returns the path of the key that all
/// hosts share.
fn list_by_name_server(network: &Network) -> (NameServer, String) {
    inside(network.switch.pid(), &format!("ip addr add {SERVER}/24 dev br0"));
    let (server, layout) = (NameServer::start(network.switch.pid()), network.layout());
    let key = layout.with_file_name("key");
    let key = key.to_str().expect("a path");
    let public = network.hosts[0].zhit(&["keygen", "--out", key]).run().code(0).text();
    let text = format!(
        "cluster: default\nhosts: {{shop: {{srv: _zhit._tcp.shop, direct_ports: 7430-7449, key: {}}}}}\n\
         timing: {{interval: 250ms, patience: 3s}}\n",
        public.trim_end()
    );
    fs::write(&layout, text).expect("a layout");
    (server, key.to_owned())
}

/// All processes start before the name server lists any host, as they do after `kubectl apply`.
fn waiting_clients_find_a_host_that_is_listed_later_under_its_full_hostname() {
    let network = Network::new(&NAMES[..2], "");
    let (server, key) = list_by_name_server(&network);
    server.list(&[]);
    let (web, pod) = (&network.hosts[0], &network.hosts[1]);
    let script = format!(
        "hostname shop-1.shop.test && printf 'nameserver {SERVER}\\nsearch test\\n' > $ROOM/file &&
        mount --bind $ROOM/file /etc/resolv.conf && exec zhit worker --builtin echo"
    );
    let worker = pod.run_program("unshare", &["-mu", "sh", "-c", &script]);
    let mut worker = worker.env("ZHIT_HOST", "").env("ZHIT_KEY", &key).start();
    worker.wait_for_stderr("slot");
    let socket = web.room().join("pages.sock");
    let words = ["listen", socket.to_str().expect("a path"), "--wait", "60s"];
    let mut listener = zhit(web, &words).env("ZHIT_KEY", &key).start();
    listener.wait_for_stderr("is a Hit");
    let client = zhit(web, &["client", "--wait", "60s", "hi"]);
    let client = client.env("ZHIT_KEY", &key).start();
    let mut caller = Client::connect(&socket);
    caller.send(b"first");
    server.list(&[1]);
    assert_eq!(text(caller.reply()), "first");
    drop(caller);
    client.wait().code(0).wrote("hi\n");
    listener.end_by(Signal::TERM).code(0);
    worker.end_by(Signal::TERM).code(0);
}

fn hosts_join_and_leave_as_the_name_server_lists_them() {
    let network = Network::new(&NAMES, "");
    let (server, key) = list_by_name_server(&network);
    let zhit = |host: usize, arguments: &[&str]| zhit(&network.hosts[host], arguments).env("ZHIT_KEY", &key);
    let ask = |pool: usize| {
        zhit(0, &["client", "--pool", NAMES[pool], "--wait", "20s", "hi"])
            .run()
            .code(0)
            .wrote("hi\n")
    };
    let ping = |hosts: &[&str]| {
        eventually("the table of hosts", || {
            let table = zhit(0, &["ping"]).run().text();
            let listed = |name: &&&str| {
                table
                    .lines()
                    .any(|line| line.starts_with(**name) && line.ends_with(" ok"))
            };
            let all = NAMES.iter().skip(1).filter(listed).copied();
            (all.collect::<Vec<_>>() == hosts && !table.contains("not reached")).then_some(())
        });
    };

    // All workers start before the name server lists a host.
    server.fail();
    let start = |host: usize| zhit(host, &["worker", "--pool", NAMES[host], "--", "cat"]).start();
    let workers: Vec<Process> = (0..NAMES.len()).map(start).collect();
    network.hosts.iter().for_each(|host| host.wait_for_slots(1));
    let logged = |text: &str| broker_log(&network.hosts[0]).matches(text).count();
    let failure = "cannot find the hosts of shop: ";
    eventually("a warning about the lookup", || (logged(failure) > 0).then_some(()));
    server.list(&[0, 1]);
    ask(1);
    eventually("a line about the recovery", || {
        (logged("found the hosts of shop: ") == 1).then_some(())
    });
    assert_eq!(logged(failure), 1);
    let opened = zhit(0, &["client", "--pool", NAMES[1], "--open"]).run().code(0).text();
    let holder = network.holders[1].pid().to_string();
    let sockets = Start::new("nsenter", &["-t", &holder, "-n", "--", "ss", "-Htln"]);
    let sockets = sockets.run().code(0).text();
    let is_direct = |port: u16| sockets.contains(&format!(":{port} "));
    assert!(
        (7430..7450).any(is_direct),
        "no slot listens for other hosts: {sockets}"
    );
    zhit(0, &["client", "--close", opened.trim_end()]).run().code(0);
    server.list(&[0, 1, 2]);
    ask(2);
    ping(&["shop-1", "shop-2"]);

    // A host that still responds stays in the cluster, whatever the name server says.
    let ask_all = || {
        zhit(0, &["broadcast", "--all", "stats"])
            .run()
            .code(0)
            .says("expected 3 = 3 ok in ")
    };
    server.fail();
    ask_all();
    server.list(&[]);
    ask_all();
    server.list(&[0, 1]);
    ask_all();
    network.cut(2);
    eventually("the end of shop-2", || {
        broker_log(&network.hosts[0])
            .contains("1 host left: shop-2")
            .then_some(())
    });
    ping(&["shop-1"]);
    for worker in workers {
        worker.end_by(Signal::TERM).code(0);
    }
}
