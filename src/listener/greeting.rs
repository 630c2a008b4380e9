//! Waits for the first byte of a client, and reads the options that it can send before its first request: an `H` frame
//! (docs/sockets.md).

use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, retry_on_intr};
use rustix::net::{RecvFlags, recv};
use zhit_core::frame::{HEAD_BYTES, OPTIONS};
use zhit_core::protocol::limits::{LABEL_BYTES_MAX, SOCKET_TEXT_BYTES_MAX};
use zhit_core::protocol::{SocketFraming, TraceId};
use zhit_core::session::HitName;
use zhit_core::text;
use zhit_core::text::quoted;

use super::announcement::Announcement;
use crate::layout::{Kind as _, Name, SessionTtl, Span, SpanOrZero};
use crate::sockets::stops;

/// How a PROXY protocol header begins, in each of its two versions. No valid frame begins like this.
const PROXY_HEADERS: [&[u8; HEAD_BYTES]; 2] = [b"PROXY", b"\r\n\r\n\0"];

/// The error for a connection with such a header.
pub(super) const PROXY_REFUSAL: &str =
    "cannot read the connection: it begins with a PROXY protocol header; turn this protocol off in the load balancer";

/// Whether a load balancer has put its header before the client's first bytes.
pub(super) fn is_proxy_header(first: &[u8]) -> bool {
    PROXY_HEADERS.iter().any(|header| first.starts_with(*header))
}

/// Clients may send the `trace` option as a label with this prefix, and override the label on the next line. Users have
/// built such clients for Python and .NET into their programs, so this form does not expire.
const TRACE_AS_LABEL: &str = "label=\ttrace=";

/// The only option of a connection that [announces a stop](stops). It begins no Hit.
const STOP: &str = "stop=";

/// Options of a Hit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Options {
    pub(super) pool: Option<String>,
    pub(super) wait: Option<Duration>,
    pub(super) timeout: Option<Duration>,
    pub(super) label: String,
    pub(super) trace: TraceId,
    /// Keep the Hit for this long after the connection closes, so that another connection can continue it.
    pub(super) ttl: Option<Duration>,
    /// Continue this Hit.
    pub(super) hit: Option<Box<HitName>>,
    pub(super) announcement: Announcement,
}

impl Options {
    /// Parses lines of the form `key=value`.
    fn read(text: &str) -> Result<Self, String> {
        let mut options = Self::default();
        for line in text.lines().filter(|line| !line.trim().is_empty()) {
            if let Some(trace) = line.strip_prefix(TRACE_AS_LABEL).and_then(TraceId::parse) {
                options.trace = trace;
                continue;
            }
            let invalid = |why: &str| format!("invalid option {}: {why}", quoted(line));
            let (key, value) = line.split_once('=').ok_or_else(|| invalid("write key=value"))?;
            let refused = |why: String| invalid(&why);
            match key.trim() {
                "pool" => options.pool = Some(Name::read(value).map_err(refused)?),
                "wait" => options.wait = Some(SpanOrZero::read(value).map_err(refused)?),
                "timeout" => {
                    // Callers try 0 or a huge number when they want no deadline.
                    let refused = |why| refused(format!("{why}; for the longest deadline, write 365d"));
                    options.timeout = Some(Span::read(value).map_err(refused)?);
                }
                "ttl" => {
                    let refused = |why| refused(format!("{why}; for the longest session, write 24h"));
                    options.ttl = Some(SessionTtl::read(value).map_err(refused)?);
                }
                "hit" => options.hit = Some(Box::new(text::value(value).parse().map_err(refused)?)),
                "label" => value[..value.floor_char_boundary(LABEL_BYTES_MAX)].clone_into(&mut options.label),
                "trace" => {
                    options.trace = TraceId::parse(value.trim()).ok_or_else(|| invalid("write 32 hex digits"))?;
                }
                "announce" if value.trim() == "1" => options.announcement = Announcement::Due,
                "announce" => return Err(invalid("write announce=1")),
                _ => {
                    return Err(invalid(
                        "the options are pool, wait, timeout, label, trace, ttl, hit and announce",
                    ));
                }
            }
        }
        Ok(options)
    }
}

