//! Finds the hosts and workers that a broadcast did not ask. The summary line does not count them. Pure.

use std::collections::BTreeMap;

use zhit_core::broadcast::coordinator::Coordinator;
use zhit_core::broadcast::member::Recipient;
use zhit_core::broadcast::target::Glob;
use zhit_core::protocol::limits::MEMBERS_LISTED_MAX;
use zhit_core::text::one_line;

use crate::omitted::{Omitted, What};
use crate::term::NameFolder;

/// The maximum number of names that a pattern's ranges are expanded to, so that each name can be checked separately. A
/// larger pattern only needs to match one worker.
const NAMES_CHECKED_MAX: usize = 1000;

/// The hosts without a matching worker. If no worker matches at all, the error and the summary line already report
/// that.
fn empty_hosts(all: &Coordinator) -> Vec<String> {
    if all.counts_without_excused().expected == 0 {
        return Vec::new();
    }
    all.empty_hosts().cloned().collect()
}

fn is_named(all: &Coordinator, host: &str) -> bool {
    all.config().targets.globs.iter().any(|glob| names_host(glob, host))
}

fn of_pool(all: &Coordinator) -> String {
    let pool = all.config().targets.pool.as_ref();
    pool.map_or_default(|pool| format!(" of pool {pool}"))
}

/// What the finished broadcast has left out among the hosts that it knows.
pub(super) fn list(all: &Coordinator, folder: &NameFolder) -> Omitted {
    let mut omitted = Omitted::default();
    let targets = &all.config().targets;
    let empty = empty_hosts(all);
    let named: Vec<String> = empty.iter().filter(|host| is_named(all, host)).cloned().collect();
    omitted.add_hosts_without_worker("not asked", &named, targets.pool.as_deref());
    let late = all.late().map(|(host, member)| format!("{host}/{}", member.worker));
    let late: Vec<String> = late.collect();
    let missing = missing(all, &empty, &late);
    let tagged = if targets.tags.is_empty() { "" } else { " with this tag" };
    let has_except = !targets.except.is_empty() || targets.except_tags.iter().any(|tag| !tag.pools.is_empty());
    let except = if has_except { " outside --except" } else { "" };
    let why = format!(
        "not asked: {}, which --to names, because there is no such worker{}{tagged}{except}; start it, or correct --to",
        one_line(&folder.fold(&missing)),
        of_pool(all)
    );
    omitted.add(What::Worker, &missing, why);
    // These workers started after the request, so they don't need it.
    let mut latecomers = Omitted::default();
    let why = format!(
        "joined too late to be asked: {}; to ask now, use --to",
        folder.fold(&late)
    );
    latecomers.add(What::Worker, &late, why);
    omitted.append(latecomers.excused_if(true));
    omitted
}

/// The notes that are no entries of the [list]: it is normal for a pool to run on only some hosts, and the workers that
/// a host could not list have no known names.
pub(super) fn other_notes(all: &Coordinator, folder: &NameFolder, is_quiet: bool) -> Vec<String> {
    let mut notes = Vec::new();
    let mut empty = empty_hosts(all);
    empty.retain(|host| !is_named(all, host));
    if !empty.is_empty() && !is_quiet {
        notes.push(format!(
            "not asked: {}, where no worker{} runs",
            folder.fold(&empty),
            of_pool(all)
        ));
    }
    if let unlisted @ 1.. = all.unlisted() {
        notes.push(format!(
            "{unlisted} workers were not asked, because a host lists at most {MEMBERS_LISTED_MAX}; ask one pool at a time (--pool)"
        ));
    }
    notes
}

/// Explains why a broadcast found no worker to ask.
pub(super) fn nobody(all: &Coordinator, folder: &NameFolder) -> String {
    let silent: Vec<String> = all.silent_hosts().cloned().collect();
    match &all.config().targets.pool {
        _ if !silent.is_empty() => format!("found no matching worker, and cannot reach {}", folder.fold(&silent)),
        // This is how a resumed broadcast ends if nobody is left, and `--all` would then run it in other pools.
        _ if all.excepted().next().is_some() => "no worker matches outside --except".to_owned(),
        Some(pool) => format!("no worker matches in pool {pool}; to ask all pools, use --all"),
        None => "no worker matches".to_owned(),
    }
}

/// Whether the pattern selects this host without a wildcard.
fn names_host(glob: &Glob, host: &str) -> bool {
    let spelled = glob.text().split('/').next().unwrap_or_default();
    !spelled.contains(['*', '?']) && glob.matches_host(host)
}

/// Returns the names and patterns in `--to` that match no worker. The `empty` hosts and the `late` workers are covered
/// by other notes.
fn missing(all: &Coordinator, empty: &[String], late: &[String]) -> Vec<String> {
    let globs = &all.config().targets.globs;
    if globs.is_empty() || all.unlisted() > 0 {
        return Vec::new();
    }
    let silent: Vec<&String> = all.silent_hosts().collect();
    let mut by_host: BTreeMap<String, Vec<String>> = BTreeMap::new();
    // A resumed broadcast keeps its `--to`, and excludes the workers that are done.
    let unasked = late.iter().chain(all.excepted()).cloned();
    for name in all.recipients().iter().map(Recipient::name).chain(unasked) {
        let host = name.split('/').next().unwrap_or_default();
        by_host.entry(host.to_owned()).or_default().push(name);
    }
    let mut missing = Vec::new();
    for glob in globs.iter().flat_map(|glob| glob.split(NAMES_CHECKED_MAX)) {
        let is_of_hosts = !glob.text().contains('/');
        let is_explained = matches_any_worker(&glob, &by_host)
            || all.config().targets.excludes(glob.text())
            || silent.iter().any(|host| glob.matches_host(host))
            || (is_of_hosts && empty.iter().any(|host| glob.matches_host(host)));
        if !is_explained {
            missing.push(glob.text().to_owned());
        }
    }
    missing
}

fn matches_any_worker(glob: &Glob, names_by_host: &BTreeMap<String, Vec<String>>) -> bool {
    // Most patterns name their host literally, so try a direct lookup before searching all hosts.
    let spelled = glob.text().split('/').next().unwrap_or_default();
    if let Some(names) = names_by_host.get(spelled)
        && names.iter().any(|name| glob.matches(name))
    {
        return true;
    }
    names_by_host
        .iter()
        .any(|(host, names)| glob.matches_host(host) && names.iter().any(|name| glob.matches(name)))
}
