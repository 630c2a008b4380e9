//! Runs servers that misbehave on purpose, to prove that the storm's checks can fail.

use std::time::Duration;

use support::host::NEVER;
use support::rng::Rng;

use super::caller::{Player, Record};
use super::plan::{Act, CallerPlan, Spot, Step, Transport};
use super::processes::{Processes, SLOTS, Server};
use super::verdict::check_truth;

/// Runs one caller with one request against a cheating server, and returns the result of the storm's checks.
fn verdict(server: Server, cheat: &str, act: Act) -> Result<(), String> {
    let step = Step {
        act,
        // Larger than the 64 KiB that a Python server reads at a time.
        request_bytes: 100_000,
        reply_bytes: 100,
        frames: 1,
        pause: Duration::ZERO,
    };
    let caller = CallerPlan {
        transport: Transport::Unix,
        language: server.language,
        deadline: None,
        keeps_hit: false,
        steps: vec![step],
    };
    let (all, addresses) = Processes::start(&[server], SLOTS, &["--grace", NEVER], cheat);
    let (room, rng) = (&all.room(), &mut Rng::new(0));
    let mut connection = addresses.connect(caller.transport, rng);
    let (wire, record) = (&mut connection, Record::new("0.0.0".to_owned(), caller, None));
    let record = Player {
        wire,
        room,
        rng,
        record,
    }
    .play(NEVER);
    if cheat == "cut" {
        // Wait until the server is reading. If the caller disconnected sooner, the server might receive nothing.
        all.hosts[0].wait_for_file("reading");
    }
    drop(connection);
    let notes = all.stop();
    check_truth(&[record?], &notes)
}

#[track_caller]
fn assert_noticed(cheat: &str, act: Act, message: &str) {
    for server in Server::all() {
        let language = server.language;
        let verdict = verdict(server, cheat, act);
        assert!(
            verdict.as_ref().is_err_and(|error| error.contains(message)),
            "{language:?}: {verdict:?}"
        );
    }
}

#[test(release("tests of the test tools"))]
fn a_cut_request_that_runs_is_noticed() {
    assert_noticed(
        "cut",
        Act::CutRequest(Spot::LastByte),
        "request 0.0.0.1 ran although it was cut",
    );
}

#[test(release("tests of the test tools"))]
fn a_request_that_runs_twice_is_noticed() {
    assert_noticed("twice", Act::Ask, "request 0.0.0.1 ran twice");
}

#[test(release("tests of the test tools"))]
fn a_wrong_reply_is_noticed() {
    assert_noticed("wrong", Act::Ask, "wrong reply to request 1");
}
