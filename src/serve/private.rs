//! The pool of a `zhit serve` without `--pool`. It belongs to one socket, and other hosts cannot reach it.

use std::collections::BTreeSet;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use xxhash_rust::xxh3::xxh3_64;
use zhit_core::state::WorkerState;

use super::ServeOptions;
use crate::layout::ServerAddress;
use crate::listener::Scope;
use crate::net::OtherBrokers;
use crate::os::Life;
use crate::runtime::state::WorkerFile;
use crate::runtime::{RuntimeDir, Workers, life_of_worker};

/// The maximum number of characters taken from the socket's name. Pool names are limited to 64 bytes, and the rest is
/// needed for the hash and a number.
const SOCKET_CHARS_MAX: usize = 48;

/// The hash has six hexadecimal digits.
const HASH_MASK: u64 = 0xff_ffff;

/// The name of the pool for this socket, such as `app.sock-3f9a1c`. It is the same after a restart.
pub fn private_pool(address: &ServerAddress) -> String {
    let (name, hash) = match address {
        ServerAddress::Path(path) => {
            let path = std::path::absolute(path).unwrap_or_else(|_| path.clone());
            let dir = path.parent().unwrap_or(Path::new("/"));
            let name = path.file_name().unwrap_or_default();
            let place = dir.canonicalize().unwrap_or_else(|_| dir.to_owned()).join(name);
            (
                name.to_string_lossy().into_owned(),
                xxh3_64(place.as_os_str().as_bytes()),
            )
        }
        ServerAddress::Tcp(address) => (address.to_string(), xxh3_64(address.to_string().as_bytes())),
    };
    let plain = |c: char| {
        if c.is_ascii_alphanumeric() || matches!(c, '.' | '-') {
            c
        } else {
            '_'
        }
    };
    let name: String = name
        .trim_start_matches(['.', '-'])
        .chars()
        .take(SOCKET_CHARS_MAX)
        .map(plain)
        .collect();
    let name = if name.is_empty() { "socket" } else { &name };
    format!("{name}-{:06x}", hash & HASH_MASK)
}

/// Returns `pool`, with a number appended if a worker on this host already uses that name. That worker may be an
/// earlier `zhit serve` that is finishing its Hits, one whose socket was deleted, or one with the same path in another
/// container.
pub(super) fn unused_name(pool: &str, dir: &RuntimeDir) -> String {
    let used: BTreeSet<String> = living_workers(dir).map(|(_, state)| state.pool).collect();
    let mut name = pool.to_owned();
    let mut number = 1;
    while used.contains(&name) {
        number += 1;
        name = format!("{pool}-{number}");
    }
    name
}

pub(super) fn living_workers(dir: &RuntimeDir) -> impl Iterator<Item = (WorkerFile, WorkerState)> {
    let workers = Workers::with_file(dir).unwrap_or_default().into_iter();
    let living = workers.filter(|worker| life_of_worker(dir, *worker) != Life::Ended);
    living.filter_map(|worker| {
        let file = WorkerFile::open(dir, worker).ok()??;
        let state = file.state(worker)?;
        Some((file, state))
    })
}

/// Assigns this pool to the worker and the listener, and isolates both from other hosts.
pub(super) fn confine(options: &mut ServeOptions, pool: &str) {
    let ServeOptions { worker, listen, .. } = options;
    pool.clone_into(&mut worker.fixed.pool);
    worker.fixed.direct = None;
    worker.guests = BTreeSet::new();
    pool.clone_into(&mut listen.hit.pool);
    listen.pool = Some(pool.to_owned());
    listen.scope = Scope::Private;
    listen.others = OtherBrokers::default();
    listen.hit.hosts.others.clear();
    listen.hit.hosts.may_join = false;
}

#[cfg(test)]
mod tests {
    use zhit_core::protocol::ids::is_name;

    use super::*;

    fn pool(path: impl AsRef<Path>) -> String {
        private_pool(&ServerAddress::Path(path.as_ref().to_owned()))
    }

    #[test]
    fn the_name_depends_on_where_the_socket_is_and_not_on_how_it_is_written() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("a")).unwrap();
        let here = pool(dir.path().join("app.sock"));
        assert!(here.starts_with("app.sock-"), "{here}");
        assert_eq!(pool(dir.path().join("a/../app.sock")), here);
        assert_ne!(pool("/one/app.sock"), pool("/other/app.sock"));
    }

    #[test]
    fn each_socket_gives_a_valid_name() {
        for name in ["/.hidden", "/-", "/größe 1", "/", &"x".repeat(100)] {
            assert!(is_name(&format!("{}-1000", pool(name))), "{}", pool(name));
        }
    }
}
