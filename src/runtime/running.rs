//! Uses the kernel's list of Unix sockets to find the hosts whose processes run on this machine. The list includes the
//! sockets of all users, wherever their runtime directories are, but not those in other network namespaces, such as
//! most containers.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::{fmt, io};

use nix::unistd::{Uid, User};
use rustix::process::geteuid;
use zhit_core::protocol::ids::is_name;

use super::BROADCAST_FROM_WEB_SERVERS;
use super::dir::{BROKER_SOCKET, RuntimePath};
use super::lock::expects_broker;
use super::services::how_to_join;
use super::{TemporaryBase, layout_of_broker};
use crate::term::shell;

/// The kernel's list of Unix sockets. Each line ends with the path, and no other column contains a slash.
const SOCKETS: &str = "/proc/net/unix";

/// Advice for a host without a broker.
pub const START_WORKER: &dyn fmt::Display = &StartWorker;

struct StartWorker;

impl fmt::Display for StartWorker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let zhit = shell::zhit();
        write!(
            f,
            "start a worker on this host, which also starts a broker: {zhit} worker -- CMD"
        )
    }
}

/// The maximum number of other hosts to name in a message.
const SHOWN_MAX: usize = 3;

/// A host whose broker or workers are running.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct RunningHost {
    /// In the form of `$ZHIT_RUNTIME_DIR`.
    base: PathBuf,
    cluster: String,
    host: String,
}

impl RunningHost {
    /// The host to which a socket belongs: `BASE/CLUSTER/HOST/broker.sock` or `BASE/CLUSTER/HOST/members/…`.
    fn of_socket(path: &Path) -> Option<Self> {
        let parent = path.parent()?;
        let dir = match path.file_name()?.to_str()? {
            BROKER_SOCKET => parent,
            _ if parent.file_name()? == "members" => parent.parent()?,
            _ => return None,
        };
        let name = |dir: &Path| Some(dir.file_name()?.to_str().filter(|name| is_name(name))?.to_owned());
        let cluster = dir.parent()?;
        let base = cluster.parent()?;
        // The broker of `client --local` ends with its client.
        let is_temporary = TemporaryBase::is_base(base);
        (!is_temporary).then_some(Self {
            base: base.to_owned(),
            cluster: name(cluster)?,
            host: name(dir)?,
        })
    }

    /// All hosts in this list, each with one of its sockets.
    fn all_in(list: &str) -> BTreeMap<Self, PathBuf> {
        let paths = list
            .lines()
            .filter_map(|line| line.split_at_checked(line.find(" /")? + 1));
        let found = paths.filter_map(|(_, path)| Some((Self::of_socket(Path::new(path))?, path.into())));
        found.collect()
    }

    /// All hosts of this machine.
    fn all() -> io::Result<BTreeMap<Self, PathBuf>> {
        let list = std::fs::read(SOCKETS)?;
        Ok(Self::all_in(&String::from_utf8_lossy(&list)))
    }

    /// Finds a path through which this process can use the directory. Services with `PrivateTmp=yes` and containers see
    /// different files at the same path. Returns `None` if the directory is visible but no broker or worker uses it.
    fn with_path_here(self, socket: &Path) -> Option<(Self, DirAccess)> {
        let runs_in = |base: &Path| expects_broker(&RuntimePath::new(Some(base), &self.cluster, &self.host)?);
        // The check returns an error if the directory belongs to another user.
        if !matches!(runs_in(&self.base), Ok(false)) {
            return Some((self, DirAccess::Plain));
        }
        if socket.exists() {
            return None;
        }
        let path = self.base.strip_prefix("/").unwrap_or(&self.base);
        let through_processes = roots().map(|root| root.join(path));
        let found = through_processes
            .into_iter()
            .find(|base| matches!(runs_in(base), Ok(true)));
        Some(match found {
            Some(base) => (Self { base, ..self }, DirAccess::ThroughProcess),
            None => (self, DirAccess::Hidden),
        })
    }

    /// Tells the current user how to reach this host instead of `place`. A web server should not join the operators'
    /// group, so `for_web_servers` says what it can do instead.
    fn how_to_use(&self, place: &RuntimePath, for_web_servers: &str) -> String {
        if let Some(step) = how_to_join(&self.base) {
            return format!("{step} (this makes you an operator; {for_web_servers})");
        }
        let mut is_group_user = false;
        let mut layout = None;
        if let Ok(there) = RuntimePath::new(Some(&self.base), &self.cluster, &self.host) {
            is_group_user = there.socket_for_group_user().is_some();
            layout = layout_of_broker(&there);
        }
        let owner = if is_group_user { None } else { owner(&self.base) };
        let command = self.command(place, layout.as_deref(), owner, geteuid().as_raw());
        format!("{command} …")
    }

