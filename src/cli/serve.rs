//! The command line of `zhit serve`.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Arg, ArgGroup, Args};
use zhit_core::protocol::{SocketFraming, Timing};

use super::flags::{HasSettings, ListenerArgs, SettingArgs, TimingArgs, of_started_server};
use super::{resolve, texts, values, worker};
use crate::layout::{
    AnyFraming, Handler, Key, Kind as _, Layout, Listen, Name, PlaceInCluster, PoolSize, Role, ServerAddress,
    ServerSettings, Setting, SpanOrZero, Spelling,
};
use crate::listener::ListenOptions;
use crate::os::descriptors_max;
use crate::serve::{ServeOptions, private_pool};
use crate::worker::WorkerOptions;

/// The number of file descriptors that the listener needs for itself, and for each connection over TCP or to a slot on
/// another host.
const LISTENER_FILES: usize = 32;
const FILES_PER_CALLER: usize = 3;

/// Flags that `zhit worker -h` lists. Here they make room for those that a server needs.
const RARE_FLAGS: [&str; 3] = ["on_broadcast", "request_end", "reuse"];

const TIMEOUT_SHORT_HELP: &str = "Deadline per request [default: the layout's, or 30s]";
const TIMEOUT_HELP: &str = "Deadline for each request on this socket [default: the layout's, or 30s]";
const TIMEOUT_DETAILS: &str = "A caller may choose another. In a private pool, a --timeout that you set is also the default for zhit \
                               client. With --pool, it covers neither zhit client nor other listeners; to limit every caller, set \
                               limits.timeout in the layout.";

#[derive(Debug, Args)]
#[command(after_help = texts::after_help("serve"), after_long_help = texts::after_long_help("serve"))]
#[command(mut_args = with_own_defaults, group = ArgGroup::new("source").args(["cmd", "connect"]))]
#[command(group = ArgGroup::new("ends").args(["framing", "request_end", "reply_end"]).multiple(true))]
pub(super) struct ServeArgs {
    /// Unix socket to create for callers, or HOST:PORT
    ///
    /// If the path contains a colon but no slash, such as a:1, write ./a:1.
    #[arg(long, value_name = "PATH", value_parser = values::listen_address(), required_unless_present = "pool")]
    listen: Option<ServerAddress>,
    /// Join this pool, and use its settings in the layout [default: a private pool]
    ///
    /// These settings supply defaults for CMD, --listen and the other flags. Without --pool, the server handles only
    /// connections to this socket.
    #[arg(long, value_name = "NAME", value_parser = Name::read)]
    pool: Option<String>,
    /// Run CMD anew for each request
    ///
    /// The request is its stdin and the reply its stdout. A pool whose handler is such a program does not need this
    /// flag.
    #[arg(long, conflicts_with_all = ["connect", "framing", "request_end", "reply_end", "warm", "kept"])]
    per_request: bool,
    /// Restart the server when a file in CMD changes
    ///
    /// This is for development. After an error, zhit waits for the next change.
    #[arg(long)]
    reload: bool,
    /// Like --reload, plus this file or directory; repeatable
    #[arg(hide_short_help = true, long, value_name = "PATH")]
    watch: Vec<PathBuf>,
    /// Use an already running server instead of CMD: its Unix socket, or HOST:PORT
    ///
    /// Callers wait until this server answers. Set --slots to the number of Hits that it can serve at the same time.
    #[arg(hide_short_help = true, long, value_name = "ADDRESS", value_parser = ServerAddress::read)]
    #[arg(conflicts_with_all = ["cmd", "reload", "watch"], conflicts_with_all = of_started_server())]
    connect: Option<ServerAddress>,
    /// Protocol of the server and its callers, or of a program's pipes [default: zhit]
    ///
    /// With `lines`, `netstring` or `u32`, CMD is a program that reads requests from stdin and writes replies to
    /// stdout. Its callers still speak zhit's frames.
    #[arg(hide_short_help = true, long, value_name = "HOW", value_parser = values::choice::<AnyFraming>(), requires = "source")]
    framing: Option<AnyFraming>,
    /// For the keeper of a `zhit.Pool`: finish when stdin ends, and stay apart from a cluster
    #[arg(long, hide = true, conflicts_with = "pool")]
    pub(super) kept: bool,
    /// For the same keeper: the command that crash reports name before the path of a record
    #[arg(long, hide = true, requires = "kept", value_name = "COMMAND")]
    replay_with: Option<String>,
    /// For the same keeper: how long a caller waits for a server to wake when none is running
    #[arg(long, hide = true, requires = "kept", value_name = "TIME", value_parser = SpanOrZero::read)]
    start_wait: Option<Duration>,
    #[command(flatten)]
    listener: ListenerArgs,
    #[command(flatten)]
    settings: SettingArgs<Self>,
    #[command(flatten)]
    pub(super) timing: TimingArgs,
    /// The server or program, and its arguments
    #[arg(last = true, value_name = "CMD", required_unless_present_any = ["pool", "connect"])]
    pub(super) cmd: Vec<OsString>,
}

