//! Files are deleted from the runtime directory while workers are serving. The workers register again, and no Hit is
//! lost (rule L22).

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write as _;
use std::os::unix::net::UnixDatagram;
use std::path::Path;

use rustix::fs::{FlockOperation, flock};
use rustix::process::Signal;
use support::host::{AMPLE, Host, eventually, signal};

use super::WAITS_FOR_GO;

/// A handler that appends each request to the file `ran`, then echoes it.
const NOTES_REQUESTS: &str = "read n; echo $n >>$ROOM/ran; echo $n";

/// Removes a directory or a worker's state file. `path` is relative to the host's runtime directory, so an empty path
/// removes all of it.
fn remove(host: &Host, path: &str) {
    let removed = host.runtime_dir().join(path);
    if removed.is_dir() {
        return host.while_stopped(|| fs::remove_dir_all(&removed).expect("a directory"));
    }
    let files = fs::read_dir(removed.parent().expect("its directory"))
        .expect("a directory")
        .flatten();
    for file in files
        .map(|file| file.path())
        .filter(|file| file.with_extension("") == removed)
    {
        fs::remove_file(file).expect("a file");
    }
}

/// Deletes `removed` while a Hit is running, then starts a second worker. Both workers are serving a Hit when the first
/// notices the deletion and registers again, and both Hits must survive.
#[track_caller]
fn a_hit_outlives_the_removal_of(removed: &str) {
    let mut host = Host::new();
    host.start_worker(&["--pool", "a", "--", "sh", "-c", WAITS_FOR_GO]);
    host.wait_for_slots(1);
    let long = host.client(&["--pool", "a", "x", "y"]).start();
    host.wait_for_file("started");
    remove(&host, removed);
    let mut first = host.take_worker();
    host.start_worker(&["--pool", "b", "--", "sh", "-c", NOTES_REQUESTS]);
    let mut lines = host.client(&["--pool", "b", "--lines"]).hold_stdin().start();
    let mut stdin = lines.stdin.take().expect("stdin is a pipe");
    stdin.write_all(b"1\n2\n").expect("the client reads");
    lines.wait_for_stdout(4);
    first.wait_for_stderr("are missing; registering anew");
    stdin.write_all(b"3\n4\n").expect("the client reads");
    drop(stdin);
    lines.wait().code(0).quiet().wrote("1\n2\n3\n4\n");
    let ran = fs::read_to_string(host.room().join("ran")).expect("a file");
    assert_eq!(ran, "1\n2\n3\n4\n", "each request runs once");
    host.make_file("go");
    long.wait().code(0).quiet().wrote("x\ny\n");
    host.add_worker(first);
    host.wait_for_slots(2);
    host.stop();
}

#[test(wide("CPU time"))]
fn a_hit_outlives_the_removal_of_its_workers_file() {
    a_hit_outlives_the_removal_of("members/w1");
}

#[test(wide("CPU time"))]
fn a_hit_outlives_the_removal_of_the_members_directory() {
    a_hit_outlives_the_removal_of("members");
}

/// With the directory gone, both workers get the same number.
#[test(wide("CPU time"))]
fn a_hit_outlives_the_removal_of_the_whole_directory() {
    a_hit_outlives_the_removal_of("");
}

/// Only the idle slot is registered again. Counting the running Hit, the worker never has more slots than `--slots`
/// allows.
#[test(wide("CPU time"))]
fn a_worker_offers_its_idle_slots_again_after_the_removal_of_its_directory() {
    let mut host = Host::new();
    host.start_worker(&["--slots", "2", "--", "sh", "-c", WAITS_FOR_GO]);
    host.wait_for_slots(2);
    let long = host.client(&["x"]).start();
    host.wait_for_file("started");
    host.while_stopped(|| fs::remove_dir_all(host.runtime_base()).expect("the directory"));
    host.wait_for("the idle slot, and the slot of the Hit", |pong| {
        let slots: Vec<_> = pong.workers.iter().map(|worker| (worker.slots, worker.busy)).collect();
        slots.len() == 2 && slots.contains(&(1, 1)) && slots.contains(&(1, 0))
    });
    fs::remove_file(host.room().join("started")).expect("a file");
    let second = host.client(&["y"]).start();
    host.wait_for_file("started");
    let mut third = host.client(&["--wait", AMPLE, "z"]).start();
    third.wait_for_stderr("no slot of pool default became free");
    third.wait().code(5).says("2 of 2 are leased");
    host.make_file("go");
    long.wait().code(0).quiet().wrote("x\n");
    second.wait().code(0).quiet().wrote("y\n");
    host.wait_for_slots(2);
    host.stop();
}

