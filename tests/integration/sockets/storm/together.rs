//! Runs the storm on three hosts with keys, combining preload, on-demand servers, a sandbox and both memory limits.
//! Meanwhile an operator drains and reloads the hosts.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use support::cluster::Cluster;
use support::host::NEVER;
use zhit_core::protocol::message::ServerState;

use super::caller::Record;
use super::crowd::{Crowd, Progress};
use super::faults::{Faults, Harm, Victim};
use super::operator::Operator;
use super::processes::{Processes, Server};
use super::wire::Addresses;
use super::{OVERTIME_CALLERS, scale, verdict};

const HOSTS: &[&str] = &["alpha", "beta", "gamma"];

/// Slots per worker. Two hosts together have enough slots for the clients, but one alone does not.
const SLOTS: u32 = 4;

#[rustfmt::skip]
const FLAGS: [&str; 12] = [
    "--preload",
    "--processes", "4", "--min-processes", "0", "--shrink-after", "50ms",
    "--sandbox",
    "--max-memory", "40MiB", "--kill-memory", "128MiB",
];

/// What a worker logs when it replaces a server that has leaked memory.
const REPLACED_FOR_MEMORY: &str = "has grown to";

#[test(alone, wide("long storms"))]
fn callers_learn_the_truth_on_three_hosts_with_all_features() {
    let (mut all, addresses) = start(&["--grace", "1s"]);
    let mut faults = Faults::new(&all);
    faults.add(&[(Victim::Template, Harm::Kill), (Victim::Template, Harm::Stop)]);
    faults.add(&[(Victim::Server, Harm::Leak); 3]);
    let records = run(&mut all, &addresses, faults, false);
    check_notes(all, &records);
}

/// No caller may lose its Hit to a leak, reload or drain. No template is killed here, because that could make a worker
/// refuse a reload.
#[test(alone, wide("long storms"))]
fn callers_keep_their_hits_on_three_hosts_with_all_features() {
    let (mut all, addresses) = start(&["--grace", NEVER, "--kill-after", NEVER]);
    let mut faults = Faults::default();
    faults.add(&[(Victim::Server, Harm::Leak); 9]);
    let records = run(&mut all, &addresses, faults, true);
    // Allow missed deadlines: leaking keeps a Python server busy, and some callers have a deadline of only 100 ms.
    verdict::check_losses(&records, true).unwrap();
    let is_replaced = (all.workers.iter()).any(|worker| worker.process.has_said(REPLACED_FOR_MEMORY));
    assert!(is_replaced, "no server was replaced for its memory");
    check_notes(all, &records);
}

fn start(times: &[&str]) -> (Processes, Addresses) {
    let flags = [times, &FLAGS].concat();
    let cluster = Cluster::with_keys(HOSTS).with_default_timing();
    // This guest is the one named in the TLS callers' certificate.
    let file = cluster.hosts[0].room().join("web.key");
    let key = cluster.hosts[0]
        .zhit(&["keygen", "--out"])
        .arg(file)
        .run()
        .code(0)
        .text();
    let layout = fs::read_to_string(&cluster.layout).expect("cannot read the layout");
    let guest = format!("access: {{web: {{key: {}, pools: [c, python]}}}}\n", key.trim_end());
    fs::write(&cluster.layout, layout + &guest).expect("cannot write the layout");
    let (all, addresses) = Processes::start_on(cluster, &Server::all(), SLOTS, &flags);
    // The first drain is rightly refused while the other hosts are still loading their templates.
    for host in &all.hosts {
        host.wait_for("the templates", |pong| {
            pong.workers.iter().all(|worker| worker.server == ServerState::Working)
        });
    }
    (all, addresses)
}

/// Runs the callers, the faults and the operator. If `is_calm`, no fault may cost a Hit and no command may fail.
fn run(all: &mut Processes, addresses: &Addresses, mut faults: Faults, is_calm: bool) -> Vec<Record> {
    let (clients, planned_faults) = scale();
    let crowd = Crowd {
        addresses,
        room: &all.room(),
        languages: &Server::all().iter().map(|server| server.language).collect::<Vec<_>>(),
        deadline: (!is_calm).then_some(Duration::from_secs(1)),
        // The ttl must be finite, because a drain waits for abandoned sessions to expire.
        ttl: if is_calm { "15s" } else { "2s" },
    };
    let mut operator = Operator::new(HOSTS, is_calm);
    let disturb = |progress: &Progress| {
        let callers_max = OVERTIME_CALLERS + planned_faults * 20;
        let is_complete = |faults: &Faults, operator: &Operator| {
            let has_all_faults = faults.count >= planned_faults && faults.missing.is_empty();
            has_all_faults && operator.has_done_all() && progress.kinds().missing().is_empty()
        };
        while !is_complete(&faults, &operator) && !progress.is_over() {
            let missing = &faults.missing;
            assert!(
                progress.kinds().callers < callers_max,
                "some commands never succeeded, or these faults never happened: {missing:?}"
            );
            operator.go_on(&all.hosts[0]);
            faults.cause_next(all);
        }
        // Dropping `faults` resumes the stopped processes.
        drop(faults);
        operator.finish(&all.hosts[0]);
    };
    crowd.run(clients, disturb).unwrap()
}

fn check_notes(all: Processes, records: &[Record]) {
    for host in &all.hosts {
        host.wait_for("the sleep of all servers", |pong| {
            let mut demands = pong.workers.iter().map(|worker| worker.processes.demand.as_deref());
            demands.all(|demand| demand.is_some_and(|demand| demand.asleep == SLOTS))
        });
    }
    let loaded = fs::read_to_string(all.room().join("loaded")).expect("no program was loaded");
    let notes = all.stop();
    verdict::check_truth(records, &notes).unwrap();
    let templates: BTreeSet<_> = loaded.lines().collect();
    let servers: BTreeSet<_> = notes.lines().filter_map(|note| note.split(' ').next()).collect();
    eprintln!("{} servers were copies of {} templates", servers.len(), templates.len());
    assert!(
        servers.is_disjoint(&templates),
        "a process that loaded the program has served"
    );
}
