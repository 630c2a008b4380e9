use std::assert_matches;
use std::collections::VecDeque;

use super::*;
use crate::lender::{Cause, Phase as LoanPhase};
use crate::protocol::Status;
use crate::slot::Running;

const TIMEOUT: Duration = Duration::from_secs(1);
const GRACE: Duration = Duration::from_secs(4);

fn at(seconds: u64) -> Moment {
    Moment::ZERO + Duration::from_secs(seconds)
}

/// A server that does what the test says and records what it receives.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
struct Script {
    is_own_process: bool,
    frames: VecDeque<Frame>,
    unwritten: usize,
    is_closed: bool,
    has_run_nothing: bool,
    has_other_server: bool,
    has_process_ended: bool,
    kill_after: Option<Duration>,
    held_at: Option<Moment>,
    written: Vec<u8>,
    is_output_closed: bool,
    events: Vec<DialogueEvent>,
    hangs: u32,
    report: Option<PathBuf>,
}

impl Line for Script {
    fn write(&mut self, bytes: Bytes) {
        self.written.extend(bytes);
    }
    fn write_now(&mut self, frame: Bytes) {
        self.write(frame);
    }
    fn close_output(&mut self) {
        self.is_output_closed = true;
    }
    fn flush(&mut self) {}
    fn unwritten(&self) -> usize {
        self.unwritten
    }
    fn next(&mut self, _: usize) -> Result<Option<Frame>, String> {
        Ok(self.frames.pop_front())
    }
    fn is_closed(&self) -> bool {
        self.is_closed
    }
    fn has_ended(&self) -> bool {
        self.is_closed
    }
    fn is_broken(&self) -> bool {
        false
    }
    fn error(&self) -> Option<String> {
        None
    }
    fn has_replied(&self) -> bool {
        self.events.contains(&DialogueEvent::Succeeded)
    }
    fn has_run_nothing(&self) -> bool {
        self.has_run_nothing
    }
    fn find_other_server(&mut self, _: Moment, _: bool) -> bool {
        self.has_other_server
    }
    fn stay_with_server(&mut self) {
        self.has_other_server = false;
    }
    fn is_own_process(&self) -> bool {
        self.is_own_process
    }
    fn has_process_ended(&self) -> bool {
        self.has_process_ended
    }
    fn kill_after(&self) -> Option<Duration> {
        self.kill_after
    }
    fn held_at(&self, _: Moment) -> Option<Moment> {
        self.held_at
    }
    fn is_being_read(&self) -> bool {
        false
    }
    fn notify(&mut self, event: DialogueEvent) {
        self.events.push(event);
    }
    fn notify_hung(&mut self, _: Moment, _: Duration) -> Option<PathBuf> {
        self.hangs += 1;
        self.report.clone()
    }
    fn host(&self) -> &'static str {
        "alpha"
    }
    fn method(&self) -> String {
        String::new()
    }
    fn describe(&self, done: impl Display) -> String {
        done.to_string()
    }
    fn describe_loss(&mut self, _: Moment, when: &str) -> Option<String> {
        Some(format!("has ended{when}"))
    }
}

struct Bench {
    dialogue: Dialogue,
    line: Script,
    output: Vec<u8>,
}

impl Bench {
    fn new(framing: SocketFraming, recorded_bytes: u64) -> Self {
        Self {
            dialogue: Dialogue::new(framing, GRACE, recorded_bytes),
            line: Script::default(),
            output: Vec::new(),
        }
    }

    /// The server received a request at second 0.
    fn asked(is_complete: bool) -> Self {
        let mut bench = Self::new(SocketFraming::Zhit, 0);
        bench.ask(0, is_complete);
        bench.line.written.clear();
        bench
    }

    fn begin(&mut self, second: u64, label: &str, timeout: Option<Duration>) {
        let source = RequestSource::Hit(SlotId::default(), label);
        self.dialogue.begin(at(second), source, timeout, &mut self.line);
    }

    fn feed(&mut self, end: bool) {
        assert!(self.dialogue.feed(Bytes::from_static(b"x"), end, &mut self.line));
    }

