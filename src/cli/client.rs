//! The command line of `zhit client`.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt::Display;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use zhit_core::protocol::route::Routing;
use zhit_core::protocol::{Timing, limits};
use zhit_core::session::{Config, HitName};
use zhit_core::text;

use super::call::{CallArgs, ClientFormat};
use super::flags::{HasSettings, HitArgs, JsonArgs, SettingArgs, TimingArgs};
use super::hosts::{known_target, other_hosts};
use super::values::{self, choice, shell_text};
use super::{Command, ping, resolve, texts, worker};
use crate::client::{ClientOptions, ExpectedSettings, HIT_VARIABLE, HitToClose, HitUse, Input, PoolSocket};
use crate::inspect::{PingOptions, Target};
use crate::layout::{
    AnyFraming, Builtin, Handler, Kind as _, Layout, MemoryBytes, Name, PlaceInCluster, Role, ServerSettings,
};
use crate::manage::Operation;
use crate::net::{OtherBrokers, Remote};
use crate::os::memory;
use crate::serve;
use crate::sockets::recording::{FILE_MIB_MAX, PIPE_MIB_MAX, RecordedHit};
use crate::term::{Format, Progress};

/// Default `--ttl` of `client --open`.
const OPEN_TTL: Duration = Duration::from_secs(600);

/// The help heading for the flags that run a client without a worker.
const LOCAL: &str = "Without a worker";

/// Flags that exclude `--local`. Flags that require `--local` must exclude them, too: clap does not check a requirement
/// if the required flag conflicts with another one on the command line.
const NOT_LOCAL: [&str; 4] = ["hold", "open", "hit", "close"];

/// Flags with which the client sends no series of the user's requests that a failure could stop.
const WITHOUT_SERIES: [&str; 6] = ["replay", "hold", "open", "close", "call", "methods"];

/// Flags that concern only requests and replies, which `--hold`, `--open` and `--close` do not have.
const OF_REQUESTS: [&str; 4] = ["timeout", "route", "format", "json"];

