//! Tables with aligned columns and a heading. Lines are cut to the width of a terminal, but not in files and pipes.

use std::borrow::Cow;

use console::{Alignment, measure_text_width};
use zhit_core::text::one_line;

use super::style::{Paint, Screen};
use super::wrap::{INDENT, paragraph};

/// A cell. Newlines and control characters in its text are escaped.
#[derive(Clone, Debug, Default)]
pub struct Cell {
    text: String,
    paint: Paint,
    /// Stands in for a reason that does not fit. By default, that is its first word.
    word: Option<String>,
}

impl Cell {
    /// A cell with a colour.
    pub fn painted(text: impl Into<String>, paint: Paint) -> Self {
        let text = text.into();
        Self {
            text,
            paint,
            word: None,
        }
    }

    /// Sets the word that stays in the table if this reason [does not fit](Table::render_with_reasons).
    #[must_use]
    pub fn or_word(self, word: &str) -> Self {
        let word = Some(word.to_owned());
        Self { word, ..self }
    }

    /// Appends to the text.
    #[must_use]
    pub fn followed_by(mut self, text: &str) -> Self {
        self.text += text;
        self
    }

    fn word(&self) -> &str {
        let first = || self.text.split([' ', ':', ';']).next().unwrap_or_default();
        self.word.as_deref().unwrap_or_else(first)
    }

    /// The colour.
    pub const fn paint(&self) -> Paint {
        self.paint
    }

    /// The text without its colour.
    pub fn text(&self) -> &str {
        &self.text
    }
}

impl<T: Into<String>> From<T> for Cell {
    fn from(text: T) -> Self {
        Self::painted(text, Paint::Plain)
    }
}

/// A part of a line with the same colour.
pub type Piece = (String, Paint);

/// Truncates a line that is wider than `columns`, ending it with `…`.
pub fn fit(line: Vec<Piece>, columns: usize) -> Vec<Piece> {
    if width(&line) <= columns {
        return line;
    }
    let Some(mut left) = columns.checked_sub(1) else {
        return Vec::new();
    };
    let mut cut = Vec::new();
    for (text, paint) in line {
        let text = start_within(&text, left).to_owned();
        left -= measure_text_width(&text);
        cut.push((text, paint));
    }
    cut.push(("…".to_owned(), Paint::Plain));
    cut
}

/// Pads the line with spaces to a width of `columns`.
pub fn pad(line: &mut Vec<Piece>, columns: usize) {
    let missing = columns.saturating_sub(width(line));
    line.push((" ".repeat(missing), Paint::Plain));
}

fn width(line: &[Piece]) -> usize {
    line.iter().map(|(text, _)| measure_text_width(text)).sum()
}

/// Divides `room` among the parts. Each receives what it wants, up to an equal share plus whatever the others leave
/// unused.
pub fn share(wanted: &[usize], mut room: usize) -> Vec<usize> {
    let mut order: Vec<usize> = (0..wanted.len()).collect();
    order.sort_by_key(|at| wanted[*at]);
    let mut shares = vec![0; wanted.len()];
    for (done, at) in order.iter().enumerate() {
        shares[*at] = wanted[*at].min(room / (wanted.len() - done));
        room -= shares[*at];
    }
    shares
}

/// Truncates a text that is wider than `columns`. A trailing part in parentheses is kept, because it shows the user and
/// process after a client's label.
fn cut(text: &str, columns: usize) -> Cow<'_, str> {
    if measure_text_width(text) <= columns {
        return text.into();
    }
    let bracket = if text.ends_with(')') { text.rfind(" (") } else { None };
    let (start, end) = text.split_at(bracket.unwrap_or(text.len()));
    match columns.checked_sub(measure_text_width(end) + 1) {
        Some(left) => format!("{}…{end}", start_within(start, left)).into(),
        None if columns == 0 => "".into(),
        None => format!("{}…", start_within(text, columns - 1)).into(),
    }
}

/// The longest prefix that fits into `columns`. Each prefix is measured as a whole, because characters can be wider
/// together than the sum of their widths, as in ❤️.
fn start_within(text: &str, columns: usize) -> &str {
    if measure_text_width(text) <= columns {
        return text;
    }
    let starts = text.char_indices().map(|(at, _)| &text[..at]);
    let fitting = starts.take_while(|start| measure_text_width(start) <= columns);
    fitting.last().unwrap_or_default()
}

