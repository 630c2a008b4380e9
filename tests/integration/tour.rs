//! `examples/tour`, and the terminal session that is pictured in the README.

use std::collections::BTreeSet;
use std::fs;

use rustix::process::Signal;
use support::host::{Host, Start};

const PICTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/session.svg");

fn tour(host: &Host) -> Start {
    let start = host.run_program(concat!(env!("CARGO_MANIFEST_DIR"), "/examples/tour"), &[]);
    start.env("ZHIT", env!("CARGO_BIN_EXE_zhit")).env("TMPDIR", host.room())
}

/// Checks immediately instead of polling, because a leftover broker would exit by itself after a few seconds.
#[track_caller]
fn assert_nothing_left(host: &Host) {
    assert_eq!(harness::processes_with("ROOM", &host.room()), []);
    assert_eq!(fs::read_dir(host.room()).unwrap().count(), 0);
}

/// Returns the output lines of `command`, up to the next command or heading.
fn output_of<'a>(text: &'a str, command: &str) -> Vec<&'a str> {
    let lines = text.lines().skip_while(|line| line.strip_prefix("$ ") != Some(command));
    let lines = lines.skip(1).take_while(|line| !line.starts_with(['$', '#']));
    lines.filter(|line| !line.is_empty()).collect()
}

/// Runs alone, because the tour uses a short patience to demonstrate hangs.
#[test(alone, wide("real time"))]
fn the_tour_prints_the_expected_results() {
    let host = Host::new();
    let text = tour(&host).run().code(0).text();
    let has = |command: &str, start: &str| {
        let is_there = output_of(&text, command).iter().any(|line| line.starts_with(start));
        assert!(is_there, "{command} has no line that begins with {start}:\n{text}");
    };
    let replies = output_of(&text, "zhit client first second third");
    let threads: BTreeSet<_> = replies.iter().map(|reply| reply.split(" request ").next()).collect();
    assert_eq!((replies.len(), threads.len()), (3, 1), "{text}");
    has("head -c 100M /dev/zero | zhit client --pool count", "104857600");
    has("zhit broadcast 0", "expected 4 = 4 ok in");
    has("zhit ping alpha --wait-ready 60s", "last incident: ");
    for start in [
        "alpha/w1: worked for 3 s",
        "beta/w1 hung: ",
        "gamma/w3 dead: ",
        "expected 5 = 3 ok + 1 hung + 1 dead in",
    ] {
        has("zhit broadcast 3", start);
    }
    assert_nothing_left(&host);
}

#[test(wide("real time"))]
fn an_interrupted_tour_leaves_nothing_behind() {
    let host = Host::new();
    let mut running = tour(&host).start();
    running.wait_for_line("$ zhit client hello");
    running.end_by(Signal::INT).code(130);
    assert_nothing_left(&host);
}

#[test(wide("real time"))]
fn the_picture_in_the_readme_shows_what_its_session_prints() {
    let host = Host::new();
    let picture = host.room().join("session.svg");
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/record-session");
    let arguments = [env!("CARGO_BIN_EXE_zhit"), picture.to_str().unwrap()];
    host.run_program(script, &arguments).run().code(0);
    let recorded = fs::read_to_string(picture).unwrap();
    let shown = fs::read_to_string(PICTURE).unwrap();
    for text in [
        "apple",
        "2 of 2 workers agree",
        "killed",
        ": cleared",
        "gamma/w1",
        "expected 4 = 4 ok",
    ] {
        assert!(shown.contains(text) && recorded.contains(text), "{text}: {recorded}");
    }
    assert_eq!(recorded.lines().count(), shown.lines().count(), "{recorded}");
}
