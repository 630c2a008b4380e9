//! Turns the plain text of help and man pages into Markdown, with links and code spans.

use std::collections::BTreeSet;
use std::sync::LazyLock;

/// Two words that belong in one code span: `zhit` and a command, or a flag and one of its fixed values.
static PAIRS: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
    let mut pairs = BTreeSet::new();
    let mut zhit = zhit::cli::command().disable_help_subcommand(true);
    zhit.build();
    for command in zhit.get_subcommands() {
        pairs.insert(format!("zhit {}", command.get_name()));
        for argument in command.get_arguments() {
            let Some(flag) = argument.get_long() else { continue };
            for value in argument.get_possible_values() {
                pairs.insert(format!("--{flag} {}", value.get_name()));
            }
        }
    }
    pairs
});

pub(crate) fn markup(text: &str) -> String {
    let mut line = String::new();
    let mut rest = text;
    while !rest.is_empty() {
        let start = rest.find(|letter| !" ([\"".contains(letter)).unwrap_or(rest.len());
        line += &escaped(&rest[..start]);
        rest = &rest[start..];
        let (marked, length) = first_phrase(rest);
        line += &marked;
        let end = rest[length..].find(' ').map_or(rest.len(), |space| length + space);
        line += &escaped(&rest[length..end]);
        rest = &rest[end..];
    }
    line
}

/// Returns the Markdown for the word or command at the start of `text`, and the number of bytes that it consumed.
fn first_phrase(text: &str) -> (String, usize) {
    if let Some((quoted, _)) = text.strip_prefix('\'').and_then(|rest| rest.split_once('\'')) {
        return (format!("`'{quoted}'`"), quoted.len() + 2);
    }
    if let Some((script, _)) = text.strip_prefix("-- sh -c '").and_then(|rest| rest.split_once('\'')) {
        let command = format!("-- sh -c '{script}'");
        return (format!("`{command}`"), command.len());
    }
    let word = first_word(text);
    if let Some(page) = word.strip_suffix("(1").or_else(|| word.strip_suffix("(5"))
        && page.starts_with("zhit")
    {
        return (format!("[{page}]({page}.md)"), word.len() + 1);
    }
    if let Some((page, anchor)) = word.split_once("(1)#") {
        return (format!("[{page}]({page}.md#{anchor})"), word.len());
    }
    if let Some(guide) = word.strip_prefix("docs/") {
        return (format!("[{word}](../{guide})"), word.len());
    }
    let mut phrase = word;
    let mut last = word;
    while let Some(rest) = text[phrase.len()..].strip_prefix(' ') {
        let next = first_word(rest);
        let is_flag_of_command = phrase.starts_with("zhit ") && is_flag(next);
        let is_number_of_flag = is_flag(last) && next.parse::<u32>().is_ok();
        if !is_flag_of_command && !is_number_of_flag && !PAIRS.contains(&format!("{last} {next}")) {
            break;
        }
        phrase = &text[..phrase.len() + 1 + next.len()];
        last = next;
    }
    if phrase != word || is_code(word) {
        return (format!("`{phrase}`"), phrase.len());
    }
    (escaped(word), word.len())
}

/// The first word, without the punctuation after it.
fn first_word(text: &str) -> &str {
    let word = text.split(' ').next().unwrap_or_default();
    word.trim_end_matches([',', '.', ';', ':', ')', ']', '"'])
}

fn is_flag(word: &str) -> bool {
    let letters = word.strip_prefix('-');
    letters.is_some_and(|letters| letters.starts_with(|first: char| first == '-' || first.is_ascii_alphabetic()))
}

/// Whether a word is a flag, a variable, a path, a placeholder, a key or an argument of a call.
fn is_code(word: &str) -> bool {
    let starts = ["$", "/", "~/", "./", "{", "zhit."];
    is_flag(word) || starts.iter().any(|start| word.starts_with(start)) || word.contains(['_', '=', '@'])
}

fn escaped(text: &str) -> String {
    let mut line = String::new();
    for letter in text.chars() {
        if "\\`*_<[$&~".contains(letter) {
            line.push('\\');
        }
        line.push(letter);
    }
    line
}

#[test]
fn commands_and_keys_become_code() {
    assert_eq!(
        markup("Run zhit ping --format json, or set max_hits [default: $HOME]; zhit checks 'a b'."),
        "Run `zhit ping --format json`, or set `max_hits` \\[default: `$HOME`]; zhit checks `'a b'`."
    );
}

#[test]
fn a_span_does_not_end_in_the_middle_of_what_the_reader_types() {
    assert_eq!(
        markup("Use zhit broker -v, --workers 1, name@FILE or -- sh -c 'TEXT'."),
        "Use `zhit broker -v`, `--workers 1`, `name@FILE` or `-- sh -c 'TEXT'`."
    );
}

#[test]
fn man_pages_and_guides_become_links() {
    assert_eq!(
        markup("See zhit-layout(5), ptrace(2) (docs/failures.md#trials)."),
        "See [zhit-layout](zhit-layout.md), ptrace(2) ([docs/failures.md#trials](../failures.md#trials))."
    );
}

#[test]
fn a_link_to_a_man_page_can_name_a_section() {
    assert_eq!(
        markup("zhit-worker(1)#sandbox."),
        "[zhit-worker](zhit-worker.md#sandbox)."
    );
}
