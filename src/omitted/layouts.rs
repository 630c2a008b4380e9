//! Compares the layouts of the hosts that one reload has reached, to find those that missed a change. Pure.
//!
//! Hosts may differ on purpose: each can have its own pools or guests, or try a layout first. The difference that
//! matters most is a key or guest that the reload removed on one host and not on another. The command's own file plays
//! no part, because an operator's copy need not list any guests.

use std::collections::{BTreeMap, BTreeSet};

use zhit_core::protocol::mesh::LayoutDigest;
use zhit_core::protocol::message::Admitted;

use super::{Omitted, What};
use crate::term::fold;

/// The layout of a host's broker before and after the reload.
struct Change {
    host: String,
    before: LayoutDigest,
    after: LayoutDigest,
}

/// The layouts that a reload has seen.
#[derive(Default)]
pub(crate) struct Layouts {
    changes: Vec<Change>,
    /// The entries of each layout that some broker has listed. Of any other layout, only the hash is known.
    admitted: BTreeMap<LayoutDigest, Vec<Admitted>>,
}

/// Something that gets its owner into a host.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Credential<'a> {
    Key(&'a [u8]),
    /// Listeners admit a certificate by its name, whether or not the guest's entry has a key.
    Certificate(&'a str),
}

/// The hosts on which a removed key or certificate may still work.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct OldKeys {
    pub(crate) certain: Vec<String>,
    /// Their brokers did not list their keys.
    pub(crate) possible: Vec<String>,
}

impl Layouts {
    pub(crate) fn add_change(&mut self, host: &str, before: LayoutDigest, after: LayoutDigest) {
        let host = host.to_owned();
        self.changes.push(Change { host, before, after });
    }

    pub(crate) fn add_entries(&mut self, layout: LayoutDigest, admitted: Vec<Admitted>) {
        self.admitted.insert(layout, admitted);
    }

    /// The guests that lack a key in any of the layouts, and can therefore only be meant for TLS.
    fn keyless_guests(&self) -> BTreeSet<&str> {
        let entries = self.admitted.values().flatten();
        let keyless = entries.filter(|entry| is_guest(entry) && entry.keys.is_empty());
        keyless.map(|entry| entry.name.as_str()).collect()
    }

    pub(crate) fn has_keyless_guests(&self) -> bool {
        !self.keyless_guests().is_empty()
    }

    /// Whether the change from one known layout to another removes a key, or a guest without one.
    pub(crate) fn revokes(&self, before: LayoutDigest, after: LayoutDigest) -> bool {
        !self.removed_by(&before, &after).is_empty()
    }

    /// Whether the reload has removed a key or a guest on any host.
    pub(crate) fn has_revoked(&self) -> bool {
        !self.removed().is_empty()
    }