/// Columns between two cells.
const GAP: usize = 2;

/// Cells up to this width are never truncated. It is the length of a Hit's id.
const WHOLE: usize = 16;

/// A wider reason goes below its table even in a pipe. A short sentence with an address still fits into its cell.
const REASON_WIDTH_MAX: usize = 120;

/// Rows below a heading.
#[derive(Clone, Debug)]
pub struct Table {
    alignments: Vec<Alignment>,
    rows: Vec<Vec<Cell>>,
    /// How many cells at the start of a row identify it.
    name_columns: usize,
}

impl Table {
    /// Creates a table with these headings. Columns are left-aligned, unless the heading starts with `>`.
    pub fn new(headings: &[&str]) -> Self {
        let column = |heading: &&str| match heading.strip_prefix('>') {
            Some(heading) => (Alignment::Right, Cell::painted(heading, Paint::Faint)),
            None => (Alignment::Left, Cell::painted(*heading, Paint::Faint)),
        };
        let (alignments, heading) = headings.iter().map(column).unzip();
        Self {
            alignments,
            rows: vec![heading],
            name_columns: 1,
        }
    }

    /// Sets how many cells at the start of a row are repeated before its reason below the table.
    #[must_use]
    pub fn named_by(self, name_columns: usize) -> Self {
        Self { name_columns, ..self }
    }

    /// Removes these columns, in this order, until the terminal has room for a word in the last column.
    #[must_use]
    pub fn without_spare(mut self, headings: &[&str], screen: Screen) -> Self {
        if !screen.is_terminal() {
            return self;
        }
        let last_cells = self.rows.iter().filter_map(|row| row.get(self.alignments.len() - 1));
        let needed = last_cells.map(|cell| measure_text_width(cell.word())).max();
        for heading in headings {
            if Some(self.room_in_last_column(screen)) < needed
                && let Some(at) = self.rows[0].iter().position(|cell| cell.text == *heading)
            {
                self.alignments.remove(at);
                for row in self.rows.iter_mut().filter(|row| at < row.len()) {
                    row.remove(at);
                }
            }
        }
        self
    }

    fn room_in_last_column(&self, screen: Screen) -> usize {
        let before: usize = self.widths().iter().rev().skip(1).map(|width| width + GAP).sum();
        screen.columns().unwrap_or(usize::MAX).saturating_sub(before)
    }

    /// Adds a row. Missing cells are empty.
    ///
    /// # Panics
    /// If there are more cells than columns.
    pub fn row(&mut self, cells: Vec<Cell>) {
        assert!(
            cells.len() <= self.alignments.len(),
            "the row has more cells than the table has columns"
        );
        self.rows.push(cells);
    }

    /// Whether the row is a single cell that is printed as a plain line, outside the columns.
    fn is_line(&self, row: &[Cell]) -> bool {
        row.len() == 1 && self.alignments.len() > 1
    }

    fn widths(&self) -> Vec<usize> {
        let mut widths = vec![0; self.alignments.len()];
        for row in self.rows.iter().filter(|row| !self.is_line(row)) {
            for (cell, width) in row.iter().zip(&mut widths) {
                *width = measure_text_width(&one_line(&cell.text)).max(*width);
            }
        }
        widths
    }

    /// The width needed to show every cell in full.
    pub fn width(&self) -> usize {
        self.widths().iter().map(|width| width + GAP).sum::<usize>() - GAP
    }

