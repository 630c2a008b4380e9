//! Replaces a flag's entry with a link if another command's Markdown reference already has the same entry.

use std::collections::BTreeMap;

use crate::man_page::{Block, Words, plain};

/// The man pages that share flags. A flag is described on the first page that has it.
const SHARING: [&str; 5] = ["zhit-broker", "zhit-worker", "zhit-client", "zhit-listen", "zhit-serve"];

/// Returns the blocks of the man page `name`. Shared flags are replaced with links at the end of their group of
/// options.
pub(crate) fn linked(name: &str, pages: &BTreeMap<&str, Vec<Block>>) -> Vec<Block> {
    let position = SHARING.iter().position(|page| *page == name).unwrap_or(0);
    let earlier = &SHARING[..position];
    let mut blocks = Vec::new();
    let mut shared: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for entry in entries(&pages[name]) {
        if matches!(entry[0], Block::Section(_) | Block::Subsection(_)) {
            for (owner, flags) in std::mem::take(&mut shared) {
                blocks.push(link(owner, &flags));
            }
        }
        let has_entry = |page: &&&str| entries(&pages[**page]).any(|other| other == entry);
        match (flag(entry), earlier.iter().find(has_entry)) {
            (Some(flag), Some(owner)) => shared.entry(owner).or_default().push(flag),
            _ => blocks.extend_from_slice(entry),
        }
    }
    blocks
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
    let text = format!("See {owner}(1) for {}.", flags.join(", "));
    Block::Paragraph(0, vec![Words { text, is_name: false }])
}

#[test]
fn only_identical_flags_become_links() {
    let page = |wait: &str| {
        let roff = format!(".SH OPTIONS\n.TP\n--ttl TIME\nSame.\n.IP\nMore.\n.TP\n--wait TIME\n{wait}\n.SH NOTES\n");
        crate::man_page::read(&roff)
    };
    let pages = BTreeMap::from([("zhit-broker", page("One.")), ("zhit-worker", page("Another."))]);
    assert_eq!(linked("zhit-broker", &pages), pages["zhit-broker"]);
    let wanted = ".SH OPTIONS\n.TP\n--wait TIME\nAnother.\n.PP\nSee zhit-broker(1) for --ttl.\n.SH NOTES\n";
    assert_eq!(linked("zhit-worker", &pages), crate::man_page::read(wanted));
}
