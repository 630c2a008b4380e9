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

/// A recorded Hit, and how the replies so far compare with it.
#[derive(Debug, Default)]
pub(super) struct Replay {
    record: RecordedHit,
    /// The number of complete replies, and how many of them differ.
    replies: usize,
    different: u64,
    /// Set if a request that crashed or hung the recorded server now gets a reply.
    is_repaired: bool,
    /// Set if a request reached its deadline, as it did in the record.
    still_hangs: bool,
    /// How many requests the file contains, and how many were sent.
    recorded: usize,
    sent: usize,
    /// The current reply so far.
    reply: Body,
    /// The method of the current request, if it is a call.
    method: Option<String>,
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
        let call = self.method.take().map(|method| (method, self.read_answer(status)));
        let how = match (self.is_unfinished(), is_unfinished(status.code())) {
            (true, true) => {
                self.still_hangs = true;
                Some("it timed out, as it did in the record".to_owned())
            }
            (true, false) => {
                self.is_repaired = true;
                Some("it got a reply this time, but none was recorded".to_owned())
            }
            (false, _) => {
                let how = self.describe(status);
                self.different += u64::from(how.is_some());
                how
            }
        };
        let number = self.replies + 1;
        self.replies = number;
        self.reply = Body::default();
        match (call, how) {
            (Some((method, outcome)), Some(how)) => Some(format!("request {number}, {method}: {outcome}; {how}")),
            (Some((method, outcome)), None) => Some(format!("request {number}, {method}: {outcome}")),
            (None, how) => how.map(|how| format!("request {number}: {how}")),
        }
    }

    /// Learns the handles in a call's reply, and normalises both replies for comparison. Returns a description of the
    /// outcome.
    fn read_answer(&mut self, status: Status) -> String {
        let new = Answer::of(&self.reply);
        if let Some((_, Some(Reply::Answer(recorded)))) = self.record.requests.get_mut(self.replies) {
            let old = Answer::of(recorded);
            self.handles.learn(old.handles, new.handles);
            *recorded = old.body;
            self.reply = new.body;
        }
        match new.raised {
            _ if !status.is_ok() => status.to_string(),
            Some(error) => format!("raised {error}"),
            None => "ok".to_owned(),
        }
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
        let (which, exit) = match self.different {
            _ if self.still_hangs => ("the server still hangs".to_owned(), Exit::HandlerFailed),
            0 if self.record.is_cut => {
                let text = "all replies are as recorded, but the record lacks the rest of the Hit";
                (text.to_owned(), Exit::HandlerFailed)
            }
            0 if self.is_repaired => {
                let text = "the server no longer crashes or hangs, and all other replies are as recorded";
                (text.to_owned(), Exit::Success)
            }
            0 => ("all replies are as recorded".to_owned(), Exit::Success),
            1 => ("1 reply differs".to_owned(), Exit::HandlerFailed),
            more => (format!("{more} replies differ"), Exit::HandlerFailed),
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
            (late(), Status::Ok, "no longer crashes or hangs", Exit::Success),
            (late(), Status::Deadline, "still hangs", Exit::HandlerFailed),
        ] {
            let (text, result, found) = replay(recorded, &[], status);
            assert!(text.is_some() && result.contains(expected) && found == exit, "{result}");
        }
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
