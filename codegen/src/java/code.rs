//! Java's text: indentation, literals and reserved names.

use std::fmt::Write;

use crate::names::Scope;
use crate::options::JAVA_KEYWORDS;

const INDENT: &str = "    ";

/// The methods of `Object` and `Zhit.Sendable`.
const INHERITED: &str = "clone equals finalize getClass hashCode notify notifyAll toString toZhit wait";

/// Expressions start with these types, so no variable may hide them.
const QUALIFIERS: [&str; 2] = ["Impl", "Zhit"];

/// Returns a scope for variables.
pub(super) fn variables() -> Scope {
    Scope::new(JAVA_KEYWORDS.split(' ').chain(QUALIFIERS))
}

/// Returns a scope for the methods of a type, which has these `own` ones in any case.
pub(super) fn members(own: &[&str]) -> Scope {
    Scope::new(
        JAVA_KEYWORDS
            .split(' ')
            .chain(INHERITED.split(' '))
            .chain(QUALIFIERS)
            .chain(own.iter().copied()),
    )
}

/// Returns a string literal. Control characters are octal, because javac replaces `\u000a` before it reads the literal.
pub(super) fn quote(text: &str) -> String {
    let escaped = text.chars().map(|letter| match letter {
        '"' | '\\' => format!("\\{letter}"),
        _ if letter.is_ascii_control() => format!("\\{:03o}", u32::from(letter)),
        _ => letter.to_string(),
    });
    format!("\"{}\"", escaped.collect::<String>())
}

/// Returns string literals, separated by commas.
pub(super) fn quote_all<'a>(texts: impl IntoIterator<Item = &'a str>) -> String {
    texts.into_iter().map(quote).collect::<Vec<_>>().join(", ")
}

/// Returns Javadoc that shows this text. It cannot end the comment, or start a tag or a Unicode escape.
fn html(text: &str) -> String {
    let escape = |letter: char| match letter {
        '&' => "&amp;".to_owned(),
        '<' => "&lt;".to_owned(),
        '>' => "&gt;".to_owned(),
        '@' | '\\' => format!("&#{};", u32::from(letter)),
        _ => letter.to_string(),
    };
    text.chars().map(escape).collect::<String>().replace("*/", "*&#47;")
}

/// Lines of source code.
#[derive(Default)]
pub(super) struct Code {
    lines: Vec<String>,
    depth: usize,
}

impl Code {
    pub(super) fn line(&mut self, text: &str) {
        let indent = if text.is_empty() { 0 } else { self.depth };
        self.lines.push(INDENT.repeat(indent) + text);
    }

    /// Adds a server's doc string, if there is one. The lines after its first paragraph keep their layout.
    pub(super) fn doc(&mut self, doc: Option<&str>) {
        let Some(text) = doc.map(html) else { return };
        let text = match text.split_once("\n\n") {
            Some((summary, rest)) => format!("{summary}\n\n<pre>\n{rest}\n</pre>"),
            None if text.contains('\n') => text,
            None => return self.line(&format!("/** {text} */")),
        };
        self.line("/**");
        text.lines().for_each(|line| self.line(format!(" * {line}").trim_end()));
        self.line(" */");
    }

    /// Adds a server's doc string, or else the generator's own Javadoc.
    pub(super) fn doc_or(&mut self, doc: Option<&str>, own: &str) {
        if doc.is_some() {
            self.doc(doc);
        } else {
            self.line(&format!("/** {own} */"));
        }
    }

    /// Adds an empty line, unless the block is empty.
    pub(super) fn gap(&mut self) {
        if self
            .lines
            .last()
            .is_some_and(|last| !last.is_empty() && !last.ends_with('{'))
        {
            self.line("");
        }
    }

    pub(super) fn open(&mut self, head: &str) {
        self.line(&format!("{head} {{"));
        self.depth += 1;
    }

    pub(super) fn close(&mut self) {
        self.lines.pop_if(|last| last.is_empty());
        self.depth -= 1;
        self.line("}");
        self.gap();
    }

    /// Adds a method with one statement, which may have several lines.
    pub(super) fn method(&mut self, head: &str, statement: &str) {
        self.open(head);
        for (index, line) in statement.split('\n').enumerate() {
            self.line(&(INDENT.repeat(if index == 0 { 0 } else { 2 }) + line));
        }
        self.close();
    }

    pub(super) fn overriding(&mut self, head: &str, statement: &str) {
        self.line("@Override");
        self.method(head, statement);
    }

    pub(super) fn nest(&mut self, inner: &Self) {
        inner.lines.iter().for_each(|line| self.line(line));
    }

    /// Returns the text in ASCII, so that it compiles with any `-encoding`.
    pub(super) fn finish(self) -> String {
        let mut text = String::new();
        for unit in self.lines.join("\n").encode_utf16() {
            match u8::try_from(unit) {
                Ok(byte) if byte.is_ascii() => text.push(byte.into()),
                _ => _ = write!(text, "\\u{unit:04x}"),
            }
        }
        text
    }
}
