//! Describes errors in a layout: the place, the cause, and what to write instead.

use std::net::SocketAddrV6;

use zhit_core::text::choice::{is_one_typo_from, nearest};
use zhit_core::text::{TextPosition, end_of, misleading, misleading_in_name, quoted, shortened};

use super::anchors::{Suffix, original_column};
use super::sections::place_of;
use super::settings::{Key, Setting};

/// The text of a layout, and the name of its file in messages.
#[derive(Clone, Copy, Debug)]
pub(super) struct Source<'a> {
    pub(super) file: &'a str,
    pub(super) text: &'a str,
    /// What `text` has in addition to the file.
    pub(super) suffixes: &'a [Suffix],
}

impl Source<'_> {
    /// An error at this line and column, or in the file as a whole.
    pub(super) fn error(self, place: Option<TextPosition>, cause: &str) -> String {
        let file = self.file;
        match place.map(|place| self.named_character(place, cause).unwrap_or(place)) {
            Some(TextPosition { line, column }) => format!(
                "{file}:{line}:{}: {cause}",
                original_column(self.suffixes, line, column)
            ),
            None => format!("{file}: {cause}"),
        }
    }

    /// If the cause names a character by its code point, as in `(U+2013)`, finds that character in the value at this
    /// position.
    fn named_character(self, place: TextPosition, cause: &str) -> Option<TextPosition> {
        let TextPosition { line, column } = place;
        let (number, _) = cause.rsplit_once("(U+")?.1.split_once(')')?;
        let character = char::from_u32(u32::from_str_radix(number, 16).ok()?)?;
        let lines = self.text.lines().zip(1..).skip(line - 1);
        lines.into_iter().find_map(|(text, number)| {
            let before = if number == line { column - 1 } else { 0 };
            let index = text.chars().skip(before).position(|c| c == character)?;
            Some(TextPosition {
                line: number,
                column: before + index + 1,
            })
        })
    }

    /// Describes an error of `serde_yaml`.
    pub(super) fn yaml_error(self, error: &serde_yaml::Error) -> String {
        let place = error.location().map(|place| TextPosition {
            line: place.line(),
            column: place.column(),
        });
        let text = error.to_string();
        // Strip the position from the end of the text, since our message begins with it.
        let text = text.rsplit_once(" at line ").map_or(text.as_str(), |(text, _)| text);
        // `pools.render: unknown field `slot`, expected one of `handler`, `slots``
        let (path, cause) = match text.split_once(": ") {
            Some((path, cause)) if !path.contains([' ', '`']) => (format!("{path}: "), cause),
            _ => (String::new(), text),
        };
        if let Some((place, cause)) = self.stray_text() {
            return self.error(Some(place), cause);
        }
        let number = place.map_or(1, |place| place.line);
        if let Some(address) = address_without_quotes(self.line(number)) {
            let cause = format!("write the address {address} in quotes, because brackets begin a list in YAML");
            return self.error(place, &(path + &cause));
        }
        let known = in_plain_words(cause);
        // A missing space or quote can also turn keys into a string. The parser often notices only on the next line.
        let may_be_typo =
            known.is_none() || cause.starts_with("invalid type: string") || cause.starts_with("invalid address");
        if may_be_typo {
            for number in [number, number - 1] {
                if let Some(message) = self.typo_in_line(number) {
                    return message;
                }
            }
        }
        if known.is_none() {
            let error = error.to_string();
            if let Some(place) = start_of("a simple key", &error) {
                return self.error(Some(place), "this line has no colon: write KEY: VALUE");
            }
            if let Some(place) = place
                && let Some(quote) = self.open_quote(place, &error)
            {
                return self.error(Some(quote), "this quote is not closed: close it");
            }
        }
        let cause = known.unwrap_or_else(|| syntax_error(cause, self.line(number)));
        self.error(place, &(path + &cause))
    }

    /// Describes a misleading character in this line, or a missing space after its key.
    fn typo_in_line(self, number: usize) -> Option<String> {
        let line = self.line(number);
        let mut found = misleading(line);
        // A word that mixes ASCII and non-ASCII letters is taken to be a key rather than text in another language.
        if found.is_none()
            && let Some(first_word) = line.split([':', ' ']).find(|word| !word.is_empty())
            && first_word.contains(|c: char| c.is_ascii_lowercase())
        {
            found = misleading_in_name(first_word);
        }
        if let Some(found) = found {
            let cause = format!("found {found}: {}", found.advice());
            let column = found.index + 1;
            return Some(self.error(Some(TextPosition { line: number, column }), &cause));
        }
        let (key, value) = key_without_space(line)?;
        let column = line.len() - line.trim_start().len() + 1;
        Some(self.error(Some(TextPosition { line: number, column }), &missing_space(key, value)))
    }

    /// Finds control characters and conflict markers left by other programs, which never belong in YAML, and says what
    /// to do.
    fn stray_text(self) -> Option<(TextPosition, &'static str)> {
        let is_stray = |c: char| c.is_control() && !matches!(c, '\n' | '\r' | '\t' | '\u{85}');
        if let Some(index) = self.text.find(is_stray) {
            let cause = "found an invisible control character: delete it, or save the file again";
            return Some((end_of(&self.text[..index]), cause));
        }
        let is_mark = |line: &str| {
            ["<<<<<<<", "=======", ">>>>>>>"]
                .iter()
                .any(|mark| line.starts_with(mark))
        };
        let line = self.text.lines().position(is_mark)?;
        let cause = "git has marked a conflict here: keep one of the two versions, and delete the conflict markers";
        Some((
            TextPosition {
                line: line + 1,
                column: 1,
            },
            cause,
        ))
    }

    /// Finds the opening quote of a multi-line string, if that string caused the parser's error. Such a string runs
    /// either to the end of the file, or to a quote directly before the error's position.
    fn open_quote(self, place: TextPosition, error: &str) -> Option<TextPosition> {
        let TextPosition { line, column } = place;
        if let Some(place) = start_of("a quoted scalar", error) {
            return Some(place);
        }
        let lines = self.text.split_inclusive('\n');
        let start: usize = lines.take(line - 1).map(str::len).sum();
        let before: usize = self.line(line).chars().take(column - 1).map(char::len_utf8).sum();
        let before = self.text[..start + before].trim_end_matches(' ');
        let quote = before.chars().next_back().filter(|c| matches!(c, '"' | '\''))?;
        let before = &before[..before.len() - 1];
        let open = before.rfind(quote)?;
        before[open..].contains('\n').then(|| end_of(&before[..open]))
    }

    /// The line with this number, from 1.
    fn line(&self, number: usize) -> &str {
        let index = number.checked_sub(1);
        index.and_then(|index| self.text.lines().nth(index)).unwrap_or_default()
    }
}

