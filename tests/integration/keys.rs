//! Clusters with keys: what hosts and guests may do, and the errors when access is denied.

use std::collections::BTreeSet;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use support::cluster::Cluster;
use support::host::{AMPLE, Host, NEVER, assert_sleeping, eventually, peak_kib};
use support::samples::{Sample, samples};
use zhit::net::keys::{self, KeyPair};
use zhit::net::{Context, Dealer, Received, Remote, Sent};
use zhit::os::raise_descriptor_limit;
use zhit_core::permissions::AccessRole;
use zhit_core::protocol::Message;
use zhit_core::protocol::mesh::{Greeting, Relay};
use zhit_core::protocol::message::{Disconnect, Ping};

const SECOND: Duration = Duration::from_secs(1);

/// Two hosts with keys, alpha and beta.
struct KeyedCluster {
    cluster: Cluster,
}

impl KeyedCluster {
    /// Creates the hosts, but starts no processes.
    fn new() -> Self {
        let cluster = Cluster::with_keys(&["alpha", "beta"]);
        Self { cluster }
    }

    /// Like `new`, but with a short silence limit, for tests that wait for it to expire.
    fn with_short_silence() -> Self {
        let cluster = Self::new().cluster.with_short_silence();
        Self { cluster }
    }

    /// Creates a machine outside the cluster, and returns it with its public key.
    fn guest(&self, name: &str) -> (Host, String) {
        let host = Host::of_cluster(name, &self.cluster.layout, None);
        let key = host.zhit(&["keygen"]).run().code(0).text();
        (host, key.trim_end().to_owned())
    }

    /// Looks up a host's address and keys in the layout.
    fn remote(&self, host: &str) -> Remote {
        let text = fs::read_to_string(&self.cluster.layout).expect("the layout");
        let layout = zhit::layout::parse("layout", &text, None).expect("a layout");
        layout.remotes()[host].clone()
    }

    fn change(&self, change: impl FnOnce(String) -> String) {
        let layout = fs::read_to_string(&self.cluster.layout).expect("the layout");
        let new = self.cluster.layout.with_extension("new");
        fs::write(&new, change(layout)).expect("a layout");
        // Replace the layout atomically, because a process may be reading it.
        fs::rename(new, &self.cluster.layout).expect("a layout");
    }

    /// Starts the pool `own` on alpha, and `render` and `cad` with two slots each on beta. Waits until the brokers are
    /// connected.
    fn serve(&mut self) {
        self.cluster.hosts[0].start_worker(&["--pool", "own", "--builtin", "hello"]);
        for pool in ["render", "cad"] {
            let worker = ["--pool", pool, "--slots", "2", "--builtin", "whoami"];
            self.cluster.hosts[1].start_worker(&worker);
        }
        self.cluster.hosts[1].wait_for_slots(4);
        self.cluster.wait_until_connected();
    }
}

/// The path of a machine's secret key file.
fn key_of(host: &Host) -> PathBuf {
    host.runtime_base().with_file_name("zhit").join("key")
}

#[test(wide("real time"))]
fn guests_may_do_what_the_layout_allows_and_unknown_keys_are_refused() {
    let cluster = KeyedCluster::new().cluster.with_default_timing();
    let mut site = KeyedCluster { cluster };
    let [(web, web_key), (ann, ann_key), (eve, _)] = ["web", "ann", "eve"].map(|name| site.guest(name));
    site.change(|layout| {
        let web = format!("  web: {{key: {web_key}, pools: [render], hits: 1}}\n");
        format!("{layout}access:\n{web}  ann: {{key: {ann_key}, operator: true}}\n")
    });
    site.serve();
    let alpha = &site.cluster.hosts[0];
    let render = ["--pool", "render", "--wait", "5s", "x"];
    assert!(alpha.client(&render).run().code(0).text().starts_with("beta/"));
    assert!(web.client(&render).run().code(0).text().starts_with("beta/"));
    let cad = ["--pool", "cad", "--wait", AMPLE, "x"];
    web.client(&cad).run().code(7).says("your key may not use pool cad");
    assert!(ann.client(&cad).run().code(0).text().starts_with("beta/"));
    // The guest `web` is limited to one Hit at a time.
    let opened = web.client(&["--pool", "render", "--open"]).run().code(0).text();
    // A new broker only checks this limit once all slots have had time to report their Hits, hence the long `--wait`.
    let second = ["--pool", "render", "--wait", "5s", "x"];
    web.client(&second)
        .run()
        .code(5)
        .says("your key has reached its limit of Hits");
    web.client(&["--close", opened.trim_end()]).run().code(0);
    web.client(&render).run().code(0);
    // Every guest may use `zhit ping`, but only an operator may send broadcasts.
    web.zhit(&["ping", "beta"]).run().code(0);
    ann.zhit(&["broadcast", "--all", "stats"])
        .run()
        .code(0)
        .says("expected 3 = 3 ok");
    web.zhit(&["broadcast", "--all", "stats"])
        .run()
        .code(7)
        .says("does not allow your key to do that");
    let refused = eve.client(&render).run().code(7).says("beta").stderr;
    assert_eq!(refused.matches("does not know your key zhit1").count(), 1, "{refused}");
    eve.zhit(&["broadcast", "stats"])
        .run()
        .code(7)
        .says("does not know your key zhit1");
    eve.zhit(&["ping", "beta"])
        .run()
        .code(7)
        .says("does not know your key zhit1");
    site.cluster.stop();
}

