//! The temporary runtime directory of `zhit client --local`, and the parent of a worker's sandbox directories.
//!
//! A process that is killed leaves its directory behind. The next one removes it, unless it is still in use: its owner
//! holds a lock on it, or the handlers' processes have a `$ZHIT_DIR` in it. A script may have chosen such a name for
//! its own files, so a directory that does not look like zhit's also stays while a process has the pid in its name.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::process::geteuid;

use super::FailedRemovals;
use super::dir::shows_all_locks;
use super::files::{LockedDir, PlacedFile};
use super::lock::LOCK;
use crate::os::{family, remove_tree};

/// The prefix of each directory's name, which is followed by the owner's pid.
const PREFIX: &str = "zhit-local-";
const SANDBOX_PREFIX: &str = "zhit-sandbox-";

/// How many names to try. All but the first have random digits, so other users cannot block them.
const TRIES: u32 = 16;

/// The directory of this process. Dropping it removes the directory and its files.
#[derive(Debug)]
pub struct TemporaryBase {
    dir: LockedDir,
    failed_removals: Arc<FailedRemovals>,
}

impl TemporaryBase {
    /// Removes the directories of dead processes in `parent`, and creates one for this process.
    ///
    /// # Errors
    /// If no directory can be created.
    pub fn make(parent: &Path) -> io::Result<Self> {
        Self::named(parent, PREFIX)
    }

    /// Like [`make`](Self::make), for sandboxes.
    pub fn for_sandboxes(parent: &Path) -> io::Result<Self> {
        Self::named(parent, SANDBOX_PREFIX)
    }

    /// The path that [`for_sandboxes`](Self::for_sandboxes) tries first.
    pub fn path_for_sandboxes(parent: &Path) -> PathBuf {
        parent.join(format!("{SANDBOX_PREFIX}{}", std::process::id()))
    }

    /// Whether `path` is in a directory that [`make`](Self::make) created for this process.
    pub fn contains(path: &Path) -> bool {
        let own = format!("{PREFIX}{}", std::process::id());
        path.iter().any(|name| name.to_string_lossy().starts_with(&own))
    }

    fn named(parent: &Path, prefix: &str) -> io::Result<Self> {
        remove_unused(parent, prefix);
        Self::create(parent, prefix, format!("{prefix}{}", std::process::id()))
    }

    /// Removes the sandbox directories of dead workers beside this one, and what this worker has failed to remove.
    pub fn sweep_sandboxes(&self) {
        // After a cleaner has removed this directory, its path may lead to the files of another user.
        if self.is_in_place() {
            self.failed_removals.retry();
        }
        // On a network file system, a worker on another machine would look dead at each sweep.
        if let Some(parent) = self.path().parent().filter(|parent| has_reliable_locks(parent)) {
            remove_unused(parent, SANDBOX_PREFIX);
        }
    }

    /// The directories in this one that nothing uses any more.
    pub const fn failed_removals(&self) -> &Arc<FailedRemovals> {
        &self.failed_removals
    }

    /// Replaces a sandbox directory that was removed. Other users have seen the old name, so the new one is random.
    pub fn for_sandboxes_again(parent: &Path) -> io::Result<Self> {
        Self::create(parent, SANDBOX_PREFIX, random_name(SANDBOX_PREFIX)?)
    }

    /// Creates the directory. Tries `name` first, and random names after that.
    fn create(parent: &Path, prefix: &str, mut name: String) -> io::Result<Self> {
        for _ in 0..TRIES {
            if let Some(dir) = LockedDir::make(parent.join(&name), |dir| dir.try_lock_shared().is_ok())? {
                let failed_removals = Arc::default();
                return Ok(Self { dir, failed_removals });
            }
            name = random_name(prefix)?;
        }
        Err(io::ErrorKind::AlreadyExists.into())
    }

    /// Whether this path has the name of such a directory.
    pub(super) fn is_base(path: &Path) -> bool {
        let name = path.file_name().and_then(OsStr::to_str);
        name.is_some_and(|name| owner(name, PREFIX).is_some())
    }

    /// Path of the directory.
    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Whether the directory still exists. After its removal, another user could create a directory with its name.
    pub fn is_in_place(&self) -> bool {
        self.dir.is_in_place()
    }
}

fn random_name(prefix: &str) -> io::Result<String> {
    Ok(format!(
        "{prefix}{}.{:04x}",
        std::process::id(),
        getrandom::u32()? as u16
    ))
}

