//! Handlers that run as a different user, so that their worker is not allowed to signal them.

use std::fs;
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};

use harness::Test;
use rustix::process::{Pid, Signal, kill_process};
use support::host::{Host, Process, Start, eventually};

use crate::test;

pub(crate) fn trials() -> Vec<Test> {
    vec![
        test(&["root", "setpriv"], the_socket_of_another_user_is_explained),
        test(
            &["root", "setpriv"],
            an_exiting_worker_names_a_process_that_it_cannot_kill,
        ),
        test(&["root", "setpriv"], a_program_behind_a_closed_directory_is_explained),
        test(&["root", "setpriv"], a_file_behind_a_closed_directory_is_explained),
        test(&["root", "setpriv"], a_slot_waits_for_a_process_that_cannot_be_killed),
        test(
            &["root", "setpriv", "setsid"],
            a_slot_waits_for_a_daemon_of_another_user,
        ),
        test(
            &["root", "setpriv", "cgroups"],
            a_control_group_ends_processes_of_other_users,
        ),
    ]
}

/// The worker's uid. It needs no account.
const USER: u32 = 12345;

/// Creates a host for `USER`, with a setuid program that becomes root like sudo(8).
fn host() -> Host {
    let host = Host::new();
    let room = host.room();
    for dir in [room.parent().expect("a directory"), &room] {
        chown(dir, Some(USER), Some(USER)).expect("a new owner");
    }
    host.write_program("as-root", "4755", fs::read("/usr/bin/setpriv").expect("setpriv"));
    host
}

/// Prepares a zhit command that runs as `USER`, optionally in a control group.
fn zhit(host: &Host, group: Option<&Path>, arguments: &str) -> Start {
    let enter = group.map_or_else(String::new, |group| {
        format!("echo $$ > {}/cgroup.procs; ", group.display())
    });
    let script = format!("{enter}exec setpriv --reuid={USER} --regid={USER} --clear-groups -- \"$0\" {arguments}");
    host.run_program("sh", &["-c", &script, env!("CARGO_BIN_EXE_zhit")])
}

/// Starts a worker whose handler spawns a process as root, then cancels the request. Returns the pid of that process.
fn stop_request(host: &mut Host, group: Option<&Path>) -> Pid {
    let handler =
        "'$ROOM/as-root --reuid=0 --regid=0 --clear-groups sh -c \"echo \\$\\$ > $ROOM/pid; exec sleep 1000\"; :'";
    let worker = zhit(host, group, &format!("worker --grace 0s -- sh -c {handler}")).start();
    host.add_worker(worker);
    let client: Process = zhit(host, None, "client --wait 30s x").start();
    let pid = host.wait_for_file("pid");
    eventually("the program that the worker will name", || {
        (fs::read_to_string(format!("/proc/{pid}/comm")).ok()? == "sleep\n").then_some(())
    });
    client.end_by(Signal::TERM);
    pid.parse().ok().and_then(Pid::from_raw).expect("a process id")
}

/// A virtual environment that root has made links its Python into root's home directory.
fn a_program_behind_a_closed_directory_is_explained() {
    let host = host();
    let setup = "cd $ROOM; mkdir -m 700 private; cp /bin/cat private/python; ln -s private/python python; \
                 echo \"#!$ROOM/python\" >script; chmod 755 script";
    host.run_program("sh", &["-ec", setup]).run().code(0);
    let closed = host.room().canonicalize().expect("a path").join("private");
    let cause = format!(
        "is behind the directory {}, which this user may not enter",
        closed.display()
    );
    for program in ["private/python", "python", "script"] {
        let serve = zhit(
            &host,
            None,
            &format!("serve --listen $ROOM/app.sock -- $ROOM/{program}"),
        );
        assert!(!serve.run().says(&cause).stderr.contains("chmod"), "{program}");
    }
}

fn a_file_behind_a_closed_directory_is_explained() {
    let host = host();
    let setup = "cd $ROOM; mkdir -m 700 private; echo x >private/file";
    host.run_program("sh", &["-ec", setup]).run().code(0);
    let closed = host.room().canonicalize().expect("a path").join("private");
    let cause = format!("this user may not enter the directory {};", closed.display());
    for words in [
        "keygen -y --key $ROOM/private/file",
        "worker --sandbox --allow-read $ROOM/private/file -- cat",
    ] {
        zhit(&host, None, words).run().says(&cause);
    }
}