/// The guest is a web server that is listed under `access`. It runs no worker, and therefore has no broker.
#[test(wide("real time"))]
fn a_guest_needs_no_broker_and_uses_all_hosts() {
    let mut site = KeyedCluster::with_short_silence();
    let (web, web_key) = site.guest("web");
    site.change(|layout| format!("{layout}access:\n  web: {{key: {web_key}, pools: [default]}}\n"));
    for host in &mut site.cluster.hosts {
        host.start_worker(&["--slots", "30", "--builtin", "whoami"]);
    }
    site.cluster.wait_until_connected();
    let hosts = (0..20).map(|_| {
        let reply = web.client(&["x"]).run().code(0).text();
        reply.split('/').next().unwrap_or_default().to_owned()
    });
    // Each host gets about half of the Hits, so both must appear.
    assert_eq!(
        hosts.collect::<BTreeSet<_>>(),
        ["alpha", "beta"].map(str::to_owned).into()
    );
    let ping = web.zhit(&["ping"]).run().code(0).quiet();
    assert!(
        ["alpha", "beta"].iter().all(|host| ping.text().contains(host)),
        "{}",
        ping.text()
    );
    site.cluster.hosts[1].take_worker().end_by(Signal::TERM).code(0);
    site.cluster.hosts[1].wait_for_elected_broker_to_exit();
    web.zhit(&["ping"]).run().code(3);
    site.cluster.stop();
}

#[test]
fn keygen_y_prints_the_public_key_of_a_secret_key() {
    let host = Host::new();
    let default_key = host.zhit(&["keygen"]).run().code(0).text();
    assert!(default_key.starts_with("zhit1"), "{default_key}");
    host.zhit(&["keygen", "-y"]).run().code(0).quiet().wrote(&default_key);
    let file = host.room().join("key");
    let file = file.to_str().expect("a path");
    let other = host.zhit(&["keygen", "--out", file]).run().code(0).text();
    assert_ne!(other, default_key);
    host.zhit(&["keygen", "-y", "--key", file])
        .run()
        .code(0)
        .quiet()
        .wrote(&other);
}

/// Users sometimes pass the key itself instead of the path to its file. It must not end up in a log.
#[test(wide("CPU time"))]
fn no_message_shows_a_secret_key() {
    const SECRET: &str = "zhit-secret-1y3amjdczwktuljz8u229vvn0mxtcpse5awgcsqyk6tsq62mu6jssme59wp";
    let host = Host::new();
    let data = SECRET.rsplit('-').next().expect("the last part");
    for key in [SECRET, &SECRET.to_uppercase(), data, &SECRET[..40], &SECRET[35..]] {
        let handler = format!("exit 3 # {key}");
        for command in [
            &["ping", key][..],
            &["--key", key, "keygen", "-y"],
            &["client", "--local", "--handler", &handler, "x"],
            &["client", "--local", "--format", "json", "--handler", &handler, "x"],
            &["keygen", "-y"],
            &["--cluster", key, "ping"],
            &["client", "--wait", key, "x"],
            &[key],
        ] {
            let ended = host.zhit(command).env("ZHIT_KEY", key).run();
            let shown = ended.text() + &ended.stderr;
            assert!(!ended.stderr.is_empty(), "{command:?}");
            assert!(!shown.contains(&key[key.len() - 8..]), "{command:?}: {shown}");
        }
    }
}

#[test(wide("CPU time"))]
fn only_keys_that_may_broadcast_can_see_and_cancel_broadcasts() {
    let mut site = KeyedCluster::new();
    let ((web, web_key), (ann, ann_key)) = (site.guest("web"), site.guest("ann"));
    site.change(|layout| {
        format!(
            "{layout}access:\n  web: {{key: {web_key}, pools: [render]}}\n  ann: {{key: {ann_key}, operator: true}}\n"
        )
    });
    site.serve();
    site.cluster.hosts[1].start_worker(&[
        "--pool",
        "slow",
        "--builtin",
        "hello",
        "--on-broadcast",
        "echo $ZHIT_BROADCAST >$ROOM/id; exec sleep 1000",
    ]);
    let beta = &site.cluster.hosts[1];
    beta.wait_for("the worker", |pong| {
        pong.workers.iter().any(|worker| worker.pool == "slow")
    });
    let running = beta.zhit(&["broadcast", "--pool", "slow", "x"]).start();
    let id = beta.wait_for_file("id");
    beta.wait_for("the broadcast", |pong| pong.has_broadcasts);
    web.zhit(&["broadcast", "--cancel", &id])
        .run()
        .code(7)
        .says("does not allow your key to do that");
    for ping in [&["ping"][..], &["ping", "beta"]] {
        assert!(!web.zhit(ping).run().code(0).text().contains(&id));
        assert!(ann.zhit(ping).run().code(0).text().contains(&id));
    }
    ann.zhit(&["broadcast", "--cancel", &id]).run().code(0);
    running.wait().code(1).says("failed: cancelled");
    site.cluster.stop();
}

