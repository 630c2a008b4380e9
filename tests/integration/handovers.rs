//! The listener passes a caller's connection to the slot.

use std::fs;

use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};
use support::host::{Host, eventually};
use support::site::{SocketHost, text};

#[test]
fn a_worker_without_a_free_descriptor_serves_its_next_client() {
    let mut site = SocketHost::of(Host::serving(1, &["--builtin", "whoami"]), &[]);
    let pid = site.host.worker().pid();
    let files = format!("/proc/{pid}/fd");
    let count = || fs::read_dir(&files).map_or(0, Iterator::count);
    let mut first = site.connect();
    assert!(text(first.ask(b"x")).ends_with("request 1"));
    let with_client = count();
    drop(first);
    eventually("the end of the first connection", || {
        (count() < with_client).then_some(())
    });
    site.host.wait_for_slots(1);
    let is_free = |number: &u64| !fs::exists(format!("{files}/{number}")).expect("the worker runs");
    let limit = (0..u64::from(u32::MAX)).find(is_free);
    let number = Pid::from_raw(pid.cast_signed()).expect("a process");
    // Lower the limit so that the worker cannot open another file.
    let no_more = Rlimit {
        current: limit,
        ..getrlimit(Resource::Nofile)
    };
    let before = prlimit(Some(number), Resource::Nofile, no_more).expect("a limit");
    let mut client = site.connect();
    assert!(text(client.ask(b"x")).ends_with("request 1"));
    drop(client);
    site.host.wait_for_slots(1);
    prlimit(Some(number), Resource::Nofile, before).expect("a limit");
    site.stop();
}
