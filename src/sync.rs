//! Locks that stay usable after a thread has panicked.
//!
//! Other threads still need the data to report the panic and clean up. Passing the poison on would only bury the first
//! panic under further ones.

use std::sync::{LockResult, Mutex, MutexGuard, PoisonError};

/// Locks the mutex, even if it is poisoned.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    ignore_poison(mutex.lock())
}

/// The guard from any other locking operation, such as those of `RwLock` and `Condvar`.
pub(crate) fn ignore_poison<T>(result: LockResult<T>) -> T {
    result.unwrap_or_else(PoisonError::into_inner)
}