/// Encryption adds overhead, and the longest allowed answer must still fit within the receiving host's message size
/// limit.
#[test(wide("CPU time"))]
fn the_longest_answer_to_a_broadcast_passes_between_hosts() {
    let cluster = Cluster::with_keys(&["alpha", "beta"]);
    let mut site = KeyedCluster { cluster };
    let answer = "head -c 1048576 /dev/zero | tr '\\0' x";
    for host in &mut site.cluster.hosts {
        host.start_worker(&["--on-broadcast", answer]);
    }
    site.cluster.wait_until_connected();
    let ended = site.cluster.hosts[0]
        .zhit(&["broadcast", "--timeout", "20s", "x"])
        .run()
        .code(0);
    let long = ended.text().matches('x').count();
    assert!(long >= 2 * 1_048_576, "{long} bytes of two answers");
    site.cluster.stop();
}

/// Goes through common mistakes and checks that each error names the cause.
#[test(wide("real time"))]
fn errors_explain_why_access_is_refused() {
    let mut site = KeyedCluster::new();
    let (web, web_key) = site.guest("web");
    let (own, cad) = (
        format!("access:\n  web: {{key: {web_key}, pools: [own]}}\n"),
        ["--pool", "cad", "--wait", "1s", "x"],
    );
    site.change(|layout| layout + &own);
    site.cluster.hosts[0].start_worker(&["--pool", "own", "--builtin", "hello"]);
    site.cluster.hosts[0].wait_for_slots(1);
    let write = |name: &str, text: String| {
        let path = site.cluster.layout.with_extension(name);
        fs::write(&path, text).expect("a layout");
        path
    };
    let layout = fs::read_to_string(&site.cluster.layout).expect("the layout");
    // The client has no key.
    let keyless = Host::of_cluster("keyless", &site.cluster.layout, None);
    for command in [
        &["client", "--wait", "1s", "x"][..],
        &["ping", "--wait", NEVER],
        &["ping", "--wait", NEVER, "alpha"],
        &["broadcast", "--patience", "1s", "x"],
    ] {
        let refused = keyless.zhit(command).run().code(7);
        refused.says("the other hosts of default require a key, but there is none here");
    }
    // The client's layout has no keys, or has the wrong port.
    let address = site.remote("alpha").address.to_string();
    let open = write(
        "open",
        support::cluster::layout(&["alpha"], std::slice::from_ref(&address)),
    );
    let refused = web.client(&cad).env("ZHIT_LAYOUT", open).run().code(7);
    refused.says("alpha wants a key, and your layout has none for it");
    let elsewhere = address.replace(":7420", ":7421");
    let wrong = write("wrong", layout.replace(&address, &elsewhere));
    let unreached = web.client(&cad).env("ZHIT_LAYOUT", &wrong).run().code(4);
    unreached.says(&format!("alpha at {elsewhere}"));
    let unreached = web.zhit(&["ping", "alpha"]).env("ZHIT_LAYOUT", &wrong).run().code(3);
    unreached.says(&format!("cannot reach alpha at {elsewhere}"));
    // The key does not grant access to the pool or the command.
    web.client(&cad)
        .run()
        .code(7)
        .says("your key may not use pool cad on alpha");
    let refused = web.zhit(&["ping", "--wait", NEVER, "alpha/w1/1"]).run().code(3);
    refused.says("alpha does not allow your key to do that");
    // An empty `ZHIT_KEY` counts as unset.
    let own = ["--pool", "own", "--wait", "5s", "x"];
    web.client(&own).env("ZHIT_KEY", "").run().code(0);
    // The key file is a dangling symlink.
    let beta = &site.cluster.hosts[1];
    fs::remove_file(key_of(beta)).expect("the key of beta");
    std::os::unix::fs::symlink("/mnt/gone", key_of(beta)).expect("a link");
    beta.zhit(&["worker"]).run().code(2).says("the file does not exist");
    site.cluster.stop();
}

/// A connection to alpha that can send any message.
struct Peer {
    dealer: Dealer,
}

