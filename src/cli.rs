//! Defines all commands and flags, with their help. Completions and man pages are generated from here.
//!
//! `main.rs` calls [`parse`] and passes the options to `cli/roles.rs`. Only this module uses clap.

mod complete;
mod convert;
mod find;
mod local;
mod log;
pub mod roles;
mod serve;
mod settings;
mod shell;
#[cfg(test)]
mod tests;
mod texts;
mod values;

use std::ffi::OsString;
use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgGroup, Args, CommandFactory as _, Parser, Subcommand};

pub use complete::has_names;
use roles::{CheckOptions, KeygenOptions};
pub use texts::{Entry, examples, pairs};
use values::{batch, choice, shell_text};
use zhit_core::broadcast::Batch;
use zhit_core::protocol::limits;
use zhit_core::protocol::route::Routing;
use zhit_core::session::HitName;

use crate::broadcast::{BroadcastOptions, ReportFormat};
use crate::broker::BrokerOptions;
use crate::client::{ClientOptions, HitToClose};
use crate::layout::{
    AnyFraming, AtLeastOne, Builtin, Count, Kind as _, Liveness, MemoryBytes, Name, Period, SLOTS_MAX, ServerAddress,
    Span, SpanOrZero,
};
use crate::listener::ListenOptions;
use crate::net::Address;
use crate::ping::{HopsOptions, PingFormat, PingOptions, Target};
use crate::serve::ServeOptions;
use crate::term::{Format, Progress};
use crate::worker::WorkerOptions;

/// A parsed command line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// `zhit serve`.
    Serve(ServeOptions),
    /// `zhit broker`.
    Broker(BrokerOptions),
    /// `zhit worker`.
    Worker(WorkerOptions),
    /// `zhit client`.
    Client(ClientOptions),
    /// `zhit client --listen`.
    Listen(ListenOptions),
    /// `zhit broadcast`.
    Broadcast(BroadcastOptions),
    /// `zhit ping`.
    Ping(PingOptions),
    /// `zhit ping --hops`.
    Hops(HopsOptions),
    /// `zhit keygen`.
    Keygen(KeygenOptions),
    /// `zhit ping --check`.
    Check(CheckOptions),
}

/// Parses the command line of this process. Exits after `--help` and `--version` (code 0), and if there is an error
/// (code 2).
pub fn parse() -> Command {
    let words: Vec<OsString> = std::env::args_os().collect();
    crate::term::shell::remember_place(&words);
    convert::parse(words, std::io::stdin().is_terminal(), false).unwrap_or_else(|error| error.exit())
}

/// Parses the same command line again after SIGHUP, because the layout may have changed.
fn parse_again() -> Result<Command, String> {
    convert::parse(std::env::args_os(), false, true).map_err(|error| first_paragraph(&error))
}

/// The error without clap's advice on usage.
fn first_paragraph(error: &clap::Error) -> String {
    let whole = error.render().to_string();
    let text = whole.split("\n\n").next().unwrap_or_default();
    text.trim_start_matches("error: ").trim_end().to_owned()
}

/// All commands and flags as clap knows them, to generate completions and man pages.
pub fn command() -> clap::Command {
    Cli::command()
}

/// Heading in help for the flags of [`PlaceArgs`]. `-h` leaves them out, because clap would show them before other
/// headings.
const COMMON: &str = "Options of all commands";

/// Heading in help for the flags of [`TimingArgs`].
const HEARTBEATS: &str = "Heartbeats";

/// Heading in help for the flags of workers that use a server.
const SERVERS: &str = "Servers";

/// Heading in help for the flags that log requests and record Hits.
const RECORDS: &str = "Records";

/// Heading in help for the flags of clients that need no worker.
const LOCAL: &str = "Without a worker";

