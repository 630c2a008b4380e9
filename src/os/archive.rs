//! A directory of files for users to read later: crash reports and recorded Hits. The oldest files are removed when
//! there are too many, or they are too large or too old.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use rustix::fs::{Access, OFlags, access};

use super::{clock, locate};

/// Limits on what an archive keeps.
#[derive(Clone, Copy, Debug)]
pub struct ArchiveLimits {
    /// Number of files.
    pub files: usize,
    /// Total size of all files.
    pub bytes: u64,
    /// Time since a file was last modified.
    pub age: Duration,
}

/// The directory. Its files contain user data, so only their owner can read them.
#[derive(Clone, Debug)]
pub struct Archive {
    dir: PathBuf,
    /// The suffix of the file names, which begin with a worker's number. Other files in the directory are never
    /// removed.
    suffix: &'static str,
    limits: ArchiveLimits,
}

/// What an archive contained when it was last listed, plus this process's changes since then.
#[derive(Debug, Default)]
pub struct Inventory {
    /// The modification time and path of each listed file, newest first.
    listed: Vec<(SystemTime, PathBuf)>,
    files: usize,
    bytes: u64,
}

impl Inventory {
    /// Counts new files and bytes.
    pub const fn add(&mut self, files: usize, bytes: u64) {
        self.files += files;
        self.bytes += bytes;
    }

    /// Removes a file. If it is already gone, the totals stay: another worker that shares the directory has used its
    /// room for a new file.
    pub fn remove(&mut self, path: &Path) {
        if let Ok(found) = fs::symlink_metadata(path)
            && fs::remove_file(path).is_ok()
        {
            self.files = self.files.saturating_sub(1);
            self.bytes = self.bytes.saturating_sub(found.len());
        }
    }
}

impl Archive {
    /// An archive in this directory, which may not exist yet.
    pub fn new(dir: PathBuf, suffix: &'static str, limits: ArchiveLimits) -> Self {
        Self { dir, suffix, limits }
    }

    /// Creates the directory if it is missing, and checks that files can be created there.
    pub fn prepare(&self) -> io::Result<()> {
        let dir = locate(&self.dir);
        DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;
        Ok(access(&dir, Access::WRITE_OK | Access::EXEC_OK)?)
    }

    /// The path of a file, given its name without the suffix.
    pub fn path_of(&self, name: &str) -> PathBuf {
        locate(&self.dir).join(format!("{name}{}", self.suffix))
    }

