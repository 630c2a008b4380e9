//! Defines all commands, with their help. Completions and man pages are generated from here.
//!
//! `main.rs` calls [`parse`] and passes the options to `cli/roles.rs`. Only this module uses clap. Each command has a
//! file that declares its flags and turns them into options. Flags that several commands share live in `flags/`.

mod broadcast;
mod broker;
mod call;
mod check;
mod client;
mod complete;
mod completions;
mod convert;
pub mod failed_start;
mod find;
mod flags;
mod held_call;
mod host_flag;
mod hosts;
mod ignored;
mod keygen;
mod listen;
mod local;
mod log;
mod metrics;
mod mistakes;
mod orders;
mod ping;
mod refusals;
mod resolve;
pub mod roles;
mod serve;
mod settings;
mod shell;
#[cfg(test)]
mod tests;
mod texts;
mod top;
mod values;
mod verbose;
mod worker;

use std::ffi::OsString;
use std::io::{IsTerminal as _, Write as _};
use std::path::PathBuf;

use clap::error::ErrorKind;
use clap::{ArgAction, Args, CommandFactory as _, Parser, Subcommand};
use zhit_core::Exit;

pub use complete::has_names;
use convert::ParseContext;
use roles::{CheckOptions, KeygenOptions};
pub use texts::{Entry, examples, pairs};

use crate::broadcast::BroadcastOptions;
use crate::broker::BrokerOptions;
use crate::client::{ClientOptions, HIT_VARIABLE, tally};
use crate::inspect::{HopsOptions, PingOptions, Task};
use crate::layout::{Kind as _, Name, PlaceInCluster, Settings};
use crate::listener::ListenOptions;
use crate::manage::Operation;
use crate::serve::ServeOptions;
use crate::term::{Screen, usage_error};
use crate::worker::WorkerOptions;

/// A parsed command line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// `zhit serve`.
    Serve(Box<ServeOptions>),
    /// `zhit broker`.
    Broker(BrokerOptions),
    /// `zhit broker --stop`.
    StopBroker(PlaceInCluster),
    /// `zhit worker`.
    Worker(Box<WorkerOptions>),
    /// `zhit client`, and the settings for the worker of `--local`.
    Client(Box<ClientOptions>, Box<Settings>),
    /// `zhit listen`.
    Listen(Box<ListenOptions>),
    /// `zhit broadcast`.
    Broadcast(BroadcastOptions),
    /// `zhit ping`, `top` and `metrics`.
    Inspect(Task, PingOptions),
    /// `zhit reload`, `drain`, `resume` and `client --close ID`.
    Manage(Operation, PingOptions),
    /// `zhit ping --hops`.
    Hops(HopsOptions),
    /// `zhit keygen`.
    Keygen(KeygenOptions),
    /// `zhit check`.
    Check(CheckOptions),
    /// `zhit completions`, with the script to print.
    Completions(&'static str),
}

/// Parses this process's command line. Exits with code 0 after `--help` or `--version`, and with code 2 on an error.
pub fn parse() -> Command {
    let words: Vec<OsString> = std::env::args_os().collect();
    if matches!(&words[..], [_, help, topic] if help == "help" && topic == "layout") {
        // As with clap's help, a closed pipe is not an error.
        let _ = std::io::stdout().write_all(texts::layout_reference().as_bytes());
        std::process::exit(0);
    }
    if matches!(&words[..], [_, only] if only == crate::worker::READER_ARGUMENT) {
        std::process::exit(crate::worker::run_reader());
    }
    if let Some(key) = held_call::hit_of(&words, std::env::var_os(HIT_VARIABLE)) {
        tally::begin_call(key);
    }
    crate::term::shell::remember_place(&words);
    let has_exit_status_flag = words
        .iter()
        .take_while(|word| *word != "--")
        .any(|word| word == "--exit-status");
    let context = ParseContext {
        stdin_is_terminal: std::io::stdin().is_terminal(),
        is_reload: false,
    };
    convert::parse(words.clone(), context).unwrap_or_else(|error| {
        print_clap_message(&error);
        if error.use_stderr() {
            failed_start::on_usage_error(&words);
        } else {
            tally::end_call(Exit::Success);
        }
        if has_exit_status_flag && error.use_stderr() {
            std::process::exit(crate::client::exit_status::OWN_FAILURE.code().into());
        }
        std::process::exit(error.exit_code())
    })
}

/// Prints an error, the help or the version. clap wraps only the help.
fn print_clap_message(message: &clap::Error) {
    let screen = Screen::stderr();
    let is_help = message.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand;
    let is_error = message.use_stderr() && !is_help;
    let columns = if is_error { screen.columns() } else { None };
    match columns {
        Some(columns) if screen.has_colour() => usage_error(&message.render().ansi().to_string(), columns),
        Some(columns) => usage_error(&message.render().to_string(), columns),
        // A closed pipe is not an error.
        None => drop(message.print()),
    }
}

