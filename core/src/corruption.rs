//! Proves that a `check_invariants` can fail.

use std::panic::{AssertUnwindSafe, catch_unwind};

/// The words that the failed check must contain, and the damage that makes it fail.
pub(crate) type Corruption<T> = (&'static str, fn(&mut T));

/// Asserts that `check` accepts the result of `build`, and rejects it after each of the corruptions.
pub(crate) fn assert_noticed<T>(build: fn() -> T, check: fn(&T), corruptions: &[Corruption<T>]) {
    check(&build());
    for (expected, corrupt) in corruptions {
        let mut machine = build();
        corrupt(&mut machine);
        let Err(panic) = catch_unwind(AssertUnwindSafe(|| check(&machine))) else {
            panic!("nothing noticed the damage to {expected}");
        };
        let message = panic.downcast_ref::<String>().expect("a formatted message");
        assert!(message.contains(expected), "{expected} is not in: {message}");
    }
}
