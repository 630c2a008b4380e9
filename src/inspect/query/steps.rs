//! Logs a command's questions and their answers (`-v`). Many commands poll, so only changes are logged.

use std::collections::BTreeMap;
use std::mem::{Discriminant, discriminant};

use tracing::{Level, debug, field};

use super::inquiry::{Answer, HostQuestion, Inquiry, Question};

/// The kind of the last answer to each question, or `None` until there is one.
#[derive(Default)]
pub(super) struct InquirySteps(BTreeMap<HostQuestion, Option<Discriminant<Answer>>>);

impl InquirySteps {
    pub(super) fn log_questions(&mut self, inquiry: &Inquiry) {
        if !tracing::enabled!(Level::DEBUG) {
            return;
        }
        for recipient in inquiry.recipients() {
            if self.0.contains_key(recipient) {
                continue;
            }
            self.0.insert(recipient.clone(), None);
            let (host, question) = recipient;
            if let Question::End(hit, _) = question {
                debug!(%hit, "asking {host} to end the Hit");
            } else {
                debug!("asking {host} about {}", subject(*question));
            }
        }
    }

    pub(super) fn log_answers(&mut self, inquiry: &Inquiry) {
        for (recipient, answer) in inquiry.answers() {
            let Some(last) = self.0.get_mut(recipient) else {
                continue;
            };
            if last.replace(discriminant(answer)) == Some(discriminant(answer)) {
                continue;
            }
            let (host, question) = recipient;
            let hit = match question {
                Question::End(hit, _) => Some(field::display(hit)),
                _ => None,
            };
            if let Some(reason) = answer.silence_reason() {
                debug!(hit, "{host}: {reason}");
            } else {
                debug!(hit, "{host} answered about {}", subject(*question));
            }
        }
    }
}

fn subject(question: Question) -> String {
    match question {
        Question::End(..) => "the Hit".to_owned(),
        Question::Order => "the requested change".to_owned(),
        Question::Usage => "its Hits and queues".to_owned(),
        Question::Broker => "its broker and workers".to_owned(),
        Question::Slot(slot) => format!("slot {slot}"),
    }
}
