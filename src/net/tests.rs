//! Tests of sockets, polls and wakers, in temporary directories.

use std::assert_matches;
use std::fs;
use std::io::Write as _;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketFlags, SocketType};
use tempfile::TempDir;
use zhit_core::key::PublicKey;
use zhit_core::protocol::Peer;
use zhit_core::protocol::head::Encoded;
use zhit_core::protocol::limits::{CHUNK_BYTES_MAX, FRAME_BYTES_MAX};
use zhit_core::unreachable::Refusal;

use super::socket::MONITOR_AFTER;
use super::*;
use crate::net::keys::KeyPair;
use crate::os::{Waker, clock};

/// The longest time that a test waits.
const LIMIT: Duration = Duration::from_secs(20);

fn frame(text: &'static str) -> Encoded {
    Encoded {
        header: Bytes::from_static(text.as_bytes()),
        body: None,
    }
}

/// Starts a ROUTER in a directory of its own. Returns its path, too.
fn listener() -> (TempDir, Context, Router, PathBuf) {
    let (dir, context) = (TempDir::new().unwrap(), Context::new().unwrap());
    let mut router = Router::new(&context).unwrap();
    let path = dir.path().join("broker");
    router.bind(&path).unwrap();
    (dir, context, router, path)
}

/// Waits until the socket is connected (`WRITE`), or has a message (`READ`).
#[track_caller]
pub(crate) fn wait_for<'a>(socket: impl Into<AnySocket<'a>>, interest: Interest) {
    let mut poll = Poll::new();
    poll.socket(socket, interest);
    assert!(!poll.wait(Some(LIMIT)).unwrap().is_empty(), "no connection or message");
}

/// Waits for a condition that sends no event.
#[track_caller]
fn wait_until(what: &str, mut is_true: impl FnMut() -> bool) {
    let until = clock::now() + LIMIT;
    while !is_true() {
        assert!(clock::now() < until, "{what}");
        std::thread::yield_now();
    }
}

fn connect(context: &Context, path: &Path) -> Dealer {
    let mut dealer = Dealer::new(context).unwrap();
    dealer.connect(path).unwrap();
    wait_for(&dealer, Interest::WRITE);
    dealer
}

/// Calls another host, which must have one of these keys.
fn call(context: &Context, address: Address, keys: &[PublicKey]) -> Dealer {
    let mut dealer = Dealer::new(context).unwrap();
    let keys = keys.to_vec();
    dealer.connect_to(&Remote { address, keys }, LIMIT).unwrap();
    dealer
}

fn recv_by_router(router: &mut Router) -> (Peer, Received) {
    wait_for(&*router, Interest::READ);
    let (peer, received) = router.recv().unwrap().unwrap();
    (peer.unwrap(), received)
}

fn recv_by_dealer(dealer: &mut Dealer) -> Received {
    wait_for(&*dealer, Interest::READ);
    dealer.recv().unwrap().unwrap()
}

/// A host that never accepts a connection: its queue is full, so the kernel drops further attempts.
pub(super) fn silent_host() -> (TcpListener, [OwnedFd; 4]) {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    rustix::net::listen(&silent, 0).unwrap();
    let waiting = [(); 4].map(|()| {
        let caller = rustix::net::socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::NONBLOCK, None);
        let caller = caller.unwrap();
        let begun = rustix::net::connect(&caller, &silent.local_addr().unwrap());
        assert_matches!(begun, Ok(()) | Err(Errno::INPROGRESS));
        caller
    });
    (silent, waiting)
}

#[test]
fn messages_go_both_ways() {
    let (_dir, context, mut router, path) = listener();
    let mut dealer = connect(&context, &path);
    assert_eq!(dealer.send(frame("request")).unwrap(), Sent::Done);
    let (peer, received) = recv_by_router(&mut router);
    assert_eq!(received, Received::Encoded(frame("request")));
    assert_eq!(router.send(peer, frame("reply")).unwrap(), Sent::Done);
    assert_eq!(recv_by_dealer(&mut dealer), Received::Encoded(frame("reply")));
    assert_eq!(dealer.recv().unwrap(), None);
    assert!(router.recv().unwrap().is_none());
}

