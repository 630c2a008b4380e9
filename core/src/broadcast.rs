//! The state machines for broadcasts: [`coordinator`] for the issuer, and [`answers`] for each worker. See
//! core/src/broadcast/README.md.

pub mod answers;
pub mod coordinator;
pub mod member;
mod order;
pub mod stream;
pub mod target;
#[doc(hidden)]
pub mod testing;

pub use target::Targets;

/// What the issuer wants from the workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Mode {
    /// Run the request and reply when it finishes.
    #[default]
    Reply,
    /// Run the request, and send the output as it is written (`--stream`).
    Stream,
    /// Cancel another issuer's broadcast (`--cancel`).
    Cancel,
    /// Nothing: list the workers, and skip them all (`--dry-run`).
    DryRun,
}

impl Mode {
    /// Whether the workers receive a request to run.
    pub const fn sends_request(self) -> bool {
        matches!(self, Self::Reply | Self::Stream)
    }
}

/// How many workers to ask at a time (`--batch`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Batch {
    /// This number of workers.
    Members(u32),
    /// This percentage of all workers.
    Percent(u32),
}

impl Batch {
    /// The batch size for a broadcast to `expected` workers. Always at least one.
    pub fn count(self, expected: usize) -> usize {
        match self {
            Self::Members(count) => count as usize,
            Self::Percent(percent) => (expected * percent as usize).div_ceil(100).max(1),
        }
    }
}
