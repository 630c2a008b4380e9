//! TCP connections that carry one Hit after another.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use rustix::process::Signal;
use rustls::StreamOwned;
use support::cluster::addresses;
use support::host::{Host, Process};
use support::site::server;

use super::tls::Tls;
use super::verdicts::SAVES;

const WISH: &[u8] = b"label=\tkeep\nlabel=\n";
const TOKEN: &[u8] = b"12345678";

struct Site {
    host: Host,
    listener: Process,
    address: String,
}

impl Site {
    fn new(host: Host, options: &[&str]) -> Self {
        let address = addresses(&["listener"]).remove(0);
        let mut listener = host.zhit(&[&["listen", &address], options].concat()).start();
        listener.wait_for_stderr("is a Hit");
        Self {
            host,
            listener,
            address,
        }
    }

    fn dial(&self) -> TcpStream {
        TcpStream::connect(&self.address).expect("a connection")
    }

    fn stop(self) {
        self.listener.end_by(Signal::TERM).code(0);
        self.host.stop();
    }
}

fn host_with_one_slot() -> Host {
    Host::serving(1, &["--server", "--", server()])
}

struct Caller<S>(S);

impl<S: Read + Write> Caller<S> {
    /// Asks to keep the connection, and returns the listener's answer.
    fn wish(stream: S) -> (Self, Vec<u8>) {
        let mut caller = Self(stream);
        caller.send(b'H', WISH);
        let (kind, answer) = caller.receive().expect("an answer");
        assert_eq!(kind, b'A');
        assert_eq!(caller.receive(), Some((b'Q', Vec::new())));
        (caller, answer)
    }

    /// Returns a caller whose first Hit is over.
    fn idle(stream: S) -> Self {
        let (mut caller, _) = Self::wish(stream);
        caller.ask(b"t");
        caller.send(b'Q', b"");
        caller
    }

    /// If the listener has closed the connection, the next read shows that.
    fn send(&mut self, kind: u8, payload: &[u8]) {
        let length = u32::try_from(payload.len()).expect("a short payload").to_be_bytes();
        let _ = self.0.write_all(&[&[kind][..], &length, payload].concat());
    }

    /// Returns `None` if the listener has closed the connection.
    fn receive(&mut self) -> Option<(u8, Vec<u8>)> {
        let mut head = [0; 5];
        self.0.read_exact(&mut head).ok()?;
        let [kind, length @ ..] = head;
        let mut payload = vec![0; u32::from_be_bytes(length) as usize];
        self.0.read_exact(&mut payload).expect("a whole frame");
        Some((kind, payload))
    }

    fn ask(&mut self, request: &[u8]) -> String {
        self.send(b'E', request);
        self.reply()
    }

    fn reply(&mut self) -> String {
        let mut reply = Vec::new();
        loop {
            let (kind, payload) = self.receive().expect("a reply");
            reply.extend(payload);
            if kind != b'D' {
                let reply = String::from_utf8_lossy(&reply).into_owned();
                assert_eq!(kind, b'E', "{reply}");
                return reply;
            }
        }
    }

    /// Asks for another Hit, and returns false if the listener closes the connection instead.
    fn resume(&mut self) -> bool {
        self.send(b'A', TOKEN);
        let answer = self.receive();
        answer
            .inspect(|frame| assert_eq!(frame, &(b'A', TOKEN.to_vec())))
            .is_some()
    }
}

#[test]
fn each_hit_on_a_kept_connection_starts_afresh_and_frees_its_slot() {
    let site = Site::new(host_with_one_slot(), &["--insecure"]);
    let (mut caller, answer) = Caller::wish(site.dial());
    let Ok(SocketAddr::V4(dialled)) = site.address.parse() else {
        panic!("{} is no IPv4 address", site.address);
    };
    let ip = dialled.ip().to_ipv6_mapped().octets();
    assert_eq!(answer, [&ip[..], &dialled.port().to_be_bytes()].concat());
    for _ in 0..3 {
        assert!(caller.ask(b"t").ends_with("request 1"));
        assert!(caller.ask(b"t").ends_with("request 2"));
        caller.send(b'Q', b"");
        let mut other = Caller(site.dial());
        assert!(other.ask(b"t").ends_with("request 1"), "the only slot is free");
        drop(other);
        assert!(caller.resume());
    }
    drop(caller);
    site.stop();
}

fn check_verdicts(stream: impl Read + Write) {
    let (mut caller, _) = Caller::wish(stream);
    for (last, code) in [("exit 7", 1_u32), ("exit 0", 0)] {
        caller.send(b'E', last.as_bytes());
        assert_eq!(caller.receive(), Some((b'V', Vec::new())));
        caller.reply();
        caller.send(b'V', b"");
        let (kind, verdict) = caller.receive().expect("a verdict");
        assert_eq!((kind, &verdict[..4]), (b'V', &code.to_be_bytes()[..]));
        caller.send(b'Q', b"");
        assert!(caller.resume());
    }
}

