//! Checks the stack traces in the reports about servers that crash or hang.

use std::fs;

use harness::Test;
use support::host::{Host, wait_until_asleep};
use support::reports::{report_in, site, site_on, stop, wait_for_text};
use support::site::text;

use crate::test;

pub(crate) fn trials() -> Vec<Test> {
    vec![
        test(&["gdb"], a_crashed_server_leaves_a_report_about_its_threads_and_hits),
        test(
            &["gdb", "core files"],
            a_crash_does_not_overwrite_a_file_or_folder_named_like_a_core_file,
        ),
        test(&["gdb"], the_stacks_of_a_hung_server_are_read_before_it_is_killed),
    ]
}

fn a_crashed_server_leaves_a_report_about_its_threads_and_hits() {
    let site = site("2", "");
    let (mut other, mut crashing) = (site.connect(), site.connect());
    let pid = text(other.ask(b"i")).parse().expect("a pid");
    // A thread records that it is waiting only after it has sent its reply.
    wait_until_asleep(&[pid]);
    crashing.send(b"k");
    let over = crashing.over();
    assert!(over.text.contains("has ended (signal 6)"), "{over:?}");
    let report = report_in(&over.text);
    assert_eq!(report_in(&other.over().text), report);
    let text = wait_for_text(&report, "The thread that crashed:");
    let (above, _) = text.split_once("\n    ^ crashed here").expect("a mark");
    assert!(
        above
            .lines()
            .last()
            .is_some_and(|line| line.contains(" runs request 1 ")),
        "{text}"
    );
    assert!(text.contains("in call ("), "{text}");
    let does = |what: &str| {
        text.lines()
            .any(|line| line.starts_with("Slot w1/") && line.contains(what))
    };
    assert!(
        does("runs request 1 of Hit") && does("waits after request 1 of Hit"),
        "{text}"
    );
    // gdb calls the crashed thread "Thread 1".
    let mut threads = text
        .split(" on thread ")
        .skip(1)
        .map(|rest| &rest[..rest.find(',').unwrap_or(0)]);
    let is_named = threads.any(|thread| text.contains(&format!("Thread 1 (Thread {thread} ")));
    assert!(is_named, "{text}");
    let files = fs::read_dir(site.host.room()).expect("a directory");
    let names: Vec<_> = files.map(|file| file.expect("a file").file_name()).collect();
    assert!(
        !names.iter().any(|name| name.to_string_lossy().starts_with("core")),
        "{names:?}"
    );
    stop(site);
}

fn a_crash_does_not_overwrite_a_file_or_folder_named_like_a_core_file() {
    let pattern = fs::read_to_string("/proc/sys/kernel/core_pattern").expect("a pattern");
    let name = pattern.trim_end();
    for file in [name.to_owned(), format!("{name}/models.py")] {
        let host = Host::new();
        let file = host.room().join(file);
        fs::create_dir_all(file.parent().expect("a folder")).expect("a folder");
        fs::write(&file, "mine").expect("a file");
        let site = site_on(host, "1", "", "");
        let lost = site.host.client(&["k"]).run().code(6);
        assert_eq!(fs::read_to_string(file).expect("the user's file"), "mine");
        wait_for_text(&report_in(&lost.stderr), "in call (");
        stop(site);
    }
}

/// A hung server with no Hits left would normally be killed immediately.
fn the_stacks_of_a_hung_server_are_read_before_it_is_killed() {
    let mut site = site("1", "");
    let pid = text(site.connect().ask(b"i"));
    let mut stuck = site.connect();
    stuck.send(b"h");
    site.host.worker().wait_for_stderr(": hangs");
    drop(stuck);
    site.host.worker().wait_for_stderr("has not ended a Hit for 1s");
    site.host
        .worker()
        .wait_for_stderr(&format!("the server (pid {pid}) has ended"));
    let report = site.host.runtime_dir().join(format!("crashes/w1-{pid}.zhit.txt"));
    let text = wait_for_text(&report, "in call (");
    assert!(text.contains("hangs\nSlot w1/1 runs request 1 of Hit"), "{text}");
    stop(site);
}
