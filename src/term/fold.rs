//! Shortens lists of hosts and workers to patterns for `--to`, such as `node[01-40]/w[1-8],beta/w3`. Pure.

use std::collections::{BTreeMap, BTreeSet};

/// Combines only names that differ in a final number without leading zeros, and sorts the result:
/// `n1/w[1-8],n2/w[1-8]`. Scripts may read these lists in the output of `zhit ping` and `zhit reload`. Use a
/// [`NameFolder`] if people may pass the result to `--to`.
pub fn fold(names: &[String]) -> String {
    let mut patterns = Vec::new();
    let mut groups: BTreeMap<&str, Vec<Number<'_>>> = BTreeMap::new();
    let distinct: BTreeSet<&String> = names.iter().collect();
    for name in distinct {
        match numbers_in(name).into_iter().next() {
            Some(last) if last.after.is_empty() && last.digits == last.value.to_string() => {
                groups.entry(last.before).or_default().push(last);
            }
            _ => patterns.push(name.clone()),
        }
    }
    for (before, mut numbers) in groups {
        numbers.sort_by_key(|number| number.value);
        match &numbers[..] {
            [single] => patterns.push(single.name.to_owned()),
            several => patterns.push(format!("{before}[{}]", ranges(several))),
        }
    }
    patterns.sort();
    patterns.join(",")
}

/// Folds the names of one cluster, so that each list selects exactly its workers.
#[derive(Clone, Debug, Default)]
pub struct NameFolder {
    /// Hosts that a range cannot select on their own, because ranges ignore leading zeros. For example, a range that
    /// matches `web1` also matches `web01`.
    lookalikes: BTreeSet<String>,
}

impl NameFolder {
    /// A folder for a cluster with these hosts.
    pub fn new(hosts: &[String]) -> Self {
        let hosts = hosts.iter().map(String::as_str).collect();
        Self {
            lookalikes: lookalikes(&hosts).into_iter().map(str::to_owned).collect(),
        }
    }

    /// Combines the workers of each host, and then the hosts that have the same workers. The result is sorted.
    pub fn fold(&self, names: &[String]) -> String {
        let mut patterns = Vec::new();
        let mut workers_by_host: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        // Group the hosts by what follows the host name: either nothing, or a slash and a list of workers.
        let mut hosts_by_ending: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
        for name in names {
            if name.contains('[') {
                // This is a pattern already, and ranges cannot be nested.
                patterns.push(name.clone());
            } else if let Some((host, worker)) = name.split_once('/') {
                workers_by_host.entry(host).or_default().insert(worker);
            } else {
                hosts_by_ending.entry(String::new()).or_default().insert(name);
            }
        }
        for (host, workers) in workers_by_host {
            for folded in fold_numbers(&workers, &BTreeSet::new()) {
                hosts_by_ending.entry(format!("/{folded}")).or_default().insert(host);
            }
        }
        for (ending, hosts) in hosts_by_ending {
            for folded in fold_numbers(&hosts, &self.lookalikes) {
                patterns.push(folded + &ending);
            }
        }
        patterns.sort();
        patterns.join(",")
    }
}

/// A number in a name.
struct Number<'a> {
    name: &'a str,
    before: &'a str,
    digits: &'a str,
    after: &'a str,
    value: u64,
}

impl Number<'_> {
    /// Whether `next` continues this number's range, with the same padding.
    fn is_followed_by(&self, next: &Self) -> bool {
        let width = self.digits.len();
        self.value.checked_add(1) == Some(next.value) && format!("{:0width$}", next.value) == next.digits
    }
}

/// The numbers in a name, the last one first. Those that are too large for a range are left out.
fn numbers_in(name: &str) -> Vec<Number<'_>> {
    let mut numbers = Vec::new();
    let mut rest = name;
    while let Some(last_digit) = rest.rfind(|c: char| c.is_ascii_digit()) {
        let end = last_digit + 1;
        rest = name[..end].trim_end_matches(|c: char| c.is_ascii_digit());
        let digits = &name[rest.len()..end];
        if let Ok(value) = digits.parse() {
            numbers.push(Number {
                name,
                before: rest,
                digits,
                after: &name[end..],
                value,
            });
        }
    }
    numbers
}

/// The names that differ from another one only in leading zeros.
fn lookalikes<'a>(names: &BTreeSet<&'a str>) -> BTreeSet<&'a str> {
    let mut spellings: BTreeMap<(&str, u64, &str), Vec<&str>> = BTreeMap::new();
    for number in names.iter().flat_map(|name| numbers_in(name)) {
        let meaning = (number.before, number.value, number.after);
        spellings.entry(meaning).or_default().push(number.name);
    }
    spellings
        .into_values()
        .filter(|names| names.len() > 1)
        .flatten()
        .collect()
}

