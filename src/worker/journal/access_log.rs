//! The access log (`--access-log`): a JSON object for each request, for each Hit that was lost or had no request, and for each client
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
use zhit_core::protocol::Moment;
use zhit_core::protocol::message::Waiting;
use zhit_core::text::one_line;

use self::line::Line;
pub(super) use self::line::{Client, ClientProcess, Event, Request};
use self::target::Target;
use super::background::{Background, Queue};
use crate::os::{clock, program_name, user_name, user_of};
use crate::runtime::RuntimeDir;
use crate::worker::kept;
use crate::worker::options::WorkerOptions;
use zhit_core::protocol::Member;

/// Most bytes that wait for the disk.
const QUEUE_BYTES_MAX: usize = 32 * 1024 * 1024;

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
    processes: Mutex<HashMap<u32, (Moment, ClientProcess)>>,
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
            let remedy = kept::wording("choose another --access-log", "choose another access_log");
            format!("cannot write the access log {path}: {error}; {remedy}, or create the file for this user")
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
            Event::Request(request) => {
                request.note.len() + request.stderr.len() + request.method.len() + request.raised.len()
            }
            Event::Lost(_, why) => why.len(),
            Event::Missing(_) | Event::Unused | Event::NoSlot => 0,
        };
        let bytes = size_of::<Entry>() + texts;
        if self.writer.waiting_bytes() + bytes <= QUEUE_BYTES_MAX {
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
            trace: client.trace,
            origin: client.origin.clone(),
            pid: client.pid,
            ..Client::default()
        };
        self.add(ended_at, &Arc::new(client), Event::NoSlot);
    }

    /// Adds the Hits that workers of this pool served when they died. `own`: the calling worker.
    pub(in crate::worker) fn add_lost_hits(&self, dir: &RuntimeDir, own: Member, pool: &str) {
        let add = |at, client, event| self.add(at, &Arc::new(client), event);
        if let Err(error) = lost::find(dir, own, pool, &add) {
            warn!("the access log lacks the Hits of workers that have died: {error}");
        }
    }

    /// The program and the user of a process.
    pub(in crate::worker) fn process(&self, now: Moment, pid: u32) -> ClientProcess {
        if pid == 0 {
            return ClientProcess::default();
        }
        let mut processes = self.processes.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, known)) = processes.get(&pid).filter(|(at, _)| now.since(*at) < PROCESS_MAX_AGE) {
            return known.clone();
        }
        let process = ClientProcess {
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