#[test]
fn bodies_travel_as_second_frames() {
    let (_dir, context, mut router, path) = listener();
    let mut dealer = connect(&context, &path);
    for size in [0, 1, 512, 513, 8192, 8193, CHUNK_BYTES_MAX, FRAME_BYTES_MAX] {
        let body: Bytes = (0..size).map(|n| (n % 251) as u8).collect();
        let frames = Encoded {
            header: Bytes::from_static(b"data"),
            body: Some(body),
        };
        assert_eq!(dealer.send(frames.clone()).unwrap(), Sent::Done);
        let (peer, received) = recv_by_router(&mut router);
        assert_eq!(received, Received::Encoded(frames.clone()), "{size}");
        assert_eq!(router.send(peer, frames.clone()).unwrap(), Sent::Done);
        assert_eq!(recv_by_dealer(&mut dealer), Received::Encoded(frames), "{size}");
    }
}

#[test]
fn a_third_frame_makes_a_message_malformed() {
    let (_dir, context, mut router, path) = listener();
    let stranger = context.socket(zmq::DEALER).unwrap();
    stranger.connect(&endpoint(&path).unwrap()).unwrap();
    stranger.send_multipart(["a", "bc", "def", "ghij"], 0).unwrap();
    stranger.send("next", 0).unwrap();
    let (peer, received) = recv_by_router(&mut router);
    assert_eq!(received, Received::Malformed { frames: 4, bytes: 10 });
    assert_eq!(recv_by_router(&mut router), (peer, Received::Encoded(frame("next"))));
}

#[test]
fn a_peer_that_chooses_its_routing_id_is_given_another() {
    let (_dir, context, mut router, path) = listener();
    let stranger = context.socket(zmq::DEALER).unwrap();
    stranger.set_identity(&[7; 200]).unwrap();
    stranger.connect(&endpoint(&path).unwrap()).unwrap();
    stranger.send("hello", 0).unwrap();
    let (peer, received) = recv_by_router(&mut router);
    assert_eq!(received, Received::Encoded(frame("hello")));
    assert_eq!(peer.routing_id().len(), 5, "{peer:?}");
}

#[test]
fn messages_without_a_connection_are_not_queued() {
    let dir = TempDir::new().unwrap();
    let context = Context::new().unwrap();
    let path = dir.path().join("broker");
    let mut dealer = Dealer::new(&context).unwrap();
    dealer.connect(&path).unwrap();
    assert!(!dealer.has_route());
    assert_eq!(dealer.send(frame("early")).unwrap(), Sent::NoRoute);

    let mut router = Router::new(&context).unwrap();
    router.bind(&path).unwrap();
    wait_for(&dealer, Interest::WRITE);
    assert!(dealer.has_route());
    assert_eq!(dealer.send(frame("now")).unwrap(), Sent::Done);
    assert_eq!(recv_by_router(&mut router).1, Received::Encoded(frame("now")));

    drop(router);
    wait_until("the dealer is still connected to a dropped router", || {
        !dealer.has_route()
    });
    assert_eq!(dealer.send(frame("late")).unwrap(), Sent::NoRoute);
}

#[test]
fn a_disconnected_peer_has_no_route() {
    let (_dir, context, mut router, path) = listener();
    let mut dealer = connect(&context, &path);
    assert_eq!(dealer.send(frame("hello")).unwrap(), Sent::Done);
    let (peer, _) = recv_by_router(&mut router);
    drop(dealer);
    wait_until("the router can still send to a dropped peer", || {
        router.send(peer, frame("anybody?")).unwrap() == Sent::NoRoute
    });
    let stranger = Peer::from_routing_id(b"nobody").unwrap();
    let body = Some(Bytes::from_static(b"body"));
    assert_eq!(
        router.send(stranger, Encoded { body, ..frame("x") }).unwrap(),
        Sent::NoRoute
    );
    let mut other = connect(&context, &path);
    assert_eq!(other.send(frame("still here")).unwrap(), Sent::Done);
    assert_eq!(recv_by_router(&mut router).1, Received::Encoded(frame("still here")));
}