/// Reserve a thread for a whole unit of work, such as a web page
///
/// A unit of work is called a Hit. A worker has a number of threads, its slots. A client reserves one slot for its Hit,
/// sends all requests there, in order, and prints the replies. If all slots are busy, it waits. The broker of each host
/// knows which slots are free; workers start it.
#[derive(Debug, Parser)]
#[command(
    name = "zhit",
    version,
    propagate_version = true,
    after_help = texts::after_help("zhit"),
    after_long_help = texts::after_long_help()
)]
struct Cli {
    #[command(flatten)]
    place: PlaceArgs,
    #[command(subcommand)]
    role: CommandArgs,
}

// Texts that name a variable are in `help`: in a comment, clippy would ask for backticks, and help would show them.
#[derive(Debug, Args)]
struct PlaceArgs {
    /// Name of the cluster [default: the layout's, or default]
    #[arg(long, global = true, hide_short_help = true, help_heading = COMMON, value_name = "NAME", value_parser = Name::read)]
    cluster: Option<String>,
    #[arg(help = "Name of this host [default: $ZHIT_HOST, the layout's entry for this machine, or the hostname]")]
    #[arg(long, global = true, hide_short_help = true, help_heading = COMMON, value_name = "NAME", env = "ZHIT_HOST", hide_env = true, value_parser = values::host)]
    host: Option<String>,
    #[arg(
        help = "File with the secret key, for connections to other hosts [default: $ZHIT_KEY, ~/.config/zhit/key or /etc/zhit/key]"
    )]
    #[arg(long, global = true, hide_short_help = true, help_heading = COMMON, value_name = "FILE", env = "ZHIT_KEY", hide_env = true, value_parser = values::file())]
    key: Option<PathBuf>,
    #[arg(
        help = "File that describes the cluster [default: $ZHIT_LAYOUT, ~/.config/zhit/layout.yaml or /etc/zhit/layout.yaml]"
    )]
    #[arg(long, global = true, hide_short_help = true, help_heading = COMMON, value_name = "FILE", env = "ZHIT_LAYOUT", hide_env = true, value_parser = values::file())]
    layout: Option<PathBuf>,
}

// `defer`: clap builds only the flags of the command that runs, which saves time in short clients.
#[derive(Debug, Subcommand)]
#[command(defer = true)]
enum CommandArgs {
    /// Run a server, and a socket for the pages that call it
    Serve(Box<serve::ServeArgs>),
    /// Route requests between the clients and workers of this host
    ///
    /// You rarely need this command: workers start a broker if their host has none, and it exits after the last worker
    /// and client. If a broker dies or hangs, the workers start the next one, and running Hits go on.
    ///
    /// If you start a broker, it replaces the one that a worker has started, and runs until you stop it.
    Broker(BrokerArgs),
    /// Serve requests with a program, a server or a builtin
    ///
    /// CMD starts anew for each request. It reads the request from stdin and writes the reply to stdout. If its exit
    /// code is not 0, the request has failed. With --framing, CMD starts once for each Hit. With --server, it starts
    /// once, and serves each Hit on a thread.
    ///
    /// CMD runs without a shell. For pipes and variables, use -- sh -c 'TEXT'.
    Worker(WorkerArgs),
    /// Send requests to a slot and print the replies
    ///
    /// All requests belong to one Hit: the same slot serves them, in order. If one fails, the next ones still run. By
    /// default, the worker starts its program anew for each request. With --framing or --server, one process serves the
    /// whole Hit.
    ///
    /// Only replies go to stdout. The reply to stdin is printed unchanged. Replies to arguments and lines end with a
    /// newline.
    Client(Box<ClientArgs>),
    /// Send a request to every worker of a pool
    ///
    /// Each worker runs its --on-broadcast command once, with the request on stdin, even if all its slots are busy. With
    /// --broadcast-to-server, its server answers instead. A worker without these flags answers with statistics.
    ///
    /// zhit waits until each worker has answered, has exited, hangs or is unreachable. It prints the reason for each
    /// worker that did not answer. The last line counts all workers.
    Broadcast(BroadcastArgs),
    /// Show the broker, workers and slots, and measure round trips
    ///
    /// Without TARGET, zhit ping shows this host in detail, and the other hosts of the layout in a table.
    ///
    /// The exit code is 0 if all is well, and 3 if a slot hangs, a server does not work, a worker is silent or a host does
    /// not answer.
    Ping(PingArgs),
    /// Create a key for this host or user, and print its public half
    ///
    /// Write the public key into the layout of each host that must accept it: under hosts for a host, under access for
    /// a program or a person.
    ///
    /// The secret key stays in its file, which only you can read. To share it with a service of another user, use that
    /// user's group: chgrp GROUP FILE; chmod 640 FILE. zhit never overwrites a key.
    Keygen(KeygenArgs),
}

