//! A snapshot of the targets that the allowed paths resolve to.
//!
//! A copy can only narrow the rules of its template. If it followed a link that has moved since, it could read neither
//! target, so a template and its copies share one result.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use super::paths;
use crate::layout::Allowed;
use crate::os::confinement::{Grant, PathGrant};

#[derive(Debug)]
pub(super) struct Resolved {
    /// The directory against which relative paths are resolved.
    pub(super) dir: PathBuf,
    writable: Vec<PathBuf>,
    /// Each allowed path, its target, and what a process may do there.
    targets: Vec<(PathBuf, PathBuf, Grant)>,
}

impl Resolved {
    /// `dir` must be absolute. `in_home` lists additional readable paths.
    pub(super) fn new(allowed: &Allowed, in_home: &[PathBuf], dir: &Path) -> Self {
        let Allowed { read, write, list, .. } = allowed;
        let writable: Vec<_> = write
            .iter()
            .filter_map(|path| dir.join(path).canonicalize().ok())
            .collect();
        let dir = paths::resolve(dir, &writable).unwrap_or_else(|| dir.to_owned());
        let targets = (read.iter().chain(in_home).map(|path| (path, Grant::Read)))
            .chain(write.iter().map(|path| (path, Grant::Write)))
            .chain(list.iter().map(|path| (path, Grant::List)))
            .filter_map(|(path, grant)| Some((dir.join(path), paths::resolve(&dir.join(path), &writable)?, grant)))
            .collect();
        Self { dir, writable, targets }
    }

    pub(super) fn grants(&self) -> impl Iterator<Item = PathGrant> {
        self.targets.iter().map(|(_, target, grant)| grant.for_path(target))
    }

    /// The rules for the readable paths' targets in a `newer` snapshot, unless a sandbox with this one could have
    /// chosen them.
    pub(super) fn grants_from<'a>(&'a self, newer: &'a Self) -> impl Iterator<Item = PathGrant> {
        let safe = newer.targets.iter().filter(|(path, ..)| self.resolve(path).is_some());
        safe.filter(|(.., grant)| matches!(grant, Grant::Read))
            .map(|(_, target, grant)| grant.for_path(target))
    }

    /// The paths that a process may read or write, with their targets.
    fn usable(&self) -> impl Iterator<Item = (&PathBuf, &PathBuf)> {
        let usable = self.targets.iter().filter(|(.., grant)| !matches!(grant, Grant::List));
        usable.map(|(path, target, _)| (path, target))
    }

    pub(super) fn usable_paths(&self) -> impl Iterator<Item = &Path> {
        self.usable().map(|(path, _)| path.as_path())
    }

    /// Whether the rule for a directory covers this resolved path.
    pub(super) fn is_in_allowed_directory(&self, target: &Path, system: &[PathBuf]) -> bool {
        let mut granted = self.usable().map(|(_, dir)| dir).chain(system);
        granted.any(|dir| target != dir && target.starts_with(dir))
    }

    /// The target that this allowed path had when the snapshot was taken. Returns `None` if the path is not an allowed
    /// path, or if another rule, such as a directory of releases or a readable `system` path, covers its old or current
    /// target. In the latter case the link moves within the template's rules, so copies can follow it.
    pub(super) fn target_of(&self, path: &Path, system: &[PathBuf]) -> Option<&PathBuf> {
        let (_, target, grant) = self.targets.iter().find(|(allowed, ..)| allowed == path)?;
        let system = if matches!(grant, Grant::Write) { &[] } else { system };
        let is_covered = |target: &Path| {
            let others = self.usable().filter(|(allowed, _)| *allowed != path);
            let mut granted = others.map(|(_, other)| other).chain(system);
            granted.any(|other| target.starts_with(other))
        };
        let follows = is_covered(target) || self.resolve(path).is_some_and(|current| is_covered(&current));
        (!follows).then_some(target)
    }

    /// Makes a command's program absolute, unless it is a name for `PATH`.
    pub(super) fn locate(&self, program: &OsStr) -> OsString {
        if program.as_encoded_bytes().contains(&b'/') {
            self.dir.join(program).components().collect::<PathBuf>().into()
        } else {
            program.to_owned()
        }
    }

    /// Resolves a path to its current target, without using the snapshot. See [`paths::resolve`].
    pub(super) fn resolve(&self, path: &Path) -> Option<PathBuf> {
        paths::resolve(&self.dir.join(path), &self.writable)
    }
}
