use super::*;

#[test]
fn a_handler_without_new_progress_is_stalled() {
    let at = |seconds: u64| Moment::from_micros(seconds * 1_000_000);
    let progress = |done| Progress {
        done,
        total: 10,
        note: String::new(),
    };
    let mut stall = Stall::new(at(100), Duration::from_secs(5));
    let mut update =
        |now, progress: Option<&Progress>, is_waiting| stall.update(at(now), WorkState::Running, progress, is_waiting);
    // A handler that never reports progress may compute as long as it needs.
    assert_eq!(update(200, None, false), WorkState::Running);
    assert_eq!(update(201, Some(&progress(1)), false), WorkState::Running);
    assert_eq!(update(205, Some(&progress(1)), false), WorkState::Running);
    assert_eq!(update(206, Some(&progress(1)), false), WorkState::Stalled);
    assert_eq!(update(207, Some(&progress(2)), false), WorkState::Running);
    assert_eq!(update(213, Some(&progress(2)), true), WorkState::Running);
    assert_eq!(update(217, Some(&progress(2)), false), WorkState::Running);
    assert_eq!(update(218, Some(&progress(2)), false), WorkState::Stalled);
    let state = stall.update(at(230), WorkState::Stopped, Some(&progress(2)), false);
    assert_eq!(state, WorkState::Stopped);
}
