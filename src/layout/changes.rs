//! Describes the differences between two layouts.

use std::collections::{BTreeMap, BTreeSet};

use zhit_core::key::PublicKey;
use zhit_core::protocol::SocketFraming;

use super::restart::{Facts, differences, list};
use super::{
    AnyFraming, Change, ClientDefaults, Difference, FixedSettings, Guest, Handler, Host, Layout, Listen, Pool,
    Settings, WorkerStart,
};

/// Describes what changes if a cluster switches from the layout `now` to `next`, one line per change.
pub fn changes(now: &Layout, next: &Layout) -> Vec<String> {
    let mut lines = Vec::new();
    if now.cluster != next.cluster {
        lines.push(format!(
            "the cluster is {} instead of {}: restart brokers and workers",
            next.cluster, now.cluster
        ));
    }
    lines.extend(of_each(
        "host",
        &now.entries(),
        &next.entries(),
        "is new",
        "is removed: the other hosts disconnect from it",
        by_facts("host", |host: &Host| {
            let ports = host.direct_ports.as_ref();
            let ports = ports.map(|ports| format!("{}-{}", ports.start(), ports.end()));
            vec![
                ("address", list(&host.address)),
                ("srv", list(&host.srv)),
                ("key", keys(&host.keys)),
                ("direct_ports", list(&ports)),
                ("tags", list(&host.tags)),
            ]
        }),
    ));
    lines.extend(host_restarts(now, next));
    lines.extend(of_each(
        "guest",
        &now.access,
        &next.access,
        "is new",
        "is removed: Hits opened with its key end, and callers connected with its certificate may finish",
        by_facts("guest", |guest: &Guest| {
            let pools = if guest.operator {
                "all".to_owned()
            } else {
                list(&guest.pools)
            };
            vec![("key", keys(&guest.keys)), ("pools", pools), ("hits", list(guest.hits))]
        }),
    ));
    lines.extend(of_each(
        "pool",
        &now.pools,
        &next.pools,
        "is new: start workers for it",
        "is removed: its running workers keep their handler",
        pool_changes,
    ));
    for (name, pool) in &now.pools {
        if let Some(next_pool) = next.pools.get(name) {
            lines.extend(listener_restarts(name, pool, next_pool, &now.client, &next.client));
        }
    }
    if now.insecure != next.insecure {
        lines.push(if next.insecure {
            "hosts need no keys: anyone who can connect can run commands as the workers' user".to_owned()
        } else {
            "hosts need keys: restart brokers and workers".to_owned()
        });
    }
    if now.timing.resolve() != next.timing.resolve() {
        lines.push("the heartbeat timing has changed: restart brokers and workers".to_owned());
    }
    let defaults = |layout: &Layout| listener_keys(None, &layout.client);
    if !defaults(now).differences(&defaults(next), Change::Restart).is_empty() {
        lines
            .push("the client defaults have changed: restart each zhit serve or zhit listen that uses them".to_owned());
    } else if now.client != next.client {
        lines.push("the client defaults have changed".to_owned());
    }
    lines
}

/// The lines for each name that is new, removed or different. `compare` describes an entry that differs.
fn of_each<T: PartialEq>(
    what: &str,
    now: &BTreeMap<String, T>,
    next: &BTreeMap<String, T>,
    if_new: &str,
    if_removed: &str,
    compare: impl Fn(&str, &T, &T) -> Vec<String>,
) -> Vec<String> {
    let names: BTreeSet<&String> = now.keys().chain(next.keys()).collect();
    let changed = names.into_iter().filter(|name| now.get(*name) != next.get(*name));
    let lines = changed.flat_map(|name| match (now.get(name), next.get(name)) {
        (Some(now), Some(next)) => compare(name, now, next),
        (None, _) => vec![format!("{what} {name} {if_new}")],
        (_, None) => vec![format!("{what} {name} {if_removed}")],
    });
    lines.collect()
}

/// Compares two entries by these facts, in one line.
fn by_facts<T>(what: &str, facts: fn(&T) -> Facts) -> impl Fn(&str, &T, &T) -> Vec<String> {
    move |name, now, next| {
        let line = describe(&differences(facts(now), facts(next))).map(|text| format!("{what} {name}: {text}"));
        vec![line.unwrap_or_else(|| format!("{what} {name} has changed"))]
    }
}

fn describe(differences: &[Difference]) -> Option<String> {
    let texts = differences
        .iter()
        .map(|one| format!("{} {} instead of {}", one.name, one.next, one.now));
    Some(texts.collect::<Vec<_>>().join("; ")).filter(|text| !text.is_empty())
}

