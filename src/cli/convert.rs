//! Turns parsed flags and the layout into the options of a command, and checks flags that depend on each other.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt::Display;
use std::os::unix::ffi::OsStringExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Parser as _;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use zhit_core::broadcast::coordinator;
use zhit_core::broadcast::target::{Glob, Targets};
use zhit_core::protocol::{SocketFraming, Timing, limits};
use zhit_core::session::{Config, Hosts};
use zhit_core::text;
use zhit_core::text::choice::nearest;

use super::find::{DEFAULT, Site};
use super::roles::{CheckOptions, KeygenOptions};
use super::settings::{self, default_pool};
use super::{
    BroadcastArgs, BrokerArgs, Cli, ClientArgs, Command, CommandArgs, ListenArgs, PingArgs, WorkerArgs, complete, shell,
};
use crate::broadcast::{BroadcastOptions, ReportFormat};
use crate::broker::{BrokerOptions, Origin, Takeover};
use crate::client::{ClientOptions, HitToClose, HitUse, Input};
use crate::layout;
use crate::layout::{AnyFraming, BROADCAST_VARIABLE, Handler, Layout, Place, ServerAddress, Upkeep, names};
use crate::listener::{ListenOptions, TlsFiles};
use crate::net::broker_client::hosts_in_turn;
use crate::net::keys::file as keys;
use crate::net::{Others, Remote};
use crate::os::descriptors_max;
use crate::ping::{HopsOptions, PingFormat, PingOptions, Target, Task};
use crate::runtime::announce_start;
use crate::sockets::record::Record;
use crate::term::Format;
use crate::term::shell::{join, quote, zhit};
use crate::worker::{OnBroadcast, WorkerOptions, slots_max};

/// The variable with the default of `--hit`.
const HIT_VARIABLE: &str = "ZHIT_HIT";

/// Default `--count` of `ping --hops`: enough for a 99th percentile, and done in about 50 ms.
const HOPS_ROUNDS: u32 = 100;

/// Default `--ttl` of `client --open`.
const OPEN_TTL: Duration = Duration::from_secs(600);

/// Default `--mode` of a listener's socket: only its user may connect.
const MODE: u32 = 0o600;

/// Parses a command line, which begins with the program's name. `is_reload`: the process runs already, and reads its
/// layout again.
pub(super) fn parse(
    words: impl IntoIterator<Item = OsString>,
    stdin_is_terminal: bool,
    is_reload: bool,
) -> Result<Command, clap::Error> {
    let words: Vec<OsString> = words.into_iter().collect();
    let command = match long_dash(&words) {
        Some(cause) => Err(usage_error(&cause)),
        None => parse_words(&words, stdin_is_terminal, is_reload),
    };
    command.map_err(without_keys)
}

