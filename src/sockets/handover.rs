//! Passes a client's connection from the process that accepted it to the slot that serves its Hit (`SCM_RIGHTS`).

use std::fs;
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes};
use rustix::io::{Errno, retry_on_intr};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, ReturnFlags, SendAncillaryBuffer, SendAncillaryMessage,
    SendFlags, Shutdown, SocketAddrUnix, sockopt,
};
use zhit_core::protocol::limits::{FIRST_REQUEST_SILENCE_MAX, LABEL_BYTES_MAX, NOTE_BYTES_MAX, ORIGIN_BYTES_MAX};
use zhit_core::protocol::message::CallerInfo;
use zhit_core::protocol::{HitKey, SocketFraming, TraceId};

use crate::net::{Interest, Poll};
use crate::os::clock;
use crate::runtime::PlacedFile;

/// Longest answer: an OPENED with all its endpoints, or a CLOSED with the longest note.
const ANSWER_BYTES_MAX: usize = 4096 + NOTE_BYTES_MAX;

/// The size of the key, flags and idle time that begin a [`Handover`]. The label fills the rest of the message.
const FIXED_BYTES: usize = 16 + 1 + 4;

/// Longest [`Handover`].
const HANDOVER_BYTES_MAX: usize =
    FIXED_BYTES + size_of::<u32>() + size_of::<TraceId>() + size_of::<u16>() + ORIGIN_BYTES_MAX + LABEL_BYTES_MAX;

/// How long a slot waits for room in a listener's socket. The slot's loop must run several times within the silence
/// limit (rule A1).
const ROOM_WAIT_MAX: Duration = Duration::from_millis(500);

/// Flag: the framing is `raw`.
const RAW: u8 = 1;

/// Flag: the origin, prefixed with its length, precedes the label.
const HAS_ORIGIN: u8 = 2;

/// Flag: the waiting time precedes the origin.
const HAS_WAITED: u8 = 4;

/// Flag: the trace comes between the waiting time and the origin.
const HAS_TRACE: u8 = 8;

/// Describes a connection to the slot that receives it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Handover {
    /// The client's Hit.
    pub hit: HitKey,
    /// The framing of the connection.
    pub framing: SocketFraming,
    /// End the Hit after this long without a request.
    pub idle_max: Option<Duration>,
    /// The client, and how long it has waited in the listener.
    pub caller: CallerInfo,
}

impl Handover {
    /// How long the caller may be silent until its first request is complete. Only TCP clients have such a limit.
    pub fn first_request_within(&self) -> Option<Duration> {
        (!self.caller.origin.is_empty()).then_some(FIRST_REQUEST_SILENCE_MAX)
    }

    fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(FIXED_BYTES + self.caller.label.len());
        bytes.put_slice(self.hit.as_bytes());
        let flag = |flag: u8, is_set: bool| flag * u8::from(is_set);
        let has_origin = !self.caller.origin.is_empty();
        let has_waited = self.caller.waited_ms > 0;
        let raw = flag(RAW, self.framing == SocketFraming::Raw);
        let has_trace = !self.caller.trace.is_none();
        bytes.put_u8(raw | flag(HAS_ORIGIN, has_origin) | flag(HAS_WAITED, has_waited) | flag(HAS_TRACE, has_trace));
        let idle = self.idle_max.map_or(0, |most| most.as_millis().max(1));
        bytes.put_u32(u32::try_from(idle).unwrap_or(u32::MAX));
        if has_waited {
            bytes.put_u32(self.caller.waited_ms);
        }
        if has_trace {
            bytes.put_slice(&self.caller.trace.0);
        }
        if has_origin {
            bytes.put_u16(self.caller.origin.len() as u16);
            bytes.put_slice(self.caller.origin.as_bytes());
        }
        bytes.put_slice(self.caller.label.as_bytes());
        bytes
    }

    fn from_bytes(mut bytes: &[u8]) -> Option<Self> {
        if bytes.len() < FIXED_BYTES {
            return None;
        }
        let mut hit = [0; 16];
        bytes.copy_to_slice(&mut hit);
        let flags = bytes.get_u8();
        let framing = match flags & RAW {
            0 => SocketFraming::Zhit,
            _ => SocketFraming::Raw,
        };
        let idle = bytes.get_u32();
        let waited_ms = match flags & HAS_WAITED {
            0 => 0,
            _ => bytes.try_get_u32().ok()?,
        };
        let trace = match flags & HAS_TRACE {
            0 => TraceId::NONE,
            _ => TraceId(bytes.try_get_u128().ok()?.to_be_bytes()),
        };
        let origin_bytes = match flags & HAS_ORIGIN {
            0 => 0,
            _ => bytes.try_get_u16().ok()?,
        };
        let (origin, label) = bytes.split_at_checked(origin_bytes.into())?;
        Some(Self {
            hit: HitKey::from_bytes(hit),
            framing,
            idle_max: (idle > 0).then(|| Duration::from_millis(idle.into())),
            caller: CallerInfo {
                label: String::from_utf8_lossy(label).into_owned(),
                trace,
                origin: String::from_utf8_lossy(origin).into_owned(),
                waited_ms,
            },
        })
    }
}

/// Passes a connection to the slot whose [`Inbox`] is at `path`. The listener keeps its own copy, so that it can
/// still serve the caller if the worker dies.
///
/// # Errors
/// A system error, in which case the slot did not receive the connection.
pub fn pass(path: &Path, connection: BorrowedFd<'_>, handover: &Handover) -> io::Result<()> {
    send(path, connection, &handover.to_bytes())
}

/// A reusable connection to one [`Inbox`], which saves the kernel a path lookup per client.
#[derive(Debug)]
pub struct SlotSender(UnixDatagram);

impl SlotSender {
    /// Connects to the inbox at `path`.
    pub fn to(path: &Path) -> io::Result<Self> {
        let socket = UnixDatagram::unbound()?;
        socket.connect(path)?;
        Ok(Self(socket))
    }

    /// Like [`pass`]. This fails if the inbox was closed, even if another one has its path.
    pub fn pass(&self, connection: BorrowedFd<'_>, handover: &Handover) -> io::Result<()> {
        Ok(send_to(&self.0, None, connection, &handover.to_bytes())?)
    }
}

/// Whether [`pass`] failed because the slot no longer accepts connections at this path.
pub fn is_closed(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionRefused, NotFound};
    matches!(error.kind(), NotFound | ConnectionRefused | BrokenPipe)
}

/// Marks a connection when its first request begins, as `zhit.h` also does. The mark belongs to the connection itself,
/// so the listener can see it through its own copy even if every process that served the client has died. Do not
/// consume any bytes before setting the mark.
///
/// The mark is `SO_KEEPALIVE`, which has no other effect on Unix sockets.
pub fn set_begun(connection: impl AsFd, has_begun: bool) {
    // This cannot fail: the descriptor is a socket.
    let _ = sockopt::set_socket_keepalive(connection, has_begun);
}

/// Whether a process has [marked](set_begun) the connection.
pub fn has_begun(connection: impl AsFd) -> bool {
    sockopt::socket_keepalive(connection).unwrap_or(true)
}