impl Peer {
    fn connect(site: &KeyedCluster, key: Option<KeyPair>) -> Self {
        let context = Context::new().expect("libzmq").with_key(key);
        let mut dealer = Dealer::new(&context).expect("a socket");
        dealer
            .connect_to(&site.remote("alpha"), 10 * SECOND)
            .expect("an address to connect to");
        Self { dealer }
    }

    fn send(&mut self, message: &Message) {
        eventually("a connection", || {
            let sent = self.dealer.send(message.encode()).expect("libzmq");
            (sent == Sent::Done).then_some(())
        });
    }

    /// Sends `message` followed by a ping, and returns everything that arrives before the pong.
    fn ask(&mut self, message: &Message, nonce: u64) -> Vec<Message> {
        self.send(message);
        self.send(&relay("alpha", &Message::Ping(Ping { nonce })));
        let mut answers = Vec::new();
        loop {
            let next = eventually("an answer", || self.dealer.recv().expect("libzmq"));
            let Received::Encoded(frames) = next else {
                panic!("{next:?}")
            };
            match Message::decode(&frames.header, frames.body).expect("a message") {
                Message::Relay(relayed) if is_pong(&relayed, nonce) => return answers,
                other => answers.push(other),
            }
        }
    }
}

fn relay(host: &str, message: &Message) -> Message {
    Message::Relay(Relay::to(host, message))
}

fn is_pong(relayed: &Relay, nonce: u64) -> bool {
    let within = relayed.within.clone();
    let message = within.map(|frames| Message::decode(&frames.header, frames.body));
    matches!(message, Some(Ok(Message::Pong(pong))) if pong.nonce == nonce)
}

/// Sends every kind of message with the key of every role, and checks the broker's answers against the table in
/// `core/src/permissions.rs`.
#[test(wide("CPU time"))]
fn brokers_refuse_every_message_that_a_role_may_not_send() {
    let mut site = KeyedCluster::new();
    let [(web, web_key), (ann, ann_key), (gamma, gamma_key)] = ["web", "ann", "gamma"].map(|name| site.guest(name));
    site.change(|layout| {
        let gamma = format!("hosts:\n  gamma: {{key: {gamma_key}}}\n");
        let web = format!("  web: {{key: {web_key}, pools: [render]}}\n");
        let access = format!("access:\n{web}  ann: {{key: {ann_key}, operator: true}}\n");
        layout.replace("hosts:\n", &gamma) + &access
    });
    site.cluster.hosts[0].start_worker(&["--builtin", "whoami"]);
    site.cluster.hosts[0].wait_for_slots(1);
    let mut nonce = 0;
    for (host, role) in [
        (&web, AccessRole::Client),
        (&ann, AccessRole::Operator),
        (&gamma, AccessRole::Host),
    ] {
        let pair = keys::file::read(&key_of(host)).expect("the secret key");
        let mut peer = Peer::connect(&site, Some(pair));
        for Sample { name, message } in samples() {
            let message = match message {
                // A host may greet only under its own name.
                Message::Greet(greeting) => Message::Greet(Greeting {
                    host: "gamma".to_owned(),
                    ..greeting
                }),
                Message::Relay(_) => relay("alpha", &Message::Ping(Ping { nonce: 0 })),
                other => other,
            };
            nonce += 1;
            let answers = peer.ask(&message, nonce);
            let is_refused = answers.contains(&Message::Disconnect(Disconnect::Forbidden));
            assert_eq!(
                is_refused,
                !role.may_send(message.command()),
                "{name} from a {role}: {answers:?}"
            );
        }
        // Messages relayed to another broker also need permission, and no key may greet under another host's name.
        let check = samples()
            .into_iter()
            .map(|one| one.message)
            .find(|one| matches!(one, Message::Check(_)));
        let ask = relay("beta", &check.expect("a sample of each"));
        let mut refused = |message: &Message| {
            nonce += 1;
            peer.ask(message, nonce)
                .contains(&Message::Disconnect(Disconnect::Forbidden))
        };
        assert_eq!(
            refused(&ask),
            role == AccessRole::Client,
            "CHECK from a {role}, through alpha"
        );
        let Some(Message::Greet(greeting)) = samples()
            .into_iter()
            .map(|one| one.message)
            .find(|one| matches!(one, Message::Greet(_)))
        else {
            panic!("a sample of each");
        };
        let host = "beta".to_owned();
        assert!(
            refused(&Message::Greet(Greeting { host, ..greeting })),
            "GREET as beta from a {role}"
        );
    }
    site.cluster.stop();
}