#[derive(Debug, Args)]
#[command(after_help = texts::after_help("client"), after_long_help = texts::after_long_help("client"))]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(super) struct ClientArgs {
    /// Literal requests, not file names; each is sent without a final newline [default: all of stdin, as one request]
    ///
    /// A script that uses read needs the worker's --add-newline.
    #[arg(value_name = "REQUEST")]
    requests: Vec<OsString>,
    /// Send each line of stdin as a request
    ///
    /// The newline is not part of the request, and neither is a UTF-8 byte order mark at the start of stdin. All other
    /// bytes pass unchanged, even a carriage return. Input with a UTF-16 mark is refused.
    #[arg(long, conflicts_with = "requests")]
    lines: bool,
    /// Run no more requests after one has failed [default, unless you type --lines at a terminal]
    ///
    /// In a shared Hit, later commands still run.
    #[arg(hide_short_help = true, long, conflicts_with_all = WITHOUT_SERIES)]
    fail_fast: bool,
    /// Run the remaining requests even after one has failed
    #[arg(long, overrides_with = "fail_fast", conflicts_with_all = WITHOUT_SERIES)]
    no_fail_fast: bool,
    /// Replay a Hit recorded by zhit worker --record and compare the replies
    ///
    /// The exit code is 1 if a reply differs, if the recording is incomplete, or if the request that crashed or hung
    /// does so again or does not run. The requests run again, so use a --pool without real traffic.
    #[arg(hide_short_help = true, long, value_name = "FILE", conflicts_with_all = ["requests", "lines", "hold", "open", "close"])]
    replay: Option<PathBuf>,
    /// Pool that serves the requests [default: the layout's, or default]
    ///
    /// A NAME with a slash, such as ./app.sock, means the private pool of the zhit serve at that socket.
    ///
    /// With --hit or under --hold, this must be the pool of that Hit.
    #[arg(long, value_name = "NAME", value_parser = values::pool_or_socket)]
    pool: Option<String>,
    /// Host that runs the Hit [default: any with a free slot]
    ///
    /// The client waits for a slot there, even if other hosts are idle. This works even if the host is drained.
    #[arg(long, value_name = "HOST", value_parser = Name::read, conflicts_with_all = ["local", "hit", "close"])]
    on: Option<String>,
    #[command(flatten)]
    hits: HitArgs,
    /// How to route requests and replies [default: auto]
    #[arg(hide_short_help = true, long, value_name = "ROUTE", default_value = "auto", hide_default_value = true, value_parser = choice::<Routing>())]
    route: Routing,
    /// How to print replies or methods [default: text]
    #[arg(long, value_name = "FORMAT", default_value = "text", hide_default_value = true, value_parser = choice::<ClientFormat>())]
    format: ClientFormat,
    #[command(flatten)]
    json: JsonArgs,
    /// Exit with the program's code from the first failed request, and with 255 if zhit itself fails
    ///
    /// A program that signal n killed gives 128+n. Usage errors and missed deadlines give 255.
    #[arg(hide_short_help = true, long, conflicts_with_all = ["replay", "close"])]
    exit_status: bool,
    /// When to show a progress bar on stderr [default: auto]
    ///
    /// With auto, there is no bar while you type requests, or if stdout is a pipe.
    #[arg(hide_short_help = true, long, value_name = "WHEN", default_value = "auto", hide_default_value = true, value_parser = choice::<Progress>())]
    progress: Progress,
    /// Enlarge the pipes on stdin and stdout to 1 MiB if a body is large
    ///
    /// This saves CPU time, but dozens of such clients can use up the 64 MiB of pipes that Linux allows each user.
    #[arg(hide_short_help = true, long)]
    wide_pipes: bool,
    /// Run a worker and a broker inside this command
    #[arg(long, help_heading = LOCAL)]
    local: bool,
    /// With --local: the builtin that serves the requests [default: hello]
    #[arg(long, value_name = "NAME", value_parser = choice::<Builtin>(), requires = "local", conflicts_with = "handler", conflicts_with_all = NOT_LOCAL, help_heading = LOCAL)]
    builtin: Option<Builtin>,
    /// With --local: the shell command that serves each request
    #[arg(long, value_name = "TEXT", value_parser = shell_text(), requires = "local", conflicts_with_all = NOT_LOCAL, help_heading = LOCAL)]
    handler: Option<OsString>,
    /// Start the --handler once for the whole Hit; HOW separates its requests and replies
    #[arg(hide_short_help = true, long, value_name = "HOW", value_parser = values::pipe_framing(), help_heading = LOCAL)]
    framing: Option<AnyFraming>,
    /// Kill the --handler at once if its memory exceeds this, such as 2GiB
    ///
    /// Its children count too.
    #[arg(hide_short_help = true, long, value_name = "SIZE", value_parser = MemoryBytes::read, help_heading = LOCAL)]
    kill_memory: Option<u64>,
    #[command(flatten)]
    settings: SettingArgs<Self>,
    #[command(flatten)]
    calls: CallArgs,
    #[command(flatten)]
    hit_use: HitUseArgs,
    #[command(flatten)]
    pub(super) timing: TimingArgs,
}

// The flags that decide which Hit a client uses. A doc comment on these structs would replace the help of their
// command.
#[derive(Debug, Args)]
#[command(next_help_heading = "One Hit for several commands")]
struct HitUseArgs {
    #[arg(
        help = "Run a command: zhit client --hold -- CMD. All clients that it starts use the same Hit",
        long_help = "Run a command: zhit client --hold -- CMD. All clients that it starts use the same Hit, through $ZHIT_HIT\n\nThe Hit \
                     ends with the command, and zhit exits with its code: 127 if the command was not found, 126 if it could not be started.\n\nIf the \
                     command exits with 0 and no --call has failed, zhit closes the server's instance normally. Code 0 becomes 1 if __exit__ raises or \
                     gets Lost, or if an interactive program fails to exit cleanly."
    )]
    #[arg(long, conflicts_with_all = ["lines", "local", "open", "hit", "close"], conflicts_with_all = OF_REQUESTS, requires = "requests")]
    hold: bool,
    /// Open a Hit for other commands, and print its KEY
    ///
    /// The Hit ends when you close it, or when no command has used it for the --ttl, which is 10m by default. A
    /// command with --hit and --ttl changes that time.
    #[arg(long, conflicts_with_all = ["requests", "lines", "local", "hit", "close"], conflicts_with_all = OF_REQUESTS)]
    open: bool,
    #[arg(help = "Use the Hit with this KEY, and leave it open [default: $ZHIT_HIT]")]
    #[arg(long, value_name = "KEY", value_parser = values::parse::<HitName>, conflicts_with_all = ["local", "close"])]
    hit: Option<HitName>,
    /// End the Hit with this KEY, or an ID from zhit ping --hits
    ///
    /// With a KEY, zhit waits for an interactive program to exit, and fails if the program does.
    ///
    /// With an ID, the Hit ends even if its client is using it, and a running request's deadline passes at once. A
    /// guest can end only its own Hits.
    #[arg(long, value_name = "KEY", value_parser = values::parse::<HitToClose>, conflicts_with_all = ["requests", "lines", "local", "label"], conflicts_with_all = OF_REQUESTS)]
    close: Option<HitToClose>,
}