/// Parses the same command line again after SIGHUP, because the layout may have changed.
fn parse_again() -> Result<Command, String> {
    let context = ParseContext {
        stdin_is_terminal: false,
        is_reload: true,
    };
    convert::parse(std::env::args_os(), context).map_err(|error| first_paragraph(&error))
}

/// The error without clap's usage advice.
fn first_paragraph(error: &clap::Error) -> String {
    let whole = error.render().to_string();
    let text = whole.split("\n\n").next().unwrap_or_default();
    text.trim_start_matches("error: ").trim_end().to_owned()
}

/// The clap definition of all commands and flags, from which completions and man pages are generated.
pub fn command() -> clap::Command {
    texts::with_groups(Cli::command())
}

/// The help heading for the flags of [`PlaceArgs`]. `-h` omits them, because clap would show them before the other
/// headings.
const COMMON: &str = "Options for all commands";

/// Run a library or program in separate processes, with crash isolation and a reserved thread for each unit of work
///
/// A unit of work is called a Hit, and each of a worker's slots serves one Hit at a time. A client reserves a slot,
/// waiting if all are busy, and sends its requests there in order. Each host has a broker that tracks free slots;
/// workers start it automatically.
#[derive(Debug, Parser)]
#[command(
    name = "zhit",
    version,
    propagate_version = true,
    after_help = texts::after_help("zhit"),
    after_long_help = texts::after_long_help("zhit")
)]
struct Cli {
    #[command(flatten)]
    place: PlaceArgs,
    /// Show each step on stderr
    ///
    /// -vv adds every protocol message. Lines about a Hit carry its id, as in zhit ping --hits. They contain no
    /// requests, replies or secrets. Other processes do not inherit this flag.
    #[arg(short, long, global = true, action = ArgAction::Count)]
    verbose: u8,
    #[command(subcommand)]
    role: CommandArgs,
}

// Texts that mention a variable use `help`: in a doc comment, clippy would require backticks, which would then appear
// in the help.
#[derive(Clone, Debug, Args)]
struct PlaceArgs {
    /// Name of the cluster [default: the layout's, or default]
    #[arg(long, global = true, hide_short_help = true, help_heading = COMMON, value_name = "NAME", value_parser = Name::read)]
    cluster: Option<String>,
    #[arg(
        help = "Name of this machine in the cluster, not of a target [default: $ZHIT_HOST, the layout's entry for this machine, or the hostname]"
    )]
    #[arg(long, global = true, hide_short_help = true, help_heading = COMMON, value_name = "NAME", env = "ZHIT_HOST", hide_env = true, value_parser = values::host)]
    host: Option<String>,
    #[arg(
        help = "Secret key file for connections to other hosts [default: $ZHIT_KEY, ~/.config/zhit/key or /etc/zhit/key]"
    )]
    #[arg(long, global = true, hide_short_help = true, help_heading = COMMON, value_name = "FILE", env = "ZHIT_KEY", hide_env = true, value_parser = values::file())]
    key: Option<PathBuf>,
    #[arg(
        help = "File that describes the cluster",
        long_help = "File that describes the cluster [default: $ZHIT_LAYOUT, ~/.config/zhit/layout.yaml or /etc/zhit/layout.yaml]"
    )]
    #[arg(long, global = true, value_name = "FILE", env = "ZHIT_LAYOUT", hide_env = true, value_parser = values::file())]
    layout: Option<PathBuf>,
}

