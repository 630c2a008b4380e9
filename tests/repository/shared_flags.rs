//! Replaces a flag's entry with a link if another command's Markdown reference already has the same entry. If only its
//! possible values are the same, just their descriptions are replaced.

use std::collections::BTreeMap;

use crate::man_page::{Block, Words, plain};

/// The man pages that share flags. A flag is described on the first page that has it.
const SHARING: [&str; 6] = [
    "zhit-broker",
    "zhit-worker",
    "zhit-client",
    "zhit-listen",
    "zhit-serve",
    "zhit-broadcast",
];

/// Returns the blocks of the man page `name`. Shared flags are replaced with links at the end of their group of
/// options.
pub(crate) fn linked(name: &str, pages: &BTreeMap<&str, Vec<Block>>) -> Vec<Block> {
    let position = SHARING.iter().position(|page| *page == name).unwrap_or(0);
    let earlier = &SHARING[..position];
    let mut blocks = Vec::new();
    let mut shared: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for entry in entries(&pages[name]) {
        if matches!(entry[0], Block::Section(_) | Block::Subsection(_)) {
            for (owner, flags) in std::mem::take(&mut shared) {
                blocks.push(link(&owner, &flags));
            }
        }
        let Some(flag) = flag(entry) else {
            blocks.extend_from_slice(entry);
            continue;
        };
        let (description, values) = split_values(entry);
        let has_values = |other: &[Block]| !values.is_empty() && values.iter().all(|block| other.contains(block));
        if let Some(owner) = find_section(earlier, pages, |other| other == entry) {
            shared.entry(owner).or_default().push(flag);
        } else if let Some(owner) = find_section(earlier, pages, has_values) {
            blocks.extend_from_slice(description);
            blocks.push(link_to_values(&owner, values));
        } else {
            blocks.extend_from_slice(entry);
        }
    }
    blocks
}

/// The first section of the named pages that has a matching entry, such as `zhit-worker(1)#sandbox`.
fn find_section(
    names: &[&str],
    pages: &BTreeMap<&str, Vec<Block>>,
    matches: impl Fn(&[Block]) -> bool,
) -> Option<String> {
    for name in names {
        let mut anchor = String::new();
        for entry in entries(&pages[name]) {
            if let Block::Section(heading) | Block::Subsection(heading) = &entry[0] {
                anchor = heading.to_lowercase().replace(' ', "-").replace(':', "");
            } else if matches(entry) {
                return Some(format!("{name}(1)#{anchor}"));
            }
        }
    }
    None
}

/// Splits a flag's entry into its description and the list of its possible values.
fn split_values(entry: &[Block]) -> (&[Block], &[Block]) {
    let start = entry.iter().position(|block| matches!(block, Block::Term(1.., _)));
    entry.split_at(start.unwrap_or(entry.len()))
}

/// Each top-level block, together with the indented blocks below it.
fn entries(blocks: &[Block]) -> impl Iterator<Item = &[Block]> {
    blocks.chunk_by(|_, next| matches!(next, Block::Term(1.., _) | Block::Paragraph(1.., _)))
}

/// The flag that an entry describes, without its value.
fn flag(entry: &[Block]) -> Option<String> {
    let Block::Term(_, term) = &entry[0] else {
        return None;
    };
    let term = plain(term);
    term.split(' ').find(|word| word.starts_with("--")).map(str::to_owned)
}

fn link(owner: &str, flags: &[String]) -> Block {
    let text = format!("See {owner} for {}.", flags.join(", "));
    Block::Paragraph(0, vec![Words { text, is_name: false }])
}

fn link_to_values(owner: &str, values: &[Block]) -> Block {
    let mut names = Vec::new();
    for block in values {
        if let Block::Term(_, term) = block {
            names.push(plain(term));
        }
    }
    let text = format!("See {owner} for the values: {}.", names.join(", "));
    Block::Paragraph(1, vec![Words { text, is_name: false }])
}

#[test]
fn only_identical_flags_become_links() {
    let page = |wait: &str| {
        let roff = format!(".SH OPTIONS\n.TP\n--ttl TIME\nSame.\n.IP\nMore.\n.TP\n--wait TIME\n{wait}\n.SH NOTES\n");
        crate::man_page::read(&roff)
    };
    let pages = BTreeMap::from([("zhit-broker", page("One.")), ("zhit-worker", page("Another."))]);
    assert_eq!(linked("zhit-broker", &pages), pages["zhit-broker"]);
    let wanted = ".SH OPTIONS\n.TP\n--wait TIME\nAnother.\n.PP\nSee zhit-broker(1)#options for --ttl.\n.SH NOTES\n";
    assert_eq!(linked("zhit-worker", &pages), crate::man_page::read(wanted));
}