/// A broker lingers for a few seconds after its last worker exits, so its cleanup may run after the directory has been
/// emptied and reused.
#[test(wide("CPU time"))]
fn an_old_broker_spares_the_files_of_new_workers_after_its_directory_was_emptied() {
    for emptied in ["", "default/alpha"] {
        let mut host = Host::new();
        host.start_worker(&["--builtin", "echo"]);
        host.wait_for_slots(1);
        let before = host.elected_broker().expect("a broker");
        host.take_worker().end_by(Signal::TERM).code(0);
        signal(before, Signal::STOP);
        for entry in fs::read_dir(host.runtime_base().join(emptied)).expect("it").flatten() {
            let path = entry.path();
            let removed = fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path));
            removed.expect("a file or a directory");
        }
        host.start_worker(&["--builtin", "echo"]);
        host.wait_for_slots(1);
        let members = || {
            let entries = fs::read_dir(host.runtime_dir().join("members")).expect("the new directory");
            let names = entries
                .flatten()
                .filter_map(|entry| entry.file_name().into_string().ok());
            names.collect::<BTreeSet<_>>()
        };
        let files = members();
        assert!(files.iter().any(|name| name.starts_with("w1.")), "{files:?}");
        signal(before, Signal::CONT);
        eventually("the end of the broker without files", || {
            (!host.elected_brokers().contains(&before)).then_some(())
        });
        assert_eq!(members(), files, "emptied: {emptied:?}");
        host.client(&["x"]).run().code(0).quiet().wrote("x\n");
        host.stop();
    }
}

#[test(wide("real time"))]
fn a_worker_retries_if_registering_again_fails() {
    let mut host = Host::new();
    host.start_worker(&["--builtin", "echo"]);
    host.wait_for_slots(1);
    let dir = host.runtime_dir();
    host.while_stopped(|| {
        fs::remove_dir_all(&dir).expect("the directory");
        File::create(&dir).expect("a file in place of the directory");
    });
    host.worker().wait_for_stderr("trying again every interval");
    fs::remove_file(&dir).expect("the file");
    host.wait_for_slots(1);
    host.client(&["x"]).run().code(0).quiet().wrote("x\n");
    host.stop();
}

#[test(wide("real time"))]
fn a_worker_still_reaps_its_broker_after_registering_again() {
    let mut host = Host::new();
    host.start_worker(&[]);
    host.wait_for_slots(1);
    remove(&host, "members/w1");
    host.worker().wait_for_stderr("are missing; registering anew");
    host.wait_for_slots(1);
    let broker = host.elected_broker().expect("a broker");
    signal(broker, Signal::KILL);
    eventually("the broker to be reaped, not left as a zombie", || {
        (!Path::new(&format!("/proc/{broker}")).exists()).then_some(())
    });
    host.wait_for_slots(1);
    host.stop();
}

