//! Foresees which of this host's processes would refuse to start with a layout, for `zhit check`.

use std::path::{Path, PathBuf};

use super::find::find_key;
use crate::layout::{self, InvalidValue, Layout, Listen, PlaceInCluster};
use crate::listener::check_tls_files;
use crate::runtime::RuntimePath;
use crate::sandbox::{OwnFiles, check_exposure};
use crate::sockets::is_group;

/// Describes each refusal that depends on this machine. `key` is the value of `--key`, and `file` is where the layout
/// is or will be installed.
pub(super) fn on_this_host(layout: &Layout, place: &PlaceInCluster, key: Option<&Path>, file: &Path) -> Vec<String> {
    let given = place.is_given.then(|| place.host.clone());
    let identity = layout::identify(&layout.cluster, given, layout, false);
    let host = &identity.host;
    // Operators also check layouts on their own machines, which run none of these processes.
    if !layout.hosts.contains_key(host) && !layout.entries().is_empty() {
        return Vec::new();
    }
    let mut refusals = Vec::new();
    let key = find_key(key, true, host, layout).unwrap_or_else(|why| {
        refusals.push(why);
        None
    });
    // Root usually checks for the services, whose units name another directory than its own.
    let runtime = RuntimePath::for_client(&layout.cluster, &identity.dir);
    for (name, pool) in &layout.pools {
        let directory = file.parent().unwrap_or(Path::new(""));
        if let Some(Err(why)) = pool
            .listen
            .clone()
            .map(|listen| check_listener(&listen.below(directory)))
        {
            refusals.push(format!("the listener of pool {name} cannot start on {host}: {why}"));
        }
        let server = pool.handler.server_settings();
        if let Err(why) = server
            .slots(pool.settings.worker.slots)
            .and_then(|slots| server.check_separation(slots))
        {
            refusals.push(format!("the workers of pool {name} cannot start on {host}: {why}"));
        }
        if let Some(allowed) = pool.settings.sandbox() {
            let checked = runtime.as_ref().map_err(ToString::to_string).and_then(|runtime| {
                let own = OwnFiles {
                    key: key.as_ref().map(|(file, _)| file.as_path()),
                    runtime: runtime.path(),
                    layout: file.is_file().then_some(file),
                };
                check_exposure(allowed, own)
            });
            if let Err(why) = checked {
                refusals.push(format!("the workers of pool {name} cannot start on {host}: {why}"));
            }
        }
    }
    refusals
}

/// Finds the paths of sandboxes that this host lacks. They are only worth a note, because the pool may run elsewhere.
/// A relative path depends on the worker's directory.
pub(super) fn missing_paths(layout: &Layout, host: &str) -> Vec<InvalidValue> {
    let mut found = Vec::new();
    for (name, pool) in &layout.pools {
        let Some(allowed) = pool.settings.sandbox() else {
            continue;
        };
        for (key, paths) in [("allow_read", &allowed.read), ("allow_write", &allowed.write)] {
            let is_missing = |path: &&PathBuf| path.is_absolute() && matches!(path.try_exists(), Ok(false));
            found.extend(paths.iter().filter(is_missing).map(|path| {
                let path = path.display();
                let note = format!(
                    "pools.{name}.{key}: cannot start a worker on {host}: {path} does not exist; create it, or correct the path. \
                     Other hosts may have it"
                );
                (["pools", name, key].map(str::to_owned).to_vec(), note)
            }));
        }
    }
    found
}

fn check_listener(listen: &Listen) -> Result<(), String> {
    if let Some(group) = listen.group.as_ref().filter(|group| !is_group(group)) {
        return Err(format!("there is no group {group}; create it, or correct its name"));
    }
    listen.tls().map_or(Ok(()), |files| check_tls_files(&files))
}
