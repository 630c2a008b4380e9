//! Tests that bodies arrive unchanged, that large ones are not copied, and when libzmq drops them.

use std::os::fd::AsRawFd as _;
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use std::time::Duration;

use bytes::Bytes;
use zmq::{Context, Error};
use zmq_ext::{RECV_COPY_BYTES_MAX, SEND_COPY_BYTES_MAX, into_bytes, send_bytes};

use super::{WAIT_MAX_MS, socket};

const WAIT_MAX: Duration = Duration::from_millis(WAIT_MAX_MS as u64);
const MIB: usize = 1 << 20;

fn recv_bytes(socket: &zmq::Socket, flags: i32) -> Result<Bytes, Error> {
    socket.recv_msg(flags).map(into_bytes)
}

#[test]
fn bodies_of_all_sizes_arrive_unchanged() {
    // libzmq stores up to 33 bytes inside a message. The other sizes are at the limits of copying.
    let sizes = [
        0,
        1,
        33,
        34,
        SEND_COPY_BYTES_MAX,
        SEND_COPY_BYTES_MAX + 1,
        RECV_COPY_BYTES_MAX,
        RECV_COPY_BYTES_MAX + 1,
        MIB,
    ];
    let directory = tempfile::tempdir().expect("cannot create a directory");
    let context = Context::new();
    for endpoint in [
        "inproc://pair".to_owned(),
        format!("ipc://{}/s", directory.path().display()),
    ] {
        let (from, to) = (socket(&context, zmq::PAIR), socket(&context, zmq::PAIR));
        to.bind(&endpoint).expect("cannot bind a new endpoint");
        from.connect(&endpoint).expect("cannot connect to the peer");
        for size in sizes {
            let body = pattern(size);
            send_bytes(&from, body.clone(), 0).expect("cannot queue a message");
            assert_eq!(
                recv_bytes(&to, 0).expect("cannot receive the body"),
                body,
                "{size} bytes over {endpoint}"
            );
        }
    }
}

#[test]
fn one_body_can_be_sent_to_many_peers() {
    let directory = tempfile::tempdir().expect("cannot create a directory");
    let context = Context::new();
    let (body, dropped) = body_that_reports_its_drop(MIB);
    for peer in 0..3 {
        let endpoint = format!("ipc://{}/{peer}", directory.path().display());
        let (from, to) = (socket(&context, zmq::PAIR), socket(&context, zmq::PAIR));
        to.bind(&endpoint).expect("cannot bind a new path");
        from.connect(&endpoint).expect("cannot connect to the peer");
        send_bytes(&from, body.clone(), zmq::SNDMORE).expect("cannot queue a message");
        send_bytes(&from, body.clone(), 0).expect("cannot queue a message");
        assert_eq!(recv_bytes(&to, 0).expect("cannot receive the first frame"), body);
        assert_eq!(to.get_rcvmore(), Ok(true));
        assert_eq!(recv_bytes(&to, 0).expect("cannot receive the second frame"), body);
        assert_eq!(to.get_rcvmore(), Ok(false));
    }
    assert_eq!(
        dropped.try_recv(),
        Err(TryRecvError::Empty),
        "libzmq has dropped a body that is still in use"
    );
    drop(body);
    dropped.recv_timeout(WAIT_MAX).expect("the body was not dropped");
}

#[test]
fn a_large_body_is_not_copied() {
    let context = Context::new();
    let (from, to) = (socket(&context, zmq::PAIR), socket(&context, zmq::PAIR));
    to.bind("inproc://pair").expect("cannot bind a new endpoint");
    from.connect("inproc://pair").expect("cannot connect to the peer");
    let body = pattern(MIB);
    send_bytes(&from, body.clone(), 0).expect("cannot queue a message");
    let received = recv_bytes(&to, 0).expect("cannot receive the body");
    assert_eq!(received.as_ptr(), body.as_ptr());
    drop(body);
    assert_eq!(received, pattern(MIB));
}