#[test]
fn a_connection_is_kept_after_a_verdict() {
    let host = || Host::with_script(1, &["--framing", "lines"], SAVES);
    let site = Site::new(host(), &["--insecure"]);
    check_verdicts(site.dial());
    site.stop();
    let host = host();
    let tls = Tls::new(&host.room()).expect("certificates");
    let flags: Vec<&str> = tls.listener_flags.iter().map(String::as_str).collect();
    let site = Site::new(host, &flags);
    check_verdicts(StreamOwned::new(tls.client(), site.dial()));
    site.stop();
}

#[test]
fn a_quit_behind_the_last_request_frees_the_slot_with_the_whole_reply() {
    let site = Site::new(host_with_one_slot(), &["--insecure"]);
    let (mut caller, _) = Caller::wish(site.dial());
    for size in [3, 20_000_000] {
        caller.send(b'E', format!("b{size}").as_bytes());
        caller.send(b'Q', b"");
        assert_eq!(caller.reply().len(), size);
        let mut other = Caller(site.dial());
        assert!(other.ask(b"t").ends_with("request 1"), "the only slot is free");
        drop(other);
        assert!(caller.resume());
    }
    drop(caller);
    site.stop();
}

#[test]
fn options_without_a_request_end_a_session_on_a_kept_connection() {
    let site = Site::new(host_with_one_slot(), &["--insecure"]);
    let mut caller = Caller::idle(site.dial());
    assert!(caller.resume());
    caller.send(b'H', b"ttl=1h\n");
    caller.send(b'E', b"t");
    let (_, key) = std::iter::from_fn(|| caller.receive())
        .find(|(kind, _)| *kind == b'K')
        .expect("a key");
    caller.reply();
    caller.send(b'Q', b"");
    assert!(caller.resume());
    let options = [b"hit=", &key[..], b"\n"].concat();
    let length = u32::try_from(options.len()).unwrap().to_be_bytes();
    caller
        .0
        .write_all(&[&b"H"[..], &length, &options, b"Q\0\0\0\0"].concat())
        .unwrap();
    assert!(
        Caller(site.dial()).ask(b"t").ends_with("request 1"),
        "the only slot is free"
    );
    site.stop();
}

#[test]
fn a_request_that_is_sent_before_the_listener_has_answered_never_runs() {
    let host = Host::with_script(1, &[], "cat >>$ROOM/ledger; cat $ROOM/ledger");
    let site = Site::new(host, &["--insecure"]);
    let mut caller = Caller::idle(site.dial());
    let hasty = [b"A\0\0\0\x08", TOKEN, b"E\0\0\0\x05hasty"].concat();
    caller.0.write_all(&hasty).expect("the listener reads");
    assert_eq!(caller.receive(), None);
    assert_eq!(Caller(site.dial()).ask(b"!"), "t!");
    site.stop();
}

#[test]
fn idle_connections_give_way_to_new_ones() {
    let host = host_with_one_slot();
    let address = addresses(&["listener"]).remove(0);
    // This limit leaves room for one client.
    let script = format!("ulimit -n 67; exec zhit listen {address} --insecure");
    let mut listener = host.run_program("sh", &["-c", &script]).start();
    listener.wait_for_stderr("is a Hit");
    let site = Site {
        host,
        listener,
        address,
    };
    let mut idle = Caller::idle(site.dial());
    let mut other = Caller(site.dial());
    assert!(other.ask(b"t").ends_with("request 1"));
    assert_eq!(idle.receive(), None);
    drop(other);
    site.stop();
}

#[test]
fn a_listener_that_exits_closes_idle_connections_and_lets_running_hits_end() {
    let mut site = Site::new(host_with_one_slot(), &["--insecure"]);
    let mut idle = Caller::idle(site.dial());
    let (mut running, _) = Caller::wish(site.dial());
    running.ask(b"t");
    site.listener.signal(Signal::TERM);
    assert_eq!(idle.receive(), None);
    assert!(running.ask(b"t").ends_with("request 2"));
    running.send(b'Q', b"");
    assert!(!running.resume());
    let log = site.listener.wait().code(0).stderr;
    assert!(!log.contains("disconnected"), "{log}");
    site.host.stop();
}

#[test(wide("real time"))]
fn a_tls_connection_is_kept_until_the_certificates_change() {
    let host = host_with_one_slot();
    let tls = Tls::new(&host.room()).expect("certificates");
    let flags: Vec<&str> = tls.listener_flags.iter().map(String::as_str).collect();
    let mut site = Site::new(host, &flags);
    let mut caller = Caller::idle(StreamOwned::new(tls.client(), site.dial()));
    assert!(caller.resume());
    assert!(caller.ask(b"t").ends_with("request 1"));
    caller.send(b'Q', b"");
    Tls::new(&site.host.room()).expect("certificates of another CA");
    site.listener.wait_for_stderr("read the certificates again");
    assert!(!caller.resume());
    site.stop();
}
