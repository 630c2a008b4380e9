//! Turns the declarations in `layout/settings/` into flags, and reads their values.

use std::ffi::OsStr;
use std::iter;
use std::marker::PhantomData;
use std::path::PathBuf;

use clap::error::ErrorKind;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, value_parser};

use crate::cli::values;
use crate::layout::{Key, Listing, Role, Setting, Settings, Shape, Syntax};

/// Tells [`SettingArgs`] which command it belongs to.
pub(in crate::cli) trait HasSettings {
    const ROLE: Role;
}

/// The flags for the settings of the command `C`.
#[derive(Debug)]
pub(in crate::cli) struct SettingArgs<C> {
    pub(in crate::cli) values: Settings,
    command: PhantomData<C>,
}

/// The ids of the flags that require a server started by the worker, or a program kept by `--reuse`.
pub(in crate::cli) fn of_started_server() -> Vec<&'static str> {
    let settings = Setting::all().filter(|setting| setting.key == Key::Server);
    let mut ids: Vec<&str> = settings.map(|setting| setting.name).collect();
    // The completions for zsh list them in this order, which differs from that of the help.
    ids.sort_by_key(|id| match *id {
        "processes" | "min_processes" | "shrink_after" | "kill_after" => 0,
        "preload" => 2,
        _ => 1,
    });
    ids.extend(["broadcast_to_server", "max_hits", "max_memory", "shrink_after"]);
    ids
}

fn settings_of(role: Role) -> impl Iterator<Item = &'static Setting> {
    Setting::all().filter(move |setting| setting.flag.roles.contains(&role))
}

impl<C: HasSettings> Args for SettingArgs<C> {
    fn augment_args(command: Command) -> Command {
        let flags = |setting| iter::once(flag_of(setting, C::ROLE)).chain(negation_of(setting));
        command.args(settings_of(C::ROLE).flat_map(flags))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<C: HasSettings> FromArgMatches for SettingArgs<C> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut args = Self {
            values: Settings::default(),
            command: PhantomData,
        };
        args.update_from_arg_matches(matches)?;
        Ok(args)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        for setting in settings_of(C::ROLE) {
            for text in typed_values(setting, matches) {
                let result = setting.read_flag(&mut self.values, text);
                result.map_err(|cause| clap::Error::raw(ErrorKind::ValueValidation, cause))?;
            }
        }
        Ok(())
    }
}

/// The values that the command line gives to a setting, as a layout would write them.
fn typed_values<'a>(setting: &Setting, matches: &'a ArgMatches) -> Vec<&'a OsStr> {
    match setting.shape() {
        Shape::Switch if matches.get_flag(setting.name) => vec![OsStr::new("true")],
        Shape::Switch if setting.flag.negation.is_some_and(|(id, _)| matches.get_flag(id)) => vec![OsStr::new("false")],
        Shape::Switch => Vec::new(),
        Shape::Value(_) | Shape::List(_) => matches.get_raw(setting.name).into_iter().flatten().collect(),
    }
}

fn negation_of(setting: &'static Setting) -> Option<Arg> {
    let (long, help) = setting.flag.negation?;
    let arg = Arg::new(long).long(long).help(help).help_heading(setting.flag.heading);
    Some(
        arg.hide_short_help(true)
            .overrides_with(setting.name)
            .action(ArgAction::SetTrue),
    )
}

fn flag_of(setting: &'static Setting, role: Role) -> Arg {
    let flag = &setting.flag;
    let mut arg = Arg::new(setting.name).long(flag.long.as_str()).help(flag.help);
    if let Some(details) = flag.details {
        arg = arg.long_help(format!("{}\n\n{details}", flag.help));
    }
    if let Some(heading) = flag.heading {
        arg = arg.help_heading(heading);
    }
    if let Some(id) = flag.conflicts_with {
        arg = arg.conflicts_with(id);
    }
    arg = arg.requires_all(flag.requires);
    arg = match flag.listing {
        // A client needs these flags only with `--local --handler`.
        Listing::Short if role != Role::Local => arg,
        Listing::ShortForServe if role == Role::Serve => arg,
        Listing::Short | Listing::ShortForServe | Listing::Long => arg.hide_short_help(true),
        Listing::Hidden => arg.hide(true),
    };
    match setting.shape() {
        Shape::Switch => arg.action(ArgAction::SetTrue),
        Shape::Value(name) => with_parser(arg, setting).value_name(name).action(ArgAction::Set),
        Shape::List(name) => with_parser(arg, setting).value_name(name).action(ArgAction::Append),
    }
}

/// Lets clap check each value, so that an error names the flag. The parser's type also tells the shells what to
/// complete.
fn with_parser(arg: Arg, setting: &'static Setting) -> Arg {
    let check = move |text: &str| setting.read_flag(&mut Settings::default(), OsStr::new(text));
    match setting.syntax() {
        Syntax::Text => arg.value_parser(check),
        Syntax::ProgramText => arg.value_parser(check).allow_hyphen_values(true),
        Syntax::Shell => arg.value_parser(values::shell_text()),
        Syntax::Path => arg.value_parser(value_parser!(PathBuf)),
        Syntax::ExistingPath => arg.value_parser(values::file()),
    }
}
