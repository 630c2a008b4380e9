//! The scratch directory of a Hit or broadcast (`ZHIT_DIR`). It is created for the first handler process, and removed
//! with its contents once the Hit and its handlers have finished.

use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use rustix::io::Errno;
use tracing::warn;
use zhit_core::protocol::SlotId;

use crate::os::remove_tree;
use crate::runtime::WorkerDir;

/// A scratch directory, which may not exist yet. Dropping this removes it.
#[derive(Debug)]
pub struct Scratch {
    parent: Arc<WorkerDir>,
    name: String,
    made: OnceLock<PathBuf>,
}

impl Scratch {
    /// Chooses a directory name under `parent`, without creating anything. The name consists of the slot number, the
    /// purpose and eight digits of the id.
    pub fn new(parent: &Arc<WorkerDir>, slot: SlotId, purpose: &str, id: &impl ToString) -> Self {
        Self {
            parent: Arc::clone(parent),
            name: format!("{}-{purpose}{:.8}", slot.number, id.to_string()),
            made: OnceLock::new(),
        }
    }

    /// Creates the directory with mode 0700 on first use, and returns its path.
    pub fn make(&self) -> Result<&Path, String> {
        if let Some(path) = self.made.get() {
            return Ok(path);
        }
        let mut path = self.parent.path().join(&self.name);
        // Names repeat, and a sweep must not remove this directory in place of an earlier one.
        let mut number = 1;
        while self.parent.failed_removals().contains(&path) {
            number += 1;
            path.set_file_name(format!("{}-{number}", self.name));
        }
        self.create(&path)
            .map_err(|error| format!("cannot make {}", describe(&path, &error)))?;
        Ok(self.made.get_or_init(|| path))
    }

    fn create(&self, path: &Path) -> io::Result<()> {
        // No Hit may see another Hit's files.
        remove_tree(path)?;
        let create = || DirBuilder::new().mode(0o700).create(path);
        match create() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.parent.restore().and_then(|()| create()),
            created => created,
        }
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if let Some(path) = self.made.get()
            && let Err(error) = self.parent.failed_removals().remove(path)
        {
            warn!("cannot remove {}", describe(path, &error));
        }
    }
}

fn describe(path: &Path, error: &io::Error) -> String {
    let advice = match Errno::from_io_error(error) {
        Some(Errno::MFILE | Errno::NFILE) => "raise `ulimit -n` or run fewer slots",
        Some(Errno::NOMEM) => "free some memory or run fewer slots",
        Some(Errno::ROFS) => "make the runtime directory writable",
        _ => "check the runtime directory's space and owner",
    };
    format!("scratch directory {}: {error}; {advice}", path.display())
}

#[cfg(test)]
impl Scratch {
    /// The scratch directory of a Hit, in a directory that belongs to the test.
    pub fn in_dir(parent: &Path, slot: SlotId, id: &impl ToString) -> Self {
        Self::new(&Arc::new(WorkerDir::without_lock(parent)), slot, "", id)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test that cannot go on may panic")]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use zhit_core::protocol::ids::{HitKey, WorkerId};

    use super::*;

    const SLOT: SlotId = SlotId {
        worker: WorkerId(3),
        number: 2,
    };
    const HIT: HitKey = HitKey::from_bytes([0xab; 16]);

    fn runtime(name: &str) -> PathBuf {
        let path = std::env::temp_dir().join(format!("zhit-scratch-{}-{name}", std::process::id()));
        fs::create_dir_all(&path).unwrap();
        path
    }

    #[test]
    fn the_directory_is_private_and_made_on_demand() {
        let runtime = runtime("made");
        let scratch = Scratch::in_dir(&runtime, SLOT, &HIT);
        assert_eq!(fs::read_dir(&runtime).unwrap().count(), 0);
        let path = scratch.make().unwrap().to_owned();
        assert_eq!(path, runtime.join("2-abababab"));
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o7777, 0o700);
        assert_eq!(scratch.make().unwrap(), path);
        drop(scratch);
        assert!(!path.exists());
        fs::remove_dir_all(runtime).unwrap();
    }

    #[test]
    fn removal_follows_no_links_and_ignores_permissions() {
        let runtime = runtime("links");
        let precious = runtime.join("precious");
        fs::create_dir_all(&precious).unwrap();
        fs::write(precious.join("file"), "x").unwrap();
        let scratch = Scratch::in_dir(&runtime, SLOT, &HIT);
        let path = scratch.make().unwrap().to_owned();
        symlink(&precious, path.join("link")).unwrap();
        fs::create_dir_all(path.join("a/b")).unwrap();
        fs::write(path.join("a/b/file"), "x").unwrap();
        fs::set_permissions(path.join("a/b"), Permissions::from_mode(0o500)).unwrap();
        fs::set_permissions(path.join("a"), Permissions::from_mode(0o000)).unwrap();
        drop(scratch);
        assert!(!path.exists());
        assert!(precious.join("file").exists());
        fs::remove_dir_all(runtime).unwrap();
    }

    #[test]
    fn a_hit_does_not_see_the_files_of_an_earlier_hit() {
        let runtime = runtime("earlier");
        let crashed = Scratch::in_dir(&runtime, SLOT, &HIT);
        fs::write(crashed.make().unwrap().join("old"), "x").unwrap();
        std::mem::forget(crashed);
        let scratch = Scratch::in_dir(&runtime, SLOT, &HIT);
        assert_eq!(fs::read_dir(scratch.make().unwrap()).unwrap().count(), 0);
        drop(scratch);
        fs::remove_dir_all(runtime).unwrap();
    }

    #[test]
    fn a_retried_removal_spares_a_later_directory_of_the_same_hit() {
        let runtime = tempfile::tempdir().unwrap();
        let parent = Arc::new(WorkerDir::without_lock(runtime.path()));
        let earlier = runtime.path().join("2-abababab");
        fs::create_dir(&earlier).unwrap();
        parent.failed_removals().add(&earlier);
        let scratch = Scratch::new(&parent, SLOT, "", &HIT);
        let path = scratch.make().unwrap();
        parent.failed_removals().retry();
        assert!(path.exists() && !earlier.exists() && parent.failed_removals().is_empty());
    }
}
