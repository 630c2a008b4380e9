//! A symlink to the layout file that a host's broker uses. Commands that were run without this layout mention the file
//! in their advice.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use super::{RuntimeDir, RuntimePath};

const LINK: &str = "layout";

/// Creates the link to this file, or removes the link. Only the broker may call this.
pub fn link_layout(dir: &RuntimeDir, file: Option<&Path>) {
    let link = dir.path().join(LINK);
    // If either step fails, other commands merely omit the path from their advice.
    let _ = fs::remove_file(&link);
    if let Some(file) = file {
        let _ = symlink(file, link);
    }
}

/// The path of the layout that this host's broker uses. `None` if there is no such file, or this process cannot see it.
pub fn layout_of_broker(place: &RuntimePath) -> Option<PathBuf> {
    let dir = RuntimeDir::open_readable(place).ok()??;
    dir.path().join(LINK).read_link().ok().filter(|file| file.is_file())
}
