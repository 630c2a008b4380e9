//! The clients of one thread, with their deadlines and epoll entries. An operation on one client never has to scan the
//! others.
//!
//! The kernel keeps an epoll entry until *all* processes have closed the connection. For that reason, only this table
//! changes entries, and it removes them while the client still holds the descriptor.

use std::collections::{BTreeSet, HashMap};
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd, OwnedFd, RawFd};
use std::time::Duration;

use rustix::event::Timespec;
use rustix::event::epoll::{self, EventData, EventFlags};
use rustix::io::{Errno, retry_on_intr};
use tracing::warn;
use zhit_core::protocol::time::{Moment, earliest};

use crate::net::Interest;
use crate::os::{clock, flood};

/// The maximum number of events that one wait returns.
const EVENTS_MAX: usize = 256;

/// If the kernel cannot watch a client, the client gets a turn this often.
const UNWATCHED_TURN_EVERY: Duration = Duration::from_millis(100);

/// Identifies a client. Ids are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Id(pub(super) u64);

/// The id of events that merely interrupt a wait.
const WAKER: Id = Id(0);

/// This bit of epoll's data marks a client's second descriptor. Ids never grow that large.
const SECOND: u64 = 1 << 63;

/// The events of one descriptor of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Readiness {
    pub(super) id: Id,
    /// The index in [`Watched::descriptors`].
    pub(super) descriptor: usize,
    pub(super) flags: EventFlags,
}

/// A descriptor, and the events that should trigger a turn. Unless the events are `None`, epoll also reports hang-ups
/// and errors.
pub(super) type Descriptor<'a> = Option<(BorrowedFd<'a>, Option<EventFlags>)>;

/// What the table must know about a client.
pub(super) trait Watched {
    /// The client's connection and one other descriptor. The client may close either one on its own only if no other
    /// process has a copy.
    fn descriptors(&self) -> [Descriptor<'_>; 2];
    /// The time of the client's next turn, unless an event arrives first.
    fn next_deadline(&self) -> Option<Moment>;
    /// Whether the table must drop the client.
    fn is_closed(&self) -> bool;
}

/// The events that epoll currently watches for a descriptor.
#[derive(Clone, Copy)]
struct EpollEntry {
    fd: RawFd,
    events: EventFlags,
}

struct Entry<T> {
    /// `None` while the client is taken out for its turn.
    client: Option<T>,
    in_epoll: [Option<EpollEntry>; 2],
    /// Keeps the connection out of epoll, which would otherwise report the hang-up repeatedly.
    has_hung_up: bool,
    due: Option<Moment>,
}

pub(super) struct Table<T> {
    epoll: OwnedFd,
    entries: HashMap<Id, Entry<T>>,
    deadlines: BTreeSet<(Moment, Id)>,
    last_id: Id,
}

impl<T: Watched> Table<T> {
    pub(super) fn new() -> Result<Self, String> {
        Ok(Self {
            epoll: epoll::create(epoll::CreateFlags::CLOEXEC).map_err(cannot_watch)?,
            entries: HashMap::new(),
            deadlines: BTreeSet::new(),
            last_id: WAKER,
        })
    }

    /// Lets this descriptor end a [wait](Self::wait), too.
    pub(super) fn add_waker(&self, waker: impl AsFd) -> Result<(), String> {
        epoll::add(&self.epoll, waker, EventData::new_u64(WAKER.0), EventFlags::IN).map_err(cannot_watch)
    }

    pub(super) const fn new_id(&mut self) -> Id {
        self.last_id.0 += 1;
        self.last_id
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Id, &T)> {
        let entries = self.entries.iter();
        entries.filter_map(|(id, entry)| Some((*id, entry.client.as_ref()?)))
    }

    pub(super) fn get(&self, id: Id) -> Option<&T> {
        self.entries.get(&id)?.client.as_ref()
    }

    /// Use this only for changes that affect neither the client's events nor its deadline, or that are followed by a
    /// turn.
    pub(super) fn get_mut(&mut self, id: Id) -> Option<&mut T> {
        self.entries.get_mut(&id)?.client.as_mut()
    }

    /// Takes a client out for its turn. It must be [put](Self::put) back afterwards.
    pub(super) fn take(&mut self, id: Id) -> Option<T> {
        self.entries.get_mut(&id)?.client.take()
    }

    /// Stores a client, and updates its events and its deadline. Drops it if it is closed.
    pub(super) fn put(&mut self, id: Id, client: T) {
        let entry = self.entries.entry(id).or_insert_with(|| Entry {
            client: None,
            in_epoll: [None; 2],
            has_hung_up: false,
            due: None,
        });
        let mut descriptors = client.descriptors();
        let mut due = client.next_deadline();
        if let Some((_, events)) = &mut descriptors[0] {
            // If the connection is added to epoll again later, the hang-up must be reported again.
            entry.has_hung_up &= events.is_some();
            if entry.has_hung_up {
                *events = None;
            }
        }
        let data = [id.0, id.0 | SECOND].map(EventData::new_u64);
        for ((descriptor, in_epoll), data) in descriptors.into_iter().zip(&mut entry.in_epoll).zip(data) {
            if let Err(errno) = update(&self.epoll, data, descriptor, in_epoll) {
                let now = clock::now();
                due = earliest(due, Some(now + UNWATCHED_TURN_EVERY));
                if flood::may_log_line(now) {
                    warn!("cannot watch a connection: {errno}; trying again");
                }
            }
        }
        if client.is_closed() {
            self.set_deadline(id, None);
            self.entries.remove(&id);
        } else {
            entry.client = Some(client);
            self.set_deadline(id, due);
        }
    }

