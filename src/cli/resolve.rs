//! Combines a worker's flags with the keys of its pool, for `zhit worker` and `zhit serve`. A flag overrides the key,
//! which overrides the default.

use std::path::{Path, PathBuf};

use zhit_core::protocol::{Timing, limits};

use crate::layout::{
    FixedSettings, Handler, Key, Layout, PlaceInCluster, Pool, PoolSize, ServerSettings, Settings, Source, Spelling,
    reuse_doubts, unsafe_reuse,
};
use crate::os::{descriptors_max, locate, memory};
use crate::worker::{FixedOptions, ReloadableOptions, WorkerOptions, slots_max};

/// The pool's keys that apply to a worker. `names_handler` is set if the command line replaces the pool's handler.
pub(super) fn inherited_keys(
    pool: Option<&Pool>,
    handler: &Handler,
    names_handler: bool,
    place: &PlaceInCluster,
) -> Settings {
    let Some(pool) = pool else {
        return Settings::default();
    };
    let mut keys = pool.settings.clone();
    if names_handler {
        keys.clear(|setting| setting.belongs_to_handler);
    }
    // A builtin may stand in for the pool's handler in a test.
    if matches!(handler, Handler::Builtin(_)) {
        keys.server.kill_memory = None;
    }
    // A different server than the one in the layout may not support broadcasts, and would treat them as ordinary
    // requests.
    if !pool.handler.is_same_server(handler) {
        keys.worker.broadcast_to_server = false;
    }
    for path in keys.records.paths_mut() {
        *path = place.layout_directory().join(&path);
    }
    keys
}

/// Applies the flags to the [inherited keys](inherited_keys), and checks the result for this handler.
pub(super) fn settings(flags: &Settings, keys: Settings, handler: &mut Handler) -> Result<Settings, String> {
    flags.worker.check_broadcasts(handler, Source::Flags)?;
    if !handler.is_started_server()
        && let Some(setting) = flags.given().find(|setting| setting.key == Key::Server)
    {
        let instead = match flags.server.processes {
            Some(count) if setting.name == "processes" => format!("; for a program, use --slots {count}"),
            _ => String::new(),
        };
        return Err(format!(
            "--{} works only with --server -- CMD{instead}",
            setting.flag.long
        ));
    }
    let settings = merge(flags, keys);
    // The pool's key is harmless if the command line names another kind of handler.
    if flags.worker.adds_newline {
        settings.worker.check_newline(handler)?;
    }
    handler.set_server_settings(with_capped_minimum(&settings))?;
    handler.set_lifecycle(&settings)?;
    if let Some(cause) = unsafe_reuse(handler, &settings.program) {
        return Err(cause);
    }
    if settings.server.kill_memory.is_some() && !memory::can_measure() {
        let text = "cannot limit the memory: /proc does not show processes' memory and children here, as in gVisor; \
                    remove --kill-memory (kill_memory in the layout)";
        return Err(text.to_owned());
    }
    if settings.worker.has_no_deadlines && !matches!(handler, Handler::Server(_)) {
        return Err("--no-deadlines needs --server or --connect".to_owned());
    }
    Ok(settings)
}

/// With `auto`, a `min_processes` that suits a large host must not keep a worker from starting on a small one.
fn with_capped_minimum(settings: &Settings) -> ServerSettings {
    let mut server = settings.server;
    if [server.processes, settings.worker.slots].contains(&Some(PoolSize::Auto)) {
        let processes = server.processes.map_or(1, PoolSize::here);
        server.min_processes = server.min_processes.map(|minimum| minimum.min(processes));
    }
    server
}

/// Merges flags and layout keys. If two settings are mutually exclusive, a flag for either one overrides both keys.
fn merge(flags: &Settings, mut keys: Settings) -> Settings {
    if flags.records.record.is_some() || flags.records.record_failed.is_some() {
        keys.records.record = None;
        keys.records.record_failed = None;
    }
    if flags.worker.on_broadcast.is_some() || flags.worker.broadcast_to_server {
        keys.worker.on_broadcast = None;
        keys.worker.broadcast_to_server = false;
    }
    keys.apply(flags);
    keys
}

/// The options of a worker in the pool `name`, with these [`settings`].
pub(super) fn worker_options(
    mut settings: Settings,
    place: PlaceInCluster,
    name: String,
    handler: Handler,
    timing: Timing,
    layout: &Layout,
) -> Result<WorkerOptions, String> {
    let slots = handler.server_settings().slots(settings.worker.slots)?;
    handler.server_settings().check_separation(slots)?;
    let slots = slots.here();
    let used_slots = slots.min(slots_max(&handler, descriptors_max()));
    settings.records.check(Source::Flags)?;
    let pool = layout.pools.get(&name);
    let mut guests = layout.principals();
    guests.retain(|_, guest| guest.may_use(&name));
    check_sandbox(&settings, &handler)?;
    settings.records.crashes = settings.records.crashes.or_else(crashes_of_service);
    let doubts = reuse_doubts(&handler, pool.is_some_and(|pool| pool.has_overruled_reuse));
    let direct = if let Some(host) = layout.hosts.get(&place.host)
        && let Some(remote) = host.remote_here(&place.host)
        && let Some(ports) = &host.direct_ports
    {
        Some((remote, ports.clone()))
    } else {
        None
    };
    let client_wait = if let Some(pool) = pool
        && let Some(listen) = &pool.listen
        && listen.wait.is_some()
    {
        listen.wait
    } else {
        layout.client.wait
    };
    Ok(WorkerOptions {
        guests: guests.into_keys().collect(),
        fixed: FixedOptions {
            direct,
            place,
            timing,
            pool: name,
            is_pool_implied: false,
            settings: FixedSettings::of(&settings),
            slots: used_slots,
            client_wait,
            elects: true,
            spelling: Spelling::Flags,
            has_pickle_keys: false,
            replay_command: None,
        },
        reloadable: ReloadableOptions {
            handler,
            lacks_handler: false,
            grace: settings.worker.grace.unwrap_or(limits::GRACE),
            timeout_max: pool.and_then(|pool| pool.timeout),
            timeout_default: None,
            kill_memory: settings.server.kill_memory,
            adds_newline: settings.worker.adds_newline,
            fails_on_stderr: settings.program.fails_on_stderr == Some(true),
            doubts: doubts.into_iter().map(|(_, warning)| warning).collect(),
        },
    })
}

/// Checks that the sandbox, if there is one, works with this handler on this host.
pub(super) fn check_sandbox(settings: &Settings, handler: &Handler) -> Result<(), String> {
    settings.check_needs_no_sandbox(Source::Flags)?;
    let Some(allowed) = settings.sandbox() else {
        return Ok(());
    };
    handler.check_sandbox()?;
    allowed.check_here()?;
    Ok(())
}

/// Makes a path absolute, so that messages make sense to a reader in another directory.
pub(super) fn absolute(path: &Path) -> Result<PathBuf, String> {
    std::path::absolute(locate(path)).map_err(|error| format!("cannot use the path {}: {error}", path.display()))
}

/// The crash directory under systemd's `StateDirectory=`, which survives a reboot.
fn crashes_of_service() -> Option<PathBuf> {
    let state = std::env::split_paths(&std::env::var_os("STATE_DIRECTORY")?).next()?;
    let is_writable = rustix::fs::access(&state, rustix::fs::Access::WRITE_OK).is_ok();
    is_writable.then(|| state.join("crashes"))
}
