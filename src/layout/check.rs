//! Checks that the keys of a layout are consistent with each other.

use std::collections::BTreeMap;

use zhit_core::key::PublicKey;

use super::kind::is_stored;
use super::read::names;
use super::reuse_doubts::{reuse_doubts, unsafe_reuse};
use super::{Layout, Listen, Mode, OnStderr};

/// The path of keys to an invalid value, and what is wrong with it.
pub type InvalidValue = (Vec<String>, String);

/// The maximum number of guests without a key. Their entries can be longer in MANAGED than in the file, so a layout
/// with many more could overflow the frame in which `zhit reload` learns whom a host admits.
const KEYLESS_GUESTS_MAX: usize = 4000;

fn path<const N: usize>(keys: [&str; N]) -> Vec<String> {
    keys.map(str::to_owned).to_vec()
}

/// Checks the whole layout.
pub(super) fn check(layout: &Layout) -> Result<(), InvalidValue> {
    check_pools(layout)?;
    check_keys(layout)?;
    if let (Some(interval), Some(patience)) = (layout.timing.interval, layout.timing.patience)
        && patience < interval
    {
        let cause =
            "the patience is shorter than the interval at which processes send heartbeats: choose a longer patience";
        return Err((path(["timing", "patience"]), cause.to_owned()));
    }
    let hosts = layout.hosts.iter();
    let addresses = hosts.filter_map(|(name, host)| Some((host.address.as_ref()?, name)));
    if let Some((address, one, other)) = shared(addresses.clone()) {
        let cause = format!("{one} and {other} have the same address, {address}: correct one of them");
        return Err((path(["hosts", other, "address"]), cause));
    }
    // Loopback addresses are fine if all hosts run on one machine.
    let has_others = addresses.clone().any(|(address, _)| !address.is_loopback());
    if let Some((address, name)) = addresses
        .clone()
        .find(|(address, _)| address.is_loopback() && has_others)
        && !is_stored()
    {
        let cause = format!(
            "other hosts cannot connect to {name} at {address}, because each machine connects to itself there: write the address of \
             {name} in your network"
        );
        return Err((path(["hosts", name, "address"]), cause));
    }
    let mut listings = layout.hosts.iter().filter(|(_, host)| host.srv.is_some());
    if let Some((name, _)) = listings.find(|(_, host)| !layout.insecure && host.keys.is_empty()) {
        let cause = format!(
            "the hosts of {name} have no key: run zhit keygen once for all of them, and write its output here, as key: zhit1…"
        );
        return Err((path(["hosts", name, "srv"]), cause));
    }
    for (address, name) in addresses {
        if !layout.insecure && layout.hosts[name].keys.is_empty() {
            let cause = format!(
                "host {name} has an address, but no key: run zhit keygen on {name}, and write its output here, as \
                 {name}: {{address: {address}, key: zhit1…}}. Without keys (insecure: true), anyone who can connect can run \
                 commands as the workers' user"
            );
            return Err((path(["hosts", name, "address"]), cause));
        }
    }
    Ok(())
}

/// Clients and guests can only use pools that exist.
fn check_pools(layout: &Layout) -> Result<(), InvalidValue> {
    let pools = &layout.pools;
    let is_unknown = |pool: &String| !pools.is_empty() && !pools.contains_key(pool);
    let unknown = |pool: &String| format!("there is no pool {pool}; there are: {}", names(pools));
    if let Some(pool) = layout.client.pool.as_ref().filter(|pool| is_unknown(pool)) {
        return Err((path(["client", "pool"]), unknown(pool)));
    }
    for (name, guest) in &layout.access {
        if let Some(index) = guest.pools.iter().position(is_unknown) {
            let keys = path(["access", name, "pools", &index.to_string()]);
            return Err((keys, unknown(&guest.pools[index])));
        }
    }
    Ok(())
}

/// Each host and guest has its own name and key.
fn check_keys(layout: &Layout) -> Result<(), InvalidValue> {
    if let Some(name) = layout.access.keys().find(|name| layout.hosts.contains_key(*name)) {
        let cause = format!("{name} is also the name of a host: choose another name for this guest");
        return Err((path(["access", name]), cause));
    }
    let mut keyless = layout.access.iter().filter(|(_, guest)| guest.keys.is_empty());
    if let Some((name, _)) = keyless.nth(KEYLESS_GUESTS_MAX) {
        let cause = format!(
            "a cluster can have at most {KEYLESS_GUESTS_MAX} guests without a key: let web servers share a name in their \
             certificates"
        );
        return Err((path(["access", name]), cause));
    }
    let mut owners = BTreeMap::new();
    for (name, key, path) in keys(layout) {
        let cause = match owners.insert(key, name) {
            _ if layout.insecure => "insecure: true switches all keys off: remove it, or the keys".to_owned(),
            Some(other) if other != name => {
                format!("{other} and {name} have the same key: create one for each (zhit keygen)")
            }
            _ => continue,
        };
        return Err((path, cause));
    }
    Ok(())
}