/// A guest can only end its own Hits. Operators and other hosts can end any Hit.
#[test(wide("CPU time"))]
fn keys_decide_which_hits_a_command_may_end() {
    let mut site = KeyedCluster::new();
    let [(web, web_key), (tim, tim_key), (ann, ann_key)] = ["web", "tim", "ann"].map(|name| site.guest(name));
    site.change(|layout| {
        let web = format!("  web: {{key: {web_key}, pools: [render]}}\n");
        let tim = format!("  tim: {{key: {tim_key}, pools: [render]}}\n");
        format!("{layout}access:\n{web}{tim}  ann: {{key: {ann_key}, operator: true}}\n")
    });
    site.serve();
    let alpha = &site.cluster.hosts[0];
    let open = || {
        let opened = web.client(&["--pool", "render", "--wait", "20s", "--open"]);
        opened.run().code(0).text()["beta/".len()..][..16].to_owned()
    };
    let kept = open();
    let refused = tim.client(&["--close", &kept]).run().code(6);
    refused.says("your key has not opened it");
    let refused = tim.zhit(&["ping", "--hits"]).run().code(7);
    refused.says("does not allow your key to do that");
    let listed = ann.zhit(&["ping", "--hits"]).run().code(0).text();
    assert!(listed.contains(&kept) && listed.contains("  web"), "{listed}");
    for host in [&web, &ann, alpha] {
        host.client(&["--close", &open()]).run().code(0).quiet();
    }
    alpha
        .client(&["--close", &format!("beta/{kept}")])
        .run()
        .code(0)
        .quiet();
    site.cluster.hosts[1].wait_for_slots(4);
    site.cluster.stop();
}

impl KeyedCluster {
    /// Makes all brokers and workers reload their layout.
    fn reload(&mut self) {
        for host in &mut self.cluster.hosts {
            for pid in host.elected_brokers() {
                let pid = Pid::from_raw(pid.cast_signed()).expect("a pid");
                kill_process(pid, Signal::HUP).expect("the broker runs");
            }
            host.signal_workers(Signal::HUP);
        }
    }
}

#[test(wide("CPU time"))]
fn a_guest_cannot_use_the_key_of_a_hit_in_a_forbidden_pool() {
    let mut site = KeyedCluster::new();
    let (web, web_key) = site.guest("web");
    site.change(|layout| format!("{layout}access:\n  web: {{key: {web_key}, pools: [render]}}\n"));
    site.serve();
    let beta = &site.cluster.hosts[1];
    for (pool, code) in [("cad", 7), ("render", 0)] {
        let opened = beta.client(&["--pool", pool, "--open"]).run().code(0).text();
        let key = opened.trim_end();
        web.client(&["--hit", key, "--wait", AMPLE, "x"]).run().code(code);
        beta.client(&["--close", key]).run().code(0);
    }
    site.cluster.stop();
}

#[test(wide("CPU time"))]
fn removing_a_guest_from_the_layout_ends_only_its_own_hits() {
    let mut site = KeyedCluster::new();
    let [(web, web_key), (ann, ann_key)] = ["web", "ann"].map(|name| site.guest(name));
    let ann = (ann, format!("  ann: {{key: {ann_key}, pools: [render]}}\n"));
    site.change(|layout| format!("{layout}access:\n  web: {{key: {web_key}, pools: [render]}}\n{}", ann.1));
    site.serve();
    let open = |host: &Host| {
        let opened = host.client(&["--pool", "render", "--open"]).run().code(0).text();
        opened.trim_end().to_owned()
    };
    let (removed, kept) = (open(&web), open(&ann.0));
    site.change(|layout| layout.replace(&format!("  web: {{key: {web_key}, pools: [render]}}\n"), ""));
    site.reload();
    site.cluster.hosts[1].wait_for("the Hit's end", |pong| {
        pong.workers.iter().map(|worker| worker.busy).sum::<u32>() == 1
    });
    web.client(&["--hit", &removed, "--wait", AMPLE, "x"])
        .run()
        .code(7)
        .says("does not know your key");
    let reply = ann.0.client(&["--hit", &kept, "x"]).run().code(0).text();
    assert!(reply.starts_with("beta/"), "{reply}");
    ann.0.client(&["--close", &kept]).run().code(0);
    site.cluster.stop();
}

#[test(wide("CPU time"))]
fn a_guest_that_is_revoked_while_it_waits_is_refused() {
    let mut site = KeyedCluster::new();
    let (web, web_key) = site.guest("web");
    let access = format!("access:\n  web: {{key: {web_key}, pools: [own]}}\n");
    site.change(|layout| layout + &access);
    site.serve();
    let alpha = &site.cluster.hosts[0];
    let opened = alpha.client(&["--pool", "own", "--open"]).run().code(0).text();
    let waiting = web
        .client(&["--pool", "own", "--on", "alpha", "--wait", NEVER, "x"])
        .start();
    alpha.wait_for("the guest in the queue", |pong| pong.queued == 1);
    site.change(|layout| layout.replace(&access, ""));
    site.reload();
    waiting
        .wait()
        .code(7)
        .says("your key may no longer use pool own on alpha");
    site.cluster.hosts[0]
        .client(&["--close", opened.trim_end()])
        .run()
        .code(0);
    site.cluster.stop();
}

