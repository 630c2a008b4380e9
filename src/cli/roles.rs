//! Runs each command for `main.rs`: opens its directory and sockets, prints its error, and returns its exit code.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tracing::{debug, info};
use zhit_core::Exit;
use zhit_core::text::without_secrets;

use super::log::{log, log_quietly, log_to};
use super::{Command, local, parse_again, verbose};
use crate::broadcast::{self, BroadcastOptions};
use crate::broker::{self, BrokerOptions, Origin};
use crate::client::ClientOptions;
use crate::inspect::HopsOptions;
use crate::inspect::{self, PingOptions, Task};
use crate::layout::{Layout, PlaceInCluster, Settings};
use crate::leadership::takeover;
use crate::listener::ListenOptions;
use crate::manage::{self, Operation};
use crate::net::keys::file as keys;
use crate::net::{self, Context, Dealer, KeyPair};
use crate::os::kernel;
use crate::os::notify::watchdog::{self, WatchedLoop};
use crate::os::signals::{Hangup, Stop, Unfinished, run_role};
use crate::runtime::state::BrokerState;
use crate::runtime::{HostLog, RuntimeDir, RuntimeError};
use crate::serve::{ServeOptions, pool_socket, wait_for_private_pool};
use crate::term::exit::{ExitError, Failure};
use crate::term::{self, Format, Output};
use crate::worker::{self, WorkerOptions};
use crate::{client, runtime};

/// `zhit keygen`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeygenOptions {
    /// Create a key in this file.
    Make(PathBuf),
    /// Print the public key for this file, or for the configured key.
    Show(Option<PathBuf>),
}

/// `zhit check`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckOptions {
    /// The host and cluster of this process.
    pub place: PlaceInCluster,
    /// The current layout; empty if there is none.
    pub now: Layout,
    /// The name of the checked file, for messages.
    pub file: String,
    /// Set if the user named no file, so that the current layout is checked.
    pub is_current: bool,
    /// The valid layouts in this file. There are several only if neither `--cluster` nor a current layout selects one.
    pub next: Vec<Layout>,
    /// The output format.
    pub format: Format,
    /// Why workers or listeners would not start with these layouts.
    pub refusals: Vec<String>,
    /// Whether a refusal fails the check.
    pub is_strict: bool,
}

impl CheckOptions {
    pub(super) const fn fails(&self) -> bool {
        self.is_strict && !self.refusals.is_empty()
    }
}

/// Runs a command on its own thread, prints its error, and returns its exit code. The main thread handles signals.
///
/// # Errors
/// [`Unfinished`] if the thread cannot start, or does not finish in time after the second signal.
pub fn run(command: Command) -> Result<Exit, Unfinished> {
    let (role, hangup) = match &command {
        Command::Serve(_) => ("serve", Hangup::of_server()),
        Command::Broker(_) => ("broker", Hangup::of_server()),
        Command::StopBroker(_) => ("broker", Hangup::End),
        Command::Worker(_) => ("worker", Hangup::of_server()),
        Command::Client(..) => ("client", Hangup::End),
        // If the listener runs a command, SIGHUP is meant for that command.
        Command::Listen(options) if !options.command.is_empty() => ("listen", Hangup::Forward),
        Command::Listen(_) => ("listen", Hangup::of_server()),
        Command::Broadcast(_) => ("broadcast", Hangup::End),
        Command::Inspect(task, _) => (task.command(), Hangup::End),
        Command::Manage(operation, _) => (operation.command(), Hangup::End),
        Command::Hops(_) => ("ping", Hangup::End),
        Command::Check(_) => ("check", Hangup::End),
        Command::Keygen(_) => ("keygen", Hangup::End),
        Command::Completions(_) => ("completions", Hangup::End),
    };
    if matches!(&command, Command::Client(options, _) if options.local.is_none()) {
        // This saves time in clients that run for about a millisecond. It must happen before the first thread starts.
        net::share_one_heap();
    }
    let forwards_exit_status = matches!(&command, Command::Client(options, _) if options.forwards_exit_status);
    run_role(role, hangup, move |stop| {
        verbose::start(&command);
        let result = match command {
            Command::Serve(options) => serve(*options, &stop),
            Command::Broker(options) => broker(&options, &stop),
            Command::StopBroker(place) => stop_broker(&place, &stop),
            Command::Worker(options) => worker(&options, &stop),
            Command::Client(options, settings) => client(*options, &settings, &stop),
            Command::Listen(options) => listen(&options, &stop),
            Command::Broadcast(options) => broadcast(options, &stop).map_err(explain_broadcast_failure),
            Command::Inspect(task, options) => inspect(&task, options, &stop),
            Command::Manage(operation, options) => manage(&operation, options, &stop),
            Command::Hops(options) => hops(options, &stop),
            Command::Keygen(options) => keygen(&options),
            Command::Check(options) => check(&options),
            Command::Completions(script) => term::print(&mut Output::Stdout, script).map(|()| Exit::Success),
        };
        let exit = result.unwrap_or_else(|failure| report(role, &failure));
        verbose::finish(exit, &stop);
        if forwards_exit_status {
            client::exit_status::of_client(exit)
        } else {
            exit
        }
    })
}

