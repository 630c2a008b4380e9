//! Works out which names a shell needs to complete a command line (`completions/`).
//!
//! The shells call `zhit ping --complete WORDS`, where WORDS is the command line so far, without `zhit`, and ends with
//! the unfinished word.

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;

use clap::{CommandFactory as _, Parser as _};

use super::find::Location;
use super::settings::configured_timing;
use super::{Cli, Command, ping};
use crate::inspect::{NameKind, Names, Target, Task};
use crate::layout::{self, Layout};

/// Flags whose values are names.
const FLAGS: [(&str, NameKind); 6] = [
    ("cluster", NameKind::Cluster),
    ("pool", NameKind::Pool),
    ("to", NameKind::Worker),
    ("close", NameKind::Hit),
    ("host", NameKind::Host),
    ("on", NameKind::Host),
];

/// The command that shells call.
const PING: &str = "ping";

/// Commands whose arguments are names.
const ARGUMENTS: [(&str, NameKind); 5] = [
    (PING, NameKind::Worker),
    ("top", NameKind::Host),
    ("reload", NameKind::Host),
    ("drain", NameKind::Host),
    ("resume", NameKind::Host),
];

/// Flags that decide which cluster to ask.
const PLACE: [&str; 4] = ["--cluster", "--host", "--key", "--layout"];

/// Whether shells should ask zhit to complete the values of this argument.
pub fn has_names(command: &str, argument: &clap::Arg) -> bool {
    kind_of(command, argument).is_some()
}

fn kind_of(command: &str, argument: &clap::Arg) -> Option<NameKind> {
    let Some(flag) = argument.get_long() else {
        let found = ARGUMENTS
            .iter()
            .find(|(name, _)| *name == command && argument.is_positional());
        return found.map(|(_, kind)| *kind);
    };
    FLAGS.iter().find(|(name, _)| *name == flag).map(|(_, kind)| *kind)
}

/// Returns the command line to complete, if `words` is a completion request.
pub(super) fn line(words: &[OsString]) -> Option<&[OsString]> {
    match words {
        [_, ping, complete, line @ ..] if ping == PING && complete == "--complete" => Some(line),
        _ => None,
    }
}

/// The command that prints the names.
///
/// # Errors
/// If there are no names for the last word, or the layout cannot be read. Shells hide these errors.
pub(super) fn parse(words: &[OsString]) -> Result<Command, String> {
    // Bash splits words at "=".
    let words: Vec<&OsStr> = words
        .iter()
        .map(OsString::as_os_str)
        .filter(|word| *word != "=")
        .collect();
    let (kind, word) = wanted(&words).ok_or("there are no names for the last word")?;
    let mut line = vec![OsStr::new("zhit"), OsStr::new(PING)];
    for pair in words[..words.len() - 1].windows(2) {
        if PLACE.iter().any(|flag| pair[0] == *flag) {
            line.extend_from_slice(pair);
        }
    }
    let cli = Cli::try_parse_from(line).map_err(|error| error.to_string())?;
    let location = match kind {
        // The file may define several clusters, and the user has not chosen one yet.
        NameKind::Cluster => Location::without_layout(&cli.place, false),
        _ => Location::find(&cli.place, false)?,
    };
    let timing = configured_timing(&location.layout);
    let mut options = ping::defaults(location.place, timing, &location.layout);
    if matches!(kind, NameKind::Host | NameKind::Worker) {
        // Listing the workers of every host would offer too many choices.
        let host = match word.split_once('/') {
            Some((typed, _)) if options.others.contains_key(typed) => typed.to_owned(),
            _ => options.place.host.clone(),
        };
        options.target = Some(Target {
            host,
            worker: None,
            slot: None,
        });
    }
    let task = Task::Names(Names {
        kind,
        word: word.to_owned(),
        of_layout: of_layout(kind, &location.layout, cli.place.layout),
    });
    Ok(Command::Inspect(task, options))
}

/// The kind of name that the last word needs, and the part that was typed so far.
fn wanted<'a>(words: &[&'a OsStr]) -> Option<(NameKind, &'a str)> {
    let (last, before) = words.split_last()?;
    let last = last.to_str()?;
    let mut zhit = Cli::command();
    zhit.build();
    let command = before.iter().find_map(|word| zhit.find_subcommand(word));
    let command = command.unwrap_or(&zhit);
    let flag = before.last().and_then(|word| word.to_str()?.strip_prefix("--"));
    let flag = flag.and_then(|flag| command.get_arguments().find(|one| one.get_long() == Some(flag)));
    let argument = match flag.filter(|flag| flag.get_action().takes_values()) {
        Some(flag) => flag,
        None if last.starts_with('-') || before.contains(&OsStr::new("--")) => return None,
        None => command.get_positionals().next()?,
    };
    Some((kind_of(command.get_name(), argument)?, last))
}

/// The names defined in the layout, which are useful even if nothing is running. `file` is the value of `--layout`.
fn of_layout(kind: NameKind, layout: &Layout, file: Option<PathBuf>) -> Vec<String> {
    let hosts = layout.hosts.keys().cloned();
    match kind {
        NameKind::Pool => layout.pools.keys().cloned().collect(),
        NameKind::Host | NameKind::Worker => hosts.collect(),
        NameKind::Hit => Vec::new(),
        NameKind::Cluster => clusters_in(file).unwrap_or_default(),
    }
}

/// The clusters defined in `file`, or in the configured layout if no file is given.
fn clusters_in(file: Option<PathBuf>) -> Option<Vec<String>> {
    let file = file.filter(|file| !file.as_os_str().is_empty());
    let file = file.or_else(|| layout::find().file).filter(|file| file.is_file())?;
    let (layouts, _) = layout::parse_stored("", &layout::read_file(&file, "").ok()?).ok()?;
    Some(layouts.into_keys().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_word_decides_which_names_are_needed() {
        let wanted = |line: &str| {
            let words: Vec<&OsStr> = line.split(' ').map(OsStr::new).collect();
            wanted(&words).map(|(kind, word)| (kind, word.to_owned()))
        };
        let some = |kind, word: &str| Some((kind, word.to_owned()));
        assert_eq!(wanted("client --pool "), some(NameKind::Pool, ""));
        assert_eq!(wanted("--cluster test worker --pool pa"), some(NameKind::Pool, "pa"));
        assert_eq!(wanted("broadcast --to al"), some(NameKind::Worker, "al"));
        assert_eq!(wanted("client --close "), some(NameKind::Hit, ""));
        assert_eq!(wanted("--layout a --cluster "), some(NameKind::Cluster, ""));
        assert_eq!(wanted("--host "), some(NameKind::Host, ""));
        assert_eq!(wanted("ping "), some(NameKind::Worker, ""));
        assert_eq!(wanted("status "), some(NameKind::Worker, ""));
        assert_eq!(wanted("top "), some(NameKind::Host, ""));
        assert_eq!(wanted("serve --pool "), some(NameKind::Pool, ""));
        assert_eq!(wanted("ping --vote "), some(NameKind::Worker, ""));
        for line in [
            "",
            "cli",
            "client ",
            "client --wait ",
            "ping --count ",
            "ping -",
            "ping --po",
            "worker -- ",
        ] {
            assert_eq!(wanted(line), None, "{line}");
        }
    }
}
