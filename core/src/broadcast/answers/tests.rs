use bytes::Bytes;

use super::*;
use crate::protocol::ids::ReturnPath;
use crate::protocol::limits::BROADCAST_BYTES_MAX;
use crate::protocol::message::{Confirm, Pull};
use crate::protocol::{Incarnation, WorkerId};

const ME: WorkerInstance = WorkerInstance {
    worker: WorkerId(3),
    incarnation: Incarnation(9),
};
const INTERVAL: Duration = Duration::from_secs(1);

fn at(millis: u64) -> Moment {
    Moment::from_micros(1_000_000_000 + millis * 1000)
}

fn id(number: u8) -> BroadcastId {
    BroadcastId([number; 16])
}

fn ask(number: u8, path: u8) -> Ask {
    Ask {
        id: id(number),
        timeout_ms: 500,
        reply_max: Some(10),
        path: ReturnPath(vec![path]),
        members: vec![ME],
        body: Bytes::from_static(b"reload"),
        ..Ask::default()
    }
}

/// A request with one of more ids than [`ask`] offers.
fn numbered(number: usize) -> Ask {
    let mut ask = ask(0, 1);
    ask.id.0[..8].copy_from_slice(&number.to_be_bytes());
    ask
}

fn done(number: u8) -> Answer {
    Answer {
        id: id(number),
        status: Some(Status::Ok),
        body: Bytes::from_static(b"yes"),
        ..Answer::default()
    }
}

fn running(number: u8, state: WorkState) -> RunningBroadcast {
    RunningBroadcast { id: id(number), state }
}

/// The actions as text: `run TIMEOUT`, `running PATH STATE` or `answer PATH STATUS`.
fn actions(out: &mut Vec<Action>) -> Vec<String> {
    let describe = |action| match action {
        Action::Run(ask) => format!("run {}", ask.timeout_ms),
        Action::Stop(_) => "stop".to_owned(),
        Action::Send(m) if m.is_about_cancel => format!("outcome: {}{}", m.body.escape_ascii(), m.note),
        Action::Send(m) if m.part.is_some() => format!("part {}", m.body.escape_ascii()),
        Action::Send(m) => match m.status {
            None => format!("running {} {:?}", m.path.0[0], m.state),
            Some(status) => format!("answer {} {status}", m.path.0[0]),
        },
    };
    std::mem::take(out).into_iter().map(describe).collect()
}

#[test]
fn a_repeated_question_does_not_run_a_broadcast_again() {
    let mut all = Broadcasts::new(ME, INTERVAL, false);
    let mut out = Vec::new();
    all.on_ask(at(0), ask(1, 1), &mut out);
    all.on_tick(at(0), None, &mut out);
    assert_eq!(actions(&mut out), ["run 500", "running 1 Idle"]);
    all.on_ask(at(10), ask(1, 2), &mut out);
    all.on_tick(at(10), Some(running(1, WorkState::Running)), &mut out);
    assert_eq!(actions(&mut out), ["running 2 Running"]);
    assert!(!all.is_idle());
    all.on_tick(at(1010), Some(running(1, WorkState::Stopped)), &mut out);
    all.on_tick(at(1011), None, &mut out);
    assert_eq!(
        actions(&mut out),
        ["running 2 Stopped"],
        "each interval, to the newest address"
    );
    all.on_done(at(1100), done(1), &mut out);
    assert_eq!(actions(&mut out), ["answer 2 ok"]);
    assert!(all.is_idle());
    // The issuer's broker died, and the next one asks for the answer.
    all.on_ask(at(1200), ask(1, 3), &mut out);
    assert_eq!(actions(&mut out), ["answer 3 ok"]);
    let thanks = Message::Confirm(Confirm {
        id: id(1),
        path: ReturnPath(vec![3]),
        members: vec![ME],
    });
    all.on_message(at(1250), thanks, &mut out);
    all.on_ask(at(1300), ask(1, 4), &mut out);
    assert_eq!(
        actions(&mut out),
        ["answer 4 refused"],
        "it was answered, and does not run again"
    );
}

/// Switches off rule B2.
#[test]
fn without_b2_a_repeated_question_runs_a_broadcast_again() {
    let mut all = Broadcasts::new(ME, INTERVAL, false);
    let mut out = Vec::new();
    all.on_ask(at(0), ask(1, 1), &mut out);
    all.on_done(at(5), done(1), &mut out);
    actions(&mut out);
    crate::protocol::mutation::plant(Some(Bug::RunsRepeatedAsk));
    all.on_ask(at(10), ask(1, 1), &mut out);
    crate::protocol::mutation::plant(None);
    assert_eq!(actions(&mut out), ["run 500"]);
}

