//! Processes that a handler started are killed with it, even if they left its process group.

use std::fs;

use rustix::process::Signal;
use support::host::{Host, eventually, while_changing};

/// Waits for the process whose pid is in `file` to exit.
#[track_caller]
fn wait_for_end(host: &Host, file: &str) {
    let pid = host.wait_for_file(file);
    eventually(&format!("the end of the process in {file}"), || {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        (stat.is_empty() || stat.contains(") Z ")).then_some(())
    });
}

#[test]
fn stopping_a_request_kills_every_process_that_it_started() {
    // timeout(1) and setsid(1) both leave the process group. The third process is also orphaned.
    let script = "timeout 60 sh -c 'echo $$ > $ROOM/timeout; sleep 1000; :' &
                  setsid sh -c 'echo $$ > $ROOM/session; sleep 1000; :' &
                  (setsid sh -c 'echo $$ > $ROOM/daemon; sleep 1000; :' &)
                  wait";
    let host = Host::with_script(1, &["--grace", "0s"], script);
    let client = host.patient_client(&["x"]).start();
    let files = ["timeout", "session", "daemon"];
    for file in files {
        host.wait_for_file(file);
    }
    client.end_by(Signal::TERM);
    for file in files {
        wait_for_end(&host, file);
    }
    host.wait_for_slots(1);
    host.wait_for_handlers_to_end();
    host.stop();
}

#[test]
fn only_processes_with_zhit_keep_outlive_a_finished_request() {
    let script = "setsid sh -c 'echo $$ > $ROOM/left; exec sleep 1000' >/dev/null 2>&1 &
                  ZHIT_KEEP=1 setsid --fork sh -c 'echo $$ > $ROOM/kept; until [ -e $ROOM/go ]; do sleep 0.01; done; \
                      echo done > $ROOM/result' >/dev/null 2>&1
                  until [ -s $ROOM/left ] && [ -s $ROOM/kept ]; do sleep 0.01; done; echo started";
    let host = Host::with_script(2, &[], script);
    host.patient_client(&["x"]).run().code(0).wrote("started\n");
    wait_for_end(&host, "left");
    host.wait_for_slots(2);
    host.make_file("go");
    assert_eq!(host.wait_for_file("result"), "done");
    host.wait_for_handlers_to_end();
    host.stop();
}

/// zhit marks sandboxed processes with a file lock limit of 0, and does not let them outlive their request with
/// `ZHIT_KEEP`. An ordinary process that happens to have this limit must still be kept.
#[test]
fn a_file_lock_limit_of_zero_does_not_kill_kept_processes() {
    let script = "prlimit --pid $$ --locks=0
                  ZHIT_KEEP=1 setsid --fork sh -c 'echo $$ > $ROOM/kept; until [ -e $ROOM/go ]; do sleep 0.01; done; \
                      echo done > $ROOM/result' >/dev/null 2>&1
                  until [ -s $ROOM/kept ]; do sleep 0.01; done";
    for limit_of_worker in ["--locks=0", "--locks=1"] {
        let mut host = Host::new();
        host.start_broker(&[]);
        let worker = [
            limit_of_worker,
            "zhit",
            "worker",
            "--slots",
            "1",
            "--",
            "sh",
            "-c",
            script,
        ];
        let worker = host.run_program("prlimit", &worker).start();
        host.add_worker(worker);
        host.patient_client(&["x"]).run().code(0);
        host.wait_for_slots(1);
        host.make_file("go");
        assert_eq!(host.wait_for_file("result"), "done");
        host.wait_for_handlers_to_end();
        host.stop();
    }
}

/// A handler may replace its scratch directory with a symlink to use a larger disk.
#[test]
fn a_symlink_that_replaces_the_scratch_directory_is_removed_with_its_hit() {
    let script =
        "mkdir $ROOM/disk; rmdir $ZHIT_DIR; ln -s $ROOM/disk $ZHIT_DIR; echo x > $ZHIT_DIR/file; echo $ZHIT_DIR";
    let host = Host::with_script(1, &[], script);
    let link = host.patient_client(&["x"]).run().code(0).text();
    eventually("the removal of the link", || {
        fs::symlink_metadata(link.trim_end()).err()
    });
    assert_eq!(host.wait_for_file("disk/file"), "x");
    host.stop();
}

