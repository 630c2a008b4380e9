use zhit_core::leadership::detector::NAMES_MAX;
use zhit_core::protocol::limits::INCIDENT_WORDS;

use super::*;

fn incident() -> Incident {
    let tally = Tally {
        votes: 2,
        of: 3,
        needed: 2,
        silent: vec!["w3".to_owned()],
        excused: Vec::new(),
    };
    let evidence = Evidence {
        loop_stopped_ms: 3210,
        unanswered_ms: 2000,
    };
    Incident::new(
        Moment::from_micros(5_000_000),
        "alpha",
        u32::MAX,
        Term(17),
        tally,
        evidence,
    )
}

#[test]
fn the_log_line_has_the_votes_and_the_result() {
    let hung = "broker alpha/4294967295 (term 17) hangs: 2 of 3 workers agree, its loop has stopped for 3.2s, \
                and a PING is unanswered";
    let none = incident().to_string();
    assert_eq!(
        none,
        format!("{hung}; not killed: no majority, 2 votes are needed; w3 is silent")
    );
    let refused = incident().refused("held by uid 0".to_owned()).to_string();
    assert_eq!(refused, format!("{hung}; held by uid 0"));
    let killed = incident().killing();
    assert!(killed.lacks_successor());
    let killed = killed.replaced(900, Term(18), Moment::from_micros(5_084_000));
    assert_eq!(
        killed.to_string(),
        format!("{hung}; killed; pid 900 (term 18) serves after 84ms")
    );
    assert!(!killed.lacks_successor());
}

#[test]
fn the_json_object_keeps_its_keys() {
    let killed = incident()
        .killing()
        .replaced(900, Term(18), Moment::from_micros(5_084_000));
    let object: serde_json::Value = serde_json::from_str(&killed.to_json()).unwrap();
    let wanted = serde_json::json!({
        "event": "verdict", "host": "alpha", "pid": u32::MAX, "start_ticks": 0, "term": 17,
        "votes": 2, "of": 3, "needed": 2, "silent": ["w3"], "excused": [],
        "beat_still_ms": 3210, "unanswered_ms": 2000, "autopsy": null,
        "outcome": "killed", "reason": null, "elected": { "term": 18, "pid": 900, "within_ms": 84 },
        "at_us": 5_000_000,
    });
    assert_eq!(object, wanted);
}

#[test]
fn the_longest_incident_fits_into_a_state_file() {
    let many: Vec<_> = (60_000..60_000 + NAMES_MAX).map(|id| format!("w{id}")).collect();
    let tally = Tally {
        silent: many.clone(),
        excused: many,
        ..Tally::default()
    };
    let evidence = Evidence {
        loop_stopped_ms: 100_000_000,
        unanswered_ms: 100_000_000,
    };
    let host = "x".repeat(64);
    let long = Incident::new(
        Moment::from_micros(u64::MAX),
        &host,
        std::process::id(),
        Term(u64::MAX),
        tally,
        evidence,
    );
    let long = long
        .killing()
        .replaced(u32::MAX, Term(u64::MAX), Moment::from_micros(u64::MAX));
    let text = long.to_json();
    assert!(text.len() <= (INCIDENT_WORDS - 1) * 8, "{} bytes", text.len());
}