/// The pid in a directory's name; `None` if zhit did not choose this name.
fn owner(name: &str, prefix: &str) -> Option<u32> {
    let rest = name.strip_prefix(prefix)?;
    let (pid, random) = rest.split_once('.').unwrap_or((rest, "0"));
    u16::from_str_radix(random, 16).ok()?;
    pid.parse().ok()
}

fn has_reliable_locks(parent: &Path) -> bool {
    File::open(parent).is_ok_and(shows_all_locks)
}

fn remove_unused(parent: &Path, prefix: &str) {
    let trusts_locks = has_reliable_locks(parent);
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        let path = entry.path();
        // A pid proves little: it may be from another container, or another process may have it by now. So it counts
        // only where the owner's lock might be invisible, or where the owner may be a script that takes no lock.
        let may_be_in_use = |pid: u32| {
            pid != std::process::id() && family::is_alive(pid) && !(trusts_locks && looks_like_ours(&path, prefix))
        };
        if let Some(name) = entry.file_name().to_str()
            && owner(name, prefix).is_some_and(|pid| !may_be_in_use(pid))
        {
            remove_if_unused(&path, name);
        }
    }
}

/// Whether zhit has evidently made this directory: it has `CLUSTER/HOST/host.lock`, or only numbered sandboxes, or it
/// is empty and private. An idle worker leaves the last kind, and in a container its pid is soon reused.
fn looks_like_ours(base: &Path, prefix: &str) -> bool {
    let entries = |dir: &Path| fs::read_dir(dir).into_iter().flatten().flatten();
    if entries(base).next().is_none() {
        base.metadata().is_ok_and(|dir| dir.mode() & 0o777 == 0o700)
    } else if prefix == SANDBOX_PREFIX {
        let is_sandbox = |entry: fs::DirEntry| {
            let is_number = entry
                .file_name()
                .to_str()
                .is_some_and(|name| name.parse::<u64>().is_ok());
            is_number && entry.file_type().is_ok_and(|kind| kind.is_dir())
        };
        entries(base).all(is_sandbox)
    } else {
        let mut hosts = entries(base).flat_map(|cluster| entries(&cluster.path()));
        hosts.any(|host| host.path().join(LOCK).exists())
    }
}

/// Removes the directory of a dead process, if it belongs to this user and is not in use.
fn remove_if_unused(path: &Path, name: &str) {
    let belongs_to_user = |found: fs::Metadata| found.is_dir() && found.uid() == geteuid().as_raw();
    if !path.symlink_metadata().is_ok_and(belongs_to_user) {
        return;
    }
    let Ok(dir) = File::open(path) else { return };
    // A symbolic link at this path may lead elsewhere.
    let is_here = |found: fs::Metadata| PlacedFile::new(path.to_owned(), &found).is_in_place();
    if dir.try_lock().is_ok() && dir.metadata().is_ok_and(is_here) && !has_handlers(name) {
        // If this fails, a temporary directory stays. The next start or sweep tries again.
        let _ = remove_tree(path);
    }
}

