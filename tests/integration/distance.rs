//! Commands that run far away from the cluster. Latency adds up, because an encrypted handshake takes several round
//! trips.

use std::fs;
use std::time::Duration;

use support::cluster::{Cluster, addresses};
use support::host::{Host, NEVER};
use support::relay::delay_tcp;

/// Starts a cluster, and an operator's machine that is `round_trip_ms` away from it. The operator's layout also lists
/// an outdated key for alpha, as it would during a key rotation.
fn site(names: &[&str], round_trip_ms: u64) -> (Cluster, Host) {
    let mut cluster = Cluster::with_keys(names).with_default_timing();
    let far_layout = cluster.layout.with_file_name("far.yaml");
    let laptop = Host::of_cluster("laptop", &far_layout, None);
    let [key, outdated] = [&laptop, &Host::new()].map(|host| host.zhit(&["keygen"]).run().code(0).text());
    let text = fs::read_to_string(&cluster.layout).unwrap();
    // Remove the slots' direct ports, which would bypass the delay.
    let text = text.replace(", direct_ports: 7430-7449", "");
    let mut text = format!("{text}access:\n  laptop: {{key: {}, operator: true}}\n", key.trim_end());
    fs::write(&cluster.layout, &text).unwrap();
    let remotes = zhit::layout::parse("layout", &text, None).unwrap().remotes();
    for (remote, far) in remotes.values().zip(addresses(names)) {
        let near = remote.address.to_string();
        text = text.replace(&near, &far);
        delay_tcp(&far, near, Duration::from_millis(round_trip_ms));
    }
    let current = remotes["alpha"].keys[0].to_string();
    fs::write(
        far_layout,
        text.replace(&current, &format!("[{}, {current}]", outdated.trim_end())),
    )
    .unwrap();
    for host in &mut cluster.hosts {
        host.start_worker(&["--slots", "2", "--builtin", "echo"]);
        host.wait_for_slots(2);
    }
    cluster.wait_until_connected();
    (cluster, laptop)
}

#[test]
fn a_distant_operator_can_ping_and_send_requests() {
    let (cluster, laptop) = site(&["alpha"], 180);
    let ping = laptop
        .zhit(&["ping", "alpha", "--wait-ready", NEVER, "--wait", NEVER])
        .start();
    laptop.client(&["--wait", NEVER, "x"]).run().code(0).wrote("x\n");
    ping.wait().code(0);
    cluster.stop();
}

/// Runs every command that connects to other hosts. `wait` is a `--wait` flag or empty, and is appended to the commands
/// that accept it.
fn all_commands_work(round_trip_ms: u64, wait: &str) {
    let (cluster, laptop) = site(&["alpha", "beta"], round_trip_ms);
    let start = |host: &Host, line: &str| host.zhit(&line.split_whitespace().collect::<Vec<_>>()).start();
    let run = |line: &str| start(&laptop, &format!("{line} {wait}")).wait().code(0);
    let questions = [
        "ping",
        "ping beta",
        "ping alpha/w1",
        "ping --hits",
        "ping --wait-ready 30s --workers 2",
        "top --count 1",
    ];
    for question in questions.map(|line| start(&laptop, &format!("{line} {wait}"))) {
        question.wait().code(0);
    }
    run("client x").wrote("x\n");
    let name = run("client --open").text();
    run(&format!("client --hit {name} y")).wrote("y\n");
    run(&format!("client --close {name}"));
    let name = run("client --on beta --open").text();
    run(&format!("client --close {}", &name["beta/".len()..][..16]));
    start(&laptop, "broadcast --all stats")
        .wait()
        .code(0)
        .says("expected 2 = 2 ok");
    run("drain alpha");
    start(&laptop, "resume alpha").wait().code(0);
    run("reload --all");
    let stranger = Host::of_cluster("eve", &cluster.layout.with_file_name("far.yaml"), None);
    start(&stranger, "keygen").wait().code(0);
    for refused in ["ping alpha", "client x", "drain alpha", "broadcast stats"].map(|line| start(&stranger, line)) {
        refused.wait().code(7).says("does not know your key");
    }
    cluster.stop();
}

#[test(alone, wide("real time"))]
fn all_commands_work_at_180_ms_with_the_defaults() {
    all_commands_work(180, "");
}

#[test(alone, release("longer distances"))]
fn all_commands_work_at_400_ms_with_a_long_wait() {
    all_commands_work(400, "--wait 30s");
}
