//! `zhit metrics` and `zhit ping --format prometheus`, as used by Prometheus and load balancers.

use std::assert_matches;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use rustix::process::{Pid, Signal, kill_process};
use support::cluster::addresses;
use support::host::{Host, NEVER, Process, eventually, wait_until_asleep};
use support::reports;
use support::site::{Client, Reply, SocketHost, listen, text};

/// More connections than the metrics server keeps open at once.
const SILENT_CLIENTS: usize = 200;

/// Starts a metrics server for the host, and returns it with its address.
pub(crate) fn serve(host: &Host) -> (Process, String) {
    let address = addresses(&["metrics"]).remove(0);
    let mut server = host.zhit(&["metrics", &address, "--wait", NEVER]).start();
    server.wait_for_stderr("serving http://");
    (server, address)
}

/// Sends an HTTP request, and returns the status code and body of the response.
pub(crate) fn ask(address: &str, request: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(address).expect("a connection");
    write!(stream, "{request} HTTP/1.1\r\nHost: {address}\r\n\r\n").expect("the server reads");
    let mut reply = String::new();
    stream.read_to_string(&mut reply).expect("a reply");
    let (head, body) = reply.split_once("\r\n\r\n").expect("a head");
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    (status.expect("a status"), body.to_owned())
}

#[test(wide("real time"))]
fn healthz_succeeds_while_at_least_one_worker_is_ready() {
    let mut host = Host::new();
    let (server, address) = serve(&host);
    let healthz = || ask(&address, "GET /healthz");
    let (status, why) = healthz();
    assert_eq!(
        (status, &*why),
        (503, "no broker runs on this host; run zhit ping there\n")
    );
    let (status, text) = ask(&address, "GET /metrics");
    assert!(status == 200 && text.contains("\nzhit_up 0\n"), "{text}");

    host.start_worker(&["--slots", "2", "--pool", "pages", "--builtin", "hello"]);
    host.wait_for_slots(2);
    eventually("a healthy host", || {
        (healthz() == (200, "ok\n".to_owned())).then_some(())
    });
    let (_, text) = ask(&address, "GET /metrics");
    let idle = "zhit_slots{pool=\"pages\",worker=\"w1\",state=\"idle\"} 2\n";
    assert!(text.contains("\nzhit_up 1\n") && text.contains(idle), "{text}");
    assert_eq!(ask(&address, "GET /healthz?pool=pages").0, 200);
    let missing = "no worker of pool page is ready; see zhit ping alpha\n";
    assert_eq!(ask(&address, "GET /healthz?pool=page"), (503, missing.to_owned()));
    assert_eq!(ask(&address, "GET /").0, 404);
    assert_eq!(ask(&address, "POST /metrics").0, 405);

    host.start_worker(&["--slots", "1"]);
    host.wait_for_slots(3);
    host.worker().signal(Signal::STOP);
    eventually("a silent worker", || {
        ask(&address, "GET /metrics")
            .1
            .contains("\nzhit_healthy 0\n")
            .then_some(())
    });
    assert_eq!(healthz(), (200, "ok\n".to_owned()));
    host.signal_workers(Signal::STOP);
    let stopped = (503, "no worker is ready; see zhit ping alpha\n".to_owned());
    eventually("a host without a ready worker", || (healthz() == stopped).then_some(()));
    host.signal_workers(Signal::CONT);
    eventually("a ready worker", || (healthz().0 == 200).then_some(()));
    server.end_by(Signal::TERM).code(0);
    host.stop();
}

/// If a counter dropped, Prometheus would assume that the worker had restarted and count its requests twice.
#[test(wide("CPU time"))]
fn totals_survive_the_death_of_the_broker() {
    let mut host = Host::new();
    host.start_worker(&[]);
    host.wait_for_slots(1);
    let requests = || {
        let text = host.zhit(&["ping", "--format", "prometheus"]).run().text();
        let line = text.lines().find_map(|line| line.strip_prefix("zhit_requests_total{"));
        line.and_then(|line| line.rsplit(' ').next()?.parse::<u64>().ok())
    };
    host.client(&["a", "b", "c"]).run().code(0);
    eventually("three requests", || requests().filter(|count| *count == 3));
    let broker = host.elected_broker().expect("a broker");
    let process = Pid::from_raw(broker.cast_signed()).expect("a process");
    kill_process(process, Signal::KILL).expect("the broker runs");
    host.client(&["d"]).run().code(0);
    let mut last = 0;
    eventually("four requests", || {
        let count = requests()?;
        assert!(count >= last.max(3), "{count} after {last}");
        last = count;
        (count == 4).then_some(())
    });
    assert_ne!(host.elected_broker(), Some(broker));
    host.stop();
}