#[derive(Debug, Args)]
#[command(after_help = texts::after_help("keygen"))]
struct KeygenArgs {
    /// File for the secret key [default: ~/.config/zhit/key]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Print the public half of the key that you already have
    #[arg(short = 'y', conflicts_with = "out")]
    public: bool,
}

#[derive(Debug, Default, Args)]
struct TimingArgs {
    /// Time between two heartbeats [default: the layout's, or 1s]
    #[arg(long, value_name = "TIME", value_parser = Period::read)]
    #[arg(hide_short_help = true, help_heading = HEARTBEATS)]
    interval: Option<Duration>,
    /// Number of missed heartbeats after which a process counts as silent [default: the layout's, or 3]
    ///
    /// A silent worker gets no new Hits. 1 counts as 2, because heartbeats come once an interval.
    #[arg(long, value_name = "N", value_parser = Liveness::read)]
    #[arg(hide_short_help = true, help_heading = HEARTBEATS)]
    liveness: Option<u32>,
    /// How long to wait for an overdue answer before reporting a hang [default: the layout's, or 5s]
    ///
    /// Requests may take longer: a slot answers while its program works.
    #[arg(long, value_name = "TIME", value_parser = Span::read)]
    #[arg(hide_short_help = true, help_heading = HEARTBEATS)]
    patience: Option<Duration>,
}

#[derive(Debug, Args)]
#[command(after_help = texts::after_help("broker"))]
struct BrokerArgs {
    /// Replace the running broker even if it was started by hand
    #[arg(long)]
    takeover: bool,
    /// With --takeover: kill the running broker instead of asking it to exit
    #[arg(long, requires = "takeover")]
    force: bool,
    /// Workers start their broker with this flag
    #[arg(long, hide = true, conflicts_with = "takeover")]
    elected: bool,
    /// Time for running Hits to finish after SIGTERM, if no worker can start the next broker [default: 10s]
    #[arg(long, value_name = "TIME", default_value = "10s", hide_default_value = true, value_parser = SpanOrZero::read)]
    grace: Duration,
    #[command(flatten)]
    timing: TimingArgs,
}

