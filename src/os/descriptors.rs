//! The limit on open files. zhit raises its own soft limit to the hard limit, but restores the original for the
//! programs that it starts, because `select(2)` fails for descriptors of 1,024 and above.

use std::sync::OnceLock;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The number of descriptors to allow per slot. Each server thread needs its own connection to the worker and one lent
/// connection; the rest are left for its library.
const FILES_OF_SLOT: u64 = 8;

/// The limit before this process raised it.
static ORIGINAL: OnceLock<Rlimit> = OnceLock::new();

/// Raises the soft limit of open files to the hard limit.
pub fn raise_descriptor_limit() {
    let original = *ORIGINAL.get_or_init(|| getrlimit(Resource::Nofile));
    let raised = Rlimit {
        current: original.maximum,
        ..original
    };
    // The system always allows this. If the call fails anyway, the process keeps the old limit.
    let _ = setrlimit(Resource::Nofile, raised);
}

/// The limit for programs that this process starts; `None`: the limit was not raised.
pub(crate) fn original_limit() -> Option<Rlimit> {
    ORIGINAL.get().copied()
}

/// Returns `limit`, raised if necessary for a server with this many slots.
pub(crate) fn limit_for_slots(limit: Rlimit, slots: u32) -> Rlimit {
    let needed = (FILES_OF_SLOT * u64::from(slots)).min(limit.maximum.unwrap_or(u64::MAX));
    let current = limit.current.map(|current| current.max(needed));
    Rlimit { current, ..limit }
}

/// How many files this process may have open after it has raised its limit.
pub fn descriptors_max() -> usize {
    let max = getrlimit(Resource::Nofile).maximum;
    max.map_or(usize::MAX, |max| usize::try_from(max).unwrap_or(usize::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_soft_limit_ends_at_the_hard_one() {
        raise_descriptor_limit();
        let limit = getrlimit(Resource::Nofile);
        assert_eq!(limit.current, limit.maximum);
        assert_eq!(original_limit().map(|original| original.maximum), Some(limit.maximum));
    }
}
