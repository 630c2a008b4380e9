//! Detects changes to files and directories. It compares their metadata on every call, so it sees a change as soon as
//! it is made, on any kind of file system.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Metadata};
use std::os::fd::AsFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use tracing::warn;

/// The maximum number of files and directories to watch. Every caller waits for a scan of them all, at a few
/// microseconds each.
pub const WATCHED_FILES_MAX: usize = 10_000;

/// Directories in which tools store generated or downloaded files.
const IGNORED_NAMES: [&str; 3] = ["__pycache__", "node_modules", VIM_PROBE];

/// Vim creates this file to test whether it may write to a directory.
const VIM_PROBE: &str = "4913";

/// Suffixes of backups, swap files, logs and crash reports.
const IGNORED_ENDS: [&str; 8] = ["~", "#", ".swp", ".swx", ".tmp", ".pyc", ".log", ".zhit.txt"];

/// Device and inode.
type FileId = (u64, u64);

/// A file's id, size and ctime. The stamp changes after a write, a chmod, or a rename over the file.
type Stamp = (FileId, u64, i64, i64);

/// A change since the last scan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// One of the files that are new, changed or removed.
    pub path: PathBuf,
    /// Whether one of the named paths is currently missing, for example while a linker replaces a program.
    pub is_incomplete: bool,
}

/// The watched paths, and the state of their files at the last scan.
#[derive(Debug)]
pub struct WatchedFiles {
    paths: Vec<PathBuf>,
    /// Files and directories that this process writes to, which the scan ignores.
    outputs: Vec<PathBuf>,
    /// The files of stdout and stderr.
    streams: Vec<FileId>,
    stamps: BTreeMap<PathBuf, Stamp>,
    /// Whether the last scan reached the limit.
    is_at_limit: bool,
}

impl WatchedFiles {
    /// Performs the first scan. `outputs` are ignored within directories, because logging a change would otherwise
    /// cause the next one.
    ///
    /// # Errors
    /// A message for the user if there are more than [`WATCHED_FILES_MAX`] files.
    pub fn new(paths: Vec<PathBuf>, outputs: Vec<PathBuf>) -> Result<Self, String> {
        let streams = [std::io::stdout().as_fd(), std::io::stderr().as_fd()].map(|fd| fd.try_clone_to_owned());
        let streams = streams.into_iter().flatten().flat_map(|fd| File::from(fd).metadata());
        let mut files = Self {
            paths,
            outputs,
            streams: streams.map(|found| id_of(&found)).collect(),
            stamps: BTreeMap::new(),
            is_at_limit: false,
        };
        let (stamps, limit_reached_in) = files.scan();
        if let Some(dir) = limit_reached_in {
            return Err(too_many(dir));
        }
        files.stamps = stamps;
        Ok(files)
    }

    /// Scans all files; returns `None` if nothing has changed since the last scan.
    pub fn take_change(&mut self) -> Option<Change> {
        let (current, limit_reached_in) = self.scan();
        if let Some(dir) = limit_reached_in
            && !self.is_at_limit
        {
            warn!("{}; until then, some edits are missed", too_many(dir));
        }
        self.is_at_limit = limit_reached_in.is_some();
        let before = std::mem::replace(&mut self.stamps, current);
        let changed = self
            .stamps
            .iter()
            .find(|(path, stamp)| before.get(*path) != Some(stamp));
        let (path, _) = changed.or_else(|| before.iter().find(|(path, _)| !self.stamps.contains_key(*path)))?;
        Some(Change {
            path: path.clone(),
            is_incomplete: self.paths.iter().any(|path| !path.exists()),
        })
    }

    /// Returns the current stamps, and the named directory in which the limit was reached, if any.
    fn scan(&self) -> (BTreeMap<PathBuf, Stamp>, Option<&Path>) {
        let outputs = self.outputs.iter().flat_map(fs::metadata).map(|found| id_of(&found));
        // Visited directories are added to this set too, because symlinks can form a cycle.
        let mut skipped: BTreeSet<FileId> = outputs.chain(self.streams.iter().copied()).collect();
        let mut stamps = BTreeMap::new();
        let mut room = WATCHED_FILES_MAX;
        let mut limit_reached_in = None;
        for named in &self.paths {
            let mut open = vec![named.clone()];
            while let Some(path) = open.pop() {
                let Ok(found) = fs::metadata(&path) else { continue };
                if skipped.contains(&id_of(&found)) {
                    continue;
                }
                if found.is_file() && (path == *named || !is_core_file(&path)) {
                    stamps.insert(path, (id_of(&found), found.len(), found.ctime(), found.ctime_nsec()));
                } else if found.is_dir() && skipped.insert(id_of(&found)) {
                    let Ok(entries) = fs::read_dir(&path) else { continue };
                    let mut entries = entries
                        .flatten()
                        .filter(|entry| !is_ignored(&entry.file_name().to_string_lossy()));
                    let before = open.len();
                    open.extend(entries.by_ref().take(room).map(|entry| entry.path()));
                    room -= open.len() - before;
                    if limit_reached_in.is_none() && entries.next().is_some() {
                        limit_reached_in = Some(named.as_path());
                    }
                }
            }
        }
        (stamps, limit_reached_in)
    }
}

