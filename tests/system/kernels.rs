//! Runs zhit as if on an old kernel, or in a container whose seccomp profile predates newer system calls, by blocking
//! those calls with a filter. Also covers valgrind, and the kernel's clocks and scheduling policies.

use std::assert_matches;
use std::fs;
use std::time::Duration;

use harness::Test;
use nix::libc;
use rustix::process::Signal;
use seccompiler::sock_filter;
use support::cluster::short_silence;
use support::host::{Host, eventually, signal};
use support::site::{Reply, SocketHost};
use zhit::os::clock;
use zhit::runtime::state::BrokerFile;

use crate::documents::sessions;
use crate::namespaces::Network;
use crate::test;

pub(crate) fn trials() -> Vec<Test> {
    vec![
        test(&[], the_manuals_clusters_work_on_linux_4_18),
        test(&["flock"], a_host_serves_on_linux_4_18),
        test(&["flock"], a_host_serves_if_a_container_forbids_newer_system_calls),
        test(&["valgrind"], a_request_runs_under_valgrind),
        test(
            &["time namespaces"],
            the_clock_counts_the_time_that_the_machine_was_suspended,
        )
        .default_tier(),
        test(
            &["root", "setpriv", "chrt"],
            a_user_can_change_the_scheduling_policy_of_a_worker,
        ),
        test(
            &["python3", "curl", "root", "nsenter", "bridges"],
            the_probe_of_a_pod_answers_with_and_without_ipv6,
        ),
    ]
}

/// The first system call that is newer than Linux 4.18. From here on, all architectures use the same numbers.
const FIRST_NEWER_CALL: u32 = 424;

/// Makes every system call that is newer than Linux 4.18 fail with `errno`, in this test's process and all that it
/// starts.
fn refuse_newer_calls(errno: i32) {
    let step = |code: u32, k: u32, jt: u8| sock_filter {
        code: code as u16,
        jt,
        jf: 0,
        k,
    };
    let fail = |errno: i32| step(libc::BPF_RET, libc::SECCOMP_RET_ERRNO | errno.cast_unsigned(), 0);
    let filter = [
        step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0),
        // After any error but ENOSYS, a recent glibc cannot start threads at all.
        step(libc::BPF_JMP | libc::BPF_JEQ, libc::SYS_clone3 as u32, 3),
        step(libc::BPF_JMP | libc::BPF_JGE, FIRST_NEWER_CALL, 1),
        step(libc::BPF_RET, libc::SECCOMP_RET_ALLOW, 0),
        fail(errno),
        fail(libc::ENOSYS),
    ];
    seccompiler::apply_filter_all_threads(&filter).expect("cannot filter system calls");
    let opened = rustix::process::pidfd_open(rustix::process::getpid(), rustix::process::PidfdFlags::empty());
    assert_eq!(opened.err().map(rustix::io::Errno::raw_os_error), Some(errno));
}

/// In the second session, a broker hangs and its workers replace it.
fn the_manuals_clusters_work_on_linux_4_18() {
    refuse_newer_calls(libc::ENOSYS);
    sessions::run_below("## In a cluster", include_str!("../../README.md"));
    sessions::run_below("## Start a worker", include_str!("../../docs/start.md"));
}

fn a_host_serves_on_linux_4_18() {
    refuse_newer_calls(libc::ENOSYS);
    use_what_needs_a_fallback();
}

fn a_host_serves_if_a_container_forbids_newer_system_calls() {
    refuse_newer_calls(libc::EPERM);
    use_what_needs_a_fallback();
}

fn use_what_needs_a_fallback() {
    end_handlers();
    end_brokers();
    keep_no_lock_of_the_starter();
    move_a_caller_at_shutdown();
}