/// All keys, with the names of their owners.
fn keys(layout: &Layout) -> impl Iterator<Item = (&String, &PublicKey, Vec<String>)> {
    let hosts = layout.hosts.iter().map(|(name, host)| ("hosts", name, &host.keys));
    let guests = layout.access.iter().map(|(name, guest)| ("access", name, &guest.keys));
    hosts.chain(guests).flat_map(|(section, name, keys)| {
        let keys = keys.iter().enumerate();
        keys.map(move |(index, key)| (name, key, path([section, name, "key", &index.to_string()])))
    })
}

/// Finds a writable path that no sandbox accepts. Only `zhit check` rejects such a layout, since its other pools still
/// work.
///
/// # Errors
/// The value that the workers would reject.
pub fn check_writable_paths(layout: &Layout) -> Result<(), InvalidValue> {
    for (name, pool) in &layout.pools {
        if let Err((index, cause)) = pool.settings.allowed.check_write() {
            let keys = path(["pools", name, "allow_write", &index.to_string()]);
            return Err((keys, format!("pools.{name}.allow_write: {cause}")));
        }
    }
    Ok(())
}

/// Finds the pools whose workers or listeners refuse to start on every host, unless a flag permits the risk.
pub fn unsafe_pools(layout: &Layout) -> Vec<InvalidValue> {
    let mut found = Vec::new();
    for (name, pool) in &layout.pools {
        let program = &pool.settings.program;
        if let Some(cause) = unsafe_reuse(&pool.handler, program) {
            let key = if program.reset.is_some() { "reset" } else { "reuse" };
            found.push((path(["pools", name, key]), format!("pools.{name}: {cause}")));
        }
        if let Some(Err(cause)) = pool.listen.as_ref().map(Listen::check_protection) {
            found.push((path(["pools", name, "listen"]), format!("pools.{name}: {cause}")));
        }
    }
    found
}

/// Finds the pools in which text on stderr fails a request, although the layout does not say so.
pub fn failing_on_stderr(layout: &Layout) -> impl Iterator<Item = InvalidValue> {
    let pools = layout.pools.iter();
    let pools = pools.filter(|(_, pool)| pool.handler.on_stderr() == OnStderr::FailByDefault);
    pools.map(|(name, _)| {
        let note = format!(
            "pools.{name}: a request fails if the program writes to stderr, even a warning; to choose, write fail_on_stderr: true or \
             false"
        );
        (path(["pools", name]), note)
    })
}

/// Finds keys that were copied from an example.
pub fn sample_keys(layout: &Layout) -> impl Iterator<Item = InvalidValue> {
    let copied = keys(layout).filter(|(_, key, _)| key.is_sample());
    copied.map(|(name, _, path)| {
        let cause = format!(
            "the key of {name} comes from one of zhit's examples, so it grants no access: run zhit keygen for {name}, \
             and write its output here"
        );
        (path, cause)
    })
}

/// Finds sockets whose mode is probably a mistake.
pub fn odd_modes(layout: &Layout) -> impl Iterator<Item = InvalidValue> {
    layout.pools.iter().filter_map(|(name, pool)| {
        let doubt = Mode::doubt(pool.listen.as_ref()?.mode?)?;
        Some((path(["pools", name, "listen", "mode"]), doubt))
    })
}

/// Finds [doubtful settings](reuse_doubts) of reused programs.
pub fn odd_programs(layout: &Layout) -> impl Iterator<Item = InvalidValue> {
    layout.pools.iter().flat_map(|(name, pool)| {
        let doubts = reuse_doubts(&pool.handler, pool.has_overruled_reuse).into_iter();
        doubts.map(move |(key, warning)| (path(["pools", name, key]), format!("pools.{name}: {warning}")))
    })
}

/// The first value that two hosts share, with their names.
fn shared<'a, T: Ord + Copy>(all: impl Iterator<Item = (T, &'a String)>) -> Option<(T, &'a String, &'a String)> {
    let mut owners = BTreeMap::new();
    all.into_iter()
        .find_map(|(thing, name)| owners.insert(thing, name).map(|first| (thing, first, name)))
}
