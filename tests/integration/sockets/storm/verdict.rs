//! Compares what the callers were told with what the servers logged in their notes.
//!
//! A server writes a line `PID STATE ROUTE CHECK NAME` for each request that it runs. STATE is a random id for the
//! Hit's state in the server, ROUTE is `lent` or `passed`, CHECK is `intact` or `damaged`, and NAME is
//! `CLIENT.HIT.CALLER.REQUEST`.

use std::collections::{BTreeMap, BTreeSet};

use support::rng::Rng;
use zhit_core::frame::Over;

use super::caller::{CANCELLED_BY_ZHIT, DEADLINE_PASSED, End, Ran, Record};
use super::plan::{self, Act, Language, Step};

const HIT_LOST: u32 = 6;

/// Checks the guarantees that hold even while processes are being killed, and returns the first violation.
pub(super) fn check_truth(records: &[Record], notes: &str) -> Result<(), String> {
    let mut ran = requests_that_ran(notes)?;
    for record in records {
        for (number, (known, _)) in (1..).zip(&record.requests) {
            let name = format!("{}.{number}", record.name);
            match (known, ran.remove(name.as_str())) {
                (Ran::Yes, false) => return Err(format!("request {name} has a reply, but never ran; {record:?}")),
                (Ran::No, true) => {
                    return Err(format!(
                        "request {name} ran, but its page knows that it did not; {record:?}"
                    ));
                }
                _ => {}
            }
        }
    }
    ran.first().map_or(Ok(()), |name| {
        Err(format!("request {name} ran, but no page has sent it"))
    })
}

/// Returns the requests that ran. Checks that each was intact, and ran once, in order and with its own Hit's state.
fn requests_that_ran(notes: &str) -> Result<BTreeSet<&str>, String> {
    let (mut ran, mut last_of_hits, mut hits_of_states) = (BTreeSet::new(), BTreeMap::new(), BTreeMap::new());
    for note in notes.lines() {
        let [_, state, _, check, name] = note.split(' ').collect::<Vec<_>>()[..] else {
            return Err(format!("invalid note: {note}"));
        };
        if check != "intact" {
            return Err(format!("request {name} ran although it was cut or damaged"));
        }
        if !ran.insert(name) {
            return Err(format!("request {name} ran twice"));
        }
        let numbers: Vec<u64> = name.split('.').filter_map(|number| number.parse().ok()).collect();
        let [client, hit, caller, request] = numbers[..] else {
            return Err(format!("invalid note: {note}"));
        };
        if *hits_of_states.entry(state).or_insert((client, hit)) != (client, hit) {
            return Err(format!("request {name} ran with the state of another Hit"));
        }
        match last_of_hits.insert((client, hit), (state, (caller, request))) {
            Some((before, _)) if before != state => {
                return Err(format!("request {name} ran without the state of its Hit"));
            }
            Some((_, before)) if before > (caller, request) => {
                return Err(format!("request {name} ran after a later one"));
            }
            _ => {}
        }
    }
    Ok(ran)
}

/// Checks that no caller lost its Hit without a reason. Only valid if no process was killed or stopped.
///
/// Set `has_stalls` if the test keeps servers busy, so that a caller with a deadline may give up its Hit.
pub(super) fn check_losses(records: &[Record], has_stalls: bool) -> Result<(), String> {
    for (at, record) in records.iter().enumerate() {
        let previous = last_to_reach_the_server(&records[..=at]);
        let has_cause = match record.requests.last() {
            Some((_, End::Closed)) => false,
            Some((_, End::Over(over))) if over.code == DEADLINE_PASSED => {
                has_stalls && record.caller.deadline.is_some()
            }
            Some((_, End::Over(over))) => {
                let is_first_to_reach = cancelled_at_start(record) == record.requests.len() - 1;
                let was_over = is_first_to_reach && previous.is_some_and(may_have_ended_session);
                over.code == HIT_LOST && (was_over || has_ended_hit(record, over))
            }
            _ => true,
        };
        if !has_cause {
            return Err(format!(
                "a page lost its Hit without a cause: {record:?}; previous page: {previous:?}"
            ));
        }
    }
    Ok(())
}

/// The earlier page that shows whether the last record's session is over. If all of a page's requests were cancelled
/// before they started, zhit answered them itself, so that page could not notice the end of the session.
fn last_to_reach_the_server(records: &[Record]) -> Option<&Record> {
    let pairs = records.windows(2).rev().take_while(|pair| pair[1].continues);
    let mut earlier = pairs.map(|pair| &pair[0]);
    earlier.find(|page| page.requests.is_empty() || cancelled_at_start(page) < page.requests.len())
}

