//! With `--max-waiting`, a full pool turns callers away instead of queueing them all (rule Q7).

use std::fs;

use rustix::process::Signal;
use support::host::{Host, eventually};
use support::site::{Client, SocketHost, server, text};

const ONE_WAITS: [&str; 4] = ["--wait", "1h", "--max-waiting", "1"];

fn caller(site: &SocketHost) -> Client {
    let mut caller = site.connect();
    caller.send(b"t");
    caller
}

/// A caller that keeps its slot until it is dropped.
fn holder(site: &SocketHost) -> Client {
    let mut holder = site.connect();
    text(holder.ask(b"t"));
    holder
}

fn wait_for_waiting(site: &SocketHost, count: u32) {
    site.host.wait_for("the waiting callers", |pong| pong.queued == count);
}

#[track_caller]
fn assert_refused(caller: Client, limit: &str) {
    // The test client's decoder skips the frame with the cause.
    let said = String::from_utf8_lossy(&caller.finish_raw()).into_owned();
    assert!(said.starts_with("B\0\0\0\x04fullX"), "{said:?}");
    assert!(said.contains(&format!("limit of {limit} waiting caller")), "{said:?}");
}

fn finish(callers: impl IntoIterator<Item = Client>) {
    let mut callers: Vec<_> = callers.into_iter().collect();
    while !callers.is_empty() {
        let next = eventually("a reply", || callers.iter().position(Client::has_input));
        text(callers.remove(next).reply());
    }
}

#[test]
fn one_caller_of_a_burst_waits_and_the_others_are_counted_and_logged() {
    let mut host = Host::new();
    let log = host.room().join("access.log");
    host.start_worker(&[
        "--slots",
        "2",
        "--access-log",
        log.to_str().unwrap(),
        "--server",
        "--",
        server(),
    ]);
    host.wait_for_slots(2);
    let site = SocketHost::of(host, &ONE_WAITS);
    let holders = [holder(&site), holder(&site)];
    let mut burst: Vec<_> = (0..20).map(|_| caller(&site)).collect();
    while burst.len() > 1 {
        let next = eventually("a refusal", || burst.iter().position(Client::has_input));
        assert_refused(burst.remove(next), "1");
    }
    site.host
        .wait_for("the count", |pong| pong.pools.iter().any(|pool| pool.turned_away == 19));
    eventually("a line for each", || {
        (fs::read_to_string(&log).ok()?.matches("no slot").count() == 19).then_some(())
    });
    drop(holders);
    finish(burst);
    site.stop();
}

#[test]
fn a_burst_at_idle_slots_is_served() {
    let site = SocketHost::new(20, &[], &ONE_WAITS);
    // The second burst meets the slots' offers.
    for _ in 0..2 {
        site.host.wait_for("idle slots", |pong| pong.workers[0].busy == 0);
        let mut burst: Vec<_> = (0..20).map(|_| caller(&site)).collect();
        for caller in &mut burst {
            text(caller.reply());
        }
    }
    site.stop();
}

#[test]
fn callers_of_a_starting_pool_all_wait() {
    let mut host = Host::new();
    let script = "until [ -e \"$ROOM/go\" ]; do sleep 0.01; done; exec \"$0\"";
    host.start_worker(&["--server", "--", "sh", "-c", script, server()]);
    let site = SocketHost::of(host, &ONE_WAITS);
    let burst: Vec<_> = (0..5).map(|_| caller(&site)).collect();
    wait_for_waiting(&site, 5);
    site.host.make_file("go");
    finish(burst);
    site.stop();
}

#[test]
fn a_session_resumes_beside_a_full_queue() {
    let site = SocketHost::new(1, &[], &ONE_WAITS);
    let mut first = site.connect();
    first.choose("ttl=1h");
    let key = first.key();
    text(first.ask(b"t"));
    drop(first);
    let waiting = caller(&site);
    wait_for_waiting(&site, 1);
    assert_refused(caller(&site), "1");
    let mut last = site.connect();
    last.choose(&format!("wait=1h\nhit={key}"));
    assert!(text(last.ask(b"t")).ends_with("request 2"));
    drop(last);
    finish([waiting]);
    site.stop();
}

#[test]
fn callers_that_the_limit_of_hits_holds_back_count() {
    let site = SocketHost::new(1, &[], &[&ONE_WAITS[..], &["--limit", "1"]].concat());
    let holder = holder(&site);
    let waiting = caller(&site);
    wait_for_waiting(&site, 1);
    assert_refused(caller(&site), "1");
    drop(holder);
    finish([waiting]);
    site.stop();
}

#[test]
fn a_reload_sets_and_lowers_the_limit_only_for_new_callers() {
    let host = Host::serving(1, &["--server", "--", server()]);
    let layout = host.room().join("layout.yaml");
    let write_layout = |keys: &str| {
        let pool = format!("{{handler: [cat], listen: {{address: socket, wait: 1h{keys}}}}}");
        fs::write(&layout, format!("cluster: default\npools: {{default: {pool}}}\n")).unwrap();
    };
    write_layout("");
    let words = ["--layout", layout.to_str().unwrap(), "listen", "--pool", "default"];
    let mut listener = host.zhit(&words).start();
    listener.wait_for_stderr("is a Hit");
    let site = SocketHost { host, listener };
    let holder = holder(&site);
    let waiting: Vec<_> = (0..3).map(|_| caller(&site)).collect();
    wait_for_waiting(&site, 3);
    for limit in ["2", "1"] {
        write_layout(&format!(", max_waiting: {limit}"));
        eventually("the listener's reload", || {
            let said = site.host.zhit(&["reload", "--layout-only"]).run().code(0).text();
            said.contains("listener").then_some(())
        });
        assert_refused(caller(&site), limit);
    }
    drop(holder);
    finish(waiting);
    site.stop();
}

#[test(wide("real time"))]
fn callers_wait_for_the_replacement_of_a_broker() {
    let mut host = Host::new();
    host.start_broker(&[]);
    host.start_worker(&["--slots", "8", "--server", "--", server()]);
    host.wait_for_slots(8);
    let mut site = SocketHost::of(host, &ONE_WAITS);
    let holder = holder(&site);
    site.host.worker().signal(Signal::STOP);
    site.host.take_broker().end_by(Signal::KILL);
    let burst: Vec<_> = (0..7).map(|_| caller(&site)).collect();
    site.host.worker().signal(Signal::CONT);
    finish(burst);
    drop(holder);
    site.stop();
}
