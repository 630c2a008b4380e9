//! Listing a cluster's Hits with `zhit ping --hits`, and ending a Hit that is in use with `zhit client --close ID`.

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use support::host::{Host, NEVER, eventually};
use support::site::SocketHost;

/// A handler that runs until the file `go` exists.
const WAITS: &str = "until [ -e $ROOM/go ]; do sleep 0.01; done; echo done";

/// Waits until the host lists exactly `count` Hits, and returns them.
#[track_caller]
fn hits(host: &Host, count: usize) -> Vec<Value> {
    eventually(&format!("{count} Hits"), || {
        let listed = host.zhit(&["ping", "--hits", "--format", "json"]).run().code(0).quiet();
        let text = listed.text();
        let hits: Vec<Value> = text
            .lines()
            .map(|line| serde_json::from_str(line).expect("JSON"))
            .collect();
        (hits.len() == count).then_some(hits)
    })
}

/// The id of a Hit, without its host.
fn id(hit: &Value) -> String {
    let name = hit["hit"].as_str().expect("the name of a Hit");
    name.rsplit('/').next().unwrap_or_default().to_owned()
}

#[test(wide("CPU time"))]
fn operators_see_who_holds_a_slot_and_for_how_long() {
    let host = Host::with_script(3, &[], WAITS);
    assert_eq!(host.zhit(&["ping", "--hits"]).run().code(0).text(), "no Hits\n");
    let opened = host.client(&["--open", "--label", "kept"]).run().code(0).text();
    let running = host.client(&["--label", "page /orders", "x"]).start();
    let is_running = |hits: &Vec<Value>| hits.iter().any(|hit| hit["state"] == "runs");
    let all = eventually("a request", || Some(hits(&host, 2)).filter(is_running));
    let [kept, caller] = ["kept", "page /orders"].map(|label| {
        let hit = all.iter().find(|hit| hit["label"] == label);
        hit.unwrap_or_else(|| panic!("{all:?}"))
    });
    assert!(opened.starts_with(kept["hit"].as_str().expect("a name")), "{opened}");
    assert!(kept["idle_ms"].is_u64() && caller["idle_ms"].is_null(), "{all:?}");
    assert_eq!(caller["client_pid"], running.pid());
    assert_eq!(caller["client_program"], "zhit");
    let user = host.run_program("id", &["-un"]).run().code(0).text();
    assert_eq!(caller["client_user"], user.trim_end());
    let text = host.zhit(&["ping", "--hits"]).run().code(0).text();
    let line = format!("page /orders ({}, zhit {})", user.trim_end(), running.pid());
    assert!(text.contains(&line) && text.contains("  idle  "), "{text}");
    host.make_file("go");
    running.wait().code(0).wrote("done\n");
    host.client(&["--close", &id(kept)]).run().code(0).quiet().wrote("");
    host.stop();
}

#[test(wide("CPU time"))]
fn a_client_learns_who_closed_its_hit() {
    close_hit_of_client(NEVER);
}

#[test(wide("real time"))]
fn the_slot_of_a_closed_hit_is_free_at_once() {
    close_hit_of_client("0s");
}

fn close_hit_of_client(wait_of_next: &str) {
    let host = Host::with_script(1, &["--grace", "0s"], WAITS);
    let client = host.client(&["x"]).start();
    let listed = &hits(&host, 1)[0];
    assert_eq!(listed["pool"], "default");
    let hit = id(listed);
    let of_pool = |pool| host.zhit(&["ping", "--hits", "--pool", pool]).run();
    assert!(of_pool("default").code(0).text().starts_with("HIT "));
    of_pool("defualt")
        .code(3)
        .says("no worker serves pool defualt")
        .wrote("no Hits\n");
    host.client(&["--close", &hit]).run().code(0).quiet().wrote("");
    let user = host.run_program("id", &["-un"]).run().code(0).text();
    let reason = format!("the Hit was lost: {} on alpha closed it; ", user.trim_end());
    client.wait().code(6).says(&reason);
    // `--close` only returns once the slot is free, so the next client gets it right away.
    let next = host.client(&["--wait", wait_of_next, "--timeout", "100ms", "x"]).run();
    next.code(124);
    let gone = host.client(&["--close", &format!("alpha/{hit}")]).run().code(6);
    gone.says("there is no such Hit here").says("still waiting for a slot");
    host.stop();
}

/// The Hit is closed while the caller's connection is lent to the server.
#[test]
fn a_caller_learns_who_closed_its_hit() {
    let site = SocketHost::new(1, &[], &[]);
    let mut caller = site.connect();
    caller.ask(b"t");
    let hit = id(&hits(&site.host, 1)[0]);
    site.host.client(&["--close", &hit]).run().code(0).quiet();
    let over = caller.over();
    assert!(
        over.text.contains(" on alpha closed it; request 1 was answered"),
        "{over:?}"
    );
    site.stop();
}

/// The Hit's worker is stopped, so its slot cannot register with the new broker.
#[test(wide("real time"))]
fn a_new_broker_does_not_report_a_hit_as_gone_before_its_slot_registers() {
    let mut host = Host::new();
    host.start_worker(&["--pool", "other", "--builtin", "hello"]);
    host.wait_for_slots(1);
    host.start_worker(&[]);
    host.wait_for_slots(2);
    host.client(&["--open"]).run().code(0);
    let hit = id(&hits(&host, 1)[0]);
    host.worker().signal(Signal::STOP);
    let broker = host.elected_broker().expect("a broker");
    let process = Pid::from_raw(broker.cast_signed()).expect("a process");
    kill_process(process, Signal::KILL).expect("the broker runs");
    let listed = host.zhit(&["ping", "--hits", "--wait", "2s"]).run().code(3).text();
    assert!(
        listed.contains("alpha/w2/1") && listed.contains("no answer"),
        "{listed}"
    );
    host.client(&["--close", &hit])
        .run()
        .code(3)
        .says("a slot there has not registered with the new broker yet");
    host.worker().signal(Signal::CONT);
    host.client(&["--close", &hit]).run().code(0).quiet();
    assert_eq!(host.zhit(&["ping", "--hits"]).run().code(0).text(), "no Hits\n");
    host.stop();
}
