//! A client that sends `announce=1` receives one `G` as soon as its Hit has a slot, and none before.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use rustix::process::Signal;
use support::cluster::{Cluster, addresses};
use support::host::{Host, NEVER, eventually};
use support::site::{SocketHost, listen, server, text};

use super::offers::leases;

/// Ends a test whose frame never arrives.
const SILENCE_MAX: Duration = Duration::from_secs(40);

/// A client that sees every frame, including those that `Client` skips.
struct Caller(UnixStream);

impl Caller {
    fn on(stream: impl Into<OwnedFd>) -> Self {
        let stream = UnixStream::from(stream.into());
        stream.set_read_timeout(Some(SILENCE_MAX)).expect("a timeout");
        Self(stream)
    }

    /// Connects to the host's listener, and asks for the announcement.
    fn new(host: &Host, options: &str) -> Self {
        let mut caller = Self::on(UnixStream::connect(host.room().join("socket")).expect("a connection"));
        caller.send(b'H', &format!("{options}\nannounce=1"));
        caller
    }

    fn send(&mut self, kind: u8, payload: &str) {
        let length = u32::try_from(payload.len()).expect("a short payload").to_be_bytes();
        let frame = [&[kind][..], &length, payload.as_bytes()].concat();
        self.0.write_all(&frame).expect("an open connection");
    }

    /// Asserts the type of the next frame, and returns its payload.
    #[track_caller]
    fn receive(&mut self, expected: char) -> String {
        let mut head = [0; 5];
        self.0.read_exact(&mut head).expect("a frame");
        let [kind, length @ ..] = head;
        let mut payload = vec![0; u32::from_be_bytes(length) as usize];
        self.0.read_exact(&mut payload).expect("a whole frame");
        let payload = String::from_utf8_lossy(&payload).into_owned();
        assert_eq!(char::from(kind), expected, "{payload}");
        payload
    }

    /// Waits for the slot, and then streams a request. Returns the reply, which no second `G` may precede.
    #[track_caller]
    fn upload(&mut self) -> String {
        assert_eq!(self.receive('G'), "");
        self.ask()
    }

    #[track_caller]
    fn ask(&mut self) -> String {
        self.send(b'D', "t");
        self.send(b'E', "");
        self.receive('E')
    }
}

#[test]
fn a_lent_connection_is_announced_after_a_lease_and_after_an_offer() {
    let site = SocketHost::new(1, &[], &["--wait", NEVER]);
    assert!(Caller::new(&site.host, "").upload().ends_with("request 1"));
    eventually("a Hit without a lease", || {
        let before = leases(&site);
        assert!(Caller::new(&site.host, "").upload().ends_with("request 1"));
        (leases(&site) == before).then_some(())
    });
    site.stop();
}

#[test]
fn a_caller_that_gets_no_slot_gets_no_announcement() {
    let site = SocketHost::new(1, &[], &[]);
    let mut holder = site.connect();
    text(holder.ask(b"t"));
    let mut caller = Caller::new(&site.host, "wait=50ms");
    assert_eq!(caller.receive('B'), "full");
    caller.receive('X');
    drop((holder, caller));
    site.stop();
}

/// With so many callers, most wait in the listener's backlog.
#[test(wide("CPU time"))]
fn each_waiting_caller_is_announced_once() {
    let site = SocketHost::new(1, &[], &["--wait", NEVER]);
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                for _ in 0..20 {
                    assert!(Caller::new(&site.host, "").upload().ends_with("request 1"));
                }
            });
        }
    });
    site.stop();
}

#[test]
fn a_session_is_announced_after_its_key_on_each_connection() {
    let site = SocketHost::new(1, &[], &[]);
    let mut first = Caller::new(&site.host, "ttl=1h");
    let key = first.receive('K');
    assert!(first.upload().ends_with("request 1"));
    drop(first);
    let mut last = Caller::new(&site.host, &format!("hit={key}\nwait=1h"));
    assert!(last.upload().ends_with("request 2"));
    drop(last);
    site.stop();
}

#[test]
fn each_hit_of_a_kept_connection_decides_for_itself() {
    let host = Host::serving(1, &["--server", "--", server()]);
    let address = addresses(&["listener"]).remove(0);
    let mut listener = host.zhit(&["listen", &address, "--insecure", "--wait", NEVER]).start();
    listener.wait_for_stderr("is a Hit");
    let mut caller = Caller::on(TcpStream::connect(&address).expect("a connection"));
    caller.send(b'H', "label=\tkeep\nlabel=\nannounce=1");
    caller.receive('A');
    caller.receive('Q');
    assert!(caller.upload().ends_with("request 1"));
    for is_announced in [false, true] {
        caller.send(b'Q', "");
        caller.send(b'A', "12345678");
        caller.receive('A');
        if is_announced {
            caller.send(b'H', "announce=1");
            caller.receive('G');
        }
        assert!(caller.ask().ends_with("request 1"));
    }
    drop(caller);
    listener.end_by(Signal::TERM).code(0);
    host.stop();
}

#[test(wide("CPU time"))]
fn a_slot_on_another_host_is_announced() {
    let mut cluster = Cluster::new(&["alpha", "beta"]);
    cluster.hosts[1].start_worker(&["--server", "--", server()]);
    cluster.hosts[1].wait_for_slots(1);
    let listener = listen(&cluster.hosts[0], "socket", &["--wait", NEVER]);
    assert!(Caller::new(&cluster.hosts[0], "").upload().ends_with("request 1"));
    listener.end_by(Signal::TERM).code(0);
    cluster.stop();
}

#[test(wide("CPU time"))]
fn a_caller_that_moves_before_its_first_request_is_not_announced_again() {
    let mut site = SocketHost::new(1, &[], &["--wait", NEVER]);
    let mut caller = Caller::new(&site.host, "");
    caller.receive('G');
    site.host.take_worker().end_by(Signal::KILL);
    site.host.start_worker(&["--server", "--", server()]);
    site.host.wait_for("the caller at the new worker", |pong| {
        pong.workers.iter().any(|worker| worker.busy == 1)
    });
    assert!(caller.ask().ends_with("request 1"));
    drop(caller);
    site.stop();
}