/// A line for each host whose workers must restart because of its entry.
fn host_restarts(now: &Layout, next: &Layout) -> Vec<String> {
    let settings = FixedSettings::of(&Settings::default());
    let next_hosts = next.entries();
    let mut lines = Vec::new();
    for (name, host) in &now.entries() {
        let Some(next_host) = next_hosts.get(name) else {
            continue;
        };
        let [direct, next_direct] = [host, next_host].map(|host| host.remote_here(name).zip(host.direct_ports.clone()));
        let before = WorkerStart {
            settings: &settings,
            cluster: &now.cluster,
            timing: now.timing.resolve(),
            direct: direct.as_ref(),
        };
        let after = WorkerStart {
            direct: next_direct.as_ref(),
            ..before
        };
        for difference in before.differences(&after) {
            lines.push(format!(
                "host {name}: restart its workers to apply {} {}",
                difference.name, difference.next
            ));
        }
    }
    lines
}

/// Describes the changes to a pool's workers, with one line for each way of applying them.
fn pool_changes(name: &str, now: &Pool, next: &Pool) -> Vec<String> {
    let [before, after] = [now, next].map(|pool| FixedSettings::of(&pool.settings));
    // Adding `processes: 1` leaves the number of processes unchanged, but makes a single-slot process belong to its
    // Hit.
    let changes_ownership =
        before.processes() == after.processes() && now.settings.server.processes != next.settings.server.processes;

    let mut lines = Vec::new();
    if changes_ownership || reloaded_part(now) != reloaded_part(next) {
        lines.push(format!(
            "pool {name} has changed: run zhit reload, or send SIGHUP to its workers"
        ));
    }
    if let Some(text) = describe(&before.differences(&after)) {
        lines.push(format!("pool {name}: {text}: restart its workers"));
    }
    // The digest has changed, so hosts would otherwise report different layouts.
    if lines.is_empty() && now.settings != next.settings {
        lines.push(format!(
            "pool {name} has the same values, written differently: run zhit reload"
        ));
    }
    lines
}

/// Describes the changes to a pool's listener.
fn listener_restarts(
    name: &str,
    now: &Pool,
    next: &Pool,
    client: &ClientDefaults,
    next_client: &ClientDefaults,
) -> Vec<String> {
    // Most pools without `listen` have no listener, so the general line about client defaults is enough.
    let client = if now.listen.is_some() { client } else { next_client };
    let before = listener_keys(now.listen.as_ref(), client);
    let after = listener_keys(next.listen.as_ref(), next_client);
    let reloaded = before.differences(&after, Change::Reload);
    let of_both = before.differences(&after, Change::Restart);
    let mut of_serve = serve_keys(before, now).differences(&serve_keys(after, next), Change::Restart);
    of_serve.retain(|one| of_both.iter().all(|other| other.name != one.name));

    let mut lines = Vec::new();
    if let Some(text) = describe(&reloaded) {
        lines.push(format!("listen of pool {name}: {text}: run zhit reload"));
    }
    if let Some(text) = describe(&of_both) {
        lines.push(format!(
            "listen of pool {name}: {text}: restart its zhit serve or zhit listen"
        ));
    }
    if let Some(text) = describe(&of_serve) {
        lines.push(format!(
            "callers of pool {name}: {text}: restart its zhit serve, if it has one"
        ));
    }
    lines
}

/// The values with which `zhit listen` starts if it has no flags.
fn listener_keys(listen: Option<&Listen>, client: &ClientDefaults) -> Listen {
    let keys = listen.cloned().unwrap_or_default();
    Listen {
        wait: keys.wait.or(client.wait),
        timeout: keys.timeout.or(client.timeout),
        ttl: keys.ttl.or(client.ttl),
        ..keys
    }
}

/// Adds the defaults of `zhit serve`, and the values that it takes from the pool.
fn serve_keys(keys: Listen, pool: &Pool) -> Listen {
    let framing = match &pool.handler {
        Handler::Server(server) => server.framing,
        _ => SocketFraming::Zhit,
    };
    Listen {
        framing: Some(AnyFraming::Socket(framing)),
        wait: keys.wait.or(Some(Listen::SERVE_WAIT)),
        timeout: keys.timeout.or(pool.timeout).or(Some(Listen::SERVE_TIMEOUT)),
        ..keys
    }
}

/// A copy of the pool without the keys that need a restart to take effect.
fn reloaded_part(pool: &Pool) -> Pool {
    let mut pool = pool.clone();
    pool.listen = None;
    pool.has_overruled_reuse = false;
    pool.settings.clear(|setting| setting.change == Change::Restart);
    if let Some(server_settings) = pool.handler.server_settings_mut() {
        *server_settings = pool.settings.server;
    }
    pool
}

