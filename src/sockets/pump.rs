//! Forwards the bytes of busy connections between clients and servers, on one thread for the whole process.
//!
//! A thread for each connection wakes up for each message. If many clients send short messages, this costs more than
//! all other work. One thread that serves many connections wakes up once for several messages.

use std::collections::HashMap;
use std::os::fd::OwnedFd;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard};

use bytes::Bytes;
use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use rustix::io::Errno;
use rustix::net::{RecvFlags, SendFlags};
use tracing::warn;
use zhit_core::protocol::Moment;

use super::stream::Stream;
use crate::os::{Waker, clock, signals};
use crate::sync;

/// The maximum size of one read. Large bodies soon fill a socket, after which the owner forwards them in larger pieces.
const PIECE_BYTES: usize = 16 * 1024;

/// The maximum number of events per wait.
const EVENTS_MAX: usize = 64;

/// Two sockets between which the pump forwards data, and a record of what it has forwarded.
#[derive(Debug)]
struct Pair {
    ends: [Arc<OwnedFd>; 2],
    moved: Moved,
    /// Wakes the thread to which the connections belong.
    owner: Waker,
}

/// What the pump forwarded. Both arrays are indexed by source, in the order in which the streams were given to
/// [`start`].
#[derive(Debug, Default)]
pub struct Moved {
    /// The number of bytes read from each stream.
    pub bytes: [u64; 2],
    /// Bytes that were read from one stream but could not be written to the other.
    pub unsent: [Bytes; 2],
    /// When data was last forwarded, or `None` if there has been none.
    pub at: Option<Moment>,
}

/// All socket pairs that this process is forwarding.
#[derive(Debug)]
struct Pump {
    epoll: OwnedFd,
    pairs: Mutex<Pairs>,
}

#[derive(Debug, Default)]
struct Pairs {
    by_id: HashMap<u64, Pair>,
    last_id: u64,
}

/// `None` if the pump's descriptor or thread could not be created.
static PUMP: LazyLock<Option<Pump>> = LazyLock::new(|| {
    let epoll = epoll::create(CreateFlags::CLOEXEC).ok()?;
    signals::spawn("relay", run).ok()?;
    let pairs = Mutex::default();
    Some(Pump { epoll, pairs })
});

/// Two streams whose bytes the pump forwards.
#[derive(Debug)]
pub struct Pumping {
    pump: &'static Pump,
    id: u64,
}

/// Forwards all bytes between these streams until [`Pumping::end`]. If either stream ends or becomes full, the pump
/// stops forwarding for both and wakes the owner. Returns `None` if the owner must forward the bytes itself.
pub fn start(streams: [&Stream; 2], owner: &Waker) -> Option<Pumping> {
    let pump = PUMP.as_ref()?;
    let ends = streams.map(Stream::share);
    let id = {
        let mut pairs = pump.pairs();
        pairs.last_id += 1;
        let id = pairs.last_id;
        let moved = Moved::default();
        let owner = owner.clone();
        let ends = ends.clone();
        pairs.by_id.insert(id, Pair { ends, moved, owner });
        id
    };
    let pumping = Pumping { pump, id };
    for (end, data) in ends.iter().zip([id * 2, id * 2 + 1]) {
        let events = EventFlags::IN | EventFlags::RDHUP;
        if epoll::add(&pump.epoll, end, EventData::new_u64(data), events).is_err() {
            // Wake the owner so that it takes the streams back, along with anything that the pump has read in the
            // meantime.
            owner.wake();
        }
    }
    Some(pumping)
}

impl Pumping {
    /// Stops forwarding, and returns both streams to their owner.
    pub fn end(self) -> Moved {
        self.take().unwrap_or_default()
    }

    fn take(&self) -> Option<Moved> {
        let pair = self.pump.pairs().by_id.remove(&self.id)?;
        self.pump.leave(&pair);
        Some(pair.moved)
    }
}

impl Drop for Pumping {
    fn drop(&mut self) {
        self.take();
    }
}

