//! The hosts that a command can name and reach.

use std::path::PathBuf;

use crate::inspect::Target;
use crate::layout::{Layout, PlaceInCluster, names};
use crate::net::OtherBrokers;

/// The error for an unknown host. If the name looks like a worker's, such as w1, the error shows the syntax for naming
/// a worker.
pub(super) fn unknown_host(name: &str, here: &str, layout: &Layout) -> String {
    let mut all = names(&layout.hosts);
    if all.is_empty() {
        here.clone_into(&mut all);
    } else if !layout.hosts.contains_key(here) && !layout.is_closed() {
        all = format!("{here}, {all}");
    }
    let is_worker = name.strip_prefix('w').is_some_and(|rest| rest.parse::<u32>().is_ok());
    let hint = is_worker.then(|| format!("; for a worker, write {here}/{name}"));
    format!(
        "there is no host {name}; known hosts: {all}{}",
        hint.unwrap_or_default()
    )
}

/// Returns the target if its host is this one or is in the layout.
pub(super) fn known_target(target: Target, place: &PlaceInCluster, layout: &Layout) -> Result<Target, String> {
    if target.host != place.host && !layout.hosts.contains_key(&target.host) {
        return Err(unknown_host(&target.host, &place.host, layout));
    }
    Ok(target)
}

/// The socket that `--pool` names, if it has a slash. Fails if the command also names other `hosts` than this one.
pub(super) fn local_socket<'a>(
    pool: Option<&str>,
    hosts: impl IntoIterator<Item = &'a String>,
    place: &PlaceInCluster,
) -> Result<Option<PathBuf>, String> {
    let Some(path) = pool.filter(|pool| pool.contains('/')) else {
        return Ok(None);
    };
    match hosts.into_iter().find(|host| **host != place.host) {
        Some(host) => Err(format!(
            "cannot use --pool {path} on {host}: a socket belongs to a zhit serve on this host; run this command there"
        )),
        None => Ok(Some(path.into())),
    }
}

/// Whether this machine is outside the cluster, and needs a key to use it.
pub(super) fn is_guest(place: &PlaceInCluster, layout: &Layout) -> bool {
    layout.is_closed() && !layout.hosts.contains_key(&place.host)
}

/// Whether this machine is outside the cluster, with or without keys. Without keys, a name server may still list it
/// later.
pub(super) fn is_outside(place: &PlaceInCluster, layout: &Layout) -> bool {
    let is_fixed = layout.listings.is_empty() && !layout.remotes().is_empty();
    is_guest(place, layout) || (is_fixed && !layout.hosts.contains_key(&place.host))
}

/// The addresses of the other hosts' brokers. A client that lacks the key they require uses only its own host.
pub(super) fn other_hosts(place: &PlaceInCluster, layout: &Layout) -> OtherBrokers {
    if place.lacks_key {
        return OtherBrokers::default();
    }
    layout.others(&place.host)
}