    /// Opens the named file for appending, creating it and the directory if necessary.
    pub fn append(&self, name: &str) -> io::Result<File> {
        self.prepare()?;
        let mut options = OpenOptions::new();
        let flags = (OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed();
        options.append(true).create(true).mode(0o600).custom_flags(flags);
        options.open(self.path_of(name))
    }

    /// Removes the files that exceed the limits, oldest first, except those in `open`. This examines every file.
    pub fn prune(&self, open: &BTreeSet<PathBuf>) -> Inventory {
        let mut inventory = Inventory::default();
        let now = clock::system_time();
        let (mut count, mut bytes) = (0, 0);
        for (changed, size, path) in self.files() {
            count += 1;
            bytes += size;
            let age = now.duration_since(changed).unwrap_or_default();
            let is_too_much = count > self.limits.files || bytes > self.limits.bytes || age > self.limits.age;
            if is_too_much && !open.contains(&path) {
                let _ = fs::remove_file(path);
            } else {
                inventory.add(1, size);
                inventory.listed.push((changed, path));
            }
        }
        inventory
    }

    /// Like [`prune`](Self::prune), but examines only the oldest files of `inventory`, and ignores the age limit.
    /// Returns false if removing these was not enough, or if the inventory is out of date.
    pub fn make_room(&self, inventory: &mut Inventory, open: &BTreeSet<PathBuf>) -> bool {
        // If a user has deleted files, there may be room already. Counting names costs far less than examining files.
        if self.is_exceeded_by(inventory) && self.entries().count() < inventory.files {
            return false;
        }
        while self.is_exceeded_by(inventory) {
            let Some((changed, path)) = inventory.listed.pop() else {
                return false;
            };
            let modified = fs::symlink_metadata(&path).and_then(|found| found.modified());
            if modified.is_ok_and(|modified| modified == changed) && !open.contains(&path) {
                inventory.remove(&path);
            }
        }
        true
    }

    const fn is_exceeded_by(&self, inventory: &Inventory) -> bool {
        inventory.files > self.limits.files || inventory.bytes > self.limits.bytes
    }

    /// The entries of the directory that are named like our files.
    fn entries(&self) -> impl Iterator<Item = fs::DirEntry> {
        let is_ours = |name: OsString| match name.as_encoded_bytes() {
            [b'w', b'0'..=b'9', rest @ ..] => rest.ends_with(self.suffix.as_bytes()),
            _ => false,
        };
        let entries = fs::read_dir(locate(&self.dir)).into_iter().flatten().flatten();
        entries.filter(move |entry| is_ours(entry.file_name()))
    }

    /// The modification time, size and path of each file, newest first.
    fn files(&self) -> Vec<(SystemTime, u64, PathBuf)> {
        let found = self.entries().filter_map(|entry| {
            let found = entry.metadata().ok().filter(fs::Metadata::is_file)?;
            Some((found.modified().ok()?, found.len(), entry.path()))
        });
        let mut files: Vec<_> = found.collect();
        files.sort_unstable_by(|one, other| other.cmp(one));
        files
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    const DAY: Duration = Duration::from_secs(24 * 3600);

    /// An archive of 10-byte files with the given ages in days.
    fn archive(dir: &Path, limits: ArchiveLimits, ages: &[u32]) -> Archive {
        let archive = Archive::new(dir.join("new/archive"), ".txt", limits);
        for age in ages {
            let mut file = archive.append(&format!("w{age}")).unwrap();
            file.write_all(b"0123456789").unwrap();
            file.set_modified(clock::system_time() - DAY * *age).unwrap();
        }
        archive
    }

    fn names(archive: &Archive) -> Vec<String> {
        let entries = fs::read_dir(&archive.dir).unwrap();
        let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let mut names: Vec<_> = names.collect();
        names.sort();
        names
    }

    #[test]
    fn the_oldest_files_are_removed_at_each_limit() {
        let all = ArchiveLimits {
            files: 9,
            bytes: 90,
            age: DAY * 9,
        };
        for limits in [
            ArchiveLimits { files: 2, ..all },
            ArchiveLimits { bytes: 29, ..all },
            ArchiveLimits { age: DAY * 3, ..all },
        ] {
            let dir = tempfile::tempdir().unwrap();
            let archive = archive(dir.path(), limits, &[1, 4, 2, 8]);
            archive.prune(&[archive.path_of("w8")].into());
            assert_eq!(names(&archive), ["w1.txt", "w2.txt", "w8.txt"], "{limits:?}");
        }
    }

    #[test]
    fn workers_that_share_a_full_directory_make_room_without_listing_it() {
        let all = ArchiveLimits {
            files: 9,
            bytes: 90,
            age: DAY * 9,
        };
        for limits in [ArchiveLimits { files: 4, ..all }, ArchiveLimits { bytes: 40, ..all }] {
            let dir = tempfile::tempdir().unwrap();
            let shared = archive(dir.path(), limits, &[5, 6, 7, 8]);
            let none = BTreeSet::new();
            let (mut one, mut other) = (shared.prune(&none), shared.prune(&none));
            let add = |inventory: &mut Inventory, age: u32| {
                archive(dir.path(), limits, &[age]);
                inventory.add(1, 10);
                shared.make_room(inventory, &none)
            };
            assert!(add(&mut one, 4) && add(&mut other, 3));
            assert_eq!(names(&shared), ["w3.txt", "w4.txt", "w5.txt", "w6.txt"]);
            // A file that has changed since the listing is no longer the oldest.
            shared.append("w6").unwrap().set_modified(clock::system_time()).unwrap();
            assert!(add(&mut one, 2));
            assert_eq!(names(&shared), ["w2.txt", "w3.txt", "w4.txt", "w6.txt"]);
            assert!(!add(&mut one, 1), "the listed files are used up");
        }
    }

    #[test]
    fn no_file_is_removed_if_a_user_has_already_made_room() {
        let limits = ArchiveLimits {
            files: 4,
            bytes: 90,
            age: DAY * 9,
        };
        let (dir, none) = (tempfile::tempdir().unwrap(), BTreeSet::new());
        let full = archive(dir.path(), limits, &[5, 6, 7, 8]);
        let mut inventory = full.prune(&none);
        for name in ["w7", "w8"] {
            fs::remove_file(full.path_of(name)).unwrap();
        }
        archive(dir.path(), limits, &[1]);
        inventory.add(1, 10);
        assert!(!full.make_room(&mut inventory, &none));
        assert_eq!(names(&full), ["w1.txt", "w5.txt", "w6.txt"]);
    }

    #[test]
    fn other_files_stay_and_only_the_owner_can_read_ours() {
        let dir = tempfile::tempdir().unwrap();
        let none = ArchiveLimits {
            files: 0,
            bytes: 0,
            age: Duration::ZERO,
        };
        let archive = archive(dir.path(), none, &[1]);
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&archive.dir), mode(&archive.path_of("w1"))), (0o700, 0o600));
        for name in ["letter", "w1", "saved.txt"] {
            fs::write(archive.dir.join(name), "x").unwrap();
        }
        fs::create_dir(archive.dir.join("w2.txt")).unwrap();
        archive.prune(&BTreeSet::new());
        assert_eq!(names(&archive), ["letter", "saved.txt", "w1", "w2.txt"]);
    }
}