#[test(wide("CPU time"))]
fn a_worker_applies_new_keys_even_if_its_sandbox_setting_changed() {
    let mut site = KeyedCluster::new();
    let (web, web_key) = site.guest("web");
    site.change(|layout| layout + "pools:\n  default: {handler: [cat]}\n");
    site.cluster.hosts[0].start_worker(&[]);
    site.cluster.hosts[0].wait_for_slots(1);
    site.change(|layout| {
        let layout = layout.replace("[cat]}", "[cat], sandbox: true}");
        format!("{layout}access:\n  web: {{key: {web_key}, pools: [default]}}\n")
    });
    let reloaded = site.cluster.hosts[0].zhit(&["reload", "--wait", AMPLE]).run().text();
    assert!(reloaded.contains("the sandbox"), "{reloaded}");
    // On the direct route it is the worker, not the broker, that checks the key.
    web.client(&["--route", "direct", "--wait", AMPLE, "x"]).run().code(0);
    site.cluster.stop();
}

#[test(wide("real time"))]
fn top_and_wait_ready_name_a_missing_key() {
    let mut site = KeyedCluster::new();
    site.serve();
    let alpha = &site.cluster.hosts[0];
    let top = || alpha.zhit(&["top", "--count", "1"]).run().code(0).text();
    assert!(top().starts_with("default: 2 hosts, "));
    let key = key_of(alpha);
    let hidden = key.with_extension("hidden");
    fs::rename(&key, &hidden).expect("the key of alpha");
    let screen = top();
    assert!(screen.starts_with("default: 1 of 2 hosts, "), "{screen}");
    assert!(screen.contains("not asked: beta, because the other hosts"), "{screen}");

    let ping = |wait, workers| alpha.zhit(&["ping", "--wait-ready", wait, "--workers", workers]);
    let mut waiting = ping(NEVER, "2").start();
    waiting.wait_for_stderr("have it added to their layout, under access; still waiting");
    waiting.end_by(Signal::TERM);
    ping("2s", "2")
        .run()
        .code(5)
        .says("on this host alone, because the other hosts");
    // Querying this host's own workers requires no key.
    ping(AMPLE, "1").run().code(0);
    let keyless = Host::of_cluster("keyless", &site.cluster.layout, None);
    let outside = keyless.zhit(&["ping", "--wait-ready", "1s"]).run().code(4);
    outside.says("require a key, but there is none here");
    fs::rename(hidden, key).expect("the key of alpha");
    site.cluster.stop();
}

#[test(wide("real time"))]
fn an_aborted_handshake_hints_at_a_tunnel_without_a_broker() {
    let site = KeyedCluster::new();
    let (web, _) = site.guest("web");
    let tunnel = TcpListener::bind(site.remote("alpha").address.to_string()).expect("the address of alpha");
    // Imitate `ssh -L`, which accepts each connection and closes it when it cannot reach the other end. The thread runs
    // until the test process exits.
    thread::spawn(move || {
        for mut connection in tunnel.incoming().flatten() {
            let _ = connection.read(&mut [0]);
        }
    });
    let refused = web.client(&["--wait", AMPLE, "x"]).run().code(7);
    refused
        .says("not with the key in your layout")
        .says("a tunnel with no broker behind it");
}

/// Hosts and keys are added to the layout while the broker and worker are running. A client without a key must not be
/// able to connect at any point.
#[test(wide("real time"))]
fn a_running_host_that_gets_a_key_refuses_clients_without_one() {
    let mut site = KeyedCluster::new();
    let (web, web_key) = site.guest("web");
    let address = site.remote("alpha").address.to_string();
    let closed = fs::read_to_string(&site.cluster.layout).expect("the layout");
    site.change(|_| "cluster: default\n".to_owned());
    let [alpha, beta] = &mut site.cluster.hosts[..] else {
        panic!("two hosts");
    };
    alpha.start_worker(&["--builtin", "whoami"]);
    alpha.wait_for_slots(1);
    beta.start_broker(&[]);
    site.change(|_| format!("{closed}access:\n  web: {{key: {web_key}, pools: [default]}}\n"));
    site.reload();
    // Alpha's broker was started by its worker, which now starts a new one that uses the key.
    web.client(&["--wait", "10s", "x"]).run().code(0);
    // Beta's broker was started by hand, so it keeps running and reports the problem.
    let beta = &mut site.cluster.hosts[1];
    beta.broker().signal(Signal::HUP);
    beta.wait_for("the missing key", |pong| pong.trouble.contains("without the key"));
    // A client without a key is refused, even if its own layout says `insecure: true`.
    let open = site.cluster.layout.with_extension("open");
    fs::write(&open, support::cluster::layout(&["alpha"], &[address])).expect("a layout");
    let eve = Host::of_cluster("eve", &open, None);
    eve.client(&["--wait", AMPLE, "x"])
        .run()
        .code(7)
        .says("alpha wants a key");
    site.cluster.stop();
}

