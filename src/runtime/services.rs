//! The runtime directory of this machine's services, `/run/zhit`.
//!
//! Only the services' user can open the directories below it. If the directory is open to its group and to nobody else,
//! brokers create a second socket there for the group's members, `/run/zhit/CLUSTER@HOST.sock`, so that their commands
//! find the services without configuration. The broker limits what they may do (`broker/run.rs`).

use std::fs::{self, File, Metadata};
use std::io::{self, IsTerminal as _};
use std::ops::RangeInclusive;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, Once};
use std::time::Duration;

use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;
use nix::unistd::{Gid, Group, Uid, User};
use rustix::fs::{Access, CWD, OFlags};
use rustix::process::geteuid;

use super::dir::{RuntimeDir, RuntimePath};
use super::lock::{expects_broker, range};
use super::{RuntimeError, dir, files};
use crate::os::{check_access, clock};
use crate::sync;
use crate::term::shell;

const BASE: &str = "/run/zhit";

/// The user ids that systemd gives to services with `DynamicUser=yes`.
const DYNAMIC_USERS: RangeInclusive<u32> = 61_184..=65_519;

/// A file in the user's base directory. Workers and brokers hold a lock on it while they start, until their role is
/// visible to other processes.
const STARTING: &str = ".starting";

/// How long a client waits for workers of its user that are starting.
const START_WITHIN: Duration = Duration::from_secs(5);

/// How many times a client in a terminal pauses before it looks for starting workers. A user can paste several commands
/// together, and a worker that was started just before needs a few milliseconds to lock the file.
const PAUSES_IN_TERMINAL: u32 = 4;

/// This process's lock on the `STARTING` file.
static START: Mutex<Option<File>> = Mutex::new(None);

/// The metadata of `base`, if it is the services' directory and exists.
fn found(base: &Path) -> Option<Metadata> {
    if base != Path::new(BASE) {
        return None;
    }
    fs::symlink_metadata(base).ok().filter(Metadata::is_dir)
}

/// Whether the members of its group may enter the directory, and no others.
fn serves_group(found: &Metadata) -> bool {
    found.mode() & 0o017 == 0o010
}

/// Whether this process may use everything in the directory.
fn is_ours(found: &Metadata) -> bool {
    geteuid().is_root() || geteuid().as_raw() == found.uid()
}

fn may_enter(base: &Path) -> bool {
    check_access(CWD, base, Access::EXEC_OK).is_ok()
}

/// Announces that this process is about to become a worker or a broker, so that its user's clients wait for it instead
/// of sending their requests to this machine's services.
pub fn announce_start() {
    if dir::chosen_base().is_some() || found(Path::new(BASE)).is_none() {
        return;
    }
    // The names do not matter. If something fails, opening the runtime directory returns the error.
    let own = RuntimePath::new(None, "default", "localhost").ok();
    let file = own.and_then(|own| open_start(&own, OFlags::CREATE));
    let lock = FcntlArg::F_OFD_SETLK(&range(libc::F_RDLCK, 0, 0));
    *sync::lock(&START) = file.filter(|file| fcntl(file, lock).is_ok());
}

/// Withdraws the announcement, because this process now holds its role.
pub(super) fn has_started() {
    sync::lock(&START).take();
}

fn open_start(own: &RuntimePath, flags: OFlags) -> Option<File> {
    let creates = flags.contains(OFlags::CREATE);
    let base = dir::open_level(CWD, own.base().as_os_str(), own.base(), creates).ok()??;
    files::open(base, STARTING, OFlags::RDWR | flags).ok()?
}

/// Waits until no worker or broker of this user is starting. Returns `false` if that takes too long.
fn wait_for_starts(own: &RuntimePath) -> bool {
    static FIRST: Once = Once::new();
    if io::stderr().is_terminal() {
        FIRST.call_once(|| (0..PAUSES_IN_TERMINAL).for_each(|_| clock::pause()));
    }
    let Some(file) = open_start(own, OFlags::empty()) else {
        return true;
    };
    let until = clock::now() + START_WITHIN;
    loop {
        let mut lock = range(libc::F_WRLCK, 0, 0);
        let read = fcntl(&file, FcntlArg::F_OFD_GETLK(&mut lock));
        if read.is_err() || i32::from(lock.l_type) == libc::F_UNLCK {
            return true;
        }
        if clock::now() >= until {
            return false;
        }
        clock::pause();
    }
}

