//! When callers get the idle slots of a failing worker, one that has stepped back after crashes, while the healthy
//! workers are busy.

use zhit::os::clock;
use zhit_core::health::IN_A_ROW;
use zhit_core::protocol::limits::INTERVAL;

use super::*;

/// A crash that bad input could cause.
const CRASH: &str = "kill -KILL $$";

/// Creates two hosts whose program runs `failure` on the request `bad`. The long grace period keeps a failing worker
/// from being retried during the test.
fn fragile_deployment(failure: &str) -> Deployment {
    let site = Deployment::new();
    site.change("slots: 2", "slots: 2, grace: 5m");
    let program = PROGRAM.replacen("if [", &format!("[ \"$word\" = bad ] && {failure}\nif ["), 1);
    for host in &site.0.hosts {
        host.write_program("program", "755", program.clone());
    }
    site
}

fn make_step_back(host: &Host, name: &str) {
    for _ in 0..IN_A_ROW {
        host.client(&["--on", name, "--wait", LONG, "bad"]).run().code(1);
    }
    host.wait_for("a setback", |pong| pong.workers[0].processes.setback.is_some());
}

/// Starts two Hits that run until the file `go` exists, and waits until the host's healthy worker serves both.
fn occupy(host: &Host) -> [Process; 2] {
    let clients = [(); 2].map(|()| host.client(&["--wait", LONG, "wait"]).start());
    host.wait_for("two busy slots", |pong| {
        let mut healthy = pong.workers.iter().filter(|worker| worker.processes.setback.is_none());
        healthy.any(|worker| worker.busy == 2)
    });
    clients
}

fn release(host: &Host, clients: [Process; 2]) {
    host.make_file("go");
    for client in clients {
        client.wait().code(0);
    }
}

#[test]
fn a_caller_waits_for_a_healthy_worker_on_its_own_host_before_it_gets_a_failing_one() {
    let mut site = fragile_deployment("exit 127");
    let alpha = &mut site.0.hosts[0];
    start_worker(alpha);
    alpha.wait_for_slots(2);
    make_step_back(alpha, "alpha");
    start_worker(alpha);
    alpha.wait_for_slots(4);
    let clients = occupy(alpha);
    let began_at = clock::now();
    assert_eq!(ask(alpha, &[]), "alpha");
    assert!(clock::now().since(began_at) >= INTERVAL);
    release(alpha, clients);
    site.0.stop();
}

#[test(wide("real time"))]
fn a_caller_with_a_short_wait_gets_a_failing_slot_from_any_host() {
    let mut site = fragile_deployment(CRASH);
    let web = site.guest("web", "pools: [default]");
    site.start();
    let [alpha, beta] = site.hosts();
    let clients = occupy(beta);
    for caller in [alpha, beta, &web] {
        // Make the worker fail again in every round, because a successful request clears its setback.
        make_step_back(alpha, "alpha");
        let reply = caller.client(&["--wait", "900ms", "x"]).run().code(0).text();
        assert_eq!(reply.trim_end(), "alpha");
        // The end of this Hit resets the count of crashes, so it must not overlap with the next round.
        alpha.wait_for("the recovery", |pong| pong.workers[0].processes.setback.is_none());
    }
    release(beta, clients);
    site.0.stop();
}

#[test(wide("real time"))]
fn a_caller_with_a_short_wait_is_spared_a_worker_whose_program_is_missing() {
    let mut site = fragile_deployment("exit 127");
    // A hold lasts one interval. Even on a busy machine, the client must give up before then.
    site.change("hosts:", "timing: {interval: 4s}\nhosts:");
    site.start();
    let [alpha, beta] = site.hosts();
    let clients = occupy(beta);
    make_step_back(alpha, "alpha");
    for caller in [alpha, beta] {
        caller.client(&["--wait", "2s", "x"]).run().code(5);
    }
    release(beta, clients);
    site.0.stop();
}
