//! Compares what clients and operators were told with what has happened.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use zhit_core::protocol::limits::{INTERVAL, TTL};
use zhit_core::protocol::message::EndResult;
use zhit_core::protocol::{Attach, HitKey, Moment};
use zhit_core::session::{Lost, Outcome};

use super::client::Client;
use super::operator::Operator;
use super::plan::{Plan, Trouble};
use crate::support::seeds::{BrokenPromise, require};

/// A page must be on another host this long after it has asked the unplugged one.
const MOVED_WITHIN: Duration = Duration::from_millis(1100);

#[derive(Default)]
pub(super) struct Books {
    /// The requests of each Hit that a slot has started, in their order.
    pub(super) started: BTreeMap<HitKey, Vec<u64>>,
    /// The Hits that a broker has ended for an operator.
    pub(super) closed: BTreeSet<HitKey>,
    /// The attach number of the first OPEN of each Hit that a host has got since the faults ended, and when it arrived.
    pub(super) asked: BTreeMap<(usize, HitKey), (Attach, Moment)>,
    /// The Hits for which a slot has waited out the ttl, although their client had returned to its host.
    stranded: BTreeSet<HitKey>,
}

impl Books {
    /// A slot of this host has given up waiting for the client with this attach number.
    pub(super) fn on_expired(&mut self, now: Moment, host: usize, key: HitKey, attach: Attach) {
        let has_returned =
            |(later, at): &(Attach, Moment)| *later > attach && (INTERVAL..TTL).contains(&now.since(*at));
        if self.asked.get(&(host, key)).is_some_and(has_returned) {
            self.stranded.insert(key);
        }
    }

    /// Checks the promises to a client that has ended, and to the operator who closes its Hit. Returns its result, for the tally.
    pub(super) fn judge(
        &self,
        plan: &Plan,
        client: &Client,
        operator: Option<&Operator>,
    ) -> Result<&'static str, BrokenPromise> {
        let (key, ledger) = (client.plan.key, client.session.ledger());
        let (outcome, ended_at) = client
            .session
            .outcome()
            .zip(client.ended_at)
            .expect("the client has ended");
        let runs = self.started.get(&key).map_or(&[][..], Vec::as_slice);
        let (started, took) = (runs.len() as u64, ended_at.since(client.plan.starts_at));
        let check = |holds, promise| {
            require(holds, promise, || {
                format!(
                    "{:?}, {key:?}: {outcome:?} after {took:?}, {ledger:?}, started {runs:?}",
                    plan.trouble
                )
            })
        };
        let has_no_slot = matches!(outcome, Outcome::NoSlot(_) | Outcome::NoBroker);
        check(runs.iter().copied().eq(1..=started), "no request runs twice")?;
        check(
            started <= ledger.maybe && !(has_no_slot && started > 0),
            "a request that has started may have run",
        )?;
        check(
            ledger.answered <= started && (!ledger.exact || ledger.maybe == started),
            "exact numbers are exact",
        )?;

        let (is_done, is_closed) = (*outcome == Outcome::Done, self.closed.contains(&key));
        if plan.trouble != Trouble::Deaths {
            // Without any answer, a client cannot learn what the others know.
            let is_unanswered = matches!(
                outcome,
                Outcome::Deadline | Outcome::Lost(Lost::Silence(_) | Lost::Unconfirmed)
            );
            check(
                is_unanswered || ledger.maybe == started,
                "a client is told that its request never started",
            )?;
            let is_told = operator.is_some_and(|operator| operator.result == Some(EndResult::Ending));
            check(
                is_told == is_closed,
                "N5: an operator learns whether the order has ended the Hit",
            )?;
        }
        match plan.trouble {
            Trouble::Brief => {
                check(
                    !self.stranded.contains(&key),
                    "N2: a client that returns frees the slot that it has left",
                )?;
                let has_waited_enough = client.plan.wait.is_some_and(|wait| wait <= took.min(TTL));
                let has_given_up = has_waited_enough && (has_no_slot || *outcome == Outcome::Lost(Lost::Unconfirmed));
                check(
                    is_done || is_closed || has_given_up,
                    "if nothing dies and no limit is reached, no Hit is lost",
                )?;
            }
            Trouble::StoppedWorker => {
                let is_late =
                    *outcome == Outcome::Deadline && client.plan.timeout.is_some_and(|timeout| timeout <= took);
                check(
                    is_done || is_late,
                    "N6: a Hit waits for its stopped worker until its deadline",
                )?;
            }
            // The unplugged host may have run this request.
            Trouble::Unplugged(host, _) if client.host() == Some(host) && ledger.maybe > 0 && !is_done => {}
            Trouble::Unplugged(..) => {
                check(is_done, "O3: a page that has not begun gets a slot of another host")?;
                check(took <= MOVED_WITHIN, "a page moves to another host soon")?;
            }
            Trouble::Long | Trouble::Deaths => {}
        }
        Ok(match outcome {
            Outcome::Done => "result: done",
            Outcome::Deadline => "result: deadline",
            _ if has_no_slot => "result: no slot",
            _ if is_closed => "result: closed by an operator",
            _ => "result: lost",
        })
    }
}
