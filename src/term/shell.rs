//! Commands that zhit prints for users to copy into a shell.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;
use std::sync::OnceLock;

use zhit_core::text::one_line;

/// The flags that choose the cluster and the host. All commands have them.
const PLACE_FLAGS: [&str; 4] = ["--cluster", "--host", "--key", "--layout"];

/// The value of [`zhit`].
static START: OnceLock<String> = OnceLock::new();

/// Quotes a word for the shell, if it needs quotes. A word with control characters or invalid UTF-8 gets the form
/// `$'…'`.
pub fn quote(word: impl AsRef<OsStr>) -> String {
    let word = word.as_ref();
    let is_plain = |c: char| c.is_alphanumeric() || "%+,-./:=@_".contains(c);
    match word.to_str().filter(|text| one_line(text) == *text) {
        // zsh expands a word that begins with `=`.
        Some(text) if !text.is_empty() && !text.starts_with('=') && text.chars().all(is_plain) => text.to_owned(),
        Some(text) => format!("'{}'", text.replace('\'', r"'\''")),
        None => format!("$'{}'", word.as_bytes().escape_ascii()),
    }
}

/// Joins the words of a command, each quoted.
pub fn join(words: &[OsString]) -> String {
    words.iter().map(quote).collect::<Vec<_>>().join(" ")
}

/// Sets the value of [`zhit`] from the command line of this process.
pub fn remember_place(words: &[OsString]) {
    START.get_or_init(|| start_of(words));
}

/// The start of a suggested command: `zhit`, and the flags with which the user has chosen the cluster and the host.
/// Without them, the command could act on another cluster.
pub fn zhit() -> &'static str {
    START.get().map_or("zhit", String::as_str)
}

fn start_of(words: &[OsString]) -> String {
    let mut kept = vec![OsString::from("zhit")];
    let mut words = words.iter().take_while(|word| *word != "--");
    while let Some(word) = words.next() {
        let text = word.to_string_lossy();
        let (flag, has_value) = text.split_once('=').map_or((&*text, false), |(flag, _)| (flag, true));
        if PLACE_FLAGS.contains(&flag) {
            kept.push(word.clone());
            if !has_value {
                kept.extend(words.next().cloned());
            }
        }
    }
    join(&kept)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn a_shell_reads_each_quoted_word_as_it_was() {
        let texts = [
            "",
            "a b",
            "$(echo x)",
            "it's",
            "\"`\\",
            "*",
            "~",
            "#1",
            "a;b",
            "{a,b}",
            "ö",
            "a\n'\\b",
            "\u{202e}1",
        ];
        for word in texts.map(OsStr::new).into_iter().chain([OsStr::from_bytes(b"\xffa")]) {
            let quoted = quote(word);
            assert_eq!(one_line(&quoted), quoted);
            let script = format!("set -- {quoted}; printf %s \"$#:$1\"");
            let output = Command::new("bash").args(["-c", &script]).output().unwrap();
            assert_eq!(output.stdout, [b"1:", word.as_bytes()].concat(), "{quoted}");
        }
        assert_eq!(quote("/srv/büro/w1.3-ab.zhit"), "/srv/büro/w1.3-ab.zhit");
    }

    #[test]
    fn a_suggested_command_keeps_the_cluster_and_the_host() {
        let words = [
            "./zhit", "--layout", "my file", "worker", "--slots", "2", "--host=a", "--", "x", "--key", "k",
        ];
        assert_eq!(start_of(&words.map(OsString::from)), "zhit --layout 'my file' --host=a");
    }
}
