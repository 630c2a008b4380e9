//! Logs one line for each protocol message (`-vv`, or `ZHIT_LOG=trace`).

use std::fmt;

use tracing::{Level, field, trace};
use zhit_core::protocol::Message;
use zhit_core::protocol::head::Encoded;
use zhit_core::protocol::summary::MessageSummary;

/// Whether messages are logged. Check this before the other functions, because they decode and format the message.
#[inline]
pub fn is_enabled() -> bool {
    tracing::enabled!(Level::TRACE)
}

/// Logs a message after `passage`, which is a phrase such as `to 10.0.0.2:7420`.
#[cold]
pub fn message(passage: fmt::Arguments<'_>, message: &Message) {
    let summary = MessageSummary(message);
    trace!(hit = summary.hit().map(field::display), "{passage}: {summary}");
}

/// Like [`message`], for the wire format.
#[cold]
pub(super) fn frames(passage: fmt::Arguments<'_>, frames: &Encoded) {
    if let Ok(decoded) = Message::decode(&frames.header, frames.body.clone()) {
        message(passage, &decoded);
    } else {
        trace!("{passage}: a message that this release cannot read");
    }
}
