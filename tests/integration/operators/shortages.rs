//! A host that is running but cannot start requests. The wide tests cover the other resources that can run out.

use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};

use super::*;
use crate::metrics;

/// Fewer file descriptors than a worker already has open, but enough for its poll(2) calls to succeed.
const FEW_DESCRIPTORS: u64 = 16;

#[test(wide("CPU time"))]
fn a_worker_without_descriptors_fails_one_request_and_recovers_by_itself() {
    let mut site = Deployment::started();
    let worker = Pid::from_raw(site.0.hosts[0].worker().pid().cast_signed());
    let [alpha, beta] = site.hosts();
    let (server, address) = metrics::serve(alpha);
    let healthz = || metrics::ask(&address, "GET /healthz");
    assert_eq!(ask(alpha, &[]), "alpha");
    alpha.wait_for_slots(2);

    let few = Rlimit {
        current: Some(FEW_DESCRIPTORS),
        ..getrlimit(Resource::Nofile)
    };
    let ample = prlimit(worker, Resource::Nofile, few).unwrap();
    alpha.client(&["--wait", LONG, "x"]).run().code(1).says("ulimit -n");
    for _ in 0..5 {
        assert_eq!([ask(alpha, &[]), ask(beta, &[])], ["beta"; 2]);
    }
    let broken = (
        503,
        "no worker is ready: too many open files; see zhit ping alpha\n".to_owned(),
    );
    eventually("the cause in /healthz", || (healthz() == broken).then_some(()));
    assert!(alpha.zhit(&["ping"]).run().code(3).text().contains("ulimit -n"));
    beta.zhit(&["drain"])
        .run()
        .code(3)
        .says("only broken workers of pool default");

    prlimit(worker, Resource::Nofile, ample).unwrap();
    eventually("a recovery without requests", || (healthz().0 == 200).then_some(()));
    alpha.zhit(&["ping"]).run().code(0);
    assert_eq!(ask(alpha, &[]), "alpha");
    server.end_by(Signal::TERM);
    site.0.stop();
}

#[test(wide("CPU time"))]
fn any_failed_start_marks_a_worker_as_broken_but_a_few_failed_requests_do_not() {
    let site = Deployment::started();
    let [alpha, _] = site.hosts();
    alpha.write_program(
        "program",
        "755",
        "#!/bin/sh\necho 'No space left on device' >&2; exit 127",
    );
    for _ in 0..3 {
        alpha.client(&["--wait", LONG, "x"]).run().code(1).says("No space");
        alpha.wait_for_slots(2);
    }
    alpha.zhit(&["ping"]).run().code(0);
    // A script that is its own interpreter fails with ELOOP.
    let looping = format!("#!{}\n", alpha.room().join("program").display());
    alpha.write_program("program", "755", looping);
    alpha.client(&["--wait", LONG, "x"]).run().code(1).says("cannot start");
    alpha.wait_for("the reason", |pong| pong.workers[0].trouble.contains("cannot start"));
    site.0.stop();
}

#[test]
fn a_program_that_is_being_overwritten_fails_only_that_request() {
    let site = Deployment::started();
    let [alpha, _] = site.hosts();
    let deployment = fs::File::options().append(true).open(alpha.room().join("program"));
    let deployment = deployment.unwrap();
    alpha.client(&["--wait", LONG, "x"]).run().code(1).says("file busy");
    alpha.zhit(&["ping"]).run().code(0);
    drop(deployment);
    assert_eq!(ask(alpha, &[]), "alpha");
    site.0.stop();
}

#[test(wide("CPU time"))]
fn a_reload_succeeds_as_soon_as_the_program_has_been_overwritten() {
    let site = Deployment::started();
    let [alpha, _] = site.hosts();
    // Repeat, because the worker's periodic check could happen to run just before one reload and hide a bug.
    for _ in 0..5 {
        alpha.wait_for_slots(2);
        let deployment = fs::File::options().append(true).open(alpha.room().join("program"));
        let deployment = deployment.unwrap();
        let request = ["--on", "alpha", "--wait", LONG, "x"];
        alpha.client(&request).run().code(1).says("file busy");
        drop(deployment);
        alpha.zhit(&["reload"]).run().code(0);
    }
    site.0.stop();
}

#[test(wide("CPU time"))]
fn a_drain_that_cannot_be_stored_takes_effect_and_is_stored_later() {
    let site = Deployment::started();
    let [alpha, beta] = site.hosts();
    let file = alpha.runtime_dir().join("drained");
    fs::create_dir(&file).unwrap();
    let warning = "a broker restart would undo it";
    let strict = beta.zhit(&["drain", "alpha"]).run();
    strict.code(3).says("cannot save the drain on alpha");
    // These commands find the host already drained, and must still warn.
    for _ in 0..2 {
        let drain = beta.zhit(&["drain", "alpha", "--no-strict", "--json"]).run().code(0);
        let object: Value = serde_json::from_str(&drain.says(warning).text()).unwrap();
        assert_eq!([&object["drained"], &object["stored"]], [true, false]);
    }
    assert_eq!(ask(alpha, &[]), "beta");
    assert!(alpha.zhit(&["ping"]).run().text().contains(warning));

    fs::remove_dir(&file).unwrap();
    alpha.wait_for("a stored drain", |pong| {
        let drain = pong.state.as_ref().and_then(|state| state.drain.as_ref());
        drain.is_some_and(|drain| drain.store_error.is_empty())
    });
    let term = alpha.broker_state().term;
    signal(alpha.elected_broker().unwrap(), Signal::KILL);
    let pong = eventually("a new broker", || alpha.pong_now().filter(|pong| pong.term != term));
    assert!(pong.state.unwrap().drain.is_some());
    site.0.stop();
}

#[test(wide("CPU time"))]
fn a_worker_whose_program_cannot_run_steps_back_until_a_reload() {
    let site = Deployment::started();
    let [alpha, beta] = site.hosts();
    alpha.write_program("program", "755", "#!/bin/sh\necho secret >&2; exit 127");
    for _ in 0..5 {
        alpha.client(&["--on", "alpha", "--wait", LONG, "x"]).run().code(1);
    }
    alpha.wait_for("a setback", |pong| pong.workers[0].processes.setback.is_some());
    let worker = &ping(alpha)[0]["workers"][0];
    let facts = ["failures_in_a_row", "last_failure", "steps_back"].map(|key| worker[key].to_string());
    assert_eq!(facts, ["5", "\"exit 127\"", "\"cannot_run\""]);
    let text = alpha.zhit(&["ping"]).run().code(0).text();
    assert!(
        text.contains("its last 5 requests failed") && !text.contains("secret"),
        "{text}"
    );
    let metrics = alpha.zhit(&["ping", "--format", "prometheus"]).run().code(0).text();
    assert!(metrics.contains("zhit_failures_in_a_row{pool=\"default\",worker=\"w1\"} 5"));
    beta.zhit(&["drain"])
        .run()
        .code(3)
        .says("only broken workers")
        .says("zhit reload alpha, or add --force");
    alpha.write_program("program", "755", PROGRAM);
    alpha.zhit(&["reload", "--wait", LONG]).run().code(0);
    assert_eq!(ping(alpha)[0]["workers"][0]["steps_back"], Value::Null);
    assert_eq!(ask(alpha, &[]), "alpha");
    site.0.stop();
}