/// A job that is started with setsid(1) is briefly still in its request's process group, because it only leaves the
/// group after the fork.
#[test]
fn a_finished_request_spares_a_kept_job_that_is_still_in_its_process_group() {
    let script = "sh -c 'echo $$ > $ROOM/left; sleep 1000; :' >/dev/null 2>&1 &
                  ZHIT_KEEP=1 sh -c 'echo $$ > $ROOM/kept; until [ -e $ROOM/go ]; do sleep 0.01; done; \
                      echo done > $ROOM/result' >/dev/null 2>&1 &
                  until [ -s $ROOM/left ] && [ -s $ROOM/kept ]; do sleep 0.01; done; echo started";
    let host = Host::with_script(1, &[], script);
    host.patient_client(&["x"]).run().code(0).wrote("started\n");
    wait_for_end(&host, "left");
    host.wait_for_slots(1);
    host.make_file("go");
    assert_eq!(host.wait_for_file("result"), "done");
    host.wait_for_handlers_to_end();
    host.stop();
}

/// The child has an empty environment, so only its parent pid links it to the kept job.
#[test]
fn stopping_a_request_spares_the_children_of_a_kept_job() {
    let child = "echo $$ > $0/child; until [ -e $0/go ]; do sleep 0.01; done; echo done > $0/result";
    let script = format!(
        "ZHIT_KEEP=1 setsid sh -c 'env -i sh -c \"$0\" $ROOM; :' '{child}' >/dev/null 2>&1 &
         sh -c 'echo $$ > $ROOM/left; sleep 1000; :' & wait"
    );
    let host = Host::with_script(1, &["--grace", "0s"], &script);
    let client = host.patient_client(&["x"]).start();
    host.wait_for_file("child");
    host.wait_for_file("left");
    client.end_by(Signal::TERM);
    wait_for_end(&host, "left");
    host.wait_for_slots(1);
    host.make_file("go");
    assert_eq!(host.wait_for_file("result"), "done");
    host.wait_for_handlers_to_end();
    host.stop();
}

/// The job's child has lost `ZHIT_KEEP`, so it looks like a leftover, but it began after the broker's clean-up.
#[test(wide("real time"))]
fn a_killed_workers_successor_and_the_sweep_spare_the_later_children_of_a_kept_job() {
    let job = "echo >$ROOM/kept; until [ -e $ROOM/go ]; do sleep 0.01; done; unset ZHIT_KEEP; \
               sh -c \"echo \\$\\$ >$ROOM/child; until [ -e $ROOM/on ]; do sleep 0.01; done\"; echo $? >$ROOM/result";
    let script =
        format!("ZHIT_KEEP=1 setsid sh -c '{job}' >/dev/null 2>&1 & sh -c 'echo $$ >$ROOM/left; sleep 1000; :'");
    let mut host = Host::with_script(1, &[], &script);
    let client = host.patient_client(&["x"]).start();
    host.wait_for_file("kept");
    host.wait_for_file("left");
    host.take_worker().end_by(Signal::KILL);
    // The client hears of the loss only after the clean-up.
    client.wait().code(6);
    wait_for_end(&host, "left");
    host.make_file("go");
    host.wait_for_file("child");
    let mut directories = fs::read_dir(host.runtime_dir().join("scratch")).unwrap();
    let leftover = directories.next().unwrap().unwrap().path().join("leftover");
    host.start_worker(&["--", "cat"]);
    host.patient_client(&["x"]).run().code(0);
    // A sweep removes files after it has killed processes.
    fs::write(&leftover, "").unwrap();
    eventually("the next sweep", || (!leftover.exists()).then_some(()));
    host.make_file("on");
    assert_eq!(host.wait_for_file("result"), "0");
}

