//! Compares what clients and operators were told with what really happened. `account.rs` does the same for the messages
//! that users read.

use std::time::Duration;

use zhit_core::protocol::Moment;
use zhit_core::protocol::calls::InstanceEnd;
use zhit_core::protocol::limits::{INTERVAL, LIVENESS, TTL};
use zhit_core::protocol::message::{ClosedReason, EndResult};
use zhit_core::session::{Lost, Outcome};

use super::account::last_words;
use super::books::{Books, Request, Run};
use super::client::Client;
use super::operator::Operator;
use super::plan::{Plan, Trouble, Usage, fails};
use crate::seeds::{BrokenPromise, Verdict, require};

/// A caller that asked the unplugged host must have moved to another one within this time.
const MOVED_WITHIN: Duration = Duration::from_millis(1100);

/// A finished client, and the facts about its Hit.
pub(super) struct Case<'a> {
    pub(super) plan: &'a Plan,
    books: &'a Books,
    clients: &'a [Client],
    index: usize,
    pub(super) client: &'a Client,
    outcome: &'a Outcome,
    pub(super) ended_at: Moment,
    /// All clients of the Hit, including this one. The first is the one that opened it.
    pub(super) sharers: Vec<&'a Client>,
    /// All runs of the Hit, and those that this client requested.
    pub(super) runs: &'a [Run],
    pub(super) own_runs: Vec<Run>,
}

impl<'a> Case<'a> {
    pub(super) fn new(plan: &'a Plan, books: &'a Books, clients: &'a [Client], index: usize) -> Self {
        let client = &clients[index];
        let key = client.plan.key;
        let runs = books.runs.get(&key).map_or(&[][..], Vec::as_slice);
        Self {
            plan,
            books,
            clients,
            index,
            client,
            outcome: client.session.outcome().expect("the client has ended"),
            ended_at: client.ended_at.expect("the client has ended"),
            sharers: clients.iter().filter(|other| other.plan.key == key).collect(),
            runs,
            own_runs: runs.iter().filter(|run| run.request.client == index).copied().collect(),
        }
    }

