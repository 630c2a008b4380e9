//! Writes each report on its own thread: its opening at once, and its stacks once a debugger has read them.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use tracing::warn;

use super::culprit::Head;
use super::reader::{Readers, TOO_MANY};
use super::reading::{PENDING, Reading, append, missing};
use super::sources::Sources;
use crate::layout::Spelling;
use crate::os::{Archive, kills_leftovers, signals};
use crate::sync;

/// How many reports may wait for a debugger, each with its snapshot in memory. Further ones get no stacks.
const UNREAD_MAX: usize = 16;

/// How long an exiting worker waits for its reports to be written and handed to their readers. A disk can hang.
const UNOPENED_WAIT_MAX: Duration = Duration::from_secs(3);

/// How long an exiting worker waits for stacks that cannot be read after its exit. Docker allows ten seconds
/// for a whole stop.
const UNREAD_WAIT_MAX: Duration = Duration::from_secs(5);

/// The number of reports in some stage.
#[derive(Default)]
struct Count(Mutex<usize>, Condvar);

/// Counts a report until it is dropped.
struct Counted(Arc<Count>);

impl Count {
    /// Returns `None` if there are this many already.
    fn add(self: &Arc<Self>, most: usize) -> Option<Counted> {
        let mut count = sync::lock(&self.0);
        *count = Some(*count + 1).filter(|count| *count <= most)?;
        Some(Counted(Arc::clone(self)))
    }

    /// Returns whether none is left.
    fn wait(&self, longest: Duration) -> bool {
        let waited = (self.1).wait_timeout_while(sync::lock(&self.0), longest, |count| *count > 0);
        *sync::ignore_poison(waited).0 == 0
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        *sync::lock(&self.0.0) -= 1;
        self.0.1.notify_all();
    }
}

pub(super) struct Writer {
    archive: Archive,
    spelling: Spelling,
    readers: Readers,
    /// The reports that are not written or handed to a reader yet, and those that wait for their stacks.
    unopened: Arc<Count>,
    unread: Arc<Count>,
    /// Set once a debugger has run in a sandbox, whose directories the worker removes at its exit.
    has_sandbox: AtomicBool,
}

impl Writer {
    pub(super) fn new(archive: Archive, spelling: Spelling) -> Self {
        Self {
            archive,
            spelling,
            readers: Readers::default(),
            unopened: Arc::default(),
            unread: Arc::default(),
            has_sandbox: AtomicBool::new(false),
        }
    }

    pub(super) fn path_of(&self, name: &str) -> PathBuf {
        self.archive.path_of(name)
    }

    /// Waits until every report exists, because clients have already been given the paths. The stacks
    /// are left to their readers, unless those would not survive the worker.
    pub(super) fn wait_before_exit(&self) {
        self.unopened.wait(UNOPENED_WAIT_MAX);
        if self.has_sandbox.load(Ordering::Relaxed) || kills_leftovers() {
            self.unread.wait(UNREAD_WAIT_MAX);
        }
    }

    /// Begins the report about the server `pid`, and returns its path.
    pub(super) fn write(
        self: &Arc<Self>,
        pid: u32,
        name: String,
        head: impl FnOnce() -> Head + Send + 'static,
        mut reading: Reading,
        sources: impl FnOnce() -> Sources + Send + 'static,
    ) -> Option<PathBuf> {
        let (this, path, unopened) = (Arc::clone(self), self.path_of(&name), self.unopened.add(usize::MAX));
        let write = move || {
            reading.head = head();
            let opening = reading.head.text.clone();
            let added = this.archive.append(&name).and_then(|report| {
                append(&report, &opening)?;
                this.add_stacks(&report, reading, sources(), || drop(unopened))
            });
            match added {
                Ok(Ok(())) => {}
                Ok(Err(why)) => warn!("stacks of the server (pid {pid}) are missing: {why}"),
                Err(error) => this.log_instead(&name, &error, &opening),
            }
            this.archive.prune(&BTreeSet::new());
        };
        let spawned = signals::spawn("crash report", write);
        let spawned = spawned.inspect_err(|error| warn!("cannot write a report about the server (pid {pid}): {error}"));
        spawned.ok().map(|_| path)
    }

    /// The inner error says why the stacks are missing. `on_handed_over` is called, or dropped, once the report no
    /// longer needs this thread.
    fn add_stacks(
        &self,
        report: &File,
        mut reading: Reading,
        mut sources: Sources,
        on_handed_over: impl FnOnce(),
    ) -> io::Result<Result<(), String>> {
        let (files, _unread) = match (sources.open(&mut reading), self.unread.add(UNREAD_MAX)) {
            (Ok(None), _) => return Ok(Ok(())),
            (Ok(Some(files)), Some(unread)) => (files, unread),
            (files, _) => {
                let why = files.err().unwrap_or_else(|| TOO_MANY.to_owned());
                return append(report, &missing(&why)).map(|()| Err(why));
            }
        };
        append(report, PENDING)?;
        let Some(sandbox) = &sources.sandbox else {
            return Ok(self.readers.run(reading, files, report, on_handed_over));
        };
        self.has_sandbox.store(true, Ordering::Relaxed);
        on_handed_over();
        Ok(reading.fill_in(report, reading.read(&files, Some(sandbox))))
    }

    fn log_instead(&self, name: &str, error: &io::Error, opening: &str) {
        let remedy = match self.spelling {
            Spelling::Flags => "; choose another directory with --crashes.",
            Spelling::Python => ".",
        };
        let path = self.path_of(name);
        warn!("cannot write {}: {error}{remedy} The report begins:", path.display());
        // Skip the server's output, which is already in the log.
        let hits = opening.lines().take_while(|line| !line.is_empty());
        hits.for_each(|line| warn!("{line}"));
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::os::Snapshot;

    fn writer(dir: &tempfile::TempDir) -> Arc<Writer> {
        Arc::new(Writer::new(super::super::archive(dir.path().into()), Spelling::Flags))
    }

    #[test]
    fn an_exiting_worker_can_wait_for_the_head_of_a_report() {
        let dir = tempfile::tempdir().unwrap();
        let (writer, (send_text, text)) = (writer(&dir), std::sync::mpsc::channel());
        let head = move || Head {
            text: text.recv().unwrap(),
            ..Head::default()
        };
        let path = writer.write(7, "w1-7".to_owned(), head, Reading::default(), Sources::default);
        assert!(!writer.unopened.wait(Duration::ZERO));
        send_text.send("the head\n".to_owned()).unwrap();
        assert!(writer.unopened.wait(Duration::from_secs(60)));
        assert_eq!(fs::read_to_string(path.unwrap()).unwrap(), "the head\n");
    }

    #[test]
    fn a_report_beyond_the_limit_says_why_it_has_no_stacks() {
        let dir = tempfile::tempdir().unwrap();
        let writer = writer(&dir);
        let _waiting = [(); UNREAD_MAX].map(|()| writer.unread.add(UNREAD_MAX).unwrap());
        let sources = || Sources {
            snapshot: Some(Ok(Snapshot {
                file: tempfile::tempfile().unwrap(),
                names: Vec::new(),
                has_values: false,
            })),
            program: "/dev/null".into(),
            ..Sources::default()
        };
        let path = writer.write(7, "w1-7".to_owned(), Head::default, Reading::default(), sources);
        assert!(writer.unopened.wait(Duration::from_secs(60)));
        assert_eq!(fs::read_to_string(path.unwrap()).unwrap(), missing(TOO_MANY));
    }
}