#[test]
fn a_huge_frame_disconnects_only_its_sender() {
    let (_dir, context, mut router, path) = listener();
    let mut good = connect(&context, &path);
    let stranger = context.socket(zmq::DEALER).unwrap();
    stranger.set_linger(0).unwrap();
    stranger.connect(&endpoint(&path).unwrap()).unwrap();
    stranger.send("hello", 0).unwrap();
    let (peer, _) = recv_by_router(&mut router);
    stranger.send(vec![0; FRAME_BYTES_MAX + 1], 0).unwrap();
    // The connection ends. libzmq may connect again, with another routing id.
    wait_until("the sender of a huge frame is still connected", || {
        router.send(peer, frame("still there?")).unwrap() == Sent::NoRoute
    });
    assert_eq!(good.send(frame("good")).unwrap(), Sent::Done);
    assert_eq!(recv_by_router(&mut router).1, Received::Encoded(frame("good")));
}

/// libzmq must not block other connections while it still tries to connect to a silent host.
#[test(wide("slow repetitions"))]
fn dropping_a_silent_connection_does_not_block_others() {
    let (_dir, context, mut router, path) = listener();
    let (silent, _waiting) = silent_host();
    for _ in 0..20 {
        let mut given_up = call(&context, silent.local_addr().unwrap().into(), &[]);
        // Wait until the monitor runs.
        let since = clock::now();
        while clock::now().since(since) < MONITOR_AFTER * 2 {
            assert_eq!(given_up.refusal(), None);
            std::thread::yield_now();
        }
        drop(given_up);
        let mut other = connect(&context, &path);
        assert_eq!(other.send(frame("here")).unwrap(), Sent::Done);
        assert_eq!(recv_by_router(&mut router).1, Received::Encoded(frame("here")));
    }
}

#[test]
fn a_router_removes_only_its_own_socket_file() {
    let (_dir, context, mut router, path) = listener();
    assert!(path.exists());
    router.unbind();
    assert!(!path.exists());

    router.bind(&path).unwrap();
    let mut successor = Router::new(&context).unwrap();
    successor.bind(&path).unwrap();
    drop(router);
    assert!(path.exists(), "the socket of the next router was removed");
    let mut dealer = connect(&context, &path);
    assert_eq!(dealer.send(frame("hello")).unwrap(), Sent::Done);
    assert_eq!(recv_by_router(&mut successor).1, Received::Encoded(frame("hello")));
}

#[test]
fn invalid_socket_paths_are_refused_with_a_reason() {
    let dir = TempDir::new().unwrap();
    let context = Context::new().unwrap();
    let mut router = Router::new(&context).unwrap();

    let file = dir.path().join("file");
    fs::write(&file, "precious").unwrap();
    assert_matches!(router.bind(&file), Err(NetError::NotASocket(_)));
    assert_eq!(fs::read_to_string(&file).unwrap(), "precious");
    assert_matches!(router.bind(&file.join("below")), Err(NetError::Listen(..)));
    assert_matches!(router.bind(&dir.path().join("none/x")), Err(NetError::Listen(..)));
    assert_matches!(router.bind("relative".as_ref()), Err(NetError::BadPath(_)));

    let long = dir.path().join("x".repeat(107));
    let error = router.bind(&long).unwrap_err().to_string();
    assert!(error.contains("set ZHIT_RUNTIME_DIR"), "{error}");
    assert_matches!(
        Dealer::new(&context).unwrap().connect(&long),
        Err(NetError::PathTooLong(_))
    );

    let closed = dir.path().join("closed");
    fs::create_dir(&closed).unwrap();
    fs::set_permissions(&closed, fs::Permissions::from_mode(0o500)).unwrap();
    if !rustix::process::geteuid().is_root() {
        assert_matches!(router.bind(&closed.join("x")), Err(NetError::Listen(..)));
    }
}

#[test]
fn endpoints_name_paths() {
    assert_eq!(endpoint("/a/b".as_ref()).unwrap(), "ipc:///a/b");
    assert_eq!(endpoint_path("ipc:///a/b"), Some("/a/b".as_ref()));
    for bad in ["", "ipc://", "ipc://@a", "ipc://*", "tcp://127.0.0.1:1", "/a/b"] {
        assert_eq!(endpoint_path(bad), None, "{bad}");
    }
}

