//! Remembers which host this machine is, so that all of its processes agree.
//!
//! A runtime directory is named after its host. However, a machine can be renamed while zhit runs, and its address in
//! the layout can be assigned late or disappear for a while. Brokers and workers therefore record the names of the host
//! and of their directory. All of the cluster's processes use both for as long as a broker or worker runs there.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::path::{Path, PathBuf};

use zhit_core::protocol::ids::is_name;

use super::dir::RuntimePath;
use super::lock::expects_broker;

/// The prefix of a symlink next to the cluster directories, whose target is CLUSTER/DIR/HOST. No process follows it: a
/// symlink is simply a string that can be read and replaced atomically. Its name also includes the cluster and the
/// network namespace, because containers with their own address count as separate machines even if they share a volume.
const RECORD: &str = ".this-host-";

/// Which host this machine is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// Its name in the cluster.
    pub host: String,
    /// The name of its runtime directory: the name that the host had when its first process started.
    pub dir: String,
}

impl Identity {
    /// Creates the identity of a host whose runtime directory is named after it.
    pub fn new(host: String) -> Self {
        Self {
            dir: host.clone(),
            host,
        }
    }

    /// The identity that this cluster's processes have recorded. `place` is any directory of the cluster. Returns
    /// `None` if there is no record, or no broker or worker runs in its directory.
    pub fn recorded(place: &RuntimePath) -> Option<Self> {
        Self::read(&record(place))
    }

    fn read(record: &Path) -> Option<Self> {
        let text = record.read_link().ok()?;
        let (cluster, rest) = text.to_str()?.split_once('/')?;
        let (dir, host) = rest.split_once('/')?;
        let place = RuntimePath::new(record.parent(), cluster, dir).ok()?;
        // If the check fails, a worker may be running. The caller will see the error when it opens the directory
        // itself.
        let is_used = || expects_broker(&place).unwrap_or(true);
        (is_name(host) && is_used()).then(|| Self {
            host: host.to_owned(),
            dir: dir.to_owned(),
        })
    }

    /// Records that this machine is `host`, and that its processes use the directory `place`.
    pub fn record(host: &str, place: &RuntimePath) {
        let path = record(place);
        let write = || {
            // If this process is killed before the rename, the prefix lets `remove_ended` find the link.
            let new = path.with_file_name(format!("{RECORD}{:016x}", getrandom::u64()?));
            symlink(format!("{}/{}/{host}", place.cluster(), place.host()), &new)?;
            fs::rename(&new, &path).inspect_err(|_| _ = fs::remove_file(&new))
        };
        let written: io::Result<()> = write();
        if let Err(error) = written {
            tracing::warn!(
                "cannot write {}: {error}; if this machine's name or address changes, its clients may not find their workers",
                path.display()
            );
        }
    }

    /// Removes the records of directories that are not in use. Call this before taking a role, which would make an old
    /// record count again: the kernel may have given the number of its namespace to another container.
    pub fn remove_ended(place: &RuntimePath) {
        for other in fs::read_dir(place.base()).into_iter().flatten().flatten() {
            let is_record = other.file_name().to_string_lossy().starts_with(RECORD);
            if is_record && Self::read(&other.path()).is_none() {
                // If this fails, the next start tries again.
                let _ = fs::remove_file(other.path());
            }
        }
    }
}

/// The path of this machine's record.
fn record(place: &RuntimePath) -> PathBuf {
    let namespace = fs::metadata("/proc/self/ns/net").map_or(0, |namespace| namespace.ino());
    place.base().join(format!("{RECORD}{}-{namespace}", place.cluster()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::{HostLock, Role, RuntimeDir};

    #[test]
    fn a_record_counts_while_a_process_runs_in_its_directory() {
        let base = tempfile::tempdir().unwrap();
        let place = |host| RuntimePath::new(Some(&base.path().join("rt")), "shop", host).unwrap();
        let dir = RuntimeDir::open(&place("vm")).unwrap();
        let role = HostLock::open(&dir).unwrap().try_take(Role::BROKER).unwrap();
        assert_eq!(Identity::recorded(&place("beta")), None);
        Identity::record("alpha", &place("vm"));
        let expected = Identity {
            host: "alpha".to_owned(),
            dir: "vm".to_owned(),
        };
        assert_eq!(Identity::recorded(&place("beta")), Some(expected));
        Identity::record("gamma", &place("vm"));
        assert_eq!(Identity::recorded(&place("vm")).unwrap().host, "gamma");
        drop(role);
        assert_eq!(Identity::recorded(&place("vm")), None);
    }

    #[test]
    fn invalid_and_old_records_are_ignored_and_removed() {
        let base = tempfile::tempdir().unwrap();
        let place = RuntimePath::new(Some(&base.path().join("rt")), "shop", "vm").unwrap();
        let dir = RuntimeDir::open(&place).unwrap();
        let _role = HostLock::open(&dir).unwrap().try_take(Role::BROKER).unwrap();
        for text in ["vm", "../../x", "/etc/passwd", "shop/vm/a/b", "shop/ended/ended"] {
            let path = record(&place);
            symlink(text, &path).unwrap();
            assert_eq!(Identity::recorded(&place), None, "{text}");
            fs::rename(&path, path.with_file_name(format!("{RECORD}0"))).unwrap();
            Identity::record("vm", &place);
            Identity::remove_ended(&place);
            assert!(!path.with_file_name(format!("{RECORD}0")).is_symlink(), "{text}");
            fs::remove_file(path).unwrap();
        }
    }
}
