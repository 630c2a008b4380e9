//! Screens in memory.

use std::time::Duration;

use zhit_core::protocol::message::{Pong, PongWorker, PoolQueue, State, Usage, Waiting, Work, WorkState};
use zhit_core::protocol::{HitId, Message, Moment, SlotId, WorkerId};

use super::super::rates::Rates;
use super::super::requests::Request;
use super::*;
use crate::inspect::query::inquiry::{Inquiry, Question};

const NONCE: u64 = 1;

/// The broker's answer on this host: a worker of pool `pages` with a server that counts, and one of pool `tcl`.
fn pong(host: &str, number: u32, second: u64) -> Pong {
    let requests = 40 * second * u64::from(number);
    let work = Work {
        requests,
        times: vec![0, 0, requests * 9 / 10, requests / 10],
        ..Work::default()
    };
    let worker = |id, pool: &str, slots, busy| PongWorker {
        worker: WorkerId(id),
        pid: id,
        pool: pool.to_owned(),
        slots,
        busy,
        ..PongWorker::default()
    };
    let pages = PongWorker {
        work: Some(work),
        ..worker(1, "pages", 16, number.min(16))
    };
    Pong {
        nonce: NONCE,
        host: host.to_owned(),
        queued: u32::from(number == 2),
        workers: vec![pages, worker(2, "tcl", 2, 2)],
        ..Pong::default()
    }
}

fn usage(number: u32) -> Usage {
    let waiting = Waiting {
        pool: "tcl".to_owned(),
        waited_ms: 12_000,
        label: "/report\x1b[2J".to_owned(),
        pid: 811,
        ..Waiting::default()
    };
    let queue = PoolQueue {
        pool: "tcl".to_owned(),
        waiting: 1,
    };
    let has_queue = number == 2;
    Usage {
        nonce: NONCE,
        busy: Vec::new(),
        waiting: has_queue.then_some(waiting).into_iter().collect(),
        queues: has_queue.then_some(queue).into_iter().collect(),
    }
}

/// The request in pool `tcl` of this host.
fn request(number: u32) -> Request {
    Request {
        host: format!("host{number}"),
        slot: SlotId::new(WorkerId(2), 1),
        pool: String::new(),
        took: Duration::from_secs(u64::from(100 - number)),
        state: State {
            hit: HitId(0x1933_f5b7_6440_7100 + u64::from(number)),
            state: if number == 3 {
                WorkState::Stalled
            } else {
                WorkState::Running
            },
            label: format!("/orders/{number}\n\x1b]0;x\x07"),
            user: "www-data".to_owned(),
            program: "php-fpm".to_owned(),
            client_pid: 4000 + number,
            client_uid: Some(33),
            bytes_in: 100,
            ..State::default()
        },
    }
}

/// A cluster of `count` hosts with a request on each. The last host does not answer.
fn facts(count: u32) -> Facts {
    with_requests(count, (1..count).map(request).collect())
}

fn with_requests(count: u32, requests: Vec<Request>) -> Facts {
    let names: Vec<String> = (1..=count).map(|number| format!("host{number}")).collect();
    let mut rates = Rates::default();
    let mut hosts = Inquiry::of_hosts(&names, &[Question::Usage]);
    for second in 0..2 {
        let numbered = (1..count).zip(&names);
        let pongs: Vec<Pong> = numbered.map(|(number, host)| pong(host, number, second)).collect();
        rates.record(Moment::from_micros(second * 1_000_000), pongs.iter());
        if second == 1 {
            for (number, pong) in (1..).zip(pongs) {
                let host = pong.host.clone();
                let rtt = |nonce| (nonce == NONCE).then_some(Duration::ZERO);
                hosts.record(host.clone(), Ok(Message::Usage(usage(number))), rtt);
                hosts.record(host, Ok(Message::Pong(pong)), rtt);
            }
        }
    }
    hosts.give_up(Duration::from_secs(1));
    Facts::new("shop", None, &hosts, &rates, requests)
}
/// The text on a screen of this size.
fn screen(facts: &Facts, choices: &Choices, width: usize, height: usize) -> String {
    let lines = lines(facts, choices, width, height);
    assert_eq!(lines.len(), height);
    let lines = lines.iter().map(|line| Screen::PLAIN.paint_all(line));
    let check = |line: String| {
        assert!(console::measure_text_width(&line) <= width, "{line}");
        assert!(!line.contains(char::is_control), "{line:?}");
        line.trim_end().to_owned() + "\n"
    };
    lines.map(check).collect()
}

fn typed(keys: &str) -> Choices {
    let mut choices = Choices::default();
    for key in keys.chars() {
        let code = match key {
            '\n' => KeyCode::Enter,
            '\x08' => KeyCode::Backspace,
            '\x1b' => KeyCode::Esc,
            key => KeyCode::Char(key),
        };
        assert_eq!(choices.on_key(code.into()), None);
    }
    choices
}

