//! Breaks long texts into lines, so that a narrow terminal shows all of them.

use console::measure_text_width;
use zhit_core::text::one_line;

use super::style::Screen;
use super::table::{Cell, Piece, start_within};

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

/// What to do with a word that is longer than a line.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LongWord {
    Split,
    /// Leave it to the terminal, so that a path can still be copied.
    Keep,
}

/// Wraps the text to `columns`. Lines break between words, unless a word is longer than the line.
pub fn wrap(text: &Cell, columns: usize) -> Vec<Piece> {
    let lines = fill(one_line(text.text()).split(' '), columns, LongWord::Split);
    lines.into_iter().map(|line| (line, text.paint())).collect()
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
    let room = columns.saturating_sub(margin.len());
    let lines = fill(unbreakable_parts(text), room, LongWord::Keep);
    [margin, &lines.join(&format!("\n{margin}")), rest].concat()
}

/// Puts as many words on each line as fit into `columns`.
fn fill<'a>(words: impl IntoIterator<Item = &'a str>, columns: usize, long_word: LongWord) -> Vec<String> {
    let mut lines = Vec::new();
    let (mut line, mut used) = (String::new(), 0);
    for (index, mut word) in words.into_iter().enumerate() {
        if index > 0 {
            if used + 1 + measure_text_width(word) <= columns {
                line.push(' ');
                used += 1;
            } else if word.is_empty() {
                // Repeated spaces disappear at a line break.
                continue;
            } else {
                lines.push(std::mem::replace(&mut line, INDENT.to_owned()));
                used = INDENT.len();
            }
        }
        if long_word == LongWord::Split {
            while let start = start_within(word, columns.saturating_sub(used))
                && (1..word.len()).contains(&start.len())
            {
                lines.push(std::mem::replace(&mut line, INDENT.to_owned()) + start);
                used = INDENT.len();
                word = &word[start.len()..];
            }
        }
        line.push_str(word);
        used += measure_text_width(word);
    }
    lines.push(line);
    lines
}

/// Splits a line into words, but keeps each command whole, because half of a pasted command would run on its own.
fn unbreakable_parts(line: &str) -> Vec<&str> {
    let (mut parts, mut start, mut end) = (Vec::new(), 0, 0);
    let mut is_command = false;
    for word in line.split(' ') {
        let name = word.trim_start_matches(['(', '`']);
        is_command |= COMMANDS.contains(&name) || (name.starts_with("ZHIT_") && name.contains('='));
        is_command &= !word.ends_with([',', ';', ')', '`']);
        end += word.len();
        if !is_command || end == line.len() {
            parts.push(&line[start..end]);
            start = end + 1;
        }
        end += 1;
    }
    parts
}

#[cfg(test)]
mod tests {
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
