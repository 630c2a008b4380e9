//! Selects the workers of a broadcast, by pool, name and tag. Pure.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use crate::protocol::WorkerId;

/// Selects workers. A worker must meet all conditions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Targets {
    /// The pool, or `None` for every pool.
    pub pool: Option<String>,
    /// Patterns for the name, such as `alpha/w1`. At least one must match, unless the list is empty.
    pub globs: Vec<Glob>,
    /// The hosts and pools of each tag, in the order of `--to`. One must include the worker, unless the list is empty.
    pub tags: Vec<Tagged>,
    /// Patterns for workers to leave out (`--except`).
    pub except: Vec<Glob>,
    /// The hosts and pools of each tag to leave out.
    pub except_tags: Vec<Tagged>,
}

/// Hosts and pools that have a tag in the layout.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tagged {
    /// Hosts with the tag.
    pub hosts: BTreeSet<String>,
    /// Pools with the tag.
    pub pools: BTreeSet<String>,
}

impl Tagged {
    /// Whether a worker of this host and pool has the tag.
    pub fn includes(&self, host: &str, pool: &str) -> bool {
        self.hosts.contains(host) || self.pools.contains(pool)
    }
}

impl Targets {
    /// Whether `--except` excludes this name. A host's name is excluded if every worker that the host could have is
    /// excluded.
    pub fn excludes(&self, name: &str) -> bool {
        let host = name.split('/').next().unwrap_or(name);
        let covers = |glob: &Glob| match glob.worker[..] {
            [Part::AnyText] | [Part::Char('w'), Part::AnyText] => glob.matches_host(host),
            _ => name != host && glob.matches(name),
        };
        self.except_tags.iter().any(|tag| tag.hosts.contains(host)) || self.except.iter().any(covers)
    }

    /// Whether this host may have a matching worker.
    pub fn may_match_host(&self, host: &str) -> bool {
        let named = self.globs.is_empty() || self.globs.iter().any(|glob| glob.matches_host(host));
        let by_host = |tagged: &Tagged| tagged.hosts.contains(host) || !tagged.pools.is_empty();
        named && !self.excludes(host) && (self.tags.is_empty() || self.tags.iter().any(by_host))
    }

    /// Whether this worker matches.
    pub fn matches(&self, host: &str, worker: WorkerId, pool: &str) -> bool {
        let name = format!("{host}/{worker}");
        let named = self.globs.is_empty() || self.globs.iter().any(|glob| glob.matches(&name));
        let has_tag = |tag: &Tagged| tag.includes(host, pool);
        let tagged = self.tags.is_empty() || self.tags.iter().any(has_tag);
        let is_excluded = self.excludes(&name) || self.except_tags.iter().any(has_tag);
        named && tagged && !is_excluded && self.pool.as_deref().is_none_or(|wanted| wanted == pool)
    }
}

/// Splits a list of patterns or tags at commas and white space, except inside a range.
///
/// A blank list, or a blank between commas, yields an empty item, which is an invalid pattern. It usually comes from an
/// unset variable, and dropping it could leave `--to` without any pattern, which selects every worker.
pub fn split_list(list: &str) -> Vec<&str> {
    let mut items = Vec::new();
    for part in split_outside_ranges(list, |c| c == ',') {
        let words = split_outside_ranges(part, char::is_whitespace).filter(|word| !word.is_empty());
        items.extend(words.chain(part.trim().is_empty().then_some("")));
    }
    items
}

fn split_outside_ranges(text: &str, is_separator: fn(char) -> bool) -> impl Iterator<Item = &str> {
    let mut is_inside = false;
    text.split(move |c| {
        is_inside = (is_inside || c == '[') && c != ']';
        is_separator(c) && !is_inside
    })
}

/// A pattern for worker names, such as `alpha/w1`. `*` matches any text, `?` one character, and `[1-8,12]` a number, as
/// `--fold` prints it, with any number of leading zeros. A pattern without a slash matches all workers of a host.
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
    Number(Vec<Range>),
    Char(char),
}

/// `1-8`, `12` or `01-03`.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Range {
    numbers: RangeInclusive<u64>,
    /// The number of digits in a zero-padded bound, or 0 if neither bound is padded.
    width: usize,
}

/// Whether a padded range also matches a number with more or fewer leading zeros.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Widths {
    Any,
    AsWritten,
}

impl Range {
    fn parse(text: &str) -> Option<Self> {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        let is_padded = |bound: &&str| bound.len() > 1 && bound.starts_with('0');
        let width = [first, last].into_iter().find(is_padded).map_or(0, str::len);
        let numbers = first.parse().ok()?..=last.parse().ok()?;
        (!numbers.is_empty()).then_some(Self { numbers, width })
    }

    /// Formats a number with this range's padding.
    fn spell(&self, number: u64) -> String {
        let digits = number.to_string();
        "0".repeat(self.width.saturating_sub(digits.len())) + &digits
    }

    fn matches(&self, digits: &str, widths: Widths) -> bool {
        let Ok(number) = digits.parse() else { return false };
        let ignores_width = widths == Widths::Any || self.width == 0;
        self.numbers.contains(&number) && (ignores_width || self.spell(number) == digits)
    }
}

impl Glob {
    /// Parses a list of patterns, such as `alpha/w[1-8],beta/*`.
    ///
    /// # Errors
    /// A text that names the invalid pattern.
    pub fn parse_list(text: &str) -> Result<Vec<Self>, String> {
        split_list(text).into_iter().map(Self::new).collect()
    }

