//! The log file of brokers that workers have started. Its size is limited, and writing it never blocks.

use std::fs::File;
use std::io::{self, Write};
use std::process::Stdio;

use rustix::fs::{OFlags, renameat};

use super::dir::RuntimeDir;
use super::{RuntimeError, files};

const LOG: &str = "broker.log";

/// The previous log file.
const OLD_LOG: &str = "broker.log.1";

/// Most bytes in each of the two files.
const LOG_BYTES_MAX: u64 = 1024 * 1024;

/// Writes whole lines to the log. Other processes may write to the same file.
#[derive(Debug)]
pub struct HostLog {
    dir: RuntimeDir,
    file: File,
}

impl HostLog {
    /// Opens or creates the log.
    pub fn open(dir: &RuntimeDir) -> Result<Self, RuntimeError> {
        let file = open(dir).map_err(RuntimeError::io("open", dir.path().join(LOG)))?;
        let dir = dir.clone();
        Ok(Self { dir, file })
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
        if self.file.metadata().is_ok_and(|found| found.len() >= LOG_BYTES_MAX) {
            // If the rename fails, the line is lost. The broker continues.
            renameat(&self.dir, LOG, &self.dir, OLD_LOG)?;
            self.file = open(&self.dir)?;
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
