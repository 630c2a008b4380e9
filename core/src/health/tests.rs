use super::RequestResult::{Crashed, Failed, Succeeded};
use super::program::TRY_AGAIN_AFTER;
use super::*;
use crate::protocol::Status;
use crate::protocol::message::{Outcome, ServerState};

const GRACE: Duration = Duration::from_secs(10);
const RELOAD: Event = Event::Reloaded { grace: GRACE };
const CRASH: RequestResult = Crashed {
    status: Some(Status::Exit(127)),
    is_repeat: false,
};
const NOW: Moment = at(100);

const fn at(seconds: u64) -> Moment {
    Moment::from_micros(seconds * 1_000_000)
}

fn after(results: &[RequestResult]) -> Health {
    after_events(results.iter().map(|result| Event::Requests(1, *result)))
}

fn after_events(events: impl IntoIterator<Item = Event>) -> Health {
    let mut health = Health::new(GRACE);
    for event in events {
        health.on(NOW, event);
    }
    health
}

fn missing_file() -> Event {
    Event::FileChecked(Some("no file".to_owned()))
}

fn failed_start() -> Event {
    Event::StartFailed("no loader".to_owned())
}

fn shortage() -> Event {
    Event::StartLacked("no descriptors".to_owned())
}

fn full_disk() -> Event {
    Event::SpaceChecked(Some("/run".to_owned()))
}

/// Runs Hits, which are separated by spaces. Each character is a request: `.` succeeds, `f` fails, `d` misses its
/// deadline, `c` is cancelled, `n` does not run, `X` crashes, and `x` is lost in a crash that is already counted. With
/// `i`, the server dies while the Hit is idle.
fn after_hits(hits: &str) -> Health {
    let mut health = Health::new(GRACE);
    for requests in hits.split(' ') {
        let mut hit = HitResults::default();
        for request in requests.chars() {
            let (status, crash) = match request {
                '.' => (Some(Status::Ok), None),
                'f' => (Some(Status::Exit(1)), None),
                'd' => (Some(Status::Deadline), None),
                'c' => (Some(Status::Cancelled), None),
                'n' => (Some(Status::Refused), None),
                'X' => (None, Some(Crash::New)),
                'x' => (None, Some(Crash::Counted)),
                'i' => {
                    hit.on_idle_crash();
                    continue;
                }
                _ => panic!("unknown request {request}"),
            };
            hit.on_request_end(status, crash, |event| _ = health.on(NOW, event));
        }
        hit.on_end(|event| _ = health.on(NOW, event));
    }
    health
}

#[test]
fn five_crashed_hits_count_wherever_they_crash() {
    for hit in ["X", ".X", "....X", "X....", "fX", "X.X.X"] {
        let setbacks = [4, 5].map(|count| after_hits(&vec![hit; count].join(" ")).setback());
        assert_eq!(setbacks, [None, Some(Setback::CannotRun)], "{hit}");
    }
}

#[test]
fn only_a_hit_without_a_crash_or_five_results_reset_the_count() {
    let resetting = [".", "f", "d", ".c", "X.....", "..f..X", ".....i"];
    let neutral = ["", "c", "n", "x", ".x", "....i"];
    for between in resetting.into_iter().chain(neutral) {
        let setbacks = ["X", "X X"].map(|rest| after_hits(&format!("X X X {between} {rest}")).setback().is_some());
        assert_eq!(setbacks, [false, neutral.contains(&between)], "{between}");
    }
}

#[test]
fn batches_with_one_bad_file_in_twenty_never_step_back() {
    for bad in 0..20 {
        let batch = format!("{}X{}", ".".repeat(bad), ".".repeat(19 - bad));
        assert_eq!(after_hits(&[batch.as_str(); 10].join(" ")).setback(), None, "{batch}");
    }
}

