//! The user of the broadcast, who may stream it, read slowly, limit its time, or cancel it.

use std::collections::BTreeMap;

use support::rng::Rng;
use zhit_core::broadcast::Mode;
use zhit_core::broadcast::coordinator::{Action, Config, Coordinator};
use zhit_core::broadcast::member::BroadcastVerdict;
use zhit_core::protocol::Moment;
use zhit_core::protocol::message::Channel;

use super::host::Host;

pub(crate) struct User {
    rng: Rng,
    ctrl_c_at: Option<Moment>,
    /// When another user runs `--cancel`.
    pub(crate) cancel_at: Option<Moment>,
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
        Self {
            ctrl_c_at: (config.mode == Mode::Stream && rng.chance(25.0)).then(|| now + rng.millis(0..3000)),
            cancel_at: rng.chance(10.0).then(|| now + rng.millis(0..3000)),
            is_behind: false,
            read: BTreeMap::new(),
            rng,
        }
    }

    pub(crate) fn turn(&mut self, now: Moment, coordinator: &mut Coordinator, out: &mut Vec<Action>) {
        if self.ctrl_c_at.take_if(|at| *at <= now).is_some() {
            coordinator.cancel(now, out);
        }
        self.is_behind ^= self.rng.chance(if self.is_behind { 2.0 } else { 0.5 });
        coordinator.pause_output(now, self.is_behind, out);
    }

    pub(crate) fn read(&mut self, place: usize, channel: Channel, lines: &[u8]) {
        let read = &mut self.read.entry(place).or_default()[usize::from(channel == Channel::Stderr)];
        assert!(read.last().is_none_or(|last| *last == b'\n'), "B8: a line was split");
        read.extend(lines);
    }

    /// Compares what the user saw with what the workers did.
    pub(crate) fn check(&self, coordinator: &Coordinator, hosts: &[Host]) {
        let config = coordinator.config();
        let pairs = coordinator.members().iter().enumerate().filter_map(|(place, member)| {
            let worker = hosts[member.host_index]
                .all_workers()
                .find(|worker| worker.member == member.id)?;
            Some((place, member, worker))
        });
        let is_too_few = pairs.clone().count() < config.expect.unwrap_or(0) as usize;
        for (place, member, worker) in pairs {
            let mut read = self.read.get(&place).cloned().unwrap_or_default();
            read[0].extend(&member.reply);
            let name = member.name();
            assert!(!is_too_few || worker.runs == 0, "{name} ran despite --expect");
            assert!(!worker.is_running() || member.may_still_run(), "{name} runs unreported");
            if worker.stdout.has_overflowed {
                let is_complete = read[0] == worker.written[0];
                match &member.verdict {
                    Some(BroadcastVerdict::Failed(_, note)) if note.contains("dropped") => {}
                    Some(BroadcastVerdict::Ok | BroadcastVerdict::Failed(..)) => {
                        assert!(is_complete, "B9: {name} hides a gap");
                    }
                    _ => {}
                }
                continue;
            }
            let channels = if config.mode == Mode::Stream { 2 } else { 1 };
            for (read, written) in read.iter().zip(&worker.written).take(channels) {
                assert!(written.starts_with(read), "B8: {name} wrote something else");
                let has_answered = matches!(
                    member.verdict,
                    Some(BroadcastVerdict::Ok | BroadcastVerdict::Failed(..))
                );
                assert!(
                    !has_answered || read == written,
                    "B8: the output of {name} is incomplete"
                );
            }
        }
    }
}