    /// Builds the start of a command that lets user `us` reach this host instead of `place`. `owner` is the user who
    /// runs the host's processes, if known. The command includes the broker's `layout`, because it could not reach
    /// other hosts without it.
    fn command(&self, place: &RuntimePath, layout: Option<&Path>, owner: Option<DirectoryOwner>, us: u32) -> String {
        let mut words = Vec::new();
        if let Some(DirectoryOwner { uid, name }) = owner
            && uid != us
            && us != 0
        {
            words.push(format!("sudo -u {} env", shell::quote(name)));
        }
        if self.base != place.base() || !words.is_empty() {
            words.push(format!("ZHIT_RUNTIME_DIR={}", shell::quote(&self.base)));
        }
        words.push("zhit".to_owned());
        words.extend(layout.map(|file| format!("--layout {}", shell::quote(file))));
        // The file may define several clusters.
        if self.cluster != place.cluster() || layout.is_some() {
            words.push(format!("--cluster {}", self.cluster));
        }
        if self.host != place.host() {
            words.push(format!("--host {}", self.host));
        }
        words.join(" ")
    }
}

/// How this process can reach a host's runtime directory, if at all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DirAccess {
    /// The directory is reachable at its usual path.
    Plain,
    /// The directory is reachable through `/proc/PID/root` of one of the host's processes.
    ThroughProcess,
    /// The directory is not reachable by any path that this user can access.
    Hidden,
}

/// The root directories of the zhit processes that this user can see.
fn roots() -> impl Iterator<Item = PathBuf> {
    let processes = std::fs::read_dir("/proc").into_iter().flatten();
    processes.filter_map(|entry| root_if_zhit(&entry.ok()?.path()))
}

/// The root directory of the process with this directory in `/proc`, if it is a zhit process.
fn root_if_zhit(process: &Path) -> Option<PathBuf> {
    // Reading `cmdline` would block on every process on the machine that is waiting for disk I/O.
    let name = std::fs::read(process.join("comm")).ok()?;
    if name.starts_with(b"zhit") {
        Some(process.join("root"))
    } else {
        None
    }
}

/// The user to whom a directory belongs.
struct DirectoryOwner {
    uid: u32,
    /// The user name, or `#UID` if the user has none.
    name: String,
}

fn owner(base: &Path) -> Option<DirectoryOwner> {
    let uid = base.symlink_metadata().ok()?.uid();
    let name = match User::from_uid(Uid::from_raw(uid)) {
        Ok(Some(user)) => user.name,
        _ => format!("#{uid}"),
    };
    Some(DirectoryOwner { uid, name })
}

/// For a command that found no broker at `place`, explains how to use the brokers that run here under another runtime
/// directory, user, cluster or host name. Returns `None` if there are none, or the sockets cannot be listed.
pub fn other_brokers(place: &RuntimePath) -> Option<String> {
    let for_web_servers = "a web server needs only a socket, which the services' user creates with: \
                           zhit listen PATH --mode 660 --group GROUP";
    describe_other_brokers(place, for_web_servers)
}

fn describe_other_brokers(place: &RuntimePath, for_web_servers: &str) -> Option<String> {
    let mut usable = Vec::new();
    let mut hidden = Vec::new();
    for (running, socket) in RunningHost::all().ok()? {
        let Some((other, dir_access)) = running.with_path_here(&socket) else {
            continue;
        };
        if other.base == place.base() && other.cluster == place.cluster() && other.host == place.host() {
            continue;
        }
        if dir_access == DirAccess::Hidden {
            hidden.push(other);
        } else {
            usable.push((other, dir_access));
        }
    }
    // List the requested cluster first.
    usable.sort_by_key(|(other, _)| other.cluster != place.cluster());
    let shown = usable.iter().take(SHOWN_MAX);
    let commands: Vec<String> = shown
        .map(|(other, _)| other.how_to_use(place, for_web_servers))
        .collect();
    let advice = "set ZHIT_RUNTIME_DIR to a RuntimeDirectory= of this service, for both the service and this process";
    if commands.is_empty() {
        let base = hidden.first()?.base.display();
        return Some(format!(
            "zhit is running on this host with the runtime directory {base}, but this process sees different files there, because the \
             service has a private /tmp (PrivateTmp=yes) or is in a container; {advice}"
        ));
    }
    let text = format!(
        "zhit runs here with other settings; to use them: {}",
        commands.join(", or: ")
    );
    let is_private = usable
        .iter()
        .any(|(_, dir_access)| *dir_access == DirAccess::ThroughProcess);
    Some(if is_private {
        format!("{text}; this service has a private /tmp (PrivateTmp=yes), so the path changes: {advice}")
    } else {
        text
    })
}

