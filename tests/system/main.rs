//! Tests that need more than a compiler: other programs, root, or the git history. If something is missing, the test is
//! ignored and the runner prints what it needs. Most results depend on the versions of other programs, so these tests
//! are in the wide tier unless they declare another one.

mod accidents;
mod completions;
mod conformance;
mod containers;
mod debuggers;
mod directory;
mod documents;
mod end_to_end;
mod environment;
mod examples;
mod healing;
mod interactive;
mod joining;
mod kernels;
mod namespaces;
mod needs;
mod packaging;
mod pickle_key;
mod postgres;
mod prometheus;
mod python;
mod release;
mod remote;
mod shortages;
mod stacks;
mod tiers;
mod tls;
mod unreachable;
mod upgrade;
mod users;

use std::any::type_name;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use harness::Test;

/// These tests run compilers and interpreters, so two of them keep a core busy. More would only slow each other down.
const TESTS_PER_CORE: usize = 2;

fn main() -> ExitCode {
    let mut upgrades = upgrade::trials();
    let trials = [
        // Start the longest tests first. This one compiles the previous release.
        vec![upgrades.remove(0)],
        python::trials(),
        remote::trials(),
        healing::trials(),
        conformance::trials(),
        end_to_end::trials(),
        examples::trials(),
        accidents::trials(),
        completions::trials(),
        containers::trials(),
        debuggers::trials(),
        directory::trials(),
        documents::trials(),
        interactive::trials(),
        joining::trials(),
        kernels::trials(),
        namespaces::trials(),
        packaging::trials(),
        pickle_key::trials(),
        postgres::trials(),
        prometheus::trials(),
        shortages::trials(),
        stacks::trials(),
        tiers::trials(),
        tls::trials(),
        unreachable::trials(),
        upgrades,
        users::trials(),
    ];
    harness::run(trials.into_iter().flatten().collect(), TESTS_PER_CORE)
}

/// Creates a test that is named after its function. For `needs`, see [`needs::check`].
fn test<F: FnOnce() + Send + 'static>(needs: &[&'static str], run: F) -> Test {
    named(path_of::<F>(), needs, run)
}

fn named(name: impl Into<String>, needs: &[&'static str], run: impl FnOnce() + Send + 'static) -> Test {
    let needs = needs.to_vec();
    prepared(name, move || needs.into_iter().try_for_each(needs::check), |()| run())
}

/// Creates a test that passes the result of `prepare` to `run`. If `prepare` fails, the test is ignored with that
/// reason.
fn prepared<T>(
    name: impl Into<String>,
    prepare: impl FnOnce() -> Result<T, String> + Send + 'static,
    run: impl FnOnce(T) + Send + 'static,
) -> Test {
    ignorable(&name.into(), move || prepare().map(run))
}

/// Creates a test that is ignored if `run` returns a reason. Every system test is created here, and starts out in the
/// wide tier.
fn ignorable(name: &str, run: impl FnOnce() -> Result<(), String> + 'static) -> Test {
    Test::new(name, run).wide(name.split_once("::").map_or(name, |(module, _)| module))
}

/// The path of a function, without the name of this program.
fn path_of<F>() -> &'static str {
    let path = type_name::<F>();
    path.split_once("::").map_or(path, |(_, rest)| rest)
}

/// The paths in a directory, sorted.
fn entries(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).expect("cannot list a directory");
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.expect("an entry").path()).collect();
    paths.sort();
    paths
}

/// Turns text into a test name: `The first, and the second` becomes `the_first_and_the_second`.
fn name_of(text: &str) -> String {
    let words: Vec<&str> = text
        .split(|letter: char| !letter.is_alphanumeric())
        .filter(|word| !word.is_empty())
        .collect();
    words.join("_").to_lowercase()
}
