//! Strains what a worker remembers about a finished broadcast (rule B2).

use std::time::Duration;

use zhit_core::broadcast::answers::{Broadcasts, Retention};
use zhit_core::protocol::ids::{BroadcastId, ReturnPath, WorkerInstance};
use zhit_core::protocol::message::{Answer, Ask, Confirm};
use zhit_core::protocol::{Message, Moment, Status};

/// These limits are so small that most pauses of the issuer, and many outages, outlast them.
pub(crate) const RETENTION: Retention = Retention {
    output_kept_for: Duration::from_secs(1),
    remembered_max: 3,
};

/// The result of a command, and what its issuer has done about it.
pub(crate) struct Finished {
    pub(crate) status: Status,
    asked_at: Moment,
    is_confirmed: bool,
    /// Whether the issuer stayed away for so long that the worker could drop the output.
    pub(crate) has_expired: bool,
    other_broadcasts: usize,
}

impl Finished {
    pub(crate) const fn new(now: Moment, status: Status) -> Self {
        Self {
            status,
            asked_at: now,
            is_confirmed: false,
            has_expired: false,
            other_broadcasts: 0,
        }
    }

    pub(crate) fn on_message(&mut self, now: Moment, me: WorkerInstance, message: &Message) {
        match message {
            Message::Ask(ask) if ask.members.contains(&me) => self.asked_at = now,
            Message::PullOutput(pull) if pull.members.contains(&me) => self.asked_at = now,
            Message::Confirm(confirm) if confirm.members.contains(&me) => self.is_confirmed = true,
            _ => {}
        }
    }

    /// While the answer is unconfirmed, other issuers complete more broadcasts than the worker remembers.
    pub(crate) fn turn(&mut self, now: Moment, me: WorkerInstance, machine: &mut Broadcasts) {
        self.has_expired |= now.since(self.asked_at) >= RETENTION.output_kept_for;
        if self.is_confirmed || self.other_broadcasts > RETENTION.remembered_max {
            return;
        }
        self.other_broadcasts += 1;
        let id = BroadcastId((self.other_broadcasts as u128).to_be_bytes());
        let ask = Ask {
            id,
            members: vec![me],
            ..Ask::default()
        };
        let answer = Answer {
            id,
            status: Some(Status::Ok),
            ..Answer::default()
        };
        let confirm = Confirm {
            id,
            members: vec![me],
            path: ReturnPath::default(),
        };
        let mut ignored = Vec::new();
        machine.on_message(now, Message::Ask(ask), &mut ignored);
        machine.on_done(now, answer, &mut ignored);
        machine.on_message(now, Message::Confirm(confirm), &mut ignored);
    }
}