    /// A guest that has a key everywhere is tracked by that key alone, so renaming it revokes nothing.
    fn removed_by(&self, before: &LayoutDigest, after: &LayoutDigest) -> Vec<Credential<'_>> {
        let (Some(before), Some(after)) = (self.admitted.get(before), self.admitted.get(after)) else {
            return Vec::new();
        };
        let keyless = self.keyless_guests();
        let is_tracked = |credential: &Credential<'_>| match credential {
            Credential::Key(_) => true,
            Credential::Certificate(name) => keyless.contains(name),
        };
        let kept: BTreeSet<_> = after.iter().flat_map(credentials_of).collect();
        let all = before.iter().flat_map(credentials_of).filter(is_tracked);
        all.filter(|credential| !kept.contains(credential)).collect()
    }

    /// Adds each host that differs from the others to `omitted`, for its most serious difference. `has_keys` is set if
    /// the cluster uses keys.
    pub(crate) fn compare(&self, has_keys: bool, omitted: &mut Omitted) -> OldKeys {
        let mut rest: Vec<&Change> = self.changes.iter().collect();
        let removed = self.removed();
        let certain = self.find_revoked(&removed, omitted);
        rest.retain(|change| !certain.contains(&change.host));
        let mut possible = Vec::new();
        if has_keys {
            possible = self.find_unknown(!removed.is_empty(), omitted);
        }
        let others = self.find_other_entries(&rest, omitted);
        rest.retain(|change| !others.contains(&change.host));
        find_parted(&rest, omitted);
        OldKeys { certain, possible }
    }

    /// The credentials that the reload removed, each with the first host that did so.
    fn removed(&self) -> BTreeMap<Credential<'_>, &str> {
        let mut removed = BTreeMap::new();
        let mut seen = BTreeSet::new();
        for Change { host, before, after } in &self.changes {
            if seen.insert((before, after)) {
                for credential in self.removed_by(before, after) {
                    removed.entry(credential).or_insert(host.as_str());
                }
            }
        }
        removed
    }

    fn find_revoked(&self, removed: &BTreeMap<Credential<'_>, &str>, omitted: &mut Omitted) -> Vec<String> {
        let mut all = Vec::new();
        for (layout, group) in group_by(&self.changes, |change| change.after) {
            let mut key_owners = Vec::new();
            let mut certificate_owners = Vec::new();
            let mut removers = Vec::new();
            for entry in self.admitted.get(&layout).into_iter().flatten() {
                for (credential, host) in credentials_of(entry).filter_map(|one| Some((one, removed.get(&one)?))) {
                    match credential {
                        Credential::Key(_) => key_owners.push(entry.name.clone()),
                        Credential::Certificate(name) => certificate_owners.push(name.to_owned()),
                    }
                    removers.push((*host).to_owned());
                }
            }
            if !removers.is_empty() {
                let kinds = [("a key", key_owners), ("the certificate", certificate_owners)];
                let found = kinds.iter().filter(|(_, owners)| !owners.is_empty());
                let what: Vec<_> = found
                    .map(|(kind, owners)| format!("{kind} of {}", fold(owners)))
                    .collect();
                let (work, it) = if what.len() == 1 {
                    ("works", "it")
                } else {
                    ("work", "them")
                };
                let hosts = names(&group);
                let why = format!(
                    "{} still {work} on {}, although this reload removed {it} on {}; copy the new layout to {1}, and reload \
                     again",
                    what.join(" and "),
                    fold(&hosts),
                    fold(&removers)
                );
                omitted.add(What::Host, &hosts, why);
                all.extend(hosts);
            }
        }
        all
    }

    /// An unknown layout matters only if it differs from another host's, and the reload may have removed a key.
    fn find_unknown(&self, has_removed: bool, omitted: &mut Omitted) -> Vec<String> {
        let is_unknown = |layout: &LayoutDigest| !self.admitted.contains_key(layout);
        let may_remove = |change: &Change| {
            let is_known = self.admitted.contains_key(&change.before) && self.admitted.contains_key(&change.after);
            change.before != change.after && !is_known
        };
        let layouts: BTreeSet<_> = self.changes.iter().map(|change| change.after).collect();
        if layouts.len() < 2 || !(has_removed || self.changes.iter().any(may_remove)) {
            return Vec::new();
        }
        let is_doubtful = |change: &&Change| is_unknown(&change.after) || may_remove(change);
        let hosts = names(&self.changes.iter().filter(is_doubtful).collect::<Vec<_>>());
        let why = format!(
            "cannot tell whether a removed key still works, because the hosts have different layouts and the broker on {} \
             did not list its keys; compare the files yourself",
            fold(&hosts)
        );
        omitted.add(What::Host, &hosts, why);
        let unknown = self.changes.iter().filter(|change| is_unknown(&change.after));
        unknown.map(|change| change.host.clone()).collect()
    }

    fn find_other_entries(&self, changes: &[&Change], omitted: &mut Omitted) -> Vec<String> {
        let mut groups = group_by(changes.iter().copied(), |change| self.admitted.get(&change.after));
        groups.remove(&None);
        let Some((Some(usual), usual_hosts)) = take_usual(&mut groups) else {
            return Vec::new();
        };
        let usual: BTreeSet<&Admitted> = usual.iter().collect();
        let mut all = Vec::new();
        for (entries, group) in groups {
            let entries: BTreeSet<&Admitted> = entries.into_iter().flatten().collect();
            let differing = entries.symmetric_difference(&usual).map(|entry| entry.name.clone());
            let hosts = names(&group);
            let why = format!(
                "the layouts on {} and on {} disagree about {} under hosts or access; {ADVICE}",
                fold(&hosts),
                fold(&usual_hosts),
                fold(&differing.collect::<Vec<_>>())
            );
            omitted.add(What::Host, &hosts, why);
            all.extend(hosts);
        }
        all
    }
}

