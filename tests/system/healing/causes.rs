//! The causes of lasting damage that need more than a kill: a full volume, a failed removal, and reused namespaces.

use std::fs;

use harness::Test;
use rustix::process::Signal;
use support::host::{Host, eventually};

use super::NEEDS;
use super::site::container;
use crate::test;

pub(super) fn trials() -> Vec<Test> {
    vec![
        test(&NEEDS, a_worker_starts_on_a_volume_that_a_killed_request_has_filled),
        test(&NEEDS, a_failed_removal_is_repeated),
        test(
            &NEEDS,
            a_container_does_not_inherit_the_host_of_its_namespaces_last_user,
        ),
        test(
            &NEEDS,
            a_broker_in_another_container_spares_a_worker_whose_directory_was_removed,
        ),
    ]
}

/// The second start has the same host name, and the third a new one.
fn a_worker_starts_on_a_volume_that_a_killed_request_has_filled() {
    let host = Host::new();
    let job =
        "read -r request; [ $request = small ] || { cat /dev/zero >$ZHIT_DIR/big; touch $ROOM/full; sleep 1000; }";
    let script = r#"set -e
        mkdir $ZHIT_RUNTIME_DIR
        mount -t tmpfs -o size=8m,mode=700 none $ZHIT_RUNTIME_DIR
        for ZHIT_HOST in alpha alpha beta; do
            unshare --pid --fork --kill-child --mount-proc zhit worker -- sh -c "$JOB" &
            container=$!
            zhit client --wait 20s small
            zhit client --ttl 2s large &
            until rm $ROOM/full 2>/dev/null; do sleep 0.02; done
            kill -KILL $container
            wait
        done"#;
    container(&host, &[], script).env("JOB", job).run().code(0);
}

/// Nobody can remove a directory while something is mounted in it, and the mounted files are not zhit's.
fn a_failed_removal_is_repeated() {
    let host = Host::new();
    let script = r"set -e
        export TMPDIR=$ROOM
        mkdir $ROOM/data
        echo kept >$ROOM/data/file
        zhit worker --sandbox --framing lines -- sh -c 'while read -r _; do echo $ZHIT_DIR $HOME; done' 2>$ROOM/log &
        hit=$(zhit client --wait 1m --open --ttl 1m)
        dirs=$(zhit client --hit $hit x)
        for dir in $dirs; do mkdir $dir/busy; mount --bind $ROOM/data $dir/busy; touch $dir/upload; done
        zhit client --close $hit
        for dir in $dirs; do while [ -e $dir/upload ]; do sleep 0.02; done; done
        until grep -q 'cannot remove scratch directory' $ROOM/log; do sleep 0.02; done
        for dir in $dirs; do umount $dir/busy; done
        for dir in $dirs; do while [ -e $dir ]; do sleep 0.1; done; done
        cat $ROOM/data/file";
    container(&host, &[], script).run().code(0).wrote("kept\n");
}

/// Beta restarts in another network namespace, and then alpha starts in beta's old one.
fn a_container_does_not_inherit_the_host_of_its_namespaces_last_user() {
    let host = Host::new();
    let start = |name: &str, options: &[&str]| {
        let script = format!("hostname {name}; unset ZHIT_HOST; exec zhit worker");
        let mut worker = container(&host, options, &script).start();
        worker.wait_for_stderr("serves pool");
        assert!(worker.has_said(&format!("{name}/w1 serves")), "{name} is another host");
        worker
    };
    start("beta", &[]).end_by(Signal::KILL);
    host.wait_for_handlers_to_end();
    let _beta = start("beta", &["--net"]);
    start("alpha", &[]);
}

fn a_broker_in_another_container_spares_a_worker_whose_directory_was_removed() {
    let mut host = Host::new();
    host.start_broker(&[]);
    let job = "echo kept >$ZHIT_DIR/file; echo >$ROOM/started; until [ -e $ROOM/go ]; do sleep 0.02; done; cat $ZHIT_DIR/file";
    let worker = container(&host, &[], "exec zhit worker -- sh -c \"$JOB\"");
    let mut worker = worker.env("JOB", job).start();
    host.wait_for_slots(1);
    for entry in fs::read_dir(host.runtime_dir().join("scratch")).expect("a directory") {
        fs::remove_dir(entry.expect("an entry").path()).expect("the worker's directory");
    }
    let client = host.patient_client(&["x"]).start();
    host.wait_for_file("started");
    worker.wait_for_stderr("registering anew");
    // A broker cleans up before it exits.
    host.take_broker().end_by(Signal::TERM).code(0);
    eventually("the next broker", || host.pong_now());
    host.make_file("go");
    client.wait().code(0).wrote("kept\n");
}
