//! A randomised stress test. Callers send requests, cancel them, miss deadlines, continue sessions and disconnect at
//! any byte, over Unix sockets, TCP and TLS. Meanwhile servers, workers, listeners and brokers are killed or stopped at
//! random, and servers exceed their memory limit.
//!
//! Every caller must be told the truth: no request runs twice or in part, and none runs if its caller was told that it
//! did not.

mod caller;
mod cheats;
mod crowd;
mod faults;
mod kinds;
mod operator;
mod plan;
mod processes;
mod request;
mod together;
mod verdict;
mod wire;

use std::sync::LazyLock;
use std::time::Duration;

use rustix::process::Signal;
use support::host::{NEVER, while_changing};
use zhit::os::clock;

use crowd::Crowd;
use faults::Faults;
use processes::{Processes, SLOTS, Server};

/// After its planned faults, the storm continues until every kind of caller and fault has occurred. It gives up after
/// this many extra callers.
const OVERTIME_CALLERS: u64 = 10_000;

/// The minimum duration of a run without faults.
const CALM: Duration = Duration::from_secs(2);

/// The time between reloads. It must exceed one second, because a new version waits that long for its first caller.
const RELOAD_EVERY: Duration = Duration::from_millis(1500);

const ON_DEMAND: [&str; 6] = ["--processes", "8", "--min-processes", "0", "--shrink-after", "50ms"];

/// Determines the callers' plans and the order of the faults, but not how they interleave.
static SEED: LazyLock<u64> = LazyLock::new(|| {
    let seed =
        std::env::var("ZHIT_STORM_SEED").map_or(0, |seed| seed.parse().expect("ZHIT_STORM_SEED is not a number"));
    eprintln!("ZHIT_STORM_SEED={seed}");
    seed
});

/// Returns the number of concurrent callers and the number of faults to inject.
fn scale() -> (u64, u64) {
    if std::env::var_os("ZHIT_STORM").is_some_and(|scale| scale == "full") {
        (50, 1000)
    } else {
        (12, 50)
    }
}

#[test(alone, wide("long storms"))]
fn callers_learn_the_truth_when_processes_are_killed_or_stopped() {
    storm(SLOTS, &["--max-hits", "60"]);
}

#[test(alone, wide("long storms"))]
fn callers_learn_the_truth_when_each_slot_is_a_process() {
    storm(8, &["--processes", "8", "--max-hits", "15"]);
}

#[test(alone, wide("long storms"))]
fn callers_learn_the_truth_when_servers_sleep_and_wake() {
    storm(8, &ON_DEMAND);
}

#[test(alone, wide("a sandbox"))]
fn callers_learn_the_truth_in_a_sandbox() {
    storm(SLOTS, &["--sandbox", "--max-hits", "60"]);
}

fn storm(slots: u32, flags: &[&str]) {
    let (clients, planned_faults) = scale();
    let mut servers = Server::all();
    // Add a second worker for the C server, so that callers can move between workers.
    servers.push(servers[0].clone());
    let limits = ["--grace", "1s", "--kill-memory", "96MiB"];
    let (mut all, addresses) = Processes::start(&servers, slots, &[&limits, flags].concat(), "honest");
    let crowd = Crowd {
        addresses: &addresses,
        room: &all.room(),
        languages: &servers.iter().map(|server| server.language).collect::<Vec<_>>(),
        deadline: Some(Duration::from_secs(1)),
        ttl: "2s",
    };
    let records = crowd.run(clients, |progress| {
        let mut faults = Faults::new(&all);
        while faults.count < planned_faults && !progress.is_over() {
            faults.cause_next(&mut all);
        }
        let callers_max = progress.kinds().callers + OVERTIME_CALLERS;
        let is_complete = |faults: &Faults| faults.missing.is_empty() && progress.kinds().missing().is_empty();
        while !is_complete(&faults) && !progress.is_over() && progress.kinds().callers < callers_max {
            faults.cause_next(&mut all);
        }
        let missing = &faults.missing;
        assert!(
            missing.is_empty() || progress.is_over(),
            "these faults never happened: {missing:?}"
        );
    });
    let records = records.unwrap();
    let ends = records.iter().filter_map(|record| record.requests.last());
    let killed = ends.filter(|(_, end)| matches!(end, caller::End::Over(over) if over.text.contains("--kill-memory")));
    eprintln!(
        "{} of {} pages were lost to --kill-memory",
        killed.count(),
        records.len()
    );
    let notes = all.stop();
    verdict::check_truth(&records, &notes).unwrap();
    let may_lend = !flags.contains(&"--sandbox");
    assert_eq!(
        notes.contains(" lent "),
        may_lend,
        "whether a worker has lent a connection"
    );
}

/// A storm with faults accepts any loss that is reported truthfully, so it takes a calm run to notice if zhit loses
/// Hits needlessly.
#[test(alone, wide("long storms"))]
fn callers_keep_their_hits_when_no_process_fails() {
    calm(SLOTS, &[], None);
}

#[test(alone, wide("long storms"))]
fn callers_keep_their_hits_when_servers_sleep_wake_and_reload() {
    // Disable `--kill-after`. On a busy machine a server could take too long to end a call after its deadline, and lose
    // its Hit.
    let flags = [&ON_DEMAND[..], &["--kill-after", NEVER]].concat();
    calm(8, &flags, Some(RELOAD_EVERY));
}

fn calm(slots: u32, flags: &[&str], reload_every: Option<Duration>) {
    let servers = Server::all();
    let (mut all, addresses) = Processes::start(&servers, slots, &[&["--grace", NEVER], flags].concat(), "honest");
    let crowd = Crowd {
        addresses: &addresses,
        room: &all.room(),
        languages: &servers.iter().map(|server| server.language).collect::<Vec<_>>(),
        deadline: None,
        ttl: NEVER,
    };
    let until = clock::now() + CALM + reload_every.unwrap_or_default() * 2;
    let mut reloaded_at = clock::now();
    let records = crowd.run(scale().0, |progress| {
        let callers = || progress.kinds().callers.min(OVERTIME_CALLERS);
        while_changing("each kind of page", callers, || {
            if reload_every.is_some_and(|pause| clock::now() >= reloaded_at + pause) {
                reloaded_at = clock::now();
                all.workers
                    .iter_mut()
                    .for_each(|worker| worker.process.signal(Signal::HUP));
            }
            (progress.is_over() || (clock::now() >= until && progress.kinds().missing().is_empty())).then_some(())
        });
    });
    let records = records.unwrap();
    verdict::check_losses(&records, false).unwrap();
    let notes = all.stop();
    verdict::check_truth(&records, &notes).unwrap();
    assert!(notes.contains(" lent "), "no worker has lent a connection");
}
