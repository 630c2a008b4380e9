//! With `--max-waiting`, a listener holds at most the pool's slots plus N callers (rule Q7).

use std::fs;

use rustix::process::Signal;
use support::host::{Host, eventually, signal};
use support::site::{Client, SocketHost, server, text};
use zhit_core::protocol::message::ServerState;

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
    let ping = || site.host.zhit(&["ping"]).run().code(0).stderr;
    eventually("the note", || {
        ping().contains(": refused 19 callers in the last minute").then_some(())
    });
    drop(holders);
    finish(burst);
    let log = site.listener.end_by(Signal::TERM).code(0).stderr;
    assert_eq!(log.matches("limit of 1 waiting caller").count(), 1, "{log}");
    let counts = log.split("refused ").skip(1);
    let counted: u32 = counts
        .map(|rest| rest.split(' ').next().unwrap().parse::<u32>().unwrap())
        .sum();
    assert_eq!(counted, 18, "{log}");
    site.host.stop();
}

/// A server that takes as long to start as the file `slow` exists.
fn slow_server() -> [&'static str; 5] {
    let script = "while [ -e \"$ROOM/slow\" ]; do sleep 0.01; done; exec \"$0\"";
    ["--", "sh", "-c", script, server()]
}

/// The pids of the worker's two servers.
fn server_pids(site: &SocketHost) -> Vec<u32> {
    eventually("both servers", || {
        let servers = site.host.pong_now()?.workers.remove(0).processes.list;
        let pids: Vec<u32> = servers.iter().map(|one| one.pid).filter(|pid| *pid != 0).collect();
        (pids.len() == 2).then_some(pids)
    })
}

/// Sends a burst of callers, and returns the `expected` number that are not refused.
fn waiting_of_burst(site: &SocketHost, expected: u32) -> Vec<Client> {
    waiting_of_burst_behind(site, Vec::new(), expected)
}

/// Like [`waiting_of_burst`], but these `callers` already wait, and count towards `expected`.
fn waiting_of_burst_behind(site: &SocketHost, mut callers: Vec<Client>, expected: u32) -> Vec<Client> {
    callers.extend((0..10).map(|_| caller(site)));
    while callers.len() > expected as usize {
        let next = eventually("a refusal", || callers.iter().position(Client::has_input));
        assert_refused(callers.remove(next), "1");
    }
    wait_for_waiting(site, expected);
    callers
}

#[test]
fn the_limit_holds_while_a_crashed_server_restarts() {
    for flags in [&[][..], &["--min-processes", "1"]] {
        let mut host = Host::new();
        host.start_worker(&[&["--server", "--processes", "2"], flags, &slow_server()].concat());
        let site = SocketHost::of(host, &ONE_WAITS);
        let mut holders = vec![holder(&site), holder(&site)];
        site.host.make_file("slow");
        let killed = server_pids(&site)[0];
        signal(killed, Signal::KILL);
        let lost = eventually("the lost Hit", || holders.iter().position(Client::has_input));
        holders.remove(lost);
        site.host.wait_for("the free slot", |pong| pong.workers[0].busy == 1);
        eventually("the new server", || {
            (!server_pids(&site).contains(&killed)).then_some(())
        });
        // The free slot takes a caller or a lease, and counts as busy until it has declined for lack of a server.
        let first = caller(&site);
        site.host.wait_for("the declined lease", |pong| {
            pong.queued == 1 && pong.workers[0].busy == 1
        });
        let waiting = waiting_of_burst_behind(&site, vec![first], 2);
        fs::remove_file(site.host.room().join("slow")).unwrap();
        drop(holders);
        finish(waiting);
        site.stop();
    }
}

#[test]
fn serve_refuses_nobody_before_it_is_ready_and_then_counts_its_own_slots() {
    let host = Host::new();
    host.make_file("slow");
    let socket = host.room().join("socket");
    let [_, shell, flag, script, server] = slow_server();
    let only_one_starts = format!("mkdir \"$ROOM/first\" 2>/dev/null && exec \"$0\"; {script}");
    let words = ["serve", "--listen", socket.to_str().unwrap(), "--processes", "2"];
    let command = ["--", shell, flag, &only_one_starts, server];
    let listener = host.zhit(&[&words[..], &ONE_WAITS, &command].concat()).start();
    let mut site = SocketHost { host, listener };
    eventually("the socket", || socket.exists().then_some(()));
    let first = holder(&site);
    let burst: Vec<_> = (0..10).map(|_| caller(&site)).collect();
    wait_for_waiting(&site, 10);
    fs::remove_file(site.host.room().join("slow")).unwrap();
    site.listener.wait_for_stderr("ready on");
    drop(first);
    finish(burst);

    site.host.make_file("slow");
    site.host.wait_for("idle servers", |pong| pong.workers[0].busy == 0);
    for pid in server_pids(&site) {
        signal(pid, Signal::KILL);
    }
    site.host
        .wait_for("the outage", |pong| pong.workers[0].server != ServerState::Working);
    let waiting = waiting_of_burst(&site, 3);
    fs::remove_file(site.host.room().join("slow")).unwrap();
    finish(waiting);
    site.stop();
}

#[test(wide("real time"))]
fn top_shows_refusals() {
    let site = SocketHost::new(1, &[], &ONE_WAITS);
    let holder = holder(&site);
    let waiting = waiting_of_burst(&site, 1);
    let mut top = site.host.zhit(&["top", "--count", "1"]).start();
    eventually("the end of top", || {
        assert_refused(caller(&site), "1");
        (!top.is_running()).then_some(())
    });
    assert!(top.wait().code(0).text().contains("REFUSED/S"));
    drop(holder);
    finish(waiting);
    site.stop();
}

#[test]
fn nobody_is_refused_while_a_server_wakes_beside_a_running_one() {
    let mut host = Host::new();
    host.start_worker(
        &[
            &["--server", "--processes", "2", "--min-processes", "1"],
            &slow_server()[..],
        ]
        .concat(),
    );
    let site = SocketHost::of(host, &ONE_WAITS);
    let holder = holder(&site);
    site.host.make_file("slow");
    let burst: Vec<_> = (0..10).map(|_| caller(&site)).collect();
    wait_for_waiting(&site, 10);
    fs::remove_file(site.host.room().join("slow")).unwrap();
    drop(holder);
    finish(burst);
    site.stop();
}

#[test(wide("CPU time"))]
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

#[test(wide("CPU time"))]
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