/// Hands a connection back to the listener with this pid, because no server has received any part of its Hit. `read`
/// holds the bytes that were already read from the connection.
///
/// # Errors
/// Fails on a system error, for example if the listener has exited, or if `read` exceeds [`HANDED_BACK_BYTES_MAX`]. The
/// listener then did not receive the connection.
pub fn hand_back(members_dir: &Path, pid: u32, connection: BorrowedFd<'_>, hit: HitKey, read: &[u8]) -> io::Result<()> {
    if read.len() > HANDED_BACK_BYTES_MAX {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    let path = members_dir.join(format!("{ANSWERS}{pid}{HANDED_BACK}"));
    let socket = UnixDatagram::unbound()?;
    socket.connect(path)?;
    // If a server dies, many slots send at once, and the listener's socket takes only ten messages
    // (`net.unix.max_dgram_qlen`).
    let message = [hit.as_bytes(), read].concat();
    let until = clock::now() + ROOM_WAIT_MAX;
    loop {
        let left = until.since(clock::now());
        match send_to(&socket, None, connection, &message) {
            Err(Errno::AGAIN) if !left.is_zero() => {}
            sent => return Ok(sent?),
        }
        let mut poll = Poll::new();
        poll.fd(&socket, Interest::WRITE);
        poll.wait(Some(left)).map_err(io::Error::other)?;
    }
}

fn send(path: &Path, connection: BorrowedFd<'_>, bytes: &[u8]) -> io::Result<()> {
    /// Reuse one socket, because creating a socket takes longer than sending a message.
    static SENDER: OnceLock<UnixDatagram> = OnceLock::new();
    let address = SocketAddrUnix::new(path)?;
    let send = |socket: &UnixDatagram| send_to(socket, Some(&address), connection, bytes);
    match SENDER.get().map(send) {
        Some(Ok(())) => return Ok(()),
        // The shared socket's buffer can fill up with messages that suspended processes have not read.
        Some(Err(Errno::AGAIN)) | None => {}
        Some(Err(error)) => return Err(error.into()),
    }
    let socket = UnixDatagram::unbound()?;
    send(&socket)?;
    // This fails if a socket has already been stored, which is fine.
    let _ = SENDER.set(socket);
    Ok(())
}

/// Sends a connection to this address or, if there is none, to the address that the socket is connected to.
fn send_to(
    socket: &UnixDatagram,
    address: Option<&SocketAddrUnix>,
    connection: BorrowedFd<'_>,
    bytes: &[u8],
) -> rustix::io::Result<()> {
    let fds = [connection];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut rights = SendAncillaryBuffer::new(&mut space);
    rights.push(SendAncillaryMessage::ScmRights(&fds));
    let bytes = [IoSlice::new(bytes)];
    let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
    let sent = retry_on_intr(|| match address {
        Some(address) => rustix::net::sendmsg_addr(socket, address, &bytes, &mut rights, flags),
        None => rustix::net::sendmsg(socket, &bytes, &mut rights, flags),
    });
    sent.map(drop)
}

/// The maximum number of invalid messages to drop per call, so that the slot's loop is not held up (rule A1).
const DROPPED_PER_CALL_MAX: usize = 16;

/// The socket at which a slot receives connections. Dropping it removes its file.
#[derive(Debug)]
pub struct Inbox {
    socket: UnixDatagram,
    file: PlacedFile,
    /// A spare descriptor. If the process runs out of descriptors, it closes this one to make room for a connection.
    spare: Option<OwnedFd>,
    /// Set while a connection is waiting for a free descriptor.
    is_stuck: bool,
}

impl Inbox {
    /// Listens at `path`, and replaces an existing file.
    pub fn new(path: PathBuf) -> io::Result<Self> {
        match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let socket = UnixDatagram::bind(&path)?;
        let made = path.symlink_metadata()?;
        Ok(Self {
            spare: spare_of(&socket),
            socket,
            file: PlacedFile::new(path, &made),
            is_stuck: false,
        })
    }

    /// The path of the socket's file.
    pub fn path(&self) -> &Path {
        self.file.path()
    }

    /// Whether the socket's file has been deleted.
    fn is_deleted(&self) -> bool {
        self.path().try_exists().is_ok_and(|exists| !exists)
    }

    /// Whether a connection is waiting for a free descriptor. If so, retry soon instead of polling, because a poll
    /// would return immediately.
    pub const fn is_stuck(&self) -> bool {
        self.is_stuck
    }

    /// Refuses further connections. Those that have already arrived can still be taken.
    pub fn close(&self) {
        // This fails only for a socket that is not bound.
        let _ = rustix::net::shutdown(&self.socket, Shutdown::Read);
    }

    /// Takes the next connection, dropping invalid messages. Returns `None` if there is none, or if it is
    /// [stuck](Self::is_stuck).
    pub fn take(&mut self) -> Option<(OwnedFd, Handover)> {
        self.receive(&mut [0; HANDOVER_BYTES_MAX], Handover::from_bytes)
    }

    fn receive<T>(&mut self, bytes: &mut [u8], read: impl Fn(&[u8]) -> Option<T>) -> Option<(OwnedFd, T)> {
        self.is_stuck = false;
        self.spare = self.spare.take().or_else(|| spare_of(&self.socket));
        for _ in 0..DROPPED_PER_CALL_MAX {
            let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
            let mut rights = RecvAncillaryBuffer::new(&mut space);
            // If no descriptor is free, the kernel closes the connection instead of delivering it. Peek first, so that
            // the connection stays in the socket's queue in that case.
            let flags = RecvFlags::DONTWAIT | RecvFlags::CMSG_CLOEXEC | RecvFlags::PEEK;
            let buffer = &mut [IoSliceMut::new(bytes)];
            let received = retry_on_intr(|| rustix::net::recvmsg(&self.socket, buffer, &mut rights, flags)).ok()?;
            let connection = rights.drain().find_map(|message| match message {
                RecvAncillaryMessage::ScmRights(mut fds) => fds.next(),
                _ => None,
            });
            if connection.is_none() && received.flags.contains(ReturnFlags::CTRUNC) {
                if self.spare.take().is_some() {
                    continue;
                }
                self.is_stuck = true;
                break;
            }
            let _ = retry_on_intr(|| rustix::net::recv(&self.socket, &mut [0; 1], RecvFlags::DONTWAIT));
            if let (Some(connection), Some(handover)) = (connection, read(&bytes[..received.bytes])) {
                return Some((connection, handover));
            }
        }
        None
    }
}

/// Duplicates the socket's descriptor, for use as a spare.
fn spare_of(socket: &UnixDatagram) -> Option<OwnedFd> {
    socket.try_clone().ok().map(OwnedFd::from)
}

impl Drop for Inbox {
    fn drop(&mut self) {
        self.file.remove();
    }
}

/// The socket at which a listener receives answers directly from slots, which cuts a caller's time to obtain a slot by
/// a third. The broker delivers the same answers later.
#[derive(Debug)]
pub struct ListenerInbox {
    inbox: Inbox,
    /// Where slots hand connections back.
    handed_back: Inbox,
}

/// The prefix of the file name `members/c.PID`, where PID is the listener's process id.
const ANSWERS: &str = "c.";

/// The suffix of the socket to which slots hand connections back.
const HANDED_BACK: &str = ".back";

/// The maximum number of request bytes that can be handed back with a connection. The kernel's own limit for a message
/// is higher.
pub const HANDED_BACK_BYTES_MAX: usize = 192 * 1024;

impl ListenerInbox {
    /// Creates the socket of this process in the `members` directory of its host, and removes the sockets of dead
    /// processes.
    ///
    /// # Errors
    /// Fails on a system error, or if a listener in another container has the same process id.
    pub fn new(members_dir: &Path) -> io::Result<Self> {
        for entry in fs::read_dir(members_dir)?.flatten() {
            let name = entry.file_name();
            let is_listener_socket = name.to_str().is_some_and(|name| name.starts_with(ANSWERS));
            let connected = || UnixDatagram::unbound().and_then(|socket| socket.connect(entry.path()));
            if is_listener_socket && connected().is_err() {
                let _ = fs::remove_file(entry.path());
            }
        }
        let name = format!("{ANSWERS}{}", std::process::id());
        if members_dir.join(&name).symlink_metadata().is_ok() {
            return Err(io::Error::other(
                "a listener in another container has the same process id",
            ));
        }
        Ok(Self {
            inbox: Inbox::new(members_dir.join(&name))?,
            handed_back: Inbox::new(members_dir.join(name + HANDED_BACK))?,
        })
    }

    /// Whether the file of a socket was deleted, so that slots cannot reach it.
    pub fn is_deleted(&self) -> bool {
        self.inbox.is_deleted() || self.handed_back.is_deleted()
    }

    /// Replaces the sockets whose files were deleted. Take their messages first.
    pub fn restore(&mut self) -> io::Result<()> {
        for inbox in [&mut self.inbox, &mut self.handed_back] {
            if inbox.is_deleted() {
                *inbox = Inbox::new(inbox.path().to_owned())?;
            }
        }
        Ok(())
    }

    /// The header frame of the next answer, or `None` if there is none right now.
    pub fn take(&self) -> Option<Bytes> {
        let mut space = [MaybeUninit::uninit(); ANSWER_BYTES_MAX];
        // A non-blocking call is never interrupted.
        let ((bytes, _), _) = rustix::net::recv(&self.inbox.socket, &mut space, RecvFlags::DONTWAIT).ok()?;
        Some(Bytes::copy_from_slice(bytes))
    }

    /// The next connection that a slot has [handed back](hand_back), its Hit, and the bytes that were read from it.
    pub fn take_handed_back(&mut self) -> Option<(OwnedFd, (HitKey, Bytes))> {
        let read = |bytes: &[u8]| {
            let (hit, read) = bytes.split_first_chunk()?;
            Some((HitKey::from_bytes(*hit), Bytes::copy_from_slice(read)))
        };
        self.handed_back
            .receive(&mut vec![0; size_of::<HitKey>() + HANDED_BACK_BYTES_MAX], read)
    }

    /// Readable if a connection was handed back.
    pub const fn handed_back(&self) -> &Inbox {
        &self.handed_back
    }
}

impl AsFd for ListenerInbox {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.inbox.as_fd()
    }
}