fn the_socket_of_another_user_is_explained() {
    let (theirs, ours) = (host(), Host::new());
    let serve = zhit(&theirs, None, "serve --listen $ROOM/app.sock --per-request -- cat").start();
    zhit(&theirs, None, "client --pool $ROOM/app.sock --wait 1h x")
        .run()
        .code(0);
    let client = ours.zhit(&["client", "x", "--wait", "0s", "--pool"]);
    let ended = client.arg(theirs.room().join("app.sock")).run();
    ended
        .code(5)
        .says("the socket belongs to user 12345, and --pool finds only");
    serve.end_by(Signal::TERM).code(0);
    theirs.stop();
}

fn an_exiting_worker_names_a_process_that_it_cannot_kill() {
    let mut host = host();
    let pid = stop_request(&mut host, None);
    let ended = host.take_worker().end_by(Signal::TERM).code(0);
    ended.says("cannot kill processes that a handler or server has started: sleep (pid ");
    kill_process(pid, Signal::KILL).expect("the process runs");
    host.wait_for_handlers_to_end();
    host.stop();
}

fn a_slot_waits_for_a_process_that_cannot_be_killed() {
    let mut host = host();
    let pid = stop_request(&mut host, None);
    host.worker()
        .wait_for_stderr("cannot kill processes that a handler has started: sleep (pid ");
    host.wait_for("a busy slot", |pong| pong.workers.iter().any(|worker| worker.busy == 1));
    kill_process(pid, Signal::KILL).expect("the process runs");
    host.wait_for_slots(1);
    host.stop();
}

/// The daemon has left the process group, and the worker cannot inspect its environment or its pipes.
fn a_slot_waits_for_a_daemon_of_another_user() {
    let mut host = host();
    let daemon = "setsid --fork sh -c \"echo \\$\\$ > $ROOM/pid; exec sleep 1000\" >/dev/null 2>&1 </dev/null";
    let handler = format!(
        "'$ROOM/as-root --reuid=0 --regid=0 --clear-groups {daemon}; until [ -s $ROOM/pid ]; do sleep 0.01; done'"
    );
    let worker = zhit(&host, None, &format!("worker -- sh -c {handler}")).start();
    host.add_worker(worker);
    zhit(&host, None, "client --wait 30s x").run().code(0);
    let pid = host.wait_for_file("pid").parse().ok().and_then(Pid::from_raw);
    host.worker()
        .wait_for_stderr("cannot kill processes that a handler has started: ");
    kill_process(pid.expect("a process id"), Signal::KILL).expect("the process runs");
    host.wait_for_slots(1);
    host.stop();
}

/// A control group that belongs to the worker's user, as with systemd's `Delegate=yes`.
struct Delegated(PathBuf);

impl Delegated {
    fn new() -> Self {
        let mounts = fs::read_to_string("/proc/mounts").expect("/proc");
        let mount = mounts.lines().find(|line| line.split(' ').nth(2) == Some("cgroup2"));
        let mount = mount.and_then(|line| line.split(' ').nth(1)).expect("control groups");
        let group = Path::new(mount).join(format!("zhit-test-{}", std::process::id()));
        fs::create_dir(&group).expect("a control group");
        for file in ["", "cgroup.procs", "cgroup.subtree_control", "cgroup.threads"] {
            chown(group.join(file), Some(USER), None).expect("a new owner");
        }
        Self(group)
    }
}

impl Drop for Delegated {
    fn drop(&mut self) {
        // Removal fails if a failed test has left a process in the group.
        let _ = fs::remove_dir(&self.0);
    }
}

fn a_control_group_ends_processes_of_other_users() {
    let (mut host, group) = (host(), Delegated::new());
    let pid = stop_request(&mut host, Some(&group.0));
    eventually("the end of the process", || {
        kill_process(pid, Signal::CONT).is_err().then_some(())
    });
    host.wait_for_slots(1);
    host.stop();
}
