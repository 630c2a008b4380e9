//! Runs each test in a process of its own, so that tests share no descriptors, children or signals.
//!
//! A test program sets `harness = false`, imports this crate with `#[macro_use]` to replace the built-in `#[test]`, and
//! calls [`main`]. It accepts the usual arguments, and re-executes itself with `--in-this-process NAME` for each test.

mod cargo;
mod evidence;
mod excuses;
mod once;
mod process;
mod room;
mod test;
mod tier;

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::{PoisonError, RwLock};
use std::{env, thread};

pub use harness_macros::test;
#[doc(hidden)]
pub use inventory::submit;
use libtest_mimic::{Arguments, Trial};

pub use self::cargo::profile_directory;
pub use self::once::build_once;
pub use self::process::processes_with;
pub use self::room::{log_for_timeout, note_progress, run_after_timeout, without_time_limit};
pub use self::test::Test;
use self::tier::{RELEASE, Tier, WIDE};

/// Runs one test directly, for example in a debugger.
const IN_THIS_PROCESS: &str = "--in-this-process";

/// Most `#[test]` functions spend their time waiting for other processes, so several can share a core.
const TESTS_PER_CORE: usize = 4;

/// The command-line options that take a value.
const OPTIONS_WITH_VALUE: [&str; 6] = ["--color", "--format", "--logfile", "--skip", "--test-threads", "-Z"];

/// A function with `#[test]`.
#[doc(hidden)]
pub struct Declared(pub fn() -> Test);

inventory::collect!(Declared);

/// Runs the functions with `#[test]`.
pub fn main() -> ExitCode {
    let mut tests: Vec<Test> = inventory::iter::<Declared>().map(|declared| declared.0()).collect();
    tests.sort_by_cached_key(Test::name);
    run(tests, TESTS_PER_CORE)
}

/// Runs the tests in the given order, except that those marked `alone` come last. Without a filter, only the default
/// tier runs.
pub fn run(mut tests: Vec<Test>, tests_per_core: usize) -> ExitCode {
    let words: Vec<String> = env::args().collect();
    if let [_, option, name] = &words[..]
        && option == IN_THIS_PROCESS
    {
        return run_here(tests, name);
    }
    let (mut arguments, filters) = parse(words);
    arguments
        .test_threads
        .get_or_insert_with(|| tests_at_a_time(tests_per_core));
    let matches = |name: &str, filter: &String| {
        if arguments.exact {
            name == filter
        } else {
            name.contains(filter)
        }
    };
    tests.retain(|test| filters.is_empty() || filters.iter().any(|filter| matches(&test.name(), filter)));
    let runs_only_default = filters.is_empty() && !arguments.list;
    let (omitted, mut tests): (Vec<Test>, Vec<Test>) = tests
        .into_iter()
        .partition(|test| runs_only_default && test.tier != Tier::Default);
    tests.sort_by_key(|test| test.is_alone);
    let trials = tests.iter().map(|test| trial(test, !arguments.nocapture));
    let conclusion = libtest_mimic::run(&arguments, trials.collect());
    for prefix in [WIDE, RELEASE] {
        describe_tier(prefix, &omitted);
    }
    conclusion.exit_code()
}

fn tests_at_a_time(per_core: usize) -> usize {
    let chosen = env::var("RUST_TEST_THREADS").ok().and_then(|text| text.parse().ok());
    chosen.unwrap_or_else(|| per_core * thread::available_parallelism().map_or(1, usize::from))
}

/// Prints how to run the omitted tests of one tier, and what they add.
fn describe_tier(prefix: &str, omitted: &[Test]) {
    let mut counts = BTreeMap::<&str, usize>::new();
    for test in omitted.iter().filter(|test| test.tier.prefix() == prefix) {
        *counts.entry(test.tier.group()).or_default() += 1;
    }
    if counts.is_empty() {
        return;
    }
    println!("`cargo test {prefix}` adds these tests:");
    for (group, count) in counts {
        println!("{count:>6}  {group}");
    }
    println!();
}

fn run_here(tests: Vec<Test>, name: &str) -> ExitCode {
    let Some(test) = tests.into_iter().find(|test| test.name() == name) else {
        eprintln!("there is no test {name}; --list prints all names");
        return ExitCode::FAILURE;
    };
    if let Err(why) = (test.run)() {
        room::ignore(&why);
    }
    ExitCode::SUCCESS
}

/// Splits the command line into options and filters, because `libtest_mimic` accepts only one filter.
fn parse(words: Vec<String>) -> (Arguments, Vec<String>) {
    let (mut options, mut filters) = (Vec::<String>::new(), Vec::new());
    for word in words {
        let is_value = options
            .last()
            .is_none_or(|last| OPTIONS_WITH_VALUE.contains(&last.as_str()));
        if is_value || word.starts_with('-') {
            options.push(word);
        } else {
            filters.push(word);
        }
    }
    (Arguments::from_iter(options), filters)
}

fn trial(test: &Test, captures: bool) -> Trial {
    static CORES: RwLock<()> = RwLock::new(());
    let (name, is_alone) = (test.name(), test.is_alone);
    Trial::ignorable_test(name.clone(), move || {
        let _all = is_alone.then(|| CORES.write().unwrap_or_else(PoisonError::into_inner));
        let _some = (!is_alone).then(|| CORES.read().unwrap_or_else(PoisonError::into_inner));
        process::run(&name, is_alone, captures)
    })
}
