//! `zhit serve`: a worker with a server or a program, and its listener, as threads of one process. They use the host's
//! ordinary broker.

mod lookup;
mod options;
mod private;

use std::io;
use std::sync::Arc;

use tracing::info;

pub use self::lookup::{find_private_pool, pool_socket, wait_for_private_pool};
pub use self::options::ServeOptions;
pub use self::private::private_pool;
use crate::layout::{Handler, PlaceInCluster};
use crate::listener;
use crate::net::Context;
use crate::os::notify::notify;
use crate::os::notify::watchdog::{self, WatchedLoop};
use crate::os::signals::{self, Stop};
use crate::os::watched::WatchedFiles;
use crate::os::{RoleThread, locate};
use crate::runtime::{RuntimeDir, RuntimeError};
use crate::term::exit::Failure;
use crate::term::log::FOREGROUND;
use crate::worker::handler::cannot_start_handler;
use crate::worker::{self, Foreground};

/// Runs the worker and the listener until `stop` requests a shutdown. `open` opens the runtime directory. After SIGHUP,
/// `reread` returns the options from the current layout.
///
/// # Errors
/// If the listener, the worker or its server cannot start, the program is missing, or the listener or the worker fails.
pub fn run(
    mut options: ServeOptions,
    open: fn(&PlaceInCluster) -> Result<RuntimeDir, RuntimeError>,
    reread: fn() -> Result<ServeOptions, String>,
    context: &Context,
    stop: &Arc<Stop>,
) -> Result<(), Failure> {
    // The socket of a Python pool leads to its keeper, and any watchdog belongs to the application.
    if !options.is_python_pool {
        watchdog::start()?;
    }
    // A worker would wait for a missing program, but here a user is waiting for "ready".
    if let Some(cause) = cannot_start_handler(
        &options.worker.fixed,
        &options.worker.reloadable.handler,
        &worker::ProgramDir::inherited(),
    ) {
        return Err(cause.into());
    }
    let dir = open(&options.listen.place)?;
    if options.is_python_pool {
        notify(&[b"X_ZHIT_HOME=", dir.path().as_os_str().as_encoded_bytes(), b"\n"].concat());
        crate::sockets::stops::enable();
    }
    let files = watch(&options, &dir)?;
    // Open the socket first, so that no server starts if it is in use. Early callers wait in its backlog.
    let socket = listener::open(&options.listen)?;
    let address = socket
        .port()
        .map_or_else(|| options.listen.address.to_string(), |port| port.to_string());
    let private_pool = options
        .is_private
        .then(|| private::unused_name(&options.worker.fixed.pool, &dir));
    if let Some(pool) = &private_pool {
        private::confine(&mut options, pool);
    }
    let reload = move || {
        let mut options = reread()?;
        if let Some(pool) = &private_pool {
            private::confine(&mut options, pool);
        }
        let what = match options.worker.reloadable.handler {
            Handler::Server(_) => "server",
            _ => "program",
        };
        info!(target: FOREGROUND, "reloading the {what}");
        Ok(options.worker)
    };
    let for_keeper = options
        .is_python_pool
        .then(|| follow_keeper(&options, stop))
        .transpose()?;
    let foreground = Arc::new(Foreground::new(Some(address), options.is_private, files, for_keeper));
    let ServeOptions {
        worker,
        listen,
        is_private,
        ..
    } = options;
    let of_worker = Arc::clone(&foreground);
    let read: Option<listener::ReadOptions> = if !is_private {
        Some(Box::new(move || Ok(reread()?.listen)))
    } else if listen.settings.has_tls() {
        // Guests are all that the layout can change in this listener.
        let at_start = listen.clone();
        Some(Box::new(move || Ok(at_start.with_guests_of(reread()?.listen))))
    } else {
        None
    };
    let of_listener = Arc::clone(&foreground);
    let is_ready = Box::new(move || of_listener.is_ready());
    let (listener_context, worker_context) = (context.clone(), context.clone());
    let listener = RoleThread::start("listener", stop, move |stop| {
        let _watched = WatchedLoop::of_this_thread();
        listener::listen_on(socket, &listen, read, is_ready, &dir, &listener_context, stop)
    })?;
    let worker = RoleThread::start("worker", stop, move |stop| {
        let _watched = WatchedLoop::of_this_thread();
        worker::serve(&worker, Some(&of_worker), open, reload, &worker_context, stop)
    });
    let worker = match worker {
        Ok(worker) => worker,
        Err(error) => return listener.cut().and(Err(error)),
    };
    worker.pass_reloads(&listener);
    if let Some(result) = worker.take_result() {
        // Without a worker, callers would wait for nothing.
        return result.and(listener.cut());
    }
    // Callers that have already connected still need the worker.
    foreground.begin_shutdown();
    worker.wake();
    let result = listener.end();
    worker.end().and(result)
}

/// Makes this command shut down when its stdin is closed, which happens even if the keeper is killed. Returns the
/// description of the pool that the keeper needs.
fn follow_keeper(options: &ServeOptions, stop: &Arc<Stop>) -> io::Result<String> {
    let stop = Arc::clone(stop);
    signals::spawn("keeper", move || {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        // A service manager sends SIGTERM to the keeper and to this process, in any order.
        stop.finish();
    })?;
    let hit = &options.listen.hit;
    let cluster = &options.worker.fixed.place.cluster;
    let [wait, timeout] = [hit.wait, hit.timeout].map(|limit| limit.unwrap_or_default().as_secs_f64());
    Ok(format!("X_ZHIT_SERVES={cluster} {} {wait} {timeout}\n", hit.pool))
}

/// Takes the initial snapshot of the files that `--reload` watches.
fn watch(options: &ServeOptions, dir: &RuntimeDir) -> Result<Option<WatchedFiles>, String> {
    let files = options.worker.fixed.settings.records();
    let outputs = [&files.record, &files.record_failed, &files.access_log, &files.crashes]
        .into_iter()
        .flatten();
    let outputs = outputs
        .map(|path| locate(path))
        .chain([dir.base().to_owned()])
        .collect();
    let paths = options.watched.clone();
    paths.map(|paths| WatchedFiles::new(paths, outputs)).transpose()
}
