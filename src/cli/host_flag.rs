//! Notices a `--host` that was probably meant to choose the target, as in psql. In zhit, it names this machine.

use super::Command;
use super::log::shows_warnings;
use crate::broadcast::BroadcastOptions;
use crate::client::HitUse;
use crate::inspect::Task;
use crate::layout::{self, Layout, PlaceInCluster};
use crate::runtime::{Identity, RuntimePath, expects_broker};

/// The hint for a command on which the user typed `--host`, if it names another machine and there is no other target.
pub(super) fn hint(command: &Command, layout: &Layout) -> Option<String> {
    let (name, place, advice) = match command {
        Command::Client(options, _) => {
            let opens_hit = matches!(options.hit_use, HitUse::Own | HitUse::Open | HitUse::Hold(_));
            if !opens_hit || options.local.is_some() || options.hit.hosts.only.is_some() {
                return None;
            }
            ("client", &options.place, "to run the Hit there, use --on")
        }
        Command::Inspect(Task::Serve(_), _) => return None,
        Command::Inspect(task, options) if options.target.is_none() => {
            (task.command(), &options.place, "to check that host, run zhit ping")
        }
        Command::Hops(options) => ("ping", &options.place, "to check that host, run zhit ping"),
        _ => return None,
    };
    let host = &place.host;
    if !shows_warnings() || !is_other_machine(place, layout) {
        return None;
    }
    Some(format!(
        "{name}: --host names this machine, not a target, and {host} has no broker here; {advice} {host}"
    ))
}

/// Whether the user's `--host` may have been meant as the target of a broadcast that goes to all hosts.
pub(super) fn may_mean_target(options: &BroadcastOptions, layout: &Layout) -> bool {
    let place = &options.place;
    let asks_others = options.config.hosts.iter().any(|host| *host != place.host);
    let targets = &options.config.targets;
    let has_target = !targets.globs.is_empty() || !targets.tags.is_empty();
    place.is_given && asks_others && !has_target && !is_own_host(place, layout)
}

/// Refuses such a broadcast if the flag names another machine. Without that evidence it only causes a warning, because
/// one machine can run several hosts, whose commands need `--host`.
pub(super) fn check_broadcast(options: &BroadcastOptions, layout: &Layout) -> Result<(), String> {
    if !may_mean_target(options, layout) || !is_other_machine(&options.place, layout) {
        return Ok(());
    }
    let host = &options.place.host;
    Err(format!(
        "cannot broadcast with --host {host}: the flag names this machine, not a target, and {host} has no broker here; \
         to ask only {host}, use --to {host}, or if this machine is {host}, set ZHIT_HOST={host}"
    ))
}

/// A host without an address cannot be a target. Its entry names a machine that runs only clients, and no broker.
fn is_other_machine(place: &PlaceInCluster, layout: &Layout) -> bool {
    layout.hosts.get(&place.host).is_some_and(|host| host.address.is_some())
        && !runs_here(place, &place.dir)
        && usual_identity(place, layout).host != place.host
        && !has_key_of_host(place, layout)
}

/// Whether this process has a key that belongs to no host but the chosen one. That identifies a machine behind a NAT.
fn has_key_of_host(place: &PlaceInCluster, layout: &Layout) -> bool {
    let Some((_, pair)) = &place.key else { return false };
    let owners = layout
        .hosts
        .iter()
        .filter(|(_, host)| host.keys.contains(&pair.public()));
    owners.map(|(name, _)| name).eq([&place.host])
}

/// Whether `--host` refers to this machine. That is the case if the flag repeats the name that zhit would pick anyway,
/// or if it is needed to find the local broker.
fn is_own_host(place: &PlaceInCluster, layout: &Layout) -> bool {
    let usual = usual_identity(place, layout);
    usual.host == place.host || (runs_here(place, &place.dir) && !runs_here(place, &usual.dir))
}

/// The host that this machine would be without the flag.
fn usual_identity(place: &PlaceInCluster, layout: &Layout) -> Identity {
    let variable = std::env::var("ZHIT_HOST").ok().filter(|host| !host.is_empty());
    layout::identify(&place.cluster, variable, layout, false)
}

fn runs_here(place: &PlaceInCluster, dir: &str) -> bool {
    RuntimePath::for_client(&place.cluster, dir).is_ok_and(|home| expects_broker(&home).unwrap_or(true))
}
