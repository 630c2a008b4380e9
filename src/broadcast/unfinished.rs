//! The notes about commands that wait behind another broadcast, may outlive this one, or were never sent.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use zhit_core::broadcast::coordinator::{Coordinator, Phase};
use zhit_core::broadcast::member::{BroadcastVerdict, Recipient};
use zhit_core::protocol::Moment;
use zhit_core::protocol::ids::BroadcastId;
use zhit_core::text::human::span;

use crate::term::{NameFolder, shell};

/// How often to look for waiting workers. A shorter wait is not worth a note.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Reports each broadcast that is blocking this one, once.
#[derive(Default)]
pub(super) struct Blockers {
    named: BTreeSet<BroadcastId>,
    looked_at: Moment,
}

impl Blockers {
    /// Appends a line for each blocking broadcast that has not been reported yet.
    pub(super) fn report(&mut self, now: Moment, all: &Coordinator, folder: &NameFolder, text: &mut String) {
        if now < self.looked_at.max(all.began_at()) + LOOK_EVERY && all.phase() != Phase::Closed {
            return;
        }
        self.looked_at = now;
        let mut waiting: BTreeMap<BroadcastId, Vec<String>> = BTreeMap::new();
        for recipient in all.recipients() {
            if let Some(id) = recipient.behind.filter(|id| !self.named.contains(id)) {
                waiting.entry(id).or_default().push(recipient.name());
            }
        }
        for (id, names) in waiting {
            self.named.insert(id);
            text.extend([
                "waiting behind another broadcast on ",
                &folder.fold(&names),
                "; to cancel that one: ",
                &cancel_line(id),
                "\n",
            ]);
        }
    }
}

/// Names the workers that were asked and have no verdict yet.
pub(super) fn awaited(all: &Coordinator, folder: &NameFolder) -> String {
    let awaited = all
        .recipients()
        .iter()
        .filter(|recipient| recipient.was_asked() && recipient.verdict.is_none());
    let names: Vec<String> = awaited.map(Recipient::name).collect();
    if !names.is_empty() {
        format!("waiting for {}", folder.fold(&names))
    } else if all.batch_wait().is_some() {
        "waiting for --batch-wait".to_owned()
    } else {
        "waiting for the hosts to list their workers".to_owned()
    }
}

/// The text of the progress bar while the broadcast is waiting for nothing but `--batch-wait`.
pub(super) fn countdown(now: Moment, all: &Coordinator) -> Option<String> {
    let (next, at) = all.batch_wait()?;
    let counts = all.counts();
    Some(format!(
        "{} of {}  waiting {} before {} (--batch-wait)",
        counts.settled(),
        counts.expected,
        span(at.since(now)),
        next.name()
    ))
}

/// The lines for stderr about workers that were asked but never finished: after a timeout or a signal, or because they
/// hang.
pub(super) fn still_running(all: &Coordinator, folder: &NameFolder) -> Option<String> {
    let running = all.recipients().iter().filter(|recipient| recipient.may_still_run());
    let names: Vec<String> = running.map(Recipient::name).collect();
    let line = cancel_line(all.config().id);
    (!names.is_empty()).then(|| {
        format!(
            "the command may still run on {}; to cancel it:\n  {line}\n",
            folder.fold(&names)
        )
    })
}

/// The line for stderr that lists everyone who was never asked. It appears only if a verdict leaves that open, as
/// *outstanding* and *unreachable* do for a listed worker.
pub(super) fn never_asked(all: &Coordinator, folder: &NameFolder) -> Option<String> {
    let unasked = all.recipients().iter().filter(|one| !one.may_have_request());
    let is_unclear = |recipient: &Recipient| {
        !recipient.is_whole_host() && matches!(recipient.verdict, None | Some(BroadcastVerdict::Unreachable(_)))
    };
    (all.config().mode.sends_request() && unasked.clone().any(is_unclear)).then(|| {
        let names: Vec<String> = unasked.map(Recipient::name).collect();
        format!("never asked: {}\n", folder.fold(&names))
    })
}

/// The line for stderr if the deadline has ended a rolling broadcast that spent time on silent hosts.
pub(super) fn time_lost(all: &Coordinator, folder: &NameFolder) -> Option<String> {
    all.config().batch?;
    let mut hosts_by_wait: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (host, waited) in all.time_lost_to_hosts() {
        hosts_by_wait.entry(span(waited)).or_default().push(host.to_owned());
    }
    let describe = |(waited, hosts): (&String, &Vec<String>)| format!("{waited} for {}", folder.fold(hosts));
    let waits: Vec<String> = hosts_by_wait.iter().map(describe).collect();
    (!waits.is_empty()).then(|| {
        format!(
            "waited {}, which did not answer; leave room for --patience in --timeout\n",
            waits.join(" and ")
        )
    })
}

/// The line for stderr if commands finished, but their streamed output was not read in time.
pub(super) fn unread_output(all: &Coordinator, folder: &NameFolder) -> Option<String> {
    let cut_off = all.recipients().iter().filter(|recipient| recipient.has_unread_output);
    let names: Vec<String> = cut_off.map(Recipient::name).collect();
    (!names.is_empty()).then(|| {
        format!(
            "the command ended on {}, but its output may be incomplete\n",
            folder.fold(&names)
        )
    })
}

fn cancel_line(id: BroadcastId) -> String {
    format!("{} broadcast --cancel {id}", shell::zhit())
}
