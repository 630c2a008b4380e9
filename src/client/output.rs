//! Writes replies to stdout, stderr or a file without blocking the loop, which must send heartbeats.
//!
//! Short output that fits into the pipe is written immediately, and a separate thread writes everything else. While
//! that thread has a large backlog, the client stops accepting replies, so the slot cannot outrun the reader.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use bytes::Bytes;
use rustix::io::Errno;

use super::json_reply;
use crate::os::{PipeWidener, Waker, signals};
use crate::term::exit::{ExitError, Failure};
use crate::term::log::{self, AT_ONCE_BYTES_MAX, takes_at_once};
use crate::term::{Bar, Output, steps};

/// The client stops accepting replies when this much output is unwritten.
const UNWRITTEN_BYTES_MAX: usize = 1024 * 1024;

/// A JSON body is written in parts of this size, which is what a pipe holds.
const JSON_PART_BYTES: usize = 64 * 1024;

/// Output for the writer thread.
type Job = (Target, Bytes);

/// The number of bytes that a job wrote.
type Written = Result<usize, Failure>;

enum Target {
    Standard(Output),
    /// Stdout, as the body of a reply's JSON object.
    JsonBody,
    File(Arc<NamedFile>),
    /// Ignores the bytes, and waits until the file is stored.
    Sync(Arc<NamedFile>),
}

/// An open file, with its path for error messages.
pub(super) struct NamedFile {
    pub(super) path: PathBuf,
    pub(super) file: File,
}

impl Target {
    fn write(self, bytes: &[u8]) -> Result<(), Failure> {
        match self {
            Self::Standard(mut output) => output.write_all(bytes).map_err(|error| ExitError::unwritten(&error)),
            Self::JsonBody => {
                let mut out = BufWriter::with_capacity(JSON_PART_BYTES, Output::Stdout);
                let written = json_reply::write_body(bytes, &mut out).and_then(|()| out.flush());
                written.map_err(|error| ExitError::unwritten(&error))
            }
            Self::File(named) => (&named.file)
                .write_all(bytes)
                .map_err(|error| cannot_write(&named.path, &error)),
            Self::Sync(named) => sync(&named.file).map_err(|error| cannot_write(&named.path, &error)),
        }
    }
}

pub(super) fn cannot_write(path: &Path, error: &io::Error) -> Failure {
    format!("cannot write to {}: {error}", path.display()).into()
}

/// Waits until the data is stored, if the file system can tell. NFS and thin-provisioned disks report a lack of space
/// only now.
pub(super) fn sync(file: &File) -> io::Result<()> {
    file.sync_all().or_else(|error| match Errno::from_io_error(&error) {
        Some(Errno::INVAL | Errno::OPNOTSUPP | Errno::NOSYS) => Ok(()),
        _ => Err(error),
    })
}

/// Both output streams, and the progress bar, which is hidden while they are written.
pub(super) struct Sink {
    pub(super) bar: Bar,
    waker: Waker,
    /// The channels to the writer thread, which returns a byte count or an error for each job. The thread starts on
    /// first use.
    thread: Option<(Sender<Job>, Receiver<Written>)>,
    /// Bytes that the thread has not written yet.
    unwritten: usize,
    error: Option<Failure>,
    widens_pipe: bool,
}

impl Sink {
    /// Creates a sink that wakes `waker` whenever the writer thread has written something.
    pub(super) const fn new(waker: Waker, bar: Bar, widens_pipe: bool) -> Self {
        Self {
            bar,
            waker,
            thread: None,
            unwritten: 0,
            error: None,
            widens_pipe,
        }
    }

    /// Writes these bytes, either immediately or through the writer thread.
    pub(super) fn write(&mut self, output: Output, bytes: Bytes) {
        if bytes.is_empty() {
            return;
        }
        self.bar.with_hidden(output, &bytes, || {});
        let is_short = self.unwritten == 0 && bytes.len() <= AT_ONCE_BYTES_MAX;
        let written = if is_short && takes_at_once(output) {
            Target::Standard(output).write(&bytes)
        } else {
            self.hand_over((Target::Standard(output), bytes))
        };
        self.error = self.error.take().or(written.err());
    }

    /// Writes these bytes through the writer thread, because any file may block.
    pub(super) fn write_file(&mut self, file: Arc<NamedFile>, bytes: Bytes) {
        if !bytes.is_empty() {
            let queued = self.hand_over((Target::File(file), bytes));
            self.error = self.error.take().or(queued.err());
        }
    }

    /// Lets the writer thread store the file, because that can take longer than the Hit's ttl.
    pub(super) fn sync_file(&mut self, file: Arc<NamedFile>) {
        // The sink counts this byte, so it isn't idle until the job is done.
        let queued = self.hand_over((Target::Sync(file), Bytes::from_static(&[0])));
        self.error = self.error.take().or(queued.err());
    }

    /// Lets the writer thread encode a large body, and add it to the JSON object that has been started on stdout.
    pub(super) fn write_json_body(&mut self, body: Bytes) {
        let queued = self.hand_over((Target::JsonBody, body));
        self.error = self.error.take().or(queued.err());
    }

    fn hand_over(&mut self, job: Job) -> Result<(), Failure> {
        let new_thread = || start(self.waker.clone(), self.widens_pipe).map_err(|error| ExitError::unwritten(&error));
        let (jobs, _) = match &self.thread {
            Some(thread) => thread,
            None => self.thread.insert(new_thread()?),
        };
        self.unwritten += job.1.len();
        // If the thread has ended, it has reported an error, which `check_written` returns.
        let _ = jobs.send(job);
        Ok(())
    }

    /// Collects the results of the writer thread. This is slower than [`has_room`](Self::has_room), so call it once per
    /// batch of replies.
    ///
    /// # Errors
    /// The first error of a stream. After it, nothing more is written.
    pub(super) fn check_written(&mut self) -> Result<(), Failure> {
        for result in self.thread.iter().flat_map(|(_, results)| results.try_iter()) {
            self.unwritten -= result?;
        }
        self.error.take().map_or(Ok(()), Err)
    }

    /// Wakes the client's loop.
    pub(super) const fn waker(&self) -> &Waker {
        &self.waker
    }

    /// Whether the client may take more replies.
    pub(super) const fn has_room(&self) -> bool {
        self.error.is_none() && self.unwritten < UNWRITTEN_BYTES_MAX
    }

    /// Whether everything is written.
    pub(super) const fn is_idle(&self) -> bool {
        self.unwritten == 0
    }
}

fn start(waker: Waker, widens_pipe: bool) -> io::Result<(Sender<Job>, Receiver<Written>)> {
    let (jobs, queue) = channel::<Job>();
    let (report, results) = channel();
    signals::spawn("writer", move || {
        let mut widener = PipeWidener::new(widens_pipe);
        for (target, bytes) in queue {
            if matches!(target, Target::Standard(Output::Stdout) | Target::JsonBody) {
                widener.on_transfer(rustix::stdio::stdout(), bytes.len());
            }
            if matches!(target, Target::Standard(Output::Stderr)) && steps::are_shown() {
                // Stderr has a queue now, which would drop text instead of slowing the handler down.
                log::flush(Duration::MAX);
            }
            let result = target.write(&bytes).map(|()| bytes.len());
            let has_failed = result.is_err();
            // This fails if the client has ended.
            let _ = report.send(result);
            waker.wake();
            if has_failed {
                return;
            }
        }
    })?;
    Ok((jobs, results))
}