/// Rotates a key under constant load: first the layout lists both keys, then the host switches to the new one, and
/// finally the layout drops the old one.
#[test(wide("long storms"))]
fn replacing_the_key_of_a_host_loses_no_hit() {
    let mut site = KeyedCluster::new();
    site.serve();
    let room = site.cluster.hosts[0].room();
    let load = "while [ ! -e $ROOM/stop ]; do $0 client --pool render --wait 20s a b >> $ROOM/$1 || exit 9; done";
    let zhit = env!("CARGO_BIN_EXE_zhit");
    let loops = ["one", "two"];
    let clients = loops.map(|name| {
        site.cluster.hosts[0]
            .run_program("sh", &["-c", load, zhit, name])
            .start()
    });
    let served = || loops.map(|name| fs::read_to_string(room.join(name)).map_or(0, |replies| replies.lines().count()));
    // Waits until both loops have run clients that started after the latest layout change.
    let wait_for_new_clients = |what: &str| {
        let [one, two] = served();
        eventually(what, || {
            let now = served();
            (now[0] >= one + 10 && now[1] >= two + 10).then_some(())
        });
    };
    wait_for_new_clients("Hits with the old key");
    let file = key_of(&site.cluster.hosts[1]);
    let next = file.with_extension("next");
    let made = ["keygen", "--out", next.to_str().expect("a path")];
    let new = site.cluster.hosts[1].zhit(&made).run().code(0).text();
    let (new, old) = (
        new.trim_end(),
        keys::file::read(&file).expect("a key").public().to_string(),
    );
    site.change(|layout| layout.replace(&old, &format!("[{new}, {old}]")));
    site.reload();
    wait_for_new_clients("Hits while both are known");
    // Processes that start from now on use the new key.
    fs::rename(&next, &file).expect("the new key");
    let beta = &mut site.cluster.hosts[1];
    let broker = beta.elected_broker().expect("a broker");
    kill_process(Pid::from_raw(broker.cast_signed()).expect("a pid"), Signal::HUP).expect("the broker runs");
    eventually("a broker with the new key", || {
        beta.elected_broker().filter(|next| *next != broker)
    });
    beta.start_worker(&["--pool", "render", "--slots", "2", "--builtin", "whoami"]);
    beta.wait_for("the new worker", |pong| {
        pong.workers.iter().map(|worker| worker.slots).sum::<u32>() == 6
    });
    beta.take_first_worker().end_by(Signal::TERM).code(0);
    wait_for_new_clients("Hits with either key");
    site.change(|layout| layout.replace(&format!("[{new}, {old}]"), new));
    site.reload();
    wait_for_new_clients("Hits with the new key");
    site.cluster.hosts[0].make_file("stop");
    for client in clients {
        client.wait().code(0).quiet();
    }
    site.cluster.stop();
}

#[test(alone, wide("floods"))]
fn a_guest_that_never_reads_does_not_fill_the_brokers_memory() {
    const QUESTIONS: u64 = 50_000;
    let mut site = KeyedCluster::new();
    let (web, web_key) = site.guest("web");
    site.change(|layout| format!("{layout}access:\n  web: {{key: {web_key}, pools: [default]}}\n"));
    let alpha = &mut site.cluster.hosts[0];
    alpha.start_worker(&["--builtin", "whoami"]);
    alpha.wait_for_slots(1);
    let broker = alpha.elected_broker().expect("a broker");
    let pair = keys::file::read(&key_of(&web)).expect("the secret key");
    let mut peer = Peer::connect(&site, Some(pair));
    let question = relay("alpha", &Message::Ping(Ping { nonce: 1 }));
    peer.ask(&question, 2);
    let before = peak_kib(broker);
    (0..QUESTIONS).for_each(|_| peer.send(&question));
    assert_sleeping(&[broker]);
    let more = peak_kib(broker) - before;
    assert!(more < 4 * 1024, "{more} KiB more");
    web.client(&["--wait", "10s", "x"]).run().code(0).quiet();
    site.cluster.stop();
}

