//! The log of requests (`--access-log`): a JSON object for each request, for each Hit that was lost or had no request, and for each client
//! that got no slot.
//!
//! Slots only put their entries into a queue, and one thread writes them. If that is impossible, the next line says how many are missing.

mod line;
mod lost;
mod target;

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use humantime::format_rfc3339_millis;
use tracing::warn;
use zhit_core::protocol::message::Waiting;
use zhit_core::protocol::{HitId, Moment, SlotId, Status};
use zhit_core::text::one_line;

use self::line::Line;
use self::target::Target;
use super::background::{Background, Queue};
use crate::os::{clock, program_name, user_name, user_of};
use crate::worker::WorkerOptions;

/// How long the thread collects entries. Waking it for each one takes longer than writing the line.
const COLLECT: Duration = Duration::from_millis(100);

/// Pause after a failure. Lines of this time are missing.
const TRY_EVERY: Duration = Duration::from_secs(1);

/// How often the worker's own log warns about such failures.
const WARN_EVERY: Duration = Duration::from_secs(60);

/// The thread writes about so many bytes at once.
const WRITE_BYTES: usize = 256 * 1024;

/// How long the program and the user of a client's process are remembered. Many Hits of a web server come from the same process, and its
/// number belongs to no other one so soon.
const PROCESS_MAX_AGE: Duration = Duration::from_secs(1);

/// How many of these processes are remembered.
const PROCESSES_MAX: usize = 1024;

/// How many start times of servers are remembered.
const SERVERS_MAX: usize = 64;

/// A Hit and its client.
#[derive(Clone, Debug, Default)]
pub(in crate::worker) struct Client {
    /// Number 0: it has got none.
    pub(in crate::worker) slot: SlotId,
    pub(in crate::worker) hit: HitId,
    /// How long it has waited for the slot.
    pub(in crate::worker) waited: Duration,
    /// When the server was started; `None`: another process serves the Hit.
    pub(in crate::worker) server_since: Option<Moment>,
    pub(in crate::worker) label: String,
    /// The guest or host from which it comes; empty: from this host.
    pub(in crate::worker) origin: String,
    /// Its process; 0: unknown.
    pub(in crate::worker) pid: u32,
    pub(in crate::worker) process: Process,
}

/// A client's process.
#[derive(Clone, Debug, Default)]
pub(in crate::worker) struct Process {
    /// Its name, as ps(1) shows it; empty: unknown.
    pub(in crate::worker) program: Arc<str>,
    pub(in crate::worker) uid: Option<u32>,
}

/// A request that has ended.
#[derive(Debug, Default)]
pub(in crate::worker) struct Request {
    pub(in crate::worker) seq: u64,
    /// Bytes of the request, and of its reply.
    pub(in crate::worker) bytes: [u64; 2],
    pub(in crate::worker) took: Duration,
    /// `None`: the reply is lost.
    pub(in crate::worker) status: Option<Status>,
    /// Why it has failed, and the end of its stderr.
    pub(in crate::worker) note: String,
    pub(in crate::worker) stderr: String,
}

/// What has happened.
#[derive(Debug)]
pub(in crate::worker) enum Event {
    Request(Request),
    /// The server has answered so many requests of which it has told only their number.
    Missing(u64),
    /// The Hit has ended without a request.
    Unused,
    /// The Hit has ended for this reason, and its client has not ended it. The number of the request that ran; 0: none, or unknown.
    Lost(u64, String),
    /// The client has stopped waiting for a slot.
    NoSlot,
}

impl Event {
    /// How many lines are missing without this entry.
    const fn lines(&self) -> u64 {
        match self {
            Self::Missing(count) => *count,
            Self::Request(_) | Self::Unused | Self::Lost(..) | Self::NoSlot => 1,
        }
    }
}

/// An entry of the log.
struct Entry {
    at: Moment,
    client: Arc<Client>,
    event: Event,
}

/// The log of a worker.
pub(in crate::worker) struct AccessLog {
    writer: Background<Entry>,
    /// Number of entries for which the queue had no room.
    missing: Arc<AtomicU64>,
    /// Clients' processes, and when they were read.
    processes: Mutex<HashMap<u32, (Moment, Process)>>,
}

impl AccessLog {
    /// Starts the log of a worker; `None`: its options ask for none.
    ///
    /// # Errors
    /// If the file cannot be opened.
    pub(in crate::worker) fn start(options: &WorkerOptions) -> Result<Option<Self>, String> {
        let Some(path) = &options.access_log else {
            return Ok(None);
        };
        let refuse = |error| {
            let path = path.display();
            format!(
                "cannot write the access log {path}: {error}; choose another --access-log, or create the file for this user"
            )
        };
        let mut target = Target::new(path);
        match target.open() {
            Err(error) if !target.waits_for_reader(&error) => return Err(refuse(error)),
            _ => {}
        }
        let missing = Arc::new(AtomicU64::new(0));
        let log = LogWriter {
            host: options.place.host.clone(),
            pool: options.pool.clone(),
            target,
            unqueued: Arc::clone(&missing),
            missing: 0,
            try_at: Moment::ZERO,
            warn_at: Moment::ZERO,
            users: BTreeMap::new(),
            servers: BTreeMap::new(),
        };
        let writer = Background::start("access log", |queue| log.run(queue)).map_err(refuse)?;
        Ok(Some(Self {
            writer,
            missing,
            processes: Mutex::default(),
        }))
    }