#[derive(Debug, Args)]
#[command(after_help = texts::after_help("worker"))]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
struct WorkerArgs {
    /// Pool that this worker joins [default: default]
    #[arg(long, value_name = "NAME", default_value = "default", hide_default_value = true, value_parser = Name::read)]
    pool: String,
    /// Number of Hits to serve at the same time, each on its own thread [default: the layout's, or 1]
    #[arg(long, value_name = "N", value_parser = Count::<1, SLOTS_MAX>::read)]
    slots: Option<u32>,
    /// Time for running Hits to finish after SIGTERM [default: the layout's, or 10s]
    ///
    /// A program that exceeds the deadline of its request also gets SIGTERM, and SIGKILL after this time.
    #[arg(long, value_name = "TIME", value_parser = SpanOrZero::read)]
    grace: Option<Duration>,
    /// Serve with a builtin instead of a program [default: the pool's handler in the layout, or hello]
    #[arg(long, value_name = "NAME", value_parser = choice::<Builtin>(), conflicts_with = "cmd")]
    builtin: Option<Builtin>,
    /// Start CMD once for each Hit; HOW separates its requests and replies
    ///
    /// With --server and --connect: what their sockets carry, zhit or raw [default: zhit].
    #[arg(long, value_name = "HOW", value_parser = choice::<AnyFraming>(), conflicts_with = "builtin")]
    framing: Option<AnyFraming>,
    /// With --framing: keep N processes ready for each slot, so that no Hit waits for a start
    #[arg(long, value_name = "N", value_parser = Count::<0, { limits::WARM_MAX }>::read, requires = "framing", conflicts_with = "builtin")]
    warm: Option<u32>,
    /// Shell command that answers zhit broadcast [default: answer with statistics]
    #[arg(long, value_name = "TEXT", value_parser = shell_text())]
    on_broadcast: Option<OsString>,
    /// Start CMD once, as a server, and open a connection to it for each Hit
    ///
    /// CMD inherits a listening socket as file descriptor 3, and must serve each connection on a thread. zhit restarts
    /// it after a crash.
    #[arg(long, requires = "cmd", conflicts_with_all = ["builtin", "connect"], help_heading = SERVERS)]
    server: bool,
    /// Use a server that already runs: the path of its Unix socket, or HOST:PORT
    #[arg(long, value_name = "ADDRESS", value_parser = ServerAddress::read, conflicts_with_all = ["cmd", "builtin"], help_heading = SERVERS)]
    connect: Option<ServerAddress>,
    /// With --server: keep N processes of CMD, which share the slots [default slots: N]
    ///
    /// Each process gets its number in $ZHIT_PROCESS, and its number of slots in $ZHIT_SLOTS. A process with one slot belongs to its
    /// Hit: a crash or a hang costs only this Hit.
    #[arg(long, value_name = "N", value_parser = Count::<1, SLOTS_MAX>::read, conflicts_with_all = ["builtin", "connect"], help_heading = SERVERS)]
    processes: Option<u32>,
    /// With one slot in each of --processes: kill a process this long after its deadline [default: 500ms]
    #[arg(long, value_name = "TIME", value_parser = SpanOrZero::read, conflicts_with_all = ["builtin", "connect"], help_heading = SERVERS)]
    kill_after: Option<Duration>,
    /// With --server: replace a process that has more resident memory, such as 500MiB
    ///
    /// The processes that it has started count, too. zhit measures ten times a second, and running Hits finish on the old process.
    #[arg(long, value_name = "SIZE", value_parser = MemoryBytes::read, conflicts_with_all = ["builtin", "connect"], help_heading = SERVERS)]
    max_memory: Option<u64>,
    /// With --server: replace a process after N Hits, for example because it leaks memory
    ///
    /// Running Hits finish on the old process. It gets more Hits until the new one works, except with one slot in each of --processes.
    #[arg(long, value_name = "N", value_parser = AtLeastOne::read, conflicts_with_all = ["builtin", "connect"], help_heading = SERVERS)]
    max_hits: Option<u32>,
    /// With --server: end the old server before a new one starts, because two cannot run at the same time
    ///
    /// Use this if the server needs a lock, a port or a licence for itself. New Hits wait in the meantime, or use another
    /// worker. Running Hits have the --grace to finish.
    #[arg(long, conflicts_with_all = ["builtin", "connect"], help_heading = SERVERS)]
    stop_first: bool,
    /// With --server: let the server itself answer zhit broadcast
    ///
    /// Each process of the server gets a connection that begins with the option broadcast (docs/sockets.md). Use this
    /// only if your server knows this option. Otherwise, it would run the broadcast as the request of a page.
    #[arg(long, conflicts_with_all = ["on_broadcast", "builtin", "connect"], help_heading = SERVERS)]
    broadcast_to_server: bool,
    /// With --server: directory for reports about a server that crashes or hangs [default: crashes in the runtime directory]
    ///
    /// A report has the stacks of all threads and the Hits that the server served. It can contain data of users. zhit keeps
    /// 100 reports for 90 days.
    #[arg(long, value_name = "DIR", help_heading = SERVERS)]
    crashes: Option<PathBuf>,
    /// Write a line of JSON for each request to this file; - means stdout
    ///
    /// A line has the client, the sizes, the times and the status of the request, and the end of its stderr if it has failed. zhit opens
    /// the file again when logrotate has renamed it.
    #[arg(long, value_name = "FILE", help_heading = RECORDS)]
    access_log: Option<PathBuf>,
    /// Record the requests and replies of each Hit in this directory, for zhit client --replay
    ///
    /// The files contain all data of your users, and only you can read them. zhit keeps 10,000 files with 1 GiB for 7 days.
    /// Requests and replies are cut after 1 MiB.
    #[arg(long, value_name = "DIR", conflicts_with = "record_failed", help_heading = RECORDS)]
    record: Option<PathBuf>,
    /// Like --record, but keep only Hits that were lost or had a failed request
    #[arg(long, value_name = "DIR", help_heading = RECORDS)]
    record_failed: Option<PathBuf>,
    /// With --server or --connect: wait for the server without a limit, because you debug it
    ///
    /// zhit notices gdb and other debuggers that use ptrace(2) by itself. It cannot notice valgrind, pdb or jdb.
    #[arg(long, conflicts_with = "builtin", help_heading = SERVERS)]
    no_deadlines: bool,
    #[command(flatten)]
    timing: TimingArgs,
    /// Program that serves the requests, and its arguments
    #[arg(last = true, value_name = "CMD")]
    cmd: Vec<OsString>,
}