impl HasSettings for ClientArgs {
    const ROLE: Role = Role::Local;
}

impl ClientArgs {
    /// Whether `--local` answers with its default builtin.
    pub(super) const fn lacks_local_handler(&self) -> bool {
        self.local && self.builtin.is_none() && self.handler.is_none() && !self.calls.methods
    }

    /// Takes the server that `--local --methods` starts, whose command stands in place of the requests.
    fn take_local_server(&mut self) -> Result<Option<Handler>, String> {
        if !self.calls.methods {
            return Ok(None);
        }
        match (self.local, worker::program(std::mem::take(&mut self.requests))?) {
            (true, Some(program)) => {
                // A client has no log, so the server's output goes straight to stderr.
                let settings = ServerSettings {
                    has_plain_output: true,
                    ..ServerSettings::default()
                };
                Ok(Some(Handler::started(program, settings)))
            }
            (true, None) => Err("--local --methods needs a server: name its command after --".to_owned()),
            (false, Some(_)) => {
                Err("--methods takes no REQUEST; to start a server just to list it, add --local".to_owned())
            }
            (false, None) => Ok(None),
        }
    }

    /// Whether the command closes a Hit by its ID, in which case the client does not open a Hit of its own.
    pub(super) const fn ends_a_hit(&self) -> bool {
        matches!(self.hit_use.close, Some(HitToClose::Id(..)))
    }

    /// Rejects the `--handler` flags if they cannot work.
    fn check_flags_of_handler(&self) -> Result<(), &'static str> {
        let lacks_handler = self.handler.is_none();
        let has_limit = self.kill_memory.is_some();
        let program = &self.settings.values.program;
        if lacks_handler && self.framing.is_some() {
            Err("--framing needs a --handler")
        } else if lacks_handler && self.settings.values.mentions_sandbox() {
            Err("a client has a sandbox only with --local --handler; for a pool, give --sandbox to its workers")
        } else if lacks_handler && (program.init.is_some() || program.interrupts || program.exit_wait.is_some()) {
            Err("--init, --interrupt and --exit-wait need --local --handler; for a pool, give them to its workers")
        } else if lacks_handler && self.settings.values.worker.adds_newline {
            Err("--add-newline needs --local --handler; for a pool, give it to its workers")
        } else if lacks_handler && program.fails_on_stderr.is_some() {
            Err("--fail-on-stderr and --no-fail-on-stderr need --local --handler; for a pool, give them to its workers")
        } else if lacks_handler && has_limit {
            Err("a client limits memory only with --local --handler; for a pool, give --kill-memory to its workers")
        } else if has_limit && !memory::can_measure() {
            Err(
                "cannot limit the memory: /proc does not show processes' memory and children here, as in gVisor; \
                 remove --kill-memory",
            )
        } else {
            Ok(())
        }
    }
}

