//! `--preload`: each server is forked from a template process. `tests/features/preload` has more detailed tests.

use std::collections::BTreeSet;
use std::fs;

use rustix::process::Signal;
use support::host::{Host, NEVER, eventually};
use support::site::{SocketHost, server, text};
use zhit_core::text::human::size;

#[test]
fn each_caller_gets_a_new_copy_of_one_template() {
    let site = SocketHost::new(
        1,
        &["--preload", "--processes", "1", "--max-hits", "1"],
        &["--wait", NEVER],
    );
    let caller = |_| {
        let mut caller = site.connect();
        (text(caller.ask(b"P")), text(caller.ask(b"i")))
    };
    let (templates, servers): (BTreeSet<_>, BTreeSet<_>) = (0..3).map(caller).unzip();
    assert_eq!((templates.len(), servers.len()), (1, 3), "{templates:?} {servers:?}");
    assert!(templates.is_disjoint(&servers), "the template has served a page");
    site.stop();
}

#[test(wide("CPU time"))]
fn the_old_template_serves_until_a_new_release_works() {
    let script = r#"[ ! -e "$ROOM/broken" ] && exec "$0""#;
    let flags = ["--preload", "--processes", "1", "--max-hits", "1"];
    let command = ["--server", "--", "sh", "-c", script, server()];
    let site = SocketHost::of(Host::serving(1, &[&flags[..], &command].concat()), &["--wait", NEVER]);
    let template = || text(site.connect().ask(b"P"));
    let (old, broken) = (template(), site.host.room().join("broken"));
    fs::write(&broken, "").unwrap();
    let verdict = site.host.zhit(&["reload", "--wait", NEVER]).run().code(3).text();
    assert!(
        verdict.contains(": refused: ") && verdict.contains("the old server stays in use; zhit will retry"),
        "{verdict}"
    );
    for _ in 0..3 {
        assert_eq!(template(), old);
    }
    fs::remove_file(broken).unwrap();
    eventually("the new release", || (template() != old).then_some(()));
    site.stop();
}

#[test(wide("real time"))]
fn ping_lists_the_template_of_a_refused_release() {
    let script = r#"[ -e "$ROOM/broken" ] && export BROKEN=1; exec "$0""#;
    let flags = ["--preload", "--processes", "1", "--grace", "200ms"];
    let command = ["--server", "--", "sh", "-c", script, server()];
    let mut site = SocketHost::of(Host::serving(1, &[&flags[..], &command].concat()), &["--wait", NEVER]);
    let refused_template = |site: &SocketHost| site.host.pong_now()?.workers.pop()?.processes.refused_template;
    let old = text(site.connect().ask(b"P"));
    assert_eq!(refused_template(&site), None);
    site.host.make_file("broken");
    site.host.worker().signal(Signal::HUP);
    let refused = eventually("the refusal", || {
        site.connect().ask(b"P");
        refused_template(&site)
    });
    assert_ne!(refused.pid.to_string(), old);
    assert!(refused.memory_bytes > 100_000, "{refused:?}");
    let (pid, memory) = (refused.pid, size(refused.memory_bytes));
    let line = format!("the template of the refused release stays until the next reload: pid {pid} with {memory}");
    let screen = site.host.zhit(&["ping"]).run().code(3).text();
    assert!(screen.contains(&line), "{screen}");
    fs::remove_file(site.host.room().join("broken")).unwrap();
    site.host.worker().signal(Signal::HUP);
    eventually("the repair", || refused_template(&site).is_none().then_some(()));
    site.stop();
}
