//! Prints the names of clusters, pools, hosts, workers and Hits for shell completion. Each line contains a name, a tab
//! and a description.
//!
//! A shell waits only briefly, so names that are known without asking a broker are printed first.

use std::collections::BTreeSet;
use std::time::Duration;

use zhit_core::Exit;
use zhit_core::text::one_line;

use super::PingOptions;
use super::query::cluster::busy_slots;
use super::query::inquirer::Inquirer;
use super::query::inquiry::{Inquiry, Question};
use super::query::slots::{client, probed};
use crate::runtime::running_clusters;
use crate::term::exit::Failure;
use crate::term::{Output, print};

/// How long to wait for the brokers' answers, and then for the slots'. The shells terminate this process after 300 ms.
const ANSWERS_WITHIN: Duration = Duration::from_millis(100);

/// The kinds of names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameKind {
    /// Clusters.
    Cluster,
    /// Pools.
    Pool,
    /// Hosts.
    Host,
    /// Hosts, and workers as `HOST/wN`.
    Worker,
    /// Ids of Hits.
    Hit,
}

/// The names to print.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Names {
    /// Their kind.
    pub kind: NameKind,
    /// The prefix that they must start with.
    pub word: String,
    /// The names found in the layout.
    pub of_layout: Vec<String>,
}

/// Prints the names from the layout, followed by those from the running cluster.
pub(super) fn run(names: &Names, options: &PingOptions, inquirer: &mut Inquirer<'_>) -> Result<Exit, Failure> {
    let mut printed = BTreeSet::new();
    let mut show = |name: String, what: &str| {
        if !name.starts_with(&names.word) || printed.contains(&name) {
            return Ok(());
        }
        let line = format!("{name}\t{}\n", one_line(what));
        printed.insert(name);
        print(&mut Output::Stdout, line)
    };
    for name in &names.of_layout {
        show(name.clone(), "in the layout")?;
    }
    if names.kind == NameKind::Cluster {
        for cluster in running_clusters(inquirer.home()) {
            show(cluster, "runs here")?;
        }
        return Ok(Exit::Success);
    }
    let questions: &[Question] = match names.kind {
        NameKind::Hit => &[Question::Usage],
        _ => &[],
    };
    let hosts = inquirer.ask_cluster(options, questions, String::new(), ANSWERS_WITHIN)?;
    if names.kind == NameKind::Hit {
        let mut slots = Inquiry::new(busy_slots(&hosts, None, None));
        inquirer.ask(&mut slots, ANSWERS_WITHIN, true)?;
        let states = probed(&slots).filter_map(|slot| slot.answer);
        for (state, _) in states.filter(|(state, _)| !state.hit.is_none()) {
            show(state.hit.to_string(), &client(state))?;
        }
        return Ok(Exit::Success);
    }
    for pong in hosts.pongs() {
        if names.kind != NameKind::Pool {
            show(pong.host.clone(), "host")?;
        }
        for worker in &pong.workers {
            match names.kind {
                NameKind::Pool => show(worker.pool.clone(), "pool")?,
                NameKind::Worker => {
                    let name = format!("{}/{}", pong.host, worker.worker);
                    show(name, &format!("pool {}", worker.pool))?;
                }
                NameKind::Cluster | NameKind::Host | NameKind::Hit => {}
            }
        }
    }
    Ok(Exit::Success)
}