/// Sends messages to the [`ListenerInbox`] of listeners.
#[derive(Debug, Default)]
pub struct ListenerSender {
    socket: Option<UnixDatagram>,
    /// The pid of the listener that the socket is connected to.
    pid: Option<u32>,
}

impl ListenerSender {
    /// Sends a message to the listener with this pid, if it is listening and has room. Returns false if its socket is
    /// full, in which case a retry may succeed.
    pub fn send(&mut self, members_dir: &Path, pid: u32, header: &[u8]) -> bool {
        if self.socket.is_none() {
            self.socket = UnixDatagram::unbound().ok();
        }
        let Some(socket) = &self.socket else { return true };
        let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
        if self.pid == Some(pid) {
            match rustix::net::send(socket, header, flags) {
                Ok(_) => return true,
                Err(Errno::AGAIN) => return false,
                // Reconnect, because the pid may now belong to another process.
                Err(_) => {}
            }
        }
        if socket.connect(members_dir.join(format!("{ANSWERS}{pid}"))).is_err() {
            self.pid = None;
            return true;
        }
        self.pid = Some(pid);
        // After any other error, the listener still receives the message through the broker, provided that the broker
        // knows the Hit.
        rustix::net::send(socket, header, flags) != Err(Errno::AGAIN)
    }

