//! Logs who is asked, and each verdict (`-v`). The coordinator repeats its messages, but each gets only one line.

use std::collections::BTreeSet;

use tracing::{Level, debug};
use zhit_core::broadcast::member::Recipient;
use zhit_core::protocol::Message;

use super::report::describe;
use crate::term::progress::bytes;

/// The lines that were already logged: a few for each host and worker.
#[derive(Default)]
pub(super) struct BroadcastSteps(BTreeSet<String>);

impl BroadcastSteps {
    pub(super) fn on_sent(&mut self, host: &str, message: &Message) {
        if !tracing::enabled!(Level::DEBUG) {
            return;
        }
        match message {
            Message::Roll(_) => self.log_once(format!("asking {host} for its workers")),
            Message::Ask(ask) => {
                let size = bytes(ask.body.len() as u64);
                for member in &ask.members {
                    self.log_once(format!("sent the request to {host}/{}: {size}", member.worker));
                }
            }
            Message::Cancel(cancel) => {
                for member in &cancel.members {
                    self.log_once(format!("asking {host}/{} to cancel", member.worker));
                }
            }
            _ => {}
        }
    }

    fn log_once(&mut self, line: String) {
        if !self.0.contains(&line) {
            debug!("{line}");
            self.0.insert(line);
        }
    }
}

/// Logs a verdict without its evidence, which can quote the command's output.
pub(super) fn log_verdict(recipient: &Recipient) {
    debug!(
        "verdict of {}: {}, {} received",
        recipient.name(),
        describe(recipient.verdict.as_ref()).0,
        bytes(recipient.reply_bytes() as u64)
    );
}
