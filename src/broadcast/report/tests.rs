mod captures;

use std::time::Duration;

use zhit_core::broadcast::Batch;
use zhit_core::broadcast::coordinator::Config;
use zhit_core::broadcast::testing::{answer, at, config, gone, roster};
use zhit_core::protocol::Message;
use zhit_core::protocol::message::{Fate, Ran};

use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// A broadcast to w1, w2 …, with their answers; `None`: the worker has died.
fn coordinator(answers: &[Option<(Status, &'static str)>]) -> Coordinator {
    let mut coordinator = Coordinator::new(at(0), config(&["alpha"]));
    answer_all(&mut coordinator, answers.len() as u32, answers);
    coordinator
}

fn answer_all(coordinator: &mut Coordinator, recipients: u32, answers: &[Option<(Status, &'static str)>]) {
    let mut out = Vec::new();
    coordinator.on_message(at(0), 0, roster(recipients), &mut out);
    for (number, answered) in (1..).zip(answers) {
        let message = match answered {
            Some((status, body)) => answer(number, *status, if status.is_ok() { "" } else { "no disk" }, body),
            None => gone(number, Fate::Died, 100, Ran::Unknown),
        };
        coordinator.on_message(at(12), 0, message, &mut out);
    }
}

fn report(format: ReportFormat, folded: bool, out: Screen) -> Report<'static> {
    Report {
        format,
        question: &Question::Plain,
        folded,
        is_dry_run: false,
        shows_names: true,
        is_quiet: false,
        folder: Box::leak(Box::default()),
        out,
        err: Screen::PLAIN,
    }
}

fn settled(report: Report<'_>, recipient: &Recipient) -> ReportText {
    let mut text = ReportText::default();
    report.settled(at(12), recipient, &mut text);
    text
}

fn closed(report: Report<'_>, coordinator: &Coordinator) -> (String, String) {
    let mut text = ReportText::default();
    let has_failed = exit(coordinator, false) != Exit::Success;
    let omitted = &Omitted::default();
    report.closed(at(1845), coordinator, Ending { has_failed, omitted }, &mut text);
    (String::from_utf8(text.out).unwrap(), text.err)
}

#[test]
fn each_line_starts_with_the_name_of_its_worker() {
    let coordinator = coordinator(&[Some((Status::Ok, "a\nb")), Some((Status::Exit(3), "")), None]);
    let report = report(ReportFormat::Text, false, Screen::PLAIN);
    let texts: Vec<ReportText> = coordinator
        .recipients()
        .iter()
        .map(|recipient| settled(report, recipient))
        .collect();
    assert_eq!(texts[0].out, b"alpha/w1: a\nalpha/w1: b\n");
    assert_eq!(texts[0].err, "");
    assert_eq!(texts[1].err, "alpha/w2 failed: exit 3: no disk\n");
    assert_eq!(texts[2].err, "alpha/w3 dead: its process died 0.1s ago\n");
    let (out, err) = closed(report, &coordinator);
    assert_eq!(out, "");
    assert_eq!(err, "expected 3 = 1 ok + 1 failed + 1 dead in 1.84s\n");
}

#[test]
fn a_worker_without_a_command_is_counted_and_fails_a_strict_broadcast() {
    let mut statistics = answer(1, Status::Ok, "sent statistics", "");
    if let Message::Answer(answer) = &mut statistics {
        answer.is_without_command = true;
    }
    for (is_strict, verdict) in [(false, Exit::Success), (true, Exit::HandlerFailed)] {
        let mut coordinator = Coordinator::new(
            at(0),
            Config {
                is_strict,
                ..config(&["alpha"])
            },
        );
        for message in [roster(2), statistics.clone(), answer(2, Status::Ok, "", "")] {
            coordinator.on_message(at(0), 0, message, &mut Vec::new());
        }
        let (_, err) = closed(report(ReportFormat::Text, false, Screen::PLAIN), &coordinator);
        assert!(err.starts_with("1 worker had no command"), "{err}");
        assert_eq!(exit(&coordinator, false), verdict);
    }
}

#[test]
fn control_characters_are_escaped_on_a_terminal_only() {
    let coordinator = coordinator(&[Some((Status::Ok, "a\x1b[2Jb\n"))]);
    let shown = |out| settled(report(ReportFormat::Text, false, out), &coordinator.recipients()[0]).out;
    assert!(!shown(Screen::terminal(80, false)).contains(&0x1b));
    assert!(shown(Screen::PLAIN).contains(&0x1b), "a file gets the bytes");
}

#[test]
fn identical_replies_are_printed_once_and_the_most_frequent_first() {
    let ok = |text| Some((Status::Ok, text));
    let coordinator = coordinator(&[
        ok("2"),
        ok("1"),
        ok("1"),
        ok("1"),
        Some((Status::Exit(1), "1")),
        ok("2"),
    ]);
    let (out, err) = closed(report(ReportFormat::Text, true, Screen::PLAIN), &coordinator);
    assert_eq!(
        out,
        "alpha/w[2-4] (3)\n  1\nalpha/w[1,6] (2)\n  2\nalpha/w5 (1) [exit 1]\n  1\n"
    );
    assert!(err.starts_with("alpha/w5 failed: exit 1: no disk\n"), "{err}");
}

#[test]
fn identical_failures_are_printed_once() {
    let failed = |code| Some((Status::Exit(code), ""));
    let coordinator = coordinator(&[failed(3), failed(1), failed(3), None, None]);
    let (_, err) = closed(report(ReportFormat::Text, true, Screen::PLAIN), &coordinator);
    assert_eq!(
        err,
        "alpha/w[1,3] failed: exit 3: no disk\nalpha/w2 failed: exit 1: no disk\nalpha/w[4-5] dead: its process died 0.1s ago\n\
         expected 5 = 0 ok + 3 failed + 2 dead in 1.84s\n"
    );
}

#[test]
fn json_has_all_results() {
    let coordinator = coordinator(&[Some((Status::Ok, "yes\n")), None]);
    let (out, _) = closed(report(ReportFormat::Json, false, Screen::PLAIN), &coordinator);
    let whole: Value = serde_json::from_str(&out).unwrap();
    assert_eq!(whole["books"]["expected"], 2);
    assert_eq!(whole["books"]["dead"], 1);
    assert_eq!(whole["members"][0]["reply"], "yes\n");
    assert_eq!(whole["members"][1]["verdict"], "dead");
    let text = settled(
        report(ReportFormat::Jsonl, false, Screen::PLAIN),
        &coordinator.recipients()[1],
    );
    let one: Value = serde_json::from_slice(&text.out).unwrap();
    assert_eq!((&one["member"], &one["status"]), (&"alpha/w2".into(), &Value::Null));
    assert!(one["evidence"].as_str().unwrap().contains("its process died"));
}

#[test]
fn jsonl_ends_with_the_workers_that_have_no_verdict() {
    let mut coordinator = Coordinator::new(at(0), config(&["alpha"]));
    answer_all(&mut coordinator, 2, &[Some((Status::Ok, ""))]);
    let (out, _) = closed(report(ReportFormat::Jsonl, false, Screen::PLAIN), &coordinator);
    let one: Value = serde_json::from_str(&out).unwrap();
    assert_eq!([&one["member"], &one["verdict"]], ["alpha/w2", "outstanding"]);
}

#[test]
fn every_format_names_the_failures_and_folds_the_skipped_workers() {
    let config = Config {
        batch: Some(Batch::Members(1)),
        stop_after: Some(1),
        ..config(&["alpha"])
    };
    let mut coordinator = Coordinator::new(at(0), config);
    answer_all(&mut coordinator, 4, &[Some((Status::Exit(3), ""))]);
    for (format, folded) in [
        (ReportFormat::Text, false),
        (ReportFormat::Text, true),
        (ReportFormat::Json, false),
        (ReportFormat::Jsonl, false),
    ] {
        let report = report(format, folded, Screen::PLAIN);
        let recipients = coordinator.recipients().iter();
        let earlier: String = recipients.map(|one| settled(report, one).err).collect();
        assert_eq!(
            earlier + &closed(report, &coordinator).1,
            "alpha/w1 failed: exit 3: no disk\nalpha/w[2-4] skipped\nexpected 4 = 0 ok + 1 failed + 3 skipped in 1.84s\n"
        );
    }
}

#[test]
fn the_worst_result_decides_the_exit_code() {
    let code = |answers: &[_], timed_out, largest| {
        let mut coordinator = Coordinator::new(
            at(0),
            Config {
                timeout: Some(SECOND),
                ..config(&["alpha"])
            },
        );
        // For a timeout, one more worker must be outstanding.
        let recipients = answers.len() as u32 + u32::from(timed_out);
        answer_all(&mut coordinator, recipients, answers);
        coordinator.on_tick(at(1000), &mut Vec::new());
        exit(&coordinator, largest).code()
    };
    let (ok, failed) = (Some((Status::Ok, "")), Some((Status::Exit(7), "")));
    assert_eq!(code(&[ok, ok], false, false), 0);
    assert_eq!(code(&[ok, failed], false, false), 1);
    assert_eq!(code(&[ok, failed, Some((Status::Signal(9), ""))], false, true), 137);
    assert_eq!(code(&[ok, failed, None], false, true), 3);
    assert_eq!(code(&[ok, failed, None], true, true), 124);
}

#[test]
fn the_job_log_has_the_columns_of_gnu_parallel() {
    let coordinator = coordinator(&[Some((Status::Ok, "yes")), Some((Status::Signal(9), "")), None]);
    let log = joblog(at(20), 1000, &coordinator, "reload");
    let rows: Vec<Vec<&str>> = log.lines().map(|row| row.split('\t').collect()).collect();
    assert_eq!(
        rows[0].join(" "),
        "Seq Host Starttime JobRuntime Send Receive Exitval Signal Command"
    );
    assert_eq!(
        rows[1],
        ["1", "alpha/w1", "1000.000", "0.012", "5", "3", "0", "0", "reload"]
    );
    assert_eq!(rows[2][6..8], ["0", "9"]);
    assert_eq!(rows[3][6..8], ["-1", "0"]);
}