impl RuntimePath {
    /// The path for a process that only sends requests. Without `$ZHIT_RUNTIME_DIR`, the process prefers its own user's
    /// workers, whether they are running or still starting. If there are none, it uses this machine's services,
    /// provided that it has permission.
    pub fn for_client(cluster: &str, host: &str) -> Result<Self, RuntimeError> {
        let own = Self::from_env(cluster, host)?;
        let base = Path::new(BASE);
        let may_use = found(base).is_some_and(|found| is_ours(&found) || (serves_group(&found) && may_enter(base)));
        let has_workers = || expects_broker(&own).unwrap_or(true);
        if dir::chosen_base().is_some() || !may_use || has_workers() || !wait_for_starts(&own) || has_workers() {
            return Ok(own);
        }
        Self::new(Some(base), cluster, host)
    }

    /// The path and group of the broker's socket for other users, if this directory has one.
    pub fn group_socket(&self) -> Option<(PathBuf, u32)> {
        let found = found(self.base()).filter(serves_group)?;
        let name = format!("{}@{}.sock", self.cluster(), self.host());
        Some((self.base().join(name), found.gid()))
    }

    /// The broker's group socket, if the directory belongs to the services and this process is only a member of their
    /// group.
    pub fn socket_for_group_user(&self) -> Option<PathBuf> {
        let is_group_user = found(self.base()).is_some_and(|found| !is_ours(&found)) && may_enter(self.base());
        let (path, _) = self.group_socket()?;
        is_group_user.then_some(path)
    }
}

impl RuntimeDir {
    /// Opens the directory, if it exists and this process may read it.
    pub fn open_readable(place: &RuntimePath) -> Result<Option<Self>, RuntimeError> {
        match place.socket_for_group_user() {
            Some(_) => Ok(None),
            None => Self::open_existing(place),
        }
    }
}

/// The command that would add this process's user to the group of the services in this directory. `None` if joining the
/// group would not help.
pub(super) fn how_to_join(base: &Path) -> Option<String> {
    let found = found(base).filter(|found| serves_group(found) && !is_ours(found) && !may_enter(base))?;
    let group = Group::from_gid(Gid::from_raw(found.gid())).ok().flatten()?;
    let uid = geteuid().as_raw();
    let user = User::from_uid(Uid::from_raw(uid)).ok().flatten();
    Some(advice_to_join(&group.name, uid, user.map(|user| user.name)))
}

/// usermod cannot change a dynamic user of systemd. Without libnss-systemd, such a user has no name.
fn advice_to_join(group: &str, uid: u32, user: Option<String>) -> String {
    let group = shell::quote(group);
    let is_dynamic = DYNAMIC_USERS.contains(&uid);
    match user {
        Some(user) if !is_dynamic => format!(
            "sudo usermod -aG {group} {}, and log in again; for a systemd service, set SupplementaryGroups={group}",
            shell::quote(user)
        ),
        _ => format!("add SupplementaryGroups={group} to the unit of this service, and restart it"),
    }
}

#[cfg(test)]
mod tests {
    use super::advice_to_join;

    #[test]
    fn a_dynamic_user_gets_only_the_advice_for_its_unit() {
        let advice = advice_to_join("zhit", 1000, Some("ann".to_owned()));
        assert!(advice.starts_with("sudo usermod -aG zhit ann,"), "{advice}");
        for name in [None, Some("shop".to_owned())] {
            let advice = advice_to_join("zhit", 61_657, name);
            assert!(advice.starts_with("add SupplementaryGroups=zhit "), "{advice}");
        }
    }
}