/// The result of reading a client's options.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Greeted {
    /// The options are incomplete.
    NotYet,
    /// The options are complete, and the first request follows.
    Begins(Options),
    /// The client has disconnected.
    Gone,
    /// The options are invalid, for this reason.
    Wrong(String),
}

/// The options of a client that has not sent a request yet.
#[derive(Debug, Default)]
pub(super) struct Greeting {
    bytes: Vec<u8>,
}

impl Greeting {
    /// Waits for the first byte or the end of the request, without reading anything. This is for `--framing raw`, where
    /// clients send no options.
    pub(super) fn wait_for_byte(connection: &OwnedFd) -> Greeted {
        match receive(connection, &mut [0], RecvFlags::PEEK) {
            None => Greeted::NotYet,
            // If the client has only closed the connection for writing, its request is empty.
            Some(0) if has_hung_up(connection) => Greeted::Gone,
            Some(_) => Greeted::Begins(Options::default()),
        }
    }

    /// Reads the options and nothing beyond them, because the slot reads the rest of the connection.
    pub(super) fn read(&mut self, connection: &OwnedFd) -> Greeted {
        let mut first = [0; HEAD_BYTES];
        if self.bytes.is_empty() {
            match receive(connection, &mut first, RecvFlags::PEEK) {
                None => return Greeted::NotYet,
                Some(0) => return Greeted::Gone,
                Some(_) if first[0] == OPTIONS => {}
                Some(count) if is_proxy_header(&first[..count]) => return Greeted::Wrong(PROXY_REFUSAL.to_owned()),
                Some(_) => return Greeted::Begins(Options::default()),
            }
        }
        loop {
            let length = match self.bytes.first_chunk::<HEAD_BYTES>() {
                Some([_, length @ ..]) => u32::from_be_bytes(*length),
                None => 0,
            };
            if length > SOCKET_TEXT_BYTES_MAX {
                return Greeted::Wrong(format!("options of {length} bytes are too long"));
            }
            let missing = HEAD_BYTES + length as usize - self.bytes.len();
            if missing == 0 {
                let text = String::from_utf8_lossy(&self.bytes[HEAD_BYTES..]);
                if text == STOP && stops::announce() {
                    return Greeted::Gone;
                }
                return Options::read(&text).map_or_else(Greeted::Wrong, Greeted::Begins);
            }
            let mut bytes = vec![0; missing];
            match receive(connection, &mut bytes, RecvFlags::empty()) {
                None => return Greeted::NotYet,
                Some(0) => return Greeted::Gone,
                Some(count) => self.bytes.extend_from_slice(&bytes[..count]),
            }
        }
    }
}

/// Receives without blocking. Returns `None` if nothing has arrived yet, and 0 if the client has disconnected.
fn receive(connection: impl AsFd, bytes: &mut [u8], flags: RecvFlags) -> Option<usize> {
    match retry_on_intr(|| recv(&connection, &mut *bytes, flags | RecvFlags::DONTWAIT)) {
        Ok((count, _)) => Some(count),
        Err(Errno::AGAIN) => None,
        Err(_) => Some(0),
    }
}

/// Whether the client has left and no server needs its connection. With `raw`, a client may send its bytes and close
/// immediately.
pub(super) fn has_left(connection: &OwnedFd, framing: SocketFraming) -> bool {
    let is_unread = || framing == SocketFraming::Raw && Greeting::wait_for_byte(connection) != Greeted::Gone;
    has_hung_up(connection) && !is_unread()
}

