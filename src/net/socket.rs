//! DEALER and ROUTER sockets for messages of one or two frames: over Unix sockets on a host, over TCP between hosts.
//!
//! ZMTP heartbeats run only between hosts, where they detect a broken connection. Within a host, the kernel reports a
//! process's exit immediately. libzmq assigns all routing ids, even if a peer requests its own (`libzmq/build.rs`).

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use bytes::Bytes;
use rustix::io::Errno;
use rustix::process::geteuid;
use zhit_core::key::PublicKey;
use zhit_core::protocol::head::Encoded;
use zhit_core::protocol::limits::{
    CONNECT_TIMEOUT, FRAME_BYTES_MAX, LINGER, RECEIVE_MESSAGES_MAX, SOCKET_PATH_BYTES_MAX,
};
use zhit_core::protocol::{Moment, Peer};
use zhit_core::relay::HEAD_START;
use zhit_core::unreachable::{Refusal, UnreachableCause};
use zmq::{DONTWAIT, Error, Message, SNDMORE, Socket};

use super::gate::Keyring;
use super::monitor::Monitor;
use super::poll::Polled;
use super::{Context, NetError, Remote, trace};
use crate::os::clock;
use crate::runtime::PlacedFile;

/// The maximum reconnect delay in milliseconds, which bounds how late a new broker is noticed.
const RECONNECT_MS_MAX: i32 = 500;

/// The handshake timeout in milliseconds. It is long enough for a thousand processes that start together, and keeps an
/// idle connection from holding a file descriptor any longer.
const HANDSHAKE_MS_MAX: i32 = 5000;

/// The maximum ZMTP heartbeat timeout in milliseconds. ZMTP encodes it in 16 bits, as tenths of a second.
const SILENCE_MS_MAX: i32 = 3_600_000;

/// Encryption adds fewer bytes than this to a frame.
const CURVE_BYTES: usize = 64;

/// How many connections may wait for the ROUTER to accept them. The kernel refuses any more, and libzmq retries later.
const BACKLOG: i32 = 1024;

/// Once a socket has been unconnected for this long, a request for a monitor is always granted, no matter how many
/// monitors already exist.
pub(super) const MONITOR_AFTER: Duration = Duration::from_millis(50);

/// The maximum number of unusable messages that one call drops, so that the loop returns to other work even if a peer
/// floods the socket (rule A1).
pub const DROPPED_PER_CALL_MAX: usize = 16;

/// The ZAP domain, which is the same for all sockets; see [`KeyChecker`](super::KeyChecker).
const KEY_DOMAIN: &str = "zhit";

/// The message property in which libzmq stores the sender's key.
const KEY_PROPERTY: &str = "User-Id";

/// The message property in which libzmq identifies the sender on a Unix socket: `NAME:UID:GID:PID`.
const PROCESS_PROPERTY: &str = "Peer-Address";

/// Delay before retrying a host that refused the connection. Its layout may have changed by then.
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// The error that a kernel without IPv6 support returns.
const NO_IPV6: i32 = Errno::AFNOSUPPORT.raw_os_error();

const SCHEME: &str = "ipc://";
const TCP_SCHEME: &str = "tcp://";

/// The result of sending a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Sent {
    /// The message is on its way, and arrives unless the connection breaks.
    Done,
    /// There is no connection, so the message was dropped.
    NoRoute,
}

impl Sent {
    /// The words before the recipient in the log.
    const fn preposition(self) -> &'static str {
        match self {
            Self::Done => "to",
            Self::NoRoute => "not sent to",
        }
    }
}

/// A received message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Received {
    /// A message of one or two frames.
    Encoded(Encoded),
    /// Too many frames, or a frame that is too large. The message was dropped.
    Malformed {
        /// Number of frames, without the routing id.
        frames: usize,
        /// Number of bytes in all frames.
        bytes: usize,
    },
}