    fn ask(&mut self, second: u64, is_complete: bool) {
        self.begin(second, "", Some(TIMEOUT));
        self.feed(is_complete);
    }

    fn reply(&mut self, body: &'static [u8]) {
        self.line.frames.push_back(Frame::Body {
            bytes: body.into(),
            last: true,
        });
    }

    /// The status of the request, and what follows it.
    fn turn(&mut self, second: u64) -> Option<(Option<Status>, NextHandler)> {
        let end = self
            .dialogue
            .turn(at(second), 100, &mut self.line, |bytes| self.output.extend(bytes))?;
        Some((end.reply.map(|(status, _)| status), end.next))
    }
}

const OK: Option<(Option<Status>, NextHandler)> = Some((Some(Status::Ok), NextHandler::Same));
const LATE: Option<(Option<Status>, NextHandler)> = Some((Some(Status::Deadline), NextHandler::Same));
const HUNG: &str = "has not ended this Hit for 4s: it counts as hung";

fn nothing(why: &str) -> NextHandler {
    NextHandler::Nothing(why.to_owned())
}

#[test]
fn a_late_reply_is_dropped_and_the_next_one_counts() {
    let mut bench = Bench::asked(true);
    assert_eq!([bench.turn(0), bench.turn(1)], [None, LATE]);
    assert_eq!(bench.line.written, frame::cancel(1));
    bench.ask(2, true);
    bench.reply(b"old");
    bench.reply(b"new");
    assert_eq!(bench.turn(2), OK);
    assert_eq!((&bench.output[..], bench.dialogue.next_deadline()), (&b"new"[..], None));
    assert_eq!(
        bench.line.events,
        [DialogueEvent::Late(at(1), GRACE), DialogueEvent::Succeeded]
    );
}

#[test]
fn further_requests_do_not_extend_the_grace() {
    let mut bench = Bench::asked(true);
    assert_eq!(bench.turn(1), LATE);
    bench.ask(3, true);
    assert_eq!(
        [bench.turn(4), bench.turn(4), bench.turn(5)],
        [LATE, None, Some((None, nothing(HUNG)))]
    );
    assert_eq!(bench.line.hangs, 1);
}

#[test]
fn the_deadline_of_an_incomplete_request_ends_the_hit() {
    let why = nothing("the deadline of 1s passed before the request was complete");
    for (is_complete, unwritten) in [(false, 0), (true, 1)] {
        let mut bench = Bench::asked(is_complete);
        bench.line.unwritten = unwritten;
        assert_eq!(bench.turn(1), Some((Some(Status::Deadline), why.clone())));
        assert!(bench.line.is_output_closed && bench.line.written.is_empty());
    }
}

#[test]
fn a_debugger_delays_the_deadline() {
    let mut bench = Bench::asked(true);
    bench.line.held_at = Some(at(9));
    assert_eq!((bench.turn(9), bench.dialogue.next_deadline()), (None, Some(at(10))));
    assert!(bench.dialogue.is_overdue());
    assert_eq!(bench.turn(10), LATE);
}

#[test]
fn a_cancellation_waits_for_the_end_of_the_request() {
    let mut bench = Bench::asked(false);
    bench.dialogue.cancel_after_end(at(0), &mut bench.line);
    assert!(bench.turn(2).is_none() && bench.dialogue.is_cancel_due() && bench.line.written.is_empty());
    bench.feed(true);
    assert_eq!(bench.turn(2), None);
    assert!(bench.line.written.ends_with(&frame::cancel(1)) && !bench.line.is_output_closed);
}

#[test]
fn a_cancelled_upload_that_stalls_is_cut_before_the_server_is_blamed() {
    let mut bench = Bench::asked(false);
    bench.dialogue.cancel_after_end(at(0), &mut bench.line);
    assert_eq!([bench.turn(4), bench.turn(7)], [None, None]);
    assert!(bench.line.is_output_closed);
    assert_eq!(bench.turn(8), Some((None, nothing(HUNG))));
}

