//! Breaks long texts into lines, so that a narrow terminal shows all of them.

use console::measure_text_width;
use zhit_core::text::one_line;

use super::style::Screen;
use super::table::{Cell, Piece, start_within};

/// The indentation of every line after the first.
pub(super) const INDENT: &str = "  ";

/// Wraps the text to `columns`. Lines break between words, unless a word is longer than the line.
pub fn wrap(text: &Cell, columns: usize) -> Vec<Piece> {
    let whole = one_line(text.text());
    let mut lines = Vec::new();
    let mut rest = &*whole;
    let mut indent = "";
    loop {
        let room = columns.saturating_sub(indent.len());
        let start = start_within(rest, room);
        let end = match start.rfind(' ') {
            _ if start.is_empty() || measure_text_width(rest) <= room => rest.len(),
            Some(space) if space > 0 && !rest[start.len()..].starts_with(' ') => space,
            _ => start.len(),
        };
        lines.push(([indent, &rest[..end]].concat(), text.paint()));
        rest = rest[end..].trim_start();
        indent = INDENT;
        if rest.is_empty() {
            return lines;
        }
    }
}

/// The text as lines for this stream. In files and pipes, it is one line.
pub fn paragraph(text: &Cell, screen: Screen) -> String {
    let lines = wrap(text, screen.columns().unwrap_or(usize::MAX)).into_iter();
    lines.map(|(line, paint)| screen.paint(paint, &line) + "\n").collect()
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
}
