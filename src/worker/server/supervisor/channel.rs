//! The sockets to a template and to a new copy. They preserve message boundaries, and identify the sender of each
//! message.

use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd, RawFd};

use rustix::io::Errno;
use rustix::net::sockopt::set_socket_passcred;
use rustix::net::{
    AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage,
    SendFlags, SocketFlags, SocketType, recvmsg, sendmsg, socketpair,
};
use rustix::process::Pid;

use crate::os::spawn::FIRST_OTHER_FD;

/// Linux's limit on the descriptors in one message.
pub(super) const FILES_MAX: usize = 253;

/// The maximum size of a message to a template, and of one from it.
const SENT_BYTES_MAX: usize = 65_536;
const RECEIVED_BYTES_MAX: usize = 1024;

/// The first word of the message with which a template says that it has loaded its code.
const LOADED: &str = "template";

/// The message with which a process says that it will serve instead of becoming a bare template.
const DECLINED: &str = "server";

/// The worker's end, which never blocks.
pub(super) struct Channel(OwnedFd);

impl Channel {
    /// Creates a socket pair, and returns the worker's end and the other end.
    pub(super) fn new() -> io::Result<(Self, OwnedFd)> {
        let (ours, theirs) = socketpair(AddressFamily::UNIX, SocketType::SEQPACKET, SocketFlags::CLOEXEC, None)?;
        set_socket_passcred(&ours, true)?;
        Ok((Self(ours), rustix::io::fcntl_dupfd_cloexec(theirs, FIRST_OTHER_FD)?))
    }

    pub(super) fn send(&self, message: &[u8], files: &[BorrowedFd<'_>]) -> io::Result<()> {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(FILES_MAX))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        if message.len() > SENT_BYTES_MAX || !(files.is_empty() || control.push(SendAncillaryMessage::ScmRights(files)))
        {
            return Err(Errno::MSGSIZE.into());
        }
        let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
        sendmsg(&self.0, &[IoSlice::new(message)], &mut control, flags)?;
        Ok(())
    }

    /// The next message and its sender, or `None` if none has arrived. EOF is an error.
    pub(super) fn receive(&self) -> io::Result<Option<(String, Pid)>> {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmCredentials(1))];
        let (mut control, mut bytes) = (RecvAncillaryBuffer::new(&mut space), [0; RECEIVED_BYTES_MAX]);
        let flags = RecvFlags::DONTWAIT | RecvFlags::CMSG_CLOEXEC;
        let length = match recvmsg(&self.0, &mut [IoSliceMut::new(&mut bytes)], &mut control, flags) {
            Err(Errno::AGAIN | Errno::INTR) => return Ok(None),
            received => received?.bytes,
        };
        // EOF has no sender.
        if length == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        match control.drain().next() {
            Some(RecvAncillaryMessage::ScmCredentials(sender)) => Ok(Some((
                String::from_utf8_lossy(&bytes[..length]).into_owned(),
                sender.pid,
            ))),
            _ => Err(io::ErrorKind::UnexpectedEof.into()),
        }
    }
}

impl AsFd for Channel {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// A process that was started as a template and is still loading its code.
pub(super) struct Loading {
    /// `None` once the process has closed its end.
    pub(super) channel: Option<Channel>,
    /// The descriptor number of that end.
    pub(super) number: RawFd,
    /// Whether the template would be bare, in which case the process may decline.
    pub(super) is_bare: bool,
}

/// What a process that was started as a template has become.
pub(super) enum Answer {
    /// A template with this pid, which closes these descriptors in each copy.
    Template(u32, Vec<RawFd>),
    Server,
}

impl Loading {
    /// `None` until the process has loaded its code.
    pub(super) fn answer(&mut self) -> Option<Answer> {
        let Ok(received) = self.channel.as_ref()?.receive() else {
            self.channel = None;
            return None;
        };
        let (message, sender) = received?;
        if self.is_bare && message == DECLINED {
            return Some(Answer::Server);
        }
        let numbers = message.strip_prefix(LOADED)?.split_ascii_whitespace();
        let closed = numbers.flat_map(str::parse).chain([self.number]).collect();
        Some(Answer::Template(sender.as_raw_pid().unsigned_abs(), closed))
    }
}
