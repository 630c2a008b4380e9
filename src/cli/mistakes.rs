//! Explains mistakes in a command line better than clap does.

use std::ffi::OsString;
use std::path::Path;

use clap::Parser as _;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::parser::ValueSource;
use zhit_core::text;
use zhit_core::text::choice::is_one_typo_from;

use super::{Cli, CommandArgs};
use crate::term::shell::{join, quote};

/// Rejects an option or `--` that begins with a long dash, as chat apps and word processors produce. It would otherwise
/// be sent as a request.
pub(super) fn long_dash(words: &[OsString]) -> Option<String> {
    let runs_program = words
        .iter()
        .any(|word| word == "worker" || word == "serve" || word == "listen");
    for word in words.iter().skip(1) {
        if word == "--" {
            break;
        }
        if let Some(word) = word.to_str()
            && !word.is_ascii()
            && let Some(found) = text::misleading_dash(word)
            && found.index == 0
        {
            let option = word.trim_start_matches(text::is_dash);
            let name = option.split('=').next().unwrap_or_default();
            let is_known = if name.is_empty() {
                runs_program
            } else {
                is_long_option(name)
            };
            if is_known {
                return Some(format!(
                    "{} begins with {found}: write {}; to send it as text, write -- before it",
                    text::quoted(word),
                    quote(format!("--{option}"))
                ));
            }
        }
    }
    None
}

/// Whether any command has the option `--name`.
fn is_long_option(name: &str) -> bool {
    let mut zhit = super::command();
    zhit.build();
    let mut arguments = zhit.get_subcommands().flat_map(clap::Command::get_arguments);
    arguments.any(|argument| argument.get_long() == Some(name))
}

/// Rejects `--layout "$UNSET"`, which may select the wrong cluster. An empty `$ZHIT_LAYOUT` is the usual way to
/// unset it.
pub(super) fn empty_layout(matches: &clap::ArgMatches) -> Option<String> {
    let is_empty = matches.get_raw("layout")?.next_back()?.is_empty();
    let is_typed = matches.value_source("layout") == Some(ValueSource::CommandLine);
    (is_empty && is_typed)
        .then(|| "cannot use --layout: it is empty; name a file, or omit the flag to use the default layout".to_owned())
}

