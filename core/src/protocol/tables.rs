//! Compares the state tables in `tables.md` with the code. Tests build each table by sending each event to the state
//! machine in each state.

use std::fmt::Write;

const TEXT: &str = include_str!("tables.md");

/// A table with a column for each state and a row for each event.
pub(crate) struct Table {
    name: &'static str,
    text: String,
    columns: usize,
}

impl Table {
    pub(crate) fn new(name: &'static str, states: &[&str]) -> Self {
        let rule = "---|".repeat(states.len() + 1);
        let text = format!("| | {} |\n|{rule}\n", states.join(" | "));
        Self {
            name,
            text,
            columns: states.len(),
        }
    }

    /// Adds a row with one cell for each state.
    pub(crate) fn row(&mut self, event: &str, cells: &[String]) {
        assert_eq!(
            cells.len(),
            self.columns,
            "{event}: the row needs a cell for each state"
        );
        let _ = writeln!(self.text, "| {event} | {} |", cells.join(" | "));
    }

    /// Fails if the table of this name in `tables.md` differs.
    pub(crate) fn check(&self) {
        let marker = format!("<!-- table: {} -->\n", self.name);
        let documented = TEXT.split_once(&marker).map_or("", |(_, rest)| rest);
        let documented = documented.split_once("\n\n").map_or(documented, |(table, _)| table);
        let (name, text) = (self.name, &self.text);
        assert!(
            documented.trim() == text.trim(),
            "table {name} in src/protocol/tables.md is out of date; replace it with:\n{text}\n"
        );
    }
}

/// Formats a cell: the state change, then each distinct action in order. `is_same` means that the machine is unchanged.
pub(crate) fn cell(change: Option<String>, done: Vec<String>, is_same: bool) -> String {
    let mut parts: Vec<String> = Vec::new();
    for part in done {
        if !parts.contains(&part) {
            parts.push(part);
        }
    }
    match (change, parts.is_empty()) {
        (Some(change), true) => change,
        (Some(change), false) => format!("{change}; {}", parts.join(", ")),
        (None, false) => parts.join(", "),
        (None, true) if is_same => "ignored".to_owned(),
        (None, true) => "noted".to_owned(),
    }
}
