//! Enlarges pipes that carry a lot of data, so that their two ends wake each other less often.
//!
//! Linux limits the pipe memory of each user (`pipe-user-pages-soft`), so a pipe grows only once it has proved too
//! small.

use std::os::fd::AsFd;

use rustix::pipe::{fcntl_getpipe_size, fcntl_setpipe_size};

/// The most that Linux grants an unprivileged user by default.
const WIDE_PIPE_BYTES: usize = 1024 * 1024;

/// A read or write of this size marks a bulk transfer. It is half of a new pipe, which is rarely filled to the last
/// byte.
const BULK_BYTES_MIN: usize = 32 * 1024;

/// Widens one pipe after its first bulk transfer.
#[derive(Debug)]
pub struct PipeWidener {
    may_widen: bool,
}

impl PipeWidener {
    /// Creates a widener, which does nothing unless `may_widen` is set.
    pub const fn new(may_widen: bool) -> Self {
        Self { may_widen }
    }

    /// Notes a read or write of `bytes` on `fd`, which need not be a pipe.
    pub fn on_transfer(&mut self, fd: impl AsFd, bytes: usize) {
        if !self.may_widen || bytes < BULK_BYTES_MIN {
            return;
        }
        self.may_widen = false;
        if fcntl_getpipe_size(&fd).is_ok_and(|size| size < WIDE_PIPE_BYTES) {
            // If the user's limit is reached, the pipe keeps its size.
            let _ = fcntl_setpipe_size(&fd, WIDE_PIPE_BYTES);
        }
    }
}
