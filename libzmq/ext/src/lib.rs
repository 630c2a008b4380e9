//! Safe functions of libzmq that the `zmq` crate lacks.
//!
//! This crate contains all unsafe code between the program and libzmq.

#[cfg(target_env = "gnu")]
mod heap;

/// Other C libraries have no `mallopt`, so their heaps keep the default settings.
#[cfg(not(target_env = "gnu"))]
mod heap {
    /// Does nothing without glibc.
    pub const fn share_one_heap() {}

    /// Does nothing without glibc.
    pub const fn return_free_memory() {}
}

use std::ffi::{c_int, c_void};
use std::mem::{align_of, size_of};
use std::os::fd::BorrowedFd;

use bytes::Bytes;
use zmq::{Context, Error, Message, PollEvents, PollItem, Socket};
use zmq_sys::{zmq_msg_t, zmq_pollitem_t};

pub use heap::{return_free_memory, share_one_heap};

/// Bodies up to this size are copied when they are sent, because a shared message needs two allocations.
pub const SEND_COPY_BYTES_MAX: usize = 512;

/// Bodies up to this size are copied when they are received.
///
/// This is the size of libzmq's receive buffer (`in_batch_size` in config.hpp). A smaller message may lie inside that
/// buffer and would keep all of it allocated. A larger message always has its own memory.
pub const RECV_COPY_BYTES_MAX: usize = 8192;

/// Length of a key in libzmq's text format, with the zero at its end.
const Z85_BYTES: usize = 41;

/// `ZMQ_ZAP_ENFORCE_DOMAIN`. zmq.h 4.3.5 declares it only for draft builds, but every build supports it (options.cpp).
const ZAP_ENFORCE_DOMAIN: c_int = 93;

/// Creates a context for this many sockets. It needs 12 bytes and some time for each.
#[must_use]
pub fn context(sockets_max: u16) -> Context {
    zmq_sys::set_sockets_max(sockets_max.into());
    let context = Context::new();
    zmq_sys::set_sockets_max(zmq_sys::ZMQ_MAX_SOCKETS_DFLT.cast_signed());
    context
}

/// Sends `bytes` as one frame. Copies them only if they are few.
///
/// `flags` go to `zmq_msg_send` (`zmq::DONTWAIT`, `zmq::SNDMORE`). libzmq drops the bytes when it has written or
/// discarded the frame. This may happen on its I/O thread, so dropping their owner must be quick.
///
/// Over `inproc`, the receiver gets the same memory and must not write to it. [`into_bytes`] never
/// does.
///
/// # Errors
///
/// The errors of `zmq_msg_send`: `EAGAIN`, `EHOSTUNREACH`, `EINTR`, `ETERM`, `EFSM`, `ENOTSUP`. The bytes are dropped
/// in this case, too. To try again, clone them first; this is cheap.
pub fn send_bytes(socket: &Socket, bytes: Bytes, flags: i32) -> Result<(), Error> {
    if bytes.len() <= SEND_COPY_BYTES_MAX {
        return socket.send(Message::from(&bytes[..]), flags);
    }
    let (data, size) = (bytes.as_ptr(), bytes.len());
    let owner = Box::into_raw(Box::new(bytes));
    let mut message = zmq_msg_t::default();
    // SAFETY: `data` points to `size` bytes. `owner` keeps them alive and in place until libzmq calls `release` with
    // it, once. libzmq only reads them; its C interface lacks the `const`.
    let rc = unsafe {
        zmq_sys::zmq_msg_init_data(
            &raw mut message,
            data.cast_mut().cast(),
            size,
            Some(release),
            owner.cast(),
        )
    };
    if rc == -1 {
        let error = last_error();
        // SAFETY: the message was not initialised, so libzmq will not call `release`.
        unsafe { release(data.cast_mut().cast(), owner.cast()) };
        return Err(error);
    }
    // SAFETY: `message` was initialised above. The socket is alive, and no other thread uses it, because `Socket` is
    // not `Sync`.
    let rc = unsafe { zmq_sys::zmq_msg_send(&raw mut message, raw_socket(socket), flags) };
    if rc == -1 {
        let error = last_error();
        // SAFETY: after a failed send, the message still belongs to us. Closing it calls `release`.
        unsafe { zmq_sys::zmq_msg_close(&raw mut message) };
        return Err(error);
    }
    Ok(())
}

/// Returns the body of a received frame. Copies it only if it is small. The properties of the message are lost, so read
/// them first (`get_more`, `gets("User-Id")`).
#[must_use]
pub fn into_bytes(message: Message) -> Bytes {
    if message.len() <= RECV_COPY_BYTES_MAX {
        Bytes::copy_from_slice(&message)
    } else {
        Bytes::from_owner(Body(message))
    }
}