#[test]
fn a_reply_neither_ends_the_test_hits_nor_counts_as_a_failed_one() {
    let mut health = after(&[CRASH; 5]);
    for result in [Succeeded, Failed(None)] {
        assert_eq!(health.on(NOW + GRACE, Event::Requests(1, result)), None);
    }
    assert_eq!(health.on(NOW + GRACE, Event::ProgramRuns), Some(Change::Recovered));
}

#[test]
fn only_test_hits_double_the_pause_and_a_reload_ends_it() {
    let mut health = after(&[CRASH; 50]);
    let mut now = NOW;
    for seconds in [10, 20, 40, 80, 160, 300, 300] {
        assert_eq!(health.test_hit_pause(), Some(Duration::from_secs(seconds)));
        now += Duration::from_secs(seconds);
        health.on(now, Event::Requests(1, CRASH));
        assert_eq!(health.on(now, Event::Requests(1, CRASH)), None);
    }
    assert_eq!(health.on(now, RELOAD), Some(Change::Recovered));
    assert_eq!((health.setback(), health.test_hit_pause()), (None, None));
}

#[test]
fn a_full_disk_outlasts_failures_and_reloads() {
    let failure = Event::Requests(1, Failed(Some(Status::Exit(1))));
    let health = after_events([full_disk(), failure, RELOAD]);
    assert_eq!(health.setback(), Some(Setback::NoSpace));
    for cure in [Event::SpaceChecked(None), Event::Requests(1, Succeeded)] {
        let mut cured = health.clone();
        assert_eq!(cured.on(NOW, cure), Some(Change::Recovered));
        assert_eq!(cured.test_hit_pause(), None);
    }
}

#[test]
fn failures_add_up_until_a_success_or_a_reload() {
    let mut health = after(&[Failed(None), Succeeded, CRASH]);
    health.on(at(103), Event::Requests(4, Failed(Some(Status::Exit(2)))));
    let failures = Failures {
        count: 5,
        first_ago_ms: 4000,
        last_ago_ms: 1000,
        last_status: Some(2),
    };
    assert_eq!(health.failures(at(104)), Some(failures));
    health.on(at(104), RELOAD);
    assert_eq!(health.failures(at(104)), None);
}

#[test]
fn each_change_is_announced_once() {
    let mut health = after(&[CRASH; 4]);
    for (event, change) in [
        (missing_file(), Change::FileUnusable("no file".to_owned())),
        (Event::FileChecked(None), Change::FileUsable),
        (shortage(), Change::ShortageBegan("no descriptors".to_owned())),
        (Event::ResourcesChecked(Some("no memory".to_owned())), Change::Detail),
        (Event::ResourcesChecked(None), Change::ShortageEnded),
        (Event::Requests(1, CRASH), Change::KeepsCrashing),
        (full_disk(), Change::OutOfSpace("/run".to_owned())),
        (Event::SpaceChecked(None), Change::KeepsCrashing),
    ] {
        assert_eq!(health.on(NOW, event.clone()), Some(change));
        assert_eq!(health.on(NOW, event), None);
    }
}

#[test]
fn a_failed_start_is_retried_after_a_while_but_reported_until_it_is_outdated() {
    let health = after_events([failed_start(), Event::FileChecked(None)]);
    let reports = [NOW, NOW + TRY_AGAIN_AFTER].map(|now| health.report(now, &HandlerFacts::default()));
    assert_eq!(reports[0].server, ServerState::NoProgram);
    assert_eq!(reports[1].server, ServerState::Working);
    assert!(reports[1].trouble.starts_with("no loader"));
    for cure in [
        vec![Event::FailureOutdated],
        vec![missing_file(), Event::FileChecked(None)],
    ] {
        let health = after_events([failed_start()].into_iter().chain(cure));
        assert_eq!(health.report(NOW, &HandlerFacts::default()).trouble, "");
    }
}

