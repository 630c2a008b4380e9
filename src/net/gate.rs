//! Decides which keys may connect from other hosts. libzmq sends a request for each connection (ZAP, RFC 27), and a
//! thread answers it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, RwLock};
use std::thread::JoinHandle;
use std::time::Duration;

use tracing::warn;
use zhit_core::key::PublicKey;
use zhit_core::protocol::Moment;
use zmq::{DONTWAIT, Error, Socket};

use super::poll::Polled;
use super::{AnySocket, Context, Interest, NetError, Poll};
use crate::net::keys::KeyPair;
use crate::os::{Waker, clock, flood, signals};
use crate::sync;

/// The endpoint for ZAP requests, as specified by RFC 27.
const ENDPOINT: &str = "inproc://zeromq.zap.01";

/// Version of ZAP.
const VERSION: &[u8] = b"1.0";

/// A ZAP request consists of these frames: version, id, domain, address, identity, mechanism, key.
const QUESTION_FRAMES: usize = 7;

/// How often to log the same refused key. A retired host that is still running retries every few seconds.
const WARN_AGAIN_AFTER: Duration = Duration::from_secs(600);

/// The maximum number of refused keys to remember for that. Anyone can invent keys.
const WARNED_MAX: usize = 1024;

/// When each refused key was last logged.
#[derive(Default)]
struct Warned(BTreeMap<Option<PublicKey>, Moment>);

impl Warned {
    /// Whether to log this key now.
    fn may_log(&mut self, now: Moment, key: Option<PublicKey>) -> bool {
        self.0.retain(|_, at| now.since(*at) < WARN_AGAIN_AFTER);
        let may_log = !self.0.contains_key(&key) && flood::may_log_line(now);
        if may_log && self.0.len() < WARNED_MAX {
            self.0.insert(key, now);
        }
        may_log
    }
}

/// The key of this process, and the keys that may connect to it. Clones share both.
#[derive(Clone, Debug)]
pub(super) struct Keyring {
    pub(super) pair: Arc<KeyPair>,
    admitted: Arc<RwLock<BTreeSet<PublicKey>>>,
}

impl Keyring {
    pub(super) fn new(pair: KeyPair) -> Self {
        Self {
            pair: Arc::new(pair),
            admitted: Arc::default(),
        }
    }

    pub(super) fn admits(&self, key: PublicKey) -> bool {
        sync::ignore_poison(self.admitted.read()).contains(&key)
    }

    pub(super) fn admit_only(&self, keys: BTreeSet<PublicKey>) {
        *sync::ignore_poison(self.admitted.write()) = keys;
    }
}

/// The thread that answers ZAP requests. Dropping this stops the thread, so drop it before the context.
#[derive(Debug)]
pub struct KeyChecker {
    waker: Waker,
    thread: Option<JoinHandle<()>>,
}

impl KeyChecker {
    /// Starts the thread. Returns `None` if the context has no key, in which case libzmq sends no requests.
    ///
    /// # Errors
    /// [`NetError`] if no file descriptors are left.
    pub fn open(context: &Context) -> Result<Option<Self>, NetError> {
        let Some(keyring) = context.keyring.clone() else {
            return Ok(None);
        };
        let socket = Polled::new(context.socket(zmq::REP)?);
        socket.set_linger(0)?;
        socket.bind(ENDPOINT)?;
        let waker = Waker::new()?;
        let stop = waker.clone();
        let thread = signals::spawn("keys", move || answer(&socket, &keyring, &stop)).map_err(NetError::Thread)?;
        Ok(Some(Self {
            waker,
            thread: Some(thread),
        }))
    }
}

impl Drop for KeyChecker {
    fn drop(&mut self) {
        self.waker.wake();
        if let Some(thread) = self.thread.take() {
            // If the thread has panicked, libzmq refuses all new connections.
            let _ = thread.join();
        }
    }
}

/// Answers ZAP requests until `stop` is woken.
fn answer(socket: &Polled, keyring: &Keyring, stop: &Waker) {
    let mut warned = Warned::default();
    loop {
        let mut poll = Poll::new();
        poll.socket(AnySocket(socket), Interest::READ);
        let ended = poll.fd(stop, Interest::READ);
        match poll.wait(None) {
            Ok(ready) if !ready.readable(ended) => {}
            _ => return,
        }
        while let Ok(question) = socket.recv_multipart(DONTWAIT) {
            if reply(socket, keyring, &question, &mut warned).is_err() {
                return;
            }
        }
    }
}

fn reply(socket: &Socket, keyring: &Keyring, question: &[Vec<u8>], warned: &mut Warned) -> Result<(), Error> {
    let key = question
        .get(QUESTION_FRAMES - 1)
        .and_then(|key| PublicKey::from_bytes(key));
    let frame = |at| question.get(at).map_or(&[][..], Vec::as_slice);
    let address = String::from_utf8_lossy(frame(3));
    let known = key.filter(|key| question.len() == QUESTION_FRAMES && keyring.admits(*key));
    if known.is_none() && warned.may_log(clock::now(), key) {
        let who = key.map_or_else(|| "a process without a key".to_owned(), |key| format!("the key {key}"));
        let why = if key.is_some_and(|key| key.is_sample()) {
            "it comes from one of zhit's examples; replace it with one from zhit keygen"
        } else {
            "the layout does not list it under hosts or access"
        };
        warn!("{who} from {address} was refused: {why}");
    }
    let (status, user) = known.map_or((&b"400"[..], String::new()), |key| (b"200", key.to_string()));
    // The answer has an empty reason and no metadata.
    let answer = [VERSION, frame(1), status, b"", user.as_bytes(), b""];
    socket.send_multipart(answer, 0)
}