    /// Records that the client hung up. If the client is kept so that its last bytes can be read, its connection
    /// triggers no further events.
    pub(super) fn note_hangup(&mut self, id: Id) {
        self.entries.entry(id).and_modify(|entry| entry.has_hung_up = true);
    }

    /// Replaces the deadline of a client until its next turn.
    pub(super) fn set_deadline(&mut self, id: Id, due: Option<Moment>) {
        let Some(entry) = self.entries.get_mut(&id).filter(|entry| entry.due != due) else {
            return;
        };
        if let Some(before) = std::mem::replace(&mut entry.due, due) {
            self.deadlines.remove(&(before, id));
        }
        self.deadlines.extend(due.map(|due| (due, id)));
    }

    /// The earliest deadline.
    pub(super) fn next_deadline(&self) -> Option<Moment> {
        self.deadlines.first().map(|(due, _)| *due)
    }

    /// The clients that are due, in the order of their deadlines.
    pub(super) fn due(&self, now: Moment) -> Vec<Id> {
        let due = self.deadlines.iter().take_while(|(due, _)| *due <= now);
        due.map(|(_, id)| *id).collect()
    }

    /// Waits for events. Returns the clients' events, and whether the waker is readable.
    pub(super) fn wait(&self, timeout: Option<Duration>) -> Result<(Vec<Readiness>, bool), String> {
        let mut events: Vec<epoll::Event> = Vec::with_capacity(EVENTS_MAX);
        let timeout = timeout.and_then(|timeout| Timespec::try_from(timeout).ok());
        let wait = || {
            epoll::wait(
                &self.epoll,
                rustix::buffer::spare_capacity(&mut events),
                timeout.as_ref(),
            )
        };
        retry_on_intr(wait).map_err(cannot_watch)?;
        let all = events.iter().map(|event| Readiness {
            id: Id(event.data.u64() & !SECOND),
            descriptor: usize::from(event.data.u64() & SECOND != 0),
            flags: event.flags,
        });
        let of_clients: Vec<_> = all.filter(|event| event.id != WAKER).collect();
        let is_woken = of_clients.len() < events.len();
        Ok((of_clients, is_woken))
    }
}

impl<T> AsFd for Table<T> {
    /// Readable if there are events.
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.epoll.as_fd()
    }
}

/// Updates a descriptor's epoll entry if necessary.
fn update(
    epoll: &OwnedFd,
    data: EventData,
    descriptor: Descriptor<'_>,
    in_epoll: &mut Option<EpollEntry>,
) -> rustix::io::Result<()> {
    // If the descriptor was closed, the kernel has already removed its entry.
    in_epoll.take_if(|entry| descriptor.is_none_or(|(fd, _)| fd.as_raw_fd() != entry.fd));
    let Some((fd, wanted)) = descriptor else { return Ok(()) };
    match (in_epoll.map(|entry| entry.events), wanted) {
        (before, wanted) if before == wanted => {}
        (None, Some(events)) => epoll::add(epoll, fd, data, events)?,
        (Some(_), Some(events)) => epoll::modify(epoll, fd, data, events)?,
        (_, None) => epoll::delete(epoll, fd)?,
    }
    *in_epoll = wanted.map(|events| EpollEntry {
        fd: fd.as_raw_fd(),
        events,
    });
    Ok(())
}

/// Converts interest in reading and writing to epoll flags.
pub(super) fn events(interest: Interest) -> EventFlags {
    let mut events = EventFlags::empty();
    events.set(EventFlags::IN, interest.contains(Interest::READ));
    events.set(EventFlags::OUT, interest.contains(Interest::WRITE));
    events
}

pub(super) fn cannot_watch(errno: Errno) -> String {
    format!("cannot watch connections: {errno}; raise the limit of open files (ulimit -n)")
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixStream;

    use super::*;

    /// A connection and its deadline in seconds, where 0 means closed.
    struct Client(UnixStream, u64);

    fn at(second: u64) -> Moment {
        Moment::from_micros(second * 1_000_000)
    }

    impl Watched for Client {
        fn descriptors(&self) -> [Descriptor<'_>; 2] {
            [Some((self.0.as_fd(), (self.1 > 0).then_some(EventFlags::IN))), None]
        }

        fn next_deadline(&self) -> Option<Moment> {
            Some(at(self.1))
        }

        fn is_closed(&self) -> bool {
            self.1 == 0
        }
    }

    fn turn(table: &mut Table<Client>, id: Id, second: u64) {
        let client = table
            .take(id)
            .map_or_else(|| UnixStream::pair().unwrap().0, |one| one.0);
        table.put(id, Client(client, second));
    }

    #[test]
    fn the_last_deadline_of_a_client_counts() {
        let mut table = Table::new().unwrap();
        for (id, due) in [(1, 5), (2, 3), (3, 4), (4, 3), (1, 2), (3, 9), (2, 3), (4, 0), (5, 0)] {
            turn(&mut table, Id(id), due);
        }
        assert_eq!((table.next_deadline(), table.due(at(1))), (Some(at(2)), vec![]));
        assert_eq!((table.len(), table.due(at(3))), (3, vec![Id(1), Id(2)]));
    }

    #[test]
    fn a_closed_client_causes_no_events_although_another_process_has_its_connection() {
        let mut table = Table::new().unwrap();
        let id = table.new_id();
        turn(&mut table, id, 1);
        let _copy = table.get(id).unwrap().0.try_clone().unwrap();
        assert_eq!(table.wait(Some(Duration::ZERO)).unwrap().0.len(), 1);
        turn(&mut table, id, 0);
        assert_eq!(table.wait(Some(Duration::ZERO)).unwrap().0, []);
    }
}
