//! How a reload affects programs: they switch to the new release's directory, and a reused program must pass a test
//! start.

use std::os::unix::fs::symlink;

use support::host::Ended;

use super::*;

/// The flags for a reused shell that loads `library`.
const REUSED: &str = "--reuse --init '. ./library' --request-end 'echo {mark} $?' --reply-end '{mark} {status}'";

/// Shell code that runs until the test creates the file `go`.
const UNTIL_GO: &str = "echo >$ROOM/began; until [ -e $ROOM/go ]; do sleep 0.01; done";

/// Creates a release directory and points the symlink `current` at it.
fn deploy(host: &Host, version: &str, library: &str) {
    let dir = host.room().join(version);
    fs::create_dir(&dir).unwrap();
    fs::write(dir.join("version"), version).unwrap();
    fs::write(dir.join("library"), library).unwrap();
    symlink("/bin/sh", dir.join("sh")).unwrap();
    symlink(version, host.room().join("next")).unwrap();
    fs::rename(host.room().join("next"), host.room().join("current")).unwrap();
}

/// Starts a host whose worker runs in the release `one`.
fn serving(slots: u32, arguments: &str) -> Host {
    let mut host = Host::new();
    deploy(&host, "one", "");
    start_in_release(&mut host, slots, arguments);
    host
}

fn start_in_release(host: &mut Host, slots: u32, arguments: &str) {
    let script = format!("cd $ROOM/current && export PWD && exec \"$0\" worker --slots {slots} {arguments}");
    let worker = host.run_program("sh", &["-c", &script, env!("CARGO_BIN_EXE_zhit")]);
    host.add_worker(worker.start());
    host.wait_for_slots(slots);
}

#[track_caller]
fn run(host: &Host, request: &str) -> String {
    host.patient_client(&[request])
        .run()
        .code(0)
        .text()
        .trim_end()
        .to_owned()
}

fn reload(host: &Host, flags: &[&str]) -> Ended {
    host.zhit(&[&["reload", "--wait", LONG], flags].concat()).run()
}

#[track_caller]
fn assert_reload(host: &Host, flags: &[&str], code: i32, outcome: &str) {
    let text = reload(host, flags).code(code).text();
    assert!(text.contains(&format!("(default): {outcome}")), "{text}");
}

#[test(wide("CPU time"))]
fn only_a_full_reload_moves_new_hits_and_broadcasts_to_the_new_release() {
    let host = serving(2, "--on-broadcast 'echo release-$(cat version)' -- ./sh");
    let running = host.patient_client(&[UNTIL_GO, "cat version"]).start();
    host.wait_for_file("began");
    for (old, new) in [("one", "two"), ("two", "three")] {
        deploy(&host, new, "");
        assert_reload(&host, &["--layout-only"], 0, "done\n");
        assert_eq!(run(&host, "cat version"), old);
        assert_reload(&host, &[], 0, "done\n");
        assert_eq!(run(&host, "cat version"), new);
    }
    let answers = host.zhit(&["broadcast", "x"]).run().code(0).text();
    assert!(answers.contains("release-three"), "{answers}");
    host.make_file("go");
    assert_eq!(running.wait().code(0).text().trim(), "one");
    fs::remove_dir_all(host.room().join("one")).unwrap();
    assert_reload(&host, &[], 0, "done\n");
    assert_eq!(run(&host, "cat version"), "three");
    host.stop();
}

#[test]
fn sighup_reloads_under_nohup_and_other_processes_still_ignore_it() {
    let mut host = Host::new();
    let program = ["sed", "-n", "s/^SigIgn:.//p", "/proc/self/status"];
    let words = [&["nohup", env!("CARGO_BIN_EXE_zhit"), "worker", "--"], &program[..]].concat();
    let worker = host.run_program("setsid", &words).start();
    host.add_worker(worker);
    host.wait_for_slots(1);
    host.worker().signal(Signal::HUP);
    host.worker().wait_for_stderr("reloading pool default");
    let ignored = u64::from_str_radix(&run(&host, "x"), 16).unwrap();
    assert_eq!(ignored & 1, 1, "SIGHUP is the lowest bit");
    host.stop();
}