/// Where the parser began scanning `part`, if that is where it failed.
fn start_of(part: &str, error: &str) -> Option<TextPosition> {
    let (_, place) = error.split_once(&format!("while scanning {part} at line "))?;
    let (line, column) = place.split_once(" column ")?;
    Some(TextPosition {
        line: line.parse().ok()?,
        column: column.parse().ok()?,
    })
}

/// Describes a YAML syntax error that the parser found in this line.
fn syntax_error(cause: &str, line: &str) -> String {
    // `did not find expected key at line 5 column 4, while parsing a block mapping`
    let (found, context) = match cause.split_once(" at line ") {
        Some((found, rest)) => (found, rest.split_once(", ").map_or("", |(_, context)| context)),
        None => (cause, ""),
    };
    let text = if line.trim_start_matches(' ').starts_with('\t') {
        "indent with spaces: YAML does not allow tabs"
    } else if line.starts_with("```") {
        "delete the lines with ```: they are not part of the layout"
    } else if found == "unknown anchor" {
        "nothing above is marked with & and this name: correct the name, or quote a value that begins with *"
    } else if found.ends_with("<document start>") {
        "the layout ends before this point: delete the rest, or write --- before another layout"
    } else if context.contains("alias") || context.contains("anchor") {
        "* and & begin the names of aliases in YAML: quote a value that begins with either"
    } else if found.contains("cannot start any token") {
        "this character cannot begin a value in YAML: write the whole text in quotes"
    } else if found == "mapping values are not allowed in this context" {
        "a colon before a space ends a key in YAML: write the whole text in quotes, or in the lines below \"handler: |\""
    } else if found == "found unknown escape character" {
        "a backslash has a special meaning between double quotes: write the text in single quotes"
    } else if found.starts_with("did not find expected") {
        return format!("{found} {context}: check the indentation, and close each bracket and quote");
    } else {
        cause
    };
    text.to_owned()
}

/// Splits a line such as `address:10.0.0.1`, which YAML reads as one word, into its key and value.
fn key_without_space(line: &str) -> Option<(&str, &str)> {
    let (key, value) = line.trim().split_once(':')?;
    (is_key(key) && !value.is_empty() && !value.starts_with([' ', '/'])).then_some((key, value))
}

/// Whether this could be a layout key.
fn is_key(text: &str) -> bool {
    let text = text.trim_end();
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_')
}

fn missing_space(key: &str, value: &str) -> String {
    format!("add a space after the colon: {}", shortened(&format!("{key}: {value}")))
}

/// An IPv6 address with its port, which YAML reads as a list if it has no quotes.
fn address_without_quotes(line: &str) -> Option<&str> {
    let (before, _) = line.split_once("]:")?;
    let start = before.rfind('[')?;
    let rest = &line[start..];
    let address = &rest[..rest.find([' ', ',', '}']).unwrap_or(rest.len())];
    address.parse::<SocketAddrV6>().is_ok().then_some(address)
}

