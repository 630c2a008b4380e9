//! Startup warnings about a sandbox that protects or allows less than its user expects.

use std::ffi::OsString;
use std::fs::File;
use std::io::Read as _;
use std::path::{Component, Path, PathBuf};

use super::{Sandbox, paths};
use crate::layout::Handler;
use crate::os::path_of;
use crate::term::shell;

/// Linux reads this much of a script's first line.
const FIRST_LINE_BYTES: u64 = 256;

/// Programs look for files in these directories below `HOME`, and often continue silently without them.
const SEARCHED_IN_HOME: [&str; 4] = [".fonts", ".local/share/fonts", ".config", ".cache"];

/// A path as the user wrote it, and its canonical form.
type Named<'a> = (&'a PathBuf, PathBuf);

/// Returns all warnings.
pub(super) fn of(sandbox: &Sandbox, handler: &Handler) -> Vec<String> {
    let allowed = &sandbox.allowed;
    let writable = named(&allowed.write);
    let in_home = sandbox.paths_in_home();
    let chosen = [named(&allowed.read), named(&in_home), writable.clone()].concat();
    let open = [chosen.clone(), named(&sandbox.system)].concat();
    let mut doubts = Vec::new();
    if !sandbox.guards.stops_signals() {
        doubts.push(
            "a sandbox can send signals to all processes of its user, because this kernel is older than Linux 6.12"
                .to_owned(),
        );
    }
    let writable: Vec<_> = writable.into_iter().map(|(_, real)| real).collect();
    for (path, real) in &chosen {
        doubts.extend(without_effect(path, real, &writable));
    }
    // A keeper chooses the command and its paths itself, and its pool warns about `HOME`.
    if allowed.keeper.is_some() {
        return doubts;
    }
    let words = match handler.started_program() {
        Some(Handler::Command(words)) => {
            doubts.extend(files_of(words).iter().filter_map(|file| closed(file, &open)));
            words.as_slice()
        }
        Some(Handler::Shell(text)) => std::slice::from_ref(text),
        _ => &[],
    };
    if allowed.env.iter().any(|name| name == "HOME") {
        doubts.push(
            "--allow-env HOME has no effect, because the sandbox's HOME is its private directory; use --allow-home PATH for each \
             path that the program needs there"
                .to_owned(),
        );
    }
    for path in allowed.read.iter().chain(&allowed.write) {
        if !is_own(path, words) {
            doubts.extend(not_in_home(path, sandbox));
        }
    }
    doubts
}

/// Whether the command mentions this path, or the path contains the command's program or one of its files. The program
/// finds such a path without looking in `HOME`.
fn is_own(path: &Path, words: &[OsString]) -> bool {
    let Ok(real) = path.canonicalize() else {
        return false;
    };
    let name = path.components().as_path().to_string_lossy();
    let program = words.first().and_then(|word| path_of(word));
    let is_inside =
        |file: &PathBuf| file.starts_with(path) || file.canonicalize().is_ok_and(|file| file.starts_with(&real));
    words.iter().any(|word| word.to_string_lossy().contains(&*name))
        || program.iter().chain(&files_of(words)).any(is_inside)
}

/// Returns a warning if programs would look for this allowed path below their `HOME`.
fn not_in_home(path: &Path, sandbox: &Sandbox) -> Option<String> {
    if !path.is_absolute() {
        return None;
    }
    let name = path.strip_prefix(&sandbox.user_home).ok()?;
    let is_searched = SEARCHED_IN_HOME.iter().any(|dir| name.starts_with(dir));
    let is_linked = sandbox.in_home.iter().any(|linked| name.starts_with(linked));
    let name = name.display();
    let path = shell::quote(path);
    (is_searched && !is_linked).then(|| {
        format!("the sandbox has its own HOME, so a program does not find ~/{name} there; if it looks there, add --allow-home {path}")
    })
}

fn named(paths: &[PathBuf]) -> Vec<Named<'_>> {
    paths
        .iter()
        .filter_map(|path| Some((path, path.canonicalize().ok()?)))
        .collect()
}

/// Returns a warning if the sandbox cannot use an allowed path by this name. `real` is its canonical form.
fn without_effect(path: &Path, real: &Path, writable: &[PathBuf]) -> Option<String> {
    let is_covered = writable.iter().any(|dir| real.starts_with(dir));
    let why = if !is_covered && paths::resolve(&std::path::absolute(path).ok()?, writable).is_none() {
        "it leads through a directory that the sandbox may change"
    } else if path.is_relative() && path.components().any(|part| part == Component::ParentDir) {
        "it starts in another directory"
    } else {
        return None;
    };
    Some(format!(
        "the sandbox cannot use the name {}, because {why}; write {}",
        path.display(),
        real.display()
    ))
}

/// The arguments of a command that are files, and the interpreter of its script.
fn files_of(words: &[OsString]) -> Vec<PathBuf> {
    let interpreter = || {
        let mut start = Vec::new();
        let script = File::open(path_of(words.first()?).filter(|path| path.is_file())?).ok()?;
        script.take(FIRST_LINE_BYTES).read_to_end(&mut start).ok()?;
        Some(
            String::from_utf8_lossy(start.strip_prefix(b"#!")?)
                .split_whitespace()
                .next()?
                .into(),
        )
    };
    let all = words.iter().skip(1).map(PathBuf::from).chain(interpreter());
    all.filter(|file| file.is_file()).collect()
}

/// Returns a warning if no `open` path contains this file.
fn closed(file: &Path, open: &[Named<'_>]) -> Option<String> {
    let real = file.canonicalize().ok()?;
    let file = shell::quote(file);
    let text = format!("the sandbox cannot read {file}; if the program needs it, add --allow-read {file}");
    open.iter().all(|(_, path)| !real.starts_with(path)).then_some(text)
}
