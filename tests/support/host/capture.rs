//! Reads the output of a process on a thread, so that the process never waits for the test.

use std::fs::File;
use std::io::{PipeReader, PipeWriter, Read, Write as _};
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

/// The output so far.
#[derive(Default)]
pub(super) struct Output {
    pub(super) bytes: Vec<u8>,
    pub(super) count: usize,
    pub(super) hash: Xxh3,
    /// A copy for the harness.
    log: Option<File>,
}

/// The output of a process, which a thread reads.
pub(super) struct Captured {
    output: Arc<Mutex<Output>>,
    thread: Option<JoinHandle<()>>,
}

impl Captured {
    pub(super) fn of(pipe: Option<impl Read + Send + 'static>, keep: bool) -> Self {
        let output = Arc::new(Mutex::new(Output::default()));
        let output_of_thread = Arc::clone(&output);
        let thread = pipe.map(|mut pipe| {
            std::thread::spawn(move || {
                let mut buffer = vec![0; 64 * 1024];
                while let Ok(count @ 1..) = pipe.read(&mut buffer) {
                    let mut output = output_of_thread.lock().unwrap_or_else(PoisonError::into_inner);
                    output.count += count;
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
