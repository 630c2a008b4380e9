//! Tests of the libzmq that `libzmq/build.rs` makes: version, CURVE, features, changes, and the size of a context.

use std::collections::BTreeSet;
use std::fs;
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::os::fd::BorrowedFd;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant};

use rustix::net::sockopt::{set_socket_linger, socket_send_buffer_size};
use rustix::process::{Resource, getrlimit, setrlimit};

use super::{WAIT_MAX_MS, socket};

const O_CLOEXEC: u32 = 0o2_000_000;
const SOCKETS_DEFAULT_MAX: usize = 1023;

#[test]
fn libzmq_has_the_expected_version() {
    assert_eq!(zmq::version(), (4, 3, 5));
}

#[test]
fn curve_is_available() {
    assert_eq!(zmq::has("curve"), Some(true));
}

#[test]
fn a_context_can_hold_more_sockets_than_the_default() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    setrlimit(Resource::Nofile, limit).expect("cannot raise the soft limit to the hard limit");
    let wanted = SOCKETS_DEFAULT_MAX + 50;
    let is_enough = limit
        .maximum
        .is_none_or(|descriptors| descriptors >= wanted as u64 + 100);
    assert!(
        is_enough,
        "cannot open {wanted} sockets: raise the limit of open files (ulimit -Hn)"
    );

    let context = zmq_ext::context(4096);
    let sockets: Result<Vec<_>, _> = (0..wanted).map(|_| context.socket(zmq::DEALER)).collect();
    assert_eq!(sockets.map(|all| all.len()), Ok(wanted));
}

#[test]
fn a_context_refuses_more_sockets_than_its_limit() {
    let context = zmq_ext::context(2);
    let sockets = [(), ()].map(|()| context.socket(zmq::DEALER));
    assert!(sockets.iter().all(Result::is_ok));
    assert_eq!(context.socket(zmq::DEALER).err(), Some(zmq::Error::EMFILE));
    drop(sockets);
    assert!(zmq::Context::new().socket(zmq::DEALER).is_ok());
}

#[test]
fn both_ends_of_a_unix_connection_can_buffer_a_whole_chunk() {
    const CHUNK_BYTES: usize = 256 * 1024;
    let (context, folder) = (zmq::Context::new(), tempfile::tempdir().expect("a directory"));
    let endpoint = format!("ipc://{}/socket", folder.path().display());
    let (server, client) = (socket(&context, zmq::ROUTER), socket(&context, zmq::DEALER));
    server.bind(&endpoint).expect("cannot bind the socket");
    client.connect(&endpoint).expect("cannot connect to the server");
    client.send("hello", 0).expect("cannot queue a message");
    server.recv_multipart(0).expect("cannot receive the client's message");

    let mut buffers = Vec::new();
    for entry in fs::read_dir("/proc/self/fd").expect("cannot list the descriptors") {
        let name = entry.expect("a descriptor").file_name();
        let number = name.to_string_lossy().parse().expect("a number");
        // SAFETY: nothing in this process closes a descriptor while the two sockets are idle.
        let descriptor = unsafe { BorrowedFd::borrow_raw(number) };
        let is_standard_stream = number <= 2;
        if !is_standard_stream && rustix::net::getpeername(descriptor).is_ok() {
            buffers.push(socket_send_buffer_size(descriptor).expect("cannot read the buffer's size"));
        }
    }
    assert_eq!(buffers.len(), 2);
    assert!(buffers.iter().all(|bytes| *bytes > CHUNK_BYTES), "{buffers:?}");
}

#[test]
fn an_encrypted_message_arrives() {
    let keys = zmq::CurveKeyPair::new().expect("cannot create a key pair");
    let (server, client) = curve_pair(&keys);
    server.bind("tcp://127.0.0.1:*").expect("cannot bind a free port");
    client
        .connect(&endpoint(&server))
        .expect("cannot connect to the server");
    client.send("hello", 0).expect("cannot queue a message");
    let frames = server.recv_multipart(0).expect("cannot receive the client's message");
    assert_eq!(frames[1], b"hello");
    assert_eq!(server.get_mechanism(), Ok(zmq::Mechanism::ZMQ_CURVE));
}

