//! Patterns that probably select different workers than the user intended. They are checked before any worker is
//! asked. Pure.

use zhit_core::broadcast::coordinator::Coordinator;
use zhit_core::broadcast::member::Recipient;
use zhit_core::broadcast::target::Glob;
use zhit_core::text::one_line;

use crate::term::NameFolder;

/// Returns the warnings once the list of workers is final. `hosts` are all the hosts in the cluster.
///
/// # Errors
/// If a padded range selects a name that it doesn't spell.
pub(super) fn check(all: &Coordinator, hosts: &[String], folder: &NameFolder) -> Result<Vec<String>, String> {
    let targets = &all.config().targets;
    let recipients: Vec<String> = all.recipients().iter().map(Recipient::name).collect();
    check_widths("--to", &targets.globs, &recipients, folder)?;
    // Excluded hosts are never asked to list their workers.
    let excluded_hosts = hosts.iter().filter(|host| targets.excludes(host));
    let excepted: Vec<String> = excluded_hosts.chain(all.excepted()).cloned().collect();
    check_widths("--except", &targets.except, &excepted, folder)?;
    Ok(targets
        .except
        .iter()
        .filter_map(|glob| idle_exception(glob, all, hosts))
        .collect())
}

/// Refuses a zero-padded range that matches names whose numbers have a different width, unless another pattern selects
/// them anyway.
fn check_widths(flag: &str, globs: &[Glob], names: &[String], folder: &NameFolder) -> Result<(), String> {
    let is_intended = |name: &str| globs.iter().any(|glob| glob.matches_as_written(name));
    for glob in globs {
        let unexpected = names
            .iter()
            .filter(|name| glob.matches_other_width(name) && !is_intended(name));
        let unexpected: Vec<String> = unexpected.cloned().collect();
        if !unexpected.is_empty() {
            return Err(format!(
                "cannot use {flag} {}: it also matches {}, because ranges ignore leading zeros; list the names without brackets, or \
                 write the range without its zeros to match both; nothing ran",
                one_line(glob.text()),
                folder.fold(&unexpected)
            ));
        }
    }
    Ok(())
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
