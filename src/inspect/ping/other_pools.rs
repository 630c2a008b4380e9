//! The table of the pools on other hosts. Pure.
//!
//! Every line begins with `@`, which no name contains, so that nobody mistakes it for a row of this host's tables.

use std::collections::{BTreeMap, BTreeSet};

use zhit_core::protocol::message::Pong;

use crate::inspect::query::pools::{HostPool, pools_of};
use crate::term::{Cell, Paint, Screen, Table, fold};

/// With more rows than this, each pool gets one row for all its hosts, so that the table fits on a screen.
const ROWS_MAX: usize = 12;

/// A pool's row names at most this many hosts for each state, and counts the rest.
const HOSTS_NAMED_MAX: usize = 8;

/// A host, with its share of a pool and the state to show.
type Share<'a> = (&'a str, HostPool, Cell);

/// Formats the pools of these hosts. `served` lists the pools that have a worker anywhere, even on this host.
pub(super) fn table<'a>(pongs: impl Iterator<Item = &'a Pong>, served: &BTreeSet<String>, screen: Screen) -> String {
    let mut pools: BTreeMap<&str, Vec<Share<'_>>> = BTreeMap::new();
    for pong in pongs {
        for (name, pool) in pools_of(pong) {
            let state = if pool.has_only_callers() && served.contains(name) {
                Cell::painted("waiting", Paint::Warn)
            } else {
                pool.state.cell()
            };
            pools.entry(name).or_default().push((&pong.host, pool, state));
        }
    }
    if pools.is_empty() {
        return String::new();
    }
    let is_large = pools.values().map(Vec::len).sum::<usize>() > ROWS_MAX;
    let mut pools: Vec<_> = pools.into_iter().collect();
    pools.sort_by_key(|(_, shares)| shares.iter().map(|(.., state)| urgency(state)).min());
    let mut table = Table::new(&["@HOST", "POOL", ">SLOTS", ">IDLE", ">BUSY", ">WAITING", "STATE"]).named_by(2);
    for (name, shares) in &pools {
        for shares in shares.chunks(if is_large { shares.len() } else { 1 }) {
            table.row(row(name, shares));
        }
    }
    let table = table.without_spare(&["SLOTS", "BUSY", "IDLE"], screen);
    format!("\n{}", table.render_with_reasons(screen))
}

fn row(pool: &str, shares: &[Share<'_>]) -> Vec<Cell> {
    let (hosts, state) = match shares {
        [(host, _, state)] => (format!("@{host}"), state.clone()),
        _ => (format!("@{} hosts", shares.len()), hosts_by_state(shares)),
    };
    let sum = |of: fn(&HostPool) -> u32| shares.iter().map(|(_, pool, _)| u64::from(of(pool))).sum::<u64>();
    let waiting = sum(|pool| pool.waiting);
    vec![
        hosts.into(),
        pool.into(),
        sum(|pool| pool.state.slots).to_string().into(),
        sum(|pool| pool.state.idle).to_string().into(),
        sum(|pool| pool.state.busy).to_string().into(),
        Cell::painted(
            waiting.to_string(),
            if waiting > 0 { Paint::Warn } else { Paint::Plain },
        ),
        state,
    ]
}

/// Names the hosts that are not ok, worst first: `hung on n7; full on n[3-4]`.
fn hosts_by_state(shares: &[Share<'_>]) -> Cell {
    let mut groups: BTreeMap<(u8, &str), (Paint, Vec<String>)> = BTreeMap::new();
    for (host, _, state) in shares.iter().filter(|(.., state)| state.paint() != Paint::Plain) {
        let (paint, hosts) = groups.entry((urgency(state), state.text())).or_default();
        *paint = state.paint();
        hosts.push((*host).to_owned());
    }
    let Some(((_, worst), (paint, _))) = groups.first_key_value() else {
        return "ok".into();
    };
    let parts = groups.iter().map(
        |((_, state), (_, hosts))| match hosts.split_at_checked(HOSTS_NAMED_MAX) {
            Some((first, rest @ [_, ..])) => format!("{state} on {} and {} more", fold(first), rest.len()),
            _ => format!("{state} on {}", fold(hosts)),
        },
    );
    Cell::painted(parts.collect::<Vec<_>>().join("; "), *paint).or_word(worst)
}

const fn urgency(state: &Cell) -> u8 {
    match state.paint() {
        Paint::Bad => 0,
        Paint::Warn => 1,
        _ => 2,
    }
}

#[cfg(test)]
mod tests {
    use zhit_core::protocol::message::{PongWorker, PoolQueue};

    use super::*;

    fn host(name: &str, busy: u32) -> Pong {
        let worker = PongWorker {
            pool: "pdf".into(),
            slots: 2,
            busy,
            ..PongWorker::default()
        };
        Pong {
            host: name.into(),
            workers: vec![worker],
            ..Pong::default()
        }
    }

    #[test]
    fn waiting_callers_lack_a_worker_only_if_no_host_has_one() {
        let mut web = host("web", 0);
        web.workers.clear();
        web.queues = Vec::from(["pdf", "typo"].map(|pool| PoolQueue {
            pool: pool.into(),
            waiting: 3,
        }));
        let served = BTreeSet::from(["pdf".to_owned()]);
        let expected = "
@HOST  POOL  SLOTS  IDLE  BUSY  WAITING  STATE
@web   typo      0     0     0        3  no worker
@beta  pdf       2     0     2        0  full
@web   pdf       0     0     0        3  waiting
";
        assert_eq!(table([host("beta", 2), web].iter(), &served, Screen::PLAIN), expected);
    }

    #[test]
    fn a_large_cluster_gets_a_row_for_each_pool() {
        let mut hosts: Vec<Pong> = (1..=20)
            .map(|n| host(&format!("n{n}"), 2 * u32::from(n < 12)))
            .collect();
        hosts[16].workers[0].hung = 1;
        let shown = |screen| table(hosts.iter(), &BTreeSet::new(), screen);
        let expected = "
@HOST      POOL  SLOTS  IDLE  BUSY  WAITING  STATE
@20 hosts  pdf      40    18    22        0  hung on n17; full on n[1-8] and 3 more
";
        assert_eq!(shown(Screen::PLAIN), expected);
        let narrow = shown(Screen::terminal(80, false));
        let end = "0  hung on n17\n  @20 hosts, pdf: hung on n17; full on n[1-8] and 3 more\n";
        assert!(narrow.ends_with(end), "{narrow}");
    }
}