// `defer`: clap builds only the flags of the command that runs, which saves time in short clients.
#[derive(Debug, Subcommand)]
#[command(defer = true)]
enum CommandArgs {
    /// Route requests between the clients and workers of this host
    ///
    /// You rarely need this command: workers start a broker if their host has none, and it exits when the last worker
    /// and client disconnect. If a broker dies or hangs, the workers replace it, and running Hits continue.
    ///
    /// A manually started broker replaces an automatic one and runs until you stop it.
    Broker(broker::BrokerArgs),
    /// Serve requests with a program, a server or a builtin
    ///
    /// By default, CMD runs once per request. It reads the request from stdin and writes the reply to stdout. A
    /// non-zero exit code fails the request. With --request-end or --framing, CMD starts once for each Hit. With
    /// --server, it starts once, and serves each Hit on a thread.
    ///
    /// CMD runs without a shell. For pipes and variables, use -- sh -c 'TEXT'.
    Worker(Box<worker::WorkerArgs>),
    /// Send requests to a slot and print the replies
    ///
    /// All requests belong to one Hit: the same slot serves them, in order. If one fails, the rest don't run, unless
    /// you pass --no-fail-fast.
    ///
    /// Only replies go to stdout. The reply to stdin is printed unchanged. Replies to arguments and lines end with a
    /// newline.
    Client(Box<client::ClientArgs>),
    /// Send a request to every worker of a pool
    ///
    /// Each worker runs its --on-broadcast command once, with the request on stdin, even if all its slots are busy.
    /// With --broadcast-to-server, its server answers instead. A worker with neither flag returns statistics.
    ///
    /// zhit waits until each worker answers, exits, freezes or becomes unreachable. Without --timeout, it can wait
    /// forever for a blocked command.
    Broadcast(broadcast::BroadcastArgs),
    /// Show the broker, workers and slots
    ///
    /// Without TARGET, zhit ping shows this host in detail, and the other hosts of the layout in a table.
    ///
    /// The exit code is 3 if a slot hangs, a server fails, a worker is silent, a broker or host does not answer, or a
    /// broker reports a problem, such as clients waiting for a pool without workers. With --hops, it is 3 if an answer
    /// is lost.
    #[command(visible_alias = "status")]
    Ping(ping::PingArgs),
    /// Run your server and create a socket for its callers
    ///
    /// Each connection to the socket is a Hit: one thread of the server serves all its requests, in order. CMD inherits
    /// a listening socket as file descriptor 3; zhit.h and zhit.serve in Python use it. zhit restarts CMD after a
    /// crash.
    ///
    /// With --per-request, CMD is instead an ordinary program, such as pdftotext.
    ///
    /// With --request-end, --reply-end or --framing lines, netstring or u32, CMD is an interactive program, such as
    /// exiftool, and each slot runs its own copy.
    ///
    /// This command combines a worker and a listener. Outside a terminal, SIGHUP replaces the server without downtime.
    Serve(Box<serve::ServeArgs>),
    /// Create a socket that opens a Hit for each connection
    ///
    /// Workers serve the Hits, on this host or on others. libraries/README.md lists clients for Python, PHP, Node,
    /// Java, .NET and C.
    ///
    /// Outside a terminal, SIGHUP replaces the listener with a new process without downtime. If CMD is given, it
    /// receives the signal instead.
    Listen(Box<listen::ListenArgs>),
    /// Show pools, hosts, long requests and waiting clients, live
    ///
    /// The screen refreshes every second, or every --interval. The bottom line lists the keys. Without a terminal, zhit
    /// prints each update as text.
    Top(top::TopArgs),
    /// Serve metrics and the health of this host over HTTP
    ///
    /// /metrics is the Prometheus endpoint. /healthz is for load balancers and Kubernetes: its status is 200 if a
    /// worker of this host is ready, and otherwise 503, with the reason. /healthz?pool=NAME asks for a worker of that
    /// pool.
    Metrics(metrics::MetricsArgs),
    /// Make hosts reread the layout and replace their servers
    ///
    /// The broker, the workers and the listeners of each HOST read their own copy of the layout; zhit copies no files.
    /// No zhit process exits, no running Hit is interrupted, and private pools reload only if --pool names them.
    ///
    /// zhit prints each process's outcome; see docs/failures.md#trials for how new servers take over. The exit code is
    /// 3 if a process refuses the reload or exceeds --wait, which stops the rollout.
    Reload(orders::ReloadArgs),
    /// Stop sending new Hits to a host and wait for running ones
    ///
    /// Waiting clients and the host's own callers go to other hosts. Running Hits, sessions and private pools are not
    /// interrupted. The host still answers broadcasts, and serves zhit client --on.
    ///
    /// The host stays drained until zhit resume or a reboot, even if you restart its broker and workers or interrupt
    /// this command.
    Drain(orders::DrainArgs),
    /// Return a drained host to service
    ///
    /// If the host is not drained, nothing changes, and the exit code is 0.
    Resume(orders::ResumeArgs),
    /// Check a layout file and show what it would change
    ///
    /// zhit checks every cluster in FILE, and compares FILE with the current layout. Without FILE, it checks the
    /// current layout. The exit code is 2 if the file is invalid, and 3 if a worker or listener would refuse to start.
    ///
    /// On any machine, zhit finds unsafe reuse, and TCP ports without TLS or `insecure`. On a host of the layout, it
    /// also checks the key, the certificates, the groups of sockets and the paths of sandboxes, so run it in the
    /// workers' directory and environment.
    Check(check::CheckArgs),
    /// Create a key for this host or user, and print its public half
    ///
    /// Add the public key to the layout of each host that must accept it: under `hosts` for a host, or `access` for a
    /// guest.
    ///
    /// The secret key stays in its file, which only you can read. To share it with a service that runs as another user,
    /// use that user's group: `chgrp GROUP FILE; chmod 640 FILE`. zhit never overwrites a key.
    Keygen(keygen::KeygenArgs),
    /// Print the completion script for bash, zsh or fish
    ///
    /// The Debian package installs these scripts, but pip and cargo do not. Load the script in your shell's startup
    /// file; in zsh, do so after compinit.
    Completions(completions::CompletionsArgs),
}