/// Whether any process started by a handler is still using this directory.
fn has_handlers(name: &str) -> bool {
    let inside = format!("/{name}/");
    let is_inside = |variable: &[u8]| {
        let dir = variable.strip_prefix(b"ZHIT_DIR=");
        dir.is_some_and(|dir| String::from_utf8_lossy(dir).contains(&inside))
    };
    let mut processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    processes.any(|process| {
        // The result is empty for `/proc` entries that are not processes, and for other users' processes.
        let variables = fs::read(process.path().join("environ")).unwrap_or_default();
        variables.split(|byte| *byte == 0).any(is_inside)
    })
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::os::unix::fs::{PermissionsExt as _, chown, symlink};
    use std::process::{Command, Stdio};

    use super::*;

    /// Higher than any pid (`PID_MAX_LIMIT`).
    const GONE: u32 = 1 << 22;

    fn names(dir: &Path) -> Vec<String> {
        let names = fs::read_dir(dir).unwrap().flatten();
        let mut names: Vec<_> = names.filter_map(|entry| entry.file_name().into_string().ok()).collect();
        names.sort();
        names
    }

    #[test]
    fn only_unused_directories_of_dead_processes_are_removed() {
        let parent = tempfile::tempdir().unwrap();
        let at = |name: &str| parent.path().join(name);
        let dead = |more: &str| format!("{PREFIX}{GONE}{more}");
        fs::create_dir_all(at(&dead("")).join("c/h")).unwrap();
        fs::create_dir(at(&dead(".00ff"))).unwrap();
        let kept = [
            ("a file", ".0001"),
            ("a link", ".0002"),
            ("locked", ".0003"),
            ("another user's", ".0004"),
            ("a user's copy", ".saved"),
        ];
        let kept = kept.map(|(what, suffix)| (what, dead(suffix)));
        let [file, link, locked, foreign, copy] = kept.each_ref().map(|(_, name)| at(name));
        fs::create_dir(copy).unwrap();
        fs::write(&file, "").unwrap();
        fs::create_dir(at("elsewhere")).unwrap();
        symlink("elsewhere", &link).unwrap();
        fs::create_dir(&locked).unwrap();
        let lock = File::open(&locked).unwrap();
        lock.try_lock_shared().unwrap();
        fs::create_dir(&foreign).unwrap();
        let is_root = geteuid().is_root();
        if is_root {
            chown(&foreign, Some(1), None).unwrap();
        }
        let mut living = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
        let with_reused_pid = format!("{PREFIX}{}", living.id());
        fs::create_dir_all(at(&with_reused_pid).join("c/h")).unwrap();
        fs::write(at(&with_reused_pid).join("c/h").join(LOCK), "").unwrap();

        let base = TemporaryBase::make(parent.path()).unwrap();
        assert_eq!(base.path(), at(&format!("{PREFIX}{}", std::process::id())));
        let left = names(parent.path());
        for (what, name) in &kept {
            // Only root can create a directory of another user.
            let stays = is_root || *what != "another user's";
            assert_eq!(left.contains(name), stays, "{what}");
        }
        assert!(!left.contains(&with_reused_pid) && at("elsewhere").exists());
        assert!(!left.contains(&dead("")) && !left.contains(&dead(".00ff")), "{left:?}");
        drop(base);
        assert_eq!(names(parent.path()).len(), left.len() - 1);
        living.kill().unwrap();
        living.wait().unwrap();
    }

    #[test]
    fn a_directory_without_our_files_stays_while_its_pid_lives() {
        for (prefix, mode, folders, stays) in [
            (PREFIX, 0o755, &[][..], true),
            (PREFIX, 0o700, &[], false),
            (PREFIX, 0o700, &["results/2026"], true),
            (SANDBOX_PREFIX, 0o755, &[], true),
            (SANDBOX_PREFIX, 0o700, &[], false),
            (SANDBOX_PREFIX, 0o700, &["1", "results"], true),
            (SANDBOX_PREFIX, 0o700, &["1", "2/upload"], false),
        ] {
            let parent = tempfile::tempdir().unwrap();
            let mut script = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
            let dir = parent.path().join(format!("{prefix}{}", script.id()));
            fs::create_dir(&dir).unwrap();
            fs::set_permissions(&dir, fs::Permissions::from_mode(mode)).unwrap();
            for folder in folders {
                fs::create_dir_all(dir.join(folder)).unwrap();
            }
            remove_unused(parent.path(), prefix);
            assert_eq!(dir.exists(), stays, "{prefix} {mode:o} {folders:?}");
            script.wait().unwrap();
            remove_unused(parent.path(), prefix);
            assert!(!dir.exists(), "{prefix} {folders:?}");
        }
    }

    #[test]
    fn a_directory_stays_while_its_handler_runs() {
        let parent = tempfile::tempdir().unwrap();
        // The number differs in each test process: other tests look for handlers, too.
        let room = parent.path().join(format!("{PREFIX}{}", GONE + std::process::id()));
        let scratch = room.join("c/h/scratch/w1");
        fs::create_dir_all(&scratch).unwrap();
        let mut handler = Command::new("sh")
            .args(["-c", "echo; read line"])
            .env("ZHIT_DIR", &scratch)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        // The variables of a process are not visible until its program runs.
        handler.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        drop(TemporaryBase::make(parent.path()).unwrap());
        assert!(scratch.exists());
        handler.kill().unwrap();
        handler.wait().unwrap();
        drop(TemporaryBase::make(parent.path()).unwrap());
        assert!(!room.exists());
    }

    #[test]
    fn another_name_is_used_if_the_first_is_taken() {
        let parent = tempfile::tempdir().unwrap();
        let first = TemporaryBase::make(parent.path()).unwrap();
        let second = TemporaryBase::make(parent.path()).unwrap();
        assert_ne!(first.path(), second.path());
        assert_eq!(names(parent.path()).len(), 2);
        drop((first, second));
        assert_eq!(names(parent.path()), [] as [&str; 0]);
    }
}