/// A received message with its sender.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incoming {
    /// The sender, or `None` if there is no way to reply to it.
    pub peer: Option<Peer>,
    /// The sender's key, or `None` if the socket does not require one.
    pub key: Option<PublicKey>,
    /// Whether the sender is a different local user, who is allowed to connect through group membership.
    pub is_group_user: bool,
    /// The message.
    pub received: Received,
}

/// A DEALER: a connection to one ROUTER.
pub struct Dealer {
    pub(super) zmq: Polled,
    context: Context,
    target: Option<Target>,
    /// The name of the other side in the log; empty unless messages are logged.
    peer_name: String,
}

/// The other host to which a DEALER connects.
struct Target {
    remote: Remote,
    silence_max: Duration,
    /// The latest address.
    address: Option<SocketAddr>,
    /// When the connection last worked, or was last attempted.
    used_at: Moment,
    began_at: Moment,
    /// Set during the first connection attempt, until it carries a message or a new attempt replaces it.
    is_first_attempt: bool,
    wants_monitor: bool,
    /// Watches the handshake until the connection is established.
    monitor: Option<Monitor>,
}

impl Target {
    /// Whether a handshake is under way, and the host keeps answering.
    fn makes_progress(&mut self, now: Moment) -> bool {
        let longest = Duration::from_millis(HANDSHAKE_MS_MAX.unsigned_abs().into());
        self.monitor.as_mut().is_some_and(Monitor::sees_progress) && now.since(self.used_at) < longest
    }
}

impl Dealer {
    /// Creates a DEALER without a connection.
    ///
    /// # Errors
    /// [`NetError::Zmq`] if no file descriptors are left.
    pub fn new(context: &Context) -> Result<Self, NetError> {
        let zmq = make(context, zmq::DEALER)?;
        // Do not queue messages while there is no connection, because they would be delivered to the next broker.
        zmq.set_immediate(true)?;
        Ok(Self {
            zmq,
            context: context.clone(),
            target: None,
            peer_name: String::new(),
        })
    }

    /// Limits the send queue to this many messages, and drops any beyond that. Call this before
    /// [`connect`](Self::connect).
    pub fn drop_unread(&mut self, messages: i32) -> Result<(), NetError> {
        Ok(self.zmq.set_sndhwm(messages)?)
    }

    /// Waits between half a second and a second before each new attempt to connect, instead of starting with short
    /// pauses. Call it before [`connect_to`](Self::connect_to).
    pub fn reconnect_slowly(&mut self) -> Result<(), NetError> {
        self.zmq.set_reconnect_ivl(RECONNECT_MS_MAX)?;
        // Without a maximum, libzmq adds jitter instead of doubling the pause.
        Ok(self.zmq.set_reconnect_ivl_max(0)?)
    }

    /// The context of this socket.
    pub const fn context(&self) -> &Context {
        &self.context
    }

    /// Connects to the ROUTER at `path`, as soon as there is one, and again if the connection breaks. Use only one
    /// path: libzmq would distribute messages over several.
    pub fn connect(&mut self, path: &Path) -> Result<(), NetError> {
        if trace::is_enabled() {
            self.peer_name = path.file_name().unwrap_or_default().display().to_string();
        }
        Ok(self.zmq.connect(&endpoint(path)?)?)
    }

    /// Disconnects from a ROUTER on this host.
    pub fn disconnect(&mut self, path: &Path) -> Result<(), NetError> {
        Ok(self.zmq.disconnect(&endpoint(path)?)?)
    }

    /// Connects to the ROUTER of another host, as soon as its name is resolved, and again if the connection breaks. The
    /// connection counts as broken after a silence of `silence_max`.
    pub fn connect_to(&mut self, remote: &Remote, silence_max: Duration) -> Result<(), NetError> {
        self.set_target(remote, silence_max, true)
    }

    /// Like [`connect_to`](Self::connect_to), for a slot. Its host has already accepted the key, so the handshake needs
    /// no monitor.
    pub(super) fn connect_to_slot(&mut self, remote: &Remote, silence_max: Duration) -> Result<(), NetError> {
        self.set_target(remote, silence_max, false)
    }