/// Removes secret keys from the error's text.
pub(super) fn without_keys(error: clap::Error) -> clap::Error {
    let text = error.to_string();
    let safe = text::without_secrets(&text);
    if safe == text {
        return error;
    }
    clap::Error::raw(error.kind(), safe.trim_prefix("error: "))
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

const STOP_TIP: &str = "stop a worker or zhit serve with Ctrl-C or SIGTERM, and a broker with zhit broker --stop";

const CALL_TIP: &str = "write a method's arguments as name=TEXT or name:=JSON, or without a name, as in :=-5";

const ADDRESS_TIP: &str =
    "zhit needs no address on one machine; for several, list them under hosts in the layout (see zhit help layout)";

/// Replaces clap's advice on unknown arguments. Clap always suggests putting them after `--`, but
/// `zhit client -- --misspelt` would send the flag as a request.
pub(super) fn with_tip(mut error: clap::Error, words: &[OsString]) -> clap::Error {
    error.remove(ContextKind::Suggested);
    if error.kind() == ErrorKind::UnknownArgument
        && let Some(tip) = tip(words)
    {
        // In a call, the word may just as well be a misspelt flag.
        if tip != CALL_TIP && !is_typo_of_suggestion(&error) && error.remove(ContextKind::SuggestedArg).is_some() {
            // Clap's usage line repeats its suggestion.
            error.remove(ContextKind::Usage);
        }
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    if let Some(ContextValue::String(name)) = error.get(ContextKind::InvalidSubcommand)
        && let Some(tip) = command_tip(name)
    {
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    if let Some(tip) = combination_tip(&error) {
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    pointing_to_short_help(error)
}

/// Advice about a command that other tools have.
fn command_tip(name: &str) -> Option<&'static str> {
    match name {
        "start" => Some("start a server with zhit serve, or a program with zhit worker; both start the broker"),
        "stop" => Some(STOP_TIP),
        _ => None,
    }
}

/// Advice about flags that exclude or require each other.
fn combination_tip(error: &clap::Error) -> Option<String> {
    let flags = [ContextKind::InvalidArg, ContextKind::PriorArg].map(|kind| error.get(kind));
    let flags: String = flags.into_iter().flatten().map(ToString::to_string).collect();
    let among = |names: &[&'static str]| names.iter().copied().find(|name| flags.contains(name));
    match error.kind() {
        ErrorKind::ArgumentConflict if flags.contains("--connect") && among(&["CMD", "--builtin"]).is_some() => Some(
            format!("--connect names a server of yours, not a broker: {ADDRESS_TIP}"),
        ),
        ErrorKind::ArgumentConflict => {
            let hit_use = among(&["--hold", "--open", "--close"])?;
            let flag = among(&["--timeout", "--route", "--format", "--json"])?;
            Some(format!(
                "{hit_use} sends no requests; remove {flag}, or move it to the clients that send them"
            ))
        }
        ErrorKind::MissingRequiredArgument if flags.contains("--batch") => {
            Some("add --batch 1 to ask one worker at a time, or --batch 100% to ask all at once".to_owned())
        }
        _ => None,
    }
}

/// Whether the unknown flag is a single typo away from the one that clap suggests.
fn is_typo_of_suggestion(error: &clap::Error) -> bool {
    match (error.get(ContextKind::InvalidArg), error.get(ContextKind::SuggestedArg)) {
        (Some(ContextValue::String(typed)), Some(ContextValue::String(known))) => is_one_typo_from(typed, known),
        _ => false,
    }
}

/// Makes the error suggest `-h`, which fits on a screen. Clap does so only for a command without `--help`.
fn pointing_to_short_help(error: clap::Error) -> clap::Error {
    let help = clap::Arg::new("help").short('h').action(clap::ArgAction::Help);
    error.with_cmd(&clap::Command::new("zhit").disable_help_flag(true).arg(help))
}

/// Advice about the first unknown word, if it is a familiar mistake.
fn tip(words: &[OsString]) -> Option<String> {
    let is_unknown = |error: clap::Error| error.kind() == ErrorKind::UnknownArgument;
    let at = (1..words.len()).find(|at| Cli::try_parse_from(&words[..=*at]).is_err_and(is_unknown))?;
    let before = &words[..at];
    let word = words[at].to_string_lossy();
    let name = word.split('=').next().unwrap_or_default();
    let is_long_flag = name.starts_with("--") && !name.contains(char::is_whitespace) && !before.contains(&"--".into());
    let is_yaml = Path::new(&words[at])
        .extension()
        .is_some_and(|extension| extension == "yaml" || extension == "yml");
    let is_call = before
        .iter()
        .any(|word| word == "--call" || word.as_encoded_bytes().starts_with(b"--call="));
    let has_slots = before.iter().any(|word| word == "worker" || word == "serve");
    if let Some(tip) = misplaced_flag(words, at) {
        return Some(tip);
    }
    if let Some(corrected) = held_command(words, at) {
        return Some(format!("put -- before the command: {}", join(&corrected)));
    }
    let tip = match Cli::try_parse_from(before).ok().map(|cli| cli.role) {
        Some(CommandArgs::Client(_) | CommandArgs::Broadcast(_)) if is_call => CALL_TIP,
        _ if is_long_flag && name == "--config" => "zhit's configuration file is the layout: use --layout FILE",
        _ if is_long_flag && name == "--threads" && has_slots => "a worker's threads are called slots: use --slots N",
        _ if is_long_flag && name == "--workers" && has_slots => {
            "to serve several Hits at the same time, use --slots N, or --processes N for a server"
        }
        _ if is_long_flag && name == "--bind" && command_in(before).is_some_and(|command| command == "serve") => {
            "name the socket for callers with --listen; a host's own address belongs in the layout (see zhit help layout)"
        }
        _ if is_long_flag && matches!(name, "--connect" | "--bind" | "--broker") => ADDRESS_TIP,
        Some(CommandArgs::Broker(_)) if name.contains("://") => ADDRESS_TIP,
        Some(CommandArgs::Broker(_)) if name == "stop" => "to stop the broker, run zhit broker --stop",
        Some(CommandArgs::Broker(_)) if name == "--port" => {
            "a broker takes its port from its host's address in the layout; see zhit help layout"
        }
        Some(CommandArgs::Worker(_)) if name == "--timeout" => {
            "give --timeout to the client or listener, or set the pool's limits.timeout in the layout"
        }
        Some(CommandArgs::Worker(_)) if name == "--handler" => {
            "put the program after --, as in zhit worker -- sh -c 'TEXT'"
        }
        _ if is_long_flag => return commands_with(name),
        None if words[at - 1] == "--to" => "--to does not exclude workers; use --except",
        Some(CommandArgs::Broadcast(args)) if !args.request.is_empty() => super::broadcast::ONE_REQUEST,
        Some(CommandArgs::Client(_) | CommandArgs::Broadcast(_)) => {
            "to send a request that begins with a dash, put it last, after --"
        }
        role if is_yaml && !matches!(role, Some(CommandArgs::Check(_))) => {
            return Some(format!(
                "to use this file as the layout, write --layout {}",
                quote(&words[at])
            ));
        }
        _ => return misplaced_program(words, at).or_else(|| commands_with(name)),
    };
    Some(tip.to_owned())
}

/// Names the commands that have this flag, if there are any.
fn commands_with(flag: &str) -> Option<String> {
    let is_it = |known: &clap::Arg| {
        let long = known.get_long().map(|long| format!("--{long}"));
        let short = known.get_short().map(|short| format!("-{short}"));
        !known.is_hide_set() && [long, short].iter().flatten().any(|name| name == flag)
    };
    let mut zhit = super::command();
    zhit.build();
    let commands = zhit.get_subcommands().filter(|command| !command.is_hide_set());
    let commands = commands.filter(|command| command.get_arguments().any(is_it));
    let names: Vec<String> = commands.map(|command| format!("zhit {}", command.get_name())).collect();
    let all = match names.split_last()? {
        (only, []) => only.clone(),
        (last, others) => format!("{} and {last}", others.join(", ")),
    };
    Some(format!("{flag} is an option of {all}"))
}

/// The command that these words name, even if they lack required arguments.
fn command_in(words: &[OsString]) -> Option<String> {
    let matches = super::command().ignore_errors(true).try_get_matches_from(words).ok()?;
    matches.subcommand_name().map(str::to_owned)
}

/// Advice about an unknown flag that stands before its command, or names a host as only another command does.
fn misplaced_flag(words: &[OsString], at: usize) -> Option<String> {
    if words[..at].contains(&"--".into()) {
        return None;
    }
    let word = words[at].to_str()?;
    let flag = word.split('=').next()?;
    let long = flag.strip_prefix("--");
    let short = flag.strip_prefix('-')?.chars().next();
    let mut zhit = super::command();
    zhit.build();
    let earlier = command_in(&words[..at]);
    let command = if let Some(name) = &earlier {
        zhit.find_subcommand(name)?
    } else {
        let mut later = words[at + 1..].iter().take_while(|word| *word != "--");
        later.find_map(|word| zhit.find_subcommand(word))?
    };
    let name = command.get_name();
    let is_it = |known: &clap::Arg| long.map_or(known.get_short() == short, |long| known.get_long() == Some(long));
    if earlier.is_none() && command.get_arguments().any(is_it) {
        return Some(format!("write {flag} after the command, as in zhit {name} {flag}"));
    }
    if !matches!(flag, "--to" | "--on") {
        return None;
    }
    Some(match name {
        "client" => "to choose the host of a Hit, write zhit client --on HOST".to_owned(),
        "broadcast" => "to choose the hosts or workers, write zhit broadcast --to HOST".to_owned(),
        "ping" | "top" | "reload" | "drain" | "resume" => format!("name the host without a flag: zhit {name} HOST"),
        "broker" | "worker" | "serve" | "listen" | "metrics" => {
            format!("zhit {name} runs where you start it, so run this command on that host")
        }
        _ => return None,
    })
}

/// The corrected command line, if the unknown word follows the command of `--hold`, which lacks its `--`.
fn held_command(words: &[OsString], at: usize) -> Option<Vec<OsString>> {
    if !words[..at].contains(&"--hold".into()) || words.contains(&"--".into()) {
        return None;
    }
    // `--hold` requires a command, so the shortest valid line ends with the command's first word.
    let is_held =
        |last: &usize| words[..=*last].contains(&"--hold".into()) && Cli::try_parse_from(&words[..=*last]).is_ok();
    let start = (1..at).find(is_held).filter(|start| words[*start] != "--hold")?;
    Some(with_dashes(words, start))
}

/// Advice about an unknown word that may be the program of a worker or listener.
fn misplaced_program(words: &[OsString], at: usize) -> Option<String> {
    let command = command_in(&words[..at])?;
    if !matches!(&*command, "serve" | "worker" | "listen") || words[at].as_encoded_bytes().starts_with(b"-") {
        return None;
    }
    // If `--` follows, the program comes after it, and the unknown word is a different mistake.
    let has_dashes = words[at..].contains(&"--".into());
    let mut corrected = with_dashes(words, at);
    if !has_dashes && Cli::try_parse_from(&corrected).is_ok() {
        if is_command_line(&words[at..]) {
            corrected.splice(at..=at, ["--", "sh", "-c"].map(OsString::from));
        }
        return Some(format!("put -- before the program: {}", join(&corrected)));
    }
    let has_socket = words[..at]
        .iter()
        .any(|word| word.as_encoded_bytes().starts_with(b"--listen"));
    (command == "serve" && !(has_dashes && has_socket)).then(|| {
        "name the socket with --listen, and put the program last, after --: zhit serve --listen app.sock -- CMD"
            .to_owned()
    })
}

/// Whether these words are a whole command in quotes, such as `'sort -n'`, rather than a program and its arguments.
fn is_command_line(words: &[OsString]) -> bool {
    matches!(words, [only] if only.as_encoded_bytes().contains(&b' ') && !Path::new(only).exists())
}

/// The command line with `--` inserted before the word at this index.
fn with_dashes(words: &[OsString], at: usize) -> Vec<OsString> {
    let mut corrected = words.to_vec();
    corrected.insert(at, "--".into());
    corrected
}