#[test]
fn without_a_zap_handler_only_an_enforced_domain_refuses_clients() {
    for (enforce, admitted) in [(true, false), (false, true)] {
        let keys = zmq::CurveKeyPair::new().expect("cannot create a key pair");
        let context = zmq::Context::new();
        let (server, client) = curve_pair_in(&context, &keys);
        server.set_zap_domain("test").expect("cannot set the ZAP domain");
        zmq_ext::set_zap_enforce_domain(&server, enforce).expect("cannot set a socket option");
        let events = zmq::SocketEvent::HANDSHAKE_SUCCEEDED as i32
            | zmq::SocketEvent::HANDSHAKE_FAILED_NO_DETAIL as i32
            | zmq::SocketEvent::HANDSHAKE_FAILED_PROTOCOL as i32
            | zmq::SocketEvent::HANDSHAKE_FAILED_AUTH as i32;
        server
            .monitor("inproc://server", events)
            .expect("cannot start the monitor");
        let monitor = socket(&context, zmq::PAIR);
        monitor
            .connect("inproc://server")
            .expect("cannot connect to the monitor");
        server.bind("tcp://127.0.0.1:*").expect("cannot bind a free port");
        client
            .connect(&endpoint(&server))
            .expect("cannot connect to the server");

        let event = monitor.recv_msg(0).expect("the handshake did not end");
        let event = u16::from_ne_bytes([event[0], event[1]]);
        assert_eq!(
            event == zmq::SocketEvent::HANDSHAKE_SUCCEEDED.to_raw(),
            admitted,
            "event {event}"
        );
    }
}

/// A peer that could take another one's routing id would get its messages.
#[test]
fn a_peer_cannot_choose_its_routing_id() {
    let context = zmq::Context::new();
    let router = socket(&context, zmq::ROUTER);
    router.bind("tcp://127.0.0.1:*").expect("cannot bind a free port");
    let call = |id: Option<&[u8]>| {
        let dealer = socket(&context, zmq::DEALER);
        if let Some(id) = id {
            dealer.set_identity(id).expect("cannot set a socket option");
        }
        dealer
            .connect(&endpoint(&router))
            .expect("cannot connect to the router");
        dealer.send("here", 0).expect("cannot queue a message");
        let given = router
            .recv_multipart(0)
            .expect("cannot receive the dealer's message")
            .swap_remove(0);
        (dealer, given)
    };
    let (_first, first_id) = call(None);
    let number = first_id.last_chunk().map(|number| u32::from_be_bytes(*number));
    let next = |steps: u32| {
        [
            &[0][..],
            &number
                .expect("the routing id is not a number")
                .wrapping_add(steps)
                .to_be_bytes(),
        ]
        .concat()
    };
    // An id in use, an id that libzmq will assign soon, and a name.
    let claims = [first_id.clone(), next(4), b"alpha".to_vec()];
    let claimed = claims.each_ref().map(|claim| call(Some(claim)));
    for (claim, (_, given)) in claims.iter().zip(&claimed) {
        assert_ne!(claim, given);
    }
    let (last, last_id) = call(None);
    router
        .send(&last_id, zmq::SNDMORE)
        .expect("cannot send to a connected peer");
    router.send("for you", 0).expect("cannot send to a connected peer");
    assert_eq!(last.recv_bytes(0).as_deref(), Ok(&b"for you"[..]));
}

/// libzmq's own limit of unread messages counts complete messages only.
#[test]
fn a_message_that_never_ends_closes_its_connection() {
    let context = zmq::Context::new();
    let router = socket(&context, zmq::ROUTER);
    router.bind("tcp://127.0.0.1:*").expect("cannot bind a free port");
    let mut raw_client = raw_client(&router);
    // The router may close the connection before all bytes are written.
    let _ = raw_client.write_all(&[1, 1, 0].repeat(100));
    let ended = raw_client.read_to_end(&mut Vec::new());
    assert!(!ended.is_err_and(|error| error.kind() == ErrorKind::WouldBlock));
}

