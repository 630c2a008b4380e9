//! Breaks long texts into lines, so that a narrow terminal shows all of them.

use textwrap::core::Word;
use textwrap::{Options, WordSeparator, WordSplitter};
use zhit_core::text::one_line;

use super::style::Screen;
use super::table::{Cell, Piece};

/// The indentation of every line after the first.
pub(super) const INDENT: &str = "  ";

/// The programs that error messages suggest running.
const COMMANDS: [&str; 12] = [
    "zhit",
    "sudo",
    "chmod",
    "chgrp",
    "chown",
    "kill",
    "sed",
    "iconv",
    "openssl",
    "systemctl",
    "ulimit",
    "mkdir",
];

/// Wraps the text to `columns`. Lines break between words, unless a word is longer than the line.
pub fn wrap(text: &Cell, columns: usize) -> Vec<Piece> {
    let line = one_line(text.text());
    let lines = textwrap::wrap(&line, options(columns)).into_iter();
    lines.map(|line| (line.into_owned(), text.paint())).collect()
}

/// The text as lines for this stream. In files and pipes, it is one line.
pub fn paragraph(text: &Cell, screen: Screen) -> String {
    let lines = wrap(text, screen.columns().unwrap_or(usize::MAX)).into_iter();
    lines.map(|(line, paint)| screen.paint(paint, &line) + "\n").collect()
}

/// Wraps the first line of a message. Any further lines are excerpts or lists, whose layout matters.
pub(super) fn wrap_message(message: &str, columns: usize) -> String {
    let (first, rest) = message.split_at(message.find('\n').unwrap_or(message.len()));
    let (margin, text) = first.split_at(first.len() - first.trim_start_matches(' ').len());
    // A long word is left to the terminal, so that a path can still be copied.
    let options = options(columns.saturating_sub(margin.len()))
        .break_words(false)
        .word_separator(WordSeparator::Custom(unbreakable_parts));
    let lines = textwrap::wrap(text, options);
    [margin, &lines.join(&format!("\n{margin}")), rest].concat()
}

/// Breaks at spaces but not at hyphens, which would tear flags apart.
fn options(columns: usize) -> Options<'static> {
    Options::new(columns)
        .subsequent_indent(INDENT)
        .word_splitter(WordSplitter::NoHyphenation)
}

/// Splits a line into words, but keeps each command whole, because half of a pasted command would run on its own.
fn unbreakable_parts(line: &str) -> Box<dyn Iterator<Item = Word<'_>> + '_> {
    let (mut parts, mut start, mut end) = (Vec::new(), 0, 0);
    let mut is_command = false;
    for word in WordSeparator::AsciiSpace.find_words(line) {
        let name = word.trim_start_matches(['(', '`']);
        is_command |= COMMANDS.contains(&name) || (name.starts_with("ZHIT_") && name.contains('='));
        is_command &= !word.ends_with([',', ';', ')', '`']);
        end += word.len() + word.whitespace.len();
        if !is_command || end == line.len() {
            parts.push(Word::from(&line[start..end]));
            start = end;
        }
    }
    Box::new(parts.into_iter())
}

#[cfg(test)]
mod tests {
    use console::measure_text_width;

    use super::*;

    #[test]
    fn lines_end_between_words_and_lose_nothing() {
        let text = Cell::from("cannot start 世界: /a/very/long/path\n");
        let shown = paragraph(&text, Screen::terminal(12, false));
        assert_eq!(shown, "cannot start\n  世界:\n  /a/very/lo\n  ng/path\\n\n");
        for columns in 0..40 {
            let shown = paragraph(&text, Screen::terminal(columns, false));
            assert_eq!(shown.replace([' ', '\n'], ""), "cannotstart世界:/a/very/long/path\\n");
            assert!(columns < 4 || shown.lines().all(|line| measure_text_width(line) <= columns));
        }
    }

    #[test]
    fn an_error_wraps_between_words_but_keeps_paths_and_further_lines_whole() {
        let text = "\x1b[1mzhit:\x1b[0m cannot open the file /a/path/that/is/too/long: 世界 is gone\n  1 | an excerpt that stays whole\n";
        assert_eq!(
            wrap_message(text, 17),
            "\x1b[1mzhit:\x1b[0m cannot open\n  the file\n  /a/path/that/is/too/long:\n  世界 is gone\n  1 | an excerpt that stays whole\n"
        );
    }

    #[test]
    fn a_command_in_an_error_stays_on_one_line() {
        let text = "zhit: start one (zhit worker --pool a -- CMD) or run: sed -i 's/a/b/' FILE\n";
        assert_eq!(
            wrap_message(text, 17),
            "zhit: start one\n  (zhit worker --pool a -- CMD)\n  or run:\n  sed -i 's/a/b/' FILE\n"
        );
    }
}
