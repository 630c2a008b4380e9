//! Runs zhit as if on an old kernel, or in a container whose seccomp profile predates newer system calls, by blocking
//! those calls with a filter. Also covers the kernel's scheduling policies.

use std::fs;

use harness::Test;
use rustix::process::Signal;
use support::host::Host;

use crate::namespaces::Network;
use crate::test;

pub(crate) fn trials() -> Vec<Test> {
    vec![
        test(&["python3"], a_host_serves_without_system_calls_newer_than_linux_4_18),
        test(&["python3"], a_host_serves_if_a_container_forbids_pidfds),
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

/// A script that runs a command while making the system calls FIRST to LAST fail with ERROR. From 424 on, their numbers
/// are the same on all Linux architectures.
const WITHOUT: &str = r#"
import ctypes, os, struct, sys
first, last, error = map(int, sys.argv[1:4])
LOAD, AT_LEAST, ABOVE, RETURN, ALLOW, FAIL = 0x20, 0x35, 0x25, 0x06, 0x7fff0000, 0x00050000
steps = [(LOAD, 0, 0, 0), (AT_LEAST, 0, 2, first), (ABOVE, 1, 0, last), (RETURN, 0, 0, FAIL | error), (RETURN, 0, 0, ALLOW)]
code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
program = ctypes.create_string_buffer(struct.pack("HxxxxxxP", len(steps), ctypes.addressof(code)))
prctl = ctypes.CDLL(None).prctl
assert prctl(38, 1, 0, 0, 0) == 0 and prctl(22, 2, program, 0, 0) == 0, "cannot filter system calls"
os.execvp(sys.argv[4], sys.argv[4:])
"#;

/// Runs a worker and clients under this filter. The broker that the worker starts inherits the filter.
#[track_caller]
fn serve_without(filter: [&str; 3]) {
    let mut host = Host::new();
    let zhit = env!("CARGO_BIN_EXE_zhit");
    let filtered = |host: &Host, words: &[&str]| {
        let words = [&["-c", WITHOUT][..], &filter, &[zhit], words].concat();
        host.run_program("python3", &words)
    };
    let script = "case $(cat) in hang) exec sleep 1000;; *) echo served;; esac";
    let worker = filtered(&host, &["worker", "--grace", "0s", "--", "sh", "-c", script]).start();
    host.add_worker(worker);
    let ask = |words: &[&str]| filtered(&host, &[&["client", "--wait", "30s"], words].concat()).run();
    ask(&["x"]).code(0).wrote("served\n");
    // The slot notices when the handler exits, and serves the next client.
    ask(&["--timeout", "100ms", "hang"]).code(124);
    ask(&["x"]).code(0).wrote("served\n");
    let broker = host.elected_broker().expect("a broker");
    assert!(host.commands().len() >= 2, "the worker and its broker {broker}");
    host.take_worker().end_by(Signal::TERM).code(0);
    // The broker kills the processes that a dead worker left behind.
    let script = "sh -c 'echo $$ > $ROOM/child; sleep 1000; :'; :";
    let worker = filtered(&host, &["worker", "--pool", "b", "--", "sh", "-c", script]).start();
    host.add_worker(worker);
    let client = filtered(&host, &["client", "--pool", "b", "--wait", "30s", "x"]).start();
    let child = host.wait_for_file("child");
    host.take_worker().end_by(Signal::KILL);
    client.wait().code(6);
    let state = fs::read_to_string(format!("/proc/{child}/stat")).unwrap_or_default();
    assert!(state.is_empty() || state.contains(") Z "), "{state}");
    host.stop();
}

fn a_host_serves_without_system_calls_newer_than_linux_4_18() {
    serve_without(["424", "1000", "38"]);
}

/// System call 434 is `pidfd_open`.
fn a_host_serves_if_a_container_forbids_pidfds() {
    serve_without(["434", "434", "1"]);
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