/// Refuses an option or `--` that begins with a long dash, which chats and word processors type. It would be a request.
fn long_dash(words: &[OsString]) -> Option<String> {
    let is_plain = |word: &&OsString| *word != "--";
    let runs_program = words.iter().any(|word| word == "worker");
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

/// Removes secret keys from all that this error prints.
fn without_keys(error: clap::Error) -> clap::Error {
    let text = error.to_string();
    let safe = text::without_secrets(&text);
    if safe == text {
        return error;
    }
    clap::Error::raw(error.kind(), safe.strip_prefix("error: ").unwrap_or(&safe))
}

fn parse_words(words: &[OsString], stdin_is_terminal: bool, is_reload: bool) -> Result<Command, clap::Error> {
    if let Some(line) = complete::line(words) {
        return complete::parse(line).map_err(|text| usage_error(&text));
    }
    let ends_in_dashes = words.last().is_some_and(|last| last == "--");
    let cli = Cli::try_parse_from(words).map_err(|error| with_tip(with_short_values(error), words))?;
    if ends_in_dashes && matches!(&cli.role, CommandArgs::Worker(args) if args.cmd.is_empty()) {
        return Err(usage_error("there is no CMD after --: name a program, or omit --"));
    }
    convert(cli, stdin_is_terminal, is_reload).map_err(|text| usage_error(&text))
}

/// An error that clap prints without its advice on usage.
fn usage_error(text: &str) -> clap::Error {
    clap::Error::raw(ErrorKind::ValueValidation, format_args!("{text}\n"))
}

/// Cuts the words of the command line in this error.
fn with_short_values(mut error: clap::Error) -> clap::Error {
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

/// Replaces clap's advice on unknown arguments. Clap suggests to put them after `--`, which helps only if they are the
/// program of a worker: `zhit client -- --misspelt` would send the flag as a request.
fn with_tip(mut error: clap::Error, words: &[OsString]) -> clap::Error {
    error.remove(ContextKind::Suggested);
    if error.kind() == ErrorKind::UnknownArgument
        && let Some(corrected) = with_dashes(words)
    {
        let tip = format!("put -- before the program: {}", join(&corrected));
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

/// The whole command line, with `--` before its first unknown word. `None`: that would not start a worker with a program.
fn with_dashes(words: &[OsString]) -> Option<Vec<OsString>> {
    let is_unknown = |error: clap::Error| error.kind() == ErrorKind::UnknownArgument;
    let at = (1..words.len()).find(|at| Cli::try_parse_from(&words[..=*at]).is_err_and(is_unknown))?;
    // If `--` follows, the program stands behind it, and the unknown word is another mistake.
    if words[at].as_encoded_bytes().starts_with(b"-") || words[at..].iter().any(|word| word == "--") {
        return None;
    }
    let mut corrected = words.to_vec();
    corrected.insert(at, "--".into());
    let is_worker = matches!(Cli::try_parse_from(&corrected).ok()?.role, CommandArgs::Worker(_));
    is_worker.then_some(corrected)
}

fn convert(cli: Cli, stdin_is_terminal: bool, is_reload: bool) -> Result<Command, String> {
    let Cli { mut place, role } = cli;
    place.host.take_if(|host| host.is_empty());
    for file in [&mut place.layout, &mut place.key] {
        file.take_if(|file| file.as_os_str().is_empty());
    }
    let serves = matches!(
        role,
        CommandArgs::Broker(_) | CommandArgs::Worker(_) | CommandArgs::Serve(_)
    );
    let is_elected = matches!(&role, CommandArgs::Broker(args) if args.elected);
    let is_check = matches!(&role, CommandArgs::Ping(args) if args.check.is_some());
    let cluster = place.cluster.clone();
    if let CommandArgs::Keygen(args) = role {
        return Ok(Command::Keygen(if args.public {
            KeygenOptions::Show(place.key)
        } else {
            KeygenOptions::Make(args.out.or(place.key).unwrap_or_else(keys::default_path))
        }));
    }
    if serves && !is_reload {
        // Finding the site can take seconds, if a name server is slow.
        announce_start();
    }
    let site = match Site::find(&place, serves) {
        // An invalid layout must not leave the host without a broker. The worker passes all flags that this broker
        // needs.
        Err(why) if is_elected && !is_reload => {
            crate::term::error(&format_args!(
                "broker: cannot read the layout, so this broker serves only its own host: {why}"
            ));
            Site::without_layout(&place, serves)
        }
        // `ping --check` must work while the current layout is invalid, because it checks the repaired file.
        Err(why) if is_check => {
            crate::term::error(&format_args!("ping: cannot compare with the current layout: {why}"));
            Site::without_layout(&place, serves)
        }
        found => found?,
    };
    for note in &site.notes {
        crate::term::note(note);
    }
    if let Some(why) = &site.unlisted {
        if matches!(role, CommandArgs::Broadcast(_)) {
            return Err(format!("{why}. A broadcast must reach all hosts"));
        }
        crate::term::note(why);
    }
    let may_lack_layout = site.may_lack_layout();
    let Site { place, layout, .. } = site;
    let stdin_is_layout = place.layout.as_deref() == Some(Path::new(layout::STDIN));
    let timing = settings::timing_of(&role, &layout)?;
    let command = match role {
        CommandArgs::Serve(args) => super::serve::options(place, *args, timing, &layout).map(Command::Serve),
        CommandArgs::Broker(args) => Ok(Command::Broker(broker(place, &args, timing, &layout))),
        CommandArgs::Worker(args) => {
            if may_lack_layout && args.cmd.is_empty() && args.builtin.is_none() && args.connect.is_none() {
                return Err(format!(
                    "cannot choose a handler for pool {}: zhit may have missed its layout, as the lines above say; correct that, or \
                     name a program with -- CMD",
                    args.pool
                ));
            }
            worker(place, args, timing, &layout).map(Command::Worker)
        }
        CommandArgs::Client(mut args) => match args.listen.listen.take() {
            Some(address) => listen(place, args, address, timing, &layout).map(Command::Listen),
            None => client(place, args, stdin_is_terminal, timing, &layout),
        },
        CommandArgs::Broadcast(args) => {
            broadcast(place, args, stdin_is_terminal, timing, &layout).map(Command::Broadcast)
        }
        CommandArgs::Ping(PingArgs { check: Some(file), .. }) => {
            check(place, &file, layout, cluster).map(Command::Check)
        }
        CommandArgs::Ping(args) => ping(place, args, timing, &layout),
        CommandArgs::Keygen(_) => Err("keygen does not use a layout".to_owned()),
    }?;
    let reads_stdin = match &command {
        Command::Client(options) => matches!(options.input, Input::Stdin | Input::Lines),
        Command::Broadcast(options) => options.request.is_none(),
        _ => false,
    };
    if stdin_is_layout && reads_stdin {
        return Err(
            "cannot read both the layout and the request from stdin: write the REQUEST as an argument".to_owned(),
        );
    }
    Ok(command)
}

fn broker(place: Place, args: &BrokerArgs, timing: Timing, layout: &Layout) -> BrokerOptions {
    let origin = match (args.elected, args.takeover, args.force) {
        (true, ..) => Origin::Elected,
        (_, false, _) => Origin::Dedicated(Takeover::Refuse),
        (_, true, false) => Origin::Dedicated(Takeover::Ask),
        (_, true, true) => Origin::Dedicated(Takeover::Force),
    };
    BrokerOptions {
        origin,
        place,
        timing,
        grace: args.grace,
        layout: layout.clone(),
    }
}

/// Says that other hosts cannot reach this worker, if the layout has no entry for this host. This is allowed, but the name may be
/// misspelt.
fn warn_if_unreachable(place: &Place, layout: &Layout) {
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
        Some(nearest) => format!("did you mean {nearest}?"),
        None => format!("there are: {}", names(&entries)),
    };
    crate::term::note(&format_args!(
        "worker: the layout of {} has no host {}{or_key}, so other hosts cannot reach this worker; {advice}",
        layout.cluster, place.host,
    ));
}

/// The flags about the processes of a server, and the name of one of them; `None`: there are none.
fn upkeep(args: &WorkerArgs) -> Option<(&'static str, Upkeep)> {
    let flags = [
        ("--processes", args.processes.is_some()),
        ("--max-hits", args.max_hits.is_some()),
        ("--max-memory", args.max_memory.is_some()),
        ("--stop-first", args.stop_first),
        ("--kill-after", args.kill_after.is_some()),
    ];
    let upkeep = Upkeep {
        processes: args.processes,
        max_hits: args.max_hits,
        max_memory: args.max_memory,
        stops_first: args.stop_first,
        kill_after: args.kill_after,
    };
    let (flag, _) = flags.into_iter().find(|(_, is_given)| *is_given)?;
    Some((flag, upkeep))
}

pub(super) fn worker(place: Place, args: WorkerArgs, timing: Timing, layout: &Layout) -> Result<WorkerOptions, String> {
    let pool = layout.pools.get(&args.pool);
    if args.cmd.first().is_some_and(|program| program.is_empty()) {
        return Err("CMD is empty: name a program after --".to_owned());
    }
    if args.framing.is_some() && args.cmd.is_empty() && args.connect.is_none() {
        return Err("--framing needs a CMD after --, or --connect".to_owned());
    }
    let upkeep = upkeep(&args);
    warn_if_unreachable(&place, layout);
    let from_flags = match (args.builtin, args.connect) {
        (Some(builtin), _) => Some(Handler::Builtin(builtin)),
        (_, Some(address)) => Some(Handler::connected(address)),
        _ if args.cmd.is_empty() => None,
        _ if args.server => Some(Handler::started(Handler::Command(args.cmd), Upkeep::default())),
        _ => Some(Handler::Command(args.cmd)),
    };
    let mut handler = match (from_flags, pool) {
        (Some(handler), _) => handler.framed(args.framing, args.warm, None)?,
        (None, Some(pool)) => pool.handler.clone(),
        (None, None) if layout.pools.is_empty() => Handler::default(),
        (None, None) => {
            return Err(format!(
                "the layout of {} has no pool {}; there are: {}; to serve another pool, name a program: -- CMD",
                layout.cluster,
                args.pool,
                names(&layout.pools)
            ));
        }
    };
    if let Some((flag, upkeep)) = upkeep
        && !handler.override_upkeep(upkeep)
    {
        return Err(format!("{flag} works only with --server -- CMD"));
    }
    if args.no_deadlines && !matches!(handler, Handler::Server(_)) {
        return Err("--no-deadlines needs --server or --connect".to_owned());
    }
    let on_broadcast = match args.on_broadcast {
        Some(command) => OnBroadcast::Command(command),
        None if !args.broadcast_to_server => OnBroadcast::Stats,
        None if matches!(&handler, Handler::Server(server) if server.takes_broadcasts()) => OnBroadcast::Servers,
        None => {
            let text = "--broadcast-to-server works only with a server that the worker starts, and with its framing zhit: add \
                        --server -- CMD";
            return Err(text.to_owned());
        }
    };
    let slots = handler
        .upkeep()
        .slots(args.slots.or(pool.and_then(|pool| pool.slots)))?;
    let used_slots = slots.min(slots_max(&handler, descriptors_max()));
    let here = layout.hosts.get(&place.host);
    let mut guests = layout.principals();
    guests.retain(|_, guest| guest.may_use(&args.pool));
    Ok(WorkerOptions {
        direct: here.and_then(|host| Some((host.remote_here(&place.host)?, host.direct_ports.clone()?))),
        guests: guests.into_keys().collect(),
        place,
        timing,
        pool: args.pool,
        slots: used_slots,
        unused_slots: slots - used_slots,
        grace: args.grace.or(pool.and_then(|pool| pool.grace)).unwrap_or(limits::GRACE),
        has_no_deadlines: args.no_deadlines,
        handler,
        timeout_max: pool.and_then(|pool| pool.timeout),
        record: match (args.record, args.record_failed) {
            (Some(dir), _) => Some((absolute(&dir)?, false)),
            (None, dir) => dir.map(|dir| absolute(&dir)).transpose()?.map(|dir| (dir, true)),
        },
        access_log: match args.access_log {
            Some(file) if file != Path::new("-") => Some(absolute(&file)?),
            stdout => stdout,
        },
        crashes: args.crashes.map(|dir| absolute(&dir)).transpose()?,
        on_broadcast,
        elects: true,
    })
}

/// The absolute path of a directory, for messages to people who are elsewhere.
fn absolute(dir: &Path) -> Result<PathBuf, String> {
    std::path::absolute(dir).map_err(|error| format!("cannot use the directory {}: {error}", dir.display()))
}

/// Reads a recorded Hit whose requests can be sent again.
fn read_record(file: &Path) -> Result<Record, String> {
    let refuse = |why: &dyn Display| format!("cannot replay {}: {why}", file.display());
    let bytes = std::fs::read(file).map_err(|error| refuse(&error))?;
    let record = Record::parse(bytes.into()).map_err(|why| refuse(&why))?;
    if record.requests.is_empty() {
        return Err(refuse(&"it has no requests"));
    }
    match record.requests.iter().position(|(request, _)| request.missing > 0) {
        Some(at) => Err(refuse(&format_args!(
            "request {} is incomplete: it was too long, or its client ended too early",
            at + 1
        ))),
        None => Ok(record),
    }
}

/// Which Hit a client uses, and whether the Hit ends with the client.
fn hit_use(args: &mut ClientArgs, place: &Place, others: &BTreeMap<String, Remote>) -> Result<HitUse, String> {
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

/// Options of the client's Hits, from its flags, the layout or the defaults.
fn hit_config(args: &ClientArgs, place: &Place, timing: Timing, others: &Others, layout: &Layout) -> Config {
    let defaults = Config::with_timing(timing);
    Config {
        pool: args.pool.clone().unwrap_or_else(|| default_pool(layout)),
        label: args.label.clone().unwrap_or_default(),
        wait: args.wait.or(layout.client.wait),
        ttl: args.ttl.or(layout.client.ttl).unwrap_or(defaults.ttl),
        timeout: args.timeout.or(layout.client.timeout),
        routing: args.route,
        hosts: Hosts {
            here: place.host.clone(),
            others: hosts_in_turn(&place.host, others).cloned().collect(),
            may_join: others.may_change(),
            only: None,
        },
        ..defaults
    }
}

fn client(
    place: Place,
    mut args: Box<ClientArgs>,
    stdin_is_terminal: bool,
    timing: Timing,
    layout: &Layout,
) -> Result<Command, String> {
    // Clap does not check that these flags require --listen if a flag is present that conflicts with --listen.
    if args.listen != ListenArgs::default() {
        let text = "--mode, --group, --server-speaks-first, --idle and --limit need --listen PATH";
        return Err(text.to_owned());
    }
    if args.framing.is_some() && args.handler.is_none() {
        return Err("--framing needs a --handler, or --listen".to_owned());
    }
    if args.replay.is_some() && args.pool.is_none() && !args.local {
        let text = "--replay needs --pool NAME: the requests run again, so choose a pool that no users need";
        return Err(text.to_owned());
    }
    if let Some(HitToClose::Shown(host, id)) = args.hit_use.close.take_if(|hit| matches!(hit, HitToClose::Shown(..))) {
        let target = host
            .map(Target::host)
            .map(|target| known_target(target, &place, layout));
        return Ok(Command::Ping(PingOptions {
            target: target.transpose()?,
            wait: args.wait.unwrap_or(limits::PATIENCE),
            task: Task::End(id),
            ..ping_options(place, timing, layout)
        }));
    }
    let record = args.replay.as_deref().map(read_record).transpose()?;
    // A client asks other hosts while its own broker does not answer, and the broker of --local needs a moment to start.
    let others = if args.local {
        Others::default()
    } else {
        other_hosts(&place, layout)
    };
    let hit_use = hit_use(&mut args, &place, &others)?;
    let mut hit = hit_config(&args, &place, timing, &others, layout);
    if hit_use == HitUse::Open {
        hit.ttl = args.ttl.unwrap_or(OPEN_TTL);
    }
    let input = if !matches!(hit_use, HitUse::Own | HitUse::Use(_)) {
        Input::Arguments(Vec::new())
    } else if let Some(record) = record {
        Input::Replay(record)
    } else if args.lines {
        Input::Lines
    } else if !args.requests.is_empty() {
        Input::Arguments(args.requests.into_iter().map(OsString::into_vec).collect())
    } else if stdin_is_terminal {
        return Err("there is no REQUEST, and stdin is a terminal: \
                    add a REQUEST, redirect stdin from a file or a pipe, or type requests with --lines"
            .to_owned());
    } else {
        Input::Stdin
    };
    let handler = match (args.builtin, args.handler) {
        (Some(builtin), _) => Handler::Builtin(builtin),
        (None, Some(text)) => Handler::Shell(text).framed(args.framing, None, None)?,
        (None, None) => Handler::default(),
    };
    Ok(Command::Client(ClientOptions {
        timing,
        hit,
        input,
        local: args.local.then_some(handler),
        others,
        format: args.format,
        progress: args.progress,
        hit_use,
        place,
    }))
}

pub(super) fn listen(
    place: Place,
    args: Box<ClientArgs>,
    address: ServerAddress,
    timing: Timing,
    layout: &Layout,
) -> Result<ListenOptions, String> {
    let others = other_hosts(&place, layout);
    let framing = AnyFraming::of_socket(args.framing)?;
    let server_speaks_first = args.listen.server_speaks_first;
    if server_speaks_first && framing != SocketFraming::Raw {
        return Err("--server-speaks-first needs --framing raw".to_owned());
    }
    let address = match address {
        // systemd passes the absolute paths of its sockets. But in a deep directory, only the path as it was typed is short enough.
        ServerAddress::Path(path) => {
            let absolute = std::path::absolute(&path).ok();
            let absolute = absolute.filter(|path| path.as_os_str().len() <= limits::SOCKET_PATH_BYTES_MAX);
            ServerAddress::Path(absolute.unwrap_or(path))
        }
        address @ ServerAddress::Tcp(_) => address,
    };
    let is_tcp = matches!(address, ServerAddress::Tcp(_));
    let insecure = args.listen.insecure;
    let files = (&args.listen.tls_cert, &args.listen.tls_key, &args.listen.tls_clients);
    let tls = match files {
        (Some(certificate), Some(key), Some(clients)) => Some(TlsFiles {
            certificate: certificate.clone(),
            key: key.clone(),
            clients: clients.clone(),
        }),
        _ => None,
    };
    if !is_tcp && (tls.is_some() || insecure) {
        return Err(format!(
            "{address} is the path of a Unix socket, which needs no TLS; for TCP, write --listen HOST:PORT"
        ));
    }
    if is_tcp && (args.listen.mode.is_some() || args.listen.group.is_some()) {
        return Err(format!(
            "--mode and --group are for Unix sockets, and {address} is a TCP port"
        ));
    }
    Ok(ListenOptions {
        timing,
        hit: Config {
            server_speaks_first,
            ..hit_config(&args, &place, timing, &others, layout)
        },
        others,
        guests: place.layout.is_some().then(|| layout.guests().collect()),
        place,
        address,
        tls,
        insecure,
        command: args.requests,
        mode: args.listen.mode.unwrap_or(MODE),
        group: args.listen.group,
        framing,
        pool: args.pool,
        idle: args.listen.idle,
        limit: args.listen.limit,
    })
}

/// The error for an unknown host. If its name looks like a worker's, such as w1, the error shows how to write a worker.
fn unknown_host(name: &str, here: &str, layout: &Layout) -> String {
    let mut all = names(&layout.hosts);
    if all.is_empty() {
        here.clone_into(&mut all);
    } else if !layout.hosts.contains_key(here) {
        all = format!("{here}, {all}");
    }
    let is_worker = name.strip_prefix('w').is_some_and(|rest| rest.parse::<u32>().is_ok());
    let hint = is_worker.then(|| format!("; for a worker, write {here}/{name}"));
    format!("there is no host {name}; there are: {all}{}", hint.unwrap_or_default())
}

/// The workers that a broadcast asks. Pools, hosts and tags must be in the layout.
fn targets(pool: Option<String>, to: &[String], here: &str, layout: &Layout) -> Result<Targets, String> {
    if let Some(pool) = &pool
        && !layout.pools.is_empty()
        && !layout.pools.contains_key(pool)
    {
        return Err(format!(
            "the layout has no pool {pool}; there are: {}",
            names(&layout.pools)
        ));
    }
    let mut targets = Targets {
        pool,
        ..Targets::default()
    };
    for text in to {
        let Some(tag) = text.strip_prefix('@') else {
            let globs = Glob::parse_list(text)?;
            let unknown = |host: &String| host != here && !layout.hosts.contains_key(host);
            if let Some(host) = globs.iter().filter_map(Glob::single_host).find(unknown) {
                return Err(unknown_host(&host, here, layout));
            }
            targets.globs.extend(globs);
            continue;
        };
        let has = |tags: &[String]| tags.iter().any(|one| one == tag);
        let hosts: Vec<_> = layout.hosts.iter().filter(|(_, host)| has(&host.tags)).collect();
        let pools: Vec<_> = layout.pools.iter().filter(|(_, pool)| has(&pool.tags)).collect();
        if hosts.is_empty() && pools.is_empty() {
            return Err(format!(
                "no host or pool of the layout has the tag {tag}: add it there, or use another one"
            ));
        }
        let tagged = targets.tagged.get_or_insert_default();
        tagged.hosts.extend(hosts.into_iter().map(|(name, _)| name.clone()));
        tagged.pools.extend(pools.into_iter().map(|(name, _)| name.clone()));
    }
    Ok(targets)
}

fn broadcast(
    place: Place,
    args: BroadcastArgs,
    stdin_is_terminal: bool,
    timing: Timing,
    layout: &Layout,
) -> Result<BroadcastOptions, String> {
    if let Some(id) = std::env::var_os(BROADCAST_VARIABLE).filter(|id| !id.is_empty()) {
        return Err(format!(
            "cannot start a broadcast from a command that answers one ($ZHIT_BROADCAST is {}): they could start each other for ever",
            id.to_string_lossy()
        ));
    }
    if args.request.is_none() && stdin_is_terminal {
        let text =
            "there is no REQUEST, and stdin is a terminal: add a REQUEST, or redirect stdin from a file or a pipe";
        return Err(text.to_owned());
    }
    if args.fold && args.format != ReportFormat::Text {
        let text = "--fold works only with --format text, because json and jsonl list every worker: omit one of them";
        return Err(text.to_owned());
    }
    let pool = args.pool.unwrap_or_else(|| default_pool(layout));
    let targets = targets((!args.all).then_some(pool), &args.to, &place.host, layout)?;
    let others = layout.hosts.keys().filter(|host| **host != place.host);
    // A guest's machine has no workers of the cluster.
    let hosts = Some(&place.host)
        .filter(|_| !is_guest(&place, layout))
        .into_iter()
        .chain(others);
    Ok(BroadcastOptions {
        others: other_hosts(&place, layout),
        timing,
        config: coordinator::Config {
            hosts: hosts.filter(|host| targets.may_match_host(host)).cloned().collect(),
            targets,
            patience: timing.patience,
            interval: timing.interval,
            timeout: args.timeout,
            batch: args.batch,
            stop_after: args.stop_after,
            ..coordinator::Config::default()
        },
        request: args.request.map(OsString::into_vec),
        place,
        allow_none: args.allow_none,
        largest_code: args.largest,
        fold: args.fold,
        format: args.format,
        progress: args.progress,
        joblog: args.joblog,
    })
}

/// Whether this machine is outside the cluster, and needs a key to use it.
fn is_guest(place: &Place, layout: &Layout) -> bool {
    layout.is_closed() && !layout.hosts.contains_key(&place.host)
}

/// Addresses of the brokers of other hosts. Without a key for them, a client uses only its own host.
fn other_hosts(place: &Place, layout: &Layout) -> Others {
    if place.lacks_key {
        return Others::default();
    }
    layout.others(&place.host)
}

/// The command that starts a worker. Without `--pool`, the layout must have the pool `default`.
fn worker_command(layout: &Layout) -> String {
    let pool = layout.client.pool.as_ref().or_else(|| layout.pools.keys().next());
    match pool {
        Some(pool) if !layout.pools.is_empty() && !layout.pools.contains_key(DEFAULT) => {
            format!("{} worker --pool {pool}", zhit())
        }
        _ => format!("{} worker", zhit()),
    }
}

fn check(place: Place, file: &Path, now: Layout, cluster: Option<String>) -> Result<CheckOptions, String> {
    let name = layout::name_of(file);
    let check = |layout: &Layout| {
        settings::check_layout(layout)?;
        let mut doubts = shell::check(layout, &place.host)?;
        doubts.extend(layout::sample_keys(layout));
        Ok(doubts)
    };
    let (layouts, doubts) = layout::parse_checked(&name, &layout::read_file(file)?, check)?;
    for doubt in doubts {
        crate::term::note(&format_args!("ping: {doubt}"));
    }
    let is_choice = layouts.len() > 1 && place.layout.is_some();
    let cluster = cluster.or_else(|| is_choice.then(|| place.cluster.clone()));
    Ok(CheckOptions {
        next: layout::choose(&name, layouts, cluster.as_deref())?,
        file: name,
        place,
        now,
    })
}

/// The target, if its host is in the layout.
fn known_target(target: Target, place: &Place, layout: &Layout) -> Result<Target, String> {
    if target.host != place.host && !layout.hosts.contains_key(&target.host) {
        return Err(unknown_host(&target.host, &place.host, layout));
    }
    Ok(target)
}

/// The defaults of `zhit ping`.
pub(super) fn ping_options(place: Place, timing: Timing, layout: &Layout) -> PingOptions {
    PingOptions {
        is_guest: is_guest(&place, layout),
        others: other_hosts(&place, layout),
        place,
        timing,
        target: None,
        count: 1,
        interval: limits::INTERVAL,
        wait: limits::PATIENCE,
        worker_command: worker_command(layout),
        task: Task::Ping,
        wait_ready: None,
        pool: None,
        format: Format::Text,
    }
}

fn ping(place: Place, args: PingArgs, timing: Timing, layout: &Layout) -> Result<Command, String> {
    let is_single = args.count.is_none() && args.interval.is_none() && args.wait_ready.is_none();
    let (format, task) = match args.format {
        PingFormat::Prometheus if args.target.is_some() || args.vote || args.hops || args.hits || !is_single => {
            let text = "--format prometheus describes this host once: the only other option for it is --wait";
            return Err(text.to_owned());
        }
        PingFormat::Prometheus => (Format::Text, Some(Task::Metrics)),
        PingFormat::Text => (Format::Text, args.serve.map(Task::Serve)),
        PingFormat::Json => (Format::Json, None),
    };
    let target = args.target.map(|target| known_target(target, &place, layout));
    let target = target.transpose()?;
    if let Some(there) = target.as_ref().filter(|target| args.vote && target.host != place.host) {
        return Err(format!(
            "cannot show the votes of {there} from {here}: run this on {there}",
            there = there.host,
            here = place.host
        ));
    }
    if args.hops {
        return Ok(Command::Hops(HopsOptions {
            place,
            timing,
            pool: args.pool.unwrap_or_else(|| default_pool(layout)),
            request: args.request.map(OsString::into_vec),
            count: args.count.unwrap_or(HOPS_ROUNDS),
            interval: args.interval.unwrap_or_default(),
            wait: args.wait,
            format,
        }));
    }
    let defaults = ping_options(place, timing, layout);
    Ok(Command::Ping(PingOptions {
        target,
        count: args.count.unwrap_or(if args.watch { u32::MAX } else { defaults.count }),
        interval: args.interval.unwrap_or(defaults.interval),
        wait: args.wait,
        task: match task {
            Some(task) => task,
            None if args.vote => Task::Votes,
            None if args.hits => Task::Hits,
            None if args.watch => Task::Watch,
            None => Task::Ping,
        },
        wait_ready: args.wait_ready,
        pool: args.pool,
        format,
        ..defaults
    }))
}