/// The clusters that have a broker or a worker in the same base directory as `place`.
pub fn running_clusters(place: &RuntimePath) -> Vec<String> {
    let all = RunningHost::all().unwrap_or_default().into_keys();
    let here = all.filter(|running| running.base == place.base());
    here.map(|running| running.cluster).collect()
}

/// Returns a warning if processes with a different runtime directory also serve this host. Use this only for hosts that
/// have an address.
pub fn rivals(place: &RuntimePath) -> Option<String> {
    let mut all = RunningHost::all().ok()?.into_keys();
    let is_rival = |other: &RunningHost| {
        other.host == place.host() && other.cluster == place.cluster() && other.base != place.base()
    };
    let rival = all.find(is_rival)?;
    let user = owner(&rival.base).map_or_else(String::new, |owner| format!(" of user {}", owner.name));
    Some(format!(
        "a broker{user} also serves host {} here, with the runtime directory {}: other hosts reach only one of you; use the same \
         ZHIT_RUNTIME_DIR, or another host with its own address",
        place.host(),
        rival.base.display()
    ))
}

/// What to do if there is no broker at `place`.
pub fn advice_without_broker(place: &RuntimePath) -> String {
    other_brokers(place).unwrap_or_else(|| START_WORKER.to_string())
}

/// Like [`advice_without_broker`], for a broadcast.
pub fn advice_for_broadcast(place: &RuntimePath) -> String {
    describe_other_brokers(place, BROADCAST_FROM_WEB_SERVERS).unwrap_or_else(|| START_WORKER.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIST: &str = "Num       RefCount Protocol Flags    Type St Inode Path
ffff9a0d: 00000002 00000000 00010000 0001 01 27001 /run/zhit/shop/alpha/broker.sock
ffff9a0e: 00000003 00000000 00000000 0001 03 27002 /run/zhit/shop/alpha/broker.sock
ffff9a0f: 00000002 00000000 00010000 0001 01   312 /tmp/my dir/default/beta/members/w1.1
ffff9a10: 00000002 00000000 00010000 0001 01 27004 /tmp/zhit-local-12/default/beta/broker.sock
ffff9a11: 00000002 00000000 00010000 0001 01 27005 @/run/zhit/shop/gamma/broker.sock
ffff9a12: 00000002 00000000 00010000 0001 01 27006 /run/other.sock
ffff9a13: 00000002 00000000 00000000 0002 01 27007
";

    fn running(base: &str, cluster: &str, host: &str) -> RunningHost {
        RunningHost {
            base: base.into(),
            cluster: cluster.to_owned(),
            host: host.to_owned(),
        }
    }

    #[test]
    fn the_hosts_of_a_machine_are_found_by_their_sockets() {
        let expected = [
            running("/run/zhit", "shop", "alpha"),
            running("/tmp/my dir", "default", "beta"),
        ];
        assert!(RunningHost::all_in(LIST).into_keys().eq(expected));
    }

    #[test]
    fn a_command_names_only_what_differs() {
        let place = RuntimePath::new(Some(Path::new("/run/zhit")), "shop", "alpha").unwrap();
        let other = |base, cluster, host, owner: Option<(u32, &str)>, us| {
            let owner = owner.map(|(uid, name)| DirectoryOwner {
                uid,
                name: name.to_owned(),
            });
            running(base, cluster, host).command(&place, None, owner, us)
        };
        assert_eq!(other("/run/zhit", "farm", "alpha", None, 7), "zhit --cluster farm");
        assert_eq!(
            other("/run/zhit", "shop", "beta", Some((7, "ann")), 7),
            "zhit --host beta"
        );
        assert_eq!(
            other("/x", "shop", "alpha", Some((7, "ann")), 0),
            "ZHIT_RUNTIME_DIR=/x zhit"
        );
        let as_ann = "sudo -u ann env ZHIT_RUNTIME_DIR=/tmp/zhit-7 zhit --cluster default";
        assert_eq!(other("/tmp/zhit-7", "default", "alpha", Some((7, "ann")), 8), as_ann);
    }
}
