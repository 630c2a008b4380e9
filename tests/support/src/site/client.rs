//! A client on a plain socket.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use rustix::net::{RecvFlags, recv};
use zhit_core::frame;
use zhit_core::frame::{Decoder, Frame, Over};

use crate::host::eventually;

/// The reply to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    Answer(Vec<u8>),
    Failed(u32, String),
    Over(Over),
    /// The connection closed without a reply.
    End,
}

pub struct Client {
    stream: UnixStream,
    decoder: Decoder,
    input: Bytes,
    /// Whether zhit has announced a verdict on the Hit's program.
    pub expects_verdict: bool,
}

impl Client {
    #[track_caller]
    pub fn connect(path: &Path) -> Self {
        // Connecting fails while the listener's queue is full, so try again.
        Self::on(eventually("a connection", || UnixStream::connect(path).ok()))
    }

    /// Connects to a TCP address.
    #[track_caller]
    pub fn connect_to(address: &str) -> Self {
        let stream = eventually("a connection", || TcpStream::connect(address).ok());
        // `UnixStream` is only a wrapper here: every call that we make works on any connected socket.
        Self::on(OwnedFd::from(stream).into())
    }

    pub fn on(stream: UnixStream) -> Self {
        stream
            .set_read_timeout(Some(Duration::from_secs(40)))
            .expect("cannot set a timeout for reads");
        stream
            .set_write_timeout(Some(Duration::from_secs(40)))
            .expect("cannot set a timeout for writes");
        Self {
            stream,
            decoder: Decoder::default(),
            input: Bytes::new(),
            expects_verdict: false,
        }
    }

    /// Sends a request, and reads the reply at the same time.
    pub fn ask(&mut self, body: &[u8]) -> Reply {
        let mut writer = self.stream.try_clone().expect("cannot duplicate the connection");
        std::thread::scope(|scope| {
            scope.spawn(move || {
                let head = frame::head_of_body(body.len(), true);
                // If the Hit has ended, writing fails. The reply contains the reason.
                let _ = writer.write_all(&[&head[..], body].concat());
            });
            self.reply()
        })
    }

    /// Sends a request without waiting for the reply.
    pub fn send(&mut self, body: &[u8]) {
        let head = frame::head_of_body(body.len(), true);
        self.write_raw(&[&head[..], body].concat());
    }

    pub fn cancel(&mut self, request: u64) {
        self.write_raw(&frame::cancel(request));
    }

    /// Sends options, one on each line.
    pub fn choose(&mut self, options: &str) {
        self.write_raw(&frame::options(options));
    }

    /// Returns whether the write succeeded.
    pub fn write_raw(&mut self, bytes: &[u8]) -> bool {
        self.stream.write_all(bytes).is_ok()
    }

    /// Closes the connection for writing.
    pub fn shut_down_writing(&mut self) {
        self.stream
            .shutdown(Shutdown::Write)
            .expect("cannot close the connection for writing");
    }

    /// Closes the connection for writing, and reads all remaining bytes.
    pub fn finish_raw(mut self) -> Vec<u8> {
        self.shut_down_writing();
        let mut rest = Vec::new();
        self.stream.read_to_end(&mut rest).expect("cannot read to the end");
        rest
    }

    /// Asks for the announced verdict, and returns its code and text, or else why the Hit was lost.
    #[track_caller]
    pub fn verdict(&mut self) -> Result<(u32, String), Option<Over>> {
        assert!(self.expects_verdict, "no verdict was announced");
        // If the program has ended by itself, writing fails, and the verdict has already arrived.
        self.write_raw(&frame::verdict_due());
        match self.next() {
            Some(Frame::Verdict { code, text }) => Ok((code, text)),
            Some(Frame::Over(over)) => Err(Some(over)),
            Some(other) => panic!("expected a verdict, got {other:?}"),
            None => Err(None),
        }
    }

    /// Reads the next reply. Skips progress reports and verdicts.
    pub fn reply(&mut self) -> Reply {
        let mut body = Vec::new();
        loop {
            match self.next() {
                Some(Frame::Body { bytes, last }) => {
                    body.extend_from_slice(&bytes);
                    if last {
                        return Reply::Answer(body);
                    }
                }
                Some(Frame::Failed { code, text }) => return Reply::Failed(code, text),
                Some(Frame::Over(over)) => return Reply::Over(over),
                Some(Frame::Progress(_) | Frame::Verdict { .. }) => {}
                Some(other) => panic!("a client must not get {other:?}"),
                None => return Reply::End,
            }
        }
    }

    /// Reads the next frame, which must contain the Hit's key.
    #[track_caller]
    pub fn key(&mut self) -> String {
        match self.next() {
            Some(Frame::Key(name)) => name,
            other => panic!("expected the name of the Hit, got {other:?}"),
        }
    }

    /// Reads the next frame, which must be a progress report.
    #[track_caller]
    pub fn progress(&mut self) -> (u64, u64, String) {
        match self.next() {
            Some(Frame::Progress(progress)) => (progress.done, progress.total, progress.note),
            other => panic!("expected a progress report, got {other:?}"),
        }
    }

    /// Whether a read would return at once.
    pub fn has_input(&self) -> bool {
        !self.input.is_empty() || recv(&self.stream, &mut [0], RecvFlags::PEEK | RecvFlags::DONTWAIT).is_ok()
    }

    /// Reads the next frame, or a piece of a body. Returns `None` at the end of the connection.
    pub fn next(&mut self) -> Option<Frame> {
        loop {
            match self.decoder.next(&mut self.input).expect("cannot decode a frame") {
                Some(Frame::VerdictDue) => {
                    assert!(!self.expects_verdict, "a verdict was announced twice");
                    self.expects_verdict = true;
                    continue;
                }
                Some(frame) => return Some(frame),
                None => {}
            }
            let mut bytes = vec![0; 256 * 1024];
            match self.stream.read(&mut bytes) {
                Ok(0) => return None,
                Err(error) if error.kind() == ErrorKind::ConnectionReset => return None,
                // On a socket with a timeout, the kernel does not restart a read that a signal interrupted.
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                read => self.input = Bytes::copy_from_slice(&bytes[..read.expect("cannot read from the socket")]),
            }
        }
    }

    /// Reads the next reply, which must report that the Hit is over.
    #[track_caller]
    pub fn over(&mut self) -> Over {
        match self.reply() {
            Reply::Over(over) => over,
            other => panic!("expected the end of the Hit, got {other:?}"),
        }
    }
}
