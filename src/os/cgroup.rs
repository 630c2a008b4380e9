//! Uses control groups (`cgroups(7)`) to count out-of-memory kills and to kill other users' processes. The kernel
//! allows the latter if a service manager has delegated this process's control group to its user, for example with
//! `Delegate=yes` in a systemd unit.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::io::Errno;

use super::process::has_number;

/// Where cgroup v2 is mounted, either alone or alongside v1.
const MOUNTS: [&str; 2] = ["/sys/fs/cgroup", "/sys/fs/cgroup/unified"];

/// A control group that contains killed processes. Dropping this removes the group, provided that the processes have
/// exited.
pub(crate) struct KilledGroup(PathBuf);

impl Drop for KilledGroup {
    fn drop(&mut self) {
        // If a process is still exiting, an empty group remains until the service manager removes it.
        let _ = fs::remove_dir(&self.0);
    }
}

/// Moves these processes, given by pid and start time, into a new control group and kills it.
///
/// # Errors
/// If this process lacks permission, or the kernel is older than Linux 5.14.
pub(crate) fn kill(processes: &[(u32, u64)]) -> io::Result<KilledGroup> {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    let count = COUNT.fetch_add(1, Ordering::Relaxed);
    let group = own()?.join(format!("zhit-kill.{}.{count}", std::process::id()));
    fs::create_dir(&group)?;
    let group = KilledGroup(group);
    for (pid, _) in processes.iter().filter(|(pid, started)| has_number(*pid, *started)) {
        match fs::write(group.0.join("cgroup.procs"), pid.to_string()) {
            // The process has ended.
            Err(error) if error.raw_os_error() == Some(Errno::SRCH.raw_os_error()) => {}
            moved => moved?,
        }
    }
    fs::write(group.0.join("cgroup.kill"), "1")?;
    Ok(group)
}

/// The number of out-of-memory kills in this control group, or `None` if it is unknown.
pub fn kills_for_memory() -> Option<u64> {
    let of_version_1 = || {
        let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
        let (_, path) = groups.lines().find_map(|line| line.split_once(":memory:"))?;
        fs::read_to_string(format!("/sys/fs/cgroup/memory{path}/memory.oom_control")).ok()
    };
    let events = own().and_then(|group| fs::read_to_string(group.join("memory.events")));
    let events = events.ok().or_else(of_version_1)?;
    events
        .lines()
        .find_map(|line| line.strip_prefix("oom_kill ")?.parse().ok())
}

/// Whether a process that outlives this one is likely to be killed: with its container, or by systemd, which kills the
/// control group of a service that has stopped.
pub fn kills_leftovers() -> bool {
    /// The kernel's fixed number for the host's PID namespace.
    const HOST_NAMESPACE: u64 = 0xEFFF_FFFC;
    let is_in_container = fs::metadata("/proc/self/ns/pid").is_ok_and(|namespace| namespace.ino() != HOST_NAMESPACE);
    is_in_container || is_of_service(&fs::read_to_string("/proc/self/cgroup").unwrap_or_default())
}

/// Whether the innermost unit in `/proc/PID/cgroup` is a service. Logins and terminals are scopes.
fn is_of_service(groups: &str) -> bool {
    let mut paths = groups
        .lines()
        .filter(|line| line.starts_with("0::") || line.contains(":name=systemd:"));
    paths.any(|path| {
        let mut kinds = path.rsplit('/').filter_map(|name| Some(name.rsplit_once('.')?.1));
        kinds.find(|kind| matches!(*kind, "service" | "scope")) == Some("service")
    })
}

/// This control group's memory limit; `None` if it has none or it is unknown.
pub(super) fn memory_max() -> Option<u64> {
    let text = fs::read_to_string(own().ok()?.join("memory.max")).ok()?;
    text.trim_end().parse().ok()
}

/// The control group of this process.
fn own() -> io::Result<PathBuf> {
    let groups = fs::read_to_string("/proc/self/cgroup")?;
    let path = groups.lines().find_map(|line| line.strip_prefix("0::/"));
    let path = path.ok_or(io::ErrorKind::NotFound)?;
    let places = MOUNTS.map(|mount| Path::new(mount).join(path));
    let found = places.into_iter().find(|place| place.join("cgroup.procs").exists());
    found.ok_or_else(|| io::ErrorKind::NotFound.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_innermost_unit_says_whether_this_is_a_service() {
        assert!(is_of_service(
            "0::/system.slice/system-zhit.slice/zhit-serve@a.service/payload\n"
        ));
        assert!(is_of_service("1:name=systemd:/system.slice/a.service\n0::/\n"));
        assert!(!is_of_service(
            "0::/user.slice/user@1000.service/app.slice/vte-spawn-1.scope\n"
        ));
        assert!(!is_of_service("4:memory:/user.slice/user@1000.service\n0::/\n"));
    }
}