fn serve(options: ServeOptions, stop: &Arc<Stop>) -> Result<Exit, Failure> {
    net::return_free_memory();
    term::log::mark_own_lines(options.worker.reloadable.handler.server_settings().has_plain_output);
    log_quietly();
    info!("{}", options.worker.fixed.place.describe_layout());
    let reread = || match parse_again()? {
        Command::Serve(options) => Ok(*options),
        _ => Err("the command line does not start zhit serve".to_owned()),
    };
    let context = Context::new()?.with_key(key_of(&options.worker.fixed.place));
    crate::serve::run(options, open, reread, &context, stop)?;
    Ok(exit_of(stop))
}

fn broker(options: &BrokerOptions, stop: &Stop) -> Result<Exit, Failure> {
    net::return_free_memory();
    let _watched = feed_watchdog()?;
    let dir = open(&options.place)?;
    match options.origin {
        Origin::Dedicated(_) => log(),
        // The broker outlives the worker that started it, and that worker's terminal.
        Origin::Elected => log_to(Mutex::new(HostLog::open(&dir)?), false),
    }
    info!("{}", options.place.describe_layout());
    let reread = || match parse_again()? {
        Command::Broker(options) => Ok(options),
        _ => Err("the command line does not start a broker".to_owned()),
    };
    let context = Context::new()?.with_key(key_of(&options.place));
    broker::serve(options, reread, &dir, &context, stop)?;
    Ok(exit_of(stop))
}

fn stop_broker(place: &PlaceInCluster, stop: &Stop) -> Result<Exit, Failure> {
    // Like `zhit broker`, this never falls back to the machine's system services.
    let home = runtime::RuntimePath::from_env(&place.cluster, &place.dir)?;
    if let Some(dir) = RuntimeDir::open_existing(&home)? {
        debug!("stopping any broker in {}", dir.path().display());
        takeover::stop_broker(&dir, stop)?;
        if runtime::has_workers(&home).unwrap_or(false) {
            term::note(&"broker: this host still has workers, which will start another broker; stop them first");
        }
    }
    Ok(match stop.stage() {
        0 => Exit::Success,
        _ => Exit::of_signal(stop.signal()),
    })
}

fn worker(options: &WorkerOptions, stop: &Stop) -> Result<Exit, Failure> {
    let _watched = feed_watchdog()?;
    net::return_free_memory();
    term::log::mark_own_lines(options.reloadable.handler.server_settings().has_plain_output);
    log();
    info!("{}", options.fixed.place.describe_layout());
    let reread = || match parse_again()? {
        Command::Worker(options) => Ok(*options),
        _ => Err("the command line does not start a worker".to_owned()),
    };
    let context = Context::new()?.with_key(key_of(&options.fixed.place));
    worker::serve(options, None, open, reread, &context, stop)?;
    Ok(exit_of(stop))
}

