//! The C interface of libzmq 4.3.5. It replaces the `zmq-sys` crate that the `zmq` crate needs.
//!
//! This crate builds libzmq with libsodium, so CURVE is always available. It contains the generated declarations, and
//! sets the size of contexts. Safe code uses the crates `zmq` and `zmq-ext` instead.

use std::cell::Cell;
use std::ffi::c_void;

pub use std::os::fd::RawFd;

#[cfg(target_os = "linux")]
mod accept;
pub mod errno;
#[cfg(target_os = "linux")]
mod send_buffer;

#[allow(missing_docs, non_camel_case_types, unreachable_pub, unused_qualifications, dead_code)]
#[allow(clippy::all, clippy::pedantic, clippy::undocumented_unsafe_blocks)]
#[rustfmt::skip]
mod ffi;

// `zmq_ctx_new` below hides the function of the same name in `ffi`.
pub use ffi::*;

// No Rust code calls libsodium. This line keeps it among the linked libraries.
use libsodium_sys as _;

thread_local! {
    /// How many sockets the next context of this thread can hold. A context needs 12 bytes and some time for each.
    static SOCKETS_MAX: Cell<i32> = const { Cell::new(ZMQ_MAX_SOCKETS_DFLT.cast_signed()) };
}

/// Sets how many sockets the next contexts of this thread can hold.
pub fn set_sockets_max(count: i32) {
    SOCKETS_MAX.set(count);
}

/// Creates a context for as many sockets as [`set_sockets_max`] has set. `ZMQ_MAX_SOCKETS` must be set before the first
/// socket is created, and the `zmq` crate cannot set it.
///
/// If the function of libzmq fails, returns null and sets `zmq_errno`.
///
/// # Safety
///
/// The caller must end the context once, with `zmq_ctx_term`.
#[must_use]
pub unsafe fn zmq_ctx_new() -> *mut c_void {
    // SAFETY: the function has no arguments, and any thread may call it at any time.
    let context = unsafe { ffi::zmq_ctx_new() };
    if !context.is_null() {
        // If this fails, the context has libzmq's default size. An error follows only if a program creates too many
        // sockets.
        // SAFETY: `context` is new, so no other thread uses it.
        unsafe { zmq_ctx_set(context, ZMQ_MAX_SOCKETS.cast_signed(), SOCKETS_MAX.get()) };
    }
    context
}