    /// Writable when the recipient of the last message has room.
    pub const fn socket(&self) -> Option<&UnixDatagram> {
        self.socket.as_ref()
    }
}

impl AsFd for Inbox {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn a_connection_arrives_with_its_description() {
        let dir = tempfile::tempdir().unwrap();
        let mut inbox = Inbox::new(dir.path().join("inbox")).unwrap();
        assert!(inbox.take().is_none());
        let (mut ours, theirs) = UnixStream::pair().unwrap();
        let handover = Handover {
            hit: HitKey::from_bytes([7; 16]),
            framing: SocketFraming::Raw,
            idle_max: Some(Duration::from_secs(30)),
            caller: CallerInfo {
                label: "page /a/ü".to_owned(),
                trace: TraceId([9; 16]),
                origin: "o".repeat(ORIGIN_BYTES_MAX),
                waited_ms: 70_000,
            },
        };
        pass(inbox.path(), theirs.as_fd(), &handover).unwrap();
        drop(theirs);
        // Invalid messages have no effect.
        UnixDatagram::unbound().unwrap().send_to(b"x", inbox.path()).unwrap();
        let (connection, told) = inbox.take().expect("a connection");
        assert_eq!(told, handover);
        assert!(inbox.take().is_none());
        let mut passed = UnixStream::from(connection);
        passed.write_all(b"hello").unwrap();
        drop(passed);
        let mut text = String::new();
        ours.read_to_string(&mut text).unwrap();
        assert_eq!(text, "hello");
    }