#[test]
fn only_a_resource_check_ends_a_shortage() {
    let mut health = after_events([
        shortage(),
        Event::FailureOutdated,
        Event::Requests(1, Succeeded),
        RELOAD,
    ]);
    assert!(!health.can_start(at(1000)) && health.needs_resource_check());
    health.on(NOW, Event::ResourcesChecked(None));
    assert!(health.can_start(NOW));
}

#[test]
fn any_problem_leaves_the_choice_of_slots_to_the_broker() {
    assert_eq!(
        [false, true].map(|fails| after(&[]).may_offer(NOW, fails)),
        [true, false]
    );
    assert!(!after(&[CRASH; 5]).may_offer(NOW, false));
    for event in [missing_file(), failed_start(), shortage(), full_disk()] {
        assert!(!after_events([event.clone()]).may_offer(NOW, false), "{event:?}");
    }
}

#[test]
fn the_report_names_the_most_basic_problem() {
    let mut handler_facts = HandlerFacts::default();
    handler_facts.servers.trouble = "no server".to_owned();
    let mut health = after(&[]);
    assert_eq!(health.report(NOW, &handler_facts).trouble, "no server");
    handler_facts.held_back = Some("no new file".to_owned());
    assert_eq!(health.report(NOW, &handler_facts).trouble, "no new file");
    for (event, trouble) in [
        (failed_start(), "no loader"),
        (shortage(), "no descriptors"),
        (missing_file(), "no file"),
    ] {
        health.on(NOW, event);
        assert!(health.report(NOW, &handler_facts).trouble.starts_with(trouble));
    }
}

#[test]
fn a_refused_version_sets_the_pause_unless_the_worker_has_its_own() {
    let mut handler_facts = HandlerFacts::default();
    handler_facts.servers.test_hit_pause = Some(GRACE * 3);
    let reports = [after(&[]), after(&[CRASH; 5])].map(|health| health.report(NOW, &handler_facts));
    assert_eq!(
        reports.map(|report| (report.setback, report.test_hit_pause)),
        [(None, Some(GRACE * 3)), (Some(Setback::CannotRun), Some(GRACE))]
    );
}

#[test]
fn a_reload_is_refused_for_faults_of_the_program_but_not_of_the_host() {
    let untested = HandlerFacts::default();
    let (mut tested, mut held_back) = (untested.clone(), untested.clone());
    tested.start_test.insert(StartTest::new(NOW)).on_started();
    held_back.held_back = Some("no new file".to_owned());
    for (event, handler_facts, outcome, cause, notes) in [
        (missing_file(), &untested, Outcome::Refused, "no file", 0),
        (failed_start(), &untested, Outcome::Refused, "no loader", 0),
        (failed_start(), &tested, Outcome::Done, "", 0),
        (failed_start(), &held_back, Outcome::Refused, "no new file", 0),
        (shortage(), &untested, Outcome::Done, "", 1),
        (full_disk(), &untested, Outcome::Done, "", 1),
    ] {
        let reload = after_events([event]).report(NOW, handler_facts).reload;
        assert_eq!(
            (reload.outcome, &*reload.cause, reload.notes.len()),
            (outcome, cause, notes)
        );
        assert!(reload.has_passed);
    }
}

#[test]
fn a_worker_that_steps_back_reports_whether_its_last_crash_was_126_or_127() {
    let mut health = after(&[CRASH; 4]);
    assert_eq!(health.report(NOW, &HandlerFacts::default()).cannot_run_code, None);
    for (status, code) in [
        (Some(Status::Exit(127)), Some(127)),
        (Some(Status::Signal(11)), None),
        (Some(Status::Exit(126)), Some(126)),
        (None, None),
    ] {
        let crash = Crashed {
            status,
            is_repeat: false,
        };
        assert!(health.on(NOW, Event::Requests(1, crash)).is_some());
        let report = health.report(NOW, &HandlerFacts::default());
        assert_eq!(
            (report.setback, report.cannot_run_code),
            (Some(Setback::CannotRun), code)
        );
    }
}