#[test]
fn a_broadcast_for_another_incarnation_does_not_run() {
    let mut all = Broadcasts::new(ME, INTERVAL, false);
    let mut out = Vec::new();
    let other = WorkerInstance {
        incarnation: Incarnation(8),
        ..ME
    };
    all.on_ask(
        at(0),
        Ask {
            members: vec![other],
            ..ask(1, 1)
        },
        &mut out,
    );
    assert_eq!(actions(&mut out), [""; 0]);
}

#[test]
fn too_many_broadcasts_are_refused_and_old_answers_are_dropped() {
    let mut all = Broadcasts::new(ME, INTERVAL, false);
    let mut out = Vec::new();
    for number in 0..=BROADCASTS_PENDING_MAX {
        all.on_ask(at(0), numbered(number), &mut out);
    }
    assert_eq!(actions(&mut out).last().map(String::as_str), Some("answer 1 refused"));
    all.on_done(at(1), done(0), &mut Vec::new());
    all.on_ask(at(2), numbered(BROADCASTS_PENDING_MAX), &mut out);
    assert_eq!(actions(&mut out), ["answer 1 refused"], "a refusal is final");

    let mut all = Broadcasts::new(ME, INTERVAL, false);
    all.on_ask(at(0), ask(1, 1), &mut out);
    all.on_done(at(10), done(1), &mut out);
    let dropped = at(10) + ANSWER_KEPT_FOR;
    assert_eq!(all.next_deadline(), Some(dropped));
    all.on_tick(dropped, None, &mut out);
    assert_eq!(all.next_deadline(), None);
    actions(&mut out);
    // The issuer was stopped for this time, and asks again.
    all.on_ask(dropped + INTERVAL, ask(1, 7), &mut out);
    assert_eq!(actions(&mut out), ["answer 7 refused"], "it does not run again");
}

/// Rule A2: a broadcast that waits for a hung one makes no progress either.
#[test]
fn a_broadcast_that_waits_for_a_hung_one_reports_the_hang() {
    let mut all = Broadcasts::new(ME, INTERVAL, false);
    let mut out = Vec::new();
    for number in [1, 2] {
        all.on_ask(at(0), ask(number, number), &mut out);
    }
    actions(&mut out);
    for (now, state, waits) in [
        (1000, WorkState::Running, "Idle"),
        (2000, WorkState::Stopped, "Stopped"),
        (3000, WorkState::Stalled, "Stalled"),
    ] {
        all.on_tick(at(now), Some(running(1, state)), &mut out);
        assert_eq!(
            actions(&mut out),
            [format!("running 1 {state:?}"), format!("running 2 {waits}")]
        );
    }
}

#[test]
fn broadcasts_run_in_order_and_an_exiting_worker_starts_none() {
    let mut all = Broadcasts::new(ME, INTERVAL, false);
    let mut out = Vec::new();
    for number in [1, 2, 3] {
        all.on_ask(at(0), ask(number, number), &mut out);
    }
    assert_eq!(actions(&mut out), ["run 500"]);
    all.on_done(at(10), done(1), &mut out);
    assert_eq!(actions(&mut out), ["answer 1 ok", "run 500"]);
    all.leave(at(20), &mut out);
    all.on_ask(at(20), ask(4, 4), &mut out);
    assert_eq!(actions(&mut out), ["answer 3 refused", "answer 4 refused"]);
    assert!(!all.is_idle(), "the running broadcast may finish");
    all.on_done(at(30), done(2), &mut out);
    all.on_ask(at(40), ask(3, 5), &mut out);
    assert_eq!(actions(&mut out), ["answer 2 ok", "answer 5 refused"]);
    assert!(all.is_idle());
}

#[test]
fn a_prompt_answer_has_no_report_before_it() {
    let mut all = Broadcasts::new(ME, INTERVAL, true);
    let mut out = Vec::new();
    all.on_ask(at(0), ask(1, 1), &mut out);
    all.on_tick(at(0), None, &mut out);
    assert_eq!(actions(&mut out), ["run 500"]);
    all.on_done(at(0), done(1), &mut out);
    all.on_ask(at(10), ask(1, 2), &mut out);
    assert_eq!(actions(&mut out), ["answer 1 ok", "answer 2 ok"]);
}