    /// No label can look like an origin.
    #[test]
    fn without_an_origin_all_bytes_after_the_idle_time_are_the_label() {
        for (flag, framing) in [(0, SocketFraming::Zhit), (1, SocketFraming::Raw)] {
            let bytes = [&[7; 16][..], &[flag, 0, 0, 0, 0], b"\0\x04web1/orders"].concat();
            let handover = Handover {
                hit: HitKey::from_bytes([7; 16]),
                framing,
                idle_max: None,
                caller: CallerInfo {
                    label: "\0\x04web1/orders".to_owned(),
                    ..CallerInfo::default()
                },
            };
            assert_eq!(handover.to_bytes(), bytes);
            assert_eq!(Handover::from_bytes(&bytes), Some(handover));
        }
    }

    /// In this test, one process has both listeners.
    #[test]
    fn a_listener_leaves_the_socket_of_another_one_with_its_process_id() {
        let dir = tempfile::tempdir().unwrap();
        let first = ListenerInbox::new(dir.path()).unwrap();
        ListenerInbox::new(dir.path()).unwrap_err();
        let (_ours, theirs) = UnixStream::pair().unwrap();
        hand_back(dir.path(), std::process::id(), theirs.as_fd(), HitKey::default(), &[]).unwrap();
        drop(first);
        ListenerInbox::new(dir.path()).unwrap();
    }

    #[test]
    fn a_slot_waits_for_room_in_the_socket_of_its_listener() {
        let dir = tempfile::tempdir().unwrap();
        let mut answers = ListenerInbox::new(dir.path()).unwrap();
        let (_ours, theirs) = UnixStream::pair().unwrap();
        let send = || hand_back(dir.path(), std::process::id(), theirs.as_fd(), HitKey::default(), &[]);
        let started_at = clock::now();
        let count = std::iter::repeat_with(send).take_while(Result::is_ok).count();
        assert!(
            count > 0 && clock::now().since(started_at) >= ROOM_WAIT_MAX,
            "the last slot has waited"
        );
        assert_eq!(std::iter::from_fn(|| answers.take_handed_back()).count(), count);
    }

    /// A slot that withdraws its offer must know whether a client has already arrived.
    #[test]
    fn a_closed_inbox_keeps_what_has_arrived_and_refuses_the_rest() {
        let dir = tempfile::tempdir().unwrap();
        let mut inbox = Inbox::new(dir.path().join("inbox")).unwrap();
        let (_ours, theirs) = UnixStream::pair().unwrap();
        let handover = Handover {
            hit: HitKey::from_bytes([7; 16]),
            framing: SocketFraming::Zhit,
            idle_max: None,
            caller: CallerInfo::default(),
        };
        let pass = |path: &Path| pass(path, theirs.as_fd(), &handover);
        pass(inbox.path()).unwrap();
        inbox.close();
        pass(inbox.path()).unwrap_err();
        assert!(inbox.take().is_some() && inbox.take().is_none());
        let path = inbox.path().to_owned();
        drop(inbox);
        pass(&path).unwrap_err();
    }
}
