//! Commands in layouts. They run exactly as written, so an invisible character, or one that only looks like a hyphen, a
//! space or a quote, changes what they do.
//!
//! Program and option names never need such characters. Any other word may be natural language, where dashes, no-break
//! spaces and the invisible characters of other scripts are common.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use zhit_core::text::{
    Misleading, MistakenFor, all_misleading, has_other_scripts, is_dash, misleading, misleading_dash, quoted, shortened,
};

use super::kind::Kind;

/// Bullets that get copied from lists in manuals.
const BULLETS: [char; 4] = ['\u{2022}', '\u{b7}', '\u{25e6}', '\u{25aa}'];

/// The first word of a command.
pub(super) struct Program;

impl Kind for Program {
    type Value = OsString;
    const EXPECTED: &'static str = OsString::EXPECTED;
    const IS_LITERAL: bool = true;

    fn read(text: &str) -> Result<OsString, String> {
        if let Some(found) = misleading(text).or_else(|| misleading_dash(text)) {
            return Err(refusal(text, found));
        }
        check_plain_path(text)?;
        if let Some((name, _)) = text.split_once('=')
            && !name.is_empty()
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
        {
            let text = quoted(text);
            return Err(format!(
                "{text} sets a variable, which needs the program env: write [env, {text}, PROGRAM]"
            ));
        }
        // Directory names may contain spaces.
        if text.contains(" -") || (text.contains(' ') && !text.contains('/')) {
            let words = text.split_whitespace().collect::<Vec<_>>().join(", ");
            return Err(format!(
                "there is no comma between the words of {}: write {}",
                quoted(text),
                shortened(&format!("[{words}]"))
            ));
        }
        Ok(text.into())
    }

    fn stored(text: &str) -> Option<OsString> {
        Some(text.into())
    }
}

/// A command for `/bin/sh -c`.
pub(super) struct ShellText;

impl Kind for ShellText {
    type Value = OsString;
    const EXPECTED: &'static str = "a string for /bin/sh -c, such as 'cat VERSION'";

    fn read(text: &str) -> Result<OsString, String> {
        if text.trim().is_empty() {
            return Err("the command is empty: write something like 'cat VERSION'".to_owned());
        }
        check_shell_text(text).map(|()| text.into())
    }
}

/// The path of a file or a directory.
impl Kind for PathBuf {
    type Value = Self;
    const EXPECTED: &'static str = "a path";
    const IS_LITERAL: bool = true;

    fn parse(text: &str) -> Result<Self, String> {
        if text.is_empty() {
            return Err("the path is empty: write one, or remove the key".to_owned());
        }
        // These are valid file names, but the user meant a boolean.
        if bool::parse(text).is_ok() {
            return Err(format!("{text} is not a path: write one, or remove the key"));
        }
        check_plain_path(text).map(|()| text.into())
    }
}

/// Rejects a path that contains `~` or a variable.
pub(super) fn check_plain_path(path: &str) -> Result<(), String> {
    let begins_name = |text: &str| text.starts_with(|c: char| c.is_ascii_alphabetic() || matches!(c, '_' | '{'));
    if path.starts_with("~/") || path.split('$').skip(1).any(begins_name) {
        let path = quoted(path);
        return Err(format!(
            "only a shell expands ~ and variables, as in {path}: write the full path"
        ));
    }
    Ok(())
}

/// Any word of a command after the first.
impl Kind for OsString {
    type Value = Self;
    const EXPECTED: &'static str = "a word of a command; quote any text that contains brackets or braces";
    const IS_LITERAL: bool = true;

    fn read(text: &str) -> Result<Self, String> {
        let option = option_name(text);
        let found = misleading(option).or_else(|| misleading_dash(option));
        let found = found.or_else(|| all_misleading(text).find(|found| !is_meant(text, *found)));
        found.map_or_else(|| Ok(text.into()), |found| Err(refusal(text, found)))
    }

    fn stored(text: &str) -> Option<Self> {
        Some(text.into())
    }
}

/// The option name at the start of this word, such as `--key` in `--key=1` or `-k` in `-k1`. Empty if the word is not
/// an option.
fn option_name(word: &str) -> &str {
    let rest = word.trim_start_matches(is_dash);
    let begins_option = rest.len() < word.len() && rest.starts_with(|c: char| c.is_ascii_alphanumeric());
    if !begins_option || word.contains(' ') {
        return "";
    }
    let is_long = word.chars().take_while(|c| is_dash(*c)).count() > 1;
    let end = if is_long {
        rest.find('=').unwrap_or(rest.len())
    } else {
        1
    };
    &word[..word.len() - rest.len() + end]
}

/// Whether this character in an argument could be intentional.
fn is_meant(text: &str, found: Misleading) -> bool {
    let is_first = found.index == 0;
    let is_last = found.index + 1 == text.chars().count();
    match found.mistaken_for {
        MistakenFor::Nothing | MistakenFor::Plain => has_other_scripts(text),
        // A sentence may begin or end with a quotation, but quotes around the whole text were meant for YAML.
        MistakenFor::Quote => {
            let ends = [text.chars().next(), text.chars().next_back()];
            let is_around = ends
                .into_iter()
                .flatten()
                .all(|end| misleading(end.encode_utf8(&mut [0; 4])).is_some());
            !(is_first || is_last) || (text.contains(' ') && !is_around)
        }
        MistakenFor::Space | MistakenFor::Hyphen => !(is_first || is_last),
    }
}