/// Counts the requests at the start of a page that were cancelled before they started.
fn cancelled_at_start(page: &Record) -> usize {
    let requests = page.caller.steps.iter().zip(&page.requests);
    requests
        .take_while(|(step, (_, end))| step.act == Act::CancelAtOnce && *end == End::Failed(CANCELLED_BY_ZHIT))
        .count()
}

/// Whether the caller itself caused this `X` frame.
fn has_ended_hit(record: &Record, over: &Over) -> bool {
    let act = record.caller.steps.get(record.requests.len() - 1).map(|step| step.act);
    let blames_server = over.text.contains("closed the connection before it had replied");
    let is_upload_late =
        record.caller.deadline.is_some() && over.text.contains("passed before the request was complete");
    (act == Some(Act::LoseHit) && blames_server) || is_upload_late
}

/// Whether the next caller may find the session over, either because it was lost or because the server may have
/// received only part of the last request.
fn may_have_ended_session(record: &Record) -> bool {
    matches!(
        record.requests.last(),
        Some((_, End::Over(_)) | (Ran::No | Ran::Maybe, End::Cut | End::LATE))
    )
}

#[test]
fn a_cancelled_page_passes_on_the_loss_of_its_session_but_causes_none() {
    let mut rng = Rng::new(0);
    let mut page = |key: Option<&str>, act, ran, end| {
        let mut caller = plan::hit(&[Language::C], None, &mut rng).remove(0);
        caller.steps = vec![Step::random(act, &mut rng)];
        let mut record = Record::new(String::new(), caller, key.map(str::to_owned));
        record.requests.push((ran, end));
        record
    };
    for (ran, end, has_cause) in [(Ran::No, End::Cut, true), (Ran::Yes, End::Answered, false)] {
        let lost = End::Over(Over::new(zhit_core::Exit::Lost, "lost"));
        let records = [
            page(None, Act::Ask, ran, end),
            page(
                Some("key"),
                Act::CancelAtOnce,
                Ran::Maybe,
                End::Failed(CANCELLED_BY_ZHIT),
            ),
            page(Some("key"), Act::Ask, Ran::No, lost),
        ];
        assert_eq!(check_losses(&records, false).is_ok(), has_cause);
    }
}

#[test]
fn only_a_cancelled_request_delays_the_news_that_a_session_is_over() {
    let mut rng = Rng::new(0);
    let mut page = |key: Option<&str>, requests: Vec<(Act, Ran, End)>| {
        let mut caller = plan::hit(&[Language::C], None, &mut rng).remove(0);
        caller.steps = requests.iter().map(|&(act, ..)| Step::random(act, &mut rng)).collect();
        let mut record = Record::new(String::new(), caller, key.map(str::to_owned));
        record.requests = requests.into_iter().map(|(_, ran, end)| (ran, end)).collect();
        record
    };
    let cut = || (Act::Ask, Ran::No, End::Cut);
    let answered = || (Act::Ask, Ran::Yes, End::Answered);
    let cancelled = || (Act::CancelAtOnce, Ran::Maybe, End::Failed(CANCELLED_BY_ZHIT));
    for (earlier, first, has_cause) in [
        (cut(), cancelled(), true),
        (cut(), answered(), false),
        (answered(), cancelled(), false),
    ] {
        let lost = (Act::Ask, Ran::No, End::Over(Over::new(zhit_core::Exit::Lost, "lost")));
        let records = [page(None, vec![earlier]), page(Some("key"), vec![first, lost])];
        assert_eq!(check_losses(&records, false).is_ok(), has_cause);
    }
}

#[test]
fn notes_reveal_mixed_states_and_a_wrong_order() {
    let error = |notes| requests_that_ran(notes).unwrap_err();
    assert!(error("1 a lent intact 0.0.0.1\n1 a lent intact 0.1.0.1").contains("state of another Hit"));
    assert!(error("1 a lent intact 0.0.0.1\n1 b lent intact 0.0.1.1").contains("without the state"));
    assert!(error("1 a lent intact 0.0.1.1\n1 a lent intact 0.0.0.2").contains("after a later one"));
}

#[test]
fn notes_reveal_callers_that_were_misled() {
    let error = |ran, notes| {
        let caller = plan::hit(&[Language::C], None, &mut Rng::new(0)).remove(0);
        let mut record = Record::new("0.0.0".to_owned(), caller, None);
        record.requests.push((ran, End::Closed));
        check_truth(&[record], notes).unwrap_err()
    };
    assert!(error(Ran::Yes, "").contains("has a reply, but never ran"));
    assert!(error(Ran::No, "1 a lent intact 0.0.0.1").contains("its page knows that it did not"));
    assert!(error(Ran::Maybe, "1 a lent intact 0.0.0.2").contains("no page has sent it"));
}
