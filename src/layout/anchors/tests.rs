use std::fmt::Write as _;

use serde::Deserialize as _;
use xxhash_rust::xxh3::xxh3_64;
use yaml_rust2::{YamlEmitter, YamlLoader};

use crate::layout::{parse_all, parse_stored};

/// Includes a name that the renaming would choose.
const NAMES: [&str; 4] = ["a", "base", "a-1", "B_2"];

struct Random(u64);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = xxh3_64(&self.0.to_le_bytes());
        self.0 as usize % limit
    }
}

/// A handler that no other pool has, with text that only looks like anchors and aliases.
fn handler(random: &mut Random, pool: usize) -> String {
    match random.below(5) {
        0 => format!("[echo, 'é{pool} &a', \"*a\"]"),
        1 => format!("echo {pool} &base *base 2>&1"),
        2 => format!("|\n      echo 日本{pool}\n      &a *a"),
        3 => format!("\n      - echo # &base\n      - p{pool}"),
        _ => format!("{{server: [./s{pool}]}}"),
    }
}

fn generated(random: &mut Random) -> String {
    let mut text = String::new();
    for cluster in 0..=random.below(2) {
        writeln!(text, "---\ncluster: c{cluster}\npools:").unwrap();
        // Each usable name, with the key under which its alias fits.
        let mut defined: Vec<(&str, &str)> = Vec::new();
        for pool in 0..random.below(12) + 2 {
            if !defined.is_empty() && random.below(2) == 0 {
                let (name, key) = defined[random.below(defined.len())];
                writeln!(text, "  p{pool}: {{{key}: *{name}, slots: 2}}").unwrap();
                continue;
            }
            let name = NAMES[random.below(NAMES.len())];
            let handler = handler(random, pool);
            defined.retain(|(other, _)| *other != name);
            if random.below(2) == 0 {
                writeln!(text, "  p{pool}: &{name}\n    handler: {handler}").unwrap();
                defined.push((name, "<<"));
            } else {
                writeln!(text, "  p{pool}:\n    handler: &{name} {handler}").unwrap();
                defined.push((name, "handler"));
            }
        }
    }
    if random.below(3) == 0 {
        text.replace('\n', "\r\n")
    } else {
        text
    }
}

/// The same documents without anchors, according to an independent parser.
fn expanded(text: &str) -> String {
    let mut plain = String::new();
    for document in YamlLoader::load_from_str(text).unwrap() {
        YamlEmitter::new(&mut plain).dump(&document).unwrap();
        plain.push('\n');
    }
    plain
}

fn read_by_serde_yaml(text: &str) -> Vec<serde_yaml::Value> {
    let documents = serde_yaml::Deserializer::from_str(text);
    documents
        .map(|document| serde_yaml::Value::deserialize(document).unwrap())
        .collect()
}

#[test]
fn generated_layouts_mean_what_an_independent_parser_reads() {
    let mut misread = 0;
    for seed in 0..300 {
        let text = generated(&mut Random(seed));
        let plain = expanded(&text);
        let (layouts, warnings) = parse_stored("l", &text).expect(&text);
        assert_eq!(layouts, parse_all("l", &plain).unwrap(), "{text}");
        assert_eq!(warnings.concat(), "", "{text}");
        misread += usize::from(read_by_serde_yaml(&text) != read_by_serde_yaml(&plain));
    }
    assert!((30..270).contains(&misread), "{misread}");
}

#[test]
fn errors_are_the_same_as_with_unique_names() {
    for mistake in [
        "slots: many",
        "slot: 2",
        "slots: *z",
        "slots: 'open",
        "slots: 2]",
        "tags: [a–b]",
        "tags: []}}, client: {pool: q",
    ] {
        let error = |name: &str| {
            let anchors = format!("x-é: [&a 1, &{name} [cat], *{name}, &c 3]");
            let text =
                format!("---\n{{cluster: a, {anchors},\n x-2: *{name}, pools: {{p: {{handler: *{name}, {mistake}}}}}");
            let end = if mistake.contains("client") { "" } else { "}" };
            parse_all("l", &(text + end)).unwrap_err()
        };
        assert_eq!(error("a"), error("b"));
    }
}

#[test]
fn a_layout_that_was_valid_only_when_misread_blames_the_anchor() {
    let recursive = "pools:\n  p: &b {handler: [cat]}\n  q: &b {<<: *b}\n  r: &c {handler: [cat]}";
    let wrong_type = "x-1: [&n 1, &n many, &m 2]\npools: {p: {handler: [cat], slots: *n}}";
    for entries in [recursive, wrong_type] {
        let error = parse_stored("l", &format!("cluster: a\n{entries}")).unwrap_err();
        assert!(error.ends_with("give each anchor its own name"), "{error}");
    }
}
