//! The age of each worker's oldest running request. Only the slots know it, so each busy one is asked.

use std::collections::BTreeMap;
use std::time::Duration;

use zhit_core::protocol::WorkerId;
use zhit_core::protocol::message::{Pong, State, WorkState};

use crate::inspect::query::cluster::busy_slots;
use crate::inspect::query::inquirer::Inquirer;
use crate::inspect::query::inquiry::{Answer, Inquiry, Question};
use crate::net::NetError;

/// The maximum number of slots asked for one scrape. The broker has to forward each question and answer.
const ASKED_MAX: usize = 2048;

/// How long to wait for the slots. A stopped one never answers, and `/healthz` has to wait meanwhile.
const ANSWER_WITHIN: Duration = Duration::from_millis(250);

/// Zero for a worker that runs no request. A worker is missing if the age is unknown, because a slot did not answer.
pub(super) type OldestRequests = BTreeMap<WorkerId, Duration>;

/// Asks the busy slots of this host, which is called `host` and whose broker has just sent `pong`.
pub(super) fn ask(inquirer: &mut Inquirer<'_>, host: &str, pong: &Pong) -> Result<OldestRequests, NetError> {
    let answering = pong.workers.iter().filter(|worker| !worker.silent && !worker.expected);
    let mut oldest: OldestRequests = answering.map(|worker| (worker.worker, Duration::ZERO)).collect();
    if pong.workers.iter().all(|worker| worker.busy == 0) {
        return Ok(oldest);
    }
    let mut usage = Inquiry::of_hosts(&[host.to_owned()], &[Question::Usage]);
    inquirer.ask(&mut usage, ANSWER_WITHIN, true)?;
    if usage.pongs().next().is_none() {
        return Ok(OldestRequests::new());
    }
    let mut busy = busy_slots(&usage, None, None);
    busy.retain(|(_, question)| matches!(question, Question::Slot(slot) if oldest.contains_key(&slot.worker)));
    let mut slots = Inquiry::new(busy.iter().take(ASKED_MAX).cloned());
    inquirer.ask(&mut slots, ANSWER_WITHIN, true)?;
    for (host, question) in busy {
        let Question::Slot(slot) = question else { continue };
        match slots.answer(&host, question) {
            Some(Answer::State(state, _)) => {
                oldest
                    .entry(slot.worker)
                    .and_modify(|age| *age = age_of(state).max(*age));
            }
            _ => _ = oldest.remove(&slot.worker),
        }
    }
    Ok(oldest)
}

/// How long the slot's request has been running, or zero between requests.
fn age_of(state: &State) -> Duration {
    let is_running = !state.hit.is_none() && state.state != WorkState::Idle && state.idle_ms.is_none();
    Duration::from_millis(if is_running { state.elapsed_ms } else { 0 })
}
