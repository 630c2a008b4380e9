//! Warns about flags that have no effect here, but would with another layout, handler or terminal, and about those
//! that a script passes to all its commands. Clap refuses a flag that can never apply.
//!
//! `cli/tests/flags.txt` lists where each flag has an effect, and a test compares that table with the rules here. Only
//! a running client can compare `--pool` and `--ttl` with an open Hit (`client/comparison.rs`).

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;

use clap::ArgMatches;
use clap::parser::ValueSource;
use zhit_core::protocol::SocketFraming;
use zhit_core::protocol::limits::{INTERVAL, TTL};

use super::Command;
use super::find::{APART, DEFAULT};
use super::host_flag::may_mean_target;
use super::roles::KeygenOptions;
use super::settings::{configured_timing, default_pool};
use super::verbose::would_garble_screen;
use crate::broadcast::BroadcastOptions;
use crate::client::call::Download;
use crate::client::{ClientOptions, Input};
use crate::inspect::{PingOptions, Task};
use crate::layout::{Handler, Layout, PlaceInCluster};
use crate::manage::Operation;
use crate::term::Screen;
use crate::worker::WorkerOptions;

/// The flags on a command line, except those that merely repeat their default or their environment variable.
#[derive(Debug, Default)]
pub(super) struct ExplicitFlags {
    command: String,
    /// The value of each flag, by its long name.
    flags: BTreeMap<String, OsString>,
}

impl ExplicitFlags {
    pub(super) fn has(&self, flag: &str) -> bool {
        self.flags.contains_key(flag)
    }

    pub(super) fn new(zhit: &clap::Command, matches: &ArgMatches) -> Self {
        let found = matches.subcommand();
        let Some((command, matches)) = found.and_then(|(name, matches)| Some((zhit.find_subcommand(name)?, matches)))
        else {
            return Self::default();
        };
        let flags = command.get_arguments().filter_map(|flag| {
            let name = flag.get_long()?;
            let id = flag.get_id().as_str();
            let is_typed =
                matches.ids().any(|known| known == id) && matches.value_source(id) == Some(ValueSource::CommandLine);
            let value = is_typed.then(|| matches.get_raw(id)?.next_back())??;
            let repeats = value.is_empty()
                || flag.get_default_values().iter().any(|default| *default == value)
                || flag
                    .get_env()
                    .and_then(std::env::var_os)
                    .is_some_and(|variable| variable == value);
            (!repeats).then(|| (name.to_owned(), value.to_owned()))
        });
        Self {
            command: command.get_name().to_owned(),
            flags: flags.collect(),
        }
    }
}

/// The warnings about a command. Each begins with the command and the flag.
pub(super) fn warnings(explicit: &ExplicitFlags, command: &Command, layout: &Layout) -> Vec<String> {
    let mut rules = Rules {
        explicit,
        layout,
        names_ignored: super::log::shows_warnings(),
        warnings: BTreeMap::new(),
    };
    match command {
        // The user did not type the flags of a `zhit.Pool`.
        Command::Serve(options) if options.is_python_pool => {}
        Command::Serve(options) => rules.worker(&options.worker),
        Command::Worker(options) => rules.worker(options),
        Command::Broker(options) => rules.place(&options.place),
        Command::StopBroker(place) => rules.place(place),
        Command::Client(options, _) => rules.client(options),
        Command::Listen(options) => {
            rules.place(&options.place);
            if options.timing.patience != configured_timing(layout).patience {
                rules.ignore(
                    &["patience"],
                    "on a listener; give it to the workers, which report hangs",
                );
            }
        }
        Command::Broadcast(options) => rules.broadcast(options),
        Command::Inspect(task, options) => rules.inspect(task, options),
        Command::Manage(operation, options) => rules.manage(operation, options),
        Command::Hops(options) => {
            rules.place(&options.place);
            rules.rounds(options.count);
        }
        Command::Check(options) => rules.place(&options.place),
        Command::Completions(_) => rules.ignore(
            &["cluster", "host", "key", "layout"],
            "here, because the script works for any cluster",
        ),
        Command::Keygen(options) => {
            rules.ignore(
                &["cluster", "host", "layout"],
                "here, because a key works for any host and cluster",
            );
            if matches!(options, KeygenOptions::Make(file) if explicit.flags.get("key").is_some_and(|key| file != Path::new(key)))
            {
                rules.ignore(&["key"], "with --out, which names the new file");
            }
        }
    }
    if matches!(
        command,
        Command::Check(_) | Command::Completions(_) | Command::Keygen(_)
    ) {
        rules.ignore(&["verbose"], "here, because this command talks to no broker");
    }
    let all = rules.warnings.into_iter();
    all.map(|(flag, text)| format!("{}: --{flag} {text}", explicit.command))
        .collect()
}

