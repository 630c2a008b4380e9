//! Up to five hosts, each in its own network namespace. A bridge connects them, so the tests can cut single links.

use std::cell::Cell;
use std::fs;
use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use harness::Test;
use rustix::process::{Pid, Signal, kill_process};
use support::cluster::broker_log;
use support::host::{Host, Process, Start, eventually};
use tempfile::TempDir;
use xxhash_rust::xxh3::xxh3_64;
use zhit_core::protocol::WorkerId;

use crate::test;

const NAMES: [&str; 5] = ["alpha", "beta", "gamma", "delta", "epsilon"];
const WORKERS: usize = 20;
const PATIENCE: Duration = Duration::from_secs(3);

pub(crate) fn trials() -> Vec<Test> {
    let needs = ["root", "nsenter", "bridges"];
    vec![
        test(&needs, a_broadcast_names_the_result_of_each_of_a_hundred_workers).alone(),
        test(
            &["root", "nsenter", "bridges", "iptables"],
            a_transfer_continues_through_the_broker_when_a_firewall_blocks_the_slots_port,
        ),
        test(&needs, a_transfer_resumes_when_the_only_link_comes_back),
        test(
            &["root", "nsenter", "bridges", "tc"],
            ctrl_c_ends_a_request_on_a_slow_link,
        ),
        test(&needs, a_hit_is_lost_when_its_link_is_cut_for_good),
        test(&needs, a_host_finds_its_own_name_even_if_it_can_bind_every_address),
        test(
            &needs,
            a_host_is_reachable_by_a_name_that_it_resolves_to_loopback_itself,
        ),
        test(&needs, without_keys_a_host_requires_a_numeric_address),
        test(&["root"], a_client_explains_how_to_reach_a_worker_with_a_private_tmp),
        test(&needs, a_worker_is_found_after_the_machine_was_renamed),
        test(&needs, the_health_check_follows_a_change_of_hostname),
        test(
            &needs,
            processes_agree_which_host_they_are_when_its_address_comes_and_goes,
        ),
        test(&needs, a_client_says_that_only_large_packets_get_lost),
    ]
}

/// Hosts, and the bridge between them.
pub(crate) struct Network {
    pub(crate) hosts: Vec<Host>,
    /// A process in the namespace of the bridge.
    pub(crate) switch: Process,
    /// A process in the namespace of each host.
    pub(crate) holders: Vec<Process>,
    /// Contains the layout, and is removed on drop.
    dir: TempDir,
}

/// Starts a process in a new network namespace.
pub(crate) fn namespace() -> Process {
    let own = fs::read_link("/proc/self/ns/net").expect("a namespace");
    let holder = Start::new("unshare", &["-n", "sleep", "600"]).start();
    let its = format!("/proc/{}/ns/net", holder.pid());
    eventually("a namespace", || fs::read_link(&its).ok().filter(|its| *its != own));
    holder
}

/// Runs a command in the network namespace of process `pid`.
#[track_caller]
pub(crate) fn inside(pid: u32, command: &str) {
    let pid = pid.to_string();
    let words: Vec<&str> = ["-t", &pid, "-n", "--"].into_iter().chain(command.split(' ')).collect();
    Start::new("nsenter", &words).run().code(0);
}

impl Network {
    /// Creates hosts with these names. `keys` is appended to each host's entry in the layout.
    pub(crate) fn new(names: &[&str], keys: &str) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let layout = dir.path().join("layout.yaml");
        let hosts: Vec<String> = (1..)
            .zip(names)
            .map(|(n, name)| format!("  {name}: {{address: \"10.77.0.{n}:7420\"{keys}}}\n"))
            .collect();
        let text = format!(
            "cluster: default\ninsecure: true\nhosts:\n{}timing: {{interval: 500ms, patience: {}s}}\n",
            hosts.concat(),
            PATIENCE.as_secs()
        );
        fs::write(&layout, text).expect("a layout");
        let switch = namespace();
        inside(switch.pid(), "ip link add br0 type bridge");
        inside(switch.pid(), "ip link set br0 up");
        let holders: Vec<Process> = names.iter().map(|_| namespace()).collect();
        for (number, holder) in (1..).zip(&holders) {
            let pid = holder.pid();
            inside(
                switch.pid(),
                &format!("ip link add v{number} type veth peer name eth0 netns {pid}"),
            );
            inside(switch.pid(), &format!("ip link set v{number} master br0 up"));
            inside(pid, &format!("ip addr add 10.77.0.{number}/24 dev eth0"));
            inside(pid, "ip link set eth0 up");
            inside(pid, "ip link set lo up");
        }
        let all = names.iter().zip(&holders);
        Self {
            hosts: all
                .map(|(name, holder)| Host::of_cluster(name, &layout, Some(holder.pid())))
                .collect(),
            switch,
            holders,
            dir,
        }
    }

    /// The layout of all hosts.
    pub(crate) fn layout(&self) -> PathBuf {
        self.dir.path().join("layout.yaml")
    }

    /// Cuts the link of a host.
    pub(crate) fn cut(&self, host: usize) {
        inside(self.switch.pid(), &format!("ip link set v{} down", host + 1));
    }

    /// Restores the link of a host.
    fn join(&self, host: usize) {
        inside(self.switch.pid(), &format!("ip link set v{} up", host + 1));
    }
}