#[test]
fn a_server_awaits_its_caller_only_if_it_has_kept_up() {
    let awaits = |bench: &Bench, room| bench.dialogue.awaits_caller(room, &bench.line);
    let mut bench = Bench::asked(false);
    assert_eq!(awaits(&bench, 1), Some(true));
    bench.line.unwritten = 1;
    assert_eq!([awaits(&bench, 1), awaits(&bench, 0)], [Some(false), Some(true)]);

    let mut bench = Bench::asked(true);
    assert_eq!([awaits(&bench, 1), awaits(&bench, 0)], [Some(false), Some(true)]);
    assert_eq!((bench.turn(1), awaits(&bench, 0)), (LATE, None));
    bench.ask(2, false);
    assert_eq!(awaits(&bench, 0), Some(false), "the server still owes a reply");

    for is_own_process in [false, true] {
        let mut raw = Bench::new(SocketFraming::Raw, 0);
        raw.line.is_own_process = is_own_process;
        raw.ask(0, false);
        assert_eq!(awaits(&raw, 1), Some(is_own_process));
    }
}

#[test]
fn the_process_of_one_hit_has_until_after_its_deadline() {
    let mut bench = Bench::asked(true);
    bench.line.kill_after = Some(Duration::from_secs(1));
    bench.dialogue.cancel_now(at(0), &mut bench.line);
    let why = nothing("has not ended this Hit in time, so zhit kills it");
    assert_eq!([bench.turn(1), bench.turn(2)], [None, Some((None, why))]);
}

#[test]
fn an_expired_request_loses_its_process_soon_and_the_error_names_the_report() {
    for timeout in [None, Some(Duration::from_secs(600))] {
        let mut bench = Bench::new(SocketFraming::Zhit, 0);
        bench.line.kill_after = Some(Duration::from_secs(1));
        bench.line.report = Some("/crashes/w1-7.zhit.txt".into());
        bench.begin(0, "", timeout);
        bench.feed(true);
        bench.dialogue.cancel_now(at(0), &mut bench.line);
        bench.dialogue.expire(at(1), &mut bench.line);
        let why = "has not ended this Hit in time, so zhit kills it; see the report /crashes/w1-7.zhit.txt on alpha";
        assert_eq!([bench.turn(1), bench.turn(2)], [None, Some((None, nothing(why)))]);
    }
}

#[test]
fn a_stopped_request_loses_its_process_unless_it_ends_first() {
    let stopped = || {
        let mut bench = Bench::asked(true);
        bench.line.is_own_process = true;
        bench.dialogue.cancel_now(at(0), &mut bench.line);
        bench.dialogue.kill_unless_ended(at(100), &bench.line);
        assert_eq!(bench.dialogue.next_deadline(), Some(at(100)));
        assert_eq!(bench.turn(99), None, "neither the deadline nor the grace counts");
        bench
    };
    let mut bench = stopped();
    assert_eq!(bench.turn(100), Some((Some(Status::Cancelled), NextHandler::Done)));
    assert_eq!(bench.line.events, [DialogueEvent::MustDie]);
    assert_eq!(bench.dialogue.busy_until(at(100), &bench.line), None);
    assert_eq!(bench.dialogue.next_deadline(), None);

    let mut bench = stopped();
    bench.reply(b"done");
    assert_eq!([bench.turn(100), bench.turn(200)], [OK, None]);
    assert_eq!(bench.line.events, [DialogueEvent::Succeeded]);
}

#[test]
fn an_early_reply_counts_when_the_server_has_read_the_rest() {
    for (unwritten, end) in [(0, OK), (1, Some((Some(Status::Ok), nothing(HUNG))))] {
        let mut bench = Bench::asked(false);
        bench.line.unwritten = 1;
        bench.reply(b"");
        assert_eq!(bench.turn(0), None);
        assert_eq!(bench.line.written, frame::head_of_body(0, true));
        bench.line.unwritten = unwritten;
        assert_eq!(bench.turn(4), end);
    }
}

#[test]
fn a_reply_without_a_request_ends_the_hit() {
    let mut bench = Bench::new(SocketFraming::Zhit, 0);
    bench.reply(b"");
    let why = nothing("replied without a request, so its replies cannot be trusted");
    assert_eq!(bench.turn(0), Some((None, why)));
}

