//! `examples/tour`, and the session in the README.

use std::collections::BTreeSet;
use std::fs;

use rustix::process::Signal;
use support::cluster::addresses;
use support::host::{Host, Start};

const README: &str = include_str!("../../README.md");

fn tour(host: &Host) -> Start {
    let start = host.run_program(concat!(env!("CARGO_MANIFEST_DIR"), "/examples/tour"), &[]);
    start.env("ZHIT", env!("CARGO_BIN_EXE_zhit")).env("TMPDIR", host.room())
}

/// An unused broker would exit by itself after some seconds, so this does not wait.
#[track_caller]
fn assert_nothing_left(host: &Host) {
    assert_eq!(harness::processes_with("ROOM", &host.room()), []);
    assert_eq!(fs::read_dir(host.room()).unwrap().count(), 0);
}

/// The lines that follow a command, up to the next command or heading.
fn output_of<'a>(text: &'a str, command: &str) -> Vec<&'a str> {
    let lines = text.lines().skip_while(|line| line.strip_prefix("$ ") != Some(command));
    let lines = lines
        .skip(1)
        .take_while(|line| !line.is_empty() && !line.starts_with('$'));
    lines.collect()
}

/// The tour waits for hangs, so its patience is short.
#[test(alone, wide("real time"))]
fn the_tour_shows_what_it_says() {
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

#[test]
fn the_session_in_the_readme_prints_what_it_shows() {
    let block = |kind: &str| {
        README
            .split_once(&format!("```{kind}\n"))
            .unwrap()
            .1
            .split_once("```")
            .unwrap()
            .0
    };
    let host = Host::new();
    let mut layout = block("yaml").to_owned();
    for (port, address) in (7421..).zip(addresses(&["alpha", "beta", "gamma"])) {
        layout = layout.replace(&format!("127.0.0.1:{port}"), &address);
    }
    fs::write(host.room().join("demo.yaml"), layout).unwrap();
    let (commands, shown): (Vec<&str>, Vec<&str>) = block("console").lines().partition(|line| line.starts_with("$ "));
    let commands: Vec<&str> = commands.iter().map(|line| &line[2..]).collect();
    let script = format!(
        "cd \"$ROOM\"; unset ZHIT_HOST; exec 2>&1\n{}\nwait; for host in alpha beta gamma; do zhit broker --host $host --stop; done",
        commands.join("\n")
    );
    let printed = host.run_program("bash", &["-ec", &script]).run().code(0).text();
    // Numbers differ between runs, and so does the order of the answers.
    let shape = |lines: Vec<&str>| {
        let mut lines: Vec<String> = lines
            .iter()
            .map(|line| line.replace(|c: char| c.is_ascii_digit() || c == ' ', ""))
            .collect();
        lines.sort();
        lines
    };
    assert_eq!(shape(printed.lines().collect()), shape(shown), "{printed}");
    assert!(printed.contains("expected 3 = 3 ok"), "{printed}");
    host.assert_nothing_left();
}