/// Also checks that the worker does not tell its service manager that it is stopping.
#[test(wide("CPU time"))]
fn a_worker_still_reloads_its_layout_after_registering_again() {
    let mut host = Host::new();
    let layout = host.room().join("layout.yaml");
    let write = |script: &str| {
        let text = format!("cluster: default\npools:\n  default: {{handler: '{script}'}}\n");
        fs::write(&layout, text).expect("a layout");
    };
    let manager = UnixDatagram::bind(host.room().join("manager")).expect("a socket");
    write(WAITS_FOR_GO);
    let path = layout.to_str().expect("a path");
    let worker = host.zhit(&["worker", "--layout", path]);
    let worker = worker.env("NOTIFY_SOCKET", host.room().join("manager")).start();
    host.add_worker(worker);
    host.wait_for_slots(1);
    let long = host.client(&["x"]).start();
    host.wait_for_file("started");
    remove(&host, "members/w1");
    host.worker().wait_for_stderr("are missing; registering anew");
    write("echo new");
    host.worker().signal(Signal::HUP);
    host.worker().wait_for_stderr("the layout was read again");
    host.make_file("go");
    long.wait().code(0).wrote("x\n");
    host.client(&["--wait", "20s", "x"]).run().code(0).wrote("new\n");
    manager.set_nonblocking(true).expect("a socket");
    let mut message = [0; 64];
    while let Ok(length) = manager.recv(&mut message) {
        assert_eq!(&message[..length], b"READY=1\n");
    }
    host.stop();
}

/// The new broker uses the state files to tell which workers are alive, and kills the handlers of the rest. It must not
/// mistake this worker for a dead one.
#[test(wide("real time"))]
fn a_hit_outlives_its_broker_and_the_removal_of_its_workers_files() {
    for removed in ["members/w1", "members"] {
        let mut host = Host::new();
        host.start_worker(&["--", "sh", "-c", WAITS_FOR_GO]);
        host.wait_for_slots(1);
        let client = host.client(&["x", "y"]).start();
        host.wait_for_file("started");
        remove(&host, removed);
        let first = host.elected_broker().expect("a broker");
        signal(first, Signal::KILL);
        // The worker soon registers again and is then listed twice.
        host.wait_for("the Hit at the next broker", |pong| {
            pong.pid != first && pong.workers.iter().any(|worker| worker.busy == 1)
        });
        host.make_file("go");
        client.wait().code(0).wrote("x\ny\n");
        host.stop();
    }
}

/// The first worker to notice the removal creates a new lock file and starts a broker. The other worker holds no lock
/// in the new file yet, but must not be taken for dead.
#[test(wide("CPU time"))]
fn hits_outlive_the_removal_of_the_lock_file() {
    let mut host = Host::new();
    let script = "echo $$ > $ROOM/$ZHIT_POOL; until [ -e $ROOM/go ]; do sleep 0.01; done; cat";
    let mut clients = Vec::new();
    for pool in ["a", "b"] {
        host.start_worker(&["--pool", pool, "--", "sh", "-c", script]);
        host.wait_for("an idle slot", |pong| {
            pong.workers.iter().any(|worker| worker.slots > worker.busy)
        });
        clients.push(host.client(&["--pool", pool, "x"]).start());
        host.wait_for_file(pool);
    }
    let (mut late, mut first) = (host.take_worker(), host.take_worker());
    let before = host.elected_broker().expect("a broker");
    late.signal(Signal::STOP);
    fs::remove_file(host.runtime_dir().join("host.lock")).expect("the file");
    first.wait_for_stderr("are missing; registering anew");
    host.wait_for("the next broker", |pong| pong.pid != before);
    late.signal(Signal::CONT);
    late.wait_for_stderr("are missing; registering anew");
    host.make_file("go");
    for client in clients {
        client.wait().code(0).wrote("x\n");
    }
    host.add_worker(first);
    host.add_worker(late);
    host.wait_for_slots(2);
    host.stop();
}

