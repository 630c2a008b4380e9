//! Shortens lists of names: `alpha/w[1-8],beta/w3`. Pure.

use std::collections::{BTreeMap, BTreeSet};

/// Combines names that differ only in their last number, and sorts the result.
pub fn fold(names: &[String]) -> String {
    let mut stems: BTreeMap<&str, BTreeSet<u64>> = BTreeMap::new();
    let mut all = Vec::new();
    for name in names {
        let stem = name.trim_end_matches(|c: char| c.is_ascii_digit());
        let digits = &name[stem.len()..];
        // w01 is another name than w1, so it stays as it is.
        match digits.parse() {
            Ok(number) if digits == "0" || !digits.starts_with('0') => {
                stems.entry(stem).or_default().insert(number);
            }
            _ => all.push(name.clone()),
        }
    }
    for (stem, numbers) in stems {
        let numbers: Vec<u64> = numbers.into_iter().collect();
        if let [number] = &numbers[..] {
            all.push(format!("{stem}{number}"));
            continue;
        }
        let ranges = numbers.chunk_by(|one, next| one + 1 == *next);
        let ranges = ranges.map(|range| match range {
            [first, .., last] => format!("{first}-{last}"),
            one => one.iter().map(u64::to_string).collect(),
        });
        all.push(format!("{stem}[{}]", ranges.collect::<Vec<_>>().join(",")));
    }
    all.sort();
    all.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_become_ranges() {
        let folded = |names: &[&str]| fold(&names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>());
        assert_eq!(folded(&[]), "");
        assert_eq!(folded(&["alpha/w3"]), "alpha/w3");
        assert_eq!(
            folded(&["alpha/w2", "alpha/w1", "alpha/w3", "alpha/w9"]),
            "alpha/w[1-3,9]"
        );
        assert_eq!(
            folded(&["beta/w1", "alpha/w1", "alpha/w2", "beta/w2"]),
            "alpha/w[1-2],beta/w[1-2]"
        );
        assert_eq!(folded(&["a/w1", "a/w01", "b", "a/w1"]), "a/w01,a/w1,b");
        assert_eq!(
            folded(&["x/w18446744073709551615", "x/w99999999999999999999"]),
            "x/w18446744073709551615,x/w99999999999999999999"
        );
    }
}
