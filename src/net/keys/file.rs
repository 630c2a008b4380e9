//! Finds, reads and creates the file of a secret key.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::OFlags;
use zhit_core::key::{BadKey, PublicKey};
use zhit_core::text;
use zhit_core::text::without_secrets;

use super::KeyPair;
use crate::os::{closed_directory, config_places};
use crate::term::shell;

/// Path of the file in a configuration directory.
const NAME: &str = "zhit/key";

const BYTES_MAX: u64 = 4096;

/// The permission bits for users other than the owner and the group. None of them may be set on a secret key's file.
const OTHER_USERS: u32 = 0o007;

/// Why a key file cannot be used.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the error messages describe the variants")]
pub enum KeyFileError {
    #[error("cannot {0} the key {path}: {2}", path = .1.display())]
    Io(&'static str, PathBuf, io::Error),
    #[error(
        "cannot read the key {}: the file does not exist; specify the right file with --key or $ZHIT_KEY, or create a key with zhit keygen",
        .0.display()
    )]
    Missing(PathBuf),
    #[error("cannot read the key {}: {}, or pass another key with --key", .0.display(), why_denied(.0))]
    Denied(PathBuf),
    /// A directory, or a file such as a FIFO, which could block the reader.
    #[error("cannot read the key {}: it is not a regular file; save the key in a regular file and pass its path to --key", .0.display())]
    NoFile(PathBuf),
    /// The message omits the supplied value, because it may be a secret key.
    #[error(
        "cannot read the key: $ZHIT_KEY and --key take the path of a key file, not the key itself; if this was a secret key, \
         other programs may have seen it, so replace it with zhit keygen"
    )]
    NotAPath,
    #[error("cannot write the key {path}: the file exists; to print its public key, run zhit keygen -y --key {word}", path = .0.display(), word = shell::quote(.0))]
    Exists(PathBuf),
    #[error("cannot use the secret key {path}: all users of this host can read it (mode {1:03o}); run chmod o= {word}, and replace the key if others may have read it", path = .0.display(), word = shell::quote(.0))]
    Open(PathBuf, u32),
    #[error("cannot use the key {path}: {1}", path = .0.display())]
    Bad(PathBuf, BadKey),
}

/// Why this user may not read the key, and how to allow it.
fn why_denied(path: &Path) -> String {
    match closed_directory(path) {
        Some(closed) => format!(
            "this user may not enter the directory {}; grant access",
            closed.display()
        ),
        None => "permission denied; let one of your groups read it (chgrp, chmod 640)".to_owned(),
    }
}

/// Where `zhit keygen` creates a key by default.
pub fn default_path() -> PathBuf {
    config_places(NAME).swap_remove(0)
}

/// Returns this user's key, or failing that the machine's key. The machine's key may be meant for other users, so
/// lacking permission to read it is an error only if `is_needed` is set.
///
/// # Errors
/// [`KeyFileError`] if a file exists, but cannot be used.
pub fn find(is_needed: bool) -> Result<Option<(PathBuf, KeyPair)>, KeyFileError> {
    for path in config_places(NAME) {
        match read(&path) {
            Ok(pair) => return Ok(Some((path, pair))),
            // A dangling symlink shows that a key was meant to be here.
            Err(KeyFileError::Missing(path)) if !(is_needed && path.is_symlink()) => {}
            Err(KeyFileError::Denied(path)) if !is_needed && path != default_path() => {}
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}

/// Reads the key in a file.
pub fn read(path: &Path) -> Result<KeyPair, KeyFileError> {
    let name = path.to_string_lossy();
    let failed = |error: io::Error| match error.kind() {
        _ if without_secrets(&name) != name || name.parse::<PublicKey>().is_ok() => KeyFileError::NotAPath,
        io::ErrorKind::PermissionDenied => KeyFileError::Denied(path.to_owned()),
        io::ErrorKind::NotFound => KeyFileError::Missing(path.to_owned()),
        _ => KeyFileError::Io("read", path.to_owned(), error),
    };
    // Without this flag, opening a FIFO would block.
    let flags = OFlags::NONBLOCK.bits().cast_signed();
    let file = OpenOptions::new()
        .read(true)
        .custom_flags(flags)
        .open(path)
        .map_err(failed)?;
    let found = file.metadata().map_err(failed)?;
    if !found.is_file() {
        return Err(KeyFileError::NoFile(path.to_owned()));
    }
    let mode = found.mode();
    if mode & OTHER_USERS != 0 {
        return Err(KeyFileError::Open(path.to_owned(), mode & 0o777));
    }
    let mut bytes = Vec::new();
    file.take(BYTES_MAX).read_to_end(&mut bytes).map_err(failed)?;
    let text = text::decode(bytes).map_err(|_| BadKey::NoSecret);
    text.and_then(|text| text.parse())
        .map_err(|error| KeyFileError::Bad(path.to_owned(), error))
}

/// Writes a key to a new file, which only its owner may read.
pub fn create(path: &Path, pair: &KeyPair) -> Result<(), KeyFileError> {
    let failed = |error: io::Error| match error.kind() {
        io::ErrorKind::AlreadyExists => KeyFileError::Exists(path.to_owned()),
        _ => KeyFileError::Io("write", path.to_owned(), error),
    };
    if let Some(directory) = path.parent().filter(|directory| !directory.as_os_str().is_empty()) {
        DirBuilder::new()
            .recursive(true)
            .mode(0o755)
            .create(directory)
            .map_err(failed)?;
    }
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)
        .map_err(failed)?;
    let written = file.write_all(pair.to_text().as_bytes()).and_then(|()| file.sync_all());
    written.map_err(|source| {
        // Do not leave an incomplete key behind.
        let _ = fs::remove_file(path);
        failed(source)
    })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::os::unix::fs::PermissionsExt as _;

    use rustix::fs::{CWD, FileType, Mode, mknodat};

    use super::*;

    #[test]
    fn a_key_file_is_created_once_and_only_owner_and_group_may_read_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("new/key");
        let pair = KeyPair::generate().unwrap();
        create(&path, &pair).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
        assert_eq!(read(&path).unwrap(), pair);
        assert_matches!(create(&path, &pair), Err(KeyFileError::Exists(_)));
        for (mode, is_refused) in [(0o440, false), (0o640, false), (0o644, true), (0o604, true)] {
            fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
            assert_eq!(
                matches!(read(&path), Err(KeyFileError::Open(..))),
                is_refused,
                "{mode:o}"
            );
        }
    }

    #[test]
    fn an_unusable_key_file_is_an_error_and_never_blocks() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("fifo");
        mknodat(CWD, &path, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0).unwrap();
        for path in [path.as_path(), dir.path()] {
            assert_matches!(read(path), Err(KeyFileError::NoFile(_)));
        }
        let path = dir.path().join("key");
        let whole = KeyPair::generate().unwrap().to_text();
        for (text, error) in [
            ("", BadKey::NoSecret),
            (&whole[..whole.len() - 9], BadKey::DamagedSecret),
        ] {
            fs::write(&path, text).unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
            let actual = read(&path).unwrap_err();
            assert_matches!(&actual, KeyFileError::Bad(_, found) if *found == error,
                "{actual}");
        }
    }
}
