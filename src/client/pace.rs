//! Decides when `zhit client` may begin its next request. Pure.

use zhit_core::protocol::Status;

/// What the client does about its next request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NextRequest {
    Send,
    /// The previous request may still fail.
    Wait,
    /// The request with this number failed, so no further one is sent.
    StopAfter(u64),
}

/// Requests are normally sent ahead. With `--fail-fast`, each waits until the previous one has succeeded.
#[derive(Debug, Default)]
pub(super) struct Pace {
    fails_fast: bool,
    sent: u64,
    /// Can exceed `sent`, because a handler may answer before it has read the whole request.
    answered: u64,
    first_failure: Option<u64>,
}

impl Pace {
    pub(super) fn new(fails_fast: bool) -> Self {
        Self {
            fails_fast,
            ..Self::default()
        }
    }

    /// Records that the last part of a request was written.
    pub(super) const fn on_sent(&mut self) {
        self.sent += 1;
    }

    pub(super) fn on_answer(&mut self, seq: u64, status: Status) {
        self.answered += 1;
        if !status.is_ok() {
            self.first_failure.get_or_insert(seq);
        }
    }

    /// A request that was answered early is still sent to its end, so that a shared Hit remains usable.
    pub(super) const fn next_request(&self) -> NextRequest {
        if !self.fails_fast || self.answered > self.sent {
            NextRequest::Send
        } else if let Some(seq) = self.first_failure {
            NextRequest::StopAfter(seq)
        } else if self.answered < self.sent {
            NextRequest::Wait
        } else {
            NextRequest::Send
        }
    }
}