const ADVICE: &str = "unless that is intended, copy one layout to all hosts, and reload again";

/// Finds hosts whose layouts were equal before the reload, and now differ.
fn find_parted(changes: &[&Change], omitted: &mut Omitted) {
    for were_equal in group_by(changes.iter().copied(), |change| change.before).into_values() {
        let mut groups = group_by(were_equal, |change| change.after);
        let Some((_, usual)) = take_usual(&mut groups) else {
            continue;
        };
        let hosts = names(&groups.into_values().flatten().collect::<Vec<_>>());
        let why = format!(
            "the layouts on {} and on {} were equal before this reload, and now differ; {ADVICE}",
            fold(&hosts),
            fold(&usual)
        );
        omitted.add(What::Host, &hosts, why);
    }
}

const fn is_guest(entry: &Admitted) -> bool {
    entry.rights.is_some()
}

fn credentials_of(entry: &Admitted) -> impl Iterator<Item = Credential<'_>> {
    let keys = entry.keys.iter().map(|key| Credential::Key(key.as_slice()));
    keys.chain(is_guest(entry).then_some(Credential::Certificate(&entry.name)))
}

fn names(changes: &[&Change]) -> Vec<String> {
    changes.iter().map(|change| change.host.clone()).collect()
}

fn group_by<'a, K: Ord>(
    changes: impl IntoIterator<Item = &'a Change>,
    key_of: impl Fn(&Change) -> K,
) -> BTreeMap<K, Vec<&'a Change>> {
    let mut groups: BTreeMap<K, Vec<&Change>> = BTreeMap::new();
    for change in changes {
        groups.entry(key_of(change)).or_default().push(change);
    }
    groups
}