fn too_many(dir: &Path) -> String {
    format!(
        "cannot watch {}: there are more than {WATCHED_FILES_MAX} files; list only the directories that contain your own code",
        dir.display()
    )
}

/// Whether the kernel gives this name to a core file: `core`, `core.4711` or `core.python3.4711`.
fn is_core_file(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let last = name.strip_prefix("core.").and_then(|rest| rest.rsplit('.').next());
    name == "core" || last.is_some_and(|last| last.parse::<u64>().is_ok())
}

fn id_of(found: &Metadata) -> FileId {
    (found.dev(), found.ino())
}

/// Whether to skip a file or directory with this name because it does not contain code.
fn is_ignored(name: &str) -> bool {
    name.starts_with('.') || IGNORED_NAMES.contains(&name) || IGNORED_ENDS.iter().any(|end| name.ends_with(end))
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;

    use super::*;

    fn changed(files: &mut WatchedFiles) -> Option<(PathBuf, bool)> {
        files.take_change().map(|change| (change.path, change.is_incomplete))
    }

    #[test]
    fn each_step_of_saving_a_file_is_one_change() {
        let dir = tempfile::tempdir().unwrap();
        let [path, new] = ["app.py", "new"].map(|name| dir.path().join(name));
        fs::write(&path, "1").unwrap();
        let mut files = WatchedFiles::new(vec![path.clone()], Vec::new()).unwrap();
        fs::write(&new, "2").unwrap();
        assert_eq!(changed(&mut files), None);
        fs::rename(&new, &path).unwrap();
        assert_eq!(changed(&mut files), Some((path.clone(), false)));
        assert_eq!(changed(&mut files), None);
        fs::remove_file(&path).unwrap();
        assert_eq!(changed(&mut files), Some((path.clone(), true)));
        fs::write(&path, "3").unwrap();
        assert_eq!(changed(&mut files), Some((path, false)));
    }

    #[test]
    fn in_a_directory_only_code_counts() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name| dir.path().join(name);
        let mut files = WatchedFiles::new(vec![dir.path().to_owned()], vec![at("records")]).unwrap();
        for name in [".git", "__pycache__", "records", "lib"] {
            fs::create_dir(at(name)).unwrap();
        }
        for name in [
            ".git/HEAD",
            "__pycache__/a",
            "records/1",
            ".a.py.swp",
            "a.py~",
            "#a.py#",
            "4913",
            "a.log",
            "core",
            "core.4711",
            "w1-4711.zhit.txt",
        ] {
            fs::write(at(name), "x").unwrap();
        }
        let _socket = UnixListener::bind(at("app.sock")).unwrap();
        std::os::unix::fs::symlink("..", at("lib/circle")).unwrap();
        assert_eq!(changed(&mut files), None);
        fs::write(at("lib/a.py"), "x").unwrap();
        assert_eq!(changed(&mut files), Some((at("lib/a.py"), false)));
        fs::create_dir(at("lib/core")).unwrap();
        fs::write(at("lib/core/core.py"), "x").unwrap();
        assert_eq!(changed(&mut files), Some((at("lib/core/core.py"), false)));
    }

    #[test]
    fn too_many_files_are_refused() {
        let dir = tempfile::tempdir().unwrap();
        let watch = || WatchedFiles::new(vec![dir.path().to_owned()], Vec::new());
        for number in 0..WATCHED_FILES_MAX {
            File::create(dir.path().join(format!("f{number}"))).unwrap();
        }
        watch().unwrap();
        File::create(dir.path().join("last")).unwrap();
        assert!(watch().unwrap_err().contains("more than 10000 files"));
    }
}