/// Flags that exclude `--local`. Flags that require `--local` must exclude them, too: clap does not check a requirement
/// if the required flag conflicts with another one on the command line.
const NOT_LOCAL: [&str; 5] = ["hold", "open", "hit", "close", "listen"];

#[derive(Debug, Args)]
#[command(after_help = texts::after_help("client"))]
struct ClientArgs {
    /// Texts to send, not file names [default: all of stdin, as one request]
    #[arg(value_name = "REQUEST")]
    requests: Vec<OsString>,
    /// Send each line of stdin as a request
    #[arg(long, conflicts_with = "requests")]
    lines: bool,
    /// Repeat a Hit that zhit worker --record has recorded, and compare the replies
    ///
    /// The exit code is 1 if a reply differs, or if the record is incomplete. The requests run again, so choose a --pool that no
    /// users need.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["requests", "lines", "hold", "open", "close", "listen"])]
    replay: Option<PathBuf>,
    /// Pool that serves the requests [default: the layout's, or default]
    #[arg(long, value_name = "NAME", value_parser = Name::read)]
    pool: Option<String>,
    /// Name for the Hit, which zhit ping --hits and the log of --listen show
    #[arg(long, value_name = "TEXT", value_parser = values::label)]
    label: Option<String>,
    /// How long to wait for a slot [default: the layout's, or 5s to find a worker and then no limit]
    #[arg(long, value_name = "TIME", value_parser = SpanOrZero::read)]
    wait: Option<Duration>,
    /// Deadline for each request [default: the layout's, or none]
    #[arg(long, value_name = "TIME", value_parser = Span::read)]
    timeout: Option<Duration>,
    /// Free the slot if the client is silent for this long [default: the layout's, or 15s; with --open 10m]
    ///
    /// Requests may take longer: the client sends heartbeats while it waits. If it exits on the slot's host, the slot
    /// is free at once.
    #[arg(long, value_name = "TIME", value_parser = Period::read)]
    ttl: Option<Duration>,
    /// Route of requests and replies [default: auto]
    #[arg(long, value_name = "ROUTE", default_value = "auto", hide_default_value = true, value_parser = choice::<Routing>())]
    route: Routing,
    /// Print replies as they are, or a JSON object for each [default: text]
    #[arg(long, value_name = "FORMAT", default_value = "text", hide_default_value = true, value_parser = choice::<Format>())]
    format: Format,
    /// When to show a progress bar on stderr [default: auto]
    #[arg(long, value_name = "WHEN", default_value = "auto", hide_default_value = true, value_parser = choice::<Progress>())]
    progress: Progress,
    /// Run a worker and a broker inside this command, for this Hit only
    #[arg(long, help_heading = LOCAL)]
    local: bool,
    /// With --local: the builtin that serves the requests [default: hello]
    #[arg(long, value_name = "NAME", value_parser = choice::<Builtin>(), requires = "local", conflicts_with = "handler", conflicts_with_all = NOT_LOCAL, help_heading = LOCAL)]
    builtin: Option<Builtin>,
    /// With --local: the shell command that serves each request
    #[arg(long, value_name = "TEXT", value_parser = shell_text(), requires = "local", conflicts_with_all = NOT_LOCAL, help_heading = LOCAL)]
    handler: Option<OsString>,
    /// Start the --handler once for the whole Hit; HOW separates its requests and replies
    ///
    /// With --listen: what the socket carries, zhit or raw [default: zhit].
    #[arg(long, value_name = "HOW", value_parser = choice::<AnyFraming>(), help_heading = LOCAL)]
    framing: Option<AnyFraming>,
    #[command(flatten)]
    hit_use: HitUseArgs,
    #[command(flatten)]
    listen: ListenArgs,
    #[command(flatten)]
    timing: TimingArgs,
}

