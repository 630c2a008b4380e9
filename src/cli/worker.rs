//! The command line of `zhit worker`.

use std::ffi::OsString;

use clap::{ArgGroup, Args};
use zhit_core::protocol::Timing;
use zhit_core::text::choice::nearest;

use super::flags::{HasSettings, SettingArgs, TimingArgs, of_started_server};
use super::values::choice;
use super::{resolve, texts};
use crate::layout::{
    AnyFraming, Builtin, DEFAULT_POOL, Handler, Kind as _, Layout, Name, PlaceInCluster, Role, ServerAddress,
    ServerSettings, names,
};
use crate::worker::WorkerOptions;

#[derive(Debug, Args)]
#[command(after_help = texts::after_help("worker"), after_long_help = texts::after_long_help("worker"))]
#[command(group = ArgGroup::new("ends").args(["framing", "request_end", "reply_end"]).multiple(true))]
pub(super) struct WorkerArgs {
    /// Pool that this worker joins [default: default]
    ///
    /// Any pool except `default` requires a handler, from the flags or the layout. Without this flag, a worker with a
    /// CMD refuses to join a local one that has a different command or directory.
    #[arg(long, value_name = "NAME", value_parser = Name::read)]
    pool: Option<String>,
    /// Start CMD once, as a server for all Hits
    ///
    /// zhit opens a connection to it for each Hit. CMD inherits a listening socket as file descriptor 3, and must serve
    /// each connection on a thread. zhit restarts it after a crash.
    #[arg(long, requires = "cmd")]
    server: bool,
    /// Use a running server: its Unix socket, or HOST:PORT
    #[arg(long, value_name = "ADDRESS", value_parser = ServerAddress::read, conflicts_with_all = ["cmd", "builtin"], conflicts_with = "server", conflicts_with_all = of_started_server())]
    connect: Option<ServerAddress>,
    /// Serve with a builtin instead of a program
    ///
    /// Given no program or builtin, the worker takes the pool's handler from the layout. If the layout has no pools,
    /// the pool `default` uses `hello`.
    #[arg(long, value_name = "NAME", value_parser = choice::<Builtin>(), conflicts_with_all = ["cmd", "no_deadlines", "warm"], conflicts_with = "server", conflicts_with_all = of_started_server())]
    builtin: Option<Builtin>,
    /// Start CMD once for each Hit, with this framing
    ///
    /// HOW separates its requests and replies. With --server and --connect: the socket protocol, zhit or raw [default:
    /// zhit].
    #[arg(long, value_name = "HOW", value_parser = choice::<AnyFraming>(), conflicts_with = "builtin")]
    framing: Option<AnyFraming>,
    #[command(flatten)]
    settings: SettingArgs<Self>,
    #[command(flatten)]
    pub(super) timing: TimingArgs,
    /// Program that serves the requests, and its arguments
    #[arg(last = true, value_name = "CMD")]
    pub(super) cmd: Vec<OsString>,
}

impl HasSettings for WorkerArgs {
    const ROLE: Role = Role::Worker;
}

impl WorkerArgs {
    pub(super) fn pool(&self) -> &str {
        self.pool.as_deref().unwrap_or(DEFAULT_POOL)
    }

    /// Whether the flags name a handler, so that the worker needs none from the layout.
    pub(super) fn has_handler(&self) -> bool {
        !self.cmd.is_empty() || self.builtin.is_some() || self.connect.is_some()
    }
}

