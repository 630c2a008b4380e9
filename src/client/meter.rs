//! Measures how much of a client's input has been processed, for the progress bar. The position in stdin would be
//! misleading, because the client sends megabytes ahead of the handler.

use std::collections::VecDeque;

use rustix::fs::{FileType, fstat, tell};
use rustix::stdio::stdin;
use zhit_core::protocol::limits::WINDOW_BYTES;
use zhit_core::session::Session;

use crate::client::Input;
use crate::term::progress::Extent;

#[derive(Debug, Default)]
pub(super) struct Meter {
    extent: Extent,
    /// Bytes of input that were sent, including the newlines between requests.
    sent: u64,
    /// The value of `sent` after each unanswered request. The Hit's credit limits their number.
    ends: VecDeque<u64>,
}

impl Meter {
    pub(super) fn new(input: &Input) -> Self {
        let (requests, size) = match input {
            Input::Arguments(all) => (Some(all.len() as u64), None),
            Input::Replay(record) => (Some(record.requests.len() as u64), None),
            Input::Call(call) if call.arguments.has_stream => (Some(1), rest_of_file()),
            Input::Call(_) => (Some(1), None),
            Input::Lines => (None, rest_of_file()),
            Input::Stdin => (Some(1), rest_of_file()),
        };
        let extent = Extent {
            answered: requests.is_none_or(|count| count > 1).then_some(0),
            requests,
            bytes: size.map(|size| (0, size)),
            is_idle: false,
        };
        Self {
            extent,
            ..Self::default()
        }
    }

    /// Records that part of a request was sent.
    pub(super) fn on_sent(&mut self, bytes: u64, is_last: bool) {
        self.sent += bytes + u64::from(is_last);
        self.ends.extend(is_last.then_some(self.sent));
    }

    /// Records the reply to the oldest unanswered request.
    pub(super) fn on_answer(&mut self) {
        self.extent.answered = self.extent.answered.map(|count| count + 1);
        if let (Some(end), Some((done, _))) = (self.ends.pop_front(), &mut self.extent.bytes) {
            *done = end;
        }
    }

    pub(super) fn extent(&mut self, session: &Session) -> Extent {
        if let (None, Some((done, _))) = (self.extent.answered, &mut self.extent.bytes) {
            // The credit is one window ahead of what the handler has read. Between heartbeats, the number of bytes sent
            // approximates the credit.
            let credit = session.work().map_or(0, |work| work.ack.limit);
            *done = credit
                .max(self.sent)
                .saturating_sub(WINDOW_BYTES)
                .min(self.sent)
                .max(*done);
        }
        self.extent.is_idle = self.extent.requests.is_none() && !session.is_outstanding();
        self.extent
    }
}

/// The number of bytes left to read from stdin, if it is a file.
pub(super) fn rest_of_file() -> Option<u64> {
    let stat = fstat(stdin())
        .ok()
        .filter(|stat| FileType::from_raw_mode(stat.st_mode).is_file())?;
    u64::try_from(stat.st_size).ok()?.checked_sub(tell(stdin()).ok()?)
}
