//! Both ends of a worker's streamed output (rules B8 and B9). The worker buffers the output and the issuer pulls one
//! part at a time, so a slow reader never makes output pile up in a broker. Pure.

mod buffer;
mod receiver;
mod sender;

pub(super) use receiver::{Lines, Receiver};
pub use sender::Limits;
pub(super) use sender::{OutgoingPart, Sender};

/// The bytes per channel that may be in flight across all workers. Brokers forward this much within milliseconds.
const WINDOW_BYTES: usize = 512 * 1024;

/// The bounds on one worker's share of the window. Smaller parts would be mostly header, and larger ones would delay
/// other messages.
const SHARE_BYTES_MIN: usize = 512;
const SHARE_BYTES_MAX: usize = 64 * 1024;

/// The bytes per channel that a pull may request while this many workers are running.
pub(super) fn share(workers: usize) -> u32 {
    (WINDOW_BYTES / workers.max(1)).clamp(SHARE_BYTES_MIN, SHARE_BYTES_MAX) as u32
}

#[cfg(test)]
mod tests;
