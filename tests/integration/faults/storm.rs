//! Kills the broker repeatedly while Hits are running. Every request must run exactly once, on its Hit's slot, and get
//! its reply.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use rustix::process::{Pid, Signal, kill_process};
use support::host::{Host, Process, eventually};

/// A handler that appends the Hit id, request number, slot and client to the file `notes`, then echoes the request.
const NOTES: &str = "read client number; echo $ZHIT_HIT_ID $ZHIT_SEQ $ZHIT_SLOT $client >> $ROOM/notes; sleep 0.03; \
                     echo $client $number";

/// The size of a storm. Set `ZHIT_STORM=full` for a large one.
struct Scale {
    hits: usize,
    requests: usize,
    slots: u32,
    kills: usize,
}

fn scale() -> Scale {
    if std::env::var_os("ZHIT_STORM").is_some_and(|scale| scale == "full") {
        Scale {
            hits: 200,
            requests: 50,
            slots: 8,
            kills: 20,
        }
    } else {
        Scale {
            hits: 30,
            requests: 10,
            slots: 4,
            kills: 6,
        }
    }
}

fn kill(pid: u32) {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw).expect("a pid");
    // The process may have exited already.
    let _ = kill_process(pid, Signal::KILL);
}

/// Waits until a total of `after` requests have run, kills the broker, and waits for its successor.
fn kill_the_broker(host: &Host, after: usize) {
    eventually("requests that run", || (notes(host).len() >= after).then_some(()));
    let pid = eventually("a broker", || host.elected_broker());
    kill(pid);
    eventually("the next broker", || host.elected_broker().filter(|next| *next != pid));
}

/// One line of the file `notes`: a request that a handler started.
struct Note {
    hit: String,
    seq: u64,
    slot: String,
    client: usize,
}

fn notes(host: &Host) -> Vec<Note> {
    let text = fs::read_to_string(host.room().join("notes")).unwrap_or_default();
    let note = |line: &str| {
        let mut words = line.split(' ');
        Some(Note {
            hit: words.next()?.to_owned(),
            seq: words.next()?.parse().ok()?,
            slot: words.next()?.to_owned(),
            client: words.next()?.parse().ok()?,
        })
    };
    text.lines().filter_map(note).collect()
}

/// Checks that each client had its own Hit, whose requests ran exactly once, in order and on one slot. Returns the
/// number of the last request that ran for each client.
#[track_caller]
fn each_ran_once(notes: &[Note]) -> BTreeMap<usize, u64> {
    let mut last: BTreeMap<usize, &Note> = BTreeMap::new();
    for note in notes {
        let Note { hit, seq, slot, client } = note;
        let before = last.insert(*client, note);
        let expected = before.map_or((hit, 1, slot), |before| (&before.hit, before.seq + 1, &before.slot));
        assert_eq!((hit, *seq, slot), expected, "client {client}");
    }
    let hits: BTreeSet<&str> = last.values().map(|note| note.hit.as_str()).collect();
    assert_eq!(hits.len(), last.len(), "no two clients have the same Hit");
    last.into_iter().map(|(client, note)| (client, note.seq)).collect()
}

/// Starts `clients` clients that send `requests` requests each. A request is a line with the client's number and the
/// request's number.
fn start_clients(host: &Host, clients: usize, requests: usize, flags: &[&str]) -> Vec<Process> {
    let start = |client| {
        let lines: Vec<String> = (1..=requests).map(|number| format!("{client} {number}\n")).collect();
        let lines = lines.iter().map(String::as_str);
        host.client(&flags.iter().copied().chain(lines).collect::<Vec<_>>())
            .start()
    };
    (0..clients).map(start).collect()
}

/// The expected replies to a client's first `count` requests.
fn replies(client: usize, count: usize) -> String {
    (1..=count).fold(String::new(), |all, number| format!("{all}{client} {number}\n"))
}

#[test(wide("long storms"))]
fn every_request_runs_once_while_brokers_are_killed() {
    storm("auto");
}

#[test(wide("long storms"))]
fn killed_brokers_do_not_disturb_the_direct_route() {
    storm("direct");
}