/// The original libzmq aborts the process in this case.
#[test]
fn a_peer_that_pings_and_resets_its_connection_does_not_abort_the_process() {
    let context = zmq::Context::new();
    let router = socket(&context, zmq::ROUTER);
    router.set_rcvhwm(10).expect("cannot set a socket option");
    router.bind("tcp://127.0.0.1:*").expect("cannot bind a free port");
    let message_and_ping = [&[0, 1, 0, 4, 7][..], b"\x04PING\0\0"].concat();
    for _ in 0..20 {
        let mut raw_client = raw_client(&router);
        raw_client
            .write_all(&message_and_ping.repeat(400))
            .expect("cannot send to a connected peer");
        assert_eq!(router.poll(zmq::POLLIN, WAIT_MAX_MS.into()), Ok(1));
        set_socket_linger(&raw_client, Some(Duration::ZERO)).expect("cannot set a socket option");
        drop(raw_client);
        while router.recv_multipart(zmq::DONTWAIT).is_ok() {}
    }
    let honest = socket(&context, zmq::DEALER);
    honest
        .connect(&endpoint(&router))
        .expect("cannot connect to the router");
    honest.send("here", 0).expect("cannot queue a message");
    while router.recv_multipart(0).expect("cannot receive the dealer's message")[1] != b"here" {}
}

/// Connects to a router as a raw TCP client, and completes the handshake of ZMTP 3.1.
fn raw_client(router: &zmq::Socket) -> TcpStream {
    let endpoint = endpoint(router);
    let address = endpoint.strip_prefix("tcp://").expect("the endpoint has no port");
    let mut stream = TcpStream::connect(address).expect("cannot connect to the router");
    let wait_max = Duration::from_millis(WAIT_MAX_MS as u64);
    stream
        .set_read_timeout(Some(wait_max))
        .expect("cannot set a socket option");
    let greeting = [&b"\xff\0\0\0\0\0\0\0\x01\x7f\x03\x01NULL"[..], &[0; 48]].concat();
    let ready = b"\x04\x1c\x05READY\x0bSocket-Type\0\0\0\x06DEALER";
    stream.write_all(&greeting).expect("cannot send to a connected peer");
    stream.write_all(ready).expect("cannot send to a connected peer");
    // Read the router's greeting and READY first. Earlier bytes would count as a part of the handshake.
    stream
        .read_exact(&mut [0; 64 + 43])
        .expect("cannot read the router's greeting");
    stream
}

/// Otherwise child processes would keep ports and connections open after the program's end.
#[test]
#[cfg(target_os = "linux")]
fn descriptors_are_closed_on_exec_and_eventfds_are_used() {
    let inherited = descriptors();
    let directory = tempfile::tempdir().expect("cannot create a directory");
    let ipc = format!("ipc://{}/s", directory.path().display());
    let context = zmq::Context::new();
    let router = socket(&context, zmq::ROUTER);
    router.bind(&ipc).expect("cannot bind a new path");
    router.bind("tcp://127.0.0.1:*").expect("cannot bind a free port");
    let tcp = endpoint(&router);
    let dealers: Vec<_> = [ipc, tcp]
        .iter()
        .map(|endpoint| {
            let dealer = socket(&context, zmq::DEALER);
            dealer.connect(endpoint).expect("cannot connect to the router");
            dealer.send("here", 0).expect("cannot queue a message");
            router.recv_multipart(0).expect("cannot receive the dealer's message");
            dealer
        })
        .collect();

    let open = descriptors();
    for (number, target) in open.difference(&inherited) {
        let Ok(info) = fs::read_to_string(format!("/proc/self/fdinfo/{number}")) else {
            continue; // Closed since: it belonged to the listing of the directory.
        };
        let target = target.display().to_string();
        let flags = info
            .lines()
            .find_map(|line| line.strip_prefix("flags:"))
            .expect("fdinfo has no flags")
            .trim();
        let flags = u32::from_str_radix(flags, 8).expect("the flags are not an octal number");
        assert_eq!(flags & O_CLOEXEC, O_CLOEXEC, "{number} is {target}, flags {flags:o}");
    }
    for kind in ["socket:", "anon_inode:[eventfd]", "anon_inode:[eventpoll]"] {
        let has_kind = open
            .iter()
            .any(|(_, target)| target.to_string_lossy().starts_with(kind));
        assert!(has_kind, "no {kind} in {open:?}");
    }
    drop(dealers);
}