    fn set_target(&mut self, remote: &Remote, silence_max: Duration, wants_monitor: bool) -> Result<(), NetError> {
        self.stop_monitor();
        if trace::is_enabled() {
            self.peer_name = remote.address.to_string();
        }
        self.target = Some(Target {
            remote: remote.clone(),
            silence_max,
            address: None,
            used_at: Moment::ZERO,
            began_at: clock::now(),
            is_first_attempt: true,
            wants_monitor,
            monitor: None,
        });
        self.dial()
    }

    /// Reconnects to the other host's current address if the address has changed or the last attempt was long ago. This
    /// is needed because libzmq does not retry after the host has refused the key.
    pub(super) fn dial(&mut self) -> Result<(), NetError> {
        let Some(target) = &mut self.target else { return Ok(()) };
        let now = clock::now();
        let is_due = !target.makes_progress(now) && now.since(target.used_at) >= RETRY_AFTER;
        let address = target.remote.address.preferred_address();
        let Some(address) = address.filter(|address| is_due || target.address != Some(*address)) else {
            return Ok(());
        };
        target.used_at = now;
        target.is_first_attempt &= target.address.is_none();
        for before in target.address.replace(address).into_iter().flat_map(endpoints_at) {
            // The connection may have ended already.
            let _ = self.zmq.disconnect(&before);
        }
        prepare_tcp(&self.zmq, address, target.silence_max)?;
        if target.wants_monitor && target.monitor.is_none() && Monitor::has_room(&self.context) {
            // If this fails, the reason for a refusal stays unknown.
            target.monitor = Monitor::new(&self.context, &self.zmq).ok();
        }
        let endpoints = endpoints_at(address);
        if let Some(monitor) = &mut target.monitor {
            monitor.begin_attempt(target.remote.keys.len().clamp(1, endpoints.len()));
        }
        if target.remote.keys.is_empty() {
            return Ok(self.zmq.connect(&endpoints[0])?);
        }
        let Some(keyring) = &self.context.keyring else {
            return Err(NetError::NoKey(target.remote.address.clone()));
        };
        // If two keys are listed, try both. The host has only one of them, so the other connection will fail.
        for (key, at) in target.remote.keys.iter().zip(&endpoints) {
            self.zmq.set_curve_publickey(keyring.pair.public().as_bytes())?;
            self.zmq.set_curve_secretkey(keyring.pair.secret())?;
            self.zmq.set_curve_serverkey(key.as_bytes())?;
            self.zmq.connect(at)?;
        }
        Ok(())
    }

    /// The address of the other host to which this socket connects.
    pub(super) fn address(&self) -> Option<SocketAddr> {
        self.target.as_ref()?.address
    }

    fn stop_monitor(&mut self) {
        if let Some(monitor) = self.target.as_mut().and_then(|target| target.monitor.take()) {
            zmq_ext::stop_monitor(&self.zmq);
            drop(monitor);
        }
    }

    /// Whether the other host is connected, or its first handshake is making progress. With keys, a handshake takes
    /// five round trips of up to [`CONNECT_TIMEOUT`] each. Later attempts do not count, so a dead host causes a delay
    /// only once.
    pub(super) fn is_promising(&mut self) -> bool {
        if self.address().is_none() {
            // The name may be resolved by now. If this fails, the next message tries again.
            let _ = self.dial();
        }
        let now = clock::now();
        let first = self.target.as_mut().filter(|target| target.is_first_attempt);
        first.is_some_and(|target| {
            // The name lookup counts as a separate step.
            let is_found = target.address.is_some() && target.used_at.since(target.began_at) < CONNECT_TIMEOUT;
            (is_found && now.since(target.used_at) < CONNECT_TIMEOUT) || target.makes_progress(now)
        }) || self.has_route()
    }