pub(super) fn options(
    place: PlaceInCluster,
    mut args: Box<ClientArgs>,
    stdin_is_terminal: bool,
    timing: Timing,
    layout: &Layout,
) -> Result<Command, String> {
    args.check_flags_of_handler()?;
    let (server, listing) = (args.take_local_server()?, args.calls.listing(args.format)?);
    let marks = args.settings.values.program.marks()?;
    if marks.is_some() && args.handler.is_none() {
        return Err(
            "--request-end and --reply-end need --local --handler; for a pool, give them to its workers".to_owned(),
        );
    }
    if args.replay.is_some() && args.pool.is_none() && !args.local {
        let text = "--replay needs --pool NAME: the requests run again, so choose a pool that is not in production";
        return Err(text.to_owned());
    }
    if let Some(HitToClose::Id(host, id)) = args.hit_use.close.take_if(|hit| matches!(hit, HitToClose::Id(..))) {
        let target = host
            .map(Target::host)
            .map(|target| known_target(target, &place, layout));
        return Ok(Command::Manage(
            Operation::Close(id),
            PingOptions {
                target: target.transpose()?,
                wait: args.hits.wait.unwrap_or(limits::PATIENCE),
                ..ping::defaults(place, timing, layout)
            },
        ));
    }
    let record = args.replay.as_deref().map(read_record).transpose()?;
    // A client falls back to other hosts while its own broker is silent, and the broker for --local takes a moment to
    // start.
    let others = if args.local {
        OtherBrokers::default()
    } else {
        other_hosts(&place, layout)
    };
    let hit_use = hit_use(&mut args, &place, &others)?;
    let mut hit = args.hits.config(args.pool.as_deref(), &place, timing, &others, layout);
    hit.routing = args.route;
    if let Some(host) = args.on.take() {
        hit.hosts.only = Some(chosen_host(host, &hit_use, &place, &others, layout)?);
    }
    if hit_use == HitUse::Open {
        hit.ttl = args.hits.ttl.unwrap_or(OPEN_TTL);
    }
    hit.changes_ttl = matches!(hit_use, HitUse::Use(_)) && args.hits.ttl.is_some();
    let mut socket = pool_socket(&args, &hit)?;
    if let Some(socket) = &socket {
        hit.pool.clone_from(&socket.pool);
    }
    let expected = match hit_use {
        HitUse::Use(_) | HitUse::Close(_) => ExpectedSettings {
            pool: args.pool,
            socket: socket.take(),
            ttl: args.hits.ttl,
        },
        _ => ExpectedSettings::default(),
    };
    let input = if !matches!(hit_use, HitUse::Own | HitUse::Use(_)) {
        Input::Arguments(Vec::new())
    } else if let Some(record) = record {
        Input::Replay(record)
    } else if let Some(call) = args.calls.into_call(&args.requests, &hit_use, listing)? {
        Input::Call(Box::new(call))
    } else {
        plain_input(args.requests, args.lines, stdin_is_terminal)?
    };
    let is_script = match &input {
        Input::Arguments(requests) => requests.len() > 1,
        Input::Lines => !stdin_is_terminal,
        Input::Stdin | Input::Replay(_) | Input::Call(_) => false,
    };
    hit.fails_fast = (is_script && !args.no_fail_fast) || (args.fail_fast && input == Input::Lines);
    hit.makes_call = matches!(&input, Input::Call(call) if !call.only_lists());
    let mut handler = match (args.builtin, args.handler) {
        (Some(builtin), _) => Handler::Builtin(builtin),
        (None, Some(text)) => Handler::Shell(text).framed(args.framing, marks, None, None)?,
        (None, None) => server.unwrap_or_default(),
    };
    let mut settings = args.settings.values;
    settings.server.kill_memory = args.kill_memory;
    settings.worker.check_newline(&handler)?;
    handler.set_lifecycle(&settings)?;
    resolve::check_sandbox(&settings, &handler)?;
    let options = ClientOptions {
        timing,
        hit,
        socket,
        forwards_exit_status: args.exit_status,
        own_timeout: args.hits.timeout,
        input,
        local: args.local.then_some(handler),
        kill_memory: args.kill_memory,
        others,
        format: args.json.choose(Format::Json, args.format.of_replies()),
        progress: args.progress,
        widens_pipes: args.wide_pipes,
        hit_use,
        expected,
        place,
    };
    Ok(Command::Client(Box::new(options), Box::new(settings)))
}

fn plain_input(requests: Vec<OsString>, has_lines: bool, stdin_is_terminal: bool) -> Result<Input, &'static str> {
    if has_lines {
        Ok(Input::Lines)
    } else if !requests.is_empty() {
        Ok(Input::Arguments(requests.into_iter().map(OsString::into_vec).collect()))
    } else if stdin_is_terminal {
        Err("there is no REQUEST, and stdin is a terminal: \
             add a REQUEST, redirect stdin from a file or a pipe, or type requests with --lines")
    } else {
        Ok(Input::Stdin)
    }
}