    /// Adds an entry. This never waits.
    pub(in crate::worker) fn add(&self, at: Moment, client: &Arc<Client>, event: Event) {
        let texts = match &event {
            Event::Request(request) => request.note.len() + request.stderr.len(),
            Event::Lost(_, why) => why.len(),
            Event::Missing(_) | Event::Unused | Event::NoSlot => 0,
        };
        let bytes = size_of::<Entry>() + texts;
        if self.writer.has_room(bytes) {
            let client = Arc::clone(client);
            self.writer.send(bytes, Entry { at, client, event });
        } else {
            self.missing.fetch_add(event.lines(), Ordering::Relaxed);
        }
    }

    /// Adds a client that has stopped waiting for a slot of this pool.
    pub(in crate::worker) fn add_waiting(&self, now: Moment, client: &Waiting) {
        let ended_at = now.before(Duration::from_millis(client.ago_ms.into()));
        let client = Client {
            waited: Duration::from_millis(client.waited_ms.into()),
            label: client.label.clone(),
            origin: client.origin.clone(),
            pid: client.pid,
            ..Client::default()
        };
        self.add(ended_at, &Arc::new(client), Event::NoSlot);
    }

    /// The program and the user of a process.
    pub(in crate::worker) fn process(&self, now: Moment, pid: u32) -> Process {
        if pid == 0 {
            return Process::default();
        }
        let mut processes = self.processes.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, known)) = processes.get(&pid).filter(|(at, _)| now.since(*at) < PROCESS_MAX_AGE) {
            return known.clone();
        }
        let process = Process {
            program: program_name(pid).into(),
            uid: user_of(pid),
        };
        if processes.len() >= PROCESSES_MAX {
            processes.clear();
        }
        processes.insert(pid, (now, process.clone()));
        process
    }
}

/// The thread that writes the log.
struct LogWriter {
    host: String,
    pool: String,
    target: Target,
    unqueued: Arc<AtomicU64>,
    /// Number of lines that could not be written.
    missing: u64,
    /// When to try again after a failure, and when to warn again about one.
    try_at: Moment,
    warn_at: Moment,
    /// Names of users.
    users: BTreeMap<u32, String>,
    /// The start times of servers, as text.
    servers: BTreeMap<Moment, String>,
}

impl LogWriter {
    fn run(mut self, queue: &Queue<Entry>) {
        loop {
            let longest = if self.missing > 0 { TRY_EVERY } else { Duration::MAX };
            let Some(entries) = queue.take(longest, COLLECT) else {
                return;
            };
            self.missing += self.unqueued.swap(0, Ordering::Relaxed);
            let (now, time) = (clock::now(), clock::system_time());
            let (mut text, mut lines) = (Vec::new(), 0);
            for entry in entries {
                // After a failure, the next lines would fail, too.
                if now < self.try_at {
                    self.missing += entry.event.lines();
                    continue;
                }
                self.line(&entry, time - now.since(entry.at), &mut text);
                lines += entry.event.lines();
                if text.len() >= WRITE_BYTES {
                    self.write(now, time, &text, std::mem::take(&mut lines));
                    text.clear();
                }
            }
            if now >= self.try_at {
                self.write(now, time, &text, lines);
            }
        }
    }

    /// Appends the line of an entry to a text.
    fn line(&mut self, entry: &Entry, time: SystemTime, text: &mut Vec<u8>) {
        let client = &entry.client;
        let user: &str = match client.process.uid {
            Some(uid) if client.origin.is_empty() => self.users.entry(uid).or_insert_with(|| match user_name(uid) {
                name if name.is_empty() => uid.to_string(),
                name => name,
            }),
            _ => &client.origin,
        };
        // All lines of a server must have the same text, also after a change of the clock.
        let server_since: &str = client.server_since.map_or("", |since| {
            if self.servers.len() >= SERVERS_MAX && !self.servers.contains_key(&since) {
                self.servers.pop_first();
            }
            let started_at = || format_rfc3339_millis(time - entry.at.since(since)).to_string();
            self.servers.entry(since).or_insert_with(started_at)
        });
        let line = Line::new(time, &self.host, &self.pool).of_client(client, user, server_since);
        line.of_event(&entry.event).write(text);
    }

    /// Writes so many lines. If some are missing, their number comes first.
    fn write(&mut self, now: Moment, time: SystemTime, lines: &[u8], count: u64) {
        let mut text = Vec::new();
        if self.missing > 0 {
            let gap = Line::new(time, &self.host, &self.pool);
            gap.of_event(&Event::Missing(self.missing)).write(&mut text);
        }
        let gap_bytes = text.len();
        text.extend_from_slice(lines);
        let mut rest = &text[..];
        let written = self.target.write(&mut rest);
        if text.len() - rest.len() >= gap_bytes {
            self.missing = 0;
        }
        let Err(error) = written else { return };
        self.missing += if rest.len() == text.len() {
            count
        } else {
            rest.split(|byte| *byte == b'\n').count() as u64 - 1
        };
        self.try_at = now + TRY_EVERY;
        if now >= self.warn_at {
            self.warn_at = now + WARN_EVERY;
            let path = self.target.path().to_string_lossy();
            warn!(
                "cannot write the access log {}: {error}; requests go on, and the log will say how many are missing",
                one_line(&path)
            );
        }
    }
}