/// There are too many small replies for the broker to buffer, so it drops some and the slot resends them.
#[test(alone, wide("floods"))]
fn a_stopped_guest_gets_all_replies_when_it_continues() {
    let mut site = KeyedCluster::new();
    let (web, web_key) = site.guest("web");
    site.change(|layout| format!("{layout}access:\n  web: {{key: {web_key}, pools: [default]}}\n"));
    let alpha = &mut site.cluster.hosts[0];
    let worker = alpha.start_worker(&["--framing", "lines", "--", "cat"]).pid();
    alpha.wait_for_slots(1);
    let broker = alpha.elected_broker().expect("a broker");
    let lines: Vec<String> = (0..60_000).map(|number| number.to_string()).collect();
    let lines = lines.join("\n") + "\n";
    // Raise the ttl, because on a busy machine the client stays stopped for longer than the default.
    let flags = ["--lines", "--route", "broker", "--ttl", "2m"];
    let start = web.client(&flags).stdin(lines.clone());
    let mut client = start.start();
    client.wait_for_stdout(1);
    client.signal(Signal::STOP);
    assert_sleeping(&[broker, worker]);
    client.signal(Signal::CONT);
    // This can take a minute on a busy machine. Wait in steps, so that the test only fails if progress stops.
    for part in 1..=8 {
        client.wait_for_stdout(lines.len() * part / 8);
    }
    client.wait().code(0).quiet().wrote(&lines);
    site.cluster.stop();
}

/// Invalid ways to begin a connection: an unencrypted `ZeroMQ` greeting followed by an endless message, the same
/// greeting with a chosen routing id, half a greeting, zeros, and an HTTP request.
fn invalid_beginnings() -> Vec<Vec<u8>> {
    let greeting = [&b"\xff\0\0\0\0\0\0\0\x01\x7f\x03\0NULL"[..], &[0; 48]].concat();
    let ready = |id: &[u8]| {
        let name = [
            &b"\x05READY\x0bSocket-Type\0\0\0\x06DEALER\x08Identity"[..],
            &(id.len() as u32).to_be_bytes(),
            id,
        ]
        .concat();
        [&[4, name.len() as u8][..], &name].concat()
    };
    let endless = [&b"\x02"[..], &u64::MAX.to_be_bytes(), &vec![b'x'; 100_000]].concat();
    vec![
        [&greeting[..], &ready(b""), &endless].concat(),
        [&greeting[..], &ready(b"\0\0\0\0\x01"), b"\0\x20", &[7; 32]].concat(),
        greeting[..20].to_vec(),
        vec![b'\0'; 100_000],
        b"GET / HTTP/1.1\r\nHost: alpha\r\n\r\n".to_vec(),
    ]
}

/// The broker has a low open file limit, and unauthenticated connections take every descriptor they can get.
#[test]
fn unknown_connections_do_not_block_clients_of_the_same_host() {
    let mut site = KeyedCluster::new();
    let address = site.remote("alpha").address.addresses().expect("an IP address")[0];
    let alpha = &mut site.cluster.hosts[0];
    let few = "ulimit -n 256; exec $0 worker --builtin whoami";
    let worker = alpha
        .run_program("sh", &["-c", few, env!("CARGO_BIN_EXE_zhit")])
        .start();
    alpha.add_worker(worker);
    alpha.wait_for_slots(1);
    let connections: Vec<_> = (0..400).map(|_| TcpStream::connect(address)).collect();
    let files = format!("/proc/{}/fd", alpha.elected_broker().expect("a broker"));
    eventually("all descriptors that unknown connections get", || {
        (fs::read_dir(&files).map_or(0, Iterator::count) >= 120).then_some(())
    });
    alpha.client(&["x"]).run().code(0).quiet();
    drop(connections);
    site.cluster.stop();
}

#[test(alone, wide("floods"))]
fn four_thousand_invalid_connections_do_not_disturb_clients() {
    const CONNECTIONS: usize = 4000;
    raise_descriptor_limit();
    let mut site = KeyedCluster::new();
    site.serve();
    let beta = &site.cluster.hosts[1];
    let broker = beta.elected_broker().expect("a broker");
    let files = |pid: u32| fs::read_dir(format!("/proc/{pid}/fd")).map_or(0, Iterator::count);
    let client = || {
        site.cluster.hosts[0]
            .client(&["--pool", "render", "--wait", "10s", "x"])
            .run()
            .code(0)
            .quiet()
    };
    client();
    let (files_before, peak_before) = (files(broker), peak_kib(broker));
    let address = site.remote("beta").address.addresses().expect("an IP address")[0];
    let kinds = invalid_beginnings();
    let connections: Vec<TcpStream> = (0..CONNECTIONS)
        .map(|number| {
            let mut connection = TcpStream::connect(address).expect("a connection");
            connection
                .set_nonblocking(true)
                .expect("a connection that does not block");
            // The broker may have closed the connection already.
            let _ = connection.write(&kinds[number % kinds.len()]);
            connection
        })
        .collect();
    let refused = Peer::connect(&site, Some(KeyPair::generate().expect("a key")));
    for _ in 0..20 {
        client();
    }
    let peak = peak_kib(broker) - peak_before;
    assert!(peak < 64 * 1024, "{peak} KiB more");
    drop((connections, refused));
    eventually("their descriptors' end", || {
        (files(broker) <= files_before + 8).then_some(())
    });
    eprintln!(
        "{CONNECTIONS} invalid connections: {peak} KiB more at most; descriptors {files_before}, then {}",
        files(broker)
    );
    site.cluster.stop();
}
