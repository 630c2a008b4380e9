//! How the holder learns of failed calls that the slot cannot see (rule H7).
//!
//! A `--call` can fail before it reaches the slot, as with a missing file, or after it has left, as when `--into`
//! cannot rename its file. So it connects to the holder before it reads its command line, and counts as failed unless
//! it reports success before that connection ends. This covers every way to exit, including SIGKILL.
//!
//! The holder's socket is abstract, and its name follows from the Hit's key. It needs no variable, descriptor or
//! writable directory, so it works under sudo and with `--hit`, keeps nested holds apart, and leaves nothing behind.
//! Every user can see and reach it, so a call first proves that it knows the key. A call that finds no socket, as on
//! another host, is judged by the slot alone. A stopped holder delays no call, except one that asks whether to commit.

use std::io;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::sync::OnceLock;

use ring::digest::{SHA256, digest};
use rustix::io::Errno;
use rustix::net::{RecvFlags, SendFlags, recv, send};
use zhit_core::Exit;
use zhit_core::protocol::HitKey;

use crate::net::{Interest, Poll};
use crate::term::exit::READER_LEFT;

/// The call has the Hit. From now on, the slot knows whether its requests have succeeded.
const HAS_TURN: u8 = b'T';
/// The call is about to exit without a failure.
const SUCCEEDS: u8 = b'S';
/// The call is about to exit because stdout's reader has left, as with `| head`. If the call had its turn, the slot
/// knows whether that cut it short. Otherwise it was only printing its error.
const LOST_READER: u8 = b'L';
/// The call wants to commit. The holder repeats this byte if it may, and disconnects otherwise.
const MAY_COMMIT: u8 = b'C';

/// A call sends its proof at once, so beyond this many connections without a proof, the holder drops the oldest.
const STRANGERS_MAX: usize = 128;

type Proof = [u8; 16];

/// The holder's address, and the proof that a call sends. Neither reveals the key.
fn address_and_proof(key: HitKey) -> io::Result<(SocketAddr, Proof)> {
    let hash = |purpose: &[u8]| {
        let hash = digest(&SHA256, &[purpose, key.as_bytes()].concat());
        std::array::from_fn(|at| hash.as_ref()[at])
    };
    let name = format!("zhit-hold-{:032x}", u128::from_be_bytes(hash(b"address")));
    Ok((SocketAddr::from_abstract_name(name)?, hash(b"proof")))
}

fn tell(stream: &UnixStream, bytes: &[u8]) {
    // This fails if the other side has disconnected, which the next read shows.
    let _ = send(stream, bytes, SendFlags::DONTWAIT | SendFlags::NOSIGNAL);
}

/// Returns `None` if nothing has arrived, and no bytes once the connection has ended.
fn listen<'a>(stream: &UnixStream, buffer: &'a mut [u8]) -> Option<&'a [u8]> {
    match recv(stream, &mut *buffer, RecvFlags::DONTWAIT) {
        Ok((length, _)) => Some(&buffer[..length]),
        Err(Errno::AGAIN) => None,
        Err(_) => Some(&[]),
    }
}

/// This process's connection to the holder, if it is a call on a held Hit. Only its exit closes the connection.
static HOLDER: OnceLock<UnixStream> = OnceLock::new();

/// Tells the Hit's holder, if it has one here, that this process is a call.
pub fn begin_call(key: HitKey) {
    if let Ok((address, proof)) = address_and_proof(key)
        && let Ok(stream) = UnixStream::connect_addr(&address)
    {
        tell(HOLDER.get_or_init(|| stream), &proof);
    }
}

/// Call this before the first request.
pub(super) fn on_turn() {
    if let Some(holder) = HOLDER.get() {
        tell(holder, &[HAS_TURN]);
    }
}

/// Call this before the process exits.
pub fn end_call(exit: Exit) {
    let Some(holder) = HOLDER.get() else { return };
    match exit {
        Exit::Success => tell(holder, &[SUCCEEDS]),
        READER_LEFT => tell(holder, &[LOST_READER]),
        _ => {}
    }
}

