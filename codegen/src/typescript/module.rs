//! Collects the declarations of a module, and leaves out the private ones that nothing uses.
//!
//! Each private name starts with `$`. Outside comments, the server's text never contributes that character, because
//! `quote` escapes it, so every such word in the code is a reference.

use std::collections::{HashMap, HashSet};

/// The types and helpers that do not depend on the server. A blank line separates two declarations.
const RUNTIME: &str = include_str!("runtime.ts");

/// Returns the exported declarations, followed by the private ones that they need. Private ones keep their order, after
/// those of the runtime, because constants and base classes must be defined before they are used.
pub(super) fn join(declarations: &[String]) -> String {
    let runtime = RUNTIME.trim_end().split("\n\n");
    let (exported, private): (Vec<&str>, Vec<&str>) = declarations
        .iter()
        .map(String::as_str)
        .partition(|code| declared_name(code).is_none());
    let (shared, helpers): (Vec<&str>, Vec<&str>) = runtime.partition(|code| declared_name(code).is_none());
    let (exported, private) = ([exported, shared].concat(), [helpers, private].concat());
    let by_name: HashMap<&str, &str> = private
        .iter()
        .filter_map(|code| Some((declared_name(code)?, *code)))
        .collect();
    let (mut used, mut waiting) = (HashSet::new(), exported.clone());
    while let Some(code) = waiting.pop() {
        let new = private_names(code).filter(|name| used.insert(*name));
        waiting.extend(new.filter_map(|name| by_name.get(name)));
    }
    let is_used = |code: &&str| declared_name(code).is_some_and(|name| used.contains(name));
    let kept: Vec<&str> = exported
        .into_iter()
        .chain(private.into_iter().filter(is_used))
        .collect();
    kept.join("\n\n")
}

/// Returns `None` if the declaration is exported.
fn declared_name(code: &str) -> Option<&str> {
    let head = without_comments(code).next()?;
    private_names(head).next().filter(|_| !head.starts_with("export "))
}

fn without_comments(code: &str) -> impl Iterator<Item = &str> {
    code.lines().filter(|line| !line.trim_start().starts_with(['/', '*']))
}

fn private_names(code: &str) -> impl Iterator<Item = &str> {
    let words = without_comments(code).flat_map(|line| line.split('$').skip(1));
    words.filter_map(|rest| {
        let end = rest.find(|letter: char| !letter.is_alphanumeric() && letter != '_');
        Some(&rest[..end.unwrap_or(rest.len())]).filter(|name| !name.is_empty())
    })
}