/// Checks the text in a command such as `[sh, -c, TEXT]`.
pub(super) fn check_shell_command(words: &[OsString]) -> Result<(), String> {
    let is_shell = |program: &OsStr| {
        Path::new(program)
            .file_name()
            .is_some_and(|name| name.as_encoded_bytes().ends_with(b"sh"))
    };
    match words {
        [program, option, text, ..] if option == "-c" && is_shell(program) => check_shell_text(&text.to_string_lossy()),
        _ => Ok(()),
    }
}

/// Rejects a shell command that is really a list, or that contains a misleading character outside quotes and comments.
pub(super) fn check_shell_text(text: &str) -> Result<(), String> {
    if text.starts_with(|c| is_dash(c) || BULLETS.contains(&c)) {
        return Err(format!(
            "the command begins with {}: for a list, write a plain hyphen and a space before each word, as in - sort",
            quoted(&text[..text.ceil_char_boundary(1)])
        ));
    }
    // `[ -e FILE ]` is a command.
    if text.ends_with(']') && text.strip_prefix('[').is_some_and(|rest| !rest.starts_with([' ', '['])) {
        return Err(format!(
            "the list {} is in quotes, so it is treated as a shell command: remove the quotes",
            quoted(text)
        ));
    }
    // Lines of a here-document are data.
    if text.is_ascii() || text.contains("<<") {
        return Ok(());
    }
    let mut open = None;
    let mut before = ' ';
    let mut outside = String::new();
    for c in text.chars() {
        match open {
            // A comment ends with its line.
            Some('#') if c != '\n' => {}
            Some(quote) if quote != '#' && (c != quote || before == '\\') => {}
            Some(_) => open = None,
            None if matches!(c, '"' | '\'') && before != '\\' => {
                open = Some(c);
                // The text in quotes belongs to the same word as what follows.
                outside.push(c);
            }
            None if c == '#' && before.is_whitespace() => open = Some(c),
            None => outside.push(c),
        }
        before = c;
    }
    let mut words = outside.split_whitespace();
    let found = misleading(&outside).or_else(|| words.find_map(|word| misleading_dash(option_name(word))));
    found.map_or(Ok(()), |found| Err(refusal(text, found)))
}

fn refusal(text: &str, found: Misleading) -> String {
    format!("the command {} contains {found}: {}", quoted(text), found.advice())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_between_quotes_can_have_any_characters() {
        for text in [
            "echo '“a”' \"it’s\u{a0}5\" | cat",
            "sort # it’s sorted\ncat",
            "cat <<END\n“a”\nEND\n",
            "echo 👨\u{200d}🔧 é",
            "echo \"a \\\" “b”\"",
            "echo 10–20 – 'a'–b",
            "[ -e a ]",
            "[[ a = b ]]",
        ] {
            assert_eq!(check_shell_text(text), Ok(()), "{text}");
        }
        for text in [
            "sort\u{a0}-n",
            "tr “a” b",
            "echo 'a' \u{200b}",
            "echo \\' “a”",
            "a #b\n“c”",
            "sort –n",
            "• sort • -n",
            "- sort",
            "– sort",
            "[sort, -n]",
        ] {
            assert!(check_shell_text(text).is_err(), "{text}");
        }
    }

    #[test]
    fn programs_and_options_have_plain_characters() {
        for program in [
            "so\u{200b}rt",
            "sort\u{a0}",
            "apt–get",
            "“sort”",
            "~/bin/x.sh",
            "sort -n",
            "/usr/bin/sort -n",
            "tr a b",
            "$HOME/bin/x",
            "${BIN}/x",
            "LC_ALL=C",
        ] {
            assert!(Program::read(program).is_err(), "{program}");
        }
        for program in [
            "sort",
            "/opt/My Tool/run",
            "/home/jörg/Büro – Kopie/run",
            "./работа",
            "/opt/a=b/run",
            "run$",
            "a~",
        ] {
            assert_eq!(Program::read(program), Ok(program.into()));
        }
        for option in [
            "–n",
            "—help",
            "-–help",
            "−5",
            "--max–depth",
            "--max–depth=1",
            "-n\u{200b}",
            "--ke\u{ad}y=é",
        ] {
            assert!(OsString::read(option).is_err(), "{option}");
        }
        for option in ["-n", "-", "--", "--title=10–20 “a” b", "--sep=–", "-F–", "-d\u{a0}x"] {
            assert_eq!(OsString::read(option), Ok(option.into()));
        }
    }

    #[test]
    fn arguments_can_be_texts_for_people() {
        for text in [
            "10–20 files",
            "10–20",
            "–",
            "– one",
            "–5 °C",
            "👨\u{200d}👩\u{200d}👧",
            "Prix\u{a0}: 5\u{202f}€",
            "Merci\u{a0}!",
            "10\u{202f}000",
            "שלום!\u{200f}",
            "\u{200f}(שלום) abc\u{200e}",
            "می\u{200c}خواهم",
            "it’s",
            "“Yes” is a word",
            "Donau\u{ad}schiff für alle",
            "日本語\u{3000}テキスト",
            " ",
            "",
        ] {
            assert_eq!(OsString::read(text), Ok(text.into()));
        }
        for text in ["a\u{200b}b", "\u{feff}a.txt", "a.txt\u{a0}", "“a-z”", "“a", "“sort -n”"] {
            assert!(OsString::read(text).is_err(), "{text}");
        }
    }
}