    /// Parses one pattern.
    ///
    /// # Errors
    /// A text that names the invalid pattern.
    pub fn new(text: &str) -> Result<Self, String> {
        let (host, worker) = text.split_once('/').unwrap_or((text, "*"));
        let glob = || {
            let (host, worker) = (parts(host)?, parts(worker)?);
            (!host.is_empty()).then(|| Self {
                text: text.to_owned(),
                host,
                worker,
            })
        };
        glob()
            .ok_or_else(|| format!("invalid pattern {text:?}; use a pattern such as alpha/*, */w1 or alpha/w[1-8,12]"))
    }

    /// Whether the pattern matches this name. The running time is proportional to the product of the two lengths, never
    /// exponential.
    pub fn matches(&self, name: &str) -> bool {
        let (host, worker) = name.split_once('/').unwrap_or((name, ""));
        self.matches_host(host) && matches(&self.worker, worker, Widths::Any)
    }

    /// Whether the pattern matches this host or worker only because padding is ignored, as `web[001-002]` matches
    /// `web1`.
    pub fn matches_other_width(&self, name: &str) -> bool {
        self.matches_with(name, Widths::Any) && !self.matches_as_written(name)
    }

    /// Whether the pattern matches this host or worker, and each padded range has the width of its number.
    pub fn matches_as_written(&self, name: &str) -> bool {
        self.matches_with(name, Widths::AsWritten)
    }

    fn matches_with(&self, name: &str, widths: Widths) -> bool {
        match name.split_once('/') {
            Some((host, worker)) => matches(&self.host, host, widths) && matches(&self.worker, worker, widths),
            None => matches(&self.host, name, widths),
        }
    }

    /// The pattern as the user wrote it.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Splits the pattern into one pattern per number: `a[01-02]/*` becomes `a01/*` and `a02/*`, which together match
    /// the same names. Returns the pattern unsplit if there would be more than `max`.
    pub fn split(&self, max: usize) -> Vec<Self> {
        let (Some(hosts), Some(workers)) = (expand(&self.host, max), expand(&self.worker, max)) else {
            return vec![self.clone()];
        };
        if hosts.len() * workers.len() > max {
            return vec![self.clone()];
        }
        let mut globs = Vec::new();
        for host in &hosts {
            for worker in &workers {
                let text = if self.text.contains('/') {
                    format!("{}/{}", spell(host), spell(worker))
                } else {
                    spell(host)
                };
                globs.push(Self {
                    text,
                    host: host.clone(),
                    worker: worker.clone(),
                });
            }
        }
        globs
    }

    /// Whether the pattern may match workers of this host.
    pub fn matches_host(&self, host: &str) -> bool {
        matches(&self.host, host, Widths::Any)
    }

    /// Whether the part after the slash matches the name of any worker that could exist: `w` and a number from 1.
    pub fn can_match_worker(&self) -> bool {
        // How much of such a name the elements so far can have matched. A range takes all remaining digits.
        let (mut nothing, mut letter, mut digits, mut whole) = (true, false, false, false);
        for part in &self.worker {
            (nothing, letter, digits, whole) = match part {
                Part::AnyText => (nothing, nothing || letter, nothing || letter || digits, whole),
                Part::AnyChar => (false, nothing, letter || digits, false),
                Part::Char('w') => (false, nothing, false, false),
                Part::Char('0') => (false, false, digits, false),
                Part::Char('1'..='9') => (false, false, letter || digits, false),
                Part::Char(_) => return false,
                Part::Number(ranges) => {
                    let is_positive = ranges.iter().any(|range| *range.numbers.end() > 0);
                    (false, false, false, digits || (letter && is_positive))
                }
            };
        }
        digits || whole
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

/// Parses the host or worker half of a pattern. Returns `None` if it is invalid.
fn parts(text: &str) -> Option<Vec<Part>> {
    let mut chars = text.chars();
    let mut parts = Vec::new();
    while let Some(c) = chars.next() {
        parts.push(match c {
            '*' => Part::AnyText,
            '?' => Part::AnyChar,
            '[' => {
                let (set, rest) = chars.as_str().split_once(']')?;
                chars = rest.chars();
                Part::Number(set.split(',').map(Range::parse).collect::<Option<_>>()?)
            }
            other => Part::Char(other),
        });
    }
    Some(parts)
}

/// Returns a copy of `parts` for each combination of their numbers, or `None` if there are more than `max`.
fn expand(parts: &[Part], max: usize) -> Option<Vec<Vec<Part>>> {
    let mut copies = vec![Vec::new()];
    for part in parts {
        let Part::Number(ranges) = part else {
            for copy in &mut copies {
                copy.push(part.clone());
            }
            continue;
        };
        let mut longer = Vec::new();
        for copy in &copies {
            for range in ranges {
                for number in range.numbers.clone() {
                    if longer.len() == max {
                        return None;
                    }
                    let single = Range {
                        numbers: number..=number,
                        width: range.width,
                    };
                    let mut copy = copy.clone();
                    copy.push(Part::Number(vec![single]));
                    longer.push(copy);
                }
            }
        }
        copies = longer;
    }
    Some(copies)
}

/// The text of [expanded](expand) parts, without brackets.
fn spell(parts: &[Part]) -> String {
    let mut text = String::new();
    for part in parts {
        match part {
            Part::AnyText => text.push('*'),
            Part::AnyChar => text.push('?'),
            Part::Char(c) => text.push(*c),
            Part::Number(ranges) => text.extend(ranges.iter().map(|range| range.spell(*range.numbers.start()))),
        }
    }
    text
}

fn matches(parts: &[Part], name: &str, widths: Widths) -> bool {
    let name: Vec<char> = name.chars().collect();
    // `reach[i]` is true if the elements so far match the first `i` characters.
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
                    next[at + digits.len()] |= ranges.iter().any(|range| range.matches(&digits, widths));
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
