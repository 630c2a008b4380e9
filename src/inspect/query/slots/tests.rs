use zhit_core::protocol::ids::ReturnPath;
use zhit_core::protocol::message::{PongWorker, Progress};
use zhit_core::protocol::{HitId, Message, WorkerId};

use super::*;

const RTT: Duration = Duration::from_micros(250);

fn pong() -> Pong {
    let worker = PongWorker {
        worker: WorkerId(3),
        slots: 2,
        busy: 1,
        ..PongWorker::default()
    };
    Pong {
        host: "alpha".to_owned(),
        workers_total: 1,
        workers: vec![worker],
        ..Pong::default()
    }
}

fn state(number: u32) -> State {
    State {
        method: String::new(),
        nonce: 1,
        slot: SlotId::new(WorkerId(3), number),
        path: ReturnPath::default(),
        hit: HitId(0xabab_abab_abab_abab),
        held_ms: 120_000,
        client_pid: 99,
        client_uid: Some(4_000_000),
        label: "page\x1b /orders".to_owned(),
        state: WorkState::Running,
        seq: 4,
        elapsed_ms: 61_000,
        pid: 4711,
        bytes_in: 2048,
        bytes_out: 0,
        progress: Some(Progress {
            done: 21,
            total: 50,
            note: "half\x1b[2Jway".to_owned(),
        }),
        thread: 4712,
        user: String::new(),
        program: "php\x1b-fpm".to_owned(),
        idle_ms: None,
    }
}

/// Records an answer of a slot. The inquiry has asked question 1.
fn record(slots: &mut Inquiry, state: State) {
    slots.record("alpha".to_owned(), Ok(Message::State(state)), |nonce| {
        (nonce == 1).then_some(RTT)
    });
}

fn slots(target: &str) -> Inquiry {
    inquiry(&target.parse().unwrap(), &pong()).unwrap().unwrap()
}

#[test]
fn a_target_is_a_host_a_worker_or_a_slot() {
    let parse = |text: &str| text.parse::<Target>();
    let slot = Target {
        host: "alpha".to_owned(),
        worker: Some(WorkerId(3)),
        slot: Some(2),
    };
    assert_eq!(parse("alpha/w3/2"), Ok(slot.clone()));
    assert_eq!(parse("alpha/w3"), Ok(Target { slot: None, ..slot }));
    assert_eq!(parse("alpha").unwrap().worker, None);
    for bad in [
        "",
        "/w3",
        "alpha/3",
        "alpha/w0",
        "alpha/w3/",
        "alpha/w3/x",
        "alpha/w3/2/1",
        "a b",
        "alpha/w3/0",
    ] {
        assert!(parse(bad).unwrap_err().contains("HOST/wN/SLOT"), "{bad}");
    }
    assert!(inquiry(&parse("alpha").unwrap(), &pong()).unwrap().is_none());
}

#[test]
fn the_error_for_a_missing_worker_or_slot_lists_the_existing_ones() {
    let refused = |target: &str| inquiry(&target.parse().unwrap(), &pong()).unwrap_err();
    assert_eq!(refused("alpha/w4"), "alpha has no worker w4; there are: w3");
    assert_eq!(refused("alpha/w3/3"), "alpha/w3 has no slot 3: it has 2 slots");
    let without_workers = Pong {
        workers: Vec::new(),
        ..pong()
    };
    let refused = inquiry(&"alpha/w4".parse().unwrap(), &without_workers).unwrap_err();
    assert_eq!(refused, "alpha has no worker w4, because it has no workers at all");
}

#[test]
fn each_slot_has_a_row_even_if_it_does_not_answer() {
    let mut slots = slots("alpha/w3");
    assert_eq!(slots.questions(1).len(), 2);
    record(&mut slots, state(1));
    // The inquiry ignores answers from a slot that it has not asked, to another question, and from another worker.
    record(&mut slots, state(3));
    record(&mut slots, State { nonce: 7, ..state(2) });
    record(
        &mut slots,
        State {
            slot: SlotId::new(WorkerId(4), 2),
            ..state(2)
        },
    );
    assert!(slots.is_incomplete());
    let mut given_up = slots.clone();
    given_up.give_up(Duration::from_secs(1));
    let text = report(&given_up, Format::Text, Screen::PLAIN, true);
    let rows: Vec<Vec<&str>> = text.lines().map(|row| row.split_whitespace().collect()).collect();
    assert_eq!(rows.len(), 3, "{text}");
    assert_eq!(
        rows[1][..6],
        ["alpha/w3/1", "abababababababab", "2m", "0s", "4", "1m"],
        "{text}"
    );
    assert!(text.contains("42% (21 of 50) half"), "{text}");
    assert!(text.contains("/orders (uid 4000000, php\\x1b-fpm 99)"), "{text}");
    assert!(!text.contains('\x1b'), "{text:?}");
    assert_eq!(rows[2][..6], ["alpha/w3/2", "-", "-", "-", "-", "-"], "{text}");

    record(
        &mut slots,
        State {
            hit: HitId::default(),
            state: WorkState::Idle,
            progress: None,
            ..state(2)
        },
    );
    assert!(!slots.is_incomplete());
    let json = report(&slots, Format::Json, Screen::PLAIN, true);
    let objects: Vec<Value> = json.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let client = (
        &objects[0]["held_ms"],
        &objects[0]["client_pid"],
        &objects[0]["client_uid"],
    );
    assert_eq!(client, (&120_000.into(), &99.into(), &4_000_000.into()));
    assert_eq!(objects[0]["hit"], format!("alpha/{}", "ab".repeat(8)));
    assert_eq!((&objects[0]["done"], &objects[0]["total"]), (&21.into(), &50.into()));
    assert_eq!(
        (&objects[1]["state"], &objects[1]["hit"]),
        (&"idle".into(), &Value::Null)
    );
}

#[test]
fn a_hit_that_waits_for_its_server_to_end_has_no_running_request() {
    let mut slots = slots("alpha/w3/1");
    let (state, elapsed_ms) = (WorkState::Ending, 0);
    record(
        &mut slots,
        State {
            state,
            elapsed_ms,
            ..self::state(1)
        },
    );
    let text = report(&slots, Format::Text, Screen::PLAIN, true);
    assert!(text.contains(" -     4711  ends"), "{text}");
}

#[test]
fn an_idle_slot_whose_worker_has_no_server_does_not_look_ready() {
    let mut slots = slots("alpha/w3/1");
    let idle = State {
        hit: HitId::default(),
        state: WorkState::Idle,
        ..state(1)
    };
    record(&mut slots, idle);
    for (has_server, shown) in [(true, "idle"), (false, "no server")] {
        let text = report(&slots, Format::Text, Screen::PLAIN, has_server);
        assert!(text.contains(&format!("  {shown} ")), "{text}");
    }
}

#[test]
fn a_hung_handler_makes_the_inquiry_incomplete() {
    for hung in [WorkState::Stopped, WorkState::Stalled] {
        let mut slots = slots("alpha/w3/1");
        record(
            &mut slots,
            State {
                state: hung,
                ..state(1)
            },
        );
        assert!(slots.is_incomplete());
        assert!(report(&slots, Format::Text, Screen::PLAIN, true).contains("hung"));
    }
}