fn serve(hosts: &mut [Host], script: &str) {
    for host in hosts.iter_mut() {
        for _ in 0..WORKERS {
            host.start_worker(&["--grace", "0s", "--on-broadcast", script]);
        }
    }
    for host in hosts.iter() {
        host.wait_for_slots(WORKERS as u32);
    }
    wait_until_connected(hosts);
}

fn wait_until_connected(hosts: &[Host]) {
    for host in hosts {
        eventually("all hosts to meet", || {
            (broker_log(host).matches(" is reachable (term ").count() >= hosts.len() - 1).then_some(())
        });
    }
}

/// Returns the pid of the worker with this number.
fn worker(host: &Host, number: u32) -> Pid {
    let pid = Cell::new(0);
    host.wait_for("the worker", |pong| {
        let worker = pong.workers.iter().find(|worker| worker.worker == WorkerId(number));
        pid.set(worker.map_or(0, |worker| worker.pid));
        pid.get() != 0
    });
    i32::try_from(pid.get())
        .ok()
        .and_then(Pid::from_raw)
        .expect("a process id")
}

/// During one broadcast, workers answer, fail, hang, die, leave or lose their network. The command must report each
/// outcome with its evidence, the counts must add up, and the command must exit once its patience runs out (rules B1,
/// B3 to B5).
fn a_broadcast_names_the_result_of_each_of_a_hundred_workers() {
    let mut network = Network::new(&NAMES, "");
    let script = "[ $(cat) = x ] || { echo well; exit 0; }
        echo $$ > $ROOM/$ZHIT_WORKER; case $ZHIT_HOST/$ZHIT_WORKER in
        alpha/w2) echo no disk >&2; exit 3;;
        beta/w3|gamma/w4|epsilon/*) exec sleep 1000;;
        *) echo fine;;
    esac";
    serve(&mut network.hosts, script);
    let ask = |host: &Host, text: &str| host.zhit(&["broadcast", text]);
    ask(&network.hosts[2], "well?")
        .run()
        .code(0)
        .says("expected 100 = 100 ok in ");

    kill_process(worker(&network.hosts[0], 1), Signal::STOP).expect("the worker runs");
    let command = ask(&network.hosts[3], "x").start();
    for (host, file) in [(1, "w3"), (2, "w4")] {
        network.hosts[host].wait_for_file(file);
    }
    for number in 1..=WORKERS {
        network.hosts[4].wait_for_file(&format!("w{number}"));
    }
    network.cut(4);
    let late = network.hosts[0].zhit(&["worker", "--on-broadcast", "cat"]).start();
    network.hosts[0].wait_for("the late worker", |pong| pong.workers.len() == WORKERS + 1);
    kill_process(worker(&network.hosts[1], 3), Signal::KILL).expect("the worker runs");
    kill_process(worker(&network.hosts[2], 4), Signal::TERM).expect("the worker runs");
    let ended = command.wait().code(3).within(PATIENCE * 2);
    let ended = ended
        .says("expected 100 = 76 ok + 1 failed + 1 hung + 1 dead + 1 left + 20 unreachable in ")
        .says("alpha/w1 hung: its loop has stopped for ")
        .says("alpha/w2 failed: exit 3: no disk\n")
        .says("beta/w3 dead: its process died ")
        .says("gamma/w4 left: it exited ")
        .says("epsilon/w20 unreachable: ")
        .says("joined too late to be asked: alpha/w21;");
    assert_eq!(ended.stderr.matches(" unreachable: ").count(), WORKERS);
    assert_eq!(ended.text().lines().filter(|line| line.ends_with(": fine")).count(), 76);
    late.end_by(Signal::TERM).code(0);
}

const THREE: [&str; 3] = ["alpha", "beta", "gamma"];

/// The ports on which slots listen for clients from other hosts.
const PORTS: &str = ", direct_ports: 7430-7449";

/// Many times larger than the flow-control window.
const BODY_BYTES: usize = 256 * 1024 * 1024;

/// How much of the body must have been echoed before a test injects its fault.
const SOME_BYTES: usize = 8 * 1024 * 1024;

/// Creates three hosts and opens a Hit that occupies alpha's only slot, so that alpha's clients go to the other hosts.
fn network_with_full_alpha() -> (Network, String) {
    let mut network = Network::new(&THREE, PORTS);
    for host in &mut network.hosts {
        host.start_worker(&["--grace", "0s", "--builtin", "echo"]);
    }
    network.hosts.iter().for_each(|host| host.wait_for_slots(1));
    wait_until_connected(&network.hosts);
    let opened = network.hosts[0].client(&["--open"]).run().code(0).text();
    let key = opened.trim_end().to_owned();
    assert!(key.starts_with("alpha/"), "the client's own host first: {key}");
    (network, key)
}

/// Sends a large body from alpha to another host, and waits until part of it has been echoed. Returns the client, the
/// body's digest and the other host's index.
fn send_large_body(network: &Network, flags: &[&str]) -> (Process, u64, usize) {
    let body = large_body();
    let digest = xxh3_64(&body);
    let mut client = network.hosts[0].client(flags).stdin(body).digest_stdout().start();
    client.wait_for_stdout(SOME_BYTES);
    let busy = |host: &Host| {
        let pong = host.pong_now();
        pong.is_some_and(|pong| pong.workers.iter().any(|worker| worker.busy == 1))
    };
    let at = eventually("the host that serves the client", || {
        (1..3).find(|at| busy(&network.hosts[*at]))
    });
    assert!(client.is_running(), "the client must still send the body");
    (client, digest, at)
}

/// Returns a body whose digest changes if chunks are lost, repeated or swapped.
///
/// Computing every byte would take ten seconds in a debug build, so this repeats a pattern. The pattern's length is a
/// prime larger than the number of chunks, so no two chunks start at the same offset in it.
fn large_body() -> Vec<u8> {
    const PATTERN_BYTES: usize = 1_000_003;
    let pattern: Vec<u8> = (0..u64::MAX)
        .flat_map(|word| word.wrapping_mul(0x9E37_79B9_7F4A_7C15).to_le_bytes())
        .take(PATTERN_BYTES)
        .collect();
    let mut body = pattern.repeat(BODY_BYTES.div_ceil(PATTERN_BYTES));
    body.truncate(BODY_BYTES);
    body
}

/// Waits until the whole body has come back unchanged.
fn assert_body_returns(mut client: Process, digest: u64) {
    client.wait_for_stdout(BODY_BYTES);
    assert_eq!(client.digest(), digest);
    client.wait().code(0);
}

/// The number of bytes that have arrived at [`PORTS`].
fn received_bytes(holder: u32) -> u64 {
    let pid = holder.to_string();
    let words = ["-t", &pid, "-n", "--", "iptables", "-L", "INPUT", "-v", "-x", "-n"];
    let rules = Start::new("nsenter", &words).run().code(0).text();
    let line = rules.lines().find(|line| line.contains("dpts:7430:7449"));
    let bytes = line.and_then(|line| line.split_whitespace().nth(1)?.parse().ok());
    bytes.expect("a counter")
}

fn a_transfer_continues_through_the_broker_when_a_firewall_blocks_the_slots_port() {
    let (network, key) = network_with_full_alpha();
    for holder in &network.holders {
        // A rule without a target just counts the traffic.
        inside(holder.pid(), "iptables -A INPUT -p tcp --dport 7430:7449");
    }
    let (client, digest, at) = send_large_body(&network, &[]);
    let holder = network.holders[at].pid();
    eventually("a part of the body at the port of the slot", || {
        (received_bytes(holder) > SOME_BYTES as u64).then_some(())
    });
    inside(holder, "iptables -I INPUT -p tcp --dport 7430:7449 -j DROP");
    assert_body_returns(client, digest);
    network.hosts[at].wait_for_slots(1);
    network.hosts[0].client(&["--close", &key]).run().code(0);
}

fn a_transfer_resumes_when_the_only_link_comes_back() {
    let (network, _) = network_with_full_alpha();
    let (client, digest, at) = send_large_body(&network, &[]);
    network.cut(0);
    // The other host's broker also notices the outage.
    eventually("a log line about alpha", || {
        broker_log(&network.hosts[at])
            .contains("host alpha is unreachable")
            .then_some(())
    });
    network.join(0);
    assert_body_returns(client, digest);
    network.hosts[at].wait_for_slots(1);
}

/// The client's final message must overtake the data in transit. Otherwise the slot would stay busy until the ttl
/// expires.
fn ctrl_c_ends_a_request_on_a_slow_link() {
    let mut network = Network::new(&["alpha", "beta"], "");
    network.hosts[1].start_worker(&["--pool", "far", "--builtin", "echo"]);
    network.hosts[1].wait_for_slots(1);
    wait_until_connected(&network.hosts[1..]);
    for holder in &network.holders {
        inside(
            holder.pid(),
            "tc qdisc add dev eth0 root tbf rate 1600kbit burst 16kb limit 300000",
        );
    }
    for route in ["auto", "broker"] {
        let flags = ["--pool", "far", "--ttl", "60s", "--route", route];
        let mut client = network.hosts[0].client(&flags).stdin(vec![7; BODY_BYTES]).start();
        client.wait_for_stdout(400_000);
        client.signal(Signal::INT);
        client.wait().says("interrupted");
        network.hosts[1].wait_for_slots(1);
    }
}

fn a_hit_is_lost_when_its_link_is_cut_for_good() {
    let (network, _) = network_with_full_alpha();
    let ttl = format!("{}s", PATIENCE.as_secs());
    let (client, _, at) = send_large_body(&network, &["--ttl", &ttl]);
    network.cut(0);
    let lost = client.wait().code(6).within(PATIENCE * 2);
    lost.says("the Hit was lost: no broker answered for 3 s; no request was answered; request 1 may have run without a complete answer");
    // The slot ends the Hit by itself (rule A4).
    network.hosts[at].wait_for_slots(1);
}

/// With keepalived, a host can usually bind any address, even another host's.
fn a_host_finds_its_own_name_even_if_it_can_bind_every_address() {
    let network = Network::new(&["alpha", "beta"], "");
    let beta = network.holders[1].pid();
    inside(beta, "sysctl -qw net.ipv4.ip_nonlocal_bind=1");
    // Make the layout's address the interface's secondary address, which outgoing packets do not use.
    inside(beta, "ip addr del 10.77.0.2/24 dev eth0");
    inside(beta, "ip addr add 10.77.0.9/24 dev eth0");
    inside(beta, "ip addr add 10.77.0.2/24 dev eth0");
    let command = network.hosts[1]
        .client(&["--wait", "0s", "x"])
        .env("ZHIT_HOST", "")
        .run();
    command.code(4).says("default/beta/broker.sock");
}

/// Prepares a `zhit` command that sees these entries in `/etc/hosts`.
fn with_names(host: &Host, names: &str, arguments: &[&str]) -> Start {
    with_file(
        host,
        "/etc/hosts",
        &format!("127.0.0.1 localhost\n{names}\n"),
        arguments,
    )
}

/// Prepares a `zhit` command that sees `text` as the contents of the file at `path`.
pub(crate) fn with_file(host: &Host, path: &str, text: &str, arguments: &[&str]) -> Start {
    fs::write(host.room().join("file"), text).expect("a file");
    let script = "mount --bind \"$ROOM/file\" $FILE && exec \"$0\" \"$@\"";
    let words = ["-m", "sh", "-c", script, env!("CARGO_BIN_EXE_zhit")];
    host.run_program("unshare", &[&words, arguments].concat())
        .env("FILE", path)
}

/// Replaces beta's IP address in the layout with a DNS name, and returns the new layout.
fn name_beta(network: &Network) -> String {
    let file = network.layout();
    let layout = fs::read_to_string(&file).expect("the layout");
    let layout = layout.replace("10.77.0.2:7420", "beta.example.com:7420");
    fs::write(&file, &layout).expect("the layout");
    layout
}

/// Debian resolves a machine's own name to 127.0.1.1. On the other host, the same name also resolves to a second
/// address where nothing answers.
fn a_host_is_reachable_by_a_name_that_it_resolves_to_loopback_itself() {
    let network = Network::new(&["alpha", "beta"], "");
    let mut layout = name_beta(&network).replace("insecure: true\n", "");
    for (name, host) in ["alpha", "beta"].iter().zip(&network.hosts) {
        let key = host.zhit(&["keygen"]).run().code(0).text();
        layout = layout.replace(
            &format!("  {name}: {{"),
            &format!("  {name}: {{key: {}, ", key.trim_end()),
        );
    }
    fs::write(network.layout(), layout).expect("the layout");
    let [alpha, beta] = &network.hosts[..] else {
        panic!("two hosts")
    };
    let worker = ["worker", "--pool", "b", "--", "cat"];
    let worker = with_names(beta, "127.0.1.1 beta.example.com beta", &worker).start();
    beta.wait_for_slots(1);
    let names = "10.77.0.99 beta.example.com\n10.77.0.2 beta.example.com";
    let client = with_names(alpha, names, &["client", "--pool", "b", "--wait", "20s", "hi"]);
    client.run().code(0).wrote("hi\n");
    worker.end_by(Signal::TERM).code(0);
}

fn without_keys_a_host_requires_a_numeric_address() {
    let network = Network::new(&["alpha", "beta"], "");
    name_beta(&network);
    let beta = &network.hosts[1];
    let worker = with_names(beta, "127.0.1.1 beta.example.com beta", &["worker"]).start();
    beta.wait_for("the reason", |pong| {
        pong.trouble.starts_with("local only: ") && pong.trouble.contains("put this host's IP address")
    });
    worker.end_by(Signal::TERM).code(0);
}

/// Imitates systemd's `PrivateTmp=yes`.
fn a_client_explains_how_to_reach_a_worker_with_a_private_tmp() {
    let host = Host::new();
    let cluster = format!("private{}", std::process::id());
    // The zhit binary may itself be under /tmp, so open it before the mount hides it.
    let private = "exec 9<\"$0\" && mount -t tmpfs none /tmp && install /dev/fd/9 /tmp/zhit && cd / && \
                   exec /tmp/zhit --cluster \"$1\" worker -- cat 9<&-";
    let words = ["-m", "sh", "-c", private, env!("CARGO_BIN_EXE_zhit"), &cluster];
    let mut worker = host.run_program("unshare", &words).env("ZHIT_RUNTIME_DIR", "").start();
    worker.wait_for_stderr("serves pool default");
    let client = ["--cluster", &cluster, "client", "--wait", "1s", "hi"];
    let ended = host.zhit(&client).env("ZHIT_RUNTIME_DIR", "").run().code(4);
    let ended = ended.says("PrivateTmp=yes");
    let (_, base) = ended.stderr.split_once("ZHIT_RUNTIME_DIR=").expect("a command");
    let base = base.split(' ').next().expect("a directory");
    assert!(base.starts_with("/proc/"), "{base}");
    let told = host.zhit(&client).env("ZHIT_RUNTIME_DIR", base).run();
    told.code(0).wrote("hi\n");
    worker.end_by(Signal::TERM).code(0);
}

fn a_worker_is_found_after_the_machine_was_renamed() {
    let host = Host::new();
    let script = "hostname before; \"$0\" worker -- cat & \"$0\" ping --wait-ready 20s >$ROOM/ping &&
        hostname after && \"$0\" client --wait 20s hi; kill $!; wait";
    let words = ["-u", "sh", "-c", script, env!("CARGO_BIN_EXE_zhit")];
    let ended = host.run_program("unshare", &words).env("ZHIT_HOST", "").run();
    ended.code(0).wrote("hi\n");
    assert!(
        !host.runtime_base().join("default/after").exists(),
        "the client has created a directory"
    );
    host.wait_for_elected_broker_to_exit();
}

/// The machine is renamed after `zhit metrics` has started.
fn the_health_check_follows_a_change_of_hostname() {
    let host = Host::new();
    let script = r#"
        ip link set lo up; hostname before; : >$ROOM/log; "$0" metrics 9420 2>$ROOM/log & server=$!
        until grep -q "serving http" $ROOM/log; do :; done
        hostname after; "$0" worker -- cat & worker=$!
        until exec 3<>/dev/tcp/127.0.0.1/9420; printf 'GET /healthz HTTP/1.0\r\n\r\n' >&3; grep " 200 " <&3; do :; done
        kill $server $worker; wait"#;
    let words = ["-u", "-n", "bash", "-c", script, env!("CARGO_BIN_EXE_zhit")];
    let ended = host.run_program("unshare", &words).env("ZHIT_HOST", "").run();
    ended.code(0).wrote("HTTP/1.1 200 OK\r\n");
    host.wait_for_elected_broker_to_exit();
}

/// The network comes up after the worker and the listener have started, and later goes down for a while. The listener
/// must serve callers throughout.
fn processes_agree_which_host_they_are_when_its_address_comes_and_goes() {
    let network = Network::new(&["alpha", "beta"], "");
    let (alpha, beta) = (&network.hosts[0], &network.hosts[1]);
    let change_address = |verb| {
        let command = format!("ip addr {verb} 10.77.0.2/24 dev eth0");
        inside(network.holders[1].pid(), &command);
    };
    change_address("del");
    let start = |arguments: &[&str]| beta.zhit(arguments).env("ZHIT_HOST", "").start();
    let mut worker = start(&["worker", "--pool", "b", "--", "cat"]);
    worker.wait_for_stderr("serves pool b");
    let socket = beta.room().join("pages");
    let path = socket.to_str().expect("a path in UTF-8");
    let mut listener = start(&["listen", path, "--pool", "b", "--wait", "5s"]);
    listener.wait_for_stderr("each connection is a Hit");
    let client = ["client", "--pool", "b", "--wait", "5s", "hi"];
    let check_service = |when| {
        assert_eq!(caller(&socket), "hi", "{when}");
        let ended = beta.zhit(&client).env("ZHIT_HOST", "").run();
        assert_eq!(ended.text(), "hi\n", "{when}");
    };
    check_service("without an address");
    for _ in 0..2 {
        change_address("add");
        check_service("when the address has come");
        eventually("the other host reaches the worker", || {
            check_service("while the worker joins its cluster");
            (alpha.zhit(&client).run().text() == "hi\n").then_some(())
        });
        check_service("with an address");
        change_address("del");
        check_service("without the address again");
    }
    listener.end_by(Signal::TERM).code(0);
    worker.end_by(Signal::TERM).code(0);
}

/// Sends a request to a listener, and returns the reply.
fn caller(socket: &Path) -> String {
    let mut stream = UnixStream::connect(socket).expect("a listener");
    stream.write_all(b"E\0\0\0\x02hi").expect("a request");
    let mut reply = String::new();
    let mut frame = [0; 5];
    while frame[0] != b'E' {
        stream.read_exact(&mut frame).expect("a frame");
        let length = u32::from_be_bytes([frame[1], frame[2], frame[3], frame[4]]);
        let mut body = vec![0; length as usize];
        stream.read_exact(&mut body).expect("the rest of the frame");
        reply.push_str(&String::from_utf8_lossy(&body));
        if frame[0] == b'X' {
            break;
        }
    }
    reply
}

/// A bridge silently drops packets that are too large for the next link.
fn a_client_says_that_only_large_packets_get_lost() {
    let mut network = Network::new(&["alpha", "beta"], "");
    inside(network.switch.pid(), "ip link set v2 mtu 1280");
    // Otherwise the kernel would pass many packets along as one large one, which bypasses the MTU check.
    inside(network.holders[0].pid(), "ip link set eth0 gso_max_segs 1");
    for (host, pool) in network.hosts.iter_mut().zip(["a", "b"]) {
        host.start_worker(&["--pool", pool, "--", "wc", "-c"]);
    }
    network.hosts.iter().for_each(|host| host.wait_for_slots(1));
    wait_until_connected(&network.hosts);
    network.hosts[0]
        .client(&["--pool", "b", "hi"])
        .run()
        .code(0)
        .wrote("2\n");
    let client = network.hosts[0].client(&["--pool", "b"]);
    let mut client = client.stdin(vec![b'x'; 100_000]).start();
    client.wait_for_stderr("large packets to beta get lost on the way, and small ones arrive");
}
