//! A directory of files for users to read later: crash reports and recorded Hits. The oldest files are removed when there
//! are too many, or they are too large or too old.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use rustix::fs::{Access, OFlags, access};

use super::clock;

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
    /// The suffix of the file names, which begin with a worker's number. Other files in the directory are never removed.
    suffix: &'static str,
    limits: ArchiveLimits,
}

impl Archive {
    /// An archive in this directory, which may not exist yet.
    pub fn new(dir: PathBuf, suffix: &'static str, limits: ArchiveLimits) -> Self {
        Self { dir, suffix, limits }
    }

    /// Creates the directory if it is missing, and checks that files can be created there.
    pub fn prepare(&self) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.dir)?;
        Ok(access(&self.dir, Access::WRITE_OK | Access::EXEC_OK)?)
    }

    /// The path of a file, given its name without the suffix.
    pub fn path_of(&self, name: &str) -> PathBuf {
        self.dir.join(format!("{name}{}", self.suffix))
    }

    /// Opens the named file for appending, creating it and the directory if necessary.
    pub fn append(&self, name: &str) -> io::Result<File> {
        self.prepare()?;
        let mut options = OpenOptions::new();
        let flags = (OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed();
        options.append(true).create(true).mode(0o600).custom_flags(flags);
        options.open(self.path_of(name))
    }

    /// Removes the files that exceed the limits, oldest first, except those in `open`.
    pub fn prune(&self, open: &BTreeSet<PathBuf>) {
        let now = clock::system_time();
        let (mut count, mut bytes) = (0, 0);
        for (changed, size, path) in self.files() {
            count += 1;
            bytes += size;
            let age = now.duration_since(changed).unwrap_or_default();
            let is_too_much = count > self.limits.files || bytes > self.limits.bytes || age > self.limits.age;
            if is_too_much && !open.contains(&path) {
                let _ = fs::remove_file(path);
            }
        }
    }

    /// The modification time, size and path of each file, newest first.
    fn files(&self) -> Vec<(SystemTime, u64, PathBuf)> {
        let is_ours = |name: OsString| match name.as_encoded_bytes() {
            [b'w', b'0'..=b'9', rest @ ..] => rest.ends_with(self.suffix.as_bytes()),
            _ => false,
        };
        let entries = fs::read_dir(&self.dir).into_iter().flatten().flatten();
        let found = entries.filter(|entry| is_ours(entry.file_name())).filter_map(|entry| {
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
    use std::path::Path;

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
