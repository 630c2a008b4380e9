//! A relay between clients and a slot's own socket. It counts the bytes, and can break connections or stop forwarding.
//! [`delay_tcp`] makes a host seem distant.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use zhit::os::clock;

/// The maximum number of bytes per read.
const BUFFER_BYTES: usize = 64 * 1024;

#[derive(Default)]
struct Shared {
    connections: AtomicUsize,
    to_slot: AtomicU64,
    to_client: AtomicU64,
    /// The speed limit for each connection and direction, or 0 for no limit.
    bytes_per_second: AtomicU64,
    /// While set, the relay drops everything that it reads.
    discards: AtomicBool,
    /// The connections to clients and to the slot.
    streams: Mutex<Vec<UnixStream>>,
    ended: AtomicBool,
}

/// A relay that runs until it is dropped.
pub struct Relay {
    shared: Arc<Shared>,
    path: PathBuf,
}

impl Relay {
    /// Starts a relay that takes over the path of a slot's socket. New clients connect to the relay, while existing
    /// connections to the slot are unaffected.
    pub fn in_front_of(path: &Path) -> Self {
        let behind = path.with_extension("behind");
        fs::rename(path, &behind).expect("cannot move the slot's socket");
        let listener = UnixListener::bind(path).expect("cannot listen in the slot's place");
        let shared = Arc::new(Shared::default());
        let relay = Self {
            shared: Arc::clone(&shared),
            path: path.to_owned(),
        };
        std::thread::spawn(move || {
            while let Ok((client, _)) = listener.accept() {
                if shared.ended.load(Ordering::Acquire) {
                    break;
                }
                shared.connections.fetch_add(1, Ordering::AcqRel);
                let slot = UnixStream::connect(&behind).expect("cannot connect to the slot");
                shared.store(&client, &slot);
                forward(&shared, &client, &slot, |shared| &shared.to_slot);
                forward(&shared, &slot, &client, |shared| &shared.to_client);
            }
        });
        relay
    }

    /// Returns how many clients have connected.
    pub fn connections(&self) -> usize {
        self.shared.connections.load(Ordering::Acquire)
    }

    /// Returns the number of bytes received from clients and from the slot.
    pub fn forwarded_bytes(&self) -> (u64, u64) {
        let [to_slot, to_client] = [&self.shared.to_slot, &self.shared.to_client];
        (to_slot.load(Ordering::Acquire), to_client.load(Ordering::Acquire))
    }

    /// Limits the speed from now on.
    pub fn slow_down(&self, bytes_per_second: u64) {
        self.shared.bytes_per_second.store(bytes_per_second, Ordering::Release);
    }

    /// Closes all connections, and refuses new ones.
    pub fn close_and_refuse(&self) {
        fs::remove_file(&self.path).expect("cannot remove the socket");
        self.shared.close_all();
    }

    /// Closes all connections. Clients can connect again.
    pub fn close_connections(&self) {
        self.shared.close_all();
    }

    /// Discards all bytes from now on. The connections stay open.
    pub fn discard_all(&self) {
        self.shared.discards.store(true, Ordering::Release);
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.shared.ended.store(true, Ordering::Release);
        // Wake the relay's thread, which is blocked in `accept`.
        let _ = UnixStream::connect(&self.path);
        let _ = fs::remove_file(&self.path);
        let _ = fs::remove_file(self.path.with_extension("behind"));
        self.shared.close_all();
    }
}

impl Shared {
    fn store(&self, client: &UnixStream, slot: &UnixStream) {
        let ends = [client, slot].map(|end| end.try_clone().expect("cannot duplicate a descriptor"));
        self.streams.lock().expect("no thread has panicked").extend(ends);
    }

    fn close_all(&self) {
        for stream in self.streams.lock().expect("no thread has panicked").drain(..) {
            // The connection may be closed already.
            let _ = stream.shutdown(Shutdown::Both);
        }
    }
}

/// Forwards bytes until one connection closes, and then closes the other one.
fn forward(shared: &Arc<Shared>, from: &UnixStream, to: &UnixStream, counter: fn(&Shared) -> &AtomicU64) {
    let shared = Arc::clone(shared);
    let [mut from, mut to] = [from, to].map(|end| end.try_clone().expect("cannot duplicate a descriptor"));
    std::thread::spawn(move || {
        let mut buffer = vec![0; BUFFER_BYTES];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            counter(&shared).fetch_add(count as u64, Ordering::AcqRel);
            let discards = shared.discards.load(Ordering::Acquire);
            if !discards && to.write_all(&buffer[..count]).is_err() {
                break;
            }
            let rate = shared.bytes_per_second.load(Ordering::Acquire);
            if let Some(micros) = (count as u64 * 1_000_000).checked_div(rate) {
                #[expect(clippy::disallowed_methods, reason = "this is the speed of the connection")]
                std::thread::sleep(Duration::from_micros(micros));
            }
        }
        let _ = to.shutdown(Shutdown::Both);
        let _ = from.shutdown(Shutdown::Both);
    });
}

/// Forwards connections from the address `front` to `behind`, adding this round-trip time, until the test's process
/// exits.
pub fn delay_tcp(front: &str, behind: String, round_trip: Duration) {
    let listener = TcpListener::bind(front).expect("cannot listen in front of the host");
    std::thread::spawn(move || {
        while let Ok((client, _)) = listener.accept() {
            if let Ok(host) = TcpStream::connect(&behind) {
                forward_late(&client, &host, round_trip / 2);
                forward_late(&host, &client, round_trip / 2);
            }
        }
    });
}

/// Forwards all data, and finally the end of the stream, after this delay.
fn forward_late(from: &TcpStream, to: &TcpStream, delay: Duration) {
    let [mut from, mut to] = [from, to].map(|end| end.try_clone().expect("cannot duplicate a descriptor"));
    to.set_nodelay(true).expect("a TCP socket");
    let (wire, arrivals) = mpsc::channel();
    std::thread::spawn(move || {
        let mut buffer = vec![0; BUFFER_BYTES];
        while let Ok(count @ 1..) = from.read(&mut buffer)
            && wire.send((clock::now() + delay, buffer[..count].to_vec())).is_ok()
        {}
        let _ = wire.send((clock::now() + delay, Vec::new()));
    });
    std::thread::spawn(move || {
        for (at, bytes) in arrivals {
            #[expect(clippy::disallowed_methods, reason = "this is the delay of the connection")]
            std::thread::sleep(at.since(clock::now()));
            if to.write_all(&bytes).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Write);
    });
}
