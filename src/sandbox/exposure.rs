//! Refuses a sandbox that would reach zhit's own files, and with them the cluster or the data of other callers.

use std::path::{Path, PathBuf};

use super::paths;
use crate::layout::Allowed;
use crate::os::{config_places, start_dir};
use crate::runtime::TemporaryBase;

/// The places that a sandbox must not reach, besides the directories of other sandboxes.
#[derive(Clone, Copy, Debug)]
pub struct OwnFiles<'a> {
    /// The secret key in use. A key in one of the default places is protected too.
    pub key: Option<&'a Path>,
    /// The runtime directory, which need not exist yet.
    pub runtime: &'a Path,
    /// The layout, which a sandbox may read but not change.
    pub layout: Option<&'a Path>,
}

/// Checks the paths that a sandbox of this process could use.
///
/// # Errors
/// If one of them contains one of zhit's files, or lies inside one of its directories.
pub fn check_exposure(allowed: &Allowed, own: OwnFiles<'_>) -> Result<(), String> {
    let home = std::env::home_dir().unwrap_or_default();
    let in_home = allowed.home.iter().map(|path| home.join(path));
    let readable = [allowed.read.clone(), allowed.write.clone(), in_home.collect()].concat();
    let system = paths::of_system(allowed.network);
    let keys = own.key.map(Path::to_owned).into_iter().chain(config_places("zhit/key"));
    let keys = keys.filter(|key| key.exists());
    let mut secrets: Vec<_> = keys.map(|key| ("secret key", key, "move the key")).collect();
    let sandboxes = TemporaryBase::path_for_sandboxes(&super::parent_of_homes());
    let move_runtime = if TemporaryBase::contains(own.runtime) {
        "move TMPDIR"
    } else {
        "move ZHIT_RUNTIME_DIR"
    };
    secrets.extend([
        ("runtime directory", own.runtime.to_owned(), move_runtime),
        ("directories of other sandboxes", sandboxes, "move TMPDIR"),
    ]);
    for (what, place, remedy) in secrets {
        let place = resolved(&place);
        let found = |paths| overlap(paths, &place).map(|path| path.display().to_string());
        let (path, remedy) = match (found(&readable), found(&system)) {
            (Some(path), _) => (path, format!("allow a narrower path, or {remedy}")),
            (None, Some(path)) => (path, format!("every sandbox may read that path, so {remedy}")),
            (None, None) => continue,
        };
        let place = place.display();
        return Err(format!(
            "cannot let the sandbox use {path}: it would reach zhit's {what} ({place}); {remedy}"
        ));
    }
    if let Some(layout) = own.layout
        && let Some(path) = can_replace(&allowed.write, layout)
    {
        let (path, layout) = (path.display(), layout.display());
        return Err(format!(
            "cannot let the sandbox write {path}: it could change zhit's layout ({layout}); allow a narrower path, or move the layout"
        ));
    }
    Ok(())
}

/// The first of the `allowed` paths that contains `place`, or lies inside it.
fn overlap<'a>(allowed: &'a [PathBuf], place: &Path) -> Option<&'a PathBuf> {
    allowed.iter().find(|path| {
        let real = start_dir().join(path).canonicalize();
        real.is_ok_and(|real| place.starts_with(&real) || real.starts_with(place))
    })
}

/// The first of the `writable` paths that contains `file`, or a symlink on the way to it.
fn can_replace<'a>(writable: &'a [PathBuf], file: &Path) -> Option<&'a PathBuf> {
    let file = absolute(file);
    writable.iter().find(|path| {
        let real = start_dir().join(path).canonicalize();
        real.is_ok_and(|real| {
            let target = paths::resolve(&file, std::slice::from_ref(&real));
            target.is_none_or(|target| target == real)
        })
    })
}

/// The absolute path without symlinks. Its last components need not exist.
fn resolved(path: &Path) -> PathBuf {
    let path = absolute(path);
    paths::resolve(&path, &[]).unwrap_or(path)
}

fn absolute(path: &Path) -> PathBuf {
    let path = start_dir().join(path);
    std::path::absolute(&path).unwrap_or(path)
}
