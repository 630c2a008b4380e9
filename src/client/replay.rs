//! Chooses the requests of `zhit client --replay`, and compares their replies with the recorded ones. Pure.

mod calls;
mod scalars;

use zhit_core::Exit;
use zhit_core::protocol::Status;
use zhit_core::protocol::message::Channel;
use zhit_core::protocol::stream::Piece;
use zhit_core::text::human::count;
use zhit_core::text::one_line;

use self::calls::{Answer, Handles};
use crate::sockets::recording::{Body, RecordedHit, Reply};

/// How many bytes of each reply a message shows, starting at the first difference.
const SHOWN_BYTES: usize = 60;

/// What happened this time to a request that crashed or hung the recorded server, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Retry {
    /// It ran, and got a reply.
    Answered,
    /// It raised an error that may come from a repair, but with which a server also rejects invalid arguments.
    MaybeRejected,
    /// The handler did not start, or did not accept it.
    NotRun,
    Hung,
    Crashed,
}

impl Retry {
    /// `raised` is the class of the error, if the request was a call.
    fn of(status: Status, raised: Option<&str>) -> Self {
        match (status, raised) {
            (Status::Signal(_), _) => Self::Crashed,
            (Status::NotStarted | Status::Refused, _) => Self::NotRun,
            _ if status.cannot_run_code().is_some() => Self::NotRun,
            _ if is_unfinished(status.code()) => Self::Hung,
            // A server raises these errors itself (docs/calls.md), the first one for a method that it lacks.
            (_, Some("AttributeError")) => Self::NotRun,
            (_, Some("TypeError" | "ValueError")) => Self::MaybeRejected,
            _ => Self::Answered,
        }
    }

    const fn describe(self) -> &'static str {
        match self {
            Self::Answered | Self::MaybeRejected => "it got a reply this time, but none was recorded",
            Self::NotRun => "the handler did not run it",
            Self::Hung => "it timed out, as it did in the record",
            Self::Crashed => "it crashed the program",
        }
    }
}

/// A recorded Hit, and how the replies so far compare with it.
#[derive(Debug, Default)]
pub(super) struct Replay {
    record: RecordedHit,
    /// The number of complete replies, and how many of them differ.
    replies: usize,
    different: u64,
    /// The worst result among the requests that crashed or hung the recorded server.
    retry: Option<Retry>,
    /// How many requests the file contains, and how many were sent.
    recorded: usize,
    sent: usize,
    /// The current reply so far.
    reply: Body,
    /// The method of the current request, if it is a call.
    method: Option<String>,
    /// Whether the current request is `all`.
    is_all: bool,
    handles: Handles,
}

impl Replay {
    /// Expects the replies of this record.
    pub(super) fn new(mut record: RecordedHit) -> Self {
        let recorded = record.requests.len();
        record
            .requests
            .extend(calls::missing_close(&record).map(|close| (close, None)));
        Self {
            record,
            recorded,
            ..Self::default()
        }
    }

    /// Whether the current request comes from the record. Replies to other requests are not printed.
    pub(super) const fn is_recorded(&self) -> bool {
        self.replies < self.recorded
    }

    /// The next request, and whether it is the last one. Each request waits for the previous reply, which may contain
    /// handles that it uses.
    pub(super) fn next_request(&mut self) -> Option<(Vec<u8>, bool)> {
        if self.sent != self.replies {
            return None;
        }
        let (request, _) = self.record.requests.get_mut(self.sent)?;
        let mut request = std::mem::take(&mut request.bytes);
        if calls::is_call(&request) {
            self.method = Some(self.handles.method_of(&request));
            self.is_all = calls::is_all(&request);
            request = self.handles.translate(&request);
        }
        self.sent += 1;
        Some((request, self.sent == self.record.requests.len()))
    }

    /// Describes the unanswered call, if there is one.
    pub(super) fn unanswered(&self) -> Option<String> {
        Some(format!("request {}, {}: no reply", self.sent, self.method.as_ref()?))
    }

    /// Adds a part of a reply. Once the reply is complete, returns a description if it differs from the record or
    /// belongs to a call.
    pub(super) fn on_piece(&mut self, piece: &Piece) -> Option<String> {
        if piece.channel == Channel::Body {
            self.reply.push(&piece.bytes);
        }
        let status = piece.end?;
        let method = self.method.take();
        let raised = if method.is_some() { self.read_answer() } else { None };
        let how = if self.is_unfinished() {
            let retry = Retry::of(status, raised.as_deref());
            self.retry = self.retry.max(Some(retry));
            Some(retry.describe().to_owned())
        } else {
            let how = self.describe(status);
            self.different += u64::from(how.is_some());
            how
        };
        let outcome = match raised {
            Some(error) if status.is_ok() => format!("raised {error}"),
            _ => status.to_string(),
        };
        let number = self.replies + 1;
        self.replies = number;
        self.reply = Body::default();
        match (method, how) {
            (Some(method), Some(how)) => Some(format!("request {number}, {method}: {outcome}; {how}")),
            (Some(method), None) => Some(format!("request {number}, {method}: {outcome}")),
            (None, how) => how.map(|how| format!("request {number}: {how}")),
        }
    }