/// A libzmq built without keep-alive ignores the option silently. The kernel's table shows whether the timer runs.
#[test]
#[cfg(target_os = "linux")]
fn keepalive_reaches_the_kernel() {
    let context = zmq::Context::new();
    let router = socket(&context, zmq::ROUTER);
    router.bind("tcp://127.0.0.1:*").expect("cannot bind a free port");
    let port: u16 = endpoint(&router)
        .rsplit(':')
        .next()
        .and_then(|port| port.parse().ok())
        .expect("the endpoint has no port");
    let dealer = socket(&context, zmq::DEALER);
    dealer.set_tcp_keepalive(1).expect("cannot set a socket option");
    dealer.set_tcp_keepalive_idle(77).expect("cannot set a socket option");
    dealer
        .connect(&endpoint(&router))
        .expect("cannot connect to the router");
    dealer.send("here", 0).expect("cannot queue a message");
    router.recv_multipart(0).expect("cannot receive the dealer's message");

    // Columns of /proc/net/tcp: 2 is the remote address, 3 the state (01: established), 5 the timer; 02 is keep-alive.
    // Until the peer has acknowledged our bytes, the timer is the one for sending them again.
    let deadline = Instant::now() + Duration::from_secs(10);
    let remote = format!(":{port:04X}");
    loop {
        let table = fs::read_to_string("/proc/net/tcp").expect("cannot read /proc/net/tcp");
        let kept = table
            .lines()
            .map(|line| line.split_whitespace().collect::<Vec<_>>())
            .any(|columns| {
                columns.len() > 5
                    && columns[2].ends_with(&remote)
                    && columns[3] == "01"
                    && columns[5].starts_with("02:")
            });
        if kept {
            break;
        }
        assert!(
            Instant::now() < deadline,
            "no keep-alive timer for port {port}:\n{table}"
        );
        sleep(Duration::from_millis(2));
    }
}

#[cfg(target_os = "linux")]
/// Number and target of each open descriptor. The target is needed because the kernel reuses the numbers.
fn descriptors() -> BTreeSet<(u32, PathBuf)> {
    let names = fs::read_dir("/proc/self/fd").expect("cannot list /proc/self/fd");
    let open = names.filter_map(|entry| {
        let path = entry.ok()?.path();
        Some((path.file_name()?.to_str()?.parse().ok()?, fs::read_link(&path).ok()?))
    });
    open.collect()
}

fn endpoint(socket: &zmq::Socket) -> String {
    socket
        .get_last_endpoint()
        .expect("cannot get the endpoint")
        .expect("the endpoint is not UTF-8")
}

fn curve_pair(keys: &zmq::CurveKeyPair) -> (zmq::Socket, zmq::Socket) {
    curve_pair_in(&zmq::Context::new(), keys)
}

fn curve_pair_in(context: &zmq::Context, keys: &zmq::CurveKeyPair) -> (zmq::Socket, zmq::Socket) {
    let server = socket(context, zmq::ROUTER);
    server.set_curve_server(true).expect("cannot set a CURVE option");
    server
        .set_curve_secretkey(&keys.secret_key)
        .expect("cannot set a CURVE option");
    let own = zmq::CurveKeyPair::new().expect("cannot create a key pair");
    let client = socket(context, zmq::DEALER);
    client
        .set_curve_serverkey(&keys.public_key)
        .expect("cannot set a CURVE option");
    client
        .set_curve_publickey(&own.public_key)
        .expect("cannot set a CURVE option");
    client
        .set_curve_secretkey(&own.secret_key)
        .expect("cannot set a CURVE option");
    (server, client)
}
