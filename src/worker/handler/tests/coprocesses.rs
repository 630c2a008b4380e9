//! Co-processes: requests that end early, and what follows them.

use std::assert_matches;

use super::*;
use crate::layout::{Ends, Framing, Lifecycle, Marks, OnStderr, Reuse};
use crate::worker::handler::{Coprocess, SlotFacts};

/// More bytes than a pipe holds.
const LONG: usize = 3_000_000;

/// A co-process, with the Hit that it serves.
struct Served {
    process: Coprocess,
    scratch: Arc<Scratch>,
    limits: Limits,
    _dir: TestDir,
}

/// The result of a request.
struct Asked {
    body: Vec<u8>,
    end: End,
}

impl Served {
    fn of(script: &str, limits: Limits) -> Self {
        Self::with_ends(script, Ends::Framed(Framing::U32), limits)
    }

    fn with_ends(script: &str, framing: Ends, limits: Limits) -> Self {
        Self::with_lifecycle(script, framing, limits, Lifecycle::default())
    }

    fn with_lifecycle(script: &str, framing: Ends, limits: Limits, lifecycle: Lifecycle) -> Self {
        let dir = TestDir::new();
        let scratch = Arc::new(Scratch::in_dir(&dir.0, SLOT, &HIT));
        let handler = Handler::Coprocess {
            program: Box::new(shell_handler(script)),
            framing,
            warm: 0,
            frame_max: 2 * LONG,
            lifecycle: Arc::new(lifecycle),
        };
        Self {
            process: Coprocess::start(&handler, &ProgramDir::inherited(), &context(&scratch, &limits), now()).unwrap(),
            scratch,
            limits,
            _dir: dir,
        }
    }

    fn ask(&mut self, request: Vec<u8>) -> Asked {
        self.ask_with(request, ROOM)
    }

    /// Sends a request, and takes at most `room` bytes of the reply in each turn.
    fn ask_with(&mut self, request: Vec<u8>, room: usize) -> Asked {
        let (began, length) = (now(), request.len() as u64);
        self.process.begin(&context(&self.scratch, &self.limits), began);
        self.process.feed(request.into(), true);
        let (mut taken, mut body) = (0, Vec::new());
        loop {
            let mut done = TurnResult::default();
            self.process.turn(now(), room, &mut done);
            taken += done.taken;
            assert!(done.output.iter().map(|(_, bytes)| bytes.len()).sum::<usize>() <= room);
            let given = done.output.iter().filter(|(channel, _)| *channel == Channel::Body);
            given.for_each(|(_, bytes)| body.extend_from_slice(bytes));
            if let Some(end) = done.end {
                assert_eq!(taken, length);
                return Asked { body, end };
            }
            assert!(now().since(began) < LIMIT, "it hangs after {} bytes", body.len());
            let mut poll = Poll::new();
            self.process.wait_for(room, &mut poll);
            let due = self.process.next_deadline().map_or(LIMIT, |at| at.since(now()));
            poll.wait(Some(due)).unwrap();
        }
    }
}

fn end(status: Status, note: &str, next: NextHandler) -> End {
    End {
        reply: Some((status, note.to_owned())),
        next,
    }
}

/// Otherwise the co-process would take the next request for the rest of this one.
#[test]
fn after_an_early_failure_the_coprocess_reads_the_rest_of_the_request() {
    let script = "head -c 4 >/dev/null; echo 'fail 7 too long' >&3; head -c 3000000 >/dev/null; exec cat";
    let mut hit = Served::of(script, NO_LIMITS);
    let asked = hit.ask(vec![b'x'; LONG]);
    assert_eq!(asked.end, end(Status::Exit(7), "too long", NextHandler::Same));
    let asked = hit.ask(b"next".to_vec());
    assert_eq!(
        (&asked.body[..], asked.end),
        (&b"next"[..], end(Status::Ok, "", NextHandler::Same))
    );
}

#[test]
fn a_coprocess_that_replies_and_does_not_read_on_is_killed() {
    let limits = Limits {
        grace: Duration::from_millis(200),
        timeout: None,
    };
    for (answers, reply) in [
        ("echo 'fail 7 no' >&3", (Status::Exit(7), "no")),
        ("printf '\\0\\0\\0\\2ok'", (Status::Ok, "")),
    ] {
        let mut hit = Served::of(
            &format!("head -c 4 >/dev/null; {answers}; exec sleep 1000"),
            limits.clone(),
        );
        let End { reply: end, next } = hit.ask(vec![b'x'; LONG]).end;
        assert_eq!(end, Some((reply.0, reply.1.to_owned())), "the client has the reply");
        assert_matches!(&next, NextHandler::Nothing(why) if why.contains("stopped reading for 200ms"));
    }
}

