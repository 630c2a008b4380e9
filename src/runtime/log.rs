//! The log file of brokers that workers have started. Its size is limited, and writing it never blocks.

use std::fs::File;
use std::io::{self, Write};
use std::process::Stdio;

use rustix::fs::{AtFlags, OFlags, fstat, renameat, statat};

use super::dir::RuntimeDir;
use super::{RuntimeError, files, with_space};

const LOG: &str = "broker.log";

/// The previous log file.
const OLD_LOG: &str = "broker.log.1";

/// The maximum size of each of the two files.
const LOG_BYTES_MAX: u64 = 1024 * 1024;

/// Writes whole lines to the log. Other processes may write to the same file.
#[derive(Debug)]
pub struct HostLog {
    dir: RuntimeDir,
    file: File,
    /// Set once the warning that the next file cannot be opened has been written to `file`.
    has_warned: bool,
}

impl HostLog {
    /// Opens or creates the log.
    pub fn open(dir: &RuntimeDir) -> Result<Self, RuntimeError> {
        let file = with_space(dir.place(), || open(dir)).map_err(RuntimeError::io("open", dir.path().join(LOG)))?;
        let dir = dir.clone();
        Ok(Self {
            dir,
            file,
            has_warned: false,
        })
    }

    fn is_full(&self) -> bool {
        self.file.metadata().is_ok_and(|found| found.len() >= LOG_BYTES_MAX)
    }

    /// Reopens the log if the current file is full, or if another process has renamed or removed it.
    fn renew(&mut self) -> io::Result<()> {
        let own = fstat(&self.file)?;
        let found = statat(&self.dir, LOG, AtFlags::SYMLINK_NOFOLLOW);
        if found.is_ok_and(|found| (found.st_dev, found.st_ino) == (own.st_dev, own.st_ino)) {
            if !self.is_full() {
                return Ok(());
            }
            renameat(&self.dir, LOG, &self.dir, OLD_LOG)?;
        }
        self.file = open(&self.dir)?;
        self.has_warned = false;
        Ok(())
    }
}

/// Makes the log the standard error of a new process.
impl From<HostLog> for Stdio {
    fn from(log: HostLog) -> Self {
        log.file.into()
    }
}

impl Write for HostLog {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if let Err(error) = self.renew() {
            if !std::mem::replace(&mut self.has_warned, true) {
                writeln!(
                    self.file,
                    "cannot open a new {LOG}: {error}; logging to the current file until it is full"
                )?;
            }
            if self.is_full() {
                // The line is lost. The broker continues.
                return Err(error);
            }
        }
        self.file.write_all(line)?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn open(dir: &RuntimeDir) -> io::Result<File> {
    let file = files::open(dir, LOG, OFlags::WRONLY | OFlags::CREATE | OFlags::APPEND)?;
    file.ok_or_else(|| io::ErrorKind::NotFound.into())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::runtime::RuntimePath;

    #[test]
    fn a_log_that_was_renamed_is_opened_again() {
        let base = tempfile::tempdir().unwrap();
        let place = RuntimePath::new(Some(&base.path().join("rt")), "shop", "vm").unwrap();
        let dir = RuntimeDir::open(&place).unwrap();
        let [path, old] = [LOG, OLD_LOG].map(|name| dir.path().join(name));
        let mut log = HostLog::open(&dir).unwrap();
        fs::rename(&path, &old).unwrap();
        fs::create_dir(&path).unwrap();
        log.write_all(b"1\n").unwrap();
        log.write_all(b"2\n").unwrap();
        let text = fs::read_to_string(&old).unwrap();
        assert!(
            text.starts_with("cannot open a new broker.log") && text.ends_with("full\n1\n2\n"),
            "{text}"
        );
        fs::remove_dir(&path).unwrap();
        log.write_all(b"3\n").unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "3\n");
    }
}