fn client(mut options: ClientOptions, settings: &Settings, stop: &Arc<Stop>) -> Result<Exit, Failure> {
    if let Some(handler) = options.local.take() {
        return local::run(options, handler, settings, stop);
    }
    let context = Context::small()?.with_key(key_of(&options.place));
    let home = runtime_path(&options.place)?;
    if let Some(socket) = &options.socket
        && let Err(error) = crate::serve::find_private_pool(socket, &mut options.hit, &home, stop)
    {
        let has_no_slot = error
            .downcast_ref()
            .is_some_and(|error: &ExitError| error.exit == Exit::NoSlot);
        if has_no_slot && options.input.has_used_stdin() {
            term::error(&format_args!("client: {error}"));
            return Ok(client::explain_used_stdin());
        }
        return Err(error);
    }
    client::run(options, &context, &home, stop)
}

fn listen(options: &ListenOptions, stop: &Stop) -> Result<Exit, Failure> {
    let _watched = feed_watchdog()?;
    log();
    debug!("{}", options.place.describe_layout());
    let dir = open(&options.place)?;
    let context = Context::new()?.with_key(key_of(&options.place));
    let reread = || match parse_again()? {
        Command::Listen(options) => Ok(*options),
        _ => Err("the command line does not start a listener".to_owned()),
    };
    let command = crate::listener::listen(options, Box::new(reread), &dir, &context, stop)?;
    Ok(command.unwrap_or_else(|| exit_of(stop)))
}

fn broadcast(mut options: BroadcastOptions, stop: &Stop) -> Result<Exit, Failure> {
    let context = Context::small()?.with_key(key_of(&options.place));
    let home = runtime_path(&options.place)?;
    if let Some(socket) = &options.socket {
        // A broadcast asks the workers that exist now, and waits for no others.
        let pool = match wait_for_private_pool(socket, Duration::ZERO, Exit::Incomplete, &home, stop) {
            Ok((pool, _)) => pool,
            Err(_) if options.allow_none => pool_socket(socket).pool,
            Err(failure) => return Err(failure),
        };
        options.config.targets.pool = Some(pool);
    }
    broadcast::run(options, &context, &home, stop)
}

fn explain_broadcast_failure(failure: Failure) -> Failure {
    if std::env::var_os("ZHIT_SANDBOX").is_some() {
        let exit = failure
            .downcast_ref::<ExitError>()
            .map_or(Exit::Usage, |ended| ended.exit);
        return ExitError::with(
            exit,
            format!("cannot broadcast from a sandbox, which reaches no broker: {failure}"),
        );
    }
    let of_runtime = match failure.downcast_ref() {
        Some(net::NetError::Runtime(error)) => Some(error),
        _ => failure.downcast_ref(),
    };
    let reworded = of_runtime.and_then(RuntimeError::for_broadcast);
    reworded.map_or(failure, Failure::from)
}

fn inspect(task: &Task, mut options: PingOptions, stop: &Stop) -> Result<Exit, Failure> {
    let is_service = matches!(task, Task::Serve(_));
    let _watched = is_service.then(feed_watchdog).transpose()?;
    if is_service {
        log();
    }
    let context = Context::small()?.with_key(key_of(&options.place));
    let home = runtime_path(&options.place)?;
    // `--hits` reports an unknown pool as an incomplete list.
    let missing = if *task == Task::Hits {
        Exit::Incomplete
    } else {
        Exit::NoSlot
    };
    resolve_socket(&mut options, missing, &home, stop)?;
    let result = inspect::run(task, &options, &context, &home, stop);
    if let Some(hint) = &options.host_hint
        && !runtime::expects_broker(&home).unwrap_or(true)
    {
        term::note(hint);
    }
    result
}

fn manage(operation: &Operation, mut options: PingOptions, stop: &Stop) -> Result<Exit, Failure> {
    let context = Context::small()?.with_key(key_of(&options.place));
    let home = runtime_path(&options.place)?;
    resolve_socket(&mut options, Exit::NoSlot, &home, stop)?;
    manage::run(operation, &options, &context, &home, stop)
}

/// If `--pool` names a socket, replaces it with its private pool. The search counts towards `--wait-ready`.
fn resolve_socket(
    options: &mut PingOptions,
    missing: Exit,
    home: &runtime::RuntimePath,
    stop: &Stop,
) -> Result<(), Failure> {
    if let Some(socket) = &options.socket {
        let longest = options.wait_ready.unwrap_or(options.wait);
        let (pool, waited) = wait_for_private_pool(socket, longest, missing, home, stop)?;
        options.pool = Some(pool);
        options.wait_ready = options.wait_ready.map(|patience| patience.saturating_sub(waited));
    }
    Ok(())
}