/// The rest had no room when the process reported the failure.
#[test]
fn the_rest_of_a_failed_reply_is_dropped() {
    let script =
        "head -c 5 >/dev/null; printf '\\0\\0\\377\\377'; head -c 40000 /dev/zero; echo 'fail 7 no' >&3; exec cat";
    let mut hit = Served::of(script, NO_LIMITS);
    let asked = hit.ask_with(b"x".to_vec(), 0);
    assert_eq!(asked.end, end(Status::Exit(7), "no", NextHandler::Same));
    assert_eq!(asked.body, b"");
    let asked = hit.ask(b"next".to_vec());
    assert_eq!(
        (&asked.body[..], asked.end),
        (&b"next"[..], end(Status::Ok, "", NextHandler::Same))
    );
}

/// The mark arrives long before the slow client has taken all of stderr.
#[test]
fn stderr_stays_with_its_request_when_output_has_little_room() {
    let marks = Marks::new(Some("echo {mark}".into()), None).unwrap().unwrap();
    let lifecycle = Lifecycle {
        on_stderr: OnStderr::Fail,
        ..Lifecycle::default()
    };
    let mut hit = Served::with_lifecycle(
        "seq 999 >&2; echo banner; exec sh",
        Ends::Marked(Arc::new(marks)),
        NO_LIMITS,
        lifecycle,
    );
    for (request, status) in [("", Status::Ok), ("seq 999 >&2;", Status::Exit(1)), ("", Status::Ok)] {
        let asked = hit.ask_with(format!("{request} seq 99").into_bytes(), 23);
        assert_eq!(
            (asked.body.len(), asked.end.reply.unwrap().0, asked.end.next),
            (288, status, NextHandler::Same)
        );
    }
}

#[test]
fn a_start_without_a_request_has_a_time_limit() {
    let marks = Marks::new(Some("echo {mark}".into()), None).unwrap().unwrap();
    let mut hit = Served::with_ends("exec sleep 1000", Ends::Marked(Arc::new(marks)), NO_LIMITS);
    hit.process.keep_unused(now());
    let limit_at = hit.process.next_deadline().unwrap();
    assert_eq!(hit.process.check_reusable(now(), SlotFacts::default()), None);
    let reason = hit.process.check_reusable(limit_at, SlotFacts::default()).unwrap();
    assert!(
        reason.to_string().contains("did not finish starting within 2m"),
        "{reason}"
    );
}

#[test]
fn the_start_that_a_reload_tests_has_no_limit_until_a_hit_waits() {
    use zhit_core::health::Availability;

    use crate::worker::start_test::SharedStartTest;

    let marks = Marks::new(Some("echo {mark}".into()), None).unwrap().unwrap();
    let mut hit = Served::with_ends("exec sleep 1000", Ends::Marked(Arc::new(marks)), NO_LIMITS);
    let test = SharedStartTest::new(now(), crate::os::Waker::new().unwrap());
    hit.process.start_reporter = test.on_slot(1, Availability::Occupied);
    hit.process.keep_unused(now());
    let later = now() + Duration::from_secs(600);
    assert_eq!(hit.process.check_reusable(later, SlotFacts::default()), None);
    hit.process.limit_start(later);
    assert_eq!(hit.process.next_deadline(), Some(later + Duration::from_secs(120)));
}

#[test]
fn a_spared_start_holds_back_only_requests_that_could_outlast_its_limit() {
    let marks = Marks::new(Some("echo {mark}".into()), None).unwrap().unwrap();
    let lifecycle = Lifecycle {
        reuse: Some(Reuse {
            reset: None,
            max_hits: None,
            max_memory: None,
            shrink_after: Duration::from_secs(1),
        }),
        ..Lifecycle::default()
    };
    let mut hit = Served::with_lifecycle("exec sleep 1000", Ends::Marked(Arc::new(marks)), NO_LIMITS, lifecycle);
    hit.process.begin(&context(&hit.scratch, &hit.limits), now());
    hit.process.feed("x".into(), true);
    hit.process.turn_unused(now());
    hit.process.cancel(now(), Duration::ZERO);
    hit.process.turn_unused(now());
    assert!(hit.process.is_spared());
    hit.process.keep_unused(now());
    let limit_at = hit.process.next_deadline().unwrap();
    let deadlines = [Some(limit_at), Some(limit_at + Duration::from_secs(1)), None];
    assert_eq!(deadlines.map(|at| hit.process.may_fail_before(at)), [false, true, true]);
}