pub(super) fn options(
    place: PlaceInCluster,
    args: WorkerArgs,
    timing: Timing,
    layout: &Layout,
) -> Result<WorkerOptions, String> {
    if args.framing.is_some() && args.cmd.is_empty() && args.connect.is_none() {
        return Err("--framing needs a CMD after --, or --connect".to_owned());
    }
    let flags = &args.settings.values;
    let marks = flags.program.marks()?;
    if marks.is_some() && (args.cmd.is_empty() || args.server) {
        return Err("--request-end and --reply-end need a CMD after --, without --server".to_owned());
    }
    let names_handler = args.has_handler();
    let lacks_handler = !names_handler && layout.pools.is_empty();
    let pool = args.pool().to_owned();
    if lacks_handler && pool != DEFAULT_POOL {
        return Err(explain_missing_handler(&pool, &place));
    }
    let from_flags = match (args.builtin, args.connect, program(args.cmd)?) {
        (Some(builtin), ..) => Some(Handler::Builtin(builtin)),
        (_, Some(address), _) => Some(Handler::connected(address)),
        (.., Some(program)) if args.server => Some(Handler::started(program, ServerSettings::default())),
        (.., program) => program,
    };
    warn_if_unreachable(&place, layout);
    let mut handler = match from_flags {
        Some(handler) => handler.framed(args.framing, marks, flags.program.warm, None)?,
        None if lacks_handler => Handler::default(),
        None => handler_of(&pool, layout)?,
    };
    let keys = resolve::inherited_keys(layout.pools.get(&pool), &handler, names_handler, &place);
    let settings = resolve::settings(flags, keys, &mut handler)?;
    let mut options = resolve::worker_options(settings, place, pool, handler, timing, layout)?;
    options.reloadable.lacks_handler = lacks_handler;
    options.fixed.is_pool_implied = args.pool.is_none() && (names_handler || lacks_handler);
    Ok(options)
}

/// The error for a named pool without a handler. The default builtin would answer its requests with "World".
fn explain_missing_handler(pool: &str, place: &PlaceInCluster) -> String {
    let (cause, advice) = match place.layout {
        Some(_) => ("the layout has no pools", "check that the file is complete"),
        None => ("it has no handler", "name its layout with --layout"),
    };
    format!("cannot serve pool {pool}: {cause}; {advice}, or add -- CMD or --builtin hello")
}

/// The program given after `--`, or `None` if there is none.
pub(super) fn program(words: Vec<OsString>) -> Result<Option<Handler>, String> {
    match words.first() {
        None => Ok(None),
        Some(program) if program.is_empty() => Err("CMD is empty: name a program after --".to_owned()),
        Some(_) => Ok(Some(Handler::Command(words))),
    }
}

/// The handler of this pool in the layout.
pub(super) fn handler_of(pool: &str, layout: &Layout) -> Result<Handler, String> {
    let handler = layout.pools.get(pool).map(|pool| pool.handler.clone());
    let advice = if pool == DEFAULT_POOL {
        "choose one with --pool NAME, or name a program: -- CMD"
    } else {
        "to serve another pool, name a program: -- CMD"
    };
    handler.ok_or_else(|| {
        format!(
            "the layout of {} has no pool {pool}; there are: {}; {advice}",
            layout.cluster,
            names(&layout.pools)
        )
    })
}

/// Warns that other hosts cannot reach this worker if the layout has no entry for this host. That is allowed, but the
/// name may be misspelt.
pub(super) fn warn_if_unreachable(place: &PlaceInCluster, layout: &Layout) {
    let entries = layout.entries();
    // Without keys, a name server may list this host later.
    let may_join = layout.insecure && !layout.listings.is_empty();
    if entries.is_empty() || may_join || layout.hosts.contains_key(&place.host) {
        return;
    }
    let or_key = if layout.listings.is_empty() {
        ""
    } else {
        ", and no entry with its key"
    };
    let known: Vec<&str> = layout.hosts.keys().map(String::as_str).collect();
    let advice = match nearest(&place.host, &known) {
        Some(nearest) => format!("did you mean {nearest}? Name this machine with --host or ZHIT_HOST"),
        None => format!(
            "known hosts: {}; if this machine is one of them, name it with --host or ZHIT_HOST",
            names(&entries)
        ),
    };
    crate::term::note(&format_args!(
        "worker: the layout of {} has no host {}{or_key}, so other hosts cannot reach this worker; {advice}",
        layout.cluster, place.host,
    ));
}
