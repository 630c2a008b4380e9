//! Finds the private pool that serves a socket, for `--pool ./app.sock`.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use nix::sys::socket::{getsockopt, sockopt::PeerCredentials};
use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType, connect, socket_with};
use zhit_core::Exit;
use zhit_core::protocol::limits::WAIT;
use zhit_core::session::Config;

use super::private::{living_workers, private_pool};
use crate::client::PoolSocket;
use crate::layout::ServerAddress;
use crate::os::signals::Stop;
use crate::os::{clock, user_name, user_of};
use crate::runtime::{RuntimeDir, RuntimePath};
use crate::term::exit::{ExitError, Failure};

/// Who listens on a socket.
enum Listener {
    Nobody,
    Process(u32),
    /// The socket belongs to a service manager, another program or another container.
    Unknown,
    /// This process cannot connect to it.
    Inaccessible(Errno),
}

/// The socket at this path, with the name that a `zhit serve` gives to its private pool there.
pub fn pool_socket(path: &Path) -> PoolSocket {
    let target = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    PoolSocket {
        path: path.to_owned(),
        pool: private_pool(&ServerAddress::Path(target)),
    }
}

/// Directs the Hit to the private pool that serves the socket now. The search counts towards the Hit's wait.
pub fn find_private_pool(
    socket: &PoolSocket,
    hit: &mut Config,
    home: &RuntimePath,
    stop: &Stop,
) -> Result<(), Failure> {
    let (pool, waited) = wait_for_private_pool(&socket.path, hit.wait.unwrap_or(WAIT), Exit::NoSlot, home, stop)?;
    hit.pool = pool;
    hit.wait = hit.wait.map(|wait| wait.saturating_sub(waited));
    hit.hosts.others.clear();
    hit.hosts.may_join = false;
    Ok(())
}

/// Returns the private pool that serves the socket, and how long the search waited for it.
///
/// # Errors
/// Ends the command with the exit code `missing` if no such pool appears within `longest`.
pub fn wait_for_private_pool(
    path: &Path,
    longest: Duration,
    missing: Exit,
    home: &RuntimePath,
    stop: &Stop,
) -> Result<(String, Duration), Failure> {
    let started_at = clock::now();
    let mut waited = Duration::ZERO;
    while stop.stage() == 0 {
        // The name depends on where the path leads, and its directory or link may not exist yet.
        let socket = pool_socket(path);
        if let Some(pool) = RuntimeDir::open_existing(home)?.and_then(|dir| serving_pool(&socket, &dir)) {
            return Ok((pool, waited));
        }
        if waited >= longest {
            let why = format!("cannot use --pool {}: {}", path.display(), explain_missing(path, home));
            return Err(ExitError::with(missing, why));
        }
        clock::pause();
        waited = Duration::from_millis(clock::now().since(started_at).as_millis() as u64);
    }
    Err(ExitError::with(Exit::of_signal(stop.signal()), ""))
}

/// Why no private pool was found at this socket, and what to do instead.
fn explain_missing(path: &Path, home: &RuntimePath) -> String {
    const NO_POOL: &str = "no private pool serves this socket";
    const NAME_ONE: &str = "name a pool that zhit ping shows";
    let listener = listener_of(path);
    let owner = match listener {
        Listener::Nobody => return format!("{NO_POOL}; start zhit serve --listen {}, or {NAME_ONE}", path.display()),
        Listener::Process(pid) => {
            if let Some(pool) = named_pool(pid, home) {
                return format!("{NO_POOL}; it belongs to pool {pool}, so use --pool {pool}");
            }
            if is_zhit_listen(pid) {
                return format!(
                    "{NO_POOL}; it belongs to zhit listen (pid {pid}), which has no pool of its own, so {NAME_ONE}"
                );
            }
            user_of(pid)
        }
        Listener::Unknown | Listener::Inaccessible(_) => None,
    };
    let owner = owner.or_else(|| Some(fs::metadata(path).ok()?.uid()));
    match (
        owner.filter(|uid| *uid != rustix::process::geteuid().as_raw()),
        listener,
    ) {
        (Some(uid), _) => {
            let user = Some(user_name(uid)).filter(|name| !name.is_empty());
            format!(
                "the socket belongs to user {}, and --pool finds only your own private pools; run this command as that user, or \
                 connect with a client library",
                user.unwrap_or_else(|| uid.to_string())
            )
        }
        (None, Listener::Inaccessible(errno)) => {
            format!("cannot connect to the socket: {errno}; check its path and mode")
        }
        (None, _) => format!(
            "a program listens there, but it has no private pool in {}; use the same --cluster and $ZHIT_RUNTIME_DIR as its zhit \
             serve, or {NAME_ONE}",
            home.path().display()
        ),
    }
}

/// The pool of the `zhit serve --pool` with this pid.
fn named_pool(pid: u32, home: &RuntimePath) -> Option<String> {
    let dir = RuntimeDir::open_existing(home).ok()??;
    let (_, state) = living_workers(&dir).find(|(file, state)| state.pid == pid && file.is_in_this_container())?;
    Some(state.pool)
}

/// Whether this process, which has created a socket, runs `zhit listen`.
fn is_zhit_listen(pid: u32) -> bool {
    let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let mut words = line.split(|byte| *byte == 0).skip(1);
    let command = words.find(|word| matches!(*word, b"serve" | b"listen"));
    command.is_some_and(|command| command == b"listen")
}

fn serving_pool(socket: &PoolSocket, dir: &RuntimeDir) -> Option<String> {
    let mut workers: Vec<_> = living_workers(dir)
        .filter(|(_, state)| socket.has_pool(&state.pool))
        .collect();
    if workers.is_empty() {
        return None;
    }
    match listener_of(&socket.path) {
        Listener::Nobody => return None,
        Listener::Process(pid) => workers.retain(|(file, state)| state.pid == pid || !file.is_in_this_container()),
        Listener::Unknown | Listener::Inaccessible(_) => {}
    }
    // A later `zhit serve` gets the socket only after the earlier one has given it up.
    let newest = workers
        .into_iter()
        .max_by_key(|(file, state)| (file.is_in_this_container(), state.start_ticks));
    newest.map(|(_, state)| state.pool)
}

fn listener_of(path: &Path) -> Listener {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let connection = socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None).and_then(|socket| {
        connect(&socket, &SocketAddrUnix::new(path)?)?;
        Ok(UnixStream::from(socket))
    });
    let connection = match connection {
        Ok(connection) => connection,
        Err(Errno::NOENT | Errno::CONNREFUSED) => return Listener::Nobody,
        Err(errno) => return Listener::Inaccessible(errno),
    };
    // The kernel reports the socket's creator. Unlike a service manager, zhit binds its sockets through /proc
    // (`sockets/listen.rs`).
    let address = connection.peer_addr();
    let is_from_zhit = address.is_ok_and(|address| address.as_pathname().is_some_and(|path| path.starts_with("/proc")));
    match getsockopt(&connection, PeerCredentials) {
        Ok(peer) if is_from_zhit && peer.pid() > 0 => Listener::Process(peer.pid().cast_unsigned()),
        _ => Listener::Unknown,
    }
}