/// Describes an error in the content. Returns `None` for a syntax error.
fn in_plain_words(cause: &str) -> Option<String> {
    let names: Vec<&str> = cause.split('`').skip(1).step_by(2).collect();
    if let [key, known @ ..] = &names[..] {
        if cause.starts_with("unknown field") {
            return Some(unknown_key(key, known));
        }
        if cause.starts_with("missing field") {
            let example = if *key == "cluster" {
                ", such as cluster: NAME"
            } else {
                ""
            };
            return Some(format!("the key \"{key}\" is missing or has no value: add it{example}"));
        }
        if cause.starts_with("duplicate field") && *key == "<<" {
            return Some("the key \"<<\" occurs twice: write one with a list, such as <<: [*one, *two]".to_owned());
        }
        if cause.starts_with("duplicate field") {
            return Some(format!("the key \"{key}\" occurs twice: remove one of them"));
        }
    }
    if cause.contains("recursion limit exceeded") || cause.contains("repetition limit exceeded") {
        return Some("the brackets, indentation or aliases are nested too deeply".to_owned());
    }
    if let Some((found, expected)) = cause
        .strip_prefix("invalid type: ")
        .and_then(|cause| cause.split_once(", expected "))
    {
        let expected = if expected == "a sequence" && found.starts_with("string \"-") {
            "a list: add a space after each hyphen"
        } else if expected == "a sequence" {
            "a list, such as [render]"
        } else {
            expected
        };
        let has_equals_sign = found
            .trim_start_matches("string \"")
            .split_once('=')
            .is_some_and(|(key, _)| is_key(key));
        let advice = if has_equals_sign && expected.starts_with("keys") {
            "; write a colon instead of the equals sign"
        } else {
            ""
        };
        let found = in_yaml_words(found);
        return Some(format!("found {found}, but expected {expected}{advice}"));
    }
    // All other errors in the content come from this module's own checks.
    let is_syntax = [
        "did not find",
        "could not find",
        "found ",
        "mapping values",
        "unknown anchor",
        "control characters",
        "block ",
    ];
    (!is_syntax.iter().any(|start| cause.starts_with(start))).then(|| cause.to_owned())
}

fn unknown_key(key: &str, known: &[&str]) -> String {
    if key == "<<" {
        return "merge keys (<<) work only in hosts, pools and guests: write out the keys here".to_owned();
    }
    if key.starts_with("x-") {
        return format!(
            "unknown key {}: keys that begin with x- work only at the top level; move it there",
            quoted(key)
        );
    }
    if known.contains(&"limits") && matches!(key, "timeout" | "frame_max") {
        return format!("unknown key \"{key}\": it belongs under \"limits\"; write limits: {{{key}: VALUE}}");
    }
    if known.contains(&"handler") && Setting::all().any(|setting| setting.name == key && setting.key == Key::Server) {
        let instead = if key == "processes" {
            ", or use \"slots\" for an ordinary program"
        } else {
            ""
        };
        return format!(
            "unknown key \"{key}\": it belongs under \"handler\"; write handler: {{server: [CMD], {key}: VALUE}}{instead}"
        );
    }
    if known.contains(&"handler") && key == "command" {
        return "unknown key \"command\"; did you mean \"handler\"?".to_owned();
    }
    if known.contains(&"slots") && key == "workers" {
        return "unknown key \"workers\"; did you mean \"slots\"?".to_owned();
    }
    if key.starts_with('.') || key == "extends" {
        return format!(
            "unknown key {}: to share keys, mark the first pool that has them with &NAME, and write \"<<: *NAME\" in the others",
            quoted(key)
        );
    }
    if let Some((name, value)) = key_without_space(key).filter(|(name, _)| known.contains(name)) {
        return missing_space(name, value);
    }
    if let Some(found) = misleading_in_name(key) {
        return format!("the key {} contains {found}: {}", quoted(key), found.advice());
    }
    let known: Vec<&str> = known.iter().copied().filter(|known| *known != "<<").collect();
    let nearest = nearest(key, &known);
    if let Some(place) = place_of(key, &known) {
        return match nearest.filter(|nearest| is_one_typo_from(key, nearest)) {
            Some(nearest) => format!("unknown key \"{key}\"; did you mean \"{nearest}\"? If not, it belongs {place}"),
            None => format!("unknown key \"{key}\": it belongs {place}"),
        };
    }
    if let Some(nearest) = nearest {
        return format!("unknown key {}; did you mean \"{nearest}\"?", quoted(key));
    }
    // Only the top level has this key.
    let advice = if known.contains(&"cluster") {
        "; if it belongs to the key above it, indent it"
    } else {
        ""
    };
    format!("unknown key {}; there are: {}{advice}", quoted(key), known.join(", "))
}

/// Translates serde's name for a value into YAML terms.
fn in_yaml_words(found: &str) -> String {
    let (kind, value) = found.split_once(' ').unwrap_or((found, ""));
    match kind {
        "sequence" => "a list".to_owned(),
        "map" => "a mapping".to_owned(),
        "unit" => "nothing".to_owned(),
        "enum" => "a tag, such as !include, which zhit does not support".to_owned(),
        // Serde has added quotes and escapes.
        "string" => format!("the text \"{}\"", shortened(value.trim_matches('"'))),
        _ => value.trim_start_matches("point ").trim_matches('`').to_owned(),
    }
}