    /// The lines of the table. If they are wider than `columns`, the widest cells are truncated. Lines can still be too
    /// long, because short cells are never truncated.
    pub fn lines(&self, columns: usize) -> Vec<Vec<Piece>> {
        let mut widths = self.widths();
        let shares = share(&widths, columns.saturating_sub(GAP * (widths.len() - 1)));
        for (width, share) in widths.iter_mut().zip(shares) {
            *width = share.max(WHOLE.min(*width));
        }
        let line = |row: &Vec<Cell>| {
            if self.is_line(row) {
                return vec![(one_line(&row[0].text).into_owned(), row[0].paint)];
            }
            let mut line = Vec::new();
            for ((cell, width), alignment) in row.iter().zip(&widths).zip(&self.alignments) {
                let text = cut(&one_line(&cell.text), *width).into_owned();
                let space = " ".repeat(width.saturating_sub(measure_text_width(&text)));
                let (before, behind) = match alignment {
                    Alignment::Right => (space, "  ".to_owned()),
                    _ => (String::new(), space + "  "),
                };
                line.extend([(before, Paint::Plain), (text, cell.paint), (behind, Paint::Plain)]);
            }
            while line.pop_if(|(text, _)| text.trim_end().is_empty()).is_some() {}
            line
        };
        self.rows.iter().map(line).collect()
    }

    /// The table as lines for this stream.
    pub fn render(&self, screen: Screen) -> String {
        let lines = self.lines(usize::MAX).into_iter();
        let lines = lines.map(|line| {
            let line = fit(line, screen.columns().unwrap_or(usize::MAX));
            screen.paint_all(&line) + "\n"
        });
        lines.collect()
    }