    /// Whether the other host is connected, or has accepted the connection and is answering the handshake.
    pub(super) fn is_accepted(&mut self) -> bool {
        let now = clock::now();
        self.has_route() || self.target.as_mut().is_some_and(|target| target.makes_progress(now))
    }

    /// Why the other host refuses the connection; `None` if it does not, or the reason is not known yet. This never
    /// disturbs a connection, so a refusal that happened before the monitor started shows up only after the next
    /// attempt.
    pub fn refusal(&mut self) -> Option<Refusal> {
        if self.has_route() {
            self.stop_monitor();
            return None;
        }
        let target = self.target.as_mut()?;
        let Some(monitor) = &mut target.monitor else {
            if clock::now().since(target.used_at) >= MONITOR_AFTER {
                // If this fails, the reason stays unknown.
                target.monitor = Monitor::new(&self.context, &self.zmq).ok();
            }
            return None;
        };
        let refusal = monitor.refusal()?;
        let wants_key = target.remote.keys.is_empty();
        Some(if wants_key { Refusal::WantsKey } else { refusal })
    }

    /// Whether nothing accepted the latest connection to the other host. Without a monitor, this is unknown and false.
    pub(super) fn finds_nobody(&mut self) -> bool {
        let monitor = self.target.as_mut().and_then(|target| target.monitor.as_mut());
        monitor.is_some_and(Monitor::finds_nobody)
    }

    /// Why the other host has not answered, as far as this socket can see; `None` while it is too early to tell. Ask
    /// only about a host whose answer is missing, because an established connection counts as silence.
    pub fn unreachable_cause(&mut self) -> Option<UnreachableCause> {
        if let Some(refusal) = self.refusal() {
            let own_key = self.context.public_key();
            return Some(UnreachableCause::Refused { refusal, own_key });
        }
        let has_route = self.has_route();
        let target = self.target.as_mut()?;
        let now = clock::now();
        if now.since(target.began_at) < HEAD_START {
            None
        } else if let Some(unresolved) = target.remote.address.unresolved() {
            Some(unresolved.into())
        } else if has_route || target.monitor.as_mut().is_some_and(Monitor::is_stalled) {
            Some(UnreachableCause::Silent)
        } else if target.makes_progress(now) {
            None
        } else {
            Some(UnreachableCause::NoConnection(None))
        }
    }

    /// Sends a message without waiting.
    ///
    /// # Errors
    /// [`NetError::Zmq`]. Without a connection, the result is [`Sent::NoRoute`], not an error.
    pub fn send(&mut self, frames: Encoded) -> Result<Sent, NetError> {
        let sent = if trace::is_enabled() {
            let sent = send_frames(&self.zmq, frames.clone())?;
            trace::frames(format_args!("{} {}", sent.preposition(), self.peer_name), &frames);
            sent
        } else {
            send_frames(&self.zmq, frames)?
        };
        if sent == Sent::NoRoute {
            self.dial()?;
        } else if let Some(target) = &mut self.target {
            // The connection works. If the next message finds no route, either the queue is full or libzmq is
            // reconnecting by itself.
            target.used_at = clock::now();
            target.is_first_attempt = false;
            self.stop_monitor();
        }
        Ok(sent)
    }

    /// Returns the next message, if any, without waiting.
    pub fn recv(&mut self) -> Result<Option<Received>, NetError> {
        let Some(first) = recv_frame(&self.zmq)? else {
            return Ok(None);
        };
        let received = recv_frames(&self.zmq, first)?;
        if trace::is_enabled()
            && let Received::Encoded(frames) = &received
        {
            trace::frames(format_args!("from {}", self.peer_name), frames);
        }
        Ok(Some(received))
    }

    /// Whether the socket is connected. The connection can break before the next message.
    pub fn has_route(&self) -> bool {
        self.zmq.ask().is_ok_and(|events| events.contains(zmq::POLLOUT))
    }
}

impl Drop for Dealer {
    fn drop(&mut self) {
        self.stop_monitor();
    }
}