#[test]
fn a_waker_ends_a_wait() {
    let waker = Waker::new().unwrap();
    let wait = |timeout| {
        let mut poll = Poll::new();
        let key = poll.fd(&waker, Interest::READ);
        poll.wait(timeout).unwrap().readable(key)
    };
    assert!(!wait(Some(Duration::ZERO)));
    let other = waker.clone();
    let thread = std::thread::spawn(move || other.wake());
    assert!(wait(None));
    thread.join().unwrap();
    waker.wake();
    waker.drain();
    waker.drain();
    assert!(!wait(Some(Duration::ZERO)));
}

#[test]
fn descriptors_and_sockets_are_polled_together() {
    let (_dir, context, mut router, path) = listener();
    let mut dealer = connect(&context, &path);
    let (reader, mut writer) = io::pipe().unwrap();

    let mut poll = Poll::new();
    let keys = (poll.socket(&router, Interest::READ), poll.fd(&reader, Interest::READ));
    let ready = poll.wait(Some(Duration::from_micros(1))).unwrap();
    assert!(ready.is_empty() && !ready.readable(keys.0) && !ready.readable(keys.1));

    writer.write_all(b"x").unwrap();
    let mut poll = Poll::new();
    let keys = (
        poll.socket(&router, Interest::READ),
        poll.fd(&reader, Interest::READ.when(true)),
        poll.fd(&writer, Interest::READ | Interest::WRITE),
    );
    let ready = poll.wait(Some(LIMIT)).unwrap();
    assert!(!ready.readable(keys.0) && ready.readable(keys.1) && !ready.writable(keys.1));
    assert!(ready.writable(keys.2) && !ready.readable(keys.2) && !ready.failed(keys.2));

    assert_eq!(dealer.send(frame("hello")).unwrap(), Sent::Done);
    assert_eq!(recv_by_router(&mut router).1, Received::Encoded(frame("hello")));
}

/// A poll remembers the events of a socket, and a use of the socket clears its signal.
#[test]
fn a_poll_finds_messages_that_another_call_has_noticed_first() {
    let (_dir, context, mut router, path) = listener();
    let mut dealer = connect(&context, &path);
    let is_readable = |router: &Router| {
        let mut poll = Poll::new();
        poll.socket(router, Interest::READ);
        poll.check_ready().unwrap()
    };
    assert!(!is_readable(&router));
    assert_eq!(dealer.send(frame("hello")).unwrap(), Sent::Done);
    wait_until("no message", || router.zmq.get_events().unwrap().contains(zmq::POLLIN));
    assert!(is_readable(&router));
    recv_by_router(&mut router);
    assert!(!is_readable(&router));
}

#[test]
fn a_closed_pipe_is_readable_and_failed() {
    let (reader, writer) = io::pipe().unwrap();
    drop(writer);
    let mut poll = Poll::new();
    let keys = (poll.fd(&reader, Interest::READ), poll.fd(&reader, Interest::NONE));
    let ready = poll.wait(Some(LIMIT)).unwrap();
    assert!(ready.readable(keys.0) && ready.failed(keys.0));
    assert!(
        !ready.readable(keys.1) && !ready.failed(keys.1),
        "an item without interest is ignored"
    );
}

#[test]
fn a_wait_without_items_lasts_as_long_as_its_timeout() {
    let since = clock::now();
    assert!(Poll::new().wait(Some(Duration::from_micros(1500))).unwrap().is_empty());
    assert!(clock::now().since(since) >= Duration::from_micros(1500));
}

pub(super) fn unused_address() -> SocketAddr {
    TcpListener::bind("127.0.0.1:0")
        .and_then(|socket| socket.local_addr())
        .unwrap()
}

fn keyed(context: Context) -> (Context, KeyPair) {
    let pair = KeyPair::generate().unwrap();
    (context.with_key(Some(pair.clone())), pair)
}

/// Waits for a connection, or for the reason why there is none.
fn connection_result(dealer: &mut Dealer) -> Result<(), Refusal> {
    let mut refusal = None;
    wait_until("neither a connection nor a refusal", || {
        refusal = dealer.refusal();
        refusal.is_some() || dealer.has_route()
    });
    refusal.map_or(Ok(()), Err)
}

