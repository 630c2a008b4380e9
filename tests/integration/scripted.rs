//! Runs randomly generated Hits against a program that misbehaves on command, under `--reuse`, `--reset`, `--init`,
//! `--interrupt` and related flags. The tests check that:
//!
//! - Every request either fails or gets the reply with its own number.
//! - No client sees output written between Hits, or the output of `--init` and `--reset`.
//! - A program is reused after a clean Hit, and never after an unclean one.
//! - If a client gives up while a reused program is starting, its request never runs and the program survives.
//! - With several slots, Hits go to the slot that already has a running program.
//! - No process is left behind.
//!
//! The seeds are fixed. To try others, set `ZHIT_SIM_SEED`.

mod program;
mod requests;
mod run;
mod settings;

use run::Run;
use settings::{Ends, Keep, Settings};

/// The number of Hits for each combination of flags.
const QUICK_HITS: usize = 16;
const WIDE_HITS: usize = 20;

fn first_seed() -> u64 {
    std::env::var("ZHIT_SIM_SEED").map_or(1, |seed| seed.parse().expect("a number in ZHIT_SIM_SEED"))
}

fn run_all(combinations: &[Settings], hits: usize) {
    for (seed, settings) in (first_seed()..).zip(combinations) {
        eprintln!("seed {seed}: {settings:?}");
        let mut run = Run::start(*settings, seed);
        for _ in 0..hits {
            run.hit();
        }
        run.finish();
    }
}

#[test(wide("CPU time"))]
fn a_program_with_a_mark_answers_only_its_own_requests() {
    let interrupted = Settings {
        keep: Keep::Reset,
        init: true,
        interrupt: true,
        ..Settings::default()
    };
    let replaced = Settings {
        keep: Keep::Reuse,
        interrupt: true,
        warm: true,
        max_hits: true,
        reload: true,
        short_grace: true,
        fail_on_stderr: true,
        ..Settings::default()
    };
    let several = Settings {
        keep: Keep::Reuse,
        several_slots: true,
        ..Settings::default()
    };
    run_all(&[interrupted, replaced, several], QUICK_HITS);
}

#[test]
fn a_program_without_a_mark_answers_only_its_own_requests() {
    let fixed = Settings {
        ends: Ends::Fixed,
        keep: Keep::Reuse,
        init: true,
        lingers: true,
        ..Settings::default()
    };
    let lines = Settings {
        ends: Ends::Lines,
        keep: Keep::Reset,
        warm: true,
        short_grace: true,
        ..Settings::default()
    };
    run_all(&[fixed, lines], QUICK_HITS);
}

#[test(wide("a sandbox"))]
fn every_pair_of_flags_keeps_replies_apart() {
    run_all(&Settings::pairwise(first_seed()), WIDE_HITS);
}