/// A ROUTER: many connections, each with its [`Peer`].
pub struct Router {
    pub(super) zmq: Polled,
    /// This ROUTER's socket files. The next broker may replace them with its own files at the same paths.
    bound: Vec<PlacedFile>,
    keyring: Option<Keyring>,
    /// Whether other users can connect.
    serves_group: bool,
}

impl Router {
    /// Creates a ROUTER that does not listen yet.
    ///
    /// # Errors
    /// [`NetError::Zmq`] if no file descriptors are left.
    pub fn new(context: &Context) -> Result<Self, NetError> {
        let zmq = make(context, zmq::ROUTER)?;
        // Otherwise libzmq silently drops messages to disconnected peers.
        zmq.set_router_mandatory(true)?;
        zmq.set_backlog(BACKLOG)?;
        Ok(Self {
            zmq,
            bound: Vec::new(),
            keyring: context.keyring.clone(),
            serves_group: false,
        })
    }

    /// Limits each peer's send queue to this many messages, and drops any beyond that. Call this before the socket
    /// listens.
    pub fn drop_unread(&mut self, messages: i32) -> Result<(), NetError> {
        Ok(self.zmq.set_sndhwm(messages)?)
    }

    /// Listens at `path`, replacing any socket there, so the caller must hold the lock for this path. Other kinds of
    /// file are left alone.
    ///
    /// # Errors
    /// [`NetError::BadPath`], [`NetError::PathTooLong`], [`NetError::NotASocket`], [`NetError::Listen`] or
    /// [`NetError::Zmq`].
    pub fn bind(&mut self, path: &Path) -> Result<(), NetError> {
        let endpoint = endpoint(path)?;
        let cannot = |error| NetError::Listen(path.display().to_string(), error);
        match path.symlink_metadata() {
            Ok(found) if !found.file_type().is_socket() => return Err(NetError::NotASocket(path.to_owned())),
            Ok(_) => fs::remove_file(path).map_err(cannot)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(cannot(error)),
        }
        // Try the path first, because the zmq crate would panic where this returns an error. libzmq then replaces the
        // socket.
        drop(UnixListener::bind(path).map_err(cannot)?);
        self.zmq.bind(&endpoint)?;
        let made = path.symlink_metadata().map_err(cannot)?;
        self.bound.push(PlacedFile::new(path.to_owned(), &made));
        Ok(())
    }

    /// Also listens at `path`, for the members of a group. The directory must be closed to everyone else.
    pub fn bind_for_group(&mut self, path: &Path, group: u32) -> Result<(), NetError> {
        self.serves_group = true;
        self.bind(path)?;
        let cannot = |error| NetError::Listen(path.display().to_string(), error);
        crate::os::give_to_group(path, group).map_err(cannot)?;
        fs::set_permissions(path, fs::Permissions::from_mode(0o660)).map_err(cannot)
    }

    /// Listens for other hosts at `address`. An unspecified IPv6 address also covers all IPv4 addresses. `keys` are
    /// this host's keys in the layout; if there are any, only [admitted clients](Context::admit_only) can connect. A
    /// connection counts as broken after `silence_max` of silence.
    ///
    /// # Errors
    /// [`NetError::KeyNotHere`], [`NetError::Listen`] or [`NetError::Zmq`].
    pub fn bind_to(&mut self, address: SocketAddr, keys: &[PublicKey], silence_max: Duration) -> Result<(), NetError> {
        prepare_tcp(&self.zmq, address, silence_max)?;
        if !keys.is_empty() {
            let keyring = self.keyring.as_ref().filter(|own| keys.contains(&own.pair.public()));
            let keyring = keyring.ok_or(NetError::KeyNotHere)?;
            self.zmq.set_curve_server(true)?;
            self.zmq.set_curve_secretkey(keyring.pair.secret())?;
            self.zmq.set_zap_domain(KEY_DOMAIN)?;
            // Without this, any client could connect if the thread that checks keys does not run.
            zmq_ext::set_zap_enforce_domain(&self.zmq, true)?;
        }
        // Try the address first, because the zmq crate would panic where this returns an error.
        let cannot = |error| NetError::Listen(address.to_string(), error);
        match TcpListener::bind(address) {
            Err(error) if address.ip() == Ipv6Addr::UNSPECIFIED && error.raw_os_error() == Some(NO_IPV6) => {
                return self.bind_to((Ipv4Addr::UNSPECIFIED, address.port()).into(), keys, silence_max);
            }
            tried => drop(tried.map_err(cannot)?),
        }
        match self.zmq.bind(&endpoint_at(address)) {
            Err(Error::EADDRINUSE) => Err(cannot(io::ErrorKind::AddrInUse.into())),
            other => Ok(other?),
        }
    }