#[test]
fn three_hosts_fit_the_smallest_screen() {
    let wanted = "\
shop: 3 hosts, 36 slots: 29 idle, 7 busy; 1 waiting

POOL   SLOTS  IDLE  BUSY  WAITING  REQ/S   MEDIAN    P99  STATE  LAST CRASH
tcl        4     0     4        1      -        -      -  full   -
pages     32    29     3        0    120  ≤0.5 ms  ≤1 ms  ok     -

HOST   SLOTS  IDLE  BUSY  WAITING  REQ/S   MEDIAN    P99  STATE
host3  not reached: no answer within 1.0s
host2     18    14     4        1     80  ≤0.5 ms  ≤1 ms  ok
host1     18    15     3        0     40  ≤0.5 ms  ≤1 ms  ok

RUNS FOR  POOL  SLOT        CLIENT                             PROGRESS
  1m 39s  tcl   host1/w2/1  /orders… (www-data, php-fpm 4001)  100 B in, 0 B out
  1m 38s  tcl   host2/w2/1  /orders… (www-data, php-fpm 4002)  100 B in, 0 B out

WAITS FOR  POOL  HOST   CLIENT
      12s  tcl   host2  /report\\x1b[2J (pid 811)






q quit   s sort: by load   / filter
";
    let shown = screen(&facts(3), &Choices::default(), 80, 24);
    assert!(shown == wanted, "{shown}");
}

/// Hit 1 is in pool `tcl`, for which a client waits, and Hit 2 in pool `pages`.
#[test]
fn an_idle_hit_is_shown_if_it_keeps_a_slot_from_a_waiting_client() {
    let mut requests = vec![request(1), request(2)];
    requests[1].slot = SlotId::new(WorkerId(1), 1);
    for request in &mut requests {
        (request.state.state, request.state.idle_ms) = (WorkState::Idle, Some(99_000));
    }
    let shown = screen(&with_requests(3, requests), &Choices::default(), 120, 24);
    assert!(shown.contains("\nidle 1m 39s  tcl   host1/w2/1  /orders/1"), "{shown}");
    assert!(!shown.contains("host2/w1/1"), "{shown}");
}

/// The user and the process of a client follow its label.
#[test]
fn a_long_label_hides_neither_the_process_nor_the_progress() {
    let mut long = request(1);
    long.state.label = "/orders".repeat(32);
    let facts = with_requests(3, vec![long]);
    for width in [80, 200] {
        let shown = screen(&facts, &Choices::default(), width, 24);
        let client = "… (www-data, php-fpm 4001)  100 B in, 0 B out";
        assert!(shown.contains("  /orders") && shown.contains(client), "{shown}");
    }
}

#[test]
fn a_wide_screen_has_two_halves_and_more_rows() {
    let shown = screen(&facts(50), &Choices::default(), 200, 50);
    let heading = shown.lines().nth(1).unwrap_or_default();
    assert!(
        heading.starts_with("POOL ") && heading.contains("RUNS FOR  POOL  SLOT "),
        "{shown}"
    );
    assert!(
        shown.contains("\nand 7 more ") && shown.contains(" and 5 more\n"),
        "{shown}"
    );
    assert!(shown.contains(" hung 1m 37s  tcl   host3/w2/1 "), "{shown}");
}

#[test]
fn on_a_small_screen_each_table_says_how_many_rows_are_missing() {
    let shown = screen(&facts(50), &Choices::default(), 80, 24);
    for part in [
        "and 43 more",
        "host50",
        "not reached",
        "hung 1m 37s",
        "/report\\x1b[2J (pid 811)",
        "q quit",
    ] {
        assert!(shown.contains(part), "{part}: {shown}");
    }
    for (width, height) in [(1, 1), (2, 3), (20, 5), (159, 8), (160, 9), (400, 200)] {
        screen(&facts(50), &Choices::default(), width, height);
    }
}

#[test]
fn keys_sort_filter_and_quit() {
    let facts = facts(12);
    let by_name = screen(&facts, &typed("ss"), 80, 60);
    let at = |name: &str| by_name.find(&format!("\n{name} ")).expect(name);
    assert!(at("host1") < at("host10") && at("host10") < at("host2"), "{by_name}");
    let filtered = screen(&facts, &typed("/HOST11x\x08\n"), 80, 24);
    assert!(filtered.contains("/ filter: HOST11 (Esc removes it)"), "{filtered}");
    assert!(
        filtered.contains("host11") && !filtered.contains("host10"),
        "{filtered}"
    );
    let nothing = screen(&facts, &typed("/q"), 80, 24);
    assert!(
        nothing.contains("filter: q_") && nothing.contains("nothing here matches"),
        "{nothing}"
    );
    assert_eq!(
        screen(&facts, &typed("/q\x1b"), 80, 24),
        screen(&facts, &Choices::default(), 80, 24)
    );
    let press = |code, modifiers| Choices::default().on_key(KeyEvent::new(code, modifiers));
    assert_eq!(press(KeyCode::Char('q'), KeyModifiers::NONE), Some(Quit::Done));
    assert_eq!(
        press(KeyCode::Char('c'), KeyModifiers::CONTROL),
        Some(Quit::Interrupted)
    );
}

/// Otherwise, a long job in another pool would make the host look slow.
#[test]
fn with_the_name_of_a_pool_the_numbers_of_hosts_are_about_this_pool() {
    let shown = screen(&facts(3), &typed("/tcl\n"), 80, 24);
    assert!(
        shown.contains("\nhost2      2     0     2        1      -") && !shown.contains("\npages "),
        "{shown}"
    );
}

#[test]
fn by_time_the_slowest_host_is_first() {
    let (mut facts, mut rates) = (facts(4), Rates::default());
    let mut last = Pong::default();
    for second in 0..2 {
        last = pong("host1", 1, second);
        let work = last.workers[0].work.as_mut().unwrap();
        work.times = vec![0, 0, 0, 0, 0, 0, 0, 0, 0, work.requests];
        rates.record(Moment::from_micros(second * 1_000_000), [&last].into_iter());
    }
    let pages = facts.hosts.get_mut("host1").unwrap().pools.get_mut("pages").unwrap();
    pages.recent = rates.of("host1", &last.workers[0]);
    let shown = screen(&facts, &typed("s"), 80, 24);
    let (_, hosts) = shown.split_once("\nHOST ").unwrap();
    assert!(hosts.lines().nth(1).unwrap().starts_with("host1 "), "{shown}");
}

#[test]
fn without_a_terminal_all_rows_are_text() {
    let text = text(&facts(50), &Choices::default());
    assert!(text.starts_with("shop: 50 hosts, "), "{text}");
    assert!(
        (1..=50).all(|number| text.contains(&format!("\nhost{number} "))),
        "{text}"
    );
    assert!(!text.contains(['\x1b', '\x07']), "{text:?}");
}

#[test]
fn a_guest_learns_why_it_does_not_see_requests() {
    let refusal = Some("alpha does not allow your key to do that".to_owned());
    let facts = Facts {
        refusal,
        ..Facts::default()
    };
    let shown = screen(&facts, &Choices::default(), 80, 24);
    assert_eq!(shown.matches("does not allow your key").count(), 2, "{shown}");
}

/// One host with the pools `pages` and `tcl`, plus `broken` pools `tcl1`, `tcl2` … whose servers do not start.
fn with_broken_pools(broken: u32, pool: Option<&str>) -> Facts {
    let mut pong = pong("host1", 1, 0);
    pong.workers.extend((1..=broken).map(|number| PongWorker {
        worker: WorkerId(2 + number),
        pool: format!("tcl{number}"),
        slots: 7,
        server: zhit_core::protocol::message::ServerState::Failed,
        trouble: "the server exited soon after its start (exit 127); the worker starts it again".to_owned(),
        ..PongWorker::default()
    }));
    let mut hosts = Inquiry::of_hosts(&["host1".to_owned()], &[]);
    hosts.record("host1".to_owned(), Ok(Message::Pong(pong)), |_| Some(Duration::ZERO));
    Facts::new("shop", pool, &hosts, &Rates::default(), vec![request(1)])
}

#[test]
fn trouble_comes_first_and_no_wider_screen_cuts_more() {
    let facts = with_broken_pools(1, None);
    let narrow = screen(&facts, &Choices::default(), 80, 24);
    let head = " waiting
pool tcl1, host1/w3: the server exited soon after its start (exit 127); the
  worker starts it again

POOL ";
    assert!(
        narrow.contains(head) && narrow.contains("  trouble in pool tcl1\n"),
        "{narrow}"
    );
    for width in 110..260 {
        let shown = screen(&facts, &Choices::default(), width, 24);
        assert!(
            shown.contains("/orders/1") && shown.contains("php-fpm 4001)  100 B in, 0 B out"),
            "{shown}"
        );
    }
    let many = screen(&with_broken_pools(9, None), &Choices::default(), 80, 24);
    assert!(many.contains("\nand 11 more lines; see zhit ping\nPOOL "), "{many}");
}

#[test]
fn the_name_of_a_pool_does_not_find_longer_names() {
    let text = text(&with_broken_pools(1, Some("tcl")), &Choices::default());
    assert!(
        text.starts_with("shop, pool tcl: 1 host, 2 slots: ") && !text.contains("tcl1"),
        "{text}"
    );
    let shown = screen(&with_broken_pools(1, None), &typed("/tcl\n"), 100, 24);
    assert!(
        shown.contains("\nhost1      2 ") && !shown.contains("\ntcl1 "),
        "{shown}"
    );
}

#[test]
fn failures_move_no_column() {
    let mut facts = facts(3);
    let before = screen(&facts, &Choices::default(), 100, 24);
    let loads = facts.hosts.values_mut().flat_map(|host| host.pools.values_mut());
    for recent in loads.filter_map(|load| load.recent.as_mut()) {
        recent.failed_per_second = 2.0;
    }
    let after = screen(&facts, &Choices::default(), 100, 24);
    assert_eq!(after.matches("FAIL/S\n").count(), 2, "{after}");
    assert!(
        after
            .lines()
            .zip(before.lines())
            .all(|(after, before)| after.starts_with(before)),
        "{after}"
    );
}
