//! Files that the user names: resolves paths from the environment, and reads with a size limit, because a wrong name
//! can lead to a huge file or an endless device.

use std::ffi::{OsStr, OsString};
use std::fs::{File, Metadata};
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use zhit_core::text;

/// Where the C library looks for programs if PATH is not set.
const DEFAULT_PATH: &str = "/bin:/usr/bin";

/// The maximum number of symlinks that the kernel follows in one path.
const LINKS_MAX: usize = 40;

/// Places for a configuration file of this name: the user's directory (`$XDG_CONFIG_HOME` or `~/.config`), then the
/// machine's (`$ZHIT_ETC` or `/etc`).
pub fn config_places(name: &str) -> Vec<PathBuf> {
    let mut places = Vec::new();
    if let Some(config) = std::env::var_os("XDG_CONFIG_HOME")
        && Path::new(&config).is_absolute()
    {
        places.push(Path::new(&config).join(name));
    } else if let Some(home) = std::env::var_os("HOME")
        && !home.is_empty()
    {
        places.push(Path::new(&home).join(".config").join(name));
    }
    let etc = match std::env::var_os("ZHIT_ETC") {
        Some(etc) if !etc.is_empty() => typed_path(etc),
        _ => PathBuf::from("/etc"),
    };
    places.push(etc.join(name));
    places
}

/// The path that the user meant. Environment files for services and containers are not read by a shell, so a path from
/// one may still contain quotes, a carriage return, or `~` for the home directory.
pub fn typed_path(typed: OsString) -> PathBuf {
    let path = PathBuf::from(typed);
    let Some(typed) = path.to_str() else {
        return path;
    };
    if path.symlink_metadata().is_ok() {
        return path;
    }
    let value = text::value(typed);
    match (value.strip_prefix("~/"), std::env::home_dir()) {
        (Some(rest), Some(home)) => home.join(rest),
        _ => value.into(),
    }
}

/// The directories in which the C library looks for programs.
pub fn search_path() -> OsString {
    std::env::var_os("PATH").unwrap_or_else(|| DEFAULT_PATH.into())
}

/// Finds an existing program, either at the given path or on PATH, as execvp(3) does.
pub fn path_of(program: &OsStr) -> Option<PathBuf> {
    path_in(Path::new(""), program)
}

/// Like [`path_of`], for a process that starts in `working_dir`.
pub fn path_in(working_dir: &Path, program: &OsStr) -> Option<PathBuf> {
    if program.as_encoded_bytes().contains(&b'/') {
        return Some(working_dir.join(program)).filter(|path| path.exists());
    }
    let path = search_path();
    let files = || {
        std::env::split_paths(&path)
            .map(|dir| working_dir.join(dir).join(program))
            .filter(|path| path.is_file())
    };
    // Like execvp(3), keep searching if a file is not executable.
    let may_run = |path: &PathBuf| rustix::fs::access(path, rustix::fs::Access::EXEC_OK).is_ok();
    files().find(may_run).or_else(|| files().next())
}

/// The directory on the way to `path` that this user may not enter, if there is one. It may lie behind a symlink.
pub fn closed_directory(path: &Path) -> Option<PathBuf> {
    let is_denied =
        |found: io::Result<Metadata>| found.is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied);
    let mut path = std::path::absolute(path).ok()?;
    for _ in 0..LINKS_MAX {
        let first_denied = path
            .ancestors()
            .take_while(|level| is_denied(level.metadata()))
            .last()?;
        let parent = first_denied.parent()?;
        match first_denied.read_link() {
            Ok(target) => path = parent.join(target),
            Err(_) => return Some(parent.canonicalize().unwrap_or_else(|_| parent.to_owned())),
        }
    }
    None
}

/// The working directory when this process started.
struct StartDir {
    /// Its path without symlinks.
    real: Option<PathBuf>,
    /// `$PWD`, if that led there.
    named: Option<PathBuf>,
}

impl StartDir {
    fn get() -> &'static Self {
        static DIR: OnceLock<StartDir> = OnceLock::new();
        let named = || {
            let dir = PathBuf::from(std::env::var_os("PWD")?);
            let id = |found: Metadata| (found.dev(), found.ino());
            let is_here = id(dir.metadata().ok()?) == id(Path::new(".").metadata().ok()?);
            (dir.is_absolute() && is_here).then_some(dir)
        };
        DIR.get_or_init(|| Self {
            real: std::env::current_dir().ok(),
            named: named(),
        })
    }
}

/// The working directory as the user named it, or else `.`. If that path contains a symlink to the latest release, each
/// server starts in whichever release the link points to at the time. Call this early, because it compares the name
/// with the directory only once.
pub fn start_dir() -> &'static Path {
    StartDir::get().named.as_deref().unwrap_or(Path::new("."))
}

/// The path that the working directory had at the start, even if it has been moved or deleted since.
pub fn original_dir() -> Option<&'static Path> {
    StartDir::get().real.as_deref()
}

/// Where a path that the user wrote leads now. A relative one begins in the [`original_dir`] or, once that release has
/// been deleted, in the [`start_dir`]. If neither exists, it stays relative, so that creating it cannot recreate them.
pub fn locate(path: &Path) -> PathBuf {
    if path.is_absolute() {
        return path.to_owned();
    }
    let StartDir { real, named } = StartDir::get();
    let dir = [real, named].into_iter().flatten().find(|dir| dir.is_dir());
    let found = dir.and_then(|dir| std::path::absolute(dir.join(path)).ok());
    found.unwrap_or_else(|| path.to_owned())
}

/// Reads a file or pipe. `what` describes the expected kind of file, for the error message.
///
/// # Errors
/// If it cannot be read, or is larger than `mib_max` MiB.
pub fn read_limited(path: &Path, mib_max: usize, what: &str) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let bytes_max = mib_max * 1024 * 1024;
    File::open(path)?.take(bytes_max as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > bytes_max {
        let why = format!("it is larger than {mib_max} MiB, which is too large for {what}; check the path");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, why));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_from_a_file_with_variables_is_read_as_in_a_shell() {
        let home = std::env::home_dir().unwrap();
        for (typed, expected) in [
            ("\"/no/such/dir\"\r", PathBuf::from("/no/such/dir")),
            ("~/no-such-dir", home.join("no-such-dir")),
            ("/no/such dir", PathBuf::from("/no/such dir")),
        ] {
            assert_eq!(typed_path(typed.into()), expected);
        }
    }

    #[test]
    fn a_file_is_read_up_to_the_limit() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |length| {
            file.as_file().set_len(length).unwrap();
            read_limited(file.path(), 1, "a test")
        };
        assert_eq!(read(1 << 20).unwrap().len(), 1 << 20);
        for length in [(1 << 20) + 1, 1 << 30] {
            let why = read(length).unwrap_err().to_string();
            assert!(
                why.contains("larger than 1 MiB, which is too large for a test"),
                "{why}"
            );
        }
    }
}