#[test]
fn a_request_that_never_ran_moves_unless_it_is_cancelled() {
    let mut bench = Bench::asked(false);
    bench.line = Script {
        is_closed: true,
        has_run_nothing: true,
        has_other_server: true,
        ..Script::default()
    };
    assert_eq!(bench.turn(0), None);
    bench.dialogue.cancel_now(at(0), &mut bench.line);
    assert_matches!(bench.turn(0), Some((None, NextHandler::NotBegun(_))));
    assert_eq!(bench.line.events, []);
}

#[test]
fn a_closed_line_is_a_loss_only_with_frames() {
    let mut framed = Bench::asked(true);
    framed.line.is_closed = true;
    assert_eq!(framed.turn(0), Some((None, nothing("has ended before it had replied"))));
    assert_eq!(
        framed.line.events,
        [DialogueEvent::LostRequest, DialogueEvent::LostLine]
    );
    let mut raw = Bench::new(SocketFraming::Raw, 0);
    raw.ask(0, true);
    raw.line.is_closed = true;
    assert_eq!(raw.turn(0), Some((Some(Status::Ok), NextHandler::Done)));
    assert!(raw.line.written == b"x" && raw.line.is_output_closed);
}

#[test]
fn after_a_crash_the_recording_gets_the_rest_of_the_request() {
    let mut bench = Bench::new(SocketFraming::Zhit, 100);
    bench.begin(0, "", None);
    bench.feed(false);
    bench.line.is_closed = true;
    assert_eq!([bench.turn(0), bench.turn(9)], [None, None]);
    assert_matches!(bench.turn(10), Some((None, NextHandler::Nothing(_))));
}

#[test]
fn a_retired_server_must_close_the_line() {
    for (is_closed, next) in [(true, NextHandler::Done), (false, nothing(HUNG))] {
        let mut bench = Bench::asked(true);
        bench.reply(b"");
        assert_eq!(bench.turn(0), OK);
        bench.dialogue.retire(at(1), &mut bench.line);
        assert_eq!(
            (bench.turn(4), bench.dialogue.busy_until(at(4), &bench.line)),
            (None, Some(at(5)))
        );
        bench.line.is_closed = is_closed;
        assert_eq!(bench.turn(5), Some((None, next)));
    }
}

#[test]
fn a_worker_that_exits_at_once_does_not_blame_the_server() {
    let mut bench = Bench::asked(true);
    bench.dialogue.cut_off(at(0), &mut bench.line);
    assert_eq!(
        bench.turn(0),
        Some((None, nothing("the worker exited without waiting for the Hit")))
    );
    assert_eq!(
        (bench.line.hangs, bench.dialogue.busy_until(at(0), &bench.line)),
        (0, None)
    );
}

#[test]
fn the_server_gets_each_new_label_once() {
    let mut bench = Bench::new(SocketFraming::Zhit, 0);
    let got = ["a", "a", "b"].map(|label| {
        bench.begin(0, label, None);
        bench.feed(true);
        bench.reply(b"");
        assert_eq!(bench.turn(0), OK);
        std::mem::take(&mut bench.line.written).starts_with(&frame::label(label))
    });
    assert_eq!(got, [true, false, true]);
}

#[test]
fn a_caller_that_has_left_its_loan_is_no_fault_of_the_server() {
    let mut bench = Bench::new(SocketFraming::Zhit, 0);
    let end = LoanEnd {
        cause: Cause::ClientLeft,
        phase: LoanPhase::Run,
    };
    let running = Some(Running {
        is_complete: true,
        bytes: [1, 0],
    });
    bench.dialogue.after_loan(
        end,
        &Resume {
            answered: 2,
            running,
            ..Resume::default()
        },
    );
    bench.begin(0, "", None);
    assert!(bench.dialogue.requests_sent() == 3 && !bench.dialogue.is_mid_request());
    bench.line.is_closed = true;
    assert_matches!(bench.turn(0), Some((None, NextHandler::Nothing(_))));
    assert_eq!(bench.line.events, []);
}