impl HasSettings for ServeArgs {
    const ROLE: Role = Role::Serve;
}

/// Changes the help of the shared flags that are rare here, or whose defaults differ.
fn with_own_defaults(flag: Arg) -> Arg {
    if RARE_FLAGS.contains(&flag.get_id().as_str()) {
        return flag.hide_short_help(true);
    }
    let help = match flag.get_id().as_str() {
        "wait" => "Maximum wait for a slot [default: the layout's, or 10s]",
        "timeout" => {
            return flag
                .help(TIMEOUT_SHORT_HELP)
                .long_help(format!("{TIMEOUT_HELP}\n\n{TIMEOUT_DETAILS}"));
        }
        "slots" => "Concurrent callers [default: one per process]",
        "processes" => "Number of processes [default: the layout's, or 1]",
        _ => return flag,
    };
    let long = flag.get_long_help().map_or_default(ToString::to_string);
    let long = long
        .split_once("\n\n")
        .map(|(_, details)| format!("{help}\n\n{details}"));
    match long {
        Some(long) => flag.help(help).long_help(long),
        None => flag.help(help),
    }
}

/// `is_reload` is set if the process is already running, in which case a watched file may be missing for a moment.
pub(super) fn options(
    place: PlaceInCluster,
    args: ServeArgs,
    timing: Timing,
    layout: &Layout,
    is_reload: bool,
) -> Result<ServeOptions, String> {
    let names_handler = args.connect.is_some() || !args.cmd.is_empty();
    let mut handler = handler(&args, layout)?;
    let framing = if let Handler::Server(server) = &handler {
        server.framing
    } else {
        check_flags_of_program(&args)?;
        SocketFraming::Zhit
    };
    let is_private = args.pool.is_none();
    if !is_private {
        worker::warn_if_unreachable(&place, layout);
    }
    let mut listen_keys = ListenerArgs::keys(args.listen, args.pool.as_deref(), &place, layout);
    listen_keys.framing = Some(AnyFraming::Socket(framing));
    let pool = args.pool.or_else(|| listen_keys.address.as_ref().map(private_pool));
    // Scripts run long jobs in named pools, and in private ones that have only the implicit deadline.
    let timeout_default = if is_private { args.listener.timeout() } else { None };
    let mut listen = args
        .listener
        .options(place.clone(), pool, listen_keys, timing, layout)?;
    listen.hit.start_wait = args.start_wait;
    let reloads = args.reload || !args.watch.is_empty();
    let watched = if reloads {
        Some(watched(&handler, &args.watch, is_reload)?)
    } else {
        None
    };
    let pool = listen.hit.pool.clone();
    let mut pool_keys = resolve::inherited_keys(layout.pools.get(&pool), &handler, names_handler, &place);
    if handler.is_started_server() {
        // `--slots auto` rules out `--processes`, and a single process is the worker's default too.
        if args.settings.values.worker.slots.or(pool_keys.worker.slots) != Some(PoolSize::Auto) {
            pool_keys.server.processes.get_or_insert(PoolSize::ONE);
        }
        // A keeper cannot pass --plain-output, because it must also work with releases that lack the flag.
        pool_keys.server.has_plain_output |= args.kept;
    }
    let settings = resolve::settings(&args.settings.values, pool_keys, &mut handler)?;
    let mut worker = resolve::worker_options(settings, place, pool, handler, timing, layout)?;
    worker.reloadable.timeout_default = timeout_default;
    if args.kept {
        worker.fixed.spelling = Spelling::Python;
        worker.fixed.has_pickle_keys = true;
    }
    worker.fixed.replay_command = args.replay_with;
    align_limits(&mut listen, &mut worker);
    Ok(ServeOptions {
        worker,
        listen,
        is_private,
        is_python_pool: args.kept,
        watched,
    })
}

/// Sets the limits that the listener and the worker derive from each other. Flags and layout keys must have been
/// applied to both, because they take precedence over the default wait and timeout.
fn align_limits(listen: &mut ListenOptions, worker: &mut WorkerOptions) {
    let wait = listen.hit.wait.unwrap_or(Listen::SERVE_WAIT);
    listen.hit.wait = Some(wait);
    worker.fixed.client_wait = if listen.hit.start_wait.is_some() {
        None
    } else {
        Some(wait)
    };
    if listen.hit.timeout.is_none() {
        listen.hit.timeout = Some(worker.reloadable.timeout_max.unwrap_or(Listen::SERVE_TIMEOUT));
    }
    listen.grace = worker.reloadable.grace;
    listen.own_slots = worker.fixed.slots;
    let files = descriptors_max().saturating_sub(worker.files() + LISTENER_FILES);
    listen.clients_max = (files / FILES_PER_CALLER).max(worker.fixed.slots as usize + 1);
}