    /// Stops listening at an address for other hosts. Existing connections continue.
    pub fn unbind_from(&mut self, address: SocketAddr) {
        // If this fails, the socket was not listening there.
        let _ = self.zmq.unbind(&endpoint_at(address));
    }

    /// Removes the ROUTER's own socket files and stops listening. Existing connections continue. Dropping the ROUTER
    /// does the same.
    pub fn unbind(&mut self) {
        for bound in self.bound.drain(..) {
            bound.remove();
            // libzmq closes the socket on its own thread, and does not delete the file.
            if let Ok(endpoint) = endpoint(bound.path()) {
                let _ = self.zmq.unbind(&endpoint);
            }
        }
    }

    /// Removes the ROUTER's own socket files, so that no new clients can connect. Unlike [`unbind`](Self::unbind), this
    /// does not drop connections whose handshake has just begun.
    pub fn hide(&self) {
        self.bound.iter().for_each(PlacedFile::remove);
    }

    /// Whether the ROUTER listens at this path.
    pub fn is_bound_at(&self, path: &Path) -> bool {
        self.bound.iter().any(|bound| bound.path() == path)
    }

    /// Whether all socket files are in place, and still belong to this ROUTER.
    pub fn is_still_bound(&self) -> bool {
        self.bound.iter().all(PlacedFile::is_in_place)
    }

    /// Sends a message to a peer without waiting.
    ///
    /// # Errors
    /// [`NetError::Zmq`]. If the peer has disconnected, the result is [`Sent::NoRoute`], not an error.
    pub fn send(&mut self, to: Peer, frames: Encoded) -> Result<Sent, NetError> {
        if !trace::is_enabled() {
            return self.send_unlogged(to, frames);
        }
        let sent = self.send_unlogged(to, frames.clone())?;
        trace::frames(
            format_args!("{} {}", sent.preposition(), connection_name(to.routing_id())),
            &frames,
        );
        Ok(sent)
    }

    fn send_unlogged(&self, to: Peer, frames: Encoded) -> Result<Sent, NetError> {
        match try_send(|| self.zmq.send(to.routing_id(), DONTWAIT | SNDMORE))? {
            Sent::Done => send_frames(&self.zmq, frames),
            Sent::NoRoute => Ok(Sent::NoRoute),
        }
    }

    /// Returns the next message, if any, and its sender without waiting.
    pub fn recv(&mut self) -> Result<Option<(Option<Peer>, Received)>, NetError> {
        let found = self.recv_with_identity()?;
        Ok(found.map(|found| (found.peer, found.received)))
    }

