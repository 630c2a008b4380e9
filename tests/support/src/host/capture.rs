//! Feeds a process's input and drains its output on background threads, so that the process never blocks on the test.

use std::fs::File;
use std::io::{PipeReader, PipeWriter, Read, Write as _};
use std::process::ChildStdin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;

use rustix::fs::{OFlags, fcntl_getfl, fcntl_setfl};
use xxhash_rust::xxh3::Xxh3;

/// Returns a pipe that is full.
pub(super) fn full_pipe() -> (PipeReader, PipeWriter) {
    let (reader, mut writer) = std::io::pipe().expect("cannot create a pipe");
    let flags = fcntl_getfl(&writer).expect("cannot change the flags of the pipe");
    fcntl_setfl(&writer, flags | OFlags::NONBLOCK).expect("cannot change the flags of the pipe");
    while writer.write(&[b'.'; 4096]).is_ok() {}
    fcntl_setfl(&writer, flags).expect("cannot change the flags of the pipe");
    (reader, writer)
}

/// Returns a pipe that has no reader.
pub(super) fn closed_pipe() -> PipeWriter {
    let (_, writer) = std::io::pipe().expect("cannot create a pipe");
    writer
}

/// How much to read or write at a time.
const PIECE_BYTES: usize = 64 * 1024;

/// Counts the bytes that have passed through a process's pipes.
#[derive(Clone, Default)]
pub(super) struct Moved(Arc<AtomicUsize>);

impl Moved {
    fn add(&self, bytes: usize) {
        self.0.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}

/// Writes these bytes on a new thread, then closes the pipe. The thread ends early if the process closes its end.
pub(super) fn feed(mut stdin: ChildStdin, bytes: Vec<u8>, moved: Moved) {
    std::thread::spawn(move || {
        let mut pieces = bytes.chunks(PIECE_BYTES);
        pieces.try_for_each(|piece| stdin.write_all(piece).map(|()| moved.add(piece.len())))
    });
}

/// The output so far.
#[derive(Default)]
pub(super) struct Output {
    pub(super) bytes: Vec<u8>,
    pub(super) count: usize,
    pub(super) hash: Xxh3,
    /// A copy of the output, which the harness prints if the test times out.
    log: Option<File>,
}

/// A process's output, collected by a background thread.
pub(super) struct Captured {
    output: Arc<Mutex<Output>>,
    thread: Option<JoinHandle<()>>,
}

impl Captured {
    pub(super) fn of(pipe: Option<impl Read + Send + 'static>, keep: bool, moved: Moved) -> Self {
        let output = Arc::new(Mutex::new(Output::default()));
        let output_of_thread = Arc::clone(&output);
        let thread = pipe.map(|mut pipe| {
            std::thread::spawn(move || {
                let mut buffer = vec![0; PIECE_BYTES];
                while let Ok(count @ 1..) = pipe.read(&mut buffer) {
                    let mut output = output_of_thread.lock().unwrap_or_else(PoisonError::into_inner);
                    output.count += count;
                    moved.add(count);
                    output.log.take_if(|log| log.write_all(&buffer[..count]).is_err());
                    if keep {
                        output.bytes.extend_from_slice(&buffer[..count]);
                    } else {
                        output.hash.update(&buffer[..count]);
                    }
                }
            })
        });
        Self { output, thread }
    }

    /// Lets the harness show the output if the test times out.
    pub(super) fn show_after_timeout(&self, name: &str) {
        let mut output = self.output();
        let log = harness::log_for_timeout(name);
        output.log = log.and_then(|mut log| log.write_all(&output.bytes).ok().map(|()| log));
    }

    pub(super) fn output(&self) -> MutexGuard<'_, Output> {
        self.output.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn text(&self) -> String {
        String::from_utf8_lossy(&self.output().bytes).into_owned()
    }

    pub(super) fn is_complete(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }
}