#[test]
fn reload_and_ping_name_a_socket_that_stayed_in_the_old_release() {
    let host = Host::new();
    deploy(&host, "one", "");
    let script =
        "cd $ROOM/current && export PWD && exec \"$0\" serve --pool default --listen app.sock --per-request -- cat";
    let serve = host
        .run_program("sh", &["-c", script, env!("CARGO_BIN_EXE_zhit")])
        .start();
    host.wait_for_slots(1);
    host.wait_for("the listener", |pong| {
        pong.state.as_ref().is_some_and(|state| !state.listeners.is_empty())
    });
    reload(&host, &[]).code(0).quiet();
    deploy(&host, "two", "");
    for ended in [reload(&host, &[]), host.zhit(&["ping"]).run()] {
        let ended = ended
            .code(0)
            .says("/current/app.sock no longer leads to the socket, which is at ");
        ended.says("/one/app.sock; restart the listener");
    }
    serve.end_by(Signal::TERM).code(0);
    host.stop();
}

#[test(wide("real time"))]
fn relative_paths_follow_the_link_once_the_first_release_is_deleted() {
    let host = serving(1, "--access-log access.log --record hits --crashes crashes -- ./sh");
    deploy(&host, "two", "");
    assert_reload(&host, &[], 0, "done\n");
    assert!(!host.room().join("two/hits").exists());
    fs::remove_dir_all(host.room().join("one")).unwrap();
    deploy(&host, "three", "");
    assert_reload(&host, &[], 0, "done\n");
    assert_eq!(run(&host, "cat version"), "three");
    host.wait_for_file("three/access.log");
    eventually("a recording", || {
        fs::read_dir(host.room().join("three/hits")).ok()?.next()?.ok()
    });
    assert!(!host.room().join("one").exists());
    host.stop();
}

#[test(wide("real time"))]
fn the_old_directory_stays_until_there_is_a_new_one_with_the_program() {
    let host = serving(1, "-- ./sh");
    fs::rename(host.room().join("one"), host.room().join("old")).unwrap();
    assert_reload(&host, &[], 3, "refused: cannot enter");
    host.zhit(&["ping"]).run().code(3);
    assert_eq!(run(&host, "cat version"), "one");
    fs::create_dir(host.room().join("one")).unwrap();
    fs::write(host.room().join("one/version"), "fresh").unwrap();
    assert_reload(&host, &[], 3, "refused: cannot start \"./sh\"");
    assert_eq!(run(&host, "cat version"), "one");
    symlink("/bin/sh", host.room().join("one/sh")).unwrap();
    assert_reload(&host, &[], 0, "done\n");
    assert_eq!(run(&host, "cat version"), "fresh");
    host.stop();
}

#[test(wide("real time"))]
fn a_relative_layout_that_stays_in_the_old_release_needs_a_restart() {
    let mut host = Host::new();
    let write_layout = |host: &Host, handler: &str| {
        let layout = format!("cluster: default\npools: {{default: {{handler: [{handler}]}}}}");
        fs::write(host.room().join("current/layout.yaml"), layout).unwrap();
    };
    deploy(&host, "one", "");
    write_layout(&host, "sh");
    start_in_release(&mut host, 1, "--layout layout.yaml");
    deploy(&host, "two", "");
    write_layout(&host, "sh");
    assert_reload(&host, &[], 0, "done\n");
    deploy(&host, "three", "");
    write_layout(&host, "cat");
    let file = host.room().join("current/layout.yaml");
    assert_reload(
        &host,
        &[],
        3,
        &format!("needs a restart: the layout {}", file.display()),
    );
    host.stop();
}

