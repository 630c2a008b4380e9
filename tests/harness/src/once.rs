//! Builds something once for all the tests that need it, even if they run concurrently.

use std::fs::{self, File};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};
use std::path::{Path, PathBuf};

use crate::without_time_limit;

/// Returns a directory under `parent` that `build` has filled. Later calls with the same name and `inputs` reuse the
/// directory, even in later runs, so `inputs` must include everything that affects the result.
///
/// # Panics
/// If `parent` is not writable.
pub fn build_once(parent: impl AsRef<Path>, name: &str, inputs: impl Hash, build: impl FnOnce(&Path)) -> PathBuf {
    let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(inputs);
    let directory = parent.as_ref().join(format!("{name}-{hash:016x}"));
    let done = directory.join(".done");
    if done.exists() {
        return directory;
    }
    without_time_limit(|| {
        let lock = File::create(directory.with_added_extension("lock")).expect("cannot create a lock file");
        lock.lock().expect("cannot lock a file");
        if !done.exists() {
            // Remove anything that a failed build left behind.
            let _ = fs::remove_dir_all(&directory);
            fs::create_dir(&directory).expect("cannot create a directory");
            build(&directory);
            fs::write(&done, "").expect("cannot write a file");
        }
    });
    directory
}
