//! `zhit client --local`: runs a broker, a worker and the client as threads of one process, in a temporary runtime
//! directory.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use zhit_core::Exit;
use zhit_core::protocol::limits::GRACE;

use crate::broker::{self, BrokerOptions, Origin, Takeover};
use crate::client::{self, ClientOptions};
use crate::layout::{FixedSettings, Handler, Layout, Settings, Spelling};
use crate::net::Context;
use crate::os::signals::Stop;
use crate::os::{RoleThread, clock};
use crate::runtime;
use crate::runtime::RuntimeDir;
use crate::term::exit::Failure;
use crate::worker::handler::cannot_start_handler;
use crate::worker::{self, FixedOptions, Foreground, ProgramDir, ReloadableOptions, WorkerOptions};

/// Time for the handler to exit if the client is interrupted.
const EXIT_WITHIN: Duration = Duration::from_secs(1);

/// Runs the client's Hit with this handler.
///
/// # Errors
/// If the client, the broker or the worker cannot start.
pub(super) fn run(
    options: ClientOptions,
    handler: Handler,
    settings: &Settings,
    stop: &Arc<Stop>,
) -> Result<Exit, Failure> {
    let parent = std::env::temp_dir();
    let base = runtime::TemporaryBase::make(&parent).map_err(|error| {
        format!(
            "cannot create a directory for --local in {}: {error}; set TMPDIR to a writable directory",
            parent.display()
        )
    })?;
    run_in(base.path(), options, handler, settings, stop)
}

fn run_in(
    base: &Path,
    mut options: ClientOptions,
    handler: Handler,
    settings: &Settings,
    stop: &Arc<Stop>,
) -> Result<Exit, Failure> {
    let place = runtime::RuntimePath::new(Some(base), &options.place.cluster, &options.place.host)?;
    let context = Context::new()?;
    // Marking the host as given stops the threads from looking for another host name, and stops errors from asking for
    // a key.
    options.place.is_given = true;
    options.place.lacks_key = false;
    let broker_options = BrokerOptions {
        origin: Origin::Dedicated(Takeover::Refuse),
        place: options.place.clone(),
        timing: options.timing,
        grace: Duration::ZERO,
        // The broker must not connect to other hosts.
        layout: Layout::default(),
    };
    let worker_options = WorkerOptions {
        fixed: FixedOptions {
            place: options.place.clone(),
            timing: options.timing,
            pool: options.hit.pool.clone(),
            is_pool_implied: false,
            settings: FixedSettings::of(settings),
            slots: 1,
            client_wait: None,
            elects: false,
            direct: None,
            spelling: Spelling::Flags,
            has_pickle_keys: false,
            replay_command: None,
        },
        reloadable: ReloadableOptions {
            handler,
            lacks_handler: false,
            doubts: Vec::new(),
            grace: GRACE,
            timeout_max: None,
            timeout_default: None,
            kill_memory: options.kill_memory,
            adds_newline: settings.worker.adds_newline,
            fails_on_stderr: settings.program.fails_on_stderr == Some(true),
        },
        guests: BTreeSet::new(),
    };
    let foreground = foreground_for(&worker_options)?;
    // The directory must exist before the client looks for the broker's socket in it.
    let dir = RuntimeDir::open(&place)?;
    let broker_context = context.clone();
    // A connection made before the broker listens would have to wait before it retries.
    let broker = RoleThread::start_and_wait("broker", stop, move |stop| {
        let reread = || Err("client --local has no layout".to_owned());
        broker::serve(&broker_options, reread, &dir, &broker_context, stop)
    })?;
    let worker_context = context.clone();
    let worker_place = place.clone();
    let of_worker = foreground.clone();
    let worker = RoleThread::start("worker", stop, move |stop| {
        let open = |_: &_| RuntimeDir::open(&worker_place);
        let reread = || Ok(worker_options.clone());
        worker::serve(&worker_options, of_worker.as_ref(), open, reread, &worker_context, stop)
    })?;
    let early_end = foreground
        .as_deref()
        .and_then(|one| wait_for_server(one, options.hit.wait, stop));
    let client_result = early_end.unwrap_or_else(|| client::run(options, &context, &place, stop));
    // If the broker or the worker failed, its error is the cause of the client's error.
    let worker_result = match foreground {
        Some(foreground) => {
            // A server may need its grace period to clean up.
            foreground.begin_shutdown();
            worker.end()
        }
        None => worker.end_within(EXIT_WITHIN),
    };
    broker.end()?;
    worker_result?;
    client_result
}

/// As in `zhit serve`, a server gets one attempt to start. An ordinary worker would retry while the client waits.
fn foreground_for(options: &WorkerOptions) -> Result<Option<Arc<Foreground>>, String> {
    let handler = &options.reloadable.handler;
    if !handler.is_started_server() {
        return Ok(None);
    }
    if let Some(cause) = cannot_start_handler(&options.fixed, handler, &ProgramDir::inherited()) {
        return Err(cause);
    }
    Ok(Some(Arc::new(Foreground::new(None, true, None, None))))
}

/// Returns `None` once the server works, and otherwise the command's result. A client that began earlier would report a
/// failed start as a lost Hit, and a slow one as a pool without workers.
fn wait_for_server(foreground: &Foreground, wait: Option<Duration>, stop: &Stop) -> Option<Result<Exit, Failure>> {
    let until = clock::now() + wait.unwrap_or(Duration::MAX);
    while !foreground.is_ready() {
        // A worker that fails raises the stop, too.
        if stop.stage() > 0 {
            return Some(Ok(Exit::of_signal(stop.signal())));
        }
        if clock::now() >= until {
            return Some(Err(
                "cannot reach the server: it has not started within --wait; allow it more time"
                    .to_owned()
                    .into(),
            ));
        }
        clock::pause();
    }
    None
}