/// Asks the holder whether this call may commit.
pub(super) struct Question(Option<&'static UnixStream>);

impl Question {
    pub(super) fn ask() -> Self {
        Self(HOLDER.get().inspect(|holder| tell(holder, &[MAY_COMMIT])))
    }

    /// The answer, once it has arrived. Without a holder, it is yes.
    pub(super) fn take_answer(&self) -> Option<bool> {
        self.0.map_or(Some(true), |holder| {
            listen(holder, &mut [0]).map(|answer| answer == [MAY_COMMIT])
        })
    }

    pub(super) fn watch(&self, poll: &mut Poll<'_>) {
        if let Some(holder) = self.0 {
            poll.fd(holder, Interest::READ);
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// It has not sent the proof.
    Stranger,
    Waiting,
    HadTurn,
    WantsToCommit,
    Gone,
}

/// The holder's record of the calls that its command makes.
pub(super) struct Tally {
    listener: UnixListener,
    proof: Proof,
    /// Oldest first.
    calls: Vec<(UnixStream, Stage)>,
    has_failed: bool,
}

impl Tally {
    pub(super) fn new(key: HitKey) -> io::Result<Self> {
        let (address, proof) = address_and_proof(key)?;
        let listener = UnixListener::bind_addr(&address)?;
        listener.set_nonblocking(true)?;
        Ok(Self {
            listener,
            proof,
            calls: Vec::new(),
            has_failed: false,
        })
    }

    pub(super) fn watch<'a>(&'a self, poll: &mut Poll<'a>) {
        poll.fd(&self.listener, Interest::READ);
        for (stream, _) in &self.calls {
            poll.fd(stream, Interest::READ);
        }
    }

    /// Reads all reports, and answers a call that wants to commit.
    pub(super) fn turn(&mut self) {
        self.catch_up();
        if let Some(at) = self.calls.iter().position(|(_, stage)| *stage == Stage::WantsToCommit) {
            self.has_failed = !self.allows_commit();
            // A failure has disconnected all calls.
            if let Some((stream, stage)) = self.calls.get_mut(at).filter(|_| !self.has_failed) {
                tell(stream, &[MAY_COMMIT]);
                *stage = Stage::HadTurn;
            }
            self.catch_up();
        }
    }

    /// Whether a client that has the Hit may commit. A call that is still waiting for its turn would come too late. One
    /// that has had its turn may still be printing, and the slot knows how it went.
    pub(super) fn allows_commit(&mut self) -> bool {
        self.catch_up();
        !self.has_failed && self.calls.iter().all(|(_, stage)| *stage != Stage::Waiting)
    }

    fn catch_up(&mut self) {
        loop {
            self.read_reports();
            match self.listener.accept() {
                Ok((stream, _)) => self.calls.push((stream, Stage::Stranger)),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                Err(_) => {
                    // The holder has no descriptor for this call, so it will never learn how the call ends.
                    self.has_failed = true;
                    return self.calls.clear();
                }
            }
        }
    }

    fn read_reports(&mut self) {
        let (mut buffer, mut strangers) = (Proof::default(), 0);
        for (stream, stage) in self.calls.iter_mut().rev() {
            while *stage != Stage::Gone {
                let length = if *stage == Stage::Stranger { buffer.len() } else { 1 };
                let Some(report) = listen(stream, &mut buffer[..length]) else {
                    break;
                };
                *stage = match (*stage, report) {
                    (Stage::Stranger, proof) if proof == self.proof => Stage::Waiting,
                    (Stage::Stranger, _) | (_, [SUCCEEDS]) | (Stage::HadTurn, [LOST_READER]) => Stage::Gone,
                    (_, [HAS_TURN]) => Stage::HadTurn,
                    (_, [MAY_COMMIT]) => Stage::WantsToCommit,
                    (_, []) => {
                        self.has_failed = true;
                        Stage::Gone
                    }
                    // A later release may report more.
                    (stage, _) => stage,
                };
            }
            strangers += usize::from(*stage == Stage::Stranger);
            if *stage == Stage::Stranger && strangers > STRANGERS_MAX {
                *stage = Stage::Gone;
            }
        }
        // No report can undo a failure.
        self.calls
            .retain(|(_, stage)| *stage != Stage::Gone && !self.has_failed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::os::random_key;

    fn connect(key: HitKey, knows_key: bool, reports: &[u8]) -> UnixStream {
        let (address, proof) = address_and_proof(key).unwrap();
        let stream = UnixStream::connect_addr(&address).unwrap();
        tell(&stream, &if knows_key { proof } else { Proof::default() });
        tell(&stream, reports);
        stream
    }

    #[test]
    fn a_commit_needs_every_call_to_have_succeeded_or_had_its_turn() {
        for (knows_key, reports, has_exited, allows_commit) in [
            (true, &[HAS_TURN, SUCCEEDS][..], true, true),
            (true, &[HAS_TURN, b'?', SUCCEEDS], true, true),
            (true, &[HAS_TURN, LOST_READER], true, true),
            (true, &[LOST_READER], true, false),
            (true, &[HAS_TURN], false, true),
            (true, &[HAS_TURN], true, false),
            (true, &[], false, false),
            (true, &[], true, false),
            (false, &[], false, true),
            (false, &[], true, true),
        ] {
            let key = random_key().unwrap();
            let mut tally = Tally::new(key).unwrap();
            let call = connect(key, knows_key, reports);
            if has_exited {
                call.shutdown(std::net::Shutdown::Both).unwrap();
            }
            let last = connect(key, true, &[HAS_TURN, MAY_COMMIT]);
            tally.turn();
            let answer = listen(&last, &mut [0]).map(|answer| answer == [MAY_COMMIT]);
            let results = (answer, tally.allows_commit());
            assert_eq!(
                results,
                (Some(allows_commit), allows_commit),
                "{reports:?} {has_exited}"
            );
        }
    }
}