fn hops(mut options: HopsOptions, stop: &Stop) -> Result<Exit, Failure> {
    let dealer = Dealer::new(&Context::small()?)?;
    let home = runtime_path(&options.place)?;
    if let Some(socket) = &options.socket {
        (options.pool, _) = wait_for_private_pool(socket, options.wait, Exit::NoSlot, &home, stop)?;
    }
    inspect::hops(&options, dealer, &home, stop)
}

fn keygen(options: &KeygenOptions) -> Result<Exit, Failure> {
    let pair = match options {
        KeygenOptions::Make(path) => {
            let pair =
                KeyPair::generate().map_err(|error| format!("cannot get random bytes from the kernel: {error}"))?;
            keys::create(path, &pair)?;
            term::note(&format_args!(
                "wrote the secret key to {}; this is the public key for the layout:",
                path.display()
            ));
            pair
        }
        KeygenOptions::Show(Some(path)) => keys::read(path)?,
        KeygenOptions::Show(None) => {
            keys::find(true)?
                .ok_or("there is no key: create one with zhit keygen")?
                .1
        }
    };
    print(&pair.public().to_string())
}

fn check(options: &CheckOptions) -> Result<Exit, Failure> {
    let dir = runtime_path(&options.place).and_then(|place| RuntimeDir::open_existing(&place));
    let running = dir.and_then(|dir| dir.map(|dir| BrokerState::read(&dir)).transpose());
    let is_outdated =
        matches!(running, Ok(Some(Some(broker))) if broker.serves && broker.layout != options.now.digest());
    print(&super::check::report(options, is_outdated))?;
    for refusal in &options.refusals {
        term::note(&format_args!("check: {refusal}"));
    }
    if !options.fails() {
        return Ok(Exit::Success);
    }
    term::error(
        &"check: some processes would refuse to start; fix the problems above, or pass --no-strict if those processes \
          don't run here or their flags override the layout",
    );
    Ok(Exit::Incomplete)
}

fn print(text: &str) -> Result<Exit, Failure> {
    term::print(&mut Output::Stdout, format!("{}\n", without_secrets(text)))?;
    Ok(Exit::Success)
}

/// Feeds systemd's watchdog, if there is one, while the loop on this thread makes progress.
fn feed_watchdog() -> Result<WatchedLoop, Failure> {
    watchdog::start()?;
    Ok(WatchedLoop::of_this_thread())
}

/// The exit code of a broker or worker that was asked to exit. A second signal means that running Hits were killed.
fn exit_of(stop: &Stop) -> Exit {
    if stop.stage() == 2 {
        Exit::of_signal(stop.signal())
    } else {
        Exit::Success
    }
}

/// The key for connections to other hosts.
fn key_of(place: &PlaceInCluster) -> Option<KeyPair> {
    place.key.as_ref().map(|(_, pair)| pair.clone())
}

/// Opens the host's runtime directory, or creates it, for a process that is about to take a role.
fn open(place: &PlaceInCluster) -> Result<RuntimeDir, RuntimeError> {
    let path = runtime::RuntimePath::from_env(&place.cluster, &place.dir)?;
    let dir = runtime::with_space(&path, || RuntimeDir::open(&path))?;
    runtime::Identity::remove_ended(&path);
    Ok(dir)
}

/// The path of the host's runtime directory, for a command that only sends requests.
fn runtime_path(place: &PlaceInCluster) -> Result<runtime::RuntimePath, RuntimeError> {
    runtime::RuntimePath::for_client(&place.cluster, &place.dir)
}

/// Prints the error of a command, and returns its exit code.
fn report(role: &str, failure: &Failure) -> Exit {
    let why = failure.to_string();
    if !why.is_empty() {
        // The error may refer to the output of a server.
        term::log::flush(term::log::FLUSH_MAX);
        term::error(&format_args!("{role}: {why}"));
    }
    let exit = failure
        .downcast_ref::<ExitError>()
        .map_or(Exit::Usage, |ended| ended.exit);
    if exit == Exit::Usage
        && let Some(remark) = kernel::too_old()
    {
        term::note(&remark);
    }
    exit
}