struct Rules<'a> {
    explicit: &'a ExplicitFlags,
    layout: &'a Layout,
    /// Whether to warn about flags that have no effect. A flag with a surprising effect is always reported.
    names_ignored: bool,
    /// The first warning about each flag.
    warnings: BTreeMap<&'static str, String>,
}

impl Rules<'_> {
    fn warn(&mut self, flag: &'static str, text: impl FnOnce() -> String) {
        if self.explicit.flags.contains_key(flag) {
            self.warnings.entry(flag).or_insert_with(text);
        }
    }

    /// Warns that these flags have no effect. `why` completes the sentence.
    fn ignore(&mut self, flags: &[&'static str], why: &str) {
        if !self.names_ignored {
            return;
        }
        for flag in flags {
            self.warn(flag, || format!("has no effect {why}"));
        }
    }

    fn place(&mut self, place: &PlaceInCluster) {
        if place.cluster == APART && place.layout.is_none() && self.explicit.flags.contains_key("cluster") {
            self.ignore(&["layout"], "on Python's pools, which have no layout");
        }
        match (&place.key, &place.layout) {
            (Some(_), _) => {}
            (None, Some(_)) => self.ignore(&["key"], "here, because the hosts in the layout have no keys"),
            (None, None) => self.ignore(&["key"], "without a layout; name one with --layout"),
        }
    }

    fn worker(&mut self, options: &WorkerOptions) {
        self.place(&options.fixed.place);
        if options.fixed.settings.sandbox().is_some() {
            self.ignore(
                &["live-stacks", "no-live-stacks"],
                "in a sandbox, whose stacks come from core files",
            );
        }
        match &options.reloadable.handler {
            Handler::Server(server) if server.framing == SocketFraming::Raw => {
                self.ignore(&["record-raised"], "with --framing raw, which has no methods");
            }
            Handler::Server(_) => {}
            _ if self.explicit.command == "serve" => self.ignore(&["crashes", "record-raised"], "without a server"),
            _ => self.ignore(&["crashes", "record-raised"], "without a server; add --server"),
        }
    }

    fn client(&mut self, options: &ClientOptions) {
        if let Some(handler) = &options.local {
            self.ignore(&["key", "label"], "with --local, which uses no other process");
            if options.hit.ttl != self.layout.client.ttl.unwrap_or(TTL) {
                self.ignore(&["ttl"], "with --local, which uses no other process");
            }
            if options.place.layout.is_none() && options.place.cluster != DEFAULT {
                self.ignore(&["cluster"], "with --local, which uses no other process");
            }
            if matches!(handler, Handler::Builtin(_)) && options.hit.pool != default_pool(self.layout) {
                let why = "with --local: a builtin serves the requests; omit --local, or name a program with --handler";
                self.ignore(&["pool"], why);
            }
        }
        self.place(&options.place);
        if matches!(&options.input, Input::Call(call) if call.download == Some(Download::Stdout)) {
            self.ignore(
                &["format", "json"],
                "with --into -, which prints only the method's bytes",
            );
        }
    }

    fn broadcast(&mut self, options: &BroadcastOptions) {
        let place = &options.place;
        self.place(place);
        if self.explicit.has("host") && may_mean_target(options, self.layout) {
            let host = &place.host;
            self.warn("host", || {
                format!(
                    "names the host that sends the broadcast, and all hosts receive it; to ask only {host}, use --to {host}"
                )
            });
        }
    }

    fn inspect(&mut self, task: &Task, options: &PingOptions) {
        self.place(&options.place);
        if would_garble_screen(task) {
            self.ignore(&["verbose"], "on the live screen; redirect stderr to a file");
        }
        match task {
            Task::Ping if options.interval != INTERVAL => self.rounds(options.count),
            Task::Top if Screen::stdout().is_terminal() => self.ignore(&["count"], "in a terminal; press q to quit"),
            _ => {}
        }
    }

    fn manage(&mut self, operation: &Operation, options: &PingOptions) {
        self.place(&options.place);
        if matches!(operation, Operation::Close(_)) {
            let flags = ["pool", "ttl", "progress", "wide-pipes"];
            self.ignore(&flags, "with --close ID, which ends this Hit unconditionally");
        }
    }

    fn rounds(&mut self, count: u32) {
        if count == 1 {
            self.ignore(&["interval"], "on a single ping; add --count, such as --count 10");
        }
    }
}