    /// Like [`render`](Self::render), for a table whose last column contains reasons. A reason that is long, or does
    /// not fit the terminal, is printed below the table. Its cell keeps the part before the first colon or semicolon,
    /// if that fits, and otherwise [one word](Cell::or_word).
    pub fn render_with_reasons(mut self, screen: Screen) -> String {
        let last = self.alignments.len() - 1;
        let room = self.room_in_last_column(screen);
        let fits = |text: &str| measure_text_width(&one_line(text)) <= room.min(REASON_WIDTH_MAX);
        let mut below = String::new();
        for row in &mut self.rows[1..] {
            let is_long = row.get(last).is_some_and(|cell| !fits(&cell.text));
            if !is_long {
                continue;
            }
            let Some(cell) = row.pop() else {
                continue;
            };
            let (text, paint) = (&cell.text, cell.paint);
            let name: Vec<&str> = row.iter().take(self.name_columns).map(Cell::text).collect();
            let name = name.join(", ");
            below += &paragraph(&Cell::painted(format!("{INDENT}{name}: {text}"), paint), screen);
            let summary = text.split([':', ';']).next().filter(|summary| fits(summary));
            row.push(Cell::painted(summary.unwrap_or_else(|| cell.word()), paint));
        }
        self.render(screen) + &below
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> Table {
        let mut table = Table::new(&["WORKER", "POOL", ">PID", "STATE"]);
        table.row(vec!["w1".into(), "default".into(), "815".into()]);
        table.row(vec![
            "w12".into(),
            "世界".into(),
            "12345".into(),
            Cell::painted("draining", Paint::Warn),
        ]);
        table
    }

    #[test]
    fn columns_are_aligned_and_lines_do_not_end_in_spaces() {
        let wanted = "\
WORKER  POOL       PID  STATE
w1      default    815
w12     世界     12345  draining
";
        assert_eq!(sample().render(Screen::PLAIN), wanted);
    }

    #[test]
    fn lines_are_cut_only_on_a_terminal() {
        let wanted = "WORKER  POOL       P…\nw1      default    8…\nw12     世界     123…\n";
        assert_eq!(sample().render(Screen::terminal(21, false)), wanted);
        for columns in 0..40 {
            let text = sample().render(Screen::terminal(columns, false));
            let fits = |line| measure_text_width(line) <= columns;
            assert!(text.lines().all(fits), "{columns}: {text}");
        }
    }

    #[test]
    fn the_widest_cells_share_the_width_and_keep_brackets_at_their_end() {
        let mut table = Table::new(&["SLOT", "CLIENT", "PROGRESS"]);
        let client = format!("/orders/{} (ann, php 982)", "x".repeat(200));
        table.row(vec!["beta/w2/1".into(), client.into(), "42% (21 of 50)".into()]);
        for columns in 48..table.width() {
            let line: String = table.lines(columns)[1].iter().map(|(text, _)| text.as_str()).collect();
            assert_eq!(measure_text_width(line.trim_end()), columns, "{line}");
            assert!(
                line.starts_with("beta/w2/1  /ord") && line.contains("… (ann, php 982)  42% (21 of 50)"),
                "{line}"
            );
        }
        let shown = [1, 6, 7, 8].map(|columns| cut("世界 (ann)", columns).into_owned());
        assert_eq!(shown, ["…", "世界 …", "… (ann)", "… (ann)"]);
        table.row(vec!["and 4711 more".into()]);
        assert!(table.lines(80)[1][0].0.is_empty() && table.lines(80)[1][1].0 == "beta/w2/1");
    }

    #[test]
    fn no_text_is_wider_than_its_columns_after_a_cut() {
        let parts = [
            "x",
            "1",
            " (",
            ")",
            "世",
            "❤",
            "⌚",
            "👩",
            "🏽",
            "🇩",
            "ل",
            "ا",
            "\u{fe0f}",
            "\u{fe0e}",
            "\u{200d}",
            "\u{20e3}",
            "\u{301}",
            "\u{17d2}",
            "ក",
            "\x1b[",
            "\n",
            "❤\u{fe0f}",
        ];
        for seed in 0..200 {
            let random = |at: u8| xxhash_rust::xxh3::xxh3_64_with_seed(&[at], seed) as usize;
            let label: String = (1..=40)
                .take(random(0) % 40)
                .map(|at| parts[random(at) % parts.len()])
                .collect();
            let mut table = Table::new(&["A", ">B"]);
            table.row(vec![label.as_str().into(), label.as_str().into()]);
            for columns in 0..60 {
                let shown = cut(&one_line(&label), columns).into_owned();
                assert!(
                    measure_text_width(&shown) <= columns,
                    "seed {seed}, {columns} columns: {shown:?}"
                );
                for line in table.lines(columns) {
                    assert!(width(&fit(line, columns)) <= columns, "seed {seed}, {columns} columns");
                }
            }
        }
    }

    #[test]
    fn a_reason_that_does_not_fit_goes_below_the_table() {
        let wanted =
            "WORKER  POOL       PID  STATE\nw1      default    815\nw12     世界     12345  draini…\n  w12: draining\n";
        assert_eq!(sample().render_with_reasons(Screen::terminal(31, false)), wanted);
        let wide = Screen::terminal(32, false);
        assert_eq!(sample().render_with_reasons(wide), sample().render(wide));
    }

    #[test]
    fn a_long_reason_leaves_its_summary_in_the_cell_even_in_a_pipe() {
        let reason = format!("lost: {}", "x".repeat(REASON_WIDTH_MAX));
        let mut table = Table::new(&["HOST", "STATE"]);
        table.row(vec!["a".into(), reason.as_str().into()]);
        table.row(vec!["b".into(), "ok".into()]);
        let wanted = format!("HOST  STATE\na     lost\nb     ok\n  a: {reason}\n");
        assert_eq!(table.render_with_reasons(Screen::PLAIN), wanted);
    }

    #[test]
    fn a_state_keeps_a_word_at_the_cost_of_spare_columns() {
        let mut table = Table::new(&["HOST", ">TERM", "STATE"]);
        let reason = Cell::from("not reached: off").or_word("absent");
        table.row(vec!["gamma".into(), "1795843200".into(), reason]);
        let shown = |columns| {
            let screen = Screen::terminal(columns, false);
            table
                .clone()
                .without_spare(&["TERM"], screen)
                .render_with_reasons(screen)
        };
        let below = "  gamma: not reached: off\n";
        assert_eq!(
            shown(25),
            format!("HOST         TERM  STATE\ngamma  1795843200  absent\n{below}")
        );
        assert_eq!(shown(24), "HOST   STATE\ngamma  not reached: off\n");
    }

    #[test]
    fn colours_do_not_change_the_alignment() {
        let text = sample().render(Screen::terminal(80, true));
        assert!(text.contains("12345  \x1b[33mdraining\x1b[0m\n"), "{text}");
    }

    #[test]
    fn newlines_in_cells_are_escaped() {
        let mut table = Table::new(&["A"]);
        table.row(vec!["x\ny\x1b[2J".into()]);
        assert_eq!(table.render(Screen::PLAIN), "A\nx\\ny\\x1b[2J\n");
    }
}