/// A worker holds two locks that prove it is alive. An interrupted `rm -r` can remove both but leave the state file
/// that lists its handlers.
#[test(wide("CPU time"))]
fn a_hit_outlives_the_removal_of_both_locks_of_its_worker() {
    let mut host = Host::new();
    host.start_worker(&["--", "sh", "-c", WAITS_FOR_GO]);
    host.wait_for_slots(1);
    let client = host.client(&["--ttl", "1m", "x"]).start();
    host.wait_for_file("started");
    host.worker().signal(Signal::STOP);
    signal(host.elected_broker().expect("a broker"), Signal::KILL);
    host.wait_for_elected_broker_to_exit();
    fs::remove_dir_all(host.runtime_dir().join("scratch")).expect("the directory");
    fs::remove_file(host.runtime_dir().join("host.lock")).expect("the file");
    // Start and stop a broker, which forces it to clean up after any worker that it considers dead.
    host.start_broker(&["--grace", "1ms"]);
    host.take_broker().end_by(Signal::TERM).code(0);
    host.worker().signal(Signal::CONT);
    host.worker().wait_for_stderr("are missing; registering anew");
    host.make_file("go");
    client.wait().code(0).wrote("x\n");
    host.wait_for_slots(1);
    host.stop();
}

/// An operator frees space with `rm -rf scratch/*`. Both a broker and a new worker look for dead workers' handlers.
#[test]
fn a_hit_outlives_the_replacement_of_its_workers_directory() {
    let mut host = Host::new();
    host.start_broker(&[]);
    host.start_worker(&["--", "sh", "-c", WAITS_FOR_GO]);
    host.wait_for_slots(1);
    let client = host.patient_client(&["x"]).start();
    host.wait_for_file("started");
    for entry in fs::read_dir(host.runtime_dir().join("scratch")).unwrap().flatten() {
        fs::remove_dir_all(entry.path()).unwrap();
        fs::create_dir(entry.path()).unwrap();
    }
    host.worker().wait_for_stderr("registering anew");
    host.start_worker(&["--pool", "other", "--builtin", "hello"])
        .wait_for_stderr("serves pool");
    // A broker cleans up before it exits.
    host.take_broker().end_by(Signal::TERM).code(0);
    host.make_file("go");
    client.wait().code(0).wrote("x\n");
    host.wait_for_slots(2);
    host.stop();
}

/// Removes files like systemd-tmpfiles, but regardless of their age. Skips locked files, and locked directories with
/// their contents.
fn clean(path: &Path) {
    let Ok(file) = File::open(path) else { return };
    if flock(&file, FlockOperation::NonBlockingLockExclusive).is_err() {
        return;
    }
    if path.is_dir() {
        let entries = fs::read_dir(path).expect("a directory").flatten();
        entries.for_each(|entry| clean(&entry.path()));
        let _ = fs::remove_dir(path);
    } else {
        let _ = fs::remove_file(path);
    }
}

#[test]
fn systemd_tmpfiles_removes_no_files_of_a_running_host() {
    let host = Host::serving(2, &["--", "cat"]);
    let base = host.runtime_base();
    let levels = [
        "",
        "default",
        "default/alpha",
        "default/alpha/members",
        "default/alpha/scratch",
    ];
    let count = || levels.map(|level| fs::read_dir(base.join(level)).map_or(0, Iterator::count));
    let before = count();
    // systemd-tmpfiles could be configured to clean any of these directories.
    for level in levels {
        clean(&base.join(level));
    }
    assert_eq!(count(), before);
    host.client(&["x"]).run().code(0).wrote("x\n");
    clean(&host.room());
    assert!(!host.room().exists(), "a directory without a lock is removed");
}

#[test(wide("CPU time"))]
fn a_worker_that_has_registered_anew_counts_once_in_a_broadcast() {
    let mut host = Host::new();
    host.start_worker(&["--slots", "2", "--on-broadcast", "cat", "--", "sh", "-c", WAITS_FOR_GO]);
    host.wait_for_slots(2);
    let long = host.client(&["x"]).start();
    host.wait_for_file("started");
    remove(&host, "");
    host.wait_for("both entries", |pong| {
        pong.workers.iter().filter(|worker| !worker.expected).count() == 2
    });
    host.zhit(&["broadcast", "deploy"])
        .run()
        .code(0)
        .says("expected 1 = 1 ok");
    host.make_file("go");
    long.wait().code(0);
    host.stop();
}
