//! Hashes what a fleet does and shows, so that a refactoring can prove that it has changed nothing.
//!
//! `ZHIT_SIM_SEEDS=5000 cargo test --test core-units fleet::tests::simulator -- --nocapture` prints one hash for each
//! simulator.

use std::fmt::{self, Debug, Write as _};

use super::*;

/// An FNV-1a hash, which is the same on every platform and with every compiler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Trace(u64);

impl fmt::Write for Trace {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for byte in text.as_bytes() {
            self.mix(u64::from(*byte));
        }
        Ok(())
    }
}

impl Trace {
    pub(super) const EMPTY: Self = Self(0xcbf2_9ce4_8422_2325);

    const fn mix(&mut self, number: u64) {
        self.0 = (self.0 ^ number).wrapping_mul(0x0100_0000_01b3);
    }

    fn mix_flags(&mut self, flags: &[bool]) {
        for flag in flags {
            self.mix(u64::from(*flag));
        }
    }

    fn note(&mut self, value: &dyn Debug) {
        write!(self, "{value:?}").unwrap();
    }

    /// Adds one call of the fleet: its time, its result, its actions, and the deadline that it leaves.
    pub(super) fn add_call(&mut self, now: Moment, result: &dyn Debug, actions: &[Action], fleet: &Fleet) {
        self.mix(now.as_micros());
        self.note(result);
        self.note(&actions);
        self.mix(fleet.next_deadline().map_or(u64::MAX, Moment::as_micros));
    }

    /// Adds what a worker can learn from the fleet without changing it.
    pub(super) fn add_state(&mut self, fleet: &Fleet) {
        self.note(&(fleet.version_status(), fleet.trouble(), fleet.refused_template()));
        self.note(&(fleet.current(), fleet.vacant(None), fleet.places(), fleet.unstarted()));
        self.note(&fleet.demand());
        self.mix_flags(&[
            fleet.may_serve(),
            fleet.is_empty(),
            fleet.is_blocked_by_trial(),
            fleet.is_settling(),
            fleet.is_failing(),
            fleet.is_renewed(),
            fleet.has_given_up(),
            fleet.has_worked(),
        ]);
        for server in fleet.summaries() {
            self.add_server(fleet, server);
        }
    }

    fn add_server(&mut self, fleet: &Fleet, server: Summary) {
        let (id, position) = (server.id, fleet.position(server.id));
        for number in [id, server.version, server.open.into(), server.begun.into()] {
            self.mix(number);
        }
        self.note(&(server.state, fleet.template_of(id), position.start_time()));
        self.write_str(&fleet.with_consequences(id, "")).unwrap();
        self.mix_flags(&[
            fleet.has_fallback(id),
            fleet.is_only_attempt(id),
            fleet.is_unresolved(id),
            fleet.proof_for(id) == Proof::default(),
            position.is_asleep(),
            position.is_settled(),
            position.is_trusted(),
            position.has_hung(),
            position.untried() == Some(id),
        ]);
    }
}

/// Runs the `usual` number of seeds, or `ZHIT_SIM_SEEDS`, and prints the hash of all their traces.
#[expect(clippy::disallowed_methods, reason = "only this test harness reads the environment")]
pub(super) fn run_seeds(name: &str, usual: u64, simulate: fn(u64) -> Trace) {
    let seeds = std::env::var("ZHIT_SIM_SEEDS").map_or(usual, |text| text.parse().expect("a number of seeds"));
    let mut all = Trace::EMPTY;
    for seed in 0..seeds {
        let Ok(trace) = std::panic::catch_unwind(|| simulate(seed)) else {
            panic!("seed {seed} fails");
        };
        all.note(&trace);
    }
    println!("{name}: {seeds} seeds, hash {:016x}", all.0);
}
