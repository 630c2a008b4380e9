//! Warnings about patterns that probably select different workers than the user intended. They appear before any worker
//! is asked. Pure.

use zhit_core::broadcast::coordinator::Coordinator;
use zhit_core::broadcast::member::Recipient;
use zhit_core::broadcast::target::Glob;
use zhit_core::text::one_line;

use crate::term::NameFolder;

/// Returns the warnings once the list of workers is final. `hosts` are all the hosts in the cluster.
pub(super) fn warnings(all: &Coordinator, hosts: &[String], folder: &NameFolder) -> Vec<String> {
    let targets = &all.config().targets;
    let mut warnings = Vec::new();
    let recipients: Vec<String> = all.recipients().iter().map(Recipient::name).collect();
    for glob in &targets.globs {
        warnings.extend(other_widths("--to", glob, &recipients, folder));
    }
    // Excluded hosts are never asked to list their workers.
    let excluded_hosts = hosts.iter().filter(|host| targets.excludes(host));
    let excepted: Vec<String> = excluded_hosts.chain(all.excepted()).cloned().collect();
    for glob in &targets.except {
        warnings.extend(other_widths("--except", glob, &excepted, folder));
        warnings.extend(idle_exception(glob, all, hosts));
    }
    warnings
}

/// Warns if a zero-padded range matches names whose numbers have a different width.
fn other_widths(flag: &str, glob: &Glob, names: &[String], folder: &NameFolder) -> Option<String> {
    let unexpected = names.iter().filter(|name| glob.matches_other_width(name));
    let unexpected: Vec<String> = unexpected.cloned().collect();
    if unexpected.is_empty() {
        return None;
    }
    Some(format!(
        "{flag} {} matches {}, because ranges ignore leading zeros; to match names exactly, list them without brackets",
        one_line(glob.text()),
        folder.fold(&unexpected)
    ))
}

/// The warning for a pattern of `--except` whose workers don't exist at the moment.
fn idle_exception(glob: &Glob, all: &Coordinator, hosts: &[String]) -> Option<String> {
    let mut matching = hosts.iter().filter(|host| glob.matches_host(host));
    let is_listed =
        |host: &String| all.config().hosts.contains(host) && !all.silent_hosts().any(|silent| silent == host);
    let are_workers_known = all.unlisted() == 0 && matching.all(is_listed);
    if !are_workers_known || all.excepted().any(|name| glob.matches(name)) {
        return None;
    }
    let what = match &all.config().targets.pool {
        Some(pool) => format!("worker of pool {pool}"),
        None => "worker".to_owned(),
    };
    Some(format!(
        "--except {} matches no {what}, so it excludes nothing",
        one_line(glob.text())
    ))
}
