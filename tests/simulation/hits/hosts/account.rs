//! Reads the final message of `zhit client` as a user would, and checks each of its statements about requests.

use std::ops::RangeInclusive;
use std::path::Path;

use zhit_core::Exit;
use zhit_core::session::{Outcome, describe};

use super::client::Client;
use super::judge::Case;
use super::plan::{Signal, Trouble};
use crate::seeds::Verdict;

/// Returns the exit code and message of a finished client, or `None` if it prints nothing.
pub(super) fn last_words(client: &Client) -> Option<(Exit, String)> {
    let session = &client.session;
    match client.ended_by {
        Some(Signal::Kill) => None,
        Some(Signal::Interrupt) => Some((Exit::Lost, describe::interruption(session)?)),
        None if client.is_released && session.outcome() == Some(&Outcome::Abandoned) => None,
        None => describe::ending(session, Path::new("socket"), &"start one", "zhit"),
    }
}

/// Splits a statement such as `requests 3 to 5 were answered` into the numbers and the rest.
fn numbered(statement: &str) -> Option<(RangeInclusive<u64>, String)> {
    let words: Vec<&str> = statement.split(' ').collect();
    let (first, last, rest) = match words.as_slice() {
        ["request", first, "and", "later", rest @ ..] => (first.parse().ok()?, u64::MAX, rest),
        ["requests", first, "to", last, rest @ ..] => (first.parse().ok()?, last.parse().ok()?, rest),
        ["request", only, rest @ ..] => (only.parse().ok()?, only.parse().ok()?, rest),
        _ => return None,
    };
    Some((first..=last, rest.join(" ")))
}

impl Case<'_> {
    /// Checks every claim in the client's message (that a request was answered, ran or never ran), and that the message
    /// omits no request that did run.
    pub(super) fn check_account(&self) -> Verdict {
        self.check_earlier_requests()?;
        if self.client.ended_by == Some(Signal::Kill) {
            return Ok(());
        }
        let Some((_, text)) = last_words(self.client) else {
            let has_all = self.client.replies.len() == self.own_runs.len();
            return self.check(
                has_all,
                "a client that reports nothing has a reply to each request that ran",
            );
        };
        let mut admitted = Vec::new();
        for statement in text.split("; ") {
            match numbered(statement) {
                Some((numbers, claim)) if claim == "never ran" => self.check_never_ran(&numbers)?,
                Some((numbers, claim)) => {
                    self.check_ran(numbers.clone(), &claim)?;
                    admitted.extend(numbers);
                }
                None if statement.starts_with("its requests ran") => {
                    let has_all = self.client.replies.len() == self.requests_to_run();
                    self.check(has_all, "H6: if its requests ran, a client has all its replies")?;
                    admitted.extend(self.own_runs.iter().map(|run| run.seq));
                }
                None => self.check_statement(statement)?,
            }
        }
        let is_complete = self.own_runs.iter().all(|run| admitted.contains(&run.seq));
        self.check(is_complete, "a client admits each of its requests that ran")
    }

    fn check_statement(&self, statement: &str) -> Verdict {
        match statement {
            "no request was answered" => {
                let mut replies = self.sharers.iter().flat_map(|client| &client.replies);
                let has_earlier_reply = replies.any(|(_, at)| *at < self.client.plan.starts_at);
                let is_true = !has_earlier_reply && self.client.replies.is_empty();
                self.check(is_true, "H5: if no request was answered, no command has got a reply")
            }
            "no request of this command was answered" => {
                self.check(self.client.replies.is_empty(), "a client counts each reply")
            }
            "this command sent no request" => {
                self.check(self.own_runs.is_empty(), "a request that was not sent has not started")
            }
            // In this simulation a new broker reads no workers' state files, so it cannot know about a stalled worker's
            // Hits.
            _ if statement.starts_with("there is no such Hit") && self.plan.trouble != Trouble::Deaths => {
                let has_ended = self.hit_ended_at().is_some_and(|at| at <= self.ended_at);
                self.check(has_ended, "if there is no such Hit, it has ended")
            }
            _ => Ok(()),
        }
    }

    /// Checks that neither this client nor an earlier one ran a request with these numbers, since the user could
    /// confuse the two. A later client may reuse the numbers.
    fn check_never_ran(&self, numbers: &RangeInclusive<u64>) -> Verdict {
        let earlier = self
            .runs
            .iter()
            .filter(|run| run.started_at < self.client.plan.starts_at);
        let has_run = earlier.chain(&self.own_runs).any(|run| numbers.contains(&run.seq));
        self.check(!has_run, "H5: a request that never ran has not started")
    }

    fn check_ran(&self, numbers: RangeInclusive<u64>, claim: &str) -> Verdict {
        for seq in numbers {
            let run = self.own_runs.iter().find(|run| run.seq == seq);
            let mut replies = self.client.replies.iter();
            let has_reply = run.is_some_and(|run| replies.any(|(request, _)| *request == run.request));
            let is_true = match claim {
                "was answered" | "were answered" => has_reply,
                "ran without a complete answer" => run.is_some() && !has_reply,
                "may have run without a complete answer" => !has_reply,
                _ => panic!("cannot check the statement {claim:?}; add it here"),
            };
            self.check(is_true, "each statement about a request is true")?;
        }
        Ok(())
    }

    /// Checks what a client that takes over a Hit learns about the requests of earlier clients.
    fn check_earlier_requests(&self) -> Verdict {
        let Some((left, first)) = self.client.earlier else {
            return Ok(());
        };
        let earlier = self.runs.iter().filter(|run| run.seq < first);
        let last_started = earlier.map(|run| run.seq).max().unwrap_or(0);
        self.check(
            left.started == last_started,
            "O8: the next client learns which requests ran",
        )
    }
}
