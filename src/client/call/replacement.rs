//! The temporary file that replaces a regular file of `--into` once the call has succeeded.

use std::fs::{self, File, Metadata};
use std::io::{self, Seek as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

use rustix::fs::{OFlags, XattrFlags, fgetxattr, fremovexattr, fsetxattr, getxattr};
use rustix::io::Errno;

use crate::client::output::sync;

/// The longest chain of symbolic links, as in Linux.
const LINKS_MAX: usize = 40;

/// The extended attribute that holds a file's ACL.
const ACL: &str = "system.posix_acl_access";

/// The largest extended attribute, as in Linux.
const ACL_BYTES_MAX: usize = 64 * 1024;

/// Dropping it removes the temporary file, unless that is the only copy of a complete result.
pub(super) struct Replacement {
    temporary: PathBuf,
    /// The file to replace, after following links.
    target: PathBuf,
    target_existed: bool,
    /// Cleared if the temporary file could not get the target's ACL, so that a rename would change who may read it.
    may_rename: bool,
    removes_temporary: bool,
}

impl Replacement {
    /// Creates the temporary file. `old` describes the file at `path`, if there is one.
    pub(super) fn create(path: &Path, old: Option<&Metadata>) -> io::Result<(Self, File)> {
        let mut target = path.to_owned();
        for _ in 0..LINKS_MAX {
            let Ok(link) = fs::read_link(&target) else { break };
            target.pop();
            target.push(link);
        }
        let temporary = target.with_file_name(format!(".zhit-{:x}.part", getrandom::u64()?));
        let mode = old.map_or(0o666, |old| old.mode() & 0o700);
        let file = File::options()
            .read(true)
            .write(true)
            .create_new(true)
            .mode(mode)
            .open(&temporary)?;
        let may_rename = old.is_none_or(|old| copy_permissions(&target, old, &file).is_ok());
        let replacement = Self {
            temporary,
            target,
            target_existed: old.is_some(),
            may_rename,
            removes_temporary: true,
        };
        Ok((replacement, file))
    }

    /// Puts the complete temporary `file` in place. A target that cannot be renamed over, such as a mount point, is
    /// overwritten instead.
    pub(super) fn commit(mut self, file: &File) -> io::Result<()> {
        sync(file)?;
        if self.may_rename && fs::rename(&self.temporary, &self.target).is_ok() {
            self.removes_temporary = false;
            return Ok(());
        }
        self.overwrite_target(file).map_err(|error| {
            self.removes_temporary = false;
            io::Error::other(format!("{error}; the result is in {}", self.temporary.display()))
        })
    }

    fn overwrite_target(&self, mut file: &File) -> io::Result<()> {
        // In a shared directory, another user may have planted a file or a link during the call.
        let mut target = File::options()
            .write(true)
            .create(true)
            .create_new(!self.target_existed)
            .truncate(true)
            .custom_flags(OFlags::NOFOLLOW.bits().cast_signed())
            .open(&self.target)?;
        file.rewind()?;
        io::copy(&mut file, &mut target)?;
        sync(&target)
    }
}

impl Drop for Replacement {
    fn drop(&mut self) {
        if self.removes_temporary {
            let _ = fs::remove_file(&self.temporary);
        }
    }
}

/// Gives `file` the owner, ACL and mode of `target`. Fails only because of the ACL, and then leaves `file` private.
fn copy_permissions(target: &Path, old: &Metadata, file: &File) -> Result<(), Errno> {
    // Only root may give a file away, and some file systems have neither owners nor modes.
    let _ = fchown(file, Some(old.uid()), Some(old.gid())).or_else(|_| fchown(file, None, Some(old.gid())));
    copy_acl(target, file)?;
    let _ = file.set_permissions(fs::Permissions::from_mode(old.mode() & 0o777));
    Ok(())
}

fn copy_acl(target: &Path, file: &File) -> Result<(), Errno> {
    if let Some(acl) = acl_of(|buffer| getxattr(target, ACL, buffer))? {
        fsetxattr(file, ACL, &acl, XattrFlags::empty())
    } else if acl_of(|buffer| fgetxattr(file, ACL, buffer))?.is_some() {
        // The new file has inherited its directory's default ACL.
        fremovexattr(file, ACL)
    } else {
        Ok(())
    }
}

fn acl_of(read: impl FnOnce(&mut [u8]) -> Result<usize, Errno>) -> Result<Option<Vec<u8>>, Errno> {
    let mut buffer = vec![0; ACL_BYTES_MAX];
    match read(&mut buffer) {
        Ok(length) => Ok(Some(buffer[..length].to_vec())),
        Err(Errno::NODATA | Errno::OPNOTSUPP | Errno::NOSYS) => Ok(None),
        Err(errno) => Err(errno),
    }
}
