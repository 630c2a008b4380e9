//! Runs a debugger on a snapshot or a core file, and puts the stacks into their report.
//!
//! The worker may append another report about the same process meanwhile, so both lock the file for each change.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::FileExt as _;

use serde::{Deserialize, Serialize};

use super::culprit::{self, Head};
use super::stacks::{self, Dumped, ServerSandbox, Subject};
use super::{hung, overflow};
use crate::worker::process::crash::Crash;
use crate::worker::process::hang::HungThread;

/// Stands in a report until the stacks replace it. It stays if their reader is killed, so it must explain that too.
pub(super) const PENDING: &str = "zhit is reading the stacks. If they don't replace this line within two minutes, it was \
                                  killed first, for example along with its container or service.\n";

/// Everything but the files that is needed to finish a report.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Reading {
    /// The opening of the report, as it was written.
    pub(super) head: Head,
    pub(super) subject: Subject,
    /// The names of a snapshot's threads; empty for a core file.
    pub(super) names: Vec<(u32, String)>,
    /// `None` after a hang, or if zhit did not hold the server.
    pub(super) crash: Option<Crash>,
    /// `None` unless the report is about a hang.
    pub(super) hung: Option<Vec<HungThread>>,
    /// Appended to the reason why the debugger has failed.
    pub(super) advice: String,
}

impl Reading {
    /// Runs the debugger. Returns the stacks with the hung or crashed thread first, or why there are none.
    pub(super) fn read(&self, files: &Dumped, sandbox: Option<&ServerSandbox>) -> Result<String, String> {
        let mut stacks = stacks::read(self.subject, files, sandbox).map_err(|why| why + &self.advice)?;
        if !self.names.is_empty() {
            stacks = hung::name_threads(&stacks, &self.names);
        }
        let stacks = overflow::put_outermost_first(stacks);
        let sorted = match (&self.hung, self.crash) {
            (Some(threads), _) => hung::put_first(&stacks, threads),
            (None, Some(crash)) if !self.names.is_empty() => hung::put_crashed_first(&stacks, crash),
            (None, _) => None,
        };
        Ok(sorted.unwrap_or(stacks))
    }

    /// Replaces [`PENDING`] with the stacks, and marks the Hit that they show to have crashed. Returns the reason if
    /// the report has no stacks.
    pub(super) fn fill_in(&self, report: &File, stacks: Result<String, String>) -> Result<(), String> {
        let text = stacks.clone().unwrap_or_else(|why| missing(&why));
        let mut head = self.head.clone();
        if let (None, Some(thread)) = (&self.hung, culprit::crashed_thread(&text)) {
            head.mark(thread);
        }
        let edit = |all: &str| all.replacen(&self.head.text, &head.text, 1).replacen(PENDING, &text, 1);
        rewrite(report, edit).map_err(|error| format!("cannot add them to the report: {error}"))?;
        stacks.map(drop)
    }
}

/// The line of a report that says why it has no stacks.
pub(super) fn missing(why: &str) -> String {
    format!("Stacks are missing: {why}\n")
}

/// Appends to a report, which an earlier reading may be about to rewrite.
pub(super) fn append(mut report: &File, text: &str) -> io::Result<()> {
    // Some file systems have no locks.
    let _ = report.lock();
    let written = io::Write::write_all(&mut report, text.as_bytes());
    let _ = report.unlock();
    written
}

fn rewrite(report: &File, edit: impl FnOnce(&str) -> String) -> io::Result<()> {
    // The given descriptor can only append, and someone may have moved the file.
    let path = format!("/proc/self/fd/{}", report.as_raw_fd());
    let (mut file, mut all) = (File::options().read(true).write(true).open(path)?, Vec::new());
    let _ = file.lock();
    file.read_to_end(&mut all)?;
    let text = edit(&String::from_utf8_lossy(&all));
    file.write_all_at(text.as_bytes(), 0)?;
    file.set_len(text.len() as u64)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// A hung server can crash while the stacks of its hang are being read.
    #[test]
    fn two_reports_in_one_file_each_get_their_own_result() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("report");
        let report = File::options().create(true).append(true).open(&path).unwrap();
        append(&report, &format!("hangs\n{PENDING}ended\n{PENDING}")).unwrap();
        let reading = Reading::default();
        assert_eq!(reading.fill_in(&report, Ok("#0 poll\n".to_owned())), Ok(()));
        assert_eq!(reading.fill_in(&report, Err("no".to_owned())), Err("no".to_owned()));
        let text = fs::read_to_string(path).unwrap();
        assert_eq!(text, "hangs\n#0 poll\nended\nStacks are missing: no\n");
    }
}
