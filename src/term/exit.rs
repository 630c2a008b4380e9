//! The errors that end a command, with their exit codes.

use std::error::Error;
use std::io::{self, Write};

use zhit_core::Exit;

/// How a command ends if the reader of its stdout has exited: by SIGPIPE.
pub const READER_LEFT: Exit = Exit::Signal(13);

/// An error that a command prints. Its exit code is 2, unless it is an [`ExitError`].
pub type Failure = Box<dyn Error + Send + Sync>;

/// An error with an exit code other than 2.
#[derive(Debug, thiserror::Error)]
#[error("{why}")]
pub struct ExitError {
    /// The exit code.
    pub exit: Exit,
    /// The text to print. Empty: print nothing.
    pub why: String,
}

impl ExitError {
    /// Creates the error.
    pub fn with(exit: Exit, why: impl Into<String>) -> Failure {
        let why = why.into();
        Self { exit, why }.into()
    }

    /// The error for a failed write to stdout. If the reader has exited (`| head`), the process exits silently, as if
    /// by SIGPIPE.
    pub fn unwritten(error: &io::Error) -> Failure {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Self::with(READER_LEFT, ""),
            _ => format!("cannot write to stdout: {error}").into(),
        }
    }
}

/// Writes a text to `out`, which is stdout, or a buffer in tests.
pub fn print(out: &mut impl Write, text: impl AsRef<[u8]>) -> Result<(), Failure> {
    let written = out.write_all(text.as_ref()).and_then(|()| out.flush());
    written.map_err(|error| ExitError::unwritten(&error))
}
