//! Checks the commands of a new layout on this host, without running them.

use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::process::Command;

use zhit_core::text::quoted;

use crate::layout::{Handler, InvalidValue, Layout, Server, ServerSource};
use crate::os::path_of;
use crate::worker::handler::cannot_start;

/// Returns warnings about a layout's commands. They are not errors, because the commands may work on other hosts.
///
/// # Errors
/// If the shell rejects a command.
pub(super) fn check(layout: &Layout, host: &str) -> Result<Vec<InvalidValue>, InvalidValue> {
    let mut doubts = Vec::new();
    for (name, pool) in &layout.pools {
        if let Some(text) = &pool.settings.worker.on_broadcast {
            if let Some(cause) = refusal(text) {
                return Err(at_key(name, "on_broadcast", &cause));
            }
            if let Some(cause) = unknown_command(text, host) {
                doubts.push(at_key(name, "on_broadcast", &cause));
            }
        }
        let warning = match command_of(&pool.handler) {
            Some(Handler::Shell(text)) => {
                if let Some(cause) = refusal(text) {
                    return Err(at_key(name, "handler", &cause));
                }
                unknown_command(text, host)
            }
            Some(Handler::Command(words)) => doubt(words, host),
            _ => None,
        };
        if let Some(cause) = warning {
            doubts.push(at_key(name, "handler", &cause));
        }
    }
    Ok(doubts)
}

/// Attributes a problem to one of the pool's keys.
fn at_key(pool: &str, key: &str, cause: &str) -> InvalidValue {
    let keys = ["pools", pool, key].map(str::to_owned);
    (keys.to_vec(), format!("{}: {cause}", keys.join(".")))
}

/// The command of a program, co-process or server.
fn command_of(handler: &Handler) -> Option<&Handler> {
    match handler {
        Handler::Command(_) | Handler::Shell(_) => Some(handler),
        Handler::Coprocess { program, .. }
        | Handler::Server(Server {
            source: ServerSource::Started { program, .. },
            ..
        }) => Some(program),
        Handler::Server(_) | Handler::Builtin(_) => None,
    }
}

/// Why the shell rejects this text, or `None` if it accepts the text or cannot start.
fn refusal(text: &OsStr) -> Option<String> {
    let checked = Command::new("/bin/sh").args(["-n", "-c"]).arg(text).output().ok()?;
    if checked.status.success() {
        return None;
    }
    let error = String::from_utf8_lossy(&checked.stderr);
    // A YAML comment can begin in the middle of a command.
    Some(format!(
        "the shell cannot read the command {}: {}; if the layout has more text there, put all of it in quotes",
        quoted(&text.to_string_lossy()),
        error.lines().next().unwrap_or_default()
    ))
}

/// Whether the program's path depends on the worker's directory.
fn is_relative(program: &OsStr) -> bool {
    program.as_encoded_bytes().contains(&b'/') && !Path::new(program).is_absolute()
}

/// Returns a warning if the shell cannot find the first command in this text.
fn unknown_command(text: &OsStr, host: &str) -> Option<String> {
    let (name, rest) = text
        .to_str()?
        .trim_start()
        .split_once([' ', '\n'])
        .unwrap_or((text.to_str()?, ""));
    let is_name = name
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"._+-/".contains(&byte));
    // A name followed by a parenthesis defines a function.
    if !is_name || rest.trim_start().starts_with('(') || is_relative(name.as_ref()) {
        return None;
    }
    let mut search = Command::new("/bin/sh");
    search.args(["-c", "command -v -- \"$1\"", "sh", name]);
    let is_unknown = !search.output().ok()?.status.success();
    is_unknown.then(|| {
        let name = quoted(name);
        format!(
            "the shell cannot find the command {name} on {host}: check its spelling and PATH. Other hosts may have it"
        )
    })
}

/// Returns a warning if this command looks likely to fail.
fn doubt(words: &[OsString], host: &str) -> Option<String> {
    let (program, arguments) = words.split_first()?;
    if let Some(cause) = cannot_start(program, host)
        && !is_relative(program)
    {
        return Some(format!("{cause}. Other hosts may have it"));
    }
    // The next word is a shell script.
    if arguments.first().is_some_and(|word| word == "-c") {
        return None;
    }
    let next = arguments.iter().skip(1).map(Some).chain([None]);
    let (word, _) = arguments.iter().zip(next).find(|(word, next)| match word.to_str() {
        // Unless a program follows, this may be a delimiter, as in [cut, -d, '|'].
        Some("|" | "||" | "&&") => next.is_some_and(|next| path_of(next).is_some()),
        Some(word) => [">/", ">&", "2>", "~/", "$HOME/"]
            .iter()
            .any(|start| word.starts_with(start)),
        None => false,
    })?;
    Some(format!(
        "{} is an ordinary argument here, because a list runs without a shell: to use shell syntax, write the command as one string, \
         such as 'sort | head -1'",
        quoted(&word.to_string_lossy())
    ))
}