impl Pump {
    fn pairs(&self) -> MutexGuard<'_, Pairs> {
        sync::lock(&self.pairs)
    }

    /// Removes the pair's streams from epoll.
    fn leave(&self, pair: &Pair) {
        for end in &pair.ends {
            // This fails if the stream was already removed.
            let _ = epoll::delete(&self.epoll, end);
        }
    }

    /// Runs the pump's event loop forever.
    fn serve(&self) {
        let mut piece = vec![0; PIECE_BYTES];
        let mut events: Vec<Event> = Vec::with_capacity(EVENTS_MAX);
        loop {
            events.clear();
            if let Err(errno) = epoll::wait(&self.epoll, spare_capacity(&mut events), None)
                && errno != Errno::INTR
            {
                return warn!("cannot forward data on a separate thread: {errno}");
            }
            let now = clock::now();
            for Event { flags, data } in events.iter().copied() {
                let id = data.u64() / 2;
                let from = (data.u64() % 2) as usize;
                // The owner may have ended this pair since the wait.
                if let Some(pair) = self.pairs().by_id.get_mut(&id)
                    && !(flags == EventFlags::IN && pair.forward(from, &mut piece, now))
                {
                    self.leave(pair);
                    pair.owner.wake();
                }
            }
        }
    }
}

fn run() {
    if let Some(pump) = &*PUMP {
        pump.serve();
    }
}

impl Pair {
    /// Forwards the next bytes from one end to the other. Returns whether the pump should keep this pair.
    fn forward(&mut self, from: usize, piece: &mut [u8], now: Moment) -> bool {
        let count = match rustix::net::recv(&self.ends[from], &mut *piece, RecvFlags::DONTWAIT) {
            Ok((_, count)) if count > 0 => count,
            Err(Errno::AGAIN | Errno::INTR) => return true,
            _ => return false,
        };
        let flags = SendFlags::DONTWAIT | SendFlags::NOSIGNAL;
        // On failure, the owner retries and sees the error itself.
        let sent = rustix::net::send(&self.ends[1 - from], &piece[..count], flags).unwrap_or(0);
        self.moved.bytes[from] += count as u64;
        self.moved.at = Some(now);
        self.moved.unsent[from] = Bytes::copy_from_slice(&piece[sent..count]);
        sent == count
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::os::unix::net::UnixStream;

    use super::*;
    use crate::net::{Interest, Poll};

    /// A client, a server, and the two streams between them.
    fn connected() -> [(UnixStream, Stream); 2] {
        [(); 2].map(|()| {
            let (theirs, ours) = UnixStream::pair().unwrap();
            (theirs, Stream::new(ours.into()))
        })
    }

    fn wait_for(waker: &Waker) {
        let mut poll = Poll::new();
        poll.fd(waker, Interest::READ);
        poll.wait(None).unwrap();
    }

    #[test]
    fn it_forwards_both_directions_until_its_end() {
        let [(mut client, one), (mut server, other)] = connected();
        let waker = Waker::new().unwrap();
        let pumping = start([&one, &other], &waker).unwrap();
        let mut bytes = [0; 5];
        client.write_all(b"hello").unwrap();
        server.read_exact(&mut bytes).unwrap();
        assert_eq!(&bytes, b"hello");
        server.write_all(b"you").unwrap();
        client.read_exact(&mut bytes[..3]).unwrap();
        assert_eq!(&bytes[..3], b"you");
        let moved = pumping.end();
        assert_eq!((moved.bytes, moved.unsent), ([5, 3], [Bytes::new(), Bytes::new()]));
        assert!(moved.at.is_some());
    }

    #[test]
    fn it_returns_the_bytes_that_the_other_side_does_not_take() {
        let [(mut client, one), (mut server, other)] = connected();
        let waker = Waker::new().unwrap();
        let pumping = start([&one, &other], &waker).unwrap();
        let body: Vec<u8> = (0..2_000_000_u32).map(|number| (number % 251) as u8).collect();
        let sent = body.clone();
        // This fails at the end of the test.
        std::thread::spawn(move || client.write_all(&sent));
        wait_for(&waker);
        let moved = pumping.end();
        let mut passed = vec![0; moved.bytes[0] as usize - moved.unsent[0].len()];
        server.read_exact(&mut passed).unwrap();
        passed.extend_from_slice(&moved.unsent[0]);
        assert!(passed == body[..passed.len()], "{} bytes", passed.len());
    }

    #[test]
    fn it_leaves_the_last_bytes_to_the_owner() {
        let [(mut client, mut one), (_server, other)] = connected();
        client.write_all(b"bye").unwrap();
        drop(client);
        let waker = Waker::new().unwrap();
        let pumping = start([&one, &other], &waker).unwrap();
        wait_for(&waker);
        assert_eq!(pumping.end().bytes, [0, 0]);
        assert_eq!(one.read(100).unwrap(), "bye");
    }
}