#[test]
fn silent_and_slow_clients_do_not_delay_others() {
    let host = Host::serving(1, &[]);
    let (server, address) = serve(&host);
    let connect = |_| TcpStream::connect(&address).expect("a connection");
    let mut silent: Vec<TcpStream> = (0..SILENT_CLIENTS).map(connect).collect();
    for stream in silent.iter_mut().step_by(2) {
        // The server may have closed some of these connections already.
        let _ = stream.write_all(b"GET /metrics HT");
    }
    assert_eq!(ask(&address, "GET /healthz"), (200, "ok\n".to_owned()));
    // The server closed the oldest connections to make room for newer ones.
    let mut end = Vec::new();
    let _ = silent[0].read_to_end(&mut end);
    assert_eq!(end, b"");
    server.end_by(Signal::TERM).code(0);
    host.stop();
}

#[test]
fn metrics_can_be_printed_once() {
    let host = Host::new();
    let missing = host.zhit(&["ping", "--format", "prometheus"]).run().code(4);
    assert!(missing.text().contains("\nzhit_up 0\n"), "{}", missing.text());
    missing.says("no broker is running there");
    let mut host = host;
    host.start_worker(&[]);
    host.wait_for_slots(1);
    let text = host
        .zhit(&["ping", "--format", "prometheus"])
        .run()
        .code(0)
        .quiet()
        .text();
    assert!(text.contains("\nzhit_healthy 1\n"), "{text}");
    host.stop();
}

/// Waits until the metrics contain all of `lines`.
fn wait_for_metrics(host: &Host, lines: &[&str]) {
    eventually(&format!("the metrics {lines:?}"), || {
        let text = host.zhit(&["ping", "--format", "prometheus"]).run().text();
        lines
            .iter()
            .all(|line| text.lines().any(|found| found == *line))
            .then_some(())
    });
}

#[test(wide("real time"))]
fn each_client_without_a_slot_counts_once() {
    let site = SocketHost::new(1, &[], &["--limit", "1", "--wait", "200ms"]);
    let host = &site.host;
    let count = |count| wait_for_metrics(host, &[&format!("zhit_turned_away_total{{pool=\"default\"}} {count}")]);
    let mut holder = eventually("a page with the only slot", || {
        let mut caller = site.connect();
        matches!(caller.ask(b"t"), Reply::Answer(_)).then_some(caller)
    });
    // Take a baseline, because earlier callers may have waited or been turned away while the server was starting.
    let totals = eventually("the totals", || Some(host.pong_now()?.pools.pop().unwrap_or_default()));
    let (before, waits) = (totals.turned_away, totals.waits.iter().sum::<u64>());

    // A caller is turned away at the listener's `--limit`.
    let mut caller = site.connect();
    caller.send(b"t");
    assert!(caller.over().text.contains("--limit"));
    count(before + 1);
    // Two ways to leave the queue without a slot: a client's `--wait` expires, and a caller disconnects.
    host.client(&["--wait", "200ms", "t"]).run().code(5);
    count(before + 2);
    let patient = listen(host, "patient", &["--wait", NEVER]);
    let wait = || {
        let mut caller = Client::connect(&host.room().join("patient"));
        caller.send(b"t");
        wait_for_metrics(host, &["zhit_clients_waiting 1"]);
        caller
    };
    drop(wait());
    count(before + 3);
    host.client(&["--pool", "typo", "--wait", "200ms", "t"]).run().code(5);
    wait_for_metrics(
        host,
        &["zhit_turned_away_total{pool=\"typo\"} 1", "zhit_clients_waiting 0"],
    );

    let mut served = wait();
    holder.ask(b"t");
    drop(holder);
    assert_matches!(served.reply(), Reply::Answer(_));
    drop(served);
    wait_for_metrics(
        host,
        &[&format!(
            "zhit_wait_duration_seconds_count{{pool=\"default\"}} {}",
            waits + 1
        )],
    );
    patient.end_by(Signal::TERM).code(0);
    count(before + 3);
    site.stop();
}

