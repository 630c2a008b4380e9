//! Explains mistakes in a command line better than clap does.

use std::ffi::OsString;

use clap::Parser as _;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use zhit_core::text;

use super::{Cli, CommandArgs};
use crate::term::shell::{join, quote};

/// Rejects an option or `--` that begins with a long dash, as chat apps and word processors produce. It would otherwise be sent as a
/// request.
pub(super) fn long_dash(words: &[OsString]) -> Option<String> {
    let is_plain = |word: &&OsString| *word != "--";
    let runs_program = words
        .iter()
        .any(|word| word == "worker" || word == "serve" || word == "listen");
    let words = words
        .iter()
        .skip(1)
        .take_while(is_plain)
        .filter_map(|word| word.to_str());
    let mut words = words.filter(|word| !word.is_ascii());
    words.find_map(|word| {
        let found = text::misleading_dash(word).filter(|found| found.index == 0)?;
        let option = word.trim_start_matches(text::is_dash);
        let name = option.split('=').next().filter(|name| !name.is_empty());
        let mut all = super::command();
        all.build();
        let mut arguments = all.get_subcommands().flat_map(clap::Command::get_arguments);
        let is_known = name.map_or(runs_program, |name| {
            arguments.any(|argument| argument.get_long() == Some(name))
        });
        is_known.then(|| {
            format!(
                "{} begins with {found}: write {}; to send it as text, write -- before it",
                text::quoted(word),
                quote(format!("--{option}"))
            )
        })
    })
}

/// Removes secret keys from the error's text.
pub(super) fn without_keys(error: clap::Error) -> clap::Error {
    let text = error.to_string();
    let safe = text::without_secrets(&text);
    if safe == text {
        return error;
    }
    clap::Error::raw(error.kind(), safe.strip_prefix("error: ").unwrap_or(&safe))
}

/// An error that clap prints without its usage advice.
pub(super) fn usage_error(text: &str) -> clap::Error {
    clap::Error::raw(ErrorKind::ValueValidation, format_args!("{text}\n"))
}

/// Shortens the command-line words that this error quotes.
pub(super) fn with_short_values(mut error: clap::Error) -> clap::Error {
    for context in [
        ContextKind::InvalidValue,
        ContextKind::InvalidArg,
        ContextKind::InvalidSubcommand,
    ] {
        if let Some(ContextValue::String(value)) = error.get(context) {
            let short = text::shortened(value);
            error.insert(context, ContextValue::String(short));
        }
    }
    error
}

/// Replaces clap's advice on unknown arguments. Clap suggests putting them after `--`, which helps only if they are a worker's program:
/// `zhit client -- --misspelt` would send the flag as a request.
pub(super) fn with_tip(mut error: clap::Error, words: &[OsString]) -> clap::Error {
    error.remove(ContextKind::Suggested);
    if error.kind() == ErrorKind::UnknownArgument
        && let Some(corrected) = with_dashes(words)
    {
        let tip = format!("put -- before the program: {}", join(&corrected));
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

/// The command line with `--` inserted before its first unknown word, or `None` if that would not start a program.
fn with_dashes(words: &[OsString]) -> Option<Vec<OsString>> {
    let is_unknown = |error: clap::Error| error.kind() == ErrorKind::UnknownArgument;
    let at = (1..words.len()).find(|at| Cli::try_parse_from(&words[..=*at]).is_err_and(is_unknown))?;
    // If `--` follows, the program comes after it, and the unknown word is a different mistake.
    if words[at].as_encoded_bytes().starts_with(b"-") || words[at..].iter().any(|word| word == "--") {
        return None;
    }
    let mut corrected = words.to_vec();
    corrected.insert(at, "--".into());
    let role = Cli::try_parse_from(&corrected).ok()?.role;
    matches!(
        role,
        CommandArgs::Serve(_) | CommandArgs::Worker(_) | CommandArgs::Listen(_)
    )
    .then_some(corrected)
}