// The flags that decide which Hit a client uses. A doc comment on these structs would replace the help of their
// command.
#[derive(Debug, Args)]
#[command(next_help_heading = "One Hit for several commands")]
struct HitUseArgs {
    #[arg(
        help = "Run a command: zhit client --hold -- CMD. All clients that it starts use the same Hit",
        long_help = "Run a command: zhit client --hold -- CMD. All clients that it starts use the same Hit, through $ZHIT_HIT\n\nThe \
                     Hit ends with the command, and zhit exits with its code: 127 if the command was not found, 126 if it could not be \
                     started."
    )]
    #[arg(long, conflicts_with_all = ["lines", "local", "open", "hit", "close"], requires = "requests")]
    hold: bool,
    /// Open a Hit for other commands, and print its KEY
    ///
    /// The Hit ends when you close it, or when no command has used it for the --ttl.
    #[arg(long, conflicts_with_all = ["requests", "lines", "local", "hit", "close"])]
    open: bool,
    #[arg(help = "Use the Hit with this KEY, and leave it open [default: $ZHIT_HIT]")]
    #[arg(long, value_name = "KEY", value_parser = values::parse::<HitName>, conflicts_with_all = ["local", "close"])]
    hit: Option<HitName>,
    /// End the Hit with this KEY, or with the ID that zhit ping --hits shows
    ///
    /// With an ID, the Hit ends even if its client uses it, and the client learns who has ended it. On a cluster with keys,
    /// a guest can end only its own Hits, and an operator all.
    #[arg(long, value_name = "KEY", value_parser = values::parse::<HitToClose>, conflicts_with_all = ["requests", "lines", "local"])]
    close: Option<HitToClose>,
}