/// The socket that `--pool` names, if it has a slash.
fn pool_socket(args: &ClientArgs, hit: &Config) -> Result<Option<PoolSocket>, String> {
    let Some(text) = args.pool.as_ref().filter(|pool| pool.contains('/')) else {
        return Ok(None);
    };
    if args.local || hit.hosts.only.as_ref().is_some_and(|host| *host != hit.hosts.here) {
        let flag = if args.local { "--local" } else { "--on" };
        return Err(format!(
            "cannot use --pool {text} with {flag}: a socket belongs to a zhit serve on this host; omit {flag}"
        ));
    }
    Ok(Some(serve::pool_socket(Path::new(text))))
}

/// Returns the host named by `--on`, if the client can run its Hit there.
fn chosen_host(
    host: String,
    hit_use: &HitUse,
    place: &PlaceInCluster,
    others: &OtherBrokers,
    layout: &Layout,
) -> Result<String, String> {
    let host = known_target(Target::host(host), place, layout)?.host;
    let why = match hit_use {
        HitUse::Use(name) if name.host != host => format!(
            "the Hit of ${HIT_VARIABLE} runs on {}; omit --on, or open another Hit: {HIT_VARIABLE}= zhit client --on {host}",
            name.host
        ),
        _ if host == place.host || others.contains_key(&host) => return Ok(host),
        _ => place
            .no_key()
            .unwrap_or_else(|| "the layout has no address for it; run this command there".to_owned()),
    };
    Err(format!("cannot run the Hit on {host}: {why}"))
}

/// Which Hit a client uses, and whether the Hit ends with the client.
fn hit_use(args: &mut ClientArgs, place: &PlaceInCluster, others: &BTreeMap<String, Remote>) -> Result<HitUse, String> {
    let variable = || std::env::var_os(HIT_VARIABLE).filter(|text| !text.is_empty() && !args.local);
    let mut hit_use = if args.hit_use.hold {
        HitUse::Hold(std::mem::take(&mut args.requests))
    } else if args.hit_use.open {
        HitUse::Open
    } else if let Some(HitToClose::Named(name)) = args.hit_use.close.take() {
        HitUse::Close(name)
    } else if let Some(name) = args.hit_use.hit.take() {
        HitUse::Use(name)
    } else if let Some(text) = variable() {
        let text = text.to_string_lossy();
        HitUse::Use(
            text::value(&text)
                .parse()
                .map_err(|why| format!("cannot use ${HIT_VARIABLE} {}: {why}", text::quoted(&text)))?,
        )
    } else {
        HitUse::Own
    };
    if let HitUse::Use(name) | HitUse::Close(name) = &mut hit_use
        && name.host == place.dir
    {
        // The Hit was opened before this machine got its current name.
        name.host.clone_from(&place.host);
    }
    match &hit_use {
        HitUse::Use(name) | HitUse::Close(name) if name.host != place.host && !others.contains_key(&name.host) => {
            Err(format!(
                "cannot reach the Hit {name} from {}: no layout has the address of {there}; run this on {there}, or name the layout \
                 (--layout) or this host (--host)",
                place.host,
                there = name.host
            ))
        }
        _ => Ok(hit_use),
    }
}

/// Reads a recorded Hit whose requests can be sent again.
fn read_record(file: &Path) -> Result<RecordedHit, String> {
    let refuse = |why: &dyn Display| format!("cannot replay {}: {why}", file.display());
    let mib_max = if file.is_file() { FILE_MIB_MAX } else { PIPE_MIB_MAX };
    let bytes = crate::os::read_limited(file, mib_max, "a record").map_err(|error| refuse(&error))?;
    let record = RecordedHit::parse(bytes.into()).map_err(|why| refuse(&why))?;
    if record.requests.is_empty() {
        return Err(refuse(&"it has no requests"));
    }
    match record.requests.iter().position(|(request, _)| request.missing > 0) {
        Some(at) => Err(refuse(&format_args!(
            "request {} is incomplete: it was longer than --record-max, or its client ended too early",
            at + 1
        ))),
        None => Ok(record),
    }
}