    /// Learns the handles in a call's reply, and normalises both replies for comparison. Returns the class of the
    /// error, if the call raised one.
    fn read_answer(&mut self) -> Option<String> {
        let new = Answer::of(&self.reply, self.is_all);
        if let Some((_, Some(Reply::Answer(recorded)))) = self.record.requests.get_mut(self.replies) {
            let old = Answer::of(recorded, self.is_all);
            self.handles.learn(old.handles, new.handles);
            *recorded = old.body;
            self.reply = new.body;
        }
        new.raised
    }

    /// Whether the server crashed or hung during the recorded request.
    fn is_unfinished(&self) -> bool {
        match self.expected() {
            Some(Reply::Answer(_)) => false,
            Some(Reply::Failed(code, _)) => is_unfinished(*code),
            None => self.record.over.is_some(),
        }
    }

    fn expected(&self) -> Option<&Reply> {
        self.record.requests.get(self.replies)?.1.as_ref()
    }

    /// How the complete reply differs from the recorded one, if at all.
    fn describe(&self, status: Status) -> Option<String> {
        match (self.expected(), status) {
            (None, _) => Some("it got a reply this time; the record is incomplete".to_owned()),
            (Some(Reply::Answer(body)), Status::Ok) => difference(&self.reply, body),
            (Some(Reply::Answer(_)), _) => Some("it failed this time, but succeeded in the record".to_owned()),
            (Some(Reply::Failed(code, _)), status) if status.code() == *code => None,
            (Some(Reply::Failed(code, why)), status) => {
                let now = if status.is_ok() {
                    "succeeded".to_owned()
                } else {
                    format!("failed with code {}", status.code())
                };
                Some(format!(
                    "it {now} this time, but failed with code {code} in the record: {}",
                    one_line(why)
                ))
            }
        }
    }

    /// A summary of the whole comparison, and the exit code.
    pub(super) fn result(&self) -> (String, Exit) {
        let all = count(self.replies as u64, "request");
        let (which, exit) = match (self.retry, self.different) {
            (Some(Retry::Crashed), _) => ("the program still crashes".to_owned(), Exit::HandlerFailed),
            (Some(Retry::Hung), _) => ("the server still hangs".to_owned(), Exit::HandlerFailed),
            (Some(Retry::NotRun), _) => {
                let text =
                    "the request that crashed or hung did not run, so this proves nothing; check the pool's handler";
                (text.to_owned(), Exit::HandlerFailed)
            }
            (_, 0) if self.record.is_cut => {
                let text = "all replies are as recorded, but the record lacks the rest of the Hit";
                (text.to_owned(), Exit::HandlerFailed)
            }
            (Some(Retry::MaybeRejected), 0) => {
                let text = "the call that crashed or hung now raises an error, and all other replies are as recorded; \
                            check that the error comes from your fix, because a server also raises it for invalid arguments";
                (text.to_owned(), Exit::Success)
            }
            (Some(Retry::Answered), 0) => {
                let text = "the server no longer crashes or hangs, and all other replies are as recorded";
                (text.to_owned(), Exit::Success)
            }
            (None, 0) => ("all replies are as recorded".to_owned(), Exit::Success),
            (_, 1) => ("1 reply differs".to_owned(), Exit::HandlerFailed),
            (_, more) => (format!("{more} replies differ"), Exit::HandlerFailed),
        };
        (format!("replayed {all}: {which}"), exit)
    }
}

/// Describes how a reply differs from the recorded one. Bytes that were not recorded cannot be compared.
fn difference(new: &Body, old: &Body) -> Option<String> {
    let [length, recorded] = [new, old].map(|body| body.missing.saturating_add(body.bytes.len() as u64));
    let at = match new.bytes.iter().zip(&old.bytes).position(|(new, old)| new != old) {
        Some(at) => at,
        None if length == recorded => return None,
        None if old.missing > 0 => return Some(format!("the reply has {length} bytes instead of {recorded}")),
        None => new.bytes.len().min(old.bytes.len()),
    };
    let [new, old] = [new, old].map(|body| excerpt(&body.bytes[at..]));
    Some(format!("the reply differs at byte {}: {new} instead of {old}", at + 1))
}

/// Whether this code means that the request failed only because its deadline passed or its client gave up.
const fn is_unfinished(code: u32) -> bool {
    code == Status::Deadline.code() || code == Status::Cancelled.code()
}

