//! Translates the spellings of zhit 0.2 into today's commands, such as `client --listen PATH` into `listen PATH`.
//!
//! Scripts and systemd units still use these spellings, and so does every running listener of that release: after
//! SIGHUP, it starts this program with its own arguments.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;

/// A flag that has become a command.
struct Spelling {
    /// The command that had the flag.
    old: &'static str,
    flag: &'static str,
    new: &'static str,
    /// The name of the flag's value, which is the argument of the new command.
    value: Option<&'static str>,
    /// Whether the arguments of the old command are a program, which now needs `--`.
    runs_arguments: bool,
    /// Flags that the old command accepted but ignored. An entry with `=` matches only that value.
    ignored: &'static [&'static str],
}

const SPELLINGS: [Spelling; 4] = [
    Spelling {
        old: "client",
        flag: "--listen",
        new: "listen",
        value: Some("PATH"),
        runs_arguments: true,
        ignored: &[],
    },
    Spelling {
        old: "ping",
        flag: "--watch",
        new: "top",
        value: None,
        runs_arguments: false,
        ignored: &["--request"],
    },
    Spelling {
        old: "ping",
        flag: "--check",
        new: "check",
        value: Some("FILE"),
        runs_arguments: false,
        ignored: &["--interval", "--wait", "--format=prometheus"],
    },
    Spelling {
        old: "ping",
        flag: "--serve",
        new: "metrics",
        value: Some("ADDRESS"),
        runs_arguments: false,
        ignored: &["--request"],
    },
];

/// A part of a command line before `--`.
enum Part<'a> {
    /// A flag with its value, in one word or two.
    Flag(&'a [OsString]),
    Argument(&'a OsString),
}

impl Part<'_> {
    fn is(&self, flag: &str) -> bool {
        matches!(self, Self::Flag([word, ..]) if split(word).0 == flag)
    }
}

/// The same command line in today's spelling. It begins with the program's name.
///
/// # Errors
/// If an old flag lacks its value.
pub(super) fn current(words: Vec<OsString>) -> Result<Vec<OsString>, String> {
    let end = words.iter().position(|word| word == "--").unwrap_or(words.len());
    let (line, rest) = words.split_at(end);
    for spelling in &SPELLINGS {
        // This cheap test rules out most command lines before clap has to build the flags of all commands.
        let may_fit =
            line.iter().any(|word| word == spelling.old) && line.iter().any(|word| split(word).0 == spelling.flag);
        if may_fit && let Some(translated) = spelling.translate(line, rest.get(1..).unwrap_or_default())? {
            return Ok(translated);
        }
    }
    Ok(words)
}

impl Spelling {
    /// `rest` holds the words after `--`. Returns `None` if the line does not use this spelling.
    fn translate(&self, line: &[OsString], rest: &[OsString]) -> Result<Option<Vec<OsString>>, String> {
        let Some((program, line)) = line.split_first() else {
            return Ok(None);
        };
        let parts = self.parts(line);
        let command = parts.iter().position(|part| matches!(part, Part::Argument(_)));
        let Some((before, [Part::Argument(command), after @ ..])) = command.map(|at| parts.split_at(at)) else {
            return Ok(None);
        };
        if *command != self.old {
            return Ok(None);
        }
        let Some(at) = after.iter().position(|part| part.is(self.flag)) else {
            return Ok(None);
        };
        let mut words = vec![program.clone()];
        let mut arguments = Vec::new();
        for part in before {
            if let Part::Flag(flag) = part {
                words.extend_from_slice(flag);
            }
        }
        words.push(self.new.into());
        for (index, part) in after.iter().enumerate() {
            match part {
                Part::Flag(flag) if index == at => words.extend(self.argument(flag)?),
                Part::Flag(flag) if self.ignores(flag) => {}
                Part::Flag(flag) => words.extend_from_slice(flag),
                Part::Argument(word) if self.runs_arguments => arguments.push((*word).clone()),
                Part::Argument(word) => words.push((*word).clone()),
            }
        }
        arguments.extend_from_slice(rest);
        if !arguments.is_empty() {
            words.push("--".into());
        }
        words.append(&mut arguments);
        Ok(Some(words))
    }

    fn ignores(&self, flag: &[OsString]) -> bool {
        let (Some(word), Some(value)) = (flag.first(), value_of(flag)) else {
            return false;
        };
        let mut ignored = self.ignored.iter().map(|one| split(one.as_ref()));
        ignored.any(|(name, only)| name == split(word).0 && only.is_none_or(|only| only == value))
    }