#[test]
fn a_request_does_not_end_the_daemons_of_another_one() {
    let script = "read -r name; (setsid sh -c \"echo \\$\\$ > $ROOM/$name; exec sleep 1000\" >/dev/null 2>&1 &)
                  until [ -s $ROOM/$name ]; do sleep 0.01; done; [ $name = short ] || exec sleep 1000";
    let host = Host::with_script(2, &["--grace", "0s"], script);
    let long = host.patient_client(&["long"]).start();
    let pid = host.wait_for_file("long");
    host.patient_client(&["short"]).run().code(0);
    wait_for_end(&host, "short");
    assert!(
        fs::exists(format!("/proc/{pid}")).expect("/proc"),
        "its request still runs"
    );
    long.end_by(Signal::TERM);
    wait_for_end(&host, "long");
    host.stop();
}

/// sudo(8) clears the environment, and servers that set their process title overwrite it. Since a second request is
/// running, only the inherited pipes show which request the process belongs to.
#[test]
fn a_finished_request_ends_processes_without_its_environment() {
    let script = "read -r name; [ $name = short ] || { echo x > $ROOM/runs; exec sleep 1000; }
                  env -i setsid --fork sh -c 'echo $$ > $0; exec sleep 1000' $ROOM/short >/dev/null 2>&1
                  until [ -s $ROOM/short ]; do sleep 0.01; done";
    let host = Host::with_script(2, &["--grace", "0s"], script);
    let long = host.patient_client(&["long"]).start();
    host.wait_for_file("runs");
    host.patient_client(&["short"]).run().code(0);
    wait_for_end(&host, "short");
    long.end_by(Signal::TERM);
    host.stop();
}

#[test]
fn an_untraceable_process_is_killed_with_the_last_request_that_could_have_started_it() {
    let script = "read -r name; [ $name = first ] || exit 0
                  env -i setsid --fork sh -c 'echo $$ > $0; exec sleep 1000' $ROOM/first >/dev/null 2>&1 3>&-
                  exec sleep 1000";
    let host = Host::with_script(2, &["--grace", "0s"], script);
    let first = host.patient_client(&["first"]).start();
    let pid = host.wait_for_file("first");
    host.patient_client(&["second"]).run().code(0);
    assert!(
        fs::exists(format!("/proc/{pid}")).expect("/proc"),
        "its request still runs"
    );
    first.end_by(Signal::TERM);
    wait_for_end(&host, "first");
    host.stop();
}

/// The slot discovers descendants one generation at a time, so a chain this long takes several attempts.
#[test(wide("floods"))]
fn a_finished_request_ends_a_long_chain_of_processes() {
    let link = "if [ $1 = 0 ]; then echo $$ > $ROOM/last; exec sleep 1000; fi; sh -c \"$0\" \"$0\" $(($1 - 1)); :";
    let script = format!(
        "link='{link}'; setsid --fork sh -c \"$link\" \"$link\" 250 >/dev/null 2>&1
         until [ -s $ROOM/last ]; do sleep 0.01; done"
    );
    let host = Host::with_script(1, &[], &script);
    let mut client = host.patient_client(&["x"]).start();
    // The worker kills the processes one by one, with pauses. That can take long on a busy machine, so wait as long as
    // there is progress.
    let is_over = || {
        let has_chain = host.commands().iter().any(|command| command.starts_with("sleep 1000"));
        (!client.is_running() && !has_chain).then_some(())
    };
    while_changing("the end of the chain", || host.commands().len(), is_over);
    client.wait().code(0);
    wait_for_end(&host, "last");
    host.wait_for_slots(1);
    host.stop();
}

#[test]
fn the_broker_ends_all_processes_of_a_dead_worker() {
    let script = "(setsid sh -c 'echo $$ > $ROOM/daemon; sleep 1000; :' &); exec sleep 1000";
    let mut host = Host::with_script(1, &[], script);
    let client = host.patient_client(&["x"]).start();
    host.wait_for_file("daemon");
    host.take_worker().end_by(Signal::KILL);
    client.wait().code(6);
    wait_for_end(&host, "daemon");
    host.stop();
}