    /// Checks the promises made to the client, and to any operator who closes its Hit. Returns a label for the outcome,
    /// for the tally.
    pub(super) fn judge(&self, operator: Option<&Operator>) -> Result<&'static str, BrokenPromise> {
        self.check_runs()?;
        self.check_ledger()?;
        self.check_account()?;
        self.check_program_exit()?;
        self.check_earlier_calls()?;
        if self.plan.trouble != Trouble::Deaths {
            self.check_knowledge(operator)?;
            self.check_end_of_hit()?;
        }
        self.check_outcome()?;
        Ok(match self.outcome {
            Outcome::ProgramFailed(_) => "program failed",
            Outcome::Lost(Lost::ExitUnknown(_)) => "exit unknown",
            _ if self.is_done() => "done",
            _ if self.client.ended_by.is_some() => "signal",
            Outcome::Deadline => "deadline",
            _ if self.has_no_slot() => "no slot",
            _ if self.is_closed() => "closed by an operator",
            _ if self.is_superseded() => "superseded",
            _ => "lost",
        })
    }

    pub(super) fn check(&self, holds: bool, promise: &'static str) -> Verdict {
        require(holds, promise, || {
            let Self {
                index,
                client,
                outcome,
                runs,
                ..
            } = self;
            format!(
                "{:?}, client {index} ({:?}) of {:?}: {outcome:?} after {:?}, {:?}, says {:?}, runs {runs:?}",
                self.plan.trouble,
                client.plan.usage,
                client.plan.key,
                self.took(),
                client.session.ledger(),
                last_words(client),
            )
        })
    }

    fn took(&self) -> Duration {
        self.ended_at.since(self.client.plan.starts_at)
    }

    /// Whether the client has seen its Hit through, even if the program then failed.
    fn is_done(&self) -> bool {
        let is_released = self.client.is_released && self.client.ended_by.is_none();
        matches!(self.outcome, Outcome::Done | Outcome::ProgramFailed(_))
            || (is_released && *self.outcome == Outcome::Abandoned)
    }

    const fn has_no_slot(&self) -> bool {
        matches!(self.outcome, Outcome::NoSlot(_) | Outcome::NoBroker)
    }

    const fn is_superseded(&self) -> bool {
        matches!(self.outcome, Outcome::Lost(Lost::Closed(ClosedReason::Superseded, _)))
    }

    /// Whether an operator has closed the Hit.
    fn is_closed(&self) -> bool {
        self.books.closed.contains(&self.client.plan.key)
    }

    /// When the slot ended the Hit.
    pub(super) fn hit_ended_at(&self) -> Option<Moment> {
        let place = (self.sharers[0].host()?, self.client.plan.key);
        self.books.ended_at.get(&place).copied()
    }

    /// The other commands of the script that ran at the same time as this client.
    fn rivals(&self) -> impl Iterator<Item = &&Client> {
        self.sharers[1..].iter().filter(|other| {
            let overlaps = other.plan.starts_at <= self.ended_at && other.ended_at >= Some(self.client.plan.starts_at);
            overlaps && !std::ptr::eq(**other, self.client)
        })
    }

    /// How many of its requests the client wants to run: all, or with `--fail-fast` those up to the first failure.
    pub(super) fn requests_to_run(&self) -> usize {
        let (plan, client) = (&self.client.plan, self.index);
        let stops_at = |index| plan.fails_fast() && fails(plan.key, Request { client, index });
        let last = (0..plan.requests.len()).position(stops_at);
        last.map_or(plan.requests.len(), |index| index + 1)
    }

    fn check_runs(&self) -> Verdict {
        let indexes = self.own_runs.iter().map(|run| run.request.index);
        self.check(indexes.eq(0..self.own_runs.len()), "no request runs twice")?;
        let is_one_series = self.runs.is_sorted_by(|a, b| a.seq < b.seq && a.slot == b.slot);
        self.check(
            is_one_series,
            "the requests of a Hit run in one slot, in the order of their numbers",
        )?;
        self.check(
            self.own_runs.len() <= self.requests_to_run(),
            "S6: with --fail-fast, no request runs after a failure",
        )?;
        let first = self.client.session.ledger().first;
        let is_numbered = |run: &Run| run.seq == first + run.request.index as u64;
        self.check(
            self.own_runs.iter().all(is_numbered),
            "O8: client and slot agree on the number of each request",
        )?;
        let replies = self.client.replies.iter().map(|(request, _)| *request);
        let expected = (0..self.client.replies.len()).map(|index| Request {
            client: self.index,
            index,
        });
        self.check(
            replies.eq(expected),
            "O8: a client gets the replies to its own requests",
        )
    }

    /// Checks what a client that takes over the Hit would do in the holder's place.
    fn check_earlier_calls(&self) -> Verdict {
        let (Some((_, first)), Some(calls)) = (self.client.earlier, self.client.session.earlier_calls()) else {
            return Ok(());
        };
        for run in self.runs.iter().filter(|run| run.seq < first) {
            let sender = &self.clients[run.request.client];
            let is_whole_call = sender.plan.makes_call() && sender.replies.len() == sender.plan.requests.len();
            let is_success = is_whole_call && !fails(sender.plan.key, run.request);
            self.check(
                is_success || calls.end() != InstanceEnd::Close,
                "H7: a holder commits only if every call has succeeded",
            )?;
            self.check(
                !sender.plan.makes_call() || calls.end() != InstanceEnd::Nothing,
                "H7: a holder never overlooks an instance",
            )?;
        }
        Ok(())
    }

    /// How many of the client's requests are answered, and how many may have run, according to its ledger.
    fn counts(&self) -> [usize; 2] {
        let ledger = self.client.session.ledger();
        [ledger.answered, ledger.maybe].map(|seq| (seq + 1 - ledger.first) as usize)
    }

    fn check_ledger(&self) -> Verdict {
        let ([answered, maybe], started) = (self.counts(), self.own_runs.len());
        self.check(
            started <= maybe && !(self.has_no_slot() && started > 0),
            "a request that has started may have run",
        )?;
        let is_exact = self.client.session.ledger().exact;
        self.check(
            answered == self.client.replies.len() && answered <= started && (!is_exact || maybe == started),
            "exact numbers are exact",
        )?;
        let has_all = answered == self.requests_to_run();
        self.check(has_all || !self.is_done(), "a client that succeeds has all its replies")
    }

    /// Checks that a client that ends a Hit knows what became of its program's work.
    fn check_program_exit(&self) -> Verdict {
        let plan = &self.client.plan;
        let ends_hit = matches!(plan.usage, Usage::Own | Usage::Hold | Usage::Close) && !plan.is_caller;
        let has_program = self.plan.exit_max.is_some() && !self.runs.is_empty();
        let exit = self.books.exits.get(&plan.key);
        let has_saved = exit.is_some_and(|(at, has_saved)| *has_saved && *at <= self.ended_at);
        match self.outcome {
            Outcome::ProgramFailed(_) => {
                let has_failed =
                    exit.is_some_and(|(_, has_saved)| !has_saved) || self.books.crashed.contains(&plan.key);
                self.check(has_failed, "H6: a client blames only a program that has failed")
            }
            _ if self.is_done() && ends_hit && has_program => self.check(
                has_saved,
                "H6: a client succeeds only after its program has saved its work",
            ),
            _ => Ok(()),
        }
    }

    /// Checks that the client and the operator learn whatever the slot or the broker knows.
    fn check_knowledge(&self, operator: Option<&Operator>) -> Verdict {
        // A client that gets no answer at all cannot learn anything.
        let is_unanswered = matches!(
            self.outcome,
            Outcome::Abandoned
                | Outcome::Deadline
                | Outcome::Lost(Lost::Silence(_) | Lost::Unconfirmed | Lost::NoDirect(_))
        );
        // Slots and brokers remember only the latest client's request numbers.
        let may_be_replaced = self.rivals().next().is_some();
        let [_, maybe] = self.counts();
        self.check(
            is_unanswered || may_be_replaced || maybe == self.own_runs.len(),
            "a client is told that its request never started",
        )?;
        if operator.is_none() && self.client.plan.usage != Usage::Own {
            return Ok(());
        }
        let is_told = operator.is_some_and(|operator| operator.result == Some(EndResult::Ending));
        self.check(
            is_told == self.is_closed(),
            "N5: an operator learns whether the order has ended the Hit",
        )
    }

    /// Checks that the slot is freed after `--close`, and after the holder exits.
    fn check_end_of_hit(&self) -> Verdict {
        let (session, plan) = (&self.client.session, &self.client.plan);
        let has_ended_within = |span| {
            let until = self.ended_at.max(self.plan.heals_at) + span;
            let retired_at = self.books.retired_at.get(&plan.key).copied();
            retired_at.or_else(|| self.hit_ended_at()).is_some_and(|at| at <= until)
        };
        match plan.usage {
            Usage::Close if self.is_done() => {
                self.check(has_ended_within(INTERVAL), "H2: if --close succeeds, the Hit ends")
            }
            Usage::Hold if session.slot().is_some() => {
                // A slot cannot watch a process on another machine.
                let span = if plan.home == self.client.host() {
                    INTERVAL
                } else {
                    TTL + INTERVAL
                };
                self.check(has_ended_within(span), "H3: a Hit ends with its holder")
            }
            _ => Ok(()),
        }
    }

    /// Whether a signal, a crash, an operator or the script itself has given the client a reason to fail.
    fn has_excuse(&self) -> bool {
        let opener = self.sharers[0];
        let is_holder_gone = opener.plan.usage == Usage::Hold && opener.ended_by.is_some();
        let is_closed_by_script = self.rivals().any(|other| other.plan.usage == Usage::Close);
        // A client can be replaced only if a fault has silenced it (rule H4).
        let has_faults = self.plan.connection_faults + self.plan.stalls > 0.0 || self.plan.firewall_at.is_some();
        let is_replaced = self.is_superseded() && has_faults && self.rivals().next().is_some();
        self.client.ended_by.is_some()
            || self.books.crashed.contains(&self.client.plan.key)
            || self.is_closed()
            || is_holder_gone
            || is_closed_by_script
            || is_replaced
    }

    fn check_outcome(&self) -> Verdict {
        let (plan, took, is_done) = (&self.client.plan, self.took(), self.is_done());
        match self.plan.trouble {
            Trouble::Brief => {
                self.check(
                    !self.books.stranded.contains(&plan.key),
                    "N2: a client that returns frees the slot that it has left",
                )?;
                let has_waited_enough = plan.wait.is_some_and(|wait| wait <= took.min(TTL));
                let is_unanswered = matches!(self.outcome, Outcome::Lost(Lost::Unconfirmed | Lost::NoDirect(Some(_))));
                let has_given_up = has_waited_enough && (self.has_no_slot() || is_unanswered);
                let is_unconfirmed = matches!(
                    self.outcome,
                    Outcome::Lost(Lost::CloseUnconfirmed | Lost::ExitUnknown(None))
                );
                let is_close_unconfirmed = plan.usage == Usage::Close && is_unconfirmed && took >= INTERVAL * LIVENESS;
                self.check(
                    is_done || has_given_up || is_close_unconfirmed || self.has_excuse(),
                    "if nothing dies and no limit is reached, no Hit is lost",
                )
            }
            Trouble::StoppedWorker => {
                let is_late = *self.outcome == Outcome::Deadline && plan.timeout.is_some_and(|timeout| timeout <= took);
                // Rule H6: once a client has all its replies, it waits only so long for a silent slot.
                let is_exit_unknown = *self.outcome == Outcome::Lost(Lost::ExitUnknown(None));
                // `--close` must not hang, and `--route direct` has its own limit.
                let may_give_up =
                    plan.usage == Usage::Close || matches!(self.outcome, Outcome::Lost(Lost::NoDirect(Some(_))));
                self.check(
                    is_done || is_late || may_give_up || is_exit_unknown || self.has_excuse(),
                    "N6: a Hit waits for its stopped worker until its deadline",
                )
            }
            // The unplugged host may have run this request, so the client is right not to move on.
            Trouble::Unplugged(host, _) if self.client.host() == Some(host) && self.counts()[1] > 0 && !is_done => {
                Ok(())
            }
            Trouble::Unplugged(..) => {
                self.check(is_done, "O3: a page that has not begun gets a slot of another host")?;
                self.check(took <= MOVED_WITHIN, "a page moves to another host soon")
            }
            Trouble::Long | Trouble::Deaths => Ok(()),
        }
    }
}
