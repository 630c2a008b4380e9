//! Properties of stdout and stderr (terminal, width, colours), and functions that print messages of zhit.

use std::fmt::Display;
use std::io::Write;

use console::{Term, strip_ansi_codes};
use zhit_core::text::escape::Escaper;
use zhit_core::text::without_secrets;

use super::stdio::Output;
use super::table::Piece;
use super::wrap::wrap_message;

/// Properties of an output stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Screen {
    /// Width of the terminal. `None`: a file or a pipe.
    columns: Option<usize>,
    colour: bool,
}

impl Screen {
    /// A file or a pipe.
    pub const PLAIN: Self = Self {
        columns: None,
        colour: false,
    };

    /// A terminal with this many columns.
    pub const fn terminal(columns: usize, colour: bool) -> Self {
        let columns = Some(columns);
        Self { columns, colour }
    }

    /// Stdout.
    pub fn stdout() -> Self {
        Self::of(&Term::stdout())
    }

    /// Stderr.
    pub fn stderr() -> Self {
        Self::of(&Term::stderr())
    }

    fn of(stream: &Term) -> Self {
        let columns = stream.is_term().then(|| stream.size().1.into());
        let colour = should_colour(columns.is_some(), |name| std::env::var(name).ok());
        Self { columns, colour }
    }

    /// Whether it is a terminal.
    pub const fn is_terminal(self) -> bool {
        self.columns.is_some()
    }

    /// Whether to use colours.
    pub const fn has_colour(self) -> bool {
        self.colour
    }

    /// Width in columns; `None` if lines may have any length.
    pub const fn columns(self) -> Option<usize> {
        self.columns
    }

    /// Adds the colour to a text, if the stream has colours.
    pub fn paint(self, paint: Paint, text: &str) -> String {
        match paint.code() {
            Some(code) if self.colour && !text.is_empty() => format!("\x1b[{code}m{text}\x1b[0m"),
            _ => text.to_owned(),
        }
    }

    /// Adds the colours to a line.
    pub fn paint_all(self, line: &[Piece]) -> String {
        line.iter().map(|(text, paint)| self.paint(*paint, text)).collect()
    }
}

/// Emphasis of a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Paint {
    /// None.
    #[default]
    Plain,
    /// Names and other important words.
    Strong,
    /// Headings, units.
    Faint,
    /// A warning.
    Warn,
    /// An error.
    Bad,
}

impl Paint {
    const fn code(self) -> Option<&'static str> {
        match self {
            Self::Plain => None,
            Self::Strong => Some("1"),
            Self::Faint => Some("2"),
            Self::Warn => Some("33"),
            Self::Bad => Some("1;31"),
        }
    }
}

/// Whether to use colours. `NO_COLOR` (no-color.org) overrides `CLICOLOR_FORCE`, and that overrides `CLICOLOR`
/// (bixense.com/clicolors) and the terminal's type.
fn should_colour(terminal: bool, env: impl Fn(&str) -> Option<String>) -> bool {
    let set = |name: &str| env(name).filter(|value| !value.is_empty());
    if set("NO_COLOR").is_some() {
        return false;
    }
    if set("CLICOLOR_FORCE").is_some_and(|value| value != "0") {
        return true;
    }
    let refused = set("CLICOLOR").is_some_and(|value| value == "0") || is_dumb(env("TERM").as_deref());
    terminal && !refused
}

/// Whether `$TERM` is a terminal without colours and cursor movement.
pub(super) fn is_dumb(term: Option<&str>) -> bool {
    matches!(term, None | Some("" | "dumb"))
}

/// Prints an error on stderr, after `zhit: `. A terminal gets it wrapped between words.
pub fn error(text: &dyn Display) {
    let screen = Screen::stderr();
    let line = message(screen, Paint::Bad, &text.to_string());
    match screen.columns {
        Some(columns) => print_message(wrap_message(&String::from_utf8_lossy(&line), columns).as_bytes()),
        None => print_message(&line),
    }
}

/// Prints an error in the command line, which already has its labels and colours. Its first line and its tips are
/// wrapped between words.
pub fn usage_error(text: &str, columns: usize) {
    let lines = text.split_inclusive('\n').enumerate().map(|(index, line)| {
        if index == 0 || strip_ansi_codes(line).starts_with("  tip: ") {
            wrap_message(line, columns)
        } else {
            line.to_owned()
        }
    });
    print_message(lines.collect::<String>().as_bytes());
}

/// Prints a remark on stderr, after `zhit: `.
pub fn note(text: &dyn Display) {
    print_message(&message(Screen::stderr(), Paint::Strong, &text.to_string()));
}

fn print_message(line: &[u8]) {
    // A single write, so that lines of several processes do not mix. If it fails, there is no other place for the
    // message.
    let _ = Output::Stderr.write_all(line);
}

fn message(screen: Screen, paint: Paint, text: &str) -> Vec<u8> {
    let mut line = screen.paint(paint, "zhit:").into_bytes();
    line.push(b' ');
    let mut escaper = Escaper::new(screen.is_terminal());
    line.extend_from_slice(&escaper.feed(without_secrets(text.trim_end()).as_bytes()));
    line.push(b'\n');
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    fn colour(terminal: bool, vars: &[(&str, &str)]) -> bool {
        should_colour(terminal, |name| {
            vars.iter().find(|(n, _)| *n == name).map(|(_, v)| (*v).to_owned())
        })
    }

    #[test]
    fn only_terminals_have_colours_unless_a_variable_forces_them() {
        let xterm = ("TERM", "xterm");
        assert!(colour(true, &[xterm]));
        assert!(!colour(false, &[xterm]));
        assert!(!colour(true, &[xterm, ("NO_COLOR", "1")]));
        assert!(colour(true, &[xterm, ("NO_COLOR", "")]));
        assert!(!colour(true, &[xterm, ("CLICOLOR", "0")]));
        assert!(!colour(true, &[("TERM", "dumb")]));
        assert!(!colour(true, &[]));
        assert!(colour(false, &[("CLICOLOR_FORCE", "1")]));
        assert!(!colour(false, &[("CLICOLOR_FORCE", "0")]));
        assert!(!colour(false, &[("CLICOLOR_FORCE", "1"), ("NO_COLOR", "1")]));
    }

    #[test]
    fn a_message_is_one_line_and_begins_with_the_program() {
        let text = "no broker reached: /tmp/zhit-0; try `zhit worker &`\n";
        let line = message(Screen::PLAIN, Paint::Bad, text);
        assert_eq!(
            String::from_utf8_lossy(&line),
            "zhit: no broker reached: /tmp/zhit-0; try `zhit worker &`\n"
        );
        let line = message(Screen::terminal(80, true), Paint::Bad, "a\x1b[2Jb");
        assert_eq!(String::from_utf8_lossy(&line), "\x1b[1;31mzhit:\x1b[0m a\\x1b[2Jb\n");
    }
}
