//! Describes the differences between two layouts.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::path::PathBuf;
use std::time::Duration;

use zhit_core::key::PublicKey;
use zhit_core::protocol::SocketFraming;

use super::{Change, FixedSettings, Guest, Host, Layout, Pool};

/// Describes what changes if a cluster switches from the layout `now` to `next`, one line per change.
pub fn changes(now: &Layout, next: &Layout) -> Vec<String> {
    let mut lines = Vec::new();
    if now.cluster != next.cluster {
        lines.push(format!("the cluster is {} instead of {}", next.cluster, now.cluster));
    }
    let fates = ["is new", "is removed: the other hosts disconnect from it"];
    lines.extend(of_each(
        "host",
        [&now.entries(), &next.entries()],
        fates,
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
    let fates = [
        "is new",
        "is removed: Hits opened with its key end, and callers connected with its certificate may finish",
    ];
    lines.extend(of_each(
        "guest",
        [&now.access, &next.access],
        fates,
        by_facts("guest", |guest: &Guest| {
            let pools = if guest.operator {
                "all".to_owned()
            } else {
                list(&guest.pools)
            };
            vec![("key", keys(&guest.keys)), ("pools", pools), ("hits", list(guest.hits))]
        }),
    ));
    let fates = [
        "is new: start workers for it",
        "is removed: its running workers keep their handler",
    ];
    lines.extend(of_each("pool", [&now.pools, &next.pools], fates, pool_changes));
    if now.insecure != next.insecure {
        lines.push(if next.insecure {
            "hosts need no keys: anyone who can connect can run commands as the workers' user".to_owned()
        } else {
            "hosts need keys: restart brokers and workers".to_owned()
        });
    }
    if now.timing != next.timing {
        lines.push("the heartbeat timing has changed: restart brokers and workers".to_owned());
    }
    if now.client != next.client {
        lines.push("the client defaults have changed".to_owned());
    }
    lines
}

/// The keys of an entry, each with its value formatted for display.
type Facts = Vec<(&'static str, String)>;

/// The lines for each name that is new, removed or different. `compare` describes an entry that differs.
fn of_each<T: PartialEq>(
    what: &str,
    [now, next]: [&BTreeMap<String, T>; 2],
    [is_new, is_removed]: [&str; 2],
    compare: impl Fn(&str, &T, &T) -> Vec<String>,
) -> Vec<String> {
    let names: BTreeSet<&String> = now.keys().chain(next.keys()).collect();
    let changed = names.into_iter().filter(|name| now.get(*name) != next.get(*name));
    let lines = changed.flat_map(|name| match (now.get(name), next.get(name)) {
        (Some(now), Some(next)) => compare(name, now, next),
        (None, _) => vec![format!("{what} {name} {is_new}")],
        (_, None) => vec![format!("{what} {name} {is_removed}")],
    });
    lines.collect()
}

/// Compares two entries by these facts, in one line.
fn by_facts<T>(what: &str, facts: fn(&T) -> Facts) -> impl Fn(&str, &T, &T) -> Vec<String> {
    move |name, now, next| {
        let line = differences(facts(now), facts(next)).map(|text| format!("{what} {name}: {text}"));
        vec![line.unwrap_or_else(|| format!("{what} {name} has changed"))]
    }
}

fn differences(now: Facts, next: Facts) -> Option<String> {
    let changed = now.into_iter().zip(next).filter(|(now, next)| now != next);
    let texts = changed.map(|((fact, now), (_, next))| format!("{fact} {next} instead of {now}"));
    Some(texts.collect::<Vec<_>>().join("; ")).filter(|text| !text.is_empty())
}

/// Describes a pool's changes, with one line for each way of applying them.
fn pool_changes(name: &str, now: &Pool, next: &Pool) -> Vec<String> {
    let mut restarts = FixedSettings::of(&now.settings).differences(&FixedSettings::of(&next.settings));
    let changes_processes = restarts.iter().any(|difference| difference.name == "processes");
    // The line about reloading already says how to change the number of slots.
    restarts.retain(|difference| difference.name != "slots");
    let changes_slots = now.settings.worker.slots != next.settings.worker.slots;
    // Adding `processes: 1` leaves the number of processes unchanged, but makes a single-slot process belong to its Hit.
    let changes_ownership = !changes_processes && now.settings.upkeep.processes != next.settings.upkeep.processes;

    let mut lines = Vec::new();
    if changes_slots || changes_ownership || reloaded_part(now) != reloaded_part(next) {
        lines.push(format!(
            "pool {name} has changed: run zhit reload, or send SIGHUP to its workers; to change the number of slots, restart them"
        ));
    }
    if !restarts.is_empty() {
        let texts: Vec<String> = restarts
            .iter()
            .map(|difference| format!("{} {} instead of {}", difference.name, difference.next, difference.now))
            .collect();
        lines.push(format!("pool {name}: {}: restart its workers", texts.join("; ")));
    }
    if let Some(text) = differences(listener_facts(now), listener_facts(next)) {
        lines.push(format!(
            "listen of pool {name}: {text}: restart its zhit serve or zhit listen"
        ));
    }
    lines
}

/// A copy of the pool without the keys that need a restart to take effect.
fn reloaded_part(pool: &Pool) -> Pool {
    let mut pool = pool.clone();
    pool.listen = None;
    pool.settings.clear(|setting| setting.change == Change::Restart);
    if let Some(upkeep) = pool.handler.upkeep_mut() {
        *upkeep = pool.settings.upkeep;
    }
    pool
}

fn listener_facts(pool: &Pool) -> Facts {
    let listen = pool.listen.clone().unwrap_or_default();
    let time = |time: Option<Duration>| list(time.map(humantime::format_duration));
    let tls = |index: usize| path(listen.tls.as_ref().map(|files| &files[index]));
    let is_raw = listen.framing == Some(SocketFraming::Raw);
    vec![
        ("address", list(&listen.address)),
        ("mode", list(listen.mode.map(|mode| format!("{mode:03o}")))),
        ("group", list(&listen.group)),
        ("tls_cert", tls(0)),
        ("tls_key", tls(1)),
        ("tls_clients", tls(2)),
        ("insecure", listen.insecure.to_string()),
        ("framing", if is_raw { "raw" } else { "zhit" }.to_owned()),
        ("server_speaks_first", listen.server_speaks_first.to_string()),
        ("wait", time(listen.wait)),
        ("timeout", time(listen.timeout)),
        ("ttl", time(listen.ttl)),
        ("idle", time(listen.idle)),
        ("limit", list(listen.limit)),
    ]
}

fn path(path: Option<&PathBuf>) -> String {
    list(&path.map(|path| path.display()))
}

fn keys(keys: &[PublicKey]) -> String {
    list(keys.iter().map(PublicKey::short))
}

fn list(all: impl IntoIterator<Item: Display>) -> String {
    let all: Vec<String> = all.into_iter().map(|one| one.to_string()).collect();
    if all.is_empty() {
        "none".to_owned()
    } else {
        all.join(", ")
    }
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
                "pool one has changed: run zhit reload, or send SIGHUP to its workers; to change the number of slots, restart them",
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
        let reload = "pool one has changed: run zhit reload, or send SIGHUP to its workers; to change the number of slots, restart them";
        let restart = "pool one: processes 4 instead of 1: restart its workers";
        assert_eq!(advice("processes: 1", "processes: 4"), [restart]);
        assert_eq!(advice("", "processes: 4"), [restart]);
        assert_eq!(advice("", "processes: 4, max_hits: 9"), [reload, restart]);
        assert_eq!(advice("", "processes: 1"), [reload]);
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
                "listen of pool one: mode 660 instead of none; wait 2s instead of 10s: restart its zhit serve or zhit listen",
            ]
        );
    }
}
