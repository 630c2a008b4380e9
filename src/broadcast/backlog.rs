//! Buffers output for a slow reader. A stream must not block on a full pipe, because it has to keep the workers' output
//! alive and react to Ctrl-C. Stdout and stderr share one queue, so their lines do not mix if both go to the same pipe.

use std::collections::VecDeque;
use std::io::Write as _;
use std::time::Duration;

use bytes::Bytes;

use crate::net::{Interest, Poll};
use crate::term::exit::Failure;
use crate::term::{Bar, Output, print};

/// A writable pipe takes this many bytes without blocking (`PIPE_BUF`).
const WRITE_BYTES_MAX: usize = 4096;

#[derive(Default)]
pub(super) struct Backlog(VecDeque<(Output, Bytes)>);

impl Backlog {
    pub(super) fn push(&mut self, output: Output, text: Vec<u8>) {
        self.0.extend((!text.is_empty()).then(|| (output, text.into())));
    }

    /// The stream that is blocked on a slow reader, if any.
    pub(super) fn blocked(&self) -> Option<&Output> {
        self.0.front().map(|(output, _)| output)
    }

    /// Writes as much as possible without blocking, or everything if `may_block` is set. If stdout fails, its text is
    /// dropped.
    pub(super) fn write(&mut self, bar: &mut Bar, may_block: bool) -> Result<(), Failure> {
        while let Some((output, text)) = self.0.front_mut() {
            let mut length = text.len();
            if !may_block {
                let mut poll = Poll::new();
                let key = poll.fd(&*output, Interest::WRITE);
                if !poll.wait(Some(Duration::ZERO))?.writable(key) {
                    break;
                }
                let most = &text[..length.min(WRITE_BYTES_MAX)];
                length = most
                    .iter()
                    .rposition(|byte| *byte == b'\n')
                    .map_or(most.len(), |at| at + 1);
            }
            let mut output = *output;
            let piece = text.split_to(length);
            self.0.pop_front_if(|(_, text)| text.is_empty());
            if output == Output::Stderr {
                // There is nowhere to report an error on stderr.
                let _ = bar.with_hidden(output, &piece, || output.write_all(&piece));
            } else if let Err(failure) = bar.with_hidden(output, &piece, || print(&mut output, &piece)) {
                self.0.retain(|(output, _)| *output == Output::Stderr);
                return Err(failure);
            }
        }
        Ok(())
    }
}
