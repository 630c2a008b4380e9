//! The scratch directory of a Hit or broadcast (`ZHIT_DIR`). It is created for the first handler process, and removed
//! with its contents once the Hit and its handlers have finished.

use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use rustix::io::Errno;
use tracing::warn;
use zhit_core::protocol::SlotId;

use crate::os::remove_tree;

/// A scratch directory, which may not exist yet. Dropping this removes it.
#[derive(Debug)]
pub struct Scratch {
    path: PathBuf,
    made: OnceLock<()>,
}

impl Scratch {
    /// Chooses a directory name under `parent`, the worker's own directory, without creating anything. The name
    /// consists of the slot number, the purpose and eight digits of the id.
    pub fn new(parent: &Path, slot: SlotId, purpose: &str, id: &impl ToString) -> Self {
        let name = format!("{}-{purpose}{:.8}", slot.number, id.to_string());
        Self {
            path: parent.join(name),
            made: OnceLock::new(),
        }
    }

    /// Creates the directory with mode 0700 on first use, and returns its path.
    pub fn make(&self) -> Result<&Path, String> {
        if self.made.get().is_none() {
            // An earlier worker may have left files here. No Hit may see another Hit's files.
            remove_tree(&self.path)
                .and_then(|()| DirBuilder::new().recursive(true).mode(0o700).create(&self.path))
                .map_err(|error| format!("cannot make {}", self.describe(&error)))?;
            let _ = self.made.set(());
        }
        Ok(&self.path)
    }

    fn describe(&self, error: &io::Error) -> String {
        let path = self.path.display();
        let advice = match Errno::from_io_error(error) {
            Some(Errno::MFILE | Errno::NFILE) => "raise `ulimit -n` or run fewer slots",
            Some(Errno::NOMEM) => "free some memory or run fewer slots",
            Some(Errno::ROFS) => "make the runtime directory writable",
            _ => "check the runtime directory's space and owner",
        };
        format!("scratch directory {path}: {error}; {advice}")
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if self.made.get().is_some()
            && let Err(error) = remove_tree(&self.path)
        {
            // The worker removes its whole directory when it exits.
            warn!("cannot remove {}", self.describe(&error));
        }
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
        let scratch = Scratch::new(&runtime, SLOT, "", &HIT);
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
        let scratch = Scratch::new(&runtime, SLOT, "", &HIT);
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
        let crashed = Scratch::new(&runtime, SLOT, "", &HIT);
        fs::write(crashed.make().unwrap().join("old"), "x").unwrap();
        std::mem::forget(crashed);
        let scratch = Scratch::new(&runtime, SLOT, "", &HIT);
        assert_eq!(fs::read_dir(scratch.make().unwrap()).unwrap().count(), 0);
        drop(scratch);
        fs::remove_dir_all(runtime).unwrap();
    }
}
