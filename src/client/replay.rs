//! Compares the replies of `zhit client --replay` with the recorded ones. Pure.

use zhit_core::Exit;
use zhit_core::protocol::Status;
use zhit_core::protocol::message::Channel;
use zhit_core::protocol::stream::Piece;
use zhit_core::text::human::count;
use zhit_core::text::one_line;

use crate::sockets::record::{Record, Reply};

/// How many bytes of two replies a message shows, from the first difference on.
const SHOWN_BYTES: usize = 60;

/// The state of the comparison.
#[derive(Debug)]
pub(super) struct Replay {
    record: Record,
    /// Number of complete replies, and of different ones.
    replies: usize,
    different: u64,
    /// Whether a request has a reply now, and had none in the record because the server crashed or hung.
    is_repaired: bool,
    /// Whether a request has reached its deadline, as in the record.
    still_hangs: bool,
    /// Length of the current reply so far.
    length: u64,
    /// Where the current reply differs first, and its bytes there.
    difference: Option<(u64, String)>,
}

impl Replay {
    /// Expects the replies of this record.
    pub(super) const fn new(record: Record) -> Self {
        Self {
            record,
            replies: 0,
            different: 0,
            is_repaired: false,
            still_hangs: false,
            length: 0,
            difference: None,
        }
    }

    /// Compares a part of a reply. If the reply is complete and differs, returns a sentence about that.
    pub(super) fn on_piece(&mut self, piece: &Piece) -> Option<String> {
        if piece.channel == Channel::Body {
            self.compare(&piece.bytes);
        }
        let status = piece.end?;
        let number = self.replies + 1;
        let how = match (self.is_unfinished(), is_unfinished(status.code())) {
            (true, true) => {
                self.still_hangs = true;
                Some("it has no reply before its deadline, as in the record".to_owned())
            }
            (true, false) => {
                self.is_repaired = true;
                Some("it has a reply now, and had none in the record".to_owned())
            }
            (false, _) => {
                let how = self.describe(status);
                self.different += u64::from(how.is_some());
                how
            }
        };
        (self.replies, self.length, self.difference) = (number, 0, None);
        how.map(|how| format!("request {number}: {how}"))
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

    fn compare(&mut self, bytes: &[u8]) {
        if let Some(Reply::Answer(body)) = self.expected()
            && self.difference.is_none()
        {
            let rest = body.bytes.get(self.length as usize..).unwrap_or_default();
            let different = bytes.iter().zip(rest).position(|(new, old)| new != old);
            // Nothing is known about bytes that were not recorded.
            let is_longer = bytes.len() > rest.len() && body.missing == 0;
            if let Some(at) = different.or(is_longer.then_some(rest.len())) {
                self.difference = Some((self.length + at as u64, excerpt(&bytes[at..])));
            }
        }
        self.length += bytes.len() as u64;
    }

    /// How the complete reply differs from the recorded one; `None`: not at all.
    fn describe(&self, status: Status) -> Option<String> {
        match (self.expected(), status) {
            (None, _) => Some("it has a reply now; the record is incomplete".to_owned()),
            (Some(Reply::Answer(body)), Status::Ok) => {
                let length = body.missing.saturating_add(body.bytes.len() as u64);
                if body.missing > 0 && self.difference.is_none() && self.length != length {
                    return Some(format!("the reply has {} bytes instead of {length}", self.length));
                }
                let ended = || (self.length != length).then(|| (self.length, excerpt(b"")));
                let (at, new) = self.difference.clone().or_else(ended)?;
                let old = excerpt(body.bytes.get(at as usize..).unwrap_or_default());
                Some(format!("the reply differs at byte {}: {new} instead of {old}", at + 1))
            }
            (Some(Reply::Answer(_)), _) => Some("it has failed now, and succeeded in the record".to_owned()),
            (Some(Reply::Failed(code, _)), status) if status.code() == *code => None,
            (Some(Reply::Failed(code, why)), status) => {
                let now = if status.is_ok() {
                    "succeeded".to_owned()
                } else {
                    format!("failed with code {}", status.code())
                };
                Some(format!(
                    "it has {now} now, and failed with code {code} in the record: {}",
                    one_line(why)
                ))
            }
        }
    }

    /// The result of the whole comparison, for people, and the exit code.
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

/// Whether a request with this code has failed only because its deadline passed, or its client gave up.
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
    use crate::sockets::record::Body;

    fn answer(text: &str, missing: u64) -> Reply {
        let bytes = text.as_bytes().to_vec();
        Reply::Answer(Body { bytes, missing })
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
        let record = Record {
            requests: vec![(Body::default(), recorded)],
            over: Some(Over::new(Exit::Lost, "it crashed")),
            ..Record::default()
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
        let record = Record {
            is_cut: true,
            ..Record::default()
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
                "it has succeeded now, and failed with code 65 in the record: no digit",
            ),
            (failed(), Status::Exit(1), "it has failed with code 1 now"),
            (Some(answer("", 0)), Status::Exit(1), "it has failed now"),
        ] {
            let text = compare(recorded, &[], status).expect("a difference");
            assert!(text.contains(expected), "{text}");
        }
    }
}
