//! The order of `--in-order`. Pure.

use super::Targets;
use super::member::Recipient;

/// Sorts workers by the first pattern of `--to` that matches them, then by host, then by number.
pub(super) fn sort(recipients: &mut [Recipient], targets: &Targets) {
    recipients.sort_by_cached_key(|one| {
        // The name itself separates `web01` from `web1`.
        let host = (natural_key(&one.host), one.host.clone());
        (first_match(one, targets), host, one.id.worker)
    });
}

/// The position of the first name that matches or, if `--to` has no names, of the first tag. A host whose workers are
/// unknown goes where its first worker could have been.
fn first_match(one: &Recipient, targets: &Targets) -> usize {
    let position = if targets.globs.is_empty() {
        targets.tags.iter().position(|tag| tag.includes(&one.host, &one.pool))
    } else if one.is_whole_host() {
        targets.globs.iter().position(|glob| glob.matches_host(&one.host))
    } else {
        let name = one.name();
        targets.globs.iter().position(|glob| glob.matches(&name))
    };
    position.unwrap_or(usize::MAX)
}

/// A key that puts `web2` before `web10`. It holds each run of text, followed by the length and digits of the number
/// after it, so numbers of any size compare by value.
fn natural_key(name: &str) -> Vec<(String, usize, String)> {
    let mut key = Vec::new();
    let mut rest = name;
    while !rest.is_empty() {
        let (text, tail) = rest.split_at(rest.find(|c: char| c.is_ascii_digit()).unwrap_or(rest.len()));
        rest = tail.trim_start_matches(|c: char| c.is_ascii_digit());
        let digits = tail[..tail.len() - rest.len()].trim_start_matches('0');
        key.push((text.to_owned(), digits.len(), digits.to_owned()));
    }
    key
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broadcast::target::{Glob, Tagged};
    use crate::broadcast::testing::member;
    use crate::protocol::message::ListedWorker;

    /// Sorts a list such as `a/w1 b`. Workers with the number 9 serve the pool `db`.
    fn sorted(names: &str, to: Option<&str>, tags: &[Tagged]) -> String {
        let recipient = |name: &str| match name.split_once("/w") {
            None => Recipient::new(name, 0, ListedWorker::default()),
            Some((host, number)) => {
                let listed = ListedWorker {
                    member: member(number.parse().unwrap()),
                    pool: if number == "9" { "db" } else { "web" }.to_owned(),
                    ..ListedWorker::default()
                };
                Recipient::new(host, 0, listed)
            }
        };
        let mut all: Vec<Recipient> = names.split(' ').map(recipient).collect();
        let targets = Targets {
            globs: to.map_or_default(|to| Glob::parse_list(to).unwrap()),
            tags: tags.to_vec(),
            ..Targets::default()
        };
        sort(&mut all, &targets);
        all.iter().map(Recipient::name).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_worker_belongs_to_the_first_pattern_that_matches() {
        let all = "a/w1 a/w2 b/w1 b/w2 c";
        assert_eq!(sorted(all, Some("b,c,*"), &[]), "b/w1 b/w2 c a/w1 a/w2");
        assert_eq!(sorted(all, Some("*/w2,b,a"), &[]), "a/w2 b/w2 c b/w1 a/w1");
    }

    #[test]
    fn numbers_sort_by_value_within_a_pattern() {
        let all = "web10/w1 web2/w10 web2/w2 web02/w3 r10n1/w1 r9n10/w1 r9n2/w1 web99999999999999999999999/w1";
        let expected = "r9n2/w1 r9n10/w1 r10n1/w1 web02/w3 web2/w2 web2/w10 web10/w1 web99999999999999999999999/w1";
        assert_eq!(sorted(all, None, &[]), expected);
        assert_eq!(sorted("n3/w1 n1/w1", Some("n[3,1]"), &[]), "n1/w1 n3/w1");
    }

    #[test]
    fn tags_count_as_patterns_unless_there_are_names() {
        let tags = [
            Tagged {
                pools: ["db".to_owned()].into(),
                ..Tagged::default()
            },
            Tagged {
                hosts: ["b".to_owned()].into(),
                ..Tagged::default()
            },
            Tagged {
                hosts: ["a".to_owned(), "b".to_owned()].into(),
                ..Tagged::default()
            },
        ];
        let all = "a/w1 a/w9 b/w1";
        assert_eq!(sorted(all, None, &tags), "a/w9 b/w1 a/w1");
        assert_eq!(sorted(all, Some("*"), &tags), all);
    }
}