/// The caller has a slot, but has sent no request.
fn move_a_caller_at_shutdown() {
    let worker = ["--grace", "100ms", "--builtin", "hello"];
    let mut site = SocketHost::of(Host::serving(1, &worker), &[]);
    let mut client = site.connect();
    client.choose("label=silent");
    site.host.wait_for("a leased slot", |pong| {
        pong.workers.iter().any(|worker| worker.busy > 0)
    });
    site.host.take_worker().end_by(Signal::TERM).code(0);
    site.host.start_worker(&worker);
    let reply = client.ask(b"t");
    assert_matches!(reply, Reply::Answer(_));
    drop(client);
    site.stop();
}

fn end_handlers() {
    let mut host = Host::new();
    let script = "case $(cat) in hang) exec sleep 1000;; *) echo served;; esac";
    host.start_worker(&["--grace", "0s", "--", "sh", "-c", script]);
    let ask = |words: &[&str]| host.client(&[&["--wait", "30s"], words].concat()).run();
    ask(&["x"]).code(0).wrote("served\n");
    // The slot notices when the handler exits, and serves the next client.
    ask(&["--timeout", "100ms", "hang"]).code(124);
    ask(&["x"]).code(0).wrote("served\n");
    let broker = host.elected_broker().expect("a broker");
    assert!(host.commands().len() >= 2, "the worker and its broker {broker}");
    host.take_worker().end_by(Signal::TERM).code(0);
    // The broker kills the processes that a dead worker left behind.
    let script = "sh -c 'echo $$ > $ROOM/child; sleep 1000; :'; :";
    host.start_worker(&["--pool", "b", "--", "sh", "-c", script]);
    let client = host.client(&["--pool", "b", "--wait", "30s", "x"]).start();
    let child = host.wait_for_file("child");
    host.take_worker().end_by(Signal::KILL);
    client.wait().code(6);
    let state = fs::read_to_string(format!("/proc/{child}/stat")).unwrap_or_default();
    assert!(state.is_empty() || state.contains(") Z "), "{state}");
    host.stop();
}

/// Ends a broker in each of the three ways: by a vote, by a takeover and by `--stop`.
fn end_brokers() {
    let mut host = Host::new();
    host.start_worker(&[&short_silence("500ms")[..], &["--builtin", "echo"]].concat());
    host.wait_for_slots(1);
    signal(host.broker_state().pid, Signal::STOP);
    host.client(&["--wait", "30s", "x"]).run().code(0).wrote("x\n");
    assert!(host.incident().is_some());
    host.start_broker(&[]);
    host.take_worker().end_by(Signal::TERM).code(0);
    host.zhit(&["broker", "--stop"]).run().code(0);
    host.take_broker().wait().code(0);
    host.stop();
}

/// A script holds a lock while it runs a worker. Neither the handler nor the broker may inherit it.
fn keep_no_lock_of_the_starter() {
    let mut host = Host::new();
    let script = r#"exec 9>"$ROOM/lock" && flock 9 && exec zhit worker -- sh -c 'ls -l /proc/$$/fd/'"#;
    let worker = host.run_program("sh", &["-c", script]).start();
    host.add_worker(worker);
    let of_handler = host.patient_client(&["x"]).run().code(0).text();
    let listing = format!("/proc/{}/fd/", host.broker_state().pid);
    let of_broker = host.run_program("ls", &["-l", &listing]).run().text();
    for files in [of_handler, of_broker] {
        assert!(files.contains(" 2 -> ") && !files.contains("room/lock"), "{files}");
    }
    host.stop();
}

/// valgrind unmaps the vDSO, and older versions have no pidfds.
fn a_request_runs_under_valgrind() {
    let host = Host::new();
    let client = ["client", "--local", "--wait", "1m", "--handler", "cat", "hello"];
    let words = [&["-q", "--tool=none", "--trace-children=yes", "zhit"][..], &client].concat();
    host.run_program("valgrind", &words).run().code(0).wrote("hello\n");
    host.stop();
}

