//! Where the access log goes.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, OFlags, fallocate};
use rustix::io::Errno;
use tracing::warn;
use zhit_core::text::one_line;

use crate::os::locate;
use crate::runtime::PlacedFile;
use crate::term::Output;

/// These paths mean stdout. The second cannot be opened in a systemd service, whose stdout is a socket.
const STDOUT: [&str; 2] = ["-", "/dev/stdout"];

/// The file, pipe or terminal that receives the log.
pub(super) struct Target {
    path: PathBuf,
    /// `None` for stdout, or if the file could not be opened.
    file: Option<(File, PlacedFile)>,
    /// Set if the last line is incomplete because the disk was full.
    is_torn: bool,
    /// Whether the open file was renamed, and the new one cannot be opened.
    is_outdated: bool,
}

impl Target {
    pub(super) fn new(path: &Path) -> Self {
        Self {
            path: path.to_owned(),
            file: None,
            is_torn: false,
            is_outdated: false,
        }
    }

    /// Where the log is now.
    pub(super) fn path(&self) -> PathBuf {
        if self.is_stdout() {
            self.path.clone()
        } else {
            locate(&self.path)
        }
    }

    fn is_stdout(&self) -> bool {
        STDOUT.iter().any(|name| self.path == Path::new(name))
    }

    /// Whether opening failed because the target is a pipe without a reader.
    pub(super) fn waits_for_reader(&self, error: &io::Error) -> bool {
        let is_pipe = || fs::metadata(self.path()).is_ok_and(|found| found.file_type().is_fifo());
        error.raw_os_error() == Some(Errno::NXIO.raw_os_error()) && is_pipe()
    }

    /// Opens the file, unless the path still leads to the open one.
    pub(super) fn open(&mut self) -> io::Result<()> {
        if self.is_stdout() || self.file.as_ref().is_some_and(|(_, place)| place.is_in_place()) {
            return Ok(());
        }
        // Opening a pipe without a reader would wait for one.
        let flags = (OFlags::NONBLOCK | OFlags::NOCTTY).bits().cast_signed();
        let path = self.path();
        let mut options = OpenOptions::new();
        let file = options
            .append(true)
            .create(true)
            .mode(0o600)
            .custom_flags(flags)
            .open(&path)?;
        // Only this thread waits for a slow reader.
        rustix::io::ioctl_fionbio(&file, false)?;
        let place = PlacedFile::new(path, &file.metadata()?);
        self.file = Some((file, place));
        self.is_torn = false;
        self.is_outdated = false;
        Ok(())
    }

    /// If the path cannot be opened, keeps writing to the old file for as long as that file exists.
    fn keep_old_file(&mut self, error: io::Error) -> io::Result<()> {
        let is_deleted = |file: &File| file.metadata().is_ok_and(|found| found.is_file() && found.nlink() == 0);
        self.file.take_if(|(file, _)| is_deleted(file));
        if self.file.is_none() {
            return Err(error);
        }
        if !std::mem::replace(&mut self.is_outdated, true) {
            warn!(
                "cannot open the new access log {}: {error}; lines go to the old file until the new one is writable",
                one_line(&self.path().to_string_lossy())
            );
        }
        Ok(())
    }

    /// Writes whole lines. On failure, `rest` holds the unwritten bytes.
    pub(super) fn write(&mut self, rest: &mut &[u8]) -> io::Result<()> {
        if rest.is_empty() {
            return Ok(());
        }
        self.open().or_else(|error| self.keep_old_file(error))?;
        if let Some((file, _)) = &self.file {
            // Reserve space, so that a full disk does not leave half a line. Not all file systems support this, and
            // pipes do not need it.
            let end = file.metadata()?.len();
            let reserved = fallocate(file, FallocateFlags::KEEP_SIZE, end, rest.len() as u64);
            if let Err(error @ (Errno::NOSPC | Errno::DQUOT)) = reserved {
                return Err(error.into());
            }
        }
        if self.is_torn {
            self.write_some(b"\n")?;
            self.is_torn = false;
        }
        while !rest.is_empty() {
            let count = self.write_some(rest)?;
            self.is_torn = rest[..count].last().is_some_and(|byte| *byte != b'\n');
            *rest = &rest[count..];
        }
        Ok(())
    }

    fn write_some(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = match &mut self.file {
            Some((file, _)) => file.write(bytes)?,
            None => Output::Stdout.write(bytes)?,
        };
        if count == 0 {
            Err(io::ErrorKind::WriteZero.into())
        } else {
            Ok(count)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_a_rotation_no_line_goes_to_a_deleted_file() {
        let dir = tempfile::tempdir().unwrap();
        let [path, old] = ["log", "log.1"].map(|name| dir.path().join(name));
        let mut target = Target::new(&path);
        let mut write = |line: &str| target.write(&mut line.as_bytes());
        write("1\n").unwrap();
        fs::rename(&path, &old).unwrap();
        // Even root cannot open this.
        fs::create_dir(&path).unwrap();
        write("2\n").unwrap();
        assert_eq!(fs::read_to_string(&old).unwrap(), "1\n2\n");
        fs::remove_file(&old).unwrap();
        assert_eq!(write("3\n").unwrap_err().kind(), io::ErrorKind::IsADirectory);
        fs::remove_dir(&path).unwrap();
        write("4\n").unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "4\n");
    }
}