    /// Like [`recv`](Self::recv), with the sender's identity. Messages with keys that are no longer allowed are
    /// dropped. After [`DROPPED_PER_CALL_MAX`] of them this returns `None`, and the next poll reports further messages.
    pub fn recv_with_identity(&mut self) -> Result<Option<Incoming>, NetError> {
        for _ in 0..DROPPED_PER_CALL_MAX {
            let Some(mut id) = recv_frame(&self.zmq)? else {
                break;
            };
            let peer = Peer::from_routing_id(&id);
            let first = if id.get_more() { recv_frame(&self.zmq)? } else { None };
            let received = match first {
                Some(first) => recv_frames(&self.zmq, first)?,
                None => Received::Malformed { frames: 0, bytes: 0 },
            };
            // Connections on this host have no key, because the socket's file belongs to one user.
            let keyring = self.keyring.as_ref();
            let key = if keyring.is_some()
                && let Some(text) = id.gets(KEY_PROPERTY)
            {
                text.parse().ok()
            } else {
                None
            };
            if key.is_none_or(|key| keyring.is_some_and(|keyring| keyring.admits(key))) {
                if trace::is_enabled()
                    && let Received::Encoded(frames) = &received
                {
                    trace::frames(format_args!("from {}", connection_name(&id)), frames);
                }
                return Ok(Some(Incoming {
                    peer,
                    key,
                    is_group_user: self.serves_group && !is_own_user(&mut id),
                    received,
                }));
            }
        }
        Ok(None)
    }
}

impl Drop for Router {
    fn drop(&mut self) {
        self.unbind();
    }
}

/// The name of one of a ROUTER's connections in the log.
fn connection_name(routing_id: &[u8]) -> String {
    format!("peer {:x}", Bytes::copy_from_slice(routing_id))
}

/// The endpoint for a Unix socket path: `ipc:///tmp/…`.
pub fn endpoint(path: &Path) -> Result<String, NetError> {
    if path.as_os_str().len() > SOCKET_PATH_BYTES_MAX {
        return Err(NetError::PathTooLong(path.to_owned()));
    }
    // Without the leading slash, libzmq would read `@…` as an abstract name, and `*` as a request to choose a path.
    match path.to_str() {
        Some(text) if path.is_absolute() && !text.contains('\0') => Ok(format!("{SCHEME}{text}")),
        _ => Err(NetError::BadPath(path.to_owned())),
    }
}

/// The path in an `ipc://` endpoint; `None` if it is another kind of endpoint, or the path is invalid.
pub fn endpoint_path(endpoint: &str) -> Option<&Path> {
    let path = Path::new(endpoint.strip_prefix(SCHEME)?);
    self::endpoint(path).is_ok().then_some(path)
}

/// The address in a `tcp://` endpoint; `None` if it is another kind of endpoint, or has a name instead of an IP
/// address.
pub fn endpoint_address(endpoint: &str) -> Option<SocketAddr> {
    endpoint.strip_prefix(TCP_SCHEME)?.parse().ok()
}

/// The endpoint for an address.
pub fn endpoint_at(address: SocketAddr) -> String {
    format!("{TCP_SCHEME}{address}")
}

/// Returns two different endpoints for the same address. A DEALER connects only once to each endpoint, but we may need
/// two connections with different keys. The second endpoint adds a wildcard source address, which changes its spelling
/// but not its meaning.
fn endpoints_at(address: SocketAddr) -> [String; 2] {
    let any = if address.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
    [endpoint_at(address), format!("{TCP_SCHEME}{any};{address}")]
}

/// Whether the sender on a Unix socket is a process of this user or root.
fn is_own_user(id: &mut Message) -> bool {
    let process = id.gets(PROCESS_PROPERTY);
    let user = process.and_then(|process| process.rsplit(':').nth(2)?.parse::<u32>().ok());
    user.is_some_and(|user| user == 0 || user == geteuid().as_raw())
}

/// Creates a socket with the options that DEALER and ROUTER share.
fn make(context: &Context, kind: zmq::SocketType) -> Result<Polled, NetError> {
    let zmq = context.socket(kind)?;
    // By default, libzmq would wait forever for unsent messages on exit.
    zmq.set_linger(i32::try_from(LINGER.as_millis()).unwrap_or(0))?;
    zmq.set_rcvhwm(RECEIVE_MESSAGES_MAX)?;
    // No limit: each Hit's credit already bounds the bytes, and a limit on messages would drop some.
    zmq.set_sndhwm(0)?;
    set_frame_max(&zmq, FRAME_BYTES_MAX)?;
    zmq.set_reconnect_ivl(context.reconnect_ms)?;
    zmq.set_reconnect_ivl_max(RECONNECT_MS_MAX)?;
    zmq.set_handshake_ivl(HANDSHAKE_MS_MAX)?;
    Ok(Polled::new(zmq))
}