#[test]
fn a_crash_counts_with_its_lost_hits() {
    let site = reports::site_on(Host::new(), "2", "--no-live-stacks", "ulimit -S -c 0;");
    let (mut other, mut crashing) = (site.connect(), site.connect());
    let pid = text(other.ask(b"i")).parse().expect("a pid");
    // A server thread only marks itself as idle after it has sent its reply, so wait for that before the crash.
    wait_until_asleep(&[pid]);
    crashing.send(b"k");
    let report = reports::report_in(&crashing.over().text);
    other.over();
    text(site.connect().ask(b"t"));
    let totals = [
        ("server_starts", 2),
        ("server_crashes", 1),
        ("server_hangs", 0),
        ("hits_lost", 2),
    ];
    let lines = totals.map(|(name, count)| format!("zhit_{name}_total{{pool=\"default\",worker=\"w1\"}} {count}"));
    wait_for_metrics(&site.host, &lines.each_ref().map(String::as_str));
    let last = eventually("the last crash", || {
        site.host.pong_now()?.workers.pop()?.processes.history?.last
    });
    assert_eq!((&*last.how, last.report.as_ref()), ("SIGABRT", &*report));
    let report = reports::wait_for_text(&report, "Stacks are missing");
    assert!(report.contains("(signal 6): SIGABRT\n"), "{report}");
    let (above, _) = report.split_once("\n    ^ probably crashed here").expect("a mark");
    assert!(
        above
            .lines()
            .last()
            .is_some_and(|line| line.contains(" runs request 1 ")),
        "{report}"
    );
    reports::stop(site);
}

#[test]
fn the_oldest_request_ages_while_it_runs_but_not_while_its_hit_is_idle() {
    let host = Host::serving(3, &["--builtin", "sleep", "--grace", "0s"]);
    let age = || -> Option<f64> {
        let text = host.zhit(&["ping", "--format", "prometheus"]).run().text();
        let name = "zhit_oldest_request_age_seconds{pool=\"default\",worker=\"w1\"} ";
        text.lines().find_map(|line| line.strip_prefix(name)?.parse().ok())
    };
    let held = host.patient_client(&["--open"]).run().code(0).text();
    host.client(&["--hit", held.trim_end(), "1ms"]).run().code(0);
    eventually("no request", || age().filter(|age| *age == 0.0));
    let older = host.client(&[NEVER]).start();
    let first = eventually("an age", || age().filter(|age| *age > 0.2));
    let younger = host.client(&[NEVER]).start();
    host.wait_for("three Hits", |pong| pong.workers[0].busy == 3);
    assert!(eventually("an age", age) > first);
    drop((older, younger));
    host.client(&["--close", held.trim_end()]).run().code(0);
    host.stop();
}

#[test]
fn the_hit_of_a_killed_worker_counts_as_lost() {
    let mut host = Host::serving(2, &["--builtin", "sleep"]);
    let client = host.client(&[NEVER]).start();
    eventually("a running request", || {
        let slots = host.zhit(&["ping", "--format", "json", "--hits"]).run().text();
        slots.contains("\"seq\":1").then_some(())
    });
    host.worker().signal(Signal::KILL);
    wait_for_metrics(&host, &["zhit_hits_lost_total{pool=\"default\",worker=\"ended\"} 1"]);
    drop(client);
}

#[test(wide("CPU time"))]
fn a_pool_whose_last_worker_died_is_reported_until_it_gets_a_new_one() {
    let mut host = Host::new();
    host.start_broker(&[]);
    for _ in 0..2 {
        host.start_worker(&["--pool", "web", "--builtin", "hello"]);
    }
    host.wait_for("two workers", |pong| pong.workers.len() == 2);
    host.take_worker().end_by(Signal::KILL);
    host.wait_for("one worker", |pong| pong.workers.len() == 1);
    host.zhit(&["ping"]).run().code(0);
    host.take_worker().end_by(Signal::KILL);
    host.wait_for("no worker", |pong| pong.workers.is_empty());
    for (command, code) in [("ping", 3), ("top", 0)] {
        let screen = host.zhit(&[command, "--count", "1"]).run().code(code).text();
        let has_row = screen
            .lines()
            .any(|line| line.starts_with("web") && line.contains("dead"));
        assert!(
            has_row && screen.contains("last worker of pool web has died"),
            "{screen}"
        );
    }
    host.start_worker(&["--pool", "web", "--builtin", "hello"]);
    host.wait_for("a worker", |pong| pong.workers.len() == 1);
    host.take_worker().end_by(Signal::TERM).code(0);
    host.zhit(&["ping"]).run().code(0);
    host.stop();
}
