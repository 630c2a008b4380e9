//! What the kernel knows about a TCP connection.

use std::os::fd::RawFd;
use std::time::Duration;

use nix::libc;

/// The time since the peer accepted the connection or last sent data; `None` if this is not a TCP socket or the system
/// does not report it. The call changes nothing, so the descriptor may belong to another thread, which may even have
/// closed it.
pub fn silence_of(socket: RawFd) -> Option<Duration> {
    let mut length = size_of::<libc::tcp_info>() as libc::socklen_t;
    // SAFETY: the struct consists of integers, for which zero is valid.
    let mut info: libc::tcp_info = unsafe { std::mem::zeroed() };
    // SAFETY: the kernel writes at most `length` bytes, which is the size of `info`. A wrong descriptor is only an
    // error.
    let result = unsafe {
        libc::getsockopt(
            socket,
            libc::IPPROTO_TCP,
            libc::TCP_INFO,
            (&raw mut info).cast(),
            &raw mut length,
        )
    };
    // An emulator may leave fields empty. Linux never reports a segment size of zero.
    (result == 0 && info.tcpi_rcv_mss > 0).then(|| Duration::from_millis(info.tcpi_last_data_recv.into()))
}