/// The worker does not rely on its broker to keep other hosts out.
#[test]
fn a_private_worker_runs_only_the_broadcasts_of_its_host() {
    let (mut broadcasts, mut out) = (Broadcasts::new(ME, INTERVAL, false).private(true), Vec::new());
    let here = Peer::from_routing_id(b"issuer").unwrap();
    let behind = Peer::behind(crate::protocol::ids::RelayId(1), &here.to_path()).unwrap();
    for issuer in [here.public(), behind, here] {
        let path = issuer.to_path();
        broadcasts.on_ask(at(0), Ask { path, ..ask(1, 0) }, &mut out);
    }
    let refused = |side| format!("answer {side} {}", Status::Refused);
    assert_eq!(actions(&mut out), [refused(1), refused(2), "run 500".to_owned()]);
}

fn cancel(number: u8) -> Message {
    Message::Cancel(Cancel {
        id: id(number),
        path: ReturnPath(vec![9]),
        members: vec![ME],
    })
}

fn pull(number: u32, received: [u32; 2], room: u32) -> Ask {
    Ask {
        pull: Some(Pull { number, received, room }),
        ..ask(1, 1)
    }
}

#[test]
fn a_cancellation_has_its_own_answer_and_the_issuer_gets_the_usual_one() {
    let (mut all, mut out) = (Broadcasts::new(ME, INTERVAL, false), Vec::new());
    for message in [Message::Ask(ask(1, 1)), Message::Ask(ask(2, 2)), cancel(1)] {
        all.on_message(at(0), message, &mut out);
    }
    assert_eq!(
        actions(&mut out),
        ["answer 1 cancelled", "outcome: dropped before it started", "run 500"]
    );
    all.on_message(at(1), cancel(2), &mut out);
    all.on_done(
        at(2),
        Answer {
            status: Some(Status::Cancelled),
            ..done(2)
        },
        &mut out,
    );
    all.on_message(at(3), cancel(2), &mut out);
    assert_eq!(
        actions(&mut out),
        ["stop", "outcome: ", "answer 2 cancelled", "outcome: stopped"]
    );
    all.on_message(at(4), cancel(3), &mut out);
    all.on_tick(at(4) + ANSWER_KEPT_FOR, None, &mut out);
    all.on_ask(at(5) + ANSWER_KEPT_FOR, ask(3, 3), &mut out);
    assert_eq!(
        actions(&mut out),
        ["outcome: not received, and will not start", "answer 3 cancelled"]
    );
}

#[test]
fn a_server_is_not_stopped_to_cancel_a_broadcast() {
    let (mut all, mut out) = (Broadcasts::new(ME, INTERVAL, false).asking_servers(true), Vec::new());
    all.on_ask(at(0), ask(1, 1), &mut Vec::new());
    all.on_message(at(1), cancel(1), &mut out);
    assert_eq!(
        actions(&mut out),
        ["outcome: still running in the worker's server, which zhit does not kill to cancel a broadcast"]
    );
}

#[test]
fn a_broadcast_that_expires_in_the_queue_never_runs() {
    let (mut all, mut out) = (Broadcasts::new(ME, INTERVAL, false), Vec::new());
    all.on_ask(at(0), ask(1, 1), &mut Vec::new());
    all.on_ask(
        at(0),
        Ask {
            start_before: Some(at(9).as_micros()),
            ..ask(2, 2)
        },
        &mut out,
    );
    all.on_done(at(9), done(1), &mut out);
    all.on_ask(at(10), ask(2, 2), &mut out);
    let expired = format!("answer 2 {}", Status::Deadline);
    assert_eq!(actions(&mut out), ["answer 1 ok", &expired, &expired]);
}

#[test]
fn output_leaves_once_per_pull_and_is_kept_for_a_slow_reader() {
    let (mut all, mut out) = (Broadcasts::new(ME, INTERVAL, false), Vec::new());
    all.on_ask(at(0), pull(0, [0, 0], 2), &mut Vec::new());
    all.on_output(id(1), Channel::Body, b"yes", &mut out);
    all.on_ask(at(0), pull(0, [0, 0], 2), &mut out);
    all.on_done(at(0), done(1), &mut out);
    assert_eq!(actions(&mut out), ["part ye", "part ", "running 1 Idle"]);
    for second in 1..100 {
        all.on_tick(at(second * 1000), None, &mut out);
        all.on_ask(at(second * 1000), pull(1, [2, 0], 0), &mut out);
    }
    assert!(out.is_empty() && !all.is_idle());
    all.on_ask(at(100_000), pull(1, [2, 0], 2), &mut out);
    all.on_ask(at(100_000), pull(2, [3, 0], 2), &mut out);
    assert_eq!(actions(&mut out), ["part s", "answer 1 ok"]);
}