#[test(wide("real time"))]
fn a_reused_program_that_cannot_start_is_refused() {
    let only_mark = "--reset '' --request-end 'echo {mark}' -- sh -c '. ./library && exec sh'";
    let with_child = "--reset '' --request-end 'echo {mark}' -- sh -c 'tail -f /dev/null & . ./library && exec sh'";
    for arguments in [
        &format!("{REUSED} -- sh"),
        &format!("{REUSED} --warm 1 -- sh"),
        only_mark,
        with_child,
    ] {
        let host = serving(2, arguments);
        deploy(&host, "two", "false");
        assert_reload(&host, &[], 3, "refused: the old handler stays in use");
        assert_eq!(run(&host, "cat version; echo"), "one");
        assert_reload(&host, &["--layout-only"], 0, "done\n");
        host.zhit(&["ping"]).run().code(3);
        deploy(&host, "three", "price=3");
        assert_reload(&host, &[], 0, "done\n");
        assert_eq!(run(&host, "cat version; echo"), "three");
        host.zhit(&["ping"]).run().code(0);
        host.stop();
    }
}

#[test]
fn the_tested_program_starts_after_the_old_one_has_exited_and_serves_the_next_hit() {
    let locking = format!("mkdir $ROOM/lock || exit; sh; {UNTIL_GO}; rmdir $ROOM/lock");
    let host = serving(1, &format!("{REUSED} --exit-wait 10m -- sh -c '{locking}'"));
    run(&host, "true");
    host.wait_for_slots(1);
    deploy(&host, "two", "echo $$ >$ROOM/tested");
    let text = host.zhit(&["reload", "--wait", "1s"]).run().code(3).text();
    assert!(text.contains("not finished"), "{text}");
    host.make_file("go");
    let tested = host.wait_for_file("tested");
    assert_eq!(run(&host, "echo $$"), tested.trim_end());
    host.stop();
}

#[test]
fn a_hit_in_the_testing_slot_waits_for_the_verdict_and_gets_the_release_that_serves() {
    let locking = "mkdir $ROOM/lock || exit; sh; rmdir $ROOM/lock";
    for (init, code, version) in [("true", 0, "two"), ("exit", 3, "one")] {
        let host = serving(1, &format!("{REUSED} -- sh -c '{locking}'"));
        run(&host, "true");
        host.wait_for_slots(1);
        deploy(&host, "two", &format!("{UNTIL_GO}; {init}"));
        let reloading = host.zhit(&["reload", "--wait", LONG]).start();
        host.wait_for_file("began");
        let waiting = host.patient_client(&["cat version; echo"]).start();
        host.wait_for("the Hit", |pong| pong.workers[0].busy == 1);
        host.make_file("go");
        assert_eq!(waiting.wait().code(0).text().trim(), version);
        reloading.wait().code(code);
        host.stop();
    }
}

#[test(wide("CPU time"))]
fn a_refused_reload_costs_only_one_slot_its_program() {
    let host = serving(2, &format!("{REUSED} -- sh"));
    let first = host.patient_client(&[UNTIL_GO, "echo $$"]).start();
    host.wait_for_file("began");
    let second = run(&host, "echo $$");
    host.make_file("go");
    let first = first.wait().code(0).text();
    host.wait_for_slots(2);
    // Both releases share this file, so the old one cannot start again either.
    fs::write(host.room().join("one/library"), "false").unwrap();
    assert_reload(&host, &[], 3, "refused");
    let survivor = run(&host, "echo $$");
    assert!([first.trim(), &second].contains(&&*survivor));
    host.stop();
}

#[test(wide("CPU time"))]
fn a_second_reload_lets_the_tested_program_clean_up() {
    let locking = "mkdir $ROOM/lock || exit; sh; rmdir $ROOM/lock";
    let host = serving(1, &format!("{REUSED} --exit-wait 10m -- sh -c '{locking}'"));
    let reload_briefly = || host.zhit(&["reload", "--wait", "1s"]).run().code(3);
    deploy(&host, "two", UNTIL_GO);
    reload_briefly();
    host.wait_for_file("began");
    reload_briefly();
    host.make_file("go");
    assert_reload(&host, &[], 0, "done\n");
    host.stop();
}

#[test(wide("CPU time"))]
fn a_late_failure_of_the_old_release_does_not_count_against_the_new_one() {
    let host = serving(2, &format!("{REUSED} -- sh"));
    fs::write(host.room().join("one/library"), format!("{UNTIL_GO}; false")).unwrap();
    let failing = host.patient_client(&["true"]).start();
    host.wait_for_file("began");
    deploy(&host, "two", "");
    assert_reload(&host, &[], 0, "done\n");
    host.make_file("go");
    failing.wait().code(1);
    host.wait_for_slots(2);
    host.zhit(&["ping"]).run().code(0);
    host.stop();
}

