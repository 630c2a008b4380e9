//! Compares two layouts, for people.

use std::collections::{BTreeMap, BTreeSet};

use zhit_core::key::PublicKey;

use super::Layout;

/// Describes what changes if a cluster gets the layout `next` instead of `now`: a line for each change.
pub fn changes(now: &Layout, next: &Layout) -> Vec<String> {
    let mut lines = Vec::new();
    if now.cluster != next.cluster {
        lines.push(format!("the cluster is {} instead of {}", next.cluster, now.cluster));
    }
    let fates = ["is new", "is removed: the other hosts disconnect from it"];
    lines.extend(of_each("host", [&now.entries(), &next.entries()], fates, |host| {
        let ports = host.direct_ports.as_ref();
        let ports = ports.map(|ports| format!("{}-{}", ports.start(), ports.end()));
        vec![
            ("address", list(&host.address)),
            ("srv", list(&host.srv)),
            ("key", keys(&host.keys)),
            ("direct_ports", list(&ports)),
            ("tags", list(&host.tags)),
        ]
    }));
    let fates = [
        "is new",
        "is removed: Hits that it has opened with its key end, and pages that are connected with its certificate finish",
    ];
    lines.extend(of_each("guest", [&now.access, &next.access], fates, |guest| {
        let pools = if guest.operator {
            "all".to_owned()
        } else {
            list(&guest.pools)
        };
        vec![
            ("key", keys(&guest.keys)),
            ("pools", pools),
            ("hits", list(&guest.hits)),
        ]
    }));
    let fates = [
        "is new: start workers for it",
        "is removed: its running workers keep their handler",
    ];
    lines.extend(of_each("pool", [&now.pools, &next.pools], fates, |_| Vec::new()));
    if now.insecure != next.insecure {
        lines.push(if next.insecure {
            "hosts need no keys: anyone who can connect can run commands as the workers' user".to_owned()
        } else {
            "hosts need keys: restart brokers and workers".to_owned()
        });
    }
    if now.timing != next.timing {
        lines.push("the timing of heartbeats has changed: restart brokers and workers".to_owned());
    }
    if now.client != next.client {
        lines.push("the defaults of clients have changed".to_owned());
    }
    lines
}

/// A line for each name that is new, removed or different. `facts` returns the properties to compare.
fn of_each<T: PartialEq>(
    what: &str,
    [now, next]: [&BTreeMap<String, T>; 2],
    [is_new, is_removed]: [&str; 2],
    facts: impl Fn(&T) -> Vec<(&'static str, String)>,
) -> Vec<String> {
    let names: BTreeSet<&String> = now.keys().chain(next.keys()).collect();
    let changed = names.into_iter().filter(|name| now.get(*name) != next.get(*name));
    let lines = changed.map(|name| match (now.get(name), next.get(name)) {
        (Some(now), Some(next)) => {
            let facts = facts(now)
                .into_iter()
                .zip(facts(next))
                .filter(|(now, next)| now != next);
            let facts: Vec<_> = facts
                .map(|((fact, now), (_, next))| format!("{fact} {next} instead of {now}"))
                .collect();
            if facts.is_empty() {
                format!(
                    "{what} {name} has changed: send SIGHUP to its workers; to change the number of slots, restart them"
                )
            } else {
                format!("{what} {name}: {}", facts.join("; "))
            }
        }
        (None, _) => format!("{what} {name} {is_new}"),
        (_, None) => format!("{what} {name} {is_removed}"),
    });
    lines.collect()
}

fn keys(keys: &[PublicKey]) -> String {
    list(&keys.iter().map(PublicKey::short).collect::<Vec<_>>())
}

fn list<'a, T: ToString + 'a>(all: impl IntoIterator<Item = &'a T>) -> String {
    let all: Vec<String> = all.into_iter().map(ToString::to_string).collect();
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
                "pool one has changed: send SIGHUP to its workers; to change the number of slots, restart them",
                "pool three is new: start workers for it",
                "pool two is removed: its running workers keep their handler",
                "the timing of heartbeats has changed: restart brokers and workers",
                "the defaults of clients have changed",
            ]
        );
        let guest = layout(
            "access: {web1: {key: zhit1jh42dunvxt0ttzdwx4ldktmpfdcd4g8g0fyaeqwdec2g4ejlspcqs4d9la, operator: true}}\n",
        );
        assert_eq!(
            changes(&guest, &layout("")),
            [
                "guest web1 is removed: Hits that it has opened with its key end, and pages that are connected with its \
                 certificate finish"
            ]
        );
    }
}