#[test]
fn streamed_stderr_ends_with_a_note_at_its_limit() {
    let (mut all, mut out) = (Broadcasts::new(ME, INTERVAL, false), Vec::new());
    all.on_ask(at(0), pull(0, [0, 0], 0), &mut Vec::new());
    for _ in 0..3 {
        all.on_output(id(1), Channel::Stderr, &vec![b'x'; BROADCAST_BYTES_MAX], &mut out);
    }
    all.on_ask(at(0), pull(1, [0, BROADCAST_BYTES_MAX as u32 - 1], 512), &mut out);
    assert_eq!(
        actions(&mut out),
        [r"part x\nzhit: stderr is longer than 1048576 bytes; the rest is dropped\n"]
    );
}

/// Returns the status and note that `repeat` gets long after `first` has ended with `result`.
fn late_verdict(first: Ask, result: Answer, repeat: Ask) -> String {
    let mut all = Broadcasts::new(ME, INTERVAL, false);
    let mut out = Vec::new();
    all.on_ask(at(0), first, &mut Vec::new());
    all.on_done(at(0), result, &mut Vec::new());
    let late = at(0) + ANSWER_KEPT_FOR;
    all.on_tick(late, None, &mut out);
    all.on_ask(late, repeat.clone(), &mut out);
    all.on_ask(late, repeat, &mut out);
    let [Action::Send(answer), Action::Send(again)] = &out[..] else {
        panic!("{out:?}");
    };
    assert_eq!(answer, again);
    format!("{}: {}", answer.status.unwrap(), answer.note)
}

const LOSS: &str = "its unread output was dropped, because the reader was gone for 30 seconds";

#[test]
fn a_late_issuer_gets_the_status_and_fails_only_if_output_is_gone() {
    for request in [ask(1, 1), pull(0, [0, 0], 9)] {
        for (status, body, expected) in [
            (Status::Ok, "", "ok: stderr".to_owned()),
            (Status::Exit(3), "", "exit 3: stderr".to_owned()),
            (Status::Ok, "yes", format!("refused: the command succeeded, but {LOSS}")),
            (Status::Exit(3), "yes", format!("exit 3: {LOSS}; stderr")),
        ] {
            let result = Answer {
                status: Some(status),
                note: "stderr".to_owned(),
                body: body.into(),
                ..done(1)
            };
            assert_eq!(late_verdict(request.clone(), result, request.clone()), expected);
        }
    }
}

#[test]
fn a_stream_whose_last_part_reached_the_sleeping_issuer_succeeds() {
    assert_eq!(late_verdict(pull(0, [0, 0], 9), done(1), pull(1, [3, 0], 9)), "ok: ");
    assert!(late_verdict(pull(0, [0, 0], 2), done(1), pull(1, [2, 0], 2)).ends_with(LOSS));
}

#[test]
fn a_worker_without_a_command_never_claims_that_it_succeeded() {
    let statistics = Answer {
        is_without_command: true,
        ..done(1)
    };
    assert_eq!(
        late_verdict(ask(1, 1), statistics, ask(1, 1)),
        format!("refused: {LOSS}")
    );
}

#[test]
fn only_unconfirmed_broadcasts_displace_an_unconfirmed_one() {
    let retention = Retention {
        remembered_max: 4,
        ..Retention::DEFAULT
    };
    for (others, are_confirmed, expected) in [
        (20, true, "answer 1 ok"),
        (3, false, "answer 1 ok"),
        (4, false, "run 500"),
    ] {
        let mut all = Broadcasts::new(ME, INTERVAL, false).with_retention(retention);
        let mut out = Vec::new();
        for number in 0..=others {
            all.on_ask(at(0), ask(number, 1), &mut out);
            all.on_done(at(0), done(number), &mut out);
            if are_confirmed && number > 0 {
                let confirm = Confirm {
                    id: id(number),
                    path: ReturnPath(vec![1]),
                    members: vec![ME],
                };
                all.on_message(at(0), Message::Confirm(confirm), &mut out);
            }
        }
        assert!(all.entries.len() <= retention.remembered_max + 1);
        out.clear();
        all.on_ask(at(1), ask(0, 1), &mut out);
        assert_eq!(actions(&mut out), [expected]);
    }
}

/// Other releases compare notes with this sentence.
#[test]
fn the_note_about_an_expired_broadcast_never_changes() {
    assert_eq!(EXPIRED, "the timeout passed before the command could start");
}
