//! Selects the workers of a broadcast, by pool, name and tag. Pure.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use crate::protocol::WorkerId;

/// Selects workers. A worker must meet all conditions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Targets {
    /// The pool; `None`: every pool.
    pub pool: Option<String>,
    /// Patterns for the name, such as `alpha/w1`. One must match; empty: all names do.
    pub globs: Vec<Glob>,
    /// The pools and hosts with the requested tag. The worker's pool or host must be one of them; `None`: no tag was
    /// requested.
    pub tagged: Option<Tagged>,
    /// Patterns for workers to leave out (`--except`).
    pub except: Vec<Glob>,
    /// Hosts and pools to leave out.
    pub except_tagged: Tagged,
}

/// Hosts and pools that have a tag in the layout.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tagged {
    /// Hosts with the tag.
    pub hosts: BTreeSet<String>,
    /// Pools with the tag.
    pub pools: BTreeSet<String>,
}

impl Targets {
    /// Whether `--except` covers this name. A host's name is covered if all its possible workers are.
    pub fn excludes(&self, name: &str) -> bool {
        let host = name.split('/').next().unwrap_or(name);
        let covers = |glob: &Glob| match glob.worker[..] {
            [Part::AnyText] | [Part::Char('w'), Part::AnyText] => glob.matches_host(host),
            _ => name != host && glob.matches(name),
        };
        self.except_tagged.hosts.contains(host) || self.except.iter().any(covers)
    }

    /// Whether this host may have a matching worker.
    pub fn may_match_host(&self, host: &str) -> bool {
        let named = self.globs.is_empty() || self.globs.iter().any(|glob| glob.matches_host(host));
        let by_host = |tagged: &Tagged| tagged.hosts.contains(host) || !tagged.pools.is_empty();
        named && !self.excludes(host) && self.tagged.as_ref().is_none_or(by_host)
    }

    /// Whether this worker matches.
    pub fn matches(&self, host: &str, worker: WorkerId, pool: &str) -> bool {
        let name = format!("{host}/{worker}");
        let named = self.globs.is_empty() || self.globs.iter().any(|glob| glob.matches(&name));
        let tagged = self
            .tagged
            .as_ref()
            .is_none_or(|tagged| tagged.hosts.contains(host) || tagged.pools.contains(pool));
        let is_excluded = self.excludes(&name) || self.except_tagged.pools.contains(pool);
        named && tagged && !is_excluded && self.pool.as_deref().is_none_or(|wanted| wanted == pool)
    }
}

/// A pattern for names of workers, such as `alpha/w1`. `*` stands for any text, `?` for one character, and `[1-8,12]`
/// for a number, as `--fold` prints it. A pattern without a slash matches all workers of a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Glob {
    text: String,
    host: Vec<Part>,
    worker: Vec<Part>,
}

/// One element of a pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    /// `*`
    AnyText,
    /// `?`
    AnyChar,
    /// `[1-8,12]`
    Number(Vec<RangeInclusive<u64>>),
    Char(char),
}

impl Glob {
    /// Reads a list of patterns, such as `alpha/w[1-8],beta/*`.
    ///
    /// # Errors
    /// A text that names the invalid pattern.
    pub fn parse_list(text: &str) -> Result<Vec<Self>, String> {
        let mut inside = false;
        let parts = text.split(|c| {
            inside = (inside || c == '[') && c != ']';
            c == ',' && !inside
        });
        parts.map(Self::new).collect()
    }

    fn new(text: &str) -> Result<Self, String> {
        let (host, worker) = text.split_once('/').unwrap_or((text, "*"));
        let glob = || {
            let (host, worker) = (parts(host)?, parts(worker)?);
            (!host.is_empty()).then(|| Self {
                text: text.to_owned(),
                host,
                worker,
            })
        };
        glob().ok_or_else(|| format!("invalid pattern {text:?}; write it like alpha/*, */w1 or alpha/w[1-8,12]"))
    }

    /// Whether the pattern matches this name. The time grows with the product of both lengths, not exponentially.
    pub fn matches(&self, name: &str) -> bool {
        let (host, worker) = name.split_once('/').unwrap_or((name, ""));
        self.matches_host(host) && matches(&self.worker, worker)
    }

    /// The pattern as the user has written it.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The pattern once for each number in it: `a[1-2]/*` has the parts `a1/*` and `a2/*`. If there are more than `max`, the only part is
    /// the whole pattern.
    pub fn split(&self, max: usize) -> Vec<Self> {
        let texts = || {
            let mut texts = vec![String::new()];
            for part in parts(&self.text)? {
                let ends: Vec<String> = match part {
                    Part::AnyText => vec!["*".to_owned()],
                    Part::AnyChar => vec!["?".to_owned()],
                    Part::Char(c) => vec![c.to_string()],
                    Part::Number(ranges) => ranges
                        .into_iter()
                        .flatten()
                        .take(max + 1)
                        .map(|n| n.to_string())
                        .collect(),
                };
                if texts.len() * ends.len() > max {
                    return None;
                }
                texts = texts
                    .iter()
                    .flat_map(|text| ends.iter().map(move |end| format!("{text}{end}")))
                    .collect();
            }
            texts.iter().map(|text| Self::new(text).ok()).collect()
        };
        texts().unwrap_or_else(|| vec![self.clone()])
    }

    /// Whether the pattern may match workers of this host.
    pub fn matches_host(&self, host: &str) -> bool {
        matches(&self.host, host)
    }

    /// The host, if the pattern names exactly one.
    pub fn single_host(&self) -> Option<String> {
        let parts = self.host.iter().map(|part| match part {
            Part::Char(c) => Some(*c),
            _ => None,
        });
        parts.collect()
    }
}

/// Parses the host or the worker of a pattern; `None`: it is invalid.
fn parts(text: &str) -> Option<Vec<Part>> {
    let range = |range: &str| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let (first, last) = (first.parse().ok()?, last.parse().ok()?);
        (first <= last).then_some(first..=last)
    };
    let mut chars = text.chars();
    let mut parts = Vec::new();
    while let Some(c) = chars.next() {
        parts.push(match c {
            '*' => Part::AnyText,
            '?' => Part::AnyChar,
            '[' => {
                let (set, rest) = chars.as_str().split_once(']')?;
                chars = rest.chars();
                Part::Number(set.split(',').map(range).collect::<Option<_>>()?)
            }
            other => Part::Char(other),
        });
    }
    Some(parts)
}

fn matches(parts: &[Part], name: &str) -> bool {
    let name: Vec<char> = name.chars().collect();
    // reach[i]: the elements so far match the first i characters.
    let mut reach = vec![false; name.len() + 1];
    reach[0] = true;
    for part in parts {
        let mut next = vec![false; name.len() + 1];
        for at in (0..=name.len()).filter(|at| reach[*at]) {
            match part {
                Part::AnyText => next[at..].fill(true),
                Part::AnyChar if at < name.len() => next[at + 1] = true,
                Part::Char(c) if name.get(at) == Some(c) => next[at + 1] = true,
                Part::Number(ranges) => {
                    let digits: String = name[at..].iter().take_while(|c| c.is_ascii_digit()).collect();
                    let fits = |number: u64| ranges.iter().any(|range| range.contains(&number));
                    next[at + digits.len()] |= digits.parse().is_ok_and(fits);
                }
                Part::AnyChar | Part::Char(_) => {}
            }
        }
        reach = next;
    }
    reach[name.len()]
}

#[cfg(test)]
mod tests;
