//! Tells whether a failed start is due to the host or to the program.

use std::ffi::OsStr;
use std::io;
use std::path::Path;

use nix::errno::Errno;

use super::notes;
use super::running::RequestContext;
use crate::sandbox::explain;

/// The errors that mean a lack of descriptors, processes, memory or writable disk space.
const SHORTAGES: [Errno; 7] = [
    Errno::EMFILE,
    Errno::ENFILE,
    Errno::EAGAIN,
    Errno::ENOMEM,
    Errno::ENOSPC,
    Errno::EDQUOT,
    Errno::EROFS,
];

/// The step at which a start failed.
pub(super) enum StartError {
    /// Creating the scratch directory or the sandbox.
    Preparation(String),
    /// Creating the pipes and the process, or executing the program.
    Spawn(io::Error),
}

/// The explanation of a failed start, classified by what is at fault.
pub(super) enum FailedStart {
    /// The program is not at fault, so the worker resumes after a successful resource check.
    Shortage(String),
    /// The program is at fault, and only starting it again can show whether the problem is fixed.
    Program(String),
    /// A deployment is overwriting the program, which takes only a moment.
    BeingWritten(String),
}

impl StartError {
    pub(super) fn classify(self, dir: &Path, program: &OsStr, context: &RequestContext<'_>) -> FailedStart {
        let host = context.host;
        match self {
            Self::Preparation(why) => FailedStart::Shortage(format!("cannot start a handler on {host}: {why}")),
            Self::Spawn(error) => {
                let cause = notes::start_error_in(dir, program, host, &error);
                let errno = error.raw_os_error().map(Errno::from_raw);
                let is_shortage = errno.is_some_and(|errno| SHORTAGES.contains(&errno));
                if is_shortage {
                    FailedStart::Shortage(cause)
                } else if errno == Some(Errno::ETXTBSY) {
                    FailedStart::BeingWritten(cause)
                } else {
                    FailedStart::Program(explain(context.sandbox, cause))
                }
            }
        }
    }
}