fn set_frame_max(zmq: &Socket, bytes: usize) -> Result<(), NetError> {
    Ok(zmq.set_maxmsgsize(i64::try_from(bytes).unwrap_or(i64::MAX))?)
}

/// Sets the options for connections between hosts.
fn prepare_tcp(zmq: &Socket, address: SocketAddr, silence_max: Duration) -> Result<(), NetError> {
    set_frame_max(zmq, FRAME_BYTES_MAX + CURVE_BYTES)?;
    let silence_max = i32::try_from(silence_max.as_millis())
        .unwrap_or(i32::MAX)
        .min(SILENCE_MS_MAX);
    zmq.set_ipv6(address.is_ipv6())?;
    // Otherwise the kernel keeps trying for two minutes, even if the network recovers sooner.
    zmq.set_connect_timeout(silence_max)?;
    // Heartbeats only close broken connections, so they need not be frequent. Brokers notice a silent host by its
    // missing NEWS.
    zmq.set_heartbeat_ivl(silence_max)?;
    zmq.set_heartbeat_timeout(silence_max)?;
    Ok(zmq.set_heartbeat_ttl(silence_max)?)
}

/// Sends a message of one or two frames. If the first frame can be routed, so can the second. If the connection breaks
/// between the two, libzmq drops both.
fn send_frames(zmq: &Socket, frames: Encoded) -> Result<Sent, NetError> {
    let Encoded { header, body } = frames;
    match body {
        None => send_frame(zmq, &header, 0),
        Some(body) => match send_frame(zmq, &header, SNDMORE)? {
            Sent::Done => send_frame(zmq, &body, 0),
            Sent::NoRoute => Ok(Sent::NoRoute),
        },
    }
}

fn send_frame(zmq: &Socket, bytes: &Bytes, more: i32) -> Result<Sent, NetError> {
    // An interrupted call has consumed its bytes without sending them, so each attempt gets a clone.
    try_send(|| zmq_ext::send_bytes(zmq, bytes.clone(), DONTWAIT | more))
}

fn try_send(send: impl Fn() -> zmq::Result<()>) -> Result<Sent, NetError> {
    loop {
        match send() {
            Ok(()) => return Ok(Sent::Done),
            Err(Error::EINTR) => {}
            Err(Error::EAGAIN | Error::EHOSTUNREACH) => return Ok(Sent::NoRoute),
            Err(error) => return Err(error.into()),
        }
    }
}

fn recv_frame(zmq: &Socket) -> Result<Option<Message>, NetError> {
    loop {
        match zmq.recv_msg(DONTWAIT) {
            Ok(message) => return Ok(Some(message)),
            Err(Error::EINTR) => {}
            Err(Error::EAGAIN) => return Ok(None),
            Err(error) => return Err(error.into()),
        }
    }
}

/// Reads the other frames of a message. libzmq delivers complete messages, so all frames are there.
fn recv_frames(zmq: &Socket, first: Message) -> Result<Received, NetError> {
    let mut frames = 1;
    let mut bytes = first.len();
    let mut more = first.get_more();
    let mut fits = first.len() <= FRAME_BYTES_MAX;
    let header = zmq_ext::into_bytes(first);
    let mut body = None;
    while more && let Some(frame) = recv_frame(zmq)? {
        frames += 1;
        bytes += frame.len();
        more = frame.get_more();
        fits &= frames == 2 && frame.len() <= FRAME_BYTES_MAX;
        body = fits.then(|| zmq_ext::into_bytes(frame));
    }
    Ok(if fits {
        Received::Encoded(Encoded { header, body })
    } else {
        Received::Malformed { frames, bytes }
    })
}
