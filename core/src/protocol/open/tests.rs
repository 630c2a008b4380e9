use super::OpenKind::{First, Repeat, Resume, UnansweredRepeat};
use super::*;
use crate::protocol::message::Search;

const NO_DIR: DirId = DirId([0; 16]);
const DIR: DirId = DirId([1; 16]);

#[rustfmt::skip]
const KINDS: [(bool, bool, u32, DirId, OpenKind); 16] = [
    // resume, is_repeat, age_ms, dir, kind
    (false, false, 0, NO_DIR, First),
    (false, false, 0, DIR,    First),
    (false, false, 1, NO_DIR, Repeat),
    (false, false, 1, DIR,    Repeat),
    (false, true,  0, NO_DIR, Repeat),
    (false, true,  0, DIR,    Repeat),
    (false, true,  1, NO_DIR, Repeat),
    (false, true,  1, DIR,    Repeat),
    (true,  false, 0, NO_DIR, Resume),
    (true,  false, 0, DIR,    Resume),
    (true,  false, 1, NO_DIR, UnansweredRepeat),
    (true,  false, 1, DIR,    Resume),
    (true,  true,  0, NO_DIR, Resume),
    (true,  true,  0, DIR,    Resume),
    (true,  true,  1, NO_DIR, UnansweredRepeat),
    (true,  true,  1, DIR,    Resume),
];

/// Every combination of the fields that describe an OPEN's history, with the expected kind.
fn all_opens() -> Vec<(Open, OpenKind)> {
    let mut all = Vec::new();
    for (resume, is_repeat, age_ms, dir, kind) in KINDS {
        for attach in [Attach::FIRST, Attach(2)] {
            for was_queued in [false, true] {
                let open = Open {
                    attach,
                    resume,
                    dir,
                    age_ms,
                    is_repeat,
                    search: Search {
                        was_queued,
                        ..Search::default()
                    },
                    ..Open::default()
                };
                all.push((open, kind));
            }
        }
    }
    all
}

#[test]
fn every_combination_of_fields_has_its_kind() {
    for (open, kind) in all_opens() {
        assert_eq!(open.kind(), kind, "{open:?}");
        assert_eq!(open.may_start_hit(), matches!(kind, First | Repeat), "{open:?}");
        assert!(!open.is_from_other_dir(DIR), "{open:?}");
        assert_eq!(open.is_from_other_dir(DirId([2; 16])), open.dir == DIR, "{open:?}");
    }
}

#[test]
fn only_an_open_without_an_age_is_an_original_or_a_new_arrival() {
    for (open, _) in all_opens() {
        let is_original = matches!(
            open,
            Open {
                age_ms: 0,
                attach: Attach::FIRST,
                ..
            }
        );
        assert_eq!(open.is_original(), is_original, "{open:?}");
        let is_new_arrival = matches!(
            open,
            Open {
                age_ms: 0,
                resume: false,
                search: Search { was_queued: false, .. },
                ..
            }
        );
        assert_eq!(open.is_new_arrival(), is_new_arrival, "{open:?}");
    }
}

#[test]
fn the_broker_can_allow_and_forbid_a_start() {
    for (mut open, kind) in all_opens() {
        if kind == UnansweredRepeat {
            open.allow_start();
            assert_eq!(open.kind(), Repeat, "{open:?}");
        }
        open.forbid_start();
        assert!(!open.may_start_hit(), "{open:?}");
    }
}
