//! Keeps a reload without `--all` from waiting for whatever follows a trial's first Hit. Pure.

use std::collections::BTreeSet;

use zhit_core::protocol::message::{Outcome, Reloaded};

/// The workers of one host that have reported a trial during this reload.
#[derive(Default)]
pub(super) struct StartedTrials(BTreeSet<String>);

impl StartedTrials {
    /// Under load, a trial can pass between two answers. The worker is then pending again while it replaces its other
    /// processes one by one, which may take longer than `--wait` and must not fail the command.
    pub(super) fn keep_on_trial(&mut self, processes: &mut [Reloaded]) {
        for process in processes {
            match process.outcome {
                Outcome::OnTrial => _ = self.0.insert(process.process.clone()),
                Outcome::Pending if self.0.contains(&process.process) => process.outcome = Outcome::OnTrial,
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Outcome::{Done, OnTrial, Pending, Refused};
    use super::{Reloaded, StartedTrials};

    #[test]
    fn only_a_final_outcome_replaces_a_trial() {
        let mut trials = StartedTrials::default();
        for (worker, reported, shown) in [
            ("w1", Pending, Pending),
            ("w1", OnTrial, OnTrial),
            ("w2", Pending, Pending),
            ("w1", Pending, OnTrial),
            ("w1", Refused, Refused),
            ("w1", Done, Done),
        ] {
            let mut processes = [Reloaded {
                process: worker.to_owned(),
                outcome: reported,
                ..Reloaded::default()
            }];
            trials.keep_on_trial(&mut processes);
            assert_eq!(processes[0].outcome, shown);
        }
    }
}
