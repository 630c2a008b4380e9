//! Refuses new connections if few file descriptors are free. libzmq calls this function instead of `accept4`, because
//! `build.rs` renames the call.
//!
//! If no descriptor is free, the original libzmq aborts the process (Unix sockets), or wakes its I/O thread without end
//! (TCP).

use std::fs::File;
use std::io;
use std::mem::size_of_val;
use std::os::fd::{AsRawFd as _, FromRawFd as _, IntoRawFd as _, OwnedFd};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use libc::{c_int, rlim_t, sockaddr, socklen_t};

use crate::send_buffer;

/// Connections may use three quarters of the process's file descriptors. The rest is for its own files, sockets and
/// child processes.
const LOCAL_PEERS: (rlim_t, rlim_t) = (3, 4);

/// Connections from the network may use only half, so that they cannot keep out the clients of this host.
const REMOTE_PEERS: (rlim_t, rlim_t) = (1, 2);

/// How long an I/O thread sleeps if it can neither accept nor refuse a connection.
const REST: Duration = Duration::from_millis(1);

/// An open file of this process. If no other descriptor is free, `refuse` closes it, and uses its number to accept a
/// connection and close it.
static SPARE: Mutex<Option<File>> = Mutex::new(None);

/// Accepts a connection like accept4(2). If its descriptor is among the last ones, closes the connection, and reports
/// that the peer has aborted it (`ECONNABORTED`).
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn zhit_accept4(
    listener: c_int,
    address: *mut sockaddr,
    length: *mut socklen_t,
    flags: c_int,
) -> c_int {
    open_spare(&mut SPARE.lock().unwrap_or_else(PoisonError::into_inner));
    // SAFETY: the caller passes valid arguments for accept4(2).
    match unsafe { accept(listener, address, length, flags) } {
        Ok(connection) => {
            let is_local = is_unix_socket(listener);
            let share = if is_local { LOCAL_PEERS } else { REMOTE_PEERS };
            // The kernel assigns the lowest free number, so all lower ones are in use.
            if is_for_peers(connection.as_raw_fd(), share) {
                if is_local {
                    send_buffer::enlarge(connection.as_raw_fd());
                }
                return connection.into_raw_fd();
            }
        }
        Err(error) => match error.raw_os_error() {
            Some(libc::EMFILE | libc::ENFILE | libc::ENOBUFS | libc::ENOMEM) => refuse(listener),
            // `errno` still has the error.
            _ => return -1,
        },
    }
    // SAFETY: the location is this thread's own, and always valid.
    unsafe { *libc::__errno_location() = libc::ECONNABORTED };
    -1
}

/// # Safety
///
/// As for accept4(2).
unsafe fn accept(listener: c_int, address: *mut sockaddr, length: *mut socklen_t, flags: c_int) -> io::Result<OwnedFd> {
    // SAFETY: the caller passes valid arguments for accept4(2).
    let connection = unsafe { libc::accept4(listener, address, length, flags) };
    if connection == -1 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the kernel has just opened it for us.
    Ok(unsafe { OwnedFd::from_raw_fd(connection) })
}

fn is_unix_socket(listener: c_int) -> bool {
    let mut domain: c_int = 0;
    let mut length = socklen_t::try_from(size_of_val(&domain)).unwrap_or(0);
    let (place, size) = ((&raw mut domain).cast(), &raw mut length);
    // SAFETY: both pointers are valid, and the length is the size of the first variable.
    let known = unsafe { libc::getsockopt(listener, libc::SOL_SOCKET, libc::SO_DOMAIN, place, size) } == 0;
    known && domain == libc::AF_UNIX
}

/// Whether this descriptor is within the share of connections.
fn is_for_peers(descriptor: c_int, (part, whole): (rlim_t, rlim_t)) -> bool {
    let mut limit = libc::rlimit {
        rlim_cur: 0,
        rlim_max: 0,
    };
    // SAFETY: the pointer is valid, and the kernel fills the structure.
    let known = unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) } == 0;
    !known || rlim_t::try_from(descriptor).is_ok_and(|number| number < limit.rlim_cur / whole * part)
}

/// Opens the spare file again, if a descriptor is free.
fn open_spare(spare: &mut Option<File>) {
    if spare.is_none() {
        *spare = File::open("/dev/null").ok();
    }
}

/// Closes the spare file, accepts the connection that has waited longest, and closes it. Then opens the spare file
/// again.
fn refuse(listener: c_int) {
    let mut spare = SPARE.lock().unwrap_or_else(PoisonError::into_inner);
    drop(spare.take());
    // SAFETY: null pointers ask for no address.
    let refused = unsafe { accept(listener, std::ptr::null_mut(), std::ptr::null_mut(), libc::SOCK_CLOEXEC) };
    let is_refused = refused.is_ok();
    drop(refused);
    open_spare(&mut spare);
    if !is_refused {
        // Another thread has taken the descriptor, or the whole system has none left.
        thread::sleep(REST);
    }
}