#[derive(Debug, Default, PartialEq, Eq, Args)]
#[command(next_help_heading = "Hits for other programs")]
struct ListenArgs {
    /// Create this Unix socket, or listen on HOST:PORT, and open a Hit for each connection
    ///
    /// The guide (docs/guide.md) has clients for Python, PHP, Node, Java, .NET and C. With -- CMD, zhit also runs CMD,
    /// such as a web server, removes the socket when CMD exits, and exits with its code.
    ///
    /// If the path has a colon and no slash, such as a:1, write ./a:1.
    #[arg(long, value_name = "PATH", value_parser = values::listen_address())]
    listen: Option<ServerAddress>,
    /// With HOST:PORT: the listener's certificate, in PEM form
    ///
    /// TCP clients then need TLS and a certificate. Also set --tls-key and --tls-clients. If a file changes, zhit reads
    /// it again.
    #[arg(long, value_name = "FILE", requires_all = ["listen", "tls_key", "tls_clients"])]
    tls_cert: Option<PathBuf>,
    /// With HOST:PORT: the key of the certificate
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// With HOST:PORT: the CA that signs the certificates of the clients
    ///
    /// With a layout, the name in a certificate must be an entry under access.
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_clients: Option<PathBuf>,
    /// With HOST:PORT: let other machines connect without TLS
    ///
    /// Everybody who can connect can send requests and read replies. Use this only if something else protects the
    /// connections, such as a VPN or stunnel.
    #[arg(long, requires = "listen", conflicts_with = "tls_cert")]
    insecure: bool,
    /// Permissions of the socket, as for chmod [default: 600]
    #[arg(long, value_name = "MODE", value_parser = values::mode, requires = "listen")]
    mode: Option<u32>,
    /// Group of the socket; with --mode 660 its members may connect
    #[arg(long, value_name = "NAME", requires = "listen")]
    group: Option<String>,
    /// With --framing raw: reserve a slot as soon as a client connects
    ///
    /// Use this if the server sends the first bytes, as many databases and mail servers do. Otherwise a client gets a
    /// slot when it sends its first byte.
    #[arg(long, requires = "listen")]
    server_speaks_first: bool,
    /// End a Hit after this long without a request [default: never]
    #[arg(long, value_name = "TIME", value_parser = Span::read, requires = "listen")]
    idle: Option<Duration>,
    /// Number of Hits at the same time; further clients wait [default: no limit]
    #[arg(long, value_name = "N", value_parser = AtLeastOne::read, requires = "listen")]
    limit: Option<u32>,
}

#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
#[command(after_help = texts::after_help("broadcast"))]
struct BroadcastArgs {
    /// Text to send [default: all of stdin]
    #[arg(value_name = "REQUEST")]
    request: Option<OsString>,
    /// Pool whose workers to ask [default: the layout's, or default]
    #[arg(long, value_name = "NAME", value_parser = Name::read, conflicts_with = "all")]
    pool: Option<String>,
    /// Ask the workers of all pools
    #[arg(long)]
    all: bool,
    /// Ask only these workers, such as 'alpha/*', 'alpha/w[1-8,12],beta' or @TAG
    ///
    /// @TAG means the hosts and pools that have this tag in the layout. You can use --to several times.
    #[arg(long, value_name = "WORKERS")]
    to: Vec<String>,
    /// Ask this many workers at a time, such as 4 or 25%
    #[arg(long, value_name = "BATCH", value_parser = batch)]
    batch: Option<Batch>,
    /// Stop after N workers have failed or not answered, and skip the others
    #[arg(long, value_name = "N", value_parser = AtLeastOne::read)]
    stop_after: Option<u32>,
    /// Succeed even if no worker matches
    #[arg(long)]
    allow_none: bool,
    /// Exit with the largest exit code of the workers' commands instead of 1
    #[arg(short = 'S')]
    largest: bool,
    /// Deadline for the whole broadcast [default: none]
    #[arg(long, value_name = "TIME", value_parser = Span::read)]
    timeout: Option<Duration>,
    /// Print each distinct reply once, with the names of its workers
    #[arg(long)]
    fold: bool,
    /// How to print the replies [default: text]
    #[arg(long, value_name = "FORMAT", default_value = "text", hide_default_value = true, value_parser = choice::<ReportFormat>())]
    format: ReportFormat,
    /// When to show a progress bar on stderr [default: auto]
    #[arg(long, value_name = "WHEN", default_value = "auto", hide_default_value = true, value_parser = choice::<Progress>())]
    progress: Progress,
    /// Write a log with the same columns as GNU parallel's --joblog
    #[arg(long, value_name = "FILE")]
    joblog: Option<PathBuf>,
    #[command(flatten)]
    timing: TimingArgs,
}