/// Returns the server or program named on the command line, or else the pool's handler. CMD is treated as a program if
/// `--per-request`, `--request-end`, `--reply-end` or a pipe framing is given.
fn handler(args: &ServeArgs, layout: &Layout) -> Result<Handler, String> {
    let flags = &args.settings.values.program;
    let marks = flags.marks()?;
    if marks.is_some() && args.cmd.is_empty() {
        return Err("--request-end and --reply-end need a CMD after --".to_owned());
    }
    let is_program = args.per_request || marks.is_some() || matches!(args.framing, Some(AnyFraming::Pipes(_)));
    let named = match (&args.connect, worker::program(args.cmd.clone())?) {
        (Some(address), _) => Handler::connected(address.clone()),
        (None, Some(program)) if is_program => program,
        (None, Some(server)) => Handler::started(server, ServerSettings::default()),
        (None, None) => return handler_of_pool(args, layout),
    };
    named.framed(args.framing, marks, flags.warm, None)
}

fn handler_of_pool(args: &ServeArgs, layout: &Layout) -> Result<Handler, String> {
    let pool = args.pool.as_deref().unwrap_or_default();
    if layout.pools.is_empty() {
        return Err(format!(
            "cannot choose a server for pool {pool}: no layout has pools; name the server with -- CMD, or the layout with --layout"
        ));
    }
    match worker::handler_of(pool, layout)? {
        Handler::Builtin(_) => Err(format!(
            "cannot serve pool {pool}: its handler is not a server or a program, but a builtin; use zhit worker and zhit listen"
        )),
        Handler::Server(_) | Handler::Coprocess { .. } if args.per_request => Err(format!(
            "cannot use --per-request: the handler of pool {pool} keeps running between requests; remove the flag, or name another \
             program with -- CMD"
        )),
        handler => Ok(handler),
    }
}

/// Rejects the flags that only a server can use. The errors of `zhit worker` would suggest `--server`, which this
/// command lacks.
fn check_flags_of_program(args: &ServeArgs) -> Result<(), String> {
    let flags = &args.settings.values;
    let cause = "it applies only to servers, but this program reads requests from stdin";
    if args.reload || !args.watch.is_empty() {
        let flag = if args.reload { "--reload" } else { "--watch" };
        return Err(format!(
            "cannot use {flag}: {cause}; remove it, and run zhit reload to replace programs that are kept or warm"
        ));
    }
    if flags.server.processes.is_some() {
        return Err(format!(
            "cannot use --processes: {cause}; set the number of programs with --slots"
        ));
    }
    let needs_server = |setting: &&Setting| {
        setting.key == Key::Server || matches!(setting.name, "broadcast_to_server" | "no_deadlines")
    };
    match flags.given().find(needs_server) {
        Some(setting) => Err(format!("cannot use --{}: {cause}; remove it", setting.flag.long)),
        None => Ok(()),
    }
}

/// The paths to watch: the words of the command that are files, and the `named` paths.
fn watched(server: &Handler, named: &[PathBuf], is_reload: bool) -> Result<Vec<PathBuf>, String> {
    let Some(program) = server.started_program() else {
        return Err("cannot restart a server that zhit only connects to; remove --reload and --watch".to_owned());
    };
    let words: Vec<PathBuf> = match program {
        Handler::Command(words) => words.iter().map(PathBuf::from).collect(),
        Handler::Shell(text) => text.to_string_lossy().split_whitespace().map(PathBuf::from).collect(),
        _ => Vec::new(),
    };
    let mut after_host = words.iter().skip_while(|word| word.as_os_str() != "zhit.host");
    let class = after_host.find_map(|word| word.to_str()?.rsplit_once(':'));
    let module = class.map(|(module, _)| (module, file_of_module(module)));
    if named.is_empty()
        && !is_reload
        && let Some((module, None)) = &module
    {
        return Err(format!(
            "cannot watch the module {module}: it is not in this directory; name its file with --watch PATH"
        ));
    }
    let module = module.and_then(|(_, file)| file);
    let files = words.iter().filter(|word| word.is_file()).chain(&module);
    let paths: Vec<PathBuf> = files
        .chain(named)
        .map(|path| resolve::absolute(path))
        .collect::<Result<_, _>>()?;
    if is_reload {
        return Ok(paths);
    }
    if let Some((path, error)) = named.iter().find_map(|path| Some((path, path.metadata().err()?))) {
        return Err(format!("cannot watch {}: {error}; correct --watch", path.display()));
    }
    if paths.is_empty() {
        let text = "cannot watch the server's code: its command does not name a file; name a file or directory with --watch PATH";
        return Err(text.to_owned());
    }
    Ok(paths)
}

/// The file of a Python module, such as `lib/shop.py`, or the directory of its package.
fn file_of_module(module: &str) -> Option<PathBuf> {
    let top = module.split('.').next().unwrap_or_default();
    let file = [module.to_owned(), format!("{top}.py")]
        .into_iter()
        .map(PathBuf::from)
        .find(|file| file.is_file());
    file.or_else(|| Some(PathBuf::from(top)).filter(|package| package.is_dir()))
}
