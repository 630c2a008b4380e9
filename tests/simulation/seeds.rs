//! Runs a simulator with many seeds. If a seed fails, replays it and prints its events.
//!
//! `ZHIT_SIM_SEEDS=100000 cargo test --test simulation NAME` runs more seeds, and `ZHIT_SIM_FIRST_SEED=500` skips those
//! below 500. `ZHIT_SIM_SEED=7` runs one seed and prints its events.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, Once};

use zhit_core::protocol::mutation::{Bug, plant};

/// With a bug planted, one of this many seeds must fail. If the usual plans rarely reach its code, add a plan
/// that does.
const MUTATION_SEEDS: u64 = 1000;

/// A promise that was broken during a seed's run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BrokenPromise {
    /// The promise, in words.
    pub(crate) invariant: &'static str,
    /// The processes and values that broke it.
    pub(crate) detail: String,
}

/// The result of a check.
pub(crate) type Verdict = Result<(), BrokenPromise>;

/// Returns an error if a promise does not hold.
pub(crate) fn require(holds: bool, invariant: &'static str, detail: impl FnOnce() -> String) -> Verdict {
    if holds {
        return Ok(());
    }
    let detail = detail();
    Err(BrokenPromise { invariant, detail })
}

/// How many times each kind of event occurred. The test prints this, to expose a simulator that exercises nothing.
pub(crate) type Tally = BTreeMap<String, u64>;

/// Summarises a run that kept all promises.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Summary {
    pub(crate) tally: Tally,
    /// A hash of all events, in order.
    pub(crate) hash: u64,
}

#[derive(Clone, Copy)]
pub(crate) struct Simulator {
    /// Runs a seed to its end. If the second argument is true, prints all events.
    pub(crate) run: fn(u64, bool) -> Result<Summary, BrokenPromise>,
}

thread_local! {
    /// The panic message of the seed that is running on this thread. `None` if no seed is running, and `Some(None)`
    /// until it panics.
    #[expect(clippy::option_option, reason = "three states, each needed")]
    static PANIC_MESSAGE: RefCell<Option<Option<String>>> = const { RefCell::new(None) };
}

/// Stores the seeds' panic messages instead of printing them. `replay` prints the message of the seed that failed.
fn store_panic_messages() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let default_hook = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            let kept =
                PANIC_MESSAGE.with_borrow_mut(|panic| panic.as_mut().map(|message| *message = Some(info.to_string())));
            if kept.is_none() {
                default_hook(info);
            }
        }));
    });
}

fn number_from(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    let number = text.parse();
    Some(number.unwrap_or_else(|_| panic!("cannot read {variable}: {text:?} is not a number")))
}

impl Simulator {
    fn run(self, seed: u64, is_traced: bool) -> Result<Summary, BrokenPromise> {
        harness::note_progress();
        store_panic_messages();
        PANIC_MESSAGE.set(Some(None));
        let result = catch_unwind(AssertUnwindSafe(|| (self.run)(seed, is_traced)));
        let panic_message = PANIC_MESSAGE.take().flatten();
        result.unwrap_or_else(|_| {
            Err(BrokenPromise {
                invariant: "no panic",
                detail: panic_message.unwrap_or_default(),
            })
        })
    }

    /// Runs a seed again, prints its events, and panics if it fails again.
    fn replay(self, seed: u64) {
        match self.run(seed, true) {
            Ok(summary) => println!("{summary:#?}"),
            Err(BrokenPromise { invariant, detail }) => {
                panic!("seed {seed} breaks \"{invariant}\": {detail}\nto run only this seed, set ZHIT_SIM_SEED={seed}")
            }
        }
    }

    /// Runs `usual` seeds, unless `ZHIT_SIM_SEEDS` or `ZHIT_SIM_SEED` overrides that.
    pub(crate) fn run_seeds(self, usual: u64) {
        if let Some(seed) = number_from("ZHIT_SIM_SEED") {
            return self.replay(seed);
        }
        let seeds = number_from("ZHIT_SIM_SEEDS").unwrap_or(usual);
        let first = number_from("ZHIT_SIM_FIRST_SEED").unwrap_or(0);
        let (next, failed) = (AtomicU64::new(first), AtomicU64::new(u64::MAX));
        let all = Mutex::new(Tally::new());
        // A sum does not depend on which thread ran which seed. A refactoring must not change it.
        let hashes = AtomicU64::new(0);
        let work = || {
            while failed.load(Ordering::Relaxed) == u64::MAX {
                let seed = next.fetch_add(1, Ordering::Relaxed);
                if seed >= seeds {
                    break;
                }
                match self.run(seed, false) {
                    Err(_) => drop(failed.fetch_min(seed, Ordering::Relaxed)),
                    Ok(summary) => {
                        hashes.fetch_add(summary.hash, Ordering::Relaxed);
                        let mut all = all.lock().expect("another thread has panicked");
                        let tally = summary.tally.into_iter();
                        tally.for_each(|(what, times)| *all.entry(what).or_default() += times);
                    }
                }
            }
        };
        std::thread::scope(|scope| (0..2).for_each(|_| drop(scope.spawn(work))));
        let failed = failed.into_inner();
        if failed != u64::MAX {
            self.replay(failed);
            panic!("seed {failed} failed, but not when it was repeated: the simulator is not deterministic");
        }
        println!(
            "seeds {first}..{seeds}, with the hash {:016x}: {:#?}",
            hashes.into_inner(),
            all.into_inner().expect("another thread has panicked")
        );
    }

    /// Checks that a seed gives the same events each time.
    pub(crate) fn check_determinism(self, seeds: u64) {
        for seed in 0..seeds {
            assert_eq!(self.run(seed, false), self.run(seed, false), "seed {seed}");
        }
    }

    /// Checks that at least one seed fails if this bug is planted.
    pub(crate) fn check_that_seeds_notice(self, bug: Bug) {
        plant(Some(bug));
        let found = (0..MUTATION_SEEDS).find_map(|seed| self.run(seed, false).err().map(|broken| (seed, broken)));
        plant(None);
        let Some((seed, broken)) = found else {
            panic!("no seed notices the bug {bug:?}: all of {MUTATION_SEEDS} pass; add a plan that exposes it")
        };
        let detail: String = broken.detail.chars().take(300).collect();
        println!("{bug:?}: found by seed {seed}: {}: {detail}", broken.invariant);
    }
}