/// Returns the descriptor that becomes readable when something has happened at a socket (`ZMQ_FD`). Any use of the
/// socket can clear it, so check `ZMQ_EVENTS` before you wait for it.
///
/// # Errors
///
/// `ETERM` if the context was terminated.
pub fn signal_of(socket: &Socket) -> Result<BorrowedFd<'_>, Error> {
    let fd = socket.get_fd()?;
    // SAFETY: libzmq closes the descriptor with the socket, which lives as long as the reference to it.
    Ok(unsafe { BorrowedFd::borrow_raw(fd) })
}

/// Stops the events of [`Socket::monitor`]. Call this before the reader of the events closes. Otherwise libzmq waits
/// for a new reader, and all connections of the context stop.
pub fn stop_monitor(socket: &Socket) {
    // SAFETY: the socket is alive and on this thread (see `send_bytes`). Null stops the monitor.
    unsafe { zmq_sys::zmq_socket_monitor(raw_socket(socket), std::ptr::null(), 0) };
}

/// Returns the public key of a secret key (`zmq_curve_public`).
#[must_use]
pub fn curve_public(secret: &[u8; 32]) -> [u8; 32] {
    let (mut text, mut public) = ([0; Z85_BYTES], [0; 32]);
    let mut secret_text = [0; Z85_BYTES];
    // SAFETY: 32 bytes are 40 characters and a zero in text form. All buffers have this size.
    unsafe {
        zmq_sys::zmq_z85_encode(secret_text.as_mut_ptr(), secret.as_ptr(), secret.len());
        zmq_sys::zmq_curve_public(text.as_mut_ptr(), secret_text.as_ptr());
        zmq_sys::zmq_z85_decode(public.as_mut_ptr(), text.as_ptr());
    }
    public
}

/// Refuses all peers if no ZAP handler answers for the socket's domain (`ZMQ_ZAP_ENFORCE_DOMAIN`).
///
/// Without this option, CURVE accepts every client if there is no handler. Set it before `bind`, together with
/// `set_zap_domain`.
///
/// # Errors
///
/// `ETERM` if the context was terminated.
pub fn set_zap_enforce_domain(socket: &Socket, enforce: bool) -> Result<(), Error> {
    set_option(socket, ZAP_ENFORCE_DOMAIN, &c_int::from(enforce).to_ne_bytes())
}

/// The owner of the bytes of a received message. It hides `Message`, which also allows writing.
struct Body(Message);

impl AsRef<[u8]> for Body {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

/// Drops the bytes of a message. libzmq calls this once, on the thread that closes the message last.
///
/// # Safety
///
/// `owner` must come from `Box::<Bytes>::into_raw` and must not be used again.
unsafe extern "C" fn release(_data: *mut c_void, owner: *mut c_void) {
    // SAFETY: `owner` comes from `into_raw`. Any thread may drop `Bytes`, because it is `Send`.
    drop(unsafe { Box::from_raw(owner.cast::<Bytes>()) });
}

fn set_option(socket: &Socket, option: c_int, value: &[u8]) -> Result<(), Error> {
    // SAFETY: the socket is alive and on this thread (see `send_bytes`). libzmq copies the value during the call.
    let rc = unsafe { zmq_sys::zmq_setsockopt(raw_socket(socket), option, value.as_ptr().cast(), value.len()) };
    if rc == -1 {
        return Err(last_error());
    }
    Ok(())
}

/// Returns the C socket of a `Socket`. `Socket::as_mut_ptr` needs `&mut`, which a caller that polls does not have.
fn raw_socket(socket: &Socket) -> *mut c_void {
    const {
        assert!(size_of::<PollItem>() == size_of::<zmq_pollitem_t>());
        assert!(align_of::<PollItem>() == align_of::<zmq_pollitem_t>());
    }
    let item = socket.as_poll_item(PollEvents::empty());
    // SAFETY: `PollItem` is `repr(C)` with the fields of `zmq_pollitem_t`; `zmq::poll` relies on this, too. Both are
    // plain data, and `item` lives until it has been read.
    unsafe { (*(&raw const item).cast::<zmq_pollitem_t>()).socket }
}

/// Returns the error of the last libzmq call on this thread.
fn last_error() -> Error {
    // SAFETY: the function has no arguments, and any thread may call it at any time.
    Error::from_raw(unsafe { zmq_sys::zmq_errno() })
}
