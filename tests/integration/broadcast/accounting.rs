//! Every format accounts for every worker, however the broadcast ends.

use std::collections::BTreeMap;

use serde_json::Value;
use support::cluster::Cluster;
use support::host::Ended;
use zhit_core::broadcast::target::Glob;

use super::*;

const REFERENCE: &str = include_str!("../../../man/source/json/broadcast.txt");

/// The workers of alpha, and a host that never answers.
const MEMBERS: [&str; 4] = ["alpha/w1", "alpha/w2", "alpha/w3", "beta"];

/// Runs until the test releases it. It reports the broadcast's id first.
const BLOCKS: &str = "echo $ZHIT_BROADCAST >$ROOM/new; mv $ROOM/new $ROOM/id-$RUN
    until [ -e $ROOM/go-$RUN ]; do sleep 0.01; done";

/// What the test does once the command is running on w2.
#[derive(Clone, Copy, Debug)]
enum Then {
    Wait,
    Signal,
    Cancel,
}

/// The flags, the command of w2, what the test does, the exit code, and the verdicts of [`MEMBERS`].
type Ending = (&'static str, &'static str, Then, i32, &'static str);

const ENDINGS: [Ending; 8] = [
    ("--to alpha", "true", Then::Wait, 0, "ok ok ok"),
    ("--to alpha", "exit 7", Then::Wait, 1, "ok failed ok"),
    (
        "--to alpha --stop-after 1",
        "exit 7",
        Then::Wait,
        1,
        "ok failed skipped",
    ),
    (
        "--to alpha --timeout 2s",
        "trap '' TERM; block",
        Then::Wait,
        124,
        "ok outstanding outstanding",
    ),
    (
        "--timeout 2s",
        "true",
        Then::Wait,
        124,
        "outstanding outstanding outstanding outstanding",
    ),
    ("--to alpha", "block", Then::Signal, 143, "ok outstanding outstanding"),
    ("--to alpha --stream", "block", Then::Signal, 143, "ok failed skipped"),
    ("--to alpha", "block", Then::Cancel, 1, "ok failed skipped"),
];

/// The verdict of each member, in the order of their names. A member that is reported twice appears twice.
type Verdicts = Vec<(String, String)>;

fn verdicts_of_text(ended: &Ended) -> Verdicts {
    let stdout = ended.text();
    let mut verdicts = Vec::new();
    for member in MEMBERS {
        let replies = stdout.lines().filter(|line| *line == format!("{member}: done"));
        let others = ended.stderr.lines().filter_map(|line| {
            let (first, rest) = line.split_once(' ')?;
            if first == "outstanding:" {
                let globs = Glob::parse_list(rest).unwrap();
                let is_named = |glob: &Glob| glob.text() == member || glob.matches(member);
                return globs.iter().any(is_named).then_some("outstanding");
            }
            rest.split(':').next().filter(|_| first == member)
        });
        let words = replies.map(|_| "ok").chain(others);
        verdicts.extend(words.map(|word| (member.to_owned(), word.to_owned())));
    }
    verdicts
}

/// Also checks that the reference lists each object's keys and verdict.
fn verdicts_of_objects(objects: &[Value]) -> Verdicts {
    let mut verdicts = Vec::new();
    for object in objects.iter().filter(|object| object["kind"] == "member") {
        for key in object.as_object().unwrap().keys() {
            assert!(REFERENCE.lines().any(|line| line == key), "{key} is undocumented");
        }
        let [member, verdict] = ["member", "verdict"].map(|key| object[key].as_str().unwrap().to_owned());
        assert!(REFERENCE.contains(&format!("`{verdict}`")), "{verdict} is undocumented");
        verdicts.push((member, verdict));
    }
    verdicts.sort();
    verdicts
}

/// The numbers in a line such as `expected 3 = 1 ok + 2 outstanding in 2.00s`, without zeros.
fn totals_of_text(stderr: &str) -> BTreeMap<String, u64> {
    let line = stderr.lines().find_map(|line| line.strip_prefix("expected ")).unwrap();
    let (expected, terms) = line.split_once(" in ").unwrap().0.split_once(" = ").unwrap();
    let terms = terms.split(" + ").map(|term| term.split_once(' ').unwrap());
    let terms = terms.chain([(expected, "expected")]).filter(|(count, _)| *count != "0");
    terms
        .map(|(count, word)| (word.to_owned(), count.parse().unwrap()))
        .collect()
}

fn check_report(format: &str, ended: &Ended, expected: &Verdicts) {
    let mut totals = BTreeMap::from([("expected".to_owned(), expected.len() as u64)]);
    for (_, verdict) in expected {
        *totals.entry(verdict.clone()).or_default() += 1;
    }
    assert_eq!(totals_of_text(&ended.stderr), totals);
    let stdout = ended.text();
    let objects = stdout.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let verdicts = match format {
        "text" => verdicts_of_text(ended),
        "jsonl" => verdicts_of_objects(&objects.collect::<Vec<_>>()),
        _ => {
            let whole: Value = serde_json::from_str(&stdout).unwrap();
            let mut books: BTreeMap<String, u64> = serde_json::from_value(whole["books"].clone()).unwrap();
            books.retain(|_, count| *count > 0);
            assert_eq!(books, totals);
            verdicts_of_objects(whole["members"].as_array().unwrap())
        }
    };
    assert_eq!(&verdicts, expected, "{stdout}{}", ended.stderr);
}

fn check_joblog(log: &str, expected: &Verdicts) {
    let rows: Vec<Vec<&str>> = log.lines().skip(1).map(|row| row.split('\t').collect()).collect();
    assert_eq!(rows.len(), expected.len(), "{log}");
    for (row, (member, verdict)) in rows.iter().zip(expected) {
        let is_right = match (row[6], row[7]) {
            ("0", "0") => verdict == "ok",
            ("-1", _) => verdict == "skipped" || verdict == "outstanding",
            _ => verdict == "failed",
        };
        assert!(row[1] == member && is_right, "{member} is {verdict}:\n{log}");
    }
}

#[test(wide("real time"))]
fn every_format_accounts_for_every_worker_however_the_broadcast_ends() {
    let mut cluster = Cluster::new(&["alpha", "beta"]);
    let host = &mut cluster.hosts[0];
    host.start_broker(&["--patience", NEVER]);
    for (number, script) in (1..).zip(["echo done", "eval \"$(cat)\"; echo done", "echo done"]) {
        host.start_worker(&["--grace", NEVER, "--on-broadcast", script]);
        host.wait_for_slots(number);
    }
    let log = host.room().join("joblog").display().to_string();
    for (row, (flags, command, then, code, verdicts)) in ENDINGS.into_iter().enumerate() {
        let expected = MEMBERS.into_iter().zip(verdicts.split(' '));
        let expected: Verdicts = expected.map(|(one, word)| (one.into(), word.into())).collect();
        for format in ["text", "json", "jsonl"] {
            if format == "json" && flags.contains("--stream") {
                continue;
            }
            println!("{flags} --format {format}, {command}, {then:?}");
            let run = format!("{row}-{format}");
            let request = format!("RUN={run}; {}", command.replace("block", BLOCKS));
            let mut words = vec!["--batch", "1", "--format", format, "--joblog", &log, &request];
            words.extend(flags.split(' '));
            let mut running = patient_broadcast(host, &words).start();
            let id = || host.wait_for_file(&format!("id-{run}"));
            match then {
                Then::Wait => {}
                Then::Signal => {
                    id();
                    running.signal(Signal::TERM);
                }
                Then::Cancel => {
                    patient_broadcast(host, &["--to", "alpha", "--cancel", id().trim()])
                        .run()
                        .code(0);
                }
            }
            let ended = running.wait().code(code);
            host.make_file(&format!("go-{run}"));
            check_report(format, &ended, &expected);
            check_joblog(&fs::read_to_string(&log).unwrap(), &expected);
        }
    }
    cluster.stop();
}