    /// Splits these words as clap does: the value of a flag is the next word, unless that is a flag, too.
    fn parts<'a>(&self, mut words: &'a [OsString]) -> Vec<Part<'a>> {
        let mut zhit = super::command();
        zhit.build();
        let commands = [self.old, self.new].map(|name| zhit.find_subcommand(name));
        let takes_value = |word: &OsStr| {
            let name = word.to_str().and_then(|word| word.strip_prefix("--"));
            let mut flags = commands.iter().flatten().flat_map(|command| command.get_arguments());
            let is_known =
                name.is_some() && flags.any(|flag| flag.get_long() == name && flag.get_action().takes_values());
            is_known || (word == self.flag && self.value.is_some())
        };
        let mut parts = Vec::new();
        while let Some(word) = words.first() {
            let has_value = takes_value(word) && words.get(1).is_some_and(|next| !is_flag(next));
            let (part, rest) = words.split_at(1 + usize::from(has_value));
            parts.push(if is_flag(word) {
                Part::Flag(part)
            } else {
                Part::Argument(word)
            });
            words = rest;
        }
        parts
    }

    /// Extracts the new command's argument from the old flag.
    fn argument(&self, flag: &[OsString]) -> Result<Option<OsString>, String> {
        match (self.value, value_of(flag)) {
            (None, None) => Ok(None),
            (None, Some(_)) => Err(format!("{} takes no value: write zhit {}", self.flag, self.new)),
            (Some(name), None) => Err(format!("{} needs a {name}: write zhit {} {name}", self.flag, self.new)),
            // Only a path can begin with a dash.
            (Some(_), Some(value)) if is_flag(value) => Ok(Some(std::path::Path::new(".").join(value).into())),
            (Some(_), Some(value)) => Ok(Some(value.to_owned())),
        }
    }
}

fn is_flag(word: &OsStr) -> bool {
    word != "-" && word.as_bytes().starts_with(b"-")
}

/// The word up to its first `=`, and the rest.
fn split(word: &OsStr) -> (&OsStr, Option<&OsStr>) {
    let mut halves = word.as_bytes().splitn(2, |byte| *byte == b'=').map(OsStr::from_bytes);
    (halves.next().unwrap_or_default(), halves.next())
}

fn value_of(flag: &[OsString]) -> Option<&OsStr> {
    match flag {
        [word] => split(word).1,
        [_, value] => Some(value),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translated(line: &str) -> Result<String, String> {
        let words = current(format!("zhit {line}").split(' ').map(OsString::from).collect())?;
        Ok(words[1..].join(OsStr::new(" ")).into_string().unwrap())
    }

    #[test]
    fn old_flags_become_commands() {
        for (old, new) in [
            ("client --listen s", "listen s"),
            ("client --wait 5s --listen=s --pool=a", "listen --wait 5s s --pool=a"),
            ("--host client client --listen s", "--host client listen s"),
            ("--cluster=c client --listen client", "--cluster=c listen client"),
            ("client --listen=-s", "listen ./-s"),
            ("client --listen=a=b", "listen a=b"),
            ("client --listen s --", "listen s"),
            ("client --listen s -- app --listen t", "listen s -- app --listen t"),
            (
                "client app --insecure one --listen s --limit 2 two -- -3",
                "listen --insecure s --limit 2 -- app one two -3",
            ),
            ("ping alpha --watch --count 2", "top alpha --count 2"),
            ("ping --watch -- alpha", "top -- alpha"),
            ("ping --check -", "check -"),
            ("ping --check b --format prometheus", "check b"),
            (
                "--layout a ping --format json --check b --wait=1s",
                "--layout a check --format json b",
            ),
            ("ping --wait 1s --serve 9420", "metrics --wait 1s 9420"),
        ] {
            assert_eq!(translated(old).as_deref(), Ok(new));
        }
    }

    #[test]
    fn values_and_words_after_the_dashes_stay() {
        for line in [
            "client -- --listen s",
            "client --label=--listen x",
            "client --listener s",
            "client --hold -- zhit client --listen s",
            "client ping --watch",
            "ping --hops --request=--watch",
            "--host client serve --listen s -- app",
            "serve --pool ping --watch src",
            "--listen s client",
        ] {
            assert_eq!(translated(line).as_deref(), Ok(line));
        }
    }

    /// Without its value, `zhit listen` would use the layout's socket.
    #[test]
    fn an_old_flag_still_needs_its_value() {
        for line in [
            "client --pool a --listen",
            "client --listen --pool a",
            "client --listen -- app",
        ] {
            assert_eq!(
                translated(line),
                Err("--listen needs a PATH: write zhit listen PATH".to_owned())
            );
        }
        assert!(translated("ping --watch=alpha").is_err());
    }
}