/// A suspend puts `CLOCK_BOOTTIME` ahead of `CLOCK_MONOTONIC`, and so does this time namespace. With a clock that
/// missed the difference, a process could not tell that it had slept (rule O5).
fn the_clock_counts_the_time_that_the_machine_was_suspended() {
    const SUSPENDED: Duration = Duration::from_secs(1_000_000);
    let host = Host::new();
    let before = clock::now();
    let ahead = format!("--boottime={}", SUSPENDED.as_secs());
    let words = [
        "--user",
        "--map-root-user",
        "--time",
        &ahead,
        "--fork",
        "zhit",
        "broker",
    ];
    let unshare = host.run_program("unshare", &words).start();
    let pid = host.broker_state().pid;
    let file = BrokerFile::find(&host.open_dir())
        .expect("a directory")
        .expect("a file");
    let turned_at = eventually("a turn of the broker", || {
        Some(file.turned_at()).filter(|at| *at >= before)
    });
    assert!(turned_at.since(before) >= SUSPENDED, "{turned_at:?} after {before:?}");
    signal(pid, Signal::TERM);
    unshare.wait().code(0);
    host.stop();
}

/// Runs a command as on a kernel without IPv6: `socket(AF_INET6, …)` fails with EAFNOSUPPORT.
const WITHOUT_IPV6: &str = r#"
import ctypes, os, struct, sys
LOAD, EQUAL, RETURN, ALLOW, FAIL, SOCKET = 0x20, 0x15, 0x06, 0x7fff0000, 0x00050000, 41 if os.uname().machine == "x86_64" else 198
steps = [(LOAD, 0, 0, 0), (EQUAL, 0, 3, SOCKET), (LOAD, 0, 0, 16), (EQUAL, 0, 1, 10), (RETURN, 0, 0, FAIL | 97), (RETURN, 0, 0, ALLOW)]
code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
program = ctypes.create_string_buffer(struct.pack("HxxxxxxP", len(steps), ctypes.addressof(code)))
prctl = ctypes.CDLL(None).prctl
assert prctl(38, 1, 0, 0, 0) == 0 and prctl(22, 2, program, 0, 0) == 0, "cannot filter system calls"
os.execvp(sys.argv[1], sys.argv[1:])
"#;

fn the_probe_of_a_pod_answers_with_and_without_ipv6() {
    let example = include_str!("../../examples/kubernetes/zhit.yaml");
    let (_, rest) = example.split_once("[zhit, metrics, '").expect("the command");
    let (address, _) = rest.split_once('\'').expect("its address");
    let network = Network::new(&["pod"], "");
    let pod = &network.hosts[0];
    let with_ipv6 = pod.zhit(&["metrics", address]);
    let without = pod.run_program("python3", &["-c", WITHOUT_IPV6, "zhit", "metrics", address]);
    for (start, own) in [(with_ipv6, &["10.77.0.1", "[::1]"][..]), (without, &["10.77.0.1"])] {
        let mut server = start.start();
        server.wait_for_stderr("serving http://");
        for ip in own {
            let words = ["-sg", "--noproxy", "*", &format!("http://{ip}:9420/healthz")];
            let answer = pod.run_program("curl", &words).run().code(0).text();
            assert!(answer.contains("no broker"), "{answer}");
        }
        server.end_by(Signal::TERM).code(0);
    }
}

fn a_user_can_change_the_scheduling_policy_of_a_worker() {
    let mut host = Host::new();
    let as_user = |host: &Host, words: &[&str]| {
        let limits = ["--bounding-set", "-sys_nice", "--inh-caps", "-sys_nice"];
        host.run_program("setpriv", &[&limits, words].concat())
    };
    let zhit = env!("CARGO_BIN_EXE_zhit");
    let worker = as_user(&host, &[zhit, "worker", "--slots", "1", "--", "sh", "-c", "chrt -p $$"]).start();
    let pid = host.add_worker(worker).pid().to_string();
    host.wait_for_slots(1);
    let chrt = ["chrt", "--all-tasks", "--batch", "--pid", "0", &pid];
    as_user(&host, &chrt).run().code(0);
    let policy = host.patient_client(&["x"]).run().code(0).text();
    assert!(policy.contains("SCHED_BATCH"), "{policy}");
    host.stop();
}