fn storm(route: &str) {
    let scale = scale();
    let mut host = Host::new();
    let slots = scale.slots.to_string();
    for _ in 0..2 {
        host.start_worker(&["--slots", &slots, "--", "sh", "-c", NOTES]);
    }
    host.wait_for_slots(2 * scale.slots);
    let flags = ["--wait", "2m", "--route", route];
    let clients = start_clients(&host, scale.hits, scale.requests, &flags);
    let all = scale.hits * scale.requests;
    for kill in 1..=scale.kills {
        kill_the_broker(&host, kill * all / (2 * scale.kills));
    }
    for (number, client) in clients.into_iter().enumerate() {
        let ended = client.wait().code(0).wrote(&replies(number, scale.requests));
        // In the large storm, the last clients wait long enough to print a notice. It names what they are waiting for
        // at that moment: usually a slot, but after a kill the broker and then its workers.
        let is_notice = |line: &str| {
            let missing = line.strip_prefix("zhit: client: still waiting for a ");
            missing.is_some_and(|rest| {
                ["slot ", "broker ", "worker "]
                    .iter()
                    .any(|what| rest.starts_with(what))
            })
        };
        assert!(ended.stderr.lines().all(is_notice), "{}", ended.stderr);
    }
    let ran = each_ran_once(&notes(&host));
    assert_eq!(ran.len(), scale.hits);
    assert!(ran.values().all(|last| *last == scale.requests as u64));
    host.stop();
}

/// Extracts the number of the request that "ran without a complete answer" from a client's error message.
fn unanswered_request(error: &str) -> Option<u64> {
    let (before, _) = error.split_once(" ran without a complete answer")?;
    before.rsplit(' ').next()?.parse().ok()
}

#[test(wide("long storms"))]
fn clients_of_a_killed_worker_report_exactly_what_ran() {
    // Block the last request, so that no Hit can finish before the worker is killed.
    let script = format!("[ $ZHIT_SEQ != 40 ] || until [ -e $ROOM/go ]; do sleep 0.01; done; {NOTES}");
    let mut host = Host::new();
    for _ in 0..2 {
        host.start_worker(&["--slots", "3", "--", "sh", "-c", &script]);
    }
    host.wait_for_slots(6);
    let clients = start_clients(&host, 6, 40, &[]);
    eventually("a request of each client", || {
        let begun: BTreeSet<_> = notes(&host).iter().map(|note| note.client).collect();
        (begun.len() == 6).then_some(())
    });
    kill_the_broker(&host, 60);
    // Kill the first worker and the broker at the same time.
    let broker = eventually("a broker", || host.elected_broker());
    let first = host.take_first_worker();
    first.end_by(Signal::KILL);
    kill(broker);
    host.make_file("go");
    let ends = clients.into_iter().map(Process::wait).enumerate();
    let (served, failed): (Vec<_>, Vec<_>) = ends.partition(|(_, ended)| ended.code == 0);
    let ran = each_ran_once(&notes(&host));
    assert_eq!(ran.len(), 6);
    assert_eq!((served.len(), failed.len()), (3, 3), "{failed:?}");
    for (client, ended) in failed {
        let answered = ended.text().lines().count();
        let ended = ended.code(6).says("its worker").wrote(&replies(client, answered));
        // The client may have printed its last line before the end of that reply arrived. In that case the request does
        // not count as answered.
        let answered_text = |count: usize| match count {
            0 => "no request was answered".to_owned(),
            1 => "request 1 was answered".to_owned(),
            count => format!("requests 1 to {count} were answered"),
        };
        let whole = answered
            .checked_sub(1)
            .filter(|whole| ended.stderr.contains(&answered_text(*whole)));
        let ended = ended.says(&answered_text(whole.unwrap_or(answered)));
        // The handlers' notes must match the client's report, except that the last handler may have been killed before
        // it wrote its note.
        let started = unanswered_request(&ended.stderr).unwrap_or(answered as u64);
        let last = ran[&client];
        assert!(
            last == started || last + 1 == started,
            "request {started} started, {last} ran: {}",
            ended.stderr
        );
    }
    host.stop();
}
