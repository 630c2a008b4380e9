//! Collects changes, and makes a server's names safe to print.

use std::fmt::{self, Display};

use serde::Serialize;

use crate::{Description, Length, Type};

/// The maximum number of changes. One more line says that the list is incomplete.
pub(super) const MAX_CHANGES: usize = 1000;

/// Limits a comparison to about a second. A step is one type, parameter, field, member or inherited method.
const MAX_STEPS: usize = 5_000_000;

/// A name costs one more step for each so many bytes, because looking it up reads all of them.
const STEP_BYTES: usize = 64;

/// Names and types are cut off after this many characters.
const MAX_SHOWN_CHARS: usize = 100;

/// The subject of the lines that say why a list is incomplete.
const WHOLE: &str = "(interface)";

/// A change that can break a caller. It displays as one line without control characters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Change {
    /// The method or type that has changed, such as `words` or `Page.render`.
    subject: String,
    change: String,
}

impl Display for Change {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.subject, self.change)
    }
}

#[derive(Default)]
pub(super) struct Report {
    changes: Vec<Change>,
    steps: usize,
}

impl Report {
    /// Both texts must have been built with [`shown`].
    pub(super) fn add(&mut self, subject: &str, change: impl Into<String>) {
        if !self.is_over() {
            let (subject, change) = (subject.to_owned(), change.into());
            self.changes.push(Change { subject, change });
        }
    }

    /// Returns whether the comparison may take this many more steps.
    pub(super) fn spend(&mut self, steps: usize) -> bool {
        self.steps = self.steps.saturating_add(steps);
        !self.is_over()
    }

    /// Returns whether the comparison may look up these names.
    pub(super) fn spend_on<'a>(&mut self, names: impl Iterator<Item = &'a String>) -> bool {
        !self.is_over() && self.spend(names.map(|name| 1 + name.len() / STEP_BYTES).sum())
    }

    pub(super) const fn is_over(&self) -> bool {
        self.steps > MAX_STEPS || self.changes.len() > MAX_CHANGES
    }

    /// An unfinished comparison counts as a change, so that it never passes for a compatible release.
    pub(super) fn finish(mut self) -> Vec<Change> {
        if self.is_over() {
            let change = if self.changes.len() > MAX_CHANGES {
                format!("only the first {MAX_CHANGES} changes are listed")
            } else {
                "the types are too complex to compare completely".to_owned()
            };
            self.changes.truncate(MAX_CHANGES);
            let subject = WHOLE.to_owned();
            self.changes.push(Change { subject, change });
        }
        self.changes
    }
}

/// Shortens a server's text, and escapes what a terminal would not show as it is.
pub(super) fn shown(name: &str) -> String {
    let kept = cut(name);
    format!(
        "{}{}",
        kept.escape_debug(),
        if kept.len() < name.len() { "…" } else { "" }
    )
}

pub(super) fn quoted(name: &str) -> String {
    format!("\"{}\"", shown(name))
}

fn cut(text: &str) -> &str {
    let end = text.char_indices().nth(MAX_SHOWN_CHARS);
    end.map_or(text, |(end, _)| &text[..end])
}

/// Writes a type as the server's list does.
pub(super) fn spelled(description: &Description, kind: &Type) -> String {
    let mut text = String::new();
    spell(description, kind, &mut text);
    shown(&text)
}

fn spell(description: &Description, kind: &Type, text: &mut String) {
    let (before, after) = match kind {
        Type::Optional(_) => ("", "?".to_owned()),
        Type::List(_, Length::Free) => ("", "[]".to_owned()),
        Type::List(_, Length::Fixed(length)) => ("", format!("[{length}]")),
        Type::List(_, Length::Tied(name)) => ("", format!("[{}]", cut(name))),
        Type::Range(least, most) => ("", format!("{least}..{most}")),
        Type::Set(_) => ("set<", ">".to_owned()),
        Type::Dict(key, _) if **key == Type::Text => ("map<", ">".to_owned()),
        Type::Dict(..) => ("dict<", ">".to_owned()),
        Type::Tuple(_) => ("tuple<", ">".to_owned()),
        Type::Generator(_) => ("generator<", ">".to_owned()),
        Type::Handle(index) => ("", cut(&description.classes[*index].name).to_owned()),
        Type::Record(index) => ("", cut(&description.records[*index].name).to_owned()),
        Type::Enum(index) => ("", cut(&description.enums[*index].name).to_owned()),
        plain => (plain.plain_name().unwrap_or("void"), String::new()),
    };
    text.push_str(before);
    for (index, part) in kind.parts().into_iter().skip(usize::from(before == "map<")).enumerate() {
        if cut(text).len() < text.len() {
            return;
        }
        text.push_str(if index > 0 { ", " } else { "" });
        spell(description, part, text);
    }
    text.push_str(&after);
}