#[test(wide("real time"))]
fn a_reload_of_the_layout_does_not_cut_a_test_short() {
    let host = serving(1, &format!("{REUSED} -- sh"));
    deploy(&host, "two", &format!("{UNTIL_GO}; false"));
    let full = host.zhit(&["reload", "--wait", LONG]).start();
    host.wait_for_file("began");
    reload(&host, &["--layout-only"]).code(0);
    host.make_file("go");
    assert!(full.wait().code(3).text().contains("refused"));
    host.stop();
}

#[test(wide("real time"))]
fn a_tested_program_that_gets_no_hit_exits_after_shrink_after() {
    let host = serving(
        1,
        &format!("{REUSED} --shrink-after 1s -- sh -c 'sh; echo >$ROOM/ended'"),
    );
    assert_reload(&host, &[], 0, "done\n");
    host.wait_for_file("ended");
    host.stop();
}

#[test(wide("CPU time"))]
fn without_an_idle_slot_the_program_is_not_tested() {
    let host = serving(1, &format!("{REUSED} -- sh"));
    let running = host.patient_client(&[UNTIL_GO]).start();
    host.wait_for_file("began");
    deploy(&host, "two", "false");
    assert_reload(
        &host,
        &[],
        0,
        "done: the program was not tested, because no slot was idle",
    );
    host.make_file("go");
    running.wait().code(0);
    host.stop();
}

#[test(wide("CPU time"))]
fn a_refused_init_stops_the_rollout_every_time() {
    let site = Deployment::started();
    let [_, beta] = site.hosts();
    site.change("[./program]", "[sh], request_end: 'echo {mark}', reset: '', init: exit");
    for _ in 0..2 {
        assert_reload(
            beta,
            &["--all", "--layout-only"],
            3,
            "refused: the old handler stays in use",
        );
    }
    assert_eq!(ask(beta, &["--on", "alpha"]), "alpha");
    assert_eq!(ask(beta, &["--on", "beta"]), "beta");
    site.0.stop();
}

#[test(wide("CPU time"))]
fn a_missing_server_does_not_replace_a_program() {
    let site = Deployment::started();
    let [alpha, _] = site.hosts();
    site.change("[./program]", "{server: [./typo]}");
    assert_reload(alpha, &[], 3, "refused: cannot start \"./typo\"");
    assert_eq!(ask(alpha, &[]), "alpha");
    site.0.stop();
}

#[test(wide("CPU time"))]
fn a_resource_shortage_is_reported_but_does_not_stop_the_rollout() {
    let site = Deployment::started();
    let [alpha, beta] = site.hosts();
    // Replace the scratch directory with a file, so that creating a subdirectory fails as it would on a full disk.
    let scratch = alpha.runtime_dir().join("scratch");
    let aside = scratch.with_extension("aside");
    fs::create_dir_all(&scratch).unwrap();
    fs::rename(&scratch, &aside).unwrap();
    fs::write(&scratch, "").unwrap();
    alpha.client(&["--wait", LONG, "x"]).run().code(1).says("cannot start");
    site.change("[./program]", "[./program, ' 2']");
    assert_reload(beta, &["--all"], 0, "done: cannot start a handler on alpha");
    assert_eq!(ask(beta, &[]), "beta 2");
    assert_reload(alpha, &["--layout-only"], 0, "done: cannot start a handler on alpha");
    site.change(
        "[./program, ' 2'], slots: 2",
        "[sh], request_end: 'echo {mark}', reset: '', slots: 3",
    );
    assert_reload(
        alpha,
        &[],
        3,
        "needs a restart: slots 3 (now 2); or start a second worker, which gets the new size; the program was not tested",
    );
    fs::remove_file(&scratch).unwrap();
    fs::rename(aside, scratch).unwrap();
    site.0.stop();
}