/// Combines names that differ in one number, except those to `keep_single`. It tries the last number of each name
/// first.
fn fold_numbers(names: &BTreeSet<&str>, keep_single: &BTreeSet<String>) -> Vec<String> {
    let ambiguous = lookalikes(names);
    let mut singles = names.clone();
    let mut patterns = Vec::new();
    for position in 0.. {
        let mut groups: BTreeMap<(&str, &str), Vec<Number<'_>>> = BTreeMap::new();
        for name in &singles {
            if !ambiguous.contains(name)
                && !keep_single.contains(*name)
                && let Some(number) = numbers_in(name).into_iter().nth(position)
            {
                groups.entry((number.before, number.after)).or_default().push(number);
            }
        }
        if groups.is_empty() {
            break;
        }
        for ((before, after), mut numbers) in groups {
            if numbers.len() == 1 {
                continue;
            }
            for number in &numbers {
                singles.remove(number.name);
            }
            numbers.sort_by_key(|number| number.value);
            patterns.push(format!("{before}[{}]{after}", ranges(&numbers)));
        }
    }
    patterns.extend(singles.into_iter().map(str::to_owned));
    patterns
}

/// Sorted numbers as a text such as `1-3,9`.
fn ranges(numbers: &[Number<'_>]) -> String {
    let ranges = numbers.chunk_by(Number::is_followed_by).map(|range| match range {
        [first, .., last] => format!("{}-{}", first.digits, last.digits),
        single => single.iter().map(|number| number.digits).collect(),
    });
    ranges.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use xxhash_rust::xxh3::xxh3_64_with_seed;
    use zhit_core::broadcast::target::Glob;

    use super::*;

    fn names(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn numbers_become_ranges() {
        for (list, expected) in [
            ("", ""),
            ("alpha/w3", "alpha/w3"),
            ("alpha/w2 alpha/w1 alpha/w3 alpha/w9", "alpha/w[1-3,9]"),
            ("beta/w1 alpha/w1 alpha/w2 beta/w2", "alpha/w[1-2],beta/w[1-2]"),
            ("a/w1 a/w01 b a/w1", "a/w01,a/w1,b"),
            (
                "x/w18446744073709551615 x/w99999999999999999999",
                "x/w18446744073709551615,x/w99999999999999999999",
            ),
            ("n09/w1 n10/w1 n08/w1 n12/w1 n11/w1 n11/w2", "n11/w[1-2],n[08-10,12]/w1"),
            ("n9 n10 n011", "n[9-10,011]"),
            ("web1.dc2 web2.dc2 db1.dc1 db1.dc2", "db1.dc[1-2],web[1-2].dc2"),
            ("a/w[1-2000] a/w[1-3000]", "a/w[1-2000],a/w[1-3000]"),
        ] {
            assert_eq!(NameFolder::default().fold(&names(list)), expected);
        }
    }

    #[test]
    fn the_lists_of_ping_and_reload_fold_only_a_plain_final_number() {
        for (list, expected) in [
            ("n1/w10 n1/w9 n2/w9 n2/w10 n3/w1", "n1/w[9-10],n2/w[9-10],n3/w1"),
            ("n01 n02 n1 n2 n2", "n01,n02,n[1-2]"),
            ("web1.dc web2.dc", "web1.dc,web2.dc"),
        ] {
            assert_eq!(fold(&names(list)), expected);
        }
    }

    #[test]
    fn a_host_is_listed_singly_if_a_range_would_select_another() {
        let folder = NameFolder::new(&names("web1 web01 web02 web03"));
        assert_eq!(
            folder.fold(&names("web01/w1 web02/w1 web03/w1")),
            "web01/w1,web[02-03]/w1"
        );
    }

    #[test]
    fn each_folded_list_selects_exactly_its_workers() {
        let mut lists_with_host_ranges = 0;
        for seed in 0..400 {
            let mut draws = 0_u64;
            let mut below = |limit: usize| {
                draws += 1;
                xxh3_64_with_seed(&draws.to_le_bytes(), seed) as usize % limit
            };
            let mut hosts = BTreeSet::new();
            for _ in 0..=below(30) {
                let before = ["n", "n", "n", "", "r1-n", "r01-n", "r2-n"][below(7)];
                let after = ["", "", "", ".dc1", ".dc01", "a"][below(6)];
                let width = below(4);
                let number = [0, 8, 98][below(3)] + below(4);
                hosts.insert(format!("{before}{number:0width$}{after}"));
            }
            let hosts: Vec<String> = hosts.into_iter().collect();
            let (mut workers, mut listed, mut meant) = (Vec::new(), Vec::new(), Vec::new());
            for host in &hosts {
                let own = [1, 2, 10].map(|number| format!("{host}/w{number}"));
                let kind = below(5);
                let count = [3, 0, 1, 1, 2][kind];
                meant.extend_from_slice(&own[..count]);
                if kind == 0 {
                    // An unreachable host represents all of its workers.
                    listed.push(host.clone());
                } else {
                    listed.extend_from_slice(&own[..count]);
                }
                workers.extend(own);
            }
            if listed.is_empty() {
                continue;
            }
            let folded = NameFolder::new(&hosts).fold(&listed);
            let globs = Glob::parse_list(&folded).unwrap();
            workers.retain(|worker| globs.iter().any(|glob| glob.matches(worker)));
            assert_eq!(workers, meant, "seed {seed}: {folded}");
            for glob in &globs {
                let warns = hosts.iter().any(|host| glob.matches_other_width(host));
                assert!(!warns, "seed {seed}: {folded}");
            }
            lists_with_host_ranges += u32::from(folded.contains("]/"));
        }
        assert!(lists_with_host_ranges > 100, "{lists_with_host_ranges}");
    }
}
