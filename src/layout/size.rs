//! The number of a worker's slots or processes, which may depend on its host.

use std::fmt;
use std::num::NonZero;
use std::sync::LazyLock;

use super::handler::SLOTS_MAX;
use super::kind::Kind;
use super::scalars::Count;

/// The cores that this process's affinity and cgroup quota allow. Measured once, because a worker cannot change its
/// size, and so a reload must arrive at the same number.
static CORES: LazyLock<u32> = LazyLock::new(|| {
    let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
    cores.min(SLOTS_MAX as usize) as u32
});

/// A number of slots or processes, as the user wrote it. Layouts are checked and compared in this form, so that the
/// result is the same on every host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PoolSize {
    /// The same number on every host.
    Fixed(u32),
    /// One per core.
    Auto,
}

impl PoolSize {
    /// The default of both settings.
    pub const ONE: Self = Self::Fixed(1);

    /// The number in this process.
    pub fn here(self) -> u32 {
        match self {
            Self::Fixed(number) => number,
            Self::Auto => *CORES,
        }
    }
}

impl fmt::Display for PoolSize {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fixed(number) => number.fmt(formatter),
            Self::Auto => formatter.write_str("auto"),
        }
    }
}

impl Kind for PoolSize {
    type Value = Self;
    const EXPECTED: &'static str = "a whole number or auto";

    fn parse(text: &str) -> Result<Self, String> {
        if text == "auto" {
            return Ok(Self::Auto);
        }
        let number = Count::<1, SLOTS_MAX>::parse(text);
        number.map(Self::Fixed).map_err(|cause| format!("{cause}, or auto"))
    }
}
