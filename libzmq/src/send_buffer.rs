//! Enlarges the send buffers of libzmq's Unix sockets, to which `ZMQ_SNDBUF` does not apply.

use std::mem::size_of_val;

use libc::{c_int, sockaddr, socklen_t};

/// A chunk of a body (256 KiB) does not fit into the default buffer, so it would take several writes and wake-ups.
/// Linux caps this value at `net.core.wmem_max` and then doubles it, which by default still leaves room for one chunk.
const SEND_BUFFER_BYTES: c_int = 1024 * 1024;

/// Enlarges the send buffer of a Unix socket. TCP must keep its default, which lets the kernel adapt the size.
pub(crate) fn enlarge(socket: c_int) {
    let bytes = SEND_BUFFER_BYTES;
    let length = socklen_t::try_from(size_of_val(&bytes)).unwrap_or(0);
    let value = (&raw const bytes).cast();
    // If this fails, the default stays, which is only slower.
    // SAFETY: `value` points to `length` bytes, which the kernel only reads.
    unsafe { libc::setsockopt(socket, libc::SOL_SOCKET, libc::SO_SNDBUF, value, length) };
}

/// Connects like connect(2). libzmq calls this function instead, because `build.rs` renames the call.
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn zhit_connect(socket: c_int, address: *const sockaddr, length: socklen_t) -> c_int {
    // SAFETY: the caller passes a valid address, and every address begins with its family.
    if c_int::from(unsafe { (*address).sa_family }) == libc::AF_UNIX {
        enlarge(socket);
    }
    // SAFETY: the caller passes valid arguments for connect(2).
    unsafe { libc::connect(socket, address, length) }
}
