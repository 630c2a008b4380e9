//! Finds and reads the layout file.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Seek as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};

use rustix::fs::{MemfdFlags, memfd_create};
use zhit_core::text;

use super::LAYOUT_BYTES_MAX;
use crate::os::config_places;
use crate::sync;
use crate::term::Stdin;

/// zhit's directory within the configuration directory of a user or a machine.
const DIRECTORY: &str = "zhit";

/// The file names to look for, in order of precedence.
const NAMES: [&str; 2] = ["layout.yaml", "layout.yml"];

/// This path means stdin.
pub const STDIN: &str = "-";

/// Caches layouts that were read from a pipe or from stdin, because those can be read only once.
static STREAMS: Mutex<BTreeMap<PathBuf, String>> = Mutex::new(BTreeMap::new());

/// The result of a search in the usual places.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Search {
    /// The file. It may be unreadable.
    pub file: Option<PathBuf>,
    /// Reasons why the search may have missed a layout.
    pub doubts: Vec<String>,
}

/// Looks for the layout of this user, or else of this machine.
pub fn find() -> Search {
    let mut search = Search::default();
    for directory in config_places(DIRECTORY) {
        if let Err(error) = search.look_in(&directory) {
            let directory = directory.display();
            search
                .doubts
                .push(format!("cannot look for a layout in {directory}: {error}"));
        }
        if search.file.is_some() {
            break;
        }
    }
    search
}

impl Search {
    fn look_in(&mut self, directory: &Path) -> io::Result<()> {
        for path in NAMES.map(|name| directory.join(name)) {
            // A link counts even if its target is missing, because it is meant to be the layout.
            match fs::symlink_metadata(&path) {
                Ok(_) => match &self.file {
                    None => self.file = Some(path),
                    Some(first) => self.doubts.push(format!(
                        "there are two layouts, and zhit reads only {}: remove {}",
                        first.display(),
                        path.display()
                    )),
                },
                Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {}
                Err(error) => return Err(error),
            }
        }
        if self.file.is_none()
            && let Ok(entries) = fs::read_dir(directory)
        {
            let names = entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
            self.doubts.extend(names.filter(|name| is_misnamed(name)).map(|name| {
                let path = directory.join(name);
                format!("cannot use {} as the layout: rename it to {}", path.display(), NAMES[0])
            }));
        }
        Ok(())
    }
}

/// Whether the file is probably meant to be the layout: editors and browsers append `.txt` or ` (1)`, JSON is valid
/// YAML, and other programs use `config.yaml` or a file named after themselves.
fn is_misnamed(name: &str) -> bool {
    let name = name.trim().to_ascii_lowercase();
    let is_named = ["layout", "config", DIRECTORY]
        .iter()
        .any(|start| name.starts_with(start));
    let has_end = [".yaml", ".yml", ".txt", ".json"].iter().any(|end| name.ends_with(end));
    name == "layout" || (is_named && has_end)
}

/// Reads the text of a layout. The path may also be a pipe, such as `/dev/fd/63`, or `-` for stdin, whose text is
/// cached for later calls. `advice` tells the user what to do if the file does not exist.
pub fn read_file(path: &Path, advice: &str) -> Result<String, String> {
    let name = name_of(path);
    if let Some(text) = streams().get(&absolute(path.to_owned())) {
        return Ok(text.clone());
    }
    let (bytes, is_stream) = read_bytes(path)
        .map_err(|error| format!("cannot read the layout {name}: {}", cause_of(path, &error, advice)))?;
    if bytes.len() > LAYOUT_BYTES_MAX {
        return Err(format!(
            "{name}: the file exceeds the 1 MiB limit for a layout: check the path"
        ));
    }
    let text = text::decode(bytes).map_err(|text::TextPosition { line, column }| {
        format!("{name}:{line}:{column}: this is not UTF-8 text: save the file as UTF-8")
    })?;
    if is_stream {
        streams().insert(absolute(path.to_owned()), text.clone());
    }
    Ok(text)
}

/// The name of a layout's file in messages.
pub fn name_of(path: &Path) -> String {
    if path == Path::new(STDIN) {
        "stdin".to_owned()
    } else {
        path.display().to_string()
    }
}

/// The absolute path of a layout file, for processes in other working directories.
pub fn absolute(path: PathBuf) -> PathBuf {
    if path == Path::new(STDIN) {
        return path;
    }
    std::path::absolute(&path).unwrap_or(path)
}

/// The directory of a layout file, or `None` if the layout came from a pipe or from stdin.
pub(super) fn directory_of(path: &Path) -> Option<&Path> {
    let is_descriptor = ["/dev/stdin", "/dev/fd", "/proc/self/fd"]
        .iter()
        .any(|start| path.starts_with(start));
    let parent = path.parent()?;
    if is_descriptor || streams().contains_key(path) {
        return None;
    }
    Some(parent)
}

fn streams() -> MutexGuard<'static, BTreeMap<PathBuf, String>> {
    sync::lock(&STREAMS)
}

/// Reads at most one byte more than the size limit for a layout. Also returns whether the source can be read only once.
fn read_bytes(path: &Path) -> io::Result<(Vec<u8>, bool)> {
    let read = |source: &mut dyn Read| -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        source.take(LAYOUT_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
        Ok(bytes)
    };
    if path == Path::new(STDIN) {
        return Ok((read(&mut Stdin)?, true));
    }
    let mut file = File::open(path)?;
    let is_stream = !file.metadata()?.is_file();
    Ok((read(&mut file)?, is_stream))
}

/// Why a file cannot be read, and what to do.
fn cause_of(path: &Path, error: &io::Error, advice: &str) -> String {
    match (error.kind(), fs::read_link(path)) {
        (io::ErrorKind::NotFound, Ok(target)) => format!(
            "it is a link to {}, which does not exist: restore that file, or remove the link",
            target.display()
        ),
        (io::ErrorKind::IsADirectory, _) => match NAMES.map(|name| path.join(name)).into_iter().find(|file| file.exists()) {
            Some(file) => format!("it is a directory: name the file in it, {}", file.display()),
            None => "it is a directory: replace it with the file. Docker creates a directory if the file to mount does not exist"
                .to_owned(),
        },
        _ => format!("{error}; {advice}"),
    }
}

/// If this layout came from a pipe or from stdin, copies its text to a file that another process can read.
pub fn copy_of_stream(path: &Path) -> Option<io::Result<File>> {
    let text = streams().get(path).cloned()?;
    let copy = || {
        let mut file = File::from(memfd_create("layout", MemfdFlags::CLOEXEC)?);
        file.write_all(text.as_bytes())?;
        file.rewind()?;
        Ok(file)
    };
    Some(copy())
}