/// Whether the other end has closed the connection in both directions.
fn has_hung_up(connection: &OwnedFd) -> bool {
    let mut fds = [PollFd::new(connection, PollFlags::empty())];
    let at_once = Timespec { tv_sec: 0, tv_nsec: 0 };
    retry_on_intr(|| poll(&mut fds, Some(&at_once))).is_ok_and(|count| count > 0)
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::os::unix::net::UnixStream;

    use super::*;

    #[test]
    fn only_the_options_are_read_from_the_connection() {
        let (mut client, ours) = UnixStream::pair().unwrap();
        let ours = OwnedFd::from(ours);
        let mut greeting = Greeting::default();
        assert_eq!(greeting.read(&ours), Greeted::NotYet);
        let text = b"pool=web\nwait=250ms\nlabel=page /a=b";
        client.write_all(b"H\0\0\0").unwrap();
        assert_eq!(greeting.read(&ours), Greeted::NotYet);
        client.write_all(&[text.len() as u8]).unwrap();
        client.write_all(text).unwrap();
        client.write_all(b"E\0\0\0\x01x").unwrap();
        let options = Options {
            pool: Some("web".to_owned()),
            wait: Some(Duration::from_millis(250)),
            timeout: None,
            label: "page /a=b".to_owned(),
            ..Options::default()
        };
        assert_eq!(greeting.read(&ours), Greeted::Begins(options));
        let mut rest = [0; 6];
        UnixStream::from(ours).read_exact(&mut rest).unwrap();
        assert_eq!(&rest, b"E\0\0\0\x01x");
    }

    #[test]
    fn a_refused_timeout_names_one_that_works() {
        for text in ["timeout=0ms", "timeout=1000y"] {
            let why = Options::read(text).unwrap_err();
            let (_, advised) = why.split_once("longest deadline, write ").unwrap();
            let options = Options::read(&format!("timeout={advised}")).unwrap();
            assert_eq!(options.timeout, Some(crate::layout::DURATION_MAX));
        }
    }

    #[test]
    fn a_client_without_options_begins_at_once() {
        let (mut client, ours) = UnixStream::pair().unwrap();
        client.write_all(b"E\0\0\0\0").unwrap();
        let ours = OwnedFd::from(ours);
        assert_eq!(Greeting::default().read(&ours), Greeted::Begins(Options::default()));
        drop(client);
        let (client, ours) = UnixStream::pair().unwrap();
        drop(client);
        assert_eq!(Greeting::default().read(&ours.into()), Greeted::Gone);
    }

    #[test]
    fn the_header_of_a_load_balancer_is_named() {
        for header in [
            &b"PROXY TCP4 10.0.0.1 10.0.0.2 5000 7000\r\n"[..],
            b"\r\n\r\n\0\r\nQUIT\n",
        ] {
            let (mut client, ours) = UnixStream::pair().unwrap();
            client.write_all(header).unwrap();
            let greeted = Greeting::default().read(&ours.into());
            assert_eq!(greeted, Greeted::Wrong(PROXY_REFUSAL.to_owned()));
        }
    }

    #[test]
    fn the_error_names_the_invalid_option() {
        for (text, expected) in [
            ("pool", "key=value"),
            ("pool=a/b", "valid name"),
            ("wait=5", "5s"),
            (
                "timout=5s",
                "the options are pool, wait, timeout, label, trace, ttl, hit and announce",
            ),
            ("trace=abc", "write 32 hex digits"),
            ("announce=yes", "write announce=1"),
        ] {
            let why = Options::read(text).unwrap_err();
            assert!(why.contains(expected) && why.contains(text), "{why}");
        }
    }

    #[test]
    fn a_raw_client_begins_with_its_first_byte_or_an_empty_request() {
        let (mut client, ours) = UnixStream::pair().unwrap();
        let ours = OwnedFd::from(ours);
        assert_eq!(Greeting::wait_for_byte(&ours), Greeted::NotYet);
        client.write_all(b"H").unwrap();
        assert_eq!(Greeting::wait_for_byte(&ours), Greeted::Begins(Options::default()));
        let (client, ours) = UnixStream::pair().unwrap();
        let ours = OwnedFd::from(ours);
        client.shutdown(std::net::Shutdown::Write).unwrap();
        assert_eq!(Greeting::wait_for_byte(&ours), Greeted::Begins(Options::default()));
        drop(client);
        assert_eq!(Greeting::wait_for_byte(&ours), Greeted::Gone);
    }
}
