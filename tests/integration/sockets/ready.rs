//! Servers that report that they are ready, whether or not that is true.

use support::host::{Host, eventually};
use support::site::{SocketHost, compile, text};

fn host(then: &str) -> Host {
    let program = compile("cc", "tests/integration/sockets/ready.c", &[]);
    let mut host = Host::new();
    host.start_worker(&["--server", "--", &program, then]);
    host
}

#[test(wide("CPU time"))]
fn a_server_may_report_ready_twice() {
    let site = SocketHost::of(host("repeats"), &["--wait", "20s"]);
    for _ in 0..3 {
        assert_eq!(text(site.connect().ask(b"")), "ok");
    }
    site.stop();
}

#[test]
fn a_server_that_claims_to_be_ready_but_closes_each_connection_is_reported() {
    let mut host = host("closes");
    host.worker().wait_for_stderr("works");
    host.client(&["--wait", "20s", "x"]).run().code(6);
    host.worker().wait_for_stderr("closes each connection at once");
    host.stop();
}

#[test]
fn a_server_that_claims_to_be_ready_but_crashes_is_reported() {
    let host = host("crashes");
    eventually("the failure in zhit ping", || {
        let ping = host.zhit(&["ping"]).run().text();
        ping.contains("exited soon after its start (exit 9)").then_some(())
    });
    host.stop();
}