#[test]
fn a_connection_needs_keys_that_both_sides_know() {
    let (server, server_key) = keyed(Context::new().unwrap());
    let (client, client_key) = keyed(Context::new().unwrap());
    let gate = KeyChecker::open(&server).unwrap().expect("it has a key");
    let mut router = Router::new(&server).unwrap();
    let address = unused_address();
    let (server_key, other) = (server_key.public(), client_key.public());
    // If the process lacks the host's key, it must not listen at all. Otherwise any host could connect.
    for context in [&Context::new().unwrap(), &client] {
        let bound = Router::new(context).unwrap().bind_to(address, &[server_key], LIMIT);
        assert_matches!(bound, Err(NetError::KeyNotHere));
    }
    router.bind_to(address, &[other, server_key], LIMIT).unwrap();
    let admit = |key: Option<PublicKey>| server.admit_only(key.into_iter().collect());
    let call = |keys: &[PublicKey]| call(&client, address.into(), keys);
    assert_eq!(connection_result(&mut call(&[server_key])), Err(Refusal::UnknownKey));
    admit(Some(client_key.public()));
    assert_eq!(connection_result(&mut call(&[other])), Err(Refusal::OtherKey));
    // If two keys are listed, the host has one of them.
    let mut dealer = call(&[other, server_key]);
    wait_until("no connection", || dealer.has_route());
    let receive = |router: &mut Router| {
        wait_for(&*router, Interest::READ);
        router.recv_with_identity().unwrap()
    };
    assert_eq!(dealer.send(frame("hello")).unwrap(), Sent::Done);
    let Incoming { key, received, .. } = receive(&mut router).expect("a message");
    assert_eq!(
        (key, received),
        (Some(client_key.public()), Received::Encoded(frame("hello")))
    );
    // A removed key stays connected, but its messages are dropped.
    admit(None);
    assert_eq!(dealer.send(frame("again")).unwrap(), Sent::Done);
    assert_eq!(receive(&mut router), None);
    // Each call drops only a few of them, so the receiver's loop keeps running. Each wait fails if no message is left.
    for _ in 0..=DROPPED_PER_CALL_MAX * 3 {
        assert_eq!(dealer.send(frame("flood")).unwrap(), Sent::Done);
    }
    for _ in 0..4 {
        assert_eq!(receive(&mut router), None);
    }
    drop(gate);
}

#[test]
fn a_client_that_expects_a_key_refuses_a_host_without_one() {
    let plain = Context::new().unwrap();
    let mut router = Router::new(&plain).unwrap();
    let address = unused_address();
    router.bind_to(address, &[], LIMIT).unwrap();
    let (client, key) = keyed(Context::new().unwrap());
    let mut dealer = call(&client, address.into(), &[key.public()]);
    assert_eq!(connection_result(&mut dealer), Err(Refusal::OtherKey));
}

#[test]
fn a_host_is_found_by_its_name() {
    let context = Context::new().unwrap();
    let mut router = Router::new(&context).unwrap();
    let port = unused_address().port();
    let address = SocketAddr::from(([127, 0, 0, 1], port));
    router.bind_to(address, &[], LIMIT).unwrap();
    let host = "localhost".to_owned();
    let mut dealer = call(&context, Address::Name { host, port }, &[]);
    wait_until("the name was not resolved", || {
        dealer.send(frame("hello")).unwrap() == Sent::Done
    });
    assert_eq!(recv_by_router(&mut router).1, Received::Encoded(frame("hello")));
}

/// The kernel accepts connections for a stopped broker. A second connection would cut off whatever the first one
/// carries.
#[test]
fn a_stopped_host_is_given_up_without_a_second_connection() {
    let stopped = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut dealer = Dealer::new(&Context::new().unwrap()).unwrap();
    // libzmq itself must not try again, however slow this test is.
    dealer.zmq.set_handshake_ivl(0).unwrap();
    let (address, keys) = (stopped.local_addr().unwrap().into(), Vec::new());
    dealer.connect_to(&Remote { address, keys }, LIMIT).unwrap();
    let _first = stopped.accept().unwrap();
    wait_until("a stopped host still seems to answer", || {
        assert_eq!(dealer.refusal(), None);
        !dealer.is_promising()
    });
    stopped.set_nonblocking(true).unwrap();
    assert_eq!(stopped.accept().unwrap_err().kind(), io::ErrorKind::WouldBlock);
}