#[test]
fn a_body_is_dropped_after_it_was_sent() {
    let directory = tempfile::tempdir().expect("cannot create a directory");
    let endpoint = format!("ipc://{}/s", directory.path().display());
    let context = Context::new();
    let from = socket(&context, zmq::PUSH);
    from.connect(&endpoint)
        .expect("cannot connect before the peer has bound");
    let (body, dropped) = body_that_reports_its_drop(MIB);
    send_bytes(&from, body, 0).expect("cannot queue a message");
    assert_eq!(
        dropped.try_recv(),
        Err(TryRecvError::Empty),
        "dropped before it was sent"
    );

    let to = socket(&context, zmq::PULL);
    to.bind(&endpoint).expect("cannot bind a new path");
    assert_eq!(recv_bytes(&to, 0).expect("cannot receive the body"), pattern(MIB));
    dropped.recv_timeout(WAIT_MAX).expect("the body was not dropped");
}

#[test]
fn a_body_is_dropped_if_sending_fails() {
    let context = Context::new();
    for size in [SEND_COPY_BYTES_MAX, SEND_COPY_BYTES_MAX + 1] {
        let alone = socket(&context, zmq::PUSH);
        let (body, dropped) = body_that_reports_its_drop(size);
        assert_eq!(send_bytes(&alone, body, zmq::DONTWAIT), Err(Error::EAGAIN));
        dropped
            .try_recv()
            .expect("the body was not dropped before the call returned");
    }
}

#[test]
fn an_unsent_body_is_dropped_with_its_socket() {
    let directory = tempfile::tempdir().expect("cannot create a directory");
    let context = Context::new();
    let from = socket(&context, zmq::PUSH);
    from.connect(&format!("ipc://{}/missing", directory.path().display()))
        .expect("cannot connect before the peer has bound");
    let (body, dropped) = body_that_reports_its_drop(MIB);
    send_bytes(&from, body, 0).expect("cannot queue a message");
    drop(from);
    dropped.recv_timeout(WAIT_MAX).expect("the body was not dropped");
}

#[test]
fn a_received_body_outlives_its_socket_and_context() {
    let context = Context::new();
    let (from, to) = (socket(&context, zmq::PAIR), socket(&context, zmq::PAIR));
    to.bind("tcp://127.0.0.1:*").expect("cannot bind a free port");
    let endpoint = to
        .get_last_endpoint()
        .expect("cannot get the endpoint")
        .expect("the endpoint is not UTF-8");
    from.connect(&endpoint).expect("cannot connect to the peer");
    send_bytes(&from, pattern(MIB), 0).expect("cannot queue a message");
    let received = recv_bytes(&to, 0).expect("cannot receive the body");
    drop((from, to, context));
    let elsewhere = std::thread::spawn(move || received == pattern(MIB));
    assert!(elsewhere.join().expect("the thread has panicked"));
}

/// A body that reports when it is dropped.
struct ReportsDrop {
    body: Vec<u8>,
    dropped: Sender<()>,
}

impl AsRef<[u8]> for ReportsDrop {
    fn as_ref(&self) -> &[u8] {
        &self.body
    }
}

impl Drop for ReportsDrop {
    fn drop(&mut self) {
        // The test may have ended.
        let _ = self.dropped.send(());
    }
}

fn body_that_reports_its_drop(size: usize) -> (Bytes, Receiver<()>) {
    let (dropped, receiver) = channel();
    (
        Bytes::from_owner(ReportsDrop {
            body: pattern(size).to_vec(),
            dropped,
        }),
        receiver,
    )
}

fn pattern(size: usize) -> Bytes {
    (0..size)
        .map(|index| u8::try_from(index % 251).expect("the remainder fits a byte"))
        .collect()
}

#[test]
fn the_signal_of_a_socket_tells_that_something_has_come() {
    let context = Context::new();
    let [reader, writer] = [(), ()].map(|()| socket(&context, zmq::PAIR));
    reader.bind("inproc://signal").expect("a free name");
    writer.connect("inproc://signal").expect("the name");
    let is_on = |wait_ms| {
        let signal = zmq_ext::signal_of(&reader).expect("a descriptor");
        let fds = &mut [zmq::PollItem::from_fd(signal.as_raw_fd(), zmq::POLLIN)];
        zmq::poll(fds, wait_ms).expect("a poll") > 0
    };
    // To look at the socket takes the sign away, until something comes.
    assert_eq!(reader.get_events(), Ok(zmq::POLLOUT));
    assert!(!is_on(0));
    writer.send("x", 0).expect("a queue");
    assert!(is_on(WAIT_MAX_MS.into()));
    assert!(reader.get_events().expect("events").contains(zmq::POLLIN));
}
