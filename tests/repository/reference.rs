//! Writes the man pages for readers without `man`: as Markdown in `docs/reference/`, and as the text of
//! `zhit help layout`.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::man_page::{self, Block, Words, plain};
use crate::markup::markup;
use crate::shared_flags;
use crate::texts::{Generated, WRITE};

/// zhit embeds this file and prints all but its first line.
const LAYOUT_TEXT: &str = "man/zhit-layout.txt";

/// The line width of `zhit help layout`.
const COLUMNS: usize = 80;

/// Returns the Markdown and plain-text versions of these man pages.
pub(crate) fn files(man_pages: &[Generated]) -> Vec<Generated> {
    let mut files = Vec::new();
    let mut pages = BTreeMap::new();
    for (path, page) in man_pages {
        pages.insert(name_of(path), man_page::read(std::str::from_utf8(page).expect("text")));
    }
    for (path, _) in man_pages {
        let name = name_of(path);
        let blocks = shared_flags::linked(name, &pages);
        let notice = format!("Generated from {path} by: {WRITE}=1 cargo test --test repository");
        let page = format!("<!-- {notice} -->\n\n{}", markdown(name, &blocks));
        files.push((format!("docs/reference/{name}.md"), page.into_bytes()));
        if name == "zhit-layout" {
            files.push((LAYOUT_TEXT.to_owned(), (notice + &text(&blocks)).into_bytes()));
        }
    }
    files
}

fn name_of(path: &str) -> &str {
    path.trim_start_matches("man/").trim_end_matches(['.', '1', '5'])
}

fn markdown(name: &str, blocks: &[Block]) -> String {
    let title = match name {
        "zhit-layout" => "The layout".to_owned(),
        command => command.replace('-', " "),
    };
    let mut page = format!("# {title}\n");
    let mut section = "";
    for (number, block) in blocks.iter().enumerate() {
        // A note gets a heading, so that the manual can link to it.
        let indent = |level: usize| "  ".repeat(if section == "NOTES" { 0 } else { level });
        let part = match block {
            Block::Section(heading) => {
                section = heading;
                // Drop this last section, which only lists the other commands, as the manual's index already does.
                if section == "SEE ALSO" {
                    break;
                }
                // These open the page, and need no heading below its title.
                if matches!(section, "NAME" | "SYNOPSIS" | "DESCRIPTION") {
                    continue;
                }
                if section == "EXIT CODES" {
                    page += "\n## Exit codes\n\nSee [the table](../failures.md#exit-codes).\n";
                    continue;
                }
                format!("## {}", capitalized(heading))
            }
            _ if section == "EXIT CODES" => continue,
            Block::Subsection(heading) => format!("### {}", markup(heading)),
            Block::Term(_, term) if section == "NOTES" => format!("### {}", markup(&plain(term))),
            Block::Term(level, term) if section == "COMMANDS" => format!("{}- {}", indent(*level), inline(term)),
            Block::Term(level, term) => format!("{}- {}", indent(*level), code(&plain(term))),
            Block::Paragraph(_, words) if section == "NAME" => {
                let line = plain(words);
                let (_, about) = line.split_once(" - ").expect("a name and a description");
                markup(&(about[..1].to_uppercase() + &about[1..] + "."))
            }
            Block::Paragraph(_, words) if section == "SYNOPSIS" => format!("```\n{}\n```", plain(words)),
            Block::Paragraph(_, words) if section != "NOTES" && matches!(blocks[number - 1], Block::Term(..)) => {
                page.pop();
                let _ = writeln!(page, ": {}", inline(words));
                continue;
            }
            Block::Paragraph(level, words) => indent(*level) + &inline(words),
            Block::Example(lines) => format!("```\n{}\n```", lines.join("\n")),
        };
        let _ = writeln!(page, "\n{part}");
    }
    page
}

/// Converts a man page's upper-case heading to sentence case.
fn capitalized(heading: &str) -> String {
    let heading = heading[..1].to_owned() + &heading[1..].to_lowercase();
    heading.replace("Json", "JSON").replace("cmd", "CMD")
}

/// Formats names as code, and references to other man pages as links.
fn inline(words: &[Words]) -> String {
    let mut line = String::new();
    let mut words = words.iter().peekable();
    while let Some(Words { text, is_name }) = words.next() {
        let is_section = |next: &&Words| *is_name && (next.text.starts_with("(1)") || next.text.starts_with("(5)"));
        if let Some(next) = words.next_if(is_section) {
            let _ = write!(line, "[{text}]({text}.md){}", markup(&next.text["(1)".len()..]));
        } else if *is_name {
            line.push_str(&code(text));
        } else {
            line.push_str(&markup(text));
        }
    }
    line
}

fn code(text: &str) -> String {
    format!("`{text}`")
}

fn text(blocks: &[Block]) -> String {
    let mut page = String::new();
    let mut follows_term = false;
    for block in blocks {
        if !follows_term {
            page.push('\n');
        }
        follows_term = matches!(block, Block::Term(..));
        match block {
            Block::Section(heading) | Block::Subsection(heading) => page += &wrapped(heading, 0),
            Block::Term(level, words) | Block::Paragraph(level, words) => {
                page += &wrapped(&plain(words), 2 + 4 * level);
            }
            Block::Example(lines) => page.extend(lines.iter().map(|line| format!("    {line}\n"))),
        }
    }
    page
}

fn wrapped(text: &str, indent: usize) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        match lines.last_mut() {
            Some(line) if line.chars().count() + 1 + word.chars().count() <= COLUMNS => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(" ".repeat(indent) + word),
        }
    }
    lines.join("\n") + "\n"
}

const SAMPLE: &str = r#".SH KEYS
.TP
.BR hosts ": {HOST: ADDRESS}"
See \-\-on <a> and
.BR zhit\-worker (1).
.RS
.TP
\fBkey\fR \fIKEY\fR
The host\*(Aqs key.
.RE
.IP
More.
"#;

#[test]
fn a_man_page_keeps_its_lists_and_links_in_markdown() {
    let wanted = "# zhit top\n\n## Keys\n\n- `hosts: {HOST: ADDRESS}`: See `--on` \\<a> and [zhit-worker](zhit-worker.md).\n\n  \
                  - `key KEY`: The host's key.\n\n  More.\n";
    assert_eq!(markdown("zhit-top", &man_page::read(SAMPLE)), wanted);
}

#[test]
fn a_man_page_keeps_its_lists_as_text() {
    let wanted = "\nKEYS\n\n  hosts: {HOST: ADDRESS}\n      See --on <a> and zhit-worker(1).\n\n      key KEY\n          \
                  The host's key.\n\n      More.\n";
    assert_eq!(text(&man_page::read(SAMPLE)), wanted);
}
