//! Asks the brokers of all hosts, and finds the slots that serve a Hit.

use std::time::Duration;

use zhit_core::protocol::{SlotId, WorkerId};

use super::inquirer::Inquirer;
use super::inquiry::{Answer, HostQuestion, Inquiry, Question};
use crate::inspect::{PingOptions, Target};
use crate::runtime::expects_broker;
use crate::term::exit::Failure;
use crate::term::{fold, note};

/// The hosts of the cluster that a command cannot ask.
pub(crate) struct Unasked {
    pub(crate) count: usize,
    /// A message that names the hosts, the cause and the fix.
    pub(crate) text: String,
}

impl Inquirer<'_> {
    /// Sends these questions and a PING to the broker of the target's host, or of every host, and waits up to `wait`
    /// for the answers. `by` names the user who is ending a Hit.
    pub(crate) fn ask_cluster(
        &mut self,
        options: &PingOptions,
        questions: &[Question],
        by: String,
        wait: Duration,
    ) -> Result<Inquiry, Failure> {
        let is_without_broker = options.is_outside && !expects_broker(self.home())?;
        let hosts: Vec<String> = if let Some(target) = &options.target {
            vec![target.host.clone()]
        } else {
            let here = (!is_without_broker).then_some(&options.place.host);
            let all = here.into_iter().chain(self.brokers.current_others().keys());
            all.cloned().collect()
        };
        let hosts = Inquiry::of_hosts(&hosts, questions).by(by);
        Ok(self.ask_hosts(&hosts, wait, !is_without_broker)?)
    }

    /// Whether this machine is outside the cluster and has no broker, in which case the command asks only the cluster's
    /// hosts.
    pub(crate) fn needs_no_broker(&self, options: &PingOptions) -> Result<bool, Failure> {
        let is_outside = options.is_outside && options.target.is_none() && !options.others.is_empty();
        Ok(is_outside && !expects_broker(self.home())?)
    }

    /// Prints a note if the broker knows hosts that this command has not asked.
    pub(crate) fn note_unasked_hosts(&self, options: &PingOptions) {
        if let Some(unasked) = self.unasked_hosts(options) {
            note(&format_args!("ping: {}", unasked.text));
        }
    }

    /// The hosts that the broker knows, but this command has not asked; `None` if there are none.
    pub(crate) fn unasked_hosts(&self, options: &PingOptions) -> Option<Unasked> {
        if !self.shows_all_hosts {
            return None;
        }
        let (broker, hosts) = self.brokers.hosts_of_broker()?;
        let is_unasked = |host: &&String| **host != options.place.host && !self.brokers.others().contains_key(*host);
        let unasked: Vec<String> = hosts.iter().filter(is_unasked).cloned().collect();
        if unasked.is_empty() {
            return None;
        }
        let hosts = fold(&unasked);
        let text = match options.place.no_key() {
            Some(why) => format!("not asked: {hosts}, because {why}"),
            None => options.place.explain_unknown_hosts(&hosts, broker, self.home()),
        };
        Some(Unasked {
            count: unasked.len(),
            text,
        })
    }

    /// Returns the reason if a host refuses to tell this key who is using its slots, or `None` if no host that answered
    /// has refused.
    pub(crate) fn refusal(&mut self, hosts: &Inquiry) -> Option<String> {
        let is_missing = hosts.answers().any(|(_, answer)| matches!(answer, Answer::Skipped));
        // This also records the current connection's refusal for later calls.
        let refusals = self.brokers.refusals();
        if is_missing { refusals.first().cloned() } else { None }
    }
}

/// A worker's pool, if its broker listed the worker.
pub(crate) fn pool_of<'a>(hosts: &'a Inquiry, host: &str, worker: WorkerId) -> Option<&'a str> {
    let Some(Answer::Pong(pong, _)) = hosts.answer(host, Question::Broker) else {
        return None;
    };
    let worker = pong.workers.iter().find(|listed| listed.worker == worker)?;
    Some(&worker.pool)
}

/// The busy slots on these hosts that match the target and the pool, where given. A slot whose pool is unknown matches
/// any pool.
pub(crate) fn busy_slots(hosts: &Inquiry, target: Option<&Target>, pool: Option<&str>) -> Vec<HostQuestion> {
    let mut recipients = Vec::new();
    for ((host, _), answer) in hosts.answers() {
        let Answer::Usage(usage) = answer else { continue };
        for &slot in &usage.busy {
            if let Some(target) = target
                && !includes_slot(target, slot)
            {
                continue;
            }
            if let Some(wanted) = pool
                && let Some(known) = pool_of(hosts, host, slot.worker)
                && known != wanted
            {
                continue;
            }
            recipients.push((host.clone(), Question::Slot(slot)));
        }
    }
    recipients
}

/// Whether the slot matches the target's worker and slot number, where given.
fn includes_slot(target: &Target, slot: SlotId) -> bool {
    target.worker.is_none_or(|worker| worker == slot.worker) && target.slot.is_none_or(|number| number == slot.number)
}
