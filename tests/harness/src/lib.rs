//! Runs each test in a process of its own, so that tests share no descriptors, children or signals.
//!
//! A test program has `harness = false`, imports this crate with `#[macro_use]`, and calls [`main`]. Its `#[test]` is then the attribute
//! of this crate. The program takes the usual arguments, and starts itself once for each test, with `--in-this-process NAME`.

mod once;
mod process;
mod room;

use std::env;
use std::process::ExitCode;
use std::sync::{PoisonError, RwLock};

pub use harness_macros::test;
#[doc(hidden)]
pub use inventory::submit;
use libtest_mimic::{Arguments, Trial};

pub use self::once::build_once;
pub use self::process::processes_with;
pub use self::room::{log_for_timeout, run_after_timeout, without_time_limit};

/// Runs one test directly, for example in a debugger.
const IN_THIS_PROCESS: &str = "--in-this-process";

/// The names of tests that run alone begin with this. `.config/nextest.toml` knows it, too.
const ALONE: &str = "alone::";

/// The options of test programs that have a value.
const OPTIONS_WITH_VALUE: [&str; 6] = ["--color", "--format", "--logfile", "--skip", "--test-threads", "-Z"];

/// A function with `#[test]`.
#[doc(hidden)]
pub struct Declared {
    pub path: &'static str,
    pub run: fn(),
    pub is_alone: bool,
}

inventory::collect!(Declared);

/// A test.
pub struct Test {
    name: String,
    run: Box<dyn FnOnce() -> Result<(), String>>,
}

impl Test {
    /// A test that fails if `run` panics. If `run` returns an error, the test counts as ignored for this reason.
    pub fn new(name: impl Into<String>, run: impl FnOnce() -> Result<(), String> + 'static) -> Self {
        let (name, run) = (name.into(), Box::new(run));
        Self { name, run }
    }

    /// Lets no other test run at the same time, because this one loads all cores or needs one.
    #[must_use]
    pub fn alone(mut self) -> Self {
        self.name.insert_str(0, ALONE);
        self
    }
}

/// Runs the functions with `#[test]`.
pub fn main() -> ExitCode {
    let mut declared: Vec<&Declared> = inventory::iter::<Declared>.into_iter().collect();
    declared.sort_by_key(|test| test.path);
    let test = |declared: &'static Declared| {
        let (_program, name) = declared.path.split_once("::").unwrap_or_default();
        let test = Test::new(name, || {
            (declared.run)();
            Ok(())
        });
        if declared.is_alone { test.alone() } else { test }
    };
    run(declared.into_iter().map(test).collect())
}

/// Runs these tests in their order. Tests that run alone come last.
pub fn run(mut tests: Vec<Test>) -> ExitCode {
    let words: Vec<String> = env::args().collect();
    if let [_, option, name] = &words[..]
        && option == IN_THIS_PROCESS
    {
        return run_here(tests, name);
    }
    let (mut arguments, filters) = parse(words);
    let threads = || env::var("RUST_TEST_THREADS").ok()?.parse().ok();
    arguments.test_threads = arguments.test_threads.or_else(threads);
    let matches = |name: &str, filter: &String| {
        if arguments.exact {
            name == filter
        } else {
            name.contains(filter)
        }
    };
    tests.retain(|test| filters.is_empty() || filters.iter().any(|filter| matches(&test.name, filter)));
    tests.sort_by_key(|test| test.name.starts_with(ALONE));
    let trials = tests.into_iter().map(|test| trial(test.name, !arguments.nocapture));
    libtest_mimic::run(&arguments, trials.collect()).exit_code()
}

fn run_here(tests: Vec<Test>, name: &str) -> ExitCode {
    let Some(test) = tests.into_iter().find(|test| test.name == name) else {
        eprintln!("there is no test {name}; --list prints all names");
        return ExitCode::FAILURE;
    };
    if let Err(why) = (test.run)() {
        room::ignore(&why);
    }
    ExitCode::SUCCESS
}

/// The options, and the filters. `libtest_mimic` itself accepts only one filter.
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

fn trial(name: String, captures: bool) -> Trial {
    static CORES: RwLock<()> = RwLock::new(());
    Trial::ignorable_test(name.clone(), move || {
        let is_alone = name.starts_with(ALONE);
        let _all = is_alone.then(|| CORES.write().unwrap_or_else(PoisonError::into_inner));
        let _some = (!is_alone).then(|| CORES.read().unwrap_or_else(PoisonError::into_inner));
        process::run(&name, is_alone, captures)
    })
}
