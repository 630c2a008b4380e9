//! Tunes glibc's `malloc` to the lifetime of the process.

use std::ffi::c_int;

/// The shared heap grows by this step. It is as much as a client needs for its whole run.
const HEAP_STEP_BYTES: c_int = 384 * 1024;

/// If more memory than this is free at the end of the heap, the C library returns it to the system.
const HEAP_TRIM_BYTES: c_int = 16 * 1024 * 1024;

/// The C library maps blocks from this size on separately. A lower threshold would map and unmap each chunk of a body,
/// at a cost of 64 page faults. Because the value is set, the C library does not adapt it.
const MAPPED_BYTES_MIN: c_int = 4 * 1024 * 1024;

/// The trim threshold of a long-running process, which is as large as a Hit's two windows. With a lower one, a transfer
/// would keep returning memory and faulting it in again.
const LONG_LIFE_TRIM_BYTES: c_int = 8 * 1024 * 1024;

/// The mapping threshold of a long-running process. A chunk of a body (256 KiB) is smaller, and a whole large body is
/// larger.
const LONG_LIFE_MAPPED_BYTES_MIN: c_int = 1024 * 1024;

/// Makes all threads of this process use one heap, which grows in large steps and never shrinks.
///
/// This is for processes that live for milliseconds. Otherwise the C library would create a heap for each thread that
/// uses libzmq, and return memory that the process soon needs again. Call it before the first thread starts.
pub fn share_one_heap() {
    set_malloc(&[
        (libc::M_ARENA_MAX, 1),
        (libc::M_TOP_PAD, HEAP_STEP_BYTES),
        (libc::M_TRIM_THRESHOLD, HEAP_TRIM_BYTES),
        (libc::M_MMAP_THRESHOLD, MAPPED_BYTES_MIN),
    ]);
}

/// Makes this process return free memory to the system.
///
/// Otherwise the C library adapts to the largest block that was ever freed: after one body of 20 MB, it keeps up to 64
/// MiB for each thread.
pub fn return_free_memory() {
    set_malloc(&[
        (libc::M_TRIM_THRESHOLD, LONG_LIFE_TRIM_BYTES),
        (libc::M_MMAP_THRESHOLD, LONG_LIFE_MAPPED_BYTES_MIN),
    ]);
}

fn set_malloc(options: &[(c_int, c_int)]) {
    for (parameter, value) in options {
        // If this fails, the default stays, which is only slower.
        // SAFETY: the function gets two numbers, and may be called at any time.
        unsafe { libc::mallopt(*parameter, *value) };
    }
}
