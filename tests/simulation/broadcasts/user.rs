//! The user of the broadcast, who may stream it, read slowly, pace it, limit its time, or cancel it.

use std::collections::BTreeMap;

use support::rng::Rng;
use zhit_core::broadcast::Mode;
use zhit_core::broadcast::coordinator::{Action, Config, Coordinator, Phase};
use zhit_core::broadcast::member::{BroadcastVerdict, Recipient};
use zhit_core::protocol::message::Channel;
use zhit_core::protocol::{Message, Moment, Status};

use super::host::Host;
use super::worker::Worker;

pub(crate) struct User {
    rng: Rng,
    ctrl_c_at: Option<Moment>,
    /// Whether the user also presses Ctrl-C on reading that a worker hangs.
    cancels_after_hang: bool,
    /// When another user runs `--cancel`.
    pub(crate) cancel_at: Option<Moment>,
    pub(crate) has_pressed_ctrl_c: bool,
    is_behind: bool,
    /// The stdout and stderr of each worker, by its index in the roster.
    read: BTreeMap<usize, [Vec<u8>; 2]>,
}

impl User {
    /// Creates the user, and writes the user's choice of flags to `config`.
    pub(crate) fn new(now: Moment, seed: u64, config: &mut Config) -> Self {
        let mut rng = Rng::of([seed, 1, 2]);
        config.mode = rng.pick(&[(1, Mode::Reply), (1, Mode::Stream)]);
        config.timeout = rng.chance(15.0).then(|| rng.millis(100..3000));
        config.expect = rng.chance(5.0).then_some(4);
        let mut batch_rng = Rng::of([seed, 1, 3]);
        config.skips_unreachable = batch_rng.chance(40.0);
        if config.batch.is_some() && config.batch_wait.is_zero() && batch_rng.chance(50.0) {
            // A long wait outlasts the patience, during which the hosts must not appear lost.
            let most_ms = batch_rng.pick(&[(4, 400), (1, 3000)]);
            config.batch_wait = batch_rng.millis(1..most_ms);
        }
        Self {
            ctrl_c_at: (config.mode == Mode::Stream && rng.chance(25.0)).then(|| now + rng.millis(0..3000)),
            cancels_after_hang: config.mode == Mode::Stream && seed.is_multiple_of(2),
            cancel_at: rng.chance(10.0).then(|| now + rng.millis(0..3000)),
            has_pressed_ctrl_c: false,
            is_behind: false,
            read: BTreeMap::new(),
            rng,
        }
    }

    pub(crate) fn turn(&mut self, now: Moment, coordinator: &mut Coordinator, out: &mut Vec<Action>) {
        let is_due = self.ctrl_c_at.take_if(|at| *at <= now).is_some();
        let sees_hang = self.cancels_after_hang && coordinator.counts().hung > 0;
        if (is_due || sees_hang) && !coordinator.is_cancelling() {
            let was_asking = coordinator.phase() == Phase::Asking;
            self.has_pressed_ctrl_c = true;
            coordinator.cancel(now, out);
            if was_asking {
                check_cancellations(coordinator, out);
            }
        }
        self.is_behind ^= self.rng.chance(if self.is_behind { 2.0 } else { 0.5 });
        coordinator.pause_output(now, self.is_behind, out);
    }

    pub(crate) fn read(&mut self, index: usize, channel: Channel, lines: &[u8]) {
        let read = &mut self.read.entry(index).or_default()[usize::from(channel == Channel::Stderr)];
        assert!(read.last().is_none_or(|last| *last == b'\n'), "B8: a line was split");
        read.extend(lines);
    }

    /// Compares what the user saw with what the workers did.
    pub(crate) fn check(&self, coordinator: &Coordinator, hosts: &[Host]) {
        let config = coordinator.config();
        let pairs = coordinator
            .recipients()
            .iter()
            .enumerate()
            .filter_map(|(index, recipient)| {
                let worker = hosts[recipient.host_index]
                    .all_workers()
                    .find(|worker| worker.member == recipient.id)?;
                Some((index, recipient, worker))
            });
        let is_too_few = pairs.clone().count() < config.expect.unwrap_or(0) as usize;
        for (index, recipient, worker) in pairs {
            let mut read = self.read.get(&index).cloned().unwrap_or_default();
            read[0].extend(&recipient.reply);
            let name = recipient.name();
            assert!(!is_too_few || worker.runs == 0, "{name} ran despite --expect");
            assert!(
                !worker.is_running() || recipient.may_still_run(),
                "{name} runs unreported"
            );
            check_status(recipient, worker);
            let channels = if config.mode == Mode::Stream { 2 } else { 1 };
            let admits_loss =
                matches!(&recipient.verdict, Some(BroadcastVerdict::Failed(_, note)) if note.contains("unread output"));
            if admits_loss {
                let has_expired = worker.finished.as_ref().is_some_and(|finished| finished.has_expired);
                assert!(has_expired, "B2: {name} dropped its output too soon");
                let has_output = worker.written.iter().take(channels).any(|bytes| !bytes.is_empty());
                assert!(has_output, "B2: {name} fails for output that never existed");
            }
            if worker.stdout.has_overflowed {
                let is_complete = read[0] == worker.written[0];
                match &recipient.verdict {
                    Some(BroadcastVerdict::Failed(_, note)) if note.contains("dropped") => {}
                    Some(BroadcastVerdict::Ok | BroadcastVerdict::Failed(..)) => {
                        assert!(is_complete, "B9: {name} hides a gap");
                    }
                    _ => {}
                }
                continue;
            }
            for (read, written) in read.iter().zip(&worker.written).take(channels) {
                assert!(written.starts_with(read), "B8: {name} wrote something else");
                let has_answered = matches!(
                    recipient.verdict,
                    Some(BroadcastVerdict::Ok | BroadcastVerdict::Failed(..))
                );
                assert!(
                    !has_answered || admits_loss || read == written,
                    "B8: the output of {name} is incomplete"
                );
            }
        }
    }
}

/// Checks that a verdict tells how the command really ended, however late the issuer asked.
fn check_status(recipient: &Recipient, worker: &Worker) {
    let reported = match &recipient.verdict {
        Some(BroadcastVerdict::Ok) => Status::Ok,
        Some(BroadcastVerdict::Failed(_, note)) if note.contains("the command succeeded, but") => Status::Ok,
        Some(BroadcastVerdict::Failed(status, _)) => *status,
        _ => return,
    };
    if let Some(finished) = &worker.finished {
        assert_eq!(
            reported,
            finished.status,
            "B2: {} has a false verdict",
            recipient.name()
        );
    }
}

/// Checks that Ctrl-C sends a cancellation to each worker that hung before it reported the end of its command.
fn check_cancellations(coordinator: &Coordinator, actions: &[Action]) {
    for recipient in coordinator.recipients() {
        if matches!(recipient.verdict, Some(BroadcastVerdict::Hung(_))) && !recipient.has_unread_output {
            let is_told = actions.iter().any(|action| match action {
                Action::Send(_, Message::Cancel(cancel)) => cancel.members.contains(&recipient.id),
                _ => false,
            });
            assert!(
                is_told,
                "B7: the hung worker {} is not told to cancel",
                recipient.name()
            );
        }
    }
}