fn keys(keys: &[PublicKey]) -> String {
    list(keys.iter().map(PublicKey::short))
}

#[cfg(test)]
mod tests {
    use super::super::parse;
    use super::*;

    #[test]
    fn each_change_has_a_line_with_its_consequence() {
        let layout = |text: &str| parse("layout", &format!("cluster: a\n{text}"), None).unwrap();
        let now = layout(
            "insecure: true\nhosts: {alpha: 10.0.0.1:7420, beta: 10.0.0.2:7420}\npools: {one: {handler: [cat]}, two: {handler: [cat]}}\n",
        );
        assert_eq!(changes(&now, &now), [""; 0]);
        let next = layout(
            "insecure: true\nhosts: {alpha: 10.0.0.9:7420, gamma: 10.0.0.3:7420}\npools: {one: {handler: [sort]}, three: {handler: [cat]}}\n\
             timing: {interval: 2s}\nclient: {pool: one}\n",
        );
        assert_eq!(
            changes(&now, &next),
            [
                "host alpha: address 10.0.0.9:7420 instead of 10.0.0.1:7420",
                "host beta is removed: the other hosts disconnect from it",
                "host gamma is new",
                "pool one has changed: run zhit reload, or send SIGHUP to its workers",
                "pool three is new: start workers for it",
                "pool two is removed: its running workers keep their handler",
                "the heartbeat timing has changed: restart brokers and workers",
                "the client defaults have changed",
            ]
        );
        let guest = layout(
            "access: {web1: {key: zhit1jh42dunvxt0ttzdwx4ldktmpfdcd4g8g0fyaeqwdec2g4ejlspcqs4d9la, operator: true}}\n",
        );
        assert_eq!(
            changes(&guest, &layout("")),
            [
                "guest web1 is removed: Hits opened with its key end, and callers connected with its certificate may finish"
            ]
        );
    }

    #[test]
    fn another_number_of_processes_needs_a_restart() {
        let advice = |now: &str, next: &str| {
            let layout = |keys| {
                let text = format!("cluster: a\npools: {{one: {{handler: {{server: [cat], {keys}}}}}}}");
                parse("layout", &text, None).unwrap()
            };
            changes(&layout(now), &layout(next))
        };
        let reload = "pool one has changed: run zhit reload, or send SIGHUP to its workers";
        let restart = "pool one: processes 4 instead of 1; slots 4 instead of 1: restart its workers";
        assert_eq!(advice("processes: 1", "processes: 4"), [restart]);
        assert_eq!(advice("", "processes: 4"), [restart]);
        assert_eq!(advice("", "processes: 4, max_hits: 9"), [reload, restart]);
        assert_eq!(advice("", "processes: 1"), [reload]);
        // The word counts, even on a host where it stands for the same number.
        let cores = super::super::PoolSize::Auto.here();
        assert_eq!(
            advice(&format!("processes: {cores}"), "processes: auto"),
            [format!(
                "pool one: processes auto instead of {cores}; slots auto instead of {cores}: restart its workers"
            )]
        );
    }

    #[test]
    fn a_reload_applies_max_waiting_and_the_digest_covers_it() {
        let [now, next] = ["", ", max_waiting: 4"].map(|keys| {
            let text = format!("cluster: a\npools: {{one: {{handler: [cat], listen: {{address: a.sock{keys}}}}}}}");
            parse("layout", &text, None).unwrap()
        });
        assert_eq!(
            changes(&now, &next),
            ["listen of pool one: max_waiting 4 instead of none: run zhit reload"]
        );
        assert_ne!(now.digest(), next.digest());
    }

    #[test]
    fn the_keys_of_a_service_need_a_restart() {
        let layout = |keys: &str| {
            parse(
                "layout",
                &format!("cluster: a\npools: {{one: {{handler: [cat], {keys}}}}}"),
                None,
            )
            .unwrap()
        };
        let now = layout("record: hits, listen: {address: a.sock, wait: 10s}");
        let next = layout("record_failed: hits, on_broadcast: date, listen: {address: a.sock, mode: 0660, wait: 2s}");
        assert_eq!(
            changes(&now, &next),
            [
                "pool one: record none instead of hits; record_failed hits instead of none; on_broadcast \"date\" instead of none: \
                 restart its workers",
                "listen of pool one: mode 660 instead of 600; wait 2s instead of 10s: restart its zhit serve or zhit listen",
            ]
        );
    }
}