/// Removes the group that the others are compared with: one that has a new layout, or else the largest one. Among
/// equals, it has the host whose name comes first.
fn take_usual<K: Ord + Copy>(groups: &mut BTreeMap<K, Vec<&Change>>) -> Option<(K, Vec<String>)> {
    let rank = |group: &[&Change]| {
        let is_new = group.iter().any(|change| change.before != change.after);
        (is_new, group.len(), std::cmp::Reverse(names(group).into_iter().min()))
    };
    let key = *groups.iter().max_by_key(|(_, group)| rank(group))?.0;
    Some((key, names(&groups.remove(&key)?)))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    /// Each layout is a word with one letter for each guest, whose key is that letter. A capital is the same
    /// guest without a key, and a digit stands for other settings. A host whose name begins with `old` reports only
    /// hashes.
    fn compare(hosts: &[(&str, &str, &str)]) -> (OldKeys, Vec<String>) {
        let mut layouts = Layouts::default();
        for (host, before, after) in hosts {
            let digests = [before, after].map(|word| xxhash_rust::xxh3::xxh3_128(word.as_bytes()).to_be_bytes());
            layouts.add_change(host, digests[0], digests[1]);
            for (word, digest) in [before, after].into_iter().zip(digests) {
                let guests = word.bytes().filter(u8::is_ascii_alphabetic).map(|letter| Admitted {
                    name: char::from(letter.to_ascii_lowercase()).to_string(),
                    keys: Vec::from_iter(letter.is_ascii_lowercase().then(|| [letter; 32].into())),
                    rights: Some(0),
                });
                if !host.starts_with("old") {
                    layouts.add_entries(digest, guests.collect());
                }
            }
        }
        let mut omitted = Omitted::default();
        let old_keys = layouts.compare(true, &mut omitted);
        let causes = omitted.notes().map(|note| note.split(';').next().unwrap().to_owned());
        (old_keys, causes.collect())
    }

    #[test]
    fn hosts_that_agree_or_have_always_had_their_own_pools_cause_no_note() {
        for hosts in [
            [("one", "ab", "a"), ("two", "ab", "a")],
            [("one", "ab1", "a1"), ("two", "ab2", "a2")],
            [("one", "a1", "a3"), ("two", "a2", "a2")],
            [("one", "ab", "a"), ("old", "ab", "a")],
            [("one", "a1", "a3"), ("old", "a2", "a2")],
            [("old1", "ab", "a"), ("old2", "ab", "a")],
            [("one", "a", "a"), ("two", "ab", "a")],
            [("one", "aB", "a"), ("two", "aB", "a")],
            [("one", "ab", "aB"), ("two", "ab", "aB")],
        ] {
            assert_eq!(compare(&hosts), (OldKeys::default(), Vec::new()), "{hosts:?}");
        }
    }

    #[test]
    fn a_removed_key_that_still_works_is_found_in_any_order_and_on_a_broker_whose_layout_another_has_listed() {
        for (missed, before, after) in [
            ("two", "ab", "ab"),
            ("two", "ab2", "ab3"),
            ("two", "a", "ab"),
            ("old", "ab", "ab"),
        ] {
            let mut hosts = [("one", "ab", "a"), (missed, before, after)];
            for _ in 0..2 {
                let (old_keys, notes) = compare(&hosts);
                assert_eq!(old_keys.certain, [missed]);
                let note = format!("a key of b still works on {missed}, although this reload removed it on one");
                assert_eq!(notes, [note]);
                hosts.reverse();
            }
        }
    }

    #[test]
    fn a_removed_guest_is_found_by_its_name_if_either_host_lists_it_without_a_key() {
        let certificate = "the certificate of b still works on two, although this reload removed it on one";
        for (before, after, missed, note) in [
            ("aB", "a", "aB", certificate),
            ("aB", "a", "ab", certificate),
            ("ab", "a", "aB", certificate),
            (
                "ab",
                "aB",
                "ab",
                "a key of b still works on two, although this reload removed it on one",
            ),
            (
                "aB",
                "",
                "aB",
                "a key of a and the certificate of b still work on two, although this reload removed them on one",
            ),
        ] {
            let mut hosts = [("one", before, after), ("two", missed, missed)];
            for _ in 0..2 {
                let (old_keys, notes) = compare(&hosts);
                assert_eq!(old_keys.certain, ["two"], "{hosts:?}");
                assert_eq!(notes, [note]);
                hosts.reverse();
            }
        }
        let (old_keys, _) = compare(&[("one", "aB", "a"), ("old", "ab", "ab")]);
        assert_eq!(old_keys.possible, ["old"]);
    }

    #[test]
    fn other_differences_name_both_sides() {
        for (hosts, note) in [
            (
                [("one", "a", "a"), ("two", "ab", "ab")],
                "the layouts on two and on one disagree about b under hosts or access",
            ),
            (
                [("one", "a", "a"), ("two", "a", "ab")],
                "the layouts on one and on two disagree about b under hosts or access",
            ),
            (
                [("one", "aB", "aB"), ("two", "aB", "ab")],
                "the layouts on one and on two disagree about b under hosts or access",
            ),
            (
                [("one", "a1", "a1"), ("two", "a1", "a2")],
                "the layouts on one and on two were equal before this reload, and now differ",
            ),
        ] {
            assert_eq!(compare(&hosts), (OldKeys::default(), vec![note.to_owned()]));
        }
    }

    #[test]
    fn a_broker_with_an_unknown_layout_may_have_kept_the_key() {
        let (old_keys, notes) = compare(&[("one", "ab1", "a1"), ("old", "ab2", "ab2")]);
        assert_eq!(old_keys.certain, [""; 0]);
        assert_eq!(old_keys.possible, ["old"]);
        assert_matches!(&notes[..], [note] if note.contains("on old did not list its keys"));
    }
}