#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
#[command(group = ArgGroup::new("of a pool").args(["hops", "wait_ready", "hits", "watch"]))]
#[command(after_help = texts::after_help("ping"))]
struct PingArgs {
    /// HOST, HOST/wN for the slots of a worker, or HOST/wN/SLOT [default: this host, and a table of the others]
    #[arg(value_name = "TARGET", value_parser = values::parse::<Target>)]
    target: Option<Target>,
    /// Number of pings [default: 1, or 100 with --hops]
    #[arg(long, value_name = "N", value_parser = AtLeastOne::read)]
    count: Option<u32>,
    /// Time between two pings [default: 1s, or none with --hops]
    #[arg(long, value_name = "TIME", value_parser = Span::read)]
    interval: Option<Duration>,
    /// How long to wait for each answer, and with --hops for a slot [default: 5s]
    #[arg(long, value_name = "TIME", default_value = "5s", hide_default_value = true, value_parser = Span::read)]
    wait: Duration,
    /// Before the first ping, wait up to this long until a worker is ready
    #[arg(long, value_name = "TIME", value_parser = Span::read)]
    wait_ready: Option<Duration>,
    /// List the Hits of all hosts or of TARGET: what each one does, for how long, and for whom
    ///
    /// Hits that hang come first, and then those whose request runs, or whose client is idle, longest.
    #[arg(long, conflicts_with_all = ["count", "interval", "wait_ready", "vote", "hops", "check", "serve"])]
    hits: bool,
    /// Show pools, hosts, long requests and waiting clients on the whole screen
    ///
    /// The screen changes each second, or each --interval. Its last line names the keys. Without a terminal, zhit prints
    /// the same as text, --count times or until you end it.
    #[arg(long, conflicts_with_all = ["wait_ready", "vote", "hits", "hops", "check", "serve", "format"])]
    watch: bool,
    /// Show which workers of this host think that the broker hangs
    #[arg(long, conflicts_with_all = ["count", "interval", "wait_ready"])]
    vote: bool,
    /// Check a layout file, and show what it would change
    #[arg(long, value_name = "FILE", value_parser = values::file(), conflicts_with_all = ["target", "vote", "hops", "wait_ready", "count"])]
    check: Option<PathBuf>,
    /// Reserve a slot, and measure round trips to the broker and the slot, in microseconds
    #[arg(long, conflicts_with_all = ["target", "vote", "wait_ready"])]
    hops: bool,
    /// With --hops: also send this request to the slot's program in each round
    #[arg(long, value_name = "TEXT", requires = "hops", conflicts_with_all = ["target", "vote", "wait_ready", "check"])]
    request: Option<OsString>,
    /// With --hops: pool of the slot [default: the layout's, or default]. With --hits, --watch or --wait-ready: only this
    /// pool [default: any]
    #[arg(long, value_name = "NAME", value_parser = Name::read, requires = "of a pool")]
    pool: Option<String>,
    /// Serve metrics for Prometheus, and the health of this host, over HTTP on this PORT, or on HOST:PORT
    ///
    /// With a port alone, only programs on this machine can connect. /metrics is the page for Prometheus. /healthz is for load
    /// balancers and Kubernetes: its status is 200 if a worker of this host is ready, and otherwise 503, with the reason.
    #[arg(long, value_name = "ADDRESS", value_parser = values::served_address, conflicts_with_all = ["target", "count", "interval", "wait_ready", "vote", "check", "hops", "format"])]
    serve: Option<Address>,
    /// How to print the answers [default: text]
    #[arg(long, value_name = "FORMAT", default_value = "text", hide_default_value = true, value_parser = choice::<PingFormat>())]
    format: PingFormat,
}
