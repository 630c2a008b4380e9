//! Broadcasts in a fleet: `--skip-unreachable` and `--batch-wait`.

use support::cluster::Cluster;

use super::*;

#[test(wide("real time"))]
fn a_host_that_is_down_can_be_skipped() {
    let mut cluster = Cluster::new(&["alpha", "beta"]);
    let host = &mut cluster.hosts[0];
    // Only the broker gives up on beta, so that a busy machine cannot make alpha look unreachable too.
    host.start_broker(&["--patience", "500ms"]);
    for number in 1..=2 {
        host.start_worker(&["--on-broadcast", "sh"]);
        host.wait_for_slots(number);
    }
    let skip = |flags: &str, request: &str| {
        let words: Vec<&str> = flags.split(' ').chain(["--skip-unreachable", request]).collect();
        patient_broadcast(host, &words).run()
    };
    patient_broadcast(host, &["-S", "exit 7"]).run().code(3);
    skip("-S", "exit 7").code(7).says("beta unreachable: ");
    skip("--batch 1 --stop-after 1", "true")
        .code(0)
        .says("expected 3 = 2 ok + 1 unreachable");
    for format in ["--format=text", "--fold", "--stream", "--dry-run"] {
        skip(&format!("-q --expect 2 {format}"), "true")
            .code(0)
            .strictly_quiet();
    }
    let objects = skip("-q --format jsonl", "true").code(0).strictly_quiet().text();
    assert!(objects.contains(r#""verdict":"unreachable""#), "{objects}");
    for format in ["--format=text", "--fold", "--stream", "--dry-run", "--json"] {
        let few = skip(&format!("-q --expect 3 {format}"), "true").code(3);
        let few = few.says("found 2 matching workers").says("beta unreachable: ");
        assert_eq!(few.stderr.contains("alpha/w[1-2] skipped\n"), format != "--dry-run");
    }
    skip("-q", "false").code(1).says("beta unreachable: ");
    skip("-q --to beta --expect 1", "true")
        .code(3)
        .says("beta unreachable: ");
    for flags in ["-q --to beta", "-q --to beta --dry-run", "-q --pool other"] {
        skip(flags, "true").code(3).says("cannot reach beta");
        skip(&format!("{flags} --allow-none"), "true").code(0).strictly_quiet();
    }
    cluster.stop();
}

#[test(wide("real time"))]
fn a_rolling_broadcast_that_runs_out_of_time_names_the_host_that_it_waited_for() {
    let mut cluster = Cluster::new(&["alpha", "beta"]);
    let host = &mut cluster.hosts[0];
    host.start_broker(&["--patience", NEVER]);
    host.start_worker(&["--on-broadcast", "sh"]);
    host.wait_for_slots(1);
    let flags = ["--interval", "1s", "--batch", "1", "--timeout", "3s", "true"];
    let late = broadcast_with(host, &["--patience", NEVER], &flags).run().code(124);
    late.says("beta, which did not answer; leave room for --patience in --timeout\n");
    cluster.stop();
}

#[test(wide("real time"))]
fn a_cluster_that_is_down_altogether_also_needs_allow_none() {
    let cluster = Cluster::new(&["alpha", "beta"]).with_short_silence();
    let skip = |flag| {
        cluster.hosts[0]
            .zhit(&["broadcast", "--skip-unreachable", flag, "x"])
            .run()
    };
    skip("--quiet").code(4);
    skip("--allow-none").code(0).says("expected 2 = 0 ok + 2 unreachable");
    cluster.stop();
}

#[test(wide("real time"))]
fn a_batch_waits_between_workers_until_a_signal_or_the_timeout() {
    let host = Host::new();
    let all = workers(&host, 2, "sh");
    let paced =
        |wait, rest: &[&str]| patient_broadcast(&host, &[&["--batch", "1", "--batch-wait", wait], rest].concat());
    paced("10ms", &["true"]).run().code(0).says("expected 2 = 2 ok");
    paced(NEVER, &["--to", "alpha/w1", "true"]).run().code(0);
    let stopped = paced(NEVER, &["--stop-after", "1", "false"]).run();
    stopped.code(1).says("alpha/w2 skipped");
    let late = paced(NEVER, &["--timeout", AMPLE, "true"]).run();
    late.code(124).says("outstanding: alpha/w2\nnever asked: alpha/w2\n");
    for (mode, verdict) in [("--strict", "outstanding"), ("--stream", "skipped")] {
        let mut waiting = paced(NEVER, &[mode, "--progress", "always", "true"]).start();
        waiting.wait_for_stderr("s before alpha/w2 (--batch-wait)");
        let ended = waiting.end_by(Signal::TERM).died_by(Signal::TERM);
        ended.says(&format!("expected 2 = 1 ok + 1 {verdict}"));
    }
    let alone = broadcast(&host, &["--batch-wait", "1s", "x"]).run();
    alone.code(2).says("--batch <BATCH>");
    end(all);
}