/// The first bytes, in quotes.
fn excerpt(bytes: &[u8]) -> String {
    if bytes.is_empty() {
        return "its end".to_owned();
    }
    let shown = String::from_utf8_lossy(&bytes[..bytes.len().min(SHOWN_BYTES)]);
    format!("{shown:?}")
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use zhit_core::frame::Over;

    use super::*;

    fn answer(text: &str, missing: u64) -> Reply {
        let bytes = text.as_bytes().to_vec();
        Reply::Answer(Body {
            bytes,
            missing,
            ..Body::default()
        })
    }

    /// The message if the new reply comes in these parts.
    fn compare(recorded: Option<Reply>, parts: &[&'static str], status: Status) -> Option<String> {
        let (text, result, exit) = replay(recorded, parts, status);
        let is_same = text.is_none();
        assert_eq!(exit == Exit::Success, is_same, "{result}");
        text
    }

    /// The message about a request, and the result of the replay.
    fn replay(recorded: Option<Reply>, parts: &[&'static str], status: Status) -> (Option<String>, String, Exit) {
        let record = RecordedHit {
            requests: vec![(Body::default(), recorded)],
            over: Some(Over::new(Exit::Lost, "it crashed")),
            ..RecordedHit::default()
        };
        let mut replay = Replay::new(record);
        let piece = |bytes, end| Piece {
            seq: 1,
            offset: 0,
            channel: Channel::Body,
            bytes: Bytes::from_static(bytes),
            end,
        };
        for part in parts {
            assert_eq!(replay.on_piece(&piece(part.as_bytes(), None)), None);
        }
        let text = replay.on_piece(&piece(b"", Some(status)));
        let (result, exit) = replay.result();
        (text, result, exit)
    }

    #[test]
    fn a_replay_says_whether_a_crash_or_hang_is_repaired() {
        let late = || Some(Reply::Failed(124, "the deadline of 1s passed".to_owned()));
        for (recorded, status, expected, exit) in [
            (None, Status::Ok, "no longer crashes", Exit::Success),
            (None, Status::Exit(1), "no longer crashes", Exit::Success),
            (None, Status::Deadline, "still hangs", Exit::HandlerFailed),
            (None, Status::Signal(11), "still crashes", Exit::HandlerFailed),
            (None, Status::NotStarted, "did not run", Exit::HandlerFailed),
            (None, Status::Refused, "did not run", Exit::HandlerFailed),
            (late(), Status::Exit(127), "did not run", Exit::HandlerFailed),
            (late(), Status::Ok, "no longer crashes or hangs", Exit::Success),
            (late(), Status::Deadline, "still hangs", Exit::HandlerFailed),
        ] {
            let (text, result, found) = replay(recorded, &[], status);
            assert!(text.is_some() && result.contains(expected) && found == exit, "{result}");
        }
    }

    #[test]
    fn an_error_that_the_server_raises_itself_is_no_proof_of_a_repair() {
        let retries = ["AttributeError", "TypeError", "PdfError"].map(|class| Retry::of(Status::Ok, Some(class)));
        assert_eq!(retries, [Retry::NotRun, Retry::MaybeRejected, Retry::Answered]);
    }

    #[test]
    fn replies_are_compared_across_parts() {
        let same = ["ab", "cd"];
        assert_eq!(compare(Some(answer("abcd", 0)), &same, Status::Ok), None);
        assert_eq!(
            compare(Some(answer("abc", 1)), &same, Status::Ok),
            None,
            "the last byte was not recorded"
        );
        for (recorded, missing, expected) in [
            ("abxd", 0, "byte 3: \"cd\" instead of \"xd\""),
            ("abc", 0, "byte 4: \"d\" instead of its end"),
            ("abcdef", 0, "byte 5: its end instead of \"ef\""),
            ("ab", 5, "has 4 bytes instead of 7"),
            ("ab", u64::MAX, "has 4 bytes instead of 18446744073709551615"),
        ] {
            let text = compare(Some(answer(recorded, missing)), &same, Status::Ok).expect("a difference");
            assert!(text.ends_with(expected), "{text}");
        }
    }

    #[test]
    fn an_incomplete_record_proves_nothing() {
        let record = RecordedHit {
            is_cut: true,
            ..RecordedHit::default()
        };
        let (text, exit) = Replay::new(record).result();
        assert!(
            exit == Exit::HandlerFailed && text.ends_with("lacks the rest of the Hit"),
            "{text}"
        );
    }

    #[test]
    fn failures_are_compared_by_their_codes() {
        let failed = || Some(Reply::Failed(65, "no digit".to_owned()));
        assert_eq!(compare(failed(), &["part"], Status::Exit(65)), None);
        for (recorded, status, expected) in [
            (
                failed(),
                Status::Ok,
                "it succeeded this time, but failed with code 65 in the record: no digit",
            ),
            (failed(), Status::Exit(1), "it failed with code 1 this time"),
            (Some(answer("", 0)), Status::Exit(1), "it failed this time"),
        ] {
            let text = compare(recorded, &[], status).expect("a difference");
            assert!(text.contains(expected), "{text}");
        }
    }
}
